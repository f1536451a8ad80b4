//! Converts the value of a field for its column. A value that does not fit is an error: it is never cut or wrapped.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jiff::tz::TimeZone;
use tidelog_sdk::Json;
use tidelog_spi::decimal::Decimal;

use super::change::Field;
use super::geometry;
use super::json::{self, Item};
use super::schema::{Encoding, Schema, variable_decimal};
use super::settings::{DecimalStrings, Settings};
use super::units::INFINITE_TIMESTAMP;
use crate::database::{Cell, ColumnType, Dialect};
use crate::time::{self, DAY, MICROSECOND, Nanos, Parsed};

/// Debezium encodes infinite dates as numbers near the limits of 32 bits.
const INFINITE_DATE: u64 = 2_146_000_000;
/// Postgres's limits for the scale of a decimal and the dimensions of an array.
const SCALE_MAX: u32 = 16_383;
const DIMENSIONS_MAX: u8 = 6;
/// A floating-point number below this holds every digit of an integer.
const EXACT_FLOAT_MAX: f64 = (1u64 << 53) as f64;

type Converted<'a> = Result<Cell<'a>, String>;

pub(super) struct Converter<'s> {
    pub(super) settings: &'s Settings,
    pub(super) dialect: Dialect,
    /// Whether values without a schema have Debezium's encodings.
    pub(super) is_event: bool,
}

