//! The data path of a sink task, from Kafka to the connector.
//!
//! The task delivers one batch to the connector while it fetches the next. It periodically requests a flush, and
//! commits offsets to the consumer group only after the connector has confirmed that flush.
//!
//! A small record can expand to a large value, so fetched records are converted only as the connector takes them, in
//! batches of a limited size. That limit also bounds the time that one step spends on conversion.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tidelog_spi::contract::{Class, FromConnector, Refused, SinkRecord, ToConnector, TopicPartition};

use super::bad_records::{BadRecords, Origin};
use super::pipeline::{Pipeline, RecordError, serialized_bytes};
use super::restarts::class;
use super::topics::Topics;
use super::{Actions, End, TaskSpec};
use crate::client::{
    CallId, Consumed, Failure, GroupConfig, IsolationLevel, OffsetSpec, OffsetToCommit, Operation, Outcome, Progress,
    Record,
};
use crate::id::{Offset, TopicId};
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant};

/// The maximum time that a poll waits for records.
const POLL_MAX: Duration = Duration::from_secs(10);

/// The session timeout, after which the partitions of a dead task are reassigned. A task that restarts sooner gets them
/// back at once, as a static member.
const SESSION: Duration = Duration::from_secs(10);
/// How long a rebalance waits for in-flight records. Records that are still uncommitted are then redelivered to the new
/// owner.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff after a failed commit.
const RETRY: Duration = Duration::from_secs(1);
/// A batch is complete once converting its records has used this much memory.
const BATCH_BYTES: usize = 16 * 1024 * 1024;
/// A bad record counts as this many times its size, because conversion may have failed only after much work.
const BAD_RECORD_WEIGHT: usize = 64;

/// The topic id and the next offset of each partition.
type NextOffsets = BTreeMap<TopicPartition, (TopicId, i64)>;

/// The purpose of a pending client call.
#[derive(Debug)]
enum Call {
    SetIsolationLevel,
    Subscribe,
    Poll,
    Commit(NextOffsets),
    ListTopics,
    Leave,
}

/// The sink side of one attempt. Offsets advance through `fetched`, `put`, `flushed` and `committed`, in that order.
#[derive(Debug)]
pub(super) struct Sink {
    mutants: Mutants,
    group: GroupConfig,
    isolation_level: IsolationLevel,
    topics: Topics,
    flush_every: Duration,
    pipeline: Pipeline,
    opened: bool,
    subscribed: bool,
    calls: BTreeMap<CallId, Call>,
    last_call: u64,
    bad_records: BadRecords,
    /// Whether the connector's own settings skip the records that it rejects.
    skips_rejected: bool,
    /// Records that a poll has returned. They count as `fetched` once they are converted.
    unconverted: VecDeque<Consumed>,
    /// The consumer's positions after that poll.
    polled_to: Vec<Progress>,
    /// The number of records behind those that the last poll returned.
    unfetched: Option<u64>,
    /// Records that are converted but not yet delivered to the connector, and their size.
    batch: Vec<SinkRecord>,
    batch_bytes: usize,
    batch_max: usize,
    /// The unconverted records of `batch` and of the `Put` in flight, kept for the dead letter queue.
    originals: Vec<Consumed>,
    originals_put: Vec<Consumed>,
    fetched: NextOffsets,
    last_put: u64,
    polled: bool,
    /// Whether the last `Put` is still unacknowledged.
    putting: bool,
    /// The number and the size of the records of that `Put`.
    put_size: (usize, usize),
    put: NextOffsets,
    /// The offsets covered by the flush in flight.
    flushing: Option<NextOffsets>,
    flushed: NextOffsets,
    committed: NextOffsets,
    /// The first offset that this attempt read in each partition.
    start_offsets: NextOffsets,
    flush_at: Instant,
    retry_at: Instant,
    /// The failure of a bad record. It ends the attempt once all earlier records are committed.
    pending_failure: Option<End>,
    /// Set during a rebalance. The partitions are released once their offsets are committed, or at this deadline.
    revoke_deadline: Option<Instant>,
    closing: bool,
    /// Whether to leave the consumer group on close.
    pub(super) leaves: bool,
    close_sent: bool,
    closed: bool,
}

