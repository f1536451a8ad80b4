//! Where consumer groups stand: positions are committed, told and deleted. They do not expire, and their topics stay.

use tidelog_core::id::TopicId;
use tidelog_core::kafka::ErrorCode;
use tidelog_core::kafka::messages::*;

use super::groups::NAME_BYTES_MAX;
use super::{Group, Model, Turn, code, refuse};

/// `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4_096;

impl Group {
    /// Whether the group takes a commit. The outer error comes before those of partitions, the inner one after them. (Kafka looks for
    /// unknown partitions first, then at the group, then at metadata.)
    fn takes(&mut self, version: i16, asked: &OffsetCommitRequest) -> Result<Result<(), ErrorCode>, ErrorCode> {
        let (id, instance, generation) = (&asked.member_id, &asked.group_instance_id, asked.generation_id);
        refuse(asked.group_id.len() > NAME_BYTES_MAX, ErrorCode::InvalidGroupId)?;
        if self.member.is_none() {
            let unknown = !self.exists() && self.pending.is_empty();
            refuse(unknown && generation >= 0 && version >= 9, ErrorCode::GroupIdNotFound)?;
            // Of a group that only has positions Kafka says that it does not know the member.
            let error = if self.generation == 0 { ErrorCode::IllegalGeneration } else { ErrorCode::UnknownMemberId };
            return Ok(refuse(generation >= 0, error));
        }
        if generation >= 0 || !id.is_empty() || instance.is_some() {
            self.hears(id, instance, self.generation)?;
        }
        let member = self.hears(id, instance, generation);
        Ok(member.and_then(|member| refuse(member.assignment.is_none(), ErrorCode::RebalanceInProgress)))
    }

    /// Whether its member may read a topic: its subscription names it, or is none.
    fn reads(&self, topic: &str) -> bool {
        let names = |says: &[u8]| says.is_empty() || says.windows(topic.len()).any(|it| it == topic.as_bytes());
        self.member.as_ref().is_some_and(|member| names(&member.protocols[0].metadata))
    }
}

impl Model {
    pub(super) fn commit(&mut self, turn: &Turn<'_>, asked: &OffsetCommitRequest) -> OffsetCommitResponse {
        let takes = self.coordinated(turn, &asked.group_id).and_then(|group| group.takes(turn.version, asked));
        let mut commit = |topic: &OffsetCommitRequestTopic, position: &OffsetCommitRequestPartition| {
            let (takes, name) = (takes?, self.cluster.named(&topic.name, topic.topic_id)?);
            let metadata = position.committed_metadata.as_ref().map_or(0, String::len);
            refuse(metadata > METADATA_BYTES_MAX, ErrorCode::OffsetMetadataTooLarge)?;
            self.cluster.placed(&name, position.partition_index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let group = takes.and(self.coordinated(turn, &asked.group_id))?;
            group.positions.insert((name, position.partition_index), position.clone());
            Ok(())
        };
        let topics = asked.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|position| OffsetCommitResponsePartition {
                partition_index: position.partition_index,
                error_code: code(&commit(topic, position)),
            });
            OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        OffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    pub(super) fn positions(&self, turn: &Turn<'_>, asked: &OffsetFetchRequest) -> OffsetFetchResponse {
        if turn.version >= 8 {
            let groups = asked.groups.iter().map(|group| self.stands(turn, &group.group_id, group.topics.clone()));
            return OffsetFetchResponse { groups: groups.collect(), ..Default::default() };
        }
        let newer = |OffsetFetchRequestTopic { name, partition_indexes }| OffsetFetchRequestTopics {
            name,
            topic_id: TopicId::ZERO,
            partition_indexes,
        };
        let wanted = asked.topics.clone().map(|topics| topics.into_iter().map(newer).collect());
        let group = self.stands(turn, &asked.group_id, wanted);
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

    fn stands(
        &self,
        turn: &Turn<'_>,
        name: &str,
        wanted: Option<Vec<OffsetFetchRequestTopics>>,
    ) -> OffsetFetchResponseGroup {
        let here = refuse(self.cluster.coordinator(name) != Some(turn.node), ErrorCode::NotCoordinator);
        let group = self.groups.get(name).filter(|_| here.is_ok());
        let position = |topic: &str, partition: i32| group?.positions.get(&(topic.to_owned(), partition));
        let all = self.cluster.topics.iter().map(|(name, (topic_id, partitions))| OffsetFetchRequestTopics {
            name: name.clone(),
            topic_id: *topic_id,
            partition_indexes: (0..partitions.len() as i32).filter(|index| position(name, *index).is_some()).collect(),
        });
        let wanted = wanted.unwrap_or_else(|| all.filter(|topic| !topic.partition_indexes.is_empty()).collect());
        // Version 1 has no other place for an error than beside each partition.
        let topics = wanted.into_iter().filter(|_| here.is_ok() || turn.version < 2).map(|topic| {
            let named = self.cluster.named(&topic.name, topic.topic_id);
            let known = here.and(refuse(named == Err(ErrorCode::UnknownTopicId), ErrorCode::UnknownTopicId));
            let partitions = topic.partition_indexes.iter().map(|&partition_index| {
                let position = position(named.as_deref().unwrap_or_default(), partition_index);
                OffsetFetchResponsePartitions {
                    partition_index,
                    committed_offset: position.map_or(-1, |it| it.committed_offset),
                    committed_leader_epoch: position.map_or(-1, |it| it.committed_leader_epoch.max(-1)),
                    metadata: Some(position.and_then(|it| it.committed_metadata.clone()).unwrap_or_default()),
                    error_code: code(&known),
                }
            });
            OffsetFetchResponseTopics { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
        });
        OffsetFetchResponseGroup { group_id: name.to_owned(), topics: topics.collect(), error_code: code(&here) }
    }

    pub(super) fn delete_positions(&mut self, turn: &Turn<'_>, asked: &OffsetDeleteRequest) -> OffsetDeleteResponse {
        let whole = refuse(asked.group_id.is_empty(), ErrorCode::InvalidGroupId).and_then(|()| {
            let group = self.coordinated(turn, &asked.group_id)?;
            refuse(!group.exists(), ErrorCode::GroupIdNotFound)?;
            refuse(group.member.is_some() && group.protocol_type != "consumer", ErrorCode::NonEmptyGroup)
        });
        let mut delete = |topic: &str, partition: i32| {
            self.cluster.placed(topic, partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let group = self.coordinated(turn, &asked.group_id)?;
            refuse(group.reads(topic), ErrorCode::GroupSubscribedToTopic)?;
            group.positions.remove(&(topic.to_owned(), partition));
            Ok(())
        };
        let topics = asked.topics.iter().filter(|_| whole.is_ok()).map(|topic| {
            let partitions = topic.partitions.iter().map(|it| OffsetDeleteResponsePartition {
                partition_index: it.partition_index,
                error_code: code(&delete(&topic.name, it.partition_index)),
            });
            OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
        });
        OffsetDeleteResponse { error_code: code(&whole), throttle_time_ms: 0, topics: topics.collect() }
    }
}
