//! Reads the rows of tables in one transaction. While the queue is full, TCP's flow control pauses the server.

use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, Message, Reader, quote_identifier, quote_literal};
use tidelog_sdk::{Error, Result};

use super::catalog::Catalog;
use super::session::{self, execute, now_nanos, scalar};
use super::tables::TableRow;
use crate::events::{Context, Encoder, Item, Table};
use crate::offset::Offset;
use crate::pgoutput::Cell;
use crate::queue::Queue;
use crate::settings::Settings;

pub(super) const BEGIN: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Snapshot<'a> {
    settings: &'a Settings,
    /// A session that has run [`BEGIN`].
    connection: &'a mut Connection,
    queue: &'a Queue,
    /// The offset of all records, from which a task would repeat the snapshot.
    offset: Offset,
    /// Called regularly.
    tick: &'a mut dyn FnMut() -> Result<()>,
    encoder: Encoder<'a>,
    catalog: Catalog,
    /// The last table that had rows. Its last row is not sent yet.
    previous: Option<Scan>,
    sent: u64,
}

/// A table to read, with the condition or the whole query that a signal has for it.
pub(super) struct Selection<'a> {
    pub table: &'a TableRow,
    pub filter: Option<&'a str>,
}

/// The result of a table's query.
struct Scan {
    table: Table,
    /// For each column of the result, its index in the table.
    indexes: Vec<Option<usize>>,
    /// The latest row. It is held back, because its marker depends on what follows.
    held: Vec<u8>,
    rows: u64,
}

