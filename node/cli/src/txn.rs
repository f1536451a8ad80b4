//! `tidelog txn`: lists, describes and aborts transactions.

use std::collections::BTreeMap;
use std::io::Write;

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_client::call::{self, Features};
use tidelog_client::{
    ActiveProducer, Failure, Operation, Outcome, TransactionConfig, TransactionDescription, TransactionFilter,
    TransactionListing,
};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;
use tidelog_service::availability::TRANSACTIONS_TOPIC;

use super::client::lookup::{Listing, UNREACHABLE_MAX, list_on_coordinators};
use super::client::{ClientArgs, operation_error, print_json, print_result, request};
use super::error::CommandError;
use super::output::{self, Rows, or_dash};
use super::values;
use tidelog_service::client::Driver;

/// The state of an id that has had no transaction since it was last initialized.
const EMPTY: &str = "Empty";
/// The state of a transaction that is open and undecided.
const ONGOING: &str = "Ongoing";
/// Kafka's names of the states in which a transactional id can be listed.
const STATES: [&str; 6] = [EMPTY, ONGOING, "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];

/// Arguments of `tidelog txn`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TxnArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) command: TxnCommand,
}

/// Subcommands of `tidelog txn`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum TxnCommand {
    /// List the transactional ids, their states, and the age of each open transaction
    #[command(visible_alias = "ls")]
    List {
        /// List only the ids in this state; can be repeated [default: all states]
        #[arg(long = "state", value_name = "STATE", ignore_case = true, value_parser = state_parser())]
        states: Vec<String>,
        /// List only the ids whose latest transaction began more than this many seconds ago, or a duration such as 1h
        #[arg(long, value_name = "SECONDS", value_parser = values::seconds(0..=u32::MAX))]
        older_than: Option<u32>,
        /// List only the ids that match this regular expression as a whole
        #[arg(long, value_name = "REGEX")]
        pattern: Option<String>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show a transactional id's state and producer, and the partitions of its open transaction
    Describe {
        /// Transactional id
        #[arg(value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
        id: String,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Abort the open transaction of a transactional id, and fence its producer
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
            client.run_on_brokers(client.config(), async |mut driver| list(&mut driver, &filter, client.json).await)
        }
        TxnCommand::Describe { id, client } => {
            client.run_on_brokers(client.config(), async |mut driver| describe(&mut driver, &id, client.json).await)
        }
        TxnCommand::Abort { id, client } => {
            client.run_on_brokers(client.config(), async |mut driver| abort(&mut driver, &id, client.json).await)
        }
    }
}

async fn list(driver: &mut Driver, filter: &TransactionFilter, json: bool) -> Result<(), CommandError> {
    let action = "list the transactions";
    let listing = |broker| call::list_transactions(broker, filter.clone());
    let Listing { items: mut all, completeness } =
        list_on_coordinators(driver, action, TRANSACTIONS_TOPIC, listing).await?;
    if all.is_empty() && completeness.is_ok() {
        require_feature_level(driver, action).await?;
    }
    // The brokers count an id without a transaction as older than any duration.
    all.retain(|(listing, _)| filter.older_than.is_none() || listing.state != EMPTY);
    all.sort_by(|a, b| a.0.transactional_id.cmp(&b.0.transactional_id));
    // Two brokers can list an id while its coordinator moves.
    all.dedup_by(|a, b| a.0.transactional_id == b.0.transactional_id);
    let ages = ages_ms(driver, all.iter().map(|(listing, _)| listing)).await;
    let mut out = output::stdout();
    let mut rows = Rows::new(["TRANSACTIONAL-ID", "STATE", "PRODUCER", "COORDINATOR", "OPEN-FOR"]);
    for (TransactionListing { transactional_id: id, state, producer_id, .. }, coordinator) in all {
        let (producer_id, age_ms) = (producer_id.0, ages.get(&id));
        if json {
            let value = json!({
                "transactional_id": id,
                "state": state,
                "producer_id": producer_id,
                "coordinator": coordinator,
                "age_ms": age_ms,
            });
            print_json(&mut out, &value)?;
        } else {
            let age = age_ms.map(|age_ms| format!("{} s", age_ms / 1_000));
            let remark = age.as_ref().map(|age| format!("  open for {age}")).unwrap_or_default();
            let line = format!("{id}  {state}  producer {producer_id}  coordinator {coordinator}{remark}");
            rows.push(line, [&id, &state, &producer_id, &coordinator, &or_dash(age)]);
        }
    }
    rows.print(&mut out)?;
    out.flush()?;
    completeness
}

