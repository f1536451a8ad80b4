//! Decides what to request next, which rows are new, and when an offset is safe to store. It does no I/O.
//!
//! A scan is a request and all pages that follow it. Links, cursors and page numbers last only for their scan, because
//! they expire. A scan starts from the position in memory, which can be ahead of the committed one.
//!
//! With timestamps, a scan starts a lookback period before the newest row, because a transaction can commit after one
//! with a later timestamp. The position remembers the rows in that window, so that only the late ones are produced.
//!
//! Unless the pages are ascending, only the end of a scan is a safe offset, so the scan holds its rows until then. If
//! it must release them earlier, it marks the offset, and an interruption stops the task instead of repeating them.

mod held;
mod position;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tidelog_sdk::Json;

use crate::page::{Page, Row, hash};
use crate::template::Variables;
use crate::time::to_iso;
use held::Held;
pub(crate) use position::Position;
use position::{SEEN_MAX, UNFINISHED, identity};

/// How the position advances.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tracking {
    /// To the newest row.
    Timestamp { lookback: Duration, drops_known: bool },
    /// To the last row.
    LastRow,
    /// By the number of rows.
    Count,
    /// To the response's cursor. The last page has none, and is read again for new rows.
    Cursor,
}

/// How a scan continues.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Paging {
    None,
    Link,
    /// With `${cursor}`.
    Cursor,
    /// With `${page}` or `${skip}`, until a page is empty.
    Numbers,
    /// From the last row. Without this, a lookback window that is larger than one response would never be left.
    LastRow,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Ascending,
    Descending,
    Unknown,
}

#[derive(Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) tracking: Tracking,
    pub(crate) paging: Paging,
    pub(crate) order: Order,
}

/// When to send the next request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pause {
    None,
    /// The position has advanced to this time, so the API may have more rows.
    AfterProgress(Timestamp),
    Interval,
}

/// The result of a page.
pub(crate) struct Step {
    pub(crate) rows: Vec<Row>,
    /// The offset to store after the rows.
    pub(crate) offset: Option<Json>,
    /// The link to request next, instead of the template.
    pub(crate) link: Option<String>,
    pub(crate) pause: Pause,
}

/// The state that lasts for one scan.
struct Scan {
    from: Position,
    variables: Variables,
    began: Option<Instant>,
    rows: usize,
    /// Hashes of the pages so far. A repeated page ends the scan, which would otherwise loop.
    pages: HashSet<u128>,
    /// Whether the rows have been ascending so far, and the time of the last one.
    is_ascending: bool,
    last_time: Option<Timestamp>,
    /// The last stored offset that a later page has shown to be in order.
    confirmed: Json,
}

impl Scan {
    fn new(from: &Position) -> Self {
        let first_page = [("cursor", ""), ("page", "1"), ("skip", "0")].map(|(name, it)| (name.into(), it.into()));
        let mut variables: Variables = first_page.into_iter().chain(from.variables.clone()).collect();
        if from.start < from.newest {
            variables.insert("timestamp".to_owned(), to_iso(from.start));
        }
        Self {
            from: from.clone(),
            variables,
            began: None,
            rows: 0,
            pages: HashSet::new(),
            is_ascending: true,
            last_time: None,
            confirmed: from.to_offset(),
        }
    }
}

fn page_hash(page: &Page) -> u128 {
    let content: Vec<u8> = page.rows.iter().flat_map(|row| row.fingerprint.to_be_bytes()).collect();
    hash(&[&content, page.next.as_deref().unwrap_or_default().as_bytes()])
}

pub(crate) struct Scanner {
    rules: Rules,
    position: Position,
    scan: Scan,
    stored: Json,
    held: Held,
    /// When the newest timestamp was first received.
    advanced: Instant,
    /// Bad rows do not move the position, so the API can return them again.
    rejected: HashSet<u64>,
}

impl Scanner {
    pub(crate) fn new(rules: Rules, position: Position, now: Instant) -> Self {
        let (scan, stored) = (Scan::new(&position), position.to_offset());
        Self { rules, position, scan, stored, held: Held::default(), advanced: now, rejected: HashSet::new() }
    }

    /// Returns the variables for the next request.
    pub(crate) fn variables(&self) -> &Variables {
        &self.scan.variables
    }

    /// Returns the number of pages and rows that the unfinished scan has read.
    pub(crate) fn progress(&self) -> Option<(usize, usize)> {
        self.scan.began.map(|_| (self.scan.pages.len(), self.scan.rows))
    }

    /// Returns the last offset of a [`Step`], or the one that the scanner started from.
    pub(crate) fn stored(&self) -> &Json {
        &self.stored
    }

    /// Returns whether the next scan would start after the remaining pages, if this one ended now.
    pub(crate) fn is_end_final(&self) -> bool {
        let Rules { tracking, paging, order } = self.rules;
        self.scan.began.is_some()
            && matches!(tracking, Tracking::Timestamp { .. } | Tracking::LastRow)
            && paging != Paging::LastRow
            && !(order == Order::Ascending && self.scan.is_ascending)
    }

