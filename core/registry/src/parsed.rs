//! Parses schemas with their references, and keeps the latest results.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_rest::service::Response;
use tidelog_schemas::{Dependency, Reference, Schema, SchemaError, SchemaType, references};

use crate::record::Version;
use crate::response::{Outcome, code, invalid_schema};
use crate::state::State;

/// The size of the texts in the cache. A parsed schema takes several times as much memory.
const CACHE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The overhead charged for an entry besides its texts. A Protobuf schema has its own copy of the files that it
/// imports.
const ENTRY_BYTES: usize = 16 * 1024;

/// All that the result of parsing depends on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Source {
    schema_type: SchemaType,
    is_new: bool,
    text: Arc<str>,
    dependencies: Vec<Dependency>,
}

impl Source {
    /// `references` have the full names of their subjects. A new schema is validated more strictly, and must not refer
    /// to a deleted version.
    pub(crate) fn new(
        state: &State,
        (schema_type, text): (SchemaType, &Arc<str>),
        references: &[Reference],
        is_new: bool,
    ) -> Outcome<Self> {
        let find = |reference: &Reference| {
            let version = state.select(&reference.subject, Some(reference.version), !is_new)?;
            Some((Arc::clone(&version.content.text), version.qualified_references()))
        };
        let dependencies = references::resolve(references, find).map_err(invalid_schema)?;
        Ok(Self { schema_type, is_new, text: Arc::clone(text), dependencies })
    }

    pub(crate) fn stored(state: &State, version: &Version) -> Outcome<Self> {
        let schema_type = schema_type(&version.content.type_name)?;
        Self::new(state, (schema_type, &version.content.text), &version.qualified_references(), false)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.text.len() + self.dependencies.iter().map(|it| it.text.len()).sum::<usize>()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Parser {
    cache: BTreeMap<Source, Arc<Schema>>,
    bytes: usize,
}

impl Parser {
    pub(crate) fn parse(&mut self, source: &Source) -> Outcome<Arc<Schema>> {
        if let Some(schema) = self.cache.get(source) {
            return Ok(Arc::clone(schema));
        }
        let Source { schema_type, is_new, text, dependencies } = source;
        let parse = if *is_new { Schema::parse } else { Schema::parse_stored };
        let schema = Arc::new(parse(*schema_type, text, dependencies).map_err(|error| match error {
            SchemaError::TooLarge(_) => Response::error(code::TOO_LARGE, format!("Schema is too large: {error}")),
            _ => Response::error(code::INVALID_SCHEMA, format!("Invalid schema of type {schema_type}: {error}")),
        })?);
        let bytes = ENTRY_BYTES + source.bytes();
        if self.bytes + bytes > CACHE_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += bytes;
        self.cache.insert(source.clone(), Arc::clone(&schema));
        Ok(schema)
    }
}

pub(crate) fn schema_type(name: &str) -> Outcome<SchemaType> {
    SchemaType::from_name(name).ok_or_else(|| invalid_schema("schemaType must be AVRO, JSON or PROTOBUF"))
}
