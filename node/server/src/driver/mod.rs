//! The driver owns the broker state machine. It feeds the broker its inputs, in batches if several are queued, and
//! executes the resulting effects.
//!
//! It upholds the contract of [`Broker::step`]: the first input is `Wake`, a new alarm replaces the previous one, no
//! step follows `Halt`, and nothing is sent to a connection after its `Closed`. It makes no protocol decisions.
//!
//! The driver does not wait for input itself. Its host calls `Driver::wake` first and whenever the alarm is due,
//! `Driver::accept` with new messages, `Driver::handle_next` while it has work, and finally `Driver::finish`. The
//! core's [`InputQueue`] decides the order of the messages.

mod event_log;
mod leader_changes;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidelog_broker::broker::{Broker, MetricsScan, Status, full_shares, is_held_by_quota, origin};
use tidelog_broker::effect::{Effect, Effects, Input, PreparedInput};
use tidelog_broker::event::Event;
use tidelog_broker::halt::Halt;
use tidelog_broker::input_queue::{Class, FullShares, InputQueue, Origin};
use tidelog_broker::object_store::StoreCommand;
use tidelog_protocol::id::{ConnId, NodeId, OpId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::{Response, ResponseBody};
use tidelog_protocol::time::{self, Instant, Now};
use tidelog_service::debug;
use tidelog_service::metrics::histogram::Histogram;
use tokio::sync::oneshot;

use crate::audit::AuditQueue;
use crate::clock::Clock;
use crate::compute::Compute;
use crate::host::{Disk, thread_cpu_time};
use crate::inbox::link::Link;
use crate::inbox::{BATCH_MESSAGES_MAX, Message};
use crate::limits::METRICS_SLICE_MAX;
use crate::memory::NetworkMemory;
use crate::metrics::{Counters, Elections};
use crate::peer::Peers;
use crate::record::Recorder;
use crate::sasl::UserTable;
use event_log::EventLog;

/// Readiness checks are spaced by this multiple of their duration, which limits them to 5% of the driver's time.
const READY_CHECK_BACKOFF: u64 = 20;
/// A step takes no further inputs after this time, because a request can name thousands of partitions. It reads the
/// clock once for so many inputs.
const BATCH_TIME_MAX: time::Duration = time::Duration::from_millis(5);
const BATCH_CLOCK_EVERY: usize = 4;
/// Queries can be long, and any client of the admin port can cause them. So they take turns like a connection.
const OPERATOR: Origin = Origin::Client(ConnId(u64::MAX), Class::Other);

/// The state machine that a driver runs: a [`Broker`], or one that a test wraps or replaces.
pub trait Machine: Send + 'static {
    /// See [`Broker::step`].
    fn step(&mut self, now: Now, input: Input, out: &mut Effects);
    /// See [`Broker::step_batch`]. By default, a step takes one input.
    fn step_batch(&mut self, now: Now, inputs: &mut dyn Iterator<Item = PreparedInput>, out: &mut Effects) {
        if let Some(input) = inputs.next() {
            self.step(now, *input.into_parts().0, out);
        }
    }
    /// Returns the broker whose memory limits the requests, if there is one.
    fn broker(&self) -> Option<&Broker> {
        None
    }
    /// See [`Broker::status`].
    fn status(&self) -> Status;
    /// See [`Broker::accepts_clients`].
    fn accepts_clients(&self) -> bool;
    /// Returns the name of the partition that `group` replicates, such as `orders-0`, if it is known. Used for logging.
    fn partition_name(&self, _group: RaftGroupId) -> Option<String> {
        None
    }
    /// See [`Broker::waiting_for`].
    fn waiting_for(&self) -> Option<String> {
        let status = self.status();
        (!status.ready).then_some(status.waiting_for)
    }
    /// See [`Broker::scan_metrics`]. By default, only the consumer groups of [`Self::status`] are reported.
    fn scan_metrics(&self, scan: &mut MetricsScan) {
        *scan = self.status().consumer_groups.into();
    }
}

