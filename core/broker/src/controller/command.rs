//! The commands in the controller's log, and their encoding.
//!
//! Each command is encoded in the lowest format version that can represent it, so existing commands keep their bytes
//! and meaning when a version is added. The cluster's feature level determines which versions may be written
//! ([`crate::level`]).
//!
//! Decoding never panics, checks that numbers are in range and ids have the right length, and rejects newer versions.
//! Semantic validation happens in [`Image::apply`](super::image::Image::apply).

mod security;
pub(super) mod wire;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use super::backups;
pub use super::backups::RecordBackup;
use super::members::{self, MembersCommand};
use super::moves::{self, MovesCommand};
pub use super::origin::Origin;
use super::tiering;
pub use super::tiering::TieringCommand;
pub use super::tiering::counter::CounterCommand;
use crate::collections::CollectTree;
use crate::id::{DirectoryId, Index, NodeId, RaftGroupId, TopicId};
use crate::level::FeatureLevel;
pub use security::{AlterSecurity, RegisterListeners};

/// One entry of the controller's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Register a broker. Proposed at every startup and whenever the registration changes.
    RegisterBroker(RegisterBroker),
    /// Create a topic.
    CreateTopic(CreateTopic),
    /// Delete a topic.
    DeleteTopic(DeleteTopic),
    /// Allocate a block of producer ids to a broker.
    AllocateProducerIds(AllocateProducerIds),
    /// Admit a new broker, or a known broker whose disk was replaced.
    AdmitBroker(AdmitBroker),
    /// Give a broker new replica ids in partitions after its journal was damaged.
    RenewReplicas(RenewReplicas),
    /// Give a broker a new replica id in the controller's Raft group after its journal was damaged.
    RenewController(RenewController),
    /// Raise the feature level.
    RaiseLevel(RaiseLevel),
    /// Change the configs of a topic.
    AlterConfigs(AlterConfigs),
    /// Add partitions to a topic.
    CreatePartitions(CreatePartitions),
    /// Fence or unfence a broker.
    FenceBroker(FenceBroker),
    /// Change the dynamic configs of a broker, or their cluster-wide defaults.
    AlterBrokerConfigs(AlterBrokerConfigs),
    /// Change ACLs, SCRAM credentials or quotas.
    AlterSecurity(AlterSecurity),
    /// Register a broker's listeners, and whether it enforces ACLs.
    RegisterListeners(RegisterListeners),
    /// Change the brokers of the cluster or their roles.
    Members(MembersCommand),
    /// Start, cancel or finish moves of replicas.
    Moves(MovesCommand),
    /// Change the configs of a group.
    AlterGroupConfigs(AlterGroupConfigs),
    /// Record the marker of the object store, or the end of a purge.
    Tiering(TieringCommand),
    /// Record that a backup was stored.
    RecordBackup(RecordBackup),
}

/// Registers a broker's id, address and data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegisterBroker {
    /// The broker id.
    pub node: NodeId,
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
    /// The settings for retention, compaction and expiry that the broker was started with. `None` below feature level
    /// 17.
    pub retention: Option<BTreeMap<String, String>>,
}

/// Creates a topic. The name and counts are unvalidated client input until the command is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreateTopic {
    /// Identifies the command for deduplication.
    pub origin: Origin,
    /// The topic name.
    pub name: String,
    /// The number of partitions, or -1 for the default.
    pub partitions: i32,
    /// The number of replicas per partition, or -1 for the default.
    pub replication_factor: i16,
    /// A manual replica assignment, which requires both counts to be -1. If empty, the controller places the replicas.
    pub assignment: Vec<Assigned>,
    /// The topic's config overrides.
    pub configs: BTreeMap<String, String>,
    /// The proposing broker's defaults. They are part of the command so that all brokers apply the same values.
    pub defaults: Defaults,
    /// Whether producers of a deleted topic with the same name may continue their sequence numbers in this topic.
    /// Always false in version 1 commands.
    pub heirs: bool,
    /// The topic's purpose. `None` in commands written below feature level 1, where it means [`TopicKind::Records`].
    pub kind: Option<TopicKind>,
    /// The most partitions that the cluster has memory for, according to the proposing broker. Requires feature level 17.
    pub partitions_max: Option<u64>,
}

