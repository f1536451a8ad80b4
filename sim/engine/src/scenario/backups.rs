//! The backup workload: two operators create, verify and prune backups in one store.

use serde::{Deserialize, Serialize};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of long runs that have backups.
const BACKUPS_PER_MILLE: u64 = 150;
/// From this [`BackupSpec::chunk_shift`] on, a backup puts several segments of this size into one chunk.
const SHARING_SHIFT: u8 = 5;
const SHARING_SEGMENT_BYTES: u64 = 2 * 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupSpec {
    /// The mean time between two commands of an operator, in microseconds.
    pub(crate) pause: u32,
    /// The share of the requests to the backups' store, per thousand, that fail.
    pub(crate) errors: u16,
    /// The size of a chunk, as a power of two that multiplies 1 KiB.
    pub(crate) chunk_shift: u8,
    /// The share of the commands, per thousand, before which an object is damaged, lost, archived or protected.
    #[serde(default)]
    pub(crate) harms: u16,
    /// The share of the backups, per thousand, that find an empty folder in place of their store.
    #[serde(default)]
    pub(crate) unmounts: u16,
    /// For how many microseconds the store protects each new object.
    #[serde(default)]
    pub(crate) retention: u32,
    /// The bytes per second of each operator's link to the store. 0 means no limit.
    #[serde(default)]
    pub(crate) bandwidth: u32,
}

impl Scenario {
    pub(super) fn draw_backups(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::BACKUPS]);
        if shape.has(Feature::Backups, rng.per_mille(BACKUPS_PER_MILLE)) {
            self.variations.backups = Some(BackupSpec {
                pause: self.paced(rng.between(6 * SECOND, 16 * SECOND)) as u32,
                errors: [0, 2, 10][rng.below(3) as usize],
                chunk_shift: rng.between(1, 8) as u8,
                harms: [0, 200, 500][rng.below(3) as usize],
                unmounts: [0, 200, 400][rng.below(3) as usize],
                retention: if rng.per_mille(250) { rng.between(SECOND / 2, 5 * SECOND) as u32 } else { 0 },
                bandwidth: if rng.per_mille(300) { rng.between(50_000, 1_000_000) as u32 } else { 0 },
            });
            erase_shared_segments(self, &mut rng);
        }
    }
}

/// Lets retention delete a segment between two backups, while another one in its chunk stays.
fn erase_shared_segments(scenario: &mut Scenario, rng: &mut Rng) {
    let shares_chunks = scenario.variations.backups.is_some_and(|spec| spec.chunk_shift >= SHARING_SHIFT);
    // A long run would have thousands of such segments.
    if !shares_chunks || !scenario.is_focused() || !scenario.starts_with(FeatureLevel::RETENTION) {
        return;
    }
    scenario.sizes.segment = scenario.sizes.segment.min(SHARING_SEGMENT_BYTES);
    // A partition keeps the records of a few seconds, which are larger in a run with bulk files.
    let unit = if scenario.variations.bulk_files.is_some() { 4 * 1024 } else { 1024 };
    for topic in &mut scenario.topics {
        if topic.deletions == 0 && topic.kept_bytes == 0 {
            topic.kept_bytes = rng.between(4, 8) * unit;
        }
    }
}
