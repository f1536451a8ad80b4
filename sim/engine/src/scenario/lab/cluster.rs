//! The tables `[cluster]` and `[topic.NAME]`.

use tidelog_broker::broker::{
    Bounded, GroupProtocolSettings, GroupSettings, MemberSettings, MigrationPolicy, Settings, TransactionSettings,
};
use tidelog_broker::controller::configs::{self, DEFINITIONS, Overrides, TopicConfig};
use tidelog_broker::object_store::StoreSettings;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use super::error::{Invalid, LabError, suggestion};
use super::policies;
use super::section::Section;
use super::values::{self, INT_MAX};
use crate::random::distribution::Latency;
use crate::scenario::{SECOND, TieringSpec};

/// The most brokers. All found the cluster, and a real node accepts no more founders.
pub(super) const BROKERS_MAX: u32 = 16;
const _: () = assert!(BROKERS_MAX <= crate::network::CLIENTS, "every broker needs an endpoint");
/// The most partitions of all topics.
pub(super) const PARTITIONS_MAX: u32 = 1_000;
/// Simulated disks are in memory, so journal files are smaller than a node's.
const JOURNAL_FILE_BYTES: u64 = 4 << 20;
/// The partitions of each internal topic. A node's 50 would take most of a run's time.
const INTERNAL_PARTITIONS: i32 = 3;
/// A node's default for `journal.bulk.min.batch.bytes`.
const BULK_BATCH_BYTES_MIN: u64 = 128 * 1024;

pub(super) const NEEDS_STORE: &str =
    "needs an object store; set `remote.log.storage.system.enable = true` in [cluster.config]";

/// The brokers, their network and their disks.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) brokers: u32,
    pub(crate) network_latency: Latency,
    pub(crate) client_latency: Latency,
    /// The latency between two racks whose tables state none.
    pub(super) rack_latency: Option<Latency>,
    /// The bytes per second that each broker can send, and receive.
    pub(crate) bandwidth: Option<u64>,
    /// The same for each direction between two racks whose tables state none.
    pub(super) rack_bandwidth: Option<u64>,
    /// The time that the full buffer of such a link takes to drain.
    pub(crate) network_buffer: u64,
    pub(crate) disk_sync: Latency,
    /// The shortest and the longest duration of a request to the object store.
    store_latency: (u64, u64),
    pub(crate) auto_create: bool,
    pub(crate) settings: Settings,
}

/// A topic that exists before time starts.
#[derive(Clone, Debug)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    pub(crate) replication: u32,
    pub(crate) overrides: Overrides,
    /// The configs that result from the overrides and the brokers' defaults.
    pub(crate) config: TopicConfig,
    pub(super) is_compacted: bool,
}

/// Returns a node's settings, with the files of a simulated disk.
pub(crate) fn node_settings() -> Settings {
    Settings {
        journal_file_bytes: JOURNAL_FILE_BYTES,
        journal_file_bytes_first: JOURNAL_FILE_BYTES / 4,
        journal_rest_bytes: 2 * JOURNAL_FILE_BYTES,
        sector_bytes: Settings::simulation().sector_bytes,
        ..Settings::node()
    }
}

impl Cluster {
    pub(super) fn read(section: &mut Section<'_>) -> Result<Self, LabError> {
        let mut settings = node_settings();
        let brokers = section.or("brokers", 3, |text| values::integer(text, 1, BROKERS_MAX.into()))?;
        let ticks = u64::from(settings.election_ticks_min);
        let default = values::show_duration(settings.tick.0 * ticks);
        let timeout = section.or("election_timeout", default, |text| values::duration(text, 10_000, 30 * SECOND))?;
        settings.tick = Duration::from_micros(timeout / ticks);
        let network = section.peek("network_latency").and_then(|item| item.scalar()).unwrap_or("200us..1ms");
        let mut cluster = Self {
            brokers,
            network_latency: section.or("network_latency", network, values::latency)?,
            client_latency: section.or("client_latency", network, values::latency)?,
            rack_latency: section.optional("rack_latency", values::latency)?,
            bandwidth: section.optional("bandwidth", values::bandwidth)?,
            rack_bandwidth: section.optional("rack_bandwidth", values::bandwidth)?,
            network_buffer: section.or("network_buffer", "30ms", |text| values::duration(text, 1_000, 10 * SECOND))?,
            disk_sync: section.or("disk_sync", "1ms..3ms", values::latency)?,
            store_latency: section.or("store_latency", "20ms..60ms", |text| values::range(text, 10 * SECOND))?,
            auto_create: true,
            settings,
        };
        cluster.settings.placer = section.or("placement", "default", policies::placement)?;
        section.table("config", |config| cluster.read_config(config))?;
        Ok(cluster)
    }

