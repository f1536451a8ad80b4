//! The ids and start offsets of a query's topics at the time of its creation.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use tidelog_protocol::id::TopicId;
use tidelog_sql::plan::StoredError;

use crate::limits::Limits;

/// Ties a query to its topics. It is stored beside the query, and in the settings of its connector.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Binding {
    /// One for each input of the plan.
    pub inputs: Vec<BoundInput>,
    /// The id of the output topic.
    #[serde(with = "topic_id")]
    pub output: TopicId,
    /// Its number of partitions. The query does not use any that are added later, because keys would move.
    pub output_partitions: u32,
    /// The id of the changelog topic, or zero.
    #[serde(with = "topic_id")]
    pub changelog: TopicId,
    /// How often RESUME has restarted the query after a failure.
    pub restarts: u32,
    /// How often that failure was a gap in an input.
    pub accepted_gaps: u32,
    /// For a query on Flink, the id of the Kafka cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_id: String,
    /// For a query on Flink, the limits of the output when a statement has last changed or resumed the query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) output_limits: Option<Limits>,
    /// The topic that pull queries read in place of the output. Only a table of the native engine has one, and none
    /// that release 0.3.0 has created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results: Option<BoundResults>,
}

/// The topic with the rows that a query has written to its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BoundResults {
    /// The topic's id.
    #[serde(with = "topic_id")]
    pub id: TopicId,
    /// The number of partitions that it was created with.
    pub partitions: NonZeroU32,
}

/// The topic of an input, and where the query starts in it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BoundInput {
    /// The topic's id.
    #[serde(with = "topic_id")]
    pub id: TopicId,
    /// The first offset in each partition, or `None` for the earliest.
    pub offsets: Option<Vec<i64>>,
}

impl Binding {
    pub(crate) fn encode(&self) -> String {
        BASE64_STANDARD.encode(serde_json::json!(self).to_string())
    }

    pub(crate) fn decode(text: &str) -> Result<Self, StoredError> {
        let json = BASE64_STANDARD.decode(text).map_err(|error| StoredError::Damaged(error.to_string()))?;
        serde_json::from_slice(&json).map_err(|error| StoredError::Damaged(error.to_string()))
    }
}

/// Returns whether two ids are known to belong to different topics.
pub(crate) fn differ(a: TopicId, b: TopicId) -> bool {
    a != b && a != TopicId::ZERO && b != TopicId::ZERO
}

/// Stores an id in hexadecimal.
mod topic_id {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use tidelog_protocol::id::TopicId;

    pub(super) fn serialize<S: Serializer>(id: &TopicId, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TopicId, D::Error> {
        let number = u128::from_str_radix(&String::deserialize(deserializer)?, 16).map_err(D::Error::custom)?;
        Ok(TopicId(number.to_be_bytes()))
    }
}
