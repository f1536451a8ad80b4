//! A node's roles, the cluster that it joins, and the addresses of its peer port.

use tidelog_broker::broker;
use tidelog_broker::membership::{NodeRole, WANTED_VOTERS_MAX};
use tidelog_config::{ConfigError, ConfigErrors};

use super::listeners::host_name;
use super::quorum::{BOOTSTRAP_SERVERS, JOIN, ROLES, VOTERS};
use super::values::{KafkaSettings, integer, items};
use crate::advertise::Advertise;
use crate::options::Options;
use crate::options::cluster::{Cluster, VOTERS_MAX};
use crate::peer_settings::{PeerSettings, default_listen};

const LISTEN: &str = "tidelog.peer.listen";
const ADVERTISE: &str = "tidelog.peer.advertise";
const WANTED_VOTERS: &str = "tidelog.controller.voters";

/// The addresses of `--join`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinAddresses(Vec<Advertise>);

impl JoinAddresses {
    /// Parses `HOST:PORT,HOST:PORT`.
    ///
    /// # Errors
    ///
    /// Returns a message for the user if the list is empty, too long or has an invalid address.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parse = |item: &str| match item.split_once('@') {
            Some((_, address)) => Err(format!("`{item}` has a node ID, which is not needed: use {address}")),
            None => Advertise::parse(item),
        };
        let addresses = items(text, ',').take(VOTERS_MAX + 1).map(parse).collect::<Result<Vec<_>, _>>()?;
        if !(1..=VOTERS_MAX).contains(&addresses.len()) {
            return Err(format!("expected 1 to {VOTERS_MAX} peer addresses, such as host1:9192,host2:9192"));
        }
        Ok(Self(addresses))
    }
}

impl KafkaSettings {
    /// Applies `--join` and `--peer-advertise`.
    pub fn set_peer_flags(&mut self, join: Option<&JoinAddresses>, advertise: Option<&Advertise>) {
        if let Some(JoinAddresses(addresses)) = join {
            self.set(JOIN, &addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(","));
        }
        if let Some(address) = advertise {
            self.set(ADVERTISE, &address.to_string());
        }
    }

    /// Returns the value of `process.roles`.
    pub(super) fn role(&self) -> Result<NodeRole, ConfigError> {
        let parse = |roles: &str| {
            let has = |wanted| items(roles, ',').any(|role| role == wanted);
            let is_known = items(roles, ',').all(|role| ["broker", "controller"].contains(&role));
            match (is_known, has("broker"), has("controller")) {
                (true, true, true) => Ok(NodeRole::Combined),
                (true, true, false) => Ok(NodeRole::Broker),
                (true, false, true) => Ok(NodeRole::Controller),
                _ => Err("expected broker,controller, or one of the two".to_owned()),
            }
        };
        Ok(self.parsed(ROLES, parse)?.unwrap_or_default())
    }

    /// Whether the node joins a cluster through addresses without node ids.
    pub fn has_join_addresses(&self) -> bool {
        self.join_addresses().map_or(true, |addresses| !addresses.is_empty())
    }

    fn join_addresses(&self) -> Result<Vec<Advertise>, ConfigError> {
        if let Some(JoinAddresses(addresses)) = self.parsed(JOIN, JoinAddresses::parse)? {
            return Ok(addresses);
        }
        if self.get(VOTERS).is_some() {
            return Ok(Vec::new());
        }
        if self.role()? == NodeRole::Broker {
            return Ok(self.parsed(BOOTSTRAP_SERVERS, JoinAddresses::parse)?.map(|it| it.0).unwrap_or_default());
        }
        let only = self.get(BOOTSTRAP_SERVERS).and_then(|servers| Advertise::parse(servers).ok());
        Ok(only.filter(|server| !self.is_own_controller(server)).into_iter().collect())
    }

