//! Remembers the replication factor of partitions for which the cluster had too few brokers, from feature level 17 on.
//!
//! A partition has a *wanted factor* if its topic was created without a factor, or if a restore had to lower it. The
//! balancer adds the missing replicas as brokers join. An operator's own choice of the replicas or of their number ends
//! that.
//!
//! These functions run when a command is applied, so their results at a released feature level must never change.

use super::command::TopicKind;
use super::configs::DEAD_LETTER_ENABLE;
use super::image::{Image, PartitionInfo, TopicInfo};
use super::moves::MovesState;
use crate::level::FeatureLevel;

/// The fewest replicas that tolerate a failure. The topics of the brokers and of the services want this many.
pub(super) const TOLERANT_REPLICAS: usize = 3;

/// The endings of the names of a Connect cluster's three topics.
const WORKER_TOPICS: [[&str; 2]; 3] = [["configs", "config"], ["offsets", "offset"], ["status", "statuses"]];

/// Records that a partition should have `factor` replicas, if it has fewer.
pub(super) fn want(moves: &mut MovesState, level: FeatureLevel, partition: &PartitionInfo, factor: usize) {
    if level >= FeatureLevel::LAST_COPY && partition.replicas.len() < factor {
        let wanted = moves.wanted_factors.entry(partition.group).or_default();
        *wanted = factor.max(*wanted);
    }
}

/// Returns the number of replicas that a partition is to get, or its current number if that is enough.
pub(crate) fn wanted_factor(image: &Image, partition: &PartitionInfo) -> usize {
    let wanted = image.moves.wanted_factors.get(&partition.group).copied();
    wanted.unwrap_or(0).max(partition.replicas.len())
}

/// Returns the names of the topics that wait for more replicas, in ascending order.
pub(crate) fn growing_topics(image: &Image) -> Vec<String> {
    let grows = |it: &PartitionInfo| wanted_factor(image, it) > it.replicas.len() && !image.is_pinned(it.group);
    let growing = image.topics_by_name().filter(|topic| topic.partitions.iter().any(grows));
    growing.map(|topic| topic.name.clone()).collect()
}

/// Gives the services' topics a wanted factor, when the cluster reaches the level that stores one. Earlier levels did
/// not record whether a factor was the default, so any other topic may have the one that its owner chose.
pub(super) fn adopt_service_topics(image: &mut Image) {
    let mut partitions = Vec::new();
    for topic in image.topics.values().filter(|topic| is_service_topic(image, topic)) {
        partitions.extend(topic.partitions.iter().filter(|it| !image.is_pinned(it.group)).cloned());
    }
    for partition in &partitions {
        want(&mut image.moves, FeatureLevel::LAST_COPY, partition, TOLERANT_REPLICAS);
    }
}

/// Recognizes the topics of the schema registry, Connect, the mirror and SQL by their usual names, and dead letter
/// topics by their config.
fn is_service_topic(image: &Image, topic: &TopicInfo) -> bool {
    let name = topic.name.as_str();
    if topic.kind != TopicKind::Records {
        return false;
    }
    let has_dead_letters = topic.configs.get(DEAD_LETTER_ENABLE).is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if has_dead_letters || name.starts_with("_tidelog-sql-") || name.ends_with("ksql_processing_log") {
        return true;
    }
    let is_of_mirror = name == "heartbeats" || name.starts_with("mm2-") || name.ends_with(".checkpoints.internal");
    is_compacted(topic) && (name.ends_with("schemas") || is_of_mirror || is_worker_topic(image, name))
}

/// A name such as `order-status` alone proves nothing, so all three topics must exist with the same prefix.
fn is_worker_topic(image: &Image, name: &str) -> bool {
    let mut prefixes = WORKER_TOPICS.iter().flatten().filter_map(|ending| name.strip_suffix(ending));
    prefixes.any(|prefix| {
        let exists = |ending: &&str| image.topic_named(&format!("{prefix}{ending}")).is_some_and(is_compacted);
        WORKER_TOPICS.iter().all(|endings| endings.iter().any(exists))
    })
}

fn is_compacted(topic: &TopicInfo) -> bool {
    topic.configs.get("cleanup.policy").is_some_and(|policy| policy.trim() == "compact")
}
