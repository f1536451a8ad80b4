//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455), and AlterReplicaLogDirs (KIP-113).
//!
//! A request that adds replicas first waits for the brokers to report their [free space](super::free_space). A
//! reassignment is acknowledged once the controller has stored the new target. The replicas move afterwards.

use std::collections::{BTreeMap, BTreeSet};

use super::free_space::FreeSpace;
use super::handler::Handler;
use super::move_commands::{
    MoveCommands, Position, TIMEOUT_MS_MIN, broker_id, error_fields, find_partition, repeated_partition, require_level,
};
use super::pending::{Key, Table, Wait};
use super::view::View;
use super::{Caller, Cx, Kind, Outcome, Waiter};
use crate::collections::{CollectTree, group_by_key};
use crate::controller::balance::{Brokers, Policy};
use crate::controller::command::TopicKind;
use crate::controller::configs::dynamic::{BALANCER_RATE, BALANCER_RATE_DEFAULT, FOLLOWER_RATE, LEADER_RATE};
use crate::controller::growth;
use crate::controller::image::{Image, PartitionInfo, Rejection};
use crate::controller::moves::{Cause, Move, MoveChange};
use crate::id::{NodeId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::*;
use crate::time::{Duration, Instant};

/// A request waits at most this many gossip rounds for the brokers' reports, which normally take one or two.
const REPORT_ROUNDS_MAX: u64 = 4;

/// A pending AlterPartitionReassignments request.
#[derive(Debug)]
struct Reassignment {
    caller: Caller,
    /// Until the changes are submitted: the request, and the end of its wait for the brokers' reports.
    waiting: Option<(AlterPartitionReassignmentsRequest, Instant)>,
    response: AlterPartitionReassignmentsResponse,
    /// The partitions whose change has not been applied.
    open: BTreeMap<RaftGroupId, Position>,
    commands: MoveCommands,
}

impl Reassignment {
    /// Rejects the invalid changes in the response, and returns the others.
    fn plan(
        &mut self,
        mut planner: Changes<'_>,
        request: &AlterPartitionReassignmentsRequest,
    ) -> Vec<(RaftGroupId, MoveChange)> {
        let mut changes = Vec::new();
        self.open.clear();
        self.response.responses.clear();
        for (topic_at, topic) in request.topics.iter().enumerate() {
            let partitions = topic.partitions.iter().enumerate().map(|(at, wanted)| {
                let found = find_partition(planner.image, &topic.name, wanted.partition_index);
                let result = found.and_then(|(topic, partition)| {
                    if self.open.contains_key(&partition.group) {
                        return Err(repeated_partition());
                    }
                    if let Some(change) = planner.change(topic.kind, partition, wanted)? {
                        self.open.insert(partition.group, (topic_at, at));
                        changes.push((partition.group, change));
                    }
                    Ok(())
                });
                let (error_code, error_message) = error_fields(result);
                ReassignablePartitionResponse { partition_index: wanted.partition_index, error_code, error_message }
            });
            let response = ReassignableTopicResponse { name: topic.name.clone(), partitions: partitions.collect() };
            self.response.responses.push(response);
        }
        changes
    }

    fn complete(&mut self, group: RaftGroupId, result: Result<(), Rejection>) {
        if let Some((topic, at)) = self.open.remove(&group) {
            let partition = &mut self.response.responses[topic].partitions[at];
            (partition.error_code, partition.error_message) = error_fields(result);
        }
    }
}

/// Turns the partitions of one request into changes.
struct Changes<'a> {
    view: &'a dyn View,
    image: &'a Image,
    allows_factor_change: bool,
    /// The load of the brokers, from the first change of a replication factor on.
    brokers: Option<Brokers>,
    space: FreeSpace,
}

/// Returns the brokers in `target` that have no replica of the partition.
fn new_brokers(image: &Image, partition: &PartitionInfo, target: &[NodeId]) -> Vec<NodeId> {
    target.iter().copied().filter(|node| image.replica_on(partition, *node).is_none()).collect()
}

fn adds_replicas(image: &Image, (group, change): &(RaftGroupId, MoveChange)) -> bool {
    let MoveChange::Reassign { target, .. } = change else { return false };
    image.partition_of(*group).is_some_and(|(.., partition)| !new_brokers(image, partition, target).is_empty())
}

