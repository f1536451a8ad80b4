//! `shrink`: reduces a failing run to a minimal one that fails in the same way.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tidelog_protocol::mutants::Mutants;
use tidelog_sim::failure::{self, SavedFailure};
use tidelog_sim::lab::{self, LabSpec, Measure, SavedRun};
use tidelog_sim::shrink::{self, Attempt, Case, Failing, Fingerprint};
use tidelog_sim::{Options, Outcome, World};

use super::args::{Plant, Shrink};
use super::out::{check_writable, write};
use super::source::Source;
use super::{pool, report};

fn run(run: &Case, mutants: Mutants, until: Option<u64>) -> (Outcome, World) {
    let options = Options { mutants, until, course: true, ..Options::default() };
    let mut world = World::new(run.scenario.clone(), run.plan.clone(), options);
    (pool::finish(&mut world), world)
}

pub(crate) fn shrink(args: &Shrink) -> Result<u8, String> {
    let source = Source::load(&args.source, &[])?;
    source.options()?;
    source.refuse_recording("shrink")?;
    args.output.as_deref().map(check_writable).transpose()?;
    let shrunk = match &source.lab {
        Some(_) if args.test => {
            return Err("--test does not apply to a lab run; replay the saved run instead".to_owned());
        }
        Some(run) => shrink_lab_run(run, &source.plant, args.limit)?,
        None => shrink_case(&source.case, &source.plant, args.limit)?.map(|shrunk| {
            let text = if args.test { shrunk.test() } else { text(&shrunk.case, Some(&shrunk.saved_failure)) };
            (shrunk.summary, text)
        }),
    };
    let Some((summary, text)) = shrunk else {
        return Err(format!("{} does not fail, so there is nothing to shrink", args.source.source));
    };
    eprintln!("{summary}");
    match &args.output {
        Some(file) => {
            write(file, &text)?;
            if !args.test {
                eprint!("{}", report::Commands::of_file(&file.display().to_string(), &source.plant));
            }
        }
        None => print!("{text}"),
    }
    Ok(0)
}

/// Shrinks a lab run, and returns a summary and the saved run. Returns `None` if the run does not fail.
fn shrink_lab_run(
    original: &SavedRun,
    plant: &Plant,
    limit: Option<Duration>,
) -> Result<Option<(String, String)>, String> {
    let started = cpu_time();
    let mutants = plant.mutants()?;
    let run = |spec: &LabSpec| {
        let mut world = World::with_lab(spec, original.seed, Options { mutants, course: true, ..Options::default() });
        (pool::finish(&mut world), world)
    };
    let size = |world: &World| {
        let measurements = world.measurements().unwrap_or_default();
        let records = measurements.get(Measure::Sent).unwrap_or(0);
        format!(
            "{} fired, {records} records, {} steps",
            report::count(measurements.faults.len(), "fault"),
            world.steps()
        )
    };
    let (outcome, before) = run(&original.spec);
    let Some(fingerprint) = Fingerprint::of(&outcome) else { return Ok(None) };
    let (spec, minimal) = lab::shrink(original.spec.clone(), &mut |spec| {
        let has_time = limit.is_none_or(|limit| cpu_time() - started < limit);
        has_time.then(|| Fingerprint::of(&run(spec).0).as_ref() == Some(&fingerprint))
    });
    let (outcome, after) = run(&spec);
    let minimality =
        if minimal { "every remaining fault is needed" } else { "reached the time limit; the run may shrink further" };
    let failure = format!("{} [{}]", report::sentence(&outcome), report::oracle(&outcome));
    let saved_failure =
        SavedFailure { what: fingerprint.to_string(), mutant: plant.mutant.clone(), course: after.course().to_owned() };
    let text = SavedRun::new(spec, original.seed).write(Some(&saved_failure));
    Ok(Some((format!("{} -> {}\n{minimality}\n{failure}", size(&before), size(&after)), text)))
}

