//! The requests of administrative calls about groups, and what their answers mean. Pure, as [`super::admin`].

use std::collections::BTreeMap;

use super::api::{GroupMember, Outcome};
use super::assignors::decode_assignment;
use super::connections::Node;
use super::replies::{AdminReply, silent, verdict};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, ListGroupsRequest, OffsetCommitRequest, OffsetCommitRequestPartition,
    OffsetCommitRequestTopic, OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

/// The newest versions that name topics; later ones send their ids.
pub(super) const VERSION_WITH_NAMES: i16 = 9;

/// A question or an order about groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum GroupRequest {
    List { broker: i32 },
    Describe { group: String },
    Positions { group: String },
    SetPositions { group: String, positions: Vec<(String, i32, Offset)> },
    Forget { group: String, places: Vec<(String, i32)> },
    Delete { group: String },
}

impl GroupRequest {
    /// Whether carrying it out changes something.
    pub(super) fn is_order(&self) -> bool {
        matches!(self, Self::SetPositions { .. } | Self::Forget { .. } | Self::Delete { .. })
    }

    /// The group it is about.
    pub(super) fn group(&self) -> Option<&str> {
        match self {
            Self::List { .. } => None,
            Self::Describe { group }
            | Self::Positions { group }
            | Self::SetPositions { group, .. }
            | Self::Forget { group, .. }
            | Self::Delete { group } => Some(group),
        }
    }
}

/// The newest version in which something can be asked: later ones name topics by their ids.
pub(super) fn version_max(what: &GroupRequest) -> i16 {
    match what {
        GroupRequest::Positions { .. } | GroupRequest::SetPositions { .. } => VERSION_WITH_NAMES,
        _ => i16::MAX,
    }
}

/// Asks who coordinates a group.
pub(super) fn find(group: &str) -> RequestBody {
    let (key, coordinator_keys) = (group.to_owned(), vec![group.to_owned()]);
    FindCoordinatorRequest { key, key_type: 0, coordinator_keys }.into()
}

/// The broker that coordinates.
pub(super) fn found(told: &FindCoordinatorResponse) -> Result<Node, AdminReply> {
    let one = told.coordinators.first().map(|one| (one.error_code, one.error_message.as_ref(), one.node_id));
    let (error, message, node) = one.unwrap_or((told.error_code, told.error_message.as_ref(), told.node_id));
    verdict(error, message, "the coordinator of the group", false).map_or(Ok(node), Err)
}

pub(super) fn request(what: &GroupRequest) -> RequestBody {
    match what {
        GroupRequest::Describe { group } => {
            DescribeGroupsRequest { groups: vec![group.clone()], include_authorized_operations: false }.into()
        }
        GroupRequest::Positions { group } => {
            let group = group.clone();
            let one = OffsetFetchRequestGroup { group_id: group.clone(), topics: None, ..Default::default() };
            OffsetFetchRequest { group_id: group, topics: None, groups: vec![one], require_stable: false }.into()
        }
        GroupRequest::SetPositions { group, positions } => {
            let mut topics: BTreeMap<&String, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
            for (topic, partition, offset) in positions {
                topics.entry(topic).or_default().push(OffsetCommitRequestPartition {
                    partition_index: *partition,
                    committed_offset: offset.0,
                    committed_leader_epoch: -1,
                    committed_metadata: None,
                });
            }
            let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
                name: name.clone(),
                topic_id: TopicId::ZERO,
                partitions,
            });
            OffsetCommitRequest { group_id: group.clone(), topics: topics.collect(), ..Default::default() }.into()
        }
        GroupRequest::Forget { group, places } => {
            let mut topics: BTreeMap<&String, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
            for (topic, partition) in places {
                topics.entry(topic).or_default().push(OffsetDeleteRequestPartition { partition_index: *partition });
            }
            let topic = |(name, partitions): (&String, _)| OffsetDeleteRequestTopic { name: name.clone(), partitions };
            OffsetDeleteRequest { group_id: group.clone(), topics: topics.into_iter().map(topic).collect() }.into()
        }
        GroupRequest::Delete { group } => DeleteGroupsRequest { groups_names: vec![group.clone()] }.into(),
        GroupRequest::List { .. } => ListGroupsRequest::default().into(),
    }
}

