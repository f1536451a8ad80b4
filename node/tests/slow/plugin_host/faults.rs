//! A plugin that misbehaves harms only its own task, and leaves no process behind.

use std::fs::File;

use rustix::fs::{FlockOperation, flock};
use serde_json::json;
use tidelog_testkit::eventually;

use super::{await_trace, worker_with_plugins};
use crate::common::worker::Worker;

/// Starts a worker with a built-in connector, and one with each of these names and settings.
fn started(worker_settings: &str, connectors: &[(&str, String)]) -> Worker {
    let mut worker = worker_with_plugins(worker_settings);
    let plain = [("plain", "connector.class=FileStreamSource\nfile=in\ntopic=plain".to_owned())];
    let all = || connectors.iter().chain(&plain);
    all().for_each(|(name, settings)| worker.write(name, format!("name={name}\n{settings}")));
    worker.start(&all().map(|(name, _)| *name).collect::<Vec<_>>());
    worker
}

fn raw(fault: &str) -> (&str, String) {
    (fault, format!("connector.class=test.Raw\nfault={fault}"))
}

fn assert_other_tasks_run(worker: &Worker) {
    worker.write("in", "still here\n");
    worker.await_records("plain", &["still here"]);
}

/// Waits until the plugin and its child have locked their file, and returns it.
fn lock(worker: &Worker) -> File {
    eventually(|| File::open(worker.path("lock")))
}

fn await_release(lock: &File) {
    eventually(|| flock(lock, FlockOperation::NonBlockingLockExclusive));
}

#[test]
fn crash_or_protocol_violation_fails_the_task_with_its_cause() {
    let faults = [
        ("exits", "ended unexpectedly (exit status: 3); its last line on standard error was: out of luck"),
        ("prints", "found text that starts with \"Hell\"; print to standard error"),
        ("huge-frame", "a frame of 2147483648 bytes exceeds the limit"),
        ("no-json", "the header is not a valid message"),
        ("wrong-message", "a message of type \"flushed\", which is not allowed"),
        ("wrong-number", "a batch starts with record 1 instead of 0"),
    ];
    let worker = started("", &faults.map(|(fault, _)| raw(fault)));
    for (fault, trace) in faults {
        await_trace(&worker, fault, trace);
    }
    worker.logged("task prints-0 is FAILED");
    assert!(!worker.log().contains("task exits-0 is FAILED"), "a crash is retriable");
    assert_other_tasks_run(&worker);
}

#[test]
fn stuck_process_and_stuck_connector_are_restarted() {
    let hanging = ("hanging", "connector.class=test.Hanging".to_owned());
    let worker = started("tidelog.plugin.timeout.ms=4000", &[raw("freezes"), hanging]);
    await_trace(&worker, "freezes", "has not answered a ping for 4000 ms");
    await_trace(&worker, "hanging", "has been in poll for more than 500 ms");
    assert_other_tasks_run(&worker);
}

#[test]
fn missing_program_is_reported_in_the_status() {
    let mut worker = worker_with_plugins("");
    let manifest = json!({
        "name": "raw", "version": "1.0.0", "license": "MIT", "protocol": 1, "command": ["./missing"],
        "connectors": [{ "class": "test.Raw", "type": "source" }],
    });
    worker.write("plugins/raw/plugin.json", manifest.to_string());
    worker.write("raw", "name=raw\nconnector.class=test.Raw");
    worker.start(&["raw"]);
    await_trace(&worker, "raw", "could not start `./missing`");
}

#[test]
fn log_flood_is_cut_short_and_escaped_while_the_task_goes_on() {
    let worker = started("", &[raw("floods-log")]);
    worker.await_records("raw", &["raw"]);
    worker.logged(r"task floods-log-0: first \u001b[2J line");
    worker.logged("so lines are dropped");
    assert!(worker.log().len() < 500_000, "the plugin has logged more than ten times as much");
}

#[test]
fn source_that_floods_a_stalled_task_is_killed() {
    // One broker cannot create this topic, so the task never grants more credit.
    let (name, settings) = raw("floods-records");
    let worker = started("", &[(name, settings + "\ntopic.creation.default.replication.factor=3")]);
    await_release(&lock(&worker));
    assert_other_tasks_run(&worker);
    // The task fails once it has written the records that had credit.
    assert!(
        worker.run(&["topic", "create", "raw", &format!("--bootstrap-server={}", worker.broker)], b"").status.success()
    );
    worker.logged("without credit");
}

#[test]
fn end_of_an_attempt_kills_the_children_of_the_plugin() {
    let worker = started("", &[raw("has-child")]);
    let lock = lock(&worker);
    worker.connector(&["stop", "has-child"]);
    await_release(&lock);
}

#[test]
fn killed_worker_leaves_no_process_even_if_the_plugin_ignores_the_end_of_its_input() {
    let mut worker = started("", &[raw("has-child")]);
    let lock = lock(&worker);
    assert!(flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err());
    worker.kill();
    await_release(&lock);
}
