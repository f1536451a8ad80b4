//! Pure functions that are too long for the driver thread: decompression for a time lookup, compaction.

use bytes::Bytes;

use crate::id::Offset;
use crate::kafka::batch::{self, Damage, LastOffsets, Survivors};
use crate::time::Timestamp;

/// A computation for the host to run on another thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Job {
    /// Find the first record at or after a timestamp in stored batches.
    FindTimestamp {
        /// Whole v2 batches, ascending.
        batches: Bytes,
        /// Records before this offset do not count.
        from: Offset,
        /// The timestamp asked for.
        at_least: Timestamp,
    },
    /// Find the first record with the largest timestamp in stored batches.
    FindMaxTimestamp {
        /// Whole v2 batches, ascending.
        batches: Bytes,
        /// Records before this offset do not count.
        from: Offset,
    },
    /// Find the last record of each key.
    LastOffsets {
        /// Whole v2 batches, ascending.
        batches: Bytes,
        /// What was found in batches before them.
        last: LastOffsets,
    },
    /// Take records out that are replaced by newer ones.
    Compact {
        /// Whole v2 batches, ascending.
        batches: Bytes,
        /// Which records stay.
        survivors: Survivors,
    },
}

/// What a computation gave.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// The offset and timestamp of the record found.
    FoundTimestamp(Option<(Offset, Timestamp)>),
    /// The last record of each key, in all batches so far; or what is wrong with a batch.
    LastOffsets(Result<LastOffsets, Damage>),
    /// What is left of the batches; or what is wrong with one.
    Compacted(Result<Bytes, Damage>),
}

impl Job {
    /// Runs the computation. Pure: hosts may run it anywhere, any time.
    pub fn run(self) -> Output {
        match self {
            Job::FindTimestamp { batches, from, at_least } => {
                Output::FoundTimestamp(batch::find_timestamp_from(batches, from, at_least))
            }
            Job::FindMaxTimestamp { batches, from } => Output::FoundTimestamp(batch::find_max_timestamp(batches, from)),
            Job::LastOffsets { batches, mut last } => Output::LastOffsets(last.look_at(batches).map(|()| last)),
            Job::Compact { batches, survivors } => Output::Compacted(survivors.of(batches)),
        }
    }
}
