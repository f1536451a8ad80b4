//! Conversions between types, and the text of each value.

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine as _};
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive as _, Zero as _};

use crate::decimal;
use crate::error::{DataError, excerpt, list};
use crate::time::{self, DAY_MS};
use crate::types::{Field, SqlType};
use crate::value::Value;

/// Returns whether CAST converts between two types.
pub(crate) fn is_supported(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{Array, Bytes, Date, Map, Null, String, Struct, Time, Timestamp};
    match (from.in_millis(), to.in_millis()) {
        (Null, _) | (Timestamp, Date | Time) | (Date, Timestamp) => true,
        (Array(from), Array(to)) => is_supported(from, to),
        (Map(from_key, from), Map(to_key, to)) => is_supported(from_key, to_key) && is_supported(from, to),
        (Struct(from), Struct(to)) => {
            to.iter().all(|to| position(from, &to.name).is_none_or(|index| is_supported(&from[index].ty, &to.ty)))
        }
        (_, String) => *from != Bytes,
        (String, _) => !to.is_nested(),
        (from, to) => from == to || from.is_number() && to.is_number(),
    }
}

pub(crate) fn position(fields: &[Field], name: &str) -> Option<usize> {
    fields.iter().position(|field| field.name == name)
}

/// Converts a value between types for which [`is_supported`] holds.
pub(crate) fn cast(value: &Value, from: &SqlType, to: &SqlType) -> Result<Value, DataError> {
    Ok(match (value, from, to) {
        (Value::Null, ..) | (Value::String(_), _, SqlType::String) => value.clone(),
        (_, _, SqlType::String) => Value::string(text(value, from)),
        (Value::String(text), ..) => parse(text.trim(), to)?,
        (_, SqlType::Array(from), SqlType::Array(to)) => {
            Value::array(value.items().iter().map(|item| cast(item, from, to)).collect::<Result<_, _>>()?)
        }
        (_, SqlType::Map(from_key, from), SqlType::Map(to_key, to)) => {
            let entry = |(key, value): &(Value, Value)| Ok((cast(key, from_key, to_key)?, cast(value, from, to)?));
            Value::map(value.entries().iter().map(entry).collect::<Result<_, DataError>>()?)
        }
        (Value::Struct(values), SqlType::Struct(from), SqlType::Struct(to)) => {
            let field = |to: &Field| match position(from, &to.name) {
                Some(index) => cast(&values[index], &from[index].ty, &to.ty),
                None => Ok(Value::Null),
            };
            Value::structure(to.iter().map(field).collect::<Result<_, _>>()?)
        }
        _ if from.has_micros() || to.has_micros() => {
            let millis = cast(&from_integer(value.as_millis(), from.in_millis())?, from.in_millis(), to.in_millis())?;
            with_micros(millis, value.sub_millis(), to)?
        }
        (Value::Timestamp(millis), _, SqlType::Date) => date(millis.div_euclid(DAY_MS))?,
        (Value::Timestamp(millis), _, SqlType::Time) => Value::Time(millis.rem_euclid(DAY_MS) as i32),
        (Value::Date(days), _, SqlType::Timestamp) => Value::Timestamp(i64::from(*days) * DAY_MS),
        _ if to.is_number() => number(value, to)?,
        _ => value.clone(),
    })
}

/// Converts between numbers. A conversion to an integer drops the fraction.
pub(crate) fn number(value: &Value, to: &SqlType) -> Result<Value, DataError> {
    let overflow = || DataError::new(format!("{} is out of range for {to}", excerpt(text(value, to))));
    let integer = match (value, to) {
        (_, SqlType::Double) => return Ok(Value::Double(value.as_f64())),
        (_, SqlType::Decimal(precision, scale)) => {
            let exact = match value {
                Value::Double(number) => decimal::from_f64(*number).ok_or_else(overflow)?,
                _ => value.to_decimal(),
            };
            return decimal::round_to(&exact, *precision, *scale).map(Value::decimal);
        }
        (Value::Double(number), _) => number.to_i64().ok_or_else(overflow)?,
        (Value::Decimal(number), _) => number.with_scale(0).to_i64().ok_or_else(overflow)?,
        _ => value.as_i64(),
    };
    if *to == SqlType::Int {
        integer.try_into().map(Value::Int).map_err(|_| overflow())
    } else {
        Ok(Value::BigInt(integer))
    }
}

pub(crate) fn date(days: i64) -> Result<Value, DataError> {
    days.try_into().map(Value::Date).map_err(|_| DataError::new(format!("day {days} is out of range for DATE")))
}

/// Adds microseconds to a TIME or TIMESTAMP, if `to` has them.
pub(crate) fn with_micros(value: Value, sub_millis: i64, to: &SqlType) -> Result<Value, DataError> {
    let micros = value.as_i64().checked_mul(1_000).and_then(|micros| micros.checked_add(sub_millis));
    match (to, micros) {
        (SqlType::MicroTime, Some(micros)) => Ok(Value::MicroTime(micros)),
        (SqlType::MicroTimestamp, Some(micros)) => Ok(Value::MicroTimestamp(micros)),
        _ if to.has_micros() => Err(DataError::new(format!("{} is out of range for {to}", text(&value, to)))),
        _ => Ok(value),
    }
}

