//! Divides the records of an exactly-once source into transactions (KIP-618).
//!
//! A transaction ends only at a boundary, where the source offsets cover all its records. Its offsets are produced
//! last, because they block every reader of the offsets topic until it ends. Batches that arrive during a commit are
//! held, and share the next transaction. If they are many, the source is busy, and by default that transaction stays
//! open for a while, because each commit pauses the conversion of records.
//!
//! A source that cannot replay has nothing to gain from waiting for an offset, so its transactions also end without one.
//! So do those of a source that is not required to deliver exactly once, just before they would time out.
//!
//! While a record waits for the schema registry, the open transaction would block readers and finally time out. It
//! commits at its boundary as usual. Between two boundaries it waits for half of its timeout, and then commits if its
//! offsets cover its records, or else aborts.

use std::collections::VecDeque;

use tidelog_spi::contract::{Class, SourceRecord};

use super::api::{ExactlyOnce, FromTask, TaskSpec};
use super::backlog::bytes;
use super::restarts::class;
use super::{Actions, End};
use crate::SourceOffsets;
use crate::client::{CallId, Failure, Operation};
use crate::delivery::Boundary;
use crate::kafka::ErrorCode;
use crate::offsets::topic::StoredOffsets;
use crate::time::{Duration, Instant, Timestamp};

/// The id of the call that initializes the producer. The other calls of this module follow it.
pub(super) const INIT_CALL: CallId = CallId(1 << 61);

/// How long the records of a source that has never had an offset wait for one.
const FIRST_OFFSET_WAIT: Duration = Duration::from_millis(500);

/// A source is busy if this many bytes have arrived during a commit. Its next transaction lasts for [`BUSY_INTERVAL`].
const BUSY_BYTES: u64 = 256 * 1024;
const BUSY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
enum Held {
    /// Records, with the time at which they arrived and their size.
    Records(Timestamp, Vec<SourceRecord>, u64),
    Boundary,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Idle,
    /// Records are being produced. The transaction commits at the first boundary after `commit_at`.
    Open {
        commit_at: Instant,
        is_at_boundary: bool,
    },
    /// Waiting for the records to be acknowledged.
    Flushing,
    Committing(CallId),
    Aborting(CallId),
    /// The transaction was aborted, and the attempt must end.
    Aborted,
}

#[derive(Debug)]
pub(super) struct Transactions {
    /// Whether the connector chooses the boundaries.
    is_manual: bool,
    /// For how long the next transaction stays open.
    interval: Duration,
    /// The interval while the source is busy, unless the user has chosen a boundary.
    busy_interval: Option<Duration>,
    offsets_topics: Vec<String>,
    /// `None` until the attempt is confirmed.
    pub(super) stored: Option<StoredOffsets>,
    phase: Phase,
    /// The phase before the last records were released.
    phase_before: Phase,
    /// Whether the client has a transaction without records, although the phase is idle.
    has_begun: bool,
    /// Whether the first held record waits for the schema registry.
    is_blocked: bool,
    held: VecDeque<Held>,
    held_boundaries: usize,
    /// The number and the size of the held records.
    held_size: (u64, u64),
    /// Whether the last record that arrived has an offset.
    is_covered: bool,
    last_call: CallId,
    can_replay: bool,
    is_optional: bool,
    /// Whether the connector has stored an offset or has sent one.
    pub(super) has_offsets: bool,
    timeout: Duration,
    /// When the current transaction began, and whether the brokers have accepted or rejected a record of it.
    began_at: Instant,
    has_accepted: bool,
    has_rejected: bool,
}

impl Transactions {
    pub(super) fn new(spec: &TaskSpec, config: &ExactlyOnce) -> Self {
        let default = spec.flush_every.min(Duration(spec.transaction_timeout().0 / 2));
        let can_replay = spec.builtin.connector().can_replay();
        // A queue sends nothing more until its messages are committed.
        let adapts = config.boundary == Boundary::Adaptive && can_replay;
        Self {
            is_manual: config.boundary == Boundary::Connector,
            interval: if let Boundary::Interval(it) = config.boundary { it.unwrap_or(default) } else { Duration::ZERO },
            busy_interval: adapts.then_some(BUSY_INTERVAL.min(default)),
            offsets_topics: config.offsets_topics.clone(),
            stored: None,
            phase: Phase::Idle,
            phase_before: Phase::Idle,
            has_begun: false,
            is_blocked: false,
            held: VecDeque::new(),
            held_boundaries: 0,
            held_size: (0, 0),
            is_covered: true,
            last_call: INIT_CALL,
            can_replay,
            is_optional: config.is_optional,
            has_offsets: false,
            timeout: spec.transaction_timeout(),
            began_at: Instant(0),
            has_accepted: false,
            has_rejected: false,
        }
    }

