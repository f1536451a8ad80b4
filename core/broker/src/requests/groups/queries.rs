//! OffsetFetch, DescribeGroups and ListGroups: questions that the fold answers, as soon as its leaders are sure that they lead. So nobody is
//! told less than was committed before he asked.

use super::{Caller, Cx, Groups, Key, Outcome, Wait, Waiter, partition_of, partitions, rules};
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
use crate::requests::pending::Table;
use crate::requests::{Ask, Kind};

/// The first version of OffsetFetch that asks about several groups.
const SEVERAL_GROUPS: i16 = 8;
/// The first one whose answer has an error on top.
const ERROR_ON_TOP: i16 = 2;
/// The first version of DescribeGroups that says that there is no such group.
const NO_SUCH_GROUP: i16 = 6;
/// What a client may do with a group: read, delete and describe it, and its configuration; all, as there are no permissions.
const OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;
const NOT_ASKED: i32 = i32::MIN;
/// The type of groups whose members join by JoinGroup.
const CLASSIC: &str = "classic";

/// A question under way.
#[derive(Debug)]
pub(in crate::requests) struct Query {
    caller: Caller,
    body: RequestBody,
    /// The partitions that know the answer, and whether this broker leads them, once that is known.
    leads: Vec<(RaftGroupId, Option<bool>)>,
}

/// The questions under way.
#[derive(Debug, Default)]
pub(in crate::requests) struct Queries {
    pub(in crate::requests) requests: Table<Query>,
}

impl Query {
    /// For checks: what is waited for.
    pub(in crate::requests) fn waits(&self, key: Key) -> Vec<Wait> {
        let open = self.leads.iter().enumerate().filter(|(_, (_, leads))| leads.is_none());
        open.map(|(at, (partition, _))| Wait::Group(Waiter::new(Kind::GroupsQuery, key, at), *partition)).collect()
    }

    /// The groups of a partition, if this broker is sure to lead it.
    fn groups<'a>(&self, cx: &Cx<'a>, partition: Option<RaftGroupId>) -> Result<&'a table::Groups, ErrorCode> {
        let leads = self.leads.iter().any(|(of, leads)| Some(*of) == partition && *leads == Some(true));
        partition.filter(|_| leads).and_then(|partition| cx.view.groups(partition)).ok_or(ErrorCode::NotCoordinator)
    }
}

impl Groups {
    /// Answers a question, when this broker is sure that it can.
    pub(super) fn ask(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let of = |group: &String| partition_of(cx.view, TopicKind::Offsets, group);
        let mut asked: Vec<RaftGroupId> = match &body {
            RequestBody::OffsetFetch(request) if caller.header.api_version < SEVERAL_GROUPS => {
                of(&request.group_id).into_iter().collect()
            }
            RequestBody::OffsetFetch(request) => {
                request.groups.iter().filter_map(|group| of(&group.group_id)).collect()
            }
            RequestBody::DescribeGroups(request) => request.groups.iter().filter_map(of).collect(),
            _ => partitions(cx.view),
        };
        asked.sort_unstable();
        asked.dedup();
        let early = cx.planted(Mutant::ServeBeforeLoaded);
        let stale = early || cx.planted(Mutant::StaleCoordinatorRead);
        let mut leads = Vec::new();
        for partition in asked {
            let here = cx.view.partition(partition).is_ok_and(|it| it.serves_in.is_ok() || (early && it.leading));
            if here && !stale {
                let waiter = Waiter::new(Kind::GroupsQuery, key, leads.len());
                cx.asks.push(Ask::Barrier { group: partition, waiter });
            }
            leads.push((partition, (!here || stale).then_some(here)));
        }
        let (conn, deadline) = (caller.conn, cx.now.mono + cx.config.settings.request_timeout);
        self.queries.requests.insert_reader(key, Query { caller, body, leads }, deadline, conn);
        self.answer_if_known(cx, key);
    }

    /// Whether the leader of a partition leads is known.
    pub(in crate::requests) fn confirmed(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: &Outcome) {
        let query = self.queries.requests.get_mut(waiter.key);
        if let Some((_, leads)) = query.and_then(|query| query.leads.get_mut(waiter.at())) {
            *leads = Some(matches!(outcome, Outcome::Confirmed(true)));
            self.answer_if_known(cx, waiter.key);
        }
    }

