//! `tidelog connector list`, `status` and `offsets`.

use std::io::Write;

use serde_json::Value as Json;

use super::rest::connector_path;
use super::{NameArgs, WorkerArgs};
use crate::client::print_json;
use crate::error::CommandError;
use crate::output;

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or("-")
}

/// Prints all connectors, and the tasks that report an error.
pub(super) fn list(worker: &WorkerArgs) -> Result<(), CommandError> {
    let all = worker.client()?.call("list the connectors", "GET", "/connectors?expand=status", None)?;
    let all: Vec<&Json> = all.as_object().into_iter().flat_map(|all| all.values()).map(|it| &it["status"]).collect();
    print(&all, worker.json, false)
}

/// Prints one connector with all its tasks.
pub(super) fn status(args: &NameArgs) -> Result<(), CommandError> {
    let action = format!("find connector {}", args.name);
    let status = args.worker.client()?.call(&action, "GET", &connector_path(&args.name, "/status"), None)?;
    print(&[&status], args.worker.json, true)
}

fn print(all: &[&Json], json: bool, show_all_tasks: bool) -> Result<(), CommandError> {
    let mut out = output::stdout();
    if json {
        all.iter().try_for_each(|status| print_json(&mut out, status))?;
        return Ok(out.flush()?);
    }
    let tasks = |status: &Json| status["tasks"].as_array().cloned().unwrap_or_default();
    let row = |status: &Json| {
        let tasks = tasks(status);
        let running = tasks.iter().filter(|task| task["state"] == "RUNNING").count();
        let (name, kind, state) = (&status["name"], &status["type"], &status["connector"]["state"]);
        [
            text(name).to_owned(),
            text(kind).to_owned(),
            text(state).to_owned(),
            format!("{running} of {} running", tasks.len()),
        ]
    };
    let rows: Vec<[String; 4]> = all.iter().map(|status| row(status)).collect();
    let header = ["NAME", "TYPE", "STATE", "TASKS"].map(str::to_owned);
    let widths = [0, 1, 2].map(|at| rows.iter().chain([&header]).map(|row| row[at].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; 4], out: &mut dyn Write| {
        row.iter().zip(widths).try_for_each(|(cell, width)| write!(out, "{cell:width$}  "))?;
        writeln!(out, "{}", row[3])
    };
    if !rows.is_empty() {
        line(&header, &mut out)?;
    }
    for (status, row) in all.iter().zip(&rows) {
        line(row, &mut out)?;
        if let Some(why) = status["connector"]["trace"].as_str().and_then(|trace| trace.lines().next()) {
            writeln!(out, "  connector: {why}")?;
        }
        for task in tasks(status).iter().filter(|task| show_all_tasks || task["trace"].is_string()) {
            write!(out, "  task {}  {}", task["id"], text(&task["state"]))?;
            if let Some(worker) = task["worker_id"].as_str().filter(|_| task["state"] != "UNASSIGNED") {
                write!(out, " on {worker}")?;
            }
            if let Some(pause) = task["next_restart_ms"].as_u64() {
                write!(out, ", restarting in {} s", pause.div_ceil(1_000))?;
            }
            // Apache Kafka's worker sends a whole stack trace. Print only its first line.
            match task["trace"].as_str().or(task["progress"].as_str()).and_then(|trace| trace.lines().next()) {
                Some(why) => writeln!(out, ": {why}")?,
                None => writeln!(out)?,
            }
        }
    }
    Ok(out.flush()?)
}

/// Prints a connector's offsets, one partition per line.
pub(super) fn offsets(args: &NameArgs) -> Result<(), CommandError> {
    let action = format!("read the offsets of connector {}", args.name);
    let response = args.worker.client()?.call(&action, "GET", &connector_path(&args.name, "/offsets"), None)?;
    let mut out = output::stdout();
    let format_object = |value: &Json| {
        let pairs = value.as_object().into_iter().flatten();
        let format_value = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        pairs.map(|(key, value)| format!("{key}={}", format_value(value))).collect::<Vec<_>>().join(" ")
    };
    for entry in response["offsets"].as_array().into_iter().flatten() {
        if args.worker.json {
            print_json(&mut out, entry)?;
        } else {
            writeln!(out, "{}  {}", format_object(&entry["partition"]), format_object(&entry["offset"]))?;
        }
    }
    Ok(out.flush()?)
}
