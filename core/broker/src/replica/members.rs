//! Membership changes: each leader moves its Raft group's configuration towards the members that the metadata image
//! assigns.

use super::Replicas;
use crate::id::{Index, NodeId, RaftGroupId};
use crate::raft::{Member, MoveStep};

impl Replicas {
    /// Returns the members that the image assigns to a Raft group, or `None` if the image does not know the group.
    fn target(&self, group: RaftGroupId) -> Option<Vec<Member>> {
        let image = self.image()?;
        if group == RaftGroupId::CONTROLLER {
            let members = image.controllers().iter().map(|(node, member)| (*node, member.replica, member.voter));
            return Some(members.collect());
        }
        let (.., partition) = image.partition_of(group)?;
        Some(partition.replicas.iter().map(|(node, replica)| (*node, *replica, true)).collect())
    }

    /// Returns whether the image makes this broker a voter of the Raft group, and no move is still adding it.
    pub(crate) fn should_vote(&self, group: RaftGroupId, own: NodeId) -> bool {
        self.target(group).is_some_and(|target| target.iter().any(|member| member.0 == own && member.2))
            && !self.image().is_some_and(|image| image.is_adding(group, own))
    }

    /// Advances every locally led Raft group by one configuration change towards its target members.
    pub(crate) fn reconfigure(&mut self) {
        let image_index =
            self.running.get(&RaftGroupId::CONTROLLER).map_or(Index(0), |controller| controller.machine.applied);
        for group in std::mem::take(&mut self.reconfiguring) {
            // The ordinary steps would remove a voter without checking that the remaining ones are ready and intact.
            if self.image().is_some_and(|image| image.move_of(group).is_some()) {
                self.moves.led.entry(group).or_insert((Index(0), MoveStep::Changing));
                continue;
            }
            let Some(target) = self.target(group) else { continue };
            let Some(replica) = self.running.get_mut(&group).filter(|replica| replica.raft.leading()) else {
                continue;
            };
            if !replica.raft.matches_target(&target) {
                if group == RaftGroupId::CONTROLLER {
                    replica.raft.reconfigure_or_transfer(&target, image_index);
                } else {
                    replica.raft.reconfigure(&target, image_index);
                }
                self.dirty.insert(group);
                self.reconfiguring.insert(group);
            }
        }
    }

    /// Queues the controller's Raft group for reconfiguration after its members changed.
    pub(crate) fn follow_controller_members(&mut self) {
        self.set_addresses(RaftGroupId::CONTROLLER);
    }

    /// Calls [`Self::set_addresses`] for every replica.
    pub(crate) fn set_all_addresses(&mut self) {
        let groups: Vec<RaftGroupId> = self.running.keys().copied().collect();
        for group in groups {
            self.set_addresses(group);
        }
    }

    /// Gives a replica the broker ids of its listed members, and queues its Raft group for reconfiguration.
    pub(crate) fn set_addresses(&mut self, group: RaftGroupId) {
        let Some(target) = self.target(group) else { return };
        // A replica that a move removes may still lead or vote, so its messages must be accepted.
        let removing = self.image().and_then(|image| image.move_of(group)).map(|running| running.removing.clone());
        if let Some(replica) = self.running.get_mut(&group) {
            replica
                .raft
                .set_addresses(target.iter().map(|member| (member.0, member.1)).chain(removing.unwrap_or_default()));
            self.reconfiguring.insert(group);
        }
    }
}

impl Replicas {
    /// Asserts after a tick that only Raft groups with a pending membership change remain queued.
    pub(super) fn check_reconfiguring(&self) {
        for group in &self.reconfiguring {
            let conf = self.running[group].raft.conf();
            let target = self.target(*group).unwrap_or_default();
            let votes = |member: &Member| member.2 && conf.voters.contains(&member.1);
            let complete = conf.outgoing.is_empty() && conf.nodes.len() == target.len() && target.iter().all(votes);
            assert!(!complete, "a Raft group that has its target members is not queued");
        }
    }
}
