//! A producer that keeps its rate whatever the cluster does, so that an outage shows in every percentile that it
//! affects. It sends to the partitions of its topic in turn or by key, with or without transactions.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;

use bytes::{BufMut, BytesMut};
use futures_util::future::{Either, select};
use tidelog_client::{Config, Failure, OffsetSpec, Operation, Outcome, Record, TransactionFailure};
use tidelog_properties::history::{self, OpId};
use tidelog_protocol::rng::Rng;

use super::RETRY_BACKOFF;
use super::keys::KeySource;
use crate::policy::NewRecord;
use crate::scenario::SECOND;
use crate::scenario::lab::clients::{Producer, Transactions};
use crate::scenario::lab::cluster::Topic;
use crate::workload::history::SendOptions;
use crate::workload::ledger::{self, Entry, SendResult};
use crate::workload::process::{CallResult, InFlight, Pending, Process, Workload};
use crate::workload::program::WorkloadContext;

/// Creates the producer at position `index` of the lab file. With `warms_up`, it connects to the leaders of its
/// partitions before time starts.
pub(super) fn workload(index: usize, spec: Producer, topic: Topic, warms_up: bool, rng: &mut Rng) -> Box<Workload> {
    let label = format!("producer {}", spec.name);
    let config = spec.config.clone();
    let retry_backoff_max = spec.retry_backoff_max;
    let source = RecordSource {
        index,
        phase: rng.below(SECOND / spec.schedule.rate) * spec.schedule.rate,
        keys: spec.keys.map(|keys| KeySource::new(keys, Rng::stream(spec.config.seed, &[super::STREAM_PROGRAM]))),
        is_bursting: false,
        next: 0,
        is_finished: false,
        spec,
        topic,
    };
    let run = async move |source: &mut RecordSource, process| RateProducer::new(source, process).run(warms_up).await;
    Workload::new(label, config, source, run)
        .configuring(move |client| client.set_retry_backoff_max(retry_backoff_max))
        .with_setup()
}

/// The schedule of a producer's records. It survives a kill.
struct RecordSource {
    /// The position of the producer in the lab file.
    index: usize,
    spec: Producer,
    topic: Topic,
    /// The delay of all records, in millionths of the time between two.
    phase: u64,
    keys: Option<KeySource>,
    is_bursting: bool,
    /// The position of the next record in the schedule.
    next: u64,
    is_finished: bool,
}

impl RecordSource {
    /// Takes the records that are due. Also returns when the next one is.
    fn take_due(&mut self, cx: &mut WorkloadContext<'_>) -> (Vec<Entry>, Option<u64>) {
        let mut entries = Vec::new();
        let Some((start, end)) = cx.shared.lab.window else { return (entries, None) };
        loop {
            let due = start + self.spec.schedule.due(self.next, self.phase);
            let has_sent_all = self.spec.records.is_some_and(|records| self.next >= records);
            if has_sent_all && !self.is_finished {
                self.note_missed_burst(cx);
            }
            self.is_finished = due >= end || has_sent_all;
            if self.is_finished || due > cx.now {
                return (entries, (!self.is_finished).then_some(due));
            }
            self.report_burst(due - start, cx);
            let key = self.keys.as_mut().map(KeySource::draw);
            let partition = (self.spec.topic, self.next_partition(key));
            self.next += 1;
            entries.push(Entry { producer: self.index, partition, key, due, sent: cx.now, result: None, copies: 0 });
        }
    }

    /// Returns the partition of the next record. `key` is the rank of its key, if the producer has `keys`.
    fn next_partition(&self, key: Option<u64>) -> i32 {
        let text = key.map(|_| ledger::key(0, key));
        let record = NewRecord {
            producer: &self.spec.name,
            topic: &self.topic.name,
            partitions: self.topic.partitions,
            key: text.as_ref().map(String::as_bytes),
            sequence: self.next,
            seed: Rng::stream(self.spec.config.seed, &[super::STREAM_PROGRAM, 1]).next_u64(),
        };
        let mut rng = Rng::stream(record.seed, &[super::STREAM_PROGRAM, record.sequence]);
        self.spec.partitioner.policy.partition(&record, &mut rng)
    }

    /// Adds a note if the last record was due before the first burst.
    fn note_missed_burst(&self, cx: &mut WorkloadContext<'_>) {
        let schedule = self.spec.schedule;
        if schedule.burst.is_some_and(|burst| schedule.due(self.next.saturating_sub(1), self.phase) < burst.start()) {
            let name = &self.spec.name;
            let note = format!("The producer {name} has sent all of its `records` before its burst starts.");
            cx.shared.lab.notes.insert(format!("{name} bursts"), note);
        }
    }

