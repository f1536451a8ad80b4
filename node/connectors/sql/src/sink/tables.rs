//! Finds the table for a change, and creates or alters it if the settings allow that.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use tidelog_sdk::{Error, ErrorClass, Result};

use super::alter::{self, Alteration};
use super::change::{Change, Field, is_from_tidelog};
use super::convert::Converter;
use super::fit;
use super::history::History;
use super::json::Item;
use super::schema::infer_type;
use super::settings::Operation;
use super::store::Store;
use super::writers::Writers;
use crate::database::{Column, ColumnType, Database, Dialect, Table, TableName, find_column};
use crate::warning::warn_once;

/// How long definitions are used before they are read again, because others may alter a table.
const DEFINITION_AGE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Tables {
    /// The definitions that have been read recently.
    recent: BTreeMap<TableName, (Instant, Rc<Table>)>,
    histories: BTreeMap<TableName, History>,
    pub(super) writers: Writers,
    /// The alterations that have failed. None is tried again, because it locks its table.
    failed: Vec<Alteration>,
    /// Whether a column has been renamed since this was last reset.
    pub(super) has_renamed: bool,
}

impl Tables {
    pub(super) fn expire(&mut self) {
        self.recent.retain(|_, (read_at, _)| read_at.elapsed() < DEFINITION_AGE_MAX);
    }

    pub(super) fn forget(&mut self) {
        self.recent.clear();
    }

    /// See [`History::next_rename`].
    pub(super) fn next_rename(&self, table: &TableName, timestamp: i64) -> i64 {
        self.histories.get(table).map_or(i64::MAX, |history| history.next_rename(timestamp))
    }

    /// Returns a table with the columns that the change needs, or `None` if it deletes from a table that is yet to be
    /// created.
    pub(super) fn prepare(
        &mut self,
        database: &mut dyn Database,
        store: &Store,
        name: &TableName,
        change: &mut Change<'_>,
        converter: &Converter<'_>,
    ) -> Result<Option<Rc<Table>>> {
        let is_removal = matches!(change.operation, Operation::Delete | Operation::Truncate);
        let has_schema = change.fields.iter().any(|field| field.schema.is_some());
        let follows_source = converter.settings.may_evolve && has_schema && !is_removal;
        let history = self.histories.entry(name.clone()).or_default();
        if let Some((_, table)) = self.recent.get(name) {
            let has_failed = |alteration: &Alteration| self.failed.contains(alteration);
            let has_changed = follows_source
                && (history.clone().add(change)
                    || !alter::needed(table, history, change, converter).iter().all(has_failed));
            if !has_changed && missing_field(table, change).is_none() {
                return Ok(Some(Rc::clone(table)));
            }
        }
        for part in name.schema.iter().chain([&name.name]) {
            converter.dialect.validate_name(part).map_err(Error::config)?;
        }
        // A rename is stored before it is made, so a history that is read after the definition has it.
        let described = database.describe(name)?;
        if follows_source {
            history.update(database, store, name, change)?;
        }
        let table = match described {
            Some(table) => table,
            None if !converter.settings.may_create => {
                return Err(Error::config("the table does not exist: create it, or set auto.create=true"));
            }
            None if is_removal => return Ok(None),
            None => apply(database, name, &create_table(name, change, converter).map_err(Error::data)?, None)?,
        };
        let mut table = self.add_columns(database, table, change, converter)?;
        if follows_source {
            // Another task may just have created a column for another type of its field.
            let history = self.histories.entry(name.clone()).or_default();
            history.update(database, store, name, change)?;
            for alteration in alter::needed(&table, history, change, converter) {
                if self.alter(database, alteration)? {
                    table = database.describe(name)?.unwrap_or(table);
                }
            }
        }
        let table = Rc::new(table);
        self.recent.insert(name.clone(), (Instant::now(), Rc::clone(&table)));
        Ok(Some(table))
    }

    /// Gives each field a column, by renaming or adding one.
    fn add_columns(
        &mut self,
        database: &mut dyn Database,
        mut table: Table,
        change: &Change<'_>,
        converter: &Converter<'_>,
    ) -> Result<Table> {
        let Converter { dialect, settings, .. } = converter;
        let name = table.name.clone();
        let alter = format!("ALTER TABLE {}", dialect.quote_table(&name));
        while let Some((nth, field)) = missing_field(&table, change) {
            let column = field.column_name();
            let former_names = self.histories[&name].former_names(column);
            let sql = if let Some(former) = former_names.iter().find_map(|name| find_column(&table.columns, name)) {
                dialect.validate_name(column).map_err(Error::data)?;
                self.has_renamed = true;
                let former = dialect.quote(&table.columns[former].name);
                format!("{alter} RENAME COLUMN {former} TO {}", dialect.quote(&settings.stored_name(column)))
            } else if nth < change.key_length {
                let message = format!("the key column {column:?} does not exist");
                // Every record has the fields that the settings name.
                return Err(if settings.key_fields.is_empty() { Error::data(message) } else { Error::config(message) });
            } else if settings.may_evolve {
                format!("{alter} ADD COLUMN {}", define_column(field, None, change, converter).map_err(Error::data)?)
            } else {
                let hint = "add it, or set auto.evolve=true or fields.whitelist";
                return Err(Error::data(format!("the column {column:?} does not exist: {hint}")));
            };
            table = apply(database, &name, &sql, Some(column))?;
        }
        Ok(table)
    }

