//! The part of a broker's status that concerns the links between the members. Requires feature level 14.

use super::{flatten_pairs, pairs};
use crate::id::{NodeId, RaftGroupId, Term};

/// Travels in the [`BrokerStatus`](super::BrokerStatus) of each gossip round.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReachabilityStatus {
    /// The members from which the sender has received nothing for a few rounds.
    pub(crate) silent: Vec<NodeId>,
    /// The members that have no contact with the receiver, although the sender is in contact with them.
    pub(crate) relayed: Vec<Relayed>,
}

/// What another member has announced to the sender. Both lists are in ascending order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Relayed {
    pub(crate) node: NodeId,
    pub(crate) leading: Vec<(RaftGroupId, Term)>,
    pub(crate) out_of_sync: Vec<(RaftGroupId, NodeId)>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(uint32, repeated, tag = "1")]
    silent: Vec<u32>,
    #[prost(message, repeated, tag = "2")]
    relayed: Vec<WireRelayed>,
}

/// Each list alternates Raft group ids and values.
#[derive(Clone, PartialEq, prost::Message)]
struct WireRelayed {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(uint64, repeated, tag = "2")]
    leading: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    out_of_sync: Vec<u64>,
}

impl ReachabilityStatus {
    pub(super) fn to_wire(&self) -> Wire {
        let relayed = self.relayed.iter().map(|relayed| WireRelayed {
            node: relayed.node.0,
            leading: flatten_pairs(&relayed.leading),
            out_of_sync: relayed.out_of_sync.iter().flat_map(|(group, node)| [group.0, node.0.into()]).collect(),
        });
        Wire { silent: self.silent.iter().map(|node| node.0).collect(), relayed: relayed.collect() }
    }

    pub(super) fn from_wire(wire: &Wire) -> Self {
        let replica = |pair: &[u64; 2]| Some((RaftGroupId(pair[0]), NodeId(pair[1].try_into().ok()?)));
        let relayed = wire.relayed.iter().map(|relayed| Relayed {
            node: NodeId(relayed.node),
            leading: pairs(&relayed.leading),
            out_of_sync: relayed.out_of_sync.as_chunks().0.iter().filter_map(replica).collect(),
        });
        Self { silent: wire.silent.iter().copied().map(NodeId).collect(), relayed: relayed.collect() }
    }
}
