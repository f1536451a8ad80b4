//! The partitions that `tidelog consume` reads, and the end offsets at which it stops.

use std::collections::BTreeMap;

use tidelog_client::{Assignment, Consumed, Failure, IsolationLevel, OffsetSpec, Operation, Progress, Topic, call};
use tidelog_protocol::id::Offset;
use tidelog_protocol::time::Timestamp;
use tokio::time::Instant;

use super::ConsumeArgs;
use super::bounds::Stop;
use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX, find_topic, list_offsets, require_available};
use crate::client::operation_error;
use crate::error::CommandError;
use tidelog_service::client::Driver;
use tidelog_service::limits;

/// Names topics for a message, as in "topic a" or "topics a, b".
pub(super) fn label(topics: &[String]) -> String {
    format!("{} {}", if topics.len() == 1 { "topic" } else { "topics" }, topics.join(", "))
}

pub(super) fn assignment((topic, partition): &TopicPartition, from: OffsetSpec) -> Assignment {
    Assignment { topic: topic.clone(), partition: *partition, from }
}

pub(super) fn partition_of(progress: &Progress) -> TopicPartition {
    (progress.topic.clone(), progress.partition)
}

/// Looks up an offset in each partition. The result omits those that have no leader or no matching record.
pub(super) async fn offsets(
    driver: &mut Driver,
    partitions: &[TopicPartition],
    at: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, CommandError> {
    let found = list_offsets(driver, partitions, at, limits::CLIENT_TOPIC_MAX).await?;
    Ok(found.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
}

/// The topics of a read, and their selected partitions.
pub(super) struct Source {
    pub(super) topics: Vec<Topic>,
    pub(super) partitions: Vec<TopicPartition>,
    /// See [`label`].
    pub(super) label: String,
}

impl Source {
    /// Applies `--isolation-level` to all later polls and offset lookups, and finds the topics.
    pub(super) async fn open(args: &ConsumeArgs, names: &[String], driver: &mut Driver) -> Result<Self, CommandError> {
        let set = driver.run(Operation::SetIsolationLevel { level: args.isolation_level }).await;
        set.map_err(|failure| operation_error("set the isolation level", &failure))?;
        let wanted = args.selected_partitions();
        let mut source = Self { topics: Vec::new(), partitions: Vec::new(), label: label(names) };
        for name in names {
            let topic = find_topic(driver, name).await?;
            let all: Vec<i32> = topic.partitions.iter().map(|it| it.partition).collect();
            if let Some(missing) = wanted.iter().find(|partition| !all.contains(partition)) {
                return Err(CommandError::Failed(format!(
                    "topic {name} has no partition {missing}: --partition must be less than {}",
                    all.len()
                )));
            }
            let selected = all.into_iter().filter(|partition| wanted.is_empty() || wanted.contains(partition));
            source.partitions.extend(selected.map(|partition| (name.clone(), partition)));
            source.topics.push(topic);
        }
        Ok(source)
    }

    pub(super) fn read_error(&self, failure: &Failure) -> CommandError {
        operation_error(&format!("read {}", self.label), failure)
    }
}

/// The end offsets that a read must reach.
#[derive(Default)]
pub(super) struct Ends {
    /// The end offset of each partition that has not been read that far.
    pub(super) unreached: BTreeMap<TopicPartition, i64>,
    /// The partitions whose end offset could not be looked up.
    pub(super) unavailable: Vec<TopicPartition>,
    /// The positions in the unreached partitions, and when one of them last changed.
    last_progress: Option<(Vec<Offset>, Instant)>,
    /// Completes "could not ...".
    action: String,
}

impl Ends {
    pub(super) fn new(source: &Source, unreached: BTreeMap<TopicPartition, i64>) -> Self {
        let action = format!("read all of {}", source.label);
        Self { unreached, unavailable: Vec::new(), last_progress: None, action }
    }

    pub(super) async fn look_up(driver: &mut Driver, source: &Source) -> Result<Self, CommandError> {
        let mut ends = Self::new(source, offsets(driver, &source.partitions, OffsetSpec::Latest).await?);
        ends.unavailable = source.partitions.iter().filter(|it| !ends.unreached.contains_key(*it)).cloned().collect();
        Ok(ends)
    }

    /// Says where the read ends before an open transaction, because committed records may follow that.
    pub(super) async fn report_open_transactions(&self, args: &ConsumeArgs, driver: &mut Driver) {
        if args.isolation_level != IsolationLevel::ReadCommitted {
            return;
        }
        let mut held: Vec<_> = self.unreached.iter().collect();
        // New records alone would also move the last stable offset, so that is looked up after the high watermark.
        for (level, is_later) in [(IsolationLevel::ReadUncommitted, true), (IsolationLevel::ReadCommitted, false)] {
            let calls = held.iter().map(|((topic, partition), _)| {
                call::list_offsets_with_isolation(topic, *partition, OffsetSpec::Latest, level)
            });
            let mut results = driver.request_all(calls, UNREACHABLE_MAX).await.into_iter();
            held.retain(|(_, end)| match results.next().flatten() {
                Some(Ok(found)) => found.offset.is_some_and(|offset| (offset.0 > **end) == is_later),
                _ => false,
            });
        }
        for ((topic, partition), end) in held {
            tidelog_service::warn!(
                "{topic}-{partition} is read up to offset {end}, where an open transaction begins: see \
                 `tidelog txn list`"
            );
        }
    }

    /// Moves each end back to `stop`, if that is earlier.
    pub(super) async fn stop_at(&mut self, driver: &mut Driver, stop: Stop) -> Result<(), CommandError> {
        match stop {
            Stop::End => {}
            Stop::Offset(offset) => self.unreached.values_mut().for_each(|end| *end = offset.min(*end)),
            Stop::Time(time) => {
                let partitions: Vec<_> = self.unreached.keys().cloned().collect();
                let at = OffsetSpec::Timestamp(Timestamp(time));
                let found = list_offsets(driver, &partitions, at, limits::CLIENT_TOPIC_MAX).await?;
                for (partition, end) in std::mem::take(&mut self.unreached) {
                    match found.get(&partition).copied() {
                        Some(offset) => _ = self.unreached.insert(partition, offset.unwrap_or(end).min(end)),
                        None => self.unavailable.push(partition),
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether the record is before the end of its partition.
    pub(super) fn includes(&self, record: &Consumed) -> bool {
        self.unreached.get(&(record.topic.clone(), record.partition)).is_some_and(|end| record.offset.0 < *end)
    }

    /// Whether a partition has been read to its end. A position beyond it counts only once a fetch has accepted it,
    /// because the log may have been truncated.
    pub(super) fn is_reached(&self, at: &Progress) -> bool {
        let is_reached = |end: &i64| at.position.0 == *end || (at.position.0 > *end && at.high_watermark.is_some());
        self.unreached.get(&partition_of(at)).is_none_or(is_reached)
    }

    /// Removes the partitions that have reached their end. Fails if the others have not moved for `timeout`, as when
    /// they lose their leader during the read.
    pub(super) async fn advance(&mut self, driver: &mut Driver, progress: &[Progress]) -> Result<(), CommandError> {
        let mut positions = Vec::new();
        for at in progress {
            if self.is_reached(at) {
                self.unreached.remove(&partition_of(at));
            } else {
                positions.push(at.position);
            }
        }
        match &self.last_progress {
            Some((before, since)) if *before == positions && !positions.is_empty() => {
                if since.elapsed() <= driver.timeout() {
                    return Ok(());
                }
                let stalled = progress.iter().map(partition_of).filter(|it| self.unreached.contains_key(it));
                let stalled: Vec<_> = stalled.collect();
                require_available(driver, &self.action, &stalled).await
            }
            _ => {
                self.last_progress = Some((positions, Instant::now()));
                Ok(())
            }
        }
    }

    /// Fails if a partition was left out, so that a script cannot mistake the output for the whole topic.
    pub(super) async fn require_all(&self, driver: &mut Driver) -> Result<(), CommandError> {
        require_available(driver, &self.action, &self.unavailable).await
    }
}
