//! The client's inputs, effects and outcomes, as plain printable data.
//!
//! An [`Outcome`] means that the operation took effect. [`Failure::Definite`] means that it did not and never will.
//! Every other case is [`Failure::Unknown`].

mod config;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
pub use config::{Assignor, Config, GroupConfig};

use tidelog_protocol::id::{DirectoryId, NodeId, Offset, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::{Duration, Instant, Timestamp};

/// An id that the caller chooses for an operation. The client returns it in [`Effect::Completed`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CallId(pub u64);

/// An event that the host passes to the client.
#[derive(Clone, Debug)]
pub enum Input {
    /// The time requested by [`Effect::WakeAt`] has arrived. Early, late and extra wake-ups are harmless.
    Wake,
    /// A connection requested by [`Effect::Connect`] is established.
    Connected {
        /// The connection.
        conn: u64,
    },
    /// Bytes arrived on a connection. They need not align with frame boundaries.
    Received {
        /// The connection.
        conn: u64,
        /// The bytes received.
        bytes: Bytes,
    },
    /// A connection failed, was closed by the broker, or could not be established.
    Disconnected {
        /// The connection.
        conn: u64,
    },
    /// Starts an operation. Exactly one [`Effect::Completed`] follows, at the latest shortly after the delivery
    /// timeout, provided that the host delivers wake-ups.
    Call {
        /// An id that no pending call uses.
        call: CallId,
        /// The operation to perform.
        operation: Operation,
    },
    /// Starts several operations in one step, which is cheaper than one step for each.
    Calls(Vec<(CallId, Operation)>),
}

/// An action for the host. Effects must be performed in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Open a connection, and report the result with [`Input::Connected`] or [`Input::Disconnected`].
    Connect {
        /// The connection id. Ids increase and are never reused.
        conn: u64,
        /// The broker's host.
        host: String,
        /// The broker's port.
        port: u16,
    },
    /// Send bytes, after everything previously sent on this connection.
    Transmit {
        /// The connection.
        conn: u64,
        /// The buffers to send, in order.
        bytes: Vec<Bytes>,
    },
    /// Close a connection. The client ignores any further input for it.
    Disconnect {
        /// The connection.
        conn: u64,
    },
    /// Deliver [`Input::Wake`] at this time. Replaces any earlier `WakeAt`.
    WakeAt(Instant),
    /// An operation has finished.
    Completed {
        /// The id that the caller gave the operation.
        call: CallId,
        /// The result of the operation.
        result: Result<Outcome, Failure>,
    },
}

