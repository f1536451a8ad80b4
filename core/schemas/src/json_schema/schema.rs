//! A JSON Schema, and the validation of values.

use std::sync::OnceLock;

use jsonschema::{Retrieve, Uri, Validator};
use serde_json::Value as Json;

use super::load;
use super::model::Graph;
use super::resources::{Resources, draft_of};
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
    validator: OnceLock<Result<Validator, String>>,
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
        let others = Registered::new(&references);
        let graph = load::graph(&Resources::new(&root, &others.0))?;
        Ok(Self { document, references, graph, validator: OnceLock::new() })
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

    /// Fails if a value does not match the schema, or if the schema does not match its metaschema.
    pub fn validate(&self, value: &Value) -> Result<(), ValueError> {
        let validator = self.validator.get_or_init(|| {
            let root = to_serde(&self.document);
            let options = jsonschema::options().with_draft(draft_of(&root));
            options.with_retriever(Registered::new(&self.references)).build(&root).map_err(excerpt)
        });
        let validator = validator.as_ref().map_err(|why| ValueError::new(format!("the schema is invalid: {why}")))?;
        let instance = to_serde(value);
        validator.validate(&instance).map_err(|error| {
            let path = error.instance_path().to_string();
            path.rsplit('/')
                .filter(|part| !part.is_empty())
                .fold(ValueError::new(excerpt(&error)), |it, part| it.within(part))
        })
    }
}

/// The referenced schemas with their names.
struct Registered(Vec<(String, Json)>);

impl Registered {
    fn new(references: &[(String, Value)]) -> Self {
        Self(references.iter().map(|(name, document)| (name.clone(), to_serde(document))).collect())
    }
}

impl Retrieve for Registered {
    /// A name may be relative to the `$id` of any schema that uses it, so the longest matching end counts.
    fn retrieve(&self, uri: &Uri<String>) -> Result<Json, Box<dyn std::error::Error + Send + Sync>> {
        let matches = |name: &str| {
            let rest = uri.as_str().strip_suffix(name.trim_start_matches(['.', '/']).trim_end_matches('#'));
            rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
        };
        let found = self.0.iter().filter(|(name, _)| matches(name)).max_by_key(|(name, _)| name.len());
        Ok(found.ok_or("it is not among the schema's references")?.1.clone())
    }
}
