//! Creates the transactional topics and writes the copy loop's input. It also recreates a topic when the raw producer
//! asks for that, and acts as an operator that deletes records and aborts open transactions. In some runs it
//! changes the ledger, and writes records without a transaction.

use tidelog_client::{Config, Failure, OffsetSpec, Operation, Outcome, Record};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::Compression;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{ACCOUNTS, INPUT, LEDGER, OUTPUT, PARTITIONS, RETRY_BACKOFF, SCRATCH};
use crate::scenario::{Scenario, TransactionSpec};
use crate::workload::process::{CallResult, Process, Workload};

/// The share of turns in which the operator acts.
const OPERATIONS_PER_MILLE: u64 = 20;
/// The share of turns in which the ledger is changed, if the run has such changes.
const CHANGES_PER_MILLE: u64 = 60;
/// The most input records that may await their acknowledgement.
const INPUT_PENDING_MAX: usize = 20;

struct Admin {
    spec: TransactionSpec,
    replicas: i16,
    /// The `compression.type` of the topics with plain records, unless it is the default.
    codec: Option<Compression>,
    rng: Rng,
    /// The topics that have yet to be created, last first.
    missing: Vec<&'static str>,
    /// When the admin next writes records, and starts a call unless one is pending.
    next_turn: u64,
}

pub(super) fn workload(spec: TransactionSpec, scenario: &Scenario, (mut config, rng): (Config, Rng)) -> Box<Workload> {
    config.delivery_timeout = Duration::from_secs(5);
    let topics =
        [(SCRATCH, spec.raw), (OUTPUT, spec.copies), (INPUT, spec.copies), (ACCOUNTS, spec.transfers), (LEDGER, true)];
    let admin = Admin {
        spec,
        replicas: scenario.brokers.min(3) as i16,
        codec: Compression::of(scenario.variations.topic_codec).ok().filter(|codec| *codec != Compression::None),
        rng,
        missing: topics.into_iter().filter(|(_, used)| *used).map(|(name, _)| name).collect(),
        next_turn: 0,
    };
    Workload::new("transaction admin", config, admin, Admin::run).until_drained()
}

impl Admin {
    async fn run(&mut self, process: Process) {
        self.next_turn = 0;
        loop {
            process.waits_for("a call on the transactional topics");
            if let Some(name) = self.missing.last().copied() {
                self.create(&process, name).await;
            } else if process.is_draining() {
                return;
            } else if process.shared(|shared| std::mem::take(&mut shared.transactions.recreation_requested)) {
                self.missing.push(SCRATCH);
                process.set_unfinished(true);
                let _ = self.call(&process, Operation::DeleteTopic { name: SCRATCH.to_owned() }).await;
            } else if self.spec.topic_changes && self.rng.per_mille(CHANGES_PER_MILLE) {
                self.change_ledger(&process).await;
            } else if self.spec.operator && self.rng.per_mille(OPERATIONS_PER_MILLE) {
                self.operate(&process).await;
            } else {
                self.write_if_due(&process);
            }
            process.rest_until(self.next_turn).await;
        }
    }

    async fn create(&mut self, process: &Process, name: &str) {
        process.waits_for(format!("the creation of {name}"));
        process.set_unfinished(true);
        let creation = self.creation(name);
        let result = self.call(process, creation).await;
        if matches!(result, Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) {
            self.missing.pop();
        }
        if self.missing.is_empty() {
            process.shared(|shared| shared.transactions.has_topics = true);
            process.set_unfinished(false);
        }
    }

    /// Adds a partition to the ledger, or deletes all but its last records.
    async fn change_ledger(&mut self, process: &Process) {
        let topic = LEDGER.to_owned();
        if !process.shared(|shared| shared.transactions.has_grown) && self.rng.per_mille(400) {
            let result = self.call(process, Operation::CreatePartitions { name: topic, partitions: 2 }).await;
            if matches!(result, Ok(_) | Err(Failure::Definite { error: ErrorCode::InvalidPartitions, .. })) {
                process.shared(|shared| shared.transactions.has_grown = true);
            }
            return;
        }
        let list = Operation::ListOffsets { topic: topic.clone(), partition: 0, at: OffsetSpec::Latest };
        let Ok(Outcome::Offset { offset: Some(end), .. }) = self.call(process, list).await else { return };
        // The new log start offset often lies inside a transaction, which may still be open.
        let before = Some(Offset((end.0 - self.rng.below(12) as i64).max(0)));
        let _ = self.call(process, Operation::DeleteRecords { topic, partition: 0, before }).await;
    }

