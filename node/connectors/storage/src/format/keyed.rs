//! The row of a record that has a key or exact values, or is a truncate: the fields of its value, and then the column
//! `_kafka`.
//!
//! A row is joined as JSON, which every format can encode, and is split in the same form.

use std::io::Write as _;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tidelog_sdk::{Json, SinkRecord, TRUNCATE_HEADER, Value, json};
use tidelog_spi::avro::names::UNION;
use tidelog_spi::mapping::GENERAL_UNION;

use super::Format;
use super::headers::Header;
use super::parquet::VARIABLE_DECIMAL;

/// The header in which the Postgres source sends what the encodings of its values lose.
const EXACT_HEADER: &str = "__tidelog.exact";
const COLUMN: &str = "_kafka";
const MEMBER: &[u8] = br#""_kafka":"#;
/// The start of a row whose value has no fields of its own.
const NESTED: &[u8] = br#"{"value":"#;

/// The known type of a key or a value.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum Typing {
    #[default]
    Unknown,
    Schemaless,
    Schema(Arc<Json>),
}

impl Typing {
    pub(crate) fn of(schema: Option<&Arc<Json>>) -> Self {
        schema.cloned().map_or(Self::Schemaless, Self::Schema)
    }

    pub(crate) fn schema(&self) -> Option<&Arc<Json>> {
        if let Self::Schema(schema) = self { Some(schema) } else { None }
    }

    fn to_json(&self) -> Json {
        self.schema().map_or(Json::Bool(*self == Self::Schemaless), |schema| Json::clone(schema))
    }

    fn from_json(json: Json) -> Self {
        match json {
            Json::Object(_) => Self::Schema(json.into()),
            Json::Bool(true) => Self::Schemaless,
            _ => Self::Unknown,
        }
    }
}

/// What the rows of a file have in common. Its commit stores this, because a row's schema differs from its record's.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) key: Typing,
    pub(crate) value: Typing,
    /// Whether the value is in the column `value`.
    pub(crate) is_nested: bool,
}

/// The key of a delete event. A tombstone that directly follows the event says nothing new, so it gets no row.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct DeletedKey {
    /// The topic after transforms.
    pub(crate) topic: String,
    pub(crate) json: String,
}

/// The parts of a record, as JSON. A record without a value is a tombstone or a truncate.
pub(crate) struct Parts<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: Option<&'a [u8]>,
}

#[derive(Deserialize)]
struct Tail<'a> {
    #[serde(borrow, rename = "_kafka")]
    column: &'a RawValue,
}

#[derive(Deserialize)]
struct Column<'a> {
    #[serde(borrow, default)]
    key: Option<&'a RawValue>,
    deleted: bool,
    truncate: Option<String>,
    exact: Option<String>,
}

#[derive(Deserialize)]
struct Event<'a> {
    op: &'a str,
    #[serde(borrow)]
    after: &'a RawValue,
}

/// Returns the text of a record's header with exact values.
pub(crate) fn exact_values(record: &SinkRecord) -> Option<&str> {
    let (_, text) = record.headers.iter().find(|(name, _)| name == EXACT_HEADER)?;
    str::from_utf8(text.as_deref()?).ok()
}

