//! Encodes the metadata image for checkpoints of the controller's Raft group and for snapshot transfers.
//!
//! Decoding checks the image's invariants and rejects newer versions. Re-encoding a decoded image gives the same bytes,
//! provided they used the version of the image's feature level. Version 2 added `former_deleted`. Version 3 added the
//! feature level and topic kinds. Version 4 added fencing and dynamic broker configs. Version 5 added listeners, ACLs,
//! SCRAM credentials and quotas. Version 6 added the state of members and moves. Version 7 added group configs.
//! Version 8 added the starts of members. Version 9 added the state of tiered storage.
//!
//! Snapshots have no checksum. The code that stores or sends them adds one.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::command::{self, CommandError, TopicKind, wire::Origin};
use super::image::{
    BrokerInfo, Controller, GROUP_PARTITION_BITS, Image, OriginWindow, PartitionInfo, Tombstone, TopicInfo,
};
use super::{ORIGIN_WINDOW, backups, configs, members, moves, names, retention_state, tiering};
use crate::collections::CollectTree;
use crate::id::{ClusterId, DirectoryId, Index, NodeId, RaftGroupId, ReplicaId, TopicId};
use crate::level::FeatureLevel;
use crate::security::wire::StateRecord;

/// An error from decoding a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotError {
    /// The bytes are not the expected protobuf message.
    Malformed(String),
    /// The format version is not supported, usually because a newer broker wrote the snapshot.
    Version(u32),
    /// A field is missing, out of range or inconsistent with other fields.
    Field(&'static str),
}

impl SnapshotError {
    /// The snapshot has a field or a feature level that this broker does not know. A level need not have a format
    /// version of its own.
    const UNKNOWN_FIELD: Self = Self::Field("field (unknown to this broker)");

    /// Returns whether a newer broker has written the snapshot, which is then not damaged.
    pub(crate) fn is_newer(&self) -> bool {
        matches!(self, Self::Version(_)) || *self == Self::UNKNOWN_FIELD
    }
}

impl std::fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Malformed(reason) => write!(f, "malformed controller snapshot: {reason}"),
            Self::Version(version) => {
                write!(f, "controller snapshot version {version} is not supported by this broker")
            }
            Self::Field(field) => write!(f, "controller snapshot has an invalid {field}"),
        }
    }
}

impl std::error::Error for SnapshotError {}

impl From<CommandError> for SnapshotError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Malformed(reason) => Self::Malformed(reason),
            CommandError::Version(version) => Self::Version(version),
            CommandError::Field(field) => Self::Field(field),
        }
    }
}

impl Image {
    /// Returns the snapshot format version of the image's feature level.
    pub(crate) fn version(&self) -> u32 {
        self.level.formats().image
    }

    /// Encodes the image. [`Image::decode`] is the inverse.
    pub fn encode(&self) -> Bytes {
        self.snapshot().encode_to_vec().into()
    }

    /// Asserts that the image survives an encoding round trip.
    pub(crate) fn check_snapshot(&self) {
        let read = Self::decode(self.encode(), self.level);
        assert!(read.as_ref().is_ok_and(|read| read == self), "the image survives an encoding round trip: {read:?}");
    }

