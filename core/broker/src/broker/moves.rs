//! Connects the parts that move replicas: the controller's commands, the local replicas, the gossip and the balancer.

use super::Broker;
use crate::cluster_view::commands::Purpose;
use crate::cluster_view::handover::majority_has_space;
use crate::cluster_view::moves::Health;
use crate::collections::CollectTree;
use crate::commit_point::CommitPoint;
use crate::controller::balance::{Disk, Policy};
use crate::controller::command::Command;
use crate::controller::moves::Cause;
use crate::controller::moves::{MoveChange, MoveOutcome, MovesApplied, MovesCommand};
use crate::disk::DiskSpace;
use crate::effect::Effects;
use crate::event::{Event, PlacementEvent};
use crate::id::{NodeId, RaftGroupId, ReplicaId};
use crate::level::FeatureLevel;
use crate::peer_protocol::moves::{MoveState, MovesStatus};
use crate::raft::MoveStep;
use crate::replica::suspended_report;
use crate::requests::view::View;
use crate::work_limits::WorkLimit;

fn disk(space: Option<DiskSpace>, is_full: bool) -> Disk {
    let (total_bytes, usable_bytes) = space.map_or((0, 0), |it| (it.total_bytes, it.usable_bytes));
    Disk { total_bytes, used_bytes: total_bytes.saturating_sub(usable_bytes), is_full }
}

impl Broker {
    /// Handles an applied command, whichever broker submitted it.
    pub(super) fn moves_applied(&mut self, applied: &MovesApplied, out: &mut Effects) {
        let leads = self.replicas.get(RaftGroupId::CONTROLLER).is_some_and(|controller| controller.raft.serving());
        for (group, result) in &applied.results {
            let Ok(MoveOutcome::Listed { replicas, removing, index }) = result.clone() else { continue };
            self.replicas.set_addresses(*group);
            if leads {
                out.event(self.describe_move(*group, &replicas, index.is_none()));
            }
            out.event(Event::Placement(PlacementEvent::Listed { group: *group, replicas, removing, index }));
        }
    }

    fn describe_move(&self, group: RaftGroupId, replicas: &[(NodeId, ReplicaId)], is_finished: bool) -> Event {
        let name = self.replicas.name_of(group);
        let brokers = replicas.iter().map(|(node, _)| node.to_string()).collect::<Vec<_>>().join(", ");
        let image = self.replicas.image();
        if image.is_some_and(|image| image.recovery_of(group).is_some()) {
            return Event::Note(format!(
                "recovering {name} on broker {brokers} alone; acknowledged records may be lost"
            ));
        }
        Event::Progress(match image.and_then(|image| image.move_of(group)) {
            Some(running) if !is_finished && replicas.iter().map(|it| &it.0).eq(&running.original) => {
                format!("returning {name} to brokers {brokers} ({})", running.cause.name())
            }
            Some(running) if !is_finished => format!("moving {name} to brokers {brokers} ({})", running.cause.name()),
            Some(_) | None => format!("{name} is now on brokers {brokers}"),
        })
    }

    /// Runs on each tick. Advances the moves that this broker leads, and reports those that are done.
    pub(super) fn moves_tick(&mut self, out: &mut Effects) {
        if !self.replicas.has_moves() {
            return;
        }
        let peers = std::mem::take(&mut self.cluster.peers);
        let own_store = (self.config.node, self.tiering.health());
        let session_timeout = self.config.settings.broker_session_timeout;
        let damage_ttl = self.config.settings.damage_report_ttl();
        let health = Health { own_store, peers: &peers, session_timeout, damage_ttl };
        self.with_replicas(out, |replicas, cx| replicas.moves_tick(&health, cx));
        self.cluster.peers = peers;
        if !self.cluster.moves.is_finishing {
            let done = self.replicas.led_moves().filter(|(.., step)| *step == MoveStep::Done);
            let changes = done.map(|(group, index, _)| (group, MoveChange::Finish { index }));
            let changes = self.config.settings.limits.take(WorkLimit::MovesPerCommand, changes).collect();
            self.cluster.moves.is_finishing = self.submit_moves(changes, Purpose::FinishMoves);
        }
    }

