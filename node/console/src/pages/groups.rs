//! The list of groups of all types.

use maud::html;
use tidelog_client::{GroupListing, GroupType, call};
use tidelog_html::escape;
use tidelog_service::availability::OFFSETS_TOPIC;

use crate::activity::measure_groups;
use crate::context::Cx;
use crate::history::Subject;
use crate::problem::Problem;
use crate::view::chart::{latest, sparkline};
use crate::view::format::{count, or_dash};
use crate::view::layout::View;
use crate::view::listing::{filter, filter_form, paginate};
use crate::view::widgets::{link, live, optional_warning, state, table};

pub(crate) async fn list(cx: &Cx) -> Result<View, Problem> {
    let (history, mut client) = (&cx.session.history, cx.client().await?);
    let results = client.on_each_broker(call::list_all_groups).await?;
    let missing = client.missing_coordinators(OFFSETS_TOPIC, &results).await?;
    let mut all = Vec::new();
    for (broker, result) in &results {
        let Ok(groups) = result else { continue };
        all.extend(groups.iter().map(|group| (group.id.as_str(), group, broker)));
    }
    filter(&cx.query, &mut all, |group| group.0);
    all.sort();
    // Two brokers can list a group while its coordinator moves.
    all.dedup_by_key(|group| group.0);
    let (shown, pager) = paginate(&cx.query, &all)?;
    let samples = measure_groups(
        &mut client,
        &shown.iter().map(|(name, group, _)| (*name, group.group_type)).collect::<Vec<_>>(),
    )
    .await?;
    let rows = shown.iter().zip(samples).map(|(&(name, group, coordinator), sample)| {
        let subject = Subject::Group(name.to_owned(), group.group_type);
        history.view(&subject, sample);
        let rates = history.rates(&subject);
        // A group without committed offsets has no known lag.
        let lag = sample.filter(|it| it.partitions > 0).map(|it| count(it.lag));
        html! {
            tr {
                td {
                    (link("/group", name))
                    @if let Some(badge) = badge(group) { " " span.badge { (escape(badge)) } }
                }
                td { (state(&group.state)) }
                (sparkline("Lag", &history.lags(&subject), &or_dash(lag)))
                (sparkline("Messages per second", &rates, &latest(&rates)))
                td.number { (or_dash(sample.map(|it| count(it.partitions)))) }
                td.number { (coordinator) }
            }
        }
    });
    let columns = ["Group", "State", "#Lag", "#Messages/s", "#Partitions", "#Coordinator"];
    let empty = if missing.is_some() { "No consumer groups could be listed." } else { "No consumer groups found." };
    let table = table(&columns, html! { @for row in rows { (row) } }, empty);
    let list =
        live(html! { (optional_warning(missing.or(client.unreachable()).as_deref())) div.card { (table) (pager) } });
    Ok(View::new("Consumer groups", html! { (filter_form(&cx.query, "Group id")) (list) }))
}

/// Names what sets a group apart from a classic consumer group.
fn badge(group: &GroupListing) -> Option<&str> {
    match (group.group_type, group.protocol_type.as_str()) {
        (GroupType::Classic, "" | "consumer") => None,
        (GroupType::Consumer, _) => Some("consumer protocol"),
        (_, protocol_type) => Some(protocol_type),
    }
}
