//! Programs that were written against a release must keep working.

#[path = "../../../node/tests/released/snapshot.rs"]
mod snapshot;

use std::fs;
use std::path::Path;

use tidelog_testkit::Command;

const BINARY: &str = env!("CARGO_BIN_EXE_tidelog-sim");

#[test]
#[allow(deprecated, unused_imports, reason = "the test passes if the imports compile")]
fn released_paths_resolve() {
    include!("paths.in");
}

#[test]
fn released_flags_are_accepted() {
    snapshot::assert_flags(BINARY, include_str!("flags.txt"));
}

#[test]
fn version_names_the_commit() {
    snapshot::assert_version(BINARY, "tidelog-sim");
}

/// Runs the steps of a snapshot in an empty directory of this name.
fn assert_outputs(directory: &str, snapshot: &str) {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(directory);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).expect("the target directory is writable");
    fs::write(directory.join("lost-write.jsonl"), include_str!("lost-write.jsonl")).expect("the directory is writable");
    for (step, keys) in snapshot::steps(snapshot) {
        let output = match step.split_once(' ') {
            Some(("tidelog-sim", args)) => {
                let mut command = Command::new(BINARY);
                // The simulator remembers the last failed seed in the target directory.
                command.args(args.split(' ')).current_dir(&directory).env("CARGO_TARGET_DIR", &directory);
                command.output().stdout
            }
            Some(("file", name)) => fs::read(directory.join(name)).expect("an earlier step wrote the file"),
            _ => panic!("unknown kind of step: {step}"),
        };
        assert_eq!(snapshot::check_keys(&String::from_utf8_lossy(&output), &keys), Ok(()), "{step}");
    }
}

#[test]
fn released_json_keys_exist() {
    assert_outputs("released-keys", include_str!("outputs.txt"));
}

#[test]
#[cfg(feature = "mutants")]
fn released_json_keys_for_planted_bugs_exist() {
    assert_outputs("released-keys-planted", include_str!("outputs-planted.txt"));
}

/// Unlike the runs in `sim/seeds`, these are never saved again. Parsing rejects unknown fields and faults.
#[test]
fn runs_that_releases_saved_are_accepted() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/runs");
    let paths: Vec<_> = fs::read_dir(directory).expect("the directory exists").flatten().map(|it| it.path()).collect();
    assert!(!paths.is_empty());
    for path in paths {
        let text = fs::read_to_string(&path).expect("a saved run is text");
        assert_eq!(tidelog_sim::failure::parse(&text).err(), None, "{}", path.display());
    }
}
