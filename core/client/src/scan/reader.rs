//! Reads a range of offsets of one partition, forwards or backwards.
//!
//! A broker reads only forwards. To go backwards, the reader fetches a window of offsets below its position and
//! reverses the records. Compaction leaves gaps of any length, so the window grows while it holds little data. It
//! shrinks when one response cannot hold it.

use std::collections::VecDeque;
use std::ops::Range;

use crate::api::{Chunk, Consumed};
use crate::reads::record_bytes;

/// The byte limit of the first fetch. It is small, because most scans need only a few records of each partition.
const FETCH_BYTES_MIN: i32 = 32 * 1024;
const FETCH_BYTES_MAX: i32 = 1024 * 1024;
const FIRST_WINDOW: i64 = 16;
const GROWTH: i32 = 4;

#[derive(Debug)]
pub(super) struct Reader {
    is_backwards: bool,
    /// The offsets that have not been fetched. The start never exceeds the end.
    unfetched: Range<i64>,
    /// The fetched records, in the order of delivery.
    pub(super) buffered: VecDeque<Consumed>,
    window: i64,
    fetch_bytes: i32,
}

impl Reader {
    pub(super) fn new(Range { start, end }: Range<i64>, is_backwards: bool) -> Self {
        let unfetched = if is_backwards { start.min(end)..end } else { start..end.max(start) };
        Self { is_backwards, unfetched, buffered: VecDeque::new(), window: FIRST_WINDOW, fetch_bytes: FETCH_BYTES_MIN }
    }

    /// Skips the offsets below the log start offset.
    pub(super) fn set_log_start(&mut self, log_start: i64) {
        self.unfetched.start = log_start.clamp(self.unfetched.start, self.unfetched.end);
    }

    /// Returns the boundary between the offsets that have been delivered and those that have not.
    pub(super) fn position(&self) -> i64 {
        match (self.buffered.front(), self.is_backwards) {
            (Some(next), _) => next.offset.0 + i64::from(self.is_backwards),
            (None, true) => self.unfetched.end,
            (None, false) => self.unfetched.start,
        }
    }

    /// Returns the number of offsets that have not been delivered.
    pub(super) fn remaining(&self) -> u64 {
        self.position().abs_diff(if self.is_backwards { self.unfetched.start } else { self.unfetched.end })
    }

    /// Returns the offset and the byte limit of the fetch that the reader needs for its next record.
    pub(super) fn wanted(&self) -> Option<(i64, i32)> {
        let Range { start, end } = self.unfetched;
        let offset = if self.is_backwards { start.max(end - self.window) } else { start };
        (self.buffered.is_empty() && start < end).then_some((offset, self.fetch_bytes))
    }

    /// Takes the response to [`Self::wanted`]. Returns whether it held a batch.
    pub(super) fn on_chunk(&mut self, Chunk { mut records, next }: Chunk) -> bool {
        let Some((from, _)) = self.wanted() else { return false };
        let end = self.unfetched.end;
        self.fetch_bytes = FETCH_BYTES_MAX.min(self.fetch_bytes * GROWTH);
        if next <= from {
            return false;
        }
        records.retain(|record| record.offset.0 < end);
        if !self.is_backwards {
            self.unfetched.start = next.min(end);
            self.buffered = records.into();
        } else if next < end {
            // The newest records of the window are missing, so none can be delivered. A window of one always fits.
            self.window = (end - next).min(next - from);
        } else {
            if records.iter().map(record_bytes).sum::<usize>() < (self.fetch_bytes / GROWTH) as usize {
                self.window = self.window.saturating_mul(GROWTH.into());
            }
            self.unfetched.end = from;
            self.buffered = records.into_iter().rev().collect();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::id::{Offset, TopicId};
    use tidelog_protocol::time::Timestamp;

    use super::*;

    /// Reads a log with these offsets from a broker that returns `per_fetch` records. Also counts the fetches.
    fn read(log: &[i64], per_fetch: usize, is_backwards: bool) -> (Vec<i64>, usize) {
        let record = |offset: &i64| Consumed {
            topic: String::new(),
            topic_id: TopicId::ZERO,
            partition: 0,
            offset: Offset(*offset),
            timestamp: Timestamp(0),
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let (mut reader, mut seen, mut fetches) = (Reader::new(0..log[log.len() - 1] + 1, is_backwards), Vec::new(), 0);
        while let Some((from, _)) = reader.wanted() {
            let records: Vec<_> = log.iter().filter(|offset| **offset >= from).take(per_fetch).map(record).collect();
            assert!(reader.on_chunk(Chunk { next: records[records.len() - 1].offset.0 + 1, records }));
            seen.extend(reader.buffered.drain(..).map(|record| record.offset.0));
            fetches += 1;
        }
        (seen, fetches)
    }

    #[test]
    fn each_record_is_read_once_in_both_directions_whatever_the_size_of_a_response() {
        let log: Vec<i64> = (3..40).chain([500, 90_000]).chain(1_000_000..1_000_100).collect();
        for per_fetch in [1, 2, 7, 1_000] {
            assert_eq!(read(&log, per_fetch, false).0, log);
            assert!(read(&log, per_fetch, true).0.iter().eq(log.iter().rev()), "{per_fetch}");
        }
    }

    #[test]
    fn gap_of_a_trillion_offsets_takes_few_fetches() {
        let (seen, fetches) = read(&[0, 1 << 40], 10, true);
        assert!(seen == [1 << 40, 0] && fetches < 25, "{seen:?} in {fetches} fetches");
    }
}
