//! The operations on a partition's share state. One Raft entry holds many of them, in the order in which they apply.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use crate::collections::CollectTree;
use crate::coordinator::groups::write::WriteId;
use crate::halt::{Unreadable, decode_exact};
use crate::id::{Index, Offset, RaftGroupId};
use crate::level::FeatureLevel;

/// The version of entries and checkpoints that have nothing to do with dead letters, and of those that do.
pub(super) const PLAIN_VERSION: u32 = 1;
pub(super) const DEAD_LETTERS_VERSION: u32 = 2;

/// Returns the newest version of entries and checkpoints that a broker reads if it supports levels up to `newest`.
pub(crate) fn newest_version(newest: FeatureLevel) -> u32 {
    if newest >= FeatureLevel::DEAD_LETTERS { DEAD_LETTERS_VERSION } else { PLAIN_VERSION }
}

/// The offsets from `start` up to, but not including, `end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OffsetRange {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
}

impl OffsetRange {
    pub(crate) fn new(start: Offset, end: Offset) -> Self {
        Self { start, end }
    }

    pub(crate) fn is_empty(self) -> bool {
        self.end <= self.start
    }

    pub(crate) fn len(self) -> u64 {
        if self.is_empty() { 0 } else { self.end.0.abs_diff(self.start.0) }
    }

    /// Returns the last offset of a range that is not empty.
    pub(crate) fn last(self) -> Offset {
        Offset(self.end.0 - 1)
    }

    /// Returns the offset from `start` to `end` that is nearest to `offset`.
    pub(crate) fn clamp(self, offset: Offset) -> Offset {
        offset.min(self.end).max(self.start)
    }

    /// Returns the part at or above `offset`.
    pub(crate) fn at_or_above(self, offset: Offset) -> Self {
        Self { start: self.start.max(offset), ..self }
    }

    /// Returns the part below `offset`.
    pub(crate) fn below(self, offset: Offset) -> Self {
        Self { end: self.end.min(offset), ..self }
    }

    /// Returns the first `count` offsets.
    pub(crate) fn take(self, count: u64) -> Self {
        self.below(Offset(self.start.0.saturating_add_unsigned(count)))
    }
}

/// Orders the changes that a group's coordinator makes to its state in a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct StateEpoch {
    /// The partition of `__consumer_offsets` that coordinates the group.
    pub(crate) coordinator: RaftGroupId,
    /// The write that stored the coordinator's intent.
    pub(crate) write: WriteId,
}

/// Identifies the records of one acquisition or renewal, which expire together. Ids ascend within a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct LockId(pub(crate) u64);

impl LockId {
    pub(crate) fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// An acquisition lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Lock {
    pub(crate) id: LockId,
    pub(crate) member: Arc<str>,
}

/// A member's acknowledgement of a record that it holds. The values are those of the Kafka protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    /// Restarts the lock's timer (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    pub(crate) fn from_code(code: i64) -> Option<Self> {
        [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew].into_iter().find(|it| *it as i64 == code)
    }
}

/// The action that an acquisition takes on a range of available offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Deliver = 0,
    /// The offsets have no records for the group. Only the leader can tell, because that takes reading the log.
    Archive = 1,
}

/// The reason for a record's dead letter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    Rejected = 1,
    DeliveryLimit = 2,
}

/// What a dead letter reports about its record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Failure {
    pub(crate) deliveries: u16,
    pub(crate) cause: Cause,
}

/// Encodes a delivery count and a cause as one number.
pub(super) fn encode_state(deliveries: u16, cause: Option<Cause>) -> u64 {
    u64::from(deliveries) | cause.map_or(0, |cause| cause as u64) << 16
}

/// The inverse of [`encode_state`].
pub(super) fn decode_state(number: u64) -> Option<(u16, Option<Cause>)> {
    let cause = [None, Some(Cause::Rejected), Some(Cause::DeliveryLimit)].get(usize::try_from(number >> 16).ok()?)?;
    Some((number as u16, *cause))
}

/// A change to the state of one share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Operation {
    pub(crate) group: Arc<str>,
    /// The group's `share.delivery.count.limit` on the leader, because configs reach each broker at a different time.
    pub(crate) delivery_limit: u16,
    /// Set if the group has a dead letter topic: the index of a metadata image in which it has one.
    pub(crate) dead_letters: Option<Index>,
    pub(crate) kind: OperationKind,
}

