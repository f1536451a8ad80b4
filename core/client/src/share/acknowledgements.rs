//! The acknowledgements that have no final result yet, and the calls that wait for them.
//!
//! Those of one partition are sent one call at a time and in order, so that each error belongs to one call. They are
//! retried at the partition's current leader, because tidelog's locks survive a change of leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::api::{AcknowledgeType, Acknowledgement, CallId, Failure, Outcome};
use crate::heartbeat::PartitionId;
use crate::producer::Completion;
use tidelog_protocol::collections::{CollectTree, SharedSort};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::{Duration, Instant};

/// Consecutive offsets with the same acknowledge type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Range {
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) code: i8,
}

/// The acknowledgements of one call for one partition.
#[derive(Debug)]
pub(super) struct Part {
    /// `None` for the offsets without a record, which the consumer acknowledges by itself.
    call: Option<CallId>,
    pub(super) topic: String,
    pub(super) ranges: Vec<Range>,
    /// From this time on, the part does not wait for a fetch.
    pub(super) due_at: Instant,
    deadline: Instant,
    /// The number of the request that carries the part.
    request: Option<u64>,
    /// Whether an earlier attempt may have taken effect.
    maybe_applied: bool,
    /// Whether the part releases records that may be available already.
    is_stale_release: bool,
    last_error: ErrorCode,
}

impl Part {
    pub(super) fn has_renewal(&self) -> bool {
        self.has(AcknowledgeType::Renew)
    }

    fn has(&self, kind: AcknowledgeType) -> bool {
        self.ranges.iter().any(|range| range.code == kind.code())
    }

    fn failure(&self, index: i32, error: ErrorCode, reason: &str) -> Failure {
        let message = format!("cannot acknowledge records of {}-{index}: {reason}", self.topic);
        if self.maybe_applied { Failure::unknown(message) } else { Failure::definite(error, message) }
    }
}

#[derive(Debug)]
struct PendingCall {
    parts: usize,
    failures: Vec<(String, i32, Failure)>,
}

#[derive(Debug)]
pub(super) struct Acknowledgements {
    timeout: Duration,
    /// No queue is empty.
    queues: BTreeMap<PartitionId, VecDeque<Part>>,
    calls: BTreeMap<CallId, PendingCall>,
}

impl Acknowledgements {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, queues: BTreeMap::new(), calls: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Queues the acknowledgements of a call.
    pub(super) fn add(
        &mut self,
        (now, call): (Instant, CallId),
        mut all: Vec<Acknowledgement>,
        linger: Duration,
        done: &mut Vec<Completion>,
    ) -> Result<(), Failure> {
        all.shared_sort_by_key(|it| (it.topic_id, it.partition, it.offset));
        let is_same_partition =
            |a: &Acknowledgement, b: &Acknowledgement| (a.topic_id, a.partition) == (b.topic_id, b.partition);
        if let Some([it, _]) =
            all.windows(2).find(|it| is_same_partition(&it[0], &it[1]) && it[0].offset == it[1].offset)
        {
            let message = format!("offset {} of {}-{} is acknowledged twice", it.offset, it.topic, it.partition);
            return Err(Failure::definite(ErrorCode::InvalidRequest, message));
        }
        if all.is_empty() {
            done.push((call, Ok(Outcome::Acknowledged { failures: Vec::new() })));
        }
        for of_partition in all.chunk_by(is_same_partition) {
            let runs = of_partition.chunk_by(|a, b| a.kind == b.kind && a.offset.0 + 1 == b.offset.0);
            let ranges = runs.map(|run| Range {
                first: run[0].offset.0,
                last: run[run.len() - 1].offset.0,
                code: run[0].kind.code(),
            });
            let Acknowledgement { topic, topic_id, partition, .. } = &of_partition[0];
            let id = (*topic_id, *partition);
            let due_at = now + linger.min(self.timeout);
            let renews = of_partition.iter().any(|it| it.kind == AcknowledgeType::Renew);
            // Parts leave in order, so the earlier ones must not linger for longer than this one.
            self.expedite(id, if renews { now } else { due_at });
            self.push(due_at, Some(call), topic, id, ranges.collect());
            self.calls.entry(call).or_insert(PendingCall { parts: 0, failures: Vec::new() }).parts += 1;
        }
        Ok(())
    }

    pub(super) fn push(
        &mut self,
        due_at: Instant,
        call: Option<CallId>,
        topic: &str,
        id: PartitionId,
        ranges: Vec<Range>,
    ) {
        self.queues.entry(id).or_default().push_back(Part {
            call,
            topic: topic.to_owned(),
            ranges,
            due_at,
            deadline: due_at + self.timeout,
            request: None,
            maybe_applied: false,
            is_stale_release: false,
            last_error: ErrorCode::RequestTimedOut,
        });
    }

