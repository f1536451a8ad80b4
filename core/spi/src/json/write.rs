//! Writes values and schemas as JSON.

use tidelog_text::json::plain_length;

use super::{Style, base64};
use crate::data::{Kind, Schema, Value};
use crate::decimal::{self, Decimal};
use crate::mapping::{field_value, type_name};
use crate::size::Budget;
use crate::text::{float, list};

/// Appends one value to a buffer, up to the size limit of a record.
pub(super) struct Writer<'a> {
    style: Style,
    out: &'a mut Vec<u8>,
    /// The length of `out` before the value.
    start: usize,
}

impl<'a> Writer<'a> {
    pub(super) fn new(style: Style, out: &'a mut Vec<u8>) -> Self {
        Self { style, start: out.len(), out }
    }

    /// Fails if `more` bytes would exceed the limit.
    fn check_size(&self, more: usize) -> Result<(), String> {
        Ok(Budget::record().charge(self.out.len() - self.start + more)?)
    }

    pub(super) fn value(&mut self, value: &Value, schema: Option<&Schema>) -> Result<(), String> {
        match schema.map_or(value, |schema| field_value(value, schema, self.style.nulls)) {
            Value::Array(values) => {
                let items = schema.and_then(|schema| schema.elements().1);
                self.out.push(b'[');
                for (nth, value) in values.iter().enumerate() {
                    self.separate(nth);
                    self.value(value, items)?;
                }
                self.out.push(b']');
                Ok(())
            }
            Value::Map(entries) => self.map(entries, schema),
            Value::Struct(schema, values) => self.fields(schema, values),
            value => self.primitive(value, schema),
        }
    }

    fn separate(&mut self, nth: usize) {
        if nth > 0 {
            self.out.push(b',');
        }
    }

    fn primitive(&mut self, value: &Value, schema: Option<&Schema>) -> Result<(), String> {
        match value {
            Value::Null if schema.is_some_and(|schema| !schema.optional) => {
                return Err("a required value is null".to_owned());
            }
            Value::String(text) => {
                // An escape has at most six bytes, so most strings need no exact count.
                let bytes = text.as_bytes();
                if self.check_size(6 * bytes.len()).is_err() {
                    self.check_size(escaped_length(bytes))?;
                }
                if !plain_string(self.out, bytes) {
                    string(self.out, text.exact().map_err(|error| error.to_string())?);
                }
            }
            Value::Bytes(bytes) => match schema.and_then(decimal::scale).filter(|_| self.style.numbers) {
                Some(scale) => self.out.extend_from_slice(Decimal::from_bytes(bytes, scale)?.to_string().as_bytes()),
                None => {
                    self.check_size(bytes.len() / 3 * 4)?;
                    string(self.out, &base64(bytes));
                }
            },
            Value::Float32(number) if !number.is_finite() => string(self.out, &float("", f64::from(*number))),
            Value::Float64(number) if !number.is_finite() => string(self.out, &float("", *number)),
            _ => value.write_text(self.out),
        }
        self.check_size(0)
    }

    fn fields(&mut self, schema: &Schema, values: &[Value]) -> Result<(), String> {
        let Kind::Struct(fields) = &schema.kind else {
            return Err("a struct value has a schema that is not of type struct".to_owned());
        };
        self.out.push(b'{');
        for (nth, (field, value)) in fields.iter().zip(values).enumerate() {
            self.separate(nth);
            self.check_size(field.name.len())?;
            string(self.out, &field.name);
            self.out.push(b':');
            self.value(value, Some(&field.schema))?;
        }
        self.out.push(b'}');
        Ok(())
    }

    /// Appends a map as an object if its keys are strings, and as an array of pairs otherwise.
    fn map(&mut self, entries: &[(Value, Value)], schema: Option<&Schema>) -> Result<(), String> {
        let (keys, values) = schema.map_or((None, None), Schema::elements);
        let named = keys.is_none_or(|keys| keys.kind == Kind::String)
            && entries.iter().all(|(key, _)| matches!(key, Value::String(_)));
        self.out.push(if named { b'{' } else { b'[' });
        for (nth, (key, value)) in entries.iter().enumerate() {
            self.separate(nth);
            if !named {
                self.out.push(b'[');
            }
            self.value(key, keys)?;
            self.out.push(if named { b':' } else { b',' });
            self.value(value, values)?;
            if !named {
                self.out.push(b']');
            }
        }
        self.out.push(if named { b'}' } else { b']' });
        Ok(())
    }
}

/// Returns the number of bytes that [`string`] writes between the quotes.
fn escaped_length(bytes: &[u8]) -> usize {
    let length = |byte: u8| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 8 | 12 => 2,
        ..b' ' => 6,
        // With its three continuation bytes, this character becomes two escapes.
        0xf0.. => 9,
        _ => 1,
    };
    bytes.iter().copied().map(length).sum()
}

/// Appends a quoted string if it is ASCII and needs no escape. Returns whether it has.
#[inline]
fn plain_string(out: &mut Vec<u8>, text: &[u8]) -> bool {
    let is_plain = plain_length(text) == text.len() && text.is_ascii();
    if is_plain {
        out.push(b'"');
        out.extend_from_slice(text);
        out.push(b'"');
    }
    is_plain
}

/// Appends a quoted string as Jackson does. Control characters and characters outside the Basic Multilingual Plane
/// become upper-case `\u` escapes.
fn string(out: &mut Vec<u8>, text: &str) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    if plain_string(out, text.as_bytes()) {
        return;
    }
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
pub(super) fn write_schema(
    schema: &Schema,
    field: Option<&str>,
    style: Style,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    out.extend_from_slice(b"{\"type\":");
    string(out, type_name(&schema.kind));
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
            for (nth, field) in fields.iter().enumerate() {
                out.extend((nth > 0).then_some(b','));
                write_schema(&field.schema, Some(&field.name), style, out)?;
            }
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
        style.write(default, Some(schema), out)?;
    }
    text(out, ",\"field\":", field);
    out.push(b'}');
    Ok(())
}