impl<'a> Changes<'a> {
    fn new(view: &'a dyn View, image: &'a Image, request: &AlterPartitionReassignmentsRequest) -> Self {
        let allows_factor_change = request.allow_replication_factor_change;
        Self { view, image, allows_factor_change, brokers: None, space: FreeSpace::new(view, image) }
    }

    /// Returns `None` if the partition is as requested.
    fn change(
        &mut self,
        kind: TopicKind,
        partition: &PartitionInfo,
        wanted: &ReassignablePartition,
    ) -> Result<Option<MoveChange>, Rejection> {
        if let Err(rejection) = require_level(self.image, ErrorCode::UnsupportedVersion) {
            return match &wanted.replicas {
                None => {
                    Err(Rejection::new(ErrorCode::NoReassignmentInProgress, "The partition is not being reassigned."))
                }
                Some(target) if partition.nodes().map(broker_id).eq(target.iter().copied()) => Ok(None),
                Some(_) => Err(rejection),
            };
        }
        match wanted.replicas.as_deref() {
            None => Ok(Some(MoveChange::Cancel { cause: Cause::Operator })),
            Some([]) if wanted.unpin => Ok(Some(MoveChange::Unpin)),
            Some([]) if wanted.replication_factor != 0 => self.resize(kind, partition, wanted.replication_factor),
            Some(target) => self.reassign(partition, target).map(Some),
        }
    }

    fn reassign(&mut self, partition: &PartitionInfo, target: &[i32]) -> Result<MoveChange, Rejection> {
        let invalid = |message| Rejection::new(ErrorCode::InvalidReplicaAssignment, message);
        let node = |id: &i32| {
            u32::try_from(*id).map(NodeId).map_err(|_| invalid(format!("The replica list has the negative id {id}.")))
        };
        let target = target.iter().map(node).collect::<Result<Vec<_>, _>>()?;
        self.image.validate_target(partition, &target)?;
        self.validate_factor(partition, target.len())?;
        let new = new_brokers(self.image, partition, &target);
        if let Some(node) = new.iter().find(|node| self.view.has_full_disk(**node)) {
            return Err(invalid(format!(
                "The disk of broker {node} is full. Free space there or choose another broker."
            )));
        }
        self.space.reserve(partition, &new)?;
        Ok(MoveChange::Reassign { target, expected: Vec::new(), cause: Cause::Operator })
    }

    /// Compares with the replicas before the running move, as Kafka does (KIP-860).
    fn validate_factor(&self, partition: &PartitionInfo, factor: usize) -> Result<(), Rejection> {
        let current = self.image.move_of(partition.group).map_or(partition.replicas.len(), |it| it.original.len());
        if self.allows_factor_change || factor == current {
            return Ok(());
        }
        let message = format!("The request would change the replication factor from {current} to {factor}.");
        Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message))
    }

    fn resize(
        &mut self,
        kind: TopicKind,
        partition: &PartitionInfo,
        factor: i16,
    ) -> Result<Option<MoveChange>, Rejection> {
        let invalid = |message| Rejection::new(ErrorCode::InvalidReplicationFactor, message);
        let factor =
            usize::try_from(factor).map_err(|_| invalid("The replication factor must be positive.".to_owned()))?;
        self.validate_factor(partition, factor)?;
        // The current factor still needs a command if the partition would otherwise grow beyond it.
        if factor == partition.replicas.len() && factor == growth::wanted_factor(self.image, partition) {
            return Ok(None);
        }
        let in_sync = self.view.in_sync_replicas(partition.group);
        let brokers = self.brokers.get_or_insert_with(|| Brokers::new(self.image));
        let has_space = |node| {
            let has_replica = self.image.replica_on(partition, node).is_some();
            has_replica || (self.space.fits(partition, node) && !self.view.has_full_disk(node))
        };
        let Some(target) = brokers.resize(kind, partition, factor, |node| in_sync.contains(&node), has_space) else {
            let message =
                format!("Too few brokers are running and have the space for a replication factor of {factor}.");
            return Err(invalid(message));
        };
        self.space.reserve(partition, &new_brokers(self.image, partition, &target))?;
        Ok(Some(MoveChange::Reassign {
            target,
            expected: partition.nodes().collect(),
            cause: Cause::ReplicationFactor,
        }))
    }
}

/// The handler for AlterPartitionReassignments.
#[derive(Debug, Default)]
pub(super) struct Reassignments {
    requests: Table<Reassignment>,
}

