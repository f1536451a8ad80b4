//! Models consumer groups with at most one member, whose session never expires. The coordinator may drop
//! an empty group at any time, so the model follows the responses in that.

use std::collections::BTreeMap;

use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

use super::{
    ANY_TEXT, Cluster, Context, Model, OFFSETS_TOPIC, PORT, PREFIX, TRANSACTIONS_FROM, TRANSACTIONS_TOPIC, code,
    fail_if, host, message_for, operations,
};

/// The maximum length of a group id, in bytes. Kafka has no such limit.
pub(super) const NAME_BYTES_MAX: usize = 1_024;

/// The member of a group.
#[derive(Debug)]
pub struct Member {
    /// The member id that the coordinator assigned.
    pub id: String,
    /// The group instance id of a static member.
    pub instance: Option<String>,
    /// The supported assignment protocols. The group uses the first.
    pub protocols: Vec<JoinGroupRequestProtocol>,
    /// `None` until the member has sent SyncGroup.
    pub(super) assignment: Option<Vec<u8>>,
}

/// A consumer group.
#[derive(Debug, Default)]
pub struct Group {
    /// The generation id, which is 0 until the first member joins.
    pub generation: i32,
    /// The protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The current member.
    pub member: Option<Member>,
    /// Member ids that were assigned to consumers that have not yet rejoined with them.
    pub pending: Vec<String>,
    /// The committed offsets, by topic and partition.
    pub(super) offsets: BTreeMap<(String, i32), OffsetCommitRequestPartition>,
}

impl Group {
    pub(super) fn exists(&self) -> bool {
        self.generation > 0 || !self.offsets.is_empty()
    }

    fn state(&self) -> &'static str {
        match &self.member {
            None if self.exists() => "Empty",
            None => "Dead",
            Some(Member { assignment: None, .. }) => "CompletingRebalance",
            Some(_) => "Stable",
        }
    }

    /// Returns the member if the member id, instance id and generation of a request match it.
    pub(super) fn validate_member(
        &mut self,
        id: &str,
        instance: &Option<String>,
        generation: i32,
    ) -> Result<&mut Member, ErrorCode> {
        let member = self.member.as_mut().ok_or(ErrorCode::UnknownMemberId)?;
        if instance.is_some() {
            fail_if(member.instance != *instance, ErrorCode::UnknownMemberId)?;
            fail_if(member.id != id, ErrorCode::FencedInstanceId)?;
        }
        fail_if(member.id != id, ErrorCode::UnknownMemberId)?;
        fail_if(generation != self.generation, ErrorCode::IllegalGeneration)?;
        Ok(member)
    }

    /// Removes a pending member id and returns whether it was present.
    fn take_pending(&mut self, id: &str) -> bool {
        self.pending.iter().position(|it| it == id).map(|at| self.pending.remove(at)).is_some()
    }

    /// `new_id` is the member id to assign if the request has none.
    fn join(&mut self, version: i16, request: &JoinGroupRequest, new_id: &str) -> Result<JoinGroupResponse, ErrorCode> {
        let (instance, new) = (request.group_instance_id.clone(), request.member_id.is_empty());
        let id = if new { new_id.to_owned() } else { request.member_id.clone() };
        let (mut leader, mut assignment, mut same_generation) = (id.clone(), None, false);
        let shares_protocol = |member: &Member| {
            let is_known = |name: &String| member.protocols.iter().any(|known| known.name == *name);
            request.protocol_type == self.protocol_type && request.protocols.iter().any(|it| is_known(&it.name))
        };
        let has_protocols = !request.protocol_type.is_empty() && (1..=100).contains(&request.protocols.len());
        let is_compatible = has_protocols && self.member.as_ref().is_none_or(shares_protocol);
        fail_if(!is_compatible, ErrorCode::InconsistentGroupProtocol)?;
        match &self.member {
            None if new && instance.is_none() && version >= 4 => {
                self.pending.push(id);
                return Err(ErrorCode::MemberIdRequired);
            }
            None => fail_if(!new && !self.take_pending(&id), ErrorCode::UnknownMemberId)?,
            Some(other) if other.id != id && (instance.is_none() || other.instance != instance) => {
                return Err(ErrorCode::UnknownMemberId);
            }
            // A static member rejoins. To keep it from computing an assignment, the coordinator sets `skip_assignment`
            // (KIP-814) or, before version 9, names another member as leader.
            Some(former) if new => {
                assignment =
                    former.assignment.clone().filter(|_| former.protocols[0].name == request.protocols[0].name);
                same_generation = assignment.is_some();
                if same_generation && version < 9 {
                    leader.clone_from(&former.id);
                }
            }
            Some(_) => {
                let member = self.validate_member(&id, &instance, self.generation)?;
                same_generation = member.assignment.is_none() && member.protocols == request.protocols;
            }
        }
        self.generation += i32::from(!same_generation);
        self.protocol_type.clone_from(&request.protocol_type);
        let JoinGroupRequestProtocol { name, metadata } = request.protocols[0].clone();
        let listed = JoinGroupResponseMember { member_id: id.clone(), group_instance_id: instance.clone(), metadata };
        let response = JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: Some(request.protocol_type.clone()),
            protocol_name: Some(name),
            members: if leader == id { vec![listed] } else { Vec::new() },
            leader,
            skip_assignment: assignment.is_some(),
            member_id: id.clone(),
            ..Default::default()
        };
        self.member = Some(Member { id, instance, protocols: request.protocols.clone(), assignment });
        Ok(response)
    }

    fn leave(&mut self, id: &str, instance: &Option<String>) -> Result<(), ErrorCode> {
        if self.take_pending(id) {
            return Ok(());
        }
        match self.validate_member(id, instance, self.generation) {
            // An admin client removes a static member by its instance id alone.
            Err(ErrorCode::FencedInstanceId) if id.is_empty() => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        (self.member, self.generation) = (None, self.generation + 1);
        Ok(())
    }
}

