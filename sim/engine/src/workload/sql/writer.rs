//! Creates the topics of the queries, and writes their input in committed and aborted transactions.
//!
//! A transaction whose outcome is unknown is written again, so the input may repeat records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tidelog_client::{CallId, Config, Failure, Operation, Outcome, Record, TransactionConfig};
use tidelog_properties::sql::Case;
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Timestamp};

use super::setup::{Setup, is_table};
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::SECOND;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::shared_state::SharedSql;

/// The downtime after a failed call, in microseconds.
const RETRY_BACKOFF: u64 = SECOND / 5;
const ABORTS_PER_MILLE: u64 = 200;
/// The most records of each query in a transaction that is not in a hurry.
const RECORDS_MAX: u64 = 5;
/// With shared inputs, about this many transactions commit. Each costs every query a step, whatever its size.
const TRANSACTIONS: u64 = 12;
/// A partition cannot become idle between two records that are at most this far apart, in microseconds. A query waits
/// for ten seconds, and trusts its lookup of the partition's end for six.
const PROMPT_GAP_MAX: u64 = 7 * SECOND / 2;
/// A year: more than the clocks of a run differ by, and less than a record from the future is ahead.
const RESULT_AHEAD_MAX_MS: i64 = 365 * 86_400_000;
/// The configs with which a topic is compacted every few seconds.
const COMPACTION: [(&str, &str); 2] = [("segment.ms", "2000"), ("min.cleanable.dirty.ratio", "0.1")];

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
    /// The topics that have yet to get another partition, with their final numbers.
    growing: BTreeMap<String, u32>,
    /// When the first of those was requested, until the next transaction has committed.
    grown_at: Option<u64>,
    /// The changelogs and results topics that have been configured to be compacted often.
    compacted: BTreeSet<String>,
    stage: Stage,
    /// When the current transaction began, which also identifies it, and the ends of its partitions.
    transaction: (u64, BTreeMap<Partition, i64>),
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
        let mut missing: BTreeMap<String, u32> = outputs.chain(inputs).collect();
        let grows = |name: &str| setup.cases.iter().flat_map(Case::inputs).any(|it| it.name == name && it.grows);
        let growing = missing.iter_mut().filter(|(name, _)| grows(name));
        let growing = growing.map(|(name, count)| (name.clone(), std::mem::replace(count, *count - 1))).collect();
        Self {
            setup,
            config,
            rng,
            pending: PendingCalls::default(),
            missing,
            growing,
            grown_at: None,
            compacted: BTreeSet::new(),
            stage: Stage::Uninitialized,
            transaction: Default::default(),
            written: 0,
            ends: BTreeMap::new(),
            has_failed: false,
            is_draining: false,
        }
    }

    /// The topics keep every record, so that the verifier sees all of them.
    fn create_topics(&mut self, cx: &mut WorkloadContext<'_>) {
        for (name, partitions) in &self.missing {
            let ahead = if self.setup.spec.varied && name.ends_with("_out") { RESULT_AHEAD_MAX_MS } else { i64::MAX };
            let configs = [("message.timestamp.after.max.ms", ahead), ("retention.ms", -1)];
            let operation = Operation::CreateTopic {
                name: name.clone(),
                partitions: *partitions as i32,
                replication_factor: self.setup.replicas,
                configs: configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_string())).collect(),
            };
            self.pending.begin(name.clone(), operation, cx);
        }
    }

    /// Makes the brokers compact the own topics of the queries that have been created since the last call.
    fn compact_own_topics(&mut self, cx: &mut WorkloadContext<'_>) {
        for case in self.setup.cases.iter().filter(|case| case.is_stateful()) {
            let errors = cx.shared.servers.sql.error_topics.get(&case.output_topic()).cloned();
            let Some(prefix) = errors.as_deref().and_then(|name| name.strip_suffix("errors")) else { continue };
            for kind in &["changelog", "results"][..if is_table(case) { 2 } else { 1 }] {
                let name = format!("{prefix}{kind}");
                if self.compacted.insert(name.clone()) {
                    let configs =
                        COMPACTION.iter().map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned())));
                    self.pending.begin(String::new(), Operation::AlterTopic { name, configs: configs.collect() }, cx);
                }
            }
        }
    }

    fn write(&mut self, until: usize, cx: &mut WorkloadContext<'_>) {
        let spec = self.setup.spec;
        let half = spec.records as usize / 2;
        // A repeated transaction must not write a table's key to its former partition after its new one.
        let until = if spec.varied && self.written < half { until.min(half) } else { until };
        if let Some((name, partitions)) = self.growing.first_key_value()
            && until > half
        {
            self.grown_at.get_or_insert(cx.now);
            let operation = Operation::CreatePartitions { name: name.clone(), partitions: *partitions as i32 };
            return self.pending.begin(name.clone(), operation, cx);
        }
        self.stage = Stage::Open(until);
        self.transaction = (cx.now, BTreeMap::new());
        self.pending.begin(String::new(), Operation::BeginTransaction, cx);
        let header = spec.shared_inputs.then(|| ("transaction".to_owned(), Some(Bytes::from(cx.now.to_string()))));
        let cases = if spec.shared_inputs { &self.setup.cases[..1] } else { &self.setup.cases };
        let is_read = |topic: &str| self.setup.cases.iter().flat_map(Case::inputs).any(|input| input.name == topic);
        for drawn in cases.iter().flat_map(|case| &case.records()[self.written..until]).filter(|it| is_read(&it.topic))
        {
            let [key, value] = [&drawn.key, &drawn.value].map(|bytes| bytes.clone().map(Bytes::from));
            let headers = header.iter().cloned().collect();
            let record = Record { key, value, headers, timestamp: Some(Timestamp(drawn.timestamp)) };
            let operation =
                Operation::Produce { topic: drawn.topic.clone(), partition: Some(drawn.partition as i32), record };
            self.pending.begin(drawn.topic.clone(), operation, cx);
        }
    }

    /// Returns the number of records that may be written by now. The last tenth waits until the queries have been idle.
    fn released(&self, shared: &SharedSql) -> usize {
        let spec = self.setup.spec;
        spec.records as usize * if spec.shared_inputs && shared.idled_at.is_none() { 9 } else { 10 } / 10
    }

    /// Notes the partitions that have had no time to become idle before the transaction that has just committed.
    fn on_committed(&self, shared: &mut SharedSql, now: u64) {
        let (began, ends) = &self.transaction;
        for (partition, prompt) in &mut shared.prompt_ends {
            if let Some(end) = ends.get(partition).filter(|_| now < prompt.1 + PROMPT_GAP_MAX) {
                *prompt = (*end, *began);
            }
        }
    }

    fn advance(&mut self, cx: &mut WorkloadContext<'_>) -> Option<Operation> {
        let spec = self.setup.spec;
        let shared = &mut cx.shared.servers.sql;
        let total = self.released(shared);
        let preloaded = total * spec.preloaded as usize / 1_000;
        let is_preloaded = shared.first_ends.is_none() && self.written == preloaded;
        match self.stage {
            Stage::Open(until) => {
                let commits = self.is_draining || !self.rng.per_mille(ABORTS_PER_MILLE);
                self.stage = Stage::Ending(if commits { until } else { self.written });
                return Some(if commits { Operation::CommitTransaction } else { Operation::AbortTransaction });
            }
            Stage::Ending(until) => {
                if until > self.written {
                    self.on_committed(shared, cx.now);
                    if let Some(since) = self.grown_at.take() {
                        let brokers = (1..=self.setup.brokers).map(NodeId);
                        let causes = brokers.flat_map(Disturbance::of_broker).chain([Disturbance::Network]);
                        shared.has_hidden_partitions = cx.disturbances.excuse(Rule::SqlRowOrder, causes, since);
                    }
                }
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
            Stage::Initialized if is_preloaded => {
                shared.first_ends = Some(self.ends.clone());
                shared.prompt_ends.values_mut().for_each(|prompt| prompt.1 = cx.now);
            }
            Stage::Initialized if self.written == total => shared.is_written = true,
            Stage::Initialized if shared.first_ends.is_none() => self.write(preloaded, cx),
            Stage::Initialized if self.is_draining => self.write(total, cx),
            Stage::Initialized => {
                if spec.extended {
                    self.compact_own_topics(cx);
                }
                let most =
                    if spec.shared_inputs { 1 + 2 * u64::from(spec.records) / TRANSACTIONS } else { RECORDS_MAX };
                let count = self.rng.between(1, most) as usize;
                self.write(total.min(self.written + count), cx);
            }
        }
        None
    }

    /// Returns a pause that spreads the records over the time of the faults.
    fn draw_pause(&mut self) -> u64 {
        let spec = self.setup.spec;
        if spec.shared_inputs {
            return self.rng.between(1, (self.setup.faults_end / TRANSACTIONS).clamp(1, 2 * SECOND));
        }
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
            } else if shared.first_ends.is_some()
                && (self.released(shared)..self.setup.spec.records as usize).contains(&self.written)
            {
                cx.wake = Some(cx.now + RETRY_BACKOFF);
                return;
            } else if let Some(operation) = self.advance(cx) {
                self.pending.begin(String::new(), operation, cx);
            }
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let topic = self.pending.end(call);
        let shared = &mut cx.shared.servers.sql;
        shared.active_at = cx.now;
        match result {
            Ok(Outcome::Created { .. }) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                let partitions = self.missing.remove(&topic).filter(|_| self.setup.spec.shared_inputs).unwrap_or(0);
                shared.prompt_ends.extend((0..partitions as i32).map(|index| ((topic.clone(), index), (0, 0))));
            }
            Ok(Outcome::Altered) | Err(Failure::Definite { error: ErrorCode::InvalidPartitions, .. }) => {
                self.growing.remove(&topic);
            }
            Ok(Outcome::Produced { partition, offset: Some(offset), .. }) => {
                self.transaction.1.insert((topic.clone(), partition), offset.0 + 1);
                self.ends.insert((topic, partition), offset.0 + 1);
            }
            Ok(_) => {}
            Err(_) => self.has_failed = true,
        }
        let hurries = self.is_draining || shared.first_ends.is_none();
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
