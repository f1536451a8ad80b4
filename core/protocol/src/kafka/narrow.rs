//! Converts decoded messages from their extended structs to the released ones, where that loses nothing.
//!
//! A released struct cannot gain fields, so the fields of a later version go into a second struct. Programs that do not
//! use those fields keep receiving the released struct in every version.

use std::mem::take;

use crate::kafka::api::{RequestBody, ResponseBody};
use crate::kafka::messages::{
    ApiVersionsRequest, ApiVersionsV5Request, DeletableGroupResult, DeleteGroupsResponse, DeleteGroupsV3Result,
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse, DescribeClusterV2Broker,
    DescribeMovesPartition, DescribeMovesResponse, DescribeMovesTopic, ListOffsetsRequest, ListOffsetsV10Request,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};

pub(super) fn request(body: &mut RequestBody) {
    *body = match body {
        RequestBody::DescribeClusterV2(request)
            if !(request.include_fenced_brokers
                || request.include_members
                || request.include_tiers
                || request.include_pause)
                && request.backup.is_empty() =>
        {
            DescribeClusterRequest {
                include_cluster_authorized_operations: request.include_cluster_authorized_operations,
                endpoint_type: request.endpoint_type,
            }
            .into()
        }
        RequestBody::ListOffsetsV10(ListOffsetsV10Request { replica_id, isolation_level, topics, timeout_ms: 0 }) => {
            ListOffsetsRequest { replica_id: *replica_id, isolation_level: *isolation_level, topics: take(topics) }
                .into()
        }
        RequestBody::ApiVersionsV5(ApiVersionsV5Request {
            client_software_name,
            client_software_version,
            cluster_id: None,
            node_id: -1,
        }) => ApiVersionsRequest {
            client_software_name: take(client_software_name),
            client_software_version: take(client_software_version),
        }
        .into(),
        RequestBody::DescribeMoves(request) if !request.include_progress => {
            ListPartitionReassignmentsRequest { timeout_ms: request.timeout_ms, topics: request.topics.take() }.into()
        }
        _ => return,
    };
}

pub(super) fn response(body: ResponseBody) -> ResponseBody {
    match body {
        ResponseBody::DescribeClusterV2(response)
            if response.members.is_empty()
                && response.tiers.is_empty()
                && !response.is_paused
                && response.backup.is_empty()
                && !response.brokers.iter().any(|broker| broker.is_fenced) =>
        {
            let broker = |DescribeClusterV2Broker { broker_id, host, port, rack, .. }| DescribeClusterBroker {
                broker_id,
                host,
                port,
                rack,
            };
            DescribeClusterResponse {
                throttle_time_ms: response.throttle_time_ms,
                error_code: response.error_code,
                error_message: response.error_message,
                endpoint_type: response.endpoint_type,
                cluster_id: response.cluster_id,
                controller_id: response.controller_id,
                brokers: response.brokers.into_iter().map(broker).collect(),
                cluster_authorized_operations: response.cluster_authorized_operations,
            }
            .into()
        }
        ResponseBody::DeleteGroupsV3(response) if response.results.iter().all(|it| it.error_message.is_none()) => {
            let result =
                |DeleteGroupsV3Result { group_id, error_code, .. }| DeletableGroupResult { group_id, error_code };
            let results = response.results.into_iter().map(result).collect();
            DeleteGroupsResponse { throttle_time_ms: response.throttle_time_ms, results }.into()
        }
        ResponseBody::DescribeMoves(response) if response.balancer.is_none() => reassignments(response).into(),
        body => body,
    }
}

fn reassignments(response: DescribeMovesResponse) -> ListPartitionReassignmentsResponse {
    let partition =
        |DescribeMovesPartition { partition_index, replicas, adding_replicas, removing_replicas, .. }| {
            OngoingPartitionReassignment { partition_index, replicas, adding_replicas, removing_replicas }
        };
    let topic = |DescribeMovesTopic { name, partitions }| OngoingTopicReassignment {
        name,
        partitions: partitions.into_iter().map(partition).collect(),
    };
    ListPartitionReassignmentsResponse {
        throttle_time_ms: response.throttle_time_ms,
        error_code: response.error_code,
        error_message: response.error_message,
        topics: response.topics.into_iter().map(topic).collect(),
    }
}
