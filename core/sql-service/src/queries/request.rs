//! The job of a request to `/query` or `/query-stream`.

use std::task::{Poll, ready};

use tidelog_client::Input;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::mutants::Mutant;
use tidelog_protocol::time::{Duration, Instant};
use tidelog_sql::Session;
use tidelog_sql::analyze::{Action, Analysis};
use tidelog_sql::plan::Plan;
use tidelog_sql::source::SourceKind;
use tidelog_sql::syntax::{Command, Statement};
use tidelog_sql_connect::{FeedInput, ResultsTopic, Start};

use super::print::Printer;
use super::reading::{Report, Rows};
use super::table::{self, TableQuery};
use super::topics::TopicQuery;
use super::writer::{Header, Writer};
use crate::access::{self, Right};
use crate::call::{Format, Submission};
use crate::context::{Context, QueryKind, Transient};
use crate::history;
use crate::job::Job;
use crate::response::{Error, Result, code};
use crate::script::{self, Script};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long a pull query, or a push query that is starting, may go without a record.
const STALL_MAX: Duration = Duration::from_secs(60);

pub(crate) struct QueryRequest {
    session: Session,
    statement: Statement,
    format: Format,
    /// With the results topic of its first input, from the same catalog.
    analysis: Option<(Analysis, Option<ResultsTopic>)>,
    running: Option<Running>,
}

struct Running {
    id: String,
    rows: Box<dyn Rows>,
    writer: Writer,
    is_pull: bool,
    limit: Option<u64>,
    next_progress_at: Instant,
    /// The number of records that it has read, and since when.
    last_read: (u64, Instant),
}

/// Ends a query of the caller. Returns false if there is none with this id.
pub(crate) fn terminate(cx: &mut Context<'_>, id: &str) -> bool {
    let mut all = cx.shared.transients.iter();
    let found = all.find(|(known, query)| known.eq_ignore_ascii_case(id) && query.user == cx.job.caller.user);
    let Some((id, job)) = found.map(|(id, query)| (id.clone(), query.job)) else { return false };
    cx.shared.transients.remove(&id);
    cx.shared.ready.insert(job);
    true
}

impl QueryRequest {
    pub(crate) fn new(defaults: &Session, submission: &Submission, format: Format) -> Result<Self> {
        let Script { mut session, mut statements } = Script::parse(defaults, submission)?;
        let misplaced = |statement: &Statement| {
            Error::bad_statement("This endpoint runs one SELECT or PRINT, which only SET and DEFINE may precede")
                .hint("Send other statements to /ksql.")
                .in_statement(statement.text(), statement.position())
        };
        let statement = statements.pop_back().ok_or_else(|| Error::bad_request("The request has no statement"))?;
        for earlier in &statements {
            if !session.apply(earlier)? {
                return Err(misplaced(earlier));
            }
        }
        if !script::returns_rows(&statement) {
            return Err(misplaced(&statement));
        }
        Ok(Self { session, statement, format, analysis: None, running: None })
    }

    fn start(&mut self, cx: &mut Context<'_>) -> Poll<Result<Running>> {
        let (analysis, results) = match &mut self.analysis {
            Some(analysis) => &*analysis,
            none => {
                // Only a join warns of what the queries before it have done.
                cx.job.ignores_statuses = self.statement.reads().len() <= 1;
                let analysis = ready!(script::analyze_statement(cx, &self.session, &self.statement))?;
                let results = self.statement.reads().first().and_then(|name| cx.cluster().results_topic(name));
                &*none.insert((analysis, results))
            }
        };
        let (rows, kind, limit, reads_from_start): (Box<dyn Rows>, _, _, _) = match &analysis.action {
            Action::Query(plan) => {
                let kind = kind_of(plan);
                let has_streams = plan.inputs.iter().any(|input| input.source.kind == SourceKind::Stream);
                let reads_from_start = kind != QueryKind::Push || !has_streams || self.session.reads_from_start();
                let rows = ready!(start_query(cx, &self.session, plan, results.as_ref(), kind, reads_from_start))?;
                (rows, kind, plan.client().and_then(|client| client.limit), reads_from_start)
            }
            Action::Command(Command::Print { topic, from_beginning, interval, limit }) => {
                let id = ready!(access::open(cx, &[(topic, Right::Read)]))?.require(topic)?.id;
                require_slot(cx, QueryKind::Push)?;
                let start = if *from_beginning { Start::Earliest } else { Start::Latest };
                let printer = Printer::new(cx, FeedInput { topic: topic.clone(), id, start }, *interval, *limit);
                (Box::new(printer), QueryKind::Push, *limit, *from_beginning)
            }
            _ => unreachable!("the statement returns rows"),
        };
        cx.forget();
        let plan = if let Action::Query(plan) = &analysis.action { Some(&**plan) } else { None };
        let prefix = if kind == QueryKind::Push { "transient" } else { "query" };
        let id = format!("{prefix}_{}", cx.shared.rng.next_u64() >> 1);
        let mut warnings = analysis.warnings.clone();
        if reads_from_start {
            warnings.extend(plan.and_then(|plan| history::merged(cx.cluster(), plan)));
        }
        let header = Header { query_id: &id, plan, reads_from_start, warnings: &warnings };
        let writer = Writer::new(self.format, &header);
        let transient = Transient {
            job: cx.job.number,
            user: cx.job.caller.user.clone(),
            statement: self.statement.text().to_owned(),
            kind,
            plan: plan.cloned(),
        };
        cx.shared.transients.insert(id.clone(), transient);
        let now = cx.now.mono;
        let is_pull = kind != QueryKind::Push;
        let next_progress_at = now + PROGRESS_INTERVAL;
        Poll::Ready(Ok(Running { id, rows, writer, is_pull, limit, next_progress_at, last_read: (0, now) }))
    }
}

