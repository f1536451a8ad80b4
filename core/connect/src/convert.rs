//! Converters: data of connectors as the bytes of records, and back.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_spi::data::{Datum, Kind, Schema, Text, Value};
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::header;
use tidelog_spi::json::{self, Envelope, Style};
use tidelog_spi::numbers::Number;

/// The classes that are here, and what each can be told.
pub(super) const CLASSES: [(&str, &[Key]); 10] = [
    ("org.apache.kafka.connect.json.JsonConverter", &[SCHEMAS, DECIMALS, DEFAULTS]),
    ("org.apache.kafka.connect.storage.StringConverter", &[]),
    ("org.apache.kafka.connect.storage.SimpleHeaderConverter", &[]),
    ("org.apache.kafka.connect.converters.ByteArrayConverter", &[]),
    ("org.apache.kafka.connect.converters.BooleanConverter", &[]),
    ("org.apache.kafka.connect.converters.ShortConverter", &[]),
    ("org.apache.kafka.connect.converters.IntegerConverter", &[]),
    ("org.apache.kafka.connect.converters.LongConverter", &[]),
    ("org.apache.kafka.connect.converters.FloatConverter", &[]),
    ("org.apache.kafka.connect.converters.DoubleConverter", &[]),
];
const SCHEMAS: Key =
    Key::new("schemas.enable", Type::Boolean, Importance::High, "Whether each value has its schema with it.")
        .or("true");
const DECIMALS: Key =
    Key::new("decimal.format", Type::String, Importance::Low, "Decimals are text (BASE64) or numbers (NUMERIC).")
        .or("BASE64");
const DEFAULTS: Key = Key::new(
    "replace.null.with.default",
    Type::Boolean,
    Importance::Low,
    "Whether a missing value becomes the default that its schema has.",
)
.or("true");

/// How data is written into records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// `org.apache.kafka.connect.json.JsonConverter`, each value with its schema or without.
    Json {
        /// With it.
        schemas: bool,
        /// How values are.
        style: Style,
    },
    /// `org.apache.kafka.connect.storage.StringConverter`
    String,
    /// `org.apache.kafka.connect.converters.ByteArrayConverter`
    ByteArray,
    /// `org.apache.kafka.connect.converters.LongConverter` and its like.
    Number(Number),
}

/// How headers are, where a transform looks at them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum HeaderFormat {
    /// `org.apache.kafka.connect.storage.SimpleHeaderConverter`: text that says what it is.
    #[default]
    Simple,
    /// `StringConverter`: text.
    String,
    /// `ByteArrayConverter`: bytes.
    ByteArray,
}

impl HeaderFormat {
    /// By the name of a class of Kafka's.
    pub(super) fn named(class: &str) -> Result<Self, String> {
        match class.rsplit('.').next().unwrap_or(class) {
            "SimpleHeaderConverter" => Ok(Self::Simple),
            "StringConverter" => Ok(Self::String),
            "ByteArrayConverter" => Ok(Self::ByteArray),
            _ => Err(format!(
                "header.converter={class} is not here: use SimpleHeaderConverter, StringConverter or ByteArrayConverter"
            )),
        }
    }

    pub(super) fn read(self, bytes: Option<&Bytes>) -> Datum {
        let Some(raw) = bytes else { return Datum::default() };
        let (kind, value) = match self {
            Self::Simple => return header::read(bytes),
            Self::String => (Kind::String, Value::String(Text::from(raw.clone()))),
            Self::ByteArray => (Kind::Bytes, Value::Bytes(raw.clone())),
        };
        Datum { schema: Some(Arc::new(Schema::new(kind).optional())), value }
    }

    pub(super) fn write(self, datum: &Datum) -> Result<Option<Bytes>, String> {
        match (self, &datum.value) {
            (_, Value::Null) => Ok(None),
            (Self::Simple, _) => header::write(datum),
            (_, Value::Bytes(bytes)) => Ok(Some(bytes.clone())),
            (Self::ByteArray, _) => Err("ByteArrayConverter takes bytes alone: use SimpleHeaderConverter".to_owned()),
            (Self::String, value) => {
                let mut text = Vec::new();
                value.write_text(&mut text);
                Ok(Some(text.into()))
            }
        }
    }
}

