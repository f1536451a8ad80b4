//! Resets the offsets of a group in two steps. The preview has a field for each partition, and the second step commits
//! exactly the offsets in those fields. If the selection or the group's offsets have changed since the preview, the
//! second step shows a new one instead.

use std::ops::RangeInclusive;

use maud::{Html, html};
use tidelog_client::{GroupDescription, GroupOperation, GroupType, IsolationLevel, OffsetSpec, Operation, Topic, call};
use tidelog_protocol::id::Offset;
use tidelog_service::availability::Unavailable;
use tidelog_service::http::StatusCode;

use crate::context::Cx;
use crate::kafka::{ByPartition, Client, Watermarks};
use crate::params::{fingerprint, named};
use crate::problem::Problem;
use crate::records::search::partitions;
use crate::view::form::{hidden, input, nonce, select};
use crate::view::format::{count, list, or_dash};
use crate::view::layout::{Reply, View};
use crate::view::widgets::table;

const TARGETS: [(&str, &str); 5] =
    [("earliest", "Earliest"), ("latest", "Latest"), ("offset", "Offset"), ("time", "Time"), ("shift", "Shift by")];

/// The fields that a preview is computed from.
const SELECTION: [&str; 6] = ["topic", "partition", "to", "offset", "time", "shift"];

/// The offsets that a group may commit in each partition.
type Ranges = ByPartition<RangeInclusive<i64>>;

pub(crate) fn form(cx: &Cx) -> Result<View, Problem> {
    page(cx, html! { p.muted { "The preview changes nothing. You can edit each offset in it before you commit." } })
}

fn page(cx: &Cx, preview: Html) -> Result<View, Problem> {
    let body = html! {
        form.stack method="post" {
            (nonce(cx))
            div.toolbar {
                (input(&cx.form, "Topic", "topic", "All"))
                (input(&cx.form, "Partitions", "partition", "All"))
                (select(&cx.form, "Reset to", "to", &TARGETS))
                (input(&cx.form, "Offset", "offset", ""))
                (input(&cx.form, "Time (UTC)", "time", "2026-03-01 12:00"))
                (input(&cx.form, "Messages", "shift", "-100"))
                button formnovalidate { "Preview" }
            }
            (preview)
        }
    };
    Ok(View::new(&format!("Reset offsets of {}", cx.name()?), body))
}

pub(crate) async fn submit(cx: &Cx) -> Result<Reply, Problem> {
    let (name, mut client) = (cx.name()?, cx.client().await?);
    let GroupDescription { group_type, members, .. } = client.read(call::describe_any_group(name)).await?;
    if !members.is_empty() {
        let members = list(members.iter().map(|it| format!("{} ({})", it.client_id, it.host.trim_start_matches('/'))));
        let message =
            format!("Cannot reset offsets while the group has members. Stop these consumers first: {members}.");
        return Err(Problem::invalid(message));
    }
    let committed = client.progress(&[(name, group_type)]).await.remove(0)?.offsets;
    let basis = fingerprint((SELECTION.map(|field| cx.form.text(field)), &committed));
    let commits = cx.form.text("do") == "commit";
    if !commits || cx.form.text("basis") != basis {
        let (planned, ranges) = plan(cx, &mut client, &committed).await?;
        let view = page(cx, preview(name, &basis, &planned, &committed, &ranges))?;
        return Ok(if commits { view.with_problem(outdated()) } else { view }.into());
    }
    let planned = submitted(cx)?;
    let topics = client.locate(&planned).await?;
    let ranges = ranges(&mut client, &topics, &planned).await?;
    let outside = planned.iter().find(|(key, offset)| !ranges[*key].contains(offset));
    let problem = if let Some(((topic, partition), offset)) = outside {
        Problem::invalid(format!("Offset {offset} is outside the log of {topic}-{partition}. Nothing was changed."))
    } else {
        let positions = planned.iter().map(|((topic, index), to)| (topic.clone(), *index, Offset(*to))).collect();
        let operation = match group_type {
            GroupType::Share => {
                Operation::Groups(Box::new(GroupOperation::AlterShareOffsets(name.to_owned(), positions)))
            }
            _ => Operation::SetGroupPositions { group: name.to_owned(), positions },
        };
        match client.write(operation).await {
            Ok(_) => return Ok(Reply::done("saved", "/group", name)),
            Err(problem) => problem,
        }
    };
    Ok(page(cx, preview(name, &basis, &planned, &committed, &ranges))?.with_problem(problem).into())
}

fn outdated() -> Problem {
    let message = "The selection or the group's offsets have changed since the preview. Check this new one.";
    Problem::new(StatusCode::CONFLICT, "Nothing was committed", message)
}

