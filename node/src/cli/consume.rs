//! `tidelog consume`: prints the records of a topic.

mod follow;
mod print;
mod share;

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use tidelog_core::client::call::{self, Call, Polled};
use tidelog_core::client::{
    AcknowledgeType, Assignment, Config, Consumed, Failure, GroupConfig, GroupProtocol, IsolationLevel, OffsetSpec,
    Operation, Progress, Topic,
};
use tidelog_core::id::Offset;
use tidelog_core::kafka::ErrorCode;
use tidelog_core::time::{Duration, Timestamp};
use tokio::time::Instant;

use super::client::lookup::{TopicPartition, find_topic, list_offsets, require_available};
use super::client::{ClientArgs, operation_error};
use super::error::CommandError;
use super::format::Format;
use super::schema::records::DecodeArgs;
use super::signals::Signals;
use crate::client::Driver;
use crate::limits;
use follow::{NewPartitions, StallWatch, warn_of_resets};
use print::Printer;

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
    /// Select the protocol of --group; consumer is that of KIP-848
    #[arg(long, value_name = "PROTOCOL", default_value = "classic", value_parser = group_protocol_parser())]
    #[arg(requires = "group", conflicts_with_all = ["offset", "from_timestamp", "partition", "table"])]
    pub group_protocol: GroupProtocol,
    /// Read the topic as a queue in this share group, and acknowledge the records that were printed; the group's configs
    /// select where it starts and its isolation level
    #[arg(long, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["offset", "from_timestamp", "table", "group", "group_protocol"])]
    #[arg(conflicts_with_all = ["partition", "isolation_level"])]
    pub share_group: Option<String>,
    /// Select how --share-group acknowledges a record; a released one is delivered again, up to the delivery limit
    #[arg(long, value_name = "TYPE", default_value = "accept", value_parser = acknowledge_type_parser())]
    #[arg(requires = "share_group", conflicts_with_all = ["offset", "from_timestamp", "table"])]
    #[arg(conflicts_with_all = ["group", "partition", "isolation_level"])]
    pub acknowledge: AcknowledgeType,
    /// Read only this partition
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Exit after this many records
    #[arg(long, value_name = "N")]
    pub max_messages: Option<usize>,
    /// Exit on reaching the end offsets that the partitions had when the command started; with --share-group, once no
    /// record is available
    #[arg(long)]
    pub exit_at_end: bool,
    /// Select which records of transactions to print; read_committed omits aborted ones, and ends each partition before
    /// its first open transaction
    #[arg(long, value_name = "LEVEL", default_value = "read_uncommitted", value_parser = isolation_level_parser())]
    pub isolation_level: IsolationLevel,
    /// Format each record with %t topic, %p partition, %o offset, %k key, %s value, %T timestamp, %h headers, and the
    /// escapes %% \n \t \\; with --table the default is %k\t%s\n
    #[arg(long, value_name = "FORMAT", default_value = "%s\\n", default_value_if("table", "true", "%k\\t%s\\n"))]
    #[arg(value_parser = Format::parse, conflicts_with = "json")]
    pub format: Format,
    /// The flags that decode records.
    #[command(flatten)]
    pub decode: DecodeArgs,
    /// Connection and output flags.
    #[command(flatten)]
    pub client: ClientArgs,
}

fn isolation_level_parser() -> impl TypedValueParser<Value = IsolationLevel> {
    PossibleValuesParser::new(
        [IsolationLevel::ReadUncommitted, IsolationLevel::ReadCommitted].map(IsolationLevel::name),
    )
    .map(|name| IsolationLevel::from_name(&name).expect("the possible values are level names"))
}

fn group_protocol_parser() -> impl TypedValueParser<Value = GroupProtocol> {
    PossibleValuesParser::new(GroupProtocol::ALL.map(GroupProtocol::name)).map(|name| {
        GroupProtocol::ALL.into_iter().find(|it| it.name() == name).expect("the possible values are protocol names")
    })
}

