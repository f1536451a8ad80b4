//! Command-line arguments and help texts.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};
use tidelog_protocol::mutants::Mutants;
use tidelog_sim::Shape;
use tidelog_sim::lab::Experiment;

use super::completions::CompletionsArgs;
#[cfg(feature = "mutants")]
use super::near;
use super::seed::{SeedArg, Shard};

/// Simulate a tidelog cluster under faults, deterministically from a seed.
#[derive(Debug, Parser)]
#[command(
    version = env!("TIDELOG_VERSION"),
    about,
    after_help = "Exit codes: 0 passed, 1 usage or I/O error, 2 invariant violated, 3 client history violated, \
4 liveness violated, 5 panic, 6 nondeterminism, 7 vacuous (too little was tested), 8 an expectation of a lab file or \
the command of `serve` failed."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run seeds until one fails.
    Run(Run),
    /// Run the experiment in a lab file, and write its results as CSV and as charts.
    Lab(Lab),
    /// Compare two result folders of `lab`, or the points of one, seed by seed.
    Compare(Compare),
    /// Serve the cluster of a lab file on loopback ports, to test an application in any language under its faults.
    Serve(Serve),
    /// Search for failures with a corpus, new seeds and mutated runs, and record the results in a resumable report.
    Fuzz(Fuzz),
    /// Merge the reports of a campaign's shards.
    Merge(Merge),
    /// Replay a seed or a saved run, optionally with its trace.
    Replay(Replay),
    /// Shrink a failing run to a minimal one that fails in the same way.
    Shrink(Shrink),
    /// Write an HTML report of a run: its violation, the key events, and all other events.
    Show(Show),
    /// Find the step after which a failure became likely.
    Explain(Explain),
    /// Check a history of client operations from any system for lost, duplicated and reordered records.
    Check(Check),
    /// Show what a typical long run does, as medians over many seeds.
    Profile(Profile),
    /// Count the messages and bytes between the brokers of an idle cluster.
    Traffic(Traffic),
    /// Measure how many seeds it takes to catch each planted bug (needs `--features mutants`).
    Mutants(MutantsArgs),
    /// Print a shell's completion script, or install the completions and the man pages.
    Completions(CompletionsArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Traffic {
    /// Simulate a cluster of each of these sizes. Separate the numbers with commas.
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "5,15,50")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=60))]
    pub(crate) brokers: Vec<u32>,
    /// Give each cluster this many partitions.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) partitions: u32,
}

/// The `--mutant` option, shared by several commands.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Plant {
    /// Enable this planted bug (needs `--features mutants`; `mutants --list` shows the names).
    #[arg(long, value_name = "NAME", value_parser = bug_name)]
    pub(crate) mutant: Option<String>,
}

impl Plant {
    /// Resolves the selected bug. Fails if the name is unknown or this build has no planted bugs.
    pub(crate) fn mutants(&self) -> Result<Mutants, String> {
        self.mutant.as_deref().map_or_else(|| Ok(Mutants::default()), planted)
    }

    /// The option as it appears in a replay command, with a leading space. Empty if no bug is selected.
    pub(crate) fn flag(&self) -> String {
        self.mutant.as_ref().map_or_else(String::new, |name| format!(" --mutant {name}"))
    }
}

/// Enables the planted bug or control with this name.
#[cfg(feature = "mutants")]
pub(crate) fn planted(name: &str) -> Result<Mutants, String> {
    use tidelog_protocol::mutants::{CONTROLS, REGISTRY};
    let known = || REGISTRY.iter().map(|(_, name, _)| *name).chain(CONTROLS.iter().map(|control| control.name));
    Mutants::named(name).ok_or_else(|| {
        format!(
            "unknown planted bug `{name}`; similar names: {}. Run `tidelog-sim mutants --list` to see all of \
                 them.",
            near::nearest(name, known(), 4).join(", ")
        )
    })
}

/// Always fails, because this build has no planted bugs.
#[cfg(not(feature = "mutants"))]
pub(crate) fn planted(name: &str) -> Result<Mutants, String> {
    Err(needs_feature(
        &format!("cannot enable `{name}`: this build has no planted bugs"),
        &format!("run --mutant {name}"),
    ))
}

