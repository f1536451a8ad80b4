//! Polls the futures of a workload whenever the simulator has an event for it.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tidelog_client::{CallId, Client, Config, Input};
use tidelog_protocol::rng::Rng;
use tidelog_sasl::Credentials;

use super::connections::Network;
use super::mailbox::{DeferredKill, Mailbox, Status};
use super::{CallResult, Parts, Process};
use crate::panics::catch_panic;
use crate::scenario::SECOND;
use crate::workload::program::{Program, WorkloadContext, config_for_incarnation};

/// The longest time that a deferred kill waits for the workload to exit, in microseconds.
const KILL_DELAY_MAX: u64 = SECOND;

type Task = LocalBoxFuture<'static, ()>;

/// The state of a workload's function.
enum Function {
    /// It starts at the next wake-up.
    Stopped,
    Running(Task),
    /// It never starts again.
    Returned,
}

/// When a workload that is not [unfinished](Process::set_unfinished) lets the run end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Idle {
    Always,
    /// Once it is draining.
    Draining,
    /// Once it is draining, and rests without any task or request.
    Drained,
}

/// A simulated client that runs an `async fn`.
pub(crate) struct Workload {
    label: String,
    config: Config,
    start: Box<dyn Fn(Process) -> Task>,
    process: Process,
    function: Function,
    tasks: FuturesUnordered<Task>,
    /// The wake-up that the simulator was last asked for.
    wake_at: Option<u64>,
    idle: Idle,
    is_unfinished_after_kill: Option<bool>,
    keeps_seed: bool,
    skipped_turn: Option<u64>,
    defers_kills: bool,
    credentials: Option<Credentials>,
    awaited_user: Option<&'static str>,
    configure_client: Box<dyn Fn(&mut Client)>,
    raw_client_id: &'static str,
    raw_port: u16,
}

impl fmt::Debug for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workload").field("label", &self.label).finish_non_exhaustive()
    }
}

