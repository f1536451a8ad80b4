//! Reads what the metadata image holds about the members of the cluster.

use super::image::Image;
use crate::id::{DirectoryId, NodeId, ReplicaId};
use crate::membership::{NodeRole, Profile, Start};

impl Image {
    /// Returns the registered settings of a member, or `None` if it has the default ones.
    pub(crate) fn profile(&self, node: NodeId) -> Option<&Profile> {
        self.members.profiles.get(&node)
    }

    /// Returns the latest restart that a member has reported.
    pub(crate) fn start_of(&self, node: NodeId) -> Option<Start> {
        self.members.starts.get(&node).copied()
    }

    /// Returns what a member does in the cluster.
    pub fn role(&self, node: NodeId) -> NodeRole {
        self.profile(node).map_or(NodeRole::Combined, |profile| profile.role)
    }

    /// Returns whether a member is being decommissioned.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.members.draining.contains(&node)
    }

    /// Returns the members that are being decommissioned, in ascending order.
    pub(crate) fn draining(&self) -> impl Iterator<Item = NodeId> {
        self.members.draining.iter().copied()
    }

    /// Returns whether a node is registered and serves clients. A separate controller does not.
    pub(crate) fn is_broker(&self, node: NodeId) -> bool {
        self.brokers.contains_key(&node) && self.role(node).is_broker()
    }

    /// Returns the number of registered nodes that serve clients.
    pub(crate) fn broker_count(&self) -> usize {
        self.brokers.keys().filter(|node| self.role(**node).is_broker()).count()
    }

    /// Returns whether new replicas may be placed on a node: it is a registered broker that is not draining.
    pub fn accepts_replicas(&self, node: NodeId) -> bool {
        self.is_broker(node) && !self.is_draining(node)
    }

    /// Returns the nodes that [accept replicas](Self::accepts_replicas), in ascending order.
    pub(crate) fn replica_hosts(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied().filter(|node| self.accepts_replicas(*node))
    }

    /// Returns the number of nodes that accept replicas, plus the founders that will once they have registered.
    pub(crate) fn expected_replica_hosts(&self) -> usize {
        let is_expected = |node: &&NodeId| self.brokers.contains_key(node) || !self.members.joined.contains(node);
        let members = self.controllers.keys().filter(is_expected);
        members.filter(|node| self.role(**node).is_broker() && !self.is_draining(**node)).count()
    }

    /// Returns the number of partition replicas that a node holds or is about to get.
    pub(crate) fn replica_count(&self, node: NodeId) -> usize {
        self.replicas_on(node).count()
    }

    /// Returns the target voters of the controller's Raft group, in ascending order.
    pub(crate) fn voters(&self) -> Vec<NodeId> {
        self.controllers.iter().filter(|(_, member)| member.voter).map(|(node, _)| *node).collect()
    }

    /// Returns the number of voters after an operator last promoted or demoted one.
    pub(crate) fn chosen_voters(&self) -> Option<usize> {
        self.members.chosen_voters.map(usize::from)
    }

    /// Returns the number of voters that an operator has chosen, or else the highest in the members' settings.
    pub(crate) fn requested_voters(&self) -> Option<usize> {
        let configured = || self.members.profiles.values().filter_map(|profile| profile.voters).max();
        self.members.chosen_voters.or_else(configured).map(usize::from)
    }

    /// Returns the nodes that have left the cluster with their data directories, oldest first.
    pub(crate) fn removed(&self) -> &[(NodeId, DirectoryId)] {
        &self.members.removed
    }

    /// Returns whether a data directory belonged to a node that has left the cluster.
    pub(crate) fn is_removed(&self, directory: DirectoryId) -> bool {
        self.members.removed.iter().any(|(_, removed)| *removed == directory)
    }

    /// Returns whether the controller has ever been recovered from a lost majority, and so may have lost entries.
    pub(crate) fn was_controller_recovered(&self) -> bool {
        self.members.uncertain_below > ReplicaId(0)
    }

    /// Returns the lowest controller replica id that this image has not assigned yet.
    pub(crate) fn next_controller(&self) -> ReplicaId {
        self.next_controller
    }
}
