//! The structure of an Avro, Protobuf or JSON schema, with the conventions of Kafka Connect's converters.

use std::sync::Arc;

use prost_reflect::MessageDescriptor;

use super::meaning::{CONNECT_DECIMAL, TimeKind, Unit, VARIABLE_DECIMAL};
use super::{avro, json, protobuf};
use crate::avro::{AvroSchema, TypeId};
use crate::json_schema::JsonSchema;
use crate::schema::Schema;
use crate::value::{Name, Value};

/// The precision of a decimal whose schema has none.
pub(super) const DEFAULT_PRECISION: u32 = 64;
/// The largest scale of a decimal. One with more is only bytes.
pub(super) const SCALE_MAX: u32 = 1_000;
const DEPTH_MAX: usize = 64;
const PARTS_MAX: usize = 100_000;

/// The end of the name of a Protobuf `bool` that says that an array or a map is null. It is not a member of its own.
pub const NULL_FLAG: &str = "__null";

/// A type whose values need no conversion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the formats' names")]
pub enum Base {
    Boolean,
    Int,
    Long,
    UnsignedLong,
    Double,
    /// A JSON number with a precision and a scale.
    Decimal(u32, u32),
    String,
    Bytes,
}

/// A type.
#[derive(Clone, Debug)]
pub enum Shape {
    /// A value that needs no conversion.
    Plain(Base),
    /// A Protobuf enum, with its names and numbers.
    Enum(Arc<[(Name, i64)]>),
    /// An integer that stands for a time.
    Time(Unit),
    /// A decimal as bytes, with its precision, its scale and the size of Avro's `fixed`.
    Decimal(u32, u32, Option<usize>),
    /// A string that Debezium names as a time. It is only the second of [`Self::Either`].
    TimeText(TimeKind),
    /// One of Protobuf's messages for a time.
    TimeMessage(TimeKind),
    /// A [decimal with a scale in each value](super::decimal_message).
    DecimalMessage {
        /// Debezium's has none.
        precision: Option<u32>,
        /// The scale that the schema names.
        scale: Option<u32>,
    },
    /// One of Protobuf's wrapper messages.
    Wrapper(Box<Shape>),
    /// A type that is usually read as the first, and as the second if a reader wants that one's [`Class`].
    Either(Box<[Shape; 2]>),
    /// A field that cannot be null, and gets its default instead.
    Defaulted(Box<Shape>),
    /// An item of a Protobuf list, or a string without presence. It cannot be null, and is 0 or empty instead.
    Zeroed(Box<Shape>),
    /// An array.
    Array(Box<Shape>),
    /// A map, with the shapes of its keys and values.
    Map(Box<[Shape; 2]>),
    /// A map that is written as an array of `key` and `value`.
    Entries(Box<[Shape; 2]>),
    /// A record, message or object.
    Struct(Record),
    /// An Avro union of several types besides `null`.
    Union(Vec<Member>),
    /// JSON of several shapes, none of which is a string.
    Json {
        /// Whether one of them is an array.
        has_arrays: bool,
    },
    /// A recursive Protobuf message, which is read as its JSON.
    Recursive(MessageDescriptor),
    /// The same for an Avro record.
    RecursiveRecord(Arc<Schema>, TypeId),
    /// A type that is nested too deeply, or is very large.
    Unsupported,
}

/// The fields of a type.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The name of the type without its namespace, and then its aliases.
    pub(super) names: Vec<String>,
    /// The fields.
    pub members: Vec<Member>,
}

/// A field or a branch.
#[derive(Clone, Debug)]
pub struct Member {
    /// The name.
    pub name: Name,
    /// The position in the decoded value. A Protobuf oneof has none: its fields are those of the enclosing message.
    pub index: Option<usize>,
    /// The type.
    pub shape: Shape,
    /// The value of a field that a record lacks, as it would be decoded, unless that is null.
    pub default: Option<Value>,
    /// Whether it is a Protobuf field that has its default whenever it is not set.
    pub is_never_null: bool,
    /// For a repeated Protobuf field, the position and the name of the [flag](NULL_FLAG) that is set if it is null.
    pub null_flag: Option<(usize, Name)>,
    pub(super) aliases: Vec<String>,
    /// The number of a Protobuf field.
    pub(super) number: Option<u32>,
}

/// The types that can stand for each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names explain them")]
pub enum Class {
    Boolean,
    Integer,
    Fraction,
    String,
    Bytes,
    Time,
    Array,
    Map,
    Struct,
    Other,
}

impl Member {
    /// Creates a member without other names.
    pub fn new(name: impl Into<Name>, index: Option<usize>, shape: Shape) -> Self {
        Self {
            name: name.into(),
            index,
            shape,
            default: None,
            is_never_null: false,
            null_flag: None,
            aliases: Vec::new(),
            number: None,
        }
    }

    /// Returns whether the field has had a name, in any case.
    pub fn has_alias(&self, name: &str) -> bool {
        self.aliases.iter().any(|alias| is_similar(alias, name))
    }
}

impl Shape {
    /// Returns the shape of an Avro schema.
    pub fn of_avro(schema: &AvroSchema) -> Self {
        avro::root(schema)
    }

    /// Returns the shape of a Protobuf message.
    pub fn of_message(message: &MessageDescriptor) -> Self {
        protobuf::message(message, &mut Budget::default())
    }

    /// Returns the shape of a JSON Schema. Unless it `unrolls`, an object inside itself is [`Self::Json`].
    pub fn of_json(schema: &JsonSchema, unrolls: bool) -> Self {
        json::part(&schema.layout(true), 0, unrolls, &mut Budget::default())
    }