fn acknowledge_type_parser() -> impl TypedValueParser<Value = AcknowledgeType> {
    const TYPES: [AcknowledgeType; 3] = [AcknowledgeType::Accept, AcknowledgeType::Release, AcknowledgeType::Reject];
    PossibleValuesParser::new(TYPES.map(AcknowledgeType::name))
        .map(|name| TYPES.into_iter().find(|it| it.name() == name).expect("the possible values are type names"))
}

/// Applies `--isolation-level` to all later polls and offset lookups, and finds the topic.
pub(super) async fn open_topic(args: &ConsumeArgs, driver: &mut Driver) -> Result<Topic, CommandError> {
    let set = driver.run(Operation::SetIsolationLevel { level: args.isolation_level }).await;
    set.map_err(|failure| operation_error("set the isolation level", &failure))?;
    find_topic(driver, &args.topic).await
}

pub(super) fn run(args: ConsumeArgs) -> Result<(), CommandError> {
    if let (Some(group), true) = (&args.share_group, args.from_beginning) {
        return Err(CommandError::Failed(format!(
            "--from-beginning cannot be used with --share-group: run `tidelog group alter {group} --config \
             share.auto.offset.reset=earliest` before the group first reads the topic, or use `tidelog group \
             reset-offsets` afterwards"
        )));
    }
    // Refresh metadata often: the topic may be recreated or gain partitions during the read.
    let config = Config {
        metadata_max_age: limits::CLIENT_METADATA_AGE,
        // Member ids derive from the seed, and containers often have the same process id.
        seed: u64::from_le_bytes(tidelog_service::host::random()),
        ..args.client.config()
    };
    args.client.run_on_brokers(config, async |mut driver| match (&args.group, &args.share_group) {
        (Some(group), _) => consume_in_group(&args, group, &mut driver).await,
        (None, Some(group)) => share::consume(&args, group, &mut driver).await,
        (None, None) => consume(&args, &mut driver).await,
    })
}

async fn consume(args: &ConsumeArgs, driver: &mut Driver) -> Result<(), CommandError> {
    let topic = open_topic(args, driver).await?;
    let partitions = selected_partitions(args, &topic)?;
    let failed = |failure| operation_error(&format!("read topic {}", args.topic), &failure);
    let from = match (args.offset, args.from_timestamp) {
        (Some(offset), _) => OffsetSpec::Offset(Offset(offset)),
        (None, Some(at)) => OffsetSpec::Timestamp(Timestamp(at)),
        (None, None) if args.from_beginning => OffsetSpec::Earliest,
        (None, None) => OffsetSpec::Latest,
    };
    let assignment = |partition| Assignment { topic: args.topic.clone(), partition, from };
    let mut ends = Ends::default();
    if args.exit_at_end {
        ends = Ends::look_up(driver, &args.topic, &partitions).await?;
        if let Some(offset) = args.offset {
            check_start_offset(driver, &args.topic, &ends, offset).await.map_err(failed)?;
        }
        let partitions = ends.unreached.keys().copied().map(assignment).collect();
        let progress = driver.request(call::assign(partitions)).await.map_err(failed)?;
        ends.advance(driver, &args.topic, &progress).await?;
    } else {
        warn_of_leaderless(&topic, &partitions);
        let partitions = partitions.into_iter().map(assignment).collect();
        driver.run(Operation::AssignEach { partitions }).await.map_err(failed)?;
    }
    let mut left = args.max_messages.unwrap_or(usize::MAX);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut stalls = StallWatch::default();
    let mut printer = printer(args)?;
    let mut new_partitions = NewPartitions::new(from);
    while left > 0 {
        if args.exit_at_end && ends.unreached.is_empty() {
            return ends.require_all(driver, &args.topic).await;
        }
        let Polled { records, progress, .. } = driver.request(poll(left)).await.map_err(failed)?;
        // Records that were produced after the command started are neither printed nor counted.
        for record in records.iter().filter(|record| !args.exit_at_end || ends.includes(record)) {
            printer.print(&mut out, record)?;
            left -= 1;
        }
        out.flush()?;
        ends.advance(driver, &args.topic, &progress).await?;
        stalls.check(driver, &progress).await;
        if !args.exit_at_end && args.partition.is_none() && left > 0 {
            new_partitions.assign(driver, &args.topic, &progress).await.map_err(failed)?;
        }
    }
    Ok(())
}

