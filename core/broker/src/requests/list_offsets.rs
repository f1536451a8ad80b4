//! ListOffsets and OffsetForLeaderEpoch. Each partition is read after a read barrier, so a stale leader never returns
//! an offset. A request for many partitions starts their barriers in [slices](crate::slices).
//!
//! With `read_committed`, the latest offset is the last stable offset. As in Kafka, a timestamp lookup searches the
//! whole log, and finds nothing if its result is not stable (KAFKA-5522).

use std::sync::Arc;

use super::fetch::read_error;
use super::handler::Handler;
use super::pending::{Key, NEXT_SLICE, Table, Wait};
use super::unfinished::Unfinished;
use super::view::READ_COMMITTED;
use super::{Action, Caller, Cx, Kind, Outcome, Search, Waiter, leader_epoch};
use crate::collections::{count_each, sorted_distinct};
use crate::compute::{Job, Output};
use crate::id::{ConnId, Offset, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Header;
use crate::kafka::messages::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartitionResult,
    OffsetForLeaderTopicResult,
};
use crate::log::{Candidate, Lookup, ReadError, ReadId};
use crate::mutants::Mutant;
use crate::requests::Miss;
use crate::slices::Budget;
use crate::time::{Instant, Timestamp};

/// Special timestamps of ListOffsets (KIP-734, KIP-405, KIP-1005, KIP-1023).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The review intervals for which a request without a timeout waits for the object store: 30 s, as in Kafka.
const STORE_WAIT_REVIEWS: u64 = 30;
/// The work of one partition's read barrier and lookup.
const PART_UNITS: usize = 8;

/// The lookup requested for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Query {
    /// The offset for a timestamp, which may be one of the special values.
    At(i64),
    /// The end offset visible at this isolation level.
    Latest(i8),
    /// The end offset of a leader epoch.
    EpochEnd(i32),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Found {
    offset: i64,
    timestamp: i64,
    epoch: i32,
}

const NOT_FOUND: Found = Found { offset: -1, timestamp: -1, epoch: -1 };

#[derive(Clone, PartialEq, Eq, Debug)]
enum State {
    /// Not started yet. Holds the client's current leader epoch.
    Queued(i32),
    Barrier,
    /// A log search was issued. Its outcome arrives in the same step.
    Searching,
    Reading(ReadId),
    /// The search waits for the object store.
    Loading,
    /// A job is scanning a batch. Holds the offset at which to continue if the record is not there, and the maximum
    /// timestamp in the batch header.
    Computing(Offset, Timestamp),
    Done(Result<Found, ErrorCode>),
}

/// One partition of a request.
#[derive(Debug)]
struct Part {
    topic: Arc<str>,
    partition: i32,
    query: Query,
    group: Option<RaftGroupId>,
    state: State,
    /// The record with the largest timestamp so far, in a search that spans several batches.
    best: Found,
}

impl Part {
    /// Returns whether `found` is a record at or beyond the last stable offset.
    fn is_unstable(&self, cx: &Cx<'_>, found: Found) -> bool {
        let partition = self.group.and_then(|group| cx.view.partition(group).ok());
        matches!(self.query, Query::At(0.. | MAX_TIMESTAMP))
            && partition.is_none_or(|partition| found.offset >= partition.last_stable.0)
    }
}

/// A pending request.
#[derive(Debug)]
struct OffsetLookup {
    caller: Caller,
    /// True for OffsetForLeaderEpoch, false for ListOffsets.
    epochs: bool,
    /// Whether a timestamp lookup may return only stable records.
    committed: bool,
    parts: Vec<Part>,
    /// The number of parts, from the first on, that are no longer queued.
    started: usize,
    /// The number of unfinished parts.
    open: usize,
    /// When the parts time out that wait for this broker, and when those that wait for the object store.
    local_deadline: Instant,
    store_deadline: Instant,
}

