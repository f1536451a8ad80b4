//! The journal writer: queues appends, batches them into blocks, and rotates and recycles files.
//!
//! At most one block is in flight, and every file starts with a base record.

mod bulk;
mod check;
pub(super) mod erasure;
mod files;
pub(super) mod kept;
mod preallocated;
mod rotate;
mod shares;
mod space;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::base::UsedFile;
use super::block::{BlockDraft, FileHeader, block_bytes_bound};
use super::entries::ENTRY_HEADER_BYTES;
use super::frame::{Body, Draft, FRAME_ALIGN, FRAME_HEADER_BYTES, Salt, Stamp, payload_crc};
use super::gather::{Gather, round_up};
use super::table::Table;
use super::{Cut, DataCrcs, Done, Entry, HardState, Identity, Location, Mark, Settings, Ticket};
use crate::collections::{CollectTree, SharedSort};
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::{FileIds, Index, RaftGroupId, ReplicaId};
use crate::mutants::{Mutant, Mutants};

pub(super) use bulk::Bulk;
pub(super) use check::check_recovered;
use erasure::Erasure;
use files::Preparing;
pub(super) use files::{InUse, Slot};
pub(super) use kept::Kept;
pub(super) use rotate::{Relocatable, relocation_limit, rewritten_bytes, sparse_files};
pub(super) use shares::Shares;
use space::Space;

#[derive(Debug)]
struct Item {
    ticket: Ticket,
    group: RaftGroupId,
    body: Body,
    lazy: bool,
    /// An upper bound on the size of the item's frames.
    bytes: u64,
    payload_crc: Option<u32>,
}

#[derive(Debug)]
struct InFlight {
    /// `None` while the write waits to be repeated, because it found the disk full.
    tag: Option<u64>,
    write: DiskCommand,
    bytes: u64,
    durable: Ticket,
    /// If the block starts a file, the older files that its base record lists.
    listed: Option<BTreeSet<u64>>,
    /// The large entries of a block in a bulk file.
    locations: Vec<Location>,
}

/// The state of the journal after recovery.
///
/// Invariants:
/// - At most one block is in flight.
/// - Every live entry is stored in a file in use, or is still queued.
/// - No file is both free and in use.
#[derive(Debug)]
pub(super) struct Writer {
    settings: Settings,
    identity: Identity,
    salt: Salt,
    table: Table,
    in_use: BTreeMap<u64, InUse>,
    /// The sequence number of the file being written. `None` until the first base record has been issued.
    current: Option<u64>,
    cut: Option<Cut>,
    free: BTreeSet<Slot>,
    /// Files that become free once the next base record is durable.
    pinned: BTreeSet<Slot>,
    /// The number of free files to remove, because the start has created others while they were pinned.
    replaced_files: usize,
    /// The newest file of this incarnation whose base record is durable.
    opened: Option<u64>,
    next_sequence: u64,
    next_block: u64,
    next_tag: u64,
    queue: VecDeque<Item>,
    /// The absolute position of the queue's first item, that is, the number of items dequeued so far.
    queue_start: u64,
    /// For each group whose last queued item is a lazy hard state, the absolute position of that item.
    lazy_at: BTreeMap<RaftGroupId, u64>,
    /// The number of queued items that are not lazy.
    eager: usize,
    /// The sum of the queued items' sizes.
    queued_bytes: u64,
    last_ticket: Ticket,
    durable: Ticket,
    sealed: bool,
    seal_wanted: bool,
    in_flight: Option<InFlight>,
    preparing: Option<Preparing>,
    bulk: Bulk,
    space: Space,
    erasure: Erasure,
    kept: Kept,
    /// The files that were free when damage was found. They are removed, because a later start could not tell them from
    /// the kept ones.
    discarded: Vec<Slot>,
    /// Whether the feature level allows outlines.
    pub(super) is_outlined: bool,
    /// The outline of the last block, which the next block of the same file carries.
    outline: Option<Draft>,
    /// The file that was current when the owner began to stop.
    closing: Option<u64>,
    /// The number of files that this incarnation has opened, not counting bulk files.
    opened_files: u32,
    /// Bytes written since the write rate was last sampled.
    bytes_since_sample: u64,
    /// The file length that the base record and relocated entries needed at the last rotation attempt.
    len_min: u64,
    /// Whether the write rate was low at the last sample, and has stayed low.
    quiet: bool,
    /// Tags of the removals in flight.
    removing: BTreeSet<u64>,
    /// Whether an allocation failed and the space is still needed.
    full: bool,
    full_retry: bool,
    /// The size of the last allocation that failed.
    refused: u64,
    /// Whether the current file is a spare.
    on_spare: bool,
    /// The entries to relocate at the next rotation. `all_relocatable` is true if they include every live entry of the
    /// current file, which is tracked while that file is or may become a spare.
    relocatable: Vec<Relocatable>,
    all_relocatable: bool,
    /// The estimated size of one group in a base record, excluding runs: the last average plus 25%.
    group_bytes: u64,
    /// Whether a write is waiting for the next file.
    awaits_rotation: bool,
    /// Whether the state has changed since `commands` last had nothing to issue.
    dirty: bool,
    pub(super) mutants: Mutants,
    /// Whether the assertions for tests are on.
    pub(super) checks: bool,
}

