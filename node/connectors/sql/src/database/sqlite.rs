//! SQLite, which is compiled into the plugin.

use std::time::Duration;

use rusqlite::limits::Limit;
use rusqlite::types::ValueRef;
use rusqlite::{CachedStatement, Connection, ErrorCode, OpenFlags};
use tidelog_sdk::{Error, Result};

use super::types::split_declaration;
use super::url::{Properties, decode};
use super::{Cell, Column, ColumnType, Database, Dialect, Generation, Output, Table, TableKind, TableName, Visitor};
use super::{group_indexes, select};

const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const TABLES: &str =
    "SELECT name, type FROM sqlite_schema WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*'";
const COLUMNS: &str = "SELECT name, type, `notnull`, dflt_value, pk, hidden FROM pragma_table_xinfo(?)";
const INDEXES: &str = "SELECT '', name FROM pragma_table_info(?1) WHERE pk > 0 UNION ALL \
    SELECT i.name, iif(partial, '', c.name) FROM pragma_index_list(?1) i, pragma_index_info(i.name) c \
    WHERE `unique` AND origin <> 'pk' ORDER BY 1";

pub(crate) struct Options {
    path: String,
    busy_timeout: Duration,
    pragmas: String,
}

impl Options {
    pub(super) fn parse(path: &str, properties: &mut Properties) -> Result<Self, String> {
        let path = path.strip_prefix("file:").map_or_else(|| Ok(path.to_owned()), decode)?;
        if path.is_empty() || path.starts_with(':') {
            return Err("must name a file, as in jdbc:sqlite:shop.db".to_owned());
        }
        properties.ignore("user password cache cache_size temp_store transaction_mode synchronous");
        let foreign_keys = properties.one_of("foreign_keys", &["true", "false", "on", "off", "1", "0"])?;
        // EXTRA also syncs the removal of the journal, without which a power loss can undo a commit.
        let mut pragmas = format!("PRAGMA synchronous = EXTRA; PRAGMA foreign_keys = {};", foreign_keys.unwrap_or("0"));
        if let Some(mode) = properties.one_of("journal_mode", &["delete", "truncate", "persist", "wal"])? {
            pragmas += &format!("PRAGMA journal_mode = {mode};");
        }
        let busy_timeout = properties.timeout("busy_timeout", Duration::from_millis(1))?.unwrap_or(BUSY_TIMEOUT);
        Ok(Self { path, busy_timeout: busy_timeout.min(super::SOCKET_TIMEOUT), pragmas })
    }
}

pub(super) struct Sqlite {
    connection: Connection,
    path: String,
}

