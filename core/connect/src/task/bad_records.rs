//! Skips the bad records of a source or a sink: counts them, logs them, and writes them to the dead letter queue
//! (KIP-298).
//!
//! Skipping is never silent: without `errors.log.enable`, a periodic warning has the count and an example.
//!
//! A skipped record is done only when its dead letter is acknowledged. If the dead letter is too large for the topic,
//! a smaller one that says where to find the record takes its place, and the worker logs a warning.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_spi::contract::Class;
use tidelog_spi::size::RECORD_BYTES_MAX;

use super::pipeline::{RecordError, clipped};
use super::restarts::{class, is_size};
use super::topics::TOPIC_CHECK_INTERVAL;
use super::{Actions, End, FromTask, TaskSpec};
use crate::client::{CallId, Failure, Operation, Outcome, Record};
use crate::kafka::ErrorCode;
use crate::time::{Duration, Instant};
use crate::{Errors, TaskId};

/// The id of the call that creates the topic. Higher ids produce dead letters, and lower ones belong to the caller.
const CREATE_CALL: CallId = CallId(1 << 63);
/// The backoff after a failed topic creation.
const CREATE_RETRY: Duration = Duration::from_secs(1);
/// The header that marks a dead letter without the record's key, value and headers.
const OMITTED: &str = "record.omitted";
/// The number of context headers that locate the record.
const ORIGIN_HEADERS: usize = 3;
/// The maximum length of the error message in a dead letter without its record.
const SHORT_MESSAGE_CHARS_MAX: usize = 200;

/// The maximum length of the error in a warning about skipped records.
const SUMMARY_CHARS_MAX: usize = 400;
/// The shortest interval between two warnings about skipped records.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);

/// Where a record comes from.
#[derive(Debug)]
pub(super) struct Origin {
    /// The topic, partition and offset of a sink record, or the destination topic, source partition and source offset
    /// of a source record.
    pub(super) position: [String; ORIGIN_HEADERS],
    /// The same as a phrase, such as "the record at offset 3 of logs-0".
    pub(super) description: String,
    /// The number of a source record.
    pub(super) number: u64,
}

/// What a dead letter contains, in order of decreasing size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Content {
    Record,
    /// Only the context headers.
    Context,
    /// Only the context headers that locate the record.
    Origin,
}

#[derive(Debug)]
struct DeadLetter {
    origin: Origin,
    error: RecordError,
    record: Record,
    content: Content,
    /// Whether the topic has rejected it for its size.
    was_too_large: bool,
}

/// The handling of bad records in one attempt.
#[derive(Debug)]
pub(super) struct BadRecords {
    errors: Errors,
    task: TaskId,
    /// The dead letters that are not acknowledged yet.
    pending: BTreeMap<CallId, DeadLetter>,
    last_call: CallId,
    /// When to create the topic, or to check again that it exists. `None` while a request is in flight.
    create_at: Option<Instant>,
    /// The configs to create the topic with. The last one is dropped whenever the broker rejects them.
    configs: Vec<(String, String)>,
    create_error: Option<String>,
    /// The number of skipped records that have not been logged, and the description and error of the first.
    unlogged: Option<(u64, String)>,
    summary_at: Instant,
}

/// Returns a phrase such as "2 bad records".
pub(super) fn bad_records(count: u64) -> String {
    format!("{count} bad record{}", if count == 1 { "" } else { "s" })
}

