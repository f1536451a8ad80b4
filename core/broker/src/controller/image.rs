//! The metadata image: the brokers, topics and partitions that result from applying the controller's log.
//!
//! Topic ids and Raft group ids are derived from log indexes, so they are never reused. The commands that change the
//! image are applied in `apply.rs`. The image does not track partition leaders: each partition's Raft group elects one,
//! and leaders announce themselves to the other brokers.
//!
//! A deleted topic leaves a tombstone that lists its Raft groups. Brokers delete a replica's files because of a
//! tombstone, never because a topic is absent from the image. The oldest tombstones are dropped once all of them list
//! more than [`TOMBSTONE_GROUPS_MAX`] groups, so a broker that was offline for that long keeps some unneeded files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::backups::BackupsState;
use super::command::{Origin, TopicKind, TopicRef};
use super::configs::{Overrides, TopicConfig, validate_all};
use super::delete_delays::DeleteDelays;
use super::members::MembersState;
use super::moves::{MovesApplied, MovesState};
pub use super::rejection::Rejection;
use super::retention_state::RetentionState;
use super::tiering::TieringState;
use super::{ORIGIN_WINDOW, PRODUCER_IDS_PER_BLOCK, TOMBSTONE_GROUPS_MAX, names};
use crate::collections::{SharedSort, VecMap, sorted_distinct};
use crate::id::{ClusterId, DirectoryId, Index, NodeId, ProducerId, RaftGroupId, ReplicaId, TopicId};
use crate::level::FeatureLevel;
use crate::limits::TOPIC_PARTITIONS_MAX;
use crate::membership::MembershipChange;
use crate::rng::mix;
use crate::security::state::{SecurityOutcome, SecurityState};

/// A registered broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerInfo {
    /// The advertised host name or IP address.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// The broker's rack, if configured.
    pub rack: Option<String>,
    /// The id of the broker's data directory.
    pub directory: DirectoryId,
    /// The boot counter stored in that directory.
    pub boot: u64,
    /// The broker's previous directories, oldest first. A registration from one of them is stale.
    pub(crate) retired: Vec<DirectoryId>,
    /// The most recently applied commands of this incarnation.
    pub(super) window: OriginWindow,
    /// Whether the controller considers the broker down.
    pub(super) fenced: bool,
}

impl BrokerInfo {
    /// Returns whether clients can be sent to the broker. A restored one has no address until it registers.
    pub(crate) fn has_address(&self) -> bool {
        self.port > 0
    }

    /// Returns whether `directory` is one of the broker's previous data directories.
    pub fn has_retired(&self, directory: DirectoryId) -> bool {
        self.retired.contains(&directory)
    }

    /// Returns whether `sequence` was issued on a retired directory. A sequence number belongs to the directory with
    /// the nearest [`Origin::beginning`] below it.
    pub(super) fn is_from_retired_directory(&self, sequence: u64) -> bool {
        let first_sequence =
            |directory: &DirectoryId| Some(Origin::beginning(*directory)).filter(|first| *first < sequence);
        self.retired.iter().any(|retired| first_sequence(retired) > first_sequence(&self.directory))
    }

    /// Retires the current directory and switches to `directory`, which has not registered yet.
    pub(super) fn retire(&mut self, directory: DirectoryId, retired_max: usize) {
        self.retired.push(std::mem::replace(&mut self.directory, directory));
        let excess = self.retired.len().saturating_sub(retired_max);
        self.retired.drain(..excess);
        self.boot = 0;
        self.window = OriginWindow::default();
    }
}

/// The sequence numbers of the applied commands of one broker incarnation. All numbers up to `newest - ORIGIN_WINDOW`
/// count as applied.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct OriginWindow {
    pub(super) applied: BTreeSet<u64>,
}

impl OriginWindow {
    /// Records `sequence` as applied. Returns false if it is a duplicate or below the window.
    pub(super) fn admit(&mut self, sequence: u64) -> bool {
        if self.is_below(sequence) || !self.applied.insert(sequence) {
            return false;
        }
        while let Some(oldest) = self.applied.first().copied() {
            if !self.is_below(oldest) {
                break;
            }
            self.applied.remove(&oldest);
        }
        true
    }

    fn is_below(&self, sequence: u64) -> bool {
        self.applied.last().is_some_and(|newest| newest - sequence.min(*newest) >= ORIGIN_WINDOW)
    }
}

