//! Fetch: returns whole batches from memory or disk, and long-polls until `min_bytes` are available.
//!
//! A fetch reads its partitions in rounds. A round visits them one at a time, because each partition may use only the
//! bytes that the earlier ones left. Ordinary reads need no Raft round trip, since applied entries are committed.
//! OFFSET_OUT_OF_RANGE is returned only after a read barrier, because a stale leader may have fewer records than the
//! client has already seen (KAFKA-9835).
//!
//! A `read_committed` fetch reads only below the last stable offset, so unstable records do not count towards
//! `min_bytes`. It returns aborted records too, with the list of transactions that the consumer must skip (KIP-98).
//!
//! Fetched records count against one broker-wide [`MemoryPool`] until the response is sent. Responses shrink as the
//! pool runs low.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::connections::Reply;
use super::handler::Handler;
use super::memory_pool::MemoryPool;
use super::pending::{Key, Table, Wait};
use super::view::{PartitionView, READ_COMMITTED, View};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter, follower_fetch, leader_epoch};
use crate::collections::{CollectTree, SharedSort};
use crate::coverage;
use crate::event::Event;
use crate::id::{ConnId, NodeId, Offset, RaftGroupId, TopicId};
use crate::kafka::batch::{Check, views};
use crate::kafka::messages::{
    AbortedTransaction, EpochEndOffset, FetchPartition, FetchRequest, FetchResponse, FetchTopic,
    FetchableTopicResponse, PartitionData,
};
use crate::kafka::{ErrorCode, Records};
use crate::limits::{FETCH_RESPONSE_BYTES_MAX, FETCH_WAIT_MS_MAX};
use crate::log::{AbortedTxn, Fetched, Read, ReadError, ReadId};
use crate::mutants::Mutant;
use crate::requests::Miss;
use crate::time::{Duration, Instant};

/// The first Fetch version that identifies topics by id (KIP-516).
const BY_ID_FROM: i16 = 13;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// A read was issued. Its outcome arrives in the same step.
    Requested,
    /// Waiting for a disk read.
    Reading(ReadId),
    /// The offset appears to be out of range. Waiting for a read barrier to confirm leadership.
    Barrier,
    Done,
}

/// One partition of a request.
#[derive(Debug)]
struct Part {
    topic: String,
    topic_id: TopicId,
    by_id: bool,
    request: FetchPartition,
    group: Option<RaftGroupId>,
    state: State,
    error: ErrorCode,
    /// Leadership was confirmed after the offset was found to be out of range.
    confirmed: bool,
    records: Vec<Bytes>,
    /// The high watermark when the latest read was issued.
    read_watermark: Offset,
    /// The aborted transactions that overlap `records`, in a `read_committed` fetch.
    aborted: Vec<AbortedTxn>,
    diverging: Option<EpochEndOffset>,
    /// The follower that the consumer should read from instead.
    redirect: Option<NodeId>,
    /// Whether this broker serves the partition as a follower.
    is_follower: bool,
    /// Whether the latest read concerned an offset in the object store.
    is_remote: bool,
}

/// The progress of one pass over the partitions.
#[derive(Clone, Copy, Debug)]
struct Round {
    visited: usize,
    /// The maximum number of bytes for this round.
    budget: u64,
    /// The bytes used so far. While this is zero, the first batch is returned even if it exceeds the limits (KIP-74).
    taken: u64,
}

/// A pending request.
#[derive(Debug)]
struct Fetch {
    caller: Caller,
    min_bytes: u64,
    /// 1 for `read_committed`, 0 for `read_uncommitted`.
    isolation_level: i8,
    /// The consumer's rack, or an empty string.
    rack: String,
    max_bytes: u64,
    deadline: Instant,
    parts: Vec<Part>,
    /// The partition at which each round starts. It rotates between requests so that no partition starves.
    first: usize,
    round: Round,
    /// The fetch is long-polling until a partition advances or the deadline passes.
    waiting: bool,
    /// A partition has advanced since this round started.
    advanced: bool,
    /// A read barrier succeeded, so one more round must recheck all out-of-range offsets.
    confirmed: bool,
}