/// The purpose of a topic. It is fixed at creation and never inferred from the name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TopicKind {
    /// An ordinary topic that stores client records.
    Records = 1,
    /// The internal topic that stores consumer group metadata and committed offsets.
    Offsets = 2,
    /// The internal topic that stores the state of transactional ids.
    Transactions = 3,
}

impl TopicKind {
    pub(super) fn from_code(code: u32) -> Result<Self, CommandError> {
        match code {
            1 => Ok(Self::Records),
            2 => Ok(Self::Offsets),
            3 => Ok(Self::Transactions),
            _ => Err(CommandError::Field("topic kind")),
        }
    }
}

/// One partition of a manual replica assignment, as sent by the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assigned {
    /// The partition index.
    pub partition: i32,
    /// The brokers, the preferred leader first.
    pub brokers: Vec<i32>,
}

/// The values used for counts of -1 in a [`CreateTopic`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Defaults {
    /// The number of partitions (Kafka: `num.partitions`).
    pub partitions: i32,
    /// The number of replicas (Kafka: `default.replication.factor`), capped at the number of brokers.
    pub replication_factor: i16,
}

impl Default for Defaults {
    fn default() -> Self {
        Self { partitions: 1, replication_factor: 3 }
    }
}

/// Deletes a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeleteTopic {
    /// Identifies the command for deduplication.
    pub origin: Origin,
    /// The topic to delete.
    pub topic: TopicRef,
}

/// A reference to a topic, by name or by id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TopicRef {
    /// The topic that currently has this name.
    Name(String),
    /// The topic with this id.
    Id(TopicId),
}

/// Allocates a block of producer ids to the proposing broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AllocateProducerIds {
    /// Identifies the command for deduplication.
    pub origin: Origin,
}

/// Admits a broker that started on an empty disk: a new broker, or a known one whose disk was replaced.
///
/// A known broker gets new replica ids in all its Raft groups, because it has lost the votes and entries that it
/// acknowledged under the old ids.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdmitBroker {
    /// Identifies the command for deduplication.
    pub origin: Origin,
    /// The broker to admit.
    pub node: NodeId,
    /// The id of the broker's new data directory.
    pub directory: DirectoryId,
}

/// Gives a broker new replica ids in the partitions whose votes and entries it may have lost to journal damage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenewReplicas {
    /// Identifies the command for deduplication. The proposing broker is the one whose replicas are renewed.
    pub origin: Origin,
    /// The id of the broker's data directory.
    pub directory: DirectoryId,
    /// The affected Raft groups.
    pub lost: Lost,
    /// The last controller log index known to the broker. Raft groups created after it had no state to lose.
    pub known: Index,
}

/// The Raft groups in which a broker has lost state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lost {
    /// Only these groups.
    Only(BTreeSet<RaftGroupId>),
    /// All groups hosted by the broker except these.
    AllBut(BTreeSet<RaftGroupId>),
}

impl Lost {
    /// Returns whether `group` is affected.
    pub fn covers(&self, group: RaftGroupId) -> bool {
        match self {
            Self::Only(groups) => groups.contains(&group),
            Self::AllBut(groups) => !groups.contains(&group),
        }
    }
}

/// Gives a broker a new replica id in the controller's Raft group after journal damage.
///
/// Any broker that learns of the damage may propose it. Each incarnation of the damaged broker gets at most one new id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenewController {
    /// The broker with the damaged journal.
    pub node: NodeId,
    /// The id of its data directory.
    pub directory: DirectoryId,
    /// The boot counter of the incarnation that requested the new id.
    pub boot: u64,
}

/// Raises the feature level. The controller leader proposes it once every registered broker has reported support for
/// the new level.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RaiseLevel {
    /// Identifies the command for deduplication.
    pub origin: Origin,
    /// The new level.
    pub level: FeatureLevel,
}

