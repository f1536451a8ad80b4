//! Builds the response that rejects a whole request with one error code, for the fault `error`.

use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody};

/// Builds a message from its defaults and some fields. Many messages are `non_exhaustive`, so they have no literal.
macro_rules! message {
    ($type:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$type>::default();
        $(message.$field = $value;)*
        message
    }};
}

/// Rejects a request of one of the APIs in `REJECTABLE`. `metadata` returns the broker's own Metadata response.
#[allow(clippy::field_reassign_with_default, reason = "see `message!`")]
pub(super) fn rejection(
    request: &Request,
    error: ErrorCode,
    metadata: impl FnOnce() -> Option<MetadataResponse>,
) -> Response {
    let code = error.code();
    let body = match &request.body {
        RequestBody::Produce(request) => ResponseBody::Produce(produce(request, code)),
        RequestBody::Fetch(request) => ResponseBody::Fetch(fetch(request, code)),
        RequestBody::ListOffsets(request) => ResponseBody::ListOffsets(list_offsets(request, code)),
        RequestBody::Metadata(request) => ResponseBody::Metadata(topics(request, metadata().unwrap_or_default(), code)),
        RequestBody::OffsetCommit(request) => ResponseBody::OffsetCommit(offset_commit(request, code)),
        RequestBody::OffsetFetch(request) => ResponseBody::OffsetFetch(offset_fetch(request, code)),
        RequestBody::FindCoordinator(request) => ResponseBody::FindCoordinator(find_coordinator(request, code)),
        RequestBody::JoinGroup(request) => ResponseBody::JoinGroup(message!(JoinGroupResponse {
            error_code: code,
            protocol_name: Some(String::new()),
            member_id: request.member_id.clone(),
        })),
        RequestBody::Heartbeat(_) => ResponseBody::Heartbeat(message!(HeartbeatResponse { error_code: code })),
        RequestBody::LeaveGroup(_) => ResponseBody::LeaveGroup(message!(LeaveGroupResponse { error_code: code })),
        RequestBody::SyncGroup(_) => ResponseBody::SyncGroup(message!(SyncGroupResponse { error_code: code })),
        RequestBody::CreateTopics(request) => {
            let topic =
                |it: &CreatableTopic| message!(CreatableTopicResult { name: it.name.clone(), error_code: code });
            let results = request.topics.iter().map(topic).collect();
            ResponseBody::CreateTopics(message!(CreateTopicsResponse { topics: results }))
        }
        RequestBody::InitProducerId(_) => {
            ResponseBody::InitProducerId(message!(InitProducerIdResponse { error_code: code, producer_epoch: -1 }))
        }
        RequestBody::AddPartitionsToTxn(request) => {
            let topics = request.v3_and_below_topics.iter();
            let results = topics.map(|it| txn_topic(&it.name, it.partitions.iter().copied(), code)).collect();
            ResponseBody::AddPartitionsToTxn(message!(AddPartitionsToTxnResponse {
                error_code: code,
                results_by_topic_v3_and_below: results,
            }))
        }
        RequestBody::AddOffsetsToTxn(_) => {
            ResponseBody::AddOffsetsToTxn(message!(AddOffsetsToTxnResponse { error_code: code }))
        }
        RequestBody::EndTxn(_) => ResponseBody::EndTxn(message!(EndTxnResponse { error_code: code })),
        RequestBody::TxnOffsetCommit(request) => {
            let topic = |it: &TxnOffsetCommitRequestTopic| {
                txn_topic(&it.name, it.partitions.iter().map(|partition| partition.partition_index), code)
            };
            let results = request.topics.iter().map(topic).collect();
            ResponseBody::TxnOffsetCommit(message!(TxnOffsetCommitResponse { topics: results }))
        }
        RequestBody::ConsumerGroupHeartbeat(_) => message!(ConsumerGroupHeartbeatResponse { error_code: code }).into(),
        RequestBody::ShareGroupHeartbeat(_) => message!(ShareGroupHeartbeatResponse { error_code: code }).into(),
        RequestBody::ShareFetch(_) => message!(ShareFetchResponse { error_code: code }).into(),
        RequestBody::ShareAcknowledge(_) => message!(ShareAcknowledgeResponse { error_code: code }).into(),
        other => unreachable!("a lab file cannot reject {:?}", other.api_key()),
    };
    let header = &request.header;
    Response { api_key: header.api_key, api_version: header.api_version, correlation_id: header.correlation_id, body }
}

