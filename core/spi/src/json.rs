//! JSON conversion that is byte-for-byte compatible with Kafka's `JsonConverter`.
//!
//! One difference: a value that does not match its schema is an error here, whereas Java coerces some such values to
//! zero or another number.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};

use crate::data::{Datum, Field, Kind, Schema, Text, Value, float, list};
use crate::decimal::{self, Decimal};

/// Encodes bytes as base64 (RFC 4648), which is how they appear in JSON.
pub fn base64(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

/// The error for input that is not a schema envelope.
const NO_ENVELOPE: &str = "JsonConverter with schemas.enable=true requires an object with only \"schema\" and \
    \"payload\" fields; to read plain JSON, set schemas.enable=false in the converter configuration";

/// The options of `JsonConverter` that affect values.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Style {
    /// Writes decimals as numbers instead of base64 (`decimal.format=NUMERIC`, KIP-481). Both forms are always
    /// readable.
    pub numbers: bool,
    /// Keeps nulls even if the schema has a default (`replace.null.with.default=false`, KIP-581).
    pub nulls: bool,
}

/// Appends a value without its schema, using Kafka's default options.
///
/// # Errors
///
/// Fails if the value does not match its schema, for example if a required value is null.
pub fn write(value: &Value, schema: Option<&Schema>, out: &mut Vec<u8>) -> Result<(), String> {
    Style::default().write(value, schema, out)
}

impl Style {
    /// Appends a value without its schema.
    ///
    /// # Errors
    ///
    /// Fails if the value does not match its schema, for example if a required value is null.
    pub fn write(self, value: &Value, schema: Option<&Schema>, out: &mut Vec<u8>) -> Result<(), String> {
        write_value(value, schema, self, out)
    }
}

fn write_value(value: &Value, schema: Option<&Schema>, style: Style, out: &mut Vec<u8>) -> Result<(), String> {
    if *value == Value::Null {
        return match schema {
            Some(Schema { default: Some(default), .. }) if *default != Value::Null && !style.nulls => {
                write_value(default, schema, style, out)
            }
            Some(Schema { optional: false, .. }) => Err("a required value is null".to_owned()),
            _ => {
                out.extend_from_slice(b"null");
                Ok(())
            }
        };
    }
    let mut result = Ok(());
    let mut inner = |out: &mut Vec<u8>, value: &Value, schema: Option<&Schema>| {
        if result.is_ok() {
            result = write_value(value, schema, style, out);
        }
    };
    match value {
        Value::String(text) => string(out, &text.to_str()),
        Value::Bytes(bytes) => match schema.and_then(decimal::scale).filter(|_| style.numbers) {
            Some(scale) => out.extend_from_slice(Decimal::from_bytes(bytes, scale)?.to_string().as_bytes()),
            None => string(out, &base64(bytes)),
        },
        Value::Float32(number) if !number.is_finite() => string(out, &float("", f64::from(*number))),
        Value::Float64(number) if !number.is_finite() => string(out, &float("", *number)),
        Value::Null
        | Value::Boolean(_)
        | Value::Int8(_)
        | Value::Int16(_)
        | Value::Int32(_)
        | Value::Int64(_)
        | Value::Float32(_)
        | Value::Float64(_) => value.write_text(out),
        Value::Array(values) => {
            let items =
                schema.and_then(|schema| if let Kind::Array(items) = &schema.kind { Some(&**items) } else { None });
            out.push(b'[');
            list(out, values, b",", |out, value| inner(out, value, items));
            out.push(b']');
        }
        Value::Map(entries) => return write_map(entries, schema, style, out),
        Value::Struct(schema, values) => {
            let Kind::Struct(fields) = &schema.kind else {
                return Err("a struct value has a schema that is not of type struct".to_owned());
            };
            out.push(b'{');
            list(out, fields.iter().zip(values), b",", |out, (field, value)| {
                string(out, &field.name);
                out.push(b':');
                inner(out, value, Some(&field.schema));
            });
            out.push(b'}');
        }
    }
    result
}

