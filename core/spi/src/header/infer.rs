//! Infers the type of a header from its text: the narrowest number type, a boolean, a time, or a list or map of those.
//! Anything else is a string.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::common::{Common, Found, NoValue, fits, is_fully_known, is_unknown};
use super::{DATE, DAY, FORMATS, TIME, TIMESTAMP, append};
use crate::data::{Datum, Kind, Schema, Text, Value};
use crate::decimal::Decimal;

/// The maximum nesting depth of lists and maps.
const DEPTH_MAX: usize = 64;
/// A longer header is read as a string, because a parsed list needs a hundred times the memory of its text.
const PARSED_BYTES_MAX: usize = 64 * 1024;

pub(super) fn infer(bytes: &Bytes) -> Datum {
    let string =
        || Datum { schema: Some(Arc::new(Schema::new(Kind::String))), value: Value::String(Text::from(bytes.clone())) };
    let Ok(text) = std::str::from_utf8(bytes) else { return string() };
    if text.is_empty() || text.len() > PARSED_BYTES_MAX {
        return string();
    }
    let mut parser = Parser { text, at: 0, depth: 0, needs_schema: false };
    match parser.value(false) {
        Ok(None) => Datum::default(),
        Ok(Some((schema, value))) if is_fully_known(&schema) && fits(&value, &schema) => {
            Datum { schema: Some(Arc::new(schema)), value }
        }
        Ok(Some((_, value))) if !parser.needs_schema => Datum { schema: None, value },
        _ => string(),
    }
}

/// A recursive-descent parser. Brackets, colons, commas and quotes are separate tokens unless escaped with a backslash.
struct Parser<'a> {
    text: &'a str,
    /// The byte offset of the next token.
    at: usize,
    depth: usize,
    /// Whether a logical type was parsed, which would be misread without its schema.
    needs_schema: bool,
}

impl<'a> Parser<'a> {
    fn is_at_end(&self) -> bool {
        self.at == self.text.len()
    }

