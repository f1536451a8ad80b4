//! The limits on consumer groups.

use super::kind::GroupType;

/// A limit that a consumer group reached.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Limit {
    NameBytes,
    Members,
    /// The members of a consumer group (KIP-848) or a share group.
    ModernMembers(GroupType),
    Patterns,
    MatchedBytes,
    ShareTopics,
    /// The share groups of one partition.
    SharePartitionGroups,
    PendingIds,
    Protocols,
    MetadataBytes,
    AssignmentBytes,
    Offsets,
    CommitBytes,
    OffsetMetadataBytes,
}
