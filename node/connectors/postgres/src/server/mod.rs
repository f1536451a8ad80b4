//! Talks to the database: sets up the publication and the slot, reads the snapshot, and then follows the stream.

mod alterations;
mod audit;
mod backfill;
mod catalog;
mod checkpoints;
mod chunks;
mod coverage;
mod earlier;
mod first;
mod guard;
mod hiding;
mod key_column;
mod layout;
mod link;
mod monitor;
mod origin;
mod overlaps;
mod part;
mod partitions;
mod plan;
mod publication;
mod reselect;
mod seen;
mod session;
mod signals;
mod slot;
mod snapshot;
mod stream;
mod tables;
mod visibility;
mod window;

use std::sync::Arc;

use coverage::Coverage;
use first::{Beginning, FirstSnapshot};
use guard::Guard;
use origin::History;
use plan::SlotState;
use serde_json::Value as Json;
pub(crate) use slot::drop_slot;
use tables::Survey;
use tidelog_connectors_common::status;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{Error, ErrorClass, Result};

use crate::events::{Chunk, Item};
use crate::offset::{Lsn, Offset, Stored};
use crate::queue::Queue;
use crate::settings::{Settings, SnapshotMode};
use crate::state::{DebeziumRequest, State};

/// One attempt to capture a database.
pub(crate) struct Capture {
    settings: Arc<Settings>,
    /// The session of the snapshot and of the stream.
    connection: Connection,
    sql: Connection,
    survey: Survey,
    stored: Option<Offset>,
    start: Offset,
    state: State,
    beginning: Beginning,
    creates_slot: bool,
}

impl Capture {
    /// Connects, and runs the checks and steps that take little time.
    pub(crate) fn prepare(settings: Arc<Settings>, json: Option<&Json>) -> Result<Self> {
        let stored = json.map(Stored::parse).transpose().map_err(Error::config)?;
        let mut state = json.map(State::parse).transpose()?.unwrap_or_default();
        let mut sql = session::connect(&settings)?;
        let end = session::end_of_log(&mut sql)?;
        let offset = stored.map(|stored| stored.offset);
        if settings.snapshot.mode == SnapshotMode::InitialOnly {
            return Self::prepare_copy(settings, sql, state, offset, end);
        }
        let mut connection = session::connect_for_replication(&settings)?;
        let history = History::read(&mut connection, &settings)?;
        let slot = slot::inspect(&mut sql, &settings)?;
        let mut divergence = None;
        if let Some((origin, offset)) = state.origin.as_ref().zip(offset) {
            divergence = history.divergence(origin, offset);
            if let SlotState::At(position) = slot
                && divergence.is_none()
                && offset.resume <= end
            {
                divergence = history.rewrite(&mut sql, &settings, origin, position, offset)?;
            }
        }
        let plan::Start { offset: start, is_fresh } =
            plan::start(&settings, stored, slot, end, divergence).map_err(Error::config)?;
        let beginning = match offset {
            None if slot != SlotState::Invalidated && !earlier::has_captured(&mut sql, &settings)? => Beginning::Empty,
            Some(offset) if !is_fresh && !offset.is_in_snapshot => Beginning::Repeating,
            Some(_) if !is_fresh && !state.first.is_empty() => Beginning::Resuming,
            _ => Beginning::Replacing,
        };
        if is_fresh {
            state.parts.clear();
        }
        let keeps_slot = matches!(slot, SlotState::At(_));
        let mut survey = publication::prepare(&mut sql, &settings, keeps_slot, stored.is_none())?;
        if slot == SlotState::Invalidated {
            drop_slot(&settings)?;
        }
        if state.origin.as_ref().is_some_and(|origin| !origin.has_same_database(&history.origin)) {
            state = State::default();
        }
        state.origin = Some(history.origin);
        if start.is_in_snapshot {
            // The monitor retries what fails here, and reports it.
            let mut run = |sql: &mut Connection, repair: &publication::Repair| Ok(repair.run(sql).is_ok());
            survey = publication::repair(&mut sql, &settings, survey, &mut run)?;
        } else if !state.first.is_empty() {
            // The user does without the rest of the snapshot, and so needs all changes.
            state.first.clear();
            state.parts.clear();
        }
        signals::adopt(json.map(DebeziumRequest::parse).unwrap_or_default(), &survey, &mut state);
        Ok(Self {
            settings,
            connection,
            sql,
            survey,
            stored: offset,
            start,
            state,
            beginning,
            creates_slot: !keeps_slot,
        })
    }

