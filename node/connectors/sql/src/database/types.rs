//! The types and values of columns, in a form that all databases share.

use std::borrow::Cow;

/// A value. Booleans are the numbers 0 and 1, and dates, times and decimals are text in SQL's format.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Cell<'a> {
    Null,
    /// An integer or a floating-point number, as digits.
    Number(Cow<'a, str>),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
}

impl<'a> Cell<'a> {
    pub(crate) fn number(number: impl ToString) -> Self {
        Self::Number(number.to_string().into())
    }

    pub(crate) fn boolean(value: bool) -> Self {
        Self::Number(if value { "1" } else { "0" }.into())
    }

    /// Returns text if the bytes are UTF-8.
    pub(crate) fn from_bytes(bytes: &'a [u8]) -> Self {
        std::str::from_utf8(bytes).map_or(Self::Bytes(bytes.into()), |text| Self::Text(text.into()))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Null => &[],
            Self::Number(text) | Self::Text(text) => text.as_bytes(),
            Self::Bytes(bytes) => bytes,
        }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::Null => None,
            Self::Number(text) | Self::Text(text) => Some(text),
            Self::Bytes(bytes) => std::str::from_utf8(bytes).ok(),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum ColumnType {
    Boolean,
    /// An integer that fits into this many bits, including a sign: 8, 16, 32 or 64.
    Integer(u8),
    Float32,
    Float64,
    /// The precision and the scale, if they are declared.
    Decimal(Option<(u16, i16)>),
    /// Text. Outside the tables of Postgres, also every type that has no variant of its own.
    #[default]
    Text,
    Json,
    Uuid,
    Bytes,
    /// A bit string of Postgres, with its length if that is fixed.
    Bits(Option<usize>),
    Date,
    /// A time of day, with the number of its fractional digits.
    Time(u8),
    ZonedTime,
    /// A local date and time, with the number of its fractional digits.
    Timestamp(u8),
    /// An instant: `timestamptz` in Postgres and `TIMESTAMP` in MySQL.
    ZonedTimestamp,
    Interval,
    Point,
    Hstore,
    /// A spatial type of PostGIS or MySQL.
    Geometry,
    /// Postgres's `money`, whose text has the decimal separator of the server's locale.
    Money {
        has_decimal_comma: bool,
    },
    /// Another type of Postgres, with the character that separates its values in an array.
    Other(char),
    Array(Box<Self>),
    /// A column of SQLite whose declaration does not determine the type of its values.
    Untyped,
}

impl ColumnType {
    /// Returns a type that holds every value of an integer type of MySQL.
    pub(super) fn integer(bits: u8, is_unsigned: bool) -> Self {
        match bits + u8::from(is_unsigned) {
            bits @ ..=64 => Self::Integer(bits.next_power_of_two()),
            _ => Self::Decimal(Some((20, 0))),
        }
    }
}

/// The name of a string's schema if it has a value as SQL writes it. The parameter `type` has Postgres's name for the
/// type, and `scale` that of a decimal.
pub(crate) const SQL_TEXT_SCHEMA: &str = "tidelog.sql.Text";

/// Splits a declaration such as `decimal(10, 2) unsigned` into its first word and its two arguments.
pub(super) fn split_declaration(declaration: &str) -> (&str, Option<u8>, u8) {
    let arguments = declaration.split(['(', ')']).nth(1).unwrap_or_default();
    let mut numbers = arguments.split(',').map_while(|number| number.trim().parse().ok());
    (declaration.split(['(', ' ']).next().unwrap_or_default(), numbers.next(), numbers.next().unwrap_or(0))
}