impl Converter<'_> {
    pub(super) fn field<'a>(&self, field: &Field<'a>, column: &ColumnType) -> Converted<'a> {
        if let Some(exact) = &field.exact
            && takes_exact_text(&field.item, column)
        {
            return Ok(Cell::Text(exact.clone()));
        }
        let converted = match self.is_listed_timestamp(field) {
            true => self.decode(&field.item, Encoding::Instant(self.settings.timestamp_unit), column),
            false => self.value(&field.item, field.schema, column),
        };
        let cell = converted.map_err(|reason| format!("field {:?}: {reason}", field.name))?;
        // An array that does not start at 1 has its bounds before the elements.
        match (column, field.exact.as_ref().and_then(|exact| exact.strip_prefix('[')?.split_once('='))) {
            (ColumnType::Array(_), Some((bounds, _))) => {
                Ok(text(format!("[{bounds}={}", cell.as_str().unwrap_or_default())))
            }
            _ => Ok(cell),
        }
    }

    pub(super) fn is_listed_timestamp(&self, field: &Field<'_>) -> bool {
        self.settings.timestamp_fields.iter().any(|name| *name == field.name)
            && field.schema.is_none_or(|schema| schema.encoding == Encoding::Plain)
    }

    fn value<'a>(&self, item: &Item<'a>, schema: Option<&Schema>, column: &ColumnType) -> Converted<'a> {
        let items = schema.and_then(|schema| schema.items.as_deref());
        match (item, column, items) {
            (Item::Object(object), ColumnType::Geometry, _) => {
                Ok(geometry::convert(object, self.dialect).unwrap_or(Cell::Text((*object).into())))
            }
            (Item::Array(array), ColumnType::Array(kind), _) => self.array(array, items, kind, 1).map(text),
            (Item::Array(array), _, Some(items)) if !matches!(items.encoding, Encoding::Plain | Encoding::Base64) => {
                let element = |item| Ok(Json::from(self.decode(item, items.encoding, &items.kind)?.as_str()));
                Ok(text(json::elements(array)?.iter().map(element).collect::<Result<Json, String>>()?.to_string()))
            }
            _ => match schema.map(|schema| schema.encoding) {
                None | Some(Encoding::Plain) => {
                    self.decode(item, self.encoding(item, schema.is_some(), column)?, column)
                }
                Some(encoding) => {
                    self.decode(item, encoding, column).or_else(|reason| distant(item, encoding).ok_or(reason))
                }
            },
        }
    }

    /// Derives the encoding of a value without a logical type from the type of its column.
    fn encoding(&self, item: &Item<'_>, has_schema: bool, column: &ColumnType) -> Result<Encoding, String> {
        let is_event = self.is_event && !has_schema;
        let unit = || self.settings.time_unit.of(&item.to_text(), column, is_event);
        Ok(match (item, column) {
            (_, ColumnType::Date) => Encoding::Days,
            (_, ColumnType::Time(_)) => Encoding::Time(unit()?),
            (Item::Number(_), ColumnType::Timestamp(_) | ColumnType::ZonedTimestamp) if is_event => {
                Encoding::Local(unit()?)
            }
            (_, ColumnType::Timestamp(_) | ColumnType::ZonedTimestamp) => Encoding::Instant(unit()?),
            (_, ColumnType::Interval) if is_event => Encoding::Time(MICROSECOND),
            (_, ColumnType::Bits(_)) if is_event => Encoding::Bits,
            (_, ColumnType::Point) => Encoding::Point,
            (_, ColumnType::Json) => Encoding::Plain,
            _ if has_schema => Encoding::Plain,
            (_, ColumnType::Bytes) => Encoding::Base64,
            (Item::Object(object), _) if variable_decimal(object).is_some() => Encoding::VariableDecimal,
            (Item::Text(string), ColumnType::Decimal(size)) => self.decimal_encoding(string, size.map(|it| it.1))?,
            _ => Encoding::Plain,
        })
    }

    fn decimal_encoding(&self, string: &str, scale: Option<i16>) -> Result<Encoding, String> {
        match (self.settings.decimal_strings, scale) {
            (DecimalStrings::Text, _) => Ok(Encoding::Plain),
            (DecimalStrings::Auto, _) if !self.is_event || base64(string).is_err() => Ok(Encoding::Plain),
            (DecimalStrings::Auto, _) => {
                let hint = "enable schemas, or set tidelog.decimal.strings";
                Err(format!("the decimal may be base64, whose scale is unknown without a schema: {hint}"))
            }
            (_, Some(scale)) => Ok(Encoding::Decimal(scale.into())),
            (_, None) => Err("a decimal in base64 needs a schema, or a column that declares its scale".to_owned()),
        }
    }

    fn decode<'a>(&self, item: &Item<'a>, encoding: Encoding, column: &ColumnType) -> Converted<'a> {
        let is_numeric = matches!(column, ColumnType::Integer(_) | ColumnType::Decimal(_) | ColumnType::Float64);
        match (encoding, item) {
            // Change capture sends the text of an unknown type as bytes.
            (Encoding::Base64, Item::Text(string)) if matches!(column, ColumnType::Other(_) | ColumnType::Array(_)) => {
                String::from_utf8(base64(string)?).map(text).map_err(|_| "the bytes are not UTF-8 text".to_owned())
            }
            (Encoding::Base64, Item::Text(string)) => Ok(Cell::Bytes(base64(string)?.into())),
            (Encoding::Decimal(scale), Item::Text(string)) => self.plain(&decimal(string, scale)?, column),
            (Encoding::VariableDecimal, Item::Object(object)) => {
                let (scale, unscaled) = variable_decimal(object).ok_or("the decimal needs a scale and a value")?;
                self.plain(&decimal(&unscaled, scale)?, column)
            }
            (Encoding::Bits, Item::Text(string)) => bits(base64(string)?, column),
            (Encoding::Point, Item::Object(object)) if *column != ColumnType::Json => {
                let members = json::members(object)?;
                let (x, y) = json::member(&members, "x").zip(json::member(&members, "y")).ok_or("x or y is missing")?;
                Ok(text(format!("({},{})", x.to_text(), y.to_text())))
            }
            _ if is_numeric => self.plain(item, column),
            (Encoding::Days, Item::Text(string)) if is_before_christ(string) => {
                let parsed = Parsed::new(string.trim_end_matches('Z'));
                Ok(parsed.map_or(Cell::Text(string.clone()), |parsed| text(time::format_date(parsed.local.date()))))
            }
            (Encoding::Days | Encoding::Time(_), Item::Text(string)) => {
                Ok(text(string.trim_end_matches('Z').trim_start_matches('+').into()))
            }
            (Encoding::Time(unit), Item::Number(digits)) => {
                Ok(text(time::format_time(unit * Nanos::from(integer(digits)?))))
            }
            (Encoding::Days, Item::Number(digits)) => {
                dated(digits, INFINITE_DATE, |days| Some(time::format_date(time::from_epoch(days * DAY)?.date())))
            }
            (Encoding::Instant(unit) | Encoding::Local(unit), Item::Number(digits)) => {
                dated(digits, INFINITE_TIMESTAMP, |count| self.timestamp(count * unit, encoding, column))
            }
            (Encoding::Instant(_) | Encoding::Local(_), Item::Text(string)) => {
                self.timestamp_text(string, encoding, column)
            }
            _ => self.plain(item, column),
        }
    }

    fn timestamp(&self, nanos: Nanos, encoding: Encoding, column: &ColumnType) -> Option<String> {
        let zone = &self.settings.database.zone;
        let time = match (matches!(encoding, Encoding::Local(_)), *column == ColumnType::ZonedTimestamp) {
            (true, true) => time::from_epoch(time::to_instant(time::from_epoch(nanos)?, zone)),
            (false, false) => time::to_local(nanos, zone),
            _ => time::from_epoch(nanos),
        };
        time.map(time::format_timestamp)
    }

    fn timestamp_text<'a>(&self, string: &Cow<'a, str>, encoding: Encoding, column: &ColumnType) -> Converted<'a> {
        let zone = &self.settings.database.zone;
        let is_unambiguous =
            self.dialect == Dialect::Postgres && *column == ColumnType::ZonedTimestamp && *zone == TimeZone::UTC;
        if *column == ColumnType::Text || (is_unambiguous && !is_before_christ(string) && !string.starts_with('+')) {
            return Ok(Cell::Text(string.clone()));
        }
        let converted = match (Parsed::new(string), encoding) {
            // The database may know the format, as with "infinity". It knows no sign before a year of five digits.
            (None, _) => return Ok(text(string.trim_start_matches('+').into())),
            (Some(parsed), Encoding::Local(_)) => self.timestamp(time::since_epoch(parsed.local), encoding, column),
            (Some(parsed), _) if *column == ColumnType::ZonedTimestamp => {
                self.timestamp(parsed.instant(zone), encoding, column)
            }
            (Some(parsed), _) => parsed.in_zone(zone).map(time::format_timestamp),
        };
        converted.map(text).ok_or_else(|| out_of_range(string))
    }

    /// Checks numbers here, because MySQL would round them and SQLite would store anything.
    fn plain<'a>(&self, item: &Item<'a>, column: &ColumnType) -> Converted<'a> {
        Ok(match (item, column) {
            (Item::Null, _) => Cell::Null,
            (Item::Text(string), ColumnType::Json) if !json::is_valid(string) => {
                text(Json::from(&**string).to_string())
            }
            (_, ColumnType::Money { has_decimal_comma: true }) if item.to_text().parse::<f64>().is_ok() => {
                text(item.to_text().replace('.', ","))
            }
            (_, ColumnType::Text | ColumnType::Json | ColumnType::Other(_)) => Cell::Text(item.to_text()),
            (Item::Text(string), ColumnType::Decimal(_) | ColumnType::Float32 | ColumnType::Float64)
                if matches!(&**string, "POSITIVE_INFINITY" | "NEGATIVE_INFINITY") =>
            {
                Cell::Text(if string.starts_with('P') { "Infinity" } else { "-Infinity" }.into())
            }
            (_, ColumnType::Bytes) => Cell::Bytes(item.to_text().into_owned().into_bytes().into()),
            (_, ColumnType::Hstore) if item.to_text().starts_with('{') => text(hstore(&item.to_text())?),
            (Item::Boolean(value), _) => Cell::boolean(*value),
            (Item::Number(digits), ColumnType::Integer(_)) if digits.parse::<i64>().is_ok() => {
                Cell::Number(digits.clone())
            }
            (_, ColumnType::Integer(_)) => Cell::number(integer(&item.to_text())?),
            // A large double may be only the nearest one to the integer that was meant.
            (Item::Number(digits), ColumnType::Decimal(Some((_, 0)))) if digits.contains(['.', 'e', 'E']) => {
                Cell::number(integer(digits)?)
            }
            (Item::Number(digits), _) => Cell::Number(digits.clone()),
            (_, ColumnType::Decimal(_) | ColumnType::Float64) if item.to_text().parse::<f64>().is_err() => {
                return Err(format!("{:.40} is not a number", item.to_text()));
            }
            _ => Cell::Text(item.to_text()),
        })
    }

    /// Returns the text form of an array of Postgres.
    fn array(&self, array: &str, items: Option<&Schema>, kind: &ColumnType, dimension: u8) -> Result<String, String> {
        let element = |item: &Item<'_>| match item {
            Item::Array(_) if dimension == DIMENSIONS_MAX => Err("the array has too many dimensions".to_owned()),
            Item::Array(inner) if *kind != ColumnType::Json => {
                self.array(inner, items.and_then(|items| items.items.as_deref()), kind, dimension + 1)
            }
            _ => Ok(match self.value(item, items, kind)? {
                Cell::Null => "NULL".to_owned(),
                Cell::Bytes(bytes) => quoted(&format!("\\x{}", hex::encode(bytes))),
                Cell::Number(string) | Cell::Text(string) => quoted(&string),
            }),
        };
        let delimiter = match kind {
            ColumnType::Other(delimiter) => *delimiter,
            ColumnType::Geometry => ':',
            _ => ',',
        };
        let elements = json::elements(array)?.iter().map(element).collect::<Result<Vec<_>, _>>()?;
        Ok(format!("{{{}}}", elements.join(delimiter.encode_utf8(&mut [0; 4]))))
    }
}

