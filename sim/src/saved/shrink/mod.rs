//! Makes a run that fails small: fewer faults, clients, turns of clients and brokers, calmer surroundings, less time.
//!
//! Whatever is left out of a run moves all that follows, so a failure that owes something to luck does not survive being cut down. So it is
//! first looked for anew, in *sketches*: shorter and thinner runs of the same kind under other seeds, as long as that is cheaper than the
//! second way. That is delta debugging (Zeller and Hildebrandt 2002): halves are left out, and single *entries* at last (faults, acts after
//! the heal, turns of clients), until without any one of them the run passes, or fails in another way.
//!
//! Effort is counted in steps of brokers, so the same run shrinks to the same on every machine.

mod case;
mod fingerprint;

use std::collections::BTreeSet;

pub use case::Case;
pub use fingerprint::Fingerprint;
use tidelog_core::rng::Rng;

use crate::random::streams;
use crate::saved::failure;
use crate::scenario::{Act, SECOND, Turn};

/// The most steps of sketches without a gain: about twenty seconds.
const SKETCH_STEPS_MAX: u64 = 2_500_000;

/// A run costs as much as so many steps besides its own.
const OVERHEAD: u64 = 500;

/// Of so few entries no sketch is made.
const FEW: usize = 24;

/// What came of running a case.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// Whether it failed in the way that is looked for.
    pub fails: bool,
    /// Of all brokers.
    pub steps: u64,
    /// When it ended, in virtual microseconds.
    pub micros: u64,
    /// Those that clients took.
    pub turns: Vec<Turn>,
}

/// Runs a case, for so many steps at most. `None` says that time is up.
pub type Runner<'a> = dyn FnMut(&Case, u64) -> Option<Attempt> + 'a;

/// A case that fails, and how it ran.
#[derive(Clone, Debug)]
pub struct Failing {
    /// What was run.
    pub case: Case,
    /// What came of it.
    pub attempt: Attempt,
}

impl Failing {
    /// Its faults, acts after the heal, and turns of clients.
    pub fn entries(&self) -> usize {
        self.case.plan.faults.len() + self.case.scenario.ending.len() + self.attempt.turns.len()
    }

    /// What it would take to leave out each entry once, in steps.
    fn weight(&self) -> u64 {
        (self.entries() as u64 + 1) * (self.attempt.steps + OVERHEAD)
    }
}

/// A small run that fails as `whole` does, and whether it is 1-minimal: it is, unless time was up.
pub fn shrink(whole: Failing, run: &mut Runner<'_>) -> (Failing, bool) {
    let rng = Rng::stream(whole.case.scenario.seed, &[streams::SKETCH]);
    let mut shrinker = Shrinker { best: whole, run, rng, passed: BTreeSet::new(), spent: 0, over: false };
    if shrinker.best.case.scenario.turns.is_empty() {
        while shrinker.sketch() {}
        // What is needed is known better once the rest is gone.
        while shrinker.outline() && shrinker.sketch() {
            while shrinker.sketch() {}
        }
    }
    // From now on clients stay, and act only when it matters.
    shrinker.list_turns();
    shrinker.change(Case::forget_rates);
    shrinker.entries();
    if shrinker.sooner() | shrinker.shorter_exam() {
        shrinker.entries();
    }
    (shrinker.best, !shrinker.over)
}

/// The smallest run that is known to fail, and what is tried with it. Each way says whether it came to anything.
struct Shrinker<'a, 'b> {
    best: Failing,
    run: &'a mut Runner<'b>,
    rng: Rng,
    /// Digests of cases that did not fail so: none is run twice.
    passed: BTreeSet<u64>,
    /// Steps.
    spent: u64,
    over: bool,
}

