//! The data path of a sink task, from Kafka to the connector.
//!
//! The task delivers one batch to the connector while it fetches the next. It commits offsets to the consumer group
//! only after the connector has confirmed that their records are durable: in reply to a periodic flush, or on the
//! connector's own schedule.

mod batches;
mod checkpoint;
mod continuity;
mod history;
mod idle_polls;
mod losses;
mod offsets;
mod own_flush;

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_protocol::work_limits::WorkLimit;
use tidelog_spi::contract::{Class, FromConnector, Refused, ToConnector, TopicPartition};

use super::bad_records::BadRecords;
use super::pipeline::RecordError;
use super::restarts::class;
use super::topics::Topics;
use super::{Actions, End, FromTask, TaskSpec};
use crate::client::{
    CallId, Client, Consumed, Failure, GroupConfig, IsolationLevel, OffsetSpec, Operation, Outcome, Progress, Resource,
};
use crate::id::TopicId;
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};
use crate::overrides::sink_group;
use crate::time::{Duration, Instant, Now};
use batches::{Batch, Batches, bad_record, dead_letter, is_in, origin};
use continuity::{Break, Continuity};
pub(crate) use history::history_key;
use idle_polls::IdlePolls;
use offsets::{NextOffsets, SinkOffsets, partition_of};
use own_flush::OwnFlush;

/// The maximum time that a poll waits for records.
const POLL_MAX: Duration = Duration::from_secs(10);
/// Converting this many records takes longer than an extra step.
const LARGE_PUT_RECORDS: usize = 2_000;

/// The session timeout, after which the partitions of a dead task are reassigned. A task that restarts sooner gets them
/// back at once, as a static member.
const SESSION: Duration = Duration::from_secs(10);
/// How long a rebalance waits for in-flight records. Records that are still uncommitted are then redelivered to the new
/// owner.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff after a failed commit.
const RETRY: Duration = Duration::from_secs(1);

/// The purpose of a pending client call.
#[derive(Debug)]
enum Call {
    SetIsolationLevel,
    Subscribe,
    Poll,
    /// See [`idle_polls`].
    IdlePoll,
    Unread,
    Commit(NextOffsets),
    ListTopics,
    DescribeConfigs(Arc<str>),
    /// Looks up the log start, to explain why this position is out of range.
    LogStart(TopicPartition, i64),
    /// Looks up the log start of a recreated topic. No record is taken and no offset is committed meanwhile.
    NewLogStart(TopicPartition),
    Leave,
}

