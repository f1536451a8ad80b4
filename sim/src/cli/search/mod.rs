//! Chooses the runs of a campaign by what earlier runs have reached.
//!
//! A search starts with a corpus. After that, it takes [`TURNS`] between new seeds, runs of one feature, repetitions
//! with a fault at a commit point, and mutations of the runs that reached a rare [`Point`]. Each choice depends only on
//! the runs before a [`horizon`], in the order of their numbers, so the number of threads and their timing change
//! nothing.

mod aims;
pub(super) mod corpus;
mod edges;
mod features;
mod reach;

use std::collections::BTreeMap;
use std::rc::Rc;

use tidelog_protocol::rng::Rng;
use tidelog_sim::shrink::Case;

use aims::Aims;
use features::Features;
use reach::Point;
pub(super) use reach::Reach;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Seed,
    Feature,
    Repetition,
    Mutation,
}

/// The order of the runs after the corpus.
const TURNS: [Turn; 8] = {
    use Turn::{Feature, Mutation, Repetition, Seed};
    [Seed, Feature, Repetition, Feature, Seed, Feature, Repetition, Mutation]
};
/// A mutation is aimed at the best of this many random points.
const CANDIDATES: usize = 32;

/// The next run of a search.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Choice {
    Seed,
    Case(Box<Case>),
}

/// A run that is the cheapest to reach some point, or that is to be repeated.
struct Kept {
    case: Case,
    points: Vec<Point>,
    cost: u64,
}

impl Kept {
    /// Whether the run has one broker. Such runs are the cheapest, but they test no failover.
    fn is_single(&self) -> bool {
        self.case.scenario.brokers == 1
    }
}

/// The statistics of a point.
struct Known {
    /// The number of runs that have reached it, and of the mutations that were aimed at it.
    count: u64,
    cheapest: Rc<Kept>,
    /// When that run reached it.
    moment: u64,
}

pub(super) struct Search {
    rng: Rng,
    /// The runs to start with. One is removed once it has passed.
    corpus: BTreeMap<u64, Case>,
    /// The number of runs that were chosen. Runs are numbered from 0.
    chosen: u64,
    /// The number of runs whose results are in `known`.
    counted: u64,
    /// The results of later runs.
    finished: BTreeMap<u64, Option<(Case, Reach)>>,
    known: Vec<Known>,
    index: BTreeMap<Point, usize>,
    aims: Aims,
    features: Features,
}

/// Returns how many runs must have finished before this one is chosen. The distance lets threads work in parallel.
fn horizon(number: u64) -> u64 {
    number.saturating_sub((number / 16).clamp(24, 1_024))
}

impl Search {
    pub(super) fn new(seed: u64, corpus: Vec<Case>) -> Self {
        Self {
            rng: Rng::stream(seed, &[]),
            corpus: (0..).zip(corpus).collect(),
            chosen: 0,
            counted: 0,
            finished: BTreeMap::new(),
            known: Vec::new(),
            index: BTreeMap::new(),
            aims: Aims::default(),
            features: Features::default(),
        }
    }

    /// Chooses the next run, or returns `None` if an earlier one must finish first.
    pub(super) fn choose(&mut self) -> Option<Choice> {
        let turn = TURNS[(self.chosen % TURNS.len() as u64) as usize];
        let choice = match self.corpus.get(&self.chosen) {
            Some(case) => Choice::Case(Box::new(case.clone())),
            None if turn == Turn::Seed => Choice::Seed,
            None => {
                self.count_until(horizon(self.chosen))?;
                let case = match turn {
                    Turn::Feature => self.features.next(&mut self.rng),
                    Turn::Repetition => self.aims.next(&mut self.rng),
                    Turn::Seed | Turn::Mutation => self.mutate(),
                };
                case.map_or(Choice::Seed, |case| Choice::Case(Box::new(case)))
            }
        };
        self.chosen += 1;
        Some(choice)
    }

    /// Takes the result of a run, which is `None` unless it passed. A mutation of a failing run would mostly repeat its
    /// failure, and the oracles have checked little of a vacuous one.
    pub(super) fn finish(&mut self, number: u64, result: Option<(Case, Reach)>) {
        if result.is_some() {
            self.corpus.remove(&number);
        }
        self.finished.insert(number, result);
    }