    /// Gives a column the type of a change event's field, if that is wider. Returns whether it may have changed.
    pub(super) fn widen(
        &mut self,
        database: &mut dyn Database,
        table: &TableName,
        column: &Column,
        field: &Field<'_>,
        converter: &Converter<'_>,
    ) -> Result<bool> {
        let Some(schema) = field.schema else { return Ok(false) };
        if !converter.settings.may_evolve
            || !converter.is_event
            || fit::wider_type(&column.kind, &schema.kind).is_none()
        {
            return Ok(false);
        }
        let takes = Some(schema.kind.clone());
        self.alter(database, Alteration { table: table.clone(), column: column.name.clone(), takes })
    }

    /// Returns `false` if the alteration has failed before. Values that do not fit are then refused.
    fn alter(&mut self, database: &mut dyn Database, alteration: Alteration) -> Result<bool> {
        if self.failed.contains(&alteration) {
            return Ok(false);
        }
        let Alteration { table, column, .. } = &alteration;
        self.recent.remove(table);
        match alteration.run(database) {
            Err(error) if error.class() == ErrorClass::Retriable => return Err(error),
            Err(error) => {
                warn_once(format!("cannot adapt the column {column:?} of table {table} to its field: {error}"))
            }
            Ok(true) => return Ok(true),
            Ok(false) => {}
        }
        self.failed.push(alteration);
        Ok(true)
    }
}

/// A renamed field comes first, because another one may have taken its former name.
fn missing_field<'c>(table: &Table, change: &'c Change<'_>) -> Option<(usize, &'c Field<'c>)> {
    let is_missing = |field: &Field<'_>| field.is_typed() && find_column(&table.columns, field.column_name()).is_none();
    let missing = change.fields.iter().enumerate().filter(|(_, field)| is_missing(field));
    missing.min_by_key(|(_, field)| field.former_names().is_empty())
}

/// Creates a table, or adds or renames a column. An error does not count if another task has just done the same.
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
        if !names.insert(field.column_name().to_lowercase()) {
            return Err(format!("the name {:?} differs from that of another field only in case", field.name));
        }
        let is_key = nth < change.key_length;
        // A replica must still accept rows after a column of its source has been dropped or made optional.
        let is_required = is_key || (!change.is_event() && field.schema.is_some_and(|schema| schema.is_required));
        let column = define_column(field, is_key.then_some(change.key_length), change, converter)?;
        parts.push(column + if is_required { " NOT NULL" } else { "" });
    }
    if parts.is_empty() {
        return Err("the record has no values from which to create the table".to_owned());
    }
    if change.key_length > 0 {
        let key =
            change.fields[..change.key_length].iter().map(|it| dialect.quote(&settings.stored_name(it.column_name())));
        parts.push(format!("PRIMARY KEY ({})", key.collect::<Vec<_>>().join(", ")));
    }
    let options = if dialect.is_mysql() { " CHARACTER SET utf8mb4" } else { "" };
    Ok(format!("CREATE TABLE {} ({}){options}", dialect.quote_table(name), parts.join(", ")))
}

fn define_column(
    field: &Field<'_>,
    key_columns: Option<usize>,
    change: &Change<'_>,
    converter: &Converter<'_>,
) -> Result<String, String> {
    let Converter { dialect, settings, .. } = converter;
    dialect.validate_name(field.column_name())?;
    let kind = match field.schema {
        _ if converter.is_listed_timestamp(field) => ColumnType::Timestamp(6),
        Some(schema) => schema.kind.clone(),
        None => infer_type(&field.item),
    };
    let name = dialect.quote(&settings.stored_name(field.column_name()));
    // Postgres's JSONB and MySQL's JSON rewrite their values. A key needs an index, which Postgres's JSON cannot have.
    let is_verbatim = key_columns.is_none() && field.schema.is_some_and(|schema| schema.is_verbatim_json);
    let definition = match field.schema.and_then(|schema| schema.postgres_type.as_ref()) {
        Some(declaration) if *dialect == Dialect::Postgres => format!("{name} {declaration}"),
        _ if is_verbatim && *dialect == Dialect::Postgres => {
            format!("{name} JSON{}", if kind == ColumnType::Json { "" } else { "[]" })
        }
        _ if is_verbatim && *dialect == Dialect::MySql && kind == ColumnType::Json => format!("{name} LONGTEXT"),
        _ => format!("{name} {}", dialect.declaration(&kind, key_columns)),
    };
    // Older rows need not have the current default, and tidelog's source sends them again unless they have null.
    if key_columns.is_some() || change.source.is_some_and(is_from_tidelog) {
        return Ok(definition);
    }
    let Some(default) = field.schema.and_then(|schema| schema.default.as_deref()) else { return Ok(definition) };
    let default = Field::new(field.name.clone(), Item::new(default)?, field.schema);
    let literal = dialect.literal(&converter.field(&default, &dialect.stored_type(kind))?);
    if literal.contains('\0') {
        return Err(format!("the default of {:?} contains NUL", field.name));
    }
    Ok(format!("{definition} DEFAULT {literal}"))
}
