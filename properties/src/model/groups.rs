//! Consumer groups of one member at most, whose session does not end.

use std::collections::BTreeMap;

use tidelog_core::kafka::ErrorCode;
use tidelog_core::kafka::messages::*;

use super::{ANY_TEXT, Cluster, Model, OFFSETS_TOPIC, PORT, PREFIX, Turn, code, host, operations, refuse, words};

/// The longest name of a group, in bytes. Kafka has no such bound.
pub(super) const NAME_BYTES_MAX: usize = 1_024;

/// The member of a group.
#[derive(Debug)]
pub struct Member {
    /// The id that it was given.
    pub id: String,
    /// Its own, if it is static.
    pub instance: Option<String>,
    /// The ways to assign that it knows; the first is that of the group.
    pub protocols: Vec<JoinGroupRequestProtocol>,
    /// None until it has assigned.
    pub(super) assignment: Option<Vec<u8>>,
}

/// A consumer group.
#[derive(Debug, Default)]
pub struct Group {
    /// Zero until it has had a member.
    pub generation: i32,
    /// What kind of group it is.
    pub protocol_type: String,
    /// Who is in it.
    pub member: Option<Member>,
    /// Ids that were given to consumers who have not come again.
    pub pending: Vec<String>,
    /// What was committed last, by topic and partition.
    pub(super) positions: BTreeMap<(String, i32), OffsetCommitRequestPartition>,
}

impl Group {
    pub(super) fn exists(&self) -> bool {
        self.generation > 0 || !self.positions.is_empty()
    }

    fn state(&self) -> &'static str {
        match &self.member {
            None if self.exists() => "Empty",
            None => "Dead",
            Some(Member { assignment: None, .. }) => "CompletingRebalance",
            Some(_) => "Stable",
        }
    }

    /// The member, if it is the one that speaks, and in this generation.
    pub(super) fn hears(
        &mut self,
        id: &str,
        instance: &Option<String>,
        generation: i32,
    ) -> Result<&mut Member, ErrorCode> {
        let member = self.member.as_mut().ok_or(ErrorCode::UnknownMemberId)?;
        if instance.is_some() {
            refuse(member.instance != *instance, ErrorCode::UnknownMemberId)?;
            refuse(member.id != id, ErrorCode::FencedInstanceId)?;
        }
        refuse(member.id != id, ErrorCode::UnknownMemberId)?;
        refuse(generation != self.generation, ErrorCode::IllegalGeneration)?;
        Ok(member)
    }

    /// Whether the id was given to a consumer that had not come again. Now it has.
    fn comes_again(&mut self, id: &str) -> bool {
        self.pending.iter().position(|it| it == id).map(|at| self.pending.remove(at)).is_some()
    }

    /// `fresh` is the id that is given, if one is.
    fn join(&mut self, version: i16, asked: &JoinGroupRequest, fresh: &str) -> Result<JoinGroupResponse, ErrorCode> {
        let (instance, new) = (asked.group_instance_id.clone(), asked.member_id.is_empty());
        let id = if new { fresh.to_owned() } else { asked.member_id.clone() };
        let (mut leader, mut assignment, mut goes_on) = (id.clone(), None, false);
        match &self.member {
            None if new && instance.is_none() && version >= 4 => {
                self.pending.push(id);
                return Err(ErrorCode::MemberIdRequired);
            }
            None => refuse(!new && !self.comes_again(&id), ErrorCode::UnknownMemberId)?,
            Some(other) if other.id != id && (instance.is_none() || other.instance != instance) => {
                let common = asked.protocols.iter().any(|it| other.protocols.iter().any(|known| known.name == it.name));
                refuse(!common || asked.protocol_type != self.protocol_type, ErrorCode::InconsistentGroupProtocol)?;
                return Err(ErrorCode::UnknownMemberId);
            }
            // A static member is back. It is kept from assigning: by being told so (KIP-814), or that another leads.
            Some(former) if new => {
                assignment = former.assignment.clone().filter(|_| former.protocols[0].name == asked.protocols[0].name);
                goes_on = assignment.is_some();
                if goes_on && version < 9 {
                    leader.clone_from(&former.id);
                }
            }
            Some(_) => {
                let member = self.hears(&id, &instance, self.generation)?;
                goes_on = member.assignment.is_none() && member.protocols == asked.protocols;
            }
        }
        self.generation += i32::from(!goes_on);
        self.protocol_type.clone_from(&asked.protocol_type);
        let JoinGroupRequestProtocol { name, metadata } = asked.protocols[0].clone();
        let listed = JoinGroupResponseMember { member_id: id.clone(), group_instance_id: instance.clone(), metadata };
        let answer = JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: Some(asked.protocol_type.clone()),
            protocol_name: Some(name),
            members: if leader == id { vec![listed] } else { Vec::new() },
            leader,
            skip_assignment: assignment.is_some(),
            member_id: id.clone(),
            ..Default::default()
        };
        self.member = Some(Member { id, instance, protocols: asked.protocols.clone(), assignment });
        Ok(answer)
    }

    fn leave(&mut self, id: &str, instance: &Option<String>) -> Result<(), ErrorCode> {
        if self.comes_again(id) {
            return Ok(());
        }
        match self.hears(id, instance, self.generation) {
            // An operator names a static member by its instance alone.
            Err(ErrorCode::FencedInstanceId) if id.is_empty() => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        (self.member, self.generation) = (None, self.generation + 1);
        Ok(())
    }
}

