//! The metrics of tasks. Each task reports what has changed, and the worker keeps the totals.

use crate::TaskId;

/// The counters and the lag of a task. A record that is processed again after a restart counts again.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct TaskMetrics {
    /// The records that the brokers or the external system have accepted.
    pub records: u64,
    /// The bytes of the keys and values that the task has produced or consumed.
    pub bytes: u64,
    /// The number of records that the task knows of and has not delivered yet.
    pub lag: u64,
    /// The bad records, whether or not they were skipped.
    pub record_errors: u64,
    /// The bad records that were skipped.
    pub skipped: u64,
    /// The records that the dead letter queue has accepted.
    pub dead_letters: u64,
    /// The attempts that have failed.
    pub failures: u64,
    /// The restarts after a failure or on request.
    pub restarts: u64,
}

impl TaskMetrics {
    /// Adds the counters of `change`, and takes its lag.
    pub(crate) fn add(&mut self, change: Self) {
        let Self { records, bytes, lag, record_errors, skipped, dead_letters, failures, restarts } = change;
        self.records += records;
        self.bytes += bytes;
        self.lag = lag;
        self.record_errors += record_errors;
        self.skipped += skipped;
        self.dead_letters += dead_letters;
        self.failures += failures;
        self.restarts += restarts;
    }
}

/// The state and the metrics of a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskStatus {
    /// The task.
    pub id: TaskId,
    /// One of [`TaskStatus::STATES`].
    pub state: &'static str,
    /// The totals since the connector was created.
    pub metrics: TaskMetrics,
}

impl TaskStatus {
    /// The states of a task, as the REST API names them.
    pub const STATES: [&str; 5] = ["UNASSIGNED", "RUNNING", "PAUSED", "RESTARTING", "FAILED"];
}