/// The sink side of one attempt.
#[derive(Debug)]
pub(super) struct Sink {
    mutants: Mutants,
    group: GroupConfig,
    isolation_level: IsolationLevel,
    topics: Topics,
    flush_every: Duration,
    opened: bool,
    subscribed: bool,
    calls: BTreeMap<CallId, Call>,
    last_call: u64,
    bad_records: BadRecords,
    /// Whether the connector's own settings skip the records that it rejects.
    skips_rejected: bool,
    wants_log_ends: bool,
    /// The number of records behind those that the last poll returned.
    unfetched: Option<u64>,
    pub(super) batches: Batches,
    idle_polls: IdlePolls,
    batch_max: usize,
    offsets: SinkOffsets,
    pub(super) continuity: Continuity,
    /// Set if the connector flushes on its own schedule.
    own_flush: Option<OwnFlush>,
    last_put: u64,
    polled: bool,
    is_poll_deferred: bool,
    /// Whether the last `Put` is still unacknowledged.
    putting: bool,
    /// The number and the size of the records of that `Put`.
    put_size: (usize, usize),
    /// The same records as they were consumed, if there is a dead letter queue.
    originals_put: Vec<Consumed>,
    flush_at: Instant,
    retry_at: Instant,
    /// The failure of a bad record or a gap. It ends the attempt once all earlier records are committed.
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
            reset: OffsetSpec::Earliest,
            commits: false,
            ..GroupConfig::new(sink_group(&spec.id.connector, None))
        };
        spec.overrides.apply_to_group(&mut group);
        if spec.client.mutants.planted(Mutant::ResetToLatest) {
            group.reset = OffsetSpec::Latest;
        }
        Self {
            mutants: spec.client.mutants,
            continuity: Continuity::new(spec, &group.group),
            group,
            isolation_level: spec.overrides.isolation_level(),
            topics: Topics::new(spec),
            flush_every: spec.flush_every,
            opened: false,
            subscribed: false,
            calls: BTreeMap::new(),
            last_call: 0,
            bad_records: BadRecords::new(spec),
            skips_rejected: spec.builtin.skips_rejected_records(),
            wants_log_ends: spec.builtin.connector().wants_log_ends(),
            unfetched: None,
            batches: Batches::new(spec),
            idle_polls: IdlePolls::default(),
            batch_max: spec.overrides.max_put_records(spec.builtin.max_put_records()),
            offsets: SinkOffsets::default(),
            own_flush: spec.builtin.connector().flushes_itself().then(OwnFlush::default),
            last_put: 0,
            polled: false,
            is_poll_deferred: false,
            putting: false,
            put_size: (0, 0),
            originals_put: Vec::new(),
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
        match (message, &mut self.own_flush) {
            (FromConnector::Opened, _) => self.opened = true,
            (FromConnector::Accepted { id, refused }, own_flush) if id == self.last_put && self.putting => {
                own_flush.iter_mut().for_each(OwnFlush::on_accepted);
                self.putting = false;
                let (records, _) = std::mem::take(&mut self.put_size);
                actions.metrics.records += (records as u64).saturating_sub(self.undelivered(&refused));
                self.on_rejected(refused, actions);
            }
            (FromConnector::Flushed, own_flush) if self.offsets.flushing.is_some() => {
                let flushed = self.offsets.flushing.take().unwrap_or_default();
                match own_flush {
                    Some(own_flush) => own_flush.on_flushed(flushed),
                    None => self.offsets.flushed = flushed,
                }
            }
            (FromConnector::FlushedTo { offsets }, Some(own_flush)) => own_flush.on_flushed_to(offsets)?,
            (FromConnector::Revoked, Some(own_flush)) => own_flush.on_revoked()?,
            (FromConnector::Closed, _) => self.closed = true,
            (other, _) => {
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
        let from_there = |it: &Refused| self.offsets.put.get(&it.place).map_or(1, |(_, next)| next.abs_diff(it.offset));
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
                let error = RecordError { stage: "TASK_PUT", exception, why, suggests_config: false };
                self.bad_records.skip(origin(&place, offset), error, original.cloned().map(dead_letter), actions);
            }
            return;
        }
        actions.metrics.record_errors += refused.len() as u64;
        self.batches.clear();
        self.offsets.rewind(&refused);
        let Refused { place, offset, why } = &refused[0];
        self.pending_failure = Some(bad_record(place, *offset, "was rejected", why));
    }

    pub(super) fn on_completed(
        &mut self,
        clocks: Now,
        call: CallId,
        result: Result<Outcome, Failure>,
        client: &Client,
        actions: &mut Actions,
    ) -> Result<(), End> {
        let now = clocks.mono;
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
                self.continuity.on_polled(clocks, (records, progress), client, &mut self.offsets);
                self.take_polled(now, actions);
            }
            (Call::IdlePoll, Ok(Outcome::Polled { records, progress })) => {
                self.batches.keep_only(&progress);
                records.into_iter().for_each(|record| self.call(Call::Unread, idle_polls::unread(record), actions));
            }
            (Call::Poll | Call::IdlePoll, Ok(Outcome::Rebalances)) => {
                // The rebalance is eager, so every partition restarts at its committed offset.
                self.batches.keep_only(&[]);
                self.revoke_deadline = Some(now + REVOKE_TIMEOUT);
            }
            (Call::Commit(offsets), Ok(Outcome::Committed { positions })) => {
                self.offsets.on_committed(offsets, &positions);
                self.continuity.on_committed(&positions, &mut self.offsets)?;
            }
            (Call::Commit(_), Err(failure)) => self.on_commit_failed(now, &failure)?,
            (Call::ListTopics, Ok(Outcome::Cluster { topics, .. })) => {
                self.topics
                    .update(&topics)
                    .map_err(|error| End::Failed(Class::Config, format!("topics.regex: {error}")))?;
            }
            // The next refresh retries.
            (Call::ListTopics, _) => {}
            (Call::DescribeConfigs(topic), result) => self.continuity.tombstones.on_configs(now, topic, result)?,
            (Call::LogStart(place, position), Ok(Outcome::Offset { offset, .. })) => {
                self.pending_failure = Some(losses::out_of_range(&place, position, offset.map(|it| it.0)));
            }
            (Call::NewLogStart(place), Ok(Outcome::Offset { offset: Some(start), .. })) if start.0 > 0 => {
                self.offsets.forget(&place);
                self.pending_failure.get_or_insert(losses::out_of_range(&place, 0, Some(start.0)));
            }
            (_, Ok(_)) | (Call::LogStart(..), Err(_)) => {}
            (Call::Subscribe | Call::Poll | Call::IdlePoll, Err(_)) if self.closing => {}
            (Call::Unread | Call::NewLogStart(_), Err(failure)) => {
                return Err(End::Failed(Class::Retriable, failure.to_string()));
            }
            (Call::SetIsolationLevel | Call::Subscribe | Call::Poll | Call::IdlePoll, Err(failure)) => {
                return Err(End::Failed(class(&failure), failure.to_string()));
            }
        }
        Ok(())
    }

    fn on_commit_failed(&mut self, now: Instant, failure: &Failure) -> Result<(), End> {
        self.retry_at = now + RETRY;
        // A poll would report a denial, but there is none while records are held. The client itself recovers from a lost
        // membership.
        let membership = [ErrorCode::IllegalGeneration, ErrorCode::UnknownMemberId, ErrorCode::RebalanceInProgress];
        match failure {
            Failure::Definite { error, .. } if self.continuity.held.is_some() && !membership.contains(error) => {
                Err(End::Failed(class(failure), failure.to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Takes the records of the last poll, unless they must be held.
    fn take_polled(&mut self, now: Instant, actions: &mut Actions) {
        if self.pending_failure.is_some() {
            self.continuity.held = None;
        }
        let is_checking =
            self.calls.values().any(|call| matches!(call, Call::DescribeConfigs(_) | Call::NewLogStart(_)));
        if self.continuity.held.is_none() || is_checking {
            return;
        }
        match self.continuity.tombstones.decide(now) {
            Ok(None) => {}
            Ok(Some(topic)) => {
                let resource = Resource::Topic(topic.to_string());
                return self.call(Call::DescribeConfigs(topic), Operation::DescribeConfigs { resource }, actions);
            }
            Err(end) => {
                self.continuity.held = None;
                self.pending_failure = Some(end);
                return;
            }
        }
        let Some((records, progress)) = self.continuity.release(actions) else { return };
        let behind = |at: &Progress| Some(at.high_watermark?.0.saturating_sub(at.position.0).max(0) as u64);
        self.unfetched = Some(progress.iter().filter_map(behind).fold(0, u64::saturating_add));
        if let Some(own_flush) = &mut self.own_flush {
            own_flush.on_polled((&records, &progress), &mut self.offsets, actions);
        }
        if self.wants_log_ends {
            let ends = progress.iter().map(|at| (partition_of(at), at.high_watermark.map_or(0, |end| end.0)));
            actions.connector.push(ToConnector::LogEnds { ends: ends.collect() });
        }
        self.batches.on_polled(records, progress.clone());
        self.convert_batch(actions);
        self.pin_start_offsets(&progress);
    }

    /// Handles the consumer's moves: to a committed offset, away from one that is out of range, and back to where logs
    /// diverge.
    ///
    /// The offsets of an attempt and its connector cannot move back, so it ends if it has read a truncated partition.
    /// The next one starts at the committed offset, whose leader epoch reveals the truncation before any record is read.
    pub(super) fn follow_consumer(&mut self, now: Now, client: &mut Client, actions: &mut Actions) -> Result<(), End> {
        for (place, cause) in self.continuity.follow(now, client) {
            if self.pending_failure.is_none() && !self.closing {
                self.on_break(place, cause, actions);
            }
        }
        let truncations = client.take_truncations();
        actions.worker.extend(truncations.iter().map(|it| FromTask::Warning(it.warning())));
        for truncation in truncations {
            let place = TopicPartition { topic: truncation.topic.as_str().into(), partition: truncation.partition };
            let held = self.continuity.held.iter().flat_map(|(records, _)| records);
            let mut waiting = self.batches.unconverted.iter().chain(held);
            if self.offsets.start.contains_key(&place) || waiting.any(|it| is_in(it, &place)) {
                return Err(End::Failed(Class::Retriable, truncation.to_string()));
            }
            self.offsets.forget(&place);
            self.continuity.on_truncated(&place);
        }
        Ok(())
    }

    fn on_break(&mut self, place: TopicPartition, cause: Break, actions: &mut Actions) {
        let topic = place.topic.to_string();
        let lookup = Operation::ListOffsets { topic, partition: place.partition, at: OffsetSpec::Earliest };
        match cause {
            Break::OutOfRange(position) => {
                self.pending_failure = Some(losses::out_of_range(&place, position, None));
                self.call(Call::LogStart(place, position), lookup, actions);
            }
            Break::OffsetLost => self.pending_failure = Some(losses::offset_lost(&self.group.group, &place)),
            Break::Recreated => self.call(Call::NewLogStart(place), lookup, actions),
        }
    }

    /// Returns a new warning for the task's status.
    pub(super) fn take_caveat(&mut self) -> Option<String> {
        self.continuity.tombstones.caveat.take()
    }

    /// Returns whether the memory budget allows another batch. Dead letters, and a `Put` with a very large record, must
    /// be acknowledged first. While memory is scarce, so must any `Put`.
    fn wants_records(&self) -> bool {
        let must_wait = self.putting && self.batches.is_memory_scarce();
        self.batches.next.records.is_empty()
            && !must_wait
            && !self.bad_records.are_pending()
            && self.put_size.1 < 2 * self.batches.limits.get(WorkLimit::SinkBatchBytes)
    }

    fn may_convert(&self) -> bool {
        !self.batches.unconverted.is_empty() && self.wants_records() && !self.batches.pipeline.registry.is_blocked()
    }

    fn convert_batch(&mut self, actions: &mut Actions) {
        if let Err(end) = self.batches.convert(self.topics.names(), &mut self.offsets, &mut self.bad_records, actions) {
            self.pending_failure = Some(end);
        }
    }

    /// With `auto.offset.reset=latest`, schedules a commit of the start offset of partitions that have returned no
    /// records yet. Otherwise the next owner would reset to a later offset and skip records.
    fn pin_start_offsets(&mut self, progress: &[Progress]) {
        if self.group.reset != OffsetSpec::Latest || self.pending_failure.is_some() {
            return;
        }
        for at in progress.iter().filter(|at| at.position.0 >= 0) {
            let place = partition_of(at);
            // The position may be past records that the connector has discarded in a rebalance.
            if self.own_flush.as_ref().is_some_and(|own_flush| own_flush.has_put(&place)) {
                continue;
            }
            self.offsets.fetched.entry(place).or_insert_with_key(|place| {
                let waiting = self.batches.unconverted.iter().find(|record| is_in(record, place));
                (TopicId::ZERO, waiting.map_or(at.position, |record| record.offset).0)
            });
        }
    }

    pub(super) fn drive(&mut self, now: Instant, actions: &mut Actions) -> Result<(), End> {
        if !self.opened {
            return Ok(());
        }
        self.take_polled(now, actions);
        // The connector gets a `Put` only when this step ends, so the batch after a large one waits for the next step.
        let has_large_put = |actions: &Actions| {
            actions
                .connector
                .iter()
                .any(|it| matches!(it, ToConnector::Put { records, .. } if records.len() >= LARGE_PUT_RECORDS))
        };
        if self.may_convert() && !has_large_put(actions) {
            self.convert_batch(actions);
        }
        self.bad_records.drive(now, actions);
        self.update_subscription(now, actions);
        if self.calls.is_empty() && !self.subscribed && !self.closing && !self.topics.names().is_empty() {
            let topics = self.topics.names().iter().map(ToString::to_string).collect();
            self.call(Call::SetIsolationLevel, Operation::SetIsolationLevel { level: self.isolation_level }, actions);
            self.call(Call::Subscribe, Operation::Subscribe { topics, group: self.group.clone() }, actions);
        }
        self.put(actions);
        self.batches.report_memory(self.put_size.1);
        self.release_partitions(now, actions);
        self.is_poll_deferred = has_large_put(actions);
        self.poll(now, actions);
        self.commit(now, actions);
        let is_delivered = self.batches.next.records.is_empty() && !self.putting;
        let is_explained = !self.calls.values().any(|call| matches!(call, Call::LogStart(..)));
        if is_delivered
            && is_explained
            && self.offsets.are_all_committed()
            && let Some(end) = self.pending_failure.take()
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

    fn poll(&mut self, now: Instant, actions: &mut Actions) {
        let is_polled = self.calls.values().any(|call| matches!(call, Call::Poll | Call::IdlePoll | Call::Unread));
        let may_poll = self.subscribed && !is_polled && self.continuity.held.is_none();
        let has_unconverted = !self.batches.unconverted.is_empty();
        let is_held = has_unconverted && self.batches.pipeline.registry.is_blocked();
        if let Some(poll) = self.idle_polls.drive(now, may_poll && is_held) {
            self.call(Call::IdlePoll, poll, actions);
        }
        if may_poll && !self.is_poll_deferred && !has_unconverted && self.wants_records() && !self.is_draining() {
            // The first poll returns immediately, to report the start offsets.
            let max_wait = if self.polled { POLL_MAX } else { Duration::ZERO };
            self.polled = true;
            self.call(Call::Poll, Operation::Poll { max_records: self.batch_max, max_wait }, actions);
        }
    }

    /// Delivers the next batch, once the connector has accepted the last one.
    fn put(&mut self, actions: &mut Actions) {
        if !self.putting && self.offsets.put != self.offsets.fetched {
            self.offsets.put = self.offsets.fetched.clone();
        }
        if !self.putting && !self.batches.next.records.is_empty() {
            let Batch { mut records, bytes, originals } = std::mem::take(&mut self.batches.next);
            self.own_flush.iter_mut().for_each(|own_flush| own_flush.on_put(&records, bytes));
            if self.mutants.planted(Mutant::PutReordered) {
                records.reverse();
            }
            (self.originals_put, self.put_size) = (originals, (records.len(), bytes));
            (self.last_put, self.putting) = (self.last_put + 1, true);
            actions.connector.push(ToConnector::Put { id: self.last_put, records });
        }
        if let Some(own_flush) = &self.own_flush {
            self.offsets.flushed = own_flush.flushed(&self.offsets.put);
        }
    }

    /// Lets a rebalance proceed once the offsets are committed, or at its deadline.
    fn release_partitions(&mut self, now: Instant, actions: &mut Actions) {
        let Some(deadline) = self.revoke_deadline else { return };
        let Some(own_flush) = &mut self.own_flush else {
            self.revoke_deadline = (now < deadline && !self.is_done()).then_some(deadline);
            return;
        };
        if !self.putting {
            own_flush.start_handover(actions);
        }
        if deadline <= now || (own_flush.is_handover_confirmed() && self.offsets.committed == self.offsets.flushed) {
            own_flush.finish_handover(&mut self.offsets, actions);
            self.revoke_deadline = None;
        }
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
        self.revoke_deadline.is_some() || self.must_flush_all()
    }

    /// Returns whether every record must become durable before the attempt can continue or end.
    fn must_flush_all(&self) -> bool {
        self.closing || self.pending_failure.is_some() || self.topics.has_pending_change()
    }

    fn is_done(&self) -> bool {
        self.continuity.held.is_none() && self.batches.is_empty() && !self.putting && self.offsets.are_all_committed()
    }

    /// Requests a flush if one is due, and commits the flushed offsets.
    fn commit(&mut self, now: Instant, actions: &mut Actions) {
        let due = match &self.own_flush {
            Some(own_flush) => {
                !own_flush.is_handing_over()
                    && (self.must_flush_all() || own_flush.is_buffer_full(&self.batches.limits))
            }
            None => now >= self.flush_at || self.is_draining(),
        };
        if due && self.may_flush() {
            self.flush_at = now + self.flush_every;
            self.offsets.flushing = Some(self.offsets.put.clone());
            actions.connector.push(ToConnector::Flush);
        }
        if self.may_commit() && now >= self.retry_at {
            let at = self.offsets.to_commit(self.done());
            self.continuity.on_commit(&at);
            self.call(Call::Commit(self.done().clone()), Operation::Commit { at: Some(at) }, actions);
        }
    }

    fn may_flush(&self) -> bool {
        self.offsets.flushing.is_none() && self.offsets.flushed != self.offsets.put && !self.has_pending_dead_letters()
    }

    fn may_commit(&self) -> bool {
        let must_wait = self.calls.values().any(|call| matches!(call, Call::Commit(_) | Call::NewLogStart(_)));
        *self.done() != self.offsets.committed && !must_wait && !self.has_pending_dead_letters()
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
        if ahead { &self.offsets.put } else { &self.offsets.flushed }
    }

    pub(super) fn close(&mut self, client: &Client) {
        if !self.closing && self.pending_failure.is_none() && self.calls.values().any(|call| matches!(call, Call::Poll))
        {
            self.continuity.pass_skipped(client, &mut self.offsets);
        }
        self.closing = true;
        self.continuity.held = None;
        self.batches.unconverted.clear();
    }

    /// Returns the number of records that the connector has not accepted yet, as of the last poll.
    pub(super) fn lag(&self) -> Option<u64> {
        let fetched = self.batches.len() + self.put_size.0;
        Some(self.unfetched?.saturating_add(fetched as u64))
    }

    /// Returns a counter that increases with each `Put`.
    pub(super) fn progress(&self) -> u64 {
        self.last_put
    }

    /// Returns whether this attempt has advanced any committed offset.
    pub(super) fn has_committed(&self) -> bool {
        self.offsets.have_advanced()
    }

    pub(super) fn is_finished(&self) -> bool {
        self.closed
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let flush = (self.own_flush.is_none() && self.may_flush()).then_some(self.flush_at);
        let commit = self.may_commit().then_some(self.retry_at);
        flush
            .into_iter()
            .chain(commit)
            .chain(self.bad_records.deadline())
            .chain((self.may_convert() || self.is_poll_deferred).then_some(Instant(0)))
            .chain(self.revoke_deadline)
            .chain(self.idle_polls.deadline())
            .chain(self.topics.deadline().filter(|_| self.opened && !self.closing))
            .min()
    }
}
