//! The state and the commands for moving replicas between brokers, from feature level 9 on.
//!
//! A partition's replica list in the image is its *target*. While the Raft group has not reached it, a [`Move`] holds
//! the replicas that are being removed. Both lists together are the *listed* replicas. A listed replica keeps its id
//! and its data, so a move can be cancelled at any time. An id that is no longer listed is never used again.
//!
//! The image and the controller's commands contain these types, so this module must not import them. The commands are
//! applied in `apply_moves.rs`, and `move_queries.rs` reads the state.

pub(super) mod wire;

use std::collections::{BTreeMap, BTreeSet};

use super::digest::Digest;
use super::origin::Origin;
use super::rejection::Rejection;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};

/// Each forced recovery skips this many log indexes. Transaction sequence numbers derive from indexes, and must exceed
/// those that the lost replicas may have issued.
pub(crate) const RECOVERY_INDEXES_SKIPPED: u64 = 1 << 40;

/// The most partitions that a broker puts into one command.
pub(crate) const PARTITIONS_PER_COMMAND_MAX: usize = crate::work_limits::WorkLimit::MovesPerCommand.server();

/// The part of the metadata image for moves.
///
/// Invariants: every key is a partition, and every partition with a move has a history.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct MovesState {
    pub(super) running: BTreeMap<RaftGroupId, Move>,
    pub(super) histories: BTreeMap<RaftGroupId, History>,
    /// The partitions whose brokers an operator chose. The balancer does not move them.
    pub(super) pinned: BTreeSet<RaftGroupId>,
    /// Whether the cluster was created below feature level 9. Its balancer is then off by default.
    pub(super) is_upgraded: bool,
    /// Whether it was upgraded to level 14. Healing is then off by default.
    pub(super) predates_healing: bool,
    /// The replication factors of the partitions that [grow](super::growth) with the cluster.
    pub(super) wanted_factors: BTreeMap<RaftGroupId, usize>,
}

/// A change of a partition's replicas that has not finished.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The brokers to which a cancellation returns, preferred leader first. Each has a listed replica.
    pub original: Vec<NodeId>,
    /// The replicas that are not in the target. They are deleted when the move finishes.
    pub removing: Vec<(NodeId, ReplicaId)>,
    /// The controller log index of the latest change to the target.
    pub index: Index,
    /// The reason for that change.
    pub cause: Cause,
    /// For [`Cause::Recovery`]: the target of the move that follows this one.
    pub(crate) restore: Vec<NodeId>,
}

/// The reason for a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// An operator chose the brokers, or cancelled a move.
    Operator = 1,
    /// An operator changed the replication factor.
    ReplicationFactor = 2,
    /// The balancer evens out brokers or racks.
    Balance = 3,
    /// A broker is being decommissioned.
    Drain = 4,
    /// The cluster has grown enough for an internal topic to have more replicas.
    InternalTopic = 5,
    /// An operator forced the recovery of a lost majority. The target is the survivor alone.
    Recovery = 6,
    /// The other replicas are being rebuilt after such a recovery.
    Restore = 7,
    /// A recovery of the controller has forgotten a move, so the partition returns to its former brokers.
    Forgotten = 8,
    /// The balancer replaces the replica of a broker that has been fenced for a long time.
    Rebuild = 9,
    /// The cluster has grown enough for a partition to get the replication factor that it was meant to have.
    Growth = 45,
}

impl Cause {
    const ALL: [Self; 10] = [
        Self::Operator,
        Self::ReplicationFactor,
        Self::Balance,
        Self::Drain,
        Self::InternalTopic,
        Self::Recovery,
        Self::Restore,
        Self::Forgotten,
        Self::Rebuild,
        Self::Growth,
    ];

    /// Returns whether the controller starts such moves by itself.
    pub fn is_automatic(self) -> bool {
        matches!(self, Self::Balance | Self::Drain | Self::InternalTopic | Self::Rebuild | Self::Growth)
    }

    /// Returns the name that tools show.
    pub fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::ReplicationFactor => "replication factor",
            Self::Balance => "balancer",
            Self::Drain => "decommission",
            Self::InternalTopic => "internal topic",
            Self::Recovery => "recovery",
            Self::Restore => "restore",
            Self::Forgotten => "controller recovery",
            Self::Rebuild => "rebuild",
            Self::Growth => "cluster growth",
        }
    }
}

