//! Aborts the transactions that a recovery has left open, as `tidelog partition recover --transactions-only` does.
//!
//! The operator does so at once. If that has not finished before the brokers return, it starts again after the faults.
//! As the manual says, it repeats the command while a producer of the first transaction protocol seems to continue.
//!
//! The command visits one partition at a time. It aborts a transaction only if no coordinator has it open, and the
//! partition has it open both before and after the coordinators are queried. An unexpected result restarts the command.

use tidelog_client::{ActiveProducer, CallId, Config, Failure, Operation, Outcome, TransactionDescription};
use tidelog_properties::model::OFFSETS_TOPIC;
use tidelog_protocol::kafka::ErrorCode;

use super::recovered_clients::transactional_id;
use crate::scenario::{SECOND, Scenario};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::topic_names::RECOVERED_TOPIC;

/// The pause while there is nothing to do, in microseconds.
const PAUSE: u64 = SECOND / 20;
/// The pause between two calls of the command, in microseconds.
const CALL_PAUSE: u64 = 1_000;

/// The next call for one partition.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Lists the open transactions of the partition, which become the suspects.
    ListOpen,
    /// Describes the transactional id with this number.
    Describe(u32),
    /// Lists the open transactions again, to find the suspects that have ended since.
    ListAgain,
    /// Aborts the first suspect.
    Abort,
}

/// The operator that runs the command.
#[derive(Debug)]
pub(super) struct OrphanAborter {
    config: Config,
    pending: PendingCalls<()>,
    /// The topic and index of each partition to visit, as in [`TransactionDescription::partitions`].
    partitions: Vec<(String, i32)>,
    /// The number of partitions that are finished.
    finished: usize,
    step: Step,
    /// The open transactions of the current partition that no coordinator has listed.
    suspects: Vec<ActiveProducer>,
    /// Whether a transaction was spared that may be a later one than its coordinator knows.
    must_repeat: bool,
}

impl OrphanAborter {
    pub(super) fn new(scenario: &Scenario, config: Config) -> Self {
        let mut partitions = vec![(RECOVERED_TOPIC.to_owned(), 0)];
        for index in 0..scenario.settings().groups.offsets_partitions {
            partitions.push((OFFSETS_TOPIC.to_owned(), index));
        }
        Self {
            config,
            pending: PendingCalls::default(),
            partitions,
            finished: 0,
            step: Step::ListOpen,
            suspects: Vec::new(),
            must_repeat: false,
        }
    }

    fn start_again(&mut self) {
        self.finished = 0;
        self.must_repeat = false;
        self.step = Step::ListOpen;
    }

    fn start_again_after_pause(&mut self, cx: &mut WorkloadContext<'_>) {
        self.start_again();
        cx.wake = Some(cx.now + PAUSE);
    }

    /// Returns the call of the current step. A partition must be left to visit.
    fn operation(&self) -> Operation {
        let (topic, partition) = self.partitions[self.finished].clone();
        match self.step {
            Step::ListOpen | Step::ListAgain => Operation::DescribeProducers { topic, partition },
            Step::Describe(id) => Operation::DescribeTransaction { transactional_id: transactional_id(id) },
            Step::Abort => Operation::AbortProducerTransaction { topic, partition, producer: self.suspects[0] },
        }
    }

    /// Drops the suspects that belong to the transaction which a coordinator has described.
    fn spare_described(&mut self, description: &TransactionDescription, has_old_protocol: bool) {
        let is_open = matches!(description.state.as_str(), "Ongoing" | "PrepareCommit" | "PrepareAbort");
        // A coordinator writes markers only for an open transaction, and only to the partitions that it lists.
        if !is_open || !description.partitions.contains(&self.partitions[self.finished]) {
            return;
        }
        let count_before = self.suspects.len();
        self.suspects.retain(|suspect| {
            let is_other_producer = suspect.producer_id != description.producer_id;
            // A later epoch belongs to a transaction that the coordinator has lost.
            let has_later_epoch = suspect.producer_epoch > description.producer_epoch;
            is_other_producer || has_later_epoch
        });
        let has_spared = self.suspects.len() < count_before;
        // Without KIP-890, a producer keeps its epoch, so the spared transaction may be a later one that was lost.
        if has_spared && has_old_protocol {
            self.must_repeat = true;
        }
    }