/// Appends a map as an object if its keys are strings, and as an array of pairs otherwise.
fn write_map(
    entries: &[(Value, Value)],
    schema: Option<&Schema>,
    style: Style,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let kinds = schema.and_then(|schema| match &schema.kind {
        Kind::Map(keys, values) => Some((&**keys, &**values)),
        _ => None,
    });
    let (keys, values) = kinds.unzip();
    let named = keys.is_none_or(|keys| keys.kind == Kind::String)
        && entries.iter().all(|(key, _)| matches!(key, Value::String(_)));
    out.push(if named { b'{' } else { b'[' });
    for (nth, (key, value)) in entries.iter().enumerate() {
        if nth > 0 {
            out.push(b',');
        }
        if !named {
            out.push(b'[');
        }
        write_value(key, keys, style, out)?;
        out.push(if named { b':' } else { b',' });
        write_value(value, values, style, out)?;
        if !named {
            out.push(b']');
        }
    }
    out.push(if named { b'}' } else { b']' });
    Ok(())
}

/// Appends a quoted string as Jackson does. Control characters and characters outside the Basic Multilingual Plane
/// become upper-case `\u` escapes.
fn string(out: &mut Vec<u8>, text: &str) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    let unit = |out: &mut Vec<u8>, unit: u16| {
        out.extend_from_slice(b"\\u");
        out.extend([12, 8, 4, 0].map(|shift| HEX[usize::from(unit >> shift & 15)]));
    };
    out.push(b'"');
    let mut rest = text;
    let is_special = |byte: u8| byte < b' ' || byte == b'"' || byte == b'\\' || byte >= 0xf0;
    while let Some(at) = rest.bytes().position(is_special) {
        let (plain, special) = rest.split_at(at);
        out.extend_from_slice(plain.as_bytes());
        let mut chars = special.chars();
        match chars.next() {
            Some('"') => out.extend_from_slice(b"\\\""),
            Some('\\') => out.extend_from_slice(b"\\\\"),
            Some('\n') => out.extend_from_slice(b"\\n"),
            Some('\r') => out.extend_from_slice(b"\\r"),
            Some('\t') => out.extend_from_slice(b"\\t"),
            Some('\u{8}') => out.extend_from_slice(b"\\b"),
            Some('\u{c}') => out.extend_from_slice(b"\\f"),
            Some(other) => other.encode_utf16(&mut [0; 2]).iter().for_each(|half| unit(out, *half)),
            None => {}
        }
        rest = chars.as_str();
    }
    out.extend_from_slice(rest.as_bytes());
    out.push(b'"');
}

/// Appends a schema. `field` is the field name if the schema belongs to a struct field.
fn write_schema(schema: &Schema, field: Option<&str>, style: Style, out: &mut Vec<u8>) -> Result<(), String> {
    let kind = match &schema.kind {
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
    };
    out.extend_from_slice(b"{\"type\":");
    string(out, kind);
    match &schema.kind {
        Kind::Array(items) => {
            out.extend_from_slice(b",\"items\":");
            write_schema(items, None, style, out)?;
        }
        Kind::Map(keys, values) => {
            out.extend_from_slice(b",\"keys\":");
            write_schema(keys, None, style, out)?;
            out.extend_from_slice(b",\"values\":");
            write_schema(values, None, style, out)?;
        }
        Kind::Struct(fields) => {
            out.extend_from_slice(b",\"fields\":[");
            let mut result = Ok(());
            list(out, fields, b",", |out, field| {
                let written = write_schema(&field.schema, Some(&field.name), style, out);
                result = std::mem::replace(&mut result, Ok(())).and(written);
            });
            result?;
            out.push(b']');
        }
        _ => {}
    }
    out.extend_from_slice(if schema.optional { b",\"optional\":true" } else { b",\"optional\":false" });
    let text = |out: &mut Vec<u8>, key: &str, value: Option<&str>| {
        if let Some(value) = value {
            out.extend_from_slice(key.as_bytes());
            string(out, value);
        }
    };
    text(out, ",\"name\":", schema.name.as_deref());
    if let Some(version) = schema.version {
        out.extend_from_slice(format!(",\"version\":{version}").as_bytes());
    }
    text(out, ",\"doc\":", schema.doc.as_deref());
    if !schema.parameters.is_empty() {
        out.extend_from_slice(b",\"parameters\":{");
        list(out, &schema.parameters, b",", |out, (key, value)| {
            string(out, key);
            out.push(b':');
            string(out, value);
        });
        out.push(b'}');
    }
    if let Some(default) = &schema.default {
        out.extend_from_slice(b",\"default\":");
        write_value(default, Some(schema), style, out)?;
    }
    text(out, ",\"field\":", field);
    out.push(b'}');
    Ok(())
}

