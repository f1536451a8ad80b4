//! The interface between a running query and its host.

use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};

use super::cache::Cache;
use super::captured::{Deletion, stopped};
use super::inputs::{Index, Inputs, Next, Now};
use super::marks::Mark;
use super::partition::Fetch;
use super::pipeline::Pipeline;
use super::progress::{PartitionProgress, Phase, Progress, Step, before};
use super::reader::Unread;
use super::records::{OutputRecord, Problem, QueryError, Record};
use super::snapshots::mark_results;
use super::store::{Store, StoreError};
use super::watermark::{Times, Writers};
use super::work::Memory;
use crate::context::Context;
use crate::format::{CodecError, Registry};
use crate::limits::{CACHE_BYTES, FUTURE_MS, SNAPSHOT_PAUSE_MS};
use crate::plan::Plan;
use crate::source::SourceKind;

/// The settings that the host chooses for an engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The size of the cache, unless the store [allows less](Store::cache_limit).
    pub cache_bytes: usize,
    /// The largest key, value and headers that the output topic accepts.
    pub record_bytes: usize,
    /// The same for the changelog topic.
    pub changelog_record_bytes: usize,
    /// How far the timestamp of a result may be ahead of the clock.
    pub ahead_ms: i64,
    /// The seed of `RANDOM` and `UUID`. It must differ each time that an engine is opened.
    pub seed: u64,
    /// Planted bugs; none in a normal build.
    pub mutants: Mutants,
    /// The limits on work.
    pub limits: WorkLimits,
}

impl Default for Settings {
    fn default() -> Self {
        let mutants = Mutants::default();
        Self {
            cache_bytes: CACHE_BYTES,
            record_bytes: 1_000_000,
            changelog_record_bytes: 1_000_000,
            ahead_ms: FUTURE_MS,
            seed: 0,
            mutants,
            limits: WorkLimits::default(),
        }
    }
}

/// Why [`Engine::run`] has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// It needs more records or reports. Run it after each, and about once a second, so that idle time counts.
    Drained,
    /// It has more to do. Run it again, after ending the step if that is old enough.
    Yielded,
    /// End the step, and then run it again.
    StepFull,
    /// The cache is full of changes. Run it again after a [flush](Engine::flush).
    NeedsFlush,
    /// The registry has returned [`Pending`](crate::format::Lookup::Pending). Run it again after the response.
    NeedsSchema,
    /// The state is larger than `STATE_LIMIT`, so it processes no more records. End the step, and pause the query.
    StateLimit,
    /// The query has returned all its rows. End the last step.
    Finished,
}

/// A running query. Inputs are numbered as in the plan, and a method panics if there is no such input.
pub struct Engine {
    plan: Plan,
    settings: Settings,
    inputs: Inputs,
    pipeline: Pipeline,
    memory: Memory,
    /// The size that the cache may have at present.
    cache_limit: usize,
    /// As of the last step.
    progress: Progress,
    has_input_ended: bool,
    /// Whether a join reads the results.
    is_joined: bool,
    /// Whether the results of changes tell the readers to wait for a snapshot.
    delays_readers: bool,
    /// The input, the partition and the offset of the last record.
    last: Option<(usize, usize, i64)>,
}

