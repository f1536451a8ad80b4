//! Fetch: whole batches from memory or disk, a long poll when there are too few, and no verdict that may be stale.
//!
//! A fetch looks at its partitions in rounds, one after the other, since each may take what the ones before it left of the bytes asked
//! for. Plain reads need no round of the Raft group: what is applied is committed. That an offset is out of range is said only after a
//! read barrier: a leader that was deposed without knowing may have less than the client has seen (KAFKA-9835).
//!
//! What all fetches read takes memory from one [pool](MemoryPool) until clients have it: when little is left, each gets less at a time.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::connections::Reply;
use super::memory_pool::MemoryPool;
use super::pending::{Key, Table, Wait};
use super::view::{PartitionView, View};
use super::{Ask, Caller, Cx, Kind, Outcome, Waiter};
use crate::coverage;
use crate::event::Event;
use crate::id::{ConnId, Offset, RaftGroupId, TopicId};
use crate::kafka::batch::{Check, views};
use crate::kafka::messages::{
    EpochEndOffset, FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchableTopicResponse, PartitionData,
};
use crate::kafka::{ErrorCode, Records, Response};
use crate::limits::{FETCH_RESPONSE_BYTES_MAX, FETCH_WAIT_MS_MAX};
use crate::log::{Read, ReadError, ReadId};
use crate::mutants::Mutant;
use crate::time::{Duration, Instant};

/// The first version of Fetch that names topics by id (KIP-516).
const BY_ID_FROM: i16 = 13;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// Its records were asked for; the answer comes in the same step.
    Asked,
    /// The disk is read.
    Reading(ReadId),
    /// The offset seems out of range: the group is asked whether this leader still leads.
    Barrier,
    Done,
}

/// One partition of a request.
#[derive(Debug)]
struct Part {
    topic: String,
    topic_id: TopicId,
    by_id: bool,
    wanted: FetchPartition,
    group: Option<RaftGroupId>,
    state: State,
    error: ErrorCode,
    /// This leader still led after the offset was found out of range.
    confirmed: bool,
    records: Vec<Bytes>,
    diverging: Option<EpochEndOffset>,
}

/// How far a round is: each partition is looked at once.
#[derive(Clone, Copy, Debug)]
struct Round {
    looked_at: usize,
    /// How many bytes it may take.
    most: u64,
    /// How many it took. While that is nothing, the first batch is given however large (KIP-74).
    taken: u64,
}

/// A Fetch under way.
#[derive(Debug)]
pub(super) struct Fetch {
    caller: Caller,
    min_bytes: u64,
    /// `read_committed` or not.
    isolation_level: i8,
    max_bytes: u64,
    deadline: Instant,
    parts: Vec<Part>,
    /// Where rounds begin: partitions take turns at being first.
    first: usize,
    round: Round,
    /// It waits until a partition moves, or for its deadline.
    waiting: bool,
    /// A partition moved since the round began.
    moved: bool,
    /// This broker still leads a partition whose offset is out of range: the verdict is given in another round, once for all.
    confirmed: bool,
}

impl Fetch {
    /// The groups of its partitions.
    fn groups(&self) -> impl Iterator<Item = RaftGroupId> + '_ {
        self.parts.iter().filter_map(|part| part.group)
    }

    /// For checks: what is waited for.
    fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(at, part): (usize, &Part)| {
            let group = part.group?;
            let waiter = Waiter::new(Kind::Fetch, key, at);
            match part.state {
                State::Reading(read) => Some(Wait::Disk(waiter, group, read)),
                State::Barrier => Some(Wait::Group(waiter, group)),
                // A client that wants many bytes waits although there are some.
                State::Done if self.waiting && self.min_bytes <= 1 => {
                    Some(Wait::Records(group, Offset(part.wanted.fetch_offset)))
                }
                State::Done if self.waiting => Some(Wait::Image),
                State::Asked | State::Done => None,
            }
        };
        self.parts.iter().enumerate().filter_map(wait).collect()
    }
}

