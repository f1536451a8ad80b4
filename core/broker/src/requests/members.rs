//! UnregisterBroker (KIP-631), RemoveRaftVoter and the promotion by AddRaftVoter (KIP-853), the list of members in
//! DescribeCluster, and the takeover of the object store.
//!
//! A change of the voters is acknowledged only once the controller's Raft group has made it, so that the operator may
//! then stop a demoted node. A decommission is acknowledged when it starts.

use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter, takeover};
use crate::cluster_time;
use crate::controller::command::{Command, CounterCommand, TieringCommand};
use crate::controller::image::{Image, Rejection};
use crate::controller::members::{DrainAction, MembersCommand, MembersRequest};
use crate::controller::retention;
use crate::controller::tiering::counter::{CounterChange, Takeover};
use crate::id::{DirectoryId, NodeId, RaftGroupId};
use crate::kafka::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeClusterMember, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use crate::kafka::{ApiKey, ErrorCode, ResponseBody};
use crate::level::FeatureLevel;
use crate::object_store::StoreHealth;
use crate::state_memory::Pressure;
use crate::time::Instant;

/// The timeout of the requests that have none.
const TIMEOUT_MS: i32 = 30_000;

/// The condition that must hold before a request whose command was applied gets its response.
#[derive(Clone, Copy, Debug)]
enum Until {
    Applied,
    /// The node is a voter in the Raft configuration, or is not.
    Votes(NodeId, bool),
    Removed(NodeId),
    TakenOver,
}

impl Until {
    fn holds(self, cx: &Cx<'_>) -> bool {
        match self {
            Self::Applied => true,
            Self::Votes(node, votes) => cx.view.is_controller_voter(node) == Some(votes),
            Self::Removed(node) => cx.view.image().is_some_and(|image| !image.controllers().contains_key(&node)),
            Self::TakenOver => cx.view.image().is_some_and(|image| image.tiering().counter.takeover.is_none()),
        }
    }
}

#[derive(Debug)]
struct Change {
    caller: Caller,
    until: Until,
    is_applied: bool,
}

/// The handler for changes of the members.
#[derive(Debug, Default)]
pub(super) struct MemberChanges {
    requests: Table<Change>,
}

/// Returns whether this broker must respond in place of the controller leader: it is the leader, or the leader is a
/// separate controller, which serves no clients.
pub(super) fn acts_as_controller(cx: &Cx<'_>) -> bool {
    let leader = cx.view.leader(RaftGroupId::CONTROLLER).zip(cx.view.image());
    cx.view.controller().is_some_and(|controller| controller.serving)
        || leader.is_some_and(|(leader, image)| !image.role(leader.node).is_broker())
}

/// Returns whether the request makes a learner a voter. Kafka's clients always name the voter's listeners, whereas
/// `tidelog cluster admit` does not, so repeating an admission never promotes.
pub(super) fn is_promotion(cx: &Cx<'_>, request: &AddRaftVoterRequest) -> bool {
    let member = cx.view.image().zip(u32::try_from(request.voter_id).ok());
    let member = member.and_then(|(image, node)| image.controllers().get(&NodeId(node)));
    !request.listeners.is_empty()
        && member.is_some_and(|it| !it.voter && it.directory.0 == request.voter_directory_id.0)
}

/// Checks what all changes have in common, and returns the member. `unknown` is the error if there is none.
fn find_member(cx: &Cx<'_>, id: i32, cluster: Option<&String>, unknown: ErrorCode) -> Result<NodeId, Rejection> {
    let image = cx.view.image().ok_or(Rejection::new(ErrorCode::NotController, "The broker is starting."))?;
    if cluster.is_some_and(|cluster| *cluster != image.cluster().to_string()) {
        let message = format!("The request's cluster id does not match this cluster, {}.", image.cluster());
        return Err(Rejection::new(ErrorCode::InconsistentClusterId, message));
    }
    if image.level() < FeatureLevel::SCALING {
        let message = image.level().too_low_for("Changes of the members", FeatureLevel::SCALING);
        return Err(Rejection::new(ErrorCode::UnsupportedVersion, message));
    }
    let node = u32::try_from(id).ok().map(NodeId).filter(|node| image.controllers().contains_key(node));
    node.ok_or_else(|| Rejection::new(unknown, format!("Node {id} is not a member of the cluster.")))
}

impl MemberChanges {
    pub(super) fn promote(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &AddRaftVoterRequest) {
        let found = find_member(cx, request.voter_id, request.cluster_id.as_ref(), ErrorCode::VoterNotFound);
        let change = found.and_then(|node| set_voter(cx, node, DirectoryId(request.voter_directory_id.0), true));
        self.submit(cx, key, caller, change, request.timeout_ms);
    }

