//! Passes the requests that a broker receives, and the responses that it sends, to the oracles.
//!
//! Reads the broker's metadata only to resolve a topic name and partition to a Raft group.

use std::ops::RangeInclusive;

use tidelog_core::broker::Broker;
use tidelog_core::id::{ConnId, NodeId, Offset, RaftGroupId, RequestId};
use tidelog_core::kafka::batch::{self, Batch, Check, views};
use tidelog_core::kafka::messages::MetadataResponse;
use tidelog_core::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody};
use tidelog_core::level::FeatureLevel;
use tidelog_core::time::Timestamp;
use tidelog_properties::fields::Topic;
use tidelog_properties::producers::Offer;

use super::{Phase, World};
use crate::oracle::Oracle;
use crate::scenario::{SECOND, Scenario, TopicSpec};
use crate::workload::history::Recorder;
use crate::workload::incarnations;

/// Time within which every broker of a fault-free cluster learns of a new leader, in microseconds.
const HEARD: u64 = 5 * SECOND;

/// A request as it reaches a broker.
pub(super) struct Asked<'a> {
    pub(super) now: u64,
    /// The broker's own wall clock.
    pub(super) wall: Timestamp,
    pub(super) broker_index: u32,
    pub(super) line: (NodeId, ConnId),
    pub(super) id: RequestId,
    pub(super) request: &'a Request,
}

impl Asked<'_> {
    /// Passes the request to the oracles.
    pub(super) fn shown(&self, broker: &Broker, scenario: &Scenario, oracle: &mut Oracle, record: &mut Recorder) {
        let Self { now, wall, broker_index, line, id, request } = *self;
        let (node, conn) = line;
        oracle.asked(node, conn, id, acks(request));
        oracle.due(now, line, id, request, scenario.settings().request_timeout.0);
        oracle.questioned(self.now, line, id, request, &partitions(broker, &scenario.topics));
        if acks(request).is_some_and(|acks| acks != 0) {
            oracle.sent(node, conn, id, offered(broker, request));
        }
        if let RequestBody::InitProducerId(wish) = &request.body {
            oracle.wants_id(node, conn, id, wish.producer_id);
        }
        record.incarnations().on_request(broker_index, broker, conn, id, request);
        for (range, records) in bounded(&scenario.topics, wall, request) {
            oracle.offered(node, &records, &range);
        }
    }
}

impl World {
    /// Returns the highest feature level that the metadata log may contain: the active level, or one that was requested
    /// and not rejected.
    pub(super) fn highest_possible_level(&self) -> FeatureLevel {
        if self.level_requests.is_empty() { self.level } else { self.level.max(self.scenario.versions().1) }
    }

    /// Passes a response to the oracles.
    pub(super) fn observe_response(&mut self, broker_index: u32, conn: ConnId, id: RequestId, response: &Response) {
        if let ResponseBody::Fetch(fetch) = &response.body {
            self.oracle.served(broker_index + 1, fetch);
            self.oracle.shown(fetch);
        }
        if let ResponseBody::UpdateFeatures(told) = &response.body
            && ![ErrorCode::None, ErrorCode::RequestTimedOut].map(ErrorCode::code).contains(&told.error_code)
        {
            self.level_requests.remove(&(broker_index, self.hosts[broker_index as usize].incarnation, conn, id));
        }
        if let Some(process) = &self.hosts[broker_index as usize].process {
            let groups = partitions(&process.broker, &self.scenario.topics);
            let calm = matches!(self.phase, Phase::Reading { .. } | Phase::Closing { .. });
            let known =
                if calm && self.now >= self.stale_quiescence_until { self.now.saturating_sub(HEARD) } else { 0 };
            self.oracle.told((NodeId(broker_index + 1), conn), id, response, known, &groups);
            if let ResponseBody::Metadata(told) = &response.body
                && let Some(what) = misplaced(&process.broker, told)
            {
                self.oracle.misplaced(NodeId(broker_index + 1), &what);
            }
        }
        if let ResponseBody::InitProducerId(given) = &response.body
            && given.error_code == ErrorCode::None.code()
        {
            self.oracle.gave_id(NodeId(broker_index + 1), conn, id, given.producer_id, given.producer_epoch);
        }
        let (ResponseBody::Produce(produce), Some(process)) =
            (&response.body, &self.hosts[broker_index as usize].process)
        else {
            return;
        };
        self.record.incarnations().on_response(broker_index, &process.broker, conn, id, &response.body);
        let answers = produce.responses.iter().flat_map(|topic| &topic.partition_responses);
        let answers: Vec<_> = answers.map(|answer| (answer.error_code, answer.base_offset)).collect();
        self.oracle.taken(NodeId(broker_index + 1), conn, id, &answers);
        let acks_all = self.oracle.acks_all(NodeId(broker_index + 1), conn, id);
        for topic in produce.responses.iter().filter(|_| acks_all) {
            let spec = self.scenario.topics.iter().find(|spec| spec.name == topic.name && spec.min_insync > 1);
            let known = spec.and_then(|spec| Some((spec, process.broker.inspect().topic(&topic.name)?)));
            // The name of a topic that gets deleted does not identify a Raft group.
            let Some((spec, (_, groups))) = known.filter(|(spec, _)| spec.deletions == 0) else {
                continue;
            };
            let good =
                topic.partition_responses.iter().filter(|answer| answer.error_code == 0 && answer.base_offset >= 0);
            for answer in good {
                if let Some(group) = groups.get(answer.index as usize) {
                    let needed = spec.min_insync as usize;
                    self.oracle.promised(
                        self.now,
                        NodeId(broker_index + 1),
                        *group,
                        Offset(answer.base_offset),
                        needed,
                    );
                }
            }
        }
    }
}