impl Machine for Broker {
    fn step(&mut self, now: Now, input: Input, out: &mut Effects) {
        Broker::step(self, now, input, out);
    }

    fn step_batch(&mut self, now: Now, inputs: &mut dyn Iterator<Item = PreparedInput>, out: &mut Effects) {
        Broker::step_batch(self, now, inputs, out);
    }

    fn broker(&self) -> Option<&Broker> {
        Some(self)
    }

    fn status(&self) -> Status {
        Broker::status(self)
    }

    fn accepts_clients(&self) -> bool {
        Broker::accepts_clients(self)
    }

    fn partition_name(&self, group: RaftGroupId) -> Option<String> {
        self.inspect().partition_name(group)
    }

    fn waiting_for(&self) -> Option<String> {
        Broker::waiting_for(self)
    }

    fn scan_metrics(&self, scan: &mut MetricsScan) {
        Broker::scan_metrics(self, scan);
    }
}

/// The reason why a driver stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ended {
    /// The broker halted, on request or because of a fatal error.
    Halted(Halt),
    /// The driver was stopped abruptly, as by `kill -9`.
    Killed,
    /// The named thread panicked. The panic message has been printed to stderr.
    Panicked(String),
    /// The node could not listen on its reserved client port, or its peers run a release that it cannot join. Holds an
    /// error message for the operator.
    PortLost(String),
}

impl Ended {
    /// Whether this is a graceful shutdown, in which queued disk operations are still completed.
    pub(crate) fn is_orderly(&self) -> bool {
        match self {
            Self::Halted(Halt::Stopped) => true,
            Self::Halted(Halt::DiskFailed(_) | Halt::Corrupt(_) | Halt::Foreign(_) | Halt::Newer(_))
            | Self::Killed
            | Self::Panicked(_)
            | Self::PortLost(_) => false,
        }
    }
}

/// A state machine, and the resources that execute its effects.
pub(crate) struct Driver {
    machine: Box<dyn Machine>,
    queue: InputQueue<Message>,
    /// As of the last step.
    full: FullShares,
    memory: Arc<NetworkMemory>,
    clock: Clock,
    /// The time at which `clock` was zero, or slightly later.
    origin: std::time::Instant,
    alarm: Option<Instant>,
    /// Signals the listener, once, that the broker can serve clients.
    open_port: Option<oneshot::Sender<()>>,
    ready_waiters: Vec<oneshot::Sender<()>>,
    /// The earliest time for the next readiness check.
    next_ready_check: Instant,
    links: BTreeMap<ConnId, Link>,
    peers: Peers,
    disk: Disk,
    compute: Compute,
    store: Box<dyn Fn(OpId, StoreCommand) + Send>,
    recorder: Option<Recorder>,
    users: Arc<UserTable>,
    event_log: EventLog,
    elections: Arc<Elections>,
    steps: Arc<Histogram>,
    out: Effects,
}

impl Driver {
    /// Creates a driver. It signals `open_port` as soon as the broker can serve clients.
    pub(crate) fn new(
        node: NodeId,
        machine: Box<dyn Machine>,
        peers: Peers,
        disk: Disk,
        compute: Compute,
        counters: &Counters,
        open_port: oneshot::Sender<()>,
    ) -> Self {
        Self {
            machine,
            queue: InputQueue::default(),
            full: FullShares::default(),
            memory: Arc::clone(&counters.memory),
            clock: Clock::start(),
            origin: std::time::Instant::now(),
            alarm: None,
            open_port: Some(open_port),
            ready_waiters: Vec::new(),
            next_ready_check: Instant::default(),
            links: BTreeMap::new(),
            peers,
            disk,
            compute,
            store: Box::new(|_, _| debug!("dropping a command, because the node has no object store")),
            recorder: None,
            users: Arc::default(),
            event_log: EventLog::new(node),
            elections: Arc::clone(&counters.elections),
            steps: Arc::clone(&counters.steps),
            out: Effects::default(),
        }
    }

    /// Sets the directory that disk-full warnings refer to.
    pub(crate) fn set_data_dir(&mut self, directory: &Path) {
        self.event_log.directory = Some(directory.to_owned());
    }

