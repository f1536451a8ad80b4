//! Bulk files: journal files whose large entries stay in place as the data of segments.
//!
//! A bulk file has the format of any journal file, but is written only once. When the journal no longer needs it, the
//! owner takes it over instead of the journal recycling it. Writing into newly allocated space makes each sync slower,
//! so the journal uses bulk files only while large entries dominate its traffic.
//!
//! Bulk files are opened in id order, and an incarnation has at most one that is unopened. Recovery relies on both.
//!
//! Deleting data frees nothing in a bulk file that is in use, and the checkpoints that release it need disk space. The
//! journal therefore holds a **reserve** while it needs bulk files, and a smaller one while it has other files to
//! release. When the disk fills up, it removes the reserve and **drains**: it counts as full until those files are
//! released, so that producers do not take the space.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Writer;
use super::files::Slot;
use super::preallocated::Preallocated;
use super::rotate::base_copies;
use super::shares::Shares;
use crate::disk::{DiskCommand, DiskError, DiskResult, FileRange};
use crate::id::{FileId, FileIds, FileKind, Index, RaftGroupId, Term};
use crate::journal::block::block_bytes_bound;
use crate::journal::frame::Draft;
use crate::journal::{Done, Entry, Locations, ReleasedFile};
use crate::mutants::Mutant;

/// The journal switches to bulk files once the large entries of one interval reach `file_bytes` divided by this number.
const SWITCH_FILE_SHARE: u64 = 16;
/// The shares of the groups are counted in windows of `file_bytes` divided by this number.
const WINDOW_FILE_SHARE: u64 = 4;
/// This many large entries of the minimum size are always enough.
const SWITCH_ENTRIES: u64 = 32;
/// The journal switches back below the threshold divided by this number, so that a steady load keeps one mode.
const HYSTERESIS: u64 = 4;
/// After this many blocks in a row without a large entry, the journal switches back early, at most once per interval.
const SMALL_BLOCKS_MAX: u64 = 256;
/// Caching triples the CPU time of a write, so it takes this many reads from disk in one sampling interval.
const CACHED_READS_MIN: u32 = 4;
/// The number of sampling intervals after that one during which bulk files are worth caching.
const CACHED_INTERVALS: u32 = 5;
/// Draining ends after this many sampling intervals even if a replica cannot release its entries.
const DRAINING_INTERVALS: u32 = 2;

/// The writer's state for bulk files.
#[derive(Debug, Default)]
pub(in crate::journal) struct Bulk {
    /// The minimum size of a large entry's data.
    pub(in crate::journal) entry_bytes_min: Option<u64>,
    /// The same for a busy group, if that is lower.
    pub(in crate::journal) busy_entry_bytes_min: Option<u64>,
    shares: Shares,
    /// The durable large entries in the bulk files that are in use.
    pub(in crate::journal) locations: Locations,
    /// The frames with other entries, in the bulk files in use that this incarnation has written.
    pub(super) copies: BTreeMap<FileId, Vec<Range<u64>>>,
    /// The bulk files that the journal no longer needs.
    pub(in crate::journal) released: Vec<ReleasedFile>,
    allowed: bool,
    /// Whether the disk has too little space for bulk files.
    cramped: bool,
    /// Whether a sampling interval has ended since the start.
    has_sampled: bool,
    /// Whether large entries dominate recent writes.
    wanted: bool,
    /// The size of the large entries and of all blocks, since the first large entry of this sampling interval.
    large_bytes: u64,
    all_bytes: u64,
    /// The number of blocks since the last large entry.
    small_blocks: u64,
    /// Whether the journal has switched back early in this interval.
    left_early: bool,
    /// The bulk file that the journal opens next.
    next: Preallocated,
    reserve: Preallocated,
    draining_intervals: u32,
    /// The remaining intervals during which the host should cache what it writes to bulk files.
    cached_intervals: u32,
    /// The consumers' reads from disk in this interval.
    reads: u32,
}

