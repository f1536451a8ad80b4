//! `tidelog txn`: lists, describes and aborts transactions.

use std::io::Write;

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_core::client::{Operation, Outcome, TransactionDescription, TransactionFilter};
use tidelog_core::time::Duration;

use super::client::lookup::{UNREACHABLE_MAX, list_on_each_broker};
use super::client::{ClientArgs, operation_error, print_json, print_result};
use super::error::CommandError;
use super::output;
use crate::client::Driver;

/// The state of a transaction that is open and undecided.
const ONGOING: &str = "Ongoing";
/// Kafka's names of the states in which a transactional id can be listed.
const STATES: [&str; 6] = ["Empty", ONGOING, "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];

/// Arguments of `tidelog txn`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct TxnArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: TxnCommand,
}

/// Subcommands of `tidelog txn`.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum TxnCommand {
    /// List the transactional ids and their states
    #[non_exhaustive]
    List {
        /// List only the ids in this state; can be repeated [default: all states]
        #[arg(long = "state", value_name = "STATE", ignore_case = true, value_parser = state_parser())]
        states: Vec<String>,
        /// List only the ids whose latest transaction began more than this many seconds ago
        #[arg(long, value_name = "SECONDS")]
        older_than: Option<u32>,
        /// List only the ids that match this regular expression as a whole
        #[arg(long, value_name = "REGEX")]
        pattern: Option<String>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show a transactional id's state and producer, and the partitions of its open transaction
    #[non_exhaustive]
    Describe {
        /// Transactional id
        #[arg(value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
        id: String,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Abort the open transaction of a transactional id, and fence its producer
    #[non_exhaustive]
    Abort {
        /// Transactional id
        #[arg(value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
        id: String,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
}

/// Accepts a state in any case, and returns Kafka's spelling.
fn state_parser() -> impl TypedValueParser<Value = String> {
    PossibleValuesParser::new(STATES)
        .map(|text| STATES.into_iter().find(|state| state.eq_ignore_ascii_case(&text)).map_or(text, str::to_owned))
}

pub(super) fn run(args: TxnArgs) -> Result<(), CommandError> {
    match args.command {
        TxnCommand::List { states, older_than, pattern, client } => {
            let mut filter = TransactionFilter::default();
            (filter.states, filter.pattern) = (states, pattern);
            filter.older_than = older_than.map(|seconds| Duration::from_secs(seconds.into()));
            client.run(client.config(), async |mut driver| list(&mut driver, &filter, client.json).await)
        }
        TxnCommand::Describe { id, client } => {
            client.run(client.config(), async |mut driver| describe(&mut driver, &id, client.json).await)
        }
        TxnCommand::Abort { id, client } => {
            client.run(client.config(), async |mut driver| abort(&mut driver, &id, client.json).await)
        }
    }
}

async fn list(driver: &mut Driver, filter: &TransactionFilter, json: bool) -> Result<(), CommandError> {
    let operation = |broker| Operation::ListTransactions { broker, filter: filter.clone() };
    let mut all = Vec::new();
    for (broker, outcome) in list_on_each_broker(driver, "list the transactions", operation).await? {
        let Outcome::Transactions { transactions } = outcome else {
            unreachable!("unexpected outcome of ListTransactions")
        };
        all.extend(transactions.into_iter().map(|it| (it.transactional_id, it.state, it.producer_id.0, broker)));
    }
    all.sort_unstable();
    // Two brokers can list an id while its coordinator moves.
    all.dedup_by(|a, b| a.0 == b.0);
    let mut out = output::stdout();
    for (id, state, producer_id, coordinator) in all {
        if json {
            let value =
                json!({"transactional_id": id, "state": state, "producer_id": producer_id, "coordinator": coordinator});
            print_json(&mut out, &value)?;
        } else {
            writeln!(out, "{id}  {state}  producer {producer_id}  coordinator {coordinator}")?;
        }
    }
    Ok(out.flush()?)
}

/// Fetches the state of a transactional id. `action` completes "could not ...".
async fn description(driver: &mut Driver, id: &str, action: &str) -> Result<TransactionDescription, CommandError> {
    let outcome = driver.run(Operation::DescribeTransaction { transactional_id: id.to_owned() }).await;
    let Outcome::Transaction { description } = outcome.map_err(|failure| operation_error(action, &failure))? else {
        unreachable!("unexpected outcome of DescribeTransaction")
    };
    Ok(description)
}

/// Returns the transaction's first offset in each of its partitions, unless it has no record there or the partition has
/// no leader.
async fn first_offsets(driver: &mut Driver, transaction: &TransactionDescription) -> Vec<Option<i64>> {
    let partitions = transaction.partitions.iter().cloned();
    let operations = partitions.map(|(topic, partition)| Operation::DescribeProducers { topic, partition });
    let results = driver.run_all(operations.collect(), UNREACHABLE_MAX).await;
    let first_offset = |result| {
        let Some(Ok(Outcome::Producers { producers })) = result else { return None };
        let producer = producers.into_iter().find(|producer| producer.producer_id == transaction.producer_id)?;
        producer.transaction_start.map(|offset| offset.0)
    };
    results.into_iter().map(first_offset).collect()
}

async fn describe(driver: &mut Driver, id: &str, json: bool) -> Result<(), CommandError> {
    let transaction = description(driver, id, &format!("describe transactional id {id}")).await?;
    let partitions = transaction.partitions.iter().zip(first_offsets(driver, &transaction).await);
    let TransactionDescription { state, coordinator, producer_epoch, .. } = &transaction;
    let (producer_id, timeout_ms) = (transaction.producer_id.0, transaction.timeout.as_millis());
    let started = transaction.started.map(|at| at.0);
    let mut out = output::stdout();
    if json {
        let partitions = partitions
            .map(|((topic, partition), first)| json!({"topic": topic, "partition": partition, "first_offset": first}));
        let value = json!({
            "transactional_id": id,
            "state": state,
            "coordinator": coordinator,
            "producer_id": producer_id,
            "producer_epoch": producer_epoch,
            "timeout_ms": timeout_ms,
            "start_timestamp": started,
            "partitions": partitions.collect::<Vec<_>>(),
        });
        print_json(&mut out, &value)?;
        return Ok(out.flush()?);
    }
    let started = started.and_then(|at| jiff::Timestamp::from_millisecond(at).ok());
    let started = started.map_or_else(|| "-".to_owned(), |at| at.to_string());
    writeln!(out, "transactional id {id}  {state}  coordinator {coordinator}")?;
    writeln!(out, "producer {producer_id}  epoch {producer_epoch}  timeout {timeout_ms} ms  started {started}")?;
    for ((topic, partition), first) in partitions {
        let first = first.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        writeln!(out, "{topic} {partition}  first offset {first}")?;
    }
    Ok(out.flush()?)
}

async fn abort(driver: &mut Driver, id: &str, json: bool) -> Result<(), CommandError> {
    let action = format!("abort the transaction of transactional id {id}");
    // Fencing would create a misspelled id, and would stop a producer that has nothing to abort.
    let TransactionDescription { state, .. } = description(driver, id, &action).await?;
    let is_open = state == ONGOING;
    let text = if is_open {
        let fence = Operation::FenceProducers { transactional_ids: vec![id.to_owned()] };
        driver.run(fence).await.map_err(|failure| operation_error(&action, &failure))?;
        format!("aborted the open transaction of {id} and fenced its producer")
    } else {
        format!("{id} has no open transaction: its state is {state}")
    };
    print_result(json, &json!({"transactional_id": id, "aborted": is_open}), &text)
}
