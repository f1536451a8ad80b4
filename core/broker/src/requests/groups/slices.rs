//! Runs the group coordinator's long work in [slices](crate::slices).

use std::collections::btree_map;

use super::shard::Shard;
use super::{Cx, GroupCoordinator};
use crate::coordinator::groups::{classic, modern};
use crate::slices::{Budget, SLICE_INTERVAL};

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
        self.next_slice.get_or_insert(cx.now.mono + SLICE_INTERVAL);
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
        let mut budget = Budget::new(cx.config.settings.slice_units);
        budget.spend(self.shards.values().map(Shard::pending_deletions).sum());
        self.continue_removals(cx, &mut budget);
        self.continue_scans(cx, &mut budget);
        self.propose_all(cx);
    }

    /// Runs the groups whose deadline has passed.
    fn run_group_timers(&mut self, cx: &mut Cx<'_>) {
        let mut budget = Budget::new(cx.config.settings.slice_units);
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
        let mut budget = Budget::new(cx.config.settings.slice_units);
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
