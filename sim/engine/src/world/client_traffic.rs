//! Passes the requests that a broker receives, and the responses that it sends, to the oracles and the history.

use tidelog_core::broker::Broker;
use tidelog_core::id::{ConnId, NodeId, RaftGroupId, RequestId};
use tidelog_core::kafka::batch::Batch;
use tidelog_core::kafka::messages::ProduceRequest;
use tidelog_core::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody};
use tidelog_core::level::FeatureLevel;
use tidelog_core::time::Timestamp;
use tidelog_properties::Stamp;
use tidelog_properties::fields::Topic;
use tidelog_properties::producers::Offer;

use super::{Phase, World};
use crate::oracle::{Access, Received, Responded};
use crate::scenario::{SECOND, TopicSpec};

/// Time within which every broker of a fault-free cluster learns of a new leader, in microseconds.
const LEADER_KNOWN_WITHIN: u64 = 5 * SECOND;

impl World {
    /// Returns the highest feature level that the metadata log may contain: the active level, or one that was requested
    /// and not rejected.
    pub(super) fn highest_possible_level(&self) -> FeatureLevel {
        if self.level_requests.is_empty() { self.level } else { self.level.max(self.scenario.versions().1) }
    }

    /// Records a request that a broker is about to handle. `wall` is the broker's own wall clock.
    pub(super) fn observe_request(
        &mut self,
        broker_index: u32,
        wall: Timestamp,
        conn: ConnId,
        id: RequestId,
        request: &Request,
    ) {
        if self.is_application_connection(broker_index, conn) {
            return;
        }
        self.observe_access(broker_index, conn, Access::Request(id, request));
        if self.is_guest(broker_index, conn) {
            return;
        }
        self.oracles.transactions.on_request(self.now, (NodeId(broker_index + 1), conn, id), request);
        self.observe_fencing(&request.body);
        self.observe_lease_request(broker_index, &request.body);
        if let RequestBody::OffsetCommit(commit) = &request.body {
            let now = Stamp::broker(self.now, NodeId(broker_index + 1));
            self.record.row_trail.on_offset_commit(now, commit);
            self.record.cluster_trail.on_offset_commit(now, commit);
        }
        let Some(process) = &self.hosts[broker_index as usize].process else { return };
        let (broker, topics) = (&process.broker, self.scenario.topics.as_slice());
        let batches = match &request.body {
            RequestBody::Produce(produce) if produce.acks != 0 => {
                Some(resolve_batches(broker, produce, &request.batches))
            }
            _ => None,
        };
        let raft_groups = &raft_groups(broker, topics);
        let received = Received { conn, id, request, wall, topics, raft_groups, batches: batches.as_deref() };
        self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_request(cx, &received));
        self.record.incarnations().on_request(broker_index, broker, conn, id, request);
    }

    /// Reports a request that may fence a transactional producer, or let a fenced one continue.
    fn observe_fencing(&mut self, request: &RequestBody) {
        let ids_expire = self.scenario.variations.transactions.is_some_and(|spec| spec.id_expiration > 0);
        let checker = self.record.transactions(self.now);
        match request {
            RequestBody::InitProducerId(init) => match &init.transactional_id {
                Some(id) if init.producer_id < 0 => checker.takeover_requested(id),
                Some(id) if ids_expire => checker.recreation_requested(id),
                Some(_) | None => {}
            },
            RequestBody::WriteTxnMarkers(_) => checker.interrupted(),
            _ => {}
        }
    }

    /// Records a response that a broker sends.
    pub(super) fn observe_response(&mut self, broker_index: u32, conn: ConnId, id: RequestId, response: &Response) {
        if self.is_application_connection(broker_index, conn) {
            return;
        }
        self.observe_access(broker_index, conn, Access::Response(id, response));
        if self.is_guest(broker_index, conn) {
            return;
        }
        let host = &self.hosts[broker_index as usize];
        if let ResponseBody::UpdateFeatures(update) = &response.body
            && ![ErrorCode::None, ErrorCode::RequestTimedOut].map(ErrorCode::code).contains(&update.error_code)
        {
            self.level_requests.remove(&(broker_index, host.incarnation, conn, id));
        }
        let Some(process) = &host.process else { return };
        let (broker, topics) = (&process.broker, self.scenario.topics.as_slice());
        self.oracles.transactions.on_response(
            self.now,
            (host.config.node, conn, id),
            process.booted_at,
            &response.body,
        );
        let settled =
            matches!(self.phase, Phase::Reading { .. } | Phase::Closing { .. }) && self.now >= self.stale_leaders_until;
        let sent = Responded {
            conn,
            id,
            response,
            is_filtered: process.sasl_connections.contains(&conn),
            broker,
            topics,
            raft_groups: &raft_groups(broker, topics),
            excused_until: host.excused_until,
            leaders_known_until: if settled { self.now.saturating_sub(LEADER_KNOWN_WITHIN) } else { 0 },
            hosts: &self.hosts,
            network_faults_until: self.network_faults_until,
        };
        self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_response(cx, &sent));
        self.record.incarnations().on_response(broker_index, broker, conn, id, &response.body);
    }
}

/// Resolves partitions to Raft groups with a broker's metadata. Resolves names only for topics that are never deleted.
fn raft_groups<'a>(broker: &'a Broker, topics: &'a [TopicSpec]) -> impl Fn(Topic<'_>, i32) -> Option<RaftGroupId> + 'a {
    let never_deleted = |name: &str| topics.iter().any(|spec| spec.name == name && spec.deletions == 0);
    move |topic, partition| match topic {
        Topic::Id(id) => broker.inspect().partition_group(id, partition),
        Topic::Name(name) => {
            let (id, _) = never_deleted(name).then(|| broker.inspect().topic(name)).flatten()?;
            broker.inspect().partition_group(id, partition)
        }
    }
}

/// Returns the batches of a Produce request, each with the Raft group that this broker resolves its partition to.
fn resolve_batches(
    broker: &Broker,
    produce: &ProduceRequest,
    batches: &[Result<Batch, ErrorCode>],
) -> Vec<Option<Offer>> {
    let partitions = produce.topic_data.iter().flat_map(|topic| {
        let groups = broker.inspect().topic(&topic.name).map(|(_, groups)| groups).unwrap_or_default();
        topic.partition_data.iter().map(move |partition| groups.get(usize::try_from(partition.index).ok()?).copied())
    });
    let offer = |(group, batch): (Option<RaftGroupId>, &Result<Batch, ErrorCode>)| {
        let (group, batch) = (group?, batch.as_ref().ok()?);
        let sequence = batch.producer_id().map(|id| (id, batch.producer_epoch(), batch.base_sequence()));
        Some(Offer { group, sequence, count: batch.record_count() })
    };
    partitions.zip(batches).map(offer).collect()
}
