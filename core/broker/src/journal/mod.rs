//! The journal: a broker's write-ahead log, shared by all of its Raft groups.
//!
//! The journal persists each group's log entries, hard state and latest checkpoint record. Sharing one log lets a
//! single sync serve every group. Only one write is in flight at a time, and everything appended in the meantime goes
//! into the next, which gives group commit without a timer.
//!
//! [`Journal`] performs no I/O, and treats entries as opaque. Each append returns a [`Ticket`]. The owner runs the disk
//! commands from [`Journal::commands`], passes their results to [`Journal::done`], and decides when to checkpoint.
//!
//! # Terms
//!
//! - A **frame** is one checksummed record, such as one append to one group. Each group numbers its frames with an
//!   **append number**, which distinguishes an entry from an earlier, truncated entry at the same index.
//! - A **block** is the sector-aligned batch of frames in one durable write. Its **directory** lists the groups in it.
//! - A **checkpoint record** ([`Mark`]) states that a group's state machine is durable up to an index. Entries above
//!   that index that have not been truncated are **live**; recovery needs no others.
//! - A **base record** starts each file. It summarizes the state of all groups, and lists the older files that still
//!   hold live entries.
//! - An **outline** describes frames or entries without the entries' data, and is stored apart from them.
//! - A **hole** is a live entry whose data is corrupt, and whose index and term an outline has preserved.
//! - A **suspended** group has lost frames without an outline. Its replica may have forgotten a vote or an
//!   acknowledged entry, so it must not take part in Raft again.
//!
//! # Files
//!
//! The journal writes to one preallocated file, and rotates to another when it is full. Each use of a file has a new
//! sequence number. An old file is recycled once it has no live entries. To get there, the owner either checkpoints the
//! groups that pin the file, or relocates their entries to the current file with [`Journal::rewrite`].
//!
//! While large entries dominate, a broker's journal writes **bulk files** instead. They are not recycled, because
//! segments keep referring to the entries in them.
//!
//! # Recovery
//!
//! Recovery replays the newest file from its base record, and then loads the live entries from older files. Because
//! only one block is in flight, any valid part of block n+1 proves that block n was synced. Damage in the last block is
//! thus treated as a torn write and truncated. Damage in an earlier block is corruption. Recovery then replays the
//! block's outline, and its corrupt frames leave holes. Without an outline, it suspends the groups in that block's
//! directory, or all groups if the directory is lost too.
//!
//! A broker limits the memory for recovered entries. Recovery still verifies them all, but *defers* those beyond the
//! limit: the broker reads them again a few at a time, and applies them as they arrive.
//!
//! # Guarantees
//!
//! - An append with ticket `t` survives any crash once [`Journal::durable`] is at least `t`.
//! - Recovery returns each group in a state that it actually had, apart from holes, or suspends it. It never invents
//!   entries, and never silently drops ones that are known to have been synced.
//! - After damage, no older file is overwritten until the owner calls [`Journal::stop_keeping_files`].
//! - A file is reused only when a later base record is synced and no group needs the file's entries.
//! - The journal recovers and acknowledges only durable data, and writes only into allocated space.

mod base;
mod block;
mod classify;
mod cursor;
mod deferred;
mod entries;
mod frame;
mod gather;
mod outline;
mod recovery;
mod table;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;

use crate::disk::{DiskCommand, DiskResult, FileRange};
use crate::id::{ClusterId, DirectoryId, FileId, FileIds, Index, RaftGroupId, ReplicaId, Term};
use crate::mutants::Mutants;
use deferred::Deferred;
use recovery::{Recovery, Step};
use writer::{Shares, Writer, erasure, kept};

/// The journal format version that this release writes and reads.
pub const FORMAT_VERSION: u32 = 2;

/// One entry of a Raft log. The journal interprets only the index and the term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The entry's log index.
    pub index: Index,
    /// The term in which the entry was proposed.
    pub term: Term,
    /// The entry type. An outline keeps the data of entries whose type is not zero, so those must be rare and small.
    pub kind: u8,
    /// Metadata supplied by the proposer.
    pub context: Bytes,
    /// The payload, shared and never copied.
    pub data: Bytes,
}

impl Entry {
    const HOLE_KIND: u8 = u8::MAX;