/// Resolves partitions to Raft groups with a broker's metadata. Resolves names only for topics that are never deleted.
fn partitions<'a>(broker: &'a Broker, topics: &'a [TopicSpec]) -> impl Fn(Topic<'_>, i32) -> Option<RaftGroupId> + 'a {
    let lasting = |name: &str| topics.iter().any(|spec| spec.name == name && spec.deletions == 0);
    move |topic, partition| match topic {
        Topic::Id(id) => broker.inspect().partition_group(id, partition),
        Topic::Name(name) => {
            let (id, _) = lasting(name).then(|| broker.inspect().topic(name)).flatten()?;
            broker.inspect().partition_group(id, partition)
        }
    }
}

/// Describes a partition whose replica list does not start with its preferred leader. Kafka's tools rely on that order.
fn misplaced(broker: &Broker, told: &MetadataResponse) -> Option<String> {
    let mut partitions = told.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    partitions.find_map(|(topic, partition)| {
        let group = broker.inspect().partition_group(topic.topic_id, partition.partition_index)?;
        let preferred = i32::try_from(broker.inspect().preferred_leader(group)?.0).ok()?;
        let (name, index) = (topic.name.as_deref().unwrap_or(""), partition.partition_index);
        let first = partition.replica_nodes.first().copied();
        (first != Some(preferred)).then(|| {
            let replicas = &partition.replica_nodes;
            format!(
                "the replicas of {name}-{index} are listed as {replicas:?}, but the preferred leader, broker \
                 {preferred}, must be first"
            )
        })
    })
}

/// Returns the batches of a Produce request, each with the Raft group that this broker resolves its partition to.
fn offered(broker: &Broker, request: &Request) -> Vec<Option<Offer>> {
    let RequestBody::Produce(produce) = &request.body else {
        return Vec::new();
    };
    let partitions = produce.topic_data.iter().flat_map(|topic| {
        let groups = broker.inspect().topic(&topic.name).map(|(_, groups)| groups).unwrap_or_default();
        topic.partition_data.iter().map(move |partition| groups.get(usize::try_from(partition.index).ok()?).copied())
    });
    let offer = |(group, batch): (Option<RaftGroupId>, &Result<Batch, ErrorCode>)| {
        let (group, batch) = (group?, batch.as_ref().ok()?);
        let sequence = batch.producer_id().map(|id| (id, batch.producer_epoch(), batch.base_sequence()));
        Some(Offer { group, sequence, count: batch.record_count() })
    };
    partitions.zip(&request.batches).map(offer).collect()
}

/// The timestamps that a topic allows now, and the value and timestamp of each record of a batch.
type Bounded = (RangeInclusive<i64>, Vec<(u64, i64)>);

/// Returns the batches of a Produce request for topics that limit timestamps.
fn bounded(specs: &[TopicSpec], now: Timestamp, request: &Request) -> Vec<Bounded> {
    let RequestBody::Produce(produce) = &request.body else {
        return Vec::new();
    };
    let topics = produce.topic_data.iter().flat_map(|topic| topic.partition_data.iter().map(move |_| &topic.name));
    let range = |spec: &TopicSpec| now.0.saturating_sub(spec.behind_max_ms)..=now.0.saturating_add(spec.ahead_max_ms);
    let of_batch = |(topic, batch): (&String, &Result<Batch, ErrorCode>)| {
        let spec = specs.iter().find(|spec| spec.name == *topic && spec.bounds_times())?;
        let views = views(batch.as_ref().ok()?.bytes(), Check::Header).flatten();
        let records = views.filter_map(|view| view.records().ok()).flatten();
        let numbered =
            |record: batch::Record| Some((incarnations::number(record.value.as_deref())?, record.timestamp.0));
        Some((range(spec), records.filter_map(numbered).collect()))
    };
    topics.zip(&request.batches).filter_map(of_batch).collect()
}

fn acks(request: &Request) -> Option<i16> {
    match &request.body {
        RequestBody::Produce(produce) => Some(produce.acks),
        _ => None,
    }
}
