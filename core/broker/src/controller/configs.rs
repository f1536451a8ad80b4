//! Topic configs: Kafka's names and types, their validation, and their effect in tidelog.
//!
//! Every topic config of Kafka 4.x is defined, in one of three classes:
//!
//! - [`Support::Effective`] configs work as in Kafka.
//! - [`Support::Given`] configs are accepted and ignored, because ignoring them is harmless.
//! - [`Support::Fixed`] configs belong to unsupported features. Only the default is accepted, so a client gets an error
//!   instead of a setting that silently does nothing.
//!
//! Validation depends on the cluster's feature level, so that brokers of different versions agree on the result of a
//! command.
//!
//! Group and client configs are not defined. Broker configs appear only as the source of topic defaults.

use std::collections::BTreeMap;

use super::CONFIG_VALUE_BYTES_MAX;
use super::command::Change;
use crate::level::{FeatureLevel, UPGRADE_HINT};

/// The type of a config's value, as Kafka names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigType {
    /// `true` or `false`.
    Boolean,
    /// A string.
    String,
    /// A 32-bit integer.
    Int,
    /// A 64-bit integer.
    Long,
    /// A decimal number.
    Double,
    /// A comma-separated list of strings.
    List,
}

impl ConfigType {
    /// Returns the type's code in DescribeConfigs responses (KIP-569).
    pub const fn code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
        }
    }
}

/// The values that Kafka allows for a config.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rule {
    /// `true` or `false`, ignoring case.
    Boolean,
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// A 32-bit integer with this minimum.
    Int(i32),
    /// A 32-bit integer in this inclusive range.
    IntBetween(i32, i32),
    /// A 64-bit integer with this minimum.
    Long(i64),
    /// A decimal fraction from 0 to 1.
    Fraction,
    /// A list whose items are among these strings.
    ListOf(&'static [&'static str]),
    /// A list of arbitrary strings.
    List,
}

/// How tidelog supports a config.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Support {
    /// The config takes effect as in Kafka.
    Effective,
    /// Any valid value is accepted and ignored. tidelog already gives the guarantee, or clients cannot observe the
    /// difference.
    Given,
    /// The feature is not supported. Only the default, which describes tidelog's behaviour, is accepted.
    Fixed,
}

#[doc(hidden)]
pub use Support as Standing;

/// The definition of a topic config.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Definition {
    /// The config name.
    pub name: &'static str,
    /// The type of its value.
    pub kind: ConfigType,
    rule: Rule,
    /// The default value.
    pub default: &'static str,
    /// How tidelog supports the config.
    pub standing: Support,
    /// The broker config that Kafka takes the default from; DescribeConfigs lists it as a synonym.
    pub broker_name: Option<&'static str>,
    /// The one-line description returned by DescribeConfigs.
    pub doc: &'static str,
}

/// The default of `max.message.bytes`.
pub const MAX_MESSAGE_BYTES_DEFAULT: i32 = 1_048_588;
/// The default of `segment.bytes`.
pub const SEGMENT_BYTES_DEFAULT: i32 = 1_073_741_824;
/// The default of `message.timestamp.after.max.ms`: an hour (KIP-937, KIP-1030).
pub const TIMESTAMP_AFTER_MAX_MS_DEFAULT: i64 = 3_600_000;
const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1_000;
/// The minimum of `segment.bytes` (KIP-1030).
pub const SEGMENT_BYTES_MIN: i32 = 1_048_576;

const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];
const COMPRESSION_TYPES: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const FOREVER: &str = "9223372036854775807";
/// Seven days, in milliseconds.
const WEEK: &str = "604800000";

