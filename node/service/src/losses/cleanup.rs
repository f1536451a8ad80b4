//! Predicts whether new configs delete records that a topic has now.
//!
//! A client cannot see segments, so the prediction goes by records and errs towards a loss. So does every lookup that
//! fails. A change that keeps at least as much as before never counts.

use std::collections::BTreeMap;

use tidelog_client::call::{self, TopicConfigs};
use tidelog_client::{BrokerConfig, Failure, OffsetSpec, Topic};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode::{InvalidTopicException, UnknownTopicOrPartition};
use tidelog_protocol::time::Timestamp;

use super::loss::Loss;
use crate::client::Driver;
use crate::state_topics::{UNREACHABLE_MAX, read, read_all, state_owner};

/// Changes of configs. `None` resets one to its default.
pub type ConfigChanges = [(String, Option<String>)];

const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const RETENTION_BY: &str = "tidelog.retention.by";
const COMPACTION_LAG: &str = "min.compaction.lag.ms";
const TIERED: &str = "remote.storage.enable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

/// Each topic config, the broker config with its default, and the default to assume if that cannot be read.
const CONFIGS: [(&str, Option<&str>, &str); 6] = [
    (POLICY, Some("log.cleanup.policy"), "delete"),
    (RETENTION_MS, Some("log.retention.ms"), "0"),
    (RETENTION_BYTES, Some("log.retention.bytes"), "0"),
    (RETENTION_BY, Some(RETENTION_BY), "append"),
    (COMPACTION_LAG, Some("log.cleaner.min.compaction.lag.ms"), "0"),
    (TIERED, None, "false"),
];

/// Records that expire within the default `log.retention.check.interval.ms` can go with the first check.
const CHECK_INTERVAL_MS: i64 = 5 * 60 * 1_000;

/// Kafka's codes for the dynamic configs of one broker and of the cluster. A higher code has a lower precedence.
const SOURCE_BROKER: i8 = 2;
const SOURCE_CLUSTER: i8 = 3;

/// The values of [`CONFIGS`] in a topic.
#[derive(Clone, Default)]
struct Cleanup(BTreeMap<&'static str, String>);

impl Cleanup {
    fn of(configs: &TopicConfigs) -> Self {
        let mut cleanup = Self::default();
        for (name, ..) in CONFIGS {
            if let Some(value) = configs.entries.iter().find(|it| it.name == name).and_then(|it| it.value.as_ref()) {
                cleanup.set(name, value);
            }
        }
        cleanup
    }

    fn set(&mut self, name: &'static str, value: &str) {
        self.0.insert(name, value.trim().to_ascii_lowercase());
    }

    fn has(&self, name: &str, word: &str) -> bool {
        self.0.get(name).is_some_and(|value| value.contains(word))
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.0.get(name)?.parse().ok()
    }

    /// Returns a limit of retention, if it applies.
    fn limit(&self, name: &str) -> Option<i64> {
        self.number(name).filter(|limit| *limit >= 0 && self.has(POLICY, "delete"))
    }

    /// Returns a limit of retention, if it is new or lower than in `before`.
    fn lowered(&self, before: &Self, name: &str) -> Option<i64> {
        self.limit(name).filter(|limit| before.limit(name).is_none_or(|former| *limit < former))
    }
}

/// Records that new configs no longer keep.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Exposed {
    Any,
    OlderThanMs(i64),
    BeyondBytes(i64),
}

/// Returns each config that keeps less than before, and which records it exposes.
fn exposed(before: &Cleanup, after: &Cleanup) -> Vec<(&'static str, Exposed)> {
    let mut all = Vec::new();
    let is_new = |name, word| after.has(name, word) && !before.has(name, word);
    if is_new(POLICY, "compact") {
        all.push((POLICY, Exposed::Any));
    } else if after.has(POLICY, "compact")
        && after.number(COMPACTION_LAG).zip(before.number(COMPACTION_LAG)).is_some_and(|(new, old)| new < old)
    {
        all.push((COMPACTION_LAG, Exposed::Any));
    }
    if before.has(TIERED, "true") && after.has(TIERED, "false") {
        all.push((TIERED, Exposed::Any));
    }
    let cause = |name| if is_new(POLICY, "delete") { POLICY } else { name };
    if let Some(age) = after.lowered(before, RETENTION_MS) {
        all.push((cause(RETENTION_MS), Exposed::OlderThanMs(age)));
    } else if is_new(RETENTION_BY, "timestamp")
        && let Some(age) = after.limit(RETENTION_MS)
    {
        all.push((RETENTION_BY, Exposed::OlderThanMs(age)));
    }
    if let Some(bytes) = after.lowered(before, RETENTION_BYTES) {
        // The brokers' sizes leave out the remote segments.
        let records = if after.has(TIERED, "true") { Exposed::Any } else { Exposed::BeyondBytes(bytes) };
        all.push((cause(RETENTION_BYTES), records));
    }
    all
}

