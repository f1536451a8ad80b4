//! The types of an Avro schema. They refer to each other by index, because they may be recursive.

use std::collections::BTreeMap;

use crate::value::{Name, Value};

/// The index of a type in its schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TypeId(pub(super) usize);

/// A parsed Avro schema.
#[derive(Debug)]
pub struct AvroSchema {
    pub(super) types: Vec<Type>,
    /// The number of types that come from references. They are the first ones.
    pub(super) referenced: usize,
    pub(super) root: TypeId,
}

/// A type and its attributes.
#[derive(Debug)]
pub struct Type {
    /// The part of the type that the specification defines.
    pub kind: Kind,
    /// The other attributes, such as `logicalType` and `connect.name`, in the order of the text.
    pub attributes: Vec<(Name, Value)>,
}

/// The kinds of type.
#[derive(Debug)]
#[allow(missing_docs, reason = "the specification's names")]
pub enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(Box<Named>, usize),
}

/// The attributes that records, enums and fixed types have in common.
#[derive(Clone, Debug)]
pub struct Named {
    /// The name with its namespace.
    pub full_name: String,
    /// The full names under which the type reads older data.
    pub aliases: Vec<String>,
    /// The documentation.
    pub doc: Option<String>,
}

/// A record type.
#[derive(Debug)]
pub struct Record {
    /// Its names.
    pub name: Named,
    /// Its fields, in the order of the encoding.
    pub fields: Vec<Field>,
    pub(super) positions: BTreeMap<Name, usize>,
    pub(super) is_error: bool,
}

/// A field of a record.
#[derive(Debug)]
pub struct Field {
    /// The name.
    pub name: Name,
    /// The type.
    pub type_id: TypeId,
    /// The default, as JSON.
    pub default: Option<Value>,
    /// The names under which the field reads older data.
    pub aliases: Vec<String>,
    /// The documentation.
    pub doc: Option<String>,
    /// The attributes that the specification does not define.
    pub attributes: Vec<(Name, Value)>,
    pub(super) order: &'static str,
}

/// An enum type.
#[derive(Debug)]
pub struct Enum {
    /// Its names.
    pub name: Named,
    /// Its symbols, in the order of the encoding.
    pub symbols: Vec<Name>,
    /// The symbol that a reader uses in place of one that it does not know.
    pub default: Option<Name>,
    pub(super) positions: BTreeMap<Name, usize>,
}

impl AvroSchema {
    /// Returns the type of the whole value.
    pub fn root(&self) -> TypeId {
        self.root
    }

    /// Returns a type of this schema.
    pub fn get(&self, id: TypeId) -> &Type {
        &self.types[id.0]
    }

    pub(super) fn kind(&self, id: TypeId) -> &Kind {
        &self.types[id.0].kind
    }

    /// Returns whether the whole value is `bytes`, which Confluent's serializers write without a length.
    pub(crate) fn is_bytes(&self) -> bool {
        matches!(self.kind(self.root), Kind::Bytes)
    }
}

impl Type {
    /// Returns one of the attributes.
    pub fn attribute(&self, name: &str) -> Option<&Value> {
        self.attributes.iter().find(|(known, _)| **known == *name).map(|(_, value)| value)
    }

    /// Returns the name of the logical type, which is Avro's own or else Connect's.
    pub(crate) fn logical_name(&self) -> Option<&str> {
        self.attribute("logicalType").or_else(|| self.attribute("connect.name"))?.as_str()
    }
}

impl Kind {
    pub(super) fn primitive(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }

    /// Returns the value of `type` in a schema.
    pub fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(..) => "fixed",
        }
    }

    /// Returns the names of a named type.
    pub fn name(&self) -> Option<&Named> {
        match self {
            Self::Record(record) => Some(&record.name),
            Self::Enum(enumeration) => Some(&enumeration.name),
            Self::Fixed(name, _) => Some(name),
            _ => None,
        }
    }

    /// Returns what identifies the type within a union.
    pub fn label(&self) -> &str {
        self.name().map_or(self.keyword(), |name| &name.full_name)
    }

    /// Returns whether this type reads a primitive type of another kind.
    pub(super) fn promotes(&self, writer: &Self) -> bool {
        matches!(
            (self, writer),
            (Self::Long, Self::Int)
                | (Self::Float, Self::Int | Self::Long)
                | (Self::Double, Self::Int | Self::Long | Self::Float)
                | (Self::Bytes, Self::String)
                | (Self::String, Self::Bytes)
        )
    }
}

impl Named {
    /// Returns the namespace, which may be empty, and the name without it.
    pub fn split(&self) -> (&str, &str) {
        split_name(&self.full_name)
    }

    /// Returns whether a reader with this name reads a writer's type. The namespace does not count.
    pub(super) fn matches(&self, writer: &Self) -> bool {
        self.split().1 == writer.split().1 || self.aliases.contains(&writer.full_name)
    }
}

impl Record {
    /// Returns the positions of this writer's fields that a reader's field has as its name or as an alias.
    pub(super) fn sources_of(&self, reader: &Field) -> Vec<usize> {
        let names = [&*reader.name].into_iter().chain(reader.aliases.iter().map(String::as_str));
        names.filter_map(|name| self.positions.get(name).copied()).collect()
    }
}

pub(super) fn split_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}