/// The writer's initial state, produced by recovery.
pub(super) struct Start {
    pub(super) settings: Settings,
    pub(super) identity: Identity,
    pub(super) table: Table,
    pub(super) in_use: BTreeMap<u64, InUse>,
    pub(super) cut: Option<Cut>,
    pub(super) free: BTreeSet<Slot>,
    pub(super) pinned: BTreeSet<Slot>,
    pub(super) next_sequence: u64,
    pub(super) next_block: u64,
    pub(super) next_tag: u64,
    pub(super) bulk: Bulk,
    /// Live entries of old files, to be relocated with the first base record.
    pub(super) relocatable: Vec<Relocatable>,
    pub(super) kept: Kept,
    pub(super) is_outlined: bool,
}

/// Size of a checkpoint record, excluding its body.
const MARK_HEADER_BYTES: u64 = 20;
/// The CRC of an append of this size is computed when it is queued, so that the disk does not wait for it between
/// blocks.
const EARLY_CRC_BYTES_MIN: u64 = 8 * 1024;

fn entries_bytes(entries: &[Entry], each: u64) -> u64 {
    let payload: u64 = entries.iter().map(|entry| (entry.context.len() + entry.data.len()) as u64).sum();
    payload + each * entries.len() as u64
}

impl Writer {
    pub(super) fn new(start: Start) -> Self {
        let Start { settings, identity, table, in_use, cut, free, pinned, relocatable, kept, .. } = start;
        let salt = Salt::of(&identity);
        let unused = free.iter().chain(&pinned).map(|slot| (slot.file, slot.len));
        let files = in_use.values().map(|file| (file.used.file, file.len)).chain(unused);
        let erasure = Erasure::new(files.filter(|(file, _)| !kept.covers(*file)));
        Self {
            settings,
            identity,
            salt,
            table,
            in_use,
            current: None,
            cut,
            free,
            pinned,
            replaced_files: 0,
            opened: None,
            next_sequence: start.next_sequence,
            next_block: start.next_block,
            next_tag: start.next_tag,
            queue: VecDeque::new(),
            queue_start: 0,
            lazy_at: BTreeMap::new(),
            eager: 0,
            queued_bytes: 0,
            last_ticket: Ticket(0),
            durable: Ticket(0),
            sealed: false,
            seal_wanted: false,
            in_flight: None,
            preparing: None,
            bulk: start.bulk,
            space: Space::default(),
            erasure,
            kept,
            discarded: Vec::new(),
            is_outlined: start.is_outlined,
            outline: None,
            closing: None,
            opened_files: 0,
            bytes_since_sample: 0,
            len_min: 0,
            quiet: false,
            removing: BTreeSet::new(),
            full: false,
            full_retry: false,
            refused: 0,
            on_spare: false,
            relocatable,
            all_relocatable: false,
            group_bytes: 0,
            awaits_rotation: false,
            dirty: true,
            mutants: Mutants::default(),
            checks: false,
        }
    }