    fn report_burst(&mut self, time: u64, cx: &mut WorkloadContext<'_>) {
        let schedule = self.spec.schedule;
        if let Some(burst) = schedule.burst
            && burst.is_active(time) != self.is_bursting
        {
            self.is_bursting = !self.is_bursting;
            let (change, rate) = if self.is_bursting { ("starts", burst.rate) } else { ("ends", schedule.rate) };
            let name = &self.spec.name;
            cx.shared.lab.news.push(format!("producer {name} {change} a burst, and sends {rate} records per second"));
        }
    }
}

/// One incarnation of a producer. Records become due and results arrive whenever it waits.
struct RateProducer<'a> {
    source: &'a mut RecordSource,
    process: Process,
    /// When the next record is due.
    next_due: Option<u64>,
    /// The ids of the records that wait for the next transaction.
    queued: VecDeque<u64>,
    sends: InFlight<(u64, OpId)>,
    /// The records of the current transaction, each with its offset once that is known.
    transaction: BTreeMap<u64, (OpId, Option<i64>)>,
    last_failure: Option<Failure>,
}

impl<'a> RateProducer<'a> {
    fn new(source: &'a mut RecordSource, process: Process) -> Self {
        // This skips the records that were due while the producer was down.
        let (_, next_due) = process.with(|cx| source.take_due(cx));
        Self {
            source,
            process,
            next_due,
            queued: VecDeque::new(),
            sends: InFlight::new(),
            transaction: BTreeMap::new(),
            last_failure: None,
        }
    }

    async fn run(mut self, warms_up: bool) {
        self.process.set_unfinished(true);
        let lookups = if warms_up && self.process.incarnation() == 0 { self.connect() } else { Vec::new() };
        let transactions = self.source.spec.transactions.clone();
        if let Some(transactions) = &transactions {
            self.init(transactions).await;
        }
        self.process.waits_for("the leaders of its partitions");
        for lookup in lookups {
            let _ = lookup.await;
        }
        self.process.set_ready(true);
        match &transactions {
            Some(transactions) => self.send_in_transactions(transactions).await,
            None => self.send_plainly().await,
        }
        self.process.waits_for("an acknowledgement");
        while let Some(((id, op), result)) = self.sends.next().await {
            self.on_produced(id, op, result);
        }
        self.process.set_unfinished(false);
        // A function that has returned would not initialize its transactions again after a kill.
        std::future::pending().await
    }

    /// Looks up an offset of each partition, only to connect to its leader.
    fn connect(&self) -> Vec<Pending<CallResult>> {
        let topic = &self.source.topic;
        let lookup =
            |partition| Operation::ListOffsets { topic: topic.name.clone(), partition, at: OffsetSpec::Latest };
        (0..topic.partitions).map(|partition| self.process.call(lookup(partition))).collect()
    }

    async fn send_plainly(&mut self) {
        self.process.waits_for("the time of its next record");
        while !self.source.is_finished {
            self.wait_for_records(u64::MAX).await;
            self.send_queued();
        }
    }

    async fn send_in_transactions(&mut self, transactions: &Transactions) {
        while !self.has_sent_all() {
            self.process.waits_for("its next transaction");
            self.pause(0).await;
            while self.queued.is_empty() {
                if self.source.is_finished {
                    return;
                }
                self.wait_for_records(u64::MAX).await;
            }
            let result = self.run_transaction(transactions.commit_every).await;
            for (id, (op, offset)) in std::mem::take(&mut self.transaction) {
                let result = match result {
                    Ok(Ending::Committed) => SendResult::Acknowledged(offset),
                    Ok(Ending::Aborted) => SendResult::Failed,
                    Err(_) => SendResult::Unknown,
                };
                self.complete(id, op, result);
            }
            if result.is_err() {
                self.pause(RETRY_BACKOFF).await;
                self.init(transactions).await;
            }
        }
    }

    fn has_sent_all(&self) -> bool {
        self.source.is_finished && self.queued.is_empty()
    }

    async fn init(&mut self, transactions: &Transactions) {
        self.process.waits_for("its next transaction");
        while self.call(Operation::InitTransactions { config: transactions.config.clone() }).await.is_err() {
            self.pause(RETRY_BACKOFF).await;
        }
    }

