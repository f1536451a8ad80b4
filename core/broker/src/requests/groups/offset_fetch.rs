//! Builds the OffsetFetch result of one group.
//!
//! Offsets of deleted topics are hidden, so a recreated topic starts without any. Offsets of topics that this broker
//! has not seen yet are returned. With `require_stable`, a partition for which an open transaction has committed an
//! offset gets UNSTABLE_OFFSET_COMMIT, so that a new owner cannot read records that are about to be committed (KIP-447).

use super::Cx;
use crate::coordinator::groups::records::CommittedOffset;
use crate::coordinator::groups::table;
use crate::id::TopicId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use crate::mutants::Mutant;

/// The first version with a top-level error code.
const TOP_LEVEL_ERROR_FROM: i16 = 2;

/// Checks the member id and epoch that a request has from version 9 on. Classic groups ignore them.
pub(super) fn validate_member(table: &table::Groups, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
    let state = table.modern(&request.group_id);
    state.map_or(Ok(()), |state| state.validate_fetch(request.member_id.as_deref(), request.member_epoch))
}

/// The result for one group of a request from version 8 on. `table` is an error if this broker is not its coordinator.
pub(super) fn group(
    cx: &Cx<'_>,
    table: Result<&table::Groups, ErrorCode>,
    require_stable: bool,
    request: OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let table = table.and_then(|table| validate_member(table, &request).map(|()| table));
    let OffsetFetchRequestGroup { group_id, topics, .. } = request;
    let (mut topics, error) = match (table, topics) {
        (Ok(table), None) => (all_offsets(cx, table, &group_id), ErrorCode::None),
        (Ok(table), Some(topics)) => {
            (topics.into_iter().map(|topic| topic_offsets(cx, table, &group_id, topic)).collect(), ErrorCode::None)
        }
        (Err(error), _) => (Vec::new(), error),
    };
    let require_stable = require_stable && !cx.planted(Mutant::RequireStableIgnored);
    if let Some(table) = table.ok().filter(|table| require_stable && table.has_pending(&group_id)) {
        topics.iter_mut().for_each(|topic| hide_unstable(cx, table, &group_id, topic));
    }
    OffsetFetchResponseGroup { group_id, topics, error_code: error.code() }
}

/// Replaces the result of each partition that has a pending offset.
fn hide_unstable(cx: &Cx<'_>, table: &table::Groups, group: &str, topic: &mut OffsetFetchResponseTopics) {
    let name = cx.view.image().and_then(|image| image.topic(topic.topic_id)).map_or(&topic.name, |known| &known.name);
    for result in topic.partitions.iter_mut().filter(|result| result.error_code == 0) {
        if table.pending(group, name, result.partition_index).any(|entry| is_visible(cx, &entry.offset)) {
            let error_code = ErrorCode::UnstableOffsetCommit.code();
            *result = OffsetFetchResponsePartitions { error_code, ..partition_result(result.partition_index, None) };
        }
    }
}

/// The response to a request up to version 7, which names a single group.
pub(super) fn single(
    cx: &Cx<'_>,
    table: Result<&table::Groups, ErrorCode>,
    version: i16,
    OffsetFetchRequest { group_id, topics, require_stable, .. }: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let topics: Option<Vec<_>> = topics.map(|topics| topics.into_iter().map(newer_topic).collect());
    let found = match table {
        // Version 1 can report an error only per partition.
        Err(error) if version < TOP_LEVEL_ERROR_FROM => {
            topics.into_iter().flatten().map(|topic| failed_topic(topic, error)).collect()
        }
        table => {
            group(cx, table, require_stable, OffsetFetchRequestGroup { group_id, topics, ..Default::default() }).topics
        }
    };
    let topics = found.into_iter().map(older_topic);
    let error_code = table.err().map_or(0, ErrorCode::code);
    OffsetFetchResponse { topics: topics.collect(), error_code, ..OffsetFetchResponse::default() }
}

/// Converts a requested topic to its form from version 8 on.
pub(in crate::requests) fn newer_topic(topic: OffsetFetchRequestTopic) -> OffsetFetchRequestTopics {
    OffsetFetchRequestTopics { name: topic.name, topic_id: TopicId::ZERO, partition_indexes: topic.partition_indexes }
}

/// Converts the result of a topic to its form up to version 7.
pub(in crate::requests) fn older_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let older = |partition: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    };
    OffsetFetchResponseTopic { name: topic.name, partitions: topic.partitions.into_iter().map(older).collect() }
}

fn is_visible(cx: &Cx<'_>, offset: &CommittedOffset) -> bool {
    cx.planted(Mutant::OffsetsOutliveTopic) || !cx.view.image().is_some_and(|image| image.has_deleted(offset.topic))
}

fn partition_result(partition_index: i32, offset: Option<&CommittedOffset>) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: offset.map_or(-1, |offset| offset.offset),
        committed_leader_epoch: offset.map_or(-1, |offset| offset.leader_epoch),
        metadata: Some(offset.map(|offset| offset.metadata.clone()).unwrap_or_default()),
        error_code: 0,
    }
}

fn all_offsets(cx: &Cx<'_>, table: &table::Groups, group: &str) -> Vec<OffsetFetchResponseTopics> {
    let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
    for (name, partition, entry) in table.offsets(group).filter(|(.., entry)| is_visible(cx, &entry.offset)) {
        let result = partition_result(partition, Some(&entry.offset));
        match topics.last_mut().filter(|last| last.name == name) {
            Some(last) => last.partitions.push(result),
            None => topics.push(OffsetFetchResponseTopics {
                name: name.to_owned(),
                topic_id: entry.offset.topic,
                partitions: vec![result],
            }),
        }
    }
    topics
}

fn topic_offsets(
    cx: &Cx<'_>,
    table: &table::Groups,
    group: &str,
    topic: OffsetFetchRequestTopics,
) -> OffsetFetchResponseTopics {
    let name = match topic.topic_id {
        TopicId::ZERO => Some(&topic.name),
        id => cx.view.image().and_then(|image| image.topic(id)).map(|topic| &topic.name),
    };
    let Some(name) = name else { return failed_topic(topic, ErrorCode::UnknownTopicId) };
    let partitions = topic.partition_indexes.iter().map(|partition| {
        let offset = table.offset_entry(group, name, *partition).map(|entry| &entry.offset);
        partition_result(*partition, offset.filter(|offset| is_visible(cx, offset)))
    });
    let partitions = partitions.collect();
    OffsetFetchResponseTopics { name: topic.name, topic_id: topic.topic_id, partitions }
}

pub(in crate::requests) fn failed_topic(
    topic: OffsetFetchRequestTopics,
    error: ErrorCode,
) -> OffsetFetchResponseTopics {
    let failed = |index| OffsetFetchResponsePartitions { error_code: error.code(), ..partition_result(index, None) };
    let partitions = topic.partition_indexes.into_iter().map(failed).collect();
    OffsetFetchResponseTopics { name: topic.name, topic_id: topic.topic_id, partitions }
}
