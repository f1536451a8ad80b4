//! Reads batches by offset.
//!
//! A read from the tail completes immediately. A read from a segment usually takes one to three disk reads: the index,
//! the batches, and a larger read if the first batch did not fit.
//!
//! Offsets, lengths and CRCs of data from disk are verified. Damaged data is reported and never served.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::check::check_fetched;
use super::epochs::Epochs;
use super::op::{Op, SnapshotReadId, bytes_of};
use super::plan::{BatchRange, Fetch, Goal, Need, Outcome, Purpose, ReadError, ReadId};
use super::segment::{Companion, Entry, Index, IndexFile, Segment, decode_index, floor, is_index_of};
use super::{Done, Log, end_offset};
use crate::coverage;
use crate::disk::{DiskCommand, DiskResult};
use crate::id::{FileId, Offset};
use crate::kafka::batch::{Check, Damage, HEADER_BYTES, Header, views};
use crate::mutants::Mutant;

/// The immediate result of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Read {
    /// Complete batches. The first may start below the requested offset. Empty if the first batch exceeds the size
    /// limit.
    Ready(Vec<Bytes>),
    /// The read needs the disk. The result arrives as [`Done::Read`].
    Pending(ReadId),
    /// No batch is available yet in the requested range.
    AtEnd,
    /// The offset is below the log start offset or beyond the log end offset.
    OutOfRange,
}

/// What one read from an offset can cover.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    /// An upper bound on its size.
    pub(crate) bytes: u64,
    /// The end of the offset's segment. A read continues beyond it only in the tail.
    pub(crate) segment_end: Offset,
}

impl Span {
    pub(crate) fn of(log: &Log, from: Offset) -> Option<Self> {
        let Some(segment) = log.segment_of(from) else {
            return log.remote.above(from).next().map(|remote| Self { bytes: remote.bytes, segment_end: remote.end });
        };
        let entries = log.index_of(segment).ok().filter(|entries| !entries.is_empty());
        let start = entries.map_or(0, |entries| entries[floor(entries, from)].position);
        let on_disk = if from < log.tail_start() { segment.written.saturating_sub(start) } else { 0 };
        // An offset in the gap at the end of a compacted segment is read from a later segment.
        let bytes = if segment.gaps().is_some() { u64::MAX } else { on_disk + log.tail.bytes() };
        Some(Self { bytes, segment_end: segment.next })
    }
}

/// Pending reads, and a cache of the last index file read.
#[derive(Debug, Default)]
pub(super) struct Reads {
    next_id: u64,
    pending: BTreeMap<ReadId, Pending>,
    /// Reads whose next disk command has not been issued.
    queued: Vec<ReadId>,
    /// The number of in-flight reads per file.
    outstanding: BTreeMap<FileId, u64>,
    cached_index: Option<(FileId, IndexFile)>,
    /// Where the last fetch from a file ended. Its consumer continues there, usually between two index entries.
    cursor: Option<Cursor>,
}

/// The start of a batch in a segment.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    file: FileId,
    offset: Offset,
    position: u64,
}

#[derive(Debug)]
struct Pending {
    goal: Goal,
    need: Need,
}

impl Reads {
    /// Describes what a pending read is for.
    pub(super) fn purpose(&self, id: ReadId) -> &'static str {
        match self.pending.get(&id).map(|pending| &pending.goal) {
            Some(Goal::Fetch(_)) | None => "a fetch",
            Some(Goal::Committed(_)) => "a read_committed fetch",
            Some(Goal::Find(_)) => "a search by timestamp",
            Some(Goal::Aborted(_)) => "the aborted transactions of a compaction",
            Some(Goal::RemoteIndex(_)) => "an upload",
        }
    }

    pub(super) fn is_reading(&self, file: FileId) -> bool {
        self.outstanding.contains_key(&file)
    }

    pub(super) fn begin(&mut self, goal: Goal, need: Need) -> ReadId {
        let id = ReadId(self.next_id);
        self.next_id += 1;
        self.resume(id, goal, need);
        id
    }

    fn resume(&mut self, id: ReadId, goal: Goal, need: Need) {
        self.pending.insert(id, Pending { goal, need });
        self.queued.push(id);
    }

    /// Returns the content of an index file if it is cached, or else the read that loads it.
    pub(super) fn index_file(&self, index: &Companion) -> Result<&IndexFile, Need> {
        match &self.cached_index {
            Some((file, content)) if *file == index.file => Ok(content),
            Some(_) | None => Err(Need { file: index.file, at: 0, len: index.len, purpose: Purpose::Index(*index) }),
        }
    }

    /// Counts an in-flight read of `file`, which prevents its removal.
    pub(super) fn hold(&mut self, file: FileId) {
        *self.outstanding.entry(file).or_default() += 1;
    }

    /// Drops all pending reads without a result. Their in-flight commands still hold their files.
    pub(super) fn forget(&mut self) {
        self.pending.clear();
        self.queued.clear();
        self.cached_index = None;
        self.cursor = None;
    }

    pub(super) fn release(&mut self, file: FileId) {
        let count = self.outstanding.get_mut(&file).expect("a completed read was counted");
        *count -= 1;
        if *count == 0 {
            self.outstanding.remove(&file);
        }
    }
}

