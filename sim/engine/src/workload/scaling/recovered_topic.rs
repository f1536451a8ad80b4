//! Writes to a partition that the operator recovers from a replica that lags, and checks what is lost.
//!
//! The operator first runs the recovery as a dry run, as the manual says. An acknowledged record may be missing at the
//! end only if it was sent before the brokers were given up, and lies beyond the end that the command reported. A
//! later one must be in a file that a broker has set aside.
//!
//! The operator may recover partitions of the coordinators too. A [committed transaction](super::recovered_clients)
//! may then be missing only if its producer had not written a later one that the recovery keeps.

use bytes::Bytes;
use tidelog_client::{Config, Election, Operation, Outcome, PartitionOperation, PartitionResult, Record};
use tidelog_properties::model::TRANSACTIONS_TOPIC;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::time::Duration;

use crate::scenario::{SECOND, Scenario};
use crate::workload::log_reader::{Log, LogReader};
use crate::workload::process::{Process, Workload};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::recovered_history::Transaction;
use crate::workload::shared_state::SharedState;
use crate::workload::topic_creator::TopicCreator;
use crate::workload::topic_names::RECOVERED_TOPIC;

/// The pause between two calls, in microseconds.
const PAUSE: u64 = SECOND / 20;

pub(crate) fn programs(scenario: &Scenario, config: Config) -> [Box<dyn Program>; 2] {
    let mut config = LogReader::configure(config);
    config.idempotent = false;
    config.request_timeout = Duration::from_secs(1);
    config.delivery_timeout = Duration::from_millis(1_500);
    // With a store, the replaced replicas then sweep offsets that the survivor reuses.
    let expires = scenario.variations.tiering.is_some();
    let retention = [("retention.bytes", "1000".to_owned()), ("segment.ms", "300".to_owned())];
    let configs = if expires { retention.to_vec() } else { Vec::new() };
    let mut creator = TopicCreator::new(scenario, RECOVERED_TOPIC, 1, configs);
    if let Some(replicas) = scenario.expendable_replicas() {
        creator.replication_factor = replicas.into();
    }
    let creator = creator.into_workload(config.clone());
    let writer = Writer {
        acknowledged: Vec::new(),
        reported: Vec::new(),
        coordinators_given_up: Vec::new(),
        has_clients: scenario.recovers_coordinators(),
        expires,
    };
    [creator, Workload::new(format!("writer of {RECOVERED_TOPIC}"), config, writer, Writer::run)]
}

struct Writer {
    /// The offset of each record, and when it was sent.
    acknowledged: Vec<(i64, u64)>,
    /// Each end that a recovery reported, and when its brokers were given up.
    reported: Vec<(i64, u64)>,
    /// When the brokers were given up, for each recovery of a transaction coordinator.
    coordinators_given_up: Vec<u64>,
    /// Whether the topic has a transactional producer and two groups.
    has_clients: bool,
    /// Whether the topic has a retention.
    expires: bool,
}

impl Writer {
    async fn run(&mut self, process: Process) {
        process.waits_for(format!("the records of {RECOVERED_TOPIC}"));
        let new_reader = || LogReader::new(vec![RECOVERED_TOPIC.to_owned()]);
        let mut reader = new_reader();
        // A recovery may interrupt the final read, so each turn makes only one of its calls.
        loop {
            let has_topic = process.shared(|shared| shared.servers.topics.contains(RECOVERED_TOPIC));
            if let Some(given_up_at) = process.shared(|shared| shared.scaling.given_up_at) {
                self.recover(&process, given_up_at).await;
            } else if has_topic && process.with(|cx| cx.now < cx.faults_end) {
                self.write(&process).await;
            } else if has_topic && process.shared(|shared| self.may_read(shared)) {
                if let Some(before) = process.shared(|shared| shared.scaling.unreadable_below.take()) {
                    delete_unreadable_records(&process, before).await;
                } else if let Some(operation) = reader.next() {
                    match process.call(operation).await {
                        Ok(outcome) => reader.completed(outcome),
                        Err(_) => reader = new_reader(),
                    }
                } else {
                    break;
                }
            }
            process.wait(PAUSE).await;
        }
        process.with(|cx| self.check(reader.logs.values().next().unwrap_or(&Log::default()), cx));
    }

    fn may_read(&self, shared: &SharedState) -> bool {
        let awaits_clients = self.has_clients && !shared.scaling.recovered.is_complete();
        shared.scaling.unsettled.is_none() && !awaits_clients && shared.damage.watched.is_empty()
    }

    /// Writes a record whose value is the time of the call.
    async fn write(&mut self, process: &Process) {
        let sent_at = process.time();
        let timestamp = Some(process.with(|cx| cx.clocks.wall));
        let record = Record { key: None, value: Some(sent_at.to_string().into()), headers: Vec::new(), timestamp };
        let produce = Operation::Produce { topic: RECOVERED_TOPIC.to_owned(), partition: Some(0), record };
        if let Ok(Outcome::Produced { offset: Some(offset), .. }) = process.call(produce).await {
            self.acknowledged.push((offset.0, sent_at));
        }
    }

