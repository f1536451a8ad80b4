//! A set of Raft groups that wait for some work.

use std::collections::VecDeque;

use crate::id::RaftGroupId;

/// A sorted queue without duplicates. Groups are mostly added and taken in ascending order, for which a tree would
/// keep splitting and merging its nodes.
#[derive(Debug, Default)]
pub(super) struct WorkSet(VecDeque<RaftGroupId>);

impl WorkSet {
    pub(super) fn insert(&mut self, group: RaftGroupId) {
        if self.0.back().is_none_or(|last| *last < group) {
            self.0.push_back(group);
        } else if let Err(position) = self.0.binary_search(&group) {
            self.0.insert(position, group);
        }
    }

    pub(super) fn remove(&mut self, group: RaftGroupId) {
        if let Ok(position) = self.0.binary_search(&group) {
            self.0.remove(position);
        }
    }

    pub(super) fn pop_first(&mut self) -> Option<RaftGroupId> {
        self.0.pop_front()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = RaftGroupId> {
        self.0.iter().copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
