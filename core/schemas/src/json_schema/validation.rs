//! Validates values with the `jsonschema` crate, in bounded time, memory and stack depth.

use jsonschema::{Retrieve, Uri, Validator};
use serde_json::{Value as Json, json};

use super::bundle;
use super::metered::{self, Metered};
use super::model::{Graph, NodeId, Shape};
use super::patterns::Patterns;
use super::resources::Resources;
use crate::error::{SchemaError, ValueError, excerpt, invalid};
use crate::limits::{CHECK_STEPS_MAX, VALIDATION_DEPTH_MAX};

/// How often a validation may read each part of a value, beyond [`CHECK_STEPS_MAX`].
const READS_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct Validation {
    validator: Validator<Metered>,
    /// The most subschemas that are entered one inside the other for one level of a value.
    chain: usize,
    patterns: Patterns,
}

/// Fails if no value could be validated. Returns the longest chain of subschemas, and the compiled patterns.
pub(super) fn prepare(graph: &Graph) -> Result<(usize, Patterns), SchemaError> {
    let chain = longest_chain(graph);
    if chain > VALIDATION_DEPTH_MAX {
        return Err(invalid(format!("more than {VALIDATION_DEPTH_MAX} subschemas include each other: merge them")));
    }
    Ok((chain, Patterns::compile(graph)?))
}

impl Validation {
    pub(super) fn compile(resources: &Resources<'_>, graph: &Graph) -> Result<Self, SchemaError> {
        let (chain, mut patterns) = prepare(graph)?;
        let bundle = Bundle(bundle::of(resources, &mut patterns)?);
        // Only the root must match the metaschema, which has another syntax for patterns.
        let root = json!({ "$ref": format!("{}#/$defs/0", bundle::LOCATION) });
        let options = patterns.options().should_validate_formats(true).with_retriever(bundle);
        let validator = options.build(&root).map_err(|error| invalid(excerpt(error)))?;
        Ok(Self { validator, chain, patterns })
    }

    pub(super) fn validate(&self, value: &Json, spent: &mut usize) -> Result<(), ValueError> {
        if self.chain * depth(value) > VALIDATION_DEPTH_MAX {
            return Err(too_complex());
        }
        let steps = CHECK_STEPS_MAX + READS_MAX * metered::size(value);
        if metered::within_budget(value, steps, spent, |it| self.validator.is_valid(it)).ok_or_else(too_complex)? {
            return Ok(());
        }
        // An explanation holds the errors of all alternatives, so it gets fewer steps.
        let explained = metered::within_budget(value, steps / 8, spent, |it| {
            let error = self.validator.validate(it).err()?;
            let path = error.instance_path().to_string();
            let parts = path.rsplit('/').filter(|part| !part.is_empty());
            Some(parts.fold(ValueError::new(self.patterns.describe(&error)), |error, part| error.within(part)))
        });
        Err(explained.flatten().unwrap_or_else(|| ValueError::new("the value does not match the schema")))
    }
}

fn too_complex() -> ValueError {
    ValueError::new("validating the value would take too long: simplify the schema, or split the value")
}

fn depth(json: &Json) -> usize {
    1 + match json {
        Json::Array(items) => items.iter().map(depth).max().unwrap_or(0),
        Json::Object(members) => members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Returns the subschemas that apply to the same value as their parent.
fn applied_in_place(shape: &Shape) -> Vec<NodeId> {
    match shape {
        Shape::Ref(id) | Shape::Not(id) => vec![*id],
        Shape::Combined(_, ids) | Shape::Conditional(ids) => ids.clone(),
        Shape::Object(object) => object.dependent_schemas.values().copied().collect(),
        _ => Vec::new(),
    }
}

/// Returns a bound for the length of a path of such subschemas that visits none of them twice.
fn longest_chain(Graph(nodes): &Graph) -> usize {
    let mut parents = vec![Vec::new(); nodes.len()];
    let mut unfinished_children = Vec::new();
    for (id, node) in nodes.iter().enumerate() {
        let children = applied_in_place(&node.shape);
        children.iter().for_each(|child| parents[*child].push(id));
        unfinished_children.push(children.len());
    }
    let mut level: Vec<NodeId> = (0..nodes.len()).filter(|id| unfinished_children[*id] == 0).collect();
    let mut levels = 0;
    while !level.is_empty() {
        levels += 1;
        for parent in std::mem::take(&mut level).into_iter().flat_map(|id| &parents[id]) {
            unfinished_children[*parent] -= 1;
            level.extend((unfinished_children[*parent] == 0).then_some(*parent));
        }
    }
    // The remaining nodes lead into cycles, and a path may pass through all of them.
    levels + unfinished_children.iter().filter(|count| **count > 0).count()
}

struct Bundle(Json);

impl Retrieve for Bundle {
    fn retrieve(&self, uri: &Uri<String>) -> Result<Json, Box<dyn std::error::Error + Send + Sync>> {
        if uri.as_str() == bundle::LOCATION { Ok(self.0.clone()) } else { Err("nothing is fetched".into()) }
    }
}
