//! Checks ListOffsets and OffsetForLeaderEpoch responses.

use std::collections::BTreeMap;

use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::kafka::messages::{
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderPartitionResult,
};

use super::{Fields, Groups, Topic, WrongField, expect_eq, wrong};

/// The special ListOffsets timestamps for the log start offset and the high watermark.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// For each partition and leader epoch: the committed end offset, and the request count when the epoch was first seen.
#[derive(Debug, Default)]
pub(super) struct EpochEnds(BTreeMap<RaftGroupId, BTreeMap<i32, (i64, u64)>>);

impl EpochEnds {
    /// Records that an entry of `epoch` was applied.
    pub(super) fn applied(&mut self, group: RaftGroupId, epoch: i32, next_offset: i64, request_count: u64) {
        let end = self.0.entry(group).or_default().entry(epoch).or_insert((0, request_count));
        end.0 = end.0.max(next_offset);
    }

    /// Returns the end offset of the records of `epoch` and all earlier epochs.
    fn of(&self, group: RaftGroupId, epoch: i32) -> i64 {
        let known = self.0.get(&group).into_iter().flat_map(|epochs| epochs.range(..=epoch));
        known.map(|(_, (end, _))| *end).max().unwrap_or(0)
    }

    /// Returns the end offset of the epochs that were over before the given request. A leader must have all their
    /// records.
    fn settled(&self, group: RaftGroupId, request_seq: u64) -> i64 {
        let epochs = self.0.get(&group).into_iter().flatten();
        let latest = epochs.filter(|(_, (_, seen))| *seen < request_seq).map(|(epoch, _)| *epoch).max();
        latest.map_or(0, |latest| self.of(group, latest - 1))
    }

    /// Whether a later epoch was seen before the given request. If so, the leader must know where `epoch` ended.
    fn is_over(&self, group: RaftGroupId, epoch: i32, request_seq: u64) -> bool {
        self.0.get(&group).is_some_and(|epochs| epochs.iter().any(|(later, it)| *later > epoch && it.1 < request_seq))
    }
}

impl Fields {
    pub(super) fn list_offsets(
        &self,
        node: i32,
        request: &ListOffsetsRequest,
        response: &ListOffsetsResponse,
        groups: Groups<'_>,
    ) -> Result<(), WrongField> {
        expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
        let wanted =
            request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it)));
        let mut returned =
            response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it)));
        for (name, want) in wanted {
            let (response_name, data) = returned
                .next()
                .ok_or_else(|| wrong("a result for each partition", "a requested partition is missing"))?;
            let index = want.partition_index;
            if (name, index) != (response_name, data.partition_index) {
                return Err(wrong(
                    "results in request order",
                    format!("{name}-{index} was requested, but {response_name}-{} was returned", data.partition_index),
                ));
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
                return Err(wrong(
                    "a committed offset",
                    format!(
                        "offset {} for timestamp {} is outside the committed range of {name}-{index}",
                        data.offset, want.timestamp
                    ),
                ));
            }
            if want.timestamp >= 0 && data.offset >= 0 && data.timestamp < want.timestamp {
                return Err(wrong(
                    format!("timestamp {} or later", want.timestamp),
                    format!(
                        "{name}-{index} returned timestamp {}, which is before the requested {}",
                        data.timestamp, want.timestamp
                    ),
                ));
            }
            if [EARLIEST, LATEST].contains(&want.timestamp) {
                expect_eq(
                    format_args!("timestamp for the earliest or latest offset of {name}-{index}"),
                    data.timestamp,
                    -1,
                )?;
            }
            let group = groups(Topic::Name(name), index).filter(|_| data.offset >= 0);
            let leads = group.map_or(Ok(()), |group| self.check_leader(group, node, data.leader_epoch));
            leads.map_err(|problem| problem.within(format_args!("{name}-{index}")))?;
        }
        returned.next().map_or(Ok(()), |(name, _)| {
            Err(wrong("only requested partitions", format!("topic {name} has a result that was not requested")))
        })
    }

    pub(super) fn epoch_ends(
        &self,
        request_seq: u64,
        request: &OffsetForLeaderEpochRequest,
        response: &OffsetForLeaderEpochResponse,
        groups: Groups<'_>,
    ) -> Result<(), WrongField> {
        expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
        let wanted =
            request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic.as_str(), it)));
        let mut returned =
            response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic.as_str(), it)));
        for (name, want) in wanted {
            let (response_name, data) = returned
                .next()
                .ok_or_else(|| wrong("a result for each partition", "a requested partition is missing"))?;
            let index = want.partition;
            if (name, index) != (response_name, data.partition) {
                return Err(wrong(
                    "results in request order",
                    format!("{name}-{index} was requested, but {response_name}-{} was returned", data.partition),
                ));
            }
            let checked = self.epoch_end(request_seq, want, data, groups(Topic::Name(name), index));
            checked.map_err(|problem| problem.within(format_args!("epoch {} of {name}-{index}", want.leader_epoch)))?;
        }
        returned.next().map_or(Ok(()), |(name, _)| {
            Err(wrong("only requested partitions", format!("topic {name} has a result that was not requested")))
        })
    }

    fn epoch_end(
        &self,
        request_seq: u64,
        want: &OffsetForLeaderPartition,
        data: &OffsetForLeaderPartitionResult,
        group: Option<RaftGroupId>,
    ) -> Result<(), WrongField> {
        let (requested_epoch, epoch, end) = (want.leader_epoch, data.leader_epoch, data.end_offset);
        let over = group.is_some_and(|group| self.ends.is_over(group, requested_epoch, request_seq));
        if data.error_code != 0 || (epoch, end) == (-1, -1) {
            expect_eq("leader_epoch of an error result", epoch, -1)?;
            expect_eq("end_offset of an error result", end, -1)?;
            return match data.error_code == 0 && over && requested_epoch >= 0 {
                true => Err(wrong("an end offset", "no end offset was returned, although a later epoch has started")),
                false => Ok(()),
            };
        }
        if !(0..=requested_epoch).contains(&epoch) || end < 0 {
            return Err(wrong(
                "an epoch up to the requested one, and an offset",
                format!("the returned epoch {epoch} or end offset {end} is out of range"),
            ));
        }
        let Some(group) = group else { return Ok(()) };
        if requested_epoch == 0 {
            // Go clients commit epoch 0 with any offset, so it must not end before the log does.
            let (least, most) = (self.ends.settled(group, request_seq), self.ends.of(group, i32::MAX));
            return match (least..=most).contains(&end) {
                true => Ok(()),
                false => Err(wrong(
                    format!("an offset from {least} to {most}"),
                    format!("the returned end offset is {end}, but the log ends between {least} and {most}"),
                )),
            };
        }
        // Epochs between the returned and the requested one have no records, so both must end at the same offset.
        for epoch in [requested_epoch, epoch] {
            let expected = self.ends.of(group, epoch);
            // If an epoch's records were deleted, the broker only knows that it ended at or before the log start
            // offset.
            let deleted = expected < end && end <= self.committed(group).start;
            if !deleted && (end > expected || (over && end < expected)) {
                return Err(wrong(
                    format!("offset {expected}"),
                    format!(
                        "the returned end offset is {end}, but the records up to epoch {epoch} end at offset \
                         {expected}"
                    ),
                ));
            }
        }
        match over && epoch < requested_epoch && self.ends.of(group, epoch - 1) == end {
            true => Err(wrong("an epoch with records", format!("the returned epoch {epoch} has no records"))),
            false => Ok(()),
        }
    }
}
