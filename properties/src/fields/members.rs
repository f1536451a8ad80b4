//! Checks that group and admin responses have one result per requested item. [`ConsumerGroups`](crate::ConsumerGroups)
//! checks the contents of group responses.

use tidelog_protocol::kafka::messages::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::{WrongField, expect_eq};

/// Checks that the response covers the requested items, in request order.
pub(super) fn check_results(request: &RequestBody, response: &ResponseBody) -> Result<(), WrongField> {
    match (request, response) {
        (RequestBody::FindCoordinator(request), ResponseBody::FindCoordinator(response))
            if !response.coordinators.is_empty() =>
        {
            let keys = response.coordinators.iter().map(|one| &one.key);
            expect_eq("one coordinator per key", keys.eq(&request.coordinator_keys), true)?;
            let one =
                |one: &tidelog_protocol::kafka::messages::Coordinator| (one.error_code == 0) == (one.node_id >= 0);
            expect_eq("either a coordinator or an error for each key", response.coordinators.iter().all(one), true)
        }
        (RequestBody::JoinGroup(_), ResponseBody::JoinGroup(response)) => {
            let leads = response.leader == response.member_id;
            expect_eq("member list sent only to the group leader", response.members.is_empty() || leads, true)?;
            expect_eq(
                "error_code is NONE (as implied by generation_id)",
                response.error_code == 0,
                response.generation_id >= 0,
            )
        }
        (RequestBody::LeaveGroup(request), ResponseBody::LeaveGroup(response)) if !response.members.is_empty() => {
            let members = response.members.iter().map(|member| (&member.member_id, &member.group_instance_id));
            let same = members.eq(request.members.iter().map(|member| (&member.member_id, &member.group_instance_id)));
            expect_eq("one result per member", same, true)
        }
        (RequestBody::OffsetCommit(request), ResponseBody::OffsetCommit(response)) => {
            let request = request.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|one| (&topic.name, topic.topic_id, one.partition_index))
            });
            let response = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|one| (&topic.name, topic.topic_id, one.partition_index))
            });
            expect_eq("one result per partition", response.eq(request), true)
        }
        (RequestBody::OffsetFetch(request), ResponseBody::OffsetFetch(response)) if !response.groups.is_empty() => {
            let groups = response.groups.iter().map(|group| &group.group_id);
            expect_eq(
                "one result per consumer group",
                groups.eq(request.groups.iter().map(|group| &group.group_id)),
                true,
            )?;
            for (request, response) in
                request.groups.iter().zip(&response.groups).filter(|(_, response)| response.error_code == 0)
            {
                let Some(topics) = &request.topics else { continue };
                let request =
                    topics.iter().flat_map(|topic| topic.partition_indexes.iter().map(|one| (&topic.name, *one)));
                let response = response
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(|one| (&topic.name, one.partition_index)));
                expect_eq("one committed offset per partition", response.eq(request), true)?;
            }
            Ok(())
        }
        (RequestBody::DescribeGroups(request), ResponseBody::DescribeGroups(response)) => expect_eq(
            "one description per consumer group",
            response.groups.iter().map(|group| &group.group_id).eq(&request.groups),
            true,
        ),
        (RequestBody::DeleteGroups(request), ResponseBody::DeleteGroups(response)) => {
            let groups = response.results.iter().map(|result| &result.group_id);
            expect_eq("one result per consumer group", groups.eq(&request.groups_names), true)
        }
        (request, response) => check_topic_results(request, response),
    }
}

/// Does the same for requests that modify topics.
fn check_topic_results(request: &RequestBody, response: &ResponseBody) -> Result<(), WrongField> {
    match (request, response) {
        (RequestBody::AlterConfigs(request), ResponseBody::AlterConfigs(response)) => {
            let request = request.resources.iter().map(|one| (one.resource_type, &one.resource_name));
            let response = response.responses.iter().map(|one| (one.resource_type, &one.resource_name));
            expect_eq("one result per resource", response.eq(request), true)
        }
        (RequestBody::IncrementalAlterConfigs(request), ResponseBody::IncrementalAlterConfigs(response)) => {
            let request = request.resources.iter().map(|one| (one.resource_type, &one.resource_name));
            let response = response.responses.iter().map(|one| (one.resource_type, &one.resource_name));
            expect_eq("one result per resource", response.eq(request), true)
        }
        (RequestBody::CreatePartitions(request), ResponseBody::CreatePartitions(response)) => {
            let same = response.results.iter().map(|one| &one.name).eq(request.topics.iter().map(|one| &one.name));
            expect_eq("one result per topic", same, true)
        }
        (RequestBody::DeleteRecords(request), ResponseBody::DeleteRecords(response)) => {
            let partitions = |topic: &DeleteRecordsTopicResult| topic.partitions.clone();
            let response: Vec<_> = response.topics.iter().flat_map(partitions).collect();
            let request: Vec<_> = request.topics.iter().flat_map(|topic| &topic.partitions).collect();
            expect_eq("number of partitions", response.len(), request.len())?;
            let matches = |(request, response): (&&DeleteRecordsPartition, &DeleteRecordsPartitionResult)| {
                let start = if response.error_code == 0 {
                    response.low_watermark >= request.offset.max(0)
                } else {
                    response.low_watermark == -1
                };
                request.partition_index == response.partition_index && start
            };
            expect_eq(
                "each partition's low_watermark matches the request",
                request.iter().zip(&response).all(matches),
                true,
            )
        }
        _ => Ok(()),
    }
}
