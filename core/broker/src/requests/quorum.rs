//! DescribeQuorum (KIP-595) and AddRaftVoter (KIP-853): lists the members of the controller's Raft group, and admits
//! brokers that started with an empty disk.
//!
//! Admission is an ordinary controller command. It binds the broker to its data directory under new replica ids. Each
//! leader then reconfigures its Raft group to match the metadata image.

use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter, members};
use crate::controller::command::{AdmitBroker, Command};
use crate::controller::image::{Applied, Controller, Rejection};
use crate::id::{DirectoryId, NodeId, RaftGroupId, TopicId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumListener, DescribeQuorumNode,
    DescribeQuorumPartitionState, DescribeQuorumReplica, DescribeQuorumRequest, DescribeQuorumResponse,
    DescribeQuorumTopicState,
};
use crate::mutants::Mutant;
use crate::time::Instant;

/// Kafka's name for the controller's log.
const TOPIC: &str = "__cluster_metadata";

pub(super) fn describe_quorum(cx: &mut Cx<'_>, caller: &Caller, request: &DescribeQuorumRequest) {
    let known = request.topics.iter().all(|topic| {
        topic.topic_name == TOPIC && topic.partitions.iter().all(|partition| partition.partition_index == 0)
    });
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    if request.topics.len() != 1 || request.topics[0].partitions.len() != 1 || !known {
        let error = ErrorCode::UnknownTopicOrPartition;
        let message = format!("DescribeQuorum supports only partition 0 of {TOPIC}.");
        let response = DescribeQuorumResponse {
            error_code: error.code(),
            error_message: Some(message),
            ..DescribeQuorumResponse::default()
        };
        return cx.respond(caller, response);
    }
    let Some(controller) = cx.view.controller() else {
        return cx.close_as_starting(caller);
    };
    let replica = |node: NodeId, directory: DirectoryId, log_end_offset: i64| DescribeQuorumReplica {
        replica_id: i32::try_from(node.0).unwrap_or(-1),
        replica_directory_id: TopicId(directory.0),
        log_end_offset,
        last_fetch_timestamp: -1,
        last_caught_up_timestamp: -1,
    };
    let last_contact = |node: NodeId| {
        let at = if node == cx.config.node { Some(cx.now.mono) } else { cx.view.last_contact(node) };
        let age_ms = |at: Instant| i64::try_from(cx.now.mono.since(at).0 / 1_000).unwrap_or(i64::MAX);
        at.map_or(-1, |at| cx.now.wall.0.saturating_sub(age_ms(at)).max(0))
    };
    let members = |voter: bool| {
        let members = image.controllers().iter().filter(move |(_, member)| member.voter == voter);
        members.map(|(node, member): (&NodeId, &Controller)| {
            // A member's log end offset is unknown until the leader reports it. It is then given as 0 for an observer,
            // so that clients can distinguish it from a broker awaiting admission (-1).
            let unknown = if member.voter { -1 } else { 0 };
            let committed = cx.planted(Mutant::MembersNeverBehind).then_some(controller.commit);
            let end = cx.view.matched(member.replica).map_or(unknown, |index| committed.unwrap_or(index).0 as i64);
            let last_fetch_timestamp = last_contact(*node);
            let last_caught_up_timestamp = if end >= controller.commit.0 as i64 { last_fetch_timestamp } else { -1 };
            DescribeQuorumReplica {
                last_fetch_timestamp,
                last_caught_up_timestamp,
                ..replica(*node, member.directory, end)
            }
        })
    };
    // A broker awaiting admission announces itself to every broker that it knows.
    let admission_requests =
        cx.view.admission_requests().into_iter().filter(|(node, directory)| {
            image.controllers().get(node).is_none_or(|member| member.directory != *directory)
        });
    let admission_requests = admission_requests.map(|(node, directory)| replica(node, directory, -1));
    let leader = cx.view.leader(RaftGroupId::CONTROLLER);
    // A restored node is listed before it has an address, so that `tidelog cluster status` shows it as missing.
    let nodes = image.brokers().iter().map(|(node, info)| describe_node(*node, &info.host, info.port));
    let partition = DescribeQuorumPartitionState {
        leader_id: leader.map_or(-1, |leader| i32::try_from(leader.node.0).unwrap_or(-1)),
        leader_epoch: leader.map_or(-1, |leader| leader.epoch),
        high_watermark: controller.commit.0 as i64,
        current_voters: members(true).collect(),
        observers: members(false).chain(admission_requests).collect(),
        ..DescribeQuorumPartitionState::default()
    };
    let topic = DescribeQuorumTopicState { topic_name: TOPIC.into(), partitions: vec![partition] };
    let response =
        DescribeQuorumResponse { topics: vec![topic], nodes: nodes.collect(), ..DescribeQuorumResponse::default() };
    cx.respond(caller, response);
}

