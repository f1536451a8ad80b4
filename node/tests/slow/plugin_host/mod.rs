//! Plugins in a worker and under `tidelog plugin test`. The plugins are the Python programs in this directory.

mod conformance;
mod faults;
mod worker;

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tidelog_testkit::{Command, eventually};

use crate::common::worker::Worker;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/slow/plugin_host");

/// Writes the manifest of a plugin that runs `NAME.py` with these arguments.
fn write_plugin(dir: &Path, name: &str, arguments: &[&str], tests: &Value) {
    let script = format!("{SCRIPTS}/{name}.py");
    let described = Command::new("python3").args(["-B", &script, "--describe"]).output();
    let connectors: Value = serde_json::from_slice(&described.stdout).expect("descriptors");
    let command = [&["python3", "-B", &script], arguments].concat();
    let manifest = json!({
        "name": name, "version": "1.2.3", "license": "MIT", "protocol": 1,
        "command": command, "connectors": connectors, "tests": tests,
    });
    fs::create_dir_all(dir).and_then(|()| fs::write(dir.join("plugin.json"), manifest.to_string())).expect("writable");
}

/// Returns a worker that is not started, with both plugins on its `plugin.path`.
fn worker_with_plugins(settings: &str) -> Worker {
    let worker = Worker::new(&format!("plugin.path=plugins\ntidelog.restart.pause.max.ms=500\n{settings}"));
    for name in ["connectors", "raw"] {
        write_plugin(&worker.path("plugins").join(name), name, &[], &json!([]));
    }
    worker
}

/// Waits until the trace of a connector's first task contains `text`.
fn await_trace(worker: &Worker, connector: &str, text: &str) {
    eventually(|| {
        let status = worker.http(&format!("GET /connectors/{connector}/tasks/0/status"), "", "").body;
        let has_text = status["trace"].as_str().is_some_and(|trace| trace.contains(text));
        if has_text { Ok(()) } else { Err(format!("{connector} has no trace with {text:?}: {status}")) }
    });
}