impl Sqlite {
    pub(super) fn open(options: &Options, may_create: bool) -> Result<Self> {
        let mut flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        flags.set(OpenFlags::SQLITE_OPEN_CREATE, may_create);
        let failed = |error| classify(&options.path, &error);
        let connection = Connection::open_with_flags(&options.path, flags).map_err(failed)?;
        // With ATTACH or VACUUM INTO, a query could use files that the worker has not checked.
        connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0).map_err(failed)?;
        connection.busy_timeout(options.busy_timeout).map_err(failed)?;
        connection.execute_batch(&options.pragmas).map_err(failed)?;
        Ok(Self { connection, path: options.path.clone() })
    }

    fn prepare(&self, sql: &str, parameters: &[&Cell<'_>]) -> rusqlite::Result<CachedStatement<'_>> {
        let mut statement = self.connection.prepare_cached(sql)?;
        for (nth, cell) in parameters.iter().enumerate() {
            let text = ValueRef::Text(cell.as_bytes());
            let value = match cell {
                Cell::Null => ValueRef::Null,
                Cell::Number(digits) => digits
                    .parse()
                    .map(ValueRef::Integer)
                    .or_else(|_| digits.parse().map(ValueRef::Real))
                    .unwrap_or(text),
                Cell::Text(_) => text,
                Cell::Bytes(bytes) => ValueRef::Blob(bytes),
            };
            statement.raw_bind_parameter(nth + 1, value)?;
        }
        Ok(statement)
    }
}

impl Database for Sqlite {
    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    fn run(&mut self, sql: &str) -> Result<()> {
        self.connection.execute_batch(sql).map_err(|error| classify(&self.path, &error))
    }

    fn execute(&mut self, sql: &str, parameters: &[&Cell<'_>]) -> Result<u64> {
        // Only the total includes the changes that a view's trigger makes.
        let before = self.connection.total_changes();
        let result = self.prepare(sql, parameters).and_then(|mut statement| statement.raw_execute());
        result.map_err(|error| classify(&self.path, &error))?;
        Ok(self.connection.total_changes() - before)
    }

    fn query(&mut self, sql: &str, parameters: &[&Cell<'_>], visit: Visitor<'_>) -> Result<()> {
        let failed = |error| classify(&self.path, &error);
        let mut statement = self.prepare(sql, parameters).map_err(failed)?;
        let (mut declared, mut columns) = (Vec::new(), Vec::new());
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next().map_err(failed)? {
            // A statement notices a change of its table only when it runs.
            let mut has_changed = declared.is_empty();
            if has_changed {
                declared = result_columns(row.as_ref());
                columns.clone_from(&declared);
            }
            let mut cells = Vec::with_capacity(columns.len());
            for (nth, column) in columns.iter_mut().enumerate() {
                let (cell, kind) = read_cell(row.get_ref(nth).map_err(failed)?);
                if declared[nth].kind == ColumnType::Untyped && cell != Cell::Null && column.kind != kind {
                    (column.kind, has_changed) = (kind, true);
                }
                cells.push(cell);
            }
            if has_changed {
                visit(Output::Columns(&columns))?;
            }
            visit(Output::Row(&cells))?;
        }
        drop(rows);
        if declared.is_empty() { visit(Output::Columns(&result_columns(&statement))) } else { Ok(()) }
    }

    fn rollback(&mut self) -> Result<()> {
        // A constraint with ON CONFLICT ROLLBACK has ended the transaction already.
        if self.connection.is_autocommit() { Ok(()) } else { self.run("ROLLBACK") }
    }

    fn tables(&mut self, _: Option<&str>) -> Result<Vec<(TableName, TableKind)>> {
        let table = |[name, kind]: [String; 2]| {
            (TableName { schema: None, name }, if kind == "view" { TableKind::View } else { TableKind::Table })
        };
        Ok(select(self, TABLES, &[])?.into_iter().map(table).collect())
    }

    fn describe(&mut self, name: &TableName) -> Result<Option<Table>> {
        let rows = select(self, COLUMNS, &[&name.name])?;
        let key_columns = rows.iter().filter(|[.., key, _]: &&[String; 6]| key != "0").count();
        let column = |[name, declaration, is_not_null, default, key, hidden]: [String; 6]| {
            let is_rowid = key_columns == 1 && key != "0" && declaration.eq_ignore_ascii_case("integer");
            let generation = match default.as_str() {
                _ if is_rowid => Generation::AutoIncrement,
                _ if hidden != "0" => Generation::Computed,
                "" => Generation::None,
                _ => Generation::Default,
            };
            let is_not_null = is_rowid || is_not_null == "1";
            Column { name, kind: column_type(&declaration), is_not_null, generation, ..Column::default() }
        };
        let columns: Vec<_> = rows.into_iter().map(column).collect();
        let unique_keys = group_indexes(&select(self, INDEXES, &[&name.name])?);
        Ok((!columns.is_empty()).then(|| Table { name: name.clone(), columns, unique_keys, ..Table::default() }))
    }

    fn identity(&mut self, _: Option<&TableName>) -> Result<String> {
        Ok(self.connection.path().unwrap_or(&self.path).to_owned())
    }
}

fn classify(path: &str, error: &rusqlite::Error) -> Error {
    use ErrorCode as Code;
    let cause = if let rusqlite::Error::SqlInputError { msg, .. } = error { msg.clone() } else { error.to_string() };
    let message = format!("SQLite database {path}: {cause}");
    match error.sqlite_error_code() {
        Some(Code::ConstraintViolation | Code::TypeMismatch | Code::TooBig) => Error::data(message),
        Some(
            Code::DatabaseBusy | Code::DatabaseLocked | Code::DiskFull | Code::SystemIoFailure | Code::OutOfMemory,
        ) => Error::retriable(message),
        // These have no error code of their own.
        _ if ["too many columns", "malformed JSON"].iter().any(|text| cause.contains(text)) => Error::data(message),
        _ => Error::config(message),
    }
}

fn result_columns(statement: &rusqlite::Statement<'_>) -> Vec<Column> {
    let column = |column: rusqlite::Column<'_>| Column {
        name: column.name().to_owned(),
        kind: column_type(column.decl_type().unwrap_or_default()),
        ..Column::default()
    };
    statement.columns().map(column).collect()
}

fn read_cell(value: ValueRef<'_>) -> (Cell<'_>, ColumnType) {
    match value {
        ValueRef::Null => (Cell::Null, ColumnType::Untyped),
        ValueRef::Integer(number) => (Cell::number(number), ColumnType::Integer(64)),
        ValueRef::Real(number) => (Cell::number(number), ColumnType::Float64),
        ValueRef::Text(bytes) => (Cell::from_bytes(bytes), ColumnType::Text),
        ValueRef::Blob(bytes) => (Cell::Bytes(bytes.into()), ColumnType::Bytes),
    }
}

/// Recognizes the usual names of SQL, and otherwise follows SQLite's rules for a column's affinity.
fn column_type(declaration: &str) -> ColumnType {
    let declaration = declaration.to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| declaration.contains(part));
    match split_declaration(&declaration) {
        ("boolean" | "bool", ..) => ColumnType::Boolean,
        ("decimal" | "numeric", Some(precision), scale) => ColumnType::Decimal(Some((precision.into(), scale.into()))),
        ("date", ..) => ColumnType::Date,
        ("time", digits, _) => ColumnType::Time(digits.unwrap_or(6)),
        ("datetime" | "timestamp" | "timestamptz", digits, _) => ColumnType::Timestamp(digits.unwrap_or(6)),
        ("interval" | "point", ..) => ColumnType::Untyped,
        _ if has(&["int"]) => ColumnType::Integer(64),
        _ if has(&["char", "clob", "text"]) => ColumnType::Text,
        _ if has(&["blob"]) => ColumnType::Bytes,
        _ if has(&["real", "floa", "doub"]) => ColumnType::Float64,
        _ => ColumnType::Untyped,
    }
}
