//! Models topic configs: their valid values, and the requests that alter and describe them.
//!
//! Unlike in Kafka, a config for a feature that tidelog lacks accepts only its default, and broker configs are
//! read-only.

use std::collections::BTreeMap;

use tidelog_core::kafka::ErrorCode;
use tidelog_core::kafka::messages::*;

use super::{ANY_TEXT, CHANGES_FROM, Context, Model, PORT, code, fail_if, host, is_legal, message_for, several};
use Values::{Boolean, Fraction, Int, List, Long, Word};

/// A topic's config overrides.
pub(super) type Set = BTreeMap<String, String>;

/// Resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Config sources.
const FROM_TOPIC: i8 = 1;
const FROM_FILE: i8 = 4;
const FROM_DEFAULT: i8 = 5;
/// Operations (KIP-339).
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The valid values of a config.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// `true` or `false`.
    Boolean,
    /// One of the listed strings.
    Word(&'static [&'static str]),
    /// A 32-bit integer in this inclusive range.
    Int(i32, i32),
    /// A 64-bit integer with this minimum.
    Long(i64),
    /// A number from 0 to 1.
    Fraction,
    /// A comma-separated subset of the listed strings.
    List(&'static [&'static str]),
}

/// The definition of a topic config.
#[derive(Debug)]
pub struct Setting {
    /// The config name.
    pub name: &'static str,
    /// The valid values.
    pub values: Values,
    /// The default value.
    pub default: &'static str,
    /// The first feature level that allows a value other than the default.
    settable_from: i16,
    /// The broker config that supplies the default, or an empty string.
    synonym: &'static str,
}

const fn setting(
    name: &'static str,
    values: Values,
    default: &'static str,
    settable_from: i16,
    synonym: &'static str,
) -> Setting {
    Setting { name, values, default, settable_from, synonym }
}

const NEVER: i16 = i16::MAX;
const FOREVER: &str = "9223372036854775807";

/// All topic configs, sorted by name.
pub const SETTINGS: &[Setting] = &[
    setting("cleanup.policy", List(&["compact", "delete"]), "delete", 4, "log.cleanup.policy"),
    setting("compression.gzip.level", Int(-1, 9), "-1", 4, "compression.gzip.level"),
    setting("compression.lz4.level", Int(1, 17), "9", 4, "compression.lz4.level"),
    setting("compression.type", Word(&["producer", "gzip"]), "producer", NEVER, "compression.type"),
    setting("compression.zstd.level", Int(-131_072, 22), "3", 4, "compression.zstd.level"),
    setting("delete.retention.ms", Long(0), "86400000", 4, "log.cleaner.delete.retention.ms"),
    setting("file.delete.delay.ms", Long(0), "60000", 4, "log.segment.delete.delay.ms"),
    setting("flush.messages", Long(1), FOREVER, 0, "log.flush.interval.messages"),
    setting("flush.ms", Long(0), FOREVER, 0, ""),
    setting("follower.replication.throttled.replicas", List(&["0:1"]), "", NEVER, ""),
    setting("index.interval.bytes", Int(0, i32::MAX), "4096", 4, "log.index.interval.bytes"),
    setting("leader.replication.throttled.replicas", List(&["0:1"]), "", NEVER, ""),
    setting("local.retention.bytes", Long(-2), "-2", 4, "log.local.retention.bytes"),
    setting("local.retention.ms", Long(-2), "-2", 4, "log.local.retention.ms"),
    setting("max.compaction.lag.ms", Long(1), FOREVER, 4, "log.cleaner.max.compaction.lag.ms"),
    setting("max.message.bytes", Int(0, i32::MAX), "1048588", 0, "message.max.bytes"),
    setting("message.timestamp.after.max.ms", Long(0), "3600000", 0, "log.message.timestamp.after.max.ms"),
    setting("message.timestamp.before.max.ms", Long(0), FOREVER, 0, "log.message.timestamp.before.max.ms"),
    setting(
        "message.timestamp.type",
        Word(&["CreateTime", "LogAppendTime"]),
        "CreateTime",
        0,
        "log.message.timestamp.type",
    ),
    setting("min.cleanable.dirty.ratio", Fraction, "0.5", 4, "log.cleaner.min.cleanable.ratio"),
    setting("min.compaction.lag.ms", Long(0), "0", 4, "log.cleaner.min.compaction.lag.ms"),
    setting("min.insync.replicas", Int(1, i32::MAX), "1", 0, "min.insync.replicas"),
    setting("preallocate", Boolean, "true", 4, "log.preallocate"),
    setting("remote.log.copy.disable", Boolean, "false", NEVER, ""),
    setting("remote.log.delete.on.disable", Boolean, "false", NEVER, ""),
    setting("remote.storage.enable", Boolean, "false", NEVER, ""),
    setting("retention.bytes", Long(i64::MIN), "-1", 4, "log.retention.bytes"),
    setting("retention.ms", Long(-1), "604800000", 4, "log.retention.ms"),
    setting("segment.bytes", Int(1 << 20, i32::MAX), "1073741824", 0, "log.segment.bytes"),
    setting("segment.index.bytes", Int(4, i32::MAX), "10485760", 4, "log.index.size.max.bytes"),
    setting("segment.jitter.ms", Long(0), "0", 4, "log.roll.jitter.ms"),
    setting("segment.ms", Long(1), "604800000", 4, "log.roll.ms"),
    setting("unclean.leader.election.enable", Boolean, "false", NEVER, "unclean.leader.election.enable"),
];