impl Fetch {
    /// The Raft groups of the requested partitions.
    fn groups(&self) -> impl Iterator<Item = RaftGroupId> + '_ {
        self.parts.iter().filter_map(|part| part.group)
    }

    fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(slot, part): (usize, &Part)| {
            let group = part.group?;
            let waiter = Waiter::new(Kind::Fetch, key, slot);
            match part.state {
                State::Reading(read) => Some(Wait::Disk(waiter, group, read)),
                State::Barrier => Some(Wait::Group(waiter, group)),
                State::Done if self.waiting && part.is_remote => Some(Wait::Download),
                // With a larger `min_bytes`, the fetch may wait even though some records are available.
                State::Done if self.waiting && self.min_bytes <= 1 && !part.is_follower => {
                    Some(Wait::Records(group, Offset(part.request.fetch_offset)))
                }
                State::Done if self.waiting => Some(Wait::Image),
                State::Requested | State::Done => None,
            }
        };
        self.parts.iter().enumerate().filter_map(wait).collect()
    }
}

/// The handler for Fetch.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    requests: Table<Fetch>,
    /// The fetches to wake when a partition advances.
    watchers: BTreeMap<RaftGroupId, BTreeSet<Key>>,
    /// The memory held by responses, and the fetches queued behind an earlier one on their connection.
    memory: MemoryPool<(Key, Fetch)>,
    /// The number of fetches received, used to rotate the first partition.
    count: usize,
}

