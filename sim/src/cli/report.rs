//! Formats outcomes as text and JSON.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidelog_sim::{Outcome, Recording, Scenario, Shape, Tally, Verdict};
pub(crate) use tidelog_sim::{count, failure_sentence as sentence, failure_text as failure, shell_word};

use super::args::{Plant, cargo_run};

/// The shell commands that replay and show one run.
#[derive(Clone, Debug)]
pub(crate) struct Commands {
    /// The simulator's executable. Without it, the commands use `cargo run`.
    program: Option<String>,
    needs_mutants: bool,
    arguments: String,
}

impl Commands {
    pub(crate) fn of_seed(seed: u64, plant: &Plant) -> Self {
        Self::of_file(&format!("{seed:#x}"), plant)
    }

    /// The path is quoted if necessary.
    pub(crate) fn of_file(file: &str, plant: &Plant) -> Self {
        let program = if is_installed() || is_outside_program() { program_name() } else { None };
        Self { program, needs_mutants: plant.mutant.is_some(), arguments: shell_word(file) + &plant.flag() }
    }

    /// For a lab run, whose user is in a directory where cargo does not find the simulator.
    pub(crate) fn of_lab_file(file: &str, plant: &Plant) -> Self {
        Self { program: program_name(), ..Self::of_file(file, plant) }
    }

    /// Appends options, each of which has a leading space.
    pub(crate) fn with(self, flags: &str) -> Self {
        Self { arguments: self.arguments + flags, ..self }
    }

    fn command(&self, verb: &str) -> String {
        let program = self.program.clone().unwrap_or_else(|| cargo_run(self.needs_mutants));
        format!("{program} {verb} {}", self.arguments)
    }

    pub(crate) fn replay(&self) -> String {
        self.command("replay")
    }

    pub(crate) fn show(&self) -> String {
        self.command("show") + " -o failure.html"
    }
}

/// Returns this program as the user has typed it, quoted for a shell.
fn program_name() -> Option<String> {
    std::env::args_os().next().map(|program| shell_word(&program.to_string_lossy()))
}

/// Whether this is a user's program that calls `tidelog_sim::main`, so that commands must name it.
pub(super) fn is_outside_program() -> bool {
    !cfg!(test) && std::env::current_exe().is_ok_and(|program| !program.ends_with("tidelog-sim"))
}

/// Whether this program is from the archive or from `cargo install`, so that its user may have no sources.
fn is_installed() -> bool {
    let program = std::env::current_exe().and_then(std::fs::canonicalize);
    program.is_ok_and(|program| program.parent().is_some_and(|directory| directory.ends_with("bin")))
}

impl std::fmt::Display for Commands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "show:   {}\nreplay: {}", self.show(), self.replay())
    }
}

/// The `--without` option as it appears in a replay command, with a leading space. Empty if nothing is disabled.
pub(crate) fn without_flag(names: &[String]) -> String {
    if names.is_empty() { String::new() } else { format!(" --without {}", names.join(",")) }
}

/// Prints the warnings of a lab run about its losses.
pub(crate) fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        println!("warning: {warning}");
    }
}

/// Whether the run failed. A vacuous run is not a failure.
pub(crate) fn failed(outcome: &Outcome) -> bool {
    !matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous)
}

/// The name of the violated property, or of the verdict if there is no finding.
pub(crate) fn oracle(outcome: &Outcome) -> &str {
    outcome.findings.first().map_or(outcome.verdict.name(), |finding| finding.property.as_str())
}

/// The names of the features that a run focuses on.
pub(crate) fn focus(scenario: &Scenario) -> Vec<String> {
    scenario.focus().into_iter().map(|feature| feature.name().to_owned()).collect()
}

/// The line of a report that names the focus of a run. Empty for a long run.
pub(crate) fn focus_line(focus: &[String]) -> String {
    if focus.is_empty() { String::new() } else { format!("focus:  {}\n", focus.join(", ")) }
}

/// With at least this many seeds, `run` lists the rare situations that never occurred.
const COVERAGE_SEEDS_MIN: usize = 100;

/// The situations that the code under test marks. Reports list them even if they never occurred.
pub(crate) fn marked_situations() -> impl Iterator<Item = &'static str> {
    tidelog_broker::coverage::ALL.iter().copied().chain(Tally::defensive_branches()).chain(Tally::limits())
}

