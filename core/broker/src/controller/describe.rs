//! Builds DescribeConfigs responses from a metadata image and the table of topic configs.
//!
//! Every reported value describes the broker's actual behaviour. As in Kafka, a broker describes only its own broker
//! configs. The caller supplies them in [`BrokerSettings`].

use super::command::Defaults;
use super::configs::{self, ConfigType, Definition, Overrides};
use super::image::{BrokerInfo, Image, Rejection};
use super::{apply, names};
use crate::id::NodeId;
use crate::kafka::errors::ErrorCode;
use crate::kafka::messages::{
    CreatableTopicConfigs, DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
};
use crate::level::FeatureLevel;

/// Values of Kafka's `ConfigSource`.
const FROM_TOPIC: i8 = 1;
const FROM_BROKER_FILE: i8 = 4;
const FROM_DEFAULT: i8 = 5;

/// Values of Kafka's `ConfigResource.Type`.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;

/// The broker settings that DescribeConfigs reports and that are not in the metadata image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerSettings {
    /// The broker id.
    pub node: NodeId,
    /// Whether Metadata requests auto-create topics.
    pub auto_create_topics: bool,
    /// The default partition count and replication factor of new topics.
    pub defaults: Defaults,
    /// The broker's defaults for topic configs, keyed by topic config name.
    pub topics: Overrides,
}

/// Handles a DescribeConfigs request.
pub fn describe_configs(
    image: &Image,
    settings: &BrokerSettings,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let result = |resource: &DescribeConfigsResource| {
        let (error, message, mut configs) = match describe(image, settings, resource) {
            Ok(configs) => (ErrorCode::None, None, configs),
            Err(rejection) => (rejection.error, Some(rejection.message), Vec::new()),
        };
        if let Some(keys) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        }
        for config in &mut configs {
            if !request.include_synonyms {
                config.synonyms.clear();
            }
            if !request.include_documentation {
                config.documentation = None;
            }
        }
        DescribeConfigsResult {
            error_code: error.code(),
            error_message: message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs,
        }
    };
    DescribeConfigsResponse { throttle_time_ms: 0, results: request.resources.iter().map(result).collect() }
}

fn describe(
    image: &Image,
    settings: &BrokerSettings,
    resource: &DescribeConfigsResource,
) -> Result<Vec<DescribeConfigsResourceResult>, Rejection> {
    let name = &resource.resource_name;
    match resource.resource_type {
        TOPIC => {
            names::validate(name)
                .map_err(|error| Rejection::new(ErrorCode::InvalidTopicException, error.to_string()))?;
            let topic = image.topic_named(name).ok_or_else(apply::unknown_topic_name)?;
            let entry = |config: &Definition| {
                let default = config.default_at(image.level());
                topic_entry(config, topic.configs.get(config.name), settings.topics.get(config.name), default)
            };
            Ok(configs::DEFINITIONS.iter().map(entry).collect())
        }
        // An empty name selects the cluster-wide dynamic defaults, which tidelog does not have.
        BROKER if name.is_empty() => Ok(Vec::new()),
        BROKER => {
            let invalid = |message: String| Rejection::new(ErrorCode::InvalidRequest, message);
            let id: i32 =
                name.parse().map_err(|_| invalid(format!("Broker id must be an integer, but it is: {name}")))?;
            let node = settings.node;
            let broker =
                image.brokers().get(&node).filter(|_| i64::from(id) == i64::from(node.0)).ok_or_else(|| {
                    invalid(format!("Unexpected broker id, expected {node} or empty string, but received {name}"))
                })?;
            Ok(broker_entries(settings, broker, image.level()))
        }
        other => Err(Rejection::new(ErrorCode::InvalidRequest, format!("Unsupported resource type: {other}"))),
    }
}

/// Returns the `ConfigSource` of a value, given the topic's and the broker's override.
fn source(topic: Option<&String>, broker: Option<&String>) -> i8 {
    match (topic, broker) {
        (Some(_), _) => FROM_TOPIC,
        (None, Some(_)) => FROM_BROKER_FILE,
        (None, None) => FROM_DEFAULT,
    }
}

