//! Aborts the transactions that a recovery has left open, as `tidelog partition recover --transactions-only` does.
//!
//! The operator does so at once. If that has not finished before the brokers return, it starts again after the faults.
//! As the manual says, it repeats the command while a producer of the first transaction protocol seems to continue.

use tidelog_client::{ActiveProducer, CallId, Config, Failure, Operation, Outcome};
use tidelog_properties::model::OFFSETS_TOPIC;
use tidelog_protocol::kafka::ErrorCode;

use super::recovered_clients::transactional_id;
use crate::scenario::{SECOND, Scenario};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::topic_names::RECOVERED_TOPIC;

/// The pause while there is nothing to do, in microseconds.
const PAUSE: u64 = SECOND / 20;

/// The next call for one partition.
#[derive(Clone, Copy, Debug)]
enum Step {
    ListOpen,
    /// Describes the transactional id with this number.
    Describe(u32),
    ListAgain,
    Abort,
}

#[derive(Debug)]
pub(super) struct OrphanAborter {
    config: Config,
    pending: PendingCalls<()>,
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
        let pending = PendingCalls::default();
        Self {
            config,
            pending,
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
        let shared = &mut cx.shared.scaling;
        let is_over = cx.now >= cx.faults_end;
        // A recovery may still follow a dry run that began before the faults ended.
        let is_needed = !is_over || shared.may_have_orphans || cx.now < shared.recovering_until;
        if !self.pending.is_idle() || !is_needed {
            return;
        }
        let may_run = shared.may_have_orphans && (shared.has_recovered || (is_over && shared.unsettled.is_none()));
        let Some((topic, partition)) = self.partitions.get(self.finished).filter(|_| may_run).cloned() else {
            shared.may_have_orphans &= !may_run || self.must_repeat;
            self.start_again();
            cx.wake = Some(cx.now + PAUSE);
            return;
        };
        let operation = match self.step {
            Step::ListOpen | Step::ListAgain => Operation::DescribeProducers { topic, partition },
            Step::Describe(id) => Operation::DescribeTransaction { transactional_id: transactional_id(id) },
            Step::Abort => Operation::AbortProducerTransaction { topic, partition, producer: self.suspects[0] },
        };
        self.pending.begin((), operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        use ErrorCode::{InvalidProducerEpoch, InvalidTxnState, TransactionalIdNotFound, UnknownTopicOrPartition};
        self.pending.end(call);
        cx.wake = Some(cx.now + 1_000);
        match (self.step, result) {
            (Step::ListOpen, Ok(Outcome::Producers { mut producers })) => {
                producers.retain(|it| it.transaction_start.is_some());
                self.suspects = producers;
            }
            // No group has been used yet.
            (Step::ListOpen, Err(Failure::Definite { error: UnknownTopicOrPartition, .. })) => self.suspects.clear(),
            (Step::Describe(id), Ok(Outcome::Transaction { description })) => {
                let is_open = ["Ongoing", "PrepareCommit", "PrepareAbort"].contains(&description.state.as_str());
                if is_open && description.partitions.contains(&self.partitions[self.finished]) {
                    let before = self.suspects.len();
                    self.suspects.retain(|it| {
                        it.producer_id != description.producer_id || it.producer_epoch > description.producer_epoch
                    });
                    let has_old_protocol = cx.shared.scaling.recovered.old_protocol_ids.contains(&id);
                    self.must_repeat |= self.suspects.len() < before && has_old_protocol;
                }
            }
            (Step::Describe(_), Err(Failure::Definite { error: TransactionalIdNotFound, .. })) => {}
            // A transaction that has ended in the meantime is not open at its coordinator either.
            (Step::ListAgain, Ok(Outcome::Producers { producers })) => {
                let identity = |it: &ActiveProducer| (it.producer_id, it.transaction_start);
                self.suspects.retain(|suspect| producers.iter().any(|it| identity(it) == identity(suspect)));
            }
            (Step::Abort, Ok(_) | Err(Failure::Definite { error: InvalidTxnState | InvalidProducerEpoch, .. })) => {
                cx.shared.count_work("orphan_aborted", 1);
                self.suspects.remove(0);
            }
            _ => {
                cx.wake = Some(cx.now + PAUSE);
                return self.start_again();
            }
        }
        self.step = match self.step {
            _ if self.suspects.is_empty() => {
                self.finished += 1;
                Step::ListOpen
            }
            Step::ListOpen => Step::Describe(0),
            Step::Describe(id) if id < cx.shared.scaling.recovered.id => Step::Describe(id + 1),
            Step::Describe(_) => Step::ListAgain,
            Step::ListAgain | Step::Abort => Step::Abort,
        };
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
