//! Lets consumer groups and sink connectors read the topics of the other workloads, and checks what they receive.
//!
//! Such a *reader* consumes with `read_committed` and reports each offset to its [`Reception`]. Before it stops, an
//! *auditor* reads the same topics from the start. The reader must have received every record that they still hold,
//! and no record of an aborted transaction.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::Failure;
use tidelog_properties::transactions::Partition;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::log_reader::{Log, LogReader};
use super::process::{Process, Workload};
use super::program::{Program, WorkloadContext, client_config};
use super::shared_state::Reception;
use super::topic_names::{ACCOUNTS, LEDGER, LINES_TOPIC, MIRRORED_TOPIC, OUTPUT, ROWS_TOPIC, is_compacted};
use crate::disturbances::Rule;
use crate::random::streams;
use crate::scenario::{SECOND, Scenario, TableSpec};

/// A reader that lacks a record and receives nothing for this long has skipped it, in microseconds.
const PROGRESS_TIMEOUT: u64 = 12 * SECOND;
/// The longest `metadata.max.age.ms` of a reader that keeps running. Only a refresh shows it an added partition.
pub(super) const METADATA_AGE_MAX: Duration = Duration::from_micros(PROGRESS_TIMEOUT / 2);
/// The pause between two reads of the topics, and between two looks for a waiting reader, in microseconds.
const READ_PAUSE: u64 = SECOND;
const IDLE_PAUSE: u64 = SECOND / 10;

/// Returns the topics that the named workloads write to, if the run shares them.
pub(super) fn workload_topics(scenario: &Scenario) -> Vec<String> {
    let variations = &scenario.variations;
    let transactions = variations.transactions;
    let topics = [
        (TableSpec::TOPIC, scenario.table.is_some()),
        (LEDGER, transactions.is_some()),
        (ACCOUNTS, transactions.is_some_and(|spec| spec.transfers)),
        (OUTPUT, transactions.is_some_and(|spec| spec.copies)),
        (LINES_TOPIC, scenario.connect.is_some()),
        (ROWS_TOPIC, variations.connect_cluster.is_some()),
        (MIRRORED_TOPIC, variations.mirror.is_some()),
    ];
    topics
        .into_iter()
        .filter(|(_, exists)| *exists && variations.shared_topics)
        .map(|(name, _)| name.to_owned())
        .collect()
}

/// Returns the first topic of the plain producers that is never deleted.
pub(super) fn plain_topic(scenario: &Scenario) -> Option<String> {
    scenario.topics.iter().find(|topic| topic.deletions == 0).map(|topic| topic.name.clone())
}

/// Returns the topics that a sink reads besides `own`.
pub(super) fn sink_topics(scenario: &Scenario, own: &str) -> Vec<String> {
    let mut topics = workload_topics(scenario);
    topics.retain(|topic| topic != own);
    if scenario.variations.shared_topics {
        topics.extend(plain_topic(scenario));
    }
    topics
}

/// Creates the auditor, if the run can have a reader.
pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    let has_sink = scenario.connect.is_some() || scenario.variations.connect_cluster.is_some();
    if !scenario.variations.shared_topics || (scenario.groups.is_empty() && !has_sink) {
        return None;
    }
    let config = client_config(scenario, "auditor", &mut Rng::stream(scenario.seed, &[streams::PAIRS, 1]));
    let config = LogReader::configure(config);
    // The run waits for the readers, and those wait for their audits.
    let run = async |(): &mut (), process: Process| audit_readers(&process).await;
    Some(Workload::new("auditor of shared topics", config, (), run).in_background())
}

async fn audit_readers(process: &Process) {
    loop {
        let pause = match process.shared(|shared| next_reader(&shared.readers)) {
            Some((reader, topics)) => match read_logs(process, topics).await {
                Ok(logs) if process.with(|cx| audit(&reader, &logs, cx)) => 1,
                Ok(_) => READ_PAUSE,
                Err(_) => IDLE_PAUSE,
            },
            None => process.with(|cx| cx.faults_end.saturating_sub(cx.now)).max(IDLE_PAUSE),
        };
        process.wait(pause).await;
    }
}