/// Returns whether a column reads the source's text of a value. One of another type needs the encoded value.
fn takes_exact_text(item: &Item<'_>, column: &ColumnType) -> bool {
    use ColumnType as T;
    match (item, column) {
        (Item::Array(_), T::Array(kind)) if matches!(**kind, T::Interval | T::ZonedTime | T::Bits(_)) => true,
        // Only decimals of a variable scale are objects.
        (Item::Array(array), T::Array(kind)) => matches!(**kind, T::Decimal(_)) && array.contains('{'),
        (Item::Array(_), _) => false,
        (_, T::Interval | T::ZonedTime | T::Bits(_) | T::Text) | (Item::Object(_), T::Decimal(_)) => true,
        _ => false,
    }
}

/// ISO 8601 has the year 0 and negative years where SQL has an era.
fn is_before_christ(date: &str) -> bool {
    date.starts_with('-') || date.starts_with("0000-")
}

/// Converts a date or one of Debezium's timestamps after the year 9999. Other numbers of that size have a wrong unit.
fn distant<'a>(item: &Item<'_>, encoding: Encoding) -> Option<Cell<'a>> {
    let count = Nanos::from(item.to_text().parse::<i64>().ok()?);
    match encoding {
        Encoding::Days => time::format_distant(count * DAY).map(|(date, _)| text(date)),
        Encoding::Local(unit) => time::format_distant(count * unit).map(|(date, time)| text(format!("{date} {time}"))),
        _ => None,
    }
}

