//! The source offset of a query on Flink, and the name of its job.

use serde::{Deserialize, Serialize};
use serde_json::json;
use tidelog_connect::SourceOffsets;
use tidelog_spi::{SourceOffset, SourcePartition};
use tidelog_sql::catalog::Query;
use tidelog_sql::plan::StoredError;
use twox_hash::XxHash64;

const STATE: &str = "state";

/// The only job that may run for a query.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The id, which is committed before the job is submitted. Flink accepts each id once.
    pub(crate) job: String,
    /// The savepoint or checkpoint that it starts from.
    pub(crate) restore: Option<String>,
    /// Its [`version`], once Flink has accepted it. From then on, it is never submitted again.
    pub(crate) accepted: Option<String>,
    /// Why the job before it has ended, until a user has reacted.
    pub(crate) failure: Option<Failure>,
    /// The checkpoints to try, from the last to the first, if [`Self::restore`] turns out to be incomplete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier: Vec<String>,
    /// Whether the job only removes expired transactions from the state.
    #[serde(default)]
    pub(crate) drops_transactions: bool,
    /// Whether the query has failed because neither the job nor a checkpoint of it was found.
    #[serde(default)]
    pub(crate) is_lost: bool,
}

/// The end of a job without a savepoint.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) message: String,
    /// The [`version`] of the query, which a replacement changes.
    pub(crate) version: String,
    /// [`Binding::restarts`](crate::Binding::restarts), which RESUME increases.
    pub(crate) restarts: u32,
}

impl Record {
    pub(crate) fn find(offsets: &SourceOffsets) -> Result<Option<Self>, StoredError> {
        let found = offsets.iter().find(|(partition, _)| *partition == Self::partition());
        let text = found.map(|(_, offset)| offset.get(STATE).and_then(|state| state.as_str()).unwrap_or_default());
        text.map(serde_json::from_str).transpose().map_err(|error| StoredError::Damaged(error.to_string()))
    }

    pub(crate) fn partition() -> SourcePartition {
        SourcePartition::from([("engine".to_owned(), json!("flink"))])
    }

    pub(crate) fn offset(&self) -> SourceOffset {
        SourceOffset::from([(STATE.to_owned(), json!(self).to_string().into())])
    }
}

/// Identifies the script and the parallelism of a query.
pub(crate) fn version(query: &Query) -> String {
    format!("{:016x}", XxHash64::oneshot(0, json!(query.plan.flink).to_string().as_bytes()))
}

/// The name of a job. A sweep finds a job by its query's consumer group and its Kafka cluster, because several clusters
/// may share Flink. A task learns from the name which [`version`] an earlier task has submitted.
pub(crate) struct JobName<'a> {
    pub(crate) group: &'a str,
    pub(crate) version: &'a str,
    pub(crate) cluster_id: &'a str,
}

impl<'a> JobName<'a> {
    pub(crate) fn parse(name: &'a str) -> Self {
        let (group, rest) = name.split_once(' ').unwrap_or_default();
        let (version, cluster_id) = rest.split_once(' ').unwrap_or((rest, ""));
        Self { group, version, cluster_id }
    }

    pub(crate) fn text(&self) -> String {
        format!("{} {} {}", self.group, self.version, self.cluster_id)
    }
}

/// Returns whether the job of a query has stopped if the query is paused, and otherwise whether Flink has accepted it.
pub(crate) fn has_settled(query: &Query, offsets: &SourceOffsets) -> bool {
    let wanted = (!query.is_paused).then(|| version(query));
    Record::find(offsets).ok().flatten().is_some_and(|record| record.accepted == wanted)
}