impl Log {
    /// Returns whether the read is still pending, so that its [`Done`] event will follow.
    pub fn is_reading(&self, read: ReadId) -> bool {
        let out = |op: &Op| matches!(op, Op::Read { id, .. } if *id == read);
        self.reads.pending.contains_key(&read)
            && (self.reads.queued.contains(&read)
                || self.ops.iter().any(|(tag, op)| out(op) && !self.stale.contains(tag)))
    }

    /// Reads complete batches, from the one that contains `from` up to the last that starts below `below`.
    ///
    /// The result is limited to `max_bytes`. With `at_least_one`, the first batch is returned even if it is larger
    /// (KIP-74).
    pub fn read(&mut self, from: Offset, below: Offset, max_bytes: u64, at_least_one: bool) -> Read {
        let fetch = Fetch { from, below, max_bytes, at_least_one };
        if let Some(read) = self.read_without_batches(&fetch) {
            return read;
        }
        match self.plan_fetch(&fetch) {
            Outcome::Batches(batches) => Read::Ready(batches),
            Outcome::Need(need) => Read::Pending(self.reads.begin(Goal::Fetch(fetch), need)),
            Outcome::Failed(_) => Read::OutOfRange,
            Outcome::Committed(_) | Outcome::Aborted(_) | Outcome::Candidate(_) | Outcome::Missing(_) => {
                unreachable!("planning a fetch yields batches, a read or an error")
            }
        }
    }

    /// Returns the result of a read whose offsets or size limit rule out any batch.
    pub(super) fn read_without_batches(&self, fetch: &Fetch) -> Option<Read> {
        if fetch.from < self.first_readable() || fetch.from > self.next_offset {
            return Some(Read::OutOfRange);
        }
        Fetch { below: fetch.below.min(self.next_offset), ..*fetch }.without_batches()
    }

    /// Issues the next disk command of each queued read.
    pub(super) fn poll_reads(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        for id in std::mem::take(&mut self.reads.queued) {
            let need = &self.reads.pending[&id].need;
            let (file, at, len) = (need.file, need.at, need.len);
            self.reads.hold(file);
            self.issue(Op::Read { id, file }, DiskCommand::Read { file, at, len }, out);
        }
    }

