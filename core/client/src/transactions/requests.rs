//! Builds a transactional producer's requests to its coordinators, and interprets their responses.
//!
//! The version of a request selects the transaction protocol, so each protocol has its own version ranges (KIP-890).

use crate::api::{GroupMetadata, OffsetToCommit, TransactionConfig, TransactionProtocol};
use crate::connections::{Lost, Outgoing};
use crate::coordinator::CoordinatorKey;
use crate::coordinator_link::error_of;
use crate::producer::{Identity, TopicPartition};
use tidelog_protocol::collections::{group_by_key, sorted_distinct};
use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnTopic, TxnTopicResult,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::limits::{
    OPEN_TRANSACTIONS_MAX, TRANSACTION_PARTITIONS_MAX, TRANSACTION_STATE_BYTES_MAX, TRANSACTIONAL_ID_BYTES_MAX,
    TRANSACTIONAL_IDS_MAX,
};

/// The first InitProducerId version that names the current epoch (KIP-360).
const INIT_WITH_EPOCH: i16 = 3;
/// The last AddPartitionsToTxn version for clients. Later versions are for brokers.
const ADD_PARTITIONS_BY_CLIENT: i16 = 3;
/// The first TxnOffsetCommit version that names the group member (KIP-447).
const COMMIT_WITH_MEMBER: i16 = 3;
/// The first EndTxn and TxnOffsetCommit version of [`TransactionProtocol::V2`].
const FIRST_V2: i16 = 5;

/// The producer id and epoch in a request that names none.
pub(super) const NO_IDENTITY: Identity = Identity { id: ProducerId(-1), epoch: -1, generation: 0 };

/// A request to the transaction coordinator or a group coordinator.
#[derive(Debug)]
pub(super) enum Request {
    InitProducerId,
    AddPartitions(Vec<TopicPartition>),
    AddOffsets { group: String },
    CommitOffsets { offsets: Vec<(OffsetToCommit, i32)>, group: GroupMetadata },
    EndTxn { commit: bool },
}

/// The result of one attempt.
#[derive(Debug)]
pub(super) enum Reply {
    /// The request succeeded. Some responses carry the producer id and epoch to use from now on.
    Done(Option<Identity>),
    Retry(ErrorCode, String),
    Rejected(ErrorCode, String),
}

impl Request {
    pub(super) fn coordinator(&self, config: &TransactionConfig) -> CoordinatorKey {
        match self {
            Self::CommitOffsets { group, .. } => CoordinatorKey::Group(group.group.clone()),
            _ => CoordinatorKey::Transaction(config.transactional_id.clone()),
        }
    }

    /// Adds to the message of an authorization error the resources that it may refer to.
    pub(super) fn name_denied(&self, error: ErrorCode, message: String) -> String {
        let names: Vec<&str> = match (error, self) {
            (ErrorCode::TopicAuthorizationFailed, Self::AddPartitions(all)) => {
                sorted_distinct(all.iter().map(|it| &*it.0))
            }
            (ErrorCode::TopicAuthorizationFailed, Self::CommitOffsets { offsets, .. }) => {
                sorted_distinct(offsets.iter().map(|(it, _)| &*it.topic))
            }
            (ErrorCode::GroupAuthorizationFailed, Self::AddOffsets { group }) => [group.as_str()].into(),
            (ErrorCode::GroupAuthorizationFailed, Self::CommitOffsets { group, .. }) => [group.group.as_str()].into(),
            _ => return message,
        };
        format!("{message} for {}", Vec::from_iter(names).join(" or "))
    }

    pub(super) fn encode(
        &self,
        config: &TransactionConfig,
        identity: Identity,
        protocol: TransactionProtocol,
    ) -> Outgoing {
        let (transactional_id, producer_id, producer_epoch) =
            (config.transactional_id.clone(), identity.id.0, identity.epoch);
        let of_protocol = |min| match protocol {
            TransactionProtocol::V1 => (min, FIRST_V2 - 1),
            TransactionProtocol::V2 => (FIRST_V2, FIRST_V2),
        };
        let (body, (version_min, version_max)): (RequestBody, _) = match self {
            Self::InitProducerId => {
                let transaction_timeout_ms = i32::try_from(config.timeout.as_millis()).unwrap_or(i32::MAX);
                let transactional_id = Some(transactional_id);
                let body =
                    InitProducerIdRequest { transactional_id, transaction_timeout_ms, producer_id, producer_epoch };
                (body.into(), (if identity == NO_IDENTITY { 0 } else { INIT_WITH_EPOCH }, i16::MAX))
            }
            Self::AddPartitions(partitions) => {
                let body = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: transactional_id,
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: txn_topics(partitions),
                    ..Default::default()
                };
                (body.into(), (0, ADD_PARTITIONS_BY_CLIENT))
            }
            Self::AddOffsets { group } => {
                let body =
                    AddOffsetsToTxnRequest { transactional_id, group_id: group.clone(), producer_id, producer_epoch };
                (body.into(), (0, i16::MAX))
            }
            Self::CommitOffsets { offsets, group } => {
                let body = TxnOffsetCommitRequest {
                    transactional_id,
                    group_id: group.group.clone(),
                    producer_id,
                    producer_epoch,
                    generation_id: group.generation,
                    member_id: group.member_id.clone(),
                    group_instance_id: group.instance.clone(),
                    topics: offset_topics(offsets),
                };
                (body.into(), of_protocol(COMMIT_WITH_MEMBER))
            }
            Self::EndTxn { commit } => {
                let body = EndTxnRequest { transactional_id, committed: *commit, producer_id, producer_epoch };
                (body.into(), of_protocol(0))
            }
        };
        Outgoing { version_min, version_max, ..Outgoing::new(body) }
    }
}

