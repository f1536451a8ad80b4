//! A broker's status as plain data, for metrics, readiness probes and white-box checkers.

use crate::coordinator::ConsumerGroups;
use crate::formation::Membership;
use crate::id::{ClusterId, DirectoryId, Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};

/// The state of a broker at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The broker's id.
    pub node: NodeId,
    /// The cluster id, or zero until the broker has joined a cluster.
    pub cluster: ClusterId,
    /// The broker's role in the cluster.
    pub membership: Membership,
    /// Brokers with an empty disk that have sent this broker a request for admission, in ascending order.
    pub applicants: Vec<(NodeId, DirectoryId)>,
    /// The number of envelopes dropped because they came from another cluster or were addressed to another broker.
    pub strays: u64,
    /// Whether the broker is ready: it is a voter in every Raft group that it should vote in, each of those has a
    /// leader, and each replica has caught up with its leader at least once since the broker started.
    pub ready: bool,
    /// Why the broker is not ready, as a phrase that follows "waiting for". Empty if it is ready.
    pub waiting_for: String,
    /// The local replicas, in ascending order of Raft group.
    pub groups: Vec<GroupStatus>,
    /// The number of open client connections.
    pub connections: u64,
    /// The number of requests that have no response yet.
    pub waiting_requests: u64,
    /// The number of topics in the metadata image.
    pub topics: u64,
    /// The number of snapshot messages rejected as invalid since the broker started.
    pub copies_refused: u64,
    /// The consumer groups that this broker coordinates.
    pub consumer_groups: ConsumerGroups,
}

/// The state of one replica.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupStatus {
    /// The Raft group.
    pub group: RaftGroupId,
    /// This replica's id.
    pub replica: ReplicaId,
    /// Whether this replica is the leader and has applied the first entry of its term.
    pub serving: bool,
    /// Whether this replica is the leader.
    pub leading: bool,
    /// Whether this replica is a voter and the configuration is not joint.
    pub votes: bool,
    /// The current leader, or zero if unknown.
    pub leader: ReplicaId,
    /// The current term.
    pub term: Term,
    /// The commit index.
    pub commit: Index,
    /// The last applied index.
    pub applied: Index,
    /// The last durable index.
    pub persisted: Index,
    /// The first index still in memory.
    pub first: Index,
    /// The last index in the Raft log.
    pub last: Index,
    /// The last index covered by a durable checkpoint.
    pub checkpoint: Index,
    /// The log start offset. Only meaningful for partitions.
    pub log_start: Offset,
    /// The high watermark: the offset after the last applied record. Only meaningful for partitions.
    pub next_offset: Offset,
    /// A digest chained over all applied entries.
    pub digest: u64,
}