impl Engine {
    /// Starts or continues a query. The store must hold the state of exactly the step in `progress`, and every later
    /// call must get the same store. A stateless query never uses it.
    pub fn open(
        plan: Plan,
        mut progress: Progress,
        settings: Settings,
        store: &mut dyn Store,
    ) -> Result<Self, QueryError> {
        let mut cache = if plan.is_stateful() {
            let preload = settings.cache_bytes.min(store.cache_limit(0)) / 4;
            Cache::open(store, progress.step, preload, &settings.limits)?
        } else {
            Cache::default()
        };
        cache.state_bytes = progress.state_bytes;
        cache.limits = settings.limits.clone();
        if progress.step == 0 && plan.kind() == SourceKind::Table {
            progress.has_merged = Some(false);
        }
        let mut cx = Context::new(settings.seed);
        cx.has_unknown = plan.options.semantics.three_valued_logic;
        let memory = Memory {
            cx,
            step: Step::default(),
            output_bytes: 0,
            large_results: 0,
            sequence: progress.sequence,
            tolerates_errors: plan.options.tolerates_errors,
            skips_mismatches: plan.options.skips_mismatches,
            writes_every_update: plan.options.writes_every_update,
            ahead_ms: settings.ahead_ms,
            stream_time: i64::MIN,
            times: progress.output.unwrap_or(Times::NONE),
            has_merged: false,
            cache,
        };
        let inputs = Inputs::new(&plan, &progress, &settings);
        let pipeline = Pipeline::new(&plan, &progress, settings.record_bytes);
        let mut engine = Self {
            plan,
            cache_limit: settings.cache_bytes,
            settings,
            inputs,
            pipeline,
            memory,
            last: progress.unfinished,
            progress,
            has_input_ended: false,
            is_joined: false,
            delays_readers: false,
        };
        engine.update_cache_limit(store);
        Ok(engine)
    }

    /// Returns the plan.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns how far each partition of each input has been processed, including the current step.
    pub fn positions(&self) -> Vec<Vec<PartitionProgress>> {
        self.inputs.progress()
    }

    /// Like [`Self::positions`], before a record of which some results are still missing.
    pub fn finished_positions(&self) -> Vec<Vec<PartitionProgress>> {
        before(self.positions(), self.unfinished())
    }

    fn unfinished(&self) -> Option<(usize, usize, i64)> {
        if self.pipeline.is_unfinished() { self.last } else { None }
    }

    fn update_cache_limit(&mut self, store: &mut dyn Store) {
        if self.plan.is_stateful() {
            self.cache_limit = self.settings.cache_bytes.min(store.cache_limit(self.memory.cache.memory));
        }
    }

    /// Sets the queries whose times the host [passes on](Self::publish) for an input.
    pub fn set_writers(&mut self, input: usize, writers: Writers) {
        self.inputs.set_writers(input, writers);
    }

    /// Reports that the writers of a partition had reached these times when it ended at or before `offset`.
    pub fn publish(&mut self, input: usize, partition: u32, offset: i64, times: Times) {
        self.inputs.publish((input, partition as usize), offset, times);
    }

    /// Returns whether the query waits for the end of a snapshot in an input.
    pub fn awaits_snapshot(&self) -> bool {
        (0..self.plan.inputs.len()).any(|input| self.inputs.awaits_snapshot(input))
    }

    /// Reports that the writers of an input have finished a snapshot, and that all their records have been pushed. That
    /// has no effect while some are queued, so repeat it as long as the query [waits](Self::awaits_snapshot).
    pub fn end_snapshot(&mut self, input: usize, phase: Phase) {
        self.inputs.end_snapshot(input, phase);
    }

    /// Adds the header with the watermarks to a record of a step, if its readers need that. Call it for each record in
    /// order, with the partition that it goes to. `is_insert` is whether the statement is INSERT INTO.
    pub fn stamp(&mut self, record: &mut OutputRecord, partition: u32, partitions: u32, is_insert: bool) {
        if let Some(stamper) = self.pipeline.sink.stamper() {
            stamper.stamp(record, partition, partitions, is_insert);
        }
    }

    /// Sets whether a join reads the results. The engine then merges no updates, because a record may meet any of them.
    pub fn set_joined(&mut self, is_joined: bool) {
        self.is_joined = is_joined;
        self.memory.writes_every_update = is_joined || self.plan.options.writes_every_update;
    }

    /// Reports that compaction may have removed the former rows of a table that were replaced up to a time.
    pub fn note_compaction(&mut self, input: usize, until: i64) {
        self.pipeline.note_compaction(input, until);
    }

