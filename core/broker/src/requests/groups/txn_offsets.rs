//! TxnOffsetCommit. The request is verified like a Produce request to its partition of `__consumer_offsets`, and then
//! handled like an OffsetCommit. Its offsets stay pending until the transaction's marker is applied.

use super::{Caller, Cx, GroupCoordinator, Key, served};
use crate::controller::command::TopicKind;
use crate::coordinator::groups::write::TxnWriter;
use crate::coordinator::sequence::TxnSequence;
use crate::id::{ProducerId, RaftGroupId, TopicId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
};
use crate::peer_protocol::CoordinatorMessage;
use crate::requests::coordinator::stale_connections::Admission;
use crate::requests::transactions::{partition_result, topic_result, validate_id};
use crate::requests::verification::{Claim, Verified};

/// The first version that may return TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 4;
/// The first version that adds the partition to the transaction by itself (KIP-890).
const ADDS_FROM: i16 = 5;
/// The first version that identifies topics by id, and may return GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH in place of
/// ILLEGAL_GENERATION (KIP-1319).
pub(in crate::requests) const IDS_FROM: i16 = 6;

/// A request that awaits verification.
#[derive(Debug)]
pub(super) struct TxnCommit {
    key: Key,
    caller: Caller,
    request: TxnOffsetCommitRequest,
}

impl GroupCoordinator {
    pub(super) fn commit_in_transaction(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: TxnOffsetCommitRequest,
    ) {
        let (producer, epoch) = (ProducerId(request.producer_id), request.producer_epoch);
        let partition = validate_id(&request.transactional_id).and_then(|()| {
            // Kafka rejects it in every version, but release 0.4.0 accepted it in the older ones.
            if request.group_id.is_empty() && caller.header.api_version >= IDS_FROM {
                return Err(ErrorCode::InvalidGroupId);
            }
            self.validate_name(cx, &request.group_id)?;
            served(cx.view, TopicKind::Offsets, &request.group_id)
        });
        let adds = caller.header.api_version >= ADDS_FROM;
        let claim = Claim { transactional_id: request.transactional_id.clone(), epoch, adds };
        let commit = TxnCommit { key, caller, request };
        match partition.map(|partition| (partition, self.verifications.known(cx, (partition, producer), epoch))) {
            Ok((partition, None)) => self.verifications.push(cx, (partition, producer), claim, commit),
            Ok((_, Some(sequence))) => self.commit_verified(cx, vec![(commit, Ok(sequence))]),
            Err(error) => self.commit_verified(cx, vec![(commit, Err(error))]),
        }
    }

    /// Handles a transaction coordinator's response to a verification.
    pub(in crate::requests) fn verified(&mut self, cx: &mut Cx<'_>, message: &CoordinatorMessage) {
        let verified = self.verifications.receive(cx, message);
        self.commit_verified(cx, verified);
    }

    pub(super) fn commit_verified(&mut self, cx: &mut Cx<'_>, verified: Verified<TxnCommit>) {
        for (TxnCommit { key, caller, request }, result) in verified {
            let (producer, epoch) = (ProducerId(request.producer_id), request.producer_epoch);
            let partition = result.ok().and_then(|_| served(cx.view, TopicKind::Offsets, &request.group_id).ok());
            let result = match partition.map(|partition| self.admit_commit(cx, &caller, partition, &request)) {
                Some(Admission::Closed) => continue,
                Some(Admission::Retry(error)) => Err(error),
                Some(Admission::Execute) | None => result,
            };
            let writer = result.map(|sequence: TxnSequence| TxnWriter { producer, epoch, sequence });
            self.commit(cx, key, caller, as_offset_commit(request), Some(writer));
        }
    }

    /// Decides whether the request may belong to an earlier transaction. A producer that the partition has never seen
    /// has had none here.
    fn admit_commit(
        &mut self,
        cx: &mut Cx<'_>,
        caller: &Caller,
        partition: RaftGroupId,
        request: &TxnOffsetCommitRequest,
    ) -> Admission {
        let known = cx.view.producers(partition).and_then(|it| it.transaction(ProducerId(request.producer_id)));
        let may_have_moved = known.is_some() && caller.header.api_version < ADDS_FROM;
        let Some(shard) = self.shards.get_mut(&partition) else { return Admission::Execute };
        shard.connections.admit(cx, caller, &request.transactional_id, may_have_moved)
    }
}

fn as_offset_commit(request: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let partition = |partition: TxnOffsetCommitRequestPartition| OffsetCommitRequestPartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        committed_metadata: partition.committed_metadata,
    };
    let topic = |topic: TxnOffsetCommitRequestTopic| OffsetCommitRequestTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partitions.into_iter().map(partition).collect(),
    };
    OffsetCommitRequest {
        group_id: request.group_id,
        generation_id: request.generation_id,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        retention_time_ms: -1,
        topics: request.topics.into_iter().map(topic).collect(),
    }
}

/// Converts the result of a commit into a TxnOffsetCommit response of this version.
pub(super) fn response(response: OffsetCommitResponse, version: i16) -> TxnOffsetCommitResponse {
    let error = |code, topic_id| match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::TransactionAbortable if version < ABORTABLE_FROM => ErrorCode::InvalidTxnState,
        ErrorCode::StaleMemberEpoch if version < IDS_FROM => ErrorCode::IllegalGeneration,
        // Without an id, the topic was looked up by its empty name.
        ErrorCode::UnknownTopicOrPartition if version >= IDS_FROM && topic_id == TopicId::ZERO => {
            ErrorCode::UnknownTopicId
        }
        // Every client retries this one without looking up the coordinator again.
        ErrorCode::ConcurrentTransactions => ErrorCode::CoordinatorLoadInProgress,
        error => error,
    };
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions =
            partitions.map(|it| partition_result(it.partition_index, error(it.error_code, topic.topic_id)));
        let mut result = topic_result(topic.name, partitions);
        result.topic_id = topic.topic_id;
        result
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}