    fn answer_if_known(&mut self, cx: &mut Cx<'_>, key: Key) {
        let query = self.queries.requests.get(key);
        if query.is_some_and(|query| query.leads.iter().all(|(_, leads)| leads.is_some())) {
            self.answer_query(cx, key);
        }
    }

    /// Answers with what is known: a leader that cannot make sure in time is told to be none.
    pub(in crate::requests) fn answer_query(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(query) = self.queries.requests.remove(key) else { return };
        match &query.body {
            RequestBody::OffsetFetch(request) => {
                let response = fetched(cx, &query, request);
                cx.answer(&query.caller, response);
            }
            RequestBody::DescribeGroups(request) => {
                let response = self.described(cx, &query, request);
                cx.answer(&query.caller, response);
            }
            RequestBody::ListGroups(request) => {
                let response = self.listed(cx, &query, request);
                cx.answer(&query.caller, response);
            }
            other => unreachable!("{:?} is no question about groups", other.api_key()),
        }
    }

    /// The groups of a partition that have members, or will have some.
    fn running(&self, partition: RaftGroupId) -> impl Iterator<Item = &String> {
        let groups = self.leaders.get(&partition).into_iter().flat_map(|leader| &leader.groups);
        groups.filter(|(_, group)| !group.is_empty()).map(|(name, _)| name)
    }

    /// Looks at a group as its leader runs it, or would.
    fn peek<T>(&self, cx: &Cx<'_>, partition: RaftGroupId, name: &str, look: impl FnOnce(&Group) -> T) -> T {
        let running = self.leaders.get(&partition).and_then(|leader| leader.groups.get(name));
        match running {
            Some(group) => look(group),
            None => {
                let fold = cx.view.groups(partition).and_then(|groups| groups.generation(name));
                look(&Group::new(fold, rules(cx), cx.now.mono))
            }
        }
    }