/// A producer, consumer or admin operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Appends a record. Returns [`Outcome::Produced`].
    Produce {
        /// The topic name.
        topic: String,
        /// The partition index. `None` partitions by key, as Kafka's Java client does.
        partition: Option<i32>,
        /// The record to append.
        record: Record,
    },
    /// Replaces the consumer's assignment. Returns [`Outcome::Assigned`] once every start offset is resolved. If it
    /// fails, no partition is assigned.
    Assign {
        /// The partitions and their start offsets.
        partitions: Vec<Assignment>,
    },
    /// Moves the consumer's position in an assigned partition. Returns [`Outcome::Assigned`].
    Seek {
        /// The partition and its new position.
        to: Assignment,
    },
    /// Reads records from the assigned partitions. Returns [`Outcome::Polled`] as soon as records are available, or
    /// with no records after `max_wait`. Only one poll may be pending.
    ///
    /// An error in one partition fails the poll and moves no position, so the next poll can fail in the same way. A
    /// group member that commits manually may get [`Outcome::Rebalances`].
    Poll {
        /// The maximum number of records to return.
        max_records: usize,
        /// How long to wait for the first record.
        max_wait: Duration,
    },
    /// Joins a consumer group and subscribes to topics until [`Operation::Unsubscribe`]. Replaces any manual
    /// assignment.
    ///
    /// Returns [`Outcome::Subscribed`] once the first assignment has arrived and its start offsets are resolved. It
    /// waits at most a second for those offsets, because a partition may have no leader. Partitions are revoked only
    /// during a poll.
    Subscribe {
        /// The topic names. The topics need not exist yet.
        topics: Vec<String>,
        /// The consumer group's settings.
        group: GroupConfig,
    },
    /// Commits offsets for the consumer group. Returns [`Outcome::Committed`].
    Commit {
        /// The offsets to commit. `None` commits everything that polls have returned.
        at: Option<Vec<OffsetToCommit>>,
    },
    /// Leaves the consumer group without committing. Returns [`Outcome::Unsubscribed`].
    Unsubscribe {
        /// Whether a static member (KIP-345) leaves permanently, so that the group rebalances without waiting for it.
        for_good: bool,
    },
    /// Looks up an offset. Returns [`Outcome::Offset`].
    ListOffsets {
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The offset to look up.
        at: OffsetSpec,
    },
    /// Creates a topic. Returns [`Outcome::Created`].
    CreateTopic {
        /// The topic name.
        name: String,
        /// The number of partitions, or -1 for the broker's default.
        partitions: i32,
        /// The number of replicas per partition, or -1 for the broker's default.
        replication_factor: i16,
        /// Topic configs that override the defaults.
        configs: Vec<(String, String)>,
    },
    /// Deletes a topic. Returns [`Outcome::Deleted`].
    DeleteTopic {
        /// The topic name.
        name: String,
    },
    /// Deletes a topic by id, which cannot affect a recreated topic of the same name. Returns [`Outcome::Deleted`].
    DeleteTopicById {
        /// The topic id.
        id: TopicId,
    },
    /// Changes topic configs. Returns [`Outcome::Altered`].
    AlterTopic {
        /// The topic name.
        name: String,
        /// The configs to change. A value of `None` restores the default.
        configs: Vec<(String, Option<String>)>,
    },
    /// Adds partitions to a topic. Returns [`Outcome::Altered`].
    CreatePartitions {
        /// The topic name.
        name: String,
        /// The new total number of partitions.
        partitions: i32,
    },
    /// Deletes the oldest records of a partition. Returns [`Outcome::RecordsDeleted`].
    DeleteRecords {
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The new log start offset. `None` deletes all records.
        before: Option<Offset>,
    },
    /// Reads the sizes of the partitions on a broker. Returns [`Outcome::Sizes`].
    DescribeSizes {
        /// The broker id.
        broker: i32,
    },
    /// Describes the brokers and topics. Returns [`Outcome::Cluster`].
    ///
    /// A missing topic is listed with an error code. If `allow_auto_topic_creation` is set, the request may create it.
    Describe {
        /// The topics to describe. `None` means all topics, and an empty list means none.
        topics: Option<Vec<String>>,
    },
    /// Describes the controller quorum and each member's replication progress. Returns [`Outcome::Quorum`].
    DescribeQuorum,
    /// Lists all registered brokers, fenced ones included. Returns [`Outcome::RegisteredBrokers`].
    DescribeRegisteredBrokers,
    /// Admits a broker with this data directory to the cluster, under new replica ids. It replaces any earlier
    /// directory of the same broker id. Returns [`Outcome::Admitted`].
    Admit {
        /// The broker id.
        node: NodeId,
        /// The id of the broker's data directory.
        directory: DirectoryId,
    },
    /// Reads the feature level from any broker. Returns [`Outcome::Features`].
    DescribeFeatures,
    /// Raises the cluster's feature level. Returns [`Outcome::Upgraded`].
    Upgrade {
        /// The new level.
        level: FeatureLevel,
    },
    /// Lists the consumer groups that a broker coordinates. Returns [`Outcome::Groups`].
    ListGroups {
        /// The broker id.
        broker: i32,
    },
    /// Describes a consumer group and its members. Returns [`Outcome::Group`].
    DescribeGroup {
        /// The group id.
        group: String,
    },
    /// Reads all committed offsets of a consumer group. Returns [`Outcome::Positions`].
    GroupPositions {
        /// The group id.
        group: String,
    },
    /// Sets the committed offsets of a consumer group, which must be empty. Returns [`Outcome::PositionsSet`].
    SetGroupPositions {
        /// The group id.
        group: String,
        /// Topic, partition, and the next offset to read.
        positions: Vec<(String, i32, Offset)>,
    },
    /// Deletes the group's committed offsets for these partitions. No member may be subscribed to their topics. Returns
    /// [`Outcome::PositionsSet`].
    ForgetGroupPositions {
        /// The group id.
        group: String,
        /// The partitions, as topic name and index.
        places: Vec<(String, i32)>,
    },
    /// Deletes an empty consumer group and its committed offsets. Returns [`Outcome::Deleted`].
    DeleteGroup {
        /// The group id.
        group: String,
    },
    /// Reads the configs of a topic or broker. Returns [`Outcome::Configs`].
    DescribeConfigs {
        /// The topic or broker.
        resource: Resource,
    },
    /// Like [`Operation::Describe`], but also reports offline replicas. Returns [`Outcome::Topics`].
    DescribeTopics {
        /// The topics to describe. `None` means all topics.
        topics: Option<Vec<String>>,
    },
    /// Reads the configs of a topic, and which of them it overrides. Returns [`Outcome::TopicConfigs`].
    DescribeTopicConfigs {
        /// The topic name.
        name: String,
    },
    /// Like [`Operation::Assign`], but returns [`Outcome::Assigned`] at once. Each partition is consumed as soon as its
    /// own start offset is resolved, so one without a leader does not delay the others.
    AssignEach {
        /// The partitions and their start offsets.
        partitions: Vec<Assignment>,
    },
}