impl Default for Format {
    fn default() -> Self {
        Self::Json { schemas: true, style: Style::default() }
    }
}

impl Format {
    /// By the name of a class of Kafka's, and what it is told if it writes JSON.
    pub(super) fn named(class: &str, schemas: bool, style: Style) -> Result<Self, String> {
        match class.rsplit('.').next().unwrap_or(class) {
            "JsonConverter" => Ok(Self::Json { schemas, style }),
            "StringConverter" => Ok(Self::String),
            "ByteArrayConverter" => Ok(Self::ByteArray),
            _ => Number::named(class).map(Self::Number).ok_or_else(|| {
                "is not here: use JsonConverter, StringConverter, ByteArrayConverter, or LongConverter and its like"
                    .to_owned()
            }),
        }
    }
}

/// What stands in a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Written {
    /// Nothing.
    Nothing,
    /// What the connector gave, as it is.
    Same(Bytes),
    /// This part of what was written one behind the other: many records share one piece of memory.
    Part(Range<usize>),
}

impl Written {
    pub(super) fn bytes(self, all: &Bytes) -> Option<Bytes> {
        match self {
            Self::Nothing => None,
            Self::Same(bytes) => Some(bytes),
            Self::Part(part) => Some(all.slice(part)),
        }
    }
}

/// Converts one after the other, and remembers what they have in common.
#[derive(Debug)]
pub(super) struct Converter {
    format: Format,
    envelope: Envelope,
    string: Arc<Schema>,
    bytes: Arc<Schema>,
}

impl Converter {
    pub(super) fn new(format: Format) -> Self {
        // As Kafka's have them: what is read may be missing.
        let schema = |kind| Arc::new(Schema::new(kind).optional());
        let style = if let Format::Json { style, .. } = format { style } else { Style::default() };
        Self { format, envelope: Envelope::new(style), string: schema(Kind::String), bytes: schema(Kind::Bytes) }
    }

    /// Writes a value behind others, unless it can stay as it is.
    pub(super) fn write(&mut self, datum: &Datum, out: &mut Vec<u8>) -> Result<Written, String> {
        if datum.value == Value::Null && (datum.schema.is_none() || !matches!(self.format, Format::Json { .. })) {
            return Ok(Written::Nothing);
        }
        let from = out.len();
        match (self.format, &datum.value) {
            (Format::Json { schemas: true, .. }, _) => self.envelope.write(datum, out)?,
            (Format::Json { schemas: false, style }, value) => style.write(value, datum.schema.as_deref(), out)?,
            (Format::String, Value::String(text)) => return Ok(Written::Same(text.as_bytes().clone())),
            (Format::ByteArray, Value::Bytes(bytes)) => return Ok(Written::Same(bytes.clone())),
            (Format::Number(number), value) => return Ok(number.write(value)?.map_or(Written::Nothing, Written::Same)),
            (Format::String, value) => value.write_text(out),
            (Format::ByteArray, _) => {
                let cure = "use StringConverter";
                return Err(format!("ByteArrayConverter takes bytes alone, and this is something else: {cure}"));
            }
        }
        Ok(Written::Part(from..out.len()))
    }

    /// What the record says.
    pub(super) fn read(&mut self, bytes: Option<&Bytes>) -> Result<Datum, String> {
        if let Format::Number(number) = self.format {
            return number.read(bytes);
        }
        let Some(bytes) = bytes else { return Ok(Datum::default()) };
        match self.format {
            Format::Number(_) => unreachable!("it was read above"),
            Format::Json { schemas: true, .. } => self.envelope.read(bytes),
            Format::Json { schemas: false, .. } => Ok(Datum { schema: None, value: json::read(bytes)? }),
            Format::String => {
                let value = Value::String(Text::from(bytes.clone()));
                Ok(Datum { schema: Some(Arc::clone(&self.string)), value })
            }
            Format::ByteArray => {
                Ok(Datum { schema: Some(Arc::clone(&self.bytes)), value: Value::Bytes(bytes.clone()) })
            }
        }
    }
}
