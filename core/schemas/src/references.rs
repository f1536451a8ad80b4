//! Collects the schemas that a schema refers to. Nothing but registered schemas is ever consulted.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::error::excerpt;
use crate::limits::{REFERENCES_BYTES_MAX, REFERENCES_MAX};

/// A registered schema that another one uses.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Reference {
    /// The subject of the schema.
    pub subject: String,
    /// Its version.
    pub version: i32,
    /// The name under which it is used: an Avro type name, the path of a Protobuf import, or the URI of a `$ref`.
    pub name: String,
}

/// The text of a referenced schema.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Dependency {
    /// The [name](Reference::name) of the reference.
    pub name: String,
    /// The stored text.
    pub text: Arc<str>,
}

/// The reason that references cannot be resolved.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReferenceError {
    /// A client can fetch this schema, and then try again.
    #[error(
        "the reference {} names version {} of subject {}, which does not exist: register that schema first",
        excerpt(&.0.name), .0.version, excerpt(&.0.subject)
    )]
    Missing(Reference),
    /// The limits are exceeded.
    #[error("the schema depends on more than {REFERENCES_MAX} schemas or {REFERENCES_BYTES_MAX} bytes")]
    TooMany,
}

/// Returns all schemas that `references` lead to, each after those that it depends on. `find` returns the text and the
/// references of a schema. Of several references with one name, the first counts, so a cycle ends there.
pub fn resolve(
    references: &[Reference],
    mut find: impl FnMut(&Reference) -> Option<(Arc<str>, Vec<Reference>)>,
) -> Result<Vec<Dependency>, ReferenceError> {
    enum Step {
        Visit(Reference),
        Finish(Dependency),
    }
    let mut steps: Vec<Step> = references.iter().rev().cloned().map(Step::Visit).collect();
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    let mut resolved = Vec::new();
    while let Some(step) = steps.pop() {
        match step {
            Step::Finish(dependency) => resolved.push(dependency),
            Step::Visit(reference) if seen.insert(reference.name.clone()) => {
                let Some((text, nested)) = find(&reference) else { return Err(ReferenceError::Missing(reference)) };
                bytes += text.len();
                if seen.len() > REFERENCES_MAX || bytes > REFERENCES_BYTES_MAX {
                    return Err(ReferenceError::TooMany);
                }
                steps.push(Step::Finish(Dependency { name: reference.name, text }));
                steps.extend(nested.into_iter().rev().map(Step::Visit));
            }
            Step::Visit(_) => {}
        }
    }
    Ok(resolved)
}
