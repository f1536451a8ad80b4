//! Response deadlines: a broker must respond within the request's own timeout, or within the broker's bound for that
//! API.
//!
//! No response is expected on a connection that has closed. If a fault holds up a response, its time starts again when
//! that fault ends. A full disk is no such fault.

use std::collections::{BTreeMap, VecDeque};

use tidelog_protocol::id::{ConnId, NodeId, RequestId};
use tidelog_protocol::kafka::{ApiKey, Request, RequestBody};

/// Slack added to every deadline for disk and network latency, in microseconds.
const GRACE: u64 = 1_500_000;
/// The longest time for which a simulated group member delays a rebalance, in microseconds.
const REBALANCE: u64 = 8_000_000;
/// How long a group request may wait for a new coordinator to start serving, in microseconds.
const COORDINATOR_WAIT: u64 = 2_000_000;
/// The limit for a step of a backup, in microseconds. Its reads take longest.
const BACKUP_WAIT: u64 = 10_000_000;
/// The limit for altering configs, in microseconds. These requests carry no timeout.
const ALTER_CONFIGS: u64 = 30_000_000;
/// A broker's clock runs slow by less than `1 / DRIFT`.
const DRIFT: u64 = 16;

/// A request that awaits its response.
#[derive(Clone, Copy, Debug)]
struct Pending {
    id: RequestId,
    api: ApiKey,
    received: u64,
    deadline: u64,
    /// Whether it may wait for a read from the disk, or is queued behind a request that may.
    is_read: bool,
}

/// Gets a broker, and whether a response of it is read from the disk. Returns until when a fault holds that up.
pub(super) type HeldUntil<'a> = &'a dyn Fn(NodeId, bool) -> u64;

/// The pending requests of one connection.
#[derive(Debug, Default)]
struct Connection {
    pending: VecDeque<Pending>,
    /// The deadline for all requests received so far, including those without a response (`acks=0`).
    done: u64,
}

/// The deadlines of the pending requests on all brokers.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    connections: BTreeMap<(NodeId, ConnId), Connection>,
}

/// A response that was late or is overdue. `allowed` and `took` are microseconds since the request arrived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Late {
    pub(super) node: NodeId,
    pub(super) conn: ConnId,
    pub(super) id: RequestId,
    pub(super) api: ApiKey,
    pub(super) received: u64,
    pub(super) allowed: u64,
    pub(super) took: u64,
}