    /// Recovers the partitions that were given up, as far as a dry run succeeds for them.
    async fn recover(&mut self, process: &Process, given_up_at: u64) {
        let mut partitions = process.shared(|shared| shared.scaling.given_up.clone());
        for is_dry_run in [true, false] {
            process.with(|cx| {
                cx.shared.scaling.recovering_until = cx.now + 3 * SECOND;
                cx.shared.scaling.may_have_orphans |= !is_dry_run;
            });
            let election = Election::Unclean { is_dry_run, may_be_empty: false };
            let elect = Operation::Partitions(Box::new(PartitionOperation::Elect(election, Some(partitions))));
            let Ok(Outcome::PartitionResults { results }) = process.call(elect).await else { return };
            partitions = self.on_recovery(results, given_up_at);
            if partitions.is_empty() {
                return;
            }
        }
        process.shared(|shared| {
            if partitions.iter().any(|(topic, _)| topic != RECOVERED_TOPIC) {
                shared.count_work("coordinator_recovered", 1);
            }
            let scaling = &mut shared.scaling;
            scaling.given_up.retain(|partition| !partitions.contains(partition));
            if scaling.given_up.is_empty() {
                scaling.has_recovered = scaling.given_up_at.take().is_some();
            }
        });
    }

    /// Records what a recovery or its dry run has reported, and returns the partitions for which it succeeded.
    fn on_recovery(&mut self, results: Vec<PartitionResult>, given_up_at: u64) -> Vec<(String, i32)> {
        let mut recovered = Vec::new();
        for result in results.into_iter().filter(|result| result.error == ErrorCode::None) {
            let chosen = result.candidates.iter().find(|one| Some(one.broker) == result.new_leader);
            let Some(end) = chosen.and_then(|candidate| candidate.end) else { continue };
            match result.topic.as_str() {
                RECOVERED_TOPIC => self.reported.push((end.0, given_up_at)),
                TRANSACTIONS_TOPIC => self.coordinators_given_up.push(given_up_at),
                _ => {}
            }
            recovered.push((result.topic, result.partition));
        }
        recovered
    }

    /// Whether a recovery may have found the transaction open. A later record of its producer follows its marker.
    fn may_be_aborted(&self, transaction: &Transaction, later: &[Transaction]) -> bool {
        let next = later.iter().filter(|it| it.id == transaction.id).find_map(|it| it.acknowledged);
        let is_open = |end: i64, given_up_at: u64| {
            transaction.sent_at <= given_up_at && next.is_none_or(|(offset, at)| offset >= end || at > given_up_at)
        };
        self.reported.iter().any(|(end, given_up_at)| is_open(*end, *given_up_at))
            || self.coordinators_given_up.iter().any(|given_up_at| is_open(i64::MAX, *given_up_at))
    }

    fn check(&self, log: &Log, cx: &mut WorkloadContext<'_>) {
        let history = &cx.shared.scaling.recovered;
        if let Some(violation) = history.violation(log).filter(|_| self.has_clients) {
            return cx.recorder.report(violation);
        }
        let mut expected = Vec::new();
        for &(offset, sent_at) in self.acknowledged.iter().filter(|(offset, _)| !self.expires || *offset >= log.start) {
            expected.push((offset, sent_at, Bytes::from(sent_at.to_string()), false));
        }
        for (nth, transaction) in history.transactions.iter().enumerate() {
            if let (true, Some((offset, _))) = (transaction.is_committed, transaction.acknowledged) {
                let may_be_aborted = self.may_be_aborted(transaction, &history.transactions[nth + 1..]);
                expected.push((offset, transaction.sent_at, transaction.value(), may_be_aborted));
            }
        }
        for (offset, sent_at, value, may_be_aborted) in expected {
            let stored = log.records.binary_search_by_key(&offset, |record| record.offset.0).map(|at| &log.records[at]);
            if stored.is_ok_and(|record| record.value.as_deref() == Some(&value[..])) {
                continue;
            }
            if self.reported.iter().any(|(end, given_up_at)| offset >= *end && sent_at <= *given_up_at) {
                cx.shared.count_work("reported_loss_checked", 1);
                continue;
            }
            if may_be_aborted {
                cx.shared.count_work("transaction_lost", 1);
                continue;
            }
            if offset < cx.shared.damage.deleted_below {
                continue;
            }
            // A replica can set aside only what its disk has.
            if offset < cx.shared.scaling.replaced_local_start {
                continue;
            }
            let batches = cx.shared.scaling.set_aside.iter().flat_map(|file| views(file.clone(), Check::Crc).flatten());
            let mut kept = batches.flat_map(|batch| batch.records().unwrap_or_default());
            if kept.any(|record| record.value.as_deref() == Some(&value[..])) {
                cx.shared.count_work("records_set_aside", 1);
                continue;
            }
            let record = format!("offset {offset} of {RECOVERED_TOPIC}-0");
            let ends: Vec<i64> = self.reported.iter().map(|(end, _)| *end).collect();
            let details =
                Details::new(format!("only earlier records from the offsets {ends:?} on are lost"), "it is lost")
                    .about([Subject::Partition(RECOVERED_TOPIC.to_owned(), 0), Subject::Offset(offset)])
                    .fact(Fact::new(sent_at, format!("A producer sends the record that is acknowledged as {record}")))
                    .fact(Fact::new(cx.now, "A new consumer does not find it"));
            let message = format!("The acknowledged record at {record} is lost, and no recovery reported that.");
            return cx.recorder.report(DetailedViolation::new("unreported-loss", message, details));
        }
    }
}

/// The manual's remedy for remote segments that have lost their objects.
async fn delete_unreadable_records(process: &Process, before: Offset) {
    process.shared(|shared| shared.count_work("unreadable_records_deleted", 1));
    let delete = Operation::DeleteRecords { topic: RECOVERED_TOPIC.to_owned(), partition: 0, before: Some(before) };
    let _ = process.call(delete).await;
}
