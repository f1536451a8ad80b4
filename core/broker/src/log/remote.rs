//! The list of a partition's segments in the object store. It is replicated state: only committed entries change it.
//!
//! # Invariants
//!
//! - The end offsets ascend and lie above the log start offset. The segments leave no gap, but may overlap, because
//!   replicas can have different segment boundaries. Of two segments that overlap, the earlier one serves the offsets.
//! - The list covers all offsets from the log start offset up to the *local start*, and these entries are never
//!   replaced. An operator can only give them up.
//! - Every replica has the records from the local start on, so the entries above it can be uploaded again.

use std::collections::VecDeque;
use std::ops::Range;

use super::Extent;
use crate::id::{Index, Offset};
use crate::mutants::{Mutant, Mutants};
use crate::object_store::names::{Folder, Kind, Object, ObjectHash};
use crate::time::Timestamp;

/// A segment in the object store. Without `bytes`, it stands for records that an operator has given up.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct RemoteSegment {
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) bytes: u64,
    pub(crate) max_timestamp: Timestamp,
    /// The Raft group's time when the last batch was appended, if known.
    pub(crate) appended: Option<Timestamp>,
    pub(crate) recoveries: u64,
    pub(crate) summary_hash: ObjectHash,
    pub(crate) summary_bytes: u64,
}

impl RemoteSegment {
    pub(crate) fn folder(&self) -> Folder {
        Folder { offset: self.end, recoveries: self.recoveries }
    }

    pub(crate) fn summary(&self) -> Object {
        Object { folder: self.folder(), kind: Kind::Summary(self.summary_hash) }
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.bytes == 0
    }
}

/// A change to the list, in the given generation of the topic's objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TierOperation {
    pub(crate) generation: Index,
    pub(crate) change: TierChange,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TierChange {
    /// The store has all objects of this segment, which was read while the partition had this compaction goal.
    Uploaded { segment: RemoteSegment, compacted_to: Offset },
    /// Replicas may drop their segments below this offset.
    LocalStart(Offset),
    /// The store lacks the segment with this end offset. If the replicas have its records, the list ends before it, so
    /// that they are uploaded again. Requires feature level 15.
    Unlist(Offset),
    /// An operator has given up the segment with this end offset, which only the store had. Requires feature level 15.
    Lose(Offset),
    /// The generation has ended, so the log starts at the local start.
    End,
}

/// The remote part of a log.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct RemoteLog {
    /// Zero if the log was never tiered.
    generation: Index,
    has_ended: bool,
    local_start: Offset,
    segments: VecDeque<RemoteSegment>,
}

impl RemoteLog {
    /// Returns the generation of the listed objects, unless there is none or it has ended.
    pub(crate) fn generation(&self) -> Option<Index> {
        (self.generation > Index(0) && !self.has_ended).then_some(self.generation)
    }

    /// Returns whether uploads can use `generation`.
    pub(crate) fn accepts(&self, generation: Index) -> bool {
        // The objects of an ended generation are purged, and the list locates all its objects by a single generation.
        self.generation().map_or(generation > self.generation, |current| current == generation)
    }

    /// Returns the offset below which replicas drop their segments.
    pub(crate) fn local_start(&self) -> Offset {
        self.local_start
    }

    /// Returns the end of the list, unless it is empty.
    pub(crate) fn end(&self) -> Option<Offset> {
        self.segments.back().map(|last| last.end)
    }

    /// Returns the segments that end above `offset`.
    pub(crate) fn above(&self, offset: Offset) -> impl DoubleEndedIterator<Item = &RemoteSegment> + ExactSizeIterator {
        self.segments.range(self.count_below(offset)..)
    }

    /// Returns the segments that end at or below `offset`.
    pub(crate) fn below(&self, offset: Offset) -> impl DoubleEndedIterator<Item = &RemoteSegment> {
        self.segments.range(..self.count_below(offset))
    }

