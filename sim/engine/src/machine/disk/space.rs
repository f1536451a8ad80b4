//! A disk of limited size: allocations fail when they do not fit, and on some file systems writes fail too.

use tidelog_broker::disk::{DiskCommand, DiskError, DiskResult};
use tidelog_protocol::id::OpId;
use tidelog_protocol::rng::Rng;

use super::{Disk, File, length};

/// The share of writes, per thousand, that fail without space. The others use space that the host has set aside.
const REFUSED_WRITES: u64 = 600;

impl Disk {
    /// Returns the space that all files take, in bytes.
    pub(crate) fn used(&self) -> u64 {
        self.files.values().map(File::allocated).sum()
    }

    /// Fails an allocation in flight if it needs more than `free` bytes.
    pub(crate) fn limit_allocation(&mut self, op: OpId, free: u64) -> Option<DiskResult> {
        let DiskCommand::Allocate { file, len } = self.in_flight(op)? else { return None };
        let before = self.files.get(file).map_or(0, |file| file.cache.len() as u64);
        if len.saturating_sub(before) > free { self.fail_allocation(op) } else { None }
    }

    /// May fail a write in flight that is longer than `free` bytes, after applying any part of it. A bulk file is
    /// written only once, which needs no new space.
    pub(crate) fn limit_write(&mut self, op: OpId, free: u64, rng: &mut Rng) -> Option<DiskResult> {
        let DiskCommand::Write { file, bytes, .. } = self.in_flight(op)? else { return None };
        if file.is_bulk() || length(bytes) <= free || !rng.per_mille(REFUSED_WRITES) {
            return None;
        }
        let operation = self.pending.remove(&op)?;
        self.apply_partially(operation, rng);
        Some(Err(DiskError::Full))
    }
}
