//! Broker configuration, fixed before the first step: the broker's identity, its settings, and the values that change
//! on every start.

use std::collections::BTreeMap;

use crate::controller::command::Defaults;
use crate::controller::configs::dynamic::FETCH_WAIT;
use crate::controller::configs::{Overrides, TopicConfig};
use crate::controller::describe::StartupSetting;
use crate::controller::group_configs::GroupProtocolSettings;
use crate::controller::image::Image;
use crate::controller::placement_policy::Placer;
use crate::coordinator::groups::assignors::AddedAssignors;
use crate::id::{DirectoryId, NodeId};
use crate::level::FeatureLevel;
use crate::limits::{COPY_RETRY_TICKS, PRODUCER_EXPIRES_AFTER_MS, PRODUCERS_MAX};
use crate::membership::MembershipSettings;
use crate::mutants::Mutants;
use crate::object_store::StoreSettings;
use crate::partition::producers::Bounds;
use crate::security::{Endpoint, SecuritySettings};
use crate::slices::SLICE_UNITS;
use crate::time::Duration;
use crate::work_limits::WorkLimits;

/// The identity and settings of a broker, which persist across restarts.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Config {
    /// This broker's id.
    pub node: NodeId,
    /// The id of this broker's data directory, assigned when it was formatted.
    pub directory: DirectoryId,
    /// The initial voters of the cluster. Every broker must be configured with the same list, which need not include
    /// this broker. Empty for a single-node cluster.
    pub voters: Vec<NodeId>,
    /// The host name advertised to clients.
    pub host: String,
    /// The port advertised to clients.
    pub port: u16,
    /// The rack of the broker, if it has one.
    pub rack: Option<String>,
    /// The path of the data directory, as reported to clients.
    pub log_dir: String,
    /// Whether a producer's Metadata request creates missing topics (Kafka: `auto.create.topics.enable`).
    pub auto_create: bool,
    /// Everything that does not identify the broker.
    pub settings: Settings,
    /// The newest feature level that this broker supports. It is [`FeatureLevel::NEWEST`], except in tests that need
    /// the previous release or the stored data of an older one.
    pub newest_level: FeatureLevel,
    /// Planted bugs; none in a normal build.
    #[serde(skip)]
    pub mutants: Mutants,
}

impl Config {
    /// Returns the highest feature level to which this broker lets its cluster be raised.
    pub(crate) fn offered_level(&self) -> FeatureLevel {
        match self.settings.security.lacks_peer_tls_choice {
            true => self.newest_level.min(FeatureLevel::LAST_WITHOUT_PEER_TLS_CHOICE),
            false => self.newest_level,
        }
    }

    /// Returns whether the assertions for tests are on. A planted bug turns them off, so that it tests the oracles.
    pub(crate) fn runs_checks(&self) -> bool {
        self.settings.internal_checks && self.mutants == Mutants::NONE
    }
}

/// Settings of the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct TransactionSettings {
    /// The longest transaction timeout that a producer may request (Kafka: `transaction.max.timeout.ms`).
    pub timeout_max: Duration,
    /// How long an unused transactional id is kept (Kafka: `transactional.id.expiration.ms`).
    pub id_expiration: Duration,
    /// The partition count of `__transaction_state`, fixed when the topic is created (Kafka:
    /// `transaction.state.log.num.partitions`).
    pub log_partitions: i32,
    /// The replication factor of `__transaction_state`. Zero means three, or the number of controller members if that is
    /// smaller (Kafka: `transaction.state.log.replication.factor`).
    pub log_replicas: u16,
    /// The `segment.bytes` with which `__transaction_state` is created (Kafka: `transaction.state.log.segment.bytes`).
    pub log_segment_bytes: i32,
    /// The highest epoch that a producer gets before it moves to a new producer id. Tests lower it.
    pub epoch_max: i16,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self {
            timeout_max: Duration::from_secs(15 * 60),
            id_expiration: Duration::from_secs(7 * 24 * 60 * 60),
            log_partitions: 50,
            log_replicas: 0,
            log_segment_bytes: 100 * 1024 * 1024,
            epoch_max: i16::MAX - 1,
        }
    }
}

/// The values that change on every start of a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Boot {
    /// The number of starts on this data directory, including this one, so at least 1. The host makes it durable before
    /// the first step.
    pub counter: u64,
    /// A random seed that is unique to this incarnation across all brokers.
    pub seed: u64,
}

