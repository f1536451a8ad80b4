//! The messages of a topic: paging, search and live tail.
//!
//! The link `#next` leads to the following page, or for a tail to the messages that arrive after this one. The script
//! follows it and merges the rows.

use std::ops::Range;

use maud::{Html, html};
use tidelog_client::scan::PARTITIONS_MAX;
use tidelog_client::{Consumed, IsolationLevel, OffsetSpec};
use tidelog_service::http::StatusCode;

use super::message::{decode, preview, record_url};
use crate::context::Cx;
use crate::params::Params;
use crate::problem::Problem;
use crate::records::decode::FORMATS;
use crate::records::filter::MODES;
use crate::records::search::{STARTS, Search, UNCOMMITTED, partitions};
use crate::records::window::Decoder;
use crate::schemas::Decoding;
use crate::view::form::{checkbox, hidden, input, select};
use crate::view::format::{bytes, count, list, or_dash, time};
use crate::view::layout::View;
use crate::view::listing::PAGE_ROWS;
use crate::view::widgets::{table_head, warning};

/// The most rows that one poll of a tail returns, and that the page keeps.
const TAIL_ROWS: usize = 500;
const PREVIEW_BYTES: usize = 200;

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let (name, toolbar) = (cx.name()?, toolbar(&cx.query));
    match results(cx).await {
        Ok(results) => Ok(View::of_topic(name, html! { (toolbar) (results) })),
        Err(problem) if problem.status == StatusCode::NOT_FOUND => Err(problem),
        Err(problem) => Ok(View::of_topic(name, toolbar).with_problem(problem)),
    }
}

fn toolbar(query: &Params) -> Html {
    html! {
        form #search .toolbar role="search" {
            (hidden("name", query.text("name")))
            @if !query.has("live") {
                (select(query, "Start from", "from", &STARTS))
                (input(query, "Offset", "offset", ""))
                (input(query, "Time (UTC)", "time", "2026-03-01 12:00"))
            }
            (input(query, "Partitions", "partition", "All"))
            (select(query, "Decode as", "format", &FORMATS))
            (select(query, "Match", "match", &MODES))
            (input(query, "Search", "q", "Text, regex or path = value"))
            (checkbox(query, "Read uncommitted", UNCOMMITTED))
            button.primary name=[query.has("live").then_some("live")] value="1" { "Apply" }
        }
    }
}

/// Returns the URL of the same search from its start, in other partitions.
fn restart(query: &Params, partitions: &str) -> String {
    query.url("/topic", &[("cursor", ""), ("after", ""), ("scanned", ""), ("skipped", ""), ("partition", partitions)])
}

/// Returns those of the first selected partitions in which an open transaction hides the newest messages.
async fn held_back(cx: &Cx, selected: Range<i32>) -> Result<Vec<i32>, Problem> {
    let mut client = cx.client().await?;
    let read = selected.start..selected.end.min(selected.start.saturating_add(PARTITIONS_MAX));
    let mut topics = [client.topic(cx.name()?, "").await?];
    topics[0].partitions.retain(|it| read.contains(&it.partition));
    // The ends come first, so that a message that arrives in between does not count.
    let ends = client.watermarks(&topics).await.ends;
    let stable = client.offsets_at(&topics, OffsetSpec::Latest, IsolationLevel::ReadCommitted).await;
    let behind = stable.iter().filter(|(key, offset)| ends.get(*key).is_some_and(|end| *offset < end));
    Ok(behind.map(|(key, _)| key.1).collect())
}

async fn results(cx: &Cx) -> Result<Html, Problem> {
    let (query, is_live, selected) = (&cx.query, cx.query.has("live"), partitions(&cx.query)?);
    let mut search = Search::new(query, selected.clone(), Decoder::of(cx))?;
    let records = search.next(&mut cx.client().await?, if query.has("after") { TAIL_ROWS } else { PAGE_ROWS }).await?;
    let (rows, outage) = rows(cx, &records).await;
    let total = search.require_partition(query, selected.start)?;
    let has_failed = search.scan.failures().next().is_some();
    let is_partial = has_failed || selected.end.min(total) - selected.start > PARTITIONS_MAX;
    let is_continued = query.has("cursor") || query.has("after");
    let mut hidden_in = Vec::new();
    if !has_failed && !is_continued && !query.has(UNCOMMITTED) {
        hidden_in = held_back(cx, selected.clone()).await?;
    }
    let (progress, next) =
        if is_live { tail_progress(query, &search)? } else { page_progress(query, &search, is_partial)? };
    let empty = match (is_live, search.is_complete) {
        (true, _) => "Waiting for messages.",
        (false, true) if is_partial => "No messages found in the partitions that were read.",
        (false, true) => "No messages found.",
        (false, false) => "No match so far.",
    };
    Ok(html! {
        (partition_limit(query, selected.start..selected.end.min(total), total))
        @if !hidden_in.is_empty() {
            p.muted {
                "An " a href="/transactions" { "open transaction" } " holds back the newest messages of partition"
                @if hidden_in.len() > 1 { "s" } " " (list(&hidden_in)) "."
            }
        }
        div #unreadable {
            @for it in search.require_all_partitions().err().iter().chain(&outage) { (warning(&it.message)) }
        }
        div #messages .card data-tail[is_live] data-rows=(if is_live { TAIL_ROWS } else { PAGE_ROWS }) {
            div.bar {
                @if is_live { span #tailing .badge.state.ok hidden { "Live" } }
                span #progress .muted { (progress) }
                button #stop type="button" hidden { @if is_live { "Pause" } @else { "Stop search" } }
                // These submit the toolbar, so they use a search that has been typed but not applied.
                button #tail form="search" name=[(!is_live).then_some("live")] value="1" {
                    @if is_live { "End tail" } @else { "Live tail" }
                }
                button form="search" formaction="/topic/export" { "Export" }
            }
            table.messages {
                (table_head(&["#Offset", "#Partition", "Time (UTC)", "Key", "Value", "#Size"]))
                tbody #rows { (rows) }
            }
            p #empty .empty { (empty) }
            div #more .footer {
                @if let Some(url) = next {
                    a #next .button href=(url) { @if is_live { "Newer messages" } @else { "Next page" } }
                }
            }
        }
    })
}

