//! The configuration of a broker, given before its first step: lasting identity, sizes, and what is new at every start.

use crate::controller::command::Defaults;
use crate::controller::configs::{Overrides, TopicConfig};
use crate::id::{DirectoryId, NodeId};
use crate::level::FeatureLevel;
use crate::limits::{COPY_RETRY_TICKS, PRODUCER_EXPIRES_AFTER_MS, PRODUCERS_MAX};
use crate::mutants::Mutants;
use crate::partition::producers::Bounds;
use crate::time::Duration;

/// Lasting identity and settings of a broker.
#[derive(Clone, Debug)]
pub struct Config {
    /// This broker.
    pub node: NodeId,
    /// This broker's formatted disk.
    pub directory: DirectoryId,
    /// The brokers that form the cluster, as all of them are told: this one among them or not. None is a single node.
    pub voters: Vec<NodeId>,
    /// The host clients are told to connect to.
    pub host: String,
    /// The port clients are told to connect to.
    pub port: u16,
    /// The rack of the broker, if it has one.
    pub rack: Option<String>,
    /// The path of its data directory, as clients are told it.
    pub log_dir: String,
    /// Whether Metadata requests of producers create topics that are not there (Kafka: `auto.create.topics.enable`).
    pub auto_create: bool,
    /// Sizes and times.
    pub settings: Settings,
    /// The newest feature level that the broker knows: [`FeatureLevel::NEWEST`], but where an older version is simulated.
    pub newest_level: FeatureLevel,
    /// Planted bugs; none in a normal build.
    pub mutants: Mutants,
}

/// What is new at every start of a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Boot {
    /// How often this directory was started, this time included; from 1. Durably counted by the host before the first step.
    pub counter: u64,
    /// A seed no other incarnation of any broker has.
    pub seed: u64,
}

/// Sizes and times of a broker, in one place; [`Settings::node`] for servers, the simulator draws its own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The time between two ticks of a Raft group.
    pub tick: Duration,
    /// The fewest ticks without a leader before a replica campaigns.
    pub election_ticks_min: u32,
    /// One more than the most ticks without a leader before a replica campaigns.
    pub election_ticks_max: u32,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: u32,
    /// The size of a journal file in bytes, once much is written.
    pub journal_file_bytes: u64,
    /// The size of the first journal file of a life; each that is filled makes the next twice as large.
    pub journal_file_bytes_first: u64,
    /// What the files of the journal may take when little is written; what is above it is given back then.
    pub journal_rest_bytes: u64,
    /// How often the journal looks whether little is written: less than a first file holds.
    pub journal_look_every: Duration,
    /// The most bytes gathered into one block of the journal; one larger frame makes a block of its own.
    pub journal_block_bytes: u64,
    /// How many journal files are used before groups are asked to release the oldest.
    pub journal_files_target: u32,
    /// How many journal files there may be at most; beyond it produces are refused. Meant for what no checkpoint releases: a
    /// full disk, a member that is away.
    pub journal_files_max: u32,
    /// The alignment of journal blocks: the disk's sector size in bytes.
    pub sector_bytes: u32,
    /// The distance of two entries in the sparse index of a segment, in bytes.
    pub index_interval_bytes: u64,
    /// How much of a segment compaction reads at once, unless a batch is larger.
    pub compaction_bytes: u64,
    /// When compaction knows so many keys it takes no further segment: what is left is done in another pass. A key takes 24 bytes, and up to
    /// three times as many while the table grows.
    pub compaction_keys_max: u64,
    /// A segment is sealed before it grows beyond this, even if its topic allows more (`segment.bytes`).
    pub segment_bytes_max: u64,
    /// How many bytes a segment file is first allocated; then it doubles.
    pub segment_allocate_bytes_first: u64,
    /// By how many bytes a segment file is allocated at a time, at most.
    pub segment_allocate_bytes: u64,
    /// How many unwritten bytes of a segment start a write.
    pub segment_write_bytes: u64,
    /// How many bytes, over all segments, may be applied and not yet written before connections that produce are muted; they
    /// are heard again at half of it.
    pub unwritten_bytes_max: u64,
    /// With how many journal files in use connections that produce are muted while a checkpoint is under way, which will
    /// release some; they are heard again at one less.
    pub journal_files_busy: u32,
    /// How many bytes of recent batches all partitions together keep in memory.
    pub tail_bytes: u64,
    /// How many bytes answers to Fetch may take, over all connections, from when they are read until they have been sent.
    pub fetch_bytes: u64,
    /// How many bytes of entries all groups together keep in memory for followers; a follower that needs older ones copies
    /// files.
    pub window_bytes: u64,
    /// How many bytes of entries one message to a follower carries, or one entry if that has more.
    pub append_bytes: u64,
    /// How many bytes of a file a follower asks for at a time.
    pub copy_piece_bytes: u32,
    /// How many bytes of entries a group applies before it checkpoints.
    pub checkpoint_bytes: u64,
    /// How long a journal is idle before it is sealed.
    pub seal_after: Duration,
    /// How often a leader tells the other brokers that it leads, and a broker without a cluster that it waits.
    pub gossip_every: Duration,
    /// How long a request to the controller, or a read barrier, may take before it is given up.
    pub request_timeout: Duration,
    /// The most producers remembered per partition; the longest silent one makes room. Decides what is appended: the same on every
    /// broker of a cluster, for ever.
    pub producers_max: u32,
    /// How long a producer may be silent in a partition before it is forgotten there (Kafka: `producer.id.expiration.ms`). As above.
    pub producer_expires_after: Duration,
    /// What new topics get whose clients do not say.
    pub defaults: Defaults,
    /// What topics have that have it not set, by the names of topic configs (Kafka: `log.retention.ms` and the like). Each was
    /// [validated](crate::controller::configs::validate_all).
    pub topics: Overrides,
    /// How often a leader looks whether records are too old, or too many (Kafka: `log.retention.check.interval.ms`).
    pub retention_look_every: Duration,
    /// How consumer groups are coordinated.
    pub groups: GroupSettings,
}

