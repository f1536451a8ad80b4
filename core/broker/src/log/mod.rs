//! The on-disk log of one partition replica: its committed record batches.
//!
//! As in Kafka, the log is a sequence of segment files, each with a sparse index by offset and timestamp. Batches are
//! appended to the last, active segment. Older segments are sealed, and are later dropped by retention or rewritten by
//! compaction. Unlike in Kafka, the log holds only committed batches, so it is never truncated after a leader change.
//! Uncommitted entries live in the broker's journal, which is the Raft write-ahead log.
//!
//! # Writes and reads
//!
//! An appended batch first enters the *tail*, an in-memory queue of recent batches. It is already durable in the
//! journal, so segments are written in large chunks in the background and are not synced on every write. Reads near the
//! end of the log are served from the tail, and older ones from the segment files.
//!
//! A large batch that the journal wrote to a bulk file is not written again. Its segment's *extent map* refers to it.
//!
//! The log performs no I/O. Its *owner*, the replica, collects disk commands from [`Log::commands`] and passes their
//! results to [`Log::done`].
//!
//! # Checkpoints
//!
//! A checkpoint syncs the segments and writes a *state blob*: a file that lists the segments and holds the owner's
//! state as opaque bytes. The owner then writes a [`Manifest`], which points to the blob, to a checkpoint record in the
//! journal. Once that record is durable the checkpoint is *recorded*, and the journal can discard the entries that it
//! covers. After a crash, the owner restores the last recorded checkpoint and applies the later entries again.
//!
//! The recorded checkpoint also serves as the Raft snapshot. A leader pins its files ([`Log::pin_snapshot`]), and a
//! follower copies them with a [`SnapshotReceiver`] and installs them ([`Log::install`]).
//!
//! # Guarantees
//!
//! - Batches are stored and served byte for byte and in order. Offsets are contiguous, except where compaction removed
//!   records.
//! - Data in the recorded checkpoint is never overwritten, truncated or removed. A restart restores exactly that log,
//!   and appending the same batches again gives the same result.
//! - A batch leaves the tail only after it is written, so every read finds it in memory or in a file.
//! - A file is removed only when no recorded checkpoint references it, it is not pinned, and no read of it is in
//!   flight.
//!
//! The log knows nothing about Raft or producer state, and never decompresses a batch. The owner reports which
//! transactions were aborted ([`Log::append_abort`]), and decides when to checkpoint, roll, compact and delete.

mod aborted;
mod allocation;
mod check;
mod checkpoint;
mod compaction;
mod damage;
mod epochs;
mod extent_map;
mod find;
#[cfg(test)]
mod gaps_tests;
mod install;
mod manifest;
mod mapped_reads;
mod memory_snapshot;
mod op;
mod parity;
mod pins;
mod plan;
mod portable;
mod ranges;
mod read;
mod read_committed;
mod rebuild;
mod receive;
mod references;
mod remote;
mod salvage;
mod scrub;
mod segment;
mod tail;
mod tiers;
mod upload;
mod writer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use crate::disk::{DiskError, FileRange};
use crate::id::{FileId, FileKind, Offset};
use crate::kafka::batch::Stored;
use crate::mutants::{Mutant, Mutants};
use crate::time::Timestamp;

pub use aborted::AbortedTxn;
pub(crate) use check::{check_fetched, check_remote};
pub use compaction::CompactionNotStarted;
pub(crate) use damage::UrgentScrub;
pub use manifest::{Compacted, Manifest, ManifestError};
pub(crate) use op::Peer;
pub use op::SnapshotReadId;
pub(crate) use op::{BACKUP_READS, UPLOAD_READS};
pub use pins::PinnedSnapshot;
pub(crate) use pins::reader_of;
pub(crate) use plan::Fetch;
pub use plan::{Candidate, Fetched, Lookup, ReadError, ReadId};
pub(crate) use portable::{LocalFile, LocalSegment, PortableLog};
pub(crate) use ranges::RangeReads;
pub use read::Read;
pub(crate) use read::Span;
pub(crate) use read_committed::end_offset;
pub(crate) use rebuild::{Obstacle, RebuildReport, Rebuilder};
pub use receive::{ChunkRequest, Progress, Received, SnapshotReceiver, UnexpectedChunk};
pub(crate) use remote::{RemoteLog, RemoteSegment, TierChange, TierOperation, WireOperation};
pub(crate) use salvage::RebuiltSegment;
pub(crate) use segment::{IndexFile, floor};
pub(crate) use tiers::TierSizes;
pub(crate) use upload::SealedSegment;

