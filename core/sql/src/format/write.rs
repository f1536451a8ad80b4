//! Converts SQL's values to those that the Avro and Protobuf codecs encode. Fields match by name.

use bigdecimal::Signed as _;
use tidelog_schemas::Value as Datum;
use tidelog_schemas::protobuf::from_json;
use tidelog_schemas::typed::{Base, Class, Member, Shape, Time, TimeKind, decimal_message};

use super::shape::{class_of, member_at, sql_type, temporal_type, time_kind};
use crate::error::{DataError, excerpt};
use crate::time::format_timestamp;
use crate::types::{Field, SqlType};
use crate::value::Value;
use crate::{cast, decimal};

pub(super) fn write(value: &Value, ty: &SqlType, shape: &Shape) -> Result<Datum, DataError> {
    if value.is_null() {
        return Ok(if let Shape::Zeroed(item) = shape { zero(item) } else { Datum::Null });
    }
    let shape = shape.view(class_of(ty));
    let misfit = |kind: TimeKind| cast::not_a(&cast::text(value, ty), &temporal_type(kind));
    Ok(match (value, ty, shape) {
        (_, _, Shape::Plain(Base::String)) if ty.is_temporal() => time_text(value, ty).as_str().into(),
        (_, _, Shape::Time(unit)) if ty.is_temporal() => {
            Datum::Int(time_of(value, ty, unit.kind).count(*unit, true).ok_or_else(|| misfit(unit.kind))?)
        }
        (_, _, Shape::TimeMessage(kind)) if matches!(class_of(ty), Class::Time | Class::Integer) => {
            time_of(value, ty, *kind).to_message(*kind).ok_or_else(|| misfit(*kind))?
        }
        (Value::Decimal(number), SqlType::Decimal(digits, _), Shape::DecimalMessage { precision, .. }) => {
            let precision = precision.is_some().then_some((*digits).into());
            decimal_message(decimal::to_bytes(number), number.fractional_digit_count(), precision)
        }
        (Value::String(text), _, Shape::Decimal(precision, scale, _)) => {
            let own = SqlType::Decimal(*precision, *scale);
            write(&Value::decimal(decimal::parse(text).ok_or_else(|| cast::not_a(text, &own))?), &own, shape)?
        }
        (Value::String(text), _, Shape::RecursiveRecord(..)) => Datum::from_json(text)?,
        (Value::String(text), _, Shape::Recursive(message)) => from_json(message, &Datum::from_json(text)?, &mut 0)?,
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
        (Value::Struct(values), SqlType::Struct(fields), Shape::Struct(_) | Shape::Union(_)) => {
            write_struct(values, fields, shape)?
        }
        (Value::Decimal(number), _, Shape::Decimal(precision, scale, size)) => {
            let bytes = decimal::to_bytes(&decimal::fit(number, *precision, *scale)?);
            let padding =
                vec![if number.is_negative() { 0xff } else { 0 }; size.unwrap_or(0).saturating_sub(bytes.len())];
            Datum::Bytes([padding, bytes].concat())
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

fn zero(shape: &Shape) -> Datum {
    match shape.view(Class::Other) {
        Shape::Plain(Base::Boolean) => Datum::Bool(false),
        Shape::Plain(Base::String) | Shape::Enum(_) => "".into(),
        Shape::Plain(Base::Bytes) => Datum::Bytes(Vec::new()),
        Shape::Plain(_) => Datum::Int(0),
        _ => Datum::Object(Vec::new()),
    }
}

/// An integer counts in the unit of `kind`.
fn time_of(value: &Value, ty: &SqlType, kind: TimeKind) -> Time {
    time_kind(ty).unwrap_or(kind).unit().time(value.as_i64())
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
    let ty = sql_type(shape, true)?;
    // A cast takes any other text for false.
    if ty == SqlType::Boolean && !["true", "false"].iter().any(|it| key.as_str().eq_ignore_ascii_case(it)) {
        return Err(cast::not_a(key.as_str(), &ty));
    }
    write(&cast::cast(key, &SqlType::String, &ty)?, &ty, shape)
}

fn unknown(field: &Field) -> DataError {
    DataError::new("the schema has no such field").within(&field.name)
}

/// Writes a record, or the only field that is not NULL as the branch of a union.
pub(super) fn write_struct(values: &[Value], fields: &[Field], shape: &Shape) -> Result<Datum, DataError> {
    let Shape::Union(members) = shape else { return write_object(values, fields, shape.members()) };
    // Columns can also be the fields of one record of the union.
    let has_all = |members: &[Member]| fields.iter().all(|field| member_at(members, 0, field).is_some());
    if !has_all(members)
        && let Some(record) =
            members.iter().find(|it| matches!(it.shape, Shape::Struct(_)) && has_all(it.shape.members()))
    {
        let object = write_object(values, fields, record.shape.members())?;
        return Ok(Datum::Branch(record.index.unwrap_or(0), Box::new(object)));
    }
    let mut given = values.iter().zip(fields).filter(|(value, _)| !value.is_null());
    let Some((value, field)) = given.next() else { return Ok(Datum::Null) };
    if let Some((_, other)) = given.next() {
        return Err(DataError::new(format!("a union has one value, not {} and {}", field.name, other.name)));
    }
    let member = member_at(members, 0, field).ok_or_else(|| unknown(field))?;
    Ok(Datum::Branch(member.index.unwrap_or(0), Box::new(write(value, &field.ty, &member.shape)?)))
}

fn write_object(values: &[Value], fields: &[Field], members: &[Member]) -> Result<Datum, DataError> {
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
