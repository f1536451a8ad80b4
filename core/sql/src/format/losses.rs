//! Finds what a declaration loses of the values that its schema allows.

use tidelog_schemas::client::{Part, Query};
use tidelog_schemas::typed::{Base, Reading, Shape, TimeKind, resolve};
use tidelog_schemas::wire::SchemaId;

use super::read::adapt;
use super::registry::{CodecError, Registry, by_id, optional};
use super::schema::shape_of;
use super::shape::{sql_type, time_kind, wanted};
use super::spec::{Format, FormatKind};
use crate::error::{DataError, excerpt};
use crate::types::{Field, SqlType};
use crate::value::Value;

/// The most warnings for a key or a value.
const WARNINGS_MAX: usize = 20;

/// Returns a warning for each column that cannot hold every value of its field in the current schema. A query fails for
/// such a value, but cuts a time unless the format is exact. Nearly every record has such a time, so that is an error for
/// the columns of an exact format after the `existing` ones.
pub(crate) fn losses(
    format: &Format,
    fields: &[Field],
    existing: usize,
    topic: &str,
    part: Part,
    registry: &mut dyn Registry,
) -> Result<Vec<String>, CodecError> {
    let subject = part.subject(topic);
    if !format.kind.uses_registry() || fields.is_empty() || format.envelope.is_some() {
        return Ok(Vec::new());
    }
    let query = format.schema_id.map_or_else(|| Query::latest(&subject), |id| by_id(SchemaId::Id(id)));
    let Some(registered) = optional(registry, &query)? else { return Ok(Vec::new()) };
    let is_json = format.kind == FormatKind::JsonSchema;
    let mut losses = Losses { is_json, part, existing, is_new: existing == 0, warnings: Vec::new(), cut: None };
    match shape_of(&registered.schema, format, None) {
        Ok(shape) => {
            let ty = format.whole_type(fields);
            let name = if format.is_unwrapped { &fields[0].name } else { "" };
            losses.check(&resolve(&shape, &wanted(&ty), &[&shape]).0, &ty, name);
        }
        Err(error) => losses.warnings.push(format!("The columns do not fit the subject {subject}: {error}.")),
    }
    if let (Some(cut), true) = (losses.cut, format.is_exact) {
        return Err(DataError::new(cut).into());
    }
    losses.warnings.truncate(WARNINGS_MAX);
    Ok(losses.warnings.iter().map(|warning| tidelog_text::escape(warning).into_owned()).collect())
}

struct Losses {
    /// Whether the values are JSON, whose strings and numbers are converted more freely.
    is_json: bool,
    part: Part,
    /// The number of columns that an earlier statement has declared.
    existing: usize,
    /// Whether the column that is being checked is not one of those.
    is_new: bool,
    warnings: Vec<String>,
    /// The first cut time of a new column.
    cut: Option<String>,
}

enum Loss {
    /// The schema has parts of a time that the column drops.
    Cut(String),
    Other(String),
}

impl Losses {
    fn subject(&self, path: &str) -> String {
        if path.is_empty() { format!("The {}", self.part.name()) } else { format!("The column {}", excerpt(path)) }
    }

    fn warn(&mut self, path: &str, loss: &str) {
        self.warnings.push(format!("{} {loss}.", self.subject(path)));
    }

    fn check_value(&mut self, shape: &Shape, ty: &SqlType, path: &str) {
        let Some(loss) = self.loss(shape, ty) else { return };
        if let (Loss::Cut(text), true, None) = (&loss, self.is_new, &self.cut) {
            self.cut = Some(format!("{} {text}", self.subject(path)));
        }
        let (Loss::Cut(text) | Loss::Other(text)) = loss;
        self.warn(path, &text);
    }

    fn check(&mut self, reading: &Reading, ty: &SqlType, path: &str) {
        match (reading, ty) {
            (Reading::Value(shape), _) => self.check_value(shape, ty, path),
            (Reading::Converted(_, inner), _) => self.check(inner, ty, path),
            (Reading::Array(item), SqlType::Array(ty)) => self.check(item, ty, path),
            (Reading::Map(entry), SqlType::Map(_, ty)) => self.check(&entry[1], ty, path),
            (Reading::Struct(parts), SqlType::Struct(fields)) => {
                for (index, part) in parts.iter().enumerate() {
                    let field = &fields[part.slot];
                    if path.is_empty() {
                        self.is_new = part.slot >= self.existing;
                    }
                    let path = if path.is_empty() { field.name.clone() } else { format!("{path}->{}", field.name) };
                    if parts[..index].iter().any(|earlier| fields[earlier.slot].name == field.name) {
                        self.warn(&path, "stands for several fields, and reads one. Declare them with quoted names");
                    }
                    self.check(&part.reading, &field.ty, &path);
                }
            }
            (Reading::Union(branches), _) => {
                for (_, name, reading) in branches {
                    if matches!(reading, Reading::Unmatched) || matches!(reading, Reading::Struct(it) if it.is_empty())
                    {
                        self.warn(path, &format!("has no field for the type {} of its union", excerpt(name)));
                    }
                    self.check(reading, ty, path);
                }
            }
            _ => {}
        }
    }