/// The kinds of operations. Their ranges ascend and do not overlap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum OperationKind {
    /// Creates the state, unless the group has one.
    Initialize {
        epoch: StateEpoch,
        start: Offset,
    },
    /// Creates the state, or replaces it with all its locks and delivery counts.
    Alter {
        epoch: StateEpoch,
        start: Offset,
    },
    Delete {
        epoch: StateEpoch,
    },
    Acquire {
        lock: Lock,
        steps: Vec<(OffsetRange, Step)>,
    },
    /// Acknowledges records that the member of `lock` holds. The renewed ones get that lock.
    Acknowledge {
        lock: Lock,
        ranges: Vec<(OffsetRange, AcknowledgeType)>,
    },
    /// Releases all records of a member whose session has ended.
    Release {
        member: Arc<str>,
    },
    ExpireLocks {
        locks: BTreeSet<LockId>,
    },
    /// Undoes an acquisition whose response was never sent, so that it does not count as a delivery.
    Withdraw {
        lock: LockId,
    },
    /// Finishes the records that still wait for these dead letters.
    Archive {
        letters: Vec<(OffsetRange, Failure)>,
    },
}

impl OperationKind {
    /// Returns the new lock of the records that the operation renews, if it renews any.
    pub(crate) fn renewal(&self) -> Option<LockId> {
        let Self::Acknowledge { lock, ranges } = self else { return None };
        ranges.iter().any(|(_, kind)| *kind == AcknowledgeType::Renew).then_some(lock.id)
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireOperations {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    operations: Vec<WireOperation>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireOperation {
    /// From 1, in the order of [`OperationKind`].
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(string, tag = "2")]
    group: String,
    #[prost(uint32, tag = "3")]
    delivery_limit: u32,
    #[prost(message, optional, tag = "4")]
    epoch: Option<WireEpoch>,
    #[prost(int64, tag = "5")]
    start: i64,
    #[prost(string, tag = "6")]
    member: String,
    #[prost(uint64, repeated, tag = "7")]
    locks: Vec<u64>,
    /// Three numbers for each range: its distance from the previous range, its length, and its step, type or
    /// failure.
    #[prost(uint64, repeated, tag = "8")]
    ranges: Vec<u64>,
    /// Since version 2.
    #[prost(uint64, optional, tag = "9")]
    dead_letters: Option<u64>,
}

/// The encoding of a [`StateEpoch`] in entries and checkpoints.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct WireEpoch {
    #[prost(uint64, tag = "1")]
    coordinator: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint32, tag = "3")]
    ordinal: u32,
}

impl From<StateEpoch> for WireEpoch {
    fn from(epoch: StateEpoch) -> Self {
        Self { coordinator: epoch.coordinator.0, index: epoch.write.index.0, ordinal: epoch.write.ordinal }
    }
}

impl From<WireEpoch> for StateEpoch {
    fn from(wire: WireEpoch) -> Self {
        let write = WriteId { index: Index(wire.index), ordinal: wire.ordinal };
        Self { coordinator: RaftGroupId(wire.coordinator), write }
    }
}

/// Encodes ascending ranges, each with a number.
pub(super) fn encode_ranges(ranges: impl Iterator<Item = (OffsetRange, u64)>) -> Vec<u64> {
    let mut previous_end = Offset(0);
    let encode = |(range, value): (OffsetRange, u64)| {
        let distance = OffsetRange::new(std::mem::replace(&mut previous_end, range.end), range.start).len();
        [distance, range.len(), value]
    };
    ranges.flat_map(encode).collect()
}

/// The inverse of [`encode_ranges`]. Returns `None` if a range is empty or out of bounds, or `value` returns `None`.
pub(super) fn decode_ranges<T>(numbers: &[u64], value: impl Fn(u64) -> Option<T>) -> Option<Vec<(OffsetRange, T)>> {
    let mut end = 0_i64;
    let decode = |numbers: &[u64]| {
        let &[distance, length @ (1..), number] = numbers else { return None };
        let start = end.checked_add_unsigned(distance)?;
        end = start.checked_add_unsigned(length)?;
        Some((OffsetRange::new(Offset(start), Offset(end)), value(number)?))
    };
    numbers.chunks(3).map(decode).collect()
}

impl Operation {
    /// Returns an upper bound on the operation's size in an entry.
    pub(crate) fn encoded_bytes_max(&self) -> usize {
        let items = match &self.kind {
            OperationKind::Acquire { steps, .. } => steps.len(),
            OperationKind::Acknowledge { ranges, .. } => ranges.len(),
            OperationKind::ExpireLocks { locks } => locks.len(),
            OperationKind::Archive { letters } => letters.len(),
            _ => 0,
        };
        112 + self.group.len() + 21 * items
    }

