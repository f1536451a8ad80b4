//! The way of records from a connector into the log.
//!
//! Records are numbered as they come. What is before the first one that is not acknowledged is settled; the positions that it covers are saved, and only
//! then the connector is told that it is committed. Nothing has to be saved for that where offsets are empty, as those of a queue.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};

use super::stage::{Misfit, Ready, Stage};
use super::topics::LOOK_AGAIN;
use super::{End, FromTask, TaskSpec, Wishes};
use crate::client::{CallId, Failure, Operation, Outcome, Record};
use crate::convert::Converter;
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant, Timestamp};
use crate::{Errors, Format, NewTopics, Positions};

/// How much may be on its way: records, and bytes of them.
const BUDGET: (u64, u64) = (100_000, 16 * 1024 * 1024);
/// The calls that make topics bear numbers from here on; below are those of records.
const TOPICS: u64 = 1 << 62;

/// How long after a refusal a topic is tried again.
const MAKE_AGAIN: Duration = Duration::from_secs(1);

/// A record that is on its way.
#[derive(Debug)]
struct Sent {
    bytes: u64,
    acked: bool,
    /// It is so large that no other shares its batch.
    alone: bool,
}

/// A topic that records go to.
#[derive(Debug)]
struct Topic {
    name: Arc<str>,
    /// It could not be made, for this reason, and is tried again then.
    refused: Option<String>,
    make_at: Option<Instant>,
    /// Somebody is asked to make it, and has not answered.
    making: bool,
    /// How far records were when it was last looked at.
    settled: Option<u64>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Source {
    attempt: u32,
    /// A record of so many stands alone in its batch.
    batch_bytes: usize,
    mutants: Mutants,
    flush_every: Duration,
    stage: Stage,
    /// How dead letters are written.
    json: Converter,
    topics: Vec<Topic>,
    new_topics: NewTopics,
    errors: Errors,
    /// Records on their way: `settled` is the number of the first.
    sent: VecDeque<Sent>,
    settled: u64,
    /// Bytes of all before, and of all.
    settled_bytes: u64,
    sent_bytes: u64,
    granted: (u64, u64),
    /// Positions that are not saved, each with the number behind its record.
    reached: VecDeque<(u64, Arc<SourcePartition>, Arc<SourceOffset>)>,
    saving: Option<(u64, Positions)>,
    has_saved: bool,
    flush_at: Instant,
    /// A record that cannot be taken, and why. All before it are.
    stuck: Option<(u64, End)>,
    /// How long the connector may take to close, and until when it may before the attempt fails.
    grace: Duration,
    fails_at: Option<Instant>,
    closed: bool,
    closing: bool,
}

impl Source {
    /// One whose client makes batches of so many bytes.
    pub(super) fn new(spec: &TaskSpec, attempt: u32, batch_bytes: usize) -> Self {
        Self {
            attempt,
            mutants: spec.client.mutants,
            flush_every: spec.flush_every,
            stage: Stage::new(spec),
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
            reached: VecDeque::new(),
            saving: None,
            has_saved: false,
            flush_at: Instant(0),
            stuck: None,
            grace: spec.grace,
            fails_at: None,
            closed: false,
            closing: false,
        }
    }

    fn next(&self) -> u64 {
        self.settled + self.sent.len() as u64
    }

    pub(super) fn said(&mut self, said: FromConnector, wishes: &mut Wishes) -> Result<(), End> {
        match said {
            FromConnector::Opened => self.grant(wishes),
            FromConnector::Closed => self.closed = true,
            FromConnector::Batch { first, records } if self.stuck.is_none() => {
                if first != self.next() {
                    return Err(bug(format!("record {first} came where {} was due", self.next())));
                }
                if self.next() >= self.granted.0 || self.sent_bytes >= self.granted.1 {
                    return Err(bug("it sent more than it had leave to".to_owned()));
                }
                self.send(records, wishes);
            }
            FromConnector::Batch { .. } => {}
            other => return Err(bug(format!("a source said {other:?}"))),
        }
        Ok(())
    }