/// Polls for at most `left` records.
pub(super) fn poll(left: usize) -> Call<Polled> {
    call::poll(left.min(limits::CLIENT_POLL_RECORDS), Duration::from_millis(limits::CLIENT_POLL_MS))
}

/// Fails if `offset` is past the high watermark of a partition. With `read_committed`, `ends` holds the last stable
/// offsets, and a later offset can still be valid.
async fn check_start_offset(driver: &mut Driver, topic: &str, ends: &Ends, offset: i64) -> Result<(), Failure> {
    for (&partition, _) in ends.unreached.iter().filter(|(_, end)| **end < offset) {
        let lookup =
            call::list_offsets_with_isolation(topic, partition, OffsetSpec::Latest, IsolationLevel::ReadUncommitted);
        let end = driver.request(lookup).await?.offset;
        if let Some(Offset(end)) = end.filter(|end| end.0 < offset) {
            let message = format!("{topic}-{partition} ends at offset {end}, before the requested offset {offset}");
            return Err(Failure::Definite { error: ErrorCode::OffsetOutOfRange, message });
        }
    }
    Ok(())
}

fn warn_of_leaderless(topic: &Topic, selected: &[i32]) {
    let leaderless = topic.partitions.iter().filter(|it| it.leader.is_none() && selected.contains(&it.partition));
    let names: Vec<String> = leaderless.map(|it| format!("{}-{}", topic.name, it.partition)).collect();
    if !names.is_empty() {
        tracing::warn!("no leader for {}; reading starts there once one is elected", names.join(", "));
    }
}

/// The end offsets that a read must reach.
#[derive(Default)]
pub(super) struct Ends {
    /// The end offset of each partition that has not been read that far.
    pub(super) unreached: BTreeMap<i32, i64>,
    /// The partitions whose end offset could not be looked up.
    unavailable: Vec<TopicPartition>,
    /// The positions in the unreached partitions, and when one of them last changed.
    last_progress: Option<(Vec<Offset>, Instant)>,
}

impl Ends {
    pub(super) async fn look_up(driver: &mut Driver, topic: &str, partitions: &[i32]) -> Result<Self, CommandError> {
        let mut all: Vec<_> = partitions.iter().map(|partition| (topic.to_owned(), *partition)).collect();
        let offsets = list_offsets(driver, &all, OffsetSpec::Latest, limits::CLIENT_TOPIC_MAX).await?;
        let unreached: BTreeMap<_, _> = offsets.into_iter().filter_map(|(key, end)| Some((key.1, end?))).collect();
        all.retain(|(_, partition)| !unreached.contains_key(partition));
        Ok(Self { unreached, unavailable: all, last_progress: None })
    }

    /// Whether the record was in its partition when the end offsets were looked up.
    fn includes(&self, record: &Consumed) -> bool {
        self.unreached.get(&record.partition).is_some_and(|end| record.offset.0 < *end)
    }

    /// Removes the partitions that have reached their end. Fails if the others have not moved for `timeout`, as when
    /// they lose their leader during the read.
    pub(super) async fn advance(
        &mut self,
        driver: &mut Driver,
        topic: &str,
        progress: &[Progress],
    ) -> Result<(), CommandError> {
        let mut positions = Vec::new();
        for at in progress {
            match self.unreached.get(&at.partition) {
                Some(end) if at.position.0 >= *end => _ = self.unreached.remove(&at.partition),
                Some(_) => positions.push(at.position),
                None => {}
            }
        }
        match &self.last_progress {
            Some((before, since)) if *before == positions && !positions.is_empty() => {
                if since.elapsed() <= driver.timeout() {
                    return Ok(());
                }
                let stalled = progress.iter().filter(|at| self.unreached.contains_key(&at.partition));
                let stalled: Vec<_> = stalled.map(|at| (topic.to_owned(), at.partition)).collect();
                require_available(driver, &format!("read all of topic {topic}"), &stalled).await
            }
            _ => {
                self.last_progress = Some((positions, Instant::now()));
                Ok(())
            }
        }
    }