    pub(super) fn read_done(
        &mut self,
        id: ReadId,
        file: FileId,
        result: DiskResult,
        verified_bytes: usize,
    ) -> Option<Done> {
        self.reads.release(file);
        let Pending { mut goal, need } = self.reads.pending.remove(&id).expect("a completed read was pending");
        if self.obsolete.contains(&file) || self.removable.contains(&file) {
            self.reached.insert(coverage::READ_OF_DROPPED_SEGMENT);
        }
        if matches!(&goal, Goal::Committed(read) if read.replacements != self.replacements) {
            self.reached.insert(coverage::COMMITTED_READ_RESTARTED);
        }
        // A search would skip the offsets that have moved to the object store.
        let is_overtaken = matches!(&goal, Goal::Find(search) if self.is_remote(search.start.max(self.log_start)));
        if is_overtaken || matches!(&goal, Goal::Committed(read) if self.is_remote(read.fetch.from)) {
            self.reached.insert(coverage::READ_OVERTAKEN_BY_TIERING);
        }
        let outcome = match result {
            _ if is_overtaken && !self.mutants.planted(Mutant::ReadNotRestartedAfterDrop) => {
                Outcome::Failed(ReadError::OutOfRange)
            }
            Ok(output) => self.advance(&mut goal, &need, bytes_of(output), verified_bytes),
            Err(error) => Outcome::Failed(ReadError::Disk(error)),
        };
        if let Outcome::Failed(error) = &outcome {
            self.record_damage(file, error);
        }
        match (outcome, &goal) {
            (Outcome::Missing(_), _) => unreachable!("advance continues past offset gaps"),
            (Outcome::Need(need), _) => {
                self.reads.resume(id, goal, need);
                None
            }
            (Outcome::Batches(batches), _) => Some(Done::Read(id, Ok(batches))),
            (Outcome::Committed(fetched), _) => Some(Done::ReadCommitted(id, Ok(fetched))),
            (Outcome::Aborted(aborted), Goal::RemoteIndex(read)) => {
                Some(Done::Copied(SnapshotReadId(read.copy), Some(read.encode(&aborted))))
            }
            (Outcome::Failed(_), Goal::RemoteIndex(read)) => Some(Done::Copied(SnapshotReadId(read.copy), None)),
            (Outcome::Aborted(aborted), _) => {
                self.input_aborts_read(id, Some(aborted));
                None
            }
            (Outcome::Candidate(candidate), _) => Some(Done::Lookup(id, Ok(candidate))),
            (Outcome::Failed(error), Goal::Fetch(_)) => Some(Done::Read(id, Err(error))),
            (Outcome::Failed(error), Goal::Committed(_)) => Some(Done::ReadCommitted(id, Err(error))),
            (Outcome::Failed(error), Goal::Find(_)) => Some(Done::Lookup(id, Err(error))),
            (Outcome::Failed(_), Goal::Aborted(_)) => {
                self.input_aborts_read(id, None);
                None
            }
        }
    }

    fn advance(&mut self, goal: &mut Goal, need: &Need, bytes: Bytes, verified_bytes: usize) -> Outcome {
        let verified_bytes = if self.mutants.planted(Mutant::DamageServed) { usize::MAX } else { verified_bytes };
        // A read requests only bytes that were written, so a short result is never just the end of the data.
        if (bytes.len() as u64) < need.len {
            return need.damaged("the file is truncated");
        }
        match need.purpose {
            Purpose::Index(index) => {
                match decode_index(bytes, &index).and_then(|it| validate_index(self, &index, it)) {
                    Ok(content) => {
                        self.reads.cached_index = Some((index.file, content));
                        match goal {
                            Goal::Fetch(fetch) => self.plan_fetch(fetch),
                            Goal::Committed(read) => self.plan_committed(read),
                            Goal::Find(search) => self.plan_find(search),
                            Goal::Aborted(scan) => self.scan_aborted(scan).map_or_else(Outcome::Need, Outcome::Aborted),
                            Goal::RemoteIndex(read) => self.plan_remote_index(read),
                        }
                    }
                    Err(what) => {
                        self.reached.insert(coverage::INDEX_DAMAGED);
                        need.damaged(what)
                    }
                }
            }
            Purpose::Batches(range) => match goal {
                Goal::Fetch(fetch) => self.take_batches(fetch, need, range, &bytes, verified_bytes),
                // The bytes may come from a segment that compaction has replaced.
                Goal::Committed(read) if read.replacements != self.replacements => self.plan_committed(read),
                Goal::Committed(read) => {
                    let outcome = self.take_batches(&mut read.fetch, need, range, &bytes, verified_bytes);
                    self.continue_committed(read, outcome)
                }
                Goal::Find(search) => self.scan(search, need, range, bytes),
                Goal::Aborted(_) | Goal::RemoteIndex(_) => {
                    unreachable!("a scan for aborted transactions reads only index files")
                }
            },
        }
    }

    /// Extracts the requested batches from bytes of a segment, and continues past an offset gap and into the tail.
    fn take_batches(
        &mut self,
        fetch: &mut Fetch,
        need: &Need,
        range: BatchRange,
        bytes: &Bytes,
        verified_bytes: usize,
    ) -> Outcome {
        match collect(fetch, need, range, bytes, verified_bytes, &self.epochs, &mut self.reads.cursor) {
            Outcome::Missing(next) => {
                test_assert!(
                    self.checks,
                    range.gaps.is_some() && next >= fetch.from,
                    "only compaction leaves a gap, and a read skips it forwards"
                );
                fetch.from = next;
                self.plan_fetch(fetch)
            }
            Outcome::Batches(mut batches) => {
                // The tail may follow only if it continues these batches, or the consumer would skip offsets.
                if let Some(from) = end_offset(&batches).filter(|end| *end >= self.tail_start()) {
                    let left = fetch.max_bytes.saturating_sub(batches[0].len() as u64);
                    batches.extend(self.tail.read(&Fetch { from, at_least_one: false, ..*fetch }, left));
                }
                test_check!(self.checks, check_fetched(fetch, &batches, range.gaps.is_some()));
                Outcome::Batches(batches)
            }
            outcome => outcome,
        }
    }