    fn send(&mut self, records: Vec<SourceRecord>, wishes: &mut Wishes) {
        let (mut all, mut written, first) = (Vec::new(), Vec::with_capacity(records.len()), self.next());
        for record in records {
            let (number, bytes, offset) = (self.next(), record.bytes(), record.offset.clone());
            let (source, topic) = (Arc::clone(&record.source), Arc::clone(&record.topic));
            let original = self.errors.letters.as_ref().map(|_| record.clone());
            let ready = match self.stage.write(record, &mut all) {
                Ok(ready) => ready,
                Err(misfit) if self.errors.tolerates => {
                    self.leave_out(&misfit.why, wishes);
                    original.and_then(|original| self.letter(original, &misfit, &mut all))
                }
                Err(misfit) => {
                    self.stuck = Some((number, failed(Class::Data, &source, &topic, &misfit.why)));
                    break;
                }
            };
            self.sent_bytes += bytes;
            let acked = ready.is_none() && !self.mutants.planted(Mutant::DroppedNeverSettles);
            self.sent.push_back(Sent { bytes, acked, alone: false });
            if let Some(offset) = offset {
                let covers = if self.mutants.planted(Mutant::TieSplit) { first } else { number };
                self.reached.push_back((covers + 1, source, offset));
            }
            written.extend(ready.map(|ready| (CallId(number), ready)));
        }
        let all = Bytes::from(all);
        wishes.calls.reserve(written.len());
        for (call, Ready { topic, partition, key, value, headers, timestamp }) in written {
            if !self.topics.iter().any(|known| known.name == topic) {
                self.topics.push(Topic {
                    name: Arc::clone(&topic),
                    refused: None,
                    make_at: Some(Instant(0)),
                    settled: None,
                    making: false,
                });
            }
            let timestamp = timestamp.map(Timestamp);
            let record = Record { key: key.bytes(&all), value: value.bytes(&all), headers, timestamp };
            let bytes = record.key.as_ref().map_or(0, Bytes::len) + record.value.as_ref().map_or(0, Bytes::len);
            self.sent[(call.0 - self.settled) as usize].alone = bytes >= self.batch_bytes;
            wishes.calls.push((call, Operation::Produce { topic: topic.to_string(), partition, record }));
        }
        self.settle(wishes);
    }

    /// What is written in place of a record that cannot be written as it should: all of it as JSON, where somebody looks for such.
    fn letter(&mut self, record: SourceRecord, misfit: &Misfit, out: &mut Vec<u8>) -> Option<Ready> {
        let letters = self.errors.letters.as_ref()?;
        let SourceRecord { source, offset, topic, key, value, mut headers, timestamp, .. } = record;
        if letters.headers {
            let text = |of: &BTreeMap<String, Json>| serde_json::to_string(of).unwrap_or_default();
            let offset = offset.map(|offset| text(&offset)).unwrap_or_default();
            headers.extend(self.stage.letter_headers(misfit, [topic.to_string(), text(&source), offset]));
        }
        // What is no JSON either is left out, as it would be without such a place.
        let (key, value) = (self.json.write(&key, out).ok()?, self.json.write(&value, out).ok()?);
        Some(Ready { topic: Arc::from(letters.topic.as_str()), partition: None, key, value, headers, timestamp })
    }

    /// A record goes no farther, and nobody minds.
    fn leave_out(&self, why: &str, wishes: &mut Wishes) {
        if self.errors.tells {
            wishes.worker.push(FromTask::Note(format!("a record is left out: {why}")));
        }
    }

    pub(super) fn ended(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        wishes: &mut Wishes,
    ) -> Result<(), End> {
        if let Some(nth) = call.0.checked_sub(TOPICS) {
            self.made(now, nth as usize, result, wishes);
            return Ok(());
        }
        match result {
            Ok(_) => self.ack(call.0, wishes),
            Err(_) if self.stuck.as_ref().is_some_and(|(first, _)| *first <= call.0) => {}
            Err(failure) => {
                let (class, why, larger) = match failure {
                    Failure::Definite { error, message } => (class(error), message, is_size(error)),
                    Failure::Unknown { why } => (Class::Retriable, why, false),
                };
                let sent = call.0.checked_sub(self.settled).and_then(|at| self.sent.get(at as usize));
                let is_alone = sent.is_some_and(|sent| sent.alone);
                if class != Class::Data {
                    self.stuck = Some((call.0, End::Failed(class, why)));
                } else if self.errors.tolerates && is_alone {
                    self.leave_out(&format!("{}: {why}", self.origin(call.0)), wishes);
                    self.ack(call.0, wishes);
                } else {
                    let cures = [
                        Some("have the topic take larger ones (max.message.bytes)").filter(|_| larger),
                        Some("leave such records out (errors.tolerance=all)").filter(|_| !self.errors.tolerates),
                    ];
                    let cures: Vec<&str> = cures.into_iter().flatten().collect();
                    let why = format!("{}: {why}: {}", self.origin(call.0), cures.join(", or "));
                    self.stuck = Some((call.0, End::Failed(class, why)));
                }
            }
        }
        Ok(())
    }