fn text<'a>(string: String) -> Cell<'a> {
    Cell::Text(string.into())
}

fn quoted(string: &str) -> String {
    format!("\"{}\"", string.replace('\\', "\\\\").replace('"', "\\\""))
}

fn base64(string: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD.decode(string).map_err(|_| "the value is not base64".to_owned())
}

fn integer(digits: &str) -> Result<i64, String> {
    let exact = || Decimal::parse(digits).filter(|number| number.to_f64().abs() < EXACT_FLOAT_MAX)?.as_i64();
    digits.parse().ok().or_else(exact).ok_or_else(|| format!("{digits:.40} is not an integer of at most 64 bits"))
}

fn out_of_range(value: &str) -> String {
    format!("{value:.40} is not within the years -9999 to 9999")
}

fn dated<'a>(digits: &str, infinity: u64, format: impl FnOnce(Nanos) -> Option<String>) -> Converted<'a> {
    let count = integer(digits)?;
    if (infinity..=infinity.next_power_of_two()).contains(&count.unsigned_abs()) {
        return Ok(Cell::Text(if count < 0 { "-infinity" } else { "infinity" }.into()));
    }
    format(count.into()).map(text).ok_or_else(|| out_of_range(digits))
}

/// Returns the digits of a decimal, without an exponent.
fn decimal<'a>(unscaled: &str, scale: i32) -> Result<Item<'a>, String> {
    if scale.unsigned_abs() > SCALE_MAX {
        return Err(format!("the scale {scale} exceeds the limit of {SCALE_MAX}"));
    }
    let (mut digits, places) = (Decimal::from_bytes(&base64(unscaled)?, 0)?.to_string(), scale.unsigned_abs() as usize);
    if scale > 0 {
        let sign = usize::from(digits.starts_with('-'));
        digits.insert_str(sign, &"0".repeat((sign + places + 1).saturating_sub(digits.len())));
        digits.insert(digits.len() - places, '.');
    } else {
        digits += &"0".repeat(places);
    }
    Ok(Item::Text(digits.into()))
}

fn bits<'a>(bytes: Vec<u8>, column: &ColumnType) -> Converted<'a> {
    let digits: String = bytes.iter().rev().map(|byte| format!("{byte:08b}")).collect();
    let digits = digits.trim_start_matches('0');
    let padded = |length: usize| "0".repeat(length.saturating_sub(digits.len())) + digits;
    match column {
        ColumnType::Bytes => Ok(Cell::Bytes(bytes.into())),
        ColumnType::Integer(_) | ColumnType::Decimal(_) => {
            u64::from_str_radix(&padded(1), 2).map(Cell::number).map_err(|_| "there are more than 64 bits".to_owned())
        }
        ColumnType::Bits(Some(length)) => Ok(text(padded(*length))),
        _ => Ok(text(padded(1))),
    }
}

fn hstore(object: &str) -> Result<String, String> {
    let value = |item: &Item<'_>| if *item == Item::Null { "NULL".to_owned() } else { quoted(&item.to_text()) };
    let pairs = json::members(object)?.into_iter().map(|(key, item)| format!("{}=>{}", quoted(&key), value(&item)));
    Ok(pairs.collect::<Vec<_>>().join(","))
}
