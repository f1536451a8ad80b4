//! The types that describe the members of a cluster, which pass between the broker, its host and the controller.
//!
//! Every node is a member of the controller's Raft group, as a voter or as a learner. From feature level 9 on, nodes
//! can join and leave.

pub(crate) mod wire;

use std::collections::BTreeMap;
use std::fmt;

use crate::id::{ClusterId, DirectoryId, Index, NodeId, ReplicaId, Term};
use crate::time::Duration;

/// The most members of a cluster: 50 brokers, and separate controllers.
pub const MEMBERS_MAX: usize = 60;
/// The most voters that an operator can request.
pub const WANTED_VOTERS_MAX: u16 = 15;

/// The role of a node in the cluster (Kafka: `process.roles`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum NodeRole {
    /// It holds partitions, and may vote in the controller's Raft group.
    #[default]
    Combined,
    /// It may vote. It holds no partitions and serves no clients.
    Controller,
    /// It holds partitions, and is never promoted to voter.
    Broker,
}

impl NodeRole {
    /// Returns whether a node with this role holds partitions and serves clients.
    pub fn is_broker(self) -> bool {
        self != Self::Controller
    }

    /// Returns whether a node with this role may become a voter.
    pub fn may_vote(self) -> bool {
        self != Self::Broker
    }
}

/// Prints the value of `process.roles`.
impl fmt::Display for NodeRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Combined => "broker,controller",
            Self::Controller => "controller",
            Self::Broker => "broker",
        })
    }
}

/// The address at which the other members reach a node.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct PeerAddress {
    /// A host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl PeerAddress {
    /// Creates an address.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port }
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The settings of a node's membership. The default is a founder with both roles.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct MembershipSettings {
    /// Whether the node joins an existing cluster and never founds one. The configured voters are then only the first
    /// nodes that it contacts, and need not be those that formed the cluster.
    pub joins: bool,
    /// The node's role.
    pub role: NodeRole,
    /// The node's own address. If it is set, the broker emits [`Effect::Peers`](crate::effect::Effect::Peers).
    pub peer_address: Option<PeerAddress>,
    /// The number of voters that the cluster should have. The highest value among the members applies.
    pub voters: Option<u16>,
    /// How long a fenced voter must be silent before the controller leader replaces it.
    pub voter_timeout: Duration,
    /// If set, the broker only performs this step on its data directory, and then halts.
    #[serde(skip)]
    pub recovery: Option<ControllerRecovery>,
}

impl Default for MembershipSettings {
    fn default() -> Self {
        Self {
            joins: false,
            role: NodeRole::Combined,
            peer_address: None,
            voters: None,
            voter_timeout: Duration::from_secs(5 * 60),
            recovery: None,
        }
    }
}

impl MembershipSettings {
    pub(crate) fn profile(&self) -> Profile {
        Profile { role: self.role, address: self.peer_address.clone(), voters: self.voters }
    }
}

/// A step in the offline recovery of a controller that has lost the majority of its voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ControllerRecovery {
    /// Only report what this node's copy of the metadata holds.
    Inspect,
    /// Make this node the only voter, and its copy the cluster's metadata.
    Force,
}

/// A summary of a node's copy of the metadata before a [`ControllerRecovery`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveryReport {
    /// The cluster.
    pub cluster: ClusterId,
    /// The term of the last entry in the controller's log.
    pub last_term: Term,
    /// The index of that entry.
    pub last_index: Index,
    /// The members, and whether each is a voter.
    pub members: BTreeMap<NodeId, bool>,
    /// The names of the topics, in ascending order.
    pub topics: Vec<String>,
}

/// The settings of a member that the metadata image holds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Profile {
    pub(crate) role: NodeRole,
    pub(crate) address: Option<PeerAddress>,
    pub(crate) voters: Option<u16>,
}

/// States that an incarnation of a member has stored the controller's log up to `entry`. A data directory that starts
/// with less is an older copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Start {
    /// Differs between incarnations, even if a copy of the data directory repeats the boot counter.
    pub(crate) nonce: u64,
    /// The member's controller replica.
    pub(crate) replica: ReplicaId,
    /// The term and the index of a committed entry.
    pub(crate) entry: (Term, Index),
}

/// The properties of a new node that the cluster checks before it lets the node join. Only the broker builds it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Application {
    pub(crate) profile: Profile,
    /// The names of its client listeners. Empty if the only listener is a plaintext one.
    pub(crate) listeners: Vec<String>,
    /// Whether it enforces ACLs, or its operator has explicitly turned them off.
    pub(crate) authorizer: bool,
    /// Its controller replica id, if it has joined before and a recovery of the controller has forgotten that.
    pub(crate) replica: Option<ReplicaId>,
}

/// The result of a command that concerns the members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MembershipChange {
    /// The command was in effect already.
    Unchanged,
    /// A node joined as a learner.
    Joined {
        /// The node.
        node: NodeId,
        /// Its data directory.
        directory: DirectoryId,
    },
    /// A member's role, address or wanted number of voters changed.
    Registered {
        /// The member.
        node: NodeId,
    },
    /// The target voters of the controller's Raft group changed.
    VotersChanged {
        /// The new voters, in ascending order.
        voters: Vec<NodeId>,
    },
    /// A member's decommission started.
    DrainStarted {
        /// The member.
        node: NodeId,
    },
    /// A member's decommission was cancelled.
    DrainCancelled {
        /// The member.
        node: NodeId,
    },
    /// A member left the cluster.
    Removed {
        /// The node.
        node: NodeId,
        /// Its data directory, which can never be used again.
        directory: DirectoryId,
    },
}

/// The nodes that a host must connect to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerTable {
    /// The cluster of which this node is a member, or zero.
    pub cluster: ClusterId,
    /// The other members, or `None` while this node has no metadata image.
    pub members: Option<BTreeMap<NodeId, PeerEntry>>,
    /// The nodes that have left the cluster, with their data directories. A node id may have joined again since.
    pub removed: Vec<(NodeId, DirectoryId)>,
}

/// One member in a [`PeerTable`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerEntry {
    /// Its data directory.
    pub directory: DirectoryId,
    /// The address that it announces while it starts, or else the one that it has registered.
    pub address: Option<PeerAddress>,
    /// The address in its latest registration that this node has stored, but does not know to be committed.
    pub proposed: Option<PeerAddress>,
}

/// The reason that a removed node gives when it stops.
pub fn removal_message(node: NodeId) -> String {
    format!(
        "node {node} was removed from the cluster, so its data directory cannot be used again: to add the node again, \
         start it with an empty data directory and --join"
    )
}
