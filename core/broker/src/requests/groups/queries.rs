//! OffsetFetch, DescribeGroups and ListGroups.
//!
//! These requests read the group table after a read barrier has confirmed leadership. A response therefore reflects
//! every commit that completed before the request was sent.

use super::{Caller, Cx, GroupCoordinator, Key, Outcome, Wait, Waiter, group_config, partition_of, partitions};
use crate::controller::command::TopicKind;
use crate::controller::image::Image;
use crate::coordinator::groups::classic::Group;
use crate::coordinator::groups::records::CommittedOffset;
use crate::coordinator::groups::table;
use crate::id::{RaftGroupId, TopicId};
use crate::kafka::messages::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember, ListGroupsRequest,
    ListGroupsResponse, ListedGroup, OffsetFetchRequest, OffsetFetchResponse, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use crate::kafka::{ErrorCode, RequestBody};
use crate::mutants::Mutant;
use crate::requests::{Action, Kind};

/// The first OffsetFetch version that takes several groups.
const BATCH_FETCH_FROM: i16 = 8;
/// The first OffsetFetch version with a top-level error code.
const TOP_LEVEL_ERROR_FROM: i16 = 2;
/// The first DescribeGroups version that may return GROUP_ID_NOT_FOUND.
const GROUP_NOT_FOUND_FROM: i16 = 6;
/// The authorized operations on a group: READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS. All are allowed,
/// because there are no ACLs.
const OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;
const OPERATIONS_OMITTED: i32 = i32::MIN;
/// The type of the groups that use JoinGroup and SyncGroup.
const CLASSIC: &str = "classic";

/// A pending read-only request.
#[derive(Debug)]
pub(super) struct Query {
    caller: Caller,
    body: RequestBody,
    /// The partitions to read, each with whether this broker leads it. `None` while its read barrier is pending.
    leadership: Vec<(RaftGroupId, Option<bool>)>,
}

impl Query {
    pub(super) fn waits(&self, key: Key) -> Vec<Wait> {
        let open = self.leadership.iter().enumerate().filter(|(_, (_, leadership))| leadership.is_none());
        open.map(|(at, (partition, _))| Wait::Group(Waiter::new(Kind::GroupsQuery, key, at), *partition)).collect()
    }

    /// The group table of a partition, if this broker's leadership was confirmed.
    fn groups<'a>(&self, cx: &Cx<'a>, partition: Option<RaftGroupId>) -> Result<&'a table::Groups, ErrorCode> {
        let leadership =
            self.leadership.iter().any(|(of, leadership)| Some(*of) == partition && *leadership == Some(true));
        partition
            .filter(|_| leadership)
            .and_then(|partition| cx.view.groups(partition))
            .ok_or(ErrorCode::NotCoordinator)
    }
}

impl GroupCoordinator {
    /// Starts a read barrier on each partition that the request needs.
    pub(super) fn start_query(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let of = |group: &String| partition_of(cx.view, TopicKind::Offsets, group);
        let mut requested: Vec<RaftGroupId> = match &body {
            RequestBody::OffsetFetch(request) if caller.header.api_version < BATCH_FETCH_FROM => {
                of(&request.group_id).into_iter().collect()
            }
            RequestBody::OffsetFetch(request) => {
                request.groups.iter().filter_map(|group| of(&group.group_id)).collect()
            }
            RequestBody::DescribeGroups(request) => request.groups.iter().filter_map(of).collect(),
            _ => partitions(cx.view),
        };
        requested.sort_unstable();
        requested.dedup();
        let early = cx.planted(Mutant::ServeBeforeLoaded);
        let stale = early || cx.planted(Mutant::StaleCoordinatorRead);
        let mut leadership = Vec::new();
        for partition in requested {
            let is_leader =
                cx.view.partition(partition).is_ok_and(|it| it.serving_term.is_ok() || (early && it.leading));
            if is_leader && !stale {
                let waiter = Waiter::new(Kind::GroupsQuery, key, leadership.len());
                cx.actions.push(Action::Barrier { group: partition, waiter });
            }
            leadership.push((partition, (!is_leader || stale).then_some(is_leader)));
        }
        let (conn, deadline) = (caller.conn, cx.now.mono + cx.config.settings.request_timeout);
        self.queries.insert_reader(key, Query { caller, body, leadership }, deadline, conn);
        self.finish_query_if_ready(cx, key);
    }

