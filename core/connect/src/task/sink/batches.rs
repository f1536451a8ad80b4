//! Converts the records that a sink task has fetched into batches for its connector.
//!
//! A small record can expand to a large value, so records are converted only as the connector takes them, in batches of
//! a limited size. That limit also bounds the time that one step spends on conversion. The batches count against the
//! memory pool of the process, and are small while that is scarce.

use std::collections::VecDeque;
use std::sync::Arc;

use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};
use tidelog_spi::contract::{Class, SinkRecord, TopicPartition};

use super::offsets::SinkOffsets;
use crate::client::memory::{GRANT_BYTES_MIN, MemoryAccount};
use crate::client::{Consumed, Progress, Record};
use crate::task::bad_records::{BadRecords, Origin};
use crate::task::pipeline::{Pipeline, Unconverted, serialized_bytes};
use crate::task::{Actions, End, TaskSpec};

/// A bad record counts as this many times its size, because conversion may have failed only after much work.
const BAD_RECORD_WEIGHT: usize = 64;

/// Converted records for one `Put`.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) records: Vec<SinkRecord>,
    /// The memory that their conversion has used.
    pub(super) bytes: usize,
    /// The same records as they were consumed, if there is a dead letter queue.
    pub(super) originals: Vec<Consumed>,
}

/// The records between the consumer and the connector.
#[derive(Debug)]
pub(in crate::task) struct Batches {
    pub(in crate::task) pipeline: Pipeline,
    /// Records that a poll has returned. They count as fetched once they are converted.
    pub(super) unconverted: VecDeque<Consumed>,
    /// The consumer's positions after that poll.
    polled_to: Vec<Progress>,
    /// The batch that the connector gets next.
    pub(super) next: Batch,
    pub(super) limits: WorkLimits,
    /// Holds the converted records. The task's client counts the unconverted ones.
    account: Option<Box<dyn MemoryAccount>>,
}