fn kind_of(plan: &Plan) -> QueryKind {
    match plan.client() {
        Some(client) if client.is_pull && client.lookups.is_some() => QueryKind::Lookup,
        Some(client) if client.is_pull => QueryKind::Scan,
        _ => QueryKind::Push,
    }
}

fn require_slot(cx: &Context<'_>, kind: QueryKind) -> Result<()> {
    let limit = cx.shared.settings.queries_max;
    if kind == QueryKind::Lookup || cx.shared.transients.values().filter(|query| query.kind == kind).count() < limit {
        return Ok(());
    }
    let name = if kind == QueryKind::Push { "push" } else { "pull" };
    Err(Error::new(code::TOO_MANY, format!("This server runs its maximum of {limit} {name} queries"))
        .hint("End one, use another server, or raise ksql.max.push.queries."))
}

fn start_query(
    cx: &mut Context<'_>,
    session: &Session,
    plan: &Plan,
    results: Option<&ResultsTopic>,
    kind: QueryKind,
    from_start: bool,
) -> Poll<Result<Box<dyn Rows>>> {
    let source = &plan.inputs[0].source;
    let uses_copy = kind != QueryKind::Push && source.kind == SourceKind::Table;
    let mut needed: Vec<_> = access::rights_for(plan).collect();
    if uses_copy && cx.shared.settings.client.mutants.planted(Mutant::SqlPullUnauthorized) {
        needed[0].1 = Right::Describe;
    }
    let topic_id: TopicId = ready!(access::open(cx, &needed))?.require(&source.topic)?.id;
    require_slot(cx, kind)?;
    Poll::Ready(Ok(if uses_copy {
        ready!(table::require_no_failed_writer(cx, session, plan))?;
        let topic = results.map_or_else(|| (source.topic.clone(), topic_id), |it| (it.name.clone(), it.id));
        Box::new(TableQuery::new(cx, plan.clone(), topic)?)
    } else {
        Box::new(TopicQuery::new(cx, plan.clone(), from_start)?)
    }))
}

impl Running {
    /// Returns the final message once the query has ended.
    fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>) -> Poll<Result<&'static str>> {
        if cx.job.is_closed || !cx.shared.transients.contains_key(&self.id) {
            return Poll::Ready(Ok("Query Completed"));
        }
        let now = cx.now.mono;
        let rows_before = self.writer.rows;
        let report = self.rows.advance(cx, event, &mut self.writer);
        cx.shared.status.returned_rows += self.writer.rows - rows_before;
        let Report { is_positioned, is_finished, is_at_end, records, obstacle } = report?;
        let is_progress_due = self.next_progress_at <= now;
        if is_finished || (is_progress_due && cx.may_send()) {
            self.writer.progress(records, is_at_end, obstacle.as_deref());
        }
        if is_finished {
            let is_at_limit = self.limit == Some(self.writer.rows);
            return Poll::Ready(Ok(if is_at_limit { "Limit Reached" } else { "Query Completed" }));
        }
        if is_progress_due {
            self.next_progress_at = now + PROGRESS_INTERVAL;
        }
        cx.wake_at(self.next_progress_at);
        if records != self.last_read.0 || !cx.may_send() || (is_positioned && !self.is_pull) {
            self.last_read = (records, now);
        } else if self.last_read.1 + STALL_MAX <= now {
            let why = obstacle.unwrap_or_else(|| "the brokers have sent no records".to_owned());
            return Poll::Ready(Err(Error::unavailable(format!("The query makes no progress: {why}"))));
        }
        // The header of a push query promises that later records are seen.
        let may_begin = is_positioned || (self.is_pull && self.writer.has_progress() && is_progress_due);
        if may_begin && !(cx.job.has_begun && self.writer.is_empty()) {
            cx.send(self.writer.content_type(), self.writer.take_frames());
        }
        Poll::Pending
    }

    fn finish(&mut self, cx: &mut Context<'_>, result: Result<&str>) {
        self.rows.close(cx);
        cx.shared.transients.remove(&self.id);
        match result {
            Err(error) if !cx.job.has_begun => cx.respond(Err(error)),
            result => {
                self.writer.finish(result.as_ref().copied());
                cx.send(self.writer.content_type(), self.writer.take_frames());
                cx.end();
            }
        }
    }
}

impl Job for QueryRequest {
    fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>) -> Poll<()> {
        let started = if self.running.is_none() { Some(ready!(self.start(cx))) } else { None };
        let locate = |error: Error| error.in_statement(self.statement.text(), self.statement.position());
        match started {
            Some(Ok(running)) => self.running = Some(running),
            Some(Err(error)) => cx.respond(Err(locate(error))),
            None => {}
        }
        if let Some(running) = &mut self.running {
            let result = ready!(running.advance(cx, event));
            running.finish(cx, result.map_err(locate));
        }
        Poll::Ready(())
    }
}
