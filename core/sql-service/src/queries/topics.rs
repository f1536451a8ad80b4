//! A query that reads topics as its caller: a push query, or a pull query on a stream.

use tidelog_client::Input;
use tidelog_sql::engine::{Status, Store};
use tidelog_sql::plan::Plan;
use tidelog_sql_connect::{Feed, RunError, Runner, Schemas};

use super::reading::{self, Report, Rows, SchemaRequest};
use super::writer::Writer;
use crate::context::Context;
use crate::processing_log;
use crate::response::Result;

pub(super) struct TopicQuery {
    runner: Runner,
    store: Box<dyn Store>,
    request: SchemaRequest,
}

impl TopicQuery {
    pub(super) fn new(cx: &mut Context<'_>, plan: Plan, reads_from_start: bool) -> Result<Self> {
        let mut feed = Feed::for_plan(reading::open_link(cx), &plan, reads_from_start);
        if plan.client().is_some_and(|client| client.is_pull) {
            // Its result is what the topic holds, and retention may remove the oldest records at any time.
            feed = feed.bounded().skipping_gaps();
        }
        let (engine, store) = reading::open_engine(cx, plan)?;
        let runner = Runner::new(engine, feed, Schemas::new(cx.shared.settings.has_registry));
        Ok(Self { runner, store, request: SchemaRequest::default() })
    }
}

impl Rows for TopicQuery {
    fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>, writer: &mut Writer) -> Result<Report> {
        let Self { runner, store, request } = self;
        reading::serve_link(cx, &mut runner.feed.link, event);
        request.serve(cx, &mut runner.schemas);
        let step = runner.drive(cx.now, &mut **store, cx.may_send()).map_err(|error| match error {
            RunError::Feed(error) => reading::feed_failed(error),
            RunError::Query(error) => reading::query_failed(error),
        })?;
        if let Some(step) = step {
            writer.step(cx.now.mono, &step);
            processing_log::add(cx, &step.errors);
            runner.engine.flush(step.progress.step, &mut **store).map_err(reading::query_failed)?;
        }
        if runner.status() == Status::StateLimit {
            return Err(reading::state_too_large());
        }
        request.serve(cx, &mut runner.schemas);
        if reading::serve_link(cx, &mut runner.feed.link, None) {
            cx.wake_at(cx.now.mono);
        }
        runner.deadline().into_iter().for_each(|at| cx.wake_at(at));
        Ok(Report {
            is_positioned: runner.feed.is_positioned(),
            is_finished: runner.status() == Status::Finished,
            is_at_end: runner.feed.lag() == Some(0) && runner.status() == Status::Drained,
            records: runner.records_read(),
            obstacle: runner.feed.obstacle(cx.now.mono).or_else(|| runner.schemas.outage().map(str::to_owned)),
        })
    }

    fn close(&mut self, cx: &mut Context<'_>) {
        reading::close_link(cx, &self.runner.feed.link);
    }
}