    /// Returns the placeholder for an entry whose data is lost.
    pub fn hole(index: Index, term: Term) -> Self {
        Self { index, term, kind: Self::HOLE_KIND, context: Bytes::new(), data: Bytes::new() }
    }

    /// Returns whether only the index and the term are known.
    pub fn is_hole(&self) -> bool {
        self.kind == Self::HOLE_KIND
    }
}

/// The data of large entries in bulk files. Index and term identify an entry (Raft's Log Matching property), so the
/// location of a truncated entry is never mistaken for that of its replacement.
type Locations = BTreeMap<(RaftGroupId, Index), (Term, FileRange)>;
/// An element of [`Locations`].
type Location = ((RaftGroupId, Index), (Term, FileRange));

/// The CRC-32C of the data of some entries of a group. An element that is out of order may be overlooked.
pub(crate) type DataCrcs = Vec<((Index, Term), u32)>;

/// A bulk file that the journal no longer needs.
#[derive(Debug)]
pub(crate) struct ReleasedFile {
    pub(crate) file: FileId,
    pub(crate) len: u64,
    /// The ranges with entries that are not large, in ascending order. `None` for a file of an earlier incarnation.
    pub(crate) copies: Option<Vec<Range<u64>>>,
}

/// The persistent Raft state of one replica. All fields are initially zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HardState {
    /// The latest term seen.
    pub term: Term,
    /// The replica voted for in that term, or zero.
    pub vote: ReplicaId,
    /// The highest index known to be committed.
    pub commit: Index,
}

/// A checkpoint record. It atomically replaces the group's previous one, and releases the entries that it covers, since
/// recovery no longer needs them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mark {
    /// The last index that the checkpoint covers. It never decreases.
    pub applied: Index,
    /// The term of the entry at `applied`.
    pub applied_term: Term,
    /// Opaque checkpoint metadata, such as the manifest and the Raft configuration.
    pub body: Bytes,
}

/// Size limits of the journal. The sector size may change between restarts; each file keeps the one it was written
/// with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The file size under sustained load. A block that does not fit gets a larger file.
    pub file_bytes: u64,
    /// The size of the first file after a start. It doubles with each file, up to `file_bytes`.
    pub file_bytes_first: u64,
    /// The target total size of all files while the journal is quiet; see [`Journal::sample_write_rate`].
    pub rest_bytes: u64,
    /// [`Journal::pressure`] becomes true as the number of needed files approaches this limit. The limit is soft:
    /// enforcing it could block the checkpoint records that would release files.
    pub files_max: u32,
    /// When more files than this are needed, [`Journal::groups_pinning_oldest`] returns the groups that pin the excess.
    pub files_target: u32,
    /// The disk's atomic write unit: a power of two, at least 512.
    pub sector_bytes: u32,
    /// The maximum size of the frames batched into one block. A single larger frame gets a block of its own.
    pub block_bytes_max: u64,
}

/// Identifies the owner of a journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The data directory.
    pub directory: DirectoryId,
    /// The boot counter. It must be higher than that of every earlier incarnation.
    pub boot: u64,
}

/// The sequence number of an append. The append is durable once [`Journal::durable`] is at least its ticket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ticket(pub u64);

/// The position at which recovery truncated a torn block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cut {
    /// The file's sequence number.
    pub sequence: u64,
    /// The number of the torn block.
    pub block: u64,
    /// The offset of the first discarded byte.
    pub at: u64,
}

/// Synced journal data that is corrupt or missing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damage {
    /// The file's sequence number.
    pub sequence: u64,
    /// The offset of the first damaged block.
    pub at: u64,
    /// The first damaged block, or zero if the whole file or its start is lost.
    pub first_block: u64,
    /// The last damaged block.
    pub last_block: u64,
    /// The affected groups, or `None` if they are unknown, for example because a block lost both of its directories.
    pub groups: Option<BTreeSet<RaftGroupId>>,
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { sequence, at, first_block, last_block, groups: _ } = self;
        match first_block {
            0 => write!(f, "journal file {sequence} is missing, or its start is damaged"),
            _ => write!(f, "journal file {sequence} is damaged at byte {at} (blocks {first_block} to {last_block})"),
        }
    }
}

