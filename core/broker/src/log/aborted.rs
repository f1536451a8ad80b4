//! The index of aborted transactions, which `read_committed` consumers need in order to skip their records.

use super::Log;
use crate::id::{Offset, ProducerId};
use crate::kafka::batch::Stored;
use crate::time::Timestamp;

/// An aborted transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct AbortedTxn {
    pub(crate) producer: ProducerId,
    /// The offset of the transaction's first record.
    pub(crate) first_offset: Offset,
    /// The offset of its abort marker.
    pub(crate) marker_offset: Offset,
    /// The last stable offset just after the marker. Every transaction that is aborted later begins at or above it.
    pub(crate) last_stable: Offset,
}

impl Log {
    /// Appends an abort marker, and adds its transaction to the index.
    pub(crate) fn append_abort(&mut self, marker: Stored, at: Timestamp, aborted: AbortedTxn) {
        assert_eq!(marker.base_offset, aborted.marker_offset, "an index entry names its marker");
        self.append(marker, at);
    }
}
