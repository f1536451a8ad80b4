//! The result type of all checkers.

use std::collections::BTreeMap;
use std::fmt;

use crate::Details;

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

/// A violation with its [`Details`]. It converts to a [`Violation`] whose evidence lists the facts.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DetailedViolation {
    /// The name of the property, such as `lost-write`.
    pub kind: &'static str,
    /// A one-sentence description of what happened.
    pub sentence: String,
    /// The subjects, values and events.
    pub details: Details,
    /// The number of further violations of the property with the same subject.
    pub repeats: u64,
}

impl DetailedViolation {
    /// Creates a violation. The actors of its facts are appended to its subjects, the latest first.
    pub fn new(kind: &'static str, sentence: impl Into<String>, mut details: Details) -> Self {
        for actor in details.facts.iter().rev().filter_map(|fact| fact.actor.as_ref()) {
            if !details.subjects.contains(actor) {
                details.subjects.push(actor.clone());
            }
        }
        Self { kind, sentence: sentence.into(), details, repeats: 0 }
    }
}

impl From<DetailedViolation> for Violation {
    fn from(DetailedViolation { kind, sentence, details, repeats }: DetailedViolation) -> Self {
        // Setting the time is optional for most checkers.
        let has_times = details.facts.iter().any(|fact| fact.at > 0);
        let lines = details.facts.into_iter().map(|fact| if has_times { fact.to_string() } else { fact.text });
        let more = (repeats > 0).then(|| format!("and {repeats} more like this"));
        Self { kind, sentence, evidence: lines.chain(more).collect() }
    }
}

pub(crate) fn without_details(violations: Vec<DetailedViolation>) -> Vec<Violation> {
    violations.into_iter().map(Violation::from).collect()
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
    found: Vec<DetailedViolation>,
    by_subject: BTreeMap<(&'static str, String), usize>,
}

impl Violations {
    /// Adds a violation of `kind` for `subject`, such as a partition. `describe` returns the message and the details,
    /// and is called only for the first one.
    pub(crate) fn add(&mut self, kind: &'static str, subject: String, describe: impl FnOnce() -> (String, Details)) {
        if let Some(&at) = self.by_subject.get(&(kind, subject.clone())) {
            self.found[at].repeats += 1;
            return;
        }
        let (sentence, details) = describe();
        self.by_subject.insert((kind, subject), self.found.len());
        self.found.push(DetailedViolation::new(kind, sentence, details));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns the violations in the order in which they were found.
    pub(crate) fn into_vec(self) -> Vec<DetailedViolation> {
        self.found
    }
}
