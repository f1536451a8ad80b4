//! Rebuilds a damaged segment from the intact batches of all replicas.
//!
//! The rebuild copies the segment into a new file, batch by batch. It takes each batch from the local disk if it is
//! intact there, and otherwise from the first other replica that has it ([`super::ranges`]). It needs no leader and no
//! undamaged replica. The index is derived from the batches.
//!
//! The new file must have the CRC of the old one. It then takes that file's place as the output of a compaction would,
//! so the old file stays until a checkpoint has synced and recorded the new one.

mod retry;

use std::ops::Range;

use bytes::Bytes;

use super::aborted::{ABORTED_BYTES, AbortedTxn, SEGMENT_ABORTS_MAX};
use super::checkpoint::Checkpoint;
use super::op::{Op, bytes_of};
use super::op::{Peer, RebuildOp};
use super::receive::UNSYNCED_BYTES_MAX;
use super::segment::{ABORTED_FROM, Index, Segment, decode_index, encode_index, peek_aborted};
use super::{Done, Log};
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::{FileId, FileIds, FileKind, Offset};
use crate::kafka::batch::{Check, HEADER_BYTES, Header, views};
use crate::limits::{COPY_RETRY_TICKS, REQUEST_BYTES_MAX};
use crate::segment_range::{STARTS_MAX, SegmentRange};
pub(crate) use retry::Obstacle;
use retry::{Attempt, Cursor, Retries};

/// The first attempt gives up on a replica that has not responded for this long. Later ones wait up to 8 times as long.
const RESPONSE_TICKS: u32 = 4 * COPY_RETRY_TICKS;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Source {
    Local,
    Peer(Peer),
}

#[derive(Debug)]
enum Step {
    /// The next bytes must be read from the local disk.
    Read,
    /// They were requested from a peer so many ticks ago.
    Request {
        peer: Peer,
        id: u64,
        ticks: u32,
    },
    /// These verified batches must be written.
    Write(Bytes),
    /// A disk command is in flight. Holds the batches that it writes, or that wait for the allocation.
    Waiting(Bytes),
    /// The new file is verified, and can replace the old one.
    Complete,
    Failed(Obstacle),
}

/// The end of an attempt, as far as it is news to the operator.
#[derive(Debug)]
pub(crate) enum RebuildReport {
    /// A segment was rebuilt, with this many bytes from other replicas.
    Rebuilt {
        copied: u64,
    },
    Failed {
        file: FileId,
        offsets: Range<Offset>,
        obstacle: Obstacle,
    },
}

/// One attempt to rebuild a segment.
#[derive(Debug)]
struct Rebuild {
    old: Segment,
    file: FileId,
    output: Segment,
    attempt: Attempt,
    /// The sources in the order in which they are tried, and the position of the current one.
    sources: Vec<Source>,
    current: usize,
    /// Whether a replica did not respond, and was dropped from `sources`.
    is_partial: bool,
    chunk_bytes: u64,
    /// The length to read, once it is known that a chunk of the usual size yields no batch.
    exact_len: Option<u64>,
    /// The local header of the batch at the cursor, once that batch has failed its check.
    header: Bytes,
    /// The bytes taken from peers: in all, and since the last local batch.
    copied: u64,
    copied_run: u64,
    step: Step,
}

/// The rebuilds of one log. It runs one at a time.
#[derive(Default, Debug)]
pub(crate) struct Rebuilder {
    running: Option<Box<Rebuild>>,
    retries: Retries,
    /// The peer that last had a batch. It is asked first, so that one that is down does not delay every segment.
    helpful: Option<Peer>,
    next_id: u64,
    /// The requests to send, each with its id.
    pub(crate) requests: Vec<(Peer, u64, SegmentRange)>,
    pub(crate) reports: Vec<RebuildReport>,
}

/// Returns the live segments that have a damaged file, each with its segment file.
fn damaged_segments(log: &Log) -> impl Iterator<Item = (&Segment, FileId)> {
    let live = log.segments.iter().filter(|segment| segment.next > log.log_start);
    let damaged = live.filter(|segment| segment.files().any(|file| log.is_damaged(file)));
    damaged.filter_map(|segment| Some((segment, segment.file?)))
}

