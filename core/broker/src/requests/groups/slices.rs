//! Splits long work over several steps, so that other clients are served in between.
//!
//! Work is counted in units of roughly half a microsecond, because the broker cannot read a clock during a step.

use std::collections::btree_map;

use super::shard::Shard;
use super::{Cx, GroupCoordinator, Key};
use crate::coordinator::groups::{classic, modern};
use crate::time::Duration;

/// The key of the deadline at which the next slice runs. No request has it.
pub(super) const NEXT_SLICE: Key = Key(0);
/// The time from the start of one slice to the start of the next. It is longer than a slice.
const INTERVAL: Duration = Duration::from_millis(5);

/// The units of work that may still be done in this step. The item that uses up the budget is completed.
#[derive(Debug)]
pub(super) struct Budget(usize);

impl Budget {
    /// The budget of a request in the step in which it starts. It is small, because many requests can be queued.
    pub(super) const REQUEST: Self = Self(500);
    /// The budget of each kind of work in a slice.
    pub(super) const SLICE: Self = Self(4_000);

    /// One of `count` equal shares.
    pub(super) fn share(self, count: usize) -> Self {
        Self(self.0.div_ceil(count))
    }

    pub(super) fn spend(&mut self, units: usize) {
        self.0 = self.0.saturating_sub(units);
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0 == 0
    }

    /// The units that are left, or `None` if the budget is spent.
    pub(super) fn remaining(&self) -> Option<usize> {
        (self.0 > 0).then_some(self.0)
    }
}

/// The groups of a lost partition, whose memory has yet to be freed.
#[derive(Debug)]
pub(super) struct Retired {
    pub(super) classic: btree_map::IntoIter<String, classic::Group>,
    pub(super) modern: btree_map::IntoIter<String, modern::Group>,
}

impl Retired {
    /// Frees one group, and returns its size.
    fn free_next(&mut self) -> Option<usize> {
        let classic = self.classic.next().map(|(_, group)| group.size());
        classic.or_else(|| self.modern.next().map(|(_, group)| group.state().size()))
    }
}

impl GroupCoordinator {
    /// Makes sure that another slice will run.
    pub(super) fn schedule_slice(&mut self, cx: &Cx<'_>) {
        self.next_slice.get_or_insert(cx.now.mono + INTERVAL);
    }

    /// Advances each kind of long work. Those that have more to do schedule the next slice.
    pub(super) fn run_slice(&mut self, cx: &mut Cx<'_>) {
        self.next_slice = None;
        self.run_group_timers(cx);
        self.continue_responses(cx);
        self.free_retired_groups(cx);
        if self.removals.is_empty() && self.shards.values().all(|shard| shard.scan.is_none()) {
            return;
        }
        // Applying a deletion takes as long as building it, so those that are not yet applied count as well.
        let mut budget = Budget::SLICE;
        budget.spend(self.shards.values().map(Shard::pending_deletions).sum());
        self.continue_removals(cx, &mut budget);
        self.continue_scans(cx, &mut budget);
        self.propose_all(cx);
    }

    /// Runs the groups whose deadline has passed.
    fn run_group_timers(&mut self, cx: &mut Cx<'_>) {
        let mut budget = Budget::SLICE;
        for partition in self.shards.keys().copied().collect::<Vec<_>>() {
            while let Some(name) = self.shards.get_mut(&partition).and_then(|shard| shard.take_due(cx.now.mono)) {
                budget.spend(Self::GROUP_UNITS + self.run_group(cx, partition, &name));
                if budget.is_spent() {
                    return self.schedule_slice(cx);
                }
            }
        }
    }

    /// Frees the groups of the partitions that this broker no longer leads.
    fn free_retired_groups(&mut self, cx: &Cx<'_>) {
        let mut budget = Budget::SLICE;
        while let Some(groups) = self.retired.last_mut() {
            match groups.free_next() {
                Some(size) => budget.spend(1 + size),
                None => drop(self.retired.pop()),
            }
            if budget.is_spent() {
                return self.schedule_slice(cx);
            }
        }
    }
}