    fn enqueue(&mut self, group: RaftGroupId, body: Body, lazy: bool, payload: u64) -> Ticket {
        self.last_ticket.0 += 1;
        (self.full_retry, self.dirty) = (true, true);
        self.erasure.has_dropped_entries |=
            matches!(body, Body::Forget | Body::Install(_) | Body::Append { truncate_from: Some(_), .. });
        if lazy {
            if let Some(at) = self.lazy_at.get(&group) {
                // Overwrite the group's queued lazy hard state. This cannot reorder its items, and does not delay the
                // write.
                self.queue[(at - self.queue_start) as usize].body = body;
                return self.last_ticket;
            }
            self.lazy_at.insert(group, self.queue_start + self.queue.len() as u64);
        } else {
            // A later lazy hard state must queue behind this item, or it would be stored before the term or the entries
            // that it refers to.
            self.lazy_at.remove(&group);
            self.eager += 1;
        }
        let bytes = round_up(FRAME_HEADER_BYTES + payload, FRAME_ALIGN);
        self.queued_bytes += bytes;
        self.queue.push_back(Item { ticket: self.last_ticket, group, body, lazy, bytes, payload_crc: None });
        self.last_ticket
    }

    pub(super) fn append(
        &mut self,
        group: RaftGroupId,
        entries: Vec<Entry>,
        truncate_from: Option<Index>,
        hard: Option<HardState>,
        known: &DataCrcs,
    ) -> Ticket {
        let contiguous = entries.windows(2).all(|pair| pair[0].index.next() == pair[1].index);
        assert!(contiguous, "group {group}: appended entries must be contiguous");
        let payload = 8 + 24 + 4 + entries_bytes(&entries, ENTRY_HEADER_BYTES);
        let crc = (payload >= EARLY_CRC_BYTES_MIN || !known.is_empty()).then(|| payload_crc(&entries, known));
        test_assert!(
            self.checks,
            known.is_empty() || crc == Some(payload_crc(&entries, &DataCrcs::new())),
            "recovery takes a frame with a wrong checksum for a torn write"
        );
        let ticket = self.enqueue(group, Body::Append { truncate_from, hard, entries }, false, payload);
        self.queue.back_mut().expect("the append is queued").payload_crc = crc;
        ticket
    }

    pub(super) fn hard_state(&mut self, group: RaftGroupId, hard: HardState, lazily: bool) -> Ticket {
        self.enqueue(group, Body::Hard(hard), lazily, 24)
    }

    pub(super) fn mark(&mut self, group: RaftGroupId, mark: Mark) -> Ticket {
        let payload = MARK_HEADER_BYTES + mark.body.len() as u64;
        self.enqueue(group, Body::Mark(mark), false, payload)
    }

    pub(super) fn install(&mut self, group: RaftGroupId, mark: Mark) -> Ticket {
        let payload = MARK_HEADER_BYTES + mark.body.len() as u64;
        self.enqueue(group, Body::Install(mark), false, payload)
    }

    pub(super) fn rewrite(&mut self, group: RaftGroupId, mut entries: Vec<Entry>) -> Ticket {
        // Relocating a hole would release the file that may still have its data, and the next start would not look
        // there.
        entries.retain(|entry| !entry.is_hole());
        // In the worst case each entry needs its own frame.
        let payload = entries_bytes(&entries, FRAME_HEADER_BYTES + FRAME_ALIGN + 4 + ENTRY_HEADER_BYTES);
        self.enqueue(group, Body::Rewrite(entries), false, payload)
    }

    pub(super) fn forget(&mut self, group: RaftGroupId) -> Ticket {
        self.shares().keep_contiguous(group, false);
        self.enqueue(group, Body::Forget, false, 0)
    }

    pub(super) fn lift_suspension(&mut self, suspended: Vec<RaftGroupId>) -> Ticket {
        let bytes = 8 * suspended.len() as u64;
        self.enqueue(RaftGroupId(0), Body::LiftSuspension(suspended), false, bytes)
    }

    pub(super) fn seal(&mut self) {
        self.dirty = true;
        // An empty block has nothing to protect, so sealing it again would only keep an idle disk writing.
        self.seal_wanted = !self.sealed || self.mutants.planted(Mutant::SealsAgain);
    }

    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    pub(super) fn durable(&self) -> Ticket {
        self.durable
    }

