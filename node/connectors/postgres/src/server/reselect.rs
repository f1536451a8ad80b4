//! Reads the large (TOAST) values that the stream omits from an update that has not changed them.
//!
//! Such an update and the messages after it are held back, so that one round trip serves many rows. The query runs once
//! it sees the update's transaction. If it finds a newer value, the stream has a later event with that value. If it
//! finds no row, the stream has a later event that deletes the row or moves it to another key, and that event replaces
//! the update. Either way, the last event of each key equals the table.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, Error as ClientError, Message as Response, data_row};
use tidelog_sdk::{Error, Result};

use super::key_column::use_key_operators;
use super::layout::{self, Layout};
use super::tables::Survey;
use crate::events::{Decoder, Table};
use crate::pgoutput::{Cell, Change, Message};
use crate::progress::View;
use crate::settings::Settings;

const HELD_BYTES_MAX: usize = 512 * 1024;
/// Roughly the size of a held message without its body.
const MESSAGE_BYTES: usize = 100;
/// Further rows of a response are discarded, and later queries have fewer rows.
const VALUE_BYTES_MAX: usize = 8 << 20;
const ROWS_FIRST: usize = 16;
const ROWS_MAX: usize = 1024;
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const LOCK_NOT_AVAILABLE: &str = "55P03";
const REMEDY: &str = "set unavailable.value.placeholder and tidelog.reselect.on.key.change=false to send a placeholder";

type Row = Vec<Option<Vec<u8>>>;

pub(super) struct Reselect<'a> {
    settings: &'a Settings,
    /// The bodies of messages. The first has a lookup.
    held: VecDeque<(Vec<u8>, Option<Lookup>)>,
    held_bytes: usize,
    /// The transaction of the latest message.
    xid: u32,
    rows_max: usize,
}

/// The values that a change lacks.
struct Lookup {
    oid: u32,
    xid: u32,
    columns: Vec<usize>,
    /// The texts of the table's own key, unless one is null or missing.
    key: Option<Vec<String>>,
    changes_key: bool,
}

/// What the table has for a lookup. The default leaves the change as it is.
#[derive(Default)]
pub(super) struct Outcome {
    values: Vec<(usize, Option<Vec<u8>>)>,
    /// The columns whose values no longer exist.
    dropped: Vec<usize>,
    /// Whether a later event removes the row from its key.
    is_superseded: bool,
    changes_key: bool,
}

impl<'a> Reselect<'a> {
    pub(super) fn new(settings: &'a Settings) -> Self {
        Self { settings, held: VecDeque::new(), held_bytes: 0, xid: 0, rows_max: ROWS_FIRST }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.held_bytes >= HELD_BYTES_MAX
    }

    /// Returns whether it has kept the message. If not, the caller must take the held messages before it handles this
    /// one, so that all lookups of a table have the same columns.
    pub(super) fn hold(&mut self, body: &[u8], message: &Message<'_>, decoder: &Decoder<'_>) -> bool {
        let mut lookup = None;
        match message {
            Message::Begin { xid, .. } => self.xid = *xid,
            Message::Change(change) => lookup = self.lookup(change, decoder),
            Message::Commit { .. } | Message::Origin { .. } => {}
            _ => return false,
        }
        if lookup.is_none() && self.held.is_empty() {
            return false;
        }
        self.held_bytes += body.len() + MESSAGE_BYTES;
        self.held.push_back((body.to_vec(), lookup));
        true
    }

