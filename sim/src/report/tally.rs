//! Counters of what happened in a run. They are used to detect vacuous runs and gaps in coverage.

use std::collections::BTreeMap;

use serde::Serialize;

/// The counters of one run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Tally {
    /// The number of injected faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// Records acknowledged to producers.
    pub acked: u64,
    /// Records read by consumers.
    pub polled: u64,
    /// Elections won, excluding the first in each Raft group.
    pub leader_changes: u64,
    /// Power losses on a disk with unsynced data.
    pub dirty_crashes: u64,
    /// Duplicated or long-delayed peer messages that reached a running broker.
    pub stray_messages: u64,
    /// Power losses of all brokers at once.
    pub blackouts: u64,
    /// Network partitions between brokers.
    pub partitions: u64,
    /// How often each rare situation occurred, by name.
    pub marks: BTreeMap<String, u64>,
}

impl Tally {
    pub(crate) fn fault(&mut self, kind: &str) {
        *self.faults.entry(kind.to_owned()).or_default() += 1;
    }

    pub(crate) fn mark(&mut self, name: &str) {
        match self.marks.get_mut(name) {
            Some(count) => *count += 1,
            None => {
                self.marks.insert(name.to_owned(), 1);
            }
        }
    }

    /// Whether any fault affected a broker's state, disk or connections. Every kind except a wall-clock jump counts.
    pub fn touched_state(&self) -> bool {
        self.faults.iter().any(|(kind, count)| *count > 0 && kind != "clock_jump")
    }
}
