//! `tidelog consume`: prints the records of a topic.

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::Args;
use serde_json::{Value, json};
use tidelog_core::client::{
    Assignment, Config, Consumed, Failure, GroupConfig, OffsetSpec, Operation, Outcome, Progress, Topic,
};
use tidelog_core::id::Offset;
use tidelog_core::kafka::ErrorCode;
use tidelog_core::time::{Duration, Timestamp};

use super::client::{ClientArgs, find_topic, operation_error, print_json};
use super::error::CommandError;
use super::format::Format;
use super::signals::Signals;
use crate::client::Driver;
use crate::limits;

/// Arguments of `tidelog consume`.
#[derive(Clone, Debug, Args)]
pub struct ConsumeArgs {
    /// Topic to read
    pub topic: String,
    /// Start at the earliest offset instead of the latest; with --group, only where the group has no committed offset
    #[arg(long, conflicts_with_all = ["offset", "from_timestamp"])]
    pub from_beginning: bool,
    /// Start at this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..), conflicts_with = "from_timestamp")]
    pub offset: Option<i64>,
    /// Start at the first record with this timestamp or a later one, in milliseconds since the Unix epoch
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(i64).range(0..))]
    pub from_timestamp: Option<i64>,
    /// Read the whole topic, then print only the latest value of each key; the topic need not be compacted
    #[arg(long, conflicts_with_all = ["from_beginning", "offset", "from_timestamp", "group", "max_messages", "exit_at_end"])]
    pub table: bool,
    /// Limit the memory that --table uses
    #[arg(long, value_name = "BYTES", default_value_t = limits::CLIENT_TABLE_BYTES_MAX, requires = "table")]
    pub table_bytes_max: u64,
    /// Join this consumer group, resume from its committed offsets, and commit the records that were printed
    #[arg(long, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["offset", "from_timestamp", "partition"])]
    pub group: Option<String>,
    /// Read only this partition
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Exit after this many records
    #[arg(long, value_name = "N")]
    pub max_messages: Option<usize>,
    /// Exit on reaching the end offsets that the partitions had when the command started
    #[arg(long)]
    pub exit_at_end: bool,
    /// Format each record with %t topic, %p partition, %o offset, %k key, %s value, %T timestamp, %h headers, and the
    /// escapes %% \n \t \\; with --table the default is %k\t%s\n
    #[arg(long, value_name = "FORMAT", default_value = "%s\\n", default_value_if("table", "true", "%k\\t%s\\n"))]
    #[arg(value_parser = Format::parse, conflicts_with = "json")]
    pub format: Format,
    /// Connection and output flags.
    #[command(flatten)]
    pub client: ClientArgs,
}

pub(super) fn run(args: ConsumeArgs) -> Result<(), CommandError> {
    // Refresh metadata often: the topic may be recreated or gain partitions during the read.
    let config = Config { metadata_max_age: limits::CLIENT_METADATA_AGE, ..args.client.config() };
    args.client.run(config, async |mut driver| match &args.group {
        Some(group) => consume_in_group(&args, group, &mut driver).await,
        None => consume(&args, &mut driver).await,
    })
}