impl Workload {
    /// Creates a workload that calls `run` at its start and after each kill, until `run` has returned. By default, the
    /// simulator waits for that. `label` names the client's role in reports, such as "producer".
    pub(crate) fn new<S: 'static>(
        label: impl Into<String>,
        config: Config,
        state: S,
        run: impl AsyncFn(&mut S, Process) + 'static,
    ) -> Box<Self> {
        let function = Rc::new((RefCell::new(state), run));
        #[allow(clippy::await_holding_refcell_ref, reason = "one incarnation runs at a time, and owns the state")]
        let start = move |process| {
            let function = function.clone();
            async move { function.1(&mut function.0.borrow_mut(), process).await }.boxed_local()
        };
        Self::with_start(label.into(), config, Box::new(start))
    }

    fn with_start(label: String, config: Config, start: Box<dyn Fn(Process) -> Task>) -> Box<Self> {
        let status = Status { goal: "its start".into(), is_unfinished: true, is_ready: true, ..Status::default() };
        let mailbox = Mailbox::new(Rng::stream(config.seed, &[]), Network::new("", 0));
        let parts = Parts { status: RefCell::new(status), mailbox: RefCell::new(mailbox), loan: RefCell::default() };
        Box::new(Self {
            label,
            config,
            start,
            process: Process(Rc::new(parts)),
            function: Function::Stopped,
            tasks: FuturesUnordered::new(),
            wake_at: None,
            idle: Idle::Always,
            is_unfinished_after_kill: None,
            keeps_seed: false,
            skipped_turn: None,
            defers_kills: false,
            credentials: None,
            awaited_user: None,
            configure_client: Box::new(|_| {}),
            raw_client_id: "raw",
            raw_port: 9092,
        })
    }

    /// The simulator does not wait for this workload.
    pub(crate) fn in_background(self: Box<Self>) -> Box<Self> {
        self.process.set_unfinished(false);
        self
    }

    /// The simulator waits until it has [drained](Process::is_draining) this workload, but not for its last requests.
    pub(crate) fn until_draining(mut self: Box<Self>) -> Box<Self> {
        self.idle = Idle::Draining;
        self.in_background()
    }

    /// The simulator waits until it has [drained](Process::is_draining) this workload, its tasks and requests have
    /// ended, and its function [rests](Process::rest) or does not run.
    pub(crate) fn until_drained(mut self: Box<Self>) -> Box<Self> {
        self.idle = Idle::Drained;
        self.in_background()
    }

    /// Each kill calls [`Process::set_unfinished`] with this value.
    pub(crate) fn unfinished_after_kill(mut self: Box<Self>, is_unfinished: bool) -> Box<Self> {
        self.is_unfinished_after_kill = Some(is_unfinished);
        self
    }

    /// The Kafka clients of all incarnations have the same seed.
    pub(crate) fn keeping_seed(mut self: Box<Self>) -> Box<Self> {
        self.keeps_seed = true;
        self
    }

    /// The simulator waits for [`Process::set_ready`] before it starts what depends on this workload.
    pub(crate) fn with_setup(self: Box<Self>) -> Box<Self> {
        self.process.set_ready(false);
        self
    }

    /// Each wake-up of this workload is a turn that `shrink` may skip. The next turn then follows after `pause`.
    pub(crate) fn with_turns(mut self: Box<Self>, pause: u64) -> Box<Self> {
        self.skipped_turn = Some(pause);
        self
    }

    /// Code takes no virtual time, so a kill at a given time never falls between a side effect and the call that
    /// follows it. With this option, half of the lab's kills wait for [`Process::deferred_kill`].
    pub(crate) fn deferring_kills(mut self: Box<Self>) -> Box<Self> {
        self.defers_kills = true;
        self
    }

    /// The workload's Kafka client logs in with these credentials.
    pub(crate) fn with_credentials(mut self: Box<Self>, credentials: Credentials) -> Box<Self> {
        self.credentials = Some(credentials);
        self
    }

    /// The workload has no account, but waits for the work of this one, which a quota may delay.
    pub(crate) fn awaiting_user(mut self: Box<Self>, user: Option<&'static str>) -> Box<Self> {
        self.awaited_user = user;
        self
    }

    /// Applies the settings that [`Config`] lacks to the Kafka client of each incarnation.
    pub(crate) fn configuring(mut self: Box<Self>, configure: impl Fn(&mut Client) + 'static) -> Box<Self> {
        self.configure_client = Box::new(configure);
        self
    }

    /// Raw connections go to `port`, and their requests carry `client_id`.
    pub(crate) fn connecting_as(mut self: Box<Self>, client_id: &'static str, port: u16) -> Box<Self> {
        self.raw_client_id = client_id;
        self.raw_port = port;
        self
    }

    /// Discards everything that an incarnation has started.
    fn reset_mailbox(&mut self) {
        let rng = Rng::stream(self.config.seed, &[self.process.incarnation(), 1]);
        self.process.0.mailbox.replace(Mailbox::new(rng, Network::new(self.raw_client_id, self.raw_port)));
    }

    /// Polls the futures until all of them wait, and passes what they have started to the simulator.
    fn run(&mut self, cx: &mut WorkloadContext<'_>) {
        let parts = self.process.0.clone();
        parts.mailbox.borrow_mut().time = cx.now;
        parts.mailbox.borrow_mut().clocks = cx.clocks;
        parts.loan.borrow_mut().exchange(cx);
        // A panic ends the run, and its report needs the history.
        let polled = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| while self.poll() {}));
        parts.loan.borrow_mut().exchange(cx);
        if let Err(panic) = polled {
            std::panic::resume_unwind(panic);
        }

        let mut mailbox = parts.mailbox.borrow_mut();
        cx.calls.append(&mut mailbox.new_calls);
        cx.net_effects.append(&mut mailbox.network.effects);
        let status = parts.status.borrow();
        let times = [
            mailbox.next_timer(),
            mailbox.network.deadline().map(|deadline| cx.when(deadline)),
            status.deferred_kill.map(|kill| kill.at),
            // The simulator looks for an exit only after a wake-up.
            status.exits_for.map(|_| cx.now),
        ];
        let wake_at = times.into_iter().flatten().min();
        // Asking for the same time again would undo the delay of a skipped turn.
        if wake_at != self.wake_at {
            self.wake_at = wake_at;
            cx.wake = wake_at;
        }
    }

    /// Polls the function, and then the tasks that are ready. Returns whether any of them may now get further.
    fn poll(&mut self) -> bool {
        // Every event leads to a poll, so the executor needs no waker.
        let mut context = Context::from_waker(Waker::noop());
        if let Function::Running(future) = &mut self.function
            && future.poll_unpin(&mut context).is_ready()
        {
            self.function = Function::Returned;
            self.process.set_unfinished(false);
            // The moment that the kill waits for will never come.
            self.process.0.status.borrow_mut().deferred_kill = None;
        }
        let mailbox = &self.process.0.mailbox;
        self.tasks.extend(mailbox.borrow_mut().spawned.drain(..));
        let mut has_finished_task = false;
        while self.tasks.poll_next_unpin(&mut context) == Poll::Ready(Some(())) {
            mailbox.borrow_mut().tasks -= 1;
            has_finished_task = true;
        }
        let mut mailbox = mailbox.borrow_mut();
        let clocks = mailbox.clocks;
        let has_results = mailbox.network.flush(clocks);
        has_finished_task || has_results || !mailbox.spawned.is_empty()
    }
}

