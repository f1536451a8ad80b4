//! Converts the decoded values of Avro and Protobuf to SQL's.

use tidelog_schemas::protobuf::to_json;
use tidelog_schemas::typed::{Origin, Part, Reading, Shape, Time, TimeKind, read_decimal_message};
use tidelog_schemas::{Model, Value as Datum};

use super::shape::temporal_type;
use crate::error::{DataError, excerpt};
use crate::types::{Field, SqlType};
use crate::value::Value;
use crate::{cast, decimal, time};

/// If it `is_exact`, it fails for a time that has more digits than its column.
pub(super) fn read(datum: &Datum, reading: &Reading, ty: &SqlType, is_exact: bool) -> Result<Value, DataError> {
    let Some((datum, reading)) = select(datum, reading) else { return Ok(Value::Null) };
    match (datum, reading, ty) {
        (_, Reading::Value(shape), _) => {
            let value = adapt(scalar(datum, shape, ty)?, ty)?;
            if is_exact && ty.cuts_micros() {
                require_millis(datum, shape, ty)?;
            }
            Ok(value)
        }
        (_, Reading::Converted(conversion, inner), _) => {
            read(&conversion.apply(datum).ok_or_else(|| mismatch(datum, ty))?, inner, ty, is_exact)
        }
        (_, Reading::Unmatched, _) => Err(unmatched(datum)),
        (Datum::Array(items), Reading::Array(item), SqlType::Array(ty)) => {
            items.iter().map(|it| read(it, item, ty, is_exact)).collect::<Result<_, _>>().map(Value::array)
        }
        (Datum::Map(entries), Reading::Map(entry), SqlType::Map(key, value)) => {
            read_map(&mut entries.iter().map(|(key, value)| [key, value]), entry, [key, value], is_exact)
        }
        (Datum::Array(entries), Reading::Map(entry), SqlType::Map(key, value)) => {
            let mut pairs = entries.iter().map(|it| ["key", "value"].map(|name| it.get(name).unwrap_or(&Datum::Null)));
            read_map(&mut pairs, entry, [key, value], is_exact)
        }
        (_, Reading::Struct(parts), SqlType::Struct(fields)) => {
            let mut values = vec![Value::Null; fields.len()];
            for part in parts {
                values[part.slot] = read_part(datum, part, &fields[part.slot], is_exact)?;
            }
            Ok(Value::structure(values))
        }
        _ => Err(mismatch(datum, ty)),
    }
}

/// Returns the value of a union's branch with its reading, or `None` for null.
pub(super) fn select<'a>(datum: &'a Datum, reading: &'a Reading) -> Option<(&'a Datum, &'a Reading)> {
    match (datum, reading) {
        (Datum::Null, _) => None,
        (Datum::Branch(index, inner), Reading::Union(branches)) => {
            branches.iter().find(|(known, ..)| known == index).map(|(.., reading)| (&**inner, reading))
        }
        (Datum::Branch(_, inner), _) => select(inner, reading),
        _ => Some((datum, reading)),
    }
}

pub(super) fn read_part(object: &Datum, part: &Part, field: &Field, is_exact: bool) -> Result<Value, DataError> {
    let value =
        read(part.select(object), &part.reading, &field.ty, is_exact).map_err(|error| error.within(&field.name))?;
    let is_empty_oneof = part.origin == Origin::Oneof && value.items().iter().all(Value::is_null);
    Ok(if is_empty_oneof { Value::Null } else { value })
}

fn read_map(
    entries: &mut dyn Iterator<Item = [&Datum; 2]>,
    readings: &[Reading; 2],
    types: [&SqlType; 2],
    is_exact: bool,
) -> Result<Value, DataError> {
    let entry = |[key, value]: [&Datum; 2]| match read(key, &readings[0], types[0], is_exact)? {
        Value::Null => Err(DataError::new("a MAP cannot have the key NULL")),
        key => Ok((key, read(value, &readings[1], types[1], is_exact)?)),
    };
    entries.map(entry).collect::<Result<_, _>>().map(Value::map)
}

pub(super) fn unmatched(datum: &Datum) -> DataError {
    DataError::new(format!("no field is declared for the branch of the union that has {}", excerpt(datum)))
}

fn mismatch(datum: &Datum, ty: &SqlType) -> DataError {
    DataError::new(format!("expected {}, but found {}", ty.keyword(), excerpt(datum)))
}

/// Returns a value with the type that its schema gives it.
fn scalar(datum: &Datum, shape: &Shape, ty: &SqlType) -> Result<Value, DataError> {
    Ok(match (datum, shape) {
        (Datum::Bool(flag), _) => Value::Boolean(*flag),
        (Datum::Int(count), Shape::Time(unit)) if ty.is_temporal() => read_time(unit.time(*count), ty)?,
        (Datum::Int(number), _) => Value::BigInt(*number),
        (Datum::UInt(number), _) => {
            i64::try_from(*number).map_or_else(|_| Value::decimal((*number).into()), Value::BigInt)
        }
        (Datum::Number(text), _) => cast::parse_field(text, ty)?,
        (Datum::Float(number), _) => Value::Double((*number).into()),
        (Datum::Double(number), _) => Value::Double(*number),
        (Datum::String(text), _) => Value::string(text),
        (Datum::Enum(symbol), _) => Value::string(symbol),
        (Datum::Bytes(bytes), Shape::Decimal(_, scale, _)) if *ty != SqlType::Bytes => {
            Value::decimal(decimal::from_bytes(bytes, (*scale).into())?)
        }
        (Datum::Bytes(bytes), _) => Value::bytes(&bytes[..]),
        (_, Shape::DecimalMessage { .. }) => {
            let (unscaled, scale) = read_decimal_message(datum);
            Value::decimal(decimal::from_bytes(unscaled, scale.into())?)
        }
        // Protobuf's dates have 0 for a part that is not known.
        (Datum::Object(parts), Shape::TimeMessage(TimeKind::Date)) if parts.iter().all(|it| it.1 == Datum::Int(0)) => {
            Value::Null
        }
        (_, Shape::TimeMessage(TimeKind::Date)) if *ty == SqlType::String => Value::string(partial_date(datum)),
        (_, Shape::TimeMessage(kind)) => {
            let invalid = || cast::not_a(&datum.to_string(), &temporal_type(*kind));
            read_time(Time::from_message(*kind, datum).ok_or_else(invalid)?, ty)?
        }
        (_, Shape::Recursive(message)) if *ty == SqlType::String => Value::string(to_json(message, datum)?.to_string()),
        (_, Shape::RecursiveRecord(schema, id)) if *ty == SqlType::String => match schema.model() {
            Model::Avro(schema) => Value::string(schema.to_json(*id, datum)?.to_string()),
            _ => return Err(mismatch(datum, ty)),
        },
        _ => return Err(mismatch(datum, ty)),
    })
}

