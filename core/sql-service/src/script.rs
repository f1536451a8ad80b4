//! The statements of one request.

use std::collections::VecDeque;
use std::task::{Poll, ready};

use tidelog_sql::analyze::{Analysis, Environment, analyze};
use tidelog_sql::syntax::{self, Command, Statement};
use tidelog_sql::{Session, SqlError};

use crate::access::{self, Right};
use crate::call::Submission;
use crate::context::Context;
use crate::latest_event::with_events;
use crate::processing_log;
use crate::response::{Error, Result};
use crate::settings::BODY_BYTES_MAX;

const STATEMENTS_MAX: usize = 10_000;

pub(crate) struct Script {
    /// As the first statement finds it.
    pub(crate) session: Session,
    pub(crate) statements: VecDeque<Statement>,
}

impl Script {
    /// Parses all statements, so that none runs if one has a syntax error.
    pub(crate) fn parse(defaults: &Session, submission: &Submission) -> Result<Self> {
        let mut session = defaults.clone();
        for (name, value) in submission.settings() {
            session.set(name, Some(&value))?;
        }
        session.variables.extend(submission.variables().map(|(name, value)| (name.clone(), value)));
        let mut trial = session.clone();
        let mut statements = VecDeque::new();
        let mut bytes = 0;
        for piece in syntax::split(&submission.ksql) {
            let failed = |error: SqlError| Error::from(error).in_statement(piece.text, piece.start);
            let statement = syntax::parse(&piece, &trial.variables).map_err(failed)?;
            trial.apply(&statement).map_err(failed)?;
            bytes += statement.text().len();
            if bytes > BODY_BYTES_MAX || statements.len() == STATEMENTS_MAX {
                let reason = format!("A request may have {STATEMENTS_MAX} statements of {BODY_BYTES_MAX} bytes in all");
                return Err(Error::bad_request(reason).hint("Split it."));
            }
            statements.push_back(statement);
        }
        Ok(Self { session, statements })
    }
}

/// Returns whether the statement streams rows, and so belongs to the endpoints for queries.
pub(crate) fn returns_rows(statement: &Statement) -> bool {
    statement.is_query() || matches!(statement.command(), Some(Command::Print { .. }))
}

/// Analyzes a statement against the current catalog.
pub(crate) fn analyze_statement(
    cx: &mut Context<'_>,
    session: &Session,
    statement: &Statement,
) -> Poll<Result<Analysis>> {
    ready!(cx.refresh_catalog())?;
    let catalog = processing_log::catalog_for(cx, statement);
    // An error may quote the columns of any stream or table that the statement names.
    let sources = statement.sources().into_iter().filter_map(|name| catalog.sources().get(name));
    let topics: Vec<_> = sources.map(|it| (&*it.source.topic, Right::Describe)).collect();
    ready!(access::require(cx, topics))?;
    let read = statement.reads().into_iter().filter_map(|name| Some(&*catalog.sources().get(name)?.source.topic));
    let printed = if let Some(Command::Print { topic, .. }) = statement.command() { Some(&**topic) } else { None };
    ready!(processing_log::ensure_topic(cx, read.chain(printed)));
    let now = cx.now.wall.0;
    let seed = cx.shared.rng.next_u64();
    let analysis = ready!(with_events(cx, |registry| {
        analyze(statement, &mut Environment { catalog: &catalog, session, registry, now, seed })
    }))?;
    Poll::Ready(Ok(analysis?))
}
