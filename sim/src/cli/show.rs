//! `show`: writes the HTML report of a run, and prints its key events.

use std::path::Path;
use std::time::Duration;

use tidelog_sim::{Explanation, Outcome, Provenance, Recording};

use super::args::{ReportArgs, Show};
use super::report::{self, Commands};
use super::source::Source;
use super::{continuations, out, shrink};

/// The CPU time for shrinking a run, and for finding the step that made it fail.
const SHRINK_LIMIT: Duration = Duration::from_secs(40);
const EXPLAIN_LIMIT: Duration = Duration::from_secs(20);
/// The largest saved run that a page contains. Only a recording of `serve` can be larger.
const EMBEDDED_BYTES_MAX: usize = 8 << 20;

pub(crate) fn show(args: &Show) -> Result<u8, String> {
    let mut run = RecordedRun::new(&args.report, Some(&args.output))?;
    report::print_warnings(run.recording.warnings());
    let mut explanation = None;
    // In the lab, the planned fault or the user's program is the cause.
    if run.source.lab.is_none() {
        explanation = continuations::sample_briefly(&run.source, &run.outcome, EXPLAIN_LIMIT);
    }
    if report::failed(&run.outcome) {
        explanation.iter().for_each(|explanation| run.recording.explain(explanation));
        print!("{}", report::failure(&run.outcome, Some(&run.recording)));
    } else {
        println!("{} does not fail, so the page has no key events", run.provenance.source);
        if run.source.file.is_none() {
            println!("A seed needs the same --mutant, --brokers, --workload and --without as the run that failed.");
        }
    }
    run.write_page(&args.output, explanation.as_ref())?;
    Ok(0)
}

/// A run that is ready to be reported.
pub(super) struct RecordedRun {
    pub(super) source: Source,
    pub(super) outcome: Outcome,
    pub(super) recording: Recording,
    provenance: Provenance,
}

impl RecordedRun {
    /// Loads, shrinks and records a run. Fails early if the page cannot be written to `output`.
    pub(super) fn new(args: &ReportArgs, output: Option<&Path>) -> Result<Self, String> {
        let source = Source::load(&args.source, &args.without)?;
        if let Some(output) = output {
            out::check_writable(output)?;
            let input = source.file.as_ref().and_then(|file| std::fs::canonicalize(file).ok());
            if input.is_some() && input == output.canonicalize().ok() {
                return Err(format!("the page would replace the saved run {}; choose another file", output.display()));
            }
        }
        // No seed names a branch of a campaign, so its file takes the place of one.
        let is_unshrunk =
            source.file.as_ref().is_none_or(|file| file.contains(".branch-") && source.saved.course.is_empty());
        let shrinks = is_unshrunk && !args.no_shrink && args.without.is_empty();
        Self::of_source(source, shrinks)
    }

    /// Records a run, after it has shrunk it if `shrinks` is set.
    pub(super) fn of_source(mut source: Source, shrinks: bool) -> Result<Self, String> {
        let mut provenance = Provenance::default();
        let mut seed = format!("seed {:#x}", source.case.scenario.seed);
        let focus = report::focus(&source.case.scenario);
        if !focus.is_empty() {
            seed += &format!(", focused on {}", focus.join(" and "));
        }
        provenance.source = source.file.as_ref().map_or(seed.clone(), |file| format!("{file} ({seed})"));
        if shrinks {
            eprintln!("running {seed}; a failure is shrunk for up to 40 seconds (--no-shrink skips that)");
            if let Some(shrunk) = shrink::shrink_case(&source.case, &source.plant, Some(SHRINK_LIMIT))? {
                eprintln!("shrunk {}", shrunk.summary.lines().next().unwrap_or_default());
                (source.case, source.saved) = (shrunk.case, shrunk.saved_failure);
                source.commands = Commands::of_file(Provenance::RUN_FILE, &source.plant);
            }
        }
        // Only the shrinker lists the turns of the clients, and saves the trace of a lab run.
        let is_shrunk_lab_run = source.lab.is_some() && !source.saved.course.is_empty();
        provenance.shrunk = !source.case.scenario.turns.is_empty() || is_shrunk_lab_run;
        provenance.version = env!("TIDELOG_VERSION").to_owned();
        provenance.replay = source.commands.replay();
        provenance.saved_run = source.text();
        if provenance.saved_run.len() > EMBEDDED_BYTES_MAX {
            provenance.saved_run = format!("# The run is too large for the page. It is in {}.\n", provenance.source);
        }
        let (outcome, recording) =
            source.record(None)?.ok_or("the run gave another trace the second time, so it cannot be recorded")?;
        Ok(Self { source, outcome, recording, provenance })
    }

    pub(super) fn write_page(&self, file: &Path, explanation: Option<&Explanation>) -> Result<(), String> {
        out::write(file, &self.recording.to_html(&self.provenance, explanation))?;
        println!("wrote {}", file.display());
        Ok(())
    }
}
