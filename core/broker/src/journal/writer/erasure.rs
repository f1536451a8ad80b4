//! Erases old entries from the journal's files, for an owner that has removed their records.
//!
//! An **erasure** declares everything that the files hold at that moment *stale*, and ends when no stale byte is left.
//! At first it costs nothing, because a busy journal overwrites its files anyway. Once the owner *forces* it, the
//! journal wipes the stale parts of its free files with zeros, leaves the current file, and has the replicas release
//! the old files, which it then wipes too. A bulk file counts as erased when the owner takes it over.
//!
//! Only free files without a header are wiped, and recovery needs nothing from those.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Writer;
use crate::collections::CollectTree;
use crate::disk::DiskCommand;
use crate::id::FileId;
use crate::journal::Ticket;

/// One write wipes at most this much, because the next block waits for it, and at most a share of a file.
const WIPE_BYTES_MAX: u64 = 1024 * 1024;
const WIPES_PER_FILE_MIN: u64 = 4;

/// The parts of the journal's files that hold data, and the progress of an erasure.
#[derive(Debug, Default)]
pub(in crate::journal) struct Erasure {
    /// For each file, the position from which it holds only zeros.
    ends: BTreeMap<FileId, u64>,
    /// For each file with stale bytes, the position of the first. They reach to its end in `ends`.
    stale: BTreeMap<FileId, u64>,
    /// The first sequence number whose blocks are not stale.
    sequence: u64,
    /// The last append before the erasure began.
    ticket: Ticket,
    /// Whether the block that is being encoded has entries from before the erasure.
    is_block_stale: bool,
    is_forced: bool,
    /// The range that the write in preparation wipes.
    wiping: Option<Range<u64>>,
    /// Whether entries were truncated or forgotten since the last erasure began.
    pub(super) has_dropped_entries: bool,
}

impl Erasure {
    /// Starts with the files of earlier incarnations, which may have stopped before they had erased something.
    pub(super) fn new(files: impl Iterator<Item = (FileId, u64)>) -> Self {
        let ends = files.filter(|(_, len)| *len > 0).collect_map();
        Self { has_dropped_entries: !ends.is_empty(), ends, ..Self::default() }
    }

    pub(in crate::journal) fn is_running(&self) -> bool {
        !self.stale.is_empty()
    }

    pub(in crate::journal) fn has_dropped_entries(&self) -> bool {
        self.has_dropped_entries
    }

    /// Whether an erasure has begun in this incarnation. A quiet journal then keeps the file for the next one.
    pub(super) fn has_begun(&self) -> bool {
        self.sequence > 0
    }

    /// Notes that the next block has the append with this ticket.
    pub(super) fn on_append(&mut self, ticket: Ticket) {
        self.is_block_stale |= ticket <= self.ticket;
    }

    /// Notes that the next block has entries that the journal relocates by itself, although they may be applied.
    pub(super) fn on_relocation(&mut self) {
        self.is_block_stale = true;
    }

    /// Notes a block that ends at `end` of a file.
    pub(super) fn on_block(&mut self, file: FileId, sequence: u64, end: u64) {
        let file_end = self.ends.get(&file).map_or(end, |before| end.max(*before));
        self.ends.insert(file, file_end);
        // An entry from before the erasure may be a removed record, so its new file has to be erased as well.
        if std::mem::take(&mut self.is_block_stale) && self.is_running() {
            self.sequence = sequence + 1;
            self.stale.insert(file, 0);
        } else if sequence >= self.sequence && self.stale.remove(&file).is_some() && end < file_end {
            self.stale.insert(file, end);
        }
    }

    /// Notes that a file was removed, or passed on to the owner.
    pub(super) fn on_file_gone(&mut self, file: FileId) {
        self.ends.remove(&file);
        self.stale.remove(&file);
    }

    /// Notes that a file of an earlier incarnation is no longer exempt from erasure.
    pub(super) fn on_file_returned(&mut self, file: FileId, len: u64) {
        self.ends.extend((len > 0).then_some((file, len)));
        self.has_dropped_entries = true;
    }

    /// Returns the range that the write in preparation wipes, unless that is a header.
    pub(super) fn wiping(&self) -> Option<Range<u64>> {
        self.wiping.clone()
    }

    /// Notes that a command for the file in preparation has succeeded.
    pub(super) fn on_prepared(&mut self, file: FileId) {
        if let Some(range) = self.wiping.take() {
            self.lower_end(file, range.start);
        }
    }

    /// Stops the work until the owner forces it again, because the disk has no space for it.
    pub(super) fn pause(&mut self) {
        self.is_forced = false;
        self.wiping = None;
    }