/// A broker's settings. Servers start from [`Settings::node`], and the simulator draws its own values.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Settings {
    /// The interval between Raft ticks.
    pub tick: Duration,
    /// The minimum election timeout, in ticks.
    pub election_ticks_min: u32,
    /// The exclusive upper bound of the election timeout, in ticks.
    pub election_ticks_max: u32,
    /// The interval between a leader's heartbeats, in ticks.
    pub heartbeat_ticks: u32,
    /// The maximum size of a journal file in bytes, reached under sustained writes.
    pub journal_file_bytes: u64,
    /// The size of the first journal file after a start. Each file that fills up doubles the size of the next.
    pub journal_file_bytes_first: u64,
    /// The disk space that the journal keeps when write traffic is low. Space above this is released.
    pub journal_rest_bytes: u64,
    /// The interval at which the journal measures write traffic. Traffic is low if less than `journal_file_bytes_first`
    /// was written in one interval.
    pub journal_look_every: Duration,
    /// The maximum size of a journal block in bytes. A larger frame gets a block of its own.
    pub journal_block_bytes: u64,
    /// The number of journal files in use at which replicas start releasing the oldest.
    pub journal_files_target: u32,
    /// The maximum number of journal files, beyond which produce requests are rejected. It is reached only when
    /// checkpoints cannot release files, for example because the disk is full or a member is down.
    pub journal_files_max: u32,
    /// The alignment of journal blocks: the disk's sector size in bytes.
    pub sector_bytes: u32,
    /// The number of segment bytes between entries of its sparse index.
    pub index_interval_bytes: u64,
    /// The number of bytes that compaction reads at a time. A larger batch is read whole.
    pub compaction_bytes: u64,
    /// The number of keys at which a compaction pass stops adding segments and leaves the rest for another pass. A key
    /// takes 24 bytes, and up to three times that while the table grows.
    pub compaction_keys_max: u64,
    /// The maximum segment size in bytes, which caps each topic's `segment.bytes`.
    pub segment_bytes_max: u64,
    /// The initial allocation of a segment file in bytes. The allocation doubles as the segment grows.
    pub segment_allocate_bytes_first: u64,
    /// The maximum number of bytes by which a segment file is extended at a time.
    pub segment_allocate_bytes: u64,
    /// The number of unwritten bytes in a segment that triggers a write.
    pub segment_write_bytes: u64,
    /// The number of applied but unwritten bytes, over all segments, above which producing connections are muted. They
    /// are unmuted at half this value.
    pub unwritten_bytes_max: u64,
    /// The number of journal files in use at which producing connections are muted, provided that a checkpoint is in
    /// flight to release some. They are unmuted below one file fewer.
    pub journal_files_busy: u32,
    /// The memory budget in bytes for caching recent batches, shared by all partitions.
    pub tail_bytes: u64,
    /// The memory budget in bytes for Fetch responses, shared by all connections. A response counts from when it is
    /// read until it has been sent.
    pub fetch_bytes: u64,
    /// Each fetch gets its first batch even beyond `fetch_bytes`. Once they exceed it by this many bytes, further fetches
    /// wait in the [queue](crate::input_queue).
    pub first_batches_bytes: u64,
    /// The most partitions in all cached fetch sessions, and again in all fetches that wait without a session.
    pub fetch_partitions_max: usize,
    /// The memory budget in bytes for the other large responses, such as a list of all topics. A response counts from
    /// when its request starts until it has been sent. Further such requests wait in the [queue](crate::input_queue).
    pub listing_bytes: u64,
    /// The memory budget in bytes for replicated state: replicas, the metadata image, producers, groups and
    /// transactional ids. Close to it, new ones are refused.
    pub state_bytes: u64,
    /// The memory budget in bytes for Raft entries kept for followers, shared by all Raft groups. A follower that needs
    /// older entries receives a snapshot. Producers are muted while an in-sync broker lags by more than half of this.
    pub window_bytes: u64,
    /// The maximum size in bytes of the entries in one AppendEntries message. A larger entry is sent alone.
    pub append_bytes: u64,
    /// The number of bytes that a follower requests at a time during a snapshot transfer.
    pub copy_piece_bytes: u32,
    /// The number of entry bytes that a replica applies between checkpoints.
    pub checkpoint_bytes: u64,
    /// How long the journal must be idle before it is sealed.
    pub seal_after: Duration,
    /// The interval at which leaders announce themselves to other brokers, and at which a broker without a cluster
    /// resends its formation messages.
    pub gossip_every: Duration,
    /// The timeout of a controller command or a read barrier.
    pub request_timeout: Duration,
    /// The maximum number of producers tracked per partition. The producer that has been inactive longest is evicted
    /// first. This affects which batches are appended, so it must be the same on every broker and must never change.
    pub producers_max: u32,
    /// The default of `producer.id.expiration.ms`. Replicas apply it without an entry, so like `producers_max`, it must
    /// be the same on every broker and must never change.
    pub producer_expires_after: Duration,
    /// Defaults for values that a client omits when it creates a topic.
    pub defaults: Defaults,
    /// Broker-wide defaults for topic configs, keyed by topic config name (Kafka: `log.retention.ms` and similar). They
    /// must already be [validated](crate::controller::configs::validate_all).
    pub topics: Overrides,
    /// The interval at which a leader checks each log's time and size retention (Kafka:
    /// `log.retention.check.interval.ms`).
    pub retention_look_every: Duration,
    /// Settings of the consumer group coordinator.
    pub groups: GroupSettings,
    /// How long a broker may be silent before the controller fences it and leaders remove it from the ISR (Kafka:
    /// `broker.session.timeout.ms`).
    pub broker_session_timeout: Duration,
    /// How long a follower may take to catch up before its leader removes it from the ISR (Kafka:
    /// `replica.lag.time.max.ms`).
    pub replica_lag_time_max: Duration,
    /// The `segment.bytes` with which `__consumer_offsets` is created (Kafka: `offsets.topic.segment.bytes`). A value
    /// below the minimum of that config is raised to it.
    pub offsets_segment_bytes: i32,
    /// The settings that the broker was started with, by their Kafka names. DescribeConfigs reports them, and the
    /// broker takes `max.request.partition.size.limit`, `remote.fetch.max.wait.ms` and the settings for the expiration
    /// of producers from them.
    pub startup_settings: BTreeMap<String, StartupSetting>,
    /// The level of the host's log, such as `INFO`, for DescribeConfigs. A host that performs
    /// [`Effect::LogLevel`](crate::effect::Effect::LogLevel) lists its loggers instead: `root=INFO,tidelog.net=DEBUG`.
    pub log_level: Option<String>,
    /// Settings of the transaction coordinator.
    pub transactions: TransactionSettings,
    /// The client listeners. The first is the default listener, and has the address in [`Config`]. Empty if the only
    /// listener is a plaintext one.
    pub listeners: Vec<Endpoint>,
    /// Settings of authorization and auditing.
    pub security: SecuritySettings,
    /// The minimum size of a batch that is written only once, to a bulk file. Zero turns bulk files off. So does
    /// `None`, unless the host fills in its own default. The host must support
    /// [`DiskCommand::Discard`](crate::disk::DiskCommand::Discard).
    pub bulk_batch_bytes_min: Option<u64>,
    /// The same minimum for a partition with a large share of the broker's writes, and for most others at a high rate,
    /// while bulk files are on. Zero turns it off. So does `None`, unless the host fills in its own default.
    pub bulk_busy_batch_bytes_min: Option<u64>,
    /// How this node joins its cluster, and what it does there.
    pub membership: MembershipSettings,
    /// Whether a leader sends a consumer to a follower in the consumer's rack (Kafka: `replica.selector.class`).
    pub follower_fetching: bool,
    /// Whether the controller evens out replicas and leaders while this broker leads it (`tidelog.balancer.enable`).
    /// `None` means on, unless the cluster was created below feature level 9. The dynamic config takes precedence.
    pub balancer: Option<bool>,
    /// Settings of the consumer protocol (KIP-848) and of share groups.
    pub group_protocols: GroupProtocolSettings,
    /// The most bytes that the scrub reads per second. `None` means [`crate::limits::SCRUB_BYTES`] per tick.
    pub scrub_bytes_per_second: Option<u64>,
    /// The work in one slice of a tick or of a large request, in units of about half a microsecond. Tests lower it, so
    /// that a small cluster needs several slices.
    pub slice_units: usize,
    /// The settings of tiered storage, if the host has an object store.
    pub store: Option<StoreSettings>,
    /// The most fetch sessions that the broker caches (Kafka: `max.incremental.fetch.session.cache.slots`). Zero turns
    /// sessions off.
    pub fetch_session_slots: u32,
    /// The default of `file.delete.delay.ms`. Only the simulator changes it.
    pub file_delete_delay: Duration,
    /// Whether the broker also runs the assertions that are too costly or too strict for the server.
    pub internal_checks: bool,
    /// The limits on work. Only tests change them.
    #[serde(skip)]
    pub limits: WorkLimits,
    /// The placement policy. Only the simulator changes it.
    #[serde(skip)]
    pub placer: Placer,
    /// Further assignors that members may request. Only the simulator adds any.
    #[serde(skip)]
    pub added_assignors: AddedAssignors,
    /// Added to every producer id. Lower ids belong to the clusters that this one replaces, and their producers may
    /// continue at any sequence. Only `tidelog test-broker` changes it.
    pub producer_id_base: i64,
}

