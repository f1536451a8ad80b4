//! Settings for the tasks' Kafka clients: `producer.*` and `consumer.*` in the worker configuration, and
//! `producer.override.*` and `consumer.override.*` in a connector configuration (KIP-458).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use tidelog_config::Reader;
use tidelog_config::definition::nearest;

use super::credentials::{self, Credentials};
use super::worker_options::WorkerOptions;
use crate::client::{self, IsolationLevel, OffsetSpec};
use crate::kafka::batch::{Compression, Compressor};
use crate::time::Duration;

/// The supported numeric settings, with their minimum and maximum.
const NUMBERS: [(&str, u64, u64); 9] = [
    ("producer.batch.size", 1, 8 * 1024 * 1024),
    ("producer.linger.ms", 0, 60_000),
    ("producer.transaction.timeout.ms", 1_000, i32::MAX as u64),
    ("consumer.fetch.max.bytes", 1024, 64 * 1024 * 1024),
    ("consumer.fetch.max.wait.ms", 0, 20_000),
    ("consumer.fetch.min.bytes", 1, 64 * 1024 * 1024),
    ("consumer.max.partition.fetch.bytes", 1024, 64 * 1024 * 1024),
    ("consumer.max.poll.records", 1, 1_000_000),
    ("consumer.session.timeout.ms", 1_000, 1_800_000),
];
/// Where a sink starts in a partition that has no committed offset.
const RESET: &str = "consumer.auto.offset.reset";
/// Whether a sink reads the records of open and aborted transactions.
const ISOLATION: &str = "consumer.isolation.level";
/// The codec of produced batches.
const COMPRESSION: &str = "producer.compression.type";
/// Settings that cannot be changed. The listed values are accepted because they match the client's behaviour; others
/// are rejected.
const FIXED: [(&str, &[&str]); 2] = [("producer.acks", &["all", "-1"]), ("producer.enable.idempotence", &["true"])];

/// Producer and consumer settings that override the defaults of the tasks' Kafka clients.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Overrides {
    numbers: BTreeMap<&'static str, u64>,
    reset: Option<OffsetSpec>,
    isolation: Option<IsolationLevel>,
    compression: Option<Compression>,
    /// The codecs whose level is set, by codec name.
    levels: BTreeMap<&'static str, Compressor>,
    /// Empty for a worker, whose credentials only the host reads.
    pub(super) credentials: Credentials,
    /// The worker's other settings for all tasks. They are here because the public configuration structs cannot gain
    /// fields.
    pub(super) worker: WorkerOptions,
}

