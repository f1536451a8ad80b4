//! Builds the requests of [`GroupOperation`]s and interprets their responses.
//!
//! Each type of group has its own API for descriptions, which fails for the other types. A description therefore tries
//! them in turn.

use tidelog_protocol::collections::{SharedSort, group_by_key};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

use super::api::{GroupDescription, GroupListing, GroupMember, GroupOperation, GroupType, Outcome, ShareOffset};
use super::groups::{self, GroupRequest};
use super::replies::{AdminReply, classify_error, incomplete_response};
use super::topics;

/// The type of a group among config resources.
const GROUP: i8 = 32;
/// The DescribeConfigs source of a value that is set on the group.
const GROUP_CONFIG: i8 = 8;

/// A [`GroupOperation`] in progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct GroupAdminRequest {
    operation: GroupOperation,
    /// The type that a description tries now.
    attempt: GroupType,
}

impl GroupAdminRequest {
    pub(super) fn new(operation: GroupOperation) -> Self {
        Self { operation, attempt: GroupType::Consumer }
    }

    pub(super) fn is_mutation(&self) -> bool {
        use GroupOperation::{AlterConfigs, AlterShareOffsets, DeleteShareOffsets};
        matches!(self.operation, AlterShareOffsets(..) | DeleteShareOffsets(..) | AlterConfigs(..))
    }

    /// The broker that must receive the request.
    pub(super) fn broker(&self) -> Option<i32> {
        if let GroupOperation::List(broker) = self.operation { Some(broker) } else { None }
    }

    /// The group whose coordinator must receive the request.
    pub(super) fn coordinated_group(&self) -> Option<&str> {
        match &self.operation {
            GroupOperation::DescribeConfigs(_) | GroupOperation::AlterConfigs(..) => None,
            other => group_of(other),
        }
    }

    /// Moves a description on to the next type if `reply` rules out the current one. Returns whether it did.
    pub(super) fn try_next_type(&mut self, reply: &AdminReply) -> bool {
        let is_other_type =
            matches!(reply, AdminReply::Rejected(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion, _));
        self.attempt = match (&self.operation, self.attempt) {
            (GroupOperation::Describe(_), GroupType::Consumer) if is_other_type => GroupType::Share,
            (GroupOperation::Describe(_), GroupType::Share) if is_other_type => GroupType::Classic,
            _ => return false,
        };
        true
    }

