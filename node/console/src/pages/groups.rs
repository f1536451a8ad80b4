//! The list of consumer groups.

use maud::html;
use tidelog_client::call;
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
    let results = client.on_each_broker(call::list_groups).await?;
    let missing = client.missing_coordinators(OFFSETS_TOPIC, &results).await?;
    let mut all = Vec::new();
    for (broker, result) in &results {
        let Ok(groups) = result else { continue };
        all.extend(groups.iter().map(|(name, kind, state)| (name.as_str(), kind, state, broker)));
    }
    filter(&cx.query, &mut all, |group| group.0);
    all.sort();
    // Two brokers can list a group while its coordinator moves.
    all.dedup_by_key(|group| group.0);
    let (shown, pager) = paginate(&cx.query, &all)?;
    let samples = measure_groups(&mut client, &shown.iter().map(|group| group.0).collect::<Vec<_>>()).await?;
    let rows = shown.iter().zip(samples).map(|(&(name, kind, group_state, coordinator), sample)| {
        let subject = Subject::Group(name.to_owned());
        history.view(&subject, sample);
        let rates = history.rates(&subject);
        // A group without committed offsets has no known lag.
        let lag = sample.filter(|it| it.partitions > 0).map(|it| count(it.lag));
        html! {
            tr {
                td {
                    (link("/group", name))
                    @if !matches!(kind.as_str(), "" | "consumer") { " " span.badge { (escape(kind)) } }
                }
                td { (state(group_state)) }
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
