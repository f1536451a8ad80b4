//! `kafka-get-offsets.sh`, which Kafka's quick start for tiered storage uses to show the bounds of each tier.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

use clap::Args;
use tidelog_client::call::{Call, Output as _};
use tidelog_client::{Failure, IsolationLevel, OffsetSpec, Operation, PartitionOffset, TierOffsetSpec};
use tidelog_protocol::id::Offset;
use tidelog_protocol::time::Timestamp;
use tidelog_service::client::Driver;
use tidelog_service::limits;

use super::connection::ConnectionFlags;
use super::print;
use super::script::Script;
use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX, select_topics};
use crate::client::operation_error;
use crate::error::{CommandError, Failures};
use crate::topic_pattern;

/// Print TOPIC:PARTITION:OFFSET for each selected partition that has the wanted offset
#[derive(Args)]
struct Flags {
    /// Select the topics that match this regular expression [default: all topics]
    #[arg(long)]
    topic: Option<String>,
    /// Select these partitions [default: all partitions]
    #[arg(long, value_name = "N,...", value_delimiter = ',')]
    partitions: Vec<i32>,
    /// Select partitions by patterns, as in a:1,b:0-3,c,:5-; a range excludes its end
    #[arg(long, value_name = "TOPIC:RANGE,...", value_delimiter = ',', value_parser = rule)]
    #[arg(conflicts_with_all = ["topic", "partitions"])]
    topic_partitions: Vec<Rule>,
    /// Look up a timestamp in milliseconds, or latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4),
    /// latest-tiered (-5) or earliest-pending-upload (-6)
    #[arg(long, default_value = "latest", value_parser = time, allow_negative_numbers = true)]
    time: Time,
    /// Leave out the internal topics
    #[arg(long)]
    exclude_internal_topics: bool,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// A pattern for topics, and a range of their partitions.
type Rule = (String, Range<i32>);

fn rule(text: &str) -> Result<Rule, &'static str> {
    let (topic, range) = text.split_once(':').unwrap_or((text, ""));
    let bound = |text: &str, default| match text {
        "" => Ok(default),
        _ => text.parse().ok().filter(|it| *it >= 0).ok_or("use TOPIC, TOPIC:N or TOPIC:FROM-TO"),
    };
    let range = match range.split_once('-') {
        Some((start, end)) => bound(start, 0)?..bound(end, i32::MAX)?,
        None => bound(range, 0)?..bound(range, i32::MAX)?.saturating_add(1),
    };
    Ok((if topic.is_empty() { ".*" } else { topic }.to_owned(), range))
}

/// The offset that `--time` selects.
#[derive(Clone, Copy)]
enum Time {
    Log(OffsetSpec),
    Tier(TierOffsetSpec),
}

fn time(text: &str) -> Result<Time, &'static str> {
    Ok(match (text, text.parse()) {
        (_, Ok(millis @ 0..)) => Time::Log(OffsetSpec::Timestamp(Timestamp(millis))),
        ("latest", _) | (_, Ok(-1)) => Time::Log(OffsetSpec::Latest),
        ("earliest", _) | (_, Ok(-2)) => Time::Log(OffsetSpec::Earliest),
        ("max-timestamp", _) | (_, Ok(-3)) => Time::Log(OffsetSpec::MaxTimestamp),
        ("earliest-local", _) | (_, Ok(-4)) => Time::Tier(TierOffsetSpec::EarliestLocal),
        ("latest-tiered", _) | (_, Ok(-5)) => Time::Tier(TierOffsetSpec::LatestTiered),
        ("earliest-pending-upload", _) | (_, Ok(-6)) => Time::Tier(TierOffsetSpec::EarliestPendingUpload),
        _ => return Err("see --help for the names and numbers"),
    })
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("topic describe", &[])?;
    flags.connection.admin()?.run(async |mut driver| {
        let started = Instant::now();
        let mut results = BTreeMap::new();
        let is_final =
            |result: &Lookup| !matches!(result, Err(Failure::Definite { error, .. }) if error.is_retriable());
        loop {
            let mut leaders = select(&mut driver, &flags).await?;
            leaders.retain(|partition, _| !results.get(partition).is_some_and(is_final));
            let latest = look_up(&mut driver, leaders, flags.time).await;
            let is_done = latest.values().all(is_final);
            results.extend(latest);
            if is_done || started.elapsed() >= driver.timeout() {
                return print_results(results);
            }
            tokio::time::sleep(limits::CLIENT_TOPIC_PAUSE).await;
        }
    })
}

