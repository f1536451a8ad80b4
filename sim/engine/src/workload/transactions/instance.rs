//! One instance of a transactional application. Several instances compete for each transactional id: the one that
//! starts fences the one that runs, which then exits and restarts seconds later.
//!
//! After the faults have ended, the first instance of each id must commit one more transaction. The others stop
//! wherever they are, and leave their transactions to that instance or to the timeout.

use std::collections::VecDeque;

use tidelog_client::{
    CallId, Config, Failure, IsolationLevel, Operation, Outcome, Record, TransactionConfig, TransactionFailure,
    TransactionProtocol,
};
use tidelog_properties::transactions::{Content, Partition, Session, Transaction};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{RETRY_BACKOFF, record};
use crate::scenario::{SECOND, Scenario, TransactionSpec};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The longest downtime of a fenced instance, for each other instance of its id, in microseconds.
const DOWNTIME_MAX: u64 = 14 * SECOND;

/// The logic of an application, which decides what its transactions contain.
pub(super) trait Application: std::fmt::Debug {
    /// Returns what to do next. Called between transactions, when no call is pending.
    fn next(&mut self, rng: &mut Rng, cx: &mut WorkloadContext<'_>) -> Next;

    /// Handles the outcome of one of the application's own calls. If such a call fails, the instance restarts.
    fn completed(&mut self, outcome: Outcome, cx: &mut WorkloadContext<'_>);

    /// Handles the end of a transaction whose outcome is known.
    fn ended(&mut self, committed: bool);

    /// Whether the application has found no input to process.
    fn lacks_input(&self) -> bool {
        false
    }

    /// Returns the call that the application must make before it stops, if any.
    fn shutdown(&self) -> Option<Operation> {
        None
    }

    /// Forgets everything, because the process has ended.
    fn reset(&mut self);
}

/// The next action of an [`Application`].
#[derive(Debug)]
pub(super) enum Next {
    Call(Operation),
    /// Runs these steps in a transaction.
    Transact(Vec<Step>),
}

/// One step of an instance.
#[derive(Debug)]
pub(super) enum Step {
    /// Sends a record that has this unique value, without waiting for its acknowledgement.
    Write(u64, Partition, Content, Record),
    /// Sends consumer offsets to the transaction.
    SendOffsets(Operation),
    /// Makes a call for the application.
    Call(Operation),
    /// Waits for the pending calls, and then for this many microseconds.
    Sleep(u64),
    /// Commits the transaction. The client must first flush the records that are still pending.
    Commit,
    Abort,
}

#[derive(Clone, Copy, Debug)]
enum Call {
    /// A call that completes at once and cannot fail.
    Local,
    Init,
    Begin,
    Write(u64),
    SendOffsets,
    Application,
    Commit,
    Abort,
}

#[derive(Debug)]
pub(super) struct Instance<A> {
    application: A,
    transactional_id: &'static str,
    is_first: bool,
    spec: TransactionSpec,
    faults_end: u64,
    downtime_max: u64,
    config: Config,
    rng: Rng,
    pending: PendingCalls<Call>,
    steps: VecDeque<Step>,
    sleeps_until: u64,
    session: Option<Session>,
    transaction: Option<Transaction>,
    /// The downtime after which the process restarts, once it has decided to exit.
    exits_for: Option<u64>,
    last_failure: String,
    draining: bool,
    /// Whether the instance has finished a transaction since the faults ended.
    recovered: bool,
}

impl<A: Application> Instance<A> {
    pub(super) fn new(
        application: A,
        (transactional_id, nth): (&'static str, u32),
        scenario: &Scenario,
        (mut config, mut rng): (Config, Rng),
    ) -> Self {
        config.linger = Duration::from_millis([0, 0, 5][rng.below(3) as usize]);
        config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(8_192);
        let sleeps_until = rng.below(1 + u64::from(nth) * scenario.paced(DOWNTIME_MAX)).min(scenario.chaos);
        Self {
            application,
            transactional_id,
            is_first: nth == 0,
            spec: scenario.variations.transactions.unwrap_or_default(),
            faults_end: scenario.chaos,
            downtime_max: scenario.paced(DOWNTIME_MAX),
            config,
            rng,
            pending: PendingCalls::default(),
            steps: VecDeque::new(),
            sleeps_until,
            session: None,
            transaction: None,
            exits_for: None,
            last_failure: "no call has failed".to_owned(),
            draining: false,
            recovered: false,
        }
    }

    fn is_stopping(&self) -> bool {
        self.draining && (self.recovered || !self.is_first)
    }

    fn initialize(&mut self, cx: &mut WorkloadContext<'_>) {
        let mut config = TransactionConfig::new(self.transactional_id);
        config.timeout = Duration::from_micros(self.spec.timeout);
        config.protocol = self.rng.per_mille(self.spec.old_protocol).then_some(TransactionProtocol::V1);
        self.session = Some(cx.transactions().initializing(self.transactional_id));
        self.pending.begin(Call::Local, Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted }, cx);
        self.pending.begin(Call::Init, Operation::InitTransactions { config }, cx);
    }

    /// Begins a transaction, and decides how it stalls and ends.
    fn begin(&mut self, session: Session, steps: Vec<Step>, cx: &mut WorkloadContext<'_>) {
        self.transaction = Some(cx.transactions().begin(session));
        self.steps = steps.into();
        let (rng, timeout) = (&mut self.rng, self.spec.timeout);
        // A pause between two records lets a delayed message end the transaction in its middle.
        let pause = match rng.per_mille(self.spec.stalls) && !self.draining {
            true => rng.between(timeout - timeout / 4, timeout + 2 * SECOND),
            false => rng.between(1, 60_000),
        };
        if pause > SECOND / 2 || rng.per_mille(700) {
            self.steps.insert(rng.between(1, self.steps.len() as u64) as usize, Step::Sleep(pause));
        }
        if rng.per_mille(self.spec.aborts) && !self.draining {
            // The Connect sinks must skip these records.
            for topic in &cx.shared.transactions.connect_topics {
                let value = cx.recorder.value();
                let record = record(None, value, 0, rng);
                self.steps.push_front(Step::Write(value, ((*topic).to_owned(), 0), Content::Plain, record));
            }
            self.steps.extend(rng.per_mille(800).then_some(Step::Sleep(1)).into_iter().chain([Step::Abort]));
        } else {
            self.steps.push_back(Step::Commit);
        }
        self.pending.begin(Call::Begin, Operation::BeginTransaction, cx);
    }

    /// Runs the steps up to the first that has to wait. No call is pending at first.
    fn run_steps(&mut self, cx: &mut WorkloadContext<'_>) {
        while let Some(step) = self.steps.pop_front() {
            match (step, self.transaction) {
                (Step::Write(value, partition, content, record), Some(transaction)) => {
                    cx.transactions().write(transaction, value, partition.clone(), content);
                    let operation = Operation::Produce { topic: partition.0, partition: Some(partition.1), record };
                    self.pending.begin(Call::Write(value), operation, cx);
                    continue;
                }
                (Step::SendOffsets(operation), _) => self.pending.begin(Call::SendOffsets, operation, cx),
                (step @ (Step::Sleep(_) | Step::Call(_)), _) if !self.pending.is_idle() => self.steps.push_front(step),
                (Step::Sleep(micros), _) => (self.sleeps_until, cx.wake) = (cx.now + micros, Some(cx.now + micros)),
                (Step::Call(operation), _) => self.pending.begin(Call::Application, operation, cx),
                (Step::Commit, Some(transaction)) => {
                    cx.transactions().committing(transaction);
                    self.pending.begin(Call::Commit, Operation::CommitTransaction, cx);
                }
                (Step::Abort, Some(transaction)) => {
                    cx.transactions().aborting(transaction);
                    self.pending.begin(Call::Abort, Operation::AbortTransaction, cx);
                }
                (step, None) => unreachable!("{step:?} is planned only inside a transaction"),
            }
            return;
        }
    }

    fn end(&mut self, committed: bool, cx: &mut WorkloadContext<'_>) {
        if let Some(transaction) = self.transaction.take().filter(|_| committed) {
            cx.transactions().committed(transaction);
            self.recovered |= self.draining;
        }
        cx.shared.count_work("transaction_ended", 1);
        self.application.ended(committed);
        // Some transactions follow the previous one before its markers are written.
        let pause = if self.rng.per_mille(200) { 1 } else { self.rng.between(1, 2 * self.spec.pause) };
        self.steps = VecDeque::from([Step::Sleep(pause)]);
    }

    fn failed(&mut self, call: Call, failure: &Failure, cx: &mut WorkloadContext<'_>) {
        self.last_failure = format!("{call:?} failed: {failure}");
        if let (Call::Commit, Failure::Definite { .. }, Some(transaction)) = (call, failure, self.transaction) {
            cx.transactions().refused(transaction);
        }
        let next = match (call, failure.transaction_failure()) {
            // A commit or an abort that is already under way reports the outcome.
            (Call::Write(_), _) if self.steps.is_empty() || self.transaction.is_none() => return,
            (Call::Write(_), _)
            | (Call::SendOffsets, TransactionFailure::Abortable | TransactionFailure::Unknown)
            | (Call::Commit, TransactionFailure::Abortable)
            | (Call::Abort, TransactionFailure::Unknown) => Step::Abort,
            (Call::Commit, TransactionFailure::Unknown) => Step::Commit,
            _ => return self.exit(failure, cx),
        };
        self.steps = VecDeque::from([next]);
    }

    fn exit(&mut self, failure: &Failure, cx: &mut WorkloadContext<'_>) {
        let is_fenced = matches!(
            failure,
            Failure::Definite { error: ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch, .. }
        );
        if let Some(session) = self.session.filter(|_| is_fenced) {
            cx.transactions().fenced(session);
        }
        let longest = if is_fenced { u64::from(self.spec.instances - 1) * self.downtime_max } else { 0 };
        let downtime = self.rng.below(longest + SECOND).min(self.faults_end.saturating_sub(cx.now));
        self.exits_for = Some(RETRY_BACKOFF + downtime);
    }
}

impl<A: Application> Program for Instance<A> {
    fn label(&self) -> String {
        "transactional producer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        (self.pending, self.session, self.transaction, self.exits_for) = (PendingCalls::default(), None, None, None);
        self.steps.clear();
        self.application.reset();
        config_for_incarnation(&self.config, incarnation)
    }

    fn exits_for(&self) -> Option<u64> {
        self.exits_for
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.exits_for.is_some() || !self.pending.is_idle() {
            return;
        }
        self.recovered |= self.draining && self.transaction.is_none() && self.application.lacks_input();
        if self.is_stopping() {
            if let Some(operation) = self.application.shutdown() {
                self.pending.begin(Call::Application, operation, cx);
            }
        } else if cx.now < self.sleeps_until || !cx.shared.transactions.has_topics {
            cx.wake = Some(if cx.now < self.sleeps_until { self.sleeps_until } else { cx.now + RETRY_BACKOFF });
        } else if !self.steps.is_empty() {
            self.run_steps(cx);
        } else if let Some(session) = self.session {
            match self.application.next(&mut self.rng, cx) {
                Next::Call(operation) => self.pending.begin(Call::Application, operation, cx),
                Next::Transact(steps) => self.begin(session, steps, cx),
            }
        } else {
            self.initialize(cx);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let call = self.pending.end(call);
        match (call, result) {
            _ if self.exits_for.is_some() => {}
            (Call::Application, Ok(outcome)) => self.application.completed(outcome, cx),
            (call, Err(failure)) => self.failed(call, &failure, cx),
            (Call::Init, Ok(_)) => self.session.into_iter().for_each(|it| cx.transactions().initialized(it)),
            (Call::Write(value), Ok(Outcome::Produced { offset: Some(offset), .. })) => {
                cx.transactions().acknowledged(value, offset.0);
            }
            (Call::Commit, Ok(_)) => self.end(true, cx),
            (Call::Abort, Ok(_)) => self.end(false, cx),
            (Call::Local | Call::Begin | Call::Write(_) | Call::SendOffsets, Ok(_)) => {}
        }
        if self.pending.is_idle() || self.exits_for.is_some() {
            cx.wake = Some(cx.now + 1);
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.is_stopping() && self.pending.is_idle() && self.application.shutdown().is_none()
    }

    fn waiting_for(&self) -> String {
        let (id, call) = (self.transactional_id, self.pending.first());
        format!("a transaction of {id} to commit (pending: {call:?}; {})", self.last_failure)
    }
}
