//! `tidelog partition recover`: recovers partitions that have lost their majority, and ends the transactions that this
//! leaves open.
//!
//! A recovered partition may have lost records of an open transaction, or the marker of an ended one, so all its open
//! transactions are aborted. A recovered coordinator may have forgotten transactions in any partition.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::ops::RangeInclusive;

use clap::Args;
use serde_json::json;
use tidelog_client::call::{self, Cluster};
use tidelog_client::{ActiveProducer, Candidate, Election, Failure, Operation, PartitionResult, TransactionFilter};
use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::availability::TRANSACTIONS_TOPIC;

use super::readers::{self, Reader};
use super::{Selection, all_partitions, first_failure, print_if_empty};
use crate::client::lookup::{Listing, TopicPartition, UNREACHABLE_MAX, list_on_coordinators};
use crate::client::{ClientArgs, failure_message, print_json, print_result, request};
use crate::error::CommandError;
use crate::output;
use crate::risks::confirm;
use crate::topic::is_tiered;
use tidelog_service::client::Driver;

const NOT_NEEDED: &str = "every partition has a leader, or enough replicas to elect one; if brokers have just failed, try again in ten seconds";
const RETRY_HINT: &str = "once all partitions have a leader, run `tidelog partition recover --transactions-only`";

#[derive(Clone, Debug, Args)]
pub(super) struct RecoverArgs {
    #[command(flatten)]
    selection: Selection,
    /// Recover the partitions, and accept that acknowledged records may be lost
    #[arg(long)]
    accept_data_loss: bool,
    /// Restart a partition without its records if no running broker has them
    #[arg(long)]
    empty: bool,
    /// Only abort the transactions that an earlier recovery has left open
    #[arg(long, conflicts_with_all = ["accept_data_loss", "empty"])]
    transactions_only: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// A transaction that is open in a partition.
type Open = (TopicPartition, ActiveProducer);

pub(super) fn run(args: &RecoverArgs) -> Result<(), CommandError> {
    let json = args.client.json;
    args.client.run(args.client.config(), async |mut driver| {
        if args.transactions_only {
            let partitions = args.selection.list(&mut driver).await?;
            let aborted = abort_forgotten(&mut driver, partitions, json).await?;
            return print_if_empty(&aborted, "no transaction was left open", json);
        }
        recover(&mut driver, args).await
    })
}

async fn recover(driver: &mut Driver, args: &RecoverArgs) -> Result<(), CommandError> {
    let json = args.client.json;
    let is_dry_run = !args.accept_data_loss;
    let partitions = args.selection.resolve(driver).await?;
    let elect =
        |is_dry_run| call::elect(Election::Unclean { is_dry_run, may_be_empty: args.empty }, partitions.clone());
    if !is_dry_run {
        confirm_loss(&request(driver, "recover the partitions", elect(true)).await?, json)?;
    }
    let mut results = request(driver, "recover the partitions", elect(is_dry_run)).await?;
    results.retain(|result| result.error != ErrorCode::ElectionNotNeeded);
    print_if_empty(&results, NOT_NEEDED, json)?;
    let done = results.iter().filter(|result| result.error == ErrorCode::None);
    let done: Vec<TopicPartition> = done.map(|result| (result.topic.clone(), result.partition)).collect();
    let readers = readers::find(driver, &done).await;
    let restores = restore_commands(driver, &results).await;
    let mut out = output::stdout();
    for result in &results {
        let key = (result.topic.clone(), result.partition);
        let readers = readers.get(&key).map_or(&[][..], Vec::as_slice);
        write_result(&mut out, result, readers, restores.get(&key), is_dry_run, json)?;
    }
    out.flush()?;
    if is_dry_run && !done.is_empty() {
        return Err(CommandError::Failed(
            "nothing was changed: start any broker that is down if you can, and otherwise repeat the command with \
             --accept-data-loss"
                .to_owned(),
        ));
    }
    let ended = end_transactions(driver, done, json).await;
    let Some(mut message) = first_failure(&results, "recover") else { return ended };
    // A recovery that has timed out may still finish, and a second run would then skip its transactions.
    let has_timed_out = results.iter().any(|result| result.error == ErrorCode::RequestTimedOut);
    if !is_dry_run && (has_timed_out || ended.is_err()) {
        message = format!("{}; {RETRY_HINT}", message.trim_end_matches('.'));
    }
    Err(message.into())
}

/// Shows from which offset on each partition of a dry run would lose its records.
fn confirm_loss(plan: &[PartitionResult], json: bool) -> Result<(), CommandError> {
    let planned = plan.iter().filter(|result| result.error == ErrorCode::None);
    let losses: Vec<String> =
        planned.map(|it| format!("{}-{} from offset {}", it.topic, it.partition, new_end(it))).collect();
    if losses.is_empty() {
        return Ok(());
    }
    confirm(
        &format!("this deletes the records that are damaged, or that only a missing broker has: {}", losses.join(", ")),
        json,
    )
}

fn survivor(result: &PartitionResult) -> Option<&Candidate> {
    result.candidates.iter().find(|it| Some(it.broker) == result.new_leader)
}

fn new_end(result: &PartitionResult) -> i64 {
    survivor(result).and_then(|it| it.end).map_or(0, |end| end.0)
}

/// Returns the command that restores the lost history of each recovered partition that is tiered.
async fn restore_commands(driver: &mut Driver, results: &[PartitionResult]) -> BTreeMap<TopicPartition, String> {
    let mut tiered: BTreeSet<&String> = results.iter().map(|result| &result.topic).collect();
    let calls = tiered.iter().map(|topic| call::describe_topic_configs(topic));
    let mut configs = driver.request_all(calls, UNREACHABLE_MAX).await.into_iter();
    tiered.retain(|_| matches!(configs.next(), Some(Some(Ok(configs))) if is_tiered(&configs)));
    if tiered.is_empty() {
        return BTreeMap::new();
    }
    let Ok(Cluster { cluster_id: Some(cluster), .. }) = driver.request(call::describe(Some(Vec::new()))).await else {
        return BTreeMap::new();
    };
    let command = |PartitionResult { topic, partition, .. }: &PartitionResult| {
        let flags = format!("--store server.properties --from {cluster}/{topic} --partition {partition}");
        ((topic.clone(), *partition), format!("tidelog topic restore {flags} NEW_TOPIC"))
    };
    results.iter().filter(|it| it.error == ErrorCode::None && tiered.contains(&it.topic)).map(command).collect()
}

fn write_result(
    out: &mut impl Write,
    result: &PartitionResult,
    readers: &[Reader],
    restore: Option<&String>,
    is_dry_run: bool,
    json: bool,
) -> io::Result<()> {
    let PartitionResult { topic, partition, error, message, new_leader, candidates, .. } = result;
    let failure = (*error != ErrorCode::None).then_some(message);
    let new_end = new_end(result);
    if json {
        let replicas = candidates.iter().map(|it| {
            let end = it.end.map(|end| end.0);
            let gap = it.gap.as_ref().map(|gap| json!({"start": gap.start.0, "end": gap.end.0}));
            json!({"broker": it.broker, "running": it.is_running, "end_offset": end, "damaged": it.is_damaged, "gap": gap})
        });
        let value = json!({
            "topic": topic,
            "partition": partition,
            "recovered": failure.is_none() && !is_dry_run,
            "broker": new_leader,
            "replicas": replicas.collect::<Vec<_>>(),
            "groups": readers.iter().map(|it| it.json(new_end)).collect::<Vec<_>>(),
            "restore_command": restore,
            "error": failure.map(|_| error.name()),
            "message": failure,
        });
        return print_json(out, &value);
    }
    let verb = if is_dry_run { "would be recovered" } else { "recovered" };
    let place = new_leader.map(|broker| format!(" on broker {broker}")).unwrap_or_default();
    let is_empty = !candidates.is_empty() && candidates.iter().all(|candidate| candidate.end.is_none());
    let success = format!(
        "{verb}{place}{}",
        if is_empty { ", without any records; its remaining files are deleted" } else { "" }
    );
    writeln!(out, "{topic}-{partition}  {}", failure.unwrap_or(&success))?;
    for Candidate { broker, is_running, end, is_damaged, .. } in candidates {
        let state = match end {
            Some(end) => {
                format!("has records up to offset {}{}", end.0, if *is_damaged { ", some damaged" } else { "" })
            }
            None if *is_running => "has no usable data".to_owned(),
            None => "is down".to_owned(),
        };
        writeln!(out, "  broker {broker} {state}")?;
    }
    if let Some(gap) = survivor(result).and_then(|it| it.gap.as_ref()) {
        writeln!(
            out,
            "  offsets {} to {} may be in neither tier, and consumers then skip them",
            gap.start,
            gap.end.0 - 1
        )?;
    }
    if let Some(command) = restore {
        writeln!(out, "  the object store may have records that are lost here: {command}")?;
    }
    readers.iter().try_for_each(|reader| writeln!(out, "  {}", reader.line(new_end)))
}

async fn end_transactions(driver: &mut Driver, recovered: Vec<TopicPartition>, json: bool) -> Result<(), CommandError> {
    let has_coordinator = recovered.iter().any(|(topic, _)| topic == TRANSACTIONS_TOPIC);
    for open in open_transactions(driver, recovered).await? {
        abort(driver, &open, json).await?;
    }
    if has_coordinator {
        let partitions = all_partitions(driver).await?;
        abort_forgotten(driver, partitions, json).await?;
    }
    Ok(())
}

async fn open_transactions(driver: &mut Driver, partitions: Vec<TopicPartition>) -> Result<Vec<Open>, CommandError> {
    let calls = partitions.iter().map(|(topic, index)| call::describe_producers(topic, *index));
    let wait = driver.timeout();
    let results = driver.request_all(calls, wait).await;
    let mut open = Vec::new();
    for (partition, result) in partitions.into_iter().zip(results) {
        let Some(Ok(producers)) = result else {
            let (topic, index) = partition;
            return Err(format!("could not list the open transactions of {topic}-{index}; {RETRY_HINT}").into());
        };
        open.extend(
            producers.into_iter().filter(|it| it.transaction_start.is_some()).map(|it| (partition.clone(), it)),
        );
    }
    Ok(open)
}

/// Aborts and returns the transactions that are open in these partitions, but not at their coordinators.
async fn abort_forgotten(
    driver: &mut Driver,
    partitions: Vec<TopicPartition>,
    json: bool,
) -> Result<Vec<Open>, CommandError> {
    let before = open_transactions(driver, partitions).await?;
    if before.is_empty() {
        return Ok(before);
    }
    let known = open_at_coordinators(driver).await?;
    // A marker ends only its own transaction. A recovered coordinator may have gone back to an earlier one, and a
    // recovered partition may have lost the marker of one before the coordinator's.
    let is_known = |(partition, it): &Open| {
        known.get(&(it.producer_id, partition.clone())).is_some_and(|epochs| epochs.contains(&it.producer_epoch))
    };
    let suspects: Vec<Open> = before.into_iter().filter(|open| !is_known(open)).collect();
    // A transaction that has ended in the meantime is not open at its coordinator either.
    let partitions: BTreeSet<TopicPartition> = suspects.iter().map(|(partition, _)| partition.clone()).collect();
    let mut forgotten = open_transactions(driver, partitions.into_iter().collect()).await?;
    let identity = |(partition, producer): &Open| (partition.clone(), producer.producer_id, producer.transaction_start);
    forgotten.retain(|open| suspects.iter().any(|suspect| identity(suspect) == identity(open)));
    for open in &forgotten {
        abort(driver, open, json).await?;
    }
    Ok(forgotten)
}

/// Returns the epochs that the batches can have, for each partition of each open transaction.
async fn open_at_coordinators(
    driver: &mut Driver,
) -> Result<BTreeMap<(ProducerId, TopicPartition), RangeInclusive<i16>>, CommandError> {
    let action = "list the open transactions";
    let mut filter = TransactionFilter::default();
    filter.states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).into();
    let listing = |broker| call::list_transactions(broker, filter.clone());
    let Listing { items, completeness } = list_on_coordinators(driver, action, TRANSACTIONS_TOPIC, listing).await?;
    completeness?;
    let mut open = BTreeMap::new();
    for (listed, _) in items {
        let transaction = request(driver, action, call::describe_transaction(&listed.transactional_id)).await?;
        // The end of a transaction may raise the epoch.
        let lowest = if transaction.state == "Ongoing" { transaction.producer_epoch } else { 0 };
        for partition in transaction.partitions {
            open.insert((transaction.producer_id, partition), lowest..=transaction.producer_epoch);
        }
    }
    Ok(open)
}

async fn abort(driver: &mut Driver, ((topic, partition), producer): &Open, json: bool) -> Result<(), CommandError> {
    let id = producer.producer_id.0;
    let operation =
        Operation::AbortProducerTransaction { topic: topic.clone(), partition: *partition, producer: *producer };
    let subject = format!("the transaction of producer {id} in {topic}-{partition}");
    match driver.run(operation).await {
        Ok(_) => {
            let value = json!({"topic": topic, "partition": partition, "aborted_producer_id": id});
            print_result(json, &value, &format!("aborted {subject}"))
        }
        // The producer has ended the transaction itself.
        Err(Failure::Definite { error: ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerEpoch, .. }) => Ok(()),
        Err(failure) => Err(format!("{}; {RETRY_HINT}", failure_message(&format!("abort {subject}"), &failure)).into()),
    }
}
