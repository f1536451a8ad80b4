//! The JSON keys and CSV columns of all releases still exist.

use std::fs;
use std::path::Path;

use tidelog_testkit::Command;

use crate::fixtures::command::BINARY;
use crate::fixtures::snapshot;

/// The input files of the steps.
const FILES: [(&str, &str); 3] = [
    ("lost-write.jsonl", include_str!("../released/lost-write.jsonl")),
    ("lab.toml", include_str!("../released/labs/2329cae-defaults.toml")),
    (
        "points.toml",
        "duration = '1s'\n[topic.orders]\n[producer.shop]\n[point.three]\n[point.one]\ncluster.brokers = 1\n",
    ),
];

/// Runs the steps of a snapshot in an empty directory of this name.
fn assert_outputs(directory: &str, snapshot: &str) {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(directory);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).expect("the target directory is writable");
    for (name, content) in FILES {
        fs::write(directory.join(name), content).expect("the directory is writable");
    }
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
    assert_outputs("released-keys", include_str!("../released/outputs.txt"));
}

#[test]
#[cfg(feature = "mutants")]
fn released_json_keys_for_planted_bugs_exist() {
    assert_outputs("released-keys-planted", include_str!("../released/outputs-planted.txt"));
}
