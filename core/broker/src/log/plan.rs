//! Types shared by reads and timestamp searches: the goal, the progress so far, and the file range to read next.

use std::fmt;

use bytes::Bytes;

use super::aborted::AbortedTxn;
use super::segment::{Companion, Entry};
use crate::disk::DiskError;
use crate::id::{FileId, Offset};
use crate::time::Timestamp;

/// Identifies a read that waits for the disk. Unique within one [`Log`](super::Log) value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadId(pub u64);

/// The immediate result of a timestamp search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lookup {
    /// This batch should contain the record.
    Found(Candidate),
    /// No batch contains a matching record.
    None,
    /// The search needs the disk. The result arrives as [`Done::Lookup`](super::Done::Lookup).
    Pending(ReadId),
}

/// The first batch whose header indicates a matching record.
///
/// The record may still be absent: the header of a compressed batch is taken on trust, and the log may start inside the
/// batch. In that case, search again from `next`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The complete batch.
    pub batch: Bytes,
    /// The offset after the batch.
    pub next: Offset,
}

/// The result of a read, with what a `read_committed` consumer needs in order to filter it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fetched {
    /// Consecutive complete batches, possibly split over several slices.
    pub batches: Vec<Bytes>,
    /// The aborted transactions that overlap the batches, in marker order.
    pub aborted: Vec<AbortedTxn>,
}

impl From<Vec<Bytes>> for Fetched {
    fn from(batches: Vec<Bytes>) -> Self {
        Self { batches, aborted: Vec::new() }
    }
}

/// The reason a pending read failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadError {
    /// The requested offset was deleted during the read, or moved to the object store.
    OutOfRange,
    /// The file's content differs from what was written.
    Damaged {
        /// The damaged file.
        file: FileId,
        /// A description of the damage.
        what: String,
    },
    /// The disk returned an error.
    Disk(DiskError),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutOfRange => f.write_str("the offset is below the log start offset"),
            Self::Damaged { file, what } => write!(f, "{file} is damaged: {what}"),
            Self::Disk(error) => write!(f, "disk read failed: {error:?}"),
        }
    }
}

impl std::error::Error for ReadError {}

#[derive(Clone, Debug)]
pub(super) enum Goal {
    Fetch(Fetch),
    Committed(CommittedFetch),
    Find(Search),
    /// The aborted transactions of a compaction's input.
    Aborted(AbortScan),
    RemoteIndex(Box<RemoteIndex>),
}

/// The state of a read of a segment's index and aborted transactions, for its upload.
#[derive(Clone, Debug)]
pub(super) struct RemoteIndex {
    /// The id of the result.
    pub(super) copy: u64,
    pub(super) base: Offset,
    pub(super) file: FileId,
    /// Empty until the index is read.
    pub(super) entries: Vec<Entry>,
    pub(super) scan: AbortScan,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetch {
    pub(crate) from: Offset,
    /// Batches that start at or after this offset are not returned.
    pub(crate) below: Offset,
    pub(crate) max_bytes: u64,
    pub(crate) at_least_one: bool,
}

/// The state of a `read_committed` read.
#[derive(Clone, Debug)]
pub(super) struct CommittedFetch {
    pub(super) fetch: Fetch,
    /// The log's count of segment replacements when the read last started.
    pub(super) replacements: u64,
    /// The batches once they are read, and the scan for their aborted transactions.
    pub(super) batches: Option<(Vec<Bytes>, AbortScan)>,
}

/// The state of a scan for the aborted transactions that overlap a range of offsets.
#[derive(Clone, Debug)]
pub(super) struct AbortScan {
    /// The cursor, which begins at the start of the range. Markers from here on have yet to be visited.
    pub(super) from: Offset,
    /// The end of the range.
    pub(super) to: Offset,
    pub(super) found: Vec<AbortedTxn>,
}

impl AbortScan {
    pub(super) fn new(from: Offset, to: Offset) -> Self {
        Self { from, to, found: Vec::new() }
    }
}

/// The state of a timestamp search.
#[derive(Clone, Debug)]
pub(super) struct Search {
    /// The first offset to consider.
    pub(super) start: Offset,
    /// The cursor. Offsets from `start` up to here have been searched.
    pub(super) from: Offset,
    pub(super) at_least: Timestamp,
    /// Set only in a search for the largest timestamp.
    pub(super) bounds: Option<Bounds>,
    /// The log's count of segment replacements when the search last started.
    pub(super) replacements: u64,
}

/// Timestamp bounds for the segment that contains the search's start offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// An upper bound for the index interval that contains the start offset.
    pub(super) inside: Timestamp,
    /// Whether `inside` was computed from the batches rather than from the index.
    pub(super) inside_is_exact: bool,
    /// An upper bound for the later intervals of the segment.
    pub(super) after: Timestamp,
}

/// The file range that a read or search needs next.
#[derive(Clone, Debug)]
pub(super) struct Need {
    pub(super) file: FileId,
    pub(super) at: u64,
    pub(super) len: u64,
    pub(super) purpose: Purpose,
}

impl Need {
    pub(super) fn damaged(&self, what: impl fmt::Display) -> Outcome {
        Outcome::Failed(ReadError::Damaged { file: self.file, what: what.to_string() })
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Index(Companion),
    Batches(BatchRange),
}

/// The expectations for a run of batches read from a segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchRange {
    /// The base offset of the first batch. In a compacted segment this is a lower bound.
    pub(super) expect: Offset,
    /// The file position at which the readable data ends.
    pub(super) end: u64,
    /// In a compacted segment, offsets below this one may be missing.
    pub(super) gaps: Option<Offset>,
}

impl BatchRange {
    /// Returns whether `base` is a valid base offset for the next batch.
    pub(super) fn fits(&self, base: Offset) -> bool {
        base == self.expect || (base > self.expect && self.gaps.is_some_and(|until| base < until))
    }
}

/// The result of one step of a read or search.
pub(super) enum Outcome {
    Batches(Vec<Bytes>),
    Committed(Fetched),
    Aborted(Vec<AbortedTxn>),
    Candidate(Option<Candidate>),
    Need(Need),
    /// Compaction removed all requested offsets below this one. The read continues there.
    Missing(Offset),
    Failed(ReadError),
}
