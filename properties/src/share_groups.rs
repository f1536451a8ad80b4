//! Checks the deliveries of share groups (KIP-932).
//!
//! | rule | property |
//! |---|---|
//! | `lock-broken` | No second member receives a record while the first holds it, has its session, and has used under 7/8 of the lock. |
//! | `foreign-acknowledgement` | While a member holds a record in that way, the acknowledgement of another member fails. |
//! | `delivery-count` | The delivery counts of a record rise strictly, and never exceed the limit. |
//! | `redelivered` | No record is delivered after a successful accept or reject. |
//! | `share-skip` | Every record below the start offset was accepted, rejected or delivered as often as the limit allows. |
//! | `share-late` | Without faults, a fetch receives an unfinished record at most 2 s after its lock has expired. |
//! | `dead-letter-lost` | With a dead letter topic, every record below the start offset was accepted or has a dead letter. |
//! | `dead-letter-wrong` | A dead letter names a record that was rejected or reached the limit, and has Kafka's headers and the configured copy. |
//!
//! Call it with every request that reaches a broker and every response that leaves one. A request takes effect at some
//! moment between the two, or at any later time if its result is unknown.

mod dead_letters;
mod partition;
mod requests;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId};
use tidelog_protocol::kafka::messages::ShareFetchResponse;
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use crate::fields::{Groups as Partitions, Topic};
use crate::ownership::RequestKey;
use crate::violation::Violations;
use crate::{DetailedViolation, Stamp};
pub use dead_letters::DeadLetterLogs;
use partition::{Delivery, Moment, Partition, Problem};
use requests::{ResetRequest, ResetResult, SessionRequest};

/// The session epoch of a request that opens a share session, and of one that closes it.
const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// How long after the expiry of its lock a record must be available, in microseconds.
const EXPIRY_DELAY_MAX: u64 = 2_000_000;

#[derive(Debug, Default)]
struct Group {
    partitions: BTreeMap<RaftGroupId, Partition>,
    /// The sequence number at which a session of each member may last have ended.
    session_ends: BTreeMap<String, u64>,
    /// The partitions of each member's session with each broker.
    sessions: BTreeMap<(NodeId, String), BTreeSet<RaftGroupId>>,
    /// The sequence numbers at which a connection closed during a fetch, which may have acquired records.
    lost_fetches: Vec<u64>,
    /// Whether the state of an unknown partition may have been reset.
    is_unchecked: bool,
}

/// The checker's model of a partition's log.
#[derive(Debug, Default)]
struct Log {
    start: i64,
    is_compacted: bool,
    /// A leader change may lose the response for records that are acquired.
    elections: Vec<Moment>,
}

#[derive(Debug)]
enum Pending {
    Session(SessionRequest),
    Reset(ResetRequest),
}

/// The share group checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct ShareGroups {
    now: Moment,
    delivery_limit: Option<i16>,
    /// When all faults ended, in microseconds.
    faults_end: Option<u64>,
    groups: BTreeMap<String, Group>,
    logs: BTreeMap<RaftGroupId, Log>,
    pending: BTreeMap<RequestKey, (Moment, Pending)>,
    /// The groups and members that have opened a session on each connection.
    opened: BTreeMap<(NodeId, ConnId), BTreeSet<(String, String)>>,
    situations: BTreeSet<&'static str>,
    violations: Violations,
}

impl ShareGroups {
    /// Creates a checker for groups with this `share.delivery.count.limit`. Without one, it does not check the limit,
    /// and reports neither `share-skip` nor `share-late`.
    pub fn new(delivery_limit: Option<i16>) -> Self {
        Self { delivery_limit, ..Self::default() }
    }

    /// Starts the next event. `clock` must advance at least as fast as any broker's monotonic clock, in microseconds.
    pub fn at(&mut self, stamp: Stamp, clock: u64) {
        self.now = Moment { sequence: self.now.sequence + 1, stamp, clock };
    }

    /// Requires timely deliveries from now on, because all faults have ended.
    pub fn expect_progress(&mut self) {
        self.faults_end.get_or_insert(self.now.stamp.at);
    }

    /// Restarts the time for deliveries, because reads may have had to wait until now.
    pub fn postpone_progress(&mut self) {
        self.faults_end = self.faults_end.map(|_| self.now.stamp.at);
    }

    /// Records that a partition has elected a leader.
    pub fn elected(&mut self, partition: RaftGroupId) {
        self.logs.entry(partition).or_default().elections.push(self.now);
    }

    /// Records a partition's log start offset. Records below it are never delivered.
    pub fn log_starts_at(&mut self, partition: RaftGroupId, offset: i64) {
        let log = self.logs.entry(partition).or_default();
        log.start = log.start.max(offset);
    }

    /// Records that compaction may remove any record of a partition.
    pub fn compacted(&mut self, partition: RaftGroupId) {
        self.logs.entry(partition).or_default().is_compacted = true;
    }

