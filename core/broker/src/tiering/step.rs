//! The steps that uploads, verifications and sweeps request, and their results.

use std::ops::Range;

use bytes::Bytes;

use crate::id::Offset;
use crate::log::TierChange;
use crate::object_store::names::Object;
use crate::object_store::{ChunkDigest, StoreCommand, StoreError, StoreResult};

/// What a task does next.
pub(super) enum Step {
    ReadChunk(Range<u64>),
    ReadIndex,
    Digest {
        bytes: Bytes,
        block_bytes: u32,
    },
    Store(StoreCommand),
    /// Downloads a whole chunk of this size, to verify it.
    Reread {
        name: String,
        len: u64,
    },
    /// The part has finished.
    Continue,
    Propose(TierChange),
    /// The local segment does not match its checksum.
    ReportDamage,
    /// An object of the segment that serves these offsets is missing or damaged.
    UploadAgain {
        offsets: Range<Offset>,
        object: String,
    },
    /// An audit has found whether the store has the segments with these summaries.
    Audited(Vec<(Object, bool)>),
    /// A sweep has finished a pass in which deletions failed.
    Repeat,
    /// A sweep has finished a pass, which may be a second one that found nothing.
    Rest {
        stayed_empty: bool,
    },
}

impl Step {
    pub(super) fn is_read(&self) -> bool {
        matches!(self, Self::ReadChunk(_) | Self::ReadIndex)
    }

    pub(super) fn takes_slot(&self) -> bool {
        self.is_read() || matches!(self, Self::Digest { .. } | Self::Store(_) | Self::Reread { .. })
    }
}

/// The result of a step.
pub(crate) enum Done {
    Read(Option<Bytes>),
    Digest(Bytes, ChunkDigest),
    Store(StoreResult),
}

pub(super) enum Failure {
    /// The log has recorded any damage.
    Disk,
    Store(StoreError),
    /// The task's earlier results may come from another store, so it ends after its pause.
    Void(StoreError),
}

impl Failure {
    /// Describes a result that is not the expected output.
    pub(super) fn of(result: StoreResult) -> Self {
        Self::Store(result.err().unwrap_or_else(|| StoreError::Failed("unexpected response".to_owned())))
    }
}
