//! `tidelog plugin test` passes correct plugins, and each of its checks fails for a plugin that breaks its rule.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};
use tidelog_testkit::Scratch;

use super::write_plugin;
use crate::common::tidelog;

/// A script, its argument and its test cases.
struct Plugin<'a>(&'a str, &'a str, Value);

fn run(Plugin(name, argument, tests): &Plugin<'_>, flags: &[&str]) -> Output {
    let scratch = Scratch::new();
    write_plugin(&scratch.join("plugin"), name, &[argument], tests);
    fs::create_dir(scratch.join("tmp")).expect("writable");
    let mut command = tidelog();
    command.args(["plugin", "test", "plugin"]).args(flags).current_dir(scratch.path());
    let output = command.env("TMPDIR", scratch.join("tmp")).output();
    assert_eq!(fs::read_dir(scratch.join("tmp")).expect("a directory").count(), 0, "it removes its files");
    output
}

/// Each of `failures` is a check, a colon, and a part of the reason why it must fail.
fn assert_fails(plugin: &Plugin<'_>, failures: &[&str]) {
    let failures = failures.iter().map(|failure| failure.split_once(": ").expect("a check and a reason"));
    let (checks, reasons): (Vec<&str>, Vec<&str>) = failures.unzip();
    let output = run(plugin, &["--timeout=3", "--only", &checks.join(",")]);
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(1), "{stdout}{stderr}");
    for (check, why) in checks.into_iter().zip(reasons) {
        let is_match = |line: &str| line.starts_with(&format!("  FAILED  {check}: ")) && line.contains(why);
        assert!(stdout.lines().any(is_match), "{check} does not fail with {why:?}: {stdout}{stderr}");
    }
}

fn source(fault: &str) -> Value {
    let config = json!({ "file": "${tmp}/in", "topic": "t", "fault": fault });
    json!({ "config": config, "files": { "in": "a\nb\nc\nd\n" }, "records": 4 })
}

fn sink(fault: &str) -> Value {
    json!({ "config": { "file": "${tmp}/out", "fault": fault }, "output": "${tmp}/out" })
}

/// Runs one class of `connectors.py`.
fn sdk(class: &str, test: Value) -> Plugin<'_> {
    Plugin("connectors", class, json!([test]))
}

fn raw(fault: &str) -> Plugin<'_> {
    Plugin("raw", fault, json!([{ "config": { "fault": fault } }]))
}

#[test]
fn correct_source_passes() {
    let output = run(&sdk("Lines", source("")), &[]);
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.ends_with("8 passed, 0 failed\n"), "{output:?}");
    assert!(stdout.contains("  ok      restart: sends exactly the uncommitted records again"), "{stdout}");
}

#[test]
fn correct_sink_passes() {
    let output = run(&sdk("Pairs", sink("")), &[]);
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.ends_with("8 passed, 0 failed\n"), "{output:?}");
    assert!(stdout.contains("all 60 durable records are in the output"), "{stdout}");
}

#[test]
fn every_class_needs_a_test_with_a_config_that_a_worker_accepts() {
    for (tests, why) in [(json!([]), "test.Lines has no test"), (json!([{ "config": {} }]), "file is missing")] {
        let output = run(&Plugin("connectors", "Lines", tests), &[]);
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why), "{output:?}");
    }
}

#[test]
fn wrong_hello_fails_the_handshake() {
    assert_fails(&raw("other-protocol"), &["handshake: supports the protocol versions [2]"]);
    assert_fails(&raw("outdated-manifest"), &["handshake: describe different connectors"]);
}

#[test]
fn rejected_config_fails_validation() {
    let mut test = source("");
    test["files"] = json!({});
    assert_fails(&sdk("Lines", test), &["validation: file: must exist"]);
}

#[test]
fn source_must_wait_for_credit() {
    assert_fails(&raw("no-credit"), &["credit: sent record 0 without credit"]);
}

#[test]
fn source_must_number_its_records() {
    assert_fails(&raw("wrong-number"), &["records: starts with record 1 instead of 0"]);
}

#[test]
fn transaction_must_end_at_an_offset() {
    assert_fails(&raw("no-offset"), &["records: ends after record 0, which has no offset"]);
}

#[test]
fn source_must_send_the_expected_records_and_accept_its_own_offsets() {
    let mut test = source("rejects-offsets");
    test["records"] = json!(3);
    assert_fails(&sdk("Lines", test), &["records: the test expects 3", "offsets: an offset needs a line"]);
}

#[test]
fn source_must_not_lose_a_record_in_a_restart() {
    assert_fails(&sdk("Lines", source("skips")), &[r#"restart: lost the record "c" (offset {"line":3})"#]);
}

#[test]
fn source_that_claims_replay_must_not_repeat_a_committed_record() {
    assert_fails(&sdk("Lines", source("repeats")), &[r#"restart: in place of the record "c""#]);
}

#[test]
fn source_that_claims_replay_needs_offsets() {
    assert_fails(&sdk("Lines", source("no-offsets")), &["restart: no record has an offset"]);
}

#[test]
fn likely_mistakes_of_a_source_are_warnings() {
    let mut test = source("");
    test["files"]["in"] = json!("a\nb\nc\n{\"value\": \"d\", \"timestamp\": 1700000000}\n");
    let output = run(&sdk("Forgetful", test), &["--only", "records,restart"]);
    let stdout = String::from_utf8_lossy(&output.stdout);
    let warnings = ["  warning a record has a timestamp in 1970", "the source sends committed records again"];
    assert!(output.status.success() && warnings.iter().all(|text| stdout.contains(text)), "{output:?}");
}

#[test]
fn sink_with_structured_values_must_write_something() {
    let mut test = sink("forgets");
    test["values"] = json!([{ "id": 1 }]);
    assert_fails(&sdk("JsonLines", test), &["flush: its output is empty"]);
}

#[test]
fn source_must_close() {
    assert_fails(&sdk("Lines", source("never-closes")), &["close: did not reply to close within 3 s"]);
}

#[test]
fn plugin_must_exit_when_its_input_ends() {
    assert_fails(&raw("ignores-end-of-input"), &["end-of-input: still runs"]);
}

#[test]
fn sink_must_accept_the_records() {
    assert_fails(&sdk("JsonLines", sink("rejects")), &["put: rejected a record (it is bad)"]);
}

#[test]
fn sink_must_keep_what_it_reports_as_durable() {
    let lost = r#""record-0000" as durable, but after kill -9 it is not in the output"#;
    assert_fails(&sdk("Pairs", sink("forgets")), &[&format!("flush: {lost}"), &format!("revoke: {lost}")]);
    assert_fails(&sdk("JsonLines", sink("truncates")), &[&format!("restart: {lost}")]);
}

#[test]
fn sink_must_not_report_records_that_it_has_not_accepted() {
    assert_fails(&sdk("Pairs", sink("reports-ahead")), &["flush: has not accepted those records"]);
}

#[test]
fn sink_must_close() {
    assert_fails(&sdk("JsonLines", sink("never-closes")), &["close: did not reply to close within 3 s"]);
}