async fn consume(args: &ConsumeArgs, driver: &mut Driver) -> Result<(), CommandError> {
    let topic = find_topic(driver, &args.topic).await?;
    let partitions = selected_partitions(args, &topic)?;
    let failed = |failure| operation_error(&format!("read topic {}", args.topic), &failure);
    let from = match (args.offset, args.from_timestamp) {
        (Some(offset), _) => OffsetSpec::Offset(Offset(offset)),
        (None, Some(at)) => OffsetSpec::Timestamp(Timestamp(at)),
        (None, None) if args.from_beginning => OffsetSpec::Earliest,
        (None, None) => OffsetSpec::Latest,
    };
    let name = || args.topic.clone();
    let assignments = partitions.iter().map(|partition| Assignment { topic: name(), partition: *partition, from });
    let assigned = driver.run(Operation::Assign { partitions: assignments.collect() }).await.map_err(failed)?;
    let Outcome::Assigned { progress } = assigned else { unreachable!("unexpected outcome of Assign") };
    let mut unreached_ends: BTreeMap<i32, i64> = BTreeMap::new();
    if args.exit_at_end {
        for at in &progress {
            let (partition, at_end) = (at.partition, OffsetSpec::Latest);
            let operation = Operation::ListOffsets { topic: name(), partition, at: at_end };
            let outcome = driver.run(operation).await.map_err(failed)?;
            let Outcome::Offset { offset, .. } = outcome else { unreachable!("unexpected outcome of ListOffsets") };
            let end = offset.ok_or_else(|| {
                let (error, message) = (ErrorCode::OffsetNotAvailable, "the leader returned no end offset".to_owned());
                failed(Failure::Definite { error, message })
            })?;
            if end < at.position {
                let (error, topic) = (ErrorCode::OffsetOutOfRange, &args.topic);
                let message =
                    format!("{topic}-{partition} ends at offset {end}, before the requested offset {}", at.position);
                return Err(failed(Failure::Definite { error, message }));
            }
            if end > at.position {
                unreached_ends.insert(partition, end.0);
            }
        }
    }
    let mut left = args.max_messages.unwrap_or(usize::MAX);
    let mut out = io::BufWriter::new(io::stdout().lock());
    while left > 0 && !(args.exit_at_end && unreached_ends.is_empty()) {
        let max_records = left.min(limits::CLIENT_POLL_RECORDS);
        let operation = Operation::Poll { max_records, max_wait: Duration::from_millis(limits::CLIENT_POLL_MS) };
        let outcome = driver.run(operation).await.map_err(failed)?;
        let Outcome::Polled { records, progress } = outcome else { unreachable!("unexpected outcome of Poll") };
        left -= records.len();
        for record in &records {
            // Skip records that were produced after the command started.
            if args.exit_at_end && unreached_ends.get(&record.partition).is_none_or(|end| record.offset.0 >= *end) {
                continue;
            }
            print(&mut out, args, record)?;
        }
        for at in progress {
            if unreached_ends.get(&at.partition).is_some_and(|end| at.position.0 >= *end) {
                unreached_ends.remove(&at.partition);
            }
        }
        out.flush()?;
    }
    Ok(out.flush()?)
}

/// Consumes as a group member. Leaves the group on a signal or an error too, so that its partitions are reassigned at
/// once.
async fn consume_in_group(args: &ConsumeArgs, group: &str, driver: &mut Driver) -> Result<(), CommandError> {
    let topic = find_topic(driver, &args.topic).await?;
    let failed = |failure| operation_error(&format!("read topic {} in group {group}", args.topic), &failure);
    let reset = if args.from_beginning { OffsetSpec::Earliest } else { OffsetSpec::Latest };
    // A short session, because the group waits for it to expire if this process is killed.
    let config = GroupConfig { reset, session: limits::CLIENT_SESSION, ..GroupConfig::new(group) };
    let subscribe = Operation::Subscribe { topics: vec![args.topic.clone()], group: config };
    let mut signals = Signals::new()?;
    let joined = tokio::select! {
        joined = driver.run(subscribe) => Some(joined),
        () = signals.next() => None,
    };
    let read = match joined {
        None => Ok(()),
        Some(Ok(_)) => poll_group(args, &topic, driver, &mut signals, &failed).await,
        Some(Err(failure)) => Err(failed(failure)),
    };
    let left = signals.run_to_completion(driver.run(Operation::Unsubscribe { for_good: false })).await;
    read?;
    left.map(drop).map_err(failed)
}

