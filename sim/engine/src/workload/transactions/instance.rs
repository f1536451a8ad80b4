//! One instance of a transactional application. Several instances compete for each transactional id: the one that
//! starts fences the one that runs, which then exits and restarts seconds later.
//!
//! After the faults have ended, the first instance of each id must commit one more transaction. The others stop
//! wherever they are, and leave their transactions to that instance or to the timeout.

use std::convert::Infallible;
use std::pin::pin;

use futures_util::future::{Either, select};
use tidelog_client::{
    Config, Failure, Operation, Outcome, Record, TransactionConfig, TransactionFailure, TransactionProtocol,
};
use tidelog_properties::transactions::{Content, Partition, Session, Transaction};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::reader::READ_COMMITTED;
use super::{RETRY_BACKOFF, record};
use crate::scenario::{SECOND, Scenario, TransactionSpec};
use crate::workload::process::{CallResult, InFlight, Process, Workload};

/// The longest downtime of a fenced instance, for each other instance of its id, in microseconds.
const DOWNTIME_MAX: u64 = 14 * SECOND;

const UNSUBSCRIBE: Operation = Operation::Unsubscribe { for_good: false };

/// One step of a transaction.
#[derive(Debug)]
pub(super) enum Step {
    /// Sends a record that has this unique value, without waiting for its acknowledgement.
    Write(u64, Partition, Content, Record),
    /// Sends consumer offsets to the transaction.
    SendOffsets(Operation),
    /// Waits for the pending writes, and then leaves the consumer group.
    Unsubscribe,
    /// Waits for the pending writes, and then for this many microseconds.
    Sleep(u64),
}

/// Why an application ends.
pub(super) enum Stop {
    Drained,
    /// The process exits and restarts.
    Failed(Failure),
}

/// The part of an instance that survives a kill.
struct State {
    transactional_id: &'static str,
    spec: TransactionSpec,
    downtime_max: u64,
    rng: Rng,
    /// The earliest time of the next turn.
    sleeps_until: u64,
    /// Whether the instance has yet to commit a transaction after the faults.
    must_commit: bool,
}

/// A running instance. Its application decides what the transactions contain.
pub(super) struct Instance<'a> {
    pub(super) process: &'a Process,
    /// Whether the application has found no input to process. It then need not commit a transaction.
    pub(super) lacks_input: bool,
    /// Whether the instance is in a consumer group, which it must leave before it stops.
    pub(super) is_subscribed: bool,
    state: &'a mut State,
    session: Option<Session>,
    /// The pending writes, each with its unique value.
    writes: InFlight<u64>,
    has_failed_write: bool,
}