/// The configs that cannot be changed below [`FeatureLevel::RETENTION`], with their fixed values at those levels.
const FIXED_BEFORE_RETENTION: &[(&str, &str)] = &[
    ("cleanup.policy", "delete"),
    ("compression.gzip.level", "-1"),
    ("compression.lz4.level", "9"),
    ("compression.zstd.level", "3"),
    ("delete.retention.ms", "86400000"),
    ("file.delete.delay.ms", "60000"),
    ("index.interval.bytes", "4096"),
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.compaction.lag.ms", FOREVER),
    ("min.cleanable.dirty.ratio", "0.5"),
    ("min.compaction.lag.ms", "0"),
    ("preallocate", "true"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    ("segment.index.bytes", "10485760"),
    ("segment.jitter.ms", "0"),
    ("segment.ms", FOREVER),
];

impl Definition {
    /// Returns the only value accepted at `level`, if the config is fixed at that level.
    fn only(&self, level: FeatureLevel) -> Option<&'static str> {
        let legacy =
            FIXED_BEFORE_RETENTION.iter().find(|(name, _)| *name == self.name && level < FeatureLevel::RETENTION);
        legacy.map(|(_, value)| *value).or((self.standing == Support::Fixed).then_some(self.default))
    }

    /// Returns the value at `level` when neither the topic nor the broker overrides it.
    pub fn default_at(&self, level: FeatureLevel) -> &'static str {
        self.only(level).unwrap_or(self.default)
    }
}

macro_rules! definitions {
    ($($name:literal, $kind:ident, $rule:expr, $default:expr, $standing:ident, $broker:expr, $doc:literal;)*) => {
        /// Every topic config, ascending by name.
        pub const DEFINITIONS: &[Definition] = &[$(Definition {
            name: $name,
            kind: ConfigType::$kind,
            rule: $rule,
            default: $default,
            standing: Support::$standing,
            broker_name: $broker,
            doc: $doc,
        }),*];
    };
}

