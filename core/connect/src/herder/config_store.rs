//! A compare-and-set store on the config topic. It knows nothing about connectors.
//!
//! All workers share one transactional id. A write has these steps:
//!
//! 1. InitProducerId fences the previous writer and ends its transaction.
//! 2. The writer reads the topic to its high watermark, N.
//! 3. The caller decides which records to write, on the state at N.
//! 4. The writer produces a record of its own and then the caller's, in one transaction.
//! 5. It commits only if its own record is at offset N, which proves that the state was current.
//! 6. It reports the commit once it has read that record back.
//!
//! After an error the writer starts again at step 1. Its own record then shows whether the write has committed.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Value as Json, json};

use super::links::{Links, Problem};
use super::table::{End, Table, Ticket};
use crate::api::WorkerEffect;
use crate::client::{self, CallId, Failure, IsolationLevel, Operation, Outcome, Record, TransactionConfig};
use crate::cluster_config::ClusterConfig;
use crate::kafka::ErrorCode;
use crate::link::Link;
use crate::mutants::{Mutant, Mutants};
use crate::rng::Rng;
use crate::time::{Duration, Instant};

/// The start of the key of a writer's own record. The rest is unique to one process.
const WRITER: &str = "tidelog-writer-";
/// The number of those records to keep. A writer needs its own only until it has read its last write back.
const WRITERS_MAX: usize = 1_000;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a writer reads before it suspects that another one has fenced it and left a transaction open.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Writers that fence each other retry after a random delay below a bound, which doubles between these values.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(2));
const URGENT_BACKOFF_MAX: Duration = Duration::from_millis(200);

/// A key and its new value. `None` deletes the key.
pub(super) type Update = (String, Option<Json>);

/// Whether the caller has something to write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Demand {
    None,
    Normal,
    /// Tasks are not running until the write succeeds.
    Urgent,
}

/// The outcome of [`ConfigStore::write`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Written {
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
    /// The offset that the writer's own record must have, and the index of each unacknowledged update.
    Producing(i64, BTreeMap<CallId, Option<usize>>),
    Committing(CallId),
    ReadingBack,
}

#[derive(Debug)]
pub(super) struct ConfigStore {
    pub(super) table: Table,
    pub(super) link: Link,
    mutants: Mutants,
    transactions: TransactionConfig,
    own_record: Update,
    phase: Phase,
    /// The offset of a write that may have committed.
    in_doubt: Option<i64>,
    backoff: Duration,
    demand: Demand,
    rng: Rng,
    problem: Problem,
}

impl ConfigStore {
    pub(super) fn new(cluster: &ClusterConfig, worker: &str, client: &client::Config, links: &mut Links) -> Self {
        let level = match client.mutants.planted(Mutant::AbortedConfigApplied) {
            true => IsolationLevel::ReadUncommitted,
            false => IsolationLevel::ReadCommitted,
        };
        let mut rng = Rng::stream(client.seed, &[0, 0]);
        let mut transactions = TransactionConfig::new(format!("connect-cluster-{}", cluster.group));
        transactions.timeout = TRANSACTION_TIMEOUT;
        Self {
            table: Table::new(cluster.configs.clone(), level, links),
            link: links.open("config-writer"),
            mutants: client.mutants,
            transactions,
            own_record: (format!("{WRITER}{:016x}", rng.next_u64()), Some(json!({ "worker": worker }))),
            phase: Phase::Idle(Instant(0)),
            in_doubt: None,
            backoff: BACKOFF.0,
            demand: Demand::None,
            rng,
            problem: Problem::default(),
        }
    }

    /// Returns whether the table is current, so that the caller must decide and call [`ConfigStore::write`].
    pub(super) fn is_deciding(&self) -> bool {
        matches!(self.phase, Phase::Deciding)
    }

    /// Describes what delays a write.
    pub(super) fn obstacle(&self) -> String {
        let error = || Some(format!("cannot write: {}", self.link.client.retriable_errors().into_iter().next()?));
        self.problem.text().map(str::to_owned).or_else(error).unwrap_or_else(|| self.table.obstacle())
    }