/// A partition to consume, and where to start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The first record to read.
    pub from: OffsetSpec,
}

/// Selects an offset in a partition, like Kafka's `OffsetSpec`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetSpec {
    /// An explicit offset.
    Offset(Offset),
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record with a timestamp at or after this one. If there is none, a consumer starts at the high
    /// watermark.
    Timestamp(Timestamp),
}

/// A resource that has configs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resource {
    /// A topic, by name.
    Topic(String),
    /// A broker, by id.
    Broker(NodeId),
}

/// A record to append.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The key. It selects the partition unless the caller specifies one.
    pub key: Option<Bytes>,
    /// The value. `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// The timestamp. `None` uses the wall-clock time of the call.
    pub timestamp: Option<Timestamp>,
}

/// A record returned by a poll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consumed {
    /// The topic name.
    pub topic: String,
    /// The topic id, or zero if the fetch identified the topic by name.
    pub topic_id: TopicId,
    /// The partition index.
    pub partition: i32,
    /// The record's offset.
    pub offset: Offset,
    /// The create time or log append time, depending on the topic's `message.timestamp.type`.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<Bytes>,
    /// The value. `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl Consumed {
    /// The maximum number of headers that are decoded for one record.
    pub const HEADERS_MAX: usize = 500_000;
    /// The name of the header that replaces the headers of a record if there are more than [`Self::HEADERS_MAX`], or if
    /// they exceed 99 MiB. Its value is their number.
    pub const OMITTED_HEADERS: &str = "tidelog.omitted.headers";
}

/// An offset to commit for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetToCommit {
    /// The topic name.
    pub topic: String,
    /// The [`Consumed::topic_id`] of the processed records. The offset is not committed if the topic has since been
    /// recreated.
    pub topic_id: TopicId,
    /// The partition index.
    pub partition: i32,
    /// The next offset to read.
    pub next: Offset,
}

/// The consumer's position in one assigned partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The offset of the next record to return, or -1 while it is being looked up.
    pub position: Offset,
    /// The high watermark in the latest Fetch response, or `None` before the first.
    pub high_watermark: Option<Offset>,
}

/// A broker in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broker {
    /// The broker id.
    pub id: i32,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: i32,
}

/// A topic in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    /// The topic name.
    pub name: String,
    /// The topic id, or zero if the broker did not report one.
    pub id: TopicId,
    /// [`ErrorCode::None`], or the reason why the topic could not be described.
    pub error: ErrorCode,
    /// The partitions, sorted by index.
    pub partitions: Vec<Partition>,
}

