//! The records of the config topic.
//!
//! Connectors and target states have Kafka Connect's keys and JSON, so that either kind of worker can take over from
//! the other. Kafka's worker ignores the additional fields, and logs and skips the keys that start with `tidelog-`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::config_store::Update;
use crate::client::compacted::Table;
use crate::cluster_config::{ClusterConfig, InternalTopic};
use crate::connectors::{Layout, TargetState, task_range};
use crate::{Settings, TaskId};

const CONNECTOR: &str = "connector-";
const TARGET_STATE: &str = "target-state-";
const COMMIT: &str = "commit-";
const LOGGER: &str = "logger-cluster-";
const ASSIGNMENT: &str = "tidelog-assignment-";
const OFFSETS_TOPIC: &str = "tidelog-offsets-topic-";
const CLUSTER: &str = "tidelog-cluster";
/// The starts of all keys that either kind of worker writes.
const PREFIXES: [&str; 9] = [
    CONNECTOR,
    TARGET_STATE,
    COMMIT,
    "task-",
    "tasks-fencing-",
    "session-key",
    "restart-connector-",
    LOGGER,
    "tidelog-",
];

/// The version of the records that Kafka does not have.
const FORMAT: u64 = 1;

/// The permission for one member of the group to run a task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub(super) state: AssignmentState,
    /// The owner's member id and worker id.
    pub(super) member: String,
    pub(super) worker: String,
    /// The version of the connector to run. `None` locks the connector while the owner alters its offsets.
    pub(super) version: Option<i64>,
    /// The offset of the write that made the assignment.
    pub(super) epoch: i64,
    /// The transactional id that commits the task's source offsets, which is `None` for a sink.
    pub(super) transactional_id: Option<String>,
    /// Whether the task has that id to itself, and commits its records with it too.
    pub(super) exactly_once: bool,
    /// Otherwise, the id of its own that the task uses instead if it can deliver exactly once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) optional_id: Option<String>,
    /// The offset of this record.
    #[serde(skip)]
    pub(super) offset: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum AssignmentState {
    Assigned,
    /// The owner must stop the task and release it.
    Revoking,
    /// The owner has stopped the task.
    Released,
    /// The owner has left the group without releasing the task.
    Lost,
}

/// The assignments of all tasks.
pub(super) type Assignments = BTreeMap<TaskId, Assignment>;

impl Assignment {
    /// Returns whether the owner may still be running the task.
    pub(super) fn is_held(&self) -> bool {
        matches!(self.state, AssignmentState::Assigned | AssignmentState::Revoking)
    }

    pub(super) fn with_state(&self, state: AssignmentState) -> Self {
        Self { state, ..self.clone() }
    }
}

/// Iterates over the assignments of one connector.
pub(super) fn assignments_of<'a>(
    all: &'a Assignments,
    name: &str,
) -> impl Iterator<Item = (&'a TaskId, &'a Assignment)> + use<'a> {
    all.range(task_range(name))
}

/// Returns the assignments of several connectors, in order.
pub(super) fn assignments_of_all<'a>(
    all: &'a Assignments,
    names: &BTreeSet<String>,
) -> Vec<(&'a TaskId, &'a Assignment)> {
    let mut found = Vec::new();
    for name in names {
        for assignment in assignments_of(all, name) {
            found.push(assignment);
        }
    }
    found
}

/// Returns the transactional id with which a member commits the offsets of its at-least-once sources.
pub(super) fn worker_transactional_id(group: &str, member: &str) -> String {
    format!("{group}-worker-{member}")
}

/// The part of the state that a key belongs to.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Subject<'a> {
    Connector(&'a str),
    Assignment(TaskId),
    Cluster,
    Logger(&'a str),
    Other,
    /// No Connect worker writes such a key.
    Foreign,
}

pub(super) fn subject(key: &[u8]) -> Subject<'_> {
    let key = std::str::from_utf8(key).unwrap_or_default();
    if let Some(name) = [CONNECTOR, TARGET_STATE, COMMIT].iter().find_map(|prefix| key.strip_prefix(prefix)) {
        Subject::Connector(name)
    } else if let Some(task) = key.strip_prefix(ASSIGNMENT).and_then(parse_task) {
        Subject::Assignment(task)
    } else if let Some(logger) = key.strip_prefix(LOGGER) {
        Subject::Logger(logger)
    } else if key == CLUSTER {
        Subject::Cluster
    } else if PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
        Subject::Other
    } else {
        Subject::Foreign
    }
}

/// Parses `connector-0`.
pub(super) fn parse_task(text: &str) -> Option<TaskId> {
    let (connector, nth) = text.rsplit_once('-')?;
    Some(TaskId { connector: connector.to_owned(), nth: nth.parse().ok()? })
}

fn value(table: &Table, key: &str) -> Option<Json> {
    serde_json::from_slice(&table.get(key)?.value).ok()
}

/// A connector as the config topic describes it.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) settings: Settings,
    /// The offset of its record.
    pub(super) version: i64,
    pub(super) target: TargetState,
    /// `None` if Kafka's worker has written the record.
    pub(super) layout: Option<Layout>,
}