    /// A row filter can turn an update into an insert, which then omits values too.
    fn lookup(&self, change: &Change<'_>, decoder: &Decoder<'_>) -> Option<Lookup> {
        let new = change.new.as_deref().filter(|new| new.contains(&Cell::Unchanged))?;
        let table = decoder.table(change.oid)?;
        let old = change.old.as_deref();
        let width = table.definition.columns.len();
        if !self.settings.reselects || new.len() != width || old.is_some_and(|old| old.len() != width) {
            return None;
        }
        let changes_key = old.is_some_and(|old| table.changes_key(old, new));
        let format = &self.settings.format;
        // A consumer can replace a placeholder with the value that it has under the same key.
        if !changes_key && (format.placeholder.is_some() || (change.is_update && format.skips("u"))) {
            return None;
        }
        let cell = |index: usize| match (new[index], old.map(|old| old[index])) {
            (Cell::Unchanged, Some(logged @ Cell::Text(_))) => logged,
            (cell, _) => cell,
        };
        let columns: Vec<usize> = (0..width).filter(|it| cell(*it) == Cell::Unchanged && table.uses(*it)).collect();
        let text = |index: &usize| match cell(*index) {
            Cell::Text(bytes) => String::from_utf8(bytes.to_vec()).ok(),
            _ => None,
        };
        let key = table.definition.key.iter().map(text).collect();
        (!columns.is_empty()).then_some(Lookup { oid: change.oid, xid: self.xid, columns, key, changes_key })
    }

