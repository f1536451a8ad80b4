//! Client and consumer group settings.

use super::OffsetSpec;
use crate::memory::MemoryPool;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::Duration;
use tidelog_protocol::work_limits::WorkLimits;

/// Client settings. [`Config::new`] uses the defaults of Kafka's clients where they exist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The host and port of each bootstrap server. The client discovers the other brokers from them.
    pub bootstrap: Vec<(String, u16)>,
    /// The `client.id` sent with every request.
    pub client_id: String,
    /// How long to wait for a response before closing the connection. A fetch may take `fetch_max_wait` longer. After
    /// the first 64 KiB of a response, this limits only its pauses.
    pub request_timeout: Duration,
    /// The delay before a retry. After connection failures it doubles, up to one second.
    pub retry_backoff: Duration,
    /// The age at which metadata is refreshed.
    pub metadata_max_age: Duration,
    /// How long a batch waits for more records before it is sent.
    pub linger: Duration,
    /// How long an operation may take, including retries.
    pub delivery_timeout: Duration,
    /// The maximum uncompressed size of a batch, in bytes. A larger record gets a batch of its own.
    pub batch_bytes: usize,
    /// The maximum size of all unacknowledged records, in bytes. Further records fail immediately.
    pub buffer_bytes: usize,
    /// Whether batches carry a producer id and sequence numbers, so that retries create no duplicates (KIP-98). Ignored
    /// unless `acks` is -1.
    pub idempotent: bool,
    /// The acknowledgement to wait for: -1 for a quorum, 1 for the leader, 0 for none.
    pub acks: i16,
    /// The maximum number of retries per batch.
    pub retries: u32,
    /// The maximum number of Produce requests in flight per connection. An idempotent producer uses at most five.
    pub max_in_flight: usize,
    /// How long a broker may wait for `fetch_min_bytes` to accumulate.
    pub fetch_max_wait: Duration,
    /// The number of bytes at which a broker responds to a fetch without further waiting.
    pub fetch_min_bytes: i32,
    /// The maximum size of a Fetch response, in bytes.
    pub fetch_max_bytes: i32,
    /// The maximum number of bytes per partition in a Fetch response.
    pub fetch_partition_max_bytes: i32,
    /// Whether Metadata requests may create missing topics, if the broker allows it.
    pub allow_auto_topic_creation: bool,
    /// The seed for all random choices, such as the first broker to contact and the partition for records without a
    /// key.
    pub seed: u64,
    /// Planted bugs; none in a normal build.
    pub mutants: Mutants,
    /// The limits on work, which only the simulator lowers.
    #[doc(hidden)]
    pub limits: WorkLimits,
    /// The memory that the client shares with the others in its process.
    #[doc(hidden)]
    pub memory: MemoryPool,
}

impl Config {
    /// Returns the defaults for these bootstrap servers: idempotence on, `acks` -1 and five requests in flight.
    pub fn new(bootstrap: Vec<(String, u16)>) -> Self {
        Self {
            bootstrap,
            client_id: "tidelog".to_owned(),
            request_timeout: Duration::from_secs(30),
            retry_backoff: Duration::from_millis(100),
            metadata_max_age: Duration::from_secs(300),
            linger: Duration::ZERO,
            delivery_timeout: Duration::from_secs(120),
            batch_bytes: 16 * 1024,
            buffer_bytes: 32 * 1024 * 1024,
            idempotent: true,
            acks: -1,
            retries: u32::MAX,
            max_in_flight: 5,
            fetch_max_wait: Duration::from_millis(500),
            fetch_min_bytes: 1,
            fetch_max_bytes: 50 * 1024 * 1024,
            fetch_partition_max_bytes: 1024 * 1024,
            allow_auto_topic_creation: false,
            seed: 0,
            mutants: Mutants::default(),
            limits: WorkLimits::default(),
            memory: MemoryPool::default(),
        }
    }
}

/// Consumer group settings. [`GroupConfig::new`] uses the defaults of Kafka's clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupConfig {
    /// The group id.
    pub group: String,
    /// The `group.instance.id` of a static member (KIP-345), which keeps its partitions while it is absent for less
    /// than the session timeout.
    pub instance: Option<String>,
    /// The session timeout: the coordinator removes a member that sends no heartbeat for this long.
    pub session: Duration,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The rebalance timeout: how long the group waits for this member to rejoin. It must cover the time between two
    /// polls.
    pub rebalance: Duration,
    /// The supported assignors, in order of preference.
    pub assignors: Vec<Assignor>,
    /// Where to start in a partition that has no committed offset (`auto.offset.reset`).
    pub reset: OffsetSpec,
    /// Whether to commit the offsets of polled records automatically before a rebalance.
    pub commits: bool,
}

impl GroupConfig {
    /// Returns the defaults for this group id. Partitions without a committed offset are read from the end.
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            instance: None,
            session: Duration::from_secs(45),
            heartbeat: Duration::from_secs(3),
            rebalance: Duration::from_secs(300),
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            reset: OffsetSpec::Latest,
            commits: true,
        }
    }
}

/// A partition assignment strategy. Each variant matches the Kafka assignor of the same name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Assignor {
    /// Assigns each member a contiguous range of each topic's partitions.
    Range,
    /// Assigns partitions to the members in turn.
    RoundRobin,
    /// Moves as few partitions as balance allows. Members keep consuming the others during a rebalance (KIP-429).
    CooperativeSticky,
}

impl Assignor {
    /// All assignors.
    pub const ALL: [Self; 3] = [Self::Range, Self::RoundRobin, Self::CooperativeSticky];

    /// Returns the protocol name used in JoinGroup.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }
}