/// Returns whether a JSON object is the change event of a delete.
pub(crate) fn is_delete_event(object: &[u8]) -> bool {
    memchr::memmem::find(object, br#""op":"d""#).is_some()
        && serde_json::from_slice::<Event<'_>>(object).is_ok_and(|it| it.op == "d" && it.after.get() == "null")
}

/// Returns whether a value has no fields that could become columns.
pub(crate) fn needs_nesting(format: &Format, value: &Value, schema: Option<&Arc<Json>>) -> bool {
    match (format, schema) {
        (Format::Json { .. }, _) | (_, None) => !matches!(value, Value::RawJson(text) if text.starts_with(b"{")),
        (_, Some(schema)) => !is_record(schema),
    }
}

/// Returns whether a schema is a struct, other than those that stand for a union or a number.
pub(crate) fn is_record(schema: &Json) -> bool {
    schema["type"] == "struct"
        && !matches!(schema["name"].as_str(), Some(UNION | VARIABLE_DECIMAL))
        && schema["parameters"][GENERAL_UNION].is_null()
}

/// Returns whether a JSON object has a member with the name of the added column.
pub(crate) fn collides(object: &[u8]) -> bool {
    memchr::memmem::find(object, MEMBER).is_some() && serde_json::from_slice::<Tail<'_>>(object).is_ok()
}

/// Returns a schema as that of a field. It is optional, because a tombstone has no value and a truncate no key.
fn optional_field(name: &str, schema: &Json) -> Json {
    let mut field = schema.clone();
    field["field"] = name.into();
    field["optional"] = true.into();
    field
}

impl Shape {
    pub(crate) fn to_text(&self) -> String {
        json!({"key": self.key.to_json(), "value": self.value.to_json(), "is_nested": self.is_nested}).to_string()
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut json: Json = text.parse().ok()?;
        let key = Typing::from_json(json.get_mut("key")?.take());
        let value = Typing::from_json(json.get_mut("value")?.take());
        Some(Self { key, value, is_nested: json["is_nested"] == true })
    }

    /// Returns whether the format writes such rows with a schema. A key without one is then stored as JSON text.
    pub(crate) fn is_typed(&self, format: &Format) -> bool {
        match format {
            Format::Parquet { .. } => true,
            Format::Avro(_) => self.value != Typing::Schemaless,
            Format::Json { .. } | Format::Raw { .. } => false,
        }
    }

    pub(super) fn row_schema(&self) -> Json {
        let mut row = json!({"type": "struct"});
        let mut fields = Vec::new();
        match self.value.schema() {
            Some(schema) if self.is_nested => fields.push(optional_field("value", schema)),
            Some(schema) => {
                for name in ["name", "version", "doc", "parameters"] {
                    row[name] = schema[name].clone();
                }
                for field in schema["fields"].as_array().into_iter().flatten() {
                    let name = field["field"].as_str().filter(|name| *name != COLUMN);
                    fields.extend(name.map(|name| optional_field(name, field)));
                }
            }
            None => {}
        }
        let text = json!({"type": "string"});
        let mut members = match &self.key {
            Typing::Unknown => Vec::new(),
            Typing::Schemaless => vec![optional_field("key", &text)],
            Typing::Schema(schema) => vec![optional_field("key", schema)],
        };
        let numbers = [("generation", "int32"), ("partition", "int32"), ("offset", "int64"), ("timestamp", "int64")];
        for (name, kind) in numbers.into_iter().chain([("deleted", "boolean")]) {
            members.push(json!({"field": name, "type": kind}));
        }
        members.push(optional_field("truncate", &text));
        members.push(optional_field("exact", &text));
        fields.push(json!({"field": COLUMN, "type": "struct", "name": "tidelog.Kafka", "fields": members}));
        row["fields"] = fields.into();
        row
    }

    /// Appends the row of a record.
    pub(crate) fn join(
        &self,
        is_typed: bool,
        Parts { key, value }: Parts<'_>,
        (record, generation): (&SinkRecord, usize),
        row: &mut Vec<u8>,
    ) -> std::io::Result<()> {
        match value {
            None => row.push(b'{'),
            Some(value) if self.is_nested => {
                row.extend_from_slice(NESTED);
                row.extend_from_slice(value);
            }
            Some(object) => row.extend_from_slice(object.strip_suffix(b"}").unwrap_or(object)),
        }
        if row != b"{" {
            row.push(b',');
        }
        row.extend_from_slice(br#""_kafka":{"key":"#);
        if is_typed && self.key == Typing::Schemaless && key != b"null" {
            serde_json::to_writer(&mut *row, &String::from_utf8_lossy(key))?;
        } else {
            row.extend_from_slice(key);
        }
        for (name, number) in [
            (r#","generation":"#, generation as i64),
            (r#","partition":"#, record.partition.into()),
            (r#","offset":"#, record.offset),
            (r#","timestamp":"#, record.timestamp),
        ] {
            row.extend_from_slice(name.as_bytes());
            serde_json::to_writer(&mut *row, &number)?;
        }
        row.extend_from_slice(if value.is_some() { br#","deleted":false"# } else { br#","deleted":true"# });
        match record.truncation() {
            Some(truncation) => write!(row, r#","truncate":"{}/{}""#, truncation.id, truncation.partitions)?,
            None => row.extend_from_slice(br#","truncate":null"#),
        }
        // A reader that infers the fields from the first rows would refuse one that only later rows have.
        row.extend_from_slice(br#","exact":"#);
        serde_json::to_writer(&mut *row, &exact_values(record))?;
        row.write_all(b"}}")
    }

    /// Returns the key, the value and the headers of a row, unless [`Self::join`] cannot have made it.
    pub(crate) fn split(&self, is_typed: bool, row: &[u8]) -> Option<(Value, Value, Vec<Header>)> {
        let tail = serde_json::from_slice::<Tail<'_>>(row).ok()?.column.get();
        let Column { key, deleted, truncate, exact } = serde_json::from_str(tail).ok()?;
        let key = match key.map(RawValue::get) {
            None => Value::Null,
            Some(text) if is_typed && self.key == Typing::Schemaless => {
                Value::RawJson(serde_json::from_str::<String>(text).ok()?.into())
            }
            Some(json) => Value::RawJson(json.into()),
        };
        let head = row.strip_suffix(b"}")?.strip_suffix(tail.as_bytes())?.strip_suffix(MEMBER)?;
        let head = head.strip_suffix(b",").unwrap_or(head);
        let value = match (deleted, self.is_nested) {
            (true, _) => Value::Null,
            (false, true) => Value::RawJson(head.strip_prefix(NESTED)?.to_vec()),
            (false, false) => Value::RawJson([head, b"}"].concat()),
        };
        let mut headers = Vec::new();
        for (name, text) in [(TRUNCATE_HEADER, truncate), (EXACT_HEADER, exact)] {
            headers.extend(text.map(|text| (name.to_owned(), Some(text.into_bytes()))));
        }
        Some((key, value, headers))
    }
}
