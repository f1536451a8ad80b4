//! Collects the findings of a run in the order in which they are reported.

use std::collections::BTreeSet;
use std::fmt::Display;

use tidelog_core::id::NodeId;
use tidelog_properties::Violation;

use crate::report::finding::Finding;
use crate::report::verdict::Verdict;

/// The findings reported so far, including those of disabled rules.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    found: Vec<(Verdict, Finding)>,
    /// The rare situations that the oracles have observed, for [`Tally::marks`](crate::Tally::marks).
    pub(crate) situations: BTreeSet<&'static str>,
}

impl Findings {
    /// Reports that broker `node` violated an invariant.
    pub(crate) fn invariant(&mut self, rule: &str, node: impl Display, message: String) {
        self.found.push((Verdict::Invariant, Finding::of_broker(rule, node, message)));
    }

    /// Reports that broker `node` failed to make progress.
    pub(crate) fn liveness(&mut self, rule: &str, node: impl Display, message: String) {
        self.found.push((Verdict::Liveness, Finding::of_broker(rule, node, message)));
    }

    /// Reports that `problem` persisted for `limit` microseconds although no fault interfered.
    pub(crate) fn late(&mut self, rule: &str, problem: &str, limit: u64, nodes: &[NodeId]) {
        let subjects = nodes.iter().map(|node| format!("broker {node}")).collect();
        self.report(Verdict::Liveness, rule, subjects, format!("after {} ms, {problem}", limit / 1_000));
    }

    /// Reports an invariant violation that a checker of `tidelog_properties` found.
    pub(crate) fn violation(&mut self, violation: Violation) {
        self.found.push((Verdict::Invariant, Finding::from(violation)));
    }

    /// Reports a finding about any `subjects` (see [`Finding::about`]). The first subject is part of the fingerprint.
    pub(crate) fn report(&mut self, verdict: Verdict, rule: &str, subjects: Vec<String>, message: String) {
        let finding = Finding {
            property: rule.to_owned(),
            sentence: message,
            evidence: Vec::new(),
            about: subjects,
            around: None,
        };
        self.found.push((verdict, finding));
    }

    pub(crate) fn push(&mut self, verdict: Verdict, finding: Finding) {
        self.found.push((verdict, finding));
    }

    pub(super) fn as_slice(&self) -> &[(Verdict, Finding)] {
        &self.found
    }
}