/// A topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicInfo {
    /// The topic id, which is never reused.
    pub id: TopicId,
    /// The topic name, which can be reused after the topic is deleted.
    pub name: String,
    /// The topic's purpose.
    pub kind: TopicKind,
    /// The topic's validated config overrides.
    pub configs: BTreeMap<String, String>,
    /// The log index of its creation.
    pub created_index: Index,
    /// The log index at which the previous topic with this name was deleted.
    ///
    /// Set only if that topic's producers may continue in this one, and its tombstone still existed when this topic was
    /// created. It never changes, because replicas use it to validate producer sequences.
    pub former_deleted: Option<Index>,
    /// The origin of the command that created the topic.
    pub origin: Origin,
    /// The partitions, in partition index order.
    pub partitions: Vec<PartitionInfo>,
}

impl TopicInfo {
    /// Resolves the topic's configs, given the broker's defaults.
    pub fn config(&self, broker: &Overrides) -> TopicConfig {
        TopicConfig::of(&self.configs, broker)
    }

    /// Returns the bound below which a producer id may predate the deletion of the previous topic with this name.
    ///
    /// Such producers may start at any sequence number in this topic. The bound is 0 if there was no previous topic.
    pub fn inherited_producers_below(&self) -> ProducerId {
        self.former_deleted.map_or(ProducerId(0), first_producer_id)
    }

    /// For a planted bug: a bound that lets every producer older than the topic start at any sequence number.
    pub(crate) fn producers_older_than_topic(&self) -> ProducerId {
        first_producer_id(self.created_index)
    }

    /// Returns the number of replicas of the first partition, which Kafka reports as the topic's replication factor.
    pub fn replication_factor(&self) -> i16 {
        i16::try_from(self.partitions[0].replicas.len()).expect("no more replicas than brokers")
    }

    /// Returns the number of partitions.
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).expect("no more partitions than TOPIC_PARTITIONS_MAX")
    }
}

/// A partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionInfo {
    /// The Raft group that replicates the partition. Its id is never reused.
    pub group: RaftGroupId,
    /// The target replicas, preferred leader first. The Raft group converges on them through configuration changes.
    pub replicas: Vec<(NodeId, ReplicaId)>,
    /// The initial replicas: the Raft configuration at the start of the group's log.
    pub founding: Vec<(NodeId, ReplicaId)>,
    /// The id the next replica will get.
    pub next_replica: ReplicaId,
}

impl PartitionInfo {
    /// Creates a partition with one replica on each of `nodes`.
    pub(super) fn new(group: RaftGroupId, nodes: Vec<NodeId>) -> Self {
        let next_replica = ReplicaId(nodes.len() as u64 + 1);
        let replicas: Vec<_> = nodes.into_iter().zip((1..).map(ReplicaId)).collect();
        Self { group, founding: replicas.clone(), replicas, next_replica }
    }

    /// Returns the brokers of the target replicas, preferred leader first.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.replicas.iter().map(|(node, _)| *node)
    }

    /// Allocates a replica id.
    pub(super) fn take_replica_id(&mut self) -> ReplicaId {
        let next = ReplicaId(self.next_replica.0 + 1);
        std::mem::replace(&mut self.next_replica, next)
    }

    /// For a partition that was never moved: the brokers whose disk was replaced while the other replicas were too few
    /// to rebuild theirs.
    pub(super) fn replaced_beyond_repair(&self) -> impl Iterator<Item = NodeId> {
        let lost = |replica: &&(NodeId, ReplicaId)| self.replicas.len() <= 2 && !self.founding.contains(replica);
        self.replicas.iter().filter(lost).map(|(node, _)| *node)
    }
}

/// A member of the controller's Raft group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Controller {
    /// The member's replica id.
    pub replica: ReplicaId,
    /// The data directory that replica is bound to.
    pub directory: DirectoryId,
    /// Whether the member is a voter rather than a learner.
    pub voter: bool,
    /// The boot counter of the incarnation that requested this replica id after journal damage, or 0.
    pub renewed: u64,
}

/// The record of a deleted topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tombstone {
    /// The topic id.
    pub id: TopicId,
    /// The topic name.
    pub name: String,
    /// The Raft groups of its partitions, whose files may be deleted.
    pub groups: Vec<RaftGroupId>,
    /// The origin of the command that deleted the topic.
    pub origin: Origin,
}

