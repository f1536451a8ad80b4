//! DescribeShareGroupOffsets.
//!
//! After a read barrier, the coordinator knows in which partitions a group may have state. It then requests the start
//! offset and the lag from their leaders, which run read barriers of their own. A partition whose leader does not respond
//! in time gets LEADER_NOT_AVAILABLE, and the others are still reported.

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::leadership::Leadership;
use super::coordinator::{partition_of, partitions_of};
use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::resend::Resend;
use super::{Caller, Cx, Kind, Outcome, Waiter};
use crate::collections::SharedSort;
use crate::controller::command::TopicKind;
use crate::coordinator::groups::share_topics::ShareTopics;
use crate::coordinator::groups::state::State;
use crate::id::{ConnId, RaftGroupId, TopicId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as GroupResult,
    DescribeShareGroupOffsetsResponsePartition as PartitionResult,
    DescribeShareGroupOffsetsResponseTopic as TopicResult,
};
use crate::peer_protocol::{CallId, ShareBody, ShareMessage, ShareOffsets};
use crate::time::{Duration, Instant};
use crate::work_limits::WorkLimit;

/// A request reads no further group after this many partitions.
const LOOKUPS_MAX: usize = 100_000;

/// A request to the leader of one partition.
#[derive(Debug)]
struct Lookup {
    coordinator: RaftGroupId,
    partition: RaftGroupId,
    /// The positions of its group, topic and partition in the response.
    position: [usize; 3],
    resend: Resend,
}

#[derive(Debug)]
struct Query {
    caller: Caller,
    groups: Vec<RequestedGroup>,
    /// Set until the read barriers have completed.
    leadership: Option<Leadership>,
    results: Vec<GroupResult>,
    lookups: BTreeMap<CallId, Lookup>,
}

impl Query {
    /// Lays out the response, and lists the partitions to look up.
    fn plan(&mut self, cx: &mut Cx<'_>, leadership: &Leadership) {
        for position in 0..self.groups.len() {
            let group = &self.groups[position];
            let mut result = GroupResult { group_id: group.group_id.clone(), ..Default::default() };
            let coordinator =
                partition_of(cx.view, TopicKind::Offsets, &group.group_id).ok_or(ErrorCode::NotCoordinator);
            match coordinator.and_then(|partition| leadership.of(partition).map(|()| partition)) {
                Ok(_) if self.lookups.len() >= LOOKUPS_MAX => {
                    result.error_code = ErrorCode::PolicyViolation.code();
                    result.error_message =
                        Some(format!("The request exceeds {LOOKUPS_MAX} partitions. Request fewer groups."));
                }
                Ok(coordinator) => self.plan_group(cx, coordinator, position, &mut result),
                Err(error) => result.error_code = error.code(),
            }
            self.results.push(result);
        }
    }

    fn plan_group(&mut self, cx: &mut Cx<'_>, coordinator: RaftGroupId, position: usize, result: &mut GroupResult) {
        let Some(image) = cx.view.image() else { return };
        let state = cx.view.groups(coordinator).and_then(|table| table.modern(&result.group_id));
        let known = state.map_or(ShareTopics::none(), State::share_topics);
        let requested: Vec<(TopicId, &str, Vec<i32>)> = match &self.groups[position].topics {
            Some(topics) => {
                let id = |name: &str| image.topic_named(name).map_or(TopicId::ZERO, |topic| topic.id);
                topics.iter().map(|it| (id(&it.topic_name), it.topic_name.as_str(), it.partitions.clone())).collect()
            }
            None => {
                let existing = known.iter().filter(|(id, _)| !image.has_deleted(*id));
                existing.map(|(id, topic)| (id, topic.name(), topic.partitions().collect())).collect()
            }
        };
        let mut seen = BTreeSet::new();
        for (id, name, indexes) in requested {
            let mut topic = TopicResult::default();
            name.clone_into(&mut topic.topic_name);
            topic.topic_id = id;
            for index in indexes.into_iter().filter(|index| seen.insert((name, *index))) {
                let mut partition = PartitionResult { partition_index: index, start_offset: -1, ..Default::default() };
                if known.get(id).is_some_and(|topic| topic.contains(index)) {
                    partition.error_code = ErrorCode::LeaderNotAvailable.code();
                    let info = image.topic(id).and_then(|topic| topic.partitions.get(index.unsigned_abs() as usize));
                    if let Some(info) = info
                        && self.lookups.len() < 2 * LOOKUPS_MAX
                    {
                        let position = [position, result.topics.len(), topic.partitions.len()];
                        let lookup = Lookup { coordinator, partition: info.group, position, resend: Resend::default() };
                        self.lookups.insert(cx.ids.next_call_id(), lookup);
                    }
                }
                topic.partitions.push(partition);
            }
            result.topics.push(topic);
        }
    }

