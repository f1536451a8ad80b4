//! Recognizes the topics in which the schema registry, Connect and streaming SQL keep their state.
//!
//! It needs only Kafka's protocol, so it also finds services in other processes. Connect workers and SQL servers are
//! members of a group while they run. A registry is in no group, so its topic counts as long as it has schemas.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde_json::Value as Json;
use tidelog_client::call::{self, Call, Output};
use tidelog_client::scan::{Scan, Selection};
use tidelog_client::{Failure, OffsetSpec, TransactionFilter};
use tidelog_protocol::kafka::ErrorCode;

use crate::client::Driver;

const REGISTRY_TOPIC: &str = "_schemas";
/// A registry's transactional id is this and the name of its topic.
const REGISTRY_WRITER: &str = "tidelog-registry-";
const SQL_PREFIX: &str = "_tidelog-sql-";
/// The names in Kafka's sample configuration, for workers that do not announce their topics.
const USUAL_WORKER_TOPICS: [&str; 3] = ["connect-configs", "connect-offsets", "connect-status"];
const UNREACHABLE_MAX: Duration = Duration::from_secs(2);

/// A service that has topics of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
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
    if topic == REGISTRY_TOPIC || starts_with_registry_record(driver, topic).await {
        return Some(Owner::Registry);
    }
    let brokers = brokers(driver).await;
    worker_topics(driver, &brokers).await.iter().any(|it| it == topic).then_some(Owner::Connect)
}

/// The topics of all services, for marks in a list. Unlike [`state_owner`], it takes no request for each topic, and
/// includes topics that are safe to delete.
#[derive(Debug)]
pub struct ServiceTopics(BTreeMap<String, Owner>);

impl ServiceTopics {
    /// Finds the services that the driver's user may describe.
    pub async fn find(driver: &mut Driver) -> Self {
        let brokers = brokers(driver).await;
        let mut filter = TransactionFilter::default();
        filter.pattern = Some(format!("{REGISTRY_WRITER}.*"));
        let writers = read_all(driver, brokers.iter().map(|id| call::list_transactions(*id, filter.clone()))).await;
        let of_registries = writers.iter().flatten().filter_map(|it| it.transactional_id.strip_prefix(REGISTRY_WRITER));
        let of_registries = of_registries.chain([REGISTRY_TOPIC]).map(|topic| (topic.to_owned(), Owner::Registry));
        let of_workers = worker_topics(driver, &brokers).await.into_iter().map(|topic| (topic, Owner::Connect));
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

async fn starts_with_registry_record(driver: &mut Driver, topic: &str) -> bool {
    let mut scan = Scan::new(Selection::new(topic, OffsetSpec::Earliest));
    loop {
        if let Some(record) = scan.next_record() {
            let key: Json = serde_json::from_slice(&record.key.unwrap_or_default()).unwrap_or_default();
            return key["keytype"].is_string() && key["magic"].is_number();
        }
        let Some(operation) = scan.next_operation() else { return false };
        let Some(result) = read(driver, operation.into()).await else { return false };
        if scan.on_result(result).is_err() || scan.partition_count() > 1 {
            return false;
        }
    }
}

/// Returns the topics of the running Connect workers, which each of them names in its metadata as a group member.
async fn worker_topics(driver: &mut Driver, brokers: &[i32]) -> Vec<String> {
    let groups = read_all(driver, brokers.iter().map(|id| call::list_all_groups(*id))).await;
    let groups = groups.iter().flatten().filter(|it| it.protocol_type == "connect" && !it.id.starts_with(SQL_PREFIX));
    let groups = read_all(driver, groups.map(|it| call::describe_any_group(&it.id))).await;
    let topics = |metadata: &[u8]| {
        let mut metadata: BTreeMap<String, Json> = serde_json::from_slice(metadata).ok()?;
        serde_json::from_value::<Vec<String>>(metadata.remove("topics")?).ok()
    };
    let members = groups.iter().flat_map(|group| &group.member_metadata);
    members.flat_map(|it| topics(it).unwrap_or_else(|| USUAL_WORKER_TOPICS.map(str::to_owned).into())).collect()
}

async fn brokers(driver: &mut Driver) -> Vec<i32> {
    let clusters = read_all(driver, [call::describe(Some(Vec::new()))]).await;
    clusters.iter().flat_map(|cluster| &cluster.brokers).map(|broker| broker.id).collect()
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