    /// Deletes all records of the ledger, or aborts one of its open transactions.
    async fn operate(&mut self, process: &Process) {
        let topic = LEDGER.to_owned();
        if self.rng.per_mille(300) {
            let _ = self.call(process, Operation::DeleteRecords { topic, partition: 0, before: None }).await;
            return;
        }
        let describe = Operation::DescribeProducers { topic: topic.clone(), partition: 0 };
        let Ok(Outcome::Producers { producers }) = self.call(process, describe).await else { return };
        if let Some(producer) = producers.into_iter().find(|it| it.transaction_start.is_some()) {
            let _ = self.call(process, Operation::AbortProducerTransaction { topic, partition: 0, producer }).await;
        }
    }

    fn creation(&mut self, name: &str) -> Operation {
        let mut configs = vec![("message.timestamp.after.max.ms", i64::MAX.to_string())];
        if name == ACCOUNTS {
            configs.extend([
                ("cleanup.policy", "compact".to_owned()),
                ("min.cleanable.dirty.ratio", "0.1".to_owned()),
                ("segment.ms", self.rng.between(1_000, 4_000).to_string()),
                ("delete.retention.ms", self.rng.between(1_000, 6_000).to_string()),
            ]);
        }
        if self.spec.topic_changes && name == LEDGER {
            let limit =
                [("retention.ms", 1_000, 8_000), ("retention.bytes", 1_000, 16_000)][self.rng.below(2) as usize];
            configs.push((limit.0, self.rng.between(limit.1, limit.2).to_string()));
            configs.push(("segment.ms", self.rng.between(500, 3_000).to_string()));
        }
        if self.spec.plain_records {
            configs.push(("min.insync.replicas", self.replicas.min(2).to_string()));
            configs.extend(self.codec.map(|codec| ("compression.type", codec.name().to_owned())));
        }
        Operation::CreateTopic {
            name: name.to_owned(),
            partitions: if [ACCOUNTS, INPUT].contains(&name) { PARTITIONS } else { 1 },
            replication_factor: self.replicas,
            configs: configs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        }
    }

    /// Makes a call, and keeps writing records until it completes.
    async fn call(&mut self, process: &Process, operation: Operation) -> CallResult {
        let mut call = process.call(operation);
        loop {
            self.write_if_due(process);
            if let Some(result) = process.timeout(self.next_turn - process.time(), &mut call).await {
                self.next_turn = process.time() + if result.is_ok() { 1 } else { RETRY_BACKOFF };
                return result;
            }
        }
    }

    /// Writes the records of this turn, if it has begun, and sets the time of the next one.
    fn write_if_due(&mut self, process: &Process) {
        if process.time() < self.next_turn {
            return;
        }
        if process.is_draining() {
            self.next_turn = process.time() + self.spec.pause;
            return;
        }
        let can_write = process.shared(|shared| shared.transactions.has_topics) && process.tasks() < INPUT_PENDING_MAX;
        if can_write && self.spec.copies {
            let record = Record { value: Some("input".into()), ..Record::default() };
            write(process, INPUT, self.rng.below(PARTITIONS as u64) as i32, record);
        }
        if can_write && self.spec.plain_records && self.rng.per_mille(500) {
            self.write_plain_record(process);
        }
        self.next_turn = process.time() + self.rng.between(1, self.spec.pause);
    }

    /// Writes a record without a transaction. Its value is too short for a number, so the checkers ignore it.
    fn write_plain_record(&mut self, process: &Process) {
        let topic = if self.spec.transfers && self.rng.per_mille(600) { ACCOUNTS } else { LEDGER };
        let padding = vec![b'p'; if self.rng.per_mille(200) { self.rng.below(6_000) as usize } else { 0 }];
        let record = Record {
            key: Some(format!("plain-{}", self.rng.below(4)).into()),
            value: self.rng.per_mille(750).then(|| format!("{:x}", process.history(|history| history.value())).into()),
            headers: vec![("padding".to_owned(), Some(padding.into()))],
            ..Record::default()
        };
        write(process, topic, 0, record);
    }
}

/// Starts a write, which counts as a task until it completes.
fn write(process: &Process, topic: &str, partition: i32, record: Record) {
    let call = process.call(Operation::Produce { topic: topic.to_owned(), partition: Some(partition), record });
    process.spawn(async move |_| call.await);
}
