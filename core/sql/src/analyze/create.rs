//! Declares a stream or table on a topic, and the rules that all streams and tables follow.

use tidelog_schemas::client::{Query, Submission};
use tidelog_schemas::wire::SchemaId;

use super::action::{Change, Partitions};
use super::captured;
use super::environment::{Environment, require_distinct, resolve_type};
use super::joins::require_key_type;
use super::properties::{COMMON, DECLARED, Properties};
use super::replace::{check_definition, keep_former_fields};
use super::scope::is_system_column;
use super::time_unit;
use crate::catalog::{Catalog, Definition, Edit};
use crate::error::{Position, Result, SqlError, excerpt};
use crate::format::{self, CodecError, Format, FormatKind, Lookup, Part};
use crate::limits::{COLUMNS_MAX, PLAN_PARTS_MAX};
use crate::source::{Column, Role, Source, SourceKind};
use crate::syntax::ast::{ColumnDefinition, Create, Name};
use crate::types::{Field, SqlType};

pub(super) const PARTS: [Part; 2] = [Part::Key, Part::Value];

pub(super) fn declare(create: &Create, statement: &str, env: &mut Environment<'_>) -> Result<Change> {
    let properties = Properties::new(&create.properties, &[COMMON, DECLARED], env.session)?;
    let columns = columns(&create.columns, env.catalog)?;
    let topic = properties.topic_name(None)?;
    let [key_format, value_format] = if captured::has_envelope(&properties)? {
        captured::formats(&topic, &properties, env)?
    } else {
        [properties.format(Part::Key, None)?, properties.format(Part::Value, None)?]
    };
    let mut source = Source {
        name: create.name.text.clone(),
        kind: create.kind,
        columns,
        topic,
        key_format,
        value_format,
        window: properties.window()?,
        timestamp: None,
        is_read_only: create.is_read_only,
    };
    source.key_format.name_key_record(&source.name);
    let semantics = env.catalog.semantics(&source.name, env.session);
    for format in [&mut source.key_format, &mut source.value_format] {
        format.set_exact(semantics.exact_values, false);
    }
    let mut schemas = Vec::new();
    if source.is_captured() {
        captured::complete(&mut source, env)?;
    } else {
        for part in PARTS {
            schemas.extend(complete_part(&mut source, part, &properties, env)?);
        }
    }
    source.timestamp = properties.timestamp(&source.columns)?;
    validate(&source, create.name.position)?;
    keep_former_fields(&mut source, env.catalog);
    if let Some(old) = env.catalog.sources().get(&source.name) {
        require_no_query(old, env.catalog)?;
        check_definition(&old.source, &source)?;
        // A repeated statement changes no definition, and so restarts no query.
        if old.source.columns == source.columns && old.source.infers_columns() == source.infers_columns() {
            source.key_format.reader_id = old.source.key_format.reader_id;
            source.value_format.reader_id = old.source.value_format.reader_id;
            source.value_format.envelope.clone_from(&old.source.value_format.envelope);
        }
    }
    time_unit::set_declared(&mut source, env)?;
    let topic = Some(properties.topic(&source, Partitions::Existing, None)?);
    let message = if source.is_table() { "Table created" } else { "Stream created" };
    let edit = Edit::Source(
        source.name.clone(),
        Some(Box::new(Definition {
            source,
            statement: statement.to_owned(),
            is_derived: false,
            has_wide_sums: false,
            semantics,
        })),
    );
    Ok(Change { topic, schemas, ..Change::new(message, vec![edit]) })
}

fn require_no_query(old: &Definition, catalog: &Catalog) -> Result<()> {
    match catalog.writers(&old.source.name).find(|query| !query.is_insert) {
        Some(query) => {
            Err(SqlError::new(format!("The query {} defines the columns of {}", query.id, excerpt(&old.source.name)))
                .hint("Change that query with CREATE OR REPLACE ... AS SELECT."))
        }
        None => Ok(()),
    }
}