    /// Returns a segment's index if it is in memory, or else the read that loads it.
    pub(super) fn index_of<'a>(&'a self, segment: &'a Segment) -> Result<&'a [Entry], Need> {
        match &segment.index {
            Index::Memory(entries) => Ok(entries),
            Index::File(index) => Ok(&self.reads.index_file(index)?.entries),
        }
    }

    pub(super) fn plan_fetch(&self, fetch: &Fetch) -> Outcome {
        // Retention or tiering may have dropped the segment while the read waited for the disk.
        if fetch.from < self.first_readable() {
            return Outcome::Failed(ReadError::OutOfRange);
        }
        if fetch.from >= self.tail_start() {
            let max_bytes = if self.mutants.planted(Mutant::MoreThanAsked) { u64::MAX } else { fetch.max_bytes };
            let batches = self.tail.read(fetch, max_bytes);
            test_check!(self.checks, check_fetched(fetch, &batches, false));
            return Outcome::Batches(batches);
        }
        let segment = self.segment_of(fetch.from).expect("every offset of the log is in a segment");
        let file = segment.file.expect("batches below the tail are in a file");
        let end = segment.written;
        let (offset, position, skipped_max) = match self.reads.cursor {
            // Compaction moves batches to other positions, so the cursor is valid only for the same file.
            Some(cursor) if (cursor.file, cursor.offset) == (file, fetch.from) && cursor.position < end => {
                (cursor.offset, cursor.position, 0)
            }
            _ => match self.index_of(segment).map(|entries| entries[floor(entries, fetch.from)]) {
                Ok(entry) => (entry.offset, entry.position, self.settings.index_interval_bytes),
                Err(need) => return Outcome::Need(need),
            },
        };
        test_assert!(
            self.checks,
            segment.sparse || offset <= fetch.from,
            "the first batch of a segment has an index entry"
        );
        test_assert!(self.checks, position < end, "a batch leaves the tail only after it is written");
        let gaps = if self.mutants.planted(Mutant::GapIsDamage) { None } else { segment.gaps() };
        Outcome::Need(Need {
            file,
            at: position,
            len: skipped_max.saturating_add(fetch.chunk_bytes()).min(end - position),
            purpose: Purpose::Batches(BatchRange { expect: offset, end, gaps }),
        })
    }
}

impl Fetch {
    /// Returns the result if the read's own limits rule out any batch.
    pub(crate) fn without_batches(&self) -> Option<Read> {
        if self.from >= self.below {
            return Some(Read::AtEnd);
        }
        (self.max_bytes == 0 && !self.at_least_one).then(|| Read::Ready(Vec::new()))
    }

    fn chunk_bytes(&self) -> u64 {
        self.max_bytes.saturating_add(HEADER_BYTES as u64)
    }

    /// Requests at least `min_bytes` more from the same file, starting at position `at`.
    fn more(&self, need: &Need, at: u64, range: BatchRange, min_bytes: u64) -> Outcome {
        match (range.end.checked_sub(at), range.gaps) {
            // Only a compacted segment may end before the offset. Skipping ahead in any other would hide lost records.
            (Some(0), Some(next)) => Outcome::Missing(next),
            (Some(left), _) if left >= min_bytes => {
                let len = min_bytes.max(self.chunk_bytes()).min(left);
                Outcome::Need(Need { at, len, purpose: Purpose::Batches(range), ..*need })
            }
            _ => need.damaged(format_args!("offset {} was not found at its indexed position", self.from)),
        }
    }
}