fn topic_entry(
    config: &Definition,
    set: Option<&String>,
    broker: Option<&String>,
    default: &str,
) -> DescribeConfigsResourceResult {
    let value = set.or(broker).map_or(default, String::as_str);
    let synonym = |name: &str, value: &str, source| DescribeConfigsSynonym {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        source,
    };
    let own = set.map(|value| synonym(config.name, value, FROM_TOPIC));
    let of_broker = config.broker_name.zip(broker).map(|(name, value)| synonym(name, value, FROM_BROKER_FILE));
    let default = config.broker_name.map(|name| synonym(name, default, FROM_DEFAULT));
    DescribeConfigsResourceResult {
        name: config.name.to_owned(),
        value: Some(value.to_owned()),
        read_only: false,
        config_source: source(set, broker),
        is_sensitive: false,
        synonyms: own.into_iter().chain(of_broker).chain(default).collect(),
        config_type: config.kind.code(),
        documentation: Some(config.doc.to_owned()),
    }
}

fn broker_entries(
    settings: &BrokerSettings,
    broker: &BrokerInfo,
    level: FeatureLevel,
) -> Vec<DescribeConfigsResourceResult> {
    let entry = |name: &str, value: Option<String>, kind: ConfigType, source: i8, doc: &str| {
        let synonym =
            value.clone().map(|value| DescribeConfigsSynonym { name: name.to_owned(), value: Some(value), source });
        DescribeConfigsResourceResult {
            name: name.to_owned(),
            value,
            // Broker configs cannot be changed at runtime.
            read_only: true,
            config_source: source,
            is_sensitive: false,
            synonyms: synonym.into_iter().collect(),
            config_type: kind.code(),
            documentation: Some(doc.to_owned()),
        }
    };
    let node = settings.node.to_string();
    let listener = format!("PLAINTEXT://{}:{}", broker.host, broker.port);
    let (partitions, replicas) = (settings.defaults.partitions, settings.defaults.replication_factor);
    let own = [
        (
            "advertised.listeners",
            Some(listener),
            ConfigType::List,
            FROM_BROKER_FILE,
            "The address that clients use to connect to this broker.",
        ),
        (
            "auto.create.topics.enable",
            Some(settings.auto_create_topics.to_string()),
            ConfigType::Boolean,
            FROM_BROKER_FILE,
            "Whether a Metadata request for an unknown topic creates the topic.",
        ),
        ("broker.id", Some(node.clone()), ConfigType::Int, FROM_BROKER_FILE, "The id of this broker."),
        ("broker.rack", broker.rack.clone(), ConfigType::String, FROM_BROKER_FILE, "The rack of this broker."),
        (
            "default.replication.factor",
            Some(replicas.to_string()),
            ConfigType::Int,
            FROM_BROKER_FILE,
            "The replication factor of topics created without one, capped at the number of brokers.",
        ),
        (
            "delete.topic.enable",
            Some("true".to_owned()),
            ConfigType::Boolean,
            FROM_DEFAULT,
            "Whether topics can be deleted. Always true in tidelog.",
        ),
        ("node.id", Some(node), ConfigType::Int, FROM_BROKER_FILE, "The id of this broker."),
        (
            "num.partitions",
            Some(partitions.to_string()),
            ConfigType::Int,
            FROM_BROKER_FILE,
            "The number of partitions of topics created without a partition count.",
        ),
    ];
    let defaults = configs::DEFINITIONS.iter().filter_map(|config| {
        let set = settings.topics.get(config.name);
        let value = set.map_or(config.default_at(level), String::as_str).to_owned();
        Some(entry(config.broker_name?, Some(value), config.kind, source(None, set), config.doc))
    });
    let own = own.into_iter().map(|(name, value, kind, source, doc)| entry(name, value, kind, source, doc));
    let mut entries: Vec<DescribeConfigsResourceResult> = own.chain(defaults).collect();
    entries.sort_by(|left, right| left.name.cmp(&right.name));
    entries
}

/// Returns all configs of a new topic for a CreateTopics response, given the topic's and the broker's overrides.
pub(crate) fn created_configs(
    topic: &Overrides,
    broker: &Overrides,
    level: FeatureLevel,
) -> Vec<CreatableTopicConfigs> {
    let entry = |config: &Definition| {
        let (set, of_broker) = (topic.get(config.name), broker.get(config.name));
        CreatableTopicConfigs {
            name: config.name.to_owned(),
            value: Some(set.or(of_broker).map_or(config.default_at(level), String::as_str).to_owned()),
            read_only: false,
            config_source: source(set, of_broker),
            is_sensitive: false,
        }
    };
    configs::DEFINITIONS.iter().map(entry).collect()
}

#[cfg(test)]
#[path = "describe_tests.rs"]
mod tests;
