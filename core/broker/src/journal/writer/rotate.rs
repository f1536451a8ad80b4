//! File rotation, including the fallback to a **spare** when the disk has no space for a regular file.
//!
//! The writer keeps [`SPARES`] short files free, so that a broker can start on a full disk by writing its first base
//! record to one of them. The few live entries in other files (from the elections and commands of earlier starts) are
//! relocated in the same block, so those files are free as soon as the block is durable. The two spares
//! therefore alternate between current and free, for as long as the entries of elections fit into one of them.
//!
//! After rotating to a spare, the journal reports [`Writer::is_full`] until it has rotated to a regular file or has a
//! complete set of free spares again. It uses the last spare only if that frees the spare it is leaving.

use std::collections::{BTreeMap, BTreeSet};

use super::files::{InUse, SPARES, Slot};
use super::{Item, Writer, entries_bytes, erasure};
use crate::collections::{CollectTree, SharedSort};
use crate::disk::DiskCommand;
use crate::id::{FileIds, FileKind, RaftGroupId};
use crate::journal::Entry;
use crate::journal::block::block_bytes_bound;
use crate::journal::entries::ENTRY_HEADER_BYTES;
use crate::journal::frame::{Body, Draft, FRAME_ALIGN, FRAME_HEADER_BYTES};
use crate::mutants::Mutant;

/// Spares are sized in multiples of `file_bytes` divided by this number.
const SPARES_PER_FILE: u64 = 16;
/// A file longer than this multiple of the required spare size serves as a spare only on a full disk.
const SPARE_OVERSIZE_MAX: u64 = 2;
/// Size estimates for a base record: the minimum per group excluding runs, the fixed part, and each run.
const GROUP_BYTES_MIN: u64 = 512;
const BASE_BYTES: u64 = 1024;
const RUN_BYTES: u64 = 32;
/// For relocated entries, a spare reserves `file_bytes / GROUPS_PER_FILE` bytes per group, and at least
/// `GROUP_RELOCATION_BYTES_MIN`. Every election adds an entry, and on a full disk no checkpoint can release it.
const GROUPS_PER_FILE: u64 = 4096;
const GROUP_RELOCATION_BYTES_MIN: u64 = 1024;

/// Live entries from one append, kept in memory so that they can be relocated to another file.
#[derive(Clone, Debug)]
pub(in crate::journal) struct Relocatable {
    pub(in crate::journal) group: RaftGroupId,
    pub(in crate::journal) append: u64,
    pub(in crate::journal) entries: Vec<Entry>,
}

/// An upper bound on the size of `entries` when relocated. In the worst case each needs its own frame.
pub(in crate::journal) fn rewritten_bytes(entries: &[Entry]) -> u64 {
    entries_bytes(entries, FRAME_HEADER_BYTES + FRAME_ALIGN + 4 + ENTRY_HEADER_BYTES)
}

/// The number of bytes in a file that relocated entries may occupy.
pub(in crate::journal) fn relocation_limit(file_bytes: u64) -> u64 {
    file_bytes / 8 * 5
}

/// How many times a base record must fit into a file: once more than it is written, so that it never takes up most of
/// the file. The outline in the second block repeats it.
pub(super) fn base_copies(is_outlined: bool) -> u64 {
    2 + u64::from(is_outlined)
}

/// Selects the files whose entries are relocated at startup: those with the fewest live bytes, as long as the total
/// fits in the largest free file.
pub(in crate::journal) fn sparse_files(bytes_in: BTreeMap<u64, u64>, free_bytes_max: u64) -> BTreeSet<u64> {
    let mut files: Vec<(u64, u64)> = bytes_in.into_iter().map(|(sequence, bytes)| (bytes, sequence)).collect();
    files.shared_sort();
    let mut available = relocation_limit(free_bytes_max);
    let fits = files.into_iter().map_while(|(bytes, sequence)| {
        available = available.checked_sub(bytes)?;
        Some(sequence)
    });
    fits.collect_set()
}

impl Writer {
    /// Whether an allocation failed and the space is still needed, a write failed for lack of space, the current file
    /// is a spare, or files are being released for lack of space.
    pub(in crate::journal) fn is_full(&self) -> bool {
        self.full || self.space.write_failed || self.on_spare || self.bulk.is_draining()
    }