impl Fetches {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: FetchRequest) {
        // Fetch sessions (KIP-227) are never created, so every request must be a full fetch.
        if !is_full_fetch(&request) {
            let error_code = ErrorCode::FetchSessionIdNotFound.code();
            return cx.respond(&caller, FetchResponse { error_code, ..FetchResponse::default() });
        }
        let by_id = caller.header.api_version >= BY_ID_FROM;
        let parts: Vec<Part> = request.topics.into_iter().flat_map(|topic| parts_of(cx.view, topic, by_id)).collect();
        let wait = u64::try_from(request.max_wait_ms.clamp(0, FETCH_WAIT_MS_MAX)).unwrap_or(0);
        let deadline = cx.now.mono + Duration::from_millis(wait);
        self.count = self.count.wrapping_add(1);
        let conn = caller.conn;
        let fetch = Fetch {
            caller,
            min_bytes: u64::try_from(request.min_bytes).unwrap_or(0),
            isolation_level: request.isolation_level,
            rack: request.rack_id,
            max_bytes: u64::try_from(request.max_bytes).unwrap_or(0).min(u64::from(FETCH_RESPONSE_BYTES_MAX)),
            deadline,
            first: if parts.is_empty() { 0 } else { self.count % parts.len() },
            parts,
            round: Round { visited: 0, budget: 0, taken: 0 },
            waiting: false,
            advanced: false,
            confirmed: false,
        };
        match self.memory.enter(conn, (key, fetch)) {
            Some((key, fetch)) => self.begin(cx, key, fetch),
            None => cx.out.event(Event::Sometimes(coverage::FETCH_BEHIND_ANOTHER)),
        }
    }

    /// Starts a fetch that has reached the head of its connection's queue. It reads the available records even if its
    /// deadline has passed.
    fn begin(&mut self, cx: &mut Cx<'_>, key: Key, fetch: Fetch) {
        let (deadline, conn) = (fetch.deadline, fetch.caller.conn);
        self.requests.insert_reader(key, fetch, deadline, conn);
        self.begin_round(cx, key);
    }

    /// Frees the memory of the response that was just sent, and starts the connection's next fetch.
    pub(super) fn flushed(&mut self, cx: &mut Cx<'_>, conn: ConnId) {
        if cx.planted(Mutant::FetchBudgetLeaks) {
            return;
        }
        if let Some((key, fetch)) = self.memory.next(conn) {
            self.begin(cx, key, fetch);
        }
    }

    /// Makes a connection's fetch respond with what it has, because OffsetForLeaderEpoch follows it. Kafka serves them
    /// in order. librdkafka takes fetched records beyond the epoch's end for a truncation, and skips earlier ones.
    pub(super) fn stop_waiting(&mut self, cx: &mut Cx<'_>, conn: ConnId) {
        for key in self.requests.readers_of(conn) {
            let Some(fetch) = self.requests.get_mut(key) else { continue };
            fetch.deadline = cx.now.mono;
            if fetch.waiting {
                self.finish(cx, key);
            }
        }
    }

    /// Takes what share groups use of the memory budget, and returns what fetches use.
    pub(super) fn exchange_memory_use(&mut self, others: u64) -> u64 {
        self.memory.exchange_use(others)
    }

    /// Starts a new pass over all partitions.
    fn begin_round(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        (fetch.waiting, fetch.advanced, fetch.confirmed) = (false, false, false);
        // The records of the previous round are discarded.
        self.memory.set(fetch.caller.conn, 0);
        let budget = self.memory.budget(cx.config.settings.fetch_bytes);
        fetch.round = Round { visited: 0, budget: fetch.max_bytes.min(budget), taken: 0 };
        for group in fetch.groups() {
            self.watchers.entry(group).or_default().insert(key);
        }
        self.continue_round(cx, key);
    }

    /// Visits partitions until one needs a read or the round ends.
    fn continue_round(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        let count = fetch.parts.len();
        while fetch.round.visited < count {
            let slot = (fetch.first + fetch.round.visited) % count;
            fetch.round.visited += 1;
            let part = &mut fetch.parts[slot];
            part.records.clear();
            part.aborted.clear();
            part.state = State::Done;
            if part.error != ErrorCode::None {
                continue;
            }
            let remaining = fetch.round.remaining();
            if let Some((group, from)) =
                part.group.and_then(|group| Some((group, part.choose_replica(cx, group, &fetch.rack)?)))
            {
                part.state = State::Requested;
                let partition = cx.view.partition(group);
                part.is_remote = partition.is_ok_and(|partition| from < partition.local_start);
                part.read_watermark = partition.map_or(Offset(0), |partition| partition.next_offset);
                let below = partition.map(|partition| partition.bound(fetch.isolation_level));
                cx.actions.push(Action::Read {
                    group,
                    below: below.unwrap_or(Offset(0)),
                    waiter: Waiter::new(Kind::Fetch, key, slot),
                    from,
                    max_bytes: u64::try_from(part.request.partition_max_bytes).unwrap_or(0).min(remaining),
                    at_least_one: fetch.round.taken == 0,
                    committed: fetch.isolation_level == READ_COMMITTED,
                });
                return;
            }
        }
        self.progress(cx, key);
    }

    /// Handles the immediate result of a read. Returns the bytes used, or an estimate if the read goes to disk.
    fn on_read(&mut self, cx: &mut Cx<'_>, waiter: Waiter, read: Read, aborted: Vec<AbortedTxn>) -> u64 {
        let Some(fetch) = self.requests.get_mut(waiter.key) else { return 0 };
        let remaining = fetch.round.remaining();
        let part = &mut fetch.parts[waiter.index()];
        part.state = State::Done;
        match read {
            Read::Ready(records) => {
                part.set_records(cx, records, aborted);
                part.bytes()
            }
            Read::Pending(read) => {
                part.state = State::Reading(read);
                // A segment read covers at least one index interval, however few bytes were requested.
                let minimum = cx.config.settings.index_interval_bytes;
                u64::try_from(part.request.partition_max_bytes).unwrap_or(0).min(remaining).max(minimum)
            }
            Read::AtEnd => 0,
            Read::OutOfRange if part.confirmed || cx.planted(Mutant::RangeErrorBeforeBarrier) => {
                part.error = ErrorCode::OffsetOutOfRange;
                0
            }
            Read::OutOfRange => {
                part.state = State::Barrier;
                let group = part.group.expect("a partition that was read has a Raft group");
                cx.actions.push(Action::Barrier { group, waiter });
                // The barrier may take longer than the client's `max_wait_ms`.
                self.requests.set_deadline(waiter.key, cx.now.mono + cx.config.settings.request_timeout);
                0
            }
        }
    }

    /// Responds if there are enough bytes, a partition has failed or diverged, or the deadline has passed. Otherwise
    /// keeps waiting.
    fn progress(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        if fetch.parts.iter().any(|part| part.state != State::Done) {
            return;
        }
        if fetch.confirmed {
            return self.begin_round(cx, key);
        }
        let bytes: u64 = fetch.parts.iter().map(Part::bytes).sum();
        let failed = fetch.parts.iter().any(Part::needs_client_action);
        let timed_out = cx.planted(Mutant::FetchDoesNotWait) || cx.now.mono >= fetch.deadline;
        // If the budget is below `min_bytes`, any data is enough.
        let minimum = if fetch.round.budget < fetch.min_bytes { 1 } else { fetch.min_bytes };
        let enough = bytes >= minimum && !(fetch.min_bytes > 1 && cx.planted(Mutant::NeverEnough));
        if timed_out || enough || failed || fetch.parts.is_empty() {
            return self.finish(cx, key);
        }
        if fetch.advanced {
            return self.begin_round(cx, key);
        }
        fetch.waiting = true;
        // Restore the client's deadline, which a read barrier may have replaced.
        let deadline = fetch.deadline;
        self.requests.set_deadline(key, deadline);
    }

    /// Removes and returns the fetches that are watching this partition.
    pub(super) fn take_watchers(&mut self, group: RaftGroupId) -> Vec<Key> {
        self.watchers.remove(&group).unwrap_or_default().into_iter().collect()
    }

    pub(super) fn wake(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        if fetch.waiting {
            return self.begin_round(cx, key);
        }
        fetch.advanced = true;
    }

    fn unwatch(&mut self, key: Key, fetch: &Fetch) {
        for group in fetch.groups() {
            if let Entry::Occupied(mut waiting) = self.watchers.entry(group) {
                waiting.get_mut().remove(&key);
                if waiting.get().is_empty() {
                    waiting.remove();
                }
            }
        }
    }

    fn finish(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.remove(key) else { return };
        self.unwatch(key, &fetch);
        let conn = fetch.caller.conn;
        let hold_until_flushed = self.memory.must_hold_until_flushed(conn, cx.config.settings.fetch_bytes);
        if !hold_until_flushed {
            self.memory.release(conn);
        }
        fetch.respond(cx, hold_until_flushed);
    }
}

