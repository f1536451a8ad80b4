//! Malformed transactional requests, and requests for unknown transactional ids or partitions.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

use super::{Case, MISSING, UNKNOWN_ID, with};

pub(super) fn cases() -> Vec<Case> {
    let init = |id: &str, transaction_timeout_ms, producer_id| {
        let transactional_id = Some(id.to_owned());
        InitProducerIdRequest { transactional_id, transaction_timeout_ms, producer_id, producer_epoch: -1 }.into()
    };
    let topic = || with::<TxnTopic>(|it| (it.name, it.partitions) = (MISSING.into(), vec![0]));
    let add = |topics| {
        let add =
            with::<AddPartitionsToTxnTransaction>(|it| (it.transactional_id, it.topics) = (MISSING.into(), topics));
        with::<AddPartitionsToTxnRequest>(|it| it.transactions = vec![add]).into()
    };
    let marker = |commits| {
        let marker = with::<WritableTxnMarker>(|it| (it.transaction_result, it.topics) = (commits, vec![topic()]));
        with::<WriteTxnMarkersRequest>(|it| it.markers = vec![marker]).into()
    };
    let end = |id: &str| with::<EndTxnRequest>(|it| it.transactional_id = id.into()).into();
    let add_offsets = |id: &str| -> RequestBody {
        with::<AddOffsetsToTxnRequest>(|it| (it.transactional_id, it.group_id) = (id.into(), MISSING.into())).into()
    };
    let describe = |id: &str| with::<DescribeTransactionsRequest>(|it| it.transactional_ids = vec![id.into()]).into();
    let list = with::<ListTransactionsRequest>(|it| it.transactional_id_pattern = Some("(".into()));
    let commit = |topic_id| {
        let topic = with::<TxnOffsetCommitRequestTopic>(|it| {
            (it.topic_id, it.partitions) = (topic_id, vec![Default::default()])
        });
        with::<TxnOffsetCommitRequest>(|it| (it.group_id, it.topics) = (MISSING.into(), vec![topic])).into()
    };
    vec![
        (init("", 1_000, -1), ErrorCode::InvalidRequest),
        (init(MISSING, 1_000, 5), ErrorCode::InvalidRequest),
        (init(MISSING, 0, -1), ErrorCode::InvalidTransactionTimeout),
        (init(MISSING, i32::MAX, -1), ErrorCode::InvalidTransactionTimeout),
        (add(vec![topic()]), ErrorCode::UnknownTopicOrPartition),
        (add_offsets(""), ErrorCode::InvalidRequest),
        (end(""), ErrorCode::InvalidRequest),
        (end(MISSING), ErrorCode::InvalidProducerIdMapping),
        // Kafka lets an operator commit in one partition. tidelog only aborts, and only whole transactions.
        (marker(true), ErrorCode::InvalidRequest),
        (marker(false), ErrorCode::UnknownTopicOrPartition),
        (describe(""), ErrorCode::InvalidRequest),
        (describe(MISSING), ErrorCode::TransactionalIdNotFound),
        (list.into(), ErrorCode::InvalidRegularExpression),
        (commit(UNKNOWN_ID), ErrorCode::UnknownTopicId),
        (commit(TopicId::ZERO), ErrorCode::UnknownTopicId),
    ]
}

/// Collects the error codes of a response to a transaction API. Any other response has none.
pub(super) fn errors(response: &ResponseBody) -> Vec<i16> {
    match response {
        ResponseBody::AddOffsetsToTxn(response) => vec![response.error_code],
        ResponseBody::EndTxn(response) => vec![response.error_code],
        ResponseBody::ListTransactions(response) => vec![response.error_code],
        ResponseBody::DescribeTransactions(response) => {
            response.transaction_states.iter().map(|state| state.error_code).collect()
        }
        ResponseBody::AddPartitionsToTxn(response) => {
            let batched = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
            let topics = batched.chain(&response.results_by_topic_v3_and_below);
            topics.flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        ResponseBody::WriteTxnMarkers(response) => {
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            topics.flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        ResponseBody::TxnOffsetCommit(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        _ => Vec::new(),
    }
}
