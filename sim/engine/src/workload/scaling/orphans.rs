//! Aborts the transactions that a recovery has left open, as `tidelog partition recover --transactions-only` does.
//!
//! The operator does so at once. If that has not finished before the brokers return, it starts again after the faults.
//! As the manual says, it repeats the command while a producer of the first transaction protocol seems to continue.
//!
//! The command visits one partition at a time. It aborts a transaction only if no coordinator has it open, and the
//! partition has it open both before and after the coordinators are queried. An unexpected result restarts the command.

use tidelog_client::{ActiveProducer, Config, Failure, Operation, Outcome, TransactionDescription};
use tidelog_properties::model::OFFSETS_TOPIC;
use tidelog_protocol::kafka::ErrorCode;

use super::recovered_clients::transactional_id;
use crate::scenario::{SECOND, Scenario};
use crate::workload::process::{Process, Workload};
use crate::workload::program::WorkloadContext;
use crate::workload::topic_names::RECOVERED_TOPIC;

/// The pause while there is nothing to do, in microseconds.
const PAUSE: u64 = SECOND / 20;
/// The pause between two calls of the command, in microseconds.
const CALL_PAUSE: u64 = 1_000;

/// A topic and an index, as in [`TransactionDescription::partitions`].
type Partition = (String, i32);

/// Creates the operator. The run does not wait for it, but the transactional producer does.
pub(super) fn workload(scenario: &Scenario, config: Config) -> Box<Workload> {
    let mut partitions = vec![(RECOVERED_TOPIC.to_owned(), 0)];
    for index in 0..scenario.settings().groups.offsets_partitions {
        partitions.push((OFFSETS_TOPIC.to_owned(), index));
    }
    let run = async move |(): &mut (), operator: Process| {
        while operator.with(may_be_needed) {
            Command { operator: &operator, must_repeat: false }.run(&partitions).await;
            operator.rest(PAUSE).await;
        }
    };
    Workload::new("operator that aborts orphaned transactions", config, (), run).in_background()
}

fn may_be_needed(cx: &mut WorkloadContext<'_>) -> bool {
    // A recovery may still follow a dry run that began before the faults ended.
    let may_still_recover = cx.now < cx.faults_end || cx.now < cx.shared.scaling.recovering_until;
    cx.shared.scaling.may_have_orphans || may_still_recover
}

/// The command runs right after a recovery, or else once the cluster has settled after the faults.
fn may_run(cx: &mut WorkloadContext<'_>) -> bool {
    let shared = &cx.shared.scaling;
    let has_settled = cx.now >= cx.faults_end && shared.unsettled.is_none();
    shared.may_have_orphans && (shared.has_recovered || has_settled)
}

/// One run of the command. Its methods return `None` if it must start again, because skipping a failed step could abort
/// a live transaction, or leave an orphan open.
struct Command<'a> {
    operator: &'a Process,
    /// Whether a transaction was spared that may be a later one than its coordinator knows.
    must_repeat: bool,
}

impl Command<'_> {
    async fn run(&mut self, partitions: &[Partition]) -> Option<()> {
        self.operator.with(may_run).then_some(())?;
        for partition in partitions {
            for orphan in self.find_orphans(partition).await? {
                self.abort(partition, orphan).await?;
            }
        }
        // Only a transaction that the command has spared can still be an orphan.
        self.operator.shared(|shared| shared.scaling.may_have_orphans = self.must_repeat);
        Some(())
    }

    async fn pause(&self) -> Option<()> {
        self.operator.rest(CALL_PAUSE).await;
        self.operator.with(may_run).then_some(())
    }

    async fn find_orphans(&mut self, partition: &Partition) -> Option<Vec<ActiveProducer>> {
        let mut suspects = self.list_open(partition, true).await?;
        let mut next_id = Some(0);
        while let Some(id) = next_id.filter(|_| !suspects.is_empty()) {
            match self.operator.call(Operation::DescribeTransaction { transactional_id: transactional_id(id) }).await {
                Ok(Outcome::Transaction { description }) => self.spare(&mut suspects, partition, id, &description),
                // An id that its coordinator does not know has no open transaction, so all suspects remain.
                Err(Failure::Definite { error: ErrorCode::TransactionalIdNotFound, .. }) => {}
                _ => return None,
            }
            next_id = self.operator.shared(|shared| (id < shared.scaling.recovered.id).then_some(id + 1));
            self.pause().await?;
        }
        if !suspects.is_empty() {
            // A transaction that has ended in the meantime is not open at its coordinator either.
            let still_open = self.list_open(partition, false).await?;
            let key = |producer: &ActiveProducer| (producer.producer_id, producer.transaction_start);
            suspects.retain(|suspect| still_open.iter().any(|producer| key(producer) == key(suspect)));
        }
        Some(suspects)
    }

    /// Returns the producers that have an open transaction in a partition.
    async fn list_open(&self, partition: &Partition, may_be_missing: bool) -> Option<Vec<ActiveProducer>> {
        let (topic, partition) = partition.clone();
        let mut producers = match self.operator.call(Operation::DescribeProducers { topic, partition }).await {
            Ok(Outcome::Producers { producers }) => producers,
            // No group has been used yet.
            Err(Failure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. }) if may_be_missing => Vec::new(),
            _ => return None,
        };
        producers.retain(|producer| producer.transaction_start.is_some());
        self.pause().await?;
        Some(producers)
    }

    /// Drops the suspects that belong to the transaction which the coordinator of `id` has described.
    fn spare(&mut self, suspects: &mut Vec<ActiveProducer>, at: &Partition, id: u32, known: &TransactionDescription) {
        let is_open = matches!(known.state.as_str(), "Ongoing" | "PrepareCommit" | "PrepareAbort");
        // A coordinator writes markers only for an open transaction, and only to the partitions that it lists.
        if !is_open || !known.partitions.contains(at) {
            return;
        }
        let count_before = suspects.len();
        // A later epoch belongs to a transaction that the coordinator has lost, and an earlier one to a transaction
        // whose marker the partition has lost. Only the end of a transaction raises the epoch.
        let is_ongoing = known.state == "Ongoing";
        let epochs = if is_ongoing { known.producer_epoch } else { 0 }..=known.producer_epoch;
        suspects.retain(|it| it.producer_id != known.producer_id || !epochs.contains(&it.producer_epoch));
        // Without KIP-890, a producer keeps its epoch, so the spared transaction may be a later one that was lost.
        let has_old_protocol = self.operator.shared(|shared| shared.scaling.recovered.old_protocol_ids.contains(&id));
        self.must_repeat |= (has_old_protocol || !is_ongoing) && suspects.len() < count_before;
    }

    async fn abort(&self, partition: &Partition, producer: ActiveProducer) -> Option<()> {
        let (topic, partition) = partition.clone();
        match self.operator.call(Operation::AbortProducerTransaction { topic, partition, producer }).await {
            Ok(_) => self.operator.shared(|shared| shared.count_work("orphan_aborted", 1)),
            // These errors mean that the transaction is no longer open as it was listed.
            Err(Failure::Definite { error: ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerEpoch, .. }) => {}
            Err(_) => return None,
        }
        self.pause().await
    }
}