/// Groups partitions by topic.
pub(crate) fn txn_topics(partitions: &[TopicPartition]) -> Vec<TxnTopic> {
    let named = partitions.iter().map(|(name, index)| (name, *index));
    let topics = group_by_key(named).into_iter().map(|(name, partitions)| TxnTopic { name: name.clone(), partitions });
    topics.collect()
}

fn offset_topics(offsets: &[(OffsetToCommit, i32)]) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut partitions = Vec::new();
    for (offset, epoch) in offsets {
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: offset.partition,
            committed_offset: offset.next.0,
            committed_leader_epoch: *epoch,
            ..Default::default()
        };
        partitions.push((&offset.topic, partition));
    }
    let topics = group_by_key(partitions).into_iter().map(|(name, partitions)| TxnOffsetCommitRequestTopic {
        name: name.clone(),
        partitions,
        ..Default::default()
    });
    topics.collect()
}

/// Classifies the result of a request that was sent with `protocol`.
pub(super) fn interpret(result: Result<ResponseBody, Lost>, protocol: TransactionProtocol) -> Reply {
    let body = match result {
        Ok(body) => body,
        Err(lost @ Lost::Connection(_)) => return Reply::Retry(ErrorCode::NetworkException, lost.to_string()),
        Err(Lost::Rejected(rejection)) => return Reply::Rejected(rejection.error, rejection.message),
        Err(lost @ Lost::Unsupported(_)) => return Reply::Rejected(ErrorCode::UnsupportedVersion, lost.to_string()),
    };
    let (error, identity) = match &body {
        ResponseBody::InitProducerId(it) => (error_of(it.error_code), Some((it.producer_id, it.producer_epoch))),
        ResponseBody::EndTxn(it) => {
            let identity = (protocol == TransactionProtocol::V2).then_some((it.producer_id, it.producer_epoch));
            (error_of(it.error_code), identity)
        }
        ResponseBody::AddPartitionsToTxn(it) => (partition_error(&it.results_by_topic_v3_and_below), None),
        ResponseBody::AddOffsetsToTxn(it) => (error_of(it.error_code), None),
        ResponseBody::TxnOffsetCommit(it) => (partition_error(&it.topics), None),
        _ => (ErrorCode::UnknownServerError, None),
    };
    let message = || format!("{:?} failed with {}{}", body.api_key(), error.name(), hint(error));
    match error {
        ErrorCode::None if identity.is_some_and(|(id, epoch)| id < 0 || epoch < 0) => {
            Reply::Retry(ErrorCode::UnknownServerError, "the coordinator returned no producer id".to_owned())
        }
        ErrorCode::None => {
            Reply::Done(identity.map(|(id, epoch)| Identity { id: ProducerId(id), epoch, generation: 0 }))
        }
        _ if is_retriable(error) => Reply::Retry(error, message()),
        _ => Reply::Rejected(error, message()),
    }
}

fn is_retriable(error: ErrorCode) -> bool {
    use ErrorCode::{ConcurrentTransactions, OperationNotAttempted, UnknownServerError};
    error.is_retriable() || matches!(error, ConcurrentTransactions | OperationNotAttempted | UnknownServerError)
}

/// Returns the error that decides the result of a request for several partitions: a final one if there is any.
pub(crate) fn partition_error(topics: &[TxnTopicResult]) -> ErrorCode {
    let errors = topics.iter().flat_map(|topic| &topic.partitions).map(|one| error_of(one.error_code));
    let rank = |error: &ErrorCode| match error {
        ErrorCode::None => 0,
        ErrorCode::OperationNotAttempted => 1,
        _ if is_retriable(*error) => 2,
        _ => 3,
    };
    errors.max_by_key(rank).unwrap_or(ErrorCode::UnknownServerError)
}

/// These responses have no error message, so the client explains the common errors itself.
pub(crate) fn hint(error: ErrorCode) -> String {
    let hint = match error {
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            "the transaction timed out or was aborted by an operator, or another producer uses this transactional id"
        }
        ErrorCode::InvalidTransactionTimeout => {
            "the transaction timeout must be between 1 ms and the broker's transaction.max.timeout.ms"
        }
        ErrorCode::InvalidRequest => &format!("a transactional id can have at most {TRANSACTIONAL_ID_BYTES_MAX} bytes"),
        ErrorCode::PolicyViolation => &format!(
            "a transaction can have at most {TRANSACTION_PARTITIONS_MAX} partitions, and a partition of \
             __transaction_state at most {TRANSACTIONAL_IDS_MAX} transactional ids, {OPEN_TRANSACTIONS_MAX} open \
             transactions and {} MiB of state",
            TRANSACTION_STATE_BYTES_MAX >> 20
        ),
        ErrorCode::InvalidProducerIdMapping => "the transactional id has expired or belongs to another producer",
        ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
            "the group has rebalanced since the records were polled"
        }
        _ => return String::new(),
    };
    format!(": {hint}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidelog_protocol::kafka::messages::InitProducerIdResponse;

    #[test]
    fn policy_violation_names_the_limits() {
        let response = InitProducerIdResponse { error_code: ErrorCode::PolicyViolation.code(), ..Default::default() };
        let Reply::Rejected(_, message) = interpret(Ok(response.into()), TransactionProtocol::V2) else {
            panic!("the error is not final")
        };
        let limits = ["10000 partitions", "100000 transactional ids", "10000 open transactions", "64 MiB"];
        assert!(limits.iter().all(|limit| message.contains(limit)), "{message}");
    }
}
