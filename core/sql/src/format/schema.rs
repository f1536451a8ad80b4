//! Derives columns from a schema, and a schema from columns.

use tidelog_schemas::client::Part;
use tidelog_schemas::{Model, Schema, SchemaType};

use super::shape::{Budget, Shape};
use super::spec::{Format, FormatKind};
use super::{avro, json_schema, protobuf};
use crate::error::{DataError, excerpt};
use crate::types::{Field, SqlType};

fn schema_type(kind: FormatKind) -> Option<SchemaType> {
    match kind {
        FormatKind::Avro => Some(SchemaType::Avro),
        FormatKind::JsonSchema => Some(SchemaType::Json),
        FormatKind::Protobuf | FormatKind::ProtobufWithoutRegistry => Some(SchemaType::Protobuf),
        _ => None,
    }
}

/// Returns the shape of a schema. For Protobuf, it is that of the message at `indexes`, or else of the format's
/// message.
pub(super) fn shape_of(schema: &Schema, format: &Format, indexes: Option<&[usize]>) -> Result<Shape, DataError> {
    if schema_type(format.kind) != Some(schema.schema_type()) {
        return Err(DataError::new(format!(
            "the schema has the type {}, but the format is {}",
            schema.schema_type(),
            format.kind.name()
        )));
    }
    Ok(match schema.model() {
        Model::Avro(schema) => avro::shape(schema, schema.root(), &mut Budget::default()),
        Model::Json(schema) => json_schema::shape(schema),
        Model::Protobuf(schema) => {
            let missing = |name| DataError::new(format!("the schema has no message {}", excerpt(name)));
            let message = match (indexes, &format.full_name) {
                (None, Some(name)) => schema.message_named(name).ok_or_else(|| missing(name))?,
                _ => schema.message_at(indexes.unwrap_or(&[0]))?,
            };
            protobuf::shape(message.descriptor(), &mut Budget::default())
        }
    })
}

/// Returns the type of a whole key or value.
pub(crate) fn infer_type(schema: &Schema, format: &Format, keeps_case: bool) -> Result<SqlType, DataError> {
    shape_of(schema, format, None)?.sql_type(keeps_case)
}

/// Returns the columns for a schema. Their names are in upper case, unless the format names the schema's id.
pub(crate) fn infer(schema: &Schema, format: &Format, part: Part) -> Result<Vec<Field>, DataError> {
    match infer_type(schema, format, format.schema_id.is_some())? {
        ty if format.is_unwrapped => Ok(vec![Field::new(if part == Part::Key { "ROWKEY" } else { "ROWVAL" }, ty)]),
        SqlType::Struct(fields) => Ok(fields),
        ty => {
            Err(DataError::new(format!("the schema is a single {}, which needs WRAP_SINGLE_VALUE=false", ty.keyword())))
        }
    }
}

/// Returns the schema for columns, if the format has schemas.
pub(crate) fn generate(format: &Format, fields: &[Field]) -> Result<Option<Schema>, DataError> {
    let (Some(schema_type), [first, ..]) = (schema_type(format.kind), fields) else { return Ok(None) };
    let ty = if format.is_unwrapped { first.ty.clone() } else { SqlType::Struct(fields.to_vec()) };
    let text = match schema_type {
        SchemaType::Avro => avro::generate(&ty, format.full_name.as_deref()),
        SchemaType::Json => json_schema::generate(&ty),
        _ => protobuf::generate(fields, format.full_name.as_deref(), format.nullable)?,
    };
    let schema = Schema::parse(schema_type, &text, &[]);
    schema.map(Some).map_err(|error| DataError::new(format!("the columns do not fit {schema_type}: {error}")))
}
