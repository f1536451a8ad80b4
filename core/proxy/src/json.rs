//! Reads JSON in one pass without building a tree, so that keys and values remain slices of the request.

use std::borrow::Cow;
use std::str::FromStr;

use serde::de::IgnoredAny;
use tidelog_protocol::time::Timestamp;
use tidelog_text::json::{self, Expected, SyntaxError};

use crate::response::{Error, code, quote};

/// More than the known fields of any object.
const FIELDS_MAX: usize = 12;

/// The text of one valid JSON value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw<'a>(&'a str);

impl<'a> Raw<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes)?;
        let value = reader.raw()?;
        reader.end()?;
        Ok(value)
    }

    pub(crate) fn text(self) -> &'a str {
        self.0
    }

    fn expected(self, kind: &str) -> Error {
        Error::invalid(format!("expected {kind}, but found {}", quote(self.0)))
    }

    pub(crate) fn string(self) -> Result<Cow<'a, str>, Error> {
        match self.0.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(inner) if !inner.contains('\\') => Ok(Cow::Borrowed(inner)),
            _ => serde_json::from_str(self.0).map(Cow::Owned).map_err(|_| self.expected("a string")),
        }
    }

    /// Parses a number or a boolean. As in Confluent's proxy, it may be in quotes.
    pub(crate) fn scalar<T: FromStr>(self, kind: &str) -> Result<T, Error> {
        self.0.trim_matches('"').parse().map_err(|_| self.expected(kind))
    }

    pub(crate) fn integer<T: FromStr>(self) -> Result<T, Error> {
        self.scalar("an integer")
    }

    pub(crate) fn timestamp(self) -> Result<Timestamp, Error> {
        let time = self.string().ok().and_then(|text| text.parse::<jiff::Timestamp>().ok());
        match time.map(jiff::Timestamp::as_millisecond) {
            Some(millis @ 0..) => Ok(Timestamp(millis)),
            _ => Err(self.expected("a time after 1970 such as \"2026-03-01T12:00:00Z\"")),
        }
    }

    /// Removes the whitespace between tokens. Numbers and escapes stay as they are.
    pub(crate) fn compact(self) -> Cow<'a, str> {
        let bytes = self.0.as_bytes();
        let mut compacted = String::new();
        let mut copied_to = 0;
        let mut at = 0;
        while let Some(byte) = bytes.get(at) {
            at += 1;
            if *byte == b'"' {
                at = string_end(self.0, at);
            } else if byte.is_ascii_whitespace() {
                compacted.push_str(&self.0[copied_to..at - 1]);
                copied_to = at;
            }
        }
        if copied_to == 0 { Cow::Borrowed(self.0) } else { Cow::Owned(compacted + &self.0[copied_to..]) }
    }
}

/// Returns the position after the closing quote of the string whose content starts at `at`. The text is valid,
/// so a search for quotes alone is enough, and is faster on long strings than [`json::Reader::skip_string`].
fn string_end(text: &str, mut at: usize) -> usize {
    while let Some(length) = text[at..].find('"') {
        let backslashes = text[at..at + length].bytes().rev().take_while(|byte| *byte == b'\\').count();
        at += length + 1;
        if backslashes % 2 == 0 {
            return at;
        }
    }
    text.len()
}

/// A position in a JSON text.
pub(crate) struct Reader<'a>(json::Reader<'a>);

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Result<Self, Error> {
        let text = str::from_utf8(bytes).map_err(|error| {
            Error::new(code::BAD_REQUEST, format!("Invalid UTF-8 at byte {}.", error.valid_up_to()))
        })?;
        Ok(Self(json::Reader::new(text.trim_start_matches('\u{feff}'))))
    }

    /// Skips whitespace, and returns the next byte.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        self.0.peek()
    }

    #[cold]
    fn syntax_error(&self, SyntaxError { at, expected, .. }: SyntaxError) -> Error {
        let expected = expected.to_string().replace('\'', "`");
        let found = quote(&self.0.text[at..]);
        Error::new(code::BAD_REQUEST, format!("Invalid JSON at byte {at}: expected {expected} at {found}"))
    }

    fn expected(&self, expected: &'static str) -> Error {
        self.syntax_error(self.0.error(Expected::Other(expected)))
    }

    pub(crate) fn end(&mut self) -> Result<(), Error> {
        if self.peek().is_none() { Ok(()) } else { Err(self.expected("the end")) }
    }

    /// Validates the next value, to any depth without recursion.
    pub(crate) fn raw(&mut self) -> Result<Raw<'a>, Error> {
        self.peek();
        let rest = &self.0.text[self.0.at..];
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        let Some(Ok(_)) = values.next() else { return Err(self.expected("a valid value")) };
        self.0.at += values.byte_offset();
        Ok(Raw(&rest[..values.byte_offset()]))
    }

    /// Calls `field` to read the value of each field of an object. A field that is null counts as missing, and
    /// one that is repeated is an error.
    pub(crate) fn object(&mut self, mut field: impl FnMut(&mut Self, &str) -> Result<(), Error>) -> Result<(), Error> {
        let mut is_first = true;
        let mut names = [""; FIELDS_MAX];
        while self.next_item(*b"{}", "an object", std::mem::take(&mut is_first))? {
            let quoted = self.raw()?;
            let name = quoted.string()?;
            self.0.colon().map_err(|error| self.syntax_error(error))?;
            if self.peek() == Some(b'n') {
                self.raw()?;
                continue;
            }
            match names.iter_mut().find(|known| known.is_empty() || **known == quoted.0) {
                Some(free) if free.is_empty() => *free = quoted.0,
                _ => return Err(Error::invalid(format!("The field {} is repeated: send it once.", quote(&name)))),
            }
            field(self, &name)?;
        }
        Ok(())
    }

    /// Reads an array of at most `length_max` items. An error names the item.
    pub(crate) fn array<T>(
        &mut self,
        name: &str,
        length_max: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let mut items = Vec::new();
        while self.next_item(*b"[]", "an array", items.is_empty())? {
            let index = items.len();
            if index == length_max {
                return Err(Error::new(
                    code::TOO_LARGE,
                    format!("There are more than {length_max} {name}: send fewer."),
                ));
            }
            items.push(item(self).map_err(|error| error.within(format_args!("{name}[{index}]")))?);
        }
        Ok(items)
    }

    fn next_item(&mut self, [open, close]: [u8; 2], kind: &str, is_first: bool) -> Result<bool, Error> {
        if is_first && self.peek() != Some(open) {
            return Err(self.raw()?.expected(kind));
        }
        self.0.next_item(close, is_first).map_err(|error| self.syntax_error(error))
    }
}