    /// Returns the next token without consuming it.
    fn token(&self) -> &'a str {
        let rest = &self.text[self.at..];
        let mut escaped = false;
        for (at, ch) in rest.bytes().enumerate() {
            match ch {
                b'\\' => escaped = !escaped,
                b':' | b',' | b'{' | b'}' | b'[' | b']' | b'"' if !escaped => return &rest[..at.max(1)],
                _ => escaped = false,
            }
        }
        rest
    }

    fn take(&mut self) -> &'a str {
        let token = self.token();
        self.at += token.len();
        token
    }

    /// Consumes the next token if it equals `wanted`. Leading whitespace is skipped in either case.
    fn accept(&mut self, wanted: &str) -> bool {
        let mut token = self.token();
        while is_blank(token) && self.at + token.len() < self.text.len() {
            self.at += token.len();
            token = self.token();
        }
        let accept = trim(token) == wanted;
        self.at += if accept { token.len() } else { 0 };
        accept
    }

    /// Consumes `literal` if it is next. At the top level, it must also end the text.
    fn is_literal(&mut self, nested: bool, literal: &str) -> bool {
        let before = self.at;
        let is_literal = self.accept(literal) && (nested || self.is_at_end());
        self.at = if is_literal { self.at } else { before };
        is_literal
    }

    fn value(&mut self, nested: bool) -> Result<Found, NoValue> {
        if self.is_at_end() {
            return Ok(None);
        }
        if nested && self.accept("\"") {
            return Ok(Some(self.quoted()));
        }
        if self.is_literal(nested, "null") {
            return Ok(None);
        }
        for value in [true, false] {
            if self.is_literal(nested, if value { "true" } else { "false" }) {
                return Ok(Some((Schema::new(Kind::Boolean), Value::Boolean(value))));
            }
        }
        let before = self.at;
        let is_list = self.accept("[");
        let is_map = !is_list && self.accept("{");
        if is_list || is_map {
            if self.depth == DEPTH_MAX {
                return Err(NoValue);
            }
            self.depth += 1;
            let found = if is_list { self.list() } else { self.map() };
            self.depth -= 1;
            if found.is_ok() {
                return found;
            }
            self.at = before;
        }
        self.plain(nested)
    }

    /// Parses an unquoted token as a time, a number or a string.
    fn plain(&mut self, nested: bool) -> Result<Found, NoValue> {
        let token = self.take();
        let string = |text: &str| Ok(Some((Schema::new(Kind::String), Value::String(Text::from(text)))));
        if is_blank(token) {
            return string(token);
        }
        let token = trim(token);
        let is_digit = token.starts_with(|ch: char| ch.is_ascii_digit());
        if is_digit {
            // The colons in a time split it into five tokens.
            let before = self.at;
            let more = (0..4).all(|_| !self.is_at_end() && !self.take().is_empty());
            let time = more.then(|| self.time(&format!("{token}{}", &self.text[before..self.at]))).flatten();
            if time.is_some() {
                return Ok(time);
            }
            self.at = before;
            if let Some(time) = self.time(token) {
                return Ok(Some(time));
            }
        }
        let number = (is_digit || token.starts_with(['+', '-'])).then(|| Decimal::parse(token)).flatten();
        match number {
            Some(number) => Ok(Some(self.number(&number))),
            None if nested => Err(NoValue),
            None => string(self.text),
        }
    }

    /// Picks the narrowest integer type that fits, else the narrowest float type that does not overflow, else Decimal.
    fn number(&mut self, number: &Decimal) -> (Schema, Value) {
        if let Some(integer) = number.as_i64() {
            return if let Ok(integer) = i8::try_from(integer) {
                (Schema::new(Kind::Int8), Value::Int8(integer))
            } else if let Ok(integer) = i16::try_from(integer) {
                (Schema::new(Kind::Int16), Value::Int16(integer))
            } else if let Ok(integer) = i32::try_from(integer) {
                (Schema::new(Kind::Int32), Value::Int32(integer))
            } else {
                (Schema::new(Kind::Int64), Value::Int64(integer))
            };
        }
        let (short, long) = (number.to_f32(), number.to_f64());
        if number.scale() != 0 && short.is_finite() {
            (Schema::new(Kind::Float32), Value::Float32(short))
        } else if number.scale() != 0 && long.is_finite() {
            (Schema::new(Kind::Float64), Value::Float64(long))
        } else {
            self.needs_schema = true;
            (number.schema(), Value::Bytes(Bytes::from(number.to_bytes())))
        }
    }

    /// Parses an ISO 8601 date, time or timestamp. The length determines which.
    fn time(&mut self, text: &str) -> Option<(Schema, Value)> {
        let text = text.replace("\\:", ":");
        let named = |kind, name: &str| Schema { name: Some(name.to_owned()), version: Some(1), ..Schema::new(kind) };
        let found = match text.encode_utf16().count() {
            10 => {
                let day = FORMATS.date.read(&text)? / DAY;
                (named(Kind::Int32, DATE), Value::Int32(day.try_into().ok()?))
            }
            13 => (named(Kind::Int32, TIME), Value::Int32(FORMATS.time.read(&text)?.try_into().ok()?)),
            24 => (named(Kind::Int64, TIMESTAMP), Value::Int64(FORMATS.timestamp.read(&text)?)),
            _ => return None,
        };
        self.needs_schema = true;
        Some(found)
    }

    /// Parses the text up to the closing quote.
    fn quoted(&mut self) -> (Schema, Value) {
        let mut text = String::new();
        while !self.is_at_end() && !self.accept("\"") {
            text.push_str(self.take());
        }
        let time = self.time(&text);
        time.unwrap_or_else(|| (Schema::new(Kind::String), Value::String(Text::from(text))))
    }

    fn list(&mut self) -> Result<Found, NoValue> {
        let (mut items, mut common) = (Vec::new(), Common::Nothing);
        while !self.is_at_end() {
            if self.accept("]") {
                let (schema, values) = common.align(items)?;
                return Ok(Some((Schema::new(Kind::Array(Arc::new(schema))), Value::Array(values))));
            }
            if self.accept(",") {
                return Err(NoValue);
            }
            let item = self.value(true)?;
            common.add(&item);
            items.push(item);
            let before = self.at;
            if self.accept("]") {
                self.at = before;
            } else if !self.accept(",") {
                return Err(NoValue);
            }
        }
        Err(NoValue)
    }

    fn map(&mut self) -> Result<Found, NoValue> {
        let (mut keys, mut values) = (Vec::new(), Vec::new());
        let (mut common_key, mut common_value) = (Common::Nothing, Common::Nothing);
        let mut known = BTreeMap::new();
        while !self.is_at_end() {
            if self.accept("}") {
                let (key, keys) = common_key.align(keys)?;
                let common_value = if is_unknown(&key) { Common::Nothing } else { common_value };
                let (value, values) = common_value.align(values)?;
                let kind = Kind::Map(Arc::new(key), Arc::new(value));
                return Ok(Some((Schema::new(kind), Value::Map(keys.into_iter().zip(values).collect()))));
            }
            if self.accept(",") {
                return Err(NoValue);
            }
            let key = self.value(true)?.ok_or(NoValue)?;
            if !self.accept(":") {
                return Err(NoValue);
            }
            let value = self.value(true)?;
            self.accept(",");
            let mut text = Vec::new();
            append(&mut text, &key.1, Some(&key.0), true).map_err(|_| NoValue)?;
            let key = Some(key);
            common_key.add(&key);
            common_value.add(&value);
            // A duplicate key keeps its first position and takes the last value.
            let at = *known.entry(text).or_insert(keys.len());
            if at < keys.len() {
                values[at] = value;
            } else {
                keys.push(key);
                values.push(value);
            }
        }
        Err(NoValue)
    }
}

/// Trims spaces and control characters, like Java's `String.trim`.
fn trim(text: &str) -> &str {
    text.trim_matches(|ch| ch <= ' ')
}

fn is_blank(text: &str) -> bool {
    trim(text).is_empty()
}