    /// Prepares a snapshot that no stream follows.
    fn prepare_copy(
        settings: Arc<Settings>,
        mut sql: Connection,
        mut state: State,
        stored: Option<Offset>,
        end: Lsn,
    ) -> Result<Self> {
        let start = stored.unwrap_or(Offset { is_in_snapshot: true, ..Offset::at(end) });
        origin::check_copy(&mut sql, &mut state, start)?;
        let connection = session::connect(&settings)?;
        let survey = Survey::read(&mut sql, &settings)?;
        let beginning = match stored {
            None => Beginning::Empty,
            Some(_) if state.first.is_empty() => Beginning::Replacing,
            Some(_) => Beginning::Resuming,
        };
        Ok(Self { settings, connection, sql, survey, stored, start, state, beginning, creates_slot: false })
    }

    /// Sends records until the queue closes or an error occurs.
    pub(crate) fn run(mut self, queue: &Queue) -> Result<()> {
        hiding::check(&self.survey, &self.settings, &mut self.state)?;
        let mut chunk = Chunk::default();
        chunk.push(Item::State(self.state.to_fields()?));
        queue.send(chunk, &mut || Ok(()))?;
        let takes_snapshot = self.start.is_in_snapshot;
        if takes_snapshot {
            status::set_warnings(audit::findings(&self.survey, &self.settings)?);
        }
        let offset = self.take_snapshot(queue).inspect_err(|error| {
            // A failed task would retain the log for a slot that no offset needs. `error` is the one to report.
            if self.creates_slot && !queue.has_had_offset() && error.class() == ErrorClass::Config {
                let _ = drop_slot(&self.settings);
            }
        })?;
        let Self { settings, connection, mut sql, survey, stored, mut state, .. } = self;
        let is_streaming = settings.snapshot.mode != SnapshotMode::InitialOnly;
        if is_streaming {
            state.tables.get_or_insert_with(|| Coverage::of(&survey, &settings).encode());
        }
        if takes_snapshot || stored != Some(offset) {
            let mut chunk = Chunk::default();
            chunk.push(Item::State(state.to_fields()?));
            chunk.push(Item::Offset(offset));
            let mut guard = Guard::new(&settings, queue);
            queue.send(chunk, &mut || guard.check(&mut sql))?;
        } else {
            queue.set_stored(offset.resume);
        }
        if !is_streaming {
            status::set_activity("the snapshot is complete");
            return Ok(());
        }
        status::set_activity("");
        let start =
            stream::Start { replication: connection, sql, survey, offset, state, is_resuming: stored.is_some() };
        stream::run(&settings, queue, start)
    }

    /// Creates the slot and takes the snapshot, as far as they are needed. Returns where the stream starts.
    fn take_snapshot(&mut self, queue: &Queue) -> Result<Offset> {
        let Self { settings, connection, sql, state, .. } = self;
        let mut offset = self.start;
        if self.creates_slot {
            connection.query(part::BEGIN)?;
            offset =
                Offset { is_in_snapshot: offset.is_in_snapshot, ..Offset::at(slot::create(connection, settings)?) };
        }
        if offset.is_in_snapshot {
            let snapshot = FirstSnapshot { settings, queue, offset, beginning: self.beginning };
            snapshot.run(connection, sql, state, self.creates_slot)?;
        }
        if self.creates_slot || offset.is_in_snapshot {
            connection.query("COMMIT")?;
        }
        Ok(Offset { is_in_snapshot: false, ..offset })
    }
}
