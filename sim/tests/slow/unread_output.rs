//! When stdout is a closed pipe or a full device, the simulator must neither panic nor exit with code 0.
#![cfg(target_os = "linux")]

use std::io::{BufRead, BufReader};
use std::process::{Output, Stdio};

use tidelog_testkit::{Command, closed_pipe, full_device};

const SEED: &str = "1";

fn program(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidelog-sim"));
    // Do not overwrite the developer's `last` seed.
    command.args(arguments).env("CARGO_TARGET_DIR", env!("CARGO_TARGET_TMPDIR"));
    command
}

fn run_with_stdout(arguments: &[&str], stdout: Stdio) -> Output {
    let mut output = program(arguments).stdout(stdout).output();
    if output.stderr.starts_with(b"This build is unoptimized.") {
        output.stderr.drain(..=output.stderr.iter().position(|byte| *byte == b'\n').expect("a whole line"));
    }
    output
}

#[test]
fn closed_stdout_exits_silently_and_full_stdout_prints_one_error() {
    let commands: [&[&str]; 8] = [
        &["--help"],
        &["run", "--help"],
        &["run", "--seed", SEED, "--seeds", "1", "--brokers=1", "--focus=basic"],
        &["run", "--seed", SEED, "--seeds", "1", "--brokers=1", "--focus=basic", "--json"],
        &["replay", SEED, "--until", "2000", "--trace"],
        &["replay", SEED, "--until", "2000", "--state"],
        &["replay", SEED, "--until", "2000", "--story"],
        &["profile", "--seed", SEED, "--seeds", "1"],
    ];
    for arguments in commands {
        let output = run_with_stdout(arguments, closed_pipe());
        assert_eq!((output.status.code(), &output.stderr[..]), (Some(141), &b""[..]), "{arguments:?}: {output:?}");
        let output = run_with_stdout(arguments, full_device());
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {stderr}");
        assert!(stderr.contains("No space left"), "{arguments:?}: {stderr}");
        assert_eq!(stderr.lines().count(), 1, "{arguments:?}: {stderr}");
    }
}

#[test]
fn closing_the_pipe_stops_a_trace() {
    let mut child = program(&["replay", SEED, "--trace"]).stdout(Stdio::piped()).spawn();
    let mut first = String::new();
    BufReader::new(child.take_stdout()).read_line(&mut first).expect("text");
    assert!(!first.is_empty());
    assert_eq!(child.wait().code(), Some(141));
}

#[test]
fn closed_stderr_does_not_change_the_exit_code() {
    for arguments in [&["replay", "no-such-file"][..], &["run", "--colour"]] {
        let status = program(arguments).stderr(closed_pipe()).output().status;
        assert_eq!(status.code(), Some(1), "{arguments:?}");
    }
}
