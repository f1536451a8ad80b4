//! A campaign: what came of very many seeds, in a file that can be gone on with, and joined with others.
//!
//! Everything but the timings is a sum over seeds, each counted once: in whatever order, by however many processes they were run, the file
//! is the same.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tidelog_sim::shrink::Fingerprint;
use tidelog_sim::{Outcome, Verdict};

use super::args::Plant;
use super::report;

/// The version of the file.
const VERSION: u32 = 1;

/// No campaign comes to so much of anything: what can be added to that fits, too.
const SUM_MAX: u64 = 1 << 56;

/// A situation that was to be met so many times, going by another campaign, and never was, has vanished: by chance it would be so once in
/// a hundred thousand times (e to the power of -12).
const EXPECTED: u64 = 12;

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Campaign {
    version: u32,
    /// Which build of the simulator ran the seeds: another may see other things in them.
    pub(crate) simulator: String,
    /// The bug that was planted, if one was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mutant: Option<String>,
    pub(crate) seeds: u64,
    /// Which they are: the first of each range, and the last.
    ran: Vec<(u64, u64)>,
    simulated_seconds: u64,
    /// What is left of a second.
    simulated_micros: u64,
    steps: u64,
    acknowledged: u64,
    read: u64,
    /// The sum of the hashes of all traces.
    traces: u64,
    /// Seeds in which too little happened.
    vacuous: u64,
    /// By what is wrong, and with what kind of thing.
    failures: BTreeMap<String, Failure>,
    /// In how many seeds each fault struck.
    faults: BTreeMap<String, u64>,
    /// In how many seeds each rare situation was met.
    situations: BTreeMap<String, u64>,
    pub(crate) timings: Timings,
}

/// Runs that fail in the same way.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Failure {
    seeds: u64,
    /// The smallest.
    seed: u64,
    /// Of that one.
    verdict: Verdict,
    sentence: String,
}

/// What another run of the same seeds would not repeat.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Timings {
    /// All jobs together.
    pub(crate) job_millis: u64,
}

impl Campaign {
    /// One in which nothing was run yet.
    pub(crate) fn new(simulator: String, mutant: Option<String>) -> Self {
        Self {
            version: VERSION,
            simulator,
            mutant,
            seeds: 0,
            ran: Vec::new(),
            simulated_seconds: 0,
            simulated_micros: 0,
            steps: 0,
            acknowledged: 0,
            read: 0,
            traces: 0,
            vacuous: 0,
            failures: BTreeMap::new(),
            faults: BTreeMap::new(),
            situations: tidelog_core::coverage::ALL.iter().map(|name| ((*name).to_owned(), 0)).collect(),
            timings: Timings::default(),
        }
    }

    /// Reads one from a file.
    pub(crate) fn load(file: &Path) -> Result<Self, String> {
        let told = |what: String| format!("{}: {what}", file.display());
        let text = super::out::read(file).map_err(|error| told(error.to_string()))?;
        let campaign: Self = serde_json::from_str(&text)
            .map_err(|error| told(format!("this is no whole report of a campaign ({error})")))?;
        if campaign.version != VERSION {
            return Err(told(format!("version {} of reports, this program reads {VERSION}", campaign.version)));
        }
        let ascending = campaign.ran.windows(2).all(|two| two[0].1 < two[1].0);
        let counted = campaign
            .ran
            .iter()
            .try_fold(0_u64, |sum, (first, last)| last.checked_sub(*first)?.checked_add(1)?.checked_add(sum));
        if !ascending || counted != Some(campaign.seeds) || !campaign.adds_up() {
            return Err(told("it was edited: its figures do not add up".to_owned()));
        }
        Ok(campaign)
    }

    /// Whether nothing was met in more seeds than there are, every failure is one, of a seed that ran, and no sum is near what it can hold.
    fn adds_up(&self) -> bool {
        let failed = self.failures.values().map(|failure| failure.seeds);
        let met = self.faults.values().chain(self.situations.values()).copied();
        let sums = [self.simulated_seconds, self.steps, self.acknowledged, self.read, self.timings.job_millis];
        let sound = self.simulated_micros < 1_000_000 && sums.iter().all(|sum| *sum < SUM_MAX);
        let real = |failure: &Failure| {
            let ran = self.next_from(failure.seed) != Some(failure.seed);
            ran && failure.seeds > 0 && !matches!(failure.verdict, Verdict::Pass | Verdict::Vacuous)
        };
        sound
            && self.failures.values().all(real)
            && met.chain(failed).chain([self.vacuous]).all(|seeds| seeds <= self.seeds)
    }

    /// Writes it to a file, which holds what it held before until all is written.
    pub(crate) fn save(&self, file: &Path) -> Result<(), String> {
        super::out::write(file, &self.text())
    }

    /// As it stands in the file.
    pub(crate) fn text(&self) -> String {
        serde_json::to_string_pretty(self).expect("a campaign is plain data") + "\n"
    }

