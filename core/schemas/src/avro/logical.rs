//! Keeps the meaning of a value whose logical type changes, such as the scale of a decimal or the unit of a time.

use super::decimal::{self, Decimal};
use super::model::{Kind, Type};
use crate::error::ValueError;
use crate::typed::Unit;
use crate::value::Value;

/// Returns the value that means in `reader` what `value` means in `writer`, or `None` if that needs no conversion.
/// Unless `is_exact`, a time loses the digits that the reader's unit lacks.
pub(super) fn convert(
    reader: &Type,
    writer: &Type,
    value: &Value,
    is_exact: bool,
) -> Result<Option<Value>, ValueError> {
    let number = match (value, scale_of(writer)) {
        (Value::Bytes(_), from @ Some(_)) if from == scale_of(reader) && size_of(reader) == size_of(writer) => None,
        (Value::Bytes(_), Some(_)) if scale_of(reader).is_none() && matches!(reader.kind, Kind::Bytes) => None,
        (Value::Bytes(bytes), Some(scale)) => {
            let unscaled = decimal::from_bytes(bytes).ok_or_else(|| ValueError::new("the decimal is too long"))?;
            Some(decimal::scaled(unscaled, scale.into()))
        }
        (Value::String(text), _) if scale_of(reader).is_some() => Some(text.clone()),
        (Value::Int(number), _) if scale_of(reader).is_some() => Some(number.to_string()),
        (Value::Int(number), _) => return convert_time(reader, writer, *number, is_exact),
        _ => None,
    };
    let Some(number) = number else { return Ok(None) };
    match (Decimal::of(reader), &reader.kind) {
        (Some(decimal), _) => decimal.to_bytes(&number).map(Value::Bytes),
        (None, Kind::String) => Ok(Value::String(number)),
        _ => Err(ValueError::new(format!("the decimal cannot be converted to {}", reader.kind.label()))),
    }
    .map(Some)
}

fn convert_time(reader: &Type, writer: &Type, number: i64, is_exact: bool) -> Result<Option<Value>, ValueError> {
    let (Some(from), Some(to)) = (Unit::of_avro(writer), Unit::of_avro(reader)) else { return Ok(None) };
    let [old, new] = [writer, reader].map(|it| it.logical_name().unwrap_or_default());
    let misfit = || ValueError::new(format!("the {old} {number} does not fit the type {new}"));
    from.time(number).count(to, is_exact).map(|count| Some(Value::Int(count))).ok_or_else(misfit)
}

fn size_of(own: &Type) -> Option<usize> {
    if let Kind::Fixed(_, size) = own.kind { Some(size) } else { None }
}

/// Connect's converter writes a decimal whose scale Avro does not allow without a logical type.
pub(super) fn scale_of(own: &Type) -> Option<i32> {
    match (&own.kind, own.logical_name()?) {
        (Kind::Bytes | Kind::Fixed(..), "decimal") => own.attribute("scale").map_or(Some(0), Value::as_integer),
        (Kind::Bytes | Kind::Fixed(..), "org.apache.kafka.connect.data.Decimal") => {
            own.attribute("connect.parameters")?.get("scale")?.as_str()?.parse().ok()
        }
        _ => None,
    }
}
