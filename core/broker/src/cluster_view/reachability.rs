//! Finds the links that are broken although both of their members run, from feature level 14 on.
//!
//! In each gossip round, a member lists those that are silent for it. A receiver that is in contact with both ends of
//! such a link *relays* to each what the other leads. Each then knows that the other one runs, and can name its
//! partitions' leader to clients. The messages between coordinators and partition leaders take the same detour.
//!
//! A member that cannot exchange messages with the controller leader has outdated metadata. That leader therefore hands
//! over to a voter with fewer broken links.

use std::collections::BTreeMap;

use super::Cluster;
use crate::collections::CollectTree;
use crate::config::Config;
use crate::controller::image::Image;
use crate::id::{NodeId, RaftGroupId};
use crate::level::FeatureLevel;
use crate::mutants::Mutant;
use crate::peer_protocol::CoordinatorMessage;
use crate::peer_protocol::reachability::ReachabilityStatus;
use crate::replica::Replicas;
use crate::time::{Duration, Instant};

/// What a broker knows about the links of its cluster.
#[derive(Default, Debug)]
pub(crate) struct Reachability {
    /// Since when the messages of the first member have not reached the second.
    suspected: BTreeMap<(NodeId, NodeId), Instant>,
    updated_at: Instant,
    /// Since when this broker has had no controller leader, if the cluster has other members.
    pub(crate) cut_off_since: Option<Instant>,
}

impl Reachability {
    /// Returns the links that have been broken for `duration`, each as its sender and its receiver. Reports are up to a
    /// gossip round old, so a member that starts or stops makes its links look broken for that long.
    pub(crate) fn broken_for(&self, duration: Duration) -> impl Iterator<Item = (NodeId, NodeId)> + '_ {
        self.suspected
            .iter()
            .filter(move |(_, since)| self.updated_at.since(**since) >= duration)
            .map(|(link, _)| *link)
    }

    /// Whether a link between two members has been broken for `duration`, in either direction.
    fn are_apart(&self, one: NodeId, other: NodeId, duration: Duration) -> bool {
        let is_broken = |link| self.suspected.get(&link).is_some_and(|since| self.updated_at.since(*since) >= duration);
        is_broken((one, other)) || is_broken((other, one))
    }

    fn count_apart(&self, node: NodeId, others: impl Iterator<Item = NodeId>, duration: Duration) -> usize {
        others.filter(|other| self.are_apart(node, *other, duration)).count()
    }

    /// Returns the brokers among `running` that have been apart from most of the others for `duration`, and so cannot
    /// replicate. If that is true of half of them, no side is the better one, and the list is empty.
    pub(super) fn outsiders(&self, running: &[NodeId], duration: Duration) -> Vec<NodeId> {
        let is_outsider =
            |node: &NodeId| 2 * self.count_apart(*node, running.iter().copied(), duration) >= running.len();
        let outsiders: Vec<NodeId> = running.iter().copied().filter(is_outsider).collect();
        if 2 * outsiders.len() < running.len() { outsiders } else { Vec::new() }
    }
}