    pub(super) fn demote(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &RemoveRaftVoterRequest) {
        let found = find_member(cx, request.voter_id, request.cluster_id.as_ref(), ErrorCode::VoterNotFound);
        let change = found.and_then(|node| set_voter(cx, node, DirectoryId(request.voter_directory_id.0), false));
        self.submit(cx, key, caller, change, TIMEOUT_MS);
    }

    pub(super) fn unregister(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &UnregisterBrokerRequest) {
        if let (-1, Some(takeover)) = (request.broker_id, Takeover::from_action(request.action)) {
            return self.take_over_store(cx, key, caller, takeover);
        }
        let change = find_member(cx, request.broker_id, None, ErrorCode::BrokerIdNotRegistered).and_then(|node| {
            let action = DrainAction::from_code(request.action.into()).ok_or_else(|| {
                Rejection::new(ErrorCode::InvalidRequest, format!("Unknown action {}.", request.action))
            })?;
            // A broker stops when it is removed, so it cannot report its own removal.
            let awaits_removal = action == DrainAction::Unregister && node != cx.config.node;
            let until = if awaits_removal { Until::Removed(node) } else { Until::Applied };
            let request = MembersRequest::Drain { origin: cx.ids.next_origin(), node, action };
            Ok((Command::Members(MembersCommand(request)), until))
        });
        self.submit(cx, key, caller, change, TIMEOUT_MS);
    }

    fn take_over_store(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, takeover: Takeover) {
        let is_needed = takeover::validate(cx, takeover);
        if is_needed == Ok(false) {
            return respond(cx, &caller, Ok(()));
        }
        let change = is_needed.map(|_| {
            let command = CounterCommand { origin: cx.ids.next_origin(), change: CounterChange::TakeOver(takeover) };
            (Command::Tiering(TieringCommand::Counter(command)), Until::TakenOver)
        });
        self.submit(cx, key, caller, change, TIMEOUT_MS);
    }

    fn submit(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        change: Result<(Command, Until), Rejection>,
        timeout_ms: i32,
    ) {
        let (command, until) = match change {
            Ok(change) => change,
            Err(rejection) => return respond(cx, &caller, Err(rejection)),
        };
        let deadline = cx.deadline(timeout_ms);
        self.requests.insert(key, Change { caller, until, is_applied: false }, deadline);
        cx.actions.push(Action::Command { waiter: Waiter::new(Kind::Members, key, 0), command, deadline });
    }
}

fn set_voter(
    cx: &mut Cx<'_>,
    node: NodeId,
    directory: DirectoryId,
    voter: bool,
) -> Result<(Command, Until), Rejection> {
    // The image rejects or ignores the other requests.
    if let Some(image) = cx.view.image()
        && image.controllers().get(&node).is_some_and(|it| it.directory == directory && it.voter != voter)
    {
        let mut voters = image.voters();
        voters.retain(|other| *other != node);
        voters.extend(voter.then_some(node));
        validate_majority(cx, &voters)?;
    }
    let request = MembersRequest::SetVoter { origin: cx.ids.next_origin(), node, directory, voter };
    Ok((Command::Members(MembersCommand(request)), Until::Votes(node, voter)))
}

/// Fails unless this broker is in contact with a majority of the future voters. The image checks only for fenced ones,
/// and a crashed node is fenced seconds later.
fn validate_majority(cx: &Cx<'_>, voters: &[NodeId]) -> Result<(), Rejection> {
    let silence_max = cx.config.settings.silence_max();
    let is_reachable = |node: NodeId| {
        let is_connected = cx.view.newest_level(node).is_some();
        is_connected && cx.view.last_contact(node).is_some_and(|at| cx.now.mono.since(at) < silence_max)
    };
    let missing = voters.iter().filter(|node| **node != cx.config.node && !is_reachable(**node));
    let missing: Vec<String> = missing.map(ToString::to_string).collect();
    if missing.is_empty() || missing.len() * 2 < voters.len() {
        return Ok(());
    }
    let message = format!(
        "Only {} of {} voters would be available, which is not a majority. These nodes are not running or \
         unreachable: {}. Start them, or demote those that vote.",
        voters.len() - missing.len(),
        voters.len(),
        missing.join(", ")
    );
    Err(Rejection::new(ErrorCode::InvalidRequest, message))
}

