//! The commands in the controller's log, and their encoding.
//!
//! Each command is written in the first version that says what it says, so that what was asked under an older one means the same for
//! ever, byte for byte. Which versions may be written is said by the feature level in force ([`crate::level`]).
//!
//! Promises that decoding never panics, that what decodes is well formed (numbers in range, ids of the right length), and
//! that a newer version is refused rather than misread. Does not judge whether a command makes sense: that is
//! [`Image::apply`](super::image::Image::apply)'s.

pub(super) mod wire;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use crate::id::{DirectoryId, Index, NodeId, RaftGroupId, TopicId};
use crate::level::FeatureLevel;
use crate::rng::mix;

/// Where a command comes from, so that one that was sent twice is applied once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Origin {
    /// The broker that proposed it.
    pub node: NodeId,
    /// The boot counter of that broker's life.
    pub boot: u64,
    /// Ascending within that life, never given twice, and on another disk of the broker from another beginning.
    pub sequence: u64,
}

impl Origin {
    /// The number behind which the commands of each life on a disk begin. A broker on an empty disk counts its boots from one again and sees the whole
    /// history: by their numbers its commands are told from those of its predecessor.
    pub fn beginning(directory: DirectoryId) -> u64 {
        let half = |from: usize| u64::from_le_bytes(std::array::from_fn(|at| directory.0[from + at]));
        mix(half(0) ^ mix(half(8))) >> 16
    }
}

/// One entry of the controller's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// A broker registers itself; at every start, and when its registration changes.
    RegisterBroker(RegisterBroker),
    /// Create a topic.
    CreateTopic(CreateTopic),
    /// Delete a topic.
    DeleteTopic(DeleteTopic),
    /// Allocate producer ids for a broker to give out.
    AllocateProducerIds(AllocateProducerIds),
    /// Admit a broker on a disk that was empty: a known broker, or a new one.
    AdmitBroker(AdmitBroker),
    /// Give a broker new replica ids in partitions: its journal was damaged.
    RenewReplicas(RenewReplicas),
    /// Give a broker a new replica id in the controller's group: its journal was damaged.
    RenewController(RenewController),
    /// Raise the feature level.
    RaiseLevel(RaiseLevel),
    /// Change the configs of a topic.
    AlterConfigs(AlterConfigs),
    /// Give a topic more partitions.
    CreatePartitions(CreatePartitions),
}

/// A broker registers itself: its id, its address and its data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegisterBroker {
    /// Its id.
    pub node: NodeId,
    /// Where clients reach it: a host name or address.
    pub host: String,
    /// Where clients reach it: the port.
    pub port: u16,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// The data directory it runs on.
    pub directory: DirectoryId,
    /// The boot counter of that directory.
    pub boot: u64,
}

/// Create a topic. Counts and names are as the client sent them: they are checked when the command is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreateTopic {
    /// Where the command comes from.
    pub origin: Origin,
    /// Its name.
    pub name: String,
    /// How many partitions; -1 for the default.
    pub partitions: i32,
    /// How many replicas of each; -1 for the default.
    pub replication_factor: i16,
    /// Which brokers hold which partition, if the client says so; then both counts are -1. Empty: placed by us.
    pub assignment: Vec<Assigned>,
    /// The configs that differ from the defaults, or are to stay when those change.
    pub configs: BTreeMap<String, String>,
    /// What -1 means; part of the command, so that every broker reads the same.
    pub defaults: Defaults,
    /// Whether producers of the former topic of this name may go on in this one, wherever they are in their sequences. What was
    /// asked for before version 2 does not say so.
    pub heirs: bool,
    /// What it is for. What was asked for below feature level 1 does not say it, and is for records.
    pub kind: Option<TopicKind>,
}

/// What a topic is for: fixed when it is created, and never told from its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TopicKind {
    /// Records of clients.
    Records = 1,
    /// Consumer groups: their generations and committed offsets.
    Offsets = 2,
}

impl TopicKind {
    pub(super) fn from_code(code: u32) -> Result<Self, CommandError> {
        match code {
            1 => Ok(Self::Records),
            2 => Ok(Self::Offsets),
            _ => Err(CommandError::Field("topic kind")),
        }
    }
}

/// One partition of an explicit assignment, as the client sent it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assigned {
    /// The partition.
    pub partition: i32,
    /// The brokers, the preferred leader first.
    pub brokers: Vec<i32>,
}

/// What -1 means in a [`CreateTopic`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Defaults {
    /// The number of partitions (Kafka: `num.partitions`).
    pub partitions: i32,
    /// The number of replicas (Kafka: `default.replication.factor`); fewer if there are fewer brokers.
    pub replication_factor: i16,
}

impl Default for Defaults {
    fn default() -> Self {
        Self { partitions: 1, replication_factor: 3 }
    }
}

/// Delete a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeleteTopic {
    /// Where the command comes from.
    pub origin: Origin,
    /// Which one.
    pub topic: TopicRef,
}

/// A topic, as a client names it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TopicRef {
    /// Whichever has this name now.
    Name(String),
    /// This one.
    Id(TopicId),
}