/// How a broker coordinates consumer groups, with the defaults of Apache Kafka.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupSettings {
    /// How long a group without members waits for more than the first; none is 0 for a broker alone, and 500 ms in a cluster (Kafka:
    /// `group.initial.rebalance.delay.ms`).
    pub initial_delay: Option<Duration>,
    /// The shortest session of a member (Kafka: `group.min.session.timeout.ms`).
    pub session_min: Duration,
    /// The longest session of a member (Kafka: `group.max.session.timeout.ms`).
    pub session_max: Duration,
    /// The most members of a group, and the most consumers that were only given an id (Kafka: `group.max.size`).
    pub size_max: u32,
    /// How many partitions `__consumer_offsets` gets when it is made, for ever (Kafka: `offsets.topic.num.partitions`).
    pub offsets_partitions: i32,
    /// How many replicas each gets; 0 is three, or as many as there are members of the controller if they are fewer (Kafka:
    /// `offsets.topic.replication.factor`).
    pub offsets_replicas: u16,
    /// How long the positions of a group without members are remembered (Kafka: `offsets.retention.minutes`).
    pub offsets_retention: Duration,
    /// How often positions are looked through for such (Kafka: `offsets.retention.check.interval.ms`).
    pub offsets_look_every: Duration,
    /// The most bytes of metadata beside a position (Kafka: `offset.metadata.max.bytes`).
    pub metadata_bytes_max: u32,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            initial_delay: None,
            session_min: Duration::from_secs(6),
            session_max: Duration::from_secs(30 * 60),
            size_max: 2_000,
            offsets_partitions: 50,
            offsets_replicas: 0,
            offsets_retention: Duration::from_secs(7 * 24 * 60 * 60),
            offsets_look_every: Duration::from_secs(10 * 60),
            metadata_bytes_max: 4_096,
        }
    }
}

impl Settings {
    /// What partitions remember of producers.
    pub(crate) fn producers(&self) -> Bounds {
        Bounds { producers: self.producers_max as usize, silence_ms: self.producer_expires_after.0 / 1_000 }
    }

    /// How long it is remembered that a member asked for files in the place of damaged ones: it asks again sooner.
    pub(crate) fn damage_memory(&self) -> Duration {
        Duration(self.tick.0.saturating_mul(u64::from(COPY_RETRY_TICKS) * 3))
    }

    /// The time between two heartbeats of a leader.
    pub(crate) fn heartbeat_every(&self) -> Duration {
        Duration(self.tick.0.saturating_mul(self.heartbeat_ticks.into()))
    }

