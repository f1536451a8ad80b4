//! Recognizes the rows of a database's snapshot, by their header or by Debezium's envelope.

use bytes::Bytes;

use super::records::{Header, Record};
use crate::format::{CodecError, Decoder, Format, FormatKind, Part, Registry};
use crate::source::Source;
use crate::types::{Field, SqlType};
use crate::value::Value;

/// Its value is a text of Debezium's `source.snapshot`, or `concurrent`.
pub(super) const HEADER: &str = "__tidelog.snapshot";

/// The position of a row in its snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mark {
    First,
    Middle,
    /// Such a snapshot does not mark its first and last rows.
    Incremental,
    /// Not a row, but a change that a query has written before the end of a snapshot.
    Concurrent,
    LastOfTable,
    Last,
}

impl Mark {
    fn parse(text: &[u8]) -> Option<Self> {
        // A converter for JSON quotes its headers.
        let text = if let [b'"', inner @ .., b'"'] = text { inner } else { text };
        match text {
            b"first" | b"first_in_data_collection" => Some(Self::First),
            b"true" => Some(Self::Middle),
            b"incremental" => Some(Self::Incremental),
            b"concurrent" => Some(Self::Concurrent),
            b"last_in_data_collection" => Some(Self::LastOfTable),
            b"last" => Some(Self::Last),
            _ => None,
        }
    }

    pub(super) fn of(headers: &[Header]) -> Option<Self> {
        Self::parse(headers.iter().rfind(|(name, _)| name == HEADER)?.1.as_deref()?)
    }

    pub(super) fn is_last(self) -> bool {
        matches!(self, Self::LastOfTable | Self::Last)
    }

    /// Adds or replaces the header.
    pub(super) fn write(self, headers: &mut Vec<Header>) {
        let text = match self {
            Self::First => "first_in_data_collection",
            Self::Middle => "true",
            Self::Incremental => "incremental",
            Self::Concurrent => "concurrent",
            Self::LastOfTable => "last_in_data_collection",
            Self::Last => "last",
        };
        let value = Some(Bytes::from_static(text.as_bytes()));
        match headers.iter_mut().rfind(|(name, _)| name == HEADER) {
            Some(header) => header.1 = value,
            None => headers.push((HEADER.to_owned(), value)),
        }
    }
}

/// Finds the marks of one input's records, whichever columns the query uses.
pub(super) struct Marks {
    /// Reads `op` and `source.snapshot`, if the input is declared with a part of the envelope.
    envelope: Option<Decoder>,
}

impl Marks {
    pub(super) fn new(source: &Source) -> Self {
        let is_part = |name: &str| {
            ["after", "before", "source", "op", "payload"].iter().any(|part| name.eq_ignore_ascii_case(part))
        };
        let has_envelope = source.is_captured() || source.columns.iter().any(|column| is_part(&column.field.name));
        let kind = source.value_format.kind;
        if !has_envelope || !(kind.uses_registry() || kind == FormatKind::Json) {
            return Self { envelope: None };
        }
        let origin = SqlType::Struct(vec![Field::new("snapshot", SqlType::String)]);
        let mut fields = vec![Field::new("op", SqlType::String), Field::new("source", origin)];
        // Connect's JSON with schemas has the event in this field.
        fields.push(Field::new("payload", SqlType::Struct(fields.clone())));
        Self { envelope: Some(Decoder::whole(&Format::new(kind), fields)) }
    }

    /// Fails only with [`CodecError::Pending`].
    pub(super) fn find(&mut self, record: &Record, registry: &mut dyn Registry) -> Result<Option<Mark>, CodecError> {
        let mark = Mark::of(&record.headers);
        let (None, Some(decoder), Some(value)) = (mark, &mut self.envelope, &record.value) else { return Ok(mark) };
        if !may_be_read_event(value) {
            return Ok(None);
        }
        let mut row = [Value::Null, Value::Null, Value::Null];
        if let Err(CodecError::Pending) = decoder.decode(value, record.header(Part::Value.header()), registry, &mut row)
        {
            return Err(CodecError::Pending);
        }
        Ok(mark_of_event(&row).or_else(|| mark_of_event(row[2].items())))
    }
}

fn mark_of_event(event: &[Value]) -> Option<Mark> {
    match event {
        [op, source, ..] if op.as_str() == "r" => Mark::parse(source.items().first()?.as_str().as_bytes()),
        _ => None,
    }
}

/// Returns whether a value may have the string `r`, which follows its length in Protobuf and Avro. This saves streamed
/// changes a second decoding. The loop has no early exit, so that it is vectorized.
fn may_be_read_event(value: &[u8]) -> bool {
    let mut is_found = value.last() == Some(&b'r');
    for &[before, byte, after] in value.array_windows() {
        is_found |= (byte == b'r') & ((before <= 2) | ((before == b'"') & (after == b'"')));
    }
    is_found
}