/// Changes the configs of a topic. The changes are validated against the configs at the time the command is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterConfigs {
    /// Identifies the command for deduplication.
    pub origin: Origin,
    /// The name of the topic.
    pub topic: String,
    /// The change to each config, by config name.
    pub changes: BTreeMap<String, Change>,
    /// Whether configs not listed in `changes` revert to their defaults, as in AlterConfigs.
    pub replaces: bool,
}

/// Changes the dynamic configs of a broker, or their cluster-wide defaults (KIP-226). The changes are validated against
/// the configs at the time the command is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterBrokerConfigs {
    /// Identifies the command for deduplication.
    pub origin: Origin,
    /// The broker, or `None` for the cluster-wide defaults.
    pub broker: Option<NodeId>,
    /// The change to each config, by broker config name.
    pub changes: BTreeMap<String, Change>,
    /// Whether configs not listed in `changes` are removed, as in AlterConfigs.
    pub replaces: bool,
}

impl AlterBrokerConfigs {
    /// Creates the command.
    pub fn new(origin: Origin, broker: Option<NodeId>, changes: BTreeMap<String, Change>, replaces: bool) -> Self {
        Self { origin, broker, changes, replaces }
    }
}

/// Changes the configs of a group, which need not exist. Only the broker builds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterGroupConfigs {
    pub(crate) origin: Origin,
    pub(crate) group: String,
    pub(crate) changes: BTreeMap<String, Change>,
    /// Whether configs not listed in `changes` revert to their defaults, as in AlterConfigs.
    pub(crate) replaces: bool,
}

/// An operation on one config (KIP-339).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Set the value.
    Set(String),
    /// Revert to the default.
    Delete,
    /// Add these comma-separated items to a list.
    Append(String),
    /// Remove these comma-separated items from a list.
    Subtract(String),
}

/// Adds partitions to a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreatePartitions {
    /// Identifies the command for deduplication.
    pub origin: Origin,
    /// The name of the topic.
    pub topic: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The brokers of each new partition, preferred leader first. If empty, the controller places the replicas.
    pub assignment: Vec<Vec<i32>>,
    /// As in [`CreateTopic`].
    pub partitions_max: Option<u64>,
}

/// Fences a broker that is down, or unfences it. Only the controller leader proposes it, and never on behalf of another
/// broker, so it cannot arrive late.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FenceBroker {
    /// The broker id.
    pub node: NodeId,
    /// Whether the broker is fenced from now on.
    pub fenced: bool,
}

impl FenceBroker {
    /// Creates the command.
    pub fn new(node: NodeId, fenced: bool) -> Self {
        Self { node, fenced }
    }
}

/// An error from decoding a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// The bytes are not the expected protobuf message.
    Malformed(String),
    /// The format version is not supported, usually because a newer broker wrote the command.
    Version(u32),
    /// A field is missing or outside its range.
    Field(&'static str),
}

impl std::fmt::Display for CommandError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Malformed(reason) => write!(f, "malformed controller command: {reason}"),
            Self::Version(version) => {
                write!(f, "controller command version {version} is not supported by this broker")
            }
            Self::Field(field) => write!(f, "controller command has an invalid {field}"),
        }
    }
}

impl std::error::Error for CommandError {}

impl Command {
    /// Returns the command's origin, or `None` for idempotent commands, which need no deduplication.
    pub fn origin(&self) -> Option<Origin> {
        match self {
            Self::Tiering(TieringCommand::Counter(command)) => Some(command.origin),
            Self::RegisterBroker(_)
            | Self::RenewController(_)
            | Self::FenceBroker(_)
            | Self::RegisterListeners(_)
            | Self::Tiering(_) => None,
            Self::Members(command) => command.origin(),
            Self::Moves(command) => command.origin(),
            Self::AlterSecurity(alter) => Some(alter.origin),
            Self::CreateTopic(create) => Some(create.origin),
            Self::DeleteTopic(delete) => Some(delete.origin),
            Self::AllocateProducerIds(allocate) => Some(allocate.origin),
            Self::AdmitBroker(admit) => Some(admit.origin),
            Self::RenewReplicas(renew) => Some(renew.origin),
            Self::RaiseLevel(raise) => Some(raise.origin),
            Self::AlterConfigs(alter) => Some(alter.origin),
            Self::AlterBrokerConfigs(alter) => Some(alter.origin),
            Self::AlterGroupConfigs(alter) => Some(alter.origin),
            Self::CreatePartitions(create) => Some(create.origin),
            Self::RecordBackup(backup) => Some(backup.origin),
        }
    }

