//! Tests a Rust application in the simulator, from the application's own `cargo test`.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a test shares state with its futures, reads its file and writes its reports; none of that enters a run"
)]

mod journal;
mod observer;
mod process;
mod run;

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt, fs};

pub use process::LabKafka;
pub use run::{End, Run};
use rustix::time::{ClockId, clock_gettime};

use super::experiment::Experiment;
use super::saved::SavedRun;
use super::shrink::shrink;
use crate::page::Provenance;
use crate::recording::text::failure_text;
use crate::report::text::{count, shell_word};
use crate::report::verdict::{Outcome, Verdict};
use crate::saved::failure::SavedFailure;
use crate::saved::shrink::Fingerprint;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::measures::Measure;
use crate::world::lab::measurements::LOSSES;
use run::Executed;

/// The environment variable that names a saved run to replay.
const REPLAY_VARIABLE: &str = "TIDELOG_LAB_REPLAY";
/// The most bytes that are read of a file. The parser's own limit is lower.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Runs an application that is written for [`Kafka`](tidelog_client::Kafka) against a simulated cluster, with
/// every seed of a lab file. The same seed always gives the same run.
///
/// ```no_run
/// # use {tidelog_client as tidelog_client, tidelog_sim_engine as tidelog_sim};
/// use tidelog_client::{Failure, Kafka, Record};
/// use tidelog_sim::lab::Lab;
///
/// Lab::new("topic.greetings = {}").run(|run| {
///     run.job("greeter", |mut kafka| async move {
///         kafka.send("greetings", Record::default()).await?;
///         Ok::<(), Failure>(())
///     });
///     run.fault(r#"{ on = { request = "Produce" }, kind = "lose_response" }"#);
///     run.check("greeted-once", |end| assert_eq!(end.committed_records("greetings").len(), 1));
/// });
/// ```
#[derive(Clone, Debug)]
#[must_use = "a lab does nothing until it runs"]
pub struct Lab {
    /// Names the file in messages.
    origin: String,
    text: Result<String, String>,
    overrides: Vec<(String, String)>,
    first_seed: u64,
    shrink_limit: Duration,
    output: Option<PathBuf>,
    replay: Option<PathBuf>,
}

/// Why a [`Lab`] has failed. Its `Display` is the whole report.
#[derive(Clone)]
#[non_exhaustive]
pub struct LabFailure {
    /// The outcome of the failed run after shrinking. `None` if a file is invalid or the application is not
    /// deterministic.
    pub outcome: Option<Box<Outcome>>,
    /// The number of faults that fired in that run.
    pub faults: usize,
    /// The file in which that run is saved. Its page has the same name with the extension `html`.
    pub saved_run: Option<PathBuf>,
    report: String,
}

impl LabFailure {
    fn new(report: String) -> Self {
        Self { outcome: None, faults: 0, saved_run: None, report }
    }
}

impl fmt::Display for LabFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.report)
    }
}

/// Shows the report, because a test that returns this error prints it with `Debug`.
impl fmt::Debug for LabFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.report)
    }
}

impl std::error::Error for LabFailure {}

impl Lab {
    /// Uses a lab file. `cargo test` resolves a relative path from the package's directory.
    pub fn load(file: impl AsRef<Path>) -> Self {
        let file = file.as_ref();
        Self { origin: file.display().to_string(), text: read(file), ..Self::new("") }
    }

    /// Uses the text of a lab file.
    pub fn new(text: &str) -> Self {
        Self {
            origin: "the lab file".to_owned(),
            text: Ok(text.to_owned()),
            overrides: Vec::new(),
            first_seed: 1,
            shrink_limit: Duration::from_secs(30),
            output: None,
            replay: None,
        }
    }

    /// Overrides a key of the file, such as `seeds` or `cluster.brokers`.
    pub fn set(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.overrides.push((key.to_owned(), value.to_string()));
        self
    }

    /// Starts at this seed instead of 1.
    pub fn first_seed(self, first_seed: u64) -> Self {
        Self { first_seed, ..self }
    }

    /// Shrinks a failure for this much CPU time instead of 30 seconds.
    pub fn shrink_limit(self, shrink_limit: Duration) -> Self {
        Self { shrink_limit, ..self }
    }

    /// Writes a failure to this directory instead of `target/lab`.
    pub fn output(self, directory: impl Into<PathBuf>) -> Self {
        Self { output: Some(directory.into()), ..self }
    }

    /// Runs only this saved run, as the environment variable `TIDELOG_LAB_REPLAY` does.
    pub fn replay(self, saved_run: impl Into<PathBuf>) -> Self {
        Self { replay: Some(saved_run.into()), ..self }
    }

    /// Runs every seed at every point of the file's sweep. `setup` declares the application and its checks. It is
    /// called many times, and must create the application's state anew each time.
    ///
    /// # Panics
    ///
    /// With the report of [`Lab::try_run`].
    #[track_caller]
    pub fn run(&self, setup: impl Fn(&mut Run)) {
        if let Err(failure) = self.try_run(setup) {
            panic!("{failure}");
        }
    }

