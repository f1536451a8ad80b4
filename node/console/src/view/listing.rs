//! Filters lists, sorts them by a column, and splits them into pages.
//!
//! The URL holds all three: `q=TEXT`, `sort=COLUMN` or `sort=-COLUMN` for descending, and `page=N`. A list is sorted
//! before it is split. Without `sort`, it stays in the order in which the page passed it, and no key is computed.

use std::cmp::Ordering;

use maud::{Html, html};

use super::form::hidden;
use super::format::count;
use super::widgets::table_with_head;
use crate::params::Params;
use crate::problem::Problem;

pub(crate) const PAGE_ROWS: usize = 50;
/// The parameters that a filter form passes on: the subject of the page, and the order.
const KEPT: [&str; 3] = ["name", "id", "sort"];

/// Keeps the items whose name contains the `q` parameter, in any case.
pub(crate) fn filter<T>(query: &Params, items: &mut Vec<T>, name: impl Fn(&T) -> &str) {
    filter_fields(query, items, |item| [name(item)]);
}

/// Keeps the items of which any field contains the `q` parameter, in any case.
pub(crate) fn filter_fields<T, const N: usize>(query: &Params, items: &mut Vec<T>, fields: impl Fn(&T) -> [&str; N]) {
    let wanted = query.text("q").trim().to_lowercase();
    if !wanted.is_empty() {
        items.retain(|item| fields(item).iter().any(|field| field.to_lowercase().contains(&wanted)));
    }
}

pub(crate) fn filter_form(query: &Params, label: &str) -> Html {
    filter_form_with(query, label, Html::default())
}

/// A filter form with further controls after the search field.
pub(crate) fn filter_form_with(query: &Params, label: &str, controls: Html) -> Html {
    html! {
        form.filter role="search" {
            @for name in KEPT { @if query.has(name) { (hidden(name, query.text(name))) } }
            input type="search" name="q" value=(query.text("q")) placeholder=(label) aria-label=(label);
            (controls)
            button { "Filter" }
        }
    }
}

/// Returns whether a page's main list is sorted by one of these columns. A page that reads some values only for the
/// rows that it shows must then read them for all rows.
pub(crate) fn is_sorted_by(query: &Params, headings: &[&str]) -> bool {
    let column = query.text("sort").trim_start_matches('-');
    headings.iter().any(|heading| column_name(heading) == column)
}

/// Returns the name of a column in URLs.
fn column_name(heading: &str) -> String {
    heading.trim_start_matches('#').to_lowercase().replace([' ', '/'], "-")
}

/// The value by which a row is sorted.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    Number(i128),
    Text(Vec<u8>),
    /// Comes last in both directions.
    Missing,
}

impl Key {
    /// Ignores case, and compares runs of digits as numbers, so `t-9` comes before `T-10`.
    fn of_text(text: &str) -> Self {
        if let Ok(number) = text.parse() {
            return Self::Number(number);
        }
        let lowercase = text.to_lowercase();
        let mut key = Vec::new();
        for run in lowercase.as_bytes().chunk_by(|left, right| left.is_ascii_digit() == right.is_ascii_digit()) {
            let zeros = run.iter().take_while(|byte| **byte == b'0').count();
            if run[0].is_ascii_digit() {
                key.push(b'0');
                key.extend((run.len() - zeros).to_be_bytes());
            }
            key.extend_from_slice(&run[zeros..]);
        }
        Self::Text(key)
    }
}

macro_rules! number_keys {
    ($($type:ty),*) => {$(
        impl From<$type> for Key {
            fn from(number: $type) -> Self {
                Self::Number(number.into())
            }
        }
    )*};
}

number_keys!(i32, i64, u32, u64);

impl From<usize> for Key {
    fn from(number: usize) -> Self {
        Self::Number(number as i128)
    }
}