    /// Records the result of one read barrier.
    pub(super) fn resume_query(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: &Outcome) {
        let query = self.queries.get_mut(waiter.key);
        if let Some((_, leadership)) = query.and_then(|query| query.leadership.get_mut(waiter.index())) {
            *leadership = Some(matches!(outcome, Outcome::Confirmed(true)));
            self.finish_query_if_ready(cx, waiter.key);
        }
    }

    fn finish_query_if_ready(&mut self, cx: &mut Cx<'_>, key: Key) {
        let query = self.queries.get(key);
        if query.is_some_and(|query| query.leadership.iter().all(|(_, leadership)| leadership.is_some())) {
            self.finish_query(cx, key);
        }
    }

    /// Sends the response. A partition whose barrier is still pending is treated as led by another broker.
    pub(super) fn finish_query(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(query) = self.queries.remove(key) else { return };
        match &query.body {
            RequestBody::OffsetFetch(request) => {
                let response = offset_fetch_response(cx, &query, request);
                cx.respond(&query.caller, response);
            }
            RequestBody::DescribeGroups(request) => {
                let response = self.described(cx, &query, request);
                cx.respond(&query.caller, response);
            }
            RequestBody::ListGroups(request) => {
                let response = self.listed(cx, &query, request);
                cx.respond(&query.caller, response);
            }
            other => unreachable!("{:?} is not a group query", other.api_key()),
        }
    }

    /// The groups of a partition that have members in memory, including members that are still joining.
    fn active(&self, partition: RaftGroupId) -> impl Iterator<Item = &String> {
        let groups = self.shards.get(&partition).into_iter().flat_map(|shard| &shard.groups);
        groups.filter(|(_, group)| !group.is_empty()).map(|(name, _)| name)
    }

    /// Calls `inspect` with the group's state machine, or with a temporary one loaded from the group table.
    fn peek<T>(&self, cx: &Cx<'_>, partition: RaftGroupId, name: &str, inspect: impl FnOnce(&Group) -> T) -> T {
        let active = self.shards.get(&partition).and_then(|shard| shard.groups.get(name));
        match active {
            Some(group) => inspect(group),
            None => {
                let table = cx.view.groups(partition).and_then(|groups| groups.generation(name));
                inspect(&Group::new(table, group_config(cx), cx.now.mono))
            }
        }
    }

    fn described(&self, cx: &Cx<'_>, query: &Query, request: &DescribeGroupsRequest) -> DescribeGroupsResponse {
        let version = query.caller.header.api_version;
        let groups = request.groups.iter().map(|name| {
            let authorized_operations =
                if request.include_authorized_operations { OPERATIONS } else { OPERATIONS_OMITTED };
            let described = DescribedGroup {
                group_id: name.clone(),
                group_state: "Dead".to_owned(),
                authorized_operations,
                ..DescribedGroup::default()
            };
            let partition = partition_of(cx.view, TopicKind::Offsets, name);
            let (partition, table) = match query.groups(cx, partition).map(|groups| (partition, groups)) {
                Ok((Some(partition), groups)) => (partition, groups),
                Ok((None, _)) | Err(_) => {
                    let (error_code, group_state) = (ErrorCode::NotCoordinator.code(), String::new());
                    return DescribedGroup { error_code, group_state, ..described };
                }
            };
            let is_active = self.active(partition).any(|active| active == name);
            if !is_active && !table.names().any(|known| known == name) {
                let error = if version >= GROUP_NOT_FOUND_FROM { ErrorCode::GroupIdNotFound } else { ErrorCode::None };
                let message = (error != ErrorCode::None).then(|| format!("Group {name} not found."));
                return DescribedGroup { error_code: error.code(), error_message: message, ..described };
            }
            self.peek(cx, partition, name, |group| {
                let (protocol_type, protocol) = group.protocol();
                let stable = group.state() == "Stable";
                let members = group.members().into_iter().map(|member| DescribedGroupMember {
                    member_id: member.identity.member,
                    group_instance_id: member.identity.instance,
                    client_id: member.client_id,
                    client_host: member.client_host,
                    // During a rebalance, the metadata and assignment of the previous generation are obsolete.
                    member_metadata: if stable { member.subscription } else { bytes::Bytes::new() },
                    member_assignment: if stable { member.assignment } else { bytes::Bytes::new() },
                });
                DescribedGroup {
                    group_state: group.state().to_owned(),
                    protocol_type: protocol_type.to_owned(),
                    protocol_data: protocol.filter(|_| stable).unwrap_or_default().to_owned(),
                    members: members.collect(),
                    ..described.clone()
                }
            })
        });
        DescribeGroupsResponse { groups: groups.collect(), ..DescribeGroupsResponse::default() }
    }