impl Handler for Fetches {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let key = waiter.key;
        let Some(fetch) = self.requests.get_mut(key) else { return };
        let Some(part) = fetch.parts.get_mut(waiter.index()) else { return };
        match outcome {
            Outcome::Read(read, aborted) if part.state == State::Requested => {
                let taken = self.on_read(cx, waiter, read, aborted);
                let Some(fetch) = self.requests.get_mut(key) else { return };
                fetch.round.taken += taken;
                self.memory.set(fetch.caller.conn, fetch.round.taken);
                self.continue_round(cx, key);
            }
            Outcome::Remote(miss) if part.state == State::Requested => {
                part.state = State::Done;
                if miss == Miss::Failed {
                    part.error = ErrorCode::KafkaStorageError;
                }
                self.continue_round(cx, key);
            }
            Outcome::ReadDone(read, result) if part.state == State::Reading(read) => {
                part.state = State::Done;
                match result {
                    Ok(Fetched { batches, mut aborted }) => {
                        if cx.planted(Mutant::AbortedListMissing) {
                            aborted.clear();
                        }
                        part.set_records(cx, batches, aborted);
                        cx.out.event(Event::Sometimes(coverage::FETCHED_FROM_DISK));
                    }
                    // The segment has moved to the object store during the read.
                    Err(ReadError::OutOfRange) if part.is_above_log_start(cx) => fetch.advanced = true,
                    Err(error) => part.error = read_error(&error),
                }
                self.progress(cx, key);
            }
            Outcome::PartitionGone => {
                cx.out.event(Event::Sometimes(coverage::FETCH_PARTITION_GONE));
                (part.state, part.error) = (State::Done, ErrorCode::UnknownTopicOrPartition);
                self.progress(cx, key);
            }
            Outcome::Confirmed(is_leader) if part.state == State::Barrier => {
                part.state = State::Done;
                if is_leader {
                    (part.confirmed, fetch.confirmed) = (true, true);
                } else {
                    part.error = ErrorCode::NotLeaderOrFollower;
                }
                self.progress(cx, key);
            }
            _ => {}
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    /// Responds with the records read so far. Disk reads in progress are allowed to finish first.
    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        self.requests.expired(key);
        let Some(fetch) = self.requests.get_mut(key) else { return };
        if fetch.waiting {
            return self.finish(cx, key);
        }
        for part in &mut fetch.parts {
            // The barrier timed out, so another broker may be the leader.
            if part.state == State::Barrier {
                (part.state, part.error) = (State::Done, ErrorCode::NotLeaderOrFollower);
            }
        }
        self.progress(cx, key);
    }

