//! Schedules requests and their retries. Each poll sends at most one request for a page.

use std::marker::PhantomData;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_sdk::{Batch, Config, ConfigError, Descriptor, Error, ErrorClass, Json, Offsets, Result, Source};

use crate::client::Client;
use crate::config::{self, Dialect, Endpoint, Polling, Settings, TIMEOUT_MAX};
use crate::exchange::{Failure, Retry};
use crate::page::Page;
use crate::record;
use crate::request::{Request, next_link};
use crate::scan::{Paging, Pause, Position, Scanner};

const BACKOFF_MAX: Duration = Duration::from_secs(60);

pub(crate) struct HttpSource<D> {
    client: Client,
    polling: Polling,
    pollers: Vec<Poller>,
    dialect: PhantomData<D>,
}

/// The state of one endpoint.
struct Poller {
    endpoint: Endpoint,
    scanner: Scanner,
    link: Option<Request>,
    due: Instant,
    failures: u32,
    /// The text for the task's status.
    status: Option<String>,
}

impl<D: Dialect> Source for HttpSource<D> {
    fn descriptor() -> Descriptor {
        // A call may renew a token, and the timeouts apply to each phase of a request.
        D::descriptor().call_timeout(6 * TIMEOUT_MAX)
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(config::read::<D>(config))
    }

    fn check_offset(config: &Config, source: &Json, offset: Json) -> Result<Json> {
        let Settings { endpoints, polling, .. } = config::read::<D>(config).map_err(invalid)?;
        let Some(endpoint) = endpoints.iter().find(|endpoint| endpoint.partition == *source) else {
            let known: Json = endpoints.into_iter().map(|endpoint| endpoint.partition).collect();
            return Err(Error::config(format!("the partition must be one of {known}")));
        };
        let scanner = Scanner::new(polling.rules, resume(&polling, Some(&offset))?, Instant::now());
        endpoint.request.render(scanner.variables()).map(|_| offset).map_err(Error::config)
    }

    fn open(config: &Config, offsets: &Offsets) -> Result<Self> {
        let Settings { connection, endpoints, polling } = config::read::<D>(config).map_err(invalid)?;
        let (task, now, mut pollers) = (config.task(), Instant::now(), Vec::new());
        for endpoint in endpoints.into_iter().skip(task.index as usize).step_by(task.count.max(1) as usize) {
            let scanner = Scanner::new(polling.rules, resume(&polling, offsets.get(&endpoint.partition))?, now);
            pollers.push(Poller { endpoint, scanner, link: None, due: now, failures: 0, status: None });
        }
        Ok(Self { client: connection.into_client()?, polling, pollers, dialect: PhantomData })
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        let next = self.pollers.iter_mut().min_by_key(|poller| poller.due);
        let Some(poller) = next.filter(|poller| poller.due <= Instant::now()) else { return Ok(()) };
        let sent = Instant::now();
        let pause = match poller.fetch(&mut self.client, &self.polling) {
            Ok((request, page)) => poller.deliver(&request, page, sent, &self.polling, batch)?,
            Err(failure) => poller.back_off(failure, &self.polling)?,
        };
        poller.due = Instant::now() + pause;
        let statuses: Vec<&str> = self.pollers.iter().filter_map(|poller| poller.status.as_deref()).collect();
        tidelog_sdk::progress(statuses.join("; "));
        Ok(())
    }

    fn idle_interval(&self) -> Duration {
        let pauses = self.pollers.iter().map(|poller| poller.due.saturating_duration_since(Instant::now()));
        pauses.min().unwrap_or(BACKOFF_MAX)
    }
}

/// A property that the stored offset lacks has its initial value.
fn resume(polling: &Polling, stored: Option<&Json>) -> Result<Position> {
    let offsets = [&polling.initial_offset].into_iter().chain(stored).filter_map(Json::as_object);
    Position::parse(&offsets.flat_map(Clone::clone).collect(), polling.rules.tracking).map_err(Error::config)
}

impl Poller {
    fn fetch(&self, client: &mut Client, polling: &Polling) -> Result<(Request, Page), Failure> {
        let first = || self.endpoint.request.render(self.scanner.variables());
        let mut request = self.link.clone().map_or_else(first, Ok).map_err(Failure::config)?;
        let response = client.fetch(&mut request)?;
        if polling.processed.matches(&response) {
            let mut page = polling.layout.parse(response.body()).map_err(|error| {
                let retry = if error.class() == ErrorClass::Retriable { Retry::WithBackoff } else { Retry::Never };
                Failure { error: error.context(request.server()), retry }
            })?;
            if polling.follows_link_header {
                page.next = next_link(response.headers());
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
        let (topic, lacks_list) = (&self.endpoint.topic, page.lacks_list);
        let step = self.scanner.accept(page, sent, Instant::now()).map_err(Error::config)?;
        self.link = step.link.map(|link| request.follow(&link)).transpose().map_err(Error::config)?;
        for row in step.rows {
            record::push(polling.format, topic, row, batch)?;
        }
        if let Some(offset) = step.offset {
            batch.push_offset(&self.endpoint.partition, offset)?;
        }
        self.failures = 0;
        self.status = match self.scanner.progress() {
            Some((pages, rows)) => Some(format!("{topic}: reading page {} after {rows} rows", pages + 1)),
            None => lacks_list.then(|| format!("{topic}: the last response had no value at {}", polling.layout.list)),
        };
        Ok(match step.pause {
            Pause::None => Duration::ZERO,
            Pause::AfterProgress(time) if time < Timestamp::now() - polling.interval => polling.catchup_interval,
            _ => polling.interval,
        })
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
        tidelog_sdk::warn(self.status.insert(format!("retrying in {pause:?}: {}", failure.error)));
        Ok(pause)
    }
}
