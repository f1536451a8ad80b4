//! The inputs, effects and outcomes of a client: plain printable data.
//!
//! Promises that an [`Outcome`] happened, that a [`Failure::Definite`] did not and never will, and that everything else is
//! [`Failure::Unknown`]. Does not know how any of it is found out.

mod config;

use std::fmt;

use bytes::Bytes;
pub use config::{Assignor, Config, GroupConfig};

use tidelog_protocol::id::{DirectoryId, NodeId, Offset, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::{Duration, Instant, Timestamp};

/// The caller's number for an operation. The client gives it back in [`Effect::Completed`] and never looks inside.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CallId(pub u64);

/// What happened outside.
#[derive(Clone, Debug)]
pub enum Input {
    /// The moment asked for by [`Effect::WakeAt`] has come. Early, late and extra wakes are harmless.
    Wake,
    /// A connection asked for by [`Effect::Connect`] stands.
    Connected {
        /// The connection.
        conn: u64,
    },
    /// Bytes came, cut anywhere.
    Received {
        /// The connection.
        conn: u64,
        /// What came.
        bytes: Bytes,
    },
    /// A connection failed, was closed by the other side, or was never established.
    Disconnected {
        /// The connection.
        conn: u64,
    },
    /// The caller wants something. Exactly one [`Effect::Completed`] follows, at the latest a little after the delivery
    /// timeout, given wakes.
    Call {
        /// The caller's number for it, unused so far.
        call: CallId,
        /// What it wants.
        operation: Operation,
    },
    /// The caller wants several things at once, which costs less than one after the other.
    Calls(Vec<(CallId, Operation)>),
}

/// What the client wants done, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Connect; say [`Input::Connected`] or [`Input::Disconnected`].
    Connect {
        /// The name of the connection, ascending, never reused.
        conn: u64,
        /// Where to.
        host: String,
        /// Which port.
        port: u16,
    },
    /// Send these slices, one after the other, after everything sent before on this connection.
    Transmit {
        /// The connection.
        conn: u64,
        /// The slices.
        bytes: Vec<Bytes>,
    },
    /// Close the connection. Nothing more need be said about it, and what is said is ignored.
    Disconnect {
        /// The connection.
        conn: u64,
    },
    /// Say [`Input::Wake`] at this moment. Replaces the moment asked for before.
    WakeAt(Instant),
    /// An operation came to its end.
    Completed {
        /// Which one.
        call: CallId,
        /// How it ended.
        result: Result<Outcome, Failure>,
    },
}

