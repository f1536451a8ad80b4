//! Converts between JSON and typed values, without a tree in between.

use std::borrow::Cow;

use tidelog_text::json::{self, Expected, SyntaxError};

use crate::error::{DataError, excerpt};
use crate::types::{Field, SqlType};
use crate::value::Value;
use crate::{cast, time};

/// How deeply the JSON that is skipped may be nested.
const DEPTH_MAX: usize = 200;

/// How dates and times are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Style {
    /// As numbers, like in a topic.
    Record,
    /// As ISO 8601 strings, like in the REST API.
    Client,
}

/// Appends a value of type `ty` as JSON. Bytes are written in base64, and infinities and NaN as strings.
pub fn write(value: &Value, ty: &SqlType, style: Style, out: &mut Vec<u8>) {
    match (value, ty) {
        (Value::String(text), _) => write_string(text, out),
        (Value::Double(number), _) if number.is_finite() => cast::write_double(*number, out),
        // A cast leaves out the milliseconds.
        (Value::Time(millis), _) if style == Style::Client && millis % 1_000 != 0 => {
            write_string(&time::format_full_time((*millis).into()), out);
        }
        (Value::Date(_) | Value::Time(_) | Value::Timestamp(_) | Value::MicroTime(_) | Value::MicroTimestamp(_), _)
            if style == Style::Client =>
        {
            write_string(&cast::text(value, ty), out);
        }
        (Value::MicroTime(_) | Value::MicroTimestamp(_), _) => out.extend(cast::time_number(value).as_bytes()),
        (Value::Int(_) | Value::BigInt(_) | Value::Date(_) | Value::Time(_) | Value::Timestamp(_), _) => {
            serde_json::to_writer(out, &value.as_i64()).expect("writing to a Vec cannot fail");
        }
        (Value::Boolean(flag), _) => out.extend_from_slice(if *flag { b"true" } else { b"false" }),
        (Value::Decimal(number), _) => out.extend(number.to_plain_string().as_bytes()),
        (Value::Double(_) | Value::Bytes(_), _) => write_string(&cast::text(value, ty), out),
        (Value::Array(items), SqlType::Array(ty)) => {
            write_list(*b"[]", items.iter(), out, |item, out| write(item, ty, style, out));
        }
        (Value::Map(entries), SqlType::Map(key_type, ty)) => write_list(*b"{}", entries.iter(), out, |entry, out| {
            write_string(&cast::text(&entry.0, key_type), out);
            out.push(b':');
            write(&entry.1, ty, style, out);
        }),
        (Value::Struct(values), SqlType::Struct(fields)) => write_object(values, fields, style, out),
        _ => out.extend_from_slice(b"null"),
    }
}

/// Appends a row as an object.
pub fn write_object(values: &[Value], fields: &[Field], style: Style, out: &mut Vec<u8>) {
    write_list(*b"{}", values.iter().zip(fields), out, |(value, field), out| {
        write_string(&field.name, out);
        out.push(b':');
        write(value, &field.ty, style, out);
    });
}

pub(crate) fn write_list<T>(
    brackets: [u8; 2],
    items: impl Iterator<Item = T>,
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    out.push(brackets[0]);
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(item, out);
    }
    out.push(brackets[1]);
}

pub(crate) fn write_string(text: &str, out: &mut Vec<u8>) {
    serde_json::to_writer(out, text).expect("writing to a Vec cannot fail");
}

/// Reads JSON that a person or a client wrote as a value of type `ty`. The names of fields match in any case. As in
/// records, dates and times may have either [`Style`].
pub fn read(json: &str, ty: &SqlType) -> Result<Value, DataError> {
    Reader::of_text(json, Rules { is_lenient: true, is_exact: true, ..Rules::default() })?.value(ty)
}

/// How JSON is converted. The default is ksqlDB's way.
#[derive(Clone, Copy, Default)]
pub(crate) struct Rules<'a> {
    /// Whether names match in any case.
    pub(crate) is_lenient: bool,
    /// Whether a value that its type cannot hold is an error, and so is text after the first value.
    pub(crate) is_exact: bool,
    /// Whether a fraction of a millisecond is a mismatch for a TIME or TIMESTAMP.
    pub(crate) refuses_micros: bool,
    /// Whether a DECIMAL in quotes is an error, because a schema must tell whether it is base64.
    pub(crate) refuses_quoted_decimals: bool,
    /// The names of fields that differ from another only in their case. Such a key matches only its own field.
    pub(crate) twins: &'a [String],
    /// A valid object that [`Reader::raw`] recognizes without parsing it, such as the schema of the record before.
    pub(crate) known_object: Option<&'a str>,
}

