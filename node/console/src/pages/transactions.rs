//! The open transactions, which hold back `read_committed` consumers.

use maud::{Markup, html};
use tidelog_client::{TransactionDescription, TransactionFilter, TransactionListing, call};
use tidelog_html::escape;
use tidelog_service::availability::TRANSACTIONS_TOPIC;

use crate::context::Cx;
use crate::problem::Problem;
use crate::view::format::{duration, or_dash, partitions};
use crate::view::layout::View;
use crate::view::listing::{filter, filter_form, paginate};
use crate::view::widgets::{live, optional_warning, state, table};

pub(crate) async fn list(cx: &Cx) -> Result<View, Problem> {
    let (mut open, mut client) = (TransactionFilter::default(), cx.client().await?);
    open.states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).into();
    let results = client.on_each_broker(|broker| call::list_transactions(broker, open.clone())).await?;
    let missing = client.missing_coordinators(TRANSACTIONS_TOPIC, &results).await?;
    let mut all: Vec<_> = results.iter().flat_map(|(_, result)| result).flatten().collect();
    filter(&cx.query, &mut all, |listing| &listing.transactional_id);
    all.sort_by_key(|listing| &listing.transactional_id);
    all.dedup_by_key(|listing| &listing.transactional_id);
    let (shown, pager) = paginate(&cx.query, &all)?;
    let details = client.read_all(shown.iter().map(|it| call::describe_transaction(&it.transactional_id))).await;
    let rows = shown.iter().zip(&details).map(|(listing, result)| row(listing, result.as_ref().ok()));
    let columns = ["Transactional id", "State", "#Open for", "#Timeout", "Partitions", "#Producer id", "#Coordinator"];
    let empty = if missing.is_some() { "No open transactions could be listed." } else { "No open transactions found." };
    let table = table(&columns, html! { @for row in rows { (row) } }, empty);
    let body = html! {
        (filter_form(&cx.query, "Transactional id"))
        (live(html! { (optional_warning(missing.as_deref())) div.card { (table) (pager) } }))
        p.muted {
            "Consumers with " code { "read_committed" } " cannot read past an open transaction. To end one before its "
            "timeout, run " code { "tidelog txn abort ID" } "."
        }
    };
    Ok(View::new("Open transactions", body))
}

fn row(listing: &TransactionListing, details: Option<&TransactionDescription>) -> Markup {
    let now = jiff::Timestamp::now().as_millisecond();
    let age = details.and_then(|it| it.started).map(|started| now.saturating_sub(started.0).max(0));
    html! {
        tr {
            td.name { strong { (escape(&listing.transactional_id)) } }
            td { (state(details.map_or(&listing.state, |it| &it.state))) }
            td.number { (or_dash(age.map(duration))) }
            td.number { (or_dash(details.map(|it| duration(it.timeout.as_millis() as i64)))) }
            td.name { (or_dash(details.map(|it| partitions(&it.partitions)))) }
            td.number { (listing.producer_id.0) }
            td.number { (or_dash(details.map(|it| it.coordinator))) }
        }
    }
}