/// The replica history that the image keeps for a partition from its first move on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct History {
    /// A replica with this id or a higher one stores its id in the journal.
    pub(super) recorded_from: ReplicaId,
    /// A lower id that is not listed has been removed, so its files may be deleted.
    pub(super) retired_below: ReplicaId,
    /// A lower id was assigned before the latest recovery of the controller. It may be listed although its state was
    /// deleted, or unlisted although its Raft group needs it.
    pub(super) uncertain_below: ReplicaId,
    /// The brokers whose replica was lost with their disk while the others were too few to rebuild it.
    pub(super) lost: Vec<NodeId>,
    /// The latest forced recovery.
    pub(super) recovery: Option<Recovery>,
}

impl History {
    /// Returns the id that the journal holds for `replica`.
    pub(super) fn recorded(&self, replica: ReplicaId) -> Option<ReplicaId> {
        (replica >= self.recorded_from).then_some(replica)
    }

    /// Returns whether an unlisted replica can be the result of a move that the controller has forgotten.
    pub(super) fn is_forgotten(&self, replica: ReplicaId) -> bool {
        (self.retired_below.max(self.recorded_from)..self.uncertain_below).contains(&replica)
    }
}

/// Restarts a Raft group with one voter, from the state of a surviving replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Recovery {
    /// The survivor, or `None` if the partition restarts empty.
    pub(crate) survivor: Option<ReplicaId>,
    /// The id of the new voter.
    pub(crate) replica: ReplicaId,
    /// The index and term after which its log continues. Both are far above those of any former replica.
    pub(crate) index: Index,
    pub(crate) term: Term,
}

/// A command that starts, changes or finishes moves. Only the broker builds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MovesCommand {
    pub(crate) origin: Origin,
    /// Each change succeeds or fails by itself.
    pub(crate) changes: Vec<(RaftGroupId, MoveChange)>,
}

/// The change to one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MoveChange {
    /// Sets the target. Unless `expected` is empty, the current target must equal it.
    Reassign { target: Vec<NodeId>, expected: Vec<NodeId>, cause: Cause },
    /// Sets the target to the original brokers of the current move.
    Cancel { cause: Cause },
    /// Lets the balancer move the partition.
    Unpin,
    /// Ends the move, if `index` is still that of its latest change.
    Finish { index: Index },
    /// Recovers from a lost majority on the broker `node`. `term` and `last` are the highest term and log index that any
    /// replica reported. It applies only if the brokers in `fenced`, which reported nothing, are still fenced, and the
    /// partition has assigned no replica id from `next_replica` on. That was its next id when the sender requested the
    /// reports, so the command is rejected after any recovery that the sender did not know of then.
    Force {
        node: NodeId,
        survivor: Option<ReplicaId>,
        term: Term,
        last: Index,
        fenced: Vec<NodeId>,
        next_replica: ReplicaId,
    },
    /// After a recovery of the controller: the broker `node` has the state of this replica, or none.
    Claim { node: NodeId, stored: Option<ReplicaId> },
}

impl MovesCommand {
    pub(super) fn origin(&self) -> Option<Origin> {
        Some(self.origin)
    }
}

/// The results of a [`MovesCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MovesApplied {
    pub(crate) results: Vec<(RaftGroupId, Result<MoveOutcome, Rejection>)>,
}

/// The result of a successful [`MoveChange`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MoveOutcome {
    /// At most the order of the replicas, or the partition's pin, has changed.
    SameReplicas,
    /// The listed replicas have changed. `index` is that of the move, or `None` if it has finished.
    Listed { replicas: Vec<(NodeId, ReplicaId)>, removing: Vec<(NodeId, ReplicaId)>, index: Option<Index> },
}

impl MovesApplied {
    /// Returns whether the command may have changed a broker's set of replicas.
    pub(super) fn concerns_replicas(&self) -> bool {
        self.results.iter().any(|(_, result)| matches!(result, Ok(MoveOutcome::Listed { .. })))
    }

    /// Adds the results to the image's digest. Messages are left out, so that a later version may reword them.
    pub(super) fn digest(&self, digest: Digest) -> Digest {
        self.results.iter().fold(digest, |digest, (group, result)| {
            let digest = digest.u64(group.0);
            match result {
                Err(rejection) => digest.u64(0).bytes(&rejection.error.code().to_le_bytes()),
                Ok(MoveOutcome::SameReplicas) => digest.u64(1),
                Ok(MoveOutcome::Listed { replicas, removing, index }) => {
                    let digest = digest.u64(2).u64(index.unwrap_or_default().0).u64(replicas.len() as u64);
                    replicas.iter().chain(removing).fold(digest, |it, (node, id)| it.u64(node.0.into()).u64(id.0))
                }
            }
        })
    }
}
