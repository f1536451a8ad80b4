//! Rotates the file that the source connector reads, whether or not the worker is running.

use tidelog_core::rng::Rng;

use super::disk::Disk;
use crate::random::streams;
use crate::scenario::Scenario;

#[derive(Debug)]
pub(super) struct LogRotation {
    /// See [`Variations::file_rotations`](crate::Variations::file_rotations).
    per_mille: u64,
    rng: Rng,
}

impl LogRotation {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let rng = Rng::stream(scenario.seed, &[streams::VARIATIONS, 5]);
        Self { per_mille: scenario.variations.file_rotations, rng }
    }

    /// Sometimes rotates `source`. Returns a description of the rotation.
    pub(super) fn before_write(&mut self, source: &mut Disk, offsets: &Disk) -> Option<&'static str> {
        // A source that has no offset yet does not read rotated files. Only a file source stores an inode number.
        let has_offset = || offsets.bytes[..offsets.durable].windows(5).any(|word| word == b"inode");
        if !self.rng.per_mille(self.per_mille) || !has_offset() {
            return None;
        }
        let copies = self.rng.per_mille(500);
        let description =
            if copies { "the source's file is copied and truncated" } else { "the source's file is renamed" };
        source.rotate(copies).then_some(description)
    }
}
