//! Reads the rows of tables in one transaction, in the order of their keys, so that another one can continue. While the
//! queue is full, TCP's flow control pauses the server.

use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, Message, Reader, quote_identifier, quote_literal};
use tidelog_sdk::{Error, Result};

use super::catalog::Catalog;
use super::checkpoints::Checkpoints;
use super::key_column::{compare_key, use_key_operators};
use super::session::{self, execute, now_nanos, scalar};
use super::tables::TableRow;
use crate::events::{Context, Encoder, Markers, Table};
use crate::offset::Offset;
use crate::pgoutput::Cell;
use crate::progress::{Part, Position};
use crate::queue::Queue;
use crate::settings::{Settings, SnapshotMode};
use crate::state::{Request, State};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// A request with its tables.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub request: &'a Request,
    pub table: &'a TableRow,
    /// The table whose topic gets the rows. It differs for a single partition.
    pub target: &'a TableRow,
}

impl<'a> Source<'a> {
    /// Returns the user's query for the table. In Debezium, the filter of a blocking snapshot is one.
    fn own_query(self, settings: &'a Settings) -> Option<&'a str> {
        let is_query = |sql: &&str| sql.split_whitespace().next().is_some_and(|it| it.eq_ignore_ascii_case("select"));
        match self.request.filter.as_deref() {
            None => settings.snapshot.queries.get(&self.target.qualified()).map(String::as_str),
            filter => filter.filter(is_query),
        }
    }

    /// Returns whether the table is read in the order of a key. That cannot be a hidden one, because offsets hold it.
    pub(super) fn is_ordered(self, settings: &'a Settings) -> bool {
        let target = self.target;
        let format = &settings.format;
        let name = target.qualified();
        let is_shown = |column: &String| -> Result<bool> {
            let is_in_value = format.sends(&name, &[], column)? && !format.withholds(&name, &[], column)?;
            Ok(is_in_value || (target.record_key(settings)?.contains(&column) && !format.hides(&name, &[], column)?))
        };
        let is_usable = |column: &String| {
            is_shown(column).unwrap_or(false) && target.column_list.as_ref().is_none_or(|list| list.contains(column))
        };
        self.own_query(settings).is_none() && target.has_ordering_key() && target.key.iter().all(is_usable)
    }
}

pub(super) struct Snapshot<'a> {
    settings: &'a Settings,
    /// A session that has begun a transaction.
    connection: &'a mut Connection,
    output: Checkpoints<'a>,
    catalog: Catalog,
    /// The last table that had rows. Its last row is not sent yet.
    previous: Option<Scan<'a>>,
    /// Whether a row was sent, possibly by an earlier transaction.
    has_begun: bool,
    sent: u64,
}

/// The result of a table's query.
struct Scan<'a> {
    request: &'a Request,
    table: Table,
    /// For each column of the result, its index in the table.
    indexes: Vec<Option<usize>>,
    /// Where the query starts.
    start: Position,
    /// The indexes in the table of the columns by which it is ordered.
    key: Vec<usize>,
    /// The latest row. It is held back, because its marker depends on what follows.
    held: Vec<u8>,
    rows: u64,
}