    /// For a planted bug: encodes the image without its tombstones.
    pub(crate) fn encode_without_tombstones(&self) -> Bytes {
        Snapshot { tombstones: Vec::new(), ..self.snapshot() }.encode_to_vec().into()
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot {
            version: self.version(),
            cluster: Bytes::copy_from_slice(&self.cluster.0),
            applied: self.applied.0,
            digest: self.digest,
            brokers: self.brokers.iter().map(|(node, info)| Broker::from_info(*node, info)).collect(),
            topics: self.topics.values().map(|topic| Topic::from_info(topic, self.level)).collect(),
            tombstones: self
                .tombstones
                .iter()
                .map(|(index, tombstone)| TombstoneRecord::from_tombstone(*index, tombstone))
                .collect(),
            controllers: self.controllers.iter().map(|(node, member)| Member::from_info(*node, member)).collect(),
            controllers_ever: self.next_controller.0 - 1,
            level: self.level.0,
            security: StateRecord::new(&self.security),
            members: members::wire::StateRecord::new(&self.members),
            moves: moves::wire::StateRecord::new(&self.moves),
            tiering: tiering::wire::StateRecord::new(&self.tiering),
            retention: retention_state::StateRecord::new(&self.retention),
            backups: backups::StateRecord::new(&self.backups),
            group_configs: self
                .group_configs
                .iter()
                .map(|(group, configs)| GroupConfigs { group: group.clone(), configs: configs.clone() })
                .collect(),
            broker_configs: self
                .broker_configs
                .iter()
                .map(|(broker, configs)| BrokerConfigs { broker: broker.map(|node| node.0), configs: configs.clone() })
                .collect(),
        }
    }

    /// Decodes an image on a broker that supports feature levels up to `newest`.
    ///
    /// # Errors
    /// If the bytes are malformed or use a newer format.
    pub fn decode(bytes: Bytes, newest: FeatureLevel) -> Result<Self, SnapshotError> {
        let snapshot = decode_record(&bytes, newest)?;
        let mut image = Self::new(ClusterId(command::uuid(&snapshot.cluster, "cluster id")?));
        image.applied = Index(snapshot.applied);
        image.digest = snapshot.digest;
        image.level = FeatureLevel(snapshot.level);
        if snapshot.version > 2 && snapshot.version != image.version() {
            return Err(SnapshotError::Field("feature level"));
        }
        let next = snapshot.controllers_ever.checked_add(1).ok_or(SnapshotError::Field("controller"))?;
        image.next_controller = ReplicaId(next);
        for member in snapshot.controllers {
            let (node, member) = member.into_info()?;
            ascending(image.controllers.last_key_value().map(|(last, _)| *last), node, "controller")?;
            let taken = image.controllers.values().any(|other| other.replica == member.replica);
            if taken || member.replica.0 == 0 || member.replica >= image.next_controller {
                return Err(SnapshotError::Field("controller"));
            }
            image.controllers.insert(node, member);
        }
        for broker in snapshot.brokers {
            let (node, info) = broker.into_info()?;
            ascending(image.brokers.last_key_value().map(|(last, _)| *last), node, "broker")?;
            if info.fenced && image.level < FeatureLevel::BROKER_STATE {
                return Err(SnapshotError::Field("broker"));
            }
            image.brokers.insert(node, info);
        }
        for BrokerConfigs { broker, configs } in snapshot.broker_configs {
            let broker = broker.map(NodeId);
            ascending(image.broker_configs.last_key_value().map(|(last, _)| *last), broker, "broker config")?;
            if !image.may_have_broker_configs(broker, &configs) {
                return Err(SnapshotError::Field("broker config"));
            }
            image.broker_configs.insert(broker, configs);
        }
        let parse = |record: StateRecord| record.parse().filter(|_| image.level >= FeatureLevel::SECURITY);
        let security = snapshot.security.map_or(Some(Default::default()), parse);
        image.security = security.ok_or(SnapshotError::Field("security state"))?;
        for topic in snapshot.topics {
            let topic = topic.into_info(&image)?;
            ascending(image.topics.last_key_value().map(|(last, _)| *last), topic.id, "topic")?;
            if image.collision(&topic.name).is_some() {
                return Err(SnapshotError::Field("topic name"));
            }
            if topic.partitions.iter().any(|partition| image.partition_of(partition.group).is_some()) {
                return Err(SnapshotError::Field("group"));
            }
            image.insert_topic(topic);
        }
        for record in snapshot.tombstones {
            let (index, tombstone) = record.into_tombstone()?;
            ascending(image.tombstones.last_key_value().map(|(last, _)| *last), index, "tombstone")?;
            let exists = image.topic(tombstone.id).is_some() || image.tombstone(tombstone.id).is_some();
            let used = tombstone.groups.iter().any(|group| image.partition_of(*group).is_some());
            if index > image.applied || exists || used {
                return Err(SnapshotError::Field("tombstone"));
            }
            image.add_tombstone(index, tombstone);
        }
        image.retention = decode_retention(snapshot.retention, image.level)?;
        if let Some(record) = snapshot.backups {
            image.backups = record.parse(image.level).ok_or(SnapshotError::Field("record of backups"))?;
        }
        let image = image.with_tiering(snapshot.tiering)?;
        image.with_scaling_state(snapshot.members, snapshot.moves)?.with_group_configs(snapshot.group_configs)
    }

