//! Compares the committed results of the queries with a batch evaluation of their committed input.
//!
//! A query may be behind, and its last windows close only when its partitions have become idle. The verifier therefore
//! reads all topics again until the comparison passes, and fails once they have stopped growing.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_core::client::{CallId, Config, Consumed, Failure, Outcome};
use tidelog_properties::DetailedViolation;
use tidelog_properties::sql::{Arrival, Case, Record};
use tidelog_properties::transactions::Partition;

use super::setup::{Setup, is_table};
use crate::disturbances::Rule;
use crate::scenario::SECOND;
use crate::workload::log_reader::{Log, LogReader};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::shared_state::SharedSql;

/// How long the results may stay wrong without growing, in microseconds. It covers a restart and the time to become idle.
const PROGRESS_TIMEOUT: u64 = 30 * SECOND;
/// The least pause between two rounds, in microseconds.
const PAUSE: u64 = SECOND;
/// The keys that pull queries look up. Some are prefixes of other keys.
const LOOKUP_KEYS: [&str; 6] = ["k1", "k12", "k2", "K1", "k1k1", "k7"];

type Logs = BTreeMap<Partition, Log>;

#[derive(Debug)]
pub(super) struct Verifier {
    setup: Arc<Setup>,
    config: Config,
    pending: PendingCalls<()>,
    read: Option<LogReader>,
    /// The number of records in all topics, and since when they have had it.
    progress: Option<(usize, u64)>,
    last_problem: String,
    is_finished: bool,
}

fn records_of<'a>(logs: &'a Logs, topic: &'a str) -> impl Iterator<Item = &'a Consumed> {
    logs.iter().filter(move |((name, _), _)| name == topic).flat_map(|(_, log)| &log.records)
}

fn check(case: &Case, logs: &Logs, shared: &SharedSql) -> Vec<DetailedViolation> {
    let convert = |record: &Consumed| {
        let partition = (record.topic.clone(), record.partition);
        let first_end = shared.first_ends.as_ref().and_then(|ends| ends.get(&partition));
        let arrival = if first_end.is_some_and(|end| record.offset.0 < *end) {
            Arrival::BeforeQuery
        } else if shared.prompt_ends.get(&partition).is_some_and(|(end, _)| record.offset.0 < *end) {
            Arrival::Promptly
        } else {
            Arrival::AfterPause
        };
        Record {
            topic: record.topic.clone(),
            partition: record.partition as u32,
            offset: record.offset.0,
            timestamp: record.timestamp.0,
            key: record.key.as_deref().map(<[u8]>::to_vec),
            value: record.value.as_deref().map(<[u8]>::to_vec),
            arrival,
        }
    };
    let topic = case.output_topic();
    let consumed = || case.inputs().iter().flat_map(|it| records_of(logs, &it.name));
    let inputs: Vec<Record> = consumed().map(convert).collect();
    let transaction = |record: &Consumed| str::from_utf8(record.headers.first()?.1.as_ref()?).ok()?.parse().ok();
    let transactions: Vec<u64> = consumed().map_while(transaction).collect();
    let output: Vec<Record> = records_of(logs, &topic).map(convert).collect();
    let errors = shared.error_topics.get(&topic).into_iter().flat_map(|errors| records_of(logs, errors));
    let errors: Vec<Vec<u8>> = errors.map(|record| record.value.as_deref().unwrap_or_default().to_vec()).collect();
    case.check_transactional(&inputs, &transactions, &output, &errors)
}

/// Returns the last value of each key that is not deleted, or with `is_lookup` only of the [`LOOKUP_KEYS`].
fn rows(logs: &Logs, topic: &str, is_lookup: bool) -> Vec<Json> {
    let mut last: BTreeMap<_, _> = records_of(logs, topic).map(|record| (&record.key, &record.value)).collect();
    last.retain(|key, _| {
        // The bounds of a window follow the text, and start with a zero byte.
        let text = key.as_deref().unwrap_or_default().split(|byte| *byte == 0).next();
        !is_lookup || LOOKUP_KEYS.iter().any(|wanted| text == Some(wanted.as_bytes()))
    });
    last.into_values().flatten().map(|value| serde_json::from_slice(value).unwrap_or_default()).collect()
}

