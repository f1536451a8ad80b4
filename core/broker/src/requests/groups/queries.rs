//! OffsetFetch, DescribeGroups, ConsumerGroupDescribe, ShareGroupDescribe and ListGroups.
//!
//! These requests read the group table after a read barrier has confirmed leadership. A response therefore reflects
//! every commit that completed before the request was sent. A large response is built in slices: each group in it is
//! read in one step, but different groups may be read in different steps.

use std::collections::BTreeSet;

use super::heartbeats::plain;
use super::modern::not_found;
use super::{
    Caller, Cx, GroupCoordinator, Key, Outcome, View, Wait, Waiter, consumer_describe, group_config, offset_fetch,
    partition_of, share,
};
use crate::collections::CollectTree;
use crate::controller::command::TopicKind;
use crate::controller::image::Rejection;
use crate::coordinator::groups::classic::Group;
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::state::State;
use crate::coordinator::groups::table::{self, keys_after};
use crate::id::RaftGroupId;
use crate::kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsResponse, DescribedConsumerGroup,
    DescribedGroup, DescribedGroupMember, DescribedShareGroup, ListGroupsRequest, ListGroupsResponse, ListedGroup,
    OffsetFetchResponse, OffsetFetchResponseGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use crate::kafka::{ErrorCode, RequestBody, ResponseBody};
use crate::requests::Kind;
use crate::requests::coordinator::leadership::Leadership;
use crate::requests::coordinator::{partitions, partitions_of};
use crate::slices::Budget;

/// The first OffsetFetch version that takes several groups.
const BATCH_FETCH_FROM: i16 = 8;
/// The first DescribeGroups version that may return GROUP_ID_NOT_FOUND.
const GROUP_NOT_FOUND_FROM: i16 = 6;
/// The authorized operations on a group: READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS. All are allowed,
/// because there are no ACLs.
const OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;
const OPERATIONS_OMITTED: i32 = i32::MIN;
/// The number of offsets that are fetched per unit of work.
const OFFSETS_PER_UNIT: usize = 4;

/// The partition and group table of a group, if this broker's leadership was confirmed.
fn table_of<'a>(
    cx: &Cx<'a>,
    leadership: &Leadership,
    group: &str,
) -> Result<(RaftGroupId, &'a table::Groups), ErrorCode> {
    let partition = partition_of(cx.view, TopicKind::Offsets, group).ok_or(ErrorCode::NotCoordinator)?;
    leadership.of(partition)?;
    Ok((partition, cx.view.groups(partition).ok_or(ErrorCode::NotCoordinator)?))
}

/// The part of a response that has been built. Only the fields of the query's API are used.
#[derive(Debug, Default)]
struct Partial {
    described: Vec<DescribedGroup>,
    consumer_groups: Vec<DescribedConsumerGroup>,
    share_groups: Vec<DescribedShareGroup>,
    fetched: Vec<OffsetFetchResponseGroup>,
    listed: Vec<ListedGroup>,
    /// The number of partitions that are completely listed, and the last group visited in the next one.
    listed_to: (usize, Option<String>),
}

/// A pending read-only request.
#[derive(Debug)]
pub(super) struct Query {
    pub(super) caller: Caller,
    body: RequestBody,
    leadership: Leadership,
    partial: Partial,
}

impl Query {
    pub(super) fn waits(&self, key: Key) -> Vec<Wait> {
        self.leadership.waits(Kind::GroupsQuery, key)
    }
}

/// The partitions of `__consumer_offsets` that a query or a DeleteGroups request needs.
pub(super) fn requested_partitions(view: &dyn View, caller: &Caller, body: &RequestBody) -> BTreeSet<RaftGroupId> {
    let kind = TopicKind::Offsets;
    match body {
        RequestBody::OffsetFetch(request) if caller.header.api_version < BATCH_FETCH_FROM => {
            partitions_of(view, kind, [&request.group_id])
        }
        RequestBody::OffsetFetch(request) => partitions_of(view, kind, request.groups.iter().map(|it| &it.group_id)),
        RequestBody::DescribeGroups(request) => partitions_of(view, kind, &request.groups),
        RequestBody::ConsumerGroupDescribe(request) => partitions_of(view, kind, &request.group_ids),
        RequestBody::ShareGroupDescribe(request) => partitions_of(view, kind, &request.group_ids),
        RequestBody::DeleteGroups(request) => partitions_of(view, kind, &request.groups_names),
        _ => partitions(view, kind).iter().map(|partition| partition.group).collect_set(),
    }
}

