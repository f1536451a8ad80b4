//! The part of a broker's status that concerns the members of the cluster. Requires feature level 12.

use crate::id::NodeId;
use crate::membership::PeerAddress;
use crate::membership::wire::parse_address;

/// Travels in [`BrokerStatus`](super::BrokerStatus). It is empty while all nodes are registered.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MembersStatus {
    /// The peer addresses of the nodes that have not registered since they started: the sender's own, and those that it
    /// has received from the nodes themselves.
    pub(crate) addresses: Vec<(NodeId, PeerAddress)>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(message, repeated, tag = "1")]
    addresses: Vec<WireAddress>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireAddress {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(string, tag = "2")]
    host: String,
    #[prost(uint32, tag = "3")]
    port: u32,
}

impl MembersStatus {
    /// Returns `None` for the empty status, which is not sent.
    pub(super) fn to_wire(&self) -> Option<Wire> {
        let addresses = self.addresses.iter().map(|(node, address)| WireAddress {
            node: node.0,
            host: address.host.clone(),
            port: address.port.into(),
        });
        (*self != Self::default()).then(|| Wire { addresses: addresses.collect() })
    }

    pub(super) fn from_wire(wire: Wire) -> Self {
        let parse = |it: WireAddress| Some((NodeId(it.node), parse_address(it.host, it.port)?));
        Self { addresses: wire.addresses.into_iter().filter_map(parse).collect() }
    }
}