use checkpoint::{Checkpoint, Recorded};
use compaction::Compaction;
use epochs::Epochs;
use op::Op;
use read::Reads;
use segment::Segment;
use tail::Tail;
use writer::IndexJob;

/// The file layout settings of a log. They may change between restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The maximum segment size in bytes (Kafka: `segment.bytes`). See [`Log::is_filled_by`].
    pub segment_bytes: u64,
    /// The approximate number of bytes between index entries.
    pub index_interval_bytes: u64,
    /// The initial allocation of a segment file, in bytes. It doubles until it reaches `allocate_step`. Must be
    /// positive.
    pub allocate_first: u64,
    /// The number of bytes by which larger files grow. Must be positive.
    pub allocate_step: u64,
    /// The number of unwritten bytes that triggers a write. [`Log::flush`] writes smaller amounts.
    pub write_threshold: u64,
    /// The limit on the keys in the compaction key map. The keys of one chunk may exceed it.
    pub compaction_keys: usize,
    /// The size of a compaction read, in bytes. A larger batch is still read whole.
    pub compaction_bytes: u64,
}

/// The summary of a segment, for retention and compaction decisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extent {
    /// The offset after the segment's last offset.
    pub end: Offset,
    /// The total size of its batches.
    pub bytes: u64,
    /// The largest timestamp of its records. Negative if none has one.
    pub max_timestamp: Timestamp,
    /// The Raft group's time when the last batch was appended, if known.
    pub appended: Option<Timestamp>,
    /// Whether the segment is closed to appends.
    pub sealed: bool,
}

/// An event for the owner, caused by a completed disk command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Done {
    /// The result of a [`Read::Pending`]: consecutive complete batches, possibly split over several slices.
    Read(ReadId, Result<Vec<Bytes>, ReadError>),
    /// The result of a pending [`Log::read_committed`].
    ReadCommitted(ReadId, Result<Fetched, ReadError>),
    /// The result of a [`Lookup::Pending`]: the batch to search, if any.
    Lookup(ReadId, Result<Option<Candidate>, ReadError>),
    /// The result of [`Log::read_pinned`], or `None` if the read failed.
    Copied(SnapshotReadId, Option<Bytes>),
    /// All files of the checkpoint are durable. Write the manifest to the journal, then call
    /// [`Log::checkpoint_recorded`].
    CheckpointReady(Manifest),
    /// The log is restored and usable.
    Restored {
        /// The owner's state, as passed to [`Log::checkpoint`].
        extra: Bytes,
        /// The file of the state blob, if it is damaged and its parity has corrected it.
        corrected: Option<FileId>,
    },
    /// The log cannot be restored, because its state blob is missing or damaged.
    Corrupt(String),
    /// The disk is full. No data is lost, and the next [`Log::flush`] retries.
    Full,
    /// A disk command failed, so the content of the files is unknown. The log issues no more commands.
    Failed(DiskError),
}

/// The committed log of one partition.
///
/// # Invariants
///
/// - `segments` are contiguous, none is empty, and only the last may be unsealed.
/// - `log_start <= next_offset`, and the last segment ends at `next_offset`.
/// - The tail ends at `next_offset` and holds at least all batches from `written` on.
#[derive(Debug)]
pub struct Log {
    settings: Settings,
    log_start: Offset,
    next_offset: Offset,
    epochs: Epochs,
    segments: VecDeque<Segment>,
    /// The segments in the object store, which may reach back further than `segments`.
    pub(crate) remote: RemoteLog,
    tail: Tail,
    /// The first offset that is not yet written to a file.
    written: Offset,
    /// The size of the batches from `written` on.
    unwritten_bytes: u64,
    /// Batches below this offset are written regardless of the write threshold.
    flush_to: Offset,
    /// The bytes appended since startup or the last snapshot, and how many of them the recorded checkpoint covers.
    appended_bytes: u64,
    recorded_bytes: u64,