impl GroupCoordinator {
    /// Starts a read barrier on each partition that the request needs.
    pub(super) fn start_query(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, mut body: RequestBody) {
        if let RequestBody::OffsetFetch(request) = &mut body {
            // A member epoch that is valid now is not checked again: a later heartbeat may raise it during the barrier.
            for group in request.groups.iter_mut().filter(|group| group.member_id.is_some()) {
                let table =
                    partition_of(cx.view, TopicKind::Offsets, &group.group_id).and_then(|it| cx.view.groups(it));
                let state = table.and_then(|table| table.modern(&group.group_id));
                if state.is_some_and(|it| it.validate_fetch(group.member_id.as_deref(), group.member_epoch).is_ok()) {
                    group.member_id = None;
                    group.member_epoch = -1;
                }
            }
        }
        let leadership = Leadership::confirm(cx, Kind::GroupsQuery, key, requested_partitions(cx.view, &caller, &body));
        let (conn, deadline) = (caller.conn, cx.now.mono + cx.config.settings.request_timeout);
        let query = Query { caller, body, leadership, partial: Partial::default() };
        self.queries.insert_reader(key, query, deadline, conn);
        self.respond_if_confirmed(cx, key);
    }

    /// Records the result of one read barrier.
    pub(super) fn resume_query(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: &Outcome) {
        if let Some(query) = self.queries.get_mut(waiter.key) {
            query.leadership.record(waiter, outcome);
            self.respond_if_confirmed(cx, waiter.key);
        }
    }

    fn respond_if_confirmed(&mut self, cx: &mut Cx<'_>, key: Key) {
        let query = self.queries.get(key);
        if query.is_some_and(|query| query.leadership.is_known()) {
            self.start_response(cx, key);
        }
    }

    /// Stops waiting for read barriers, and starts to build the response.
    pub(super) fn start_response(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(query) = self.queries.remove(key) else { return };
        let mut budget = Budget::of_request(cx.config.settings.slice_units);
        self.continue_response(cx, key, query, &mut budget);
    }

    /// Continues the unfinished responses. They share the slice, so that a small one does not wait for a large one.
    pub(super) fn continue_responses(&mut self, cx: &mut Cx<'_>) {
        let queries = std::mem::take(&mut self.responding);
        let count = queries.len();
        for (key, query) in queries {
            self.continue_response(cx, key, query, &mut Budget::new(cx.config.settings.slice_units).share(count));
        }
    }

    fn continue_response(&mut self, cx: &mut Cx<'_>, key: Key, mut query: Query, budget: &mut Budget) {
        if let Some(response) = self.build_response(cx, &mut query, budget) {
            return cx.respond(&query.caller, response);
        }
        self.responding.insert(key, query);
        self.schedule_slice(cx);
    }

    /// Adds to the response until the budget is spent. Returns the response once it is complete.
    fn build_response(&self, cx: &Cx<'_>, query: &mut Query, budget: &mut Budget) -> Option<ResponseBody> {
        let Query { caller, body, leadership, partial } = query;
        let version = caller.header.api_version;
        let table_of = |group: &str| table_of(cx, leadership, group).map(|(_, table)| table);
        Some(match body {
            RequestBody::OffsetFetch(request) if version < BATCH_FETCH_FROM => {
                offset_fetch::single(cx, table_of(&request.group_id), version, std::mem::take(request)).into()
            }
            RequestBody::OffsetFetch(request) => {
                for requested in &mut request.groups[partial.fetched.len()..] {
                    budget.remaining()?;
                    let table = table_of(&requested.group_id);
                    let group = offset_fetch::group(cx, table, request.require_stable, std::mem::take(requested));
                    let offsets: usize = group.topics.iter().map(|topic| topic.partitions.len()).sum();
                    budget.spend(2 + group.topics.len() + offsets / OFFSETS_PER_UNIT);
                    partial.fetched.push(group);
                }
                OffsetFetchResponse { groups: std::mem::take(&mut partial.fetched), ..Default::default() }.into()
            }
            RequestBody::DescribeGroups(request) => {
                for name in &mut request.groups[partial.described.len()..] {
                    budget.remaining()?;
                    let group = self.describe(cx, leadership, version, name);
                    budget.spend(2 + group.members.len());
                    let group_id = std::mem::take(name);
                    let has_operations = request.include_authorized_operations && group.error_code == 0;
                    let authorized_operations = if has_operations { OPERATIONS } else { OPERATIONS_OMITTED };
                    partial.described.push(DescribedGroup { group_id, authorized_operations, ..group });
                }
                DescribeGroupsResponse { groups: std::mem::take(&mut partial.described), ..Default::default() }.into()
            }
            RequestBody::ConsumerGroupDescribe(request) => {
                self.describe_consumer_groups(cx, leadership, request, &mut partial.consumer_groups, budget)?.into()
            }
            RequestBody::ShareGroupDescribe(request) => {
                self.describe_share_groups(cx, leadership, request, &mut partial.share_groups, budget)?.into()
            }
            RequestBody::ListGroups(request) => self.list(cx, leadership, request, partial, budget)?.into(),
            other => unreachable!("{:?} is not a group query", other.api_key()),
        })
    }

