//! The admin operations that cover every type of group, and their results.

use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;

use super::GroupMember;
#[cfg(doc)]
use super::{Operation, Outcome};

/// An operation on groups of any type, on the offsets of a share group, or on group configs.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum GroupOperation {
    /// Lists the groups that this broker coordinates. Returns [`Outcome::GroupListings`].
    List(i32),
    /// Describes a group, whatever its type. Returns [`Outcome::GroupDescription`], or fails with GROUP_ID_NOT_FOUND.
    Describe(String),
    /// Reads a share group's start offset and lag in each partition. Returns [`Outcome::ShareOffsets`].
    ListShareOffsets(String),
    /// Sets the start offsets of a share group that has no members, by topic and partition, and forgets their delivery
    /// counts. Creates the group if it does not exist. Returns [`Outcome::PositionsSet`].
    AlterShareOffsets(String, Vec<(String, i32, Offset)>),
    /// Deletes the start offsets of these topics from a share group that has no members. Returns
    /// [`Outcome::PositionsSet`].
    DeleteShareOffsets(String, Vec<String>),
    /// Reads the configs of a group, which need not exist. Returns [`Outcome::TopicConfigs`].
    DescribeConfigs(String),
    /// Sets configs of a group, or removes those without a value. Returns [`Outcome::Altered`].
    /// [`Operation::ValidateOnly`] accepts it.
    AlterConfigs(String, Vec<(String, Option<String>)>),
}

/// The protocol by which a group's members get their partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum GroupType {
    /// JoinGroup and SyncGroup. A group that has only committed offsets is classic too.
    Classic,
    /// The consumer protocol of KIP-848.
    Consumer,
    /// A share group (KIP-932).
    Share,
    /// A type that this client cannot describe, such as Apache Kafka's streams groups.
    Other,
}

impl GroupType {
    /// The name of the type, in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Other => "other",
        }
    }
}

/// One group in a listing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub struct GroupListing {
    /// The group id.
    pub id: String,
    /// The group's type.
    pub group_type: GroupType,
    /// The protocol type, such as `consumer`, `connect` or `share`. Empty if the group has never had members.
    pub protocol_type: String,
    /// Kafka's name of the state, such as `Stable`.
    pub state: String,
}

/// The state and the members of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The group's type.
    pub group_type: GroupType,
    /// The protocol type, such as `consumer`, `connect` or `share`. Empty if the group has never had members.
    pub protocol_type: String,
    /// Kafka's name of the state, such as `Stable`.
    pub state: String,
    /// The name of the assignor. Empty if none is chosen yet.
    pub assignor: String,
    /// The group epoch. A classic group has none.
    pub epoch: Option<i32>,
    /// The broker id of the coordinator.
    pub coordinator: i32,
    /// The members, with their current assignments. The members of a share group can have the same partitions.
    pub members: Vec<GroupMember>,
    /// What each member of a classic group has sent when it joined. During a rebalance, each item is empty.
    pub member_metadata: Vec<bytes::Bytes>,
}

/// The progress of a share group in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareOffset {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The first offset that is neither acknowledged nor archived, if it is known.
    pub start: Option<Offset>,
    /// The number of offsets that are neither acknowledged nor archived, if it is known.
    pub lag: Option<u64>,
    /// Why the offset is unknown, or [`ErrorCode::None`].
    pub error: ErrorCode,
}