/// Parses schemaless JSON. Numbers become `Int64` or `Float64`, and strings without escapes share memory with `bytes`.
///
/// # Errors
///
/// Fails if `bytes` is not valid JSON.
pub fn read(bytes: &Bytes) -> Result<Value, String> {
    let mut reader = serde_json::Deserializer::from_slice(bytes);
    let value = Seed(bytes).deserialize(&mut reader).and_then(|value| reader.end().map(|()| value));
    value.map_err(|error| format!("invalid JSON ({error})"))
}

#[derive(Clone, Copy)]
struct Seed<'a>(&'a Bytes);

impl<'de> DeserializeSeed<'de> for Seed<'de> {
    type Value = Value;

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Seed<'de> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Boolean(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Int64(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(i64::try_from(value).map_or(Value::Float64(value as f64), Value::Int64))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Float64(value))
    }

    fn visit_borrowed_str<E>(self, value: &'de str) -> Result<Value, E> {
        Ok(Value::String(Text::from(self.0.slice_ref(value.as_bytes()))))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::String(Text::from(value)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = items.next_element_seed(self)? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(key) = entries.next_key_seed(self)? {
            if !matches!(key, Value::String(_)) {
                return Err(A::Error::custom("an object key is not a string"));
            }
            values.push((key, entries.next_value_seed(self)?));
        }
        Ok(Value::Map(values))
    }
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
    /// Fails if the input is not valid JSON or not an envelope, or if the payload does not match the schema.
    pub fn read(&mut self, bytes: &Bytes) -> Result<Datum, String> {
        if let Some((schema, envelope_prefix)) = &self.read
            && bytes.starts_with(envelope_prefix)
            && bytes.ends_with(b"}")
            // If more fields follow the payload, this slice is not valid JSON and the slow path below runs.
            && let Ok(payload) = read(&bytes.slice(envelope_prefix.len()..bytes.len() - 1))
        {
            return Ok(Datum { value: conform(payload, schema, self.style)?, schema: Some(Arc::clone(schema)) });
        }
        let Value::Map(entries) = read(bytes)? else { return Err(NO_ENVELOPE.to_owned()) };
        let [(first, one), (second, other)] = &entries[..] else { return Err(NO_ENVELOPE.to_owned()) };
        let is = |key: &Value, name: &str| matches!(key, Value::String(text) if text.as_bytes() == name.as_bytes());
        let (schema, payload) = if is(first, "schema") && is(second, "payload") {
            (one, other)
        } else if is(first, "payload") && is(second, "schema") {
            (other, one)
        } else {
            return Err(NO_ENVELOPE.to_owned());
        };
        if *schema == Value::Null {
            return Ok(Datum { schema: None, value: payload.clone() });
        }
        let schema = Arc::new(read_schema(schema)?);
        self.read = Some((Arc::clone(&schema), envelope_prefix(&schema, self.style)?));
        Ok(Datum { value: conform(payload.clone(), &schema, self.style)?, schema: Some(schema) })
    }
}

/// Returns the bytes that precede the payload in every envelope with this schema.
fn envelope_prefix(schema: &Schema, style: Style) -> Result<Vec<u8>, String> {
    let mut out = b"{\"schema\":".to_vec();
    write_schema(schema, None, style, &mut out)?;
    out.extend_from_slice(b",\"payload\":");
    Ok(out)
}

