//! Issues a log's disk commands and handles their results.
//!
//! One segment write is in flight at a time, and batches appended meanwhile are combined into the next. Space is
//! allocated before the file is full, concurrently with writes, so a write waits only if it does not fit. The index
//! files of sealed segments are also written one at a time.

use bytes::Bytes;

use super::extent_map::{Extents, MapContent, StoredExtents};
use super::op::{Op, bytes_of};
use super::segment::{Companion, Index, encode_index};
use super::{Condition, Done, Log, RangeReads, Rebuilder};
use crate::coverage;
use crate::disk::{DiskCommand, DiskError, DiskResult, FileRange};
use crate::id::{FileId, FileIds, FileKind, Offset};
use crate::mutants::Mutant;

/// The maximum size of one write, unless a single batch is larger.
const WRITE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// A file is extended when its free space falls below its last growth divided by this.
const GROWTH_HEADROOM_DIVISOR: u64 = 4;

/// The index file that is being written.
#[derive(Debug)]
pub(super) struct IndexJob {
    pub(super) file: FileId,
    base: Offset,
    /// The index, followed by the extent map if the segment has one.
    bytes: Bytes,
    index_len: usize,
    step: IndexStep,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum IndexStep {
    Allocate,
    Write,
    Waiting,
}

impl Log {
    /// Whether the index file of this segment is being allocated or written.
    pub(super) fn is_indexing(&self, base: Offset) -> bool {
        self.index_job.as_ref().is_some_and(|job| job.base == base && job.step == IndexStep::Waiting)
    }

    /// Cancels writing the index of a dropped segment. Returns the index file, if one was started.
    pub(super) fn forget_index(&mut self, base: Offset) -> Option<FileId> {
        self.unindexed.retain(|of| *of != base);
        self.index_job.take_if(|job| job.base == base).map(|job| job.file)
    }

    /// Appends the disk commands that are ready to `out`. Call it after every other call that changes the log.
    ///
    /// The commands may run concurrently and in any order. The result of each must be passed to [`Log::done`] exactly
    /// once, with its tag.
    pub fn commands(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        match &mut self.condition {
            Condition::Usable | Condition::Full => {
                self.skip_needless_writes();
                // Compaction comes first, so that a new output segment is truncated and indexed in the same call.
                self.poll_compaction(ids, out);
                Rebuilder::poll(self, ids, out);
                self.poll_trim(out);
                self.poll_write(ids, out);
                self.poll_index(ids, out);
                self.poll_checkpoint(ids, out);
                self.poll_reads(out);
                self.poll_snapshot_reads(out);
                RangeReads::poll(self, out);
                self.poll_scrub(out);
                self.poll_map_read(out);
                out.append(&mut self.mapped_reads.queued);
                self.poll_removals(out);
                self.poll_markers(out);
            }
            Condition::Restoring { manifest, issued } => {
                if !std::mem::replace(issued, true) {
                    let command = DiskCommand::Read { file: manifest.state, at: 0, len: manifest.state_len };
                    self.issue(Op::ReadState, command, out);
                }
            }
            Condition::Failed => {}
        }
    }

    pub(super) fn issue(&mut self, op: Op, command: DiskCommand, out: &mut Vec<(u64, DiskCommand)>) {
        let tag = self.next_tag;
        self.next_tag += 1;
        self.ops.insert(tag, op);
        out.push((tag, self.translate(tag, command)));
    }

    /// Handles the result of a disk command, and returns the resulting events.
    ///
    /// # Panics
    /// If no command with this tag is in flight.
    pub fn done(&mut self, tag: u64, result: DiskResult) -> Vec<Done> {
        self.done_verified(tag, result, 0)
    }