impl Reassignments {
    pub(super) fn start(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: AlterPartitionReassignmentsRequest,
    ) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let now = cx.now.mono;
        let deadline = cx.deadline(request.timeout_ms.max(TIMEOUT_MS_MIN));
        let response = AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: request.allow_replication_factor_change,
            ..Default::default()
        };
        let commands = MoveCommands::new(Kind::Reassignments, key, deadline);
        let mut pending = Reassignment { caller, waiting: None, response, open: BTreeMap::new(), commands };
        let changes = pending.plan(Changes::new(cx.view, image, &request), &request);
        if changes.is_empty() {
            return cx.respond(&pending.caller, pending.response);
        }
        // A host that does not measure this broker's disk is unlikely to measure the others.
        if cx.disk_space.is_some() && changes.iter().any(|change| adds_replicas(image, change)) {
            let wait = cx.config.settings.gossip_every.0.saturating_mul(REPORT_ROUNDS_MAX);
            pending.waiting = Some((request, now + Duration(wait.min(deadline.since(now).0 / 2))));
        } else {
            pending.commands.submit(cx, &changes);
        }
        self.requests.insert(key, pending, deadline);
        self.advance(cx, key);
    }

    /// Submits the changes of a request that waits for the brokers' reports, unless it must wait longer.
    fn advance(&mut self, cx: &mut Cx<'_>, key: Key) {
        let view = cx.view;
        let Some((image, pending)) = view.image().zip(self.requests.get_mut(key)) else { return };
        let waiting = pending.waiting.take_if(|(_, end)| cx.now.mono >= *end || FreeSpace::is_reported(view, image));
        let Some((request, _)) = waiting else { return };
        let changes = pending.plan(Changes::new(view, image, &request), &request);
        pending.commands.submit(cx, &changes);
        if changes.is_empty() {
            self.expire(cx, key);
        }
    }

    /// Returns whether a request waits for the brokers' reports.
    pub(super) fn wants_usage(&self) -> bool {
        self.requests.iter().any(|(_, request)| request.waiting.is_some())
    }
}

impl Handler for Reassignments {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let Some(request) = self.requests.get_mut(waiter.key) else { return };
        for (group, result) in request.commands.results(waiter, outcome) {
            request.complete(group, result);
        }
        if request.open.is_empty() {
            self.expire(cx, waiter.key);
        }
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        let waiting = self.requests.iter().filter(|(_, request)| request.waiting.is_some());
        for key in waiting.map(|(key, _)| key).collect::<Vec<_>>() {
            self.advance(cx, key);
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(mut request) = self.requests.remove(key) else { return };
        while let Some(group) = request.open.keys().next().copied() {
            let message = "Timed out waiting for the controller. The change may still take effect.";
            request.complete(group, Err(Rejection::new(ErrorCode::RequestTimedOut, message)));
        }
        cx.respond(&request.caller, request.response);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, |request, _| request.commands.waits().chain([Wait::Image]).collect(), all);
    }
}