    fn call(&mut self, operation: Operation, actions: &mut Actions) -> CallId {
        self.last_call.0 += 1;
        actions.calls.push((self.last_call, operation));
        self.last_call
    }

    /// Returns whether this module has made the call.
    pub(super) fn owns(&self, call: CallId) -> bool {
        INIT_CALL < call && call <= self.last_call
    }

    pub(super) fn held_size(&self) -> (u64, u64) {
        self.held_size
    }

    /// Queues a batch. Unless the connector chooses the boundaries, there is one after its last record with an offset.
    pub(super) fn hold(&mut self, now: Timestamp, mut records: Vec<SourceRecord>) {
        let Some(last) = records.last() else { return };
        self.is_covered = last.offset.is_some();
        self.has_offsets = self.has_offsets || records.iter().any(|item| item.offset.is_some());
        if let Some(last) = records.iter().rposition(|item| item.offset.is_some()).filter(|_| !self.is_manual) {
            let tail = records.split_off(last + 1);
            let covered = self.count(now, std::mem::replace(&mut records, tail));
            self.held.extend([covered, Held::Boundary]);
            self.held_boundaries += 1;
        }
        if !records.is_empty() {
            let tail = self.count(now, records);
            self.held.push_back(tail);
        }
    }

    /// Adds records to the held size.
    fn count(&mut self, arrived: Timestamp, records: Vec<SourceRecord>) -> Held {
        let size = bytes(&records);
        self.held_size = (self.held_size.0 + records.len() as u64, self.held_size.1 + size);
        Held::Records(arrived, records, size)
    }

    /// Queues a boundary that the connector has asked for.
    pub(super) fn hold_boundary(&mut self) -> Result<(), End> {
        if self.is_manual && !self.is_covered {
            let why = "the connector ended a transaction after a record that has no source offset";
            return Err(End::Failed(Class::Bug, why.to_owned()));
        }
        if self.is_manual && !matches!(self.held.back(), Some(Held::Boundary)) {
            self.held.push_back(Held::Boundary);
            self.held_boundaries += 1;
        }
        Ok(())
    }

    /// Returns the next records to produce, and begins a transaction for them if necessary. With `hurry`, the
    /// transaction ends at its last boundary without waiting for the interval.
    pub(super) fn release(
        &mut self,
        now: Instant,
        hurry: bool,
        actions: &mut Actions,
    ) -> Option<(Timestamp, Vec<SourceRecord>)> {
        self.is_blocked = false;
        loop {
            let commit_at = match self.phase {
                Phase::Open { commit_at, is_at_boundary: true }
                    if (hurry || commit_at <= now) && self.held_boundaries == 0 =>
                {
                    self.phase = Phase::Flushing;
                    return None;
                }
                Phase::Open { .. }
                    if self.held.is_empty()
                        && !self.can_replay
                        && self.offset_deadline().is_some_and(|at| at <= now || (hurry && !self.has_offsets)) =>
                {
                    self.phase = Phase::Flushing;
                    return None;
                }
                Phase::Open { .. }
                    if self.held.is_empty()
                        && self.is_optional
                        && self.offset_deadline().is_some_and(|at| at <= now) =>
                {
                    let text = "committing records without a source offset, because the connector has sent none for half \
                                of the transaction timeout: a restart before the next offset repeats them";
                    actions.worker.push(FromTask::Warning(text.to_owned()));
                    self.phase = Phase::Flushing;
                    return None;
                }
                Phase::Open { commit_at, .. } => commit_at,
                Phase::Idle => now + self.interval,
                _ => return None,
            };
            match self.held.pop_front()? {
                Held::Boundary => {
                    self.held_boundaries -= 1;
                    if self.phase != Phase::Idle {
                        self.phase = Phase::Open { commit_at, is_at_boundary: true };
                    }
                }
                Held::Records(arrived, records, size) => {
                    if self.phase == Phase::Idle {
                        if !std::mem::take(&mut self.has_begun) {
                            self.call(Operation::BeginTransaction, actions);
                        }
                        self.began_at = now;
                        self.has_accepted = false;
                        self.has_rejected = false;
                    }
                    self.phase_before = self.phase;
                    self.phase = Phase::Open { commit_at, is_at_boundary: false };
                    self.held_size = (self.held_size.0 - records.len() as u64, self.held_size.1 - size);
                    return Some((arrived, records));
                }
            }
        }
    }

