//! Recognizes the topics in which the schema registry, Connect and streaming SQL keep their state.
//!
//! It needs only Kafka's protocol, so it also finds services in other processes. Each service is a member of a group
//! while it runs. The topics of a stopped one are recognized by their names or their first records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde_json::Value as Json;
use tidelog_client::call::{self, Call, Output};
use tidelog_client::scan::{Scan, Selection};
use tidelog_client::{Consumed, Failure, GroupListing, IsolationLevel, OffsetSpec};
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
/// How many records of a topic are examined for the signs of a stopped service.
const SAMPLE_RECORDS: usize = 100;
pub(crate) const UNREACHABLE_MAX: Duration = Duration::from_secs(2);

/// A service that has topics of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    /// The schema registry.
    Registry,
    /// A cluster of Connect workers.
    Connect,
    /// A service of SQL servers.
    Sql,
}

impl Owner {
    /// Returns a short name for lists.
    pub fn label(self) -> &'static str {
        match self {
            Self::Registry => "schema registry",
            Self::Connect => "Connect",
            Self::Sql => "SQL",
        }
    }

    /// Returns a clause on what is lost with the topic's records, without a capital letter or a period.
    pub fn loss(self) -> &'static str {
        match self {
            Self::Registry => "without it, existing records cannot be decoded, or are decoded with the wrong schema",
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
            Self::Connect => "Connect workers",
            Self::Sql => "a SQL server",
        })
    }
}

/// Returns the service whose state is lost if the topic is deleted or emptied. A missing topic has none.
///
/// It sees only what the driver's user may describe. It discards the results of other pending operations.
pub async fn state_owner(driver: &mut Driver, topic: &str) -> Option<Owner> {
    if !may_be_compacted(driver, topic).await {
        return None;
    }
    if let Some((_, kind)) = sql_topic(topic) {
        return (kind != "errors").then_some(Owner::Sql);
    }
    match owner_by_groups(driver, topic).await {
        Some(owner) => Some(owner),
        None => owner_by_records(driver, topic).await,
    }
}

/// Like [`state_owner`], but only finds a service that runs.
pub async fn running_owner(driver: &mut Driver, topic: &str) -> Option<Owner> {
    if !may_be_compacted(driver, topic).await {
        return None;
    }
    let Some((group, kind)) = sql_topic(topic) else { return owner_by_groups(driver, topic).await };
    let has_stopped = match read(driver, call::describe_any_group(group)).await {
        Some(Ok(group)) => group.members.is_empty(),
        result => matches!(result, Some(Err(Failure::Definite { error: ErrorCode::GroupIdNotFound, .. }))),
    };
    (!has_stopped && kind != "errors").then_some(Owner::Sql)
}

/// Every service has its topics compacted, so most topics need only this request.
async fn may_be_compacted(driver: &mut Driver, topic: &str) -> bool {
    match read(driver, call::describe_topic_configs(topic)).await {
        Some(Ok(configs)) => {
            let policy = configs.entries.into_iter().find(|entry| entry.name == "cleanup.policy");
            policy.and_then(|entry| entry.value).is_some_and(|policy| policy.contains("compact"))
        }
        Some(Err(failure)) => failure.is_unauthorized(),
        None => false,
    }
}