impl BadRecords {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        // A dead letter is not compressed and has more headers, so it can be much larger than its original. It keeps
        // the original's timestamp, which may be far in the future.
        let configs = [("max.message.bytes", RECORD_BYTES_MAX as i64), ("message.timestamp.after.max.ms", i64::MAX)];
        Self {
            errors: spec.errors.clone(),
            task: spec.id.clone(),
            pending: BTreeMap::new(),
            last_call: CREATE_CALL,
            create_at: Some(Instant(0)),
            configs: configs.map(|(name, value)| (name.to_owned(), value.to_string())).into(),
            create_error: None,
            unlogged: None,
            summary_at: Instant(0),
        }
    }

    /// Returns whether bad records are skipped (`errors.tolerance=all`).
    pub(super) fn are_tolerated(&self) -> bool {
        self.errors.tolerates
    }

    /// Returns whether there is a dead letter queue.
    pub(super) fn are_kept(&self) -> bool {
        self.errors.letters.is_some()
    }

    /// Returns whether a dead letter is not acknowledged yet.
    pub(super) fn are_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns whether the result of this call must be passed to [`Self::on_completed`].
    pub(super) fn owns(call: CallId) -> bool {
        call >= CREATE_CALL
    }

    /// Returns whether this call produces a dead letter.
    pub(super) fn is_dead_letter(call: CallId) -> bool {
        call > CREATE_CALL
    }

    /// Skips a record. `record` is its dead letter, or `None` if the record cannot or must not be written.
    pub(super) fn skip(&mut self, origin: Origin, error: RecordError, record: Option<Record>, actions: &mut Actions) {
        actions.metrics.record_errors += 1;
        actions.metrics.skipped += 1;
        if self.errors.tells {
            actions.worker.push(FromTask::Note(format!("skipped {}: {}", origin.description, error.why)));
        } else {
            let example = || format!("{}: {}", origin.description, clipped(error.why.clone(), SUMMARY_CHARS_MAX));
            self.unlogged.get_or_insert_with(|| (0, example())).0 += 1;
        }
        let content = if record.is_some() { Content::Record } else { Content::Context };
        self.produce(
            DeadLetter { origin, error, record: record.unwrap_or_default(), content, was_too_large: false },
            actions,
        );
    }

    fn produce(&mut self, letter: DeadLetter, actions: &mut Actions) {
        let Some(queue) = &self.errors.letters else { return };
        let mut record = letter.record.clone();
        if queue.headers || letter.content != Content::Record {
            record.headers.extend(self.context_headers(&letter));
        }
        self.last_call.0 += 1;
        actions
            .calls
            .push((self.last_call, Operation::Produce { topic: queue.topic.clone(), partition: None, record }));
        self.pending.insert(self.last_call, letter);
    }

    /// Returns Kafka's `__connect.errors.*` headers, which describe the origin of a record and its failure.
    fn context_headers(&self, letter: &DeadLetter) -> Vec<(String, Option<Bytes>)> {
        let DeadLetter { origin, error, content, .. } = letter;
        let [topic, partition, offset] = origin.position.clone();
        let message_max = if *content == Content::Record { usize::MAX } else { SHORT_MESSAGE_CHARS_MAX };
        let mut headers = vec![
            ("topic", topic),
            ("partition", partition),
            ("offset", offset),
            ("connector.name", self.task.connector.clone()),
            ("task.id", self.task.nth.to_string()),
            ("stage", error.stage.to_owned()),
            ("exception.class.name", error.exception.to_owned()),
            ("exception.message", clipped(error.why.clone(), message_max)),
        ];
        if *content == Content::Origin {
            headers.truncate(ORIGIN_HEADERS);
        }
        headers.extend((*content != Content::Record).then(|| (OMITTED, "true".to_owned())));
        headers.into_iter().map(|(name, value)| (format!("__connect.errors.{name}"), Some(value.into()))).collect()
    }

    /// Handles the result of a call. If that settles a dead letter, returns its [`Origin::number`] and whether it was
    /// written.
    pub(super) fn on_completed(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        actions: &mut Actions,
    ) -> Option<(u64, Result<(), End>)> {
        if call == CREATE_CALL {
            self.on_created(now, result, actions);
            return None;
        }
        let mut letter = self.pending.remove(&call)?;
        let Origin { number, description, .. } = &letter.origin;
        let failure = match result {
            Ok(_) => {
                actions.metrics.dead_letters += 1;
                if letter.was_too_large {
                    actions.worker.push(FromTask::Warning(format!(
                        "skipped {description}, which is too large for the dead letter queue. Its dead letter has only \
                         headers that say where it came from. To keep such records, raise the topic's max.message.bytes"
                    )));
                }
                return Some((*number, Ok(())));
            }
            Err(failure) => failure,
        };
        match failure {
            Failure::Definite { error, .. } if is_size(error) && letter.content != Content::Origin => {
                letter.content = if letter.content == Content::Record { Content::Context } else { Content::Origin };
                letter.record = Record::default();
                letter.was_too_large = true;
            }
            Failure::Definite { error: ErrorCode::InvalidTimestamp, .. } if letter.record.timestamp.is_some() => {
                letter.record.timestamp = None;
            }
            failure => {
                let why = format!(
                    "cannot write {description} to the dead letter queue: {failure}; configure that topic to accept \
                     it, or remove errors.deadletterqueue.topic.name"
                );
                let class = if class(&failure) == Class::Retriable { Class::Retriable } else { Class::Config };
                return Some((*number, Err(End::Failed(class, why))));
            }
        }
        self.produce(letter, actions);
        None
    }

    fn on_created(&mut self, now: Instant, result: Result<Outcome, Failure>, actions: &mut Actions) {
        match result {
            // Repeat periodically, in case the topic is deleted.
            Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                (self.create_error, self.create_at) = (None, Some(now + TOPIC_CHECK_INTERVAL));
            }
            Err(Failure::Definite { error: ErrorCode::InvalidConfig | ErrorCode::PolicyViolation, .. })
                if self.configs.pop().is_some() =>
            {
                self.create_at = Some(now);
            }
            // The topic may exist. If it does not, the stall check reports this error.
            Err(failure) if failure.is_unauthorized() => {
                (self.create_error, self.create_at) = (Some(failure.to_string()), Some(now + TOPIC_CHECK_INTERVAL));
            }
            // Dead letters wait until a retry succeeds or another client creates the topic.
            Err(failure) => {
                self.create_at = Some(now + CREATE_RETRY);
                let why = failure.to_string();
                if self.create_error.as_ref() != Some(&why) {
                    let note = format!("failed to create the dead letter queue topic, will retry: {why}");
                    actions.worker.push(FromTask::Note(note));
                    self.create_error = Some(why);
                }
            }
        }
    }

    /// Logs the skipped records, and creates the topic while dead letters are pending.
    pub(super) fn drive(&mut self, now: Instant, actions: &mut Actions) {
        if let Some((count, example)) = self.unlogged.take_if(|_| self.summary_at <= now) {
            self.summary_at = now + SUMMARY_INTERVAL;
            actions.worker.push(FromTask::Warning(format!("skipped {}, starting with {example}", bad_records(count))));
        }
        let Some(queue) = self.errors.letters.as_ref().filter(|_| !self.pending.is_empty()) else { return };
        if self.create_at.take_if(|at| *at <= now).is_some() {
            let (name, replication_factor, configs) = (queue.topic.clone(), queue.replicas, self.configs.clone());
            let create = Operation::CreateTopic { name, partitions: 1, replication_factor, configs };
            actions.calls.push((CREATE_CALL, create));
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let summary = self.unlogged.as_ref().map(|_| self.summary_at);
        let create = if self.are_pending() { self.create_at } else { None };
        create.into_iter().chain(summary).min()
    }

    /// Returns the cause of a stall, other than unavailable brokers.
    pub(super) fn stall_reason(&self) -> Option<String> {
        let why = self.create_error.as_ref().filter(|_| self.are_pending())?;
        Some(format!("the dead letter queue topic does not exist and cannot be created: {why}"))
    }
}
