//! OffsetCommit. A commit is answered when it is applied, and the fold decides: who is fenced there is fenced for ever.

use super::{Caller, Cx, Groups, Hears, Key, served};
use crate::controller::command::TopicKind;
use crate::controller::image::{Image, TopicInfo};
use crate::coordinator::groups::classic;
use crate::coordinator::groups::part::{Guard, Identity, Part};
use crate::coordinator::groups::records::{CommittedOffset, Record};
use crate::coordinator::groups::table;
use crate::id::{ConnId, RaftGroupId, TopicId};
use crate::kafka::messages::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use crate::kafka::{ErrorCode, RequestBody};
use crate::limits::{CONSUMER_GROUP_BYTES_MAX, GROUP_NAME_BYTES_MAX, GROUP_POSITIONS_MAX};
use crate::mutants::Mutant;
use crate::time::{Instant, Timestamp};

/// The first version whose client understands that there is no such group; older ones are told of the generation (KIP-848).
const NO_SUCH_GROUP: i16 = 9;

/// An OffsetCommit that waits for its part.
#[derive(Debug)]
pub(super) struct Commit {
    caller: Caller,
    group: String,
    member: String,
    /// What is answered if it is accepted.
    response: OffsetCommitResponse,
    /// When its client waits no longer.
    until: Instant,
}

/// A record of a position has at most so many bytes beside its names and metadata.
pub(super) const RECORD_BYTES: usize = 100;

/// What a commit may still add.
struct Room<'a> {
    group: &'a str,
    /// Bytes of metadata beside a position.
    metadata: usize,
    /// Where the group stands, if it has as many positions as it may: it moves only those that it has.
    full: Option<&'a table::Groups>,
    /// Bytes of records, each of which repeats the names.
    left: usize,
}

impl Room<'_> {
    fn take(&mut self, topic: &TopicInfo, partition: i32, metadata: &str) -> Result<(), ErrorCode> {
        if metadata.len() > self.metadata {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        if !(0..topic.partition_count()).contains(&partition) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let bytes = RECORD_BYTES + self.group.len() + topic.name.len() + metadata.len();
        let stands = |fold: &table::Groups| fold.position(self.group, &topic.name, partition).is_some();
        if bytes > self.left || !self.full.is_none_or(stands) {
            return Err(ErrorCode::InvalidCommitOffsetSize);
        }
        self.left -= bytes;
        Ok(())
    }
}

/// The topic that a client means: newer versions give its id.
fn topic_of<'a>(image: Option<&'a Image>, topic: &OffsetCommitRequestTopic) -> Result<&'a TopicInfo, ErrorCode> {
    match topic.topic_id {
        TopicId::ZERO => {
            image.and_then(|image| image.topic_named(&topic.name)).ok_or(ErrorCode::UnknownTopicOrPartition)
        }
        id => image.and_then(|image| image.topic(id)).ok_or(ErrorCode::UnknownTopicId),
    }
}

/// Whether a position is committed in a topic that this broker has not heard of: its client may have heard of it from another.
pub(super) fn is_ahead(cx: &Cx<'_>, request: &OffsetCommitRequest) -> bool {
    let image = cx.view.image();
    let alone = image.is_some_and(|image| image.brokers().len() < 2);
    !alone && request.topics.iter().any(|topic| topic_of(image, topic).is_err())
}

