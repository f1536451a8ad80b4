//! Reads parts of segments for the replicas that [rebuild](super::rebuild) theirs.
//!
//! The bytes are sent as they are, even from a damaged file, because the receiver verifies each batch. No index is
//! used, since that may be damaged too. A replica whose state blob is lost has no list of its segments, and searches
//! the files that no replica claims.

use bytes::Bytes;

use super::Log;
use super::op::{Op, Peer, RangeRead, Source, bytes_of};
use super::plan::ReadError;
use super::segment::{Index, encode_index};
use crate::disk::{DiskCommand, DiskResult, FileRange};
use crate::id::{FileId, Offset};
use crate::kafka::batch::{Check, Damage, HEADER_BYTES, Header, views};
use crate::limits::REQUEST_BYTES_MAX;
use crate::segment_range::SegmentRange;

/// The most reads that one log has in flight for other replicas. Each of them waits for one response at a time.
const READS_MAX: usize = 16;

/// The search for the unclaimed files that have the requested batch at the requested position.
#[derive(Debug)]
struct Search {
    peer: Peer,
    id: u64,
    range: SegmentRange,
    unread: Vec<FileId>,
    matches: Vec<FileId>,
}

/// A log's work on the requests of other replicas.
#[derive(Default, Debug)]
pub(crate) struct RangeReads {
    queued: Vec<RangeRead>,
    search: Option<Box<Search>>,
    /// The result of the latest search, with the segment's base offset and the attempt for which it holds.
    found: Option<((Offset, u32), FileId)>,
    /// The responses to send, each with the id of its request.
    pub(crate) responses: Vec<(Peer, u64, Bytes)>,
}

impl RangeReads {
    /// Reads a range from the log's segments.
    pub(crate) fn serve(log: &mut Log, peer: Peer, id: u64, range: &SegmentRange) {
        if Self::is_busy(log, peer, id) {
            return;
        }
        let len = u64::from(range.len.min(REQUEST_BYTES_MAX));
        let located = if range.is_index {
            match log.segment_of(range.offset).map(|segment| (&segment.index, &segment.aborts.entries)) {
                Some((Index::File(index), _)) => Some(FileRange::new(index.file, 0, len.min(index.len))),
                Some((Index::Memory(_), aborted)) => {
                    let index = encode_index(&[], aborted);
                    return log.ranges.responses.push((peer, id, index));
                }
                None => None,
            }
        } else {
            range.starts.iter().find_map(|start| locate(log, *start, range.compacted_crc, len))
        };
        match located {
            Some(located) => {
                log.ranges.queued.push(RangeRead { peer, id, range: located, source: Source::Own(range.offset) });
            }
            None => log.ranges.responses.push((peer, id, Bytes::new())),
        }
    }

    /// Reads a range from one of the `unclaimed` segment files. Several partitions may have a batch with that offset at
    /// that position, so each attempt gets another match, and the receiver's checksum tells them apart.
    pub(crate) fn serve_unclaimed(log: &mut Log, peer: Peer, id: u64, range: SegmentRange, unclaimed: Vec<FileId>) {
        // The peer repeats its request.
        if Self::is_busy(log, peer, id) || log.ranges.search.is_some() {
            return;
        }
        let reads = &mut log.ranges;
        let Some(&(base, _)) = range.starts.first().filter(|(_, at)| !range.is_index && *at <= u64::MAX / 2) else {
            return reads.responses.push((peer, id, Bytes::new()));
        };
        let mut search = Search { peer, id, range, unread: Vec::new(), matches: Vec::new() };
        match reads.found {
            Some((key, file)) if key == (base, search.range.attempt) => search.matches.push(file),
            Some(_) | None => search.unread = unclaimed,
        }
        reads.continue_search(Box::new(search));
    }

    fn continue_search(&mut self, mut search: Box<Search>) {
        let Search { peer, id, .. } = *search;
        let (base, at) = search.range.starts[0];
        if let Some(file) = search.unread.pop() {
            let range = FileRange::new(file, at, HEADER_BYTES as u64);
            self.queued.push(RangeRead { peer, id, range, source: Source::Candidate });
            self.search = Some(search);
        } else if search.matches.is_empty() {
            self.responses.push((peer, id, Bytes::new()));
        } else {
            let file = search.matches[search.range.attempt as usize % search.matches.len()];
            self.found = Some(((base, search.range.attempt), file));
            let range = FileRange::new(file, at, search.range.len.min(REQUEST_BYTES_MAX).into());
            self.queued.push(RangeRead { peer, id, range, source: Source::Unclaimed });
        }
    }

    fn pending(log: &Log) -> impl Iterator<Item = &RangeRead> {
        let in_flight = log.ops.values().filter_map(|op| if let Op::Range(read) = op { Some(read) } else { None });
        in_flight.chain(&log.ranges.queued)
    }

    /// Returns whether to ignore a request, because it is a repeat or a slow disk has too many of them.
    fn is_busy(log: &Log, peer: Peer, id: u64) -> bool {
        Self::pending(log).any(|read| (read.peer, read.id) == (peer, id)) || Self::pending(log).count() >= READS_MAX
    }

    /// Returns whether an unclaimed file is being read, so that none may be removed yet.
    pub(crate) fn reads_unclaimed(log: &Log) -> bool {
        Self::pending(log).any(|read| read.held_file().is_none())
    }

    pub(super) fn poll(log: &mut Log, out: &mut Vec<(u64, DiskCommand)>) {
        while let Some(read) = log.ranges.queued.pop() {
            if let Some(file) = read.held_file() {
                log.reads.hold(file);
            }
            let FileRange { file, at, len } = read.range;
            log.issue(Op::Range(read), DiskCommand::Read { file, at, len }, out);
        }
    }

    pub(super) fn done(log: &mut Log, read: RangeRead, result: DiskResult) {
        if let Some(file) = read.held_file() {
            log.reads.release(file);
        }
        let bytes = result.map(bytes_of).unwrap_or_default();
        // The next scrub may be a day away. The header shows that the peer's position is that of a batch here too.
        if Header::read(&bytes).is_ok_and(|header| read.source == Source::Own(Offset(header.base_offset)))
            && let Some(damage @ Damage::Crc { .. }) = views(bytes.clone(), Check::Crc).find_map(Result::err)
        {
            let file = read.range.file;
            log.record_damage(file, &ReadError::Damaged { file, what: damage.to_string() });
        }
        if read.source != Source::Candidate {
            return log.ranges.responses.push((read.peer, read.id, bytes));
        }
        let Some(mut search) = log.ranges.search.take() else { return };
        let SegmentRange { offset, compacted_crc, .. } = search.range;
        let fits = |base: i64| base == offset.0 || (base > offset.0 && compacted_crc.is_some());
        if Header::read(&bytes).is_ok_and(|header| fits(header.base_offset)) {
            search.matches.push(read.range.file);
        }
        log.ranges.continue_search(search);
    }
}

/// Returns up to `len` written bytes that lie `distance` bytes after the start of the segment at `base`.
fn locate(log: &Log, (base, distance): (Offset, u64), compacted_crc: Option<u32>, len: u64) -> Option<FileRange> {
    let first = log.position_of(base).filter(|at| log.segments[*at].base == base)?;
    let mut at = distance;
    for segment in log.segments.range(first..) {
        // Compaction moves the batches, so positions carry over only between equally compacted segments.
        if segment.sparse.then_some(segment.crc) != compacted_crc {
            return None;
        }
        if at < segment.written {
            return Some(FileRange::new(segment.file?, at, len.min(segment.written - at)));
        }
        at = at.checked_sub(segment.len)?;
    }
    None
}
