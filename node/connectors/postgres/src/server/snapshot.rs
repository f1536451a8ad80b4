//! Reads the rows of tables in one transaction. While the queue is full, TCP's flow control pauses the server.

use std::time::{Duration, Instant};

use tidelog_postgres_client::{Connection, Message, Reader, quote_identifier};
use tidelog_sdk::{Error, Result};

use super::catalog::Catalog;
use super::session::{execute, now_nanos, scalar};
use super::tables::{self, TableRow};
use crate::events::{Context, Encoder, Item, Table};
use crate::offset::Offset;
use crate::pgoutput::{Cell, Relation};
use crate::queue::{Queue, TICK};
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

    pub(super) fn run(mut self, is_selected: impl Fn(&str) -> Result<bool>) -> Result<()> {
        let mut tables = Vec::new();
        for table in tables::readable(tables::list(self.connection, self.settings)?, self.settings) {
            if is_selected(&table.qualified())? {
                tables.push(table);
            }
        }
        if let Some(timeout) = self.settings.snapshot.lock_timeout.filter(|_| !tables.is_empty()) {
            let list = tables.iter().map(TableRow::sql).collect::<Vec<_>>().join(", ");
            let sql = format!("SET LOCAL lock_timeout = {}; LOCK {list} IN ACCESS SHARE MODE", timeout.as_millis());
            execute(self.connection, &sql, "cannot lock the tables of the snapshot")?;
        }
        for (table, nth) in tables.iter().zip(1..) {
            let title = format!("snapshot of {} (table {nth} of {})", table.qualified(), tables.len());
            self.read(table, &title).and_then(|()| self.check_not_rewritten(table)).map_err(|it| it.context(title))?;
        }
        if let Some(mut last) = self.previous.take() {
            self.send_held(&mut last, "last")?;
        }
        tidelog_sdk::info(format!("the snapshot has read {} rows of {} tables", self.sent, tables.len()));
        self.flush()
    }

    fn read(&mut self, row: &TableRow, title: &str) -> Result<()> {
        let report = |rows: u64| match row.estimated_rows as u64 {
            estimate if estimate > rows => tidelog_sdk::progress(format!("{title}: {rows} of about {estimate} rows")),
            _ => tidelog_sdk::progress(format!("{title}: {rows} rows")),
        };
        report(0);
        let (mut scan, mut next, mut reported) = (self.start_query(row)?, Vec::new(), Instant::now());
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

    fn start_query(&mut self, row: &TableRow) -> Result<Scan> {
        let (schema, name) = (row.schema.clone(), row.name.clone());
        let relation = Relation { oid: row.oid, schema, name, identity: b'n', columns: Vec::new() };
        let definition = self.catalog.current(self.connection, relation, row.column_list.as_deref())?;
        let table = Table::new(definition, &self.settings.format)?;
        let used = table.definition.columns.iter().enumerate().filter(|(index, _)| table.uses(*index));
        let columns = used.map(|(_, column)| quote_identifier(&column.name)).collect::<Vec<_>>().join(", ");
        let query =
            format!("SELECT {columns} FROM {} WHERE {}", row.sql(), row.row_filter.as_deref().unwrap_or("true"));
        self.connection.send_query(self.settings.snapshot.queries.get(&table.name).unwrap_or(&query))?;
        Ok(Scan { table, indexes: Vec::new(), held: Vec::new(), rows: 0 })
    }

    fn receive(&mut self) -> Result<Message<'_>> {
        let mut silence = Duration::ZERO;
        while !self.connection.wait(TICK)? {
            silence += TICK;
            if silence > self.settings.connection.timeout {
                return Err(self.connection.timed_out().into());
            }
            self.flush()?;
            self.queue.check_open()?;
            (self.tick)()?;
        }
        Ok(self.connection.receive()?)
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
        if self.encoder.chunk.items.is_empty() {
            return Ok(());
        }
        self.encoder.chunk.push(Item::Offset(self.offset));
        self.queue.send(std::mem::take(&mut self.encoder.chunk), self.tick)
    }

    /// A table that ALTER TABLE has rewritten looks empty to an older snapshot, and the stream does not have its rows.
    /// `pg_class` shows the table's file as of the snapshot, and the function its current file.
    fn check_not_rewritten(&mut self, table: &TableRow) -> Result<()> {
        let oid = table.oid;
        let sql = format!(
            "SELECT relname FROM pg_class WHERE relkind = 'r' AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid)
            AND oid IN (SELECT {oid}::oid UNION SELECT relid::oid FROM pg_partition_tree({oid}::oid))"
        );
        match scalar(self.connection, &sql)? {
            Some(name) => Err(Error::retriable(format!(
                "{name} was rewritten or truncated during the snapshot, which snapshot.locking.mode=shared prevents"
            ))),
            None => Ok(()),
        }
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