    /// A topic was made, or was there; or it was refused: then its records wait, unless somebody else makes it.
    fn made(&mut self, now: Instant, nth: usize, result: Result<Outcome, Failure>, wishes: &mut Wishes) {
        self.topics[nth].making = false;
        let why = match result {
            Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                self.topics[nth].refused = None;
                return;
            }
            Err(failure) => failure.to_string(),
        };
        let topic = &mut self.topics[nth];
        topic.make_at = Some(now + MAKE_AGAIN);
        if topic.refused.as_ref() != Some(&why) {
            wishes.worker.push(FromTask::Note(format!("topic {} is not made yet, and tried again: {why}", topic.name)));
            topic.refused = Some(why);
        }
    }

    /// What a record is called, for people.
    fn origin(&self, number: u64) -> String {
        let text = |of: &BTreeMap<String, Json>| serde_json::to_string(of).unwrap_or_default();
        let known = self.reached.iter().find(|(behind, ..)| *behind > number);
        let known = known.map(|(_, source, offset)| format!(" from {} before {}", text(source), text(offset)));
        format!("a record{}", known.unwrap_or_default())
    }

    /// What it waits for, if that is no broker.
    pub(super) fn obstacle(&self) -> Option<String> {
        let refused = |topic: &Topic| Some((Arc::clone(&topic.name), topic.refused.clone()?));
        let (name, why) = self.topics.iter().find_map(refused).filter(|_| !self.sent.is_empty())?;
        Some(format!("topic {name} is not there and cannot be made: {why}"))
    }

    fn ack(&mut self, number: u64, wishes: &mut Wishes) {
        if let Some(sent) = number.checked_sub(self.settled).and_then(|at| self.sent.get_mut(at as usize)) {
            sent.acked = true;
        }
        self.settle(wishes);
    }

    /// Counts what is acknowledged with all before it.
    fn settle(&mut self, wishes: &mut Wishes) {
        let acked = self.sent.iter().take_while(|sent| sent.acked).count();
        for sent in self.sent.drain(..acked) {
            self.settled += 1;
            self.settled_bytes += sent.bytes;
        }
        self.grant(wishes);
    }

    /// Gives leave to send more, in large steps.
    fn grant(&mut self, wishes: &mut Wishes) {
        if self.mutants.planted(Mutant::ConfirmOnSettled) {
            wishes.connector.push(ToConnector::Committed { through: self.settled });
        }
        let (from, bytes_from) = match self.mutants.planted(Mutant::CreditIgnored) {
            true => (self.next(), self.sent_bytes),
            false => (self.settled, self.settled_bytes),
        };
        let (records, bytes) = (from + BUDGET.0, bytes_from + BUDGET.1);
        let grown = records - self.granted.0 >= BUDGET.0 / 4 || bytes - self.granted.1 >= BUDGET.1 / 4;
        if grown || (self.sent.is_empty() && (records, bytes) != self.granted) {
            self.granted = (records, bytes);
            wishes.connector.push(ToConnector::Credit { records, bytes });
        }
    }

    /// Up to which record positions may be remembered.
    fn safe(&self) -> u64 {
        if self.mutants.planted(Mutant::SourceOffsetAhead) { self.next() } else { self.settled }
    }