/// The Fetch requests under way.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    pub(super) requests: Table<Fetch>,
    /// Those that look again when the group moves.
    waiting_for: BTreeMap<RaftGroupId, BTreeSet<Key>>,
    /// What they take, and those that wait behind another of their connection.
    memory: MemoryPool<(Key, Fetch)>,
    /// How many there were so far.
    count: usize,
}

impl Fetches {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: FetchRequest) {
        // Sessions are never given out: every request is a full one (KIP-227).
        if request.session_id != 0 {
            let error_code = ErrorCode::FetchSessionIdNotFound.code();
            return cx.answer(&caller, FetchResponse { error_code, ..FetchResponse::default() });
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
            max_bytes: u64::try_from(request.max_bytes).unwrap_or(0).min(u64::from(FETCH_RESPONSE_BYTES_MAX)),
            deadline,
            first: if parts.is_empty() { 0 } else { self.count % parts.len() },
            parts,
            round: Round { looked_at: 0, most: 0, taken: 0 },
            waiting: false,
            moved: false,
            confirmed: false,
        };
        match self.memory.enter(conn, (key, fetch)) {
            Some((key, fetch)) => self.begin(cx, key, fetch),
            None => cx.out.event(Event::Sometimes(coverage::FETCH_BEHIND_ANOTHER)),
        }
    }

    /// Its turn on its connection has come. If its time is over already, it still gets what there is.
    fn begin(&mut self, cx: &mut Cx<'_>, key: Key, fetch: Fetch) {
        let (deadline, conn) = (fetch.deadline, fetch.caller.conn);
        self.requests.insert_reader(key, fetch, deadline, conn);
        self.begin_round(cx, key);
    }

    /// The last answer of a connection has been sent.
    pub(super) fn flushed(&mut self, cx: &mut Cx<'_>, conn: ConnId) {
        if cx.planted(Mutant::FetchBudgetLeaks) {
            return;
        }
        if let Some((key, fetch)) = self.memory.next(conn) {
            self.begin(cx, key, fetch);
        }
    }

    /// Reads every partition anew.
    fn begin_round(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        (fetch.waiting, fetch.moved, fetch.confirmed) = (false, false, false);
        // What it found before is let go.
        self.memory.set(fetch.caller.conn, 0);
        let room = self.memory.room(cx.config.settings.fetch_bytes);
        fetch.round = Round { looked_at: 0, most: fetch.max_bytes.min(room), taken: 0 };
        for group in fetch.groups() {
            self.waiting_for.entry(group).or_default().insert(key);
        }
        self.go_on(cx, key);
    }

    /// Looks at partitions until one has records to be read, or the round is over.
    fn go_on(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        let count = fetch.parts.len();
        while fetch.round.looked_at < count {
            let at = (fetch.first + fetch.round.looked_at) % count;
            fetch.round.looked_at += 1;
            let part = &mut fetch.parts[at];
            part.records.clear();
            part.state = State::Done;
            if part.error != ErrorCode::None {
                continue;
            }
            let left = fetch.round.left();
            if let Some((group, from)) = part.group.and_then(|group| Some((group, part.reads_from(cx, group)?))) {
                part.state = State::Asked;
                let below = cx.view.partition(group).map(|partition| partition.bound(fetch.isolation_level));
                cx.asks.push(Ask::Read {
                    group,
                    below: below.unwrap_or(Offset(0)),
                    waiter: Waiter::new(Kind::Fetch, key, at),
                    from,
                    max_bytes: u64::try_from(part.wanted.partition_max_bytes).unwrap_or(0).min(left),
                    at_least_one: fetch.round.taken == 0,
                });
                return;
            }
        }
        self.progress(cx, key);
    }

    /// Takes what came of an ask.
    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let key = waiter.key;
        let Some(fetch) = self.requests.get_mut(key) else { return };
        let Some(part) = fetch.parts.get_mut(waiter.at()) else { return };
        match outcome {
            Outcome::Read(read) if part.state == State::Asked => {
                let taken = self.take(cx, waiter, read);
                let Some(fetch) = self.requests.get_mut(key) else { return };
                fetch.round.taken += taken;
                self.memory.set(fetch.caller.conn, fetch.round.taken);
                self.go_on(cx, key);
            }
            Outcome::ReadDone(read, result) if part.state == State::Reading(read) => {
                part.state = State::Done;
                match result {
                    Ok(records) => {
                        part.give(cx, records);
                        cx.out.event(Event::Sometimes(coverage::FETCHED_FROM_DISK));
                    }
                    Err(error) => part.error = read_error(&error),
                }
                self.progress(cx, key);
            }
            Outcome::PartitionGone => {
                (part.state, part.error) = (State::Done, ErrorCode::UnknownTopicOrPartition);
                self.progress(cx, key);
            }
            Outcome::Confirmed(leads) if part.state == State::Barrier => {
                part.state = State::Done;
                if leads {
                    (part.confirmed, fetch.confirmed) = (true, true);
                } else {
                    part.error = ErrorCode::NotLeaderOrFollower;
                }
                self.progress(cx, key);
            }
            _ => {}
        }
    }

    /// Takes what a read gave at once. Gives how many bytes it took, or may take.
    fn take(&mut self, cx: &mut Cx<'_>, waiter: Waiter, read: Read) -> u64 {
        let Some(fetch) = self.requests.get_mut(waiter.key) else { return 0 };
        let left = fetch.round.left();
        let part = &mut fetch.parts[waiter.at()];
        part.state = State::Done;
        match read {
            Read::Ready(records) => {
                part.give(cx, records);
                part.bytes()
            }
            Read::Pending(read) => {
                part.state = State::Reading(read);
                // No less is read of a segment, however little is asked for.
                let least = cx.config.settings.index_interval_bytes;
                u64::try_from(part.wanted.partition_max_bytes).unwrap_or(0).min(left).max(least)
            }
            Read::AtEnd => 0,
            Read::OutOfRange if part.confirmed || cx.planted(Mutant::RangeErrorBeforeBarrier) => {
                part.error = ErrorCode::OffsetOutOfRange;
                0
            }
            Read::OutOfRange => {
                part.state = State::Barrier;
                let group = part.group.expect("what was read is a partition");
                cx.asks.push(Ask::Barrier { group, waiter });
                // The verdict may take longer than the client wants to wait for records.
                self.requests.set_deadline(waiter.key, cx.now.mono + cx.config.settings.request_timeout);
                0
            }
        }
    }

    /// Answers if there is enough, or an error, or no time left; waits otherwise.
    fn progress(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        if fetch.parts.iter().any(|part| part.state != State::Done) {
            return;
        }
        if fetch.confirmed {
            return self.begin_round(cx, key);
        }
        let bytes: u64 = fetch.parts.iter().map(Part::bytes).sum();
        let verdict = fetch.parts.iter().any(|part| part.error != ErrorCode::None || part.diverging.is_some());
        let over = cx.planted(Mutant::FetchDoesNotWait) || cx.now.mono >= fetch.deadline;
        // Who may not take as much as its client waits for takes what there is.
        let least = if fetch.round.most < fetch.min_bytes { 1 } else { fetch.min_bytes };
        let enough = bytes >= least && !(fetch.min_bytes > 1 && cx.planted(Mutant::NeverEnough));
        if over || enough || verdict || fetch.parts.is_empty() {
            return self.finish(cx, key);
        }
        if fetch.moved {
            return self.begin_round(cx, key);
        }
        fetch.waiting = true;
        // A verdict may have been waited for with more patience, or less.
        let deadline = fetch.deadline;
        self.requests.set_deadline(key, deadline);
    }

    /// The fetches that wait for a group that has moved.
    pub(super) fn waiting_for(&mut self, group: RaftGroupId) -> Vec<Key> {
        self.waiting_for.remove(&group).unwrap_or_default().into_iter().collect()
    }

    pub(super) fn wake(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.get_mut(key) else { return };
        if fetch.waiting {
            return self.begin_round(cx, key);
        }
        fetch.moved = true;
    }

    /// The client waits no longer: it gets what there is.
    pub(super) fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        self.requests.expired(key);
        let Some(fetch) = self.requests.get_mut(key) else { return };
        if fetch.waiting {
            return self.finish(cx, key);
        }
        for part in &mut fetch.parts {
            // The group does not answer: another broker may lead it.
            if part.state == State::Barrier {
                (part.state, part.error) = (State::Done, ErrorCode::NotLeaderOrFollower);
            }
        }
        self.progress(cx, key);
    }

    pub(super) fn closed(&mut self, conn: ConnId) {
        for (key, fetch) in self.requests.closed(conn) {
            self.forget(key, &fetch);
        }
        self.memory.release(conn);
    }

    fn forget(&mut self, key: Key, fetch: &Fetch) {
        for group in fetch.groups() {
            if let Entry::Occupied(mut waiting) = self.waiting_for.entry(group) {
                waiting.get_mut().remove(&key);
                if waiting.get().is_empty() {
                    waiting.remove();
                }
            }
        }
    }

    fn finish(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(fetch) = self.requests.remove(key) else { return };
        self.forget(key, &fetch);
        let conn = fetch.caller.conn;
        let lasts = self.memory.lasts(conn, cx.config.settings.fetch_bytes);
        if !lasts {
            self.memory.release(conn);
        }
        fetch.answer(cx, lasts);
    }

    pub(super) fn check(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, Fetch::waits, all);
        let begun: BTreeSet<ConnId> = self.requests.iter().map(|(_, fetch)| fetch.caller.conn).collect();
        assert_eq!(begun.len(), self.requests.iter().count(), "a connection has one fetch at a time under way");
        let shares = self.memory.check();
        assert!(begun.is_subset(&shares), "what a fetch reads counts");
        all.extend(shares.difference(&begun).map(|conn| Wait::Flush(*conn)));
        assert!(self.waiting_for.values().all(|keys| !keys.is_empty()), "a group that nobody waits for is forgotten");
        let gone = self.waiting_for.values().flatten().find(|key| self.requests.get(**key).is_none());
        assert_eq!(gone, None, "a fetch that was answered waits for no group");
        for (key, fetch) in self.requests.iter().filter(|(_, fetch)| fetch.waiting) {
            assert_eq!(
                self.requests.deadline_of(key),
                Some(fetch.deadline),
                "{key:?} waits as long as its client wants"
            );
            let woken = |group| self.waiting_for.get(&group).is_some_and(|waiting| waiting.contains(&key));
            assert!(fetch.groups().all(woken), "{key:?} looks again when a partition moves");
        }
    }
}