impl Verifier {
    pub(super) fn new(setup: Arc<Setup>, config: Config) -> Self {
        Self {
            setup,
            config: LogReader::configure(config),
            pending: PendingCalls::default(),
            read: None,
            progress: None,
            last_problem: "the input or the queries are not complete".to_owned(),
            is_finished: false,
        }
    }

    fn topics(&self, shared: &SharedSql) -> Vec<String> {
        let inputs = self.setup.cases.iter().flat_map(|case| case.inputs()).map(|input| input.name.clone());
        inputs.chain(shared.error_topics.iter().flat_map(|(output, errors)| [output.clone(), errors.clone()])).collect()
    }

    fn finish_round(&mut self, logs: &Logs, cx: &mut WorkloadContext<'_>) {
        let count = logs.values().map(|log| log.records.len()).sum();
        self.progress.take_if(|(before, _)| *before != count);
        let (_, since) = *self.progress.get_or_insert((count, cx.now));
        let is_overdue = cx.is_overdue(Rule::SqlRowMissing, Some(super::SERVER_USER), since, PROGRESS_TIMEOUT);
        let shared = &mut cx.shared.servers.sql;
        let violations: Vec<_> = self.setup.cases.iter().flat_map(|case| check(case, logs, shared)).collect();
        // A table may still change while the results only happen to be right, so they must also stay the same.
        let is_final = if violations.is_empty() { cx.now >= since + PAUSE } else { is_overdue };
        if !is_final {
            self.last_problem = violations.first().map_or("they may still change", |it| &it.sentence).to_owned();
            cx.wake = Some(cx.now + ((cx.now - since) / 3).clamp(PAUSE, PROGRESS_TIMEOUT / 3));
            return;
        }
        let tables = self.setup.cases.iter().filter(|case| is_table(case)).map(Case::output_topic);
        let pulls = shared.tables.insert(BTreeMap::new());
        for topic in tables {
            if self.setup.spec.shared_inputs {
                pulls.insert(format!("{topic} WHERE KK IN ('{}')", LOOKUP_KEYS.join("', '")), rows(logs, &topic, true));
            }
            pulls.insert(topic.clone(), rows(logs, &topic, false));
        }
        shared.is_finished |= !violations.is_empty();
        let results = shared.error_topics.keys().map(|topic| records_of(logs, topic).count() as u64).sum();
        cx.shared.count_work("sql_result_checked", results);
        cx.shared.count_work("sql_query_checked", self.setup.cases.len() as u64);
        violations.into_iter().for_each(|violation| cx.recorder.report(violation));
        self.is_finished = true;
    }
}

impl Program for Verifier {
    fn label(&self) -> String {
        "SQL verifier".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.read = None;
        config_for_incarnation(&self.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let shared = &cx.shared.servers.sql;
        self.is_finished |= shared.is_finished;
        if self.is_finished {
            return;
        }
        if !shared.is_written || !shared.has_queries {
            cx.wake = Some(cx.now + PAUSE / 2);
            return;
        }
        let read = self.read.take().unwrap_or_else(|| LogReader::new(self.topics(shared)));
        match read.next() {
            Some(operation) => {
                self.pending.begin((), operation, cx);
                self.read = Some(read);
            }
            None => self.finish_round(&read.logs, cx),
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        match (&mut self.read, result) {
            (Some(read), Ok(outcome)) => read.completed(outcome),
            _ => self.read = None,
        }
        cx.wake = Some(cx.now + if self.read.is_some() { 1 } else { PAUSE });
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.is_finished
    }

    fn waiting_for(&self) -> String {
        format!("the results of the SQL queries ({})", self.last_problem.trim_end_matches('.'))
    }
}
