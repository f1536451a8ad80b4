//! Creates the mirror's topics, and writes committed and aborted transactions to the one that it copies.
//!
//! After the faults, the writer commits one more transaction to every partition.

use tidelog_client::{Config, Failure, Operation, Outcome, TransactionConfig};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{CHECKPOINTS_TOPIC, PARTITIONS, SYNCS_TOPIC};
use crate::scenario::{MirrorSpec, SECOND, Scenario};
use crate::workload::process::{Process, Workload};
use crate::workload::producer;
use crate::workload::program::WorkloadContext;
use crate::workload::topic_names::MIRRORED_TOPIC;

/// The downtime after a failed call, in microseconds.
const RETRY_BACKOFF: u64 = SECOND / 5;
const ABORTS_PER_MILLE: u64 = 300;

/// Creates the writer. The run does not wait for it, but the verifier does.
pub(super) fn workload(scenario: &Scenario, spec: MirrorSpec, (mut config, rng): (Config, Rng)) -> Box<Workload> {
    config.delivery_timeout = Duration::from_secs(4);
    let missing = vec![CHECKPOINTS_TOPIC, SYNCS_TOPIC, MIRRORED_TOPIC];
    let writer = Writer { pause: spec.pause, replicas: scenario.brokers.min(3) as i16, rng, missing };
    Workload::new("writer of the mirrored topic", config, writer, Writer::run).in_background()
}

struct Writer {
    pause: u64,
    replicas: i16,
    rng: Rng,
    /// The topics that have yet to be created. The connectors would create their own with a limit on timestamps.
    missing: Vec<&'static str>,
}

impl Writer {
    async fn run(&mut self, process: Process) {
        while let Some(name) = self.missing.last() {
            self.call(&process, vec![self.create(name)]).await;
        }
        process.shared(|shared| shared.mirror.has_topics = true);
        let mut config = TransactionConfig::new(MIRRORED_TOPIC);
        config.timeout = Duration::from_secs(3);
        self.call(&process, vec![Operation::InitTransactions { config }]).await;
        let mut is_last = false;
        while !is_last {
            is_last = process.is_draining();
            let writes = process.with(|cx| self.draw_transaction(is_last, cx));
            self.call(&process, writes).await;
            let aborts = !is_last && self.rng.per_mille(ABORTS_PER_MILLE);
            let end = if aborts { Operation::AbortTransaction } else { Operation::CommitTransaction };
            self.call(&process, vec![end]).await;
        }
        process.shared(|shared| shared.mirror.is_written = true);
    }

    /// Makes the calls and pauses. If one of them fails, the process exits.
    async fn call(&mut self, process: &Process, operations: Vec<Operation>) {
        let mut handle = |_, result| {
            let pause = if process.is_draining() { 1 } else { self.rng.between(1, self.pause) };
            match result {
                Ok(Outcome::Created { .. }) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                    self.missing.pop();
                    return 1;
                }
                Ok(Outcome::Produced { partition, offset: Some(offset), .. }) => {
                    process.shared(|shared| shared.mirror.ends.insert(partition, offset.0 + 1));
                }
                Ok(_) => {}
                Err(_) => process.exit_at_next_timer(RETRY_BACKOFF),
            }
            pause
        };
        process.call_together(operations, &mut handle).await;
    }

    fn create(&self, name: &str) -> Operation {
        let mut configs = vec![("message.timestamp.after.max.ms", i64::MAX.to_string())];
        if name == SYNCS_TOPIC {
            configs.extend([("cleanup.policy", "compact".to_owned()), ("segment.ms", "4000".to_owned())]);
        }
        Operation::CreateTopic {
            name: name.to_owned(),
            partitions: if name == MIRRORED_TOPIC { PARTITIONS as i32 } else { 1 },
            replication_factor: self.replicas,
            configs: configs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        }
    }

    fn draw_transaction(&mut self, is_last: bool, cx: &mut WorkloadContext<'_>) -> Vec<Operation> {
        let mut operations = vec![Operation::BeginTransaction];
        for partition in 0..PARTITIONS as i32 {
            for _ in 0..self.rng.between(is_last.into(), 3) {
                let padding = if self.rng.per_mille(50) { 1_500 } else { self.rng.below(40) };
                let mut record = producer::record(cx.recorder.value(), padding, cx.clocks.wall, &mut self.rng);
                if self.rng.per_mille(50) {
                    record.key = record.value.take();
                }
                let topic = MIRRORED_TOPIC.to_owned();
                operations.push(Operation::Produce { topic, partition: Some(partition), record });
            }
        }
        operations
    }
}
