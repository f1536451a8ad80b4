//! Enables tiered storage on every topic that it finds, stops and resumes uploads, and makes mistakes. It takes the
//! store over when a broker reports it as ahead.
//!
//! Disabling deletes records, which the checkers of the other workloads would take for a loss. The operator therefore
//! writes to topics of its own, which it also disables, deletes and compacts.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{Config, Failure, NodeOperation, Operation, Outcome, Record};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::scenario::{SECOND, Scenario, TieringSpec};
use crate::workload::process::{CallResult, InFlight, Process, Workload};
use crate::workload::topic_names::ARCHIVE_PREFIX;

const ENABLE: &str = "remote.storage.enable";
const COPY_DISABLE: &str = "remote.log.copy.disable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The mean pause between two turns, each of which writes a record, in microseconds.
const PAUSE: u64 = SECOND / 12;
/// The share of turns, per thousand, in which the operator looks for new topics.
const DESCRIPTIONS: u64 = 200;
/// The share of turns in which it takes over a store that is ahead.
const TAKEOVERS: u64 = 50;
/// The pause between two looks at the store's state once all other work is done, in microseconds.
const WATCH_PAUSE: u64 = SECOND / 2;
const WRITES_PENDING_MAX: usize = 10;

#[derive(PartialEq, Eq, Debug)]
enum Call {
    Describe,
    Enable(TopicId),
    /// Sets `remote.log.copy.disable` to false.
    Resume(String),
    Change,
    Write,
}

struct TieringOperator {
    spec: TieringSpec,
    rng: Rng,
    replicas: i16,
    /// The operator's own topic, unless it makes no changes.
    own: Option<String>,
    /// Whether it may disable and delete that topic. A recovery of the controller could undo that too late.
    may_purge: bool,
    /// Whether the brokers refuse all topics until the feature level is raised.
    is_upgrading: bool,
    /// The time before which the own topic stays compacted.
    compacts_until: u64,
    /// The topics of the last description that are not internal.
    topics: BTreeMap<String, TopicId>,
    /// The topics that were enabled, or that the brokers refuse to enable.
    handled: BTreeSet<TopicId>,
    /// The topics whose uploads may be stopped.
    stopped: BTreeSet<String>,
    last_written: i64,
}

fn alter(name: &str, configs: &[(&str, Option<&str>)]) -> Operation {
    let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned))).collect();
    Operation::AlterTopic { name: name.to_owned(), configs }
}

pub(super) fn workload(scenario: &Scenario, spec: TieringSpec, (mut config, rng): (Config, Rng)) -> Box<Workload> {
    config.request_timeout = Duration::from_secs(1);
    config.delivery_timeout = Duration::from_secs(2);
    config.idempotent = false;
    let operator = TieringOperator {
        spec,
        rng,
        replicas: scenario.brokers.min(3) as i16,
        own: (spec.changes > 0).then(|| format!("{ARCHIVE_PREFIX}0")),
        may_purge: scenario.variations.scaling.is_none_or(|spec| spec.controllers == 0),
        is_upgrading: !scenario.starts_with(FeatureLevel::TIERED_STORAGE),
        compacts_until: 0,
        topics: BTreeMap::new(),
        handled: BTreeSet::new(),
        stopped: BTreeSet::new(),
        last_written: 0,
    };
    Workload::new("operator of tiered storage", config, operator, TieringOperator::run).until_drained()
}

