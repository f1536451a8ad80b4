//! Creates the transactional topics and writes the copy loop's input. It also recreates a topic when the raw producer
//! asks for that, and acts as an operator that deletes records and aborts open transactions. In some runs it
//! changes the ledger, and writes records without a transaction.

use tidelog_client::{CallId, Config, Failure, OffsetSpec, Operation, Outcome, Record};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::Compression;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{ACCOUNTS, INPUT, LEDGER, OUTPUT, PARTITIONS, RETRY_BACKOFF, SCRATCH};
use crate::scenario::{Scenario, TransactionSpec};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The share of turns in which the operator acts.
const OPERATIONS_PER_MILLE: u64 = 20;
/// The share of turns in which the ledger is changed, if the run has such changes.
const CHANGES_PER_MILLE: u64 = 60;
/// The most input records that may await their acknowledgement.
const INPUT_PENDING_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    Create,
    DeleteScratch,
    Operator,
    Grow,
    Input,
}

#[derive(Debug)]
pub(super) struct Admin {
    spec: TransactionSpec,
    replicas: i16,
    /// The `compression.type` of the topics with plain records, unless it is the default.
    codec: Option<Compression>,
    config: Config,
    rng: Rng,
    pending: PendingCalls<Call>,
    pending_input: usize,
    /// Whether a call other than a write of input is pending.
    busy: bool,
    /// The topics that have yet to be created, last first.
    missing: Vec<&'static str>,
    draining: bool,
}

impl Admin {
    pub(super) fn new(spec: TransactionSpec, scenario: &Scenario, (mut config, rng): (Config, Rng)) -> Self {
        config.delivery_timeout = Duration::from_secs(5);
        let topics = [
            (SCRATCH, spec.raw),
            (OUTPUT, spec.copies),
            (INPUT, spec.copies),
            (ACCOUNTS, spec.transfers),
            (LEDGER, true),
        ];
        Self {
            spec,
            replicas: scenario.brokers.min(3) as i16,
            codec: Compression::of(scenario.variations.topic_codec).ok().filter(|codec| *codec != Compression::None),
            config,
            rng,
            pending: PendingCalls::default(),
            pending_input: 0,
            busy: false,
            missing: topics.into_iter().filter(|(_, used)| *used).map(|(name, _)| name).collect(),
            draining: false,
        }
    }

    fn create(&mut self, name: &str) -> Operation {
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

    fn next_call(&mut self, cx: &mut WorkloadContext<'_>) -> Option<(Call, Operation)> {
        if let Some(name) = self.missing.last().copied() {
            return Some((Call::Create, self.create(name)));
        }
        if self.draining {
            return None;
        }
        if std::mem::take(&mut cx.shared.transactions.recreation_requested) {
            return Some((Call::DeleteScratch, Operation::DeleteTopic { name: SCRATCH.to_owned() }));
        }
        if self.spec.topic_changes && self.rng.per_mille(CHANGES_PER_MILLE) {
            let topic = LEDGER.to_owned();
            return Some(match !cx.shared.transactions.has_grown && self.rng.per_mille(400) {
                true => (Call::Grow, Operation::CreatePartitions { name: topic, partitions: 2 }),
                false => (Call::Operator, Operation::ListOffsets { topic, partition: 0, at: OffsetSpec::Latest }),
            });
        }
        if !self.spec.operator || !self.rng.per_mille(OPERATIONS_PER_MILLE) {
            return None;
        }
        let (topic, partition) = (LEDGER.to_owned(), 0);
        let operation = match self.rng.per_mille(300) {
            true => Operation::DeleteRecords { topic, partition, before: None },
            false => Operation::DescribeProducers { topic, partition },
        };
        Some((Call::Operator, operation))
    }

    fn call(&mut self, (call, operation): (Call, Operation), cx: &mut WorkloadContext<'_>) {
        self.busy = true;
        self.pending.begin(call, operation, cx);
    }

    fn write_input(&mut self, cx: &mut WorkloadContext<'_>) {
        let record = Record { value: Some("input".into()), ..Record::default() };
        let partition = Some(self.rng.below(PARTITIONS as u64) as i32);
        self.pending_input += 1;
        self.pending.begin(Call::Input, Operation::Produce { topic: INPUT.to_owned(), partition, record }, cx);
    }

    /// Writes a record without a transaction. Its value is too short for a number, so the checkers ignore it.
    fn write_plain_record(&mut self, cx: &mut WorkloadContext<'_>) {
        let topic = if self.spec.transfers && self.rng.per_mille(600) { ACCOUNTS } else { LEDGER };
        let padding = vec![b'p'; if self.rng.per_mille(200) { self.rng.below(6_000) as usize } else { 0 }];
        let record = Record {
            key: Some(format!("plain-{}", self.rng.below(4)).into()),
            value: self.rng.per_mille(750).then(|| format!("{:x}", cx.recorder.value()).into()),
            headers: vec![("padding".to_owned(), Some(padding.into()))],
            ..Record::default()
        };
        self.pending_input += 1;
        self.pending.begin(Call::Input, Operation::Produce { topic: topic.to_owned(), partition: Some(0), record }, cx);
    }
}

impl Program for Admin {
    fn label(&self) -> String {
        "transaction admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        if self.pending.forget().any(|call| call == Call::DeleteScratch) {
            self.missing.push(SCRATCH);
        }
        (self.busy, self.pending_input) = (false, 0);
        config_for_incarnation(&self.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.busy
            && let Some(call) = self.next_call(cx)
        {
            self.call(call, cx);
        }
        if self.draining {
            return;
        }
        let can_write = cx.shared.transactions.has_topics && self.pending_input < INPUT_PENDING_MAX;
        if can_write && self.spec.copies {
            self.write_input(cx);
        }
        if can_write && self.spec.plain_records && self.rng.per_mille(500) {
            self.write_plain_record(cx);
        }
        cx.wake = Some(cx.now + self.rng.between(1, self.spec.pause));
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let call = self.pending.end(call);
        if call == Call::Input {
            self.pending_input -= 1;
            return;
        }
        self.busy = false;
        cx.wake = Some(cx.now + if result.is_ok() { 1 } else { RETRY_BACKOFF });
        match (call, result) {
            (Call::Create, Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) => {
                self.missing.pop();
                cx.shared.transactions.has_topics |= self.missing.is_empty();
            }
            (Call::DeleteScratch, _) => self.missing.push(SCRATCH),
            (Call::Grow, Ok(_) | Err(Failure::Definite { error: ErrorCode::InvalidPartitions, .. })) => {
                cx.shared.transactions.has_grown = true;
            }
            // The new log start offset often lies inside a transaction, which may still be open.
            (Call::Operator, Ok(Outcome::Offset { offset: Some(end), .. })) => {
                let before = Some(Offset((end.0 - self.rng.below(12) as i64).max(0)));
                self.call(
                    (Call::Operator, Operation::DeleteRecords { topic: LEDGER.to_owned(), partition: 0, before }),
                    cx,
                );
            }
            (Call::Operator, Ok(Outcome::Producers { producers })) => {
                if let Some(producer) = producers.into_iter().find(|it| it.transaction_start.is_some()) {
                    let abort =
                        Operation::AbortProducerTransaction { topic: LEDGER.to_owned(), partition: 0, producer };
                    self.call((Call::Operator, abort), cx);
                }
            }
            _ => {}
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle() && self.missing.is_empty()
    }

    fn waiting_for(&self) -> String {
        match self.missing.last() {
            Some(name) => format!("the creation of {name}"),
            None => format!("the call {:?} on the transactional topics", self.pending.first()),
        }
    }
}