impl OffsetLookup {
    fn new(
        cx: &Cx<'_>,
        caller: Caller,
        epochs: bool,
        committed: bool,
        requested: impl Iterator<Item = PartitionQuery>,
    ) -> Self {
        let part = |PartitionQuery { topic, partition, epoch, query, invalid }| {
            let state = invalid.map_or(State::Queued(epoch), |error| State::Done(Err(error)));
            Part { topic, partition, query, group: None, state, best: NOT_FOUND }
        };
        let parts: Vec<Part> = requested.map(part).collect();
        let open = parts.iter().filter(|part| matches!(part.state, State::Queued(_))).count();
        let deadline = cx.now.mono + cx.config.settings.request_timeout;
        Self { caller, epochs, committed, parts, started: 0, open, local_deadline: deadline, store_deadline: deadline }
    }

    fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(slot, part): (usize, &Part)| {
            let waiter = Waiter::new(Kind::ListOffsets, key, slot);
            match part.state {
                State::Queued(_) => Some(Wait::Slice),
                State::Barrier => Some(Wait::Group(waiter, part.group?)),
                State::Reading(read) => Some(Wait::Disk(waiter, part.group?, read)),
                State::Loading => Some(Wait::Search(waiter, part.group?)),
                State::Computing(..) => Some(Wait::Job(waiter)),
                State::Searching | State::Done(_) => None,
            }
        };
        self.parts.iter().enumerate().filter_map(wait).collect()
    }
}

/// The handler for ListOffsets and OffsetForLeaderEpoch.
#[derive(Debug, Default)]
pub(super) struct OffsetLookups {
    requests: Table<OffsetLookup>,
    /// The requests that have queued parts. Some may have ended since.
    unfinished: Unfinished<Key>,
}

/// The lookup for one partition, with the client's current leader epoch.
struct PartitionQuery {
    topic: Arc<str>,
    partition: i32,
    epoch: i32,
    query: Query,
    /// The error of a lookup that is invalid in any state of the partition.
    invalid: Option<ErrorCode>,
}

/// Whether this version of ListOffsets defines the timestamp.
fn is_supported(timestamp: i64, version: i16) -> bool {
    match timestamp {
        EARLIEST.. => true,
        MAX_TIMESTAMP => version >= 7,
        EARLIEST_LOCAL => version >= 8,
        LATEST_TIERED => version >= 9,
        EARLIEST_PENDING_UPLOAD => version >= 11,
        _ => false,
    }
}

impl OffsetLookups {
    /// A positive `timeout_ms` limits the wait for the object store (KIP-1075).
    pub(super) fn list(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: ListOffsetsRequest) {
        let timeout_ms = request.timeout_ms;
        // A name can have 32 KB, so the partitions of a topic share it, and the search for duplicates uses its number.
        let names = sorted_distinct(request.topics.iter().map(|topic| topic.name.as_str()));
        let partitions = || {
            request.topics.iter().flat_map(|topic| {
                let number = names.partition_point(|name| *name < topic.name.as_str());
                let name = Arc::<str>::from(topic.name.as_str());
                topic.partitions.iter().map(move |partition| (Arc::clone(&name), number, partition))
            })
        };
        let occurrences = count_each(partitions().map(|(_, number, it)| (number, it.partition_index)));
        let version = caller.header.api_version;
        let requested = partitions().map(|(topic, number, partition)| PartitionQuery {
            topic,
            partition: partition.partition_index,
            epoch: partition.current_leader_epoch,
            query: match partition.timestamp {
                LATEST => Query::Latest(request.isolation_level),
                timestamp => Query::At(timestamp),
            },
            invalid: match occurrences[&(number, partition.partition_index)] {
                1 if is_supported(partition.timestamp, version) => None,
                1 => Some(ErrorCode::UnsupportedVersion),
                _ => Some(ErrorCode::InvalidRequest),
            },
        });
        let committed = request.isolation_level == READ_COMMITTED;
        let mut lookup = OffsetLookup::new(cx, caller, false, committed, requested);
        if timeout_ms > 0 {
            lookup.store_deadline = cx.deadline(timeout_ms);
        } else if let Some(store) = cx.config.settings.store {
            lookup.store_deadline = lookup.store_deadline.max(cx.now.mono + store.reviews(STORE_WAIT_REVIEWS));
        }
        self.start(cx, key, lookup);
    }

