//! Describes the requests and responses that are about the members and the committed offsets of groups.

use tidelog_client::{Subscription, decode_assignment};
use tidelog_properties::Subject;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{GroupHeartbeatAssignment, GroupHeartbeatTopic};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::Describer;
use crate::recording::event::{Description, Tag, Weight};

/// Member ids end in a UUID, whose last characters tell them apart.
const MEMBER_SUFFIX: usize = 6;

impl Describer<'_> {
    pub(super) fn group_request(&self, request: &RequestBody) -> Option<Description> {
        let in_generation = |id: &str, generation: i32| member(id).map(|it| format!("{it}, generation {generation}"));
        let (group, fields) = match request {
            RequestBody::JoinGroup(join) => {
                let protocol = join.protocols.first().filter(|_| join.protocol_type == "consumer");
                let topics = protocol.map(|it| Subscription::decode(&it.metadata).topics.join(" and "));
                let topics = topics.map_or_else(String::new, |topics| format!(", subscribed to {topics}"));
                let instance = join.group_instance_id.as_ref().map_or_else(Description::default, |id| {
                    Description::new(format!(", instance {id}")).about(Subject::Member(id.clone()))
                });
                let sender = member(&join.member_id).map(|it| format!("{it}{}{topics}", instance.text));
                (&join.group_id, sender.tagged(instance.tags).weight(Weight::Major))
            }
            RequestBody::SyncGroup(sync) => {
                let assigned = sync.assignments.iter().map(|it| Description::new(member(&it.member_id).text));
                let assigned = match self.list(assigned).text.as_str() {
                    "" => String::new(),
                    members => format!(", with assignments for {members}"),
                };
                let sender = in_generation(&sync.member_id, sync.generation_id);
                (&sync.group_id, sender.map(|it| format!("{it}{assigned}")).weight(Weight::Major))
            }
            RequestBody::Heartbeat(beat) => {
                (&beat.group_id, in_generation(&beat.member_id, beat.generation_id).weight(Weight::Routine))
            }
            RequestBody::ConsumerGroupHeartbeat(it) => {
                let topics =
                    [it.subscribed_topic_names.as_deref().unwrap_or_default(), it.subscribed_topic_regex.as_slice()];
                (
                    &it.group_id,
                    self.heartbeat((&it.member_id, it.member_epoch), &topics.concat(), it.topic_partitions.as_deref()),
                )
            }
            RequestBody::ShareGroupHeartbeat(it) => {
                let topics = it.subscribed_topic_names.as_deref().unwrap_or_default();
                (&it.group_id, self.heartbeat((&it.member_id, it.member_epoch), topics, None))
            }
            RequestBody::LeaveGroup(leave) => {
                let id = leave.members.first().map_or(&leave.member_id, |it| &it.member_id);
                (&leave.group_id, member(id).weight(Weight::Major))
            }
            RequestBody::OffsetCommit(commit) => {
                let offsets = self.list(commit.topics.iter().flat_map(|topic| {
                    let name = (topic.name.as_str(), topic.topic_id);
                    topic.partitions.iter().map(move |it| self.committed(name, it.partition_index, it.committed_offset))
                }));
                let sender = in_generation(&commit.member_id, commit.generation_id);
                (&commit.group_id, sender.map(|it| format!("{it}, {}", offsets.text)).tagged(offsets.tags))
            }
            RequestBody::OffsetFetch(fetch) => {
                let group = fetch.groups.first().map_or(&fetch.group_id, |it| &it.group_id);
                let weight = if fetch.require_stable { Weight::Major } else { Weight::Normal };
                (group, Description::new(format!("require_stable={}", fetch.require_stable)).weight(weight))
            }
            _ => return None,
        };
        Some(fields.map(|fields| format!("{group}, {fields}")).about(Subject::ConsumerGroup(group.clone())))
    }

    pub(super) fn group_response(&self, response: &ResponseBody) -> Option<Description> {
        Some(match response {
            ResponseBody::JoinGroup(join) => {
                let role = if join.leader == join.member_id { "leader" } else { "follower" };
                member(&join.member_id).map(|it| format!("generation {}, {it} as {role}", join.generation_id))
            }
            ResponseBody::SyncGroup(sync) if sync.protocol_type.as_deref() == Some("consumer") => {
                let partitions = decode_assignment(&sync.assignment).into_iter();
                self.list(
                    partitions.map(|(topic, index)| self.in_partition((&topic, TopicId::ZERO), index, str::to_owned)),
                )
                .map(|partitions| format!("assignment [{partitions}]"))
            }
            ResponseBody::ConsumerGroupHeartbeat(it) => self.assignment(it.member_epoch, it.assignment.as_ref()),
            ResponseBody::ShareGroupHeartbeat(it) => self.assignment(it.member_epoch, it.assignment.as_ref()),
            ResponseBody::OffsetFetch(fetch) => {
                let old = fetch.topics.iter().flat_map(|topic| {
                    let name = (topic.name.as_str(), TopicId::ZERO);
                    topic.partitions.iter().map(move |it| self.committed(name, it.partition_index, it.committed_offset))
                });
                let new = fetch.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| {
                    let name = (topic.name.as_str(), topic.topic_id);
                    topic.partitions.iter().map(move |it| self.committed(name, it.partition_index, it.committed_offset))
                });
                self.list(old.chain(new)).map(|text| if text.is_empty() { "no offsets" } else { text }.to_owned())
            }
            _ => return None,
        })
    }

    /// Describes a heartbeat of a consumer group (KIP-848) or a share group.
    fn heartbeat(
        &self,
        (id, epoch): (&str, i32),
        topics: &[String],
        owned: Option<&[GroupHeartbeatTopic]>,
    ) -> Description {
        let mut text = format!("epoch {epoch}");
        if epoch == 0 {
            text += &format!(", subscribed to {}", topics.join(" and "));
        }
        let weight = if owned.is_some() { Weight::Normal } else { Weight::Routine };
        let owned = owned.map(|owned| self.partitions(owned).map(|it| format!(", owns [{it}]"))).unwrap_or_default();
        let weight = if epoch <= 0 { Weight::Major } else { weight };
        member(id).map(|member| format!("{member}, {text}{}", owned.text)).tagged(owned.tags).weight(weight)
    }

    fn assignment(&self, epoch: i32, assignment: Option<&GroupHeartbeatAssignment>) -> Description {
        match assignment {
            Some(it) => {
                let partitions = self.partitions(&it.topic_partitions);
                partitions.map(|it| format!("epoch {epoch}, assignment [{it}]")).weight(Weight::Major)
            }
            None => Description::new(format!("epoch {epoch}")).weight(Weight::Routine),
        }
    }

    fn partitions(&self, topics: &[GroupHeartbeatTopic]) -> Description {
        let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
        self.list(all.map(|(topic, index)| self.in_partition(("", topic), index, str::to_owned)))
    }

    /// Describes a committed offset.
    pub(super) fn committed(&self, topic: (&str, TopicId), index: i32, offset: i64) -> Description {
        let (name, group) = self.partition(topic, index);
        let text = if offset < 0 { format!("no offset for {name}") } else { format!("offset {offset} for {name}") };
        Description::new(text).tagged(group.map(|group| Tag::Offsets(group, offset.max(0)..=offset.max(0))))
    }
}

pub(super) fn member(id: &str) -> Description {
    if id.is_empty() {
        return Description::new("no member id");
    }
    let suffix = id.get(id.len().saturating_sub(MEMBER_SUFFIX)..).unwrap_or(id);
    Description::new(format!("member …{suffix}")).about(Subject::Member(id.to_owned()))
}
