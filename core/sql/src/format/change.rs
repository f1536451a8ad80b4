//! Debezium's change events: where a declaration has their rows, and what an event has besides its row.

use serde::{Deserialize, Serialize};
use tidelog_schemas::Value as Datum;
use tidelog_schemas::typed::find;

use crate::error::DataError;
use crate::json;
use crate::types::{Field, SqlType};

/// The field with the new row.
pub(super) const AFTER: &str = "after";
/// The field in which Connect's JSON with schemas has the value.
pub(super) const PAYLOAD: &str = "payload";

/// `ENVELOPE='DEBEZIUM'`, with what the latest event had when the columns were declared. For JSON, that takes the place
/// of the reader's schema in a registry.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Envelope {
    /// The event's `schema`.
    pub(super) schema: Option<String>,
    /// Its [time](ChangeEvent::time).
    pub(crate) time: Option<i64>,
    /// Whether the value columns are taken from the schema. A new query then also has those that were added since.
    pub(crate) infers_columns: bool,
}

/// The values of `op`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    /// An inserted row, or one of a snapshot.
    Insert,
    Update,
    Delete,
    Truncate,
}

/// The fields of a change event besides its rows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChangeEvent {
    /// `None` if the value is not a change event.
    pub(crate) operation: Option<Operation>,
    /// `source.ts_ms`. Unlike the record's timestamp, it stays the same when a connector repeats the event.
    pub(crate) time: Option<i64>,
    /// `source.lsn`, or 0. It orders a truncate and the other changes of its table.
    pub(crate) position: i64,
    /// Whether tidelog's connector has written it, which links a renamed column to its former names.
    pub(super) links_renames: bool,
}

impl Operation {
    fn named(op: &str) -> Option<Self> {
        match op {
            "c" | "r" => Some(Self::Insert),
            "u" => Some(Self::Update),
            "d" => Some(Self::Delete),
            "t" => Some(Self::Truncate),
            _ => None,
        }
    }
}

/// Returns a field without Avro's union and Protobuf's wrapper.
fn field<'a>(object: &'a Datum, name: &str) -> Option<&'a Datum> {
    match object.get(name)? {
        Datum::Branch(_, inner) => Some(inner),
        Datum::Object(wrapper) if wrapper.len() == 1 && &*wrapper[0].0 == "value" => Some(&wrapper[0].1),
        other => Some(other),
    }
}

impl ChangeEvent {
    pub(crate) fn has_row(self) -> bool {
        matches!(self.operation, Some(Operation::Insert | Operation::Update))
    }

    /// Reads a value of Avro or Protobuf.
    pub(super) fn of_datum(event: &Datum) -> Self {
        let source = field(event, "source").unwrap_or(&Datum::Null);
        let version = field(source, "version").and_then(Datum::as_str);
        Self {
            operation: field(event, "op").and_then(Datum::as_str).and_then(Operation::named),
            time: field(source, "ts_ms").and_then(Datum::as_integer),
            position: field(source, "lsn").and_then(Datum::as_integer).unwrap_or(0),
            links_renames: version.is_some_and(|version| version.starts_with("tidelog")),
        }
    }

    /// Reads JSON, and passes the name of each field of the new row to `has_field`.
    pub(super) fn of_json(text: &[u8], has_field: &mut dyn FnMut(&str)) -> Result<Self, DataError> {
        let mut event = Self::default();
        let mut reader = json::Reader::new(text)?;
        if !reader.is_at_object() {
            return Ok(event);
        }
        reader.each_member(&mut |reader, name| {
            if name.eq_ignore_ascii_case(AFTER) && reader.is_at_object() {
                return reader.each_member(&mut |reader, name| reader.raw().map(|_| has_field(name)));
            }
            event.visit(reader, name, reader.position())
        })?;
        Ok(event)
    }

    /// Takes what it needs from a member of an event whose columns are being read. See [`json::Visit`].
    pub(super) fn visit(&mut self, reader: &mut json::Reader<'_>, name: &str, start: usize) -> Result<(), DataError> {
        let is_op = name.eq_ignore_ascii_case("op");
        if reader.position() != start && !is_op && name != "source" {
            return Ok(());
        }
        reader.rewind(start);
        if name == "source" && reader.is_at_object() {
            return reader.each_member(&mut |reader, name| reader.raw().map(|text| self.set_source(name, text)));
        }
        let text = reader.raw()?;
        if is_op {
            self.operation = Operation::named(text.trim_matches('"'));
        }
        Ok(())
    }

    fn set_source(&mut self, name: &str, text: &str) {
        match name {
            "ts_ms" => self.time = text.parse().ok(),
            "lsn" => self.position = text.parse().unwrap_or(0),
            "version" => self.links_renames = text.starts_with("\"tidelog"),
            _ => {}
        }
    }
}

/// Returns the position of a STRUCT with a name.
pub(super) fn find_struct(fields: &[Field], name: &str) -> Option<usize> {
    let position = find(fields.iter().map(|field| &*field.name), name)?;
    matches!(fields[position].ty, SqlType::Struct(_)).then_some(position)
}

/// For columns that spell out a change event, returns the positions that lead to the new row: those of `after`, or of
/// `payload` and `after`.
pub(crate) fn path_to_row(columns: &[Field]) -> Option<Vec<usize>> {
    if let Some(after) = find_struct(columns, AFTER) {
        return Some(vec![after]);
    }
    let payload = find_struct(columns, PAYLOAD)?;
    Some(vec![payload, find_struct(columns[payload].ty.fields(), AFTER)?])
}
