//! The losses at which a sink stops: its group's offsets, records that retention has deleted, and tombstones that
//! compaction has removed.
//!
//! The cleaner keeps a tombstone for `delete.retention.ms` after it has first seen it. A sink may therefore have missed
//! one only if it finds compacted records that were appended longer ago than that.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_spi::contract::{Class, TopicPartition};

use crate::client::{ConfigEntry, Failure, Outcome};
use crate::task::End;
use crate::task::restarts::class;
use crate::time::{Duration, Instant};

/// How long the configs of a topic are used before they are read again.
const CONFIGS_AGE_MAX: Duration = Duration::from_secs(60);
const ACCEPT_ALL: &str = "To accept all such losses, set consumer.override.auto.offset.reset=earliest";

/// Builds the failure for a position that is out of range. `log_start` is `None` if it is not known.
pub(super) fn out_of_range(place: &TopicPartition, position: i64, log_start: Option<i64>) -> End {
    let TopicPartition { topic, partition } = place;
    let why = match log_start {
        Some(start) if start > position => format!(
            "{} offsets of {topic}-{partition}, from {position} to {}, were deleted before the sink read them. To accept \
             the gap, stop the connector and alter its offset in that partition to {start}",
            start - position,
            start - 1
        ),
        Some(start) => format!(
            "the sink's offset {position} is beyond the end of {topic}-{partition}, so the topic was replaced or the \
             offset is wrong. Stop the connector and alter its offset in that partition, to {start} to read all records"
        ),
        None => format!(
            "the sink's offset {position} is out of range for {topic}-{partition}. Stop the connector and alter its \
             offset in that partition"
        ),
    };
    End::Failed(Class::Data, format!("{why}. {ACCEPT_ALL}"))
}

/// Builds the failure for a partition that the sink has read, but in which its group has no offset.
pub(super) fn offset_lost(group: &str, place: &TopicPartition) -> End {
    let TopicPartition { topic, partition } = place;
    let why = format!(
        "the offset of group {group} in {topic}-{partition} has expired or was deleted, so the sink would repeat or \
         miss records. Stop the connector, and alter its offset in that partition to continue there, or reset its \
         offsets through the REST API to start again. {ACCEPT_ALL}"
    );
    End::Failed(Class::Data, why)
}

/// Compacted records that a sink has found.
#[derive(Debug)]
pub(super) struct Compacted {
    pub(super) place: TopicPartition,
    /// The sink's position before them.
    pub(super) position: i64,
    /// How long before the fetch they may have been appended.
    pub(super) lag_ms: i64,
}

/// Decides whether compacted records may have included tombstones that the sink has not read.
#[derive(Debug, Default)]
pub(super) struct Tombstones {
    pub(super) undecided: Vec<Compacted>,
    /// When the configs of each topic were read, and its `delete.retention.ms` if it is compacted.
    retentions: BTreeMap<Arc<str>, (Instant, Option<i64>)>,
    /// Says that a topic cannot be checked, until the attempt has reported it.
    pub(super) caveat: Option<String>,
}

impl Tombstones {
    /// Returns a topic whose configs are needed, or `None` if all compacted records so far are harmless.
    ///
    /// # Errors
    ///
    /// Fails if the sink may have missed a tombstone.
    pub(super) fn decide(&mut self, now: Instant) -> Result<Option<Arc<str>>, End> {
        while let Some(Compacted { place: TopicPartition { topic, partition }, position, lag_ms }) =
            self.undecided.last()
        {
            let known = self.retentions.get(topic).filter(|(read_at, _)| now < *read_at + CONFIGS_AGE_MAX);
            let Some((_, retention)) = known else { return Ok(Some(Arc::clone(topic))) };
            if let Some(retention) = retention
                && lag_ms > retention
            {
                let why = format!(
                    "the sink may have missed deletes: {topic}-{partition} was compacted after offset {position} while \
                     the sink was {lag_ms} ms behind, which exceeds delete.retention.ms={retention}. Stop the connector. \
                     Then empty the destination and reset the offsets, or accept the risk by altering the offset in that \
                     partition to {position}. {ACCEPT_ALL}"
                );
                return Err(End::Failed(Class::Data, why));
            }
            self.undecided.pop();
        }
        Ok(None)
    }

    pub(super) fn on_configs(
        &mut self,
        now: Instant,
        topic: Arc<str>,
        result: Result<Outcome, Failure>,
    ) -> Result<(), End> {
        let retention = match result {
            Ok(Outcome::Configs { entries }) => delete_retention_ms(&entries),
            Err(failure) if class(&failure) == Class::Retriable => {
                return Err(End::Failed(Class::Retriable, format!("cannot read the configs of {topic}: {failure}")));
            }
            // A sink keeps running without the right to describe configs.
            Err(failure) if !self.retentions.contains_key(&topic) => {
                self.caveat = Some(format!(
                    "missed deletes in {topic} go unnoticed. Grant DescribeConfigs on that topic; then restart the \
                     task. Cause: {failure}"
                ));
                None
            }
            _ => None,
        };
        self.retentions.insert(topic, (now, retention));
        Ok(())
    }
}

fn delete_retention_ms(entries: &[ConfigEntry]) -> Option<i64> {
    let value = |name: &str| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
    if !value("cleanup.policy")?.contains("compact") {
        return None;
    }
    value("delete.retention.ms")?.parse().ok()
}
