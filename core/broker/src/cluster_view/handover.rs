//! Moves leadership away from a broker whose disk is full, or whose object store is impaired.
//!
//! A leader must store every entry itself, so a broker with a full disk transfers each of its leaderships to a replica
//! that has space. It keeps a leadership if the replicas with space are not a majority, because no leader could commit
//! then. Only the leader uploads, and serves most reads, so a tiered partition goes to a replica with a better store.

use super::peers::Peers;
use crate::config::Config;
use crate::id::{NodeId, RaftGroupId, ReplicaId};
use crate::raft::Conf;
use crate::replica::{Replica, Replicas};
use crate::time::Instant;
use crate::work_limits::WorkLimit;

/// Returns whether a majority of the voters is on brokers for which `is_full` is false.
pub(crate) fn majority_has_space(conf: &Conf, is_full: impl Fn(NodeId) -> bool) -> bool {
    let with_space = conf.nodes.iter().filter(|(node, replica)| conf.voters.contains(replica) && !is_full(*node));
    with_space.count() * 2 > conf.voters.len()
}

/// Starts leadership transfers away from this broker, whose disk is full. Returns how many it started.
pub(crate) fn from_full_disk(now: Instant, peers: &Peers, replicas: &mut Replicas, config: &Config) -> usize {
    let is_full = |node: NodeId| node == config.node || peers.has_full_disk(node);
    let is_wanted = |_: &Replicas, replica: &Replica| majority_has_space(replica.raft.conf(), is_full);
    transfer(now, replicas, config, is_wanted, |node| !is_full(node))
}

/// Starts transfers of tiered partitions away from this broker, whose store is impaired. Returns how many it started.
pub(crate) fn from_impaired_store(now: Instant, peers: &Peers, replicas: &mut Replicas, config: &Config) -> usize {
    let is_better = |node: NodeId| peers.compare_store(node).is_gt() && !peers.has_full_disk(node);
    if replicas.image().is_none_or(|image| !image.brokers().keys().copied().any(is_better)) {
        return 0;
    }
    transfer(now, replicas, config, |replicas, replica| replicas.is_tiered(replica.raft.id()), is_better)
}

fn transfer(
    now: Instant,
    replicas: &mut Replicas,
    config: &Config,
    is_wanted: impl Fn(&Replicas, &Replica) -> bool,
    is_target: impl Fn(NodeId) -> bool,
) -> usize {
    let transferee = |(group, replica): (RaftGroupId, &Replica)| -> Option<(RaftGroupId, ReplicaId)> {
        let raft = &replica.raft;
        if !raft.serving() || raft.is_transferring_leadership() || !is_wanted(replicas, replica) {
            return None;
        }
        let damaged = replica.damaged_members(now, config.settings.damage_report_ttl());
        let eligible = raft.in_sync_followers().filter(|(node, member)| is_target(*node) && !damaged.contains(member));
        let eligible: Vec<ReplicaId> = eligible.map(|(_, member)| member).filter(|it| raft.could_lead(*it)).collect();
        // Spread the Raft groups over the eligible brokers.
        let chosen = crate::rng::mix(group.0).checked_rem(eligible.len() as u64)?;
        Some((group, eligible[chosen as usize]))
    };
    let transfers: Vec<_> =
        config.settings.limits.take(WorkLimit::TransfersPerRound, replicas.iter().filter_map(transferee)).collect();
    transfers.into_iter().filter(|(group, member)| replicas.transfer_leadership_to(*group, *member)).count()
}
