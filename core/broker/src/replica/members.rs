//! Members of groups: every leader brings the configuration of its group to what the metadata image says.

use super::Replicas;
use crate::id::{Index, NodeId, RaftGroupId};
use crate::raft::Member;

impl Replicas {
    /// The members a group shall have; none if the image does not say.
    fn target(&self, group: RaftGroupId) -> Option<Vec<Member>> {
        let image = self.image()?;
        if group == RaftGroupId::CONTROLLER {
            let members = image.controllers().iter().map(|(node, member)| (*node, member.replica, member.voter));
            return Some(members.collect());
        }
        let (.., partition) = image.partition_of(group)?;
        Some(partition.replicas.iter().map(|(node, replica)| (*node, *replica, true)).collect())
    }

    /// Whether the image makes this broker a voter of the group.
    pub(crate) fn shall_vote(&self, group: RaftGroupId, own: NodeId) -> bool {
        self.target(group).is_some_and(|target| target.iter().any(|member| member.0 == own && member.2))
    }

    /// Takes every group led here one step further towards the members it shall have.
    pub(crate) fn reconfigure(&mut self) {
        let asked =
            self.running.get(&RaftGroupId::CONTROLLER).map_or(Index(0), |controller| controller.machine.applied);
        for group in std::mem::take(&mut self.reconfiguring) {
            let Some(target) = self.target(group) else { continue };
            let Some(replica) = self.running.get_mut(&group).filter(|replica| replica.raft.leading()) else {
                continue;
            };
            if !replica.raft.is_formed(&target) {
                replica.raft.form(&target, asked);
                self.dirty.insert(group);
                self.reconfiguring.insert(group);
            }
        }
    }

    /// Tells every replica where its members-to-be are.
    pub(crate) fn set_all_addresses(&mut self) {
        let groups: Vec<RaftGroupId> = self.running.keys().copied().collect();
        for group in groups {
            self.set_addresses(group);
        }
    }

    /// Tells a replica where its members-to-be are; what this broker leads is brought there.
    pub(super) fn set_addresses(&mut self, group: RaftGroupId) {
        let Some(target) = self.target(group) else { return };
        if let Some(replica) = self.running.get_mut(&group) {
            replica.raft.set_addresses(target.iter().map(|member| (member.0, member.1)));
            self.reconfiguring.insert(group);
        }
    }
}

impl Replicas {
    /// After a tick: only groups whose members are to change are looked at again.
    pub(super) fn check_reconfiguring(&self) {
        for group in &self.reconfiguring {
            let conf = self.running[group].raft.conf();
            let target = self.target(*group).unwrap_or_default();
            let votes = |member: &Member| member.2 && conf.voters.contains(&member.1);
            let formed = conf.outgoing.is_empty() && conf.nodes.len() == target.len() && target.iter().all(votes);
            assert!(!formed, "a group that has its members is left alone");
        }
    }
}
