//! The outline of a Raft log: what the journal knows about the entries without reading them.
//!
//! An outline is stored apart from the entries, so that a damaged entry becomes a *hole* with a known index and term,
//! and its replica can still vote (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).

use std::collections::VecDeque;

use bytes::Bytes;

use super::Entry;
use crate::id::Index;

/// The first entry of each term, and every configuration change. The entries in between have the preceding term.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Outline(pub(super) VecDeque<Entry>);

/// Returns the form of an entry in an outline. Raft itself needs the configuration changes, and an empty entry costs
/// nothing, so those stay whole.
fn outlined(entry: &Entry) -> Entry {
    let is_empty = entry.context.is_empty() && entry.data.is_empty();
    if entry.kind == 0 && !is_empty {
        return Entry::hole(entry.index, entry.term);
    }
    Entry { context: Bytes::copy_from_slice(&entry.context), data: Bytes::copy_from_slice(&entry.data), ..*entry }
}

/// Returns the entries that outline one frame. They include its first and its last, which give its range.
pub(super) fn of_frame(entries: &[Entry]) -> Vec<Entry> {
    let mut outline: Vec<Entry> = Vec::new();
    for (at, entry) in entries.iter().enumerate() {
        if starts_run(entry, outline.last()) || at + 1 == entries.len() {
            outline.push(outlined(entry));
        }
    }
    outline
}

/// Whether an outline that ends with `previous` must list `entry`.
fn starts_run(entry: &Entry, previous: Option<&Entry>) -> bool {
    let is_change = entry.kind != 0 && !entry.is_hole();
    is_change || previous.is_none_or(|previous| previous.term != entry.term)
}

impl Outline {
    /// Adds appended entries, or those that [`of_frame`] returned for them.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            if starts_run(entry, self.0.back()) {
                self.0.push_back(outlined(entry));
            }
        }
    }

    pub(super) fn truncate(&mut self, from: Index) {
        while self.0.back().is_some_and(|entry| entry.index >= from) {
            self.0.pop_back();
        }
    }

    /// Drops what only the entries up to `covered` need.
    pub(super) fn release(&mut self, covered: Index) {
        while self.0.get(1).is_some_and(|second| second.index <= covered.next()) {
            self.0.pop_front();
        }
    }

    /// Returns whether this outline of a frame has all entries from `first` to `last`.
    pub(super) fn spans(&self, first: Index, last: Index) -> bool {
        self.entry(first).is_some() && self.0.back().is_some_and(|entry| last <= entry.index)
    }

    /// Returns the entry at `index` if the outline has it whole, and otherwise a hole. Returns `None` for an entry that
    /// is older than the outline, because it was written below feature level 17.
    pub(super) fn entry(&self, index: Index) -> Option<Entry> {
        let after = self.0.partition_point(|entry| entry.index <= index);
        let listed = &self.0[after.checked_sub(1)?];
        Some(if listed.index == index { listed.clone() } else { Entry::hole(index, listed.term) })
    }
}