    fn closed(&mut self, conn: ConnId) {
        for (key, fetch) in self.requests.closed(conn) {
            self.unwatch(key, &fetch);
        }
        self.memory.release(conn);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, Fetch::waits, all);
        let active = self.requests.iter().map(|(_, fetch)| fetch.caller.conn).collect_set();
        assert_eq!(active.len(), self.requests.iter().count(), "a connection must have at most one active fetch");
        let shares = self.memory.check();
        assert!(active.is_subset(&shares), "an active fetch must hold a share of the memory pool");
        all.extend(shares.difference(&active).map(|conn| Wait::Flush(*conn)));
        assert!(self.watchers.values().all(|keys| !keys.is_empty()), "empty watcher sets must be removed");
        let gone = self.watchers.values().flatten().find(|key| self.requests.get(**key).is_none());
        assert_eq!(gone, None, "a completed fetch must not watch any partition");
        for (key, fetch) in self.requests.iter().filter(|(_, fetch)| fetch.waiting) {
            assert_eq!(
                self.requests.deadline_of(key),
                Some(fetch.deadline),
                "waiting fetch {key:?} must use the client's deadline"
            );
            let watched = |group| self.watchers.get(&group).is_some_and(|waiting| waiting.contains(&key));
            assert!(fetch.groups().all(watched), "waiting fetch {key:?} must watch all its partitions");
        }
    }
}

/// Whether the request lists all its partitions. Epoch 0 asks for a new session and -1 for none, whatever the session id
/// is. kafka-go sends -1 as the id too.
fn is_full_fetch(request: &FetchRequest) -> bool {
    matches!(request.session_epoch, 0 | -1)
}

