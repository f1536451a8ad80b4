//! Pure computations that are too slow for the thread that drives the broker: timestamp lookups, which decompress
//! batches, compaction, the recompression of produced batches, the assignments and patterns of groups, the
//! hashes of uploads, and dead letters.

pub(crate) mod dead_letters;

use bytes::Bytes;
pub use dead_letters::{DeadLetterJob, DeadLetterJobOutput};

pub use crate::coordinator::groups::jobs::{GroupJob, GroupJobOutput};
use crate::id::Offset;
use crate::kafka::ErrorCode;
use crate::kafka::batch::{self, Batch, Compressor, Damage, LastOffsets, Survivors};
use crate::object_store::ChunkDigest;
use crate::time::Timestamp;

/// A computation for the host to run on another thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Job {
    /// Finds the first record at or after a timestamp.
    FindTimestamp {
        /// Complete v2 batches in offset order.
        batches: Bytes,
        /// Records before this offset are ignored.
        from: Offset,
        /// The target timestamp.
        at_least: Timestamp,
    },
    /// Finds the first record with the largest timestamp.
    FindMaxTimestamp {
        /// Complete v2 batches in offset order.
        batches: Bytes,
        /// Records before this offset are ignored.
        from: Offset,
    },
    /// Finds the offset of the last record for each key.
    LastOffsets {
        /// Complete v2 batches in offset order.
        batches: Bytes,
        /// The offsets found in earlier batches.
        last: LastOffsets,
    },
    /// Removes records that newer ones have superseded.
    Compact {
        /// Complete v2 batches in offset order.
        batches: Bytes,
        /// Selects the records to keep.
        survivors: Survivors,
    },
    /// Converts a produced batch to its topic's `compression.type`.
    Recompress {
        /// The validated batch.
        batch: Batch,
        /// The topic's codec and level.
        compressor: Compressor,
        /// The topic's `max.message.bytes`.
        bytes_max: usize,
    },
    /// Assigns the partitions of a group, or finds the topics that match a member's pattern.
    Group(GroupJob),
    /// Hashes a chunk of a segment for its upload, or to verify that.
    Digest {
        /// The chunk.
        bytes: Bytes,
        /// The size of the blocks that get a checksum each.
        block_bytes: u32,
    },
    /// Builds a batch of dead letters for a share group.
    DeadLetters(DeadLetterJob),
}

/// The result of a [`Job`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// The offset and timestamp of the matching record, if there is one.
    FoundTimestamp(Option<(Offset, Timestamp)>),
    /// The last offset of each key in all batches so far, or the damage found in a batch.
    LastOffsets(Result<LastOffsets, Damage>),
    /// The compacted batches, or the damage found in a batch.
    Compacted(Result<Bytes, Damage>),
    /// The recompressed batch, or the error for its producer.
    Recompressed(Result<Batch, ErrorCode>),
    /// The result for a group coordinator.
    Group(GroupJobOutput),
    /// The chunk and its digest.
    Digest(Bytes, ChunkDigest),
    /// The batch of dead letters.
    DeadLetters(DeadLetterJobOutput),
}

impl Job {
    /// Runs the computation. It has no side effects, so the host may run it on any thread at any time.
    pub fn run(self) -> Output {
        match self {
            Job::FindTimestamp { batches, from, at_least } => {
                Output::FoundTimestamp(batch::find_timestamp_from(batches, from, at_least))
            }
            Job::FindMaxTimestamp { batches, from } => Output::FoundTimestamp(batch::find_max_timestamp(batches, from)),
            Job::LastOffsets { batches, mut last } => Output::LastOffsets(last.scan(batches).map(|()| last)),
            Job::Compact { batches, survivors } => Output::Compacted(survivors.of(batches)),
            Job::Recompress { batch, compressor, bytes_max } => {
                Output::Recompressed(batch.recompressed(compressor, bytes_max))
            }
            Job::DeadLetters(job) => Output::DeadLetters(job.run()),
            Job::Group(job) => Output::Group(job.run()),
            Job::Digest { bytes, block_bytes } => Output::Digest(bytes.clone(), ChunkDigest::of(&bytes, block_bytes)),
        }
    }
}
