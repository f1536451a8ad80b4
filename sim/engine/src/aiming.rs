//! Counts the commit points that a run passes, and decides at which of them its [`Aim`] strikes.

use std::collections::BTreeMap;

use tidelog_broker::commit_point::CommitPoint;
use tidelog_protocol::rng::Rng;

use crate::random::streams;
use crate::report::tally::Pass;
use crate::scenario::aim::{Aim, AimedFault, Mishap};

/// The most operations in flight that faults are aimed at.
const OPERATIONS_MAX: usize = 6;
/// The share of the later passes, per thousand, at which another fault strikes.
const LATER_PER_MILLE: u64 = 400;

#[derive(Debug)]
pub(crate) struct Aiming {
    aim: Option<Aim>,
    pub(crate) rng: Rng,
    counts: BTreeMap<CommitPoint, u32>,
    /// The first passes of each kind, and ever fewer of the later ones.
    pub(crate) passes: Vec<Pass>,
    /// No further fault strikes until this time, so that the cluster also makes progress.
    pub(crate) rests_until: u64,
    /// Whether the traffic has stopped.
    pub(crate) is_quiet: bool,
}

impl Default for Aiming {
    fn default() -> Self {
        Self::new(None, 0)
    }
}

impl Aiming {
    pub(crate) fn new(aim: Option<Aim>, seed: u64) -> Self {
        let rng = Rng::stream(seed, &[streams::AIM]);
        Self { aim, rng, counts: BTreeMap::new(), passes: Vec::new(), rests_until: 0, is_quiet: false }
    }

    /// Counts a pass, and returns the fault that strikes there. `count_operations` counts those in flight.
    ///
    /// A run costs the same with one fault as with several. So after the pass of the aim, further faults strike at some
    /// passes of its kind.
    pub(crate) fn pass(
        &mut self,
        now: u64,
        point: CommitPoint,
        count_operations: &dyn Fn() -> usize,
    ) -> Option<AimedFault> {
        let count = self.counts.entry(point).or_default();
        let nth = std::mem::replace(count, *count + 1);
        let operations = || count_operations().min(OPERATIONS_MAX) as u8;
        if nth < 4 || nth.is_power_of_two() {
            self.passes.push(Pass { point, nth, at: now, operations: operations() });
        }
        let aim = self.aim.filter(|aim| aim.point == point && aim.nth <= nth && !self.is_quiet)?;
        if aim.nth == nth {
            self.is_quiet = aim.fault == AimedFault::Quiet;
            return Some(aim.fault);
        }
        if now < self.rests_until || !self.rng.per_mille(LATER_PER_MILLE) {
            return None;
        }
        let operations = operations();
        if aim.fault == AimedFault::Crash && self.rng.per_mille(500) || operations == 0 {
            return Some(AimedFault::Crash);
        }
        let position = self.rng.below(operations.into()) as u8;
        Some(AimedFault::Operation(position, Mishap::ALL[self.rng.below(3) as usize]))
    }
}
