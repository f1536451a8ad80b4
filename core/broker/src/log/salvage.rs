//! The changes that a restore makes to a log whose backup is damaged. The offsets of all records stay the same.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::aborted::{AbortedTxn, SEGMENT_ABORTS_MAX};
use super::epochs::Epochs;
use super::manifest::{Compacted, State};
use super::portable::PortableLog;
use super::remote::{RemoteLog, RemoteSegment};
use super::segment::{Appended, Companion, Index, IndexFile, Segment, encode_index};
use crate::id::{FileId, FileIds, FileKind, Offset, ProducerId};
use crate::kafka::batch::{Marker, NO_TIMESTAMP, Stored};
use crate::time::Timestamp;

/// The state blob version from which a segment can have gaps. Every restored cluster supports it.
const VERSION_WITH_GAPS: u32 = 2;
const INDEX_INTERVAL_BYTES: u64 = 64 * 1024;
/// No producer gets this id.
const NO_TRANSACTION: ProducerId = ProducerId(i64::MAX);

/// A segment that is built from the remaining batches of another.
#[derive(Debug)]
pub(crate) struct RebuiltSegment {
    segment: Segment,
    unwritten: BytesMut,
}

impl RebuiltSegment {
    /// `aborted` has the transactions whose markers will be in the segment.
    pub(crate) fn new(base: Offset, file: FileId, aborted: Vec<AbortedTxn>) -> Self {
        let segment = Segment { file: Some(file), aborts: aborted.into(), ..Segment::new(base) };
        Self { segment, unwritten: BytesMut::new() }
    }

    pub(crate) fn push(&mut self, batch: &Stored) {
        self.segment.append(batch, Timestamp(0), INDEX_INTERVAL_BYTES);
        self.unwritten.extend_from_slice(&batch.head);
        self.unwritten.extend_from_slice(&batch.body);
    }

    /// Adds the markers that stand in for the lost batches of these offsets.
    pub(crate) fn push_gap(&mut self, log: &PortableLog, gap: &Range<Offset>) {
        let time = Timestamp(NO_TIMESTAMP);
        // Without its marker, a consumer would skip the later transactions of an aborted producer too.
        for txn in self.segment.aborts.entries.clone().iter().filter(|txn| gap.contains(&txn.marker_offset)) {
            self.push(&log.marker(Marker::new(txn.producer, 0, false, 0), txn.marker_offset, time));
        }
        // A consumer passes a gap only when it gets a batch, and none may follow before the log's end. Consumers ignore
        // a commit marker.
        if self.segment.next < gap.end && !gap.is_empty() {
            self.push(&log.marker(Marker::new(NO_TRANSACTION, 0, true, 0), Offset(gap.end.0 - 1), time));
        }
    }

    pub(crate) fn into_index(self) -> IndexFile {
        let Index::Memory(entries) = self.segment.index else { unreachable!("a rebuilt segment is not sealed") };
        IndexFile { entries, aborted: self.segment.aborts.entries }
    }

    /// Returns the bytes since the last call with their position, if there are at least so many.
    pub(crate) fn take_unwritten(&mut self, len_min: usize) -> Option<(u64, Bytes)> {
        let at = self.segment.len - self.unwritten.len() as u64;
        (self.unwritten.len() >= len_min).then(|| (at, self.unwritten.split().freeze()))
    }
}

/// Closes a segment whose index is in memory, and returns its index file.
fn seal(segment: &mut Segment, ids: &mut FileIds) -> (FileId, Bytes) {
    let Index::Memory(entries) = &segment.index else { unreachable!("a segment is sealed once") };
    let index = encode_index(entries, &segment.aborts.entries);
    let file = ids.mint(FileKind::SegmentIndex);
    segment.index = Index::File(Companion { file, len: index.len() as u64, crc: crc32c::crc32c(&index), synced: true });
    segment.aborts = segment.aborts.summary();
    segment.allocated = segment.len;
    segment.sealed = true;
    (file, index)
}

impl PortableLog {
    /// Returns a log without records, which starts and ends at this offset.
    pub(crate) fn empty(offset: Offset, state: Bytes) -> Self {
        Self(State {
            version: VERSION_WITH_GAPS,
            log_start: offset,
            next_offset: offset,
            epochs: Epochs::default(),
            compacted: Compacted::default(),
            segments: VecDeque::new(),
            remote: RemoteLog::default(),
            extra: state,
        })
    }

    fn marker(&self, marker: Marker, offset: Offset, time: Timestamp) -> Stored {
        marker.to_batch(time).assign(offset, self.0.epochs.at(offset).unwrap_or(0))
    }

    /// Replaces the segment with the same base offset, and returns the new index file.
    pub(crate) fn replace(&mut self, rebuilt: RebuiltSegment, ids: &mut FileIds) -> (FileId, Bytes) {
        let new = rebuilt.segment;
        let old = self.0.segments.iter_mut().find(|old| old.base == new.base).expect("the log has the segment");
        let sparse = old.sparse || old.file != new.file;
        *old = Segment { next: old.next, appended: old.appended, sparse, ..new };
        self.0.version = self.0.version.max(VERSION_WITH_GAPS);
        seal(old, ids)
    }

    /// Gives up a remote segment, and returns the offsets that only it has served.
    pub(crate) fn lose_remote(&mut self, segment: &RemoteSegment) -> Range<Offset> {
        let State { remote, log_start, .. } = &mut self.0;
        let lost = remote.only_remote(segment, *log_start);
        remote.lose(remote.generation().unwrap_or_default(), segment.end, *log_start);
        lost
    }

    /// Appends the abort markers of the transactions with these first offsets, and returns the new files.
    pub(crate) fn append_aborts(
        &mut self,
        transactions: &[(Marker, Offset)],
        time: Timestamp,
        ids: &mut FileIds,
    ) -> Vec<(FileId, Bytes)> {
        let mut files = Vec::new();
        if let Some(active) = self.0.segments.back_mut().filter(|last| !last.sealed) {
            files.push(seal(active, ids));
        }
        for transactions in transactions.chunks(SEGMENT_ABORTS_MAX) {
            let file = ids.mint(FileKind::Segment);
            let mut rebuilt = RebuiltSegment::new(self.0.next_offset, file, Vec::new());
            for (marker, first_offset) in transactions {
                let offset = rebuilt.segment.next;
                rebuilt.push(&self.marker(*marker, offset, time));
                rebuilt.segment.aborts.extend([AbortedTxn::new(marker.producer_id, *first_offset, offset, Offset(0))]);
            }
            let RebuiltSegment { mut segment, unwritten } = rebuilt;
            segment.appended = Some(Appended { first: time, last: time });
            files.extend([(file, unwritten.freeze()), seal(&mut segment, ids)]);
            self.0.next_offset = segment.next;
            self.0.segments.push_back(segment);
        }
        files
    }
}