    /// Reports where the image disagrees with this broker's disk because of a recovery of the controller.
    fn submit_claims(&mut self) {
        let Some(image) = self.current_image() else { return };
        if !image.was_controller_recovered() || self.cluster.moves.is_claiming {
            return;
        }
        let node = self.config.node;
        let replicas = &self.replicas;
        let intact = image.moved_partitions().filter(|partition| !replicas.suspended.contains(partition.group));
        let claims = intact.filter_map(|it| Some((it.group, image.due_claim(it, node, replicas.owner(it.group))?)));
        let claims = self.config.settings.limits.take(WorkLimit::MovesPerCommand, claims).collect();
        self.cluster.moves.is_claiming = self.submit_moves(claims, Purpose::Claim);
    }

    /// Returns whether there were any changes to submit.
    fn submit_moves(&mut self, changes: Vec<(RaftGroupId, MoveChange)>, purpose: Purpose) -> bool {
        if changes.is_empty() {
            return false;
        }
        let command = Command::Moves(MovesCommand { origin: self.numbers.next_origin(), changes });
        let now = self.now.mono;
        self.cluster.commands.submit(&command, purpose, now, now + self.config.settings.request_timeout);
        true
    }

    /// Runs the balancer, and adds [`MovesStatus`] to the statuses of this gossip round.
    pub(super) fn gossip_moves(&mut self, is_disk_full: bool, out: &mut Effects) {
        if self.replicas.level() < FeatureLevel::SCALING {
            return;
        }
        self.submit_claims();
        let node = self.config.node;
        let now = self.now.mono;
        let without_store = self.brokers_without_store();
        let moves = &mut self.cluster.moves;
        moves.reports.expire(now, self.config.settings.silence_max());
        let changes = moves.balancer.round(
            now,
            &self.replicas,
            &moves.reports,
            (&self.cluster.peers, without_store),
            &self.config,
        );
        let own_store = (self.config.node, self.tiering.health());
        let session_timeout = self.config.settings.broker_session_timeout;
        let damage_ttl = self.config.settings.damage_report_ttl();
        let health = Health { own_store, peers: &self.cluster.peers, session_timeout, damage_ttl };
        let mut common = self.requests.moves_status();
        common.progress = moves.progress((node, now), &self.replicas, &health);
        common.copies = self.replicas.copy_reports();
        moves.balancer.report(&mut common);
        if let Some(image) = self.replicas.image().filter(|image| image.broker_count() > 1 && image.is_broker(node)) {
            let policy = Policy::of(image, self.config.settings.balancer);
            let excess = disk(self.disk_space, is_disk_full).bytes_past(policy.disk_percent_max);
            common.is_past_disk_limit = policy.heal_delay.is_some() && excess > 0;
        }
        for (group, progress) in &mut common.progress {
            progress.state = self.blocking_full_disk(*group).map_or(progress.state, MoveState::DiskFull);
        }
        if changes.iter().any(|(_, change)| matches!(change, MoveChange::Reassign { cause: Cause::Rebuild, .. })) {
            out.event(Event::Committing(CommitPoint::Rebuild));
        }
        self.cluster.moves.balancer.is_proposing |= self.submit_moves(changes, Purpose::Balance);
        let is_asking = |(_, status): (NodeId, &MovesStatus)| status.wants_usage || !status.inquiries.is_empty();
        if common == MovesStatus::default() && !self.cluster.moves.reports.iter().any(is_asking) {
            return;
        }
        let own = self.respond_to(&common, common.clone(), is_disk_full);
        self.receive_moves(node, own);
        for to in self.cluster.others(node, self.replicas.image()) {
            let status = match self.cluster.moves.reports.of(to) {
                Some(theirs) => self.respond_to(theirs, common.clone(), is_disk_full),
                None => common.clone(),
            };
            if let Some(sent) = &mut self.cluster.envelope(&self.config, to).status {
                sent.moves = status;
            }
        }
    }

