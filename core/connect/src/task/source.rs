//! The data path of a source task, from the connector to Kafka.
//!
//! Records are numbered in arrival order. A record is *settled* once it and all earlier records are acknowledged. The
//! source offsets of settled records are saved, and only then is the connector notified that they are committed. Empty
//! offsets, as used by queues, are committed without a save.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};

use super::pipeline::{ConvertedRecord, Pipeline, RecordError};
use super::topics::TOPIC_CHECK_INTERVAL;
use super::{Actions, End, FromTask, TaskSpec};
use crate::client::{CallId, Failure, Operation, Outcome, Record};
use crate::convert::Converter;
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant, Timestamp};
use crate::{Errors, Format, NewTopics, SourceOffsets};

/// The limit on in-flight records and on their size in bytes.
const BUDGET: (u64, u64) = (100_000, 16 * 1024 * 1024);
/// Call ids from here up belong to topic creation. Lower ids are record numbers.
const FIRST_TOPIC_CALL: u64 = 1 << 62;

/// The backoff after a failed topic creation.
const CREATE_RETRY: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct InFlight {
    bytes: u64,
    acked: bool,
    /// Whether the record is large enough to have its own batch.
    alone: bool,
}

/// A destination topic, which is created on demand.
#[derive(Debug)]
struct Topic {
    name: Arc<str>,
    /// The error of the last creation attempt, which is retried at `create_at`.
    create_error: Option<String>,
    create_at: Option<Instant>,
    /// Whether a CreateTopics request is in flight.
    creating: bool,
    /// The number of settled records at the last check.
    settled: Option<u64>,
}

/// The source side of one attempt.
#[derive(Debug)]
pub(super) struct Source {
    attempt: u32,
    /// A record of at least this size has its own batch.
    batch_bytes: usize,
    mutants: Mutants,
    flush_every: Duration,
    pipeline: Pipeline,
    /// The converter for dead letters.
    json: Converter,
    topics: Vec<Topic>,
    new_topics: NewTopics,
    errors: Errors,
    /// The records that are not settled yet. The first one has the number `settled`.
    sent: VecDeque<InFlight>,
    settled: u64,
    /// The total size of the settled records, and of all records.
    settled_bytes: u64,
    sent_bytes: u64,
    granted: (u64, u64),
    /// Source offsets that are not saved yet, each with its record's number plus one.
    unsaved: VecDeque<(u64, Arc<SourcePartition>, Arc<SourceOffset>)>,
    saving: Option<(u64, SourceOffsets)>,
    has_saved: bool,
    flush_at: Instant,
    /// The number of the first failed record, and the failure. It ends the attempt once all earlier records are
    /// settled.
    pending_failure: Option<(u64, End)>,
    /// How long the connector may take to close after a failure, and the resulting deadline.
    grace: Duration,
    fails_at: Option<Instant>,
    closed: bool,
    closing: bool,
}

impl Source {
    /// `batch_bytes` must be the batch size of the attempt's client.
    pub(super) fn new(spec: &TaskSpec, attempt: u32, batch_bytes: usize) -> Self {
        Self {
            attempt,
            mutants: spec.client.mutants,
            flush_every: spec.flush_every,
            pipeline: Pipeline::new(spec),
            json: Converter::new(Format::default()),
            batch_bytes,
            topics: Vec::new(),
            new_topics: spec.new_topics.clone(),
            errors: spec.errors.clone(),
            sent: VecDeque::new(),
            settled: 0,
            settled_bytes: 0,
            sent_bytes: 0,
            granted: (0, 0),
            unsaved: VecDeque::new(),
            saving: None,
            has_saved: false,
            flush_at: Instant(0),
            pending_failure: None,
            grace: spec.grace,
            fails_at: None,
            closed: false,
            closing: false,
        }
    }

    fn next(&self) -> u64 {
        self.settled + self.sent.len() as u64
    }

    pub(super) fn on_message(&mut self, message: FromConnector, actions: &mut Actions) -> Result<(), End> {
        match message {
            FromConnector::Opened => self.grant(actions),
            FromConnector::Closed => self.closed = true,
            FromConnector::Batch { first, records } if self.pending_failure.is_none() => {
                if first != self.next() {
                    return Err(bug(format!(
                        "the connector sent record {first}, but record {} was expected",
                        self.next()
                    )));
                }
                if self.next() >= self.granted.0 || self.sent_bytes >= self.granted.1 {
                    return Err(bug("the connector sent records without credit".to_owned()));
                }
                self.send(records, actions);
            }
            FromConnector::Batch { .. } => {}
            other => return Err(bug(format!("unexpected message from a source connector: {other:?}"))),
        }
        Ok(())
    }