    pub(super) fn epoch_ends(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: OffsetForLeaderEpochRequest,
    ) {
        let requested = request.topics.into_iter().flat_map(|topic| {
            let name = Arc::<str>::from(topic.topic);
            topic.partitions.into_iter().map(move |partition| PartitionQuery {
                topic: Arc::clone(&name),
                partition: partition.partition,
                epoch: partition.current_leader_epoch,
                query: Query::EpochEnd(partition.leader_epoch),
                invalid: None,
            })
        });
        let lookup = OffsetLookup::new(cx, caller, true, false, requested);
        self.start(cx, key, lookup);
    }

    fn start(&mut self, cx: &mut Cx<'_>, key: Key, lookup: OffsetLookup) {
        let conn = lookup.caller.conn;
        let deadline = lookup.local_deadline.min(lookup.store_deadline);
        self.requests.insert_reader(key, lookup, deadline, conn);
        let budget = self.unfinished.first_budget(cx);
        self.start_parts(cx, key, budget);
    }

    /// Starts queued parts until the budget is spent.
    fn start_parts(&mut self, cx: &mut Cx<'_>, key: Key, mut budget: Budget) {
        let Some(lookup) = self.requests.get_mut(key) else { return };
        while !budget.is_spent()
            && let Some(part) = lookup.parts.get_mut(lookup.started)
        {
            let waiter = Waiter::new(Kind::ListOffsets, key, lookup.started);
            lookup.started += 1;
            let State::Queued(epoch) = part.state else { continue };
            budget.spend(PART_UNITS);
            part.group = cx.view.group_of(&part.topic, part.partition);
            part.state = match validate_partition(cx, part.group, epoch) {
                Ok(group) if matches!(part.query, Query::Latest(_)) && cx.planted(Mutant::LatestGoesBack) => {
                    look_up(cx, waiter, group, part.query)
                }
                Ok(group) => {
                    cx.actions.push(Action::Barrier { group, waiter });
                    State::Barrier
                }
                Err(error) => State::Done(Err(error)),
            };
            lookup.open -= usize::from(matches!(part.state, State::Done(_)));
        }
        if lookup.started < lookup.parts.len() {
            self.unfinished.push(key, cx.now.mono);
        }
        self.progress(cx, key);
    }

    fn set_state(&mut self, cx: &mut Cx<'_>, waiter: Waiter, state: State) {
        if let Some(lookup) = self.requests.get_mut(waiter.key)
            && let Some(part) = lookup.parts.get_mut(waiter.index())
        {
            let (before, now) = (matches!(part.state, State::Done(_)), matches!(state, State::Done(_)));
            lookup.open -= usize::from(now && !before);
            part.state = match state {
                State::Done(Ok(found)) if lookup.committed && part.is_unstable(cx, found) => State::Done(Ok(NOT_FOUND)),
                state => state,
            };
        }
        self.progress(cx, waiter.key);
    }

    /// Starts a job that scans a candidate batch for the record. The batch may need decompressing, which is too slow
    /// for the broker's step.
    fn search_batch(&self, cx: &mut Cx<'_>, waiter: Waiter, candidate: Candidate) -> State {
        let part = self.requests.get(waiter.key).and_then(|lookup| lookup.parts.get(waiter.index()));
        let part = part.expect("a candidate batch belongs to a pending request");
        let batches = candidate.batch;
        let header_max = Timestamp(Header::read(&batches).map_or(NOT_FOUND.timestamp, |header| header.max_timestamp));
        let partition = part.group.and_then(|group| cx.view.partition(group).ok());
        let from = partition.map_or(Offset(0), |partition| partition.log_start);
        let job = match part.query {
            Query::At(timestamp) if timestamp >= 0 => {
                Job::FindTimestamp { batches, from, at_least: Timestamp(timestamp) }
            }
            Query::At(_) | Query::Latest(_) | Query::EpochEnd(_) => Job::FindMaxTimestamp { batches, from },
        };
        cx.actions.push(Action::Compute { waiter, job });
        State::Computing(candidate.next, header_max)
    }