definitions! {
    "cleanup.policy", List, Rule::ListOf(&["compact", "delete"]), "delete", Effective, Some("log.cleanup.policy"),
        "The retention policy for old records. The delete policy discards old segments when the retention.ms \
             or retention.bytes limit is reached. The compact policy retains the latest record for each key. Both \
             may be listed, separated by a comma.";
    "compression.gzip.level", Int, Rule::IntBetween(-1, 9), "-1", Given, Some("compression.gzip.level"),
        "The compression level to use if compression.type is gzip. Ignored, because tidelog never \
             recompresses batches.";
    "compression.lz4.level", Int, Rule::IntBetween(1, 17), "9", Given, Some("compression.lz4.level"),
        "The compression level to use if compression.type is lz4. Ignored, because tidelog never recompresses \
             batches.";
    "compression.type", String, Rule::OneOf(COMPRESSION_TYPES), "producer", Fixed, Some("compression.type"),
        "The compression codec of stored batches. Only the value producer is supported, which retains the \
             codec chosen by the producer.";
    "compression.zstd.level", Int, Rule::IntBetween(-131_072, 22), "3", Given, Some("compression.zstd.level"),
        "The compression level to use if compression.type is zstd. Ignored, because tidelog never \
             recompresses batches.";
    "delete.retention.ms", Long, Rule::Long(0), "86400000", Effective, Some("log.cleaner.delete.retention.ms"),
        "The minimum time, in milliseconds, to retain tombstones in a compacted topic. The time starts when \
             all replicas have removed the records that the tombstone deletes.";
    "file.delete.delay.ms", Long, Rule::Long(0), "60000", Given, Some("log.segment.delete.delay.ms"),
        "The time, in milliseconds, to wait before deleting a file from the file system. Ignored, because \
             tidelog deletes a file as soon as it is no longer in use.";
    "flush.messages", Long, Rule::Long(1), FOREVER, Given, Some("log.flush.interval.messages"),
        "The number of records after which the log is synced to disk. Ignored, because tidelog always syncs \
             records before acknowledging them.";
    "flush.ms", Long, Rule::Long(0), FOREVER, Given, None,
        "The time, in milliseconds, after which the log is synced to disk. Ignored, because tidelog always \
             syncs records before acknowledging them.";
    "follower.replication.throttled.replicas", List, Rule::List, "", Fixed, None,
        "The replicas for which replication is throttled on the follower side. Replication throttling is not \
             supported.";
    "index.interval.bytes", Int, Rule::Int(0), "4096", Given, Some("log.index.interval.bytes"),
        "The number of bytes between entries of the offset index. Ignored, because tidelog uses one interval \
             for all topics.";
    "leader.replication.throttled.replicas", List, Rule::List, "", Fixed, None,
        "The replicas for which replication is throttled on the leader side. Replication throttling is not \
             supported.";
    "local.retention.bytes", Long, Rule::Long(-2), "-2", Given, Some("log.local.retention.bytes"),
        "The maximum size of a partition on local disk when tiered storage is enabled. Ignored, because \
             tiered storage is not supported.";
    "local.retention.ms", Long, Rule::Long(-2), "-2", Given, Some("log.local.retention.ms"),
        "The time, in milliseconds, to keep records on local disk when tiered storage is enabled. Ignored, \
             because tiered storage is not supported.";
    "max.compaction.lag.ms", Long, Rule::Long(1), FOREVER, Effective, Some("log.cleaner.max.compaction.lag.ms"),
        "The maximum time, in milliseconds, that a closed segment stays uncompacted, measured from its last \
             append. After this time the log is compacted regardless of min.cleanable.dirty.ratio.";
    "max.message.bytes", Int, Rule::Int(0), "1048588", Effective, Some("message.max.bytes"),
        "The largest record batch that a producer may send, in bytes, after compression.";
    "message.timestamp.after.max.ms", Long, Rule::Long(0), "3600000", Effective, Some("log.message.timestamp.after.max.ms"),
        "The maximum time, in milliseconds, by which a record's timestamp may be later than the leader's \
             clock. Records that exceed it are rejected. Does not apply if message.timestamp.type is \
             LogAppendTime.";
    "message.timestamp.before.max.ms", Long, Rule::Long(0), FOREVER, Effective, Some("log.message.timestamp.before.max.ms"),
        "The maximum time, in milliseconds, by which a record's timestamp may be earlier than the leader's \
             clock. Records that exceed it are rejected. Does not apply if message.timestamp.type is \
             LogAppendTime.";
    "message.timestamp.type", String, Rule::OneOf(TIMESTAMP_TYPES), "CreateTime", Effective, Some("log.message.timestamp.type"),
        "The source of record timestamps. CreateTime keeps the timestamp set by the producer. LogAppendTime \
             replaces it with the time at which the leader appends the record.";
    "min.cleanable.dirty.ratio", Double, Rule::Fraction, "0.5", Effective, Some("log.cleaner.min.cleanable.ratio"),
        "The fraction of a log's bytes that must be uncompacted before the log is compacted again. A higher \
             ratio means less frequent compaction and more disk usage.";
    "min.compaction.lag.ms", Long, Rule::Long(0), "0", Effective, Some("log.cleaner.min.compaction.lag.ms"),
        "The minimum time, in milliseconds, that a record stays uncompacted after it is appended.";
    "min.insync.replicas", Int, Rule::Int(1), "1", Effective, Some("min.insync.replicas"),
        "The minimum number of replicas that must store a batch before a produce request with acks=all \
             succeeds. A majority of the replicas is always required, even if this value is lower.";
    "preallocate", Boolean, Rule::Boolean, "true", Given, Some("log.preallocate"),
        "Whether to allocate disk space for a segment before writing to it. Ignored, because tidelog always \
             allocates space ahead of writes.";
    "remote.log.copy.disable", Boolean, Rule::Boolean, "false", Fixed, None,
        "Whether to stop copying segments to tiered storage. Tiered storage is not supported.";
    "remote.log.delete.on.disable", Boolean, Rule::Boolean, "false", Fixed, None,
        "Whether to delete remote data when tiered storage is disabled. Tiered storage is not supported.";
    "remote.storage.enable", Boolean, Rule::Boolean, "false", Fixed, None,
        "Whether to enable tiered storage for the topic. Tiered storage is not supported.";
    "retention.bytes", Long, Rule::Long(i64::MIN), "-1", Effective, Some("log.retention.bytes"),
        "The size, in bytes, above which a partition's oldest segments are deleted under the delete policy. \
             Only whole segments are deleted, so a partition can exceed this size by up to one segment. A value of \
             -1 means no size limit.";
    "retention.ms", Long, Rule::Long(-1), WEEK, Effective, Some("log.retention.ms"),
        "The time, in milliseconds, to retain records under the delete policy. A segment is deleted when its \
             newest record timestamp is older than this. A value of -1 means no time limit.";
    "segment.bytes", Int, Rule::Int(SEGMENT_BYTES_MIN), "1073741824", Effective, Some("log.segment.bytes"),
        "The maximum size of a segment file, in bytes. Retention and compaction work on whole segments, so \
             smaller segments give finer control but more files.";
    "segment.index.bytes", Int, Rule::Int(4), "10485760", Given, Some("log.index.size.max.bytes"),
        "The maximum size of a segment's index, in bytes. Ignored, because tidelog sizes each index to fit \
             its segment.";
    "segment.jitter.ms", Long, Rule::Long(0), "0", Given, Some("log.roll.jitter.ms"),
        "The maximum random jitter, in milliseconds, subtracted from segment.ms. Ignored, because tidelog can \
             roll many segments at the same time.";
    "segment.ms", Long, Rule::Long(1), WEEK, Effective, Some("log.roll.ms"),
        "The time, in milliseconds, after which the active segment is rolled even if it is not full. The roll \
             happens when the next batch is appended.";
    "unclean.leader.election.enable", Boolean, Rule::Boolean, "false", Fixed, Some("unclean.leader.election.enable"),
        "Whether a replica that lacks acknowledged records may be elected leader. Unclean leader election is \
             not supported.";
}

