//! The result type of all checkers.

use std::collections::BTreeMap;
use std::fmt;

/// A violated property, with a description and evidence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The name of the property, such as `lost-write`.
    pub kind: &'static str,
    /// A one-sentence description of what happened.
    pub sentence: String,
    /// The events that show the violation, oldest first. About six lines at most.
    pub evidence: Vec<String>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.sentence)?;
        self.evidence.iter().try_for_each(|line| write!(f, "\n    {line}"))
    }
}

/// Returns the distinct property names in `violations`, sorted.
pub fn kinds(violations: &[Violation]) -> Vec<&'static str> {
    let mut kinds: Vec<_> = violations.iter().map(|violation| violation.kind).collect();
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

/// Collects violations. One bug can violate a property thousands of times, so only the first violation of each property
/// and subject is kept, and the rest are counted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Violations {
    found: Vec<(Violation, u64)>,
    by_subject: BTreeMap<(&'static str, String), usize>,
}

impl Violations {
    /// Adds a violation of `kind` for `subject`, such as a partition. `describe` returns the message and the evidence,
    /// and is called only for the first one.
    pub(crate) fn add(
        &mut self,
        kind: &'static str,
        subject: String,
        describe: impl FnOnce() -> (String, Vec<String>),
    ) {
        if let Some(&at) = self.by_subject.get(&(kind, subject.clone())) {
            self.found[at].1 += 1;
            return;
        }
        let (sentence, evidence) = describe();
        self.by_subject.insert((kind, subject), self.found.len());
        self.found.push((Violation { kind, sentence, evidence }, 0));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns the violations in the order in which they were found.
    pub(crate) fn into_vec(self) -> Vec<Violation> {
        let finish = |(mut violation, more): (Violation, u64)| {
            if more > 0 {
                violation.evidence.push(format!("and {more} more like this"));
            }
            violation
        };
        self.found.into_iter().map(finish).collect()
    }
}
