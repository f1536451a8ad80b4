//! Reads one endpoint: requests its pages, turns their rows into records, and retries.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use tidelog_sdk::{Batch, Error, ErrorClass, Json, Result, json};

use crate::client::Client;
use crate::config::{Endpoint, Polling};
use crate::exchange::{Failure, Retry};
use crate::page::{Announcement, Page};
use crate::record;
use crate::request::{Request, next_link};
use crate::resource::without_resource;
use crate::scan::{Paging, Pause, Position, Scanner};
use crate::shape::{KnownShape, Shape, Verdict};

pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// A timestamp that is ahead by less than this is not worth a warning.
const CLOCK_SKEW: Duration = Duration::from_secs(60);
const FUTURE_ROW: &str = "a row has a timestamp in the future, which does not move the offset";
const FUTURE_OFFSET: &str = "the offset is in the future, so current rows are not read: alter or reset it";

pub(crate) struct Poller {
    endpoint: Endpoint,
    scanner: Scanner,
    shape: KnownShape,
    link: Option<Request>,
    pub(crate) due: Instant,
    failures: u32,
    /// Whether the last request has ended its scan with an error.
    pub(crate) has_failed: bool,
    /// The number of bad rows in this scan, and the problem of the first. `None` once a row has been valid.
    only_bad_rows: Option<(usize, Option<String>)>,
    /// The stored offset, if it must be stored again because it does not name this resource.
    completed_offset: Option<Json>,
    /// The endpoint's current activity, for the task's status.
    activity: Option<String>,
    /// These stay in the status until the task restarts.
    warnings: Vec<String>,
}

/// A property that the stored offset lacks has its initial value.
pub(crate) fn resume(polling: &Polling, stored: Option<&Json>) -> Result<Position> {
    let offsets = [&polling.initial_offset].into_iter().chain(stored).filter_map(Json::as_object);
    let offset = without_resource(offsets.flat_map(Clone::clone).collect());
    Position::parse(&offset, polling.rules.tracking).map_err(Error::config)
}

impl Poller {
    pub(crate) fn new(endpoint: Endpoint, polling: &Polling, stored: Option<&Json>) -> Result<Self> {
        let resource = &endpoint.request.resource;
        let change = stored.map(|offset| resource.check(offset)).transpose()?.flatten();
        let completed_offset = stored.map(|offset| resource.add_to(offset.clone())).filter(|it| Some(it) != stored);
        let position = resume(polling, stored)?;
        let is_ahead = position.newest() > Timestamp::now() + CLOCK_SKEW;
        let mut poller = Self {
            endpoint,
            scanner: Scanner::new(polling.rules, position, Instant::now()),
            shape: KnownShape::default(),
            link: None,
            due: Instant::now(),
            failures: 0,
            has_failed: false,
            only_bad_rows: (stored.is_none() && polling.tolerates_errors).then_some((0, None)),
            completed_offset,
            activity: None,
            warnings: Vec::new(),
        };
        change.into_iter().chain(is_ahead.then_some(FUTURE_OFFSET)).for_each(|text| poller.warn(text));
        Ok(poller)
    }

    fn warn(&mut self, text: &str) {
        let warning = format!("{}: {text}", self.endpoint.topic);
        if !self.warnings.contains(&warning) {
            tidelog_sdk::warn(&warning);
            self.warnings.push(warning);
        }
    }

    /// Returns the lines for the task's status.
    pub(crate) fn status(&self) -> impl Iterator<Item = String> {
        self.activity.iter().cloned().chain(self.warnings.iter().map(|warning| format!("warning: {warning}")))
    }

    /// Sends one request for a page, and returns the pause before the next one.
    pub(crate) fn poll(&mut self, client: &mut Client, polling: &Polling, batch: &mut Batch) -> Result<Duration> {
        if let Some(offset) = self.completed_offset.take() {
            batch.push_offset(&self.endpoint.partition, offset)?;
        }
        let sent = Instant::now();
        let (request, mut page) = match self.fetch(client, polling) {
            Ok(fetched) => fetched,
            Err(failure) => return self.back_off(failure, polling),
        };
        self.find_next_page(&mut page, polling)?;
        let is_end_final = self.scanner.is_end_final() && !(polling.is_list_optional && page.lacks_list());
        match self.shape.check(&page.shape, page.next.is_some(), is_end_final, self.scanner.is_repeated(&page)) {
            Verdict::Accept => self.deliver(&request, page, sent, polling, batch),
            Verdict::Confirm => Ok(polling.backoff),
            Verdict::Refuse(reason) => {
                self.back_off(Failure::outage(format!("{}: {reason}", request.server())), polling)
            }
        }
    }

    /// Follows a page that the settings do not lead to, or fails before the position can move past its rows.
    fn find_next_page(&mut self, page: &mut Page, polling: &Polling) -> Result<()> {
        let Some(Announcement { name, link }) = page.announcement.take() else { return Ok(()) };
        if polling.follows_link_header == Some(false) {
            return Ok(());
        }
        let has_no_paging = polling.rules.paging == Paging::None && polling.layout.next.is_none();
        // Only the first page shows where the next scan would resume, so a scan that has begun to follow links goes on.
        let is_needed = (has_no_paging && self.scanner.follows_links())
            || self.scanner.skips_pages_after(page, |variable| self.endpoint.request.uses(variable));
        if !is_needed {
            return Ok(());
        }
        if !has_no_paging || link.is_none() {
            return Err(Error::config(format!(
                "a response for topic {} announces a further page in {name:?}, which would never be read: set \
                 http.next.page.json.pointer to its link or cursor, use ${{page}} or ${{skip}} in the request, or set \
                 http.next.page.link.header=false to do without it",
                self.endpoint.topic
            )));
        }
        self.scanner.follow_links();
        page.next = link;
        Ok(())
    }

