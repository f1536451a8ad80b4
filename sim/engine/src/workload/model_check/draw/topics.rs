//! Generates requests for topics and their configs. Topics with records only get configs that do not delete records.

use tidelog_properties::model::{OFFSETS_TOPIC, PREFIX, SETTINGS, TRANSACTIONS_TOPIC, Values};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ApiKey, RequestBody};

use super::records::LARGE_BYTES;
use super::{Draw, Kind, LOG, TABLE, TIMEOUT_MS};

/// The first request of every model check.
pub(super) const FIRST: Kind = (1, ApiKey::CreateTopics, first);

pub(super) const KINDS: &[Kind] = &[
    (20, ApiKey::CreateTopics, create),
    (6, ApiKey::DeleteTopics, delete),
    (10, ApiKey::CreatePartitions, grow),
    (6, ApiKey::AlterConfigs, alter),
    (20, ApiKey::IncrementalAlterConfigs, |draw| alterations(draw).into()),
    (10, ApiKey::DescribeConfigs, describe),
    (8, ApiKey::Metadata, metadata),
];

/// Config resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Once the cluster has this many partitions, requests for more are only validated, because each partition is a Raft
/// group to simulate.
const PARTITIONS_MANY: usize = 14;

fn first(draw: &mut Draw<'_>) -> RequestBody {
    let topic = |name: &str| CreatableTopic {
        name: name.to_owned(),
        num_partitions: draw.one(&[1, 2]),
        replication_factor: draw.one(&[1, 2, 3, 3]).min(draw.brokers()) as i16,
        ..Default::default()
    };
    CreateTopicsRequest { topics: [LOG, TABLE].map(topic).into(), timeout_ms: TIMEOUT_MS, validate_only: false }.into()
}

/// Draws the name of a topic without records, or an invalid or reserved name.
fn name(draw: &mut Draw<'_>) -> String {
    let (longest, longer) = (format!("{PREFIX:x<249}"), format!("{PREFIX:x<250}"));
    let usual = draw.one(&["exam.a", "exam_a", "exam-B", "exam9", &longest]);
    draw.mostly(usual, &["", ".", "..", "exam a", "exam\u{e9}", &longer, OFFSETS_TOPIC, TRANSACTIONS_TOPIC]).to_owned()
}

fn is_internal(name: &str) -> bool {
    [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name)
}

/// Draws a topic name, usually that of an existing topic.
fn known(draw: &mut Draw<'_>) -> String {
    let names: Vec<_> = draw.model.cluster().topics.keys().filter(|name| name.starts_with(PREFIX)).collect();
    if draw.one_in(4) { name(draw) } else { draw.one(&names).clone() }
}

fn only_validates(draw: &mut Draw<'_>) -> bool {
    draw.one_in(2) || draw.model.cluster().topics.values().map(|(_, all)| all.len()).sum::<usize>() >= PARTITIONS_MANY
}

/// Draws a replica assignment, usually of `factor` distinct brokers.
fn replicas(draw: &mut Draw<'_>, factor: i32) -> Vec<i32> {
    let (first, brokers) = (draw.broker(), draw.brokers());
    let count = draw.mostly(factor, &[factor - 1, factor + 1]);
    let mut nodes: Vec<i32> = (0..count).map(|nth| (first + nth) % brokers + 1).collect();
    if let Some(node) = nodes.first_mut() {
        *node = draw.mostly(*node, &[-1, 0, 1, 2, brokers + 1]);
    }
    nodes
}

fn create(draw: &mut Draw<'_>) -> RequestBody {
    let (validate_only, brokers) = (only_validates(draw), draw.brokers());
    let mut topics = draw.some(|draw| {
        let (name, factor) = (name(draw), draw.broker());
        let configs = if draw.one_in(2) { draw.some(any_config) } else { Vec::new() };
        let configs = configs.into_iter().map(|(name, value)| CreatableTopicConfig { name, value }).collect();
        let (mut partitions, mut replication, mut assignments) = (-1, -1, Vec::new());
        if draw.one_in(3) {
            for index in (0..draw.one(&[1, 2, 3])).rev() {
                let partition_index = draw.mostly(index, &[index - 1, index + 1]);
                assignments.push(CreatableReplicaAssignment { partition_index, broker_ids: replicas(draw, factor) });
            }
        } else {
            let many = if validate_only { draw.one(&[9_999, 10_000]) } else { brokers + 1 };
            (partitions, replication) = (draw.one(&[-1, 1, 2, many]), draw.one(&[-1, factor, factor]));
        }
        let num_partitions = draw.mostly(partitions, &[-2, 0, 1, 10_001]);
        let replication_factor = draw.mostly(replication, &[-2, 0, 1, brokers + 1]) as i16;
        CreatableTopic { name, num_partitions, replication_factor, assignments, configs }
    });
    // If two names collide, the model cannot predict which topic is created.
    if topics.iter().any(|topic| topic.name == "exam.a") {
        topics.retain(|topic| topic.name != "exam_a");
    }
    CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only }.into()
}

