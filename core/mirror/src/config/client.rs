//! The settings of a task's Kafka clients.
//!
//! As in MirrorMaker 2, the consumer of the source cluster has the settings under `source.cluster.`, `consumer.` and
//! `source.consumer.`, in increasing precedence. The other clients follow the same pattern.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{Config, IsolationLevel, OffsetSpec};
use tidelog_config::{Reader, value};
use tidelog_protocol::time::Duration;

use super::keys::{self, Kind};
use super::{INT_MAX, is};

const FETCH_BYTES_MAX: i64 = 64 << 20;

/// The purpose of a client. A client connects only when it is used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Role {
    Consumer,
    SourceAdmin,
    TargetAdmin,
    /// Writes or reads the offset syncs topic.
    OffsetSyncs,
    /// Has the worker's own settings, and identifies the cluster that the runtime writes to.
    Worker,
}

impl Role {
    pub(crate) const ALL: [Self; 5] =
        [Self::Consumer, Self::SourceAdmin, Self::TargetAdmin, Self::OffsetSyncs, Self::Worker];
}

pub(crate) struct ClientConfig {
    /// `source` or `target`.
    pub(crate) cluster: &'static str,
    /// An empty `bootstrap` or `client_id` stands for the worker's.
    pub(crate) config: Config,
    /// `None` stands for the worker's settings, which are never used with brokers that the connector names.
    pub(crate) security: Option<Vec<(String, String)>>,
}

pub(crate) struct ClientConfigs {
    /// In the order of [`Role::ALL`].
    pub(crate) by_role: Vec<ClientConfig>,
    /// The admin client of the cluster that has the offset syncs topic.
    pub(crate) offset_syncs_admin: Role,
    pub(crate) isolation: IsolationLevel,
    /// Where to start in a partition that has no stored offset.
    pub(crate) reset: OffsetSpec,
    /// The settings that have no effect on any client.
    pub(crate) unused: BTreeSet<String>,
}

impl ClientConfigs {
    pub(super) fn read(kind: Kind, settings: &Reader<'_>) -> Self {
        let is_in_source = is(settings, "offset-syncs.topic.location", "source", "target");
        let (location, offset_syncs_admin) =
            if is_in_source { ("source", Role::SourceAdmin) } else { ("target", Role::TargetAdmin) };
        let defined = keys::all();
        let unused = settings.iter().map(|(key, _)| key).filter(|key| {
            keys::PREFIXES.iter().any(|prefix| key.starts_with(prefix))
                && !key.starts_with("producer.override.")
                && defined.iter().all(|known| known.name != *key)
        });
        let mut all = Self {
            by_role: Vec::new(),
            offset_syncs_admin,
            isolation: IsolationLevel::ReadCommitted,
            reset: OffsetSpec::Earliest,
            unused: unused.map(str::to_owned).collect(),
        };
        let defaults = Config {
            client_id: String::new(),
            delivery_timeout: millis(settings, "admin.timeout.ms", 1),
            fetch_max_bytes: 8 << 20,
            batch_bytes: 256 << 10,
            // The task limits the offset syncs in flight.
            buffer_bytes: usize::MAX / 2,
            ..Config::new(Vec::new())
        };
        let offset_syncs = (location, if kind == Kind::Source { "producer" } else { "consumer" });
        for (cluster, client) in [("source", "consumer"), ("source", "admin"), ("target", "admin"), offset_syncs] {
            let client = all.read_client(settings, (cluster, client), defaults.clone());
            if cluster == "source" && kind != Kind::Heartbeat && client.config.bootstrap.is_empty() {
                let key = "source.cluster.bootstrap.servers";
                let hint = settings.misspelling_of(key).map(|other| format!("; is {other} a misspelling of {key}?"));
                settings.fail(key, format!("{key} is missing: add {key}=HOST:PORT{}", hint.unwrap_or_default()));
            }
            all.by_role.push(client);
        }
        all.by_role.push(ClientConfig { cluster: "target", config: defaults, security: None });
        all
    }

