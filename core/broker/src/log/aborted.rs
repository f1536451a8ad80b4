//! The index of aborted transactions, which `read_committed` consumers need in order to skip their records (KIP-98).
//!
//! An entry belongs to the segment that holds its abort marker, and is stored like that segment's sparse index: in
//! memory and in the state blob while the segment is active, and in its index file afterwards. It is therefore synced,
//! scrubbed, transferred and deleted with the segment. Of a sealed segment, only a summary stays in memory.

use bytes::{Buf, BufMut, BytesMut};

use super::Log;
use crate::id::{Offset, ProducerId};
use crate::kafka::batch::Stored;
use crate::time::Timestamp;

/// The maximum number of aborted transactions in one segment. It bounds what a log keeps in memory, what a checkpoint
/// writes and what a fetch reads to 512 KiB of entries, however large `segment.bytes` is. It decides where segments
/// end, so it must be the same on every broker.
pub(super) const SEGMENT_ABORTS_MAX: usize = 16_384;

/// The encoded size of an entry.
pub(super) const ABORTED_BYTES: usize = 32;

/// An aborted transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTxn {
    /// The transaction's producer.
    pub producer: ProducerId,
    /// The offset of the transaction's first record. It may be below the log start offset.
    pub first_offset: Offset,
    /// The offset of its abort marker.
    pub marker_offset: Offset,
    /// The last stable offset just after the marker. Every transaction that is aborted later begins at or above it,
    /// unless that transaction begins below the log start offset.
    pub last_stable: Offset,
}

impl AbortedTxn {
    /// Creates an index entry.
    pub fn new(producer: ProducerId, first_offset: Offset, marker_offset: Offset, last_stable: Offset) -> Self {
        Self { producer, first_offset, marker_offset, last_stable }
    }
}

/// The aborted transactions whose markers are in one segment.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct SegmentAborts {
    pub(super) count: usize,
    /// The lowest first offset of these transactions. Reads of earlier records do not need the entries.
    pub(super) earliest: Option<Offset>,
    /// The entries in marker order. Empty once they are in the segment's index file.
    pub(super) entries: Vec<AbortedTxn>,
}

impl SegmentAborts {
    /// Returns the count and the earliest offset, without the entries.
    pub(super) fn summary(&self) -> Self {
        Self { entries: Vec::new(), ..*self }
    }
}

impl Extend<AbortedTxn> for SegmentAborts {
    fn extend<I: IntoIterator<Item = AbortedTxn>>(&mut self, entries: I) {
        for aborted in entries {
            self.count += 1;
            self.earliest = Some(self.earliest.unwrap_or(aborted.first_offset).min(aborted.first_offset));
            self.entries.push(aborted);
        }
    }
}

impl From<Vec<AbortedTxn>> for SegmentAborts {
    fn from(entries: Vec<AbortedTxn>) -> Self {
        let mut aborts = Self::default();
        aborts.extend(entries);
        aborts
    }
}

/// Encodes each entry as its four fields, big-endian.
pub(super) fn encode_aborted(entries: &[AbortedTxn], out: &mut BytesMut) {
    for aborted in entries {
        out.put_i64(aborted.producer.0);
        out.put_i64(aborted.first_offset.0);
        out.put_i64(aborted.marker_offset.0);
        out.put_i64(aborted.last_stable.0);
    }
}

/// The inverse of [`encode_aborted`]. Returns `None` if an entry is incomplete or the markers do not ascend.
pub(super) fn decode_aborted(bytes: &[u8]) -> Option<Vec<AbortedTxn>> {
    let decode = |mut entry: &[u8]| AbortedTxn {
        producer: ProducerId(entry.get_i64()),
        first_offset: Offset(entry.get_i64()),
        marker_offset: Offset(entry.get_i64()),
        last_stable: Offset(entry.get_i64()),
    };
    let entries: Vec<AbortedTxn> = bytes.as_chunks::<ABORTED_BYTES>().0.iter().map(|entry| decode(entry)).collect();
    // Reads find their entries by binary search, and would miss aborted transactions that are out of order.
    let ascending = entries.is_sorted_by(|a, b| a.marker_offset < b.marker_offset);
    (ascending && bytes.len().is_multiple_of(ABORTED_BYTES)).then_some(entries)
}

impl Log {
    /// Appends an abort marker, and adds its transaction to the index. Rolls the active segment first if its index is
    /// full.
    ///
    /// # Panics
    /// If the marker is not at `aborted.marker_offset`, and in the same cases as [`Log::append`].
    pub fn append_abort(&mut self, marker: Stored, at: Timestamp, aborted: AbortedTxn) {
        assert_eq!(marker.base_offset, aborted.marker_offset, "an index entry names its marker");
        test_check!(self.checks, check_abort(self, &aborted));
        if self.active().is_some_and(|active| active.aborts.count >= SEGMENT_ABORTS_MAX) {
            self.roll();
        }
        self.append(marker, at);
        self.segments.back_mut().expect("the marker is in the active segment").aborts.extend([aborted]);
    }
}

/// Asserts what the scan for aborted transactions relies on, for an entry that is about to be added.
fn check_abort(log: &Log, aborted: &AbortedTxn) {
    assert!(aborted.first_offset < aborted.marker_offset, "only a transaction with records gets a marker");
    assert!(aborted.last_stable.0 <= aborted.marker_offset.0 + 1, "the last stable offset never passes the log end");
    let Some(previous) = log.active().and_then(|active| active.aborts.entries.last()) else { return };
    assert!(
        aborted.first_offset >= previous.last_stable || aborted.first_offset < log.log_start,
        "a scan stops at an entry whose last stable offset has passed its range"
    );
}
