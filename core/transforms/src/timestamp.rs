//! The `TimestampConverter` transform.
//!
//! In schemaless data, a Date, Time or Timestamp is represented as milliseconds since the Unix epoch. There is no
//! schemaless date type here, and Kafka's `JsonConverter` cannot serialize Java's either.

use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::time_format::TimeFormat;
use tidelog_spi::{Datum, Field, Kind, Schema, Text, Value, header};

use crate::Change;
use crate::fields::{Fields, SchemaCache, fields, get, map, named_as, put, read, set, structure};
use crate::settings::{DEFAULTS, date_pattern};

pub(crate) const KEYS: &[Key] = &[
    Key::new(
        "field",
        Type::String,
        Importance::High,
        "The field to convert. If empty, the entire key or value is converted.",
    )
    .or(""),
    Key::new(
        "target.type",
        Type::String,
        Importance::High,
        "The representation to convert to: string, unix, Date, Time or Timestamp.",
    )
    .required(),
    Key::new(
        "format",
        Type::String,
        Importance::Medium,
        "The SimpleDateFormat pattern for string timestamps, in UTC, such as yyyy-MM-dd HH:mm:ss.",
    )
    .or(""),
    Key::new(
        "unix.precision",
        Type::String,
        Importance::Low,
        "The unit of Unix timestamps: seconds, milliseconds, microseconds or nanoseconds.",
    )
    .or("milliseconds"),
    DEFAULTS,
];

const DAY: i64 = 86_400_000;

/// A representation of a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TimeType {
    String,
    Unix,
    Date,
    Time,
    Timestamp,
}

/// The unit of Unix timestamps, as a factor relative to milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Precision {
    Coarser(i64),
    Finer(i64),
}

pub(crate) fn timestamp_converter(settings: &Reader<'_>) -> Option<Box<dyn Change>> {
    let types = [
        ("string", TimeType::String),
        ("unix", TimeType::Unix),
        ("Date", TimeType::Date),
        ("Time", TimeType::Time),
        ("Timestamp", TimeType::Timestamp),
    ];
    let precisions = [
        ("seconds", Precision::Coarser(1_000)),
        ("milliseconds", Precision::Finer(1)),
        ("microseconds", Precision::Finer(1_000)),
        ("nanoseconds", Precision::Finer(1_000_000)),
    ];
    let to = settings.case_sensitive_choice("target.type", &types);
    let precision = settings.case_sensitive_choice("unix.precision", &precisions);
    let has_format = settings.get("format").is_some_and(|format| !format.is_empty());
    if to == Some(TimeType::String) && !has_format {
        settings.reject("target.type", "requires a format: add one, such as format=yyyy-MM-dd");
    }
    let format = if has_format { settings.parse("format", date_pattern) } else { None };
    Some(Box::new(TimestampConverter {
        field: settings.get("field").filter(|field| !field.is_empty()).map(str::to_owned),
        to: to?,
        codec: TimeCodec { format, precision: precision? },
        defaults: settings.flag_or(DEFAULTS.name, false),
        cache: SchemaCache::default(),
    }))
}

#[derive(Debug)]
struct TimestampConverter {
    /// `None` converts the entire key or value.
    field: Option<String>,
    to: TimeType,
    codec: TimeCodec,
    defaults: bool,
    cache: SchemaCache<Arc<Schema>>,
}

