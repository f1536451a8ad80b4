//! The limits on consumer groups.

/// A limit that a consumer group reached.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Limit {
    NameBytes,
    Members,
    PendingIds,
    Protocols,
    MetadataBytes,
    AssignmentBytes,
    Offsets,
    CommitBytes,
    OffsetMetadataBytes,
}
