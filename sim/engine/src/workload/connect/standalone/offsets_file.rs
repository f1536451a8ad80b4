//! The Connect worker's file of source offsets, and the ways in which a write to it can fail.

use tidelog_protocol::rng::Rng;

use super::disk::Disk;
use crate::random::streams;
use crate::scenario::Scenario;

#[derive(Debug)]
pub(super) struct OffsetsFile {
    pub(super) disk: Disk,
    /// See [`Variations::offset_write_failures`](crate::Variations::offset_write_failures).
    failures: u64,
    rng: Rng,
}

impl OffsetsFile {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let rng = Rng::stream(scenario.seed, &[streams::VARIATIONS, 4]);
        Self { disk: Disk::default(), failures: scenario.variations.offset_write_failures, rng }
    }

    /// Appends to the file, or replaces it if `anew` is set, and syncs it.
    pub(super) fn write(&mut self, bytes: &[u8], anew: bool, is_full: bool, may_fail: bool) -> Result<(), String> {
        let (disk, fails) = (&mut self.disk, may_fail && self.rng.per_mille(self.failures));
        // Replacing the file needs no more space than it frees.
        (disk.writing, disk.full) = (None, is_full && anew);
        if anew {
            // A replacement fails either before the rename, or when the directory is synced after it.
            if !fails || self.rng.per_mille(500) {
                (disk.bytes, disk.durable) = (bytes.to_vec(), bytes.len());
            }
        } else if is_full {
            disk.bytes.extend_from_slice(&bytes[..bytes.len() / 2]);
            return Err("the disk is full".to_owned());
        } else if fails {
            // Either the write stops early, or it completes and the sync fails.
            let written = self.rng.between(0, 2 * bytes.len() as u64) as usize;
            disk.bytes.extend_from_slice(&bytes[..written.min(bytes.len())]);
        } else {
            disk.bytes.extend_from_slice(bytes);
            disk.durable = disk.bytes.len();
        }
        if fails { Err("the disk reports an I/O error".to_owned()) } else { Ok(()) }
    }
}