    /// The stored state of a group that has the type `kind`, which is not classic.
    fn find_modern<'a>(
        &self,
        cx: &Cx<'a>,
        leadership: &Leadership,
        name: &str,
        kind: GroupType,
    ) -> Result<&'a State, Rejection> {
        if name.is_empty() {
            return Err(plain(ErrorCode::InvalidGroupId));
        }
        let (partition, table) = table_of(cx, leadership, name).map_err(plain)?;
        let state = self.stored_modern(partition, table, name).filter(|state| state.kind() == kind);
        state.ok_or_else(|| not_found(name, kind, self.exists(partition, table, name)))
    }

    fn stored_modern<'a>(&self, partition: RaftGroupId, table: &'a table::Groups, name: &str) -> Option<&'a State> {
        self.shards.get(&partition).map_or(table.modern(name), |shard| shard.stored_modern(table, name))
    }

    /// Whether a group is stored, or its first classic members are joining.
    fn exists(&self, partition: RaftGroupId, table: &table::Groups, name: &str) -> bool {
        let loaded = self.shards.get(&partition).and_then(|shard| shard.groups.get(name));
        table.contains(name) || loaded.is_some_and(|group| !group.is_empty())
    }

    /// Continues a ConsumerGroupDescribe response, and returns it once it is complete.
    fn describe_consumer_groups(
        &self,
        cx: &Cx<'_>,
        leadership: &Leadership,
        request: &mut ConsumerGroupDescribeRequest,
        described: &mut Vec<DescribedConsumerGroup>,
        budget: &mut Budget,
    ) -> Option<ConsumerGroupDescribeResponse> {
        for name in &mut request.group_ids[described.len()..] {
            budget.remaining()?;
            let mut group = match self.find_modern(cx, leadership, name, GroupType::Consumer) {
                Ok(state) => consumer_describe::group(cx, name, state),
                Err(rejection) => DescribedConsumerGroup {
                    error_code: rejection.error.code(),
                    error_message: Some(rejection.message),
                    ..Default::default()
                },
            };
            budget.spend(consumer_describe::units(&group));
            group.group_id = std::mem::take(name);
            let has_operations = request.include_authorized_operations && group.error_code == 0;
            group.authorized_operations = if has_operations { OPERATIONS } else { OPERATIONS_OMITTED };
            described.push(group);
        }
        Some(ConsumerGroupDescribeResponse { groups: std::mem::take(described), ..Default::default() })
    }

    /// Continues a ShareGroupDescribe response, and returns it once it is complete.
    fn describe_share_groups(
        &self,
        cx: &Cx<'_>,
        leadership: &Leadership,
        request: &mut ShareGroupDescribeRequest,
        described: &mut Vec<DescribedShareGroup>,
        budget: &mut Budget,
    ) -> Option<ShareGroupDescribeResponse> {
        for name in &mut request.group_ids[described.len()..] {
            budget.remaining()?;
            let mut group = share::describe(cx, self.find_modern(cx, leadership, name, GroupType::Share));
            budget.spend(2 + group.members.iter().map(|it| 4 + 2 * it.subscribed_topic_names.len()).sum::<usize>());
            group.group_id = std::mem::take(name);
            if request.include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = OPERATIONS;
            }
            described.push(group);
        }
        Some(ShareGroupDescribeResponse { groups: std::mem::take(described), ..Default::default() })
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

    /// Describes a group, apart from its id and the authorized operations.
    fn describe(&self, cx: &Cx<'_>, leadership: &Leadership, version: i16, name: &str) -> DescribedGroup {
        let (partition, table) = match table_of(cx, leadership, name) {
            Ok(found) => found,
            Err(error) => return DescribedGroup { error_code: error.code(), ..DescribedGroup::default() },
        };
        let exists = self.exists(partition, table, name);
        if !exists || self.stored_modern(partition, table, name).is_some() {
            let error = if version >= GROUP_NOT_FOUND_FROM { ErrorCode::GroupIdNotFound } else { ErrorCode::None };
            return DescribedGroup {
                error_code: error.code(),
                error_message: (error != ErrorCode::None).then(|| not_found(name, GroupType::Classic, exists).message),
                group_state: "Dead".to_owned(),
                ..DescribedGroup::default()
            };
        }
        self.peek(cx, partition, name, |group| {
            let (protocol_type, protocol) = group.protocol();
            let stable = group.is_stable();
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
                ..DescribedGroup::default()
            }
        })
    }

    /// Continues a listing, and returns it once it is complete.
    fn list(
        &self,
        cx: &Cx<'_>,
        leadership: &Leadership,
        request: &ListGroupsRequest,
        Partial { listed, listed_to: (complete, after), .. }: &mut Partial,
        budget: &mut Budget,
    ) -> Option<ListGroupsResponse> {
        // A listing without the groups of a partition that this broker leads would look complete.
        if leadership.is_loading() {
            let error_code = ErrorCode::CoordinatorLoadInProgress.code();
            return Some(ListGroupsResponse { error_code, ..ListGroupsResponse::default() });
        }
        let wanted = |filter: &[String], value: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(value))
        };
        let all_types = [GroupType::Classic, GroupType::Consumer, GroupType::Share].into_iter();
        let types: Vec<GroupType> = all_types.filter(|kind| wanted(&request.types_filter, kind.name())).collect();
        for partition in leadership.confirmed().skip(*complete) {
            if let Some(table) = cx.view.groups(partition)
                && !types.is_empty()
            {
                let mut last: Option<&String> = None;
                for name in self.names_after(partition, table, after.as_deref()) {
                    if budget.is_spent() {
                        *after = last.cloned().or(after.take());
                        return None;
                    }
                    budget.spend(2 + request.states_filter.len() / 16);
                    last = Some(name);
                    let mut add = |kind: GroupType, protocol_type: &str, state: &str| {
                        if types.contains(&kind) && wanted(&request.states_filter, state) {
                            listed.push(ListedGroup {
                                group_id: name.clone(),
                                protocol_type: protocol_type.to_owned(),
                                group_state: state.to_owned(),
                                group_type: kind.name().to_owned(),
                            });
                        }
                    };
                    match self.stored_modern(partition, table, name) {
                        Some(state) => add(state.kind(), state.kind().name(), state.name()),
                        None => {
                            self.peek(cx, partition, name, |it| add(GroupType::Classic, it.protocol().0, it.state()))
                        }
                    }
                }
            }
            (*complete, *after) = (*complete + 1, None);
        }
        Some(ListGroupsResponse { groups: std::mem::take(listed), ..ListGroupsResponse::default() })
    }

    /// The names of a partition's groups that follow `after`, in order. They include the groups whose first members are
    /// still joining.
    fn names_after<'a>(
        &'a self,
        partition: RaftGroupId,
        table: &'a table::Groups,
        after: Option<&str>,
    ) -> impl Iterator<Item = &'a String> + use<'a> {
        let loaded = self.shards.get(&partition).map(|shard| shard.groups.range::<str, _>(keys_after(after)));
        let active = loaded.into_iter().flatten().filter(|(_, group)| !group.is_empty()).map(|(name, _)| name);
        let (mut stored, mut active) = (table.names_after(after).peekable(), active.peekable());
        std::iter::from_fn(move || {
            let next = *stored.peek().into_iter().chain(active.peek()).min()?;
            stored.next_if_eq(&next);
            active.next_if_eq(&next);
            Some(next)
        })
    }
}