    /// Returns the lowest format version that can represent the command.
    fn version(&self) -> u32 {
        match self {
            Self::RegisterBroker(RegisterBroker { retention: Some(_), .. })
            | Self::CreateTopic(CreateTopic { partitions_max: Some(_), .. })
            | Self::CreatePartitions(CreatePartitions { partitions_max: Some(_), .. })
            | Self::RecordBackup(_) => 13,
            Self::Tiering(TieringCommand::Counter(_)) => 12,
            Self::Members(MembersCommand(members::MembersRequest::SetBrokenLinks(_))) => 11,
            Self::Tiering(_) => 10,
            Self::Members(MembersCommand(members::MembersRequest::Start { .. })) => 9,
            Self::AlterGroupConfigs(_) => 8,
            Self::Members(_) | Self::Moves(_) => 7,
            Self::AlterSecurity(_) | Self::RegisterListeners(_) => 6,
            Self::FenceBroker(_) | Self::AlterBrokerConfigs(_) => 5,
            Self::AlterConfigs(_) | Self::CreatePartitions(_) => 4,
            Self::RaiseLevel(_) => 3,
            Self::CreateTopic(create) if create.kind.is_some() => 3,
            Self::CreateTopic(create) if create.heirs => 2,
            Self::CreateTopic(_)
            | Self::RegisterBroker(_)
            | Self::DeleteTopic(_)
            | Self::AllocateProducerIds(_)
            | Self::AdmitBroker(_)
            | Self::RenewReplicas(_)
            | Self::RenewController(_) => 1,
        }
    }

    /// Encodes the command. [`Command::decode`] is the inverse.
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    pub fn encode(&self) -> Bytes {
        let kind = match self {
            Self::RegisterBroker(register) => wire::Kind::RegisterBroker(wire::Register {
                node: register.node.0,
                host: register.host.clone(),
                port: u32::from(register.port),
                rack: register.rack.clone(),
                directory: Bytes::copy_from_slice(&register.directory.0),
                boot: register.boot,
                retention: register.retention.as_ref().map(wire::ValuesRecord::new),
            }),
            Self::CreateTopic(create) => wire::Kind::CreateTopic(wire::Create {
                origin: Some(create.origin.into()),
                name: create.name.clone(),
                partitions: create.partitions,
                replication_factor: i32::from(create.replication_factor),
                assignment: create
                    .assignment
                    .iter()
                    .map(|item| wire::Assigned { partition: item.partition, brokers: item.brokers.clone() })
                    .collect(),
                configs: create.configs.clone(),
                default_partitions: create.defaults.partitions,
                default_replication_factor: i32::from(create.defaults.replication_factor),
                heirs: create.heirs,
                partitions_max: create.partitions_max,
                kind: create.kind.map_or(0, |kind| kind as u32),
            }),
            Self::DeleteTopic(delete) => {
                let (name, id) = match &delete.topic {
                    TopicRef::Name(name) => (Some(name.clone()), None),
                    TopicRef::Id(id) => (None, Some(Bytes::copy_from_slice(&id.0))),
                };
                wire::Kind::DeleteTopic(wire::Delete { origin: Some(delete.origin.into()), name, id })
            }
            Self::AllocateProducerIds(allocate) => {
                wire::Kind::AllocateProducerIds(wire::Allocate { origin: Some(allocate.origin.into()) })
            }
            Self::AdmitBroker(admit) => wire::Kind::AdmitBroker(wire::Admit {
                origin: Some(admit.origin.into()),
                node: admit.node.0,
                directory: Bytes::copy_from_slice(&admit.directory.0),
            }),
            Self::RenewReplicas(renew) => {
                let (groups, all_but) = match &renew.lost {
                    Lost::Only(groups) => (groups, false),
                    Lost::AllBut(groups) => (groups, true),
                };
                wire::Kind::RenewReplicas(wire::Renew {
                    origin: Some(renew.origin.into()),
                    directory: Bytes::copy_from_slice(&renew.directory.0),
                    groups: groups.iter().map(|group| group.0).collect(),
                    all_but,
                    known: renew.known.0,
                })
            }
            Self::RenewController(renew) => wire::Kind::RenewController(wire::RenewController {
                node: renew.node.0,
                directory: Bytes::copy_from_slice(&renew.directory.0),
                boot: renew.boot,
            }),
            Self::RaiseLevel(raise) => {
                wire::Kind::RaiseLevel(wire::Raise { origin: Some(raise.origin.into()), level: raise.level.0 })
            }
            Self::AlterConfigs(alter) => wire::Kind::AlterConfigs(alter.into()),
            Self::AlterBrokerConfigs(alter) => wire::Kind::AlterBrokerConfigs(alter.into()),
            Self::AlterGroupConfigs(alter) => wire::Kind::AlterGroupConfigs(alter.into()),
            Self::CreatePartitions(create) => wire::Kind::CreatePartitions(create.into()),
            Self::AlterSecurity(alter) => wire::Kind::AlterSecurity(alter.into()),
            Self::RegisterListeners(register) => wire::Kind::RegisterListeners(register.into()),
            Self::Members(command) => wire::Kind::Members(members::wire::CommandRecord::new(command)),
            Self::Moves(command) => wire::Kind::Moves(moves::wire::CommandRecord::new(command)),
            Self::Tiering(command) => wire::Kind::Tiering(tiering::wire::CommandRecord::new(*command)),
            Self::RecordBackup(backup) => wire::Kind::RecordBackup(backups::CommandRecord::new(backup)),
            Self::FenceBroker(fence) => {
                wire::Kind::FenceBroker(wire::Fence { node: fence.node.0, fenced: fence.fenced })
            }
        };
        wire::Command { version: self.version(), kind: Some(kind) }.encode_to_vec().into()
    }