    /// Like [`Lab::run`].
    ///
    /// # Errors
    ///
    /// Returns the first failure. A failed run is repeated, shrunk, and saved with its page.
    pub fn try_run(&self, setup: impl Fn(&mut Run)) -> Result<(), LabFailure> {
        let name = std::thread::current().name().unwrap_or("main").to_owned();
        let test = Test { lab: self, name, setup: &setup };
        let mut unreported = LOSSES.to_vec();
        if let Some(saved) = test.saved_run()? {
            test.declare(saved.seed).validate(&saved.spec).map_err(|error| self.invalid(&error))?;
            let first = test.execute(&saved.spec, saved.seed);
            test.warn_of_losses(&first, &mut unreported);
            return if first.outcome.code() == 0 { Ok(()) } else { Err(test.report(&saved.spec, &first, None)?) };
        }
        let text = self.text.as_ref().map_err(|error| self.invalid(error))?;
        let experiment = Experiment::parse(text, &self.overrides).map_err(|error| self.invalid(&error))?;
        for point in experiment.points() {
            for seed in (0..experiment.seeds()).map(|nth| self.first_seed.wrapping_add(nth)) {
                let spec = test.declare(seed).complete(&point.spec).map_err(|error| self.invalid(&error))?;
                let first = test.execute(&spec, seed);
                test.warn_of_losses(&first, &mut unreported);
                let has_failed = first.outcome.code() != 0;
                if has_failed || seed == self.first_seed {
                    check_repeat(&first, &test.execute(&spec, seed))?;
                }
                if has_failed {
                    let (spec, summary) = test.shrink(spec, &first);
                    return Err(test.report(&spec, &test.execute(&spec, seed), Some(summary))?);
                }
            }
        }
        Ok(())
    }

    fn invalid(&self, error: &dyn fmt::Display) -> LabFailure {
        LabFailure::new(format!("{}: {error}", self.origin))
    }
}

/// A lab with its application.
struct Test<'a> {
    lab: &'a Lab,
    /// The name of the test function, which libtest gives to its thread.
    name: String,
    setup: &'a dyn Fn(&mut Run),
}

