//! Converts between SQL's values and those of the Avro and Protobuf codecs. Fields match by name.

use bigdecimal::Signed as _;
use tidelog_schemas::protobuf::{from_json, to_json};
use tidelog_schemas::{Model, Value as Datum};

use super::shape::{Member, Shape, find};
use crate::error::{DataError, excerpt};
use crate::time::{Civil, DAY_MS, days_from_date, format_timestamp};
use crate::types::{Field, SqlType};
use crate::value::Value;
use crate::{cast, decimal};

pub(super) fn read(datum: &Datum, shape: &Shape, ty: &SqlType) -> Result<Value, DataError> {
    match (datum, shape, ty) {
        (Datum::Null, ..) => Ok(Value::Null),
        (_, Shape::Recursive(message, _), SqlType::String) => Ok(Value::string(to_json(message, datum)?.to_string())),
        (_, Shape::Defaulted(inner) | Shape::Zeroed(inner) | Shape::Recursive(_, inner), _) => read(datum, inner, ty),
        (Datum::Branch(index, inner), Shape::Union(members), _) => {
            let Some(member) = members.iter().find(|member| member.index == Some(*index)) else {
                return Ok(Value::Null);
            };
            let SqlType::Struct(fields) = ty else { return read(inner, &member.shape, ty) };
            let Some(position) = find(fields.iter().map(|field| &*field.name), &member.name) else {
                return Ok(Value::structure(vec![Value::Null; fields.len()]));
            };
            let mut values = vec![Value::Null; fields.len()];
            values[position] = read(inner, &member.shape, &fields[position].ty)?;
            Ok(Value::structure(values))
        }
        (Datum::Branch(_, inner), ..) => read(inner, shape, ty),
        (_, Shape::RecursiveRecord(schema, id, levels), _) => match (schema.model(), ty) {
            (Model::Avro(schema), SqlType::String) => Ok(Value::string(schema.to_json(*id, datum)?.to_string())),
            _ => read(datum, levels, ty),
        },
        (_, Shape::Wrapper(inner), SqlType::Struct(_)) => {
            let member = Member { name: "value".into(), index: Some(0), shape: Shape::clone(inner) };
            read(datum, &Shape::Struct(vec![member]), ty)
        }
        (_, Shape::Wrapper(inner), _) => read(part(datum, "value"), inner, ty),
        (Datum::Array(items), Shape::Array(item), SqlType::Array(ty)) => {
            items.iter().map(|it| read(it, item, ty)).collect::<Result<_, _>>().map(Value::array)
        }
        (Datum::Map(entries), Shape::Map(entry), SqlType::Map(key, value)) => {
            read_map(entries.iter().map(|(key, value)| [key, value]), entry, [key, value])
        }
        (Datum::Array(entries), Shape::Entries(entry), SqlType::Map(key, value)) => {
            read_map(entries.iter().map(|it| [part(it, "key"), part(it, "value")]), entry, [key, value])
        }
        (Datum::Object(_), Shape::Struct(members), SqlType::Struct(fields)) => {
            let field = |field: &Field| match member_of(members, field) {
                Some(position) => read_member(datum, &members[position], field),
                None => Ok(Value::Null),
            };
            fields.iter().map(field).collect::<Result<_, _>>().map(Value::structure)
        }
        _ => adapt(scalar(datum, shape, ty)?, ty),
    }
}

pub(super) fn member_of(members: &[Member], field: &Field) -> Option<usize> {
    find(members.iter().map(|member| &*member.name), &field.name)
}

/// Returns the member for a field, which is usually at the same position.
pub(super) fn member_at<'a>(members: &'a [Member], position: usize, field: &Field) -> Option<&'a Member> {
    let in_order = members.get(position).filter(|member| *member.name == field.name);
    in_order.or_else(|| Some(&members[member_of(members, field)?]))
}

pub(super) fn read_member(object: &Datum, member: &Member, field: &Field) -> Result<Value, DataError> {
    let value = match (object, member.index) {
        (Datum::Object(values), Some(index)) => read(&values[index].1, &member.shape, &field.ty),
        _ => read(object, &member.shape, &field.ty),
    };
    let value = value.map_err(|error| error.within(&field.name))?;
    let is_empty_oneof = member.index.is_none() && value.items().iter().all(Value::is_null);
    Ok(if is_empty_oneof { Value::Null } else { value })
}

