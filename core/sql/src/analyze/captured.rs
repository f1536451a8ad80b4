//! Finds the columns of a stream or table on a topic with change events: `ENVELOPE='DEBEZIUM'`.

use std::sync::Arc;

use tidelog_schemas::SchemaType;
use tidelog_schemas::client::{Query, Registered};
use tidelog_schemas::wire::SchemaId;

use super::environment::Environment;
use super::properties::Properties;
use crate::error::{DataError, Result, SqlError, excerpt};
use crate::format::{self, Envelope, EventSchema, Format, FormatKind, Lookup, Part, Registry};
use crate::source::{Column, Role, Source};
use crate::types::{Field, SqlType};

pub(super) const ENVELOPE: &str = "ENVELOPE";

/// Returns whether the statement has the property.
pub(super) fn has_envelope(properties: &Properties<'_>) -> Result<bool> {
    let Some(name) = properties.get(ENVELOPE) else { return Ok(false) };
    if !name.eq_ignore_ascii_case("DEBEZIUM") {
        return Err(properties.error(ENVELOPE, format!("Unknown envelope '{}'", excerpt(name)), "Use 'DEBEZIUM'."));
    }
    match ["WINDOW_TYPE", "WRAP_SINGLE_VALUE"].into_iter().find(|other| properties.get(other).is_some()) {
        Some(other) => Err(properties.error(other, format!("{other} does not apply to change events"), "Remove it.")),
        None => Ok(true),
    }
}

fn find_schema(query: &Query, registry: &mut dyn Registry) -> Result<Option<Arc<Registered>>> {
    match registry.get(query) {
        Lookup::Found(found) => Ok(Some(found)),
        Lookup::Refused(_) => Ok(None),
        Lookup::Pending => Err(SqlError::needs_schema()),
    }
}

/// Returns the formats of the key and the value. One that is not given is that of the subject's latest schema.
pub(super) fn formats(topic: &str, properties: &Properties<'_>, env: &mut Environment<'_>) -> Result<[Format; 2]> {
    let mut format = |part: Part| {
        let mut kind = FormatKind::Json;
        if properties.format_kind(part)?.is_none()
            && let Some(latest) = find_schema(&Query::latest(part.subject(topic)), env.registry)?
        {
            kind = match latest.schema.schema_type() {
                SchemaType::Avro => FormatKind::Avro,
                SchemaType::Json => FormatKind::JsonSchema,
                _ => FormatKind::Protobuf,
            };
        }
        properties.format(part, Some(&Format::new(kind)))
    };
    let key = format(Part::Key)?;
    let value = Format { envelope: Some(Envelope::default()), ..format(Part::Value)? };
    if !value.kind.uses_registry() && value.kind != FormatKind::Json {
        let message = format!("Change events cannot have the format {}", value.kind.name());
        return Err(properties.error(ENVELOPE, message, "Use AVRO, PROTOBUF, JSON_SR or JSON."));
    }
    Ok([key, value])
}

/// Returns the current schema of a part, and notes it in its format.
fn schema_of(source: &mut Source, part: Part, registry: &mut dyn Registry) -> Result<Option<EventSchema>> {
    let format = if part == Part::Key { &mut source.key_format } else { &mut source.value_format };
    if format.kind == FormatKind::Json {
        let Some(bytes) = registry.latest_record(&source.topic, part) else { return Ok(None) };
        if let Some(envelope) = &mut format.envelope {
            envelope.set_latest(&bytes);
        }
        return Ok(EventSchema::embedded(&bytes));
    }
    if !format.kind.uses_registry() {
        return Ok(None);
    }
    let latest = Query::latest(part.subject(&source.topic));
    let query = format.schema_id.map_or(latest, |id| format::by_id(SchemaId::Id(id)));
    let Some(found) = find_schema(&query, registry)? else { return Ok(None) };
    if let SchemaId::Id(id) = found.id {
        format.reader_id = Some(id);
    }
    EventSchema::registered(&found.schema, format).map(Some).map_err(|error| unfit(&source.topic, part, &error))
}

fn unfit(topic: &str, part: Part, error: &DataError) -> SqlError {
    SqlError::new(format!("Cannot use the schema of the {}s of {topic}: {error}", part.name()))
        .hint("Check KAFKA_TOPIC and the format. A topic whose events are flattened needs no ENVELOPE.")
}

fn no_schema(topic: &str, registry: &mut dyn Registry) -> SqlError {
    if registry.latest_record(topic, Part::Value).is_some() {
        return SqlError::new(format!("The topic {topic} has no change event with a schema"))
            .hint("Declare the columns.");
    }
    SqlError::new(format!("The topic {topic} does not exist, or has no change event yet")).hint(
        "Check KAFKA_TOPIC, and wait until the connector has written the first row. Or declare the columns, with \
        PARTITIONS to create the topic.",
    )
}

