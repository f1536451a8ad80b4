//! Looks up topics, offsets and listings for the commands, without waiting long for brokers that are down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidelog_client::call::{self, Call, Output, Topics};
use tidelog_client::{Failure, OffsetSpec, Topic};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::availability::{Unavailable, missing_coordinators};
use tokio::time::Instant;

use super::operation_error;
use crate::error::CommandError;
use tidelog_service::client::Driver;
use tidelog_service::limits;

/// How long a command waits for a broker to learn of a new topic or leader.
const METADATA_LAG_MAX: Duration = Duration::from_secs(1);
/// How long a command that only shows state waits for a broker or partition leader that it cannot reach.
pub(crate) const UNREACHABLE_MAX: Duration = Duration::from_secs(2);

/// A topic name and a partition index.
pub(crate) type TopicPartition = (String, i32);

/// The brokers whose replicas are offline, by partition. Partitions without such replicas are omitted.
pub(crate) type OfflineReplicas = BTreeMap<TopicPartition, Vec<i32>>;

/// Fetches the metadata of the given topics, or of all topics.
async fn describe_topics(
    driver: &mut Driver,
    topics: Option<Vec<String>>,
) -> Result<(Vec<Topic>, OfflineReplicas), Failure> {
    let Topics { topics, offline, .. } = driver.request(call::describe_topics(topics)).await?;
    Ok((topics, offline))
}

/// Fetches the metadata of one topic that must exist, or of all topics.
pub(crate) async fn select_topics(
    driver: &mut Driver,
    name: Option<&str>,
) -> Result<(Vec<Topic>, OfflineReplicas), CommandError> {
    match name {
        Some(name) => describe_topic(driver, name).await.map(|(topic, offline)| (vec![topic], offline)),
        None => describe_topics(driver, None).await.map_err(|failure| operation_error("list the topics", &failure)),
    }
}

/// Fetches a topic's metadata. Some of its partitions may have no leader.
pub(crate) async fn find_topic(driver: &mut Driver, name: &str) -> Result<Topic, CommandError> {
    Ok(describe_topic(driver, name).await?.0)
}

/// Like [`find_topic`], with the offline replicas.
///
/// A broker learns of a new topic or leader a moment after the controller does, so this waits up to
/// [`METADATA_LAG_MAX`] for either, and up to [`limits::CLIENT_TOPIC_MAX`] for a topic that is being
/// created.
async fn describe_topic(driver: &mut Driver, name: &str) -> Result<(Topic, OfflineReplicas), CommandError> {
    let failed = |failure| operation_error(&format!("find topic {name}"), &failure);
    let start = Instant::now();
    loop {
        let (topics, offline) = describe_topics(driver, Some(vec![name.to_owned()])).await.map_err(failed)?;
        let topic = topics.into_iter().find(|topic| topic.name == name);
        let error = topic.as_ref().map_or(ErrorCode::UnknownTopicOrPartition, |topic| topic.error);
        let wait = match (&topic, error) {
            (Some(topic), ErrorCode::None) if !awaits_election(topic, &offline) => Duration::ZERO,
            (_, ErrorCode::None | ErrorCode::UnknownTopicOrPartition) => METADATA_LAG_MAX,
            _ if error.is_retriable() => limits::CLIENT_TOPIC_MAX,
            _ => Duration::ZERO,
        };
        if start.elapsed() + limits::CLIENT_TOPIC_PAUSE < wait.min(driver.timeout()) {
            tokio::time::sleep(limits::CLIENT_TOPIC_PAUSE).await;
            continue;
        }
        let message = match (topic, error) {
            (Some(topic), ErrorCode::None) => return Ok((topic, offline)),
            (_, ErrorCode::UnknownTopicOrPartition) => "no such topic".to_owned(),
            (_, ErrorCode::TopicAuthorizationFailed) => {
                let message = format!("not authorized ({})", error.name());
                return Err(operation_error(&format!("access topic {name}"), &Failure::Definite { error, message }));
            }
            _ => format!("the broker returned {}", error.name()),
        };
        return Err(failed(Failure::Definite { error, message }));
    }
}

