//! A Kafka client for code that polls for its results.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::task::{Poll, ready};

use tidelog_client::call::{Call, Output};
use tidelog_client::link::Link;
use tidelog_client::{CallId, Client, Config, Failure, Input, Operation, Outcome};
use tidelog_protocol::rng::Rng;

use crate::context::Context;
use crate::effect::Effect;

/// Remembers the calls that [`Kafka::run`] has started, until it returns their results.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    calls: Option<Range<u64>>,
    /// The calls below this id have completed.
    completed_to: u64,
}

impl Slot {
    pub(crate) fn is_running(&self) -> bool {
        self.calls.is_some()
    }
}

#[derive(Debug)]
pub(crate) struct Kafka {
    link: Link,
    /// The login of new connections.
    pub(crate) login: u64,
    next_call: u64,
    results: BTreeMap<u64, Result<Outcome, Failure>>,
    /// The pending calls whose results are not needed.
    cancelled: BTreeSet<u64>,
}

impl Kafka {
    pub(crate) fn new(number: u64, login: u64, config: Config) -> Self {
        let seed = Rng::stream(config.seed, &[number]).next_u64();
        let link = Link::new(number, Config { seed, ..config });
        Self { link, login, next_call: 0, results: BTreeMap::new(), cancelled: BTreeSet::new() }
    }

    pub(crate) fn client(&mut self) -> &mut Client {
        &mut self.link.client
    }

    /// Starts a call unless `slot` is running one, and returns its result once.
    pub(crate) fn run<T: Output>(
        &mut self,
        cx: &mut Context<'_>,
        slot: &mut Slot,
        call: impl FnOnce() -> Call<T>,
    ) -> Poll<Result<T, Failure>> {
        let mut results = ready!(self.run_all(cx, slot, || vec![call().into_operation()]));
        Poll::Ready(T::from_result(results.pop().expect("a call has a result")))
    }

    /// Like [`Self::run`], for concurrent operations. The results are in their order.
    pub(crate) fn run_all(
        &mut self,
        cx: &mut Context<'_>,
        slot: &mut Slot,
        operations: impl FnOnce() -> Vec<Operation>,
    ) -> Poll<Vec<Result<Outcome, Failure>>> {
        let calls = slot.calls.get_or_insert_with(|| self.start(cx, operations())).clone();
        let unchecked = slot.completed_to.max(calls.start)..calls.end;
        if let Some(pending) = unchecked.into_iter().find(|call| !self.results.contains_key(call)) {
            slot.completed_to = pending;
            return Poll::Pending;
        }
        *slot = Slot::default();
        Poll::Ready(calls.filter_map(|call| self.results.remove(&call)).collect())
    }

    /// Starts operations whose results are not needed.
    pub(crate) fn send(&mut self, cx: &mut Context<'_>, operations: Vec<Operation>) {
        let calls = self.start(cx, operations);
        self.forget(&mut Slot { calls: Some(calls), completed_to: 0 });
    }

    /// Discards the results of the calls in `slot`.
    pub(crate) fn forget(&mut self, slot: &mut Slot) {
        for call in std::mem::take(slot).calls.unwrap_or_default() {
            if self.results.remove(&call).is_none() {
                self.cancelled.insert(call);
            }
        }
    }

    fn start(&mut self, cx: &mut Context<'_>, operations: Vec<Operation>) -> Range<u64> {
        let calls = self.next_call..self.next_call + operations.len() as u64;
        self.next_call = calls.end;
        self.link.call_all(calls.clone().map(CallId).zip(operations).collect());
        self.drive(cx, None);
        calls
    }

    /// Handles a network event, and runs the timers that are due.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>, event: Option<&Input>) {
        let mut net = |effect| cx.out.push(Effect::Net(self.login, effect));
        if let Some(event) = event {
            self.link.on_net(cx.now, event, &mut net);
        }
        self.link.flush(cx.now, &mut net);
        for (CallId(call), result) in self.link.take_completed() {
            if !self.cancelled.remove(&call) {
                self.results.insert(call, result);
                cx.has_new_results = true;
            }
        }
    }

    pub(crate) fn schedule(&self, cx: &mut Context<'_>) {
        self.link.deadline().into_iter().for_each(|at| cx.wake_at(at));
    }

    pub(crate) fn close(&self, out: &mut Vec<Effect>) {
        self.link.close(&mut |effect| out.push(Effect::Net(self.login, effect)));
    }
}
