//! `replay`: one run again, with a closer look.

use std::io::{BufWriter, Write};
use std::path::Path;

use tidelog_sim::failure::{self, Proof};
use tidelog_sim::shrink::Fingerprint;
use tidelog_sim::{Line, Options, Outcome, Plan, Scenario, Sink, Tally, Verdict, World};

use super::args::Replay;
use super::seed::SeedArg;
use super::{out, pool, report};

/// The file of a saved run.
pub(super) struct Saved {
    /// As it is called in a command.
    name: String,
    pub(super) proof: Option<Proof>,
}

/// The scenario and plan of a seed or a file.
pub(super) fn load(what: &str) -> Result<(Scenario, Plan, Option<Saved>), String> {
    match what.parse::<SeedArg>() {
        Ok(seed) => {
            let scenario = Scenario::draw(seed.number()?);
            let plan = Plan::draw(&scenario);
            Ok((scenario, plan, None))
        }
        Err(not_a_seed) => {
            let text = out::read(Path::new(what)).map_err(|error| format!("{not_a_seed}, nor a file: {error}"))?;
            let (scenario, plan) = failure::parse(&text).map_err(|error| format!("{what}: {error}"))?;
            Ok((scenario, plan, Some(Saved { name: what.to_owned(), proof: Proof::read(&text) })))
        }
    }
}

pub(crate) fn replay(args: &Replay) -> Result<u8, String> {
    let (scenario, plan, file) = load(&args.what)?;
    if let Some(node) = args.node.filter(|node| !(1..=scenario.brokers).contains(node)) {
        return Err(format!("there is no broker {node} in this run: {}", scenario.broker_names()));
    }
    let proof = file.as_ref().and_then(|file| file.proof.as_ref());
    let plant = args.plant.clone().or_of(proof);
    let mutants = plant.mutants()?;
    let again = match &file {
        Some(file) => report::replay_of_file(&file.name, &plant),
        None => report::replay_command(scenario.seed, &plant),
    };
    if let Some(file) = &args.save {
        out::write(file, &failure::write_with(&scenario, &plan, proof))?;
    }
    if let Some(file) = &args.history {
        // A file that cannot be written is known before anything is run for it.
        std::fs::write(file, "").map_err(|error| format!("{}: {error}", file.display()))?;
    }
    let options =
        Options { mutants, trace: trace(args), until: args.until, course: proof.is_some(), ..Options::default() };
    let mut world = World::new(scenario, plan, options);
    let mut outcome = pool::finish(&mut world);
    // A run that was made small is there to show one failure, and may do too little to prove anything else.
    if proof.is_some() && outcome.verdict == Verdict::Vacuous {
        outcome.verdict = Verdict::Pass;
    }
    if args.story {
        world.story().moments().iter().for_each(|moment| println!("{moment}"));
    }
    if args.state {
        world.statuses().iter().for_each(|(node, status)| match status {
            Some(status) => println!("broker {node}: {status:#?}"),
            None => println!("broker {node}: down"),
        });
    }
    let history = args.history.as_ref().map(|file| (file, world.history()));
    let cut_short = world.was_cut_short();
    let otherwise = proof.filter(|_| !cut_short).and_then(|proof| otherwise(proof, &outcome, &world));
    // Dropping the world flushes the trace before the verdict is printed.
    drop(world);
    let code = print_verdict(&outcome, cut_short, &again);
    if let Some(otherwise) = otherwise {
        println!("{otherwise}");
    }
    if let Some(name) = proof.and_then(|proof| proof.mutant.as_ref()).filter(|_| plant.mutant.is_none()) {
        println!("it was saved with the planted bug {name}, which only a build with `--features mutants` has");
    }
    if let Some((file, history)) = history
        && let Err(error) = std::fs::write(file, history)
    {
        eprintln!("tidelog-sim: {}: {error}", file.display());
        return Ok(if code == 0 { super::USAGE } else { code });
    }
    Ok(code)
}

/// What is different from how the run failed when it was saved, if anything is.
fn otherwise(proof: &Proof, outcome: &Outcome, world: &World) -> Option<String> {
    let now = Fingerprint::of(outcome).map(|now| now.to_string());
    let from = match (proof.deviation(world.course()), proof.last_step()) {
        (Some(step), _) => format!("first deviation at event {step}"),
        (None, Some(last)) => format!("no deviation before event {last}, the last that was saved"),
        (None, None) => "its course was not saved".to_owned(),
    };
    match now {
        Some(now) if now == proof.what => None,
        Some(_) => Some(format!("it failed by {} when it was saved: {from}", proof.what)),
        None => Some(format!("it no longer fails, {from} (it failed by {} when it was saved)", proof.what)),
    }
}

/// Prints the lines of the trace that were asked for, if any were.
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
            writeln!(lines, "{text}").unwrap_or_else(|error| out::lost(&error));
        }
    }))
}

/// Prints the verdict, and for a failure the command that shows it `again`. Gives the exit code.
fn print_verdict(outcome: &Outcome, cut_short: bool, again: &str) -> u8 {
    let (seed, steps, hash) = (outcome.seed, outcome.steps, outcome.trace_hash);
    let Tally { acked, polled, .. } = outcome.tally;
    match outcome.verdict {
        Verdict::Pass if cut_short => {
            println!(
                "CUT SHORT  seed {seed:#x}  trace {hash:016x}  after {steps} steps, as asked: nothing of it was judged that \
                 is judged at the end of a run ({acked} records acknowledged, {polled} read)"
            );
            Verdict::Vacuous.code()
        }
        Verdict::Pass => {
            println!(
                "PASS  seed {seed:#x}  trace {hash:016x}  {steps} steps, {acked} records acknowledged, {polled} read"
            );
            Verdict::Pass.code()
        }
        verdict => {
            print!("{}", report::failure(outcome, again));
            verdict.code()
        }
    }
}
