//! The types of groups.

use crate::level::FeatureLevel;

/// The protocol by which the members of a group share its partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum GroupType {
    /// JoinGroup and SyncGroup, with an assignment that one member computes.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
    /// ShareGroupHeartbeat (KIP-932).
    Share,
}

impl GroupType {
    /// Kafka's name for the type.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
        }
    }

    /// The first feature level at which groups of this type are stored.
    pub(crate) fn level(self) -> FeatureLevel {
        match self {
            Self::Classic => FeatureLevel::GROUPS,
            Self::Consumer => FeatureLevel::CONSUMER_GROUPS,
            Self::Share => FeatureLevel::SHARE_GROUPS,
        }
    }
}
