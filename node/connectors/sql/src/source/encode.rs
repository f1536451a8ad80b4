//! Gives the rows of a result a Connect schema, and writes them as JSON that conforms to it.

use std::io::Write as _;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tidelog_sdk::{Json, json};
use tidelog_spi::decimal::Decimal;

use super::cursor::SQLITE_SECONDS_MAX;
use super::representation::Granularity;
use super::settings::Settings;
use crate::database::{Cell, Column, ColumnType};
use crate::time::{self, DAY, MILLISECOND, Nanos, Parsed, SECOND};

pub(super) struct Encoder<'a> {
    settings: &'a Settings,
    pub(super) columns: Vec<Column>,
    pub(super) schema: Arc<Json>,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(settings: &'a Settings, name: Option<&str>, mut columns: Vec<Column>) -> Result<Self, String> {
        let mut fields: Vec<Json> = Vec::new();
        for column in &mut columns {
            if fields.iter().any(|field| field["field"] == column.name) {
                return Err(format!("two columns are named {:?}: rename one with AS", column.name));
            }
            column.kind = settings.numeric_mapping.apply(&column.kind);
            let mut field = field_schema(&column.kind, settings.granularity);
            (field["field"], field["optional"]) = (json!(column.name), json!(!column.is_not_null));
            fields.push(field);
        }
        let mut schema = json!({"type": "struct", "optional": false, "fields": fields});
        if let Some(name) = name {
            schema["name"] = json!(name);
        }
        Ok(Self { settings, columns, schema: Arc::new(schema) })
    }

    pub(super) fn row(&self, cells: &[Cell<'_>]) -> Result<Vec<u8>, String> {
        let mut out = Vec::with_capacity(cells.iter().map(|cell| cell.as_bytes().len() + 24).sum());
        out.push(b'{');
        for (column, cell) in self.columns.iter().zip(cells) {
            if out.len() > 1 {
                out.push(b',');
            }
            write_string(&mut out, &column.name);
            out.push(b':');
            self.value(&mut out, column, cell).ok_or_else(|| {
                let value: String = String::from_utf8_lossy(cell.as_bytes()).chars().take(40).collect();
                format!("the value {value:?} of the column {:?} does not fit the type of its field", column.name)
            })?;
        }
        out.push(b'}');
        Ok(out)
    }

    /// Writes a row that cannot be converted, with each value as a string.
    pub(super) fn raw_row(&self, cells: &[Cell<'_>]) -> Vec<u8> {
        let value = |cell: &Cell<'_>| match cell {
            Cell::Bytes(bytes) => json!(BASE64_STANDARD.encode(bytes)),
            _ => json!(cell.as_str()),
        };
        let members = self.columns.iter().zip(cells).map(|(column, cell)| (&column.name, value(cell)));
        members.collect::<Json>().to_string().into_bytes()
    }

    fn value(&self, out: &mut Vec<u8>, column: &Column, cell: &Cell<'_>) -> Option<()> {
        let text = match (cell, &column.kind) {
            (Cell::Null, _) => return (!column.is_not_null).then(|| out.extend(b"null")),
            (_, ColumnType::Bytes) => return write_string(out, &BASE64_STANDARD.encode(cell.as_bytes())),
            _ => cell.as_str()?,
        };
        let written = match column.kind {
            ColumnType::Boolean => write!(out, "{}", text.parse().or(text.parse().map(|it: i64| it != 0)).ok()?),
            ColumnType::Integer(bits) => {
                write!(out, "{}", text.parse::<i64>().ok().filter(|it| matches!(it >> (bits - 1), 0 | -1))?)
            }
            ColumnType::Float32 | ColumnType::Float64 => match text.parse::<f64>().ok()? {
                number if number.is_finite() => write!(out, "{number:?}"),
                number => write!(out, "\"{}\"", number.to_string().replace("inf", "Infinity")),
            },
            ColumnType::Decimal(Some((_, scale))) => {
                // SQLite stores decimals as doubles, of which 15 digits are significant.
                let is_double = matches!(cell, Cell::Number(_)) && text.contains('.');
                let digits = if is_double { &format!("{:.14e}", text.parse::<f64>().ok()?) } else { text };
                write!(
                    out,
                    "\"{}\"",
                    BASE64_STANDARD.encode(Decimal::parse(digits)?.with_scale(scale.into())?.to_bytes())
                )
            }
            ColumnType::Date => {
                let nanos = epoch_number(cell).or_else(|| Some(time::since_epoch(Parsed::new(text)?.local)))?;
                write!(out, "{}", nanos.div_euclid(DAY))
            }
            ColumnType::Time(_) => write!(out, "{}", time::parse_time(text)? / MILLISECOND),
            ColumnType::Timestamp(_) | ColumnType::ZonedTimestamp => return self.timestamp(out, &column.kind, cell),
            _ => return write_string(out, text),
        };
        written.ok()
    }

    fn timestamp(&self, out: &mut Vec<u8>, kind: &ColumnType, cell: &Cell<'_>) -> Option<()> {
        let (zone, utc) = (&self.settings.database.zone, &jiff::tz::TimeZone::UTC);
        let column_zone = if *kind == ColumnType::ZonedTimestamp { utc } else { zone };
        let instant = epoch_number(cell).or_else(|| Some(Parsed::new(cell.as_str()?)?.instant(column_zone)))?;
        let written = match self.settings.granularity {
            Granularity::Logical => write!(out, "{}", instant.div_euclid(MILLISECOND)),
            Granularity::Number(unit) => write!(out, "{}", i64::try_from(instant.div_euclid(unit)).ok()?),
            Granularity::Digits(unit) => write!(out, "\"{}\"", instant.div_euclid(unit)),
            Granularity::Iso(digits) => write!(out, "\"{:.digits$}\"", time::to_local(instant, zone)?),
        };
        written.ok()
    }
}

