//! Derives columns from a schema, and a schema from columns.

use std::num::NonZeroU32;
use std::sync::Arc;

use tidelog_schemas::avro::Kind;
use tidelog_schemas::client::{Part, Query, Registered};
use tidelog_schemas::typed::{Class, Reading, Shape, TimeKind, find, resolve};
use tidelog_schemas::wire::SchemaId;
use tidelog_schemas::{Model, Schema, SchemaType};

use super::change::AFTER;
use super::registry::{CodecError, Lookup, Registry, by_id, optional};
use super::renames::replaces_field;
use super::shape::{Inference, inferred, member_at, wanted};
use super::spec::{Format, FormatKind};
use super::{avro, json_schema, protobuf};
use crate::error::{DataError, excerpt};
use crate::types::{Field, SqlType};

/// How many versions of a subject are searched for the former names of a field.
const VERSIONS_MAX: usize = 100;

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
        Model::Avro(schema) => Shape::of_avro(schema),
        Model::Json(schema) => Shape::of_json(schema, true),
        Model::Protobuf(schema) => {
            let missing = |name| DataError::new(format!("the schema has no message {}", excerpt(name)));
            let message = match (indexes, &format.full_name) {
                (None, Some(name)) => schema.message_named(name).ok_or_else(|| missing(name))?,
                _ => schema.message_at(indexes.unwrap_or(&[0]))?,
            };
            Shape::of_message(message.descriptor())
        }
    })
}

/// Returns the shape of the schema that was the latest when the columns were declared, if it still exists.
pub(super) fn declared_shape(format: &Format, registry: &mut dyn Registry) -> Result<Option<Shape>, CodecError> {
    let Some(id) = format.schema_id.or(format.reader_id) else { return Ok(None) };
    Ok(optional(registry, &by_id(SchemaId::Id(id)))?.and_then(|found| shape_of(&found.schema, format, None).ok()))
}

/// Returns how many units of a column are a millisecond, if its schema names a shorter unit. `path` has the positions of
/// the fields inside the column.
pub(crate) fn units_per_milli(
    format: &Format,
    column: &Field,
    path: &[usize],
    registry: &mut dyn Registry,
) -> Result<Option<NonZeroU32>, CodecError> {
    let Some(whole) = declared_shape(format, registry)? else { return Ok(None) };
    let mut fields = vec![column];
    for index in path {
        fields.extend(fields.last().copied().and_then(|field| field.ty.fields().get(*index)));
    }
    let after = Field::new(AFTER, SqlType::Null);
    if format.envelope.is_some() {
        fields.insert(0, &after);
    }
    let mut shape = &whole;
    for field in &fields[usize::from(format.is_unwrapped)..] {
        let Some(member) = member_at(shape.view(Class::Struct).members(), 0, field) else { return Ok(None) };
        shape = &member.shape;
    }
    if let Shape::Wrapper(inner) = shape.view(Class::Time) {
        shape = inner;
    }
    Ok(match shape.view(Class::Time) {
        Shape::Time(unit) if unit.kind == TimeKind::Timestamp && unit.is_fine() => NonZeroU32::new(unit.per_milli()),
        _ => None,
    })
}

/// Returns how to read a writer's values as `ty`. If the reader's schema does not explain a mismatch, the other versions
/// of the subject may. `indexes` are those of the writer's Protobuf message.
pub(super) fn reading_of(
    (written, indexes): (&Registered, &[usize]),
    ty: &SqlType,
    format: &Format,
    subject: Option<&str>,
    registry: &mut dyn Registry,
) -> Result<Reading, CodecError> {
    let writer = &shape_of(&written.schema, format, Some(indexes))?;
    let full_name = match written.schema.model() {
        Model::Protobuf(schema) => Some(schema.message_at(indexes)?.descriptor().full_name().to_owned()),
        _ => None,
    };
    let format = &Format { full_name, ..format.clone() };
    let shape = |found: Option<Arc<Registered>>| shape_of(&found?.schema, format, None).ok();
    let reader = declared_shape(format, registry)?;
    let wanted = wanted(ty);
    // If a later change event gives a field the name of a dropped one, the reader's schema would hide its aliases.
    if let (Some(reader), Some(declared), SchemaId::Id(id)) =
        (&reader, format.schema_id.or(format.reader_id), written.id)
        && id > declared
        && replaces_field(writer, reader)
    {
        return Ok(resolve(writer, &wanted, &[writer]).0);
    }
    let with =
        |others: &[Shape]| resolve(writer, &wanted, &Vec::from_iter(reader.iter().chain([writer]).chain(others)));
    let (reading, has_mismatch) = with(&[]);
    let (Some(subject), true) = (subject, has_mismatch) else { return Ok(reading) };
    let Some(latest) = optional(registry, &Query::latest(subject))? else { return Ok(reading) };
    let mut number = latest.version.unwrap_or(0);
    let mut get = |version| optional(registry, &Query::Referenced { subject: subject.to_owned(), version });
    let mut versions = vec![latest];
    for version in (1..number).rev().take(VERSIONS_MAX) {
        versions.extend(get(version)?);
    }
    // The latest version in the cache may be older than the writer's.
    while versions.len() <= VERSIONS_MAX && versions.iter().all(|it| it.id != written.id) {
        number = number.saturating_add(1);
        let Some(next) = get(number)? else { break };
        versions.insert(0, next);
    }
    Ok(with(&Vec::from_iter(versions.into_iter().filter_map(|it| shape(Some(it))))).0)
}

