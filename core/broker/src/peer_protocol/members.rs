//! The part of a broker's status that concerns the members of the cluster. Requires feature level 12.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::collections::CollectTree;
use crate::id::{DirectoryId, NodeId, RaftGroupId, Term};
use crate::membership::wire::{StartRecord, parse_address};
use crate::membership::{PeerAddress, Start};

/// The most characters of another node's problem that a broker keeps.
const PROBLEM_CHARS_MAX: usize = 2_000;

/// Travels in [`BrokerStatus`](super::BrokerStatus).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MembersStatus {
    /// Set in each gossip round.
    pub(crate) sender: Option<Sender>,
    /// The latest restart of the receiver in the sender's image, if that was another incarnation.
    pub(crate) start: Option<Start>,
    /// The receiver's data directory, if the sender's image has retired it.
    pub(crate) retired: Option<DirectoryId>,
    /// The partitions that the receiver must not serve below a term, in ascending order.
    pub(crate) terms_min: Vec<(RaftGroupId, Term)>,
}

/// What a node reports about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sender {
    pub(crate) directory: DirectoryId,
    /// As in [`Start`].
    pub(crate) nonce: u64,
    /// The peer addresses of the nodes that have not registered since they started: the sender's own, and those that it
    /// has received from the nodes themselves.
    pub(crate) addresses: Vec<(NodeId, PeerAddress)>,
    /// Why the node needs an operator, or an empty string.
    pub(crate) problem: String,
    /// Whether it has stopped all of its replicas because of that.
    pub(crate) is_outdated: bool,
    /// Whether it would found a cluster on an empty data directory. Since envelope version 19.
    pub(crate) founds_alone: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(message, optional, tag = "1")]
    sender: Option<WireSender>,
    #[prost(message, optional, tag = "2")]
    start: Option<StartRecord>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    retired: Option<Bytes>,
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    terms_min: BTreeMap<u64, u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireSender {
    #[prost(bytes = "bytes", tag = "1")]
    directory: Bytes,
    #[prost(fixed64, tag = "2")]
    nonce: u64,
    #[prost(message, repeated, tag = "3")]
    addresses: Vec<WireAddress>,
    #[prost(string, tag = "4")]
    problem: String,
    #[prost(bool, tag = "5")]
    is_outdated: bool,
    #[prost(bool, tag = "45")]
    founds_alone: bool,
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

fn parse_directory(bytes: &[u8]) -> Option<DirectoryId> {
    bytes.try_into().ok().map(DirectoryId)
}

impl Sender {
    fn to_wire(&self) -> WireSender {
        let addresses = self.addresses.iter().map(|(node, address)| WireAddress {
            node: node.0,
            host: address.host.clone(),
            port: address.port.into(),
        });
        WireSender {
            directory: Bytes::copy_from_slice(&self.directory.0),
            nonce: self.nonce,
            addresses: addresses.collect(),
            problem: self.problem.clone(),
            is_outdated: self.is_outdated,
            founds_alone: self.founds_alone,
        }
    }

    fn from_wire(wire: WireSender) -> Option<Self> {
        let parse = |it: WireAddress| Some((NodeId(it.node), parse_address(it.host, it.port)?));
        Some(Self {
            directory: parse_directory(&wire.directory)?,
            nonce: wire.nonce,
            addresses: wire.addresses.into_iter().filter_map(parse).collect(),
            problem: wire.problem.chars().take(PROBLEM_CHARS_MAX).collect(),
            is_outdated: wire.is_outdated,
            founds_alone: wire.founds_alone,
        })
    }
}

impl MembersStatus {
    /// Returns `None` for the empty status, which is not sent.
    pub(super) fn to_wire(&self) -> Option<Wire> {
        (*self != Self::default()).then(|| Wire {
            sender: self.sender.as_ref().map(Sender::to_wire),
            start: self.start.as_ref().map(StartRecord::new),
            retired: self.retired.map(|directory| Bytes::copy_from_slice(&directory.0)),
            terms_min: self.terms_min.iter().map(|(group, term)| (group.0, term.0)).collect_map(),
        })
    }

    pub(super) fn from_wire(wire: Wire) -> Self {
        Self {
            sender: wire.sender.and_then(Sender::from_wire),
            start: wire.start.map(StartRecord::parse),
            retired: wire.retired.as_deref().and_then(parse_directory),
            terms_min: wire.terms_min.into_iter().map(|(group, term)| (RaftGroupId(group), Term(term))).collect(),
        }
    }
}
