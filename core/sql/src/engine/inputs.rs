//! The partitions of a query's inputs: which record is next, their stream times, and which of them are idle.
//!
//! The partitions are merged by time, so a backlog is processed in the order of a steady flow. A record waits while a
//! partition without queued records could still deliver one that was committed before it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use tidelog_protocol::mutants::{Mutant, Mutants};
use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};

use super::captured::{Captured, Deletion};
use super::marks::{Mark, Marks};
use super::partition::{Fetch, Partition};
use super::progress::{CapturedProgress, PartitionProgress, Phase, Progress};
use super::reader::{Reader, Unread};
use super::records::Record;
use super::snapshots::Snapshots;
use super::truncates::Kind;
use super::watermark::{HEADER, Origin, SourcePartition, Times, Writers};
use super::work::{Event, Outcome, Work};
use crate::context::Context;
use crate::format::Registry;
use crate::limits::{CLOCK_SKEW_MS, FUTURE_MS, IDLE_MS, SNAPSHOT_PAUSE_MS};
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
    /// See [`Kind::position`].
    position: i64,
    index: Index,
}

struct Source {
    reader: Reader,
    marks: Marks,
    captured: Captured,
    partitions: Vec<Partition>,
    is_table: bool,
    writers: Writers,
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
    pub(super) snapshots: Snapshots,
    /// Whether the times of a finished snapshot close windows once the input is idle.
    follows_snapshots: bool,
    /// How far ahead of the clock a record may be and still advance the stream time.
    skew: i64,
    idle_timeout: u64,
    queued_bytes: usize,
    /// A row's buffer for the next record.
    pub(super) spare: Vec<Value>,
    mutants: Mutants,
    limits: WorkLimits,
}

