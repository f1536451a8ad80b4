//! Programs that were written against a release must keep working.

use std::fs;
use std::path::{Path, PathBuf};

use tidelog_sim::lab::{Experiment, SavedRun};

use crate::fixtures::command::BINARY;
use crate::fixtures::snapshot;

#[test]
fn released_flags_are_accepted() {
    snapshot::assert_flags(BINARY, include_str!("flags.txt"));
}

#[test]
fn version_names_the_commit() {
    snapshot::assert_version(BINARY, "tidelog-sim");
}

/// Returns the paths and the contents of the files with this extension in a directory beside this file.
fn files(directory: &str, extension: &str) -> Vec<(PathBuf, String)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(directory);
    let mut files = Vec::new();
    for path in fs::read_dir(directory).expect("the directory exists").flatten().map(|entry| entry.path()) {
        if path.extension() == Some(extension.as_ref()) {
            let text = fs::read_to_string(&path).expect("the file is text");
            files.push((path, text));
        }
    }
    assert!(!files.is_empty());
    files
}

/// Unlike the runs in `sim/seeds`, these are never saved again. Parsing rejects unknown fields and faults.
#[test]
fn runs_that_releases_saved_are_accepted() {
    for (path, text) in files("runs", "txt") {
        if SavedRun::is_lab_run(&text) {
            SavedRun::parse(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        } else {
            assert_eq!(tidelog_sim::failure::parse(&text).err(), None, "{}", path.display());
        }
    }
}

/// `NAME.settings` has the effective settings, including the defaults, that the release gave to the last point of
/// `NAME.toml`. A later release may have more settings.
#[test]
fn released_lab_files_keep_their_settings() {
    for (path, text) in files("labs", "toml") {
        let experiment = Experiment::parse(&text, &[]).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let spec = &experiment.points().last().expect("an experiment has a point").spec;
        let mut settings: Vec<String> = spec.settings().iter().map(|(key, value)| format!("{key} = {value}")).collect();
        settings.push(format!("{} points with {} seeds", experiment.points().len(), experiment.seeds()));
        let released = fs::read_to_string(path.with_extension("settings")).expect("each lab file has its settings");
        let changed: Vec<_> =
            released.lines().filter(|line| !settings.iter().any(|it| it.trim_end() == *line)).collect();
        assert!(changed.is_empty(), "{} no longer has these settings: {changed:#?}", path.display());
    }
}