    /// Fails if a partition was left out, so that a script cannot mistake the output for the whole topic.
    pub(super) async fn require_all(&self, driver: &mut Driver, topic: &str) -> Result<(), CommandError> {
        require_available(driver, &format!("read all of topic {topic}"), &self.unavailable).await
    }
}

/// Consumes as a group member. Leaves the group on a signal or an error too, so that its partitions are reassigned at
/// once.
async fn consume_in_group(args: &ConsumeArgs, group: &str, driver: &mut Driver) -> Result<(), CommandError> {
    let topic = open_topic(args, driver).await?;
    let failed = |failure| operation_error(&format!("read topic {} in group {group}", args.topic), &failure);
    let reset = if args.from_beginning { OffsetSpec::Earliest } else { OffsetSpec::Latest };
    // A short session, because the group waits for it to expire if this process is killed.
    let config = GroupConfig { reset, session: limits::CLIENT_SESSION, ..GroupConfig::new(group) };
    let subscribe = args.group_protocol.subscribe(vec![args.topic.clone()], config);
    // The records that retention has left are still unread.
    driver.client().set_out_of_range_reset(OffsetSpec::Earliest);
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
    let (partitions, mut ends) = (selected_partitions(args, topic)?, Ends::default());
    if args.exit_at_end {
        ends = signals.run_to_completion(Ends::look_up(driver, &args.topic, &partitions)).await?;
    } else {
        warn_of_leaderless(topic, &partitions);
    }
    let mut result = Ok(());
    let mut left = args.max_messages.unwrap_or(usize::MAX);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut printer = printer(args)?;
    let (mut committed, mut last_assigned) = (Instant::now(), Instant::now());
    let mut stalls = StallWatch::default();
    while left > 0 && !signals.received() {
        // A signal must not cancel the poll, or the final commit would cover records that were never printed.
        let Polled { records, progress, .. } =
            signals.run_to_completion(driver.request(poll(left))).await.map_err(failed)?;
        left -= records.len();
        for record in &records {
            printer.print(&mut out, record)?;
        }
        out.flush()?;
        signals.run_to_completion(warn_of_resets(driver)).await;
        signals.run_to_completion(stalls.check(driver, &progress)).await;
        if !progress.is_empty() {
            last_assigned = Instant::now();
        }
        let at_end = |at: &Progress| ends.unreached.get(&at.partition).is_none_or(|end| at.position.0 >= *end);
        // This member may never be assigned a partition, so stop waiting after a while.
        let done = if progress.is_empty() {
            last_assigned.elapsed() > idle_max(args.group_protocol)
        } else {
            progress.iter().all(at_end)
        };
        if args.exit_at_end && done {
            // The other members report the partitions that are assigned to them.
            ends.unavailable.retain(|(_, partition)| progress.iter().any(|at| at.partition == *partition));
            result = signals.run_to_completion(ends.require_all(driver, &args.topic)).await;
            if progress.is_empty() {
                tracing::warn!("stopping without reaching the end, because the group assigns this member no partition");
            }
            break;
        }
        result = signals.run_to_completion(ends.advance(driver, &args.topic, &progress)).await;
        if result.is_err() {
            break;
        }
        if committed.elapsed() > limits::CLIENT_COMMIT_EVERY {
            committed = Instant::now();
            signals.run_to_completion(commit(driver)).await;
        }
    }
    signals.run_to_completion(commit(driver)).await;
    result
}

/// Returns how long a member waits for a partition before `--exit-at-end` gives up.
fn idle_max(protocol: GroupProtocol) -> std::time::Duration {
    if protocol == GroupProtocol::Classic { limits::CLIENT_IDLE_MAX } else { limits::CLIENT_ASSIGNMENT_MAX }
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

pub(super) fn printer(args: &ConsumeArgs) -> Result<Printer<'_>, String> {
    Ok(Printer { format: (!args.client.json).then_some(&args.format), decoder: args.decode.decoder(&args.client)? })
}
