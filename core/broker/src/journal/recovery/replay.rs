//! Replays frames into the group table, and decides what damage means for each group.
//!
//! A group is recovered with its exact Raft state, or suspended. An entry that cannot be found becomes a hole if an
//! outline has its term, and otherwise suspends its group.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Head, Recovery};
use crate::collections::CollectTree;
use crate::id::FileId;
use crate::journal::base::UsedFile;
use crate::journal::classify::{Classification, FileEnd, Piece, classify};
use crate::journal::deferred::Deferred;
use crate::journal::frame::{Body, Frame, Stamp};
use crate::journal::writer::{InUse, Relocatable, Slot, Start, Writer, sparse_files};
use crate::journal::{Cut, Damage, Recovered, RecoveredGroup, ReleasedFile};
use crate::mutants::Mutant;

impl Recovery {
    /// Replays the head. Suspends all groups if a newer file was lost.
    pub(super) fn replay(&mut self) {
        let newest = self.head.as_ref().map_or(0, |head| head.header.sequence);
        if let Some(head) = self.head.take() {
            self.replay_head(head);
        }
        // The file at the watermark was durable, so it cannot be dismissed as a torn write.
        if !self.lost_bases.contains(&self.expected) {
            self.lost_bases.push(self.expected);
        }
        // The next file must be above the watermark, or the next start would report the same loss again.
        self.evidence.sequence = self.evidence.sequence.max(self.expected);
        // A lost file that is newer than the head may have held a vote of any group. An older one matters only for its
        // live entries, because the head's base record repeats everything else.
        for sequence in std::mem::take(&mut self.lost_bases).into_iter().filter(|sequence| *sequence > newest) {
            self.table.suspend_all();
            self.damages.push(Damage { sequence, at: 0, first_block: 0, last_block: 0, groups: None });
        }
    }

    /// Replays the head, and records which files are in use.
    fn replay_head(&mut self, head: Head) {
        let Head { header, file, bytes, unreadable, older } = head;
        let stamp = Stamp { sequence: header.sequence, boot: header.boot, block: header.first_block };
        let file_end = FileEnd::Open { proven: self.evidence.proven(header.boot) };
        let (start, damages_before) = ((header.sector_bytes as usize, stamp), self.damages.len());
        let mut unknown_suspended = false;
        let Classification { end, last_block, torn, highest_block, highest_append } =
            classify(&bytes, &unreadable, start, self.salt, file_end, self.mutants, |piece| {
                self.replay_piece(piece, stamp, &mut unknown_suspended);
            });
        self.evidence.add(Stamp { block: highest_block, ..stamp }, highest_append);
        let damaged = self.damages[damages_before..].iter().map(|it| (it.first_block, it.last_block)).collect();
        if self.files.get(&file).copied().unwrap_or(0) < header.len {
            // The file is shorter than its allocated length, so an unknown number of blocks is missing.
            let (first_block, last_block) = (last_block + 1, last_block + 1);
            self.table.suspend_all();
            self.damages.push(Damage {
                sequence: header.sequence,
                at: end as u64,
                first_block,
                last_block,
                groups: None,
            });
        }
        self.cut = torn.map(|block| Cut { sequence: header.sequence, block, at: end as u64 });
        let used = UsedFile {
            sequence: header.sequence,
            file,
            boot: header.boot,
            start: u64::from(header.sector_bytes),
            end: end as u64,
            first_block: header.first_block,
            last_block,
            damaged,
        };
        for used in older.iter().chain([&used]) {
            let len = self.files.get(&used.file).copied();
            if len.is_none() && !self.table.needs(used.sequence) && used.sequence != header.sequence {
                // The file was removed after its last live entry was released.
                continue;
            }
            let len = len.unwrap_or(0);
            self.in_use.insert(used.sequence, InUse { used: used.clone(), len });
        }
        // Only now is it known which entries are live. The damage in this file has been handled already.
        self.entries.load(&used, &bytes, &self.table, &mut self.bulk, self.salt, self.mutants);
        self.head = Some(Head { header, file, bytes: Bytes::new(), unreadable, older });
    }

