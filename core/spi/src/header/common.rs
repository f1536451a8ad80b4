//! Finds a common schema for the elements of a list or map.

use crate::data::{Kind, Schema, Value};

/// A parsed value and its schema, or `None` for null.
pub(super) type Found = Option<(Schema, Value)>;

/// The text does not parse as a list, map or number.
pub(super) struct NoValue;

/// The placeholder schema for elements that have no common type.
fn unknown() -> Schema {
    Schema::new(Kind::Struct(Vec::new()))
}

pub(super) fn is_unknown(schema: &Schema) -> bool {
    matches!(schema.kind, Kind::Struct(_))
}

pub(super) fn is_fully_known(schema: &Schema) -> bool {
    match &schema.kind {
        Kind::Array(items) => is_fully_known(items),
        Kind::Map(keys, values) => is_fully_known(keys) && is_fully_known(values),
        _ => !is_unknown(schema),
    }
}

/// The common schema of the elements seen so far.
pub(super) enum Common {
    /// No non-null element has been seen.
    Nothing,
    Schema(Schema),
    /// The elements have incompatible types.
    Different,
}

impl Common {
    pub(super) fn add(&mut self, item: &Found) {
        let Some((schema, _)) = item else { return };
        let wider = match self {
            Self::Nothing => Some(schema),
            Self::Schema(common) => wider(common, schema),
            Self::Different => None,
        };
        *self = wider.map_or(Self::Different, |schema| Self::Schema(schema.clone()));
    }

    /// Returns the common schema and the elements converted to it.
    pub(super) fn align(self, items: Vec<Found>) -> Result<(Schema, Vec<Value>), NoValue> {
        let Self::Schema(common) = self else {
            let values = items.into_iter().map(|item| item.map_or(Value::Null, |(_, value)| value));
            return Ok((unknown(), values.collect()));
        };
        // Inferred schemas are required, so a null element is an error.
        let values = items.into_iter().map(|item| {
            let (schema, value) = item.ok_or(NoValue)?;
            widen(value, &schema, &common).ok_or(NoValue)
        });
        let values = values.collect::<Result<_, _>>()?;
        Ok((common, values))
    }
}

fn wider<'a>(one: &'a Schema, other: &'a Schema) -> Option<&'a Schema> {
    let size = |schema: &Schema| match schema.kind {
        Kind::Int8 => Some(1),
        Kind::Int16 => Some(2),
        Kind::Int32 => Some(3),
        Kind::Int64 => Some(4),
        Kind::Float32 => Some(5),
        Kind::Float64 => Some(6),
        _ => None,
    };
    if std::mem::discriminant(&one.kind) == std::mem::discriminant(&other.kind) {
        return Some(other);
    }
    Some(if size(one)? > size(other)? { one } else { other })
}

fn widen(value: Value, from: &Schema, to: &Schema) -> Option<Value> {
    if std::mem::discriminant(&from.kind) == std::mem::discriminant(&to.kind) {
        return (from.name == to.name && from.parameters == to.parameters).then_some(value);
    }
    if from.name.is_some() || to.name.is_some() {
        return None;
    }
    let double = match value {
        Value::Float32(number) => f64::from(number),
        _ => value.as_i64()? as f64,
    };
    Some(match to.kind {
        Kind::Int16 => Value::Int16(value.as_i64()?.try_into().ok()?),
        Kind::Int32 => Value::Int32(value.as_i64()?.try_into().ok()?),
        Kind::Int64 => Value::Int64(value.as_i64()?),
        Kind::Float32 => Value::Float32(double as f32),
        Kind::Float64 => Value::Float64(double),
        _ => return None,
    })
}

/// Returns whether `value` matches `schema`. Nested lists may not.
pub(super) fn fits(value: &Value, schema: &Schema) -> bool {
    match (value, &schema.kind) {
        (Value::Array(values), Kind::Array(items)) => values.iter().all(|value| fits(value, items)),
        (Value::Map(entries), Kind::Map(keys, values)) => {
            entries.iter().all(|(key, value)| fits(key, keys) && fits(value, values))
        }
        (Value::Boolean(_), Kind::Boolean)
        | (Value::Int8(_), Kind::Int8)
        | (Value::Int16(_), Kind::Int16)
        | (Value::Int32(_), Kind::Int32)
        | (Value::Int64(_), Kind::Int64)
        | (Value::Float32(_), Kind::Float32)
        | (Value::Float64(_), Kind::Float64)
        | (Value::String(_), Kind::String)
        | (Value::Bytes(_), Kind::Bytes) => true,
        _ => false,
    }
}