    /// In-flight commands, by tag.
    ops: BTreeMap<u64, Op>,
    next_tag: u64,
    /// Whether a segment write is in flight.
    writing: bool,
    /// The segment with an allocation in flight. It is not dropped until the allocation completes.
    allocating: Option<Offset>,
    /// Sealed segments that have no index file yet, ascending.
    unindexed: VecDeque<Offset>,
    index_job: Option<IndexJob>,
    /// Segments whose files may have unused space to truncate.
    oversized: VecDeque<Offset>,
    /// The segment with a truncation in flight. It is not dropped until the truncation completes.
    trimming: Option<Offset>,
    checkpoint: Checkpoint,
    /// The last recorded checkpoint.
    recorded: Option<Recorded>,
    /// Files of dropped or replaced segments that a checkpoint may still reference.
    obsolete: Vec<FileId>,
    /// Files that no checkpoint references. Each is removed once it is neither pinned nor being read.
    removable: Vec<FileId>,
    /// Files from before a snapshot was installed. They become removable when the `stale` commands, which were in
    /// flight at that time, have completed.
    retired: Vec<FileId>,
    stale: BTreeSet<u64>,
    /// The pin count of each pinned file.
    pins: BTreeMap<FileId, u64>,
    queued_snapshot_reads: Vec<pins::QueuedRead>,
    reads: Reads,
    mapped_reads: mapped_reads::MappedReads,
    references: references::References,
    /// Damaged files, each with a description of the damage.
    damaged: BTreeMap<FileId, String>,
    markers: damage::Markers,
    scrub: Option<damage::Scrub>,
    pub(crate) rebuilder: Rebuilder,
    pub(crate) ranges: RangeReads,
    compacted: Compacted,
    compaction: Option<Compaction>,
    /// Whether compaction or a repair has made progress that the next checkpoint must record.
    replaced: bool,
    /// The number of segment replacements by compaction or rebuilds. Searches and reads use it to detect changes.
    replacements: u64,
    /// Whether consumers are expected to read newly written data.
    has_readers: bool,
    condition: Condition,
    mutants: Mutants,
    /// Whether the assertions for tests are on.
    pub(crate) checks: bool,
    /// The size of the last allocation that failed on a full disk. Reset by a successful segment allocation.
    refused: u64,
    /// Whether a segment write failed on a full disk, and must wait for the next flush.
    write_refused: bool,
    /// The most space that a segment file is allocated ahead of its writes.
    allocate_ahead_max: u64,
    /// The leader has deleted the segments below this offset, although `log_start` may not have reached it yet.
    deleted_below: Offset,
    /// The state blob version last used. It never decreases, because an older one may not represent the log.
    version: u32,
    /// The [defensive branches](crate::coverage::DEFENSIVE) that the owner has yet to report.
    pub(crate) reached: BTreeSet<&'static str>,
}

/// The operations that the log currently supports.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Condition {
    /// All operations.
    Usable,
    /// All operations that need no new disk space.
    Full,
    /// None until the state blob has been read.
    Restoring { manifest: Manifest, issued: bool },
    /// None, after a disk error or a damaged state blob.
    Failed,
}

