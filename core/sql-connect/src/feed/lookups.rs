//! Looks up the starts or the ends of a feed's partitions in numbered rounds, with one request for each broker.
//!
//! A broker that does not respond delays only its own partitions.

use std::collections::{BTreeMap, VecDeque};

use tidelog_client::link::Link;
use tidelog_client::{CallId, IsolationLevel, OffsetSpec, Operation, Outcome};
use tidelog_protocol::time::Instant;

use super::watch::{RETRY, Watch};
use crate::round::CallResult;

/// The results that are kept for each partition. A later one stands in for one that has been dropped.
const RESULTS_MAX: usize = 32;

const FIRST_ROUND: u64 = 1;

/// A topic and a partition.
pub(super) type Key = (String, i32);

#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    pub(super) round: u64,
    pub(super) offset: i64,
    pub(super) asked_at: Instant,
}

#[derive(Debug)]
pub(super) struct Lookups {
    at: OffsetSpec,
    pub(super) level: IsolationLevel,
    requested: u64,
    results: BTreeMap<Key, VecDeque<Found>>,
    /// The broker, the round and the start of each request in flight.
    calls: BTreeMap<CallId, (i32, u64, Instant)>,
    retry_at: Option<Instant>,
}

impl Lookups {
    pub(super) fn new(at: OffsetSpec) -> Self {
        let level = IsolationLevel::ReadCommitted;
        Self { at, level, requested: 0, results: BTreeMap::new(), calls: BTreeMap::new(), retry_at: None }
    }

    pub(super) fn add(&mut self, key: Key) {
        self.results.entry(key).or_default();
    }

    /// Returns the number of a round whose requests are sent after this call.
    pub(super) fn request(&mut self) -> u64 {
        self.requested += 1;
        self.requested
    }

    /// Starts the first round if there is none yet, and returns whether every partition has a result.
    pub(super) fn has_first_round(&mut self) -> bool {
        self.requested = self.requested.max(FIRST_ROUND);
        self.is_complete(FIRST_ROUND)
    }

    /// Returns the first result of this round or a later one.
    pub(super) fn since(&self, key: &Key, round: u64) -> Option<Found> {
        self.results.get(key)?.iter().copied().find(|found| round <= found.round)
    }

    pub(super) fn latest(&self, key: &Key) -> Option<Found> {
        self.results.get(key)?.back().copied()
    }

    pub(super) fn requested(&self) -> u64 {
        self.requested
    }

    /// Returns the latest round whose result is at most `offset`, or 0.
    pub(super) fn reached(&self, key: &Key, offset: i64) -> u64 {
        let mut results = self.results.get(key).into_iter().flatten();
        results.rfind(|found| found.offset <= offset).map_or(0, |found| found.round)
    }

    pub(super) fn is_complete(&self, round: u64) -> bool {
        self.results.values().all(|results| results.back().is_some_and(|found| round <= found.round))
    }

    pub(super) fn drive(&mut self, now: Instant, watch: &mut Watch, link: &mut Link) {
        self.retry_at.take_if(|at| *at <= now);
        if self.retry_at.is_some() {
            return;
        }
        let mut by_leader: BTreeMap<i32, Vec<Key>> = BTreeMap::new();
        let is_due = |results: &VecDeque<Found>| results.back().map_or(0, |found| found.round) < self.requested;
        for (key, _) in self.results.iter().filter(|(_, results)| is_due(results)) {
            match watch.leader(&key.0, key.1) {
                Some(leader) if self.calls.values().any(|(broker, ..)| *broker == leader) => {}
                Some(leader) => by_leader.entry(leader).or_default().push(key.clone()),
                None => watch.refresh_soon(now),
            }
        }
        for (broker, partitions) in by_leader {
            let call =
                link.call(Operation::ListPartitionOffsets { broker, partitions, at: self.at, level: self.level });
            self.calls.insert(call, (broker, self.requested, now));
        }
    }

    pub(super) fn owns(&self, call: CallId) -> bool {
        self.calls.contains_key(&call)
    }

    /// Every failure is retried. The metadata and the fetches show those that are permanent.
    pub(super) fn on_completed(&mut self, now: Instant, call: CallId, result: CallResult, watch: &mut Watch) {
        let Some((_, round, asked_at)) = self.calls.remove(&call) else { return };
        let offsets = if let Ok(Outcome::PartitionOffsets { offsets }) = result { offsets } else { Vec::new() };
        let mut has_failed = offsets.is_empty();
        for found in offsets {
            let (Some(results), Ok(Some(offset))) =
                (self.results.get_mut(&(found.topic, found.partition)), found.offset)
            else {
                has_failed = true;
                continue;
            };
            if results.back().is_none_or(|last| last.round < round) {
                results.push_back(Found { round, offset: offset.0, asked_at });
            }
            if results.len() > RESULTS_MAX {
                results.pop_front();
            }
        }
        if has_failed {
            self.retry_at = Some(now + RETRY);
            watch.refresh_soon(now);
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }
}