impl Values {
    /// The type code in DescribeConfigs responses.
    fn kind(self) -> i8 {
        match self {
            Boolean => 1,
            Word(_) => 2,
            Int(..) => 3,
            Long(_) => 5,
            Fraction => 6,
            List(_) => 7,
        }
    }

    /// Maps equivalent spellings of a value to the same number. Returns `None` for an invalid value.
    fn normalize(self, text: &str) -> Option<i64> {
        let text = text.trim();
        let nth = |choices: &[&str], word: &str| choices.iter().position(|it| *it == word).map(|at| at as i64);
        match self {
            Boolean => nth(&["false", "true"], &text.to_lowercase()),
            Word(choices) => nth(choices, text),
            Int(least, most) => text.parse::<i32>().ok().filter(|it| (least..=most).contains(it)).map(i64::from),
            Long(least) => text.parse().ok().filter(|it| *it >= least),
            Fraction => {
                let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
                let billionths = format!("0{whole}{decimals:0<9}").parse().ok();
                billionths.filter(|it| *it <= 1_000_000_000 && !["", "."].contains(&text))
            }
            List(choices) => items(text).try_fold(0, |bits, item| Some(bits | (1 << nth(choices, item)?))),
        }
    }
}

impl Setting {
    fn named(name: &str) -> Result<&'static Self, ErrorCode> {
        SETTINGS.iter().find(|it| it.name == name).ok_or(ErrorCode::InvalidConfig)
    }

    fn default_at(&self, level: i16) -> &'static str {
        match self.name {
            "retention.ms" if level < CHANGES_FROM => "-1",
            "segment.ms" if level < CHANGES_FROM => FOREVER,
            _ => self.default,
        }
    }

    /// Returns the config's effective value and its source.
    fn of<'a>(&self, set: &'a Set, level: i16) -> (&'a str, i8) {
        set.get(self.name).map_or((self.default_at(level), FROM_DEFAULT), |value| (value, FROM_TOPIC))
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns the effective value of a topic config.
pub(super) fn text<'a>(set: &'a Set, name: &str) -> &'a str {
    Setting::named(name).expect("the config is defined").of(set, CHANGES_FROM).0.trim()
}

pub(super) fn number(set: &Set, name: &str) -> i64 {
    text(set, name).parse().expect("the value was validated")
}

