//! Compares the replicas that the brokers hold with the metadata image.

use tidelog_broker::broker::Status;
use tidelog_broker::controller::image::Image;
use tidelog_protocol::id::{NodeId, RaftGroupId, ReplicaId};

use crate::machine::host::Host;
use crate::report::invariants::group_name;

/// Describes a move or a decommission that has not finished, as a phrase that follows "waits for".
pub(crate) fn unfinished_change(hosts: &[Host]) -> Option<String> {
    Placement::of(hosts)?.unfinished_change()
}

pub(crate) fn newest_image(hosts: &[Host]) -> Option<&Image> {
    let images = hosts.iter().filter_map(|host| host.process.as_ref()?.broker.inspect().image());
    images.max_by_key(|image| image.applied())
}

/// The newest metadata image, and the state of each running node.
pub(crate) struct Placement<'a> {
    pub(crate) image: &'a Image,
    hosts: &'a [Host],
    statuses: Vec<Status>,
}

impl<'a> Placement<'a> {
    pub(crate) fn of(hosts: &'a [Host]) -> Option<Self> {
        let statuses = hosts.iter().filter_map(|host| Some(host.process.as_ref()?.broker.status()));
        Some(Self { image: newest_image(hosts)?, hosts, statuses: statuses.collect() })
    }

    pub(crate) fn has_leader(&self, group: RaftGroupId) -> bool {
        self.statuses.iter().flat_map(|status| &status.groups).any(|it| it.group == group && it.serving)
    }

    /// Whether `node` runs this replica, and it votes or not as given.
    fn runs(&self, node: NodeId, group: RaftGroupId, replica: ReplicaId, votes: bool) -> bool {
        let mut replicas = self.statuses.iter().filter(|status| status.node == node).flat_map(|status| &status.groups);
        replicas.any(|it| it.group == group && it.replica == replica && it.votes == votes)
    }

    /// Whether the image lists the node with its current disk.
    pub(crate) fn is_member(&self, host: &Host) -> bool {
        self.image.controllers().get(&host.config.node).is_some_and(|it| it.directory == host.config.directory)
    }

    /// Describes a replica that the image lists and that is not in its place, as a phrase that follows "waits for". It
    /// ignores the replicas that a move is adding.
    pub(crate) fn missing_replica(&self) -> Option<String> {
        if let Some(host) = self.hosts.iter().find(|host| !host.lost && !self.is_member(host)) {
            return Some(format!("node {} to become a member", host.config.node));
        }
        for (node, member) in self.image.controllers() {
            if !self.runs(*node, RaftGroupId::CONTROLLER, member.replica, member.voter) {
                let role = if member.voter { "voter" } else { "learner" };
                return Some(format!("node {node} to become a {role} of the controller"));
            }
        }
        let mut partitions = self.image.topics().values().flat_map(|topic| &topic.partitions);
        partitions.find_map(|partition| {
            let running = self.image.move_of(partition.group);
            let is_due = |node: &NodeId| running.is_none_or(|running| running.original.contains(node));
            let mut due = self.image.listed_replicas(partition).filter(|(node, _)| is_due(node));
            let (node, _) = due.find(|(node, replica)| !self.runs(*node, partition.group, *replica, true))?;
            Some(format!("broker {node} to become a voter of {}", group_name(partition.group)))
        })
    }

    /// Describes a move, a decommission or a deletion that has not finished.
    pub(crate) fn unfinished_change(&self) -> Option<String> {
        if let Some((group, running)) = self.image.moves().next() {
            return Some(format!("the move of {} ({}) to finish", group_name(group), running.cause.name()));
        }
        if let Some(node) = self.image.controllers().keys().find(|node| self.image.is_draining(**node)) {
            return Some(format!("the decommission of node {node} to finish"));
        }
        self.hosts.iter().find_map(|host| {
            let node = host.config.node;
            let mut stored = host.process.as_ref()?.broker.inspect().stored_replicas();
            let is_unlisted = |group: &RaftGroupId| {
                let partition = self.image.partition_of(*group);
                partition.is_some_and(|(.., partition)| partition.replicas.iter().all(|(holder, _)| *holder != node))
            };
            Some(format!("broker {node} to delete its removed replica of {}", group_name(stored.find(is_unlisted)?)))
        })
    }
}