    /// Adds the state of version 9 to an image whose topics are decoded.
    fn with_tiering(mut self, record: Option<tiering::wire::StateRecord>) -> Result<Self, SnapshotError> {
        let invalid = || SnapshotError::Field("tiering state");
        if let Some(record) = record {
            self.tiering = record.parse().ok_or_else(invalid)?;
        }
        if self.has_consistent_tiering() { Ok(self) } else { Err(invalid()) }
    }

    /// Adds the state of version 7 to an image that is otherwise decoded.
    fn with_group_configs(mut self, groups: Vec<GroupConfigs>) -> Result<Self, SnapshotError> {
        for GroupConfigs { group, configs } in groups {
            ascending(self.group_configs.last_key_value().map(|(last, _)| last), &group, "group config")?;
            if !self.may_have_group_configs(&group, &configs) {
                return Err(SnapshotError::Field("group config"));
            }
            self.group_configs.insert(group, configs);
        }
        Ok(self)
    }

    /// Adds the state of version 6 to an image that is otherwise decoded.
    fn with_scaling_state(
        mut self,
        members: Option<members::wire::StateRecord>,
        moves: Option<moves::wire::StateRecord>,
    ) -> Result<Self, SnapshotError> {
        if self.level < FeatureLevel::SCALING && (members.is_some() || moves.is_some()) {
            return Err(SnapshotError::Field("feature level"));
        }
        if let Some(record) = members {
            self.members = record.parse().ok_or(SnapshotError::Field("member state"))?;
        }
        if let Some(record) = moves {
            self.moves = record.parse().ok_or(SnapshotError::Field("move"))?;
        }
        if !self.has_consistent_members() {
            return Err(SnapshotError::Field("member state"));
        }
        if !self.has_consistent_moves() {
            return Err(SnapshotError::Field("move"));
        }
        Ok(self)
    }
}

/// Decodes a snapshot's record, unless it has a version or a field that the level `newest` does not know.
fn decode_record(bytes: &Bytes, newest: FeatureLevel) -> Result<Snapshot, SnapshotError> {
    let snapshot = Snapshot::decode(bytes.clone()).map_err(|error| SnapshotError::Malformed(error.to_string()))?;
    if snapshot.version == 0 || snapshot.version > newest.formats().image {
        return Err(SnapshotError::Version(snapshot.version));
    }
    // Protobuf skips unknown fields silently, so detect them by length.
    if snapshot.encoded_len() < bytes.len() || snapshot.level > newest.0 {
        return Err(SnapshotError::UNKNOWN_FIELD);
    }
    if snapshot.version < 2 && snapshot.topics.iter().any(|topic| topic.former_deleted.is_some()) {
        return Err(SnapshotError::Field("former deletion"));
    }
    Ok(snapshot)
}

fn decode_retention(
    record: Option<retention_state::StateRecord>,
    level: FeatureLevel,
) -> Result<retention_state::RetentionState, SnapshotError> {
    match record.map(retention_state::StateRecord::parse) {
        None => Ok(retention_state::RetentionState::default()),
        Some(Some(state)) if level >= FeatureLevel::LAST_COPY => Ok(state),
        Some(_) => Err(SnapshotError::Field("retention state")),
    }
}

