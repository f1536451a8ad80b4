//! Runs an application's future as a workload, and keeps a journal of its calls and exits.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;

use tidelog_client::{Config, Failure, Kafka, Operation, Outcome};
use tidelog_properties::Details;
use tidelog_protocol::time::{Duration, Now};

use super::journal::{Journal, Status};
use crate::panics::catch_panic;
use crate::report::trace::clipped;
use crate::scenario::SECOND;
use crate::workload::process::{Pending, Process, Workload};
use crate::world::lab::application::ApplicationFailure;

/// The time from the result of a call until the application continues, in microseconds. Without it, a loop of calls
/// that complete at once would stop the clock.
const RESUME_DELAY: u64 = 100;
/// The interval at which a future is polled while it waits for something other than its client, in microseconds.
const FOREIGN_POLL_INTERVAL: u64 = 10_000;
/// The time until a process that has returned starts again, in microseconds.
const RESTART_DELAY: u64 = SECOND;

/// A running application. It ends with `Ok` if it must not start again, and otherwise with a text of its result.
pub(super) type Task = Pin<Box<dyn Future<Output = Result<(), String>>>>;

/// Starts an application.
pub(super) type Start = Rc<dyn Fn(LabKafka) -> Task>;

/// The client of a simulated process. See [`Kafka`].
#[derive(Debug)]
pub struct LabKafka {
    process: Process,
    instance: Rc<Instance>,
    has_subscribed: Rc<Cell<bool>>,
}

impl LabKafka {
    /// Returns the number of this instance of the process, from 1. A restart keeps it, so it suits a transactional id
    /// or the id of a static member.
    pub fn instance(&self) -> u32 {
        self.instance.number
    }

    /// Records the call that follows, unless a kill has waited for it.
    async fn announce(&self, call: String) {
        let Instance { name, journal, .. } = &*self.instance;
        if let Some(down) = self.process.deferred_kill() {
            self.instance.note(&self.process, &format!("is killed just before it calls {}", clipped(call, 80)));
            self.process.exit(down).await;
        }
        let start = self.process.shared(|shared| shared.lab.window.map_or(0, |(start, _)| start));
        let mut journal = journal.borrow_mut();
        journal.call(name, self.process.time() - start, call);
        self.process.waits_for(journal.status(name).last_call.clone().unwrap_or_default());
    }
}

impl Kafka for LabKafka {
    async fn call_all(&mut self, operations: Vec<Operation>) -> Vec<Result<Outcome, Failure>> {
        let call = match &operations[..] {
            [operation] => format!("{operation:?}"),
            _ => format!("{operations:?}"),
        };
        self.announce(call).await;
        if operations.iter().any(|operation| matches!(operation, Operation::Subscribe { .. })) {
            self.has_subscribed.set(true);
        }
        let results = self.process.call_all(operations).await;
        self.process.rest(RESUME_DELAY).await;
        results
    }

    async fn sleep(&mut self, duration: Duration) {
        self.announce(format!("sleep({} us)", duration.0)).await;
        self.process.sleep(duration).await;
    }

    fn now(&self) -> Now {
        self.process.now()
    }

    fn random(&mut self) -> u64 {
        self.process.random()
    }
}

/// One instance of a process.
#[derive(Debug)]
pub(super) struct Instance {
    name: String,
    /// Counts from 1, and is 0 for the observer.
    number: u32,
    journal: Rc<RefCell<Journal>>,
    /// Whether it has succeeded or panicked, and so never starts again.
    is_finished: Cell<bool>,
}

impl Instance {
    /// Creates an instance whose name is the client id of `config`.
    pub(super) fn workload(
        config: Config,
        number: u32,
        is_job: bool,
        start: Start,
        journal: Rc<RefCell<Journal>>,
    ) -> Box<Workload> {
        let name = config.client_id.clone();
        journal.borrow_mut().instances.insert(name.clone(), Status { is_unfinished: is_job, ..Status::default() });
        let instance = Rc::new(Self { name: name.clone(), number, journal, is_finished: Cell::new(false) });
        let run = async move |(): &mut (), process| instance.run(process, &start).await;
        let workload = Workload::new(name, config, (), run).deferring_kills();
        // Only the observer holds up a run. It waits for the processes, so that they and not tidelog get the blame.
        if number > 0 { workload.in_background() } else { workload }
    }

    async fn run(self: &Rc<Self>, process: Process, start: &Start) {
        if self.is_finished.get() {
            return;
        }
        let has_subscribed = Rc::new(Cell::new(false));
        let kafka =
            LabKafka { process: process.clone(), instance: self.clone(), has_subscribed: has_subscribed.clone() };
        let must_exit = match self.supervise(&process, async { start(kafka).await }).await {
            Ok(Ok(())) => {
                self.journal.borrow_mut().status(&self.name).is_unfinished = false;
                // A report shows an exit as a kill, so a finished job exits only to end its heartbeats.
                has_subscribed.get()
            }
            Ok(Err(result)) => {
                let result = clipped(result, 300);
                self.note(&process, &format!("returns {result}"));
                self.journal.borrow_mut().status(&self.name).last_exit = Some(result);
                process.exit(RESTART_DELAY).await
            }
            Err(message) => {
                self.report_panic(&process, &message);
                true
            }
        };
        self.is_finished.set(true);
        process.set_unfinished(false);
        if must_exit {
            process.exit(0).await;
        }
    }

    /// Returns the output of the application, or the message of its panic.
    async fn supervise<T>(&self, process: &Process, application: impl Future<Output = T>) -> Result<T, String> {
        let mut application = std::pin::pin!(application);
        let mut foreign_wait = None;
        poll_fn(|cx| {
            foreign_wait.take();
            let polled = catch_panic(|| application.as_mut().poll(cx))?;
            if polled.is_pending() && !process.is_awaited() {
                foreign_wait = Some(ForeignWait::new(self, process));
            }
            polled.map(Ok)
        })
        .await
    }

    /// Adds a fact to the report. `phrase` follows the instance's name.
    fn note(&self, process: &Process, phrase: &str) {
        let stamp = process.history(|history| history.stamp());
        self.journal.borrow_mut().facts.push(stamp.fact(format!("{} {phrase}", self.name)));
    }

    fn report_panic(&self, process: &Process, message: &str) {
        self.note(process, "panics");
        let is_runtime = ["no reactor running", "Tokio 1.x runtime"].iter().any(|it| message.contains(it));
        let hint = if is_runtime { ". A simulated process has no runtime; use `Kafka::sleep`" } else { "" };
        let mut journal = self.journal.borrow_mut();
        let status = journal.status(&self.name).describe(&self.name);
        journal.failure.get_or_insert(ApplicationFailure {
            name: "no-panic".to_owned(),
            message: format!("The process {} panicked: {message}{hint}", self.name),
            details: Details::new("no panic", format!("a panic; {status}")),
        });
    }
}

/// Exists while the application waits for something other than its client. The journal shows that until the next poll
/// or a kill.
struct ForeignWait<'a> {
    instance: &'a Instance,
    _next_poll: Pending<()>,
}

impl<'a> ForeignWait<'a> {
    fn new(instance: &'a Instance, process: &Process) -> Self {
        instance.journal.borrow_mut().status(&instance.name).waits_elsewhere = true;
        Self { instance, _next_poll: process.rest(FOREIGN_POLL_INTERVAL) }
    }
}

impl Drop for ForeignWait<'_> {
    fn drop(&mut self) {
        self.instance.journal.borrow_mut().status(&self.instance.name).waits_elsewhere = false;
    }
}
