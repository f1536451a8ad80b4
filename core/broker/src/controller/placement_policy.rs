//! The interface through which the controller chooses the brokers of replicas.
//!
//! A node always uses [`DefaultPlacement`]. The simulator can use another policy, and validates its answers.

use std::fmt;
use std::panic::RefUnwindSafe;

use super::image::{Image, TopicInfo};
use super::placement::{Candidate, place_across_racks};
use crate::id::{Index, NodeId};
use crate::rng::{Rng, mix};

/// Chooses the brokers of replicas. Every broker computes the placement, so equal arguments must give equal answers.
pub trait Placement: Send + Sync {
    /// Returns one list for each new partition. It has `request.replication_factor` different ids from
    /// `request.brokers`, and the first is the preferred leader.
    ///
    /// `rng` depends only on the seed, the topic's name and the first new partition.
    fn place(&self, request: &PlacementRequest<'_>, rng: &mut Rng) -> Vec<Vec<NodeId>>;

    /// Returns the one of `request.brokers` that takes over a replica of a decommissioned or lost broker.
    ///
    /// `rng` depends only on the seed, the topic's name and the partition.
    fn replace(&self, request: &Replacement<'_>, _rng: &mut Rng) -> NodeId {
        request.suggested
    }

    /// Returns whether the balancer may move replicas and change preferred leaders without asking this policy.
    fn allows_balancing(&self) -> bool {
        false
    }
}

/// The new partitions of a topic.
pub struct PlacementRequest<'a> {
    /// The topic's name. Those of the internal topics start with `__`.
    pub topic: &'a str,
    /// The index of the first new partition, which is 0 in a new topic.
    pub first_partition: u32,
    /// The number of new partitions.
    pub partitions: u32,
    /// The number of replicas of each, from 1 to the number of `brokers`.
    pub replication_factor: usize,
    /// The brokers that accept replicas, in the order of their ids.
    pub brokers: &'a [Candidate<'a>],
    /// A seed for choices that all topics share. It is the same throughout a run.
    pub seed: u64,
    pub(super) image: &'a Image,
    /// The log index of the command that creates the partitions.
    pub(super) index: Index,
}

impl PlacementRequest<'_> {
    /// Returns the topic and the brokers of every existing partition, preferred leader first.
    pub fn existing(&self) -> Vec<(&str, Vec<NodeId>)> {
        let mut existing = Vec::new();
        for topic in self.image.topics().values() {
            for partition in &topic.partitions {
                existing.push((topic.name.as_str(), partition.nodes().collect()));
            }
        }
        existing
    }
}

/// A replica that must leave its broker.
#[derive(Debug)]
pub struct Replacement<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition's index.
    pub partition: u32,
    /// The broker that gives up the replica.
    pub leaving: NodeId,
    /// The brokers of the partition's other replicas.
    pub kept: &'a [Candidate<'a>],
    /// The brokers that can take the replica, in the order of their ids.
    pub brokers: &'a [Candidate<'a>],
    /// The one of `brokers` that tidelog would choose. It spreads the partition over racks, and evens out the replicas.
    pub suggested: NodeId,
    /// The same as [`PlacementRequest::seed`].
    pub seed: u64,
}

/// Spreads replicas and preferred leaders evenly over brokers and racks.
#[derive(Clone, Copy, Debug)]
pub struct DefaultPlacement;

impl Placement for DefaultPlacement {
    fn place(&self, request: &PlacementRequest<'_>, _rng: &mut Rng) -> Vec<Vec<NodeId>> {
        let PlacementRequest { brokers, partitions, replication_factor, image, index, .. } = *request;
        place_across_racks(brokers, &image.members.broken_links, partitions, replication_factor, index.0)
    }

    fn allows_balancing(&self) -> bool {
        true
    }
}

/// The placement policy of a cluster, and the seed of its random choices. All brokers must have the same.
#[derive(Clone, Copy)]
pub struct Placer {
    /// The name that identifies the policy.
    pub name: &'static str,
    /// The policy, whose answers are trusted.
    pub policy: &'static (dyn Placement + RefUnwindSafe),
    /// The seed.
    pub seed: u64,
}

impl Placer {
    /// Returns the brokers of `partitions` new partitions, which the command at `index` adds to a topic.
    pub(super) fn place(
        self,
        image: &Image,
        index: Index,
        topic: &str,
        partitions: u32,
        replication_factor: usize,
    ) -> Vec<Vec<NodeId>> {
        let first_partition = image.topic_named(topic).map_or(0, TopicInfo::partition_count).unsigned_abs();
        let brokers = &candidates(image, &|node| image.accepts_replicas(node));
        let seed = self.seed;
        let request =
            PlacementRequest { topic, first_partition, partitions, replication_factor, brokers, seed, image, index };
        self.policy.place(&request, &mut self.rng(topic, first_partition))
    }

    pub(super) fn rng(self, topic: &str, partition: u32) -> Rng {
        Rng::stream(self.seed, &[topic.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte))), partition.into()])
    }
}

impl Default for Placer {
    fn default() -> Self {
        Self { name: "default", policy: &DefaultPlacement, seed: 0 }
    }
}

impl PartialEq for Placer {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.seed == other.seed
    }
}

impl Eq for Placer {}

impl fmt::Debug for Placer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// Returns the registered brokers that `is_wanted` selects.
pub(super) fn candidates<'a>(image: &'a Image, is_wanted: &dyn Fn(NodeId) -> bool) -> Vec<Candidate<'a>> {
    let mut candidates = Vec::new();
    for (id, broker) in image.brokers().iter() {
        if is_wanted(*id) {
            candidates.push(Candidate { id: *id, rack: broker.rack.as_deref(), is_fenced: broker.fenced });
        }
    }
    candidates
}
