//! Checks the fetches and the searches by time of every partition that has or had remote segments.

use std::collections::BTreeMap;

use tidelog_broker::broker::Tiers;
use tidelog_properties::fields::Topic;
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{ConnId, NodeId, ProducerId, RaftGroupId, TopicId};
use tidelog_protocol::kafka::batch::{Check, StoredView, views};
use tidelog_protocol::kafka::messages::{FetchResponse, ListOffsetsPartitionResponse, PartitionData};
use tidelog_protocol::kafka::{ErrorCode, Records, RequestBody, ResponseBody};

use super::history::History;
use super::{Partition, report};
use crate::disturbances::{Disturbance, Rule};
use crate::oracle::hooks::{Context, Received, RequestKey, Responded};
use crate::scenario::SECOND;

/// The timestamp with which ListOffsets asks for the record with the largest one (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// How long a failed download can make reads fail, in microseconds. Its earlier attempts may have been slow.
const FAILURE_LINGERS: u64 = 2 * SECOND;

/// The offset of the record that a response gets wrong, and a description.
type Problem = (i64, String);

/// A request that awaits its response.
struct Pending {
    received_at: u64,
    is_committed: bool,
    /// The time until which a fetch may wait for records, if it needs only one byte.
    max_wait: Option<u64>,
    /// The offset or the timestamp for each partition, and the state of its replica.
    partitions: BTreeMap<RaftGroupId, (i64, Tiers)>,
}

#[derive(Default)]
pub(super) struct Reads(BTreeMap<RequestKey, Pending>);

fn topic(name: &str, id: TopicId) -> Topic<'_> {
    if id == TopicId::ZERO { Topic::Name(name) } else { Topic::Id(id) }
}

fn batches_of(data: &PartitionData) -> Vec<StoredView> {
    views(data.records.as_ref().map(Records::to_bytes).unwrap_or_default(), Check::Header).flatten().collect()
}

impl Reads {
    /// Forgets the requests on one connection of a broker, or on all of them.
    pub(super) fn close(&mut self, node: NodeId, conn: Option<ConnId>) {
        self.0.retain(|(at, on, _), _| *at != node || conn.is_some_and(|conn| conn != *on));
    }

    pub(super) fn on_request(&mut self, cx: &Context<'_>, received: &Received<'_>) {
        let mut partitions = BTreeMap::new();
        let mut has_duplicates = false;
        let mut add = |topic: Topic<'_>, index: i32, wanted: i64| {
            let Some(group) = (received.raft_groups)(topic, index) else { return };
            if let Some(tiers) = received.broker.inspect().tiers(group) {
                has_duplicates |= partitions.insert(group, (wanted, tiers)).is_some();
            }
        };
        let (isolation_level, max_wait) = match &received.request.body {
            RequestBody::Fetch(request) => {
                for of in &request.topics {
                    of.partitions
                        .iter()
                        .for_each(|it| add(topic(&of.topic, of.topic_id), it.partition, it.fetch_offset));
                }
                // An incremental fetch also reads partitions that it does not name.
                let ends_with_any_record = request.min_bytes == 1 && request.session_epoch <= 0;
                let max_wait = if ends_with_any_record { u64::try_from(request.max_wait_ms).ok() } else { None };
                (request.isolation_level, max_wait.map(|ms| ms * 1_000))
            }
            RequestBody::ListOffsets(request) => {
                for of in &request.topics {
                    of.partitions.iter().for_each(|it| add(Topic::Name(&of.name), it.partition_index, it.timestamp));
                }
                (request.isolation_level, None)
            }
            _ => return,
        };
        if !has_duplicates {
            let pending = Pending { received_at: cx.now, is_committed: isolation_level == 1, max_wait, partitions };
            self.0.insert((cx.node, received.conn, received.id), pending);
        }
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        sent: &Responded<'_>,
        partitions: &BTreeMap<RaftGroupId, Partition>,
    ) {
        let Some(pending) = self.0.remove(&(cx.node, sent.conn, sent.id)) else { return };
        let broker = sent.broker.inspect();
        let mut check = |group: Option<RaftGroupId>,
                         error: i16,
                         problem: &dyn Fn(&History, i64, Tiers) -> Option<Problem>| {
            let (group, (wanted, before)) = pending.partitions.get_key_value(&group?)?;
            let Partition { name: Some(name), histories, listed, .. } = partitions.get(group)? else { return None };
            let now = broker.tiers(*group).filter(|now| now.recoveries == before.recoveries && !listed.is_empty())?;
            let history = histories.get(&now.recoveries)?;
            let (rule, (offset, problem)) = if error == ErrorCode::KafkaStorageError.code() {
                cx.findings.situations.insert("remote_read_failed");
                ("store-error-unexplained", (*wanted, pending.unexplained_error(cx.node, sent, history, *wanted)?))
            } else if error == ErrorCode::OffsetOutOfRange.code() {
                let is_in_log = (now.log_start.0..=before.next_offset.0).contains(wanted);
                (
                    "wrong-tiered-read",
                    is_in_log.then(|| (*wanted, format!("offset {wanted} is reported as out of range")))?,
                )
            } else if error == 0 {
                ("wrong-tiered-read", problem(history, *wanted, *before)?)
            } else {
                return None;
            };
            let details = Details::new("the committed records, or an error that a fault explains", problem.clone())
                .about([name.subject(), Subject::Offset(offset), Subject::Request(cx.node, sent.conn, sent.id)])
                .fact(Fact::broker(pending.received_at, cx.node, format!("receives a request for {name}")));
            report(cx, rule, &format!("responds to a read of {name}: {problem}"), details);
            Some(())
        };
        match &sent.response.body {
            ResponseBody::Fetch(response) => {
                for (of, data) in response.responses.iter().flat_map(|of| of.partitions.iter().map(move |it| (of, it)))
                {
                    let group = (sent.raft_groups)(topic(&of.topic, of.topic_id), data.partition_index);
                    check(group, data.error_code, &|history, from, _| pending.wrong_batches(history, from, data));
                }
                pending.check_local_reads(cx, sent, response);
            }
            ResponseBody::ListOffsets(response) => {
                for (of, data) in response.topics.iter().flat_map(|of| of.partitions.iter().map(move |it| (of, it))) {
                    let group = (sent.raft_groups)(Topic::Name(&of.name), data.partition_index);
                    check(group, data.error_code, &|history, timestamp, before| {
                        wrong_offset(history, timestamp, before, data)
                    });
                }
            }
            _ => {}
        }
    }
}