/// Allocate producer ids for a broker to give out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AllocateProducerIds {
    /// Where the command comes from.
    pub origin: Origin,
}

/// Admit a broker on a disk that was empty: a known broker, or a new one. It gets new replica ids wherever it had some, for it
/// has forgotten what it promised under the old ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdmitBroker {
    /// Where the command comes from.
    pub origin: Origin,
    /// The broker to be admitted.
    pub node: NodeId,
    /// The data directory it runs on.
    pub directory: DirectoryId,
}

/// Give a broker new replica ids in some groups: it lost a part of its journal, and with it what it had promised in those groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenewReplicas {
    /// The broker, which asks for itself.
    pub origin: Origin,
    /// The data directory it runs on.
    pub directory: DirectoryId,
    /// Where it has forgotten.
    pub lost: Lost,
    /// How much of the controller's log it knew in this life: of a group that came to be later there was nothing to forget.
    pub known: Index,
}

/// Of which groups a broker has forgotten what it promised.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lost {
    /// Of these.
    Only(BTreeSet<RaftGroupId>),
    /// Of all that it holds but these.
    AllBut(BTreeSet<RaftGroupId>),
}

impl Lost {
    /// Whether this group is one of them.
    pub fn covers(&self, group: RaftGroupId) -> bool {
        match self {
            Self::Only(groups) => groups.contains(&group),
            Self::AllBut(groups) => !groups.contains(&group),
        }
    }
}

/// The same in the controller's own group. Any broker that learns of the damage may propose it: each life of a directory gets one
/// new id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenewController {
    /// The broker.
    pub node: NodeId,
    /// The data directory it runs on.
    pub directory: DirectoryId,
    /// Its boot counter: the life in which it asked.
    pub boot: u64,
}

/// Raise the feature level: every registered broker knows the new one, as far as the leader of the controller has heard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RaiseLevel {
    /// Where the command comes from.
    pub origin: Origin,
    /// The new level.
    pub level: FeatureLevel,
}

/// Change the configs of a topic. The changes are judged when the command is applied, by what the configs are then.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterConfigs {
    /// Where the command comes from.
    pub origin: Origin,
    /// The name of the topic.
    pub topic: String,
    /// What happens to each config.
    pub changes: BTreeMap<String, Change>,
    /// Whether a config without a change gets its default.
    pub replaces: bool,
}

/// What happens to a config (KIP-339).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// It gets this value.
    Set(String),
    /// It gets its default.
    Delete,
    /// These are added to a list.
    Append(String),
    /// These are taken out of a list.
    Subtract(String),
}

/// Give a topic more partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreatePartitions {
    /// Where the command comes from.
    pub origin: Origin,
    /// The name of the topic.
    pub topic: String,
    /// How many it is to have in all.
    pub count: i32,
    /// Which brokers hold each new one, the preferred leader first, if the client says so. Empty: placed by us.
    pub assignment: Vec<Vec<i32>>,
}

/// Why bytes are no command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// Not protobuf, or not of this shape.
    Malformed(String),
    /// Written by a newer broker.
    Version(u32),
    /// A field is missing or outside its range.
    Field(&'static str),
}

impl std::fmt::Display for CommandError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Malformed(why) => write!(f, "not a controller command: {why}"),
            Self::Version(version) => {
                write!(f, "controller command of version {version}, which this broker does not know")
            }
            Self::Field(field) => write!(f, "controller command with a bad {field}"),
        }
    }
}

impl std::error::Error for CommandError {}

impl Command {
    /// Where the command comes from. `None` for commands that only report a state: they need no origin.
    pub fn origin(&self) -> Option<Origin> {
        match self {
            Self::RegisterBroker(_) | Self::RenewController(_) => None,
            Self::CreateTopic(create) => Some(create.origin),
            Self::DeleteTopic(delete) => Some(delete.origin),
            Self::AllocateProducerIds(allocate) => Some(allocate.origin),
            Self::AdmitBroker(admit) => Some(admit.origin),
            Self::RenewReplicas(renew) => Some(renew.origin),
            Self::RaiseLevel(raise) => Some(raise.origin),
            Self::AlterConfigs(alter) => Some(alter.origin),
            Self::CreatePartitions(create) => Some(create.origin),
        }
    }

