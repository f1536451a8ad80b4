//! Finds the table for a change, and creates or alters it if the settings allow that.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use tidelog_sdk::{Error, ErrorClass, Result};

use super::change::{Change, Field};
use super::convert::Converter;
use super::fit;
use super::json::Item;
use super::schema::infer_type;
use super::settings::Operation;
use crate::database::{Column, ColumnType, Database, Dialect, Table, TableName, find_column};
use crate::warning::warn_once;

/// How long definitions are used before they are read again, because others may alter a table.
const DEFINITION_AGE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Tables {
    /// The definitions that have been read recently.
    recent: BTreeMap<TableName, (Instant, Rc<Table>)>,
    /// The columns that are known to round values.
    rounding: BTreeMap<TableName, BTreeSet<String>>,
}

impl Tables {
    pub(super) fn expire(&mut self) {
        self.recent.retain(|_, (read_at, _)| read_at.elapsed() < DEFINITION_AGE_MAX);
    }

    /// Returns a table with the columns that the change needs, or `None` if it deletes from a table that is yet to be
    /// created.
    pub(super) fn prepare(
        &mut self,
        database: &mut dyn Database,
        name: &TableName,
        change: &Change<'_>,
        converter: &Converter<'_>,
    ) -> Result<Option<Rc<Table>>> {
        if let Some((_, table)) = self.recent.get(name).filter(|(_, table)| missing_field(table, change).is_none()) {
            return Ok(Some(Rc::clone(table)));
        }
        for part in name.schema.iter().chain([&name.name]) {
            converter.dialect.validate_name(part).map_err(Error::config)?;
        }
        let mut table = match database.describe(name)? {
            Some(table) => table,
            None if !converter.settings.may_create => {
                return Err(Error::config("the table does not exist: create it, or set auto.create=true"));
            }
            None if matches!(change.operation, Operation::Delete | Operation::Truncate) => return Ok(None),
            None => apply(database, name, &create_table(name, change, converter).map_err(Error::data)?, None)?,
        };
        while let Some((nth, field)) = missing_field(&table, change) {
            if nth < change.key_length {
                let message = format!("the key column {:?} does not exist", field.name);
                // Every record has the fields that the settings name.
                let is_configured = !converter.settings.key_fields.is_empty();
                return Err(if is_configured { Error::config(message) } else { Error::data(message) });
            }
            if !converter.settings.may_evolve {
                let hint = "add it, or set auto.evolve=true or fields.whitelist";
                return Err(Error::data(format!("the column {:?} does not exist: {hint}", field.name)));
            }
            let column = define_column(field, None, converter).map_err(Error::data)?;
            let sql = format!("ALTER TABLE {} ADD COLUMN {column}", converter.dialect.quote_table(name));
            table = apply(database, name, &sql, Some(&field.name))?;
        }
        let table = Rc::new(table);
        self.recent.insert(name.clone(), (Instant::now(), Rc::clone(&table)));
        Ok(Some(table))
    }

    /// Returns whether a column may round values, and has not been reported yet.
    pub(super) fn needs_check(&self, table: &TableName, column: &Column) -> bool {
        fit::is_limited(column) && !self.rounding.get(table).is_some_and(|names| names.contains(&column.name))
    }

    pub(super) fn report_rounding(&mut self, table: &TableName, column: &Column) {
        self.rounding.entry(table.clone()).or_default().insert(column.name.clone());
        let name = &column.name;
        warn_once(format!("the column {name:?} of table {table} rounds values: give it a wider type"));
    }

    /// Gives a column the type of a change event's field, if that is wider. Returns whether the column has changed.
    pub(super) fn widen(
        &mut self,
        database: &mut dyn Database,
        table: &TableName,
        column: &Column,
        field: &Field<'_>,
        converter: &Converter<'_>,
    ) -> Result<bool> {
        // MySQL can only replace the whole definition of a column, and SQLite's columns have no limits.
        let is_allowed = converter.settings.may_evolve && converter.is_event && converter.dialect == Dialect::Postgres;
        let Some(schema) = field.schema else { return Ok(false) };
        if !is_allowed || column.has_domain || fit::wider_type(&column.kind, &schema.kind).is_none() {
            return Ok(false);
        }
        self.recent.remove(table);
        match alter_type(database, table, &column.name, &schema.kind) {
            Ok(kind) => Ok(kind.is_some_and(|kind| kind != column.kind)),
            Err(error) if error.class() == ErrorClass::Retriable => Err(error),
            Err(error) => {
                warn_once(format!("cannot widen the column {:?} of table {table}: {error}", column.name));
                database.rollback().map(|()| false)
            }
        }
    }
}

