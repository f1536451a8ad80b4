//! Collects the findings of a run in the order in which they are reported.

use std::collections::BTreeSet;

use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::NodeId;

use crate::report::verdict::Verdict;

/// The findings reported so far, including those of disabled rules.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    found: Vec<(Verdict, DetailedViolation)>,
    /// The rare situations that the oracles have observed, for [`Tally::marks`](crate::Tally::marks).
    pub(crate) situations: BTreeSet<&'static str>,
}

impl Findings {
    /// Reports that broker `node` violated an invariant.
    pub(crate) fn invariant(&mut self, rule: &'static str, node: NodeId, message: String, mut details: Details) {
        details.subjects.insert(0, Subject::Broker(node));
        self.push(Verdict::Invariant, DetailedViolation::new(rule, message, details));
    }

    /// Reports that broker `node` failed to make progress.
    pub(crate) fn liveness(&mut self, rule: &'static str, node: NodeId, message: String, mut details: Details) {
        details.subjects.insert(0, Subject::Broker(node));
        self.push(Verdict::Liveness, DetailedViolation::new(rule, message, details));
    }

    /// Reports at the time `now` that a problem persisted for `limit` microseconds although no fault interfered.
    /// [`Details::observed`] must be a clause, such as "broker 1 is not ready".
    pub(crate) fn late(&mut self, rule: &'static str, now: u64, limit: u64, problem: Details) {
        let text = format!("After {} ms, {}", limit / 1_000, problem.observed);
        self.push(
            Verdict::Liveness,
            DetailedViolation::new(rule, format!("{text}."), problem.fact(Fact::new(now, text))),
        );
    }

    /// Reports an invariant violation that a checker of `tidelog_properties` found.
    pub(crate) fn violation(&mut self, violation: DetailedViolation) {
        self.push(Verdict::Invariant, violation);
    }

    /// Reports any violation. The kind of its first subject is part of the fingerprint.
    pub(crate) fn push(&mut self, verdict: Verdict, violation: DetailedViolation) {
        self.found.push((verdict, violation));
    }

    pub(super) fn as_slice(&self) -> &[(Verdict, DetailedViolation)] {
        &self.found
    }
}
