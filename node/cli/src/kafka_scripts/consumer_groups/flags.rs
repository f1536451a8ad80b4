//! The flags of `kafka-consumer-groups.sh`.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use jiff::{Span, SpanRelativeTo};

use crate::kafka_scripts::connection::ConnectionFlags;

/// List, describe and delete consumer groups, and reset their offsets
#[derive(Args)]
#[command(group = ArgGroup::new("action").required(true))]
#[command(group = ArgGroup::new("selection"), group = ArgGroup::new("view"), group = ArgGroup::new("target"))]
pub(super) struct Flags {
    /// List the consumer groups
    #[arg(long, group = "action", conflicts_with_all = ["groups", "topics", "target", "members", "offsets"])]
    pub(super) list: bool,
    /// Show the offsets and the lag of groups
    #[arg(long, group = "action", requires = "selection", conflicts_with_all = ["topics", "target", "types"])]
    pub(super) describe: bool,
    /// Delete groups that have no members
    #[arg(long, group = "action", requires = "selection")]
    #[arg(conflicts_with_all = ["topics", "target", "view", "types", "dry_run"])]
    pub(super) delete: bool,
    /// Reset the offsets of groups that have no members; a dry run without --execute
    #[arg(long, group = "action", requires_all = ["selection", "target"], conflicts_with_all = ["view", "types"])]
    pub(super) reset_offsets: bool,
    /// Delete a group's offsets in the topics of --topic
    #[arg(long, group = "action", requires_all = ["groups", "topics"])]
    #[arg(conflicts_with_all = ["all_groups", "all_topics", "from_file", "target", "view", "types", "dry_run"])]
    pub(super) delete_offsets: bool,
    /// Select this group; can be repeated
    #[arg(long = "group", group = "selection", value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    pub(super) groups: Vec<String>,
    /// Select all consumer groups
    #[arg(long, group = "selection")]
    pub(super) all_groups: bool,
    /// Select this topic, or some of its partitions; can be repeated
    #[arg(long = "topic", value_name = "TOPIC[:0,1,...]", value_parser = topic_partitions)]
    pub(super) topics: Vec<(String, Vec<i32>)>,
    /// Select every partition in which the group has a committed offset
    #[arg(long, conflicts_with = "topics")]
    pub(super) all_topics: bool,
    /// Describe the offsets, which is the default
    #[arg(id = "offsets", long = "offsets", group = "view")]
    _offsets: bool,
    /// Describe the members
    #[arg(long, group = "view")]
    pub(super) members: bool,
    /// Describe the state; with --list, show the states, and only the groups in the given ones
    #[arg(long = "state", group = "view", value_name = "STATE,...")]
    pub(super) states: Option<Option<String>>,
    /// With --list, show the types, and only the groups of the given ones
    #[arg(long = "type", value_name = "TYPE,...")]
    pub(super) types: Option<Option<String>>,
    /// Describe assignments and epochs too
    #[arg(long)]
    pub(super) verbose: bool,
    /// Reset to the earliest offset
    #[arg(long, group = "target")]
    pub(super) to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long, group = "target")]
    pub(super) to_latest: bool,
    /// Keep the committed offsets, and use the latest offset where there is none
    #[arg(long, group = "target")]
    pub(super) to_current: bool,
    /// Reset to this offset, or to the nearest one that each partition has
    #[arg(long, group = "target", value_name = "OFFSET", allow_negative_numbers = true)]
    pub(super) to_offset: Option<i64>,
    /// Reset to the first record at or after this time, such as 2026-03-01T12:00:00.000
    #[arg(long, group = "target", value_name = "TIME", value_parser = tidelog_service::datetime::parse)]
    pub(super) to_datetime: Option<i64>,
    /// Reset to the first record that is at most this old, such as P1DT12H
    #[arg(long, group = "target", value_name = "DURATION", value_parser = duration_ms)]
    pub(super) by_duration: Option<i64>,
    /// Move the committed offsets forward by N, or back if N is negative
    #[arg(long, group = "target", value_name = "N", allow_negative_numbers = true)]
    pub(super) shift_by: Option<i64>,
    /// Reset to the offsets in a file that --export has printed
    #[arg(long, group = "target", value_name = "FILE", conflicts_with = "topics")]
    pub(super) from_file: Option<PathBuf>,
    /// Commit the new offsets
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) execute: bool,
    /// Only print the new offsets
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Print the new offsets as CSV
    #[arg(long)]
    pub(super) export: bool,
    /// Stop retrying after this many milliseconds [default: 60000]
    #[arg(long, value_name = "MS")]
    pub(super) timeout: Option<u32>,
    #[command(flatten)]
    pub(super) connection: ConnectionFlags,
}

/// No partitions stand for all.
fn topic_partitions(text: &str) -> Result<(String, Vec<i32>), String> {
    let Some((topic, list)) = text.split_once(':') else { return Ok((text.to_owned(), Vec::new())) };
    let partitions: Option<Vec<i32>> = list.split(',').map(|it| it.trim().parse().ok().filter(|it| *it >= 0)).collect();
    let partitions = partitions.ok_or("expected TOPIC or TOPIC:PARTITIONS, for example orders:0,1")?;
    Ok((topic.to_owned(), partitions))
}

fn duration_ms(text: &str) -> Result<i64, String> {
    let duration = text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let millis = duration.ok().and_then(|it| i64::try_from(it.as_millis()).ok()).filter(|millis| *millis >= 0);
    millis.ok_or_else(|| "expected a duration in days, hours, minutes and seconds, such as P1DT2H30M".to_owned())
}
