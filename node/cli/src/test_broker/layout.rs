//! Derives the settings and the addresses of all brokers and services from the arguments. The supervisor and the
//! cluster's process derive the same, because they use the same ports.
//!
//! Each broker has a private listener on loopback, which is its default one. The services use only those, so the user's
//! listeners, logins and faults do not affect them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tidelog_protocol::id::NodeId;
use tidelog_service::warn;

use super::TestBrokerArgs;
use super::listeners::{self, ADVERTISED, LISTENERS, Listener, PROTOCOL_MAP};
use super::ports::{ChoosePort, LOOPBACK};
use crate::error::CommandError;
use crate::temporary::{Addresses, Flags};

const PRIVATE_LISTENER: &str = "TIDELOG_PRIVATE";
pub(super) const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// Each of these would otherwise delay the first group or transaction, and a test would gain nothing from that.
const BROKER_DEFAULTS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// These let a connector's file take the address of a test's database from outside.
const WORKER_DEFAULTS: [(&str, &str); 3] = [
    ("config.providers", "file,env"),
    ("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
    ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
];

/// The settings that the test broker chooses itself.
const OWN_BROKER_KEYS: [&str; 10] = [
    "port",
    "host.name",
    "zookeeper.connect",
    "inter.broker.listener.name",
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "process.roles",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];
const OWN_WORKER_KEYS: [&str; 3] = ["bootstrap.servers", "security.protocol", "sasl.mechanism"];

/// With fewer brokers than these ask for, clients and services would wait forever.
const REPLICA_KEYS: [&str; 7] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
];

pub(super) struct BrokerLayout {
    pub(super) id: NodeId,
    /// Those of `tidelog node`, without the data directory.
    pub(super) flags: Flags,
    /// The advertised address of each of the user's listeners.
    pub(super) addresses: Vec<String>,
    pub(super) private_port: u16,
}

pub(super) struct Layout {
    pub(super) brokers: Vec<BrokerLayout>,
    pub(super) listeners: Vec<Listener>,
    /// The settings that all brokers share.
    pub(super) settings: BTreeMap<String, String>,
    pub(super) worker_settings: BTreeMap<String, String>,
    /// The flags of `tidelog node` for the registry, the proxy and the SQL server.
    pub(super) service_flags: Flags,
    /// Its bootstrap servers are the private listeners.
    pub(super) private: Addresses,
    pub(super) certificates: PathBuf,
}

fn with_defaults(defaults: &[(&str, &str)], configs: &[(String, String)]) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    for (key, value) in defaults.iter().copied().chain(configs.iter().map(|(key, value)| (&**key, &**value))) {
        settings.insert(key.to_owned(), value.trim().to_owned());
    }
    settings
}

fn remove_own(settings: &mut BTreeMap<String, String>, flag: &str, keys: &[&str]) {
    for key in keys {
        if settings.remove(*key).is_some() {
            warn!("ignoring {key} in {flag}: the test broker chooses it");
        }
    }
}

/// Returns the port of the broker at `index`, given that of the first.
fn nth_port(first: u16, index: u16, setting: &str) -> Result<u16, CommandError> {
    let port = if first == 0 { Some(0) } else { first.checked_add(index) };
    Ok(port.ok_or(format!("the ports of the brokers count from {first} beyond 65535: change {setting}"))?)
}

impl Layout {
    pub(super) fn new(args: &TestBrokerArgs, directory: &Path, choose: ChoosePort<'_>) -> Result<Self, CommandError> {
        let mut settings = with_defaults(&BROKER_DEFAULTS, &args.configs);
        remove_own(&mut settings, "--config", &OWN_BROKER_KEYS);
        for key in REPLICA_KEYS {
            if settings.get(key).and_then(|value| value.parse::<u16>().ok()).is_some_and(|it| it > args.brokers) {
                warn!("lowering {key} in --config to the number of brokers: pass --brokers for more");
                settings.insert(key.to_owned(), args.brokers.to_string());
            }
        }
        let listeners = listeners::read(args, &mut settings)?;
        let first_id = take_first_id(&mut settings)?;
        let certificates = directory.join("certificates");
        add_security(args, &listeners, &certificates, &mut settings);
        // Fixed ports come first, so that the system does not hand one of them out as a free one.
        let mut ports = vec![vec![0; listeners.len()]; args.brokers.into()];
        for is_fixed in [true, false] {
            for (index, ports) in (0..).zip(&mut ports) {
                for (Listener { address: (host, first), setting, .. }, port) in listeners.iter().zip(ports) {
                    if is_fixed == (*first != 0) {
                        *port = choose(host, nth_port(*first, index, setting)?, setting)?;
                    }
                }
            }
        }
        let mut free_port = || choose(LOOPBACK, 0, "the limit on open files");
        let mut brokers = Vec::new();
        let mut voters = Vec::new();
        for (index, ports) in (0..).zip(&ports) {
            let id = NodeId(first_id + u32::from(index));
            brokers.push(BrokerLayout::new(id, index, &listeners, ports, free_port()?)?);
            if args.brokers > 1 {
                voters.push(format!("{id}@{LOOPBACK}:{}", free_port()?));
            }
        }
        for broker in &mut brokers {
            broker.flags.extend(settings.iter().map(|(key, value)| ("--config", format!("{key}={value}").into())));
            if !voters.is_empty() {
                broker.flags.push(("--cluster", voters.join(",").into()));
            }
        }
        let mut free_address = || free_port().map(|port| format!("{LOOPBACK}:{port}"));
        let [admin, registry, proxy, connect, sql] =
            [free_address()?, free_address()?, free_address()?, free_address()?, free_address()?];
        let mut worker_settings = with_defaults(&WORKER_DEFAULTS, &args.connect_configs);
        remove_own(&mut worker_settings, "--connect-config", &OWN_WORKER_KEYS);
        let worker_listeners = worker_settings.entry(LISTENERS.to_owned()).or_insert(format!("http://{connect}"));
        let private_servers = brokers.iter().map(|broker| format!("{LOOPBACK}:{}", broker.private_port));
        let private = Addresses {
            bootstrap_servers: Vec::from_iter(private_servers).join(","),
            schema_registry_url: format!("http://{registry}"),
            rest_proxy_url: format!("http://{proxy}"),
            connect_url: worker_url(worker_listeners, choose)?,
            sql_url: format!("http://{sql}"),
            console_url: format!("http://{admin}"),
        };
        brokers[0].flags.push(("--admin-listen", admin.into()));
        let service_flags =
            vec![("--schema-registry", registry.into()), ("--rest-proxy", proxy.into()), ("--sql", sql.into())];
        Ok(Self { brokers, listeners, settings, worker_settings, service_flags, private, certificates })
    }

