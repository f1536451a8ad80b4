//! Authorizes the APIs of consumer groups and their offsets.

use tidelog_protocol::security::AclOperation::{ClusterAction, Delete, Describe, Read};

use super::check::{Check, Decision, denied, message};
use crate::kafka::ErrorCode;
use crate::kafka::messages::*;
use crate::requests::groups::offset_fetch::{failed_topic, newer_topic, older_topic};

/// The first versions that carry several keys or groups.
const FIND_BATCHED_FROM: i16 = 4;
const FETCH_BATCHED_FROM: i16 = 8;
/// The first version of OffsetFetch with a top-level error code.
const FETCH_TOP_LEVEL_ERROR_FROM: i16 = 2;
/// The first version of OffsetCommit and OffsetFetch that identifies topics by id.
const IDS_FROM: i16 = 10;

pub(super) fn find_coordinator(check: &mut Check<'_>, request: &mut FindCoordinatorRequest) -> Decision {
    let is_batched = check.version() >= FIND_BATCHED_FROM;
    let mut access = |key: &str| match request.key_type {
        0 => check.group(Describe, key),
        1 => check.transactional_id(Describe, key),
        _ => check.cluster(ClusterAction),
    };
    if !is_batched {
        return Decision::whole(access(&request.key), |error_code| FindCoordinatorResponse {
            error_code,
            error_message: message(),
            node_id: -1,
            port: -1,
            ..Default::default()
        });
    }
    let denial = |key: &String| {
        let error_code = access(key).err()?.code();
        Some(Coordinator { key: key.clone(), error_code, node_id: -1, port: -1, ..Default::default() })
    };
    Decision::per_item(&mut request.coordinator_keys, |it: &mut FindCoordinatorResponse| &mut it.coordinators, denial)
}

pub(super) fn commit_offsets(check: &mut Check<'_>, request: &mut OffsetCommitRequest) -> Decision {
    let group = check.group(Read, &request.group_id);
    if request.topics.is_empty() {
        return Decision::whole(group, |_| OffsetCommitResponse::default());
    }
    let denial = |topic: &OffsetCommitRequestTopic| {
        let error_code =
            group.and_then(|()| check.topic_or_id(Read, &topic.name, topic.topic_id, IDS_FROM)).err()?.code();
        let result = |partition_index| OffsetCommitResponsePartition { partition_index, error_code };
        let partitions = topic.partitions.iter().map(|it| result(it.partition_index)).collect();
        Some(OffsetCommitResponseTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions })
    };
    Decision::per_item(&mut request.topics, |it: &mut OffsetCommitResponse| &mut it.topics, denial)
}

pub(super) fn fetch_offsets(check: &mut Check<'_>, request: &mut OffsetFetchRequest) -> Decision {
    if check.version() < FETCH_BATCHED_FROM {
        return fetch_offsets_of_one_group(check, request);
    }
    let mut groups = Vec::new();
    request.groups.retain_mut(|group| {
        let error = check.group(Describe, &group.group_id).err();
        let mut topics = Vec::new();
        if let (None, Some(requested)) = (error, &mut group.topics) {
            requested.retain(|topic| {
                let access = check.topic_or_id(Describe, &topic.name, topic.topic_id, IDS_FROM);
                access.map_err(|error| topics.push(failed_topic(topic.clone(), error))).is_ok()
            });
        }
        if error.is_some() || !topics.is_empty() {
            let error_code = error.map_or(0, ErrorCode::code);
            groups.push(OffsetFetchResponseGroup { group_id: group.group_id.clone(), topics, error_code });
        }
        error.is_none()
    });
    if groups.is_empty() {
        return Decision::Allowed;
    }
    let results = OffsetFetchResponse { groups, ..Default::default() }.into();
    if request.groups.is_empty() { Decision::Denied(results) } else { Decision::Partial(results) }
}

fn fetch_offsets_of_one_group(check: &mut Check<'_>, request: &mut OffsetFetchRequest) -> Decision {
    let failed = |topic: &OffsetFetchRequestTopic, error| older_topic(failed_topic(newer_topic(topic.clone()), error));
    if let Err(error) = check.group(Describe, &request.group_id) {
        let topics = request.topics.iter().flatten().filter(|_| check.version() < FETCH_TOP_LEVEL_ERROR_FROM);
        let topics = topics.map(|topic| failed(topic, error)).collect();
        return Decision::Denied(OffsetFetchResponse { topics, error_code: error.code(), ..Default::default() }.into());
    }
    let Some(topics) = &mut request.topics else { return Decision::Allowed };
    let denial = |topic: &OffsetFetchRequestTopic| Some(failed(topic, check.topic(Describe, &topic.name).err()?));
    Decision::per_item(topics, |it: &mut OffsetFetchResponse| &mut it.topics, denial)
}

pub(super) fn delete_offsets(check: &mut Check<'_>, request: &mut OffsetDeleteRequest) -> Decision {
    let group = check.group(Delete, &request.group_id);
    if group.is_err() {
        return denied!(group, OffsetDeleteResponse);
    }
    let denial = |topic: &OffsetDeleteRequestTopic| {
        let error_code = check.topic(Read, &topic.name).err()?.code();
        let result = |partition_index| OffsetDeleteResponsePartition { partition_index, error_code };
        let partitions = topic.partitions.iter().map(|it| result(it.partition_index)).collect();
        Some(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions })
    };
    Decision::per_item(&mut request.topics, |it: &mut OffsetDeleteResponse| &mut it.topics, denial).always_handled()
}

pub(super) fn describe(check: &mut Check<'_>, request: &mut DescribeGroupsRequest) -> Decision {
    let denial = |group: &String| {
        let error_code = check.group(Describe, group).err()?.code();
        Some(DescribedGroup { error_code, group_id: group.clone(), ..Default::default() })
    };
    Decision::per_item(&mut request.groups, |it: &mut DescribeGroupsResponse| &mut it.groups, denial)
}

pub(super) fn delete(check: &mut Check<'_>, request: &mut DeleteGroupsRequest) -> Decision {
    let denial = |group: &String| {
        Some(DeletableGroupResult {
            error_code: check.group(Delete, group).err()?.code(),
            group_id: group.clone(),
            ..Default::default()
        })
    };
    Decision::per_item(&mut request.groups_names, |it: &mut DeleteGroupsResponse| &mut it.results, denial)
}
