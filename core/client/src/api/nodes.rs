//! The operations on the members of a cluster. Only tidelog's brokers support them.

use bytes::Bytes;
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::time::Duration;

/// Describes or changes the members of a cluster. A change returns [`Outcome::NodeChanged`](super::Outcome).
///
/// Apache Kafka treats both decommission operations as a request to unregister the broker at once. Send them only if
/// [`NodeOperation::Describe`] has listed the node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum NodeOperation {
    /// Lists the members. Returns [`Outcome::Nodes`](super::Outcome), which is empty if the broker cannot list them.
    Describe,
    /// Starts to move the replicas and the vote of a node to others, after which it is removed.
    Decommission(NodeId),
    /// Stops a decommission. Replicas that have already moved stay where they are.
    CancelDecommission(NodeId),
    /// Makes the node with this data directory a voter of the controller.
    Promote(NodeId, DirectoryId),
    /// Makes the voter with this data directory a learner.
    Demote(NodeId, DirectoryId),
    /// Makes the cluster continue with an object store that is outdated or ahead, which begins a new history in it.
    TakeOverStore {
        /// Whether to give up the records that the store lacks. Otherwise the operation fails if there are any.
        accepts_loss: bool,
    },
    /// Asks whether the cluster is paused after a restore. Returns [`Outcome::Pause`](super::Outcome), and needs no
    /// rights.
    DescribePause,
    /// Sends a message of `tidelog backup create` to this broker, or to any.
    #[doc(hidden)]
    Backup(Option<NodeId>, Bytes),
    /// Sends such a message whose response is large. It has its own connection, and no timeout while bytes arrive there.
    #[doc(hidden)]
    BackupRead(NodeId, Bytes),
}

/// A broker or a separate controller.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct NodeDescription {
    /// The node id.
    pub id: i32,
    /// Its `process.roles`.
    pub roles: String,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// The address at which the other nodes reach it, if it has registered one.
    pub peer_address: Option<String>,
    /// Whether it has registered and is not known to be down.
    pub is_running: bool,
    /// Whether it is being decommissioned.
    pub is_draining: bool,
    /// Whether it has no disk space for more records.
    pub is_disk_full: bool,
    /// The number of replicas that must still move away, if it is being decommissioned.
    pub draining_replicas: usize,
    /// Why it needs an operator, such as an outdated data directory, and the way out.
    pub problem: Option<String>,
    /// The state of its object store: `usable`, `unchecked`, `unreachable`, `marker missing`, `failing`, `outdated` or
    /// `ahead`. `None` if the node has no store or is down, and below feature level 13.
    pub store_health: Option<String>,
    /// The age and the reason of its last failed request to the store, or why the store is outdated or ahead.
    pub store_error: Option<(Duration, String)>,
    /// The running nodes whose messages do not reach it. Empty below feature level 14.
    pub unreachable_from: Vec<i32>,
    /// What an operator should correct, although the node works, such as a wrong clock.
    pub warnings: Vec<String>,
    /// Set while new producers and groups are refused for lack of memory on the node. It has the next step.
    pub memory_shortage: Option<String>,
}

impl NodeDescription {
    /// Returns whether the node holds partitions and serves clients.
    pub fn is_broker(&self) -> bool {
        self.roles.split(',').any(|role| role == "broker")
    }
}
