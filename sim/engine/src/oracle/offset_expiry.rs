//! Follows `__consumer_offsets` for the `groups` oracle, in runs in which committed offsets can expire.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Inspection;
use tidelog_broker::controller::command::TopicKind;
use tidelog_properties::groups::ConsumerGroups;
use tidelog_properties::offset_expiry::OffsetExpiry;
use tidelog_protocol::id::{Offset, ProducerId, RaftGroupId};
use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::kafka::batch::{Check, Marker, Record, views};
use tidelog_protocol::time::Timestamp;

use super::hooks::{Context, Emitted};
use super::true_time::TrueTime;
use crate::report::verdict::Verdict;
use crate::scenario::Scenario;

/// The Raft groups of each partition: one for each incarnation of its topic, oldest first.
pub(super) type Incarnations = BTreeMap<(String, i32), BTreeSet<RaftGroupId>>;

pub(super) struct OffsetsLog {
    pub(super) checker: OffsetExpiry,
    pub(super) time: TrueTime,
    /// The offset up to which each partition of `__consumer_offsets` has been checked.
    ends: BTreeMap<RaftGroupId, Offset>,
    /// The records of each open transaction.
    pending: BTreeMap<(RaftGroupId, ProducerId), Vec<Record>>,
}

impl OffsetsLog {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let retention_ms = scenario.settings().groups.offsets_retention.as_millis().try_into().unwrap_or(i64::MAX);
        let lasting = scenario.topics.iter().filter(|topic| topic.deletions == 0).map(|topic| topic.name.clone());
        let checker = OffsetExpiry::new(retention_ms, lasting.collect());
        Self { checker, time: TrueTime::new(scenario), ends: BTreeMap::new(), pending: BTreeMap::new() }
    }

    /// Exempts the groups whose offsets a request removes, or gives another retention time. Notes who leaves a group.
    pub(super) fn on_request(&mut self, request: &RequestBody, wall: Timestamp) {
        match request {
            RequestBody::ConsumerGroupHeartbeat(leave) if leave.member_epoch == -1 => {
                self.checker.member_leaves(&leave.group_id, &leave.member_id, wall);
            }
            RequestBody::DeleteGroups(delete) => delete.groups_names.iter().for_each(|it| self.checker.exempt(it)),
            RequestBody::ConsumerGroupHeartbeat(heartbeat) => self.checker.may_upgrade(&heartbeat.group_id),
            RequestBody::OffsetDelete(delete) => self.checker.exempt(&delete.group_id),
            RequestBody::OffsetCommit(commit) if commit.retention_time_ms >= 0 => self.checker.exempt(&commit.group_id),
            _ => {}
        }
    }

    /// Learns the partitions of `__consumer_offsets` from a broker's metadata.
    pub(super) fn read_metadata(&mut self, broker: Inspection<'_>) {
        let topics = broker.image().into_iter().flat_map(|image| image.topics().values());
        for partition in topics.filter(|topic| topic.kind == TopicKind::Offsets).flat_map(|topic| &topic.partitions) {
            self.ends.entry(partition.group).or_insert(Offset(0));
        }
    }

    /// Checks the records below `end` that no replica of `partition` has applied before, and reports the offsets that
    /// they remove to `groups`.
    pub(super) fn on_applied(
        &mut self,
        (partition, end): (RaftGroupId, Offset),
        emitted: &Emitted<'_>,
        incarnations: &Incarnations,
        groups: &mut ConsumerGroups,
        cx: &mut Context<'_>,
    ) {
        let Some(next) = self.ends.get_mut(&partition) else { return };
        while *next < end
            && let Some(bytes) = emitted.broker.inspect().applied_batch(partition, *next, |it| emitted.disk.content(it))
            && let Some(Ok(batch)) = views(bytes, Check::Header).next()
        {
            *next = Offset(batch.last_offset().0 + 1);
            // An offset of a transaction renews the retention only if the transaction commits.
            let records = if let Some(marker) = Marker::read(&batch) {
                self.pending.remove(&(partition, marker.producer_id)).filter(|_| marker.committed).unwrap_or_default()
            } else if let Some(producer) = batch.producer_id().filter(|_| batch.header().is_transactional()) {
                self.pending.entry((partition, producer)).or_default().extend(batch.records().unwrap_or_default());
                continue;
            } else {
                batch.records().unwrap_or_default()
            };
            for mut record in records {
                // The checker takes a tombstone's timestamp for the time of the expiry.
                if record.value.is_none() {
                    record.timestamp = record.timestamp.min(self.time.latest(cx.now));
                }
                match self.checker.appended(&record) {
                    Ok(None) => {}
                    Ok(Some(removed)) => {
                        let targets = incarnations.get(&(removed.topic, removed.partition));
                        targets.into_iter().flatten().for_each(|target| groups.expired(&removed.group, *target));
                    }
                    Err(violation) => cx.findings.push(Verdict::History, *violation),
                }
            }
        }
    }
}