    fn lower_end(&mut self, file: FileId, end: u64) {
        self.ends.insert(file, end);
        if self.stale.get(&file).is_some_and(|start| end <= *start) {
            self.stale.remove(&file);
        }
    }

    fn is_stale(&self, file: FileId) -> bool {
        self.stale.contains_key(&file)
    }
}

/// Begins an erasure of all entries that were appended so far.
pub(in crate::journal) fn begin(writer: &mut Writer) {
    let erasure = &mut writer.erasure;
    erasure.stale = erasure.ends.iter().filter(|(_, end)| **end > 0).map(|(file, _)| (*file, 0)).collect_map();
    erasure.sequence = writer.next_sequence;
    erasure.ticket = writer.last_ticket;
    erasure.is_forced = false;
    erasure.has_dropped_entries = false;
}

pub(in crate::journal) fn force(writer: &mut Writer) {
    writer.erasure.is_forced = true;
    writer.dirty = true;
}

pub(in crate::journal) fn state(writer: &Writer) -> &Erasure {
    &writer.erasure
}

/// On a full disk, the remaining space is for the records that free more.
fn is_forced(writer: &Writer) -> bool {
    writer.erasure.is_forced && writer.erasure.is_running() && !writer.is_full() && !writer.space.is_disk_full
}

fn is_stale(writer: &Writer, sequence: u64) -> bool {
    writer.erasure.is_stale(writer.in_use[&sequence].used.file)
}

/// Whether the journal should rotate, so that its current file can be released.
pub(super) fn should_leave_current(writer: &Writer) -> bool {
    if !is_forced(writer) || !writer.current.is_some_and(|current| is_stale(writer, current)) {
        return false;
    }
    // The next file must not be stale too.
    let are_others_wiped = writer.erasure.stale.keys().all(|file| writer.uses(*file));
    let can_allocate = writer.space.free().is_none_or(|free| free >= 2 * writer.file_bytes_first());
    are_others_wiped && (can_allocate || writer.ready(writer.len_min).is_some())
}

/// The number of needed files, oldest first, that must be released so that no stale one stays in use.
pub(super) fn excess_files(writer: &Writer) -> usize {
    // The replicas would otherwise checkpoint twice.
    if !is_forced(writer) || writer.current.is_none_or(|current| is_stale(writer, current)) {
        return 0;
    }
    let stale = writer.table.sequences().enumerate().filter(|(_, sequence)| is_stale(writer, *sequence));
    stale.last().map_or(0, |(nth, _)| nth + 1)
}

/// Frees the stale files without live entries, and leaves a stale file for the next bulk file. This runs between two
/// blocks, because a journal with steady traffic is never idle.
pub(super) fn between_blocks(writer: &mut Writer, out: &mut Vec<(u64, DiskCommand)>) {
    let Some(current) = writer.current else { return };
    // While a block is in flight, the table may release entries that a recovery would still need.
    if !is_forced(writer) || writer.in_flight.is_some() {
        return;
    }
    let used = &writer.in_use[&current].used;
    // Only a second block proves to recovery that the base record was synced.
    let is_proven = used.last_block > used.first_block;
    let mut old = writer.in_use.keys().filter(|sequence| **sequence != current);
    if is_proven && old.any(|sequence| !writer.table.needs(*sequence) && is_stale(writer, *sequence)) {
        let needed = writer.in_use.keys().copied().filter(|sequence| writer.table.needs(*sequence)).collect_set();
        writer.release(&needed);
    }
    if should_leave_current(writer) {
        writer.rotate_to_bulk(0, 0, out);
    }
}

/// Starts preparing a stale free file: first like any file that is to be overwritten, then by wiping its last part.
pub(super) fn wipe_free_file(writer: &mut Writer, out: &mut Vec<(u64, DiskCommand)>) {
    while is_forced(writer) && writer.preparing.is_none() {
        let Some(slot) = writer.free.iter().find(|slot| writer.erasure.is_stale(slot.file)).copied() else { return };
        let start = writer.erasure.stale[&slot.file];
        let end = writer.erasure.ends[&slot.file].min(slot.len);
        let sector = u64::from(writer.settings.sector_bytes);
        if end <= start {
            // The file was shortened.
            writer.erasure.lower_end(slot.file, end);
            continue;
        }
        writer.free.remove(&slot);
        if slot.len < sector {
            writer.remove(slot, out);
            continue;
        }
        writer.make_ready(slot, slot.len, false);
        if slot.allocated && slot.blank {
            let bytes = WIPE_BYTES_MAX.min(writer.settings.file_bytes / WIPES_PER_FILE_MIN).max(sector);
            writer.erasure.wiping = Some(start.max(end.saturating_sub(bytes).next_multiple_of(sector))..end);
        }
    }
}
