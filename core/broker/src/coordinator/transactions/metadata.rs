//! The metadata of one transactional id.

use std::collections::BTreeMap;

use crate::collections::CollectTree;
use crate::halt::Unreadable;
use crate::id::{ProducerId, RaftGroupId};
use crate::time::Timestamp;

/// A producer id with one of its epochs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ProducerIdAndEpoch {
    pub(crate) id: ProducerId,
    pub(crate) epoch: i16,
}

impl ProducerIdAndEpoch {
    /// The value in responses that have no producer.
    pub(crate) const NONE: Self = Self::new(-1, -1);

    pub(crate) const fn new(id: i64, epoch: i16) -> Self {
        Self { id: ProducerId(id), epoch }
    }
}

/// The state of the current or last transaction. The values are those of Kafka's `TransactionLogValue`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    /// All states, in the order of their values.
    pub(crate) const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name for the state.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the outcome is decided but some markers may be missing.
    pub(crate) fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether the transaction may be open in a partition.
    pub(crate) fn is_open(self) -> bool {
        self == Self::Ongoing || self.is_prepared()
    }

    /// Whether the transaction committed, if its outcome is decided.
    pub(crate) fn committed(self) -> Option<bool> {
        match self {
            Self::Empty | Self::Ongoing => None,
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
        }
    }
}

/// The cause of an epoch bump.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bump {
    /// InitProducerId.
    Init = 1,
    /// The end of a transaction, by EndTxn or by the coordinator.
    End = 2,
}

/// The metadata of a transactional id, apart from its partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Metadata {
    /// The producer that may begin the next transaction, or continue the ongoing one.
    pub(crate) producer: ProducerIdAndEpoch,
    pub(crate) timeout_ms: i32,
    pub(crate) state: State,
    /// When the current or last transaction began, or -1.
    pub(crate) started: Timestamp,
    /// The producer before the last bump, if it has not been fenced. It may not have learned its new epoch, so it can
    /// retry its request or resume with InitProducerId (KIP-360).
    pub(crate) previous: Option<(ProducerIdAndEpoch, Bump)>,
    /// The producer id whose epochs were used up last.
    pub(crate) retired: Option<ProducerId>,
    /// The producer id and epoch for the markers of a prepared transaction.
    pub(crate) marker: Option<ProducerIdAndEpoch>,
}

impl Metadata {
    /// The producer to which the current transaction belongs. It differs from `producer` while a transaction that used
    /// the last epoch of its producer id is prepared.
    pub(crate) fn owner(&self) -> ProducerIdAndEpoch {
        self.marker.unwrap_or(self.producer)
    }
}

/// The topic name and partition index of each partition in a transaction. The key tells a recreated topic from the
/// deleted one.
pub(crate) type Partitions = BTreeMap<RaftGroupId, (String, i32)>;

/// The encoding of [`Metadata`] in entries and checkpoints.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireMetadata {
    #[prost(message, optional, tag = "1")]
    producer: Option<WireProducer>,
    #[prost(int32, tag = "2")]
    timeout_ms: i32,
    #[prost(uint32, tag = "3")]
    state: u32,
    #[prost(sint64, tag = "4")]
    started: i64,
    #[prost(message, optional, tag = "5")]
    previous: Option<WireProducer>,
    #[prost(uint32, tag = "6")]
    bump: u32,
    #[prost(int64, optional, tag = "7")]
    retired: Option<i64>,
    #[prost(message, optional, tag = "8")]
    marker: Option<WireProducer>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct WireProducer {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
}

/// The encoding of one entry of [`Partitions`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WirePartition {
    #[prost(uint64, tag = "1")]
    group: u64,
    #[prost(string, tag = "2")]
    topic: String,
    #[prost(int32, tag = "3")]
    index: i32,
}

impl Metadata {
    pub(super) fn to_wire(self) -> WireMetadata {
        let wire = |producer: ProducerIdAndEpoch| WireProducer { id: producer.id.0, epoch: producer.epoch.into() };
        WireMetadata {
            producer: Some(wire(self.producer)),
            timeout_ms: self.timeout_ms,
            state: self.state as u32,
            started: self.started.0,
            previous: self.previous.map(|(producer, _)| wire(producer)),
            bump: self.previous.map_or(0, |(_, bump)| bump as u32),
            retired: self.retired.map(|id| id.0),
            marker: self.marker.map(wire),
        }
    }

    pub(super) fn from_wire(wire: &WireMetadata) -> Result<Self, Unreadable> {
        let invalid = || Unreadable::malformed("the metadata of a transactional id has an invalid field");
        let producer = |wire: WireProducer| {
            i16::try_from(wire.epoch).map(|epoch| ProducerIdAndEpoch::new(wire.id, epoch)).map_err(|_| invalid())
        };
        let previous = match (wire.previous, wire.bump) {
            (None, 0) => None,
            (Some(previous), 1) => Some((producer(previous)?, Bump::Init)),
            (Some(previous), 2) => Some((producer(previous)?, Bump::End)),
            _ => return Err(invalid()),
        };
        Ok(Self {
            producer: producer(wire.producer.ok_or_else(invalid)?)?,
            timeout_ms: wire.timeout_ms,
            state: *State::ALL.get(wire.state as usize).ok_or_else(invalid)?,
            started: Timestamp(wire.started),
            previous,
            retired: wire.retired.map(ProducerId),
            marker: wire.marker.map(producer).transpose()?,
        })
    }
}

pub(super) fn partitions_to_wire(partitions: &Partitions) -> Vec<WirePartition> {
    let wire = |(group, (topic, index)): (&RaftGroupId, &(String, i32))| WirePartition {
        group: group.0,
        topic: topic.clone(),
        index: *index,
    };
    partitions.iter().map(wire).collect()
}

pub(super) fn partitions_from_wire(wire: Vec<WirePartition>) -> Partitions {
    wire.into_iter().map(|it| (RaftGroupId(it.group), (it.topic, it.index))).collect_map()
}

/// Groups partitions by topic name, in ascending order.
pub(crate) fn by_topic<'a>(partitions: impl Iterator<Item = &'a (String, i32)>) -> BTreeMap<&'a str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(topic).or_default().push(*index);
    }
    topics
}
