//! Reads a sealed segment for its upload. Nothing is pinned, so the caller checks that the segment is still there.

use bytes::Bytes;

use super::op::SnapshotReadId;
use super::pins::QueuedRead;
use super::plan::{AbortScan, Goal, Outcome, RemoteIndex};
use super::segment::encode_index;
use super::{AbortedTxn, Extent, Log};
use crate::id::{FileId, Offset};
use crate::mutants::Mutant;

/// A segment that is sealed, written and not known to be damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SealedSegment {
    pub(crate) base: Offset,
    pub(crate) extent: Extent,
    pub(crate) crc: u32,
    pub(crate) file: FileId,
}

impl RemoteIndex {
    pub(super) fn encode(&self, aborted: &[AbortedTxn]) -> Bytes {
        encode_index(&self.entries, aborted)
    }
}

impl Log {
    /// Returns the segment that contains `offset`, if it can be uploaded.
    pub(crate) fn sealed_segment(&self, offset: Offset) -> Option<SealedSegment> {
        let segment = self.segment_of(offset).filter(|segment| segment.next > offset.max(self.log_start))?;
        let is_intact = self.is_usable() && !segment.files().any(|file| self.is_damaged(file));
        let sealed =
            SealedSegment { base: segment.base, extent: segment.extent(), crc: segment.crc, file: segment.file? };
        (is_intact && segment.sealed && segment.written == segment.len).then_some(sealed)
    }

    /// Reads bytes of a current segment. The result arrives as [`Done::Copied`](super::Done::Copied).
    pub(crate) fn read_sealed(&mut self, copy: SnapshotReadId, segment: &SealedSegment, at: u64, len: u64) {
        self.queued_snapshot_reads.push(QueuedRead { copy, file: segment.file, at, len });
    }

    /// Encodes the index of a current segment with all aborted transactions that overlap it, none of which may be open.
    /// If that needs the disk, it returns `None` and the result arrives as [`Done::Copied`](super::Done::Copied).
    pub(crate) fn read_remote_index(&mut self, copy: SnapshotReadId, segment: &SealedSegment) -> Option<Bytes> {
        let scan = AbortScan::new(segment.base, segment.extent.end);
        let mut read = RemoteIndex { copy: copy.0, base: segment.base, file: segment.file, entries: Vec::new(), scan };
        match self.plan_remote_index(&mut read) {
            Outcome::Aborted(aborted) => Some(read.encode(&aborted)),
            Outcome::Need(need) => {
                self.reads.begin(Goal::RemoteIndex(Box::new(read)), need);
                None
            }
            _ => unreachable!("the index of a current segment is in memory or in a file"),
        }
    }

    pub(super) fn plan_remote_index(&self, read: &mut RemoteIndex) -> Outcome {
        // The segment may have been dropped or replaced meanwhile, and another index would not fit its chunks.
        let Some(segment) = self.segment_of(read.base).filter(|it| it.file == Some(read.file)) else {
            return Outcome::Failed(super::ReadError::OutOfRange);
        };
        if read.entries.is_empty() {
            match self.index_of(segment) {
                Ok(entries) => read.entries = entries.to_vec(),
                Err(need) => return Outcome::Need(need),
            }
        }
        // A remote read sees only this summary, so it also needs the aborted transactions whose markers come later.
        match self.scan_aborted(&mut read.scan) {
            Ok(mut aborted) => {
                test_check!(self.checks, super::check::check_aborted(self, segment.base, segment.next, &aborted));
                test_assert!(
                    self.checks,
                    aborted.partition_point(|txn| txn.marker_offset < segment.next) == segment.aborts.count,
                    "a summary replaces the segment's abort index, so it has all of its entries"
                );
                if self.mutants.planted(Mutant::SummaryWithoutLaterAborts) {
                    aborted.retain(|txn| txn.marker_offset < segment.next);
                }
                Outcome::Aborted(aborted)
            }
            Err(need) => Outcome::Need(need),
        }
    }
}
