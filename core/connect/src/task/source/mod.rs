//! The data path of a source task, from the connector to Kafka.
//!
//! Records are numbered in arrival order. A record is *settled* once it and all earlier records are acknowledged. The
//! source offsets of settled records are saved, and only then is the connector notified that they are committed. Empty
//! offsets, as used by queues, are committed without a save.
//!
//! An exactly-once source saves its offsets itself, in the transaction of their records.

mod commits;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_spi::contract::{Class, FromConnector, SourceRecord, ToConnector, TopicPartition};

use super::backlog::Backlog;
use super::bad_records::{BadRecords, Origin};
use super::credit_window::CreditWindow;
use super::destinations::Destinations;
use super::file_copy::FileCopy;
use super::pending_offsets::PendingOffsets;
use super::pipeline::{ConvertedRecord, Pipeline, RecordError, Unconverted, serialized_bytes};
use super::probation::Probation;
use super::rejections::{Fault, has_own_time};
use super::restarts::class;
use super::source_letters::{SourceLetters, origin};
use super::source_topics::{FIRST_TOPIC_CALL, SourceTopics};
use super::transactions::Transactions;
use super::truncates::{self, LOOKUP_CALL, Outgoing, Truncates};
use super::{Actions, End, ExactlyOnce, TaskSpec};
use crate::SourceOffsets;
use crate::client::{CallId, Failure, Outcome, Record};
use crate::mutants::{Mutant, Mutants};
use crate::new_topics::Retention;
use crate::offsets::topic::StoredOffsets;
use crate::time::{Duration, Instant, Timestamp};

/// The limit on in-flight records and on their size in bytes.
const BUDGET: (u64, u64) = (100_000, 16 * 1024 * 1024);

#[derive(Debug)]
struct InFlight {
    bytes: u64,
    acked: bool,
    /// The index of the destination in [`Source::topics`], and the size of the key and the value that were produced.
    produced: Option<(usize, usize)>,
    /// The record as the connector sent it, kept for the dead letter queue.
    original: Option<Box<SourceRecord>>,
    /// The partition and the offset that the record was written to.
    position: Option<(i32, i64)>,
    /// Whether its timestamp is not the time at which it arrived.
    has_own_time: bool,
    /// Whether it is a change of a table's row, and was produced without a key.
    is_keyless_row: bool,
}

