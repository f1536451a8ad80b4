//! Encodes a partition's share state for a checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use super::ShareState;
use super::operation::{
    DEAD_LETTERS_VERSION, Lock, LockId, PLAIN_VERSION, StateEpoch, WireEpoch, decode_ranges, decode_state,
    encode_ranges, encode_state,
};
use super::records::{ShareRecords, Unfinished};
use crate::collections::CollectTree;
use crate::halt::{Unreadable, decode_exact};
use crate::id::{Index, Offset};

#[derive(Clone, PartialEq, prost::Message)]
struct WireState {
    #[prost(message, repeated, tag = "1")]
    groups: Vec<WireGroup>,
    #[prost(message, repeated, tag = "2")]
    watermarks: Vec<WireEpoch>,
    #[prost(uint64, tag = "3")]
    next_lock: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireGroup {
    #[prost(string, tag = "1")]
    group: String,
    #[prost(message, optional, tag = "2")]
    epoch: Option<WireEpoch>,
    #[prost(int64, tag = "3")]
    end: i64,
    /// The unfinished ranges, each with its delivery count and, since version 2, the cause of its dead letters.
    #[prost(uint64, repeated, tag = "4")]
    ranges: Vec<u64>,
    /// For each range, 0 if it is available, or else the position of its lock in `locks` plus 1.
    #[prost(uint64, repeated, tag = "5")]
    holders: Vec<u64>,
    #[prost(message, repeated, tag = "6")]
    locks: Vec<WireLock>,
    /// Since version 2.
    #[prost(uint64, optional, tag = "7")]
    dead_letters: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireLock {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    member: String,
}

impl ShareState {
    /// Returns the lowest version of this part of a checkpoint that can represent the state.
    pub(crate) fn version(&self) -> u32 {
        let is_plain = self.groups().all(|(_, records)| records.dead_letters.is_none() && records.archiving() == 0);
        if is_plain { PLAIN_VERSION } else { DEAD_LETTERS_VERSION }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let groups = self.groups.iter().map(|(group, (epoch, records))| encode_group(group, *epoch, records));
        let watermarks = self.watermarks.iter().map(|(&coordinator, &write)| StateEpoch { coordinator, write }.into());
        let state =
            WireState { groups: groups.collect(), watermarks: watermarks.collect(), next_lock: self.next_lock.0 };
        state.encode_to_vec().into()
    }

    /// The inverse of [`Self::encode`].
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Unreadable> {
        let wire: WireState = decode_exact(bytes)?;
        let groups: Option<Vec<_>> = wire.groups.into_iter().map(decode_group).collect();
        let watermarks = wire.watermarks.into_iter().map(StateEpoch::from);
        let groups = groups.ok_or_else(|| Unreadable::malformed("the state of a share group is invalid"))?;
        Ok(Self {
            groups: groups.into_iter().collect_map(),
            watermarks: watermarks.map(|epoch| (epoch.coordinator, epoch.write)).collect_map(),
            next_lock: LockId(wire.next_lock),
        })
    }
}

fn encode_group(group: &str, epoch: StateEpoch, records: &ShareRecords) -> WireGroup {
    let mut locks = Vec::new();
    let mut positions = BTreeMap::new();
    let mut position = |lock: &Lock| {
        *positions.entry((lock.id, Arc::clone(&lock.member))).or_insert_with(|| {
            locks.push(WireLock { id: lock.id.0, member: lock.member.to_string() });
            locks.len() as u64
        })
    };
    let holders = records.ranges().map(|(_, state)| state.lock.as_ref().map_or(0, &mut position)).collect();
    let ranges =
        encode_ranges(records.ranges().map(|(range, state)| (range, encode_state(state.deliveries, state.cause))));
    let dead_letters = records.dead_letters.map(|index| index.0);
    WireGroup {
        group: group.to_owned(),
        epoch: Some(epoch.into()),
        end: records.end().0,
        ranges,
        holders,
        locks,
        dead_letters,
    }
}

fn decode_group(wire: WireGroup) -> Option<(Arc<str>, (StateEpoch, ShareRecords))> {
    let ranges = decode_ranges(&wire.ranges, decode_state)?;
    let last_end = ranges.last().map_or(0, |(range, _)| range.end.0);
    if ranges.len() != wire.holders.len() || last_end > wire.end {
        return None;
    }
    let locks: Vec<_> = wire.locks.into_iter().map(|it| Lock { id: LockId(it.id), member: it.member.into() }).collect();
    let mut records = ShareRecords::new(Offset(wire.end));
    records.dead_letters = wire.dead_letters.map(Index);
    for ((range, (deliveries, cause)), holder) in ranges.into_iter().zip(wire.holders) {
        let lock = match holder.checked_sub(1) {
            Some(_) if cause.is_some() => return None,
            Some(position) => Some(locks.get(usize::try_from(position).ok()?)?.clone()),
            None => None,
        };
        records.restore(range, Unfinished { deliveries, lock, cause });
    }
    Some((wire.group.into(), (wire.epoch?.into(), records)))
}
