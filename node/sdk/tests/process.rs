//! What holds for every connector: requests before `open`, pings, failures and the standard streams.

use std::io::{self, Write};

use serde_json::json;
use tidelog_sdk::{Descriptor, Error, ErrorClass, Key, KeyType, testing};

use crate::worker::Worker;

#[test]
fn configs_and_offsets_are_checked_without_opening() {
    let mut worker = Worker::start();
    let mut validate = |config| worker.request(json!({"type": "validate", "class": "Probe", "config": config}));
    assert_eq!(validate(json!({"mode": "count"}))["errors"], json!([]));
    assert_eq!(validate(json!({}))["errors"], json!([{"key": "mode", "message": "a value is required"}]));
    assert_eq!(validate(json!({"mode": "count", "end": "x"}))["errors"][0]["key"], "end");

    let mut check = |offset| {
        worker
            .request(json!({"type": "check_offset", "class": "Probe", "config": {}, "partition": {}, "offset": offset}))
    };
    assert_eq!(check(json!({"next": 1, "other": 2})), json!({"type": "offset_checked", "offset": {"next": 1}}));
    assert_eq!(check(json!({})), json!({"type": "offset_checked", "error": "next must be a number"}));
    assert_eq!(worker.request(json!({"type": "close"})), json!({"type": "closed"}));
    assert!(worker.exit().status.success());
}

#[test]
fn open_fails_for_an_invalid_config_or_an_unknown_class() {
    for (class, expected) in [("Probe", "invalid config: mode: a value is required"), ("Other", "no class Other")] {
        let (mut worker, task) = (Worker::start(), json!({"index": 0, "count": 1, "epoch": 0}));
        worker.send(json!({"type": "open", "class": class, "config": {}, "task": task}));
        worker.expect_failure("config", expected);
    }
}

#[test]
fn hanging_connector_is_named_in_pongs_and_exits_with_its_input() {
    let mut worker = Worker::open("Probe", json!({"mode": "hang"}));
    assert_eq!(worker.request(json!({"type": "ping", "id": 1})), json!({"type": "pong", "id": 1, "busy_ms": 0}));
    let warning = worker.request(json!({"type": "credit", "records": 1, "bytes": 1}));
    assert_eq!(warning, json!({"type": "log", "level": "warning", "message": "hanging"}));
    let mut ping = || worker.request(json!({"type": "ping", "id": 2}));
    assert_eq!(ping()["call"], "poll");
    while ping()["busy_ms"] == 0 {}
    assert!(worker.exit().status.success());
}

#[test]
fn connector_cannot_reach_the_streams_of_the_protocol() {
    let output = Worker::source("print", 1).expect_failure("retriable", "connection reset");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "printed 0 bytes of input\n");
}

#[test]
fn panic_is_reported_as_a_bug() {
    let output = Worker::source("unknown", 1).expect_failure("bug", "the connector panicked: no mode unknown");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn misplaced_message_or_text_is_a_bug() {
    let mut worker = Worker::source("count", 0);
    worker.send(json!({"type": "flush"}));
    worker.expect_failure("bug", "the message \"flush\"");

    let mut worker = Worker::start();
    worker.child.stdin().write_all(b"text\n").unwrap();
    worker.expect_failure("bug", "cannot read the worker's message");
}

#[test]
fn errors_are_classified_by_their_io_cause() {
    let class = |kind| Error::from(io::Error::from(kind)).class();
    assert_eq!(class(io::ErrorKind::NotFound), ErrorClass::Config);
    assert_eq!(class(io::ErrorKind::InvalidData), ErrorClass::Data);
    assert_eq!(class(io::ErrorKind::TimedOut), ErrorClass::Retriable);
    assert_eq!(Error::from("x".parse::<u8>().unwrap_err()).class(), ErrorClass::Bug);
}

#[test]
fn config_parses_values_and_keeps_passwords_out_of_errors() {
    let key = |name: &str, kind| Key::new(name, "").of_type(kind);
    let descriptor = Descriptor::sink("S").key(key("pin", KeyType::Password)).key(key("on", KeyType::Boolean));
    let config = testing::config(&descriptor, &[("pin", "secret"), ("on", " TRUE"), ("names", "a, b,")]);
    assert_eq!((config.parse("on"), config.list("names")), (Ok(true), vec!["a", "b"]));
    assert!(config.parse::<u8>("names").unwrap_err().to_string().contains("\"a, b,\" for names"));
    assert!(!config.parse::<u8>("pin").unwrap_err().to_string().contains("secret"));
    assert_eq!(config.get("other").unwrap_err().class(), ErrorClass::Config);
}