impl Cluster {
    /// Runs in each gossip round, after its statuses have been started.
    pub(crate) fn gossip_reachability(&mut self, now: Instant, replicas: &Replicas, config: &Config) {
        let Some(image) = replicas.image() else { return };
        if self.level() < FeatureLevel::LINKS {
            return;
        }
        let silence_max = config.settings.silence_max();
        self.peers.expire_reachability(silence_max);
        let others = self.others(config.node, Some(image));
        let silent: Vec<NodeId> =
            others.iter().copied().filter(|node| !self.peers.has_received_from(*node, silence_max)).collect();
        for &to in &others {
            let misses = |one, other| self.peers.reachability(one).is_some_and(|it| it.silent.contains(&other));
            let apart = others.iter().filter(|node| misses(to, **node) || misses(**node, to));
            let known = apart.filter(|node| self.peers.is_up(**node, silence_max));
            let mut relayed: Vec<_> = known.map(|node| self.leaders.relay(*node)).collect();
            if config.mutants.planted(Mutant::LeadersNotRelayed) {
                relayed.iter_mut().for_each(|relayed| relayed.leading.clear());
            }
            let groups = relayed.iter().flat_map(|it| &it.leading).map(|(group, _)| *group);
            let watermarks: Vec<_> =
                groups.filter_map(|group| Some((group, self.watermarks(replicas, group)?.at(self.level())))).collect();
            if let Some(status) = &mut self.envelope(config, to).status {
                status.reachability = Some(ReachabilityStatus { silent: silent.clone(), relayed });
                // The receiver's coordinators need them for consumer lag.
                if let Some(list) = &mut status.watermarks
                    && !watermarks.is_empty()
                {
                    *list = list.drain(..).chain(watermarks).collect_map().into_iter().collect();
                }
            }
        }
        self.update_suspected(now, &silent, image, config);
    }

    /// Queues a message of the broker `from` for `to`, or for a relay if this broker's own link is broken.
    pub(crate) fn send_txn_message(
        &mut self,
        from: NodeId,
        to: NodeId,
        mut message: CoordinatorMessage,
        config: &Config,
    ) {
        let is_own = from == config.node;
        // A message takes one detour at most, so that it cannot circle.
        let relay = if is_own { self.peers.relay_of(to) } else { None };
        message.route = (relay.is_some() || !is_own).then_some((from, to));
        self.envelope(config, relay.unwrap_or(to)).coordinator_messages.push(message);
    }

    fn update_suspected(&mut self, now: Instant, silent: &[NodeId], image: &Image, config: &Config) {
        let Self { peers, reachability, .. } = self;
        let silence_max = config.settings.silence_max();
        let members = image.controllers();
        let runs = |node: &NodeId| {
            *node == config.node || peers.is_sending(*node, silence_max) || peers.relay_of(*node).is_some()
        };
        let reported = members.keys().filter_map(|node| Some((*node, &peers.reachability(*node)?.silent[..])));
        let lists = reported.chain([(config.node, silent)]);
        let links = lists.flat_map(|(to, silent)| silent.iter().map(move |from| (*from, to)));
        let broken = links.filter(|(from, _)| members.contains_key(from) && runs(from));
        let since = |link| (link, reachability.suspected.get(&link).copied().unwrap_or(now));
        reachability.suspected = broken.map(since).collect_map();
        reachability.updated_at = now;
    }

    /// Each transfer lowers the number of the leader's broken links, so the transfers end.
    ///
    /// This runs on each tick. No voter is eligible just after a quorum check, which can coincide with every gossip
    /// round.
    pub(crate) fn hand_over_controller(&self, replicas: &mut Replicas, config: &Config) {
        let Some((image, controller)) = replicas.image().zip(replicas.get(RaftGroupId::CONTROLLER)) else { return };
        let members = image.controllers();
        let apart = |node, duration| self.reachability.count_apart(node, members.keys().copied(), duration);
        let own = apart(config.node, config.settings.silence_max());
        if own == 0 {
            return;
        }
        let damaged = controller.damaged_members(self.reachability.updated_at, config.settings.damage_report_ttl());
        let able = members.iter().filter(|(node, member)| {
            member.voter
                && controller.raft.could_lead(member.replica)
                && !damaged.contains(&member.replica)
                && self.peers.is_up(**node, config.settings.silence_max())
                && self.peers.reachability(**node).is_some()
                && !self.peers.has_full_disk(**node)
        });
        let best = able.map(|(node, member)| (apart(*node, Duration::ZERO), member.replica)).min();
        if let Some((_, replica)) = best.filter(|(count, _)| *count < own) {
            replicas.transfer_leadership_to(RaftGroupId::CONTROLLER, replica);
        }
    }
}
