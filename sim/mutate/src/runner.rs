//! Runs the core's tests and the simulator against a mutation.
//!
//! Each test and seed first runs without a mutation and records the mutations that it reaches, meaning those that would
//! have changed a value or a branch. Runs are deterministic, so a mutation is tried only on the runs that reach it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::schemata::{MutatedCopy, Mutation, SELECT};
use crate::table::{Verdict, Verdicts};
use crate::{files, jobs};

/// A run counts as hanging once it uses this multiple of its baseline CPU time.
const CPU_LIMIT_FACTOR: f64 = 5.0;

/// Runs a program with `$0` seconds of CPU time and 4 GiB of address space, then prints the CPU time used. Limiting CPU
/// time instead of wall time keeps verdicts independent of machine load.
const LIMIT_SCRIPT: &str = r#"ulimit -c 0; ulimit -v 4194304; ulimit -S -t "$0"; "$@"; code=$?; times >&2; exit $code"#;

/// The shell's exit code when the CPU limit is exceeded: 128 + SIGXCPU.
const EXIT_CPU_LIMIT: i32 = 152;

/// Where the baselines are saved, relative to the copy. It is inside `core` so that a rebuild deletes it with the old
/// sources.
const BASELINES_FILE: &str = "core/judges.json";

/// The mutations of a built copy, and the baseline of each test and seed.
#[derive(Serialize, Deserialize)]
pub(crate) struct Runner {
    pub(crate) mutations: Vec<Mutation>,
    /// Sorted by CPU time, fastest first.
    tests: Vec<Baseline>,
    seeds: Vec<Baseline>,
}

/// The command that runs one test or seed.
#[derive(Clone, Serialize, Deserialize)]
struct Run {
    dir: PathBuf,
    program: PathBuf,
    flags: String,
    /// The test name or seed, which is the last argument.
    name: String,
}

/// The result of a run without a mutation.
#[derive(Serialize, Deserialize)]
struct Baseline {
    run: Run,
    /// CPU time.
    seconds: f64,
    /// The trace hash of a seed, or null for a test.
    trace: Value,
    /// The mutations that this run reaches.
    met: BTreeSet<u32>,
}

impl Run {
    fn output(&self, select: &str, seconds: f64) -> Result<Output, String> {
        let mut command = Command::new("sh");
        command.args(["-c", LIMIT_SCRIPT, &format!("{seconds:.0}")]).arg(&self.program);
        command.args(self.flags.split(' ')).arg(&self.name);
        command.current_dir(&self.dir).env(SELECT, select).env("RUST_BACKTRACE", "0");
        command.env("PROPTEST_RNG_SEED", "1").env("PROPTEST_MAX_SHRINK_ITERS", "0");
        command.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1").env("TIDELOG_TEST_FULL", "1");
        let output = command.output().map_err(|error| format!("{}: {error}", self.program.display()))?;
        // A usage error, a missing program, SIGINT, SIGKILL or SIGTERM cannot be caused by the mutation.
        if matches!(output.status.code(), None | Some(1 | 126 | 127 | 130 | 137 | 143)) {
            let text = String::from_utf8_lossy(&output.stderr);
            let text = text.lines().next().unwrap_or_default();
            return Err(format!("{} ended without a verdict ({}): {text}", self.program.display(), output.status));
        }
        Ok(output)
    }

    /// Returns `None` if the run fails.
    fn baseline(&self) -> Result<Option<Baseline>, String> {
        let output = self.output("tell", 600.0)?;
        if !output.status.success() {
            eprintln!("skipping a run that fails without a mutation: {} {}", self.flags, self.name);
            return Ok(None);
        }
        let text = String::from_utf8_lossy(&output.stderr);
        let met = text.lines().filter_map(|line| line.strip_prefix("mutation ")?.parse().ok()).collect();
        let seconds = text.lines().last().and_then(seconds).ok_or("cannot parse the output of the shell's `times`")?;
        Ok(Some(Baseline { run: self.clone(), seconds, trace: report(&output)["trace_hash"].take(), met }))
    }
}

impl Baseline {
    fn with(&self, mutation: u32) -> Result<Output, String> {
        self.run.output(&mutation.to_string(), self.seconds * CPU_LIMIT_FACTOR + 3.0)
    }

