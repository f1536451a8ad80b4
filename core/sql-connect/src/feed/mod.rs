//! Reads the committed records of topics for a query.
//!
//! A feed passes each record on once and in order, and never passes over one silently. It notices topics that are
//! truncated, deleted or created again, and reads added partitions from offset 0.
//!
//! A fetch that hangs looks like an empty one. So for a query whose results depend on idleness, a partition is at its end
//! only while lookups confirm that. The feed of an engine also holds new records back until the partitions and their ends
//! have been looked up again. The engine can then wait for all that was committed before a record.

mod api;
mod compaction;
mod cursor;
mod lookups;
mod snapshot_ends;
mod upstream;
mod watch;
mod writers;

use std::collections::BTreeMap;

use tidelog_client::link::Link;
use tidelog_client::{
    Assignment, CallId, Consumed, ErrorCode, Failure, IsolationLevel, Offset, OffsetSpec, Operation, Outcome,
    Truncation,
};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_protocol::work_limits::WorkLimit;
use tidelog_sql::engine::{PartitionProgress, Record};
use tidelog_sql::plan::Plan;
use tidelog_sql::source::SourceKind;

pub use api::{FeedError, FeedInput, Gap, Start, Target, Ticket, feed_config};
pub(crate) use api::{engine_time, is_permanent};
use compaction::Compaction;
use cursor::Cursor;
use lookups::{Key, Lookups};
use snapshot_ends::SnapshotEnds;
use upstream::Upstream;
use watch::Watch;
use writers::Pass;
pub(crate) use writers::{Writer, all_writers, awaited, stream_writers};

use crate::round::CallResult;

const POLL_WAIT: Duration = Duration::from_millis(500);
/// How often the ends are looked up if results depend on them, and otherwise.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(2);
const LAG_INTERVAL: Duration = Duration::from_secs(10);
/// How long records wait for that lookup. The engine then waits for the partitions without a result.
const HOLD_MAX: Duration = Duration::from_millis(500);
/// The least and the most that a fetch for a merge asks of one partition.
const PARTITION_BYTES: (usize, usize) = (64 * 1024, 1024 * 1024);
/// A feed that takes longer to resolve its start offsets is reported as waiting.
const SLOW_START: Duration = Duration::from_secs(3);

#[derive(Debug)]
enum Phase {
    /// The metadata or the start offsets are not known yet.
    Positioning,
    Idle,
    Polling(CallId),
    /// The records of a poll wait for the queries that write the inputs.
    Awaiting(Vec<Consumed>, Pass),
    /// The records of a poll wait for a round of lookups, at most until that time.
    Holding(Vec<Consumed>, u64, Instant),
    /// These partitions wait for a round of lookups of their starts.
    OutOfRange(Vec<Key>, u64),
    Backoff(Instant),
}

/// Reads topics with a client of its own. The [module](self) states its guarantees.
///
/// The caller passes network events to the link. After each event and at each deadline, it drives the feed and flushes
/// the link, until the link has nothing to flush.
#[derive(Debug)]
pub struct Feed {
    /// The client, which should have the settings of [`feed_config`].
    pub link: Link,
    inputs: Vec<FeedInput>,
    watch: Watch,
    starts: Lookups,
    ends: Lookups,
    /// Sorted by input and partition.
    cursors: Vec<Cursor>,
    phase: Phase,
    /// The assignment that the client has not applied yet.
    assign: Option<CallId>,
    /// Whether the target merges the partitions by time.
    is_merged: bool,
    /// Whether its results depend on idleness.
    confirms_ends: bool,
    confirm_at: Option<Instant>,
    started_at: Option<Instant>,
    is_bounded: bool,
    skips_gaps: bool,
    gaps: Vec<Gap>,
    /// Set if the feed continues after a truncation.
    truncations: Option<Vec<Truncation>>,
    /// The queries to wait for, or `None` while they are unknown.
    writers: Option<Vec<Writer>>,
    upstream: Upstream,
    snapshot_ends: SnapshotEnds,
    compaction: Compaction,
    /// The round of the last poll that was held back, and the ends that were known before it. The records below those
    /// belong to that round too.
    held: (u64, BTreeMap<Key, i64>),
}

