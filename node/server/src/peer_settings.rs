//! The settings of a node's peer port that [`Options`] cannot express, and the addresses that follow from them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use tidelog_broker::membership::{MembershipSettings, NodeRole, PeerAddress};
use tidelog_protocol::id::NodeId;
use tidelog_service::warn;

use crate::advertise::Advertise;
use crate::error::StartError;
use crate::options::Options;

/// How far the default peer port of a node that joins is above its client port.
const PORT_OFFSET: u16 = 100;
/// Twice the time for which the name server of Kubernetes caches a response by default.
const OWN_NAME_TIMEOUT: Duration = Duration::from_secs(60);
const OWN_NAME_RETRY: Duration = Duration::from_millis(500);

/// The default suits a node with both roles, which has a peer port only if [`Options`] gives it one.
#[derive(Clone, Debug, Default)]
pub struct PeerSettings {
    /// The peer addresses of members. With any, the node never founds a cluster.
    pub(crate) join: Vec<Advertise>,
    /// Overrides the node's entry in the voter list, and the listen address.
    pub(crate) advertise: Option<Advertise>,
    /// The host to advertise if the listen address is a wildcard. Defaults to the one that clients get.
    pub(crate) host: Option<String>,
    pub(crate) role: NodeRole,
    /// Whether the node is only a controller, and was given no client listener.
    pub(crate) has_no_clients: bool,
    /// Whether the node starts without its peer port if it cannot bind it.
    pub(crate) is_port_optional: bool,
    /// Whether the peer port refuses the nodes that are not members.
    pub(crate) refuses_joins: bool,
    /// Whether the peer port undoes the protection of the clients, and `tidelog.peer.tls` is not set.
    pub(crate) lacks_tls_choice: bool,
}

/// Where a node listens for the others, and where they reach it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerPort {
    pub(crate) listen: String,
    pub(crate) host: String,
    /// `None` stands for the port that is bound.
    port: Option<u16>,
}

/// The addresses of a node and its peers, as known before it has a metadata image.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contacts {
    /// The node's own address, if it has a peer port.
    pub(crate) address: Option<Advertise>,
    /// The socket address of that port.
    pub(crate) bound: Option<SocketAddr>,
    /// Whether that address is its entry in the voter list.
    pub(crate) is_listed: bool,
    /// The other nodes in the voter list.
    pub(crate) listed: BTreeMap<NodeId, Advertise>,
    pub(crate) join: Vec<Advertise>,
    pub(crate) refuses_joins: bool,
}

impl PeerSettings {
    /// Whether the node accepts connections from clients.
    pub fn has_clients(&self) -> bool {
        !self.has_no_clients
    }

    /// Whether the node joins a cluster instead of founding one.
    pub fn joins(&self, options: &Options) -> bool {
        !self.join.is_empty() || options.cluster.as_ref().is_some_and(|it| it.address(options.node).is_none())
    }

    /// Returns the addresses of the peer port, or `None` if the node has none.
    pub(crate) fn port(&self, options: &Options) -> Result<Option<PeerPort>, StartError> {
        let listed = listed_address(options);
        let listen = match (options.peer_listen.clone().or(listed.map(ToString::to_string)), &self.advertise) {
            (Some(listen), _) => listen,
            (None, Some(advertise)) => format!("{}:{}", split(&options.listen).0, advertise.port),
            (None, None) if self.joins(options) || self.has_no_clients => default_listen(&options.listen),
            (None, None) => return Ok(None),
        };
        if let Some(Advertise { host, port }) = self.advertise.as_ref().or(listed) {
            return Ok(Some(PeerPort { listen, host: host.clone(), port: Some(*port) }));
        }
        // The port is replaced because it may be 0, which no advertised address has.
        let bound = Advertise::parse(&format!("{}:1", split(&listen).0)).ok().map(|address| address.host);
        let host = bound.or_else(|| self.host.clone()).or_else(|| Some(options.advertise.as_ref()?.host.clone()));
        match host {
            Some(host) => Ok(Some(PeerPort { listen, host, port: None })),
            None => Err(StartError::Unresolved {
                flag: "--peer-listen",
                address: listen,
                error: std::io::Error::other("the other nodes cannot connect to a wildcard, so add --peer-advertise"),
            }),
        }
    }

    /// Returns the node's contacts, given its own address.
    pub(crate) fn contacts(&self, options: &Options, address: Option<Advertise>) -> Contacts {
        let others = options.cluster.iter().flat_map(|cluster| cluster.others(options.node));
        Contacts {
            is_listed: address.is_some() && address.as_ref() == listed_address(options),
            address,
            bound: None,
            listed: others.map(|(node, address)| (node, address.clone())).collect(),
            join: self.join.clone(),
            refuses_joins: self.refuses_joins,
        }
    }

