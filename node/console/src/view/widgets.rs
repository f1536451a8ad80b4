//! Cards, tables, badges and notices.

use maud::{Html, ToHtml, html};
use tidelog_client::Partition;
use tidelog_html::escape;

use super::format::count;
use crate::params::named;

/// Marks the part of a page that the script reloads periodically.
pub(crate) fn live(content: Html) -> Html {
    html! { div #live .stack { (content) } }
}

pub(crate) fn card(title: &str, content: Html) -> Html {
    html! { section.card { h2 { (escape(title)) } (content) } }
}

/// One figure in a `dl.stats`.
pub(crate) fn stat(label: &str, value: impl ToHtml) -> Html {
    html! { div { dt { (label) } dd { (value) } } }
}

/// A table in a fixed order. A column whose heading starts with `#` holds numbers.
pub(crate) fn table(columns: &[&str], rows: Html, empty: &str) -> Html {
    table_with_head(&table_head(columns), rows, empty)
}

/// A table that scrolls sideways by itself, or the text `empty` if there are no rows.
pub(crate) fn table_with_head(head: &Html, rows: Html, empty: &str) -> Html {
    html! {
        @if rows.clone().into_string().is_empty() {
            p.empty { (empty) }
        } @else {
            div.scroll tabindex="0" { table { (head) tbody { (rows) } } }
        }
    }
}

pub(crate) fn table_head(columns: &[&str]) -> Html {
    html! { thead { tr { @for it in columns { th.number[it.starts_with('#')] { (it.trim_start_matches('#')) } } } } }
}

/// A link to the page of a topic, group or connector.
pub(crate) fn link(path: &str, name: &str) -> Html {
    html! { a.name href=(named(path, name)) { @if name.trim().is_empty() { em { "blank name" } } (escape(name)) } }
}

/// The state of a broker, group, transaction, connector or task.
pub(crate) fn state(state: &str) -> Html {
    let tone = match state {
        "up" | "Stable" | "RUNNING" => "ok",
        "Ongoing" => "info",
        "fenced" | "Dead" | "FAILED" | "ERROR" => "error",
        "Empty" | "STOPPED" => "neutral",
        _ => "warn",
    };
    html! { span.badge.state.(tone) { (escape(state)) } }
}

/// The state of the worst of these partitions.
pub(crate) fn health(partitions: &[Partition]) -> Html {
    let offline = partitions.iter().filter(|it| it.leader.is_none()).count();
    let behind = partitions.iter().filter(|it| it.in_sync.len() < it.replicas.len()).count();
    let (tone, affected, text) = match (offline, behind) {
        (0, 0) => ("ok", 0, "healthy"),
        (0, _) => ("warn", behind, "under-replicated"),
        _ => ("error", offline, "without a leader"),
    };
    html! { span.badge.state.(tone) { @if affected > 0 && partitions.len() > 1 { (count(affected)) " " } (text) } }
}

/// Sorts by [`health`], the worst first.
pub(crate) fn health_rank(partitions: &[Partition]) -> i32 {
    let rank = |it: &Partition| match it.leader {
        None => 0,
        Some(_) if it.in_sync.len() < it.replicas.len() => 1,
        Some(_) => 2,
    };
    partitions.iter().map(rank).min().unwrap_or(2)
}

pub(crate) fn warning(text: &str) -> Html {
    html! { p.notice.warn { (escape(text)) } }
}

/// Shows why a page is incomplete, if it is.
pub(crate) fn optional_warning(text: Option<&str>) -> Html {
    text.map(warning).unwrap_or_default()
}
