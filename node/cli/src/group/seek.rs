//! `tidelog group seek`: resets a group's offsets with the flags of rpk, and without a dry run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use tidelog_service::client::Driver;
use tidelog_service::text_file;

use super::progress::committed_offsets;
use super::reset::{ResetArgs, plan_reset_to, print_plan};
use crate::client::ClientArgs;
use crate::client::lookup::TopicPartition;
use crate::error::CommandError;
use crate::values;

/// Set the offsets of a group that has no active members, without a dry run
#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("target").required(true))]
pub(crate) struct SeekArgs {
    /// Name of the group
    #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Seek to `start`, `end`, a date, a duration before now such as 2h, or a Unix time
    #[arg(long, group = "target", value_name = "POSITION", value_parser = position)]
    to: Option<Position>,
    /// Copy the committed offsets of this group
    #[arg(long, group = "target", value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    to_group: Option<String>,
    /// Read the offsets from this file, whose lines are TOPIC PARTITION OFFSET
    #[arg(long, group = "target", value_name = "FILE")]
    to_file: Option<PathBuf>,
    /// Change only the offsets in these topics [default: all topics that have offsets]
    #[arg(short, long, alias = "topic", value_name = "TOPIC,...", value_delimiter = ',')]
    topics: Vec<String>,
    /// Let --to set offsets in topics in which the group has none
    #[arg(long)]
    allow_new_topics: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Position {
    Start,
    End,
    Time(i64),
}

fn position(text: &str) -> Result<Position, &'static str> {
    match text {
        "start" | "beginning" | "earliest" => Ok(Position::Start),
        "end" | "latest" => Ok(Position::End),
        _ => values::time(text).ok().map(Position::Time).ok_or(
            "expected start, end, a date, a duration such as 2h, or a Unix time of 10, 13, 16 or 19 digits; for an \
             offset, run `tidelog group reset-offsets --to-offset N`",
        ),
    }
}

pub(crate) fn seek(args: &SeekArgs) -> Result<(), CommandError> {
    let from_file = args.to_file.as_deref().map(read_offsets).transpose()?;
    args.client.run_on_brokers(args.client.config(), async |mut driver| {
        let offsets = match &args.to_group {
            Some(group) => Some(committed_offsets(&mut driver, group).await?),
            None => from_file,
        };
        commit(&mut driver, args, offsets).await
    })
}

async fn commit(
    driver: &mut Driver,
    args: &SeekArgs,
    mut offsets: Option<BTreeMap<TopicPartition, i64>>,
) -> Result<(), CommandError> {
    let name = &args.name;
    let mut topics: BTreeSet<String> = args.topics.iter().cloned().collect();
    if let Some(offsets) = &mut offsets {
        offsets.retain(|(topic, _), _| topics.is_empty() || topics.contains(topic));
        topics = offsets.keys().map(|(topic, _)| topic.clone()).collect();
        if topics.is_empty() {
            let source = args.to_group.as_ref().map_or_else(|| "the file".to_owned(), |group| format!("group {group}"));
            return Err(format!("{source} has no offsets to copy: check its name and --topics").into());
        }
    }
    let reset = ResetArgs {
        name: name.clone(),
        group_flag: None,
        topics: topics.iter().map(|topic| (topic.clone(), None)).collect(),
        to_earliest: args.to == Some(Position::Start),
        to_latest: args.to == Some(Position::End),
        to_offset: None,
        to_datetime: if let Some(Position::Time(time)) = args.to { Some(time) } else { None },
        shift_by: None,
        share: false,
        execute: true,
        client: args.client.clone(),
    };
    let plan = plan_reset_to(driver, &reset, offsets.as_ref()).await?;
    if args.to.is_some() && !args.allow_new_topics {
        for (topic, ..) in plan.offsets.iter().filter(|(_, _, committed, _)| committed.is_some()) {
            topics.remove(topic);
        }
        if let Some(topic) = topics.first() {
            return Err(format!("group {name} has no offsets in topic {topic}: pass --allow-new-topics").into());
        }
    }
    plan.commit(driver, name).await?;
    print_plan(&reset, &plan.offsets)
}

/// Reads a file whose lines are `TOPIC PARTITION OFFSET`.
pub(crate) fn read_offsets(file: &Path) -> Result<BTreeMap<TopicPartition, i64>, CommandError> {
    let text = text_file::read(file).map_err(|error| error.to_string())?;
    let parse = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [topic, index, offset] => {
            Some(((topic.to_owned(), index.parse().ok()?), offset.parse().ok().filter(|it| *it >= 0)?))
        }
        _ => None,
    };
    let invalid = |number| format!("line {number} of {} must be TOPIC PARTITION OFFSET", file.display()).into();
    tidelog_text::content_lines(&text).map(|(line, number)| parse(line).ok_or_else(|| invalid(number))).collect()
}