pub(super) fn alter(old: &Definition, added: &[ColumnDefinition], name: &Name, catalog: &Catalog) -> Result<Change> {
    require_no_query(old, catalog)?;
    if old.source.is_read_only || old.source.value_format.is_unwrapped || old.source.value_format.schema_id.is_some() {
        let message = format!(
            "Cannot add a column to {}, which is read-only, unwrapped or tied to a schema id",
            excerpt(&name.text)
        );
        return Err(SqlError::new(message).hint("DROP it, and create it again."));
    }
    if old.source.infers_columns() {
        let message = format!("Cannot add a column to {}, which has those of its change events", excerpt(&name.text));
        return Err(SqlError::new(message).hint("Add it in the database. New queries then have it."));
    }
    let mut new = old.clone();
    new.source.columns.extend(columns(added, catalog)?);
    validate(&new.source, name.position)?;
    keep_former_fields(&mut new.source, catalog);
    let message = format!("{} {} altered", if new.source.is_table() { "Table" } else { "Stream" }, name.text);
    Ok(Change::new(message, vec![Edit::Source(name.text.clone(), Some(Box::new(new)))]))
}

pub(crate) fn columns(definitions: &[ColumnDefinition], catalog: &Catalog) -> Result<Vec<Column>> {
    require_distinct(definitions.iter().map(|column| (&*column.name.text, column.name.position)), "column")?;
    let header = SqlType::Struct(vec![Field::new("KEY", SqlType::String), Field::new("VALUE", SqlType::Bytes)]);
    let mut columns: Vec<Column> = Vec::new();
    let mut parts = 0;
    for ColumnDefinition { name, ty, role } in definitions {
        let fail = |message: String, hint: &str| Err(SqlError::new(message).at(name.position).hint(hint));
        let column =
            Column { field: Field::new(&name.text, resolve_type(catalog, ty, name.position)?), role: role.clone() };
        let wanted = if *role == Role::Headers { SqlType::array(header.clone()) } else { SqlType::Bytes };
        if column.is_header() && column.field.ty != wanted {
            return fail(
                format!("The header column {} has the wrong type", excerpt(&column.field)),
                &format!("Use {wanted}."),
            );
        }
        let overlaps = |other: &Column| {
            other.is_header() && (other.role == *role || [role, &other.role].contains(&&Role::Headers))
        };
        if column.is_header() && columns.iter().any(overlaps) {
            return fail(format!("Another column has the headers of {}", excerpt(&name.text)), "Remove one of them.");
        }
        parts += column.field.ty.validate()?;
        if parts > PLAN_PARTS_MAX {
            return fail("The types of the columns are too large".to_owned(), "Declare only the fields that you use.");
        }
        require_own_name(&name.text, name.position)?;
        columns.push(column);
    }
    Ok(columns)
}

pub(super) fn require_own_name(name: &str, position: Position) -> Result<()> {
    if is_system_column(name) {
        let error = SqlError::new(format!("The name {name} is reserved for a system column")).at(position);
        return Err(error.hint("Choose another name. In SELECT, use AS."));
    }
    Ok(())
}

