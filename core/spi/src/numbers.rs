//! Kafka's binary converters for numbers and booleans (`org.apache.kafka.connect.converters`).

use std::sync::Arc;

use bytes::Bytes;

use crate::data::{Datum, Kind, Schema, Value};

/// A converter for one primitive type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Number {
    /// `BooleanConverter`: one byte, 0 or 1.
    Boolean,
    /// `ShortConverter`: 16 bits, big-endian.
    Short,
    /// `IntegerConverter`: 32 bits, big-endian.
    Integer,
    /// `LongConverter`: 64 bits, big-endian.
    Long,
    /// `FloatConverter`: 32 bits, IEEE 754.
    Float,
    /// `DoubleConverter`: 64 bits, IEEE 754.
    Double,
}

impl Number {
    /// Looks up a converter by its Kafka class name, with or without the package.
    pub fn named(class: &str) -> Option<Self> {
        match class.rsplit('.').next().unwrap_or(class) {
            "BooleanConverter" => Some(Self::Boolean),
            "ShortConverter" => Some(Self::Short),
            "IntegerConverter" => Some(Self::Integer),
            "LongConverter" => Some(Self::Long),
            "FloatConverter" => Some(Self::Float),
            "DoubleConverter" => Some(Self::Double),
            _ => None,
        }
    }

    fn kind(self) -> Kind {
        match self {
            Self::Boolean => Kind::Boolean,
            Self::Short => Kind::Int16,
            Self::Integer => Kind::Int32,
            Self::Long => Kind::Int64,
            Self::Float => Kind::Float32,
            Self::Double => Kind::Float64,
        }
    }

    /// Serializes a value. Returns `None` for null.
    ///
    /// # Errors
    ///
    /// Fails if the value has a different type. Values are never cast.
    pub fn write(self, value: &Value) -> Result<Option<Bytes>, String> {
        Ok(Some(match (self, value) {
            (_, Value::Null) => return Ok(None),
            (Self::Boolean, Value::Boolean(value)) => Bytes::from_static(if *value { &[1] } else { &[0] }),
            (Self::Short, Value::Int16(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Self::Integer, Value::Int32(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Self::Long, Value::Int64(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Self::Float, Value::Float32(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Self::Double, Value::Float64(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            _ => {
                return Err(format!(
                    "{self:?}Converter accepts only {:?} values: use the converter for this value's type, or \
                         the Cast transform",
                    self.kind()
                ));
            }
        }))
    }

    /// Deserializes a value. The returned schema is optional.
    ///
    /// # Errors
    ///
    /// Fails if `bytes` has the wrong length, or if a boolean is neither 0 nor 1.
    pub fn read(self, bytes: Option<&Bytes>) -> Result<Datum, String> {
        let schema = Some(Arc::new(Schema::new(self.kind()).optional()));
        let Some(bytes) = bytes else { return Ok(Datum { schema, value: Value::Null }) };
        let value = match self {
            Self::Boolean => match bytes[..] {
                [0] => Some(Value::Boolean(false)),
                [1] => Some(Value::Boolean(true)),
                _ => None,
            },
            Self::Short => bytes[..].try_into().ok().map(|bytes| Value::Int16(i16::from_be_bytes(bytes))),
            Self::Integer => bytes[..].try_into().ok().map(|bytes| Value::Int32(i32::from_be_bytes(bytes))),
            Self::Long => bytes[..].try_into().ok().map(|bytes| Value::Int64(i64::from_be_bytes(bytes))),
            Self::Float => bytes[..].try_into().ok().map(|bytes| Value::Float32(f32::from_be_bytes(bytes))),
            Self::Double => bytes[..].try_into().ok().map(|bytes| Value::Float64(f64::from_be_bytes(bytes))),
        };
        let invalid = || {
            format!(
                "{self:?}Converter cannot deserialize this value of {} bytes: use the converter that wrote it",
                bytes.len()
            )
        };
        Ok(Datum { schema, value: value.ok_or_else(invalid)? })
    }
}