    /// Whether the first base record is durable.
    pub(super) fn is_open(&self) -> bool {
        self.opened.is_some()
    }

    pub(super) fn has_begun(&self) -> bool {
        self.current.is_some() && (self.is_open() || !self.space.write_failed)
    }

    pub(super) fn opened(&self) -> Option<u64> {
        self.opened
    }

    pub(super) fn is_idle_unsealed(&self) -> bool {
        let sealed = if self.mutants.planted(Mutant::SealsAgain) { false } else { self.sealed };
        self.is_open() && self.in_flight.is_none() && self.eager == 0 && !sealed && !self.seal_wanted
    }

    /// For checks: implements `Journal::is_stalled`.
    pub(super) fn is_stalled(&self) -> bool {
        let wanted = self.eager > 0 || self.seal_wanted || self.current.is_none();
        wanted && self.in_flight.is_none() && self.preparing.is_none() && !self.bulk.is_allocating() && !self.full
    }

    pub(super) fn needed(&self) -> usize {
        self.table.sequences().len() + usize::from(self.current.is_none_or(|current| !self.table.needs(current)))
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused
    }

    pub(super) fn groups_pinning_oldest(&self) -> Vec<RaftGroupId> {
        let excess_files = self.excess_files();
        if excess_files == 0 {
            return Vec::new();
        }
        let old = self.table.sequences().filter(|sequence| Some(*sequence) != self.current);
        let groups = old.take(excess_files).flat_map(|sequence| self.table.groups_in(sequence)).collect_set();
        groups.into_iter().collect()
    }

    pub(super) fn pressure(&self) -> bool {
        let files_max = self.settings.files_max as usize;
        // Besides the needed files, one must be available for the next rotation.
        self.is_full() || self.needed() + 1 >= files_max.max(3) || self.is_overcommitted()
    }

    fn tag(&mut self) -> u64 {
        self.next_tag += 1;
        self.next_tag
    }

    pub(super) fn commands(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        if !std::mem::take(&mut self.dirty) {
            return;
        }
        let before = out.len();
        self.repeat_write(out);
        erasure::between_blocks(self, out);
        self.trim_free_files(out);
        if self.in_flight.is_none() {
            self.rotate_early(ids, out);
        }
        let due = self.eager > 0 || self.seal_wanted || self.current.is_none();
        if self.in_flight.is_none() && due {
            self.write(ids, out);
        }
        self.reclaim_files(out);
        self.prepare_bulk(ids, out);
        self.prepare_ahead(ids);
        erasure::wipe_free_file(self, out);
        self.advance_preparation(out);
        self.dirty = out.len() > before;
    }

    /// Returns how many queued items fit in `bytes_max`, and an upper bound on their size. The first item is always
    /// included.
    fn choose(&self, bytes_max: u64) -> (usize, u64) {
        let mut bytes = 0;
        let mut items = 0;
        for item in &self.queue {
            if items > 0 && bytes + item.bytes > bytes_max {
                break;
            }
            bytes += item.bytes;
            items += 1;
        }
        (items, bytes)
    }

    fn write(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        let sector = self.settings.sector_bytes;
        let (items, bytes) = self.choose(self.block_bytes_max());
        let fitting = |frames: u64| {
            let bound = block_bytes_bound(frames, items as u64, sector);
            self.current.filter(|sequence| self.in_use[sequence].used.end + bound <= self.in_use[sequence].len)
        };
        let mut fits = fitting(bytes + self.outline.as_ref().map_or(0, Draft::bytes));
        // On a full disk, an outline must not take the space that an election needs.
        if fits.is_none() && self.is_full() {
            fits = fitting(bytes);
            self.outline = None;
        }
        if fits.is_none_or(|current| !self.is_bulk(current)) && self.rotate_to_bulk(items, bytes, out) {
            return;
        }
        if let Some(current) = fits {
            let drafts = self.take(items, current);
            return self.put(drafts, None, out);
        }
        if !self.bulk.is_allocating() {
            self.rotate(items, bytes, ids, out);
        }
        self.awaits_rotation = self.in_flight.is_none();
    }