/// The reason a config is rejected. The message is Kafka's, except for features that tidelog lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigError {
    /// No topic config has this name.
    Unknown(String),
    /// The value has the wrong type or is out of range.
    Invalid {
        /// The config name.
        name: &'static str,
        /// The rejected value.
        value: String,
        /// The reason.
        why: String,
    },
    /// The value is valid in Kafka, but tidelog does not support it, or not at the current feature level.
    NoEffect {
        /// The config name.
        name: &'static str,
        /// The rejected value.
        value: String,
        /// The only value that is accepted.
        only: &'static str,
    },
    /// APPEND or SUBTRACT was used on a config that is not a list.
    NoList {
        /// The config name.
        name: String,
        /// `APPEND` or `SUBTRACT`.
        operation: &'static str,
    },
    /// Two configs contradict each other.
    Conflict(String),
}

impl std::fmt::Display for ConfigError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unknown(name) => write!(f, "Unknown topic config name: {name}"),
            Self::Invalid { name, value, why } => {
                write!(f, "Invalid value {value} for configuration {name}: {why}")
            }
            Self::NoEffect { name, value, only } if validate(name, value, FeatureLevel::NEWEST).is_ok() => write!(
                f,
                "{name}={value} needs feature level {}; below it, only {name}={only} is accepted. {UPGRADE_HINT}",
                FeatureLevel::RETENTION
            ),
            Self::NoEffect { name, value, only } => {
                write!(f, "{name}={value} would have no effect yet: this broker only accepts {name}={only}")
            }
            Self::NoList { name, operation } => {
                write!(f, "Can't {operation} to key {name} because its type is not LIST.")
            }
            Self::Conflict(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for ConfigError {}

/// Looks up a topic config by name.
pub fn definition(name: &str) -> Option<&'static Definition> {
    DEFINITIONS.binary_search_by(|definition| definition.name.cmp(name)).ok().map(|at| &DEFINITIONS[at])
}

/// Config values set on a topic, or on a broker as topic defaults, keyed by topic config name.
pub type Overrides = BTreeMap<String, String>;