    /// Starts a write if there is a demand, or if the outcome of the last one is unknown.
    pub(super) fn begin(&mut self, now: Instant, demand: Demand) {
        self.demand = if self.in_doubt.is_some() && demand == Demand::None { Demand::Normal } else { demand };
        if self.starts_at().is_some_and(|at| at <= now) {
            let config = self.transactions.clone();
            self.phase = Phase::Initializing(self.link.call(Operation::InitTransactions { config }));
        }
    }

    fn starts_at(&self) -> Option<Instant> {
        if let Phase::Idle(at) = self.phase { Some(at).filter(|_| self.demand != Demand::None) } else { None }
    }

    /// Writes the updates atomically, unless there are none. [`ConfigStore::drive`] returns the outcome.
    pub(super) fn write(&mut self, now: Instant, updates: &[Update]) {
        if updates.is_empty() {
            self.phase = Phase::Idle(now + BACKOFF.0);
            return;
        }
        let mut writers: Vec<(i64, &str)> =
            self.table.with_prefix(WRITER).map(|(id, entry)| (entry.offset, id)).collect();
        writers.sort_unstable();
        writers.truncate(writers.len().saturating_sub(WRITERS_MAX));
        let obsolete = writers.into_iter().map(|(_, id)| (format!("{WRITER}{id}"), None));
        let obsolete: Vec<Update> = obsolete.filter(|(key, _)| *key != self.own_record.0).collect();
        self.link.call(Operation::BeginTransaction);
        let all = [&self.own_record].into_iter().chain(updates).chain(&obsolete).enumerate();
        let calls = all.map(|(nth, (key, value))| {
            let (key, value) = (Some(Bytes::from(key.clone())), value.as_ref().map(|value| value.to_string().into()));
            let record = Record { key, value, ..Record::default() };
            let topic = self.table.name().to_owned();
            (self.link.call(Operation::Produce { topic, partition: Some(0), record }), nth.checked_sub(1))
        });
        self.phase = Phase::Producing(self.table.position(), calls.collect());
    }

    /// Advances the current write, and returns its outcome once that is known. The table must have been driven first.
    pub(super) fn drive(&mut self, now: Instant, out: &mut Vec<WorkerEffect>) -> Option<Written> {
        let mut written = None;
        for (call, result) in self.link.take_completed() {
            written = written.or(self.on_completed(now, call, result, out));
        }
        let own_offset = self.table.get(&self.own_record.0).map(|entry| entry.offset);
        if !matches!(self.phase, Phase::Committing(_)) && self.in_doubt.take_if(|at| own_offset == Some(*at)).is_some()
        {
            (self.backoff, written) = (BACKOFF.0, Some(Written::Committed));
            self.problem.clear();
            if matches!(self.phase, Phase::ReadingBack) {
                self.phase = Phase::Idle(now);
            }
        }
        if let Phase::Reading(ticket, deadline) = self.phase {
            if self.table.has_reached(ticket) {
                self.phase = Phase::Deciding;
                written = written.or(self.in_doubt.take().map(|_| Written::Aborted));
            } else if deadline <= now {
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
        out: &mut Vec<WorkerEffect>,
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
            (Phase::Committing(own), _) if *own == call => self.back_off(now),
            _ => {}
        }
        None
    }

    /// Handles the result of producing an update, or the writer's own record if `index` is `None`.
    fn on_produced(
        &mut self,
        now: Instant,
        index: Option<usize>,
        result: Result<Outcome, Failure>,
        out: &mut Vec<WorkerEffect>,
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
            _ => Some(Written::Aborted),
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
        let bound = if self.demand == Demand::Urgent { self.backoff.min(URGENT_BACKOFF_MAX) } else { self.backoff };
        self.phase = Phase::Idle(now + Duration(self.rng.between(bound.0 / 4, bound.0)));
        self.backoff = Duration(self.backoff.0 * 2).min(BACKOFF.1);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let read_deadline = if let Phase::Reading(_, deadline) = self.phase { Some(deadline) } else { None };
        self.starts_at().or(read_deadline)
    }
}

/// Returns whether the error is the normal result of another worker's write.
pub(super) fn is_fencing(error: ErrorCode) -> bool {
    use ErrorCode::{InvalidProducerEpoch, InvalidTxnState, ProducerFenced, TransactionAbortable};
    matches!(error, InvalidProducerEpoch | InvalidTxnState | ProducerFenced | TransactionAbortable)
}
