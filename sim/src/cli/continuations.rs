//! Continues a failing run from some of its steps with other random choices, to find the step that made it fail.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tidelog_sim::shrink::Fingerprint;
use tidelog_sim::{Explanation, Options, Outcome};

use super::pool;
use super::source::Source;

/// A continuation counts as passed after half as many steps again as the original run, and this many more.
const EXTRA_STEPS: u64 = 1_000;
/// The steps of all continuations of [`sample_briefly`].
const BRIEF_STEPS: u64 = 800_000;
/// The usual number of steps from which a run is continued.
const SAMPLES: u64 = 14;
/// With fewer continuations from each step, a rise may be chance. More would add little.
const RUNS_MIN: u64 = 4;
const RUNS_MAX: u64 = 12;

fn steps_max(outcome: &Outcome) -> u64 {
    outcome.steps * 3 / 2 + EXTRA_STEPS
}

/// Continues a run `runs` times from each sampled step. Returns `None` if it does not fail, or once `proceeds` refuses
/// a step.
pub(super) fn sample(
    source: &Source,
    outcome: &Outcome,
    runs: u64,
    proceeds: &dyn Fn(u64) -> bool,
) -> Option<Explanation> {
    let fingerprint = Fingerprint::of(outcome)?;
    // The run has already used these options.
    let Options { mutants, without, .. } = source.options().ok()?;
    let world = |until| source.world(Options { mutants, without: without.clone(), until, ..Options::default() });
    Explanation::search(outcome.steps, runs, |step| {
        if !proceeds(step) {
            return None;
        }
        let fails = |branch: u64| {
            let mut world = world(Some(steps_max(outcome)));
            world.branch_after(step, branch);
            Fingerprint::of(&pool::finish(&mut world)).as_ref() == Some(&fingerprint)
        };
        let mut failures = 0;
        pool::each(runs, &AtomicBool::new(false), fails, |failed| failures += u64::from(failed));
        Some((pool::finish(&mut world(Some(step))).sim_micros, failures))
    })
}

/// Like [`sample`], with as many continuations as fit in a fixed number of steps, so that the result is the same on all
/// machines. Returns `None` if the run is too long for that, or if `limit` of CPU time has passed.
pub(super) fn sample_briefly(source: &Source, outcome: &Outcome, limit: Duration) -> Option<Explanation> {
    let runs = (BRIEF_STEPS / SAMPLES / (outcome.steps + EXTRA_STEPS)).min(RUNS_MAX);
    if runs < RUNS_MIN {
        return None;
    }
    let cpu_time = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).expect("CPU time is not negative");
    let started = cpu_time();
    sample(source, outcome, runs, &|_| cpu_time() - started < limit)
}