    fn listed(&self, cx: &Cx<'_>, query: &Query, request: &ListGroupsRequest) -> ListGroupsResponse {
        let wanted = |filter: &Vec<String>, value: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
        };
        let mut groups = Vec::new();
        for partition in query.leadership.iter().map(|(partition, _)| *partition) {
            let Ok(table) = query.groups(cx, Some(partition)) else { continue };
            let mut names: Vec<&String> = table.names().chain(self.active(partition)).collect();
            names.sort_unstable();
            names.dedup();
            for name in names {
                let listed = self.peek(cx, partition, name, |group| ListedGroup {
                    group_id: name.clone(),
                    protocol_type: group.protocol().0.to_owned(),
                    group_state: group.state().to_owned(),
                    group_type: CLASSIC.to_owned(),
                });
                if wanted(&request.states_filter, &listed.group_state) && wanted(&request.types_filter, CLASSIC) {
                    groups.push(listed);
                }
            }
        }
        ListGroupsResponse { groups, ..ListGroupsResponse::default() }
    }
}

/// A topic and its partitions, as named in an OffsetFetch request.
#[derive(Clone, Debug)]
struct RequestedTopic {
    name: String,
    id: TopicId,
    partitions: Vec<i32>,
    /// No topic has this id.
    unknown: bool,
}

/// The committed offset, if any, of each partition, grouped by topic.
type TopicOffsets = Vec<(RequestedTopic, Vec<(i32, Option<CommittedOffset>)>)>;

/// Looks up a group's committed offsets, or all of them if `wanted` is `None`.
///
/// Offsets of deleted topics are hidden, so a recreated topic starts without any. Offsets of topics that this broker
/// has not seen yet are returned.
fn committed_offsets(
    cx: &Cx<'_>,
    groups: &table::Groups,
    group: &str,
    wanted: Option<Vec<RequestedTopic>>,
) -> TopicOffsets {
    let image: Option<&Image> = cx.view.image();
    let valid = |offset: &CommittedOffset| {
        if cx.planted(Mutant::OffsetsOutliveTopic) {
            return true;
        }
        !image.is_some_and(|image| image.has_deleted(offset.topic))
    };
    let Some(wanted) = wanted else {
        let mut found: TopicOffsets = Vec::new();
        for (topic, partition, entry) in groups.offsets(group).filter(|it| valid(&it.2.offset)) {
            let item = (partition, Some(entry.offset.clone()));
            match found.last_mut().filter(|last| last.0.name == topic) {
                Some(last) => last.1.push(item),
                None => {
                    let (name, id) = (topic.to_owned(), entry.offset.topic);
                    found.push((RequestedTopic { name, id, partitions: Vec::new(), unknown: false }, vec![item]));
                }
            }
        }
        return found;
    };
    let one = |topic: &str, partition: i32| {
        let entry = groups.offset_entry(group, topic, partition).filter(|entry| valid(&entry.offset));
        (partition, entry.map(|entry| entry.offset.clone()))
    };
    let all = wanted.into_iter().map(|wanted| {
        let named = match wanted.id {
            TopicId::ZERO => Some(wanted.name.clone()),
            id => image.and_then(|image| image.topic(id)).map(|topic| topic.name.clone()),
        };
        let lookup = |partition: &i32| named.as_ref().map_or((*partition, None), |name| one(name, *partition));
        let found = wanted.partitions.iter().map(lookup).collect();
        (RequestedTopic { unknown: named.is_none(), ..wanted }, found)
    });
    all.collect()
}

