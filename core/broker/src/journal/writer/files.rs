//! The life cycle of journal files: allocation, recycling and removal.
//!
//! The first file after a start is small, and each later one doubles in size. While the journal is quiet, it shrinks
//! towards `rest_bytes`: files without live entries are freed without waiting for the next base record, and free files
//! other than the spares are removed.
//!
//! A file is overwritten only after a later base record is durable, the file has no live entries, and its old header
//! has been wiped. A valid header thus proves that nothing in the file is newer, so recovery can skip free files.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Writer, erasure};
use crate::collections::CollectTree;
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::{FileId, FileIds, FileKind, RaftGroupId, ReplicaId};
use crate::journal::Done;
use crate::journal::base::{Base, Run, UsedFile};
use crate::journal::frame::{self, Body, Draft, Stamp};
use crate::journal::gather::Gather;
use crate::journal::table::GroupState;
use crate::mutants::Mutant;

/// How many spare files are kept.
pub(super) const SPARES: usize = 2;

/// A file whose contents are no longer needed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::journal) struct Slot {
    pub(in crate::journal) file: FileId,
    pub(in crate::journal) len: u64,
    /// Whether this incarnation has made sure that `len` bytes are durably allocated.
    pub(in crate::journal) allocated: bool,
    /// Whether this incarnation has made sure that the file durably has no header.
    pub(in crate::journal) blank: bool,
}

impl Slot {
    /// A file that has yet to be created. New files read as zeros, so it needs no wiping.
    pub(super) fn new(file: FileId) -> Self {
        Self { file, len: 0, allocated: false, blank: true }
    }
}

/// A file that is being allocated, shortened or having its header wiped.
#[derive(Clone, Copy, Debug)]
pub(super) struct Preparing {
    slot: Slot,
    /// The file's length before it is resized.
    pub(super) before: u64,
    /// Whether the file is intended as a spare.
    spare: bool,
    /// The tag of the command in flight.
    tag: Option<u64>,
}

/// A file in use. The one with the highest sequence number is the current file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::journal) struct InUse {
    pub(in crate::journal) used: UsedFile,
    pub(in crate::journal) len: u64,
}

impl Writer {
    /// Encodes the base record for a new file. It excludes the items that are still queued.
    pub(super) fn base(&self, listed: &BTreeSet<u64>) -> Vec<Draft> {
        let mut base = Base {
            max_append: self.table.max_append,
            all_suspended: self.table.all_suspended,
            cut: self.cut,
            files: listed.iter().map(|sequence| self.in_use[sequence].used.clone()).collect(),
        };
        if self.mutants.planted(Mutant::DamageForgotten) {
            base.files.iter_mut().for_each(|file: &mut UsedFile| file.damaged.clear());
        }
        let group_base = |group: &GroupState| {
            let mut base = group.base(self.is_outlined);
            if self.mutants.planted(Mutant::VoteRecycled) {
                base.hard.vote = ReplicaId(0);
            }
            base
        };
        let groups =
            self.table.groups().map(|(id, group)| Draft::new(id, group.append, &Body::Group(group_base(group))));
        let drafts: Vec<Draft> =
            std::iter::once(Draft::new(RaftGroupId(0), 0, &Body::Base(base))).chain(groups).collect();
        test_check!(self.checks, check_base(self, &drafts));
        drafts
    }

    /// The length of the next file. It doubles with each file opened, and falls back to the initial size while the
    /// journal is quiet.
    pub(super) fn next_len(&self) -> u64 {
        let doubled = if self.quiet { 1 } else { 1_u64.checked_shl(self.opened_files).unwrap_or(u64::MAX) };
        let len = self.settings.file_bytes_first.saturating_mul(doubled).min(self.file_bytes());
        len.max(self.len_min)
    }

    /// Starts preparing a file of at least `len` bytes, unless a preparation is in progress or the disk is full.
    pub(super) fn prepare(&mut self, len: u64, ids: &mut FileIds) {
        if self.preparing.is_some() {
            return;
        }
        // Prefer the file that needs the least new space, and then the one that needs the fewest commands.
        let slot = self.free_non_spares().max_by_key(|slot| (slot.len.min(len), slot.allocated, slot.blank));
        if slot.is_none_or(|slot| slot.len < len) {
            // Without this pause, each failed allocation would start the next one at once.
            if self.full && !self.full_retry {
                return;
            }
            self.full_retry = false;
        }
        let slot = slot.unwrap_or_else(|| Slot::new(ids.mint(FileKind::Journal)));
        self.free.remove(&slot);
        self.make_ready(slot, len, false);
    }