    /// Like [`Self::done`]. The batches in the first `verified_bytes` of a read are known to have a correct CRC.
    pub(crate) fn done_verified(&mut self, tag: u64, result: DiskResult, verified_bytes: usize) -> Vec<Done> {
        let Some(result) = self.translate_result(tag, result) else { return Vec::new() };
        let op = self.ops.remove(&tag).expect("a command with this tag is in flight");
        // A sync can succeed although an earlier write has failed, and must not complete a checkpoint then.
        if self.condition == Condition::Failed {
            return Vec::new();
        }
        // A snapshot has replaced the segments of this command, so its result must not count for the new ones.
        if self.stale.remove(&tag) {
            self.reached.insert(coverage::OPERATION_OUTLIVED_LOG);
            return self.stale_done(op, result);
        }
        match op {
            Op::Copy { copy, file, range } => vec![self.snapshot_read_done(copy, file, range, result)],
            Op::Scrub { file, len } => {
                self.scrub_done(file, len, result);
                Vec::new()
            }
            Op::ReadMap { file, stored } => {
                self.map_read_done(file, stored, result);
                Vec::new()
            }
            Op::Read { id, file } => self.read_done(id, file, result, verified_bytes).into_iter().collect(),
            Op::CompactionRead { .. } | Op::CompactionAllocate { .. } | Op::CompactionWrite => {
                match self.compaction_done(&op, result) {
                    Ok(()) => Vec::new(),
                    Err(error) => vec![self.failed(error)],
                }
            }
            Op::Rebuild(op) => Rebuilder::done(self, op, result),
            Op::Range(read) => {
                RangeReads::done(self, read, result);
                Vec::new()
            }
            Op::ReadState => vec![match result {
                Ok(output) => self.restored(bytes_of(output)),
                // A snapshot can replace a lost state blob, so this is damage and not a failed disk.
                Err(DiskError::Missing) => {
                    self.condition = Condition::Failed;
                    Done::Corrupt("the state blob is missing".into())
                }
                Err(error @ (DiskError::Full | DiskError::Io(_))) => self.failed(error),
            }],
            Op::Remove => match result {
                Ok(_) | Err(DiskError::Missing) => Vec::new(),
                Err(error @ (DiskError::Full | DiskError::Io(_))) => vec![self.failed(error)],
            },
            // A marker only speeds up the next scrub.
            Op::Mark => Vec::new(),
            Op::Trim => match self.trimmed(result) {
                Ok(()) => Vec::new(),
                Err(error) => vec![self.failed(error)],
            },
            Op::AllocateSegment { .. } | Op::AllocateIndex | Op::AllocateState => match result {
                Ok(_) => {
                    self.allocated(&op, true);
                    Vec::new()
                }
                Err(DiskError::Full) => {
                    self.refused = self.requested_bytes(&op);
                    self.allocated(&op, false);
                    vec![self.found_disk_full()]
                }
                Err(error @ (DiskError::Missing | DiskError::Io(_))) => vec![self.failed(error)],
            },
            Op::WriteSegment { .. } | Op::WriteIndex | Op::Sync { .. } | Op::WriteState => match result {
                Ok(_) => self.stored(op).into_iter().collect(),
                Err(DiskError::Full) => vec![self.on_write_refused(&op)],
                // The file's content is unknown. A checkpoint of it would let the journal drop the only good copy.
                Err(error) => vec![self.failed(error)],
            },
        }
    }

    fn found_disk_full(&mut self) -> Done {
        self.condition = Condition::Full;
        // Free the space used by the compaction's output.
        self.abandon_compaction();
        Done::Full
    }

    /// Handles a write that found the disk full. The next flush repeats it.
    fn on_write_refused(&mut self, op: &Op) -> Done {
        let allocation = match op {
            Op::WriteSegment { bytes, .. } => {
                self.refused = *bytes;
                self.writing = false;
                self.write_refused = true;
                return self.found_disk_full();
            }
            Op::WriteIndex => Op::AllocateIndex,
            Op::WriteState => Op::AllocateState,
            // After a failed sync, it is unknown which writes are lost.
            _ => return self.failed(DiskError::Full),
        };
        self.refused = self.requested_bytes(&allocation);
        self.allocated(&allocation, false);
        self.found_disk_full()
    }

    pub(super) fn failed(&mut self, error: DiskError) -> Done {
        self.condition = Condition::Failed;
        Done::Failed(error)
    }