    /// Whether there is space for `bytes` of non-essential entries. On a full disk they may use half of the current
    /// file's remaining space. They are rejected entirely if a spare is missing or in use, because the next start would
    /// have to relocate them into a spare.
    pub(in crate::journal) fn can_accept(&self, bytes: u64) -> bool {
        if !self.is_full() {
            return self.has_space_for(bytes) && !self.is_overcommitted();
        }
        let Some(current) = self.current else { return false };
        let file = &self.in_use[&current];
        let is_reserved = self.on_spare || !self.has_spares() || self.space.write_failed;
        !is_reserved
            && self.queued_bytes + bytes + u64::from(self.settings.sector_bytes) <= (file.len - file.used.end) / 2
    }

    /// The required size of a spare.
    pub(super) fn spare_bytes(&self) -> u64 {
        let (groups, runs) = (self.table.groups().len() as u64, self.table.runs());
        let reserve = groups * (self.settings.file_bytes / GROUPS_PER_FILE).max(GROUP_RELOCATION_BYTES_MIN);
        let base = BASE_BYTES + groups * self.group_bytes.max(GROUP_BYTES_MIN) + runs * RUN_BYTES;
        let sector = self.settings.sector_bytes;
        let step = (self.settings.file_bytes / SPARES_PER_FILE).max(u64::from(sector));
        (u64::from(sector) + block_bytes_bound(2 * base + reserve, groups + 1, sector)).next_multiple_of(step)
    }

    /// The total required size of all spares.
    pub(super) fn spares_bytes(&self) -> u64 {
        SPARES as u64 * self.spare_bytes()
    }

    /// The free files that serve as spares. They normally must be close to the required size. On a full disk any file
    /// qualifies, and those that are long enough are preferred.
    pub(super) fn spares(&self) -> Vec<Slot> {
        let required = self.spare_bytes();
        let max_len = required.saturating_mul(SPARE_OVERSIZE_MAX);
        // Length zero means that the file's allocation failed.
        let is_spare = |slot: &&Slot| if self.full { slot.len > 0 } else { (required..=max_len).contains(&slot.len) };
        let mut spares: Vec<Slot> = self.free.iter().filter(is_spare).copied().collect();
        spares.shared_sort_by_key(|slot| (slot.len < required, slot.len.abs_diff(required), slot.file));
        spares.truncate(SPARES);
        spares
    }

    /// Whether there are enough spares of the required size.
    fn has_spares(&self) -> bool {
        let required = self.spare_bytes();
        self.spares().iter().filter(|slot| slot.len >= required).count() >= SPARES
    }