/// Something a caller can ask for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Append a record. Gives [`Outcome::Produced`].
    Produce {
        /// To which topic.
        topic: String,
        /// To which partition; `None` lets the key decide as Kafka's Java client does.
        partition: Option<i32>,
        /// What.
        record: Record,
    },
    /// Replace the set of partitions the consumer reads, each from a place. Gives [`Outcome::Assigned`] when every place is
    /// known; an assignment that fails leaves nothing assigned.
    Assign {
        /// The partitions.
        partitions: Vec<Assignment>,
    },
    /// Go on reading an assigned partition from another place. Gives [`Outcome::Assigned`].
    Seek {
        /// The partition and the place.
        to: Assignment,
    },
    /// Take records from the assigned partitions: as soon as there are some, or none after `max_wait`. One at a time.
    /// Gives [`Outcome::Polled`]; an error of one partition fails the poll, moves no position, and is met again. Who commits by its own word
    /// may be given [`Outcome::Rebalances`].
    Poll {
        /// At most this many records.
        max_records: usize,
        /// How long to wait for the first.
        max_wait: Duration,
    },
    /// Read topics as a member of a group, which shares their partitions. Takes the place of what was assigned, and ends with
    /// [`Operation::Unsubscribe`]. Gives [`Outcome::Subscribed`] with the first share, and once it is known
    /// where to begin in it, unless a partition has no leader for that long. What is assigned is taken away only while a poll waits.
    Subscribe {
        /// The topics; those that are made later, too.
        topics: Vec<String>,
        /// The group.
        group: GroupConfig,
    },
    /// Commit, for the group, how far this consumer is done. Gives [`Outcome::Committed`].
    Commit {
        /// Up to where; none is what polls gave so far.
        at: Option<Vec<Done>>,
    },
    /// Leave the group. Commits nothing. Gives [`Outcome::Unsubscribed`].
    Unsubscribe {
        /// Whether a static member (KIP-345) will not come back, so that others need not wait for it.
        for_good: bool,
    },
    /// Find an offset. Gives [`Outcome::Offset`].
    ListOffsets {
        /// Of which topic.
        topic: String,
        /// Of which partition.
        partition: i32,
        /// Which offset.
        at: Position,
    },
    /// Create a topic. Gives [`Outcome::Created`].
    CreateTopic {
        /// Its name.
        name: String,
        /// How many partitions; -1 is the broker's default.
        partitions: i32,
        /// How many replicas of each; -1 is the broker's default.
        replication_factor: i16,
        /// Its configuration, where it differs from the default.
        configs: Vec<(String, String)>,
    },
    /// Delete a topic. Gives [`Outcome::Deleted`].
    DeleteTopic {
        /// Its name.
        name: String,
    },
    /// Delete a topic by its id, so that no other topic of its name is hit. Gives [`Outcome::Deleted`].
    DeleteTopicById {
        /// Its id.
        id: TopicId,
    },
    /// Change the configuration of a topic: each config gets a value, or its default if there is none. Gives [`Outcome::Altered`].
    AlterTopic {
        /// Its name.
        name: String,
        /// The configs.
        configs: Vec<(String, Option<String>)>,
    },
    /// Give a topic more partitions. Gives [`Outcome::Altered`].
    CreatePartitions {
        /// Its name.
        name: String,
        /// How many it is to have in all.
        partitions: i32,
    },
    /// Delete the oldest records of a partition. Gives [`Outcome::RecordsDeleted`].
    DeleteRecords {
        /// Of which topic.
        topic: String,
        /// Of which partition.
        partition: i32,
        /// The first offset that stays; none deletes all that there is.
        before: Option<Offset>,
    },
    /// Ask a broker for the size of its partitions. Gives [`Outcome::Sizes`].
    DescribeSizes {
        /// The broker.
        broker: i32,
    },
    /// Describe the brokers, and these topics or all of them. Gives [`Outcome::Cluster`]. A topic that is missing is
    /// described by its error, and may be created by the question if `allow_auto_topic_creation` is set.
    Describe {
        /// Which topics; `None` is all, an empty list is none.
        topics: Option<Vec<String>>,
    },
    /// Describe the members of the controller, and how far each has replicated its log. Gives [`Outcome::Quorum`].
    DescribeQuorum,
    /// Make a broker on this data directory what its number says, under new replica ids. Gives [`Outcome::Admitted`].
    Admit {
        /// The broker.
        node: NodeId,
        /// Its data directory.
        directory: DirectoryId,
    },
    /// Ask a broker for the feature level. Gives [`Outcome::Features`].
    DescribeFeatures,
    /// Raise the feature level of the cluster. Gives [`Outcome::Upgraded`].
    Upgrade {
        /// The new level.
        level: FeatureLevel,
    },
    /// List the groups that a broker coordinates. Gives [`Outcome::Groups`].
    ListGroups {
        /// The broker.
        broker: i32,
    },
    /// Describe a group and its members. Gives [`Outcome::Group`].
    DescribeGroup {
        /// The group.
        group: String,
    },
    /// Read where a group stands in all partitions. Gives [`Outcome::Positions`].
    GroupPositions {
        /// The group.
        group: String,
    },
    /// Set where a group stands; it must have no members. Gives [`Outcome::PositionsSet`].
    SetGroupPositions {
        /// The group.
        group: String,
        /// Topic, partition, and the next offset to read.
        positions: Vec<(String, i32, Offset)>,
    },
    /// Have a group stand nowhere in these partitions; no member may read their topics. Gives [`Outcome::PositionsSet`].
    ForgetGroupPositions {
        /// The group.
        group: String,
        /// Topics and partitions.
        places: Vec<(String, i32)>,
    },
    /// Forget a group and its positions; it must have no members. Gives [`Outcome::Deleted`].
    DeleteGroup {
        /// The group.
        group: String,
    },
    /// Read the configuration of a topic or a broker. Gives [`Outcome::Configs`].
    DescribeConfigs {
        /// Whose.
        resource: Resource,
    },
}