impl<'a> Snapshot<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        connection: &'a mut Connection,
        state: &'a mut State,
        queue: &'a Queue,
        offset: Offset,
        tick: &'a mut dyn FnMut() -> Result<()>,
    ) -> Result<Self> {
        let xid = scalar(connection, "SELECT pg_snapshot_xmax(pg_current_snapshot())::xid")?;
        let xid = xid.and_then(|xid| xid.parse().ok());
        let context = Context { micros: now_nanos() / 1000, xid, lsn: offset.resume, ..Context::default() };
        let output = Checkpoints::new(Encoder::new(settings, context), state, queue, offset, tick);
        let catalog = Catalog::default();
        Ok(Self { settings, connection, output, catalog, previous: None, has_begun: false, sent: 0 })
    }

    /// Sends the rows, and updates the state's requests. The caller sends the last offset.
    ///
    /// Only the first source may have a position. A `part` gets the tables and is added to the state. With a `limit`,
    /// a table with a key is left unfinished after that many rows.
    pub(super) fn run(mut self, sources: &[Source<'a>], part: Option<Part>, limit: Option<usize>) -> Result<()> {
        if let Some(timeout) = self.settings.snapshot.lock_timeout.filter(|_| !sources.is_empty()) {
            let list = sources.iter().map(|it| it.table.sql()).collect::<Vec<_>>().join(", ");
            let sql = format!("SET LOCAL lock_timeout = {}; LOCK {list} IN ACCESS SHARE MODE", timeout.as_millis());
            execute(self.connection, &sql, "cannot lock the tables of the snapshot")?;
        }
        self.connection.query("SAVEPOINT unlocked")?;
        let Some(first) = sources.first() else { return Ok(()) };
        let mut position = self.resumption(*first)?;
        self.has_begun = position.is_some();
        if let Some(part) = part {
            let tables = sources.iter().map(|source| source.table.oid).collect();
            Part { tables, position: position.clone(), ..part }.add_to(&mut self.output.state.parts);
        }
        for (source, nth) in sources.iter().zip(1..) {
            let title = format!("snapshot of {} (table {nth} of {})", source.table.qualified(), sources.len());
            if let Err(error) = self.read(*source, position.take(), limit, &title) {
                // One missing row would leave a table without a key interrupted. `error` is the one to report.
                if self.previous.as_ref().is_some_and(|scan| scan.key.is_empty()) {
                    let _ = self.finish_previous("last_in_data_collection").and_then(|()| self.output.send_offset());
                }
                return Err(error.context(title));
            }
            // This releases the table's lock, so that schema changes need not wait for the other tables.
            self.connection.query("ROLLBACK TO unlocked")?;
        }
        self.finish_previous("last")?;
        if limit.is_none() {
            tidelog_sdk::info(format!("the snapshot has read {} rows of {} tables", self.sent, sources.len()));
        }
        Ok(())
    }

    /// Returns where a table continues, or `None` if it starts from the beginning.
    fn resumption(&mut self, source: Source<'a>) -> Result<Option<Position>> {
        let request = source.request;
        let Some(position) = &request.position else { return Ok(None) };
        if !position.key.is_empty() && position.key == self.key(source)? {
            return Ok(Some(position.clone()));
        }
        let may_restart = matches!(self.settings.snapshot.mode, SnapshotMode::WhenNeeded | SnapshotMode::Always);
        // A key of another type has another order, and other records.
        let may_truncate = request.truncates || may_restart || !position.key.is_empty();
        if request.is_exact && (!may_truncate || self.settings.format.skips("t")) {
            return Err(Error::config(format!(
                "the snapshot of {} was interrupted, and without a key to resume at it would repeat rows. Set \
                 snapshot.mode=when_needed to send a truncate and the table again (without t in skipped.operations), \
                 or reset the connector's offsets to do so for all tables",
                source.table.qualified()
            )));
        }
        Ok(None)
    }

    /// Returns the columns by which the table is read, as a [`Position`] has them.
    fn key(&mut self, source: Source<'a>) -> Result<Vec<(String, String)>> {
        if !source.is_ordered(self.settings) {
            return Ok(Vec::new());
        }
        let rows = self.connection.query(&format!(
            "SELECT attname, concat(format_type(atttypid, -1), ' COLLATE ' || nullif(attcollation, 0)::regcollation)
            FROM pg_attribute WHERE attrelid = {} AND attnum > 0",
            source.target.oid
        ))?;
        let column = |name: &String| {
            let row = rows.iter().find(|row| row.first().is_some_and(|it| it.as_ref() == Some(name)))?;
            Some((name.clone(), row.get(1)?.clone()?))
        };
        let key: Option<_> = source.target.key.iter().map(column).collect();
        key.ok_or_else(|| Error::retriable(format!("the key of {} has changed", source.target.qualified())))
    }

    fn read(
        &mut self,
        source: Source<'a>,
        position: Option<Position>,
        limit: Option<usize>,
        title: &str,
    ) -> Result<()> {
        let report = |rows| show_progress(title, source.table, rows);
        report(0);
        let is_resumed = position.is_some();
        let mut scan = self.start_query(source, position, limit)?;
        let mut next = Vec::new();
        let mut reported = Instant::now();
        loop {
            match session::receive(self.connection, self.settings, &mut || self.output.checkpoint())? {
                Message { tag: b'T', body } => scan.indexes = column_indexes(body, &scan.table)?,
                Message { tag: b'D', body } => {
                    body.clone_into(&mut next);
                    match scan.rows {
                        0 => self.finish_previous("last_in_data_collection").and_then(|()| self.output.checkpoint())?,
                        1 if !is_resumed => self.send_held(&mut scan, "first_in_data_collection")?,
                        _ => self.send_held(&mut scan, "true")?,
                    }
                    std::mem::swap(&mut scan.held, &mut next);
                    scan.rows += 1;
                }
                Message { tag: b'Z', .. } => break,
                _ => {}
            }
            if self.output.encoder.chunk.is_full() {
                self.output.checkpoint()?;
                if reported.elapsed() >= PROGRESS_INTERVAL {
                    report(scan.rows);
                    reported = Instant::now();
                }
            }
        }
        if source.own_query(self.settings).is_some() {
            check_not_rewritten(self.connection, source.table)?;
        }
        self.output.checkpoint()?;
        // The row beyond the limit only shows that the table has more.
        let is_cut = !scan.key.is_empty() && limit.is_some_and(|limit| scan.rows > limit as u64);
        if scan.rows == 0 {
            self.output.finish(source.request)?;
        } else if !is_cut {
            self.previous = Some(scan);
        }
        Ok(())
    }

    fn start_query(
        &mut self,
        source: Source<'a>,
        position: Option<Position>,
        limit: Option<usize>,
    ) -> Result<Scan<'a>> {
        let Source { request, target, .. } = source;
        let mut definition = self.catalog.current(self.connection, target, &self.settings.format)?;
        self.output.state.add_renames(target.oid, &mut definition);
        let table = Table::new(definition, &self.settings.format)?;
        let start = match position {
            Some(position) => position,
            None => Position { key: self.key(source)?, after: Vec::new() },
        };
        let index = |(name, _): &(String, String)| table.definition.columns.iter().position(|it| it.name == *name);
        let key: Vec<usize> = start.key.iter().filter_map(index).collect();
        if let Some(query) = source.own_query(self.settings) {
            match request.filter {
                Some(_) => session::send_statement(self.connection, query)?,
                None => self.connection.send_query(query)?,
            }
        } else {
            self.select(source, &table, &key, &start, limit)?;
        }
        // An exact snapshot that starts a table again has passed `resumption`.
        if start.after.is_empty() && (request.truncates || (request.is_exact && request.position.is_some())) {
            self.output.encoder.context.now_nanos = now_nanos();
            self.output.encoder.row(&table, "t", None, None, None);
        }
        Ok(Scan { request, table, indexes: Vec::new(), start, key, held: Vec::new(), rows: 0 })
    }

    /// Sends the query for the rows after `start`.
    fn select(
        &mut self,
        source: Source<'a>,
        table: &Table,
        key: &[usize],
        start: &Position,
        limit: Option<usize>,
    ) -> Result<()> {
        let name = |index: &usize| quote_identifier(&table.definition.columns[*index].name);
        let mut columns = used_columns(table);
        columns.extend(key.iter().filter(|index| !table.uses(**index)).map(|index| (*index, name(index))));
        if limit.is_some() {
            // The stream waits during the query, so the query does not wait for a migration.
            self.connection.query("SET LOCAL lock_timeout = '200ms'; SET LOCAL enable_sort = off")?;
        }
        lock(self.connection, source, &columns)?;
        let columns = columns.into_iter().map(|(_, name)| name).collect::<Vec<_>>().join(", ");
        let filter = source.request.filter.as_deref();
        let mut query =
            format!("SELECT {columns} FROM {} WHERE {}", source.table.sql(), condition(source.target, filter));
        if !start.after.is_empty() {
            self.connection.query(&use_key_operators(source.target.oid))?;
            query += &format!(" AND {}", compare_key(&table.definition, &source.target.key, ">", &start.after));
        }
        if !key.is_empty() {
            query += &format!(" ORDER BY {}", key.iter().map(name).collect::<Vec<_>>().join(", "));
            query.extend(limit.map(|limit| format!(" LIMIT {}", limit + 1)));
        }
        // The replication connection of the first snapshot accepts only simple queries.
        match filter {
            Some(_) => session::send_statement(self.connection, &query),
            None => Ok(self.connection.send_query(&query)?),
        }
    }

    fn finish_previous(&mut self, marker: &'static str) -> Result<()> {
        let Some(mut scan) = self.previous.take() else { return Ok(()) };
        self.send_held(&mut scan, marker)?;
        self.output.finish(scan.request)
    }

    fn send_held(&mut self, scan: &mut Scan<'a>, marker: &'static str) -> Result<()> {
        let (mut cells, mut reader) = (vec![Cell::Absent; scan.table.definition.columns.len()], Reader(&scan.held));
        for index in scan.indexes.iter().take(reader.u16()?.into()) {
            if let (value, Some(index)) = (reader.value()?, index) {
                cells[*index] = value.map_or(Cell::Null, Cell::Text);
            }
        }
        scan.table.admit(&cells, &self.settings.format)?;
        let request = scan.request;
        let has_joined = request.is_exact && !request.truncates && !self.output.is_first_snapshot();
        let markers = match marker {
            _ if has_joined || request.is_reread => Markers::both("incremental"),
            // Debezium calls the only row of the first table `first`, which hides from readers that it has ended.
            "last_in_data_collection" if !self.has_begun => Markers { source: "first", header: marker },
            _ if !self.has_begun && marker != "last" => Markers::both("first"),
            _ => Markers::both(marker),
        };
        self.output.encoder.context.now_nanos = now_nanos();
        self.output.encoder.snapshot_row(&scan.table, &cells, markers, request.is_reread);
        let (_, position) = self.output.open.get_or_insert_with(|| (request, scan.start.clone()));
        position.after.resize_with(scan.key.len(), String::new);
        for (value, index) in position.after.iter_mut().zip(&scan.key) {
            if let Cell::Text(text) = cells[*index] {
                value.clear();
                value.push_str(&String::from_utf8_lossy(text));
            }
        }
        self.has_begun = true;
        self.sent += 1;
        Ok(())
    }
}