fn columns(fields: Vec<Field>, role: Role) -> impl Iterator<Item = Column> {
    fields.into_iter().map(move |field| Column { field, role: role.clone() })
}

/// Adds the key columns and the value columns, unless they are declared.
pub(super) fn complete(source: &mut Source, env: &mut Environment<'_>) -> Result<()> {
    let catalog = env.catalog;
    let old = catalog.sources().get(&source.name).map(|old| &old.source);
    let old = old.filter(|old| old.is_captured() && old.topic == source.topic);
    let key = schema_of(source, Part::Key, env.registry)?;
    let value = schema_of(source, Part::Value, env.registry)?;
    let has_values = !source.positions(Part::Value).is_empty();
    if let (Some(value), true) = (&value, source.value_format.is_exact) {
        refuse_cut_times(source, old.map_or(&[], |old| &old.columns), &value.row_columns().unwrap_or_default())?;
    }
    if source.positions(Part::Key).is_empty() && (source.is_table() || !has_values) {
        let fields = match (old, &key) {
            (Some(old), _) => old.fields(Part::Key),
            (None, Some(key)) => key.key_columns().map_err(|error| unfit(&source.topic, Part::Key, &error))?,
            (None, None) => Vec::new(),
        };
        source.columns.retain(|column| fields.iter().all(|key| key.name != column.field.name));
        source.columns.splice(0..0, columns(fields, Role::Key));
    }
    source.key_format.is_unwrapped = source.positions(Part::Key).len() == 1
        && key.map_or(old.is_some_and(|old| old.key_format.is_unwrapped), |key| !key.has_fields());
    source.key_format.unwraps_string = source.key_format.is_unwrapped && source.key_format.kind == FormatKind::Json;
    let row = value.as_ref().map(EventSchema::row_columns).transpose();
    let row = row.map_err(|error| unfit(&source.topic, Part::Value, &error))?;
    if !has_values {
        // A repeated statement keeps its columns. The queries find those that were added since.
        source.columns.extend(columns(old.map_or(Vec::new(), |old| old.fields(Part::Value)), Role::Value));
        if row.is_none() && source.columns.is_empty() {
            return Err(no_schema(&source.topic, env.registry));
        }
        if let (Some(value), false) = (&value, old.is_some_and(Source::infers_columns)) {
            append_columns(source, value)?;
        }
        source.value_format.envelope.iter_mut().for_each(|envelope| envelope.infers_columns = true);
    }
    if source.is_table() && source.positions(Part::Key).is_empty() {
        return Err(SqlError::new(format!("The change events in {} have no key with a schema", source.topic))
            .hint("Declare the PRIMARY KEY. If the database's table has none, use CREATE STREAM."));
    }
    Ok(())
}

/// Fails if a declared column that is not `existing` has milliseconds where its field in the `row` has microseconds.
fn refuse_cut_times(source: &Source, existing: &[Column], row: &[Field]) -> Result<()> {
    fn cuts(declared: &SqlType, own: &SqlType) -> bool {
        match (declared, own) {
            (SqlType::Array(declared), SqlType::Array(own)) => cuts(declared, own),
            _ => own.has_micros() && declared.is_temporal() && !declared.has_micros(),
        }
    }
    for column in source.columns.iter().filter(|column| !existing.contains(column)) {
        let Field { name, ty } = &column.field;
        if let Some(own) = row.iter().find(|own| own.name.eq_ignore_ascii_case(name) && cuts(ty, &own.ty)) {
            let message = format!("The column {} cannot hold the microseconds of its field", excerpt(&column.field));
            return Err(SqlError::new(message).hint(format!("Declare it as {}.", own.ty)));
        }
    }
    Ok(())
}

/// Appends the fields of the row that no column stands for.
fn append_columns(source: &mut Source, value: &EventSchema) -> Result<()> {
    let mut added = value.row_columns().map_err(|error| unfit(&source.topic, Part::Value, &error))?;
    let names: Vec<String> = added.iter().map(|field| field.name.clone()).collect();
    added.retain(|field| {
        // A column follows a rename, unless another field has taken its name.
        let follows = |name: &String| !names.contains(name) && value.was_named(&field.name, name);
        !source.columns.iter().any(|it| it.field.name == field.name || follows(&it.field.name))
    });
    source.columns.extend(columns(added, Role::Value));
    Ok(())
}

/// Returns a captured stream or table with the columns that its database has added, if there are any.
pub fn add_new_columns(source: &Source, registry: &mut dyn Registry) -> Result<Option<Source>> {
    if !source.infers_columns() {
        return Ok(None);
    }
    let mut current = source.clone();
    let Some(value) = schema_of(&mut current, Part::Value, registry)? else { return Ok(None) };
    append_columns(&mut current, &value)?;
    Ok((current.columns.len() > source.columns.len()).then_some(current))
}
