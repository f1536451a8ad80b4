//! Takes the snapshot that precedes the stream, or resumes it.

use tidelog_postgres_client::Connection;
use tidelog_sdk::Result;

use super::coverage::Coverage;
use super::earlier::Mark;
use super::guard::Guard;
use super::monitor::Monitor;
use super::snapshot::{Snapshot, Source};
use super::tables::Survey;
use super::{alterations, hiding, part};
use crate::offset::Offset;
use crate::progress::Part;
use crate::queue::Queue;
use crate::settings::{Settings, SnapshotMode};
use crate::state::{Request, State};

/// What the topics have at the start of the attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Beginning {
    Empty,
    /// The rows that the state's requests have passed.
    Resuming,
    /// Rows that the stream cannot bring up to date, or that are indistinguishable from the others.
    Replacing,
    /// A complete copy up to the offset, as with `snapshot.mode=always`.
    Repeating,
}

pub(super) struct FirstSnapshot<'a> {
    pub settings: &'a Settings,
    pub queue: &'a Queue,
    pub offset: Offset,
    pub beginning: Beginning,
}

impl FirstSnapshot<'_> {
    /// With `is_at_slot`, the session is in a transaction that sees exactly what precedes the stream. Otherwise this
    /// begins a transaction. The caller ends it.
    pub(super) fn run(
        &self,
        connection: &mut Connection,
        idle: &mut Connection,
        state: &mut State,
        is_at_slot: bool,
    ) -> Result<()> {
        let settings = self.settings;
        let has_stream = settings.snapshot.mode != SnapshotMode::InitialOnly;
        let mut part = None;
        if !has_stream {
            connection.query(part::BEGIN)?;
        } else if !is_at_slot {
            if self.beginning == Beginning::Resuming {
                // The rows need the former names of columns, and a changed key stops the task.
                Monitor::new(settings, Survey::read(idle, settings)?, state).check(idle, state)?;
            }
            let (view, end) = part::begin(connection, settings)?;
            part = Some(Part { view, end, tables: Vec::new(), position: None });
        }
        let survey = Survey::read(connection, settings)?;
        hiding::check(&survey, settings, state)?;
        if self.beginning != Beginning::Resuming {
            self.plan(&survey, state)?;
        }
        let readable = survey.readable(settings);
        let requests = state.first.clone();
        let mut sources = Vec::new();
        for request in &requests {
            if let Some(table) = readable.iter().find(|table| table.oid == request.oid) {
                sources.push(Source { request, table, target: table });
            }
        }
        let mut guard = Guard::for_snapshot(settings, self.queue, connection)?;
        let mut mark = Mark::default();
        let mut tick = || {
            if has_stream {
                mark.leave(idle, settings, self.queue)?;
            }
            guard.check(idle)
        };
        let is_exact = requests.iter().all(|request| request.is_exact);
        let snapshot = Snapshot::new(settings, connection, state, self.queue, self.offset, &mut tick)?;
        snapshot.run(&sources, if is_exact { part } else { None }, None)?;
        state.first.clear();
        Ok(())
    }

    /// Lists the tables to read, and notes the catalog that their rows belong to.
    fn plan(&self, survey: &Survey, state: &mut State) -> Result<()> {
        let settings = self.settings;
        let truncates = self.beginning == Beginning::Replacing && !settings.format.skips("t");
        // Without a truncate, only the stream has the deletes of the rows that the topics have from before.
        let is_exact = truncates || self.beginning == Beginning::Empty;
        state.first.clear();
        for table in survey.readable(settings) {
            if settings.snapshot.tables.is_empty_or_matches(&table.qualified())? {
                state.first.push(Request { oid: table.oid, is_exact, truncates, ..Request::default() });
            }
        }
        state.requests.retain(|request| !request.is_automatic());
        if settings.snapshot.mode != SnapshotMode::InitialOnly {
            state.tables = Some(Coverage::of(survey, settings).encode());
            alterations::update_shapes(survey, settings, state)?;
        }
        Ok(())
    }
}
