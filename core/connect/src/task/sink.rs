//! The data path of a sink task, from Kafka to the connector.
//!
//! The task delivers one batch to the connector while it fetches the next. It periodically requests a flush, and
//! commits offsets to the consumer group only after the connector has confirmed that flush.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_spi::contract::{Class, FromConnector, Refused, SinkRecord, ToConnector, TopicPartition};

use super::pipeline::{Pipeline, RecordError};
use super::source::class;
use super::topics::{TOPIC_CHECK_INTERVAL, Topics};
use super::{Actions, End, FromTask, TaskSpec};
use crate::Errors;
use crate::client::{
    CallId, Consumed, Failure, GroupConfig, OffsetSpec, OffsetToCommit, Operation, Outcome, Progress, Record,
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
/// The backoff after a failed commit or topic creation.
const RETRY: Duration = Duration::from_secs(1);

/// The topic id and the next offset of each partition.
type NextOffsets = BTreeMap<TopicPartition, (TopicId, i64)>;

/// The purpose of a pending client call.
#[derive(Debug)]
enum Call {
    Subscribe,
    Poll,
    Commit(NextOffsets),
    /// Produces the record from this topic, partition and offset to the dead letter queue.
    DeadLetter(String, i32, i64),
    CreateDlqTopic,
    ListTopics,
    Leave,
}

/// The sink side of one attempt. Offsets advance through `fetched`, `put`, `flushed` and `committed`, in that order.
#[derive(Debug)]
pub(super) struct Sink {
    mutants: Mutants,
    group: GroupConfig,
    topics: Topics,
    flush_every: Duration,
    pipeline: Pipeline,
    /// When to create the dead letter queue topic, or to check again that it exists.
    dlq_create_at: Option<Instant>,
    /// Whether to create that topic without configs, because the broker has rejected them.
    dlq_default_configs: bool,
    dlq_create_error: Option<String>,
    opened: bool,
    subscribed: bool,
    calls: BTreeMap<CallId, Call>,
    last_call: u64,
    errors: Errors,
    /// Records that are fetched but not yet delivered to the connector.
    batch: Vec<SinkRecord>,
    batch_max: usize,
    /// The unconverted records of `batch` and of the `Put` in flight, kept for the dead letter queue.
    originals: Vec<Consumed>,
    originals_put: Vec<Consumed>,
    fetched: NextOffsets,
    last_put: u64,
    polled: bool,
    /// Whether the last `Put` is still unacknowledged.
    putting: bool,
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
            topics: Topics::new(spec),
            flush_every: spec.flush_every,
            pipeline: Pipeline::new(spec),
            dlq_create_at: Some(Instant(0)),
            dlq_default_configs: false,
            dlq_create_error: None,
            opened: false,
            subscribed: false,
            calls: BTreeMap::new(),
            last_call: 0,
            errors: spec.errors.clone(),
            batch: Vec::new(),
            batch_max: spec.overrides.max_put_records(spec.builtin.max_put_records()),
            originals: Vec::new(),
            originals_put: Vec::new(),
            fetched: NextOffsets::new(),
            last_put: 0,
            polled: false,
            putting: false,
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

    /// Handles the records of a `Put` that the external system has rejected.
    fn on_rejected(&mut self, refused: Vec<Refused>, actions: &mut Actions) {
        let originals = std::mem::take(&mut self.originals_put);
        if refused.is_empty() {
            return;
        }
        if self.errors.tolerates {
            for Refused { place, offset, why } in refused {
                self.log_skipped(&place, offset, &why, actions);
                let is_match = |it: &&Consumed| {
                    it.offset.0 == offset && it.partition == place.partition && *it.topic == *place.topic
                };
                if let Some(original) = originals.iter().find(is_match) {
                    let exception = "org.apache.kafka.connect.errors.ConnectException";
                    self.send_to_dlq(original.clone(), &RecordError { stage: "TASK_PUT", exception, why }, actions);
                }
            }
            return;
        }
        // Rewind to the first rejected record of each partition, so that only earlier records are committed.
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
                self.convert_fetched(records, actions);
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
            (Call::CreateDlqTopic, Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) => {
                self.dlq_create_error = None;
            }
            (Call::CreateDlqTopic, Err(Failure::Definite { error: ErrorCode::InvalidConfig, .. }))
                if !self.dlq_default_configs =>
            {
                (self.dlq_default_configs, self.dlq_create_at) = (true, Some(now));
            }
            // Dead letters wait until a retry succeeds or another client creates the topic.
            (Call::CreateDlqTopic, Err(failure)) => {
                self.dlq_create_at = Some(now + RETRY);
                let why = failure.to_string();
                if self.dlq_create_error.as_ref() != Some(&why) {
                    let note = format!("failed to create the dead letter queue topic, will retry: {why}");
                    actions.worker.push(FromTask::Note(note));
                    self.dlq_create_error = Some(why);
                }
            }
            (Call::Poll | Call::DeadLetter(..) | Call::Commit(_), Ok(_)) => {}
            (Call::DeadLetter(topic, partition, offset), Err(failure)) => {
                let why = format!(
                    "cannot write the record at offset {offset} of {topic}-{partition} to the dead letter \
                         queue: {failure}"
                );
                let hint = "configure that topic to accept it, or remove errors.deadletterqueue.topic.name";
                return Err(End::Failed(class_of(&failure), format!("{why}; {hint}")));
            }
            (Call::Subscribe | Call::Poll, Err(_)) if self.closing => {}
            (Call::Subscribe | Call::Poll, Err(failure)) => {
                return Err(End::Failed(class_of(&failure), failure.to_string()));
            }
        }
        Ok(())
    }

    /// Converts fetched records. Stops at the first bad record, unless errors are tolerated.
    fn convert_fetched(&mut self, records: Vec<Consumed>, actions: &mut Actions) {
        self.batch.reserve(records.len());
        for mut record in records {
            let topic = match self.topics.names().iter().find(|name| ***name == *record.topic) {
                Some(name) => Arc::clone(name),
                None => Arc::from(record.topic.as_str()),
            };
            let place = TopicPartition { topic, partition: record.partition };
            let next = (record.topic_id, record.offset.0 + 1);
            self.start_offsets.entry(place.clone()).or_insert((record.topic_id, record.offset.0));
            let original = self.errors.letters.as_ref().map(|_| record.clone());
            match self.pipeline.read(&mut record, &place) {
                Ok(Some(record)) => {
                    self.originals.extend(original);
                    self.batch.push(record);
                }
                Ok(None) => {}
                Err(record_error) if self.errors.tolerates => {
                    self.log_skipped(&place, record.offset.0, &record_error.why, actions);
                    self.send_to_dlq(record, &record_error, actions);
                }
                Err(record_error) => {
                    self.pending_failure = Some(bad_record(
                        &place,
                        record.offset.0,
                        "cannot be converted or transformed",
                        &record_error.why,
                    ));
                    return;
                }
            }
            self.fetched.insert(place, next);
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
            self.fetched.entry(place).or_insert((TopicId::ZERO, at.position.0));
        }
    }

    /// Logs a skipped record if `errors.log.enable` is set.
    fn log_skipped(
        &self,
        TopicPartition { topic, partition }: &TopicPartition,
        offset: i64,
        why: &str,
        actions: &mut Actions,
    ) {
        if self.errors.tells {
            let note = format!("skipped the record at offset {offset} of {topic}-{partition}: {why}");
            actions.worker.push(FromTask::Note(note));
        }
    }

    /// Produces a record to the dead letter queue, if one is configured.
    fn send_to_dlq(&mut self, record: Consumed, record_error: &RecordError, actions: &mut Actions) {
        let (topic, partition, offset) = (record.topic, record.partition, record.offset.0);
        let Some(dlq) = self.errors.letters.clone() else { return };
        let mut headers = record.headers;
        if dlq.headers {
            headers.extend(
                self.pipeline
                    .dead_letter_headers(record_error, [topic.clone(), partition.to_string(), offset.to_string()]),
            );
        }
        let (key, value, timestamp) = (record.key, record.value, Some(record.timestamp));
        let dead_letter = Record { key, value, headers, timestamp };
        let call = Call::DeadLetter(topic, partition, offset);
        self.call(call, Operation::Produce { topic: dlq.topic, partition: None, record: dead_letter }, actions);
    }

    pub(super) fn drive(&mut self, now: Instant, actions: &mut Actions) -> Result<(), End> {
        if !self.opened {
            return Ok(());
        }
        self.create_dlq_topic(now, actions);
        self.update_subscription(now, actions);
        if self.calls.is_empty() && !self.subscribed && !self.closing && !self.topics.names().is_empty() {
            let topics = self.topics.names().iter().map(ToString::to_string).collect();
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
            (self.last_put, self.putting) = (self.last_put + 1, true);
            actions.connector.push(ToConnector::Put { id: self.last_put, records });
        }
        // Pending dead letters pause polling, which bounds their memory.
        let is_polled = || self.calls.values().any(|call| matches!(call, Call::Poll | Call::DeadLetter(..)));
        self.revoke_deadline = self.revoke_deadline.filter(|until| now < *until && !self.is_done());
        if self.subscribed && !is_polled() && self.batch.is_empty() && !self.is_draining() {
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
        let why = self.dlq_create_error.as_ref().filter(|_| self.has_pending_dead_letters())?;
        Some(format!("the dead letter queue topic does not exist and cannot be created: {why}"))
    }

    /// Returns whether the task may be a group member, which includes while it is joining or leaving.
    fn is_member(&self) -> bool {
        self.subscribed || self.calls.values().any(|call| matches!(call, Call::Subscribe | Call::Leave))
    }

    /// Creates the dead letter queue topic while dead letters are pending.
    fn create_dlq_topic(&mut self, now: Instant, actions: &mut Actions) {
        let Some(dlq) = self.errors.letters.clone().filter(|_| self.has_pending_dead_letters()) else { return };
        if self.dlq_create_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        // Repeat periodically, in case the topic is deleted.
        self.dlq_create_at = Some(now + TOPIC_CHECK_INTERVAL);
        // Dead letters keep their original timestamps, which may be far in the future.
        let times = ("message.timestamp.after.max.ms".to_owned(), i64::MAX.to_string());
        let configs = if self.dlq_default_configs { Vec::new() } else { vec![times] };
        let (name, replication_factor) = (dlq.topic, dlq.replicas);
        self.call(
            Call::CreateDlqTopic,
            Operation::CreateTopic { name, partitions: 1, replication_factor, configs },
            actions,
        );
    }

    /// Returns whether polling is suspended until the fetched records are committed.
    fn is_draining(&self) -> bool {
        self.closing
            || self.pending_failure.is_some()
            || self.revoke_deadline.is_some()
            || self.topics.has_pending_change()
    }

    fn is_done(&self) -> bool {
        self.batch.is_empty() && !self.putting && self.committed == self.fetched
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
        self.calls.values().any(|call| matches!(call, Call::DeadLetter(..)))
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
        let create = self.dlq_create_at.filter(|_| self.has_pending_dead_letters());
        flush
            .into_iter()
            .chain(commit)
            .chain(create)
            .chain(self.revoke_deadline)
            .chain(self.topics.deadline().filter(|_| self.opened && !self.closing))
            .min()
    }
}

fn class_of(failure: &Failure) -> Class {
    match failure {
        Failure::Definite { error, .. } => class(*error),
        Failure::Unknown { .. } => Class::Retriable,
    }
}

/// Builds the failure for a record that the task cannot get past.
fn bad_record(TopicPartition { topic, partition }: &TopicPartition, offset: i64, kind: &str, why: &str) -> End {
    let hint = format!(
        "Fix the cause, skip such records with errors.tolerance=all (set errors.deadletterqueue.topic.name to \
             keep them), or stop the connector and alter its offset to {}",
        offset + 1
    );
    End::Failed(Class::Data, format!("the record at offset {offset} of {topic}-{partition} {kind}: {why}. {hint}"))
}