/// Rejects the content of an index file if it points beyond its segment.
fn validate_index(log: &Log, index: &Companion, content: IndexFile) -> Result<IndexFile, &'static str> {
    let is_owner = |segment: &&Segment| matches!(segment.index, Index::File(own) if own.file == index.file);
    match log.segments.iter().find(is_owner) {
        Some(segment) if !is_index_of(&content.entries, segment.len) => Err("the index does not match its segment"),
        Some(_) | None => Ok(content),
    }
}

/// Checks the two fields that a batch's CRC does not cover.
fn misplacement(header: &Header, range: BatchRange, epochs: &Epochs) -> Option<String> {
    let base = header.base_offset;
    if !range.fits(Offset(base)) {
        return Some(format!("found offset {base}, expected {}", range.expect));
    }
    // A consumer commits the epoch with its offset, and would later take a wrong one for a truncation (KIP-320).
    let expected = epochs.at(Offset(base)).filter(|epoch| *epoch != header.leader_epoch)?;
    Some(format!("found leader epoch {} at offset {base}, expected {expected}", header.leader_epoch))
}

/// Extracts the requested batches from `bytes`, and moves `cursor` behind them, or returns the next
/// range to read.
fn collect(
    fetch: &Fetch,
    need: &Need,
    mut range: BatchRange,
    bytes: &Bytes,
    verified_bytes: usize,
    epochs: &Epochs,
    cursor: &mut Option<Cursor>,
) -> Outcome {
    let mut at = 0_u64;
    let mut start = None;
    let mut left = fetch.max_bytes;
    loop {
        let rest = usize::try_from(at).ok().and_then(|at| bytes.get(at..)).unwrap_or_default();
        let header = match Header::read(rest) {
            Ok(header) => header,
            Err(Damage::Short) if start.is_none() => {
                return fetch.more(need, need.at + at, range, HEADER_BYTES as u64);
            }
            Err(damage) if start.is_none() => return need.damaged(damage),
            // Return the valid batches. If this is damage, the next read reports it.
            Err(_) => break,
        };
        // The batch's CRC does not cover its base offset, and a misdirected write has a valid CRC too.
        if let Some(damage) = misplacement(&header, range, epochs) {
            if start.is_some() {
                break;
            }
            return need.damaged(damage);
        }
        if header.base_offset >= fetch.below.0 {
            break;
        }
        let total = header.total_bytes();
        let wanted = header.last_offset() >= fetch.from.0;
        if wanted {
            match left.checked_sub(total as u64) {
                Some(rest) => left = rest,
                // A consumer would otherwise stall at a batch that is larger than its limit (KIP-74).
                None if fetch.at_least_one && start.is_none() => left = 0,
                None => break,
            }
        }
        // In a compacted segment, verify skipped batches too. A corrupt last offset would otherwise look like a gap.
        if wanted || range.gaps.is_some() {
            let Some(batch) = rest.get(..total) else {
                if start.is_some() {
                    break;
                }
                return fetch.more(need, need.at + at, range, total as u64);
            };
            let is_verified = at as usize + total <= verified_bytes;
            // Not every consumer verifies CRCs, and none could make this replica repair the file.
            if !is_verified && let Some(Err(damage)) = views(bytes.slice_ref(batch), Check::Crc).next() {
                if start.is_some() {
                    break;
                }
                return need.damaged(damage);
            }
        }
        start = start.or(wanted.then_some(at));
        at += total as u64;
        range.expect = Offset(header.last_offset().saturating_add(1));
    }
    let Some(start) = start else { return Outcome::Batches(Vec::new()) };
    *cursor = Some(Cursor { file: need.file, offset: range.expect, position: need.at + at });
    let batches = bytes.slice(start as usize..at as usize);
    // A slice keeps its whole buffer in memory, while only its own bytes count against the fetch's budget.
    Outcome::Batches(vec![if 2 * batches.len() < bytes.len() { Bytes::copy_from_slice(&batches) } else { batches }])
}

impl Log {
    /// Asserts that each pending read has a command in flight and holds its file.
    pub(super) fn check_reads(&self) {
        let mut outstanding = BTreeMap::new();
        for op in self.ops.values() {
            if let Some(file) = op.held_file() {
                *outstanding.entry(file).or_default() += 1;
                assert!(self.files().any(|own| own == file), "a file being read is retained");
            }
        }
        assert_eq!(self.reads.outstanding, outstanding, "read counts match the in-flight reads");
        self.check_in_flight(self.reads.pending.len(), "a read", |op| matches!(op, Op::Read { .. }));
    }
}
