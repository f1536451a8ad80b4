//! Records that a service keeps in the config topic of its workers, beside the connectors that it creates.
//!
//! A write changes records and connectors atomically, and only if no other write has committed since the state that it
//! was decided on. The module is public only for tidelog's own crates.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_protocol::restored::RestoredCluster;

use crate::{Settings, SourceOffsets, TargetState};

/// The argument of [`WorkerInput::Shared`](crate::WorkerInput::Shared).
#[derive(Clone, PartialEq, Debug)]
pub enum SharedRequest {
    /// Returns a state that includes all acknowledged writes, or a stale one if the brokers do not respond in time.
    Read,
    /// Like `Read`, but the response is [`SharedResponse::Unchanged`] if the records still have this version. That
    /// costs the same for any number of connectors.
    ReadIfChanged(i64),
    /// Changes records and connectors.
    Write(SharedWrite),
}

/// Changes that commit together.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SharedWrite {
    /// The [`SharedState::version`] that they were decided on.
    pub version: i64,
    /// The new values by key. `None` deletes a record.
    pub records: BTreeMap<String, Option<String>>,
    /// The new settings and target states by name. `None` deletes a connector.
    pub connectors: BTreeMap<String, Option<(Settings, TargetState)>>,
}

/// The result of a [`SharedRequest`].
#[derive(Clone, PartialEq, Debug)]
pub enum SharedResponse {
    /// The state after a read or a committed write.
    Current(Box<SharedState>),
    /// The write had no effect, because this state has another version.
    Conflict(Box<SharedState>),
    /// The records have the version in [`SharedRequest::ReadIfChanged`].
    Unchanged,
    /// The reason for a failure. It says whether a write may still be applied.
    Failed(String),
}

/// Ends the message about an internal topic whose records are gone.
pub(crate) const RESTORE_HINT: &str = "restore its contents, then restart the workers";

/// Returns whether the reason for a failure is that an internal topic was deleted or truncated, so waiting is useless.
pub fn is_topic_loss(why: &str) -> bool {
    why.ends_with(RESTORE_HINT)
}

/// A worker's view of its cluster.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SharedState {
    /// Increases with each write. It is 0 before the first.
    pub version: i64,
    /// The values by key, each as a JSON string.
    pub records: Vec<(String, Bytes)>,
    /// The first task of each connector, by the connector's name.
    pub tasks: BTreeMap<String, SharedTask>,
    /// The deleted connectors whose tasks may still be running.
    pub stopping: Vec<String>,
    /// This worker's id.
    pub worker: String,
    /// The ids of all workers.
    pub workers: Vec<String>,
    /// Set if the Kafka cluster was restored from a backup.
    pub restored: Option<RestoredCluster>,
    /// Whether this worker leads the group.
    pub is_leader: bool,
    /// Whether acknowledged writes may be missing.
    pub is_stale: bool,
}

/// The status of a task, and the committed offsets of its connector.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SharedTask {
    /// One of [`TaskStatus::STATES`](crate::TaskStatus::STATES).
    pub state: &'static str,
    /// The worker that it is assigned to.
    pub worker: Option<String>,
    /// Why it has failed or is waiting.
    pub trace: Option<String>,
    /// The progress that the connector last reported.
    pub progress: Option<String>,
    /// The source offsets.
    pub offsets: SourceOffsets,
}