    /// Dequeues `items` items, applies them to the table, and encodes them as frames for file `sequence`.
    fn take(&mut self, items: usize, sequence: u64) -> Vec<Draft> {
        let mut drafts = Vec::with_capacity(items + 1);
        for _ in 0..items {
            let item @ Item { group, lazy, .. } = self.queue.pop_front().expect("the chosen items are queued");
            if self.lazy_at.get(&group) == Some(&self.queue_start) {
                self.lazy_at.remove(&group);
            }
            self.queue_start += 1;
            self.eager -= usize::from(!lazy);
            self.queued_bytes -= item.bytes;
            if let Body::Append { .. } | Body::Rewrite(_) = item.body {
                self.erasure.on_append(item.ticket);
            }
            self.encode_item(item, sequence, &mut drafts);
        }
        // A group's large entries take fewer operations to read if they are adjacent.
        if drafts.iter().any(|draft| !draft.large.is_empty()) {
            let runs = drafts.chunk_by_mut(|first, second| first.is_movable && second.is_movable);
            runs.for_each(|run| run.shared_sort_by_key(|draft| draft.group));
        }
        drafts
    }

    fn encode_item(&mut self, item: Item, sequence: u64, drafts: &mut Vec<Draft>) {
        let Item { group, mut body, bytes, payload_crc, .. } = item;
        let known = self.table.get(group);
        test_check!(self.checks, check::check_item(group, known, &body));
        let suspended = known.is_some_and(|group| group.suspended);
        // Only a forced recovery takes a checkpoint beyond the log of a suspended group.
        if let Body::Mark(mark) | Body::Install(mark) = &body
            && known.is_some_and(|group| group.suspended && mark.applied > group.last())
        {
            body = Body::Resume(mark.clone());
        }
        // The first append number of a new group must exceed those of all frames before it.
        let is_movable = known.is_some() && matches!(body, Body::Append { .. } | Body::Hard(_));
        let append = self.table.next_append(group);
        let fits = match &body {
            Body::Rewrite(entries) => return self.encode_rewrite(group, entries, sequence, drafts),
            Body::LiftSuspension(suspended) => {
                self.table.all_suspended = self.mutants.planted(Mutant::SuspendedForEver);
                suspended.iter().for_each(|group| self.table.suspend(*group));
                drafts.push(Draft::new(group, 0, &body));
                return;
            }
            Body::Forget => {
                self.table.forget(group, append);
                Ok(())
            }
            // The replica may have forgotten a vote or an acknowledgement, so it must never give another.
            Body::Append { .. } | Body::Hard(HardState { vote: ReplicaId(1..), .. }) if suspended => {
                Err("cannot write to a suspended group; forget it first")
            }
            Body::Append { truncate_from, hard, entries } => {
                self.track_relocatable(group, append, entries);
                self.table.append(group, append, *truncate_from, *hard, entries, sequence)
            }
            Body::Hard(hard) => self.table.hard(group, append, *hard),
            Body::Mark(mark) => self.table.mark(group, append, mark.clone()),
            Body::Install(mark) => self.table.install(group, append, mark.clone()),
            Body::Resume(mark) => self.table.resume(group, append, mark.clone()),
            Body::Directory(_) | Body::Base(_) | Body::Group(_) | Body::Outline(_) => {
                unreachable!("these frames are never queued")
            }
        };
        if let Err(inconsistency) = fits {
            panic!("group {group}: {inconsistency}");
        }
        let mut draft = Draft::new(group, append, &body);
        assert!(draft.bytes() <= bytes, "a file is chosen by the sizes that its items were queued with");
        draft.payload_crc = payload_crc;
        draft.is_movable = is_movable;
        if let Body::Append { entries, .. } = &body
            && let Some(bytes_min) = self.bulk.count_append(group, entries, self.settings.file_bytes)
        {
            draft.find_large(entries, bytes_min);
        }
        drafts.push(draft);
    }