/// Validates a topic's config overrides and returns them.
pub(super) fn allowed(set: Set, level: i16) -> Result<Set, ErrorCode> {
    for (name, value) in &set {
        let setting = Setting::named(name)?;
        let normalized = setting.values.normalize(value);
        let fixed = level < setting.settable_from && normalized != setting.values.normalize(setting.default_at(level));
        fail_if(normalized.is_none() || fixed || value.len() > 1_024, ErrorCode::InvalidConfig)?;
    }
    fail_if(number(&set, "min.compaction.lag.ms") > number(&set, "max.compaction.lag.ms"), ErrorCode::InvalidConfig)?;
    Ok(set)
}

/// Returns the configs as a CreateTopics response lists them.
pub(super) fn created(set: &Set, level: i16) -> Vec<CreatableTopicConfigs> {
    let entry = |setting: &Setting| {
        let (value, config_source) = setting.of(set, level);
        CreatableTopicConfigs {
            name: setting.name.into(),
            value: Some(value.into()),
            config_source,
            ..Default::default()
        }
    };
    SETTINGS.iter().map(entry).collect()
}

fn change(set: &mut Set, config: &IncrementalAlterableConfig) -> Result<(), ErrorCode> {
    let (name, mut value) = (&config.name, config.value.clone().unwrap_or_default());
    if config.config_operation == DELETE {
        set.remove(name);
        return Ok(());
    }
    if config.config_operation != SET {
        fail_if(!matches!(Setting::named(name)?.values, List(_)), ErrorCode::InvalidConfig)?;
        let mut list: Vec<&str> = items(text(set, name)).collect();
        for item in items(&value) {
            match config.config_operation {
                SUBTRACT => list.retain(|it| *it != item),
                _ if list.contains(&item) => {}
                _ => list.push(item),
            }
        }
        value = list.join(",");
    }
    set.insert(name.clone(), value);
    Ok(())
}

