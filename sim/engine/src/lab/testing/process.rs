//! Runs an application's future as a simulated client.
//!
//! The future and its [`Process`] share a mailbox. The future leaves its calls there and returns `Pending`. The process
//! passes them to the simulated Kafka client, and polls the future again once it has their results.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use tidelog_client::{CallId, Config, Failure, Kafka, Operation, Outcome};
use tidelog_properties::Details;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant, Now};

use super::journal::{Journal, Status};
use crate::panics::catch_panic;
use crate::report::trace::clipped;
use crate::scenario::SECOND;
use crate::workload::program::{Calls, Program, WorkloadContext, config_for_incarnation};
use crate::world::lab::application::ApplicationFailure;

/// The time from the result of a call until the application continues, in microseconds. Without it, a loop of calls
/// that complete at once would stop the clock.
const RESUME_DELAY: u64 = 100;
/// The interval at which a future is polled while it waits for something other than its client, in microseconds.
const FOREIGN_POLL_INTERVAL: u64 = 10_000;
/// The longest time that a kill waits for the next call, in microseconds.
const KILL_DELAY_MAX: u64 = SECOND;
/// The time until a process that has returned starts again, in microseconds.
const RESTART_DELAY: u64 = SECOND;

type Results = Vec<Result<Outcome, Failure>>;

/// A running application. It ends with `Ok` if it must not start again, and otherwise with a text of its result.
pub(super) type Task = Pin<Box<dyn Future<Output = Result<(), String>>>>;

/// Starts an application.
pub(super) type Start = Rc<dyn Fn(LabKafka) -> Task>;

#[derive(Debug)]
enum Request {
    Calls(Vec<Operation>),
    Sleep(Duration),
}

#[derive(Debug)]
struct Mailbox {
    now: Now,
    rng: Rng,
    /// There are several only if the application has dropped the futures of all but the last.
    requests: Vec<Request>,
    results: Option<Results>,
    waker: Option<Waker>,
}

/// The client of a simulated process. See [`Kafka`].
#[derive(Debug)]
pub struct LabKafka {
    mailbox: Rc<RefCell<Mailbox>>,
    instance: u32,
}

impl LabKafka {
    /// Returns the number of this instance of the process, from 1. A restart keeps it, so it suits a transactional id
    /// or the id of a static member.
    pub fn instance(&self) -> u32 {
        self.instance
    }

    async fn wait_for(&mut self, request: Request) -> Results {
        self.mailbox.borrow_mut().results = None;
        self.mailbox.borrow_mut().requests.push(request);
        let poll = |cx: &mut Context<'_>| {
            let mut mailbox = self.mailbox.borrow_mut();
            // A combinator may poll only the futures that have woken it.
            mailbox.waker = Some(cx.waker().clone());
            mailbox.results.take().map_or(Poll::Pending, Poll::Ready)
        };
        std::future::poll_fn(poll).await
    }
}

impl Kafka for LabKafka {
    async fn call_all(&mut self, operations: Vec<Operation>) -> Results {
        self.wait_for(Request::Calls(operations)).await
    }

    async fn sleep(&mut self, duration: Duration) {
        self.wait_for(Request::Sleep(duration)).await;
    }

    fn now(&self) -> Now {
        self.mailbox.borrow().now
    }

    fn random(&mut self) -> u64 {
        self.mailbox.borrow_mut().rng.next_u64()
    }
}

/// The event that the future waits for.
#[derive(Debug, Default)]
enum Awaited {
    #[default]
    Nothing,
    Results(BTreeMap<CallId, Option<Result<Outcome, Failure>>>, usize),
    Time(Instant),
}

/// The state of a process that a kill ends.
struct Incarnation {
    task: Task,
    mailbox: Rc<RefCell<Mailbox>>,
    awaited: Awaited,
    has_subscribed: bool,
}