    /// Returns the object store, if the brokers have one. It has no faults of its own.
    pub(super) fn tiering(&self) -> Option<TieringSpec> {
        let settings = self.settings.store?;
        Some(TieringSpec {
            block_bytes: settings.block_bytes,
            chunk_blocks: settings.chunk_blocks,
            cache_bytes: settings.cache_bytes,
            copy_rate: settings.copy_bytes_per_second.unwrap_or(0),
            fetch_rate: settings.fetch_bytes_per_second.unwrap_or(0),
            latency_min: self.store_latency.0,
            latency_max: self.store_latency.1,
            ..TieringSpec::default()
        })
    }

    /// Reads the broker settings that have an effect in a simulation.
    fn read_config(&mut self, config: &mut Section<'_>) -> Result<(), LabError> {
        let Self { brokers, settings, .. } = self;
        config.millis("broker.session.timeout.ms", &mut settings.broker_session_timeout, 1)?;
        config.millis("replica.lag.time.max.ms", &mut settings.replica_lag_time_max, 1)?;
        let bulk_bytes = settings.bulk_batch_bytes_min.insert(BULK_BATCH_BYTES_MIN);
        config.number("journal.bulk.min.batch.bytes", bulk_bytes, 0, INT_MAX)?;
        let busy_bytes = settings.bulk_busy_batch_bytes_min.insert(Settings::BULK_BUSY_BATCH_BYTES_MIN);
        config.number("journal.bulk.min.busy.batch.bytes", busy_bytes, 0, INT_MAX)?;
        self.auto_create = config.or("auto.create.topics.enable", true, values::flag)?;
        config.number("num.partitions", &mut settings.defaults.partitions, 1, PARTITIONS_MAX.into())?;
        config.number("default.replication.factor", &mut settings.defaults.replication_factor, 1, i16::MAX.into())?;
        config.millis("log.retention.check.interval.ms", &mut settings.retention_look_every, 1)?;
        settings.store = read_store(config)?;
        read_groups(config, &mut settings.groups, *brokers)?;
        read_group_protocols(config, &mut settings.group_protocols)?;
        config.number("offsets.topic.segment.bytes", &mut settings.offsets_segment_bytes, 1, INT_MAX)?;
        read_transactions(config, &mut settings.transactions, *brokers)?;
        for definition in DEFINITIONS {
            let Some(key) = definition.broker_name else { continue };
            if let Some(value) = config.optional(key, |text| topic_config(definition.name, text))? {
                settings.topics.insert(definition.name.to_owned(), value);
            }
        }
        configs::validate_all(&settings.topics, FeatureLevel::NEWEST)
            .map_err(|error| config.error("", format_args!("is invalid: {error}")))
    }
}

fn read_store(config: &mut Section<'_>) -> Result<Option<StoreSettings>, LabError> {
    let mut store = StoreSettings::default();
    let is_enabled = config.or("remote.log.storage.system.enable", false, values::flag)?;
    config.number("tidelog.remote.cache.bytes", &mut store.cache_bytes, 1, i64::MAX)?;
    let rate = |text: &str| values::integer(text, 1, i64::MAX);
    store.copy_bytes_per_second = config.optional("remote.log.manager.copy.max.bytes.per.second", rate)?;
    store.fetch_bytes_per_second = config.optional("remote.log.manager.fetch.max.bytes.per.second", rate)?;
    Ok(is_enabled.then_some(store))
}

