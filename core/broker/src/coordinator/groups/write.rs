//! The writes that a coordinator proposes to a partition of `__consumer_offsets`. Each is a batch of records for one
//! consumer group, with a guard (a precondition).
//!
//! The guard is checked at apply time, in log order and against the group table alone. Every replica therefore reaches
//! the same result, even if the proposing leader has since lost leadership. A rejected write changes nothing and gets
//! no offset.

use bytes::Bytes;
use prost::Message as _;

use super::kind::GroupType;
use super::records::Record;
use crate::coordinator::sequence::{TxnSequence, WireSequence};
use crate::halt::{Unreadable, decode_exact};
use crate::id::{Index, ProducerId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::{Batch, Builder, Check, views};
use crate::time::Timestamp;

const VERSION: u32 = 1;
/// The version of entries with a [`Guard::TxnCommit`].
const TRANSACTIONAL_VERSION: u32 = 2;
/// The version of entries with records of consumer groups (KIP-848) or share groups.
const MODERN_VERSION: u32 = 3;

/// Uniquely identifies a write by its Raft entry and its ordinal within that entry. Guards use it as a version number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct WriteId {
    pub(crate) index: Index,
    pub(crate) ordinal: u32,
}

/// A member id, assigned by the coordinator, and the `group.instance.id` of a static member (KIP-345).
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Identity {
    /// Empty if the consumer has no id yet, or is not a member.
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
}

impl Identity {
    /// Checks that this identity names a member of a group. `is_member` is whether the group has the member id, and
    /// `id_of_instance` returns the current member id of a static member. A static member that was replaced is fenced.
    pub(super) fn validate<'a>(
        &self,
        is_member: bool,
        id_of_instance: impl FnOnce(&str) -> Option<&'a String>,
    ) -> Result<(), ErrorCode> {
        match self.instance.as_deref().map(id_of_instance) {
            Some(Some(current)) if *current != self.member => Err(ErrorCode::FencedInstanceId),
            Some(Some(_)) | None if is_member => Ok(()),
            Some(_) | None => Err(ErrorCode::UnknownMemberId),
        }
    }
}

/// The producer and the verified transaction of a TxnOffsetCommit request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TxnWriter {
    pub(crate) producer: ProducerId,
    pub(crate) epoch: i16,
    pub(crate) sequence: TxnSequence,
}

/// The precondition that must hold when a write is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Guard {
    /// The sender is a member of `generation`. A standalone consumer passes -1, which requires a group without members.
    Commit { identity: Identity, generation: i32 },
    /// The sender is a member of `generation` or names no member, and the producer's transaction has not ended. The
    /// offsets stay pending until it does.
    TxnCommit { identity: Identity, generation: i32, writer: TxnWriter },
    /// The group's metadata was last written by `from` (`None`: the group does not exist). The write changes the
    /// membership, possibly to another group type. `awaits_sync` is set if the group leader has yet to send the assignment.
    Membership { from: Option<WriteId>, awaits_sync: bool },
    /// The group's metadata and the offsets being deleted were last written by these writes, so they have not changed
    /// since the coordinator read them. If `all` is set, the group must have no other offsets.
    Unchanged { generation: Option<WriteId>, offsets: Vec<WriteId>, all: bool },
}

