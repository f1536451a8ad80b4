//! Tracks a sink that flushes on its own schedule: which partitions it knows of, and which of their records it still
//! buffers.
//!
//! Such a sink may discard the records of a partition that is revoked. The task therefore revokes a partition only if
//! the consumer will read it again from its committed offset, and requests no flush while a revocation is in progress.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};
use tidelog_spi::contract::{Class, SinkRecord, ToConnector, TopicPartition};

use super::offsets::{NextOffsets, SinkOffsets, partition_of};
use crate::client::{Consumed, Progress};
use crate::collections::{CollectTree, VecMap};
use crate::id::TopicId;
use crate::task::{Actions, End};

/// The records of one partition in one `Put`.
#[derive(Clone, Copy, Debug)]
struct Span {
    first: i64,
    end: i64,
    bytes: usize,
}

/// A partition that the sink has been assigned.
#[derive(Debug, Default)]
struct Partition {
    /// The topic id and the offset after the last record that was polled.
    polled: Option<(TopicId, i64)>,
    /// The accepted records that are not all durable, oldest first.
    buffered: VecDeque<Span>,
    buffered_bytes: usize,
    /// The records of the `Put` in flight. The sink may still reject them, so they are never committed.
    unaccepted: Option<Span>,
    durable: i64,
}

impl Partition {
    fn set_durable(&mut self, offset: i64) {
        self.durable = self.durable.max(offset);
        let done = self.buffered.partition_point(|span| span.end <= self.durable);
        self.buffered_bytes -= self.buffered.drain(..done).map(|span| span.bytes).sum::<usize>();
    }

    /// Returns the offset of the first record that must be read again after a crash, if there is one.
    fn first_needed(&self) -> Option<i64> {
        let buffered = self.buffered.front().map(|span| span.first.max(self.durable));
        buffered.or(self.unaccepted.map(|span| span.first))
    }
}

/// The progress of giving up all partitions for a rebalance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Handover {
    #[default]
    None,
    /// The last `Revoke` has no reply yet.
    Requested,
    /// The sink has replied, and its last offsets are being committed.
    Confirmed,
}

#[derive(Debug, Default)]
pub(super) struct OwnFlush {
    assigned: BTreeMap<TopicPartition, Partition>,
    /// The offset after the highest record that this attempt has ever put.
    highest: BTreeMap<TopicPartition, i64>,
    /// The partitions of each `Revoke` that the task no longer waits for, oldest first. Until its reply, offsets of
    /// these partitions belong to the former assignment.
    abandoned: VecDeque<BTreeSet<TopicPartition>>,
    handover: Handover,
    /// The topic ids that the sink has received.
    topic_ids: BTreeMap<Arc<str>, TopicId>,
}