    /// After an error, the producer must initialize its transactions again.
    async fn run_transaction(&mut self, commit_every: u64) -> Result<Ending, TransactionFailure> {
        self.call(Operation::BeginTransaction).await?;
        self.process.waits_for("the end of its transaction");
        let commit_at = self.process.time() + commit_every;
        self.pause(0).await;
        self.send_queued();
        while self.process.time() < commit_at {
            self.wait_for_records(commit_at).await;
            self.send_queued();
        }
        match self.end_transaction(Operation::CommitTransaction).await {
            Ok(()) => Ok(Ending::Committed),
            Err(TransactionFailure::Abortable) => {
                self.pause(0).await;
                self.end_transaction(Operation::AbortTransaction).await.map(|()| Ending::Aborted)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Repeats a commit or an abort until its result is known.
    async fn end_transaction(&mut self, operation: Operation) -> Result<(), TransactionFailure> {
        loop {
            match self.call(operation.clone()).await {
                Err(TransactionFailure::Unknown) => self.pause(RETRY_BACKOFF).await,
                result => return result,
            }
        }
    }

    /// Makes a call other than `Produce`.
    async fn call(&mut self, operation: Operation) -> Result<(), TransactionFailure> {
        let mut call = self.process.call(operation);
        let result = loop {
            if let Either::Left((result, _)) = select(&mut call, pin!(self.wait_for_records(u64::MAX))).await {
                break result;
            }
        };
        let Err(failure) = result else { return Ok(()) };
        self.note_failure(&failure);
        Err(failure.transaction_failure())
    }

    /// Waits after such a call for `micros`, and at least 1.
    async fn pause(&mut self, micros: u64) {
        let end = self.process.time() + micros;
        self.wait_for_records(self.process.time()).await;
        while self.process.time() < end {
            self.wait_for_records(end).await;
        }
    }

    /// Waits until the next record is due, but no longer than until `limit`, and queues the records that are due.
    async fn wait_for_records(&mut self, limit: u64) {
        let until = self.next_due.map_or(limit, |due| due.min(limit));
        let mut timer = self.process.rest(until.saturating_sub(self.process.time()).max(1));
        while let Some(((id, op), result)) = self.sends.next_before(&mut timer).await {
            self.on_produced(id, op, result);
        }
        self.process.with(|cx| {
            let (entries, next_due) = self.source.take_due(cx);
            self.next_due = next_due;
            for entry in entries {
                let id = cx.recorder.value();
                cx.shared.lab.entries.insert(id, entry);
                self.queued.push_back(id);
            }
        });
    }

    fn send_queued(&mut self) {
        let RecordSource { spec, topic, .. } = &*self.source;
        while let Some(id) = self.queued.pop_front() {
            let (key, partition) = self.process.shared(|shared| {
                let entry = &shared.lab.entries[&id];
                (ledger::key(id, entry.key), entry.partition.1)
            });
            let mut value = BytesMut::with_capacity(spec.size);
            value.put_u64(id);
            value.put_bytes(b'.', spec.size - 8);
            let record = Record { key: Some(key.into()), value: Some(value.freeze()), ..Record::default() };
            let Config { idempotent, acks, retries, .. } = spec.config;
            let may_repeat = !idempotent && retries > 0;
            let how = SendOptions { idempotent, acks, topic: &topic.name, partition, by_key: false, may_repeat };
            let op = self.process.history(|history| history.send(&how, &record, id));
            if spec.transactions.is_some() {
                self.transaction.insert(id, (op, None));
            }
            let operation = Operation::Produce { topic: topic.name.clone(), partition: Some(partition), record };
            self.sends.push((id, op), self.process.call(operation));
        }
    }

    fn on_produced(&mut self, id: u64, op: OpId, result: CallResult) {
        let result = match result {
            Ok(Outcome::Produced { offset, .. }) => SendResult::Acknowledged(offset.map(|offset| offset.0)),
            Ok(other) => panic!("unexpected outcome for a produce call: {other:?}"),
            Err(failure) => {
                self.note_failure(&failure);
                match failure {
                    Failure::Definite { .. } => SendResult::Failed,
                    Failure::Unknown { .. } => SendResult::Unknown,
                }
            }
        };
        // The end of a transaction decides for its records. It cannot commit if one of them has failed.
        if self.source.spec.transactions.is_none() {
            self.complete(id, op, result);
        } else if let SendResult::Acknowledged(offset) = result {
            self.transaction.entry(id).and_modify(|(_, known)| *known = offset);
        }
    }

    fn note_failure(&mut self, failure: &Failure) {
        self.last_failure = Some(failure.clone());
        self.process.shared(|shared| {
            if shared.lab.window.is_some() {
                let name = &self.source.spec.name;
                let note = || format!("The producer {name} gets an error: {failure}.");
                shared.lab.notes.entry(name.clone()).or_insert_with(note);
            }
        });
    }

    fn complete(&self, id: u64, op: OpId, result: SendResult) {
        let error = || self.last_failure.as_ref().map(Failure::to_string).unwrap_or_default();
        self.process.with(|cx| {
            match result {
                SendResult::Acknowledged(offset) => cx.recorder.sent(op, offset, self.source.spec.config.acks),
                SendResult::Failed => cx.recorder.end(op, history::Outcome::Failed { error: error() }),
                SendResult::Unknown | SendResult::Abandoned => {
                    cx.recorder.end(op, history::Outcome::Unknown { error: error() });
                }
            }
            if !matches!(result, SendResult::Acknowledged(_)) {
                cx.shared.lab.errors.insert(id, error());
            }
            cx.shared.lab.complete(id, cx.now, result);
        });
    }
}

#[derive(Clone, Copy)]
enum Ending {
    Committed,
    Aborted,
}