    /// Passes over the unwritten batches that are already deleted or in bulk files. No disk command is issued for them,
    /// so a caller that waits for the log's writes must call this first.
    pub(crate) fn skip_needless_writes(&mut self) {
        self.drop_expired_segments();
        self.skip_mapped_batches();
    }

    /// Counts the next batches as written if they are in bulk files. The segment's file must exist even if it stays
    /// empty.
    fn skip_mapped_batches(&mut self) {
        // A write in flight advances `written` when it completes, so its batches would be counted twice.
        while !self.writing && self.unwritten_bytes > 0 {
            let at = self.position_of(self.written).expect("unwritten batches belong to a segment");
            let segment = &mut self.segments[at];
            if segment.allocated == 0 || !segment.is_mapped(segment.written) {
                return;
            }
            let batch = self.tail.from(self.written).next().expect("the tail holds all unwritten batches");
            test_assert!(
                self.checks,
                segment.bulk_extents().and_then(|it| it.batch_range(batch.base_offset))
                    == Some(segment.written..segment.written + batch.len()),
                "a batch needs no write only if an extent holds all of it"
            );
            // The batch is durable in its bulk file, but `synced` stands for a prefix. Raising it past unsynced batches
            // would make the next checkpoint skip their sync.
            if segment.synced == segment.written || self.mutants.planted(Mutant::MappedBatchSkipsSync) {
                segment.synced = segment.written + batch.len();
            }
            segment.written += batch.len();
            self.unwritten_bytes -= batch.len();
            self.written = Offset(batch.last_offset.0 + 1);
        }
    }

    fn poll_write(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        let due = self.flush_to > self.written || self.unwritten_bytes >= self.settings.write_threshold;
        if self.writing || self.write_refused || self.unwritten_bytes == 0 || !due {
            return;
        }
        let at = self.position_of(self.written).expect("unwritten batches belong to a segment");
        let segment = &mut self.segments[at];
        let gathered = self.tail.gather(self.written, segment, WRITE_BYTES_MAX);
        assert!(gathered.bytes > 0, "the tail holds all unwritten batches");
        test_assert!(
            self.checks,
            segment.synced <= segment.written,
            "a write never overwrites the bytes of a checkpoint"
        );
        test_assert!(
            self.checks,
            self.tail.from(self.written).next().is_some_and(|it| it.base_offset == self.written),
            "writes end between batches, so none is skipped or repeated"
        );
        let (base, written, allocated) = (segment.base, segment.file_written(), segment.allocated);
        let end = (written + gathered.slices.iter().map(|slice| slice.len() as u64).sum::<u64>()).max(1);
        // Allocate ahead only for an active segment that is below its maximum size.
        let may_grow = !segment.sealed && allocated < self.settings.segment_bytes;
        let file = *segment.file.get_or_insert_with(|| ids.mint(FileKind::Segment));
        if end <= allocated {
            self.writing = true;
            let op = Op::WriteSegment { base, bytes: gathered.bytes, next: gathered.next };
            let command = DiskCommand::Write {
                file,
                at: written,
                bytes: gathered.slices,
                durable: false,
                cold: !self.has_readers,
            };
            self.issue(op, command, out);
        }
        let growth = allocated.min(self.settings.allocate_step).min(self.allocate_ahead_max);
        let needs_space = end > allocated || (may_grow && allocated - end < growth / GROWTH_HEADROOM_DIVISOR);
        // Commands run in any order, so a truncation in flight could take back the new space.
        let busy = self.allocating.is_some() || self.trimming == Some(base);
        if needs_space && !busy && self.condition != Condition::Full {
            self.allocating = Some(base);
            let steps = self.mutants.planted(Mutant::RoomInSteps);
            let min_len = if steps { self.settings.allocate_step } else { 0 };
            let min_len = end.max(allocated + 1).max(min_len);
            // On a nearly full disk, the usual step can fail again and again although the waiting write would fit.
            let len = if self.refused > 0 {
                self.settings.minimal_allocation(min_len)
            } else {
                self.allocation_ahead(min_len)
            };
            assert!(len >= end && len > allocated, "an allocation lets the waiting write proceed, even on a full disk");
            self.issue(Op::AllocateSegment { base, file, len }, DiskCommand::Allocate { file, len }, out);
        }
    }

