//! Builds a group member's OffsetFetch and OffsetCommit requests, and reads their responses.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::{GroupMetadata, IsolationLevel, Progress};
use crate::connections::Outgoing;
use crate::coordinator_link::error_of;
use crate::groups::VERSION_WITH_NAMES;
use crate::producer::TopicPartition;
use tidelog_protocol::collections::group_by_key;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};

pub(super) fn fetch_request(group_id: &str, partitions: &BTreeSet<TopicPartition>, level: IsolationLevel) -> Outgoing {
    let topics = group_by_key(partitions.iter().map(|(topic, partition)| (topic, *partition)));
    let named = topics.iter().map(|(name, partitions)| OffsetFetchRequestTopics {
        name: (*name).clone(),
        topic_id: TopicId::ZERO,
        partition_indexes: partitions.clone(),
    });
    let topics = topics.iter().map(|(name, partitions)| OffsetFetchRequestTopic {
        name: (*name).clone(),
        partition_indexes: partitions.clone(),
    });
    let group = OffsetFetchRequestGroup {
        group_id: group_id.to_owned(),
        topics: Some(named.collect()),
        ..OffsetFetchRequestGroup::default()
    };
    let body = OffsetFetchRequest {
        group_id: group_id.to_owned(),
        topics: Some(topics.collect()),
        groups: vec![group],
        require_stable: level == IsolationLevel::ReadCommitted,
    };
    Outgoing { version_max: VERSION_WITH_NAMES, ..Outgoing::new(body) }
}

pub(super) fn commit_request(
    member: GroupMetadata,
    positions: &[(Progress, i32)],
    ids: &BTreeMap<TopicPartition, TopicId>,
    metadata: Option<&BTreeMap<TopicPartition, String>>,
) -> Outgoing {
    let mut topics: BTreeMap<&String, OffsetCommitRequestTopic> = BTreeMap::new();
    let mut version_max = i16::MAX;
    for (at, epoch) in positions {
        let partition = (at.topic.clone(), at.partition);
        let id = ids.get(&partition).copied().unwrap_or_default();
        if id == TopicId::ZERO {
            version_max = VERSION_WITH_NAMES;
        }
        let topic = topics.entry(&at.topic).or_insert_with(|| OffsetCommitRequestTopic {
            name: at.topic.clone(),
            topic_id: id,
            partitions: Vec::new(),
        });
        topic.partitions.push(OffsetCommitRequestPartition {
            partition_index: at.partition,
            committed_offset: at.position.0,
            committed_leader_epoch: *epoch,
            committed_metadata: metadata.and_then(|all| all.get(&partition).cloned()),
        });
    }
    let body = OffsetCommitRequest {
        group_id: member.group,
        generation_id: member.generation,
        member_id: member.member_id,
        group_instance_id: member.instance,
        topics: topics.into_values().collect(),
        ..OffsetCommitRequest::default()
    };
    Outgoing { version_max, ..Outgoing::new(body) }
}

/// Returns the offsets that the broker committed, or the first error. Errors for deleted topics are ignored.
pub(super) fn accepted(
    response: &OffsetCommitResponse,
    sent: Vec<Progress>,
    ids: &BTreeMap<TopicPartition, TopicId>,
) -> Result<Vec<Progress>, ErrorCode> {
    let partitions = || response.topics.iter().flat_map(|topic| &topic.partitions);
    let gone = |error: ErrorCode| matches!(error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    let errors = partitions().map(|one| error_of(one.error_code)).filter(|error| *error != ErrorCode::None);
    if let Some(error) = errors.clone().find(|error| !gone(*error)) {
        return Err(error);
    }
    if errors.count() == 0 {
        return Ok(sent);
    }
    let taken = |at: &Progress| {
        let id = ids.get(&(at.topic.clone(), at.partition)).filter(|id| **id != TopicId::ZERO);
        let mut topics = response.topics.iter().filter(|topic| topic.name == at.topic || Some(&topic.topic_id) == id);
        topics
            .any(|topic| topic.partitions.iter().any(|one| one.partition_index == at.partition && one.error_code == 0))
    };
    Ok(sent.into_iter().filter(taken).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidelog_protocol::id::Offset;
    use tidelog_protocol::kafka::messages::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};

    #[test]
    fn deleted_topic_does_not_fail_the_whole_commit() {
        let id = |name: &str| TopicId([name.as_bytes()[0]; 16]);
        let at =
            |name: &str| Progress { topic: name.to_owned(), partition: 0, position: Offset(7), high_watermark: None };
        // From version 10, responses identify topics by id only.
        let topic_response = |name, error: ErrorCode| OffsetCommitResponseTopic {
            topic_id: id(name),
            partitions: vec![OffsetCommitResponsePartition { partition_index: 0, error_code: error.code() }],
            ..OffsetCommitResponseTopic::default()
        };
        let topics = vec![topic_response("gone", ErrorCode::UnknownTopicId), topic_response("there", ErrorCode::None)];
        let response = OffsetCommitResponse { topics, ..OffsetCommitResponse::default() };
        let ids = ["gone", "there"].map(|name| ((name.to_owned(), 0), id(name))).into();
        assert_eq!(accepted(&response, vec![at("gone"), at("there")], &ids), Ok(vec![at("there")]));
    }
}