    /// Gives up the scan after an error, as a restart of the task would, and returns the pause before the next one.
    pub(crate) fn restart(&mut self, error: &Error, polling: &Polling) -> Result<Duration> {
        self.scanner = Scanner::new(polling.rules, resume(polling, Some(self.scanner.stored()))?, Instant::now());
        self.link = None;
        self.failures = 0;
        self.has_failed = true;
        let pause = polling.interval.max(polling.backoff);
        tidelog_sdk::warn(self.activity.insert(format!("{}: retrying in {pause:?}: {error}", self.endpoint.topic)));
        Ok(pause)
    }

    fn fetch(&self, client: &mut Client, polling: &Polling) -> Result<(Request, Page), Failure> {
        let first = || self.endpoint.request.render(self.scanner.variables());
        let mut request = self.link.clone().map_or_else(first, Ok).map_err(Failure::config)?;
        let response = client.fetch(&mut request)?;
        if polling.processed.matches(&response) {
            let mut page = polling.layout.parse(response.body(), Timestamp::now()).map_err(|error| {
                let retry = if error.class() == ErrorClass::Retriable { Retry::WithBackoff } else { Retry::Never };
                Failure { error: error.context(request.server()), retry }
            })?;
            if response.status() == 204 {
                page.shape = Shape::Missing(Default::default());
            }
            match next_link(response.headers()) {
                link if polling.follows_link_header == Some(true) => page.next = link,
                link @ Some(_) => page.announcement = Some(Announcement { name: "Link", link }),
                None => {}
            }
            return Ok((request, page));
        }
        // Skipping a later page would end the scan, and lose the pages after it.
        let is_later_page = self.scanner.progress().is_some();
        // Some APIs refuse a page number after the last one.
        let is_past_end =
            polling.rules.paging == Paging::Numbers && matches!(response.status().as_u16(), 400 | 404 | 416);
        if polling.skipped.matches(&response) && (!is_later_page || is_past_end) {
            return Ok((request, Page::default()));
        }
        let mut failure = Failure::status(&request, &response, &polling.retried);
        if is_later_page && matches!(failure.retry, Retry::Never) {
            // Links and cursors expire. The next attempt starts a new scan from the stored offset.
            failure.error = Error::retriable(failure.error).context("cannot read the next page");
        }
        Err(failure)
    }

    /// Adds the new rows of a page, and returns the pause before the next request.
    fn deliver(
        &mut self,
        request: &Request,
        page: Page,
        sent: Instant,
        polling: &Polling,
        batch: &mut Batch,
    ) -> Result<Duration> {
        let lacks_list = page.lacks_list();
        self.inspect_rows(&page);
        let can_resume = |variables: &_| self.endpoint.request.render(variables).map(drop);
        let step = self.scanner.accept(page, (sent, Instant::now()), &can_resume).map_err(Error::config)?;
        if self.scanner.progress().is_none()
            && let Some((count @ 2.., Some(problem))) = self.only_bad_rows.as_mut().map(std::mem::take)
        {
            // The task keeps trying, because a valid row would show that the pointers are right.
            return Err(Error::retriable(format!("all {count} rows are bad, so check the pointers: {problem}")));
        }
        let Endpoint { partition, topic, request: template } = &self.endpoint;
        let has_rows = !step.rows.is_empty();
        for row in step.rows {
            record::push(polling.format, polling.layout.deleted.is_some(), topic, row, batch)?;
        }
        if let Some(offset) = step.offset {
            batch.push_offset(partition, template.resource.add_to(offset))?;
        } else if has_rows {
            // The rest of the scan can take longer than a transaction may stay open.
            batch.push_offset(&json!({}), json!({}))?;
        }
        self.link = step.link.map(|link| request.follow(&link)).transpose().map_err(Error::config)?;
        self.failures = 0;
        self.has_failed = false;
        self.activity = match self.scanner.progress() {
            Some((pages, rows)) => Some(format!("{topic}: reading page {} after {rows} rows", pages + 1)),
            None => lacks_list.then(|| format!("{topic}: the last response had no value at {}", polling.layout.list)),
        };
        Ok(match step.pause {
            Pause::None => Duration::ZERO,
            Pause::AfterProgress(time) if time < Timestamp::now() - polling.interval => polling.catchup_interval,
            _ => polling.interval,
        })
    }

    fn inspect_rows(&mut self, page: &Page) {
        let latest = Timestamp::now() + CLOCK_SKEW;
        if page.rows.iter().any(|row| row.time.is_some_and(|time| time > latest)) {
            self.warn(FUTURE_ROW);
        }
        if page.rows.iter().any(|row| row.problem.is_none()) {
            self.only_bad_rows = None;
        }
        if let (Some((count, problem)), Some(first)) = (&mut self.only_bad_rows, page.rows.first()) {
            *count += page.rows.len();
            *problem = problem.take().or_else(|| first.problem.clone());
        }
    }

    /// Returns the pause before the request is repeated, or ends the attempt.
    fn back_off(&mut self, failure: Failure, polling: &Polling) -> Result<Duration> {
        let pause = match failure.retry {
            // A restarted task would not know the delay, so this does not count as a retry.
            Retry::After(delay) => delay.max(polling.backoff),
            Retry::WithBackoff if self.failures < polling.max_retries => {
                let doubled = polling.backoff.saturating_mul(2_u32.saturating_pow(self.failures));
                self.failures += 1;
                doubled.min(BACKOFF_MAX).max(polling.backoff)
            }
            _ => return Err(failure.error),
        };
        tidelog_sdk::warn(self.activity.insert(format!("retrying in {pause:?}: {}", failure.error)));
        Ok(pause)
    }
}