/// A partition and where to read it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first record to read.
    pub from: Position,
}

/// A place in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Position {
    /// This offset.
    Offset(Offset),
    /// The log start.
    Earliest,
    /// The high watermark.
    Latest,
    /// The record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record at or after this time; the high watermark if there is none.
    Timestamp(Timestamp),
}

/// Whose configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resource {
    /// A topic's.
    Topic(String),
    /// A broker's.
    Broker(NodeId),
}

/// A record to append.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// Decides the partition where none is named.
    pub key: Option<Bytes>,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
    /// In their order.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// `None` is the wall time of the call.
    pub timestamp: Option<Timestamp>,
}

/// A record that was read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consumed {
    /// Its topic.
    pub topic: String,
    /// The id of the topic it was fetched from; zero if the broker was asked by name.
    pub topic_id: TopicId,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp, by whichever clock the topic keeps.
    pub timestamp: Timestamp,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
    /// Its headers in their order.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// Up to where a caller is done with a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Done {
    /// The topic.
    pub topic: String,
    /// The id under which its records were given: what was done of a topic does not count for another of its name.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: i32,
    /// The next offset to read.
    pub next: Offset,
}

/// How far the consumer is in one assigned partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset that the next poll gives first; -1 while it is looked for.
    pub position: Offset,
    /// The high watermark of the last answer; `None` before the first.
    pub high_watermark: Option<Offset>,
}

/// A broker as its cluster describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broker {
    /// Its id.
    pub id: i32,
    /// Where clients reach it.
    pub host: String,
    /// At which port.
    pub port: i32,
}

/// A topic as its cluster describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id; zero where the broker told none.
    pub id: TopicId,
    /// [`ErrorCode::None`], or why the rest is empty.
    pub error: ErrorCode,
    /// Ascending by number.
    pub partitions: Vec<Partition>,
}

/// A partition as its cluster describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Partition {
    /// Its number.
    pub partition: i32,
    /// Its leader; `None` while there is none.
    pub leader: Option<i32>,
    /// The leader's epoch; -1 where the broker told none.
    pub leader_epoch: i32,
    /// The brokers that hold it.
    pub replicas: Vec<i32>,
    /// Those of them that keep up.
    pub in_sync: Vec<i32>,
}

/// One key of a configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigEntry {
    /// Its name.
    pub name: String,
    /// Its value; `None` where it is secret or unset.
    pub value: Option<String>,
    /// Whether it was never set, so that the default applies.
    pub is_default: bool,
}

/// What a broker holds of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionSize {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// How many bytes its records take.
    pub bytes: i64,
    /// Up to where it is compacted there; 0 if it is not, or the broker does not say.
    pub compacted_to: Offset,
    /// How many of its bytes stand before that.
    pub compacted_bytes: i64,
}