/// Creates the `nth` instance of a transactional id.
pub(super) fn workload(
    (transactional_id, nth): (&'static str, u32),
    scenario: &Scenario,
    (mut config, mut rng): (Config, Rng),
    application: impl AsyncFn(&mut Instance<'_>) -> Result<Infallible, Stop> + 'static,
) -> Box<Workload> {
    config.linger = Duration::from_millis([0, 0, 5][rng.below(3) as usize]);
    config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(8_192);
    let spec = scenario.variations.transactions.unwrap_or_default();
    let downtime_max = scenario.paced(DOWNTIME_MAX);
    let sleeps_until = rng.below(1 + u64::from(nth) * downtime_max).min(scenario.chaos);
    let state = State { transactional_id, spec, downtime_max, rng, sleeps_until, must_commit: nth == 0 };
    let run = async move |state: &mut State, process: Process| {
        let mut instance = Instance::new(state, &process);
        let Err(stop) = match instance.initialize().await {
            Ok(()) => application(&mut instance).await,
            Err(stop) => Err(stop),
        };
        instance.stop(stop).await;
    };
    Workload::new("transactional producer", config, state, run).until_drained().with_turns(spec.pause)
}

impl<'a> Instance<'a> {
    fn new(state: &'a mut State, process: &'a Process) -> Self {
        process.waits_for(format!("a transaction of {} to commit", state.transactional_id));
        process.set_unfinished(state.must_commit);
        Self {
            process,
            lacks_input: false,
            is_subscribed: false,
            state,
            session: None,
            writes: InFlight::new(),
            has_failed_write: false,
        }
    }

    /// Returns the random stream. The application draws from it only at the start of a [turn](Self::turn).
    pub(super) fn rng(&mut self) -> &mut Rng {
        &mut self.state.rng
    }

    /// Waits for the turn that follows the last call or sleep, unless it has begun.
    pub(super) async fn turn(&mut self) -> Result<(), Stop> {
        match self.state.sleeps_until.saturating_sub(self.process.time()) {
            0 => {}
            // The run must not end while the instance is in its group.
            micros if self.is_subscribed => self.process.wait(micros).await,
            micros => self.process.rest(micros).await,
        }
        if self.lacks_input {
            self.finish_if_draining();
        }
        if self.process.is_draining() && !self.state.must_commit { Err(Stop::Drained) } else { Ok(()) }
    }

    /// Makes a call in the next turn. If it fails, the instance restarts.
    pub(super) async fn call(&mut self, operation: Operation) -> Result<Outcome, Stop> {
        self.turn().await?;
        let outcome = self.call_beside_writes(operation).await.map_err(Stop::Failed)?;
        match outcome {
            Outcome::Subscribed => self.is_subscribed = true,
            Outcome::Unsubscribed => self.is_subscribed = false,
            _ => {}
        }
        self.sleep(1);
        Ok(outcome)
    }

    /// Runs the steps in a transaction, and returns whether it has committed.
    pub(super) async fn transact(&mut self, mut steps: Vec<Step>) -> Result<bool, Stop> {
        let session = self.session.expect("the instance is initialized");
        let transaction = self.process.with(|cx| cx.transactions().begin(session));
        let wants_commit = self.draw_stall_and_end(&mut steps);
        self.call(Operation::BeginTransaction).await?;
        self.turn().await?;
        let can_commit = self.run_steps(transaction, steps).await?;
        let is_committed = self.end(transaction, wants_commit && can_commit).await?;
        if is_committed {
            self.process.with(|cx| cx.transactions().committed(transaction));
            self.finish_if_draining();
        }
        self.process.shared(|shared| shared.count_work("transaction_ended", 1));
        // Some transactions follow the previous one before its markers are written.
        let pause_max = 2 * self.state.spec.pause;
        let pause = if self.rng().per_mille(200) { 1 } else { self.rng().between(1, pause_max) };
        self.flush().await?;
        self.sleep(pause);
        Ok(is_committed)
    }

    async fn initialize(&mut self) -> Result<(), Stop> {
        self.turn().await?;
        while !self.process.shared(|shared| shared.transactions.has_topics) {
            self.process.rest(RETRY_BACKOFF).await;
            self.turn().await?;
        }
        let State { transactional_id, spec, .. } = *self.state;
        let mut config = TransactionConfig::new(transactional_id);
        config.timeout = Duration::from_micros(spec.timeout);
        config.protocol = self.rng().per_mille(spec.old_protocol).then_some(TransactionProtocol::V1);
        let session = self.process.with(|cx| cx.transactions().initializing(transactional_id));
        self.session = Some(session);
        // This call completes at once and cannot fail.
        self.process.call(READ_COMMITTED);
        self.call(Operation::InitTransactions { config }).await?;
        self.process.with(|cx| cx.transactions().initialized(session));
        Ok(())
    }

    /// Decides how a transaction stalls and ends. Returns whether it is to commit.
    fn draw_stall_and_end(&mut self, steps: &mut Vec<Step>) -> bool {
        let State { rng, spec, .. } = &mut *self.state;
        let is_draining = self.process.is_draining();
        // A pause between two records lets a delayed message end the transaction in its middle.
        let pause = match rng.per_mille(spec.stalls) && !is_draining {
            true => rng.between(spec.timeout - spec.timeout / 4, spec.timeout + 2 * SECOND),
            false => rng.between(1, 60_000),
        };
        if pause > SECOND / 2 || rng.per_mille(700) {
            steps.insert(rng.between(1, steps.len() as u64) as usize, Step::Sleep(pause));
        }
        if !rng.per_mille(spec.aborts) || is_draining {
            return true;
        }
        // The Connect sinks must skip these records.
        for topic in self.process.shared(|shared| shared.transactions.connect_topics.clone()) {
            let value = self.process.history(|history| history.value());
            steps.insert(0, Step::Write(value, (topic.to_owned(), 0), Content::Plain, record(None, value, 0, rng)));
        }
        if rng.per_mille(800) {
            steps.push(Step::Sleep(1));
        }
        false
    }

    /// Runs the steps until one fails. Returns whether the transaction can still commit.
    async fn run_steps(&mut self, transaction: Transaction, steps: Vec<Step>) -> Result<bool, Stop> {
        for step in steps {
            let waits_for_writes = matches!(step, Step::Unsubscribe | Step::Sleep(_)) && !self.writes.is_empty();
            if waits_for_writes && !self.flush().await? {
                return Ok(false);
            }
            match step {
                Step::Write(value, (topic, index), content, record) => {
                    self.process
                        .with(|cx| cx.transactions().write(transaction, value, (topic.clone(), index), content));
                    let write = Operation::Produce { topic, partition: Some(index), record };
                    self.writes.push(value, self.process.call(write));
                }
                Step::SendOffsets(operation) => {
                    let are_sent = match self.call_beside_writes(operation).await {
                        Ok(_) => true,
                        Err(failure) => match failure.transaction_failure() {
                            TransactionFailure::Abortable | TransactionFailure::Unknown => false,
                            _ => return Err(Stop::Failed(failure)),
                        },
                    };
                    if !self.flush().await? || !are_sent {
                        return Ok(false);
                    }
                }
                Step::Unsubscribe => drop(self.call(UNSUBSCRIBE).await?),
                Step::Sleep(micros) => self.sleep(micros),
            }
            self.turn().await?;
        }
        Ok(true)
    }

    /// Commits or aborts until the outcome is known, and returns whether the transaction has committed. The client
    /// must first flush the records that are still pending.
    async fn end(&mut self, transaction: Transaction, mut commits: bool) -> Result<bool, Stop> {
        loop {
            let operation = if commits {
                self.process.with(|cx| cx.transactions().committing(transaction));
                Operation::CommitTransaction
            } else {
                self.process.with(|cx| cx.transactions().aborting(transaction));
                Operation::AbortTransaction
            };
            let Err(failure) = self.call_beside_writes(operation).await else { return Ok(commits) };
            if commits && matches!(failure, Failure::Definite { .. }) {
                self.process.with(|cx| cx.transactions().refused(transaction));
            }
            match failure.transaction_failure() {
                TransactionFailure::Unknown => {}
                TransactionFailure::Abortable if commits => commits = false,
                _ => return Err(Stop::Failed(failure)),
            }
            // The call has reported the outcome of the writes that completed before it.
            self.has_failed_write = false;
            commits &= self.flush().await?;
        }
    }

    /// Makes a call at once, and handles the writes that complete before it.
    async fn call_beside_writes(&mut self, operation: Operation) -> CallResult {
        let mut call = self.process.call(operation);
        while !self.writes.is_empty() {
            let write = match select(pin!(self.writes.next()), &mut call).await {
                Either::Left((write, _)) => write,
                Either::Right((result, _)) => return result,
            };
            if let Some((value, result)) = write {
                self.on_written(value, &result);
            }
        }
        call.await
    }

    /// Waits for the pending writes and for the next turn. Returns whether all writes since the last flush succeeded.
    async fn flush(&mut self) -> Result<bool, Stop> {
        while let Some((value, result)) = self.writes.next().await {
            self.on_written(value, &result);
        }
        self.sleep(1);
        self.turn().await?;
        Ok(!std::mem::take(&mut self.has_failed_write))
    }

    fn on_written(&mut self, value: u64, result: &CallResult) {
        self.has_failed_write |= result.is_err();
        if let Ok(Outcome::Produced { offset: Some(offset), .. }) = result {
            self.process.with(|cx| cx.transactions().acknowledged(value, offset.0));
        }
    }

    /// Delays the next turn.
    fn sleep(&mut self, micros: u64) {
        self.state.sleeps_until = self.process.time() + micros;
    }

    fn finish_if_draining(&mut self) {
        if self.process.is_draining() {
            self.state.must_commit = false;
            self.process.set_unfinished(false);
        }
    }

    async fn stop(&mut self, stop: Stop) {
        let failure = match stop {
            Stop::Failed(failure) => failure,
            Stop::Drained if self.is_subscribed => match self.process.call(UNSUBSCRIBE).await {
                Ok(_) => return,
                Err(failure) => failure,
            },
            Stop::Drained => return,
        };
        let is_fenced = matches!(
            failure,
            Failure::Definite { error: ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch, .. }
        );
        let mut longest = SECOND;
        if is_fenced && let Some(session) = self.session {
            self.process.with(|cx| cx.transactions().fenced(session));
            longest += u64::from(self.state.spec.instances - 1) * self.state.downtime_max;
        }
        let faults_left = self.process.with(|cx| cx.faults_end.saturating_sub(cx.now));
        let downtime = self.rng().below(longest).min(faults_left);
        self.process.exit(RETRY_BACKOFF + downtime).await;
    }
}
