//! JSON conversion that is byte-for-byte compatible with Kafka's `JsonConverter`.
//!
//! Input that Kafka would alter is an error here: a value that does not match its schema, which Java may coerce to zero
//! or another number, invalid Unicode, and text after the value, which Java drops. Unlike in Kafka, a null stays null by
//! default, and a number without a schema keeps its digits. The [size](crate::size) of a value is limited.

mod conform;
mod direct;
mod parse;
mod write;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;

use crate::data::{Datum, Schema, Value};
pub use crate::number::{exact_float, number};
use crate::size::Budget;
use conform::{Conformer, is, without_schema};
use parse::{Numbers, parse, to_utf8};
use write::Writer;

/// Encodes bytes as base64 (RFC 4648), which is how they appear in JSON.
pub fn base64(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

/// The error for input that is not a schema envelope.
const NO_ENVELOPE: &str = "JsonConverter with schemas.enable=true requires an object with only \"schema\" and \
    \"payload\" fields; to read plain JSON, set schemas.enable=false in the converter configuration";

/// The options of `JsonConverter` that affect values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Style {
    /// Writes decimals as numbers instead of base64 (`decimal.format=NUMERIC`, KIP-481). Both forms are always
    /// readable.
    pub numbers: bool,
    /// Keeps nulls even if the schema has a default (`replace.null.with.default=false`, KIP-581).
    pub nulls: bool,
}

impl Default for Style {
    fn default() -> Self {
        Self { numbers: false, nulls: true }
    }
}

/// Appends a value without its schema, using the default options.
///
/// # Errors
///
/// Fails if the value does not match its schema, for example if a required value is null, or if it is too large.
pub fn write(value: &Value, schema: Option<&Schema>, out: &mut Vec<u8>) -> Result<(), String> {
    Style::default().write(value, schema, out)
}

impl Style {
    /// Appends a value without its schema.
    ///
    /// # Errors
    ///
    /// Fails if the value does not match its schema, for example if a required value is null, or if it is too large.
    pub fn write(self, value: &Value, schema: Option<&Schema>, out: &mut Vec<u8>) -> Result<(), String> {
        Writer::new(self, out).value(value, schema)
    }

    /// Parses the payload of an envelope whose schema is known, and charges the value to `budget`.
    ///
    /// # Errors
    ///
    /// Fails if `bytes` is not valid JSON, or if the value does not match the schema or is too large.
    pub fn read(self, bytes: &Bytes, schema: Arc<Schema>, budget: &mut Budget) -> Result<Datum, String> {
        if let Some(datum) = direct::read(self, bytes, &schema, budget) {
            return Ok(datum);
        }
        let payload = parse(bytes, Numbers::Text, &mut Budget::record()).map_err(|error| error.to_string())?;
        Conformer::new(self, budget).datum(payload, schema)
    }
}

/// Appends a schema as it appears in an envelope.
///
/// # Errors
///
/// Fails if a default does not match its schema.
pub fn write_schema(schema: &Schema, out: &mut Vec<u8>) -> Result<(), String> {
    write::write_schema(schema, None, Style::default(), out)
}

/// Parses a schema as it appears in an envelope, and charges it to `budget`.
///
/// # Errors
///
/// Fails if `bytes` is not such a schema, or if it is too large.
pub fn read_schema(bytes: &Bytes, budget: &mut Budget) -> Result<Arc<Schema>, String> {
    let json = parse(bytes, Numbers::Text, &mut Budget::record()).map_err(|error| error.to_string())?;
    let mut schema_budget = Budget::schema();
    let schema = conform::read_schema(&json, &mut schema_budget)?;
    budget.charge(schema_budget.used())?;
    Ok(schema)
}

/// Parses schemaless JSON. Numbers become `Int64`, `Float64` or `Number`, and strings without escapes share memory with
/// `bytes`. Empty input is null, and the last of duplicate keys wins.
///
/// # Errors
///
/// Fails if `bytes` is not valid JSON, or if the value is too large.
pub fn read(bytes: &Bytes) -> Result<Value, String> {
    read_within(bytes, &mut Budget::record())
}

/// Like [`read`], for a value that shares `budget` with the other parts of its record.
///
/// # Errors
///
/// Fails in the same cases as [`read`].
pub fn read_within(bytes: &Bytes, budget: &mut Budget) -> Result<Value, String> {
    to_utf8(bytes).and_then(|bytes| parse(&bytes, Numbers::Exact, budget)).map_err(|error| error.to_string())
}

