//! Takes the snapshots that are due while the connector streams.
//!
//! An incremental snapshot alternates with the stream chunk by chunk, and the offset has its cursor. A blocking one
//! pauses the stream. An exact one, which adds rows that the topic lacks, is a series of short blocking ones. All start
//! between transactions, on a session of their own. If a signal's snapshot fails, the status reports it and the stream
//! continues. The failure of an automatic one stops the task, because its topic would stay wrong.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{ErrorClass, Result};

use super::alterations;
use super::chunks::ChunkReader;
use super::guard::Guard;
use super::part;
use super::session::{self, scalar};
use super::snapshot::{self, Snapshot, Source};
use super::tables::{Survey, TableRow};
use super::window::Window;
use crate::events::Decoder;
use crate::offset::{Lsn, Offset};
use crate::progress::{Part, View};
use crate::queue::{Queue, TICK};
use crate::settings::Settings;
use crate::state::{Cursor, Request, State};

/// Only the latest transactions of the stream can still be hidden from queries.
const RECENT_MAX: usize = 10_000;
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Keeps the replication connection alive, and checks for a shutdown. It takes the guard of a blocking snapshot.
pub(super) type Tick<'a> = &'a mut dyn FnMut(Option<&mut Guard<'_>>) -> Result<()>;

pub(super) struct Backfill<'a> {
    settings: &'a Settings,
    queue: &'a Queue,
    connection: Option<Connection>,
    reader: ChunkReader<'a>,
    chunk: Option<PendingChunk>,
    /// The transactions that were streamed since the last chunk.
    recent: VecDeque<u32>,
    /// The table that has just joined the stream, with the transactions that were writing to it then.
    writers: Option<(u32, Vec<String>)>,
    /// The stream first reaches this position, so that a signal can stop a snapshot that makes the task fail.
    not_before: Lsn,
    /// The request for whose next part `not_before` was set.
    awaited: Option<Request>,
    /// `None` while there is nothing to do.
    due_at: Option<Instant>,
}

/// A chunk that is read and not yet sent.
struct PendingChunk {
    window: Window,
    request: Request,
    next: Option<Cursor>,
}

impl<'a> Backfill<'a> {
    pub(super) fn new(settings: &'a Settings, queue: &'a Queue, sql: &mut Connection, state: &State) -> Result<Self> {
        // An earlier attempt may have streamed these.
        let waiting = sql.query("SELECT backend_xid FROM pg_stat_activity WHERE wait_event = 'SyncRep'")?;
        Ok(Self {
            settings,
            queue,
            connection: None,
            reader: ChunkReader::new(settings),
            chunk: None,
            recent: waiting.iter().flatten().flatten().filter_map(|xid| xid.parse().ok()).collect(),
            writers: None,
            not_before: if state.requests.is_empty() { Lsn(0) } else { session::end_of_log(sql)? },
            awaited: None,
            due_at: Some(Instant::now()),
        })
    }

    pub(super) fn observe_transaction(&mut self, xid: u32) {
        if self.recent.len() >= RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(xid);
    }

    pub(super) fn window(&mut self) -> Option<&mut Window> {
        self.chunk.as_mut().map(|chunk| &mut chunk.window)
    }

    /// Adapts to a change of the requests.
    pub(super) fn review(&mut self, state: &State) {
        self.chunk.take_if(|chunk| state.is_paused || !state.requests.contains(&chunk.request));
        self.due_at.get_or_insert_with(Instant::now);
    }

    pub(super) fn is_due(&self, now: Instant, decoder: &Decoder<'_>) -> bool {
        let position = self.chunk.as_ref().map_or(self.not_before, |chunk| chunk.window.end);
        self.due_at.is_some_and(|at| at <= now)
            && decoder.is_between_transactions()
            && decoder.offset().resume >= position
    }

    /// Sends the pending chunk, if there is one, and returns whether there was.
    pub(super) fn finish_chunk(&mut self, decoder: &mut Decoder<'_>, state: &mut State) -> bool {
        let Some(PendingChunk { mut window, request, next }) = self.chunk.take() else { return false };
        window.send_all(decoder);
        if let Some(index) = state.requests.iter().position(|other| *other == request) {
            match next {
                Some(cursor) => state.requests[index].cursor = Some(cursor),
                None => _ = state.requests.remove(index),
            }
        }
        true
    }