    /// Records the largest timestamp found in a batch. If the header has a larger one, that record lies before the log
    /// start offset, so the search continues with later batches.
    fn update_max_timestamp(
        &mut self,
        cx: &mut Cx<'_>,
        waiter: Waiter,
        found: Found,
        (next, header_max): (Offset, Timestamp),
    ) -> State {
        let part = self.requests.get_mut(waiter.key).and_then(|lookup| lookup.parts.get_mut(waiter.index()));
        let part = part.expect("a scanned batch belongs to a pending request");
        if found.timestamp > part.best.timestamp {
            part.best = found;
        }
        if cx.planted(Mutant::DeletedTimeMisleads) {
            return State::Done(Ok(part.best));
        }
        match part.group {
            Some(group) if part.best.timestamp < header_max.0 => {
                cx.actions.push(Action::Find { group, waiter, search: Search::MaxTimestamp(next) });
                State::Searching
            }
            Some(_) | None => State::Done(Ok(part.best)),
        }
    }

    /// Handles the result of a batch scan.
    fn on_batch_searched(
        cx: &mut Cx<'_>,
        waiter: Waiter,
        part: (Option<RaftGroupId>, Query),
        next: Offset,
        output: Output,
    ) -> State {
        let (Output::FoundTimestamp(found), (group, query)) = (output, part) else {
            unreachable!("a timestamp job returns a timestamp result")
        };
        let partition = group.and_then(|group| Some((group, cx.view.partition(group).ok()?)));
        match (found, query, partition) {
            (.., None) => State::Done(Err(ErrorCode::UnknownTopicOrPartition)),
            (Some((offset, timestamp)), _, Some((_, partition))) => {
                let epoch = partition.serving_term.map(|term| i32::try_from(term.0).unwrap_or(-1));
                State::Done(epoch.map(|epoch| Found { offset: offset.0, timestamp: timestamp.0, epoch }))
            }
            // The header matched but no record did. A later batch may contain one.
            (None, Query::At(timestamp), Some((group, _))) if timestamp >= 0 => {
                cx.actions.push(Action::Find { group, waiter, search: Search::Since(next, Timestamp(timestamp)) });
                State::Searching
            }
            (None, Query::At(_) | Query::Latest(_) | Query::EpochEnd(_), Some(_)) => State::Done(Ok(NOT_FOUND)),
        }
    }

    fn progress(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(lookup) = self.requests.get(key) else { return };
        if lookup.open == 0
            && let Some(lookup) = self.requests.remove(key)
        {
            lookup.respond(cx);
        }
    }
}

