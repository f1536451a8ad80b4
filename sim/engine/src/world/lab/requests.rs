//! Keeps the requests that the [witness](super::witness) of a failure needs: each attempt to produce a record of the
//! file, each commit of an offset, and the records that the application has fetched.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidelog_properties::Subject;
use tidelog_protocol::id::{ConnId, NodeId, RequestId, TopicId};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::{AcknowledgementBatch, FetchResponse, ProduceRequest, ShareFetchTopic};
use tidelog_protocol::kafka::{Request, RequestBody, Response, ResponseBody};

use crate::workload::incarnations::number;
use crate::world::runtime::Runtime;

/// The types of acknowledgement after which a record of a share group is still to be processed (KIP-932, KIP-1222).
const RELEASE: i8 = 2;
const RENEW: i8 = 4;

/// A request at the time at which it arrives, or at which its response leaves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exchange {
    pub(super) at: u64,
    pub(super) client: u32,
    pub(super) request: (NodeId, ConnId, RequestId),
}

/// One batch of one of the file's producers.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) exchange: Exchange,
    partition: i32,
    /// The numbers of its records.
    pub(super) records: Vec<u64>,
    /// When the broker responded, with the offset of the first record or an error code.
    pub(super) response: Option<(u64, Result<i64, i16>)>,
}

/// A commit of one offset. That of a transaction has the time of the transaction's end.
#[derive(Clone, Debug)]
pub(super) struct Commit {
    pub(super) exchange: Exchange,
    pub(super) scope: Scope,
    pub(super) partition: Subject,
    pub(super) offset: i64,
    pub(super) is_rejected: bool,
}

/// The records before its offset that a commit covers.
#[derive(Clone, Debug)]
pub(super) enum Scope {
    /// All of them, for this consumer group.
    Group(String),
    /// Those from this offset on, which a member of a share group has acknowledged.
    Acknowledged(i64),
}

impl Commit {
    pub(super) fn is_of(&self, group: &str) -> bool {
        matches!(&self.scope, Scope::Group(own) if own == group)
    }
}

/// The offsets of one partition in a response to the application.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) exchange: Exchange,
    pub(super) partition: Subject,
    pub(super) offsets: Range<i64>,
}

/// A request without a response, with the positions of its attempts and of its commits.
#[derive(Debug)]
struct Pending {
    exchange: Exchange,
    attempts: Range<usize>,
    commits: Range<usize>,
    /// The transactional id of an EndTxn request.
    transaction: Option<String>,
}

/// The attempts, commits and fetches of a run, each in the order of time.
#[derive(Debug, Default)]
pub(in crate::world) struct RequestLog {
    pub(super) attempts: Vec<Attempt>,
    pub(super) commits: Vec<Commit>,
    pub(super) fetches: Vec<Fetched>,
    /// The clients that have joined each consumer group.
    pub(super) members: BTreeSet<(u32, String)>,
    /// The commits of the open transactions, each with its transactional id.
    staged: Vec<(String, Commit)>,
    /// The offset from which each client last fetched a partition. The first batch of a response can start earlier.
    positions: BTreeMap<(u32, Subject), i64>,
    pending: Vec<Pending>,
}

/// Names a partition. Newer requests give only the topic's id.
fn partition(rt: &Runtime, topic: &str, id: TopicId, index: i32) -> Subject {
    let topic = if topic.is_empty() { rt.partition_names.topic(id).unwrap_or("unknown") } else { topic };
    Subject::Partition(topic.to_owned(), index)
}

impl RequestLog {
    pub(super) fn on_request(&mut self, rt: &Runtime, exchange: Exchange, is_application: bool, request: &Request) {
        let client = exchange.client;
        let first_attempt = self.attempts.len();
        let first_commit = self.commits.len();
        match &request.body {
            RequestBody::Produce(produce) if !is_application => {
                self.add_attempts(exchange, produce, request);
                if produce.acks == 0 {
                    return;
                }
            }
            RequestBody::Fetch(fetch) if is_application => {
                for topic in &fetch.topics {
                    for it in &topic.partitions {
                        let partition = partition(rt, &topic.topic, topic.topic_id, it.partition);
                        self.positions.insert((client, partition), it.fetch_offset);
                    }
                }
            }
            RequestBody::JoinGroup(join) => drop(self.members.insert((client, join.group_id.clone()))),
            RequestBody::ConsumerGroupHeartbeat(it) => drop(self.members.insert((client, it.group_id.clone()))),
            RequestBody::ShareFetch(it) if is_application => self.add_acknowledgements(rt, exchange, &it.topics),
            RequestBody::ShareAcknowledge(it) if is_application => self.add_acknowledgements(rt, exchange, &it.topics),
            other => self.add_commits(rt, exchange, other),
        }
        // A broker that restarts numbers its connections anew.
        self.pending.retain(|it| it.exchange.request != exchange.request);
        let attempts = first_attempt..self.attempts.len();
        let commits = first_commit..self.commits.len();
        let fetches = is_application && matches!(request.body, RequestBody::Fetch(_) | RequestBody::ShareFetch(_));
        if fetches || !attempts.is_empty() || !commits.is_empty() {
            let transaction = match &request.body {
                RequestBody::EndTxn(end) => Some(end.transactional_id.clone()),
                _ => None,
            };
            self.pending.push(Pending { exchange, attempts, commits, transaction });
        }
    }