    fn count_below(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.end <= offset)
    }

    /// Returns how many entries stay when a segment with this base offset is added.
    fn kept_before(&self, base: Offset, log_start: Offset) -> usize {
        let first_served = |at: usize| at.checked_sub(1).map_or(log_start, |before| self.segments[before].end);
        let mut kept = self.segments.len();
        // An entry at or below the local start is the only copy of its records, so no upload replaces it.
        while kept > 0 && self.segments[kept - 1].end > self.local_start && first_served(kept - 1) >= base {
            kept -= 1;
        }
        kept
    }

    /// Returns the last segment with objects that would precede one with this base offset.
    pub(crate) fn predecessor(&self, base: Offset, log_start: Offset) -> Option<&RemoteSegment> {
        self.segments.range(..self.kept_before(base, log_start)).rfind(|segment| !segment.is_lost())
    }

    /// Adds a segment in place of the entries from its base offset on, unless it would leave a gap or add nothing.
    pub(crate) fn add(&mut self, generation: Index, segment: RemoteSegment, log_start: Offset) {
        let kept = self.kept_before(segment.base, log_start);
        let end = self.segments.range(..kept).next_back().map_or(log_start, |last| last.end);
        // The list can change between an upload and its entry. If the segment then left a gap, replicas would drop
        // records that the store lacks.
        if self.accepts(generation) && segment.base <= end && segment.end > end.max(self.local_start) {
            self.generation = generation;
            self.has_ended = false;
            assert!(
                kept >= self.count_below(self.local_start),
                "the entries below the local start have no local copy, so they stay"
            );
            self.segments.truncate(kept);
            self.segments.push_back(segment);
        }
    }

    /// Moves the local start to the last end of a listed segment that is at or below `offset`.
    pub(crate) fn advance_local_start(&mut self, generation: Index, offset: Offset, mutants: Mutants) {
        // Replicas drop their segments below the local start, so it must not pass what the store is known to have.
        let listed = self.below(offset).next_back().map(|segment| segment.end);
        let to = if mutants.planted(Mutant::LocalStartAboveTieredEnd) { Some(offset) } else { listed };
        // A verification of another generation says nothing about the objects that are listed now.
        if self.generation() == Some(generation) {
            self.local_start = self.local_start.max(to.unwrap_or_default());
        }
    }

    /// Returns the offsets of a listed segment that no replica needs to have.
    pub(crate) fn only_remote(&self, segment: &RemoteSegment, log_start: Offset) -> Range<Offset> {
        let before = self.below(Offset(segment.end.0 - 1)).next_back();
        before.map_or(log_start, |before| before.end)..segment.end.min(self.local_start)
    }

    fn position(&self, generation: Index, end: Offset) -> Option<usize> {
        if self.generation() != Some(generation) {
            return None;
        }
        self.segments.binary_search_by_key(&end, |segment| segment.end).ok()
    }

    /// Applies [`TierChange::Unlist`].
    pub(crate) fn unlist(&mut self, generation: Index, end: Offset, log_start: Offset) {
        let Some(at) = self.position(generation, end) else { return };
        // Records without a local copy cannot be uploaded again, so unlisting them would leave a gap.
        if self.only_remote(&self.segments[at], log_start).is_empty() {
            self.segments.truncate(at);
        }
    }

    /// Applies [`TierChange::Lose`].
    pub(crate) fn lose(&mut self, generation: Index, end: Offset, log_start: Offset) {
        let Some(at) = self.position(generation, end) else { return };
        let lost = self.only_remote(&self.segments[at], log_start);
        // The replicas still have these records, so consumers must not skip them.
        if lost.is_empty() {
            return;
        }
        // After a forced recovery, the replicas can have the rest of the segment.
        if lost.end < end {
            self.segments.truncate(at + 1);
        }
        self.segments[at].end = lost.end;
        self.segments[at].bytes = 0;
    }

    /// Ends `generation`, and returns whether it was the current one. The log start offset must then move to the local
    /// start.
    pub(crate) fn end_generation(&mut self, generation: Index) -> bool {
        // A delayed or repeated entry for an earlier generation would delete the remote records of the current one.
        let is_current = self.generation() == Some(generation);
        if is_current {
            self.has_ended = true;
            self.segments = VecDeque::new();
        }
        is_current
    }

    /// Prepares the survivor of a forced recovery, whose own segments begin at `first_base`. Returns the first offset
    /// that neither tier has, if there is one. Such offsets are listed as lost, because moving the log start offset past
    /// them would delete all older records too.
    pub(crate) fn adopt(&mut self, generation: Index, log_start: Offset, first_base: Offset) -> Option<Offset> {
        let base = self.end().unwrap_or(log_start);
        if first_base <= log_start || !self.accepts(generation) {
            return None;
        }
        if base < first_base {
            let time = Timestamp(-1);
            let lost = RemoteSegment { base, end: first_base, max_timestamp: time, ..RemoteSegment::default() };
            // It expires together with the segment before it.
            self.add(generation, RemoteSegment { appended: Some(Timestamp(0)), ..lost }, log_start);
        }
        // The survivor cannot upload again what it has dropped, so these entries must never be replaced or unlisted.
        self.local_start = self.local_start.max(first_base);
        (base < first_base).then_some(base)
    }

    pub(super) fn trim(&mut self, log_start: Offset) {
        self.segments.drain(..self.count_below(log_start));
    }

    /// Returns the listed segments followed by those of `local` that are not uploaded. One that overlaps its predecessor
    /// counts as empty, so that `retention.bytes` never counts a byte twice (KAFKA-20732).
    pub(super) fn followed_by(&self, local: impl Iterator<Item = (Offset, Extent)>) -> Vec<Extent> {
        let remote =
            self.segments.iter().map(|&RemoteSegment { base, end, bytes, max_timestamp, appended, .. }| {
                (base, Extent { end, bytes, max_timestamp, appended, sealed: true })
            });
        let mut extents: Vec<Extent> = Vec::new();
        for (base, extent) in remote.chain(local) {
            match extents.last() {
                Some(last) if extent.end <= last.end => {}
                Some(last) if base < last.end => extents.push(Extent { bytes: 0, ..extent }),
                _ => extents.push(extent),
            }
        }
        extents
    }

    /// Returns whether the invariants hold.
    pub(super) fn is_valid(&self, log_start: Offset, next_offset: Offset) -> bool {
        let mut end = log_start;
        let is_contiguous = self.segments.iter().all(|segment| {
            let previous = std::mem::replace(&mut end, segment.end);
            segment.base <= previous && previous < segment.end
        });
        let has_generation = self.generation().is_some() || self.segments.is_empty();
        is_contiguous && has_generation && self.local_start <= end && end <= next_offset
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireSegment {
    #[prost(int64, tag = "1")]
    base: i64,
    #[prost(int64, tag = "2")]
    end: i64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(sint64, tag = "4")]
    max_timestamp: i64,
    #[prost(sint64, optional, tag = "5")]
    appended: Option<i64>,
    #[prost(uint64, tag = "6")]
    recoveries: u64,
    #[prost(fixed64, tag = "7")]
    summary_hash_high: u64,
    #[prost(fixed64, tag = "8")]
    summary_hash_low: u64,
    #[prost(uint64, tag = "9")]
    summary_bytes: u64,
}