    /// Returns whether the rows of further pages would never be requested, if the API had any. `uses` returns whether
    /// the request has a variable.
    pub(crate) fn skips_pages_after(&self, page: &Page, uses: impl Fn(&str) -> bool) -> bool {
        let Rules { tracking, paging, order } = self.rules;
        let is_last = page.next.is_none() && !matches!(paging, Paging::Numbers | Paging::LastRow);
        let is_newest_first = page.rows.first().map(|row| row.time) > page.rows.last().map(|row| row.time);
        let resumes_there = match tracking {
            Tracking::Count => true,
            Tracking::Cursor => false,
            // The next request starts at the newest row.
            Tracking::Timestamp { .. } | Tracking::LastRow => {
                order != Order::Descending
                    && !is_newest_first
                    && page.rows.iter().flat_map(|row| row.offset.keys()).any(|name| uses(name))
            }
        };
        is_last && !page.rows.is_empty() && !resumes_there
    }

    pub(crate) fn follows_links(&self) -> bool {
        self.rules.paging == Paging::Link
    }

    /// Makes this scan and all later ones continue with [`Page::next`] as a link.
    pub(crate) fn follow_links(&mut self) {
        self.rules.paging = Paging::Link;
    }

    /// Returns whether the scan has had this page before, so that it would end.
    pub(crate) fn is_repeated(&self, page: &Page) -> bool {
        self.scan.pages.contains(&page_hash(page))
    }

    /// Takes the response to a request, with the times at which they were sent and received. `can_resume` checks that
    /// variables make a request.
    pub(crate) fn accept(
        &mut self,
        mut page: Page,
        (sent, received): (Instant, Instant),
        can_resume: &dyn Fn(&Variables) -> Result<(), String>,
    ) -> Result<Step, String> {
        let Rules { tracking, paging, order } = self.rules;
        let began = *self.scan.began.get_or_insert(sent);
        if !self.scan.pages.insert(page_hash(&page)) {
            page = Page::default();
        }
        self.check_order(&page.rows);
        self.sort(&mut page.rows)?;
        self.reject_unusable_positions(&mut page.rows, can_resume);
        let (has_rows, newest) = (!page.rows.is_empty(), self.position.newest);
        let has_more = self.turn_page(&page);
        self.advance(&mut page, self.overlap(received - began))?;
        if self.position.newest > newest {
            self.advanced = received;
        }
        // Some APIs always offer another page, so an empty one is followed only after the interval.
        let pause = if has_more { Pause::None } else { self.finish(began, page.lacks_list()) };
        let pause = if pause == Pause::None && !has_rows { Pause::Interval } else { pause };
        // In any other order, a restart from the newest row would skip the remaining pages.
        let is_safe =
            !has_more || order == Order::Ascending || paging == Paging::LastRow || tracking == Tracking::Count;
        // A row that changes during a scan may keep its place, and so move the position past the remaining pages.
        let steps_back = is_safe && !self.scan.is_ascending && paging != Paging::LastRow;
        let mut offset = if steps_back { self.scan.confirmed.clone() } else { self.position.to_offset() };
        let link = if paging == Paging::Link { page.next } else { None };
        self.held.add(page.rows);
        // If the rows have not moved the position, every scan produces them again, so an interruption changes nothing.
        if !is_safe && offset != self.stored {
            let is_marked = self.stored.get(UNFINISHED).is_some();
            // After an empty page, the scan may never end.
            if self.held.is_empty() || (has_rows && !is_marked && !self.held.is_full()) {
                return Ok(Step { rows: Vec::new(), offset: None, link, pause });
            }
            offset = self.stored.clone();
            offset[UNFINISHED] = "true".into();
        }
        let offset = (offset != self.stored).then_some(offset);
        if let Some(offset) = &offset {
            self.stored = offset.clone();
        }
        Ok(Step { rows: self.held.take(), offset, link, pause })
    }

    fn check_order(&mut self, rows: &[Row]) {
        let (scan, mut times) = (&mut self.scan, rows.iter().filter_map(|row| row.time));
        scan.is_ascending &= scan.last_time.into_iter().chain(times.clone()).is_sorted();
        if let Some(last) = times.next_back().filter(|_| scan.is_ascending) {
            (scan.last_time, scan.confirmed) = (Some(last), self.stored.clone());
        }
    }

    /// Returns how much to add to the lookback. A row can change after its page was read, and a later page can have an
    /// even newer row. The two timestamps then differ by at most the duration of the scan.
    fn overlap(&self, elapsed: Duration) -> Duration {
        let is_later_page = self.scan.pages.len() > 1 && self.rules.paging != Paging::LastRow;
        Duration::from_secs(if is_later_page { elapsed.as_secs() + 1 } else { 0 })
    }