    /// Encodes relocated entries. They keep their append numbers, so each consecutive run from one append becomes one
    /// frame.
    fn encode_rewrite(&mut self, group: RaftGroupId, entries: &[Entry], sequence: u64, drafts: &mut Vec<Draft>) {
        let live = |entry: &Entry| Some(self.table.get(group)?.run_of(entry.index)?.append);
        let mut frames: Vec<(u64, Vec<Entry>)> = Vec::new();
        for entry in entries {
            // A checkpoint or a truncation may have released the entry while the relocation was queued.
            let Some(append) = live(entry) else { continue };
            match frames.last_mut() {
                Some((last, run)) if *last == append && run.last().is_some_and(|e| e.index.next() == entry.index) => {
                    run.push(entry.clone());
                }
                Some(_) | None => frames.push((append, vec![entry.clone()])),
            }
        }
        for (append, run) in frames {
            self.table.rewrite(group, append, run[0].index, run[run.len() - 1].index, sequence);
            self.track_relocatable(group, append, &run);
            drafts.push(Draft::new(group, append, &Body::Rewrite(run)));
        }
        test_check!(self.checks, self.table.check());
    }

    /// Issues the write of one block: at the end of the current file or, if `opens` is set, after the header of a new
    /// file.
    fn put(&mut self, mut drafts: Vec<Draft>, opens: Option<(Slot, BTreeSet<u64>)>, out: &mut Vec<(u64, DiskCommand)>) {
        assert!(self.in_flight.is_none(), "recovery takes any part of a block as proof that the one before was synced");
        let sector = self.settings.sector_bytes;
        self.sealed = drafts.is_empty();
        self.seal_wanted = false;
        let outline = self.is_outlined.then(|| Draft::outline_of(&drafts));
        let previous = std::mem::replace(&mut self.outline, outline);
        // The base record of a new file outlines all earlier blocks.
        if opens.is_none() {
            drafts.extend(previous);
        }
        let draft = BlockDraft::new(drafts, sector);
        let block = self.next_block;
        self.next_block += 1;
        let mut gather = Gather::new();
        if let Some((slot, listed)) = &opens {
            assert!(
                slot.allocated && slot.blank,
                "a file is opened only after it is allocated and its old header is wiped"
            );
            test_check!(self.checks, check::check_opening(self, slot, listed));
            let sequence = self.next_sequence;
            self.next_sequence += 1;
            self.opened_files = self.opened_files.saturating_add(u32::from(!slot.file.is_bulk()));
            let stamp = Stamp { sequence, boot: self.identity.boot, block };
            FileHeader::new(&self.identity, (slot.file, slot.len), stamp, sector).put(&mut gather);
            let start = u64::from(sector);
            let used = UsedFile {
                sequence,
                file: slot.file,
                boot: self.identity.boot,
                start,
                end: start,
                first_block: block,
                last_block: block,
                damaged: Vec::new(),
            };
            self.in_use.insert(sequence, InUse { used, len: slot.len });
            self.current = Some(sequence);
        }
        self.awaits_rotation = false;
        let sequence = self.current.expect("a file is open");
        draft.put(&mut gather, self.salt, Stamp { sequence, boot: self.identity.boot, block });
        let file = self.in_use.get_mut(&sequence).expect("the current file is in use");
        let at = if opens.is_some() { 0 } else { file.used.end };
        assert!(at.is_multiple_of(sector.into()), "a torn write must not damage a sector of the previous block");
        let large = draft.large_entries(file.used.file, file.used.end);
        if file.used.file.is_bulk() {
            self.bulk.copies.entry(file.used.file).or_default().extend(draft.small_entries(file.used.end));
        }
        file.used.end += draft.bytes();
        file.used.last_block = block;
        self.erasure.on_block(file.used.file, sequence, file.used.end);
        assert!(file.used.end == at + gather.len() && file.used.end <= file.len, "a block must end within its file");
        self.wrote(gather.len());
        let large_bytes = large.iter().map(|(_, (_, range))| range.len).sum();
        self.bulk.count_block(large_bytes, gather.len(), self.settings.file_bytes);
        let file = self.in_use[&sequence].used.file;
        let locations = if file.is_bulk() { large } else { Vec::new() };
        let tag = self.tag();
        let behind = if self.mutants.planted(Mutant::NextBlockCounts) { 0 } else { 1 };
        // The items that stay queued are not in this block, and must not be acknowledged when it completes.
        let durable = self.queue.front().map_or(self.last_ticket, |item| Ticket(item.ticket.0 - behind));
        test_assert!(self.checks, durable >= self.durable, "items leave the queue in the order of their tickets");
        let cold = file.is_bulk() && !self.bulk.has_readers();
        let bytes = gather.len();
        let write = DiskCommand::Write { file, at, bytes: gather.finish(), durable: true, cold };
        out.push((tag, write.clone()));
        let listed = opens.map(|(_, listed)| listed);
        self.in_flight = Some(InFlight { tag: Some(tag), write, bytes, durable, listed, locations });
    }