/// Whether some partition has no leader but can elect one.
fn awaits_election(topic: &Topic, offline: &OfflineReplicas) -> bool {
    topic.partitions.iter().filter(|it| it.leader.is_none()).count() > without_majority(topic, offline).count()
}

/// Returns the partitions that have no leader and too few live replicas to elect one.
fn without_majority(topic: &Topic, offline: &OfflineReplicas) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().filter(|partition| partition.leader.is_none()).filter_map(|partition| {
        let key = (topic.name.clone(), partition.partition);
        (2 * offline.get(&key).map_or(0, Vec::len) >= partition.replicas.len()).then_some(key)
    })
}

/// Looks up an offset in each partition, and waits up to `wait` for partitions to get a leader. The result omits those
/// that have none by then. An offset is `None` if no record matches.
pub(crate) async fn list_offsets(
    driver: &mut Driver,
    partitions: &[TopicPartition],
    at: OffsetSpec,
    wait: Duration,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, CommandError> {
    let names: BTreeSet<&String> = partitions.iter().map(|(topic, _)| topic).collect();
    let described = describe_topics(driver, Some(names.into_iter().cloned().collect())).await;
    let (topics, offline) = described.map_err(|failure| operation_error("find the partition leaders", &failure))?;
    let skipped: BTreeSet<_> = topics.iter().flat_map(|topic| without_majority(topic, &offline)).collect();
    let wanted: Vec<_> = partitions.iter().filter(|partition| !skipped.contains(partition)).cloned().collect();
    let calls = wanted.iter().map(|(topic, partition)| call::list_offsets(topic, *partition, at));
    let results = driver.request_all(calls, wait).await;
    let mut offsets = BTreeMap::new();
    for ((topic, partition), result) in wanted.into_iter().zip(results) {
        match result {
            Some(Ok(found)) => _ = offsets.insert((topic, partition), found.offset.map(|offset| offset.0)),
            None => {}
            Some(Err(Failure::Definite { error, .. })) if error.is_retriable() => {}
            Some(Err(failure)) => {
                return Err(operation_error(&format!("list the offsets of {topic}-{partition}"), &failure));
            }
        }
    }
    Ok(offsets)
}

/// Runs a call on every broker that is not fenced, and returns each broker's id and its result if it responded.
/// `action` completes "could not ...".
pub(crate) async fn call_each_broker<T: Output>(
    driver: &mut Driver,
    action: &str,
    call: impl Fn(i32) -> Call<T>,
) -> Result<Vec<(i32, Option<T>)>, CommandError> {
    let failed = |failure| operation_error(action, &failure);
    let brokers = driver.request(call::describe(Some(Vec::new()))).await.map_err(failed)?.brokers;
    let results = driver.request_all(brokers.iter().map(|broker| call(broker.id)), UNREACHABLE_MAX).await;
    let outcomes = brokers.iter().zip(results).map(|(broker, result)| match result {
        Some(Err(failure @ Failure::Definite { error, .. }))
            if !error.is_retriable() && error != ErrorCode::UnknownServerError =>
        {
            Err(failed(failure))
        }
        result => Ok((broker.id, result.and_then(Result::ok))),
    });
    outcomes.collect()
}

/// The groups or transactions that the coordinators have listed.
pub(crate) struct Listing<T> {
    /// Each item with its coordinator.
    pub(crate) items: Vec<(T, i32)>,
    /// An error if a coordinator is missing, so that a script cannot mistake the items for all.
    pub(crate) completeness: Result<(), CommandError>,
}

/// Runs a listing on the leaders of the internal topic `topic`, and waits briefly for missing ones to be elected.
pub(crate) async fn list_on_coordinators<T>(
    driver: &mut Driver,
    action: &str,
    topic: &str,
    listing: impl Fn(i32) -> Call<Vec<T>>,
) -> Result<Listing<T>, CommandError>
where
    Vec<T>: Output,
{
    let start = Instant::now();
    loop {
        // Naming the topic would be a denied operation for most users.
        let (topics, _) = describe_topics(driver, None).await.map_err(|failure| operation_error(action, &failure))?;
        let results = call_each_broker(driver, action, &listing).await?;
        let responded: Vec<_> = results.iter().map(|(broker, items)| (*broker, items.is_some())).collect();
        let missing = missing_coordinators(topics.iter().find(|it| it.name == topic), &responded);
        if let Some(cause) = &missing
            && start.elapsed() < limits::CLIENT_TOPIC_MAX.min(driver.timeout())
        {
            tidelog_service::debug!("listing again, because {cause}");
            tokio::time::sleep(limits::CLIENT_TOPIC_PAUSE).await;
            continue;
        }
        let completeness = missing.map_or(Ok(()), |cause| {
            let hint = driver.unreachable().explain();
            let hint = hint.as_deref().unwrap_or("`tidelog cluster status` shows the state of the brokers");
            Err(format!("could not {action} completely, because {cause}; {hint}").into())
        });
        let items =
            results.into_iter().flat_map(|(broker, items)| items.into_iter().flatten().map(move |it| (it, broker)));
        return Ok(Listing { items: items.collect(), completeness });
    }
}

/// Returns why each of these partitions could not be read.
pub(crate) async fn diagnose(
    driver: &mut Driver,
    partitions: impl IntoIterator<Item = &TopicPartition>,
) -> BTreeMap<TopicPartition, Unavailable> {
    let partitions: Vec<_> = partitions.into_iter().collect();
    let names: BTreeSet<String> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    if names.is_empty() {
        return BTreeMap::new();
    }
    let described = driver.request_all([call::describe(Some(names.into_iter().collect()))], UNREACHABLE_MAX).await;
    let topics: Vec<Topic> = described.into_iter().flatten().flatten().flat_map(|cluster| cluster.topics).collect();
    partitions.into_iter().map(|partition| (partition.clone(), Unavailable::of(&topics, partition))).collect()
}

/// Describes why these partitions cannot be read, with the next step. Returns `None` if there are none.
pub(crate) async fn explain_unavailable(
    driver: &mut Driver,
    partitions: impl IntoIterator<Item = &TopicPartition>,
) -> Option<String> {
    let errors = driver.client().retriable_errors();
    let unreachable = driver.unreachable().explain();
    let reasons = diagnose(driver, partitions).await;
    let mut by_cause: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (partition, reason) in &reasons {
        let last =
            errors.iter().find(|it| it.place.as_ref() == Some(partition) && it.error != ErrorCode::NetworkException);
        let cause = match (reason, last) {
            (Unavailable::NoResponse { leader }, Some(last)) => format!("{} from broker {leader}", last.error.name()),
            _ => reason.to_string(),
        };
        by_cause.entry(cause).or_default().push(format!("{}-{}", partition.0, partition.1));
    }
    let hint = match reasons.values().max()? {
        Unavailable::Unknown => "`tidelog topic list` shows whether the topic still exists",
        Unavailable::NoLeader => {
            "start the brokers that `tidelog topic describe --unavailable-partitions` shows as offline"
        }
        Unavailable::NoResponse { .. } => {
            unreachable.as_deref().unwrap_or("see `tidelog cluster status` and that broker's log")
        }
    };
    let causes: Vec<String> =
        by_cause.iter().map(|(cause, names)| format!("{cause} for {}", names.join(", "))).collect();
    Some(format!("{}; {hint}", causes.join("; ")))
}

/// Fails if there are any `unavailable` partitions. `action` completes "could not ...".
pub(crate) async fn require_available(
    driver: &mut Driver,
    action: &str,
    unavailable: impl IntoIterator<Item = &TopicPartition>,
) -> Result<(), CommandError> {
    explain_unavailable(driver, unavailable)
        .await
        .map_or(Ok(()), |why| Err(format!("could not {action}: {why}").into()))
}
