//! Decides whether a source record that was not produced is at fault itself, as opposed to a broker or a topic.

use tidelog_spi::contract::Class;

use super::End;
use super::pipeline::RecordError;
use super::restarts::{class, is_size};
use crate::client::Failure;
use crate::kafka::ErrorCode;
use crate::time::Timestamp;

/// A timestamp that is this close to the worker's clock stands for the current time.
const CURRENT_MS: u64 = 5_000;

/// The reason that a record is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    Size,
    Timestamp,
    TopicName,
    /// Above all, a missing key on a compacted topic.
    Content,
}

/// Returns whether a record that arrives at `now` has a timestamp other than the current time.
pub(super) fn has_own_time(timestamp: Option<i64>, now: Timestamp) -> bool {
    timestamp.is_some_and(|timestamp| timestamp.abs_diff(now.0) > CURRENT_MS)
}

impl Fault {
    /// Classifies the failure of a record. `now` is a recent time of the worker's clock.
    ///
    /// # Errors
    ///
    /// Returns the end of the attempt if the record is not at fault.
    pub(super) fn of(failure: &Failure, has_own_time: bool, now: Timestamp) -> Result<Self, End> {
        let (error, message) = match failure {
            Failure::Definite { error, message } => (*error, message),
            Failure::Unknown { why } => return Err(End::Failed(Class::Retriable, why.clone())),
        };
        match error {
            error if is_size(error) => Ok(Self::Size),
            ErrorCode::InvalidRecord => Ok(Self::Content),
            ErrorCode::InvalidTopicException => Ok(Self::TopicName),
            // A broker that would not even accept the current time disagrees with the worker's clock.
            ErrorCode::InvalidTimestamp
                if has_own_time && accepted_times(message).is_none_or(|(from, to)| (from..=to).contains(&now.0)) =>
            {
                Ok(Self::Timestamp)
            }
            _ => Err(End::Failed(class(failure), message.clone())),
        }
    }

    pub(super) fn error(self, why: String) -> RecordError {
        let exception = match self {
            Self::Size => "org.apache.kafka.common.errors.RecordTooLargeException",
            Self::Timestamp => "org.apache.kafka.common.errors.InvalidTimestampException",
            Self::TopicName => "org.apache.kafka.common.errors.InvalidTopicException",
            Self::Content => "org.apache.kafka.common.InvalidRecordException",
        };
        RecordError { stage: "KAFKA_PRODUCE", exception, why, suggests_config: self == Self::Content }
    }

    /// Returns the remedy other than skipping the record, as the start of a sentence.
    pub(super) fn hint(self) -> &'static str {
        match self {
            Self::Size => {
                "raise the topic's max.message.bytes (for new topics, set producer.override.max.request.size), set \
                 producer.override.compression.type, or "
            }
            Self::Content => "give the records keys, write to a topic that accepts them, or ",
            Self::TopicName => "rename the topic with a transform, or ",
            Self::Timestamp => "",
        }
    }
}

/// Extracts the range from the message with which Kafka and tidelog reject a timestamp.
fn accepted_times(message: &str) -> Option<(i64, i64)> {
    let (range, _) = message.split_once("should be within [")?.1.split_once(']')?;
    let (from, to) = range.split_once(", ")?;
    Some((from.parse().ok()?, to.parse().ok()?))
}
