//! Checks the errors that an idempotent producer receives for batches that are pipelined on one connection.
//!
//! If a batch fails with a retriable error, the producer will resend it and the batches behind it. The cause of the
//! error may be gone by the time a later batch is processed. That batch then has a sequence gap that is not the
//! producer's fault, so it must not fail with `OUT_OF_ORDER_SEQUENCE_NUMBER`.
//!
//! This holds only until the producer must have received the first error: until it resends a batch, or has sent more
//! than [`BEHIND_MAX`] batches behind the failed one. It does not hold behind a batch that the partition itself found
//! to be out of order.
//!
//! Call the checker with each broker's requests and responses and with the partitions' decisions, in order.

use std::collections::BTreeMap;

use tidelog_protocol::id::{ConnId, NodeId, ProducerId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::ErrorCode;

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Stamp, Subject};

/// A batch from an idempotent producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sent {
    /// The partition's Raft group, according to the broker's metadata.
    pub group: RaftGroupId,
    /// The producer id.
    pub producer: ProducerId,
    /// The producer epoch.
    pub epoch: i16,
    /// The sequence number of the first record.
    pub first: i32,
    /// The number of records.
    pub count: i32,
}

impl Sent {
    /// Whether this batch directly follows `other`. Sequence numbers wrap after 2^31-1. A batch that starts further
    /// ahead has a gap of its own.
    fn follows(self, other: Self) -> bool {
        self.epoch == other.epoch && self.first == other.first.wrapping_add(other.count) & i32::MAX
    }
}

/// The maximum number of batches in flight behind the first. An idempotent producer has at most five per partition.
pub const BEHIND_MAX: usize = 4;

/// A longer run is discarded to bound memory. This may hide a violation, but never causes one.
const RUN_MAX: usize = 100;

/// A received batch and its outcome so far.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    request: RequestId,
    batch: Sent,
    received: Stamp,
    rejected: Option<(ErrorCode, Stamp)>,
    /// The batch will never be appended, so every batch behind it has a real gap.
    lost: bool,
    /// The partition found the batch to be out of order.
    gap: bool,
    /// The batch is in the log, regardless of the response.
    taken: bool,
}

#[derive(Debug, Default)]
struct Connection {
    open: BTreeMap<RequestId, Vec<Option<Sent>>>,
    /// The current run of consecutive batches per partition and producer, without its settled prefix.
    runs: BTreeMap<(RaftGroupId, ProducerId), Vec<Arrival>>,
}

impl Connection {
    fn push(&mut self, request: RequestId, batch: Sent, received: Stamp) {
        let run = self.runs.entry((batch.group, batch.producer)).or_default();
        // A correct producer never returns to an older epoch. One that does gets no guarantees, even for earlier
        // batches.
        let goes_back = run.last().is_some_and(|last| batch.epoch < last.batch.epoch);
        if run.len() > RUN_MAX || run.last().is_some_and(|last| !batch.follows(last.batch)) {
            run.clear();
        }
        run.push(Arrival { request, batch, received, rejected: None, lost: goes_back, gap: false, taken: false });
        let settled = |arrival: &&Arrival| {
            arrival.rejected.is_none() && !arrival.lost && !self.open.contains_key(&arrival.request)
        };
        let settled = run.iter().take_while(settled).count();
        run.drain(..settled.min(run.len() - 1));
    }

    /// Records the result for a batch. If it is a spurious out-of-order error, returns the earlier batch that awaits a
    /// retry, and this one.
    fn rejected(&mut self, request: RequestId, batch: Sent, error: ErrorCode, now: Stamp) -> Option<[Arrival; 2]> {
        let run = self.runs.get_mut(&(batch.group, batch.producer))?;
        let at = run.iter().position(|arrival| arrival.request == request && arrival.batch == batch)?;
        // A batch that is already in the log leaves no gap.
        if error.is_retriable() && error != ErrorCode::NotEnoughReplicasAfterAppend {
            run[at].rejected = Some((error, now));
        }
        if error != ErrorCode::OutOfOrderSequenceNumber {
            let taken = [ErrorCode::None, ErrorCode::DuplicateSequenceNumber].contains(&error);
            run[at].lost |= !error.is_retriable() && !taken;
            return None;
        }
        if run[..at].iter().any(|arrival| arrival.lost) {
            return None;
        }
        // A producer that has sent this many batches behind the failed one must have received its error.
        let producer_knows = run[..at]
            .iter()
            .position(|arrival| arrival.rejected.is_some())
            .is_some_and(|first| at - first > BEHIND_MAX);
        let first = run.iter().position(|it| !it.gap && !it.taken && !producer_knows && it.rejected.is_some())?;
        (first < at).then(|| [run[first], run[at]])
    }
}