    fn described(&self, cx: &Cx<'_>, query: &Query, request: &DescribeGroupsRequest) -> DescribeGroupsResponse {
        let version = query.caller.header.api_version;
        let groups = request.groups.iter().map(|name| {
            let authorized_operations = if request.include_authorized_operations { OPERATIONS } else { NOT_ASKED };
            let described = DescribedGroup {
                group_id: name.clone(),
                group_state: "Dead".to_owned(),
                authorized_operations,
                ..DescribedGroup::default()
            };
            let partition = partition_of(cx.view, TopicKind::Offsets, name);
            let (partition, fold) = match query.groups(cx, partition).map(|groups| (partition, groups)) {
                Ok((Some(partition), groups)) => (partition, groups),
                Ok((None, _)) | Err(_) => {
                    let (error_code, group_state) = (ErrorCode::NotCoordinator.code(), String::new());
                    return DescribedGroup { error_code, group_state, ..described };
                }
            };
            let runs = self.running(partition).any(|running| running == name);
            if !runs && !fold.names().any(|known| known == name) {
                let error = if version >= NO_SUCH_GROUP { ErrorCode::GroupIdNotFound } else { ErrorCode::None };
                let message = (error != ErrorCode::None).then(|| format!("Group {name} not found."));
                return DescribedGroup { error_code: error.code(), error_message: message, ..described };
            }
            self.peek(cx, partition, name, |group| {
                let (protocol_type, protocol) = group.protocol();
                let stable = group.state() == "Stable";
                let members = group.members().into_iter().map(|member| DescribedGroupMember {
                    member_id: member.who.member,
                    group_instance_id: member.who.instance,
                    client_id: member.client_id,
                    client_host: member.client_host,
                    // What was said in the generation before means nothing in the next.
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
        for partition in query.leads.iter().map(|(partition, _)| *partition) {
            let Ok(fold) = query.groups(cx, Some(partition)) else { continue };
            let mut names: Vec<&String> = fold.names().chain(self.running(partition)).collect();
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

/// Partitions of a topic, as a client names it.
#[derive(Clone, Debug)]
struct Wanted {
    name: String,
    id: TopicId,
    partitions: Vec<i32>,
    /// There is none with the id.
    unknown: bool,
}

/// Where a group stands in partitions of a topic; nothing where it has no position.
type Found = Vec<(Wanted, Vec<(i32, Option<CommittedOffset>)>)>;

/// Where a group stands. A topic that was made again under its name has no position yet; one that this broker has not heard of may have some.
fn positions(cx: &Cx<'_>, groups: &table::Groups, group: &str, wanted: Option<Vec<Wanted>>) -> Found {
    let image: Option<&Image> = cx.view.image();
    let forgets = !cx.planted(Mutant::OffsetsOutliveTopic);
    let valid = |offset: &CommittedOffset| !(forgets && image.is_some_and(|image| image.has_deleted(offset.topic)));
    let Some(wanted) = wanted else {
        let mut found: Found = Vec::new();
        for (topic, partition, position) in groups.positions(group).filter(|it| valid(&it.2.offset)) {
            let entry = (partition, Some(position.offset.clone()));
            match found.last_mut().filter(|last| last.0.name == topic) {
                Some(last) => last.1.push(entry),
                None => {
                    let (name, id) = (topic.to_owned(), position.offset.topic);
                    found.push((Wanted { name, id, partitions: Vec::new(), unknown: false }, vec![entry]));
                }
            }
        }
        return found;
    };
    let one = |topic: &str, partition: i32| {
        let position = groups.position(group, topic, partition).filter(|position| valid(&position.offset));
        (partition, position.map(|position| position.offset.clone()))
    };
    let all = wanted.into_iter().map(|wanted| {
        let named = match wanted.id {
            TopicId::ZERO => Some(wanted.name.clone()),
            id => image.and_then(|image| image.topic(id)).map(|topic| topic.name.clone()),
        };
        let stands = |partition: &i32| named.as_ref().map_or((*partition, None), |name| one(name, *partition));
        let found = wanted.partitions.iter().map(stands).collect();
        (Wanted { unknown: named.is_none(), ..wanted }, found)
    });
    all.collect()
}

/// Where a group stands, as the query found it.
fn find(cx: &Cx<'_>, query: &Query, group: &str, wanted: Option<Vec<Wanted>>) -> Result<Found, ErrorCode> {
    let partition = partition_of(cx.view, TopicKind::Offsets, group);
    query.groups(cx, partition).map(|groups| positions(cx, groups, group, wanted))
}

fn fetched_of_several(cx: &Cx<'_>, query: &Query, request: &OffsetFetchRequest) -> OffsetFetchResponse {
    let groups = request.groups.iter().map(|asked| {
        let wanted = asked.topics.as_ref().map(|topics| {
            let wanted = topics.iter().map(|topic| Wanted {
                name: topic.name.clone(),
                id: topic.topic_id,
                partitions: topic.partition_indexes.clone(),
                unknown: false,
            });
            wanted.collect()
        });
        let (topics, error) = match find(cx, query, &asked.group_id, wanted) {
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
            group_id: asked.group_id.clone(),
            topics: topics.collect(),
            error_code: error.code(),
        }
    });
    OffsetFetchResponse { groups: groups.collect(), ..OffsetFetchResponse::default() }
}

fn fetched(cx: &Cx<'_>, query: &Query, request: &OffsetFetchRequest) -> OffsetFetchResponse {
    let version = query.caller.header.api_version;
    if version >= SEVERAL_GROUPS {
        return fetched_of_several(cx, query, request);
    }
    let wanted: Option<Vec<Wanted>> = request.topics.as_ref().map(|topics| {
        let wanted = topics.iter().map(|topic| Wanted {
            name: topic.name.clone(),
            id: TopicId::ZERO,
            partitions: topic.partition_indexes.clone(),
            unknown: false,
        });
        wanted.collect()
    });
    let (found, error) = match find(cx, query, &request.group_id, wanted.clone()) {
        Ok(found) => (found, ErrorCode::None),
        // Version 1 has no other place for it than beside each partition.
        Err(error) if version < ERROR_ON_TOP => {
            let none = |topic: Wanted| {
                let partitions = topic.partitions.iter().map(|partition| (*partition, None)).collect();
                (topic, partitions)
            };
            (wanted.unwrap_or_default().into_iter().map(none).collect(), error)
        }
        Err(error) => (Vec::new(), error),
    };
    let beside = if version < ERROR_ON_TOP { error.code() } else { 0 };
    let topics = found.into_iter().map(|(topic, found)| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: found
            .into_iter()
            .map(|(partition, offset)| OffsetFetchResponsePartition {
                partition_index: partition,
                committed_offset: offset.as_ref().map_or(-1, |offset| offset.offset),
                committed_leader_epoch: offset.as_ref().map_or(-1, |offset| offset.leader_epoch),
                metadata: Some(offset.map(|offset| offset.metadata).unwrap_or_default()),
                error_code: beside,
            })
            .collect(),
    });
    OffsetFetchResponse { topics: topics.collect(), error_code: error.code(), ..OffsetFetchResponse::default() }
}
