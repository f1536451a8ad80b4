//! What a client and a member of a consumer group are configured with.

use super::Position;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::Duration;

/// How a client behaves. [`Config::new`] gives the defaults of Kafka's own clients where they have one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// Brokers to ask first: host and port. Others are learned from them.
    pub bootstrap: Vec<(String, u16)>,
    /// The name the brokers log.
    pub client_id: String,
    /// How long an answer may take before its connection is given up (a fetch: on top of `fetch_max_wait`).
    pub request_timeout: Duration,
    /// How long to wait before the same thing is tried again. Grows with failed connects up to a named limit.
    pub retry_backoff: Duration,
    /// How old metadata may grow before it is asked for again.
    pub metadata_max_age: Duration,
    /// How long a record may wait for company in its batch.
    pub linger: Duration,
    /// How long after its call an operation is given up.
    pub delivery_timeout: Duration,
    /// A batch is full at this many bytes, uncompressed. A larger record travels alone.
    pub batch_bytes: usize,
    /// How many bytes of records may wait to be acknowledged; beyond it records are refused at once.
    pub buffer_bytes: usize,
    /// Whether batches carry a producer id and sequences, so that a retry is not a duplicate (KIP-98). Needs `acks` -1.
    pub idempotent: bool,
    /// -1: a quorum has it; 1: the leader has it; 0: no answer is asked for.
    pub acks: i16,
    /// How many times a batch may be sent again after its first attempt.
    pub retries: u32,
    /// How many produce requests a connection may carry unanswered; at most five count while idempotent.
    pub max_in_flight: usize,
    /// How long a broker may hold a fetch until `fetch_min_bytes` are there.
    pub fetch_max_wait: Duration,
    /// How much a broker gathers before it answers a fetch early.
    pub fetch_min_bytes: i32,
    /// How much one fetch may bring.
    pub fetch_max_bytes: i32,
    /// How much one partition may bring in one fetch.
    pub fetch_partition_max_bytes: i32,
    /// Whether asking for a missing topic may create it, where the broker is willing.
    pub allow_auto_topic_creation: bool,
    /// The seed of every random choice: which broker first, which partition for a record without key.
    pub seed: u64,
    /// Planted bugs; none in a normal build.
    pub mutants: Mutants,
}

impl Config {
    /// The usual client of these brokers: idempotent, `acks` -1, five in flight.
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
        }
    }
}

/// How a consumer takes part in a group. [`GroupConfig::new`] gives the defaults of Kafka's own clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupConfig {
    /// The group.
    pub group: String,
    /// The name of a static member (KIP-345): it may be away for a session without others taking over.
    pub instance: Option<String>,
    /// Without a heartbeat for so long it is taken for dead.
    pub session: Duration,
    /// How often it says that it lives.
    pub heartbeat: Duration,
    /// How long others wait for it to end what it does before they share its partitions; at least the time between two polls.
    pub rebalance: Duration,
    /// The ways to share partitions that it knows, the preferred one first.
    pub assignors: Vec<Assignor>,
    /// Where it reads partitions in which the group has no position.
    pub reset: Position,
    /// Whether it commits what it gave before others get its partitions.
    pub commits: bool,
}

impl GroupConfig {
    /// A consumer of this group that reads from the end where the group has never been.
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            instance: None,
            session: Duration::from_secs(45),
            heartbeat: Duration::from_secs(3),
            rebalance: Duration::from_secs(300),
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            reset: Position::Latest,
            commits: true,
        }
    }
}

/// How the leader of a group shares partitions, by the names of Kafka's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Assignor {
    /// Each member gets neighbours.
    Range,
    /// One after the other in turn.
    RoundRobin,
    /// Each keeps what it has as far as that is fair, and reads on meanwhile (KIP-429).
    CooperativeSticky,
}

impl Assignor {
    /// All there are.
    pub const ALL: [Self; 3] = [Self::Range, Self::RoundRobin, Self::CooperativeSticky];

    /// Its name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }
}