impl Log {
    /// Creates an empty log that starts at offset 0.
    pub fn new(settings: Settings) -> Self {
        assert!(settings.allocate_first > 0 && settings.allocate_step > 0, "allocation sizes must be positive");
        Self {
            settings,
            log_start: Offset(0),
            next_offset: Offset(0),
            epochs: Epochs::default(),
            segments: VecDeque::new(),
            remote: RemoteLog::default(),
            tail: Tail::default(),
            written: Offset(0),
            unwritten_bytes: 0,
            has_readers: true,
            flush_to: Offset(0),
            appended_bytes: 0,
            recorded_bytes: 0,
            ops: BTreeMap::new(),
            next_tag: 0,
            writing: false,
            allocating: None,
            unindexed: VecDeque::new(),
            index_job: None,
            oversized: VecDeque::new(),
            trimming: None,
            checkpoint: Checkpoint::Idle,
            recorded: None,
            obsolete: Vec::new(),
            removable: Vec::new(),
            retired: Vec::new(),
            stale: BTreeSet::new(),
            pins: BTreeMap::new(),
            queued_snapshot_reads: Vec::new(),
            reads: Reads::default(),
            mapped_reads: mapped_reads::MappedReads::default(),
            references: references::References::default(),
            damaged: BTreeMap::new(),
            markers: damage::Markers::default(),
            scrub: None,
            rebuilder: Rebuilder::default(),
            ranges: RangeReads::default(),
            compacted: Compacted::default(),
            compaction: None,
            replaced: false,
            replacements: 0,
            condition: Condition::Usable,
            mutants: Mutants::default(),
            checks: false,
            refused: 0,
            write_refused: false,
            allocate_ahead_max: u64::MAX,
            deleted_below: Offset(0),
            version: 1,
            reached: BTreeSet::new(),
        }
    }

    /// Starts restoring the log of a recorded checkpoint. Until [`Done::Restored`], only its offsets are known and
    /// [`Log::files`] is incomplete.
    pub fn restore(settings: Settings, manifest: Manifest) -> Self {
        let mut log = Self::new(settings);
        log.log_start = manifest.log_start;
        log.next_offset = manifest.next_offset;
        log.condition = Condition::Restoring { manifest, issued: false };
        log
    }

    /// Enables planted bugs. Must be called before the log is used.
    pub(crate) fn plant(&mut self, mutants: Mutants) {
        self.mutants = mutants;
    }

    /// Sets the maximum segment size.
    pub fn set_segment_bytes(&mut self, segment_bytes: u64) {
        self.settings.segment_bytes = segment_bytes;
    }

    /// Returns whether an allocation failed on a full disk. Further appends should wait until a flush succeeds.
    pub fn is_full(&self) -> bool {
        matches!(self.condition, Condition::Full)
    }

    /// Returns the size in bytes of the last allocation that failed on a full disk. It is 0 again once a segment
    /// allocation succeeds.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    /// Returns whether the log accepts appends and reads.
    pub fn is_usable(&self) -> bool {
        matches!(self.condition, Condition::Usable | Condition::Full)
    }

    /// Returns whether appending `bytes` would exceed the maximum segment size. If so, call [`Log::roll`] first.
    pub fn is_filled_by(&self, bytes: u64) -> bool {
        self.active_bytes() > 0 && self.active_bytes().saturating_add(bytes) > self.settings.segment_bytes
    }

    /// Returns the size of the batches in the active segment.
    pub fn active_bytes(&self) -> u64 {
        self.active().map_or(0, |active| active.len)
    }

    /// Returns the maximum segment size.
    pub fn segment_bytes(&self) -> u64 {
        self.settings.segment_bytes
    }

    /// Appends a batch. `at` is the Raft group's time when the batch was applied.
    ///
    /// # Panics
    /// If the log is not usable, the batch does not start at the log end offset, or its leader epoch is lower than the
    /// last one.
    pub fn append(&mut self, batch: Stored, at: Timestamp) {
        self.append_located(batch, None, at);
    }

