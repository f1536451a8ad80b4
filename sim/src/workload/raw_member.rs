//! A consumer in a group as its requests show it: whoever sends them by hand says when, and what comes of it.

use tidelog_core::kafka::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, JoinGroupRequest, JoinGroupRequestProtocol,
    LeaveGroupRequest, MemberIdentity, OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetFetchRequest, OffsetFetchRequestGroup, SyncGroupRequest, SyncGroupRequestAssignment,
};
use tidelog_core::kafka::{ErrorCode, RequestBody, ResponseBody};

/// The newest versions in which members, and partitions by name, are as they are written here.
pub(super) const JOIN_VERSION: i16 = 9;
pub(super) const COMMIT_VERSION: i16 = 9;
pub(super) const FETCH_VERSION: i16 = 9;
/// Up to this version a coordinator takes a consumer in before it was told its id (KIP-394).
pub(super) const JOIN_UNTOLD_VERSION: i16 = 3;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Consumer {
    pub(super) group: String,
    pub(super) instance: Option<String>,
    /// The id that it was given, if it was.
    pub(super) id: String,
    /// The generation that it knows; -1 of none.
    pub(super) generation: i32,
    /// Of a leader, whom it has to give something to do.
    pub(super) members: Vec<String>,
    /// Whether it knows what to do in its generation.
    pub(super) assigned: bool,
    pub(super) session_ms: i32,
    pub(super) rebalance_ms: i32,
}

impl Consumer {
    pub(super) fn new(group: String, session_ms: i32, rebalance_ms: i32) -> Self {
        let (id, generation, members) = (String::new(), -1, Vec::new());
        Self { group, instance: None, id, generation, members, assigned: false, session_ms, rebalance_ms }
    }

    pub(super) fn join(&self) -> RequestBody {
        let protocols = vec![JoinGroupRequestProtocol { name: "by-hand".to_owned(), ..Default::default() }];
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            session_timeout_ms: self.session_ms,
            rebalance_timeout_ms: self.rebalance_ms,
            protocol_type: "by-hand".to_owned(),
            protocols,
            reason: None,
        };
        request.into()
    }

    /// What it assigns names the generation and the member, so that no two are the same.
    pub(super) fn sync(&self) -> RequestBody {
        let assignment = |member: &String| SyncGroupRequestAssignment {
            member_id: member.clone(),
            assignment: format!("{} {member}", self.generation).into_bytes().into(),
        };
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: Some("by-hand".to_owned()),
            protocol_name: Some("by-hand".to_owned()),
            assignments: self.members.iter().map(assignment).collect(),
        };
        request.into()
    }

    pub(super) fn heartbeat(&self) -> RequestBody {
        let (group_id, member_id) = (self.group.clone(), self.id.clone());
        let (generation_id, group_instance_id) = (self.generation, self.instance.clone());
        HeartbeatRequest { group_id, generation_id, member_id, group_instance_id }.into()
    }

    pub(super) fn leave(&self) -> RequestBody {
        let member =
            MemberIdentity { member_id: self.id.clone(), group_instance_id: self.instance.clone(), reason: None };
        let (group_id, member_id) = (self.group.clone(), self.id.clone());
        LeaveGroupRequest { group_id, member_id, members: vec![member] }.into()
    }

    pub(super) fn commit(&self, (name, partition_index): (String, i32), committed_offset: i64) -> RequestBody {
        let partition = OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            committed_leader_epoch: -1,
            committed_metadata: None,
        };
        let topic = OffsetCommitRequestTopic { name, partitions: vec![partition], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            retention_time_ms: -1,
            topics: vec![topic],
        };
        request.into()
    }

    /// Learns from an answer; gives the error that it says.
    pub(super) fn heard(&mut self, answer: &ResponseBody) -> ErrorCode {
        let code = match answer {
            ResponseBody::JoinGroup(told) => {
                if !told.member_id.is_empty() {
                    self.id.clone_from(&told.member_id);
                }
                if told.error_code == 0 {
                    (self.generation, self.assigned) = (told.generation_id, false);
                    self.members = told.members.iter().map(|member| member.member_id.clone()).collect();
                }
                told.error_code
            }
            ResponseBody::SyncGroup(told) => {
                self.assigned |= told.error_code == 0;
                told.error_code
            }
            ResponseBody::Heartbeat(told) => told.error_code,
            ResponseBody::LeaveGroup(told) => told.error_code,
            ResponseBody::OffsetCommit(told) => told.topics[0].partitions[0].error_code,
            other => panic!("a consumer does not ask for {other:?}"),
        };
        ErrorCode::from_code(code).expect("a broker answers with an error that is one")
    }
}

/// Asks where a group stands, in [`FETCH_VERSION`].
pub(super) fn positions(group: &str) -> RequestBody {
    let group = OffsetFetchRequestGroup { group_id: group.to_owned(), member_epoch: -1, ..Default::default() };
    OffsetFetchRequest { groups: vec![group], ..Default::default() }.into()
}

/// Asks who coordinates a group, in version 4 or later.
pub(super) fn find_coordinator(group: &str) -> RequestBody {
    FindCoordinatorRequest { coordinator_keys: vec![group.to_owned()], ..Default::default() }.into()
}

/// Who it is, if there is one.
pub(super) fn coordinator(answer: &FindCoordinatorResponse) -> Option<i32> {
    answer.coordinators.first().filter(|one| one.error_code == 0).map(|one| one.node_id)
}
