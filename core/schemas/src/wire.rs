//! Confluent's wire format, which names the schema of a record's key or value.
//!
//! The id is byte 0 and a big-endian 32-bit id, or byte 1 and a GUID. It precedes the payload, or is in a header. For
//! Protobuf, the [indexes of the message type](read_indexes) follow the id in either place.

use std::fmt;

use tidelog_text::avro::{read_long, write_long};

use crate::error::ValueError;
use crate::guid::Guid;
use crate::limits::SCHEMA_DEPTH_MAX;

/// The header that may hold the id of the key's schema.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header that may hold the id of the value's schema.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// Names a schema in a registry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SchemaId {
    /// The number that the registry has assigned.
    Id(i32),
    /// The hash of the schema.
    Guid(Guid),
}

impl SchemaId {
    /// Appends the magic byte and the id.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Id(id) => {
                out.push(0);
                out.extend(id.to_be_bytes());
            }
            Self::Guid(guid) => {
                out.push(1);
                out.extend(guid.0);
            }
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value whose id has been read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Frame<'a> {
    /// The schema with which it was written.
    pub id: SchemaId,
    /// The bytes after the id in the header, if the id was there.
    header_rest: Option<&'a [u8]>,
    rest: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Reads the id from `header`, which is the record's last [`KEY_HEADER`] or [`VALUE_HEADER`], or else from `data`.
    pub fn parse(data: &'a [u8], header: Option<&'a [u8]>) -> Result<Self, ValueError> {
        let parsed = match header.unwrap_or(data) {
            [0, rest @ ..] => rest.split_first_chunk().map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest)),
            [1, rest @ ..] => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest)),
            [magic, ..] => {
                let hint = "the record was not written with a schema registry's serializer";
                return Err(ValueError::new(format!("unknown magic byte {magic}: {hint}")));
            }
            [] => None,
        };
        let (id, rest) = parsed.ok_or_else(|| ValueError::new("the record is too short to hold a schema id"))?;
        Ok(match header {
            Some(_) => Self { id, header_rest: Some(rest), rest: data },
            None => Self { id, header_rest: None, rest },
        })
    }

    /// Returns whether the bytes have the size of a 64-bit or 128-bit number. A big-endian number often starts with a
    /// zero byte, so they need not have an id at all.
    pub fn may_be_number(&self) -> bool {
        self.header_rest.is_none() && matches!(self.id, SchemaId::Id(_)) && matches!(5 + self.rest.len(), 8 | 16)
    }

    /// Returns the payload for Avro or JSON Schema.
    pub fn payload(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns the message indexes and the payload for Protobuf.
    pub fn indexed_payload(&self) -> Result<(Vec<usize>, &'a [u8]), ValueError> {
        let mut payload = self.rest;
        let indexes = match self.header_rest {
            Some([]) => vec![0],
            Some(mut rest) => read_indexes(&mut rest)?,
            None => read_indexes(&mut payload)?,
        };
        Ok((indexes, payload))
    }
}

/// Reads the position of a message type in its file and then in each enclosing message. A count comes first, and the
/// count 0 stands for the file's first message.
pub fn read_indexes(input: &mut &[u8]) -> Result<Vec<usize>, ValueError> {
    let mut next = |maximum: usize| {
        let number = read_long(input)?;
        let valid = usize::try_from(number).ok().filter(|number| *number <= maximum);
        valid.ok_or_else(|| ValueError::new(format!("the Protobuf message indexes hold the invalid number {number}")))
    };
    match next(SCHEMA_DEPTH_MAX)? {
        0 => Ok(vec![0]),
        count => (0..count).map(|_| next(usize::MAX)).collect(),
    }
}

/// Appends what [`read_indexes`] reads.
pub fn write_indexes(indexes: &[usize], out: &mut Vec<u8>) {
    let listed = if indexes == [0] { &[] } else { indexes };
    write_long(listed.len() as i64, out);
    listed.iter().for_each(|index| write_long(*index as i64, out));
}
