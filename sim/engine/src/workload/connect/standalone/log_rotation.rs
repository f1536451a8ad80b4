//! Rotates the file that the source connector reads, whether or not the worker is running.

use tidelog_protocol::rng::Rng;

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
        // A failed write can leave a part of a line, which is no offset.
        let mut lines = offsets.bytes[..offsets.durable].split_inclusive(|byte| *byte == b'\n');
        let mut has_offset = || lines.any(|line| line.ends_with(b"\n") && line.windows(5).any(|word| word == b"inode"));
        if !self.rng.per_mille(self.per_mille) || !has_offset() {
            return None;
        }
        let copies = self.rng.per_mille(500);
        let description =
            if copies { "the source's file is copied and truncated" } else { "the source's file is renamed" };
        source.rotate(copies).then_some(description)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn torn_offset_does_not_allow_a_rotation() {
        let file = |text: &str| {
            let mut disk = Disk::default();
            disk.bytes = text.into();
            disk.durable = text.len();
            disk
        };
        let mut rotation = LogRotation { per_mille: 1_000, rng: Rng::stream(1, &[]) };
        assert_eq!(rotation.before_write(&mut file("line\n"), &file("header\n{\"inode\":")), None);
        assert!(rotation.before_write(&mut file("line\n"), &file("header\n{\"inode\":1}\n")).is_some());
    }
}