    /// Returns the node's peer settings, and completes the voter list and the peer port in `options`.
    pub(super) fn peer_settings(&self, options: &mut Options) -> Result<PeerSettings, String> {
        let mut peers = PeerSettings {
            join: self.join_addresses()?,
            advertise: self.parsed(ADVERTISE, Advertise::parse)?,
            role: self.role()?,
            ..PeerSettings::default()
        };
        if let Some(listen) = self.get(LISTEN) {
            options.peer_listen.get_or_insert_with(|| listen.to_owned());
        }
        let has_port = peers.role == NodeRole::Controller || options.peer_listen.is_some() || peers.advertise.is_some();
        // A single voter has no peer port unless it needs one, so `Options` does not have its list yet.
        let single = if options.cluster.is_none() { self.parsed(VOTERS, Cluster::parse)? } else { None };
        let single_address = single.as_ref().and_then(|list| list.address(options.node)).cloned();
        let is_single_voter = single_address.is_some();
        let restores_list = single.is_some() && if is_single_voter { has_port } else { self.id().is_some() };
        if restores_list {
            options.cluster = single;
        }
        let is_listed = options.cluster.as_ref().is_some_and(|list| list.address(options.node).is_some());
        if peers.role == NodeRole::Broker && (is_listed || is_single_voter) {
            peers.role = NodeRole::Combined;
        }
        if peers.role == NodeRole::Broker && !peers.joins(options) {
            return Err(format!(
                "cannot start with {ROLES}=broker, because the node knows no controller: set node.id, and {VOTERS}, \
                 {BOOTSTRAP_SERVERS} or --join"
            ));
        }
        if is_listed && restores_list && options.peer_listen.is_none() {
            options.peer_listen = self.controller_listener()?.map(|listener| listener.address());
        }
        if !is_listed && (has_port || peers.joins(options)) {
            self.derive_peer_addresses(&mut peers, options)?;
        } else if !is_listed {
            let own = single_address.or_else(|| Advertise::parse(self.get(BOOTSTRAP_SERVERS)?).ok());
            own.map(|own| self.open_controller_listener(own, &mut peers, options)).transpose()?;
        }
        let has_client_listener =
            self.has_client_listener()? || options.listen != self.client_listeners()?[0].address();
        peers.has_no_clients = peers.role == NodeRole::Controller && !has_client_listener;
        Ok(peers)
    }

    /// Makes the controller listener of a single voter with both roles its peer port, so that plain brokers can join.
    ///
    /// Most such nodes stay alone, and release 0.2.0 did not open that listener. It therefore stays closed if it would
    /// give access to anyone who has none through the client listeners.
    fn open_controller_listener(
        &self,
        own: Advertise,
        peers: &mut PeerSettings,
        options: &mut Options,
    ) -> Result<(), String> {
        let Some(listen) = self.controller_listener()?.map(|listener| listener.address()) else { return Ok(()) };
        let host = |address: &str| address.rsplit_once(':').unwrap_or_default().0.to_owned();
        let others = self.client_listeners()?.into_iter().skip(1).map(|listener| listener.address());
        let mut client_hosts = others.chain([options.listen.clone()]).map(|address| host(&address));
        let is_as_reachable = ["localhost", "127.0.0.1", "[::1]"].contains(&host(&listen).as_str())
            || client_hosts.any(|client| client == host(&listen) || ["0.0.0.0", "[::]"].contains(&client.as_str()));
        if is_as_reachable && self.allows_joins(self.peer_mode()?)? {
            options.peer_listen = Some(listen);
            peers.advertise = Some(own);
            peers.is_port_optional = true;
        }
        Ok(())
    }

    /// Takes the addresses of a node that is not in the voter list from its controller listener. A node without one
    /// gets a port beside that of its inter-broker listener, whose host the other brokers can reach.
    fn derive_peer_addresses(&self, peers: &mut PeerSettings, options: &mut Options) -> Result<(), String> {
        let clients = self.client_listeners()?;
        let name = self.get("inter.broker.listener.name").unwrap_or_default();
        let inter_broker = clients.iter().skip(1).find(|listener| listener.name.eq_ignore_ascii_case(name));
        let advertised = match inter_broker {
            Some(listener) => self.advertised(listener)?,
            None => options.advertise.clone(),
        };
        peers.host = Some(advertised.map_or_else(host_name, |address| address.host));
        let controller = self.controller_listener()?;
        if options.peer_listen.is_some() && options.peer_listen != controller.as_ref().map(|it| it.address()) {
            return Ok(());
        }
        if let Some(controller) = controller {
            options.peer_listen = Some(controller.address());
            peers.advertise = peers.advertise.take().or(self.advertised(&controller)?);
        } else if peers.advertise.is_none() {
            options.peer_listen = inter_broker.map(|listener| default_listen(&listener.address()));
        }
        Ok(())
    }

