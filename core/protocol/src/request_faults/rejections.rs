//! Builds the response that rejects a whole request with one error code.

use crate::id::TopicId;
use crate::kafka::messages::*;
use crate::kafka::{ApiKey, ErrorCode, Request, RequestBody, Response, ResponseBody};

/// The requests that [`rejection`] can reject.
pub const REJECTABLE: [ApiKey; 27] = [
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::Metadata,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::FindCoordinator,
    ApiKey::JoinGroup,
    ApiKey::Heartbeat,
    ApiKey::LeaveGroup,
    ApiKey::SyncGroup,
    ApiKey::CreateTopics,
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::EndTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::ShareFetch,
    ApiKey::ShareAcknowledge,
    ApiKey::DeleteTopics,
    ApiKey::CreatePartitions,
    ApiKey::DescribeConfigs,
    ApiKey::ListGroups,
    ApiKey::DescribeGroups,
    ApiKey::DeleteGroups,
];

/// Builds a message from its defaults and some fields. Many messages are `non_exhaustive`, so they have no literal.
macro_rules! message {
    ($type:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$type>::default();
        $(message.$field = $value;)*
        message
    }};
}

/// Rejects a request. `metadata` returns the broker's own Metadata response.
///
/// # Panics
///
/// If the request's API is not in [`REJECTABLE`].
#[allow(clippy::field_reassign_with_default, reason = "see `message!`")]
pub fn rejection(request: &Request, error: ErrorCode, metadata: &dyn Fn() -> Option<MetadataResponse>) -> Response {
    let code = error.code();
    let body = match &request.body {
        RequestBody::Produce(request) => ResponseBody::Produce(produce(request, code)),
        RequestBody::Fetch(request) => ResponseBody::Fetch(fetch(request, code)),
        RequestBody::ListOffsets(request) => ResponseBody::ListOffsets(list_offsets(&request.topics, code)),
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
                let mut result = txn_topic(&it.name, it.partitions.iter().map(|it| it.partition_index), code);
                result.topic_id = it.topic_id;
                result
            };
            let results = request.topics.iter().map(topic).collect();
            ResponseBody::TxnOffsetCommit(message!(TxnOffsetCommitResponse { topics: results }))
        }
        RequestBody::ConsumerGroupHeartbeat(_) => message!(ConsumerGroupHeartbeatResponse { error_code: code }).into(),
        RequestBody::ShareGroupHeartbeat(_) => message!(ShareGroupHeartbeatResponse { error_code: code }).into(),
        RequestBody::ShareFetch(_) => message!(ShareFetchResponse { error_code: code }).into(),
        RequestBody::ShareAcknowledge(_) => message!(ShareAcknowledgeResponse { error_code: code }).into(),
        other => admin(other, code),
    };
    Response::to(&request.header, body)
}

fn admin(request: &RequestBody, error_code: i16) -> ResponseBody {
    match request {
        RequestBody::CreateTopics(request) => {
            let topic =
                |it: &CreatableTopic| CreatableTopicResult { name: it.name.clone(), error_code, ..Default::default() };
            CreateTopicsResponse { topics: request.topics.iter().map(topic).collect(), ..Default::default() }.into()
        }
        RequestBody::DeleteTopics(request) => {
            let mut response = DeleteTopicsResponse::default();
            let mut add = |name, topic_id| {
                response.responses.push(DeletableTopicResult { name, topic_id, error_code, error_message: None });
            };
            request.topic_names.iter().for_each(|name| add(Some(name.clone()), TopicId::ZERO));
            request.topics.iter().for_each(|it| add(it.name.clone(), it.topic_id));
            response.into()
        }
        RequestBody::CreatePartitions(request) => {
            let topic = |it: &CreatePartitionsTopic| CreatePartitionsTopicResult {
                name: it.name.clone(),
                error_code,
                error_message: None,
            };
            CreatePartitionsResponse { results: request.topics.iter().map(topic).collect(), throttle_time_ms: 0 }.into()
        }
        RequestBody::DescribeConfigs(request) => {
            let resource = |it: &DescribeConfigsResource| DescribeConfigsResult {
                error_code,
                resource_type: it.resource_type,
                resource_name: it.resource_name.clone(),
                ..Default::default()
            };
            let results = request.resources.iter().map(resource).collect();
            DescribeConfigsResponse { results, throttle_time_ms: 0 }.into()
        }
        RequestBody::ListGroups(_) => ListGroupsResponse { error_code, ..Default::default() }.into(),
        RequestBody::DescribeGroups(request) => {
            let group = |id: &String| DescribedGroup { error_code, group_id: id.clone(), ..Default::default() };
            DescribeGroupsResponse { groups: request.groups.iter().map(group).collect(), throttle_time_ms: 0 }.into()
        }
        RequestBody::DeleteGroups(request) => {
            let group = |id: &String| DeletableGroupResult { group_id: id.clone(), error_code, error_message: None };
            let results = request.groups_names.iter().map(group).collect();
            DeleteGroupsResponse { results, throttle_time_ms: 0 }.into()
        }
        other => unreachable!("{:?} is not in REJECTABLE", other.api_key()),
    }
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

fn list_offsets(topics: &[ListOffsetsTopic], error_code: i16) -> ListOffsetsResponse {
    let partition = |it: &ListOffsetsPartition| ListOffsetsPartitionResponse {
        partition_index: it.partition_index,
        error_code,
        ..Default::default()
    };
    let topic = |it: &ListOffsetsTopic| ListOffsetsTopicResponse {
        name: it.name.clone(),
        partitions: it.partitions.iter().map(partition).collect(),
    };
    ListOffsetsResponse { topics: topics.iter().map(topic).collect(), ..Default::default() }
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