async fn poll_group(
    args: &ConsumeArgs,
    topic: &Topic,
    driver: &mut Driver,
    signals: &mut Signals,
    failed: &impl Fn(Failure) -> CommandError,
) -> Result<(), CommandError> {
    let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
    for partition in topic.partitions.iter().filter(|_| args.exit_at_end) {
        let (topic, partition, at) = (args.topic.clone(), partition.partition, OffsetSpec::Latest);
        let request = driver.run(Operation::ListOffsets { topic, partition, at });
        let outcome = signals.run_to_completion(request).await.map_err(failed)?;
        let Outcome::Offset { offset, .. } = outcome else { unreachable!("unexpected outcome of ListOffsets") };
        ends.extend(offset.map(|end| (partition, end.0)));
    }
    let mut left = args.max_messages.unwrap_or(usize::MAX);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let (mut committed, mut last_assigned) = (tokio::time::Instant::now(), tokio::time::Instant::now());
    while left > 0 && !signals.received() {
        let max_records = left.min(limits::CLIENT_POLL_RECORDS);
        let poll = Operation::Poll { max_records, max_wait: Duration::from_millis(limits::CLIENT_POLL_MS) };
        // A signal must not cancel the poll, or the final commit would cover records that were never printed.
        let outcome = signals.run_to_completion(driver.run(poll)).await.map_err(failed)?;
        let Outcome::Polled { records, progress } = outcome else { unreachable!("unexpected outcome of Poll") };
        left -= records.len();
        for record in &records {
            print(&mut out, args, record)?;
        }
        out.flush()?;
        if !progress.is_empty() {
            last_assigned = tokio::time::Instant::now();
        }
        let at_end = |at: &Progress| ends.get(&at.partition).is_none_or(|end| at.position.0 >= *end);
        // This member may never be assigned a partition, so stop waiting after a while.
        let done = if progress.is_empty() {
            last_assigned.elapsed() > limits::CLIENT_IDLE_MAX
        } else {
            progress.iter().all(at_end)
        };
        if args.exit_at_end && done {
            break;
        }
        if committed.elapsed() > limits::CLIENT_COMMIT_EVERY {
            committed = tokio::time::Instant::now();
            signals.run_to_completion(commit(driver)).await;
        }
    }
    signals.run_to_completion(commit(driver)).await;
    Ok(())
}

/// Commits the offsets of the printed records. If the commit fails, another member may print them again.
async fn commit(driver: &mut Driver) {
    if let Err(failure) = driver.run(Operation::Commit { at: None }).await {
        tracing::warn!("could not commit offsets, so the last records may be read again: {failure}");
    }
}

pub(super) fn selected_partitions(args: &ConsumeArgs, topic: &Topic) -> Result<Vec<i32>, CommandError> {
    let all: Vec<i32> = topic.partitions.iter().map(|partition| partition.partition).collect();
    match args.partition {
        None => Ok(all),
        Some(partition) if all.contains(&partition) => Ok(vec![partition]),
        Some(partition) => Err(CommandError::Failed(format!(
            "topic {} has no partition {partition}: --partition must be less than {}",
            args.topic,
            all.len()
        ))),
    }
}

pub(super) fn print(out: &mut impl Write, args: &ConsumeArgs, record: &Consumed) -> io::Result<()> {
    if !args.client.json {
        return args.format.print(out, record);
    }
    let headers = record.headers.iter().map(|(name, value)| json!([name, text_or_hex(value.as_deref())]));
    let value = json!({
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset.0,
        "timestamp": record.timestamp.0,
        "key": text_or_hex(record.key.as_deref()),
        "value": text_or_hex(record.value.as_deref()),
        "headers": headers.collect::<Vec<_>>(),
    });
    print_json(out, &value)
}

/// Converts bytes to a JSON string, or to `{"hex": ...}` if they are not UTF-8.
fn text_or_hex(bytes: Option<&[u8]>) -> Value {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => Value::Null,
        Some((Ok(text), _)) => json!(text),
        Some((Err(_), bytes)) => json!({"hex": bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()}),
    }
}
