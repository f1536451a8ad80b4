//! The messages between coordinators and partition leaders: the verifications and markers of transactions,
//! [share state requests](super::share), and the dead letters of share groups.
//!
//! Any of them may be lost, delayed or duplicated. A sender repeats its request until it has a response.

use bytes::Bytes;

use super::BadEnvelope;
use super::share::{self, CallId, ShareBody, ShareMessage};
use crate::id::{Index, NodeId, ProducerId, RaftGroupId};
use crate::kafka::ErrorCode;

/// A message about one producer's transaction in one partition, or about a share group's state there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorMessage {
    /// The partition of `__transaction_state` that coordinates the producer.
    pub(crate) coordinator: RaftGroupId,
    pub(crate) partition: RaftGroupId,
    pub(crate) producer: ProducerId,
    pub(crate) body: CoordinatorBody,
    /// The first sender and the final receiver, while a third broker relays the message. Requires feature level 14.
    pub(crate) route: Option<(NodeId, NodeId)>,
}

/// The contents of a [`CoordinatorMessage`]. Each `sequence` is the index of the entry that began the transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CoordinatorBody {
    /// Asks the coordinator whether the partition is in the ongoing transaction. With `add`, which holds the topic name
    /// and partition index, the coordinator first adds it (KIP-890).
    Verify { call: CallId, transactional_id: String, epoch: i16, add: Option<(String, i32)> },
    /// The response to `Verify`: the transaction's sequence number.
    Verified { call: CallId, result: Result<Index, ErrorCode> },
    /// Asks the partition's leader to end the transaction.
    Marker { sequence: Index, epoch: i16, committed: bool, coordinator_epoch: i32 },
    /// The response to `Marker`: the transaction has ended in the partition.
    MarkerApplied { sequence: Index },
    /// Asks the coordinator to abort the transaction for an operator. Its marker serves as the response.
    Abort { sequence: Index },
    /// The rest of a [`ShareMessage`]. The producer is unused.
    Share { group: String, body: ShareBody },
    /// Asks the partition's leader to append a batch of dead letters. The coordinator is the partition of their records.
    DeadLetters { call: CallId, batch: Bytes },
    /// The response to `DeadLetters`. After an error, the batch may still have been appended.
    DeadLettersWritten { call: CallId, result: Result<(), ErrorCode> },
}

impl From<ShareMessage> for CoordinatorMessage {
    fn from(ShareMessage { coordinator, partition, group, body }: ShareMessage) -> Self {
        Self::new(coordinator, partition, ProducerId(0), CoordinatorBody::Share { group, body })
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    /// 1 verify, 2 verified, 3 marker, 4 marker applied, 5 abort, 6 share, 7 dead letters, 8 dead letters written.
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint64, tag = "2")]
    coordinator: u64,
    #[prost(uint64, tag = "3")]
    partition: u64,
    #[prost(int64, tag = "4")]
    producer: i64,
    #[prost(int32, tag = "5")]
    epoch: i32,
    #[prost(uint64, tag = "6")]
    sequence: u64,
    #[prost(uint64, tag = "7")]
    boot: u64,
    #[prost(uint64, tag = "8")]
    call: u64,
    #[prost(string, tag = "9")]
    transactional_id: String,
    #[prost(string, optional, tag = "10")]
    topic: Option<String>,
    #[prost(int32, tag = "11")]
    partition_index: i32,
    #[prost(sint32, tag = "12")]
    error: i32,
    #[prost(bool, tag = "13")]
    committed: bool,
    #[prost(int32, tag = "14")]
    coordinator_epoch: i32,
    #[prost(message, optional, tag = "15")]
    share: Option<share::Wire>,
    /// Empty, or two node ids.
    #[prost(uint32, repeated, tag = "16")]
    route: Vec<u32>,
    #[prost(bytes = "bytes", tag = "17")]
    batch: Bytes,
}

impl CoordinatorMessage {
    pub(crate) fn new(
        coordinator: RaftGroupId,
        partition: RaftGroupId,
        producer: ProducerId,
        body: CoordinatorBody,
    ) -> Self {
        Self { coordinator, partition, producer, body, route: None }
    }

    /// Returns whether the message is about a share group instead of a transaction.
    pub fn is_about_share_group(&self) -> bool {
        matches!(
            self.body,
            CoordinatorBody::Share { .. }
                | CoordinatorBody::DeadLetters { .. }
                | CoordinatorBody::DeadLettersWritten { .. }
        )
    }

    /// Returns the call and the batch if the message carries dead letters.
    pub(crate) fn dead_letters(&self) -> Option<(CallId, &Bytes)> {
        if let CoordinatorBody::DeadLetters { call, batch } = &self.body { Some((*call, batch)) } else { None }
    }

    /// Returns whether the message asks a partition's leader to end a transaction.
    pub fn is_marker_request(&self) -> bool {
        matches!(self.body, CoordinatorBody::Marker { .. })
    }

    /// Returns the Raft group of the partition that the message is about.
    pub fn partition(&self) -> RaftGroupId {
        self.partition
    }

    /// Returns the Raft group of the transaction's coordinator.
    pub fn coordinator(&self) -> RaftGroupId {
        self.coordinator
    }

    /// Returns a message about the same transaction and partition.
    pub(crate) fn with(&self, body: CoordinatorBody) -> Self {
        Self { body, ..*self }
    }

