//! The compacted topic workload: a few keys that are overwritten often and read back as a table.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have a compacted topic.
const TABLES_PER_MILLE: u64 = 450;

/// A compacted topic with one writer and one reader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableSpec {
    /// The mean time between two writes, in microseconds.
    pub pause: u64,
    /// The number of keys in use at a time.
    pub keys: u64,
    /// The share of records, per thousand, that are tombstones.
    pub deletions: u64,
    /// The topic's `delete.retention.ms`.
    pub tombstones_stay_ms: u64,
    /// The topic's `min.cleanable.dirty.ratio`, in thousandths.
    pub dirty: u64,
    /// The topic's `segment.ms`.
    pub segment_ms: u64,
    /// The mean time between two full reads of the topic, in microseconds.
    pub reads: u64,
    /// The maximum number of records that the reader takes per poll.
    pub takes: u64,
    /// The reader's pause after each poll, in microseconds.
    pub thinks: u64,
    /// [`tidelog_broker::broker::Settings::compaction_bytes`], in bytes.
    pub piece: u64,
    /// [`tidelog_broker::broker::Settings::compaction_keys_max`], in keys.
    pub known: u64,
    /// The share of writes, per thousand, that are followed by a DeleteRecords request. If above 0, the topic's
    /// `cleanup.policy` is `compact,delete`.
    #[serde(default)]
    pub cuts: u64,
}

impl TableSpec {
    /// The name of the topic. It is not in the shared topic list, so other workloads do not use it.
    pub(crate) const TOPIC: &str = "table";
}

impl Scenario {
    /// Adds a compacted topic to some runs. It needs compaction from the start, so upgrade runs have none.
    pub(super) fn draw_table(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::TABLES]);
        if !shape.has(Feature::Compaction, rng.per_mille(TABLES_PER_MILLE)) {
            return;
        }
        self.table = Some(TableSpec {
            pause: rng.between(SECOND / 50, SECOND / 5),
            keys: rng.between(2, 30),
            deletions: [0, 100, 400][rng.below(3) as usize],
            tombstones_stay_ms: rng.between(1_500, 12_000),
            dirty: [0, 100, 500][rng.below(3) as usize],
            segment_ms: rng.between(300, 4_000),
            reads: rng.between(SECOND / 2, 6 * SECOND),
            takes: [2, 10, 100][rng.below(3) as usize],
            thinks: rng.between(1, 30_000),
            piece: [700, 4_000, 1_000_000][rng.below(3) as usize],
            known: [4, 20, 1_000][rng.below(3) as usize],
            cuts: [0, 0, 30, 200][rng.below(4) as usize],
        });
    }
}