impl Groups {
    /// Has the positions committed that can be.
    pub(super) fn commit(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: OffsetCommitRequest) {
        let OffsetCommitRequest { group_id: group, generation_id: generation, member_id, retention_time_ms, .. } =
            request;
        let who = Identity { member: member_id, instance: request.group_instance_id };
        let partition = served(cx.view, TopicKind::Offsets, &group).and_then(|partition| {
            self.admits_commit(cx, &caller, partition, &group, &who, generation).map(|()| partition)
        });
        let now = cx.now.wall.max(partition.map_or(Timestamp(0), |partition| cx.view.group_time(partition)));
        let expires_at = (retention_time_ms >= 0).then(|| Timestamp(now.0.saturating_add(retention_time_ms)));
        let first = partition.ok().filter(|_| cx.planted(Mutant::CommitNotBoundToGroup));
        let moves = first.and_then(|it| cx.view.groups(it)?.names().next()).unwrap_or(&group);
        let fold = partition.ok().and_then(|partition| cx.view.groups(partition));
        let asked: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        let mut room = Room {
            group: &group,
            metadata: cx.config.settings.groups.metadata_bytes_max as usize,
            full: fold.filter(|fold| fold.count(&group) + asked > GROUP_POSITIONS_MAX),
            left: CONSUMER_GROUP_BYTES_MAX,
        };
        let (mut records, mut topics) = (Vec::new(), Vec::new());
        for topic in request.topics {
            let known = partition.and_then(|_| topic_of(cx.view.image(), &topic));
            let mut partitions = Vec::new();
            for one in topic.partitions {
                let (partition_index, metadata) = (one.partition_index, one.committed_metadata.unwrap_or_default());
                let admitted = known.and_then(|topic| room.take(topic, partition_index, &metadata).map(|()| topic));
                let error_code = admitted.err().unwrap_or(ErrorCode::None).code();
                partitions.push(OffsetCommitResponsePartition { partition_index, error_code });
                if let Ok(topic) = admitted {
                    let value = CommittedOffset {
                        offset: one.committed_offset,
                        leader_epoch: one.committed_leader_epoch.max(-1),
                        metadata,
                        committed_at: now,
                        expires_at,
                        topic: topic.id,
                    };
                    records.push(Record::Offset {
                        group: moves.clone(),
                        topic: topic.name.clone(),
                        partition: partition_index,
                        value: Some(value),
                    });
                }
            }
            topics.push(OffsetCommitResponseTopic { name: topic.name, topic_id: topic.topic_id, partitions });
        }
        let response = OffsetCommitResponse { topics, ..OffsetCommitResponse::default() };
        let Some(leader) = partition.ok().filter(|_| !records.is_empty()).and_then(|at| self.leaders.get_mut(&at))
        else {
            return cx.answer(&caller, response);
        };
        let partition = partition.expect("it has a leader here");
        let member = who.member.clone();
        let part = Part::new(group.clone(), Guard::Commit { who, generation }, &records, now);
        if cx.planted(Mutant::CommitAckedEarly) {
            leader.flight.gather(part, Hears::Nobody);
            cx.answer(&caller, response);
        } else {
            leader.flight.gather(part, Hears::Commit(key));
            let until = cx.now.mono + cx.config.settings.request_timeout;
            self.commits.insert(key, Commit { caller, group, member, response, until });
        }
        self.depart(cx, partition);
    }

    /// Whether a client asks where a group stands, and what it committed before on the same connection is on its way.
    pub(super) fn is_behind(&self, cx: &Cx<'_>, conn: ConnId, body: &RequestBody) -> bool {
        let asks = matches!(body, RequestBody::OffsetFetch(_)) && !cx.planted(Mutant::FetchOvertakesCommit);
        asks && self.commits.values().any(|commit| commit.caller.conn == conn)
    }

    /// Whether this leader knows that there is no such group or member any more. The fold judges the rest.
    fn admits_commit(
        &mut self,
        cx: &Cx<'_>,
        caller: &Caller,
        partition: RaftGroupId,
        group: &str,
        who: &Identity,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if group.len() > GROUP_NAME_BYTES_MAX {
            return Err(ErrorCode::InvalidGroupId);
        }
        let leader = self.leaders.get(&partition).ok_or(ErrorCode::NotCoordinator)?;
        let known = leader.groups.contains_key(group) || cx.view.groups(partition).is_some_and(|it| it.knows(group));
        if generation >= 0 && !known && caller.header.api_version >= NO_SUCH_GROUP {
            return Err(ErrorCode::GroupIdNotFound);
        }
        if let Some(group) = leader.groups.get(group).filter(|_| generation >= 0 || *who != Identity::default()) {
            group.judge_commit(who)?;
        }
        Ok(())
    }

    /// Tells those who waited for long that nothing is known of their commits yet (Kafka: `offsets.commit.timeout.ms`), as on a full disk.
    pub(super) fn give_up_commits(&mut self, cx: &mut Cx<'_>) {
        let late = self.commits.iter().filter(|(_, commit)| commit.until <= cx.now.mono).map(|(key, _)| *key);
        for key in late.collect::<Vec<_>>() {
            self.committed(cx, RaftGroupId::CONTROLLER, key, Err(ErrorCode::CoordinatorNotAvailable));
        }
    }

    /// What came of a commit.
    pub(super) fn committed(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        key: Key,
        result: Result<(), ErrorCode>,
    ) {
        let Some(Commit { caller, group, member, mut response, until: _ }) = self.commits.remove(&key) else { return };
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        let proposed = partitions.filter(|one| one.error_code == 0);
        match result {
            Ok(()) => self.counted.commits += proposed.count() as u64,
            Err(error) => proposed.for_each(|one| one.error_code = error.code()),
        }
        cx.answer(&caller, response);
        if result.is_ok() && !member.is_empty() {
            self.happen(cx, partition, &group, classic::Event::Committed { member });
        }
        if !self.held.is_empty() {
            self.serve_held(cx, Some(caller.conn));
        }
    }
}