/// The canonical bytes of a broker, for digests.
pub(super) fn encode_broker(node: NodeId, info: &BrokerInfo) -> Vec<u8> {
    Broker::from_info(node, info).encode_to_vec()
}

/// The canonical bytes of a topic, for digests.
pub(super) fn encode_topic(topic: &TopicInfo, level: FeatureLevel) -> Vec<u8> {
    Topic::from_info(topic, level).encode_to_vec()
}

fn ascending<T: Ord>(last: Option<T>, next: T, field: &'static str) -> Result<(), SnapshotError> {
    if last.is_some_and(|last| last >= next) { Err(SnapshotError::Field(field)) } else { Ok(()) }
}

impl Broker {
    fn from_info(node: NodeId, info: &BrokerInfo) -> Self {
        Self {
            node: node.0,
            host: info.host.clone(),
            port: u32::from(info.port),
            rack: info.rack.clone(),
            directory: Bytes::copy_from_slice(&info.directory.0),
            boot: info.boot,
            retired: info.retired.iter().map(|directory| Bytes::copy_from_slice(&directory.0)).collect(),
            sequences: info.window.applied.iter().copied().collect(),
            fenced: info.fenced,
        }
    }

    fn into_info(self) -> Result<(NodeId, BrokerInfo), SnapshotError> {
        let mut window = OriginWindow::default();
        let within = match (self.sequences.first(), self.sequences.last()) {
            (Some(first), Some(last)) => last.checked_sub(*first).is_some_and(|span| span < ORIGIN_WINDOW),
            (None, _) | (_, None) => true,
        };
        if !within || !self.sequences.is_sorted_by(|left, right| left < right) {
            return Err(SnapshotError::Field("sequences"));
        }
        window.applied.extend(self.sequences);
        let directory = |bytes: &Bytes| Ok(DirectoryId(command::uuid(bytes, "directory")?));
        let retired = self.retired.iter().map(directory).collect::<Result<_, SnapshotError>>()?;
        let info = BrokerInfo {
            host: self.host,
            port: u16::try_from(self.port).map_err(|_| SnapshotError::Field("port"))?,
            rack: self.rack,
            directory: directory(&self.directory)?,
            boot: self.boot,
            retired,
            window,
            fenced: self.fenced,
        };
        Ok((command::node_id(self.node)?, info))
    }
}

impl Member {
    fn from_info(node: NodeId, member: &Controller) -> Self {
        Self {
            node: node.0,
            replica: member.replica.0,
            directory: Bytes::copy_from_slice(&member.directory.0),
            voter: member.voter,
            renewed: member.renewed,
        }
    }

    fn into_info(self) -> Result<(NodeId, Controller), SnapshotError> {
        let directory = DirectoryId(command::uuid(&self.directory, "directory")?);
        let (replica, voter, renewed) = (ReplicaId(self.replica), self.voter, self.renewed);
        let member = Controller { replica, directory, voter, renewed };
        Ok((command::node_id(self.node)?, member))
    }
}

impl Topic {
    fn from_info(info: &TopicInfo, level: FeatureLevel) -> Self {
        Self {
            id: Bytes::copy_from_slice(&info.id.0),
            name: info.name.clone(),
            configs: info.configs.clone(),
            created_index: info.created_index.0,
            former_deleted: info.former_deleted.map(|index| index.0),
            origin: Some(info.origin.into()),
            partitions: info.partitions.iter().map(Partition::from_info).collect(),
            kind: if level > FeatureLevel::FIRST { info.kind as u32 } else { 0 },
        }
    }

