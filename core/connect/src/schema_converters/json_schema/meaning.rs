//! Refuses to use one JSON Schema for the values of another if that would change what they mean. Neither validation nor
//! the registry's rules notice this.

use tidelog_schemas::json_schema::{Form, JsonSchema, Part};
use tidelog_spi::decimal;
use tidelog_spi::mapping::{DATE, MappingError, TIME, TIMESTAMP};
use tidelog_spi::{Kind, Schema};

use crate::collections::VecMap;

/// Returns the unit of a date or time.
fn unit(schema: &Schema) -> Option<&str> {
    let name = schema.name.as_deref()?;
    let is_known = [DATE, TIME, TIMESTAMP].contains(&name) || name.starts_with("io.debezium.time.");
    if is_known { name.rsplit('.').next() } else { None }
}

/// Fails if `reader` gives a time of `writer` another unit, or its decimal in base64 another scale.
pub(in crate::schema_converters) fn check_meaning(
    reader: &Schema,
    writer: &Schema,
    has_numeric_decimals: bool,
) -> Result<(), MappingError> {
    match (&reader.kind, &writer.kind) {
        (Kind::Struct(readers), Kind::Struct(writers)) => {
            let by_name: VecMap<&str, &Schema> = readers.iter().map(|it| (&*it.name, &*it.schema)).collect();
            writers.iter().try_for_each(|field| {
                let Some(reader) = by_name.get(&&*field.name) else { return Ok(()) };
                check_meaning(reader, &field.schema, has_numeric_decimals).map_err(|error| error.within(&field.name))
            })
        }
        (Kind::Array(reader), Kind::Array(writer)) | (Kind::Map(_, reader), Kind::Map(_, writer)) => {
            check_meaning(reader, writer, has_numeric_decimals)
        }
        _ => match (unit(reader).zip(unit(writer)), decimal::scale(reader).zip(decimal::scale(writer))) {
            (Some((new, old)), _) if new != old => {
                Err(MappingError::new(format!("the selected schema would turn a {old} into a {new}")))
            }
            (_, Some((new, old))) if new != old && !has_numeric_decimals => Err(MappingError::new(format!(
                "the selected schema would change the decimal's scale from {old} to {new}: write it with decimal.format=NUMERIC"
            ))),
            _ => Ok(()),
        },
    }
}

/// Returns whether a schema has a decimal that is a string.
pub(in crate::schema_converters) fn has_base64_decimals(model: &JsonSchema) -> bool {
    let is_decimal = |part: &Part| part.keywords.get("title").and_then(|it| it.as_str()) == Some(decimal::DECIMAL);
    model.layout(false).parts.iter().any(|part| matches!(part.form, Form::Scalar("string")) && is_decimal(part))
}
