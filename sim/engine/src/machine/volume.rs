//! The size of a broker's disk, and the part of it that another program has taken. Times are in microseconds.

use tidelog_broker::disk::DiskSpace;

use super::disk::Disk;
use crate::scenario::VolumeSpec;

/// The size that every volume has once all faults have ended.
const ENLARGED_BYTES: u64 = 1 << 40;

#[derive(Debug)]
pub(crate) struct Volume {
    pub(crate) spec: VolumeSpec,
    /// The bytes that the other program holds until `taken_until`.
    taken: u64,
    pub(crate) taken_until: u64,
    /// The disk space that was last reported to the running broker.
    pub(crate) reported: Option<DiskSpace>,
}

impl Volume {
    pub(crate) fn new(spec: VolumeSpec) -> Self {
        Self { spec, taken: 0, taken_until: 0, reported: None }
    }

    pub(crate) fn free(&self, disk: &Disk, now: u64) -> u64 {
        let taken = if now < self.taken_until { self.taken } else { 0 };
        self.spec.bytes.saturating_sub(disk.used() + taken)
    }

    /// Has another program take all free space until `until`.
    pub(crate) fn fill(&mut self, disk: &Disk, until: u64) {
        self.taken = self.spec.bytes.saturating_sub(disk.used());
        self.taken_until = until;
    }

    pub(crate) fn enlarge(&mut self) {
        self.spec.bytes = ENLARGED_BYTES;
        self.taken = 0;
    }
}
