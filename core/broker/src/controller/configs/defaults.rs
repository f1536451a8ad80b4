//! The defaults for topic configs that brokers supply, and the validation of those that can change at runtime.
//!
//! As in Kafka (KIP-226), a topic's own value comes first, then the dynamic config of the broker, the dynamic default
//! of the cluster, the broker's startup setting and the built-in default. Brokers can differ in these, because only a
//! partition's leader acts on topic configs, and it replicates its decisions. For the configs that delete records, the
//! [cluster's stored values](crate::controller::retention) take the place of the startup settings.

use std::collections::BTreeMap;

use super::dynamic::dynamic_config;
use super::values::trim;
use super::{ConfigError, DEFINITIONS, Definition, Overrides, RECORD_BYTES_MAX, changed, retention, truncated};
use crate::collections::CollectTree;
use crate::controller::command::Change;
use crate::kafka::batch::{Compression, Compressor};
use crate::level::FeatureLevel;

/// Where a config's value comes from. The discriminants are those of Kafka's `ConfigSource`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    Topic = 1,
    DynamicBroker = 2,
    DynamicDefault = 3,
    Startup = 4,
    Default = 5,
    Logger = 6,
    Group = 8,
}

/// The topic defaults of one broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicDefaults<'a> {
    /// The broker's dynamic configs, keyed by broker config name.
    pub(crate) broker: Option<&'a Overrides>,
    /// The cluster's dynamic defaults, keyed by broker config name.
    pub(crate) cluster: Option<&'a Overrides>,
    /// The broker's startup settings, keyed by topic config name.
    pub(crate) startup: &'a Overrides,
    /// The values that the cluster has adopted for retention and compaction, likewise keyed.
    pub(crate) stored: Option<&'a Overrides>,
    /// Whether the cluster has yet to adopt these values, and deletes nothing meanwhile.
    pub(crate) is_undecided: bool,
}

impl<'a> TopicDefaults<'a> {
    /// Returns the value of a topic config that applies unless a dynamic config overrides it.
    fn static_value(self, name: &str) -> Option<&'a String> {
        if let Some(stored) = self.stored
            && retention::NAMES.contains(&name)
        {
            return stored.get(name);
        }
        // A value that keeps less than the built-in one applies only if all brokers turn out to have such a value.
        let is_doubtful = |value: &str| {
            retention::NAMES.contains(&name)
                && retention::keeps_all(name, retention::built_in(name), value)
                && !retention::keeps_all(name, value, retention::built_in(name))
        };
        self.startup.get(name).filter(|value| !(self.is_undecided && is_doubtful(value)))
    }

    /// Returns whether the broker's startup setting for a topic config gives way to another value of the cluster.
    pub(crate) fn ignores_startup(self, config: &Definition) -> bool {
        let canonical = |value: &String| config.kind.canonical(value);
        self.static_value(config.name).map(canonical) != self.startup.get(config.name).map(canonical)
    }

    /// Returns the values that are set for a topic config, in order of precedence.
    pub(crate) fn values(self, name: &str, broker_name: &str) -> impl Iterator<Item = (&'a str, Source)> + use<'a> {
        let values = [
            (self.broker.and_then(|configs| configs.get(broker_name)), Source::DynamicBroker),
            (self.cluster.and_then(|configs| configs.get(broker_name)), Source::DynamicDefault),
            (self.static_value(name), Source::Startup),
        ];
        values.into_iter().filter_map(|(value, source)| Some((value?.as_str(), source)))
    }

    /// Returns the effective defaults, keyed by topic config name.
    pub(crate) fn merged(self) -> Overrides {
        let dynamic = self.cluster.into_iter().chain(self.broker).flat_map(by_topic_name);
        let names = self.startup.keys().chain(self.stored.into_iter().flat_map(Overrides::keys));
        let fixed = names.filter_map(|name| Some((name.clone(), self.static_value(name)?.clone())));
        fixed.chain(dynamic).collect_map()
    }

    /// Returns the value that is set for a topic, of a config whose broker config has the same name.
    fn value(self, topic: &'a Overrides, name: &str) -> Option<&'a str> {
        let value = topic.get(name).map(String::as_str).or_else(|| Some(self.values(name, name).next()?.0));
        value.map(|value| trim(value, FeatureLevel::NEWEST))
    }

    /// Returns the `max.decompressed.message.bytes` of a topic with these overrides, if it is set.
    pub(crate) fn record_bytes_max(self, topic: &'a Overrides) -> Option<u32> {
        self.value(topic, RECORD_BYTES_MAX)?.parse().ok()
    }

    /// Returns the codec and level of a topic with these overrides, or `None` for `compression.type=producer`.
    pub(crate) fn compressor(self, topic: &'a Overrides) -> Option<Compressor> {
        let value = |name: &str| self.value(topic, name);
        let (codec, level) = match value("compression.type")? {
            "uncompressed" => (Compression::None, None),
            "gzip" => (Compression::Gzip, value("compression.gzip.level")),
            "snappy" => (Compression::Snappy, None),
            "lz4" => (Compression::Lz4, value("compression.lz4.level")),
            "zstd" => (Compression::Zstd, value("compression.zstd.level")),
            _ => return None,
        };
        let compressor = Compressor::new(codec);
        Some(level.and_then(|level| compressor.with_level(level.parse().ok()?)).unwrap_or(compressor))
    }
}

/// Returns the topic config whose default the broker config `name` sets.
pub(in crate::controller) fn defaulted_by(name: &str) -> Option<&'static Definition> {
    DEFINITIONS.iter().find(|config| config.broker_name == Some(name))
}