impl WireSegment {
    fn of(segment: &RemoteSegment) -> Self {
        let hash = u128::from_be_bytes(segment.summary_hash.0);
        Self {
            base: segment.base.0,
            end: segment.end.0,
            bytes: segment.bytes,
            max_timestamp: segment.max_timestamp.0,
            appended: segment.appended.map(|time| time.0),
            recoveries: segment.recoveries,
            summary_hash_high: (hash >> 64) as u64,
            summary_hash_low: hash as u64,
            summary_bytes: segment.summary_bytes,
        }
    }

    fn parse(&self) -> Option<RemoteSegment> {
        let hash = u128::from(self.summary_hash_high) << 64 | u128::from(self.summary_hash_low);
        (0..self.end).contains(&self.base).then_some(RemoteSegment {
            base: Offset(self.base),
            end: Offset(self.end),
            bytes: self.bytes,
            max_timestamp: Timestamp(self.max_timestamp),
            appended: self.appended.map(Timestamp),
            recoveries: self.recoveries,
            summary_hash: ObjectHash(hash.to_be_bytes()),
            summary_bytes: self.summary_bytes,
        })
    }
}

/// The list in a state blob.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireLog {
    #[prost(uint64, tag = "1")]
    generation: u64,
    #[prost(bool, tag = "2")]
    has_ended: bool,
    #[prost(int64, tag = "3")]
    local_start: i64,
    #[prost(message, repeated, tag = "4")]
    segments: Vec<WireSegment>,
}