/// Lists the situations, the defensive branches and the limits that none of `seeds` seeds reached. Empty if too few seeds ran.
pub(crate) fn unreached(seeds: u64, occurred: impl Fn(&str) -> bool) -> String {
    let line = |heading: &str, mut names: Vec<&str>| {
        names.retain(|name| !occurred(name));
        names.sort_unstable();
        let is_listed = !names.is_empty() && seeds >= COVERAGE_SEEDS_MIN as u64;
        if is_listed { format!("{heading}: {}\n", names.join(", ")) } else { String::new() }
    };
    line("situations that never occurred", tidelog_broker::coverage::ALL.to_vec())
        + &line("defensive branches that no run reached", Tally::defensive_branches().collect())
        + &line("limits that no run reached", Tally::limits().collect())
}

/// The outcomes of one `run` command.
pub(crate) struct Summary {
    pub(crate) first: u64,
    /// One outcome per seed, in seed order.
    pub(crate) outcomes: Vec<Outcome>,
    pub(crate) millis: u128,
    pub(crate) plant: Plant,
    /// The other options that a replay needs.
    pub(crate) flags: String,
    pub(crate) shape: Shape,
    /// The recording of the first failed run.
    pub(crate) recording: Option<Recording>,
}

impl Summary {
    /// The first failed run.
    pub(crate) fn failed(&self) -> Option<&Outcome> {
        self.outcomes.iter().find(|outcome| failed(outcome))
    }

    /// The run to report: the first failed one, or else the first vacuous one.
    pub(crate) fn shown(&self) -> Option<&Outcome> {
        self.failed().or_else(|| self.outcomes.iter().find(|outcome| outcome.verdict == Verdict::Vacuous))
    }

    fn commands(&self, outcome: Option<&Outcome>) -> Commands {
        Commands::of_seed(outcome.map_or(self.first, |outcome| outcome.seed), &self.plant).with(&self.flags)
    }

    fn focus(&self, outcome: &Outcome) -> Vec<String> {
        focus(&self.shape.draw(outcome.seed))
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.outcomes.iter().filter(|outcome| outcome.verdict == verdict).count()
    }

    /// The numbers of passed and of vacuous seeds before `outcome`.
    fn before(&self, outcome: &Outcome) -> (usize, usize) {
        let before = self.outcomes.iter().take_while(|other| other.seed != outcome.seed);
        let (passed, rest): (Vec<&Outcome>, Vec<&Outcome>) = before.partition(|other| other.verdict == Verdict::Pass);
        (passed.len(), rest.into_iter().filter(|other| other.verdict == Verdict::Vacuous).count())
    }

    /// The overall verdict.
    pub(crate) fn verdict(&self) -> Verdict {
        self.shown().map_or(Verdict::Pass, |outcome| outcome.verdict)
    }

    fn sum(&self, of: impl Fn(&Outcome) -> u64) -> u64 {
        self.outcomes.iter().map(of).sum()
    }

    fn faults(&self) -> BTreeMap<&str, u64> {
        let mut faults = BTreeMap::new();
        for (kind, count) in self.outcomes.iter().flat_map(|outcome| &outcome.tally.faults) {
            *faults.entry(kind.as_str()).or_default() += count;
        }
        faults
    }

    /// How often each rare situation occurred, including registered ones that never did.
    fn marks(&self) -> BTreeMap<&str, u64> {
        let mut marks: BTreeMap<&str, u64> = marked_situations().map(|name| (name, 0)).collect();
        for (name, count) in self.outcomes.iter().flat_map(|outcome| &outcome.tally.marks) {
            *marks.entry(name).or_default() += count;
        }
        marks
    }

    /// The combined trace hash of all runs. For a single run, it is that run's hash.
    fn hash(&self) -> u64 {
        match self.outcomes.as_slice() {
            [only] => only.trace_hash,
            all => {
                let mut digest = tidelog_sim::Digest::default();
                all.iter().for_each(|outcome| digest.word(outcome.trace_hash));
                digest.value()
            }
        }
    }