fn read_groups(config: &mut Section<'_>, groups: &mut GroupSettings, brokers: u32) -> Result<(), LabError> {
    let delay = groups.initial_delay.insert(Duration::from_millis(if brokers > 1 { 500 } else { 0 }));
    config.millis("group.initial.rebalance.delay.ms", delay, 0)?;
    config.millis("group.min.session.timeout.ms", &mut groups.session_min, 0)?;
    config.millis("group.max.session.timeout.ms", &mut groups.session_max, 0)?;
    config.number("group.max.size", &mut groups.size_max, 1, INT_MAX)?;
    groups.offsets_partitions = INTERNAL_PARTITIONS;
    config.number("offsets.topic.num.partitions", &mut groups.offsets_partitions, 1, PARTITIONS_MAX.into())?;
    groups.offsets_replicas = brokers.min(3) as u16;
    config.number("offsets.topic.replication.factor", &mut groups.offsets_replicas, 1, brokers.into())?;
    let mut minutes = groups.offsets_retention.as_millis() / 60_000;
    config.number("offsets.retention.minutes", &mut minutes, 1, INT_MAX)?;
    groups.offsets_retention = Duration::from_secs(minutes * 60);
    config.millis("offsets.retention.check.interval.ms", &mut groups.offsets_look_every, 1)?;
    config.number("offset.metadata.max.bytes", &mut groups.metadata_bytes_max, 0, INT_MAX)
}

/// Reads the settings of consumer groups (KIP-848) and share groups. Their bounds follow the values.
fn read_group_protocols(config: &mut Section<'_>, groups: &mut GroupProtocolSettings) -> Result<(), LabError> {
    let GroupProtocolSettings { consumer, share, .. } = groups;
    read_members(config, "group.consumer", &mut consumer.members)?;
    consumer.migration_policy =
        config.or("group.consumer.migration.policy", consumer.migration_policy.name(), |text| {
            MigrationPolicy::from_name(text)
                .ok_or(Invalid("expected bidirectional, upgrade, downgrade or disabled".into()))
        })?;
    read_members(config, "group.share", &mut share.members)?;
    read_bounded(config, "group.share.record.lock.duration.ms", &mut share.record_lock_duration_ms, (1_000, 60_000))?;
    read_bounded(config, "group.share.delivery.count.limit", &mut share.delivery_count_limit, (2, 10))?;
    read_bounded(config, "group.share.partition.max.record.locks", &mut share.record_locks_max, (100, 10_000))
}

fn read_members(config: &mut Section<'_>, prefix: &str, members: &mut MemberSettings) -> Result<(), LabError> {
    let [session, heartbeat, assignment] =
        ["session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms"].map(|key| format!("{prefix}.{key}"));
    read_bounded(config, &session, &mut members.session_timeout_ms, (1, INT_MAX))?;
    read_bounded(config, &heartbeat, &mut members.heartbeat_interval_ms, (1, INT_MAX))?;
    if members.heartbeat_interval_ms.default >= members.session_timeout_ms.default {
        return Err(config.error(&session, format_args!("must be above `{heartbeat}`")));
    }
    read_bounded(config, &assignment, &mut members.assignment_interval_ms, (0, INT_MAX))
}

fn read_bounded(config: &mut Section<'_>, key: &str, it: &mut Bounded, (min, max): (i64, i64)) -> Result<(), LabError> {
    config.number(key, &mut it.default, min, max)?;
    *it = Bounded::new(it.default, it.min.min(it.default), it.max.max(it.default));
    Ok(())
}