    /// The first version of the format that says all of it.
    fn version(&self) -> u32 {
        match self {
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

    /// The bytes of the command. [`Command::decode`] is the inverse.
    pub fn encode(&self) -> Bytes {
        let kind = match self {
            Self::RegisterBroker(register) => wire::Kind::RegisterBroker(wire::Register {
                node: register.node.0,
                host: register.host.clone(),
                port: u32::from(register.port),
                rack: register.rack.clone(),
                directory: Bytes::copy_from_slice(&register.directory.0),
                boot: register.boot,
            }),
            Self::CreateTopic(create) => wire::Kind::CreateTopic(wire::Create {
                origin: Some(create.origin.into()),
                name: create.name.clone(),
                partitions: create.partitions,
                replication_factor: i32::from(create.replication_factor),
                assignment: create
                    .assignment
                    .iter()
                    .map(|one| wire::Assigned { partition: one.partition, brokers: one.brokers.clone() })
                    .collect(),
                configs: create.configs.clone(),
                default_partitions: create.defaults.partitions,
                default_replication_factor: i32::from(create.defaults.replication_factor),
                heirs: create.heirs,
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
            Self::CreatePartitions(create) => wire::Kind::CreatePartitions(create.into()),
        };
        wire::Command { version: self.version(), kind: Some(kind) }.encode_to_vec().into()
    }

    /// The command in `bytes`, for a broker that knows feature levels up to `newest`.
    ///
    /// # Errors
    /// If it is none, or of a newer version.
    pub fn decode(bytes: Bytes, newest: FeatureLevel) -> Result<Self, CommandError> {
        let length = bytes.len();
        let command = wire::Command::decode(bytes).map_err(|error| CommandError::Malformed(error.to_string()))?;
        let version = command.version;
        if version == 0 || version > newest.formats().command {
            return Err(CommandError::Version(version));
        }
        // Protobuf passes over fields that it does not know.
        if command.encoded_len() < length {
            return Err(CommandError::Field("field, which this broker does not know"));
        }
        let command = Self::of(command.kind.ok_or(CommandError::Field("kind"))?)?;
        if matches!(&command, Self::RaiseLevel(raise) if raise.level > newest) {
            return Err(CommandError::Field("feature level, which this broker does not know"));
        }
        // Written the one way there is.
        if command.version() == version { Ok(command) } else { Err(CommandError::Field("version")) }
    }

    fn of(kind: wire::Kind) -> Result<Self, CommandError> {
        Ok(match kind {
            wire::Kind::RegisterBroker(register) => Self::RegisterBroker(RegisterBroker {
                node: node_id(register.node)?,
                host: register.host,
                port: u16::try_from(register.port).map_err(|_| CommandError::Field("port"))?,
                rack: register.rack,
                directory: DirectoryId(uuid(&register.directory, "directory")?),
                boot: register.boot,
            }),
            wire::Kind::CreateTopic(create) => Self::CreateTopic(CreateTopic {
                origin: origin(create.origin)?,
                name: create.name,
                partitions: create.partitions,
                replication_factor: short(create.replication_factor, "replication factor")?,
                assignment: create
                    .assignment
                    .into_iter()
                    .map(|one| Assigned { partition: one.partition, brokers: one.brokers })
                    .collect(),
                configs: create.configs,
                defaults: Defaults {
                    partitions: create.default_partitions,
                    replication_factor: short(create.default_replication_factor, "default replication factor")?,
                },
                heirs: create.heirs,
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
                let groups = renew.groups.into_iter().map(RaftGroupId).collect();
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
            wire::Kind::CreatePartitions(create) => Self::CreatePartitions(create.try_into()?),
        })
    }
}

impl From<&AlterConfigs> for wire::AlterConfigs {
    fn from(alter: &AlterConfigs) -> Self {
        Self {
            origin: Some(alter.origin.into()),
            topic: alter.topic.clone(),
            changes: alter.changes.iter().map(|(name, change)| (name.clone(), change.into())).collect(),
            replaces: alter.replaces,
        }
    }
}

impl TryFrom<wire::AlterConfigs> for AlterConfigs {
    type Error = CommandError;

    fn try_from(alter: wire::AlterConfigs) -> Result<Self, CommandError> {
        let changes = alter.changes.into_iter().map(|(name, change)| Ok((name, Change::of(change)?)));
        Ok(Self {
            origin: origin(alter.origin)?,
            topic: alter.topic,
            changes: changes.collect::<Result<_, CommandError>>()?,
            replaces: alter.replaces,
        })
    }
}

impl From<&CreatePartitions> for wire::CreatePartitions {
    fn from(create: &CreatePartitions) -> Self {
        Self {
            origin: Some(create.origin.into()),
            topic: create.topic.clone(),
            count: create.count,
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
            assignment: create.assignment.into_iter().map(|one| one.brokers).collect(),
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
    if raw == 0 || i32::try_from(raw).is_err() {
        return Err(CommandError::Field("node id"));
    }
    Ok(NodeId(raw))
}

pub(super) fn uuid(bytes: &[u8], field: &'static str) -> Result<[u8; 16], CommandError> {
    bytes.try_into().map_err(|_| CommandError::Field(field))
}

pub(super) fn origin(origin: Option<wire::Origin>) -> Result<Origin, CommandError> {
    let origin = origin.ok_or(CommandError::Field("origin"))?;
    Ok(Origin { node: node_id(origin.node)?, boot: origin.boot, sequence: origin.sequence })
}

fn short(number: i32, field: &'static str) -> Result<i16, CommandError> {
    i16::try_from(number).map_err(|_| CommandError::Field(field))
}

impl From<Origin> for wire::Origin {
    fn from(origin: Origin) -> Self {
        Self { node: origin.node.0, boot: origin.boot, sequence: origin.sequence }
    }
}