fn part<'a>(object: &'a Datum, name: &str) -> &'a Datum {
    object.get(name).unwrap_or(&Datum::Null)
}

fn read_map<'a>(
    entries: impl Iterator<Item = [&'a Datum; 2]>,
    shapes: &[Shape; 2],
    types: [&SqlType; 2],
) -> Result<Value, DataError> {
    let entry = |[key, value]: [&Datum; 2]| Ok((read(key, &shapes[0], types[0])?, read(value, &shapes[1], types[1])?));
    entries.map(entry).collect::<Result<_, _>>().map(Value::map)
}

/// Returns a value with the type that its schema gives it.
fn scalar(datum: &Datum, shape: &Shape, ty: &SqlType) -> Result<Value, DataError> {
    Ok(match (datum, shape) {
        (Datum::Bool(flag), _) => Value::Boolean(*flag),
        (Datum::Int(number), Shape::Fine(own, units)) if ty.is_temporal() => {
            cast::from_integer(number.div_euclid(*units), own)?
        }
        (Datum::Int(number), Shape::Plain(own)) if own.is_temporal() && ty.is_temporal() && own != ty => {
            cast::cast(&cast::from_integer(*number, own)?, own, ty)?
        }
        (Datum::Int(number), _) => Value::BigInt(*number),
        (Datum::UInt(number), _) => {
            i64::try_from(*number).map_or_else(|_| Value::decimal((*number).into()), Value::BigInt)
        }
        (Datum::Float(number), _) => Value::Double((*number).into()),
        (Datum::Double(number), _) => Value::Double(*number),
        (Datum::String(text), _) => Value::string(text),
        (Datum::Enum(symbol), _) => Value::string(symbol),
        (Datum::Bytes(bytes), Shape::Decimal(_, scale, _)) if *ty != SqlType::Bytes => {
            Value::decimal(decimal::from_bytes(bytes, (*scale).into())?)
        }
        (Datum::Bytes(bytes), _) => Value::bytes(&bytes[..]),
        (Datum::Object(_), Shape::Message(own)) => read_message(datum, own)?,
        _ => return Err(DataError::new(format!("expected {}, but found {}", ty.keyword(), excerpt(datum)))),
    })
}

fn read_message(message: &Datum, ty: &SqlType) -> Result<Value, DataError> {
    let number = |name: &str| part(message, name).as_integer::<i64>().unwrap_or(0);
    let seconds = match (ty, part(message, "value")) {
        (SqlType::Date, _) => return read_date(["year", "month", "day"].map(number)),
        (SqlType::Decimal(..), Datum::Bytes(bytes)) => {
            return decimal::from_bytes(bytes, number("scale")).map(Value::decimal);
        }
        (SqlType::Time, _) => (number("hours") * 60 + number("minutes")) * 60 + number("seconds"),
        _ => number("seconds"),
    };
    cast::from_integer(seconds.saturating_mul(1_000).saturating_add(number("nanos") / 1_000_000), ty)
}

/// Protobuf's dates have 0 for a part that is not known.
fn read_date(parts @ [year, month, day]: [i64; 3]) -> Result<Value, DataError> {
    if parts == [0; 3] {
        return Ok(Value::Null);
    }
    let days = days_from_date(year, month, day);
    let date = Civil::new(days.saturating_mul(DAY_MS));
    if [date.year, date.month, date.day] != parts {
        return Err(DataError::new(format!("year {year}, month {month} and day {day} are not a date")));
    }
    cast::date(days)
}

/// Converts to the type of the column, if that loses nothing but the precision of a DOUBLE.
fn adapt(value: Value, ty: &SqlType) -> Result<Value, DataError> {
    match (&value, ty) {
        (Value::Null, _)
        | (Value::Boolean(_), SqlType::Boolean)
        | (Value::Double(_), SqlType::Double)
        | (Value::String(_), SqlType::String)
        | (Value::Bytes(_), SqlType::Bytes)
        | (Value::Date(_), SqlType::Date)
        | (Value::Time(_), SqlType::Time)
        | (Value::Timestamp(_), SqlType::Timestamp) => Ok(value),
        (_, SqlType::String) => Ok(Value::string(cast::text(&value, ty))),
        (Value::BigInt(_) | Value::Decimal(_), SqlType::Decimal(precision, scale)) => {
            decimal::fit(&value.to_decimal(), *precision, *scale).map(Value::decimal)
        }
        (Value::Decimal(_), SqlType::Double) => cast::number(&value, ty),
        (Value::BigInt(_) | Value::Date(_) | Value::Time(_) | Value::Timestamp(_), _) if ty.is_number() => {
            cast::number(&value, ty)
        }
        (Value::BigInt(number), _) if ty.is_temporal() => cast::from_integer(*number, ty),
        (Value::String(text), _) if ty.is_temporal() => cast::parse_field(text, ty),
        _ => Err(cast::not_a(&cast::text(&value, ty), ty)),
    }
}

