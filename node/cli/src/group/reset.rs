//! `tidelog group reset-offsets`: moves the offsets of a group that has no members.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use clap::builder::{ArgPredicate, NonEmptyStringValueParser};
use serde_json::json;
use tidelog_client::{Failure, GroupOperation, GroupType, OffsetSpec, Operation, call};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Timestamp;

use super::progress::{committed_offsets, member_label};
use super::share;
use crate::client::lookup::{TopicPartition, find_topic, list_offsets, require_available};
use crate::client::{ClientArgs, operation_error, print_json};
use crate::error::CommandError;
use crate::output::{self, Rows, or_dash};
use crate::values;
use tidelog_service::client::Driver;
use tidelog_service::limits;

/// Arguments of `tidelog group reset-offsets`.
#[derive(Clone, Debug, Args)]
#[command(group = clap::ArgGroup::new("to").required(true))]
pub(crate) struct ResetArgs {
    /// Name of the group [default: that of --group]
    #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new(), conflicts_with = "group_flag")]
    #[arg(required = false, required_unless_present = "group_flag")]
    // The field needs a value until the name of --group replaces it.
    #[arg(default_value_if("group_flag", ArgPredicate::IsPresent, "-"))]
    pub(crate) name: String,
    /// Name the group with a flag instead
    #[arg(short = 'g', long = "group", value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) group_flag: Option<String>,
    /// Reset only this topic or partition; can be repeated [default: every partition with a committed offset]
    #[arg(short, long = "topic", value_name = "TOPIC[:PARTITION]", value_parser = topic_partition)]
    pub(crate) topics: Vec<(String, Option<i32>)>,
    /// Reset to the earliest offset
    #[arg(long, group = "to")]
    pub(crate) to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long, group = "to")]
    pub(crate) to_latest: bool,
    /// Reset to this offset, or to the nearest one that each partition has
    #[arg(long, group = "to", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) to_offset: Option<i64>,
    /// Reset to the first record at or after this time: 2026-03-01T12:00:00.000 (UTC unless an offset such as +01:00
    /// follows), a duration before now such as 2h, or a Unix time
    #[arg(long, group = "to", value_name = "TIME", value_parser = values::time)]
    pub(crate) to_datetime: Option<i64>,
    /// Move the committed offsets forward by N, or back if N is negative
    #[arg(long, group = "to", value_name = "N", allow_negative_numbers = true)]
    pub(crate) shift_by: Option<i64>,
    /// Create the group as a share group if it does not exist
    #[arg(long)]
    pub(crate) share: bool,
    /// Commit the new offsets instead of only printing them
    #[arg(long)]
    pub(crate) execute: bool,
    /// Connection and output flags.
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

fn topic_partition(text: &str) -> Result<(String, Option<i32>), String> {
    match text.rsplit_once(':') {
        None => Ok((text.to_owned(), None)),
        Some((topic, partition)) => match partition.parse::<i32>().ok().filter(|partition| *partition >= 0) {
            Some(partition) => Ok((topic.to_owned(), Some(partition))),
            None => Err("expected TOPIC or TOPIC:PARTITION, for example orders:0".to_owned()),
        },
    }
}

pub(super) fn run(mut args: ResetArgs) -> Result<(), CommandError> {
    if let Some(name) = args.group_flag.take() {
        args.name = name;
    }
    args.client.run_on_brokers(args.client.config(), async |mut driver| reset(&mut driver, &args).await)
}