    /// Replays a block of the head or its outline, or suspends the groups of lost blocks. `unknown_suspended` is set once
    /// there is damage whose groups are unknown.
    fn replay_piece(&mut self, piece: Piece, stamp: Stamp, unknown_suspended: &mut bool) {
        match piece {
            Piece::Block(.., frames) | Piece::Outlined(frames) => {
                frames.into_iter().for_each(|frame| self.replay_frame(frame, *unknown_suspended))
            }
            Piece::Damage(damage, _) => {
                // The block number must not be reused, even if no trace of the block is left.
                let block = damage.last_block;
                self.evidence.add(Stamp { block, ..stamp }, 0);
                self.damages.push(damage);
            }
            // The lost frames may have held a vote or an acknowledged entry. A replica that continued without them
            // could vote twice in a term, or help to elect a leader that lacks a committed entry.
            Piece::Lost(Some(groups)) => groups.iter().for_each(|group| self.table.suspend(*group)),
            Piece::Lost(None) => {
                *unknown_suspended = true;
                self.table.suspend_all();
            }
        }
    }

    fn replay_frame(&mut self, frame: Frame, unknown_suspended: bool) {
        let Frame { stamp, group, append, body } = frame;
        self.evidence.add(stamp, append);
        let sequence = stamp.sequence;
        // A group that first appears after such damage may have voted in the lost blocks.
        let is_write = matches!(
            body,
            Body::Append { .. } | Body::Hard(_) | Body::Mark(_) | Body::Install(_) | Body::Resume(_) | Body::Rewrite(_)
        );
        if unknown_suspended && is_write && self.table.get(group).is_none() {
            self.table.suspend(group);
        }
        let outcome = match body {
            Body::Base(_) | Body::Directory(_) | Body::Outline(_) => Ok(()),
            Body::Group(base) => self.table.restore(group, append, base),
            Body::LiftSuspension(suspended) => {
                // This frame lifts only the suspension that was known when it was written, not one from new damage
                // before it.
                self.table.all_suspended = unknown_suspended;
                suspended.into_iter().for_each(|group| self.table.suspend(group));
                Ok(())
            }
            Body::Forget => {
                self.table.forget(group, append);
                Ok(())
            }
            Body::Append { truncate_from, hard, entries } => {
                self.table.append(group, append, truncate_from, hard, &entries, sequence)
            }
            Body::Hard(hard) => self.table.hard(group, append, hard),
            Body::Mark(mark) => self.table.mark(group, append, mark),
            Body::Install(mark) => self.table.install(group, append, mark),
            Body::Resume(mark) => self.table.resume(group, append, mark),
            Body::Rewrite(entries) => {
                if let Some((first, last)) = entries.first().zip(entries.last()) {
                    if self.mutants.planted(Mutant::RewriteTruncates) {
                        self.table.truncate(group, last.index.next());
                    }
                    self.table.rewrite(group, append, first.index, last.index, sequence);
                }
                Ok(())
            }
        };
        // A valid frame that does not fit the earlier ones shows that the group's state is not what the writer had.
        if outcome.is_err() {
            self.table.suspend(group);
        }
    }

    /// Loads the live entries from an older file.
    pub(super) fn read_older(&mut self, file: FileId, bytes: &Bytes) {
        let Some(used) = self.older(file).cloned() else { return };
        for damage in self.entries.load(&used, bytes, &self.table, &mut self.bulk, self.salt, self.mutants) {
            self.report_older(damage, &used);
        }
    }

    /// Reports damage in an older file once. It harms only the live entries in it, because the head's base record
    /// repeats everything else.
    fn report_older(&mut self, damage: Damage, used: &UsedFile) {
        let range = (damage.first_block, damage.last_block);
        if used.damaged.iter().any(|(first, last)| *first <= range.0 && range.1 <= *last) {
            return;
        }
        if let Some(file) = self.in_use.get_mut(&used.sequence) {
            file.used.damaged.push(range);
        }
        self.damages.push(damage);
    }