/// A shrunk run.
#[cfg_attr(not(feature = "mutants"), allow(dead_code, reason = "only `mutants --shrink` reads some of the fields"))]
pub(super) struct Shrunk {
    pub(super) case: Case,
    pub(super) entries: usize,
    /// Whether every remaining entry is needed to reproduce the failure.
    pub(super) minimal: bool,
    pub(super) saved_failure: SavedFailure,
    /// A description of the size reduction and of the failure.
    pub(super) summary: String,
}

/// The CPU time of this thread. Limits use it so that the load on the machine does not affect how far a run shrinks.
pub(super) fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("CPU time is not negative")
}

/// Shrinks a run, or returns `None` if it does not fail. After `limit` of CPU time, returns the smallest run so far.
pub(super) fn shrink_case(original: &Case, plant: &Plant, limit: Option<Duration>) -> Result<Option<Shrunk>, String> {
    let started = cpu_time();
    let mutants = plant.mutants()?;
    let (outcome, world) = run(original, mutants, None);
    let Some(fingerprint) = Fingerprint::of(&outcome) else { return Ok(None) };
    let attempt =
        |fails, world: World| Attempt { fails, steps: world.steps(), micros: world.now(), turns: world.turns() };
    let original = Failing { case: original.clone(), attempt: attempt(true, world) };
    let (before, mut runs, mut undecided) = (size(&original), 1, 0);
    let (shrunk, minimal) = shrink::shrink(original, &mut |case, steps| {
        if limit.is_some_and(|limit| cpu_time() - started >= limit) {
            return None;
        }
        runs += 1;
        let (outcome, world) = run(case, mutants, Some(steps));
        // Shrinking can produce a plan that even a correct cluster does not survive. Such a run does not demonstrate
        // the planted bug.
        let fails_without_bug = || plant.mutant.is_some() && report::failed(&run(case, Mutants::default(), None).0);
        let same = Fingerprint::of(&outcome).as_ref() == Some(&fingerprint) && !world.was_cut_short();
        let fails = same && !fails_without_bug();
        undecided = if fails { 0 } else { undecided + u32::from(same || world.was_cut_short()) };
        Some(attempt(fails, world))
    });
    let (outcome, world) = run(&shrunk.case, mutants, None);
    if Fingerprint::of(&outcome).as_ref() != Some(&fingerprint) {
        return Err("the shrunk run did not fail when it ran again: the simulator is not deterministic".to_owned());
    }
    let entries = shrunk.entries();
    let minimality = match minimal {
        true if undecided > 0 => {
            format!(
                "1-minimal, except for {undecided} smaller runs that did not finish or also fail without the \
                     planted bug"
            )
        }
        true => format!("1-minimal: removing any one of its {entries} entries makes this failure disappear"),
        false => "reached the time limit; the run may shrink further".to_owned(),
    };
    let (after, sentence, oracle) = (size(&shrunk), report::sentence(&outcome), report::oracle(&outcome));
    let summary = format!("after {runs} runs: {before} -> {after}\n{minimality}\n{sentence} [{oracle}]");
    let saved_failure =
        SavedFailure { what: fingerprint.to_string(), mutant: plant.mutant.clone(), course: world.course().to_owned() };
    Ok(Some(Shrunk { case: shrunk.case, entries, minimal: minimal && undecided == 0, saved_failure, summary }))
}

fn size(Failing { case: Case { scenario, plan }, attempt }: &Failing) -> String {
    let (faults, acts, turns) = (plan.faults.len(), scenario.ending.len(), attempt.turns.len());
    format!(
        "{} brokers, {faults} faults, {acts} liveness checks, {turns} client turns, {} steps",
        scenario.brokers, attempt.steps
    )
}

impl Shrunk {
    /// The source of a Rust test that passes once the failure is fixed.
    fn test(&self) -> String {
        let name: String =
            self.saved_failure.what.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        let run = failure::write(&self.case.scenario, &self.case.plan);
        include_str!("shrunk_test.in").replace("failure_name", &name.to_lowercase()).replace("SAVED_RUN", &run)
    }
}

/// The run in the saved-run format.
pub(super) fn text(run: &Case, saved_failure: Option<&SavedFailure>) -> String {
    failure::write_with(&run.scenario, &run.plan, saved_failure)
}