impl Cluster {
    /// The broker that coordinates a group, once there are coordinators.
    pub fn coordinator(&self, group: &str) -> Option<i32> {
        let (_, partitions) = self.topics.get(OFFSETS_TOPIC)?;
        let hash = group.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
        Some(partitions[hash.checked_abs().unwrap_or(0) as usize % partitions.len()].leader)
    }
}

pub(super) fn find_coordinator(turn: &mut Turn<'_>, asked: &FindCoordinatorRequest) -> FindCoordinatorResponse {
    turn.hearsay = true;
    let find = |key: &String| {
        let found = match asked.key_type {
            0 => turn.after.coordinator(key).ok_or(ErrorCode::CoordinatorNotAvailable),
            1 => Err(ErrorCode::TransactionalIdAuthorizationFailed),
            _ => Err(ErrorCode::InvalidRequest),
        };
        let (node_id, host, port) = found.map_or((-1, String::new(), -1), |node| (node, host(node), PORT));
        Coordinator { key: key.clone(), node_id, host, port, error_code: code(&found), error_message: words(&found) }
    };
    let Coordinator { node_id, host, port, error_code, error_message, .. } = find(&asked.key);
    let coordinators = asked.coordinator_keys.iter().map(find).collect();
    FindCoordinatorResponse { throttle_time_ms: 0, error_code, error_message, node_id, host, port, coordinators }
}