fn describe_node(node: NodeId, host: &str, port: u16) -> DescribeQuorumNode {
    let port = i16::from_be_bytes(port.to_be_bytes());
    DescribeQuorumNode {
        node_id: i32::try_from(node.0).unwrap_or(-1),
        listeners: vec![DescribeQuorumListener { name: "PLAINTEXT".into(), host: host.into(), port }],
    }
}

/// A pending AddRaftVoter request.
#[derive(Debug)]
struct AddVoter {
    caller: Caller,
    node: NodeId,
    result: Option<Result<Applied, Rejection>>,
}

impl AddVoter {
    fn waits(&self, key: Key) -> Vec<Wait> {
        let command = Wait::Command(Waiter::new(Kind::AddVoter, key, 0));
        vec![if self.result.is_some() { Wait::Registration(self.node) } else { command }]
    }

    /// Whether the command was rejected, or the admitted broker has registered.
    fn is_complete(&self, cx: &Cx<'_>) -> bool {
        match &self.result {
            None => false,
            Some(Err(_)) => true,
            // The broker registers itself once it replicates the controller's log.
            Some(Ok(_)) => {
                let broker = cx.view.image().and_then(|image| image.brokers().get(&self.node));
                broker.is_some_and(|broker| broker.boot > 0)
            }
        }
    }
}

/// The handler for AddRaftVoter.
#[derive(Debug, Default)]
pub(super) struct AddVoters {
    requests: Table<AddVoter>,
}

impl AddVoters {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &AddRaftVoterRequest) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let cluster = image.cluster().to_string();
        if request.cluster_id.as_ref().is_some_and(|requested| *requested != cluster) {
            let message = format!("The request's cluster id does not match this cluster, {cluster}.");
            return cx.respond(&caller, response(ErrorCode::InconsistentClusterId, Some(message)));
        }
        let Ok(node) = u32::try_from(request.voter_id).map(NodeId) else {
            let message = "Invalid voter id: must not be negative.".into();
            return cx.respond(&caller, response(ErrorCode::InvalidRequest, Some(message)));
        };
        let directory = DirectoryId(request.voter_directory_id.0);
        // Admission retires the broker's previous disk, so accept only a directory that has requested admission.
        let bound = image.controllers().get(&node).is_some_and(|member| member.directory == directory);
        if !bound && !cx.view.admission_requests().contains(&(node, directory)) {
            // Admission requests go to all members that the sender knows of, and the controller leader contacts it.
            let error =
                if members::acts_as_controller(cx) { ErrorCode::InvalidRequest } else { ErrorCode::NotController };
            let message = format!(
                "This broker has no admission request from broker {node} with directory {directory}. Check that \
                 broker {node} is running."
            );
            return cx.respond(&caller, response(error, Some(message)));
        }
        let deadline = cx.deadline(request.timeout_ms);
        self.requests.insert(key, AddVoter { caller, node, result: None }, deadline);
        let command = Command::AdmitBroker(AdmitBroker { origin: cx.ids.next_origin(), node, directory });
        cx.actions.push(Action::Command { waiter: Waiter::new(Kind::AddVoter, key, 0), command, deadline });
    }
}

impl Handler for AddVoters {
    fn resume(&mut self, _: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        if let (Outcome::CommandApplied(result), Some(request)) = (outcome, self.requests.get_mut(waiter.key)) {
            request.result = Some(result);
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(request) = self.requests.remove(key) else { return };
        let timed_out = |message: &str| (ErrorCode::RequestTimedOut, Some(message.to_owned()));
        let (error, message) = match &request.result {
            Some(Ok(_)) if request.is_complete(cx) => (ErrorCode::None, None),
            Some(Ok(_)) => {
                timed_out("The broker was admitted, but has not registered yet. Check `tidelog cluster status`.")
            }
            Some(Err(rejection)) => (rejection.error, Some(rejection.message.clone())),
            None => timed_out("Timed out waiting for the controller."),
        };
        cx.respond(&request.caller, response(error, message));
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        if cx.planted(Mutant::AdmissionWaitsOut) {
            return;
        }
        let complete = self.requests.iter().filter(|(_, request)| request.is_complete(cx)).map(|(key, _)| key);
        for key in complete.collect::<Vec<_>>() {
            self.expire(cx, key);
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, AddVoter::waits, all);
    }
}

fn response(error: ErrorCode, message: Option<String>) -> AddRaftVoterResponse {
    AddRaftVoterResponse { error_code: error.code(), error_message: message, ..AddRaftVoterResponse::default() }
}