    /// Moves on to the next step, or to the next partition. `last_id` is the number of the latest transactional id.
    fn advance(&mut self, last_id: u32) {
        if self.suspects.is_empty() {
            self.finished += 1;
            self.step = Step::ListOpen;
            return;
        }
        self.step = match self.step {
            Step::ListOpen => Step::Describe(0),
            Step::Describe(id) if id < last_id => Step::Describe(id + 1),
            Step::Describe(_) => Step::ListAgain,
            Step::ListAgain | Step::Abort => Step::Abort,
        };
    }
}

/// Returns whether the transaction of `suspect` is still open among the `producers` of its partition.
fn is_still_open(suspect: &ActiveProducer, producers: &[ActiveProducer]) -> bool {
    producers.iter().any(|producer| {
        producer.producer_id == suspect.producer_id && producer.transaction_start == suspect.transaction_start
    })
}

impl Program for OrphanAborter {
    fn label(&self) -> String {
        "operator that aborts orphaned transactions".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.start_again();
        config_for_incarnation(&self.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() {
            return;
        }
        let shared = &mut cx.shared.scaling;
        let faults_have_ended = cx.now >= cx.faults_end;
        // A recovery may still follow a dry run that began before the faults ended.
        let may_still_recover = !faults_have_ended || cx.now < shared.recovering_until;
        if !shared.may_have_orphans && !may_still_recover {
            return;
        }

        // The command runs right after a recovery, or else once the cluster has settled after the faults.
        let has_settled = faults_have_ended && shared.unsettled.is_none();
        let may_run = shared.may_have_orphans && (shared.has_recovered || has_settled);
        if !may_run {
            self.start_again_after_pause(cx);
            return;
        }
        if self.finished >= self.partitions.len() {
            // The command has ended. Only a transaction that it has spared can still be an orphan.
            shared.may_have_orphans = self.must_repeat;
            self.start_again_after_pause(cx);
            return;
        }
        let operation = self.operation();
        self.pending.begin((), operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        use ErrorCode::{InvalidProducerEpoch, InvalidTxnState, TransactionalIdNotFound, UnknownTopicOrPartition};
        self.pending.end(call);
        match (self.step, result) {
            (Step::ListOpen, Ok(Outcome::Producers { mut producers })) => {
                producers.retain(|producer| producer.transaction_start.is_some());
                self.suspects = producers;
            }
            // No group has been used yet.
            (Step::ListOpen, Err(Failure::Definite { error: UnknownTopicOrPartition, .. })) => self.suspects.clear(),
            (Step::Describe(id), Ok(Outcome::Transaction { description })) => {
                let has_old_protocol = cx.shared.scaling.recovered.old_protocol_ids.contains(&id);
                self.spare_described(&description, has_old_protocol);
            }
            // An id that its coordinator does not know has no open transaction, so all suspects remain.
            (Step::Describe(_), Err(Failure::Definite { error: TransactionalIdNotFound, .. })) => {}
            // A transaction that has ended in the meantime is not open at its coordinator either.
            (Step::ListAgain, Ok(Outcome::Producers { producers })) => {
                self.suspects.retain(|suspect| is_still_open(suspect, &producers));
            }
            // These errors mean that the transaction is no longer open as it was listed.
            (Step::Abort, Ok(_) | Err(Failure::Definite { error: InvalidTxnState | InvalidProducerEpoch, .. })) => {
                cx.shared.count_work("orphan_aborted", 1);
                self.suspects.remove(0);
            }
            // Skipping a failed step could abort a live transaction, or leave an orphan open.
            _ => {
                self.start_again_after_pause(cx);
                return;
            }
        }
        self.advance(cx.shared.scaling.recovered.id);
        cx.wake = Some(cx.now + CALL_PAUSE);
    }

    fn drain(&mut self) {}

    /// The transactional producer waits for it.
    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        "the abort of orphaned transactions".to_owned()
    }
}
