//! A consumer group member at the protocol level. It builds requests and tracks responses, and the calling workload
//! decides what to send and when.

use tidelog_protocol::kafka::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, JoinGroupRequest, JoinGroupRequestProtocol,
    LeaveGroupRequest, MemberIdentity, OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetFetchRequest, OffsetFetchRequestGroup, SyncGroupRequest, SyncGroupRequestAssignment,
};
use tidelog_protocol::kafka::wire::Writer;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

/// The newest API versions that identify members, and topics by name, as these requests do.
pub(super) const JOIN_VERSION: i16 = 9;
pub(super) const COMMIT_VERSION: i16 = 9;
pub(super) const FETCH_VERSION: i16 = 9;
pub(super) const FIND_VERSION: i16 = 6;
/// Up to this version, JoinGroup admits a member without first returning `MEMBER_ID_REQUIRED` (KIP-394).
pub(super) const JOIN_WITHOUT_ID_VERSION: i16 = 3;

#[derive(Clone, Debug)]
pub(super) struct RawMember {
    pub(super) group: String,
    pub(super) instance: Option<String>,
    /// The member id. Empty until the coordinator assigns one.
    pub(super) id: String,
    /// The last known generation, or -1.
    pub(super) generation: i32,
    /// The ids of all members, if this member is the group leader.
    pub(super) members: Vec<String>,
    /// Whether the member has received its assignment for `generation`.
    pub(super) assigned: bool,
    /// The subscription, if the member uses the consumer protocol type.
    pub(super) topics: Option<Vec<String>>,
    pub(super) session_ms: i32,
    pub(super) rebalance_ms: i32,
}

impl RawMember {
    pub(super) fn new(group: String, session_ms: i32, rebalance_ms: i32) -> Self {
        let (id, generation, members) = (String::new(), -1, Vec::new());
        Self { group, instance: None, id, generation, members, assigned: false, topics: None, session_ms, rebalance_ms }
    }

    fn protocol_type(&self) -> String {
        if self.topics.is_some() { "consumer" } else { "by-hand" }.to_owned()
    }

    pub(super) fn join(&self) -> RequestBody {
        let mut metadata = Writer::new(0, false);
        if let Some(topics) = &self.topics {
            // Version 0 of `ConsumerProtocolSubscription`, with null user data.
            metadata.put(&0_i16);
            metadata.put(topics);
            metadata.put(&-1_i32);
        }
        let protocols = vec![JoinGroupRequestProtocol { name: "by-hand".to_owned(), metadata: metadata.into_bytes() }];
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            session_timeout_ms: self.session_ms,
            rebalance_timeout_ms: self.rebalance_ms,
            protocol_type: self.protocol_type(),
            protocols,
            reason: None,
        };
        request.into()
    }

    /// Builds a SyncGroup request. Each assignment contains the generation and the member id, so that all are distinct.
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
            protocol_type: Some(self.protocol_type()),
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

    /// Updates the member's state from a response, and returns the response's error code.
    pub(super) fn handle_response(&mut self, response: &ResponseBody) -> ErrorCode {
        let code = match response {
            ResponseBody::JoinGroup(body) => {
                if !body.member_id.is_empty() {
                    self.id.clone_from(&body.member_id);
                }
                if body.error_code == 0 {
                    (self.generation, self.assigned) = (body.generation_id, false);
                    self.members = body.members.iter().map(|member| member.member_id.clone()).collect();
                }
                body.error_code
            }
            ResponseBody::SyncGroup(body) => {
                self.assigned |= body.error_code == 0;
                body.error_code
            }
            ResponseBody::Heartbeat(body) => body.error_code,
            ResponseBody::LeaveGroup(body) => body.error_code,
            ResponseBody::OffsetCommit(body) => body.topics[0].partitions[0].error_code,
            other => panic!("unexpected response for a group member: {other:?}"),
        };
        ErrorCode::from_code(code).expect("the response has a known error code")
    }
}

/// Builds an OffsetFetch request, in [`FETCH_VERSION`], for all committed offsets of a group.
pub(super) fn offset_fetch(group: &str) -> RequestBody {
    let group = OffsetFetchRequestGroup { group_id: group.to_owned(), member_epoch: -1, ..Default::default() };
    OffsetFetchRequest { groups: vec![group], ..Default::default() }.into()
}

/// Builds a FindCoordinator request for a group, in version 4 or later.
pub(super) fn find_coordinator(group: &str) -> RequestBody {
    FindCoordinatorRequest { coordinator_keys: vec![group.to_owned()], ..Default::default() }.into()
}

/// Returns the coordinator's node id, if the lookup succeeded.
pub(super) fn coordinator(response: &FindCoordinatorResponse) -> Option<i32> {
    response.coordinators.first().filter(|one| one.error_code == 0).map(|one| one.node_id)
}