/// Validates a topic's complete set of overrides at `level`.
///
/// # Errors
///
/// Returns the first invalid config, or a conflict between two configs.
pub fn validate_all(configs: &Overrides, level: FeatureLevel) -> Result<(), ConfigError> {
    configs.iter().try_for_each(|(name, value)| validate(name, value, level))?;
    let lag = |name: &str| configs.get(name).and_then(|value| value.trim().parse::<i64>().ok());
    match (lag("min.compaction.lag.ms"), lag("max.compaction.lag.ms")) {
        (Some(min), Some(max)) if min > max => Err(ConfigError::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        ))),
        _ => Ok(()),
    }
}

/// Returns the overrides that result from applying `changes` to `configs` (KIP-339).
///
/// # Errors
///
/// If a change or the result is invalid at `level`.
pub fn changed(
    configs: &Overrides,
    changes: &BTreeMap<String, Change>,
    level: FeatureLevel,
) -> Result<Overrides, ConfigError> {
    let mut configs = configs.clone();
    for (name, change) in changes {
        let list = |operation| match definition(name) {
            Some(config) if config.kind == ConfigType::List => {
                let value = configs.get(name).map_or(config.default, String::as_str);
                Ok(items(value).into_iter().map(str::to_owned).collect::<Vec<_>>())
            }
            Some(_) => Err(ConfigError::NoList { name: name.clone(), operation }),
            None => Err(ConfigError::Unknown(truncated(name))),
        };
        let value = match change {
            Change::Set(value) => value.clone(),
            Change::Delete => {
                configs.remove(name);
                continue;
            }
            Change::Append(value) => {
                let mut list = list("APPEND")?;
                for item in items(value) {
                    if !list.iter().any(|existing| existing == item) {
                        list.push(item.to_owned());
                    }
                }
                list.join(",")
            }
            Change::Subtract(value) => {
                let mut list = list("SUBTRACT")?;
                list.retain(|existing| !items(value).contains(&existing.as_str()));
                list.join(",")
            }
        };
        configs.insert(name.clone(), value);
    }
    validate_all(&configs, level)?;
    Ok(configs)
}

/// Truncates a name or value for an error message. Client input can be megabytes long.
fn truncated(text: &str) -> String {
    text.chars().take(CONFIG_VALUE_BYTES_MAX).collect()
}

/// Validates one config value at `level`.
///
/// # Errors
///
/// If the name is unknown, or the value is invalid or unsupported.
pub fn validate(name: &str, value: &str, level: FeatureLevel) -> Result<(), ConfigError> {
    let definition = definition(name).ok_or_else(|| ConfigError::Unknown(truncated(name)))?;
    let invalid = |why: String| ConfigError::Invalid { name: definition.name, value: truncated(value), why };
    if value.len() > CONFIG_VALUE_BYTES_MAX {
        return Err(invalid(format!("Value must be no longer than {CONFIG_VALUE_BYTES_MAX} bytes")));
    }
    check_rule(definition.rule, value).map_err(invalid)?;
    match definition.only(level) {
        Some(only) if !equivalent(definition.rule, value, only) => {
            Err(ConfigError::NoEffect { name: definition.name, value: truncated(value), only })
        }
        Some(_) | None => Ok(()),
    }
}

fn at_least<T: PartialOrd + std::fmt::Display>(value: T, min: T) -> Result<(), String> {
    if value < min { Err(format!("Value must be at least {min}")) } else { Ok(()) }
}

fn one_of(value: &str, allowed: &[&str]) -> Result<(), String> {
    if allowed.contains(&value) { Ok(()) } else { Err(format!("String must be one of: {}", allowed.join(", "))) }
}