/// Keeps three decimals, which is more than any page shows.
impl From<f64> for Key {
    fn from(number: f64) -> Self {
        Self::Number((number * 1_000.0) as i128)
    }
}

impl From<String> for Key {
    fn from(text: String) -> Self {
        Self::of_text(&text)
    }
}

impl<K: Into<Key>> From<Option<K>> for Key {
    fn from(value: Option<K>) -> Self {
        value.map_or(Self::Missing, Into::into)
    }
}

/// Returns the indexes of the keys in their order. Equal keys keep their order in both directions.
fn sorted_indexes(keys: &[Key], is_descending: bool) -> Vec<usize> {
    let compare = |left: &Key, right: &Key| -> Ordering {
        let is_reversed = is_descending && *left != Key::Missing && *right != Key::Missing;
        if is_reversed { right.cmp(left) } else { left.cmp(right) }
    };
    let mut indexes: Vec<usize> = (0..keys.len()).collect();
    indexes.sort_by(|left, right| compare(&keys[*left], &keys[*right]));
    indexes
}

/// The headings of a list, and its links.
struct Head<'a> {
    query: &'a Params,
    /// Sets the list apart from the others on its page. Empty for the main list.
    id: &'static str,
    cells: Vec<Html>,
    is_sorted: bool,
}

impl Head<'_> {
    fn parameter(&self, name: &str) -> String {
        if self.id.is_empty() { name.to_owned() } else { format!("{}.{name}", self.id) }
    }

    /// Returns the URL of the current view with another order and page.
    fn url(&self, sort: &str, page: &str) -> String {
        let url =
            self.query.url("", &[(self.parameter("sort").as_str(), sort), (self.parameter("page").as_str(), page)]);
        if self.id.is_empty() { url } else { format!("{url}#{}", self.id) }
    }

    /// Adds a sortable column. If the list is to be sorted by it, returns whether the order is descending.
    fn add(&mut self, heading: &str) -> Option<bool> {
        let name = column_name(heading);
        let sort = self.query.text(&self.parameter("sort"));
        let current = (sort.trim_start_matches('-') == name).then_some(sort.starts_with('-'));
        let is_number = heading.starts_with('#');
        // The first click on a column of numbers shows the largest.
        let next = if current.map_or(is_number, |is_descending| !is_descending) { format!("-{name}") } else { name };
        let direction = current.map(|is_descending| if is_descending { "descending" } else { "ascending" });
        let cell = html! {
            th.number[is_number] aria-sort=[direction] {
                a.sort href=(self.url(&next, "")) { (heading.trim_start_matches('#')) }
            }
        };
        self.cells.push(cell);
        self.is_sorted |= current.is_some();
        current
    }

    fn finish<T>(self, rows: Vec<T>, pager: Html) -> Result<Table<T>, Problem> {
        let sort = self.parameter("sort");
        if self.query.has(&sort) && !self.is_sorted {
            return Err(self.query.invalid(&sort, "the list has no such column"));
        }
        let head = html! { thead { tr { @for cell in &self.cells { (cell) } } } };
        Ok(Table { rows, id: self.id, head, pager })
    }
}

/// A list whose columns are being declared. A heading that starts with `#` is that of numbers.
pub(crate) struct Listing<'a, T> {
    head: Head<'a>,
    items: Vec<T>,
}

impl<'a, T> Listing<'a, T> {
    /// Starts the main list of a page. The items are in their default order, which also decides ties.
    pub(crate) fn new(query: &'a Params, items: Vec<T>) -> Self {
        Self::named("", query, items)
    }

    /// Starts a further list, which has the parameters `ID.sort` and `ID.page`.
    pub(crate) fn named(id: &'static str, query: &'a Params, items: Vec<T>) -> Self {
        Self { head: Head { query, id, cells: Vec::new(), is_sorted: false }, items }
    }

    /// Adds a column that is sorted by `key`.
    pub(crate) fn column<K: Into<Key>>(self, heading: &str, key: impl Fn(&T) -> K) -> Self {
        self.add(heading, &|item| key(item).into())
    }

