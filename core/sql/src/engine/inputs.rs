//! The partitions of a query's inputs: which record is next, their stream times, and which of them are idle.

use std::collections::VecDeque;

use tidelog_protocol::mutants::{Mutant, Mutants};

use super::reader::{Reader, Unread};
use super::records::{PartitionProgress, Progress, Record};
use super::work::Event;
use crate::context::Context;
use crate::format::Registry;
use crate::limits::{IDLE_MS, INPUT_BYTES};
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

struct Partition {
    queue: VecDeque<Record>,
    /// The row of the first record in the queue.
    head: Option<Event>,
    /// The offset after the queue.
    end: i64,
    stream_time: i64,
    fetch: Fetch,
    at_end_since: Option<u64>,
    is_quiet: bool,
}

impl Partition {
    fn new(PartitionProgress { offset, stream_time }: PartitionProgress) -> Self {
        Self {
            queue: VecDeque::new(),
            head: None,
            end: offset,
            stream_time,
            fetch: Fetch::Behind,
            at_end_since: None,
            is_quiet: false,
        }
    }

    fn is_idle(&self) -> bool {
        self.is_quiet && self.queue.is_empty()
    }

    fn is_awaited(&self) -> bool {
        self.queue.is_empty() && self.fetch == Fetch::Behind
    }
}

struct Source {
    reader: Reader,
    partitions: Vec<Partition>,
    is_table: bool,
    /// The least stream time of the partitions that are not idle, and the largest of all. `None` if it is out of date.
    times: Option<(Option<i64>, i64)>,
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
    /// Whether streams and tables wait for each other.
    is_synchronized: bool,
    pub(super) has_loaded_tables: bool,
    /// With one input, the partition that is being read.
    current: usize,
    queued_bytes: usize,
    /// A row's buffer for the next record.
    pub(super) spare: Vec<Value>,
    mutants: Mutants,
}

impl Inputs {
    pub(super) fn new(plan: &Plan, progress: &Progress, mutants: Mutants) -> Self {
        let has_windows =
            plan.window().is_some() || plan.joins.iter().any(|join| matches!(join.method, JoinMethod::StreamStream(_)));
        let sources = plan.inputs.iter().enumerate().map(|(index, input)| Source {
            reader: Reader::new(input, has_windows),
            partitions: progress.inputs.get(index).into_iter().flatten().copied().map(Partition::new).collect(),
            is_table: input.source.is_table(),
            times: None,
        });
        Self {
            sources: sources.collect(),
            is_synchronized: plan.joins.iter().any(|join| join.method == JoinMethod::StreamTable),
            has_loaded_tables: progress.has_loaded_tables || !plan.options.loads_tables_first,
            current: 0,
            queued_bytes: 0,
            spare: Vec::new(),
            mutants,
        }
    }

    pub(super) fn add_partition(&mut self, input: usize, offset: i64) {
        self.sources[input].partitions.push(Partition::new(PartitionProgress { offset, stream_time: i64::MIN }));
        self.sources[input].times = None;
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
        self.partition(index).queue.push_back(record);
    }

    pub(super) fn report(&mut self, index: Index, offset: i64, fetch: Fetch, elapsed: u64) {
        let partition = self.partition(index);
        let was_quiet = partition.is_quiet;
        partition.at_end_since = (fetch == Fetch::AtEnd).then(|| partition.at_end_since.unwrap_or(elapsed));
        partition.is_quiet = partition.at_end_since.is_some_and(|since| elapsed.saturating_sub(since) >= IDLE_MS);
        partition.end = offset;
        partition.fetch = fetch;
        if partition.is_quiet != was_quiet {
            self.sources[index.0].times = None;
        }
    }

    /// Makes the next record come from another partition, so that none has to wait long.
    pub(super) fn rotate(&mut self) {
        self.current += 1;
    }