/// Returns the running moves of the requested partitions, or all, by topic.
fn moving(
    view: &dyn View,
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> Vec<OngoingTopicReassignment> {
    let requested: Option<BTreeSet<RaftGroupId>> = request.topics.as_ref().map(|topics| {
        let partitions = topics.iter().flat_map(|it| it.partition_indexes.iter().map(|index| (&it.name, *index)));
        partitions.filter_map(|(topic, index)| view.group_of(topic, index)).collect_set()
    });
    let mut moving = Vec::new();
    for (group, running) in image.moves().filter(|(group, _)| requested.as_ref().is_none_or(|it| it.contains(group))) {
        let Some((topic, partition_index, partition)) = image.partition_of(group) else { continue };
        let mut listed = OngoingPartitionReassignment {
            partition_index,
            replicas: image.listed_replicas(partition).map(|(node, _)| broker_id(node)).collect(),
            adding_replicas: partition.nodes().filter(|node| image.is_adding(group, *node)).map(broker_id).collect(),
            removing_replicas: running.removing.iter().map(|(node, _)| broker_id(*node)).collect(),
            ..Default::default()
        };
        if request.include_progress {
            add_progress(view, group, running, &mut listed);
        }
        moving.push((topic.name.as_str(), listed));
    }
    let topics = group_by_key(moving).into_iter();
    topics.map(|(name, partitions)| OngoingTopicReassignment { name: name.to_owned(), partitions }).collect()
}

fn add_progress(view: &dyn View, group: RaftGroupId, running: &Move, listed: &mut OngoingPartitionReassignment) {
    let reports = view.move_reports();
    let leader = view.leader(group).map(|leader| leader.node);
    let state = reports.state(leader, group, running.index);
    let progress = leader.and_then(|leader| reports.progress(leader, group, running.index));
    running.cause.name().clone_into(&mut listed.cause);
    listed.state = state.describe();
    listed.is_stalled = state.is_stalled();
    listed.remaining_bytes = progress.map_or(-1, |it| i64::try_from(it.remaining_bytes).unwrap_or(i64::MAX));
}

pub(super) fn list(cx: &mut Cx<'_>, caller: &Caller, request: &ListPartitionReassignmentsRequest) {
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let topics = moving(cx.view, image, request);
    let mut response = ListPartitionReassignmentsResponse { topics, ..Default::default() };
    if request.include_progress {
        add_balancer(cx, image, &mut response);
    }
    cx.respond(caller, response);
}

fn add_balancer(cx: &Cx<'_>, image: &Image, response: &mut ListPartitionReassignmentsResponse) {
    let view = cx.view;
    let reports = view.move_reports();
    let controller = view.leader(RaftGroupId::CONTROLLER).and_then(|leader| reports.of(leader.node));
    let balancer = controller.map(|status| status.balancer.as_str()).filter(|state| !state.is_empty());
    response.balancer = Some(balancer.unwrap_or("off").to_owned());
    response.is_balancer_blocked = controller.is_some_and(|status| status.is_balancer_blocked);
    response.pinned_partitions = i32::try_from(image.pinned_partitions()).unwrap_or(i32::MAX);
    response.growing_topics = growth::growing_topics(image);
    response.balancer_rate = image.dynamic_number(None, BALANCER_RATE).unwrap_or(BALANCER_RATE_DEFAULT).cast_signed();
    // The startup setting of the controller leader decides, and it reports no state while its balancer is off.
    let heal_delay = balancer.and(Policy::of(image, cx.config.settings.balancer).heal_delay);
    response.heal_delay_ms = heal_delay.map_or(-1, |delay| delay.as_millis().cast_signed());
    let past_limit = reports.iter().filter(|(_, status)| status.is_past_disk_limit);
    response.past_disk_limit = past_limit.map(|(node, _)| node.0.cast_signed()).collect();
    let no_startup_settings = Default::default();
    for node in image.brokers().keys() {
        let own = image.topic_defaults(*node, &no_startup_settings).broker;
        for name in [LEADER_RATE, FOLLOWER_RATE].into_iter().filter(|name| own.is_some_and(|it| it.contains_key(*name)))
        {
            let rate = image.dynamic_number(Some(*node), name).unwrap_or(0).cast_signed();
            response.broker_rates.push(ReassignmentThrottle {
                broker_id: node.0.cast_signed(),
                name: name.to_owned(),
                rate,
            });
        }
    }
}

/// A broker has one data directory, so the request succeeds only if the replica is in the requested one already.
pub(super) fn alter_log_dirs(cx: &mut Cx<'_>, caller: &Caller, request: &AlterReplicaLogDirsRequest) {
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let node = cx.config.node;
    let own = cx.config.log_dir.trim_end_matches('/');
    let response = log_dir_results(request, |path, topic, index| match find_partition(image, topic, index) {
        _ if path.trim_end_matches('/') != own => ErrorCode::LogDirNotFound.code(),
        Ok((_, partition)) if image.replica_on(partition, node).is_some() => ErrorCode::None.code(),
        // Kafka's tool repeats the request after this error, until the replica exists.
        Ok(_) | Err(_) => ErrorCode::ReplicaNotAvailable.code(),
    });
    cx.respond(caller, response);
}

/// Builds a response from the error code for each directory, topic and partition.
pub(super) fn log_dir_results(
    request: &AlterReplicaLogDirsRequest,
    error_code: impl Fn(&str, &str, i32) -> i16,
) -> AlterReplicaLogDirsResponse {
    let mut response = AlterReplicaLogDirsResponse::default();
    for (directory, topic) in request.dirs.iter().flat_map(|it| it.topics.iter().map(move |topic| (it, topic))) {
        let partitions = topic.partitions.iter().map(|&index| {
            let code = error_code(&directory.path, &topic.name, index);
            AlterReplicaLogDirPartitionResult { partition_index: index, error_code: code }
        });
        response
            .results
            .push(AlterReplicaLogDirTopicResult { topic_name: topic.name.clone(), partitions: partitions.collect() });
    }
    response
}