impl Handler for OffsetLookups {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let Some(part) = self.requests.get(waiter.key).and_then(|lookup| lookup.parts.get(waiter.index())) else {
            return;
        };
        let (group, query) = (part.group, part.query);
        let state = if part.state == State::Loading { State::Searching } else { part.state.clone() };
        let state = match (outcome, state) {
            (Outcome::Confirmed(is_leader), State::Barrier) => match group {
                Some(group) if is_leader => look_up(cx, waiter, group, query),
                Some(_) | None => State::Done(Err(ErrorCode::NotLeaderOrFollower)),
            },
            (Outcome::Found(Lookup::Found(candidate)), State::Searching) => self.search_batch(cx, waiter, candidate),
            (Outcome::Found(Lookup::None), State::Searching) => State::Done(Ok(part.best)),
            (Outcome::Found(Lookup::Pending(read)), State::Searching) => State::Reading(read),
            (Outcome::Remote(Miss::Loading), State::Searching) => State::Loading,
            (Outcome::Remote(Miss::Failed), State::Searching) => State::Done(Err(ErrorCode::KafkaStorageError)),
            (Outcome::FindDone(read, result), State::Reading(of)) if read == of => match result {
                Ok(Some(candidate)) => self.search_batch(cx, waiter, candidate),
                Ok(None) => State::Done(Ok(part.best)),
                // Segments have moved to the object store during the search.
                Err(ReadError::OutOfRange) => look_up(cx, waiter, group.expect("a search has a partition"), query),
                Err(error) => State::Done(Err(read_error(&error))),
            },
            (Outcome::Computed(output), State::Computing(next, header_max)) => {
                match (Self::on_batch_searched(cx, waiter, (group, query), next, output), query) {
                    (State::Done(Ok(found)), Query::At(MAX_TIMESTAMP)) => {
                        self.update_max_timestamp(cx, waiter, found, (next, header_max))
                    }
                    (state, _) => state,
                }
            }
            (Outcome::PartitionGone, _) => State::Done(Err(ErrorCode::UnknownTopicOrPartition)),
            _ => return,
        };
        self.set_state(cx, waiter, state);
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline().into_iter().chain(self.unfinished.deadline()).min()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if key == NEXT_SLICE {
            for (key, budget) in self.unfinished.start_slice(cx) {
                self.start_parts(cx, key, budget);
            }
            return;
        }
        self.requests.expired(key);
        let Some(lookup) = self.requests.get_mut(key) else { return };
        let last_deadline = lookup.local_deadline.max(lookup.store_deadline);
        for part in &mut lookup.parts {
            // Another broker may be the leader by now. A search may need the store at any of its steps.
            let (deadline, error) = match part.state {
                State::Done(_) => continue,
                State::Loading => (lookup.store_deadline, ErrorCode::RequestTimedOut),
                State::Queued(_) | State::Barrier => (lookup.local_deadline, ErrorCode::NotLeaderOrFollower),
                _ => (last_deadline, ErrorCode::NotLeaderOrFollower),
            };
            if deadline <= cx.now.mono {
                part.state = State::Done(Err(error));
                lookup.open -= 1;
            }
        }
        self.requests.set_deadline(key, last_deadline);
        self.progress(cx, key);
    }

    fn closed(&mut self, conn: ConnId) {
        self.requests.closed(conn);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, OffsetLookup::waits, all);
    }

    fn check(&self) {
        for (key, lookup) in self.requests.iter() {
            let is_scheduled = self.unfinished.iter().any(|unfinished| *unfinished == key);
            assert_eq!(is_scheduled, lookup.started < lookup.parts.len(), "exactly the queued lookups get a slice");
        }
    }
}

/// Returns the partition's Raft group, if this broker serves it and the client's leader epoch is valid.
fn validate_partition(cx: &Cx<'_>, group: Option<RaftGroupId>, epoch: i32) -> Result<RaftGroupId, ErrorCode> {
    let group = group.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = cx.view.partition(group)?;
    let early = cx.planted(Mutant::LatestGoesBack) && partition.leading;
    if let (Err(error), false) = (partition.serving_term, early) {
        return Err(error);
    }
    leader_epoch::validate(&partition, epoch)?;
    Ok(group)
}