pub(super) fn show_progress(title: &str, table: &TableRow, rows: u64) {
    status::set_activity(match table.estimated_rows as u64 {
        estimate if estimate > rows => format!("{title}: {rows} of about {estimate} rows"),
        _ => format!("{title}: {rows} rows"),
    });
}

/// Returns the index and the quoted name of each column that records need.
pub(super) fn used_columns(table: &Table) -> Vec<(usize, String)> {
    let used = table.definition.columns.iter().enumerate().filter(|(index, _)| table.uses(*index));
    used.map(|(index, column)| (index, quote_identifier(&column.name))).collect()
}

/// Combines the publication's row filter with that of a signal, which may end with a comment.
pub(super) fn condition(table: &TableRow, filter: Option<&str>) -> String {
    format!("({}) AND ({}\n)", table.row_filter.as_deref().unwrap_or("true"), filter.unwrap_or("true"))
}

/// Keeps the table from being altered, and fails if that has happened since the transaction began.
pub(super) fn lock(connection: &mut Connection, source: Source<'_>, columns: &[(usize, String)]) -> Result<()> {
    // The SQLSTATEs of an undefined table and an undefined column.
    const UNDEFINED_NAMES: [&str; 2] = ["42P01", "42703"];
    let columns = columns.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(", ");
    match connection.query(&format!("SELECT {columns} FROM {} LIMIT 0", source.table.sql())) {
        Ok(_) => check_not_rewritten(connection, source.table),
        Err(error) if error.code().is_some_and(|code| UNDEFINED_NAMES.contains(&code)) => Err(Error::retriable(error)),
        Err(error) => Err(error.into()),
    }
}