fn produce(request: &ProduceRequest, error_code: i16) -> ProduceResponse {
    let partition = |it: &PartitionProduceData| PartitionProduceResponse {
        index: it.index,
        error_code,
        base_offset: -1,
        ..Default::default()
    };
    let topic = |it: &TopicProduceData| TopicProduceResponse {
        name: it.name.clone(),
        topic_id: it.topic_id,
        partition_responses: it.partition_data.iter().map(partition).collect(),
    };
    ProduceResponse { responses: request.topic_data.iter().map(topic).collect(), ..Default::default() }
}

fn fetch(request: &FetchRequest, error_code: i16) -> FetchResponse {
    let partition = |it: &FetchPartition| PartitionData {
        partition_index: it.partition,
        error_code,
        high_watermark: -1,
        ..Default::default()
    };
    let topic = |it: &FetchTopic| FetchableTopicResponse {
        topic: it.topic.clone(),
        topic_id: it.topic_id,
        partitions: it.partitions.iter().map(partition).collect(),
    };
    FetchResponse { responses: request.topics.iter().map(topic).collect(), ..Default::default() }
}

fn list_offsets(request: &ListOffsetsRequest, error_code: i16) -> ListOffsetsResponse {
    let partition = |it: &ListOffsetsPartition| ListOffsetsPartitionResponse {
        partition_index: it.partition_index,
        error_code,
        ..Default::default()
    };
    let topic = |it: &ListOffsetsTopic| ListOffsetsTopicResponse {
        name: it.name.clone(),
        partitions: it.partitions.iter().map(partition).collect(),
    };
    ListOffsetsResponse { topics: request.topics.iter().map(topic).collect(), ..Default::default() }
}

/// Keeps the brokers of a Metadata response, and gives every requested topic the error.
fn topics(request: &MetadataRequest, mut response: MetadataResponse, error_code: i16) -> MetadataResponse {
    let names: Vec<_> = match &request.topics {
        Some(topics) => topics.iter().map(|it| (it.name.clone(), it.topic_id)).collect(),
        None => response.topics.iter().map(|it| (it.name.clone(), it.topic_id)).collect(),
    };
    let topic = |(name, topic_id)| MetadataResponseTopic { name, topic_id, error_code, ..Default::default() };
    response.topics = names.into_iter().map(topic).collect();
    response
}

fn offset_commit(request: &OffsetCommitRequest, error_code: i16) -> OffsetCommitResponse {
    let partition = |it: &OffsetCommitRequestPartition| OffsetCommitResponsePartition {
        partition_index: it.partition_index,
        error_code,
    };
    let topic = |it: &OffsetCommitRequestTopic| OffsetCommitResponseTopic {
        name: it.name.clone(),
        topic_id: it.topic_id,
        partitions: it.partitions.iter().map(partition).collect(),
    };
    OffsetCommitResponse { topics: request.topics.iter().map(topic).collect(), ..Default::default() }
}

fn offset_fetch(request: &OffsetFetchRequest, error_code: i16) -> OffsetFetchResponse {
    // Version 1 has an error code only in each partition.
    let partition = |index: &i32| OffsetFetchResponsePartition {
        partition_index: *index,
        committed_offset: -1,
        error_code,
        ..Default::default()
    };
    let topic = |it: &OffsetFetchRequestTopic| OffsetFetchResponseTopic {
        name: it.name.clone(),
        partitions: it.partition_indexes.iter().map(partition).collect(),
    };
    let group = |it: &OffsetFetchRequestGroup| OffsetFetchResponseGroup {
        group_id: it.group_id.clone(),
        topics: Vec::new(),
        error_code,
    };
    OffsetFetchResponse {
        topics: request.topics.iter().flatten().map(topic).collect(),
        groups: request.groups.iter().map(group).collect(),
        error_code,
        ..Default::default()
    }
}

fn find_coordinator(request: &FindCoordinatorRequest, error_code: i16) -> FindCoordinatorResponse {
    let coordinator =
        |key: &String| Coordinator { key: key.clone(), node_id: -1, port: -1, error_code, ..Default::default() };
    let coordinators = request.coordinator_keys.iter().map(coordinator).collect();
    FindCoordinatorResponse { error_code, node_id: -1, port: -1, coordinators, ..Default::default() }
}

fn txn_topic(name: &str, partitions: impl Iterator<Item = i32>, code: i16) -> TxnTopicResult {
    let partition = |index| message!(TxnPartitionResult { partition_index: index, error_code: code });
    message!(TxnTopicResult { name: name.to_owned(), partitions: partitions.map(partition).collect() })
}
