//! The operations that move replicas and elect leaders, and their results.

use std::ops::Range;

use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;

/// An operation on the replicas or the leaders of partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum PartitionOperation {
    /// Changes the replicas of each topic and partition. Returns
    /// [`Outcome::PartitionResults`](super::Outcome::PartitionResults) once the moves have started.
    Reassign(Vec<(String, i32, Reassignment)>),
    /// Returns [`Outcome::Moves`](super::Outcome::Moves).
    ListMoves,
    /// Holds an election in these partitions, or in all that need one. Returns
    /// [`Outcome::PartitionResults`](super::Outcome::PartitionResults).
    Elect(Election, Option<Vec<(String, i32)>>),
    /// Returns the dynamic configs that apply to all brokers, as
    /// [`Outcome::ClusterConfigs`](super::Outcome::ClusterConfigs).
    DescribeClusterConfigs,
    /// Sets such configs, or removes those without a value. Returns [`Outcome::Altered`](super::Outcome::Altered).
    AlterClusterConfigs(Vec<(String, Option<String>)>),
    /// Asks this broker for all its configs, with their sources and defaults. Returns
    /// [`Outcome::BrokerConfigs`](super::Outcome::BrokerConfigs).
    DescribeBrokerConfigs(i32),
    /// Like [`Self::AlterClusterConfigs`], for the broker with this id, which must be running.
    AlterBrokerConfigs(i32, Vec<(String, Option<String>)>),
    /// Asks this broker for its replicas of tiered partitions. Returns [`Outcome::Tiers`](super::Outcome::Tiers), which
    /// is empty for Apache Kafka.
    DescribeTiers(i32),
    /// Like [`Self::DescribeBrokerConfigs`], for the resource with this type code and name.
    #[doc(hidden)]
    DescribeResource(i8, String),
    /// Like [`Self::AlterBrokerConfigs`], for the resource with this type code and name.
    #[doc(hidden)]
    AlterResource(i8, String, Vec<(String, Option<String>)>),
}

/// The tiers of one replica of a tiered partition.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct PartitionTiers {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// Whether the replica is the leader. The others may be behind.
    pub is_leader: bool,
    /// The first offset in either tier.
    pub log_start: Offset,
    /// The first offset on the broker's disk.
    pub local_start: Offset,
    /// The offset after the remote segments, unless there are none.
    pub tiered_end: Option<Offset>,
    /// The size of the local segments. Those that are uploaded also count in `remote_bytes`.
    pub local_bytes: u64,
    /// The size of the remote segments, which all replicas share.
    pub remote_bytes: u64,
    /// The number of remote segments.
    pub remote_segments: u64,
    /// The size of the sealed segments that are not uploaded.
    pub pending_bytes: u64,
}

/// A change to the replicas of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reassignment {
    /// Moves it to these brokers, of which the first is the preferred leader. The balancer then leaves it there.
    Brokers(Vec<i32>),
    /// Adds or removes replicas on brokers that the cluster chooses. Apache Kafka rejects this.
    ReplicationFactor(i16),
    /// Returns it to the brokers that it had before the running move.
    Cancel,
    /// Lets the balancer move it again. Apache Kafka rejects this.
    Unpin,
}

/// The kind of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Election {
    /// Makes the first replica the leader, if it is in sync.
    Preferred,
    /// Recovers a partition that has lost its majority, which can lose acknowledged records. Apache Kafka rejects both
    /// options.
    Unclean {
        /// Whether to report only what would happen.
        is_dry_run: bool,
        /// Whether a partition without a surviving replica restarts without its records.
        may_be_empty: bool,
    },
}

/// The result of a reassignment or an election in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct PartitionResult {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// [`ErrorCode::None`] on success. After [`ErrorCode::RequestTimedOut`], the change may still take effect.
    pub error: ErrorCode,
    /// The broker's message, or else the name of the error.
    pub message: String,
    /// The broker that an unclean election chose.
    pub new_leader: Option<i32>,
    /// The replicas from which it chose.
    pub candidates: Vec<Candidate>,
}

/// A replica of a partition that has no leader.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Candidate {
    /// The broker id.
    pub broker: i32,
    /// Whether the broker is running.
    pub is_running: bool,
    /// The highest possible end of its log, or `None` if the partition cannot be recovered from it.
    pub end: Option<Offset>,
    /// Whether some of its data is unreadable.
    pub is_damaged: bool,
    /// The offsets that a tiered replica may have in neither tier. After a recovery from it, consumers skip them.
    pub gap: Option<Range<Offset>>,
}

/// The running moves, and the state of the balancer.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Moves {
    /// The moves, sorted by topic and partition.
    pub running: Vec<PartitionMove>,
    /// The balancer's state, as a phrase. `None` if the broker has no balancer.
    pub balancer: Option<String>,
    /// Whether the balancer needs an operator's help.
    pub is_balancer_blocked: bool,
    /// The number of partitions that the balancer does not move, because an operator placed them.
    pub pinned_partitions: usize,
    /// The bytes per second that each broker copies for automatic moves, if the broker reports that.
    pub balancer_rate: Option<u64>,
    /// The throttles that replace the cluster's on one broker: its id, the name of the config, and the bytes per second.
    pub broker_rates: Vec<(i32, String, u64)>,
    /// How long a broker is fenced before its replicas are rebuilt, in milliseconds, or `None` if healing is off.
    pub heal_delay_ms: Option<u64>,
    /// The brokers whose disks healing has yet to relieve.
    pub past_disk_limit: Vec<i32>,
    /// The topics that get more replicas once there are enough brokers, in ascending order.
    pub growing_topics: Vec<String>,
}

/// A running move. Apache Kafka reports only its brokers.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct PartitionMove {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The brokers that the partition will have.
    pub target: Vec<i32>,
    /// Those of them that are new.
    pub adding: Vec<i32>,
    /// The brokers that it will leave.
    pub removing: Vec<i32>,
    /// The cause of the move, such as `operator` or `balancer`.
    pub cause: String,
    /// The move's phase or the reason why it waits, as a phrase.
    pub state: String,
    /// Whether it will not finish unless something changes.
    pub is_stalled: bool,
    /// The bytes that the new replicas have yet to copy, if known.
    pub remaining_bytes: Option<u64>,
}