/// What the answer means.
pub(super) fn said(what: &GroupRequest, body: &ResponseBody) -> AdminReply {
    let about = what.group().map_or_else(|| "the broker".to_owned(), |group| format!("group {group}"));
    let wrong = |code, message: Option<&String>| verdict(code, message, &about, true);
    match (what, body) {
        (GroupRequest::List { .. }, ResponseBody::ListGroups(told)) => {
            wrong(told.error_code, None).unwrap_or_else(|| {
                let groups = told.groups.iter();
                let mut groups: Vec<_> = groups
                    .map(|group| (group.group_id.clone(), group.protocol_type.clone(), group.group_state.clone()))
                    .collect();
                groups.sort_unstable();
                AdminReply::Done(Outcome::Groups { groups })
            })
        }
        (GroupRequest::Describe { .. }, ResponseBody::DescribeGroups(told)) => described(told, wrong),
        (GroupRequest::Positions { .. }, ResponseBody::OffsetFetch(told)) => {
            let error = told.groups.first().map_or(told.error_code, |group| group.error_code);
            wrong(error, None).unwrap_or_else(|| AdminReply::Done(Outcome::Positions { positions: positions(told) }))
        }
        (GroupRequest::SetPositions { .. }, ResponseBody::OffsetCommit(told)) => {
            let partitions = told.topics.iter().flat_map(|topic| &topic.partitions);
            let error = partitions.map(|one| one.error_code).find(|error| *error != 0).unwrap_or(0);
            wrong(error, None).unwrap_or(AdminReply::Done(Outcome::PositionsSet))
        }
        (GroupRequest::Forget { .. }, ResponseBody::OffsetDelete(told)) => {
            let partitions = told.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
            let error = std::iter::once(told.error_code).chain(partitions).find(|error| *error != 0).unwrap_or(0);
            wrong(error, None).unwrap_or(AdminReply::Done(Outcome::PositionsSet))
        }
        (GroupRequest::Delete { .. }, ResponseBody::DeleteGroups(told)) => match told.results.first() {
            Some(result) => wrong(result.error_code, None).unwrap_or(AdminReply::Done(Outcome::Deleted)),
            None => silent(),
        },
        _ => silent(),
    }
}

fn described(told: &DescribeGroupsResponse, wrong: impl Fn(i16, Option<&String>) -> Option<AdminReply>) -> AdminReply {
    let Some(group) = told.groups.first() else { return silent() };
    if group.group_state == "Dead" {
        // Older versions have no error for it.
        let (error, message) = (ErrorCode::GroupIdNotFound, format!("there is no group {}", group.group_id));
        return AdminReply::Refused(error, message);
    }
    wrong(group.error_code, group.error_message.as_ref()).unwrap_or_else(|| {
        let members = group.members.iter().map(|member| GroupMember {
            id: member.member_id.clone(),
            instance: member.group_instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.client_host.clone(),
            partitions: match group.protocol_type.as_str() {
                "consumer" => decode_assignment(&member.member_assignment).into_iter().collect(),
                _ => Vec::new(),
            },
        });
        AdminReply::Done(Outcome::Group {
            state: group.group_state.clone(),
            kind: group.protocol_type.clone(),
            protocol: group.protocol_data.clone(),
            coordinator: -1,
            members: members.collect(),
        })
    })
}

fn positions(told: &OffsetFetchResponse) -> Vec<(String, i32, Offset)> {
    let several = told.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| {
        topic.partitions.iter().map(|one| (topic.name.clone(), one.partition_index, Offset(one.committed_offset)))
    });
    let one = told.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| (topic.name.clone(), one.partition_index, Offset(one.committed_offset)))
    });
    several.chain(one).filter(|(.., offset)| offset.0 >= 0).collect()
}