    /// Sets the wanted number of voters, and whether consumers may fetch from followers.
    pub(super) fn apply_membership(&self, options: &mut broker::Settings, errors: &mut ConfigErrors) {
        let parse = |value: &str| integer(value, 1, WANTED_VOTERS_MAX.into()).map(|count| count as u16);
        options.membership.voters = errors.ok(self.parsed(WANTED_VOTERS, parse)).flatten();
        options.follower_fetching =
            self.get("replica.selector.class").is_none_or(|it| !it.ends_with(".LeaderSelector"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the role, whether the node joins, whether it serves clients, and the addresses of its peer port.
    fn summary(text: &str) -> Result<String, String> {
        let settings = KafkaSettings::parse(&text.replace(' ', "\n"));
        let mut errors = ConfigErrors::default();
        let mut options = settings.node_options(&mut errors).options;
        errors.or_value(())?;
        let peers = settings.peer_settings(&mut options)?;
        let port = peers.port(&options).map_err(|error| error.to_string())?;
        let port = port.map_or("closed".to_owned(), |port| format!("{} as {}", port.listen, port.advertised(7)));
        let start = if peers.joins(&options) { "joins" } else { "founds" };
        Ok(format!("{} {start}{}, {port}", peers.role, if peers.has_clients() { "" } else { " without clients" }))
    }

    #[test]
    fn kafkas_topologies_give_roles_and_peer_addresses() {
        let three = "controller.quorum.voters=1@c1:9093,2@c2:9093,3@c3:9093";
        let one = "controller.quorum.voters=1@c1:9093";
        let controller = "process.roles=controller node.id=1 listeners=CONTROLLER://:9093";
        let combined = "node.id=1 listeners=PLAINTEXT://a:9092,CONTROLLER://a:9093";
        let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let broker = "process.roles=broker node.id=4 listeners=OUT://:9092,IN://:19092 inter.broker.listener.name=IN \
                      advertised.listeners=OUT://localhost:29092,IN://k1:19092 \
                      listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT";
        for (text, expected) in [
            (format!("{controller} {three}"), "controller founds without clients, 0.0.0.0:9093 as c1:9093"),
            (format!("{controller} {one}"), "controller founds without clients, 0.0.0.0:9093 as c1:9093"),
            (format!("{broker} {three}"), "broker joins, 0.0.0.0:19192 as k1:7"),
            (format!("{broker} {one}"), "broker joins, 0.0.0.0:19192 as k1:7"),
            (format!("{broker} {BOOTSTRAP_SERVERS}=c1:9093,c2:9093"), "broker joins, 0.0.0.0:19192 as k1:7"),
            (format!("{combined} {one}"), "broker,controller founds, a:9093 as c1:9093"),
            (format!("{combined} {one} process.roles=broker"), "broker,controller founds, a:9093 as c1:9093"),
            (format!("{combined} {BOOTSTRAP_SERVERS}=a:9093"), "broker,controller founds, a:9093 as a:9093"),
            (format!("{combined} {one} {acls}"), "broker,controller founds, closed"),
            (
                format!("{combined} {one} {acls} tidelog.peer.tls=required"),
                "broker,controller founds, a:9093 as c1:9093",
            ),
            (format!("{one} listeners=PLAINTEXT://localhost:1,CONTROLLER://:2"), "broker,controller founds, closed"),
            (combined.to_owned(), "broker,controller founds, closed"),
            (format!("{combined} {one} {LISTEN}=a:1"), "broker,controller founds, a:1 as c1:9093"),
            (format!("{combined} {three} process.roles=broker"), "broker,controller founds, a:9093 as c1:9093"),
            (format!("{combined} {three} node.id=4"), "broker,controller joins, a:9093 as a:7"),
            (
                format!("{combined} {three} node.id=4 advertised.listeners=PLAINTEXT://b:1,CONTROLLER://p:5"),
                "broker,controller joins, a:9093 as p:5",
            ),
            (format!("{combined} {JOIN}=c2:9093 {ADVERTISE}=p:5"), "broker,controller joins, a:9093 as p:5"),
            (format!("{combined} {BOOTSTRAP_SERVERS}=127.0.0.1:1"), "broker,controller joins, a:9093 as a:7"),
        ] {
            assert_eq!(summary(&text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn invalid_membership_settings_are_rejected() {
        for (text, why) in [
            ("process.roles=broker", "knows no controller"),
            ("process.roles=broker,witness", "expected broker,controller"),
            ("tidelog.join=1@a:1", "use a:1"),
            ("tidelog.join=,", "expected 1 to 16"),
            ("tidelog.join=a", "HOST:PORT"),
            ("tidelog.peer.advertise=0.0.0.0:1", "wildcard"),
        ] {
            let error = summary(text).expect_err(text);
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
