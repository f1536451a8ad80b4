//! The backup workload: two operators create and prune backups in one store.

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
}

impl Scenario {
    pub(super) fn draw_backups(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::BACKUPS]);
        if shape.has(Feature::Backups, rng.per_mille(BACKUPS_PER_MILLE)) {
            self.variations.backups = Some(BackupSpec {
                pause: self.paced(rng.between(6 * SECOND, 16 * SECOND)) as u32,
                errors: [0, 2, 10][rng.below(3) as usize],
                chunk_shift: rng.between(1, 8) as u8,
            });
        }
    }
}
