//! The status of a persistent query. Totals come from its source offset, and the rest from the status of its task.

use serde::{Deserialize, Serialize};
use tidelog_connect::SourceOffsets;
use tidelog_connect::shared::SharedTask;
use tidelog_sql::catalog::Query;
use tidelog_sql::limits::UNMERGED_RESULTS;
use tidelog_sql::plan::JoinMethod;

use crate::committed::{Committed, Counters};
use crate::flink_record;

/// The lifecycle state of a persistent query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueryState {
    /// It waits for a worker, or moves to another.
    Starting,
    /// It restores its state, processes records, or waits for them.
    Running,
    /// A user has paused it, or its state has no more room.
    Paused,
    /// It has failed or is stalled, and continues by itself if it can.
    Restarting,
    /// It does nothing until RESUME or a replacement.
    Failed,
}

/// The status of a persistent query, as known to the servers.
#[derive(Clone, PartialEq, Debug)]
pub struct QueryStatus {
    /// The state.
    pub state: QueryState,
    /// The state of its task in Connect's words. It is `PAUSED` only once a pause has taken effect.
    pub task_state: &'static str,
    /// The worker that it is assigned to.
    pub worker: Option<String>,
    /// Why it has failed, is waiting, or has paused itself.
    pub problem: Option<String>,
    /// The offsets that it has yet to process, while it is running.
    pub lag: Option<u64>,
    /// The topic and the partition that hold back its watermark.
    pub slowest: Option<(String, u32)>,
    /// The time up to which its windows have closed.
    pub watermark: Option<i64>,
    /// The size of the keys and values of its state.
    pub state_bytes: u64,
    /// The committed totals.
    pub counters: Counters,
    /// The topic, the partition and the next offset, for each partition of each input.
    pub positions: Vec<(String, u32, i64)>,
    /// The progress that the task has reported.
    pub progress_text: Option<String>,
    /// The source offsets.
    pub offsets: SourceOffsets,
    /// Whether it has left out updates of its table, or may have done so in release 0.4.0.
    pub has_merged: bool,
}

/// The progress report of a running task.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) lag: Option<u64>,
    /// An input and its partition.
    pub(crate) slowest: Option<(usize, u32)>,
    pub(crate) is_paused: bool,
    #[serde(skip)]
    pub(crate) problem: Option<String>,
}

impl Report {
    /// The problem follows the JSON, because the runtime cuts a long text.
    pub(crate) fn encode(&self) -> String {
        format!("{}{}", serde_json::json!(self), self.problem.as_deref().unwrap_or_default())
    }

    fn decode(text: &str) -> Option<Self> {
        let (json, problem) = text.split_at(text.find('}')? + 1);
        Some(Self { problem: (!problem.is_empty()).then(|| problem.to_owned()), ..serde_json::from_str(json).ok()? })
    }
}

impl QueryStatus {
    pub(crate) fn new(query: &Query, task: &SharedTask) -> Self {
        let report = task.progress.as_deref().and_then(Report::decode).unwrap_or_default();
        // A query that has moved to Flink keeps its last offset from the native engine.
        let committed = if query.plan.flink.is_none() { Committed::find(&task.offsets).ok().flatten() } else { None };
        let Committed { progress, counters, .. } = committed.unwrap_or_default();
        let topic = |input: usize| Some(query.plan.inputs.get(input)?.source.topic.clone());
        let positions = progress.inputs.iter().enumerate().flat_map(|(input, partitions)| {
            (0..).zip(partitions).filter_map(move |(partition, at)| Some((topic(input)?, partition, at.offset)))
        });
        let watermarks = progress.watermarks.iter().enumerate();
        let has_windows = |at: usize| query.plan.joins.get(at).is_none_or(|it| it.method != JoinMethod::StreamTable);
        // The task of a query on Flink also runs while its job does not.
        let is_settled = query.plan.flink.as_ref().map(|_| flink_record::has_settled(query, &task.offsets));
        let has_stopped = query.is_paused && is_settled == Some(true);
        let state = match task.state {
            _ if query.is_paused => QueryState::Paused,
            "FAILED" => QueryState::Failed,
            "RESTARTING" if task.trace.is_some() => QueryState::Restarting,
            "RUNNING" if report.is_paused => QueryState::Paused,
            "RUNNING" if is_settled.is_some() && report.problem.is_some() => QueryState::Restarting,
            "RUNNING" if is_settled != Some(false) => QueryState::Running,
            _ => QueryState::Starting,
        };
        Self {
            state,
            task_state: if has_stopped { "PAUSED" } else { task.state },
            worker: task.worker.clone(),
            problem: report.problem.or_else(|| task.trace.clone()),
            lag: report.lag,
            slowest: report.slowest.and_then(|(input, partition)| Some((topic(input)?, partition))),
            watermark: watermarks
                .filter(|(at, time)| has_windows(*at) && **time != i64::MIN)
                .map(|it| *it.1)
                .next_back(),
            state_bytes: progress.state_bytes,
            has_merged: progress
                .has_merged
                .unwrap_or(query.plan.may_merge_updates() && counters.written > UNMERGED_RESULTS as u64),
            counters,
            positions: positions.collect(),
            progress_text: task.progress.clone(),
            offsets: task.offsets.clone(),
        }
    }
}