impl Handler for MemberChanges {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        // A command that timed out is left to `expire`, because the request has the same deadline.
        match outcome {
            Outcome::CommandApplied(Ok(_)) => {
                if let Some(change) = self.requests.get_mut(waiter.key) {
                    change.is_applied = true;
                }
            }
            Outcome::CommandApplied(Err(rejection)) => {
                if let Some(change) = self.requests.remove(waiter.key) {
                    respond(cx, &change.caller, Err(rejection));
                }
            }
            _ => {}
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(change) = self.requests.remove(key) else { return };
        let message = match change.is_applied {
            true => "The change has started, but is not complete yet. Check `tidelog cluster status`.",
            false => "Timed out waiting for the controller.",
        };
        respond(cx, &change.caller, Err(Rejection::new(ErrorCode::RequestTimedOut, message)));
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        let complete = self.requests.iter().filter(|(_, change)| change.is_applied && change.until.holds(cx));
        for key in complete.map(|(key, _)| key).collect::<Vec<_>>() {
            if let Some(change) = self.requests.remove(key) {
                respond(cx, &change.caller, Ok(()));
            }
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        let wait = |change: &Change, key| match change.is_applied {
            true => vec![Wait::Image],
            false => vec![Wait::Command(Waiter::new(Kind::Members, key, 0))],
        };
        self.requests.check(now, wait, all);
    }
}

fn respond(cx: &mut Cx<'_>, caller: &Caller, result: Result<(), Rejection>) {
    let (error_code, error_message) = match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(rejection) => (rejection.error.code(), Some(rejection.message)),
    };
    let response: ResponseBody = match caller.header.api_key {
        ApiKey::AddRaftVoter => AddRaftVoterResponse { throttle_time_ms: 0, error_code, error_message }.into(),
        ApiKey::RemoveRaftVoter => RemoveRaftVoterResponse { error_code, error_message, ..Default::default() }.into(),
        _ => UnregisterBrokerResponse { error_code, error_message, ..Default::default() }.into(),
    };
    cx.respond(caller, response);
}

/// Describes every member of the cluster.
pub(super) fn describe(cx: &Cx<'_>, image: &Image) -> Vec<DescribeClusterMember> {
    let broken = cx.view.broken_links();
    let describe = |node: NodeId| {
        let mut member = DescribeClusterMember {
            node_id: node.0.cast_signed(),
            roles: image.role(node).to_string(),
            rack: image.brokers().get(&node).and_then(|broker| broker.rack.clone()),
            peer_address: image.profile(node).and_then(|it| it.address.as_ref()).map(ToString::to_string),
            ..Default::default()
        };
        // Metadata lists a fenced broker that is in contact with this one, because it may still lead partitions.
        let is_apart = image.is_fenced(node) && broken.iter().any(|(from, to)| [*from, *to].contains(&node));
        let is_registered = image.brokers().get(&node).is_some_and(|it| it.boot > 0);
        member.is_running = is_registered && !cx.view.is_offline(node) && !is_apart;
        let senders = broken.iter().filter(|(_, to)| *to == node);
        member.unreachable_from = senders.map(|(from, _)| from.0.cast_signed()).collect();
        member.is_draining = image.is_draining(node);
        member.is_disk_full = cx.view.has_full_disk(node);
        if let Some(store) = cx.view.store(node, cx.now.mono).filter(|it| it.health != StoreHealth::Absent) {
            store.health.name().clone_into(&mut member.store_health);
            let (age, error) = store.last_error.unwrap_or_default();
            member.store_error = error;
            member.store_error_age_ms = age.as_millis() as i64;
        }
        member.problem = cx.view.problem(node).unwrap_or_default();
        member.warnings = retention::warnings(image, node, member.is_running);
        let reading = if node == cx.config.node { Some(cx.now) } else { cx.view.clock(node) };
        member.warnings.extend(reading.and_then(|reading| cluster_time::warning(node, reading, cx.now.mono, cx.time)));
        if let Some((_, usage)) = cx.view.state_usages().iter().find(|(other, _)| *other == node) {
            let refusal = usage.refusal(node);
            if usage.pressure() > Pressure::Low {
                member.memory_shortage = refusal.unwrap_or_default();
            } else {
                member.warnings.extend(refusal);
            }
        }
        if cx.view.founds_alone(node) && image.controllers().len() > 1 {
            member.warnings.push(format!(
                "node {node} would found a second cluster if it lost its data directory while no other node can \
                     reach it: add --join with the peer address of another node to its flags"
            ));
        }
        member.draining_replicas = if member.is_draining { image.replica_count(node) as i32 } else { 0 };
        member
    };
    image.controllers().keys().copied().map(describe).collect()
}
