//! Records the operations of all clients and their results, for the history checker.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{Consumed, Failure, Record};
use tidelog_properties::connect::ClusterCheckers;
use tidelog_properties::history::{Op, OpId, Outcome, Poll, Process, Seen, Send, Which};
use tidelog_properties::transactions::OpenTransactions;
use tidelog_properties::{DetailedViolation, Details, History, Rows, Stamp, Subject, Tables, Transactions};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::ErrorCode;

use crate::report::digest::Digest;
use crate::scenario::TableSpec;
use crate::workload::incarnations::{TopicIncarnations, label, number};
use crate::workload::row_trail::RowTrail;

/// Records the invocation and the completion of each operation.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    history: History,
    now: u64,
    process: Actor,
    values: u64,
    acked: u64,
    polled: u64,
    incarnations: TopicIncarnations,
    /// The topic incarnation that each consumer last read, by consumer, topic and partition.
    reading: BTreeMap<(u64, String, i32), TopicId>,
    /// The checker for compacted topics.
    tables: Tables,
    /// The Connect worker's events that are not in the timeline yet.
    connect_events: Vec<ConnectEvent>,
    /// The checker for Connect.
    rows: Rows,
    pub(crate) row_trail: RowTrail,
    cluster_rows: Rows,
    pub(crate) cluster_trail: RowTrail,
    workers: ClusterCheckers,
    transactions: Transactions,
    open_transactions: OpenTransactions,
    /// The violations that workloads have found themselves.
    reported: Vec<DetailedViolation>,
}

/// An event of a Connect worker or one of its tasks.
#[derive(Debug)]
pub(crate) struct ConnectEvent {
    /// Whether the event is a fault or a warning.
    pub(crate) is_failure: bool,
    pub(crate) text: String,
    /// The number in the worker's name, from 1. `None` for the standalone worker.
    pub(crate) worker: Option<u32>,
    /// The connectors and group members that the event is about.
    pub(crate) subjects: Vec<Subject>,
}

impl ConnectEvent {
    pub(crate) fn new(is_failure: bool, text: impl Into<String>) -> Self {
        Self { is_failure, text: text.into(), worker: None, subjects: Vec::new() }
    }

    /// Attributes the event to the distributed worker with this index, which counts from 0.
    pub(crate) fn on(mut self, index: usize) -> Self {
        self.worker = Some(index as u32 + 1);
        self
    }

    pub(crate) fn about(mut self, subject: Subject) -> Self {
        self.subjects.push(subject);
        self
    }
}

/// The client to which operations are currently attributed.
#[derive(Clone, Copy, Debug, Default)]
struct Actor(u64);

/// Hashes the parts of a record that consumers must receive unchanged.
pub(super) fn digest(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(String, Option<bytes::Bytes>)],
    timestamp: i64,
) -> u64 {
    let mut digest = Digest::default();
    let mut part = |bytes: Option<&[u8]>| match bytes {
        Some(bytes) => {
            digest.word(1);
            digest.bytes(bytes);
        }
        None => digest.word(0),
    };
    part(key);
    part(value);
    for (name, value) in headers {
        part(Some(name.as_bytes()));
        part(value.as_deref());
    }
    digest.word(timestamp as u64);
    digest.value()
}

fn hash(key: Option<&[u8]>) -> u64 {
    let mut digest = Digest::default();
    digest.bytes(key.unwrap_or_default());
    digest.value()
}

impl Recorder {
    /// Sets the time and the client of subsequent operations.
    pub(crate) fn at(&mut self, now: u64, process: u64) {
        self.now = now;
        self.process = Actor(process);
    }

    /// Returns the current time and client.
    pub(crate) fn stamp(&self) -> Stamp {
        Stamp::client(self.now, self.process.0)
    }

    /// Returns a new, unique record value.
    pub(crate) fn value(&mut self) -> u64 {
        self.values += 1;
        self.values
    }

    fn invoke(&mut self, op: Op) -> OpId {
        self.history.invoke(Process(self.process.0), self.now, op)
    }

    /// Sets the names of the topics that are deleted and recreated.
    pub(crate) fn set_recreated_topics(&mut self, names: BTreeSet<String>) {
        self.incarnations = TopicIncarnations::new(names);
    }

    /// Returns the tracker of which topic incarnation received each record.
    pub(crate) fn incarnations(&mut self) -> &mut TopicIncarnations {
        &mut self.incarnations
    }

    /// Labels the creation of a recreated topic with the id of the new incarnation.
    pub(crate) fn topic_created(&mut self, id: OpId, name: &str, topic: TopicId) {
        self.history.relabel(id, &label(name, topic));
    }

    /// Reports a violation that a workload has found itself. Only the first of each rule is kept.
    pub(crate) fn report(&mut self, violation: DetailedViolation) {
        if self.reported.iter().all(|earlier| earlier.kind != violation.kind) {
            self.reported.push(violation);
        }
    }

    /// Returns the checker for compacted topics.
    pub(crate) fn tables(&mut self) -> &mut Tables {
        self.tables.at(self.stamp());
        &mut self.tables
    }