    pub(super) fn to_body(&self) -> RequestBody {
        match &self.operation {
            GroupOperation::List(_) => ListGroupsRequest::default().into(),
            GroupOperation::Describe(group) => match self.attempt {
                GroupType::Consumer => {
                    ConsumerGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() }.into()
                }
                GroupType::Share => {
                    ShareGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() }.into()
                }
                GroupType::Classic | GroupType::Other => {
                    groups::to_body(&GroupRequest::Describe { group: group.clone() })
                }
            },
            GroupOperation::ListShareOffsets(group) => {
                let group = DescribeShareGroupOffsetsRequestGroup { group_id: group.clone(), ..Default::default() };
                DescribeShareGroupOffsetsRequest { groups: vec![group] }.into()
            }
            GroupOperation::AlterShareOffsets(group, offsets) => alter_offsets(group, offsets).into(),
            GroupOperation::DeleteShareOffsets(group, topics) => {
                let topic = |name: &String| DeleteShareGroupOffsetsRequestTopic { topic_name: name.clone() };
                DeleteShareGroupOffsetsRequest { group_id: group.clone(), topics: topics.iter().map(topic).collect() }
                    .into()
            }
            GroupOperation::DescribeConfigs(group) => topics::describe_configs(GROUP, group.clone()).into(),
            GroupOperation::AlterConfigs(group, configs) => topics::alter_configs(GROUP, group, configs).into(),
        }
    }

    pub(super) fn interpret(&self, body: &ResponseBody) -> AdminReply {
        let group = group_of(&self.operation);
        let subject = group.map_or_else(|| "the broker".to_owned(), |group| format!("group {group}"));
        let reply = |code, message: &Option<String>, outcome| {
            classify_error(code, message.as_ref(), &subject, true).unwrap_or(AdminReply::Done(outcome))
        };
        let reply = match body {
            ResponseBody::ListGroups(response) => Some(reply(response.error_code, &None, listings(response))),
            ResponseBody::ConsumerGroupDescribe(response) => {
                response.groups.first().map(|it| reply(it.error_code, &it.error_message, consumer_group(it)))
            }
            ResponseBody::ShareGroupDescribe(response) => {
                response.groups.first().map(|it| reply(it.error_code, &it.error_message, share_group(it)))
            }
            ResponseBody::DescribeGroups(_) => group.map(|group| classic_group(group, body)),
            ResponseBody::DescribeShareGroupOffsets(response) => {
                response.groups.first().map(|it| reply(it.error_code, &it.error_message, share_offsets(it)))
            }
            ResponseBody::AlterShareGroupOffsets(response) => {
                let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
                let results = partitions.map(|it| (it.error_code, &it.error_message));
                Some(offsets_changed(&subject, (response.error_code, &response.error_message), results.collect()))
            }
            ResponseBody::DeleteShareGroupOffsets(response) => {
                let results = response.responses.iter().map(|it| (it.error_code, &it.error_message));
                Some(offsets_changed(&subject, (response.error_code, &response.error_message), results.collect()))
            }
            ResponseBody::DescribeConfigs(response) => response.results.first().map(|it| {
                let (entries, overrides) = topics::config_entries(it, GROUP_CONFIG);
                reply(it.error_code, &it.error_message, Outcome::TopicConfigs { entries, overrides })
            }),
            ResponseBody::IncrementalAlterConfigs(response) => {
                response.responses.first().map(|it| reply(it.error_code, &it.error_message, Outcome::Altered))
            }
            _ => None,
        };
        reply.unwrap_or_else(incomplete_response)
    }
}

fn group_of(operation: &GroupOperation) -> Option<&str> {
    match operation {
        GroupOperation::List(_) => None,
        GroupOperation::Describe(group)
        | GroupOperation::ListShareOffsets(group)
        | GroupOperation::AlterShareOffsets(group, _)
        | GroupOperation::DeleteShareOffsets(group, _)
        | GroupOperation::DescribeConfigs(group)
        | GroupOperation::AlterConfigs(group, _) => Some(group),
    }
}

/// Returns the strings of an operation, whose lengths the protocol limits.
pub(super) fn names(operation: &GroupOperation) -> Vec<&str> {
    let mut names = Vec::from_iter(group_of(operation));
    match operation {
        GroupOperation::AlterShareOffsets(_, offsets) => names.extend(offsets.iter().map(|it| it.0.as_str())),
        GroupOperation::DeleteShareOffsets(_, topics) => names.extend(topics.iter().map(String::as_str)),
        GroupOperation::AlterConfigs(_, configs) => {
            names.extend(configs.iter().flat_map(|(name, value)| [name.as_str(), value.as_deref().unwrap_or("")]));
        }
        _ => {}
    }
    names
}

fn alter_offsets(group: &str, offsets: &[(String, i32, Offset)]) -> AlterShareGroupOffsetsRequest {
    let mut partitions = Vec::new();
    for (name, index, start) in offsets {
        let partition = AlterShareGroupOffsetsRequestPartition { partition_index: *index, start_offset: start.0 };
        partitions.push((name, partition));
    }
    let topics = group_by_key(partitions)
        .into_iter()
        .map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic { topic_name: name.clone(), partitions });
    AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.collect() }
}

type ItemResult<'a> = (i16, &'a Option<String>);