impl WireLog {
    /// Returns `None` for a log that was never tiered.
    pub(super) fn of(log: &RemoteLog) -> Option<Self> {
        (log.generation > Index(0)).then(|| Self {
            generation: log.generation.0,
            has_ended: log.has_ended,
            local_start: log.local_start.0,
            segments: log.segments.iter().map(WireSegment::of).collect(),
        })
    }

    pub(super) fn parse(&self) -> Option<RemoteLog> {
        Some(RemoteLog {
            generation: Index(self.generation),
            has_ended: self.has_ended,
            local_start: Offset(self.local_start),
            segments: self.segments.iter().map(WireSegment::parse).collect::<Option<_>>()?,
        })
    }
}

/// An operation in the header of a Raft entry. With a segment it is `Uploaded`, with only `offset` `LocalStart`, and
/// with only the generation `End`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WireOperation {
    #[prost(uint64, tag = "1")]
    generation: u64,
    #[prost(message, optional, tag = "2")]
    segment: Option<WireSegment>,
    #[prost(int64, optional, tag = "3")]
    offset: Option<i64>,
    #[prost(int64, optional, tag = "4")]
    unlisted: Option<i64>,
    #[prost(int64, optional, tag = "5")]
    lost: Option<i64>,
}

impl WireOperation {
    pub(crate) fn of(operation: &TierOperation) -> Self {
        let mut wire = Self { generation: operation.generation.0, ..Self::default() };
        match &operation.change {
            TierChange::Uploaded { segment, compacted_to } => {
                wire.segment = Some(WireSegment::of(segment));
                wire.offset = Some(compacted_to.0);
            }
            TierChange::LocalStart(offset) => wire.offset = Some(offset.0),
            TierChange::Unlist(end) => wire.unlisted = Some(end.0),
            TierChange::Lose(end) => wire.lost = Some(end.0),
            TierChange::End => {}
        }
        wire
    }

