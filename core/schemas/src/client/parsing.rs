//! The parsing of a registry's response, which the host of a client may run on another thread.

use std::cmp::Ordering;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, OnceLock};

use super::Registered;
use super::http::Stored;
use crate::error::SchemaError;
use crate::references::Dependency;
use crate::rules::Rules;
use crate::schema::Schema;

#[derive(Debug)]
pub(super) struct Parsing {
    pub(super) stored: Arc<Stored>,
    dependencies: Vec<Dependency>,
    rules: Rules,
    result: OnceLock<Result<Arc<Registered>, SchemaError>>,
}

impl Parsing {
    pub(super) fn new(stored: Arc<Stored>, dependencies: Vec<Dependency>, rules: Rules) -> Self {
        Self { stored, dependencies, rules, result: OnceLock::new() }
    }

    pub(super) fn dependency_bytes(&self) -> usize {
        self.dependencies.iter().map(|dependency| dependency.text.len()).sum()
    }

    /// Parses the schema at the first call.
    pub(super) fn result(&self) -> &Result<Arc<Registered>, SchemaError> {
        self.result.get_or_init(|| {
            let Stored { id, version, schema_type, text, references, .. } = &*self.stored;
            let schema = Schema::parse_stored(*schema_type, text, &self.dependencies)?.with_rules(self.rules.clone());
            Ok(Arc::new(Registered { id: *id, version: *version, references: references.clone(), schema }))
        })
    }
}

/// A host finds the requests that are in flight by comparing them. The id tells the schemas of one query apart.
impl Ord for Parsing {
    fn cmp(&self, other: &Self) -> Ordering {
        self.stored.id.cmp(&other.stored.id)
    }
}

impl PartialOrd for Parsing {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Parsing {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Parsing {}

/// A panic while parsing leaves the result unset.
impl RefUnwindSafe for Parsing {}