impl Overrides {
    /// Parses the settings that start with `producer.` or `consumer.` followed by `infix`. Also returns the keys that
    /// are not supported.
    pub(super) fn read(settings: &Reader<'_>, infix: &str) -> (Self, Vec<String>) {
        let (mut read, mut unknown) = (Self::default(), Vec::new());
        for (key, value) in settings.iter().filter(|(_, value)| !value.is_empty()) {
            let side = ["producer.", "consumer."].into_iter().find(|side| key.starts_with(side));
            let Some((side, rest)) = side.and_then(|side| Some((side, key[side.len()..].strip_prefix(infix)?))) else {
                continue;
            };
            let name = format!("{side}{rest}");
            if let Some((name, min, max)) = NUMBERS.iter().find(|(known, ..)| *known == name) {
                read.numbers.extend(settings.optional_number(key, *min..=*max).map(|number| (*name, number)));
            } else if name == RESET {
                let resets = [("earliest", OffsetSpec::Earliest), ("latest", OffsetSpec::Latest)];
                read.reset = settings.case_sensitive_choice(key, &resets);
            } else if name == ISOLATION {
                let why = "is invalid: must be read_uncommitted or read_committed";
                read.isolation =
                    settings.parse(key, |it| IsolationLevel::from_name(&it.to_ascii_lowercase()).ok_or(why));
            } else if name == COMPRESSION {
                let why = "is invalid: must be none, gzip, snappy, lz4 or zstd";
                read.compression = settings.parse(key, |codec| Compression::named(codec).ok_or(why));
            } else if let Some((compressor, levels)) = level_setting(&name) {
                let leveled = settings.optional_number(key, levels).and_then(|level| compressor.with_level(level));
                read.levels.extend(leveled.map(|leveled| (compressor.codec().name(), leveled)));
            } else if let Some((_, allowed)) = FIXED.iter().find(|(known, _)| *known == name) {
                if !allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(value)) {
                    settings.reject(key, &format!("is not supported: the only supported value is {}", allowed[0]));
                }
            } else if credentials::names().all(|known| known != rest) {
                unknown.push(key.to_owned());
            }
        }
        (read, unknown)
    }

    /// Parses the overrides of a connector. Also returns a warning about credentials that it does not use.
    pub(super) fn of_connector(settings: &Reader<'_>, is_sink: bool, worker: &Self) -> (Self, Option<String>) {
        let (overrides, unrecognized) = Self::read(settings, "override.");
        for key in unrecognized.iter().take_while(|_| !settings.is_full()) {
            settings.fail(key, Self::unsupported(key));
        }
        let (credentials, warning) = credentials::read(settings, is_sink, &worker.worker.protocols);
        (Self { credentials, ..overrides }, warning)
    }

    /// Returns the supported keys, with `infix` after `producer.` or `consumer.`.
    pub(super) fn keys(infix: &str) -> Vec<String> {
        let levels = Compression::ALL.map(|codec| format!("producer.compression.{}.level", codec.name()));
        let levels = levels.iter().map(String::as_str).filter(|name| level_setting(name).is_some());
        let names = NUMBERS.map(|(name, ..)| name).into_iter().chain(FIXED.map(|(name, _)| name));
        let names = names.chain([RESET, ISOLATION, COMPRESSION]).chain(levels);
        let logins =
            credentials::names().flat_map(|name| ["producer", "consumer"].map(|it| format!("{it}.{infix}{name}")));
        names.map(|name| name.replacen('.', &format!(".{infix}"), 1)).chain(logins).collect()
    }

    /// Returns the error for an override that a connector cannot have.
    fn unsupported(key: &str) -> String {
        let known = Self::keys("override.");
        match nearest(key, &known.iter().map(String::as_str).collect::<Vec<_>>()) {
            Some(suggestion) => format!("{key} is unknown; did you mean {suggestion}?"),
            None if key.split_once(".override.").is_some_and(|(_, name)| credentials::is_reserved(name)) => {
                format!("{key} is not allowed: a connector may override only credentials, so set it for the worker")
            }
            None => format!("{key} is not supported yet: remove it"),
        }
    }

    /// Fills in unset values from `defaults`.
    pub(super) fn or(mut self, defaults: &Self) -> Self {
        defaults.numbers.iter().for_each(|(name, number)| {
            self.numbers.entry(name).or_insert(*number);
        });
        self.worker = defaults.worker.clone();
        self.reset = self.reset.or(defaults.reset);
        self.isolation = self.isolation.or(defaults.isolation);
        self.compression = self.compression.or(defaults.compression);
        self.levels = defaults.levels.clone().into_iter().chain(self.levels).collect();
        self
    }

    fn set<T: TryFrom<u64>>(&self, name: &str, to: &mut T) {
        let number = self.numbers.get(name).and_then(|number| T::try_from(*number).ok());
        number.into_iter().for_each(|number| *to = number);
    }

    fn millis(&self, name: &str, to: &mut Duration) {
        self.numbers.get(name).into_iter().for_each(|millis| *to = Duration::from_millis(*millis));
    }

    /// Applies the overrides to a client configuration.
    pub(super) fn apply(&self, client: &mut client::Config) {
        client.allow_auto_topic_creation |= !self.worker.creates_topics;
        self.set("producer.batch.size", &mut client.batch_bytes);
        self.millis("producer.linger.ms", &mut client.linger);
        self.set("consumer.fetch.max.bytes", &mut client.fetch_max_bytes);
        self.millis("consumer.fetch.max.wait.ms", &mut client.fetch_max_wait);
        self.set("consumer.fetch.min.bytes", &mut client.fetch_min_bytes);
        self.set("consumer.max.partition.fetch.bytes", &mut client.fetch_partition_max_bytes);
    }

    /// Returns the codec and level for produced batches.
    pub(super) fn compressor(&self) -> Compressor {
        let codec = self.compression.unwrap_or(Compression::None);
        self.levels.get(codec.name()).copied().unwrap_or(Compressor::new(codec))
    }

    /// Returns the timeout of an exactly-once source's transactions.
    pub(super) fn transaction_timeout(&self) -> Duration {
        let mut timeout = Duration::from_secs(60);
        self.millis("producer.transaction.timeout.ms", &mut timeout);
        timeout
    }

    pub(super) fn isolation_level(&self) -> IsolationLevel {
        self.isolation.unwrap_or_default()
    }

    /// Applies the overrides to a consumer group configuration.
    pub(super) fn apply_to_group(&self, group: &mut client::GroupConfig) {
        self.millis("consumer.session.timeout.ms", &mut group.session);
        group.heartbeat = group.heartbeat.min(Duration(group.session.0 / 3));
        self.reset.into_iter().for_each(|reset| group.reset = reset);
    }

    /// Returns the maximum number of records per `Put`: the connector's limit, or `max.poll.records` if that is lower.
    pub(super) fn max_put_records(&self, connector_max: usize) -> usize {
        let mut limit = connector_max;
        self.set("consumer.max.poll.records", &mut limit);
        limit.min(connector_max)
    }
}

