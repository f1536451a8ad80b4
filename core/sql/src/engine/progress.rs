//! A host commits a step, and the progress from which the next engine continues.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::records::{ErrorRecord, OutputRecord, ResultRow};
use super::row_check::Presence;
use super::store::Change;
use super::truncates::Truncates;
use super::watermark::Times;

/// Everything that an engine has produced since the previous step.
#[derive(Clone, Debug, Default)]
pub struct Step {
    /// The output of a persistent query.
    pub records: Vec<OutputRecord>,
    /// The output of a push or pull query.
    pub rows: Vec<ResultRow>,
    /// The records for the error topic.
    pub errors: Vec<ErrorRecord>,
    /// The records for the changelog topic. If the query is stateful, the last one holds the number of the step.
    pub changelog: Vec<Change>,
    /// Where the next engine continues.
    pub progress: Progress,
}

/// The state of a query outside of its store. The default is that of a new query.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// The number of the last step. The first one is 1.
    pub step: u64,
    /// For each input, its partitions.
    pub inputs: Vec<Vec<PartitionProgress>>,
    /// The watermark of each join, and then that of the aggregation. It is `i64::MIN` until there is one.
    pub watermarks: Vec<i64>,
    /// The size of the keys and values in the store.
    pub state_bytes: u64,
    /// The number of rows that have been numbered.
    pub(super) sequence: i64,
    pub(super) has_loaded_tables: bool,
    /// The input, the partition and the offset of the last record, if some of its results are still missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unfinished: Option<(usize, usize, i64)>,
    /// For a stream, the times up to which the output is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Times>,
    /// Whether the query has left out an update of its table. Release 0.4.0 did not record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_merged: Option<bool>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) snapshots: Vec<Option<Phase>>,
    /// How far the output has come, if it has the results of a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_phase: Option<Phase>,
    /// For each input, unless none has had a change event or a truncate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) captured: Vec<CapturedProgress>,
    /// The joins that hold rows back until a snapshot has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) waiting_joins: Vec<usize>,
    /// The joins whose tables may lack former rows, each with the time up to which those were replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) compactions: Vec<(usize, i64)>,
}

impl Progress {
    /// Returns the positions before which all results are in the output.
    pub fn finished(&self) -> Vec<Vec<PartitionProgress>> {
        before(self.inputs.clone(), self.unfinished)
    }
}

/// Moves the position of a partition back to a record.
pub(super) fn before(
    mut positions: Vec<Vec<PartitionProgress>>,
    record: Option<(usize, usize, i64)>,
) -> Vec<Vec<PartitionProgress>> {
    if let Some((input, partition, offset)) = record
        && let Some(position) = positions.get_mut(input).and_then(|all| all.get_mut(partition))
    {
        position.offset = position.offset.min(offset);
    }
    positions
}

/// How far the snapshot in a topic has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// More rows may come.
    Reading,
    /// The topic has all its rows, but other tables may follow.
    TableRead,
    /// All tables have been read, as the last row or a streamed change has shown.
    Over,
}

/// How far a query has read a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionProgress {
    /// The offset of the next record.
    pub offset: i64,
    /// The largest ROWTIME so far, or `i64::MIN`.
    pub stream_time: i64,
    /// The times that the queries which write the partition have passed on, unless they equal `stream_time`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) times: Option<Times>,
}

/// A query's progress in the change events and truncates of one input.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct CapturedProgress {
    pub(super) truncates: Truncates,
    pub(super) columns: BTreeMap<String, Presence>,
}
