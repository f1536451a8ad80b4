//! Knows how far the snapshots in a query's inputs have come.
//!
//! A snapshot has its rows in any order, and its tables one after the other. So until it has ended, neither a time nor
//! the lack of a row tells anything about the rows that follow.

use super::marks::Mark;
use super::progress::Phase;
use super::records::{OutputRecord, payload_size};

/// The most that a mark adds to a record.
const MARK_BYTES: usize = 64;

/// The phase of each input that has had a row of a snapshot. It is empty for a query that has met none.
pub(super) struct Snapshots(pub(super) Vec<Option<Phase>>);

impl Snapshots {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn phase(&self, input: usize) -> Option<Phase> {
        *self.0.get(input)?
    }

    pub(super) fn is_over(&self) -> bool {
        self.0.contains(&Some(Phase::Over))
    }

    pub(super) fn set(&mut self, input: usize, phase: Phase) {
        self.0.resize(self.0.len().max(input + 1), None);
        self.0[input] = Some(phase);
    }

    /// Notes a record before it is processed.
    pub(super) fn begin(&mut self, input: usize, mark: Option<Mark>) {
        match (mark, self.phase(input)) {
            (Some(Mark::First), _) | (Some(_), None) => self.set(input, Phase::Reading),
            (None, Some(_)) => self.set(input, Phase::Over),
            // Without transactions, a row may arrive after the last one, which is in another partition.
            (Some(_), Some(_)) | (None, None) => {}
        }
    }

    /// Notes a row after the operators have been prepared for it.
    pub(super) fn end(&mut self, input: usize, mark: Mark) {
        match mark {
            Mark::LastOfTable => self.set(input, Phase::TableRead),
            Mark::Last => self.set(input, Phase::Over),
            Mark::First | Mark::Middle | Mark::Incremental | Mark::Concurrent => {}
        }
    }
}

/// Marks the results of a step, after which the output is in `phase`. Returns whether it has marked a change.
pub(super) fn mark_results(records: &mut [OutputRecord], phase: Phase, record_bytes: usize) -> bool {
    let is_row = |record: &OutputRecord| matches!(Mark::of(&record.headers), Some(Mark::First | Mark::Middle));
    let end = if phase == Phase::Reading { records.len() } else { records.iter().rposition(is_row).unwrap_or(0) };
    let mut has_changes = false;
    // The first result without a mark ends the snapshot for the readers.
    for record in &mut records[..end] {
        let fits = payload_size(&record.key, &record.value, &record.headers) + MARK_BYTES <= record_bytes;
        if fits && Mark::of(&record.headers).is_none() {
            Mark::Concurrent.write(&mut record.headers);
            has_changes = true;
        }
    }
    // The last result need not be that of the last row.
    if let Some(last) = records.last_mut()
        && phase != Phase::Reading
        && is_row(last)
    {
        let mark = if phase == Phase::Over { Mark::Last } else { Mark::LastOfTable };
        mark.write(&mut last.headers);
    }
    has_changes
}