    /// The first seed that was not run, from this one on.
    pub(crate) fn next_from(&self, seed: u64) -> Option<u64> {
        match self.ran.iter().find(|(first, last)| (*first..=*last).contains(&seed)) {
            Some((_, last)) => last.checked_add(1),
            None => Some(seed),
        }
    }

    /// The first seed of all.
    pub(crate) fn first(&self) -> Option<u64> {
        self.ran.first().map(|range| range.0)
    }

    /// The first and the last seed of the first range that was not run, between two that were.
    pub(crate) fn first_gap(&self) -> Option<(u64, u64)> {
        self.ran.get(1).map(|second| (self.ran[0].1 + 1, second.0 - 1))
    }

    /// Counts a range of seeds as run. None if one of them was already.
    fn cover(&mut self, first: u64, last: u64) -> Option<()> {
        let at = self.ran.partition_point(|range| range.0 < first);
        if self.ran.get(at).is_some_and(|next| next.0 <= last) || at > 0 && self.ran[at - 1].1 >= first {
            return None;
        }
        self.ran.insert(at, (first, last));
        if self.ran.get(at + 1).is_some_and(|next| last + 1 == next.0) {
            self.ran[at].1 = self.ran.remove(at + 1).1;
        }
        if at > 0 && self.ran[at - 1].1 + 1 == first {
            self.ran[at - 1].1 = self.ran.remove(at).1;
        }
        Some(())
    }

    fn simulated(&mut self, seconds: u64, micros: u64) {
        let micros = self.simulated_micros + micros;
        self.simulated_seconds += seconds + micros / 1_000_000;
        self.simulated_micros = micros % 1_000_000;
    }

    fn failed(&mut self, what: String, failure: Failure) {
        let seeds = failure.seeds;
        let known = self.failures.entry(what).or_insert_with(|| Failure { seeds: 0, ..failure.clone() });
        let seeds = known.seeds + seeds;
        if failure.seed < known.seed {
            *known = failure;
        }
        known.seeds = seeds;
    }

    /// A seed was run.
    pub(crate) fn add(&mut self, outcome: &Outcome) {
        self.cover(outcome.seed, outcome.seed).expect("no seed is run twice");
        self.seeds += 1;
        self.simulated(0, outcome.sim_micros);
        self.steps += outcome.steps;
        self.acknowledged += outcome.tally.acked;
        self.read += outcome.tally.polled;
        self.traces = self.traces.wrapping_add(outcome.trace_hash);
        self.vacuous += u64::from(outcome.verdict == Verdict::Vacuous);
        for (name, count) in &outcome.tally.faults {
            *self.faults.entry(name.clone()).or_default() += u64::from(*count > 0);
        }
        for (name, count) in &outcome.tally.marks {
            *self.situations.entry(name.clone()).or_default() += u64::from(*count > 0);
        }
        if let Some(fingerprint) = Fingerprint::of(outcome) {
            let sentence = report::sentence(outcome).to_owned();
            let failure = Failure { seeds: 1, seed: outcome.seed, verdict: outcome.verdict, sentence };
            self.failed(fingerprint.to_string(), failure);
        }
    }

    /// A seed does not come to its end.
    pub(crate) fn hangs(&mut self, seed: u64) {
        self.cover(seed, seed).expect("no seed is run twice");
        self.seeds += 1;
        let sentence = "the run does not come to its end".to_owned();
        self.failed("hangs".to_owned(), Failure { seeds: 1, seed, verdict: Verdict::Liveness, sentence });
    }

    /// Joins the seeds of another campaign.
    ///
    /// # Errors
    ///
    /// That the two do not belong together, or share a seed.
    pub(crate) fn join(&mut self, other: &Self) -> Result<(), String> {
        if (&self.simulator, &self.mutant) != (&other.simulator, &other.mutant) {
            return Err("it was made by another build of the simulator, or with another planted bug".to_owned());
        }
        for (first, last) in &other.ran {
            self.cover(*first, *last).ok_or_else(|| format!("seeds from {first:#x} to {last:#x} were run by both"))?;
        }
        self.seeds += other.seeds;
        self.simulated(other.simulated_seconds, other.simulated_micros);
        self.steps += other.steps;
        self.acknowledged += other.acknowledged;
        self.read += other.read;
        self.traces = self.traces.wrapping_add(other.traces);
        self.vacuous += other.vacuous;
        for (all, more) in [(&mut self.faults, &other.faults), (&mut self.situations, &other.situations)] {
            more.iter().for_each(|(name, seeds)| *all.entry(name.clone()).or_default() += seeds);
        }
        for (what, failure) in &other.failures {
            self.failed(what.clone(), failure.clone());
        }
        self.timings.job_millis += other.timings.job_millis;
        Ok(())
    }