pub(super) async fn of_configs(driver: &mut Driver, topic: &str, changes: &ConfigChanges) -> Vec<Loss> {
    if CONFIGS.iter().all(|(name, ..)| change(changes, name).is_none()) {
        return Vec::new();
    }
    let configs = match readable(read(driver, call::describe_topic_configs(topic)).await) {
        Ok(configs) => configs,
        Err(loss) => return Vec::from_iter(loss),
    };
    let before = Cleanup::of(&configs);
    let mut after = before.clone();
    for (name, broker_name, assumed) in CONFIGS {
        match change(changes, name) {
            Some(Some(value)) => after.set(name, value),
            Some(None) if configs.overrides.contains(name) => {
                let default = broker_config(driver, None, broker_name).await.and_then(|config| config.value);
                after.set(name, default.as_deref().unwrap_or(assumed));
            }
            _ => {}
        }
    }
    // A service loses its state even if the records are still young.
    if [RETENTION_MS, RETENTION_BYTES].into_iter().any(|name| after.lowered(&before, name).is_some())
        && let Some(owner) = state_owner(driver, topic).await
    {
        return vec![Loss::State { topic: topic.to_owned(), owner }];
    }
    // The brokers demand this config (KIP-950). It counts as consent unless it was set at some earlier time.
    let is_set = configs.entries.iter().any(|it| it.name == DELETE_ON_DISABLE && it.value.as_deref() == Some("true"));
    if !is_set || change(changes, DELETE_ON_DISABLE).is_some() {
        after.0.remove(TIERED);
    }
    Vec::from_iter(of_cleanup(driver, topic, &before, &after).await)
}

/// Returns the losses in all topics that follow these changes to the configs of a broker, or of the cluster.
pub async fn of_defaults(driver: &mut Driver, broker: Option<i32>, changes: &ConfigChanges) -> Vec<Loss> {
    let mut defaults = Vec::new();
    for (name, broker_name, assumed) in CONFIGS {
        match broker_name.and_then(|broker_name| change(changes, broker_name)) {
            Some(Some(value)) => defaults.push((name, value.to_owned())),
            Some(None) => {
                let config = broker_config(driver, broker, broker_name).await;
                let value = config.and_then(|config| value_after_removal(config, broker));
                defaults.push((name, value.unwrap_or_else(|| assumed.to_owned())));
            }
            None => {}
        }
    }
    if defaults.is_empty() {
        return Vec::new();
    }
    let mut topics = match readable(read(driver, call::describe(None)).await) {
        Ok(cluster) => cluster.topics,
        Err(loss) => return Vec::from_iter(loss),
    };
    // The coordinators clean up their topics by rules of their own.
    topics.retain(|topic| !["__consumer_offsets", "__transaction_state"].contains(&topic.name.as_str()));
    let calls: Vec<_> = topics.iter().map(|topic| call::describe_topic_configs(&topic.name)).collect();
    let results = driver.request_all(calls, driver.timeout()).await;
    let mut losses = Vec::new();
    for (topic, result) in topics.iter().zip(results) {
        match readable(result) {
            Ok(configs) => {
                let before = Cleanup::of(&configs);
                let mut after = before.clone();
                for (name, value) in defaults.iter().filter(|(name, _)| !configs.overrides.contains(*name)) {
                    after.set(name, value);
                }
                losses.extend(of_cleanup(driver, &topic.name, &before, &after).await);
            }
            Err(loss) => losses.extend(loss),
        }
    }
    losses.dedup();
    losses
}