    /// Records an event of the Connect worker or one of its tasks, for the timeline.
    pub(crate) fn connect_event(&mut self, event: ConnectEvent) {
        self.connect_events.push(event);
    }

    pub(crate) fn take_connect_events(&mut self) -> Vec<ConnectEvent> {
        std::mem::take(&mut self.connect_events)
    }

    /// Returns the checker for Connect.
    pub(crate) fn rows(&mut self) -> &mut Rows {
        self.rows.at(self.stamp());
        &mut self.rows
    }

    /// Like [`Recorder::rows`], for the cluster of Connect workers.
    pub(crate) fn cluster_rows(&mut self) -> &mut Rows {
        self.cluster_rows.at(self.stamp());
        &mut self.cluster_rows
    }

    /// Adds to the details of a violation where the first row that the sink lacks was skipped.
    pub(crate) fn explain_lost_row(&self, details: Details) -> Details {
        if let Some(row) = self.cluster_rows.first_lost() {
            return self.cluster_trail.explain(row, details);
        }
        match self.rows.first_lost().or(self.row_trail.awaited.as_deref()) {
            Some(line) => self.row_trail.explain(line, details),
            None => details,
        }
    }

    /// Checks a committed row that a task read from a source partition at the time `read_at`.
    pub(crate) fn row_committed(&mut self, row: &[u8], partition: u64, read_at: u64) {
        self.cluster_rows.at(self.stamp());
        self.cluster_rows.committed_from(row, read_at, |reads, details| {
            self.workers.offsets.explain_reread(partition, reads, details)
        });
    }

    /// Returns the checkers for a cluster of Connect workers.
    pub(crate) fn workers(&mut self) -> &mut ClusterCheckers {
        &mut self.workers
    }

    /// Returns the checker for transactions, set to the time `now`.
    pub(crate) fn transactions(&mut self, now: u64) -> &mut Transactions {
        self.transactions.at(Stamp::client(now, self.process.0));
        &mut self.transactions
    }

    /// Returns the checker for hanging transactions.
    pub(crate) fn open_transactions(&mut self) -> &mut OpenTransactions {
        &mut self.open_transactions
    }

    /// Records the invocation of an operation other than a send or a poll.
    pub(crate) fn begin(&mut self, op: Op) -> OpId {
        self.invoke(op)
    }

    /// Records the completion of an operation.
    pub(crate) fn end(&mut self, id: OpId, outcome: Outcome) {
        self.history.complete(id, self.now, outcome);
    }

    /// Records the failure of an operation.
    pub(crate) fn fail(&mut self, id: OpId, failure: &Failure) {
        self.end(
            id,
            match failure {
                Failure::Definite { error, message } => {
                    Outcome::Failed { error: format!("{} {message}", error.name()) }
                }
                Failure::Unknown { why } => Outcome::Unknown { error: why.clone() },
            },
        );
    }

    /// Records the failure of a poll for one of its partitions. An out-of-range error is attributed only to the
    /// partition that it names.
    pub(crate) fn fail_poll(&mut self, id: OpId, failure: &Failure) {
        let affected = match (self.history.record(id).map(|record| &record.op), failure) {
            (Some(Op::Poll(poll)), Failure::Definite { error: ErrorCode::OffsetOutOfRange, message }) => {
                message.contains(&format!("of {}-{} is", poll.topic, poll.partition))
            }
            (_, Failure::Definite { .. } | Failure::Unknown { .. }) => true,
        };
        if affected {
            self.fail(id, failure);
        } else {
            self.end(id, Outcome::Failed { error: "another partition of the poll failed".to_owned() });
        }
    }

    /// Records that a record was passed to the Kafka client.
    pub(crate) fn send(&mut self, how: &SendOptions<'_>, record: &Record, value: u64) -> OpId {
        let timestamp = record.timestamp.map_or(0, |timestamp| timestamp.0);
        let id = self.invoke(Op::Send(Send {
            producer: self.process.0,
            session: if how.acks == 0 { value } else { 0 },
            idempotent: how.idempotent,
            acks: how.acks as i8,
            topic: how.topic.to_owned(),
            partition: how.partition,
            value,
            key_hash: how.by_key.then(|| hash(record.key.as_deref())),
            digest: digest(record.key.as_deref(), record.value.as_deref(), &record.headers, timestamp),
        }));
        if how.may_repeat {
            // The client does not report retries, so assume one for every record that may be duplicated.
            self.history.retry(id, self.now);
        }
        id
    }

    /// Asserts that a record was acknowledged by the expected partition.
    pub(crate) fn assert_partition(&mut self, id: OpId, partition: i32) {
        if let Some(Op::Send(send)) = self.history.record(id).map(|record| &record.op) {
            assert_eq!(send.partition, partition, "the client must choose the same partition as Kafka's Java client");
        }
    }