impl Program for Workload {
    fn label(&self) -> String {
        self.label.clone()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn configure_client(&self, client: &mut Client) {
        (self.configure_client)(client);
    }

    fn credentials(&self) -> Option<Credentials> {
        self.credentials.clone()
    }

    fn awaited_user(&self) -> Option<&'static str> {
        self.awaited_user
    }

    fn pause(&self) -> Option<u64> {
        self.skipped_turn
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.process.0.status.borrow().exits_at_timer_for.is_some() {
            return;
        }
        if matches!(self.function, Function::Stopped) {
            self.reset_mailbox();
            self.function = Function::Running((self.start)(self.process.clone()));
        }
        let is_early = self.wake_at.take().is_some_and(|at| cx.now < at);
        self.process.0.mailbox.borrow_mut().fire_timers(cx.now, is_early);
        self.run(cx);
        let mut status = self.process.0.status.borrow_mut();
        if let Some(kill) = status.deferred_kill.filter(|kill| kill.at <= cx.now) {
            status.exits_for.get_or_insert(kill.down);
        }
    }

    fn completed(&mut self, call: CallId, result: CallResult, cx: &mut WorkloadContext<'_>) {
        if let Err(failure) = &result {
            self.process.0.status.borrow_mut().last_failure = Some(failure.clone());
        }
        self.process.0.mailbox.borrow_mut().complete(call, result);
        self.run(cx);
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        let responses = self.process.0.mailbox.borrow_mut().network.on_input(input, cx.clocks);
        if responses.is_empty() {
            self.run(cx);
        }
        // The futures see the responses in the order of their arrival.
        for (sender, response) in responses {
            let _ = sender.send(Some(response));
            self.run(cx);
        }
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        // A destructor that panics would not have run in a killed process.
        let _ = catch_panic(|| {
            if matches!(self.function, Function::Running(_)) {
                self.function = Function::Stopped;
            }
            self.tasks.clear();
        });
        self.reset_mailbox();
        self.wake_at = None;
        let mut status = self.process.0.status.borrow_mut();
        status.incarnation = incarnation;
        status.exits_for = None;
        status.exits_at_timer_for = None;
        status.deferred_kill = None;
        if let Some(is_unfinished) = self.is_unfinished_after_kill {
            status.is_unfinished = is_unfinished;
        }
        if self.keeps_seed { self.config.clone() } else { config_for_incarnation(&self.config, incarnation) }
    }

    fn exits_for(&self) -> Option<u64> {
        let status = self.process.0.status.borrow();
        status.exits_for.or(status.exits_at_timer_for)
    }

    fn defer_kill(&mut self, now: u64, down: u64) -> bool {
        let is_running = matches!(self.function, Function::Running(_));
        let defers = self.defers_kills && is_running && Rng::stream(self.config.seed, &[now, 2]).per_mille(500);
        if defers {
            let kill = DeferredKill { at: now + KILL_DELAY_MAX, down };
            self.process.0.status.borrow_mut().deferred_kill.get_or_insert(kill);
        }
        defers
    }

    fn drain(&mut self) {
        self.process.0.status.borrow_mut().is_draining = true;
    }

    fn idle(&self) -> bool {
        let status = self.process.0.status.borrow();
        let mailbox = self.process.0.mailbox.borrow();
        let is_working = matches!(self.function, Function::Running(_)) && !mailbox.is_resting();
        let is_busy = is_working || mailbox.tasks > 0 || mailbox.network.has_pending_requests();
        let is_idle = match self.idle {
            Idle::Always => true,
            Idle::Draining => status.is_draining,
            Idle::Drained => status.is_draining && !is_busy,
        };
        is_idle && !status.is_unfinished
    }

    fn ready(&self) -> bool {
        self.process.0.status.borrow().is_ready
    }

    fn waiting_for(&self) -> String {
        let status = self.process.0.status.borrow();
        match &status.last_failure {
            Some(failure) => format!("{} ({}; last failure: {failure})", status.goal, self.label),
            None => format!("{} ({})", status.goal, self.label),
        }
    }
}