    /// Runs this seed with `mutation` enabled.
    fn verdict(&self, mutation: u32) -> Result<Verdict, String> {
        let output = self.with(mutation)?;
        let report = report(&output);
        let caught = |by: &str| Verdict::Caught(format!("{by} at {}", self.run.name));
        Ok(match report["failures"][0]["oracle"].as_str() {
            Some(oracle) => caught(oracle),
            None if output.status.code() == Some(EXIT_CPU_LIMIT) => caught("hangs"),
            None if report.is_null() => caught("aborts"),
            None if report["trace_hash"] == self.trace => Verdict::Same,
            None => Verdict::Passed,
        })
    }
}

/// Records the baselines, skipping runs that fail. Fails if more than 10 % do.
fn passing(runs: &[Run], jobs: u8) -> Result<Vec<Baseline>, String> {
    let passed: Vec<_> = jobs::map(runs, jobs, Run::baseline)?.into_iter().flatten().collect();
    let enough = !runs.is_empty() && passed.len() * 10 >= runs.len() * 9;
    if enough {
        Ok(passed)
    } else {
        Err("more than 10 % of the runs fail without a mutation; fix them first".to_owned())
    }
}

impl Runner {
    /// Builds the tests and the simulator in the copy, then records and saves the baselines of all tests and of seeds
    /// `1..=seeds`.
    pub(crate) fn build(copy: MutatedCopy, seeds: u64, jobs: u8) -> Result<(), String> {
        let run = |package: &str, program: &PathBuf, flags: &str, name: &str| Run {
            dir: copy.dir.join(package),
            program: program.clone(),
            flags: flags.to_owned(),
            name: name.to_owned(),
        };
        // Unit tests need a separate build and run briefly, so they are not optimised. The protocol, client and Connect
        // crates do not depend on the broker, so their unit tests cannot reach a mutation.
        let unit = "test --no-run -p tidelog-broker --lib --config profile.release.package.tidelog-broker.opt-level=0";
        let unit = build(&copy.dir, unit)?;
        // Build both in one command. Separate builds would enable different dependency features and recompile
        // everything.
        let command = "build -p tidelog-core -p tidelog-sim --test core --test slow-core --bin tidelog-sim";
        let mut programs = build(&copy.dir, command)?;
        let simulator = programs.iter().position(|program| program.ends_with("tidelog-sim"));
        let simulator = &programs.remove(simulator.ok_or("cargo did not build tidelog-sim")?);
        let mut tests = Vec::new();
        for (package, programs) in [("core/broker", &unit), ("core", &programs)] {
            for program in programs {
                let listed = run(package, program, "--list --format", "terse").output("none", 60.0)?;
                let listed = String::from_utf8_lossy(&listed.stdout);
                let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
                tests.extend(names.map(|name| run(package, program, "--exact", name)));
            }
        }
        let mut tests = passing(&tests, jobs)?;
        tests.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
        let seeds = (1..=seeds).map(|seed| run("core", simulator, &seed_flags(""), &seed.to_string()));
        let seeds = passing(&seeds.collect::<Vec<_>>(), jobs)?;
        for (label, runs) in [("tests", &tests), ("seeds", &seeds)] {
            let seconds: f64 = runs.iter().map(|run| run.seconds).sum();
            let met = runs.iter().flat_map(|run| &run.met).collect::<BTreeSet<_>>().len();
            println!(
                "{} {label} take {seconds:.0} s and reach {met} of {} mutations",
                runs.len(),
                copy.mutations.len()
            );
        }
        let runner = Self { mutations: copy.mutations, tests, seeds };
        files::write(
            &copy.dir.join(BASELINES_FILE),
            &serde_json::to_string(&runner).map_err(|error| error.to_string())?,
        )
    }

    /// Loads the baselines that `build` saved in `dir`.
    pub(crate) fn load(dir: &Path) -> Result<Self, String> {
        let file = dir.join(BASELINES_FILE);
        let parse = |text: String| serde_json::from_str(&text).map_err(|error| format!("{}: {error}", file.display()));
        files::read(&file).and_then(parse).map_err(|error| format!("{error}; run `tidelog-mutate build` first"))
    }