    /// Reads a chunk or takes a blocking snapshot. All earlier records must be in the queue.
    pub(super) fn step(&mut self, survey: &Survey, state: &mut State, offset: Offset, tick: Tick<'_>) -> Result<()> {
        let due = state.requests.clone();
        let sources = due.iter().filter_map(|request| {
            let table = survey.table(request.oid)?;
            Some(Source { request, table, target: survey.captured_as(table)? })
        });
        let mut sources = sources.filter(|it| !it.request.needs_signal && it.request.error.is_none());
        let first = if state.is_paused { None } else { sources.next() };
        let Some(first) = first else {
            status::set_activity(if state.is_paused {
                "the snapshot is paused: send a resume-snapshot signal"
            } else {
                ""
            });
            self.connection = None;
            self.due_at = None;
            return Ok(());
        };
        let mut batch = vec![first];
        if self.is_blocking(first) && !first.request.is_automatic() {
            let is_plain = |it: &Request| !it.is_new && !it.is_automatic() && it.position.is_none();
            batch.extend(sources.take_while(|it| self.is_blocking(*it) && is_plain(it.request)));
        }
        let Err(error) = self.read(&batch, state, offset, tick) else { return Ok(()) };
        self.connection = None;
        // The cause may be the end of the task or of the stream.
        self.queue.check_open()?;
        tick(None)?;
        let is_retriable = error.class() == ErrorClass::Retriable;
        // The stream's next offset would commit the rows of a table that cannot be resumed.
        let is_interrupted = state.requests.iter().any(|request| request.is_exact && request.is_interrupted());
        if is_interrupted || (first.request.is_automatic() && !is_retriable) {
            return Err(error);
        }
        if is_retriable {
            status::set_activity(format!("snapshot of {}: trying again after {error}", first.table.qualified()));
            self.due_at = Some(Instant::now() + RETRY_INTERVAL);
            return Ok(());
        }
        for request in state.requests.iter_mut().filter(|it| batch.iter().any(|source| source.request.is_same(it))) {
            request.error = Some(format!("{:.300}", error.to_string()));
        }
        Ok(())
    }

    fn is_blocking(&self, source: Source<'_>) -> bool {
        source.request.is_blocking || source.request.is_exact || !source.is_ordered(self.settings)
    }

    fn read(&mut self, batch: &[Source<'_>], state: &mut State, offset: Offset, tick: Tick<'_>) -> Result<()> {
        let first = batch[0];
        let request = first.request;
        let title = format!("snapshot of {}", first.table.qualified());
        let mut connection = self.connection.take().map_or_else(|| session::connect(self.settings), Ok)?;
        let is_blocking = self.is_blocking(first);
        if is_blocking && request.is_automatic() && self.awaited.as_ref() != Some(request) {
            // Changes of a replaced table, or with its earlier columns, must not follow the rows.
            self.not_before = session::end_of_log(&mut connection)?;
            self.awaited = Some(request.clone());
            self.connection = Some(connection);
            return Ok(());
        }
        // The stream has passed the truncation of a partition without a truncate.
        if request.truncation.is_some() && !self.settings.snapshot.allows(&first.target.qualified())? {
            if self.settings.snapshot.rereads {
                return Err(alterations::refusal(&alterations::truncated_partition(first.target)));
            }
            state.requests.retain(|other| other != request);
            return Ok(());
        }
        let is_starting = request.cursor.is_none() && request.position.is_none();
        let has_writers = request.is_new && is_starting && self.has_writers(&mut connection, first.table)?;
        let is_standby = part::is_standby(&mut connection)?;
        let (view, end) = if request.is_exact && !has_writers {
            part::begin(&mut connection, self.settings)?
        } else {
            connection.query(part::BEGIN)?;
            (View::read(&mut connection)?, session::end_of_log(&mut connection)?)
        };
        self.recent.retain(|xid| view.misses(*xid));
        if has_writers || !self.recent.is_empty() {
            status::set_activity(format!("{title}: waiting for open transactions to end"));
            self.due_at = Some(Instant::now() + TICK);
        } else if is_blocking {
            self.awaited = None;
            let mut guard = Guard::for_snapshot(self.settings, self.queue, &mut connection)?;
            let part = request.is_exact.then(|| Part { view, end, tables: Vec::new(), position: None });
            // On a standby, each part would wait for a new slot.
            let limit = (request.is_exact && !is_standby).then_some(self.settings.snapshot.chunk_rows);
            Snapshot::new(self.settings, &mut connection, state, self.queue, offset, &mut || tick(Some(&mut guard)))?
                .run(batch, part, limit)?;
        } else {
            // The stream waits during the query, so the query does not wait for a migration.
            connection.query("SET LOCAL lock_timeout = '200ms'")?;
            let rows = self.reader.read(&mut connection, first, state, offset.resume, &mut || tick(None))?;
            match &rows.next {
                Some(cursor) => snapshot::show_progress(&format!("incremental {title}"), first.table, cursor.rows),
                None => tidelog_sdk::info(format!("the incremental {title} has read its last chunk")),
            }
            let window = Window::new(first.target.oid, view, end, rows.items);
            self.chunk = Some(PendingChunk { window, request: request.clone(), next: rows.next });
        }
        connection.query("ROLLBACK")?;
        self.connection = Some(connection);
        Ok(())
    }

    /// Returns whether a transaction is still open that may have changed the table before it was published. Neither the
    /// stream nor a snapshot would have that change.
    fn has_writers(&mut self, connection: &mut Connection, table: &TableRow) -> Result<bool> {
        let oid = table.oid;
        let sql = format!(
            "SELECT string_agg(DISTINCT virtualtransaction, ' ') FROM pg_locks
            WHERE mode = 'RowExclusiveLock'
            AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
            AND (relation = {oid} OR relation IN (SELECT inhrelid FROM pg_inherits
                WHERE {oid} IN (SELECT relid::oid FROM pg_partition_ancestors(inhrelid))))"
        );
        let current = scalar(connection, &sql)?.unwrap_or_default();
        let current: Vec<String> = current.split_whitespace().map(str::to_owned).collect();
        let mut writers = match self.writers.take() {
            Some((table, writers)) if table == oid => writers,
            _ => current.clone(),
        };
        writers.retain(|writer| current.contains(writer));
        self.writers = (!writers.is_empty()).then_some((oid, writers));
        Ok(self.writers.is_some())
    }
}
