//! Shrinks a failing run: fewer faults, clients, client turns and brokers, a more reliable network, and less time.
//!
//! Removing anything from a run changes the timing of everything after it, so a failure that depends on timing rarely
//! survives a plain removal. Shrinking therefore has two phases:
//!
//! 1. Search for the same failure in *sketches*: shorter, simpler variants of the run with other seeds. This continues
//!    for as long as it is cheaper than the second phase.
//! 2. Apply delta debugging (Zeller and Hildebrandt 2002): remove chunks, and finally single *entries* (faults,
//!    liveness checks and client turns). It ends when removing any one entry makes the run pass or fail differently.
//!
//! Effort is measured in broker steps, so a run shrinks to the same result on every machine.

mod case;
mod fingerprint;
mod mutation;

use std::collections::BTreeSet;

pub use case::Case;
pub use fingerprint::Fingerprint;
use tidelog_protocol::rng::Rng;

use crate::random::streams;
use crate::saved::failure;
use crate::scenario::{ClientTurn, LivenessCheck, SECOND};

/// The most steps to spend on sketches without an improvement. They take about twenty seconds.
const SKETCH_STEPS_MAX: u64 = 2_500_000;

/// The fixed cost of a run, expressed in steps.
const OVERHEAD_STEPS: u64 = 500;

/// A run with at most this many entries goes straight to delta debugging.
const SKETCH_ENTRIES_MIN: usize = 24;

/// The result of running a case.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// Whether the case reproduced the original failure.
    pub fails: bool,
    /// The number of steps taken by all brokers.
    pub steps: u64,
    /// The virtual time at the end of the run, in microseconds.
    pub micros: u64,
    /// The turns that clients took.
    pub turns: Vec<ClientTurn>,
}

/// Runs a case with a step limit. Returns `None` to stop shrinking, for example at a time limit.
pub type Runner<'a> = dyn FnMut(&Case, u64) -> Option<Attempt> + 'a;

/// A failing case and the result of running it.
#[derive(Clone, Debug)]
pub struct Failing {
    /// The inputs of the run.
    pub case: Case,
    /// The result of the run.
    pub attempt: Attempt,
}

impl Failing {
    /// The number of faults, liveness checks and client turns.
    pub fn entries(&self) -> usize {
        self.case.plan.faults.len() + self.case.scenario.ending.len() + self.attempt.turns.len()
    }

    /// The estimated cost, in steps, of trying to remove each entry once.
    fn weight(&self) -> u64 {
        (self.entries() as u64 + 1) * (self.attempt.steps + OVERHEAD_STEPS)
    }
}

/// Returns a smaller run that fails like `original`, and whether it is 1-minimal. It is, unless `run` returned `None`.
pub fn shrink(original: Failing, run: &mut Runner<'_>) -> (Failing, bool) {
    let rng = Rng::stream(original.case.scenario.seed, &[streams::SHRINK]);
    let mut shrinker = Shrinker { best: original, run, rng, passed: BTreeSet::new(), spent: 0, timed_out: false };
    if shrinker.best.case.scenario.turns.is_empty() {
        while shrinker.sketch() {}
        // Sketches of a simplified scenario are more likely to reproduce the failure.
        while shrinker.simplify_scenario() && shrinker.sketch() {
            while shrinker.sketch() {}
        }
    }
    // From here on, the set of clients is fixed and only their turns are removed.
    shrinker.list_turns();
    shrinker.change(Case::forget_rates);
    shrinker.entries();
    if shrinker.shorten() | shrinker.shorten_model_check() {
        shrinker.entries();
    }
    (shrinker.best, !shrinker.timed_out)
}

/// The smallest failing run so far. Each strategy returns whether it made progress.
struct Shrinker<'a, 'b> {
    best: Failing,
    run: &'a mut Runner<'b>,
    rng: Rng,
    /// Digests of the cases that did not reproduce the failure, so that none runs twice.
    passed: BTreeSet<u64>,
    /// The effort so far, in steps.
    spent: u64,
    timed_out: bool,
}