    /// Holds the rest of the last released records again, because the first of them waits for the schema registry.
    pub(super) fn put_back(&mut self, arrived: Timestamp, records: Vec<SourceRecord>, are_all: bool) {
        let held = self.count(arrived, records);
        self.held.push_front(held);
        if are_all {
            self.phase = self.phase_before;
            self.has_begun = self.phase == Phase::Idle;
        }
    }

    /// Takes the place of [`Self::release`] while a record waits for the schema registry. `is_covered` is whether the
    /// last record before it has an offset. Returns whether the transaction must be aborted.
    pub(super) fn wait(&mut self, now: Instant, hurry: bool, is_covered: bool) -> bool {
        self.is_blocked = true;
        let Phase::Open { is_at_boundary, .. } = self.phase else { return false };
        if !hurry && self.deadline().is_some_and(|at| now < at) {
            return false;
        }
        let may_commit = is_at_boundary || (!self.is_manual && (is_covered || !self.can_replay));
        if may_commit {
            self.phase = Phase::Flushing;
        }
        !may_commit
    }

    /// Returns when the open transaction stops waiting for a record with an offset.
    fn offset_deadline(&self) -> Option<Instant> {
        let Phase::Open { commit_at, is_at_boundary: false } = self.phase else { return None };
        match (self.can_replay, self.has_offsets) {
            _ if self.is_manual || self.is_blocked => None,
            _ if self.is_optional => Some(self.began_at + Duration(self.timeout.0 / 2)),
            (true, true) => None,
            (true, false) => Some(self.began_at + self.timeout),
            (false, true) => Some(self.began_at + Duration(self.timeout.0 / 2)),
            (false, false) => Some(commit_at.max(self.began_at + FIRST_OFFSET_WAIT)),
        }
    }

    /// Returns the failure of a source that claims to replay, but has sent no offset before its transaction timed out.
    pub(super) fn check_offsets(&self, now: Instant) -> Option<End> {
        let why = "the connector sent no source offset within the transaction timeout, so its records cannot be committed \
                   exactly once: give the records offsets, or raise producer.override.transaction.timeout.ms";
        let is_overdue = self.can_replay && !self.is_optional && self.offset_deadline().is_some_and(|at| at <= now);
        is_overdue.then(|| End::Failed(Class::Config, why.to_owned()))
    }

    /// Lets a transaction that cannot commit yet take the records that have arrived since its boundary.
    pub(super) fn reopen(&mut self, now: Instant) {
        if self.phase == Phase::Flushing && self.held_size.0 > 0 {
            self.phase = Phase::Open { commit_at: now, is_at_boundary: false };
        }
    }

    /// Notes the result of a record or a dead letter that does not end the transaction.
    pub(super) fn on_produced(&mut self, is_accepted: bool) {
        self.has_accepted |= is_accepted;
        self.has_rejected |= !is_accepted;
    }

    /// Ends the transaction before a record that cannot be converted, and discards everything after it. `is_covered` is
    /// whether the record before that one has an offset.
    pub(super) fn truncate(&mut self, is_covered: bool) {
        (self.held_boundaries, self.held_size) = (0, (0, 0));
        self.held.clear();
        if is_covered && !self.is_manual {
            self.phase = Phase::Flushing;
        }
    }

    /// Returns whether the transaction can commit as soon as its records are acknowledged.
    pub(super) fn is_flushing(&self) -> bool {
        self.phase == Phase::Flushing
    }