    /// Records a request that reached a broker.
    pub fn requested(&mut self, key: RequestKey, body: &RequestBody, partitions: Partitions<'_>) {
        if let Some(request) = SessionRequest::read(body, partitions) {
            self.session_requested(key, &request);
            self.pending.insert(key, (self.now, Pending::Session(request)));
        } else if let Some(request) = ResetRequest::read(body, partitions) {
            let group = self.groups.entry(request.group.clone()).or_default();
            group.is_unchecked |= request.has_unknown_partition;
            for (partition, _) in &request.starts {
                group.partitions.entry(*partition).or_default().reset_requested(self.now);
            }
            self.pending.insert(key, (self.now, Pending::Reset(request)));
        } else if let RequestBody::DeleteGroups(delete) = body {
            let deleted = self.groups.iter_mut().filter(|(name, _)| delete.groups_names.contains(name));
            deleted.for_each(|(_, group)| group.is_unchecked = true);
        }
    }

    fn session_requested(&mut self, (node, conn, _): RequestKey, request: &SessionRequest) {
        let group = self.groups.entry(request.group.clone()).or_default();
        let session = (node, request.member.clone());
        let ends = request.epoch == CLOSE_EPOCH || request.epoch == OPEN_EPOCH;
        if ends && group.sessions.insert(session.clone(), BTreeSet::new()).is_some() {
            group.session_ends.insert(request.member.clone(), self.now.sequence);
        }
        if request.epoch == OPEN_EPOCH {
            self.opened.entry((node, conn)).or_default().insert((request.group.clone(), request.member.clone()));
        }
        if let Some(fetched) = group.sessions.get_mut(&session) {
            fetched.extend(&request.added);
            fetched.retain(|partition| !request.forgotten.contains(partition));
        }
        for (partition, offset, kind) in &request.acknowledgements {
            group.partitions.entry(*partition).or_default().acknowledging(*offset, *kind, &request.member, self.now);
        }
        for (partition, offset) in &request.gaps {
            group.partitions.entry(*partition).or_default().reporting_gap(*offset, &request.member);
        }
    }

    /// Checks a response.
    pub fn responded(&mut self, key: RequestKey, body: &ResponseBody, partitions: Partitions<'_>) {
        match self.pending.remove(&key) {
            Some((requested, Pending::Session(request))) => {
                let succeeded = requests::acknowledged_partitions(body, partitions);
                let group = self.groups.entry(request.group.clone()).or_default();
                for (partition, offset, kind) in request.acknowledgements.iter().filter(|it| succeeded.contains(&it.0))
                {
                    let state = group.partitions.entry(*partition).or_default();
                    let log_start = self.logs.get(partition).map_or(0, |log| log.start);
                    if log_start <= *offset && !group.is_unchecked {
                        let result =
                            state.check_holder(*offset, &request.member, [requested, self.now], &group.session_ends);
                        result
                            .err()
                            .into_iter()
                            .for_each(|it| it.report(&request.group, *partition, &mut self.violations));
                    }
                    state.acknowledged((*offset, *kind), (key, &request.member), [requested, self.now], log_start);
                    self.situations.extend(requests::situation(*kind));
                }
                if let ResponseBody::ShareFetch(response) = body {
                    self.fetched((key, requested), &request, response, partitions);
                }
            }
            Some((requested, Pending::Reset(request))) => {
                let result = ResetResult::read(body);
                let group = self.groups.entry(request.group).or_default();
                for (partition, start) in request.starts {
                    let state = group.partitions.entry(partition).or_default();
                    match result {
                        ResetResult::Applied => state.reset(start, [requested, self.now]),
                        ResetResult::Refused => state.reset_refused(requested),
                        ResetResult::Unknown => {}
                    }
                }
                self.situations.extend((result == ResetResult::Applied).then_some("share_offsets_reset"));
            }
            None => {}
        }
    }

    fn fetched(
        &mut self,
        (key, requested): (RequestKey, Moment),
        request: &SessionRequest,
        response: &ShareFetchResponse,
        partitions: Partitions<'_>,
    ) {
        let Some(group) = self.groups.get_mut(&request.group).filter(|group| !group.is_unchecked) else { return };
        let lock = u64::try_from(response.acquisition_lock_timeout_ms).unwrap_or(0) * 1_000;
        let mut is_empty = request.fetches && response.error_code == 0 && response.throttle_time_ms == 0;
        let results = response.responses.iter().flat_map(|it| it.partitions.iter().map(|data| (it.topic_id, data)));
        for (topic, data) in results {
            is_empty &= data.error_code == 0 && data.acquired_records.is_empty();
            let Some(partition) = partitions(Topic::Id(topic), data.partition_index) else { continue };
            let state = group.partitions.entry(partition).or_default();
            for range in &data.acquired_records {
                let count = range.delivery_count;
                self.situations.extend((count > 1).then_some("share_record_redelivered"));
                self.situations.extend((Some(count) == self.delivery_limit).then_some("share_last_delivery"));
                for offset in range.first_offset..=range.last_offset {
                    let delivery = Delivery::new((key, &request.member), count, lock, [requested, self.now]);
                    let result = state.delivered(offset, delivery, self.delivery_limit, &group.session_ends);
                    result.err().into_iter().for_each(|it| it.report(&request.group, partition, &mut self.violations));
                }
            }
        }
        if is_empty {
            self.check_timeliness((key.0, requested), request, lock + EXPIRY_DELAY_MAX);
        }
    }

