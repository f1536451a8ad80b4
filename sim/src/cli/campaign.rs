//! The report of a campaign: the results of many seeds, in a file that can be resumed and merged.
//!
//! Every field except the timings and the branches is a sum over seeds, and each seed counts once. The report is
//! therefore the same regardless of the order of the seeds and the number of processes that ran them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use tidelog_sim::shrink::Fingerprint;
use tidelog_sim::{Outcome, Scenario, Tally, Verdict};

use super::args::Plant;
use super::pairs::PairTable;
use super::report;

/// The version of the report format.
const VERSION: u32 = 1;

/// The upper bound of every sum in a loaded report. It leaves enough headroom that further additions cannot overflow.
const SUM_MAX: u64 = 1 << 56;

/// A missing situation is reported only if an earlier report predicts it in at least this many seeds. The probability
/// of a false alarm is then e^-12, less than 1 in 100,000.
const MIN_EXPECTED_SEEDS: u64 = 12;

/// The accumulated results of a set of seeds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Campaign {
    version: u32,
    /// The build that ran the seeds. Another build may produce different traces from them.
    pub(crate) simulator: String,
    /// The planted bug that was enabled, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mutant: Option<String>,
    pub(crate) seeds: u64,
    /// The seeds that ran, as sorted, disjoint, inclusive ranges.
    ran: Vec<(u64, u64)>,
    simulated_seconds: u64,
    /// The sub-second remainder of the simulated time.
    simulated_micros: u64,
    steps: u64,
    acknowledged: u64,
    read: u64,
    /// The wrapping sum of all trace hashes.
    traces: u64,
    /// The number of seeds that tested too little.
    vacuous: u64,
    /// Failures, keyed by [`Fingerprint`].
    failures: BTreeMap<String, Failure>,
    /// The number of seeds in which each kind of fault occurred.
    faults: BTreeMap<String, u64>,
    /// The number of seeds in which each rare situation occurred.
    situations: BTreeMap<String, u64>,
    #[serde(default)]
    pairs: PairTable,
    /// The cases of each rule that a disturbance can excuse.
    #[serde(default)]
    rules: BTreeMap<String, Cases>,
    /// The number of runs that no seed names: those of the corpus, and mutations.
    #[serde(default)]
    branches: u64,
    /// The situations and faults that occurred in them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    branch_situations: BTreeSet<String>,
    /// The saved runs of those that failed.
    #[serde(default)]
    pub(crate) failed_branches: BTreeMap<String, Verdict>,
    pub(crate) timings: Timings,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Cases {
    checked: u64,
    excused: u64,
}

/// Runs that fail in the same way.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Failure {
    seeds: u64,
    /// The lowest failing seed.
    seed: u64,
    /// The verdict of that seed.
    verdict: Verdict,
    sentence: String,
    /// The features that it focuses on.
    #[serde(default)]
    focus: Vec<String>,
}

/// The part of a report that is not reproducible.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Timings {
    /// Wall-clock time, summed over all jobs.
    pub(crate) job_millis: u64,
}