impl Model {
    /// A group, if it was ever asked for.
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.get(name)
    }

    /// A group, if the broker that is asked coordinates it.
    pub(super) fn coordinated(&mut self, turn: &Turn<'_>, name: &str) -> Result<&mut Group, ErrorCode> {
        refuse(self.cluster.coordinator(name) != Some(turn.node), ErrorCode::NotCoordinator)?;
        Ok(self.groups.entry(name.to_owned()).or_default())
    }

    /// The same, if it can have members.
    fn joinable(&mut self, turn: &Turn<'_>, name: &str) -> Result<&mut Group, ErrorCode> {
        refuse(!(1..=NAME_BYTES_MAX).contains(&name.len()), ErrorCode::InvalidGroupId)?;
        self.coordinated(turn, name)
    }

    pub(super) fn join(&mut self, turn: &Turn<'_>, asked: &JoinGroupRequest, fresh: &str) -> JoinGroupResponse {
        let speaks = !asked.protocol_type.is_empty() && (1..=100).contains(&asked.protocols.len());
        let joined = refuse(asked.group_id.is_empty(), ErrorCode::InvalidGroupId)
            .and(refuse(!(1_000..=1_800_000).contains(&asked.session_timeout_ms), ErrorCode::InvalidSessionTimeout))
            .and(refuse(!speaks, ErrorCode::InconsistentGroupProtocol))
            .and_then(|()| self.joinable(turn, &asked.group_id)?.join(turn.version, asked, fresh));
        joined.unwrap_or_else(|error| JoinGroupResponse {
            error_code: error.code(),
            protocol_name: (turn.version < 7).then(String::new),
            member_id: if error == ErrorCode::MemberIdRequired { ANY_TEXT.into() } else { asked.member_id.clone() },
            ..Default::default()
        })
    }

    pub(super) fn sync(&mut self, turn: &Turn<'_>, asked: &SyncGroupRequest) -> SyncGroupResponse {
        let refused = |error: ErrorCode| SyncGroupResponse { error_code: error.code(), ..Default::default() };
        self.synced(turn, asked).unwrap_or_else(refused)
    }

    fn synced(&mut self, turn: &Turn<'_>, asked: &SyncGroupRequest) -> Result<SyncGroupResponse, ErrorCode> {
        let unsaid = asked.protocol_type.is_none() || asked.protocol_name.is_none();
        refuse(unsaid && turn.version >= 5, ErrorCode::InconsistentGroupProtocol)?;
        let group = self.joinable(turn, &asked.group_id)?;
        let protocol_type = Some(group.protocol_type.clone());
        let member = group.hears(&asked.member_id, &asked.group_instance_id, asked.generation_id)?;
        let protocol_name = Some(member.protocols[0].name.clone());
        let same = asked.protocol_type == protocol_type && asked.protocol_name == protocol_name;
        refuse(!unsaid && !same, ErrorCode::InconsistentGroupProtocol)?;
        let own = asked.assignments.iter().rfind(|it| it.member_id == member.id).map(|it| it.assignment.to_vec());
        let assignment = member.assignment.get_or_insert(own.unwrap_or_default()).clone().into();
        Ok(SyncGroupResponse { protocol_type, protocol_name, assignment, ..Default::default() })
    }

    pub(super) fn heartbeat(&mut self, turn: &Turn<'_>, asked: &HeartbeatRequest) -> HeartbeatResponse {
        let group = self.joinable(turn, &asked.group_id);
        let heard = group.and_then(|it| it.hears(&asked.member_id, &asked.group_instance_id, asked.generation_id));
        HeartbeatResponse { throttle_time_ms: 0, error_code: code(&heard) }
    }

    pub(super) fn leave(&mut self, turn: &Turn<'_>, asked: &LeaveGroupRequest) -> LeaveGroupResponse {
        let left = self.joinable(turn, &asked.group_id).and_then(|group| {
            if turn.version < 3 {
                group.leave(&asked.member_id, &None)?;
            }
            let leave = |MemberIdentity { member_id, group_instance_id, .. }| {
                let error_code = code(&group.leave(&member_id, &group_instance_id));
                MemberResponse { member_id, group_instance_id, error_code }
            };
            Ok(asked.members.iter().cloned().map(leave).collect())
        });
        LeaveGroupResponse { throttle_time_ms: 0, error_code: code(&left), members: left.unwrap_or_default() }
    }

    pub(super) fn describe_groups(&mut self, turn: &Turn<'_>, asked: &DescribeGroupsRequest) -> DescribeGroupsResponse {
        let authorized_operations = operations(asked.include_authorized_operations, &[3, 6, 8, 10, 11]);
        let groups = asked.groups.iter().map(|name| {
            let described = match self.coordinated(turn, name) {
                Ok(group) => described(group, turn.version),
                Err(error) => DescribedGroup { error_code: error.code(), ..Default::default() },
            };
            DescribedGroup { group_id: name.clone(), authorized_operations, ..described }
        });
        DescribeGroupsResponse { throttle_time_ms: 0, groups: groups.collect() }
    }

    /// Groups come in any order, and among those of others.
    pub(super) fn list_groups(
        &self,
        turn: &mut Turn<'_>,
        asked: &ListGroupsRequest,
        told: &ListGroupsResponse,
    ) -> ListGroupsResponse {
        let passes =
            |filter: &[String], value| filter.is_empty() || filter.iter().any(|it| it.eq_ignore_ascii_case(value));
        let mut own = BTreeMap::new();
        for (name, group) in self.groups.iter().filter(|(name, group)| name.starts_with(PREFIX) && group.exists()) {
            let wanted = passes(&asked.states_filter, group.state()) && passes(&asked.types_filter, "classic");
            if wanted && self.cluster.coordinator(name) == Some(turn.node) {
                let (group_id, protocol_type) = (name.clone(), group.protocol_type.clone());
                let (group_state, group_type) = (group.state().into(), "classic".into());
                own.insert(name, ListedGroup { group_id, protocol_type, group_state, group_type });
            }
        }
        let right = |it: &ListedGroup| {
            if it.group_id.starts_with(PREFIX) { own.remove(&it.group_id) } else { Some(it.clone()) }
        };
        let groups = told.groups.iter().filter_map(right).collect();
        turn.demand(own.is_empty(), "every group is listed");
        ListGroupsResponse { groups, ..Default::default() }
    }

    pub(super) fn delete_groups(&mut self, turn: &Turn<'_>, asked: &DeleteGroupsRequest) -> DeleteGroupsResponse {
        let results = asked.groups_names.iter().map(|name| {
            let deleted = self.coordinated(turn, name).and_then(|group| {
                refuse(!group.exists(), ErrorCode::GroupIdNotFound)?;
                refuse(group.member.is_some(), ErrorCode::NonEmptyGroup)?;
                *group = Group::default();
                Ok(())
            });
            DeletableGroupResult { group_id: name.clone(), error_code: code(&deleted) }
        });
        DeleteGroupsResponse { throttle_time_ms: 0, results: results.collect() }
    }
}

fn described(group: &Group, version: i16) -> DescribedGroup {
    let found = refuse(!group.exists() && version >= 6, ErrorCode::GroupIdNotFound);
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
        error_message: words(&found),
        group_state: group.state().into(),
        protocol_type: group.protocol_type.clone(),
        members: members.collect(),
        protocol_data: protocol.name,
        ..Default::default()
    }
}