/// Fails if the cluster must be upgraded before it can have transactions. Its brokers list none without an error.
async fn require_feature_level(driver: &mut Driver, action: &str) -> Result<(), CommandError> {
    let Features { level, newest, .. } = request(driver, action, call::describe_features()).await?;
    let needed = FeatureLevel::TRANSACTIONS;
    // Apache Kafka has transactions, but reports no feature level.
    if level < needed && needed <= newest {
        return Err(CommandError::Failed(format!("could not {action}: {}", level.too_low_for("Transactions", needed))));
    }
    Ok(())
}

/// Whether a transaction in this state can still hold back `read_committed` consumers.
fn is_open(state: &str) -> bool {
    state == ONGOING || state.starts_with("Prepare")
}

/// Returns the age of each open transaction by this machine's clock. Omits those that have ended since the listing, or
/// whose coordinator does not respond.
async fn ages_ms(driver: &mut Driver, listings: impl Iterator<Item = &TransactionListing>) -> BTreeMap<String, i64> {
    let open = listings.filter(|listing| is_open(&listing.state));
    let results =
        driver.request_all(open.map(|it| call::describe_transaction(&it.transactional_id)), UNREACHABLE_MAX).await;
    let now = jiff::Timestamp::now().as_millisecond();
    let age = |description: TransactionDescription| {
        let started = description.started.filter(|_| is_open(&description.state))?;
        Some((description.transactional_id, (now - started.0).max(0)))
    };
    results.into_iter().flatten().flatten().filter_map(age).collect()
}

/// Returns the transaction's first offset in each of its partitions, unless it has no record there or the partition has
/// no leader.
async fn first_offsets(driver: &mut Driver, transaction: &TransactionDescription) -> Vec<Option<i64>> {
    let calls = transaction.partitions.iter().map(|(topic, partition)| call::describe_producers(topic, *partition));
    let results = driver.request_all(calls, UNREACHABLE_MAX).await;
    let producer = |all: Vec<ActiveProducer>| all.into_iter().find(|it| it.producer_id == transaction.producer_id);
    results.into_iter().map(|result| Some(producer(result?.ok()?)?.transaction_start?.0)).collect()
}

async fn describe(driver: &mut Driver, id: &str, json: bool) -> Result<(), CommandError> {
    let transaction =
        request(driver, &format!("describe transactional id {id}"), call::describe_transaction(id)).await?;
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
    if state == EMPTY {
        writeln!(out, "no transaction has begun since a producer or `tidelog txn abort` last initialized the id")?;
    }
    for ((topic, partition), first) in partitions {
        let first = first.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        writeln!(out, "{topic} {partition}  first offset {first}")?;
    }
    Ok(out.flush()?)
}

async fn abort(driver: &mut Driver, id: &str, json: bool) -> Result<(), CommandError> {
    let action = format!("abort the transaction of transactional id {id}");
    // Fencing would create a misspelled id, and would stop a producer that has nothing to abort.
    let TransactionDescription { state, timeout, .. } =
        request(driver, &action, call::describe_transaction(id)).await?;
    let is_ongoing = state == ONGOING;
    let text = if is_ongoing {
        fence(driver, id, timeout).await.map_err(|failure| operation_error(&action, &failure))?;
        format!("aborted the open transaction of {id} and fenced its producer: its state is now {EMPTY}")
    } else {
        format!("{id} has no open transaction: its state is {state}")
    };
    print_result(json, &json!({"transactional_id": id, "aborted": is_ongoing}), &text)
}

/// Initializes the id as a new producer would. That replaces its timeout, so this passes the current one.
async fn fence(driver: &mut Driver, id: &str, timeout: Duration) -> Result<Outcome, Failure> {
    let initialize = |timeout| {
        let mut config = TransactionConfig::new(id);
        config.timeout = timeout;
        Operation::InitTransactions { config }
    };
    match driver.run(initialize(timeout)).await {
        // The broker's maximum has been lowered since the producer started.
        Err(Failure::Definite { error: ErrorCode::InvalidTransactionTimeout, .. }) => {
            driver.run(initialize(Duration::from_millis(1))).await
        }
        result => result,
    }
}