/// Looks up an offset in each partition for a reset, which must not skip any of them.
async fn list_all_offsets(
    driver: &mut Driver,
    group: &str,
    partitions: &[TopicPartition],
    at: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, CommandError> {
    let offsets = list_offsets(driver, partitions, at, limits::CLIENT_TOPIC_MAX).await?;
    let missing = partitions.iter().filter(|partition| !offsets.contains_key(partition));
    require_available(driver, &format!("reset the offsets of group {group}"), missing).await?;
    Ok(offsets)
}

/// Returns the partitions that `--topic` selects.
async fn named_partitions(driver: &mut Driver, args: &ResetArgs) -> Result<Vec<(String, i32)>, CommandError> {
    let mut rows: Vec<(String, i32)> = Vec::new();
    for (topic, partition) in &args.topics {
        let all = find_topic(driver, topic).await?.partitions;
        let chosen = all.iter().map(|it| it.partition).filter(|it| partition.is_none_or(|wanted| wanted == *it));
        let before = rows.len();
        rows.extend(chosen.map(|partition| (topic.clone(), partition)));
        if let Some(partition) = partition
            && rows.len() == before
        {
            let count = all.len();
            let why = format!(
                "topic {topic} has no partition {partition}: the partition in --topic must be less than {count}"
            );
            return Err(CommandError::Failed(why));
        }
    }
    Ok(rows)
}

/// Returns whether the reset is for a share group. Fails if the group has members.
async fn is_idle_share_group(driver: &mut Driver, args: &ResetArgs) -> Result<bool, CommandError> {
    let name = &args.name;
    let group = match driver.request(call::describe_any_group(name)).await {
        Ok(group) => group,
        // A group that does not exist has no members, and the broker checks those of a group that it does not describe.
        Err(Failure::Definite { error: ErrorCode::GroupIdNotFound | ErrorCode::TopicAuthorizationFailed, .. }) => {
            return Ok(args.share);
        }
        Err(failure) => return Err(operation_error(&format!("describe group {name}"), &failure)),
    };
    let why = match group.members.first().map(member_label) {
        Some(first) => {
            format!("cannot reset the offsets of group {name} while it has members, such as {first}: stop them first")
        }
        None if args.share && group.group_type != GroupType::Share => {
            format!("group {name} is not a share group: remove --share, or choose another name")
        }
        None => return Ok(group.group_type == GroupType::Share),
    };
    Err(CommandError::Failed(why))
}

/// A reset that is not committed yet.
pub(crate) struct ResetPlan {
    /// The topic, the index, the committed offset and the new offset of each partition.
    pub(crate) offsets: Vec<(String, i32, Option<i64>, i64)>,
    is_share: bool,
    /// The largest end offset of these partitions.
    max_end: i64,
}

impl ResetPlan {
    pub(crate) async fn commit(&self, driver: &mut Driver, name: &str) -> Result<(), CommandError> {
        let positions =
            self.offsets.iter().map(|(topic, partition, _, to)| (topic.clone(), *partition, Offset(*to))).collect();
        let operation = if self.is_share {
            Operation::Groups(Box::new(GroupOperation::AlterShareOffsets(name.to_owned(), positions)))
        } else {
            Operation::SetGroupPositions { group: name.to_owned(), positions }
        };
        let result = driver.run(operation).await;
        result.map(drop).map_err(|failure| operation_error(&format!("reset the offsets of group {name}"), &failure))
    }
}

/// Looks up the new offsets, each of which is within its partition's log.
pub(crate) async fn plan_reset(driver: &mut Driver, args: &ResetArgs) -> Result<ResetPlan, CommandError> {
    plan_reset_to(driver, args, None).await
}

/// Like [`plan_reset`]. `offsets` selects some partitions of the topics, and has the offset of each.
pub(super) async fn plan_reset_to(
    driver: &mut Driver,
    args: &ResetArgs,
    offsets: Option<&BTreeMap<TopicPartition, i64>>,
) -> Result<ResetPlan, CommandError> {
    let name = &args.name;
    let is_share = is_idle_share_group(driver, args).await?;
    let committed =
        if is_share { share::start_offsets(driver, name).await? } else { committed_offsets(driver, name).await? };
    let mut rows = named_partitions(driver, args).await?;
    if args.topics.is_empty() {
        rows.extend(committed.keys().cloned());
    }
    if rows.is_empty() {
        let why = format!("group {name} has no committed offsets: choose the topics to reset with --topic TOPIC");
        return Err(CommandError::Failed(why));
    }
    if let Some(offsets) = offsets {
        rows.retain(|partition| offsets.contains_key(partition));
        rows.sort_unstable();
        if let Some((topic, partition)) = offsets.keys().find(|it| rows.binary_search(it).is_err()) {
            return Err(format!("topic {topic} has no partition {partition}, so no offset was changed").into());
        }
    }
    let starts = list_all_offsets(driver, name, &rows, OffsetSpec::Earliest).await?;
    let ends = list_all_offsets(driver, name, &rows, OffsetSpec::Latest).await?;
    let by_time = match args.to_datetime {
        Some(at) => Some(list_all_offsets(driver, name, &rows, OffsetSpec::Timestamp(Timestamp(at))).await?),
        None => None,
    };
    let mut plan = Vec::new();
    let mut max_end = 0;
    for key in rows {
        let first = starts[&key].unwrap_or(0);
        let end = ends[&key].unwrap_or(0);
        let now = committed.get(&key).copied();
        let to = match (offsets.and_then(|it| it.get(&key).copied()).or(args.to_offset), &by_time, args.shift_by) {
            (Some(offset), ..) => offset,
            (_, Some(by_time), _) => by_time[&key].unwrap_or(end),
            (.., Some(by)) => now.map(|now| now.saturating_add(by)).ok_or_else(|| {
                let (topic, partition) = &key;
                format!(
                    "group {name} has no committed offset to shift in {topic}-{partition}: select other partitions \
                     with --topic TOPIC:PARTITION, or reset it to an offset first"
                )
            })?,
            _ if args.to_earliest => first,
            _ => end,
        };
        max_end = max_end.max(end);
        plan.push((key.0, key.1, now, to.min(end).max(first)));
    }
    Ok(ResetPlan { offsets: plan, is_share, max_end })
}

async fn reset(driver: &mut Driver, args: &ResetArgs) -> Result<(), CommandError> {
    let plan = plan_reset(driver, args).await?;
    let max_end = plan.max_end;
    if let Some(offset) = args.to_offset.filter(|offset| *offset > max_end) {
        return Err(CommandError::Failed(format!(
            "offset {offset} is beyond the end of every selected partition: use at most {max_end}, or \
             --to-latest"
        )));
    }
    if args.execute {
        plan.commit(driver, &args.name).await?;
    }
    print_plan(args, &plan.offsets)
}

/// Prints the old and the new offset of each partition.
pub(super) fn print_plan(args: &ResetArgs, plan: &[(String, i32, Option<i64>, i64)]) -> Result<(), CommandError> {
    let mut out = output::stdout();
    let mut rows = Rows::new(["TOPIC", "PARTITION", "FROM", "TO"]);
    for (topic, partition, now, to) in plan {
        if args.client.json {
            let value = json!({"topic": topic, "partition": partition, "from": now, "to": to, "done": args.execute});
            print_json(&mut out, &value)?;
        } else {
            let now = or_dash(*now);
            rows.push(format!("{topic} {partition}  {now} -> {to}"), [topic, partition, &now, to]);
        }
    }
    rows.print(&mut out)?;
    if !args.execute && !args.client.json {
        writeln!(out, "this was a dry run: add --execute to commit these offsets")?;
    }
    Ok(out.flush()?)
}
