//! The groups that read a topic, and their lag in it.
//!
//! No API lists the groups of a topic, so the page reads the offsets of every group. It also describes the groups that
//! have members, because a consumer need not have committed anything.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::slice::from_ref;

use maud::{Html, html};
use tidelog_client::{GroupListing, GroupMember, call};

use super::groups::{find, group_link};
use crate::activity::{Budget, ends_measurement, read_progress};
use crate::context::Cx;
use crate::kafka::{Client, GroupProgress, Watermarks};
use crate::problem::Problem;
use crate::view::format::{count, or_dash};
use crate::view::layout::View;
use crate::view::listing::{Listing, filter_form};
use crate::view::widgets::{live, optional_warning, state, warning};

/// What one group does with the topic.
struct Reader<'a> {
    group: &'a GroupListing,
    /// The sum over the partitions whose lag is known.
    lag: Option<i64>,
    /// Whether the group reads further partitions, whose lag is not known.
    is_lag_partial: bool,
    /// The number of partitions that have an offset or are assigned.
    partitions: usize,
    /// The number of members that are assigned a partition.
    consumers: Option<usize>,
}

impl<'a> Reader<'a> {
    /// Returns `None` if the group does not read the topic.
    fn new(
        topic: &str,
        group: &'a GroupListing,
        progress: &GroupProgress,
        members: Option<&[GroupMember]>,
        logs: &Watermarks,
    ) -> Option<Self> {
        let assigned = members.unwrap_or_default().iter().flat_map(|member| &member.partitions);
        let partitions: BTreeSet<&(String, i32)> =
            progress.partitions().chain(assigned).filter(|key| key.0 == topic).collect();
        if partitions.is_empty() {
            return None;
        }
        let lags: Vec<i64> = partitions.iter().filter_map(|key| progress.lag(key, logs)).collect();
        let reads = |member: &&GroupMember| member.partitions.iter().any(|key| key.0 == topic);
        Some(Self {
            group,
            lag: lags.iter().copied().reduce(i64::saturating_add),
            is_lag_partial: !lags.is_empty() && lags.len() < partitions.len(),
            partitions: partitions.len(),
            consumers: members.map(|members| members.iter().filter(reads).count()),
        })
    }
}

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let name = cx.name()?;
    let mut client = cx.client().await?;
    let topic = client.topic(name, "").await?;
    let (groups, missing) = find(cx, &mut client).await?;
    let ids: Vec<_> = groups.iter().map(|(group, _)| (group.id.as_str(), group.group_type)).collect();
    let progress = read_progress(&mut client, &ids, Budget::ALL).await;
    let members = read_members(&mut client, &groups).await;
    let logs = client.watermarks(from_ref(&topic)).await;
    let mut readers: Vec<Reader<'_>> = Vec::new();
    let mut unread: usize = 0;
    let no_progress = GroupProgress::default();
    for (((group, _), progress), members) in groups.iter().zip(&progress).zip(&members) {
        let reader = Reader::new(name, group, progress.as_ref().unwrap_or(&no_progress), members.as_deref(), &logs);
        if reader.is_none() && (progress.is_none() || members.is_none()) {
            unread += 1;
        }
        readers.extend(reader);
    }
    readers.sort_by_key(|it| Reverse(it.lag));
    let table = Listing::new(&cx.query, readers)
        .text("Group", |it| &it.group.id)
        .text("State", |it| &it.group.state)
        .column("#Lag", |it| it.lag)
        .column("#Partitions", |it| it.partitions)
        .column("#Consumers", |it| it.consumers)
        .page()?;
    let rows = table.render("No group that reads this topic was found.", |it| row(it, topic.partitions.len()));
    let problem = missing.or(client.unreachable());
    let list = html! {
        (optional_warning(problem.as_deref()))
        @if unread > 0 {
            (warning(&format!("The list may be incomplete: {} of the groups could not be read.", count(unread))))
        }
        div.card { (rows) }
    };
    let body = html! {
        (filter_form(&cx.query, "Group id"))
        (live(list))
        p.muted { "A group is listed if it has an offset in this topic, or a member with one of its partitions." }
    };
    Ok(View::of_topic(name, body))
}

/// Returns the members of each group, or `None` if it cannot be described.
async fn read_members(client: &mut Client<'_>, groups: &[(GroupListing, i32)]) -> Vec<Option<Vec<GroupMember>>> {
    let has_consumers = |it: &GroupListing| it.state != "Empty" && matches!(&*it.protocol_type, "consumer" | "share");
    let mut members: Vec<Option<Vec<GroupMember>>> =
        groups.iter().map(|(group, _)| (!has_consumers(group)).then(Vec::new)).collect();
    let active: Vec<usize> = (0..groups.len()).filter(|at| members[*at].is_none()).collect();
    for some in active.chunks(Budget::ALL.groups_per_round_trip) {
        let results = client.read_all(some.iter().map(|at| call::describe_any_group(&groups[*at].0.id))).await;
        let has_failed = results.iter().any(|result| result.as_ref().is_err_and(ends_measurement));
        for (at, result) in some.iter().zip(results) {
            members[*at] = result.ok().map(|description| description.members);
        }
        if has_failed {
            break;
        }
    }
    members
}

fn row(reader: &Reader<'_>, partitions: usize) -> Html {
    html! {
        tr {
            td { (group_link(reader.group)) }
            td { (state(&reader.group.state)) }
            td.number { @if reader.is_lag_partial { "at least " } (or_dash(reader.lag.map(count))) }
            td.number { (count(reader.partitions)) " of " (count(partitions)) }
            td.number { (or_dash(reader.consumers.map(count))) }
        }
    }
}
