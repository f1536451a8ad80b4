//! ElectLeaders (KIP-183, KIP-460).
//!
//! For a preferred election, this broker asks the leaders through its gossip to transfer leadership, and waits for that.
//!
//! An unclean election is the forced recovery of a partition that has lost its majority. This broker asks every broker
//! for the state of its replica, chooses the survivor, submits that choice to the controller, and waits for a leader.

use std::collections::BTreeMap;

use super::handler::Handler;
use super::move_commands::{
    MoveCommands, Position, TIMEOUT_MS_MIN, broker_id, error_fields, find_partition, repeated_partition, require_level,
    unknown_partition,
};
use super::pending::{Key, Table, Wait};
use super::view::View;
use super::{Caller, Cx, Kind, Outcome, Waiter};
use crate::collections::{CollectTree, SharedSort};
use crate::controller::image::{Image, PartitionInfo, Rejection};
use crate::controller::moves::MoveChange;
use crate::controller::survivors::{self, Reports};
use crate::id::{NodeId, RaftGroupId, ReplicaId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::*;
use crate::peer_protocol::CallId;
use crate::peer_protocol::moves::MovesStatus;
use crate::time::Instant;
use crate::work_limits::WorkLimit;

/// A leadership transfer takes a moment, so a longer wait would only run into the client's request timeout.
const PREFERRED_TIMEOUT_MS_MAX: i32 = 20_000;

/// A request that waits for more partitions than this is advanced once in a tick, and not after every new leader.
const EAGER_PARTITIONS_MAX: usize = 1_000;

/// The meaning of `election_type`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    Preferred,
    Unclean { is_dry_run: bool, may_be_empty: bool },
}

impl Mode {
    /// tidelog's own variants are election types, not tagged fields, so that Kafka rejects them instead of ignoring them.
    pub(super) fn of(election_type: i8) -> Option<Self> {
        match election_type {
            0 => Some(Self::Preferred),
            1 => Some(Self::Unclean { is_dry_run: false, may_be_empty: false }),
            100 => Some(Self::Unclean { is_dry_run: true, may_be_empty: false }),
            101 => Some(Self::Unclean { is_dry_run: false, may_be_empty: true }),
            102 => Some(Self::Unclean { is_dry_run: true, may_be_empty: true }),
            _ => None,
        }
    }
}

/// The event that the election in one partition waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    /// The transfer to the preferred leader.
    Transfer,
    /// Its turn in an inquiry.
    Queued,
    /// The brokers' reports.
    Inquiry,
    /// The controller.
    Command,
    /// The survivor's election.
    Leader,
}

/// A pending request.
#[derive(Debug)]
struct Election {
    caller: Caller,
    mode: Mode,
    response: ElectLeadersResponse,
    /// Whether the request is for all partitions. As in Kafka, the response then omits those that need no election.
    is_for_all: bool,
    open: BTreeMap<RaftGroupId, (Position, Step)>,
    /// The inquiry about the partitions at [`Step::Inquiry`].
    call: CallId,
    /// The next replica id of each of those partitions when the inquiry began.
    next_replicas: BTreeMap<RaftGroupId, ReplicaId>,
    commands: MoveCommands,
    advanced_at: Instant,
}

fn not_needed(message: &str) -> Rejection {
    Rejection::new(ErrorCode::ElectionNotNeeded, message)
}

fn leader_of(view: &dyn View, partition: &PartitionInfo) -> Option<NodeId> {
    view.leader(partition.group).map(|leader| leader.node)
}