/// Describes a search whose result lies beyond a record that it should have found.
fn wrong_offset(
    history: &History,
    timestamp: i64,
    before: Tiers,
    found: &ListOffsetsPartitionResponse,
) -> Option<Problem> {
    let stable = before.last_stable.0;
    let skipped = match timestamp {
        MAX_TIMESTAMP => history.first_since(found.timestamp.saturating_add(1), stable),
        0.. => history.first_since(timestamp, if found.offset < 0 { stable } else { found.offset }),
        _ => None,
    };
    let offset = skipped?;
    Some((offset, format!("the search for timestamp {timestamp} yields offset {}, not {offset}", found.offset)))
}

impl Pending {
    fn unexplained_error(&self, node: NodeId, sent: &Responded<'_>, history: &History, wanted: i64) -> Option<String> {
        let since = self.received_at.saturating_sub(FAILURE_LINGERS);
        let is_search = matches!(sent.response.body, ResponseBody::ListOffsets(_));
        let is_remote = is_search || wanted < history.stored_below;
        let mut causes = vec![Disturbance::Damaged(node)];
        if is_remote {
            causes.extend([Disturbance::StoreFailure(node), Disturbance::ObjectGone(node)]);
        }
        let is_excused = sent.disturbances.excuse(Rule::StoreErrorUnexplained, causes, since);
        (!is_excused).then(|| "it fails with KAFKA_STORAGE_ERROR, although no fault concerns it".to_owned())
    }

    fn wrong_batches(&self, history: &History, from: i64, data: &PartitionData) -> Option<Problem> {
        let batches = batches_of(data);
        if let Some(offset) = history.first_difference(from..from, &batches) {
            let text = format!("the batches from offset {from} on differ from the committed ones at offset {offset}");
            return Some((offset, text));
        }
        let aborted =
            data.aborted_transactions.iter().flatten().map(|it| (ProducerId(it.producer_id), it.first_offset));
        let offset = self.is_committed.then(|| history.unlisted_abort(&batches, &aborted.collect::<Vec<_>>()))??;
        Some((offset, format!("it does not list the aborted transaction at offset {offset}")))
    }

    /// Checks that a fetch which also reads from the store does not come back empty while it could read from the disk.
    fn check_local_reads(&self, cx: &mut Context<'_>, sent: &Responded<'_>, response: &FetchResponse) {
        let mut local = None;
        let mut is_remote = false;
        for (of, data) in response.responses.iter().flat_map(|of| of.partitions.iter().map(move |it| (of, it))) {
            let Some(group) = (sent.raft_groups)(topic(&of.topic, of.topic_id), data.partition_index) else { continue };
            let (Some((from, before)), Some(now)) = (self.partitions.get(&group), sent.broker.inspect().tiers(group))
            else {
                continue;
            };
            let has_records = data.records.as_ref().is_some_and(|records| !records.to_bytes().is_empty());
            if has_records && *from < before.first_local.0 {
                cx.findings.situations.insert("remote_records_fetched");
            }
            if has_records || data.error_code != 0 || data.preferred_read_replica >= 0 {
                return;
            }
            is_remote |= *from < before.first_local.0;
            if (now.first_local.0..before.last_stable.0).contains(from) && *from >= now.compacted_to.0 {
                local = Some(group);
            }
        }
        let (Some(group), Some(max_wait), true) = (local, self.max_wait, is_remote) else { return };
        let causes = sent.user.map(Disturbance::Quota).into_iter().chain(Disturbance::of_broker(cx.node));
        if !sent.disturbances.excuse(Rule::LocalReadDelayed, causes, self.received_at)
            && cx.now >= self.received_at + max_wait
        {
            let details = Details::new("the local records", "no records")
                .about([Subject::RaftGroup(group), Subject::Request(cx.node, sent.conn, sent.id)]);
            report(cx, "local-read-delayed", "holds back local records while a fetch waits for the store", details);
        }
    }
}