fn grow(draw: &mut Draw<'_>) -> RequestBody {
    let validate_only = only_validates(draw);
    let topics = draw.some(|draw| {
        let (name, more) = (known(draw), draw.one(&[-1, 0, 1, 1, 1, 2]));
        let factor = draw.model.cluster().placed(&name, 0).map_or(1, |it| it.replicas.len() as i32);
        let assignments = draw.one_in(2).then(|| {
            let count = draw.mostly(more, &[0, more + 1]);
            (0..count).map(|_| CreatePartitionsAssignment { broker_ids: replicas(draw, factor) }).collect()
        });
        let (existing, many) = (draw.partitions(&name), if validate_only { 10_000 } else { 10_001 });
        let count = draw.mostly(existing + more, &[many, many, 10_001, existing + 10_000]);
        CreatePartitionsTopic { name, count, assignments }
    });
    CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only }.into()
}

/// Identifies a topic by name or by id, and sometimes by both or neither.
fn either(draw: &mut Draw<'_>, name: &str, by_id: bool) -> (Option<String>, TopicId) {
    let (named, by_id) = draw.mostly((!by_id, by_id), &[(true, true), (false, false)]);
    (named.then(|| name.to_owned()), if by_id { draw.id(name) } else { TopicId::ZERO })
}

fn delete(draw: &mut Draw<'_>) -> RequestBody {
    let (topic_names, by_id) = (draw.some(name), draw.one_in(2));
    let topics = topic_names.iter().map(|name| either(draw, name, by_id));
    let topics = topics.map(|(name, topic_id)| DeleteTopicState { name, topic_id }).collect();
    DeleteTopicsRequest { topics, topic_names, timeout_ms: TIMEOUT_MS }.into()
}

fn metadata(draw: &mut Draw<'_>) -> RequestBody {
    let mut names = draw.some(known);
    names.push(name(draw));
    // If two names collide, the model cannot predict which topic is created.
    if draw.model.cluster().auto_create && names.iter().any(|name| name == "exam.a") {
        names.retain(|name| name != "exam_a");
    }
    let topics = names.into_iter().map(|name| {
        let by_id = draw.one_in(3);
        let (name, topic_id) =
            if draw.version >= 10 { either(draw, &name, by_id) } else { (Some(name), TopicId::ZERO) };
        MetadataRequestTopic { topic_id, name }
    });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: draw.one_in(2),
        include_cluster_authorized_operations: draw.one_in(2),
        include_topic_authorized_operations: draw.one_in(2),
    };
    request.into()
}

/// Draws any config, with a value at or near the limits of its range.
fn any_config(draw: &mut Draw<'_>) -> (String, Option<String>) {
    // Half of the draws go to the few configs that have special rules.
    let part = if draw.one_in(2) { "" } else { draw.one(&["policy", "ratio", "lag", "level", "preallocate"]) };
    let setting = draw.one(&SETTINGS.iter().filter(|it| it.name.contains(part)).collect::<Vec<_>>());
    let mut number =
        |least: i128, most: i128| draw.one(&[least - 1, least, least, least + 1, most, most + 1]).to_string();
    let value = match setting.values {
        Values::Int(least, most) => number(least.into(), most.into()),
        Values::Long(least) => number(least.into(), i64::MAX.into()),
        Values::Boolean => draw.one(&["true", "TRUE", "false", "False", "1"]).to_owned(),
        Values::Word(words) => draw.one(words).to_owned(),
        Values::Fraction => {
            draw.one(&["0", "1", "1.0", "01.", ".50", "0.999", "1.01", "2", ".", "-0.1", "0.x", "25E-2"]).to_owned()
        }
        Values::List(words) => draw.some(|draw| draw.one(words)).join(draw.one(&[",", " , "])),
    };
    let value = draw.mostly(value.as_str(), &[setting.default, setting.default, "", "x"]);
    let width: usize = draw.mostly(0, &[24, 1_024, 1_025]);
    let name = if draw.one_in(30) { "no.such.config" } else { setting.name };
    (name.to_owned(), (!draw.one_in(30)).then(|| format!("{value:^width$}")))
}

