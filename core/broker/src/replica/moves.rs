//! Moves of replicas, as far as they concern the replicas on one broker. Leaders advance their moves on every tick, and
//! new replicas report how much they have copied.

use std::collections::BTreeMap;

use super::verification::{self, Rereads};
use super::{Cx, Replica, Replicas};
use crate::collections::{CollectTree, VecMap};
use crate::controller::image::Image;
use crate::controller::move_queries::Owner;
use crate::controller::moves::Recovery;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::level::FeatureLevel;
use crate::object_store::StoreHealth;
use crate::peer_protocol::moves::CopyReport;
use crate::raft::{Member, MoveGoal, MoveStep};
use crate::work_limits::WorkLimit;

/// The moves that concern this broker's replicas.
#[derive(Default, Debug)]
pub(crate) struct LocalMoves {
    /// The moves that this broker leads, each with the index of its latest change and the result of its last step.
    pub(super) led: BTreeMap<RaftGroupId, (Index, MoveStep)>,
    /// The forced recoveries whose survivor is on this broker, until it has become the new voter.
    pub(crate) recoveries: BTreeMap<RaftGroupId, Recovery>,
    pub(super) rereads: Rereads,
}

/// This broker's view of the health of the other brokers.
pub(crate) trait BrokerHealth {
    fn is_up(&self, node: NodeId) -> bool;
    fn has_full_disk(&self, node: NodeId) -> bool;
    /// Returns the state of a broker's object store, which is unchecked until the broker has reported it.
    fn store(&self, node: NodeId) -> StoreHealth;
}

impl Replicas {
    /// Returns whether a partition has remote segments or may get some.
    pub(crate) fn is_tiered(&self, group: RaftGroupId) -> bool {
        let is_enabled =
            |image: &Image| image.partition_of(group).is_some_and(|it| image.tiering().is_enabled(it.0.id));
        self.image().is_some_and(is_enabled)
            || self.get(group).is_some_and(|replica| replica.machine.log.remote.generation().is_some())
    }

    /// Returns the owner of the state that this broker holds for a Raft group, if it holds any.
    pub(crate) fn owner(&self, group: RaftGroupId) -> Option<Owner> {
        let recovering = || self.recovering.get(&group).map(|recovering| recovering.owner);
        self.get(group).map(|replica| replica.owner).or_else(recovering)
    }

    /// Returns the latest replica of `node` in the checkpoint of a replica that has not started.
    pub(crate) fn stored_member(&self, group: RaftGroupId, node: NodeId) -> Option<ReplicaId> {
        let members = self.recovering.get(&group)?.conf.as_ref()?.nodes.iter();
        members.filter(|(other, _)| *other == node).map(|(_, replica)| *replica).max()
    }

    /// Returns the Raft groups whose removed replica still has files or disk operations. No other replica of such a
    /// group may start yet.
    pub(crate) fn retiring(&self) -> impl Iterator<Item = RaftGroupId> {
        self.retiring.keys().chain(self.deleted_logs.keys()).copied()
    }

    pub(crate) fn is_retiring(&self, group: RaftGroupId) -> bool {
        self.retiring.contains_key(&group) || self.deleted_logs.contains_key(&group)
    }

    /// Takes a running replica out of its Raft group for good, but keeps its files.
    pub(crate) fn stop(&mut self, group: RaftGroupId) {
        if let Some(replica) = self.running.get_mut(&group).filter(|replica| !replica.raft.is_stopped()) {
            replica.raft.stop();
            self.dirty.insert(group);
        }
    }

    /// Runs on each tick while the image has moves.
    pub(crate) fn moves_tick(&mut self, health: &impl BrokerHealth, cx: &mut Cx<'_>) {
        self.throttle_tick(cx);
        self.recovery_tick(cx);
        verification::tick(self, cx);
        let led = std::mem::take(&mut self.moves.led);
        let mut learners: VecMap<NodeId, usize> = VecMap::new();
        for conf in led.keys().filter_map(|group| self.get(*group)).map(|replica| replica.raft.conf()) {
            for (node, _) in conf.nodes.iter().filter(|(_, replica)| conf.learners.contains(replica)) {
                *learners.get_or_default(*node) += 1;
            }
        }
        for group in led.into_keys() {
            if let Some(state) = self.advance_move(group, health, &mut learners, cx) {
                self.moves.led.insert(group, state);
                self.dirty.insert(group);
                self.renew_outdated_leases(group, cx);
            }
        }
    }

