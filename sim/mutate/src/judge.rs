//! The two judges of a mutation: the tests of the core, and the simulator.
//!
//! Each test and each seed runs once without a mutation, and tells which would have made a difference. With any other it would do the
//! same again, so it is not run for those.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::schemata::{Copy, Mutation, SELECT};
use crate::table::{Judged, Verdict};
use crate::{files, jobs};

/// How many times more of the processor than without a mutation a run may take before it counts as hanging.
const PATIENCE: f64 = 5.0;

/// Runs a program with `$0` seconds of the processor and 4 GiB, and tells what it took: how busy the machine is decides nothing.
const LIMITED: &str = r#"ulimit -c 0; ulimit -v 4194304; ulimit -S -t "$0"; "$@"; code=$?; times >&2; exit $code"#;

/// How the shell says that the time was up: 128 + SIGXCPU.
const LATE: i32 = 152;

/// Where the judges are kept, in the directory of the copy: they go with the sources when those are made anew.
const KEPT: &str = "core/judges.json";

/// The programs of the copy, and what they do without a mutation. Kept in a file beside them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Judges {
    pub(crate) mutations: Vec<Mutation>,
    /// The quickest first.
    tests: Vec<Baseline>,
    seeds: Vec<Baseline>,
}

/// A test or a seed.
#[derive(Clone, Serialize, Deserialize)]
struct Run {
    dir: PathBuf,
    program: PathBuf,
    flags: String,
    /// The last word of the command.
    name: String,
}

/// A run without a mutation.
#[derive(Serialize, Deserialize)]
struct Baseline {
    run: Run,
    /// Of the processor.
    seconds: f64,
    /// The hash of its trace, if it has one.
    trace: Value,
    /// The mutations that would have made a difference.
    met: BTreeSet<u32>,
}

impl Run {
    fn output(&self, select: &str, seconds: f64) -> Result<Output, String> {
        let mut command = Command::new("sh");
        command.args(["-c", LIMITED, &format!("{seconds:.0}")]).arg(&self.program);
        command.args(self.flags.split(' ')).arg(&self.name);
        command.current_dir(&self.dir).env(SELECT, select).env("RUST_BACKTRACE", "0");
        command.env("PROPTEST_RNG_SEED", "1").env("PROPTEST_MAX_SHRINK_ITERS", "0");
        command.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
        let output = command.output().map_err(|error| format!("{}: {error}", self.program.display()))?;
        // Wrong flags, no such program, interrupted, killed, terminated: none of these is the mutation's doing.
        if matches!(output.status.code(), None | Some(1 | 126 | 127 | 130 | 137 | 143)) {
            let said = String::from_utf8_lossy(&output.stderr);
            let said = said.lines().next().unwrap_or_default();
            return Err(format!("{} gave no verdict ({}): {said}", self.program.display(), output.status));
        }
        Ok(output)
    }

    /// `None` if it does not pass.
    fn baseline(&self) -> Result<Option<Baseline>, String> {
        let output = self.output("tell", 600.0)?;
        if !output.status.success() {
            eprintln!("left out, since it does not pass without a mutation: {} {}", self.flags, self.name);
            return Ok(None);
        }
        let said = String::from_utf8_lossy(&output.stderr);
        let met = said.lines().filter_map(|line| line.strip_prefix("mutation ")?.parse().ok()).collect();
        let seconds = said.lines().last().and_then(seconds).ok_or("the shell does not tell what a program took")?;
        Ok(Some(Baseline { run: self.clone(), seconds, trace: report(&output)["trace_hash"].take(), met }))
    }
}

impl Baseline {
    fn with(&self, mutation: u32) -> Result<Output, String> {
        self.run.output(&mutation.to_string(), self.seconds * PATIENCE + 3.0)
    }