    /// Starts preparing `slot`, which the caller has removed from the free list.
    pub(super) fn make_ready(&mut self, slot: Slot, len: u64, spare: bool) {
        let grown = Slot { len: len.max(slot.len), allocated: slot.allocated && slot.len >= len, ..slot };
        self.preparing = Some(Preparing { slot: grown, before: slot.len, spare, tag: None });
    }

    /// Starts shortening a free file.
    pub(super) fn shorten(&mut self, slot: Slot, len: u64) {
        self.free.remove(&slot);
        self.preparing = Some(Preparing { slot: Slot { len, ..slot }, before: slot.len, spare: false, tag: None });
    }

    /// Removes a file that the caller has taken from the free list.
    pub(super) fn remove(&mut self, slot: Slot, out: &mut Vec<(u64, DiskCommand)>) {
        test_check!(self.checks, check_free(self, slot.file));
        let tag = self.tag();
        self.removing.insert(tag);
        self.erasure.on_file_gone(slot.file);
        out.push((tag, DiskCommand::Remove { file: slot.file }));
    }

    /// Issues the next command for the file being prepared: first the allocation, then the wipe.
    pub(super) fn advance_preparation(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        let Some(Preparing { slot, before, tag: None, .. }) = self.preparing else { return };
        let file = slot.file;
        test_check!(self.checks, check_free(self, file));
        let command = if slot.len < before {
            DiskCommand::Truncate { file, len: slot.len }
        } else if !slot.allocated {
            DiskCommand::Allocate { file, len: slot.len }
        } else if !self.space.may_write() {
            return;
        } else {
            let range = self.erasure.wiping().unwrap_or(0..self.settings.sector_bytes.into());
            let zeros = Bytes::from(vec![0; (range.end - range.start) as usize]);
            DiskCommand::Write { file, at: range.start, bytes: vec![zeros], durable: true, cold: false }
        };
        let tag = self.tag();
        self.preparing = self.preparing.map(|preparing| Preparing { tag: Some(tag), ..preparing });
        out.push((tag, command));
    }

    /// Handles the result of a preparation or removal. Returns `None` if `tag` belongs to neither, and `Some(false)` on
    /// a fatal error.
    pub(super) fn on_prepare_done(&mut self, tag: u64, result: &DiskResult, out: &mut Vec<Done>) -> Option<bool> {
        if self.removing.remove(&tag) {
            // Ignore a failed removal. The next start finds the file again.
            return Some(true);
        }
        let preparing = self.preparing.take_if(|preparing| preparing.tag == Some(tag))?;
        let Preparing { slot, before, spare, .. } = preparing;
        let is_erasing = self.erasure.wiping().is_some();
        match result {
            Ok(_) => self.erasure.on_prepared(slot.file),
            Err(_) => self.erasure.pause(),
        }
        match result {
            Ok(_) if slot.len < before => {
                self.free.insert(slot);
                self.full_retry = true;
                Some(true)
            }
            Ok(_) => {
                if slot.allocated && self.in_flight.is_none() {
                    self.space.write_succeeded();
                }
                // The allocation succeeded, so the disk may no longer be full.
                self.full_retry |= !slot.allocated && slot.len > before;
                let ready = Slot { allocated: true, blank: slot.allocated || slot.blank, ..slot };
                // Wiping a spare is deferred until it is used.
                if ready.blank || (spare && self.current.is_some() && !slot.allocated && slot.len > before) {
                    self.free.insert(ready);
                } else {
                    self.preparing = Some(Preparing { slot: ready, before: slot.len, spare, tag: None });
                }
                Some(true)
            }
            // No block waits for this write, so it must not make the journal count as full.
            Err(DiskError::Full) if is_erasing => {
                self.free.insert(slot);
                Some(true)
            }
            // The wipe of the header failed. It is repeated, because recovery would skip new blocks behind the old
            // header.
            Err(DiskError::Full) if slot.allocated && slot.len == before => {
                self.preparing = Some(Preparing { tag: None, ..preparing });
                self.on_write_refused(self.settings.sector_bytes.into(), out);
                Some(true)
            }
            Err(DiskError::Full) if slot.len >= before => {
                (self.full, self.refused) = (true, slot.len - before);
                // The current file is still tracked for relocation, which means that spares are missing. Treat it as a
                // spare.
                self.on_spare |= self.all_relocatable;
                self.free.insert(Slot { len: before, ..slot });
                self.note_shortage();
                if self.current.is_none() && !spare {
                    // Startup can fall back to a smaller file.
                    self.full_retry = true;
                } else {
                    out.push(Done::Full { needed: self.refused });
                }
                Some(true)
            }
            Err(error) => {
                out.push(Done::Failed(format!("failed to prepare {}: {error:?}", slot.file)));
                Some(false)
            }
        }
    }