    /// Passes the node's role and address to the broker.
    pub(crate) fn configure(&self, options: &Options, contacts: &Contacts, membership: &mut MembershipSettings) {
        membership.joins |= self.joins(options);
        membership.peer_address = contacts.address.as_ref().map(peer_address);
        if self.role != NodeRole::Combined {
            membership.role = self.role;
        }
    }
}

impl PeerPort {
    /// Waits for the name that the voter list has for this node, if the port is to be bound to it. The name of a new
    /// pod or machine is often missing or outdated for a moment. After the timeout, binding reports the error.
    pub(crate) fn await_own_name(&self, options: &Options) {
        let Some(Advertise { host, .. }) = listed_address(options) else { return };
        if split(&self.listen).0 != host || host.parse::<IpAddr>().is_ok() {
            return;
        }
        let started = Instant::now();
        let mut has_warned = false;
        while let Err(error) = TcpListener::bind((host.as_str(), 0))
            && started.elapsed() < OWN_NAME_TIMEOUT
        {
            if !std::mem::replace(&mut has_warned, true) {
                warn!(
                    "waiting up to {} s until {}, this node's name in the voter list, resolves to an address of this \
                     machine ({error}); with --peer-listen, the node does not need that name",
                    OWN_NAME_TIMEOUT.as_secs(),
                    tidelog_text::escape(host)
                );
            }
            std::thread::sleep(OWN_NAME_RETRY);
        }
    }

    /// Returns the address at which the other nodes reach this one, given the port that was bound.
    pub(crate) fn advertised(&self, bound: u16) -> Advertise {
        Advertise { host: self.host.clone(), port: self.port.unwrap_or(bound) }
    }
}

pub(crate) fn peer_address(address: &Advertise) -> PeerAddress {
    PeerAddress::new(&address.host, address.port)
}

fn listed_address(options: &Options) -> Option<&Advertise> {
    options.cluster.as_ref()?.address(options.node)
}

fn split(address: &str) -> (&str, &str) {
    address.rsplit_once(':').unwrap_or((address, ""))
}

/// Returns the default listen address of the peer port for the listen address of a client port. If the system picks
/// the one port, it picks the other too.
pub(crate) fn default_listen(client: &str) -> String {
    let (host, port) = split(client);
    let port = port.parse::<u16>().ok().filter(|port| *port != 0).and_then(|port| port.checked_add(PORT_OFFSET));
    format!("{host}:{}", port.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::cluster::Cluster;

    #[test]
    fn peer_port_follows_from_the_other_addresses() {
        let address = |text: &str| Advertise::parse(text).ok();
        for (listen, peer_listen, cluster, join, advertise, expected) in [
            ("a:9092", "", "", "", "", None),
            ("a:9092", "b:0", "", "", "", Some(("b:0", "b:7"))),
            ("a:9092", "", "", "j:1", "", Some(("a:9192", "a:7"))),
            ("[::1]:0", "", "", "j:1", "", Some(("[::1]:0", "[::1]:7"))),
            ("0.0.0.0:9092", "", "", "j:1", "", Some(("0.0.0.0:9192", "clients:7"))),
            ("0.0.0.0:9092", "", "", "", "p:5", Some(("0.0.0.0:5", "p:5"))),
            ("a:9092", "", "2@b:2,3@c:3", "", "", Some(("a:9192", "a:7"))),
            ("a:9092", "", "1@b:2,3@c:3", "", "", Some(("b:2", "b:2"))),
            ("a:9092", "0.0.0.0:4", "1@b:2,3@c:3", "", "p:5", Some(("0.0.0.0:4", "p:5"))),
        ] {
            let options = Options {
                listen: listen.to_owned(),
                advertise: address("clients:1"),
                peer_listen: (!peer_listen.is_empty()).then(|| peer_listen.to_owned()),
                cluster: Cluster::parse(cluster).ok(),
                ..Options::default()
            };
            let settings = PeerSettings {
                join: address(join).into_iter().collect(),
                advertise: address(advertise),
                ..PeerSettings::default()
            };
            let port = settings.port(&options).expect("the addresses are usable");
            let found = port.map(|port| (port.listen.clone(), port.advertised(7).to_string()));
            assert_eq!(found, expected.map(|(listen, address)| (listen.to_owned(), address.to_owned())), "{options:?}");
        }
    }
}
