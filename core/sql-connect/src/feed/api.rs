//! The inputs, the target and the errors of a feed.

use tidelog_client::{Config, ErrorCode, Failure, Truncation};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::time::{Duration, Now};
use tidelog_sql::engine::{self, Engine, Fetch, Phase, Record, Times};

/// Where a feed starts in a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    /// At the oldest records.
    Earliest,
    /// At the last stable offsets.
    Latest,
    /// At these offsets, and at 0 in further partitions.
    Offsets(Vec<i64>),
}

/// A topic to read. Several inputs may have the same one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedInput {
    /// The name.
    pub topic: String,
    /// The id that it must have. Zero stands for the one that the feed finds first.
    pub id: TopicId,
    /// Where to start.
    pub start: Start,
}

/// Takes the records of a feed. The methods are those of [`Engine`].
pub trait Target {
    /// Returns whether the feed should fetch more of a partition.
    fn wants(&self, input: usize, partition: u32) -> bool;

    /// Returns whether it cannot continue without the partitions that it wants. Otherwise the feed waits until it wants
    /// all, because leaving some out discards their fetches.
    fn is_blocked(&self) -> bool {
        true
    }

    /// Returns whether the next record of a partition may have a lower offset than those that it has got.
    fn can_rewind(&self, _input: usize, _partition: u32) -> bool {
        false
    }

    /// Takes the next record of a partition.
    fn push(&mut self, input: usize, record: Record);

    /// Learns the round of lookups that has followed the fetch of the next records.
    fn start_round(&mut self, _round: u64) {}

    /// Learns the latest round up to whose end it has got a partition.
    fn reach_round(&mut self, _input: usize, _partition: u32, _round: u64) {}

    /// Learns the times that the writers of a partition had reached at an offset.
    fn publish(&mut self, _input: usize, _partition: u32, _offset: i64, _times: Times) {}

    /// Returns whether it waits for the end of a snapshot.
    fn awaits_snapshot(&self) -> bool {
        false
    }

    /// Learns that the writers of an input have finished a snapshot, and that it has got all their records.
    fn end_snapshot(&mut self, _input: usize, _phase: Phase) {}

    /// Learns that compaction may have removed the former rows of a table that were replaced up to a time.
    fn note_compaction(&mut self, _input: usize, _until: i64) {}

    /// Learns where the next fetch of a partition starts, and whether that is its end.
    fn report(&mut self, _input: usize, _partition: u32, _offset: i64, _fetch: Fetch, _now: engine::Now) {}
}

impl Target for Engine {
    fn wants(&self, input: usize, partition: u32) -> bool {
        Self::wants(self, input, partition)
    }

    fn push(&mut self, input: usize, record: Record) {
        Self::push(self, input, record);
    }

    fn report(&mut self, input: usize, partition: u32, offset: i64, fetch: Fetch, now: engine::Now) {
        Self::report(self, input, partition, offset, fetch, now);
    }
}

/// Stands for the ends that the partitions had at some moment after the ticket was issued.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ticket(pub(super) u64);

/// Offsets that were deleted before they were read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("offsets {from} to {} of {topic}-{partition} were deleted before they were read", .to - 1)]
pub struct Gap {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The first missing offset.
    pub from: i64,
    /// The first offset that still exists.
    pub to: i64,
}

/// The reason that a feed cannot continue.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FeedError {
    /// The topic has been missing for some time.
    #[error("topic {0} does not exist")]
    Missing(String),
    /// The topic has another id.
    #[error("topic {0} was deleted and created again")]
    Recreated(String),
    /// The position is beyond the end of the partition.
    #[error("{topic}-{partition} ends before offset {offset}, so it was truncated or created again")]
    Truncated {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The position.
        offset: i64,
    },
    /// Retention has removed unread records.
    #[error(transparent)]
    Gap(Gap),
    /// Compaction may have removed tombstones that were not read.
    #[error(
        "{topic}-{partition} was not read for longer than its delete.retention.ms, so compaction may have removed \
            unread deletes"
    )]
    MissedDeletes {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
    },
    /// The brokers refuse a request, for example for lack of access, or with OFFSET_OUT_OF_RANGE because a partition
    /// has lost records that were read.
    #[error("cannot read topic {topic}: {failure}")]
    Failed {
        /// The topic, or all topics of the feed.
        topic: String,
        /// The failure.
        failure: Failure,
    },
}

impl FeedError {
    pub(super) fn diverged(truncation: Truncation) -> Self {
        let failure = Failure::Definite { error: ErrorCode::OffsetOutOfRange, message: truncation.to_string() };
        Self::Failed { topic: truncation.topic, failure }
    }

    /// Returns whether a partition has lost records that were read.
    pub fn has_diverged(&self) -> bool {
        matches!(self, Self::Failed { failure: Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }, .. })
    }
}

/// Returns the settings for the client of a feed. Its requests time out early, so that it soon asks another broker.
pub fn feed_config(base: &Config) -> Config {
    Config {
        request_timeout: base.request_timeout.min(Duration::from_secs(10)),
        delivery_timeout: Duration::from_secs(15),
        fetch_max_wait: Duration::from_millis(500),
        fetch_min_bytes: 1,
        fetch_max_bytes: 4 * 1024 * 1024,
        fetch_partition_max_bytes: 1024 * 1024,
        allow_auto_topic_creation: false,
        ..base.clone()
    }
}

pub(crate) fn engine_time(now: Now) -> engine::Now {
    engine::Now { wall: now.wall.0, elapsed: now.mono.0 / 1_000 }
}

/// Returns whether repeating a call is useless.
pub(crate) fn is_permanent(failure: &Failure) -> bool {
    use tidelog_client::ErrorCode::UnknownServerError;
    matches!(failure, Failure::Definite { error, .. } if !error.is_retriable() && *error != UnknownServerError)
}