    /// Returns a struct without a name.
    pub fn of_members(members: Vec<Member>) -> Self {
        Self::Struct(Record { names: Vec::new(), members })
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self::Either(Box::new([self, other]))
    }

    /// Adds the meaning that Connect or Debezium give to a type by its name. `parameter` returns one of its numbers.
    pub(super) fn with_meaning(self, name: &str, parameter: &dyn Fn(&str) -> Option<u32>) -> Self {
        let meaning = match (self.class(), name) {
            (Class::Integer, _) => Unit::named(name).map(Self::Time),
            (Class::Bytes, CONNECT_DECIMAL) => parameter("scale").filter(|scale| *scale <= SCALE_MAX).map(|scale| {
                let precision = parameter("connect.decimal.precision").unwrap_or(DEFAULT_PRECISION);
                Self::Decimal(precision.max(scale), scale, None)
            }),
            (Class::String, "io.debezium.time.ZonedTimestamp" | "io.debezium.time.IsoTimestamp") => {
                Some(Self::TimeText(TimeKind::Timestamp))
            }
            (Class::String, "io.debezium.time.IsoDate") => Some(Self::TimeText(TimeKind::Date)),
            (Class::Struct, VARIABLE_DECIMAL) => Some(Self::DecimalMessage { precision: None, scale: None }),
            _ => None,
        };
        match meaning {
            Some(meaning) => self.or(meaning),
            None => self,
        }
    }

    /// Returns the class of the type's usual values.
    pub fn class(&self) -> Class {
        match self {
            Self::Plain(Base::Boolean) => Class::Boolean,
            Self::Plain(Base::Int | Base::Long | Base::UnsignedLong) => Class::Integer,
            Self::Plain(Base::Double | Base::Decimal(..)) | Self::Decimal(..) | Self::DecimalMessage { .. } => {
                Class::Fraction
            }
            Self::Plain(Base::Bytes) => Class::Bytes,
            Self::Plain(Base::String) | Self::Enum(_) | Self::Recursive(_) | Self::RecursiveRecord(..) => Class::String,
            Self::Time(_) | Self::TimeMessage(_) => Class::Time,
            Self::Wrapper(inner) | Self::Defaulted(inner) | Self::Zeroed(inner) => inner.class(),
            Self::Either(pair) => pair[0].class(),
            Self::Array(_) => Class::Array,
            Self::Map(_) | Self::Entries(_) => Class::Map,
            Self::Struct(_) => Class::Struct,
            Self::Union(_) | Self::Json { .. } | Self::TimeText(_) | Self::Unsupported => Class::Other,
        }
    }

    /// Returns the shape that applies to a value of a class that is not null.
    #[inline]
    pub fn view(&self, class: Class) -> &Self {
        let mut shape = self;
        loop {
            shape = match shape {
                Self::Defaulted(inner) | Self::Zeroed(inner) => inner,
                Self::Either(pair) => &pair[usize::from(class != Class::Other && pair[1].class() == class)],
                _ => return shape,
            };
        }
    }

    /// Returns the fields of a struct or the branches of a union, and otherwise none.
    pub fn members(&self) -> &[Member] {
        match self {
            Self::Struct(Record { members, .. }) | Self::Union(members) => members,
            _ => &[],
        }
    }
}

/// Returns the position of the name that equals `name`, preferably in the same case. Avro and Protobuf have underscores
/// in place of dots and hyphens.
pub fn find<'a>(names: impl Iterator<Item = &'a str> + Clone, name: &str) -> Option<usize> {
    names.clone().position(|known| known == name).or_else(|| names.clone().position(|known| is_similar(known, name)))
}

pub(super) fn is_similar(a: &str, b: &str) -> bool {
    fn folded(name: &str) -> impl Iterator<Item = char> {
        name.chars().flat_map(char::to_uppercase).map(|letter| if matches!(letter, '.' | '-') { '_' } else { letter })
    }
    (a.len() == b.len() || !a.is_ascii() || !b.is_ascii()) && folded(a).eq(folded(b))
}

/// Bounds the size and depth of a shape.
#[derive(Default)]
pub(super) struct Budget {
    parts: usize,
    /// The types that enclose the current one. Those without a name are empty.
    path: Vec<String>,
    /// Whether a type is recursive or too large.
    pub(super) is_exceeded: bool,
}

impl Budget {
    pub(super) fn encloses(&self, name: &str) -> bool {
        self.path.iter().any(|known| known == name)
    }

    /// Returns a default that is not null. It counts by its size, because every use of its record has a copy.
    pub(super) fn default_from(&mut self, find: &dyn Fn() -> Option<Value>) -> Option<Value> {
        let default = if self.parts > PARTS_MAX { None } else { find() }?;
        self.parts += default.to_string().len() / 32;
        (default != Value::Null).then_some(default)
    }

    /// Builds the shape of a type, unless it is too deep, or already encloses itself three times.
    pub(super) fn enter(&mut self, name: &str, build: impl FnOnce(&mut Self) -> Shape) -> Shape {
        self.parts += 1;
        let repeats = if name.is_empty() { 0 } else { self.path.iter().filter(|known| *known == name).count() };
        if self.path.len() > DEPTH_MAX || repeats == 3 || self.parts > PARTS_MAX {
            self.is_exceeded = true;
            return Shape::Unsupported;
        }
        self.path.push(name.to_owned());
        let shape = build(self);
        self.path.pop();
        shape
    }
}