/// A partition in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Partition {
    /// The partition index.
    pub partition: i32,
    /// The leader's broker id, or `None` if there is no leader.
    pub leader: Option<i32>,
    /// The leader epoch, or -1 if the broker did not report one.
    pub leader_epoch: i32,
    /// The brokers that have a replica.
    pub replicas: Vec<i32>,
    /// The brokers whose replicas are in sync.
    pub in_sync: Vec<i32>,
}

/// One config of a topic or broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigEntry {
    /// The config name.
    pub name: String,
    /// The value, or `None` if it is sensitive or unset.
    pub value: Option<String>,
    /// Whether it was never set, so that the default applies.
    pub is_default: bool,
}

/// The size of one partition on a broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionSize {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The size of the records, in bytes.
    pub bytes: i64,
    /// The offset up to which this replica is compacted. 0 if it is not compacted or the broker does not report it.
    pub compacted_to: Offset,
    /// The size of the records below `compacted_to`, in bytes.
    pub compacted_bytes: i64,
}

/// The result of a successful operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The record was acknowledged as `acks` requires.
    Produced {
        /// The partition that the record was appended to.
        partition: i32,
        /// The record's offset. `None` with `acks` 0, or for a duplicate whose offset the broker no longer has.
        offset: Option<Offset>,
        /// The record's timestamp in the log.
        timestamp: Timestamp,
    },
    /// The assignment or seek has taken effect.
    Assigned {
        /// The position in every assigned partition.
        progress: Vec<Progress>,
    },
    /// The result of a poll.
    Polled {
        /// The records, in offset order within each partition.
        records: Vec<Consumed>,
        /// The position in every assigned partition after this poll.
        progress: Vec<Progress>,
    },
    /// The group is rebalancing, and the next poll may revoke partitions. Commit the processed records first.
    Rebalances,
    /// The consumer has joined its group and received an assignment.
    Subscribed,
    /// The offsets were committed.
    Committed {
        /// The committed offsets, without those of deleted topics.
        positions: Vec<Progress>,
    },
    /// The consumer has left its group.
    Unsubscribed,
    /// The result of an offset lookup.
    Offset {
        /// The offset, or `None` if no record matches.
        offset: Option<Offset>,
        /// The record's timestamp, if the lookup was by timestamp and found a record.
        timestamp: Option<Timestamp>,
        /// The leader epoch in the response, or -1 if there was none.
        leader_epoch: i32,
    },
    /// The topic was created.
    Created {
        /// The topic id, or zero if the broker did not report one.
        id: TopicId,
    },
    /// The topic or consumer group was deleted.
    Deleted,
    /// The topic's configs or partition count were changed.
    Altered,
    /// The records were deleted.
    RecordsDeleted {
        /// The new log start offset.
        log_start: Offset,
    },
    /// The sizes of a broker's partitions.
    Sizes {
        /// The partitions, in no particular order.
        partitions: Vec<PartitionSize>,
    },
    /// The cluster metadata.
    Cluster {
        /// The cluster id, if the broker reported one.
        cluster_id: Option<String>,
        /// The controller's broker id, or `None` if it is unknown.
        controller: Option<i32>,
        /// The brokers, sorted by id.
        brokers: Vec<Broker>,
        /// The topics, sorted by name.
        topics: Vec<Topic>,
    },
    /// The registered brokers, sorted by id.
    RegisteredBrokers {
        /// Each broker, with the time since the responding broker last received a message from it, if it ever has. The
        /// responding broker is the controller leader if there is one.
        brokers: Vec<(Broker, Option<Duration>)>,
    },
    /// The state of the controller quorum.
    Quorum {
        /// The leader's broker id, or `None` if there is no leader.
        leader: Option<i32>,
        /// The leader epoch.
        epoch: i32,
        /// The high watermark of the controller's log.
        committed: i64,
        /// The voters, followed by the observers and the brokers waiting to be admitted.
        members: Vec<QuorumMember>,
    },
    /// The broker was admitted.
    Admitted,
    /// The feature levels that a broker reports.
    Features {
        /// The cluster's current level.
        level: FeatureLevel,
        /// The highest level that the broker supports.
        newest: FeatureLevel,
    },
    /// The feature level was raised.
    Upgraded,
    /// The consumer groups that a broker coordinates.
    Groups {
        /// The id, protocol type and state of each group, sorted by id.
        groups: Vec<(String, String, String)>,
    },
    /// The description of a consumer group.
    Group {
        /// The group state, such as `Stable` or `Empty`.
        state: String,
        /// The protocol type, such as `consumer`.
        kind: String,
        /// The selected assignor, or empty if there is none.
        protocol: String,
        /// The coordinator's broker id.
        coordinator: i32,
        /// The current members.
        members: Vec<GroupMember>,
    },
    /// The committed offsets of a consumer group.
    Positions {
        /// Topic, partition, and the next offset to read.
        positions: Vec<(String, i32, Offset)>,
    },
    /// The committed offsets were set or deleted.
    PositionsSet,
    /// The configs of a topic or broker.
    Configs {
        /// The configs, in the order that the broker returned them.
        entries: Vec<ConfigEntry>,
    },
    /// The configs of a topic.
    TopicConfigs {
        /// The configs, in the order that the broker returned them.
        entries: Vec<ConfigEntry>,
        /// The names of the configs that are set on the topic itself, not by a broker or cluster default.
        overrides: BTreeSet<String>,
    },
    /// The metadata of topics.
    Topics {
        /// The topics, sorted by name.
        topics: Vec<Topic>,
        /// The brokers whose replicas are offline, by topic name and partition. Other partitions are omitted.
        offline: BTreeMap<(String, i32), Vec<i32>>,
    },
}

