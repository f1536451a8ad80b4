//! Simulated clients that are written as an `async fn`.
//!
//! A [`Workload`] runs the function, and gives it a [`Process`]. The function takes no virtual time, and waits only for
//! the futures of its process, so a run stays deterministic. A kill drops the function's future with its local
//! variables and its tasks. The function's first argument survives, and the function starts again with it.

#![allow(clippy::disallowed_types, reason = "a future outlives each poll, so it cannot borrow its process")]

mod connections;
mod executor;
mod in_flight;
mod mailbox;
mod raw;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::pin::pin;
use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::future::{Either, select};
use tidelog_client::{Failure, Kafka, Operation, Outcome};
use tidelog_protocol::time::{Duration, Now};

pub(crate) use self::connections::{Connection, OwnClient};
pub(crate) use self::executor::Workload;
pub(crate) use self::in_flight::InFlight;
pub(crate) use self::mailbox::Pending;
use self::mailbox::{Loan, Mailbox, Status};
use super::history::Recorder;
use super::program::WorkloadContext;
use super::shared_state::SharedState;

/// The shortest [`Kafka::sleep`], in microseconds.
const SLEEP_MIN: u64 = 100;

/// The result of a call to a Kafka client.
pub(crate) type CallResult = Result<Outcome, Failure>;

/// A workload's handle to its Kafka client, its clock and the simulator. All times are virtual microseconds.
///
/// Calls, requests and timers start when their method is called. Dropping the returned future discards the result, but
/// does not cancel a call or a request.
#[derive(Clone)]
pub(crate) struct Process(Rc<Parts>);

/// Each part has its own cell, so that a closure that reads the simulator's state can also start calls.
struct Parts {
    status: RefCell<Status>,
    mailbox: RefCell<Mailbox>,
    loan: RefCell<Loan>,
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process").field("status", &self.0.status).finish_non_exhaustive()
    }
}

impl Process {
    /// Starts an operation of the process's Kafka client.
    pub(crate) fn call(&self, operation: Operation) -> Pending<CallResult> {
        self.0.mailbox.borrow_mut().call(operation)
    }

    /// Starts all operations at once, and gives each to `handle` when its result arrives. `handle` returns a pause,
    /// which replaces the previous one. The future completes after the pause of the last result.
    pub(crate) async fn call_together(
        &self,
        operations: Vec<Operation>,
        handle: &mut dyn FnMut(Operation, CallResult) -> u64,
    ) {
        let mut calls = InFlight::new();
        for operation in operations {
            calls.push(operation.clone(), self.call(operation));
        }
        let mut pause = None;
        while let Some((operation, result)) = calls.next().await {
            pause = Some(self.wait(handle(operation, result)));
        }
        if let Some(pause) = pause {
            pause.await;
        }
    }

    /// Returns the virtual time.
    pub(crate) fn time(&self) -> u64 {
        self.0.mailbox.borrow().time
    }

    /// Waits in the middle of a piece of work.
    pub(crate) fn wait(&self, micros: u64) -> Pending<()> {
        self.0.mailbox.borrow_mut().timer(micros, false)
    }

    /// Waits between two pieces of work. A workload that runs [until it is drained](Workload::until_drained) does not
    /// hold up the run meanwhile. The simulator may end the rest early, when it has something for the workload to do.
    pub(crate) fn rest(&self, micros: u64) -> Pending<()> {
        self.0.mailbox.borrow_mut().timer(micros, true)
    }

    /// Rests until the simulator has something for the workload to do.
    pub(crate) fn rest_until_woken(&self) -> Pending<()> {
        self.rest(u64::MAX)
    }

    /// Rests until the virtual time `at`, also if the simulator ends a rest early.
    pub(crate) async fn rest_until(&self, at: u64) {
        while self.time() < at {
            self.rest(at - self.time()).await;
        }
    }

    /// Returns the output of `future`, or `None` if it takes longer than `micros`.
    pub(crate) async fn timeout<T>(&self, micros: u64, future: impl Future<Output = T>) -> Option<T> {
        match select(pin!(future), self.wait(micros)).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }

