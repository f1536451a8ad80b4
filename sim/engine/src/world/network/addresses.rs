//! The addresses of the nodes: the IP address behind each name, and the addresses that an operator puts into flags.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tidelog_broker::broker::GroupStatus;
use tidelog_broker::membership::PeerAddress;
use tidelog_broker::peer_links::AddressBook;
use tidelog_protocol::id::{Index, NodeId, RaftGroupId};

use crate::machine::host::{Host, PEER_PORT};

/// The true addresses, and what the operator knows of their changes.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// How often the name of each node has got another IP address.
    generations: BTreeMap<NodeId, u16>,
    /// The nodes that have changed their port, each with its commit index of the metadata when it was next ready.
    moved: BTreeMap<NodeId, Option<Index>>,
    /// What each node has in `--join` since its last move.
    joins: BTreeMap<NodeId, BTreeMap<NodeId, PeerAddress>>,
}

fn first_address(node: NodeId) -> PeerAddress {
    PeerAddress::new(format!("broker-{node}"), PEER_PORT)
}

pub(crate) fn address_of(host: &Host) -> PeerAddress {
    host.config.settings.membership.peer_address.clone().unwrap_or_else(|| first_address(host.config.node))
}

fn controller_status(host: &Host) -> Option<GroupStatus> {
    host.process.as_ref()?.broker.status().groups.into_iter().find(|status| status.group == RaftGroupId::CONTROLLER)
}

/// Returns the member that the `--join` of a node names, if it has that flag.
pub(crate) fn contact_of(host: &Host, hosts: &[Host]) -> Option<NodeId> {
    let mut others = hosts.iter().cycle().skip(host.index as usize + 1).take(hosts.len() - 1);
    others
        .find(|other| host.config.settings.membership.joins && other.member && !other.lost)
        .map(|other| other.config.node)
}

impl Addresses {
    /// Returns the socket address of a port on the machine of a node.
    pub(super) fn socket(&self, node: NodeId, port: u16) -> SocketAddr {
        let [high, low] = self.generations.get(&node).copied().unwrap_or(0).to_be_bytes();
        SocketAddr::from(([10, high, low, node.0 as u8], port))
    }

    pub(super) fn change_ip(&mut self, node: NodeId) {
        *self.generations.entry(node).or_default() += 1;
    }

    /// Returns what a node that starts knows. Its flags have the current addresses of all nodes if its disk is new.
    /// Otherwise `--join` has that of one member, and `--cluster` the first ones of the founders.
    pub(super) fn book_of(&self, host: &Host, hosts: &[Host]) -> AddressBook {
        let knows_all = !host.member || host.is_corrupt() || host.config.settings.membership.peer_address.is_none();
        let mut book = AddressBook::default();
        book.discovered = self.joins.get(&host.config.node).cloned().unwrap_or_default();
        for other in hosts.iter().filter(|other| other.index != host.index) {
            let node = other.config.node;
            if knows_all || contact_of(host, hosts) == Some(node) {
                book.listed.insert(node, address_of(other));
            } else if host.config.voters.contains(&node) {
                book.listed.insert(node, first_address(node));
            }
        }
        book
    }

    /// Notes the nodes that have become ready at their new addresses.
    pub(crate) fn observe(&mut self, hosts: &[Host]) {
        for (node, ready_at) in self.moved.iter_mut().filter(|(_, ready_at)| ready_at.is_none()) {
            let host = &hosts[node.0 as usize - 1];
            if host.process.as_ref().is_some_and(|process| process.broker.has_caught_up()) {
                *ready_at = controller_status(host).map(|status| status.commit);
            }
        }
    }

    /// Records that a running node is about to move. As the manual requires, its `--join` gets the addresses that it
    /// cannot have stored: those of the nodes that have moved while it was behind, or that have not been ready since.
    pub(crate) fn on_move(&mut self, host: &Host, hosts: &[Host]) {
        let stored = controller_status(host).map(|status| status.commit.min(status.persisted));
        let unknown = self
            .moved
            .iter()
            .filter(|(node, ready_at)| **node != host.config.node && ready_at.is_none_or(|at| stored < Some(at)));
        let join = unknown.map(|(node, _)| (*node, address_of(&hosts[node.0 as usize - 1]))).collect();
        self.joins.insert(host.config.node, join);
        self.moved.insert(host.config.node, None);
    }
}
