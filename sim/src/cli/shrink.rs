//! `shrink`: a run that fails, made small.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tidelog_core::mutants::Mutants;
use tidelog_sim::failure::{self, Proof};
use tidelog_sim::shrink::{self, Attempt, Case, Failing, Fingerprint};
use tidelog_sim::{Options, Outcome, World};

use super::args::{Plant, Shrink};
use super::out::write;
use super::{pool, replay, report};

fn run(run: &Case, mutants: Mutants, until: Option<u64>) -> (Outcome, World) {
    let options = Options { mutants, until, course: true, ..Options::default() };
    let mut world = World::new(run.scenario.clone(), run.plan.clone(), options);
    (pool::finish(&mut world), world)
}

pub(crate) fn shrink(args: &Shrink) -> Result<u8, String> {
    let (scenario, plan, file) = replay::load(&args.what)?;
    let plant = args.plant.clone().or_of(file.as_ref().and_then(|file| file.proof.as_ref()));
    let whole = Case { scenario, plan };
    if let Some(file) = args.output.as_ref().filter(|file| !file.exists()) {
        // A file that can not be written is known before anything is run for it.
        write(file, "")?;
        std::fs::remove_file(file).map_err(|error| format!("{}: {error}", file.display()))?;
    }
    let Some(small) = small(&whole, &plant, args.limit)? else {
        return Err(format!("{} does not fail: there is nothing to make small", args.what));
    };
    eprintln!("{}", small.said);
    let text = if args.test { small.test() } else { text(&small.case, Some(&small.proof)) };
    match &args.output {
        Some(file) => {
            write(file, &text)?;
            if !args.test {
                eprintln!("replay: {}", report::replay_of_file(&file.display().to_string(), &plant));
            }
        }
        None => print!("{text}"),
    }
    Ok(0)
}

/// A run that was made small.
#[cfg_attr(not(feature = "mutants"), allow(dead_code, reason = "only the table of planted bugs counts"))]
pub(super) struct Small {
    pub(super) case: Case,
    pub(super) entries: usize,
    /// Each entry is needed.
    pub(super) minimal: bool,
    pub(super) proof: Proof,
    /// How small, and how it fails.
    pub(super) said: String,
}

/// Of the processor, by this thread: how busy the machine is shall not decide how small a run becomes.
pub(super) fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("no thread has run for less than no time")
}

/// A small run that fails as this one does, if it does. After `limit` of the processor's time, what there is by then.
pub(super) fn small(whole: &Case, plant: &Plant, limit: Option<Duration>) -> Result<Option<Small>, String> {
    let started = processor_time();
    let mutants = plant.mutants()?;
    let (outcome, world) = run(whole, mutants, None);
    let Some(fingerprint) = Fingerprint::of(&outcome) else { return Ok(None) };
    let attempt =
        |fails, world: World| Attempt { fails, steps: world.steps(), micros: world.now(), turns: world.turns() };
    let whole = Failing { case: whole.clone(), attempt: attempt(true, world) };
    let (before, mut runs, mut undecided) = (size(&whole), 1, 0);
    let (small, minimal) = shrink::shrink(whole, &mut |case, steps| {
        if limit.is_some_and(|limit| processor_time() - started >= limit) {
            return None;
        }
        runs += 1;
        let (outcome, world) = run(case, mutants, Some(steps));
        // What fails without the planted bug, too, says nothing of it: no cluster survives everything that can be written down.
        let by_itself = || plant.mutant.is_some() && report::failed(&run(case, Mutants::default(), None).0);
        let same = Fingerprint::of(&outcome).as_ref() == Some(&fingerprint) && !world.was_cut_short();
        let fails = same && !by_itself();
        undecided = if fails { 0 } else { undecided + u32::from(same || world.was_cut_short()) };
        Some(attempt(fails, world))
    });
    let (outcome, world) = run(&small.case, mutants, None);
    if Fingerprint::of(&outcome).as_ref() != Some(&fingerprint) {
        return Err("the small run does not fail a second time: the simulator is not deterministic".to_owned());
    }
    let entries = small.entries();
    let least = match minimal {
        true if undecided > 0 => {
            format!(
                "1-minimal, but for {undecided} smaller runs that did not end, or fail without the planted bug, too"
            )
        }
        true => format!("1-minimal: it was run without each of its {entries} entries, and did not fail so"),
        false => "time was up, and more may be left out".to_owned(),
    };
    let (after, sentence, oracle) = (size(&small), report::sentence(&outcome), report::oracle(&outcome));
    let said = format!("after {runs} runs: {before} -> {after}\n{least}\n{sentence} [{oracle}]");
    let proof =
        Proof { what: fingerprint.to_string(), mutant: plant.mutant.clone(), course: world.course().to_owned() };
    Ok(Some(Small { case: small.case, entries, minimal: minimal && undecided == 0, proof, said }))
}

fn size(Failing { case: Case { scenario, plan }, attempt }: &Failing) -> String {
    let (faults, acts, turns) = (plan.faults.len(), scenario.ending.len(), attempt.turns.len());
    format!("{} brokers, {faults} faults, {acts} acts, {turns} turns, {} steps", scenario.brokers, attempt.steps)
}

impl Small {
    /// A Rust test that it passes.
    fn test(&self) -> String {
        let name: String = self.proof.what.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        format!(
            "#[test]\nfn {}() {{\n    let run = r#\"{}\"#;\n    \
             let (scenario, plan) = tidelog_sim::failure::parse(run).expect(\"a whole run\");\n    \
             let mut world = tidelog_sim::World::new(scenario, plan, tidelog_sim::Options::default());\n    \
             world.run();\n    \
             let outcome = world.outcome();\n    \
             assert!(outcome.findings.is_empty(), \"{{:?}}\", outcome.findings);\n}}\n",
            name.to_lowercase(),
            failure::write(&self.case.scenario, &self.case.plan)
        )
    }
}

/// What stands in a file.
pub(super) fn text(run: &Case, proof: Option<&Proof>) -> String {
    failure::write_with(&run.scenario, &run.plan, proof)
}
