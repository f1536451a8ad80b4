//! The header that a leader attaches to each Raft entry: the entry's kind and the time it was proposed.

use bytes::Bytes;
use prost::Message as _;

use super::compaction::{self, Goal};
use crate::id::Offset;
use crate::time::Timestamp;

/// The kind of a Raft entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EntryKind {
    /// A record batch, as the producer sent it.
    Produce,
    /// A command for the controller.
    Command,
    /// Changes to consumer groups ([`GroupWrite`](crate::coordinator::groups::write::GroupWrite)).
    Groups,
    /// Advances the log start offset. The entry has no data.
    LogStart(Offset),
    /// Advances the compaction goal. The entry has no data.
    Compact(Goal),
    /// Removes the state of idle producers. The entry has no data.
    ExpireProducers,
}

/// The header of a Raft entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EntryHead {
    pub(crate) kind: EntryKind,
    /// The leader's wall clock when it proposed the entry. This is the only time available to `apply`.
    pub(crate) stamp: Timestamp,
    /// Whether to roll the active segment before applying the entry. `None` up to feature level 1, where each replica
    /// rolls according to its own settings.
    pub(crate) rolls: Option<bool>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(sint64, tag = "2")]
    stamp: i64,
    /// 0: unspecified; 1: do not roll; 2: roll.
    #[prost(uint32, tag = "3")]
    rolls: u32,
    #[prost(int64, tag = "4")]
    log_start: i64,
    #[prost(message, optional, tag = "5")]
    compact: Option<compaction::Wire>,
}

impl EntryHead {
    pub(crate) fn encode(self) -> Bytes {
        let kind = match self.kind {
            EntryKind::Produce => 1,
            EntryKind::Command => 2,
            EntryKind::Groups => 3,
            EntryKind::LogStart(_) => 4,
            EntryKind::Compact(_) => 5,
            EntryKind::ExpireProducers => 6,
        };
        let log_start = if let EntryKind::LogStart(offset) = self.kind { offset.0 } else { 0 };
        let rolls = self.rolls.map_or(0, |rolls| 1 + u32::from(rolls));
        let compact = if let EntryKind::Compact(goal) = self.kind { Some(goal.into()) } else { None };
        Wire { kind, stamp: self.stamp.0, rolls, log_start, compact }.encode_to_vec().into()
    }

    /// Returns `None` if the header is malformed or contains anything that this version does not support.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let head = Wire::decode(bytes).ok()?;
        // Protobuf skips unknown fields silently, so detect them by length.
        if head.encoded_len() < bytes.len() {
            return None;
        }
        let Wire { kind, stamp, rolls, log_start, compact } = head;
        let kind = match kind {
            5 => EntryKind::Compact(Goal::of(compact.as_ref()?)?),
            _ if compact.is_some() => return None,
            1 => EntryKind::Produce,
            2 => EntryKind::Command,
            3 => EntryKind::Groups,
            4 if log_start >= 0 => EntryKind::LogStart(Offset(log_start)),
            6 => EntryKind::ExpireProducers,
            _ => return None,
        };
        if log_start != 0 && !matches!(kind, EntryKind::LogStart(_)) {
            return None;
        }
        let rolls = match rolls {
            0 => None,
            1 | 2 => Some(rolls == 2),
            _ => return None,
        };
        Some(Self { kind, stamp: Timestamp(stamp), rolls })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Compacted;

    fn goal(tombstones_to: i64, to: i64) -> Goal {
        Goal { compacted: Compacted { to: Offset(to), tombstones_to: Offset(tombstones_to) }, segment_bytes: 100 }
    }

    #[test]
    fn head_round_trips_and_unknown_fields_are_rejected() {
        use EntryKind::*;
        for kind in [
            Produce,
            Command,
            Groups,
            LogStart(Offset(0)),
            LogStart(Offset(7)),
            Compact(goal(0, 0)),
            Compact(goal(2, 3)),
            ExpireProducers,
        ] {
            for rolls in [None, Some(false), Some(true)] {
                let head = EntryHead { kind, stamp: Timestamp(9), rolls };
                assert_eq!(EntryHead::decode(&head.encode()), Some(head));
                assert_eq!(EntryHead::decode(&[&head.encode()[..], &[15 << 3, 1]].concat()), None);
            }
        }
    }

    #[test]
    fn invalid_field_combinations_are_rejected() {
        let of = |kind| Wire { kind, ..Wire::default() };
        for wire in [
            of(0),
            of(5),
            of(7),
            Wire { rolls: 3, ..of(1) },
            Wire { log_start: 1, ..of(1) },
            Wire { log_start: -1, ..of(4) },
            Wire { compact: Some(goal(2, 3).into()), ..of(1) },
            Wire { compact: Some(goal(-1, 3).into()), ..of(5) },
            Wire { compact: Some(goal(4, 3).into()), ..of(5) },
        ] {
            assert_eq!(EntryHead::decode(&wire.encode_to_vec()), None, "{wire:?}");
        }
    }
}
