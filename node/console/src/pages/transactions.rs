//! The open transactions, which hold back `read_committed` consumers.

use maud::{Html, html};
use tidelog_client::{TransactionDescription, TransactionFilter, TransactionListing, call};
use tidelog_html::escape;
use tidelog_service::availability::TRANSACTIONS_TOPIC;

use crate::context::Cx;
use crate::kafka::Client;
use crate::problem::Problem;
use crate::view::format::{duration, or_dash, partitions};
use crate::view::layout::View;
use crate::view::listing::{Listing, PAGE_ROWS, filter, filter_form, is_sorted_by};
use crate::view::widgets::{live, optional_warning, state};

const AGE: &str = "#Open for";
const TIMEOUT: &str = "#Timeout";
const PARTITIONS: &str = "Partitions";
const COORDINATOR: &str = "#Coordinator";

struct Row<'a> {
    listing: &'a TransactionListing,
    details: Option<TransactionDescription>,
}

impl Row<'_> {
    fn state(&self) -> &str {
        self.details.as_ref().map_or(&self.listing.state, |it| &it.state).as_str()
    }

    fn age(&self, now: i64) -> Option<i64> {
        Some(now.saturating_sub(self.details.as_ref()?.started?.0).max(0))
    }
}

async fn describe(client: &mut Client<'_>, rows: &mut [Row<'_>]) {
    for some in rows.chunks_mut(PAGE_ROWS) {
        let calls = some.iter().map(|it| call::describe_transaction(&it.listing.transactional_id));
        let results = client.read_all(calls).await;
        for (row, result) in some.iter_mut().zip(results) {
            row.details = result.ok();
        }
        // Each further round trip could wait for the same coordinator.
        if client.unreachable().is_some() {
            break;
        }
    }
}

pub(crate) async fn list(cx: &Cx) -> Result<View, Problem> {
    let (mut open, mut client) = (TransactionFilter::default(), cx.client().await?);
    open.states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).into();
    let results = client.on_each_broker(|broker| call::list_transactions(broker, open.clone())).await?;
    let missing = client.missing_coordinators(TRANSACTIONS_TOPIC, &results).await?;
    let mut all: Vec<_> = results.iter().flat_map(|(_, result)| result).flatten().collect();
    filter(&cx.query, &mut all, |listing| &listing.transactional_id);
    all.sort_by_key(|listing| &listing.transactional_id);
    all.dedup_by_key(|listing| &listing.transactional_id);
    let mut all: Vec<Row<'_>> = all.into_iter().map(|listing| Row { listing, details: None }).collect();
    let needs_all = is_sorted_by(&cx.query, &[AGE, TIMEOUT, PARTITIONS, COORDINATOR]);
    if needs_all {
        describe(&mut client, &mut all).await;
    }
    let now = jiff::Timestamp::now().as_millisecond();
    let mut table = Listing::new(&cx.query, all)
        .text("Transactional id", |it| &it.listing.transactional_id)
        .text("State", |it| it.state())
        .column(AGE, |it| it.age(now))
        .column(TIMEOUT, |it| it.details.as_ref().map(|it| it.timeout.as_millis()))
        .column(PARTITIONS, |it| it.details.as_ref().map(|it| partitions(&it.partitions)))
        .column("#Producer id", |it| it.listing.producer_id.0)
        .column(COORDINATOR, |it| it.details.as_ref().map(|it| it.coordinator))
        .page()?;
    if !needs_all {
        describe(&mut client, &mut table.rows).await;
    }
    let empty = if missing.is_some() { "No open transactions could be listed." } else { "No open transactions found." };
    let rows = table.render(empty, |it| row(it, now));
    let body = html! {
        (filter_form(&cx.query, "Transactional id"))
        (live(html! { (optional_warning(missing.as_deref())) div.card { (rows) } }))
        p.muted {
            "Consumers with " code { "read_committed" } " cannot read past an open transaction. To end one before its "
            "timeout, run " code { "tidelog txn abort ID" } "."
        }
    };
    Ok(View::new("Open transactions", body))
}

fn row(row: &Row<'_>, now: i64) -> Html {
    let listing = row.listing;
    let details = row.details.as_ref();
    html! {
        tr {
            td.name { strong { (escape(&listing.transactional_id)) } }
            td { (state(row.state())) }
            td.number { (or_dash(row.age(now).map(duration))) }
            td.number { (or_dash(details.map(|it| duration(it.timeout.as_millis() as i64)))) }
            td.name { (or_dash(details.map(|it| partitions(&it.partitions)))) }
            td.number { (listing.producer_id.0) }
            td.number { (or_dash(details.map(|it| it.coordinator))) }
        }
    }
}
