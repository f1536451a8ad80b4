//! One partition of an input: its queued records, its times, and whether it is idle.

use std::collections::VecDeque;

use super::marks::Mark;
use super::progress::PartitionProgress;
use super::records::Record;
use super::truncates::Kind;
use super::watermark::{Times, Writers};
use super::work::Event;

/// The read progress in a partition, according to a fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fetch {
    /// There are more committed records, or the fetch has failed.
    Behind,
    /// All committed records have been passed on, but a transaction is open.
    AtOpenTransaction,
    /// All records have been passed on.
    AtEnd,
}

pub(super) struct Partition {
    /// The records, each with the round in which it was fetched.
    pub(super) queue: VecDeque<(Record, u64)>,
    /// The row of the first record in the queue, and the times in its header.
    pub(super) head: Option<(Event, Option<Times>)>,
    /// The mark of that record, also if it has no row.
    pub(super) mark: Option<Mark>,
    /// The meaning of that record, if it has a row.
    pub(super) kind: Kind,
    /// The offset after the queue.
    pub(super) end: i64,
    /// The latest round whose records need not wait for this partition.
    pub(super) reached: u64,
    /// The time by which a record without a header is late.
    pub(super) stream_time: i64,
    /// Without headers, each is `stream_time`.
    times: Times,
    /// The times that its writers have published, which apply from an offset on.
    pub(super) published: Option<(i64, Times)>,
    at_end: Wait,
    /// The wait for the least time to advance. After it, the writers' idle partitions count as idle here too.
    stall: Wait,
}

/// Measures whether a condition has lasted for the idle timeout.
#[derive(Default)]
struct Wait {
    since: Option<u64>,
    is_over: bool,
}

impl Wait {
    /// Returns whether that changes the outcome.
    fn update(&mut self, holds: bool, elapsed: u64, timeout: u64) -> bool {
        self.since = holds.then(|| self.since.unwrap_or(elapsed));
        let is_over = self.since.is_some_and(|since| elapsed.saturating_sub(since) >= timeout);
        std::mem::replace(&mut self.is_over, is_over) != is_over
    }
}

impl Partition {
    pub(super) fn new(PartitionProgress { offset, stream_time, times }: PartitionProgress) -> Self {
        Self {
            queue: VecDeque::new(),
            head: None,
            mark: None,
            kind: Kind::Plain,
            end: offset,
            reached: 0,
            stream_time,
            times: times.unwrap_or(Times::at(stream_time)),
            published: None,
            at_end: Wait::default(),
            stall: Wait::default(),
        }
    }

    fn position(&self) -> i64 {
        self.queue.front().map_or(self.end, |(next, _)| next.offset)
    }

    pub(super) fn progress(&self) -> PartitionProgress {
        let times = (self.times != Times::at(self.stream_time)).then_some(self.times);
        PartitionProgress { offset: self.position(), stream_time: self.stream_time, times }
    }

    pub(super) fn times(&self) -> Times {
        let active = if self.stall.is_over { self.times.active } else { Some(self.times.least) };
        let is_idle = self.at_end.is_over && self.queue.is_empty();
        Times { active: if is_idle { None } else { active }, ..self.times }
    }

    /// Returns for how long it has been at its end.
    pub(super) fn silence(&self, elapsed: u64) -> u64 {
        match self.at_end.since {
            Some(since) if self.queue.is_empty() => elapsed.saturating_sub(since),
            _ => 0,
        }
    }

    /// Returns whether the times may have changed. `elapsed` is `None` if a record has arrived.
    pub(super) fn report(&mut self, fetch: Fetch, elapsed: Option<u64>, timeout: u64) -> bool {
        let has_stalled = elapsed.is_some_and(|elapsed| self.stall.update(true, elapsed, timeout));
        self.at_end.update(fetch == Fetch::AtEnd, elapsed.unwrap_or(0), timeout) || has_stalled
    }

    /// Returns whether a time has advanced.
    fn advance(&mut self, times: Times) -> bool {
        let times = self.times.max(Times { active: times.active.max(Some(times.least)), ..times });
        if times.least > self.times.least {
            self.stall = Wait::default();
        }
        std::mem::replace(&mut self.times, times) != times
    }

    /// Advances to the first record. Returns whether the times have changed.
    pub(super) fn observe(&mut self, writers: Writers) -> bool {
        let Some((event, header)) = &self.head else { return false };
        let own = header.unwrap_or(Times::at(event.stream_time));
        self.stream_time = self.stream_time.max(own.least);
        self.advance(match writers {
            Writers::Unknown => own,
            // A partition that was idle when the record was written may have its records further on in a backlog.
            Writers::One => Times { active: Some(own.least), ..own },
            Writers::Several => Times { largest: own.largest, ..Times::NONE },
        })
    }

    /// Advances to the published times once the records before them are processed. Returns whether the times have changed.
    pub(super) fn reach_published(&mut self) -> bool {
        let position = self.position();
        let Some((_, published)) = self.published.take_if(|(offset, _)| *offset <= position) else { return false };
        // A writer whose time advances is not idle, even if it has no results for this partition.
        if self.advance(published) {
            self.at_end = Wait::default();
        }
        if published.active.is_none() {
            self.advance(Times { active: Some(self.times.largest), ..Times::NONE });
        }
        true
    }
}