    /// Returns the first held messages, each with its values. It returns at least one, and calls `tick` while it waits.
    ///
    /// Fails if the server refuses the query, for example for a missing privilege, so that a restart can read them.
    pub(super) fn take(
        &mut self,
        connection: &mut Connection,
        decoder: &Decoder<'_>,
        survey: &Survey,
        tick: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Vec<(Vec<u8>, Option<Outcome>)>> {
        let lookups: Vec<&Lookup> = self.held.iter().filter_map(|(_, it)| it.as_ref()).take(self.rows_max).collect();
        let mut tables = BTreeMap::new();
        for lookup in &lookups {
            tables.extend(decoder.table(lookup.oid).map(|table| (lookup.oid, table)));
        }
        wait_until_visible(connection, &lookups, tick)?;
        let outcomes = self.read(connection, &lookups, &tables, survey, tick)?;
        let count = outcomes.len();
        self.rows_max = if count < lookups.len() { count.max(1) } else { (2 * count).clamp(self.rows_max, ROWS_MAX) };
        self.held_bytes = 0;
        let mut outcomes = outcomes.into_iter();
        let mut ready = Vec::new();
        while let Some((body, lookup)) = self.held.pop_front_if(|(_, it)| it.is_none() || outcomes.len() > 0) {
            ready.push((body, if lookup.is_some() { outcomes.next() } else { None }));
        }
        Ok(ready)
    }

    /// Returns the outcomes of the first lookups.
    fn read(
        &self,
        connection: &mut Connection,
        lookups: &[&Lookup],
        tables: &BTreeMap<u32, &Table>,
        survey: &Survey,
        tick: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Vec<Outcome>> {
        let mut layouts = layout::read(connection, tables, survey)?;
        loop {
            tick()?;
            let statement = |it: &&Lookup| {
                layouts.get(&it.oid)?.query(&tables.get(&it.oid)?.definition, &it.columns, it.key.as_deref()?)
            };
            let statements: Vec<Option<String>> = lookups.iter().map(statement).collect();
            let response = query(connection, tables, &statements);
            // If a table was altered meanwhile, the names in the query may have meant other columns.
            let current = layout::read(connection, tables, survey)?;
            match response {
                _ if current != layouts => layouts = current,
                Err(error) if error.code() == Some(LOCK_NOT_AVAILABLE) => {}
                Err(error) if error.is_retriable() => return Err(error.into()),
                Err(error) => {
                    let names = status::list(tables.values().map(|table| table.name.clone()));
                    return Err(Error::config(format!(
                        "cannot read the unchanged large values of updated rows of {names}: {error}. Let the user \
                         select the rows and restart the task, or {REMEDY}"
                    )));
                }
                Ok(results) => {
                    let mut results = results.into_iter();
                    let mut outcomes = Vec::new();
                    for (lookup, statement) in lookups.iter().zip(&statements) {
                        let rows = if statement.is_some() { results.next() } else { None };
                        if statement.is_some() && rows.is_none() {
                            break;
                        }
                        let outcome = self.outcome(lookup, layouts.get(&lookup.oid), rows);
                        if outcome.is_superseded
                            && let Some(Table { name, .. }) = tables.get(&lookup.oid)
                        {
                            status::report(format!(
                                "later events of {name} have replaced updates whose large values were already gone: \
                                 set REPLICA IDENTITY FULL to get every version of a row"
                            ));
                        }
                        outcomes.push(outcome);
                    }
                    return Ok(outcomes);
                }
            }
        }
    }

    /// Without `rows`, there was no query. A value that stays omitted becomes the placeholder or a bad record.
    fn outcome(&self, lookup: &Lookup, layout: Option<&Layout>, rows: Option<Vec<Row>>) -> Outcome {
        let format = &self.settings.format;
        let (present, dropped): (Vec<usize>, _) =
            lookup.columns.iter().partition(|index| layout.is_some_and(|layout| layout.has(**index)));
        let mut outcome = Outcome { dropped, changes_key: lookup.changes_key, ..Outcome::default() };
        match rows {
            Some(mut rows) if rows.len() == 1 => outcome.values = present.into_iter().zip(rows.remove(0)).collect(),
            // No later event would replace the update.
            Some(rows) if rows.is_empty() && format.skips("d") => outcome.dropped.extend(present),
            Some(rows) => outcome.is_superseded = rows.is_empty(),
            None => {}
        }
        if format.placeholder.is_some() { Outcome { values: outcome.values, ..Outcome::default() } } else { outcome }
    }
}

impl Outcome {
    pub(super) fn apply<'a>(&'a self, change: &mut Change<'a>) {
        if self.is_superseded {
            // The old key must still be deleted.
            change.old.take_if(|_| !self.changes_key);
            change.new = None;
            change.is_update = false;
        }
        let Some(new) = &mut change.new else { return };
        for (index, value) in &self.values {
            new[*index] = value.as_deref().map_or(Cell::Null, Cell::Text);
        }
        for index in &self.dropped {
            new[*index] = Cell::Absent;
        }
    }
}

/// A commit reaches the stream before queries see it. They would find an older value, or miss a new row.
fn wait_until_visible(
    connection: &mut Connection,
    lookups: &[&Lookup],
    tick: &mut dyn FnMut() -> Result<()>,
) -> Result<()> {
    let deadline = Instant::now() + VISIBILITY_TIMEOUT;
    loop {
        let view = View::read(connection)?;
        let Some(Lookup { xid, .. }) = lookups.iter().find(|lookup| view.misses(lookup.xid)) else { return Ok(()) };
        // The commit may be waiting for this connector, and can go on with another standby once the stream has ended.
        if Instant::now() >= deadline {
            return Err(Error::retriable(format!(
                "cannot read the large values of transaction {xid}, whose commit is waiting for a synchronous standby: \
                 start that standby, and keep the connector out of synchronous_standby_names"
            )));
        }
        tick()?;
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Runs the statements in one round trip, and returns the rows of the first ones.
fn query(
    connection: &mut Connection,
    tables: &BTreeMap<u32, &Table>,
    statements: &[Option<String>],
) -> Result<Vec<Vec<Row>>, ClientError> {
    // The server would end a deadlock with a migration only after a second, and might cancel the migration.
    let mut sql = "SET LOCAL lock_timeout = '200ms';".to_owned();
    sql.extend(tables.keys().map(|oid| use_key_operators(*oid) + ";"));
    sql.extend(statements.iter().flatten().map(String::as_str));
    connection.send_query(&sql)?;
    let mut results: Vec<Vec<Row>> = Vec::new();
    let mut bytes = 0;
    loop {
        match connection.receive() {
            Ok(Response { tag: b'Z', .. }) => return Ok(results.into_iter().skip(tables.len()).collect()),
            Ok(Response { tag: b'T', .. }) if bytes < VALUE_BYTES_MAX => results.push(Vec::new()),
            // This start of a result is the end of the last one that is kept.
            Ok(Response { tag: b'T', .. }) => bytes = usize::MAX,
            Ok(Response { tag: b'D', body }) if bytes < usize::MAX => {
                bytes += body.len();
                let row = data_row(body)?.into_iter().map(|value| value.map(<[u8]>::to_vec)).collect();
                results.last_mut().ok_or_else(ClientError::malformed)?.push(row);
            }
            Ok(_) => {}
            Err(error) => {
                if error.code().is_some() {
                    // After a fatal error the server closes the connection, and `error` has the cause.
                    let _ = connection.finish();
                }
                return Err(error);
            }
        }
    }
}
