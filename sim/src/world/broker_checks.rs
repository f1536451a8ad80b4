//! Checks how a broker reacts to failed writes, lost peers and damaged files.

use tidelog_core::coverage;
use tidelog_core::id::{FileId, NodeId};

use super::World;
use super::audit::report_restless_journal;
use crate::report::invariants;

/// A broker that relocates journal entries this often in one run is looping. Entries are relocated only once, when an
/// idle Raft group pins a journal file that is due for recycling.
const RELOCATIONS_MAX: u64 = 250;

impl World {
    /// Checks a broker that survived a step. The step reported a failed write of `failed_files`, or the loss of peer
    /// `lost`, if these are set.
    pub(super) fn check_after_step(
        &mut self,
        broker_index: u32,
        was_ready: bool,
        failed_files: Option<Vec<FileId>>,
        lost: Option<NodeId>,
    ) {
        let Some(process) = &self.hosts[broker_index as usize].process else { return };
        let (node, broker) = (NodeId(broker_index + 1), &process.broker);
        if !was_ready && broker.has_caught_up() {
            let replicas = broker.status().groups;
            self.oracles.notify(self.now, node, |oracle, cx| oracle.on_ready(cx, &replicas));
        }
        if let Some(file) = failed_files.into_iter().flatten().find(|file| broker.inspect().needs(*file)) {
            let message = format!(
                "broker {node} kept running after a write to {file} failed, although the contents of the file are \
                 now unknown"
            );
            self.oracles.findings.invariant("went-on", node, message);
        }
        if let Some((lost, group)) = lost.and_then(|lost| Some((lost, broker.inspect().follows(lost)?))) {
            let message = format!(
                "broker {node} still follows broker {lost} as the leader of {} after it was notified that broker \
                 {lost} is down",
                invariants::group_name(group)
            );
            self.oracles.findings.liveness("lost-leader-awaited", node, message);
        }
    }

    /// Checks that the injected faults explain a coverage point that a broker reached.
    pub(super) fn check_coverage_point(&mut self, broker_index: u32, point: &str) {
        let node = broker_index + 1;
        let damaged = point == coverage::DAMAGE_FOUND || point == coverage::SUSPENDED;
        if damaged && (!self.hosts[broker_index as usize].corrupted || self.hosts[broker_index as usize].repaired) {
            let message = format!(
                "broker {node} found corrupt files, although no fault other than crashes was injected: it relied on \
                 data that was not durable, and can repair the files only from another replica"
            );
            self.oracles.findings.invariant("damage-made", node, message);
        }
        if point == coverage::ENTRIES_CARRIED {
            self.hosts[broker_index as usize].relocations += 1;
            if self.hosts[broker_index as usize].relocations == RELOCATIONS_MAX {
                report_restless_journal(&mut self.oracles.findings, NodeId(node));
            }
        }
    }

    /// Reports a broker that halted without a cause.
    pub(super) fn on_unexpected_halt(&mut self, broker_index: u32, why: &str) {
        self.end_process(broker_index, false);
        let node = broker_index + 1;
        let message = format!("broker {node} halted, although no fault other than crashes was injected: {why}");
        self.oracles.findings.invariant("restart", node, message);
    }
}