    /// Returns a hash of the executables, which identifies the build.
    pub(crate) fn checksum(&self) -> Result<u64, String> {
        let programs: BTreeSet<_> = self.tests.iter().chain(&self.seeds).map(|it| &it.run.program).collect();
        programs.into_iter().try_fold(0, |hash, program| {
            let bytes = std::fs::read(program).map_err(|error| format!("{}: {error}", program.display()))?;
            Ok(twox_hash::XxHash64::oneshot(hash, &bytes))
        })
    }

    /// Returns how many tests and how many seeds reach a mutation.
    pub(crate) fn reach_counts(&self, mutation: u32) -> [usize; 2] {
        [&self.tests, &self.seeds].map(|runs| runs.iter().filter(|run| run.met.contains(&mutation)).count())
    }

    /// Runs the tests that reach a mutation, until one fails.
    pub(crate) fn test(&self, mutation: u32) -> Result<Verdicts, String> {
        let mut tests = Verdict::Unmet;
        for test in self.tests.iter().filter(|test| test.met.contains(&mutation)) {
            if !test.with(mutation)?.status.success() {
                tests = Verdict::Caught(test.run.name.clone());
                break;
            }
            tests = Verdict::Passed;
        }
        Ok(Verdicts { tests, ..Verdicts::default() })
    }

    /// Runs the remaining seeds that reach a mutation, until one catches it or `tries` seeds have run in total.
    pub(crate) fn simulate(&self, mutation: u32, verdicts: &mut Verdicts, tries: usize) -> Result<(), String> {
        for seed in self.seeds.iter().filter(|seed| seed.met.contains(&mutation)).take(tries).skip(verdicts.tries) {
            if verdicts.simulator.caught() {
                break;
            }
            verdicts.simulator = seed.verdict(mutation)?.max(verdicts.simulator.clone());
            verdicts.tries += 1;
        }
        Ok(())
    }

    /// Returns the simulator's verdict over all seeds.
    pub(crate) fn verdict(&self, mutation: u32) -> Result<Verdict, String> {
        let mut verdicts = Verdicts::default();
        self.simulate(mutation, &mut verdicts, usize::MAX)?;
        Ok(verdicts.simulator)
    }

    /// Records new baselines for the same seeds with one oracle or kind of fault disabled, and without tests. The seeds
    /// may then reach different mutations.
    pub(crate) fn without(&self, name: &str, jobs: u8) -> Result<Self, String> {
        let ablated = |seed: &Baseline| Run { flags: seed_flags(&format!(" --without={name}")), ..seed.run.clone() };
        let seeds = passing(&self.seeds.iter().map(ablated).collect::<Vec<_>>(), jobs)?;
        if seeds.len() < self.seeds.len() {
            return Err(format!(
                "some seeds fail with `--without {name}` and no mutation, so the comparison would be incomplete"
            ));
        }
        Ok(Self { mutations: Vec::new(), tests: Vec::new(), seeds })
    }
}

/// Returns the simulator's arguments, up to but excluding the seed.
fn seed_flags(more: &str) -> String {
    format!("run{more} --json --seeds 1 --seed")
}

/// Sums the times in a line of the shell's `times` output, such as `0m1.250s 0m0.010s`.
fn seconds(line: &str) -> Option<f64> {
    let one = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        Some(minutes.parse::<f64>().ok()? * 60.0 + seconds.parse::<f64>().ok()?)
    };
    line.split(' ').map(one).sum()
}

/// Parses the simulator's JSON report. Returns null if it is missing or incomplete.
fn report(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// Runs a cargo command in the copy and returns the executables that it built.
fn build(dir: &Path, args: &str) -> Result<Vec<PathBuf>, String> {
    let mut cargo = Command::new("cargo");
    cargo.args(args.split(' ')).args(["--release", "--message-format", "json-render-diagnostics"]);
    cargo.current_dir(dir).env("RUSTFLAGS", "--cap-lints=allow").stderr(Stdio::inherit());
    let output = cargo.output().map_err(|error| format!("cargo: {error}"))?;
    if !output.status.success() {
        return Err(format!("cargo {args} in {}: {}", dir.display(), output.status));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let program = |line: &str| serde_json::from_str::<Value>(line).ok()?["executable"].as_str().map(PathBuf::from);
    Ok(text.lines().filter_map(program).collect())
}