impl Shrinker<'_, '_> {
    fn attempt(&mut self, case: Case) -> Option<Failing> {
        self.spent += OVERHEAD_STEPS;
        if self.timed_out || !failure::can_run(&case.scenario, &case.plan) || self.passed.contains(&case.digest()) {
            return None;
        }
        // Limit the steps, because some bugs make brokers exchange messages forever.
        let attempt = (self.run)(&case, 2 * self.best.attempt.steps + 50_000);
        self.timed_out = attempt.is_none();
        let attempt = attempt?;
        self.spent += attempt.steps;
        if !attempt.fails {
            self.passed.insert(case.digest());
        }
        attempt.fails.then_some(Failing { case, attempt })
    }

    /// Keeps a change if the run still fails.
    fn change(&mut self, change: impl FnOnce(&mut Case)) -> bool {
        let mut case = self.best.case.clone();
        change(&mut case);
        if case.scenario.turns.is_empty() && !self.best.case.scenario.turns.is_empty() {
            case.scenario.turns.push(ClientTurn::NONE);
        }
        if case == self.best.case {
            return false;
        }
        self.attempt(case).map(|failing| self.best = failing).is_some()
    }

    /// Searches for a failing sketch that is at least a fifth cheaper. Each run length gets an equal share of the steps
    /// (Levin 1973).
    fn sketch(&mut self) -> bool {
        if self.best.entries() <= SKETCH_ENTRIES_MIN {
            return false;
        }
        let mut model = self.best.case.clone();
        if self.best.attempt.micros < model.scenario.chaos {
            model.heal_at(model.scenario.chaos.min(self.best.attempt.micros + SECOND));
            model.scenario.ending.clear();
        }
        let halves =
            std::iter::successors(Some(model.scenario.chaos), |chaos| (*chaos > 3 * SECOND).then_some(chaos / 2));
        let mut lengths: Vec<(u64, u64)> = halves.map(|chaos| (chaos / 1_000, chaos)).collect();
        let until = self.spent + (self.best.weight() / 8).min(SKETCH_STEPS_MAX);
        while self.spent < until && !self.timed_out {
            let (spent, chaos) = lengths.iter_mut().min().expect("the original length is always listed");
            let (sketch, before) = (model.sketch(*chaos, &mut self.rng), self.spent);
            if let Some(lighter) = self.attempt(sketch).filter(|it| it.weight() < self.best.weight() * 4 / 5) {
                self.best = lighter;
                return true;
            }
            *spent += self.spent - before;
        }
        false
    }

    /// Removes faults, clients, topics, brokers and optional features. Returns whether the cost fell by a third.
    fn simplify_scenario(&mut self) -> bool {
        let before = self.best.weight();
        self.thin(|case| &mut case.scenario.ending);
        self.shorten();
        self.thin(|case| &mut case.plan.faults);
        self.thin(|case| &mut case.scenario.consumers);
        self.thin(|case| &mut case.scenario.groups);
        self.thin(|case| &mut case.scenario.raw);
        self.thin(|case| &mut case.scenario.producers);
        for simpler in case::SIMPLER {
            self.change(|case| simpler(&mut case.scenario));
        }
        self.thin(|case| &mut case.scenario.topics);
        for brokers in [1, 3] {
            self.change(|case| case.keep_brokers(brokers));
        }
        self.best.weight() < before * 2 / 3
    }

    /// Shortens the fault phase: ends it after the last fault or at the failure, then halves it repeatedly.
    fn shorten(&mut self) -> bool {
        let before = self.best.case.scenario.chaos;
        let last = self.best.case.plan.faults.last().map_or(0, |timed| timed.at);
        for at in [last + SECOND, self.best.attempt.micros + 1] {
            self.change(|case| case.heal_at(at.min(case.scenario.chaos)));
        }
        while self.best.case.scenario.chaos > 2 * SECOND && self.change(|case| case.compress(case.scenario.chaos / 2)) {
        }
        self.best.case.scenario.chaos < before
    }

