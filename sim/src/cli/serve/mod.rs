//! `serve`: runs the cluster of a lab file in real time on loopback ports, for an application in any language.

mod children;
mod logs;
mod memory;
mod processes;
mod session;
mod sockets;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use signal_hook::consts::{SIGINT, SIGTERM};
use tidelog_sim::lab::{self, LabSpec, SavedRun};
use tidelog_sim::shrink::Fingerprint;
use tidelog_sim::{Outcome, Verdict};

use super::args::Serve;
use super::show::RecordedRun;
use super::source::Source;
use super::{lab_file, out, report};
use session::Server;

/// How often the shrinker runs the application with one set of faults.
const ATTEMPTS: usize = 3;
/// Marks a directory that `serve` has created, and so may remove.
const MARKER: &str = ".tidelog-serve";

pub(crate) fn serve(args: &Serve) -> Result<u8, String> {
    let file = args.file.display().to_string();
    let first = args.seed.number()?;
    let (spec, stated_seeds) = lab_file::for_application(&file, first, &args.set)?;
    spec.notes_on_kills().iter().for_each(|note| eprintln!("note: {note}"));
    // Without a command, only an interrupt ends a run.
    let seeds = if args.command.is_empty() { 1 } else { args.seeds.or(stated_seeds).unwrap_or(1) };
    let name = args.file.file_stem().unwrap_or_default();
    let output = args.output.clone().unwrap_or_else(|| Path::new("lab-results").join(name));
    let signal = Arc::new(AtomicUsize::new(0));
    for number in [SIGINT, SIGTERM] {
        signal_hook::flag::register_usize(number, signal.clone(), number as usize)
            .map_err(|error| error.to_string())?;
    }
    let server = Server { args, signal: &signal };
    let interrupted = || 128 + signal.load(Ordering::Relaxed) as u8;
    for seed in (0..seeds).map(|nth| first.wrapping_add(nth)) {
        let directory = fresh_directory(&output.join(format!("seed-{seed}")))?;
        let Some((run, outcome)) = server.run(&SavedRun::new(spec.clone(), seed), &directory, false)? else {
            return Ok(interrupted());
        };
        let source = save(args, run, &directory)?;
        if outcome.code() == 0 {
            let is_checked = !args.command.is_empty() || spec.has_expectations();
            let result = if is_checked { "PASS" } else { "UNCHECKED" };
            println!(
                "{result}  seed {seed:#x}  trace {:016x}  recorded in {}",
                outcome.trace_hash,
                directory.display()
            );
            continue;
        }
        report_failure(source, &outcome, &directory)?;
        if args.shrink && report::failed(&outcome) && !shrink(&server, &spec, &outcome, &output)? {
            return Ok(interrupted());
        }
        return Ok(outcome.code());
    }
    Ok(0)
}

/// Creates an empty directory for a run, with the application's directory `data` in it.
fn fresh_directory(directory: &Path) -> Result<PathBuf, String> {
    let create = || {
        if directory.join(MARKER).exists() {
            fs::remove_dir_all(directory)?;
        } else if directory.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(std::io::Error::other("it has files that `serve` did not write; choose another --output"));
        }
        fs::create_dir_all(directory.join("data"))?;
        fs::write(directory.join(MARKER), "")?;
        // The processes have another working directory.
        std::path::absolute(directory)
    };
    create().map_err(|error| format!("{}: {error}", directory.display()))
}

fn save(args: &Serve, run: SavedRun, directory: &Path) -> Result<Source, String> {
    let file = directory.join("run.txt");
    let source = Source::of_lab_run(run, &args.plant, &file.display().to_string());
    out::write(&file, &source.text())?;
    Ok(source)
}

/// Prints a failure, and writes its page.
fn report_failure(source: Source, outcome: &Outcome, directory: &Path) -> Result<(), String> {
    if outcome.verdict == Verdict::Vacuous {
        print!("{}", report::failure(outcome, None));
        outcome.findings.iter().skip(1).for_each(|finding| println!("{} [{}]", finding.sentence, finding.property));
        print!("{}", source.commands);
        return Ok(());
    }
    let run = RecordedRun::of_source(source, false)?;
    if run.outcome.trace_hash != outcome.trace_hash {
        print!("{}", report::failure(outcome, None));
        return Err(format!("the recording in {} does not replay, which is a bug in tidelog-sim", directory.display()));
    }
    print!("{}", report::failure(outcome, Some(&run.recording)));
    if !outcome.failed_expectation() && !outcome.failed_policy() {
        println!("This is a bug in tidelog, not in the application. Please report it with the recording.");
    }
    run.write_page(&directory.join("failure.html"), None)?;
    print!("{}", run.source.commands);
    println!(
        "These commands repeat the cluster's side exactly, without the application. Running the application again \
         with --seed {} is not exact: it gets the same schedule of faults, but its timing differs.",
        outcome.seed
    );
    Ok(())
}

/// Removes the faults that a failure does not need, and reports the result. Returns false if it was interrupted.
fn shrink(server: &Server<'_>, spec: &LabSpec, failed: &Outcome, output: &Path) -> Result<bool, String> {
    let fingerprint = Fingerprint::of(failed);
    let mut stop = Ok(true);
    // Returns whether one run fails in the same way, and keeps the files of the latest that does.
    let mut fails = |spec: &LabSpec| {
        let attempt = || {
            let directory = fresh_directory(&output.join("attempt"))?;
            let Some((run, outcome)) = server.run(&SavedRun::new(spec.clone(), failed.seed), &directory, true)? else {
                return Ok(None);
            };
            let is_same = Fingerprint::of(&outcome) == fingerprint;
            let result = if is_same { "the same failure" } else { outcome.name() };
            eprintln!("faults: {}; result: {result}", spec.fault_texts().len());
            if is_same {
                save(server.args, run, &directory)?;
                let kept = fresh_directory(&output.join("shrunk"))?;
                let moved = fs::remove_dir_all(&kept).and_then(|()| fs::rename(&directory, &kept));
                moved.map_err(|error| format!("{}: {error}", kept.display()))?;
            }
            Ok::<_, String>(Some(is_same))
        };
        let result = attempt();
        if !matches!(result, Ok(Some(_))) {
            stop = result.clone().map(|_| false);
        }
        result.ok().flatten()
    };
    eprintln!("shrinking: the application runs up to {ATTEMPTS} times without each fault");
    let (shrunk, is_complete) = lab::serve::remove_faults(spec.clone(), &mut |spec| {
        (0..ATTEMPTS).map(|_| fails(spec)).find(|result| *result != Some(false)).unwrap_or(Some(false))
    });
    let results: Option<Vec<bool>> = if is_complete { (0..ATTEMPTS).map(|_| fails(&shrunk)).collect() } else { None };
    let Some(results) = results else { return stop };
    let faults = shrunk.fault_texts();
    let failures = results.iter().filter(|has_failed| **has_failed).count();
    println!(
        "shrunk to {} of {} faults, with which {failures} of {ATTEMPTS} runs failed",
        faults.len(),
        spec.fault_texts().len()
    );
    faults.iter().for_each(|fault| println!("fault:  {fault}"));
    if failures > 0 {
        println!("the last of them is recorded in {}", output.join("shrunk").display());
    }
    Ok(true)
}
