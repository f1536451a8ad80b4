//! The `--log` and `--log-format` flags.

use std::io::BufRead;

use serde_json::Value;
use tidelog_testkit::{Command, Scratch};

use crate::common::{await_address, node_command, tidelog};

fn node(scratch: &Scratch, flags: &[&str]) -> Command {
    let mut command = tidelog();
    command.args(["node", "--data-dir"]).arg(scratch.path()).args(flags);
    command
}

/// Parses each line as a log record.
fn records(text: &[u8]) -> Vec<Value> {
    let record = |line: std::io::Result<String>| {
        let line = line.expect("the log is UTF-8");
        let record: Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert!(["timestamp", "level", "message", "target"].iter().all(|key| record[key].is_string()), "{line}");
        record
    };
    text.lines().map(record).collect()
}

#[test]
fn every_line_of_a_node_is_a_json_object() {
    let scratch = Scratch::new();
    let mut process = node_command(scratch.path()).args(["--log-format", "json"]).spawn();
    await_address(&mut process);
    process.stop();
    let banner = process.stdout();
    let output = process.output();

    assert!(records(banner.as_bytes())[0]["message"].to_string().contains("listens on 127.0.0.1:"), "{banner}");
    let log = records(&output.stderr);
    let opened = log.iter().find(|record| record["message"] == "accepting client connections");
    assert!(opened.is_some_and(|record| record["level"] == "INFO" && record["address"].is_string()), "{log:?}");
}

#[test]
fn fatal_error_is_json_even_if_the_log_is_off() {
    let scratch = Scratch::new();
    let mut command = node(&scratch, &["--listen", "0.0.0.0:0", "--log", "off"]);
    let output = command.env("TIDELOG_LOG_FORMAT", "json").output();
    let log = records(&output.stderr);
    assert_eq!((output.status.code(), log.len(), log[0]["level"].as_str()), (Some(1), 1, Some("ERROR")));
    assert!(log[0]["message"].to_string().contains("--advertise"), "{log:?}");
}

#[test]
fn unknown_log_level_gets_a_warning() {
    let scratch = Scratch::new();
    let output = node(&scratch, &["--listen", "0.0.0.0:0", "--log", "verbose"]).output();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(message.starts_with("tidelog: \"verbose\" is not a log level"), "{message}");
}
