//! Parses the JSON that Kafka's `JsonConverter` accepts.
//!
//! `serde_json` cannot be used: it rounds decimals, and rejects leading zeros and deep nesting.
//! Unlike Kafka, this parser rejects text after the value instead of dropping it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_text::json::{Expected, Reader, SyntaxError, plain_length};

use crate::data::{Text, Value};
use crate::size::{Budget, TooLarge, VALUE_BYTES};

/// The maximum nesting depth, as in Kafka.
const DEPTH_MAX: usize = 1_000;
/// Up to this many keys, comparing all pairs is faster than building an index.
pub(super) const LINEAR_SEARCH_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub(super) enum ParseError {
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    #[error("the JSON is nested more than {DEPTH_MAX} levels deep: flatten it")]
    TooDeep,
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
}

/// How to represent a number that is not an `i64`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Numbers {
    /// As [`number`](crate::number::number) chooses.
    Exact,
    /// As its text, so that no digit is lost before the schema is known. The text is a [`Value::Bytes`], which JSON has
    /// no other use for.
    Text,
}

/// Parses one value. Input without a value is null.
pub(super) fn parse(bytes: &Bytes, numbers: Numbers, budget: &mut Budget) -> Result<Value, ParseError> {
    let mut parser = Parser::new(bytes, numbers, budget);
    if parser.json.peek().is_none() {
        return Ok(Value::Null);
    }
    let value = parser.value()?;
    // Producers that are written in C often include the string's terminating zero.
    while parser.json.peek().is_some() {
        if !parser.json.accept(b"\0") {
            return Err(parser.expected("the end of the input"));
        }
    }
    Ok(value)
}

/// Removes a byte order mark, and converts UTF-16 and UTF-32. Without a mark, the zero bytes of the first character
/// reveal the encoding (RFC 4627, section 3).
pub(super) fn to_utf8(bytes: &Bytes) -> Result<Cow<'_, Bytes>, ParseError> {
    let (width, big_endian) = match bytes[..] {
        [0xef, 0xbb, 0xbf, ..] => return Ok(Cow::Owned(bytes.slice(3..))),
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, 1..=127, ..] => (4, true),
        [0xff, 0xfe, 0, 0, ..] | [1..=127, 0, 0, 0, ..] => (4, false),
        [0xfe, 0xff, ..] | [0, 1..=127, ..] => (2, true),
        [0xff, 0xfe, ..] | [1..=127, 0, ..] => (2, false),
        _ => return Ok(Cow::Borrowed(bytes)),
    };
    let invalid = || ParseError::from(Reader::new(bytes).error(Expected::Other("text in UTF-8, UTF-16 or UTF-32")));
    if !bytes.len().is_multiple_of(width) {
        return Err(invalid());
    }
    let append = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
    let units = bytes.chunks_exact(width);
    let units = units.map(|unit| if big_endian { unit.iter().fold(0, append) } else { unit.iter().rfold(0, append) });
    let text: Option<String> = match width {
        2 => char::decode_utf16(units.map(|unit| unit as u16)).map(Result::ok).collect(),
        _ => units.map(char::from_u32).collect(),
    };
    let text = text.ok_or_else(invalid)?;
    let mark = if text.starts_with('\u{feff}') { 3 } else { 0 };
    Ok(Cow::Owned(Bytes::from(text).slice(mark..)))
}

/// Removes duplicate keys. A duplicate keeps its first position and takes the last value.
pub(super) fn without_duplicates(entries: Vec<(Value, Value)>) -> Vec<(Value, Value)> {
    let repeats = |at: usize| entries[..at].iter().any(|(key, _)| *key == entries[at].0);
    if entries.len() <= LINEAR_SEARCH_MAX && !(1..entries.len()).any(repeats) {
        return entries;
    }
    let (mut positions, mut distinct) = (BTreeMap::new(), Vec::<(Value, Value)>::with_capacity(entries.len()));
    for (key, value) in entries {
        let identity = match &key {
            Value::String(text) => (true, text.as_bytes().clone()),
            other => {
                let mut json = Vec::new();
                // A key that cannot be written fails later, when the record is.
                let _ = super::write(other, None, &mut json);
                (false, json.into())
            }
        };
        let at = *positions.entry(identity).or_insert(distinct.len());
        match distinct.get_mut(at) {
            Some((_, earlier)) => *earlier = value,
            None => distinct.push((key, value)),
        }
    }
    distinct
}

pub(super) struct Parser<'a> {
    /// The number of objects that the caller has opened.
    pub(super) depth: usize,
    pub(super) json: Reader<'a, Bytes>,
    numbers: Numbers,
    budget: &'a mut Budget,
}

/// An array or object whose end has not been reached. An object also has the key of the value that is being parsed.
enum Open {
    Array(Vec<Value>),
    Object(Vec<(Value, Value)>, Value),
}

impl<'a> Parser<'a> {
    pub(super) fn new(bytes: &'a Bytes, numbers: Numbers, budget: &'a mut Budget) -> Self {
        Self { depth: 0, json: Reader::new(bytes), numbers, budget }
    }

    fn expected(&self, expected: &'static str) -> ParseError {
        self.json.error(Expected::Other(expected)).into()
    }