impl Campaign {
    /// Creates an empty report.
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
            situations: report::marked_situations().map(|name| (name.to_owned(), 0)).collect(),
            pairs: PairTable::default(),
            rules: BTreeMap::new(),
            branches: 0,
            branch_situations: BTreeSet::new(),
            failed_branches: BTreeMap::new(),
            timings: Timings::default(),
        }
    }

    /// Reads and validates a report.
    pub(crate) fn load(file: &Path) -> Result<Self, String> {
        let text = super::out::read(file).map_err(|error| error.to_string());
        text.and_then(|text| Self::parse(&text)).map_err(|reason| format!("{}: {reason}", file.display()))
    }

    /// Parses and validates the JSON of a report.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let campaign: Self = serde_json::from_str(&tidelog_text::json::strict(text))
            .map_err(|error| format!("not a complete campaign report ({error})"))?;
        if campaign.version != VERSION {
            let found = campaign.version;
            return Err(format!("report version {found} is not supported; this build reads version {VERSION}"));
        }
        let ascending = campaign.ran.windows(2).all(|two| two[0].1 < two[1].0);
        let counted = campaign
            .ran
            .iter()
            .try_fold(0_u64, |sum, (first, last)| last.checked_sub(*first)?.checked_add(1)?.checked_add(sum));
        if !ascending || counted != Some(campaign.seeds) || !campaign.is_consistent() {
            return Err("the report's counts are inconsistent; it was edited or damaged".to_owned());
        }
        Ok(campaign)
    }

    /// Checks that no count exceeds the number of seeds, that each failure has a failing verdict and a seed that ran,
    /// and that no sum is close to overflowing.
    fn is_consistent(&self) -> bool {
        let failed = self.failures.values().map(|failure| failure.seeds);
        let occurred = self.faults.values().chain(self.situations.values()).chain(self.pairs.counts()).copied();
        let sums =
            [self.simulated_seconds, self.steps, self.acknowledged, self.read, self.branches, self.timings.job_millis];
        let in_range = self.simulated_micros < 1_000_000 && sums.iter().all(|sum| *sum < SUM_MAX);
        let is_valid = |failure: &Failure| {
            let ran = self.next_from(failure.seed) != Some(failure.seed);
            ran && failure.seeds > 0 && !matches!(failure.verdict, Verdict::Pass | Verdict::Vacuous)
        };
        in_range
            && self.failed_branches.values().all(|verdict| !matches!(verdict, Verdict::Pass | Verdict::Vacuous))
            && self.rules.values().all(|cases| cases.checked.max(cases.excused) < SUM_MAX)
            && self.failures.values().all(is_valid)
            && occurred.chain(failed).chain([self.vacuous]).all(|seeds| seeds <= self.seeds)
    }

    /// Replaces `file` atomically with this report.
    pub(crate) fn save(&self, file: &Path) -> Result<(), String> {
        super::out::write(file, &self.text())
    }

    /// The report as JSON.
    pub(crate) fn text(&self) -> String {
        serde_json::to_string_pretty(self).expect("a report is serializable") + "\n"
    }

    /// The lowest seed at or above `seed` that has not run.
    pub(crate) fn next_from(&self, seed: u64) -> Option<u64> {
        match self.ran.iter().find(|(first, last)| (*first..=*last).contains(&seed)) {
            Some((_, last)) => last.checked_add(1),
            None => Some(seed),
        }
    }

    /// The lowest seed that ran.
    pub(crate) fn first(&self) -> Option<u64> {
        self.ran.first().map(|range| range.0)
    }

    /// The first inclusive range of missing seeds between two ranges that ran.
    pub(crate) fn first_gap(&self) -> Option<(u64, u64)> {
        self.ran.get(1).map(|second| (self.ran[0].1 + 1, second.0 - 1))
    }

    /// Marks a range of seeds as run. Returns `None` if it overlaps seeds that already ran.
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

    fn failed(&mut self, fingerprint: String, failure: Failure) {
        let seeds = failure.seeds;
        let existing = self.failures.entry(fingerprint).or_insert_with(|| Failure { seeds: 0, ..failure.clone() });
        let seeds = existing.seeds + seeds;
        if failure.seed < existing.seed {
            *existing = failure;
        }
        existing.seeds = seeds;
    }

    /// Adds the outcome of one seed.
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
            match name.split_once(':') {
                Some(("checked", rule)) => self.rules.entry(rule.to_owned()).or_default().checked += count,
                Some(("excused", rule)) => self.rules.entry(rule.to_owned()).or_default().excused += count,
                _ => {}
            }
        }
        self.pairs.add(&outcome.tally);
        if let Some(fingerprint) = Fingerprint::of(outcome) {
            let focus = report::focus(&Scenario::draw(outcome.seed));
            let sentence = report::sentence(outcome).to_owned();
            let failure = Failure { seeds: 1, seed: outcome.seed, verdict: outcome.verdict, sentence, focus };
            self.failed(fingerprint.to_string(), failure);
        }
    }

    /// Adds a run that no seed names.
    pub(crate) fn add_branch(&mut self, tally: &Tally) {
        self.branches += 1;
        let occurred = tally.marks.iter().chain(&tally.faults).filter(|(_, count)| **count > 0);
        self.branch_situations.extend(occurred.map(|(name, _)| name.clone()));
    }

    /// Records a seed that did not finish in time as a liveness failure.
    pub(crate) fn add_hung_seed(&mut self, seed: u64) {
        self.cover(seed, seed).expect("no seed is run twice");
        self.seeds += 1;
        let sentence = "the run did not finish within the time limit".to_owned();
        let focus = report::focus(&Scenario::draw(seed));
        self.failed("hangs".to_owned(), Failure { seeds: 1, seed, verdict: Verdict::Liveness, sentence, focus });
    }

    /// Adds the results of another report.
    ///
    /// # Errors
    ///
    /// Fails if the reports come from different builds or planted bugs, or share a seed.
    pub(crate) fn join(&mut self, other: &Self) -> Result<(), String> {
        if self.simulator != other.simulator {
            return Err(format!(
                "the report was written by simulator build {}, not {}. Trace hashes belong to the version that made \
                 them, so results of different builds cannot be combined",
                other.simulator, self.simulator
            ));
        }
        if self.mutant != other.mutant {
            let [found, wanted] = [other, &*self].map(|report| report.mutant.as_deref().unwrap_or("none"));
            return Err(format!("the report was written with another planted bug ({found} instead of {wanted})"));
        }
        for (first, last) in &other.ran {
            self.cover(*first, *last)
                .ok_or_else(|| format!("seeds {first:#x} to {last:#x} overlap those of another report"))?;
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
        for (fingerprint, failure) in &other.failures {
            self.failed(fingerprint.clone(), failure.clone());
        }
        for (rule, more) in &other.rules {
            let cases = self.rules.entry(rule.clone()).or_default();
            cases.checked += more.checked;
            cases.excused += more.excused;
        }
        self.pairs.join(&other.pairs);
        self.branches += other.branches;
        self.branch_situations.extend(other.branch_situations.clone());
        self.failed_branches.extend(other.failed_branches.clone());
        self.timings.job_millis += other.timings.job_millis;
        Ok(())
    }

    /// Whether a situation or a kind of fault occurred in any run.
    pub(crate) fn occurred(&self, name: &str) -> bool {
        self.branch_situations.contains(name)
            || [&self.situations, &self.faults].iter().any(|counts| counts.get(name).is_some_and(|seeds| *seeds > 0))
    }

    /// The situations that never occurred here, although their frequency in `earlier` predicts that they should have.
    pub(crate) fn vanished(&self, earlier: &Self) -> Vec<String> {
        let expected = |seeds: u64| u128::from(seeds) * u128::from(self.seeds);
        let threshold = u128::from(MIN_EXPECTED_SEEDS) * u128::from(earlier.seeds.max(1));
        let vanished =
            earlier.situations.iter().filter(|(name, seeds)| expected(**seeds) >= threshold && !self.occurred(name));
        vanished.map(|(name, _)| name.clone()).collect()
    }

    /// The failing verdict with the lowest exit code, or `Pass`.
    pub(crate) fn verdict(&self) -> Verdict {
        let of_seeds = self.failures.values().map(|failure| &failure.verdict);
        of_seeds.chain(self.failed_branches.values()).min().copied().unwrap_or(Verdict::Pass)
    }

    /// A summary for the terminal.
    pub(crate) fn totals(&self) -> String {
        let plant = Plant { mutant: self.mutant.clone() };
        let Self { seeds, simulated_seconds, acknowledged, vacuous, .. } = self;
        let mut text = self.pairs.text();
        for (rule, Cases { checked, excused }) in &self.rules {
            text += &format!("{}: {checked} cases checked, {excused} excused\n", tidelog_text::escape(rule));
        }
        // A short search runs only the corpus.
        if *seeds > 0 || self.branches == 0 {
            text += &report::count(seeds, "seed");
            text += &format!(", {simulated_seconds} s simulated, {acknowledged} records acknowledged");
            text += &format!("; {vacuous} vacuous\n");
        }
        for (fingerprint, Failure { seeds, seed, verdict, sentence, focus }) in &self.failures {
            let name = verdict.name().to_uppercase();
            text +=
                &format!("{name}  {fingerprint}, {}, first at {seed:#x}: {sentence}\n", report::count(seeds, "seed"));
            if !focus.is_empty() {
                text += &format!("  {}", report::focus_line(focus));
            }
            let commands = report::Commands::of_seed(*seed, &plant);
            text += &format!("  {}\n  {}\n", commands.replay(), commands.show());
        }
        if self.branches > 0 {
            let result = if self.failed_branches.is_empty() { "none failed" } else { "some failed" };
            text += &format!("branches (runs of the corpus, and mutations): {}; {result}\n", self.branches);
        }
        for (file, verdict) in &self.failed_branches {
            let commands = report::Commands::of_file(file, &plant);
            let [replay, show] = [commands.replay(), commands.show()].map(|it| tidelog_text::escape(&it).to_string());
            text += &format!("{}  a branch\n  {replay}\n  {show}\n", verdict.name().to_uppercase());
        }
        text + &report::unreached(self.seeds + self.branches, |name| self.occurred(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn empty() -> Campaign {
        Campaign::new("a".to_owned(), None)
    }

    /// A made-up outcome. Every third seed fails.
    fn outcome(seed: u64) -> Outcome {
        let marks =
            [(format!("mark-{}", seed % 2), 2), ("checked:stuck".to_owned(), seed), ("excused:stuck".to_owned(), 1)]
                .into();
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
    fn report_does_not_depend_on_seed_order_or_sharding() {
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
        assert!(odd.totals().contains("stuck: 28 cases checked, 7 excused\n"));
        assert_eq!(odd.ran, [(1, 7)]);
        assert!(odd.clone().join(&before).is_err(), "no seed counts twice");
        assert_eq!((whole.next_from(1), whole.next_from(9)), (Some(8), Some(9)));
    }

    #[test]
    fn pairs_count_the_seeds_in_which_both_features_did_work() {
        let mut campaign = empty();
        let work = [&["level_raised", "topic_changed"][..], &["level_raised"], &["topic_changed", "disk_damaged"]];
        for (seed, situations) in (1..).zip(work) {
            let mut outcome = outcome(seed);
            outcome.tally.marks = situations.iter().map(|name| ((*name).to_owned(), 10)).collect();
            campaign.add(&outcome);
        }
        let report: serde_json::Value = serde_json::from_str(&campaign.text()).unwrap();
        let seeds =
            ["upgrade", "topic-changes", "corruption", "connect"].map(|it| report["pairs"]["upgrade"][it].as_u64());
        assert_eq!(seeds, [Some(2), Some(1), Some(0), Some(0)]);
    }

    #[test]
    fn report_of_an_earlier_release_loads_without_pairs_and_focus() {
        let mut campaign = empty();
        campaign.add(&outcome(3));
        let mut report = serde_json::to_value(&campaign).unwrap();
        report.as_object_mut().unwrap().remove("pairs").unwrap();
        report.as_object_mut().unwrap().remove("rules").unwrap();
        report["failures"]["liveness"].as_object_mut().unwrap().remove("focus").unwrap();
        let loaded = Campaign::parse(&report.to_string()).unwrap();
        assert!(loaded.totals().starts_with("1 seed, "), "{}", loaded.totals());
    }

    #[test]
    fn report_of_another_build_or_planted_bug_is_rejected() {
        let error = empty().join(&Campaign::new("b".to_owned(), None)).unwrap_err();
        assert!(error.contains("build b, not a. Trace hashes belong to the version that made them"), "{error}");
        let error = empty().join(&Campaign::new("a".to_owned(), Some("vote-forgotten".to_owned()))).unwrap_err();
        assert!(error.contains("another planted bug (vote-forgotten instead of none)"), "{error}");
    }

    #[test]
    fn missing_situation_is_reported_only_if_it_was_common() {
        let (mut earlier, mut now) = (empty(), empty());
        (earlier.seeds, now.seeds) = (10_000, 100);
        earlier.situations.extend([("common".to_owned(), 2_000), ("rare".to_owned(), 900)]);
        assert_eq!(now.vanished(&earlier), ["common"]);
        now.situations.insert("common".to_owned(), 1);
        assert_eq!(now.vanished(&earlier), [""; 0]);
    }

    #[test]
    fn truncated_or_edited_report_is_rejected() {
        let scratch = tidelog_testkit::Scratch::new();
        let file = scratch.join("report");
        let mut campaign = empty();
        campaign.add_hung_seed(7);
        campaign.save(&file).expect("the file is writable");
        assert_eq!(Campaign::load(&file), Ok(campaign.clone()));
        let text = campaign.text();
        let edited = |from: &str, to: &str| {
            assert!(text.contains(from), "the report does not contain {from}");
            text.replace(from, to)
        };
        let more = edited("\"seeds\": 1,\n  \"ran\"", "\"seeds\": 2,\n  \"ran\"");
        let endless = edited("\"steps\": 0", &format!("\"steps\": {}", u64::MAX));
        let (passed, other) = (edited("\"liveness\"", "\"pass\""), edited("\"seed\": 7", "\"seed\": 8"));
        for bad in [&text[..text.len() / 2], "", &more, &endless, &passed, &other] {
            std::fs::write(&file, bad).expect("the file is writable");
            assert!(Campaign::load(&file).is_err());
        }
    }
}
