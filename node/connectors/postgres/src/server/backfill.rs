//! Takes the snapshots that are due while the connector streams.
//!
//! An incremental snapshot alternates with the stream chunk by chunk, and the offset has its cursor. A blocking one
//! pauses the stream, and is repeated if it is interrupted. Both start between transactions, on a session of their own.
//! A snapshot that fails is reported in the status, and does not stop the stream.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{ErrorClass, Result};

use super::chunks::{ChunkReader, Source};
use super::guard::Guard;
use super::session::{self, scalar};
use super::snapshot::{self, Selection, Snapshot};
use super::tables::{Survey, TableRow};
use super::window::{View, Window};
use crate::events::Decoder;
use crate::offset::{Lsn, Offset};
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
        let sources = state.requests.iter().filter_map(|request| {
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
        if self.is_blocking(first) {
            batch.extend(sources.take_while(|it| self.is_blocking(*it) && !it.request.is_new));
        }
        let result = self.read(&batch, offset, tick);
        let requests: Vec<Request> = batch.iter().map(|source| source.request.clone()).collect();
        match result {
            Ok(false) => self.due_at = Some(Instant::now() + TICK),
            Ok(true) if self.chunk.is_some() => {}
            Ok(true) => state.requests.retain(|request| !requests.contains(request)),
            Err(error) => {
                self.connection = None;
                // The cause may be the end of the task or of the stream.
                self.queue.check_open()?;
                tick(None)?;
                if error.class() == ErrorClass::Retriable {
                    status::set_activity(format!(
                        "snapshot of {}: trying again after {error}",
                        first.table.qualified()
                    ));
                    self.due_at = Some(Instant::now() + RETRY_INTERVAL);
                } else {
                    for request in state.requests.iter_mut().filter(|request| requests.contains(request)) {
                        request.error = Some(format!("{:.300}", error.to_string()));
                    }
                }
            }
        }
        Ok(())
    }

    /// A table without a key, or with a query of its own, cannot be read in chunks. Neither can one whose key is
    /// hidden, because offsets hold the key of the last chunk.
    fn is_blocking(&self, Source { request, target, .. }: Source<'_>) -> bool {
        let has_query = request.filter.is_none() && self.settings.snapshot.queries.contains_key(&target.qualified());
        let is_hidden = |column: &String| self.settings.format.hides(&target.qualified(), &[], column).unwrap_or(true);
        request.is_blocking || has_query || !target.has_ordering_key() || target.key.iter().any(is_hidden)
    }

    /// Returns `false` if the snapshot must wait for other transactions.
    fn read(&mut self, batch: &[Source<'_>], offset: Offset, tick: Tick<'_>) -> Result<bool> {
        let first = batch[0];
        let title = format!("snapshot of {}", first.table.qualified());
        let mut connection = self.connection.take().map_or_else(|| session::connect(self.settings), Ok)?;
        let has_writers =
            first.request.is_new && first.request.cursor.is_none() && self.has_writers(&mut connection, first.table)?;
        connection.query(snapshot::BEGIN)?;
        let view = View::read(&mut connection)?;
        self.recent.retain(|xid| view.misses(*xid));
        let is_ready = !has_writers && self.recent.is_empty();
        if !is_ready {
            status::set_activity(format!("{title}: waiting for open transactions to end"));
        } else if self.is_blocking(first) {
            let mut guard = Guard::for_snapshot(self.settings, self.queue, &mut connection)?;
            let tables: Vec<_> =
                batch.iter().map(|it| Selection { table: it.target, filter: it.request.filter.as_deref() }).collect();
            Snapshot::new(self.settings, &mut connection, self.queue, offset, &mut || tick(Some(&mut guard)))?
                .run(&tables)?;
        } else {
            // The stream waits during the query, so the query does not wait for a migration.
            connection.query("SET LOCAL lock_timeout = '200ms'")?;
            let end = session::end_of_log(&mut connection)?;
            let rows = self.reader.read(&mut connection, first, offset.resume, &mut || tick(None))?;
            match &rows.next {
                Some(cursor) => snapshot::show_progress(&format!("incremental {title}"), first.table, cursor.rows),
                None => tidelog_sdk::info(format!("the incremental {title} has read its last chunk")),
            }
            let window = Window::new(first.target.oid, view, end, rows.items);
            self.chunk = Some(PendingChunk { window, request: first.request.clone(), next: rows.next });
        }
        connection.query("ROLLBACK")?;
        self.connection = Some(connection);
        Ok(is_ready)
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
