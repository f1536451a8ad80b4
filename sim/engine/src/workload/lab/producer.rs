//! A producer that keeps its rate whatever the cluster does, so that an outage shows in every percentile that it
//! affects. It sends to the partitions of its topic in turn or by key, with or without transactions.

use std::collections::{BTreeMap, VecDeque};

use bytes::{BufMut, BytesMut};
use tidelog_client::{CallId, Client, Config, Failure, OffsetSpec, Operation, Outcome, Record, TransactionFailure};
use tidelog_properties::history::{self, OpId};
use tidelog_protocol::rng::Rng;

use super::RETRY_BACKOFF;
use super::keys::KeySource;
use crate::policy::NewRecord;
use crate::scenario::SECOND;
use crate::scenario::lab::clients::Producer;
use crate::scenario::lab::cluster::Topic;
use crate::workload::history::SendOptions;
use crate::workload::ledger::{self, Entry, SendResult};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

#[derive(Clone, Copy, Debug)]
enum Call {
    /// Looks up an offset, only to connect to a partition's leader before time starts.
    Connect,
    Produce(u64, OpId),
    Init,
    Begin,
    Commit,
    Abort,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// The producer has no transactions.
    Plain,
    /// It makes this call at this time.
    Due(Call, u64),
    /// It waits for a call other than `Produce`.
    Waiting,
    /// It has no open transaction.
    Idle,
    /// It commits the open transaction at this time.
    Open(u64),
}

#[derive(Debug)]
pub(super) struct RateProducer {
    /// The position of the producer in the lab file.
    index: usize,
    spec: Producer,
    topic: Topic,
    /// The delay of all records, in millionths of the time between two.
    phase: u64,
    keys: Option<KeySource>,
    /// Whether it has yet to start connecting to the leaders.
    must_connect: bool,
    is_bursting: bool,
    /// The position of the next record in the schedule.
    next: u64,
    /// Whether it must skip the records that were due while it was down.
    was_killed: bool,
    is_finished: bool,
    state: State,
    pending: PendingCalls<Call>,
    /// The records that wait for the next transaction, each with its partition.
    queued: VecDeque<(u64, i32)>,
    /// The records of the current transaction, each with its offset once that is known.
    transaction: BTreeMap<u64, (OpId, Option<i64>)>,
    last_failure: Option<Failure>,
}

impl RateProducer {
    pub(super) fn new(index: usize, spec: Producer, topic: Topic, must_connect: bool, rng: &mut Rng) -> Self {
        Self {
            index,
            phase: rng.below(SECOND / spec.schedule.rate) * spec.schedule.rate,
            keys: spec.keys.map(|keys| KeySource::new(keys, Rng::stream(spec.config.seed, &[super::STREAM_PROGRAM]))),
            must_connect,
            is_bursting: false,
            next: 0,
            was_killed: false,
            is_finished: false,
            state: if spec.transactions.is_some() { State::Due(Call::Init, 0) } else { State::Plain },
            pending: PendingCalls::default(),
            queued: VecDeque::new(),
            transaction: BTreeMap::new(),
            last_failure: None,
            spec,
            topic,
        }
    }

    /// Queues the records that are due, and returns when the next one is.
    fn queue_due_records(&mut self, cx: &mut WorkloadContext<'_>) -> Option<u64> {
        let (start, end) = cx.shared.lab.window?;
        let skips = std::mem::take(&mut self.was_killed);
        loop {
            let due = start + self.spec.schedule.due(self.next, self.phase);
            let has_sent_all = self.spec.records.is_some_and(|records| self.next >= records);
            if has_sent_all && !self.is_finished {
                self.note_missed_burst(cx);
            }
            self.is_finished = due >= end || has_sent_all;
            if self.is_finished || due > cx.now {
                return (!self.is_finished).then_some(due);
            }
            self.report_burst(due - start, cx);
            let key = self.keys.as_mut().map(KeySource::draw);
            let index = self.next_partition(key);
            self.next += 1;
            if !skips {
                let id = cx.recorder.value();
                let partition = (self.spec.topic, index);
                let entry = Entry { producer: self.index, partition, key, due, sent: cx.now, result: None, copies: 0 };
                cx.shared.lab.entries.insert(id, entry);
                self.queued.push_back((id, index));
            }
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
            cx.shared.lab.news.push(format!("{} {change} a burst, and sends {rate} records per second", self.label()));
        }
    }

