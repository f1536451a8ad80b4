//! Recognizes the topics in which the schema registry, Connect and streaming SQL keep their state.
//!
//! It needs only Kafka's protocol, so it also finds services in other processes. Each service is a member of a group
//! while it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde_json::Value as Json;
use tidelog_client::call::{self, Call, Output};
use tidelog_client::scan::{Scan, Selection};
use tidelog_client::{Consumed, Failure, GroupListing, OffsetSpec};
use tidelog_protocol::kafka::ErrorCode;

use crate::client::Driver;

/// The protocol type of a registry's group. The group's id is this, a hyphen and the name of the topic.
pub const REGISTRY_PROTOCOL: &str = "tidelog-registry";
/// The protocol type of Confluent's registry, which is assumed to use [`REGISTRY_TOPIC`].
const CONFLUENT_PROTOCOL: &str = "sr";
const REGISTRY_TOPIC: &str = "_schemas";
const SQL_PREFIX: &str = "_tidelog-sql-";
/// The names in Kafka's sample configuration, for workers that do not announce their topics.
const USUAL_WORKER_TOPICS: [&str; 3] = ["connect-configs", "connect-offsets", "connect-status"];
/// How much of a topic is searched.
const SCAN_BYTES_MAX: usize = 16 * 1024 * 1024;
const UNREACHABLE_MAX: Duration = Duration::from_secs(2);

/// A service that has topics of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    /// The schema registry.
    Registry,
    /// A schema registry that has written to the topic, and is not known to run.
    FormerRegistry,
    /// A cluster of Connect workers.
    Connect,
    /// A service of SQL servers.
    Sql,
}

impl Owner {
    /// Returns whether a change that destroys the topic must be forced. Otherwise it deserves a warning.
    pub fn is_running(self) -> bool {
        self != Self::FormerRegistry
    }

    /// Returns a short name for lists.
    pub fn label(self) -> &'static str {
        match self {
            Self::Registry | Self::FormerRegistry => "schema registry",
            Self::Connect => "Connect",
            Self::Sql => "SQL",
        }
    }

    /// Returns a clause on what is lost with the topic's records, without a capital letter or a period.
    pub fn loss(self) -> &'static str {
        match self {
            Self::Registry | Self::FormerRegistry => {
                "without it, existing records cannot be decoded, or are decoded with the wrong schema"
            }
            Self::Connect => "without it, the workers stop, and lose connectors, offsets or states",
            Self::Sql => "without it, streams, tables or the progress of queries are lost",
        }
    }
}

/// Continues "the topic holds the state of".
impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Registry => "the schema registry",
            Self::FormerRegistry => "a schema registry that does not seem to run",
            Self::Connect => "running Connect workers",
            Self::Sql => "a running SQL server",
        })
    }
}

/// Returns the service whose state is lost if the topic is deleted or emptied. A missing topic has none.
///
/// It sees only what the driver's user may describe. It discards the results of other pending operations.
pub async fn state_owner(driver: &mut Driver, topic: &str) -> Option<Owner> {
    // Every service has its topics compacted, so most topics need only this request.
    match read(driver, call::describe_topic_configs(topic)).await? {
        Ok(configs) => {
            let policy = configs.entries.into_iter().find(|entry| entry.name == "cleanup.policy")?.value?;
            if !policy.contains("compact") {
                return None;
            }
        }
        Err(failure) if failure.is_unauthorized() => {}
        Err(_) => return None,
    }
    if let Some((group, kind)) = sql_topic(topic) {
        let has_stopped = match read(driver, call::describe_any_group(group)).await {
            Some(Ok(group)) => group.members.is_empty(),
            result => matches!(result, Some(Err(Failure::Definite { error: ErrorCode::GroupIdNotFound, .. }))),
        };
        return (!has_stopped && kind != "errors").then_some(Owner::Sql);
    }
    let groups = active_groups(driver).await;
    if groups.iter().any(|group| registry_topic(group) == Some(topic)) {
        return Some(Owner::Registry);
    }
    for topics in worker_topics(driver, &groups).await {
        if topics.iter().any(|it| it == topic) || has_connector_with_offsets_in(driver, &topics[0], topic).await {
            return Some(Owner::Connect);
        }
    }
    starts_with_registry_record(driver, topic).await.then_some(Owner::FormerRegistry)
}

/// The topics of all services, for marks in a list. Unlike [`state_owner`], it takes no request for each topic, and
/// includes topics that are safe to delete.
#[derive(Debug)]
pub struct ServiceTopics(BTreeMap<String, Owner>);

impl ServiceTopics {
    /// Finds the services that the driver's user may describe.
    pub async fn find(driver: &mut Driver) -> Self {
        let groups = active_groups(driver).await;
        let of_registries = groups.iter().filter_map(registry_topic).chain([REGISTRY_TOPIC]);
        let of_registries = of_registries.map(|topic| (topic.to_owned(), Owner::Registry));
        let of_workers = worker_topics(driver, &groups).await;
        let of_workers = of_workers.into_iter().flatten().map(|topic| (topic, Owner::Connect));
        Self(of_registries.chain(of_workers).collect())
    }