    pub(super) fn commit(&mut self, offsets: &SourceOffsets, actions: &mut Actions) {
        let records = self
            .stored
            .iter()
            .flat_map(|it| offsets.iter().flat_map(|(partition, at)| it.records(partition, Some(at))));
        let records: Vec<_> = records.collect();
        for topic in self.offsets_topics.clone() {
            for record in &records {
                self.call(
                    Operation::Produce { topic: topic.clone(), partition: None, record: record.clone() },
                    actions,
                );
            }
        }
        // The coordinator may never have heard of a transaction with only rejected records, and cannot commit it.
        let is_void = self.has_rejected && !self.has_accepted && records.is_empty();
        let end = if is_void { Operation::AbortTransaction } else { Operation::CommitTransaction };
        self.phase = Phase::Committing(self.call(end, actions));
    }

    /// Returns whether a transaction has records that no boundary follows.
    fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open { .. })
    }

    /// Like [`Self::is_open`], and no record waits to join it.
    pub(super) fn is_drained(&self) -> bool {
        self.is_open() && !self.is_blocked
    }

    /// Aborts the transaction, so that it does not block consumers until its timeout.
    pub(super) fn abort(&mut self, actions: &mut Actions) {
        self.truncate(false);
        self.phase = Phase::Aborting(self.call(Operation::AbortTransaction, actions));
    }

    /// Returns whether a transaction has begun, and neither its commit nor its abort has.
    pub(super) fn is_undecided(&self) -> bool {
        self.is_open() || self.is_flushing()
    }

    /// Returns whether the transaction has been given up.
    pub(super) fn is_abandoned(&self) -> bool {
        matches!(self.phase, Phase::Aborting(_) | Phase::Aborted)
    }

    /// Handles the end of a call, which succeeded unless the transaction is abandoned. Returns whether it was the commit.
    pub(super) fn on_completed(&mut self, call: CallId) -> bool {
        let is_commit = self.phase == Phase::Committing(call);
        if is_commit {
            self.phase = Phase::Idle;
            if let Some(busy) = self.busy_interval {
                self.interval = if self.held_size.1 >= BUSY_BYTES { busy } else { Duration::ZERO };
            }
        } else if self.phase == Phase::Aborting(call) {
            self.phase = Phase::Aborted;
        }
        is_commit
    }

    /// Returns how a failed call ends the attempt.
    pub(super) fn failure(&self, failure: &Failure) -> End {
        // With the first transaction protocol, only the message has the error of adding a partition.
        let is_denied =
            failure.is_unauthorized() || failure.to_string().contains(ErrorCode::TopicAuthorizationFailed.name());
        // A commit begins after all records are acknowledged, so only the offsets can be denied then.
        if self.is_optional && is_denied && matches!(self.phase, Phase::Committing(_)) {
            return End::Refused(format!("cannot commit offsets: {failure}"));
        }
        end("a transaction failed", failure)
    }

    /// Returns whether there is no transaction.
    pub(super) fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Idle | Phase::Aborted)
    }

    /// Returns whether there is neither a transaction nor a held record.
    pub(super) fn is_idle(&self) -> bool {
        self.is_closed() && self.held_size.0 == 0
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Open { commit_at, is_at_boundary: true } => Some(commit_at),
            Phase::Open { .. } if self.is_blocked => Some(self.began_at + Duration(self.timeout.0 / 2)),
            _ => self.offset_deadline(),
        }
    }
}

/// Returns how the failure of [`INIT_CALL`] ends the attempt.
pub(super) fn init_failure(failure: &Failure) -> End {
    let action = "cannot initialize transactions";
    // The request is invalid if a long connector name makes the transactional id too long.
    let is_unsupported = matches!(
        failure,
        Failure::Definite {
            error: ErrorCode::UnsupportedVersion | ErrorCode::InvalidTransactionTimeout | ErrorCode::InvalidRequest,
            ..
        }
    );
    if is_unsupported || failure.is_unauthorized() {
        return End::Refused(format!("{action}: {failure}"));
    }
    end(action, failure)
}

/// Returns how a failed call of a transactional producer ends the attempt.
fn end(action: &str, failure: &Failure) -> End {
    let why = format!("{action}: {failure}");
    match failure {
        Failure::Unknown { .. }
        | Failure::Definite {
            error:
                ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable
                | ErrorCode::UnknownProducerId
                | ErrorCode::OutOfOrderSequenceNumber,
            ..
        } => End::Fenced(why),
        _ => End::Failed(class(failure), why),
    }
}