    /// Issues the write of a block again if it found the disk full. To recovery, a failed attempt is a torn write.
    fn repeat_write(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        if let Some(block) = self.in_flight.as_mut().filter(|block| block.tag.is_none() && self.space.may_write()) {
            self.next_tag += 1;
            block.tag = Some(self.next_tag);
            out.push((self.next_tag, block.write.clone()));
        }
    }

    pub(super) fn retry(&mut self) {
        self.space.allow_retry();
        self.full_retry = true;
        if self.mutants.planted(Mutant::FullNeverRetried) {
            self.full_retry = false;
        }
        self.dirty = true;
    }

    /// Handles the result of a disk command. Returns false on a fatal error.
    pub(super) fn done(&mut self, tag: u64, result: DiskResult, out: &mut Vec<Done>) -> bool {
        self.dirty = true;
        if let Some(open) = self.on_prepare_done(tag, &result, out).or_else(|| self.on_bulk_done(tag, &result, out)) {
            return open;
        }
        let Some(block) = self.in_flight.take_if(|block| block.tag == Some(tag)) else {
            return true;
        };
        // The table and the tickets already include this block, so it can only be repeated, not dropped.
        if result == Err(DiskError::Full) {
            self.on_write_refused(block.bytes, out);
            self.in_flight = Some(InFlight { tag: None, ..block });
            return true;
        }
        // After a failed sync, the kernel may have dropped the data, and a retry could succeed without storing it.
        if let Err(error) = result {
            out.push(Done::Failed(format!("failed to write the journal: {error:?}")));
            return false;
        }
        self.space.write_succeeded();
        // A checkpoint does not sync the batches in bulk files, so a segment may refer only to durable ones.
        self.bulk.locations.extend(block.locations);
        // Until the new base record was durable, a recovery would have started from the previous file.
        if let Some(listed) = block.listed {
            self.release(&listed);
        }
        if block.durable > self.durable {
            self.durable = block.durable;
            out.push(Done::Durable(self.durable));
        }
        true
    }

    pub(super) fn check(&self) {
        self.table.check();
        for sequence in self.table.sequences() {
            assert!(self.in_use.contains_key(&sequence), "live entries must be in files that are in use");
        }
        for slot in self.free.iter().chain(&self.pinned) {
            assert!(self.in_use.values().all(|file| file.used.file != slot.file), "a free file must not be in use");
            assert!(!slot.file.is_bulk(), "a bulk file must not be recycled");
        }
        assert_eq!(
            self.eager,
            self.queue.iter().filter(|item| !item.lazy).count(),
            "the count of eager items is wrong"
        );
        assert_eq!(
            self.queued_bytes,
            self.queue.iter().map(|item| item.bytes).sum::<u64>(),
            "the queue's size is wrong"
        );
        assert!(self.durable <= self.last_ticket);
    }
}

/// Implements `Journal::close`.
pub(super) fn close(writer: &mut Writer) -> bool {
    if writer.closing.is_none() {
        writer.closing = writer.current;
        writer.dirty = true;
    }
    // On a full disk there may be no next file, so the current one is sealed instead.
    if writer.closing == writer.current && !writer.is_full() {
        return false;
    }
    if writer.is_idle_unsealed() {
        writer.seal();
    }
    // A write that waits for space may never happen.
    let is_stuck = writer.space.write_failed || (writer.awaits_rotation && writer.is_full());
    is_stuck || (writer.sealed && writer.in_flight.is_none() && writer.eager == 0)
}