/// What an operation gave.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The record is in the log as `acks` asked.
    Produced {
        /// Where.
        partition: i32,
        /// Where there; `None` if the broker did not say (`acks` 0, or a duplicate it no longer remembers exactly).
        offset: Option<Offset>,
        /// The timestamp the record has in the log.
        timestamp: Timestamp,
    },
    /// The consumer reads these partitions from these offsets.
    Assigned {
        /// All that is assigned.
        progress: Vec<Progress>,
    },
    /// What was read.
    Polled {
        /// Ascending by offset within a partition.
        records: Vec<Consumed>,
        /// How far every assigned partition is, this poll included.
        progress: Vec<Progress>,
    },
    /// The next poll ends this generation of the group, and others may read on in its partitions: what was done is to be committed before.
    Rebalances,
    /// The consumer is a member of its group, and reads its share.
    Subscribed,
    /// The group stands here now.
    Committed {
        /// The positions that count; those in topics that are gone do not.
        positions: Vec<Progress>,
    },
    /// The consumer is in no group.
    Unsubscribed,
    /// What was found.
    Offset {
        /// `None` if there is no such record.
        offset: Option<Offset>,
        /// The record's timestamp, where one was asked for and found.
        timestamp: Option<Timestamp>,
        /// The epoch of the leader that said so; -1 where it did not tell.
        leader_epoch: i32,
    },
    /// The topic exists now.
    Created {
        /// Its id; zero where the broker told none.
        id: TopicId,
    },
    /// The topic is gone.
    Deleted,
    /// The topic is what it was asked to be.
    Altered,
    /// Records are deleted.
    RecordsDeleted {
        /// The first offset that is left.
        log_start: Offset,
    },
    /// The partitions of a broker.
    Sizes {
        /// In no order.
        partitions: Vec<PartitionSize>,
    },
    /// The cluster.
    Cluster {
        /// Its id, if it has one.
        cluster_id: Option<String>,
        /// The broker to send administrative requests to; `None` while it is unknown.
        controller: Option<i32>,
        /// Ascending by id.
        brokers: Vec<Broker>,
        /// Ascending by name.
        topics: Vec<Topic>,
    },
    /// The members of the controller.
    Quorum {
        /// The leader; `None` while there is none.
        leader: Option<i32>,
        /// In which epoch.
        epoch: i32,
        /// What is committed.
        committed: i64,
        /// Voters first, then those that only listen, or ask to be admitted.
        members: Vec<QuorumMember>,
    },
    /// The broker is admitted.
    Admitted,
    /// What a broker says of the feature level.
    Features {
        /// The one in force.
        level: FeatureLevel,
        /// The newest that the broker knows.
        newest: FeatureLevel,
    },
    /// The feature level is in force.
    Upgraded,
    /// The groups of a broker: each with its kind and state.
    Groups {
        /// Ascending by name.
        groups: Vec<(String, String, String)>,
    },
    /// A group.
    Group {
        /// Its state, as Kafka calls it.
        state: String,
        /// What kind of group it is.
        kind: String,
        /// How its partitions are shared, if that was agreed on.
        protocol: String,
        /// The broker that coordinates it.
        coordinator: i32,
        /// Its members.
        members: Vec<GroupMember>,
    },
    /// Where a group stands.
    Positions {
        /// Topic, partition, and the next offset to read.
        positions: Vec<(String, i32, Offset)>,
    },
    /// The group stands where it was asked to.
    PositionsSet,
    /// The configuration, in the broker's order.
    Configs {
        /// Its keys.
        entries: Vec<ConfigEntry>,
    },
}

/// A member of a consumer group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMember {
    /// Its id.
    pub id: String,
    /// Its name, if it is static.
    pub instance: Option<String>,
    /// The name of its client.
    pub client_id: String,
    /// Where it comes from.
    pub host: String,
    /// What it reads, if it is a consumer.
    pub partitions: Vec<(String, i32)>,
}

/// A member of the controller, or a broker that wants to be one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumMember {
    /// The broker.
    pub node: i32,
    /// Its data directory; zero where the broker that was asked does not tell.
    pub directory: DirectoryId,
    /// Whether it votes.
    pub voter: bool,
    /// How far its log reaches; `None` if that is not known.
    pub end: Option<i64>,
}

/// How an operation failed: the two kinds a history distinguishes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Failure {
    /// It has no effect and never will. A read always fails in this way.
    Definite {
        /// The broker's reason, or the nearest of Kafka's names for ours ([`ErrorCode::RequestTimedOut`] if time ran out).
        error: ErrorCode,
        /// A sentence for people.
        message: String,
    },
    /// It may have happened, may happen later, or never.
    Unknown {
        /// A sentence for people.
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
            Self::Unknown { why } => write!(f, "{why}; it may or may not have happened"),
        }
    }
}

impl std::error::Error for Failure {}

/// Why something that was asked for is not done yet: what a broker said of it last, or did not say, before it is tried again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trouble {
    /// The partition it is about, if it is about one.
    pub place: Option<(String, i32)>,
    /// The broker that was asked last, if its number is known.
    pub broker: Option<i32>,
    /// What it said ([`ErrorCode::NetworkException`] if it said nothing).
    pub error: ErrorCode,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.error.name())?;
        if let Some((topic, partition)) = &self.place {
            write!(f, " for {topic}/{partition}")?;
        }
        // Brokers that are known by their address alone have no number yet.
        self.broker.filter(|broker| *broker >= 0).map_or(Ok(()), |broker| write!(f, " by broker {broker}"))
    }
}