pub(super) fn write(value: &Value, ty: &SqlType, shape: &Shape) -> Result<Datum, DataError> {
    Ok(match (value, ty, shape) {
        (Value::Null, _, Shape::Zeroed(inner)) => match &**inner {
            Shape::Plain(SqlType::Boolean) => Datum::Bool(false),
            Shape::Plain(SqlType::String) => "".into(),
            Shape::Plain(SqlType::Bytes) => Datum::Bytes(Vec::new()),
            Shape::Plain(_) => Datum::Int(0),
            _ => Datum::Object(Vec::new()),
        },
        (Value::Null, ..) => Datum::Null,
        (_, _, Shape::Plain(SqlType::String)) if ty.is_temporal() => time_text(value, ty).as_str().into(),
        (_, _, Shape::Plain(own) | Shape::Fine(own, _)) if own.is_temporal() && ty.is_temporal() && own != ty => {
            let is_exact = |it: &Value| cast::is_supported(ty, own) && cast::cast(it, own, ty).as_ref() == Ok(value);
            let converted = cast::cast(value, ty, own).ok().filter(is_exact);
            write(&converted.ok_or_else(|| cast::not_a(&cast::text(value, ty), own))?, own, shape)?
        }
        (Value::String(text), _, Shape::Decimal(precision, scale, _)) => {
            let own = SqlType::Decimal(*precision, *scale);
            write(&Value::decimal(decimal::parse(text).ok_or_else(|| cast::not_a(text, &own))?), &own, shape)?
        }
        (Value::String(text), _, Shape::RecursiveRecord(..)) => Datum::from_json(text)?,
        (_, _, Shape::RecursiveRecord(.., levels)) => write(value, ty, levels)?,
        (Value::String(text), _, Shape::Recursive(message, _)) => from_json(message, &Datum::from_json(text)?, &mut 0)?,
        (_, _, Shape::Defaulted(inner) | Shape::Zeroed(inner) | Shape::Recursive(_, inner)) => write(value, ty, inner)?,
        (_, _, Shape::Wrapper(inner)) => Datum::Object(vec![("value".into(), write(value, ty, inner)?)]),
        (Value::Array(items), SqlType::Array(ty), Shape::Array(item)) => {
            Datum::Array(items.iter().map(|it| write(it, ty, item)).collect::<Result<_, _>>()?)
        }
        (Value::Map(entries), SqlType::Map(_, ty), Shape::Map(entry) | Shape::Entries(entry)) => {
            let pair = |(key, value): &(Value, Value)| Ok((write_key(key, &entry[0])?, write(value, ty, &entry[1])?));
            let pairs = entries.iter().map(pair).collect::<Result<Vec<_>, DataError>>()?;
            let object = |(key, value)| Datum::Object(vec![("key".into(), key), ("value".into(), value)]);
            if matches!(shape, Shape::Map(_)) {
                Datum::Map(pairs)
            } else {
                Datum::Array(pairs.into_iter().map(object).collect())
            }
        }
        (Value::Struct(values), SqlType::Struct(fields), Shape::Struct(members)) => {
            write_object(values, fields, members)?
        }
        (Value::Struct(values), SqlType::Struct(fields), Shape::Union(members)) => {
            let mut given = values.iter().zip(fields).filter(|(value, _)| !value.is_null());
            let Some((value, field)) = given.next() else { return Ok(Datum::Null) };
            if let Some((_, other)) = given.next() {
                return Err(DataError::new(format!("a union has one value, not {} and {}", field.name, other.name)));
            }
            let member = &members[member_of(members, field).ok_or_else(|| unknown(field))?];
            Datum::Branch(member.index.unwrap_or(0), Box::new(write(value, &field.ty, &member.shape)?))
        }
        (Value::Decimal(number), _, Shape::Decimal(precision, scale, size)) => {
            let bytes = decimal::to_bytes(&decimal::fit(number, *precision, *scale)?);
            let padding =
                vec![if number.is_negative() { 0xff } else { 0 }; size.unwrap_or(0).saturating_sub(bytes.len())];
            Datum::Bytes([padding, bytes].concat())
        }
        (_, _, Shape::Message(_)) => write_message(value, ty),
        (_, _, Shape::Fine(_, units)) if ty.is_temporal() => {
            Datum::Int(value.as_i64().checked_mul(*units).ok_or_else(|| DataError::new("the time is out of range"))?)
        }
        (Value::Boolean(flag), ..) => Datum::Bool(*flag),
        (Value::Double(_) | Value::Decimal(_), ..) => Datum::Double(value.as_f64()),
        (Value::String(text), ..) => text.as_str().into(),
        (Value::Bytes(bytes), ..) => Datum::Bytes(bytes.to_vec()),
        _ if ty.is_nested() => {
            return Err(DataError::new(format!("the schema does not have the type {}", excerpt(ty))));
        }
        _ => Datum::Int(value.as_i64()),
    })
}

