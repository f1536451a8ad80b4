//! A JSON Schema, and the validation of values.

use std::sync::OnceLock;

use serde_json::Value as Json;

use super::load;
use super::model::Graph;
use super::resources::Resources;
use super::validation::Validation;
use crate::error::{SchemaError, ValueError, excerpt};
use crate::json::{self, to_serde};
use crate::references::Dependency;
use crate::value::Value;

/// A parsed JSON Schema.
#[derive(Debug)]
pub struct JsonSchema {
    document: Value,
    references: Vec<(String, Value)>,
    pub(super) graph: Graph,
    /// A registry never needs it.
    validation: OnceLock<Result<Validation, ValueError>>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Self, SchemaError> {
        let document = json::parse_schema(text)?;
        let mut references = Vec::new();
        for Dependency { name, text } in dependencies {
            let place = |error: SchemaError| error.within(format_args!("reference {}", excerpt(name)));
            references.push((name.clone(), json::parse_schema(text).map_err(place)?));
        }
        let root = to_serde(&document);
        let others = all_to_serde(&references);
        let graph = load::graph(&Resources::new(&root, &others))?;
        Ok(Self { document, references, graph, validation: OnceLock::new() })
    }

    /// Returns the schema as it was written.
    pub fn document(&self) -> &Value {
        &self.document
    }

    /// Returns the name and the document of each schema that this one depends on.
    pub fn references(&self) -> &[(String, Value)] {
        &self.references
    }

    pub(crate) fn normalized(&self) -> String {
        let mut sorted = self.document.clone();
        sorted.sort_fields();
        sorted.to_string()
    }

    /// Fails if a value does not match the schema, if the schema does not match its metaschema, or if the validation
    /// exceeds the [limits](crate::limits).
    pub fn validate(&self, value: &Value) -> Result<(), ValueError> {
        self.validate_counting(value, &mut 0)
    }

    /// Like [`Self::validate`], and adds its work to `steps`.
    pub(crate) fn validate_counting(&self, value: &Value, steps: &mut usize) -> Result<(), ValueError> {
        let compile = || Validation::compile(&to_serde(&self.document), all_to_serde(&self.references), &self.graph);
        self.validation.get_or_init(compile).as_ref().map_err(Clone::clone)?.validate(&to_serde(value), steps)
    }
}

fn all_to_serde(references: &[(String, Value)]) -> Vec<(String, Json)> {
    references.iter().map(|(name, document)| (name.clone(), to_serde(document))).collect()
}