impl Rebuilder {
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn output_file(&self) -> Option<FileId> {
        self.running.as_ref()?.output.file
    }

    /// Returns whether an attempt has failed for a segment that is still damaged.
    pub(crate) fn has_failed(log: &Log) -> bool {
        damaged_segments(log).any(|(_, file)| log.rebuilder.retries.has_failed(file))
    }

    /// Returns whether some damaged segment may still be rebuilt. Without other replicas, only an index can be.
    pub(crate) fn may_succeed(log: &Log, is_alone: bool) -> bool {
        damaged_segments(log)
            .any(|(_, file)| !(log.rebuilder.retries.is_lost(file) || (is_alone && log.is_damaged(file))))
    }

    /// Seals the active segment if it is damaged, because only a sealed one can be rebuilt.
    pub(crate) fn seal_damaged(log: &mut Log) {
        log.roll_if_damaged();
    }

    /// Advances the timers of a damaged log.
    pub(crate) fn tick(log: &mut Log) {
        let files: Vec<FileId> = damaged_segments(log).map(|(_, file)| file).collect();
        log.rebuilder.retries.tick(&files);
        let Some(mut rebuild) = log.rebuilder.running.take() else { return };
        if let Step::Request { peer, id, ticks } = rebuild.step {
            let ticks = ticks + 1;
            rebuild.step = Step::Request { peer, id, ticks };
            // A peer that is down would otherwise stall the rebuild, although another one may have the batch.
            if ticks >= RESPONSE_TICKS << rebuild.attempt.number.min(3) {
                rebuild.sources.remove(rebuild.current);
                // That peer may have the only intact copy, so a failure of this attempt does not prove a loss.
                rebuild.is_partial = true;
                rebuild.exact_len = None;
                rebuild.read_next(log);
            } else if ticks.is_multiple_of(COPY_RETRY_TICKS) {
                // The request or its response may have been lost.
                let range = rebuild.range(log);
                log.rebuilder.requests.push((peer, id, range));
            }
        }
        log.rebuilder.running = Some(rebuild);
    }

    /// Starts to rebuild a damaged segment whose attempt is due, unless a rebuild is running.
    pub(crate) fn start(log: &mut Log, peers: &[Peer], chunk_bytes: u32) {
        if log.rebuilder.is_running() {
            return;
        }
        // Until its index is written, the log still works on a segment.
        let due = damaged_segments(log)
            .filter(|(segment, _)| segment.is_indexed())
            .find_map(|(segment, file)| Some((segment, file, log.rebuilder.retries.due(file)?)));
        let Some((old, file, attempt)) = due else { return };
        let mut sources = vec![Source::Local];
        for peer in peers {
            let at = if log.rebuilder.helpful == Some(*peer) { 1 } else { sources.len() };
            sources.insert(at, Source::Peer(*peer));
        }
        // A batch's CRC does not cover its base offset, so in a compacted segment a damaged batch can pass as intact.
        // Each complete attempt therefore trusts another source first.
        if attempt.probe.is_none() {
            let first = attempt.number as usize % sources.len();
            sources.rotate_left(first);
        }
        let mut rebuild = Box::new(Rebuild {
            output: Segment::new(old.base),
            old: old.clone(),
            file,
            attempt,
            sources,
            current: 0,
            is_partial: false,
            chunk_bytes: chunk_bytes.into(),
            exact_len: None,
            header: Bytes::new(),
            copied: 0,
            copied_run: 0,
            step: Step::Read,
        });
        rebuild.read_next(log);
        log.rebuilder.running = Some(rebuild);
    }

    /// Handles a peer's response. One that is not awaited is a duplicate, or has come too late.
    pub(crate) fn receive(log: &mut Log, from: Peer, response: u64, bytes: &Bytes) {
        let awaits =
            |it: &mut Box<Rebuild>| matches!(it.step, Step::Request { peer, id, .. } if (peer, id) == (from, response));
        if let Some(mut rebuild) = log.rebuilder.running.take_if(awaits) {
            rebuild.take(bytes, log);
            log.rebuilder.running = Some(rebuild);
        }
    }