fn by_topic_name(configs: &Overrides) -> Overrides {
    configs.iter().filter_map(|(name, value)| Some((defaulted_by(name)?.name.to_owned(), value.clone()))).collect_map()
}

/// Returns the dynamic broker configs that result from applying `changes` to `configs`. All are keyed by broker config
/// name. Deleting a config that is not set is no error, whatever its name.
///
/// # Errors
///
/// Returns a message for the client if a config cannot change at runtime, or if a value is invalid at `level`.
pub(crate) fn changed_defaults(
    configs: &Overrides,
    changes: &BTreeMap<String, Change>,
    level: FeatureLevel,
) -> Result<Overrides, String> {
    let other_config = |name: &str| dynamic_config(name).filter(|config| level >= config.level);
    let mut others = Overrides::new();
    let kept = configs.iter().map(|(name, value)| (name, Change::Set(value.clone())));
    for (name, change) in kept.chain(changes.iter().map(|(name, change)| (name, change.clone()))) {
        match other_config(name).map(|config| config.changed(&change)).transpose()? {
            Some(Some(value)) => drop(others.insert(name.clone(), value)),
            Some(None) | None => drop(others.remove(name)),
        }
    }
    let mut topic_changes = BTreeMap::new();
    for (name, change) in changes.iter().filter(|(name, _)| other_config(name).is_none()) {
        let Some(config) = defaulted_by(name).filter(|config| config.level() <= level) else {
            if *change == Change::Delete {
                continue;
            }
            return Err(not_dynamic(name, level));
        };
        let change = match change {
            Change::Set(value) if config.name == "retention.ms" => Change::Set(retention_default(value, level)?),
            change => change.clone(),
        };
        topic_changes.insert(config.name.to_owned(), change);
    }
    let configs = changed(&by_topic_name(configs), &topic_changes, level).map_err(with_broker_name)?;
    let set = DEFINITIONS.iter().filter_map(|config| Some((config.broker_name?, configs.get(config.name)?)));
    Ok(set.map(|(name, value)| (name.to_owned(), value.clone())).chain(others).collect_map())
}

/// Applies Kafka's rule for `log.retention.ms`: zero is invalid, and every negative value means no limit.
fn retention_default(value: &str, level: FeatureLevel) -> Result<String, String> {
    match trim(value, level).parse::<i64>() {
        Ok(0) => Err("Invalid value 0 for configuration log.retention.ms: Value must be -1 or at least 1".to_owned()),
        Ok(..0) => Ok("-1".to_owned()),
        Ok(_) | Err(_) => Ok(value.to_owned()),
    }
}

fn not_dynamic(name: &str, level: FeatureLevel) -> String {
    let hint = match super::definition_at(name, level).and_then(|config| config.broker_name) {
        Some(broker_name) => format!("It is a topic config; set {broker_name} instead."),
        None if name.contains("ssl.keystore.") || name.contains("ssl.truststore.") => {
            "Key stores and trust stores need no request: each broker reloads them within 10 seconds after their files \
             change. Another path or password needs a restart."
                .to_owned()
        }
        None if level >= FeatureLevel::SCALING => "To change it, restart the brokers.".to_owned(),
        None => "Only the defaults for topic configs, such as log.retention.ms, can change at runtime. For other \
                 settings, restart the brokers."
            .to_owned(),
    };
    format!("Cannot update {} dynamically. {hint}", truncated(name))
}

/// Formats an error about a topic config so that it names the broker config that the client sent.
fn with_broker_name(mut error: ConfigError) -> String {
    let broker_name = |name: &str| super::definition(name).and_then(|config| config.broker_name);
    match &mut error {
        ConfigError::Invalid { name, .. } => *name = broker_name(name).unwrap_or(name),
        ConfigError::NoList { name, .. } => *name = broker_name(name).unwrap_or(name).to_owned(),
        ConfigError::Unknown(_) | ConfigError::NoEffect { .. } | ConfigError::Conflict(_) => {}
    }
    error.to_string()
}
