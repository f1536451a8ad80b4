//! Builds the requests of [`NodeOperation`]s and interprets their responses.

use tidelog_protocol::id::{NodeId, TopicId};
use tidelog_protocol::kafka::messages::{
    AddRaftVoterListener, AddRaftVoterRequest, DescribeClusterMember, DescribeClusterRequest, DescribeClusterResponse,
    RemoveRaftVoterRequest, UnregisterBrokerRequest,
};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::time::Duration;

use super::api::{NodeDescription, NodeOperation, Outcome};
use super::replies::{AdminReply, classify_error, incomplete_response};

// The values of tidelog's `action` field in UnregisterBroker.
const DECOMMISSION: i8 = 1;
const CANCEL: i8 = 2;
const TAKE_OVER_STORE: i8 = 3;
const TAKE_OVER_STORE_WITH_LOSS: i8 = 4;

pub(super) fn to_body(operation: &NodeOperation, timeout_ms: i32) -> RequestBody {
    let id = |node: &NodeId| i32::try_from(node.0).unwrap_or(-1);
    let unregister = |broker_id, action| UnregisterBrokerRequest { broker_id, action }.into();
    match operation {
        NodeOperation::Describe
        | NodeOperation::DescribePause
        | NodeOperation::Backup(..)
        | NodeOperation::BackupRead(..) => {
            let mut request = DescribeClusterRequest {
                include_members: *operation == NodeOperation::Describe,
                include_pause: *operation == NodeOperation::DescribePause,
                ..Default::default()
            };
            if let NodeOperation::Backup(_, message) | NodeOperation::BackupRead(_, message) = operation {
                request.backup = message.clone();
            }
            request.into()
        }
        NodeOperation::Decommission(node) => unregister(id(node), DECOMMISSION),
        NodeOperation::CancelDecommission(node) => unregister(id(node), CANCEL),
        // A broker that lacks the action finds no broker with this id.
        NodeOperation::TakeOverStore { accepts_loss: false } => unregister(-1, TAKE_OVER_STORE),
        NodeOperation::TakeOverStore { accepts_loss: true } => unregister(-1, TAKE_OVER_STORE_WITH_LOSS),
        NodeOperation::Promote(node, directory) => AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms,
            voter_id: id(node),
            voter_directory_id: TopicId(directory.0),
            // Without a listener, the request would only admit a new disk. The broker knows the address.
            listeners: vec![AddRaftVoterListener { name: "CONTROLLER".to_owned(), ..Default::default() }],
        }
        .into(),
        NodeOperation::Demote(node, directory) => {
            RemoveRaftVoterRequest { cluster_id: None, voter_id: id(node), voter_directory_id: TopicId(directory.0) }
                .into()
        }
    }
}

pub(super) fn interpret(operation: &NodeOperation, body: &ResponseBody) -> AdminReply {
    let changed = || Outcome::NodeChanged;
    let (code, message, outcome) = match body {
        ResponseBody::UnregisterBroker(response) => (response.error_code, &response.error_message, changed()),
        ResponseBody::AddRaftVoter(response) => (response.error_code, &response.error_message, changed()),
        ResponseBody::RemoveRaftVoter(response) => (response.error_code, &response.error_message, changed()),
        ResponseBody::DescribeCluster(response) => {
            (response.error_code, &response.error_message, described(operation, response))
        }
        _ => return incomplete_response(),
    };
    let subject = match operation {
        NodeOperation::Describe
        | NodeOperation::DescribePause
        | NodeOperation::Backup(..)
        | NodeOperation::BackupRead(..)
        | NodeOperation::TakeOverStore { .. } => "the cluster".to_owned(),
        NodeOperation::Decommission(node)
        | NodeOperation::CancelDecommission(node)
        | NodeOperation::Promote(node, _)
        | NodeOperation::Demote(node, _) => format!("node {node}"),
    };
    classify_error(code, message.as_ref(), &subject, true).unwrap_or(AdminReply::Done(outcome))
}

fn described(operation: &NodeOperation, response: &DescribeClusterResponse) -> Outcome {
    match operation {
        NodeOperation::DescribePause => Outcome::Pause { is_paused: response.is_paused },
        NodeOperation::Backup(..) | NodeOperation::BackupRead(..) => Outcome::Backup(response.backup.clone()),
        _ => Outcome::Nodes {
            nodes: response.members.iter().map(describe).collect(),
            wanted_voters: usize::try_from(response.wanted_voters).unwrap_or(0),
        },
    }
}

fn describe(member: &DescribeClusterMember) -> NodeDescription {
    let error_age = Duration::from_millis(u64::try_from(member.store_error_age_ms).unwrap_or(0));
    NodeDescription {
        id: member.node_id,
        roles: member.roles.clone(),
        rack: member.rack.clone(),
        peer_address: member.peer_address.clone(),
        is_running: member.is_running,
        is_draining: member.is_draining,
        is_disk_full: member.is_disk_full,
        draining_replicas: usize::try_from(member.draining_replicas).unwrap_or(0),
        problem: (!member.problem.is_empty()).then(|| member.problem.clone()),
        store_health: (!member.store_health.is_empty()).then(|| member.store_health.clone()),
        store_error: (!member.store_error.is_empty()).then(|| (error_age, member.store_error.clone())),
        unreachable_from: member.unreachable_from.clone(),
        warnings: member.warnings.clone(),
        memory_shortage: (!member.memory_shortage.is_empty()).then(|| member.memory_shortage.clone()),
    }
}