fn read_transactions(config: &mut Section<'_>, it: &mut TransactionSettings, brokers: u32) -> Result<(), LabError> {
    config.millis("transaction.max.timeout.ms", &mut it.timeout_max, 1)?;
    config.millis("transactional.id.expiration.ms", &mut it.id_expiration, 1)?;
    it.log_partitions = INTERNAL_PARTITIONS;
    config.number("transaction.state.log.num.partitions", &mut it.log_partitions, 1, PARTITIONS_MAX.into())?;
    it.log_replicas = brokers.min(3) as u16;
    config.number("transaction.state.log.replication.factor", &mut it.log_replicas, 1, brokers.into())?;
    config.number("transaction.state.log.segment.bytes", &mut it.log_segment_bytes, 1, INT_MAX)
}

fn topic_config(name: &str, value: &str) -> Result<String, Invalid> {
    configs::validate(name, value, FeatureLevel::NEWEST).map_err(|error| match error {
        configs::ConfigError::Invalid { why, .. } => Invalid(why),
        other => Invalid(other.to_string()),
    })?;
    Ok(value.to_owned())
}

impl Topic {
    pub(super) fn read(name: &str, section: &mut Section<'_>, cluster: &Cluster) -> Result<Self, LabError> {
        if name.starts_with("__") {
            return Err(section.error("", "has a name that starts with `__`, which is reserved for internal topics"));
        }
        let defaults = &cluster.settings.defaults;
        let partitions =
            section.or("partitions", defaults.partitions, |text| values::integer(text, 1, PARTITIONS_MAX.into()))?;
        let brokers = cluster.brokers;
        let replication = section.or("replication", brokers.min(defaults.replication_factor as u32), |text| {
            let number = if text == "all" { Ok(brokers) } else { values::integer(text, 1, brokers.into()) };
            number.map_err(|_| Invalid(format!("expected \"all\", or 1 to {brokers}, the number of brokers")))
        })?;
        let overrides = section.table("config", |config| {
            let mut overrides = Overrides::new();
            for definition in DEFINITIONS {
                let name = definition.name;
                match config.optional(name, |text| topic_config(name, text))? {
                    Some(value) => drop(overrides.insert(name.to_owned(), value)),
                    None => {
                        let inherited = cluster.settings.topics.get(name).map(String::as_str);
                        config.note(name, inherited.unwrap_or(definition.default_at(FeatureLevel::NEWEST)));
                    }
                }
            }
            configs::validate_all(&overrides, FeatureLevel::NEWEST)
                .map_err(|error| config.error("", format_args!("is invalid: {error}")))?;
            Ok(overrides)
        })?;
        let is_tiered = overrides.get("remote.storage.enable").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if is_tiered && cluster.settings.store.is_none() {
            return Err(section.error("config", NEEDS_STORE));
        }
        let config = TopicConfig::of(&overrides, &cluster.settings.topics);
        let policy = overrides.get("cleanup.policy").or(cluster.settings.topics.get("cleanup.policy"));
        let is_compacted = policy.is_some_and(|policy| policy.contains("compact"));
        Ok(Self { name: name.to_owned(), partitions, replication, overrides, config, is_compacted })
    }
}

/// Returns the position of the topic with this name.
pub(super) fn find_topic(name: &str, topics: &[Topic]) -> Result<usize, Invalid> {
    topics.iter().position(|topic| topic.name == name).ok_or_else(|| {
        let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
        Invalid(format!("unknown topic; {}", suggestion(name, &names)))
    })
}

/// Parses a name such as `orders-0`. `prefix` precedes it in the example of an error message.
pub(super) fn parse_partition(name: &str, prefix: &str, topics: &[Topic]) -> Result<(String, i32), Invalid> {
    let expected = || Invalid(format!("expected a topic and a partition, such as `{prefix}orders-0`"));
    let (topic, index) = name.rsplit_once('-').ok_or_else(expected)?;
    let topic = &topics[find_topic(topic, topics)?];
    let index = values::integer(index, 0, i64::from(topic.partitions) - 1)
        .map_err(|_| Invalid(format!("the partitions of {} are 0 to {}", topic.name, topic.partitions - 1)))?;
    Ok((topic.name.clone(), index))
}