/// The recovered state of one Raft group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveredGroup {
    /// The last hard state.
    pub hard: HardState,
    /// The last checkpoint record.
    pub mark: Option<Mark>,
    /// The live entries: contiguous, and starting right after the checkpoint.
    pub entries: Vec<Entry>,
}

/// The result of recovery. Everything in it, including truncations and suspensions, is durable when it is reported.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovered {
    /// The groups that are not suspended.
    pub groups: BTreeMap<RaftGroupId, RecoveredGroup>,
    /// Those of `groups` that have holes. [`Journal::rewrite`] fills a hole.
    pub holes: BTreeSet<RaftGroupId>,
    /// The readable state of the suspended groups. Holes may have wrong terms, and hard states may be outdated.
    pub remains: BTreeMap<RaftGroupId, RecoveredGroup>,
    /// The incarnation whose predecessors' files the journal keeps because of damage, or zero. The owner must store it,
    /// and pass it to [`Journal::keep_files_before`] at each start.
    pub keeps_files_before: u64,
    /// Groups that this or an earlier recovery suspended, and that have not been forgotten since. Their replicas must
    /// not vote or acknowledge entries.
    pub suspended: BTreeSet<RaftGroupId>,
    /// Whether damage affected unknown groups. If so, every group missing from `groups` is suspended until
    /// [`Journal::lift_suspension`] is called.
    pub all_suspended: bool,
    /// The torn block that this recovery truncated, if any.
    pub cut: Option<Cut>,
}

/// An outcome of a completed disk command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Done {
    /// Everything up to this ticket is durable.
    Durable(Ticket),
    /// Recovery has finished, and the journal accepts appends.
    Recovered(Box<Recovered>),
    /// Recovery found damage, which should be logged. [`Done::Recovered`] reports the resulting suspensions.
    Corrupt(Damage),
    /// The files belong to another cluster or data directory. The journal has stopped.
    Foreign(String),
    /// The files have an unsupported format version. The journal has stopped.
    Newer(String),
    /// A write, sync or read failed, so the contents of the disk are unknown. The journal has stopped, and the host
    /// must halt.
    Failed(String),
    /// The disk has no space for another file or for a write. Both are retried after [`Journal::retry`], and an
    /// allocation also after the next append.
    Full {
        /// The size of the failed allocation or write, in bytes.
        needed: u64,
    },
}

/// The journal of one broker.
#[derive(Debug)]
pub struct Journal {
    state: State,
    /// The free space that was reported during recovery.
    free_space: Option<u64>,
    mutants: Mutants,
    /// Whether the assertions for tests are on.
    pub(crate) checks: bool,
}

#[derive(Debug)]
enum State {
    Recovering(Box<Recovery>),
    /// `recovered` is held back until the first base record is durable, because that record persists the result of
    /// recovery.
    Open {
        writer: Box<Writer>,
        recovered: Option<Box<Recovered>>,
        deferred: Box<Deferred>,
    },
    Stopped,
}

impl Journal {
    /// Starts recovery from the journal files, given as ids and lengths. Creates a new journal if there are none.
    ///
    /// Nothing may be appended before [`Done::Recovered`] is reported.
    pub fn open(settings: Settings, identity: Identity, files: Vec<(FileId, u64)>) -> Self {
        let sector = settings.sector_bytes;
        assert!(sector >= 512 && sector.is_power_of_two(), "sector size must be a power of two and at least 512");
        let state = State::Recovering(Box::new(Recovery::new(settings, identity, files)));
        Self { state, free_space: None, mutants: Mutants::default(), checks: false }
    }

    /// Sets the journal watermark: a value of [`Journal::opened`] from an earlier incarnation. If recovery finds no
    /// file at least that new, it reports the end of the journal as lost. Call this right after [`Journal::open`].
    pub fn expect(&mut self, sequence: u64) {
        if let State::Recovering(recovery) = &mut self.state {
            recovery.expected = sequence;
        }
    }

    /// Continues to keep files; see [`Recovered::keeps_files_before`]. Call this right after [`Journal::open`].
    pub fn keep_files_before(&mut self, boot: u64) {
        if let State::Recovering(recovery) = &mut self.state {
            recovery.kept.boot = boot;
        }
    }