/// Returns the first step of an election, unless its result is known at once.
fn first_step(cx: &Cx<'_>, image: &Image, mode: Mode, partition: &PartitionInfo) -> Result<Step, Rejection> {
    let view = cx.view;
    let leader = leader_of(view, partition);
    let preferred = partition.replicas[0].0;
    if mode != Mode::Preferred {
        if view.has_serving_leader(partition.group) {
            return Err(not_needed("The partition has a leader."));
        }
        require_level(image, ErrorCode::EligibleLeadersNotAvailable)?;
        return Ok(Step::Queued);
    }
    if leader == Some(preferred) {
        return Err(not_needed("The preferred replica is the leader."));
    }
    require_level(image, ErrorCode::PreferredLeaderNotAvailable)?;
    let is_tiered = image.partition_of(partition.group).is_some_and(|it| image.tiering().is_enabled(it.0.id));
    let rank = |node| Some(view.store(node, cx.now.mono)?.rank());
    let obstacle = if leader.is_none() {
        "The partition has no leader that could hand over to"
    } else if view.is_offline(preferred) || !view.in_sync_replicas(partition.group).contains(&preferred) {
        "The ISR does not include"
    } else if view.has_full_disk(preferred) {
        "The disk is full on"
    } else if is_tiered && rank(preferred).is_some_and(|it| Some(it) < leader.and_then(rank)) {
        "The object store is not usable on"
    } else {
        return Ok(Step::Transfer);
    };
    Err(Rejection::new(ErrorCode::PreferredLeaderNotAvailable, format!("{obstacle} broker {preferred}.")))
}

/// Returns the partitions that may need an election, by the names of their topics.
fn candidates(view: &dyn View, image: &Image, mode: Option<Mode>) -> Vec<(String, Vec<i32>)> {
    let is_settled = |partition: &PartitionInfo| match mode {
        Some(Mode::Preferred) => leader_of(view, partition) == Some(partition.replicas[0].0),
        Some(Mode::Unclean { .. }) => view.has_serving_leader(partition.group),
        None => false,
    };
    let mut candidates = Vec::new();
    for topic in image.topics().values() {
        let unsettled = (0..).zip(&topic.partitions).filter(|(_, partition)| !is_settled(partition));
        let indexes: Vec<i32> = unsettled.map(|(index, _)| index).collect();
        if !indexes.is_empty() {
            candidates.push((topic.name.clone(), indexes));
        }
    }
    candidates.shared_sort();
    candidates
}

/// Returns the state of a partition's replicas, or a broker that is not fenced and has not responded to the inquiry.
fn reports<'a>(
    view: &'a dyn View,
    image: &Image,
    partition: &PartitionInfo,
    call: CallId,
) -> Result<Reports<'a>, NodeId> {
    let mut reports = Reports::new();
    for (node, _) in image.listed_replicas(partition) {
        match view.move_reports().of(node).and_then(|status| status.replicas.get(&call)) {
            Some(replicas) => reports.extend(replicas.get(&partition.group).map(|report| (node, report))),
            None if image.is_fenced(node) => {}
            None => return Err(node),
        }
    }
    Ok(reports)
}

fn describe_replicas(image: &Image, partition: &PartitionInfo, reports: &Reports<'_>) -> Vec<ElectLeadersReplica> {
    let describe = |(node, _)| {
        let report = reports.get(&node);
        let mut replica = ElectLeadersReplica {
            broker_id: broker_id(node),
            is_running: report.is_some() || !image.is_fenced(node),
            log_end_offset: report.filter(|report| report.is_survivor()).map_or(-1, |report| report.end.0),
            is_damaged: report.is_some_and(|report| report.is_damaged),
            ..Default::default()
        };
        if let Some((start, end)) = report.and_then(|report| report.gap) {
            replica.gap_start_offset = start.0;
            replica.gap_end_offset = end.0;
        }
        replica
    };
    image.listed_replicas(partition).map(describe).collect()
}

impl Election {
    fn result_mut(&mut self, group: RaftGroupId) -> Option<&mut ElectLeadersPartitionResult> {
        let ((topic, at), _) = *self.open.get(&group)?;
        Some(&mut self.response.replica_election_results[topic].partition_result[at])
    }

    fn complete(&mut self, group: RaftGroupId, result: Result<(), Rejection>) {
        if let Some(partition) = self.result_mut(group) {
            (partition.error_code, partition.error_message) = error_fields(result);
        }
        self.open.remove(&group);
    }

    fn set_step(&mut self, group: RaftGroupId, step: Step) {
        self.open.entry(group).and_modify(|open| open.1 = step);
    }

    fn at(&self, step: Step) -> impl Iterator<Item = RaftGroupId> {
        self.open.iter().filter(move |(_, open)| open.1 == step).map(|(group, _)| *group)
    }

