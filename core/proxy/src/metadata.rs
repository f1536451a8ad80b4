//! The requests that describe the cluster, its topics and their partitions.

use std::task::{Poll, ready};

use serde_json::{Map, Value as Json, json};
use tidelog_client::call::{self, Cluster, ListedOffset, Output as _};
use tidelog_client::{ErrorCode, Failure, OffsetSpec, Partition, Topic};
use tidelog_rest::service::Response;

use crate::context::Context;
use crate::kafka::{Kafka, Slot};
use crate::response::{Error, code, quote, v2_json};

#[derive(Clone, Debug)]
pub(crate) enum Query {
    Root,
    Brokers,
    Topics,
    Topic(String),
    Partitions(String),
    Partition(String, i32),
    Offsets(String, i32),
    /// With the URL of the list, and the id if only that cluster is requested.
    Clusters(String, Option<String>),
}

#[derive(Debug)]
pub(crate) struct Lookup {
    query: Query,
    cluster: Option<Cluster>,
    slot: Slot,
}

impl Lookup {
    pub(crate) fn new(query: Query) -> Self {
        Self { query, cluster: None, slot: Slot::default() }
    }

    pub(crate) fn advance(&mut self, cx: &mut Context<'_>, kafka: &mut Kafka) -> Poll<Result<Response, Error>> {
        let Self { query, cluster, slot } = self;
        let topics = match &*query {
            Query::Root => return Poll::Ready(Ok(v2_json(Map::new()))),
            Query::Topics => None,
            Query::Brokers | Query::Clusters(..) => Some(Vec::new()),
            Query::Topic(name) | Query::Partitions(name) | Query::Partition(name, _) | Query::Offsets(name, _) => {
                Some(vec![name.clone()])
            }
        };
        let cluster = match cluster {
            Some(cluster) => &*cluster,
            None => &*cluster.insert(ready!(kafka.run(cx, slot, || call::describe(topics)))?),
        };
        let body = match &*query {
            Query::Clusters(url, id) => return Poll::Ready(clusters(cluster, url, id.as_deref())),
            Query::Root | Query::Brokers => {
                json!({ "brokers": Vec::from_iter(cluster.brokers.iter().map(|it| it.id)) })
            }
            Query::Topics => {
                cluster.topics.iter().map(|topic| topic.name.as_str()).filter(|name| !is_internal(name)).collect()
            }
            Query::Partitions(name) => find_topic(cluster, name)?.partitions.iter().map(partition_json).collect(),
            Query::Partition(name, index) => partition_json(find_partition(cluster, name, *index)?),
            Query::Topic(name) => {
                let topic = find_topic(cluster, name)?;
                let configs = ready!(kafka.run(cx, slot, || call::describe_topic_configs(name)))?;
                let configs: Map<_, _> = configs.entries.into_iter().map(|it| (it.name, it.value.into())).collect();
                let partitions: Json = topic.partitions.iter().map(partition_json).collect();
                json!({ "name": name, "configs": configs, "partitions": partitions })
            }
            Query::Offsets(name, index) => {
                find_partition(cluster, name, *index)?;
                let list = |at| call::list_offsets(name, *index, at).into_operation();
                let results =
                    ready!(kafka.run_all(cx, slot, || vec![list(OffsetSpec::Earliest), list(OffsetSpec::Latest)]));
                let mut offsets = Map::new();
                for (field, result) in ["beginning_offset", "end_offset"].into_iter().zip(results) {
                    offsets.insert(field.to_owned(), ListedOffset::from_result(result)?.offset.map(|it| it.0).into());
                }
                offsets.into()
            }
        };
        Poll::Ready(Ok(v2_json(body)))
    }
}

/// Whether Kafka's clients leave a topic out of lists and patterns.
pub(crate) fn is_internal(topic: &str) -> bool {
    matches!(topic, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}

pub(crate) fn find_topic<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Topic, Error> {
    let topic = cluster.topics.iter().find(|topic| topic.name == name);
    match topic.map(|topic| (topic, topic.error)) {
        Some((topic, _)) if !topic.partitions.is_empty() => Ok(topic),
        None | Some((_, ErrorCode::None | ErrorCode::UnknownTopicOrPartition)) => {
            Err(Error::new(code::TOPIC_NOT_FOUND, format!("Topic {} not found.", quote(name))))
        }
        Some((_, error)) => {
            Err(Failure::Definite { error, message: format!("Cannot use topic {}", quote(name)) }.into())
        }
    }
}

pub(crate) fn find_partition<'a>(cluster: &'a Cluster, topic: &str, index: i32) -> Result<&'a Partition, Error> {
    let partitions = &find_topic(cluster, topic)?.partitions;
    let found = usize::try_from(index).ok().and_then(|index| partitions.get(index));
    found.ok_or_else(|| partition_not_found(topic, index, partitions.len()))
}

pub(crate) fn partition_not_found(topic: &str, index: i32, count: usize) -> Error {
    let message = format!("Partition {index} not found: topic {topic} has the partitions 0 to {}.", count - 1);
    Error::new(code::PARTITION_NOT_FOUND, message)
}

pub(crate) fn check_cluster_id(requested: &str, actual: &str) -> Result<(), Error> {
    if requested == actual {
        return Ok(());
    }
    Err(Error::new(code::NOT_FOUND, format!("Cluster {} not found: this proxy serves {actual}.", quote(requested))))
}

fn partition_json(partition: &Partition) -> Json {
    let replica = |broker: &i32| {
        let is_leader = partition.leader == Some(*broker);
        json!({ "broker": broker, "leader": is_leader, "in_sync": partition.in_sync.contains(broker) })
    };
    let replicas: Json = partition.replicas.iter().map(replica).collect();
    json!({ "partition": partition.partition, "leader": partition.leader.unwrap_or(-1), "replicas": replicas })
}

fn clusters(cluster: &Cluster, list_url: &str, requested: Option<&str>) -> Result<Response, Error> {
    let id = cluster.cluster_id.as_deref().unwrap_or_default();
    let url = format!("{list_url}/{id}");
    let related = |path: &str| json!({ "related": format!("{url}/{path}") });
    // Generated clients require these links, although this proxy does not serve them.
    let one = json!({
        "kind": "KafkaCluster",
        "metadata": { "self": url, "resource_name": format!("crn:///kafka={id}") },
        "cluster_id": id,
        "controller": cluster.controller.map(|broker| related(&format!("brokers/{broker}"))),
        "acls": related("acls"),
        "brokers": related("brokers"),
        "broker_configs": related("broker-configs"),
        "consumer_groups": related("consumer-groups"),
        "topics": related("topics"),
        "partition_reassignments": related("topics/-/partitions/-/reassignment"),
    });
    let body = match requested {
        Some(requested) => check_cluster_id(requested, id).map(|()| one)?,
        None => json!({ "kind": "KafkaClusterList", "metadata": { "self": list_url, "next": null }, "data": [one] }),
    };
    Ok(Response::json(body))
}