    fn send(&mut self, cx: &mut Cx<'_>) {
        let earlier = cx.actions.len();
        for (call, Lookup { coordinator, partition, position, resend }) in &mut self.lookups {
            if cx.config.settings.limits.is_reached(WorkLimit::ShareLookups, cx.actions.len() - earlier) {
                return;
            }
            resend.poll(cx, *partition, || ShareMessage {
                coordinator: *coordinator,
                partition: *partition,
                group: self.groups[position[0]].group_id.clone(),
                body: ShareBody::Describe { call: *call },
            });
        }
    }

    fn respond(mut self, cx: &mut Cx<'_>) {
        // A listing of all partitions leaves out those that turned out to have no state.
        for (result, _) in self.results.iter_mut().zip(&self.groups).filter(|(_, group)| group.topics.is_none()) {
            result.topics.retain_mut(|topic| {
                topic.partitions.retain(|it| it.start_offset >= 0 || it.error_code != 0);
                topic.partitions.shared_sort_by_key(|it| it.partition_index);
                !topic.partitions.is_empty()
            });
        }
        cx.respond(&self.caller, DescribeShareGroupOffsetsResponse { groups: self.results, ..Default::default() });
    }
}

/// The handler for DescribeShareGroupOffsets.
#[derive(Debug, Default)]
pub(super) struct ShareOffsetQueries {
    queries: Table<Query>,
}

impl ShareOffsetQueries {
    pub(super) fn start(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: DescribeShareGroupOffsetsRequest,
    ) {
        let partitions = partitions_of(cx.view, TopicKind::Offsets, request.groups.iter().map(|it| &it.group_id));
        let leadership = Some(Leadership::confirm(cx, Kind::ShareOffsets, key, partitions));
        let conn = caller.conn;
        let query = Query { caller, groups: request.groups, leadership, results: Vec::new(), lookups: BTreeMap::new() };
        self.queries.insert_reader(key, query, cx.now.mono + cx.config.settings.request_timeout, conn);
        self.advance(cx, key);
    }

    fn advance(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(query) = self.queries.get_mut(key) else { return };
        if let Some(leadership) = query.leadership.take_if(|leadership| leadership.is_known()) {
            query.plan(cx, &leadership);
            query.send(cx);
            self.queries.set_deadline(key, cx.now.mono + Duration(cx.config.settings.request_timeout.0 / 2));
        }
        if self.queries.get(key).is_some_and(|query| query.leadership.is_none() && query.lookups.is_empty()) {
            self.expire(cx, key);
        }
    }

    /// Handles a leader's response. After an error, the lookup is repeated.
    pub(super) fn described(&mut self, cx: &mut Cx<'_>, call: CallId, result: Result<Option<ShareOffsets>, ErrorCode>) {
        let Ok(offsets) = result else { return };
        let Some((key, _)) = self.queries.iter().find(|(_, query)| query.lookups.contains_key(&call)) else { return };
        let Some(query) = self.queries.get_mut(key) else { return };
        let Some(Lookup { position: [group, topic, partition], .. }) = query.lookups.remove(&call) else { return };
        let result = &mut query.results[group].topics[topic].partitions[partition];
        result.error_code = 0;
        if let Some(ShareOffsets { start_offset, leader_epoch, lag }) = offsets {
            result.start_offset = start_offset.0;
            result.leader_epoch = leader_epoch;
            result.lag = i64::try_from(lag).unwrap_or(i64::MAX);
        }
        self.advance(cx, key);
    }
}

impl Handler for ShareOffsetQueries {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        if let Some(leadership) = self.queries.get_mut(waiter.key).and_then(|query| query.leadership.as_mut()) {
            leadership.record(waiter, &outcome);
            self.advance(cx, waiter.key);
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.queries.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(mut query) = self.queries.remove(key) else { return };
        if let Some(leadership) = query.leadership.take() {
            query.plan(cx, &leadership);
        }
        query.respond(cx);
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        for key in self.queries.iter().map(|(key, _)| key).collect::<Vec<_>>() {
            self.queries.get_mut(key).into_iter().for_each(|query| query.send(cx));
        }
    }

    fn closed(&mut self, conn: ConnId) {
        self.queries.closed(conn);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        let waits = |query: &Query, key| match &query.leadership {
            Some(leadership) => leadership.waits(Kind::ShareOffsets, key),
            None => vec![Wait::Image],
        };
        self.queries.check(now, waits, all);
    }
}
