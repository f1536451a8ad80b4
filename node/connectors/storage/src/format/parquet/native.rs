//! Gives Debezium's zoned timestamps and variable-scale decimals the types that query engines have for them.
//!
//! Those types hold a value, but not its *form*: the offset and the digits of a timestamp, or the scale of a decimal.
//! The file's metadata has the forms, so that the source can restore each record as it was.

use std::sync::Arc;

use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, civil};
use serde::{Deserialize, Serialize};
use tidelog_spi::decimal::Decimal;
use tidelog_spi::{Kind, Schema, Value};

use super::columns::Scalar;

pub(crate) const VARIABLE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

/// The calendar repeats every 400 years, so any year can be moved into the range of `jiff`.
const CYCLE_YEARS: i64 = 400;
const CYCLE_MICROS: i64 = 146_097 * 86_400_000_000;
const EPOCH: DateTime = civil::date(1970, 1, 1).at(0, 0, 0, 0);
/// The microseconds of `infinity`, as in DuckDB. Their negation is `-infinity`.
const INFINITY: i64 = i64::MAX;
/// The form of a timestamp has the number of its fraction's digits below this bit, and its offset in seconds above.
const IS_ZULU: i32 = 16;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct DecimalType {
    /// The scale in Connect. Parquet has no negative scale, so such a number is stored with scale 0.
    pub(crate) scale: i32,
    pub(crate) precision: i32,
}

#[derive(Clone, Copy)]
pub(super) enum Native {
    Instant,
    Numeric(DecimalType),
}

impl Native {
    pub(super) fn of(schema: &Schema, numeric: DecimalType) -> Option<Self> {
        match (schema.name.as_deref()?, &schema.kind) {
            ("io.debezium.time.ZonedTimestamp", Kind::String) => Some(Self::Instant),
            (VARIABLE_DECIMAL, Kind::Struct(fields)) => {
                let kinds = fields.iter().map(|field| &field.schema.kind);
                kinds.eq(&[Kind::Int32, Kind::Bytes]).then_some(Self::Numeric(numeric))
            }
            _ => None,
        }
    }

    /// Returns the scalar and the form of a value.
    pub(super) fn store(self, value: &Value) -> Result<(Scalar, i32), String> {
        match (self, value) {
            (Self::Instant, Value::String(text)) => match parse_instant(&text.to_str()) {
                Some((micros, form)) => Ok((Scalar::Integer(micros), form)),
                None => Err(format!(
                    "{:?} does not fit a timestamp of microseconds: set tidelog.parquet.native.types=false",
                    text.to_str()
                )),
            },
            (Self::Numeric(DecimalType { scale, precision }), Value::Struct(_, fields))
                if let [Value::Int32(own_scale), Value::Bytes(bytes)] = &fields[..] =>
            {
                let number = Decimal::from_bytes(bytes, *own_scale)?;
                let unscaled = number.with_scale(scale).map(|rescaled| rescaled.to_bytes());
                match unscaled.and_then(|bytes| DecimalType { scale, precision }.store(&bytes).ok()) {
                    Some(bytes) => Ok((Scalar::Bytes(bytes), *own_scale)),
                    None => Err(format!(
                        "{number} does not fit DECIMAL({precision}, {scale}): change tidelog.parquet.numeric.scale or \
                         tidelog.parquet.numeric.precision"
                    )),
                }
            }
            _ => Err("the value does not match its schema".to_owned()),
        }
    }

    pub(super) fn restore(self, scalar: Scalar, form: i32, schema: &Arc<Schema>) -> Option<Value> {
        match (self, scalar) {
            (Self::Instant, Scalar::Integer(micros)) => Some(Value::String(format_instant(micros, form)?.into())),
            (Self::Numeric(DecimalType { scale, .. }), Scalar::Bytes(bytes)) => {
                let unscaled = Decimal::from_bytes(&bytes, scale).ok()?.with_scale(form)?.to_bytes();
                Some(Value::Struct(Arc::clone(schema), vec![Value::Int32(form), Value::Bytes(unscaled.into())]))
            }
            _ => None,
        }
    }
}