    /// Encodes operations as the data of one Raft entry.
    pub(crate) fn encode(operations: &[&Self]) -> Bytes {
        let is_plain = |it: &&Self| it.dead_letters.is_none() && !matches!(it.kind, OperationKind::Archive { .. });
        let version = if operations.iter().all(is_plain) { PLAIN_VERSION } else { DEAD_LETTERS_VERSION };
        let operations = operations.iter().map(|operation| operation.to_wire()).collect();
        WireOperations { version, operations }.encode_to_vec().into()
    }

    /// The inverse of [`Self::encode`], for a broker that supports levels up to `newest`.
    pub(crate) fn decode(data: Bytes, newest: FeatureLevel) -> Result<Vec<Self>, Unreadable> {
        let wire: WireOperations = decode_exact(data)?;
        Unreadable::version(wire.version, newest_version(newest))?;
        let operations: Option<Vec<Self>> = wire.operations.into_iter().map(Self::from_wire).collect();
        operations.ok_or_else(|| Unreadable::malformed("an operation on share state is invalid"))
    }

    fn to_wire(&self) -> WireOperation {
        let of = |kind| WireOperation {
            kind,
            group: self.group.to_string(),
            delivery_limit: self.delivery_limit.into(),
            dead_letters: self.dead_letters.map(|index| index.0),
            ..WireOperation::default()
        };
        let locked = |kind, lock: &Lock, ranges| WireOperation {
            member: lock.member.to_string(),
            locks: vec![lock.id.0],
            ranges,
            ..of(kind)
        };
        let change =
            |kind, epoch: &StateEpoch, start| WireOperation { epoch: Some((*epoch).into()), start, ..of(kind) };
        match &self.kind {
            OperationKind::Initialize { epoch, start } => change(1, epoch, start.0),
            OperationKind::Alter { epoch, start } => change(2, epoch, start.0),
            OperationKind::Delete { epoch } => change(3, epoch, 0),
            OperationKind::Acquire { lock, steps } => {
                locked(4, lock, encode_ranges(steps.iter().map(|(range, step)| (*range, *step as u64))))
            }
            OperationKind::Acknowledge { lock, ranges } => {
                locked(5, lock, encode_ranges(ranges.iter().map(|(range, kind)| (*range, *kind as u64))))
            }
            OperationKind::Release { member } => WireOperation { member: member.to_string(), ..of(6) },
            OperationKind::ExpireLocks { locks } => {
                WireOperation { locks: locks.iter().map(|lock| lock.0).collect(), ..of(7) }
            }
            OperationKind::Withdraw { lock } => WireOperation { locks: vec![lock.0], ..of(8) },
            OperationKind::Archive { letters } => {
                let states = letters.iter().map(|(range, it)| (*range, encode_state(it.deliveries, Some(it.cause))));
                WireOperation { ranges: encode_ranges(states), ..of(9) }
            }
        }
    }

    fn from_wire(wire: WireOperation) -> Option<Self> {
        let epoch = wire.epoch.map(StateEpoch::from);
        let lock = || Some(Lock { id: LockId(*wire.locks.first()?), member: wire.member.as_str().into() });
        let step = |number| [Step::Deliver, Step::Archive].into_iter().find(|step| *step as u64 == number);
        let acknowledge_type = |number| AcknowledgeType::from_code(i64::try_from(number).ok()?);
        let failure = |number| {
            let (deliveries, cause) = decode_state(number)?;
            Some(Failure { deliveries, cause: cause? })
        };
        let kind = match wire.kind {
            1 => OperationKind::Initialize { epoch: epoch?, start: Offset(wire.start) },
            2 => OperationKind::Alter { epoch: epoch?, start: Offset(wire.start) },
            3 => OperationKind::Delete { epoch: epoch? },
            4 => OperationKind::Acquire { lock: lock()?, steps: decode_ranges(&wire.ranges, step)? },
            5 => OperationKind::Acknowledge { lock: lock()?, ranges: decode_ranges(&wire.ranges, acknowledge_type)? },
            6 => OperationKind::Release { member: wire.member.as_str().into() },
            7 => OperationKind::ExpireLocks { locks: wire.locks.iter().copied().map(LockId).collect_set() },
            8 => OperationKind::Withdraw { lock: LockId(*wire.locks.first()?) },
            9 => OperationKind::Archive { letters: decode_ranges(&wire.ranges, failure)? },
            _ => return None,
        };
        let delivery_limit = wire.delivery_limit.try_into().ok()?;
        Some(Self { group: wire.group.into(), delivery_limit, dead_letters: wire.dead_letters.map(Index), kind })
    }
}