    fn connect(&mut self, cx: &mut WorkloadContext<'_>) {
        for partition in 0..self.topic.partitions {
            let operation =
                Operation::ListOffsets { topic: self.topic.name.clone(), partition, at: OffsetSpec::Latest };
            self.pending.begin(Call::Connect, operation, cx);
        }
    }

    fn send_queued(&mut self, cx: &mut WorkloadContext<'_>) {
        while let Some((id, partition)) = self.queued.pop_front() {
            let mut value = BytesMut::with_capacity(self.spec.size);
            value.put_u64(id);
            value.put_bytes(b'.', self.spec.size - 8);
            let key = ledger::key(id, cx.shared.lab.entries[&id].key);
            let record = Record { key: Some(key.into()), value: Some(value.freeze()), ..Record::default() };
            let Config { idempotent, acks, retries, .. } = self.spec.config;
            let may_repeat = !idempotent && retries > 0;
            let how = SendOptions { idempotent, acks, topic: &self.topic.name, partition, by_key: false, may_repeat };
            let op = cx.recorder.send(&how, &record, id);
            if self.spec.transactions.is_some() {
                self.transaction.insert(id, (op, None));
            }
            let operation = Operation::Produce { topic: self.topic.name.clone(), partition: Some(partition), record };
            self.pending.begin(Call::Produce(id, op), operation, cx);
        }
    }

    fn begin(&mut self, call: Call, cx: &mut WorkloadContext<'_>) {
        let operation = match (call, &self.spec.transactions) {
            (Call::Init, Some(transactions)) => Operation::InitTransactions { config: transactions.config.clone() },
            (Call::Begin, _) => Operation::BeginTransaction,
            (Call::Commit, _) => Operation::CommitTransaction,
            (Call::Abort, _) => Operation::AbortTransaction,
            (Call::Init | Call::Connect | Call::Produce(..), _) => {
                unreachable!("{call:?} is not a step of a transaction")
            }
        };
        self.state = State::Waiting;
        self.pending.begin(call, operation, cx);
    }

    fn on_produced(&mut self, id: u64, op: OpId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let offset = match &result {
            Ok(Outcome::Produced { offset, .. }) => offset.map(|offset| offset.0),
            Ok(other) => panic!("unexpected outcome for a produce call: {other:?}"),
            Err(_) => None,
        };
        if self.spec.transactions.is_some() {
            // The end of the transaction decides. It cannot commit if this record has failed.
            self.transaction.entry(id).and_modify(|(_, known)| *known = offset);
            return;
        }
        let result = match result {
            Ok(_) => SendResult::Acknowledged(offset),
            Err(Failure::Definite { .. }) => SendResult::Failed,
            Err(Failure::Unknown { .. }) => SendResult::Unknown,
        };
        self.complete(id, op, result, cx);
    }

    fn complete(&self, id: u64, op: OpId, result: SendResult, cx: &mut WorkloadContext<'_>) {
        let error = || self.last_failure.as_ref().map(Failure::to_string).unwrap_or_default();
        match result {
            SendResult::Acknowledged(offset) => cx.recorder.sent(op, offset, self.spec.config.acks),
            SendResult::Failed => cx.recorder.end(op, history::Outcome::Failed { error: error() }),
            SendResult::Unknown | SendResult::Abandoned => {
                cx.recorder.end(op, history::Outcome::Unknown { error: error() });
            }
        }
        if self.last_failure.is_some() && !matches!(result, SendResult::Acknowledged(_)) {
            cx.shared.lab.errors.insert(id, error());
        }
        cx.shared.lab.complete(id, cx.now, result);
    }