    fn read_client(
        &mut self,
        settings: &Reader<'_>,
        (cluster, client): (&'static str, &str),
        mut config: Config,
    ) -> ClientConfig {
        let mut security = Vec::new();
        for (name, (key, value)) in layered(settings, cluster, client) {
            let bytes = |min| settings.number(key, min..=INT_MAX).min(FETCH_BYTES_MAX) as i32;
            match name {
                "sasl.oauthbearer.token.endpoint.url" if value.starts_with("file:") => {
                    settings.reject(key, "must not name a file, whose content would be sent: use an https:// URL");
                }
                _ if ["security.protocol", "ssl.", "sasl.", "https."].iter().any(|it| name.starts_with(it)) => {
                    security.push((name.to_owned(), value.to_owned()));
                }
                _ if value.is_empty() => {}
                "bootstrap.servers" => config.bootstrap = addresses(settings, key),
                "client.id" if value.len() > 1_000 => {
                    settings.fail(key, format!("{key} is too long: use at most 1000 bytes"));
                }
                "client.id" => config.client_id = value.to_owned(),
                "request.timeout.ms" => config.request_timeout = millis(settings, key, 1),
                "retry.backoff.ms" => config.retry_backoff = millis(settings, key, 0),
                "metadata.max.age.ms" => config.metadata_max_age = millis(settings, key, 1),
                "fetch.max.wait.ms" => config.fetch_max_wait = millis(settings, key, 0),
                "fetch.min.bytes" => config.fetch_min_bytes = bytes(0),
                "fetch.max.bytes" => config.fetch_max_bytes = bytes(1),
                "max.partition.fetch.bytes" => config.fetch_partition_max_bytes = bytes(1),
                "isolation.level" if is(settings, key, "read_uncommitted", "read_committed") => {
                    self.isolation = IsolationLevel::ReadUncommitted;
                }
                "auto.offset.reset" if is(settings, key, "latest", "earliest") => self.reset = OffsetSpec::Latest,
                "isolation.level" | "auto.offset.reset" => {}
                "interceptor.classes" => settings
                    .fail(key, format!("{key} is not supported, because Java classes are not loaded: remove it")),
                _ => continue,
            }
            self.unused.remove(key);
        }
        let is_workers = config.bootstrap.is_empty() && security.is_empty();
        ClientConfig { cluster, config, security: (!is_workers).then_some(security) }
    }
}

/// Returns the key and the value of each setting of one client, by its name without a prefix.
fn layered<'a>(settings: &Reader<'a>, cluster: &str, client: &str) -> BTreeMap<&'a str, (&'a str, &'a str)> {
    let mut all = BTreeMap::new();
    for prefix in [format!("{cluster}.cluster."), format!("{client}."), format!("{cluster}.{client}.")] {
        let layer = settings.iter().filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?, (key, value))));
        // These decide which records are copied, so they apply only where MirrorMaker 2 applies them.
        let is_for_consumer = cluster == "source" && prefix.ends_with("consumer.");
        all.extend(layer.filter(|it| is_for_consumer || !["isolation.level", "auto.offset.reset"].contains(&it.0)));
    }
    all
}

/// Reads 0 as 1 ms, which avoids a busy loop.
fn millis(settings: &Reader<'_>, key: &str, min: i64) -> Duration {
    Duration::from_millis(settings.number(key, min..=INT_MAX).unsigned_abs().max(1))
}

/// Returns an entry for each item, so that an invalid list is not also reported as missing.
fn addresses(settings: &Reader<'_>, key: &str) -> Vec<(String, u16)> {
    let parse = |entry: &str| value::host_and_port(entry.rsplit("://").next()?);
    let entries: Vec<_> = settings.list(key).into_iter().map(parse).collect();
    if entries.contains(&None) {
        settings.reject(key, "is invalid: must be a list of HOST:PORT");
    }
    entries.into_iter().map(Option::unwrap_or_default).collect()
}