/// Settings of the consumer group coordinator. They correspond to Apache Kafka's.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct GroupSettings {
    /// How long an empty consumer group waits for more members after the first joins. `None` means 0 on a single broker
    /// and 500 ms in a cluster (Kafka: `group.initial.rebalance.delay.ms`).
    pub initial_delay: Option<Duration>,
    /// The minimum session timeout (Kafka: `group.min.session.timeout.ms`).
    pub session_min: Duration,
    /// The maximum session timeout (Kafka: `group.max.session.timeout.ms`).
    pub session_max: Duration,
    /// The maximum number of members of a consumer group, and also of pending member ids (Kafka: `group.max.size`).
    pub size_max: u32,
    /// The partition count of `__consumer_offsets`, fixed when the topic is created (Kafka:
    /// `offsets.topic.num.partitions`).
    pub offsets_partitions: i32,
    /// The replication factor of `__consumer_offsets`. Zero means three, or the number of controller members if that is
    /// smaller (Kafka: `offsets.topic.replication.factor`).
    pub offsets_replicas: u16,
    /// How long the committed offsets of an empty consumer group are kept (Kafka: `offsets.retention.minutes`).
    pub offsets_retention: Duration,
    /// The interval between scans for expired offsets (Kafka: `offsets.retention.check.interval.ms`).
    pub offsets_look_every: Duration,
    /// The maximum size in bytes of a committed offset's metadata (Kafka: `offset.metadata.max.bytes`).
    pub metadata_bytes_max: u32,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            initial_delay: None,
            session_min: Duration::from_secs(6),
            session_max: Duration::from_secs(30 * 60),
            size_max: i32::MAX as u32,
            offsets_partitions: 50,
            offsets_replicas: 0,
            offsets_retention: Duration::from_secs(7 * 24 * 60 * 60),
            offsets_look_every: Duration::from_secs(10 * 60),
            metadata_bytes_max: 4_096,
        }
    }
}

