//! What the mappings between Connect's data model and the formats of a schema registry have in common.
//!
//! Connect has no enums, unions or times. They are schemas with the names and parameters of Confluent's converters.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

use crate::data::{Field, InvalidText, Kind, Schema, Value};
use crate::size::TooLarge;

/// The name of the logical type for days since the epoch.
pub const DATE: &str = "org.apache.kafka.connect.data.Date";
/// The name of the logical type for milliseconds since midnight.
pub const TIME: &str = "org.apache.kafka.connect.data.Time";
/// The name of the logical type for milliseconds since the epoch.
pub const TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";
/// The parameter with the precision of a decimal.
pub const PRECISION: &str = "connect.decimal.precision";
/// The parameter that marks an enum of any format, with `generalized.sum.type.support`.
pub const GENERAL_ENUM: &str = "org.apache.kafka.connect.data.Enum";
/// The parameter that marks a union of any format, with `generalized.sum.type.support`.
pub const GENERAL_UNION: &str = "org.apache.kafka.connect.data.Union";
/// The parameter with the former names of a renamed field: a JSON array, oldest first.
pub const FORMER_NAMES: &str = "tidelog.former.names";
/// How deeply a mapped schema, or a value without a schema, may be nested.
pub const DEPTH_MAX: usize = 64;

/// The reason that a schema or a value has no counterpart in another format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MappingError(Box<Details>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct Details {
    /// From the innermost field to the outermost.
    path: Vec<String>,
    message: String,
}

impl MappingError {
    /// Creates an error about the whole schema or value.
    pub fn new(message: impl fmt::Display) -> Self {
        Self(Box::new(Details { path: Vec::new(), message: message.to_string() }))
    }

    /// Returns the error for a value that does not have the type of its schema.
    pub fn mismatch(value: &Value, schema: &Schema) -> Self {
        match value {
            Value::Null => Self::new("a required value is null"),
            _ => Self::new(format_args!("the value does not have the type {}", type_name(&schema.kind))),
        }
    }

    /// Returns the error for a type that contains itself.
    pub fn recursive(name: &str) -> Self {
        Self::new(format_args!("the type {name} is recursive, which Connect's schemas cannot express"))
    }

    /// Fails if `depth` exceeds [`DEPTH_MAX`].
    pub fn check_depth(depth: usize) -> Result<(), Self> {
        if depth > DEPTH_MAX { Err(Self::new(format_args!("more than {DEPTH_MAX} levels are nested"))) } else { Ok(()) }
    }

    /// Adds the field that the error is in.
    #[must_use]
    pub fn within(mut self, field: &str) -> Self {
        self.0.path.push(field.to_owned());
        self
    }
}

impl From<TooLarge> for MappingError {
    fn from(error: TooLarge) -> Self {
        Self::new(error)
    }
}

impl From<InvalidText> for MappingError {
    fn from(error: InvalidText) -> Self {
        Self::new(error)
    }
}

impl fmt::Display for MappingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.path.is_empty() {
            let path: Vec<&str> = self.0.path.iter().rev().map(String::as_str).collect();
            write!(f, "field {}: ", path.join("."))?;
        }
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for MappingError {}

/// Returns a parameter of a schema.
pub fn parameter<'a>(schema: &'a Schema, name: &str) -> Option<&'a str> {
    schema.parameters.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// Adds a parameter, or replaces its value.
pub fn set_parameter(schema: &mut Schema, name: &str, value: impl Into<String>) {
    match schema.parameters.iter_mut().find(|(known, _)| known == name) {
        Some((_, known)) => *known = value.into(),
        None => schema.parameters.push((name.to_owned(), value.into())),
    }
}

/// Returns the [former names](FORMER_NAMES) of the field that has this schema.
pub fn former_names(schema: &Schema) -> Vec<String> {
    let json = parameter(schema, FORMER_NAMES).and_then(|text| serde_json::from_str(text).ok());
    let Some(serde_json::Value::Array(names)) = json else { return Vec::new() };
    names.iter().filter_map(|name| name.as_str().map(str::to_owned)).collect()
}

/// Returns the symbols of an enum, each with the value of its parameter `MARKER.SYMBOL`.
pub fn symbols<'a>(schema: &'a Schema, marker: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let all = schema.parameters.iter();
    all.filter_map(move |(name, value)| Some((name.strip_prefix(marker)?.strip_prefix('.')?, value.as_str())))
}

/// Returns the required schema of a logical type, as Kafka's builders make it.
pub fn logical(name: &str, kind: Kind) -> Schema {
    Schema { name: Some(name.to_owned()), version: Some(1), ..Schema::new(kind) }
}

/// Returns the fields of a struct's schema with their values. Fails if the value has other fields.
pub fn fields_of<'a>(value: &'a Value, schema: &'a Schema) -> Result<(&'a [Field], &'a [Value]), MappingError> {
    let (Value::Struct(own, values), Kind::Struct(fields)) = (value, &schema.kind) else {
        return Err(MappingError::mismatch(value, schema));
    };
    let has_same_names = || match &own.kind {
        Kind::Struct(own) => own.iter().map(|it| &it.name).eq(fields.iter().map(|it| &it.name)),
        _ => false,
    };
    if values.len() == fields.len() && (std::ptr::eq(&**own, schema) || has_same_names()) {
        Ok((fields, values))
    } else {
        Err(MappingError::new("the struct has other fields than its schema"))
    }
}

/// Returns the name of a type in a JSON schema.
pub(crate) fn type_name(kind: &Kind) -> &'static str {
    match kind {
        Kind::Boolean => "boolean",
        Kind::Int8 => "int8",
        Kind::Int16 => "int16",
        Kind::Int32 => "int32",
        Kind::Int64 => "int64",
        Kind::Float32 => "float",
        Kind::Float64 => "double",
        Kind::String => "string",
        Kind::Bytes => "bytes",
        Kind::Array(_) => "array",
        Kind::Map(..) => "map",
        Kind::Struct(_) => "struct",
    }
}

/// Returns the value that a field is written with. With `ignores_defaults`, an optional field keeps its null.
pub fn field_value<'a>(value: &'a Value, schema: &'a Schema, ignores_defaults: bool) -> &'a Value {
    if ignores_defaults && schema.optional { value } else { schema.or_default(value) }
}

/// Makes a name valid as `scrub.invalid.names` does: it is URL-encoded, each sign becomes `_`, and `x` precedes a digit.
pub fn scrub(name: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let starts_with_digit = name.starts_with(|first: char| first.is_ascii_digit());
    if !starts_with_digit && name.bytes().all(is_plain) {
        return Cow::Borrowed(name);
    }
    let mut scrubbed = String::from(if starts_with_digit { "x" } else { "" });
    for byte in name.bytes() {
        match byte {
            b' ' | b'.' | b'-' | b'*' => scrubbed.push('_'),
            _ if is_plain(byte) => scrubbed.push(char::from(byte)),
            _ => _ = write!(scrubbed, "_{byte:02X}"),
        }
    }
    Cow::Owned(scrubbed)
}
