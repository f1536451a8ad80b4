//! The partitions of a query's inputs: which record is next, their stream times, and which of them are idle.
//!
//! The partitions are merged by time, so a backlog is processed in the order of a steady flow. A record waits while a
//! partition without queued records could still deliver one that was committed before it.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use tidelog_protocol::mutants::{Mutant, Mutants};

use super::reader::{Reader, Unread};
use super::records::{PartitionProgress, Progress, Record};
use super::work::Event;
use crate::context::Context;
use crate::format::Registry;
use crate::limits::{CLOCK_SKEW_MS, FUTURE_MS, IDLE_MS, INPUT_BYTES};
use crate::plan::{JoinMethod, Plan};
use crate::value::Value;

/// The host's clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// Milliseconds since 1970.
    pub wall: i64,
    /// Milliseconds on a clock that never jumps.
    pub elapsed: u64,
}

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

/// An input and one of its partitions.
pub(super) type Index = (usize, usize);

/// The position of a partition's first record in the order of processing.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    /// False for a table that is read ahead of the streams.
    is_merged: bool,
    time: i64,
    is_stream: bool,
    timestamp: i64,
    index: Index,
}

struct Partition {
    /// The records, each with the round in which it was fetched.
    queue: VecDeque<(Record, u64)>,
    /// The row of the first record in the queue.
    head: Option<Event>,
    /// The offset after the queue.
    end: i64,
    /// The latest round whose records need not wait for this partition.
    reached: u64,
    stream_time: i64,
    at_end_since: Option<u64>,
    is_quiet: bool,
}

impl Partition {
    fn new(PartitionProgress { offset, stream_time }: PartitionProgress) -> Self {
        let queue = VecDeque::new();
        Self { queue, head: None, end: offset, reached: 0, stream_time, at_end_since: None, is_quiet: false }
    }

    fn is_idle(&self) -> bool {
        self.is_quiet && self.queue.is_empty()
    }
}

/// The stream times of some partitions.
#[derive(Clone, Copy)]
pub(super) struct Times {
    /// The least of those that are not idle.
    pub(super) active: Option<i64>,
    pub(super) least: i64,
    pub(super) largest: i64,
}

impl Times {
    pub(super) fn merge(self, other: Self) -> Self {
        let active = self.active.into_iter().chain(other.active).min();
        Self { active, least: self.least.min(other.least), largest: self.largest.max(other.largest) }
    }
}

struct Source {
    reader: Reader,
    partitions: Vec<Partition>,
    is_table: bool,
    /// `None` if it is out of date.
    times: Option<Times>,
}

pub(super) enum Next {
    /// The partition whose first record is to be processed.
    Ready(Index),
    /// The partition whose first record cannot be read.
    Unread(Index, Unread),
    None,
}

pub(super) struct Inputs {
    sources: Vec<Source>,
    /// The partitions whose first record is decoded.
    turns: BinaryHeap<Reverse<Turn>>,
    /// The other partitions that have records.
    undecoded: Vec<Index>,
    /// The round of the next records, if the host has rounds.
    pub(super) round: Option<u64>,
    /// The least round that the partitions without records have reached. `None` if it is out of date.
    reached: Option<u64>,
    /// Whether there is no order to keep, or no more records come.
    pub(super) is_complete: bool,
    /// Whether the records are the rows of a table's copy.
    is_scan: bool,
    /// Whether tables are merged by ROWTIME, and not in the order in which their records were written.
    is_lookup: bool,
    pub(super) has_loaded_tables: bool,
    /// How far ahead of the clock a record may be and still advance the stream time.
    skew: i64,
    idle_timeout: u64,
    queued_bytes: usize,
    /// A row's buffer for the next record.
    pub(super) spare: Vec<Value>,
    mutants: Mutants,
}

