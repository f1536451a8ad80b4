//! Reads a lab file with the overrides of `--set`, and selects one of its runs.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use tidelog_sim::lab::{Experiment, LabSpec, SavedRun};

use super::out;
use super::report::shell_word;

/// The size limit of a recording of `serve`.
const RECORDING_MIB_MAX: u64 = 4_096;

/// Reads an experiment whose faults name only its own clients.
pub(super) fn read(file: &str, overrides: &[(String, String)]) -> Result<Experiment, String> {
    let text = out::read(Path::new(file)).map_err(|error| format!("{file}: {error}"))?;
    parse(file, &text, overrides)
}

/// Reads the settings for a run with an application, whose clients the file does not declare. Also returns the
/// number of seeds, if the file states one.
pub(super) fn for_application(
    file: &str,
    seed: u64,
    overrides: &[(String, String)],
) -> Result<(LabSpec, Option<u64>), String> {
    let text = out::read(Path::new(file)).map_err(|error| format!("{file}: {error}"))?;
    let experiment = parse_with_any_names(file, &text, overrides)?;
    let spec = only_run(file, &experiment, seed)?.spec;
    spec.check_for_application().map_err(|error| format!("{file}: {error}"))?;
    Ok((spec, experiment.stated_seeds()))
}

fn parse_with_any_names(file: &str, text: &str, overrides: &[(String, String)]) -> Result<Experiment, String> {
    if is_saved_run(text) {
        return Err(format!("{file} is a saved run, not a lab file; pass it to `replay` without --seed and --set"));
    }
    Experiment::parse(text, overrides).map_err(|error| format!("{file}: {error}"))
}

fn parse(file: &str, text: &str, overrides: &[(String, String)]) -> Result<Experiment, String> {
    let experiment = parse_with_any_names(file, text, overrides)?;
    let names = experiment.points().iter().try_for_each(|point| point.spec.check_names());
    names.map_err(|error| format!("{file}: {error}"))?;
    Ok(experiment)
}

/// Reads a saved run or a lab file. Only a recording of `serve` may exceed the usual size limit.
pub(super) fn read_run(file: &Path) -> io::Result<String> {
    let mut start = [0; SavedRun::RECORDING_COMMENT.len()];
    let is_recording = file.is_file()
        && File::open(file).and_then(|mut it| it.read_exact(&mut start)).is_ok()
        && start == SavedRun::RECORDING_COMMENT.as_bytes();
    if is_recording { out::read_at_most(file, RECORDING_MIB_MAX) } else { out::read(file) }
}

/// Parses a saved lab run that needs no application to replay.
pub(super) fn saved_run(file: &str, text: &str) -> Result<SavedRun, String> {
    let run = SavedRun::parse(text).map_err(|error| format!("{file}: {error}"))?;
    match &run.test {
        Some(test) => Err(format!(
            "{file} needs its application; run TIDELOG_LAB_REPLAY={} cargo test {}",
            shell_word(file),
            tidelog_text::escape(test)
        )),
        None => Ok(run),
    }
}

pub(super) fn is_saved_run(text: &str) -> bool {
    tidelog_text::content_lines(text).next().is_some_and(|(line, _)| line.starts_with("tidelog-sim"))
}

/// Returns the run that a seed and the overrides select. They must leave nothing to sweep.
pub(super) fn one_run(file: &str, text: &str, seed: u64, overrides: &[(String, String)]) -> Result<SavedRun, String> {
    only_run(file, &parse(file, text, overrides)?, seed)
}

fn only_run(file: &str, experiment: &Experiment, seed: u64) -> Result<SavedRun, String> {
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