/// Returns the type of a whole key or value.
pub(crate) fn infer_type(schema: &Schema, format: &Format, keeps_case: bool) -> Result<SqlType, DataError> {
    let shape = match (schema.model(), format.kind) {
        (Model::Json(schema), FormatKind::JsonSchema) => Shape::of_json(schema, false),
        _ => shape_of(schema, format, None)?,
    };
    // Connect's converter and SQL give their messages such names, and write only whole dates.
    let has_partial_dates = format.is_exact && !schema.text().contains("message ConnectDefault");
    inferred(&shape, Inference { keeps_case, is_exact: format.is_exact, has_partial_dates })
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
    let (Some(schema_type), [_, ..]) = (schema_type(format.kind), fields) else { return Ok(None) };
    let ty = format.whole_type(fields);
    let is_optional = format.is_unwrapped && format.nullable == super::Nullable::Optional;
    let text = match schema_type {
        SchemaType::Avro => avro::generate(&ty, format.full_name.as_deref(), is_optional),
        SchemaType::Json => json_schema::generate(&ty, is_optional),
        _ => protobuf::generate(fields, format)?,
    };
    let schema = Schema::parse(schema_type, &text, &[]);
    schema.map(Some).map_err(|error| DataError::new(format!("the columns do not fit {schema_type}: {error}")))
}

/// Returns the latest schema of a subject, if the format could write all fields with it.
pub(crate) fn latest_with(
    format: &Format,
    fields: &[Field],
    subject: &str,
    registry: &mut dyn Registry,
) -> Result<Option<Arc<Registered>>, CodecError> {
    if !format.kind.uses_registry() || format.schema_id.is_some() || fields.is_empty() {
        return Ok(None);
    }
    let whole = format.whole_type(fields);
    let fits = |schema: &Schema| {
        let Ok(ty) = infer_type(schema, format, true) else { return false };
        let is_union = || matches!(shape_of(schema, format, None), Ok(Shape::Union(_)));
        has_fields(&ty, &whole)
            || is_union() && ty.fields().iter().any(|record| record.ty.is_nested() && has_fields(&record.ty, &whole))
    };
    match registry.get(&Query::latest(subject)) {
        Lookup::Pending => Err(CodecError::Pending),
        Lookup::Found(latest) if fits(&latest.schema) => Ok(Some(latest)),
        _ => Ok(None),
    }
}

/// Returns whether the type of a schema has all fields of `ty`, in any spelling.
fn has_fields(schema: &SqlType, ty: &SqlType) -> bool {
    match (schema, ty) {
        (SqlType::Array(schema), SqlType::Array(ty)) | (SqlType::Map(_, schema), SqlType::Map(_, ty)) => {
            has_fields(schema, ty)
        }
        (SqlType::Struct(members), SqlType::Struct(fields)) => fields.iter().all(|field| {
            let position = find(members.iter().map(|member| &*member.name), &field.name);
            position.is_some_and(|position| has_fields(&members[position].ty, &field.ty))
        }),
        _ => true,
    }
}

/// Returns whether a query that inserts `fields` must write with this schema: it is not one that a statement has
/// generated, and needs no other field.
pub(crate) fn is_adoptable(schema: &Schema, format: &Format, fields: &[Field]) -> bool {
    if let (Model::Avro(avro), false) = (schema.model(), format.is_unwrapped)
        && let Kind::Record(record) = &avro.get(avro.root()).kind
        && record
            .fields
            .iter()
            .any(|it| it.default.is_none() && find(fields.iter().map(|it| &*it.name), &it.name).is_none())
    {
        return false;
    }
    let own = infer(schema, format, Part::Value).and_then(|columns| generate(format, &columns));
    !matches!(own, Ok(Some(own)) if own.normalized() == schema.normalized())
}
