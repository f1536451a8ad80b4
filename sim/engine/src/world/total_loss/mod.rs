//! Loses all disks, restores every node from a backup, and lets the run continue on the restored cluster.
//!
//! The clients and the oracles must then know of exactly what the backup holds. They do at the instant of its cut, but
//! the backup is complete only later. A [first pass](first_pass) of the same inputs therefore runs ahead, and the run
//! loses its disks when it reaches that instant. Only the state about Raft groups and the cluster id has to change.

mod first_pass;
mod restore;

use tidelog_protocol::mutants::Mutants;

use super::runtime::Runtime;
use crate::oracle::ablation::Without;
use crate::scenario::Scenario;
use crate::scenario::plan::Plan;
use crate::scenario::total_loss::allows_total_loss;
use first_pass::{FirstPass, Loss};
pub(super) use restore::lose_and_restore;

enum Stage {
    /// The first pass has yet to run, or to run again because the run has branched.
    Unplanned,
    /// The first pass has found no backup to restore.
    Impossible,
    Planned(Box<Loss>),
    Over,
}

/// Decides when the disks are lost.
pub(super) struct TotalLoss {
    first_pass: FirstPass,
    stage: Stage,
}

impl TotalLoss {
    /// Returns `None` unless the scenario has such a loss.
    pub(super) fn new(scenario: &Scenario, mutants: Mutants, without: &Without) -> Option<Box<Self>> {
        if !scenario.variations.total_loss || !allows_total_loss(scenario) {
            return None;
        }
        let first_pass = FirstPass { mutants, without: without.clone(), branches: Vec::new() };
        Some(Box::new(Self { first_pass, stage: Stage::Unplanned }))
    }

    /// Records that the run makes other random choices from now on, so that the planned backup will not exist.
    pub(super) fn on_branch(&mut self, branch: (u64, u64)) {
        if !matches!(self.stage, Stage::Over) {
            self.first_pass.branches.insert(0, branch);
            self.stage = Stage::Unplanned;
        }
    }

    /// Returns the loss if it precedes the next event, and is not after the time `end`.
    ///
    /// It is no event itself, because the queue must be the same as in the first pass.
    pub(super) fn take_due(&mut self, rt: &Runtime, plan: &Plan, end: u64) -> Option<Box<Loss>> {
        if matches!(self.stage, Stage::Unplanned) {
            self.stage = self.first_pass.run(rt, plan).map_or(Stage::Impossible, Stage::Planned);
        }
        if !matches!(&self.stage, Stage::Planned(loss) if loss.at <= end && loss.at < rt.queue.next_at()) {
            return None;
        }
        let Stage::Planned(loss) = std::mem::replace(&mut self.stage, Stage::Over) else { return None };
        Some(loss)
    }
}