/// Fails if a valid time has a fraction of a millisecond.
fn require_millis(datum: &Datum, shape: &Shape, ty: &SqlType) -> Result<(), DataError> {
    let time = match (datum, shape) {
        (Datum::String(text), _) => return cast::require_millis(text, ty),
        (Datum::Number(text), _) => return cast::require_millis(text, ty),
        (Datum::Int(count), Shape::Time(unit)) => Some(unit.time(*count)),
        (_, Shape::TimeMessage(kind)) => Time::from_message(*kind, datum),
        _ => None,
    };
    match time {
        Some(time) if time.sub_millis() != 0 => {
            Err(cast::has_more_digits(read_time(time, &SqlType::String)?.as_str(), ty))
        }
        _ => Ok(()),
    }
}

/// Returns a `google.type.Date` as ISO 8601 writes it, without the parts that are not known.
fn partial_date(message: &Datum) -> String {
    match ["year", "month", "day"].map(|name| message.get(name).and_then(Datum::as_integer::<i32>).unwrap_or(0)) {
        [year, 0, 0] => format!("{year:04}"),
        [0, month, day] => format!("--{month:02}-{day:02}"),
        [year, month, 0] => format!("{year:04}-{month:02}"),
        [year, month, day] => format!("{year:04}-{month:02}-{day:02}"),
    }
}

/// Converts a time to `ty` if that is a time or a STRING, and otherwise cuts it to milliseconds.
pub(super) fn read_time(time: Time, ty: &SqlType) -> Result<Value, DataError> {
    let own = temporal_type(time.kind);
    let count = time.count(time.kind.unit(), false).ok_or_else(|| DataError::new("the time is out of range"))?;
    let value = cast::from_integer(count, &own)?;
    let nanos = time.sub_millis();
    let text = || {
        let mut text = if own == SqlType::Time { time::format_full_time(count) } else { cast::text(&value, &own) };
        if nanos > 0 {
            text += format!("{nanos:06}").trim_end_matches("000");
        }
        text
    };
    match ty {
        SqlType::String if nanos > 0 || count % 1_000 != 0 => Ok(Value::string(text())),
        _ if own == *ty || !ty.is_temporal() => Ok(value),
        _ if !cast::is_supported(&own, ty) => Err(cast::not_a(&text(), ty)),
        _ if ty.has_micros() && nanos % 1_000 != 0 => Err(cast::has_more_digits(&text(), ty)),
        _ => cast::with_micros(cast::cast(&value, &own, ty.in_millis())?, nanos / 1_000, ty),
    }
}

/// Converts to the type of the column, if that loses nothing but the precision of a DOUBLE.
pub(super) fn adapt(value: Value, ty: &SqlType) -> Result<Value, DataError> {
    match (&value, ty) {
        (Value::Null, _)
        | (Value::Boolean(_), SqlType::Boolean)
        | (Value::Double(_), SqlType::Double)
        | (Value::String(_), SqlType::String)
        | (Value::Bytes(_), SqlType::Bytes)
        | (Value::Date(_), SqlType::Date)
        | (Value::Time(_), SqlType::Time)
        | (Value::Timestamp(_), SqlType::Timestamp)
        | (Value::MicroTime(_), SqlType::MicroTime)
        | (Value::MicroTimestamp(_), SqlType::MicroTimestamp) => Ok(value),
        (_, SqlType::String) => Ok(Value::string(cast::text(&value, ty))),
        (Value::BigInt(_) | Value::Decimal(_), SqlType::Decimal(precision, scale)) => {
            decimal::fit(&value.to_decimal(), *precision, *scale).map(Value::decimal)
        }
        (Value::Decimal(_), SqlType::Double) => cast::number(&value, ty),
        (Value::Decimal(number), SqlType::Int | SqlType::BigInt) if number.is_integer() => cast::number(&value, ty),
        // A later version of the schema may have promoted an integer.
        (Value::Double(number), SqlType::Int | SqlType::BigInt) if number.fract() == 0.0 => cast::number(&value, ty),
        (Value::Int(_) | Value::BigInt(_) | Value::Date(_) | Value::Time(_) | Value::Timestamp(_), _)
            if ty.is_number() =>
        {
            cast::number(&value, ty)
        }
        (Value::BigInt(number), _) if ty.is_temporal() => cast::from_integer(*number, ty),
        (Value::String(text), _) if ty.is_temporal() => cast::parse_quoted(text, ty, true),
        _ => Err(cast::not_a(&cast::text(&value, ty), ty)),
    }
}
