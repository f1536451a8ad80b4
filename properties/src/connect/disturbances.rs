//! Checks that a change to one connector causes no rebalance and leaves the tasks of other connectors running.

use crate::violation::Violations;
use crate::{DetailedViolation, Details, Fact, Subject};

/// Checks the rule `undisturbed`.
#[derive(Debug, Default)]
pub struct Disturbances {
    changed: Option<String>,
    violations: Violations,
}

impl Disturbances {
    /// Starts a period in which the cluster is stable, no fault occurs, and only this connector is changed.
    pub fn begin_changes(&mut self, connector: &str) {
        self.changed = Some(connector.to_owned());
    }

    /// Ends that period.
    pub fn end_changes(&mut self) {
        self.changed = None;
    }

    /// Checks that a worker had a reason to start or stop a task of this connector.
    pub fn task_started_or_stopped(&mut self, connector: &str, at: u64) {
        if self.changed.as_ref().is_some_and(|changed| changed != connector) {
            self.report(&format!("a worker started or stopped a task of {connector}"), at);
        }
    }

    /// Checks that a worker had a reason to join its group again.
    pub fn worker_rejoined(&mut self, at: u64) {
        self.report("a worker joined its group again", at);
    }

    fn report(&mut self, disturbance: &str, at: u64) {
        let Some(changed) = &self.changed else { return };
        self.violations.add("undisturbed", String::new(), || {
            let details = Details::new(format!("only the tasks of {changed} are affected"), disturbance)
                .about([Subject::Connect, Subject::Connector(changed.clone())])
                .fact(Fact::new(at, format!("Without a fault, {disturbance}")));
            (format!("While only the connector {changed} was changed, {disturbance}."), details)
        });
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}
