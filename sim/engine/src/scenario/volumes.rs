//! The runs in which each broker's disk has a size.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::Scenario;
use super::features::Feature;
use super::shape::Shape;
use crate::random::streams;

/// The volume of each broker. The broker's files can fill it, and the broker learns how much space is free. A fault
/// that makes the disk full takes the space that is free at that moment, but not what is freed later.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeSpec {
    /// The size in bytes, until all faults end.
    pub bytes: u64,
    /// Whether a write into allocated space can fail on a full volume, as on a file system that copies on write.
    pub overwrites_need_space: bool,
}

impl Scenario {
    /// Gives the disks a size in an eighth of all runs.
    pub(super) fn draw_volumes(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::VOLUMES]);
        self.variations.volume = shape.has(Feature::SizedDisks, rng.per_mille(125)).then(|| VolumeSpec {
            bytes: self.sizes.journal_file * rng.between(16, 64),
            overwrites_need_space: rng.per_mille(500),
        });
    }
}