    /// Bisects the number of requests in a final model check, so that it ends with the first wrong response.
    fn shorten_model_check(&mut self) -> bool {
        let Some(LivenessCheck::Exam { mut requests }) = self.best.case.scenario.ending.last().cloned() else {
            return false;
        };
        let (before, last, mut too_few) = (requests, self.best.case.scenario.ending.len() - 1, 0);
        while too_few + 1 < requests {
            let half = requests.midpoint(too_few);
            match self.change(|case| case.scenario.ending[last] = LivenessCheck::Exam { requests: half }) {
                true => requests = half,
                false => too_few = half,
            }
        }
        requests < before
    }

    /// Lists the turns that were taken in the scenario, so that they can be removed. This does not change the run.
    fn list_turns(&mut self) {
        let taken = &self.best.attempt.turns;
        self.best.case.scenario.turns = if taken.is_empty() { vec![ClientTurn::NONE] } else { taken.clone() };
    }

    /// Removes entries until a full pass removes none.
    fn entries(&mut self) {
        loop {
            self.list_turns();
            let turns = self.thin(|case| &mut case.scenario.turns);
            if !(turns | self.thin(|case| &mut case.plan.faults) | self.thin(|case| &mut case.scenario.ending)) {
                return;
            }
        }
    }

    /// Removes as many items of a list as possible. It starts at the end, because later items affect less of the run.
    fn thin<T>(&mut self, list: fn(&mut Case) -> &mut Vec<T>) -> bool {
        let mut removed = false;
        let mut size = list(&mut self.best.case).len();
        while size > 0 && !self.timed_out {
            let mut end = list(&mut self.best.case).len();
            while end > 0 {
                let start = end.saturating_sub(size);
                removed |= self.change(|case| drop(list(case).drain(start..end)));
                end = start;
            }
            size = if size == 1 { 0 } else { size.div_ceil(3) };
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::plan::{Fault, Plan, TimedFault};
    use crate::scenario::{Scenario, Target};

    /// Shrinks a mock run that fails as long as it has two specific faults and the `needed` turns. Allows `runs`
    /// attempts.
    fn shrunk(needed: &[ClientTurn], mut runs: u32) -> (Failing, bool) {
        let kill = |nth| TimedFault { at: nth * SECOND / 2, fault: Fault::Kill { target: Target::Node(1), down: nth } };
        let mut case = Case { scenario: Scenario::example(), plan: Plan { faults: (1..9).map(kill).collect() } };
        case.scenario.rates.kill = 10;
        let faults = [case.plan.faults[1].fault.clone(), case.plan.faults[4].fault.clone()];
        let mut run = |case: &Case, _| {
            runs = runs.checked_sub(1)?;
            let all = (1..=4).flat_map(|client| (1..100).map(move |nth| ClientTurn { client, nth }));
            let listed = &case.scenario.turns;
            let turns: Vec<ClientTurn> = all.filter(|turn| listed.is_empty() || listed.contains(turn)).collect();
            let has_faults = faults.iter().all(|fault| case.plan.faults.iter().any(|timed| timed.fault == *fault));
            let fails = has_faults && needed.iter().all(|turn| turns.contains(turn));
            Some(Attempt { fails, steps: 1_000, micros: case.scenario.chaos, turns })
        };
        let attempt = run(&case, 0).expect("`runs` is at least 1");
        shrink(Failing { case, attempt }, &mut run)
    }

    #[test]
    fn shrinking_keeps_exactly_the_needed_entries() {
        for needed in [&[ClientTurn { client: 2, nth: 17 }, ClientTurn { client: 4, nth: 3 }][..], &[]] {
            let (small, minimal) = shrunk(needed, 500);
            assert!(minimal);
            assert_eq!((small.entries(), &small.attempt.turns[..]), (2 + needed.len(), needed));
            assert_eq!((small.case.scenario.producers.len(), small.case.scenario.rates.kill), (0, 0));
        }
    }

    #[test]
    fn result_after_a_timeout_is_not_minimal() {
        let (small, minimal) = shrunk(&[], 5);
        assert!(small.attempt.fails && !minimal);
    }
}