/// Returns the command with which cargo runs the simulator. It has this program's profile, and so needs no new build.
pub(crate) fn cargo_run(has_mutants: bool) -> String {
    let profile = match env!("TIDELOG_CARGO_PROFILE") {
        "debug" if cfg!(unoptimized) => "",
        "debug" | "sim" => " --profile sim",
        _ => " --release",
    };
    let features = if has_mutants { " --features mutants" } else { "" };
    format!("cargo run{profile} --bin tidelog-sim{features} --")
}

/// Appends to `problem` the cargo invocation that runs `command` with planted bugs.
#[cfg(not(feature = "mutants"))]
pub(crate) fn needs_feature(problem: &str, command: &str) -> String {
    format!("{problem}. Enable the `mutants` feature: {} {command}", cargo_run(true))
}

/// The options that restrict what a seed generates.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ShapeArgs {
    /// Simulate this many brokers [default: chosen by the seed].
    #[arg(long, value_name = "N")]
    brokers: Option<u32>,
    /// Make long runs with only these workloads. Separate the names with commas [default: chosen by the seed].
    #[arg(long, value_name = "NAME", value_delimiter = ',', long_help = workload_help())]
    workload: Vec<String>,
    /// Make every run a short one that focuses on these workloads, or with `none` a long one [default: chosen by the
    /// seed].
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "workload")]
    focus: Vec<String>,
    /// Add tiered storage to every run [default: chosen by the seed].
    #[arg(long)]
    tiered: bool,
}

impl ShapeArgs {
    pub(crate) fn shape(&self) -> Result<Shape, String> {
        let shape = match &self.focus[..] {
            [] => Shape::new(self.brokers, &self.workload),
            [name] if name == "none" => Shape::focused(self.brokers, &[]),
            names => Shape::focused(self.brokers, names),
        }?;
        Ok(if self.tiered { shape.tiered() } else { shape })
    }

    /// The options as they appear in a replay command, each with a leading space.
    pub(crate) fn flags(&self) -> String {
        let brokers = self.brokers.map(|brokers| format!(" --brokers {brokers}"));
        let workloads = (!self.workload.is_empty()).then(|| format!(" --workload {}", self.workload.join(",")));
        let focus = (!self.focus.is_empty()).then(|| format!(" --focus {}", self.focus.join(",")));
        let tiered = self.tiered.then(|| " --tiered".to_owned());
        brokers.into_iter().chain(workloads).chain(focus).chain(tiered).collect()
    }
}

fn workload_help() -> String {
    let lines: String = Shape::workloads().iter().map(|(name, about)| format!("\n{name}: {about}")).collect();
    format!(
        "Make long runs with only these workloads. Separate the names with commas [default: chosen by the seed].\n\
         {lines}"
    )
}