impl Bulk {
    /// The minimum size of a large entry's data, or `None` if bulk files are off.
    pub(in crate::journal) fn large_bytes_min(&self, is_busy: bool) -> Option<u64> {
        let bytes = self.entry_bytes_min?;
        Some(if is_busy { self.busy_entry_bytes_min.unwrap_or(bytes).min(bytes) } else { bytes })
    }

    /// Adds appended entries to their group's share, and returns the size from which they are large.
    pub(super) fn count_append(&mut self, group: RaftGroupId, entries: &[Entry], file_bytes: u64) -> Option<u64> {
        if let Some(bytes_min) = self.busy_entry_bytes_min {
            for bytes in entries.iter().map(|entry| entry.data.len() as u64) {
                self.shares.count(group, bytes, bytes >= bytes_min, file_bytes / WINDOW_FILE_SHARE);
            }
        }
        self.large_bytes_min(self.shares.is_busy(group))
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.wanted
    }

    pub(super) fn is_draining(&self) -> bool {
        self.draining_intervals > 0
    }

    fn may_allocate(&self) -> bool {
        self.allowed && !self.is_draining()
    }

    pub(super) fn set_cramped(&mut self, cramped: bool) {
        self.cramped = cramped;
        self.wanted &= !cramped;
    }

    /// The size of the reserve and of the next bulk file.
    pub(super) fn preallocated_bytes(&self) -> u64 {
        self.reserve.bytes() + self.next.bytes()
    }

    pub(super) fn has_readers(&self) -> bool {
        self.cached_intervals > 0 || self.reads >= CACHED_READS_MIN
    }

    /// Whether a rotation should wait for the next bulk file.
    pub(super) fn is_allocating(&self) -> bool {
        self.wanted && [self.next, self.reserve].iter().any(|file| matches!(file, Preallocated::Allocating { .. }))
    }

    /// Whether the large entries, counted `weight` times, are enough to switch to bulk files.
    fn dominates(&self, weight: u64, file_bytes: u64) -> bool {
        let Some(entry_bytes) = self.entry_bytes_min else { return false };
        let needed = (file_bytes / SWITCH_FILE_SHARE).min(entry_bytes.saturating_mul(SWITCH_ENTRIES));
        self.large_bytes * weight >= needed.max(self.all_bytes / 2)
    }

    /// Counts a block of `bytes`, of which `large_bytes` are the data of large entries.
    pub(super) fn count_block(&mut self, large_bytes: u64, bytes: u64, file_bytes: u64) {
        self.large_bytes += large_bytes;
        if self.large_bytes > 0 {
            self.all_bytes += bytes;
            self.wanted |= self.may_allocate() && !self.cramped && self.dominates(1, file_bytes);
        }
        self.small_blocks = if large_bytes == 0 { self.small_blocks + 1 } else { 0 };
        if self.wanted && self.small_blocks >= SMALL_BLOCKS_MAX && !std::mem::replace(&mut self.left_early, true) {
            self.switch_back();
        }
    }

    fn switch_back(&mut self) {
        (self.wanted, self.large_bytes, self.all_bytes) = (false, 0, 0);
    }

    pub(super) fn end_interval(&mut self, file_bytes: u64) {
        (self.has_sampled, self.left_early) = (true, false);
        self.wanted &= self.dominates(HYSTERESIS, file_bytes);
        self.shares.end_interval();
        self.draining_intervals = self.draining_intervals.saturating_sub(1);
        let is_read = std::mem::take(&mut self.reads) >= CACHED_READS_MIN;
        self.cached_intervals = if is_read { CACHED_INTERVALS } else { self.cached_intervals.saturating_sub(1) };
        (self.large_bytes, self.all_bytes) = (0, 0);
    }