impl Batches {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        Self {
            pipeline: Pipeline::new(spec),
            unconverted: VecDeque::new(),
            polled_to: Vec::new(),
            next: Batch::default(),
            limits: spec.client.limits.clone(),
            account: spec.client.memory.0.map(|open| open()),
        }
    }

    pub(super) fn is_memory_scarce(&self) -> bool {
        self.account.as_ref().is_some_and(|account| account.is_scarce())
    }

    /// Counts the next batch, and the `put_bytes` that the connector has not accepted yet.
    pub(super) fn report_memory(&mut self, put_bytes: usize) {
        let next_bytes = if self.next.records.is_empty() { 0 } else { self.next.bytes };
        if let Some(account) = &mut self.account {
            account.set(put_bytes + next_bytes);
        }
    }

    pub(super) fn on_polled(&mut self, records: Vec<Consumed>, progress: Vec<Progress>) {
        (self.unconverted, self.polled_to) = (records.into(), progress);
    }

    /// Returns the number of records, converted or not.
    pub(super) fn len(&self) -> usize {
        self.unconverted.len() + self.next.records.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn clear(&mut self) {
        self.unconverted.clear();
        self.next = Batch::default();
    }

    /// Discards the unconverted records of all partitions but these, because they will be fetched again.
    pub(super) fn keep_only(&mut self, assigned: &[Progress]) {
        let is_assigned =
            |topic: &str, partition| assigned.iter().any(|at| at.partition == partition && at.topic == topic);
        self.unconverted.retain(|record| is_assigned(&record.topic, record.partition));
        self.polled_to.retain(|at| is_assigned(&at.topic, at.partition));
    }

    /// Converts the records of the next batch, up to one that must wait for the schema registry. `topics` are the names
    /// to share between records.
    ///
    /// # Errors
    ///
    /// Stops at the first bad record and discards the later ones, unless errors are tolerated.
    pub(super) fn convert(
        &mut self,
        topics: &[Arc<str>],
        offsets: &mut SinkOffsets,
        bad_records: &mut BadRecords,
        actions: &mut Actions,
    ) -> Result<(), End> {
        let bytes_max = if self.is_memory_scarce() { GRANT_BYTES_MIN } else { usize::MAX };
        let batch = &mut self.next;
        batch.records.reserve(self.unconverted.len());
        batch.bytes = 0;
        while !self.limits.is_reached(WorkLimit::SinkBatchBytes, batch.bytes)
            && batch.bytes < bytes_max
            && let Some(mut record) = self.unconverted.pop_front()
        {
            let topic = match topics.iter().find(|name| ***name == *record.topic) {
                Some(name) => Arc::clone(name),
                None => Arc::from(record.topic.as_str()),
            };
            let (place, offset) = (TopicPartition { topic, partition: record.partition }, record.offset.0);
            let (next, bytes) =
                ((record.topic_id, offset + 1), serialized_bytes(record.key.as_ref(), record.value.as_ref()));
            offsets.start.entry(place.clone()).or_insert((record.topic_id, offset));
            let original = bad_records.are_kept().then(|| record.clone());
            let converted = match self.pipeline.read(&mut record, &place, &mut batch.bytes) {
                Ok(converted) => Ok(converted),
                Err(Unconverted::Bad(error)) => Err(error),
                Err(Unconverted::Exposing(error)) => {
                    actions.metrics.record_errors += 1;
                    self.unconverted.clear();
                    let record = origin(&place, offset).description;
                    return Err(End::Failed(Class::Data, format!("cannot write {record}: {}", error.why)));
                }
                Err(Unconverted::Waiting) => {
                    self.unconverted.push_front(record);
                    break;
                }
            };
            actions.use_topic(&place.topic);
            actions.metrics.bytes += bytes as u64;
            match converted {
                Ok(Some(record)) => {
                    batch.originals.extend(original);
                    batch.records.push(record);
                }
                Ok(None) => {}
                Err(error) if bad_records.are_tolerated() && error.suggests_config => {
                    actions.metrics.record_errors += 1;
                    self.unconverted.clear();
                    let hint =
                        "The converter never returns fields, so every record would be skipped: use JsonConverter";
                    return Err(End::Failed(Class::Config, format!("{}. {hint}", error.why)));
                }
                Err(error) if bad_records.are_tolerated() => {
                    batch.bytes += BAD_RECORD_WEIGHT * bytes;
                    bad_records.skip(origin(&place, offset), error, original.map(dead_letter), actions);
                }
                Err(error) => {
                    actions.metrics.record_errors += 1;
                    self.unconverted.clear();
                    return Err(bad_record(&place, offset, "cannot be converted or transformed", &error.why));
                }
            }
            offsets.fetched.insert(place, next);
        }
        self.pipeline.log_warnings(actions);
        if self.unconverted.is_empty() {
            offsets.pass_skipped(&std::mem::take(&mut self.polled_to));
        }
        Ok(())
    }
}

pub(super) fn is_in(record: &Consumed, place: &TopicPartition) -> bool {
    record.partition == place.partition && *record.topic == *place.topic
}

pub(super) fn origin(TopicPartition { topic, partition }: &TopicPartition, offset: i64) -> Origin {
    let description = format!("the record at offset {offset} of {topic}-{partition}");
    Origin { position: [topic.to_string(), partition.to_string(), offset.to_string()], description, number: 0 }
}

/// Returns a consumed record unchanged, to be produced again.
pub(super) fn dead_letter(Consumed { key, value, headers, timestamp, .. }: Consumed) -> Record {
    Record { key, value, headers, timestamp: Some(timestamp) }
}

/// Builds the failure for a record that the task cannot get past.
pub(super) fn bad_record(place: &TopicPartition, offset: i64, kind: &str, why: &str) -> End {
    let hint = format!(
        "Fix the cause, skip such records with errors.tolerance=all (set errors.deadletterqueue.topic.name to \
             keep them), or stop the connector and alter its offset to {}",
        offset + 1
    );
    End::Failed(Class::Data, format!("{} {kind}: {why}. {hint}", origin(place, offset).description))
}