    /// Checks that a fetch without records had none that should have been available within `bound` microseconds.
    fn check_timeliness(&mut self, (node, requested): (NodeId, Moment), request: &SessionRequest, bound: u64) {
        let Some(since) = requested.stamp.at.checked_sub(bound) else { return };
        let (Some(limit), Some(group)) = (self.delivery_limit, self.groups.get_mut(&request.group)) else { return };
        if self.faults_end.is_none_or(|end| end > since) {
            return;
        }
        for partition in group.sessions.get(&(node, request.member.clone())).into_iter().flatten() {
            let log = self.logs.entry(*partition).or_default();
            let is_settled = !log.is_compacted && log.elections.last().is_none_or(|it| it.stamp.at < since);
            if !is_settled {
                continue;
            }
            let Some(state) = group.partitions.get_mut(partition) else { continue };
            let losses = losses(log, &group.lost_fetches);
            if let Err(problem) = state.found_nothing((log.start, since), (limit, &losses), requested) {
                problem.report(&request.group, *partition, &mut self.violations);
            }
        }
    }

    /// Checks a partition in which the group's start offset has passed all `committed` offsets, which ascend.
    /// `from_earliest` tells whether the group is known to start at the log start offset.
    pub fn finished(&mut self, name: &str, partition: RaftGroupId, committed: &[i64], from_earliest: bool) {
        let group = self.groups.entry(name.to_owned()).or_default();
        let log = self.logs.entry(partition).or_default();
        if group.is_unchecked {
            return;
        }
        let Some(limit) = self.delivery_limit else { return };
        let retained = &committed[committed.partition_point(|offset| *offset < log.start)..];
        let losses = losses(log, &group.lost_fetches);
        let state = group.partitions.entry(partition).or_default();
        if let Err(problem) = state.check_finished(retained, from_earliest, (limit, &losses), self.now) {
            problem.report(name, partition, &mut self.violations);
        }
    }

    /// Checks that a group with `read_committed` has received only `committed` offsets, which ascend, in `range`.
    pub fn check_isolation(
        &mut self,
        name: &str,
        partition: RaftGroupId,
        range: std::ops::Range<i64>,
        committed: &[i64],
    ) {
        let state = self.groups.get(name).and_then(|group| group.partitions.get(&partition));
        let problem: Option<Problem> = state.and_then(|state| state.check_committed(range, committed).err());
        problem.into_iter().for_each(|it| it.report(name, partition, &mut self.violations));
    }

    /// Records that a connection closed, which ends the sessions that it opened.
    pub fn closed(&mut self, node: NodeId, conn: ConnId) {
        for (name, member) in self.opened.get(&(node, conn)).into_iter().flatten() {
            self.groups.entry(name.clone()).or_default().session_ends.insert(member.clone(), self.now.sequence);
        }
        self.lose_pending(|of, on| (of, on) == (node, conn));
    }

    /// Records that `node` crashed. Its sessions are lost, but their records stay locked.
    pub fn crashed(&mut self, node: NodeId) {
        self.opened.retain(|(of, _), _| *of != node);
        self.groups.values_mut().for_each(|group| group.sessions.retain(|(of, _), _| *of != node));
        self.lose_pending(|of, _| of == node);
    }

    /// Forgets the pending requests of the connections that `is_lost` selects.
    fn lose_pending(&mut self, is_lost: impl Fn(NodeId, ConnId) -> bool) {
        self.pending.retain(|key, (_, pending)| {
            if !is_lost(key.0, key.1) {
                return true;
            }
            if let Pending::Session(SessionRequest { group, fetches: true, .. }) = pending {
                self.groups.entry(group.clone()).or_default().lost_fetches.push(self.now.sequence);
            }
            false
        });
    }

    /// Returns the names of the situations that have occurred, which show that the checks were not vacuous.
    pub fn situations(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.situations.iter().copied()
    }

    /// Whether no violation has been found so far.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}

/// Returns the sequence numbers of the events that may each have hidden one delivery of a record.
fn losses(log: &Log, lost_fetches: &[u64]) -> Vec<u64> {
    log.elections.iter().map(|it| it.sequence).chain(lost_fetches.iter().copied()).collect()
}