    pub(super) fn release(&mut self, file: FileId, len: u64) {
        self.locations.retain(|_, (_, range)| range.file != file);
        self.released.push(ReleasedFile { file, len, copies: self.copies.remove(&file) });
    }
}

impl Writer {
    pub(in crate::journal) fn allow_bulk_files(&mut self, allowed: bool) {
        self.dirty |= self.bulk.allowed != allowed;
        if self.bulk.allowed && !allowed {
            self.start_draining();
        }
        self.bulk.allowed = allowed;
    }

    pub(in crate::journal) fn set_disk_full(&mut self, is_full: bool) {
        let was_full = std::mem::replace(&mut self.space.is_disk_full, is_full);
        self.dirty |= was_full != is_full;
        if is_full && !was_full && self.holds_excess_space() {
            self.start_draining();
        }
    }

    pub(in crate::journal) fn shares(&mut self) -> &mut Shares {
        &mut self.bulk.shares
    }

    pub(in crate::journal) fn expect_readers(&mut self) {
        self.bulk.reads = self.bulk.reads.saturating_add(1);
    }

    pub(in crate::journal) fn locate(&self, group: RaftGroupId, index: Index, term: Term) -> Option<FileRange> {
        let (stored_term, range) = self.bulk.locations.get(&(group, index))?;
        test_assert!(
            self.checks,
            self.uses(range.file),
            "a released bulk file may have holes, so it gains no references"
        );
        // The location may be that of a truncated entry, and would put the wrong batch into the segment.
        (*stored_term == term || self.mutants.planted(Mutant::LocationIgnoresTerm)).then_some(*range)
    }

    pub(in crate::journal) fn take_released(&mut self) -> Vec<ReleasedFile> {
        std::mem::take(&mut self.bulk.released)
    }

    pub(in crate::journal) fn uses(&self, file: FileId) -> bool {
        self.in_use.values().any(|in_use| in_use.used.file == file)
    }

    pub(super) fn is_bulk(&self, sequence: u64) -> bool {
        self.in_use[&sequence].used.file.is_bulk()
    }

    /// Whether the current file is a bulk file that should be left, so that it can be released.
    pub(super) fn should_leave_bulk(&self) -> bool {
        !self.bulk.wanted && self.current.is_some_and(|current| self.is_bulk(current))
    }

    /// The number of needed files, oldest first, that must be released so that no old bulk file stays in use. The space
    /// of a bulk file can be reclaimed only after that.
    pub(super) fn excess_bulk_files(&self) -> usize {
        // Right after a start, replicas that cannot apply their entries yet would relocate them.
        if self.bulk.wanted || !(self.bulk.has_sampled || self.is_full()) {
            return 0;
        }
        let old = self.table.sequences().filter(|sequence| Some(*sequence) != self.current);
        old.enumerate().filter(|(_, sequence)| self.is_bulk(*sequence)).last().map_or(0, |(nth, _)| nth + 1)
    }

    /// Rotates to the next bulk file and writes the first `items` queued items to it. Returns false if no such file is
    /// ready or wanted, or if the block does not fit.
    pub(super) fn rotate_to_bulk(&mut self, items: usize, bytes: u64, out: &mut Vec<(u64, DiskCommand)>) -> bool {
        let Preallocated::Ready { file, len } = self.bulk.next else { return false };
        // Leaving a spare, or a file that may become one, needs a relocation.
        // Without the reserve, a full disk would have no space for the checkpoints that release the bulk file.
        if !self.bulk.wanted || !self.bulk.reserve.is_ready() || self.is_full() || self.all_relocatable {
            return false;
        }
        let sector = self.settings.sector_bytes;
        let (listed, base) = self.next_base();
        let base_bytes: u64 = base.iter().map(Draft::bytes).sum();
        let base_space = base_bytes * base_copies(self.is_outlined);
        if u64::from(sector) + block_bytes_bound(base_space + bytes, (base.len() + items) as u64, sector) > len {
            return false;
        }
        test_assert!(
            self.checks,
            self.bulk.allowed,
            "older releases ignore bulk files, so the feature level comes first"
        );
        self.bulk.next = Preallocated::None;
        if self.mutants.planted(Mutant::DiscardInUse) {
            let previous = self.current.map(|current| self.in_use[&current].used.file);
            let previous = previous.filter(|file| file.is_bulk());
            self.bulk.released.extend(previous.map(|file| ReleasedFile { file, len, copies: None }));
        }
        self.open(Slot { file, len, allocated: true, blank: true }, listed, base, items, out);
        true
    }

