//! Checks that the brokers of a deployment form one cluster.
//!
//! Kafka's brokers can find each other through ZooKeeper. tidelog's need the list of voters, or the address of a member.
//! Without either, each would form a cluster of its own, and a client would write to whichever it reaches first.

use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};

use tidelog_broker::membership::NodeRole;
use tidelog_config::ConfigError;
use tidelog_service::warn;

use super::listeners::host_name;
use super::values::{KafkaSettings, items};
use crate::advertise::Advertise;
use crate::data_dir::is_formatted;
use crate::options::Options;
use crate::peer_settings::PeerSettings;

pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
pub(super) const JOIN: &str = "tidelog.join";
pub(super) const ROLES: &str = "process.roles";
const ZOOKEEPER: &str = "zookeeper.connect";
const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";
const TRANSACTION_REPLICAS: &str = "transaction.state.log.replication.factor";
/// The settings that a single broker cannot satisfy with a value above 1.
const REPLICA_COUNTS: [&str; 5] = [
    "default.replication.factor",
    "min.insync.replicas",
    OFFSETS_REPLICAS,
    TRANSACTION_REPLICAS,
    "transaction.state.log.min.isr",
];

impl KafkaSettings {
    /// Fails if `process.roles` is invalid. Check this first, because it decides what the other settings mean.
    pub fn check_roles(&self) -> Result<(), ConfigError> {
        self.role().map(drop)
    }

    /// Whether there is a list of voters that lacks this node.
    pub(super) fn is_missing_from_voters(&self) -> bool {
        let Some((voters, (_, id))) = self.get(VOTERS).zip(self.id()) else { return false };
        !items(voters, ',').any(|voter| voter.split('@').next() == Some(id))
    }

    pub(super) fn check_bootstrap_servers(&self, value: &str) -> Result<(), String> {
        let servers: Vec<&str> = items(value, ',').collect();
        let joins = self.get(JOIN).is_some() || self.role().is_ok_and(|role| role == NodeRole::Broker);
        if servers.len() > 1 && self.get(VOTERS).is_none() && !joins {
            let voters: Vec<String> = servers.iter().map(|server| format!("ID@{server}")).collect();
            return Err(format!(
                "tidelog needs the IDs of the voters, so set {VOTERS}={} on every broker, with each broker's node.id \
                 in place of ID; to add this node to a running cluster, set {JOIN}={value}",
                voters.join(",")
            ));
        }
        Ok(())
    }

    /// Fails if a broker that is meant to have peers would form a new cluster of its own. If it has done so before, it
    /// must still serve its data, so this only warns.
    pub fn check_forms_one_cluster(&self, options: &Options) -> Result<(), ConfigError> {
        if options.cluster.is_some() || self.get(VOTERS).is_some() {
            return Ok(());
        }
        let zookeeper = self.get(ZOOKEEPER).and_then(|_| self.sign_of_other_brokers()).map(|sign| {
            (ZOOKEEPER, format!("tidelog does not use ZooKeeper, and other brokers may exist, because {sign}"))
        });
        let Some((key, cause)) = zookeeper.or_else(|| {
            let server =
                Advertise::parse(self.get(BOOTSTRAP_SERVERS)?).ok().filter(|it| !self.is_own_controller(it))?;
            Some((
                BOOTSTRAP_SERVERS,
                format!("an embedded node cannot join a cluster through {server}, which is another node"),
            ))
        }) else {
            return Ok(());
        };
        let voters = format!(
            "give each broker its own broker.id, and set {VOTERS}=1@HOST1:9192,2@HOST2:9192,3@HOST3:9192 on all of \
             them, with their IDs and host names"
        );
        if is_formatted(&options.data_dir) {
            warn!(
                "this broker is a cluster of its own in spite of {key} ({cause}): to form one cluster, {voters}, start \
                 them with empty data directories and copy the topics; for a single broker, remove {key}"
            );
            return Ok(());
        }
        let message = format!(
            "cannot start with {key}, because this broker would form a cluster of its own ({cause}): {voters} (a \
             broker that has already run alone needs an empty data directory); for a single broker, remove {key}"
        );
        Err(ConfigError::new(key, message))
    }

    /// Warns if consumer groups or transactions would wait forever for brokers that do not exist.
    pub fn warn_of_missing_replicas(&self, options: &Options, peers: &PeerSettings) {
        for key in ["default.replication.factor", OFFSETS_REPLICAS, TRANSACTION_REPLICAS] {
            if self.number(key) == Some(2) {
                warn!(
                    "{key}=2 tolerates no failure, because a partition needs a majority of its replicas: set it to 3"
                );
            }
        }
        // The voter list of such a node does not show how many brokers there are.
        if peers.joins(options) || !peers.role.is_broker() {
            return;
        }
        let brokers = options.cluster.as_ref().map_or(1, |cluster| cluster.voters().count());
        for (key, feature) in [(OFFSETS_REPLICAS, "consumer groups"), (TRANSACTION_REPLICAS, "transactions")] {
            if let Some(replicas) = self.number(key).filter(|replicas| *replicas > brokers) {
                warn!(
                    "{feature} need {key}={replicas} brokers, but the cluster has {brokers} founder(s): lower the \
                     setting unless more brokers join"
                );
            }
        }
    }