/// Takes the columns of a part from the registry if none are declared. Returns a schema to register if they are
/// declared and the subject is new.
fn complete_part(
    source: &mut Source,
    part: Part,
    properties: &Properties<'_>,
    env: &mut Environment<'_>,
) -> Result<Option<Submission>> {
    let declared = source.fields(part);
    let subject = part.subject(&source.topic);
    let format = if part == Part::Key { &mut source.key_format } else { &mut source.value_format };
    let is_inferred = declared.is_empty() && format.kind.uses_registry();
    let is_single = part == Part::Key || properties.get("WRAP_SINGLE_VALUE").is_some();
    format.is_unwrapped = properties.is_unwrapped(
        part,
        format.kind,
        if is_inferred { usize::from(is_single) } else { declared.len() },
    )?;
    if !format.kind.uses_registry() {
        let is_string = matches!(&declared[..], [only] if only.ty == SqlType::String);
        format.unwraps_string = format.is_exact && format.kind == FormatKind::Json && format.is_unwrapped && is_string;
        return Ok(None);
    }
    if format.schema_id.is_some() && !is_inferred {
        let name = format!("{}_SCHEMA_ID", part.name().to_uppercase());
        return Err(properties.error(
            &name,
            format!("The statement has both {name} and {} columns", part.name()),
            "Remove one of them.",
        ));
    }
    let fields = match (format.schema_id, is_inferred) {
        (Some(_), _) => fields_by_id(format, part, env)?,
        (None, _) => match env.registry.get(&Query::latest(&subject)) {
            Lookup::Pending => return Err(SqlError::needs_schema()),
            Lookup::Found(latest) => {
                format.reader_id = if let SchemaId::Id(id) = latest.id { Some(id) } else { None };
                let fields = is_inferred.then(|| format::infer(&latest.schema, format, part)).transpose();
                fields.map_err(|it| cannot_infer(&subject, it))?.unwrap_or_default()
            }
            Lookup::Refused(reason) if is_inferred && part == Part::Value => {
                return Err(cannot_infer(&subject, reason));
            }
            Lookup::Refused(_) if !is_inferred => return new_schema(source, part),
            Lookup::Refused(_) => Vec::new(),
        },
    };
    format.is_unwrapped &= fields.len() + declared.len() == 1;
    let role = if part == Part::Key { Role::Key } else { Role::Value };
    let at = if part == Part::Key { 0 } else { source.columns.len() };
    source.columns.splice(at..at, fields.into_iter().map(|field| Column { field, role: role.clone() }));
    Ok(None)
}

fn cannot_infer(schema: &str, reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(format!("Cannot take the columns from the schema {schema}: {reason}"))
        .hint("Declare the columns, or register a schema that has them.")
}

/// Returns the columns of the schema that a format names by its id.
pub(super) fn fields_by_id(format: &Format, part: Part, env: &mut Environment<'_>) -> Result<Vec<Field>> {
    let id = format.schema_id.unwrap_or_default();
    match env.registry.get(&format::by_id(SchemaId::Id(id))) {
        Lookup::Found(found) => {
            format::infer(&found.schema, format, part).map_err(|error| cannot_infer(&id.to_string(), error))
        }
        Lookup::Refused(reason) => Err(cannot_infer(&id.to_string(), reason)),
        Lookup::Pending => Err(SqlError::needs_schema()),
    }
}

/// Generates the schema of a part, which also checks that its format can hold the columns.
pub(super) fn new_schema(source: &Source, part: Part) -> Result<Option<Submission>> {
    let format = source.format(part);
    let fields = source.fields(part);
    format.kind.validate(&fields)?;
    let schema = format::generate(format, &fields)
        .map_err(|it| SqlError::from(CodecError::Invalid(it)).hint("Rename the column, or use JSON."))?;
    let is_needed = format.kind.uses_registry() && format.schema_id.is_none();
    Ok(if is_needed { schema.map(|schema| format::submission(&part.subject(&source.topic), &schema)) } else { None })
}

pub(super) fn validate(source: &Source, position: Position) -> Result<()> {
    let fail = |message: &str, hint: &str| Err(SqlError::new(message).at(position).hint(hint));
    let keys = source.fields(Part::Key);
    if source.columns.is_empty() || source.columns.len() > COLUMNS_MAX {
        return fail(
            &format!("A {} needs between 1 and {COLUMNS_MAX} columns", source.kind),
            "List them after its name, like (id INT, name STRING).",
        );
    }
    if keys.is_empty() && source.kind == SourceKind::Table {
        return fail(
            "A table needs a primary key",
            "Add a column like id STRING PRIMARY KEY, which is read from the key of each record.",
        );
    }
    if keys.is_empty() && source.window.is_some() {
        return fail("A windowed stream needs a key", "Mark a column with KEY.");
    }
    require_distinct(source.columns.iter().map(|column| (&*column.field.name, position)), "column")?;
    for column in &source.columns {
        if column.role != Role::Key {
            require_own_name(&column.field.name, position)?;
        }
        column.field.ty.validate()?;
    }
    keys.iter().try_for_each(|key| require_key_type(&key.ty))?;
    for part in PARTS {
        let format = source.format(part);
        if format.kind.uses_registry() {
            format.kind.validate(&source.fields(part))?
        } else {
            drop(new_schema(source, part)?)
        }
    }
    Ok(())
}