    pub(super) fn to_wire(&self) -> Wire {
        let (coordinator, partition, producer) = (self.coordinator.0, self.partition.0, self.producer.0);
        let route = || self.route.map_or_else(Vec::new, |(from, to)| vec![from.0, to.0]);
        let of = |kind| Wire { kind, coordinator, partition, producer, route: route(), ..Wire::default() };
        match self.body.clone() {
            CoordinatorBody::Verify { call: (boot, call), transactional_id, epoch, add } => {
                let (topic, index) = add.unzip();
                let partition_index = index.unwrap_or(0);
                Wire { boot, call, transactional_id, epoch: epoch.into(), topic, partition_index, ..of(1) }
            }
            CoordinatorBody::Verified { call: (boot, call), result } => {
                let error = result.err().map_or(0, |error| error.code().into());
                Wire { boot, call, sequence: result.map_or(0, |index| index.0), error, ..of(2) }
            }
            CoordinatorBody::Marker { sequence, epoch, committed, coordinator_epoch } => {
                Wire { sequence: sequence.0, epoch: epoch.into(), committed, coordinator_epoch, ..of(3) }
            }
            CoordinatorBody::MarkerApplied { sequence } => Wire { sequence: sequence.0, ..of(4) },
            CoordinatorBody::Abort { sequence } => Wire { sequence: sequence.0, ..of(5) },
            CoordinatorBody::Share { group, body } => Wire { share: Some(share::Wire::new(group, body)), ..of(6) },
            CoordinatorBody::DeadLetters { call: (boot, call), batch } => Wire { boot, call, batch, ..of(7) },
            CoordinatorBody::DeadLettersWritten { call: (boot, call), result } => {
                Wire { boot, call, error: result.err().map_or(0, |error| error.code().into()), ..of(8) }
            }
        }
    }

    pub(super) fn from_wire(wire: Wire) -> Result<Self, BadEnvelope> {
        let invalid = || BadEnvelope::Header("malformed transaction message".into());
        let Wire { committed, coordinator_epoch, transactional_id, .. } = wire;
        let (call, sequence) = ((wire.boot, wire.call), Index(wire.sequence));
        let epoch = i16::try_from(wire.epoch).map_err(|_| invalid())?;
        let result = || match i16::try_from(wire.error).ok().and_then(ErrorCode::from_code) {
            Some(ErrorCode::None) => Ok(Ok(())),
            Some(error) => Ok(Err(error)),
            None => Err(invalid()),
        };
        let body = match wire.kind {
            1 => {
                let add = wire.topic.map(|topic| (topic, wire.partition_index));
                CoordinatorBody::Verify { call, transactional_id, epoch, add }
            }
            2 => CoordinatorBody::Verified { call, result: result()?.map(|()| sequence) },
            3 if wire.producer >= 0 && epoch >= 0 => {
                CoordinatorBody::Marker { sequence, epoch, committed, coordinator_epoch }
            }
            4 => CoordinatorBody::MarkerApplied { sequence },
            5 => CoordinatorBody::Abort { sequence },
            6 => {
                let (group, body) = wire.share.and_then(share::Wire::parse).ok_or_else(invalid)?;
                CoordinatorBody::Share { group, body }
            }
            7 => CoordinatorBody::DeadLetters { call, batch: wire.batch },
            8 => CoordinatorBody::DeadLettersWritten { call, result: result()? },
            _ => return Err(invalid()),
        };
        let (coordinator, partition) = (RaftGroupId(wire.coordinator), RaftGroupId(wire.partition));
        let route = match wire.route[..] {
            [] => None,
            [from, to] => Some((NodeId(from), NodeId(to))),
            _ => return Err(invalid()),
        };
        Ok(Self { coordinator, partition, producer: ProducerId(wire.producer), body, route })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip() {
        let (call, sequence) = ((2, 9), Index(7));
        for body in [
            CoordinatorBody::Verify { call, transactional_id: "t".into(), epoch: 3, add: None },
            CoordinatorBody::Verify { call, transactional_id: "t".into(), epoch: 3, add: Some(("a".into(), 1)) },
            CoordinatorBody::Verified { call, result: Ok(sequence) },
            CoordinatorBody::Verified { call, result: Err(ErrorCode::ProducerFenced) },
            CoordinatorBody::Marker { sequence, epoch: 4, committed: true, coordinator_epoch: 5 },
            CoordinatorBody::MarkerApplied { sequence },
            CoordinatorBody::Abort { sequence },
            CoordinatorBody::Share { group: "g".into(), body: ShareBody::Describe { call } },
            CoordinatorBody::DeadLetters { call, batch: Bytes::from_static(b"batch") },
            CoordinatorBody::DeadLettersWritten { call, result: Ok(()) },
            CoordinatorBody::DeadLettersWritten { call, result: Err(ErrorCode::MessageTooLarge) },
        ] {
            let (coordinator, partition) = (RaftGroupId(1), RaftGroupId(2));
            let message = CoordinatorMessage::new(coordinator, partition, ProducerId(3), body);
            assert_eq!(CoordinatorMessage::from_wire(message.to_wire()), Ok(message));
        }
        assert!(CoordinatorMessage::from_wire(Wire { kind: 6, ..Wire::default() }).is_err());
    }
}
