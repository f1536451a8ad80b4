//! Runs the processes of an HTTP service that is a Kafka client, and kills, pauses and stalls them until the faults end.
//!
//! The simulator sees all processes of a service as one client, so `client_kill` kills them all at once.

use std::collections::VecDeque;
use std::fmt::Debug;

use tidelog_client::{Effect, Input};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Instant, Now};

use super::connect::cluster::connections::{Connections, Owner, WORKERS_MAX};
use super::program::{WorkloadContext, conn_of};
use crate::scenario::SECOND;

/// The longest downtime of a process, and the longest pause or stall, in microseconds.
const DOWNTIME_MAX: u64 = SECOND;
const PAUSE_MAX: u64 = 5 * SECOND;

/// An input of a process.
#[derive(Debug)]
pub(super) enum Event<M> {
    Wake,
    Net(Owner, Input),
    Message(M),
}

/// An effect of a process.
pub(super) enum Action<O> {
    WakeAt(Instant),
    Net(Owner, Effect),
    /// Closes the connections of a part that has ended.
    Close(Owner),
    Log(String),
    Output(O),
    /// The process ends, and is started again.
    Exit,
}

/// The state machine of one process.
pub(super) trait Service: Debug + Sized {
    /// The name of a process, without its number.
    const NAME: &'static str;
    type Settings: Debug;
    type Message: Debug;
    type Output;

    fn start(settings: &Self::Settings, seed: u64) -> Self;
    /// Takes over what the previous process has left on its disk.
    fn inherit(&mut self, _previous: Self) {}
    fn handle(&mut self, now: Now, event: Event<Self::Message>, out: &mut Vec<Action<Self::Output>>);
}

/// A report from the process with an index.
pub(super) enum Report<O> {
    Output(O),
    /// The process has ended, and has lost the messages that it had not handled.
    Ended,
}

#[derive(Debug)]
struct Process<S: Service> {
    service: S,
    connections: Connections,
    inbox: VecDeque<Event<S::Message>>,
    alarm: Option<u64>,
    paused_until: u64,
    /// Whether the pause lasts until the faults end, and a load balancer sends no requests meanwhile.
    is_suspended: bool,
    has_exited: bool,
}

#[derive(Debug)]
enum Slot<S: Service> {
    Down { until: u64, previous: Option<S> },
    Up(Box<Process<S>>),
}

impl<S: Service> Slot<S> {
    fn end(&mut self, until: u64) {
        let previous = match std::mem::replace(self, Self::Down { until, previous: None }) {
            Self::Down { previous, .. } => previous,
            Self::Up(process) => Some(process.service),
        };
        *self = Self::Down { until, previous };
    }
}

#[derive(Debug)]
pub(super) struct Servers<S: Service> {
    settings: S::Settings,
    rng: Rng,
    slots: Vec<Slot<S>>,
    /// The processes whose end has not been reported yet.
    ended: Vec<usize>,
    starts: u64,
    /// The mean time between two faults, or 0.
    fault_interval: u64,
    next_fault_at: u64,
    faults_end: u64,
}

impl<S: Service> Servers<S> {
    pub(super) fn new(settings: S::Settings, count: usize, fault_interval: u64, faults_end: u64, mut rng: Rng) -> Self {
        let next_fault_at = if fault_interval > 0 { 2 * SECOND + rng.below(fault_interval) } else { u64::MAX };
        let slots = (0..count).map(|_| Slot::Down { until: 0, previous: None }).collect();
        Self { settings, rng, slots, ended: Vec::new(), starts: 0, fault_interval, next_fault_at, faults_end }
    }

    /// Returns the name of a process, such as "registry 1".
    pub(super) fn name(index: usize) -> String {
        format!("{} {}", S::NAME, index + 1)
    }

    /// Adds a process that starts at the time `at`.
    pub(super) fn add(&mut self, at: u64) {
        self.slots.push(Slot::Down { until: at, previous: None });
    }

    pub(super) fn is_available(&self, index: usize) -> bool {
        matches!(self.slots.get(index), Some(Slot::Up(process)) if !process.is_suspended)
    }

    /// Suspends a process until the faults end, and spares it the other faults. Returns false if it is down.
    pub(super) fn suspend(&mut self, index: usize, cx: &mut WorkloadContext<'_>) -> bool {
        let Slot::Up(process) = &mut self.slots[index] else { return false };
        (process.is_suspended, process.paused_until) = (true, self.faults_end);
        cx.shared
            .servers
            .lines
            .push((Some("server_pause"), format!("{} is paused until the faults end", Self::name(index))));
        true
    }

    /// Queues a message for the next [`Servers::run`]. Returns false if the process is not available.
    pub(super) fn send(&mut self, index: usize, message: S::Message) -> bool {
        let is_available = self.is_available(index);
        let (Some(Slot::Up(process)), true) = (self.slots.get_mut(index), is_available) else { return false };
        process.inbox.push_back(Event::Message(message));
        true
    }

    /// Queues a network input for the next [`Servers::run`].
    pub(super) fn receive(&mut self, mut input: Input) {
        if let Some(Slot::Up(process)) = self.slots.get_mut((*conn_of(&mut input) % WORKERS_MAX) as usize) {
            process.connections.receive(input);
        }
    }

    /// Returns the owner of a connection.
    pub(super) fn owner_of(&self, conn: u64) -> Option<Owner> {
        let Slot::Up(process) = self.slots.get((conn % WORKERS_MAX) as usize)? else { return None };
        process.connections.owner_of(conn)
    }

