//! Converts SQL's values to those that the Avro and Protobuf codecs encode. Fields match by name.

use bigdecimal::{Signed as _, ToPrimitive as _};
use tidelog_schemas::Value as Datum;
use tidelog_schemas::protobuf::from_json;
use tidelog_schemas::typed::{Base, Class, Member, Shape, Time, TimeKind, decimal_message};

use super::shape::{Inference, class_of, inferred, member_at, temporal_type, time_kind};
use crate::error::{DataError, excerpt};
use crate::time::format_full_time;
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
        (Value::String(text), _, Shape::TimeMessage(TimeKind::Date)) => {
            partial_date(text).ok_or_else(|| misfit(TimeKind::Date))?
        }
        (Value::Decimal(number), _, Shape::Plain(Base::Int | Base::Long | Base::UnsignedLong)) => {
            let integer = number.to_i64().map(Datum::Int).or_else(|| number.to_u64().map(Datum::UInt));
            match integer {
                Some(integer) if number.is_integer() => integer,
                _ => return Err(cast::not_a(&cast::text(value, ty), &SqlType::BigInt)),
            }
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
        _ if value.sub_millis() != 0 => return Err(cast::has_more_digits(&cast::text(value, ty), ty.in_millis())),
        _ => Datum::Int(value.as_millis()),
    })
}

/// Parses a `google.type.Date`, such as `2029-08-31`, `2029-08`, `2029` or `--08-31`.
fn partial_date(text: &str) -> Option<Datum> {
    let text = text.strip_prefix("--").map_or_else(|| text.to_owned(), |rest| format!("0-{rest}"));
    let mut parts = Vec::new();
    for (digits, (name, maximum)) in text.splitn(3, '-').zip([("year", 9_999), ("month", 12), ("day", 31)]) {
        let number: u16 = digits.parse().ok().filter(|number| *number <= maximum)?;
        parts.push((name.into(), Datum::Int(number.into())));
    }
    Some(Datum::Object(parts))
}

/// Fails if Protobuf would write a NULL as 0, false or something empty.
pub(super) fn check_nulls(values: &[Value], fields: &[Field], shape: &Shape) -> Result<(), DataError> {
    for (position, (value, field)) in values.iter().zip(fields).enumerate() {
        if (value.is_null() || field.ty.is_nested())
            && let Some(member) = member_at(shape.members(), position, field)
            && !(value.is_null() && member.null_flag.is_some())
        {
            check_null(value, &field.ty, &member.shape, member.is_never_null).map_err(|it| it.within(&field.name))?;
        }
    }
    Ok(())
}

fn check_null(value: &Value, ty: &SqlType, shape: &Shape, is_never_null: bool) -> Result<(), DataError> {
    match (value, ty, shape.view(class_of(ty))) {
        (Value::Null, ..) if is_never_null || matches!(ty, SqlType::Array(_) | SqlType::Map(..)) => {
            Err(DataError::new("the Protobuf schema has no NULL here"))
        }
        (Value::Struct(values), SqlType::Struct(fields), shape) => check_nulls(values, fields, shape),
        (Value::Array(items), SqlType::Array(ty), Shape::Array(item)) => {
            items.iter().try_for_each(|it| check_null(it, ty, item, true))
        }
        // An entry that is an ordinary message can leave out its value.
        (Value::Map(entries), SqlType::Map(_, ty), shape @ (Shape::Map(entry) | Shape::Entries(entry))) => {
            entries.iter().try_for_each(|(_, it)| check_null(it, ty, &entry[1], matches!(shape, Shape::Map(_))))
        }
        _ => Ok(()),
    }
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
    let kind = time_kind(ty).unwrap_or(kind);
    let unit = if ty.has_micros() { kind.micros() } else { kind.unit() };
    unit.time(value.as_i64())
}

/// Returns a date or time as RFC 3339 has it, for a schema in which it is a string.
pub(super) fn time_text(value: &Value, ty: &SqlType) -> String {
    match value {
        Value::Date(_) => cast::text(value, ty),
        Value::Time(millis) => format!("{}Z", format_full_time((*millis).into())),
        _ => format!("{}Z", cast::text(value, ty)),
    }
}

/// SQL's keys are strings, and those of a schema may be numbers.
fn write_key(key: &Value, shape: &Shape) -> Result<Datum, DataError> {
    let ty = inferred(shape, Inference { is_exact: true, ..Inference::default() })?;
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
        if let (Value::Null, Some((_, flag))) = (value, &member.null_flag) {
            object.push((flag.clone(), Datum::Bool(true)));
        }
        match write(value, &field.ty, &member.shape).map_err(|error| error.within(&field.name))? {
            Datum::Object(alternatives) if member.index.is_none() => object.extend(alternatives),
            _ if member.index.is_none() => {}
            Datum::Null if matches!(member.shape, Shape::Defaulted(_)) => {}
            datum => object.push((member.name.clone(), datum)),
        }
    }
    Ok(Datum::Object(object))
}
