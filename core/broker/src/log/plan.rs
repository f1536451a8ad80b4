//! The state of a read or a search: what it looks for, how far it got, and the piece of a file that it needs next. Does not know
//! how either goes on.

use std::fmt;

use bytes::Bytes;

use super::segment::Companion;
use crate::disk::DiskError;
use crate::id::{FileId, Offset};
use crate::time::Timestamp;

/// A read that waits for the disk; never reused within a log's life in memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadId(pub u64);

/// What a lookup by time gives at once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lookup {
    /// Look into this batch.
    Found(Candidate),
    /// No batch has such a record.
    None,
    /// [`Done::Lookup`](super::Done::Lookup) follows.
    Pending(ReadId),
}

/// The first batch whose header says that it has such a record. Headers of compressed batches are believed, and the log may
/// start inside it; so if the record is not in it after all, look again from `next`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The whole batch.
    pub batch: Bytes,
    /// The offset after it.
    pub next: Offset,
}

/// Why a pending read gave nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadError {
    /// The log start moved beyond it meanwhile.
    OutOfRange,
    /// The file does not hold what was written to it.
    Damaged {
        /// Which one.
        file: FileId,
        /// What is wrong.
        what: String,
    },
    /// The disk did not give it.
    Disk(DiskError),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutOfRange => f.write_str("the log starts later"),
            Self::Damaged { file, what } => write!(f, "{file} is damaged: {what}"),
            Self::Disk(error) => write!(f, "the disk failed: {error:?}"),
        }
    }
}

impl std::error::Error for ReadError {}

#[derive(Clone, Debug)]
pub(super) enum Goal {
    Fetch(Fetch),
    Find(Search),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fetch {
    pub(super) from: Offset,
    /// No batch that begins here or later is given.
    pub(super) below: Offset,
    pub(super) max_bytes: u64,
    pub(super) at_least_one: bool,
}

/// A search that goes on.
#[derive(Clone, Debug)]
pub(super) struct Search {
    /// Where it began.
    pub(super) start: Offset,
    /// Everything from `start` up to here was looked at.
    pub(super) from: Offset,
    pub(super) at_least: Timestamp,
    /// Only for the largest timestamp.
    pub(super) bounds: Option<Bounds>,
    /// How often compaction had put other files in the place of segments when it began.
    pub(super) replacements: u64,
}

/// What is known of the segment the search begins inside.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// No batch of the interval the search begins inside has a larger timestamp.
    pub(super) inside: Timestamp,
    /// Some batch has it.
    pub(super) inside_is_exact: bool,
    /// No batch of the intervals after it has a larger timestamp.
    pub(super) after: Timestamp,
}

/// A piece of a file that a goal needs next.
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
    Batches(Piece),
}

/// Batches of a segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    /// The offset at which the first begins; if there are gaps, none begins below it.
    pub(super) expect: Offset,
    /// How far the file is written.
    pub(super) end: u64,
    /// Offsets may be missing, up to this one.
    pub(super) gaps: Option<Offset>,
}

impl Piece {
    /// Whether a batch that begins at `base` can follow.
    pub(super) fn fits(&self, base: Offset) -> bool {
        base == self.expect || (base > self.expect && self.gaps.is_some_and(|until| base < until))
    }
}

/// How far a goal got.
pub(super) enum Outcome {
    Batches(Vec<Bytes>),
    Candidate(Option<Candidate>),
    Need(Need),
    /// Nothing is left of what was asked for up to this offset: it goes on there.
    Missing(Offset),
    Failed(ReadError),
}