    fn send(&mut self, records: Vec<SourceRecord>, actions: &mut Actions) {
        let (mut buffer, mut written, first) = (Vec::new(), Vec::with_capacity(records.len()), self.next());
        for record in records {
            let (number, bytes, offset) = (self.next(), record.bytes(), record.offset.clone());
            let (source, topic) = (Arc::clone(&record.source), Arc::clone(&record.topic));
            let original = self.errors.letters.as_ref().map(|_| record.clone());
            let converted = match self.pipeline.write(record, &mut buffer) {
                Ok(converted) => converted,
                Err(record_error) if self.errors.tolerates => {
                    self.log_skipped(&record_error.why, actions);
                    original.and_then(|original| self.dead_letter(original, &record_error, &mut buffer))
                }
                Err(record_error) => {
                    self.pending_failure = Some((number, failed(Class::Data, &source, &topic, &record_error.why)));
                    break;
                }
            };
            self.sent_bytes += bytes;
            let acked = if self.mutants.planted(Mutant::DroppedNeverSettles) { false } else { converted.is_none() };
            self.sent.push_back(InFlight { bytes, acked, alone: false });
            if let Some(offset) = offset {
                let covers = if self.mutants.planted(Mutant::TieSplit) { first } else { number };
                self.unsaved.push_back((covers + 1, source, offset));
            }
            written.extend(converted.map(|converted| (CallId(number), converted)));
        }
        let buffer = Bytes::from(buffer);
        actions.calls.reserve(written.len());
        for (call, ConvertedRecord { topic, partition, key, value, headers, timestamp }) in written {
            if !self.topics.iter().any(|known| known.name == topic) {
                self.topics.push(Topic {
                    name: Arc::clone(&topic),
                    create_error: None,
                    create_at: Some(Instant(0)),
                    settled: None,
                    creating: false,
                });
            }
            let timestamp = timestamp.map(Timestamp);
            let record = Record { key: key.bytes(&buffer), value: value.bytes(&buffer), headers, timestamp };
            let bytes = record.key.as_ref().map_or(0, Bytes::len) + record.value.as_ref().map_or(0, Bytes::len);
            self.sent[(call.0 - self.settled) as usize].alone = bytes >= self.batch_bytes;
            actions.calls.push((call, Operation::Produce { topic: topic.to_string(), partition, record }));
        }
        self.settle(actions);
    }

    /// Builds the dead letter for a failed record, with its key and value as JSON. Returns `None` if no dead letter
    /// queue is configured.
    fn dead_letter(
        &mut self,
        record: SourceRecord,
        record_error: &RecordError,
        out: &mut Vec<u8>,
    ) -> Option<ConvertedRecord> {
        let dlq = self.errors.letters.as_ref()?;
        let SourceRecord { source, offset, topic, key, value, mut headers, timestamp, .. } = record;
        if dlq.headers {
            let text = |of: &BTreeMap<String, Json>| serde_json::to_string(of).unwrap_or_default();
            let offset = offset.map(|offset| text(&offset)).unwrap_or_default();
            headers.extend(self.pipeline.dead_letter_headers(record_error, [topic.to_string(), text(&source), offset]));
        }
        // A record that cannot be written as JSON either is dropped.
        let (key, value) = (self.json.write(&key, out).ok()?, self.json.write(&value, out).ok()?);
        Some(ConvertedRecord { topic: Arc::from(dlq.topic.as_str()), partition: None, key, value, headers, timestamp })
    }

    /// Logs a skipped record if `errors.log.enable` is set.
    fn log_skipped(&self, why: &str, actions: &mut Actions) {
        if self.errors.tells {
            actions.worker.push(FromTask::Note(format!("skipped a record: {why}")));
        }
    }

    pub(super) fn on_completed(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        actions: &mut Actions,
    ) -> Result<(), End> {
        if let Some(nth) = call.0.checked_sub(FIRST_TOPIC_CALL) {
            self.on_create_topic(now, nth as usize, result, actions);
            return Ok(());
        }
        match result {
            Ok(_) => self.ack(call.0, actions),
            Err(_) if self.pending_failure.as_ref().is_some_and(|(first, _)| *first <= call.0) => {}
            Err(failure) => {
                let (class, why, too_large) = match failure {
                    Failure::Definite { error, message } => (class(error), message, is_size(error)),
                    Failure::Unknown { why } => (Class::Retriable, why, false),
                };
                let sent = call.0.checked_sub(self.settled).and_then(|at| self.sent.get(at as usize));
                let is_alone = sent.is_some_and(|sent| sent.alone);
                if class != Class::Data {
                    self.pending_failure = Some((call.0, End::Failed(class, why)));
                } else if self.errors.tolerates && is_alone {
                    self.log_skipped(&format!("{}: {why}", self.describe_record(call.0)), actions);
                    self.ack(call.0, actions);
                } else {
                    let hints = [
                        Some("raise the topic's max.message.bytes").filter(|_| too_large),
                        Some("skip such records with errors.tolerance=all").filter(|_| !self.errors.tolerates),
                    ];
                    let hints: Vec<&str> = hints.into_iter().flatten().collect();
                    let why = format!("{}: {why}: {}", self.describe_record(call.0), hints.join(", or "));
                    self.pending_failure = Some((call.0, End::Failed(class, why)));
                }
            }
        }
        Ok(())
    }

