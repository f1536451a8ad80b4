//! Validates values with the `jsonschema` crate, in bounded time, memory and stack depth.

use std::collections::BTreeSet;

use jsonschema::{PatternOptions, Retrieve, Uri, Validator};
use serde_json::Value as Json;

use super::metered::{self, Metered};
use super::model::{Graph, NodeId, Shape};
use super::resources::draft_of;
use crate::error::{ValueError, excerpt};
use crate::limits::{CHECK_STEPS_MAX, VALIDATION_DEPTH_MAX};

/// How often a validation may read each part of a value, beyond [`CHECK_STEPS_MAX`].
const READS_MAX: usize = 32;
/// The memory of all compiled patterns of a schema, and of one.
const PATTERNS_BYTES_MAX: usize = 64 * 1024 * 1024;
const PATTERN_BYTES_MAX: usize = 10 * 1024 * 1024;
const BACKTRACKS_MAX: usize = 100_000;

#[derive(Debug)]
pub(super) struct Validation {
    validator: Validator<Metered>,
    /// The most subschemas that are entered one inside the other for one level of a value.
    chain: usize,
}

impl Validation {
    /// Fails if the schema does not match its metaschema.
    pub(super) fn compile(root: &Json, references: Vec<(String, Json)>, graph: &Graph) -> Result<Self, ValueError> {
        let chain = longest_chain(graph);
        if chain > VALIDATION_DEPTH_MAX {
            return Err(too_complex());
        }
        validate_divisors(graph)?;
        let bytes = (PATTERNS_BYTES_MAX / count_patterns(graph).max(1)).min(PATTERN_BYTES_MAX);
        let patterns = PatternOptions::fancy_regex().backtrack_limit(BACKTRACKS_MAX).size_limit(bytes);
        let options = jsonschema::options_for::<Metered>().with_draft(draft_of(root));
        let options = options.with_pattern_options(patterns.dfa_size_limit(bytes));
        match options.with_retriever(Registered(references)).build(root) {
            Ok(validator) => Ok(Self { validator, chain }),
            Err(error) => Err(ValueError::new(format!("the schema is invalid: {}", excerpt(error)))),
        }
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
            Some(parts.fold(ValueError::new(excerpt(&error)), |error, part| error.within(part)))
        });
        Err(explained.flatten().unwrap_or_else(|| ValueError::new("the value does not match the schema")))
    }
}

fn too_complex() -> ValueError {
    ValueError::new("validating the value would take too long: simplify the schema, or split the value")
}

/// `jsonschema` checks only the root against the metaschema, and panics on such a divisor in a referenced schema.
fn validate_divisors(graph: &Graph) -> Result<(), ValueError> {
    for node in &graph.0 {
        if let Shape::Number(number) = &node.shape
            && let Some(divisor) = number.multiple_of
            && divisor <= 0.0
        {
            let problem = format!("\"multipleOf\" is {}, and must be greater than 0", excerpt(divisor));
            return Err(ValueError::new(format!("the schema is invalid: {problem}")));
        }
    }
    Ok(())
}

fn depth(json: &Json) -> usize {
    1 + match json {
        Json::Array(items) => items.iter().map(depth).max().unwrap_or(0),
        Json::Object(members) => members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn count_patterns(graph: &Graph) -> usize {
    let mut distinct = BTreeSet::new();
    for node in &graph.0 {
        match &node.shape {
            Shape::String(_, pattern) => distinct.extend(pattern),
            Shape::Object(object) => distinct.extend(object.patterns.keys()),
            _ => {}
        }
    }
    distinct.len()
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

/// The referenced schemas with their names.
struct Registered(Vec<(String, Json)>);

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