/// Resolves a query from memory, or starts a log search.
fn look_up(cx: &mut Cx<'_>, waiter: Waiter, group: RaftGroupId, query: Query) -> State {
    let Ok(partition) = cx.view.partition(group) else {
        return State::Done(Err(ErrorCode::UnknownTopicOrPartition));
    };
    // Check the term again: since the barrier, a message may have revealed a newer term with another leader.
    let epoch = match partition.serving_term {
        Ok(_) if cx.planted(Mutant::EndsInEpochZero) => 0,
        Ok(term) => i32::try_from(term.0).unwrap_or(-1),
        Err(_) if cx.planted(Mutant::LatestGoesBack) => 1,
        Err(error) => return State::Done(Err(error)),
    };
    let found = |offset: Offset| State::Done(Ok(Found { offset: offset.0, timestamp: -1, epoch }));
    let is_tiered = || {
        let image = cx.view.image();
        image.and_then(|it| Some(it.tiering().is_enabled(it.partition_of(group)?.0.id))).unwrap_or(false)
    };
    // As in Kafka, the bounds of the tiers come with the leader epochs of their records.
    let tier_bound = |offset: Option<Offset>| {
        let found =
            |at: Offset| Found { offset: at.0, timestamp: -1, epoch: cx.view.epoch_at(group, at).unwrap_or(epoch) };
        State::Done(Ok(offset.map_or(NOT_FOUND, found)))
    };
    let search = match query {
        Query::EpochEnd(..0) => return State::Done(Ok(NOT_FOUND)),
        Query::At(LATEST_TIERED | EARLIEST_PENDING_UPLOAD) if !is_tiered() => return tier_bound(None),
        Query::At(LATEST_TIERED) => return tier_bound(partition.tiered_end.map(|end| Offset(end.0 - 1))),
        Query::At(EARLIEST_PENDING_UPLOAD) => return tier_bound(partition.tiered_end.or(Some(partition.log_start))),
        Query::At(EARLIEST_LOCAL) if is_tiered() => return tier_bound(Some(partition.local_start)),
        Query::EpochEnd(epoch) if epoch == leader_epoch::ZERO || cx.planted(Mutant::EpochsEndAtEnd) => {
            return State::Done(Ok(Found { offset: partition.next_offset.0, timestamp: -1, epoch }));
        }
        Query::EpochEnd(requested) => {
            let end = cx.view.epoch_end(group, requested);
            let found = end.map(|(epoch, end)| Found { offset: end.0, timestamp: -1, epoch });
            return State::Done(Ok(found.unwrap_or(NOT_FOUND)));
        }
        Query::Latest(isolation_level) => return found(partition.bound(isolation_level)),
        Query::At(EARLIEST) => return found(partition.log_start),
        Query::At(EARLIEST_LOCAL) => return found(partition.local_start),
        Query::At(MAX_TIMESTAMP) => Search::MaxTimestamp(partition.log_start),
        Query::At(timestamp) => Search::Since(partition.log_start, Timestamp(timestamp)),
    };
    cx.actions.push(Action::Find { group, waiter, search });
    State::Searching
}

type PartitionResult = (Arc<str>, i32, Result<Found, ErrorCode>);

impl OffsetLookup {
    fn respond(self, cx: &mut Cx<'_>) {
        let results = self.parts.into_iter().map(|part| match part.state {
            State::Done(result) => (part.topic, part.partition, result),
            _ => unreachable!("all parts are done before the response is built"),
        });
        if self.epochs {
            cx.respond(&self.caller, epochs_response(results));
        } else {
            cx.respond(&self.caller, offsets_response(results));
        }
    }
}

fn offsets_response(results: impl Iterator<Item = PartitionResult>) -> ListOffsetsResponse {
    let mut topics: Vec<ListOffsetsTopicResponse> = Vec::new();
    for (name, partition_index, result) in results {
        let (error, found) = split(result);
        let partition_response = ListOffsetsPartitionResponse {
            partition_index,
            error_code: error.code(),
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: found.epoch,
        };
        match topics.last_mut().filter(|last| last.name == *name) {
            Some(last) => last.partitions.push(partition_response),
            None => {
                topics.push(ListOffsetsTopicResponse { name: name.to_string(), partitions: vec![partition_response] })
            }
        }
    }
    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

fn epochs_response(results: impl Iterator<Item = PartitionResult>) -> OffsetForLeaderEpochResponse {
    let mut topics: Vec<OffsetForLeaderTopicResult> = Vec::new();
    for (topic, partition, result) in results {
        let (error, found) = split(result);
        let partition_response = OffsetForLeaderPartitionResult {
            error_code: error.code(),
            partition,
            leader_epoch: found.epoch,
            end_offset: found.offset,
        };
        match topics.last_mut().filter(|last| last.topic == *topic) {
            Some(last) => last.partitions.push(partition_response),
            None => topics
                .push(OffsetForLeaderTopicResult { topic: topic.to_string(), partitions: vec![partition_response] }),
        }
    }
    OffsetForLeaderEpochResponse { topics, ..OffsetForLeaderEpochResponse::default() }
}

fn split(result: Result<Found, ErrorCode>) -> (ErrorCode, Found) {
    match result {
        Ok(found) => (ErrorCode::None, found),
        Err(error) => (error, NOT_FOUND),
    }
}