/// Converts the number that a record holds for an integer, date or time. A time counts milliseconds in any type.
pub(crate) fn from_integer(number: i64, to: &SqlType) -> Result<Value, DataError> {
    match to {
        SqlType::Date => date(number),
        SqlType::Time if (0..DAY_MS).contains(&number) => Ok(Value::Time(number as i32)),
        SqlType::Time => Err(DataError::new(format!("{number} milliseconds are not a time of day"))),
        SqlType::Timestamp => Ok(Value::Timestamp(number)),
        SqlType::MicroTime | SqlType::MicroTimestamp => with_micros(from_integer(number, to.in_millis())?, 0, to),
        _ => self::number(&Value::BigInt(number), to),
    }
}

/// Accepts any prefix of `true`, `yes`, `false` or `no`.
pub(crate) fn parse_boolean(text: &str) -> Option<bool> {
    let starts =
        |word: &str| !text.is_empty() && word.get(..text.len()).is_some_and(|it| it.eq_ignore_ascii_case(text));
    if starts("true") || starts("yes") { Some(true) } else { (starts("false") || starts("no")).then_some(false) }
}

pub(crate) fn parse_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD_NO_PAD.decode(text.replace(['\r', '\n'], "").trim_end_matches('=')).ok()
}

pub(crate) fn not_a(text: &str, ty: &SqlType) -> DataError {
    DataError::new(format!("'{}' is not a valid {}", excerpt(text), excerpt(ty)))
}

fn parse(text: &str, to: &SqlType) -> Result<Value, DataError> {
    let value = match to {
        SqlType::Boolean => Some(Value::Boolean(parse_boolean(text) == Some(true))),
        SqlType::Int => text.parse().ok().map(Value::Int),
        SqlType::BigInt => text.parse().ok().map(Value::BigInt),
        SqlType::Double => text.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Double),
        SqlType::Decimal(..) => decimal::parse(text).map(|it| number(&Value::decimal(it), to)).transpose()?,
        SqlType::Bytes => parse_base64(text).map(Value::bytes),
        SqlType::Date => time::parse_date(text).map(Value::Date),
        SqlType::Time => time::parse_time(text).map(Value::Time),
        SqlType::Timestamp => time::parse_timestamp(text).map(Value::Timestamp),
        SqlType::MicroTime | SqlType::MicroTimestamp => {
            return with_micros(parse(text, to.in_millis())?, time::sub_millis(text).0, to);
        }
        _ => None,
    };
    value.ok_or_else(|| not_a(text, to))
}

/// Parses a field of a record. Unlike CAST, it never rounds, and also accepts a number for a date or time.
pub(crate) fn parse_field(text: &str, to: &SqlType) -> Result<Value, DataError> {
    if *to == SqlType::String {
        return Ok(Value::string(text));
    }
    let text = text.trim();
    match to {
        SqlType::Boolean if matches!(text, "0" | "1") => Ok(Value::Boolean(text == "1")),
        SqlType::Boolean => parse_boolean(text).map(Value::Boolean).ok_or_else(|| not_a(text, to)),
        SqlType::Double => text.parse().map(Value::Double).map_err(|_| not_a(text, to)),
        SqlType::Decimal(precision, scale) => {
            decimal::fit(&decimal::parse(text).ok_or_else(|| not_a(text, to))?, *precision, *scale).map(Value::decimal)
        }
        // As a number of days, it would be after the year 29000.
        SqlType::Date if text.len() == "20240503".len() && time::parse_date(text).is_some() => parse(text, to),
        _ if to.is_temporal() && text.parse::<f64>().is_ok() => parse_number(text, to, true),
        _ if to.has_micros() && !time::sub_millis(text).1 => Err(has_more_digits(text, to)),
        _ => parse(text, to),
    }
}

/// Returns a mismatch if `to` has milliseconds, and the text or the number of a valid time has a fraction of one.
pub(crate) fn require_millis(text: &str, to: &SqlType) -> Result<(), DataError> {
    if !to.cuts_micros() || !text.contains(['.', ',', 'e', 'E']) {
        return Ok(());
    }
    let is_whole = match decimal::parse(text.trim()) {
        Some(number) => number.is_integer(),
        None => time::sub_millis(text) == (0, true),
    };
    if is_whole { Ok(()) } else { Err(has_more_digits(text, to).into_mismatch()) }
}

pub(crate) fn has_more_digits(text: &str, to: &SqlType) -> DataError {
    DataError::new(format!("{} has more digits than {} holds", excerpt(text), to.with_article()))
}

