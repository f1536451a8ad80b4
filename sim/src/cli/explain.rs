//! `explain`: finds the step after which a failure became likely.

use super::args::Explain;
use super::show::RecordedRun;
use super::{continuations, report};

/// The length of the bar for a sample in which every run fails.
const BAR_LENGTH: u64 = 40;

pub(crate) fn explain(args: &Explain) -> Result<u8, String> {
    let run = RecordedRun::new(&args.report, args.output.as_deref())?;
    run.source.refuse_recording("explain")?;
    if !report::failed(&run.outcome) {
        return Err(format!("{} does not fail, so there is nothing to explain", args.report.source.source));
    }
    println!("{}", report::failure(&run.outcome, Some(&run.recording)));
    let runs = args.runs;
    let announce = |step| {
        eprintln!("continuing {runs} times from step {step} of {}", run.outcome.steps);
        true
    };
    let explanation = continuations::sample(&run.source, &run.outcome, runs, &announce);
    let explanation = explanation.ok_or("the run is not deterministic, so it cannot be explained")?;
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