/// The result of a successful command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Applied {
    /// The broker is registered.
    BrokerRegistered {
        /// The broker id.
        node: NodeId,
        /// Whether the registration differs from the previous one.
        changed: bool,
    },
    /// The topic was created.
    TopicCreated {
        /// The topic id.
        id: TopicId,
        /// Whether this command is a duplicate of the one that created the topic.
        repeated: bool,
    },
    /// The topic was deleted.
    TopicDeleted {
        /// The topic id.
        id: TopicId,
        /// The topic name.
        name: String,
        /// The Raft groups of its partitions.
        groups: Vec<RaftGroupId>,
        /// Whether this command is a duplicate of the one that deleted the topic.
        repeated: bool,
    },
    /// The broker is admitted.
    BrokerAdmitted {
        /// The broker id.
        node: NodeId,
        /// The data directory it is bound to now.
        directory: DirectoryId,
        /// Whether the broker was already bound to this directory.
        repeated: bool,
    },
    /// The broker got new replica ids in partitions.
    ReplicasRenewed {
        /// The broker id.
        node: NodeId,
        /// The Raft groups in which it has a new replica id.
        groups: Vec<RaftGroupId>,
        /// The Raft groups in which it keeps its id, because the other replicas do not form a majority.
        unrecoverable: Vec<RaftGroupId>,
    },
    /// The broker got a new replica id in the controller's Raft group.
    ControllerRenewed {
        /// The broker id.
        node: NodeId,
        /// Whether the id was left unchanged, because this incarnation or a later one already has its own.
        repeated: bool,
    },
    /// The topic's configs changed, or partitions were added.
    TopicAltered {
        /// The topic id.
        id: TopicId,
    },
    /// Dynamic broker configs changed.
    BrokerConfigsAltered {
        /// The broker, or `None` for the cluster-wide defaults.
        broker: Option<NodeId>,
    },
    /// The feature level was raised.
    LevelRaised {
        /// The new level.
        level: FeatureLevel,
    },
    /// The broker was fenced or unfenced.
    BrokerFenced {
        /// The broker id.
        node: NodeId,
        /// Whether the broker is fenced now.
        fenced: bool,
        /// Whether the broker was in that state already.
        repeated: bool,
    },
    /// A block of producer ids was allocated to the proposing broker.
    ProducerIds {
        /// The first id of the block.
        first: i64,
        /// The number of ids in the block.
        count: u32,
    },
    /// ACLs, SCRAM credentials or quotas changed.
    SecurityAltered(SecurityOutcome),
    /// The broker's listeners are registered.
    ListenersRegistered {
        /// The broker id.
        node: NodeId,
    },
    /// The brokers of the cluster or their roles changed.
    Members(MembershipChange),
    /// Moves of replicas were started, cancelled or finished.
    Moves(MovesApplied),
    /// A group's configs changed.
    GroupConfigsAltered {
        /// The group id.
        group: String,
    },
    /// The marker of the object store is recorded, or a purge has ended.
    Tiering,
    /// A backup is recorded.
    Backup,
}

impl Applied {
    /// Returns whether the command may have changed a broker's set of replicas or their configs.
    pub fn concerns_replicas(&self) -> bool {
        match self {
            Self::TopicCreated { .. }
            | Self::TopicDeleted { .. }
            | Self::BrokerAdmitted { .. }
            | Self::ReplicasRenewed { .. }
            | Self::ControllerRenewed { .. }
            | Self::TopicAltered { .. }
            | Self::BrokerConfigsAltered { .. }
            // A registration can change the cluster's defaults.
            | Self::BrokerRegistered { .. }
            // The meaning of a config can depend on the feature level.
            | Self::LevelRaised { .. } => true,
            Self::Members(applied) => applied.concerns_replicas(),
            Self::Moves(applied) => applied.concerns_replicas(),
            Self::BrokerFenced { .. }
            | Self::ProducerIds { .. }
            | Self::GroupConfigsAltered { .. }
            | Self::Tiering
            | Self::Backup
            | Self::SecurityAltered(_)
            | Self::ListenersRegistered { .. } => false,
        }
    }
}