impl Sink {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        let mut group = GroupConfig {
            instance: Some(spec.member.clone()),
            session: SESSION,
            reset: match spec.client.mutants.planted(Mutant::ResetToLatest) {
                true => OffsetSpec::Latest,
                false => OffsetSpec::Earliest,
            },
            commits: false,
            ..GroupConfig::new(format!("connect-{}", spec.id.connector))
        };
        spec.overrides.apply_to_group(&mut group);
        Self {
            mutants: spec.client.mutants,
            group,
            isolation_level: spec.overrides.isolation_level(),
            topics: Topics::new(spec),
            flush_every: spec.flush_every,
            pipeline: Pipeline::new(spec),
            opened: false,
            subscribed: false,
            calls: BTreeMap::new(),
            last_call: 0,
            bad_records: BadRecords::new(spec),
            skips_rejected: spec.builtin.skips_rejected_records(),
            unconverted: VecDeque::new(),
            polled_to: Vec::new(),
            unfetched: None,
            batch: Vec::new(),
            batch_bytes: 0,
            batch_max: spec.overrides.max_put_records(spec.builtin.max_put_records()),
            originals: Vec::new(),
            originals_put: Vec::new(),
            fetched: NextOffsets::new(),
            last_put: 0,
            polled: false,
            putting: false,
            put_size: (0, 0),
            put: NextOffsets::new(),
            flushing: None,
            flushed: NextOffsets::new(),
            committed: NextOffsets::new(),
            start_offsets: NextOffsets::new(),
            flush_at: Instant(0),
            retry_at: Instant(0),
            pending_failure: None,
            revoke_deadline: None,
            closing: false,
            leaves: false,
            close_sent: false,
            closed: false,
        }
    }

    fn call(&mut self, kind: Call, operation: Operation, actions: &mut Actions) {
        self.last_call += 1;
        self.calls.insert(CallId(self.last_call), kind);
        actions.calls.push((CallId(self.last_call), operation));
    }

    pub(super) fn on_message(&mut self, message: FromConnector, actions: &mut Actions) -> Result<(), End> {
        match message {
            FromConnector::Opened => self.opened = true,
            FromConnector::Accepted { id, refused } if id == self.last_put && self.putting => {
                self.putting = false;
                let (records, _) = std::mem::take(&mut self.put_size);
                actions.metrics.records += (records as u64).saturating_sub(self.undelivered(&refused));
                self.on_rejected(refused, actions);
            }
            FromConnector::Flushed if self.flushing.is_some() => {
                self.flushed = self.flushing.take().unwrap_or_default();
            }
            FromConnector::Closed => self.closed = true,
            other => {
                return Err(End::Failed(Class::Bug, format!("unexpected message from a sink connector: {other:?}")));
            }
        }
        Ok(())
    }

    /// Returns the number of records of the last `Put` that were not written. Unless rejected records are skipped, that
    /// includes the later records of their partitions.
    fn undelivered(&self, refused: &[Refused]) -> u64 {
        if self.bad_records.are_tolerated() || self.skips_rejected {
            return refused.len() as u64;
        }
        let from_there = |it: &Refused| self.put.get(&it.place).map_or(1, |(_, next)| next.abs_diff(it.offset));
        refused.iter().map(from_there).sum()
    }

    /// Handles the records of a `Put` that the external system has rejected.
    fn on_rejected(&mut self, refused: Vec<Refused>, actions: &mut Actions) {
        let originals = std::mem::take(&mut self.originals_put);
        if refused.is_empty() {
            return;
        }
        if self.bad_records.are_tolerated() || self.skips_rejected {
            for Refused { place, offset, why } in refused {
                let original = originals.iter().find(|it| it.offset.0 == offset && is_in(it, &place));
                let exception = "org.apache.kafka.connect.errors.ConnectException";
                let error = RecordError { stage: "TASK_PUT", exception, why };
                self.bad_records.skip(origin(&place, offset), error, original.cloned().map(dead_letter), actions);
            }
            return;
        }
        // Rewind to the first rejected record of each partition, so that only earlier records are committed.
        actions.metrics.record_errors += refused.len() as u64;
        self.unconverted.clear();
        self.batch.clear();
        self.originals.clear();
        self.fetched = self.put.clone();
        for Refused { place, offset, .. } in &refused {
            let known = [Some(&mut self.fetched), Some(&mut self.put), self.flushing.as_mut()];
            for next in known.into_iter().flatten().filter_map(|known| known.get_mut(place)) {
                next.1 = next.1.min(*offset);
            }
        }
        let Refused { place, offset, why } = &refused[0];
        self.pending_failure = Some(bad_record(place, *offset, "was rejected", why));
    }

    pub(super) fn on_completed(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        actions: &mut Actions,
    ) -> Result<(), End> {
        if BadRecords::owns(call) {
            return self.bad_records.on_completed(now, call, result, actions).map_or(Ok(()), |(_, written)| written);
        }
        let Some(kind) = self.calls.remove(&call) else { return Ok(()) };
        match (kind, result) {
            (_, Err(Failure::Definite { error: ErrorCode::FencedInstanceId, .. })) => {
                let name = self.group.instance.as_deref().unwrap_or_default();
                return Err(End::Replaced(format!(
                    "fenced by another process that uses instance id {name:?} in consumer group {}: give each \
                         worker its own offset.storage.file.filename",
                    self.group.group
                )));
            }
            (Call::Subscribe, Ok(_)) => self.subscribed = true,
            // If leaving failed, the session expires anyway.
            (Call::Leave, _) => (self.subscribed, self.polled) = (false, false),
            (Call::Poll, Ok(Outcome::Polled { records, progress }))
                if !self.closing && self.pending_failure.is_none() =>
            {
                let behind = |at: &Progress| Some(at.high_watermark?.0.saturating_sub(at.position.0).max(0) as u64);
                self.unfetched = Some(progress.iter().filter_map(behind).fold(0, u64::saturating_add));
                (self.unconverted, self.polled_to) = (records.into(), progress.clone());
                self.convert_batch(actions);
                self.pin_start_offsets(progress);
            }
            (Call::Poll, Ok(Outcome::Rebalances)) => self.revoke_deadline = Some(now + REVOKE_TIMEOUT),
            (Call::Commit(offsets), Ok(Outcome::Committed { positions })) => {
                let taken = |place: &TopicPartition| {
                    positions.iter().any(|at| at.topic == *place.topic && at.partition == place.partition)
                };
                let changed = offsets.iter().filter(|(place, next)| self.committed.get(place) != Some(next));
                let lost = changed.filter(|(place, _)| !taken(place)).map(|(place, (id, _))| (place.clone(), *id));
                let lost: Vec<(TopicPartition, TopicId)> = lost.collect();
                self.committed = offsets;
                // These partitions were reassigned or restarted, so their tracked offsets are obsolete.
                for (place, lost) in lost {
                    for known in [&mut self.fetched, &mut self.put, &mut self.flushed, &mut self.committed] {
                        if known.get(&place).is_some_and(|(id, _)| *id == lost) {
                            known.remove(&place);
                        }
                    }
                }
            }
            (Call::Commit(_), Err(_)) => self.retry_at = now + RETRY,
            (Call::ListTopics, Ok(Outcome::Cluster { topics, .. })) => self.topics.update(&topics),
            // The next refresh retries.
            (Call::ListTopics, _) => {}
            (Call::SetIsolationLevel | Call::Poll | Call::Commit(_), Ok(_)) => {}
            (Call::Subscribe | Call::Poll, Err(_)) if self.closing => {}
            (Call::SetIsolationLevel | Call::Subscribe | Call::Poll, Err(failure)) => {
                return Err(End::Failed(class(&failure), failure.to_string()));
            }
        }
        Ok(())
    }

    /// Returns whether the memory budget allows another batch. Dead letters, and a `Put` with a very large record, must
    /// be acknowledged first.
    fn wants_records(&self) -> bool {
        self.batch.is_empty() && !self.bad_records.are_pending() && self.put_size.1 < 2 * BATCH_BYTES
    }

    fn may_convert(&self) -> bool {
        !self.unconverted.is_empty() && self.wants_records()
    }

    /// Converts the records of the next batch. Stops at the first bad record, unless errors are tolerated.
    fn convert_batch(&mut self, actions: &mut Actions) {
        self.batch.reserve(self.unconverted.len());
        self.batch_bytes = 0;
        while self.batch_bytes < BATCH_BYTES
            && let Some(mut record) = self.unconverted.pop_front()
        {
            let topic = match self.topics.names().iter().find(|name| ***name == *record.topic) {
                Some(name) => Arc::clone(name),
                None => Arc::from(record.topic.as_str()),
            };
            let (place, offset) = (TopicPartition { topic, partition: record.partition }, record.offset.0);
            let (next, bytes) =
                ((record.topic_id, offset + 1), serialized_bytes(record.key.as_ref(), record.value.as_ref()));
            self.start_offsets.entry(place.clone()).or_insert((record.topic_id, offset));
            actions.use_topic(&place.topic);
            actions.metrics.bytes += bytes as u64;
            let original = self.bad_records.are_kept().then(|| record.clone());
            match self.pipeline.read(&mut record, &place, &mut self.batch_bytes) {
                Ok(Some(record)) => {
                    self.originals.extend(original);
                    self.batch.push(record);
                }
                Ok(None) => {}
                Err(error) if self.bad_records.are_tolerated() => {
                    self.batch_bytes += BAD_RECORD_WEIGHT * bytes;
                    self.bad_records.skip(origin(&place, offset), error, original.map(dead_letter), actions);
                }
                Err(error) => {
                    actions.metrics.record_errors += 1;
                    self.unconverted.clear();
                    let kind = "cannot be converted or transformed";
                    self.pending_failure = Some(bad_record(&place, offset, kind, &error.why));
                    return;
                }
            }
            self.fetched.insert(place, next);
        }
        if self.unconverted.is_empty() {
            self.pass_skipped_offsets();
        }
    }

    /// Advances `fetched` past the transaction markers and aborted records that followed the last poll's records.
    /// Otherwise a sink that has read everything would still have a lag.
    ///
    /// It needs the topic id from an earlier record, so that the offset cannot be committed to a recreated topic.
    fn pass_skipped_offsets(&mut self) {
        for at in std::mem::take(&mut self.polled_to) {
            let place = TopicPartition { topic: Arc::from(at.topic), partition: at.partition };
            if let Some((_, next)) = self.fetched.get_mut(&place).filter(|(id, _)| *id != TopicId::ZERO) {
                *next = at.position.0.max(*next);
            }
        }
    }

    /// With `auto.offset.reset=latest`, schedules a commit of the start offset of partitions that have returned no
    /// records yet. Otherwise the next owner would reset to a later offset and skip records.
    fn pin_start_offsets(&mut self, progress: Vec<Progress>) {
        if self.group.reset != OffsetSpec::Latest || self.pending_failure.is_some() {
            return;
        }
        for at in progress.into_iter().filter(|at| at.position.0 >= 0) {
            let place = TopicPartition { topic: Arc::from(at.topic), partition: at.partition };
            self.fetched.entry(place).or_insert_with_key(|place| {
                let waiting = self.unconverted.iter().find(|record| is_in(record, place));
                (TopicId::ZERO, waiting.map_or(at.position, |record| record.offset).0)
            });
        }
    }

    pub(super) fn drive(&mut self, now: Instant, actions: &mut Actions) -> Result<(), End> {
        if !self.opened {
            return Ok(());
        }
        if self.may_convert() {
            self.convert_batch(actions);
        }
        self.bad_records.drive(now, actions);
        self.update_subscription(now, actions);
        if self.calls.is_empty() && !self.subscribed && !self.closing && !self.topics.names().is_empty() {
            let topics = self.topics.names().iter().map(ToString::to_string).collect();
            self.call(Call::SetIsolationLevel, Operation::SetIsolationLevel { level: self.isolation_level }, actions);
            self.call(Call::Subscribe, Operation::Subscribe { topics, group: self.group.clone() }, actions);
        }
        if !self.putting && self.put != self.fetched {
            self.put = self.fetched.clone();
        }
        if !self.putting && !self.batch.is_empty() {
            let mut records = std::mem::take(&mut self.batch);
            if self.mutants.planted(Mutant::PutReordered) {
                records.reverse();
            }
            self.originals_put = std::mem::take(&mut self.originals);
            self.put_size = (records.len(), self.batch_bytes);
            (self.last_put, self.putting) = (self.last_put + 1, true);
            actions.connector.push(ToConnector::Put { id: self.last_put, records });
        }
        let is_polled = || self.calls.values().any(|call| matches!(call, Call::Poll));
        self.revoke_deadline = self.revoke_deadline.filter(|until| now < *until && !self.is_done());
        if self.subscribed && !is_polled() && self.unconverted.is_empty() && self.wants_records() && !self.is_draining()
        {
            // The first poll returns immediately, to report the start offsets.
            let max_wait = if self.polled { POLL_MAX } else { Duration::ZERO };
            self.polled = true;
            let poll = Operation::Poll { max_records: self.batch_max, max_wait };
            self.call(Call::Poll, poll, actions);
        }
        self.commit(now, actions);
        if let Some(end) =
            self.pending_failure.take_if(|_| self.batch.is_empty() && !self.putting && self.committed == self.fetched)
        {
            return Err(end);
        }
        if self.closing && self.is_done() && !self.close_sent {
            if self.leaves && self.is_member() {
                if !self.calls.values().any(|call| matches!(call, Call::Leave)) {
                    self.call(Call::Leave, Operation::Unsubscribe { for_good: true }, actions);
                }
            } else {
                self.close_sent = true;
                actions.connector.push(ToConnector::Close);
            }
        }
        Ok(())
    }

    /// Refreshes the topics that match the pattern, and changes the subscription once all fetched records are
    /// committed.
    fn update_subscription(&mut self, now: Instant, actions: &mut Actions) {
        if !self.closing
            && self.topics.refresh_due(now)
            && !self.calls.values().any(|call| matches!(call, Call::ListTopics))
        {
            self.call(Call::ListTopics, Operation::Describe { topics: None }, actions);
        }
        if !self.topics.has_pending_change() || self.closing {
            return;
        }
        if !self.is_member() {
            self.topics.apply_change();
        } else if self.is_done() && self.calls.is_empty() {
            // Leave the group first: a static member that rejoins keeps its old assignment, whatever its new
            // subscription.
            self.call(Call::Leave, Operation::Unsubscribe { for_good: true }, actions);
        }
    }

    /// Returns the cause of a stall, other than unavailable brokers.
    pub(super) fn stall_reason(&self) -> Option<String> {
        self.bad_records.stall_reason()
    }

    /// Returns whether the task may be a group member, which includes while it is joining or leaving.
    fn is_member(&self) -> bool {
        self.subscribed || self.calls.values().any(|call| matches!(call, Call::Subscribe | Call::Leave))
    }

    /// Returns whether polling is suspended until the fetched records are committed.
    fn is_draining(&self) -> bool {
        self.closing
            || self.pending_failure.is_some()
            || self.revoke_deadline.is_some()
            || self.topics.has_pending_change()
    }

    fn is_done(&self) -> bool {
        self.unconverted.is_empty() && self.batch.is_empty() && !self.putting && self.committed == self.fetched
    }

    /// Requests a flush if one is due, and commits the flushed offsets.
    fn commit(&mut self, now: Instant, actions: &mut Actions) {
        let due = now >= self.flush_at || self.is_draining();
        if due && self.may_flush() {
            self.flush_at = now + self.flush_every;
            self.flushing = Some(self.put.clone());
            actions.connector.push(ToConnector::Flush);
        }
        let done = self.done();
        if self.may_commit() && now >= self.retry_at {
            // Commit only changed offsets, because the other partitions may have been reassigned.
            let changed = done.iter().filter(|(place, next)| self.committed.get(place) != Some(next));
            let at = changed.map(|(place, (topic_id, next))| {
                let (topic, partition) = (place.topic.to_string(), place.partition);
                OffsetToCommit { topic, topic_id: *topic_id, partition, next: Offset(*next) }
            });
            let (at, done) = (Some(at.collect()), done.clone());
            self.call(Call::Commit(done), Operation::Commit { at }, actions);
        }
    }

    fn may_flush(&self) -> bool {
        self.flushing.is_none() && self.flushed != self.put && !self.has_pending_dead_letters()
    }

    fn may_commit(&self) -> bool {
        *self.done() != self.committed && !self.is_committing() && !self.has_pending_dead_letters()
    }

    /// A skipped record's offset must not be committed until its dead letter is acknowledged.
    fn has_pending_dead_letters(&self) -> bool {
        if self.mutants.planted(Mutant::DeadLetterUnacked) {
            return false;
        }
        self.bad_records.are_pending()
    }

    /// Returns the offsets that are safe to commit.
    fn done(&self) -> &NextOffsets {
        let ahead = self.mutants.planted(Mutant::SinkOffsetAhead)
            || (self.revoke_deadline.is_some() && self.mutants.planted(Mutant::RevokeWithoutFlush));
        if ahead { &self.put } else { &self.flushed }
    }

    fn is_committing(&self) -> bool {
        self.calls.values().any(|call| matches!(call, Call::Commit(_)))
    }

    pub(super) fn close(&mut self) {
        self.closing = true;
        self.unconverted.clear();
    }

    /// Returns the number of records that the connector has not accepted yet, as of the last poll.
    pub(super) fn lag(&self) -> Option<u64> {
        let fetched = self.unconverted.len() + self.batch.len() + self.put_size.0;
        Some(self.unfetched?.saturating_add(fetched as u64))
    }

    /// Returns a counter that increases with each `Put`.
    pub(super) fn progress(&self) -> u64 {
        self.last_put
    }

    /// Returns whether this attempt has advanced any committed offset.
    pub(super) fn has_committed(&self) -> bool {
        self.committed
            .iter()
            .any(|(place, next)| self.start_offsets.get(place).is_some_and(|start_offsets| next.1 != start_offsets.1))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.closed
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let flush = self.may_flush().then_some(self.flush_at);
        let commit = self.may_commit().then_some(self.retry_at);
        flush
            .into_iter()
            .chain(commit)
            .chain(self.bad_records.deadline())
            .chain(self.may_convert().then_some(Instant(0)))
            .chain(self.revoke_deadline)
            .chain(self.topics.deadline().filter(|_| self.opened && !self.closing))
            .min()
    }
}

fn is_in(record: &Consumed, place: &TopicPartition) -> bool {
    record.partition == place.partition && *record.topic == *place.topic
}

fn origin(TopicPartition { topic, partition }: &TopicPartition, offset: i64) -> Origin {
    let description = format!("the record at offset {offset} of {topic}-{partition}");
    Origin { position: [topic.to_string(), partition.to_string(), offset.to_string()], description, number: 0 }
}

/// Returns a consumed record unchanged, to be produced again.
fn dead_letter(Consumed { key, value, headers, timestamp, .. }: Consumed) -> Record {
    Record { key, value, headers, timestamp: Some(timestamp) }
}

/// Builds the failure for a record that the task cannot get past.
fn bad_record(place: &TopicPartition, offset: i64, kind: &str, why: &str) -> End {
    let hint = format!(
        "Fix the cause, skip such records with errors.tolerance=all (set errors.deadletterqueue.topic.name to \
             keep them), or stop the connector and alter its offset to {}",
        offset + 1
    );
    End::Failed(Class::Data, format!("{} {kind}: {why}. {hint}", origin(place, offset).description))
}