fn check_rule(rule: Rule, value: &str) -> Result<(), String> {
    let value = value.trim();
    let int = || value.parse::<i32>().map_err(|_| "Not a number of type INT".to_owned());
    match rule {
        Rule::Boolean if is_true(value) || value.eq_ignore_ascii_case("false") => Ok(()),
        Rule::Boolean => Err("Expected value to be either true or false".to_owned()),
        Rule::OneOf(allowed) => one_of(value, allowed),
        Rule::Int(min) => at_least(int()?, min),
        Rule::IntBetween(min, max) => {
            let value = int()?;
            at_least(value, min)?;
            if value > max { Err(format!("Value must be no more than {max}")) } else { Ok(()) }
        }
        Rule::Long(min) => at_least(value.parse::<i64>().map_err(|_| "Not a number of type LONG".to_owned())?, min),
        Rule::Fraction => fraction(value).map(|_| ()),
        Rule::ListOf(allowed) => items(value).into_iter().try_for_each(|item| one_of(item, allowed)),
        Rule::List => Ok(()),
    }
}

fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

/// Parses a decimal from 0 to 1 without sign or exponent. Returns whether it equals 1, and its decimal digits without
/// trailing zeros.
fn fraction(value: &str) -> Result<(bool, &str), String> {
    let (whole, decimals) = value.split_once('.').unwrap_or((value, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if !digits(whole) || !digits(decimals) || (whole.is_empty() && decimals.is_empty()) {
        return Err("Not a number of type DOUBLE".to_owned());
    }
    let decimals = decimals.trim_end_matches('0');
    match whole.trim_start_matches('0') {
        "" => Ok((false, decimals)),
        "1" if decimals.is_empty() => Ok((true, decimals)),
        _ => Err("Value must be no more than 1".to_owned()),
    }
}

/// Converts a fraction to fixed point, where [`WHOLE`] is 1.
fn parts(value: &str) -> Result<u64, String> {
    let (whole, decimals) = fraction(value)?;
    let digits = decimals.bytes().map(|digit| u64::from(digit - b'0')).chain(std::iter::repeat(0));
    Ok(if whole { WHOLE } else { digits.take(6).fold(0, |parts, digit| parts * 10 + digit) })
}

fn items(value: &str) -> Vec<&str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

/// Returns whether two valid values of a config have the same meaning.
fn equivalent(rule: Rule, left: &str, right: &str) -> bool {
    let (left, right) = (left.trim(), right.trim());
    match rule {
        Rule::Boolean => is_true(left) == is_true(right),
        Rule::OneOf(_) => left == right,
        Rule::Int(_) | Rule::IntBetween(..) | Rule::Long(_) => {
            matches!((left.parse::<i64>(), right.parse::<i64>()), (Ok(left), Ok(right)) if left == right)
        }
        Rule::Fraction => matches!((fraction(left), fraction(right)), (Ok(left), Ok(right)) if left == right),
        Rule::ListOf(_) | Rule::List => {
            let sorted = |value| {
                let mut items = items(value);
                items.sort_unstable();
                items.dedup();
                items
            };
            sorted(left) == sorted(right)
        }
    }
}

/// The source of record timestamps (`message.timestamp.type`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimestampType {
    /// The producer sets the timestamp.
    CreateTime,
    /// The leader sets the timestamp.
    LogAppendTime,
}

/// The parsed values of the configs that take effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicConfig {
    /// The largest record batch accepted, in bytes.
    pub max_message_bytes: i32,
    /// The source of record timestamps.
    pub timestamp_type: TimestampType,
    /// The number of replicas that must store a batch before an `acks=all` request succeeds.
    pub min_insync_replicas: i32,
    /// The maximum size of a segment, in bytes.
    pub segment_bytes: i32,
    /// How far a record's timestamp may be behind the leader's clock, in milliseconds.
    pub timestamp_before_max_ms: i64,
    /// How far a record's timestamp may be ahead of the leader's clock, in milliseconds.
    pub timestamp_after_max_ms: i64,
    /// The age at which the active segment is rolled, in milliseconds.
    pub segment_ms: i64,
    /// How long records are retained, in milliseconds. Negative means unlimited.
    pub retention_ms: i64,
    /// How many bytes are retained per partition. Negative means unlimited.
    pub retention_bytes: i64,
    /// Whether `cleanup.policy` includes `delete`.
    pub deletes: bool,
    /// Whether `cleanup.policy` includes `compact`.
    pub compacts: bool,
    /// The minimum time that tombstones are retained, in milliseconds.
    pub delete_retention_ms: i64,
    /// The uncompacted share of a log that triggers compaction, in fixed point where [`WHOLE`] is 1.
    pub min_cleanable_dirty_ratio: u64,
    /// The minimum time that a record stays uncompacted, in milliseconds.
    pub min_compaction_lag_ms: i64,
    /// The maximum time that a record stays uncompacted, in milliseconds.
    pub max_compaction_lag_ms: i64,
}