/// Returns the microseconds and the form of a time in ISO 8601, unless they would not be exact.
fn parse_instant(text: &str) -> Option<(i64, i32)> {
    match text {
        "infinity" => return Some((INFINITY, 0)),
        "-infinity" => return Some((-INFINITY, 0)),
        _ => {}
    }
    let (date, time) = text.split_once('T')?;
    let (date, day) = date.rsplit_once('-')?;
    let (year, month) = date.rsplit_once('-')?;
    let year = i64::from(year.parse::<i32>().ok()?);
    let date = Date::new(year.rem_euclid(CYCLE_YEARS) as i16, month.parse().ok()?, day.parse().ok()?).ok()?;
    let (clock, zone) = time.split_at(time.find(['Z', '+', '-'])?);
    let time: Time = clock.parse().ok()?;
    // `jiff` turns a leap second into the one before it.
    if time.subsec_nanosecond() % 1000 != 0 || clock.get(6..8) == Some("60") {
        return None;
    }
    let offset = match zone.split_at(1) {
        ("Z", "") => 0,
        (sign @ ("+" | "-"), length) => {
            let seconds = length.parse::<Time>().ok()?.duration_since(Time::MIN).as_secs() as i32;
            if sign == "-" { -seconds } else { seconds }
        }
        _ => return None,
    };
    let cycles = i128::from(year.div_euclid(CYCLE_YEARS)) * i128::from(CYCLE_MICROS);
    let micros = cycles + date.to_datetime(time).duration_since(EPOCH).as_micros() - i128::from(offset) * 1_000_000;
    let digits = clock.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i32);
    let form = offset * 2 * IS_ZULU + i32::from(zone == "Z") * IS_ZULU + digits;
    (micros.abs() < i128::from(INFINITY)).then_some((micros as i64, form))
}

fn format_instant(micros: i64, form: i32) -> Option<String> {
    if micros.unsigned_abs() == INFINITY.unsigned_abs() {
        return Some(if micros < 0 { "-infinity" } else { "infinity" }.to_owned());
    }
    let offset = form.div_euclid(2 * IS_ZULU);
    let within_cycle = micros.rem_euclid(CYCLE_MICROS) + i64::from(offset) * 1_000_000;
    let local = EPOCH.checked_add(SignedDuration::from_micros(within_cycle)).ok()?;
    let year = i64::from(local.year()) + micros.div_euclid(CYCLE_MICROS) * CYCLE_YEARS;
    let year = if (0..=9999).contains(&year) { format!("{year:04}") } else { format!("{year:+05}") };
    let digits = form.rem_euclid(IS_ZULU) as usize;
    let mut text = format!("{year}-{:02}-{:02}T{:.digits$}", local.month(), local.day(), local.time());
    if form & IS_ZULU != 0 {
        return Some(text + "Z");
    }
    let seconds = offset.abs();
    text += &format!("{}{:02}:{:02}", if offset < 0 { '-' } else { '+' }, seconds / 3600, seconds / 60 % 60);
    if seconds % 60 != 0 {
        text += &format!(":{:02}", seconds % 60);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zoned_timestamps_keep_their_instant_and_their_text() {
        for (text, expected) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1969-12-31T23:59:59.999999Z", -1),
            ("1970-01-01T05:30:00.120+05:30", 120_000),
            ("1969-12-31T23:00:00.000000000-00:59:59", -1_000_000),
            ("1970-01-01T00:00:00+00:00", 0),
            ("+10000-01-01T00:00:00Z", 253_402_300_800_000_000),
            ("-4713-11-24T00:00:00Z", -210_866_803_200_000_000),
            ("infinity", i64::MAX),
            ("-infinity", -i64::MAX),
        ] {
            let (micros, form) = parse_instant(text).unwrap();
            assert_eq!((micros, format_instant(micros, form).unwrap().as_str()), (expected, text));
        }
    }

    #[test]
    fn zoned_timestamps_that_would_change_are_refused() {
        let times = ["00:00:00.0000001Z", "23:59:60Z", "00:00:00", "00:00:00Zé", "00:00:00+"];
        let texts = times.map(|time| format!("1970-01-01T{time}"));
        for text in texts.iter().map(String::as_str).chain(["+294276-01-01T00:00:00Z", "2026-02-30T00:00:00Z", ""]) {
            assert_eq!(parse_instant(text), None, "{text}");
        }
    }
}