/// Resolves the requested partitions of one topic.
fn parts_of(view: &dyn View, topic: FetchTopic, by_id: bool) -> Vec<Part> {
    let image = view.image();
    let known =
        image.and_then(|image| if by_id { image.topic(topic.topic_id) } else { image.topic_named(&topic.topic) });
    let (topic_id, name) = match known {
        Some(known) => (known.id, known.name.clone()),
        None => (topic.topic_id, topic.topic),
    };
    let part = |request: FetchPartition| {
        let partitions = known.map_or(&[][..], |known| &known.partitions);
        let partition = usize::try_from(request.partition).ok().and_then(|slot| partitions.get(slot));
        let error = match partition {
            Some(_) => ErrorCode::None,
            None if known.is_none() && by_id => ErrorCode::UnknownTopicId,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        Part {
            topic: name.clone(),
            topic_id,
            by_id,
            request,
            group: partition.map(|partition| partition.group),
            state: State::Done,
            error,
            confirmed: false,
            records: Vec::new(),
            read_watermark: Offset(0),
            aborted: Vec::new(),
            diverging: None,
            redirect: None,
            is_follower: false,
            is_remote: false,
        }
    };
    topic.partitions.into_iter().map(part).collect()
}

impl Part {
    fn bytes(&self) -> u64 {
        self.records.iter().map(|slice| slice.len() as u64).sum()
    }

    fn is_above_log_start(&self, cx: &Cx<'_>) -> bool {
        let partition = self.group.and_then(|group| cx.view.partition(group).ok());
        partition.is_some_and(|partition| partition.log_start.0 <= self.request.fetch_offset)
    }

    fn needs_client_action(&self) -> bool {
        self.error != ErrorCode::None || self.diverging.is_some() || self.redirect.is_some()
    }

    /// Like [`Self::read_offset`], for a consumer that may read from a follower in its rack.
    fn choose_replica(&mut self, cx: &Cx<'_>, group: RaftGroupId, rack: &str) -> Option<Offset> {
        if rack.is_empty() {
            return self.read_offset(cx, group);
        }
        self.is_follower = follower_fetch::serves(cx, group, rack);
        if self.is_follower {
            return follower_fetch::read_offset(cx, group, &self.request).map_err(|error| self.error = error).ok();
        }
        let from = self.read_offset(cx, group)?;
        self.redirect = follower_fetch::redirect(cx, group, rack, from);
        self.redirect.is_none().then_some(from)
    }

    /// Returns the offset to read from. If there is none, sets the error or the diverging epoch instead.
    fn read_offset(&mut self, cx: &Cx<'_>, group: RaftGroupId) -> Option<Offset> {
        let result = cx.view.partition(group).and_then(|partition| self.validate(cx, &partition));
        match result {
            Ok(()) => {}
            Err(error) => {
                let exists = cx.view.image().is_some_and(|image| image.partition_of(group).is_some());
                self.error = match exists || cx.view.partition(group).is_ok() {
                    true => error,
                    // The topic was deleted while the fetch was pending.
                    false if self.by_id => ErrorCode::UnknownTopicId,
                    false => ErrorCode::UnknownTopicOrPartition,
                };
                return None;
            }
        }
        let (from, fetched) = (Offset(self.request.fetch_offset), self.request.last_fetched_epoch);
        if !leader_epoch::is_set(fetched) {
            return Some(from);
        }
        // The client's last epoch is later than any in this log. Read past the end, which yields OFFSET_OUT_OF_RANGE
        // once leadership is confirmed.
        let Some((epoch, end)) = cx.view.epoch_end(group, fetched) else { return Some(Offset(i64::MAX)) };
        if end < from || epoch < fetched {
            // The client's log diverges from the leader's (KIP-595).
            self.diverging = Some(EpochEndOffset { epoch, end_offset: end.0 });
            return None;
        }
        Some(from)
    }

    fn validate(&self, cx: &Cx<'_>, partition: &PartitionView) -> Result<(), ErrorCode> {
        let early = cx.planted(Mutant::RangeErrorBeforeBarrier) && partition.leading;
        if let (Err(error), false) = (partition.serving_term, early) {
            return Err(error);
        }
        leader_epoch::validate(partition, self.request.current_leader_epoch)
    }

    fn set_records(&mut self, cx: &Cx<'_>, records: Vec<Bytes>, aborted: Vec<AbortedTxn>) {
        (self.records, self.aborted) = (records, aborted);
        if cx.planted(Mutant::FetchSkipsMidBatch) {
            self.skip_partial_batch();
        }
    }

    /// Planted bug: drops a first batch that starts before the fetch offset.
    fn skip_partial_batch(&mut self) {
        let all = Bytes::from(self.records.concat());
        if let Some(Ok(first)) = views(all.clone(), Check::Header).next()
            && first.base_offset().0 < self.request.fetch_offset
        {
            self.records = vec![all.slice(first.bytes().len()..)];
        }
    }
}

impl Round {
    fn remaining(&self) -> u64 {
        self.budget.saturating_sub(self.taken)
    }
}

impl Fetch {
    /// Sends the response. If `flush` is set, [`Fetches::flushed`] is called once it has been written.
    fn respond(self, cx: &mut Cx<'_>, flush: bool) {
        let mut response = FetchResponse::default();
        for part in self.parts {
            let partition = part.group.and_then(|group| cx.view.partition(group).ok());
            let gone = partition.is_none() && part.error == ErrorCode::None;
            let (error, records) = match gone {
                // The topic was deleted while the fetch waited for other partitions.
                true if part.by_id => (ErrorCode::UnknownTopicId, Vec::new()),
                true => (ErrorCode::UnknownTopicOrPartition, Vec::new()),
                // The partition moved away and back while the fetch waited, so the read was of an earlier replica.
                false
                    if part.error == ErrorCode::None
                        && partition.is_some_and(|it| it.next_offset < part.read_watermark) =>
                {
                    (ErrorCode::NotLeaderOrFollower, Vec::new())
                }
                // The records were deleted while the fetch waited.
                false
                    if part.error == ErrorCode::None
                        && partition.is_some_and(|it| part.request.fetch_offset < it.log_start.0) =>
                {
                    (ErrorCode::OffsetOutOfRange, Vec::new())
                }
                false => (part.error, part.records),
            };
            let error = if part.is_follower { follower_fetch::error(error) } else { error };
            if let Some(group) = part.group {
                cx.traffic.fetched(group, &records);
            }
            let (mut log_start, mut high) =
                partition.map_or((Offset(-1), Offset(-1)), |partition| (partition.log_start, partition.next_offset));
            if cx.planted(Mutant::WatermarkSwapped) {
                (log_start, high) = (high, log_start);
            }
            let stale = cx.planted(Mutant::StableOffsetStale);
            let last_stable = partition.map_or(Offset(-1), |partition| partition.last_stable);
            let aborted = if records.is_empty() { &[][..] } else { &part.aborted };
            let topic_partition = (part.topic.as_str(), part.request.partition);
            let data = PartitionData {
                partition_index: part.request.partition,
                error_code: error.code(),
                high_watermark: high.0,
                last_stable_offset: if stale { log_start.0 } else { last_stable.0 },
                log_start_offset: log_start.0,
                aborted_transactions: (self.isolation_level == READ_COMMITTED).then(|| aborted_list(aborted)),
                records: Some(Records(records)),
                diverging_epoch: part.diverging.unwrap_or_default(),
                preferred_read_replica: part.redirect.map_or(-1, |node| node.0.cast_signed()),
                current_leader: cx.view.leader_hint(
                    cx.config.node,
                    error,
                    topic_partition,
                    &mut response.node_endpoints,
                ),
                ..PartitionData::default()
            };
            let last = response.responses.last_mut();
            match last.filter(|last| (&last.topic, last.topic_id) == (&part.topic, part.topic_id)) {
                Some(last) => last.partitions.push(data),
                None => response.responses.push(FetchableTopicResponse {
                    topic: part.topic,
                    topic_id: part.topic_id,
                    partitions: vec![data],
                }),
            }
        }
        let response = cx.response(&self.caller, response.into());
        let reply = if flush { Reply::Flush(response) } else { Reply::Respond(response) };
        cx.connections.reply(self.caller.conn, self.caller.id, reply, cx.out);
    }
}

/// Lists aborted transactions by their first offset, the order in which a consumer meets them.
fn aborted_list(aborted: &[AbortedTxn]) -> Vec<AbortedTransaction> {
    let entry = |txn: &AbortedTxn| AbortedTransaction { producer_id: txn.producer.0, first_offset: txn.first_offset.0 };
    let mut list: Vec<AbortedTransaction> = aborted.iter().map(entry).collect();
    list.shared_sort_by_key(|txn| txn.first_offset);
    list
}

/// Maps a failed segment read to an error code. Storage errors are retriable, since another replica may have the data.
pub(super) fn read_error(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange => ErrorCode::OffsetOutOfRange,
        ReadError::Disk(_) | ReadError::Damaged { .. } => ErrorCode::KafkaStorageError,
    }
}