    fn poll_index(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        if self.index_job.is_none() {
            // The extent map leaves memory with the index, and the remaining writes still need it.
            let ready = self.unindexed.front().filter(|base| {
                let segment = self.segment_of(**base).expect("segments queued for indexing exist");
                segment.written == segment.len
            });
            let Some(base) = ready.copied() else { return };
            self.unindexed.pop_front();
            let checks = self.checks;
            let segment = self.segment_mut(base);
            let Index::Memory(entries) = &segment.index else { panic!("the segment already has an index file") };
            let index = encode_index(entries, &segment.aborts.entries);
            assert!(segment.sealed, "an index file is never extended, so its segment is sealed");
            test_check!(checks, super::check::check_index(segment, entries, &index));
            let map = segment.bulk_extents().map(Extents::encode).unwrap_or_default();
            let (index_len, bytes) = (index.len(), [index, map].concat().into());
            let file = ids.mint(FileKind::SegmentIndex);
            self.index_job = Some(IndexJob { file, base, bytes, index_len, step: IndexStep::Allocate });
        }
        let job = self.index_job.as_mut().expect("an index job exists");
        let (op, command) = match job.step {
            IndexStep::Allocate if self.condition == Condition::Full => return,
            IndexStep::Allocate => {
                let len = job.bytes.len() as u64;
                (Op::AllocateIndex, DiskCommand::Allocate { file: job.file, len })
            }
            IndexStep::Write => {
                let bytes = vec![job.bytes.clone()];
                (Op::WriteIndex, DiskCommand::Write { file: job.file, at: 0, bytes, durable: false, cold: false })
            }
            IndexStep::Waiting => return,
        };
        job.step = IndexStep::Waiting;
        self.issue(op, command, out);
    }

    /// Whether a read or a pin prevents the removal of a file.
    pub(super) fn is_held(&self, file: FileId) -> bool {
        self.reads.is_reading(file) || self.pins.contains_key(&file) || self.references.needs_index(file)
    }

    fn poll_removals(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        // A dropped segment's map holds its index file. Releasing the maps first lets both files be removed below.
        for file in &self.removable {
            if !self.is_held(*file) {
                self.references.remove_file(*file);
            }
        }
        for file in std::mem::take(&mut self.removable) {
            if self.is_held(file) {
                self.removable.push(file);
            } else if self.mutants.planted(Mutant::HealedStaysDamaged) {
                self.issue(Op::Remove, DiskCommand::Remove { file }, out);
            } else {
                test_check!(self.checks, super::check::check_removal(self, file));
                self.damaged.remove(&file);
                for file in std::iter::once(file).chain(self.markers.remove(file)) {
                    self.issue(Op::Remove, DiskCommand::Remove { file }, out);
                }
            }
        }
    }

    /// Returns the number of new bytes that an allocation requested, or 0 for other commands.
    fn requested_bytes(&self, op: &Op) -> u64 {
        match op {
            Op::AllocateSegment { base, len, .. } => {
                len - self.segment_of(*base).map_or(0, |segment| segment.allocated)
            }
            Op::AllocateIndex => self.index_job.as_ref().map_or(0, |job| job.bytes.len() as u64),
            Op::AllocateState => self.state_bytes(),
            Op::WriteSegment { .. }
            | Op::WriteIndex
            | Op::Sync { .. }
            | Op::WriteState
            | Op::ReadState
            | Op::Trim
            | Op::Remove
            | Op::Mark
            | Op::Copy { .. }
            | Op::Scrub { .. }
            | Op::ReadMap { .. }
            | Op::CompactionRead { .. }
            | Op::CompactionAllocate { .. }
            | Op::CompactionWrite
            | Op::Rebuild(_)
            | Op::Range(_)
            | Op::Read { .. } => 0,
        }
    }