    /// Handles the result of a call other than `Produce`.
    fn on_step(&mut self, call: Call, failure: Option<TransactionFailure>, cx: &mut WorkloadContext<'_>) {
        let commit_every = self.spec.transactions.as_ref().map_or(0, |it| it.commit_every);
        let retry_at = cx.now + RETRY_BACKOFF;
        self.state = match (call, failure) {
            (Call::Begin, None) => State::Open(cx.now + commit_every),
            (_, None) => State::Idle,
            (Call::Commit, Some(TransactionFailure::Abortable)) => State::Due(Call::Abort, cx.now),
            (Call::Commit | Call::Abort, Some(TransactionFailure::Unknown)) => State::Due(call, retry_at),
            (_, Some(_)) => State::Due(Call::Init, retry_at),
        };
        if matches!(self.state, State::Idle | State::Due(Call::Init, _)) {
            for (id, (op, offset)) in std::mem::take(&mut self.transaction) {
                let result = match (call, failure) {
                    (Call::Commit, None) => SendResult::Acknowledged(offset),
                    (Call::Abort, None) => SendResult::Failed,
                    _ => SendResult::Unknown,
                };
                self.complete(id, op, result, cx);
            }
        }
    }
}

impl Program for RateProducer {
    fn label(&self) -> String {
        format!("producer {}", self.spec.name)
    }

    fn config(&self) -> Config {
        self.spec.config.clone()
    }

    fn configure_client(&self, client: &mut Client) {
        client.set_retry_backoff_max(self.spec.retry_backoff_max);
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.queued.clear();
        self.transaction.clear();
        self.was_killed = true;
        if self.spec.transactions.is_some() {
            self.state = State::Due(Call::Init, 0);
        }
        config_for_incarnation(&self.spec.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if std::mem::take(&mut self.must_connect) {
            self.connect(cx);
        }
        let next_record = self.queue_due_records(cx);
        if matches!(self.state, State::Plain | State::Open(_)) {
            self.send_queued(cx);
        }
        let mut next_step = None;
        match self.state {
            State::Due(_, at) | State::Open(at) if at > cx.now => next_step = Some(at),
            State::Due(call, _) => self.begin(call, cx),
            State::Open(_) => self.begin(Call::Commit, cx),
            State::Idle if !self.queued.is_empty() => self.begin(Call::Begin, cx),
            State::Idle | State::Waiting | State::Plain => {}
        }
        cx.wake = next_record.into_iter().chain(next_step).min();
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        if let Err(failure) = &result {
            self.last_failure = Some(failure.clone());
            if cx.shared.lab.window.is_some() {
                let name = &self.spec.name;
                let note = || format!("The producer {name} gets an error: {failure}.");
                cx.shared.lab.notes.entry(name.clone()).or_insert_with(note);
            }
        }
        match self.pending.end(call) {
            Call::Connect => {}
            Call::Produce(id, op) => self.on_produced(id, op, result, cx),
            call => {
                self.on_step(call, result.err().map(|failure| failure.transaction_failure()), cx);
                cx.wake = Some(cx.now);
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.is_finished && self.ready() && self.queued.is_empty() && self.pending.is_idle()
    }

    fn ready(&self) -> bool {
        let is_connecting = self.must_connect || matches!(self.pending.first(), Some(Call::Connect));
        !is_connecting && matches!(self.state, State::Plain | State::Idle)
    }

    fn waiting_for(&self) -> String {
        let call = match self.pending.first() {
            Some(Call::Connect) => "the leaders of its partitions",
            Some(Call::Produce(..)) => "an acknowledgement",
            Some(Call::Commit | Call::Abort) => "the end of its transaction",
            Some(Call::Init | Call::Begin) | None => "its next transaction",
        };
        super::waiting_for(call, &self.label(), self.last_failure.as_ref())
    }
}
