//! Finds a batch by timestamp: the first with a record at or after a given time, or the first with the log's largest
//! timestamp.
//!
//! A cursor moves forward through the offsets and skips segments and index intervals whose largest timestamp is too
//! small. An interval that may contain the batch is read from disk. The tail is searched in memory.
//!
//! A search for the largest timestamp starts with the maximum over all segments. It can miss only if that record is
//! below the log start offset, in the first segment. The search then repeats with the next lower candidate.

use bytes::{Bytes, BytesMut};

use super::Log;
use super::check::check_search;
use super::plan::{BatchRange, Bounds, Candidate, Goal, Lookup, Need, Outcome, Purpose, Search};
use super::segment::{Entry, Segment, floor};
use crate::id::Offset;
use crate::kafka::batch::{Check, views};
use crate::time::Timestamp;

const MIN_TIMESTAMP: Timestamp = Timestamp(i64::MIN);

const NO_BOUNDS: Bounds = Bounds { inside: MIN_TIMESTAMP, inside_is_exact: false, after: MIN_TIMESTAMP };

impl Log {
    /// Finds the first batch that ends at or after offset `from` and whose largest timestamp is at least `at_least`.
    pub fn find_timestamp(&mut self, from: Offset, at_least: Timestamp) -> Lookup {
        let start = from.max(self.first_readable());
        self.look_up(Search { start, from: start, at_least, bounds: None, replacements: self.replacements })
    }

    /// Finds the first batch with the largest timestamp of the log, if any batch has one (KIP-734).
    pub fn find_max_timestamp(&mut self) -> Lookup {
        self.find_max_timestamp_from(Offset(0))
    }

    /// Like [`Log::find_max_timestamp`], but considers only batches that end at or after offset `from`.
    pub fn find_max_timestamp_from(&mut self, from: Offset) -> Lookup {
        let start = from.max(self.first_readable());
        match self.largest(start) {
            Some(at_least) => {
                let (bounds, replacements) = (Some(NO_BOUNDS), self.replacements);
                self.look_up(Search { start, from: start, at_least, bounds, replacements })
            }
            None => Lookup::None,
        }
    }

    /// Returns an upper bound on the timestamps from `start` on, or `None` if no record has a timestamp.
    fn largest(&self, start: Offset) -> Option<Timestamp> {
        let live = self.segments.iter().filter(|segment| segment.next > start);
        live.map(|segment| segment.max_timestamp).max().filter(|largest| *largest >= Timestamp(0))
    }

    fn look_up(&mut self, mut search: Search) -> Lookup {
        match self.plan_find(&mut search) {
            Outcome::Candidate(Some(candidate)) => Lookup::Found(candidate),
            Outcome::Candidate(None) => Lookup::None,
            Outcome::Need(need) => Lookup::Pending(self.reads.begin(Goal::Find(search), need)),
            Outcome::Batches(_)
            | Outcome::Committed(_)
            | Outcome::Aborted(_)
            | Outcome::Missing(_)
            | Outcome::Failed(_) => {
                unreachable!("planning a search performs no read")
            }
        }
    }

    /// Advances the search until it finishes or needs a disk read.
    pub(super) fn plan_find(&self, search: &mut Search) -> Outcome {
        if search.start < self.first_readable() || search.replacements != self.replacements {
            search.replacements = self.replacements;
            search.start = search.start.max(self.first_readable());
            search.from = search.from.max(search.start);
            // Retention or compaction changed the log, so the timestamp bounds are stale.
            if search.bounds.is_some() {
                let Some(largest) = self.largest(search.start) else {
                    return Outcome::Candidate(None);
                };
                *search = Search { from: search.start, at_least: largest, bounds: Some(NO_BOUNDS), ..*search };
            }
        }
        loop {
            if search.from >= self.tail_start() {
                if let Some(batch) = self.tail.first_at_least(search.from, search.at_least) {
                    let mut bytes = BytesMut::with_capacity(batch.head.len() + batch.body.len());
                    bytes.extend_from_slice(&batch.head);
                    bytes.extend_from_slice(&batch.body);
                    let next = Offset(batch.last_offset.0 + 1);
                    test_check!(self.checks, check_search(self, search, next));
                    return Outcome::Candidate(Some(Candidate { batch: bytes.freeze(), next }));
                }
                test_check!(self.checks, check_search(self, search, Offset(i64::MAX)));
                if self.lower(search) {
                    continue;
                }
                return Outcome::Candidate(None);
            }
            let segment = self.segment_of(search.from).expect("every offset of the log is in a segment");
            if segment.max_timestamp < search.at_least {
                search.from = segment.next;
                continue;
            }
            let entries = match self.index_of(segment) {
                Ok(entries) => entries,
                Err(need) => return Outcome::Need(need),
            };
            search.update_bounds(segment, entries);
            match self.interval(search, segment, entries) {
                Some(need) => return Outcome::Need(need),
                None => continue,
            }
        }
    }

