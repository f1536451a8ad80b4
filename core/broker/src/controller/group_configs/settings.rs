//! The broker settings of the consumer protocol (KIP-848) and of share groups (KIP-932). The defaults are Kafka's.

/// Settings of the group types that the coordinator assigns partitions for. Start from
/// [`GroupProtocolSettings::default`] and assign the fields to change.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct GroupProtocolSettings {
    /// Kafka: `group.consumer.*`.
    pub consumer: ConsumerGroupSettings,
    /// Kafka: `group.share.*`.
    pub share: ShareGroupSettings,
}

/// The default of a group config, and the inclusive range that a group's own value must lie in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Bounded {
    /// The value for groups that do not set the config.
    pub default: u32,
    /// The lowest value that a group may set.
    pub min: u32,
    /// The highest value that a group may set.
    pub max: u32,
}

impl Bounded {
    /// Creates the setting.
    pub const fn new(default: u32, min: u32, max: u32) -> Self {
        Self { default, min, max }
    }
}

/// The settings that both group types have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct MemberSettings {
    /// How long a member may send no heartbeat before it is removed (Kafka: `session.timeout.ms`).
    pub session_timeout_ms: Bounded,
    /// The interval at which members send heartbeats (Kafka: `heartbeat.interval.ms`).
    pub heartbeat_interval_ms: Bounded,
    /// The shortest time between two assignments of a group (Kafka: `assignment.interval.ms`).
    pub assignment_interval_ms: Bounded,
    /// The maximum number of members of a group (Kafka: `max.size`).
    pub size_max: u32,
}

impl MemberSettings {
    const fn new(size_max: u32) -> Self {
        Self {
            session_timeout_ms: Bounded::new(45_000, 45_000, 60_000),
            heartbeat_interval_ms: Bounded::new(5_000, 5_000, 15_000),
            assignment_interval_ms: Bounded::new(1_000, 0, 15_000),
            size_max,
        }
    }
}

/// Settings of groups that use the consumer protocol.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct ConsumerGroupSettings {
    /// Whether consumers may use the protocol (Kafka: `group.coordinator.rebalance.protocols`).
    pub enabled: bool,
    /// The timers and the size of a group.
    pub members: MemberSettings,
    /// The assignors that members may request. The first is the default, so the list must not be empty (Kafka:
    /// `group.consumer.assignors`).
    pub assignors: Vec<ServerAssignor>,
    /// Kafka: `group.consumer.migration.policy`.
    pub migration_policy: MigrationPolicy,
}

impl Default for ConsumerGroupSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            members: MemberSettings::new(i32::MAX.unsigned_abs()),
            assignors: vec![ServerAssignor::Uniform, ServerAssignor::Range],
            migration_policy: MigrationPolicy::Bidirectional,
        }
    }
}

/// An assignor of the consumer protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize, serde::Deserialize)]
pub enum ServerAssignor {
    /// Spreads all partitions evenly, and moves as few as possible.
    Uniform,
    /// Gives each member the same range of partitions of every topic.
    Range,
}

impl ServerAssignor {
    /// The name that consumers give in `group.remote.assignor`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Returns the assignor with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }
}

/// The directions in which a group that has members may change between the classic and the consumer protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub enum MigrationPolicy {
    /// In both directions.
    Bidirectional,
    /// Only to the consumer protocol.
    Upgrade,
    /// Only to the classic protocol.
    Downgrade,
    /// In neither direction.
    Disabled,
}

impl MigrationPolicy {
    /// The value of `group.consumer.migration.policy`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bidirectional => "bidirectional",
            Self::Upgrade => "upgrade",
            Self::Downgrade => "downgrade",
            Self::Disabled => "disabled",
        }
    }

    /// Returns the policy with this name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Bidirectional, Self::Upgrade, Self::Downgrade, Self::Disabled];
        all.into_iter().find(|policy| policy.name().eq_ignore_ascii_case(name))
    }

    /// Whether a classic group may change to the consumer protocol.
    pub const fn allows_upgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    /// Whether a group may change back to the classic protocol.
    pub const fn allows_downgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

/// Settings of share groups.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct ShareGroupSettings {
    /// The timers and the size of a group.
    pub members: MemberSettings,
    /// How long a member may hold a record (Kafka: `group.share.record.lock.duration.ms`).
    pub record_lock_duration_ms: Bounded,
    /// How often a record is delivered before it is archived (Kafka: `group.share.delivery.count.limit`).
    pub delivery_count_limit: Bounded,
    /// The most records in flight for a group and a partition (Kafka: `group.share.partition.max.record.locks`).
    pub record_locks_max: Bounded,
    /// The maximum number of share sessions on this broker (Kafka: `group.share.max.share.sessions`).
    pub sessions_max: u32,
    /// Whether missing dead letter topics are created (Kafka: `errors.deadletterqueue.auto.create.topics.enable`).
    pub creates_dead_letter_topics: bool,
    /// How the names of dead letter topics must start (Kafka: `errors.deadletterqueue.topic.name.prefix`).
    pub dead_letter_topic_prefix: String,
}

impl Default for ShareGroupSettings {
    fn default() -> Self {
        Self {
            members: MemberSettings::new(200),
            record_lock_duration_ms: Bounded::new(30_000, 15_000, 60_000),
            delivery_count_limit: Bounded::new(5, 2, 10),
            record_locks_max: Bounded::new(2_000, 100, 4_000),
            sessions_max: 2_000,
            creates_dead_letter_topics: false,
            dead_letter_topic_prefix: "dlq.".to_owned(),
        }
    }
}
