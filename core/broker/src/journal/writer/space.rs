//! Fits the journal to the disk space, so that it never keeps a disk full by itself.
//!
//! The **available** space is the free space that the host reports, plus the journal's own files. The size of new files
//! and the journal's **budget** are shares of it. A journal over its budget has the replicas release its old files,
//! leaves a large current file early, and removes or shortens its free files. Without a report there is no limit.
//!
//! A write can also fail for lack of space: in a hole of a copied file, or on a file system that copies on write. The
//! journal then repeats the write until it succeeds, and counts as full until there is free space again.

use super::Writer;
use super::files::{SPARES, Slot};
use crate::collections::SharedSort;
use crate::disk::DiskCommand;
use crate::journal::Done;

/// A file takes at most the available space divided by this number.
const FILE_SHARE: u64 = 32;
/// The budget is the available space divided by this number.
const BUDGET_SHARE: u64 = 4;
/// The smallest file has `file_bytes` divided by this number.
const SMALLEST_FILE_SHARE: u64 = 16;
/// Producers wait while the queue exceeds the free space divided by this number.
const QUEUE_SHARE: u64 = 16;
/// The number of sampling intervals for which free space counts as unusable after an allocation failed.
const UNUSABLE_INTERVALS: u32 = 12;

/// The writer's view of the disk space.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// The free space that the host last reported.
    reported: Option<u64>,
    /// The part of `reported` that did not prevent a failure, for example because of a quota or a lack of inodes.
    unusable: u64,
    unusable_intervals: u32,
    available: Option<u64>,
    /// Whether any part of the broker has recently found the disk full.
    pub(super) is_disk_full: bool,
    /// Whether a write failed for lack of space, and no space has been freed since.
    pub(super) write_failed: bool,
    retry: WriteRetry,
}

/// When to repeat a write that failed for lack of space.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum WriteRetry {
    #[default]
    NotNeeded,
    /// The host may have freed space for this write, which others must not take first.
    AtOnce,
    /// After the next [`Writer::retry`].
    Later,
}

impl Space {
    /// The free space that allocations can use.
    pub(super) fn free(&self) -> Option<u64> {
        Some(self.reported? - self.unusable)
    }

    pub(super) fn may_write(&self) -> bool {
        self.retry != WriteRetry::Later
    }

    pub(super) fn allow_retry(&mut self) {
        if self.retry == WriteRetry::Later {
            self.retry = WriteRetry::NotNeeded;
        }
    }

    pub(super) fn write_succeeded(&mut self) {
        self.retry = WriteRetry::NotNeeded;
        self.write_failed &= self.reported.is_some();
    }
}

impl Writer {
    pub(in crate::journal) fn set_free_space(&mut self, bytes: u64) {
        self.space.reported = Some(bytes);
        self.space.unusable = self.space.unusable.min(bytes);
        self.update_available();
    }

    /// Records that there was no space for an allocation or a write.
    pub(in crate::journal) fn note_shortage(&mut self) {
        self.space.unusable = self.space.reported.unwrap_or(0);
        self.space.unusable_intervals = UNUSABLE_INTERVALS;
        self.update_available();
    }

    pub(super) fn end_space_interval(&mut self) {
        self.space.unusable_intervals = self.space.unusable_intervals.saturating_sub(1);
        if self.space.unusable_intervals == 0 {
            self.space.unusable = 0;
        }
        self.update_available();
    }

    fn update_available(&mut self) {
        let Some(free) = self.space.free() else { return };
        self.space.available = Some(free.saturating_add(self.files_bytes() + self.bulk.preallocated_bytes()));
        self.space.write_failed &= free < self.file_bytes_min() / 2;
        self.bulk.set_cramped(self.file_bytes() == self.file_bytes_min());
        self.dirty = true;
    }

    pub(in crate::journal) fn free_space(&self) -> Option<u64> {
        self.space.free()
    }

    /// Handles a write of `bytes` that failed for lack of space. The caller repeats it once [`Space::may_write`].
    pub(super) fn on_write_refused(&mut self, bytes: u64, out: &mut Vec<Done>) {
        self.note_shortage();
        self.space.write_failed = true;
        self.space.retry = if self.space.retry == WriteRetry::AtOnce { WriteRetry::Later } else { WriteRetry::AtOnce };
        self.refused = bytes;
        out.push(Done::Full { needed: bytes });
    }

    pub(super) fn in_use_bytes(&self) -> u64 {
        self.in_use.values().map(|file| file.len).sum()
    }

    /// The size of all files except the reserve and the next bulk file.
    fn files_bytes(&self) -> u64 {
        let preparing = self.preparing.map_or(0, |preparing| preparing.before);
        self.in_use_bytes() + self.free.iter().map(|slot| slot.len).sum::<u64>() + preparing
    }

    fn file_bytes_min(&self) -> u64 {
        let settings = &self.settings;
        let bytes = (settings.file_bytes / SMALLEST_FILE_SHARE).max(1);
        bytes.next_multiple_of(settings.sector_bytes.into()).min(settings.file_bytes)
    }

