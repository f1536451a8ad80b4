//! The status that each broker sends to all others. It also serves as the broker's heartbeat for fencing.

use crate::id::{NodeId, RaftGroupId};

/// The state of the broker that sends an [`Envelope`](super::Envelope).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct BrokerStatus {
    /// Whether the broker has no disk space for more records.
    pub disk_full: bool,
    /// The broker's boot counter, if it is shutting down.
    pub stopping: Option<u64>,
    /// Whether the same envelope lists every Raft group that the broker leads in `leading`.
    pub lists_all_leaders: bool,
    /// The replicas that are not in the ISR, for the Raft groups that the same envelope lists in `leading`.
    pub out_of_sync: Vec<(RaftGroupId, NodeId)>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(bool, tag = "1")]
    disk_full: bool,
    #[prost(uint64, optional, tag = "2")]
    stopping: Option<u64>,
    #[prost(message, repeated, tag = "3")]
    out_of_sync: Vec<WireReplica>,
    #[prost(bool, tag = "4")]
    lists_all_leaders: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireReplica {
    #[prost(uint64, tag = "1")]
    group: u64,
    #[prost(uint32, tag = "2")]
    node: u32,
}

impl BrokerStatus {
    pub(super) fn to_wire(&self) -> Wire {
        let out_of_sync = self.out_of_sync.iter().map(|(group, node)| WireReplica { group: group.0, node: node.0 });
        let Self { disk_full, stopping, lists_all_leaders, .. } = *self;
        Wire { disk_full, stopping, lists_all_leaders, out_of_sync: out_of_sync.collect() }
    }

    pub(super) fn from_wire(wire: Wire) -> Self {
        let out_of_sync = wire.out_of_sync.iter().map(|replica| (RaftGroupId(replica.group), NodeId(replica.node)));
        let Wire { disk_full, stopping, lists_all_leaders, .. } = wire;
        Self { disk_full, stopping, lists_all_leaders, out_of_sync: out_of_sync.collect() }
    }
}
