//! Fetch and Produce: what stands in partitions, and how far they reach.

use std::fmt;

use tidelog_core::id::{RaftGroupId, TopicId};
use tidelog_core::kafka::messages::{
    FetchRequest, FetchResponse, LeaderIdAndEpoch, NodeEndpoint, ProduceRequest, ProduceResponse,
};
use tidelog_core::kafka::{ErrorCode, Records};

use super::{Fields, Groups, Line, Range, Topic, is};

/// Whether there is no more than one batch, which is given however large (KIP-74).
fn is_one_batch(records: &Records) -> bool {
    const LENGTH_ENDS: usize = 12;
    let bytes = records.to_bytes();
    let length = bytes.get(LENGTH_ENDS - 4..LENGTH_ENDS).and_then(|length| length.try_into().ok());
    length.is_none_or(|length| LENGTH_ENDS as i64 + i64::from(i32::from_be_bytes(length)) == bytes.len() as i64)
}

/// A partition as it is asked for: by name, or by id.
struct Place<'a> {
    name: &'a str,
    id: TopicId,
    partition: i32,
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            TopicId::ZERO => write!(f, "{}-{}", self.name, self.partition),
            id => write!(f, "{id}-{}", self.partition),
        }
    }
}

impl Fields {
    pub(super) fn fetch(
        &mut self,
        line: Line,
        asked: &FetchRequest,
        told: &FetchResponse,
        groups: Groups<'_>,
    ) -> Result<(), String> {
        is("its throttle time", told.throttle_time_ms, 0)?;
        is("its session", told.session_id, 0)?;
        if told.error_code != 0 {
            return Ok(());
        }
        let wanted = asked.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (topic.topic.as_str(), topic.topic_id, partition))
        });
        let mut given = told.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (topic.topic.as_str(), topic.topic_id, partition))
        });
        for (name, id, want) in wanted {
            let (told_name, told_id, data) = given.next().ok_or("a partition that was asked for is missing")?;
            let named = if id == TopicId::ZERO { name == told_name } else { id == told_id };
            if !named || want.partition != data.partition_index {
                return Err(format!(
                    "{name}-{} was asked for, and {told_name}-{} is told",
                    want.partition, data.partition_index
                ));
            }
            let place = Place { name, id, partition: want.partition };
            is(format_args!("the preferred replica of {place}"), data.preferred_read_replica, -1)?;
            is(
                format_args!("the number of aborted transactions of {place}"),
                data.aborted_transactions.as_ref().map_or(0, Vec::len),
                0,
            )?;
            if let Some(records) = data.records.as_ref().filter(|it| it.len() as i64 > want.partition_max_bytes.into())
                && !is_one_batch(records)
            {
                let (len, most) = (records.len(), want.partition_max_bytes);
                return Err(format!("{len} bytes of {place} are given, and at most {most} were asked for"));
            }
            let (start, end) = (data.log_start_offset, data.high_watermark);
            is(format_args!("the last stable offset of {place}"), data.last_stable_offset, end)?;
            let group = groups(Topic::of(name, id), want.partition);
            let hint = (&data.current_leader, told.node_endpoints.as_slice());
            self.hint(hint, data.error_code, group).map_err(|what| format!("of {place}, {what}"))?;
            if !name.is_empty() && data.error_code == ErrorCode::UnknownTopicId.code() {
                return Err(format!("{place} was asked for by its name, and its id is called unknown"));
            }
            if data.error_code != 0 {
                continue;
            }
            let at = want.fetch_offset;
            let diverges = data.diverging_epoch.epoch >= 0;
            if !(0 <= start && start <= end && (diverges || (start <= at && at <= end))) {
                return Err(format!("offset {at} of {place} was asked for, and its log is from {start} to {end}"));
            }
            if let Some(group) = group {
                let committed = self.committed(group);
                if end > committed.end || start > committed.start {
                    return Err(format!(
                        "{place} is from {start} to {end}, and what is committed ends at {}",
                        committed.end
                    ));
                }
                let before = self.said.insert((line, group), Range { start, end }).unwrap_or_default();
                if end < before.end || start < before.start {
                    return Err(format!("{place} went back from {}..{} to {start}..{end}", before.start, before.end));
                }
            }
        }
        given.next().map_or(Ok(()), |(name, ..)| Err(format!("nobody asked for {name}")))
    }

    pub(super) fn produce(
        &self,
        asked: &ProduceRequest,
        told: &ProduceResponse,
        groups: Groups<'_>,
    ) -> Result<(), String> {
        is("its throttle time", told.throttle_time_ms, 0)?;
        let wanted = asked
            .topic_data
            .iter()
            .flat_map(|topic| topic.partition_data.iter().map(|partition| (topic.name.as_str(), partition.index)));
        let mut given = told
            .responses
            .iter()
            .flat_map(|topic| topic.partition_responses.iter().map(|partition| (topic.name.as_str(), partition)));
        for (name, index) in wanted {
            let (told_name, data) = given.next().ok_or("a partition that was written to is missing")?;
            if (name, index) != (told_name, data.index) {
                return Err(format!("{name}-{index} was written to, and {told_name}-{} is told", data.index));
            }
            let group = groups(Topic::Name(name), index);
            let hint = (&data.current_leader, told.node_endpoints.as_slice());
            self.hint(hint, data.error_code, group).map_err(|what| format!("of {name}-{index}, {what}"))?;
            if !(-1..=1).contains(&asked.acks) {
                let refused = ErrorCode::InvalidRequiredAcks.code();
                is(format_args!("the error for acks={} to {name}-{index}", asked.acks), data.error_code, refused)?;
            }
            if data.error_code != 0 || !self.topics.may_stamp(name) {
                is(format_args!("the time at which {name}-{index} was appended"), data.log_append_time_ms, -1)?;
            }
            if data.error_code != 0 {
                is(format_args!("the base offset of {name}-{index}, which was refused,"), data.base_offset, -1)?;
                continue;
            }
            is(format_args!("the number of wrong records of {name}-{index}"), data.record_errors.len(), 0)?;
            // A duplicate that is older than what is remembered has no offset; one that stood where the log does not start any more keeps its own.
            // Of a name that several topics had, nobody knows where the log starts.
            let start = group.map_or(i64::MAX, |group| self.committed(group).start).max(data.base_offset);
            if data.base_offset >= 0 && !(0..=start).contains(&data.log_start_offset) {
                return Err(format!("{name}-{index} has {} at {}", data.log_start_offset, data.base_offset));
            }
            let end = group.map(|group| self.committed(group).end);
            if end.is_some_and(|end| data.base_offset >= end) {
                return Err(format!(
                    "{name}-{index} is written at {}, and nothing is committed there",
                    data.base_offset
                ));
            }
        }
        given.next().map_or(Ok(()), |(name, _)| Err(format!("nobody wrote to {name}")))
    }

    /// The new leader, as told to a client that asked the wrong broker (KIP-951): none, or a broker that was elected, and its address.
    fn hint(
        &self,
        (told, endpoints): (&LeaderIdAndEpoch, &[NodeEndpoint]),
        error: i16,
        group: Option<RaftGroupId>,
    ) -> Result<(), String> {
        let (leader, epoch) = (told.leader_id, told.leader_epoch);
        if leader == -1 {
            return is("the epoch of no leader", epoch, -1);
        }
        if error == 0 {
            return Err(format!("{leader} is said to lead instead, beside no error"));
        }
        let at = endpoints.iter().find(|endpoint| endpoint.node_id == leader);
        let at = at.ok_or_else(|| format!("{leader} is said to lead, and not where it is"))?;
        self.cluster.is_at(leader, &at.host, at.port)?;
        group.map_or(Ok(()), |group| self.won(group, leader, epoch))
    }
}
