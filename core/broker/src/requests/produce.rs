//! Produce: validates each batch, proposes it, and responds once the leader has applied it in the same term.
//!
//! `acks=1` waits for a majority, so it is as durable as `acks=all`. In addition, `acks=all` waits until
//! `min.insync.replicas` voters hold the batch. `acks=0` gets no response, and a failure closes the connection.

use std::collections::BTreeSet;

use super::connections::Reply;
use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::record_validation::{self, RejectedRecords};
use super::sequence_gaps::{Behind, Sequence};
use super::view::View;
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::TopicKind;
use crate::controller::names;
use crate::id::{Index, Offset, RaftGroupId, TopicId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::kafka::messages::{PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse};
use crate::mutants::Mutant;
use crate::partition::state_machine::AppendInfo;
use crate::time::{Instant, Timestamp};

const ACKS_NONE: i16 = 0;
const ACKS_LEADER: i16 = 1;
const ACKS_ALL: i16 = -1;

/// The first Produce version that identifies topics by id (KIP-516).
const IDS_FROM: i16 = 13;

/// The state of one batch.
#[derive(Clone, Debug)]
enum Slot {
    /// Proposed but not yet applied. If set, `gap_error` replaces an OUT_OF_ORDER_SEQUENCE_NUMBER result.
    Proposed {
        group: RaftGroupId,
        sequence: Option<Sequence>,
        gap_error: Option<ErrorCode>,
    },
    /// Applied, but fewer than `needed` replicas are known to hold it.
    AwaitingReplicas {
        group: RaftGroupId,
        index: Index,
        needed: usize,
        placed: AppendInfo,
    },
    Done(Result<AppendInfo, ErrorCode>),
    /// Rejected because of invalid records.
    Rejected(RejectedRecords),
}

impl Slot {
    fn is_open(&self) -> bool {
        match self {
            Self::Proposed { .. } | Self::AwaitingReplicas { .. } => true,
            Self::Done(_) | Self::Rejected(_) => false,
        }
    }
}

impl Slot {
    /// Completes the batch if enough replicas hold it. Returns whether it must be checked again later.
    fn count_replicas(&mut self, cx: &Cx<'_>) -> bool {
        let Self::AwaitingReplicas { group, index, needed, placed } = *self else { return false };
        match cx.view.partition(group) {
            // An applied entry is already on a majority, so only a larger requirement needs counting.
            Ok(partition) if partition.leading => {
                let quorum = partition.voters / 2 + 1;
                if needed > quorum && cx.view.replicas_holding(group, index) < needed {
                    if cx.planted(Mutant::BelowMinIsrForgotten) {
                        return false;
                    }
                    return true;
                }
                *self = Self::Done(Ok(placed));
            }
            // Leadership moved or the topic was deleted, but the batch had already been appended.
            Ok(_) | Err(_) => *self = Self::Done(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
        }
        false
    }
}

/// One batch of a request.
#[derive(Debug)]
struct Part {
    /// Zero if the request identifies topics by name.
    id: TopicId,
    topic: String,
    partition: i32,
    slot: Slot,
}

/// A pending request.
#[derive(Debug)]
struct Produce {
    caller: Caller,
    acks: i16,
    /// In request order.
    parts: Vec<Part>,
    /// The number of unfinished parts.
    open: usize,
}

impl Produce {
    fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(slot, part): (usize, &Part)| match part.slot {
            Slot::Proposed { group, .. } => Some(Wait::Group(Waiter::new(Kind::Produce, key, slot), group)),
            Slot::AwaitingReplicas { .. } => Some(Wait::Replicas),
            Slot::Done(_) | Slot::Rejected(_) => None,
        };
        self.parts.iter().enumerate().filter_map(wait).collect()
    }
}

/// The handler for Produce.
#[derive(Debug, Default)]
pub(super) struct Produces {
    requests: Table<Produce>,
    /// The requests with a batch that is waiting for more replicas than a majority.
    awaiting_replicas: BTreeSet<Key>,
}

impl Produces {
    pub(super) fn start(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: ProduceRequest,
        batches: Vec<Result<Batch, ErrorCode>>,
    ) {
        let acks = request.acks;
        let mut rejected = match acks {
            ACKS_NONE | ACKS_LEADER | ACKS_ALL => None,
            _ if cx.planted(Mutant::AnyAcksTaken) => None,
            _ => Some(ErrorCode::InvalidRequiredAcks),
        };
        if request.transactional_id.is_some() {
            rejected = Some(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        let mut batches = batches.into_iter();
        let mut produce = Produce { caller, acks, parts: Vec::new(), open: 0 };
        for mut topic in request.topic_data {
            let mut rejected = rejected;
            if produce.caller.header.api_version >= IDS_FROM {
                let known = cx.view.image().and_then(|image| image.topic(topic.topic_id));
                topic.name = known.map(|topic| topic.name.clone()).unwrap_or_default();
                rejected = rejected.or(known.is_none().then_some(ErrorCode::UnknownTopicId));
            }
            for partition in topic.partition_data {
                let batch = batches.next().unwrap_or(Err(ErrorCode::InvalidRequest));
                let waiter = Waiter::new(Kind::Produce, key, produce.parts.len());
                let slot = produce.propose_batch(cx, waiter, (&topic.name, partition.index), batch, rejected);
                produce.open += usize::from(slot.is_open());
                let (id, topic) = (topic.topic_id, topic.name.clone());
                produce.parts.push(Part { id, topic, partition: partition.index, slot });
            }
        }
        let deadline = cx.deadline(request.timeout_ms);
        self.requests.insert(key, produce, deadline);
        self.finish_if_complete(cx, key);
    }

    pub(super) fn awaits_replicas(&self) -> bool {
        !self.awaiting_replicas.is_empty()
    }

    /// Rechecks the batches that are waiting for more replicas.
    pub(super) fn replication_advanced(&mut self, cx: &mut Cx<'_>) {
        for key in std::mem::take(&mut self.awaiting_replicas) {
            let Some(produce) = self.requests.get_mut(key) else { continue };
            for part in produce.parts.iter_mut().filter(|part| matches!(part.slot, Slot::AwaitingReplicas { .. })) {
                if part.slot.count_replicas(cx) {
                    self.awaiting_replicas.insert(key);
                }
                produce.open -= usize::from(!part.slot.is_open());
            }
            self.finish_if_complete(cx, key);
        }
    }

    fn finish_if_complete(&mut self, cx: &mut Cx<'_>, key: Key) {
        if self.requests.get(key).is_some_and(|produce| produce.open == 0) {
            self.finish(cx, key);
        }
    }

    fn finish(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(produce) = self.requests.remove(key) {
            produce.respond(cx);
        }
    }
}

impl Handler for Produces {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let Outcome::Applied { index, result } = outcome else { return };
        let Some(produce) = self.requests.get_mut(waiter.key) else { return };
        let (conn, acks) = (produce.caller.conn, produce.acks);
        let Some(Part { topic, partition, slot, .. }) = produce.parts.get_mut(waiter.index()) else { return };
        let Slot::Proposed { group, sequence, gap_error } = *slot else { return };
        let gap_error = if cx.planted(Mutant::RefusalsForgotten) { None } else { gap_error };
        let result = match result {
            Err(ErrorCode::OutOfOrderSequenceNumber) => Err(gap_error.unwrap_or(ErrorCode::OutOfOrderSequenceNumber)),
            result => result,
        };
        if let (Err(error), Some(sequence)) = (&result, sequence) {
            cx.connections.rejected(conn, (topic.as_str(), *partition), sequence, *error);
        }
        *slot = match result {
            Ok(placed) if placed.duplicate && cx.planted(Mutant::DuplicateSkipsMinIsr) => Slot::Done(Ok(placed)),
            Ok(placed) if acks == ACKS_ALL => {
                let needed = cx.view.partition(group).map_or(0, |partition| partition.config.min_insync_replicas);
                Slot::AwaitingReplicas { group, index, needed: usize::try_from(needed).unwrap_or(0), placed }
            }
            result => Slot::Done(result),
        };
        if slot.count_replicas(cx) {
            self.awaiting_replicas.insert(waiter.key);
        }
        produce.open -= usize::from(!slot.is_open());
        self.finish_if_complete(cx, waiter.key);
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    /// Fails the unfinished batches and responds. A proposed batch may still be applied afterwards.
    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(produce) = self.requests.get_mut(key) else { return };
        let conn = produce.caller.conn;
        for Part { topic, partition, slot, .. } in &mut produce.parts {
            match slot {
                Slot::Proposed { sequence, .. } => {
                    if let Some(sequence) = *sequence {
                        let topic_partition = (topic.as_str(), *partition);
                        cx.connections.rejected(conn, topic_partition, sequence, ErrorCode::RequestTimedOut);
                    }
                    *slot = Slot::Done(Err(ErrorCode::RequestTimedOut));
                }
                Slot::AwaitingReplicas { .. } => *slot = Slot::Done(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
                Slot::Done(_) | Slot::Rejected(_) => {}
            }
        }
        self.finish(cx, key);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, Produce::waits, all);
    }

    fn check(&self) {
        let waits = |(key, produce): (Key, &Produce)| produce.waits(key).contains(&Wait::Replicas).then_some(key);
        let untracked = self.requests.iter().filter_map(waits).find(|key| !self.awaiting_replicas.contains(key));
        assert_eq!(untracked, None, "a request that waits for replicas must be in awaiting_replicas");
    }
}

impl Produce {
    /// Proposes a batch if it is valid, and rejects it otherwise.
    fn propose_batch(
        &self,
        cx: &mut Cx<'_>,
        waiter: Waiter,
        topic_partition: (&str, i32),
        batch: Result<Batch, ErrorCode>,
        rejected: Option<ErrorCode>,
    ) -> Slot {
        let conn = self.caller.conn;
        let sequence = batch.as_ref().ok().and_then(|batch| Sequence::of(waiter.key, batch));
        let behind = sequence.and_then(|sequence| cx.connections.on_batch(conn, topic_partition, sequence));
        let checked = match rejected {
            Some(error) => Err(error),
            None => batch.and_then(|batch| self.validate_batch(cx.view, topic_partition, batch)),
        };
        let checked = checked.and_then(|(group, batch)| {
            let early = sequence.filter(|_| behind.is_some() && cx.view.accepts_any_sequence(group, &batch));
            match early.and_then(|sequence| cx.connections.retry_error(conn, topic_partition, sequence)) {
                Some(error) => Err(error),
                None => Ok((group, batch)),
            }
        });
        match checked {
            Ok((group, batch)) => match validate_records(cx, group, topic_partition, &batch) {
                Ok(()) => {
                    cx.actions.push(Action::Propose { group, waiter, batch });
                    Slot::Proposed { group, sequence, gap_error: behind.and_then(Behind::gap_error) }
                }
                Err(rejected) => Slot::Rejected(rejected),
            },
            Err(error) => {
                if let Some(sequence) = sequence.filter(|_| names::validate(topic_partition.0).is_ok()) {
                    cx.connections.rejected(conn, topic_partition, sequence, error);
                }
                Slot::Done(Err(error))
            }
        }
    }

    /// Checks that the partition can accept the batch now.
    fn validate_batch(
        &self,
        view: &dyn View,
        (topic, partition): (&str, i32),
        batch: Batch,
    ) -> Result<(RaftGroupId, Batch), ErrorCode> {
        let group = view.group_of(topic, partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let known = view.image().and_then(|image| image.topic_named(topic));
        if known.is_some_and(|topic| topic.kind != TopicKind::Records) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let partition = view.partition(group)?;
        partition.serving_term?;
        let config = partition.config;
        if batch.len() > usize::try_from(config.max_message_bytes).unwrap_or(0) {
            return Err(ErrorCode::MessageTooLarge);
        }
        if batch.is_transactional() {
            return Err(ErrorCode::InvalidTxnState);
        }
        let needed = usize::try_from(config.min_insync_replicas).unwrap_or(usize::MAX);
        if self.acks == ACKS_ALL && needed > partition.voters {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        if partition.full {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok((group, batch))
    }

    fn respond(self, cx: &mut Cx<'_>) {
        let Self { caller, acks, parts, .. } = self;
        if acks == ACKS_NONE {
            let failed = parts.iter().find_map(|Part { topic, partition, slot, .. }| {
                let error = match slot {
                    Slot::Done(Err(error)) => error,
                    Slot::Rejected(rejected) => &rejected.error,
                    Slot::Done(Ok(_)) | Slot::Proposed { .. } | Slot::AwaitingReplicas { .. } => return None,
                };
                Some(format!("a produce request to {topic}-{partition} with acks=0 failed: {error}"))
            });
            let reply = failed.map_or(Reply::NoResponse, Reply::Close);
            return cx.connections.reply(caller.conn, caller.id, reply, cx.out);
        }
        let mut response = ProduceResponse::default();
        for Part { id, topic, partition, slot } in parts {
            let result = match slot {
                Slot::Done(Ok(placed)) => success_response(cx, partition, &placed),
                Slot::Done(Err(error)) => PartitionProduceResponse {
                    index: partition,
                    error_code: error.code(),
                    base_offset: Offset(-1).0,
                    log_append_time_ms: Timestamp(-1).0,
                    log_start_offset: -1,
                    current_leader: cx.view.leader_hint(
                        cx.config.node,
                        error,
                        (&topic, partition),
                        &mut response.node_endpoints,
                    ),
                    ..PartitionProduceResponse::default()
                },
                Slot::Rejected(rejected) => rejected.into_response(partition),
                Slot::Proposed { .. } | Slot::AwaitingReplicas { .. } => {
                    unreachable!("all batches are done before the response is built")
                }
            };
            match response.responses.last_mut().filter(|last| (last.topic_id, &last.name) == (id, &topic)) {
                Some(last) => last.partition_responses.push(result),
                None => {
                    let partition_responses = vec![result];
                    response.responses.push(TopicProduceResponse { name: topic, topic_id: id, partition_responses });
                }
            }
        }
        cx.respond(&caller, response);
    }
}

fn success_response(cx: &Cx<'_>, partition: i32, placed: &AppendInfo) -> PartitionProduceResponse {
    let wrong = if cx.planted(Mutant::BeginsBehind) { placed.base_offset.0 + 1 } else { 0 };
    PartitionProduceResponse {
        index: partition,
        base_offset: placed.base_offset.0,
        log_append_time_ms: placed.log_append_time.0,
        log_start_offset: placed.log_start.0 + wrong,
        ..PartitionProduceResponse::default()
    }
}

/// Validates the records' keys and timestamps against the topic's configuration.
fn validate_records(
    cx: &Cx<'_>,
    group: RaftGroupId,
    topic_partition: (&str, i32),
    batch: &Batch,
) -> Result<(), RejectedRecords> {
    let Ok(partition) = cx.view.partition(group) else { return Ok(()) };
    record_validation::validate_keys(batch, &partition.config, topic_partition, partition.log_start)?;
    match cx.planted(Mutant::TimestampsUnjudged) || (cx.planted(Mutant::FirstLeaderJudges) && partition.epoch() > 2) {
        true => Ok(()),
        false => record_validation::validate_timestamps(batch, &partition.config, cx.now.wall, partition.log_start),
    }
}