    /// Situations that are known from another campaign, and so common there that they should have been met here, and were not.
    pub(crate) fn vanished(&self, known: &Self) -> Vec<String> {
        let expected = |seeds: u64| u128::from(seeds) * u128::from(self.seeds);
        let least = u128::from(EXPECTED) * u128::from(known.seeds.max(1));
        let missed = |name: &str| self.situations.get(name).is_none_or(|seeds| *seeds == 0);
        let vanished = known.situations.iter().filter(|(name, seeds)| expected(**seeds) >= least && missed(name));
        vanished.map(|(name, _)| name.clone()).collect()
    }

    /// The gravest verdict.
    pub(crate) fn verdict(&self) -> Verdict {
        let gravest = self.failures.values().min_by_key(|failure| (failure.verdict, failure.seed));
        gravest.map_or(Verdict::Pass, |failure| failure.verdict)
    }

    /// For people.
    pub(crate) fn sum_up(&self) -> String {
        let plant = Plant { mutant: self.mutant.clone() };
        let Self { seeds, simulated_seconds, acknowledged, vacuous, .. } = self;
        let mut text = format!("{seeds} seeds, {simulated_seconds} s simulated, {acknowledged} records acknowledged");
        text += &format!("; {vacuous} tested too little\n");
        for (what, Failure { seeds, seed, verdict, sentence }) in &self.failures {
            let name = verdict.name().to_uppercase();
            text += &format!("{name}  {what}, {seeds} seeds, the first {seed:#x}: {sentence}\n");
            text += &format!("  {}\n", report::replay_command(*seed, &plant));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use tidelog_sim::Tally;

    use super::*;

    fn empty() -> Campaign {
        Campaign::new("a".to_owned(), None)
    }

    /// What could have come of a seed; every third fails.
    fn outcome(seed: u64) -> Outcome {
        let marks = [(format!("mark-{}", seed % 2), 2)].into();
        Outcome {
            seed,
            verdict: if seed.is_multiple_of(3) { Verdict::Liveness } else { Verdict::Pass },
            trace_hash: u64::MAX / seed,
            sim_micros: seed * 700_000,
            steps: seed,
            tally: Tally { acked: seed, polled: 2 * seed, marks, ..Tally::default() },
            findings: Vec::new(),
            chain: Vec::new(),
        }
    }

    #[test]
    fn in_whatever_order_and_parts_seeds_are_run_the_report_is_the_same() {
        let outcomes: Vec<Outcome> = (1..=7).map(outcome).collect();
        let mut whole = empty();
        outcomes.iter().for_each(|outcome| whole.add(outcome));
        let (mut odd, mut even) = (empty(), empty());
        for (nth, outcome) in outcomes.iter().enumerate().rev() {
            if nth % 2 == 0 { &mut even } else { &mut odd }.add(outcome);
        }
        assert_eq!(odd.ran, [(2, 2), (4, 4), (6, 6)]);
        assert_eq!((odd.first_gap(), whole.first_gap()), (Some((3, 3)), None));
        let before = odd.clone();
        odd.join(&even).expect("they share no seed");
        assert_eq!(odd.text(), whole.text());
        assert_eq!(odd.ran, [(1, 7)]);
        assert!(odd.clone().join(&before).is_err(), "no seed counts twice");
        assert_eq!((whole.next_from(1), whole.next_from(9)), (Some(8), Some(9)));
    }

    #[test]
    fn a_common_situation_that_is_not_met_has_vanished() {
        let (mut known, mut now) = (empty(), empty());
        (known.seeds, now.seeds) = (10_000, 100);
        known.situations.extend([("common".to_owned(), 2_000), ("rare".to_owned(), 900)]);
        assert_eq!(now.vanished(&known), ["common"]);
        now.situations.insert("common".to_owned(), 1);
        assert_eq!(now.vanished(&known), [""; 0]);
    }

    #[test]
    fn a_file_that_was_cut_or_edited_is_refused() {
        let file = std::env::temp_dir().join(format!("tidelog-campaign-{}", std::process::id()));
        let mut campaign = empty();
        campaign.hangs(7);
        campaign.save(&file).expect("it can be written");
        assert_eq!(Campaign::load(&file), Ok(campaign.clone()));
        let text = campaign.text();
        let edited = |from: &str, to: &str| {
            assert!(text.contains(from), "{from} is in it");
            text.replace(from, to)
        };
        let more = edited("\"seeds\": 1,\n  \"ran\"", "\"seeds\": 2,\n  \"ran\"");
        let endless = edited("\"steps\": 0", &format!("\"steps\": {}", u64::MAX));
        let (passed, other) = (edited("\"liveness\"", "\"pass\""), edited("\"seed\": 7", "\"seed\": 8"));
        for bad in [&text[..text.len() / 2], "", &more, &endless, &passed, &other] {
            std::fs::write(&file, bad).expect("it can be written");
            assert!(Campaign::load(&file).is_err());
        }
        std::fs::remove_file(&file).expect("it is there");
    }
}
