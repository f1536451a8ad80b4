//! Recognizes converters whose records the sink can never write, so that `errors.tolerance=all` does not skip them all.
//!
//! A plugin does not know the converters that it inherits from the worker, so the records must show them.

use tidelog_sdk::{Json, SinkRecord, Value};

use super::settings::Settings;
use crate::format::{Format, Part};

/// Returns the problem, if the kind of the record's key or value contradicts the settings.
pub(super) fn mismatch(settings: &Settings, record: &SinkRecord) -> Option<String> {
    settings.parts.iter().find_map(|(part, format)| {
        let (value, schema) = match part {
            Part::Value => (&record.value, record.value_schema.as_deref()),
            Part::Key => (&record.key, record.key_schema.as_deref()),
            Part::Headers | Part::Timestamp => return None,
        };
        let problem = problem(settings, *part, format, value, schema)?;
        Some(problem.replace("PART", part.name()))
    })
}

fn problem(
    settings: &Settings,
    part: Part,
    format: &Format,
    value: &Value,
    schema: Option<&Json>,
) -> Option<&'static str> {
    let is_json = matches!(value, Value::Json(_) | Value::RawJson(_));
    // With this setting, the converter is right and the record is the exception.
    let expects_schemas = settings.parts_with_schemas.contains(&part);
    match format {
        Format::Raw { .. } if is_json => Some(
            "the format takes bytes or text, but the PARTs are JSON: set PART.converter to ByteArrayConverter or \
             StringConverter, or use JsonFormat",
        ),
        Format::Parquet { .. } if is_json && schema.is_none() && !expects_schemas => Some(
            "Parquet needs a schema, but the PARTs have none: set PART.converter.schemas.enable=true in the \
             connector's config, or use JsonFormat",
        ),
        _ if part == Part::Value && settings.needs_fields() && !is_json && schema.is_some() && !expects_schemas => {
            Some(
                "the partitioner or the timestamp needs a field, but the values are text or bytes: set \
             value.converter=JsonConverter",
            )
        }
        _ => None,
    }
}