    /// The size of a file under sustained load.
    pub(super) fn file_bytes(&self) -> u64 {
        let Some(available) = self.space.available else { return self.settings.file_bytes };
        let step = self.file_bytes_min();
        (available / FILE_SHARE / step * step).clamp(step, self.settings.file_bytes)
    }

    /// The size of the first file after a start.
    pub(super) fn file_bytes_first(&self) -> u64 {
        self.settings.file_bytes_first.min(self.file_bytes())
    }

    /// The limit on the size of a block, which must be well below that of a file.
    pub(super) fn block_bytes_max(&self) -> u64 {
        let file_bytes = self.file_bytes();
        let limit = if file_bytes < self.settings.file_bytes { file_bytes / 2 } else { u64::MAX };
        self.settings.block_bytes_max.min(limit)
    }

    fn budget(&self) -> u64 {
        self.space.available.map_or(u64::MAX, |available| available / BUDGET_SHARE)
    }

    pub(super) fn is_over_budget(&self) -> bool {
        self.files_bytes() > self.budget()
    }

    /// The number of needed files, oldest first, that must be released to meet the budget.
    pub(super) fn excess_for_budget(&self) -> usize {
        self.old_files_above(self.budget())
    }

    /// The number of needed files, oldest first, without which the others and the spares take at most `limit` bytes.
    pub(super) fn old_files_above(&self, limit: u64) -> usize {
        let old = || self.table.sequences().filter(|sequence| Some(*sequence) != self.current);
        let len = |sequence: u64| self.in_use[&sequence].len;
        let mut bytes = self.current.map_or(0, len) + self.spares_bytes() + old().map(len).sum::<u64>();
        let excess = old().take_while(|sequence| {
            let over = bytes > limit;
            bytes -= len(*sequence);
            over
        });
        excess.count()
    }

    fn is_oversized(&self, len: u64) -> bool {
        len > 2 * self.file_bytes().max(self.len_min).max(self.spare_bytes())
    }

    /// Whether the current file alone exceeds the budget, and replacing it would free a considerable amount.
    pub(super) fn is_current_too_large(&self) -> bool {
        let len = self.current.map_or(0, |current| self.in_use[&current].len);
        len > self.budget().max(self.settings.file_bytes_first) && self.is_oversized(len)
    }

    /// While the journal is over its budget, removes the free files except for the spares and the next file, and
    /// shortens those three. Replacing them instead would let another program take their space.
    pub(super) fn trim_free_files(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        // Trimming could take away the file that was just prepared for a waiting write, which would then never start.
        let needs_long_file = self.awaits_rotation && !self.full;
        if !self.is_open() || self.preparing.is_some() || needs_long_file || !self.is_over_budget() {
            return;
        }
        let required = self.spare_bytes();
        let mut files: Vec<Slot> = self.free.iter().copied().collect();
        files.shared_sort_by_key(|slot| (slot.len < required, slot.len.abs_diff(required), !slot.blank));
        for slot in files.split_off(files.len().min(SPARES + 1)) {
            self.free.remove(&slot);
            self.remove(slot, out);
        }
        let waiting_bytes = self.queued_bytes;
        let too_long = files.iter().position(|slot| self.is_oversized(slot.len));
        // A large append that is queued may need the file.
        if let Some(nth) = too_long
            && waiting_bytes < required / 2
        {
            self.shorten(files[nth], if nth < SPARES { required } else { self.next_len() });
        }
    }

    fn remaining_bytes(&self) -> u64 {
        self.current.map(|current| &self.in_use[&current]).map_or(0, |file| file.len - file.used.end)
    }

    /// Whether an append of `bytes` fits into a file that exists or can be allocated. One that does not would block the
    /// records that free space.
    pub(in crate::journal) fn has_space_for(&self, bytes: u64) -> bool {
        let needed = bytes + self.len_min;
        self.space.reported.is_none_or(|free| free / 2 >= needed + self.queued_bytes)
            || self.remaining_bytes() >= needed
            || self.free_non_spares().any(|slot| slot.len >= needed)
            // Until an allocation fails, the reported space may be wrong. A spare can take a small append.
            || bytes <= self.spare_bytes() / 4
    }

    /// Whether the queue might not fit on the disk.
    pub(super) fn is_overcommitted(&self) -> bool {
        let queued = self.queued_bytes;
        // The same batches also need space in segments, and both are allocated ahead.
        if self.space.reported.is_none_or(|free| free >= 4 * queued + 2 * self.file_bytes_min()) {
            return false;
        }
        queued > (self.remaining_bytes() + self.free_non_spares().map(|slot| slot.len).sum::<u64>()) / 4
    }

    pub(in crate::journal) fn is_backlogged(&self) -> bool {
        self.space.reported.is_some_and(|free| self.queued_bytes > (free / QUEUE_SHARE).max(self.file_bytes_min() / 2))
    }
}