impl TieringOperator {
    /// Each turn starts a write, and another call unless one is in flight.
    async fn run(&mut self, process: Process) {
        process.waits_for("its calls to end, and all uploads to resume");
        // The run waits for a task, but no longer once it is killed.
        let start = |operation: Operation| process.spawn(async move |process| process.call(operation).await);
        let mut calls: InFlight<Call> = InFlight::new();
        loop {
            let writes = calls.tags().filter(|call| **call == Call::Write).count();
            if writes == calls.len()
                && let Some((call, operation)) = self.next_call(&process, calls.is_empty())
            {
                calls.push(call, start(operation));
            }
            if let Some(own) = self.own.clone().filter(|own| self.topics.contains_key(own))
                && !process.is_draining()
                && writes < WRITES_PENDING_MAX
            {
                calls.push(Call::Write, start(self.write(&process, own)));
            }
            process.set_unfinished(!self.stopped.is_empty());
            let has_work = !process.is_draining() || !self.stopped.is_empty();
            let mut pause = process.rest(if has_work { self.rng.between(1, 2 * PAUSE) } else { WATCH_PAUSE });
            while let Some((call, result)) = calls.next_before(&mut pause).await {
                self.on_result(&process, call, result);
                process.set_unfinished(!self.stopped.is_empty());
            }
        }
    }

    fn tiering_configs(&self) -> Vec<(String, String)> {
        let limits = [
            ("local.retention.ms", self.spec.local_retention_ms),
            ("local.retention.bytes", self.spec.local_retention_bytes),
            ("remote.copy.lag.ms", self.spec.copy_lag_ms),
        ];
        let limits = limits.into_iter().filter_map(|(key, limit)| Some((key.to_owned(), limit?.to_string())));
        limits.chain([(ENABLE.to_owned(), "true".to_owned())]).collect()
    }