    /// Returns the key and the value of the broker's ID.
    pub(super) fn id(&self) -> Option<(&'static str, &str)> {
        ["node.id", "broker.id"].into_iter().find_map(|key| Some((key, self.get(key)?)))
    }

    fn number(&self, key: &str) -> Option<usize> {
        self.get(key)?.parse().ok()
    }

    /// Returns a reason to think that other brokers use the same ZooKeeper. No setting says so for certain.
    fn sign_of_other_brokers(&self) -> Option<String> {
        let mut counts = REPLICA_COUNTS.into_iter().chain(self.id().map(|(key, _)| key));
        if let Some(key) = counts.find(|key| self.number(key) > Some(1)) {
            return Some(format!("{key} is {}", self.get(key)?));
        }
        // A single Kafka broker needs this setting, although some images have it built in.
        if self.number(OFFSETS_REPLICAS) == Some(1) {
            return None;
        }
        if self.id().is_none() {
            return Some("ZooKeeper would assign the broker's ID".to_owned());
        }
        let is_numbered = |host: &String| {
            let name = host.split('.').next().unwrap_or_default();
            name.starts_with(char::is_alphabetic) && name.ends_with(|it: char| it.is_ascii_digit())
        };
        self.advertised_hosts().into_iter().find(is_numbered).map(|host| format!("the host name {host} has a number"))
    }

    /// Whether `server` is the controller listener of this node.
    pub(super) fn is_own_controller(&self, server: &Advertise) -> bool {
        let listener = self.controller_listener().ok().flatten();
        if listener.as_ref().is_some_and(|listener| listener.port != server.port) {
            return false;
        }
        let resolve = |address: String| -> Vec<IpAddr> {
            address.to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect()
        };
        if listener.as_ref().is_some_and(|listener| listener.address() == server.to_string()) {
            return true;
        }
        let bound = listener.map(|listener| resolve(listener.address())).unwrap_or_default();
        if bound.iter().any(|address| !address.is_unspecified()) {
            return resolve(server.to_string()).iter().any(|address| bound.contains(address));
        }
        self.advertised_hosts().contains(&server.host)
            || server.host.split('.').next() == host_name().split('.').next()
            // Only an address of this machine can be bound.
            || UdpSocket::bind((server.host.as_str(), 0)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<(), String> {
        let options = Options { data_dir: "/nonexistent".into(), ..Options::default() };
        Ok(KafkaSettings::parse(text).check_forms_one_cluster(&options)?)
    }

    #[test]
    fn zookeeper_is_accepted_only_for_what_looks_like_a_single_broker() {
        for (text, sign) in [
            ("broker.id=1", None),
            ("offsets.topic.replication.factor=1\nadvertised.listeners=PLAINTEXT://kafka1:9092", None),
            ("broker.id=0\nadvertised.listeners=PLAINTEXT://127.0.0.1:9092", None),
            ("broker.id=2\ncontroller.quorum.voters=2@a:1", None),
            ("broker.id=2\noffsets.topic.replication.factor=1", Some("broker.id is 2")),
            ("broker.id=1\nmin.insync.replicas=2", Some("min.insync.replicas is 2")),
            ("broker.id=1\nadvertised.listeners=PLAINTEXT://kafka-1.local:9092", Some("kafka-1.local has a number")),
            ("", Some("would assign")),
        ] {
            match (check(&format!("zookeeper.connect=zk:2181\n{text}")), sign) {
                (Ok(()), None) => {}
                (Err(error), Some(sign)) if error.contains(sign) && error.contains(VOTERS) => {}
                (result, _) => panic!("{text}: {result:?}"),
            }
        }
    }

    #[test]
    fn single_bootstrap_server_must_be_this_node() {
        for (listener, server, is_own) in [
            (":9093", "127.0.0.1:9093", true),
            ("127.0.0.1:9093", "localhost:9093", true),
            (":9093", "127.0.0.1:9094", false),
            ("127.0.0.2:9093", "127.0.0.1:9093", false),
        ] {
            let text = format!("listeners=PLAINTEXT://:1,CONTROLLER://{listener}\n{BOOTSTRAP_SERVERS}={server}");
            assert_eq!(check(&text).is_ok(), is_own, "{text}");
        }
    }
}