    /// The longest time without a leader before a replica campaigns.
    pub(crate) fn longest_election(&self) -> Duration {
        Duration(self.tick.0.saturating_mul(self.election_ticks_max.into()))
    }

    /// How long the segments of a topic of this configuration grow.
    pub(crate) fn segment_bytes(&self, topic: &TopicConfig) -> u64 {
        u64::try_from(topic.segment_bytes).unwrap_or(u64::MAX).min(self.segment_bytes_max)
    }

    /// What a server uses.
    pub fn node() -> Self {
        Self {
            tick: Duration::from_millis(50),
            election_ticks_min: 10,
            election_ticks_max: 20,
            heartbeat_ticks: 2,
            journal_file_bytes: 64 * 1024 * 1024,
            journal_file_bytes_first: 16 * 1024 * 1024,
            journal_rest_bytes: crate::limits::JOURNAL_REST_BYTES,
            journal_look_every: Duration::from_secs(10),
            journal_block_bytes: crate::limits::JOURNAL_BLOCK_BYTES_MAX,
            journal_files_target: 6,
            journal_files_max: 32,
            sector_bytes: 4096,
            index_interval_bytes: 64 * 1024,
            compaction_bytes: 1024 * 1024,
            compaction_keys_max: 5_000_000,
            segment_bytes_max: u64::MAX,
            segment_allocate_bytes_first: 16 * 1024,
            segment_allocate_bytes: 64 * 1024 * 1024,
            unwritten_bytes_max: 128 * 1024 * 1024,
            journal_files_busy: 12,
            segment_write_bytes: 256 * 1024,
            tail_bytes: 64 * 1024 * 1024,
            fetch_bytes: crate::limits::FETCH_BYTES_MAX,
            window_bytes: 64 * 1024 * 1024,
            append_bytes: 1024 * 1024,
            copy_piece_bytes: 1024 * 1024,
            checkpoint_bytes: 128 * 1024 * 1024,
            seal_after: Duration::from_secs(1),
            gossip_every: Duration::from_millis(500),
            request_timeout: Duration::from_secs(5),
            producers_max: PRODUCERS_MAX,
            producer_expires_after: Duration::from_millis(PRODUCER_EXPIRES_AFTER_MS),
            defaults: Defaults::default(),
            topics: Overrides::new(),
            retention_look_every: Duration::from_secs(5 * 60),
            groups: GroupSettings::default(),
        }
    }

    /// What a simulation uses unless it draws its own: everything small, so that every boundary is met often.
    pub fn simulation() -> Self {
        Self {
            tick: Duration::from_millis(20),
            election_ticks_min: 8,
            election_ticks_max: 16,
            heartbeat_ticks: 3,
            journal_file_bytes: 128 * 1024,
            journal_file_bytes_first: 32 * 1024,
            journal_rest_bytes: 256 * 1024,
            journal_look_every: Duration::from_millis(500),
            journal_block_bytes: crate::limits::JOURNAL_BLOCK_BYTES_MAX,
            journal_files_target: 3,
            journal_files_max: 64,
            sector_bytes: 512,
            index_interval_bytes: 1024,
            compaction_bytes: 4 * 1024,
            compaction_keys_max: 1_000,
            segment_bytes_max: u64::MAX,
            segment_allocate_bytes_first: 1024,
            segment_allocate_bytes: 16 * 1024,
            unwritten_bytes_max: 8 * 1024,
            journal_files_busy: 8,
            segment_write_bytes: 2 * 1024,
            tail_bytes: 64 * 1024,
            fetch_bytes: 256 * 1024,
            window_bytes: 32 * 1024,
            append_bytes: 1024 * 1024,
            copy_piece_bytes: 4 * 1024,
            checkpoint_bytes: 64 * 1024,
            seal_after: Duration::from_millis(300),
            gossip_every: Duration::from_millis(200),
            request_timeout: Duration::from_secs(2),
            producers_max: PRODUCERS_MAX,
            producer_expires_after: Duration::from_millis(PRODUCER_EXPIRES_AFTER_MS),
            defaults: Defaults::default(),
            topics: Overrides::new(),
            retention_look_every: Duration::from_secs(2),
            groups: GroupSettings {
                session_min: Duration::from_secs(1),
                offsets_partitions: 2,
                offsets_look_every: Duration::from_secs(2),
                ..GroupSettings::default()
            },
        }
    }
}
