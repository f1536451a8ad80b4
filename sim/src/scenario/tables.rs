//! A compacted topic that is read as a table: few keys, written often.

use serde::{Deserialize, Serialize};
use tidelog_core::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// So many runs in a thousand have a table.
const TABLES: u64 = 450;

/// A compacted topic, who writes it and who reads it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableSpec {
    /// The mean time between two records, in microseconds.
    pub pause: u64,
    /// How many keys there are at a time.
    pub keys: u64,
    /// So many in a thousand records are tombstones.
    pub deletions: u64,
    /// `delete.retention.ms`.
    pub tombstones_stay_ms: u64,
    /// `min.cleanable.dirty.ratio`, in thousandths.
    pub dirty: u64,
    /// `segment.ms`.
    pub segment_ms: u64,
    /// How often it is read from its start, in microseconds.
    pub reads: u64,
    /// How many records its reader takes at a time, and how long it thinks about them, in microseconds.
    pub takes: u64,
    /// See there.
    pub thinks: u64,
    /// See [`tidelog_core::broker::Settings::compaction_bytes`].
    pub piece: u64,
    /// See [`tidelog_core::broker::Settings::compaction_keys_max`].
    pub known: u64,
    /// After so many in a thousand records the writer deletes the oldest ones. Where it does, the topic is `compact,delete`.
    #[serde(default)]
    pub cuts: u64,
}

impl Scenario {
    /// Some runs have a table, if their brokers know how to compact from the start.
    pub(super) fn draw_table(&mut self) {
        let mut rng = Rng::stream(self.seed, &[streams::TABLES]);
        if self.older || !rng.per_mille(TABLES) {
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
