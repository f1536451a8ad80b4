//! Creates the topics of the queries, and writes their input in committed and aborted transactions.
//!
//! A transaction whose outcome is unknown is written again, so the input may repeat records.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_core::client::{CallId, Config, Failure, Operation, Outcome, Record, TransactionConfig};
use tidelog_core::kafka::ErrorCode;
use tidelog_core::rng::Rng;
use tidelog_core::time::{Duration, Timestamp};
use tidelog_properties::transactions::Partition;

use super::setup::Setup;
use crate::scenario::SECOND;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The downtime after a failed call, in microseconds.
const RETRY_BACKOFF: u64 = SECOND / 5;
const ABORTS_PER_MILLE: u64 = 200;
/// The most records of each query in a transaction that is not in a hurry.
const RECORDS_MAX: u64 = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Uninitialized,
    /// Every earlier transaction has ended in all its partitions.
    Initialized,
    /// Holds the number of records of each query that are written once the transaction commits.
    Open(usize),
    Ending(usize),
}

#[derive(Debug)]
pub(super) struct Writer {
    setup: Arc<Setup>,
    config: Config,
    rng: Rng,
    /// A record is tagged with its topic, and so is the creation of that.
    pending: PendingCalls<String>,
    /// The topics that have yet to be created, with their numbers of partitions.
    missing: BTreeMap<String, u32>,
    stage: Stage,
    written: usize,
    ends: BTreeMap<Partition, i64>,
    has_failed: bool,
    is_draining: bool,
}

impl Writer {
    pub(super) fn new(setup: Arc<Setup>, mut config: Config, mut rng: Rng) -> Self {
        config.delivery_timeout = Duration::from_secs(4);
        let inputs = setup.cases.iter().flat_map(|case| case.inputs()).map(|it| (it.name.clone(), it.partitions));
        let outputs = setup.cases.iter().map(|case| (case.output_topic(), rng.between(1, 2) as u32));
        let missing = inputs.chain(outputs).collect();
        Self {
            setup,
            config,
            rng,
            pending: PendingCalls::default(),
            missing,
            stage: Stage::Uninitialized,
            written: 0,
            ends: BTreeMap::new(),
            has_failed: false,
            is_draining: false,
        }
    }

    /// The topics keep every record, so that the verifier sees all of them.
    fn create_topics(&mut self, cx: &mut WorkloadContext<'_>) {
        for (name, partitions) in &self.missing {
            let configs = [("message.timestamp.after.max.ms", i64::MAX), ("retention.ms", -1)];
            let operation = Operation::CreateTopic {
                name: name.clone(),
                partitions: *partitions as i32,
                replication_factor: self.setup.replicas,
                configs: configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_string())).collect(),
            };
            self.pending.begin(name.clone(), operation, cx);
        }
    }

    fn write(&mut self, until: usize, cx: &mut WorkloadContext<'_>) {
        self.stage = Stage::Open(until);
        self.pending.begin(String::new(), Operation::BeginTransaction, cx);
        for drawn in self.setup.cases.iter().flat_map(|case| &case.records()[self.written..until]) {
            let [key, value] = [&drawn.key, &drawn.value].map(|bytes| bytes.clone().map(Bytes::from));
            let record = Record { key, value, headers: Vec::new(), timestamp: Some(Timestamp(drawn.timestamp)) };
            let operation =
                Operation::Produce { topic: drawn.topic.clone(), partition: Some(drawn.partition as i32), record };
            self.pending.begin(drawn.topic.clone(), operation, cx);
        }
    }

    fn advance(&mut self, cx: &mut WorkloadContext<'_>) -> Option<Operation> {
        let spec = self.setup.spec;
        let shared = &mut cx.shared.servers.sql;
        let total = spec.records as usize;
        let preloaded = total * spec.preloaded as usize / 1_000;
        let is_preloaded = shared.first_ends.is_none() && self.written == preloaded;
        match self.stage {
            Stage::Open(until) => {
                let commits = self.is_draining || !self.rng.per_mille(ABORTS_PER_MILLE);
                self.stage = Stage::Ending(if commits { until } else { self.written });
                return Some(if commits { Operation::CommitTransaction } else { Operation::AbortTransaction });
            }
            Stage::Ending(until) => {
                self.written = until;
                let is_milestone = until == total || (until == preloaded && shared.first_ends.is_none());
                self.stage = if is_milestone { Stage::Uninitialized } else { Stage::Initialized };
            }
            Stage::Uninitialized => {
                self.stage = Stage::Initialized;
                let mut config = TransactionConfig::new("sql-writer");
                config.timeout = Duration::from_secs(3);
                return Some(Operation::InitTransactions { config });
            }
            Stage::Initialized if is_preloaded => shared.first_ends = Some(self.ends.clone()),
            Stage::Initialized if self.written == total => shared.is_written = true,
            Stage::Initialized if shared.first_ends.is_none() => self.write(preloaded, cx),
            Stage::Initialized if self.is_draining => self.write(total, cx),
            Stage::Initialized => {
                let count = self.rng.between(1, RECORDS_MAX) as usize;
                self.write(total.min(self.written + count), cx);
            }
        }
        None
    }

    /// Returns a pause that spreads the records over the time of the faults.
    fn draw_pause(&mut self) -> u64 {
        let spec = self.setup.spec;
        let later_records = u64::from(spec.records) * (1_000 - spec.preloaded) / 1_000;
        self.rng.between(1, (self.setup.faults_end * 2 / later_records.max(1)).min(SECOND) + 1)
    }
}

impl Program for Writer {
    fn label(&self) -> String {
        "writer of the SQL input".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.has_failed = false;
        self.stage = Stage::Uninitialized;
        config_for_incarnation(&self.config, incarnation)
    }

    fn exits_for(&self) -> Option<u64> {
        self.has_failed.then_some(RETRY_BACKOFF)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        while !self.has_failed && self.pending.is_idle() {
            let shared = &cx.shared.servers.sql;
            if shared.is_written || shared.is_finished {
                return;
            } else if !self.missing.is_empty() {
                self.create_topics(cx);
            } else if let Some(operation) = self.advance(cx) {
                self.pending.begin(String::new(), operation, cx);
            }
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let topic = self.pending.end(call);
        match result {
            Ok(Outcome::Created { .. }) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                self.missing.remove(&topic);
            }
            Ok(Outcome::Produced { partition, offset: Some(offset), .. }) => {
                self.ends.insert((topic, partition), offset.0 + 1);
            }
            Ok(_) => {}
            Err(_) => self.has_failed = true,
        }
        let hurries = self.is_draining || cx.shared.servers.sql.first_ends.is_none();
        cx.wake = Some(cx.now + if hurries { 1 } else { self.draw_pause() });
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    /// The verifier waits for the writer.
    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        "a transaction with SQL input".to_owned()
    }
}
