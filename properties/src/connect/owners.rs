//! Checks that a task, or a source partition, never has two owners that act at the same time.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::evidence;
use crate::violation::{Violation, Violations};

/// Checks the rule `single-owner`. An owner is identified by the epoch of its assignment.
#[derive(Debug, Default)]
pub struct Owners {
    /// For each resource, when each epoch first acted.
    first_actions: BTreeMap<String, BTreeMap<u64, u64>>,
    unreliable_until: Option<u64>,
    violations: Violations,
}

impl Owners {
    /// Records a fault, such as a stopped clock, that can make a lease outlast its session. Owners may overlap up to
    /// the time `until`.
    pub fn leases_unreliable(&mut self, until: u64) {
        self.unreliable_until = self.unreliable_until.max(Some(until));
    }

    /// Checks an action that the owner with this epoch decided on at the time `at` or later. `action` completes the
    /// sentence "The old owner ...".
    ///
    /// An owner's first action must be reported with its exact time.
    pub fn acted(&mut self, resource: &str, epoch: u64, at: u64, action: &str) {
        let epochs = self.first_actions.entry(resource.to_owned()).or_default();
        epochs.entry(epoch).or_insert(at);
        if self.unreliable_until.is_some_and(|until| at <= until) {
            return;
        }
        let Some((later, since)) = epochs.range((Excluded(epoch), Unbounded)).find(|(_, since)| **since < at) else {
            return;
        };
        self.violations.add("single-owner", resource.to_owned(), || {
            let message = format!("The old owner of {resource} {action} after the new owner had started.");
            let lines = vec![
                evidence(*since, format!("the owner with epoch {later} started")),
                evidence(at, format!("the owner with epoch {epoch} {action}")),
            ];
            (message, lines)
        });
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        self.violations.clone().into_vec()
    }
}