    fn sort(&self, rows: &mut [Row]) -> Result<(), String> {
        let times: Vec<Timestamp> = rows.iter().filter_map(|row| row.time).collect();
        match self.rules.order {
            Order::Ascending if self.rules.paging == Paging::LastRow && !times.is_sorted() => {
                return Err("the timestamps are not ascending: correct http.response.list.order.direction".to_owned());
            }
            Order::Descending => rows.reverse(),
            Order::Unknown if times.first() > times.last() => rows.reverse(),
            _ => {}
        }
        rows.sort_by_key(|row| row.time);
        Ok(())
    }

    /// Makes a bad record of the row that would become the position, if no request could be made from there.
    fn reject_unusable_positions(&self, rows: &mut [Row], can_resume: &dyn Fn(&Variables) -> Result<(), String>) {
        let moves_position = |row: &Row| {
            self.rules.paging == Paging::LastRow || row.time.is_none_or(|time| time >= self.position.newest)
        };
        for row in rows.iter_mut().rev().filter(|row| row.problem.is_none() && moves_position(row)) {
            let variables = self.scan.variables.clone().into_iter().chain(row.offset.clone()).collect();
            row.problem = can_resume(&variables).err();
            if row.problem.is_none() && !row.is_future {
                break;
            }
        }
    }

    /// Prepares the request for the next page, and returns whether there is one.
    fn turn_page(&mut self, page: &Page) -> bool {
        let Scan { variables, rows, pages, .. } = &mut self.scan;
        *rows += page.rows.len();
        match self.rules.paging {
            Paging::None => false,
            Paging::Link => page.next.is_some(),
            Paging::Cursor => {
                variables.extend(page.next.clone().map(|cursor| ("cursor".to_owned(), cursor)));
                page.next.is_some()
            }
            Paging::Numbers => {
                variables.insert("page".to_owned(), (pages.len() + 1).to_string());
                variables.insert("skip".to_owned(), rows.to_string());
                !page.rows.is_empty()
            }
            Paging::LastRow => {
                let before = variables.clone();
                let last = page.rows.iter().rfind(|row| row.problem.is_none());
                variables.extend(last.map(|row| row.offset.clone()).unwrap_or_default());
                *variables != before
            }
        }
    }

    /// Moves the position past a page, and removes the rows that have been produced before.
    fn advance(&mut self, Page { rows, next, .. }: &mut Page, overlap: Duration) -> Result<(), String> {
        let (position, from) = (&mut self.position, &self.scan.from);
        let last = rows.iter().rfind(|row| row.problem.is_none() && !row.is_future);
        let has_first_rows = !rows.is_empty() && self.scan.rows == rows.len();
        match self.rules.tracking {
            Tracking::Timestamp { lookback, drops_known } => {
                if let Some(Row { time: Some(time), offset, .. }) = last.filter(|it| it.time >= Some(position.newest)) {
                    position.newest = *time;
                    position.variables.extend(offset.clone());
                }
                let start = if self.rules.paging == Paging::LastRow { position.start } else { from.start };
                let mut is_new = |id| !from.seen.contains(&id) && position.seen.insert(id);
                rows.retain(|row| !drops_known || row.time.is_none_or(|time| time >= start && is_new(identity(row))));
                position.advance_start(position.newest.checked_sub(lookback + overlap).unwrap_or(Timestamp::MIN));
            }
            Tracking::LastRow if self.rules.order == Order::Descending && !has_first_rows => {}
            Tracking::LastRow => position.variables.extend(last.map(|row| row.offset.clone()).unwrap_or_default()),
            Tracking::Count => {
                let count = position.count()?.saturating_add(rows.len() as i64);
                position.variables.insert("offset".to_owned(), count.to_string());
            }
            Tracking::Cursor => {
                if has_first_rows {
                    position.seen.clear();
                }
                position.seen.extend(rows.iter().map(identity));
                rows.retain(|row| !from.seen.contains(&identity(row)));
                if let Some(cursor) = next.as_ref().filter(|_| self.rules.paging != Paging::Link)
                    && position.variables.insert("offset".to_owned(), cursor.clone()).as_ref() != Some(cursor)
                {
                    position.seen.clear();
                }
            }
        }
        while position.seen.len() > SEEN_MAX {
            position.seen.pop_first();
        }
        if self.rejected.len() > SEEN_MAX {
            self.rejected.clear();
        }
        rows.retain(|row| row.problem.is_none() || self.rejected.insert(row.fingerprint));
        Ok(())
    }

    /// Ends the scan, and returns the pause before the next one.
    fn finish(&mut self, began: Instant, lacks_list: bool) -> Pause {
        // A scan that began a whole lookback period after the newest row arrived has found all late rows. Without this
        // rule, the source would read the last window of an idle API forever. A response without a list may be an error.
        if let Tracking::Timestamp { lookback, .. } = self.rules.tracking
            && began >= self.advanced + lookback
            && !lacks_list
        {
            self.position.advance_start(self.position.newest);
        }
        let has_moved = self.position.variables != self.scan.from.variables;
        self.scan = Scan::new(&self.position);
        match self.rules.tracking {
            Tracking::Cursor if has_moved => Pause::None,
            _ if has_moved => Pause::AfterProgress(self.position.newest),
            _ => Pause::Interval,
        }
    }
}