/// A table that ALTER TABLE has rewritten looks empty to an older snapshot, and the stream does not have its rows.
/// `pg_class` shows the table's file as of the snapshot, and the function its current file. A query by name would read
/// another table if this one has been renamed or replaced.
fn check_not_rewritten(connection: &mut Connection, table: &TableRow) -> Result<()> {
    let oid = table.oid;
    let name = quote_literal(&format!("{}.{}", quote_identifier(&table.schema), quote_identifier(&table.name)));
    let sql = format!(
        "SELECT relname::text FROM pg_class
        WHERE relkind = 'r' AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid)
        AND oid IN (SELECT {oid}::oid UNION SELECT relid::oid FROM pg_partition_tree({oid}::oid))
        UNION ALL SELECT {name} WHERE to_regclass({name})::oid IS DISTINCT FROM {oid}"
    );
    match scalar(connection, &sql)? {
        Some(name) => Err(Error::retriable(format!(
            "{name} was rewritten or truncated during the snapshot, which snapshot.locking.mode=shared prevents"
        ))),
        None => Ok(()),
    }
}

/// Finds the columns of a RowDescription in the table.
fn column_indexes(description: &[u8], table: &Table) -> Result<Vec<Option<usize>>> {
    let mut reader = Reader(description);
    let count = reader.u16()?;
    let index = |_| {
        let (name, _type_and_format) = (reader.string()?, reader.array::<18>()?);
        Ok(table.definition.columns.iter().position(|column| column.name == name))
    };
    (0..count).map(index).collect()
}
