//! Produce: every batch is checked, proposed, and answered when its leader has applied it in its own term.
//!
//! `acks=1` and `acks=all` are answered at the same moment, so `acks=1` is as safe; `acks=all` also waits until
//! `min.insync.replicas` voters hold the batch. `acks=0` is never answered; if it fails, the connection closes.

use std::collections::BTreeSet;

use super::connections::Reply;
use super::pending::{Key, Table, Wait};
use super::refused_records::{self, RefusedRecords};
use super::sequence_gaps::{Behind, Sequence};
use super::view::View;
use super::{Ask, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::TopicKind;
use crate::controller::names;
use crate::id::{Index, Offset, RaftGroupId, TopicId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::kafka::messages::{PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse};
use crate::mutants::Mutant;
use crate::partition::state_machine::Placed;
use crate::time::Timestamp;

const ACKS_NONE: i16 = 0;
const ACKS_LEADER: i16 = 1;
const ACKS_ALL: i16 = -1;

/// The first version that says which topic by its id, not by its name (KIP-516).
const IDS_FROM: i16 = 13;

/// What became of one batch.
#[derive(Clone, Debug)]
enum Slot {
    /// Proposed, not applied yet. `gap_error` is what it is told instead of OUT_OF_ORDER_SEQUENCE_NUMBER.
    Proposed {
        group: RaftGroupId,
        sequence: Option<Sequence>,
        gap_error: Option<ErrorCode>,
    },
    /// Applied; fewer than `needed` replicas are known to hold it.
    AwaitingReplicas {
        group: RaftGroupId,
        index: Index,
        needed: usize,
        placed: Placed,
    },
    Done(Result<Placed, ErrorCode>),
    /// Refused for what its records lack.
    Refused(RefusedRecords),
}

impl Slot {
    fn is_open(&self) -> bool {
        match self {
            Self::Proposed { .. } | Self::AwaitingReplicas { .. } => true,
            Self::Done(_) | Self::Refused(_) => false,
        }
    }
}

impl Slot {
    /// Ends the wait for replicas if enough hold the batch. Gives whether it is to be looked at again.
    fn count_replicas(&mut self, cx: &Cx<'_>) -> bool {
        let Self::AwaitingReplicas { group, index, needed, placed } = *self else { return false };
        match cx.view.partition(group) {
            // What is applied is held by a majority: only more than that has to be counted.
            Ok(partition) if partition.leading => {
                let quorum = partition.voters / 2 + 1;
                if needed > quorum && cx.view.holders(group, index) < needed {
                    return !cx.planted(Mutant::BelowMinIsrForgotten);
                }
                *self = Self::Done(Ok(placed));
            }
            // Another broker leads, or the topic was deleted meanwhile: it was appended all the same.
            Ok(_) | Err(_) => *self = Self::Done(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
        }
        false
    }
}

/// One batch of a request.
#[derive(Debug)]
struct Part {
    /// Zero if the client asks by name.
    id: TopicId,
    topic: String,
    partition: i32,
    slot: Slot,
}

/// A Produce request under way.
#[derive(Debug)]
pub(super) struct Produce {
    caller: Caller,
    acks: i16,
    /// In the order of the request.
    parts: Vec<Part>,
    /// How many of them are open.
    open: usize,
}

impl Produce {
    /// For checks: what is waited for.
    pub(super) fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(at, part): (usize, &Part)| match part.slot {
            Slot::Proposed { group, .. } => Some(Wait::Group(Waiter::new(Kind::Produce, key, at), group)),
            Slot::AwaitingReplicas { .. } => Some(Wait::Replicas),
            Slot::Done(_) | Slot::Refused(_) => None,
        };
        self.parts.iter().enumerate().filter_map(wait).collect()
    }
}

/// The Produce requests under way.
#[derive(Debug, Default)]
pub(super) struct Produces {
    pub(super) requests: Table<Produce>,
    /// Those with a batch that waits for more replicas than a majority.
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
        let mut refused = match acks {
            ACKS_NONE | ACKS_LEADER | ACKS_ALL => None,
            _ if cx.planted(Mutant::AnyAcksTaken) => None,
            _ => Some(ErrorCode::InvalidRequiredAcks),
        };
        if request.transactional_id.is_some() {
            refused = Some(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        let mut batches = batches.into_iter();
        let mut produce = Produce { caller, acks, parts: Vec::new(), open: 0 };
        for mut topic in request.topic_data {
            let mut refused = refused;
            if produce.caller.header.api_version >= IDS_FROM {
                let named = cx.view.image().and_then(|image| image.topic(topic.topic_id));
                topic.name = named.map(|topic| topic.name.clone()).unwrap_or_default();
                refused = refused.or(named.is_none().then_some(ErrorCode::UnknownTopicId));
            }
            for partition in topic.partition_data {
                let batch = batches.next().unwrap_or(Err(ErrorCode::InvalidRequest));
                let waiter = Waiter::new(Kind::Produce, key, produce.parts.len());
                let slot = produce.take(cx, waiter, (&topic.name, partition.index), batch, refused);
                produce.open += usize::from(slot.is_open());
                let (id, topic) = (topic.topic_id, topic.name.clone());
                produce.parts.push(Part { id, topic, partition: partition.index, slot });
            }
        }
        let deadline = cx.deadline(request.timeout_ms);
        self.requests.insert(key, produce, deadline);
        self.finish_if_complete(cx, key);
    }

    /// A batch was applied or refused, or another broker leads.
    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let Outcome::Applied { index, result } = outcome else { return };
        let Some(produce) = self.requests.get_mut(waiter.key) else { return };
        let (conn, acks) = (produce.caller.conn, produce.acks);
        let Some(Part { topic, partition, slot, .. }) = produce.parts.get_mut(waiter.at()) else { return };
        let Slot::Proposed { group, sequence, gap_error } = *slot else { return };
        let gap_error = gap_error.filter(|_| !cx.planted(Mutant::RefusalsForgotten));
        let result = match result {
            Err(ErrorCode::OutOfOrderSequenceNumber) => Err(gap_error.unwrap_or(ErrorCode::OutOfOrderSequenceNumber)),
            result => result,
        };
        if let (Err(error), Some(sequence)) = (&result, sequence) {
            cx.connections.refused(conn, (topic.as_str(), *partition), sequence, *error);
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

    pub(super) fn awaits_replicas(&self) -> bool {
        !self.awaiting_replicas.is_empty()
    }

    /// Replicas hold more than they did, or may.
    pub(super) fn replicas_moved(&mut self, cx: &mut Cx<'_>) {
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

    /// Answers if no batch is open.
    fn finish_if_complete(&mut self, cx: &mut Cx<'_>, key: Key) {
        if self.requests.get(key).is_some_and(|produce| produce.open == 0) {
            self.finish(cx, key);
        }
    }

    /// The client waits no longer: what is open may still be applied.
    pub(super) fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(produce) = self.requests.get_mut(key) else { return };
        let conn = produce.caller.conn;
        for Part { topic, partition, slot, .. } in &mut produce.parts {
            match slot {
                Slot::Proposed { sequence, .. } => {
                    if let Some(sequence) = *sequence {
                        let place = (topic.as_str(), *partition);
                        cx.connections.refused(conn, place, sequence, ErrorCode::RequestTimedOut);
                    }
                    *slot = Slot::Done(Err(ErrorCode::RequestTimedOut));
                }
                Slot::AwaitingReplicas { .. } => *slot = Slot::Done(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
                Slot::Done(_) | Slot::Refused(_) => {}
            }
        }
        self.finish(cx, key);
    }

    fn finish(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(produce) = self.requests.remove(key) {
            produce.answer(cx);
        }
    }

    pub(super) fn check(&self) {
        let waits = |(key, produce): (Key, &Produce)| produce.waits(key).contains(&Wait::Replicas).then_some(key);
        let forgotten = self.requests.iter().filter_map(waits).find(|key| !self.awaiting_replicas.contains(key));
        assert_eq!(forgotten, None, "what waits for replicas is looked at when they move");
    }
}

impl Produce {
    /// Proposes a batch, or refuses it.
    fn take(
        &self,
        cx: &mut Cx<'_>,
        waiter: Waiter,
        place: (&str, i32),
        batch: Result<Batch, ErrorCode>,
        refused: Option<ErrorCode>,
    ) -> Slot {
        let conn = self.caller.conn;
        let sequence = batch.as_ref().ok().and_then(|batch| Sequence::of(waiter.key, batch));
        let behind = sequence.and_then(|sequence| cx.connections.on_batch(conn, place, sequence));
        let checked = match refused {
            Some(error) => Err(error),
            None => batch.and_then(|batch| self.accept(cx.view, place, batch)),
        };
        let checked = checked.and_then(|(group, batch)| {
            let early = sequence.filter(|_| behind.is_some() && cx.view.begins_anywhere(group, &batch));
            match early.and_then(|sequence| cx.connections.retry_error(conn, place, sequence)) {
                Some(error) => Err(error),
                None => Ok((group, batch)),
            }
        });
        match checked {
            Ok((group, batch)) => match judge_records(cx, group, place, &batch) {
                Ok(()) => {
                    cx.asks.push(Ask::Propose { group, waiter, batch });
                    Slot::Proposed { group, sequence, gap_error: behind.and_then(Behind::gap_error) }
                }
                Err(refused) => Slot::Refused(refused),
            },
            Err(error) => {
                if let Some(sequence) = sequence.filter(|_| names::validate(place.0).is_ok()) {
                    cx.connections.refused(conn, place, sequence, error);
                }
                Slot::Done(Err(error))
            }
        }
    }

    /// Whether the partition can take the batch now.
    fn accept(
        &self,
        view: &dyn View,
        (topic, partition): (&str, i32),
        batch: Batch,
    ) -> Result<(RaftGroupId, Batch), ErrorCode> {
        let group = view.group_of(topic, partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let named = view.image().and_then(|image| image.topic_named(topic));
        if named.is_some_and(|topic| topic.kind != TopicKind::Records) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let partition = view.partition(group)?;
        partition.serves_in?;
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

    fn answer(self, cx: &mut Cx<'_>) {
        let Self { caller, acks, parts, .. } = self;
        if acks == ACKS_NONE {
            let failed = parts.iter().find_map(|Part { topic, partition, slot, .. }| {
                let error = match slot {
                    Slot::Done(Err(error)) => error,
                    Slot::Refused(refused) => &refused.error,
                    Slot::Done(Ok(_)) | Slot::Proposed { .. } | Slot::AwaitingReplicas { .. } => return None,
                };
                Some(format!("a batch for {topic}-{partition} with acks=0 failed: {error}"))
            });
            let reply = failed.map_or(Reply::Silence, Reply::Close);
            return cx.connections.reply(caller.conn, caller.id, reply, cx.out);
        }
        let mut response = ProduceResponse::default();
        for Part { id, topic, partition, slot } in parts {
            let answer = match slot {
                Slot::Done(Ok(placed)) => placed_response(cx, partition, &placed),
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
                Slot::Refused(refused) => refused.answer(partition),
                Slot::Proposed { .. } | Slot::AwaitingReplicas { .. } => unreachable!("a finished request is complete"),
            };
            match response.responses.last_mut().filter(|last| (last.topic_id, &last.name) == (id, &topic)) {
                Some(last) => last.partition_responses.push(answer),
                None => {
                    let partition_responses = vec![answer];
                    response.responses.push(TopicProduceResponse { name: topic, topic_id: id, partition_responses });
                }
            }
        }
        cx.answer(&caller, response);
    }
}

fn placed_response(cx: &Cx<'_>, partition: i32, placed: &Placed) -> PartitionProduceResponse {
    let wrong = if cx.planted(Mutant::BeginsBehind) { placed.base_offset.0 + 1 } else { 0 };
    PartitionProduceResponse {
        index: partition,
        base_offset: placed.base_offset.0,
        log_append_time_ms: placed.log_append_time.0,
        log_start_offset: placed.log_start.0 + wrong,
        ..PartitionProduceResponse::default()
    }
}

/// Whether the topic takes the records.
fn judge_records(cx: &Cx<'_>, group: RaftGroupId, place: (&str, i32), batch: &Batch) -> Result<(), RefusedRecords> {
    let Ok(partition) = cx.view.partition(group) else { return Ok(()) };
    refused_records::judge_keys(batch, &partition.config, place, partition.log_start)?;
    match cx.planted(Mutant::TimestampsUnjudged) || (cx.planted(Mutant::FirstLeaderJudges) && partition.epoch() > 2) {
        true => Ok(()),
        false => refused_records::judge_timestamps(batch, &partition.config, cx.now.wall, partition.log_start),
    }
}