impl GroupSettings {
    /// Returns the initial rebalance delay in a cluster of so many brokers.
    pub(crate) fn initial_delay_for(&self, brokers: usize) -> Duration {
        self.initial_delay.unwrap_or(Duration::from_millis(if brokers < 2 { 0 } else { 500 }))
    }
}

impl Settings {
    /// Returns a startup setting that is a positive number. Release 0.4.0 accepted any value for the settings that are
    /// read in this way, so an invalid one is ignored.
    pub(crate) fn startup_number(&self, name: &str) -> Option<i32> {
        let value = self.startup_settings.get(name)?.value.as_ref()?;
        value.trim().parse().ok().filter(|number| *number >= 1)
    }

    /// Returns how long a remote read waits for all its batches, and delays the other partitions of its fetch.
    pub(crate) fn download_wait(&self, image: Option<&Image>, node: NodeId) -> Duration {
        let dynamic = image.and_then(|image| image.dynamic_number(Some(node), FETCH_WAIT));
        let startup = || Some(self.startup_number(FETCH_WAIT)?.unsigned_abs().into());
        Duration::from_millis(dynamic.or_else(startup).unwrap_or(500))
    }

    /// The server's default for [`Self::bulk_busy_batch_bytes_min`]: half of the Java producer's default batch size.
    pub const BULK_BUSY_BATCH_BYTES_MIN: u64 = 8 * 1024;