    fn add_attempts(&mut self, exchange: Exchange, produce: &ProduceRequest, request: &Request) {
        let mut batches = request.batches.iter();
        for topic in &produce.topic_data {
            for data in &topic.partition_data {
                let Some(Ok(batch)) = batches.next() else { continue };
                let Some(Ok(batch)) = views(batch.bytes(), Check::Header).next() else { continue };
                let mut records = Vec::new();
                for record in batch.records().unwrap_or_default() {
                    records.push(number(record.value.as_deref()).unwrap_or_default());
                }
                self.attempts.push(Attempt { exchange, partition: data.index, records, response: None });
            }
        }
    }

    fn add_commits(&mut self, rt: &Runtime, exchange: Exchange, request: &RequestBody) {
        let commit = |group: &String, partition, offset| Commit {
            exchange,
            scope: Scope::Group(group.clone()),
            partition,
            offset,
            is_rejected: false,
        };
        match request {
            RequestBody::OffsetCommit(request) => {
                for topic in &request.topics {
                    for it in &topic.partitions {
                        let partition = partition(rt, &topic.name, topic.topic_id, it.partition_index);
                        self.commits.push(commit(&request.group_id, partition, it.committed_offset));
                    }
                }
            }
            RequestBody::TxnOffsetCommit(request) => {
                for topic in &request.topics {
                    for it in &topic.partitions {
                        let partition = partition(rt, &topic.name, topic.topic_id, it.partition_index);
                        let commit = commit(&request.group_id, partition, it.committed_offset);
                        self.staged.push((request.transactional_id.clone(), commit));
                    }
                }
            }
            // The commits stay staged until the response, because the producer repeats a request that fails.
            RequestBody::EndTxn(end) if end.committed => {
                for (id, staged) in &self.staged {
                    if *id == end.transactional_id {
                        self.commits.push(Commit { exchange, ..staged.clone() });
                    }
                }
            }
            RequestBody::EndTxn(end) => self.unstage(Some(&end.transactional_id)),
            RequestBody::InitProducerId(init) => self.unstage(init.transactional_id.as_deref()),
            _ => {}
        }
    }

    fn unstage(&mut self, transaction: Option<&str>) {
        self.staged.retain(|(id, _)| Some(id.as_str()) != transaction);
    }

    fn add_acknowledgements(&mut self, rt: &Runtime, exchange: Exchange, topics: &[ShareFetchTopic]) {
        for topic in topics {
            for it in &topic.partitions {
                for batch in &it.acknowledgement_batches {
                    self.add_acknowledged(exchange, &partition(rt, "", topic.topic_id, it.partition_index), batch);
                }
            }
        }
    }

    fn add_acknowledged(&mut self, exchange: Exchange, partition: &Subject, batch: &AcknowledgementBatch) {
        for (first, kind) in (batch.first_offset..=batch.last_offset).zip(&batch.acknowledge_types) {
            if matches!(*kind, RELEASE | RENEW) {
                continue;
            }
            // A single type applies to the whole batch.
            let last = if batch.acknowledge_types.len() == 1 { batch.last_offset } else { first };
            self.commits.push(Commit {
                exchange,
                scope: Scope::Acknowledged(first),
                partition: partition.clone(),
                offset: last.saturating_add(1),
                is_rejected: false,
            });
        }
    }

    /// Notes the response that leaves a broker. `is_connected` says whether the client still has its connection.
    pub(in crate::world) fn on_response(
        &mut self,
        rt: &Runtime,
        request: (NodeId, ConnId, RequestId),
        response: &Response,
        is_connected: bool,
    ) {
        let Some(position) = self.pending.iter().position(|it| it.exchange.request == request) else { return };
        let pending = self.pending.swap_remove(position);
        let mut is_rejected = false;
        response.for_each_error(|_| is_rejected = true);
        for commit in &mut self.commits[pending.commits] {
            commit.is_rejected = is_rejected;
        }
        if !is_rejected {
            self.unstage(pending.transaction.as_deref());
        }
        let exchange = Exchange { at: rt.now, ..pending.exchange };
        match &response.body {
            ResponseBody::Produce(produce) => {
                // A producer of the file has only one topic.
                let Some(topic) = produce.responses.first() else { return };
                for attempt in &mut self.attempts[pending.attempts] {
                    if let Some(it) = topic.partition_responses.iter().find(|it| it.index == attempt.partition) {
                        let result = if it.error_code == 0 { Ok(it.base_offset) } else { Err(it.error_code) };
                        attempt.response = Some((rt.now, result));
                    }
                }
            }
            ResponseBody::Fetch(fetch) if is_connected => self.add_fetched(rt, exchange, fetch),
            ResponseBody::ShareFetch(fetch) if is_connected => {
                for topic in &fetch.responses {
                    for it in &topic.partitions {
                        for acquired in &it.acquired_records {
                            let partition = partition(rt, "", topic.topic_id, it.partition_index);
                            let offsets = acquired.first_offset..acquired.last_offset + 1;
                            self.fetches.push(Fetched { exchange, partition, offsets });
                        }
                    }
                }
            }
            _ => {}
        }
    }

    fn add_fetched(&mut self, rt: &Runtime, exchange: Exchange, fetch: &FetchResponse) {
        for topic in &fetch.responses {
            for it in &topic.partitions {
                let Some(records) = &it.records else { continue };
                let mut offsets = i64::MAX..i64::MAX;
                for batch in views(records.to_bytes(), Check::Header).map_while(Result::ok) {
                    if !batch.header().is_control() {
                        offsets = offsets.start.min(batch.base_offset().0)..batch.last_offset().0 + 1;
                    }
                }
                let key = (exchange.client, partition(rt, &topic.topic, topic.topic_id, it.partition_index));
                offsets.start = offsets.start.max(self.positions.get(&key).copied().unwrap_or(0));
                if !offsets.is_empty() {
                    self.fetches.push(Fetched { exchange, partition: key.1, offsets });
                }
            }
        }
    }
}
