//! Checks disk identities. Each disk's bootstrap record names its cluster and the initial voters. The records of
//! different clusters must not share a disk, and each replica id must be used by only one disk.

use std::collections::BTreeMap;

use tidelog_protocol::id::{ClusterId, DirectoryId, NodeId, RaftGroupId, ReplicaId};

use super::group::At;
use crate::violation::Violations;
use crate::{Details, Subject};

/// The bootstrap record on a member's disk.
#[derive(Clone, Debug)]
struct BootstrapRecord {
    cluster: ClusterId,
    directories: Vec<DirectoryId>,
    at: At,
}

/// The known disks and the identities that they claim.
#[derive(Debug, Default)]
pub(super) struct Identities {
    /// The cluster and disk that each broker last reported.
    known: BTreeMap<NodeId, (ClusterId, DirectoryId)>,
    /// The bootstrap records on disks that still exist.
    held: BTreeMap<NodeId, BootstrapRecord>,
    /// The first disk that used each replica id.
    users: BTreeMap<(ClusterId, RaftGroupId, ReplicaId), (DirectoryId, At)>,
}

impl Identities {
    /// Returns the cluster of `node`, or zero if it has not reported one.
    pub(super) fn cluster(&self, node: NodeId) -> ClusterId {
        self.known.get(&node).map_or(ClusterId::ZERO, |(cluster, _)| *cluster)
    }

    /// Checks the bootstrap record that a broker reported. `replica` is zero for an observer.
    pub(super) fn bootstrapped(
        &mut self,
        at: At,
        (cluster, directory): (ClusterId, DirectoryId),
        replica: ReplicaId,
        members: &[(NodeId, DirectoryId, ReplicaId)],
        violations: &mut Violations,
    ) {
        self.known.insert(at.node, (cluster, directory));
        if replica == ReplicaId(0) {
            self.held.remove(&at.node);
            return;
        }
        let directories: Vec<_> = members.iter().map(|(_, directory, _)| *directory).collect();
        for (other, held) in &self.held {
            let shared = directories.iter().find(|directory| held.directories.contains(directory));
            if let Some(shared) = shared.filter(|_| *other != at.node && held.cluster != cluster) {
                violations.add("charters-overlap", String::new(), || {
                    let message = format!(
                        "Brokers {other} and {} belong to different clusters whose bootstrap records both \
                         list disk {shared}.",
                        at.node
                    );
                    let facts = [(held.at, held.cluster), (at, cluster)]
                        .map(|(at, cluster)| at.fact(format!("joins cluster {cluster}, which lists disk {shared}")));
                    let details =
                        Details::new(format!("disk {shared} is a voter of one cluster"), "it is a voter of two");
                    (message, details.facts(facts))
                });
            }
        }
        self.held.insert(at.node, BootstrapRecord { cluster, directories, at });
        // The disk listed in the bootstrap record owns the replica id, even if its broker never emits an event.
        for (node, directory, replica) in members {
            let at = At { node: *node, ..at };
            self.users.entry((cluster, RaftGroupId::CONTROLLER, *replica)).or_insert((*directory, at));
        }
        self.uses(at, RaftGroupId::CONTROLLER, replica, violations);
    }

    /// Checks that no other disk has used this replica id.
    pub(super) fn uses(&mut self, at: At, group: RaftGroupId, replica: ReplicaId, violations: &mut Violations) {
        let Some(&(cluster, directory)) = self.known.get(&at.node) else { return };
        let (first, when) = *self.users.entry((cluster, group, replica)).or_insert((directory, at));
        if first != directory {
            violations.add("identity-reused", format!("{group:?}"), || {
                let message = format!(
                    "Raft group {group}, broker {}: uses replica id {replica}, which belongs to another disk.",
                    at.node
                );
                let details =
                    Details::new("a new replica id for the new disk", format!("replica id {replica} of the old disk"))
                        .about([Subject::RaftGroup(group)])
                        .fact(when.fact(format!("is replica {replica} of Raft group {group}, with disk {first}")))
                        .fact(at.fact(format!("claims to be replica {replica} with another disk, {directory}")));
                (message, details)
            });
        }
    }

    /// Records that the disk of `node` was replaced.
    pub(super) fn wiped(&mut self, node: NodeId) {
        self.held.remove(&node);
        self.known.remove(&node);
    }
}