impl<'a> Snapshot<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        connection: &'a mut Connection,
        queue: &'a Queue,
        offset: Offset,
        tick: &'a mut dyn FnMut() -> Result<()>,
    ) -> Result<Self> {
        let xid = scalar(connection, "SELECT pg_snapshot_xmax(pg_current_snapshot())::xid")?;
        let xid = xid.and_then(|xid| xid.parse().ok());
        let context = Context { micros: now_nanos() / 1000, xid, lsn: offset.resume, ..Context::default() };
        let (encoder, catalog) = (Encoder::new(settings, context), Catalog::default());
        Ok(Self { settings, connection, queue, offset, tick, encoder, catalog, previous: None, sent: 0 })
    }

    pub(super) fn run(mut self, tables: &[Selection<'_>]) -> Result<()> {
        if let Some(timeout) = self.settings.snapshot.lock_timeout.filter(|_| !tables.is_empty()) {
            let list = tables.iter().map(|it| it.table.sql()).collect::<Vec<_>>().join(", ");
            let sql = format!("SET LOCAL lock_timeout = {}; LOCK {list} IN ACCESS SHARE MODE", timeout.as_millis());
            execute(self.connection, &sql, "cannot lock the tables of the snapshot")?;
        }
        self.connection.query("SAVEPOINT unlocked")?;
        for (selection, nth) in tables.iter().zip(1..) {
            let title = format!("snapshot of {} (table {nth} of {})", selection.table.qualified(), tables.len());
            let result = self.read(selection, &title);
            result
                .and_then(|()| check_not_rewritten(self.connection, selection.table))
                .map_err(|it| it.context(title))?;
            // This releases the table's lock, so that schema changes need not wait for the other tables.
            self.connection.query("ROLLBACK TO unlocked")?;
        }
        if let Some(mut last) = self.previous.take() {
            self.send_held(&mut last, "last")?;
        }
        tidelog_sdk::info(format!("the snapshot has read {} rows of {} tables", self.sent, tables.len()));
        self.flush()
    }

    fn read(&mut self, selection: &Selection<'_>, title: &str) -> Result<()> {
        let report = |rows| show_progress(title, selection.table, rows);
        report(0);
        let mut scan = self.start_query(selection)?;
        let mut next = Vec::new();
        let mut reported = Instant::now();
        loop {
            match self.receive()? {
                Message { tag: b'T', body } => scan.indexes = column_indexes(body, &scan.table)?,
                Message { tag: b'D', body } => {
                    body.clone_into(&mut next);
                    match (scan.rows, self.previous.take()) {
                        (0, None) => {}
                        (0, Some(mut previous)) => self.send_held(&mut previous, "last_in_data_collection")?,
                        (1, _) => self.send_held(&mut scan, "first_in_data_collection")?,
                        _ => self.send_held(&mut scan, "true")?,
                    }
                    std::mem::swap(&mut scan.held, &mut next);
                    scan.rows += 1;
                }
                Message { tag: b'Z', .. } => break,
                _ => {}
            }
            if self.encoder.chunk.is_full() {
                self.flush()?;
                if reported.elapsed() >= PROGRESS_INTERVAL {
                    report(scan.rows);
                    reported = Instant::now();
                }
            }
        }
        if scan.rows > 0 {
            self.previous = Some(scan);
        }
        (self.tick)()
    }

    fn start_query(&mut self, &Selection { table: row, filter }: &Selection<'_>) -> Result<Scan> {
        let definition = self.catalog.current(self.connection, row, &self.settings.format)?;
        let table = Table::new(definition, &self.settings.format)?;
        let columns = used_columns(&table).into_iter().map(|(_, name)| name).collect::<Vec<_>>().join(", ");
        let query = format!("SELECT {columns} FROM {} WHERE {}", row.sql(), condition(row, filter));
        // In Debezium, the filter of a blocking snapshot is a whole query.
        let is_query = |sql: &str| sql.split_whitespace().next().is_some_and(|it| it.eq_ignore_ascii_case("select"));
        match filter {
            Some(sql) => session::send_statement(self.connection, if is_query(sql) { sql } else { &query })?,
            None => self.connection.send_query(self.settings.snapshot.queries.get(&table.name).unwrap_or(&query))?,
        }
        Ok(Scan { table, indexes: Vec::new(), held: Vec::new(), rows: 0 })
    }

    fn receive(&mut self) -> Result<Message<'_>> {
        let Self { settings, connection, queue, offset, tick, encoder, .. } = self;
        session::receive(connection, settings, &mut || {
            send(encoder, *offset, queue, *tick)?;
            queue.check_open()?;
            tick()
        })
    }

    fn send_held(&mut self, scan: &mut Scan, marker: &'static str) -> Result<()> {
        let (mut cells, mut reader) = (vec![Cell::Absent; scan.table.definition.columns.len()], Reader(&scan.held));
        for index in scan.indexes.iter().take(reader.u16()?.into()) {
            if let (value, Some(index)) = (reader.value()?, index) {
                cells[*index] = value.map_or(Cell::Null, Cell::Text);
            }
        }
        scan.table.admit(&cells, &self.settings.format)?;
        self.encoder.context.snapshot_marker = Some(if self.sent == 0 && marker != "last" { "first" } else { marker });
        self.encoder.context.now_nanos = now_nanos();
        self.encoder.row(&scan.table, "r", None, Some(&cells), None);
        self.sent += 1;
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        send(&mut self.encoder, self.offset, self.queue, self.tick)
    }
}

fn send(encoder: &mut Encoder<'_>, offset: Offset, queue: &Queue, tick: &mut dyn FnMut() -> Result<()>) -> Result<()> {
    if encoder.chunk.items.is_empty() {
        return Ok(());
    }
    encoder.chunk.push(Item::Offset(offset));
    queue.send(std::mem::take(&mut encoder.chunk), tick)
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

/// A table that ALTER TABLE has rewritten looks empty to an older snapshot, and the stream does not have its rows.
/// `pg_class` shows the table's file as of the snapshot, and the function its current file. A query by name would read
/// another table if this one has been renamed or replaced.
pub(super) fn check_not_rewritten(connection: &mut Connection, table: &TableRow) -> Result<()> {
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
