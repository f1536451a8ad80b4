//! The records of an at-least-once source that wait for the schema registry, or are behind one that does.
//!
//! They have their numbers and use the connector's credit, but are not in flight yet.

use std::collections::VecDeque;

use tidelog_spi::contract::SourceRecord;

use crate::time::Timestamp;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Each batch with the time at which it arrived.
    batches: VecDeque<(Timestamp, Vec<SourceRecord>)>,
    records: u64,
    bytes: u64,
}

/// Returns the size of records, as it counts for the credit.
pub(super) fn bytes(records: &[SourceRecord]) -> u64 {
    records.iter().map(|item| item.bytes()).sum()
}

impl Backlog {
    pub(super) fn push_back(&mut self, arrived: Timestamp, records: Vec<SourceRecord>) {
        self.records += records.len() as u64;
        self.bytes += bytes(&records);
        self.batches.push_back((arrived, records));
    }

    pub(super) fn push_front(&mut self, arrived: Timestamp, records: Vec<SourceRecord>) {
        self.push_back(arrived, records);
        self.batches.rotate_right(1);
    }

    pub(super) fn pop_front(&mut self) -> Option<(Timestamp, Vec<SourceRecord>)> {
        let (arrived, records) = self.batches.pop_front()?;
        self.records -= records.len() as u64;
        self.bytes -= bytes(&records);
        Some((arrived, records))
    }

    /// Returns the number and the size of the records.
    pub(super) fn size(&self) -> (u64, u64) {
        (self.records, self.bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }
}