/// Reads a time that SQLite stores as an integer.
fn epoch_number(cell: &Cell<'_>) -> Option<Nanos> {
    let Cell::Number(digits) = cell else { return None };
    let count = Nanos::from(digits.parse::<i64>().ok()?);
    let nanos = count * if count.abs() > SQLITE_SECONDS_MAX.into() { MILLISECOND } else { SECOND };
    time::from_epoch(nanos).map(|_| nanos)
}

fn write_string(out: &mut Vec<u8>, text: &str) -> Option<()> {
    serde_json::to_writer(out, text).ok()
}

fn field_schema(kind: &ColumnType, granularity: Granularity) -> Json {
    let logical =
        |kind: &str, name| json!({"type": kind, "name": format!("org.apache.kafka.connect.data.{name}"), "version": 1});
    match (kind, granularity) {
        (ColumnType::Boolean, _) => json!({"type": "boolean"}),
        (ColumnType::Integer(bits), _) => json!({"type": format!("int{bits}")}),
        (ColumnType::Float32, _) => json!({"type": "float"}),
        (ColumnType::Float64, _) => json!({"type": "double"}),
        (ColumnType::Bytes, _) => json!({"type": "bytes"}),
        (ColumnType::Decimal(Some((precision, scale))), _) => {
            let mut schema = logical("bytes", "Decimal");
            schema["parameters"] =
                json!({"scale": scale.to_string(), "connect.decimal.precision": precision.to_string()});
            schema
        }
        (ColumnType::Date, _) => logical("int32", "Date"),
        (ColumnType::Time(_), _) => logical("int32", "Time"),
        (ColumnType::Timestamp(_) | ColumnType::ZonedTimestamp, Granularity::Logical) => logical("int64", "Timestamp"),
        (ColumnType::Timestamp(_) | ColumnType::ZonedTimestamp, Granularity::Number(_)) => json!({"type": "int64"}),
        _ => json!({"type": "string"}),
    }
}