/// Looks up a group's committed offsets, provided that leadership of its partition was confirmed.
fn find(
    cx: &Cx<'_>,
    query: &Query,
    group: &str,
    wanted: Option<Vec<RequestedTopic>>,
) -> Result<TopicOffsets, ErrorCode> {
    let partition = partition_of(cx.view, TopicKind::Offsets, group);
    query.groups(cx, partition).map(|groups| committed_offsets(cx, groups, group, wanted))
}

fn batch_offset_fetch_response(cx: &Cx<'_>, query: &Query, request: &OffsetFetchRequest) -> OffsetFetchResponse {
    let groups = request.groups.iter().map(|requested| {
        let wanted = requested.topics.as_ref().map(|topics| {
            let wanted = topics.iter().map(|topic| RequestedTopic {
                name: topic.name.clone(),
                id: topic.topic_id,
                partitions: topic.partition_indexes.clone(),
                unknown: false,
            });
            wanted.collect()
        });
        let (topics, error) = match find(cx, query, &requested.group_id, wanted) {
            Ok(found) => (found, ErrorCode::None),
            Err(error) => (Vec::new(), error),
        };
        let topics = topics.into_iter().map(|(topic, found)| OffsetFetchResponseTopics {
            name: topic.name,
            topic_id: topic.id,
            partitions: found
                .into_iter()
                .map(|(partition, offset)| OffsetFetchResponsePartitions {
                    partition_index: partition,
                    committed_offset: offset.as_ref().map_or(-1, |offset| offset.offset),
                    committed_leader_epoch: offset.as_ref().map_or(-1, |offset| offset.leader_epoch),
                    metadata: Some(offset.map(|offset| offset.metadata).unwrap_or_default()),
                    error_code: if topic.unknown { ErrorCode::UnknownTopicId.code() } else { 0 },
                })
                .collect(),
        });
        OffsetFetchResponseGroup {
            group_id: requested.group_id.clone(),
            topics: topics.collect(),
            error_code: error.code(),
        }
    });
    OffsetFetchResponse { groups: groups.collect(), ..OffsetFetchResponse::default() }
}

fn offset_fetch_response(cx: &Cx<'_>, query: &Query, request: &OffsetFetchRequest) -> OffsetFetchResponse {
    let version = query.caller.header.api_version;
    if version >= BATCH_FETCH_FROM {
        return batch_offset_fetch_response(cx, query, request);
    }
    let wanted: Option<Vec<RequestedTopic>> = request.topics.as_ref().map(|topics| {
        let wanted = topics.iter().map(|topic| RequestedTopic {
            name: topic.name.clone(),
            id: TopicId::ZERO,
            partitions: topic.partition_indexes.clone(),
            unknown: false,
        });
        wanted.collect()
    });
    let (found, error) = match find(cx, query, &request.group_id, wanted.clone()) {
        Ok(found) => (found, ErrorCode::None),
        // Version 1 can report an error only per partition.
        Err(error) if version < TOP_LEVEL_ERROR_FROM => {
            let none = |topic: RequestedTopic| {
                let partitions = topic.partitions.iter().map(|partition| (*partition, None)).collect();
                (topic, partitions)
            };
            (wanted.unwrap_or_default().into_iter().map(none).collect(), error)
        }
        Err(error) => (Vec::new(), error),
    };
    let partition_error = if version < TOP_LEVEL_ERROR_FROM { error.code() } else { 0 };
    let topics = found.into_iter().map(|(topic, found)| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: found
            .into_iter()
            .map(|(partition, offset)| OffsetFetchResponsePartition {
                partition_index: partition,
                committed_offset: offset.as_ref().map_or(-1, |offset| offset.offset),
                committed_leader_epoch: offset.as_ref().map_or(-1, |offset| offset.leader_epoch),
                metadata: Some(offset.map(|offset| offset.metadata).unwrap_or_default()),
                error_code: partition_error,
            })
            .collect(),
    });
    OffsetFetchResponse { topics: topics.collect(), error_code: error.code(), ..OffsetFetchResponse::default() }
}