    pub(super) fn next(&mut self, registry: &mut dyn Registry, cx: &mut Context) -> Next {
        if let [only] = &self.sources[..] {
            let count = only.partitions.len();
            let mut order = (0..count).map(|step| (self.current + step) % count);
            let Some(partition) = order.find(|it| !only.partitions[*it].queue.is_empty()) else { return Next::None };
            self.current = partition;
            return self
                .read((0, partition), registry, cx)
                .map_or_else(|it| Next::Unread((0, partition), it), |_| Next::Ready((0, partition)));
        }
        let mut tables = self.sources.iter().filter(|source| source.is_table).flat_map(|source| &source.partitions);
        self.has_loaded_tables = self.has_loaded_tables || tables.all(|it| it.queue.is_empty() && !it.is_awaited());
        // The earliest record is next, and that of a table if several have the same time.
        let mut earliest: Option<(i64, bool, Index)> = None;
        for input in 0..self.sources.len() {
            let is_stream = !self.sources[input].is_table;
            for partition in
                0..if is_stream && !self.has_loaded_tables { 0 } else { self.sources[input].partitions.len() }
            {
                match self.read((input, partition), registry, cx) {
                    Ok(time) => {
                        earliest =
                            earliest.into_iter().chain(time.map(|time| (time, is_stream, (input, partition)))).min()
                    }
                    Err(unread) => return Next::Unread((input, partition), unread),
                }
            }
        }
        match earliest {
            Some((time, is_stream, index)) if !self.must_wait(time, is_stream) => Next::Ready(index),
            _ => Next::None,
        }
    }

    /// A stream's record waits for the table's records up to its time, and a table's record for those of the stream.
    fn must_wait(&self, time: i64, is_stream: bool) -> bool {
        let mut others =
            self.sources.iter().filter(|source| source.is_table == is_stream).flat_map(|source| &source.partitions);
        let has_passed = |other: &Partition| other.stream_time > time || !is_stream && other.stream_time == time;
        self.is_synchronized && self.has_loaded_tables && others.any(|other| other.is_awaited() && !has_passed(other))
    }

    /// Decodes the first record of a partition if necessary, and returns its time.
    fn read(
        &mut self,
        (input, partition): Index,
        registry: &mut dyn Registry,
        cx: &mut Context,
    ) -> Result<Option<i64>, Unread> {
        let Source { reader, partitions, .. } = &mut self.sources[input];
        let partition = &mut partitions[partition];
        if let (None, Some(record)) = (&partition.head, partition.queue.front()) {
            partition.head = Some(reader.read(record, std::mem::take(&mut self.spare), registry, cx)?);
        }
        Ok(partition.head.as_ref().map(|event| event.time))
    }

    /// Advances the stream time of a partition to that of its first record.
    pub(super) fn observe(&mut self, (input, partition): Index) {
        let source = &mut self.sources[input];
        let partition = &mut source.partitions[partition];
        let Some(event) = &mut partition.head else { return };
        if event.time > partition.stream_time {
            match &mut source.times {
                Some((Some(least), largest)) if *least < partition.stream_time => *largest = event.time.max(*largest),
                times => *times = None,
            }
            partition.stream_time = event.time;
        }
        event.stream_time = partition.stream_time;
    }

    /// Removes the first record of a partition, and returns it with its row.
    pub(super) fn pop(&mut self, (input, partition): Index) -> (Record, Option<Event>) {
        let source = &mut self.sources[input];
        let partition = &mut source.partitions[partition];
        let record = partition.queue.pop_front().unwrap_or_default();
        self.queued_bytes -= record.size();
        if partition.is_idle() {
            source.times = None;
        }
        (record, partition.head.take())
    }

    /// Returns the least stream time of an input's partitions that are not idle, and the largest of all its partitions.
    pub(super) fn times(&mut self, input: usize) -> (Option<i64>, i64) {
        let Source { partitions, times, .. } = &mut self.sources[input];
        let (least, largest) = *times.get_or_insert_with(|| {
            let least = partitions.iter().filter(|it| !it.is_idle()).map(|it| it.stream_time).min();
            // An input whose partitions are not known yet holds back the watermark.
            let least = if partitions.is_empty() { Some(i64::MIN) } else { least };
            (least, partitions.iter().map(|it| it.stream_time).max().unwrap_or(i64::MIN))
        });
        if self.mutants.planted(Mutant::SqlWatermarkIsMaximum) {
            (least.map(|_| largest), largest)
        } else {
            (least, largest)
        }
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
            offset: it.queue.front().map_or(it.end, |next| next.offset),
            stream_time: it.stream_time,
        };
        self.sources.iter().map(|source| source.partitions.iter().map(progress).collect()).collect()
    }
}