/// Reads the fields of the preview, whose names are `new.PARTITION.TOPIC`.
fn submitted(cx: &Cx) -> Result<ByPartition<i64>, Problem> {
    let offsets = cx.form.with_prefix("new.").map(|(field, _)| {
        let key = field.split_once('.').and_then(|(index, topic)| Some((topic.to_owned(), index.parse().ok()?)));
        let key = key.ok_or_else(|| Problem::invalid("The form is damaged. Preview the reset again."))?;
        Ok((key, cx.form.required_number(&format!("new.{field}"))?))
    });
    offsets.collect()
}

/// Returns the range of every partition in `wanted`. A reset must not skip any.
async fn ranges<T>(client: &mut Client<'_>, topics: &[Topic], wanted: &ByPartition<T>) -> Result<Ranges, Problem> {
    if wanted.is_empty() {
        return Err(Problem::invalid("No partition is selected. Check the topic and the partitions."));
    }
    let Watermarks { starts, ends } = client.watermarks(topics).await;
    let offset = |offsets, key| found(client, topics, offsets, key);
    wanted.keys().map(|key| Ok((key.clone(), offset(&starts, key)?..=offset(&ends, key)?))).collect()
}

fn found(
    client: &Client<'_>,
    topics: &[Topic],
    offsets: &ByPartition<i64>,
    key: &(String, i32),
) -> Result<i64, Problem> {
    offsets.get(key).copied().ok_or_else(|| {
        let (topic, partition) = key;
        let reason = Unavailable::of(topics, key);
        let unreachable = client.unreachable().unwrap_or_default();
        Problem::unavailable(format!("Cannot read {topic}-{partition}: {reason}. Nothing was changed. {unreachable}"))
    })
}

async fn plan(
    cx: &Cx,
    client: &mut Client<'_>,
    committed: &ByPartition<i64>,
) -> Result<(ByPartition<i64>, Ranges), Problem> {
    let (form, selected) = (&cx.form, partitions(&cx.form)?);
    let mut planned = match form.text("topic").trim() {
        "" => committed.clone(),
        name => {
            client.topic(name, "").await?.partitions.iter().map(|it| ((name.to_owned(), it.partition), 0)).collect()
        }
    };
    planned.retain(|(_, partition), _| selected.contains(partition));
    let topics = client.locate(&planned).await?;
    let ranges = ranges(client, &topics, &planned).await?;
    let by_time = match form.text("to") {
        "time" => {
            let at = OffsetSpec::Timestamp(form.time("time")?);
            client.offsets_at(&topics, at, IsolationLevel::ReadUncommitted).await
        }
        _ => ByPartition::new(),
    };
    for (offset, (key, range)) in planned.values_mut().zip(&ranges) {
        let wanted = match form.text("to") {
            "earliest" => *range.start(),
            "latest" => *range.end(),
            "offset" => form.required_number("offset")?,
            "time" => found(client, &topics, &by_time, key)?,
            "shift" => {
                let missing = || Problem::invalid(format!("The group has no offset to shift in {}-{}.", key.0, key.1));
                committed.get(key).ok_or_else(missing)?.saturating_add(form.required_number("shift")?)
            }
            _ => return Err(form.invalid("to", "expected earliest, latest, offset, time or shift")),
        };
        *offset = wanted.min(*range.end()).max(*range.start());
    }
    Ok((planned, ranges))
}

fn preview(
    group: &str,
    basis: &str,
    planned: &ByPartition<i64>,
    committed: &ByPartition<i64>,
    ranges: &Ranges,
) -> Html {
    let rows = html! {
        @for ((key, offset), range) in planned.iter().zip(ranges.values()) {
            @let (topic, partition) = key;
            tr {
                td { (topic) "-" (partition) }
                td.number { (or_dash(committed.get(key))) }
                td.number {
                    input.number name={ "new." (partition) "." (topic) } value=(offset) required pattern="[0-9]+"
                        size="12" aria-label={ "New offset of " (topic) "-" (partition) };
                }
                td.nowrap.derived {
                    @match committed.get(key).map(|old| offset.saturating_sub(*old)) {
                        None => "first commit",
                        Some(0) => "no change",
                        Some(ahead) if ahead > 0 => span.badge.warn { "skips " (count(ahead)) },
                        Some(back) => span.badge.info { "reads " (count(back.unsigned_abs())) " again" },
                    }
                }
                td.number { (range.start()) " to " (range.end()) }
            }
        }
    };
    html! {
        div.card {
            (hidden("basis", basis))
            (table(&["Partition", "#Committed", "#New offset", "Effect", "#Log"], rows, ""))
            div.footer.sticky {
                span.muted { "This is a preview." }
                a.button href=(named("/group", group)) { "Cancel" }
                button.primary name="do" value="commit" { "Commit offsets" }
            }
        }
    }
}