    /// Returns `None` if the move has ended or this broker no longer leads it.
    fn advance_move(
        &mut self,
        group: RaftGroupId,
        health: &impl BrokerHealth,
        learners: &mut VecMap<NodeId, usize>,
        cx: &Cx<'_>,
    ) -> Option<(Index, MoveStep)> {
        let image = self.image()?;
        let index = image.move_of(group)?.index;
        let image_index = image.applied();
        let target: Vec<Member> = image.partition_of(group)?.2.replicas.iter().map(|it| (it.0, it.1, true)).collect();
        let is_tiered = self.is_tiered(group);
        // Below this level no replica reports that it is intact, so a move would wait forever.
        let has_reports = self.level() >= FeatureLevel::LAST_COPY;
        // An outage of the store delays no move. A broker that fails where this one succeeds may have the wrong store.
        let is_outage = health.store(cx.config.node) == StoreHealth::Unreachable;
        let lacks_store = |node: NodeId| match health.store(node) {
            StoreHealth::Usable | StoreHealth::Failing | StoreHealth::Outdated | StoreHealth::Ahead => false,
            StoreHealth::Unreachable => is_tiered && !is_outage,
            _ => is_tiered,
        };
        let replica = self.running.get_mut(&group).filter(|replica| replica.raft.leading())?;
        let mut damaged = replica.damaged_members(cx.now.mono, cx.config.settings.damage_report_ttl());
        damaged.extend(replica.is_damaged().then(|| replica.raft.replica()));
        // Like a damaged learner, one that cannot read the remote records is not promoted.
        let learners_in_target = target.iter().filter(|member| replica.raft.conf().learners.contains(&member.1));
        damaged.extend(learners_in_target.filter(|member| lacks_store(member.0)).map(|member| member.1));
        let may_join = |node: NodeId| {
            let has_turn = learners
                .get(&node)
                .is_none_or(|count| !cx.config.settings.limits.is_reached(WorkLimit::LearnersPerBroker, *count));
            has_turn && health.is_up(node) && !health.has_full_disk(node) && !lacks_store(node)
        };
        let joining = target.iter().find(|member| !replica.raft.conf().contains(member.1) && may_join(member.0));
        let joining = joining.map(|member| member.0);
        let goal = MoveGoal { target: &target, index, image_index, damaged: &damaged };
        let mut remaining = Vec::new();
        let any_intact = |ready: &[ReplicaId]| {
            remaining = ready.to_vec();
            !has_reports || replica.verification.has_report(ready, index, cx)
        };
        let step = replica.raft.advance_move(&goal, may_join, |node| !health.has_full_disk(node), any_intact);
        if step == MoveStep::Verifying {
            verification::ask(self, group, &remaining, cx);
        }
        if let Some(node) = joining {
            *learners.get_or_default(node) += 1;
        }
        Some((index, step))
    }

    /// Returns the moves that this broker leads, each with the index of its latest change and its state.
    pub(crate) fn led_moves(&self) -> impl Iterator<Item = (RaftGroupId, Index, MoveStep)> {
        let is_current =
            |group, index| self.image().and_then(|it| it.move_of(group)).is_some_and(|it| it.index == index);
        let led = self.moves.led.iter().map(|(group, (index, step))| (*group, *index, *step));
        // A step towards an earlier target could report a move as done whose new replicas are still empty.
        led.filter(move |(group, index, _)| is_current(*group, *index))
    }

    /// Returns whether [`Self::moves_tick`] has anything to do.
    pub(crate) fn has_moves(&self) -> bool {
        !self.moves.led.is_empty() || self.image().is_some_and(|image| image.moves().len() > 0)
    }

    /// Returns the progress of the local replicas that do not vote yet in a partition that is being moved.
    pub(crate) fn copy_reports(&self) -> BTreeMap<RaftGroupId, CopyReport> {
        let local = self.image().into_iter().flat_map(Image::moves).filter_map(|(group, _)| self.get(group));
        let report = |replica: &Replica| {
            let group = replica.raft.id();
            let download = replica.transfer.download_files();
            let bytes = download.and_then(|files| files.held_bytes()).unwrap_or(replica.machine.log.total_bytes());
            (group, CopyReport { bytes, is_queued: download.is_none() && self.throttles.has_queued(group) })
        };
        local.filter(|replica| !replica.raft.votes()).map(report).collect_map()
    }
}
