//! The logic that all sources of rows share.

use std::collections::VecDeque;
use std::task::Poll;

use tidelog_client::link::Link;
use tidelog_client::{Config, Input};
use tidelog_schemas::client::Request;
use tidelog_sql::engine::{self, Engine, Progress, QueryError, Record, Store};
use tidelog_sql::plan::Plan;
use tidelog_sql_connect::{Feed, FeedError, FeedInput, Schemas, Target, feed_config};

use super::writer::Writer;
use crate::context::Context;
use crate::effect::{Effect, HttpRequest};
use crate::response::{Error, Result, code};

/// Less than a persistent query fetches, because a server may run hundreds of these.
const FETCH_BYTES: i32 = 1024 * 1024;

/// How far a source of rows has come.
#[derive(Default)]
pub(super) struct Report {
    /// Whether it knows where it starts.
    pub(super) is_positioned: bool,
    pub(super) is_finished: bool,
    pub(super) is_at_end: bool,
    pub(super) records: u64,
    /// The condition that it waits for, other than new records.
    pub(super) obstacle: Option<String>,
}

pub(super) trait Rows {
    /// Writes a limited number of rows, and none unless the caller [reads](Context::may_send).
    fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>, writer: &mut Writer) -> Result<Report>;

    fn close(&mut self, cx: &mut Context<'_>);
}

/// Creates the job's own link, which has the caller's login.
pub(super) fn open_link(cx: &mut Context<'_>) -> Link {
    let config = feed_config(&cx.shared.client_config(cx.job.caller.login));
    Link::new(cx.job.number, Config { fetch_max_bytes: FETCH_BYTES, ..config })
}

/// Passes on an event, starts the queued calls, and runs the timers. Returns whether there were calls or timers.
pub(super) fn serve_link(cx: &mut Context<'_>, link: &mut Link, event: Option<&Input>) -> bool {
    let mut net = |effect| cx.out.push(Effect::Net(cx.job.caller.login, effect));
    if let Some(event) = event {
        link.on_net(cx.now, event, &mut net);
    }
    link.flush(cx.now, &mut net)
}

pub(super) fn close_link(cx: &mut Context<'_>, link: &Link) {
    link.close(&mut |effect| cx.out.push(Effect::Net(cx.job.caller.login, effect)));
}

/// The request to the schema registry that is in flight for a [`Schemas`].
#[derive(Default)]
pub(super) struct SchemaRequest(Option<Request>);

impl SchemaRequest {
    /// Passes on the response, or sends the next request. Call it before and after the schemas are used.
    pub(super) fn serve(&mut self, cx: &mut Context<'_>, schemas: &mut Schemas) {
        self.0 = self.0.take().or_else(|| schemas.take_request());
        if let Some(Poll::Ready(result)) = self.0.as_ref().map(|request| cx.http(HttpRequest::registry(request))) {
            self.0 = None;
            cx.job.http.clear();
            schemas.on_response(cx.now.mono, result);
        }
    }
}

pub(super) fn open_engine(cx: &mut Context<'_>, plan: Plan) -> Result<(Engine, Box<dyn Store>)> {
    let mut settings = engine::Settings::default();
    settings.cache_bytes = cx.shared.settings.cache_bytes;
    settings.seed = cx.shared.rng.next_u64();
    settings.limits = cx.shared.settings.client.limits.clone();
    let mut store = cx.shared.stores.temporary();
    let engine = Engine::open(plan, Progress::default(), settings, &mut *store).map_err(query_failed)?;
    Ok((engine, store))
}

pub(super) fn query_failed(error: impl Into<QueryError>) -> Error {
    let error = error.into();
    let code = if matches!(error, QueryError::Store(_)) { code::SERVER_ERROR } else { code::BAD_STATEMENT };
    Error::new(code, format!("The query has failed: {error}"))
}

pub(super) fn state_too_large() -> Error {
    Error::bad_statement("The state of the query has reached its limit")
        .hint("Use fewer keys or shorter windows, or raise tidelog.state.limit.")
}

pub(super) fn feed_failed(error: FeedError) -> Error {
    match &error {
        FeedError::Failed { topic, failure } if !error.has_diverged() => {
            Error::kafka(format!("read the topic {topic}"), failure)
        }
        _ => Error::bad_statement(error).hint("Run the query again."),
    }
}

#[derive(Default)]
struct Queue(VecDeque<Record>);

impl Target for Queue {
    fn wants(&self, _: usize, _: u32) -> bool {
        self.0.is_empty()
    }

    fn push(&mut self, _: usize, record: Record) {
        self.0.push_back(record);
    }
}

/// Reads the records of one topic without an engine.
pub(super) struct Reader {
    pub(super) feed: Feed,
    pub(super) schemas: Schemas,
    request: SchemaRequest,
    queue: Queue,
}

impl Reader {
    /// The most records that one call of [`Self::advance`] passes on.
    const RECORDS_MAX: usize = 1_000;

    pub(super) fn new(cx: &mut Context<'_>, input: FeedInput) -> Self {
        let feed = Feed::new(open_link(cx), vec![input]).skipping_gaps();
        let schemas = Schemas::new(cx.shared.settings.has_registry);
        Self { feed, schemas, request: SchemaRequest::default(), queue: Queue::default() }
    }

    /// Passes records to `take` until that returns false, which leaves the record for the next call.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        event: Option<&Input>,
        mut take: impl FnMut(&Record, &mut Schemas) -> bool,
    ) -> Result<()> {
        serve_link(cx, &mut self.feed.link, event);
        self.request.serve(cx, &mut self.schemas);
        self.schemas.advance(cx.now.mono);
        self.feed.drive(cx.now, &mut self.queue).map_err(feed_failed)?;
        self.feed.take_gaps();
        let records = self.queue.0.iter().take(Self::RECORDS_MAX);
        let taken = records.take_while(|record| take(record, &mut self.schemas)).count();
        self.queue.0.drain(..taken);
        self.request.serve(cx, &mut self.schemas);
        if serve_link(cx, &mut self.feed.link, None) || taken > 0 {
            cx.wake_at(cx.now.mono);
        }
        [self.feed.deadline(), self.schemas.deadline()].into_iter().flatten().for_each(|at| cx.wake_at(at));
        Ok(())
    }

    /// Returns whether all fetched records have been taken.
    pub(super) fn is_drained(&self) -> bool {
        self.queue.0.is_empty()
    }

    pub(super) fn obstacle(&self, cx: &Context<'_>) -> Option<String> {
        self.feed.obstacle(cx.now.mono).or_else(|| self.schemas.outage().map(str::to_owned))
    }
}
