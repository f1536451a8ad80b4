//! The result of a compatibility check, and the bookkeeping for checks of recursive types.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::error::excerpt;
use crate::limits::{Budget, CHECK_DEPTH_MAX, CHECK_STEPS_MAX};

/// The most differences that a check reports.
const DIFFERENCES_MAX: usize = 20;

/// A reason why a reader cannot read what a writer writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The rule that is broken, under its name in Confluent's registry, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The field, message or subschema that breaks it.
    pub path: String,
    /// The explanation, in terms of the reader and the writer.
    pub message: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} ({})", self.path, self.message, self.rule)
    }
}

/// How strictly JSON Schemas are compared. It has no effect on the other formats.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Policy {
    /// A writer may write any property that its schema allows.
    #[default]
    Strict,
    /// Optional properties may be added and removed, whether or not an object allows additional ones.
    Lenient,
}

/// The index of a reader's type and of a writer's.
type Pair = (usize, usize);

/// The state of one check.
///
/// A pair of types that is met again while it is being compared is assumed to be compatible. If it then turns out not
/// to be, other pairs may have been accepted wrongly, so the check is [repeated](Self::must_repeat).
pub(crate) struct Findings {
    found: Vec<Difference>,
    path: Vec<String>,
    separator: &'static str,
    /// The pairs that are compatible, or that are being compared.
    accepted: BTreeSet<Pair>,
    rejected: BTreeMap<Pair, Vec<Difference>>,
    /// The accepted pairs that were met again.
    relied_on: BTreeSet<Pair>,
    depth: usize,
    budget: Budget,
}

impl Findings {
    pub(crate) fn new(root: &str, separator: &'static str) -> Self {
        Self {
            found: Vec::new(),
            path: vec![root.to_owned()],
            separator,
            accepted: BTreeSet::new(),
            rejected: BTreeMap::new(),
            relied_on: BTreeSet::new(),
            depth: 0,
            budget: Budget::new(CHECK_STEPS_MAX),
        }
    }

    /// Returns false if the check must give up.
    pub(crate) fn spend(&mut self, steps: usize) -> bool {
        self.budget.spend(steps)
    }

    pub(crate) fn push_path(&mut self, part: impl fmt::Display) {
        self.path.push(excerpt(part));
    }

    pub(crate) fn pop_path(&mut self) {
        self.path.pop();
    }

    pub(crate) fn report(&mut self, rule: &'static str, message: impl Into<String>) {
        let parts: Vec<&str> = self.path.iter().map(String::as_str).filter(|part| !part.is_empty()).collect();
        let difference = Difference { rule, path: parts.join(self.separator), message: message.into() };
        self.add(difference);
    }

    pub(crate) fn report_at(&mut self, part: impl fmt::Display, rule: &'static str, message: impl Into<String>) {
        self.push_path(part);
        self.report(rule, message);
        self.pop_path();
    }

    fn add(&mut self, difference: Difference) {
        // Rejected pairs keep their differences, so this also bounds the memory.
        if self.spend(4 + (difference.path.len() + difference.message.len()) / 32) {
            self.found.push(difference);
        }
    }

    /// Returns a mark for [`Self::take_since`] and [`Self::leave`].
    pub(crate) fn mark(&self) -> usize {
        self.found.len()
    }

    /// Withdraws the differences of an attempt.
    pub(crate) fn take_since(&mut self, mark: usize) -> Vec<Difference> {
        self.found.split_off(mark)
    }

    /// Returns a mark if the caller must compare the pair and then [leave](Self::leave) it. Otherwise the earlier
    /// result has been reported again.
    pub(crate) fn enter(&mut self, pair: Pair) -> Option<usize> {
        if !self.spend(if self.depth < CHECK_DEPTH_MAX { 2 } else { usize::MAX }) {
            return None;
        }
        if let Some(known) = self.rejected.get(&pair).cloned() {
            known.into_iter().for_each(|difference| self.add(difference));
            return None;
        }
        if !self.accepted.insert(pair) {
            self.relied_on.insert(pair);
            return None;
        }
        self.depth += 1;
        Some(self.mark())
    }

    pub(crate) fn leave(&mut self, pair: Pair, mark: usize) {
        self.depth -= 1;
        self.found.truncate(mark + DIFFERENCES_MAX);
        if self.found.len() > mark {
            self.rejected.insert(pair, self.found[mark..].to_vec());
        }
    }

    /// Returns whether the check must run again, with the knowledge of which pairs are incompatible.
    pub(crate) fn must_repeat(&mut self) -> bool {
        self.accepted.clear();
        let was_wrong = std::mem::take(&mut self.relied_on).iter().any(|pair| self.rejected.contains_key(pair));
        was_wrong && self.found.is_empty() && !self.budget.is_spent()
    }

    pub(crate) fn finish(self) -> Vec<Difference> {
        if self.budget.is_spent() {
            let message = "the schemas are too complex to compare: simplify them, or set the compatibility to NONE";
            return vec![Difference { rule: "TOO_COMPLEX", path: self.path.concat(), message: message.to_owned() }];
        }
        let mut distinct = Vec::new();
        for difference in self.found {
            if distinct.len() < DIFFERENCES_MAX && !distinct.contains(&difference) {
                distinct.push(difference);
            }
        }
        distinct
    }
}
