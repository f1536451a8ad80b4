//! The runs in which brokers write large batches only once, to bulk files.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// A burst of large records takes one of this many parts of its period.
const PERIOD_PARTS: u64 = 3;

/// The brokers' threshold for bulk files, and the bursts of large records that make them switch to such files and back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BulkFileSpec {
    /// The minimum size of a batch that stays in a bulk file, in bytes.
    pub batch_bytes_min: u64,
    /// The same for a partition with a large share of a broker's writes. 0 means no lower minimum.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub busy_batch_bytes_min: u64,
    /// The duration of a burst, in microseconds. The pause between two bursts is twice as long.
    pub burst: u64,
    /// The maximum number of padding bytes that producers add to a record during a burst.
    pub burst_padding: u64,
}

pub(super) fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl BulkFileSpec {
    /// Returns the maximum additional padding at the virtual time `now`.
    pub(crate) fn padding_at(&self, now: u64) -> u64 {
        if (now / self.burst).is_multiple_of(PERIOD_PARTS) { self.burst_padding } else { 0 }
    }
}

impl Scenario {
    /// Enables bulk files in two thirds of all runs.
    pub(super) fn draw_bulk_files(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::BULK_FILES]);
        self.variations.bulk_files = shape.has(Feature::BulkFiles, rng.per_mille(667)).then(|| BulkFileSpec {
            // Every batch reaches the lowest threshold, including those of transactions and compacted topics.
            batch_bytes_min: [64, 64, 128, 512, 1_024][rng.below(5) as usize],
            burst: rng.between(SECOND / 2, 4 * SECOND),
            burst_padding: rng.between(2_500, 5_000),
            busy_batch_bytes_min: [0, 64, 64, 128][rng.below(4) as usize],
        });
    }
}
