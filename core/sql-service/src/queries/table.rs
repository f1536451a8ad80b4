//! A pull query on a table. It waits until the local copy has reached the end of the topic, and then reads that.

use std::task::{Poll, ready};

use tidelog_client::Input;
use tidelog_protocol::id::TopicId;
use tidelog_sql::Session;
use tidelog_sql::engine::{self, Engine, Record, Status, Store, TableScan};
use tidelog_sql::plan::Plan;
use tidelog_sql_connect::{Cluster, Schemas};

use super::reading::{self, Report, Rows, SchemaRequest};
use super::writer::Writer;
use crate::context::Context;
use crate::copies::LocalCopy;
use crate::processing_log;
use crate::response::{Error, Result};

/// A batch for the engine ends at either size.
const BATCH_ROWS: usize = 256;
const BATCH_BYTES: usize = 1024 * 1024;
/// The rows that are read from the copy at once. They are few, because their sizes are unknown before.
const SCAN_ROWS: usize = 8;

pub(super) struct TableQuery {
    engine: Engine,
    store: Box<dyn Store>,
    scan: TableScan,
    schemas: Schemas,
    request: SchemaRequest,
    status: Status,
    copy: u64,
    ticket: u64,
    records: u64,
}

impl TableQuery {
    /// `topic` has the table's rows.
    pub(super) fn new(cx: &mut Context<'_>, plan: Plan, topic: (String, TopicId)) -> Result<Self> {
        let now = cx.now.mono;
        let table = plan.inputs[0].source.clone();
        let scan = TableScan::new(&plan);
        let (engine, store) = reading::open_engine(cx, plan)?;
        let shared = &mut *cx.shared;
        let copy = shared.copies.find(now, &table, &topic).unwrap_or_else(|| {
            let number = shared.next_number();
            let copy = LocalCopy::new(now, table, topic, shared.stores.temporary());
            shared.copies.add(number, copy, &mut shared.ready);
            number
        });
        let ticket = shared.copies.all.get_mut(&copy).expect("the copy exists").enter(now, cx.job.number);
        shared.ready.insert(copy);
        let schemas = Schemas::new(shared.settings.has_registry);
        let request = SchemaRequest::default();
        Ok(Self { engine, store, scan, schemas, request, status: Status::Drained, copy, ticket, records: 0 })
    }

    /// Returns no records at the end of the scan.
    fn read_batch(&mut self, cx: &mut Context<'_>) -> Result<Vec<Record>> {
        let copy = cx.shared.copies.all.get_mut(&self.copy).expect("a copy outlives its users");
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            let records = self.scan.next(&mut *copy.store, SCAN_ROWS).map_err(reading::query_failed)?;
            if records.is_empty() {
                break;
            }
            bytes += records.iter().map(record_bytes).sum::<usize>();
            batch.extend(records);
        }
        Ok(batch)
    }

    fn run(&mut self, cx: &mut Context<'_>, writer: &mut Writer) -> Result<()> {
        if self.status == Status::Drained {
            let records = self.read_batch(cx)?;
            if records.is_empty() {
                self.engine.end_input();
            }
            self.records += records.len() as u64;
            records.into_iter().for_each(|record| self.engine.push(0, record));
        }
        let store = &mut *self.store;
        let now = engine::Now { wall: cx.now.wall.0, elapsed: 0 };
        self.status = self.engine.run(now, store, &mut self.schemas).map_err(reading::query_failed)?;
        if let Some(step) = self.engine.end_step(store).map_err(reading::query_failed)? {
            writer.step(cx.now.mono, &step);
            processing_log::add(cx, &step.errors);
            self.engine.flush(step.progress.step, store).map_err(reading::query_failed)?;
        }
        if self.status == Status::StateLimit { Err(reading::state_too_large()) } else { Ok(()) }
    }
}

/// Fails if a query whose results reach the table has failed, since its input may have replaced any of the rows.
pub(super) fn require_no_failed_writer(cx: &mut Context<'_>, session: &Session, plan: &Plan) -> Poll<Result<()>> {
    let table = &plan.inputs[0].source;
    let accepts_outdated_rows = session.settings().get("tidelog.skip.mismatches").is_some_and(|it| it == "true");
    if accepts_outdated_rows || failed_writer(cx.cluster(), &table.topic).is_none() {
        return Poll::Ready(Ok(()));
    }
    // The statuses may be a few seconds old, and another server may have resumed the query since.
    cx.job.ignores_statuses = false;
    ready!(cx.refresh_catalog())?;
    let Some(id) = failed_writer(cx.cluster(), &table.topic) else { return Poll::Ready(Ok(())) };
    // The query's own error may quote a topic that the caller must not read.
    let reason = format!("The table {} may have outdated rows, because the query {id} has failed", table.name);
    Poll::Ready(Err(Error::bad_statement(reason).hint(format!(
        "EXPLAIN {id} shows why. Correct that, and RESUME or replace the query. To read the table as it is, \
         SET 'tidelog.skip.mismatches'='true'."
    ))))
}

/// Returns the id of the first failed query in the chains that lead to a topic.
fn failed_writer<'a>(cluster: &'a Cluster, topic: &str) -> Option<&'a str> {
    let writers = cluster.catalog().upstream(std::iter::once(topic));
    writers.into_iter().find(|query| cluster.has_failed(query)).map(|query| query.id.as_str())
}

fn record_bytes(record: &Record) -> usize {
    let headers = record.headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, |it| it.len()));
    record.key.iter().chain(&record.value).map(|it| it.len()).chain(headers).sum()
}

impl Rows for TableQuery {
    fn advance(&mut self, cx: &mut Context<'_>, _: Option<&Input>, writer: &mut Writer) -> Result<Report> {
        let copy = &cx.shared.copies.all[&self.copy];
        copy.failure.clone().map_or(Ok(()), Err)?;
        if copy.reached < self.ticket {
            return Ok(Report { records: copy.records, obstacle: copy.obstacle.clone(), ..Report::default() });
        }
        self.request.serve(cx, &mut self.schemas);
        self.schemas.advance(cx.now.mono);
        if cx.may_send() && !self.schemas.is_waiting() {
            self.run(cx, writer)?;
            cx.wake_at(cx.now.mono);
        }
        self.request.serve(cx, &mut self.schemas);
        self.schemas.deadline().into_iter().for_each(|at| cx.wake_at(at));
        let is_finished = self.status == Status::Finished;
        let obstacle = self.schemas.outage().map(str::to_owned);
        Ok(Report { is_positioned: true, is_finished, is_at_end: is_finished, records: self.records, obstacle })
    }

    fn close(&mut self, cx: &mut Context<'_>) {
        if let Some(copy) = cx.shared.copies.all.get_mut(&self.copy) {
            copy.users.remove(&cx.job.number);
            cx.shared.ready.insert(self.copy);
        }
    }
}
