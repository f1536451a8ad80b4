//! Keeps the partitions safe after an offline recovery of the controller, which may have forgotten moves.
//!
//! The recovered image can list a replica that a forgotten move has deleted, and omit the one that took over its
//! records. From the recovery on, a replica id that was assigned before it therefore never starts without its state,
//! and the brokers correct the image with *claims*:
//!
//! - A broker that is listed under such an id but has no state gets a new id. That replica has no vote.
//! - A broker that has the state of an unlisted id keeps running it, and the image lists it as being removed.
//!
//! The Raft group thus has its real members, and an ordinary move takes it to the target in the image. If too few of
//! them return, it has no leader until an operator recovers it.

use super::image::Image;
use super::moves::{Cause, Move, MoveOutcome};
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::level::FeatureLevel;

/// How far the recovery advances the replica ids, past any that the lost entries may have assigned.
const REPLICA_IDS_SKIPPED: u64 = 10_000;

impl Image {
    /// Makes `node` the only voter under a new replica id, which it returns, and moves the image to `index`. This is
    /// not a command: it is done offline, after the majority of the voters was lost.
    pub(crate) fn force_sole_voter(&mut self, node: NodeId, index: Index) -> ReplicaId {
        self.pass(index);
        // Lower levels can neither store the following nor replace the lost voters, which would block an upgrade.
        self.set_level(self.level.max(FeatureLevel::SCALING));
        let replica = ReplicaId(self.next_controller.0 + REPLICA_IDS_SKIPPED);
        self.next_controller = ReplicaId(replica.0 + 1);
        self.members.uncertain_below = replica;
        self.tiering.renew_generations(index);
        for (member_node, member) in &mut self.controllers {
            member.voter = *member_node == node;
            if member.voter {
                member.replica = replica;
            }
        }
        let partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        for group in partitions.map(|partition| partition.group).collect::<Vec<_>>() {
            let next = ReplicaId(self.partition_mut(group).next_replica.0 + REPLICA_IDS_SKIPPED);
            self.history_mut(group).uncertain_below = next;
            self.partition_mut(group).next_replica = next;
        }
        replica
    }

    /// Applies the claim that the broker `node` has the state of the replica `stored`, or none. A claim that is outdated
    /// or in effect already changes nothing.
    pub(super) fn claim(
        &mut self,
        index: Index,
        group: RaftGroupId,
        node: NodeId,
        stored: Option<ReplicaId>,
    ) -> MoveOutcome {
        let Some(((.., partition), history)) = self.partition_of(group).zip(self.moves.histories.get(&group)) else {
            return MoveOutcome::SameReplicas;
        };
        let listed = self.replica_on(partition, node);
        match stored {
            None if listed.is_some_and(|listed| listed < history.uncertain_below) => self.relist(group, node, None),
            Some(replica) if listed != stored && history.is_forgotten(replica) && self.is_broker(node) => {
                self.adopt(index, group, node, replica);
            }
            None | Some(_) => return MoveOutcome::SameReplicas,
        }
        self.listed_outcome(group)
    }

    /// Lists a replica that the image had forgotten.
    fn adopt(&mut self, index: Index, group: RaftGroupId, node: NodeId, replica: ReplicaId) {
        // The replica is newer than the forced recovery of its partition, so that has finished.
        if self.recovery_of(group).is_some() {
            self.end_move(index, group);
        }
        let partition = self.partition_mut(group).clone();
        // The survivor also applied entries that were never committed, which may have given the id to another broker.
        let other = self.listed_replicas(&partition).find(|(_, listed)| *listed == replica);
        if let Some((other, _)) = other {
            self.relist(group, other, None);
        }
        let is_listed = self.replica_on(&partition, node).is_some();
        let original = partition.nodes().collect();
        let first = Move { original, removing: Vec::new(), index, cause: Cause::Forgotten, restore: Vec::new() };
        let running = self.moves.running.entry(group).or_insert(first);
        if !is_listed {
            running.removing.push((node, replica));
        }
        self.relist(group, node, Some(replica));
    }
}
