//! Filters long lists by name and splits them into pages.

use maud::{Markup, html};

use super::format::count;
use crate::params::Params;
use crate::problem::Problem;

pub(crate) const PAGE_ROWS: usize = 50;

/// Keeps the items whose name contains the `q` parameter, in any case.
pub(crate) fn filter<T>(query: &Params, items: &mut Vec<T>, name: impl Fn(&T) -> &str) {
    let wanted = query.text("q").trim().to_lowercase();
    items.retain(|item| wanted.is_empty() || name(item).to_lowercase().contains(&wanted));
}

pub(crate) fn filter_form(query: &Params, label: &str) -> Markup {
    html! {
        form.filter role="search" {
            input type="search" name="q" value=(query.text("q")) placeholder=(label) aria-label=(label);
            button { "Filter" }
        }
    }
}

/// Returns the items on the page that the `page` parameter selects, and the links to the pages beside it.
pub(crate) fn paginate<'a, T>(query: &Params, items: &'a [T]) -> Result<(&'a [T], Markup), Problem> {
    let last = items.len().div_ceil(PAGE_ROWS).max(1);
    let page = query.number::<usize>("page")?.unwrap_or(1).clamp(1, last);
    let shown = (page - 1) * PAGE_ROWS..items.len().min(page * PAGE_ROWS);
    let url = |page: usize| query.url("", &[("page", &page.to_string())]);
    let links = html! {
        @if last > 1 {
            div.footer {
                span.muted { (count(shown.start + 1)) " to " (count(shown.end)) " of " (count(items.len())) }
                @if page > 1 { a.button href=(url(page - 1)) rel="prev" { "Previous" } }
                @if page < last { a.button href=(url(page + 1)) rel="next" { "Next" } }
            }
        }
    };
    Ok((&items[shown], links))
}