    /// Sets the minimum election timeout. The maximum is twice as long.
    pub fn set_election_timeout(&mut self, timeout: Duration) {
        self.election_ticks_min = self.ticks_in(timeout).clamp(self.heartbeat_ticks + 1, u32::MAX / 2);
        self.election_ticks_max = 2 * self.election_ticks_min;
    }

    /// Returns the limits of each partition's producer table.
    pub(crate) fn producers(&self) -> Bounds {
        Bounds { producers: self.producers_max as usize, silence_ms: self.producer_expires_after.0 / 1_000 }
    }

    /// Returns how long a leader considers a member damaged after its repair request. A member that is still damaged
    /// repeats the request sooner.
    pub(crate) fn damage_report_ttl(&self) -> Duration {
        Duration(self.tick.0.saturating_mul(u64::from(COPY_RETRY_TICKS) * 3))
    }

    /// Returns the interval between a leader's heartbeats.
    pub(crate) fn heartbeat_every(&self) -> Duration {
        Duration(self.tick.0.saturating_mul(self.heartbeat_ticks.into()))
    }

    /// Returns the maximum election timeout.
    pub(crate) fn election_timeout_max(&self) -> Duration {
        Duration(self.tick.0.saturating_mul(self.election_ticks_max.into()))
    }

    /// Returns the silence after which a broker that is up must have lost several gossip rounds.
    pub(crate) fn silence_max(&self) -> Duration {
        Duration(self.gossip_every.0.saturating_mul(4))
    }

    /// Returns the number of ticks in `duration`, rounded up.
    pub fn ticks_in(&self, duration: Duration) -> u32 {
        u32::try_from(duration.0.div_ceil(self.tick.0.max(1))).unwrap_or(u32::MAX)
    }

    /// Returns the effective segment size of a topic.
    pub(crate) fn segment_bytes(&self, topic: &TopicConfig) -> u64 {
        u64::try_from(topic.segment_bytes).unwrap_or(u64::MAX).min(self.segment_bytes_max)
    }

    /// Returns the settings of a production server.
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
            first_batches_bytes: u64::MAX,
            fetch_partitions_max: 500_000,
            listing_bytes: u64::MAX,
            state_bytes: u64::MAX,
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
            broker_session_timeout: Duration::from_secs(9),
            replica_lag_time_max: Duration::from_secs(30),
            offsets_segment_bytes: 100 * 1024 * 1024,
            startup_settings: BTreeMap::new(),
            log_level: None,
            transactions: TransactionSettings::default(),
            listeners: Vec::new(),
            security: SecuritySettings::default(),
            bulk_batch_bytes_min: None,
            bulk_busy_batch_bytes_min: None,
            membership: MembershipSettings::default(),
            follower_fetching: true,
            balancer: None,
            group_protocols: GroupProtocolSettings::default(),
            scrub_bytes_per_second: None,
            slice_units: SLICE_UNITS,
            store: None,
            fetch_session_slots: 1_000,
            file_delete_delay: Duration::from_secs(60),
            internal_checks: false,
            limits: WorkLimits::default(),
            placer: Placer::default(),
            added_assignors: AddedAssignors::default(),
            producer_id_base: 0,
        }
    }

    /// Returns the simulator's default settings. All sizes are small, so that runs often reach their limits.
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
            journal_files_target: 3,
            journal_files_max: 64,
            sector_bytes: 512,
            index_interval_bytes: 1024,
            compaction_bytes: 4 * 1024,
            compaction_keys_max: 1_000,
            segment_allocate_bytes_first: 1024,
            segment_allocate_bytes: 16 * 1024,
            unwritten_bytes_max: 8 * 1024,
            journal_files_busy: 8,
            segment_write_bytes: 2 * 1024,
            tail_bytes: 64 * 1024,
            fetch_bytes: 256 * 1024,
            window_bytes: 32 * 1024,
            copy_piece_bytes: 4 * 1024,
            checkpoint_bytes: 64 * 1024,
            seal_after: Duration::from_millis(300),
            gossip_every: Duration::from_millis(200),
            request_timeout: Duration::from_secs(2),
            retention_look_every: Duration::from_secs(2),
            groups: GroupSettings {
                session_min: Duration::from_secs(1),
                offsets_partitions: 2,
                offsets_look_every: Duration::from_secs(2),
                ..GroupSettings::default()
            },
            ..Self::node()
        }
    }
}
