//! Passes the records of a feed through an engine, and decides when a step ends.

use std::collections::{BTreeMap, VecDeque};

use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_sql::engine::{self, Engine, Fetch, Phase, QueryError, Record, Status, Step, Store, Times};

use crate::feed::{Feed, FeedError, Target, engine_time};
use crate::schemas::Schemas;

/// The least time between two steps that end because the input is drained.
const STEP_INTERVAL: Duration = Duration::from_millis(10);
/// The age at which a step ends although there is more input.
const STEP_AGE_MAX: Duration = Duration::from_millis(100);
/// How often the engine runs without input, so that idle time counts.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The reason that a query cannot continue.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RunError {
    /// It cannot read its input.
    #[error(transparent)]
    Feed(#[from] FeedError),
    /// Its engine has failed.
    #[error(transparent)]
    Query(#[from] QueryError),
}

/// A running query of any kind. The host serves the feed's link and the requests for schemas.
pub struct Runner {
    /// The engine, which the host flushes.
    pub engine: Engine,
    /// Its input.
    pub feed: Feed,
    /// Its schemas.
    pub schemas: Schemas,
    status: Status,
    /// When the engine has first run since the last step.
    began_at: Option<Instant>,
    next_step_at: Instant,
    run_at: Option<Instant>,
    read: ReadCount,
}

/// Counts the processed records, which offsets do not tell because of markers and compaction.
#[derive(Default)]
struct ReadCount {
    processed: u64,
    /// The offsets of the records that the engine had not processed by the last step, by input and partition.
    queued: BTreeMap<(usize, u32), VecDeque<i64>>,
}

impl ReadCount {
    fn settle(&mut self, step: &Step) {
        for ((input, partition), offsets) in &mut self.queued {
            let position = step.progress.inputs[*input][*partition as usize].offset;
            let count = offsets.partition_point(|offset| *offset < position);
            offsets.drain(..count);
            self.processed += count as u64;
        }
    }
}

struct Intake<'a> {
    engine: &'a mut Engine,
    read: &'a mut ReadCount,
}

impl Target for Intake<'_> {
    fn wants(&self, input: usize, partition: u32) -> bool {
        self.engine.wants(input, partition)
    }

    fn is_blocked(&self) -> bool {
        false
    }

    fn can_rewind(&self, input: usize, partition: u32) -> bool {
        self.read.queued.get(&(input, partition)).is_none_or(VecDeque::is_empty)
    }

    fn push(&mut self, input: usize, record: Record) {
        self.read.queued.entry((input, record.partition)).or_default().push_back(record.offset);
        self.engine.push(input, record);
    }

    fn start_round(&mut self, round: u64) {
        self.engine.start_round(round);
    }

    fn reach_round(&mut self, input: usize, partition: u32, round: u64) {
        self.engine.reach_round(input, partition, round);
    }

    fn publish(&mut self, input: usize, partition: u32, offset: i64, times: Times) {
        self.engine.publish(input, partition, offset, times);
    }

    fn awaits_snapshot(&self) -> bool {
        self.engine.awaits_snapshot()
    }

    fn end_snapshot(&mut self, input: usize, phase: Phase) {
        self.engine.end_snapshot(input, phase);
    }

    fn note_compaction(&mut self, input: usize, until: i64) {
        self.engine.note_compaction(input, until);
    }

    fn report(&mut self, input: usize, partition: u32, offset: i64, fetch: Fetch, now: engine::Now) {
        self.engine.report(input, partition, offset, fetch, now);
    }
}

impl Runner {
    /// The feed must have the inputs of the engine's plan.
    pub fn new(mut engine: Engine, feed: Feed, schemas: Schemas) -> Self {
        engine.start_round(1);
        let read = ReadCount::default();
        let status = Status::Drained;
        Self { engine, feed, schemas, status, began_at: None, next_step_at: Instant(0), run_at: None, read }
    }

    /// Drives the feed, lets the engine process a limited number of records, and returns a step if one has ended.
    /// Unless `may_run`, it only fills the engine's queues.
    pub fn drive(&mut self, now: Now, store: &mut dyn Store, may_run: bool) -> Result<Option<Step>, RunError> {
        self.run_at = None;
        self.schemas.advance(now.mono);
        self.feed.drive(now, &mut Intake { engine: &mut self.engine, read: &mut self.read })?;
        if !may_run || !self.feed.is_positioned() {
            return Ok(None);
        }
        if self.feed.is_finished() {
            self.engine.end_input();
        }
        if self.status != Status::NeedsSchema || !self.schemas.is_waiting() {
            self.status = self.engine.run(engine_time(now), store, &mut self.schemas)?;
        }
        let began_at = *self.began_at.get_or_insert(now.mono);
        let (ends_at, runs_again) = match self.status {
            Status::Yielded => (began_at + STEP_AGE_MAX, true),
            Status::StepFull => (now.mono, true),
            Status::Drained | Status::NeedsSchema => (self.next_step_at, false),
            Status::NeedsFlush | Status::StateLimit | Status::Finished => (now.mono, false),
        };
        // The engine may be waiting for a partition whose queue it has just emptied.
        self.feed.request(&self.engine, self.status == Status::Drained);
        self.run_at = Some(if runs_again { now.mono } else { now.mono + IDLE_INTERVAL });
        if now.mono < ends_at {
            self.run_at = self.run_at.min(Some(ends_at));
            return Ok(None);
        }
        self.began_at = None;
        let step = self.engine.end_step(store)?;
        if let Some(step) = &step {
            self.next_step_at = now.mono + STEP_INTERVAL;
            self.read.settle(step);
        }
        Ok(step)
    }

    /// Returns why the engine has last stopped. After [`Status::NeedsFlush`], flush it and drive the runner again.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns the number of records that the steps so far have processed.
    pub fn records_read(&self) -> u64 {
        self.read.processed
    }

    /// Returns when [`Self::drive`] must be called next.
    pub fn deadline(&self) -> Option<Instant> {
        [self.run_at, self.feed.deadline(), self.schemas.deadline()].into_iter().flatten().min()
    }
}