    /// Makes the parts of a partition due at `due_at` or earlier.
    fn expedite(&mut self, id: PartitionId, due_at: Instant) {
        self.queues.get_mut(&id).into_iter().flatten().for_each(|part| part.due_at = part.due_at.min(due_at));
    }

    /// Returns whether a fetch of `partitions` must wait for a release, and makes such releases due.
    ///
    /// An earlier attempt or the end of a session may have released the records already. The fetch could then acquire
    /// them again, and the release would apply to the new locks.
    pub(super) fn expedite_stale_releases(
        &mut self,
        now: Instant,
        opens_session: bool,
        partitions: &BTreeMap<PartitionId, String>,
    ) -> bool {
        let mut stale = BTreeSet::new();
        for (id, queue) in self.queues.iter_mut().filter(|(id, _)| partitions.contains_key(id)) {
            for part in queue {
                part.is_stale_release |= (opens_session || part.maybe_applied) && part.has(AcknowledgeType::Release);
                if part.is_stale_release {
                    stale.insert(*id);
                }
            }
        }
        stale.iter().for_each(|id| self.expedite(*id, now));
        !stale.is_empty()
    }

    /// Returns the next part of each partition that has none in flight.
    pub(super) fn unsent(&self) -> impl Iterator<Item = (PartitionId, &Part)> {
        self.queues.iter().map(|(id, queue)| (*id, &queue[0])).filter(|(_, part)| part.request.is_none())
    }

    /// Marks the next part of a partition as in flight, and returns its ranges.
    pub(super) fn send(&mut self, id: PartitionId, request: u64) -> Vec<Range> {
        let Some(queue) = self.queues.get_mut(&id) else { return Vec::new() };
        queue[0].request = Some(request);
        queue[0].ranges.clone()
    }

    /// Returns the partitions whose parts a request carries.
    pub(super) fn carried_by(&self, request: u64) -> BTreeSet<PartitionId> {
        self.queues.iter().filter(|(_, queue)| queue[0].request == Some(request)).map(|(id, _)| *id).collect_set()
    }

    /// Handles the result of the part that is in flight for a partition.
    pub(super) fn on_result(
        &mut self,
        id: PartitionId,
        error: ErrorCode,
        message: Option<&str>,
        done: &mut Vec<Completion>,
    ) {
        let Some(part) = self.queues.get_mut(&id).map(|queue| &mut queue[0]) else { return };
        part.request = None;
        part.last_error = error;
        let failure = match error {
            ErrorCode::None => None,
            ErrorCode::ShareSessionNotFound | ErrorCode::InvalidShareSessionEpoch => return,
            ErrorCode::InvalidRecordState => Some(part.failure(
                id.1,
                error,
                "the consumer no longer holds their locks, so they may be delivered again",
            )),
            _ if error.is_retriable() || error == ErrorCode::UnknownServerError => {
                part.maybe_applied = true;
                return;
            }
            _ => Some(part.failure(id.1, error, message.unwrap_or(error.name()))),
        };
        self.finish(id, failure, done);
    }

    /// Fails the parts that have timed out, or all of them if `now` is `None`.
    pub(super) fn expire(&mut self, now: Option<Instant>, done: &mut Vec<Completion>) {
        let is_late = |part: &Part| now.is_none_or(|now| part.deadline <= now);
        while let Some((id, queue)) = self.queues.iter_mut().find(|(_, queue)| is_late(&queue[0])) {
            let part = &mut queue[0];
            part.maybe_applied |= part.request.is_some();
            let reason = format!("the request timed out; last error: {}", part.last_error.name());
            let failure = part.failure(id.1, part.last_error, &reason);
            let id = *id;
            self.finish(id, Some(failure), done);
        }
    }

    /// Fails the next part of a partition, which has not been sent.
    pub(super) fn fail(&mut self, id: PartitionId, error: ErrorCode, reason: &str, done: &mut Vec<Completion>) {
        let failure = self.queues.get(&id).map(|queue| queue[0].failure(id.1, error, reason));
        self.finish(id, failure, done);
    }

    fn finish(&mut self, id: PartitionId, failure: Option<Failure>, done: &mut Vec<Completion>) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let Some(Part { call, topic, .. }) = queue.pop_front() else { return };
        if queue.is_empty() {
            self.queues.remove(&id);
        }
        let Some((call, pending)) = call.and_then(|call| Some((call, self.calls.get_mut(&call)?))) else { return };
        pending.failures.extend(failure.map(|failure| (topic, id.1, failure)));
        pending.parts -= 1;
        if pending.parts == 0 {
            done.push((call, Ok(Outcome::Acknowledged { failures: std::mem::take(&mut pending.failures) })));
            self.calls.remove(&call);
        }
    }

    /// Returns the times at which a part becomes due or times out.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        self.queues.values().flat_map(|queue| [queue[0].due_at, queue[0].deadline])
    }
}