    pub(super) fn poll(log: &mut Log, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        let Some(mut rebuild) = log.rebuilder.running.take_if(|it| !matches!(it.step, Step::Waiting(_))) else {
            return;
        };
        // Retention, compaction or a snapshot may have removed the segment.
        let position = log.position_of(rebuild.old.base).filter(|at| log.segments[*at].file == Some(rebuild.file));
        let Some(position) = position else { return log.removable.extend(rebuild.output.file) };
        // An allocation or a truncation in flight belongs to the old file, and must not count for the new one.
        let is_resized = [log.allocating, log.trimming].contains(&Some(rebuild.old.base));
        match &rebuild.step {
            Step::Read => rebuild.read_local(log, out),
            Step::Write(batches) => rebuild.write(batches.clone(), log, ids, out),
            // A checkpoint in progress refers to the old files.
            Step::Complete if matches!(log.checkpoint, Checkpoint::Idle) && !is_resized => {
                return rebuild.replace(position, log);
            }
            Step::Complete | Step::Request { .. } | Step::Waiting(_) => {}
            &Step::Failed(obstacle) => {
                let Rebuild { old, file, output, attempt, is_partial, .. } = *rebuild;
                if log.rebuilder.retries.fail(file, attempt, obstacle, is_partial) {
                    log.rebuilder.reports.push(RebuildReport::Failed { file, offsets: old.base..old.next, obstacle });
                }
                return log.removable.extend(output.file);
            }
        }
        log.rebuilder.running = Some(rebuild);
    }

    /// Handles the result of a disk command. Only a failed allocation or write gives an event.
    pub(super) fn done(log: &mut Log, op: RebuildOp, result: DiskResult) -> Vec<Done> {
        let mut rebuild = log.rebuilder.running.take().expect("a rebuild outlives its disk commands");
        let Step::Waiting(batches) = std::mem::replace(&mut rebuild.step, Step::Read) else {
            panic!("a rebuild has one disk command in flight")
        };
        match (op, result) {
            (RebuildOp::Read(file), result) => {
                log.reads.release(file);
                rebuild.take(&result.map(bytes_of).unwrap_or_default(), log);
            }
            // Only the copy lacks space, so the log stays usable and a later attempt can succeed.
            (_, Err(DiskError::Full)) => rebuild.step = Step::Failed(Obstacle::DiskFull),
            (_, Err(error)) => return vec![log.failed(error)],
            (RebuildOp::Allocate, Ok(_)) => {
                rebuild.output.allocated = rebuild.old.len;
                rebuild.step = Step::Write(batches);
            }
            (RebuildOp::Write, Ok(_)) => rebuild.written(batches, log),
        }
        log.rebuilder.running = Some(rebuild);
        Vec::new()
    }
}

impl Rebuild {
    fn cursor(&self) -> Cursor {
        self.attempt.probe.unwrap_or(Cursor { position: self.output.len, offset: self.output.next })
    }

    /// Returns whether all batches are copied, so that only the aborted transactions are missing.
    fn needs_index(&self) -> bool {
        self.output.len == self.old.len
    }

    /// Returns the number of bytes to read from the current source.
    fn len(&self) -> u64 {
        let usual = match self.sources[self.current] {
            Source::Local => self.chunk_bytes,
            // The extent of the damage is unknown, so the requests start with one header, and then double.
            Source::Peer(_) => self.copied_run.min(self.chunk_bytes),
        };
        self.exact_len.unwrap_or(usual.max(HEADER_BYTES as u64)).min(self.old.len - self.cursor().position)
    }