impl Test<'_> {
    fn declare(&self, seed: u64) -> Run {
        let mut run = Run::new(seed);
        (self.setup)(&mut run);
        run
    }

    /// Simulates a run. Its faults are only those of `spec`, so that the shrinker can remove the test's own.
    fn execute(&self, spec: &LabSpec, seed: u64) -> Executed {
        self.declare(seed).execute(spec, None)
    }

    /// Prints the warnings of a run about the measures in `unreported`, and removes those measures.
    fn warn_of_losses(&self, run: &Executed, unreported: &mut Vec<Measure>) {
        let measurements = run.world.measurements().unwrap_or_default();
        unreported.retain(|measure| {
            let Some(warning) = measurements.warning(*measure) else { return true };
            // libtest hides what a passing test prints with `eprintln!`.
            let _ = writeln!(io::stderr(), "warning: {}, seed {}: {warning}", self.name, run.outcome.seed);
            false
        });
    }

    /// Returns the run to replay, if there is one. The variable does not affect other tests than the one that saved it.
    fn saved_run(&self) -> Result<Option<SavedRun>, LabFailure> {
        let from_variable = || env::var_os(REPLAY_VARIABLE).filter(|file| !file.is_empty()).map(PathBuf::from);
        let Some(file) = self.lab.replay.clone().or_else(from_variable) else { return Ok(None) };
        let saved = read(&file).and_then(|text| SavedRun::parse(&text).map_err(|error| error.to_string()));
        let saved = saved.map_err(|error| LabFailure::new(format!("cannot replay {}: {error}", file.display())))?;
        let is_for_another = self.lab.replay.is_none() && saved.test.as_ref().is_some_and(|test| *test != self.name);
        Ok((!is_for_another).then_some(saved))
    }

    /// Returns the smallest settings that were found to fail like `first`, and a summary.
    fn shrink(&self, spec: LabSpec, first: &Executed) -> (LabSpec, String) {
        let seed = first.outcome.seed;
        let Some(fingerprint) = Fingerprint::of(&first.outcome) else { return (spec, String::new()) };
        let deadline = cpu_time().saturating_add(self.lab.shrink_limit);
        let fails = |spec: &LabSpec| Fingerprint::of(&self.execute(spec, seed).outcome).as_ref() == Some(&fingerprint);
        if spec.faults.is_empty() || fails(&spec.without_faults()) {
            return (spec.without_faults(), "It fails without any fault.\n".to_owned());
        }
        // A check may fail on any short run, for example if it expects a number of records. That is another failure.
        let (shrunk, is_minimal) =
            shrink(spec, &mut |spec| (cpu_time() < deadline).then(|| fails(spec) && !fails(&spec.without_faults())));
        let faults = count(first.world.measurements().unwrap_or_default().faults.len(), "fault");
        let limit = if is_minimal { "" } else { " It reached the time limit, and may shrink further." };
        (shrunk, format!("This run is shrunk from one in which {faults} fired.{limit}\n"))
    }

    /// Records a failed run, writes it with its page, and describes it. Fails if the recording is another run.
    fn report(&self, spec: &LabSpec, first: &Executed, summary: Option<String>) -> Result<LabFailure, LabFailure> {
        let outcome = &first.outcome;
        let second = self.declare(outcome.seed).execute(spec, first.world.details().first());
        check_repeat(first, &second)?;
        let recording = second.world.into_recording(second.outcome);
        let mut saved = SavedRun::new(spec.clone(), outcome.seed);
        saved.test = Some(self.name.clone());
        let what = Fingerprint::of(outcome).map(|it| it.to_string()).unwrap_or_default();
        let text = saved.write(Some(&SavedFailure { what, mutant: None, course: first.world.course().to_owned() }));
        let directory = self.lab.output.clone().unwrap_or_else(|| target_directory().join("lab"));
        let stem = self.name.replace(|c: char| !c.is_alphanumeric() && c != '_', "-");
        let file = std::path::absolute(&directory).unwrap_or(directory).join(format!("{stem}.txt"));
        let replay = format!("{REPLAY_VARIABLE}={} cargo test {}", shell_word(&file.to_string_lossy()), self.name);
        let provenance = Provenance {
            source: format!("{}, seed {}", self.name, outcome.seed),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            shrunk: summary.is_some(),
            replay: replay.clone(),
            saved_run: text.clone(),
        };
        let faults = first.world.measurements().unwrap_or_default().faults.len();
        let mut report = failure_text(outcome, (outcome.verdict != Verdict::Vacuous).then_some(&recording));
        if !outcome.failed_expectation() && !outcome.failed_policy() && outcome.verdict != Verdict::Vacuous {
            report += "This is a bug in tidelog, not in the application. Please report it with the page.\n";
        }
        report += &summary.unwrap_or_default();
        report.extend(spec.fault_texts().iter().map(|fault| format!("fault:  {fault}\n")));
        let page = file.with_extension("html");
        let written = fs::create_dir_all(file.parent().unwrap_or(&file))
            .and_then(|()| fs::write(&file, &text))
            .and_then(|()| fs::write(&page, recording.to_html(&provenance, None)));
        report += &match &written {
            Ok(()) => format!("page:   {}\nreplay: {replay}", page.display()),
            Err(error) => format!("cannot write {}: {error}; the run is:\n{}", file.display(), saved.write(None)),
        };
        Ok(LabFailure {
            outcome: Some(Box::new(outcome.clone())),
            faults,
            saved_run: written.ok().map(|()| file),
            report,
        })
    }
}

/// Fails if two runs of one seed differ.
fn check_repeat(first: &Executed, second: &Executed) -> Result<(), LabFailure> {
    let seed = first.outcome.seed;
    let [before, after] = [first, second].map(|run| Fingerprint::of(&run.outcome));
    let difference = match first.journal.borrow().first_difference(&second.journal.borrow()) {
        Some(difference) => difference,
        None if before != after => {
            let [before, after] = [before, after].map(|it| it.map_or("nothing".to_owned(), |it| it.to_string()));
            format!("the calls are the same, but {before} failed in the first run and {after} in the second.")
        }
        None if first.outcome.trace_hash != second.outcome.trace_hash => {
            "the calls are the same, but the cluster's traces differ. Are the settings of a client random?".to_owned()
        }
        None => return Ok(()),
    };
    Err(LabFailure::new(format!(
        "The application is not deterministic. Seed {seed} ran twice, and {difference}\n\
         Look for iteration over a HashMap or HashSet (use BTreeMap), the system's clocks (use `Kafka::now`), random \
         numbers (use `Kafka::random`), threads, and state that is created outside the closure of `Lab::run`."
    )))
}

fn read(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    fs::File::open(file).and_then(|it| it.take(FILE_BYTES_MAX).read_to_end(&mut bytes)).map_err(|it| it.to_string())?;
    tidelog_text::decode(&bytes).map_err(|error| error.to_string())
}

/// Returns the directory in which cargo has built the running test.
fn target_directory() -> PathBuf {
    let program = env::current_exe().unwrap_or_default();
    let target = program.ancestors().find(|directory| directory.join("CACHEDIR.TAG").exists());
    // Cargo tags only a directory that it has created itself. Tests are below `PROFILE/build`.
    let target = target.or_else(|| program.ancestors().find(|it| it.ends_with("build"))?.parent()?.parent());
    target.map_or_else(|| PathBuf::from("target"), Path::to_owned)
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("CPU time is not negative")
}