    /// Sets where the broker's credentials and audit events go. Must be called before the first step.
    pub(crate) fn set_security(&mut self, users: Arc<UserTable>, audit: Option<Arc<AuditQueue>>) {
        self.users = users;
        self.event_log.audit = audit;
    }

    /// Sets the function that queues the commands for the object store.
    pub(crate) fn set_store(&mut self, submit: impl Fn(OpId, StoreCommand) + Send + 'static) {
        self.store = Box::new(submit);
    }

    /// Records every step. Must be called before the first step.
    pub(crate) fn record(&mut self, recorder: Recorder) {
        self.recorder = Some(recorder);
    }

    /// Returns the time until the alarm: zero if it is due, `None` if no alarm is set.
    pub(crate) fn time_until_alarm(&self) -> Option<Duration> {
        self.alarm.map(|alarm| self.clock.until(alarm))
    }

    /// Returns the time of the alarm, if one is set.
    pub(crate) fn alarm_time(&self) -> Option<std::time::Instant> {
        self.alarm.and_then(|alarm| self.origin.checked_add(Duration::from_micros(alarm.0)))
    }

    /// Runs the broker's first step, or that of its alarm. Returns the same as [`Self::handle_next`].
    pub(crate) fn wake(&mut self) -> Option<Ended> {
        self.alarm = None;
        self.handle(Input::Wake.into())
    }

    /// Moves the messages to the driver's queue.
    pub(crate) fn accept(&mut self, messages: &mut VecDeque<Message>) {
        while let Some(message) = messages.pop_front() {
            let origin = match &message {
                // The requests that have already arrived get a turn before the shutdown.
                Message::Input(input, _) if matches!(input.input(), Input::Stop) => OPERATOR,
                Message::Input(input, _) | Message::Request { input, .. } => {
                    origin(self.machine.broker(), input.input())
                }
                Message::Opened { conn, .. } => Origin::Client(*conn, Class::Other),
                Message::Closed { conn } => Origin::Client(*conn, Class::Closed),
                Message::Status(_) | Message::WaitingFor(_) | Message::Metrics(..) => OPERATOR,
                Message::Ping(_)
                | Message::Members(_)
                | Message::WhenReady(_)
                | Message::Kill
                | Message::Panicked(_)
                | Message::PortLost(_) => Origin::Broker,
            };
            self.queue.push(origin, message);
        }
    }

    /// Whether a queued message can be handled now.
    pub(crate) fn has_work(&self) -> bool {
        self.queue.peek(self.full).is_some()
    }

    /// Whether the next message is one that any thread may handle.
    pub(crate) fn has_short_work(&self) -> bool {
        self.queue.peek(self.full).is_some_and(|next| matches!(next, Message::Input(..)) || next.is_batchable())
    }

    /// Handles the next message, and those that can share its step. Returns `Some` if the broker has stopped, after
    /// which the driver must not be run again.
    pub(crate) fn handle_next(&mut self) -> Option<Ended> {
        let message = self.queue.pop_if(self.full, |_| true)?;
        self.handle(message)
    }

    fn handle(&mut self, message: Message) -> Option<Ended> {
        let started = thread_cpu_time();
        let is_step = matches!(
            message,
            Message::Input(..) | Message::Request { .. } | Message::Opened { .. } | Message::Closed { .. }
        );
        let halt = match message {
            message @ (Message::Input(..) | Message::Request { .. }) => self.step(message),
            Message::Opened { conn, peer, link } => {
                self.links.insert(conn, link);
                self.step(Input::Opened { conn, peer }.into())
            }
            Message::Closed { conn } => {
                self.links.remove(&conn);
                self.step(Input::Closed { conn }.into())
            }
            Message::Status(reply) => respond(reply, || self.machine.status()),
            Message::Ping(reply) => respond(reply, || ()),
            Message::WaitingFor(reply) => respond(reply, || self.machine.waiting_for()),
            Message::Members(reply) => respond(reply, || self.peers.members()),
            Message::Metrics(scan, reply) => respond(reply, || self.scan_metrics(scan)),
            Message::WhenReady(reply) => {
                self.ready_waiters.push(reply);
                None
            }
            Message::Kill => return Some(Ended::Killed),
            Message::Panicked(thread) => return Some(Ended::Panicked(thread.to_owned())),
            Message::PortLost(error) => return Some(Ended::PortLost(error)),
        };
        let time = thread_cpu_time().saturating_sub(started);
        self.queue.charge(time::Duration::from_micros(time.as_micros() as u64));
        if is_step {
            self.steps.observe(time);
        }
        if let Some(halt) = halt {
            return Some(Ended::Halted(halt));
        }
        self.notify_ready_waiters();
        None
    }