/// Reads a connector. Like Kafka's worker, it ignores a record that it cannot parse.
pub(super) fn definition(table: &Table, name: &str) -> Option<Definition> {
    let key = format!("{CONNECTOR}{name}");
    let mut record = value(table, &key)?;
    let properties = serde_json::from_value(record.get_mut("properties")?.take()).ok()?;
    let mut settings = Settings::of_json(properties).ok()?;
    settings.set("name", name);
    let state = value(table, &format!("{TARGET_STATE}{name}")).unwrap_or_default();
    let target = match state["state.v2"].as_str().or(state["state"].as_str()) {
        Some("PAUSED") => TargetState::Paused,
        Some("STOPPED") => TargetState::Stopped,
        _ => TargetState::Started,
    };
    let layout = serde_json::from_value(record["tidelog"].take()).ok();
    Some(Definition { settings, version: table.get(&key)?.offset, target, layout })
}

/// Returns the updates that create or replace a connector.
///
/// tidelog's tasks have no configs of their own. A task count of 0 makes Kafka's worker compute them when it takes over,
/// instead of running those that it wrote for an earlier version.
pub(super) fn put_connector(name: &str, properties: Json, layout: &Layout) -> [Update; 2] {
    let record = json!({ "properties": properties, "tidelog": layout });
    [(format!("{CONNECTOR}{name}"), Some(record)), (format!("{COMMIT}{name}"), Some(json!({ "tasks": 0 })))]
}

/// Returns the updates that add the layout to a connector that Kafka's worker has written.
pub(super) fn adopt_connector(table: &Table, name: &str, layout: &Layout) -> [Update; 2] {
    let record = value(table, &format!("{CONNECTOR}{name}")).unwrap_or_default();
    put_connector(name, record["properties"].clone(), layout)
}

pub(super) fn remove_connector(name: &str) -> [Update; 3] {
    [CONNECTOR, TARGET_STATE, OFFSETS_TOPIC].map(|prefix| (format!("{prefix}{name}"), None))
}

/// Returns the id that the workers' offsets topic had when the source first ran, or when its offsets were last altered.
pub(super) fn offsets_topic_id(table: &Table, name: &str) -> Option<String> {
    value(table, &format!("{OFFSETS_TOPIC}{name}"))?["id"].as_str().map(str::to_owned)
}

pub(super) fn set_offsets_topic_id(name: &str, offsets: &Table) -> Update {
    (format!("{OFFSETS_TOPIC}{name}"), Some(json!({ "id": offsets.topic_id().to_string() })))
}

pub(super) fn set_target(name: &str, target: TargetState) -> Update {
    // Workers before Kafka 3.5 read only the first field, and have no stopped state.
    let (old, new) = match target {
        TargetState::Started => ("STARTED", "STARTED"),
        TargetState::Paused => ("PAUSED", "PAUSED"),
        TargetState::Stopped => ("PAUSED", "STOPPED"),
    };
    (format!("{TARGET_STATE}{name}"), Some(json!({ "state": old, "state.v2": new })))
}

pub(super) fn assignment(table: &Table, task: &TaskId) -> Option<Assignment> {
    let entry = table.get(&format!("{ASSIGNMENT}{task}"))?;
    Some(Assignment { offset: entry.offset, ..serde_json::from_slice(&entry.value).ok()? })
}

pub(super) fn set_assignment(task: &TaskId, assignment: Option<Assignment>) -> Update {
    (format!("{ASSIGNMENT}{task}"), assignment.map(|assignment| json!(assignment)))
}

pub(super) fn log_level(table: &Table, logger: &str) -> Option<String> {
    value(table, &format!("{LOGGER}{logger}"))?["level"].as_str().map(str::to_owned)
}

pub(super) fn set_log_level(logger: &str, level: &str) -> Update {
    (format!("{LOGGER}{logger}"), Some(json!({ "level": level })))
}

/// Returns the update that reserves the topic for this cluster, unless that has been done.
pub(super) fn claim(table: &Table, cluster: &ClusterConfig) -> Option<Update> {
    let (offsets, statuses) = (&cluster.offsets, &cluster.statuses);
    let record = json!({ "group": cluster.group, "format": FORMAT, &offsets.setting: offsets.name, &statuses.setting: statuses.name });
    table.get(CLUSTER).is_none().then(|| (CLUSTER.to_owned(), Some(record)))
}

/// Checks that the topic belongs to this cluster. The error continues a sentence that starts with the topic's name.
pub(super) fn check_claim(table: &Table, cluster: &ClusterConfig) -> Result<(), String> {
    let Some(record) = value(table, CLUSTER) else { return Ok(()) };
    if record["group"] != cluster.group {
        return Err(format!(
            "belongs to the workers with group.id {}: use that group.id, or other topics",
            record["group"]
        ));
    }
    if record["format"] != FORMAT {
        return Err(format!(
            "has format {}, but this release reads format {FORMAT}: use a newer release",
            record["format"]
        ));
    }
    // A worker with another offsets topic would start every source from the beginning.
    for InternalTopic { setting, name, .. } in [&cluster.offsets, &cluster.statuses] {
        if let Some(other) = record[setting].as_str().filter(|other| other != name) {
            return Err(format!(
                "belongs to workers with {setting}={other}, but this worker has {name}: use the same topics"
            ));
        }
    }
    Ok(())
}
