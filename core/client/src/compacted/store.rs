//! Compare-and-set writes to a compacted topic with one partition.
//!
//! All writers share one transactional id. A write has these steps:
//!
//! 1. InitProducerId fences the previous writer and ends its transaction.
//! 2. The writer reads the topic to its high watermark, N.
//! 3. The caller decides which records to write, on the state at N.
//! 4. The writer produces a *marker* record and then the updates, in one transaction.
//! 5. It commits only if the marker is at offset N, which proves that the state was current.
//! 6. It reports the commit once it has read the marker back.
//!
//! After an error the writer starts again at step 1. The marker then shows whether the write has committed. The caller
//! supplies the marker and recognizes it, because the format of the topic decides which keys are available.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_protocol::backoff::Backoff;
use tidelog_protocol::collections::CollectTree;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::mutants::{Mutant, Mutants};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

use super::notice::{Notices, Problem};
use super::table::{End, Table, Ticket};
use super::topic::TableError;
use crate::coverage::{self, Reached};
use crate::link::Link;
use crate::{CallId, Failure, Operation, Outcome, Record, TransactionConfig};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a writer reads before it suspects that another one has fenced it and left a transaction open.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Writers that fence each other retry after a random delay below a bound, which doubles between these values.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));
const URGENT_BACKOFF_MAX: Duration = Duration::from_millis(200);

/// A key and its new value. `None` deletes the key.
pub type Update = (Bytes, Option<Bytes>);

/// Whether the caller has something to write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Demand {
    /// There is nothing to write.
    None,
    /// A write is waiting.
    Normal,
    /// Other work is blocked until the write succeeds, so retries wait less.
    Urgent,
}

/// The outcome of [`Store::write`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Written {
    /// The write has taken effect.
    Committed,
    /// The write had no effect, and never will.
    Aborted,
    /// The same, because the brokers do not accept the update with this index.
    Rejected(usize, String),
}

#[derive(Debug)]
enum Phase {
    /// No write may start before this time.
    Idle(Instant),
    Initializing(CallId),
    Reading(Ticket, Instant),
    Deciding,
    /// The offset that the marker must have, and the index of each unacknowledged update.
    Producing(i64, BTreeMap<CallId, Option<usize>>),
    Committing(CallId),
    ReadingBack,
}

/// A table with compare-and-set writes. The [module](super) states its guarantees.
#[derive(Debug)]
pub struct Store {
    /// The records that the store has read.
    pub table: Table,
    /// The writer's client.
    pub link: Link,
    mutants: Mutants,
    transactions: TransactionConfig,
    phase: Phase,
    /// The offset of a write that may have committed.
    in_doubt: Option<i64>,
    backoff: Backoff,
    demand: Demand,
    rng: Rng,
    problem: Problem,
    /// The defensive branches that the store has reached.
    pub reached: Reached,
}

impl Store {
    /// Creates a store. All writers of the topic must have the same `transactional_id`, and each its own `rng`.
    pub fn new(table: Table, link: Link, transactional_id: String, rng: Rng) -> Self {
        let mut transactions = TransactionConfig::new(transactional_id);
        transactions.timeout = TRANSACTION_TIMEOUT;
        Self {
            table,
            mutants: link.client.config().mutants,
            link,
            transactions,
            phase: Phase::Idle(Instant(0)),
            in_doubt: None,
            backoff: BACKOFF,
            demand: Demand::None,
            rng,
            problem: Problem::default(),
            reached: Reached::new(),
        }
    }

    /// Drives the table, and stops it if the topic has several partitions.
    pub fn read(&mut self, now: Instant, out: &mut dyn Notices) {
        self.table.drive(now, out);
        let count = self.table.partition_count();
        if count > 1 {
            self.table.fail(TableError::TooManyPartitions(count));
        }
    }

    /// Returns whether the table is current, so that the caller must call [`Store::write`] or [`Store::cancel`].
    pub fn is_deciding(&self) -> bool {
        matches!(self.phase, Phase::Deciding)
    }

    /// Describes what delays a write.
    pub fn obstacle(&self) -> String {
        let error = || Some(format!("cannot write: {}", self.link.client.retriable_errors().into_iter().next()?));
        self.problem.text().map(str::to_owned).or_else(error).unwrap_or_else(|| self.table.obstacle())
    }

    /// Starts a write if there is a demand, or if the outcome of the last one is unknown. No write starts once the
    /// table has stopped.
    pub fn begin(&mut self, now: Instant, demand: Demand) {
        self.demand = if self.in_doubt.is_some() && demand == Demand::None { Demand::Normal } else { demand };
        if self.starts_at().is_some_and(|at| at <= now) {
            let config = self.transactions.clone();
            self.phase = Phase::Initializing(self.link.call(Operation::InitTransactions { config }));
        }
    }

    fn starts_at(&self) -> Option<Instant> {
        match self.phase {
            Phase::Idle(at) if self.demand != Demand::None && self.table.error().is_none() => Some(at),
            _ => None,
        }
    }

    /// Ends the decision without a write.
    pub fn cancel(&mut self, now: Instant) {
        self.phase = Phase::Idle(now + BACKOFF.first);
    }

    /// Writes the marker at [`Table::position`] and the updates after it, atomically. [`Store::drive`] returns the
    /// outcome. The store must be [deciding](Store::is_deciding).
    pub fn write(&mut self, marker: Update, updates: Vec<Update>) {
        self.link.call(Operation::BeginTransaction);
        let calls = [marker].into_iter().chain(updates).enumerate().map(|(nth, (key, value))| {
            let record = Record { key: Some(key), value, ..Record::default() };
            let topic = self.table.name().to_owned();
            (self.link.call(Operation::Produce { topic, partition: Some(0), record }), nth.checked_sub(1))
        });
        self.phase = Phase::Producing(self.table.position(), calls.collect_map());
    }