    pub(super) fn free_non_spares(&self) -> impl Iterator<Item = Slot> + '_ {
        let spares = self.spares();
        self.free.iter().filter(move |slot| !spares.contains(slot)).copied()
    }

    /// The longest prepared file of at least `len` bytes that is not a spare.
    pub(super) fn ready(&self, len: u64) -> Option<Slot> {
        let ready = self.free_non_spares().filter(|slot| slot.allocated && slot.blank && slot.len >= len);
        ready.max_by_key(|slot| slot.len)
    }

    /// The length to allocate for the next file. This is the minimum after a failed allocation, because that may still
    /// fit, and after bulk files, because the rate of small writes is unknown.
    fn rotation_len(&self) -> u64 {
        if self.full || self.should_leave_current() {
            self.file_bytes_first().max(self.len_min)
        } else {
            self.next_len()
        }
    }

    /// The files that the next base record lists.
    fn listed(&self) -> BTreeSet<u64> {
        let mut listed = self.in_use.keys().copied().filter(|sequence| self.table.needs(*sequence)).collect_set();
        if self.mutants.planted(Mutant::RecycleEarly) {
            listed.pop_first();
        }
        listed
    }

    /// Returns the files that the next base record lists, and its frames. Updates the size estimate for spares.
    pub(super) fn next_base(&mut self) -> (BTreeSet<u64>, Vec<Draft>) {
        let listed = self.listed();
        let base = self.base(&listed);
        let of_groups = base.iter().map(Draft::bytes).sum::<u64>().saturating_sub(self.table.runs() * RUN_BYTES);
        self.group_bytes = of_groups / base.len() as u64 * 5 / 4;
        (listed, base)
    }

    /// Rotates to a prepared file, and writes the first `items` queued items to it. If no prepared file is long enough,
    /// returns the size of the base record and the required file length instead.
    fn rotate_to_ready(&mut self, items: usize, bytes: u64, out: &mut Vec<(u64, DiskCommand)>) -> Option<(u64, u64)> {
        let sector = self.settings.sector_bytes;
        let (listed, base) = self.next_base();
        let base_bytes: u64 = base.iter().map(Draft::bytes).sum();
        // Entries are relocated at startup, and when the journal leaves a spare.
        let relocate = self.current.is_none() || (self.on_spare && self.all_relocatable);
        let relocated = if relocate { self.relocatable_bytes() } else { 0 };
        let base_space = base_bytes * base_copies(self.is_outlined);
        let groups = (base.len() + self.relocatable.len()) as u64;
        let len = |bytes, items| {
            u64::from(sector) + block_bytes_bound(base_space + relocated + bytes, groups + items, sector)
        };
        self.len_min = len(0, 0);
        let len = len(bytes, items as u64);
        let Some(slot) = self.ready(len) else { return Some((base_bytes, len)) };
        let (listed, drafts) = if relocate { self.base_with_relocations() } else { (listed, base) };
        if !relocate {
            self.relocatable.clear();
        }
        // Keep tracking entries for relocation: if the spares cannot be replenished, this file becomes one.
        (self.on_spare, self.all_relocatable) = (false, relocate);
        self.open(slot, listed, drafts, items, out);
        None
    }

    /// Rotates to the next file and writes the first `items` queued items to it, or starts preparing such a file.
    pub(super) fn rotate(&mut self, items: usize, bytes: u64, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        let stuck = self.full && !self.full_retry && !self.may_rotate_to_spare();
        if self.ready(self.len_min).is_none() && (self.preparing.is_some() || stuck) {
            // No file is available. Return early, because building a base record is expensive.
            return;
        }
        let Some((base_bytes, len)) = self.rotate_to_ready(items, bytes, out) else { return };
        // At startup, fall back to a spare after the first failed allocation.
        if !self.full || (self.full_retry && self.current.is_some()) {
            return self.prepare(len.max(self.rotation_len()), ids);
        }
        self.rotate_to_spare(base_bytes, ids, out);
    }

    /// Whether the current file holds on to disk space that leaving it would free, or to entries that must be erased, or
    /// whether the owner is stopping.
    pub(super) fn should_leave_current(&self) -> bool {
        let is_closing = self.closing.is_some() && self.closing == self.current && !self.is_full();
        is_closing || self.should_leave_bulk() || self.is_current_too_large() || erasure::should_leave_current(self)
    }

    /// Rotates from a spare or an unwanted file to a regular file as soon as one is ready. The rotation cannot wait for
    /// the next append, because a spare rejects most appends, and an unwanted file holds on to disk space.
    pub(super) fn rotate_early(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        // If the prepared file is too short, this raises `len_min`, and a longer one gets prepared.
        if (self.on_spare || self.should_leave_current()) && self.ready(self.len_min).is_some() {
            self.rotate_to_ready(0, 0, out);
        } else if self.should_leave_current() && self.full && self.preparing.is_none() && self.may_rotate_to_spare() {
            // The current file may hold the only space that can be freed.
            let base_bytes = self.next_base().1.iter().map(Draft::bytes).sum();
            self.rotate_to_spare(base_bytes, ids, out);
        }
    }

    /// Whether rotating to a spare is allowed. Startup may use any free file. Later rotations must either leave one
    /// spare unused or free the current one.
    fn may_rotate_to_spare(&self) -> bool {
        let spares = self.spares();
        let fits = |item: &Item| spares.first().is_some_and(|slot| item.bytes < slot.len / 2);
        match self.current {
            None => !self.free.is_empty(),
            Some(_) if self.on_spare => self.all_relocatable && self.queue.front().is_none_or(fits),
            Some(_) => spares.len() >= SPARES && self.queue.front().is_none_or(fits),
        }
    }

    fn rotate_to_spare(&mut self, base_bytes: u64, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        if self.preparing.is_some() {
            return;
        }
        if self.mutants.planted(Mutant::FullStartWaits) || !self.may_rotate_to_spare() {
            if self.current.is_none() && self.full_retry {
                self.prepare_spare(ids);
            }
            return;
        }
        let Some((slot, overhead)) = self.spare_for(base_bytes) else {
            if self.current.is_none() && self.full_retry {
                self.prepare_spare(ids);
            }
            return;
        };
        let available = (slot.len - overhead) / 2;
        let (items, bytes) = self.choose(available);
        if items > 0 && bytes > available {
            // Rotating would not help: the first queued item needs a longer file.
            return;
        }
        if !slot.allocated || !slot.blank {
            self.free.remove(&slot);
            return self.make_ready(slot, slot.len, true);
        }
        let (listed, drafts) = self.base_with_relocations();
        test_assert!(
            self.checks,
            !self.on_spare || self.current.is_none_or(|current| !listed.contains(&current)),
            "the next start needs a spare, so leaving one for another frees it"
        );
        (self.on_spare, self.all_relocatable) = (true, true);
        self.open(slot, listed, drafts, items, out);
    }

    /// Returns the shortest usable free file that fits a base record of `base_bytes` and the relocated entries, with
    /// the space that they take. If there is none, drops the relocation and tries again.
    fn spare_for(&mut self, base_bytes: u64) -> Option<(Slot, u64)> {
        let slots = if self.current.is_some() { self.spares() } else { self.free.iter().copied().collect() };
        let sector = self.settings.sector_bytes;
        let groups = (self.table.groups().len() + self.relocatable.len() + 1) as u64;
        let fitting = |relocated: u64| {
            let overhead = u64::from(sector) + block_bytes_bound(base_bytes + relocated, groups, sector);
            let long = slots.iter().filter(|slot| slot.len >= overhead + u64::from(sector));
            long.min_by_key(|slot| (slot.len, slot.file)).map(|slot| (*slot, overhead))
        };
        fitting(self.relocatable_bytes()).or_else(|| {
            if self.on_spare {
                // Without the relocation, the current spare would not become free.
                return None;
            }
            self.relocatable.clear();
            fitting(0)
        })
    }

    /// Returns the files that the next base record lists, and the frames of that record and of the relocated entries.
    fn base_with_relocations(&mut self) -> (BTreeSet<u64>, Vec<Draft>) {
        let relocated = self.relocation_frames();
        let listed = self.listed();
        let mut drafts = self.base(&listed);
        drafts.extend(relocated);
        (listed, drafts)
    }

    /// Encodes the entries to relocate, and updates the table to locate them in the next file.
    fn relocation_frames(&mut self) -> Vec<Draft> {
        let sequence = self.next_sequence;
        let mut drafts = Vec::new();
        for item in std::mem::take(&mut self.relocatable) {
            let Relocatable { group, append, entries } = item;
            // After a truncation, the index may belong to the entry of another append.
            let live = |entry: &Entry| {
                let run = self.table.get(group).and_then(|known| known.run_of(entry.index));
                run.is_some_and(|run| run.append == append)
            };
            let entries: Vec<Entry> = entries.into_iter().filter(live).collect();
            // The live entries of one append are contiguous: checkpoints remove a prefix, and truncations a suffix.
            let Some((first, last)) = entries.first().zip(entries.last()) else { continue };
            self.table.rewrite(group, append, first.index, last.index, sequence);
            self.erasure.on_relocation();
            drafts.push(Draft::new(group, append, &Body::Rewrite(entries.clone())));
            self.relocatable.push(Relocatable { group, append, entries });
        }
        test_check!(self.checks, self.table.check());
        drafts
    }

    fn relocatable_bytes(&self) -> u64 {
        self.relocatable.iter().map(|item| rewritten_bytes(&item.entries)).sum()
    }

    /// The maximum size of the entries relocated to the next file.
    fn relocation_limit(&self) -> u64 {
        // Include a file that is being extended. It returns to the free list at its old length if the allocation fails.
        let preparing = self.preparing.as_ref().map(|preparing| preparing.before);
        relocation_limit(self.free.iter().map(|slot| slot.len).chain(preparing).max().unwrap_or(0))
    }

    /// Remembers entries written to a spare, or to a file that may become one, for relocation at the next rotation.
    pub(super) fn track_relocatable(&mut self, group: RaftGroupId, append: u64, entries: &[Entry]) {
        if entries.is_empty() || !self.all_relocatable {
            return;
        }
        // No free file could take all the entries, and relocating only some would not free the current file.
        if self.relocatable_bytes() + rewritten_bytes(entries) > self.relocation_limit() {
            self.all_relocatable = false;
            self.relocatable.clear();
            return;
        }
        self.relocatable.push(Relocatable { group, append, entries: entries.to_vec() });
    }

    pub(super) fn open(
        &mut self,
        slot: Slot,
        listed: BTreeSet<u64>,
        mut drafts: Vec<Draft>,
        items: usize,
        out: &mut Vec<(u64, DiskCommand)>,
    ) {
        self.free.remove(&slot);
        drafts.extend(self.take(items, self.next_sequence));
        self.put(drafts, Some((slot, listed)), out);
    }

    /// Replenishes the spares, and prepares the next file before the current one is full.
    pub(super) fn prepare_ahead(&mut self, ids: &mut FileIds) {
        if self.current.is_none() || self.preparing.is_some() {
            return;
        }
        if (self.on_spare || self.all_relocatable) && self.has_spares() {
            // All spares are available again, so the current file counts as a regular file and needs no relocation.
            (self.on_spare, self.all_relocatable) = (false, false);
            self.relocatable.clear();
        }
        // Spares come before the next file, because without them the broker cannot restart on a full disk.
        if self.lacks_spares() && self.prepare_spare(ids) {
            return;
        }
        let len = self.rotation_len();
        if self.is_rotation_due() && self.ready(len).is_none() {
            return self.prepare(len, ids);
        }
        // The journal stays full only while a write is waiting for a file or spares are missing.
        self.full = self.full && (self.awaits_rotation || self.lacks_spares());
    }

    /// Whether the next regular file should be prepared: the current file is half full or should be left early.
    pub(super) fn is_rotation_due(&self) -> bool {
        let half = |file: &InUse| file.used.end >= file.len / 2;
        let fills = !self.bulk.is_wanted() && self.current.is_some_and(|current| half(&self.in_use[&current]));
        self.on_spare || self.should_leave_current() || fills
    }

    fn lacks_spares(&self) -> bool {
        let required = self.spare_bytes();
        let max_len = required.saturating_mul(SPARE_OVERSIZE_MAX);
        let spares = self.free.iter().filter(|slot| (required..=max_len).contains(&slot.len)).count();
        spares < self.spares_wanted()
    }

    /// The number of free files to reserve for a start on a full disk.
    pub(super) fn spares_wanted(&self) -> usize {
        if self.mutants.planted(Mutant::SparesNotKept) {
            return 0;
        }
        SPARES
    }

    /// Starts preparing a spare. Returns false if the disk is full and no retry is due.
    fn prepare_spare(&mut self, ids: &mut FileIds) -> bool {
        if self.full && !self.full_retry {
            return false;
        }
        self.full_retry = false;
        let len = self.spare_bytes();
        let slot = self.free.iter().filter(|slot| slot.len < len).max_by_key(|slot| slot.len).copied();
        if let (None, Some(surplus)) = (slot, self.surplus_file()) {
            self.shorten(surplus, len);
            return true;
        }
        let slot = slot.unwrap_or_else(|| Slot::new(ids.mint(FileKind::Journal)));
        self.free.remove(&slot);
        self.make_ready(slot, len, true);
        true
    }

    /// Returns the shortest free file that is too long for a spare, if there are many. Spares become too long when
    /// replicas leave the broker, and they would accumulate if each were replaced by a new file.
    fn surplus_file(&self) -> Option<Slot> {
        if !self.is_open() || self.full || self.free_non_spares().count() <= SPARES + 1 {
            return None;
        }
        self.free_non_spares().min_by_key(|slot| (slot.len, slot.file)).filter(|slot| slot.len > self.spare_bytes())
    }
}
