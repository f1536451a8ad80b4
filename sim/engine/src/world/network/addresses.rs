//! Which peer addresses each node knows. A node learns them from its flags, from the handshake of a node that connects
//! to it, and from the table that its broker derives from the metadata image.

use std::collections::BTreeMap;

use tidelog_core::id::NodeId;
use tidelog_core::membership::{PeerAddress, PeerTable};

use crate::machine::host::{Host, PEER_PORT};

/// The ports that each running node has learned for the others.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// From flags and handshakes, by the node that knows it and the node that has it.
    direct: BTreeMap<(NodeId, NodeId), u16>,
    tables: BTreeMap<NodeId, PeerTable>,
}

fn address_of(host: &Host) -> Option<&PeerAddress> {
    host.options.membership.peer_address.as_ref()
}

/// Returns the member that the `--join` of a node names, if it has that flag.
pub(crate) fn contact_of(host: &Host, hosts: &[Host]) -> Option<NodeId> {
    let mut others = hosts.iter().cycle().skip(host.index as usize + 1).take(hosts.len() - 1);
    others.find(|other| host.options.membership.joins && other.member && !other.lost).map(|other| other.config.node)
}

impl Addresses {
    /// Resets what a node that starts knows. Its flags have the current addresses of all nodes if its disk is new.
    /// Otherwise `--join` has that of one member, and `--cluster` the first ones of the founders.
    pub(crate) fn on_start(&mut self, host: &Host, hosts: &[Host]) {
        let node = host.config.node;
        self.tables.remove(&node);
        self.direct.retain(|(owner, _), _| *owner != node);
        for other in hosts {
            if !host.member || host.is_corrupt() || contact_of(host, hosts) == Some(other.config.node) {
                self.direct.insert((node, other.config.node), address_of(other).map_or(PEER_PORT, |it| it.port));
            } else if host.config.voters.contains(&other.config.node) {
                self.direct.insert((node, other.config.node), PEER_PORT);
            }
        }
    }

    pub(crate) fn set_table(&mut self, node: NodeId, table: PeerTable) {
        self.tables.insert(node, table);
    }

    /// Whether `from` can connect to `to`. If so, `to` learns its address.
    pub(crate) fn connect(&mut self, from: &Host, to: &Host) -> bool {
        let (Some(own), Some(theirs)) = (address_of(from), address_of(to)) else { return true };
        let (sender, receiver) = (from.config.node, to.config.node);
        let is_known = self.direct.get(&(sender, receiver)) == Some(&theirs.port) || self.is_listed(sender, to);
        if is_known {
            self.direct.insert((receiver, sender), own.port);
        }
        is_known
    }

    /// Returns the address of `node` in the tables of the others, unless they disagree.
    pub(crate) fn registered(&self, node: NodeId) -> Option<PeerAddress> {
        let mut listed = self.tables.values().filter_map(|table| table.members.as_ref()?.get(&node)?.address.as_ref());
        let first = listed.next()?;
        listed.all(|other| other == first).then(|| first.clone())
    }

    /// Whether the table of `node` has the current address of `other`.
    pub(crate) fn is_listed(&self, node: NodeId, other: &Host) -> bool {
        let entry = self.tables.get(&node).and_then(|table| table.members.as_ref()?.get(&other.config.node));
        entry.is_some_and(|entry| entry.address.as_ref() == address_of(other))
    }
}