    /// What a seed says of a mutation.
    fn verdict(&self, mutation: u32) -> Result<Verdict, String> {
        let output = self.with(mutation)?;
        let report = report(&output);
        let caught = |by: &str| Verdict::Caught(format!("{by} at {}", self.run.name));
        Ok(match report["failures"][0]["oracle"].as_str() {
            Some(oracle) => caught(oracle),
            None if output.status.code() == Some(LATE) => caught("hangs"),
            None if report.is_null() => caught("aborts"),
            None if report["trace_hash"] == self.trace => Verdict::Same,
            None => Verdict::Passed,
        })
    }
}

/// Runs each without a mutation, and leaves out the few that fail so.
fn passing(runs: &[Run], jobs: u8) -> Result<Vec<Baseline>, String> {
    let passed: Vec<_> = jobs::map(runs, jobs, Run::baseline)?.into_iter().flatten().collect();
    let enough = !runs.is_empty() && passed.len() * 10 >= runs.len() * 9;
    if enough { Ok(passed) } else { Err("too many runs fail without any mutation".to_owned()) }
}

impl Judges {
    /// Builds them, and has them judge the copy without a mutation, which must pass: the simulator with the seeds from 1 on.
    pub(crate) fn build(copy: Copy, seeds: u64, jobs: u8) -> Result<(), String> {
        let run = |program: &PathBuf, flags: &str, name: &str| Run {
            dir: copy.dir.join("core"),
            program: program.clone(),
            flags: flags.to_owned(),
            name: name.to_owned(),
        };
        // Unit tests are a build of their own of the whole core, and do little: it is not worth optimising.
        let unit = "test --no-run -p tidelog-core --lib --config profile.release.package.tidelog-core.opt-level=0";
        let mut programs = build(&copy.dir, unit)?;
        // In one go: packages that are built by themselves get other features of what they share, and so all of it anew.
        programs.extend(build(&copy.dir, "build -p tidelog-core -p tidelog-sim --test core --bin tidelog-sim")?);
        let simulator = programs.iter().position(|program| program.ends_with("tidelog-sim"));
        let simulator = &programs.remove(simulator.ok_or("cargo built no simulator")?);
        let mut tests = Vec::new();
        for program in &programs {
            let listed = run(program, "--list --format", "terse").output("none", 60.0)?;
            let listed = String::from_utf8_lossy(&listed.stdout);
            tests.extend(listed.lines().filter_map(|line| Some(run(program, "--exact", line.strip_suffix(": test")?))));
        }
        let mut tests = passing(&tests, jobs)?;
        tests.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
        let seeds = (1..=seeds).map(|seed| run(simulator, &seed_flags(""), &seed.to_string()));
        let seeds = passing(&seeds.collect::<Vec<_>>(), jobs)?;
        for (what, runs) in [("tests", &tests), ("seeds", &seeds)] {
            let seconds: f64 = runs.iter().map(|run| run.seconds).sum();
            let met = runs.iter().flat_map(|run| &run.met).collect::<BTreeSet<_>>().len();
            println!("{} {what} take {seconds:.0} s and meet {met} of {} mutations", runs.len(), copy.mutations.len());
        }
        let judges = Self { mutations: copy.mutations, tests, seeds };
        files::write(&copy.dir.join(KEPT), &serde_json::to_string(&judges).map_err(|error| error.to_string())?)
    }

    /// Those that were built in a directory.
    pub(crate) fn load(dir: &Path) -> Result<Self, String> {
        let file = dir.join(KEPT);
        let parse = |text: String| serde_json::from_str(&text).map_err(|error| format!("{}: {error}", file.display()));
        files::read(&file).and_then(parse).map_err(|error| format!("{error}; `build` makes the judges"))
    }

    /// What tells these judges from those of other sources: a hash of their programs.
    pub(crate) fn checksum(&self) -> Result<u64, String> {
        let programs: BTreeSet<_> = self.tests.iter().chain(&self.seeds).map(|it| &it.run.program).collect();
        programs.into_iter().try_fold(0, |hash, program| {
            let bytes = std::fs::read(program).map_err(|error| format!("{}: {error}", program.display()))?;
            Ok(twox_hash::XxHash64::oneshot(hash, &bytes))
        })
    }