    /// The output of `--json`.
    pub(crate) fn json(&self) -> Value {
        let shown = self.failed();
        let failures: Vec<Value> =
            self.outcomes.iter().filter(|outcome| failed(outcome)).map(|outcome| self.failure_json(outcome)).collect();
        let violations: Vec<Value> =
            shown.map(|outcome| outcome.findings.iter().map(|finding| json!(finding)).collect()).unwrap_or_default();
        json!({
            "seed": shown.map_or(self.first, |outcome| outcome.seed),
            "first_seed": self.first,
            "seeds": self.outcomes.len(),
            "verdict": self.verdict().name(),
            "trace_hash": format!("{:016x}", self.hash()),
            "sim_seconds": self.sum(|outcome| outcome.sim_micros) / 1_000_000,
            "steps": self.sum(|outcome| outcome.steps),
            "acked": self.sum(|outcome| outcome.tally.acked),
            "polled": self.sum(|outcome| outcome.tally.polled),
            "leader_changes": self.sum(|outcome| outcome.tally.leader_changes),
            "dirty_crashes": self.sum(|outcome| outcome.tally.dirty_crashes),
            "faults": self.faults(),
            "marks": self.marks(),
            "passed": self.count(Verdict::Pass),
            "passed_before": shown.map(|outcome| self.before(outcome).0),
            "failed": failures.len(),
            "failures": failures,
            "violations": violations,
            "chain": shown.map(|outcome| outcome.chain.iter().map(ToString::to_string).collect::<Vec<_>>()),
            "vacuous": self.count(Verdict::Vacuous),
            "elapsed_ms": self.millis,
            "replay": self.commands(self.shown()).replay(),
            "show": self.commands(self.shown()).show(),
            "expected": self.recording.as_ref().map(|it| &it.details().expected),
            "observed": self.recording.as_ref().map(|it| &it.details().observed),
        })
    }

    fn failure_json(&self, outcome: &Outcome) -> Value {
        json!({
            "seed": outcome.seed,
            "verdict": outcome.verdict.name(),
            "oracle": oracle(outcome),
            "sentence": sentence(outcome),
            "focus": self.focus(outcome),
            "replay": self.commands(Some(outcome)).replay(),
        })
    }

    /// The report of the run `shown`, followed by the number of seeds before it.
    pub(crate) fn failure(&self, shown: &Outcome) -> String {
        let text = failure(shown, self.recording.as_ref())
            + &focus_line(&self.focus(shown))
            + &self.commands(Some(shown)).to_string();
        let (passed, vacuous) = self.before(shown);
        match (passed + vacuous, vacuous) {
            (0, _) => text,
            (_, 0) => format!("{text}earlier seeds from {:#x}: {passed} passed\n", self.first),
            (_, _) => {
                format!("{text}earlier seeds from {:#x}: {passed} passed, {vacuous} vacuous\n", self.first)
            }
        }
    }

    /// The totals, and for each violated property the number of failures and the first failing seed.
    pub(crate) fn totals(&self) -> String {
        let mut reasons: BTreeMap<(&str, &str), Vec<u64>> = BTreeMap::new();
        for outcome in self.outcomes.iter().filter(|outcome| failed(outcome)) {
            reasons.entry((outcome.verdict.name(), oracle(outcome))).or_default().push(outcome.seed);
        }
        let failed: usize = reasons.values().map(Vec::len).sum();
        let mut text = format!(
            "{} from {:#x}: {} passed, {failed} failed, {} vacuous; {} records acknowledged\n",
            count(self.outcomes.len(), "seed"),
            self.first,
            self.count(Verdict::Pass),
            self.count(Verdict::Vacuous),
            self.sum(|outcome| outcome.tally.acked),
        );
        for ((verdict, oracle), seeds) in reasons {
            text += &format!("{:>6}  {verdict}/{oracle}, first at seed {:#x}\n", seeds.len(), seeds[0]);
        }
        text
    }

    /// The lines that list the rare situations that never occurred. Empty if there are none or too few seeds ran.
    pub(crate) fn missing_situations(&self) -> String {
        let marks = self.marks();
        unreached(self.outcomes.len() as u64, |name| marks.get(name).is_some_and(|count| *count > 0))
    }

