//! A JSON Schema, and the validation of values.

use std::sync::OnceLock;

use serde_json::Value as Json;

use super::layout::{self, Layout};
use super::load;
use super::model::Graph;
use super::resources::Resources;
use super::validation::{self, Validation};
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
    /// Parses a schema. One that `is_new` must also be able to validate values.
    pub(crate) fn parse(text: &str, dependencies: &[Dependency], is_new: bool) -> Result<Self, SchemaError> {
        let document = json::parse_schema(text)?;
        let mut references = Vec::new();
        for Dependency { name, text } in dependencies {
            let place = |error: SchemaError| error.within(format_args!("reference {}", excerpt(name)));
            references.push((name.clone(), json::parse_schema(text).map_err(place)?));
        }
        let root = to_serde(&document);
        let others = all_to_serde(&references);
        let graph = load::graph(&Resources::new(&root, &others), is_new)?;
        if is_new {
            validation::prepare(&graph)?;
        }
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

    /// Returns the types that values have. Unless it `merges`, only the last declaration of a property counts, and an
    /// object has only the properties that it lists.
    pub fn layout(&self, merges: bool) -> Layout {
        let root = to_serde(&self.document);
        let others = all_to_serde(&self.references);
        let referenced = others.iter().zip(&self.references).map(|(json, value)| (&json.1, &value.1));
        layout::of(&Resources::new(&root, &others), [(&root, &self.document)].into_iter().chain(referenced), merges)
    }

    pub(crate) fn normalized(&self) -> String {
        let mut sorted = self.document.clone();
        sorted.sort_fields();
        sorted.to_string()
    }

    /// Fails if a value does not match the schema, if a stored schema has an invalid pattern or divisor, or if the
    /// validation exceeds the [limits](crate::limits).
    pub fn validate(&self, value: &Value) -> Result<(), ValueError> {
        self.validate_counting(value, &mut 0)
    }

    /// Like [`Self::validate`], and adds its work to `steps`.
    pub(crate) fn validate_counting(&self, value: &Value, steps: &mut usize) -> Result<(), ValueError> {
        let compile = || {
            let root = to_serde(&self.document);
            let others = all_to_serde(&self.references);
            let compiled = Validation::compile(&Resources::new(&root, &others), &self.graph);
            compiled.map_err(|error| ValueError::new(format!("the schema is invalid: {error}")))
        };
        self.validation.get_or_init(compile).as_ref().map_err(Clone::clone)?.validate(&to_serde(value), steps)
    }
}

fn all_to_serde(references: &[(String, Value)]) -> Vec<(String, Json)> {
    references.iter().map(|(name, document)| (name.clone(), to_serde(document))).collect()
}
