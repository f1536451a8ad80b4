//! The JSON response bodies for the worker, connectors and tasks.

use serde_json::{Value as Json, json};

use crate::connectors::{Connector, Connectors, TargetState};
use crate::time::Instant;
use crate::{State, TaskId};

/// The worker id and the current time.
type Worker<'a> = (&'a str, Instant);

/// The version reported for the worker, its converters and its transforms.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) fn health() -> Json {
    json!({ "status": "healthy", "message": "Worker has completed startup and is ready to handle requests." })
}

fn ids(connector: &Connector) -> impl Iterator<Item = TaskId> {
    let name = connector.config.name.clone();
    (0..connector.tasks()).map(move |nth| TaskId { connector: name.clone(), nth })
}

fn kind(connector: &Connector) -> &'static str {
    if connector.config.builtin.is_sink() { "sink" } else { "source" }
}

pub(super) fn info(connector: &Connector) -> Json {
    let tasks: Vec<Json> =
        ids(connector).map(|task| json!({ "connector": task.connector, "task": task.nth })).collect();
    json!({
        "name": connector.config.name,
        "config": connector.config.settings.shown(),
        "tasks": tasks,
        "type": kind(connector),
    })
}

pub(super) fn tasks(connector: &Connector) -> Json {
    let tasks = ids(connector).map(
        |task| json!({ "id": { "connector": task.connector, "task": task.nth }, "config": connector.config.settings.shown() }),
    );
    json!(tasks.collect::<Vec<_>>())
}

pub(super) fn topics(connector: &Connector) -> Json {
    let topics = connector.activity.topics.iter().map(|topic| &**topic);
    json!({ connector.config.name.clone(): { "topics": topics.collect::<Vec<_>>() } })
}

pub(super) fn status(connector: &Connector, connectors: &Connectors, worker: Worker<'_>) -> Json {
    let state = match connector.target {
        TargetState::Started => "RUNNING",
        TargetState::Paused => "PAUSED",
        TargetState::Stopped => "STOPPED",
    };
    let tasks: Vec<Json> = ids(connector).map(|id| task(&id, connectors, worker)).collect();
    let mut status = json!({
        "name": connector.config.name,
        "connector": { "state": state, "worker_id": worker.0, "version": connector.config.builtin.version() },
        "tasks": tasks,
        "type": kind(connector),
    });
    if connector.target == TargetState::Stopped && connectors.has_tasks(&connector.config.name) {
        // A tidelog extension: the tasks are no longer listed, but are still flushing and committing.
        status["tasks_stopping"] = json!(true);
    }
    status
}

/// Like [`status`], for a connector whose restart has just been requested.
pub(super) fn restarting(connector: &Connector, connectors: &Connectors, worker: Worker<'_>) -> Json {
    let mut status = status(connector, connectors, worker);
    status["connector"]["state"] = json!("RESTARTING");
    status
}

pub(super) fn task(id: &TaskId, connectors: &Connectors, worker: Worker<'_>) -> Json {
    let current = connectors.state(id);
    let state = connectors.state_name(id);
    let version = connectors.get(&id.connector).map(|connector| connector.config.builtin.version());
    let mut body = json!({ "id": id.nth, "state": state, "worker_id": worker.0, "version": version });
    if let Some((State::Waiting { why } | State::Restarting { why, .. } | State::Failed { why }, _)) = current
        && !connectors.restarts(&id.connector, id.nth)
    {
        body["trace"] = json!(why);
    }
    if let Some((State::Restarting { pause, .. }, since)) = current {
        // A tidelog extension: the time until the next attempt.
        body["next_restart_ms"] = json!((since + *pause).since(worker.1).as_millis());
    }
    body
}