/// The arguments that select one run.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SourceArgs {
    /// Use this seed (decimal, hex or `last`), this file written by `run --save`, or this lab file.
    #[arg(value_name = "SEED|FILE")]
    pub(crate) source: String,
    #[command(flatten)]
    pub(crate) shape: ShapeArgs,
    #[command(flatten)]
    pub(crate) plant: Plant,
    /// Do not enable the planted bug that the file was saved with.
    #[arg(long, conflicts_with = "mutant")]
    pub(crate) no_mutant: bool,
    /// Run a lab file with this seed [default: 1].
    #[arg(long, value_name = "S")]
    pub(crate) seed: Option<SeedArg>,
    /// Override a key of a lab file, or choose the value of a swept key.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Lab {
    /// Run this TOML file. docs/test/lab.md describes the format.
    pub(crate) file: PathBuf,
    /// Write the results to this directory [default: lab-results/NAME, after the file].
    #[arg(long, short, value_name = "DIR")]
    pub(crate) output: Option<PathBuf>,
    /// Start at this seed.
    #[arg(long, value_name = "S", default_value = "1")]
    pub(crate) seed: SeedArg,
    /// Run each point with this many consecutive seeds [default: the file's `seeds`].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=Experiment::SEEDS_MAX))]
    pub(crate) seeds: Option<u64>,
    /// Override a key of the file, as in cluster.brokers=5. A key that is set is not swept.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,
    /// Do this many runs in parallel [default: the number of cores].
    #[arg(long, value_name = "N", value_parser = jobs)]
    pub(crate) jobs: Option<usize>,
    #[command(flatten)]
    pub(crate) plant: Plant,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Compare {
    /// Read the baseline from this result folder, or from this runs.csv.
    pub(crate) baseline: PathBuf,
    /// Compare each point of this folder with the same point of the baseline.
    pub(crate) other: Option<PathBuf>,
    /// Compare only these two points, each given by its name or its swept values, as in 3 or cluster.brokers=3.
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"], action = clap::ArgAction::Set)]
    #[arg(allow_negative_numbers = true)]
    pub(crate) points: Vec<String>,
    /// Write comparison.html and comparison.csv to this directory.
    #[arg(long, short, value_name = "DIR")]
    pub(crate) output: Option<PathBuf>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Serve {
    /// Serve the cluster in this TOML file. docs/test/applications.md describes how to test an application.
    pub(crate) file: PathBuf,
    /// Run this command with the addresses in BOOTSTRAP_SERVERS. Its exit status decides the test [default: serve until
    /// Ctrl-C].
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<std::ffi::OsString>,
    /// Write the recordings and logs to this directory [default: lab-results/NAME, after the file].
    #[arg(long, short, value_name = "DIR")]
    pub(crate) output: Option<PathBuf>,
    /// Start at this seed.
    #[arg(long, value_name = "S", default_value = "1")]
    pub(crate) seed: SeedArg,
    /// Run the command with this many consecutive seeds, until it fails [default: the file's `seeds`, or 1].
    #[arg(long, value_name = "N", requires = "command")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=Experiment::SEEDS_MAX))]
    pub(crate) seeds: Option<u64>,
    /// Override a key of the file, or choose the value of a swept key.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,
    /// Listen on this port for broker 1, and on the next ones for the others [default: free ports].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// Fail a run whose command is still running after this many seconds.
    #[arg(long, value_name = "SECONDS", requires = "command")]
    pub(crate) timeout: Option<u64>,
    /// After a failure, run the command again to find the faults that the failure needs.
    #[arg(long, requires = "command")]
    pub(crate) shrink: bool,
    /// Stop when the simulator holds this many MiB of memory.
    #[arg(long, value_name = "MIB", default_value_t = 1_024)]
    pub(crate) memory_limit: u64,
    #[command(flatten)]
    pub(crate) plant: Plant,
}

/// The arguments that `show` and `explain` share.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    /// Use a failing seed, or a run that `fuzz` has saved, as it is [default: shrink it first, for up to 40 seconds].
    #[arg(long)]
    pub(crate) no_shrink: bool,
    /// Disable these kinds of faults, oracles, or rules of an oracle (implies --no-shrink).
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) without: Vec<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Show {
    /// Write the page to this file.
    #[arg(long, short, value_name = "FILE", default_value = "failure.html")]
    pub(crate) output: PathBuf,
    #[command(flatten)]
    pub(crate) report: ReportArgs,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Explain {
    /// Also write the page of `show` to this file, with a plot of the result.
    #[arg(long, short, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Continue the run this many times from each sampled step.
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    pub(crate) runs: u64,
    #[command(flatten)]
    pub(crate) report: ReportArgs,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Check {
    /// Check this file of JSON lines. docs/test/property-tests.md describes the format.
    #[arg(value_name = "HISTORY")]
    pub(crate) history: PathBuf,
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Run {
    /// Start at this seed: decimal, hex (0x...), or `last` for the most recent one [default: random].
    #[arg(long, value_name = "S")]
    pub(crate) seed: Option<SeedArg>,
    /// Run this many consecutive seeds [default: 1].
    #[arg(long, value_name = "N", conflicts_with = "for_", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seeds: Option<u64>,
    /// Run seeds for this long, for example 45s, 10m or 2h.
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    pub(crate) for_: Option<Duration>,
    /// Run this many seeds in parallel [default: the number of cores].
    #[arg(long, value_name = "N", value_parser = jobs)]
    pub(crate) jobs: Option<usize>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub(crate) json: bool,
    /// Print only failures.
    #[arg(long)]
    pub(crate) quiet: bool,
    /// Continue after a failure. Print one line for each failure, and a summary at the end.
    #[arg(long)]
    pub(crate) keep_going: bool,
    /// Save the failing run to this file, or the first run if none fails.
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
    /// Disable these kinds of faults, oracles, or rules of an oracle. Separate the names with commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "save")]
    pub(crate) without: Vec<String>,
    /// Shrink the failing run before saving it (see `shrink`).
    #[arg(long, requires = "save")]
    pub(crate) shrink: bool,
    #[command(flatten)]
    pub(crate) shape: ShapeArgs,
    #[command(flatten)]
    pub(crate) plant: Plant,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Fuzz {
    /// Write the report to this file. If it exists, the campaign resumes and skips the seeds that already ran.
    #[arg(long, value_name = "FILE", default_value = "campaign.json")]
    pub(crate) report: PathBuf,
    /// Start at this seed [default: the first seed of the existing report, or random].
    #[arg(long, value_name = "S")]
    pub(crate) seed: Option<SeedArg>,
    /// Run only this many consecutive seeds, without a corpus or mutations.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seeds: Option<u64>,
    /// Stop the search after this many runs of any kind [default: no limit].
    #[arg(long, value_name = "N", conflicts_with = "seeds", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) runs: Option<u64>,
    /// Start the search with the saved runs in this file. Repeat the flag for several files [default: the corpus beside
    /// the existing report, or the built-in one].
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub(crate) corpus: Vec<PathBuf>,
    /// Stop after this long, for example 45s, 10m or 8h.
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    pub(crate) for_: Option<Duration>,
    /// Run this many seeds in parallel [default: the number of cores].
    #[arg(long, value_name = "N", value_parser = jobs)]
    pub(crate) jobs: Option<usize>,
    /// Run only shard I of N, counted from 0. For example, 0/4 is the first quarter of the seeds.
    #[arg(long, value_name = "I/N", requires = "seed")]
    pub(crate) shard: Option<Shard>,
    /// Count a seed as failed if it runs for longer than this.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "10m")]
    pub(crate) hang: Duration,
    /// Fail unless every situation and fault in this file occurs. Pass a list with one name per line, such as
    /// sim/required-situations.txt, or an earlier report to require the situations that were frequent in it.
    #[arg(long, value_name = "FILE")]
    pub(crate) expect: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) plant: Plant,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Merge {
    /// Merge these reports. They must come from the same build and must not share a seed.
    #[arg(required = true)]
    pub(crate) reports: Vec<PathBuf>,
    /// Fail unless the reports cover exactly this many consecutive seeds.
    #[arg(long, value_name = "N")]
    pub(crate) seeds: Option<u64>,
    /// Write the merged report to this file and print a summary [default: print the report].
    #[arg(long, short, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Fail unless every situation and fault in this file occurs. Pass a list with one name per line, such as
    /// sim/required-situations.txt, or an earlier report to require the situations that were frequent in it.
    #[arg(long, value_name = "FILE", requires = "output")]
    pub(crate) expect: Option<PathBuf>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Replay {
    /// Print the trace: every input, effect and event.
    #[arg(long)]
    pub(crate) trace: bool,
    /// Stop after this many steps.
    #[arg(long, value_name = "STEP")]
    pub(crate) until: Option<u64>,
    /// Print only the trace lines of this broker (implies --trace).
    #[arg(long, value_name = "N")]
    pub(crate) node: Option<u32>,
    /// Print only the trace lines that contain this text (implies --trace).
    #[arg(long, value_name = "TEXT")]
    pub(crate) grep: Option<String>,
    /// Print the state of every broker and replica at the end.
    #[arg(long)]
    pub(crate) state: bool,
    /// Print the timeline of faults, elections and restarts.
    #[arg(long)]
    pub(crate) story: bool,
    /// Save the run (its scenario and fault plan) to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
    /// Write the history of client operations to this file, as JSON lines.
    #[arg(long, value_name = "FILE")]
    pub(crate) history: Option<PathBuf>,
    /// Disable these kinds of faults, oracles, or rules of an oracle. Separate the names with commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "save")]
    pub(crate) without: Vec<String>,
    #[command(flatten)]
    pub(crate) source: SourceArgs,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Shrink {
    /// Write the shrunk run to this file instead of printing it.
    #[arg(long, short, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Output a Rust test instead of a saved run.
    #[arg(long)]
    pub(crate) test: bool,
    /// Stop after this much CPU time, for example 30s or 5m, and keep the smallest run found so far.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) limit: Option<Duration>,
    #[command(flatten)]
    pub(crate) source: SourceArgs,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Profile {
    /// Start at this seed.
    #[arg(long, value_name = "S", default_value = "1")]
    pub(crate) seed: SeedArg,
    /// Run this many consecutive seeds.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seeds: u64,
}

/// Arguments of `mutants`.
#[cfg_attr(not(feature = "mutants"), allow(dead_code, reason = "this build has no planted bugs"))]
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MutantsArgs {
    /// Select these planted bugs [default: all].
    #[arg(value_name = "NAME", value_parser = bug_name)]
    names: Vec<String>,
    /// Select this planted bug. Accepted for compatibility with earlier releases.
    #[arg(long, hide = true, value_name = "NAME", value_parser = bug_name, conflicts_with = "ablate")]
    only: Option<String>,
    /// Start at this seed.
    #[arg(long, value_name = "S", default_value = "1")]
    pub(crate) seed: SeedArg,
    /// Search for each bug from this many starting seeds, at least 1000 apart, and report the median.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) starts: u64,
    /// Count a search as a miss after this many seeds.
    #[arg(long, value_name = "N", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) budget: u64,
    /// Run each bug only at its seed in sim/planted.tsv, and each control (a harmless change) for 15 seeds.
    #[arg(long, conflicts_with_all = ["starts", "budget", "write"])]
    pub(crate) committed: bool,
    /// Verify a table such as sim/ablation.tsv. Each bug in it must be caught normally, and must survive `--budget`
    /// seeds when the listed oracle or fault is disabled.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["names", "starts", "write", "committed", "list", "json", "shrink"])]
    pub(crate) ablate: Option<PathBuf>,
    /// List the planted bugs without running them.
    #[arg(long, conflicts_with_all = ["committed", "write"])]
    pub(crate) list: bool,
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub(crate) json: bool,
    /// Shrink each bug's run at its seed in sim/planted.tsv, and save the results in this directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["committed", "list", "write", "starts", "budget", "json"])]
    pub(crate) shrink: Option<PathBuf>,
    /// Record in this table, such as sim/planted.tsv, the seed and oracle that caught each bug in its first search.
    #[arg(long, value_name = "FILE")]
    pub(crate) write: Option<PathBuf>,
    /// Keep the seeds in the `--write` table that still catch their bugs, and search once for each other bug, first
    /// in the seeds that focus on its feature. Harmless
    /// changes are skipped. A bug in sim/rare.tsv is skipped unless you name it or it already has a seed.
    #[arg(long, requires = "write", conflicts_with_all = ["starts", "json"])]
    pub(crate) refresh: bool,
}

#[cfg(feature = "mutants")]
impl MutantsArgs {
    /// The planted bugs and controls that were selected by name. Empty if all are selected.
    pub(crate) fn names(&self) -> Vec<&str> {
        self.names.iter().chain(&self.only).map(String::as_str).collect()
    }
}

/// Translates the name that a planted bug had in an earlier release. Other names are returned unchanged.
fn bug_name(name: &str) -> Result<String, Infallible> {
    Ok(if name == "carry-truncates" { "rewrite-truncates" } else { name }.to_owned())
}

fn key_and_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as cluster.brokers=5")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

fn jobs(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|jobs| (1..=1_024).contains(jobs)).ok_or_else(|| "1 to 1024".to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let number: u64 =
        digits.parse().map_err(|_| format!("invalid duration `{text}`; use for example 45s, 10m or 2h"))?;
    let seconds = match unit {
        "" | "s" => Some(number),
        "m" => number.checked_mul(60),
        "h" => number.checked_mul(3_600),
        _ => return Err(format!("unknown time unit `{unit}`; use s, m or h")),
    };
    seconds.map(Duration::from_secs).ok_or_else(|| "the duration is too large".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_name_of_a_planted_bug_is_accepted() {
        let args = Args::parse_from(["tidelog-sim", "run", "--mutant", "carry-truncates"]);
        let Command::Run(run) = args.command else { panic!("expected `run`") };
        assert_eq!(run.plant.mutant.as_deref(), Some("rewrite-truncates"));
    }

    #[test]
    fn only_is_accepted_but_hidden_from_help() {
        let args = Args::parse_from(["tidelog-sim", "mutants", "--only", "vote-forgotten"]);
        let Command::Mutants(mutants) = args.command else { panic!("expected `mutants`") };
        assert_eq!(mutants.only.as_deref(), Some("vote-forgotten"));
        let help = Args::try_parse_from(["tidelog-sim", "mutants", "--help"]).unwrap_err().to_string();
        assert!(help.contains("--budget") && !help.contains("--only"), "{help}");
    }

    #[test]
    fn durations_accept_seconds_minutes_and_hours() {
        assert_eq!(duration("45s"), Ok(Duration::from_secs(45)));
        assert_eq!(duration("10m"), Ok(Duration::from_secs(600)));
        assert_eq!(duration("2"), Ok(Duration::from_secs(2)));
        assert!(duration("soon").is_err() && duration("3x").is_err() && duration("99999999999999999999h").is_err());
    }
}