    /// Returns the brokers that are known to be unable to serve a tiered topic, if the cluster has one.
    fn brokers_without_store(&self) -> Vec<NodeId> {
        let image = self.replicas.image().filter(|image| image.tiering().topics().next().is_some());
        let view = self.view();
        let brokers = image.into_iter().flat_map(|image| image.brokers().keys().copied());
        brokers.filter(|node| view.store(*node, self.now.mono).is_some_and(|it| it.health.is_lacking())).collect()
    }

    /// Returns a follower whose full disk keeps a partition that this broker leads from committing. The entries of a
    /// move then wait behind the records that the follower cannot store.
    fn blocking_full_disk(&self, group: RaftGroupId) -> Option<NodeId> {
        let raft = &self.replicas.get(group)?.raft;
        let conf = raft.conf();
        let is_stuck = |node: NodeId| self.cluster.peers.has_full_disk(node) && raft.is_lagging(node);
        if majority_has_space(conf, is_stuck) {
            return None;
        }
        conf.nodes.iter().find(|(node, replica)| conf.voters.contains(replica) && is_stuck(*node)).map(|it| it.0)
    }

    /// Adds to `status` what a broker has requested in `theirs`.
    fn respond_to(&self, theirs: &MovesStatus, mut status: MovesStatus, is_disk_full: bool) -> MovesStatus {
        // A replica that has not started yet must not be mistaken for a lost one.
        let replicas = &self.replicas;
        let is_starting = |group: &RaftGroupId| {
            replicas.owner(*group).is_some() && replicas.get(*group).is_none() && !replicas.suspended.is_listed(*group)
        };
        let report =
            |group| replicas.replica_report(group).or_else(|| suspended_report(replicas, group, self.config.node));
        for (call, groups) in theirs.inquiries.iter().filter(|(_, groups)| !groups.iter().any(is_starting)) {
            let reports = groups.iter().filter_map(|group| Some((*group, report(*group)?)));
            status.replicas.insert(*call, reports.collect_map());
        }
        if theirs.wants_usage {
            let disk = disk(self.disk_space, is_disk_full);
            let led = self.replicas.iter().filter(|(_, replica)| replica.raft.serving());
            status.usage = Some((disk, led.map(|(group, it)| (group, it.machine.log.total_bytes())).collect_map()));
        }
        status
    }

    /// Records a broker's status, and starts the leadership transfers that it requests.
    pub(super) fn receive_moves(&mut self, from: NodeId, status: MovesStatus) {
        if status == MovesStatus::default() {
            return;
        }
        let limits = self.config.settings.limits.clone();
        let transfers = status.elections.iter().filter(|group| self.elect_preferred_leader(**group));
        limits.take(WorkLimit::TransfersPerRound, transfers).for_each(drop);
        self.requests.changed |= !status.replicas.is_empty() || status.usage.is_some();
        self.cluster.moves.reports.insert(from, status, self.now.mono);
    }

    /// Returns whether this broker leads the partition and has started a transfer to its preferred leader.
    fn elect_preferred_leader(&mut self, group: RaftGroupId) -> bool {
        let partition = self.replicas.image().and_then(|image| image.partition_of(group));
        let Some(((.., partition), replica)) = partition.zip(self.replicas.get(group)) else { return false };
        let (node, preferred) = partition.replicas[0];
        let damaged = replica.damaged_members(self.now.mono, self.config.settings.damage_report_ttl());
        !damaged.contains(&preferred)
            && !self.cluster.peers.is_unfit(node, group, &self.replicas)
            && self.replicas.transfer_leadership_to(group, preferred)
    }
}