/// The fixed-point value of 1. Ratios are stored in millionths, because the core does not use floating point.
pub const WHOLE: u64 = 1_000_000;

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            max_message_bytes: MAX_MESSAGE_BYTES_DEFAULT,
            timestamp_type: TimestampType::CreateTime,
            min_insync_replicas: 1,
            segment_bytes: SEGMENT_BYTES_DEFAULT,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: TIMESTAMP_AFTER_MAX_MS_DEFAULT,
            segment_ms: WEEK_MS,
            retention_ms: WEEK_MS,
            retention_bytes: -1,
            deletes: true,
            compacts: false,
            delete_retention_ms: 24 * 60 * 60 * 1_000,
            min_cleanable_dirty_ratio: WHOLE / 2,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
        }
    }
}

impl TopicConfig {
    /// Resolves a topic's configs. Topic overrides take precedence over the broker's, which take precedence over the
    /// defaults.
    ///
    /// # Panics
    /// If a value does not parse. The image and the broker's startup [`validate`] all overrides.
    pub fn of(topic: &Overrides, broker: &Overrides) -> Self {
        let value = |name: &str| topic.get(name).or_else(|| broker.get(name)).map(|value| value.trim());
        let int = |name: &str, default: i32| {
            value(name).map_or(default, |value| value.parse().expect("overrides are validated"))
        };
        let long = |name: &str, default: i64| {
            value(name).map_or(default, |value| value.parse().expect("overrides are validated"))
        };
        let default = Self::default();
        Self {
            max_message_bytes: int("max.message.bytes", default.max_message_bytes),
            timestamp_type: match value("message.timestamp.type") {
                Some("LogAppendTime") => TimestampType::LogAppendTime,
                Some(_) | None => TimestampType::CreateTime,
            },
            min_insync_replicas: int("min.insync.replicas", default.min_insync_replicas),
            segment_bytes: int("segment.bytes", default.segment_bytes),
            timestamp_before_max_ms: long("message.timestamp.before.max.ms", default.timestamp_before_max_ms),
            timestamp_after_max_ms: long("message.timestamp.after.max.ms", default.timestamp_after_max_ms),
            segment_ms: long("segment.ms", default.segment_ms),
            retention_ms: long("retention.ms", default.retention_ms),
            retention_bytes: long("retention.bytes", default.retention_bytes),
            deletes: value("cleanup.policy").map_or(default.deletes, |policy| items(policy).contains(&"delete")),
            compacts: value("cleanup.policy").is_some_and(|policy| items(policy).contains(&"compact")),
            delete_retention_ms: long("delete.retention.ms", default.delete_retention_ms),
            min_cleanable_dirty_ratio: value("min.cleanable.dirty.ratio")
                .map_or(default.min_cleanable_dirty_ratio, |ratio| parts(ratio).expect("overrides are validated")),
            min_compaction_lag_ms: long("min.compaction.lag.ms", default.min_compaction_lag_ms),
            max_compaction_lag_ms: long("max.compaction.lag.ms", default.max_compaction_lag_ms),
        }
    }
}

#[cfg(test)]
#[path = "configs_tests.rs"]
mod tests;