    /// Handles the result of creating a topic. After a failure, its records wait until a retry succeeds or another
    /// client creates it.
    fn on_create_topic(&mut self, now: Instant, nth: usize, result: Result<Outcome, Failure>, actions: &mut Actions) {
        self.topics[nth].creating = false;
        let why = match result {
            Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                self.topics[nth].create_error = None;
                return;
            }
            Err(failure) => failure.to_string(),
        };
        let topic = &mut self.topics[nth];
        topic.create_at = Some(now + CREATE_RETRY);
        if topic.create_error.as_ref() != Some(&why) {
            actions.worker.push(FromTask::Note(format!("failed to create topic {}, will retry: {why}", topic.name)));
            topic.create_error = Some(why);
        }
    }

    /// Describes a record by its source partition and offset, for error messages.
    fn describe_record(&self, number: u64) -> String {
        let text = |of: &BTreeMap<String, Json>| serde_json::to_string(of).unwrap_or_default();
        let known = self.unsaved.iter().find(|(end_number, ..)| *end_number > number);
        let known = known.map(|(_, source, offset)| {
            format!(" from source partition {} before offset {}", text(source), text(offset))
        });
        format!("a record{}", known.unwrap_or_default())
    }

    /// Returns the cause of a stall, other than unavailable brokers.
    pub(super) fn stall_reason(&self) -> Option<String> {
        let create_error = |topic: &Topic| Some((Arc::clone(&topic.name), topic.create_error.clone()?));
        let (name, why) = self.topics.iter().find_map(create_error).filter(|_| !self.sent.is_empty())?;
        Some(format!("topic {name} does not exist and cannot be created: {why}"))
    }

    fn ack(&mut self, number: u64, actions: &mut Actions) {
        if let Some(sent) = number.checked_sub(self.settled).and_then(|at| self.sent.get_mut(at as usize)) {
            sent.acked = true;
        }
        self.settle(actions);
    }

    /// Settles the acknowledged prefix of the in-flight records.
    fn settle(&mut self, actions: &mut Actions) {
        let acked = self.sent.iter().take_while(|sent| sent.acked).count();
        for sent in self.sent.drain(..acked) {
            self.settled += 1;
            self.settled_bytes += sent.bytes;
        }
        self.grant(actions);
    }

    /// Grants the connector more credit, in steps of a quarter of the budget or when nothing is in flight.
    fn grant(&mut self, actions: &mut Actions) {
        if self.mutants.planted(Mutant::ConfirmOnSettled) {
            actions.connector.push(ToConnector::Committed { through: self.settled });
        }
        let (from, bytes_from) = match self.mutants.planted(Mutant::CreditIgnored) {
            true => (self.next(), self.sent_bytes),
            false => (self.settled, self.settled_bytes),
        };
        let (records, bytes) = (from + BUDGET.0, bytes_from + BUDGET.1);
        let grown = records - self.granted.0 >= BUDGET.0 / 4 || bytes - self.granted.1 >= BUDGET.1 / 4;
        if grown || (self.sent.is_empty() && (records, bytes) != self.granted) {
            self.granted = (records, bytes);
            actions.connector.push(ToConnector::Credit { records, bytes });
        }
    }

    /// Returns the record number up to which source offsets may be saved.
    fn safe(&self) -> u64 {
        if self.mutants.planted(Mutant::SourceOffsetAhead) { self.next() } else { self.settled }
    }

    pub(super) fn drive(&mut self, now: Instant, actions: &mut Actions) -> Result<(), End> {
        for (nth, topic) in (FIRST_TOPIC_CALL..).zip(&mut self.topics) {
            if topic.create_at.is_none() && !self.sent.is_empty() {
                topic.create_at = Some(now + TOPIC_CHECK_INTERVAL);
            }
            if topic.create_at.take_if(|at| *at <= now).is_some() && !self.sent.is_empty() && !topic.creating {
                topic.create_at = Some(now + TOPIC_CHECK_INTERVAL);
                // Progress shows that the topic exists. Without progress it may have been deleted, so create it again.
                if topic.settled.replace(self.settled).is_some_and(|before| before != self.settled) {
                    topic.create_error = None;
                    continue;
                }
                let dlq = self.errors.letters.as_ref().filter(|dlq| dlq.topic == *topic.name);
                let (partitions, replicas, configs) = match dlq {
                    Some(dlq) => (1, dlq.replicas, Vec::new()),
                    None => self.new_topics.named(&topic.name),
                };
                topic.creating = true;
                let name = topic.name.to_string();
                let operation = Operation::CreateTopic { name, partitions, replication_factor: replicas, configs };
                actions.calls.push((CallId(nth), operation));
            }
        }
        let safe = self.safe();
        if self.wants_flush() && (now >= self.flush_at || self.closing || self.pending_failure.is_some()) {
            let (mut positions, mut through) = (SourceOffsets::new(), safe);
            let covered = self.unsaved.iter().take_while(|(end_number, ..)| *end_number <= safe).count();
            for (end_number, partition, offset) in self.unsaved.drain(..covered) {
                // Records after the last offset are replayed on restart, so they are not committed yet. The latest
                // offset of each source partition wins.
                through = end_number;
                if !offset.is_empty() {
                    positions.retain(|(known, _)| *known != *partition);
                    positions.push((partition.as_ref().clone(), offset.as_ref().clone()));
                }
            }
            self.flush_at = now + self.flush_every;
            if positions.is_empty() {
                self.has_saved = true;
                let committed = ToConnector::Committed { through };
                actions.connector.extend(if self.mutants.planted(Mutant::QueueNeverTold) {
                    None
                } else {
                    Some(committed)
                });
            } else {
                self.saving = Some((through, positions.clone()));
                actions.worker.push(FromTask::Save { attempt: self.attempt, through, positions });
            }
        }
        let Some((_, end)) =
            self.pending_failure.clone().filter(|(number, _)| *number == self.settled && self.saving.is_none())
        else {
            return Ok(());
        };
        // Let the connector process its commits and close before failing. Otherwise a queue would redeliver those
        // records.
        let fails_at = *self.fails_at.get_or_insert(now + self.grace);
        if !self.closed {
            self.close(actions);
        }
        if self.closed || fails_at <= now { Err(end) } else { Ok(()) }
    }

    /// Commits the records whose source offsets have become durable, and returns those offsets.
    pub(super) fn saved(&mut self, through: u64, actions: &mut Actions) -> SourceOffsets {
        self.has_saved = true;
        actions.connector.push(ToConnector::Committed { through });
        self.saving.take_if(|(saving, _)| *saving == through).map(|(_, positions)| positions).unwrap_or_default()
    }

    /// Records that the connector has failed. The records that it has already sent are still delivered.
    pub(super) fn on_connector_failed(&mut self, end: End) {
        self.closed = true;
        self.pending_failure.get_or_insert((self.next(), end));
    }

    pub(super) fn close(&mut self, actions: &mut Actions) {
        if !std::mem::replace(&mut self.closing, true) {
            actions.connector.push(ToConnector::Close);
        }
    }

    /// Returns the number of settled records.
    pub(super) fn progress(&self) -> u64 {
        self.settled
    }

    /// Returns whether this attempt has committed any records.
    pub(super) fn has_committed(&self) -> bool {
        self.has_saved
    }

    pub(super) fn is_finished(&self) -> bool {
        self.closed && self.sent.is_empty() && self.saving.is_none() && self.unsaved.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let creates = self.topics.iter().filter_map(|topic| topic.create_at);
        creates.chain(self.wants_flush().then_some(self.flush_at)).chain(self.fails_at).min()
    }

    /// Returns whether settled records have unsaved offsets and no save is in flight.
    fn wants_flush(&self) -> bool {
        self.saving.is_none() && self.unsaved.front().is_some_and(|(end_number, ..)| *end_number <= self.safe())
    }
}

fn bug(why: String) -> End {
    End::Failed(Class::Bug, why)
}

fn failed(class: Class, source: &SourcePartition, topic: &str, why: &str) -> End {
    let source = serde_json::to_string(source).unwrap_or_default();
    End::Failed(class, format!("cannot write a record from source partition {source} to topic {topic}: {why}"))
}

fn is_size(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
}

/// Classifies a broker error for the restart policy.
pub(super) fn class(error: ErrorCode) -> Class {
    match error {
        ErrorCode::InvalidRecord => Class::Data,
        error if is_size(error) => Class::Data,
        // Usually caused by clock skew, which is expected to be corrected.
        ErrorCode::InvalidTimestamp => Class::Retriable,
        error if error.is_retriable() => Class::Retriable,
        _ => Class::Config,
    }
}
