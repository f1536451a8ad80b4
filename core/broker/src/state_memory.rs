//! The limit on the memory of replicated state, and what a broker refuses as it gets close.
//!
//! Nothing is ever evicted for lack of memory, and applying an entry never fails for it. Only admission is limited, and
//! by the fullest broker that would hold the new state, so each broker reports its [`StateUsage`] to the others.
//!
//! | State | Refused beyond | What the rest is for |
//! |---|---|---|
//! | New partitions | 7/8 of the limit | Producers and groups, without which partitions are useless |
//! | New producers, groups and transactional ids | 15/16 | Consumers that restart while producers fill the memory |
//! | New members and offsets of existing groups | The limit | |
//!
//! Replicas also arrive by moves, and the limit can be lowered. So partitions count for at most 7/8 of the limit in the
//! last two rows, and never lock out all clients.

use crate::controller::command::{Command, CreatePartitions, CreateTopic, TopicKind};
use crate::controller::image::Image;
use crate::id::NodeId;
use crate::level::FeatureLevel;

/// The resident memory of a replica that has been written to. An empty one takes about 10 KiB.
const REPLICA_BYTES: u64 = 14 * 1024;
/// The size of a partition and of a topic in the metadata image, with the broker's indexes over it.
const PARTITION_BYTES: u64 = 512;
const TOPIC_BYTES: u64 = 1024;

/// The message for a client whose new producer, group, member or transactional id is refused.
pub(crate) const REFUSAL: &str = "A broker has no memory for more producers or groups. Raise tidelog.memory.bytes, \
                                  lower producer.id.expiration.ms, or delete unused groups and topics.";

/// How close the state is to its limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, prost::Enumeration)]
pub(crate) enum Pressure {
    Low = 0,
    /// New producers, groups and transactional ids are refused.
    High = 1,
    /// New members and offsets of existing groups are refused too.
    Full = 2,
}

/// A broker's report on its memory.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct StateUsage {
    #[prost(enumeration = "Pressure", tag = "1")]
    pressure: i32,
    #[prost(message, optional, tag = "2")]
    pub(crate) space: Option<PartitionSpace>,
}

impl StateUsage {
    /// Describes what the broker makes its cluster refuse, if anything.
    pub(crate) fn refusal(self, node: NodeId) -> Option<String> {
        let refused = match self.pressure() {
            Pressure::Low if self.space?.free_bytes >= REPLICA_BYTES + PARTITION_BYTES + TOPIC_BYTES => return None,
            Pressure::Low => "partitions",
            Pressure::High => "partitions, producers and groups",
            Pressure::Full => "partitions, producers, groups and group members",
        };
        Some(format!(
            "node {node} has no memory for new {refused}, so they are refused: raise tidelog.memory.bytes, lower \
             producer.id.expiration.ms, or delete unused topics and groups"
        ))
    }
}

/// The memory for new partitions, as of a moment at which the cluster had `partitions`. A late report is still right
/// about the total that fits.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct PartitionSpace {
    #[prost(uint64, tag = "1")]
    partitions: u64,
    #[prost(uint64, tag = "2")]
    free_bytes: u64,
}

/// The estimated memory of the replicated state on one broker.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Estimate {
    /// The number of partitions in the metadata image, if the broker has one.
    partitions: Option<u64>,
    /// The replicas and the image.
    partition_bytes: u64,
    /// The producers, groups and transactional ids.
    client_bytes: u64,
}

impl Estimate {
    pub(crate) fn new(image: Option<&Image>, replicas: usize, client_bytes: u64) -> Self {
        let partitions = image.map(|image| image.partitions() as u64);
        let topics = image.map_or(0, |image| image.topics().len() as u64);
        let image_bytes = partitions.unwrap_or(0) * PARTITION_BYTES + topics * TOPIC_BYTES;
        Self { partitions, partition_bytes: replicas as u64 * REPLICA_BYTES + image_bytes, client_bytes }
    }

    pub(crate) fn bytes(self) -> u64 {
        self.partition_bytes + self.client_bytes
    }

    /// Returns the report of a broker with this limit.
    pub(crate) fn usage(self, limit: u64) -> StateUsage {
        let partition_limit = limit - limit / 8;
        let counted = self.partition_bytes.min(partition_limit) + self.client_bytes;
        let pressure = if counted >= limit {
            Pressure::Full
        } else if counted >= high_pressure_bytes(limit) {
            Pressure::High
        } else {
            Pressure::Low
        };
        let free_bytes = partition_limit.saturating_sub(self.bytes());
        let space = self.partitions.map(|partitions| PartitionSpace { partitions, free_bytes });
        StateUsage { pressure: pressure.into(), space }
    }
}

/// Returns the size of the state from which new producers and groups are refused.
pub(crate) fn high_pressure_bytes(limit: u64) -> u64 {
    limit - limit / 16
}

/// A manual assignment may put all partitions on the fullest broker.
const ON_EVERY_BROKER: u64 = u64::MAX;

/// Writes into a command that adds partitions how many the cluster has memory for. The controller checks that number
/// when it applies the command, so concurrent requests cannot exceed it together. Internal topics are exempt.
pub(crate) fn limit_partitions(command: &mut Command, image: &Image, reports: &[(NodeId, StateUsage)]) {
    match command {
        Command::CreateTopic(create) if create.kind == Some(TopicKind::Records) => limit_topic(create, image, reports),
        Command::CreatePartitions(create) => limit_growth(create, image, reports),
        _ => {}
    }
}

pub(crate) fn limit_topic(create: &mut CreateTopic, image: &Image, reports: &[(NodeId, StateUsage)]) {
    let factor = match create.replication_factor {
        _ if !create.assignment.is_empty() => ON_EVERY_BROKER,
        -1 => create.defaults.replication_factor.unsigned_abs().into(),
        factor => factor.unsigned_abs().into(),
    };
    let count = if create.partitions == -1 { create.defaults.partitions } else { create.partitions };
    let image_bytes = PARTITION_BYTES + TOPIC_BYTES / u64::from(count.unsigned_abs().max(1));
    create.partitions_max = partitions_max(image, reports, factor, image_bytes);
}

pub(crate) fn limit_growth(create: &mut CreatePartitions, image: &Image, reports: &[(NodeId, StateUsage)]) {
    let factor = match image.topic_named(&create.topic) {
        Some(topic) if create.assignment.is_empty() => topic.replication_factor().unsigned_abs().into(),
        Some(_) | None => ON_EVERY_BROKER,
    };
    create.partitions_max = partitions_max(image, reports, factor, PARTITION_BYTES);
}

/// Returns how many partitions fit into the cluster if each new one has `factor` evenly placed replicas, and takes
/// `image_bytes` on every node.
fn partitions_max(image: &Image, reports: &[(NodeId, StateUsage)], factor: u64, image_bytes: u64) -> Option<u64> {
    if image.level() < FeatureLevel::STATE_LIMITS {
        return None;
    }
    let hosts = image.replica_hosts().count().max(1) as u64;
    let replica_bytes = REPLICA_BYTES * factor.min(hosts) / hosts;
    let fitting = reports.iter().filter_map(|(node, usage)| {
        let PartitionSpace { partitions, free_bytes } = usage.space?;
        let bytes = image_bytes + if image.accepts_replicas(*node) { replica_bytes } else { 0 };
        Some(partitions.saturating_add(free_bytes / bytes))
    });
    fitting.min()
}
