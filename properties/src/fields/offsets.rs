//! ListOffsets and OffsetForLeaderEpoch: where partitions begin and end, and where the records of each leader end.

use std::collections::BTreeMap;

use tidelog_core::id::RaftGroupId;
use tidelog_core::kafka::messages::{
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderPartitionResult,
};

use super::{Fields, Groups, Topic, is};

/// The timestamps with which ListOffsets asks for the beginning, and for the end.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// Where the records of a partition end that were committed in each epoch or before, and since which question that epoch is known.
#[derive(Debug, Default)]
pub(super) struct Ends(BTreeMap<RaftGroupId, BTreeMap<i32, (i64, u64)>>);

impl Ends {
    /// An entry of this epoch was applied.
    pub(super) fn applied(&mut self, group: RaftGroupId, epoch: i32, next_offset: i64, asked: u64) {
        let end = self.0.entry(group).or_default().entry(epoch).or_insert((0, asked));
        end.0 = end.0.max(next_offset);
    }

    /// Where the records of this epoch and all before it end.
    fn of(&self, group: RaftGroupId, epoch: i32) -> i64 {
        let known = self.0.get(&group).into_iter().flat_map(|epochs| epochs.range(..=epoch));
        known.map(|(_, (end, _))| *end).max().unwrap_or(0)
    }

    /// Whether a later epoch was known before this question: then the leader knows where this one ended.
    fn is_over(&self, group: RaftGroupId, epoch: i32, question: u64) -> bool {
        self.0.get(&group).is_some_and(|epochs| epochs.iter().any(|(later, it)| *later > epoch && it.1 < question))
    }
}

impl Fields {
    pub(super) fn list_offsets(
        &self,
        node: i32,
        asked: &ListOffsetsRequest,
        told: &ListOffsetsResponse,
        groups: Groups<'_>,
    ) -> Result<(), String> {
        is("its throttle time", told.throttle_time_ms, 0)?;
        let wanted = asked.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it)));
        let mut given =
            told.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it)));
        for (name, want) in wanted {
            let (told_name, data) = given.next().ok_or("a partition that was asked for is missing")?;
            let index = want.partition_index;
            if (name, index) != (told_name, data.partition_index) {
                return Err(format!("{name}-{index} was asked for, and {told_name}-{} is told", data.partition_index));
            }
            if data.error_code != 0 {
                continue;
            }
            let committed = groups(Topic::Name(name), index).map(|group| self.committed(group));
            let most = match want.timestamp {
                EARLIEST => committed.map(|range| range.start),
                LATEST => committed.map(|range| range.end),
                _ => committed.map(|range| range.end - 1),
            };
            let none = data.offset == -1 && want.timestamp != EARLIEST && want.timestamp != LATEST;
            if !none && (data.offset < 0 || most.is_some_and(|most| data.offset > most)) {
                return Err(format!("{name}-{index} has offset {} for {}", data.offset, want.timestamp));
            }
            if want.timestamp >= 0 && data.offset >= 0 && data.timestamp < want.timestamp {
                return Err(format!("{name}-{index} has a record of {} for {}", data.timestamp, want.timestamp));
            }
            if [EARLIEST, LATEST].contains(&want.timestamp) {
                is(format_args!("the time of an end of {name}-{index}"), data.timestamp, -1)?;
            }
            let group = groups(Topic::Name(name), index).filter(|_| data.offset >= 0);
            let leads = group.map_or(Ok(()), |group| self.won(group, node, data.leader_epoch));
            leads.map_err(|what| format!("of {name}-{index}, {what}"))?;
        }
        given.next().map_or(Ok(()), |(name, _)| Err(format!("nobody asked for {name}")))
    }

    pub(super) fn epoch_ends(
        &self,
        question: u64,
        asked: &OffsetForLeaderEpochRequest,
        told: &OffsetForLeaderEpochResponse,
        groups: Groups<'_>,
    ) -> Result<(), String> {
        is("its throttle time", told.throttle_time_ms, 0)?;
        let wanted = asked.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic.as_str(), it)));
        let mut given =
            told.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic.as_str(), it)));
        for (name, want) in wanted {
            let (told_name, data) = given.next().ok_or("a partition that was asked for is missing")?;
            let index = want.partition;
            if (name, index) != (told_name, data.partition) {
                return Err(format!("{name}-{index} was asked for, and {told_name}-{} is told", data.partition));
            }
            let wrong = self.epoch_end(question, want, data, groups(Topic::Name(name), index));
            wrong.map_err(|what| format!("of epoch {} of {name}-{index}, {what}", want.leader_epoch))?;
        }
        given.next().map_or(Ok(()), |(name, _)| Err(format!("nobody asked for {name}")))
    }

    fn epoch_end(
        &self,
        question: u64,
        want: &OffsetForLeaderPartition,
        data: &OffsetForLeaderPartitionResult,
        group: Option<RaftGroupId>,
    ) -> Result<(), String> {
        let (asked, epoch, end) = (want.leader_epoch, data.leader_epoch, data.end_offset);
        let over = group.is_some_and(|group| self.ends.is_over(group, asked, question));
        if data.error_code != 0 || (epoch, end) == (-1, -1) {
            is("the epoch beside no end", epoch, -1)?;
            is("the end beside no epoch", end, -1)?;
            return match data.error_code == 0 && over && asked >= 0 {
                true => Err("no end is told, and others led after it".to_owned()),
                false => Ok(()),
            };
        }
        if !(0..=asked).contains(&epoch) || end < 0 {
            return Err(format!("epoch {epoch} and offset {end} are told"));
        }
        let Some(group) = group else { return Ok(()) };
        // No record is of an epoch between the two.
        for epoch in [asked, epoch] {
            let right = self.ends.of(group, epoch);
            // Of epochs whose records were deleted it is only known that they ended before the log starts.
            let deleted = right < end && end <= self.committed(group).start;
            if !deleted && (end > right || (over && end < right)) {
                return Err(format!(
                    "the end is told to be {end}, and its records, or those of {epoch}, end at {right}"
                ));
            }
        }
        match over && epoch < asked && self.ends.of(group, epoch - 1) == end {
            true => Err(format!("epoch {epoch} is told, which has no records")),
            false => Ok(()),
        }
    }
}