type Member<'f, 'a> = dyn FnMut(&mut Reader<'a>, &str) -> Result<(), DataError> + 'f;

/// Gets each key of an object and the position of its value, after the fields with that name have read it. It must leave
/// the reader after the value.
pub(crate) type Visit<'f, 'a> = dyn FnMut(&mut Reader<'a>, &str, usize) -> Result<(), DataError> + 'f;

/// Reads the JSON of a record. As in ksqlDB, a key matches a field that has its name or its name in upper case.
pub(crate) struct Reader<'a> {
    json: json::Reader<'a>,
    pub(crate) rules: Rules<'a>,
    /// A bit for each of the first 128 fields that the last object had.
    pub(crate) found_fields: u128,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Result<Self, DataError> {
        Self::with_rules(bytes, Rules::default())
    }

    pub(crate) fn with_rules(bytes: &'a [u8], rules: Rules<'a>) -> Result<Self, DataError> {
        let text = str::from_utf8(bytes).map_err(|_| DataError::new("the JSON is not UTF-8"))?;
        Self::of_text(text.trim_start_matches('\u{feff}'), rules)
    }

    fn of_text(text: &'a str, rules: Rules<'a>) -> Result<Self, DataError> {
        if text.starts_with('\0') {
            return Err(DataError::new("the record starts with a schema id: use the format AVRO, PROTOBUF or JSON_SR"));
        }
        Ok(Self { json: json::Reader::new(text), rules, found_fields: 0 })
    }

    /// Checks the text after the value.
    pub(crate) fn finish(&mut self) -> Result<(), DataError> {
        // Producers in C often send the zero that ends a string.
        if self.rules.is_exact && self.json.peek().is_some_and(|byte| byte != 0) {
            return Err(DataError::new("text follows the JSON value"));
        }
        Ok(())
    }

    /// Reads an object, and passes the values of `fields` to `set` with their index. Returns false for `null`.
    pub(crate) fn object(
        &mut self,
        fields: &[Field],
        mut set: impl FnMut(usize, Value),
        mut visit: Option<&mut Visit<'_, 'a>>,
    ) -> Result<bool, DataError> {
        if self.json.peek() != Some(b'{') {
            return self.value(&SqlType::Struct(Vec::new())).map(|_| false);
        }
        // The fields whose exact name has been read, which counts more than another case.
        let mut exact = 0_u128;
        let mut found = 0_u128;
        self.members(|reader, key| {
            let start = reader.json.at;
            // Beyond ASCII, the upper case of a name may have another length.
            let upper = (!key.is_ascii()).then(|| key.to_uppercase());
            let similar = upper.as_deref().unwrap_or(key);
            let may_match = |field: &Field| field.name.len() == key.len() || field.name.len() == similar.len();
            for (index, field) in fields.iter().enumerate().filter(|(_, field)| may_match(field)) {
                let bit = 1_u128.checked_shl(index as u32).unwrap_or(0);
                if field.name == key {
                    exact |= bit;
                } else if exact & bit != 0 || !reader.matches(&field.name, similar) || reader.is_twin(key) {
                    continue;
                }
                found |= bit;
                reader.json.at = start;
                set(index, reader.value(&field.ty).map_err(|error| error.within(&field.name))?);
            }
            match &mut visit {
                Some(visit) => visit(reader, key, start),
                None if reader.json.at == start => reader.skip(0),
                None => Ok(()),
            }
        })?;
        self.found_fields = found;
        Ok(true)
    }

    fn is_twin(&self, key: &str) -> bool {
        self.rules.twins.iter().any(|name| name == key)
    }

    fn matches(&self, name: &str, key: &str) -> bool {
        name.len() == key.len() && name.bytes().zip(key.bytes()).all(|(name, key)| name == key.to_ascii_uppercase())
            || self.rules.is_lenient && name.to_uppercase() == key.to_uppercase()
    }

    pub(crate) fn value(&mut self, ty: &SqlType) -> Result<Value, DataError> {
        match (self.json.peek().unwrap_or(0), ty) {
            (b'"', SqlType::Decimal(..)) if self.rules.refuses_quoted_decimals => Err(cast::not_a(&self.string()?, ty)),
            (b'"', _) if !ty.is_nested() && *ty != SqlType::Boolean => {
                let text = self.string()?;
                let value = cast::parse_quoted(&text, ty, self.rules.is_exact)?;
                self.check_micros(&text, ty).map(|()| value)
            }
            (b'n', _) | (b't' | b'f', SqlType::Boolean) => Ok(self.json.literal()?.map_or(Value::Null, Value::Boolean)),
            (b'-' | b'0'..=b'9', _) if ty.is_number() || ty.is_temporal() => {
                let start = self.json.at;
                self.json.skip_number()?;
                let text = &self.json.text[start..self.json.at];
                match ty {
                    SqlType::Double | SqlType::Decimal(..) => cast::parse_field(text, ty),
                    _ => {
                        let value = cast::parse_number(text, ty, self.rules.is_exact)?;
                        self.check_micros(text, ty).map(|()| value)
                    }
                }
            }
            (b'[', SqlType::Array(ty)) => self.array(ty).map(Value::array),
            (b'[', SqlType::String) if !self.rules.is_lenient && !self.rules.is_exact => self.array_text(),
            (b'{', SqlType::Map(key_type, ty)) => {
                let mut entries = Vec::new();
                self.members(|reader, key| {
                    let value = reader.value(ty).map_err(|error| error.within(key))?;
                    entries.push((cast::parse_field(key, key_type)?, value));
                    Ok(())
                })?;
                Ok(Value::map(entries))
            }
            (b'{', SqlType::Struct(fields)) => {
                let mut values = vec![Value::Null; fields.len()];
                self.object(fields, |index, value| values[index] = value, None)?;
                Ok(Value::structure(values))
            }
            (b'{', SqlType::String) => Ok(Value::string(tidelog_schemas::Value::from_json(self.raw()?)?.to_string())),
            (_, SqlType::String) => self.raw().map(Value::string),
            _ => Err(DataError::new(format!("expected {}, but found {}", ty.keyword(), excerpt(self.raw()?)))),
        }
    }

    #[inline]
    fn check_micros(&self, text: &str, ty: &SqlType) -> Result<(), DataError> {
        if self.rules.refuses_micros && ty.cuts_micros() { cast::require_millis(text, ty) } else { Ok(()) }
    }

    fn array(&mut self, ty: &SqlType) -> Result<Vec<Value>, DataError> {
        let mut items = Vec::new();
        while self.json.next_item(b']', items.is_empty())? {
            items.push(self.value(ty)?);
        }
        Ok(items)
    }

    /// Reads an array as a string. Like ksqlDB, it drops the quotes of the items.
    fn array_text(&mut self) -> Result<Value, DataError> {
        // Skipping checks the depth before the recursion.
        let items = Self::of_text(self.raw()?, self.rules)?.array(&SqlType::String)?;
        let texts: Vec<String> = items.iter().map(|item| cast::text(item, &SqlType::String)).collect();
        Ok(Value::string(format!("[{}]", texts.join(","))))
    }

    pub(crate) fn is_at_object(&mut self) -> bool {
        self.json.peek() == Some(b'{')
    }

    /// Passes each key of an object to `member`, which must read or skip its value.
    pub(crate) fn each_member(&mut self, member: &mut Member<'_, 'a>) -> Result<(), DataError> {
        self.members(member)
    }

    pub(crate) fn position(&self) -> usize {
        self.json.at
    }

    pub(crate) fn rewind(&mut self, position: usize) {
        self.json.at = position;
    }

    /// Skips a value, and returns its text.
    pub(crate) fn raw(&mut self) -> Result<&'a str, DataError> {
        self.json.peek();
        let start = self.json.at;
        match self.rules.known_object {
            Some(known) if self.json.text.as_bytes()[start..].starts_with(known.as_bytes()) => {
                self.json.at += known.len()
            }
            _ => self.skip(0)?,
        }
        Ok(&self.json.text[start..self.json.at])
    }

    fn skip(&mut self, depth: usize) -> Result<(), DataError> {
        match self.json.peek() {
            _ if depth > DEPTH_MAX => {
                Err(DataError::new(format!("the JSON is nested more than {DEPTH_MAX} levels deep")))
            }
            Some(b'"') => Ok(self.json.skip_string().map(drop)?),
            Some(b'-' | b'0'..=b'9') => Ok(self.json.skip_number()?),
            Some(b'{') => self.members(|reader, _| reader.skip(depth + 1)),
            Some(b'[') => {
                let start = self.json.at;
                while self.json.next_item(b']', self.json.at == start)? {
                    self.skip(depth + 1)?;
                }
                Ok(())
            }
            _ => Ok(self.json.literal().map(drop)?),
        }
    }

    fn members(&mut self, mut member: impl FnMut(&mut Self, &str) -> Result<(), DataError>) -> Result<(), DataError> {
        let start = self.json.at;
        while self.json.next_item(b'}', self.json.at == start)? {
            let key = self.string()?;
            self.json.colon()?;
            member(self, &key)?;
        }
        Ok(())
    }

    fn string(&mut self) -> Result<Cow<'a, str>, DataError> {
        let start = self.json.at;
        if !self.json.skip_string()? {
            return Ok(Cow::Borrowed(&self.json.text[start + 1..self.json.at - 1]));
        }
        let text = serde_json::from_str(&self.json.text[start..self.json.at]);
        Ok(Cow::Owned(text.map_err(|_| self.json.error(Expected::Other("a valid escape")))?))
    }
}

impl From<SyntaxError> for DataError {
    #[cold]
    fn from(mut error: SyntaxError) -> Self {
        error.expected = Expected::Other(match error.expected {
            Expected::Name => "'\"'",
            Expected::CommaOr(']') => "',', ']'",
            Expected::CommaOr(_) => "',', '}'",
            Expected::Digit => "a value",
            Expected::ClosingQuote => "\"",
            _ => return Self::new(error),
        });
        Self::new(error)
    }
}