/// Returns the waiting reader whose last comparison is the oldest, and its topics.
fn next_reader(readers: &BTreeMap<String, Reception>) -> Option<(String, Vec<String>)> {
    let waiting = readers.iter().filter(|(_, it)| !it.is_audited);
    let (_, name, topics) = waiting.filter_map(|(name, it)| Some((it.compared_at, name, it.topics.as_ref()?))).min()?;
    Some((name.clone(), topics.clone()))
}

async fn read_logs(process: &Process, topics: Vec<String>) -> Result<BTreeMap<Partition, Log>, Failure> {
    let mut read = LogReader::new(topics);
    while let Some(operation) = read.next() {
        read.completed(process.call(operation).await?);
        process.wait(1).await;
    }
    Ok(read.logs)
}

/// Compares what a reader has received with the logs. Returns whether its audit is over.
fn audit(reader: &str, logs: &BTreeMap<Partition, Log>, cx: &mut WorkloadContext<'_>) -> bool {
    let Reception { user, progressed_at, .. } = *cx.shared.reader(reader);
    let is_overdue = cx.is_overdue(Rule::ReaderSkip, user, progressed_at, PROGRESS_TIMEOUT);
    let reception = cx.shared.reader(reader);
    reception.compared_at = cx.now;
    let problem = compare(reception, logs);
    reception.is_audited = is_overdue || problem.as_ref().is_none_or(|(rule, ..)| *rule == "aborted-read");
    if !reception.is_audited {
        return false;
    }
    cx.shared.count_work("shared_topics_audited", 1);
    if let Some(problem) = problem {
        cx.recorder.report(violation(reader, problem, cx.now));
    }
    true
}

/// Finds a record that the reader should not have received, or else one that it lacks. Returns the rule that it breaks.
fn compare(reception: &Reception, logs: &BTreeMap<Partition, Log>) -> Option<(&'static str, Partition, i64)> {
    let nothing = BTreeSet::new();
    let received = |partition| reception.offsets.get(partition).unwrap_or(&nothing);
    let mut complete = logs.iter().filter(|((topic, _), log)| !is_compacted(topic) && log.start < log.end);
    let aborted = complete.find_map(|(partition, log)| {
        let is_committed = |offset: &i64| log.records.binary_search_by_key(offset, |it| it.offset.0).is_ok();
        let offset = received(partition).range(log.start..log.end).find(|offset| !is_committed(offset))?;
        Some(("aborted-read", partition.clone(), *offset))
    });
    aborted.or_else(|| {
        logs.iter().find_map(|(partition, log)| {
            let mut offsets = log.lasting_records(is_compacted(&partition.0)).into_iter().map(|it| it.offset.0);
            Some(("reader-skip", partition.clone(), offsets.find(|offset| !received(partition).contains(offset))?))
        })
    })
}

fn violation(
    reader: &str,
    (rule, (topic, index), offset): (&'static str, Partition, i64),
    now: u64,
) -> DetailedViolation {
    let record = format!("offset {offset} of {topic}-{index}");
    let (message, details) = match rule {
        "aborted-read" => (
            format!("The {reader} received {record}, which is not a committed record."),
            Details::new(format!("the {reader} skips {record}"), "it receives the record"),
        ),
        _ => (
            format!("The {reader} never received the record at {record}."),
            Details::new(format!("the {reader} receives {record}"), "it skips the record"),
        ),
    };
    let details = details.about([Subject::Partition(topic, index), Subject::Offset(offset)]).fact(Fact::new(
        now,
        format!("A new consumer reads the partition, and compares it with what the {reader} received"),
    ));
    DetailedViolation::new(rule, message, details)
}