/// Returns the codec whose level `name` sets, such as zstd for `producer.compression.zstd.level`, and its valid levels.
fn level_setting(name: &str) -> Option<(Compressor, RangeInclusive<i32>)> {
    let codec = name.strip_prefix("producer.compression.")?.strip_suffix(".level")?;
    let compressor = Compressor::new(Compression::named(codec)?);
    Some((compressor, compressor.levels()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(worker: &str, connector: &str) -> Overrides {
        let read = |text, infix| Overrides::read(&crate::Settings::read(text).expect("properties").reader(), infix).0;
        read(connector, "override.").or(&read(worker, ""))
    }

    fn compression(worker: &str, connector: &str) -> (Compression, i32) {
        let compressor = merged(worker, connector).compressor();
        (compressor.codec(), compressor.level())
    }

    #[test]
    fn connector_overrides_the_isolation_level_of_the_worker() {
        let worker = "consumer.isolation.level=read_committed";
        assert_eq!(merged(worker, "name=a").isolation_level(), IsolationLevel::ReadCommitted);
        let connector = "consumer.override.isolation.level=read_uncommitted";
        assert_eq!(merged(worker, connector).isolation_level(), IsolationLevel::ReadUncommitted);
    }

    #[test]
    fn connector_overrides_the_codec_and_the_level_separately() {
        let worker =
            "producer.compression.type=gzip\nproducer.compression.gzip.level=1\nproducer.compression.zstd.level=-5";
        assert_eq!(compression("producer.linger.ms=1", "name=a"), (Compression::None, 0));
        assert_eq!(compression(worker, "name=a"), (Compression::Gzip, 1));
        assert_eq!(compression(worker, "producer.override.compression.gzip.level=9"), (Compression::Gzip, 9));
        assert_eq!(compression(worker, "producer.override.compression.type=ZSTD"), (Compression::Zstd, -5));
        assert_eq!(compression(worker, "producer.override.compression.type=lz4"), (Compression::Lz4, 9));
    }
}
