//! Disk space allocation for segment files.
//!
//! A file starts small, doubles until it reaches the allocation step, and then grows one step at a time. A small
//! partition therefore wastes little space, and a large one rarely waits for an allocation.
//!
//! Unused space is truncated when a segment is sealed and after a restart, once no write to the file is pending.
//! Truncation never removes written data.

use super::op::Op;
use super::{Log, Settings};
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::FileId;
use crate::mutants::Mutant;

/// A file grows ahead of its writes by at most the free space divided by this number.
const FREE_SPACE_SHARE: u64 = 32;

impl Settings {
    /// Returns the file length to allocate for an active segment with `written` bytes.
    pub(super) fn allocation(&self, written: u64) -> u64 {
        let step = self.allocate_step;
        let mut allocation = self.allocate_first.clamp(1, step);
        while allocation < written.min(step) {
            allocation = allocation.saturating_mul(2).min(step);
        }
        if written > step {
            allocation = written.checked_next_multiple_of(step).expect("file lengths do not overflow");
        }
        // A segment exceeds `segment_bytes` only if it holds one larger batch, or the leader used a different setting.
        if written <= self.segment_bytes { allocation.min(self.segment_bytes) } else { allocation }
    }

    /// Returns the smaller length to allocate after the disk was full.
    pub(super) fn minimal_allocation(&self, written: u64) -> u64 {
        written.next_multiple_of(self.allocate_first.max(1)).min(self.segment_bytes.max(written))
    }

    /// Returns the largest expected file length. A file is extended before it is full, so it can be one step ahead.
    fn allocation_max(&self, written: u64) -> u64 {
        self.allocation(self.allocation(written).saturating_add(1))
    }
}

impl Log {
    /// Limits the space that is allocated ahead of writes to a share of the `free` space on the disk.
    pub(crate) fn set_free_space(&mut self, free: u64) {
        self.allocate_ahead_max = free / FREE_SPACE_SHARE;
    }

    /// Returns the file length to allocate for an active segment that needs `len` bytes.
    pub(super) fn allocation_ahead(&self, len: u64) -> u64 {
        let usual = self.settings.allocation(len);
        if usual - len <= self.allocate_ahead_max {
            return usual;
        }
        self.settings.minimal_allocation(len + self.allocate_ahead_max).min(usual)
    }

    /// Truncates the unused space of oversized segment files, one at a time.
    pub(super) fn poll_trim(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        while self.trimming.is_none()
            && let Some(base) = self.oversized.front().copied()
        {
            let Some(at) = self.position_of(base).filter(|at| self.segments[*at].base == base) else {
                self.oversized.pop_front();
                continue;
            };
            let segment = &mut self.segments[at];
            // A pending write still needs the space, and an allocation in flight could extend the file again.
            if segment.written < segment.len || self.allocating == Some(base) {
                return;
            }
            self.oversized.pop_front();
            let len =
                if segment.sealed { segment.file_len() } else { self.settings.allocation_max(segment.file_len()) };
            let Some(file) = segment.file.filter(|file| !self.damaged.contains_key(file)) else { continue };
            if segment.allocated <= len || self.mutants.planted(Mutant::SealedKeepsRoom) {
                continue;
            }
            assert!(len >= segment.file_written(), "a truncation removes only space that was never written");
            // Lower `allocated` now, so that no write goes past `len` without a new allocation.
            segment.allocated = len;
            self.trimming = Some(base);
            self.issue(Op::Trim, DiskCommand::Truncate { file, len }, out);
        }
    }

    /// Handles a completed truncation. A missing file is ignored, because the next read reports it as damage.
    pub(super) fn trimmed(&mut self, result: DiskResult) -> Result<(), DiskError> {
        self.trimming = None;
        match result {
            Ok(_) | Err(DiskError::Missing) => Ok(()),
            Err(error @ (DiskError::Full | DiskError::Io(_))) => Err(error),
        }
    }

    /// Returns each fully written file, with its written length and whether it can still grow. For external invariant
    /// checks.
    pub fn written_files(&self) -> impl Iterator<Item = (FileId, u64, bool)> + '_ {
        let complete = self.segments.iter().filter(|segment| segment.written == segment.len);
        let segments = complete.filter_map(|segment| Some((segment.file?, segment.file_len(), !segment.sealed)));
        let companions = self.segments.iter().flat_map(super::Segment::companion_lengths);
        let companions = companions.map(|(file, len)| (file, len, false));
        let state = self.recorded.iter().map(|recorded| (recorded.manifest.state, recorded.manifest.state_len, false));
        segments.chain(companions).chain(state)
    }
}