    /// Takes every step that is possible now.
    fn advance(&mut self, cx: &mut Cx<'_>) {
        let view = cx.view;
        let Some(image) = view.image() else { return };
        if self.open.len() > EAGER_PARTITIONS_MAX && cx.now.mono < self.advanced_at + cx.config.settings.tick {
            return;
        }
        self.advanced_at = cx.now.mono;
        let mut changes = Vec::new();
        for (group, step) in self.open.iter().map(|(group, open)| (*group, open.1)).collect::<Vec<_>>() {
            let Some((.., partition)) = image.partition_of(group) else {
                self.complete(group, Err(unknown_partition()));
                continue;
            };
            let leader = leader_of(view, partition);
            match step {
                Step::Transfer if leader == Some(partition.replicas[0].0) => self.complete(group, Ok(())),
                Step::Leader if leader.is_some() && image.recovery_of(group).is_none() => self.complete(group, Ok(())),
                // Every recovery assigns a replica id. The reports may be older than that recovery, so a survivor that
                // is chosen from them could replace a leader that has acknowledged records since.
                Step::Inquiry if self.next_replicas.get(&group) != Some(&partition.next_replica) => {
                    self.set_step(group, Step::Queued);
                }
                Step::Inquiry => changes.extend(self.choose_survivor(view, image, partition)),
                Step::Transfer | Step::Queued | Step::Command | Step::Leader => {}
            }
        }
        self.commands.submit(cx, &changes);
        let queued: Vec<RaftGroupId> =
            cx.config.settings.limits.take(WorkLimit::InquiredPartitions, self.at(Step::Queued)).collect();
        if !queued.is_empty() && self.at(Step::Inquiry).next().is_none() {
            self.call = cx.ids.next_call_id();
            let next_replica = |group: &RaftGroupId| Some((*group, image.partition_of(*group)?.2.next_replica));
            self.next_replicas = queued.iter().filter_map(next_replica).collect_map();
            queued.into_iter().for_each(|group| self.set_step(group, Step::Inquiry));
        }
    }

    /// Returns the change to submit, once all brokers have reported.
    fn choose_survivor(
        &mut self,
        view: &dyn View,
        image: &Image,
        partition: &PartitionInfo,
    ) -> Option<(RaftGroupId, MoveChange)> {
        let Mode::Unclean { is_dry_run, may_be_empty } = self.mode else { return None };
        let group = partition.group;
        let reports = reports(view, image, partition, self.call).ok()?;
        let recovery = survivors::recovery(image, partition, &reports, may_be_empty);
        let result = self.result_mut(group)?;
        result.replicas = describe_replicas(image, partition, &reports);
        if let Ok(MoveChange::Force { node, .. }) = recovery {
            result.new_leader = broker_id(node);
        }
        match recovery {
            Ok(change) if !is_dry_run => {
                self.set_step(group, Step::Command);
                Some((group, change))
            }
            result => {
                self.complete(group, result.map(drop));
                None
            }
        }
    }

    fn timeout(&self, view: &dyn View, group: RaftGroupId, step: Step) -> Rejection {
        let silent = view.image().and_then(|image| reports(view, image, image.partition_of(group)?.2, self.call).err());
        let message = match (step, silent) {
            (Step::Transfer, _) => {
                let message =
                    "The preferred replica did not take over in time. It may be damaged or still catching up.";
                return Rejection::new(ErrorCode::PreferredLeaderNotAvailable, message);
            }
            (Step::Inquiry, Some(node)) => format!(
                "Broker {node} has not reported its replica, and the controller has not fenced it. Check that the \
                 controller has a leader, and try again."
            ),
            (Step::Queued | Step::Inquiry, _) => "Timed out before the brokers had reported. Try again.".to_owned(),
            (Step::Command, _) => "Timed out waiting for the controller. The recovery may still start.".to_owned(),
            (Step::Leader, _) => "The recovery has started, but the partition has no leader yet.".to_owned(),
        };
        Rejection::new(ErrorCode::RequestTimedOut, message)
    }