    /// Parses a value without recursion, so that nesting needs no stack.
    pub(super) fn value(&mut self) -> Result<Value, ParseError> {
        let mut open = Vec::new();
        loop {
            self.budget.charge(VALUE_BYTES)?;
            let mut value = match self.json.peek() {
                Some(b'"') => Value::String(self.text()?),
                Some(b'-' | b'0'..=b'9') => self.number()?,
                Some(b'[' | b'{') if self.depth + open.len() == DEPTH_MAX => return Err(ParseError::TooDeep),
                Some(b'[') if self.json.next_item(b']', true)? => {
                    open.push(Open::Array(Vec::with_capacity(1)));
                    continue;
                }
                Some(b'{') if self.json.next_item(b'}', true)? => {
                    open.push(Open::Object(Vec::with_capacity(if open.is_empty() { 8 } else { 1 }), self.key()?));
                    continue;
                }
                Some(b'[') => Value::Array(Vec::new()),
                Some(b'{') => Value::Map(Vec::new()),
                _ => self.json.literal()?.map_or(Value::Null, Value::Boolean),
            };
            // Add the value to its parent, and close each parent that ends here.
            loop {
                value = match open.last_mut() {
                    None => return Ok(value),
                    Some(Open::Array(values)) => {
                        values.push(value);
                        if self.json.next_item(b']', false)? {
                            break;
                        }
                        Value::Array(std::mem::take(values))
                    }
                    Some(Open::Object(entries, key)) => {
                        entries.push((std::mem::take(key), value));
                        if self.json.next_item(b'}', false)? {
                            *key = self.key()?;
                            break;
                        }
                        Value::Map(without_duplicates(std::mem::take(entries)))
                    }
                };
                open.pop();
            }
        }
    }

    /// Parses an object key and the colon after it.
    fn key(&mut self) -> Result<Value, ParseError> {
        self.budget.charge(VALUE_BYTES)?;
        let key = Value::String(self.text()?);
        self.json.colon()?;
        Ok(key)
    }

    /// Consumes a number if it is an integer whose magnitude fits into an `i64`.
    #[inline]
    pub(super) fn integer(&mut self) -> Option<i64> {
        let rest = self.json.rest();
        let is_negative = rest.first() == Some(&b'-');
        let (start, mut count, mut magnitude) = (usize::from(is_negative), 0, 0_i64);
        for digit in rest[start..].iter().take_while(|byte| byte.is_ascii_digit()) {
            (magnitude, count) = (magnitude.checked_mul(10)?.checked_add((digit - b'0').into())?, count + 1);
        }
        (count > 0 && !matches!(rest.get(start + count), Some(b'.' | b'e' | b'E'))).then(|| {
            self.json.at += start + count;
            if is_negative { -magnitude } else { magnitude }
        })
    }

    fn number(&mut self) -> Result<Value, ParseError> {
        if let Some(integer) = self.integer() {
            return Ok(Value::Int64(integer));
        }
        let start = self.json.at;
        self.json.skip_number()?;
        let text = &self.json.text[start..self.json.at];
        match std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()) {
            Some(integer) => Ok(Value::Int64(integer)),
            None if self.numbers == Numbers::Text => Ok(Value::Bytes(self.json.text.slice(start..self.json.at))),
            None => crate::number::number(text).ok_or_else(|| self.expected("a number")),
        }
    }

    /// Parses the string whose opening quote is next. A string without escapes shares memory with the input.
    pub(super) fn text(&mut self) -> Result<Text, ParseError> {
        self.json.at += 1;
        let (bytes, mut unescaped) = (self.json.text, String::new());
        loop {
            let rest = self.json.rest();
            let length = plain_length(rest);
            self.budget.charge(length)?;
            if unescaped.is_empty() && rest.get(length) == Some(&b'"') && rest[..length].is_ascii() {
                self.json.at += length + 1;
                return Ok(bytes.slice_ref(&rest[..length]).into());
            }
            let plain = std::str::from_utf8(&rest[..length]).map_err(|_| self.expected("a string in UTF-8"))?;
            self.json.at += length;
            let is_end = self.json.accept(b"\"");
            if is_end && unescaped.is_empty() {
                return Ok(bytes.slice_ref(plain.as_bytes()).into());
            }
            unescaped.reserve(length + 16);
            unescaped.push_str(plain);
            if is_end {
                return Ok(unescaped.into());
            }
            let before = unescaped.len();
            self.escape(&mut unescaped)?;
            self.budget.charge(unescaped.len() - before)?;
        }
    }

    /// Parses an escape, or a run of `\u` escapes.
    fn escape(&mut self, out: &mut String) -> Result<(), ParseError> {
        let simple = match *self.json.rest() {
            [b'\\', b'u', ..] => {
                let start = self.json.at;
                let mut decoded = char::decode_utf16(std::iter::from_fn(|| self.code_unit()));
                if decoded.try_for_each(|character| character.map(|it| out.push(it))).is_err() {
                    return Err(self.expected("both halves of a surrogate pair"));
                }
                let is_valid = self.json.at > start;
                return if is_valid { Ok(()) } else { Err(self.expected("four hexadecimal digits after \\u")) };
            }
            [b'\\', literal @ (b'"' | b'\\' | b'/'), ..] => char::from(literal),
            [b'\\', b'b', ..] => '\u{8}',
            [b'\\', b'f', ..] => '\u{c}',
            [b'\\', b'n', ..] => '\n',
            [b'\\', b'r', ..] => '\r',
            [b'\\', b't', ..] => '\t',
            [b'\\', ..] => return Err(self.expected("a valid escape")),
            [] => return Err(self.json.error(Expected::ClosingQuote).into()),
            _ => return Err(self.expected("an escape instead of a control character")),
        };
        out.push(simple);
        self.json.at += 2;
        Ok(())
    }

    /// Consumes a valid `\u` escape if one is next.
    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.json.rest().get(..6)?.strip_prefix(b"\\u")?;
        let unit =
            digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))?;
        self.json.at += 6;
        Some(unit)
    }
}
