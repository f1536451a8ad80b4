//! The list of groups of all types.

use maud::{Html, html};
use tidelog_client::{GroupListing, GroupType, call};
use tidelog_html::escape;
use tidelog_service::availability::OFFSETS_TOPIC;

use crate::activity::{Budget, measure_groups};
use crate::context::Cx;
use crate::history::{Sample, Subject};
use crate::kafka::Client;
use crate::problem::Problem;
use crate::view::chart::{awaiting_rates, latest, sparkline};
use crate::view::format::{count, decimal, or_dash};
use crate::view::layout::View;
use crate::view::listing::{Listing, filter, filter_form, is_sorted_by};
use crate::view::widgets::{link, live, optional_warning, state, warning};

const LAG: &str = "#Lag";
const RATE: &str = "#Messages/s";
const PARTITIONS: &str = "#Partitions";

struct Row {
    group: GroupListing,
    coordinator: i32,
    sample: Option<Sample>,
    /// `None` unless the list is sorted by rate.
    rate: Option<f64>,
}

impl Row {
    fn subject(&self) -> Subject {
        Subject::Group(self.group.id.clone(), self.group.group_type)
    }

    /// A group without committed offsets has no known lag.
    fn lag(&self) -> Option<i64> {
        self.sample.filter(|it| it.partitions > 0).map(|it| it.lag)
    }
}

/// Returns the groups that match the filter, by id and with their coordinators, and why some may be missing.
pub(super) async fn find(
    cx: &Cx,
    client: &mut Client<'_>,
) -> Result<(Vec<(GroupListing, i32)>, Option<String>), Problem> {
    let results = client.on_each_broker(call::list_all_groups).await?;
    let missing = client.missing_coordinators(OFFSETS_TOPIC, &results).await?;
    let mut all: Vec<(GroupListing, i32)> = Vec::new();
    for (broker, result) in results {
        all.extend(result.unwrap_or_default().into_iter().map(|group| (group, broker)));
    }
    filter(&cx.query, &mut all, |it| &it.0.id);
    all.sort();
    // Two brokers can list a group while its coordinator moves.
    all.dedup_by(|next, first| next.0.id == first.0.id);
    Ok((all, missing))
}

async fn measure(cx: &Cx, client: &mut Client<'_>, rows: &mut [Row], budget: Budget) -> Result<(), Problem> {
    let groups: Vec<_> = rows.iter().map(|row| (row.group.id.as_str(), row.group.group_type)).collect();
    let samples = measure_groups(client, &groups, budget).await?;
    let needs_rates = is_sorted_by(&cx.query, &[RATE]);
    for (row, sample) in rows.iter_mut().zip(samples) {
        row.sample = sample;
        if needs_rates {
            row.rate = cx.session.list_rates.update(row.subject(), sample);
        }
    }
    Ok(())
}

pub(crate) async fn list(cx: &Cx) -> Result<View, Problem> {
    let mut client = cx.client().await?;
    let (groups, missing) = find(cx, &mut client).await?;
    let mut all: Vec<Row> =
        groups.into_iter().map(|(group, coordinator)| Row { group, coordinator, sample: None, rate: None }).collect();
    let needs_all = is_sorted_by(&cx.query, &[LAG, RATE, PARTITIONS]);
    let mut notices = Html::default();
    if needs_all {
        measure(cx, &mut client, &mut all, Budget::ALL).await?;
        notices = sorting_notices(cx, &all);
    }
    let mut table = Listing::new(&cx.query, all)
        .text("Group", |it| &it.group.id)
        .text("State", |it| &it.group.state)
        .column(LAG, Row::lag)
        .column(RATE, |it| it.rate)
        .column(PARTITIONS, |it| it.sample.map(|sample| sample.partitions))
        .column("#Coordinator", |it| it.coordinator)
        .page()?;
    if !needs_all {
        measure(cx, &mut client, &mut table.rows, Budget::PAGE).await?;
    }
    let empty = if missing.is_some() { "No consumer groups could be listed." } else { "No consumer groups found." };
    let rows = table.render(empty, |it| row(cx, it));
    let problem = missing.or(client.unreachable());
    let list = live(html! { (optional_warning(problem.as_deref())) (notices) div.card { (rows) } });
    Ok(View::new("Consumer groups", html! { (filter_form(&cx.query, "Group id")) (list) }))
}

/// Says which groups lack the value that the list is sorted by.
fn sorting_notices(cx: &Cx, all: &[Row]) -> Html {
    let unknown = all.iter().filter(|it| it.sample.is_none()).count();
    let lacks_rates = is_sorted_by(&cx.query, &[RATE]) && unknown < all.len() && all.iter().all(|it| it.rate.is_none());
    html! {
        @if unknown > 0 {
            (warning(&format!("The offsets of {} of the groups could not be read, so they come last.", count(unknown))))
        }
        @if lacks_rates { (awaiting_rates()) }
    }
}

fn row(cx: &Cx, row: &Row) -> Html {
    let history = &cx.session.history;
    let subject = row.subject();
    history.view(&subject, row.sample);
    let rates = history.rates(&subject);
    let rate = if is_sorted_by(&cx.query, &[RATE]) { or_dash(row.rate.map(decimal)) } else { latest(&rates) };
    html! {
        tr {
            td { (group_link(&row.group)) }
            td { (state(&row.group.state)) }
            (sparkline("Lag", &history.lags(&subject), &or_dash(row.lag().map(count))))
            (sparkline("Messages per second", &rates, &rate))
            td.number { (or_dash(row.sample.map(|it| count(it.partitions)))) }
            td.number { (row.coordinator) }
        }
    }
}

pub(super) fn group_link(group: &GroupListing) -> Html {
    html! { (link("/group", &group.id)) @if let Some(badge) = badge(group) { " " span.badge { (escape(badge)) } } }
}

/// Names what sets a group apart from a classic consumer group.
fn badge(group: &GroupListing) -> Option<&str> {
    match (group.group_type, group.protocol_type.as_str()) {
        (GroupType::Classic, "" | "consumer") => None,
        (GroupType::Consumer, _) => Some("consumer protocol"),
        (_, protocol_type) => Some(protocol_type),
    }
}