/// One instance of a process.
pub(super) struct Process {
    name: String,
    /// Counts from 1, and is 0 for the observer.
    instance: u32,
    start: Start,
    config: Config,
    journal: Rc<RefCell<Journal>>,
    incarnation: Option<Incarnation>,
    restarts: u64,
    /// Whether it has succeeded or panicked, and so never starts again.
    is_finished: bool,
    calls: Calls,
    /// The latest time and the downtime of a kill that waits for the next call.
    deferred_kill: Option<(u64, u64)>,
    exits_for: Option<u64>,
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Process {
    /// Creates an instance whose name is the client id of `config`.
    pub(super) fn new(
        config: Config,
        instance: u32,
        is_job: bool,
        start: Start,
        journal: Rc<RefCell<Journal>>,
    ) -> Self {
        let name = config.client_id.clone();
        journal.borrow_mut().instances.insert(name.clone(), Status { is_unfinished: is_job, ..Status::default() });
        Self {
            name,
            instance,
            start,
            config,
            journal,
            incarnation: None,
            restarts: 0,
            is_finished: false,
            calls: Calls::default(),
            deferred_kill: None,
            exits_for: None,
        }
    }

    /// Starts the application if necessary, and polls it unless it is still waiting.
    fn poll(&mut self, now: Now) -> Poll<Result<(), String>> {
        let it = self.incarnation.get_or_insert_with(|| {
            let rng = Rng::stream(self.config.seed, &[self.restarts, 1]);
            let mailbox = Rc::new(RefCell::new(Mailbox { now, rng, requests: Vec::new(), results: None, waker: None }));
            let task = (self.start)(LabKafka { mailbox: mailbox.clone(), instance: self.instance });
            Incarnation { task, mailbox, awaited: Awaited::Nothing, has_subscribed: false }
        });
        let results = match &mut it.awaited {
            Awaited::Nothing => None,
            Awaited::Results(results, 0) => Some(std::mem::take(results).into_values().flatten().collect()),
            Awaited::Time(until) if *until <= now.mono => Some(Vec::new()),
            Awaited::Results(..) | Awaited::Time(_) => return Poll::Pending,
        };
        it.awaited = Awaited::Nothing;
        it.mailbox.borrow_mut().now = now;
        it.mailbox.borrow_mut().results = results;
        let waker = it.mailbox.borrow_mut().waker.take();
        waker.into_iter().for_each(Waker::wake);
        it.task.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    }

    /// Carries out the requests that the future has left in the mailbox, unless a kill comes first.
    fn take_requests(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(it) = &mut self.incarnation else { return };
        let mut journal = self.journal.borrow_mut();
        let start = cx.shared.lab.window.map_or(0, |(start, _)| start);
        let requests = std::mem::take(&mut it.mailbox.borrow_mut().requests);
        for request in requests {
            let text = describe(&request);
            if let Some((_, down)) = self.deferred_kill {
                let text = format!("{} is killed just before it calls {}", self.name, clipped(text, 80));
                journal.facts.push(cx.recorder.stamp().fact(text));
                self.exits_for = Some(down);
                return;
            }
            journal.call(&self.name, cx.now - start, text);
            it.awaited = match request {
                Request::Sleep(duration) => Awaited::Time(cx.clocks.mono + duration),
                Request::Calls(operations) => {
                    it.has_subscribed |= operations.iter().any(|it| matches!(it, Operation::Subscribe { .. }));
                    let first = cx.calls.len();
                    cx.calls.extend(operations.into_iter().map(|operation| (self.calls.next_id(), operation)));
                    let calls = &cx.calls[first..];
                    Awaited::Results(calls.iter().map(|(call, _)| (*call, None)).collect(), calls.len())
                }
            };
        }
        journal.status(&self.name).waits_elsewhere = matches!(it.awaited, Awaited::Nothing);
        let delay = match it.awaited {
            Awaited::Nothing => Some(FOREIGN_POLL_INTERVAL),
            Awaited::Results(_, pending) => (pending == 0).then_some(RESUME_DELAY),
            Awaited::Time(until) => Some(until.since(cx.clocks.mono).0.max(RESUME_DELAY)),
        };
        let kill_at = self.deferred_kill.map(|(at, _)| at);
        cx.wake = delay.map(|delay| cx.now.saturating_add(delay)).into_iter().chain(kill_at).min();
        self.exits_for = self.deferred_kill.filter(|(at, _)| *at <= cx.now).map(|(_, down)| down);
    }

    fn on_return(&mut self, result: Result<(), String>, cx: &WorkloadContext<'_>) {
        let mut journal = self.journal.borrow_mut();
        self.is_finished = result.is_ok();
        // A report shows an exit as a kill, so a finished job exits only if that is needed to end its heartbeats.
        let has_subscribed = self.incarnation.as_ref().is_some_and(|it| it.has_subscribed);
        self.exits_for = if self.is_finished { has_subscribed.then_some(0) } else { Some(RESTART_DELAY) };
        match result {
            Ok(()) => journal.status(&self.name).is_unfinished = false,
            Err(result) => {
                let result = clipped(result, 300);
                journal.facts.push(cx.recorder.stamp().fact(format!("{} returns {result}", self.name)));
                journal.status(&self.name).last_exit = Some(result);
            }
        }
    }

    fn on_panic(&mut self, message: &str, cx: &WorkloadContext<'_>) {
        let mut journal = self.journal.borrow_mut();
        self.is_finished = true;
        self.exits_for = Some(0);
        let is_runtime = ["no reactor running", "Tokio 1.x runtime"].iter().any(|it| message.contains(it));
        let hint = if is_runtime { ". A simulated process has no runtime; use `Kafka::sleep`" } else { "" };
        let status = journal.status(&self.name).describe(&self.name);
        journal.facts.push(cx.recorder.stamp().fact(format!("{} panics", self.name)));
        journal.failure.get_or_insert(ApplicationFailure {
            name: "no-panic".to_owned(),
            message: format!("The process {} panicked: {message}{hint}", self.name),
            details: Details::new("no panic", format!("a panic; {status}")),
        });
    }
}

fn describe(request: &Request) -> String {
    match request {
        Request::Calls(operations) if operations.len() == 1 => format!("{:?}", operations[0]),
        Request::Calls(operations) => format!("{operations:?}"),
        Request::Sleep(duration) => format!("sleep({} us)", duration.0),
    }
}

impl Program for Process {
    fn label(&self) -> String {
        self.name.clone()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.is_finished || self.exits_for.is_some() {
            return;
        }
        match catch_panic(|| self.poll(cx.clocks)) {
            Ok(Poll::Pending) => self.take_requests(cx),
            Ok(Poll::Ready(result)) => self.on_return(result, cx),
            Err(message) => self.on_panic(&message, cx),
        }
        // The first call after a restart is not followed by a look at `exits_for`.
        if self.exits_for.is_some() {
            cx.wake = Some(cx.now);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        if let Some(Incarnation { awaited: Awaited::Results(results, pending), .. }) = &mut self.incarnation
            && let Some(slot) = results.get_mut(&call)
        {
            *slot = Some(result);
            *pending -= 1;
            cx.wake = (*pending == 0).then_some(cx.now + RESUME_DELAY);
        }
    }

    /// Application code takes no virtual time, so a kill at a given time would never fall between a side effect and the
    /// call that follows it. Half of the kills therefore wait for that call.
    fn defer_kill(&mut self, now: u64, down: u64) -> bool {
        let is_running = self.incarnation.is_some() && !self.is_finished;
        let defers = is_running && Rng::stream(self.config.seed, &[now, 2]).per_mille(500);
        if defers {
            self.deferred_kill.get_or_insert((now + KILL_DELAY_MAX, down));
        }
        defers
    }

    fn exits_for(&self) -> Option<u64> {
        self.exits_for
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        // A destructor that panics would not have run in a killed process.
        let _ = catch_panic(|| drop(self.incarnation.take()));
        self.restarts = incarnation;
        self.deferred_kill = None;
        self.exits_for = None;
        self.journal.borrow_mut().status(&self.name).waits_elsewhere = false;
        config_for_incarnation(&self.config, incarnation)
    }

    fn drain(&mut self) {}

    /// Only the observer holds up a run. It waits for the processes, so that they and not tidelog get the blame.
    fn idle(&self) -> bool {
        self.is_finished || self.instance > 0
    }

    fn waiting_for(&self) -> String {
        format!("a call ({})", self.journal.borrow_mut().status(&self.name).describe(&self.name))
    }
}
