//! Compares the replicas that the brokers hold with the metadata image.

use tidelog_core::broker::Status;
use tidelog_core::controller::image::{Image, PartitionInfo};
use tidelog_core::id::{NodeId, RaftGroupId, ReplicaId};

use super::Machines;
use crate::machine::host::Host;
use crate::report::invariants::group_name;
use crate::world::runtime::Runtime;

/// Describes a move or a decommission that has not finished, as a phrase that follows "waits for".
pub(crate) fn unfinished_change(hosts: &[Host]) -> Option<String> {
    Placement::of(hosts)?.unfinished_change()
}

/// The newest metadata image, and the state of each running node.
pub(crate) struct Placement<'a> {
    pub(crate) image: &'a Image,
    hosts: &'a [Host],
    statuses: Vec<Status>,
}

impl<'a> Placement<'a> {
    pub(crate) fn of(hosts: &'a [Host]) -> Option<Self> {
        let brokers = || hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
        let image = brokers().filter_map(|broker| broker.inspect().image()).max_by_key(|image| image.applied())?;
        Some(Self { image, hosts, statuses: brokers().map(|broker| broker.status()).collect() })
    }

    pub(crate) fn has_leader(&self, group: RaftGroupId) -> bool {
        self.statuses.iter().flat_map(|status| &status.groups).any(|it| it.group == group && it.serving)
    }

    /// Whether the controller has three voters, and each partition of an internal topic three replicas.
    pub(crate) fn has_redundancy(&self) -> bool {
        let image = self.image;
        let internal = image.topics().values().filter(|topic| topic.name.starts_with("__"));
        let mut partitions = internal.flat_map(|topic| &topic.partitions);
        let replicas = |it: &PartitionInfo| match image.move_of(it.group) {
            Some(running) => running.original.len(),
            None => image.listed_replicas(it).count(),
        };
        image.controllers().values().filter(|member| member.voter).count() >= 3
            && partitions.all(|it| replicas(it) >= 3)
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

/// Whether the run's changes of membership have left the controller and the internal topics the three replicas that
/// they need to survive a lost disk.
pub(crate) fn has_redundancy(rt: &Runtime, machines: &Machines) -> bool {
    let is_changing = rt.scenario.variations.scaling.is_some_and(|spec| spec.members > 0);
    !is_changing || Placement::of(&machines.hosts).is_some_and(|placement| placement.has_redundancy())
}