    /// Decodes a command on a broker that supports feature levels up to `newest`.
    ///
    /// # Errors
    /// If the bytes are malformed or use a newer format.
    pub fn decode(bytes: Bytes, newest: FeatureLevel) -> Result<Self, CommandError> {
        let length = bytes.len();
        let command = wire::Command::decode(bytes).map_err(|error| CommandError::Malformed(error.to_string()))?;
        let version = command.version;
        if version == 0 || version > newest.formats().command {
            return Err(CommandError::Version(version));
        }
        // Protobuf skips unknown fields silently, so detect them by length.
        if command.encoded_len() < length {
            return Err(CommandError::Field("field (unknown to this broker)"));
        }
        let command = Self::of(command.kind.ok_or(CommandError::Field("kind"))?)?;
        if matches!(&command, Self::RaiseLevel(raise) if raise.level > newest) {
            return Err(CommandError::Field("feature level (not supported by this broker)"));
        }
        // Accept only the canonical version.
        if command.version() == version { Ok(command) } else { Err(CommandError::Field("version")) }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn of(kind: wire::Kind) -> Result<Self, CommandError> {
        Ok(match kind {
            wire::Kind::RegisterBroker(register) => Self::RegisterBroker(RegisterBroker {
                node: node_id(register.node)?,
                host: register.host,
                port: u16::try_from(register.port).map_err(|_| CommandError::Field("port"))?,
                rack: register.rack,
                directory: DirectoryId(uuid(&register.directory, "directory")?),
                boot: register.boot,
                retention: register.retention.map(|record| record.values),
            }),
            wire::Kind::CreateTopic(create) => Self::CreateTopic(CreateTopic {
                origin: origin(create.origin)?,
                name: create.name,
                partitions: create.partitions,
                replication_factor: short(create.replication_factor, "replication factor")?,
                assignment: create
                    .assignment
                    .into_iter()
                    .map(|item| Assigned { partition: item.partition, brokers: item.brokers })
                    .collect(),
                configs: create.configs,
                defaults: Defaults {
                    partitions: create.default_partitions,
                    replication_factor: short(create.default_replication_factor, "default replication factor")?,
                },
                heirs: create.heirs,
                partitions_max: create.partitions_max,
                kind: if create.kind == 0 { None } else { Some(TopicKind::from_code(create.kind)?) },
            }),
            wire::Kind::DeleteTopic(delete) => Self::DeleteTopic(DeleteTopic {
                origin: origin(delete.origin)?,
                topic: match (delete.name, delete.id) {
                    (Some(name), None) => TopicRef::Name(name),
                    (None, Some(id)) => TopicRef::Id(TopicId(uuid(&id, "topic id")?)),
                    (Some(_), Some(_)) | (None, None) => return Err(CommandError::Field("topic")),
                },
            }),
            wire::Kind::AllocateProducerIds(allocate) => {
                Self::AllocateProducerIds(AllocateProducerIds { origin: origin(allocate.origin)? })
            }
            wire::Kind::AdmitBroker(admit) => Self::AdmitBroker(AdmitBroker {
                origin: origin(admit.origin)?,
                node: node_id(admit.node)?,
                directory: DirectoryId(uuid(&admit.directory, "directory")?),
            }),
            wire::Kind::RenewReplicas(renew) => {
                let groups = renew.groups.into_iter().map(RaftGroupId).collect_set();
                Self::RenewReplicas(RenewReplicas {
                    origin: origin(renew.origin)?,
                    directory: DirectoryId(uuid(&renew.directory, "directory")?),
                    lost: if renew.all_but { Lost::AllBut(groups) } else { Lost::Only(groups) },
                    known: Index(renew.known),
                })
            }
            wire::Kind::RenewController(renew) => Self::RenewController(RenewController {
                node: node_id(renew.node)?,
                directory: DirectoryId(uuid(&renew.directory, "directory")?),
                boot: renew.boot,
            }),
            wire::Kind::RaiseLevel(raise) => {
                Self::RaiseLevel(RaiseLevel { origin: origin(raise.origin)?, level: FeatureLevel(raise.level) })
            }
            wire::Kind::AlterConfigs(alter) => Self::AlterConfigs(alter.try_into()?),
            wire::Kind::AlterBrokerConfigs(alter) => Self::AlterBrokerConfigs(alter.try_into()?),
            wire::Kind::AlterGroupConfigs(alter) => Self::AlterGroupConfigs(alter.try_into()?),
            wire::Kind::CreatePartitions(create) => Self::CreatePartitions(create.try_into()?),
            wire::Kind::AlterSecurity(alter) => Self::AlterSecurity(alter.try_into()?),
            wire::Kind::RegisterListeners(register) => Self::RegisterListeners(register.try_into()?),
            wire::Kind::Members(record) => Self::Members(record.parse().ok_or(CommandError::Field("member change"))?),
            wire::Kind::Moves(record) => Self::Moves(record.parse().ok_or(CommandError::Field("move"))?),
            wire::Kind::Tiering(record) => Self::Tiering(record.parse().ok_or(CommandError::Field("tiering change"))?),
            wire::Kind::RecordBackup(record) => {
                Self::RecordBackup(record.parse().ok_or(CommandError::Field("backup"))?)
            }
            wire::Kind::FenceBroker(fence) => Self::FenceBroker(FenceBroker::new(node_id(fence.node)?, fence.fenced)),
        })
    }
}

impl From<&AlterConfigs> for wire::AlterConfigs {
    fn from(alter: &AlterConfigs) -> Self {
        Self {
            origin: Some(alter.origin.into()),
            topic: alter.topic.clone(),
            changes: encode_changes(&alter.changes),
            replaces: alter.replaces,
        }
    }
}

impl TryFrom<wire::AlterConfigs> for AlterConfigs {
    type Error = CommandError;

