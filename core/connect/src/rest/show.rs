//! The JSON response bodies for the worker, connectors and tasks.

use serde_json::{Value as Json, json};

use super::Tasks;
use crate::api::RestResponse;
use crate::connectors::{Connector, TargetState, TaskReport};

/// The version reported for the worker, its converters and its transforms.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the response to `GET /health` (KIP-1017). `obstacle` is what a worker that is still starting waits for.
pub(crate) fn health(obstacle: Option<String>) -> RestResponse {
    let (code, status, message) = match obstacle {
        None => (200, "healthy", "Worker has completed startup and is ready to handle requests.".to_owned()),
        Some(obstacle) => (503, "starting", format!("Worker is still starting up: {obstacle}")),
    };
    RestResponse::new(code, json!({ "status": status, "message": message }))
}

/// Returns the response to `GET /health` of a worker that has started, but cannot work.
pub(crate) fn unhealthy(why: &str) -> RestResponse {
    RestResponse::new(503, json!({ "status": "unhealthy", "message": format!("Worker accepts no changes: {why}") }))
}

fn kind(connector: &Connector) -> &'static str {
    if connector.is_sink() { "sink" } else { "source" }
}

fn version(connector: &Connector) -> Option<&String> {
    connector.layout.as_ref().map(|layout| &layout.class_version)
}

pub(super) fn info(connector: &Connector) -> Json {
    let tasks: Vec<Json> =
        connector.task_ids().map(|task| json!({ "connector": task.connector, "task": task.nth })).collect();
    json!({ "name": connector.name, "config": connector.settings.shown(), "tasks": tasks, "type": kind(connector) })
}

pub(super) fn tasks(connector: &Connector) -> Json {
    let config = connector.settings.shown();
    let tasks = connector
        .task_ids()
        .map(|task| json!({ "id": { "connector": task.connector, "task": task.nth }, "config": config }));
    tasks.collect()
}

pub(super) fn status(connector: &Connector, tasks: &dyn Tasks) -> Json {
    let problem = tasks.problem(connector);
    let state = match connector.target {
        TargetState::Stopped => "STOPPED",
        _ if problem.is_some() => "UNASSIGNED",
        TargetState::Started => "RUNNING",
        TargetState::Paused => "PAUSED",
    };
    let mut status = json!({
        "name": connector.name,
        "connector": { "state": state, "worker_id": tasks.worker(), "version": version(connector) },
        "tasks": connector.task_ids().map(|id| task(connector, id.nth, tasks.report(&id))).collect::<Json>(),
        "type": kind(connector),
    });
    if let Some(problem) = problem {
        status["connector"]["trace"] = json!(problem);
    }
    if connector.target == TargetState::Stopped && tasks.has_tasks(&connector.name) {
        // A tidelog extension: the tasks are no longer listed, but are still flushing and committing.
        status["tasks_stopping"] = json!(true);
    }
    status
}

/// Like [`status`], for a connector whose `selected` tasks are about to restart.
pub(super) fn restarting(connector: &Connector, tasks: &dyn Tasks, selected: &[u32]) -> Json {
    let mut status = status(connector, tasks);
    status["connector"]["state"] = json!("RESTARTING");
    for id in connector.task_ids().filter(|id| selected.contains(&id.nth)) {
        let report = TaskReport::new("RESTARTING", &tasks.report(&id).worker, None);
        status["tasks"][id.nth as usize] = task(connector, id.nth, report);
    }
    status
}

pub(super) fn task(connector: &Connector, nth: u32, report: TaskReport) -> Json {
    let mut body =
        json!({ "id": nth, "state": report.state, "worker_id": report.worker, "version": version(connector) });
    if let Some(trace) = report.trace {
        body["trace"] = json!(trace);
    }
    if let Some(millis) = report.next_restart_ms {
        // A tidelog extension: the time until the next attempt.
        body["next_restart_ms"] = json!(millis);
    }
    if let Some(progress) = report.progress {
        // A tidelog extension.
        body["progress"] = json!(progress);
    }
    body
}