/// Draws a config that controls which records a topic accepts.
fn config_of_records(draw: &mut Draw<'_>, topic: &str) -> (String, Option<String>) {
    let (name, value) = match draw.between(0, if topic == TABLE { 9 } else { 5 }) {
        0 if draw.one_in(3) => ("max.decompressed.message.bytes", draw.one(&[10, 100, 2 * LARGE_BYTES]).to_string()),
        0 => ("max.message.bytes", draw.one(&[LARGE_BYTES - 1, LARGE_BYTES]).to_string()),
        1 => ("min.insync.replicas", draw.between(1, 4).to_string()),
        2 => ("message.timestamp.type", draw.one(&["CreateTime", "LogAppendTime"]).to_owned()),
        3 => ("message.timestamp.before.max.ms", draw.one(&["3600000", "36000000"]).to_owned()),
        4 => ("message.timestamp.after.max.ms", draw.one(&["3600000", "36000000"]).to_owned()),
        5 => ("compression.type", draw.one(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]).to_owned()),
        _ => ("cleanup.policy", draw.one(&["compact", "compact", "delete", "compact,delete"]).to_owned()),
    };
    (name.to_owned(), Some(value))
}

/// Draws changes to broker configs. They apply to the topics of all clients, so the valid ones have no effect.
fn broker_alteration(draw: &mut Draw<'_>) -> IncrementalAlterConfigsResource {
    let (own, other) = (draw.node.to_string(), draw.broker().to_string());
    let configs = draw.some(|draw| {
        let usual = draw.one(&["log.flush.interval.ms", "log.index.interval.bytes", "log.roll.jitter.ms"]);
        let name = draw.mostly(usual, &["num.partitions", "flush.ms", "log.roll.hours"]).to_owned();
        let value = Some(draw.one(&["0", " 5", "+70", "4096", "-1"]).to_owned());
        IncrementalAlterableConfig { name, config_operation: draw.one(&[0, 0, 0, 0, 0, 1, 2]), value }
    });
    let resource_name = draw.one(&["", "", &own, &other]).to_owned();
    IncrementalAlterConfigsResource { resource_type: BROKER, resource_name, configs }
}

fn alterations(draw: &mut Draw<'_>) -> IncrementalAlterConfigsRequest {
    let validate_only = draw.one_in(3);
    let resources = draw.some(|draw| {
        let resource_name = if validate_only && draw.one_in(8) { OFFSETS_TOPIC.to_owned() } else { known(draw) };
        if draw.one_in(5) || (is_internal(&resource_name) && !validate_only) {
            return broker_alteration(draw);
        }
        let careful = !validate_only && [LOG, TABLE].contains(&resource_name.as_str());
        let configs = draw.some(|draw| {
            let (name, value) = if careful { config_of_records(draw, &resource_name) } else { any_config(draw) };
            let usual = draw.one(if name == "cleanup.policy" { &[0, 2, 2, 3] } else { &[0, 0, 0, 1] });
            IncrementalAlterableConfig { name, config_operation: draw.mostly(usual, &[1, 1, 2, 3, 4]), value }
        });
        IncrementalAlterConfigsResource {
            resource_type: draw.mostly(TOPIC, &[TOPIC, 3, BROKER]),
            resource_name,
            configs,
        }
    });
    IncrementalAlterConfigsRequest { resources, validate_only }
}

fn alter(draw: &mut Draw<'_>) -> RequestBody {
    let IncrementalAlterConfigsRequest { resources, validate_only } = alterations(draw);
    let resources = resources.into_iter().map(|resource| AlterConfigsResource {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        configs: resource.configs.into_iter().map(|it| AlterableConfig { name: it.name, value: it.value }).collect(),
    });
    AlterConfigsRequest { resources: resources.collect(), validate_only }.into()
}

fn describe(draw: &mut Draw<'_>) -> RequestBody {
    let resources = draw.some(|draw| {
        let (topic, own, other) = (known(draw), draw.node.to_string(), draw.broker().to_string());
        // The configs of the offsets topic depend on the feature level at which it was created.
        let (kind, name) = match draw.one_in(4) || is_internal(&topic) {
            true => (BROKER, draw.one(&[own.as_str(), &own, &other, "", "x"]).to_owned()),
            false => (TOPIC, topic),
        };
        let configuration_keys = draw.one_in(3).then(|| (0..draw.between(0, 3)).map(|_| any_config(draw).0).collect());
        DescribeConfigsResource { resource_type: draw.mostly(kind, &[0, 3]), resource_name: name, configuration_keys }
    });
    DescribeConfigsRequest { resources, include_synonyms: draw.one_in(2), include_documentation: draw.one_in(4) }.into()
}