    fn loss(&self, shape: &Shape, ty: &SqlType) -> Option<Loss> {
        let own = sql_type(shape, false).unwrap_or(SqlType::Struct(Vec::new()));
        let keys = if self.part == Part::Key { ", so different keys can become one" } else { "" };
        let cut = |remedy: &str| format!("is cut to milliseconds{keys}. To keep all digits, declare it as {remedy}");
        let skips = |what: &str, remedy: &dyn std::fmt::Display| {
            let remedy = excerpt(remedy);
            Some(Loss::Other(format!("cannot hold {what}, so queries fail for such records. Declare it as {remedy}")))
        };
        let fits = |own: &SqlType| own.digits().zip(ty.digits()).is_none_or(|(own, to)| own.0 <= to.0 && own.1 <= to.1);
        match (shape, time_kind(ty)) {
            (Shape::Time(_) | Shape::TimeMessage(_), Some(TimeKind::Date | TimeKind::Time))
                if own == SqlType::Timestamp =>
            {
                let remedy = "To keep all of it, declare it as TIMESTAMP(6)";
                Some(Loss::Cut(format!("has only a part of its timestamp{keys}. {remedy}")))
            }
            (Shape::Time(unit), _) if ty.has_micros() && unit.per_milli() > 1_000 => skips("nanoseconds", &"BIGINT"),
            (Shape::Time(_) | Shape::TimeMessage(_) | Shape::Plain(Base::String), _) if ty.has_micros() => None,
            (Shape::TimeMessage(_), _) if *ty == SqlType::String => None,
            (Shape::Time(unit), Some(kind)) if *unit == kind.micros() => {
                Some(Loss::Cut(cut(&ty.in_micros().to_string())))
            }
            (Shape::Time(unit), Some(kind)) if unit.kind == kind && unit.is_fine() => Some(Loss::Cut(cut("BIGINT"))),
            (Shape::Plain(Base::String), Some(TimeKind::Time | TimeKind::Timestamp)) if self.part == Part::Key => {
                Some(Loss::Other(cut("STRING")))
            }
            (Shape::TimeMessage(TimeKind::Time | TimeKind::Timestamp), _) => {
                Some(Loss::Cut(cut(&format!("{} or STRING", own.in_micros()))))
            }
            (Shape::Plain(Base::UnsignedLong), _) if !fits(&SqlType::Decimal(20, 0)) => {
                skips("every unsigned 64-bit integer", &SqlType::Decimal(20, 0))
            }
            (Shape::DecimalMessage { scale: None, .. }, _) => ty.digits().map(|(_, scale)| {
                Loss::Other(format!(
                    "has {scale} decimal places, and the schema allows more. Queries fail for records that have more"
                ))
            }),
            (Shape::Plain(Base::Double), _) if self.is_json && matches!(ty, SqlType::Int | SqlType::BigInt) => {
                skips("fractions", &"DOUBLE or DECIMAL")
            }
            // A JSON Schema has no type for a small integer.
            _ if self.is_json && own == SqlType::BigInt => None,
            _ if !fits(&own) || !self.is_convertible(&own, ty) => skips(&format!("every {}", own.keyword()), &own),
            _ => None,
        }
    }

    fn is_convertible(&self, own: &SqlType, ty: &SqlType) -> bool {
        let sample = match own {
            // A STRING also stands for JSON of several types, and may hold a time or a number.
            SqlType::String => return self.is_json || *ty == SqlType::String || ty.is_temporal(),
            _ if self.is_json => return *ty == SqlType::String || own.is_nested() == ty.is_nested(),
            SqlType::Boolean => Value::Boolean(true),
            SqlType::Int | SqlType::BigInt => Value::BigInt(0),
            SqlType::Double => Value::Double(0.5),
            SqlType::Decimal(..) => Value::decimal(0.into()),
            SqlType::Bytes => Value::bytes(&b""[..]),
            _ if own.is_temporal() => return crate::cast::is_supported(own, ty) || ty.is_number(),
            _ => return false,
        };
        adapt(sample, ty).is_ok() || matches!(own, SqlType::Decimal(..)) && *ty == SqlType::Bytes
    }
}