fn offsets_changed(subject: &str, whole: ItemResult<'_>, items: Vec<ItemResult<'_>>) -> AdminReply {
    let has_success = whole.0 == 0 && items.iter().any(|(code, _)| *code == 0);
    let mut results = [whole].into_iter().chain(items);
    match results.find_map(|(code, message)| classify_error(code, message.as_ref(), subject, true)) {
        Some(AdminReply::Rejected(_, message)) if has_success => AdminReply::PartlyApplied(message),
        Some(reply) => reply,
        None => AdminReply::Done(Outcome::PositionsSet),
    }
}

fn listings(response: &ListGroupsResponse) -> Outcome {
    let listing = |group: &ListedGroup| GroupListing {
        id: group.group_id.clone(),
        // Brokers report the type from version 5 on.
        group_type: match group.group_type.to_ascii_lowercase().as_str() {
            "" | "classic" => GroupType::Classic,
            "consumer" => GroupType::Consumer,
            "share" => GroupType::Share,
            _ => GroupType::Other,
        },
        protocol_type: group.protocol_type.clone(),
        state: group.group_state.clone(),
    };
    let mut groups: Vec<GroupListing> = response.groups.iter().map(listing).collect();
    groups.shared_sort();
    Outcome::GroupListings { groups }
}

fn partitions(assignment: &DescribedAssignment) -> Vec<(String, i32)> {
    let topics = assignment.topic_partitions.iter();
    let mut all: Vec<_> =
        topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_name.clone(), *index))).collect();
    all.shared_sort();
    all
}

/// The descriptions of consumer groups and share groups have the same fields, in different types.
macro_rules! description {
    ($group:expr, $type:expr, $instance:expr) => {{
        let members = $group.members.iter().map(|member| GroupMember {
            id: member.member_id.clone(),
            instance: $instance(member),
            client_id: member.client_id.clone(),
            host: member.client_host.clone(),
            partitions: partitions(&member.assignment),
        });
        let description = GroupDescription {
            group_type: $type,
            protocol_type: $type.name().to_owned(),
            state: $group.group_state.clone(),
            assignor: $group.assignor_name.clone(),
            epoch: Some($group.group_epoch),
            coordinator: -1,
            members: members.collect(),
            member_metadata: Vec::new(),
        };
        Outcome::GroupDescription { description }
    }};
}

fn consumer_group(group: &DescribedConsumerGroup) -> Outcome {
    let instance = |member: &DescribedConsumerGroupMember| member.instance_id.clone();
    description!(group, GroupType::Consumer, instance)
}

fn share_group(group: &DescribedShareGroup) -> Outcome {
    let instance = |_| None;
    description!(group, GroupType::Share, instance)
}

fn classic_group(group: &str, body: &ResponseBody) -> AdminReply {
    match groups::interpret(&GroupRequest::Describe { group: group.to_owned() }, body) {
        AdminReply::Done(Outcome::Group { state, kind, protocol, coordinator, members }) => {
            let described = if let ResponseBody::DescribeGroups(response) = body { &response.groups[..] } else { &[] };
            let described = described.iter().flat_map(|group| &group.members);
            let description = GroupDescription {
                group_type: GroupType::Classic,
                protocol_type: kind,
                state,
                assignor: protocol,
                epoch: None,
                coordinator,
                members,
                member_metadata: described.map(|member| member.member_metadata.clone()).collect(),
            };
            AdminReply::Done(Outcome::GroupDescription { description })
        }
        other => other,
    }
}

fn share_offsets(group: &DescribeShareGroupOffsetsResponseGroup) -> Outcome {
    let mut offsets = Vec::new();
    for topic in &group.topics {
        offsets.extend(topic.partitions.iter().map(|it| ShareOffset {
            topic: topic.topic_name.clone(),
            partition: it.partition_index,
            start: (it.error_code == 0 && it.start_offset >= 0).then_some(Offset(it.start_offset)),
            lag: u64::try_from(it.lag).ok(),
            error: ErrorCode::from_code(it.error_code).unwrap_or(ErrorCode::UnknownServerError),
        }));
    }
    offsets.shared_sort_by(|left, right| (&left.topic, left.partition).cmp(&(&right.topic, right.partition)));
    Outcome::ShareOffsets { offsets }
}