    /// The report when no seed failed.
    pub(crate) fn text(&self) -> String {
        let faults: Vec<String> = self.faults().iter().map(|(kind, count)| format!("{kind} {count}")).collect();
        let focus = if let [only] = &self.outcomes[..] { focus_line(&self.focus(only)) } else { String::new() };
        format!(
            "{}  {} from {:#x}, trace {:016x}\n{} s simulated in {}.{} s, {} steps, {} records \
                 acknowledged, {} read, {} leader changes, {} power losses with unsynced data\nfaults: {}\n{focus}",
            self.verdict().name().to_uppercase(),
            count(self.outcomes.len(), "seed"),
            self.first,
            self.hash(),
            self.sum(|outcome| outcome.sim_micros) / 1_000_000,
            self.millis / 1_000,
            self.millis / 100 % 10,
            self.sum(|outcome| outcome.steps),
            self.sum(|outcome| outcome.tally.acked),
            self.sum(|outcome| outcome.tally.polled),
            self.sum(|outcome| outcome.tally.leader_changes),
            self.sum(|outcome| outcome.tally.dirty_crashes),
            faults.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use tidelog_sim::{Finding, Tally};

    use super::*;

    fn outcome(seed: u64, verdict: Verdict) -> Outcome {
        let finding = |property: &str| Finding {
            property: property.to_owned(),
            sentence: format!("{property} is violated"),
            evidence: Vec::new(),
            about: Vec::new(),
            around: None,
        };
        let findings = match verdict {
            Verdict::Invariant => vec![finding("durable-early")],
            Verdict::Liveness => vec![finding("stuck")],
            _ => Vec::new(),
        };
        let tally = Tally { acked: 10, ..Tally::default() };
        Outcome { seed, verdict, trace_hash: seed, sim_micros: 1, steps: 1, tally, findings, chain: Vec::new() }
    }

    fn summary(verdicts: &[Verdict]) -> Summary {
        let outcomes = (7..).zip(verdicts).map(|(seed, verdict)| outcome(seed, *verdict)).collect();
        Summary {
            first: 7,
            outcomes,
            millis: 1,
            plant: Plant::default(),
            flags: String::new(),
            shape: Shape::default(),
            recording: None,
        }
    }

    #[test]
    fn failure_report_counts_the_earlier_seeds() {
        let passed = summary(&[Verdict::Pass, Verdict::Pass, Verdict::Vacuous, Verdict::Liveness, Verdict::Pass]);
        let shown = passed.shown().expect("one failed");
        assert_eq!(shown.seed, 10);
        let text = passed.failure(shown);
        assert!(text.ends_with("earlier seeds from 0x7: 2 passed, 1 vacuous\n"), "{text}");
        assert_eq!(passed.json()["passed_before"], 2);
        let first = summary(&[Verdict::Liveness, Verdict::Pass]);
        assert!(!first.failure(first.shown().expect("one failed")).contains("earlier seeds"));
    }

    #[test]
    fn failures_are_grouped_by_oracle() {
        use Verdict::{Invariant, Liveness, Nondeterminism, Pass, Vacuous};
        let all = summary(&[Pass, Invariant, Vacuous, Liveness, Invariant, Nondeterminism]);
        assert_eq!(
            all.totals(),
            "6 seeds from 0x7: 1 passed, 4 failed, 1 vacuous; 60 records acknowledged\n     \
             2  invariant/durable-early, first at seed 0x8\n     1  liveness/stuck, first at seed 0xa\n     \
             1  nondeterminism/nondeterminism, first at seed 0xc\n"
        );
        let json = all.json();
        let failures: Vec<&str> =
            json["failures"].as_array().into_iter().flatten().filter_map(|it| it["oracle"].as_str()).collect();
        assert_eq!(failures, ["durable-early", "stuck", "durable-early", "nondeterminism"]);
        assert_eq!((&json["passed"], &json["failed"], &json["vacuous"]), (&1.into(), &4.into(), &1.into()));
    }

    #[test]
    fn missing_situations_are_listed_only_after_enough_seeds() {
        let many = summary(&[Verdict::Pass; COVERAGE_SEEDS_MIN]);
        assert!(
            many.missing_situations().starts_with("situations that never occurred: "),
            "{}",
            many.missing_situations()
        );
        assert_eq!(summary(&[Verdict::Pass]).missing_situations(), "");
    }

    #[test]
    fn replay_command_is_quoted_for_the_shell() {
        let plant = Plant { mutant: Some("lost-vote".to_owned()) };
        let cargo = super::super::args::cargo_run(false).replace(" --bin tidelog-sim --", "");
        assert!(["cargo run", "cargo run --profile sim", "cargo run --release"].contains(&cargo.as_str()), "{cargo}");
        assert_eq!(
            Commands::of_seed(31, &Plant::default()).replay(),
            format!("{cargo} --bin tidelog-sim -- replay 0x1f")
        );
        assert_eq!(
            Commands::of_file("my run's", &plant).replay(),
            format!(r"{cargo} --bin tidelog-sim --features mutants -- replay 'my run'\''s' --mutant lost-vote")
        );
        assert_eq!(
            Commands::of_file("runs/a-1.txt", &Plant::default()).replay(),
            format!("{cargo} --bin tidelog-sim -- replay runs/a-1.txt")
        );
    }
}