/// Returns how long a request may take when no earlier request delays it, in microseconds. `request_timeout` is the
/// broker's limit for work that needs other brokers, and `store_timeout` that for its object store.
#[expect(clippy::too_many_lines, reason = "one arm for each request")]
pub(super) fn allowed(request: &Request, request_timeout: u64, store_timeout: u64) -> u64 {
    let millis = |ms: i32| u64::try_from(ms).unwrap_or(0) * 1_000;
    match &request.body {
        RequestBody::Produce(produce) => millis(produce.timeout_ms),
        // The leader confirms its leadership before it returns OFFSET_OUT_OF_RANGE.
        RequestBody::Fetch(fetch) => millis(fetch.max_wait_ms).max(request_timeout),
        RequestBody::CreateTopics(create) => millis(create.timeout_ms),
        RequestBody::DeleteTopics(delete) => millis(delete.timeout_ms),
        RequestBody::DeleteRecords(delete) => millis(delete.timeout_ms),
        RequestBody::CreatePartitions(create) => millis(create.timeout_ms),
        RequestBody::AlterConfigs(_)
        | RequestBody::IncrementalAlterConfigs(_)
        | RequestBody::CreateAcls(_)
        | RequestBody::DeleteAcls(_)
        | RequestBody::AlterClientQuotas(_)
        | RequestBody::AlterUserScramCredentials(_) => ALTER_CONFIGS,
        RequestBody::RemoveRaftVoter(_) | RequestBody::UnregisterBroker(_) => millis(30_000),
        RequestBody::AlterPartitionReassignments(alter) => millis(alter.timeout_ms.max(1_000)),
        RequestBody::ElectLeaders(elect) => millis(elect.timeout_ms.max(1_000)),
        RequestBody::AddRaftVoter(add) => millis(add.timeout_ms),
        RequestBody::UpdateFeatures(update) => millis(update.timeout_ms),
        RequestBody::OffsetForLeaderEpoch(_) => request_timeout,
        RequestBody::ListOffsets(list) => millis(list.timeout_ms).max(request_timeout).max(store_timeout),
        RequestBody::InitProducerId(init) if init.transactional_id.is_none() => request_timeout,
        // These wait for the other members to join and for the group leader's assignment.
        RequestBody::JoinGroup(join) => {
            millis(join.rebalance_timeout_ms).max(REBALANCE) + request_timeout + COORDINATOR_WAIT
        }
        RequestBody::SyncGroup(_) => REBALANCE + request_timeout + COORDINATOR_WAIT,
        RequestBody::ShareFetch(fetch) => millis(fetch.max_wait_ms) + request_timeout + COORDINATOR_WAIT,
        // A heartbeat never waits for a write.
        RequestBody::Heartbeat(_) => COORDINATOR_WAIT,
        RequestBody::FindCoordinator(_)
        | RequestBody::LeaveGroup(_)
        | RequestBody::OffsetCommit(_)
        | RequestBody::OffsetFetch(_)
        | RequestBody::DescribeGroups(_)
        | RequestBody::ListGroups(_)
        | RequestBody::DeleteGroups(_)
        | RequestBody::InitProducerId(_)
        | RequestBody::AddPartitionsToTxn(_)
        | RequestBody::AddOffsetsToTxn(_)
        | RequestBody::EndTxn(_)
        | RequestBody::WriteTxnMarkers(_)
        | RequestBody::TxnOffsetCommit(_)
        | RequestBody::DescribeTransactions(_)
        | RequestBody::ListTransactions(_)
        | RequestBody::ConsumerGroupHeartbeat(_)
        | RequestBody::ConsumerGroupDescribe(_)
        | RequestBody::ShareGroupHeartbeat(_)
        | RequestBody::ShareGroupDescribe(_)
        | RequestBody::ShareAcknowledge(_)
        | RequestBody::DescribeShareGroupOffsets(_)
        | RequestBody::AlterShareGroupOffsets(_)
        | RequestBody::DeleteShareGroupOffsets(_)
        | RequestBody::OffsetDelete(_) => request_timeout + COORDINATOR_WAIT,
        RequestBody::DescribeCluster(request) if !request.backup.is_empty() => BACKUP_WAIT,
        RequestBody::Metadata(_)
        | RequestBody::ApiVersions(_)
        | RequestBody::ApiVersionsUnsupported
        | RequestBody::DescribeTopicPartitions(_)
        | RequestBody::DescribeConfigs(_)
        | RequestBody::DescribeCluster(_)
        | RequestBody::DescribeAcls(_)
        | RequestBody::DescribeLogDirs(_)
        | RequestBody::ListPartitionReassignments(_)
        | RequestBody::DescribeClientQuotas(_)
        | RequestBody::DescribeUserScramCredentials(_)
        | RequestBody::SaslHandshake(_)
        | RequestBody::SaslAuthenticate(_)
        | RequestBody::AlterReplicaLogDirs(_)
        | RequestBody::ListConfigResources(_)
        | RequestBody::DescribeProducers(_)
        | RequestBody::DescribeQuorum(_) => 0,
    }
}

pub(super) fn expects_response(request: &Request) -> bool {
    !matches!(&request.body, RequestBody::Produce(produce) if produce.acks == 0)
}

impl Deadlines {
    /// Records a request that may take `allowed` microseconds. Responses are sent in order, so later requests on the
    /// connection may also take until this deadline.
    pub(super) fn received(&mut self, now: u64, key: (NodeId, ConnId), id: RequestId, api: ApiKey, allowed: u64) {
        let deadline = self.reserve(now, key, allowed);
        let pending = &mut self.connections.entry(key).or_default().pending;
        let is_read = matches!(api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::ListOffsets)
            || pending.back().is_some_and(|earlier| earlier.is_read);
        pending.push_back(Pending { id, api, received: now, deadline, is_read });
    }

    /// Reserves `allowed` microseconds on a connection without expecting a response, and returns the deadline.
    pub(super) fn reserve(&mut self, now: u64, key: (NodeId, ConnId), allowed: u64) -> u64 {
        let connection = self.connections.entry(key).or_default();
        connection.done = connection.done.max(now + allowed + allowed / DRIFT + GRACE);
        connection.done
    }

    /// Records a response and returns it if it was late.
    pub(super) fn responded(
        &mut self,
        now: u64,
        key: (NodeId, ConnId),
        id: RequestId,
        held_until: HeldUntil<'_>,
    ) -> Option<Late> {
        let connection = self.connections.get_mut(&key)?;
        let at = connection.pending.iter().position(|pending| pending.id == id)?;
        let pending = connection.pending.remove(at)?;
        late(now, key, pending, held_until)
    }