/// Returns how far the scan has come, and the URL at which it continues.
fn page_progress(query: &Params, search: &Search, is_partial: bool) -> Result<(String, Option<String>), Problem> {
    let scanned = search.scanned.saturating_add(query.number("scanned")?.unwrap_or(0));
    let verb = if query.has("q") { "searched" } else { "read" };
    let mut done = format!("{} message{} {verb}", count(scanned), if scanned == 1 { "" } else { "s" });
    let skipped = search.without_fields.saturating_add(query.number("skipped")?.unwrap_or(0));
    if skipped > 0 {
        done = format!("{done} ({} not JSON, so without fields)", count(skipped));
    }
    if search.is_complete {
        let scope = if is_partial { " in the partitions that were read" } else { "" };
        return Ok((format!("{done}, none left{scope}"), None));
    }
    let [cursor, scanned, skipped] = [search.scan.cursor().to_string(), scanned.to_string(), skipped.to_string()];
    let next = query.url("/topic", &[("cursor", &cursor), ("scanned", &scanned), ("skipped", &skipped)]);
    Ok((format!("{done}, {} offsets left", count(search.scan.remaining())), Some(next)))
}

fn tail_progress(query: &Params, search: &Search) -> Result<(String, Option<String>), Problem> {
    let skipped = if query.has("after") { search.scan.remaining() } else { 0 };
    let skipped = skipped.saturating_add(query.number("skipped")?.unwrap_or(0));
    let next = query.url("/topic", &[("after", &search.scan.ends().to_string()), ("skipped", &skipped.to_string())]);
    let text = match skipped {
        0 => "New messages appear at the top".to_owned(),
        _ => format!("{} offsets skipped to keep up", count(skipped)),
    };
    Ok((text, Some(next)))
}

/// Says so if the page covers only the first of the selected partitions.
fn partition_limit(query: &Params, selected: Range<i32>, total: i32) -> Html {
    let rest = selected.start + PARTITIONS_MAX..selected.end;
    html! {
        @if !rest.is_empty() {
            p.notice.warn {
                "This page reads partitions " (selected.start) " to " (rest.start - 1) " of " (count(total)) ". "
                a href=(restart(query, &format!("{}-{}", rest.start, rest.end - 1))) {
                    "Read the next partitions"
                }
            }
        }
    }
}

/// Also returns the reason if the schema registry has failed, so that some rows are not decoded.
async fn rows(cx: &Cx, records: &[Consumed]) -> (Html, Option<Problem>) {
    let mut rows = Vec::new();
    let mut outage = None;
    for record in records {
        let decodings = decode(cx, record).await;
        rows.push(row(record, &decodings, &cx.query));
        for decoding in decodings {
            if let Decoding::Unavailable(problem) = decoding {
                outage = Some(problem);
            }
        }
    }
    (html! { @for row in rows { (row) } }, outage)
}

fn row(record: &Consumed, [key, value]: &[Decoding; 2], query: &Params) -> Html {
    let format = query.text("format");
    html! {
        tr.message {
            td.number { a href=(record_url(record, query)) { (record.offset.0) } }
            td.number.partition { (record.partition) }
            td.time { (time(record.timestamp)) }
            td.mono.key { (preview(record.key.as_deref(), key, format, PREVIEW_BYTES)) }
            td.mono.value { (preview(record.value.as_deref(), value, format, PREVIEW_BYTES)) }
            td.number.muted.size { (or_dash(record.value.as_ref().map(|value| bytes(value.len() as i64)))) }
        }
    }
}
