//! Keeps partitions writable while a minority of their replicas has no disk space.
//!
//! A leader must store every entry itself, so a broker with a full disk transfers each of its leaderships to a replica
//! that has space. It keeps a leadership if the replicas with space are not a majority, because no leader could commit
//! then.

use super::peers::Peers;
use crate::config::Config;
use crate::id::{NodeId, RaftGroupId, ReplicaId};
use crate::raft::Conf;
use crate::replica::{Replica, Replicas};
use crate::time::Instant;

/// The maximum number of transfers started in one gossip round. Each costs an election.
const TRANSFERS_PER_ROUND_MAX: usize = 500;

/// Returns whether a majority of the voters is on brokers for which `is_full` is false.
pub(crate) fn majority_has_space(conf: &Conf, is_full: impl Fn(NodeId) -> bool) -> bool {
    let with_space = conf.nodes.iter().filter(|(node, replica)| conf.voters.contains(replica) && !is_full(*node));
    with_space.count() * 2 > conf.voters.len()
}

/// Starts leadership transfers away from this broker, whose disk is full. Returns how many it started.
pub(crate) fn transfer_leaderships(now: Instant, peers: &Peers, replicas: &mut Replicas, config: &Config) -> usize {
    let is_full = |node: NodeId| node == config.node || peers.has_full_disk(node);
    let transferee = |(group, replica): (RaftGroupId, &Replica)| -> Option<(RaftGroupId, ReplicaId)> {
        let raft = &replica.raft;
        if !raft.serving() || raft.is_transferring_leadership() || !majority_has_space(raft.conf(), is_full) {
            return None;
        }
        let damaged = replica.damaged_members(now, config.settings.damage_report_ttl());
        let eligible = raft.in_sync_followers().filter(|(node, member)| !is_full(*node) && !damaged.contains(member));
        let eligible: Vec<ReplicaId> = eligible.map(|(_, member)| member).filter(|it| raft.could_lead(*it)).collect();
        // Spread the Raft groups over the eligible brokers.
        let chosen = crate::rng::mix(group.0).checked_rem(eligible.len() as u64)?;
        Some((group, eligible[chosen as usize]))
    };
    let transfers: Vec<_> = replicas.iter().filter_map(transferee).take(TRANSFERS_PER_ROUND_MAX).collect();
    transfers.into_iter().filter(|(group, member)| replicas.transfer_leadership_to(*group, *member)).count()
}