    /// Accounts for a write, and ends the quiet state once the threshold is reached.
    pub(super) fn wrote(&mut self, bytes: u64) {
        self.bytes_since_sample += bytes;
        self.quiet &= self.bytes_since_sample < self.settings.file_bytes_first;
    }

    pub(in crate::journal) fn sample_write_rate(&mut self) {
        self.quiet = std::mem::take(&mut self.bytes_since_sample) < self.settings.file_bytes_first;
        self.bulk.end_interval(self.settings.file_bytes);
        self.end_space_interval();
        self.dirty = true;
    }

    pub(in crate::journal) fn is_quiet(&self) -> bool {
        if self.mutants.planted(Mutant::JournalNeverRests) {
            return false;
        }
        self.quiet
    }

    /// The number of old files, oldest first, that should be released to meet the file count and size targets.
    pub(super) fn excess_files(&self) -> usize {
        let target = self.settings.files_target as usize;
        let over_target = self.needed().saturating_sub(target).max(self.excess_bulk_files());
        let over_quiet_limit = if self.is_quiet() { self.old_files_above(self.settings.rest_bytes) } else { 0 };
        over_target.max(over_quiet_limit).max(self.excess_for_budget()).max(erasure::excess_files(self))
    }

    /// While the journal is quiet and idle, frees the files without live entries. Then removes all free files except
    /// the spares and, if a rotation is near, the next file. Neither a bulk file nor a journal over its budget waits
    /// for quiet to free a file.
    pub(super) fn reclaim_files(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        let Some(current) = self.current else { return };
        for slot in std::mem::take(&mut self.discarded) {
            self.remove(slot, out);
        }
        // This does not wait for quiet, or each start after damage would leave a busy journal with more files.
        for _ in 0..std::mem::take(&mut self.replaced_files) {
            let Some(slot) = self.free_non_spares().min_by_key(|slot| slot.len) else { break };
            self.free.remove(&slot);
            self.remove(slot, out);
        }
        // The table matches the disk only when no write is pending. Also wait for a second block in the current file,
        // which proves that its base record was synced.
        let used = &self.in_use[&current].used;
        let proven = used.last_block > used.first_block;
        // A write that waits for space may need one of the files.
        let lacks_file = self.awaits_rotation && self.full && self.space.free().is_some();
        if self.in_flight.is_some() || (self.eager > 0 && !lacks_file) || self.preparing.is_some() || !proven {
            return;
        }
        let mut unneeded = self.in_use.keys().filter(|sequence| **sequence != current && !self.table.needs(**sequence));
        if unneeded.any(|sequence| self.is_quiet() || self.is_bulk(*sequence) || lacks_file || self.is_over_budget()) {
            let needed = self.in_use.keys().copied().filter(|it| self.table.needs(*it)).collect_set();
            self.release(&needed);
            self.trim_free_files(out);
        }
        if !self.is_quiet() || lacks_file || self.preparing.is_some() || self.free.len() <= self.spares_wanted() {
            return;
        }
        let mut kept = self.spares();
        if kept.len() < self.spares_wanted() {
            // Keep the free files, so that they can become spares.
            return;
        }
        if self.is_rotation_due() || self.erasure.has_begun() {
            let spares: u64 = kept.iter().map(|slot| slot.len).sum();
            let budget = self.settings.rest_bytes.saturating_sub(self.in_use_bytes() + spares).max(self.next_len());
            let fitting = self.free_non_spares().filter(|slot| slot.len <= budget);
            kept.extend(fitting.max_by_key(|slot| (slot.len, slot.allocated, slot.blank)));
        }
        let kept = kept.into_iter().collect_set();
        for slot in std::mem::replace(&mut self.free, kept.clone()).difference(&kept) {
            self.remove(*slot, out);
        }
    }