impl OwnFlush {
    /// Notifies the sink of changes to the assignment, before it gets the records of this poll.
    ///
    /// A partition is lost without a handover if the task was evicted from its group or the topic was recreated.
    pub(super) fn on_polled(
        &mut self,
        (records, progress): (&[Consumed], &[Progress]),
        offsets: &mut SinkOffsets,
        actions: &mut Actions,
    ) {
        let current = progress.iter().map(partition_of).collect_set();
        let runs = records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic).map(|run| {
            let partition = TopicPartition { topic: run[0].topic.as_str().into(), partition: run[0].partition };
            (partition, (run[0].topic_id, run[0].offset.0, run[run.len() - 1].offset.0 + 1))
        });
        let runs: VecMap<TopicPartition, (TopicId, i64, i64)> = runs.collect();
        let is_lost = |(partition, known): &(&TopicPartition, &Partition)| {
            let next = known.polled.zip(runs.get(*partition));
            !current.contains(*partition) || next.is_some_and(|((id, end), run)| id != run.0 || run.1 < end)
        };
        let lost: Vec<TopicPartition> = self.assigned.iter().filter(is_lost).map(|(it, _)| it.clone()).collect();
        if !lost.is_empty() {
            for partition in &lost {
                self.assigned.remove(partition);
                offsets.forget(partition);
            }
            self.abandoned.push_back(lost.iter().cloned().collect_set());
            actions.connector.push(ToConnector::Revoke { partitions: lost });
        }
        let partitions: Vec<_> = current.into_iter().filter(|it| !self.assigned.contains_key(it)).collect();
        if !partitions.is_empty() {
            self.assigned.extend(partitions.iter().map(|it| (it.clone(), Partition::default())));
            actions.connector.push(ToConnector::Assigned { partitions });
        }
        for (partition, (id, _, end)) in runs {
            if id != TopicId::ZERO && self.topic_ids.insert(Arc::clone(&partition.topic), id) != Some(id) {
                actions
                    .connector
                    .push(ToConnector::TopicId { topic: Arc::clone(&partition.topic), id: id.to_string() });
            }
            self.assigned.entry(partition).and_modify(|known| known.polled = Some((id, end)));
        }
    }

    /// Records a `Put` whose conversion has used `bytes` of memory.
    pub(super) fn on_put(&mut self, records: &[SinkRecord], bytes: usize) {
        let record_bytes = bytes.div_ceil(records.len().max(1)).max(size_of::<Span>());
        for run in records.chunk_by(|a, b| a.place == b.place) {
            let (partition, first, end) = (&run[0].place, run[0].offset, run[run.len() - 1].offset + 1);
            let highest = self.highest.entry(partition.clone()).or_default();
            *highest = end.max(*highest);
            if let Some(known) = self.assigned.get_mut(partition) {
                let span = known.unaccepted.get_or_insert(Span { first, end, bytes: 0 });
                (span.end, span.bytes) = (end, span.bytes + run.len() * record_bytes);
            }
        }
    }

    pub(super) fn on_accepted(&mut self) {
        for known in self.assigned.values_mut() {
            if let Some(span) = known.unaccepted.take().filter(|span| span.end > known.durable) {
                known.buffered.push_back(span);
                known.buffered_bytes += span.bytes;
            }
        }
    }

    pub(super) fn on_flushed_to(&mut self, offsets: Vec<(TopicPartition, i64)>) -> Result<(), End> {
        for (partition, offset) in offsets {
            if self.highest.get(&partition).is_none_or(|highest| offset > *highest) {
                let TopicPartition { topic, partition } = partition;
                let why = format!(
                    "the connector reported that {topic}-{partition} is durable before offset {offset}, but it has not \
                     received the records up to there"
                );
                return Err(End::Failed(Class::Bug, why));
            }
            let is_former = self.abandoned.iter().any(|revoked| revoked.contains(&partition));
            let known = self.assigned.get_mut(&partition).filter(|_| !is_former);
            if let Some(known) = known.filter(|known| known.polled.is_some_and(|(_, end)| offset <= end)) {
                known.set_durable(offset);
            }
        }
        Ok(())
    }

    /// Records the reply to a `Flush` that covered these offsets.
    pub(super) fn on_flushed(&mut self, offsets: NextOffsets) {
        for (partition, (_, offset)) in offsets {
            self.assigned.entry(partition).and_modify(|known| known.set_durable(offset));
        }
    }

    pub(super) fn on_revoked(&mut self) -> Result<(), End> {
        match self.abandoned.pop_front() {
            Some(_) => {}
            None if self.handover == Handover::Requested => self.handover = Handover::Confirmed,
            None => return Err(End::Failed(Class::Bug, "the connector replied to a revocation twice".to_owned())),
        }
        Ok(())
    }

    /// Returns the offsets that are safe to commit. Where the sink buffers nothing, they also pass the records that
    /// were filtered out or skipped.
    pub(super) fn flushed(&self, put: &NextOffsets) -> NextOffsets {
        let safe = |(partition, (id, next)): (&TopicPartition, &(TopicId, i64))| {
            let needed = self.assigned.get(partition).and_then(Partition::first_needed);
            (partition.clone(), (*id, needed.map_or(*next, |needed| needed.min(*next))))
        };
        put.iter().map(safe).collect_map()
    }

    pub(super) fn is_buffer_full(&self, limits: &WorkLimits) -> bool {
        limits.is_reached(WorkLimit::SinkBufferBytes, self.assigned.values().map(|known| known.buffered_bytes).sum())
    }

    /// Returns whether this attempt has ever put a record of the partition.
    pub(super) fn has_put(&self, partition: &TopicPartition) -> bool {
        self.highest.contains_key(partition)
    }

    /// Revokes all partitions for a rebalance, unless that has been done.
    pub(super) fn start_handover(&mut self, actions: &mut Actions) {
        if self.handover == Handover::None && self.assigned.is_empty() {
            self.handover = Handover::Confirmed;
        } else if self.handover == Handover::None {
            self.handover = Handover::Requested;
            actions.connector.push(ToConnector::Revoke { partitions: self.assigned.keys().cloned().collect() });
        }
    }

    pub(super) fn is_handing_over(&self) -> bool {
        self.handover != Handover::None
    }

    pub(super) fn is_handover_confirmed(&self) -> bool {
        self.handover == Handover::Confirmed
    }

    /// Gives up all partitions. A sink's consumer rebalances eagerly, so even those that it gets back restart at their
    /// committed offsets.
    pub(super) fn finish_handover(&mut self, offsets: &mut SinkOffsets, actions: &mut Actions) {
        self.start_handover(actions);
        let revoked = std::mem::take(&mut self.assigned).into_keys().collect_set();
        revoked.iter().for_each(|partition| offsets.forget(partition));
        if std::mem::take(&mut self.handover) == Handover::Requested {
            self.abandoned.push_back(revoked);
        }
    }
}
