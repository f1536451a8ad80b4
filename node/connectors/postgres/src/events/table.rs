//! Writes the keys and the rows of a table.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_sdk::{Error, Result};

use super::column::{ColumnDefinition, Field, describe_source_type};
use super::{Topic, schemas};
use crate::json::WriteJson;
use crate::pgoutput::Cell;
use crate::settings::{Format, OnFailure};
use crate::types::Type;

/// The limit on the values in a dead letter.
const RAW_BYTES_MAX: usize = 1 << 20;

/// A table as the database describes it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Definition {
    pub schema: String,
    pub name: String,
    pub columns: Vec<ColumnDefinition>,
    /// Indexes of columns.
    pub key: Vec<usize>,
    pub is_key_deferrable: bool,
    /// A generated column of the table's key that the stream omits.
    pub omitted_key: Option<String>,
    /// Other qualified names under which settings may hide its columns: partitions, ancestors and renames.
    pub relatives: Vec<String>,
    /// The columns that the settings hide only under a later name, or whose values are gone. Values omit them.
    pub former_names: Vec<String>,
    /// For each column, the names that it had before, oldest first. It is empty if they are unknown.
    pub renames: Vec<Vec<String>>,
}

impl Definition {
    pub(crate) fn key_names(&self) -> impl Iterator<Item = &String> {
        self.key.iter().map(|index| &self.columns[*index].name)
    }

    /// Returns whether rows get the same keys under both definitions.
    pub(crate) fn has_same_key(&self, other: &Self) -> bool {
        let is_same = |(ours, theirs): (&usize, &usize)| {
            let ours = &self.columns[*ours];
            let theirs = &other.columns[*theirs];
            ours.name == theirs.name && ours.sql_type == theirs.sql_type
        };
        self.key.len() == other.key.len() && self.key.iter().zip(&other.key).all(is_same)
    }
}

/// The rest of such a key would stand for several rows.
pub(crate) fn generated_key_error(table: &str, column: &str) -> Error {
    Error::config(format!(
        "the key of {table} has the generated column {column}, which the stream omits: exclude the table, choose \
         other columns in message.key.columns, or publish generated columns with PostgreSQL 18"
    ))
}

/// A table with the settings applied. Its methods take rows with a cell for each column of the definition.
#[derive(Debug)]
pub(crate) struct Table {
    pub definition: Definition,
    /// The qualified name.
    pub name: String,
    pub(super) topic: Arc<Topic>,
    /// The table's part of the `source` block.
    pub(super) source: String,
    key: Vec<Field>,
    /// Whether `message.key.columns` names the key.
    is_key_chosen: bool,
    value: Vec<Field>,
    /// Whether [`Table::exact`] has anything to look for.
    may_lose: bool,
    on_invalid_value: OnFailure,
}