impl Cluster {
    /// Returns the broker that coordinates `group`, or `None` if the offsets topic does not exist yet.
    pub fn coordinator(&self, group: &str) -> Option<i32> {
        self.leader_of_key(OFFSETS_TOPIC, group)
    }

    /// Returns the leader of the partition of an internal topic that holds `key`.
    fn leader_of_key(&self, topic: &str, key: &str) -> Option<i32> {
        let (_, partitions) = self.topics.get(topic)?;
        Some(partitions[partition_of_key(key, partitions.len())].leader)
    }
}

/// Returns the partition of an internal topic that holds a group id or a transactional id.
pub fn partition_of_key(key: &str, partitions: usize) -> usize {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0) as usize % partitions
}

pub(super) fn find_coordinator(cx: &mut Context<'_>, request: &FindCoordinatorRequest) -> FindCoordinatorResponse {
    cx.may_be_stale = true;
    let find = |key: &String| {
        let found = match request.key_type {
            0 => cx.after.coordinator(key).ok_or(ErrorCode::CoordinatorNotAvailable),
            1 if cx.after.level >= TRANSACTIONS_FROM => {
                cx.after.leader_of_key(TRANSACTIONS_TOPIC, key).ok_or(ErrorCode::CoordinatorNotAvailable)
            }
            1 if cx.version < 4 => Err(ErrorCode::TransactionalIdAuthorizationFailed),
            1 => Err(ErrorCode::UnsupportedVersion),
            _ => Err(ErrorCode::InvalidRequest),
        };
        let (node_id, host, port) = found.map_or((-1, String::new(), -1), |node| (node, host(node), PORT));
        Coordinator {
            key: key.clone(),
            node_id,
            host,
            port,
            error_code: code(&found),
            error_message: message_for(&found),
        }
    };
    let Coordinator { node_id, host, port, error_code, error_message, .. } = find(&request.key);
    let coordinators = request.coordinator_keys.iter().map(find).collect();
    FindCoordinatorResponse { throttle_time_ms: 0, error_code, error_message, node_id, host, port, coordinators }
}