    pub(super) fn finish(&mut self) -> (Writer, Recovered, Deferred) {
        self.report_missing_files();
        let mut holes = self.entries.outline_missing(&mut self.table);
        let suspended = self.table.groups().filter(|(_, group)| group.suspended).map(|(id, _)| id).collect_set();
        holes.retain(|group| !suspended.contains(group));
        self.table.max_append = self.table.max_append.max(self.evidence.append);
        // Until a second block proves the head's base record, a later recovery could take damage to it for a torn
        // write, and would need the older files again.
        if self.damages.is_empty()
            && let Some(Head { header, .. }) = &self.head
            && self.evidence.proven(header.boot) >= header.first_block
        {
            // Free the listed files that no longer hold live entries, so that the writer can use one as its next file.
            self.in_use.retain(|sequence, _| *sequence == header.sequence || self.table.needs(*sequence));
        }
        let relocatable = self.relocatable();
        let (mut entries, deferred) = self.entries.finish(&self.table, self.salt);
        let all_suspended = self.table.all_suspended;
        let mut recovered = Recovered { holes, suspended, all_suspended, cut: self.cut, ..Recovered::default() };
        for (id, group) in self.table.groups() {
            let entries = entries.remove(&id).unwrap_or_default();
            let groups = if group.suspended { &mut recovered.remains } else { &mut recovered.groups };
            groups.insert(id, RecoveredGroup { hard: group.hard, mark: group.mark.clone(), entries });
        }
        self.choose_kept_files(&recovered);
        recovered.keeps_files_before = self.kept.boot;
        let mut bulk = std::mem::take(&mut self.bulk);
        // A released bulk file may lose any range that no segment refers to yet, so it must gain no references.
        bulk.locations.retain(|_, (_, range)| self.is_used(range.file));
        let released = self.files.iter().filter(|(file, _)| file.is_bulk() && !self.is_used(**file));
        bulk.released = released.map(|(&file, &len)| ReleasedFile { file, len, copies: None }).collect();
        let slots = self.recycled_files().filter(|(file, _)| !self.is_used(*file) && !self.kept.files.contains(file));
        let slots = slots.map(|(file, len)| Slot { file, len, allocated: false, blank: false }).collect_set();
        let slots = if self.mutants.planted(Mutant::FreeFilesUnused) { BTreeSet::new() } else { slots };
        // After damage, keep all files until the suspension is durable: they may hold the proof that it was not a torn
        // write.
        let (free, pinned) = if self.damages.is_empty() { (slots, BTreeSet::new()) } else { (BTreeSet::new(), slots) };
        let writer = Writer::new(Start {
            settings: self.settings,
            identity: self.identity,
            table: std::mem::take(&mut self.table),
            in_use: std::mem::take(&mut self.in_use),
            cut: self.cut,
            free,
            pinned,
            next_sequence: self.evidence.sequence.saturating_add(1),
            next_block: self.evidence.blocks.values().max().map_or(1, |block| block.saturating_add(1)),
            next_tag: self.next_tag,
            bulk,
            relocatable,
            kept: std::mem::take(&mut self.kept),
            is_outlined: self.is_outlined,
        });
        (writer, recovered, deferred)
    }

    /// Reports each needed file that does not exist, once.
    fn report_missing_files(&mut self) {
        for InUse { used, .. } in self.in_use.values_mut().filter(|it| !self.files.contains_key(&it.used.file)) {
            let blocks = (used.first_block, used.last_block);
            if !used.damaged.contains(&blocks) {
                used.damaged.push(blocks);
                let groups = Some(self.table.groups_in(used.sequence).collect_set());
                self.damages.push(Damage { sequence: used.sequence, at: 0, first_block: 0, last_block: 0, groups });
            }
        }
    }

    /// Decides which unused files may hold the last copy of an entry.
    fn choose_kept_files(&mut self, recovered: &Recovered) {
        let is_harmed = recovered.all_suspended || !recovered.suspended.is_empty() || !recovered.holes.is_empty();
        // Damage that an earlier start has found does not move the boundary, or each restart would keep more files.
        let is_new = is_harmed && (!self.damages.is_empty() || self.kept.boot == 0);
        let is_listed = |file: FileId| self.head.iter().flat_map(|head| &head.older).any(|used| used.file == file);
        // After the loss of a base record, it is unknown which files were free.
        let may_be_needed = |file: FileId| recovered.all_suspended || is_listed(file);
        let unused = self.recycled_files().map(|(file, _)| file).filter(|file| !self.is_used(*file));
        self.kept.files = unused.filter(|file| self.kept.covers(*file) || (is_new && may_be_needed(*file))).collect();
        if is_new {
            self.kept.boot = self.identity.boot;
        }
    }

    fn is_used(&self, file: FileId) -> bool {
        self.in_use.values().any(|in_use| in_use.used.file == file)
    }

    /// Returns the entries to relocate at startup: those in recycled files that have few live entries.
    fn relocatable(&self) -> Vec<Relocatable> {
        let free = self.recycled_files().filter(|(file, _)| !self.is_used(*file)).map(|(_, len)| len);
        let mut live_bytes = self.entries.loaded_files(&self.table);
        // A released bulk file cannot serve as a spare. Its entries would only take the space that a spare has for
        // elections, until the next start could no longer relocate them.
        live_bytes.retain(|sequence, _| !self.in_use[sequence].used.file.is_bulk());
        let sparse_files = sparse_files(live_bytes, free.max().unwrap_or(0));
        let runs = self.entries.loaded_runs(&self.table).filter(|(_, run, _)| sparse_files.contains(&run.sequence));
        runs.map(|(group, run, entries)| Relocatable { group, append: run.append, entries: entries.to_vec() }).collect()
    }
}
