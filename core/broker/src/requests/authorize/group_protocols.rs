//! Authorizes the coordinator's APIs for the consumer protocol (KIP-848) and for share groups (KIP-932).

use std::collections::BTreeMap;

use tidelog_protocol::security::AclOperation::{Delete, Describe, Read};

use super::check::{Access, Check, Decision, denied, message};
use crate::collections::CollectTree;
use crate::kafka::ErrorCode;
use crate::kafka::messages::*;

const HIDDEN_TOPIC: &str = "The group is assigned a topic that the client may not describe.";

/// One denied topic fails the whole heartbeat.
fn subscription(check: &mut Check<'_>, group: &str, topics: Option<&[String]>) -> Access {
    check.group(Read, group)?;
    topics.unwrap_or_default().iter().try_for_each(|topic| check.topic(Describe, topic))
}

pub(super) fn consumer_heartbeat(check: &mut Check<'_>, request: &ConsumerGroupHeartbeatRequest) -> Decision {
    let access = subscription(check, &request.group_id, request.subscribed_topic_names.as_deref());
    denied!(access, ConsumerGroupHeartbeatResponse)
}

pub(super) fn share_heartbeat(check: &mut Check<'_>, request: &ShareGroupHeartbeatRequest) -> Decision {
    let access = subscription(check, &request.group_id, request.subscribed_topic_names.as_deref());
    denied!(access, ShareGroupHeartbeatResponse)
}

/// Builds the result for a group that is denied.
macro_rules! failed_group {
    ($type:ty, $group_id:expr, $error:expr) => {{
        let mut group = <$type>::default();
        group.error_code = $error.code();
        group.group_id.clone_from($group_id);
        group
    }};
}

pub(super) fn describe_consumer_groups(check: &mut Check<'_>, request: &mut ConsumerGroupDescribeRequest) -> Decision {
    let denial = |id: &String| check.group(Describe, id).err().map(|it| failed_group!(DescribedConsumerGroup, id, it));
    Decision::per_item(&mut request.group_ids, |it: &mut ConsumerGroupDescribeResponse| &mut it.groups, denial)
}

pub(super) fn describe_share_groups(check: &mut Check<'_>, request: &mut ShareGroupDescribeRequest) -> Decision {
    let denial = |id: &String| check.group(Describe, id).err().map(|it| failed_group!(DescribedShareGroup, id, it));
    Decision::per_item(&mut request.group_ids, |it: &mut ShareGroupDescribeResponse| &mut it.groups, denial)
}

/// Replaces a description with an error if a member is assigned a topic that the client cannot see.
pub(super) fn hide_consumer_group(group: &mut DescribedConsumerGroup, sees: impl Fn(&str) -> bool) {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    if assignments.flat_map(|it| &it.topic_partitions).any(|topic| !sees(&topic.topic_name)) {
        *group = failed_group!(DescribedConsumerGroup, &group.group_id, ErrorCode::TopicAuthorizationFailed);
        group.error_message = Some(HIDDEN_TOPIC.to_owned());
    }
}

/// Like [`hide_consumer_group`].
pub(super) fn hide_share_group(group: &mut DescribedShareGroup, sees: impl Fn(&str) -> bool) {
    if group.members.iter().flat_map(|it| &it.assignment.topic_partitions).any(|topic| !sees(&topic.topic_name)) {
        *group = failed_group!(DescribedShareGroup, &group.group_id, ErrorCode::TopicAuthorizationFailed);
        group.error_message = Some(HIDDEN_TOPIC.to_owned());
    }
}

pub(super) fn describe_offsets(check: &mut Check<'_>, request: &mut DescribeShareGroupOffsetsRequest) -> Decision {
    let mut results = DescribeShareGroupOffsetsResponse::default();
    request.groups.retain_mut(|group| {
        let error = check.group(Describe, &group.group_id).err();
        let mut result =
            failed_group!(DescribeShareGroupOffsetsResponseGroup, &group.group_id, error.unwrap_or_default());
        if let (None, Some(requested)) = (error, &mut group.topics) {
            requested.retain(|topic| {
                let access = check.topic(Describe, &topic.topic_name);
                access.map_err(|error| result.topics.push(failed_offsets(topic, error))).is_ok()
            });
        }
        if error.is_some() || !result.topics.is_empty() {
            results.groups.push(result);
        }
        error.is_none()
    });
    match (results.groups.is_empty(), request.groups.is_empty()) {
        (true, _) => Decision::Allowed,
        (false, false) => Decision::Partial(results.into()),
        (false, true) => Decision::Denied(results.into()),
    }
}

fn failed_offsets(
    topic: &DescribeShareGroupOffsetsRequestTopic,
    error: ErrorCode,
) -> DescribeShareGroupOffsetsResponseTopic {
    let partition = |index: &i32| DescribeShareGroupOffsetsResponsePartition {
        partition_index: *index,
        start_offset: -1,
        error_code: error.code(),
        error_message: message(),
        ..Default::default()
    };
    DescribeShareGroupOffsetsResponseTopic {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    }
}

/// Adds the denied groups, and the denied topics of the groups that succeeded.
pub(super) fn append_offsets(
    response: &mut DescribeShareGroupOffsetsResponse,
    denied: DescribeShareGroupOffsetsResponse,
) {
    let positions: BTreeMap<String, usize> =
        response.groups.iter().map(|it| it.group_id.clone()).zip(0..).collect_map();
    for group in denied.groups {
        match positions.get(&group.group_id).map(|position| &mut response.groups[*position]) {
            Some(handled) if handled.error_code == 0 => handled.topics.extend(group.topics),
            Some(_) => {}
            None => response.groups.push(group),
        }
    }
}

pub(super) fn alter_offsets(check: &mut Check<'_>, request: &mut AlterShareGroupOffsetsRequest) -> Decision {
    let group = check.group(Read, &request.group_id);
    if group.is_err() {
        return denied!(group, AlterShareGroupOffsetsResponse);
    }
    let denial = |topic: &AlterShareGroupOffsetsRequestTopic| {
        let error = check.topic(Read, &topic.topic_name).err()?;
        let partitions = topic.partitions.iter().map(|partition| AlterShareGroupOffsetsResponsePartition {
            partition_index: partition.partition_index,
            error_code: error.code(),
            error_message: message(),
        });
        Some(AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        })
    };
    Decision::per_item(&mut request.topics, |it: &mut AlterShareGroupOffsetsResponse| &mut it.responses, denial)
        .always_handled()
}

pub(super) fn delete_offsets(check: &mut Check<'_>, request: &mut DeleteShareGroupOffsetsRequest) -> Decision {
    let group = check.group(Delete, &request.group_id);
    if group.is_err() {
        return denied!(group, DeleteShareGroupOffsetsResponse);
    }
    let denial = |topic: &DeleteShareGroupOffsetsRequestTopic| {
        let error = check.topic(Read, &topic.topic_name).err()?;
        Some(DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            error_code: error.code(),
            error_message: message(),
            ..Default::default()
        })
    };
    Decision::per_item(&mut request.topics, |it: &mut DeleteShareGroupOffsetsResponse| &mut it.responses, denial)
        .always_handled()
}
