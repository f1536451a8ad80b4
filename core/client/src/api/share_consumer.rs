//! The operations of a share consumer (KIP-932), and the records that it acquires.

#[cfg(doc)]
use super::Outcome;
use super::{Consumed, Operation};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::time::Duration;

/// An operation of a member of a share group. The members share the records of a partition. Each record is locked for
/// one member, until that acknowledges it or the lock expires.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ShareConsumerOperation {
    /// Joins a share group. Returns [`Outcome::Subscribed`] once the coordinator has admitted the member, which may be
    /// before it has partitions.
    Subscribe(ShareConfig),
    /// Acquires records. Returns [`Outcome::Acquired`] as soon as there are any, or without records after `max_wait`.
    /// Only one poll may be pending.
    ///
    /// The consumer stays in its group after a partition has failed a poll, but not after its coordinator has.
    Poll {
        /// The maximum number of records to return.
        max_records: usize,
        /// How long to wait for the first record.
        max_wait: Duration,
    },
    /// Acknowledges acquired records. Returns [`Outcome::Acknowledged`] once their leaders have responded.
    Acknowledge {
        /// At most one acknowledgement for each record.
        acknowledgements: Vec<Acknowledgement>,
        /// How long they may wait for the fetch of a later poll, which then carries them. That saves a request, but the
        /// result arrives only with the fetch's response.
        linger: Duration,
    },
    /// Sends the pending acknowledgements, releases all other records and leaves the group. Returns
    /// [`Outcome::Unsubscribed`].
    Unsubscribe,
}

impl From<ShareConsumerOperation> for Operation {
    fn from(operation: ShareConsumerOperation) -> Self {
        Self::ShareConsumer(Box::new(operation))
    }
}

/// The settings of a share consumer. The start offset and the isolation level are configs of the group.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareConfig {
    /// The group id.
    pub group: String,
    /// The topic names. The topics need not exist yet.
    pub topics: Vec<String>,
    /// Whether a leader may lock more records than a poll asks for, in order to complete a batch
    /// (`share.acquire.mode=batch_optimized`). Later polls return them. Brokers without ShareFetch version 2 always may.
    pub acquires_whole_batches: bool,
    /// Whether the member keeps the coordinator's heartbeat interval while it has no partitions, as Kafka's clients do.
    #[doc(hidden)]
    pub keeps_heartbeat_interval: bool,
}

impl ShareConfig {
    /// Creates the settings of a consumer that locks only as many records as it polls.
    pub fn new(group: impl Into<String>, topics: Vec<String>) -> Self {
        Self { group: group.into(), topics, acquires_whole_batches: false, keeps_heartbeat_interval: false }
    }
}

/// A record that is locked for this consumer.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct AcquiredRecord {
    /// The record.
    pub record: Consumed,
    /// How often the group has acquired the record, including this time.
    pub delivery_count: i16,
    /// How long the lock lasts from the acquisition, and from each renewal.
    pub lock_duration: Duration,
    /// The part of `lock_duration` that was left when the poll returned the record, counted from the record's arrival.
    pub lock_time_left: Duration,
}

impl AcquiredRecord {
    /// Returns an acknowledgement of this record.
    pub fn acknowledge(&self, kind: AcknowledgeType) -> Acknowledgement {
        let Consumed { topic, topic_id, partition, offset, .. } = &self.record;
        Acknowledgement { topic: topic.clone(), topic_id: *topic_id, partition: *partition, offset: *offset, kind }
    }
}

/// A consumer's decision on one record. [`AcquiredRecord::acknowledge`] creates it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Acknowledgement {
    /// The topic name.
    pub topic: String,
    /// The topic id.
    pub topic_id: TopicId,
    /// The partition index.
    pub partition: i32,
    /// The record's offset.
    pub offset: Offset,
    /// The action that the broker takes on the record.
    pub kind: AcknowledgeType,
}

/// The kind of an [`Acknowledgement`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// The record was processed, and is not delivered again.
    Accept,
    /// The record may be delivered again, unless it has reached the delivery limit.
    Release,
    /// The record cannot be processed, and is not delivered again.
    Reject,
    /// The record is still being processed, so its lock starts again (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Accept, Self::Release, Self::Reject, Self::Renew];

    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::Renew => "renew",
        }
    }

    /// Returns the number that stands for the kind in a request.
    pub const fn code(self) -> i8 {
        match self {
            Self::Accept => 1,
            Self::Release => 2,
            Self::Reject => 3,
            Self::Renew => 4,
        }
    }
}