    /// Allocates or removes the reserve and the next bulk file.
    pub(super) fn prepare_bulk(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        if self.bulk.is_draining() && !self.needs_bulk_files() && !self.holds_excess_space() {
            self.bulk.draining_intervals = 0;
        }
        let len = self.file_bytes();
        let reserve_bytes = self.reserve_bytes();
        // No checkpoint refers to this state file, so the next start removes it.
        let mint = || ids.mint(FileKind::State);
        let command = self.bulk.reserve.command(reserve_bytes, self.next_tag + 1, mint);
        out.extend(command.map(|command| (self.tag(), command)));
        let command = self.bulk.next.command(self.bulk.wanted.then_some(len), self.next_tag + 1, || ids.mint_bulk());
        out.extend(command.map(|command| (self.tag(), command)));
    }

    /// Handles the result of a command for the reserve or the next bulk file. Returns `None` if `tag` belongs to
    /// neither, and `Some(false)` on a fatal error.
    pub(super) fn on_bulk_done(&mut self, tag: u64, result: &DiskResult, out: &mut Vec<Done>) -> Option<bool> {
        match self.bulk.next.done(tag, result).or_else(|| self.bulk.reserve.done(tag, result))? {
            Ok(()) => {}
            Err(DiskError::Full) => {
                self.refused = self.file_bytes();
                self.note_shortage();
                self.start_draining();
            }
            Err(error) => {
                out.push(Done::Failed(format!("failed to allocate or remove a file of the journal: {error:?}")));
                return Some(false);
            }
        }
        Some(true)
    }

    /// The size that the reserve should have, if there should be one.
    fn reserve_bytes(&self) -> Option<u64> {
        if self.bulk.may_allocate() && !self.bulk.cramped && (self.bulk.wanted || self.needs_bulk_files()) {
            return Some(self.file_bytes());
        }
        let free = self.space.free()?;
        let len = self.file_bytes_first();
        let fits = self.bulk.reserve.file().is_some() || free >= 2 * len;
        let is_spent = self.space.is_disk_full || self.bulk.is_draining();
        (fits && !is_spent && self.in_use_bytes() > len).then_some(len)
    }

    /// Whether checkpoints would let the journal free a considerable part of the available space.
    fn holds_excess_space(&self) -> bool {
        self.excess_for_budget() > 0 || self.is_current_too_large()
    }

    fn needs_bulk_files(&self) -> bool {
        self.table.sequences().chain(self.current).any(|sequence| self.is_bulk(sequence))
    }

    fn start_draining(&mut self) {
        self.bulk.switch_back();
        self.bulk.draining_intervals =
            if self.needs_bulk_files() || self.holds_excess_space() { DRAINING_INTERVALS } else { 0 };
    }

    pub(in crate::journal) fn reserve(&self) -> Option<FileId> {
        self.bulk.reserve.file()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_files_are_cached_only_after_several_reads_in_one_interval() {
        let mut bulk = Bulk::default();
        let cached = [1, 3, 4, 0, 0, 0, 0, 0, 0].map(|reads| {
            bulk.reads += reads;
            let is_cached = bulk.has_readers();
            bulk.end_interval(1 << 20);
            u8::from(is_cached)
        });
        assert_eq!(cached, [0, 0, 1, 1, 1, 1, 1, 1, 0]);
    }
}