/// The pipelined batch checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Sequences {
    now: Stamp,
    connections: BTreeMap<(NodeId, ConnId), Connection>,
    violations: Violations,
}

impl Sequences {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a produce request that expects a response. `batches` is in request order, with `None` for a batch
    /// without a sequence number.
    pub fn sent(&mut self, node: NodeId, conn: ConnId, id: RequestId, batches: Vec<Option<Sent>>) {
        let connection = self.connections.entry((node, conn)).or_default();
        connection.open.insert(id, batches.clone());
        batches.into_iter().flatten().for_each(|batch| connection.push(id, batch, self.now));
    }

    /// Checks a produce response, given the error code of each batch in request order.
    pub fn answered(&mut self, node: NodeId, conn: ConnId, id: RequestId, errors: impl IntoIterator<Item = i16>) {
        let Some(connection) = self.connections.get_mut(&(node, conn)) else { return };
        let Some(batches) = connection.open.remove(&id) else { return };
        let mut spurious = Vec::new();
        for (batch, code) in batches.into_iter().zip(errors) {
            let (Some(batch), Some(error)) = (batch, ErrorCode::from_code(code)) else { continue };
            spurious.extend(connection.rejected(id, batch, error, self.now));
        }
        for arrivals in spurious {
            self.add(node, conn, arrivals);
        }
    }

    /// Records that a partition found a batch to be out of order, regardless of the response.
    pub fn out_of_order(&mut self, batch: Sent) {
        let runs = self
            .connections
            .values_mut()
            .filter_map(|connection| connection.runs.get_mut(&(batch.group, batch.producer)));
        runs.flatten().filter(|arrival| arrival.batch == batch).for_each(|arrival| arrival.gap = true);
    }

    /// Records that a batch or its duplicate is in the log, regardless of the response. It then no longer excuses the
    /// batches behind it.
    pub fn taken(&mut self, batch: Sent) {
        let runs = self
            .connections
            .values_mut()
            .filter_map(|connection| connection.runs.get_mut(&(batch.group, batch.producer)));
        runs.flatten().filter(|arrival| arrival.batch == batch).for_each(|arrival| arrival.taken = true);
    }

    /// Records that the client or the broker closed a connection.
    pub fn closed(&mut self, node: NodeId, conn: ConnId) {
        self.connections.remove(&(node, conn));
    }

    /// Records that `node` crashed, which closes its connections.
    pub fn crashed(&mut self, node: NodeId) {
        self.connections.retain(|(of, _), _| *of != node);
    }

    /// Whether no violation has been found so far.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }

    fn add(&mut self, node: NodeId, conn: ConnId, [earlier, later]: [Arrival; 2]) {
        let (before, batch) = (earlier.batch, later.batch);
        let Sent { group, producer, epoch, first, .. } = batch;
        let subject = format!("{node:?} {conn:?} {group:?} {producer:?}");
        self.violations.add("called-out-of-order", subject, || {
            let message = format!(
                "Broker {node} rejected the batch with sequence {first} for Raft group {group} as out of \
                 order, although the earlier batch with sequence {} was awaiting a retry.",
                before.first
            );
            let details =
                Details::new(
                    format!("a retriable error, as for sequence {}", before.first),
                    "OUT_OF_ORDER_SEQUENCE_NUMBER",
                )
                .about([
                    Subject::RaftGroup(group),
                    Subject::Producer(producer.0),
                    Subject::Request(node, conn, later.request),
                ])
                .fact(
                    earlier
                        .received
                        .fact(format!("Sequence {} of producer {producer} (epoch {epoch}) arrives", before.first)),
                )
                .fact(later.received.fact(format!("Its next batch, sequence {first}, arrives on the same connection")))
                .facts(earlier.rejected.map(|(why, at)| {
                    at.fact(format!("Sequence {} fails with the retriable {}", before.first, why.name()))
                }))
                .fact(self.now.fact(format!("Sequence {first} fails with OUT_OF_ORDER_SEQUENCE_NUMBER")));
            (message, details)
        });
    }
}