impl Model {
    /// Returns a group that any request has referred to.
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.get(name)
    }

    /// Forgets the generation of each group without members that `actual` shows to have been dropped. The coordinator
    /// periodically drops the groups that have neither members nor offsets.
    pub(super) fn follow_dropped_groups(&mut self, request: &RequestBody, actual: &ResponseBody) {
        let not_found = ErrorCode::GroupIdNotFound.code();
        let dropped: Vec<&String> = match (request, actual) {
            (RequestBody::JoinGroup(join), ResponseBody::JoinGroup(actual)) if actual.generation_id == 1 => {
                vec![&join.group_id]
            }
            (RequestBody::OffsetDelete(delete), ResponseBody::OffsetDelete(actual))
                if actual.error_code == not_found =>
            {
                vec![&delete.group_id]
            }
            (RequestBody::OffsetCommit(commit), ResponseBody::OffsetCommit(actual)) => {
                let mut codes = actual.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
                let is_missing = codes.any(|code| code == not_found || code == ErrorCode::IllegalGeneration.code());
                is_missing.then_some(&commit.group_id).into_iter().collect()
            }
            (_, ResponseBody::DescribeGroups(actual)) => {
                let typeless =
                    actual.groups.iter().filter(|it| !it.group_state.is_empty() && it.protocol_type.is_empty());
                typeless.map(|it| &it.group_id).collect()
            }
            (_, ResponseBody::ListGroups(actual)) => {
                actual.groups.iter().filter(|it| it.protocol_type.is_empty()).map(|it| &it.group_id).collect()
            }
            (_, ResponseBody::DeleteGroups(actual)) => {
                // A request may name a group twice. Only the first result shows the state before the request.
                let first = |name: &String| actual.results.iter().find(|it| it.group_id == *name);
                let names = actual.results.iter().map(|it| &it.group_id);
                names.filter(|name| first(name).is_some_and(|it| it.error_code == not_found)).collect()
            }
            _ => Vec::new(),
        };
        for name in dropped {
            if let Some(group) = self.groups.get_mut(name).filter(|group| group.member.is_none()) {
                (group.generation, group.protocol_type) = (0, String::new());
            }
        }
    }

    /// Returns the group if the broker that received the request is its coordinator.
    pub(super) fn coordinated(&mut self, cx: &Context<'_>, name: &str) -> Result<&mut Group, ErrorCode> {
        fail_if(self.cluster.coordinator(name) != Some(cx.node), ErrorCode::NotCoordinator)?;
        Ok(self.groups.entry(name.to_owned()).or_default())
    }

    /// Like [`Self::coordinated`], but also validates the group id.
    fn joinable(&mut self, cx: &Context<'_>, name: &str) -> Result<&mut Group, ErrorCode> {
        fail_if(!(1..=NAME_BYTES_MAX).contains(&name.len()), ErrorCode::InvalidGroupId)?;
        self.coordinated(cx, name)
    }

    pub(super) fn join(&mut self, cx: &Context<'_>, request: &JoinGroupRequest, new_id: &str) -> JoinGroupResponse {
        let joined = fail_if(request.group_id.is_empty(), ErrorCode::InvalidGroupId)
            .and(fail_if(!(1_000..=1_800_000).contains(&request.session_timeout_ms), ErrorCode::InvalidSessionTimeout))
            .and_then(|()| self.joinable(cx, &request.group_id)?.join(cx.version, request, new_id));
        joined.unwrap_or_else(|error| JoinGroupResponse {
            error_code: error.code(),
            protocol_name: (cx.version < 7).then(String::new),
            member_id: if error == ErrorCode::MemberIdRequired { ANY_TEXT.into() } else { request.member_id.clone() },
            ..Default::default()
        })
    }

    pub(super) fn sync(&mut self, cx: &Context<'_>, request: &SyncGroupRequest) -> SyncGroupResponse {
        let rejected = |error: ErrorCode| SyncGroupResponse { error_code: error.code(), ..Default::default() };
        self.synced(cx, request).unwrap_or_else(rejected)
    }

    fn synced(&mut self, cx: &Context<'_>, request: &SyncGroupRequest) -> Result<SyncGroupResponse, ErrorCode> {
        let unspecified = request.protocol_type.is_none() || request.protocol_name.is_none();
        fail_if(unspecified && cx.version >= 5, ErrorCode::InconsistentGroupProtocol)?;
        let group = self.joinable(cx, &request.group_id)?;
        let protocol_type = Some(group.protocol_type.clone());
        let member = group.validate_member(&request.member_id, &request.group_instance_id, request.generation_id)?;
        let protocol_name = Some(member.protocols[0].name.clone());
        let same = request.protocol_type == protocol_type && request.protocol_name == protocol_name;
        fail_if(!unspecified && !same, ErrorCode::InconsistentGroupProtocol)?;
        let own = request.assignments.iter().rfind(|it| it.member_id == member.id).map(|it| it.assignment.to_vec());
        let assignment = member.assignment.get_or_insert(own.unwrap_or_default()).clone().into();
        Ok(SyncGroupResponse { protocol_type, protocol_name, assignment, ..Default::default() })
    }

    pub(super) fn heartbeat(&mut self, cx: &Context<'_>, request: &HeartbeatRequest) -> HeartbeatResponse {
        let group = self.joinable(cx, &request.group_id);
        let validated = group
            .and_then(|it| it.validate_member(&request.member_id, &request.group_instance_id, request.generation_id));
        HeartbeatResponse { throttle_time_ms: 0, error_code: code(&validated) }
    }

    pub(super) fn leave(&mut self, cx: &Context<'_>, request: &LeaveGroupRequest) -> LeaveGroupResponse {
        let left = self.joinable(cx, &request.group_id).and_then(|group| {
            if cx.version < 3 {
                group.leave(&request.member_id, &None)?;
            }
            let leave = |MemberIdentity { member_id, group_instance_id, .. }| {
                let error_code = code(&group.leave(&member_id, &group_instance_id));
                MemberResponse { member_id, group_instance_id, error_code }
            };
            Ok(request.members.iter().cloned().map(leave).collect())
        });
        LeaveGroupResponse { throttle_time_ms: 0, error_code: code(&left), members: left.unwrap_or_default() }
    }

    pub(super) fn describe_groups(
        &mut self,
        cx: &Context<'_>,
        request: &DescribeGroupsRequest,
    ) -> DescribeGroupsResponse {
        let groups = request.groups.iter().map(|name| {
            let described = match self.coordinated(cx, name) {
                Ok(group) => described(group, cx.version),
                Err(error) => DescribedGroup { error_code: error.code(), ..Default::default() },
            };
            let has_operations = request.include_authorized_operations && described.error_code == 0;
            let authorized_operations = operations(has_operations, &[3, 6, 8, 10, 11]);
            DescribedGroup { group_id: name.clone(), authorized_operations, ..described }
        });
        DescribeGroupsResponse { throttle_time_ms: 0, groups: groups.collect() }
    }

    /// The response may list groups in any order, and includes the groups of other clients.
    pub(super) fn list_groups(
        &self,
        cx: &mut Context<'_>,
        request: &ListGroupsRequest,
        actual: &ListGroupsResponse,
    ) -> ListGroupsResponse {
        let passes =
            |filter: &[String], value| filter.is_empty() || filter.iter().any(|it| it.eq_ignore_ascii_case(value));
        let mut own = BTreeMap::new();
        for (name, group) in self.groups.iter().filter(|(name, group)| name.starts_with(PREFIX) && group.exists()) {
            let wanted = passes(&request.states_filter, group.state()) && passes(&request.types_filter, "classic");
            if wanted && self.cluster.coordinator(name) == Some(cx.node) {
                let (group_id, protocol_type) = (name.clone(), group.protocol_type.clone());
                let (group_state, group_type) = (group.state().into(), "classic".into());
                own.insert(name, ListedGroup { group_id, protocol_type, group_state, group_type });
            }
        }
        let expected = |it: &ListedGroup| {
            if it.group_id.starts_with(PREFIX) { own.remove(&it.group_id) } else { Some(it.clone()) }
        };
        let groups = actual.groups.iter().filter_map(expected).collect();
        let may_be_dropped =
            |name: &&String| self.groups[*name].member.is_none() && self.groups[*name].offsets.is_empty();
        cx.require(own.keys().all(may_be_dropped), "every group is listed");
        ListGroupsResponse { groups, ..Default::default() }
    }

    pub(super) fn delete_groups(&mut self, cx: &Context<'_>, request: &DeleteGroupsRequest) -> DeleteGroupsResponse {
        let results = request.groups_names.iter().map(|name| {
            let deleted = self.coordinated(cx, name).and_then(|group| {
                fail_if(!group.exists(), ErrorCode::GroupIdNotFound)?;
                fail_if(group.member.is_some(), ErrorCode::NonEmptyGroup)?;
                *group = Group::default();
                Ok(())
            });
            DeletableGroupResult { group_id: name.clone(), error_code: code(&deleted), ..Default::default() }
        });
        DeleteGroupsResponse { throttle_time_ms: 0, results: results.collect() }
    }
}

fn described(group: &Group, version: i16) -> DescribedGroup {
    let found = fail_if(!group.exists() && version >= 6, ErrorCode::GroupIdNotFound);
    let stable = group.member.as_ref().filter(|member| member.assignment.is_some());
    let protocol = stable.map(|member| member.protocols[0].clone()).unwrap_or_default();
    let members = group.member.iter().map(|member| DescribedGroupMember {
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        client_id: ANY_TEXT.into(),
        client_host: format!("/{ANY_TEXT}"),
        member_metadata: protocol.metadata.clone(),
        member_assignment: member.assignment.clone().unwrap_or_default().into(),
    });
    DescribedGroup {
        error_code: code(&found),
        error_message: message_for(&found),
        group_state: group.state().into(),
        protocol_type: group.protocol_type.clone(),
        members: members.collect(),
        protocol_data: protocol.name,
        ..Default::default()
    }
}