    fn range(&self, log: &Log) -> SegmentRange {
        if self.needs_index() {
            let len = (ABORTED_FROM + SEGMENT_ABORTS_MAX * ABORTED_BYTES) as u32;
            return SegmentRange { is_index: true, offset: self.old.base, len, ..SegmentRange::default() };
        }
        let Cursor { position, offset } = self.cursor();
        let mut starts = vec![(self.old.base, position)];
        let mut distance = position;
        // After an early seal, a peer has other segment boundaries, and needs the distance from one that both share.
        // Compaction moves the batches, so no distance spans a compacted segment.
        let earlier = log.segments.iter().rev().skip_while(|segment| segment.base >= self.old.base);
        for segment in earlier.take_while(|segment| !segment.sparse && !self.old.sparse).take(STARTS_MAX - 1) {
            distance += segment.len;
            starts.push((segment.base, distance));
        }
        SegmentRange {
            is_index: false,
            offset,
            starts,
            compacted_crc: self.old.sparse.then_some(self.old.crc),
            len: u32::try_from(self.len()).unwrap_or(u32::MAX),
            attempt: self.attempt.number,
            header: self.header.clone(),
        }
    }

    /// Turns to the current source for the next bytes, or fails if all were tried.
    fn read_next(&mut self, log: &mut Log) {
        self.step = match self.sources.get(self.current) {
            Some(Source::Local) => Step::Read,
            Some(&Source::Peer(peer)) => {
                let id = log.rebuilder.next_id;
                log.rebuilder.next_id += 1;
                let range = self.range(log);
                log.rebuilder.requests.push((peer, id, range));
                Step::Request { peer, id, ticks: 0 }
            }
            None if self.needs_index() => Step::Failed(Obstacle::AbortedTransactions),
            None => Step::Failed(Obstacle::Batch(self.cursor())),
        };
    }

    fn read_local(&mut self, log: &mut Log, out: &mut Vec<(u64, DiskCommand)>) {
        let (file, at, len) = match &self.old.index {
            Index::File(index) if self.needs_index() => (index.file, 0, index.len),
            Index::File(_) | Index::Memory(_) => (self.file, self.cursor().position, self.len()),
        };
        self.step = Step::Waiting(Bytes::new());
        log.reads.hold(file);
        log.issue(Op::Rebuild(RebuildOp::Read(file)), DiskCommand::Read { file, at, len }, out);
    }

    /// Takes what is intact of the bytes from the current source. They are empty if the read failed.
    fn take(&mut self, bytes: &Bytes, log: &mut Log) {
        if self.needs_index() {
            if let Some(aborted) = self.intact_aborts(bytes) {
                self.output.aborts = aborted.into();
                self.step = Step::Complete;
                return;
            }
            self.current += 1;
            return self.read_next(log);
        }
        let intact = self.intact_len(bytes, log);
        let source = self.sources[self.current];
        if intact == 0 {
            // A peer that has not applied the batch knows no offset for it, and finds its Raft entry by this header.
            if let (Source::Local, Some(header)) = (source, bytes.get(..HEADER_BYTES)) {
                self.header = Bytes::copy_from_slice(header);
            }
            self.exact_len = self.shortfall(bytes);
            self.current += usize::from(self.exact_len.is_none());
            return self.read_next(log);
        }
        self.current = 0;
        self.exact_len = None;
        self.header.clear();
        if let Source::Peer(peer) = source {
            log.rebuilder.helpful = Some(peer);
        }
        if self.attempt.probe.take().is_some() {
            // The batch that was missing has appeared, so copying the segment is worthwhile again.
            return self.read_next(log);
        }
        if source == Source::Local {
            self.copied_run = 0;
        } else {
            self.copied_run += intact as u64;
            self.copied += intact as u64;
        }
        self.step = Step::Write(bytes.slice(..intact));
    }

    /// Returns the size of the batches at the start of `bytes` that are intact and belong at the cursor.
    fn intact_len(&self, bytes: &Bytes, log: &Log) -> usize {
        let Cursor { position, mut offset } = self.cursor();
        let mut len = 0;
        for batch in views(bytes.clone(), Check::Crc).map_while(Result::ok) {
            // The batch's CRC covers neither its base offset nor its leader epoch.
            let follows = batch.base_offset() == offset || (self.old.sparse && batch.base_offset() > offset);
            let has_epoch = log.epoch_at(batch.base_offset()).is_none_or(|epoch| epoch == batch.leader_epoch());
            // A peer's segment may continue where this one was sealed.
            let end = len + batch.bytes().len();
            let fits = batch.last_offset() < self.old.next && position + end as u64 <= self.old.len;
            if !(follows && has_epoch && fits) {
                break;
            }
            len = end;
            offset = Offset(batch.last_offset().0 + 1);
        }
        len
    }

