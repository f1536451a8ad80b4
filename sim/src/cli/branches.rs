//! Lets a campaign repeat the rare moments that its seeds reach, each with another continuation.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use tidelog_core::mutants::Mutants;
use tidelog_sim::{Options, Outcome, World};

use super::pool;

/// A moment is rare if at most one in this many seeds has reached it.
const RARITY: u64 = 25;

/// The number of seeds so far, and of those that have reached each kind of moment.
#[derive(Default)]
pub(super) struct Branches(Mutex<(u64, BTreeMap<&'static str, u64>)>);

impl Branches {
    /// Counts the moments of a seed. Returns the step of the rarest, if that is rare.
    fn choose(&self, moments: impl Iterator<Item = (&'static str, u64)>) -> Option<u64> {
        let (seeds, counts) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *seeds += 1;
        let counted =
            moments.map(|(name, step)| (*counts.entry(name).and_modify(|count| *count += 1).or_insert(1), step));
        counted.min().filter(|(count, _)| count * RARITY <= *seeds).map(|(_, step)| step)
    }

    /// Runs a branch of a finished run, if that has a rare moment.
    pub(super) fn run(&self, finished: &World, mutants: Mutants) -> Option<(World, Outcome)> {
        let step = self.choose(finished.moments())?;
        let (scenario, plan) = finished.inputs();
        let mut scenario = scenario.clone();
        scenario.branch_after(step);
        let mut world = World::new(scenario, plan.clone(), Options { mutants, ..Options::default() });
        let outcome = pool::finish(&mut world);
        Some((world, outcome))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_moment_that_few_seeds_reach_gets_a_branch() {
        let branches = Branches::default();
        for _ in 1..RARITY {
            assert_eq!(branches.choose([("common", 5)].into_iter()), None);
        }
        assert_eq!(branches.choose([("common", 5), ("rare", 9)].into_iter()), Some(9));
        assert_eq!(branches.choose([("common", 5), ("rare", 9)].into_iter()), None);
    }
}
