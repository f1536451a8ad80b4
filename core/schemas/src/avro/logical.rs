//! Keeps the meaning of a value whose logical type changes, such as the scale of a decimal or the unit of a time.

use super::decimal::{self, Decimal};
use super::model::{Kind, Type};
use crate::error::ValueError;
use crate::value::Value;

const MICROSECOND: i128 = 1_000;
const MILLISECOND: i128 = 1_000 * MICROSECOND;
const DAY: i128 = 86_400_000 * MILLISECOND;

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
    let (Some(from), Some(to)) = (unit_of(writer), unit_of(reader)) else { return Ok(None) };
    let nanoseconds = i128::from(number) * from.nanoseconds;
    let is_convertible = from.is_time_of_day == to.is_time_of_day && (!is_exact || nanoseconds % to.nanoseconds == 0);
    match i64::try_from(nanoseconds.div_euclid(to.nanoseconds)) {
        Ok(converted) if is_convertible => Ok(Some(Value::Int(converted))),
        _ => Err(ValueError::new(format!("the {} {number} does not fit the type {}", from.name, to.name))),
    }
}

fn size_of(own: &Type) -> Option<usize> {
    if let Kind::Fixed(_, size) = own.kind { Some(size) } else { None }
}

/// Connect's converter writes a decimal whose scale Avro does not allow without a logical type.
pub(super) fn scale_of(own: &Type) -> Option<i32> {
    match (&own.kind, name_of(own)?) {
        (Kind::Bytes | Kind::Fixed(..), "decimal") => own.attribute("scale").map_or(Some(0), Value::as_integer),
        (Kind::Bytes | Kind::Fixed(..), "org.apache.kafka.connect.data.Decimal") => {
            own.attribute("connect.parameters")?.get("scale")?.as_str()?.parse().ok()
        }
        _ => None,
    }
}

fn name_of(own: &Type) -> Option<&str> {
    own.attribute("logicalType").or_else(|| own.attribute("connect.name"))?.as_str()
}

struct Unit<'a> {
    name: &'a str,
    nanoseconds: i128,
    is_time_of_day: bool,
}

fn unit_of(own: &Type) -> Option<Unit<'_>> {
    let name = name_of(own)?;
    let (nanoseconds, is_time_of_day) = match name.trim_start_matches("local-").trim_start_matches("io.debezium.time.")
    {
        "date" | "Date" => (DAY, false),
        "timestamp-millis" | "Timestamp" => (MILLISECOND, false),
        "timestamp-micros" | "MicroTimestamp" => (MICROSECOND, false),
        "timestamp-nanos" | "NanoTimestamp" => (1, false),
        "time-millis" | "Time" => (MILLISECOND, true),
        "time-micros" | "MicroTime" => (MICROSECOND, true),
        "NanoTime" => (1, true),
        _ => return None,
    };
    matches!(own.kind, Kind::Int | Kind::Long).then_some(Unit { name, nanoseconds, is_time_of_day })
}