/// The metadata of a cluster.
///
/// # Invariants
///
/// - Topic names are unique, treating `.` and `_` as equal.
/// - Every topic has a partition and every partition has a replica. A partition's replicas are on distinct registered
///   brokers and have distinct ids below `next_replica`.
/// - Each Raft group belongs to one partition. No group listed in a tombstone is in use.
/// - Ids are derived from applied log indexes.
/// - A topic was created after the previous topic with its name was deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Image {
    pub(super) cluster: ClusterId,
    pub(super) applied: Index,
    pub(super) digest: u64,
    pub(super) brokers: BTreeMap<NodeId, BrokerInfo>,
    pub(super) topics: BTreeMap<TopicId, TopicInfo>,
    /// Keyed by the log index of the deletion.
    pub(super) tombstones: BTreeMap<Index, Tombstone>,
    /// The target members of the controller's Raft group.
    pub(super) controllers: BTreeMap<NodeId, Controller>,
    /// The replica id of the next controller member.
    pub(super) next_controller: ReplicaId,
    /// The cluster's feature level.
    pub(super) level: FeatureLevel,
    /// The dynamic configs of each broker that has any, and the cluster-wide defaults under `None`.
    pub(super) broker_configs: BTreeMap<Option<NodeId>, Overrides>,
    /// The configs of each group that has any. They outlive the group, as in Kafka.
    pub(super) group_configs: BTreeMap<String, Overrides>,
    pub(super) security: SecurityState,
    pub(crate) members: MembersState,
    pub(super) moves: MovesState,
    pub(super) tiering: TieringState,
    pub(crate) retention: RetentionState,
    pub(crate) backups: BackupsState,
    // The remaining fields are derived from those above.
    pub(crate) delete_delays: DeleteDelays,
    names: BTreeMap<String, TopicId>,
    unified: BTreeMap<String, TopicId>,
    groups: BTreeMap<RaftGroupId, (TopicId, i32)>,
    tombstone_index: BTreeMap<TopicId, Index>,
    /// The log index of the last deletion of each topic name.
    last_deletions: BTreeMap<String, Index>,
    tombstone_groups: u64,
}

/// Returns the names of the topics from `first` on, in ascending order.
pub(crate) fn topic_names_from<'a>(image: &'a Image, first: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    image.names.range::<str, _>((Bound::Included(first), Bound::Unbounded)).map(|(name, _)| name.as_str())
}

/// Returns the first producer id of a block allocated at `index`. All ids allocated earlier are lower.
///
/// # Panics
/// If the id overflows.
pub(super) fn first_producer_id(index: Index) -> ProducerId {
    let first = i64::try_from(index.0).ok().and_then(|index| index.checked_mul(i64::from(PRODUCER_IDS_PER_BLOCK)));
    ProducerId(first.expect("log indexes exhausted"))
}

impl Image {
    /// The image of a cluster whose log is empty.
    pub fn new(cluster: ClusterId) -> Self {
        Self {
            cluster,
            applied: Index(0),
            digest: 0,
            brokers: BTreeMap::new(),
            topics: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            controllers: BTreeMap::new(),
            next_controller: ReplicaId(1),
            level: FeatureLevel::FIRST,
            broker_configs: BTreeMap::new(),
            group_configs: BTreeMap::new(),
            security: SecurityState::default(),
            members: MembersState::default(),
            moves: MovesState::default(),
            tiering: TieringState::default(),
            retention: RetentionState::default(),
            backups: BackupsState::default(),
            delete_delays: DeleteDelays::default(),
            names: BTreeMap::new(),
            unified: BTreeMap::new(),
            groups: BTreeMap::new(),
            tombstone_index: BTreeMap::new(),
            last_deletions: BTreeMap::new(),
            tombstone_groups: 0,
        }
    }

    /// Sets the feature level and the controller members that the cluster was bootstrapped with.
    ///
    /// # Panics
    /// If the image already has controller members.
    #[must_use]
    pub fn with_initial_members(
        mut self,
        level: FeatureLevel,
        members: impl IntoIterator<Item = (NodeId, Controller)>,
    ) -> Self {
        assert!(self.controllers.is_empty(), "the initial controller members are set once");
        self.level = level;
        self.controllers.extend(members);
        let last = self.controllers.values().map(|member| member.replica.0).max().unwrap_or(0);
        self.next_controller = ReplicaId(last + 1);
        self
    }

    /// Returns the target members of the controller's Raft group.
    pub fn controllers(&self) -> &BTreeMap<NodeId, Controller> {
        &self.controllers
    }

    /// Returns the cluster's feature level.
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// Returns the `kind` field for a CreateTopic command. Commands below feature level 1 cannot encode it.
    pub(crate) fn encodable_kind(&self, kind: TopicKind) -> Option<TopicKind> {
        (self.level > FeatureLevel::FIRST).then_some(kind)
    }