    /// Continues a scan until it is complete or its time slice has ended.
    fn scan_metrics(&self, mut scan: Box<MetricsScan>) -> Box<MetricsScan> {
        let until = self.clock.now().mono + METRICS_SLICE_MAX;
        loop {
            self.machine.scan_metrics(&mut scan);
            if scan.is_complete() || self.clock.now().mono >= until {
                return scan;
            }
        }
    }

    /// Notifies the waiters if the broker is ready. The check is rate-limited because its cost grows with the number of
    /// partitions.
    fn notify_ready_waiters(&mut self) {
        self.ready_waiters.retain(|reply| !reply.is_closed());
        if self.ready_waiters.is_empty() {
            return;
        }
        let started = self.clock.now().mono;
        if started < self.next_ready_check {
            return;
        }
        if self.machine.waiting_for().is_none() {
            for reply in self.ready_waiters.drain(..) {
                // The caller may have stopped waiting.
                let _ = reply.send(());
            }
        }
        let elapsed = self.clock.now().mono.since(started);
        self.next_ready_check = started + time::Duration::from_micros(elapsed.as_micros() * READY_CHECK_BACKOFF);
    }

    /// Releases all connections, which close after sending their queued responses and envelopes. The caller must shut
    /// down the returned disk and compute threads.
    pub(crate) fn finish(mut self) -> (Disk, Compute) {
        self.event_log.flush();
        (self.disk, self.compute)
    }

    /// Steps the broker with the input of `first` and the following ones that can share the step, and executes the
    /// effects. Returns `Some` if the broker has halted.
    fn step(&mut self, first: Message) -> Option<Halt> {
        let now = self.clock.now();
        let count_max = if first.is_batchable() { BATCH_MESSAGES_MAX } else { 1 };
        let mut first = Some(first);
        let mut taken = 0;
        let inputs = std::iter::from_fn(|| {
            taken += 1;
            let message = match first.take() {
                Some(first) => first,
                None if taken % BATCH_CLOCK_EVERY == 0 && self.clock.now().mono.since(now.mono) > BATCH_TIME_MAX => {
                    return None;
                }
                None => self.queue.pop_if(self.full, Message::is_batchable)?,
            };
            let (input, frame, _reservation) = match message {
                Message::Input(input, reservation) => (input, None, reservation),
                Message::Request { conn, input, frame, reservation } => {
                    self.links.get(&conn).inspect(|link| link.request_taken());
                    (input, frame, reservation)
                }
                other => unreachable!("{other:?} is no input"),
            };
            if let Some(recorder) = &mut self.recorder {
                recorder.input(now, input.input(), frame.as_ref());
            }
            Some(input)
        });
        self.machine.step_batch(now, &mut inputs.take(count_max), &mut self.out);
        let full = self.machine.broker().map(full_shares).unwrap_or_default();
        if std::mem::replace(&mut self.full, full) != full {
            self.memory.lacks_response_memory.store(full.fetch || full.listings, Ordering::Relaxed);
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.outcome(&self.out);
        }
        self.take_events(now.mono);
        self.execute_effects()
    }

    fn take_events(&mut self, now: Instant) {
        for event in &self.out.events {
            if let Event::Chartered { cluster, .. } = event {
                self.users.set_cluster(*cluster);
            }
        }
        self.elections.count(&self.out.events);
        self.event_log.log_step(self.out.events.drain(..), now, &*self.machine);
    }

