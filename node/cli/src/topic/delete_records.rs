//! `tidelog topic delete-records` and `trim-prefix`: delete the oldest records of a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use tidelog_client::{OffsetSpec, call};
use tidelog_protocol::id::Offset;
use tidelog_protocol::time::Timestamp;

use crate::client::lookup::{TopicPartition, find_topic, list_offsets, require_available};
use crate::client::{ClientArgs, print_result, request};
use crate::error::CommandError;
use crate::risks::{self, Consent};
use crate::{group, values};
use tidelog_service::client::Driver;
use tidelog_service::limits;
use tidelog_service::losses::TopicChange;

/// The value of `--before`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Before {
    /// Delete the records before this offset.
    Offset(i64),
    /// Delete all current records.
    End,
    /// Delete the records before the first one at or after this time, in milliseconds since the Unix epoch.
    Time(i64),
}

pub(super) fn before(text: &str) -> Result<Before, String> {
    let parsed = match text.parse::<i64>() {
        Ok(offset) => (offset >= 0).then_some(Before::Offset(offset)),
        Err(_) if text == "end" => Some(Before::End),
        Err(_) => values::time(text).ok().map(Before::Time),
    };
    parsed.ok_or_else(|| "expected an offset of 0 or more, `end`, a date, or an age such as 7d".to_owned())
}

/// Delete the oldest records of a topic, as `delete-records` does, with the flags of rpk
#[derive(Clone, Debug, Args)]
#[command(alias = "trim")]
pub(crate) struct TrimArgs {
    /// Name of the topic
    #[arg(value_name = "TOPIC", required_unless_present = "from_file")]
    name: Option<String>,
    /// Delete the records before this offset, before @TIME, or all current records with `end`
    #[arg(short, long, value_name = "OFFSET", value_parser = trim_offset, required_unless_present = "from_file")]
    offset: Option<Before>,
    /// Read the new start offsets from this file, whose lines are TOPIC PARTITION OFFSET
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["name", "offset", "partitions"])]
    from_file: Option<PathBuf>,
    /// Delete from these partitions only [default: all partitions]
    #[arg(short, long, alias = "partition", value_name = "N,...", value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Do not ask for confirmation on a terminal
    #[arg(long)]
    no_confirm: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

fn trim_offset(text: &str) -> Result<Before, &'static str> {
    let parsed = match text.strip_prefix('@') {
        Some(time) => values::time(time).ok().map(Before::Time),
        None => before(text).ok(),
    };
    parsed.ok_or("expected an offset of 0 or more, `end`, or @ and a date, an age or a Unix time")
}

pub(crate) fn trim_prefix(args: &TrimArgs) -> Result<(), CommandError> {
    let TrimArgs { name, offset, from_file, partitions, no_confirm, consent, client } = args;
    let (Some(name), Some(offset)) = (name, offset) else {
        return trim_listed(from_file.as_deref().expect("the parser requires a file or both of these"), args);
    };
    if !no_confirm {
        risks::confirm(&format!("the records of topic {name} before --offset will be deleted"), client.json)?;
    }
    client.run_on_brokers(client.config(), async |mut driver| {
        run(&mut driver, name, (partitions, *offset), *consent, client.json).await
    })
}

fn trim_listed(file: &Path, TrimArgs { no_confirm, consent, client, .. }: &TrimArgs) -> Result<(), CommandError> {
    let starts = group::read_offsets(file)?;
    let file = file.display();
    if starts.is_empty() {
        return Err(format!("{file} has no offsets: write lines of TOPIC PARTITION OFFSET").into());
    }
    if !no_confirm {
        risks::confirm(&format!("the records before the offsets in {file} will be deleted"), client.json)?;
    }
    client.run_on_brokers(client.config(), async |mut driver| {
        // A mistake in one line must not leave the others applied.
        for name in starts.keys().map(|(name, _)| name).collect::<BTreeSet<_>>() {
            find_topic(&mut driver, name).await?;
            consent.check(&mut driver, name, TopicChange::DeleteRecords).await?;
        }
        let partitions: Vec<TopicPartition> = starts.keys().cloned().collect();
        let ends = list_offsets(&mut driver, &partitions, OffsetSpec::Latest, limits::CLIENT_TOPIC_MAX).await?;
        for (key, start) in &starts {
            if ends.get(key).copied().flatten().is_none_or(|end| end < *start) {
                let (name, partition) = key;
                let why = format!("{name}-{partition} is missing, unavailable or ends before offset {start}");
                return Err(format!("{why}, so nothing was deleted: correct {file}").into());
            }
        }
        for (key, start) in &starts {
            delete(&mut driver, key, Some(*start), client.json).await?;
        }
        Ok(())
    })
}

/// Returns the new log start offset of each partition that has a leader. `None` is its end.
async fn new_starts(
    driver: &mut Driver,
    partitions: &[TopicPartition],
    before: Before,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, CommandError> {
    let wait = limits::CLIENT_TOPIC_MAX;
    let offset = match before {
        Before::Offset(offset) => Some(offset),
        Before::End => None,
        Before::Time(time) => {
            // The ends come first, so that a record that arrives between the two lookups is kept.
            let ends = list_offsets(driver, partitions, OffsetSpec::Latest, wait).await?;
            let found = list_offsets(driver, partitions, OffsetSpec::Timestamp(Timestamp(time)), wait).await?;
            let starts = ends.into_iter().filter_map(|(partition, end)| {
                let start = found.get(&partition).copied()?.or(end)?;
                Some((partition, Some(start)))
            });
            return Ok(starts.collect());
        }
    };
    let available = list_offsets(driver, partitions, OffsetSpec::Earliest, wait).await?;
    Ok(available.into_keys().map(|partition| (partition, offset)).collect())
}

pub(super) async fn run(
    driver: &mut Driver,
    name: &str,
    (partitions, before): (&[i32], Before),
    consent: Consent,
    json: bool,
) -> Result<(), CommandError> {
    let topic = find_topic(driver, name).await?;
    let count = topic.partitions.len();
    if partitions.iter().any(|partition| usize::try_from(*partition).is_ok_and(|it| it >= count)) {
        return Err(CommandError::Failed(format!(
            "topic {name} has no such partition: --partition must be less than {count}"
        )));
    }
    consent.check(driver, name, TopicChange::DeleteRecords).await?;
    let all = topic.partitions.iter().map(|it| it.partition);
    let chosen = all.filter(|it| partitions.is_empty() || partitions.contains(it));
    let chosen: Vec<_> = chosen.map(|partition| (name.to_owned(), partition)).collect();
    let available = new_starts(driver, &chosen, before).await?;
    for (key, start) in &available {
        delete(driver, key, *start, json).await?;
    }
    let skipped = chosen.iter().filter(|partition| !available.contains_key(partition));
    require_available(driver, &format!("delete records from every partition of topic {name}"), skipped).await
}

async fn delete(
    driver: &mut Driver,
    (name, partition): &TopicPartition,
    start: Option<i64>,
    json: bool,
) -> Result<(), CommandError> {
    let action = format!("delete records from {name}-{partition}");
    let log_start = request(driver, &action, call::delete_records(name, *partition, start.map(Offset))).await?;
    let value = json!({"topic": name, "partition": partition, "log_start": log_start.0});
    print_result(json, &value, &format!("{name}-{partition} now starts at offset {log_start}"))
}
