//! The definition of a stream or table.

use std::fmt;
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::format::{Format, KeyWindow, Part};
use crate::types::{Field, SqlType};

/// The columns that every stream and table has after its own. The last two exist only if its keys are windowed.
pub const SYSTEM_COLUMNS: [(&str, SqlType); 5] = [
    ("ROWTIME", SqlType::BigInt),
    ("ROWPARTITION", SqlType::Int),
    ("ROWOFFSET", SqlType::BigInt),
    ("WINDOWSTART", SqlType::BigInt),
    ("WINDOWEND", SqlType::BigInt),
];

/// A stream or table, and how its rows are stored in a topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Source {
    /// The name.
    pub name: String,
    /// The kind.
    pub kind: SourceKind,
    /// The columns in the order of their declaration.
    pub columns: Vec<Column>,
    /// The topic.
    pub topic: String,
    /// The format of the key columns.
    pub key_format: Format,
    /// The format of the value columns.
    pub value_format: Format,
    /// The windows in the keys.
    pub window: Option<KeyWindow>,
    /// The column that replaces the timestamp of a record.
    pub timestamp: Option<TimestampColumn>,
    /// Whether it was created with `CREATE SOURCE`.
    pub is_read_only: bool,
}

/// Whether records are events or replace each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SourceKind {
    /// Each record is a row.
    Stream,
    /// The last record of each key is a row, unless its value is null.
    Table,
}

/// A column of a stream or table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Column {
    /// The name and the type.
    pub field: Field,
    /// The part of the record that holds it.
    pub role: Role,
}

/// The parts of a record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Role {
    /// The key.
    Key,
    /// The value.
    Value,
    /// All headers.
    Headers,
    /// The last header with a name.
    Header(String),
}

/// The properties `TIMESTAMP` and `TIMESTAMP_FORMAT`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimestampColumn {
    /// The position of the column.
    pub column: usize,
    /// The pattern, if the column is a STRING.
    pub pattern: Option<String>,
    /// For a BIGINT that does not count milliseconds, how many of its units are one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) per_milli: Option<NonZeroU32>,
}

impl Source {
    /// Returns the format of the keys or values.
    pub fn format(&self, part: Part) -> &Format {
        if part == Part::Key { &self.key_format } else { &self.value_format }
    }

    /// Returns the positions of the key or value columns.
    pub fn positions(&self, part: Part) -> Vec<usize> {
        let role = if part == Part::Key { Role::Key } else { Role::Value };
        (0..self.columns.len()).filter(|position| self.columns[*position].role == role).collect()
    }

    /// Returns the key or value columns.
    pub fn fields(&self, part: Part) -> Vec<Field> {
        self.positions(part).into_iter().map(|position| self.columns[position].field.clone()).collect()
    }

    /// Returns all columns, followed by the [`SYSTEM_COLUMNS`] that apply.
    pub fn all_fields(&self) -> Vec<Field> {
        let system = SYSTEM_COLUMNS.into_iter().take(if self.window.is_some() { 5 } else { 3 });
        self.columns
            .iter()
            .map(|column| column.field.clone())
            .chain(system.map(|(name, ty)| Field::new(name, ty)))
            .collect()
    }

    /// Returns whether release 0.5.0 would misread the definition, or a plan that has it.
    pub(crate) fn needs_version_4(&self) -> bool {
        self.is_captured()
            || self.key_format.unwraps_string
            || self.columns.iter().any(|column| column.field.ty.contains(&SqlType::has_micros))
            || self.timestamp.as_ref().is_some_and(|timestamp| timestamp.per_milli.is_some())
    }

    /// Returns whether it was declared with `ENVELOPE`.
    pub(crate) fn is_captured(&self) -> bool {
        self.value_format.envelope.is_some()
    }

    /// Returns whether it is captured, and follows the columns of the database's table.
    pub(crate) fn infers_columns(&self) -> bool {
        self.value_format.envelope.as_ref().is_some_and(|envelope| envelope.infers_columns)
    }

    /// Returns whether the input of a query is this definition, perhaps with the columns that its database has added.
    pub fn defines(&self, input: &Self) -> bool {
        self == input
            || self.infers_columns()
                && input.infers_columns()
                && self.topic == input.topic
                && input.columns.starts_with(&self.columns)
    }

    pub(crate) fn is_table(&self) -> bool {
        self.kind == SourceKind::Table
    }
}

impl Column {
    pub(crate) fn is_header(&self) -> bool {
        matches!(self.role, Role::Headers | Role::Header(_))
    }
}

impl fmt::Display for SourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Stream { "stream" } else { "table" })
    }
}