/// Returns a date or time as RFC 3339 has it, for a schema in which it is a string.
pub(super) fn time_text(value: &Value, ty: &SqlType) -> String {
    match value {
        Value::Date(_) => cast::text(value, ty),
        Value::Time(millis) => format!("{}Z", &format_timestamp((*millis).into())["1970-01-01T".len()..]),
        _ => format!("{}Z", cast::text(value, ty)),
    }
}

/// SQL's keys are strings, and those of a schema may be numbers.
fn write_key(key: &Value, shape: &Shape) -> Result<Datum, DataError> {
    let ty = shape.sql_type(true)?;
    // A cast takes any other text for false.
    if ty == SqlType::Boolean && !["true", "false"].iter().any(|it| key.as_str().eq_ignore_ascii_case(it)) {
        return Err(cast::not_a(key.as_str(), &ty));
    }
    write(&cast::cast(key, &SqlType::String, &ty)?, &ty, shape)
}

fn unknown(field: &Field) -> DataError {
    DataError::new("the schema has no such field").within(&field.name)
}

pub(super) fn write_object(values: &[Value], fields: &[Field], members: &[Member]) -> Result<Datum, DataError> {
    let mut object = Vec::with_capacity(fields.len());
    for (position, (value, field)) in values.iter().zip(fields).enumerate() {
        let member = member_at(members, position, field).ok_or_else(|| unknown(field))?;
        match write(value, &field.ty, &member.shape).map_err(|error| error.within(&field.name))? {
            Datum::Object(alternatives) if member.index.is_none() => object.extend(alternatives),
            _ if member.index.is_none() => {}
            Datum::Null if matches!(member.shape, Shape::Defaulted(_)) => {}
            datum => object.push((member.name.clone(), datum)),
        }
    }
    Ok(Datum::Object(object))
}

fn write_message(value: &Value, ty: &SqlType) -> Datum {
    let object = |numbers: &[(&str, i64)]| {
        numbers.iter().map(|(name, it)| ((*name).into(), Datum::Int(*it))).collect::<Vec<_>>()
    };
    let number = value.as_i64();
    let nanos = ("nanos", number.rem_euclid(1_000) * 1_000_000);
    Datum::Object(match (value, ty) {
        (Value::Decimal(exact), SqlType::Decimal(precision, scale)) => {
            let mut fields = object(&[("precision", (*precision).into()), ("scale", (*scale).into())]);
            fields.push(("value".into(), Datum::Bytes(decimal::to_bytes(exact))));
            fields
        }
        (Value::Date(_), _) => {
            let date = Civil::new(number * DAY_MS);
            object(&[("year", date.year), ("month", date.month), ("day", date.day)])
        }
        (Value::Time(_), _) => {
            let [hours, minutes, seconds, _] = Civil::new(number).clock();
            object(&[("hours", hours), ("minutes", minutes), ("seconds", seconds), nanos])
        }
        _ => object(&[("seconds", number.div_euclid(1_000)), nanos]),
    })
}