impl Inputs {
    pub(super) fn new(plan: &Plan, progress: &Progress, settings: &super::Settings) -> Self {
        let sources = plan.inputs.iter().enumerate().map(|(index, input)| Source {
            reader: Reader::new(input, plan.has_windows()),
            partitions: progress.inputs.get(index).into_iter().flatten().copied().map(Partition::new).collect(),
            marks: Marks::new(&input.source),
            captured: Captured::new(plan, index, progress.captured.get(index)),
            is_table: input.source.is_table(),
            writers: Writers::Unknown,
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
            snapshots: Snapshots(progress.snapshots.clone()),
            follows_snapshots: !plan.can_close_late() || !plan.has_windows() || plan.options.advance_on_idle.is_some(),
            // A record from the future is the usual way to make a query emit its last windows.
            skew: if plan.has_windows() && !plan.can_close_late() { FUTURE_MS } else { CLOCK_SKEW_MS },
            idle_timeout: plan.options.idle_timeout.unwrap_or(IDLE_MS),
            queued_bytes: 0,
            spare: Vec::new(),
            mutants: settings.mutants,
            limits: settings.limits.clone(),
        }
    }

    pub(super) fn add_partition(&mut self, input: usize, offset: i64) {
        let progress = PartitionProgress { offset, stream_time: i64::MIN, times: None };
        self.sources[input].partitions.push(Partition::new(progress));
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
        !self.limits.is_reached(WorkLimit::QueryInputBytes, self.queued_bytes)
            || self.sources[input].partitions.get(partition).is_none_or(|it| it.queue.is_empty())
    }

    pub(super) fn push(&mut self, input: usize, record: Record) {
        self.queued_bytes += record.size();
        let index = (input, record.partition as usize);
        self.report(index, record.offset + 1, Fetch::Behind, None);
        let round = self.round.unwrap_or(1);
        let queue = &mut self.partition(index).queue;
        queue.push_back((record, round));
        if queue.len() == 1 {
            self.undecoded.push(index);
            self.reached = None;
        }
    }

    pub(super) fn report(&mut self, index: Index, offset: i64, fetch: Fetch, elapsed: Option<u64>) {
        if self.round.is_none() {
            self.reach(index, u64::from(fetch != Fetch::Behind));
        }
        let timeout = self.idle_timeout;
        let partition = self.partition(index);
        partition.end = offset;
        if partition.report(fetch, elapsed, timeout) {
            self.sources[index.0].times = None;
        }
        // A record that is being pushed is not in the queue yet.
        if elapsed.is_some() {
            self.reach_published(index);
        }
    }

    pub(super) fn set_writers(&mut self, input: usize, writers: Writers) {
        self.sources[input].writers = writers;
    }

    /// Earlier times are kept until they are reached, or a reader that stays behind would never reach any.
    pub(super) fn publish(&mut self, index: Index, offset: i64, times: Times) {
        if self.sources[index.0].writers != Writers::Unknown {
            self.partition(index).published.get_or_insert((offset, times));
            self.reach_published(index);
        }
    }

    pub(super) fn reach_published(&mut self, (input, partition): Index) {
        let source = &mut self.sources[input];
        if source.partitions[partition].published.is_some() && source.partitions[partition].reach_published() {
            source.times = None;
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
        let Source { reader, marks, captured, partitions, is_table, .. } = &mut self.sources[index.0];
        let partition = &mut partitions[index.1];
        let record = &mut partition.queue[0].0;
        let mark = if self.is_scan { None } else { marks.find(record, registry).map_err(|_| Unread::NeedsSchema)? };
        partition.mark = mark;
        // The header is neither a part of the row nor of its results.
        let size = record.size();
        let header = record.headers.pop_if(|(name, _)| name == HEADER);
        let mut event =
            match reader.read(record, std::mem::take(&mut self.spare), Some(&mut captured.check), registry, cx) {
                Ok(event) => event,
                Err(unread) => {
                    record.headers.extend(header);
                    return Err(unread);
                }
            };
        self.queued_bytes -= size - record.size();
        partition.kind = reader.kind;
        let is_ahead = |time: i64| time > cx.now.saturating_add(self.skew);
        let own_time = if is_ahead(event.time) { i64::MIN } else { event.time };
        let origin = header.and_then(|(_, value)| Origin::parse(&value?, record.timestamp)).filter(|origin| {
            !*is_table
                && event.time == record.timestamp
                && !is_ahead(origin.stream_time.max(origin.least).max(origin.active))
        });
        event.stream_time = origin.map_or(own_time.max(partition.stream_time), |origin| origin.stream_time);
        let largest = own_time.max(event.stream_time);
        let mut times = origin.map(|origin| Times { active: Some(origin.active), least: origin.least, largest });
        let timestamp = if self.is_scan || is_ahead(record.timestamp) { 0 } else { record.timestamp };
        let mut time = if *is_table && !self.is_lookup { timestamp } else { largest };
        if let Some(mark) = mark {
            event.stream_time = i64::MIN;
            times = Some(Times { largest: if self.follows_snapshots { own_time } else { i64::MIN }, ..Times::NONE });
            // A snapshot precedes the changes in all partitions, and its last row follows its other rows.
            if !*is_table || self.is_lookup || partition.stream_time == i64::MIN {
                time = if mark.is_last() { partition.stream_time.saturating_add(1) } else { i64::MIN };
            }
        } else if *is_table && matches!(reader.kind, Kind::Marker(_)) {
            // A snapshot may start with a truncate, so the table still counts as one without records.
            times = Some(Times { largest: i64::MIN, ..Times::at(event.stream_time) });
        }
        self.turns.push(Reverse(Turn {
            is_merged: !*is_table || self.has_loaded_tables && !has_history,
            time,
            is_stream: !*is_table,
            timestamp,
            position: if self.is_scan || !*is_table { 0 } else { reader.kind.position() },
            index,
        }));
        partition.head = Some((event, times));
        Ok(())
    }

    /// Advances the times of a partition to its first record, and returns that one's stream time. Without `has_space`,
    /// no window stays open until the writers have published their times.
    pub(super) fn observe(&mut self, (input, partition): Index, has_space: bool) -> i64 {
        let source = &mut self.sources[input];
        let partition = &mut source.partitions[partition];
        // The first rows of a snapshot may overtake its truncate in another partition.
        if !matches!(partition.kind, Kind::Marker(_)) {
            self.snapshots.begin(input, partition.mark);
        }
        if partition.observe(if has_space { source.writers } else { Writers::Unknown }) {
            source.times = None;
        }
        partition.head.as_ref().map_or(partition.stream_time, |(event, _)| event.stream_time)
    }

    /// Returns a partition whose first record has the partition's own stream time, and not that of a header.
    pub(super) fn unmixed(&self, (input, partition): Index) -> Option<SourcePartition> {
        let partitions = &self.sources[input].partitions;
        let (event, header) = partitions[partition].head.as_ref()?;
        let is_own = header.is_none_or(|times| times.least == event.stream_time);
        is_own.then_some(SourcePartition { index: partition as u32, count: partitions.len() as u32 })
    }

    /// Returns whether rows of a snapshot may still come in an input.
    pub(super) fn awaits_snapshot(&self, input: usize) -> bool {
        if let Some(phase) = self.snapshots.phase(input) {
            return phase == Phase::Reading;
        }
        if self.snapshots.is_empty() || self.snapshots.is_over() {
            return false;
        }
        // The table of an input without records may come later in the snapshot of another input. The snapshot of a
        // table that is only looked up does not delay an ordinary stream for that reason.
        self.sources[input].partitions.iter().all(|it| it.times().largest == i64::MIN) && self.relays_snapshot()
    }

    /// Returns the inputs whose records have results, unlike those of a table that a stream only looks up.
    fn with_results(&self) -> impl Iterator<Item = usize> {
        (0..self.sources.len()).filter(|input| self.sources[*input].is_table == self.sources[0].is_table)
    }

    fn relays_snapshot(&self) -> bool {
        self.with_results().any(|input| self.snapshots.phase(input).is_some())
    }

    /// Returns how far the snapshots of the inputs that have results have come together.
    pub(super) fn relayed_phase(&self) -> Option<Phase> {
        if !self.relays_snapshot() {
            None
        } else if self.with_results().any(|input| self.awaits_snapshot(input)) {
            Some(Phase::Reading)
        } else {
            Some(if self.snapshots.is_over() { Phase::Over } else { Phase::TableRead })
        }
    }

    /// Ends the wait for an input, unless that has records left to process.
    pub(super) fn end_snapshot(&mut self, input: usize, phase: Phase) {
        if self.awaits_snapshot(input) && self.sources[input].partitions.iter().all(|it| it.queue.is_empty()) {
            self.snapshots.set(input, phase);
        }
    }

    /// Ends a snapshot whose last row seems to be filtered out, or whose table seems to be empty. Returns its input.
    pub(super) fn end_silent_snapshot(&mut self, elapsed: u64) -> Option<usize> {
        let count = self.sources.len();
        let is_silent =
            |input: usize| self.sources[input].partitions.iter().all(|it| it.silence(elapsed) >= SNAPSHOT_PAUSE_MS);
        // The turn of a table without records cannot come while another one is being read.
        let is_paused = (0..count).all(|input| self.snapshots.phase(input).is_none() || is_silent(input));
        let has_ended = |input: &usize| {
            self.awaits_snapshot(*input) && is_silent(*input) && (is_paused || self.snapshots.phase(*input).is_some())
        };
        let input = (0..count).find(has_ended)?;
        self.snapshots.set(input, Phase::TableRead);
        Some(input)
    }

    /// Takes the mark of the record that [`Self::next`] has returned, and notes if it ends a snapshot.
    pub(super) fn take_mark(&mut self, (input, partition): Index) -> Option<Mark> {
        let mark = self.sources[input].partitions[partition].mark.take()?;
        self.snapshots.end(input, mark);
        Some(mark)
    }

    /// Returns the meaning of the record that [`Self::next`] has returned.
    pub(super) fn kind(&self, (input, partition): Index) -> Kind {
        self.sources[input].partitions[partition].kind
    }

    /// Continues to delete the rows of a table, whose next record is a truncate.
    pub(super) fn delete_next(&mut self, (input, partition): Index, work: &mut Work<'_>) -> Outcome<Deletion> {
        let Source { captured, partitions, .. } = &mut self.sources[input];
        captured.delete_next(&partitions[partition].queue[0].0, partitions[partition].kind, work)
    }

    pub(super) fn captured(&mut self, input: usize) -> &mut Captured {
        &mut self.sources[input].captured
    }

    pub(super) fn captured_progress(&self) -> Vec<CapturedProgress> {
        let all: Vec<CapturedProgress> = self.sources.iter().map(|source| source.captured.progress()).collect();
        if all.iter().all(|progress| *progress == CapturedProgress::default()) { Vec::new() } else { all }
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
        (record, partition.head.take().map(|(event, _)| event))
    }

    pub(super) fn times(&mut self, input: usize) -> Times {
        let Source { partitions, times, .. } = &mut self.sources[input];
        // An input whose partitions are not known yet holds back the watermark.
        let all = || partitions.iter().map(Partition::times).reduce(Times::merge).unwrap_or(Times::NONE);
        let mut times = *times.get_or_insert_with(all);
        if self.sources[input].writers == Writers::Several {
            // Like an idle partition, the next INSERT INTO may have older records.
            times.least = i64::MIN;
        }
        if self.awaits_snapshot(input) {
            times.active = Some(times.least);
        }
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
        all.filter_map(|(partition, index)| Some((partition.times().active?, index))).min().map(|(_, index)| index)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queued_bytes == 0
    }

    pub(super) fn progress(&self) -> Vec<Vec<PartitionProgress>> {
        let queued = self.sources.iter().flat_map(|source| &source.partitions).flat_map(|it| &it.queue);
        debug_assert_eq!(self.queued_bytes, queued.map(|(record, _)| record.size()).sum::<usize>());
        self.sources.iter().map(|source| source.partitions.iter().map(Partition::progress).collect()).collect()
    }
}