impl Shrinker<'_, '_> {
    fn attempt(&mut self, case: Case) -> Option<Failing> {
        self.spent += OVERHEAD;
        if self.over || !failure::can_run(&case.scenario, &case.plan) || self.passed.contains(&case.digest()) {
            return None;
        }
        // Some bugs have brokers talk for ever.
        let attempt = (self.run)(&case, 2 * self.best.attempt.steps + 50_000);
        self.over = attempt.is_none();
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
            case.scenario.turns.push(Turn::NONE);
        }
        if case == self.best.case {
            return false;
        }
        self.attempt(case).map(|failing| self.best = failing).is_some()
    }

    /// Looks for a sketch that fails, and is clearly lighter. Each length gets its share of the steps (Levin 1973).
    fn sketch(&mut self) -> bool {
        if self.best.entries() <= FEW {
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
        while self.spent < until && !self.over {
            let (spent, chaos) = lengths.iter_mut().min().expect("there is its own length");
            let (sketch, before) = (model.sketch(*chaos, &mut self.rng), self.spent);
            if let Some(lighter) = self.attempt(sketch).filter(|it| it.weight() < self.best.weight() * 4 / 5) {
                self.best = lighter;
                return true;
            }
            *spent += self.spent - before;
        }
        false
    }

    /// Leaves out faults, clients, brokers and what else there is. Whether that made the run clearly lighter.
    fn outline(&mut self) -> bool {
        let before = self.best.weight();
        self.thin(|case| &mut case.scenario.ending);
        self.sooner();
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

    /// The heal comes with the failure, or after the last fault, or everything in half the time.
    fn sooner(&mut self) -> bool {
        let before = self.best.case.scenario.chaos;
        let last = self.best.case.plan.faults.last().map_or(0, |timed| timed.at);
        for at in [last + SECOND, self.best.attempt.micros + 1] {
            self.change(|case| case.heal_at(at.min(case.scenario.chaos)));
        }
        while self.best.case.scenario.chaos > 2 * SECOND && self.change(|case| case.compress(case.scenario.chaos / 2)) {
        }
        self.best.case.scenario.chaos < before
    }

    /// An exam ends with the request whose answer is wrong.
    fn shorter_exam(&mut self) -> bool {
        let Some(Act::Exam { mut requests }) = self.best.case.scenario.ending.last().cloned() else { return false };
        let (before, last, mut too_few) = (requests, self.best.case.scenario.ending.len() - 1, 0);
        while too_few + 1 < requests {
            let half = requests.midpoint(too_few);
            match self.change(|case| case.scenario.ending[last] = Act::Exam { requests: half }) {
                true => requests = half,
                false => too_few = half,
            }
        }
        requests < before
    }

    /// Lists the turns that were taken, which changes nothing.
    fn list_turns(&mut self) {
        let taken = &self.best.attempt.turns;
        self.best.case.scenario.turns = if taken.is_empty() { vec![Turn::NONE] } else { taken.clone() };
    }

    /// Leaves out entries, until a whole round finds that each is needed.
    fn entries(&mut self) {
        loop {
            self.list_turns();
            let turns = self.thin(|case| &mut case.scenario.turns);
            if !(turns | self.thin(|case| &mut case.plan.faults) | self.thin(|case| &mut case.scenario.ending)) {
                return;
            }
        }
    }

    /// Leaves out what it can of a list, from its end: what comes late moves least.
    fn thin<T>(&mut self, list: fn(&mut Case) -> &mut Vec<T>) -> bool {
        let mut thinned = false;
        let mut size = list(&mut self.best.case).len();
        while size > 0 && !self.over {
            let mut end = list(&mut self.best.case).len();
            while end > 0 {
                let start = end.saturating_sub(size);
                thinned |= self.change(|case| drop(list(case).drain(start..end)));
                end = start;
            }
            size = if size == 1 { 0 } else { size.div_ceil(3) };
        }
        thinned
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shrinks a run that fails while two of its faults and these turns are there, in so many runs at most.
    fn shrunk(needed: &[Turn], mut runs: u32) -> (Failing, bool) {
        let case = Case::draw(7);
        let faults = [case.plan.faults[1].fault.clone(), case.plan.faults[4].fault.clone()];
        let mut run = |case: &Case, _| {
            runs = runs.checked_sub(1)?;
            let all = (1..=4).flat_map(|client| (1..100).map(move |nth| Turn { client, nth }));
            let listed = &case.scenario.turns;
            let turns: Vec<Turn> = all.filter(|turn| listed.is_empty() || listed.contains(turn)).collect();
            let struck = faults.iter().all(|fault| case.plan.faults.iter().any(|timed| timed.fault == *fault));
            let fails = struck && needed.iter().all(|turn| turns.contains(turn));
            Some(Attempt { fails, steps: 1_000, micros: case.scenario.chaos, turns })
        };
        let attempt = run(&case, 0).expect("there is time for one");
        shrink(Failing { case, attempt }, &mut run)
    }

    #[test]
    fn what_is_left_can_not_be_left_out() {
        for needed in [&[Turn { client: 2, nth: 17 }, Turn { client: 4, nth: 3 }][..], &[]] {
            let (small, minimal) = shrunk(needed, 500);
            assert!(minimal);
            assert_eq!((small.entries(), &small.attempt.turns[..]), (2 + needed.len(), needed));
            assert_eq!((small.case.scenario.producers.len(), small.case.scenario.rates.kill), (0, 0));
        }
    }

    #[test]
    fn what_there_is_when_time_is_up_is_not_called_minimal() {
        let (small, minimal) = shrunk(&[], 5);
        assert!(small.attempt.fails && !minimal);
    }
}