    /// Advances the current write, and returns its outcome once that is known. Call [`Store::read`] first.
    ///
    /// `has_marker` tells whether the table reflects the marker that this writer sent for an offset. It must stay true
    /// when other writers write afterwards.
    pub fn drive(
        &mut self,
        now: Instant,
        has_marker: &dyn Fn(&Table, i64) -> bool,
        out: &mut dyn Notices,
    ) -> Option<Written> {
        let mut written = None;
        for (call, result) in self.link.take_completed() {
            written = written.or(self.on_completed(now, call, result, out));
        }
        if !matches!(self.phase, Phase::Committing(_))
            && self.in_doubt.take_if(|at| has_marker(&self.table, *at)).is_some()
        {
            self.backoff.reset();
            written = Some(Written::Committed);
            self.problem.clear();
            if matches!(self.phase, Phase::ReadingBack) {
                self.phase = Phase::Idle(now);
            }
        }
        if let Phase::Reading(ticket, deadline) = self.phase {
            if self.table.has_reached(ticket) {
                self.phase = Phase::Deciding;
                self.reached.extend(self.in_doubt.map(|_| coverage::STORE_WRITE_NOT_FOUND));
                written = written.or(self.in_doubt.take().map(|_| Written::Aborted));
            } else if deadline <= now {
                self.reached.insert(coverage::STORE_READ_TIMED_OUT);
                self.back_off(now);
            }
        }
        written
    }

    fn on_completed(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        out: &mut dyn Notices,
    ) -> Option<Written> {
        match (&mut self.phase, result) {
            (Phase::Initializing(own), Ok(_)) if *own == call => {
                self.problem.clear();
                self.phase = match self.mutants.planted(Mutant::DecideBeforeInit) && self.in_doubt.is_none() {
                    true => Phase::Deciding,
                    false => Phase::Reading(self.table.read_to(End::HighWatermark), now + READ_TIMEOUT),
                };
            }
            (Phase::Initializing(own), Err(failure)) if *own == call => {
                self.problem.report(format!("cannot write to topic {}: {failure}", self.table.name()), out);
                self.back_off(now);
            }
            (Phase::Producing(_, calls), result) if calls.contains_key(&call) => {
                let index = calls.remove(&call).flatten();
                return self.on_produced(now, index, result, out);
            }
            (Phase::Committing(own), Ok(_)) if *own == call && self.in_doubt.is_some() => {
                self.phase = Phase::ReadingBack
            }
            (Phase::Committing(own), _) if *own == call => {
                self.reached.insert(coverage::STORE_COMMIT_FAILED);
                self.back_off(now);
            }
            _ => {}
        }
        None
    }

    /// Handles the result of producing an update, or the marker if `index` is `None`.
    fn on_produced(
        &mut self,
        now: Instant,
        index: Option<usize>,
        result: Result<Outcome, Failure>,
        out: &mut dyn Notices,
    ) -> Option<Written> {
        let Phase::Producing(expected, calls) = &mut self.phase else { return None };
        let written = match (result, index) {
            (Ok(Outcome::Produced { offset: Some(offset), .. }), _) if index.is_some() || offset.0 == *expected => None,
            (Ok(Outcome::Produced { offset: Some(offset), .. }), _)
                if self.mutants.planted(Mutant::DecideBeforeInit) =>
            {
                *expected = offset.0;
                None
            }
            (
                Err(Failure::Definite { error: ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, message }),
                Some(index),
            ) => Some(Written::Rejected(index, message)),
            (Err(failure @ Failure::Definite { error, .. }), _) if !is_fencing(error) => {
                self.problem.report(format!("cannot write to topic {}: {failure}", self.table.name()), out);
                Some(Written::Aborted)
            }
            (Ok(_), _) => {
                self.reached.insert(coverage::STORE_WRITE_OVERTAKEN);
                Some(Written::Aborted)
            }
            (Err(_), _) => Some(Written::Aborted),
        };
        if written.is_some() {
            // The next writer aborts the transaction, or else its timeout does.
            self.back_off(now);
        } else if calls.is_empty() {
            let offset = *expected;
            self.phase = Phase::Committing(self.link.call(Operation::CommitTransaction));
            if self.mutants.planted(Mutant::ReplyBeforeReadBack) {
                return Some(Written::Committed);
            }
            self.in_doubt = Some(offset);
        }
        written
    }

    fn back_off(&mut self, now: Instant) {
        let delay = self.backoff.fail();
        let bound = if self.demand == Demand::Urgent { delay.min(URGENT_BACKOFF_MAX) } else { delay };
        self.phase = Phase::Idle(now + Duration(self.rng.between(bound.0 / 4, bound.0)));
    }

    /// Returns when the store must be driven next. The table and the links have deadlines of their own.
    pub fn deadline(&self) -> Option<Instant> {
        let read_deadline = if let Phase::Reading(_, deadline) = self.phase { Some(deadline) } else { None };
        self.starts_at().or(read_deadline)
    }
}

/// Returns whether the error is the normal result of being fenced by another producer.
pub fn is_fencing(error: ErrorCode) -> bool {
    use ErrorCode::{InvalidProducerEpoch, InvalidTxnState, ProducerFenced, TransactionAbortable};
    matches!(error, InvalidProducerEpoch | InvalidTxnState | ProducerFenced | TransactionAbortable)
}