    /// Adds a column that is sorted by a text of the item.
    pub(crate) fn text(self, heading: &str, text: impl Fn(&T) -> &str) -> Self {
        self.add(heading, &|item| Key::of_text(text(item)))
    }

    /// Adds a column of buttons, which has no heading.
    pub(crate) fn buttons(mut self) -> Self {
        self.head.cells.push(html! { td {} });
        self
    }

    fn add(mut self, heading: &str, key: &dyn Fn(&T) -> Key) -> Self {
        if let Some(is_descending) = self.head.add(heading) {
            let keys: Vec<Key> = self.items.iter().map(key).collect();
            let mut items: Vec<Option<T>> = self.items.into_iter().map(Some).collect();
            self.items = sorted_indexes(&keys, is_descending).into_iter().filter_map(|at| items[at].take()).collect();
        }
        self
    }

    /// Returns all rows, for a list that is never long.
    pub(crate) fn whole(self) -> Result<Table<T>, Problem> {
        self.head.finish(self.items, Html::default())
    }

    /// Returns the rows of the selected page.
    pub(crate) fn page(self) -> Result<Table<T>, Problem> {
        let Self { head, mut items } = self;
        let total = items.len();
        let last = total.div_ceil(PAGE_ROWS).max(1);
        let page = head.query.number::<usize>(&head.parameter("page"))?.unwrap_or(1).clamp(1, last);
        let shown = (page - 1) * PAGE_ROWS..total.min(page * PAGE_ROWS);
        let url = |page: usize| head.url(head.query.text(&head.parameter("sort")), &page.to_string());
        let pager = html! {
            @if last > 1 {
                div.footer {
                    span.muted { (count(shown.start + 1)) " to " (count(shown.end)) " of " (count(total)) }
                    @if page > 1 { a.button href=(url(page - 1)) rel="prev" { "Previous" } }
                    @if page < last { a.button href=(url(page + 1)) rel="next" { "Next" } }
                }
            }
        };
        let rows = items.drain(shown).collect();
        head.finish(rows, pager)
    }
}

/// The part of a list that a page shows.
pub(crate) struct Table<T> {
    pub(crate) rows: Vec<T>,
    id: &'static str,
    head: Html,
    pager: Html,
}

impl<T> Table<T> {
    /// Renders the table with `row` for each item, or the text `empty` if there are none.
    pub(crate) fn render(&self, empty: &str, row: impl Fn(&T) -> Html) -> Html {
        let rows = html! { @for item in &self.rows { (row(item)) } };
        let id = (!self.id.is_empty()).then_some(self.id);
        html! { div.listing id=[id] { (table_with_head(&self.head, rows, empty)) (self.pager) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(sort: &str, values: &[Option<&'static str>]) -> Vec<&'static str> {
        let query = Params::default().with("sort", sort);
        let listing = Listing::new(&query, values.to_vec()).column("Value", |it| it.map(str::to_owned));
        listing.whole().unwrap().rows.into_iter().map(|it| it.unwrap_or("missing")).collect()
    }

    #[test]
    fn text_is_sorted_by_its_numbers_and_missing_values_come_last() {
        let values = [Some("T-10"), None, Some("t-9"), Some("100"), Some("-1"), Some("t-09"), Some("20")];
        assert_eq!(sorted("value", &values), ["-1", "20", "100", "t-9", "t-09", "T-10", "missing"]);
        assert_eq!(sorted("-value", &values), ["T-10", "t-9", "t-09", "100", "20", "-1", "missing"]);
    }

    #[test]
    fn default_order_computes_no_key() {
        let query = Params::default();
        let listing = Listing::new(&query, vec![2, 1]).column("#Number", |_| -> i32 { panic!("a key was computed") });
        assert_eq!(listing.page().unwrap().rows, [2, 1]);
    }
}
