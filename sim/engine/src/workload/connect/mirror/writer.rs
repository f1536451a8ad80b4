//! Creates the mirror's topics, and writes committed and aborted transactions to the one that it copies.
//!
//! After the faults, the writer commits one more transaction to every partition.

use tidelog_client::{CallId, Config, Failure, Operation, Outcome, TransactionConfig};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{CHECKPOINTS_TOPIC, PARTITIONS, SYNCS_TOPIC};
use crate::scenario::{MirrorSpec, SECOND, Scenario};
use crate::workload::producer;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::topic_names::MIRRORED_TOPIC;

/// The downtime after a failed call, in microseconds.
const RETRY_BACKOFF: u64 = SECOND / 5;
const ABORTS_PER_MILLE: u64 = 300;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Uninitialized,
    Idle,
    Open { is_last: bool },
    Ending { is_last: bool },
    Done,
}

#[derive(Debug)]
pub(super) struct Writer {
    pause: u64,
    replicas: i16,
    config: Config,
    rng: Rng,
    pending: PendingCalls<()>,
    /// The topics that have yet to be created. The connectors would create their own with a limit on timestamps.
    missing: Vec<&'static str>,
    stage: Stage,
    /// The last failure, until the process has restarted.
    failure: Option<Failure>,
    is_draining: bool,
}

impl Writer {
    pub(super) fn new(scenario: &Scenario, spec: MirrorSpec, (mut config, rng): (Config, Rng)) -> Self {
        config.delivery_timeout = Duration::from_secs(4);
        Self {
            pause: spec.pause,
            replicas: scenario.brokers.min(3) as i16,
            config,
            rng,
            pending: PendingCalls::default(),
            missing: vec![CHECKPOINTS_TOPIC, SYNCS_TOPIC, MIRRORED_TOPIC],
            stage: Stage::Uninitialized,
            failure: None,
            is_draining: false,
        }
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

    fn write(&mut self, cx: &mut WorkloadContext<'_>) {
        self.pending.begin((), Operation::BeginTransaction, cx);
        for partition in 0..PARTITIONS as i32 {
            for _ in 0..self.rng.between(self.is_draining.into(), 3) {
                let padding = if self.rng.per_mille(50) { 1_500 } else { self.rng.below(40) };
                let mut record = producer::record(cx.recorder.value(), padding, cx.clocks.wall, &mut self.rng);
                if self.rng.per_mille(50) {
                    record.key = record.value.take();
                }
                let topic = MIRRORED_TOPIC.to_owned();
                self.pending.begin((), Operation::Produce { topic, partition: Some(partition), record }, cx);
            }
        }
    }
}

impl Program for Writer {
    fn label(&self) -> String {
        "writer of the mirrored topic".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        (self.pending, self.failure) = Default::default();
        if self.stage != Stage::Done {
            self.stage = Stage::Uninitialized;
        }
        config_for_incarnation(&self.config, incarnation)
    }

    fn exits_for(&self) -> Option<u64> {
        self.failure.as_ref().map(|_| RETRY_BACKOFF)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.failure.is_some() || !self.pending.is_idle() {
            return;
        }
        if let Some(name) = self.missing.last() {
            return self.pending.begin((), self.create(name), cx);
        }
        cx.shared.mirror.has_topics = true;
        let operation = match self.stage {
            Stage::Uninitialized => {
                self.stage = Stage::Idle;
                let mut config = TransactionConfig::new(MIRRORED_TOPIC);
                config.timeout = Duration::from_secs(3);
                Operation::InitTransactions { config }
            }
            Stage::Idle | Stage::Ending { is_last: false } => {
                self.stage = Stage::Open { is_last: self.is_draining };
                return self.write(cx);
            }
            Stage::Open { is_last } => {
                self.stage = Stage::Ending { is_last };
                match !is_last && self.rng.per_mille(ABORTS_PER_MILLE) {
                    true => Operation::AbortTransaction,
                    false => Operation::CommitTransaction,
                }
            }
            Stage::Ending { is_last: true } | Stage::Done => {
                (self.stage, cx.shared.mirror.is_written) = (Stage::Done, true);
                return;
            }
        };
        self.pending.begin((), operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        cx.wake = Some(cx.now + if self.is_draining { 1 } else { self.rng.between(1, self.pause) });
        match result {
            Ok(Outcome::Created { .. }) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                self.missing.pop();
                cx.wake = Some(cx.now + 1);
            }
            Ok(Outcome::Produced { partition, offset: Some(offset), .. }) => {
                cx.shared.mirror.ends.insert(partition, offset.0 + 1);
            }
            Ok(_) => {}
            Err(failure) => self.failure = Some(failure),
        }
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    /// The verifier waits for the writer.
    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        format!("a transaction in {MIRRORED_TOPIC}")
    }
}