impl Model {
    pub(super) fn alter_configs(&mut self, request: &AlterConfigsRequest) -> AlterConfigsResponse {
        let set = |AlterableConfig { name, value }| IncrementalAlterableConfig { name, config_operation: SET, value };
        let resources = request.resources.iter().cloned().map(|resource| IncrementalAlterConfigsResource {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs: resource.configs.into_iter().map(set).collect(),
        });
        let request =
            IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: request.validate_only };
        AlterConfigsResponse { throttle_time_ms: 0, responses: self.alter(&request, true) }
    }

    pub(super) fn alter_incrementally(
        &mut self,
        request: &IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses: self.alter(request, false) }
    }

    fn alter(&mut self, request: &IncrementalAlterConfigsRequest, replace: bool) -> Vec<AlterConfigsResourceResponse> {
        let mut responses = Vec::new();
        for resource in &request.resources {
            let (resource_type, resource_name) = (resource.resource_type, resource.resource_name.clone());
            let twice =
                several(&request.resources, |it| it.resource_type == TOPIC && it.resource_name == resource_name);
            let result = fail_if(twice || resource_type != TOPIC, ErrorCode::InvalidRequest).and(self.altered(
                &resource_name,
                &resource.configs,
                replace,
            ));
            let (error_code, error_message) = (code(&result), message_for(&result));
            if let (Ok(set), Some(topic), false) = (result, self.topics.get_mut(&resource_name), request.validate_only)
            {
                topic.configs = set;
            }
            responses.push(AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name });
        }
        responses
    }

    fn altered(&self, topic: &str, configs: &[IncrementalAlterableConfig], replace: bool) -> Result<Set, ErrorCode> {
        fail_if(!is_legal(topic), ErrorCode::InvalidTopicException)?;
        for config in configs {
            let whole =
                matches!((config.config_operation, &config.value), (DELETE, _) | (SET | APPEND | SUBTRACT, Some(_)));
            fail_if(!whole || several(configs, |other| other.name == config.name), ErrorCode::InvalidRequest)?;
        }
        fail_if(!self.cluster.topics.contains_key(topic), ErrorCode::UnknownTopicOrPartition)?;
        fail_if(self.cluster.level < CHANGES_FROM, ErrorCode::UnsupportedVersion)?;
        // A topic that exists but is not the model's is internal.
        let topic = self.topics.get(topic).ok_or(ErrorCode::InvalidRequest)?;
        let mut set = if replace { Set::new() } else { topic.configs.clone() };
        configs.iter().try_for_each(|config| change(&mut set, config))?;
        allowed(set, self.cluster.level)
    }

    pub(super) fn describe_configs(
        &self,
        cx: &Context<'_>,
        request: &DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let result = |resource: &DescribeConfigsResource| {
            let (resource_type, resource_name) = (resource.resource_type, resource.resource_name.clone());
            let result = match resource_type {
                TOPIC => self.topic_configs(&resource_name),
                BROKER if resource_name.is_empty() => Ok(Vec::new()),
                BROKER if resource_name == cx.node.to_string() => Ok(self.broker_configs(cx.node)),
                _ => Err(ErrorCode::InvalidRequest),
            };
            let (error_code, error_message, mut configs) =
                (code(&result), message_for(&result), result.unwrap_or_default());
            let keys = resource.configuration_keys.as_deref().unwrap_or_default();
            configs.retain(|config| keys.is_empty() || keys.contains(&config.name));
            for config in &mut configs {
                config.synonyms.retain(|it| request.include_synonyms && it.value.is_some() && !it.name.is_empty());
                config.documentation = request.include_documentation.then(|| ANY_TEXT.to_owned());
                config.read_only = resource_type == BROKER;
            }
            DescribeConfigsResult { error_code, error_message, resource_type, resource_name, configs }
        };
        DescribeConfigsResponse { throttle_time_ms: 0, results: request.resources.iter().map(result).collect() }
    }

    fn topic_configs(&self, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, ErrorCode> {
        fail_if(!is_legal(name), ErrorCode::InvalidTopicException)?;
        let (topic, level) = (self.topics.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)?, self.cluster.level);
        let described = |setting: &Setting| {
            let (value, source) = setting.of(&topic.configs, level);
            let synonyms = vec![
                synonym(setting.name, (source == FROM_TOPIC).then_some(value), source),
                synonym(setting.synonym, Some(setting.default_at(level)), FROM_DEFAULT),
            ];
            DescribeConfigsResourceResult { synonyms, ..entry(setting.name, Some(value), setting.values, source) }
        };
        Ok(SETTINGS.iter().map(described).collect())
    }

    fn broker_configs(&self, node: i32) -> Vec<DescribeConfigsResourceResult> {
        let (id, listener, int) = (node.to_string(), format!("PLAINTEXT://{}:{PORT}", host(node)), Int(1, i32::MAX));
        let mut entries = vec![
            entry("advertised.listeners", Some(&listener), List(&[]), FROM_FILE),
            entry("auto.create.topics.enable", Some(&self.cluster.auto_create.to_string()), Boolean, FROM_FILE),
            entry("broker.id", Some(&id), int, FROM_FILE),
            entry("broker.rack", None, Word(&[]), FROM_FILE),
            entry("default.replication.factor", Some("3"), int, FROM_FILE),
            entry("delete.topic.enable", Some("true"), Boolean, FROM_DEFAULT),
            entry("node.id", Some(&id), int, FROM_FILE),
            entry("num.partitions", Some("1"), int, FROM_FILE),
        ];
        let default =
            |it: &Setting| entry(it.synonym, Some(it.default_at(self.cluster.level)), it.values, FROM_DEFAULT);
        entries.extend(SETTINGS.iter().filter(|it| !it.synonym.is_empty()).map(default));
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        entries
    }
}

fn synonym(name: &str, value: Option<&str>, source: i8) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym { name: name.into(), value: value.map(Into::into), source }
}

fn entry(name: &str, value: Option<&str>, values: Values, source: i8) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name: name.into(),
        value: value.map(Into::into),
        config_source: source,
        synonyms: vec![synonym(name, value, source)],
        config_type: values.kind(),
        ..Default::default()
    }
}
