//! The reports on runs with planted bugs.
#![cfg(feature = "mutants")]

use std::fs;

use crate::fixtures::command::{path, run_command, saved_run, show};

/// Asserts that the key events of a saved run contain these phrases, in this order and in different rows.
/// Returns the report.
#[track_caller]
fn assert_key_events(name: &str, phrases: &[&str]) -> String {
    let (stdout, page) = show(&[&saved_run(name)], &format!("{name}.html"));
    let mut rows = stdout.lines().filter(|line| line.contains(" s  step ") && !line.starts_with("likely from: "));
    assert!((3..=12).contains(&rows.clone().count()), "{stdout}");
    for phrase in phrases {
        assert!(rows.any(|row| row.contains(phrase)), "`{phrase}` is missing or out of order:\n{stdout}");
        assert!(page.contains(phrase), "`{phrase}` is not on the page");
    }
    stdout
}

#[test]
fn key_events_of_a_forgotten_vote() {
    let phrases = ["elected", "voted for replica 1", "loses power", "restarts", "no vote"];
    let report = assert_key_events("vote-forgotten", &phrases);
    let before_key_events = report.split("  1. ").next().expect("a first part");
    assert!(before_key_events.contains("\nlikely from: "), "{report}");
}

#[test]
fn key_events_of_an_ignored_disk_error() {
    assert_key_events("sync-error-ignored", &["Fault: the disk", "begins the write", "I/O error", "continues"]);
}

#[test]
fn key_events_of_an_uncommitted_read() {
    assert_key_events("fetch-past-watermark", &["receives Produce", "in memory", "responds to Fetch"]);
}

#[test]
fn key_events_of_a_compacted_value() {
    assert_key_events("empty-value-deletes", &["an empty value", "tombstones", "compacts table-0", "skips offset"]);
}

#[test]
fn key_events_of_a_torn_transaction() {
    assert_key_events("marker-before-prepare", &["sends the commit", "commit marker", "cut off", "abort marker"]);
}

#[test]
fn key_events_follow_the_transaction_of_the_victim() {
    let phrases = ["stores offset 0 of txn-ledger-0", "ends the transaction from offset 0", "receives offset 0"];
    let report = assert_key_events("aborted-list-missing", &phrases);
    assert!(!report.contains("commit marker"), "a later transaction of the producer is shown:\n{report}");
}

#[test]
fn key_events_include_the_failover_of_the_victims_coordinator() {
    let phrases = ["stores offset 0", "an open transaction, is killed", "elected leader of __transaction_state-0"];
    assert_key_events("timeout-restarts-on-failover", &phrases);
}

#[test]
fn key_events_of_a_task_with_two_owners() {
    assert_key_events("task-outlives-lease", &["cut off from the brokers", "new owner", "still running"]);
}

#[test]
fn saved_run_remembers_its_bug_and_shape() {
    let (saved, shape) = (path("remembered.txt"), "--mutant ack-before-sync --brokers 4 --workload groups");
    let run: Vec<&str> = ["run", "--seed", "1", "--save", &saved].into_iter().chain(shape.split(' ')).collect();
    let (code, stdout, _) = run_command(&run);
    assert!(code == 2 && stdout.contains(&format!(" -- show 0x1 {shape} -o failure.html\n")), "{stdout}");
    assert!(fs::read_to_string(&saved).expect("text").contains("\nscenario brokers 4\n"));
    let (code, shrunk, stderr) = run_command(&["shrink", &saved]);
    assert!(code == 0 && shrunk.contains("\nfailed mutant ack-before-sync\n"), "{stderr}");
}

#[test]
fn explain_names_the_fault_that_a_failure_needs() {
    let (_, stdout, _) = run_command(&["explain", &saved_run("vote-forgotten"), "--runs", "20"]);
    let (_, conclusion) = stdout.split_once("The failure became likely").unwrap_or_else(|| panic!("{stdout}"));
    assert!(conclusion.contains("power"), "{stdout}");
    let (_, stdout, _) = run_command(&["explain", &saved_run("ack-before-sync"), "--runs", "20"]);
    assert!(stdout.contains("from step 0, 20 of 20 runs"), "{stdout}");
}
