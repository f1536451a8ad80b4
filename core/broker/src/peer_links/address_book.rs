//! Decides which nodes this one has links to, and at which addresses.
//!
//! A node has a link to each member, to each node that is connected to it, and to each node in its flags that has not
//! left the cluster. The second kind lets it respond to a node that wants to join, or that joined while it was down.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{ClusterId, NodeId};
use crate::membership::{PeerAddress, PeerEntry, PeerTable};

/// What a node reports about itself when it connects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Introduction {
    /// Its cluster, or zero.
    pub cluster: ClusterId,
    /// Its peer address.
    pub address: PeerAddress,
    /// Whether the address is the node's entry in its own voter list.
    pub is_listed: bool,
}

/// All that a node knows about the addresses of the others.
#[derive(Debug, Default)]
pub struct AddressBook {
    /// The other nodes in the voter list.
    pub listed: BTreeMap<NodeId, PeerAddress>,
    /// Whether this node's own address is its entry in that list.
    pub is_listed: bool,
    /// The broker's latest table.
    pub table: Option<PeerTable>,
    /// The nodes that were found at an address in `--join`.
    pub discovered: BTreeMap<NodeId, PeerAddress>,
    /// The introduction that each node sent in its last handshake.
    introduced: BTreeMap<NodeId, Introduction>,
    connected: BTreeSet<NodeId>,
}

impl AddressBook {
    /// Creates the book of a node with this voter list.
    pub fn new(listed: BTreeMap<NodeId, PeerAddress>, is_listed: bool) -> Self {
        Self { listed, is_listed, ..Self::default() }
    }

    /// Returns the table's entry for a member.
    pub fn member(&self, node: NodeId) -> Option<&PeerEntry> {
        self.table.as_ref()?.members.as_ref()?.get(&node)
    }

    /// Whether a node with this id has left the cluster. Another may have joined since.
    pub fn has_left(&self, node: NodeId) -> bool {
        self.table.iter().flat_map(|table| &table.removed).any(|(removed, _)| *removed == node)
    }

    /// Whether the introduction is from a member of another cluster.
    pub fn is_foreign(&self, introduction: &Introduction) -> bool {
        let own = self.table.as_ref().map_or(ClusterId::ZERO, |table| table.cluster);
        let other = introduction.cluster;
        own != ClusterId::ZERO && other != ClusterId::ZERO && own != other
    }

    /// Records an inbound connection.
    pub fn connected(&mut self, node: NodeId, introduction: Introduction) {
        self.connected.insert(node);
        if self.is_foreign(&introduction) {
            self.introduced.remove(&node);
        } else {
            self.introduced.insert(node, introduction);
        }
    }

    /// Records that a node has no inbound connection.
    pub fn disconnected(&mut self, node: NodeId) {
        self.connected.remove(&node);
    }

    /// Returns the nodes that need a link, each with its addresses in the order in which to try them.
    pub fn links(&mut self) -> BTreeMap<NodeId, Vec<PeerAddress>> {
        let members = self.table.iter().flat_map(|table| &table.members).flat_map(BTreeMap::keys);
        let named = self.listed.keys().chain(self.discovered.keys()).filter(|node| !self.has_left(**node));
        let mut links = BTreeMap::new();
        for node in members.chain(named).chain(&self.connected) {
            links.insert(*node, self.addresses(*node));
        }
        self.introduced.retain(|node, _| links.contains_key(node));
        links.retain(|_, addresses| !addresses.is_empty());
        links
    }

    /// Returns the addresses of a node: that of its last handshake, those in the flags, and those in the metadata.
    ///
    /// Two nodes that both use their entries in the voter list reach each other only through those lists, which may
    /// differ, for example to pass through proxies.
    fn addresses(&self, node: NodeId) -> Vec<PeerAddress> {
        let listed = self.listed.get(&node);
        let is_list_current = listed.is_some() && !self.has_left(node);
        let introduced = self.introduced.get(&node).filter(|it| !(it.is_listed && is_list_current));
        let mut all = vec![introduced.map(|it| &it.address), listed, self.discovered.get(&node)];
        if let Some(member) = self.member(node)
            && !(is_list_current && self.is_listed)
        {
            all.extend([member.proposed.as_ref(), member.address.as_ref()]);
        }
        let mut distinct = Vec::new();
        for address in all.into_iter().flatten() {
            if !distinct.contains(address) {
                distinct.push(address.clone());
            }
        }
        distinct
    }
}