    /// Like [`Log::append`]. If the batch is durable at `source` in a bulk file, the segment refers to it there.
    pub(crate) fn append_located(&mut self, batch: Stored, source: Option<FileRange>, at: Timestamp) {
        assert!(self.is_usable(), "cannot append to a log that is restoring or has failed");
        assert_eq!(batch.base_offset, self.next_offset, "a batch must start at the log end offset");
        test_assert!(
            self.checks,
            source.is_none_or(|it| it.file.is_bulk()),
            "the journal recycles every file that is not a bulk file"
        );
        test_assert!(
            self.checks,
            self.active().and_then(|it| it.appended).is_none_or(|it| it.last <= at),
            "retention relies on a Raft group's time never falling"
        );
        self.start_epoch(batch.leader_epoch);
        let len = batch.len();
        if self.active().is_none() {
            self.segments.push_back(Segment::new(self.next_offset));
        }
        let active = self.segments.back_mut().expect("an active segment exists");
        if let Some(source) = source {
            let planted =
                self.mutants.planted(Mutant::ExtentEpochLost).then(|| Stored { leader_epoch: 0, ..batch.clone() });
            extent_map::ExtentMap::add(&mut active.map, active.len, planted.as_ref().unwrap_or(&batch), source);
        }
        active.append(&batch, at, self.settings.index_interval_bytes);
        self.next_offset = active.next;
        self.unwritten_bytes += len;
        self.appended_bytes += len;
        self.tail.push(batch);
    }

    /// Starts a leader epoch at the log end offset. Called for a leader's first entry, even if it has no records.
    ///
    /// # Panics
    /// If `epoch` is lower than the last one.
    pub fn start_epoch(&mut self, epoch: i32) {
        self.epochs.start(epoch, self.next_offset);
    }

    /// Seals the active segment, if there is one, so that retention can remove it.
    pub fn roll(&mut self) {
        if self.active().is_some() {
            let active = self.segments.back_mut().expect("an active segment exists");
            active.sealed = true;
            self.unindexed.push_back(active.base);
            self.oversized.push_back(active.base);
        }
    }

    fn active(&self) -> Option<&Segment> {
        self.segments.back().filter(|segment| !segment.sealed)
    }

    /// Returns the log end offset, which the next record gets.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Returns the log start offset.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Returns the first offset that can be read from the local segments. Without tiered storage it equals the log start
    /// offset, except after a crash or on a follower without disk space: it can then be higher until the entries that
    /// moved the log start offset are applied.
    pub fn first_readable(&self) -> Offset {
        self.log_start.max(self.first_base())
    }

    /// Returns whether `offset` must be read from the object store. A replica that has dropped segments which its list
    /// does not have yet serves nothing from there.
    pub(crate) fn is_remote(&self, offset: Offset) -> bool {
        let first_base = self.first_base();
        (self.log_start..first_base).contains(&offset) && self.remote.end().is_some_and(|end| end >= first_base)
    }

    /// Returns the offset below which sealed segments are dropped.
    fn dropped_below(&self) -> Offset {
        self.log_start.max(self.deleted_below).max(self.remote.local_start())
    }

    /// Returns the base offset of the first segment that is not about to be dropped.
    pub(crate) fn first_kept(&self) -> Offset {
        let is_kept = |segment: &&Segment| !segment.sealed || segment.next > self.dropped_below();
        self.segments.iter().find(is_kept).map_or(self.next_offset, |segment| segment.base)
    }

    /// Advances the log start offset to `to`, unless it is already higher. The files of segments below it are removed
    /// once no checkpoint references them ([`Log::removal`]).
    ///
    /// # Panics
    /// If `to` is beyond the log end offset.
    pub fn set_log_start(&mut self, to: Offset) {
        assert!(to <= self.next_offset, "the log start offset cannot exceed the log end offset");
        // An entry with a lower offset can commit after a higher one, and must not bring deleted records back.
        self.log_start = self.log_start.max(to);
        self.epochs.cut_below(self.log_start);
        self.remote.trim(self.log_start);
        test_check!(self.checks, check_remote(self));
    }

    /// Drops the segments that end at or below `offset`, which a committed entry has released. A
    /// follower whose disk is full may need their space before it can receive that entry.
    pub(crate) fn delete_ahead(&mut self, offset: Offset) {
        // Only sealed segments are dropped, so the active one would otherwise keep its space.
        if self.next_offset <= offset {
            self.roll();
        }
        self.deleted_below = self.deleted_below.max(offset.min(self.next_offset));
    }

