//! The choice of a consumer's group protocol, and the settings of a member that uses KIP-848.

use super::{GroupConfig, Operation};

/// The protocol by which a consumer takes part in its group (`group.protocol`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum GroupProtocol {
    /// JoinGroup and SyncGroup. One member computes the assignment, and all take part in each rebalance.
    #[default]
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848). The coordinator computes the assignment, and moves single partitions.
    Consumer,
}

impl GroupProtocol {
    /// All protocols.
    pub const ALL: [Self; 2] = [Self::Classic, Self::Consumer];

    /// Returns the value of `group.protocol`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }

    /// Returns the operation that subscribes to `topics` with this protocol.
    pub fn subscribe(self, topics: Vec<String>, group: GroupConfig) -> Operation {
        match self {
            Self::Classic => Operation::Subscribe { topics, group },
            Self::Consumer => ConsumerGroupConfig::new(topics, group).into(),
        }
    }
}

/// The subscription of a member that uses [`GroupProtocol::Consumer`]. Start from [`ConsumerGroupConfig::new`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ConsumerGroupConfig {
    /// The topic names. The topics need not exist yet.
    pub topics: Vec<String>,
    /// A regular expression in RE2's syntax. The member also subscribes to the topics whose whole name it matches.
    pub pattern: Option<String>,
    /// The coordinator's assignor (`group.remote.assignor`), such as `uniform` or `range`. `None` leaves it the choice.
    pub assignor: Option<String>,
    /// The other settings. `session`, `heartbeat` and `assignors` are not used, because the coordinator decides them.
    pub group: GroupConfig,
    /// Whether the member keeps the coordinator's heartbeat interval while it has no partitions, as Kafka's clients do.
    #[doc(hidden)]
    pub keeps_heartbeat_interval: bool,
}

impl ConsumerGroupConfig {
    /// Creates a subscription to `topics`.
    pub fn new(topics: Vec<String>, group: GroupConfig) -> Self {
        Self { topics, pattern: None, assignor: None, group, keeps_heartbeat_interval: false }
    }
}

impl From<ConsumerGroupConfig> for Operation {
    fn from(config: ConsumerGroupConfig) -> Self {
        Self::JoinConsumerGroup { config: Box::new(config) }
    }
}