    fn try_from(alter: wire::AlterConfigs) -> Result<Self, CommandError> {
        Ok(Self {
            origin: origin(alter.origin)?,
            topic: alter.topic,
            changes: decode_changes(alter.changes)?,
            replaces: alter.replaces,
        })
    }
}

impl From<&AlterBrokerConfigs> for wire::AlterBrokerConfigs {
    fn from(alter: &AlterBrokerConfigs) -> Self {
        Self {
            origin: Some(alter.origin.into()),
            broker: alter.broker.map(|node| node.0),
            changes: encode_changes(&alter.changes),
            replaces: alter.replaces,
        }
    }
}

impl TryFrom<wire::AlterBrokerConfigs> for AlterBrokerConfigs {
    type Error = CommandError;

    fn try_from(alter: wire::AlterBrokerConfigs) -> Result<Self, CommandError> {
        let broker = alter.broker.map(node_id).transpose()?;
        Ok(Self::new(origin(alter.origin)?, broker, decode_changes(alter.changes)?, alter.replaces))
    }
}

impl From<&AlterGroupConfigs> for wire::AlterGroupConfigs {
    fn from(alter: &AlterGroupConfigs) -> Self {
        Self {
            origin: Some(alter.origin.into()),
            group: alter.group.clone(),
            changes: encode_changes(&alter.changes),
            replaces: alter.replaces,
        }
    }
}

impl TryFrom<wire::AlterGroupConfigs> for AlterGroupConfigs {
    type Error = CommandError;