    pub(super) fn closed(&mut self, node: NodeId, conn: ConnId) {
        self.connections.remove(&(node, conn));
    }

    pub(super) fn exited(&mut self, node: NodeId) {
        self.connections.retain(|(of, _), _| *of != node);
    }

    /// Whether a pending request is still within its deadline.
    pub(super) fn has_time(&self, now: u64, key: (NodeId, ConnId), id: RequestId) -> bool {
        let mut pending = self.connections.get(&key).into_iter().flat_map(|connection| &connection.pending);
        pending.any(|pending| pending.id == id && now <= pending.deadline)
    }

    /// Returns the first overdue response.
    pub(super) fn overdue(&self, now: u64, held_until: HeldUntil<'_>) -> Option<Late> {
        let first = |(key, connection): (&(NodeId, ConnId), &Connection)| {
            connection.pending.front().and_then(|pending| late(now, *key, *pending, held_until))
        };
        self.connections.iter().find_map(first)
    }
}

fn late(now: u64, (node, conn): (NodeId, ConnId), pending: Pending, held_until: HeldUntil<'_>) -> Option<Late> {
    let Pending { id, api, received, deadline, is_read } = pending;
    let deadline = deadline.saturating_add(held_until(node, is_read).saturating_sub(received));
    let late = Late { node, conn, id, api, received, allowed: deadline - received, took: now - received };
    (now > deadline).then_some(late)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: (NodeId, ConnId) = (NodeId(1), ConnId(7));

    #[test]
    fn time_of_a_response_starts_again_after_a_fault() {
        let mut deadlines = Deadlines::default();
        deadlines.received(1_000, KEY, RequestId(1), ApiKey::Fetch, 0);
        deadlines.received(1_000, KEY, RequestId(2), ApiKey::Fetch, 2_000_000);
        assert!(deadlines.overdue(GRACE, &|_, _| 0).is_none());
        let late = deadlines.overdue(GRACE + 2_000, &|_, _| 0).expect("the first response is overdue");
        assert_eq!((late.id, late.took), (RequestId(1), GRACE + 1_000));
        assert!(deadlines.overdue(GRACE + 2_000, &|_, _| 2_000).is_none(), "the broker was paused");
        assert!(deadlines.overdue(GRACE + 2_001, &|_, _| 2_000).is_some(), "the pause was too short to explain it");
        assert!(deadlines.responded(GRACE + 2_000, KEY, RequestId(1), &|_, _| 0).is_some());
        assert!(
            deadlines.responded(GRACE + 2_000, KEY, RequestId(2), &|_, _| 0).is_none(),
            "the second request has a later deadline"
        );
        assert!(deadlines.overdue(u64::MAX, &|_, _| 0).is_none(), "no request is pending");
    }

    #[test]
    fn slow_disk_holds_up_only_reads_and_the_requests_behind_them() {
        let mut deadlines = Deadlines::default();
        let requests = [(1, ApiKey::Produce), (2, ApiKey::Fetch), (3, ApiKey::Produce)];
        for (id, api) in requests {
            deadlines.received(0, KEY, RequestId(id), api, 0);
        }
        let held_until = |_, is_read| if is_read { GRACE } else { 0 };
        let late = requests.map(|(id, _)| deadlines.responded(GRACE + 1, KEY, RequestId(id), &held_until).is_some());
        assert_eq!(late, [true, false, false]);
    }

    #[test]
    fn deadlines_queue_per_connection_and_end_when_it_closes() {
        let mut deadlines = Deadlines::default();
        deadlines.received(0, KEY, RequestId(1), ApiKey::Fetch, 20_000_000);
        deadlines.received(0, KEY, RequestId(2), ApiKey::Fetch, 0);
        assert!(deadlines.responded(20_000_000, KEY, RequestId(1), &|_, _| 0).is_none());
        assert!(
            deadlines.responded(20_000_000, KEY, RequestId(2), &|_, _| 0).is_none(),
            "it inherits the deadline of the first request"
        );
        deadlines.reserve(20_000_000, KEY, 9_000_000);
        deadlines.received(20_000_000, KEY, RequestId(3), ApiKey::Fetch, 0);
        assert!(deadlines.overdue(29_000_000, &|_, _| 0).is_none(), "it is queued behind a request without a response");
        assert!(deadlines.overdue(40_000_000, &|_, _| 0).is_some());
        deadlines.closed(KEY.0, KEY.1);
        assert!(deadlines.overdue(u64::MAX, &|_, _| 0).is_none());
    }
}