    /// Adds the next partition of an input, which is read from `offset`. Add all of them before the first run.
    pub fn add_partition(&mut self, input: usize, offset: i64) {
        self.inputs.add_partition(input, offset);
    }

    /// Returns whether the host should fetch more of a partition.
    pub fn wants(&self, input: usize, partition: u32) -> bool {
        self.inputs.wants((input, partition as usize))
    }

    /// Queues the next record of a partition.
    pub fn push(&mut self, input: usize, record: Record) {
        self.inputs.push(input, record);
    }

    /// Reports the outcome of a fetch, after its records have been pushed. `offset` is where the next fetch starts.
    pub fn report(&mut self, input: usize, partition: u32, offset: i64, fetch: Fetch, now: Now) {
        self.inputs.report((input, partition as usize), offset, fetch, Some(now.elapsed));
    }

    /// Numbers the records that are pushed from now on. A host that never calls this must report each partition as
    /// [behind](Fetch::Behind) for as long as the records of the others are to wait for it.
    pub fn start_round(&mut self, round: u64) {
        self.inputs.round = Some(round);
    }

    /// Reports that a partition has been pushed up to the end that it had after the records of a round were fetched.
    pub fn reach_round(&mut self, input: usize, partition: u32, round: u64) {
        self.inputs.reach((input, partition as usize), round);
    }

    /// Tells a pull query that it has got all its records.
    pub fn end_input(&mut self) {
        self.has_input_ended = self.plan.is_pull();
        self.inputs.is_complete |= self.has_input_ended;
    }

    /// Returns the input and the partition that hold back the watermarks.
    pub fn slowest_partition(&self) -> Option<(usize, u32)> {
        self.inputs.slowest().map(|(input, partition)| (input, partition as u32))
    }

    /// Processes queued records, and closes the windows that are due.
    pub fn run(&mut self, now: Now, store: &mut dyn Store, registry: &mut dyn Registry) -> Result<Status, QueryError> {
        match self.pipeline.sink.prepare(registry) {
            Err(CodecError::Pending) => return Ok(Status::NeedsSchema),
            Err(CodecError::Invalid(error)) => return Err(QueryError::Schema(error)),
            Ok(()) => {}
        }
        self.memory.cx.now = now.wall;
        self.update_cache_limit(store);
        self.end_silent_snapshot(now, store)?;
        self.refresh_times();
        for _ in 0..self.settings.limits.get(WorkLimit::QueryRecords) {
            if let Some(status) =
                self.obstacle().map_or_else(|| self.process_next(now, store, registry), |it| Ok(Some(it)))?
            {
                return Ok(status);
            }
        }
        self.settings.limits.note_reached(WorkLimit::QueryRecords);
        Ok(Status::Yielded)
    }

    /// Keeps a join, and those that read its results, from waiting forever for the end of a snapshot.
    fn end_silent_snapshot(&mut self, now: Now, store: &mut dyn Store) -> Result<(), QueryError> {
        let has_waiting_rows = !self.pipeline.waiting_joins().is_empty();
        if !has_waiting_rows && !self.delays_readers {
            return Ok(());
        }
        let Some(input) = self.inputs.end_silent_snapshot(now.elapsed) else { return Ok(()) };
        // Without a join that has waited, no result lacks a row.
        if !has_waiting_rows && !self.is_joined {
            return Ok(());
        }
        let message = format!(
            "the snapshot in {} has had no row for {} minutes, so the join stops waiting for its end: if more rows \
             follow, create the query again",
            self.plan.inputs[input].source.topic,
            SNAPSHOT_PAUSE_MS / 60_000
        );
        self.memory.work(store).skip(Problem::Incomplete, message)
    }