    /// How many tests, and how many seeds, meet a mutation.
    pub(crate) fn meeting(&self, mutation: u32) -> [usize; 2] {
        [&self.tests, &self.seeds].map(|runs| runs.iter().filter(|run| run.met.contains(&mutation)).count())
    }

    /// What the tests say, before any seed was tried.
    pub(crate) fn test(&self, mutation: u32) -> Result<Judged, String> {
        let mut tests = Verdict::Unmet;
        for test in self.tests.iter().filter(|test| test.met.contains(&mutation)) {
            if !test.with(mutation)?.status.success() {
                tests = Verdict::Caught(test.run.name.clone());
                break;
            }
            tests = Verdict::Passed;
        }
        Ok(Judged { tests, ..Judged::default() })
    }

    /// Runs the seeds that were not tried yet, until one catches the mutation or `tries` were run.
    pub(crate) fn simulate(&self, mutation: u32, judged: &mut Judged, tries: usize) -> Result<(), String> {
        for seed in self.seeds.iter().filter(|seed| seed.met.contains(&mutation)).take(tries).skip(judged.tries) {
            if judged.simulator.caught() {
                break;
            }
            judged.simulator = seed.verdict(mutation)?.max(judged.simulator.clone());
            judged.tries += 1;
        }
        Ok(())
    }

    /// What all seeds say together.
    pub(crate) fn verdict(&self, mutation: u32) -> Result<Verdict, String> {
        let mut judged = Judged::default();
        self.simulate(mutation, &mut judged, usize::MAX)?;
        Ok(judged.simulator)
    }

    /// The same seeds without an oracle or a kind of fault, and no tests. They may take other courses, and meet other mutations.
    pub(crate) fn without(&self, name: &str, jobs: u8) -> Result<Self, String> {
        let thin = |seed: &Baseline| Run { flags: seed_flags(&format!(" --without={name}")), ..seed.run.clone() };
        let seeds = passing(&self.seeds.iter().map(thin).collect::<Vec<_>>(), jobs)?;
        if seeds.len() < self.seeds.len() {
            return Err(format!("not all seeds pass without `{name}`: what escapes the others might not escape them"));
        }
        Ok(Self { mutations: Vec::new(), tests: Vec::new(), seeds })
    }
}

/// What runs the seed that comes behind it.
fn seed_flags(more: &str) -> String {
    format!("run{more} --json --seeds 1 --seed")
}

/// The sum of a line of the shell's `times`: `0m1.250s 0m0.010s`.
fn seconds(line: &str) -> Option<f64> {
    let one = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        Some(minutes.parse::<f64>().ok()? * 60.0 + seconds.parse::<f64>().ok()?)
    };
    line.split(' ').map(one).sum()
}

/// What the simulator says; null unless it has said all of it.
fn report(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// Builds something of the copy, and returns its programs.
fn build(dir: &Path, words: &str) -> Result<Vec<PathBuf>, String> {
    let mut cargo = Command::new("cargo");
    cargo.args(words.split(' ')).args(["--release", "--message-format", "json-render-diagnostics"]);
    cargo.current_dir(dir).env("RUSTFLAGS", "--cap-lints=allow").stderr(Stdio::inherit());
    let output = cargo.output().map_err(|error| format!("cargo: {error}"))?;
    if !output.status.success() {
        return Err(format!("cargo {words} in {}: {}", dir.display(), output.status));
    }
    let said = String::from_utf8_lossy(&output.stdout);
    let program = |line: &str| serde_json::from_str::<Value>(line).ok()?["executable"].as_str().map(PathBuf::from);
    Ok(said.lines().filter_map(program).collect())
}