impl Table {
    pub(crate) fn new(definition: Definition, format: &Format) -> Result<Self> {
        let name = format!("{}.{}", definition.schema, definition.name);
        let key_field = |index: usize| {
            let column = &definition.columns[index];
            // Omitting a column would give different rows the same key.
            let kind = Type::of(&column.sql_type, &format.modes).unwrap_or(Type::Unknown(format.modes.binary));
            Field::new(format, index, column, kind)
        };
        let key: Vec<Field> = key_columns(&definition, &name, format)?.into_iter().map(key_field).collect();
        let (mut value, mut labels) = (Vec::new(), BTreeSet::new());
        for (index, column) in definition.columns.iter().enumerate() {
            let qualified = format!("{name}.{}", column.name);
            if !format.sends(&name, &definition.relatives, &column.name)?
                || definition.former_names.contains(&column.name)
            {
                continue;
            }
            let Some((kind, column)) = value_type(column, format) else { continue };
            let column = &column;
            let mask = format.mask(&name, &definition.relatives, &column.name)?;
            let mut field = Field::new(format, index, column, kind).masked(mask, &qualified, &column.sql_type)?;
            describe_source_type(format, &name, column, &mut field.schema)?;
            field.describe_renames(format, definition.renames.get(index).map_or(&[], Vec::as_slice));
            if column.has_nulls && format.keeps_nulls {
                field.hide_default();
            }
            if !labels.insert(field.label.clone()) {
                let hint = "set field.name.adjustment.mode=avro_unicode";
                return Err(Error::config(format!("{qualified} gets the field name of another column: {hint}")));
            }
            value.push(field);
        }
        check_key_is_visible(&definition, &name, format)?;
        let [key_fields, row] = [&key, &value].map(|fields| fields.iter().map(|field| field.schema.clone()).collect());
        let topic = format.table_topic(&definition.schema, &definition.name);
        let is_key_chosen = !format.chosen_key(&name, definition.columns.iter().map(|column| &column.name))?.is_empty();
        let topic =
            schemas::rows(format, &topic, &name, key_fields, row, identifies_row(&definition, &key, is_key_chosen));
        let source = format!(r#""schema":{},"table":{}"#, json!(definition.schema), json!(definition.name));
        let may_lose = format.has_exact_header && key.iter().chain(&value).any(Field::may_lose);
        Ok(Self {
            definition,
            name,
            topic,
            source,
            key,
            is_key_chosen,
            value,
            may_lose,
            on_invalid_value: format.on_invalid_value,
        })
    }

    /// Returns whether a column is in the key or in the value.
    pub(crate) fn uses(&self, index: usize) -> bool {
        self.key.iter().chain(&self.value).any(|field| field.index == index)
    }

    /// Checks a row's length, and adapts the schema to its nulls. A default would replace them, and the catalog may
    /// show a NOT NULL constraint that was added after the row was written.
    pub(crate) fn admit(&mut self, row: &[Cell<'_>], format: &Format) -> Result<()> {
        if row.len() != self.definition.columns.len() {
            return Err(tidelog_postgres_client::Error::malformed().into());
        }
        let must_adapt = |it: &ColumnDefinition| !it.is_optional || (it.default.is_some() && !it.has_nulls);
        if self.definition.columns.iter().zip(row).any(|(column, cell)| *cell == Cell::Null && must_adapt(column)) {
            let mut definition = self.definition.clone();
            for (column, _) in definition.columns.iter_mut().zip(row).filter(|(_, cell)| **cell == Cell::Null) {
                (column.is_optional, column.has_nulls) = (true, true);
            }
            *self = Self::new(definition, format)?;
        }
        Ok(())
    }

    /// Returns whether the old row has a key, and the new row another one.
    pub(crate) fn changes_key(&self, old: &[Cell<'_>], new: &[Cell<'_>]) -> bool {
        let is_changed =
            |index: usize| old[index] != Cell::Absent && ![old[index], Cell::Unchanged].contains(&new[index]);
        self.key.iter().any(|field| is_changed(field.index))
    }

    /// Returns the table without the columns that a new row lacks.
    pub(super) fn narrowed(&self, new: &[Cell<'_>]) -> Definition {
        let mut definition = self.definition.clone();
        let absent = self.definition.columns.iter().zip(new).filter(|(_, cell)| **cell == Cell::Absent);
        definition.former_names.extend(absent.map(|(column, _)| column.name.clone()));
        definition
    }

    pub(super) fn changes_value(&self, old: &[Cell<'_>], new: &[Cell<'_>]) -> bool {
        self.value.iter().any(|field| old[field.index] != new[field.index])
    }

    /// Returns whether records have the table's own key, which `message.key.columns` can replace.
    fn has_own_key(&self) -> bool {
        self.key.iter().map(|field| &field.index).eq(&self.definition.key)
    }

    pub(crate) fn has_deferrable_key(&self) -> bool {
        self.definition.is_key_deferrable && !self.key.is_empty() && self.has_own_key()
    }

    /// Returns the key of a row of the stream, if it is complete and no other row can have it.
    pub(crate) fn unique_key(&self, row: &[Cell<'_>]) -> Option<Vec<u8>> {
        if self.has_own_key() && row.len() == self.definition.columns.len() { self.key(row).ok()? } else { None }
    }

    pub(super) fn key(&self, row: &[Cell<'_>]) -> Result<Option<Vec<u8>>, String> {
        if self.key.is_empty() {
            return Ok(None);
        }
        if let Some(field) = self.key.iter().find(|field| matches!(row[field.index], Cell::Absent | Cell::Unchanged)) {
            let column = &self.definition.columns[field.index].name;
            return Err(format!("the server omits the key column {column}: set REPLICA IDENTITY FULL on the table"));
        }
        // A unique index allows any number of rows with a null.
        if !self.is_key_chosen && self.key.iter().any(|field| row[field.index] == Cell::Null) {
            return Err(
                "the key has a null, so other rows can have the same key: add a primary key, or choose the key \
                        in message.key.columns"
                    .to_owned(),
            );
        }
        let mut key = Vec::with_capacity(64);
        self.write(&self.key, row, OnFailure::Reject, &mut key)?;
        Ok(Some(key))
    }

    /// Returns the header from which the SQL sink restores values such as an interval of one month. For each field
    /// whose encoding loses something, it has that encoding and the server's text.
    pub(super) fn exact(&self, row: &[Cell<'_>], is_key_only: bool) -> Option<Vec<u8>> {
        if !self.may_lose {
            return None;
        }
        let others = self.value.iter().filter(|it| !is_key_only && self.key.iter().all(|key| key.index != it.index));
        let mut out = Vec::new();
        for field in self.key.iter().chain(others).filter(|field| field.may_lose()) {
            if let Some(pair) = field.exact(row[field.index]) {
                out.push(if out.is_empty() { b'{' } else { b',' });
                out.raw(&field.label).json(&pair);
            }
        }
        (!out.is_empty()).then(|| [&out[..], b"}"].concat())
    }

    pub(super) fn write_row(&self, row: Option<&[Cell<'_>]>, out: &mut Vec<u8>) -> Result<(), String> {
        match row {
            Some(row) => self.write(&self.value, row, self.on_invalid_value, out)?,
            None => _ = out.raw("null"),
        }
        Ok(())
    }

    fn write(
        &self,
        fields: &[Field],
        row: &[Cell<'_>],
        on_invalid: OnFailure,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        out.push(b'{');
        for (nth, field) in fields.iter().enumerate() {
            if nth > 0 {
                out.push(b',');
            }
            let start = out.raw(&field.label).len();
            if let Err(why) = field.write(row[field.index], out) {
                let ColumnDefinition { name, is_optional, .. } = &self.definition.columns[field.index];
                // A null in place of an unchanged value would erase that value in a replica.
                let may_be_null = *is_optional && row[field.index] != Cell::Unchanged;
                match on_invalid {
                    OnFailure::Warn if may_be_null => {
                        tidelog_sdk::warn(format!("sending null for {}.{name}: {why}", self.name))
                    }
                    OnFailure::Skip if may_be_null => {}
                    _ => return Err(format!("column {name}: {why}")),
                }
                out.truncate(start);
                out.raw("null");
            }
        }
        out.push(b'}');
        Ok(())
    }

    /// Returns the server's text of a row for a dead letter, without masked, excluded and very large values.
    pub(super) fn raw(&self, row: &[Cell<'_>]) -> Json {
        let mut budget = RAW_BYTES_MAX;
        let entry = |field: &Field| {
            let Cell::Text(text) = row[field.index] else { return None };
            budget = budget.checked_sub(text.len())?;
            Some((self.definition.columns[field.index].name.clone(), String::from_utf8_lossy(text)))
        };
        self.value.iter().filter(|field| field.mask.is_none()).filter_map(entry).collect()
    }
}

/// Returns how values have a column, unless the settings omit its type.
fn value_type(column: &ColumnDefinition, format: &Format) -> Option<(Type, ColumnDefinition)> {
    match Type::of(&column.sql_type, &format.modes) {
        Some(kind) => Some((kind, column.clone())),
        None if format.modes.includes_unknown.is_some() => None,
        // Earlier schemas of the topic may lack the column, and a registry accepts only an optional new field.
        None => Some((Type::sql_text(&column.sql_type), ColumnDefinition { is_optional: true, ..column.clone() })),
    }
}

/// Returns whether no two rows get the same key, so that compaction keeps every row.
fn identifies_row(definition: &Definition, key: &[Field], is_key_chosen: bool) -> bool {
    let is_kept = |index: &usize| {
        let column = &definition.columns[*index];
        let is_in_key = key.iter().any(|field| field.index == *index && field.is_injective(&column.sql_type));
        is_in_key && !(is_key_chosen && column.is_optional)
    };
    !definition.key.is_empty() && definition.key.iter().all(is_kept)
}

/// Keys are never masked or cut, because different rows would get the same one.
fn check_key_is_visible(definition: &Definition, name: &str, format: &Format) -> Result<()> {
    if !format.chosen_key(name, definition.columns.iter().map(|column| &column.name))?.is_empty() {
        return Ok(());
    }
    for column in definition.key_names() {
        if format.hides(name, &definition.relatives, column)? || definition.former_names.contains(column) {
            return Err(Error::config(format!(
                "{name}.{column} is excluded or masked, but the keys of records would have it: choose the key in \
                 message.key.columns, with this column only if keys may show it"
            )));
        }
    }
    Ok(())
}

fn key_columns(definition: &Definition, name: &str, format: &Format) -> Result<Vec<usize>> {
    let chosen = format.chosen_key(name, definition.columns.iter().map(|column| &column.name))?;
    match &definition.omitted_key {
        _ if !chosen.is_empty() => Ok(chosen),
        Some(column) => Err(generated_key_error(name, column)),
        None => Ok(definition.key.clone()),
    }
}