    /// Marks the results of a step, and returns how far the snapshot in the output has come with them.
    fn relay_snapshot(&mut self, records: &mut [OutputRecord]) -> Option<Phase> {
        let mut phase = self.inputs.relayed_phase()?;
        if !self.pipeline.waiting_joins().is_empty() || self.pipeline.mark.is_some() && self.pipeline.is_unfinished() {
            phase = Phase::Reading;
        }
        let has_changes = mark_results(records, phase, self.settings.record_bytes);
        self.delays_readers =
            phase == Phase::Reading && !self.plan.joins.is_empty() && (self.delays_readers || has_changes);
        Some(phase)
    }

    /// A query without joins does not follow its times from record to record. Earlier ones are always safe to pass on.
    fn refresh_times(&mut self) {
        if self.plan.joins.is_empty() {
            self.memory.times = self.inputs.times(0);
        }
    }

    fn obstacle(&mut self) -> Option<Status> {
        let cache = &mut self.memory.cache;
        if self.pipeline.sink.is_done() {
            Some(Status::Finished)
        } else if cache.state_bytes > self.plan.options.state_limit {
            Some(Status::StateLimit)
        } else if !cache.trim(self.cache_limit) {
            Some(if cache.has_changes() { Status::StepFull } else { Status::NeedsFlush })
        } else {
            self.memory.is_step_full().then_some(Status::StepFull)
        }
    }

    /// Returns `None` if it has processed a record.
    fn process_next(
        &mut self,
        now: Now,
        store: &mut dyn Store,
        registry: &mut dyn Registry,
    ) -> Result<Option<Status>, QueryError> {
        // State that only serves records which are out of order must not pause the query.
        let has_space = self.memory.cache.state_bytes <= self.plan.options.state_limit / 2;
        let has_history = has_space && self.plan.options.table_history.is_some();
        let next = self.inputs.next(has_history, registry, &mut self.memory.cx);
        if let Next::Ready(index) = next {
            self.memory.stream_time = self.inputs.observe(index, has_space);
        }
        if !self.pipeline.advance(&mut self.inputs, now.elapsed, has_space, &mut self.memory, store)? {
            return Ok(Some(Status::StepFull));
        }
        let (index, skipped) = match next {
            Next::Ready(index) if self.inputs.kind(index).is_truncate() && self.delete_next(index, store)? => {
                return Ok(None);
            }
            Next::Ready(index) | Next::Unread(index, Unread::Ignored) => (index, None),
            Next::Unread(index, Unread::Stopped(problem)) => {
                return Err(stopped(&self.plan.inputs[index.0].source.topic, &self.inputs.pop(index).0, &problem));
            }
            Next::Unread(index, Unread::Skipped(problem, message)) => (index, Some((problem, message))),
            Next::Unread(_, Unread::NeedsSchema) => return Ok(Some(Status::NeedsSchema)),
            Next::None if self.has_input_ended && self.inputs.is_empty() => {
                return Ok(Some(if self.pipeline.finish(&mut self.memory, store)? {
                    Status::Finished
                } else {
                    Status::StepFull
                }));
            }
            Next::None => return self.pipeline.rest(&mut self.memory.work(store)).map(|()| Some(Status::Drained)),
        };
        self.process(index, skipped, store).map(|()| None)
    }

    /// Passes the next tombstone of a truncate to the operators. Returns false if there are no more.
    fn delete_next(&mut self, index: Index, store: &mut dyn Store) -> Result<bool, QueryError> {
        self.pipeline.mark = None;
        let mut work = self.memory.work(store);
        let Deletion::Next(tombstone) = self.inputs.delete_next(index, &mut work)? else { return Ok(false) };
        if let Some(tombstone) = tombstone {
            work.timestamp = tombstone.time;
            self.pipeline.process(index.0, tombstone, &mut work)?;
        }
        work.finish().map(|()| true)
    }