    /// Runs `task` beside the caller, from the moment at which the caller waits next. Dropping the returned future
    /// leaves the task running.
    pub(crate) fn spawn<T: 'static>(&self, task: impl AsyncFnOnce(Self) -> T + 'static) -> Pending<T> {
        let (sender, receiver) = oneshot::channel();
        let process = self.clone();
        let task = async move {
            let _ = sender.send(task(process).await);
        };
        let mut mailbox = self.0.mailbox.borrow_mut();
        mailbox.spawned.push(Box::pin(task));
        mailbox.tasks += 1;
        Pending(receiver)
    }

    /// Returns the number of spawned tasks that have not finished.
    pub(crate) fn tasks(&self) -> usize {
        self.0.mailbox.borrow().tasks
    }

    /// Gives `access` the history, the shared state and the disturbances. It must not call this method again.
    pub(crate) fn with<T>(&self, access: impl FnOnce(&mut WorkloadContext<'_>) -> T) -> T {
        let mut loan = self.0.loan.borrow_mut();
        let mut cx = loan.context(self.time(), self.now());
        let result = access(&mut cx);
        let has_output = !cx.calls.is_empty() || !cx.net_effects.is_empty() || cx.wake.is_some();
        assert!(!has_output, "a workload starts calls, requests and timers through its process");
        result
    }

    /// Gives `access` the history of client operations.
    pub(crate) fn history<T>(&self, access: impl FnOnce(&mut Recorder) -> T) -> T {
        access(&mut self.0.loan.borrow_mut().recorder)
    }

    /// Gives `access` the state that all workloads share.
    pub(crate) fn shared<T>(&self, access: impl FnOnce(&mut SharedState) -> T) -> T {
        access(&mut self.0.loan.borrow_mut().shared)
    }

    /// Names the current goal for the report of a stuck run, as a phrase that follows "is waiting for".
    pub(crate) fn waits_for(&self, goal: impl Into<Cow<'static, str>>) {
        self.0.status.borrow_mut().goal = goal.into();
    }

    /// Whether the simulator has asked the workload to finish its work and start nothing new.
    pub(crate) fn is_draining(&self) -> bool {
        self.0.status.borrow().is_draining
    }

    /// Sets whether the run must wait for this workload, also while it rests or after a kill.
    pub(crate) fn set_unfinished(&self, is_unfinished: bool) {
        self.0.status.borrow_mut().is_unfinished = is_unfinished;
    }

    /// Sets whether a workload [with a setup](Workload::with_setup) has finished it.
    pub(crate) fn set_ready(&self, is_ready: bool) {
        self.0.status.borrow_mut().is_ready = is_ready;
    }

    /// Returns the number of restarts so far.
    pub(crate) fn incarnation(&self) -> u64 {
        self.0.status.borrow().incarnation
    }

    /// Ends the process as a kill does. It starts again after `down`.
    pub(crate) async fn exit(&self, down: u64) -> ! {
        self.0.status.borrow_mut().exits_for = Some(down);
        loop {
            std::future::pending::<()>().await;
        }
    }

    /// Ends the process at its next wake-up, also if that is a skipped turn. Until then, it still receives results. It
    /// starts again after `down`.
    pub(crate) fn exit_at_next_timer(&self, down: u64) {
        self.0.status.borrow_mut().exits_at_timer_for = Some(down);
    }

    /// Returns the downtime of a kill that the workload [has deferred](Workload::deferring_kills). It should
    /// [exit](Self::exit) at the next moment that is worth testing.
    pub(crate) fn deferred_kill(&self) -> Option<u64> {
        self.0.status.borrow().deferred_kill.map(|kill| kill.down)
    }

    /// Whether any future waits for a call or a timer of this process.
    pub(crate) fn is_awaited(&self) -> bool {
        self.0.mailbox.borrow().is_awaited()
    }
}

impl Kafka for Process {
    async fn call_all(&mut self, operations: Vec<Operation>) -> Vec<CallResult> {
        let calls: Vec<_> = operations.into_iter().map(|operation| Self::call(self, operation)).collect();
        let mut results = Vec::new();
        for call in calls {
            results.push(call.await);
        }
        results
    }

    async fn sleep(&mut self, duration: Duration) {
        let until = self.now().mono + duration;
        // The host's clock may be slower than virtual time.
        loop {
            self.rest(until.since(self.now().mono).0.max(SLEEP_MIN)).await;
            if self.now().mono >= until {
                return;
            }
        }
    }

    fn now(&self) -> Now {
        self.0.mailbox.borrow().clocks
    }

    fn random(&mut self) -> u64 {
        self.0.mailbox.borrow_mut().rng.next_u64()
    }
}