    fn into_info(self, image: &Image) -> Result<TopicInfo, SnapshotError> {
        let id = TopicId(command::uuid(&self.id, "topic id")?);
        let created_index = Index(self.created_index);
        if created_index.0 == 0 || created_index > image.applied || id != image.topic_id(created_index) {
            return Err(SnapshotError::Field("topic id"));
        }
        let former_deleted = self.former_deleted.map(Index);
        if former_deleted.is_some_and(|index| index.0 == 0 || index >= created_index) {
            return Err(SnapshotError::Field("former deletion"));
        }
        names::validate(&self.name).map_err(|_| SnapshotError::Field("topic name"))?;
        if configs::validate_all(&self.configs, image.level).is_err() {
            return Err(SnapshotError::Field("config"));
        }
        let partitions: Vec<PartitionInfo> =
            self.partitions.into_iter().map(|item| item.into_info(image)).collect::<Result<_, _>>()?;
        if partitions.is_empty() || partitions.len() > crate::limits::TOPIC_PARTITIONS_MAX as usize {
            return Err(SnapshotError::Field("partitions"));
        }
        let groups = partitions.iter().map(|partition| partition.group).collect_set();
        if groups.len() != partitions.len() {
            return Err(SnapshotError::Field("group"));
        }
        Ok(TopicInfo {
            id,
            name: self.name,
            kind: if self.kind == 0 { TopicKind::Records } else { TopicKind::from_code(self.kind)? },
            configs: self.configs,
            created_index,
            former_deleted,
            origin: command::origin(self.origin)?,
            partitions,
        })
    }
}

impl Partition {
    fn from_info(info: &PartitionInfo) -> Self {
        // The initial replicas almost always equal the current ones, and are omitted in that case.
        let founding = if info.founding == info.replicas { &[][..] } else { &info.founding };
        Self {
            group: info.group.0,
            nodes: info.replicas.iter().map(|(node, _)| node.0).collect(),
            replicas: info.replicas.iter().map(|(_, replica)| replica.0).collect(),
            next_replica: info.next_replica.0,
            founding_nodes: founding.iter().map(|(node, _)| node.0).collect(),
            founding_replicas: founding.iter().map(|(_, replica)| replica.0).collect(),
        }
    }

    fn into_info(self, image: &Image) -> Result<PartitionInfo, SnapshotError> {
        let created_at = self.group >> GROUP_PARTITION_BITS;
        if created_at == 0 || created_at > image.applied.0 {
            return Err(SnapshotError::Field("group"));
        }
        let distinct = |numbers: &[u64]| numbers.iter().copied().collect_set().len() == numbers.len();
        let nodes: Vec<u64> = self.nodes.iter().copied().map(u64::from).collect();
        let valid = !nodes.is_empty()
            && nodes.len() == self.replicas.len()
            && distinct(&nodes)
            && distinct(&self.replicas)
            && self.nodes.iter().all(|node| image.brokers.contains_key(&NodeId(*node)))
            && self.replicas.iter().all(|replica| (1..self.next_replica).contains(replica))
            && self.founding_nodes.len() == self.founding_replicas.len()
            && distinct(&self.founding_replicas)
            && self.founding_replicas.iter().all(|replica| (1..self.next_replica).contains(replica));
        if !valid {
            return Err(SnapshotError::Field("replicas"));
        }
        let pairs = |nodes: Vec<u32>, replicas: Vec<u64>| -> Vec<(NodeId, ReplicaId)> {
            nodes.into_iter().map(NodeId).zip(replicas.into_iter().map(ReplicaId)).collect()
        };
        let replicas = pairs(self.nodes, self.replicas);
        let founding = pairs(self.founding_nodes, self.founding_replicas);
        // Accept only the canonical encoding, which omits initial replicas that equal the current ones.
        if founding == replicas {
            return Err(SnapshotError::Field("replicas"));
        }
        Ok(PartitionInfo {
            group: RaftGroupId(self.group),
            founding: if founding.is_empty() { replicas.clone() } else { founding },
            replicas,
            next_replica: ReplicaId(self.next_replica),
        })
    }
}