/// A batch of records for one consumer group, applied only if its guard holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupWrite {
    pub(crate) group: String,
    pub(crate) guard: Guard,
    /// The newest group type among the records, which determines the feature level that can apply them.
    pub(crate) kind: GroupType,
    /// One uncompressed batch. It has a producer id only under [`Guard::TxnCommit`].
    pub(crate) batch: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireWrites {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    writes: Vec<WireWrite>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireWrite {
    #[prost(string, tag = "1")]
    group: String,
    /// 1: `Commit`, 2: `Membership`, 3: `Unchanged`, 4: `TxnCommit`.
    #[prost(uint32, tag = "2")]
    guard: u32,
    #[prost(string, tag = "3")]
    member: String,
    #[prost(string, optional, tag = "4")]
    instance: Option<String>,
    #[prost(sint32, tag = "5")]
    generation: i32,
    #[prost(message, optional, tag = "6")]
    from: Option<WireWriteId>,
    #[prost(bool, tag = "7")]
    awaits_sync: bool,
    #[prost(message, repeated, tag = "8")]
    offsets: Vec<WireWriteId>,
    #[prost(bool, tag = "9")]
    all: bool,
    #[prost(bytes = "bytes", tag = "10")]
    batch: Bytes,
    #[prost(int64, tag = "11")]
    producer: i64,
    #[prost(int32, tag = "12")]
    epoch: i32,
    #[prost(message, optional, tag = "13")]
    sequence: Option<WireSequence>,
    /// 0: classic, 1: consumer, 2: share. Since version 3.
    #[prost(uint32, tag = "14")]
    kind: u32,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct WireWriteId {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint32, tag = "2")]
    ordinal: u32,
}

impl From<WriteId> for WireWriteId {
    fn from(write_id: WriteId) -> Self {
        Self { index: write_id.index.0, ordinal: write_id.ordinal }
    }
}

impl From<WireWriteId> for WriteId {
    fn from(wire: WireWriteId) -> Self {
        Self { index: Index(wire.index), ordinal: wire.ordinal }
    }
}

impl GroupWrite {
    /// Builds a write. `records` must not be empty, and all of them must belong to `group`.
    pub(crate) fn new(group: String, guard: Guard, records: &[Record], now: Timestamp) -> Self {
        let mut batch = match &guard {
            Guard::TxnCommit { writer, .. } => {
                Builder::new().producer(writer.producer, writer.epoch, 0).transactional()
            }
            Guard::Commit { .. } | Guard::Membership { .. } | Guard::Unchanged { .. } => Builder::new(),
        };
        for record in records {
            batch.push(now, Some(&record.key()), record.value().as_deref(), &[]);
        }
        let kind = records.iter().map(Record::kind).max().unwrap_or(GroupType::Classic);
        Self { group, guard, kind, batch: batch.build() }
    }

    /// The transaction that the write belongs to, if any.
    pub(crate) fn writer(&self) -> Option<TxnWriter> {
        if let Guard::TxnCommit { writer, .. } = self.guard { Some(writer) } else { None }
    }

    /// The lowest format version that can represent the write.
    fn version(&self) -> u32 {
        match self.kind {
            GroupType::Consumer | GroupType::Share => MODERN_VERSION,
            GroupType::Classic if self.writer().is_some() => TRANSACTIONAL_VERSION,
            GroupType::Classic => VERSION,
        }
    }

    /// Parses the batch and its records. Returns `None` for a malformed batch, which a correct leader never proposes.
    pub(super) fn parse_batch(&self) -> Option<(Batch, Vec<Record>)> {
        let batch = Batch::parse(self.batch.clone()).ok()?;
        let mut records = Vec::new();
        for view in views(self.batch.clone(), Check::Header) {
            for record in view.ok()?.records().ok()? {
                records.push(Record::read(&record.key?, record.value.as_ref()).ok()?);
            }
        }
        Some((batch, records))
    }