    /// Ends all processes after the simulator has killed their client and closed its connections.
    pub(super) fn on_client_killed(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.end(0));
        self.ended.extend(0..self.slots.len());
    }

    /// Ends all processes for good.
    pub(super) fn shut_down(&mut self, cx: &mut WorkloadContext<'_>) {
        (0..self.slots.len()).for_each(|index| self.kill(index, u64::MAX, cx));
    }

    fn kill(&mut self, index: usize, until: u64, cx: &mut WorkloadContext<'_>) {
        if let Slot::Up(process) = &mut self.slots[index] {
            process.connections.close_all(cx.now, &mut cx.net_effects);
            self.ended.push(index);
        }
        self.slots[index].end(until);
    }

    fn inject_fault(&mut self, cx: &mut WorkloadContext<'_>) {
        self.next_fault_at = cx.now + self.rng.between(self.fault_interval / 4, self.fault_interval * 7 / 4);
        let index = self.rng.below(self.slots.len() as u64) as usize;
        let (true, Slot::Up(process)) = (self.is_available(index), &mut self.slots[index]) else { return };
        let longest = if self.rng.per_mille(500) { PAUSE_MAX } else { PAUSE_MAX / 10 };
        let until = (cx.now + self.rng.between(1_000, longest)).min(self.faults_end);
        let millis = (until - cx.now) / 1_000;
        let (fault, text) = match self.rng.below(4) {
            0 => {
                process.paused_until = process.paused_until.max(until);
                ("server_pause", format!("is paused for {millis} ms"))
            }
            1 => {
                process.connections.stall_some(until, &mut self.rng);
                ("server_partition", format!("has half of its connections stalled for {millis} ms"))
            }
            _ => {
                let until = cx.now + self.rng.between(DOWNTIME_MAX / 10, DOWNTIME_MAX);
                self.kill(index, until, cx);
                ("server_kill", "is killed".to_owned())
            }
        };
        cx.shared.servers.lines.push((Some(fault), format!("{} {text}", Self::name(index))));
    }

    /// Injects the fault and takes the steps that are due.
    pub(super) fn run(&mut self, cx: &mut WorkloadContext<'_>) -> Vec<(usize, Report<S::Output>)> {
        if (self.next_fault_at..self.faults_end).contains(&cx.now) {
            self.inject_fault(cx);
        }
        let mut reports: Vec<_> = self.ended.drain(..).map(|index| (index, Report::Ended)).collect();
        for (index, slot) in self.slots.iter_mut().enumerate() {
            if let Slot::Down { until, previous } = slot
                && *until <= cx.now
            {
                self.starts += 1;
                let mut service = S::start(&self.settings, self.rng.next_u64());
                previous.take().into_iter().for_each(|previous| service.inherit(previous));
                *slot = Slot::Up(Box::new(Process {
                    service,
                    connections: Connections::new(index, self.starts),
                    inbox: VecDeque::from([Event::Wake]),
                    alarm: None,
                    paused_until: 0,
                    is_suspended: false,
                    has_exited: false,
                }));
            }
            if let Slot::Up(process) = slot
                && process.paused_until <= cx.now
            {
                process.is_suspended = false;
                reports.extend(process.run(index, cx).into_iter().map(|output| (index, Report::Output(output))));
            }
        }
        for index in 0..self.slots.len() {
            if matches!(&self.slots[index], Slot::Up(process) if process.has_exited) {
                let until = cx.now + self.rng.between(DOWNTIME_MAX / 10, DOWNTIME_MAX);
                self.kill(index, until, cx);
            }
        }
        reports
    }

    /// Returns when [`Servers::run`] must be called next.
    pub(super) fn next_step(&self) -> u64 {
        let next_of = |slot: &Slot<S>| match slot {
            Slot::Down { until, .. } => Some(*until),
            Slot::Up(process) => {
                let queued = (!process.inbox.is_empty()).then_some(0);
                let next = [process.alarm, process.connections.next_flush(), queued].into_iter().flatten().min();
                Some(next?.max(process.paused_until))
            }
        };
        self.slots.iter().filter_map(next_of).min().unwrap_or(u64::MAX)
    }
}

impl<S: Service> Process<S> {
    /// Handles the queued inputs, and then the alarm if it is due.
    fn run(&mut self, index: usize, cx: &mut WorkloadContext<'_>) -> Vec<S::Output> {
        let mut outputs = Vec::new();
        let mut actions = Vec::new();
        loop {
            let inputs = self.connections.flush(cx.now, &mut cx.net_effects);
            self.inbox.extend(inputs.into_iter().map(|(owner, input)| Event::Net(owner, input)));
            let next = self.inbox.pop_front().or_else(|| self.alarm.take_if(|at| *at <= cx.now).map(|_| Event::Wake));
            let Some(event) = next else { return outputs };
            self.service.handle(cx.clocks, event, &mut actions);
            for action in actions.drain(..) {
                match action {
                    Action::WakeAt(at) => self.alarm = Some(cx.when(at)),
                    Action::Net(owner, effect) => self.connections.send(owner, effect),
                    Action::Log(line) => {
                        cx.shared.servers.lines.push((None, format!("{}: {line}", Servers::<S>::name(index))));
                    }
                    Action::Close(owner) => self.connections.close(owner),
                    Action::Output(output) => outputs.push(output),
                    Action::Exit => {
                        self.has_exited = true;
                        return outputs;
                    }
                }
            }
        }
    }
}