    /// Returns a read for the segment's next interval that may contain the batch. If none needs a read, advances the
    /// cursor instead.
    fn interval(&self, search: &mut Search, segment: &Segment, entries: &[Entry]) -> Option<Need> {
        let first = floor(entries, search.from);
        let found = (first..entries.len()).find(|at| entries[*at].max_timestamp >= search.at_least);
        let Some(at) = found else {
            search.from = segment.next;
            return None;
        };
        let entry = entries[at];
        if entry.offset >= self.tail_start() {
            search.from = search.from.max(entry.offset);
            return None;
        }
        let following = entries.get(at + 1);
        let end = following.map_or(segment.len, |next| next.position).min(segment.written);
        // In a compacted segment, resume at the next interval even if the offsets before it are missing.
        let gaps = segment.gaps().map(|next| following.map_or(next, |following| following.offset));
        Some(Need {
            file: segment.file.expect("batches below the tail are in a file"),
            at: entry.position,
            len: end - entry.position,
            purpose: Purpose::Batches(BatchRange { expect: entry.offset, end, gaps }),
        })
    }

    /// Searches an interval that was read from disk.
    pub(super) fn scan(&self, search: &mut Search, need: &Need, range: BatchRange, bytes: Bytes) -> Outcome {
        // The log start offset may have advanced during the read, and a deleted batch must not be the result.
        search.from = search.from.max(self.first_readable());
        let BatchRange { expect, gaps, .. } = range;
        let mut next = expect;
        let mut largest = MIN_TIMESTAMP;
        // Verify the CRC of skipped batches too, because corruption could have lowered a timestamp.
        for view in views(bytes, Check::Crc) {
            let view = match view {
                Ok(view) => view,
                Err(damage) => return need.damaged(damage),
            };
            // The batch's CRC does not cover its base offset, from which the client's result is computed.
            if !(BatchRange { expect: next, ..range }).fits(view.base_offset()) {
                return need.damaged(format_args!("found offset {}, expected {next}", view.base_offset()));
            }
            next = Offset(view.last_offset().0.saturating_add(1));
            if view.last_offset() >= search.from && view.max_timestamp() >= search.at_least {
                test_check!(self.checks, check_search(self, search, next));
                return Outcome::Candidate(Some(Candidate { batch: view.bytes().clone(), next }));
            }
            if view.last_offset() >= search.start {
                largest = largest.max(view.max_timestamp());
            }
        }
        // The index's timestamp for this interval may be that of a deleted record, which no search would ever find.
        if let Some(bounds) = search.bounds.as_mut().filter(|_| expect < search.start) {
            bounds.inside = largest;
            bounds.inside_is_exact = true;
        }
        search.from = gaps.unwrap_or(next);
        self.plan_find(search)
    }

    /// Restarts a search for the largest timestamp with the next lower candidate. Returns false if there is none.
    fn lower(&self, search: &mut Search) -> bool {
        let Some(bounds) = search.bounds else { return false };
        let later = self.segments.iter().filter(|segment| segment.base >= search.start);
        let known = later.map(|segment| segment.max_timestamp).chain([bounds.inside, bounds.after]);
        let tail = self.tail.from(search.start.max(self.tail_start())).map(|batch| batch.max_timestamp);
        let lower = known.chain(tail).max().unwrap_or(MIN_TIMESTAMP);
        // A candidate that is not lower would repeat the search forever. A negative one stands for no timestamp.
        if lower >= search.at_least || lower < Timestamp(0) {
            return false;
        }
        search.at_least = lower;
        search.from = search.start;
        true
    }
}

impl Search {
    /// Updates the timestamp bounds from the index of the segment that contains `start`.
    fn update_bounds(&mut self, segment: &Segment, entries: &[Entry]) {
        let start = self.start;
        let Some(bounds) = self.bounds.as_mut().filter(|_| segment.base < start) else {
            return;
        };
        let first_after = entries.partition_point(|entry| entry.offset < start);
        bounds.after = entries[first_after..].iter().map(|entry| entry.max_timestamp).max().unwrap_or(MIN_TIMESTAMP);
        if !bounds.inside_is_exact {
            let inside = match entries.get(first_after) {
                Some(after) if after.offset == start => None,
                Some(_) | None => entries[..first_after].last(),
            };
            bounds.inside = inside.map_or(MIN_TIMESTAMP, |entry| entry.max_timestamp);
        }
    }
}
