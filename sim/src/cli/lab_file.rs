//! Reads a lab file with the overrides of `--set`, and selects one of its runs.

use std::path::Path;

use tidelog_sim::lab::{Experiment, SavedRun};

use super::out;
use super::report::shell_word;

/// Reads an experiment whose faults name only its own clients.
pub(super) fn read(file: &str, overrides: &[(String, String)]) -> Result<Experiment, String> {
    let text = out::read(Path::new(file)).map_err(|error| format!("{file}: {error}"))?;
    parse(file, &text, overrides)
}

fn parse(file: &str, text: &str, overrides: &[(String, String)]) -> Result<Experiment, String> {
    if is_saved_run(text) {
        return Err(format!("{file} is a saved run, not a lab file; pass it to `replay` without --seed and --set"));
    }
    let experiment = Experiment::parse(text, overrides).map_err(|error| format!("{file}: {error}"))?;
    let names = experiment.points().iter().try_for_each(|point| point.spec.check_names());
    names.map_err(|error| format!("{file}: {error}"))?;
    Ok(experiment)
}

pub(super) fn is_saved_run(text: &str) -> bool {
    tidelog_text::content_lines(text).next().is_some_and(|(line, _)| line.starts_with("tidelog-sim"))
}

/// Returns the run that a seed and the overrides select. They must leave nothing to sweep.
pub(super) fn one_run(file: &str, text: &str, seed: u64, overrides: &[(String, String)]) -> Result<SavedRun, String> {
    let experiment = parse(file, text, overrides)?;
    match experiment.points() {
        [only] => Ok(SavedRun::new(only.spec.clone(), seed)),
        points => {
            let first: Vec<_> = experiment.keys().iter().cloned().zip(points[0].values.iter().cloned()).collect();
            let example = flags(seed, &first);
            Err(format!(
                "{file} has a sweep; choose one of its runs, for example with{}",
                tidelog_text::escape(&example)
            ))
        }
    }
}

/// Returns the options that select a run, each with a leading space.
pub(super) fn flags(seed: u64, overrides: &[(String, String)]) -> String {
    let sets = overrides.iter().map(|(key, value)| format!(" --set {}", shell_word(&format!("{key}={value}"))));
    format!(" --seed {seed}{}", sets.collect::<String>())
}