    /// Stops keeping files, now that the damage is repaired. Returns the files that the owner must remove.
    pub fn stop_keeping_files(&mut self) -> Vec<FileId> {
        match &mut self.state {
            State::Open { writer, .. } => kept::end(writer),
            State::Recovering(_) | State::Stopped => Vec::new(),
        }
    }

    /// Writes outlines from now on. Releases before 0.6.0 cannot read them.
    pub fn write_outlines(&mut self) {
        match &mut self.state {
            State::Recovering(recovery) => recovery.is_outlined = true,
            State::Open { writer, .. } => writer.is_outlined = true,
            State::Stopped => {}
        }
    }

    /// Returns the result of recovery while it is not durable yet. Nothing has been written when [`Done::Corrupt`] is
    /// reported, so an owner that halts then leaves the files as they are.
    pub(crate) fn pending_recovery(&self) -> Option<&Recovered> {
        match &self.state {
            State::Open { recovered, .. } => recovered.as_deref(),
            State::Recovering(_) | State::Stopped => None,
        }
    }

    /// Prepares for a stop: starts a new file and seals it, so that a later recovery depends on as few bytes as possible.
    /// Call this on every step until it returns true.
    pub fn close(&mut self) -> bool {
        match &mut self.state {
            State::Open { writer, recovered: None, .. } => writer::close(writer),
            State::Open { .. } | State::Recovering(_) | State::Stopped => true,
        }
    }

    /// Enables planted bugs. Call this right after [`Journal::open`].
    pub(crate) fn plant(&mut self, mutants: Mutants) {
        self.mutants = mutants;
        if let State::Recovering(recovery) = &mut self.state {
            recovery.mutants = mutants;
        }
    }

    /// Limits the size of the entries that recovery keeps in memory. A group with entries beyond the limit is recovered
    /// without any, and receives all of them from [`Journal::deferred`]. Call this right after [`Journal::open`].
    pub(crate) fn limit_recovery(&mut self, bytes: u64) {
        if let State::Recovering(recovery) = &mut self.state {
            recovery.limit_memory(bytes);
        }
    }

    /// Sets the minimum size of the entries that [`Journal::locate`] finds, and a lower one for the groups with a large
    /// share of the writes. Call this right after [`Journal::open`].
    pub(crate) fn set_large_entry_bytes(&mut self, bytes: Option<u64>, busy_bytes: Option<u64>) {
        if let State::Recovering(recovery) = &mut self.state {
            recovery.bulk.entry_bytes_min = bytes;
            recovery.bulk.busy_entry_bytes_min = busy_bytes;
        }
    }

    /// Sets whether the journal may switch to bulk files. It may not at first.
    pub(crate) fn allow_bulk_files(&mut self, allowed: bool) {
        if let State::Open { writer, recovered: None, .. } = &mut self.state {
            writer.allow_bulk_files(allowed);
        }
    }

    /// Reports the free space on the disk. The journal limits its own size to a share of it.
    pub(crate) fn set_free_space(&mut self, bytes: u64) {
        match &mut self.state {
            State::Open { writer, .. } => writer.set_free_space(bytes),
            State::Recovering(_) | State::Stopped => self.free_space = Some(bytes),
        }
    }

    /// Returns the free space that allocations can use, if it is known.
    pub(crate) fn free_space(&self) -> Option<u64> {
        self.open_writer()?.free_space()
    }

    /// Reports that there was no space for a file of a log.
    pub(crate) fn note_shortage(&mut self) {
        if let State::Open { writer, .. } = &mut self.state {
            writer.note_shortage();
        }
    }

    /// Sets whether the broker has recently found the disk full. The journal then gives up its reserve.
    pub(crate) fn set_disk_full(&mut self, is_full: bool) {
        if let State::Open { writer, recovered: None, .. } = &mut self.state {
            writer.set_disk_full(is_full);
        }
    }