    /// Returns `Some` if the broker has halted.
    fn execute_effects(&mut self) -> Option<Halt> {
        let mut effects = std::mem::take(&mut self.out.effects);
        let direct = take_direct_responses(&mut effects);
        // The disk is idle until it gets the next journal block, so that goes ahead of the responses to the last one.
        // A new peer needs its link before the first envelope.
        for effect in effects.extract_if(.., |effect| matches!(effect, Effect::Disk { .. } | Effect::Peers(_))) {
            self.execute(effect);
        }
        let mut halt = None;
        for effect in effects.drain(..) {
            halt = self.execute(effect).or(halt);
        }
        self.out.effects = effects;
        if let Some((conn, responses)) = direct
            && let Some(link) = self.links.get(&conn)
        {
            link.respond_directly(responses);
        }
        if self.open_port.is_some()
            && self.machine.accepts_clients()
            && let Some(open_port) = self.open_port.take()
        {
            // The listener may already have shut down.
            let _ = open_port.send(());
        }
        halt
    }

    /// Executes an effect, unless it halts the broker.
    #[inline]
    fn execute(&mut self, effect: Effect) -> Option<Halt> {
        match effect {
            Effect::Respond { conn, id, response } => {
                if let Some(link) = self.links.get(&conn) {
                    link.respond(id, Box::new(response));
                }
            }
            Effect::Flush { conn } => {
                if let Some(link) = self.links.get(&conn) {
                    link.flush();
                }
            }
            Effect::Close { conn, reason } => {
                debug!(%conn, reason, "closing client connection");
                if let Some(link) = self.links.get(&conn) {
                    link.close();
                }
            }
            Effect::Mute { conn } => {
                if let Some(link) = self.links.get(&conn) {
                    link.mute(true);
                    if self.machine.broker().is_some_and(|broker| is_held_by_quota(broker, conn)) {
                        link.hold();
                    }
                }
            }
            Effect::Unmute { conn } => {
                if let Some(link) = self.links.get(&conn) {
                    link.mute(false);
                }
            }
            Effect::Send { to, envelope } => self.peers.send(to, envelope),
            Effect::Peers(table) => self.peers.set_table(*table),
            Effect::Disk { op, command } => self.disk.submit(op, command),
            Effect::Compute { job, job_input } => self.compute.submit(job, job_input),
            Effect::Store { op, command } => (self.store)(op, command),
            Effect::Credentials(stored) => self.users.set_stored(stored),
            Effect::LogLevel { logger, level } => tidelog_service::log_levels::set_own_level(&logger, level.as_deref()),
            Effect::WakeAt(deadline) => self.alarm = Some(deadline),
            Effect::Halt(reason) => return Some(reason),
        }
        None
    }
}

/// Takes the responses of a step if they are all Produce responses for one connection. Writing those costs the driver
/// little more than waking the connection's writer. Larger work is left to the network threads.
fn take_direct_responses(effects: &mut Vec<Effect>) -> Option<(ConnId, Vec<(RequestId, Response)>)> {
    let mut only = None;
    for effect in effects.iter() {
        match effect {
            Effect::Respond { conn, response, .. }
                if matches!(response.body, ResponseBody::Produce(_)) && only.is_none_or(|only| only == *conn) =>
            {
                only = Some(*conn)
            }
            Effect::Respond { .. } | Effect::Flush { .. } | Effect::Close { .. } => return None,
            _ => {}
        }
    }
    let responses = effects.extract_if(.., |effect| matches!(effect, Effect::Respond { .. }));
    let responses = responses.filter_map(|effect| match effect {
        Effect::Respond { id, response, .. } => Some((id, response)),
        _ => None,
    });
    Some((only?, responses.collect()))
}

/// Responds to a query, unless its sender has stopped waiting. Returns `None`, because a query never halts the broker.
fn respond<T>(reply: oneshot::Sender<T>, response: impl FnOnce() -> T) -> Option<Halt> {
    if !reply.is_closed() {
        // The sender may stop waiting in the meantime.
        let _ = reply.send(response());
    }
    None
}