    pub(super) fn drive(&mut self, now: Instant, wishes: &mut Wishes) -> Result<(), End> {
        for (nth, topic) in (TOPICS..).zip(&mut self.topics) {
            if topic.make_at.is_none() && !self.sent.is_empty() {
                topic.make_at = Some(now + LOOK_AGAIN);
            }
            if topic.make_at.take_if(|at| *at <= now).is_some() && !self.sent.is_empty() && !topic.making {
                topic.make_at = Some(now + LOOK_AGAIN);
                // While records get into the log, it is there; somebody may delete it.
                if topic.settled.replace(self.settled).is_some_and(|before| before != self.settled) {
                    topic.refused = None;
                    continue;
                }
                let letters = self.errors.letters.as_ref().filter(|letters| letters.topic == *topic.name);
                let (partitions, replicas, configs) = match letters {
                    Some(letters) => (1, letters.replicas, Vec::new()),
                    None => self.new_topics.named(&topic.name),
                };
                topic.making = true;
                let name = topic.name.to_string();
                let operation = Operation::CreateTopic { name, partitions, replication_factor: replicas, configs };
                wishes.calls.push((CallId(nth), operation));
            }
        }
        let safe = self.safe();
        if self.wants_flush() && (now >= self.flush_at || self.closing || self.stuck.is_some()) {
            let (mut positions, mut through) = (Positions::new(), safe);
            let covered = self.reached.iter().take_while(|(behind, ..)| *behind <= safe).count();
            for (behind, partition, offset) in self.reached.drain(..covered) {
                // What follows the last of them is read again from there. The newest of each counts.
                through = behind;
                if !offset.is_empty() {
                    positions.retain(|(known, _)| *known != *partition);
                    positions.push((partition.as_ref().clone(), offset.as_ref().clone()));
                }
            }
            self.flush_at = now + self.flush_every;
            if positions.is_empty() {
                self.has_saved = true;
                if !self.mutants.planted(Mutant::QueueNeverTold) {
                    wishes.connector.push(ToConnector::Committed { through });
                }
            } else {
                self.saving = Some((through, positions.clone()));
                wishes.worker.push(FromTask::Save { attempt: self.attempt, through, positions });
            }
        }
        let Some((_, end)) = self.stuck.clone().filter(|(number, _)| *number == self.settled && self.saving.is_none())
        else {
            return Ok(());
        };
        // First it takes in what it was told: a queue would give all of that again.
        let fails_at = *self.fails_at.get_or_insert(now + self.grace);
        if !self.closed {
            self.close(wishes);
        }
        if self.closed || fails_at <= now { Err(end) } else { Ok(()) }
    }

    /// Positions are durable. Gives them.
    pub(super) fn saved(&mut self, through: u64, wishes: &mut Wishes) -> Positions {
        self.has_saved = true;
        wishes.connector.push(ToConnector::Committed { through });
        self.saving.take_if(|(saving, _)| *saving == through).map(|(_, positions)| positions).unwrap_or_default()
    }

    /// Its connector has ended, for this reason. What it sent counts.
    pub(super) fn fails(&mut self, end: End) {
        self.closed = true;
        self.stuck.get_or_insert((self.next(), end));
    }

    pub(super) fn close(&mut self, wishes: &mut Wishes) {
        if !std::mem::replace(&mut self.closing, true) {
            wishes.connector.push(ToConnector::Close);
        }
    }

    /// How far it is: more each time it gets farther.
    pub(super) fn progress(&self) -> u64 {
        self.settled
    }

    /// Whether a position was saved.
    pub(super) fn has_moved(&self) -> bool {
        self.has_saved
    }

    pub(super) fn is_over(&self) -> bool {
        self.closed && self.sent.is_empty() && self.saving.is_none() && self.reached.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let makes = self.topics.iter().filter_map(|topic| topic.make_at);
        makes.chain(self.wants_flush().then_some(self.flush_at)).chain(self.fails_at).min()
    }

    /// Whether more is settled than the connector was told of.
    fn wants_flush(&self) -> bool {
        self.saving.is_none() && self.reached.front().is_some_and(|(behind, ..)| *behind <= self.safe())
    }
}

fn bug(why: String) -> End {
    End::Failed(Class::Bug, why)
}

fn failed(class: Class, source: &SourcePartition, topic: &str, why: &str) -> End {
    let source = serde_json::to_string(source).unwrap_or_default();
    End::Failed(class, format!("a record from {source} cannot be written to {topic}: {why}"))
}

fn is_size(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
}

/// What kind of failure an error of a broker is.
pub(super) fn class(error: ErrorCode) -> Class {
    match error {
        ErrorCode::InvalidRecord => Class::Data,
        error if is_size(error) => Class::Data,
        // A clock is wrong, and will be set.
        ErrorCode::InvalidTimestamp => Class::Retriable,
        error if error.is_retriable() => Class::Retriable,
        _ => Class::Config,
    }
}