impl TombstoneRecord {
    fn from_tombstone(index: Index, tombstone: &Tombstone) -> Self {
        Self {
            index: index.0,
            id: Bytes::copy_from_slice(&tombstone.id.0),
            name: tombstone.name.clone(),
            groups: tombstone.groups.iter().map(|group| group.0).collect(),
            origin: Some(tombstone.origin.into()),
        }
    }

    fn into_tombstone(self) -> Result<(Index, Tombstone), SnapshotError> {
        let tombstone = Tombstone {
            id: TopicId(command::uuid(&self.id, "topic id")?),
            name: self.name,
            groups: self.groups.into_iter().map(RaftGroupId).collect(),
            origin: command::origin(self.origin)?,
        };
        Ok((Index(self.index), tombstone))
    }
}

// The protobuf messages. Field tags must never be reused.

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(bytes = "bytes", tag = "2")]
    cluster: Bytes,
    #[prost(uint64, tag = "3")]
    applied: u64,
    #[prost(fixed64, tag = "4")]
    digest: u64,
    #[prost(message, repeated, tag = "5")]
    brokers: Vec<Broker>,
    #[prost(message, repeated, tag = "6")]
    topics: Vec<Topic>,
    #[prost(message, repeated, tag = "7")]
    tombstones: Vec<TombstoneRecord>,
    #[prost(message, repeated, tag = "8")]
    controllers: Vec<Member>,
    #[prost(uint64, tag = "9")]
    controllers_ever: u64,
    /// Since version 3.
    #[prost(uint32, tag = "10")]
    level: u32,
    /// Since version 4.
    #[prost(message, repeated, tag = "11")]
    broker_configs: Vec<BrokerConfigs>,
    /// Since version 5.
    #[prost(message, optional, tag = "12")]
    security: Option<StateRecord>,
    /// Since version 6.
    #[prost(message, optional, tag = "13")]
    members: Option<members::wire::StateRecord>,
    /// Since version 6.
    #[prost(message, optional, tag = "14")]
    moves: Option<moves::wire::StateRecord>,
    /// Since version 7.
    #[prost(message, repeated, tag = "15")]
    group_configs: Vec<GroupConfigs>,
    /// Since version 9.
    #[prost(message, optional, tag = "16")]
    tiering: Option<tiering::wire::StateRecord>,
    /// Since version 12.
    #[prost(message, optional, tag = "40")]
    retention: Option<retention_state::StateRecord>,
    /// Since version 12.
    #[prost(message, optional, tag = "41")]
    backups: Option<backups::StateRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct GroupConfigs {
    #[prost(string, tag = "1")]
    group: String,
    #[prost(btree_map = "string, string", tag = "2")]
    configs: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct BrokerConfigs {
    /// Absent for the cluster-wide defaults.
    #[prost(uint32, optional, tag = "1")]
    broker: Option<u32>,
    #[prost(btree_map = "string, string", tag = "2")]
    configs: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct Member {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(uint64, tag = "2")]
    replica: u64,
    #[prost(bytes = "bytes", tag = "3")]
    directory: Bytes,
    #[prost(bool, tag = "4")]
    voter: bool,
    #[prost(uint64, tag = "5")]
    renewed: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Broker {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(string, tag = "2")]
    host: String,
    #[prost(uint32, tag = "3")]
    port: u32,
    #[prost(string, optional, tag = "4")]
    rack: Option<String>,
    #[prost(bytes = "bytes", tag = "5")]
    directory: Bytes,
    #[prost(uint64, tag = "6")]
    boot: u64,
    #[prost(bytes = "bytes", repeated, tag = "7")]
    retired: Vec<Bytes>,
    #[prost(uint64, repeated, tag = "8")]
    sequences: Vec<u64>,
    /// Since version 4.
    #[prost(bool, tag = "9")]
    fenced: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Topic {
    #[prost(bytes = "bytes", tag = "1")]
    id: Bytes,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(btree_map = "string, string", tag = "3")]
    configs: BTreeMap<String, String>,
    #[prost(uint64, tag = "4")]
    created_index: u64,
    #[prost(message, optional, tag = "5")]
    origin: Option<Origin>,
    #[prost(message, repeated, tag = "6")]
    partitions: Vec<Partition>,
    #[prost(uint64, optional, tag = "7")]
    former_deleted: Option<u64>,
    /// Since version 3.
    #[prost(uint32, tag = "8")]
    kind: u32,
}

#[derive(Clone, PartialEq, Message)]
struct Partition {
    #[prost(uint64, tag = "1")]
    group: u64,
    #[prost(uint32, repeated, tag = "2")]
    nodes: Vec<u32>,
    #[prost(uint64, repeated, tag = "3")]
    replicas: Vec<u64>,
    #[prost(uint64, tag = "4")]
    next_replica: u64,
    #[prost(uint32, repeated, tag = "5")]
    founding_nodes: Vec<u32>,
    #[prost(uint64, repeated, tag = "6")]
    founding_replicas: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct TombstoneRecord {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(bytes = "bytes", tag = "2")]
    id: Bytes,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(uint64, repeated, tag = "4")]
    groups: Vec<u64>,
    #[prost(message, optional, tag = "5")]
    origin: Option<Origin>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a valid snapshot with two controllers, two brokers, two topics and two tombstones.
    fn snapshot() -> Snapshot {
        let image = Image::new(ClusterId([7; 16]));
        let id = |index| Bytes::copy_from_slice(&image.topic_id(Index(index)).0);
        let origin = Some(command::Origin { node: NodeId(1), boot: 1, sequence: 1 }.into());
        let directory = |node: u32| Bytes::from(vec![node as u8; 16]);
        let member =
            |node: u32| Member { node, replica: node.into(), directory: directory(node), voter: true, renewed: 0 };
        let broker = |node| Broker {
            node,
            port: 1,
            directory: directory(node),
            sequences: vec![1, ORIGIN_WINDOW],
            ..Broker::default()
        };
        let partition = |group| Partition {
            group,
            nodes: vec![1, 2],
            replicas: vec![1, 3],
            next_replica: 4,
            ..Partition::default()
        };
        let topic = |index: u64| Topic {
            id: id(index),
            name: format!("t{index}"),
            created_index: index,
            former_deleted: Some(1),
            origin: origin.clone(),
            partitions: (0..2).map(|at| partition(index << GROUP_PARTITION_BITS | at)).collect(),
            ..Topic::default()
        };
        let record = |index: u64| TombstoneRecord {
            index,
            id: id(index - 5),
            name: "t".into(),
            groups: vec![index],
            origin: origin.clone(),
        };
        let mut topics = vec![topic(5), topic(9)];
        topics.sort_by(|item, other| item.id.cmp(&other.id));
        topics[0].partitions[1].founding_nodes = vec![1, 2];
        topics[0].partitions[1].founding_replicas = vec![1, 2];
        Snapshot {
            applied: 9,
            controllers: vec![member(1), member(2)],
            controllers_ever: 2,
            brokers: vec![broker(1), broker(2)],
            topics,
            tombstones: vec![record(8), record(9)],
            ..image.snapshot()
        }
    }

    fn read(snapshot: &Snapshot) -> Result<Image, SnapshotError> {
        Image::decode(snapshot.encode_to_vec().into(), FeatureLevel::NEWEST)
    }

    #[track_caller]
    fn assert_rejected(field: &'static str, corrupt: fn(&mut Snapshot)) {
        let mut snapshot = snapshot();
        corrupt(&mut snapshot);
        assert_eq!(read(&snapshot).err(), Some(SnapshotError::Field(field)));
    }

    #[test]
    fn unmodified_snapshot_round_trips() {
        assert_eq!(read(&snapshot()).map(|image| image.snapshot()), Ok(snapshot()));
    }

    #[test]
    fn invalid_brokers_and_controllers_are_rejected() {
        assert_rejected("controller", |it| it.controllers.reverse());
        assert_rejected("controller", |it| it.controllers[1].node = 1);
        assert_rejected("controller", |it| it.controllers[1].replica = 0);
        assert_rejected("controller", |it| it.controllers[1].replica = 1);
        assert_rejected("controller", |it| it.controllers[1].replica = 3);
        assert_rejected("broker", |it| it.brokers.reverse());
        assert_rejected("broker config", |it| it.broker_configs.push(BrokerConfigs::default()));
        assert_rejected("broker", |it| it.brokers[0].fenced = true);
        assert_rejected("sequences", |it| it.brokers[0].sequences = vec![1, ORIGIN_WINDOW + 1]);
        assert_rejected("sequences", |it| it.brokers[0].sequences = vec![1, 1]);
        assert_rejected("port", |it| it.brokers[0].port = 1 << 16);
    }

    #[test]
    fn invalid_topics_and_tombstones_are_rejected() {
        assert_rejected("feature level", |it| it.version = 3);
        assert_rejected("former deletion", |it| it.version = 1);
        assert_rejected("topic", |it| it.topics.reverse());
        assert_rejected("topic id", |it| it.applied = 8);
        assert_rejected("topic id", |it| it.topics[0].created_index = 4);
        assert_rejected("former deletion", |it| it.topics[0].former_deleted = Some(0));
        assert_rejected("former deletion", |it| it.topics[0].former_deleted = Some(it.topics[0].created_index));
        assert_rejected("topic name", |it| it.topics[0].name.clear());
        assert_rejected("config", |it| it.topics[0].configs = [("no.such".into(), "1".into())].into());
        assert_rejected("tombstone", |it| it.tombstones.reverse());
        assert_rejected("tombstone", |it| it.tombstones[1].index = 10);
        assert_rejected("tombstone", |it| it.tombstones[1].id = it.topics[0].id.clone());
        assert_rejected("tombstone", |it| it.tombstones[1].id = it.tombstones[0].id.clone());
        assert_rejected("tombstone", |it| it.tombstones[1].groups = vec![it.topics[0].partitions[0].group]);
    }

    #[test]
    fn invalid_partitions_are_rejected() {
        fn last(snapshot: &mut Snapshot) -> &mut Partition {
            &mut snapshot.topics[0].partitions[1]
        }
        assert_rejected("partitions", |it| it.topics[0].partitions.clear());
        assert_rejected("group", |it| last(it).group -= 1);
        assert_rejected("group", |it| last(it).group = it.topics[1].partitions[0].group);
        assert_rejected("group", |it| last(it).group = 1);
        assert_rejected("group", |it| last(it).group = 10 << GROUP_PARTITION_BITS);
        assert_rejected("replicas", |it| (last(it).nodes, last(it).replicas) = (vec![], vec![]));
        assert_rejected("replicas", |it| last(it).nodes = vec![1]);
        assert_rejected("replicas", |it| last(it).nodes = vec![1, 1]);
        assert_rejected("replicas", |it| last(it).nodes = vec![1, 3]);
        assert_rejected("replicas", |it| last(it).replicas = vec![1, 1]);
        assert_rejected("replicas", |it| last(it).replicas = vec![1, 4]);
        assert_rejected("replicas", |it| last(it).founding_replicas = vec![1]);
        assert_rejected("replicas", |it| last(it).founding_replicas = vec![1, 1]);
        assert_rejected("replicas", |it| last(it).founding_replicas = vec![1, 3]);
        assert_rejected("replicas", |it| last(it).founding_replicas = vec![1, 4]);
    }
}
