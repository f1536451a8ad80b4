//! Tells when a reader has passed the end offsets that its topic had at some moment.

use std::collections::{BTreeMap, VecDeque};

use crate::link::Link;
use crate::{CallId, IsolationLevel, OffsetSpec, Operation};

/// Looks up end offsets in numbered rounds. All requests that arrive during a round share the next one.
#[derive(Debug)]
pub(super) struct EndOffsets {
    level: IsolationLevel,
    requested: u64,
    started: u64,
    /// The partitions that the current round has yet to look up, the lookups in flight, and the results so far.
    unsent: Vec<usize>,
    calls: BTreeMap<CallId, usize>,
    ends: Option<Vec<i64>>,
    /// The completed rounds that the reader has not passed yet.
    targets: VecDeque<(u64, Vec<i64>)>,
    reached: u64,
}

impl EndOffsets {
    pub(super) fn new(level: IsolationLevel) -> Self {
        let (unsent, calls, targets) = Default::default();
        Self { level, requested: 0, started: 0, unsent, calls, ends: None, targets, reached: 0 }
    }

    /// Returns the number of a round that starts after this call.
    pub(super) fn request(&mut self) -> u64 {
        self.requested = self.started + 1;
        self.requested
    }

    /// Returns the last round that the reader has passed.
    pub(super) fn reached(&self) -> u64 {
        self.reached
    }

    /// Sends the lookups that are due.
    pub(super) fn send(&mut self, link: &mut Link, topic: &str, partitions: usize) {
        if self.ends.is_none() && self.started < self.requested {
            self.started += 1;
            (self.unsent, self.ends) = ((0..partitions).collect(), Some(vec![0; partitions]));
        }
        for partition in self.unsent.drain(..) {
            let (topic, at, level) = (topic.to_owned(), OffsetSpec::Latest, self.level);
            let call = link.call(Operation::ListOffsetsWithIsolation { topic, partition: partition as i32, at, level });
            self.calls.insert(call, partition);
        }
    }

    /// Handles the result of a call if it is one of the lookups. `None` means that it has failed.
    pub(super) fn on_completed(&mut self, call: CallId, end: Option<i64>) {
        let (Some(partition), Some(ends)) = (self.calls.remove(&call), &mut self.ends) else { return };
        match end {
            Some(end) => ends[partition] = end,
            None => self.unsent.push(partition),
        }
        if let Some(ends) = self.ends.take_if(|_| self.calls.is_empty() && self.unsent.is_empty()) {
            self.targets.push_back((self.started, ends));
        }
    }

    /// Takes note of the reader's position in each partition.
    pub(super) fn advance(&mut self, position: impl Fn(usize) -> i64) {
        while let Some((round, _)) = self.targets.front().filter(|_| self.lagging(&position).is_none()) {
            self.reached = *round;
            self.targets.pop_front();
        }
    }

    /// Returns a partition in which the reader has not passed the oldest completed round.
    pub(super) fn lagging(&self, position: impl Fn(usize) -> i64) -> Option<usize> {
        let (_, ends) = self.targets.front()?;
        (0..ends.len()).find(|partition| position(*partition) < ends[*partition])
    }
}