    /// Returns how much to read from the same source, if `bytes` may only have been too few for one batch. A long read
    /// also fails because of a bad sector or a missing bulk file behind the batch.
    fn shortfall(&self, bytes: &[u8]) -> Option<u64> {
        let received = bytes.len() as u64;
        if self.exact_len.is_some_and(|len| received < len) {
            return None;
        }
        let needed = if bytes.len() < HEADER_BYTES { HEADER_BYTES } else { Header::read(bytes).ok()?.total_bytes() };
        // The length is not verified yet.
        let needed_max = u64::from(REQUEST_BYTES_MAX).min(self.old.len - self.cursor().position);
        (received + 1..=needed_max).contains(&(needed as u64)).then_some(needed as u64)
    }

    /// Returns the segment's aborted transactions, if the start of an index file has them intact.
    fn intact_aborts(&self, bytes: &Bytes) -> Option<Vec<AbortedTxn>> {
        let (Index::File(old), Index::Memory(entries)) = (&self.old.index, &self.output.index) else { return None };
        if let Ok(index) = decode_index(bytes.clone(), old) {
            return Some(index.aborted);
        }
        let mut aborted = peek_aborted(bytes.clone())?;
        aborted.retain(|txn| (self.old.base..self.old.next).contains(&txn.marker_offset));
        // They have no checksum of their own, but must give the old index file together with the new entries.
        (crc32c::crc32c(&encode_index(entries, &aborted)) == old.crc).then_some(aborted)
    }

    fn write(&mut self, batches: Bytes, log: &mut Log, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        let file = *self.output.file.get_or_insert_with(|| ids.mint(FileKind::Segment));
        self.step = Step::Waiting(batches.clone());
        if self.output.allocated == 0 {
            let allocate = DiskCommand::Allocate { file, len: self.old.len };
            return log.issue(Op::Rebuild(RebuildOp::Allocate), allocate, out);
        }
        let at = self.output.len;
        let durable = at % UNSYNCED_BYTES_MAX + batches.len() as u64 >= UNSYNCED_BYTES_MAX;
        let write = DiskCommand::Write { file, at, bytes: vec![batches], durable, cold: true };
        log.issue(Op::Rebuild(RebuildOp::Write), write, out);
    }

    fn written(&mut self, batches: Bytes, log: &mut Log) {
        for batch in views(batches, Check::Header).map_while(Result::ok) {
            self.output.append(&batch.to_stored(), batch.max_timestamp(), log.settings.index_interval_bytes);
        }
        if self.output.len < self.old.len {
            self.read_next(log);
        } else if self.output.crc != self.old.crc {
            // Each batch can be valid and still be the wrong one, such as that of another partition's unclaimed file.
            self.step = Step::Failed(Obstacle::Checksum);
        } else if self.old.aborts.count > 0 {
            // The batches do not show where an aborted transaction began if that was in an earlier segment.
            self.read_next(log);
        } else {
            self.step = Step::Complete;
        }
    }

    /// Puts the new segment in the place of the old one, which is at `position`.
    fn replace(self, position: usize, log: &mut Log) {
        let Self { old, output, copied, .. } = self;
        assert!(output.len == old.len && output.crc == old.crc, "a rebuilt segment has the bytes of the old one");
        let Segment { file, allocated, index, aborts, .. } = output;
        // The new file counts as unsynced, so that the checkpoint which releases the old one syncs it.
        let new = Segment { file, allocated, index, aborts, synced: 0, map: None, ..old };
        log.unindexed.insert(log.unindexed.partition_point(|base| *base < new.base), new.base);
        let old = std::mem::replace(&mut log.segments[position], new);
        log.obsolete.extend(old.files());
        log.references.drop_segment(old);
        log.replaced = true;
        log.replacements += 1;
        log.rebuilder.reports.push(RebuildReport::Rebuilt { copied });
        test_check!(log.checks, log.check());
    }
}
