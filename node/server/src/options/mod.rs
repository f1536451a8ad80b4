//! The startup options of a node, and the broker configuration derived from them.

pub mod cluster;

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use tidelog_broker::broker::{Boot, Config, Defaults, GroupSettings, Settings};
use tidelog_broker::controller::configs::Overrides;
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::Duration;
use tidelog_service::warn;

use crate::advertise::Advertise;
use crate::error::StartError;
use crate::options::cluster::Cluster;
use crate::record::Recorder;

/// The startup options of a node. [`Options::default`] matches the defaults of the command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// The broker's ID.
    pub node: NodeId,
    /// The client listen address, as `HOST:PORT`. Port 0 picks a free port.
    pub listen: String,
    /// The address advertised to clients. Defaults to the listen address.
    pub advertise: Option<Advertise>,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Whether a producer's request for a missing topic creates it.
    pub auto_create: bool,
    /// The listen address for health checks and metrics, as `HOST:PORT`. `None` disables them.
    pub admin_listen: Option<String>,
    /// The voters that found the cluster. A broker that is not listed joins it. `None` means a single-node cluster.
    pub cluster: Option<Cluster>,
    /// The inter-broker listen address, as `HOST:PORT`. Defaults to this broker's address in `cluster`. With it, a
    /// single node lets others join.
    pub peer_listen: Option<String>,
    /// The rack of the broker (Kafka: `broker.rack`). The replicas of a new partition are spread over racks.
    pub rack: Option<String>,
    /// The default partition count and replication factor of new topics.
    pub defaults: Defaults,
    /// The broker's defaults for topic configs, keyed by the topic config's name.
    pub topics: Overrides,
    /// How often leaders enforce retention (Kafka: `log.retention.check.interval.ms`).
    pub retention_look_every: Duration,
    /// The settings of the group coordinator.
    pub groups: GroupSettings,
    /// The file in which to record the broker's inputs. See [`record`](crate::record).
    pub record: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            node: NodeId(1),
            listen: "127.0.0.1:9092".to_owned(),
            advertise: None,
            data_dir: PathBuf::from("./tidelog-data"),
            auto_create: true,
            admin_listen: None,
            cluster: None,
            peer_listen: None,
            rack: None,
            defaults: Defaults::default(),
            topics: Overrides::new(),
            retention_look_every: Settings::node().retention_look_every,
            groups: GroupSettings::default(),
            record: None,
        }
    }
}

impl Options {
    /// Returns the address to advertise to clients, given the address that was bound.
    ///
    /// Fails if `bound` is a wildcard address and `advertise` is not set.
    pub fn advertised(&self, bound: SocketAddr) -> Result<Advertise, StartError> {
        if let Some(advertise) = &self.advertise {
            return Ok(advertise.clone());
        }
        if bound.ip().is_unspecified() {
            return Err(StartError::NeedsAdvertise { listen: self.listen.clone() });
        }
        // Prefer the configured host name, such as `localhost`, to the IP address that it resolved to.
        let typed = Advertise::parse(&self.listen).map(|typed| typed.host);
        Ok(Advertise { host: typed.unwrap_or_else(|_| bound.ip().to_string()), port: bound.port() })
    }
}

impl Options {
    /// Builds the broker's configuration.
    pub(crate) fn config(&self, directory: DirectoryId, advertised: &Advertise, settings: Settings) -> Config {
        Config {
            node: self.node,
            directory,
            voters: self.cluster.iter().flat_map(|list| list.voters()).collect(),
            host: advertised.host.clone(),
            port: advertised.port,
            rack: self.rack.clone(),
            log_dir: std::path::absolute(&self.data_dir).unwrap_or_default().display().to_string(),
            auto_create: self.auto_create,
            settings: Settings {
                defaults: self.defaults,
                topics: self.topics.clone(),
                retention_look_every: self.retention_look_every,
                groups: self.groups.clone(),
                ..settings
            },
            newest_level: FeatureLevel::NEWEST,
            mutants: Mutants::default(),
        }
    }

    /// Starts the recording, if one was requested. If its disk is full, the node starts without it.
    pub(crate) fn recorder(&self, config: &Config, boot: &Boot) -> Result<Option<Recorder>, StartError> {
        let Some(file) = self.record.as_deref() else { return Ok(None) };
        match Recorder::create(file, config, boot) {
            Ok(recorder) => Ok(Some(recorder)),
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => {
                warn!(file = %file.display(), "recording is disabled, because its disk is full");
                Ok(None)
            }
            Err(error) => Err(StartError::NoRecording { file: file.to_owned(), error }),
        }
    }
}

/// Resolves `HOST:PORT` to its first socket address. `flag` names the option in the error.
pub(crate) fn resolve(flag: &'static str, address: &str) -> Result<SocketAddr, StartError> {
    let unresolved = |error| StartError::Unresolved { flag, address: address.to_owned(), error };
    let mut found = address.to_socket_addrs().map_err(unresolved)?;
    found.next().ok_or_else(|| unresolved(std::io::Error::other("no address found")))
}