    /// Returns the largest epoch at or below `epoch`, and its end offset (OffsetForLeaderEpoch, KIP-101, KIP-279).
    /// Returns `None` if `epoch` is above all known epochs, or none is known.
    pub fn epoch_end(&self, epoch: i32) -> Option<(i32, Offset)> {
        let (epoch, end) = self.epochs.end_of(epoch, self.next_offset)?;
        test_assert!(self.checks, end <= self.next_offset, "an epoch starts at the log end offset, which never falls");
        // The oldest epoch can start below the log start offset, where a consumer could not resume.
        Some((epoch, end.max(self.log_start)))
    }

    /// For a planted bug: clears the leader epoch cache.
    pub(crate) fn forget_epochs(&mut self) {
        self.epochs = Epochs::default();
    }

    /// Returns the latest leader epoch. For invariant checks.
    pub fn last_epoch(&self) -> Option<i32> {
        self.epochs.last()
    }

    /// Returns whether all batches are written, no work is in flight or pending, and no file is damaged.
    pub fn is_idle(&self) -> bool {
        self.condition == Condition::Usable
            && self.unwritten_bytes == 0
            && self.ops.is_empty()
            && self.index_job.is_none()
            && self.compaction.is_none()
            && self.unindexed.is_empty()
            && self.damaged.is_empty()
            && self.queued_snapshot_reads.is_empty()
            && self.removable.is_empty()
    }

    /// Schedules all unwritten batches for writing, and retries allocations that failed on a full disk.
    pub fn flush(&mut self) {
        self.flush_to = self.next_offset;
        self.write_refused = false;
        if self.condition == Condition::Full {
            self.condition = Condition::Usable;
        }
    }

    /// Returns the bytes appended since the recorded checkpoint, which a restart would apply again. For invariant
    /// checks.
    pub fn unsynced_bytes(&self) -> u64 {
        self.appended_bytes - self.recorded_bytes
    }

    /// Sets whether clients read from this replica. If they do not, written data need not stay in the page cache.
    pub fn expect_readers(&mut self, expected: bool) {
        self.has_readers = expected;
    }

    /// Returns the size of the in-memory tail.
    pub fn tail_bytes(&self) -> u64 {
        self.tail.bytes()
    }

    /// Returns the size of the unwritten batches, which cannot be evicted from the tail.
    pub fn unwritten_bytes(&self) -> u64 {
        self.unwritten_bytes
    }

    /// Returns the size of all live segments, including batches of the first one that are below the log start offset.
    pub fn total_bytes(&self) -> u64 {
        self.segments.iter().filter(|segment| segment.next > self.log_start).map(|segment| segment.len).sum()
    }

    /// Evicts written batches from the tail until it holds at most `keep_bytes`, or only unwritten batches.
    pub fn evict_tail(&mut self, keep_bytes: u64) {
        if self.mutants.planted(Mutant::TailNeverEvicted) {
            return;
        }
        self.tail.evict(keep_bytes, self.written);
        test_assert!(
            self.checks,
            !self.is_usable() || self.tail_start() <= self.written,
            "an unwritten batch exists only in the tail"
        );
    }