    /// Encodes writes as the payload of one Raft entry.
    pub(crate) fn encode(writes: &[&Self]) -> Bytes {
        let version = writes.iter().map(|write| write.version()).max().unwrap_or(VERSION);
        let writes = writes.iter().map(|write| {
            let kind = write.kind as u32;
            let wire =
                WireWrite { group: write.group.clone(), kind, batch: write.batch.clone(), ..WireWrite::default() };
            match &write.guard {
                Guard::Commit { identity: Identity { member, instance }, generation } => {
                    let (member, instance) = (member.clone(), instance.clone());
                    WireWrite { guard: 1, member, instance, generation: *generation, ..wire }
                }
                Guard::TxnCommit { identity, generation, writer } => WireWrite {
                    guard: 4,
                    member: identity.member.clone(),
                    instance: identity.instance.clone(),
                    generation: *generation,
                    producer: writer.producer.0,
                    epoch: writer.epoch.into(),
                    sequence: Some(writer.sequence.into()),
                    ..wire
                },
                Guard::Membership { from, awaits_sync } => {
                    WireWrite { guard: 2, from: from.map(WireWriteId::from), awaits_sync: *awaits_sync, ..wire }
                }
                Guard::Unchanged { generation, offsets, all } => {
                    let offsets = offsets.iter().copied().map(WireWriteId::from).collect();
                    WireWrite { guard: 3, from: generation.map(WireWriteId::from), offsets, all: *all, ..wire }
                }
            }
        });
        WireWrites { version, writes: writes.collect() }.encode_to_vec().into()
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    ///
    /// Fails if the data has an unsupported version, or an unknown field or guard type.
    pub(crate) fn decode(data: Bytes) -> Result<Vec<Self>, Unreadable> {
        let wire: WireWrites = decode_exact(data)?;
        Unreadable::version(wire.version, MODERN_VERSION)?;
        let write = |write: WireWrite| {
            let from = write.from.map(WriteId::from);
            let guard = match write.guard {
                1 => Guard::Commit {
                    identity: Identity { member: write.member, instance: write.instance },
                    generation: write.generation,
                },
                2 => Guard::Membership { from, awaits_sync: write.awaits_sync },
                3 => Guard::Unchanged {
                    generation: from,
                    offsets: write.offsets.into_iter().map(WriteId::from).collect(),
                    all: write.all,
                },
                4 => {
                    let transaction = i16::try_from(write.epoch).ok().zip(write.sequence);
                    let (epoch, sequence) = transaction
                        .ok_or_else(|| Unreadable::malformed("an offset commit has no valid transaction"))?;
                    Guard::TxnCommit {
                        identity: Identity { member: write.member, instance: write.instance },
                        generation: write.generation,
                        writer: TxnWriter { producer: ProducerId(write.producer), epoch, sequence: sequence.into() },
                    }
                }
                other => {
                    return Err(Unreadable::Newer(format!("unknown guard type {other} in a consumer group write")));
                }
            };
            let kind = match write.kind {
                0 => GroupType::Classic,
                1 => GroupType::Consumer,
                2 => GroupType::Share,
                other => return Err(Unreadable::Newer(format!("unknown group type {other} in a group write"))),
            };
            Ok(Self { group: write.group, guard, kind, batch: write.batch })
        };
        wire.writes.into_iter().map(write).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_round_trip() {
        let records = [Record::Group { group: "g".into(), value: None }];
        let write_id = WriteId { index: Index(7), ordinal: 2 };
        let identity = Identity { member: "m".into(), instance: Some("i".into()) };
        let sequence = TxnSequence { coordinator: crate::id::RaftGroupId(4), index: Index(5) };
        let writer = TxnWriter { producer: ProducerId(6), epoch: 1, sequence };
        let guards = [
            Guard::Commit { identity: identity.clone(), generation: 3 },
            Guard::TxnCommit { identity, generation: 3, writer },
            Guard::Commit { identity: Identity::default(), generation: -1 },
            Guard::Membership { from: None, awaits_sync: true },
            Guard::Membership { from: Some(write_id), awaits_sync: false },
            Guard::Unchanged { generation: None, offsets: vec![write_id], all: true },
        ];
        let writes: Vec<GroupWrite> =
            guards.into_iter().map(|guard| GroupWrite::new("g".into(), guard, &records, Timestamp(5))).collect();
        assert_eq!(
            GroupWrite::decode(GroupWrite::encode(&writes.iter().collect::<Vec<_>>())).ok(),
            Some(writes.clone())
        );
        assert_eq!(writes[0].parse_batch().map(|read| read.1), Some(records.to_vec()));
    }
}