impl Change for TimestampConverter {
    fn change(&mut self, datum: Datum) -> Result<Datum, String> {
        let Some(schema) = datum.schema.clone() else {
            if datum.value == Value::Null {
                return Ok(datum);
            }
            let Some(name) = &self.field else {
                return Ok(Datum { schema: None, value: self.codec.convert(datum.value, None, self.to)? });
            };
            let Fields::Map(mut entries) = Fields::of(datum)? else { return Ok(Datum::default()) };
            let value = get(&entries, name).cloned().unwrap_or_default();
            set(&mut entries, name, self.codec.convert(value, None, self.to)?);
            return Ok(map(entries));
        };
        let Some(name) = &self.field else {
            let value = self.codec.convert(datum.value, Some(&schema), self.to)?;
            return Ok(Datum { schema: Some(Arc::new(self.to.schema(schema.optional))), value });
        };
        let output = self.cache.of(&schema, |schema| {
            let Kind::Struct(fields) = &schema.kind else {
                return Err(
                    "the value is not a struct: remove the \"field\" setting to convert the entire value".to_owned()
                );
            };
            let field = |field: &Field| match field.name == *name {
                true => Field { name: name.clone(), schema: Arc::new(self.to.schema(field.schema.optional)) },
                false => field.clone(),
            };
            let kind = Kind::Struct(fields.iter().map(field).collect());
            Ok(Arc::new(Schema { optional: schema.optional, ..named_as(schema, kind) }))
        })?;
        if datum.value == Value::Null {
            return Ok(Datum { schema: Some(Arc::clone(output)), value: Value::Null });
        }
        let Fields::Struct(schema, values) = Fields::of(datum)? else { return Ok(Datum::default()) };
        let value = |(field, value): (&Field, Value)| {
            let value = read(field, value, self.defaults);
            let is_target = field.name == *name;
            put(field, if is_target { self.codec.convert(value, Some(&field.schema), self.to)? } else { value })
        };
        let values = fields(&schema).iter().zip(values).map(value).collect::<Result<_, _>>()?;
        Ok(structure(Arc::clone(output), values))
    }
}

impl TimeType {
    /// Returns the schema of this representation.
    fn schema(self, optional: bool) -> Schema {
        let (kind, name) = match self {
            Self::String => (Kind::String, None),
            Self::Unix => (Kind::Int64, None),
            Self::Date => (Kind::Int32, Some(header::DATE)),
            Self::Time => (Kind::Int32, Some(header::TIME)),
            Self::Timestamp => (Kind::Int64, Some(header::TIMESTAMP)),
        };
        Schema { optional, name: name.map(str::to_owned), version: name.map(|_| 1), ..Schema::new(kind) }
    }
}

/// Converts timestamps with the configured format and precision.
#[derive(Debug)]
struct TimeCodec {
    format: Option<TimeFormat>,
    precision: Precision,
}

impl TimeCodec {
    fn convert(&self, value: Value, schema: Option<&Schema>, to: TimeType) -> Result<Value, String> {
        if value == Value::Null {
            // A null is still rejected if its schema cannot hold a timestamp.
            let is_time = schema
                .is_none_or(|schema| matches!(schema.kind, Kind::String | Kind::Int64) || is_logical_time(schema));
            return if is_time { Ok(Value::Null) } else { Err(NOT_A_TIMESTAMP.to_owned()) };
        }
        let millis = self.millis(&value, schema)?;
        Ok(match to {
            TimeType::String => {
                let format =
                    self.format.as_ref().ok_or("converting a timestamp to a string requires the \"format\" setting")?;
                Value::String(Text::from(format.write(millis)))
            }
            TimeType::Unix => Value::Int64(match self.precision {
                Precision::Coarser(factor) => millis / factor,
                Precision::Finer(factor) => millis.saturating_mul(factor),
            }),
            TimeType::Date if schema.is_some() => Value::Int32(millis.div_euclid(DAY) as i32),
            TimeType::Time if schema.is_some() => Value::Int32(millis.rem_euclid(DAY) as i32),
            TimeType::Date => Value::Int64(millis.div_euclid(DAY).saturating_mul(DAY)),
            TimeType::Time => Value::Int64(millis.rem_euclid(DAY)),
            TimeType::Timestamp => Value::Int64(millis),
        })
    }

    /// Converts a value to milliseconds since the Unix epoch.
    fn millis(&self, value: &Value, schema: Option<&Schema>) -> Result<i64, String> {
        if let Some(millis) = header::as_millis(value, schema) {
            return Ok(millis);
        }
        match value {
            Value::Int64(number) => Ok(match self.precision {
                Precision::Coarser(factor) => number.saturating_mul(factor),
                Precision::Finer(factor) => number / factor,
            }),
            Value::String(text) => {
                let format =
                    self.format.as_ref().ok_or("parsing a string as a timestamp requires the \"format\" setting")?;
                let text = text.to_str();
                format.read(&text).ok_or_else(|| format!("{text:?} does not match the configured timestamp format"))
            }
            _ => Err(NOT_A_TIMESTAMP.to_owned()),
        }
    }
}

const NOT_A_TIMESTAMP: &str = "the value is not a timestamp: expected a string, an int64, or a Date, Time or Timestamp";

fn is_logical_time(schema: &Schema) -> bool {
    matches!(schema.name.as_deref(), Some(header::DATE | header::TIME | header::TIMESTAMP))
}