    /// Returns the segments that end above the log start offset, oldest first.
    pub fn extents(&self) -> impl Iterator<Item = Extent> + '_ {
        self.segments.iter().filter(|segment| segment.next > self.log_start).map(Segment::extent)
    }

    /// Like [`Log::extents`], for both tiers. No byte is counted twice.
    pub(crate) fn extents_in_both_tiers(&self) -> Vec<Extent> {
        let live = self.segments.iter().filter(|segment| segment.next > self.log_start);
        let extents = self.remote.followed_by(live.map(|segment| (segment.base, segment.extent())));
        test_check!(self.checks, check::check_both_tiers(self, &extents));
        extents
    }

    /// Returns the base offset of the active segment, if there is one.
    pub fn active_base(&self) -> Option<Offset> {
        self.active().map(|active| active.base)
    }

    /// Returns the Raft group's time when the active segment's first batch was appended.
    pub fn active_since(&self) -> Option<Timestamp> {
        self.active().and_then(|active| active.appended).map(|appended| appended.first)
    }

    /// Returns the batch that starts at `base`, if the tail holds it. For invariant checks.
    pub(crate) fn tail_batch(&self, base: Offset) -> Option<&Stored> {
        self.tail.from(base).next().filter(|batch| batch.base_offset == base)
    }

    /// The first offset the tail holds.
    fn tail_start(&self) -> Offset {
        self.tail.start().unwrap_or(self.next_offset)
    }

    /// The segment that holds an offset, or the last one before it.
    fn segment_of(&self, offset: Offset) -> Option<&Segment> {
        self.position_of(offset).map(|at| &self.segments[at])
    }

    fn position_of(&self, offset: Offset) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)
    }

    /// Returns the segment with this base offset. It must exist: segments with a command in flight are never dropped.
    fn segment_mut(&mut self, base: Offset) -> &mut Segment {
        let at = self.position_of(base).expect("a segment with pending work is retained");
        let segment = &mut self.segments[at];
        assert_eq!(segment.base, base, "a segment with pending work is retained");
        segment
    }

    /// Returns every file that the log or one of its checkpoints may still need. Files on disk that no log lists are
    /// orphans from before a restart.
    pub fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        let segments = self.segments.iter().flat_map(Segment::files);
        segments
            .chain(self.index_job.iter().map(|job| job.file))
            .chain(self.checkpoint.file())
            .chain(self.compaction.iter().flat_map(Compaction::files))
            .chain(self.rebuilder.output_file())
            .chain(self.recorded.iter().map(|recorded| recorded.manifest.state))
            .chain(self.obsolete.iter().copied())
            .chain(self.removable.iter().copied())
            .chain(self.retired.iter().copied())
            .chain(self.markers.files())
    }

    /// Asserts the invariants of [`Log`].
    pub fn check(&self) {
        assert!(self.log_start <= self.next_offset, "the log starts at or before its end");
        if !self.is_usable() {
            return;
        }
        assert!(self.epochs.entries().is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1), "epochs ascend");
        let is_planted = self.mutants.planted(Mutant::LocalStartAboveTieredEnd);
        assert!(
            is_planted || self.remote.is_valid(self.log_start, self.next_offset),
            "the remote segments leave no gap"
        );
        let mut end = None;
        for segment in &self.segments {
            assert!(end.is_none_or(|end| end == segment.base), "segments are contiguous");
            assert!(segment.base < segment.next, "no segment is empty");
            assert!(segment.synced <= segment.written && segment.written <= segment.len, "synced <= written <= len");
            assert!(segment.file_written() <= segment.allocated, "everything is written into allocated space");
            let in_memory = if segment.is_indexed() { 0 } else { segment.aborts.count };
            assert_eq!(segment.aborts.entries.len(), in_memory, "aborted transactions leave memory with the index");
            end = Some(segment.next);
        }
        assert!(end.is_none_or(|end| end == self.next_offset), "the last segment ends where the log does");
        assert!(self.segments.iter().rev().skip(1).all(|segment| segment.sealed), "only the last segment is active");
        assert!(
            self.tail_start() <= self.written && self.written <= self.next_offset,
            "the tail holds all unwritten batches"
        );
        let unwritten: u64 = self.segments.iter().map(|segment| segment.len - segment.written).sum();
        assert_eq!(unwritten, self.unwritten_bytes, "unwritten_bytes matches the segments");
        // A damaged state blob is exempt, because the next checkpoint replaces it.
        let mut damaged = self.damaged.keys().filter(|file| file.kind() != FileKind::State);
        let stray = damaged.find(|file| !self.files().any(|own| own == **file));
        assert_eq!(stray, None, "damaged files belong to the log");
    }
}