    fn try_from(alter: wire::AlterGroupConfigs) -> Result<Self, CommandError> {
        let changes = decode_changes(alter.changes)?;
        Ok(Self { origin: origin(alter.origin)?, group: alter.group, changes, replaces: alter.replaces })
    }
}

fn encode_changes(changes: &BTreeMap<String, Change>) -> BTreeMap<String, wire::Change> {
    changes.iter().map(|(name, change)| (name.clone(), change.into())).collect_map()
}

fn decode_changes(changes: BTreeMap<String, wire::Change>) -> Result<BTreeMap<String, Change>, CommandError> {
    let mut decoded = BTreeMap::new();
    for (name, change) in changes {
        decoded.insert(name, Change::of(change)?);
    }
    Ok(decoded)
}

impl From<&CreatePartitions> for wire::CreatePartitions {
    fn from(create: &CreatePartitions) -> Self {
        Self {
            origin: Some(create.origin.into()),
            topic: create.topic.clone(),
            count: create.count,
            partitions_max: create.partitions_max,
            assignment: create.assignment.iter().map(|brokers| wire::Brokers { brokers: brokers.clone() }).collect(),
        }
    }
}

impl TryFrom<wire::CreatePartitions> for CreatePartitions {
    type Error = CommandError;

    fn try_from(create: wire::CreatePartitions) -> Result<Self, CommandError> {
        Ok(Self {
            origin: origin(create.origin)?,
            topic: create.topic,
            count: create.count,
            partitions_max: create.partitions_max,
            assignment: create.assignment.into_iter().map(|item| item.brokers).collect(),
        })
    }
}

impl Change {
    fn of(change: wire::Change) -> Result<Self, CommandError> {
        match change.operation {
            1 => Ok(Self::Set(change.value)),
            2 if change.value.is_empty() => Ok(Self::Delete),
            3 => Ok(Self::Append(change.value)),
            4 => Ok(Self::Subtract(change.value)),
            _ => Err(CommandError::Field("change of a config")),
        }
    }
}

impl From<&Change> for wire::Change {
    fn from(change: &Change) -> Self {
        let (operation, value) = match change {
            Change::Set(value) => (1, value.clone()),
            Change::Delete => (2, String::new()),
            Change::Append(value) => (3, value.clone()),
            Change::Subtract(value) => (4, value.clone()),
        };
        Self { operation, value }
    }
}

pub(super) fn node_id(raw: u32) -> Result<NodeId, CommandError> {
    if i32::try_from(raw).is_err() {
        return Err(CommandError::Field("node id"));
    }
    Ok(NodeId(raw))
}

pub(super) fn uuid(bytes: &[u8], field: &'static str) -> Result<[u8; 16], CommandError> {
    bytes.try_into().map_err(|_| CommandError::Field(field))
}

pub(super) fn origin(origin: Option<wire::Origin>) -> Result<Origin, CommandError> {
    origin.ok_or(CommandError::Field("origin"))?.parse().ok_or(CommandError::Field("node id"))
}

fn short(number: i32, field: &'static str) -> Result<i16, CommandError> {
    i16::try_from(number).map_err(|_| CommandError::Field(field))
}
