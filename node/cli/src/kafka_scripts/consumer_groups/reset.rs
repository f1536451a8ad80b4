//! `kafka-consumer-groups.sh --reset-offsets`, which plans and commits with the code of `tidelog group reset-offsets`.

use std::collections::BTreeMap;
use std::path::Path;

use super::flags::Flags;
use super::lookup::{find_group, named_partitions, print_error};
use crate::client::lookup::TopicPartition;
use crate::error::CommandError;
use crate::group::{ResetArgs, ResetPlan, committed_offsets, plan_reset};
use crate::kafka_scripts::print;
use crate::kafka_scripts::script::tidelog_args;
use tidelog_service::client::Driver;
use tidelog_service::text_file;

/// A line of the file of `--from-file`.
struct Exported {
    /// The export of a single group does not name it.
    group: Option<String>,
    partition: TopicPartition,
    offset: i64,
}

pub(super) async fn run(driver: &mut Driver, groups: &[String], flags: &Flags) -> Result<(), CommandError> {
    if !flags.execute && !flags.dry_run {
        print::notice(
            "WARN: This is a dry run. Add --execute to commit the offsets, or --dry-run to hide this warning.",
        );
    }
    let is_single = flags.groups.len() == 1;
    let exported = flags.from_file.as_deref().map(|file| read_export(file, is_single)).transpose()?;
    // Plan every group first, so that a mistake changes none.
    let mut plans: Vec<(&String, ResetPlan)> = Vec::new();
    for group in groups {
        match find_group(driver, group).await? {
            Some(found) if !found.members.is_empty() => print_error(&format!(
                "Assignments can only be reset if the group '{group}' is inactive, but the current state is {}.",
                found.state
            ))?,
            _ => match plan(driver, group, flags, exported.as_deref()).await? {
                Some(plan) => plans.push((group, plan)),
                None if exported.is_some() && !flags.all_groups => {
                    return Err(format!("the file has no line for group {group}, so no offset was changed").into());
                }
                None => {}
            },
        }
    }
    let mut rows = Vec::new();
    for (group, plan) in plans {
        if flags.execute {
            plan.commit(driver, group).await?;
        }
        for (topic, partition, _, offset) in plan.offsets {
            rows.push(vec![group.clone(), topic, partition.to_string(), offset.to_string()]);
        }
    }
    if flags.export {
        for row in rows {
            let group = if is_single { String::new() } else { format!("{},", quote(&row[0])) };
            print::line(&format!("{group}{}", row[1..].join(",")))?;
        }
        return print::line("");
    }
    print::line("")?;
    print::table(&[("GROUP", 15), ("TOPIC", 15), ("PARTITION", 10), ("NEW-OFFSET", 0)], &rows)
}

/// Returns `None` if the flags select no partition of the group.
async fn plan(
    driver: &mut Driver,
    group: &str,
    flags: &Flags,
    exported: Option<&[Exported]>,
) -> Result<Option<ResetPlan>, CommandError> {
    // The partitions for each flag of `tidelog group reset-offsets`.
    let mut targets: BTreeMap<String, Vec<TopicPartition>> = BTreeMap::new();
    if let Some(lines) = exported {
        let own = lines.iter().filter(|line| line.group.as_deref().is_none_or(|name| name == group));
        let offsets: BTreeMap<&TopicPartition, i64> = own.map(|line| (&line.partition, line.offset)).collect();
        for (partition, offset) in offsets {
            targets.entry(format!("--to-offset={}", offset.max(0))).or_default().push(partition.clone());
        }
    } else if flags.all_topics {
        targets.insert(target(flags), committed_offsets(driver, group).await?.into_keys().collect());
    } else {
        targets.insert(target(flags), named_partitions(driver, &flags.topics).await?);
    }
    let mut whole: Option<ResetPlan> = None;
    for (target, partitions) in targets.into_iter().filter(|(_, partitions)| !partitions.is_empty()) {
        let mut words: Vec<String> =
            partitions.iter().map(|(topic, index)| format!("--topic={topic}:{index}")).collect();
        words.extend([target, "--".to_owned(), group.to_owned()]);
        let part = plan_reset(driver, &tidelog_args::<ResetArgs>(words)?).await?;
        match &mut whole {
            Some(whole) => whole.offsets.extend(part.offsets),
            None => whole = Some(part),
        }
    }
    if let Some(whole) = &mut whole {
        whole.offsets.sort_unstable();
        if flags.to_current {
            whole.offsets.iter_mut().for_each(|(_, _, committed, new)| *new = committed.unwrap_or(*new));
        }
    }
    Ok(whole)
}

fn target(flags: &Flags) -> String {
    let since = |millis: i64| jiff::Timestamp::now().as_millisecond().saturating_sub(millis).max(0);
    if let Some(offset) = flags.to_offset {
        format!("--to-offset={}", offset.max(0))
    } else if let Some(millis) = flags.to_datetime.or(flags.by_duration.map(since)) {
        format!("--to-datetime={}", jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX))
    } else if let Some(shift) = flags.shift_by {
        format!("--shift-by={shift}")
    } else if flags.to_latest || flags.to_current {
        "--to-latest".to_owned()
    } else {
        assert!(flags.to_earliest, "clap requires a target");
        "--to-earliest".to_owned()
    }
}

fn quote(field: &str) -> String {
    if field.contains([',', '"']) { format!("\"{}\"", field.replace('"', "\"\"")) } else { field.to_owned() }
}

fn unquote(field: &str) -> String {
    let field = field.trim();
    let inner = field.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.map_or_else(|| field.to_owned(), |inner| inner.replace("\"\"", "\""))
}

fn read_export(file: &Path, is_single: bool) -> Result<Vec<Exported>, String> {
    let text = text_file::read(file).map_err(|error| error.to_string())?;
    let columns = if is_single { "TOPIC,PARTITION,OFFSET" } else { "GROUP,TOPIC,PARTITION,OFFSET" };
    let mut exported = Vec::new();
    for (line, number) in tidelog_text::lines(&text).zip(1_u64..).filter(|(line, _)| !line.trim().is_empty()) {
        let parsed = parse_line(line).filter(|it| is_single || it.group.is_some());
        exported.push(parsed.ok_or_else(|| format!("line {number} of {} must be {columns}", file.display()))?);
    }
    if exported.is_empty() {
        return Err(format!("{} has no offsets: each line must be {columns}", file.display()));
    }
    Ok(exported)
}

/// Splits from the right, because only a group's name can contain commas.
fn parse_line(line: &str) -> Option<Exported> {
    let mut fields = line.rsplitn(4, ',').map(unquote);
    let offset = fields.next()?.parse().ok()?;
    let index = fields.next()?.parse().ok()?;
    let topic = fields.next()?;
    Some(Exported { group: fields.next(), partition: (topic, index), offset })
}