/// Returns the leader of each selected partition.
async fn select(driver: &mut Driver, flags: &Flags) -> Result<BTreeMap<TopicPartition, Option<i32>>, CommandError> {
    let (mut topics, _) = select_topics(driver, None).await?;
    topics.retain(|topic| !(flags.exclude_internal_topics && topic_pattern::is_internal(topic)));
    let single = [(flags.topic.clone().unwrap_or_else(|| ".*".to_owned()), 0..i32::MAX)];
    let mut leaders = BTreeMap::new();
    for (pattern, range) in if flags.topic_partitions.is_empty() { &single } else { &flags.topic_partitions[..] } {
        let is_selected =
            |index| range.contains(&index) && (flags.partitions.is_empty() || flags.partitions.contains(&index));
        for topic in topic_pattern::matching(topics.clone(), &topic_pattern::from_list(pattern))? {
            let selected = topic.partitions.iter().filter(|it| is_selected(it.partition));
            leaders.extend(selected.map(|it| ((topic.name.clone(), it.partition), it.leader)));
        }
    }
    if leaders.is_empty() {
        return Err("no partition matches the flags: list the topics with `kafka-topics.sh --list`".to_owned().into());
    }
    Ok(leaders)
}

type Lookup = Result<Option<Offset>, Failure>;

async fn look_up(
    driver: &mut Driver,
    leaders: BTreeMap<TopicPartition, Option<i32>>,
    time: Time,
) -> BTreeMap<TopicPartition, Lookup> {
    let message = "the partition has no leader that responds".to_owned();
    let unavailable = Failure::Definite { error: tidelog_protocol::kafka::ErrorCode::LeaderNotAvailable, message };
    let mut results = BTreeMap::new();
    let mut led: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for (partition, leader) in leaders {
        leader.into_iter().for_each(|leader| led.entry(leader).or_default().push(partition.clone()));
        results.insert(partition, Err(unavailable.clone()));
    }
    let level = IsolationLevel::ReadUncommitted;
    let operations = led.clone().into_iter().map(|(broker, partitions)| match time {
        Time::Log(at) => Operation::ListPartitionOffsets { broker, partitions, at, level },
        Time::Tier(at) => Operation::ListTierOffsets { broker, partitions, at },
    });
    let responses = driver.request_all(operations.map(Call::from), UNREACHABLE_MAX).await;
    for (partitions, response) in led.into_values().zip(responses) {
        match response.map(Vec::<PartitionOffset>::from_result) {
            Some(Ok(found)) => results.extend(found.into_iter().map(|it| ((it.topic, it.partition), it.offset))),
            Some(Err(failure)) => results.extend(partitions.into_iter().map(|it| (it, Err(failure.clone())))),
            None => {}
        }
    }
    results
}

fn print_results(results: BTreeMap<TopicPartition, Lookup>) -> Result<(), CommandError> {
    let mut results = Vec::from_iter(results);
    // Kafka's order, in which partition 10 precedes partition 2.
    results.sort_by_cached_key(|((topic, partition), _)| format!("{topic}-{partition}"));
    let mut failures = Failures::default();
    for ((topic, partition), result) in results {
        failures.report(match result {
            Ok(Some(offset)) => print::line(&format!("{topic}:{partition}:{offset}")),
            Ok(None) => Ok(()),
            Err(failure) => Err(operation_error(&format!("list the offsets of {topic}-{partition}"), &failure)),
        })?;
    }
    failures.finish()
}