/// The source side of one attempt.
#[derive(Debug)]
pub(super) struct Source {
    attempt: u32,
    mutants: Mutants,
    flush_every: Duration,
    pub(super) pipeline: Pipeline,
    backlog: Backlog,
    letters: SourceLetters,
    topics: SourceTopics,
    truncates: Truncates,
    destinations: Destinations,
    pub(super) probation: Probation,
    /// When the latest records arrived.
    arrived_at: Timestamp,
    bad_records: BadRecords,
    /// The records that are not settled yet. The first one has the number `settled`.
    sent: VecDeque<InFlight>,
    settled: u64,
    /// The total size of the settled records, and of all records.
    settled_bytes: u64,
    sent_bytes: u64,
    /// The number of records that the connector has yet to read, if it reports that.
    unread: u64,
    granted: (u64, u64),
    budget_bytes: u64,
    window: CreditWindow,
    /// `None` unless delivery is exactly once.
    transactions: Option<Transactions>,
    file_copy: Option<FileCopy>,
    /// The positions of the settled records that are not committed yet, if the connector asks for them.
    positions: Option<Vec<Option<(TopicPartition, i64)>>>,
    unsaved: PendingOffsets,
    saving: Option<(u64, SourceOffsets)>,
    has_saved: bool,
    /// The offsets of the last save.
    pub(super) last_saved: SourceOffsets,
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
    pub(super) fn new(spec: &TaskSpec, attempt: u32, exactly_once: Option<&ExactlyOnce>) -> Self {
        Self {
            attempt,
            mutants: spec.client.mutants,
            flush_every: spec.flush_every,
            pipeline: Pipeline::new(spec),
            backlog: Backlog::default(),
            letters: SourceLetters::new(),
            topics: SourceTopics::new(spec),
            truncates: Truncates::new(spec.new_topics.tables.states_operations),
            destinations: Destinations::new(spec),
            probation: Probation::default(),
            arrived_at: Timestamp(0),
            bad_records: BadRecords::new(spec),
            sent: VecDeque::new(),
            settled: 0,
            settled_bytes: 0,
            sent_bytes: 0,
            unread: 0,
            granted: (0, 0),
            budget_bytes: BUDGET.1,
            window: CreditWindow::new(spec.client.memory),
            transactions: exactly_once.map(|config| Transactions::new(spec, config)),
            file_copy: exactly_once.filter(|config| config.copies_to_file).map(|_| FileCopy::new(spec.flush_every)),
            positions: spec.builtin.connector().wants_record_metadata().then(Vec::new),
            unsaved: PendingOffsets::default(),
            saving: None,
            has_saved: false,
            last_saved: SourceOffsets::new(),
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

    /// Returns the number and the size of all records that the connector has sent.
    fn received(&self) -> (u64, u64) {
        let (records, bytes) = self.transactions.as_ref().map_or(self.backlog.size(), Transactions::held_size);
        (self.next() + records, self.sent_bytes + bytes)
    }

    /// Lowers the limit on the size of the records in flight to this task's share of the worker's buffer.
    pub(super) fn limit_buffer(&mut self, bytes: u64) {
        self.budget_bytes = bytes.clamp(1, BUDGET.1);
    }

    pub(super) fn set_stored_offsets(&mut self, offsets: StoredOffsets) {
        if let Some(transactions) = &mut self.transactions {
            transactions.has_offsets = !offsets.to_vec().is_empty();
            transactions.stored = Some(offsets);
        }
    }

    pub(super) fn on_message(
        &mut self,
        now: Timestamp,
        message: FromConnector,
        actions: &mut Actions,
    ) -> Result<(), End> {
        match message {
            FromConnector::Opened => self.grant(actions),
            FromConnector::Closed => self.closed = true,
            FromConnector::Lag(unread) => self.unread = unread,
            FromConnector::Batch { first, records } if self.pending_failure.is_none() => {
                let (next, bytes) = self.received();
                if first != next {
                    return Err(bug(format!("the connector sent record {first}, but record {next} was expected")));
                }
                if next >= self.granted.0 || bytes >= self.granted.1 {
                    return Err(bug("the connector sent records without credit".to_owned()));
                }
                match &mut self.transactions {
                    Some(transactions) => transactions.hold(now, records),
                    None if self.backlog.is_empty() => self.send(now, records, actions),
                    None => self.backlog.push_back(now, records),
                }
            }
            FromConnector::TransactionBoundary if self.pending_failure.is_none() => {
                self.transactions.as_mut().map_or(Ok(()), Transactions::hold_boundary)?;
            }
            FromConnector::Batch { .. } | FromConnector::TransactionBoundary => {}
            other => return Err(bug(format!("unexpected message from a source connector: {other:?}"))),
        }
        Ok(())
    }

    fn send(&mut self, now: Timestamp, records: Vec<SourceRecord>, actions: &mut Actions) {
        let (mut buffer, mut written, first) = (Vec::new(), Vec::with_capacity(records.len()), self.next());
        self.arrived_at = now;
        let mut records = records.into_iter();
        while let Some(mut item) = records.next() {
            let record = &item;
            let (number, bytes, offset) = (self.next(), record.bytes(), record.offset.clone());
            let source = Arc::clone(&record.source);
            let mut topic = Arc::clone(&record.topic);
            let mut original = self.bad_records.are_kept().then(|| Box::new(item.clone()));
            let mut has_time = false;
            let converted = match self.pipeline.write(&mut item, now, &mut buffer) {
                Ok(converted) => Ok(converted),
                Err(Unconverted::Bad(error)) => Err(error),
                Err(Unconverted::Exposing(error)) => {
                    self.fail_conversion(origin(number, &topic, &source, offset.as_deref()), &error, actions);
                    break;
                }
                Err(Unconverted::Waiting) => {
                    self.put_back(now, [item].into_iter().chain(records).collect(), number == first);
                    break;
                }
            };
            let converted = converted.and_then(|converted| {
                let Some(converted) = converted else { return Ok(None) };
                has_time = has_own_time(converted.timestamp, now);
                let checked = self.destinations.check(&converted.topic, converted.partition);
                checked.inspect_err(|_| topic = Arc::clone(&converted.topic)).map(|()| Some(converted))
            });
            let is_pending = match converted {
                Ok(Some(converted)) => {
                    written.push((number, converted));
                    true
                }
                Ok(None) => false,
                Err(error) if self.bad_records.are_tolerated() && self.probation.applies_to(&error) => {
                    self.probation.hold(origin(number, &topic, &source, offset.as_deref()), error);
                    true
                }
                Err(error) if self.bad_records.are_tolerated() => {
                    self.skip(origin(number, &topic, &source, offset.as_deref()), error, original.take(), actions)
                }
                Err(error) => {
                    self.fail_conversion(origin(number, &topic, &source, offset.as_deref()), &error, actions);
                    break;
                }
            };
            self.sent_bytes += bytes;
            let acked = !is_pending && !self.mutants.planted(Mutant::DroppedNeverSettles);
            self.sent.push_back(InFlight {
                bytes,
                acked,
                produced: None,
                original,
                position: None,
                has_own_time: has_time,
                is_keyless_row: false,
            });
            if let Some(offset) = offset {
                let covers = if self.mutants.planted(Mutant::TieSplit) { first } else { number };
                self.unsaved.push(covers + 1, source, offset);
            }
        }
        self.pipeline.log_warnings(actions);
        self.produce(written, &Bytes::from(buffer), actions);
        self.settle(actions);
    }

    fn fail_conversion(&mut self, origin: Origin, error: &RecordError, actions: &mut Actions) {
        let Origin { description, position: [topic, ..], number } = origin;
        let why = format!("cannot write {description} to topic {topic}: {}", error.why);
        actions.metrics.record_errors += 1;
        self.fail_at(number, End::Failed(Class::Data, why));
        let is_covered = self.unsaved.end() == Some(number);
        self.transactions.iter_mut().for_each(|transactions| transactions.truncate(is_covered));
    }

    /// Holds records whose first waits for the schema registry. `are_all` is whether none of their batch was sent.
    fn put_back(&mut self, arrived: Timestamp, records: Vec<SourceRecord>, are_all: bool) {
        match &mut self.transactions {
            Some(transactions) => transactions.put_back(arrived, records, are_all),
            None => self.backlog.push_front(arrived, records),
        }
    }

    /// Sends held records until one has to wait for the schema registry.
    fn send_held(&mut self, now: Instant, hurry: bool, actions: &mut Actions) {
        while !self.pipeline.registry.is_blocked() {
            let has_failed = self.pending_failure.as_ref().is_some_and(|(number, _)| *number <= self.next());
            let held = match &mut self.transactions {
                Some(transactions) => transactions.release(now, hurry, actions),
                None if has_failed => None,
                None => self.backlog.pop_front(),
            };
            let Some((arrived, records)) = held else { return };
            self.send(arrived, records, actions);
        }
        let is_covered = self.unsaved.end() == Some(self.next());
        // A request that has not failed yet may still finish within the time to stop.
        let hurry = hurry && self.pipeline.registry.has_outage();
        if self.transactions.as_mut().is_some_and(|transactions| transactions.wait(now, hurry, is_covered)) {
            let cause =
                self.pipeline.registry.stall_reason().unwrap_or_else(|| "the schema registry is slow".to_owned());
            self.give_up(0, End::Failed(Class::Retriable, format!("aborted a transaction, because {cause}")), actions);
        }
    }

    /// Passes numbered records to the producer. `buffer` holds their serialized keys and values.
    fn produce(&mut self, written: Vec<(u64, ConvertedRecord)>, buffer: &Bytes, actions: &mut Actions) {
        actions.calls.reserve(written.len());
        for (number, converted) in written {
            let ConvertedRecord { topic, partition, key, value, headers, timestamp, retention } = converted;
            let (key, value) = (key.bytes(buffer), value.bytes(buffer));
            let index = self.topics.add_record(&topic, retention);
            let sent = &mut self.sent[(number - self.settled) as usize];
            sent.produced = Some((index, serialized_bytes(key.as_ref(), value.as_ref())));
            sent.is_keyless_row = key.is_none() && retention != Retention::Default;
            let record = Record { key, value, headers, timestamp: timestamp.map(Timestamp) };
            let is_truncate = retention == Retention::Truncate;
            self.truncates.send(Outgoing { number, topic, partition, record, is_truncate }, actions);
        }
    }

    /// Skips a bad record. Returns whether it has to wait for its dead letter.
    fn skip(
        &mut self,
        origin: Origin,
        error: RecordError,
        original: Option<Box<SourceRecord>>,
        actions: &mut Actions,
    ) -> bool {
        let letter = original.and_then(|item| self.letters.of(self.pipeline.without_hidden_data(*item)?));
        self.bad_records.skip(origin, error, letter, actions);
        self.bad_records.are_kept()
    }

    /// Skips a bad record that is in flight.
    fn skip_in_flight(&mut self, origin: Origin, error: RecordError, actions: &mut Actions) {
        let number = origin.number;
        let original = self.in_flight(number).and_then(|sent| sent.original.take());
        if !self.skip(origin, error, original, actions) {
            self.ack(number, actions);
        }
    }

    /// Schedules the end of the attempt at this record, unless an earlier one has failed.
    fn fail_at(&mut self, number: u64, end: End) {
        if self.pending_failure.as_ref().is_none_or(|(first, _)| number < *first) {
            self.pending_failure = Some((number, end));
        }
    }

    /// Like [`Self::fail_at`], for a record in flight that will never be acknowledged.
    fn give_up(&mut self, number: u64, end: End, actions: &mut Actions) {
        match self.transactions.as_mut().filter(|transactions| transactions.is_undecided()) {
            // No record of the transaction is delivered, so there is nothing to wait for.
            Some(transactions) => {
                transactions.abort(actions);
                self.pending_failure = Some((0, end));
            }
            None => self.fail_at(number, end),
        }
    }

    pub(super) fn on_completed(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        actions: &mut Actions,
    ) -> Result<(), End> {
        if call == LOOKUP_CALL {
            if let Err((number, end)) = self.truncates.on_lookup(now, result, actions) {
                self.give_up(number, end, actions);
            }
            return Ok(());
        }
        let is_transactional = call.0 < FIRST_TOPIC_CALL || BadRecords::is_dead_letter(call);
        if let Some(transactions) = self.transactions.as_mut().filter(|_| is_transactional) {
            let is_fatal = |failure: &&Failure| transactions.owns(call) || !failure.is_record_rejection();
            if let Some(failure) = result.as_ref().err().filter(is_fatal)
                && !transactions.is_abandoned()
            {
                // No record of the transaction is delivered, so there is nothing to wait for.
                self.pending_failure = Some((0, transactions.failure(failure)));
                self.saving = None;
                transactions.abort(actions);
            }
            if transactions.owns(call) || transactions.is_abandoned() {
                if transactions.on_completed(call) {
                    self.on_transaction_committed(actions);
                }
                return Ok(());
            }
            transactions.on_produced(result.is_ok());
        }
        if BadRecords::owns(call) {
            match self.bad_records.on_completed(now, call, result, actions) {
                Some((number, Ok(()))) => self.ack(number, actions),
                Some((number, Err(end))) => self.give_up(number, end, actions),
                None => {}
            }
        } else if call.0 >= FIRST_TOPIC_CALL {
            self.topics.on_completed(now, call, result, actions);
        } else {
            self.on_produced(call, result, actions);
        }
        Ok(())
    }

    /// Handles the result of a record, or of one copy of a truncate.
    fn on_produced(&mut self, call: CallId, result: Result<Outcome, Failure>, actions: &mut Actions) {
        let truncate = self.truncates.of_copy(call);
        let number = truncate.unwrap_or(call.0);
        let Some((topic, bytes)) = self.in_flight(number).and_then(|sent| sent.produced) else { return };
        match result {
            Ok(outcome) => {
                if truncate.is_some() && !self.truncates.on_copy_acked() {
                    return;
                }
                if let (Outcome::Produced { partition, offset: Some(offset), .. }, Some(sent)) =
                    (outcome, self.in_flight(number))
                {
                    sent.position = Some((partition, offset.0));
                }
                self.topics.on_accepted(topic);
                actions.use_topic(self.topics.name(topic));
                actions.metrics.records += 1;
                actions.metrics.bytes += bytes as u64;
                self.ack(number, actions);
                for (origin, error) in self.probation.accepted(self.topics.name(topic)) {
                    self.skip_in_flight(origin, error, actions);
                }
            }
            Err(_) if self.pending_failure.as_ref().is_some_and(|(first, _)| *first <= number) => {}
            Err(failure) if truncate.is_some() => {
                let end = truncates::failed(class(&failure), self.topics.name(topic), &failure.to_string());
                self.give_up(number, end, actions);
            }
            Err(failure) => self.on_rejected(number, topic, failure, actions),
        }
    }

    /// Handles a record that was not produced. The client splits batches, so an error about the size or the content
    /// concerns this very record.
    fn on_rejected(&mut self, number: u64, topic: usize, failure: Failure, actions: &mut Actions) {
        let has_own_time = self.in_flight(number).is_some_and(|sent| sent.has_own_time);
        let fault = match Fault::of(&failure, has_own_time, self.arrived_at) {
            Ok(fault) => fault,
            Err(end) => return self.give_up(number, end, actions),
        };
        let (Failure::Definite { message: why, .. } | Failure::Unknown { why }) = failure;
        let is_keyless_row = self.in_flight(number).is_some_and(|sent| sent.is_keyless_row);
        let name = self.topics.name(topic);
        // Every change of the table would be skipped alike.
        if is_keyless_row && fault == Fault::Content {
            let why = format!(
                "topic {name} rejects a row that has no key ({why}): give the table a key, or set the topic's \
                 cleanup.policy=delete, retention.ms=-1 and retention.bytes=-1, and restart the task"
            );
            return self.give_up(number, End::Failed(Class::Config, why), actions);
        }
        let (source, offset) = self.unsaved.covering(number).unzip();
        let origin = origin(number, name, &source.unwrap_or_default(), offset);
        let mut error = self.destinations.error(fault, name, why);
        if !self.bad_records.are_tolerated() {
            let description = origin.description;
            let hint = fault.hint();
            let why = format!("{description}: {}: {hint}skip such records with errors.tolerance=all", error.why);
            actions.metrics.record_errors += 1;
            self.give_up(number, End::Failed(Class::Data, why), actions);
        } else if self.probation.applies_to(&error) {
            if fault == Fault::Content {
                error.why.push_str("; give the records keys, or write to a topic that accepts them");
            }
            self.probation.hold(origin, error);
        } else {
            self.skip_in_flight(origin, error, actions);
        }
    }

    /// Returns the cause of a stall, other than unavailable brokers.
    pub(super) fn stall_reason(&self) -> Option<String> {
        let missing = if self.sent.is_empty() { None } else { self.topics.stall_reason() };
        missing.or_else(|| self.bad_records.stall_reason()).or_else(|| self.probation.stall_reason())
    }

    fn in_flight(&mut self, number: u64) -> Option<&mut InFlight> {
        self.sent.get_mut(number.checked_sub(self.settled)? as usize)
    }

    fn ack(&mut self, number: u64, actions: &mut Actions) {
        if let Some(sent) = self.in_flight(number) {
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
            if let Some(positions) = &mut self.positions {
                positions.push(sent.produced.zip(sent.position).map(|((topic, _), (partition, offset))| {
                    (TopicPartition { topic: Arc::clone(self.topics.name(topic)), partition }, offset)
                }));
            }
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
        let window = self.window.update(self.settled_bytes, self.budget_bytes);
        let records = from + BUDGET.0;
        let bytes = self.granted.1.max(bytes_from + window);
        let grown = records - self.granted.0 >= BUDGET.0 / 4 || bytes - self.granted.1 >= window.div_ceil(4);
        if grown || (self.sent.is_empty() && (records, bytes) != self.granted) {
            self.granted = (records, bytes);
            actions.connector.push(ToConnector::Credit { records, bytes });
        }
    }

    /// Creates the topics that records are waiting for.
    fn create_topics(&mut self, now: Instant, actions: &mut Actions) {
        let settled = (!self.sent.is_empty()).then_some(self.settled);
        if let Err(end) = self.topics.create(now, settled, actions) {
            self.fail_at(self.settled, end);
        }
    }

    fn drive_truncate(&mut self, now: Instant, actions: &mut Actions) {
        let Some(&Outgoing { number, ref topic, .. }) = self.truncates.next() else { return };
        let has_failed = self.pending_failure.as_ref().is_some_and(|(first, _)| *first <= number);
        if !has_failed && self.topics.is_refused(topic) {
            let end = truncates::failed(Class::Config, topic, "the brokers refuse its name");
            return self.give_up(number, end, actions);
        }
        // A bad record that was not produced may be waiting for a good one after the truncate.
        let mut earlier = self.sent.iter().take((number - self.settled) as usize);
        let is_its_turn = !has_failed && earlier.all(|sent| sent.acked || sent.produced.is_none());
        self.truncates.drive(now, self.arrived_at, is_its_turn, actions);
    }

    /// Ends the attempt at the first record that is held back, if no good record will release it.
    fn check_probation(&mut self, now: Instant, actions: &mut Actions) {
        if self.probation.held() == 0 {
            return;
        }
        let unsettled = || self.sent.iter().filter(|sent| !sent.acked).count();
        let (records, bytes) = self.received();
        let has_credit = records < self.granted.0 && bytes < self.granted.1;
        // No good record can arrive any more, and a single bad one says nothing about the configuration.
        if !has_credit && self.pending_failure.is_none() && unsettled() == 1 {
            for (origin, error) in self.probation.take() {
                self.skip_in_flight(origin, error, actions);
            }
            return;
        }
        let failure = match &self.pending_failure {
            Some((_, end)) => Some(end.clone()),
            None => self.probation.check(now, unsettled),
        };
        if let Some(end) = failure {
            let first = self.probation.take().iter().map(|(origin, _)| origin.number).min();
            actions.metrics.record_errors += 1;
            self.give_up(first.unwrap_or(self.settled), end, actions);
        }
    }

    pub(super) fn drive(&mut self, now: Instant, actions: &mut Actions) -> Result<(), End> {
        self.unsaved.settle(self.safe());
        self.drive_transaction(now, actions);
        self.check_probation(now, actions);
        self.bad_records.drive(now, actions);
        self.create_topics(now, actions);
        self.drive_truncate(now, actions);
        self.flush(now, actions);
        let is_over = |number: u64| number <= self.settled && self.is_saved();
        let Some((_, end)) = self.pending_failure.clone().filter(|(number, _)| is_over(*number)) else {
            return Ok(());
        };
        // Let the connector process its commits and close before failing. Otherwise a queue would redeliver those
        // records.
        let fails_at = *self.fails_at.get_or_insert(now + self.grace);
        if !self.closed {
            self.close(actions);
        }
        if (self.closed && self.is_between_transactions()) || fails_at <= now { Err(end) } else { Ok(()) }
    }

    /// Records that the connector has failed. The records that it has already sent are still delivered.
    pub(super) fn on_connector_failed(&mut self, end: End) {
        self.closed = true;
        self.pending_failure.get_or_insert((self.received().0, end));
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

    /// Returns the number of records that are not read or not settled.
    pub(super) fn lag(&self) -> u64 {
        self.unread.saturating_add(self.received().0 - self.settled)
    }

    /// Returns whether this attempt has committed any records.
    pub(super) fn has_committed(&self) -> bool {
        self.has_saved
    }

    pub(super) fn is_finished(&self) -> bool {
        let is_saved = self.is_saved() && self.unsaved.end().is_none();
        // The next attempt reads the records that wait for an unavailable registry again.
        let is_stuck =
            self.pipeline.registry.has_outage() && self.transactions.as_ref().is_none_or(Transactions::is_closed);
        let holds_nothing = self.backlog.is_empty() && self.is_between_transactions();
        self.closed && self.sent.is_empty() && is_saved && (holds_nothing || is_stuck)
    }

    fn is_between_transactions(&self) -> bool {
        self.transactions.as_ref().is_none_or(Transactions::is_idle)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        (self.topics.deadline().into_iter())
            .chain(self.truncates.deadline())
            .chain(self.bad_records.deadline())
            .chain(self.wants_flush().then_some(self.flush_at))
            .chain(self.fails_at)
            .chain(self.probation.deadline())
            .chain(self.transactions.as_ref().and_then(Transactions::deadline))
            .chain(self.file_copy.as_ref().and_then(FileCopy::deadline))
            .min()
    }
}

fn bug(why: String) -> End {
    End::Failed(Class::Bug, why)
}