    /// Frees the old files that are not in `listed`. The current file's base record must be durable.
    pub(super) fn release(&mut self, listed: &BTreeSet<u64>) {
        let current = self.current.expect("a file is open");
        assert!(self.in_flight.is_none(), "the table is ahead of the disk while a block is in flight");
        let (keep, freed) = std::mem::take(&mut self.in_use)
            .into_iter()
            .partition(|(sequence, _)| *sequence == current || listed.contains(sequence));
        self.in_use = keep;
        test_assert!(
            self.checks,
            self.table.sequences().all(|sequence| self.in_use.contains_key(&sequence)),
            "a file is released only after its last live entry"
        );
        // Segments refer to the entries in a bulk file, so recycling it would overwrite committed batches.
        let (bulk, recycled): (Vec<_>, Vec<_>) = BTreeMap::into_values(freed)
            .partition(|file: &InUse| file.used.file.is_bulk() && !self.mutants.planted(Mutant::BulkFileRecycled));
        for InUse { used, len } in bulk {
            self.erasure.on_file_gone(used.file);
            self.bulk.release(used.file, len);
        }
        // Files from earlier incarnations are allocated again before they are reused.
        let allocated = |used: &UsedFile| used.boot == self.identity.boot;
        let slots = recycled.into_iter().map(|InUse { used, len }| Slot {
            file: used.file,
            len,
            allocated: allocated(&used),
            blank: false,
        });
        // Length zero means that the file was missing at startup.
        for slot in slots.filter(|slot| slot.len > 0) {
            // A file from before the damage may have the last copy of a batch.
            if self.kept.covers(slot.file) {
                self.kept.files.push(slot.file);
            } else {
                self.free.insert(slot);
            }
        }
        self.discarded.extend(self.pinned.iter().filter(|slot| self.kept.covers(slot.file)));
        self.pinned.retain(|slot| !self.kept.covers(slot.file));
        if !self.full {
            self.replaced_files += self.pinned.len().min(1 + SPARES);
        }
        self.free.append(&mut self.pinned);
        self.cut = None;
        self.opened = Some(current);
    }
}

/// Asserts that recovery would rebuild the table from the frames of a base record.
fn check_base(writer: &Writer, drafts: &[Draft]) {
    let table = &writer.table;
    assert!(drafts.len() == table.groups().len() + 1, "older files are reused, so a base record has every group");
    for draft in drafts {
        let mut gather = Gather::new();
        draft.put(&mut gather, writer.salt, Stamp { sequence: 0, boot: 0, block: 0 });
        let parsed = frame::parse(&gather.finish().concat().into(), 0, writer.salt);
        let (frame, _) = parsed.expect("the journal can read its own base record");
        match (&frame.body, table.get(frame.group)) {
            (Body::Base(base), _) => {
                assert!(base.max_append == table.max_append, "a new group must not reuse an append number");
                assert!(base.all_suspended == table.all_suspended, "a suspension outlasts the damaged file");
                for used in &base.files {
                    assert!(*used == writer.in_use[&used.sequence].used, "a base record keeps the end of each file");
                }
            }
            (Body::Group(base), Some(group)) => {
                assert!(base.hard == group.hard, "a base record restores the term, the vote and the commit index");
                assert!(base.mark == group.mark, "a base record restores the checkpoint record");
                assert!(base.suspended == group.suspended, "a base record restores the suspension of a group");
                assert!(frame.append == group.append, "the later frames of a group continue its append numbers");
                let last = group.runs().next_back().map(|run| Run { is_missing: false, ..*run });
                assert!(base.runs.last() == last.as_ref(), "a base record locates the live entries");
            }
            _ => panic!("a base record has only the frames of the table"),
        }
    }
}

/// Asserts that a file may be wiped, resized or removed.
fn check_free(writer: &Writer, file: FileId) {
    assert!(!writer.uses(file), "recovery reads every file that the last base record lists");
    assert!(!file.is_bulk(), "segments keep referring to a bulk file after its release");
    for slot in &writer.pinned {
        assert!(slot.file != file, "a file may hold the proof of damage until the suspension is durable");
    }
}