    /// Returns the service that a topic belongs to.
    pub fn owner(&self, topic: &str) -> Option<Owner> {
        sql_topic(topic).map(|_| Owner::Sql).or_else(|| self.0.get(topic).copied())
    }
}

/// Returns the group of the SQL servers that have a topic of this name, and the last part of the name.
fn sql_topic(topic: &str) -> Option<(&str, &str)> {
    let (rest, kind) = topic.rsplit_once('-')?;
    let group = match kind {
        "configs" | "offsets" | "statuses" => rest,
        // The group is followed by the query's id, which has no hyphen, and its number.
        "changelog" | "results" | "errors" => rest.rsplitn(3, '-').nth(2)?,
        _ => return None,
    };
    group.starts_with(SQL_PREFIX).then_some((group, kind))
}

/// Returns the topic of the registries in a group.
fn registry_topic(group: &GroupListing) -> Option<&str> {
    match group.protocol_type.as_str() {
        REGISTRY_PROTOCOL => group.id.strip_prefix(REGISTRY_PROTOCOL)?.strip_prefix('-'),
        CONFLUENT_PROTOCOL => Some(REGISTRY_TOPIC),
        _ => None,
    }
}

async fn starts_with_registry_record(driver: &mut Driver, topic: &str) -> bool {
    let mut scan = Scan::new(Selection::new(topic, OffsetSpec::Earliest));
    let key = parse(next_record(driver, &mut scan).await.and_then(|record| record.key).as_deref());
    key["keytype"].is_string() && key["magic"].is_number()
}

/// Returns whether a connector in the workers' topic `configs` has `topic` as its own `offsets.storage.topic`.
async fn has_connector_with_offsets_in(driver: &mut Driver, configs: &str, topic: &str) -> bool {
    let mut scan = Scan::new(Selection::new(configs, OffsetSpec::Earliest));
    let mut connectors = BTreeSet::new();
    while let Some(record) = next_record(driver, &mut scan).await {
        let key = record.key.unwrap_or_default();
        if key.starts_with(b"connector-")
            && parse(record.value.as_deref())["properties"]["offsets.storage.topic"].as_str() == Some(topic)
        {
            connectors.insert(key);
        } else {
            connectors.remove(&key);
        }
    }
    !connectors.is_empty()
}

fn parse(bytes: Option<&[u8]>) -> Json {
    serde_json::from_slice(bytes.unwrap_or_default()).unwrap_or_default()
}

/// Returns `None` at the end, after a failure, and for a topic with several partitions.
async fn next_record(driver: &mut Driver, scan: &mut Scan) -> Option<Consumed> {
    loop {
        if let Some(record) = scan.next_record() {
            return Some(record);
        }
        if scan.partition_count() > 1 || scan.bytes_read() > SCAN_BYTES_MAX {
            return None;
        }
        let operation = scan.next_operation()?;
        let result = read(driver, operation.into()).await?;
        scan.on_result(result).ok()?;
    }
}

/// Returns the topics of each cluster of Connect workers, starting with that of the configs. Each worker names them in
/// its metadata as a group member.
async fn worker_topics(driver: &mut Driver, groups: &[GroupListing]) -> BTreeSet<[String; 3]> {
    let groups = groups.iter().filter(|it| it.protocol_type == "connect" && !it.id.starts_with(SQL_PREFIX));
    let calls: Vec<_> = groups.map(|it| call::describe_any_group(&it.id)).collect();
    let groups = read_all(driver, calls).await;
    let topics = |metadata: &[u8]| serde_json::from_value::<[String; 3]>(parse(Some(metadata))["topics"].clone());
    let members = groups.iter().flat_map(|group| &group.member_metadata);
    members.map(|it| topics(it).unwrap_or_else(|_| USUAL_WORKER_TOPICS.map(str::to_owned))).collect()
}

/// Returns the groups that have members.
async fn active_groups(driver: &mut Driver) -> Vec<GroupListing> {
    let clusters = read_all(driver, [call::describe(Some(Vec::new()))]).await;
    let calls: Vec<_> = clusters.iter().flat_map(|it| &it.brokers).map(|it| call::list_all_groups(it.id)).collect();
    let groups = read_all(driver, calls).await;
    groups.into_iter().flatten().filter(|it| !matches!(it.state.as_str(), "Empty" | "Dead")).collect()
}

/// Returns `None` if the broker for the call is unreachable.
async fn read<T: Output>(driver: &mut Driver, call: Call<T>) -> Option<Result<T, Failure>> {
    let wait = driver.timeout();
    driver.request_all([call], wait).await.pop().flatten()
}

/// Returns the results of the calls that succeed.
async fn read_all<T: Output>(driver: &mut Driver, calls: impl IntoIterator<Item = Call<T>>) -> Vec<T> {
    driver.request_all(calls, UNREACHABLE_MAX).await.into_iter().flatten().flatten().collect()
}
