//! Keeps a running `tidelog consume` from missing records without a word.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidelog_client::{Failure, OffsetSpec, Operation, Progress, call};
use tidelog_protocol::id::Offset;
use tidelog_service::warn;
use tokio::time::Instant;

use super::source::{Ends, assignment, offsets, partition_of};
use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX, explain_unavailable};
use crate::error::CommandError;
use crate::topic_pattern;
use tidelog_service::client::Driver;

/// A partition may fail for this long without a warning, which is enough for an election.
const STALL_MAX: Duration = Duration::from_secs(5);
pub(super) const NEW_PARTITIONS_INTERVAL: Duration = Duration::from_secs(5);

/// Warns of partitions whose fetches keep failing. They would look like partitions without new records.
#[derive(Default)]
pub(super) struct StallWatch {
    failing_since: BTreeMap<TopicPartition, Instant>,
    reported: BTreeSet<TopicPartition>,
}

impl StallWatch {
    pub(super) async fn check(&mut self, driver: &mut Driver, progress: &[Progress]) {
        let errors = driver.client().retriable_errors().into_iter().filter_map(|error| error.place);
        let not_started = progress.iter().filter(|at| at.position.0 < 0).map(|at| (at.topic.clone(), at.partition));
        let failing: BTreeSet<TopicPartition> = errors.chain(not_started).collect();
        self.reported.retain(|partition| failing.contains(partition));
        self.failing_since.retain(|partition, _| failing.contains(partition));
        let mut stalled = Vec::new();
        for partition in failing {
            let since = self.failing_since.entry(partition.clone()).or_insert_with(Instant::now);
            if since.elapsed() > STALL_MAX && self.reported.insert(partition.clone()) {
                stalled.push(partition);
            }
        }
        if let Some(why) = explain_unavailable(driver, &stalled).await {
            warn!("still trying to read: {why}");
        }
    }
}

/// Returns `topics`, and those that match the pattern now if the brokers respond.
pub(super) async fn with_matches(driver: &mut Driver, topics: &[String], pattern: Option<&str>) -> Vec<String> {
    let mut topics = topics.to_vec();
    if let Some(pattern) = pattern
        && let Some(Some(Ok(mut cluster))) = driver.request_all([call::describe(None)], UNREACHABLE_MAX).await.pop()
    {
        cluster.topics.retain(|topic| !topic_pattern::is_internal(topic));
        topics.extend(topic_pattern::matching(cluster.topics, pattern).into_iter().flatten().map(|it| it.name));
        topics.sort_unstable();
        topics.dedup();
    }
    topics
}

/// Extends the assignment of a consumer without a group when a topic gains partitions, or a new topic matches.
pub(super) struct NewPartitions {
    /// Where the original partitions start.
    from: OffsetSpec,
    pattern: Option<String>,
    added: BTreeSet<TopicPartition>,
    checked: Instant,
}

impl NewPartitions {
    pub(super) fn new(from: OffsetSpec, pattern: Option<String>) -> Self {
        Self { from, pattern, added: BTreeSet::new(), checked: Instant::now() }
    }

    pub(super) async fn assign(
        &mut self,
        driver: &mut Driver,
        topics: &[String],
        progress: &[Progress],
    ) -> Result<(), Failure> {
        if self.checked.elapsed() < NEW_PARTITIONS_INTERVAL {
            return Ok(());
        }
        // A failure only postpones the check.
        let topics = with_matches(driver, topics, self.pattern.as_deref()).await;
        let described = driver.request_all([call::describe(Some(topics))], UNREACHABLE_MAX).await;
        self.checked = Instant::now();
        let mut all: Vec<TopicPartition> = Vec::new();
        for topic in described.into_iter().flatten().flatten().flat_map(|cluster| cluster.topics) {
            all.extend(topic.partitions.iter().map(|it| (topic.name.clone(), it.partition)));
        }
        let mut positions: BTreeMap<TopicPartition, Offset> =
            progress.iter().map(|at| (partition_of(at), at.position)).collect();
        all.retain(|partition| !positions.contains_key(partition));
        if all.is_empty() {
            return Ok(());
        }
        positions.extend(all.iter().map(|partition| (partition.clone(), Offset(-1))));
        self.added.extend(all);
        let partitions = positions.iter().map(|(partition, position)| {
            let from = match position.0 {
                0.. => OffsetSpec::Offset(*position),
                _ if self.added.contains(partition) => OffsetSpec::Earliest,
                _ => self.from,
            };
            assignment(partition, from)
        });
        driver.run(Operation::AssignEach { partitions: partitions.collect() }).await.map(drop)
    }
}

/// Warns of the partitions that have lost records below the position, and moves their ends back if necessary.
pub(super) async fn warn_of_truncations(driver: &mut Driver, ends: &mut Ends) -> Result<(), CommandError> {
    let mut partitions = Vec::new();
    for truncation in driver.client().take_truncations() {
        warn!("{}", truncation.warning());
        partitions.push((truncation.topic, truncation.partition));
    }
    partitions.retain(|partition| ends.unreached.contains_key(partition));
    if !partitions.is_empty() {
        for (partition, latest) in offsets(driver, &partitions, OffsetSpec::Latest).await? {
            ends.unreached.entry(partition).and_modify(|end| *end = latest.min(*end));
        }
    }
    Ok(())
}

/// Warns of the partitions in which the group could not continue at its position.
pub(super) async fn warn_of_resets(driver: &mut Driver) {
    let abandoned = driver.client().take_abandoned_positions();
    if abandoned.is_empty() {
        return;
    }
    let lookups =
        abandoned.keys().map(|(topic, partition)| call::list_offsets(topic, *partition, OffsetSpec::Earliest));
    let starts = driver.request_all(lookups, UNREACHABLE_MAX).await;
    for (((topic, partition), position), start) in abandoned.into_iter().zip(starts) {
        match start.and_then(|start| start.ok()?.offset) {
            Some(start) if position < start => warn!(
                "offsets {position} to {} of {topic}-{partition} were deleted before the group read them; \
                 continuing at offset {start}",
                start.0 - 1
            ),
            _ => warn!("{topic}-{partition} has no offset {position}; the group continues at its earliest offset"),
        }
    }
}
