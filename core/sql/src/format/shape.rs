//! The structure of an Avro, Protobuf or JSON schema, in the terms that SQL needs.

use std::sync::Arc;

use tidelog_schemas::avro::TypeId;
use tidelog_schemas::protobuf::prost_reflect::MessageDescriptor;
use tidelog_schemas::{Name, Schema};

use crate::error::DataError;
use crate::limits::{TYPE_DEPTH_MAX, TYPE_PARTS_MAX};
use crate::types::{Field, SqlType};

/// The precision of a decimal whose schema has none, as in Kafka Connect's converters.
pub(super) const DEFAULT_PRECISION: u32 = 64;

#[derive(Clone, Debug)]
pub(super) enum Shape {
    /// A value that needs no conversion. A date is a number of days, and a time is a number of milliseconds.
    Plain(SqlType),
    /// A time or timestamp, with the units of one millisecond.
    Fine(SqlType, i64),
    /// A decimal as bytes, with the size of Avro's `fixed`.
    Decimal(u32, u32, Option<usize>),
    /// One of Protobuf's messages for a timestamp, date, time or decimal.
    Message(SqlType),
    /// One of Protobuf's wrapper messages.
    Wrapper(Box<Shape>),
    /// A field that cannot be null, and gets its default instead.
    Defaulted(Box<Shape>),
    /// An item of a Protobuf list. It cannot be null, and is 0 or empty instead.
    Zeroed(Box<Shape>),
    Array(Box<Shape>),
    Map(Box<[Shape; 2]>),
    /// A map that is written as an array of `key` and `value`.
    Entries(Box<[Shape; 2]>),
    Struct(Vec<Member>),
    /// An Avro union of several types besides `null`. It is a struct with one field for each.
    Union(Vec<Member>),
    /// JSON of several shapes, none of which is a string. A STRING holds its text.
    Json {
        has_arrays: bool,
    },
    /// A recursive Protobuf message, and its first levels. A STRING holds its JSON.
    Recursive(MessageDescriptor, Box<Shape>),
    /// The same for an Avro record.
    RecursiveRecord(Arc<Schema>, TypeId, Box<Shape>),
    /// A recursive or very large type.
    Unsupported,
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) name: Name,
    /// The position of the field or branch. A Protobuf oneof has none: its fields are those of the enclosing message.
    pub(super) index: Option<usize>,
    pub(super) shape: Shape,
}

impl Shape {
    /// Returns the type that a statement without columns gets.
    pub(super) fn sql_type(&self, keeps_case: bool) -> Result<SqlType, DataError> {
        Ok(match self {
            Self::Plain(ty) | Self::Fine(ty, _) | Self::Message(ty) => ty.clone(),
            Self::Decimal(precision, scale, _) => SqlType::Decimal(*precision, *scale),
            Self::Wrapper(inner) | Self::Defaulted(inner) | Self::Zeroed(inner) => inner.sql_type(keeps_case)?,
            Self::Array(item) => SqlType::array(item.sql_type(keeps_case)?),
            Self::Map(entry) | Self::Entries(entry) => SqlType::map(SqlType::String, entry[1].sql_type(keeps_case)?),
            Self::Struct(members) | Self::Union(members) => {
                let field = |member: &Member| {
                    let name = if keeps_case { member.name.to_string() } else { member.name.to_uppercase() };
                    Ok(Field::new(name, member.shape.sql_type(keeps_case).map_err(|it| it.within(&member.name))?))
                };
                SqlType::Struct(members.iter().map(field).collect::<Result<_, DataError>>()?)
            }
            Self::Json { .. } | Self::Recursive(..) | Self::RecursiveRecord(..) => SqlType::String,
            Self::Unsupported => return Err(DataError::new("the type is recursive or too large")),
        })
    }
}

/// Returns a name as Avro and Protobuf accept it, which have no dots or hyphens.
pub(super) fn schema_name(name: &str) -> String {
    name.replace(['.', '-'], "_")
}

/// Returns the position of the name that equals `name`, preferably in the same case.
pub(super) fn find<'a>(names: impl Iterator<Item = &'a str> + Clone, name: &str) -> Option<usize> {
    let fold = |byte: u8| if byte == b'.' || byte == b'-' { b'_' } else { byte.to_ascii_uppercase() };
    let is_similar = |known: &str| known.len() == name.len() && known.bytes().map(fold).eq(name.bytes().map(fold));
    names.clone().position(|known| known == name).or_else(|| names.clone().position(is_similar))
}

/// Bounds the size and depth of a shape.
#[derive(Default)]
pub(super) struct Budget {
    parts: usize,
    /// The types that enclose the current one. Those without a name are empty.
    path: Vec<String>,
}

impl Budget {
    pub(super) fn encloses(&self, name: &str) -> bool {
        self.path.iter().any(|known| known == name)
    }

    /// Builds the shape of a type, unless it is too deep, or already encloses itself three times.
    pub(super) fn enter(&mut self, name: &str, build: impl FnOnce(&mut Self) -> Shape) -> Shape {
        self.parts += 1;
        let repeats = if name.is_empty() { 0 } else { self.path.iter().filter(|known| *known == name).count() };
        if self.path.len() > 2 * TYPE_DEPTH_MAX || repeats == 3 || self.parts > 10 * TYPE_PARTS_MAX {
            return Shape::Unsupported;
        }
        self.path.push(name.to_owned());
        let shape = build(self);
        self.path.pop();
        shape
    }
}