/// Returns the column's new type. It reads the old one under a lock, so that it never undoes the work of another task.
fn alter_type(
    database: &mut dyn Database,
    table: &TableName,
    name: &str,
    field: &ColumnType,
) -> Result<Option<ColumnType>> {
    let dialect = database.dialect();
    let quoted = dialect.quote_table(table);
    let current = |database: &mut dyn Database| -> Result<_> {
        let mut columns = database.describe(table)?.into_iter().flat_map(|table| table.columns);
        Ok(columns.find(|column| column.name == name).map(|column| column.kind))
    };
    database.run(&format!("{}; LOCK TABLE {quoted}", dialect.begin()))?;
    if let Some(wider) = current(database)?.and_then(|kind| fit::wider_type(&kind, field)) {
        let sql =
            format!("ALTER TABLE {quoted} ALTER {} TYPE {}", dialect.quote(name), dialect.declaration(&wider, None));
        database.run(&sql)?;
        tidelog_sdk::info(format_args!("executed {sql:?}"));
    }
    let kind = current(database)?;
    database.run("COMMIT").map(|()| kind)
}

fn missing_field<'c>(table: &Table, change: &'c Change<'_>) -> Option<(usize, &'c Field<'c>)> {
    let mut fields = change.fields.iter().enumerate();
    fields.find(|(_, field)| field.is_typed() && find_column(&table.columns, &field.name).is_none())
}

/// Creates a table or adds a column. An error does not count if another task has done the same in the meantime.
fn apply(database: &mut dyn Database, name: &TableName, sql: &str, column: Option<&str>) -> Result<Table> {
    let result = database.run(sql).inspect(|()| tidelog_sdk::info(format_args!("executed {sql:?}")));
    match database.describe(name)? {
        Some(table) if column.is_none_or(|column| find_column(&table.columns, column).is_some()) => Ok(table),
        _ => result.and_then(|()| Err(Error::config(format!("{sql:?} had no visible effect: check the privileges")))),
    }
}

fn create_table(name: &TableName, change: &Change<'_>, converter: &Converter<'_>) -> Result<String, String> {
    let Converter { dialect, settings, .. } = converter;
    let mut parts = Vec::new();
    let mut names = BTreeSet::new();
    for (nth, field) in change.fields.iter().enumerate().filter(|(_, field)| field.is_typed()) {
        if !names.insert(field.name.to_lowercase()) {
            return Err(format!("the name {:?} differs from that of another field only in case", field.name));
        }
        let is_key = nth < change.key_length;
        // A replica must still accept rows after a column of its source has been dropped or made optional.
        let is_required = is_key || (!change.is_event() && field.schema.is_some_and(|schema| schema.is_required));
        let column = define_column(field, is_key.then_some(change.key_length), converter)?;
        parts.push(column + if is_required { " NOT NULL" } else { "" });
    }
    if parts.is_empty() {
        return Err("the record has no values from which to create the table".to_owned());
    }
    if change.key_length > 0 {
        let key = change.fields[..change.key_length].iter().map(|it| dialect.quote(&settings.stored_name(&it.name)));
        parts.push(format!("PRIMARY KEY ({})", key.collect::<Vec<_>>().join(", ")));
    }
    let options = if dialect.is_mysql() { " CHARACTER SET utf8mb4" } else { "" };
    Ok(format!("CREATE TABLE {} ({}){options}", dialect.quote_table(name), parts.join(", ")))
}

fn define_column(field: &Field<'_>, key_columns: Option<usize>, converter: &Converter<'_>) -> Result<String, String> {
    let Converter { dialect, settings, .. } = converter;
    dialect.validate_name(&field.name)?;
    let kind = match field.schema {
        _ if converter.is_listed_timestamp(field) => ColumnType::Timestamp(6),
        Some(schema) => schema.kind.clone(),
        None => infer_type(&field.item),
    };
    let name = dialect.quote(&settings.stored_name(&field.name));
    let definition = match field.schema.and_then(|schema| schema.postgres_type.as_ref()) {
        Some(declaration) if *dialect == Dialect::Postgres => format!("{name} {declaration}"),
        _ => format!("{name} {}", dialect.declaration(&kind, key_columns)),
    };
    let default = field.schema.and_then(|schema| schema.default.as_deref()).filter(|_| key_columns.is_none());
    let Some(default) = default else { return Ok(definition) };
    let default = Field::new(field.name.clone(), Item::new(default)?, field.schema);
    let literal = dialect.literal(&converter.field(&default, &dialect.stored_type(kind))?);
    if literal.contains('\0') {
        return Err(format!("the default of {:?} contains NUL", field.name));
    }
    Ok(format!("{definition} DEFAULT {literal}"))
}
