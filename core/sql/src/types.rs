//! The types of columns and expressions.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::{Result, SqlError, excerpt, list};
use crate::limits::{PRECISION_MAX, TYPE_DEPTH_MAX, TYPE_PARTS_MAX};

/// A type. Every type includes NULL.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "SQL's names")]
pub enum SqlType {
    /// The type of the literal `NULL`. No column has it.
    Null,
    Boolean,
    Int,
    BigInt,
    Double,
    /// The precision and the scale.
    Decimal(u32, u32),
    String,
    Bytes,
    Date,
    Time,
    Timestamp,
    /// `TIME(6)`, which has microseconds.
    MicroTime,
    /// `TIMESTAMP(6)`, which has microseconds.
    MicroTimestamp,
    Array(Box<SqlType>),
    Map(Box<SqlType>, Box<SqlType>),
    Struct(Vec<Field>),
}

/// A field of a struct, or a column of a result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Field {
    /// The name, which is in upper case unless it was quoted.
    pub name: String,
    /// The type.
    pub ty: SqlType,
}

impl Field {
    /// Creates a field.
    pub fn new(name: impl Into<String>, ty: SqlType) -> Self {
        Self { name: name.into(), ty }
    }
}

impl SqlType {
    pub(crate) fn array(item: Self) -> Self {
        Self::Array(Box::new(item))
    }

    pub(crate) fn map(key: Self, value: Self) -> Self {
        Self::Map(Box::new(key), Box::new(value))
    }

    /// Returns a type without parameters by its name in upper case.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "BOOLEAN" => Self::Boolean,
            "INT" | "INTEGER" => Self::Int,
            "BIGINT" => Self::BigInt,
            "DOUBLE" => Self::Double,
            "STRING" | "VARCHAR" => Self::String,
            "BYTES" => Self::Bytes,
            "DATE" => Self::Date,
            "TIME" => Self::Time,
            "TIMESTAMP" => Self::Timestamp,
            _ => return None,
        })
    }

    /// Returns the name without parameters.
    pub fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "NULL",
            Self::Boolean => "BOOLEAN",
            Self::Int => "INTEGER",
            Self::BigInt => "BIGINT",
            Self::Double => "DOUBLE",
            Self::Decimal(..) => "DECIMAL",
            Self::String => "STRING",
            Self::Bytes => "BYTES",
            Self::Date => "DATE",
            Self::Time | Self::MicroTime => "TIME",
            Self::Timestamp | Self::MicroTimestamp => "TIMESTAMP",
            Self::Array(_) => "ARRAY",
            Self::Map(..) => "MAP",
            Self::Struct(_) => "STRUCT",
        }
    }

    /// Returns the position of a number in the order in which numbers are widened.
    pub(crate) fn numeric_rank(&self) -> Option<u8> {
        match self {
            Self::Int => Some(0),
            Self::BigInt => Some(1),
            Self::Decimal(..) => Some(2),
            Self::Double => Some(3),
            _ => None,
        }
    }

    /// Returns the name for use in a sentence, such as "an INTEGER".
    pub(crate) fn with_article(&self) -> String {
        let article = if matches!(self, Self::Int | Self::Array(_)) { "an" } else { "a" };
        format!("{article} {self}")
    }

    pub(crate) fn is_number(&self) -> bool {
        self.numeric_rank().is_some()
    }

    pub(crate) fn is_temporal(&self) -> bool {
        matches!(self, Self::Date | Self::Time | Self::Timestamp) || self.has_micros()
    }

    pub(crate) fn has_micros(&self) -> bool {
        matches!(self, Self::MicroTime | Self::MicroTimestamp)
    }

    /// Returns whether it is a time with only milliseconds.
    pub(crate) fn cuts_micros(&self) -> bool {
        matches!(self, Self::Time | Self::Timestamp)
    }

    /// Returns TIME for TIME(6), TIMESTAMP for TIMESTAMP(6), and any other type itself.
    pub(crate) fn in_millis(&self) -> &Self {
        match self {
            Self::MicroTime => &Self::Time,
            Self::MicroTimestamp => &Self::Timestamp,
            _ => self,
        }
    }

    /// The reverse of [`Self::in_millis`].
    pub(crate) fn in_micros(&self) -> &Self {
        match self {
            Self::Time => &Self::MicroTime,
            Self::Timestamp => &Self::MicroTimestamp,
            _ => self,
        }
    }

    pub(crate) fn is_nested(&self) -> bool {
        matches!(self, Self::Array(_) | Self::Map(..) | Self::Struct(_))
    }

    /// Returns the digits before and after the point that hold every value of an exact number.
    pub(crate) fn digits(&self) -> Option<(u32, u32)> {
        match self {
            Self::Int => Some((10, 0)),
            Self::BigInt => Some((19, 0)),
            Self::Decimal(precision, scale) => Some((precision.saturating_sub(*scale), *scale)),
            _ => None,
        }
    }

    /// Returns the fields of a struct, or none.
    pub(crate) fn fields(&self) -> &[Field] {
        if let Self::Struct(fields) = self { fields } else { &[] }
    }

    /// Returns whether this type or one inside it satisfies `test`.
    pub(crate) fn contains(&self, test: &dyn Fn(&Self) -> bool) -> bool {
        test(self) || self.children().any(|child| child.contains(test))
    }

    fn children(&self) -> impl Iterator<Item = &Self> {
        let direct = match self {
            Self::Array(item) => [Some(&**item), None],
            Self::Map(key, value) => [Some(&**key), Some(&**value)],
            _ => [None, None],
        };
        direct.into_iter().flatten().chain(self.fields().iter().map(|field| &field.ty))
    }

    /// Checks the limits, and returns the number of parts.
    pub(crate) fn validate(&self) -> Result<usize> {
        self.count_parts(0)
    }

    fn count_parts(&self, depth: usize) -> Result<usize> {
        if depth > TYPE_DEPTH_MAX {
            let message = format!("The type is nested more than {TYPE_DEPTH_MAX} levels deep");
            return Err(SqlError::new(message).hint("Declare the inner part as a STRING."));
        }
        if let Self::Decimal(precision, scale) = *self
            && (!(1..=PRECISION_MAX).contains(&precision) || scale > precision)
        {
            let hint = format!("The precision must be between 1 and {PRECISION_MAX}, and at least the scale.");
            return Err(SqlError::new(format!("Invalid type {self}")).hint(hint));
        }
        // A long name costs as much memory as several parts.
        let mut parts = 1 + self.fields().iter().map(|field| field.name.len() / 64).sum::<usize>();
        for child in self.children() {
            parts += child.count_parts(depth + 1)?;
        }
        if parts > TYPE_PARTS_MAX {
            let message = format!("The type {} has more than {TYPE_PARTS_MAX} parts", excerpt(self));
            return Err(SqlError::new(message).hint("Declare only the fields that you use."));
        }
        Ok(parts)
    }
}

/// Formats as ksqlDB's REST API does.
impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal(precision, scale) => write!(f, "DECIMAL({precision}, {scale})"),
            Self::MicroTime | Self::MicroTimestamp => write!(f, "{}(6)", self.keyword()),
            Self::Array(item) => write!(f, "ARRAY<{item}>"),
            Self::Map(key, value) => write!(f, "MAP<{key}, {value}>"),
            Self::Struct(fields) => write!(f, "STRUCT<{}>", list(fields)),
            _ => f.write_str(self.keyword()),
        }
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` {}", self.name.replace('`', "``"), self.ty)
    }
}
