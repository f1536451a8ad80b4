//! The backup workload: two operators create, verify and prune backups in one store.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of long runs that have backups.
const BACKUPS_PER_MILLE: u64 = 150;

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
                unmounts: [0, 200][rng.below(2) as usize],
                retention: if rng.per_mille(250) { rng.between(SECOND / 2, 5 * SECOND) as u32 } else { 0 },
                bandwidth: if rng.per_mille(300) { rng.between(50_000, 1_000_000) as u32 } else { 0 },
            });
        }
    }
}
