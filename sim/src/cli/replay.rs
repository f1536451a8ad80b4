//! `replay`: runs one seed or saved run again, optionally with its trace, timeline and final state.

use std::io::{BufWriter, Write};

use tidelog_sim::failure::SavedFailure;
use tidelog_sim::lab::Measure;
use tidelog_sim::shrink::Fingerprint;
use tidelog_sim::{Line, Options, Outcome, Sink, Tally, Verdict, World};

use super::args::Replay;
use super::source::Source;
use super::{out, pool, report, state};

pub(crate) fn replay(args: &Replay) -> Result<u8, String> {
    let source = Source::load(&args.source, &args.without)?;
    let scenario = &source.case.scenario;
    if let Some(node) = args.node.filter(|node| !(1..=scenario.nodes()).contains(node)) {
        return Err(format!("there is no broker {node} in this run: {}", scenario.broker_names()));
    }
    let saved_failure = Some(&source.saved).filter(|saved| !saved.what.is_empty());
    if let Some(file) = &args.save {
        out::write(file, &source.text())?;
    }
    if let Some(file) = &args.history {
        // Fail on an unwritable file before running anything.
        std::fs::write(file, "").map_err(|error| format!("{}: {error}", file.display()))?;
    }
    let options =
        Options { trace: trace(args), until: args.until, course: saved_failure.is_some(), ..source.options()? };
    let mut world = source.world(options);
    let mut outcome = pool::finish(&mut world);
    // A shrunk run exists to reproduce one failure, so it is expected to test little else.
    if saved_failure.is_some() && source.lab.is_none() && outcome.verdict == Verdict::Vacuous {
        outcome.verdict = Verdict::Pass;
    }
    let measurements = world.measurements();
    measurements.iter().for_each(|measurements| report::print_warnings(&measurements.warnings()));
    if args.story {
        world.story().moments().iter().for_each(|moment| println!("{moment}"));
    }
    if args.state {
        print!("{}", state::tables(&world));
    }
    if let Some(measurements) = measurements {
        let values = Measure::ALL.iter().filter_map(|measure| Some((measure, measurements.get(*measure)?)));
        values.for_each(|(measure, value)| println!("{:<13} {}", measure.name(), measure.format(value)));
        measurements.notes.iter().for_each(|note| println!("note: {}", tidelog_text::escape(note)));
    }
    let history = args.history.as_ref().map(|file| (file, world.history()));
    let cut_short = world.was_cut_short();
    let difference =
        saved_failure.filter(|_| !cut_short).and_then(|saved_failure| difference(saved_failure, &outcome, &world));
    // Dropping the world flushes the trace before the verdict is printed.
    drop(world);
    let recording = source.record_failure(&mut outcome, args.until)?;
    let focus = report::focus_line(&report::focus(scenario));
    let failure = report::failure(&outcome, recording.as_ref()) + &focus + &source.commands.to_string();
    let code = print_verdict(&outcome, cut_short, &failure);
    if outcome.verdict == Verdict::Pass {
        print!("{focus}");
    }
    if let Some(difference) = difference {
        println!("{difference}");
    }
    if let Some((file, history)) = history
        && let Err(error) = std::fs::write(file, history)
    {
        eprintln!("tidelog-sim: {}: {error}", file.display());
        return Ok(if code == 0 { super::USAGE } else { code });
    }
    Ok(code)
}

/// Describes how the result differs from the saved failure. Returns `None` if the run fails in the same way.
fn difference(saved_failure: &SavedFailure, outcome: &Outcome, world: &World) -> Option<String> {
    let now = Fingerprint::of(outcome).map(|now| now.to_string());
    let trace = match (saved_failure.deviation(world.course()), saved_failure.last_step()) {
        (Some(step), _) => format!(
            "the trace diverges from the saved one at step {step}. Trace hashes belong to the version that made \
             them, and this is tidelog-sim {}: to reproduce the saved trace, use the version that saved it",
            env!("TIDELOG_VERSION")
        ),
        (None, Some(last)) => format!("the trace matches the saved one up to step {last}, the last that was saved"),
        (None, None) => "no trace was saved".to_owned(),
    };
    match now {
        Some(now) if now == saved_failure.what => None,
        Some(_) => Some(format!("the run failed with {} when it was saved; {trace}", saved_failure.what)),
        None => {
            Some(format!("the run no longer fails (it failed with {} when it was saved); {trace}", saved_failure.what))
        }
    }
}

/// A sink that prints the selected trace lines, or `None` if no trace was requested.
fn trace(args: &Replay) -> Option<Sink> {
    if !args.trace && args.node.is_none() && args.grep.is_none() {
        return None;
    }
    let (node, grep) = (args.node, args.grep.clone());
    let mut lines = BufWriter::new(std::io::stdout());
    Some(Box::new(move |line: Line| {
        if node.is_some() && line.node != node {
            return;
        }
        let text = line.to_string();
        if grep.as_ref().is_none_or(|wanted| text.contains(wanted.as_str())) {
            writeln!(lines, "{text}").unwrap_or_else(|error| out::exit_on_stdout_error(&error));
        }
    }))
}

/// Prints the verdict, or the report `failure` if the run did not pass. Returns the exit code.
fn print_verdict(outcome: &Outcome, cut_short: bool, failure: &str) -> u8 {
    let (seed, steps, hash) = (outcome.seed, outcome.steps, outcome.trace_hash);
    let Tally { acked, polled, .. } = outcome.tally;
    match outcome.verdict {
        Verdict::Pass if cut_short => {
            println!(
                "CUT SHORT  seed {seed:#x}  trace {hash:016x}  stopped by --until after {steps} steps; the \
                     end-of-run checks did not run ({acked} records acknowledged, {polled} read)"
            );
            Verdict::Vacuous.code()
        }
        Verdict::Pass => {
            println!(
                "PASS  seed {seed:#x}  trace {hash:016x}  {steps} steps, {acked} records acknowledged, {polled} read"
            );
            Verdict::Pass.code()
        }
        _ => {
            print!("{failure}");
            outcome.code()
        }
    }
}