    /// Returns the addresses of all brokers on one of the user's listeners.
    pub(super) fn bootstrap_servers(&self, listener: usize) -> String {
        Vec::from_iter(self.brokers.iter().map(|broker| broker.addresses[listener].as_str())).join(",")
    }
}

impl BrokerLayout {
    fn new(id: NodeId, index: u16, all: &[Listener], ports: &[u16], private_port: u16) -> Result<Self, CommandError> {
        let mut bound = format!("{PRIVATE_LISTENER}://{LOOPBACK}:{private_port}");
        let mut advertised = bound.clone();
        let mut addresses = Vec::new();
        for (Listener { name, address, advertised: (host, first), .. }, port) in all.iter().zip(ports) {
            bound.push_str(&format!(",{name}://{}:{port}", address.0));
            let port = if *first == 0 { *port } else { nth_port(*first, index, ADVERTISED)? };
            advertised.push_str(&format!(",{name}://{host}:{port}"));
            addresses.push(format!("{host}:{port}"));
        }
        let flags = vec![
            ("--node-id", id.to_string().into()),
            ("--config", format!("{LISTENERS}={bound}").into()),
            ("--config", format!("{ADVERTISED}={advertised}").into()),
        ];
        Ok(Self { id, flags, addresses, private_port })
    }
}

fn take_first_id(settings: &mut BTreeMap<String, String>) -> Result<u32, CommandError> {
    let older = settings.remove("broker.id");
    let Some(id) = settings.remove("node.id").or(older) else { return Ok(1) };
    let parsed = id.parse::<i32>().ok().and_then(|id| u32::try_from(id).ok());
    Ok(parsed.ok_or(format!("invalid value {id:?} for node.id: must be an integer from 0 to {}", i32::MAX))?)
}

/// Adds the settings that `--user`, `--tls` and the test broker's own listeners need, unless the user has set them.
fn add_security(args: &TestBrokerArgs, all: &[Listener], certificates: &Path, settings: &mut BTreeMap<String, String>) {
    let mut set_default = |key: &str, value: String| _ = settings.entry(key.to_owned()).or_insert(value);
    if !args.users.is_empty() {
        set_default(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned());
    }
    if args.tls {
        set_default("ssl.keystore.location", certificates.join("broker.pem").display().to_string());
        set_default("ssl.truststore.location", certificates.join("ca.crt").display().to_string());
    }
    let map = settings.entry(PROTOCOL_MAP.to_owned()).or_default();
    map.push_str(&format!(",{PRIVATE_LISTENER}:PLAINTEXT"));
    if let Some(Listener { name, protocol, .. }) = all.last().filter(|_| args.advertise.is_some()) {
        map.push_str(&format!(",{name}:{protocol}"));
    }
    *map = map.trim_start_matches(',').to_owned();
}

/// Returns the URL of the worker's REST API. If its listener has port 0, this puts a free port in its place.
fn worker_url(listener: &mut String, choose: ChoosePort<'_>) -> Result<String, CommandError> {
    let address = listener.to_ascii_lowercase();
    let address = address.strip_prefix("http://").and_then(|address| address.rsplit_once(':'));
    let Some((host, Ok(mut port))) = address.map(|(host, port)| (host, port.parse::<u16>())) else {
        let expected = "expected one listener like http://127.0.0.1:8083";
        return Err(format!("invalid value {listener:?} for listeners in --connect-config: {expected}").into());
    };
    let is_wildcard = matches!(host, "" | "0.0.0.0" | "[::]");
    let local = if is_wildcard { LOOPBACK } else { host };
    if port == 0 {
        port = choose(local, 0, "listeners in --connect-config")?;
        *listener = format!("http://{host}:{port}");
    }
    Ok(format!("http://{local}:{port}"))
}
