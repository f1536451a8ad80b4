//! `explain`: finds the step after which a failure became likely.

use std::sync::atomic::AtomicBool;

use tidelog_sim::shrink::Fingerprint;
use tidelog_sim::{Explanation, Options};

use super::args::Explain;
use super::show::RecordedRun;
use super::{pool, report};

/// A continuation counts as passed after twice the steps of the original run and this many more.
const EXTRA_STEPS: u64 = 2_000;

/// The length of the bar for a sample in which every run fails.
const BAR_LENGTH: u64 = 40;

pub(crate) fn explain(args: &Explain) -> Result<u8, String> {
    let run = RecordedRun::new(&args.report, args.output.as_deref())?;
    run.source.refuse_recording("explain")?;
    let Some(fingerprint) = Fingerprint::of(&run.outcome) else {
        return Err(format!("{} does not fail, so there is nothing to explain", args.report.source.source));
    };
    println!("{}", report::failure(&run.outcome, Some(&run.recording)));
    let (source, steps, runs) = (&run.source, run.outcome.steps, args.runs);
    let Options { mutants, without, .. } = source.options()?;
    let world = |until| source.world(Options { mutants, without: without.clone(), until, ..Options::default() });
    let explanation = Explanation::search(steps, runs, |step| {
        eprintln!("continuing {runs} times from step {step} of {steps}");
        let fails = |branch: u64| {
            let mut world = world(Some(2 * steps + EXTRA_STEPS));
            world.branch_after(step, branch);
            Fingerprint::of(&pool::finish(&mut world)).as_ref() == Some(&fingerprint)
        };
        let mut failures = 0;
        pool::each(runs, &AtomicBool::new(false), fails, |failed| failures += u64::from(failed));
        (pool::finish(&mut world(Some(step))).sim_micros, failures)
    });
    println!("{:>8}  runs that fail, of {runs}", "step");
    for sample in &explanation.samples {
        let bar = "#".repeat((sample.failures * BAR_LENGTH / runs) as usize);
        println!("{:>8}  {:>4} {bar}", sample.step, sample.failures);
    }
    println!("{explanation}");
    run.recording.turning_point(&explanation).iter().for_each(|event| println!("  {event}"));
    if let Some(file) = &args.output {
        run.write_page(file, Some(&explanation))?;
    }
    Ok(0)
}
