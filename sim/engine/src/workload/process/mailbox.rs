//! The state that a workload's futures share with the executor that polls them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem::swap;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_channel::oneshot::{self, Receiver, Sender};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tidelog_client::{CallId, Failure, Operation};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Now;

use super::CallResult;
use super::connections::Network;
use crate::aiming::Aiming;
use crate::disturbances::Disturbances;
use crate::workload::history::Recorder;
use crate::workload::program::WorkloadContext;
use crate::workload::shared_state::SharedState;

/// The result of something that has started: a call, a request, a timer or a task.
#[derive(Debug)]
pub(crate) struct Pending<T>(pub(super) Receiver<T>);

impl<T> Pending<T> {
    /// Returns the result without waiting, if it has arrived.
    pub(crate) fn take(&mut self) -> Option<T> {
        self.0.try_recv().ok().flatten()
    }
}

impl<T> Future for Pending<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.0
            .poll_unpin(cx)
            .map(|result| result.expect("a result is awaited only by the incarnation that asked for it"))
    }
}

/// What the simulator knows about a workload. It survives a kill.
#[derive(Debug, Default)]
pub(super) struct Status {
    pub(super) goal: Cow<'static, str>,
    pub(super) last_failure: Option<Failure>,
    pub(super) is_draining: bool,
    pub(super) is_unfinished: bool,
    pub(super) is_ready: bool,
    pub(super) incarnation: u64,
    pub(super) exits_for: Option<u64>,
    pub(super) exits_at_timer_for: Option<u64>,
    pub(super) deferred_kill: Option<DeferredKill>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DeferredKill {
    /// When the process is killed if it has not exited.
    pub(super) at: u64,
    pub(super) down: u64,
}

struct Timer {
    at: u64,
    is_rest: bool,
    sender: Sender<()>,
}

/// Everything that one incarnation has started.
pub(super) struct Mailbox {
    pub(super) time: u64,
    pub(super) clocks: Now,
    pub(super) rng: Rng,
    /// The calls that the Kafka client has yet to receive.
    pub(super) new_calls: Vec<(CallId, Operation)>,
    calls: BTreeMap<CallId, Sender<CallResult>>,
    last_call: u64,
    /// In the order of their creation.
    timers: Vec<Timer>,
    /// The tasks that the executor has yet to start.
    pub(super) spawned: Vec<LocalBoxFuture<'static, ()>>,
    /// The number of unfinished tasks, including `spawned`.
    pub(super) tasks: usize,
    pub(super) network: Network,
}

impl Mailbox {
    pub(super) fn new(rng: Rng, network: Network) -> Self {
        Self {
            time: 0,
            clocks: Now::default(),
            rng,
            new_calls: Vec::new(),
            calls: BTreeMap::new(),
            last_call: 0,
            timers: Vec::new(),
            spawned: Vec::new(),
            tasks: 0,
            network,
        }
    }

    pub(super) fn call(&mut self, operation: Operation) -> Pending<CallResult> {
        let (sender, receiver) = oneshot::channel();
        self.last_call += 1;
        self.calls.insert(CallId(self.last_call), sender);
        self.new_calls.push((CallId(self.last_call), operation));
        Pending(receiver)
    }

    /// Panics if the call is not pending, because the client must complete each call exactly once.
    pub(super) fn complete(&mut self, call: CallId, result: CallResult) {
        let sender = self.calls.remove(&call).unwrap_or_else(|| panic!("the client completed the unknown {call:?}"));
        let _ = sender.send(result);
    }

    pub(super) fn timer(&mut self, micros: u64, is_rest: bool) -> Pending<()> {
        let (sender, receiver) = oneshot::channel();
        self.timers.push(Timer { at: self.time.saturating_add(micros), is_rest, sender });
        Pending(receiver)
    }

    /// Completes the timers that are due at `time`, and all rests if `ends_rests` is set.
    pub(super) fn fire_timers(&mut self, time: u64, ends_rests: bool) {
        for timer in self.timers.extract_if(.., |timer| timer.at <= time || (ends_rests && timer.is_rest)) {
            let _ = timer.sender.send(());
        }
    }

    /// Returns the time of the first timer whose future still exists.
    pub(super) fn next_timer(&mut self) -> Option<u64> {
        self.timers.retain(|timer| !timer.sender.is_canceled());
        self.timers.iter().map(|timer| timer.at).min()
    }

    pub(super) fn is_resting(&self) -> bool {
        self.timers.iter().any(|timer| timer.is_rest)
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.calls.values().any(|sender| !sender.is_canceled())
            || self.timers.iter().any(|timer| !timer.sender.is_canceled())
    }
}

/// The simulator's state while the futures are polled, and empty placeholders at other times. A future cannot borrow
/// that state, because it lives longer than one poll.
#[derive(Default)]
pub(super) struct Loan {
    pub(super) recorder: Recorder,
    pub(super) shared: SharedState,
    disturbances: Disturbances,
    aiming: Aiming,
    user: Option<&'static str>,
    faults_end: u64,
}

impl Loan {
    /// Takes the state of `cx`. A second call returns it.
    pub(super) fn exchange(&mut self, cx: &mut WorkloadContext<'_>) {
        swap(&mut self.recorder, cx.recorder);
        swap(&mut self.shared, cx.shared);
        swap(&mut self.disturbances, cx.disturbances);
        swap(&mut self.aiming, cx.aiming);
        self.user = cx.user;
        self.faults_end = cx.faults_end;
    }

    pub(super) fn context(&mut self, now: u64, clocks: Now) -> WorkloadContext<'_> {
        WorkloadContext {
            now,
            clocks,
            recorder: &mut self.recorder,
            shared: &mut self.shared,
            user: self.user,
            disturbances: &mut self.disturbances,
            aiming: &mut self.aiming,
            faults_end: self.faults_end,
            calls: Vec::new(),
            net_effects: Vec::new(),
            wake: None,
        }
    }
}