/// Returns the last change of a config.
fn change<'a>(changes: &'a ConfigChanges, name: &str) -> Option<Option<&'a str>> {
    changes.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_deref())
}

/// The error is `None` if the topic does not exist.
fn readable<T>(result: Option<Result<T, Failure>>) -> Result<T, Option<Loss>> {
    match result {
        Some(Ok(value)) => Ok(value),
        Some(Err(Failure::Definite { error: UnknownTopicOrPartition | InvalidTopicException, .. })) => Err(None),
        Some(Err(failure)) => Err(Some(Loss::Unknown { why: failure.to_string() })),
        None => Err(Some(Loss::Unknown { why: "no broker has responded".to_owned() })),
    }
}

/// Describes a config of the given broker, or of any that responds.
async fn broker_config(driver: &mut Driver, broker: Option<i32>, name: Option<&str>) -> Option<BrokerConfig> {
    let name = name?;
    let cluster = read_all(driver, [call::describe(Some(Vec::new()))]).await.pop()?;
    let ids = cluster.brokers.iter().map(|it| it.id).filter(|id| broker.is_none_or(|wanted| wanted == *id));
    let calls: Vec<_> = ids.map(call::describe_broker_configs).collect();
    read_all(driver, calls).await.pop()?.into_iter().find(|config| config.name == name)
}

/// Returns the value that applies without the dynamic config of `broker`, or of the cluster.
fn value_after_removal(config: BrokerConfig, broker: Option<i32>) -> Option<String> {
    let removed = if broker.is_some() { SOURCE_BROKER } else { SOURCE_CLUSTER };
    config.synonyms.into_iter().find(|(source, name, _)| *source > removed && *name == config.name)?.2
}

async fn of_cleanup(driver: &mut Driver, name: &str, before: &Cleanup, after: &Cleanup) -> Option<Loss> {
    for (config, records) in exposed(before, after) {
        if has_records(driver, name, records).await.unwrap_or(true) {
            return Some(Loss::Records { topic: name.to_owned(), cause: format!("{config}={}", after.0[config]) });
        }
    }
    None
}

/// Returns `None` if a lookup fails.
async fn has_records(driver: &mut Driver, name: &str, records: Exposed) -> Option<bool> {
    let topic = read_all(driver, [call::describe(Some(vec![name.to_owned()]))]).await.pop()?.topics.pop()?;
    let starts = offsets(driver, &topic, OffsetSpec::Earliest).await?;
    let ends = offsets(driver, &topic, OffsetSpec::Latest).await?;
    if starts == ends {
        return Some(false);
    }
    match records {
        Exposed::Any => Some(true),
        Exposed::OlderThanMs(age) => {
            let cutoff = jiff::Timestamp::now().as_millisecond() + CHECK_INTERVAL_MS - age;
            if cutoff <= 0 {
                return Some(false);
            }
            // After compaction, the first record can be later than the log start offset.
            let firsts = offsets(driver, &topic, OffsetSpec::Timestamp(Timestamp(0))).await?;
            Some(offsets(driver, &topic, OffsetSpec::Timestamp(Timestamp(cutoff))).await? != firsts)
        }
        Exposed::BeyondBytes(limit) => {
            let mut leaders: Vec<i32> = topic.partitions.iter().map(|it| it.leader).collect::<Option<_>>()?;
            leaders.sort_unstable();
            leaders.dedup();
            for result in driver.request_all(leaders.into_iter().map(call::describe_sizes), UNREACHABLE_MAX).await {
                if result?.ok()?.iter().any(|size| size.topic == name && size.bytes > limit) {
                    return Some(true);
                }
            }
            Some(false)
        }
    }
}

/// Looks up an offset in each partition. Returns `None` if that fails in any.
async fn offsets(driver: &mut Driver, topic: &Topic, at: OffsetSpec) -> Option<Vec<Option<Offset>>> {
    let calls: Vec<_> = topic.partitions.iter().map(|it| call::list_offsets(&topic.name, it.partition, at)).collect();
    let results = driver.request_all(calls, crate::limits::CLIENT_TOPIC_MAX).await;
    results.into_iter().map(|result| Some(result?.ok()?.offset)).collect()
}