fn read_schema(json: &Value) -> Result<Schema, String> {
    let Value::Map(entries) = json else { return Err("a schema must be a JSON object".to_owned()) };
    let get = |name: &str| {
        let entry =
            entries.iter().find(|(key, _)| matches!(key, Value::String(text) if text.as_bytes() == name.as_bytes()));
        entry.map(|(_, value)| value).filter(|value| **value != Value::Null)
    };
    let text = |name: &str| match get(name) {
        Some(Value::String(text)) => Some(text.to_str().into_owned()),
        _ => None,
    };
    let inner = |name: &str| {
        let inner = get(name).ok_or_else(|| format!("the schema is missing \"{name}\""))?;
        read_schema(inner).map(Arc::new)
    };
    let kind = match text("type").as_deref() {
        Some("boolean") => Kind::Boolean,
        Some("int8") => Kind::Int8,
        Some("int16") => Kind::Int16,
        Some("int32") => Kind::Int32,
        Some("int64") => Kind::Int64,
        Some("float") => Kind::Float32,
        Some("double") => Kind::Float64,
        Some("string") => Kind::String,
        Some("bytes") => Kind::Bytes,
        Some("array") => Kind::Array(inner("items")?),
        Some("map") => Kind::Map(inner("keys")?, inner("values")?),
        Some("struct") => {
            let Some(Value::Array(fields)) = get("fields") else {
                return Err("the struct schema is missing \"fields\"".to_owned());
            };
            let field = |field: &Value| {
                let schema = read_schema(field)?;
                let Value::Map(entries) = field else { return Err("a field schema must be a JSON object".to_owned()) };
                let name = entries.iter().find_map(|(key, value)| match (key, value) {
                    (Value::String(key), Value::String(name)) if key.as_bytes() == &b"field"[..] => Some(name.to_str()),
                    _ => None,
                });
                let name = name.ok_or("a field schema is missing \"field\", the name of the field")?.into_owned();
                Ok(Field { name, schema: Arc::new(schema) })
            };
            Kind::Struct(fields.iter().map(field).collect::<Result<_, String>>()?)
        }
        Some(other) => return Err(format!("unknown schema type {other:?}")),
        None => return Err("the schema is missing \"type\"".to_owned()),
    };
    let mut schema = Schema { name: text("name"), doc: text("doc"), ..Schema::new(kind) };
    schema.optional = get("optional") == Some(&Value::Boolean(true));
    schema.version = get("version").and_then(Value::as_i64).and_then(|version| version.try_into().ok());
    if let Some(Value::Map(parameters)) = get("parameters") {
        let parameter = |(key, value): &(Value, Value)| match (key, value) {
            (Value::String(key), Value::String(value)) => Ok((key.to_str().into_owned(), value.to_str().into_owned())),
            _ => Err("schema parameters must be strings".to_owned()),
        };
        schema.parameters = parameters.iter().map(parameter).collect::<Result<_, String>>()?;
    }
    if let Some(default) = get("default") {
        schema.default = Some(conform(default.clone(), &Arc::new(schema.clone()), Style::default())?);
    }
    Ok(schema)
}

/// Reads a float from a number, or from one of the strings that encode non-finite values.
fn double(json: &Value) -> Option<f64> {
    match json {
        Value::Int64(number) => Some(*number as f64),
        Value::Float64(number) => Some(*number),
        Value::String(text) => match &text.as_bytes()[..] {
            b"NaN" => Some(f64::NAN),
            b"Infinity" => Some(f64::INFINITY),
            b"-Infinity" => Some(f64::NEG_INFINITY),
            _ => None,
        },
        _ => None,
    }
}