impl Feed {
    /// Creates a feed that fails at a gap, and has no end.
    pub fn new(mut link: Link, inputs: Vec<FeedInput>) -> Self {
        link.call(Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted });
        let mut watch = Watch::default();
        inputs.iter().for_each(|input| watch.add(&input.topic, input.id));
        Self {
            link,
            inputs,
            watch,
            starts: Lookups::new(OffsetSpec::Earliest),
            ends: Lookups::new(OffsetSpec::Latest),
            cursors: Vec::new(),
            phase: Phase::Positioning,
            assign: None,
            is_merged: false,
            confirms_ends: false,
            confirm_at: None,
            started_at: None,
            is_bounded: false,
            skips_gaps: false,
            gaps: Vec::new(),
            truncations: None,
            writers: Some(Vec::new()),
            upstream: Upstream::new(Vec::new()),
            snapshot_ends: SnapshotEnds::new(Vec::new()),
            compaction: Compaction::default(),
            held: Default::default(),
        }
    }

    /// Creates the feed of a push or pull query. Tables are always read from their start.
    pub fn for_plan(link: Link, plan: &Plan, reads_from_start: bool) -> Self {
        let inputs = plan.inputs.iter().map(|input| {
            let is_whole = reads_from_start || input.source.kind == SourceKind::Table;
            let start = if is_whole { Start::Earliest } else { Start::Latest };
            FeedInput { topic: input.source.topic.clone(), id: TopicId::ZERO, start }
        });
        Self::new(link, inputs.collect()).confirming_ends(plan)
    }

    /// Makes the feed confirm the ends of its partitions as often as the results of a plan require, and guard its tables.
    pub(crate) fn confirming_ends(mut self, plan: &Plan) -> Self {
        for (index, input) in plan.inputs.iter().enumerate() {
            if input.source.kind == SourceKind::Table {
                self.guard_table(index);
            }
        }
        Self { is_merged: true, confirms_ends: plan.has_windows(), ..self }
    }

    /// Makes the feed fail if it may have missed deletes of an input, because compaction has removed them.
    pub fn guard_table(&mut self, input: usize) {
        self.compaction.add(input, &self.inputs[input].topic, &mut self.link);
    }

    /// Sets the time up to which the start offsets have all records of the tables.
    pub(crate) fn set_read_until(&mut self, time: Option<i64>) {
        self.compaction.read_until = time;
    }

    /// Returns that time for these positions, and how far behind it may be. It is `None` without a compacted table.
    pub(crate) fn read_until(&self, positions: &[Vec<PartitionProgress>]) -> Option<(i64, i64)> {
        let position = |cursor: &Cursor| {
            positions.get(cursor.input).and_then(|all| all.get(cursor.partition() as usize)).map_or(0, |at| at.offset)
        };
        self.compaction.processed_until(&self.cursors, &position)
    }

    /// Makes the feed continue at the oldest record after a gap. [`Self::take_gaps`] returns those.
    #[must_use]
    pub fn skipping_gaps(self) -> Self {
        Self { skips_gaps: true, ..self }
    }

    /// Makes the feed continue where a truncated log diverges, provided that the target [can](Target::can_rewind).
    pub(crate) fn continuing_after_truncation(self) -> Self {
        Self { truncations: Some(Vec::new()), ..self }
    }

    pub(crate) fn take_truncations(&mut self) -> Vec<Truncation> {
        self.truncations.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns the leader epoch of each position of each input.
    pub(crate) fn leader_epochs(&self, positions: &[Vec<PartitionProgress>]) -> Vec<Vec<Option<i32>>> {
        let of_input = |(input, partitions): (&FeedInput, &Vec<PartitionProgress>)| {
            let partitions = (0..).zip(partitions);
            partitions
                .map(|(index, at)| self.link.client.leader_epoch(&input.topic, index, Offset(at.offset)))
                .collect()
        };
        self.inputs.iter().zip(positions).map(of_input).collect()
    }

    /// Sets the [`Self::leader_epochs`] of the start offsets.
    pub(crate) fn set_leader_epochs(&mut self, epochs: &[Vec<Option<i32>>]) {
        let mut starts = Vec::new();
        for (input, epochs) in self.inputs.iter().zip(epochs) {
            if let Start::Offsets(offsets) = &input.start {
                starts.extend(offsets.iter().zip(epochs).zip(0..).map(|(at, index)| (at, &input.topic, index)));
            }
        }
        // A topic of several inputs is fetched from the lowest offset, so that one comes last.
        starts.sort_unstable();
        for ((offset, epoch), topic, partition) in starts.into_iter().rev() {
            self.link.client.set_leader_epoch(topic, partition, Offset(*offset), *epoch);
        }
    }

    /// Makes the feed stop at the last stable offsets that the partitions have when it starts.
    #[must_use]
    pub fn bounded(self) -> Self {
        Self { is_bounded: true, ..self }
    }

    /// Like [`Self::bounded`], at the high watermarks. The feed then waits for open transactions to end.
    pub(crate) fn bounded_at_high_watermarks(mut self) -> Self {
        self.ends.level = IsolationLevel::ReadUncommitted;
        self.bounded()
    }

    /// Makes the feed also fail if a topic that it does not read is deleted or created again.
    pub(crate) fn watch(&mut self, topic: &str, id: TopicId) {
        self.watch.add(topic, id);
    }

    /// Sets the queries to wait for. `None` holds all records back until those are known.
    pub(crate) fn set_writers(&mut self, now: Instant, writers: &Option<Vec<Writer>>) {
        if self.writers != *writers {
            self.writers.clone_from(writers);
            self.held.1.clear();
            if let Phase::Awaiting(_, pass) = &mut self.phase {
                *pass = Pass::new(now);
            }
        }
    }

    /// Makes idleness depend on recent lookups, and on the progress of the queries that write the streams.
    pub(crate) fn follow(&mut self, writers: Option<&[Writer]>) {
        self.confirms_ends = writers.is_some();
        self.upstream.set_writers(writers.unwrap_or_default());
    }

    /// Sets the queries that know when the snapshots in the inputs have ended.
    pub(crate) fn follow_snapshots(&mut self, writers: &[Writer]) {
        self.snapshot_ends.set_writers(writers);
    }

    pub(crate) fn fail_at_gaps(&mut self) {
        self.skips_gaps = false;
    }

    /// Returns the gaps that have been skipped since the last call.
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }

    /// Returns whether the start offsets are resolved, and all partitions have been reported to the target.
    pub fn is_positioned(&self) -> bool {
        !matches!(self.phase, Phase::Positioning)
    }

    /// Returns whether a bounded feed has passed on all its records.
    pub fn is_finished(&self) -> bool {
        self.is_positioned() && self.cursors.iter().all(Cursor::is_finished)
    }

    /// Starts looking up the last stable offsets. Drive the feed afterwards.
    pub fn read_to_end(&mut self) -> Ticket {
        Ticket(self.ends.request())
    }

    /// Returns whether the target has got all records that were committed when the ticket was issued.
    pub fn has_reached(&self, Ticket(round): Ticket) -> bool {
        let has_reached = |it: &Cursor| self.ends.since(&it.key, round).is_some_and(|end| end.offset <= it.next);
        self.is_positioned() && self.cursors.iter().all(has_reached)
    }

    /// Returns the number of offsets that the target has yet to get.
    pub fn lag(&self) -> Option<u64> {
        self.lag_of(&[])
    }

    /// Like [`Self::lag`], for a target that has processed its records only up to these positions.
    pub fn lag_of(&self, positions: &[Vec<PartitionProgress>]) -> Option<u64> {
        let lag = |cursor: &Cursor| {
            let position = positions.get(cursor.input).and_then(|input| input.get(cursor.partition() as usize));
            Some((cursor.end(&self.ends)? - position.map_or(cursor.next, |at| at.offset)).max(0).unsigned_abs())
        };
        if self.is_positioned() { self.cursors.iter().map(lag).sum() } else { None }
    }

    /// Returns what the feed is waiting for, other than new records.
    pub fn obstacle(&self, now: Instant) -> Option<String> {
        if let Some(topic) = self.watch.missing() {
            return Some(FeedError::Missing(topic.to_owned()).to_string());
        }
        let is_slow = !self.is_positioned() && self.started_at.is_some_and(|at| at + SLOW_START <= now);
        let error = self.link.client.retriable_errors().first().map(ToString::to_string);
        match (error.or_else(|| is_slow.then(|| "no response".to_owned())), &self.phase) {
            (Some(cause), _) => Some(format!("waiting for the brokers: {cause}")),
            (None, Phase::Awaiting(_, pass)) => pass.obstacle(now, self.writers.as_deref()?),
            (None, _) => None,
        }
    }

    /// Handles the results of the link's calls, and queues the next calls. Returns whether it has pushed records.
    pub fn drive(&mut self, now: Now, target: &mut dyn Target) -> Result<bool, FeedError> {
        let mono = now.mono;
        self.started_at.get_or_insert(mono);
        self.compaction.read_until.get_or_insert(now.wall.0);
        for (call, result) in self.link.take_completed() {
            self.on_completed(mono, call, result)?;
        }
        if matches!(self.phase, Phase::Positioning) {
            self.position();
        }
        self.add_partitions();
        if let (Phase::Awaiting(records, pass), Some(writers)) = (&mut self.phase, &self.writers)
            && pass.drive(mono, writers, &mut self.link)
        {
            let records = std::mem::take(records);
            self.watch.refresh(mono);
            self.held.0 = self.ends.request();
            self.phase = Phase::Holding(records, self.held.0, mono + HOLD_MAX);
        }
        let mut has_pushed = false;
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Holding(records, round, until)
                if until <= mono || self.ends.is_complete(round) && self.watch.is_current() =>
            {
                target.start_round(round);
                has_pushed = self.deliver(now, records, target)?;
                self.check_ranges();
            }
            Phase::OutOfRange(keys, round) if keys.iter().all(|key| self.starts.since(key, round).is_some()) => {
                keys.iter().try_for_each(|key| self.on_out_of_range(key, round, target))?;
            }
            Phase::Backoff(until) if until <= mono => {}
            phase => self.phase = phase,
        }
        if self.is_positioned() {
            if self.is_merged {
                // A merge needs records of every partition at once.
                let share =
                    self.link.client.config().limits.get(WorkLimit::QueryInputBytes) / 2 / self.cursors.len().max(1);
                self.link.client.set_partition_fetch_bytes(share.clamp(PARTITION_BYTES.0, PARTITION_BYTES.1) as i32);
            }
            self.upstream.drive(mono, &self.cursors, (&mut self.watch, &mut self.link), target);
            self.snapshot_ends.drive(mono, &self.cursors, (&mut self.watch, &mut self.link), target);
            self.report(now, target)?;
            self.request(target, target.is_blocked());
            if !self.is_bounded && self.confirm_at.is_none_or(|at| at <= mono) {
                let interval = if self.confirms_ends { CONFIRM_INTERVAL } else { LAG_INTERVAL };
                self.confirm_at = Some(mono + interval.min(self.compaction.lookup_interval().unwrap_or(interval)));
                self.ends.request();
            }
        }
        self.starts.drive(mono, &mut self.watch, &mut self.link);
        self.ends.drive(mono, &mut self.watch, &mut self.link);
        self.watch.drive(mono, &mut self.link);
        Ok(has_pushed)
    }

    fn on_completed(&mut self, now: Instant, call: CallId, result: CallResult) -> Result<(), FeedError> {
        self.assign.take_if(|assign| *assign == call);
        self.upstream.on_completed(now, call, &result, &mut self.watch);
        self.snapshot_ends.on_completed(now, call, &result, &mut self.watch);
        self.compaction.on_completed(call, &result, &mut self.link);
        if self.watch.owns(call) {
            self.watch.on_completed(now, result)?;
        } else if self.starts.owns(call) {
            self.starts.on_completed(now, call, result, &mut self.watch);
        } else if self.ends.owns(call) {
            self.ends.on_completed(now, call, result, &mut self.watch);
        } else if matches!(self.phase, Phase::Polling(poll) if poll == call) {
            self.on_polled(now, result)?;
        } else if let Phase::Awaiting(_, pass) = &mut self.phase {
            pass.on_completed(call, result);
        }
        Ok(())
    }

    fn on_polled(&mut self, now: Instant, result: CallResult) -> Result<(), FeedError> {
        self.phase = Phase::Backoff(now + watch::RETRY);
        match result {
            Ok(Outcome::Polled { records, progress }) => {
                let ends = progress.into_iter().filter_map(|it| Some(((it.topic, it.partition), it.high_watermark?.0)));
                let ends: BTreeMap<Key, i64> = ends.collect();
                for cursor in &mut self.cursors {
                    cursor.high_watermark = ends.get(&cursor.key).copied().or(cursor.high_watermark);
                }
                let is_new = |it: &Consumed| self.held.1.get(&(it.topic.clone(), it.partition)) <= Some(&it.offset.0);
                self.phase = if !self.is_merged || self.is_bounded || records.is_empty() {
                    Phase::Holding(records, self.ends.requested(), now)
                } else if records.chunk_by(is_same_partition).filter_map(<[Consumed]>::last).any(is_new) {
                    let end = |it: &Cursor| Some((it.key.clone(), it.end(&self.ends)?));
                    self.held.1 = self.cursors.iter().filter_map(end).collect();
                    Phase::Awaiting(records, Pass::new(now))
                } else {
                    Phase::Holding(records, self.held.0, now)
                };
            }
            Err(Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) => self.check_ranges(),
            Err(failure) if is_permanent(&failure) || is_corruption(&failure) => {
                let topic = self.inputs.iter().map(|input| input.topic.as_str()).collect::<Vec<_>>().join(", ");
                return Err(FeedError::Failed { topic, failure });
            }
            Ok(_) | Err(_) => {}
        }
        Ok(())
    }

    /// Creates the cursors once the partitions and the offsets that they depend on are known.
    fn position(&mut self) {
        if !self.watch.is_complete() || !self.compaction.has_configs() {
            return;
        }
        let uses = |start: Start| self.inputs.iter().any(|input| input.start == start);
        let needs_starts = self.skips_gaps || uses(Start::Earliest);
        let needs_ends = self.is_bounded || uses(Start::Latest);
        let mut cursors = Vec::new();
        for (index, FeedInput { topic, start, .. }) in self.inputs.iter().enumerate() {
            let given = if let Start::Offsets(offsets) = start { &offsets[..] } else { &[] };
            for partition in 0..self.watch.partitions(topic).max(given.len()) {
                let key = (topic.clone(), partition as i32);
                self.starts.add(key.clone());
                self.ends.add(key.clone());
                cursors.push(Cursor::new(index, key, given.get(partition).copied().unwrap_or(0)));
            }
        }
        // Both lookups are started before either is awaited.
        let has_starts = !needs_starts || self.starts.has_first_round();
        let has_ends = !needs_ends || self.ends.has_first_round();
        if !has_starts || !has_ends {
            return;
        }
        for cursor in &mut cursors {
            let [start, end] = [&self.starts, &self.ends].map(|it| it.latest(&cursor.key).map_or(0, |it| it.offset));
            match self.inputs[cursor.input].start {
                Start::Earliest => cursor.next = start,
                Start::Latest => cursor.next = end,
                Start::Offsets(_) if self.skips_gaps => self.gaps.extend(cursor.skip_to(start)),
                Start::Offsets(_) => {}
            }
            cursor.bound = self.is_bounded.then_some(end);
        }
        self.cursors = cursors;
        self.phase = Phase::Idle;
    }

    fn add_partitions(&mut self) {
        if !self.is_positioned() || self.is_bounded {
            return;
        }
        for (index, input) in self.inputs.iter().enumerate() {
            let first = self.cursors.partition_point(|cursor| cursor.input < index);
            let known = self.cursors.partition_point(|cursor| cursor.input <= index) - first;
            for partition in known..self.watch.partitions(&input.topic) {
                let key = (input.topic.clone(), partition as i32);
                self.starts.add(key.clone());
                self.ends.add(key.clone());
                self.cursors.insert(first + partition, Cursor::new(index, key, 0));
            }
        }
    }

    fn deliver(&mut self, now: Now, mut records: Vec<Consumed>, target: &mut dyn Target) -> Result<bool, FeedError> {
        let mut has_pushed = false;
        for chunk in records.chunk_by_mut(is_same_partition) {
            self.watch.check_id(&chunk[0].topic, chunk[0].topic_id)?;
            let key = (chunk[0].topic.clone(), chunk[0].partition);
            let mut cursors = self.cursors.iter_mut().filter(|it| it.is_assigned && it.key == key).peekable();
            while let Some(cursor) = cursors.next() {
                let is_last = cursors.peek().is_none();
                let range = cursor.next..cursor.bound.unwrap_or(i64::MAX);
                for record in chunk.iter_mut().filter(|record| range.contains(&record.offset.0)) {
                    self.compaction.pass(now.wall.0, cursor, (record.offset.0, Some(record.timestamp.0)), target)?;
                    cursor.next = record.offset.0 + 1;
                    has_pushed = true;
                    target.push(cursor.input, if is_last { take(record) } else { take(&mut record.clone()) });
                }
            }
        }
        Ok(has_pushed)
    }

    /// A poll that has records does not report that another partition is out of range.
    fn check_ranges(&mut self) {
        let keys = self.link.client.out_of_range_partitions();
        if !keys.is_empty() {
            self.phase = Phase::OutOfRange(keys, self.starts.request());
        }
    }

    fn on_out_of_range(&mut self, key: &Key, round: u64, target: &dyn Target) -> Result<(), FeedError> {
        if let Some(truncation) = self.link.client.truncation(&key.0, key.1) {
            return self.on_truncation(key, truncation.clone(), target);
        }
        let start = self.starts.since(key, round).map_or(0, |found| found.offset);
        let cursors = self.cursors.iter_mut().filter(|it| it.is_assigned && it.key == *key);
        let Some(first) = cursors.min_by_key(|cursor| cursor.next) else { return Ok(()) };
        match first.skip_to(start) {
            Some(gap) if self.skips_gaps => self.gaps.push(gap),
            Some(gap) => return Err(FeedError::Gap(gap)),
            None => {
                return Err(FeedError::Truncated {
                    topic: key.0.clone(),
                    partition: first.partition(),
                    offset: first.next,
                });
            }
        }
        // The next poll assigns the partition again.
        self.cursors.iter_mut().filter(|it| it.key == *key).for_each(|cursor| cursor.is_assigned = false);
        Ok(())
    }

    fn on_truncation(&mut self, key: &Key, truncation: Truncation, target: &dyn Target) -> Result<(), FeedError> {
        let can_rewind = self.cursors.iter().all(|it| it.key != *key || target.can_rewind(it.input, it.partition()));
        match &mut self.truncations {
            Some(truncations) if can_rewind => {
                self.cursors.iter_mut().filter(|it| it.key == *key).for_each(|it| it.rewind(truncation.diverges_at.0));
                truncations.push(truncation);
                self.held.1.clear();
                self.ends.request();
                Ok(())
            }
            _ => Err(FeedError::diverged(truncation)),
        }
    }

    /// Moves the cursors past markers and aborted records, and tells the target where they are.
    fn report(&mut self, now: Now, target: &mut dyn Target) -> Result<(), FeedError> {
        let is_current = self.assign.is_none() && !matches!(self.phase, Phase::Awaiting(..) | Phase::Holding(..));
        for cursor in &mut self.cursors {
            if is_current
                && cursor.is_assigned
                && let Some((position, last_stable)) = self.link.client.position(&cursor.key.0, cursor.key.1)
            {
                let position = position.0.min(cursor.bound.unwrap_or(i64::MAX));
                self.compaction.pass(now.wall.0, cursor, (position, None), target)?;
                cursor.next = cursor.next.max(position);
                cursor.last_stable = cursor.last_stable.max(last_stable.map(|offset| offset.0));
            }
            cursor.currency.update(now, cursor.next, self.ends.latest(&cursor.key));
            let reached = if cursor.is_finished() { u64::MAX } else { self.ends.reached(&cursor.key, cursor.next) };
            target.reach_round(cursor.input, cursor.partition(), reached);
            let fetch = cursor.fetch(now.mono, &self.ends, self.confirms_ends);
            let (fetch, mono) = self.upstream.confirm(now.mono, cursor, fetch);
            target.report(cursor.input, cursor.partition(), cursor.next, fetch, engine_time(Now { mono, ..now }));
        }
        Ok(())
    }

    /// Starts a poll of the partitions that the target wants. `is_blocked` is [`Target::is_blocked`].
    pub(crate) fn request(&mut self, target: &dyn Target, is_blocked: bool) {
        if !matches!(self.phase, Phase::Idle) {
            return;
        }
        let is_wanted = |cursor: &Cursor| !cursor.is_finished() && target.wants(cursor.input, cursor.partition());
        let wants_all = self.cursors.iter().all(|cursor| cursor.is_finished() || is_wanted(cursor));
        if !self.cursors.iter().any(is_wanted) || !(wants_all || is_blocked) {
            return;
        }
        if self.cursors.iter().any(|cursor| cursor.is_assigned != is_wanted(cursor)) {
            let mut offsets: BTreeMap<Key, i64> = BTreeMap::new();
            for cursor in &mut self.cursors {
                cursor.is_assigned = is_wanted(cursor);
                if cursor.is_assigned {
                    let offset = offsets.entry(cursor.key.clone()).or_insert(cursor.next);
                    *offset = cursor.next.min(*offset);
                }
            }
            let partitions = offsets.into_iter().map(|((topic, partition), offset)| Assignment {
                topic,
                partition,
                from: OffsetSpec::Offset(Offset(offset)),
            });
            self.assign = Some(self.link.call(Operation::AssignEach { partitions: partitions.collect() }));
        }
        self.phase = Phase::Polling(self.link.call(Operation::Poll { max_records: usize::MAX, max_wait: POLL_WAIT }));
    }

    /// Returns when [`Self::drive`] must be called next, or the link must be flushed.
    pub fn deadline(&self) -> Option<Instant> {
        let phase = match &self.phase {
            Phase::Awaiting(_, pass) => self.writers.as_ref().and(pass.deadline()),
            Phase::Holding(.., until) | Phase::Backoff(until) => Some(*until),
            Phase::Positioning | Phase::Idle | Phase::Polling(_) | Phase::OutOfRange(..) => None,
        };
        let upstream = if self.is_positioned() { self.upstream.deadline() } else { None };
        let snapshots = self.snapshot_ends.deadline();
        let lookups = [self.watch.deadline(), self.starts.deadline(), self.ends.deadline(), upstream, snapshots];
        [phase, self.confirm_at, self.link.deadline()].into_iter().chain(lookups).flatten().min()
    }
}

fn is_same_partition(a: &Consumed, b: &Consumed) -> bool {
    a.partition == b.partition && a.topic == b.topic
}

fn is_corruption(failure: &Failure) -> bool {
    matches!(failure, Failure::Definite { error: ErrorCode::CorruptMessage, .. })
}

fn take(record: &mut Consumed) -> Record {
    Record {
        partition: record.partition as u32,
        offset: record.offset.0,
        timestamp: record.timestamp.0,
        key: record.key.take(),
        value: record.value.take(),
        headers: std::mem::take(&mut record.headers),
    }
}