    /// Removes the first record of a partition, and processes its row or reports why it is skipped.
    fn process(
        &mut self,
        index: Index,
        skipped: Option<(Problem, String)>,
        store: &mut dyn Store,
    ) -> Result<(), QueryError> {
        let source = self.inputs.unmixed(index);
        let mark = self.inputs.take_mark(index);
        let kind = self.inputs.kind(index);
        let (mut record, mut event) = self.inputs.pop(index);
        self.inputs.reach_published(index);
        self.last = Some((index.0, index.1, record.offset));
        let mut work = self.memory.work(store);
        work.source = source;
        work.origin = Some((&self.plan.inputs[index.0].source.topic, record.partition, record.offset));
        if let Some(own) = event {
            event = self.inputs.captured(index.0).admit(&record, kind, own, &mut work)?;
        }
        if kind.is_truncate() {
            // The readers of the output would wait for the marker's other copies.
            record.headers.retain(|(name, _)| name != tidelog_spi::truncate::HEADER);
        }
        work.headers = record.headers;
        work.timestamp = record.timestamp;
        work.ends_snapshot = mark.is_some_and(Mark::is_last) && self.plan.sink().is_some();
        self.pipeline.mark = mark.map(|mark| if mark.is_last() { Mark::Middle } else { mark });
        if let Some(relayed) = self.pipeline.mark {
            relayed.write(&mut work.headers);
        }
        if let Some((problem, message)) = skipped {
            work.skip(problem, message)?;
            work.quote(record.key, record.value);
        }
        if let Some(event) = event {
            self.inputs.spare = self.pipeline.process(index.0, event, &mut work)?;
        }
        work.finish()
    }

    /// Ends the current step. Returns `None` if nothing has changed since the last one.
    pub fn end_step(&mut self, store: &mut dyn Store) -> Result<Option<Step>, QueryError> {
        self.pipeline.end_step(&mut self.memory.work(store))?;
        self.update_cache_limit(store);
        let mut step = std::mem::take(&mut self.memory.step);
        let output_phase = self.relay_snapshot(&mut step.records);
        let fatal = &self.plan.options.fatal_problems;
        if let Some(error) = step.errors.iter().find(|error| fatal.iter().any(|name| name == error.problem.name())) {
            return Err(QueryError::Skipped(error.clone()));
        }
        self.refresh_times();
        let has_merged = self.memory.has_merged.then_some(true).or(self.progress.has_merged);
        step.progress = Progress {
            unfinished: self.unfinished(),
            output: self.plan.publishes_times().then_some(self.memory.times),
            has_merged,
            inputs: self.inputs.progress(),
            watermarks: self.pipeline.watermarks(),
            sequence: self.memory.sequence,
            has_loaded_tables: self.inputs.has_loaded_tables,
            snapshots: self.inputs.snapshots.0.clone(),
            output_phase,
            captured: self.inputs.captured_progress(),
            compactions: self.pipeline.compactions(),
            waiting_joins: self.pipeline.waiting_joins(),
            ..self.progress
        };
        self.memory.output_bytes = 0;
        self.memory.large_results = 0;
        let has_output = !step.records.is_empty() || !step.rows.is_empty() || !step.errors.is_empty();
        if step.progress == self.progress && !has_output && !self.memory.cache.has_changes() {
            return Ok(None);
        }
        step.progress.step += 1;
        if self.plan.is_stateful() {
            let limit = if self.plan.sink().is_some() {
                self.settings.changelog_record_bytes
            } else {
                self.settings.cache_bytes.max(CACHE_BYTES)
            };
            step.changelog = self.memory.cache.end_step(step.progress.step, limit)?;
            step.progress.state_bytes = self.memory.cache.state_bytes;
        }
        self.progress = step.progress.clone();
        Ok(Some(step))
    }

    /// Returns the size of the changes that a flush up to the step `committed` would write.
    pub fn unflushed_bytes(&self, committed: u64) -> usize {
        self.memory.cache.unflushed_bytes(committed)
    }

    /// Writes the changes of all steps up to `committed` to the store, with one [`Store::write`]. That step must be
    /// committed, unless the store is temporary.
    pub fn flush(&mut self, committed: u64, store: &mut dyn Store) -> Result<(), StoreError> {
        self.memory.cache.flush(store, committed)
    }
}