impl Inputs {
    pub(super) fn new(plan: &Plan, progress: &Progress, mutants: Mutants) -> Self {
        let sources = plan.inputs.iter().enumerate().map(|(index, input)| Source {
            reader: Reader::new(input, plan.has_windows()),
            partitions: progress.inputs.get(index).into_iter().flatten().copied().map(Partition::new).collect(),
            is_table: input.source.is_table(),
            times: None,
        });
        let is_scan = plan.is_pull() && plan.inputs[0].source.is_table();
        Self {
            sources: sources.collect(),
            turns: BinaryHeap::new(),
            undecoded: Vec::new(),
            round: None,
            reached: None,
            is_complete: is_scan,
            is_scan,
            is_lookup: plan.joins.iter().any(|join| join.method == JoinMethod::StreamTable),
            has_loaded_tables: progress.has_loaded_tables || !plan.options.loads_tables_first,
            // A record from the future is the usual way to make a query emit its last windows.
            skew: if plan.has_windows() && !plan.can_close_late() { FUTURE_MS } else { CLOCK_SKEW_MS },
            idle_timeout: plan.options.idle_timeout.unwrap_or(IDLE_MS),
            queued_bytes: 0,
            spare: Vec::new(),
            mutants,
        }
    }

    pub(super) fn add_partition(&mut self, input: usize, offset: i64) {
        self.sources[input].partitions.push(Partition::new(PartitionProgress { offset, stream_time: i64::MIN }));
        self.sources[input].times = None;
        self.reached = None;
    }

    /// Returns a partition. Those that were added to the topic later are read from offset 0.
    fn partition(&mut self, (input, partition): Index) -> &mut Partition {
        while self.sources[input].partitions.len() <= partition {
            self.add_partition(input, 0);
        }
        &mut self.sources[input].partitions[partition]
    }

    pub(super) fn wants(&self, (input, partition): Index) -> bool {
        self.queued_bytes < INPUT_BYTES
            || self.sources[input].partitions.get(partition).is_none_or(|it| it.queue.is_empty())
    }

    pub(super) fn push(&mut self, input: usize, record: Record) {
        self.queued_bytes += record.size();
        let index = (input, record.partition as usize);
        self.report(index, record.offset + 1, Fetch::Behind, 0);
        let round = self.round.unwrap_or(1);
        let queue = &mut self.partition(index).queue;
        queue.push_back((record, round));
        if queue.len() == 1 {
            self.undecoded.push(index);
            self.reached = None;
        }
    }

    pub(super) fn report(&mut self, index: Index, offset: i64, fetch: Fetch, elapsed: u64) {
        if self.round.is_none() {
            self.reach(index, u64::from(fetch != Fetch::Behind));
        }
        let timeout = self.idle_timeout;
        let partition = self.partition(index);
        let was_quiet = partition.is_quiet;
        partition.at_end_since = (fetch == Fetch::AtEnd).then(|| partition.at_end_since.unwrap_or(elapsed));
        partition.is_quiet = partition.at_end_since.is_some_and(|since| elapsed.saturating_sub(since) >= timeout);
        partition.end = offset;
        if partition.is_quiet != was_quiet {
            self.sources[index.0].times = None;
        }
    }

    pub(super) fn reach(&mut self, index: Index, round: u64) {
        if std::mem::replace(&mut self.partition(index).reached, round) != round {
            self.reached = None;
        }
    }

    /// With `has_history`, tables are read ahead of the streams.
    pub(super) fn next(&mut self, has_history: bool, registry: &mut dyn Registry, cx: &mut Context) -> Next {
        while let Some(&index) = self.undecoded.last() {
            if let Err(unread) = self.decode(index, has_history, registry, cx) {
                return Next::Unread(index, unread);
            }
            self.undecoded.pop();
        }
        if !self.has_loaded_tables {
            let mut tables = self.sources.iter().filter(|it| it.is_table).flat_map(|source| &source.partitions);
            self.has_loaded_tables = tables.all(|it| it.queue.is_empty() && it.reached >= self.round.unwrap_or(1));
        }
        let Some(Reverse(Turn { index, is_merged, .. })) = self.turns.peek() else { return Next::None };
        let reached = *self.reached.get_or_insert_with(|| {
            let empty = self.sources.iter().flat_map(|source| &source.partitions).filter(|it| it.queue.is_empty());
            empty.map(|it| it.reached).min().unwrap_or(u64::MAX)
        });
        if !self.is_complete && reached < self.sources[index.0].partitions[index.1].queue[0].1 {
            return Next::None;
        }
        self.has_loaded_tables |= *is_merged;
        Next::Ready(*index)
    }

