//! `tidelog connector pause`, `resume`, `stop`, `restart` and `delete`.
//!
//! A worker responds as soon as it has recorded such a request. These commands then wait until the connector's status
//! shows the result, so that the next command of a script can rely on it.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use tidelog_service::warn;

use super::NameArgs;
use super::rest::{RestClient, connector_path};
use crate::error::CommandError;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long to wait for a started connector's first task or status. A connector may have no work for any task.
const FIRST_TASK_TIMEOUT: Duration = Duration::from_secs(5);

/// A change to the state of a connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Pause,
    Resume,
    Stop,
    Restart,
    Delete,
}

impl Action {
    /// Returns the method, the path below the connector, the verb and its past participle.
    fn request(self) -> (&'static str, &'static str, &'static str, &'static str) {
        match self {
            Self::Pause => ("PUT", "/pause", "pause", "paused"),
            Self::Resume => ("PUT", "/resume", "resume", "resumed"),
            Self::Stop => ("PUT", "/stop", "stop", "stopped"),
            Self::Restart => ("POST", "/restart?includeTasks=true", "restart", "restarted"),
            Self::Delete => ("DELETE", "", "delete", "deleted"),
        }
    }

    /// Returns the part of the connector that has not completed this action, with its state.
    fn pending(self, status: &Json, expects_tasks: bool) -> Option<String> {
        let has_arrived = |part: &Json| match (self, state(part)) {
            (Self::Stop, state) => state == "STOPPED",
            (Self::Delete, _) => false,
            // A part that reports an error stays as it is until the cause is fixed.
            _ if has_error(part) => true,
            (Self::Pause, state) => state == "PAUSED",
            (Self::Resume, state) => state == "RUNNING",
            (Self::Restart, state) => state == "RUNNING" || state == "PAUSED",
        };
        if !has_arrived(&status["connector"]) {
            return Some(format!("it is {}", state(&status["connector"])));
        }
        if let Some(task) = tasks(status).iter().find(|task| !has_arrived(task)) {
            return Some(format!("task {} is {}", task["id"], state(task)));
        }
        if status["tasks_stopping"] == true {
            return Some("its tasks are stopping".to_owned());
        }
        (expects_tasks && tasks(status).is_empty()).then(|| "it has no tasks".to_owned())
    }
}

fn state(part: &Json) -> &str {
    part["state"].as_str().unwrap_or("in an unknown state")
}

fn tasks(status: &Json) -> &[Json] {
    status["tasks"].as_array().map_or(&[], Vec::as_slice)
}

fn has_error(part: &Json) -> bool {
    state(part) == "FAILED" || (state(part) == "RESTARTING" && part["trace"].is_string())
}

/// Requests the action, waits for it to complete, and prints the result.
pub(super) fn run(action: Action, args: &NameArgs) -> Result<(), CommandError> {
    let timeout = Duration::from_secs(args.worker.timeout.into());
    perform(action, &mut args.worker.client()?, &args.name, timeout)?;
    let (.., done) = action.request();
    args.print_result(done)
}

/// Requests the action, and waits up to `timeout` for it to complete.
pub(super) fn perform(action: Action, client: &mut RestClient, name: &str, timeout: Duration) -> Result<(), String> {
    let (method, path, verb, _) = action.request();
    let response = client.call(&format!("{verb} connector {name}"), method, &connector_path(name, path), None)?;
    if action == Action::Restart && response["tasks"].as_array().is_some_and(Vec::is_empty) {
        return Err(format!("connector {name} has no tasks to restart: start them with `tidelog connector resume`"));
    }
    let started = Instant::now();
    loop {
        let (code, status) = client.send("GET", &connector_path(name, "/status"), None)?;
        let expects_tasks = action == Action::Resume && started.elapsed() < FIRST_TASK_TIMEOUT.min(timeout / 2);
        let pending = match code {
            404 if action == Action::Delete => None,
            200 => action.pending(&status, expects_tasks),
            _ => Some(format!("the request for its status returns HTTP {code}")),
        };
        match pending {
            None => {
                warn_of_errors(name, &status);
                return Ok(());
            }
            Some(pending) if started.elapsed() >= timeout => {
                return Err(format!(
                    "the worker accepted the request to {verb} connector {name}, but after {} s {pending}: check \
                     `tidelog connector status`, or raise --timeout",
                    timeout.as_secs()
                ));
            }
            Some(_) => thread::sleep(POLL_INTERVAL),
        }
    }
}

fn warn_of_errors(name: &str, status: &Json) {
    let tasks = tasks(status).iter().map(|task| (format!("task {} of connector", task["id"]), task));
    let parts = tasks.chain([("connector".to_owned(), &status["connector"])]);
    for (subject, part) in parts.filter(|(_, part)| has_error(part)) {
        let why = part["trace"].as_str().and_then(|trace| trace.lines().next()).unwrap_or("the cause is unknown");
        warn!("{subject} {name} is {}: {why}", state(part));
    }
}

/// Waits briefly until a new connector has a status. Kafka's distributed workers create it after they respond.
pub(super) fn await_status(client: &mut RestClient, name: &str) {
    let started = Instant::now();
    while matches!(client.send("GET", &connector_path(name, "/status"), None), Ok((404, _)))
        && started.elapsed() < FIRST_TASK_TIMEOUT
    {
        thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(connector: &str, tasks: &[&str]) -> Json {
        let tasks: Vec<Json> = tasks.iter().zip(0..).map(|(state, id)| json!({"id": id, "state": state})).collect();
        json!({"connector": {"state": connector}, "tasks": tasks})
    }

    #[test]
    fn action_is_pending_until_the_connector_and_all_tasks_have_arrived() {
        for (action, connector, tasks, expected) in [
            (Action::Pause, "RUNNING", &["RUNNING"][..], Some("it is RUNNING")),
            (Action::Pause, "PAUSED", &["PAUSED", "RUNNING"], Some("task 1 is RUNNING")),
            (Action::Pause, "PAUSED", &["PAUSED", "FAILED"], None),
            (Action::Resume, "RUNNING", &["UNASSIGNED"], Some("task 0 is UNASSIGNED")),
            (Action::Resume, "RUNNING", &[], Some("it has no tasks")),
            (Action::Resume, "RUNNING", &["RUNNING"], None),
            (Action::Stop, "STOPPED", &["FAILED"], Some("task 0 is FAILED")),
            (Action::Stop, "STOPPED", &[], None),
            (Action::Restart, "RUNNING", &["RESTARTING"], Some("task 0 is RESTARTING")),
            (Action::Restart, "PAUSED", &["PAUSED"], None),
            (Action::Delete, "STOPPED", &[], Some("it is STOPPED")),
        ] {
            let pending = action.pending(&status(connector, tasks), action == Action::Resume);
            assert_eq!(pending.as_deref(), expected, "{action:?} {connector} {tasks:?}");
        }
    }
}