    /// Returns the cluster id.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The last log index that was applied; zero if none was.
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// Returns a hash chained over every applied index, command and result. It is equal on brokers that applied the
    /// same log.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The registered brokers.
    pub fn brokers(&self) -> &BTreeMap<NodeId, BrokerInfo> {
        &self.brokers
    }

    /// Returns whether the controller has fenced a broker because it stopped or has been silent for its session timeout.
    pub fn is_fenced(&self, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|broker| broker.fenced)
    }

    /// The topics.
    pub fn topics(&self) -> &BTreeMap<TopicId, TopicInfo> {
        &self.topics
    }

    /// The topics, ascending by name.
    pub fn topics_by_name(&self) -> impl Iterator<Item = &TopicInfo> {
        self.names.values().map(|id| &self.topics[id])
    }

    /// The topic with this id.
    pub fn topic(&self, id: TopicId) -> Option<&TopicInfo> {
        self.topics.get(&id)
    }

    /// The topic that currently has this name.
    pub fn topic_named(&self, name: &str) -> Option<&TopicInfo> {
        self.names.get(name).map(|id| &self.topics[id])
    }

    /// Looks up a topic by name or id.
    pub fn find(&self, topic: &TopicRef) -> Option<&TopicInfo> {
        match topic {
            TopicRef::Name(name) => self.topic_named(name),
            TopicRef::Id(id) => self.topic(*id),
        }
    }

    /// Returns the topic whose name equals `name` when `.` and `_` are treated as equal.
    pub(super) fn collision(&self, name: &str) -> Option<&TopicInfo> {
        self.unified.get(&names::unified(name)).map(|id| &self.topics[id])
    }

    /// Returns the topic, partition index and partition that a Raft group replicates.
    pub fn partition_of(&self, group: RaftGroupId) -> Option<(&TopicInfo, i32, &PartitionInfo)> {
        let (id, partition) = self.groups.get(&group)?;
        let topic = &self.topics[id];
        Some((topic, *partition, &topic.partitions[usize::try_from(*partition).expect("not negative")]))
    }

    /// Returns the partition of a Raft group that exists.
    pub(super) fn partition_mut(&mut self, group: RaftGroupId) -> &mut PartitionInfo {
        let (id, index) = self.groups[&group];
        &mut self.topics.get_mut(&id).expect("every partition has a topic").partitions[index.unsigned_abs() as usize]
    }

    /// Returns the total number of partitions in the cluster.
    pub fn partitions(&self) -> usize {
        self.groups.len()
    }

    /// Returns the replicas assigned to a broker, including those that are being removed, ordered by Raft group.
    pub fn replicas_on(&self, node: NodeId) -> impl Iterator<Item = (RaftGroupId, ReplicaId)> {
        self.groups.keys().filter_map(move |group| {
            let (_, _, partition) = self.partition_of(*group)?;
            Some((*group, self.replica_on(partition, node)?))
        })
    }

    /// The tombstone of a deleted topic, while it is kept.
    pub fn tombstone(&self, id: TopicId) -> Option<&Tombstone> {
        self.tombstone_index.get(&id).map(|index| &self.tombstones[index])
    }

    /// The index at which the last topic of this name was deleted, while its tombstone is kept.
    pub fn last_deletion(&self, name: &str) -> Option<Index> {
        self.last_deletions.get(name).copied()
    }

    /// The retained tombstones, keyed by the log index of the deletion.
    pub fn tombstones(&self) -> &BTreeMap<Index, Tombstone> {
        &self.tombstones
    }

    /// Returns the id of the topic created at `index`: a version 8 UUID (RFC 9562) built from the index and 64 bits of
    /// the cluster id. As in Kafka, its text form never starts with a dash.
    pub(super) fn topic_id(&self, index: Index) -> TopicId {
        assert!(index.0 < 1 << 62, "log indexes exhausted");
        let cluster = u64::from_be_bytes(std::array::from_fn(|at| self.cluster.0[at]));
        let high = (mix(cluster) & !(1 << 63) & !0xf000) | 0x8000;
        let low = (0b10 << 62) | index.0;
        let mut id = [0; 16];
        id[..8].copy_from_slice(&high.to_be_bytes());
        id[8..].copy_from_slice(&low.to_be_bytes());
        TopicId(id)
    }

    /// Returns whether the topic is known to be deleted.
    ///
    /// An absent topic may instead be newer than this image. The creation index at the end of the id distinguishes the
    /// two cases.
    pub fn has_deleted(&self, id: TopicId) -> bool {
        let created = u64::from_be_bytes(std::array::from_fn(|at| id.0[8 + at])) & (u64::MAX >> 2);
        id != TopicId::ZERO && created <= self.applied.0 && self.topic(id).is_none()
    }

    /// Returns whether the topic of a partition was deleted. False for one that is too new for this image.
    pub(crate) fn has_deleted_partition(&self, group: RaftGroupId) -> bool {
        Self::created_at(group) <= self.applied && !self.groups.contains_key(&group)
    }

    /// Returns the Raft group id of a partition created at `index`. It is never the controller's id 0, because log
    /// indexes start at 1.
    pub(super) fn group_id(index: Index, partition: u32) -> RaftGroupId {
        const { assert!(TOPIC_PARTITIONS_MAX <= 1 << GROUP_PARTITION_BITS) };
        assert!(index.0 >= 1 && index.0 < 1 << (64 - GROUP_PARTITION_BITS), "log indexes exhausted");
        assert!(partition < 1 << GROUP_PARTITION_BITS, "partition numbers exhausted");
        RaftGroupId((index.0 << GROUP_PARTITION_BITS) | u64::from(partition))
    }

    /// Returns the log index at which a Raft group was created.
    pub(super) fn created_at(group: RaftGroupId) -> Index {
        Index(group.0 >> GROUP_PARTITION_BITS)
    }

    /// Adds a topic and updates the lookup maps.
    pub(super) fn insert_topic(&mut self, topic: TopicInfo) {
        for (partition, info) in (0..).zip(&topic.partitions) {
            let former = self.groups.insert(info.group, (topic.id, partition));
            assert!(former.is_none(), "Raft group id {} is already in use", info.group);
        }
        self.delete_delays.add(&topic.configs);
        assert!(self.names.insert(topic.name.clone(), topic.id).is_none(), "topic names are unique");
        assert!(self.unified.insert(names::unified(&topic.name), topic.id).is_none(), "topic names do not collide");
        assert!(self.topics.insert(topic.id, topic).is_none(), "topic ids are unique");
    }

    /// Adds partitions to a topic.
    pub(super) fn add_partitions(&mut self, id: TopicId, partitions: Vec<PartitionInfo>) {
        let topic = self.topics.get_mut(&id).expect("the topic exists");
        for partition in partitions {
            let former = self.groups.insert(partition.group, (id, topic.partition_count()));
            assert!(former.is_none(), "Raft group id {} is already in use", partition.group);
            topic.partitions.push(partition);
        }
    }

    /// Removes a topic and updates the lookup maps.
    pub(super) fn remove_topic(&mut self, id: TopicId) -> TopicInfo {
        let topic = self.topics.remove(&id).expect("the topic exists");
        self.delete_delays.remove(&topic.configs);
        self.names.remove(&topic.name);
        self.unified.remove(&names::unified(&topic.name));
        for partition in &topic.partitions {
            self.groups.remove(&partition.group);
        }
        topic
    }

    /// Adds a tombstone, and drops the oldest while there are too many.
    pub(super) fn add_tombstone(&mut self, index: Index, tombstone: Tombstone) {
        self.tombstone_groups += tombstone.groups.len() as u64;
        assert!(self.tombstone_index.insert(tombstone.id, index).is_none(), "a topic is deleted once");
        self.last_deletions.insert(tombstone.name.clone(), index);
        assert!(self.tombstones.insert(index, tombstone).is_none(), "an index is applied once");
        while self.tombstone_groups > TOMBSTONE_GROUPS_MAX && self.tombstones.len() > 1 {
            let (index, oldest) = self.tombstones.pop_first().expect("there is more than one tombstone");
            self.tombstone_groups -= oldest.groups.len() as u64;
            self.tombstone_index.remove(&oldest.id);
            if self.last_deletions.get(&oldest.name) == Some(&index) {
                self.last_deletions.remove(&oldest.name);
            }
        }
    }

    /// Asserts the invariants of [`Image`].
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check(&self) {
        assert_eq!(self.names.len(), self.topics.len(), "topic names are unique");
        assert_eq!(self.unified.len(), self.topics.len(), "topic names are unique when . and _ are treated as equal");
        let mut partitions = 0;
        let mut delete_delays = DeleteDelays::default();
        for (id, topic) in &self.topics {
            delete_delays.add(&topic.configs);
            assert_eq!(*id, topic.id);
            assert_eq!(self.names.get(&topic.name), Some(id));
            assert_eq!(self.unified.get(&names::unified(&topic.name)), Some(id));
            assert!(topic.created_index <= self.applied, "topic ids are derived from applied indexes");
            assert_eq!(*id, self.topic_id(topic.created_index));
            assert!(
                topic.former_deleted.is_none_or(|index| index < topic.created_index),
                "a topic is created after its predecessor is deleted"
            );
            assert!(!topic.partitions.is_empty(), "every topic has a partition");
            assert!(names::validate(&topic.name).is_ok(), "a topic has a legal name");
            assert!(validate_all(&topic.configs, self.level).is_ok(), "configs were validated");
            for (number, partition) in (0..).zip(&topic.partitions) {
                partitions += 1;
                assert_eq!(
                    self.groups.get(&partition.group),
                    Some(&(*id, number)),
                    "a Raft group belongs to one partition"
                );
                assert!((Index(1)..=self.applied).contains(&Self::created_at(partition.group)));
                self.check_replicas(partition);
            }
        }
        for BrokerInfo { window, .. } in self.brokers.values() {
            let span = window.applied.first().zip(window.applied.last()).map(|(first, last)| last - first);
            assert!(span < Some(ORIGIN_WINDOW), "sequence numbers fit in the deduplication window");
        }
        let mut members: Vec<ReplicaId> = self.controllers.values().map(|member| member.replica).collect();
        members.shared_sort();
        assert!(members.windows(2).all(|pair| pair[0] < pair[1]), "controller replica ids are distinct");
        let assigned = ReplicaId(1)..self.next_controller;
        assert!(
            members.iter().all(|member| assigned.contains(member)),
            "controller replica ids are below next_controller"
        );
        assert_eq!(self.groups.len(), partitions);
        assert_eq!(self.delete_delays, delete_delays);
        assert!(self.has_consistent_moves(), "the moves agree with their partitions");
        assert!(self.has_consistent_tiering(), "the generations and purges agree with their topics");
        assert_eq!(self.tombstone_index.len(), self.tombstones.len());
        for (index, tombstone) in &self.tombstones {
            assert!(*index <= self.applied);
            assert_eq!(self.tombstone_index.get(&tombstone.id), Some(index));
            assert!(!self.topics.contains_key(&tombstone.id), "a deleted topic is not in the image");
            assert!(
                tombstone.groups.iter().all(|group| !self.groups.contains_key(group)),
                "the Raft groups of a deleted topic are not in use"
            );
        }
        let tombstone_index: u64 = self.tombstones.values().map(|tombstone| tombstone.groups.len() as u64).sum();
        assert_eq!(self.tombstone_groups, tombstone_index);
        let last: VecMap<&str, Index> =
            self.tombstones.iter().map(|(index, tombstone)| (tombstone.name.as_str(), *index)).collect();
        assert!(last.into_iter().eq(self.last_deletions.iter().map(|(name, index)| (name.as_str(), *index))));
    }

    fn check_replicas(&self, partition: &PartitionInfo) {
        let founding = sorted_distinct(partition.founding.iter().map(|(_, replica)| *replica));
        let assigned = founding.iter().filter(|replica| (1..partition.next_replica.0).contains(&replica.0));
        assert_eq!(
            assigned.count(),
            partition.founding.len(),
            "initial replica ids are distinct and below next_replica"
        );
        assert!(!partition.replicas.is_empty(), "every partition has a replica");
        assert!(!partition.founding.is_empty(), "every partition has an initial replica");
        let mut nodes = BTreeSet::new();
        let mut replicas = BTreeSet::new();
        for (node, replica) in &partition.replicas {
            assert!(self.brokers.contains_key(node), "replicas are on registered brokers");
            assert!(nodes.insert(*node) && replicas.insert(replica.0), "replicas are distinct");
            assert!(replica.0 >= 1 && *replica < partition.next_replica, "replica ids are below next_replica");
        }
    }
}

/// The number of low bits of a Raft group id that number the partitions created by one command. The high bits hold that
/// command's log index.
pub(super) const GROUP_PARTITION_BITS: u32 = 20;
