//! Models committing, fetching and deleting consumer offsets. Offsets do not expire, and their topics are not deleted.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;

use super::groups::NAME_BYTES_MAX;
use super::{Context, Group, Model, code, fail_if};

/// `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4_096;

impl Group {
    /// Validates a commit against the group's state.
    fn validate_commit(&mut self, version: i16, request: &OffsetCommitRequest) -> Result<(), ErrorCode> {
        let (id, instance, generation) = (&request.member_id, &request.group_instance_id, request.generation_id);
        fail_if(request.group_id.len() > NAME_BYTES_MAX, ErrorCode::InvalidGroupId)?;
        if self.member.is_none() {
            let error = match (self.exists() || !self.pending.is_empty(), version) {
                (true, _) => ErrorCode::UnknownMemberId,
                (false, 9..) => ErrorCode::GroupIdNotFound,
                (false, _) => ErrorCode::IllegalGeneration,
            };
            return fail_if(generation >= 0, error);
        }
        let member = self.validate_member(id, instance, generation)?;
        fail_if(member.assignment.is_none(), ErrorCode::RebalanceInProgress)
    }

    /// Whether the member may be consuming `topic`: its subscription contains the name or is empty.
    fn reads(&self, topic: &str) -> bool {
        let names =
            |metadata: &[u8]| metadata.is_empty() || metadata.windows(topic.len()).any(|it| it == topic.as_bytes());
        self.member.as_ref().is_some_and(|member| names(&member.protocols[0].metadata))
    }
}

impl Model {
    pub(super) fn commit(&mut self, cx: &Context<'_>, request: &OffsetCommitRequest) -> OffsetCommitResponse {
        let validated =
            self.coordinated(cx, &request.group_id).and_then(|group| group.validate_commit(cx.version, request));
        let mut commit = |topic: &OffsetCommitRequestTopic, committed: &OffsetCommitRequestPartition| {
            // Kafka checks the partition first, then the group, and then the metadata.
            let name = self.cluster.named(&topic.name, topic.topic_id)?;
            self.cluster.placed(&name, committed.partition_index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let group = validated.and(self.coordinated(cx, &request.group_id))?;
            let metadata = committed.committed_metadata.as_ref().map_or(0, String::len);
            fail_if(metadata > METADATA_BYTES_MAX, ErrorCode::OffsetMetadataTooLarge)?;
            group.offsets.insert((name, committed.partition_index), committed.clone());
            Ok(())
        };
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|committed| OffsetCommitResponsePartition {
                partition_index: committed.partition_index,
                error_code: code(&commit(topic, committed)),
            });
            OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        OffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    pub(super) fn offset_fetch(&self, cx: &Context<'_>, request: &OffsetFetchRequest) -> OffsetFetchResponse {
        if cx.version >= 8 {
            let groups =
                request.groups.iter().map(|group| self.group_offsets(cx, &group.group_id, group.topics.clone()));
            return OffsetFetchResponse { groups: groups.collect(), ..Default::default() };
        }
        let newer = |OffsetFetchRequestTopic { name, partition_indexes }| OffsetFetchRequestTopics {
            name,
            topic_id: TopicId::ZERO,
            partition_indexes,
        };
        let wanted = request.topics.clone().map(|topics| topics.into_iter().map(newer).collect());
        let group = self.group_offsets(cx, &request.group_id, wanted);
        let older = |it: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
            partition_index: it.partition_index,
            committed_offset: it.committed_offset,
            committed_leader_epoch: it.committed_leader_epoch,
            metadata: it.metadata,
            error_code: it.error_code,
        };
        let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
            name: topic.name,
            partitions: topic.partitions.into_iter().map(older).collect(),
        });
        OffsetFetchResponse { topics: topics.collect(), error_code: group.error_code, ..Default::default() }
    }

    fn group_offsets(
        &self,
        cx: &Context<'_>,
        name: &str,
        wanted: Option<Vec<OffsetFetchRequestTopics>>,
    ) -> OffsetFetchResponseGroup {
        let is_coordinator = fail_if(self.cluster.coordinator(name) != Some(cx.node), ErrorCode::NotCoordinator);
        let group = self.groups.get(name).filter(|_| is_coordinator.is_ok());
        let committed = |topic: &str, partition: i32| group?.offsets.get(&(topic.to_owned(), partition));
        let all = self.cluster.topics.iter().map(|(name, (topic_id, partitions))| OffsetFetchRequestTopics {
            name: name.clone(),
            topic_id: *topic_id,
            partition_indexes: (0..partitions.len() as i32).filter(|index| committed(name, *index).is_some()).collect(),
        });
        let wanted = wanted.unwrap_or_else(|| all.filter(|topic| !topic.partition_indexes.is_empty()).collect());
        // Version 1 has no top-level error code, so the error is repeated for each partition.
        let topics = wanted.into_iter().filter(|_| is_coordinator.is_ok() || cx.version < 2).map(|topic| {
            let named = self.cluster.named(&topic.name, topic.topic_id);
            let known = is_coordinator.and(fail_if(named == Err(ErrorCode::UnknownTopicId), ErrorCode::UnknownTopicId));
            let partitions = topic.partition_indexes.iter().map(|&partition_index| {
                let committed = committed(named.as_deref().unwrap_or_default(), partition_index);
                OffsetFetchResponsePartitions {
                    partition_index,
                    committed_offset: committed.map_or(-1, |it| it.committed_offset),
                    committed_leader_epoch: committed.map_or(-1, |it| it.committed_leader_epoch.max(-1)),
                    metadata: Some(committed.and_then(|it| it.committed_metadata.clone()).unwrap_or_default()),
                    error_code: code(&known),
                }
            });
            OffsetFetchResponseTopics { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
        });
        OffsetFetchResponseGroup {
            group_id: name.to_owned(),
            topics: topics.collect(),
            error_code: code(&is_coordinator),
        }
    }

    pub(super) fn delete_offsets(&mut self, cx: &Context<'_>, request: &OffsetDeleteRequest) -> OffsetDeleteResponse {
        let group_check = fail_if(request.group_id.is_empty(), ErrorCode::InvalidGroupId).and_then(|()| {
            let group = self.coordinated(cx, &request.group_id)?;
            fail_if(!group.exists(), ErrorCode::GroupIdNotFound)?;
            fail_if(group.member.is_some() && group.protocol_type != "consumer", ErrorCode::NonEmptyGroup)
        });
        let mut delete = |topic: &str, partition: i32| {
            self.cluster.placed(topic, partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let group = self.coordinated(cx, &request.group_id)?;
            fail_if(group.reads(topic), ErrorCode::GroupSubscribedToTopic)?;
            group.offsets.remove(&(topic.to_owned(), partition));
            Ok(())
        };
        let topics = request.topics.iter().filter(|_| group_check.is_ok()).map(|topic| {
            let partitions = topic.partitions.iter().map(|it| OffsetDeleteResponsePartition {
                partition_index: it.partition_index,
                error_code: code(&delete(&topic.name, it.partition_index)),
            });
            OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
        });
        OffsetDeleteResponse { error_code: code(&group_check), throttle_time_ms: 0, topics: topics.collect() }
    }
}
