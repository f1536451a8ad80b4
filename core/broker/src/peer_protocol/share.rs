//! The share state requests from a group coordinator to the leader of a data partition, and their responses.
//!
//! Any of them may be lost, delayed or duplicated. A sender repeats its request until it has a response.

pub(crate) use crate::coordinator::groups::share_topics::{ShareChange, StartAt};
use crate::coordinator::groups::write::WriteId;
use crate::id::{Index, Offset, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::time::Timestamp;

/// Pairs a request with its response: the sender's boot counter, and a number that is unique in that incarnation.
pub(crate) type CallId = (u64, u64);

/// A message about one share group's state in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ShareMessage {
    /// The partition of `__consumer_offsets` that coordinates the group.
    pub(crate) coordinator: RaftGroupId,
    pub(crate) partition: RaftGroupId,
    pub(crate) group: String,
    pub(crate) body: ShareBody,
}

/// The contents of a [`ShareMessage`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ShareBody {
    /// Carries out the intent that the coordinator stored in the write `epoch`.
    Change { epoch: WriteId, change: ShareChange },
    /// The response to `Change`. `FencedStateEpoch` means that the partition has applied a newer epoch, and
    /// `GroupMaxSizeReached` that it has too many share groups.
    Changed { epoch: WriteId, result: Result<(), ErrorCode> },
    /// Requests the group's offsets, which the leader reads after a read barrier.
    Describe { call: CallId },
    /// The response to `Describe`. It holds `None` if the group has no state in the partition.
    Described { call: CallId, result: Result<Option<ShareOffsets>, ErrorCode> },
    /// Reports to the coordinator that a member found no state in a partition that has had a forced recovery.
    StateMissing,
}

/// A group's progress in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ShareOffsets {
    pub(crate) start_offset: Offset,
    pub(crate) leader_epoch: i32,
    /// The number of offsets that are neither acknowledged nor archived.
    pub(crate) lag: u64,
}

impl ShareMessage {
    /// Returns a message about the same group and partition.
    pub(crate) fn with(&self, body: ShareBody) -> Self {
        Self { coordinator: self.coordinator, partition: self.partition, group: self.group.clone(), body }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    /// 1 to 3 initialize (earliest, latest, since), 4 alter, 5 delete, 6 changed, 7 describe, 8 described,
    /// 9 described without state, and 10 state missing.
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(string, tag = "2")]
    group: String,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(uint32, tag = "4")]
    ordinal: u32,
    #[prost(uint64, tag = "5")]
    boot: u64,
    #[prost(uint64, tag = "6")]
    call: u64,
    #[prost(sint64, tag = "7")]
    offset: i64,
    #[prost(sint64, tag = "8")]
    timestamp: i64,
    #[prost(sint32, tag = "9")]
    error: i32,
    #[prost(sint32, tag = "10")]
    leader_epoch: i32,
    #[prost(uint64, tag = "11")]
    lag: u64,
}

impl Wire {
    pub(super) fn new(group: String, body: ShareBody) -> Self {
        let wire = Self { group, ..Self::default() };
        let code = |error: Option<ErrorCode>| error.map_or(0, |error| error.code().into());
        match body {
            ShareBody::Change { epoch, change } => {
                let wire = Self { index: epoch.index.0, ordinal: epoch.ordinal, ..wire };
                match change {
                    ShareChange::Initialize(StartAt::Earliest) => Self { kind: 1, ..wire },
                    ShareChange::Initialize(StartAt::Latest) => Self { kind: 2, ..wire },
                    ShareChange::Initialize(StartAt::Since(at)) => Self { kind: 3, timestamp: at.0, ..wire },
                    ShareChange::Alter(offset) => Self { kind: 4, offset: offset.0, ..wire },
                    ShareChange::Delete => Self { kind: 5, ..wire },
                }
            }
            ShareBody::Changed { epoch, result } => {
                Self { kind: 6, index: epoch.index.0, ordinal: epoch.ordinal, error: code(result.err()), ..wire }
            }
            ShareBody::Describe { call: (boot, call) } => Self { kind: 7, boot, call, ..wire },
            ShareBody::Described { call: (boot, call), result: Ok(Some(offsets)) } => {
                let ShareOffsets { start_offset, leader_epoch, lag } = offsets;
                Self { kind: 8, boot, call, offset: start_offset.0, leader_epoch, lag, ..wire }
            }
            ShareBody::Described { call: (boot, call), result } => {
                Self { kind: 9, boot, call, error: code(result.err()), ..wire }
            }
            ShareBody::StateMissing => Self { kind: 10, ..wire },
        }
    }

    /// Returns the group and the body, or `None` if the message is malformed.
    pub(super) fn parse(self) -> Option<(String, ShareBody)> {
        let epoch = WriteId { index: Index(self.index), ordinal: self.ordinal };
        let call = (self.boot, self.call);
        let result = match ErrorCode::from_code(self.error.try_into().ok()?)? {
            ErrorCode::None => Ok(()),
            error => Err(error),
        };
        let change = |change| ShareBody::Change { epoch, change };
        let offsets =
            ShareOffsets { start_offset: Offset(self.offset), leader_epoch: self.leader_epoch, lag: self.lag };
        let body = match self.kind {
            1 => change(ShareChange::Initialize(StartAt::Earliest)),
            2 => change(ShareChange::Initialize(StartAt::Latest)),
            3 => change(ShareChange::Initialize(StartAt::Since(Timestamp(self.timestamp)))),
            4 => change(ShareChange::Alter(Offset(self.offset))),
            5 => change(ShareChange::Delete),
            6 => ShareBody::Changed { epoch, result },
            7 => ShareBody::Describe { call },
            8 => ShareBody::Described { call, result: Ok(Some(offsets)) },
            9 => ShareBody::Described { call, result: result.map(|()| None) },
            10 => ShareBody::StateMissing,
            _ => return None,
        };
        Some((self.group, body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_messages_round_trip() {
        let epoch = WriteId { index: Index(7), ordinal: 2 };
        let call = (2, 9);
        let offsets = ShareOffsets { start_offset: Offset(4), leader_epoch: 3, lag: 11 };
        let starts = [StartAt::Earliest, StartAt::Latest, StartAt::Since(Timestamp(-5))].map(ShareChange::Initialize);
        let changes = starts.into_iter().chain([ShareChange::Alter(Offset(3)), ShareChange::Delete]);
        for body in changes.map(|change| ShareBody::Change { epoch, change }).chain([
            ShareBody::Changed { epoch, result: Ok(()) },
            ShareBody::Changed { epoch, result: Err(ErrorCode::FencedStateEpoch) },
            ShareBody::Describe { call },
            ShareBody::StateMissing,
            ShareBody::Described { call, result: Ok(Some(offsets)) },
            ShareBody::Described { call, result: Ok(None) },
            ShareBody::Described { call, result: Err(ErrorCode::KafkaStorageError) },
        ]) {
            assert_eq!(Wire::new("g".into(), body).parse(), Some(("g".into(), body)));
        }
        assert_eq!(Wire { kind: 11, ..Wire::default() }.parse(), None);
    }
}
