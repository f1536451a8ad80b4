//! The source offsets of an attempt that have not been submitted for saving yet.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde_json::json;

use crate::{SourceOffset, SourceOffsets, SourcePartition};

/// An offset, with its record's number plus one.
type Entry = (u64, Arc<SourcePartition>, Arc<SourceOffset>);

/// Keeps one offset for each record in flight, but only one for each source partition once the records are settled.
#[derive(Debug, Default)]
pub(super) struct PendingOffsets {
    in_flight: VecDeque<Entry>,
    /// The number of records that the settled offsets cover. Later records are replayed on a restart.
    through: Option<u64>,
    /// The latest of those that is not empty, by the JSON of its source partition.
    settled: BTreeMap<String, (Arc<SourcePartition>, Arc<SourceOffset>)>,
}

impl PendingOffsets {
    /// Adds an offset that covers all records before `end`.
    pub(super) fn push(&mut self, end: u64, partition: Arc<SourcePartition>, offset: Arc<SourceOffset>) {
        self.in_flight.push_back((end, partition, offset));
    }

    /// Settles the offsets that cover only records before `end`.
    pub(super) fn settle(&mut self, end: u64) {
        let count = self.in_flight.partition_point(|entry| entry.0 <= end);
        let mut entries = self.in_flight.drain(..count).peekable();
        while let Some((end, partition, offset)) = entries.next() {
            self.through = Some(end);
            let is_superseded =
                |next: &Entry| !next.2.is_empty() && (Arc::ptr_eq(&next.1, &partition) || next.1 == partition);
            if !offset.is_empty() && !entries.peek().is_some_and(is_superseded) {
                self.settled.insert(json!(*partition).to_string(), (partition, offset));
            }
        }
    }

    pub(super) fn has_settled(&self) -> bool {
        self.through.is_some()
    }

    /// Returns whether a settled offset must be stored. An empty one need not be.
    pub(super) fn needs_save(&self) -> bool {
        !self.settled.is_empty()
    }

    /// Removes the settled offsets, and returns them with the number of records that they cover.
    pub(super) fn take(&mut self) -> Option<(u64, SourceOffsets)> {
        let settled = std::mem::take(&mut self.settled).into_values();
        let offsets =
            settled.map(|(partition, offset)| (Arc::unwrap_or_clone(partition), Arc::unwrap_or_clone(offset)));
        Some((self.through.take()?, offsets.collect()))
    }

    /// Returns the number of records that the last offset covers.
    pub(super) fn end(&self) -> Option<u64> {
        self.in_flight.back().map(|entry| entry.0).or(self.through)
    }

    /// Returns the first offset that covers a record in flight.
    pub(super) fn covering(&self, number: u64) -> Option<(Arc<SourcePartition>, &SourceOffset)> {
        let (_, partition, offset) = self.in_flight.get(self.in_flight.partition_point(|entry| entry.0 <= number))?;
        Some((Arc::clone(partition), offset))
    }
}