    /// Creates the own topic: tiered, compacted for a while, or neither.
    fn create(&mut self, name: String, now: u64) -> Operation {
        let mut configs =
            vec![("retention.ms", "-1".to_owned()), ("message.timestamp.after.max.ms", i64::MAX.to_string())];
        let kind = self.rng.below(3);
        if kind == 0 {
            self.compacts_until = now + self.rng.between(2 * SECOND, 5 * SECOND);
            let compaction =
                [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.1"), ("segment.ms", "500")];
            configs.extend(compaction.map(|(key, value)| (key, value.to_owned())));
        }
        let mut configs: Vec<_> = configs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        if kind == 1 {
            configs.extend(self.tiering_configs());
        }
        Operation::CreateTopic { name, partitions: 1, replication_factor: self.replicas, configs }
    }

    fn enable(&self, name: &str) -> Operation {
        let mut configs: Vec<_> = self.tiering_configs().into_iter().map(|(key, value)| (key, Some(value))).collect();
        if self.own.as_deref() == Some(name) {
            configs.push(("cleanup.policy".to_owned(), Some("delete".to_owned())));
        }
        Operation::AlterTopic { name: name.to_owned(), configs }
    }

    /// Draws a change. The oracle reports a mistake that takes effect on a tiered topic.
    fn change(&mut self) -> Option<(Call, Operation)> {
        let own = self.own.clone()?;
        let any = self.rng.pick(&self.topics.keys().cloned().collect::<Vec<_>>())?.clone();
        let operation = match self.rng.below(12) {
            0..=2 if !self.stopped.is_empty() => return self.resume(),
            0 | 1 => {
                self.stopped.insert(any.clone());
                // As in Kafka, the local retention must not differ from the total one then.
                let local = [("local.retention.ms", None), ("local.retention.bytes", None)];
                alter(&any, &[(COPY_DISABLE, Some("true")), local[0], local[1]])
            }
            2 => {
                // The mistake is harmless, and undone, if the topic is not tiered yet.
                self.handled.remove(&self.topics[&any]);
                alter(&any, &[(ENABLE, self.rng.per_mille(500).then_some("false"))])
            }
            3 => alter(&own, &[(ENABLE, Some("true")), ("cleanup.policy", Some("compact,delete"))]),
            4 => alter("__consumer_offsets", &[(ENABLE, Some("true"))]),
            5 | 6 => {
                let before = Offset((self.last_written - self.rng.below(60) as i64).max(0));
                Operation::DeleteRecords { topic: own, partition: 0, before: Some(before) }
            }
            7 if self.may_purge => Operation::DeleteTopic { name: own },
            8 | 9 if self.may_purge => {
                self.handled.remove(self.topics.get(&own)?);
                alter(&own, &[(ENABLE, Some("false")), (DELETE_ON_DISABLE, Some("true"))])
            }
            _ => return None,
        };
        Some((Call::Change, operation))
    }

    fn resume(&self) -> Option<(Call, Operation)> {
        let name = self.stopped.first()?;
        Some((Call::Resume(name.clone()), alter(name, &[(COPY_DISABLE, Some("false"))])))
    }

    /// `is_alone` tells whether no write is in flight.
    fn next_call(&mut self, process: &Process, is_alone: bool) -> Option<(Call, Operation)> {
        let now = process.time();
        let is_store_ahead = process.shared(|shared| shared.is_store_ahead);
        let is_idle = process.is_draining() && self.stopped.is_empty() && is_alone;
        // The pause lets the brokers restart and the records expire meanwhile.
        if is_store_ahead && self.rng.per_mille(if is_idle { 1_000 } else { TAKEOVERS }) {
            return Some((Call::Change, Operation::Nodes(NodeOperation::TakeOverStore { accepts_loss: false })));
        }
        if process.is_draining() {
            return self.resume();
        }
        if self.topics.is_empty() || self.rng.per_mille(DESCRIPTIONS) {
            return Some((Call::Describe, Operation::Describe { topics: None }));
        }
        if self.spec.changes > 0 && self.rng.below(self.spec.changes) < PAUSE {
            return self.change();
        }
        if let Some(own) = self.own.clone().filter(|own| !self.topics.contains_key(own)) {
            // The next description finds the topic.
            self.topics.insert(own.clone(), TopicId::ZERO);
            return Some((Call::Change, self.create(own, now)));
        }
        let is_due = |(name, id): &(&String, &TopicId)| {
            let waits = self.stopped.contains(*name) || (self.own.as_ref() == Some(*name) && now < self.compacts_until);
            **id != TopicId::ZERO && !self.handled.contains(id) && !waits
        };
        let due: Vec<_> = self.topics.iter().filter(is_due).collect();
        let (name, id) = *self.rng.pick(&due)?;
        Some((Call::Enable(*id), self.enable(name)))
    }

    fn write(&mut self, process: &Process, topic: String) -> Operation {
        let key = Some(self.rng.below(8).to_string().into());
        let value = Some(format!("{:1$}", process.time(), self.rng.below(900) as usize).into());
        let record = Record { key, value, headers: Vec::new(), timestamp: Some(process.with(|cx| cx.clocks.wall)) };
        Operation::Produce { topic, partition: Some(0), record }
    }

    fn on_result(&mut self, process: &Process, call: Call, result: CallResult) {
        let error = match result {
            Err(Failure::Definite { error, .. }) => Some(error),
            _ => None,
        };
        let is_refused = matches!(error, Some(ErrorCode::InvalidConfig | ErrorCode::UnknownTopicOrPartition));
        match (call, result) {
            (Call::Describe, Ok(Outcome::Cluster { topics, .. })) => {
                let external = topics.into_iter().filter(|topic| !topic.name.starts_with("__"));
                self.topics = external.map(|topic| (topic.name, topic.id)).collect();
            }
            (Call::Enable(id), Ok(_)) => {
                self.handled.insert(id);
                process.shared(|shared| shared.count_work("tiering_enabled", 1));
            }
            (Call::Enable(id), _) if error == Some(ErrorCode::InvalidConfig) => {
                process.shared(|shared| shared.count_work("tiering_refused", 1));
                if !self.is_upgrading {
                    self.handled.insert(id);
                }
            }
            (Call::Resume(name), result) if result.is_ok() || is_refused => {
                self.stopped.remove(&name);
                // The topic has lost its local retention.
                self.handled.retain(|id| self.topics.get(&name) != Some(id));
            }
            (Call::Write, Ok(Outcome::Produced { offset: Some(offset), .. })) => self.last_written = offset.0,
            _ => {}
        }
    }
}