    /// Ends the search, and returns the best runs as the text of a corpus.
    pub(super) fn into_corpus(mut self) -> String {
        self.count_until(self.chosen);
        let mut runs: Vec<&Kept> = Vec::new();
        for known in &self.known {
            if !runs.iter().any(|run| std::ptr::eq(*run, &*known.cheapest)) {
                runs.push(&known.cheapest);
            }
        }
        // The runs that the search has not tried, or that have failed, must stay.
        corpus::text(self.corpus.values().chain(corpus::select(&runs)))
    }

    fn count_until(&mut self, end: u64) -> Option<()> {
        while self.counted < end {
            if let Some((case, reach)) = self.finished.remove(&self.counted)? {
                self.count(case, &reach);
            }
            self.counted += 1;
        }
        Some(())
    }

    fn count(&mut self, case: Case, reach: &Reach) {
        let run = Rc::new(Kept { case, points: reach.moments.keys().copied().collect(), cost: reach.cost.max(1) });
        self.aims.add(&run, &reach.passes);
        self.features.add(&run.case.scenario.focus(), run.cost);
        for (&point, &moment) in &reach.moments {
            let nth = *self.index.entry(point).or_insert_with(|| {
                self.known.push(Known { count: 0, cheapest: Rc::clone(&run), moment });
                self.known.len() - 1
            });
            let known = &mut self.known[nth];
            known.count += 1;
            if (run.is_single(), run.cost) < (known.cheapest.is_single(), known.cheapest.cost) {
                known.cheapest = Rc::clone(&run);
                known.moment = moment;
            }
        }
    }

    /// Mutates a cheap run that reached a rare point.
    fn mutate(&mut self) -> Option<Case> {
        if self.known.is_empty() {
            return None;
        }
        let candidates = (0..CANDIDATES).map(|_| self.rng.below(self.known.len() as u64) as usize);
        let best = candidates.min_by_key(|nth| self.known[*nth].count * self.known[*nth].cheapest.cost)?;
        let known = &mut self.known[best];
        known.count += 1;
        Some(known.cheapest.case.mutated(known.moment, &mut self.rng))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the choices and the corpus of a search with made-up results. Of the `jobs` runs in progress, the latest
    /// finishes first.
    fn search(jobs: usize) -> (Vec<Case>, String) {
        let mut search = Search::new(7, vec![Case::draw(1_001)]);
        let mut cases: Vec<Case> = Vec::new();
        let mut running = Vec::new();
        loop {
            while running.len() < jobs && cases.len() < 80 {
                let Some(choice) = search.choose() else { break };
                running.push(cases.len());
                cases.push(match choice {
                    Choice::Seed => Case::draw(cases.len() as u64),
                    Choice::Case(case) => *case,
                });
            }
            let Some(number) = running.pop() else { return (cases, search.into_corpus()) };
            let case = cases[number].clone();
            let moments = case.plan.faults.iter().map(|timed| (Point::Edge(timed.at as u32 % 500), timed.at)).collect();
            let reach = Reach { moments, cost: case.scenario.chaos, ..Reach::default() };
            search.finish(number as u64, Some((case, reach)));
        }
    }

    #[test]
    fn choices_do_not_depend_on_the_number_of_jobs() {
        let (cases, corpus) = search(1);
        assert_eq!(cases[0], Case::draw(1_001));
        assert!(cases.iter().zip(0..).skip(1).any(|(case, number)| *case != Case::draw(number)), "nothing was mutated");
        for jobs in [2, 64] {
            assert!(search(jobs) == (cases.clone(), corpus.clone()), "{jobs} jobs");
        }
    }

    #[test]
    fn mutations_start_from_the_cheapest_run_that_reached_a_rare_point() {
        let mut search = Search::new(7, Vec::new());
        for seed in 1..=50 {
            let mut case = Case::draw(1);
            case.scenario.settle += seed;
            let rare = [7, 9].contains(&seed).then_some(Point::Mark(0));
            let moments = [Point::Mark(1)].into_iter().chain(rare).map(|point| (point, 0)).collect();
            search.count(case, &Reach { moments, cost: 1_000 - seed, ..Reach::default() });
        }
        let settles: Vec<u64> = (0..10).map(|_| search.mutate().unwrap().scenario.settle % 100).collect();
        // A mutation that adds a feature draws the setting again.
        assert!(settles.contains(&9) && settles.iter().all(|settle| [0, 9].contains(settle)), "{settles:?}");
    }
}