    pub(crate) fn parse(&self) -> Option<TierOperation> {
        let change = match (&self.segment, [self.offset, self.unlisted, self.lost].map(|it| it.map(Offset))) {
            (Some(segment), [Some(compacted_to), None, None]) => {
                TierChange::Uploaded { segment: segment.parse()?, compacted_to }
            }
            (None, [Some(offset), None, None]) => TierChange::LocalStart(offset),
            (None, [None, Some(end), None]) => TierChange::Unlist(end),
            (None, [None, None, Some(end)]) => TierChange::Lose(end),
            (None, [None, None, None]) => TierChange::End,
            _ => return None,
        };
        Some(TierOperation { generation: Index(self.generation), change })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GENERATION: Index = Index(7);

    fn segment(base: i64, end: i64) -> RemoteSegment {
        RemoteSegment { base: Offset(base), end: Offset(end), bytes: 100, ..RemoteSegment::default() }
    }

    fn list(ranges: &[(i64, i64)]) -> RemoteLog {
        let mut log = RemoteLog::default();
        ranges.iter().for_each(|(base, end)| log.add(GENERATION, segment(*base, *end), Offset(0)));
        log
    }

    fn ranges(log: &RemoteLog) -> Vec<(i64, i64)> {
        assert!(log.is_valid(Offset(0), Offset(100)));
        log.segments.iter().map(|segment| (segment.base.0, segment.end.0)).collect()
    }

    #[test]
    fn segment_that_leaves_a_gap_or_adds_nothing_is_ignored() {
        assert_eq!(ranges(&list(&[(1, 10), (0, 10), (11, 20), (5, 10), (5, 20)])), [(0, 10), (5, 20)]);
    }

    #[test]
    fn repeated_upload_replaces_only_entries_above_the_local_start() {
        let mut log = list(&[(0, 10), (5, 20), (20, 30)]);
        log.advance_local_start(GENERATION, Offset(19), Mutants::NONE);
        assert_eq!(log.local_start(), Offset(10));
        log.add(GENERATION, segment(0, 10), Offset(0));
        assert_eq!(ranges(&log), [(0, 10), (5, 20), (20, 30)]);
        log.add(GENERATION, segment(8, 15), Offset(0));
        assert_eq!(ranges(&log), [(0, 10), (8, 15)]);
    }

    #[test]
    fn only_a_segment_with_a_local_copy_is_unlisted_and_only_one_without_is_lost() {
        let mut log = list(&[(0, 10), (10, 20), (20, 30), (30, 40)]);
        log.advance_local_start(GENERATION, Offset(20), Mutants::NONE);
        for end in [20, 30, 35].map(Offset) {
            log.lose(GENERATION, end, Offset(0));
            log.unlist(GENERATION, end, Offset(0));
        }
        assert_eq!(ranges(&log), [(0, 10), (10, 20)]);
        assert_eq!(log.segments.iter().map(RemoteSegment::is_lost).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn lost_segment_keeps_the_offsets_that_a_survivor_has() {
        let mut log = list(&[(0, 10), (10, 20), (20, 30)]);
        log.adopt(GENERATION, Offset(0), Offset(15));
        log.unlist(GENERATION, Offset(20), Offset(0));
        log.lose(GENERATION, Offset(20), Offset(0));
        assert_eq!(ranges(&log), [(0, 10), (10, 15)]);
    }

    #[test]
    fn ended_generation_takes_no_more_segments() {
        let mut log = list(&[(0, 10)]);
        log.add(Index(8), segment(10, 20), Offset(0));
        assert!(!log.end_generation(Index(8)) && log.end_generation(GENERATION));
        log.add(GENERATION, segment(0, 10), Offset(0));
        assert_eq!(ranges(&log), []);
        log.add(Index(8), segment(0, 10), Offset(0));
        assert_eq!((ranges(&log), log.generation()), (vec![(0, 10)], Some(Index(8))));
    }

    #[test]
    fn overlapping_segments_count_as_empty() {
        let local = |base, end| {
            let extent =
                Extent { end: Offset(end), bytes: 100, max_timestamp: Timestamp(0), appended: None, sealed: true };
            (Offset(base), extent)
        };
        let extents = list(&[(0, 10), (5, 20)]).followed_by([local(5, 15), local(15, 25), local(25, 30)].into_iter());
        assert_eq!(
            extents.iter().map(|it| (it.end.0, it.bytes)).collect::<Vec<_>>(),
            [(10, 100), (20, 0), (25, 0), (30, 100)]
        );
    }

    #[test]
    fn survivor_lists_the_offsets_that_neither_tier_has() {
        let mut log = list(&[(0, 10)]);
        assert_eq!(log.adopt(GENERATION, Offset(0), Offset(30)), Some(Offset(10)));
        assert_eq!((ranges(&log), log.local_start()), (vec![(0, 10), (10, 30)], Offset(30)));
        assert_eq!(log.predecessor(Offset(30), Offset(0)), Some(&segment(0, 10)));
    }
}
