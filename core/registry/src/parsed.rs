//! Parses schemas with their references, and keeps the latest results.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_schemas::{Dependency, Guid, Reference, Schema, SchemaError, SchemaType, references};

use crate::record::{Fingerprints, Version};
use crate::response::{Outcome, Response, code, invalid_schema};
use crate::state::State;

/// The size of the texts in the cache. A parsed schema takes several times as much memory.
const CACHE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The overhead charged for an entry besides its texts. A Protobuf schema has its own copy of the files that it
/// imports.
const ENTRY_BYTES: usize = 16 * 1024;

/// All that the result of parsing depends on: the type, whether the schema is new, its text and its dependencies.
type Source = (SchemaType, bool, Arc<str>, Vec<Dependency>);

#[derive(Debug, Default)]
pub(crate) struct Parser {
    cache: BTreeMap<Source, Arc<Schema>>,
    bytes: usize,
}

impl Parser {
    /// Parses a schema whose references have the full names of their subjects. A new schema is validated more strictly,
    /// and must not refer to a deleted version.
    pub(crate) fn parse(
        &mut self,
        state: &State,
        (schema_type, text): (SchemaType, &Arc<str>),
        references: &[Reference],
        is_new: bool,
    ) -> Outcome<Arc<Schema>> {
        let find = |reference: &Reference| {
            let version = state.select(&reference.subject, Some(reference.version), !is_new)?;
            Some((Arc::clone(&version.content.text), version.qualified_references()))
        };
        let dependencies = references::resolve(references, find).map_err(invalid_schema)?;
        let bytes = ENTRY_BYTES + text.len() + dependencies.iter().map(|it| it.text.len()).sum::<usize>();
        let source = (schema_type, is_new && schema_type == SchemaType::Avro, Arc::clone(text), dependencies);
        if let Some(schema) = self.cache.get(&source) {
            return Ok(Arc::clone(schema));
        }
        let parse = if is_new { Schema::parse } else { Schema::parse_stored };
        let schema = Arc::new(parse(schema_type, text, &source.3).map_err(|error| match error {
            SchemaError::TooLarge(_) => Response::error(code::TOO_LARGE, format!("Schema is too large: {error}")),
            _ => Response::error(code::INVALID_SCHEMA, format!("Invalid schema of type {schema_type}: {error}")),
        })?);
        if self.bytes + bytes > CACHE_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += bytes;
        self.cache.insert(source, Arc::clone(&schema));
        Ok(schema)
    }

    pub(crate) fn stored(&mut self, state: &State, version: &Version) -> Outcome<Arc<Schema>> {
        let schema_type = schema_type(&version.content.type_name)?;
        self.parse(state, (schema_type, &version.content.text), &version.qualified_references(), false)
    }

    /// Returns `None` if the stored schema cannot be parsed.
    pub(crate) fn fingerprints(&mut self, state: &State, version: &Version) -> Option<Fingerprints> {
        if let Some(known) = version.fingerprints.get() {
            return Some(*known);
        }
        let schema = self.stored(state, version).ok()?;
        Some(*version.fingerprints.get_or_init(|| fingerprints(&schema)))
    }
}

pub(crate) fn fingerprints(schema: &Schema) -> Fingerprints {
    (Guid::of(schema.text(), &[], &[]), Guid::of(&schema.normalized(), &[], &[]))
}

pub(crate) fn schema_type(name: &str) -> Outcome<SchemaType> {
    SchemaType::from_name(name).ok_or_else(|| invalid_schema("schemaType must be AVRO, JSON or PROTOBUF"))
}