    /// Records the acknowledgement of a record.
    pub(crate) fn sent(&mut self, id: OpId, offset: Option<i64>, acks: i16) {
        if acks != 0 {
            self.acked += 1;
        }
        let sent = self.history.record(id).map(|record| &record.op);
        if let Some(Op::Send(Send { topic, value, .. })) = sent
            && self.incarnations.is_recreated(topic)
            && let Some(incarnation) = self.incarnations.of(*value)
        {
            let label = label(topic, incarnation);
            self.history.relabel(id, &label);
        }
        self.end(id, Outcome::Sent { offset });
    }

    /// Records the invocation of a poll of one partition.
    pub(crate) fn poll(&mut self, topic: &str, partition: i32, from_offset: i64, is_final: bool) -> OpId {
        let consumer = self.process.0;
        self.invoke(Op::Poll(Poll { consumer, topic: topic.to_owned(), partition, from_offset, is_final }))
    }

    /// Records the result of a poll of one partition.
    ///
    /// For a recreated topic, the poll is attributed to the incarnation that returned the records. An empty result does
    /// not identify one, and is ignored.
    pub(crate) fn polled<'a>(&mut self, id: OpId, records: impl Iterator<Item = &'a Consumed>, next: i64) {
        let records: Vec<&Consumed> = records.collect();
        let invoked = self.history.record(id).map(|record| &record.op);
        let mut id = id;
        if let Some(Op::Poll(poll)) = invoked
            && self.incarnations.is_recreated(&poll.topic)
        {
            let mut poll = poll.clone();
            let Some(incarnation) = records.first().map(|record| record.topic_id).filter(|id| *id != TopicId::ZERO)
            else {
                return;
            };
            assert!(
                records.iter().all(|record| record.topic_id == incarnation),
                "all records of one poll must come from one topic incarnation"
            );
            let key = (poll.consumer, poll.topic.clone(), poll.partition);
            poll.topic = label(&poll.topic, incarnation);
            if self.reading.insert(key, incarnation) != Some(incarnation) {
                let (consumer, topic, partition) = (poll.consumer, poll.topic.clone(), poll.partition);
                let assign = self.invoke(Op::Assign { consumer, topic, partition });
                self.end(assign, Outcome::Done);
            }
            id = self.invoke(Op::Poll(poll));
        }
        let records: Vec<Seen> = records
            .into_iter()
            .map(|record| Seen {
                offset: record.offset.0,
                value: number(record.value.as_deref()),
                digest: digest(record.key.as_deref(), record.value.as_deref(), &record.headers, record.timestamp.0),
                timestamp: record.timestamp.0,
            })
            .collect();
        self.polled += records.len() as u64;
        self.end(id, Outcome::Polled { records, next });
    }

    /// Records that the consumer was assigned a partition.
    pub(crate) fn assigned(&mut self, topic: &str, partition: i32) {
        let consumer = self.process.0;
        self.reading.remove(&(consumer, topic.to_owned(), partition));
        let id = self.invoke(Op::Assign { consumer, topic: topic.to_owned(), partition });
        self.end(id, Outcome::Done);
    }

    /// Records a seek. `offset` is negative if the broker resolved the position.
    pub(crate) fn seeked(&mut self, topic: &str, partition: i32, offset: i64) {
        let consumer = self.process.0;
        self.reading.remove(&(consumer, topic.to_owned(), partition));
        let id = self.invoke(Op::Seek { consumer, topic: topic.to_owned(), partition, offset });
        self.end(id, Outcome::Done);
    }

    /// Records the invocation of a ListOffsets call.
    pub(crate) fn offsets(&mut self, topic: &str, partition: i32, which: Which) -> OpId {
        self.invoke(Op::Offsets { topic: topic.to_owned(), partition, which })
    }

    /// Checks the history, the compacted topics, the Connect output and the transactions, and returns all violations.
    pub(crate) fn check(&self) -> Vec<DetailedViolation> {
        let mut tables = self.tables.detailed_violations();
        tables
            .iter_mut()
            .for_each(|it| it.details.subjects.insert(0, Subject::Partition(TableSpec::TOPIC.to_owned(), 0)));
        [
            tidelog_properties::check_history_detailed(&self.history),
            tables,
            self.reported.clone(),
            self.workers.violations(),
            self.rows.detailed_violations(),
            self.cluster_rows.detailed_violations(),
            self.open_transactions.violations(),
            self.transactions.detailed_violations(),
        ]
        .concat()
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// Returns the number of records acknowledged so far.
    pub(crate) fn acked(&self) -> u64 {
        self.acked
    }

    /// Counts records that were read outside the history.
    pub(crate) fn reads(&mut self, records: usize) {
        self.polled += records as u64;
    }

    /// Returns the number of records read so far.
    pub(crate) fn records_polled(&self) -> u64 {
        self.polled
    }
}

/// The parameters of a send.
#[derive(Debug)]
pub(crate) struct SendOptions<'a> {
    pub(crate) idempotent: bool,
    pub(crate) acks: i16,
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    /// Whether the key selects the partition.
    pub(crate) by_key: bool,
    /// Whether the client may retry the record in a way that the broker cannot deduplicate.
    pub(crate) may_repeat: bool,
}
