//! Reads a table in the order of its key, with a short transaction for each chunk.

use tidelog_postgres_client::{Connection, Message, data_row, quote_identifier};
use tidelog_sdk::Result;

use super::catalog::Catalog;
use super::key_column::{compare_key, use_key_operators};
use super::session::{self, now_nanos};
use super::snapshot::{self, Source, used_columns};
use crate::events::{Context, Definition, Encoder, Item, Markers, Table};
use crate::offset::Lsn;
use crate::pgoutput::Cell;
use crate::settings::Settings;
use crate::state::{Cursor, State};

/// A chunk ends with the row that exceeds this size.
const CHUNK_BYTES_MAX: usize = 4 << 20;

pub(super) struct Rows {
    pub items: Vec<Item>,
    /// `None` after the last chunk.
    pub next: Option<Cursor>,
}

pub(super) struct ChunkReader<'a> {
    settings: &'a Settings,
    catalog: Catalog,
    /// The table of the previous chunk, with the definition from which it was built.
    table: Option<(Definition, Table)>,
    /// The number of rows to request. It shrinks when rows are large.
    limit: usize,
}

impl<'a> ChunkReader<'a> {
    pub(super) fn new(settings: &'a Settings) -> Self {
        Self { settings, catalog: Catalog::default(), table: None, limit: settings.snapshot.chunk_rows }
    }

    /// Reads the next chunk in the session's transaction.
    pub(super) fn read(
        &mut self,
        connection: &mut Connection,
        source: Source<'_>,
        state: &State,
        lsn: Lsn,
        tick: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Rows> {
        let format = &self.settings.format;
        let mut definition = self.catalog.current(connection, source.target, format)?;
        state.add_renames(source.target.oid, &mut definition);
        let mut table = match self.table.take() {
            Some((cached, table)) if cached == definition => table,
            _ => Table::new(definition.clone(), format)?,
        };
        let Some(mut cursor) = start(connection, source, &definition)? else {
            return Ok(Rows { items: Vec::new(), next: None });
        };
        // Without statistics, the planner may sort the rest of the table for each chunk. With them, it may find a
        // better index for a filter.
        if source.request.filter.is_none() || source.table.estimated_rows < 1.0 {
            connection.query("SET LOCAL enable_sort = off")?;
        }
        let used = used_columns(&table);
        snapshot::lock(connection, source, &used)?;
        session::send_statement(connection, &query(source, &definition, &used, &cursor, self.limit))?;
        let indexes: Vec<usize> = used.into_iter().map(|(index, _)| index).collect();
        let now_nanos = now_nanos();
        let micros = now_nanos / 1000;
        let context = Context { now_nanos, micros, lsn, ..Context::default() };
        let mut encoder = Encoder::new(self.settings, context);
        let mut received = 0;
        let mut kept = 0;
        loop {
            let body = match session::receive(connection, self.settings, tick)? {
                Message { tag: b'D', body } => body,
                Message { tag: b'Z', .. } => break,
                _ => continue,
            };
            received += 1;
            if encoder.chunk.bytes() < CHUNK_BYTES_MAX {
                let values = data_row(body)?;
                let mut cells = vec![Cell::Absent; definition.columns.len()];
                for (index, value) in indexes.iter().zip(&values) {
                    cells[*index] = value.map_or(Cell::Null, Cell::Text);
                }
                table.admit(&cells, format)?;
                encoder.snapshot_row(&table, &cells, Markers::both("incremental"), source.request.is_reread);
                let key = values.iter().skip(indexes.len()).flatten();
                cursor.after = Some(key.map(|text| String::from_utf8_lossy(text).into_owned()).collect());
                kept += 1;
            }
        }
        self.table = Some((definition, table));
        let is_last = kept == received && received < self.limit;
        self.limit = if kept < received { kept } else { self.settings.snapshot.chunk_rows.min(self.limit * 2) };
        cursor.rows += kept as u64;
        Ok(Rows { items: encoder.chunk.items, next: (!is_last).then_some(cursor) })
    }
}

/// Returns where to continue, or `None` for an empty table. If the key has changed, the table is read again.
fn start(connection: &mut Connection, source: Source<'_>, definition: &Definition) -> Result<Option<Cursor>> {
    connection.query(&use_key_operators(source.target.oid))?;
    let describe = |name: &String| {
        let column = definition.columns.iter().find(|column| column.name == *name);
        format!("{name} {}", column.map_or("", |column| &column.sql_type.declared))
    };
    let key: Vec<String> = source.target.key.iter().map(describe).collect();
    if let Some(cursor) = source.request.cursor.as_ref().filter(|cursor| cursor.key == key) {
        return Ok(Some(cursor.clone()));
    }
    let columns = key_columns(source);
    let order = columns.join(" DESC, ");
    let sql = format!("SELECT {} FROM {} ORDER BY {order} DESC LIMIT 1", columns.join(", "), source.table.sql());
    let last = connection.query(&sql)?.pop();
    Ok(last.map(|row| Cursor { key, after: None, last: row.into_iter().flatten().collect(), rows: 0 }))
}

fn key_columns(source: Source<'_>) -> Vec<String> {
    source.target.key.iter().map(|name| quote_identifier(name)).collect()
}

/// Selects the `used` columns, and then those of the key.
fn query(
    source: Source<'_>,
    definition: &Definition,
    used: &[(usize, String)],
    cursor: &Cursor,
    limit: usize,
) -> String {
    let key = key_columns(source).join(", ");
    let compare = |operator, texts: &[String]| compare_key(definition, &source.target.key, operator, texts);
    let mut conditions = vec![compare("<=", &cursor.last)];
    conditions.extend(cursor.after.as_ref().map(|after| compare(">", after)));
    let condition = snapshot::condition(source.target, source.request.filter.as_deref());
    let columns = used.iter().map(|(_, name)| name.as_str()).chain([key.as_str()]).collect::<Vec<_>>().join(", ");
    let table = source.table.sql();
    let range = conditions.join(" AND ");
    format!("SELECT {columns} FROM {table} WHERE {range} AND {condition} ORDER BY {key} LIMIT {limit}")
}