/// The partitions that a request names of a topic.
fn parts_of(view: &dyn View, topic: FetchTopic, by_id: bool) -> Vec<Part> {
    let image = view.image();
    let known =
        image.and_then(|image| if by_id { image.topic(topic.topic_id) } else { image.topic_named(&topic.topic) });
    let (topic_id, name) = match known {
        Some(known) => (known.id, known.name.clone()),
        None => (topic.topic_id, topic.topic),
    };
    let part = |wanted: FetchPartition| {
        let partitions = known.map_or(&[][..], |known| &known.partitions);
        let partition = usize::try_from(wanted.partition).ok().and_then(|at| partitions.get(at));
        let error = match partition {
            Some(_) => ErrorCode::None,
            None if known.is_none() && by_id => ErrorCode::UnknownTopicId,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        Part {
            topic: name.clone(),
            topic_id,
            by_id,
            wanted,
            group: partition.map(|partition| partition.group),
            state: State::Done,
            error,
            confirmed: false,
            records: Vec::new(),
            diverging: None,
        }
    };
    topic.partitions.into_iter().map(part).collect()
}

impl Part {
    fn bytes(&self) -> u64 {
        self.records.iter().map(|slice| slice.len() as u64).sum()
    }

    /// From where records are read, if they can be. If not, says why.
    fn reads_from(&mut self, cx: &Cx<'_>, group: RaftGroupId) -> Option<Offset> {
        let verdict = cx.view.partition(group).and_then(|partition| self.validate(cx, &partition));
        match verdict {
            Ok(()) => {}
            Err(error) => {
                let there = cx.view.image().is_some_and(|image| image.partition_of(group).is_some());
                self.error = match there || cx.view.partition(group).is_ok() {
                    true => error,
                    // The topic was deleted meanwhile.
                    false if self.by_id => ErrorCode::UnknownTopicId,
                    false => ErrorCode::UnknownTopicOrPartition,
                };
                return None;
            }
        }
        let (from, fetched) = (Offset(self.wanted.fetch_offset), self.wanted.last_fetched_epoch);
        if fetched < 0 {
            return Some(from);
        }
        // A client whose log ends in a later epoch than this one stands behind all of it: out of range, once the leader is sure that it leads.
        let Some((epoch, end)) = cx.view.epoch_end(group, fetched) else { return Some(Offset(i64::MAX)) };
        if end < from || epoch < fetched {
            // Where the log of the client is another (KIP-595).
            self.diverging = Some(EpochEndOffset { epoch, end_offset: end.0 });
            return None;
        }
        Some(from)
    }

    fn validate(&self, cx: &Cx<'_>, partition: &PartitionView) -> Result<(), ErrorCode> {
        let early = cx.planted(Mutant::RangeErrorBeforeBarrier) && partition.leading;
        if let (Err(error), false) = (partition.serves_in, early) {
            return Err(error);
        }
        partition.validate_epoch(self.wanted.current_leader_epoch)
    }

    fn give(&mut self, cx: &Cx<'_>, records: Vec<Bytes>) {
        self.records = records;
        if cx.planted(Mutant::FetchSkipsMidBatch) {
            self.skip_begun_batch();
        }
    }

    /// The planted bug: a batch that begins before the offset asked for is left out.
    fn skip_begun_batch(&mut self) {
        let all = Bytes::from(self.records.concat());
        if let Some(Ok(first)) = views(all.clone(), Check::Header).next()
            && first.base_offset().0 < self.wanted.fetch_offset
        {
            self.records = vec![all.slice(first.bytes().len()..)];
        }
    }
}

impl Round {
    /// How many bytes the rest may take.
    fn left(&self) -> u64 {
        self.most.saturating_sub(self.taken)
    }
}

impl Fetch {
    /// Answers; if `flush`, [`Fetches::flushed`] follows.
    fn answer(self, cx: &mut Cx<'_>, flush: bool) {
        let mut response = FetchResponse::default();
        for part in self.parts {
            let partition = part.group.and_then(|group| cx.view.partition(group).ok());
            let gone = partition.is_none() && part.error == ErrorCode::None;
            let (error, records) = match gone {
                // It was deleted while its answer waited for others.
                true if part.by_id => (ErrorCode::UnknownTopicId, Vec::new()),
                true => (ErrorCode::UnknownTopicOrPartition, Vec::new()),
                // Or its records were.
                false
                    if part.error == ErrorCode::None
                        && partition.is_some_and(|it| part.wanted.fetch_offset < it.log_start.0) =>
                {
                    (ErrorCode::OffsetOutOfRange, Vec::new())
                }
                false => (part.error, part.records),
            };
            let (mut log_start, mut high) =
                partition.map_or((Offset(-1), Offset(-1)), |partition| (partition.log_start, partition.next_offset));
            if cx.planted(Mutant::WatermarkSwapped) {
                (log_start, high) = (high, log_start);
            }
            let stale = cx.planted(Mutant::StableOffsetStale);
            let last_stable = partition.map_or(Offset(-1), |partition| partition.last_stable);
            let place = (part.topic.as_str(), part.wanted.partition);
            let data = PartitionData {
                partition_index: part.wanted.partition,
                error_code: error.code(),
                high_watermark: high.0,
                last_stable_offset: if stale { log_start.0 } else { last_stable.0 },
                log_start_offset: log_start.0,
                aborted_transactions: None,
                records: Some(Records(records)),
                diverging_epoch: part.diverging.unwrap_or_default(),
                current_leader: cx.view.leader_hint(cx.config.node, error, place, &mut response.node_endpoints),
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
        let response = Response::to(&self.caller.header, response);
        let reply = if flush { Reply::Flush(response) } else { Reply::Answer(response) };
        cx.connections.reply(self.caller.conn, self.caller.id, reply, cx.out);
    }
}

/// What a client is told when a segment cannot be read: another replica may have it.
pub(super) fn read_error(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange => ErrorCode::OffsetOutOfRange,
        ReadError::Disk(_) | ReadError::Damaged { .. } => ErrorCode::KafkaStorageError,
    }
}