async fn owner_by_groups(driver: &mut Driver, topic: &str) -> Option<Owner> {
    let groups = active_groups(driver).await;
    if groups.iter().any(|group| registry_topic(group) == Some(topic)) {
        return Some(Owner::Registry);
    }
    for topics in worker_topics(driver, &groups).await {
        if topics.iter().any(|it| it == topic) {
            return Some(Owner::Connect);
        }
        let connectors = latest_values(driver, &topics[0], "connector-").await;
        if connectors.values().any(|connector| connector["properties"]["offsets.storage.topic"] == topic) {
            return Some(Owner::Connect);
        }
    }
    None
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
pub(crate) fn sql_topic(topic: &str) -> Option<(&str, &str)> {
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

async fn owner_by_records(driver: &mut Driver, topic: &str) -> Option<Owner> {
    let mut scan = Scan::new(Selection::new(topic, OffsetSpec::Earliest));
    for _ in 0..SAMPLE_RECORDS {
        let record = next_record(driver, &mut scan).await?;
        if let Some(owner) = writer_of(&record.key.unwrap_or_default(), record.value.as_deref()) {
            return Some(owner);
        }
    }
    None
}

/// Recognizes the records of Confluent's registry and of Kafka's workers, whose formats tidelog's services share.
fn writer_of(key: &[u8], value: Option<&[u8]>) -> Option<Owner> {
    let json = parse(Some(key));
    if json["keytype"].is_string() && json["magic"].is_number() {
        return Some(Owner::Registry);
    }
    let value = parse(value);
    let is_config = key == b"tidelog-cluster" || (key.starts_with(b"connector-") && value["properties"].is_object());
    let is_status = key.starts_with(b"status-") && (value["worker_id"].is_string() || value["topic"].is_object());
    // The key of a source offset is the connector's name and the source partition, in an envelope or without one.
    let pair = json.get("payload").unwrap_or(&json).as_array().map(Vec::as_slice);
    let is_offset = matches!(pair, Some([Json::String(_), Json::Object(_)]));
    (is_config || is_status || is_offset).then_some(Owner::Connect)
}

/// Returns the latest committed value of each key that starts with `prefix`, by the rest of the key.
pub(crate) async fn latest_values(driver: &mut Driver, topic: &str, prefix: &str) -> BTreeMap<String, Json> {
    let level = IsolationLevel::ReadCommitted;
    let mut scan = Scan::new(Selection { level, ..Selection::new(topic, OffsetSpec::Earliest) });
    let mut values = BTreeMap::new();
    while let Some(record) = next_record(driver, &mut scan).await {
        let key = record.key.unwrap_or_default();
        let Some(name) = key.strip_prefix(prefix.as_bytes()) else { continue };
        let name = String::from_utf8_lossy(name).into_owned();
        match record.value {
            Some(value) => values.insert(name, parse(Some(&value))),
            None => values.remove(&name),
        };
    }
    values
}

fn parse(bytes: Option<&[u8]>) -> Json {
    serde_json::from_slice(bytes.unwrap_or_default()).unwrap_or_default()
}

/// Returns `None` at the end, and after a failure.
async fn next_record(driver: &mut Driver, scan: &mut Scan) -> Option<Consumed> {
    loop {
        if let Some(record) = scan.next_record() {
            return Some(record);
        }
        if scan.bytes_read() > SCAN_BYTES_MAX {
            return None;
        }
        let operation = scan.next_operation()?;
        let result = read(driver, operation.into()).await?;
        scan.on_result(result).ok()?;
    }
}

/// Returns the topics of each cluster of Connect workers, starting with that of the configs. Each worker names them in
/// its metadata as a group member.
pub(crate) async fn worker_topics(driver: &mut Driver, groups: &[GroupListing]) -> BTreeSet<[String; 3]> {
    let groups = groups.iter().filter(|it| it.protocol_type == "connect" && !it.id.starts_with(SQL_PREFIX));
    let calls: Vec<_> = groups.map(|it| call::describe_any_group(&it.id)).collect();
    let groups = read_all(driver, calls).await;
    let topics = |metadata: &[u8]| serde_json::from_value::<[String; 3]>(parse(Some(metadata))["topics"].clone());
    let members = groups.iter().flat_map(|group| &group.member_metadata);
    members.map(|it| topics(it).unwrap_or_else(|_| USUAL_WORKER_TOPICS.map(str::to_owned))).collect()
}

/// Returns the groups that have members.
pub(crate) async fn active_groups(driver: &mut Driver) -> Vec<GroupListing> {
    let clusters = read_all(driver, [call::describe(Some(Vec::new()))]).await;
    let calls: Vec<_> = clusters.iter().flat_map(|it| &it.brokers).map(|it| call::list_all_groups(it.id)).collect();
    let groups = read_all(driver, calls).await;
    groups.into_iter().flatten().filter(|it| !matches!(it.state.as_str(), "Empty" | "Dead")).collect()
}

/// Returns `None` if the broker for the call is unreachable.
pub(crate) async fn read<T: Output>(driver: &mut Driver, call: Call<T>) -> Option<Result<T, Failure>> {
    let wait = driver.timeout();
    driver.request_all([call], wait).await.pop().flatten()
}

/// Returns the results of the calls that succeed.
pub(crate) async fn read_all<T: Output>(driver: &mut Driver, calls: impl IntoIterator<Item = Call<T>>) -> Vec<T> {
    driver.request_all(calls, UNREACHABLE_MAX).await.into_iter().flatten().flatten().collect()
}