    fn allocated(&mut self, op: &Op, succeeded: bool) {
        match op {
            Op::AllocateSegment { base, len, .. } => {
                self.allocating = None;
                if succeeded {
                    self.segment_mut(*base).allocated = *len;
                    self.refused = 0;
                }
            }
            Op::AllocateIndex => {
                let job = self.index_job.as_mut().expect("an index is being written");
                job.step = if succeeded { IndexStep::Write } else { IndexStep::Allocate };
            }
            Op::AllocateState => self.state_allocated(succeeded),
            Op::WriteSegment { .. }
            | Op::WriteIndex
            | Op::Trim
            | Op::Sync { .. }
            | Op::WriteState
            | Op::ReadState
            | Op::Remove
            | Op::Mark
            | Op::Copy { .. }
            | Op::Scrub { .. }
            | Op::ReadMap { .. }
            | Op::CompactionRead { .. }
            | Op::CompactionAllocate { .. }
            | Op::CompactionWrite
            | Op::Rebuild(_)
            | Op::Range(_)
            | Op::Read { .. } => unreachable!("not an allocation"),
        }
    }

    fn stored(&mut self, op: Op) -> Option<Done> {
        match op {
            Op::WriteSegment { base, bytes, next } => {
                assert!(next > self.written, "one write is in flight, and its segment is not dropped meanwhile");
                let segment = self.segment_mut(base);
                segment.written += bytes;
                assert!(
                    (segment.written == segment.len) == (segment.next == next),
                    "writes advance by whole batches, in bytes and in offsets"
                );
                self.written = next;
                self.unwritten_bytes -= bytes;
                self.writing = false;
                None
            }
            Op::WriteIndex => {
                let job = self.index_job.take().expect("an index is being written");
                let segment = self.segment_mut(job.base);
                assert!(
                    segment.written == segment.len,
                    "writes need the extent map, which leaves memory with the index"
                );
                segment.aborts = segment.aborts.summary();
                let (index, extents) = job.bytes.split_at(job.index_len);
                let (file, len) = (job.file, index.len() as u64);
                segment.index = Index::File(Companion { file, len, crc: crc32c::crc32c(index), synced: false });
                if let Some(map) = &mut segment.map {
                    let range = FileRange::new(file, len, extents.len() as u64);
                    map.content = MapContent::Stored(StoredExtents { range, crc: crc32c::crc32c(extents) });
                }
                None
            }
            Op::Sync { segments } => {
                self.synced(&segments);
                None
            }
            Op::WriteState => Some(self.state_written()),
            Op::AllocateSegment { .. }
            | Op::AllocateIndex
            | Op::AllocateState
            | Op::Trim
            | Op::ReadState
            | Op::Remove
            | Op::Mark
            | Op::Copy { .. }
            | Op::Scrub { .. }
            | Op::ReadMap { .. }
            | Op::CompactionRead { .. }
            | Op::CompactionAllocate { .. }
            | Op::CompactionWrite
            | Op::Rebuild(_)
            | Op::Range(_)
            | Op::Read { .. } => unreachable!("not a write"),
        }
    }
}

impl Log {
    /// Sealed segments get their indexes as soon as they are written.
    pub(super) fn check_indexing(&self) {
        let job = self.index_job.as_ref();
        let out = job.is_some_and(|job| job.step == IndexStep::Waiting);
        self.check_in_flight(out, "an index", |op| matches!(op, Op::AllocateIndex | Op::WriteIndex));
        assert!(job.is_none() || out || self.condition == Condition::Full, "an index waits only for disk space");
        let unindexed = self.segments.iter().filter(|it| it.sealed && matches!(it.index, Index::Memory(_)));
        let mut waiting = unindexed.filter(|segment| job.is_none_or(|job| job.base != segment.base));
        assert!(
            waiting.clone().map(|it| &it.base).eq(&self.unindexed),
            "sealed segments without an index file are queued in order"
        );
        assert!(
            job.is_some() || waiting.all(|it| it.written < it.len),
            "a fully written sealed segment is being indexed"
        );
    }
}
