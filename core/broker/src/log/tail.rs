//! The in-memory tail of a log. It serves consumers at the end of the log without disk reads, and shares its buffers
//! with the Raft entries.

use std::collections::VecDeque;

use bytes::Bytes;

use super::plan::Fetch;
use super::segment::Segment;
use crate::id::Offset;
use crate::kafka::batch::Stored;
use crate::time::Timestamp;

#[derive(Debug, Default)]
pub(super) struct Tail {
    batches: VecDeque<Stored>,
    bytes: u64,
}

/// The batches of one segment write.
pub(super) struct Gathered {
    pub(super) slices: Vec<Bytes>,
    /// The size of the batches, including those in bulk files, which have no slices.
    pub(super) bytes: u64,
    pub(super) next: Offset,
}

impl Tail {
    pub(super) fn push(&mut self, batch: Stored) {
        self.bytes += batch.len();
        self.batches.push_back(batch);
    }

    pub(super) fn start(&self) -> Option<Offset> {
        self.batches.front().map(|batch| batch.base_offset)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn evict(&mut self, keep_bytes: u64, written: Offset) {
        // Reads and the segment's next write find an unwritten batch only here, so it stays whatever the budget is.
        while self.bytes > keep_bytes && self.start().is_some_and(|start| start < written) {
            let batch = self.batches.pop_front().expect("the tail is not empty");
            self.bytes -= batch.len();
        }
    }

    /// Drops the batches that end before `to`.
    pub(super) fn drop_below(&mut self, to: Offset) {
        let count = self.batches.partition_point(|batch| batch.last_offset < to);
        self.bytes -= self.batches.drain(..count).map(|batch| batch.len()).sum::<u64>();
    }

    /// Returns the batches from the one that contains `from` on.
    pub(super) fn from(&self, from: Offset) -> impl DoubleEndedIterator<Item = &Stored> {
        let at = self.batches.partition_point(|batch| batch.last_offset < from);
        self.batches.range(at..)
    }

    pub(super) fn read(&self, fetch: &Fetch, max_bytes: u64) -> Vec<Bytes> {
        let mut slices = Vec::new();
        let mut left = max_bytes;
        for batch in self.from(fetch.from).take_while(|batch| batch.base_offset < fetch.below) {
            match left.checked_sub(batch.len()) {
                Some(rest) => left = rest,
                // A consumer would otherwise stall at a batch that is larger than its limit (KIP-74).
                None if fetch.at_least_one && slices.is_empty() => left = 0,
                None => break,
            }
            slices.extend([batch.head.clone(), batch.body.clone()]);
        }
        slices
    }

    /// Collects a segment's unwritten batches, which start at `from`: at least one, and more while they fit in
    /// `max_bytes`.
    pub(super) fn gather(&self, from: Offset, segment: &Segment, max_bytes: u64) -> Gathered {
        let mut gathered = Gathered { slices: Vec::new(), bytes: 0, next: from };
        for batch in self.from(from) {
            let bytes = gathered.bytes + batch.len();
            if batch.base_offset >= segment.next || (gathered.bytes > 0 && bytes > max_bytes) {
                break;
            }
            if !segment.is_mapped(segment.written + gathered.bytes) {
                gathered.slices.extend([batch.head.clone(), batch.body.clone()]);
            }
            gathered.bytes = bytes;
            gathered.next = Offset(batch.last_offset.0 + 1);
        }
        gathered
    }

    /// Returns the first batch that ends at or after `from` and has a timestamp of at least `at_least`.
    pub(super) fn first_at_least(&self, from: Offset, at_least: Timestamp) -> Option<&Stored> {
        self.from(from).find(|batch| batch.max_timestamp >= at_least)
    }
}

impl Tail {
    pub(super) fn check(&self, end: Offset) {
        assert_eq!(
            self.bytes(),
            self.batches.iter().map(Stored::len).sum::<u64>(),
            "the tail's size matches its batches"
        );
        assert!(
            self.batches.back().is_none_or(|last| last.last_offset.0 + 1 == end.0),
            "the tail ends at the log end offset"
        );
    }
}