    /// Decodes the first record of a partition, and gives it its turn.
    fn decode(
        &mut self,
        index: Index,
        has_history: bool,
        registry: &mut dyn Registry,
        cx: &mut Context,
    ) -> Result<(), Unread> {
        let Source { reader, partitions, is_table, .. } = &mut self.sources[index.0];
        let partition = &mut partitions[index.1];
        let record = &partition.queue[0].0;
        let mut event = reader.read(record, std::mem::take(&mut self.spare), registry, cx)?;
        let is_ahead = |time: i64| time > cx.now.saturating_add(self.skew);
        event.stream_time =
            if is_ahead(event.time) { partition.stream_time } else { event.time.max(partition.stream_time) };
        let timestamp = if self.is_scan || is_ahead(record.timestamp) { 0 } else { record.timestamp };
        self.turns.push(Reverse(Turn {
            is_merged: !*is_table || self.has_loaded_tables && !has_history,
            time: if *is_table && !self.is_lookup { timestamp } else { event.stream_time },
            is_stream: !*is_table,
            timestamp,
            index,
        }));
        partition.head = Some(event);
        Ok(())
    }

    /// Advances the stream time of a partition to that of its first record, and returns it.
    pub(super) fn observe(&mut self, (input, partition): Index) -> i64 {
        let source = &mut self.sources[input];
        let partition = &mut source.partitions[partition];
        if let Some(event) = partition.head.as_ref().filter(|event| event.stream_time > partition.stream_time) {
            partition.stream_time = event.stream_time;
            source.times = None;
        }
        partition.stream_time
    }

    /// Removes the record that [`Self::next`] has returned, and returns it with its row.
    pub(super) fn pop(&mut self, index: Index) -> (Record, Option<Event>) {
        let source = &mut self.sources[index.0];
        let partition = &mut source.partitions[index.1];
        let (record, _) = partition.queue.pop_front().unwrap_or_default();
        self.queued_bytes -= record.size();
        if partition.head.is_some() {
            self.turns.pop();
        } else {
            self.undecoded.pop();
        }
        if partition.queue.is_empty() {
            self.reached = self.reached.map(|reached| reached.min(partition.reached));
            source.times = None;
        } else {
            self.undecoded.push(index);
        }
        (record, partition.head.take())
    }

    pub(super) fn times(&mut self, input: usize) -> Times {
        let Source { partitions, times, .. } = &mut self.sources[input];
        let mut times = *times.get_or_insert_with(|| {
            let of =
                |time: i64, is_idle: bool| Times { active: (!is_idle).then_some(time), least: time, largest: time };
            let all = partitions.iter().map(|it| of(it.stream_time, it.is_idle())).reduce(Times::merge);
            // An input whose partitions are not known yet holds back the watermark.
            all.unwrap_or(of(i64::MIN, false))
        });
        if self.mutants.planted(Mutant::SqlWatermarkIsMaximum) {
            times = Times { active: times.active.map(|_| times.largest), least: times.largest, ..times };
        }
        times
    }

    /// Returns the partition of a stream that has the least stream time and is not idle.
    pub(super) fn slowest(&self) -> Option<Index> {
        let streams = self.sources.iter().enumerate().filter(|(_, source)| !source.is_table);
        let all = streams.flat_map(|(input, source)| {
            source.partitions.iter().enumerate().map(move |(index, it)| (it, (input, index)))
        });
        all.filter(|(partition, _)| !partition.is_idle())
            .min_by_key(|(partition, _)| partition.stream_time)
            .map(|(_, index)| index)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queued_bytes == 0
    }

    pub(super) fn progress(&self) -> Vec<Vec<PartitionProgress>> {
        let progress = |it: &Partition| PartitionProgress {
            offset: it.queue.front().map_or(it.end, |(next, _)| next.offset),
            stream_time: it.stream_time,
        };
        self.sources.iter().map(|source| source.partitions.iter().map(progress).collect()).collect()
    }
}