/// Converts the text of a number to an integer, date or time. A TIME or TIMESTAMP cuts it to milliseconds. Unless it
/// `is_exact`, an integer or DATE drops the fraction, as in ksqlDB.
pub(crate) fn parse_number(text: &str, to: &SqlType, is_exact: bool) -> Result<Value, DataError> {
    if let Ok(integer) = text.parse() {
        return from_integer(integer, to);
    }
    let exact = decimal::parse(text).ok_or_else(|| not_a(text, to))?;
    let whole = decimal::round(&exact, 0, if is_exact { RoundingMode::Floor } else { RoundingMode::Down });
    let rest = exact - &whole;
    let micros = &rest * BigDecimal::from(1_000);
    let fits = match to {
        SqlType::Time | SqlType::Timestamp => true,
        _ if to.has_micros() => micros.is_integer(),
        _ => !is_exact || rest.is_zero(),
    };
    if !fits {
        return Err(has_more_digits(text, to));
    }
    let millis = from_integer(number(&Value::decimal(whole), &SqlType::BigInt)?.as_i64(), to.in_millis())?;
    with_micros(millis, micros.to_i64().unwrap_or(0), to)
}

/// Like [`parse_field`], for a string. Digits that are a date or time in the basic form of ISO 8601 are that. If it
/// `is_exact`, it refuses a date without a day, and other digits that could be a part of that form as well as a number.
pub(crate) fn parse_quoted(text: &str, to: &SqlType, is_exact: bool) -> Result<Value, DataError> {
    if !to.is_temporal() {
        return parse_field(text, to);
    }
    let digits = text.trim();
    let has_only_digits = digits.bytes().all(|byte| byte.is_ascii_digit());
    let iso = match (to.in_millis(), digits.len()) {
        _ if !has_only_digits => None,
        // As a number of days, it would be after the year 2243.
        (SqlType::Date, 6..) => return parse(digits, to),
        (SqlType::Time, 6) => parse(&format!("{}:{}:{}", &digits[..2], &digits[2..4], &digits[4..]), to).ok(),
        (SqlType::Timestamp, 8) => parse(digits, to).ok(),
        (SqlType::Timestamp, 14) => parse(&format!("{}T{}", &digits[..8], &digits[8..]), to).ok(),
        _ => None,
    };
    let is_ambiguous = match (to.in_millis(), digits.len()) {
        (SqlType::Date, 4) | (SqlType::Time, 2 | 4 | 6) | (SqlType::Timestamp, 4 | 6 | 8 | 10 | 12 | 14) => {
            has_only_digits
        }
        (SqlType::Date | SqlType::Timestamp, 7) => digits.as_bytes()[4] == b'-',
        _ => false,
    };
    match iso {
        Some(value) => Ok(value),
        None if is_exact && is_ambiguous => Err(not_a(digits, to)),
        None => parse_field(text, to),
    }
}

/// Appends a double as Java's `Double.toString` formats it.
pub(crate) fn write_double(number: f64, out: &mut Vec<u8>) {
    if (1e-3..1e7).contains(&number.abs()) {
        // In this range, serde_json's faster algorithm gives the same text.
        serde_json::to_writer(out, &number).expect("writing to a Vec cannot fail");
    } else {
        tidelog_spi::Value::Float64(number).write_text(out);
    }
}

/// Returns the number with which a record holds a date or time. Microseconds are a fraction of its milliseconds.
pub(crate) fn time_number(value: &Value) -> String {
    match value.sub_millis() {
        0 => value.as_millis().to_string(),
        _ => BigDecimal::new(value.as_i64().into(), 3).to_plain_string(),
    }
}

/// Returns the result of a cast to STRING. `ty` only supplies the names of fields.
pub(crate) fn text(value: &Value, ty: &SqlType) -> String {
    match (value, ty) {
        (Value::Boolean(flag), _) => flag.to_string(),
        (Value::Int(_) | Value::BigInt(_), _) => value.as_i64().to_string(),
        (Value::Double(number), _) => {
            let mut out = Vec::new();
            write_double(*number, &mut out);
            String::from_utf8_lossy(&out).into_owned()
        }
        (Value::Decimal(number), _) => number.to_plain_string(),
        (Value::String(text), _) => text.to_string(),
        (Value::Bytes(bytes), _) => BASE64_STANDARD.encode(&**bytes),
        (Value::Date(days), _) => time::format_date(*days),
        (Value::Time(millis), _) => time::format_time(*millis),
        (Value::Timestamp(millis), _) => time::format_timestamp(*millis),
        (Value::MicroTime(_), _) => format!("{}{:03}", time::format_full_time(value.as_millis()), value.sub_millis()),
        (Value::MicroTimestamp(_), _) => {
            format!("{}{:03}", time::format_timestamp(value.as_millis()), value.sub_millis())
        }
        (Value::Array(items), SqlType::Array(ty)) => {
            format!("[{}]", list(items.iter().map(|item| text(item, ty))))
        }
        (Value::Map(entries), SqlType::Map(key_type, ty)) => {
            let entries = entries.iter().map(|(key, value)| format!("{}={}", text(key, key_type), text(value, ty)));
            format!("{{{}}}", list(entries))
        }
        (Value::Struct(values), SqlType::Struct(fields)) => {
            let present = values.iter().zip(fields).filter(|(value, _)| !value.is_null());
            let fields = present.map(|(value, field)| format!("{}={}", field.name, text(value, &field.ty)));
            format!("Struct{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        _ => "null".to_owned(),
    }
}