/// Converts a schemaless JSON value to the types of `schema`.
fn conform(json: Value, schema: &Arc<Schema>, style: Style) -> Result<Value, String> {
    let mismatch = |json: &Value| {
        let mut text = Vec::new();
        json.write_text(&mut text);
        text.truncate(80);
        format!("value {} does not match schema type {:?}", String::from_utf8_lossy(&text), schema.kind)
    };
    let integer = |json: &Value| match json {
        Value::Int64(number) => Some(*number),
        _ => None,
    };
    let value = match (json, &schema.kind) {
        (Value::Null, _) => {
            return match &schema.default {
                Some(default) if !style.nulls => Ok(default.clone()),
                _ if schema.optional => Ok(Value::Null),
                _ => Err("a required value is null".to_owned()),
            };
        }
        (json @ Value::Boolean(_), Kind::Boolean) | (json @ Value::String(_), Kind::String) => Ok(json),
        (json, Kind::Int8) => integer(&json).and_then(|it| it.try_into().ok()).map(Value::Int8).ok_or(json),
        (json, Kind::Int16) => integer(&json).and_then(|it| it.try_into().ok()).map(Value::Int16).ok_or(json),
        (json, Kind::Int32) => integer(&json).and_then(|it| it.try_into().ok()).map(Value::Int32).ok_or(json),
        (json, Kind::Int64) => integer(&json).map(Value::Int64).ok_or(json),
        (json, Kind::Float32) => double(&json).map(|it| Value::Float32(it as f32)).ok_or(json),
        (json, Kind::Float64) => double(&json).map(Value::Float64).ok_or(json),
        (Value::String(text), Kind::Bytes) => {
            let bytes = BASE64.decode(text.as_bytes());
            bytes.map(|bytes| Value::Bytes(Bytes::from(bytes))).map_err(|_| Value::String(text))
        }
        (json @ (Value::Int64(_) | Value::Float64(_)), Kind::Bytes) => {
            decimal::scale(schema).and_then(|scale| exact_decimal(&json, scale)).map(Value::Bytes).ok_or(json)
        }
        (Value::Array(values), Kind::Array(items)) => {
            let values = values.into_iter().map(|value| conform(value, items, style));
            Ok(Value::Array(values.collect::<Result<_, String>>()?))
        }
        (Value::Map(entries), Kind::Map(keys, values)) => {
            let entries = entries
                .into_iter()
                .map(|(key, value)| Ok((conform(key, keys, style)?, conform(value, values, style)?)));
            Ok(Value::Map(entries.collect::<Result<_, String>>()?))
        }
        (Value::Array(pairs), Kind::Map(keys, values)) => {
            let pair = |pair: Value| match pair {
                Value::Array(pair) => match <[Value; 2]>::try_from(pair) {
                    Ok([key, value]) => Ok((conform(key, keys, style)?, conform(value, values, style)?)),
                    Err(pair) => Err(mismatch(&Value::Array(pair))),
                },
                other => Err(mismatch(&other)),
            };
            Ok(Value::Map(pairs.into_iter().map(pair).collect::<Result<_, String>>()?))
        }
        (Value::Map(mut entries), Kind::Struct(fields)) => {
            let mut take = |field: &Field| {
                let at = entries
                    .iter()
                    .position(|(key, _)| matches!(key, Value::String(key) if key.as_bytes() == field.name.as_bytes()));
                conform(at.map_or(Value::Null, |at| entries.swap_remove(at).1), &field.schema, style)
            };
            Ok(Value::Struct(Arc::clone(schema), fields.iter().map(&mut take).collect::<Result<_, String>>()?))
        }
        (json, _) => Err(json),
    };
    value.map_err(|json| mismatch(&json))
}

/// Encodes a JSON number as a decimal of the given scale. Returns `None` if that needs rounding, or if parsing the
/// number as `f64` may have lost digits.
fn exact_decimal(json: &Value, scale: i32) -> Option<Bytes> {
    const DOUBLE_EXACT_BELOW: i64 = 1_000_000_000_000_000;
    let (text, is_exact) = match json {
        Value::Int64(number) => (number.to_string(), true),
        Value::Float64(number) => (format!("{number:e}"), false),
        _ => return None,
    };
    let decimal = Decimal::parse(&text)?.with_scale(scale)?;
    // The unscaled value.
    let integer = Decimal::from_bytes(&decimal.to_bytes(), 0).ok()?.as_i64();
    let fits = is_exact || integer.is_some_and(|integer| integer.abs() < DOUBLE_EXACT_BELOW);
    fits.then(|| decimal.to_bytes().into())
}