/// A member of a consumer group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The host that the member connected from.
    pub host: String,
    /// The assigned partitions. Empty unless the protocol type is `consumer`.
    pub partitions: Vec<(String, i32)>,
}

/// A member of the controller quorum, or a broker waiting to be admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumMember {
    /// The broker id.
    pub node: i32,
    /// The id of the broker's data directory, or zero if it was not reported.
    pub directory: DirectoryId,
    /// Whether the member is a voter.
    pub voter: bool,
    /// The member's log end offset, if known.
    pub end: Option<i64>,
}

/// A failed operation. History checkers rely on the difference between the two variants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Failure {
    /// The operation had no effect and never will. Reads always fail with this variant.
    Definite {
        /// The broker's error code, or the closest match for a client-side error, such as
        /// [`ErrorCode::RequestTimedOut`].
        error: ErrorCode,
        /// A human-readable explanation.
        message: String,
    },
    /// The operation may have taken effect, or may still do so.
    Unknown {
        /// A human-readable explanation.
        why: String,
    },
}

impl Failure {
    pub(crate) fn definite(error: ErrorCode, message: impl Into<String>) -> Self {
        Self::Definite { error, message: message.into() }
    }

    pub(crate) fn unknown(why: impl Into<String>) -> Self {
        Self::Unknown { why: why.into() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Definite { error, message } => write!(f, "{message} ({})", error.name()),
            Self::Unknown { why } => write!(f, "{why}; the outcome is unknown"),
        }
    }
}

impl std::error::Error for Failure {}

/// The latest error of an operation that the client is still retrying.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RetriableError {
    /// The affected topic and partition, if any.
    pub place: Option<(String, i32)>,
    /// The broker that the last attempt went to, if known.
    pub broker: Option<i32>,
    /// The error code, or [`ErrorCode::NetworkException`] if no response arrived.
    pub error: ErrorCode,
}

impl fmt::Display for RetriableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.error.name())?;
        if let Some((topic, partition)) = &self.place {
            write!(f, " for {topic}-{partition}")?;
        }
        // Bootstrap addresses have negative placeholder ids.
        self.broker.filter(|broker| *broker >= 0).map_or(Ok(()), |broker| write!(f, " from broker {broker}"))
    }
}