/// Writes and reads `{"schema":...,"payload":...}`. Caches the last schema in each direction, because most records of a
/// topic share one.
#[derive(Clone, Debug, Default)]
pub struct Envelope {
    style: Style,
    written: Option<(Arc<Schema>, Vec<u8>)>,
    read: Option<(Arc<Schema>, Vec<u8>)>,
}

impl Envelope {
    /// Creates an envelope codec with the given options.
    pub fn new(style: Style) -> Self {
        Self { style, ..Self::default() }
    }

    /// Appends the value with its schema.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`write()`].
    pub fn write(&mut self, datum: &Datum, out: &mut Vec<u8>) -> Result<(), String> {
        match &datum.schema {
            None => out.extend_from_slice(b"{\"schema\":null,\"payload\":"),
            Some(schema) => {
                if self.written.as_ref().is_none_or(|(last, _)| !Arc::ptr_eq(last, schema)) {
                    self.written = Some((Arc::clone(schema), envelope_prefix(schema, self.style)?));
                }
                out.extend_from_slice(self.written.as_ref().map_or(&[][..], |(_, envelope_prefix)| envelope_prefix));
            }
        }
        self.style.write(&datum.value, datum.schema.as_deref(), out)?;
        out.push(b'}');
        Ok(())
    }

    /// Reads a value and its schema.
    ///
    /// # Errors
    ///
    /// Fails if the input is not valid JSON or not an envelope, or if the payload does not match the schema or is too
    /// large.
    pub fn read(&mut self, bytes: &Bytes) -> Result<Datum, String> {
        self.read_within(bytes, &mut Budget::record())
    }

    /// Like [`Envelope::read`], for a value that shares `budget` with the other parts of its record. A schema is
    /// charged too, unless it is the cached one.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Envelope::read`].
    pub fn read_within(&mut self, bytes: &Bytes, budget: &mut Budget) -> Result<Datum, String> {
        // The parsed JSON is dropped when the value is complete, so it has its own budget.
        let parse = |bytes: &Bytes| parse(bytes, Numbers::Text, &mut Budget::record());
        if let Some((schema, envelope_prefix)) = &self.read
            && bytes.starts_with(envelope_prefix)
            && bytes.ends_with(b"}")
            && bytes[envelope_prefix.len()..].trim_ascii_start() != b"}"
        {
            let payload = bytes.slice(envelope_prefix.len()..bytes.len() - 1);
            if let Some(datum) = direct::read(self.style, &payload, schema, budget) {
                return Ok(datum);
            }
            // If more fields follow the payload, this slice is not valid JSON and the slow path below runs.
            if let Ok(payload) = parse(&payload) {
                return Conformer::new(self.style, budget).datum(payload, Arc::clone(schema));
            }
        }
        let json = to_utf8(bytes).and_then(|bytes| parse(&bytes)).map_err(|error| error.to_string())?;
        let Value::Map(entries) = json else { return Err(NO_ENVELOPE.to_owned()) };
        let (schema, mut payload) = match <[_; 2]>::try_from(entries) {
            Ok([(first, one), (second, other)]) if is(&first, "schema") && is(&second, "payload") => (one, other),
            Ok([(first, one), (second, other)]) if is(&first, "payload") && is(&second, "schema") => (other, one),
            _ => return Err(NO_ENVELOPE.to_owned()),
        };
        if schema == Value::Null {
            without_schema(&mut payload);
            budget.charge_value(&payload, None)?;
            return Ok(Datum { schema: None, value: payload });
        }
        let mut schema_budget = Budget::schema();
        let schema = conform::read_schema(&schema, &mut schema_budget);
        budget.charge(schema_budget.used())?;
        let schema = schema?;
        self.read = Some((Arc::clone(&schema), envelope_prefix(&schema, self.style)?));
        Conformer::new(self.style, budget).datum(payload, schema)
    }
}

/// Returns the bytes that precede the payload in every envelope with this schema.
fn envelope_prefix(schema: &Schema, style: Style) -> Result<Vec<u8>, String> {
    let mut out = b"{\"schema\":".to_vec();
    write::write_schema(schema, None, style, &mut out)?;
    out.extend_from_slice(b",\"payload\":");
    Ok(out)
}