    /// Returns whether the disk has space for a single append of `bytes`.
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        self.open_writer().is_none_or(|writer| writer.has_space_for(bytes))
    }

    /// Returns whether the queued appends are large for the free space, so that producers should wait.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.open_writer().is_some_and(Writer::is_backlogged)
    }

    /// Returns the file that reserves disk space for the checkpoints that release journal files.
    pub(crate) fn reserve(&self) -> Option<FileId> {
        self.open_writer()?.reserve()
    }

    /// Reports that a consumer has read from disk. After a few reads, writes to bulk files are not cold for a while.
    pub(crate) fn expect_readers(&mut self) {
        if let State::Open { writer, .. } = &mut self.state {
            writer.expect_readers();
        }
    }

    /// Returns the state that decides which groups are busy, unless the journal is recovering or has stopped.
    pub(crate) fn shares(&mut self) -> Option<&mut Shares> {
        match &mut self.state {
            State::Open { writer, .. } => Some(writer.shares()),
            State::Recovering(_) | State::Stopped => None,
        }
    }

    /// Returns the location of a large entry's data, if it is durable in a bulk file that has not been released.
    pub(crate) fn locate(&self, group: RaftGroupId, index: Index, term: Term) -> Option<FileRange> {
        self.open_writer()?.locate(group, index, term)
    }

    /// Takes the bulk files that the journal no longer needs. After a start, that includes the files that earlier
    /// incarnations released.
    pub(crate) fn take_released_bulk_files(&mut self) -> Vec<ReleasedFile> {
        match &mut self.state {
            State::Open { writer, recovered: None, .. } => writer.take_released(),
            State::Open { .. } | State::Recovering(_) | State::Stopped => Vec::new(),
        }
    }

    /// Begins to erase all entries that were appended so far from the files, except for those that the owner relocates.
    /// Until [`Journal::force_erasure`], only new entries overwrite them.
    pub(crate) fn begin_erasure(&mut self) {
        if let State::Open { writer, recovered: None, .. } = &mut self.state {
            erasure::begin(writer);
        }
    }

    /// Completes the running erasure. Call this periodically until it has ended, because a full disk interrupts it.
    pub(crate) fn force_erasure(&mut self) {
        if let State::Open { writer, recovered: None, .. } = &mut self.state {
            erasure::force(writer);
        }
    }

    /// Returns whether an erasure has begun and not ended.
    pub(crate) fn is_erasing(&self) -> bool {
        self.open_writer().is_some_and(|writer| erasure::state(writer).is_running())
    }

    /// Returns whether the files may hold truncated or forgotten entries that no erasure has begun to erase.
    pub(crate) fn has_dropped_entries(&self) -> bool {
        self.open_writer().is_some_and(|writer| erasure::state(writer).has_dropped_entries())
    }

    /// Returns the reader of the entries that recovery deferred, unless the journal is recovering or has stopped.
    pub(crate) fn deferred(&mut self) -> Option<&mut Deferred> {
        match &mut self.state {
            State::Open { deferred, .. } => Some(deferred),
            State::Recovering(_) | State::Stopped => None,
        }
    }

    fn enqueue(&mut self, op: impl FnOnce(&mut Writer) -> Ticket) -> Ticket {
        match &mut self.state {
            State::Open { writer, recovered: None, .. } => op(writer),
            State::Open { recovered: Some(_), .. } | State::Recovering(_) => {
                panic!("the journal has not recovered yet")
            }
            // The host halts after this step, so return a ticket that never becomes durable.
            State::Stopped => Ticket(u64::MAX),
        }
    }

    /// Atomically truncates the group's log from `truncate_from`, appends `entries`, and stores `hard`. Truncation is
    /// never implicit: the entries must directly follow the last remaining index.
    pub fn append(
        &mut self,
        group: RaftGroupId,
        entries: Vec<Entry>,
        truncate_from: Option<Index>,
        hard: Option<HardState>,
    ) -> Ticket {
        self.append_with_crcs(group, entries, truncate_from, hard, &DataCrcs::new())
    }

    /// Like [`Self::append`], but does not read the data whose CRC is `known`. This broker must have verified those
    /// CRCs, because recovery takes an invalid frame in the last block for a torn write.
    pub(crate) fn append_with_crcs(
        &mut self,
        group: RaftGroupId,
        entries: Vec<Entry>,
        truncate_from: Option<Index>,
        hard: Option<HardState>,
        known: &DataCrcs,
    ) -> Ticket {
        self.enqueue(|writer| writer.append(group, entries, truncate_from, hard, known))
    }

    /// Stores a new hard state. Set `lazily` if only the commit index changed: the update then goes into the next
    /// block, but does not trigger a write.
    pub fn hard_state(&mut self, group: RaftGroupId, hard: HardState, lazily: bool) -> Ticket {
        self.enqueue(|writer| writer.hard_state(group, hard, lazily))
    }

    /// Stores a new checkpoint record.
    pub fn mark(&mut self, group: RaftGroupId, mark: Mark) -> Ticket {
        self.enqueue(|writer| writer.mark(group, mark))
    }

    /// Stores the checkpoint record of an installed snapshot, and atomically discards all entries of the group. Entries
    /// above the snapshot index go too, because they belong to a divergent log.
    pub fn install(&mut self, group: RaftGroupId, mark: Mark) -> Ticket {
        self.enqueue(|writer| writer.install(group, mark))
    }

    /// Relocates live entries to the current file, so that older files can be released. The entries keep their append
    /// numbers, and the log is not truncated. Holes and entries that are no longer live are skipped.
    pub fn rewrite(&mut self, group: RaftGroupId, entries: Vec<Entry>) -> Ticket {
        self.enqueue(|writer| writer.rewrite(group, entries))
    }

    /// Removes all state of a group, including a suspension. The group may be created again as a new replica.
    pub fn forget(&mut self, group: RaftGroupId) -> Ticket {
        self.enqueue(|writer| writer.forget(group))
    }

    /// Clears [`Recovered::all_suspended`], once the owner has determined which groups it had. The groups in
    /// `suspended` remain suspended.
    pub fn lift_suspension(&mut self, suspended: Vec<RaftGroupId>) -> Ticket {
        self.enqueue(|writer| writer.lift_suspension(suspended))
    }

    /// Appends the disk commands to run. Call this at the end of each step: if no block is in flight, it batches the
    /// queued appends into the next one. Pass each result to [`Journal::done`] exactly once, with the command's tag.
    pub fn commands(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        match &mut self.state {
            State::Recovering(recovery) => recovery.commands(out),
            State::Open { writer, deferred, .. } => {
                writer.commands(ids, out);
                deferred.commands(out);
            }
            State::Stopped => {}
        }
    }

    /// Handles the result of a disk command.
    pub fn done(&mut self, tag: u64, result: DiskResult) -> Vec<Done> {
        let mut out = Vec::new();
        match &mut self.state {
            State::Recovering(recovery) => match recovery.done(tag, result, &mut out) {
                Step::Reading => {}
                Step::Stopped => self.state = State::Stopped,
                Step::Found(mut writer, recovered, deferred) => {
                    writer.mutants = self.mutants;
                    writer.checks = self.checks;
                    test_check!(self.checks, writer::check_recovered(&writer, &recovered, &deferred));
                    self.free_space.into_iter().for_each(|bytes| writer.set_free_space(bytes));
                    self.state = State::Open { writer, recovered: Some(recovered), deferred: Box::new(deferred) };
                }
            },
            State::Open { writer, deferred, .. } if deferred.awaits(tag) => {
                if let Err(reason) = deferred.done(result, writer.table()) {
                    out.push(Done::Failed(reason));
                    self.state = State::Stopped;
                }
            }
            State::Open { writer, recovered, .. } => {
                let open = writer.done(tag, result, &mut out);
                if writer.is_open() {
                    out.extend(recovered.take().map(Done::Recovered));
                }
                if !open {
                    self.state = State::Stopped;
                }
            }
            State::Stopped => {}
        }
        out
    }

    fn open_writer(&self) -> Option<&Writer> {
        match &self.state {
            State::Open { writer, .. } => Some(writer),
            State::Recovering(_) | State::Stopped => None,
        }
    }

    /// Returns the sequence number of the newest durable file that this incarnation opened, or zero if there is none.
    pub fn opened(&self) -> u64 {
        self.open_writer().and_then(Writer::opened).unwrap_or(0)
    }

    /// Returns whether the journal has a current file, durable or not. From then on, startup needs no more disk space.
    pub fn has_begun(&self) -> bool {
        self.open_writer().is_some_and(Writer::has_begun)
    }

    /// Returns the ticket up to which all appends are durable.
    pub fn durable(&self) -> Ticket {
        self.open_writer().map_or(Ticket(0), Writer::durable)
    }

    /// Returns whether the journal is idle and should be sealed with [`Journal::seal`]. Until then, corruption of the
    /// last block would be mistaken for a torn write.
    pub fn is_idle_unsealed(&self) -> bool {
        self.open_writer().is_some_and(Writer::is_idle_unsealed)
    }

    /// Allows an allocation that failed with [`Done::Full`] to be retried. Call this periodically.
    pub fn retry(&mut self) {
        if let State::Open { writer, .. } = &mut self.state {
            writer.retry();
        }
    }

    /// Samples the bytes written since the last call. Call this periodically.
    ///
    /// Below [`Settings::file_bytes_first`] the journal counts as quiet. It then shrinks towards
    /// [`Settings::rest_bytes`], keeping only its spares and, when a rotation is near, the next file.
    pub fn sample_write_rate(&mut self) {
        if let State::Open { writer, .. } = &mut self.state {
            writer.sample_write_rate();
        }
    }

    /// Returns whether the journal was quiet at the last [`Journal::sample_write_rate`], and has written little since.
    pub fn is_quiet(&self) -> bool {
        self.open_writer().is_some_and(Writer::is_quiet)
    }

    /// Requests an empty block, which proves to a later recovery that the preceding block was synced.
    pub fn seal(&mut self) {
        if let State::Open { writer, .. } = &mut self.state {
            writer.seal();
        }
    }

    /// Returns the groups whose entries pin the oldest files, if the journal exceeds [`Settings::files_target`] or,
    /// while quiet, [`Settings::rest_bytes`]. The owner should checkpoint these groups or relocate their entries.
    pub fn groups_pinning_oldest(&self) -> Vec<RaftGroupId> {
        self.open_writer().map_or_else(Vec::new, Writer::groups_pinning_oldest)
    }

    /// For checks: whether `file` is in use. During recovery, every journal file may be.
    pub(crate) fn uses(&self, file: FileId) -> bool {
        self.open_writer().is_none_or(|writer| writer.uses(file))
    }

    /// Returns the number of files that hold live entries, always counting the current file.
    pub fn files_needed(&self) -> u64 {
        self.open_writer().map_or(0, |writer| writer.needed() as u64)
    }

    /// Returns whether an allocation failed and the journal is still short of space. The owner should then append only
    /// essential records.
    pub fn is_full(&self) -> bool {
        self.open_writer().is_some_and(Writer::is_full)
    }

    /// Returns the size of the last allocation that failed, in bytes.
    pub fn refused(&self) -> u64 {
        self.open_writer().map_or(0, Writer::refused)
    }

    /// Returns whether there is space for `bytes` of non-essential entries, which their sender can retry. Always true
    /// unless the disk is full.
    pub fn can_accept(&self, bytes: u64) -> bool {
        self.open_writer().is_none_or(|writer| writer.can_accept(bytes))
    }

    /// Returns whether the journal is close to its capacity. The owner should hold back produce requests until
    /// checkpoints have released files.
    pub fn pressure(&self) -> bool {
        self.open_writer().is_some_and(Writer::pressure)
    }

    /// Returns whether a write is due although no disk command is in progress and the disk is not full. Used by
    /// invariant checks: it must be false after [`Journal::commands`].
    pub fn is_stalled(&self) -> bool {
        self.open_writer().is_some_and(Writer::is_stalled)
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        if let Some(writer) = self.open_writer() {
            writer.check();
        }
    }
}

impl Journal {
    /// Asserts the invariants that hold after [`Journal::commands`]. `owns(group, suspended)` returns whether the owner
    /// tracks that group.
    pub(crate) fn check_settled(&self, owns: impl Fn(RaftGroupId, bool) -> bool) {
        if let Some(writer) = self.open_writer() {
            writer.check_settled(owns);
        }
    }

    /// Asserts that the journal has this hard state and last index for the group, unless it has queued appends.
    pub(crate) fn check_group(&self, group: RaftGroupId, hard: HardState, last: Index) {
        if let Some(writer) = self.open_writer() {
            writer.check_group(group, hard, last);
        }
    }
}