    fn respond(mut self, cx: &mut Cx<'_>) {
        while let Some((&group, &(_, step))) = self.open.first_key_value() {
            let rejection = self.timeout(cx.view, group, step);
            self.complete(group, Err(rejection));
        }
        if self.is_for_all {
            let topics = self.response.replica_election_results.iter_mut();
            topics.for_each(|it| it.partition_result.retain(|it| it.error_code != ErrorCode::ElectionNotNeeded.code()));
        }
        cx.respond(&self.caller, self.response);
    }
}

/// The handler for ElectLeaders.
#[derive(Debug, Default)]
pub(super) struct Elections {
    requests: Table<Election>,
}

impl Elections {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: ElectLeadersRequest) {
        let view = cx.view;
        let Some(image) = view.image() else {
            return cx.close_as_starting(&caller);
        };
        let mode = Mode::of(request.election_type);
        let is_for_all = request.topic_partitions.is_none();
        let unknown_type = || {
            let message = format!("Unknown election type {}: must be 0 or 1.", request.election_type);
            Rejection::new(ErrorCode::InvalidRequest, message)
        };
        let requested: Vec<(String, Vec<i32>)> = match request.topic_partitions {
            Some(topics) => topics.into_iter().map(|topic| (topic.topic, topic.partitions)).collect(),
            None => candidates(view, image, mode),
        };
        let mut response = ElectLeadersResponse::default();
        let mut open = BTreeMap::new();
        for (topic_at, (topic, partitions)) in requested.into_iter().enumerate() {
            let results = partitions.into_iter().enumerate().map(|(at, index)| {
                let started = find_partition(image, &topic, index).and_then(|(_, partition)| {
                    if open.contains_key(&partition.group) {
                        return Err(repeated_partition());
                    }
                    let step = first_step(cx, image, mode.ok_or_else(unknown_type)?, partition)?;
                    open.insert(partition.group, ((topic_at, at), step));
                    Ok(())
                });
                let (error_code, error_message) = error_fields(started);
                ElectLeadersPartitionResult { partition_id: index, error_code, error_message, ..Default::default() }
            });
            let results = results.collect();
            let result = ElectLeadersTopicResult { topic, partition_result: results };
            response.replica_election_results.push(result);
        }
        let mode = mode.unwrap_or(Mode::Preferred);
        let timeout_ms_max = if mode == Mode::Preferred { PREFERRED_TIMEOUT_MS_MAX } else { i32::MAX };
        let deadline = cx.deadline(request.timeout_ms.clamp(TIMEOUT_MS_MIN, timeout_ms_max));
        let commands = MoveCommands::new(Kind::Elections, key, deadline);
        let election = Election {
            caller,
            mode,
            response,
            is_for_all,
            open,
            call: CallId::default(),
            next_replicas: BTreeMap::new(),
            commands,
            advanced_at: Instant::default(),
        };
        self.requests.insert(key, election, deadline);
        self.advance(cx, key);
    }

    fn advance(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(election) = self.requests.get_mut(key) else { return };
        election.advance(cx);
        if election.open.is_empty() {
            self.expire(cx, key);
        }
    }

    /// Returns what the pending requests need from the other brokers.
    pub(super) fn status(&self) -> MovesStatus {
        let mut status = MovesStatus::default();
        for (_, election) in self.requests.iter() {
            status.elections.extend(election.at(Step::Transfer));
            let inquired: Vec<RaftGroupId> = election.at(Step::Inquiry).collect();
            if !inquired.is_empty() {
                status.inquiries.insert(election.call, inquired);
            }
        }
        status.elections.shared_sort();
        status.elections.dedup();
        status
    }
}

impl Handler for Elections {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let Some(election) = self.requests.get_mut(waiter.key) else { return };
        for (group, result) in election.commands.results(waiter, outcome) {
            match result {
                Ok(()) => election.set_step(group, Step::Leader),
                Err(_) => election.complete(group, result),
            }
        }
        self.advance(cx, waiter.key);
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(election) = self.requests.remove(key) {
            election.respond(cx);
        }
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        for key in self.requests.iter().map(|(key, _)| key).collect::<Vec<_>>() {
            self.advance(cx, key);
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, |election, _| election.commands.waits().chain([Wait::Image]).collect(), all);
    }
}
