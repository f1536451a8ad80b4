//! Fetch sessions (KIP-227): the partitions that each connection reads, and which of them need attention.
//!
//! Every fetch reads through a [`Session`]. If the client wants none, or the cache is full, the session has no id and
//! ends with the response. A partition of a session is *due* or *idle*. An idle partition has nothing to return, and
//! costs nothing until its replica changes or a request names it.
//!
//! A session belongs to its connection, unlike Kafka's. So no other principal can use it, no id outlives a restart, one
//! request at a time works on it, and a client that opens a session with every request holds only one slot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::part::{Part, Topic};
use crate::collections::SharedSort;
use crate::controller::BROKER_NAME_BYTES_MAX;
use crate::id::{ConnId, Index, RaftGroupId, TopicId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::{FetchRequest, FetchTopic};
use crate::requests::pending::Key;
use crate::requests::session_epochs::{INITIAL_EPOCH, is_full, may_be_cached};
use crate::requests::{Caller, Cx, authorize};
use crate::time::{Duration, Instant};

/// The first Fetch version that identifies topics by id (KIP-516).
const BY_ID_FROM: i16 = 13;
/// The session id of a fetch without a session.
const NO_ID: i32 = 0;
/// A fetch with up to this many partitions can always wait for records. Each takes about 400 bytes.
const SMALL_FETCH_PARTITIONS: usize = 100;
/// A longer name belongs to no topic, and is not cached.
const NAME_BYTES_MAX: usize = 249;
/// How long a session must be unused before a new one may evict it, as in Kafka.
const EVICTABLE_AFTER: Duration = Duration::from_secs(120);
/// The interval at which idle partitions become due anyway. Nothing wakes a partition when a follower falls behind or
/// catches up, or when a leader learns that its data directory is outdated.
const REVIEW_EVERY: Duration = Duration::from_secs(1);
/// A change of the metadata makes all partitions of a session due, unless it has more than this many. The partitions
/// of a deleted topic are woken anyway, so a larger session waits for its next review, unless the ACLs have changed.
const EAGER_PARTITIONS_MAX: usize = 1_000;

/// The fetch sessions of one broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FetchSessionMetrics {
    /// The number of cached sessions.
    pub sessions: u64,
    /// The number of partitions in those sessions.
    pub partitions: u64,
    /// The number of sessions that were dropped to keep the cache within its limits.
    pub evictions: u64,
}

/// The partitions to make due when a replica changes, by their connection and slot. Each entry fires once.
type Watchers = BTreeSet<(RaftGroupId, ConnId, usize)>;

/// A partition as requests name it. Either the topic id or the name is unset.
type PartitionKey = (TopicId, i32, Arc<str>);

/// The partitions that one connection reads.
///
/// Invariant: each partition is either in `due` once, or idle and watched.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) id: i32,
    /// The epoch that the next request must have.
    epoch: i32,
    pub(super) by_id: bool,
    /// 1 for `read_committed`, 0 for `read_uncommitted`.
    pub(super) isolation_level: i8,
    /// The consumer's rack, or an empty string.
    pub(super) rack: String,
    /// The partitions by slot. After a full fetch they are in request order.
    pub(super) parts: Vec<Part>,
    /// The slots of the partitions that the next round visits.
    pub(super) due: Vec<usize>,
    /// The slot of each partition. Only a session with an id uses it.
    slots: BTreeMap<PartitionKey, usize>,
    /// The slots of forgotten partitions.
    free: Vec<usize>,
    /// The latest [`Part::turn`].
    pub(super) last_turn: usize,
    /// The fetch in progress.
    fetch: Option<Key>,
    last_used: Instant,
    next_review: Instant,
    /// The index of the metadata with which the partitions were resolved and authorized.
    image: Index,
    /// The checksum of the ACLs at the last review.
    acls: u64,
}

impl Session {
    /// Creates the session of a full fetch. The first partition to read rotates with `count`, so that none starves.
    fn new(topics: Vec<FetchTopic>, by_id: bool, count: usize) -> Self {
        let mut parts = Vec::with_capacity(topics.iter().map(|topic| topic.partitions.len()).sum());
        for FetchTopic { topic, topic_id, partitions } in topics {
            let topic = Topic { name: topic.into(), id: topic_id };
            parts.extend(partitions.into_iter().map(|request| Part::new(topic.clone(), request)));
        }
        let first = count.checked_rem(parts.len()).unwrap_or(0);
        let due: Vec<usize> = (first..parts.len()).chain(0..first).collect();
        for (turn, slot) in due.iter().enumerate() {
            parts[*slot].turn = turn;
        }
        Self { by_id, last_turn: parts.len(), parts, due, epoch: 1, ..Self::default() }
    }

    pub(super) fn is_cached(&self) -> bool {
        self.id != NO_ID
    }

    /// Whether any partition exists and may be read. The others are always due.
    pub(super) fn has_known_partition(&self) -> bool {
        self.due_parts().filter(|part| part.group.is_none()).count() < self.parts.len() - self.free.len()
    }

    /// Whether the metadata is still that with which the partitions were authorized.
    pub(super) fn is_current(&self, cx: &Cx<'_>) -> bool {
        self.image == image_index(cx)
    }

    /// The partitions that are not forgotten, with their slots.
    pub(super) fn live_parts(&self) -> impl Iterator<Item = (usize, &Part)> {
        self.parts.iter().enumerate().filter(|(_, part)| !part.is_forgotten)
    }

    pub(super) fn due_parts(&self) -> impl Iterator<Item = &Part> {
        self.due.iter().map(|slot| &self.parts[*slot])
    }

    /// Puts the partitions that have waited longest for records first.
    pub(super) fn sort_due(&mut self) {
        self.due.shared_sort_by_key(|slot| self.parts[*slot].turn);
    }

    fn key(&self, topic: &Topic, partition: i32) -> PartitionKey {
        if self.by_id { (topic.id, partition, Arc::default()) } else { (TopicId::ZERO, partition, topic.name.clone()) }
    }

    /// Fills `slots`. Returns false if the request named a partition twice, which a session cannot represent.
    fn index(&mut self) -> bool {
        for (slot, part) in self.parts.iter().enumerate() {
            self.slots.insert(self.key(&part.topic, part.request.partition), slot);
        }
        self.slots.len() == self.parts.len()
    }

    fn make_due(&mut self, slot: usize) {
        let part = &mut self.parts[slot];
        part.is_caught_up = false;
        if !std::mem::replace(&mut part.is_due, true) {
            self.due.push(slot);
        }
    }

    /// Adds, changes and forgets the partitions that an incremental fetch names.
    fn update(&mut self, request: &mut FetchRequest, conn: ConnId, watchers: &mut Watchers) {
        for FetchTopic { topic, topic_id, partitions } in request.topics.drain(..) {
            let topic = Topic { name: topic.into(), id: topic_id };
            for request in partitions {
                let key = self.key(&topic, request.partition);
                if let Some(&slot) = self.slots.get(&key) {
                    self.parts[slot].request = request;
                    self.make_due(slot);
                    continue;
                }
                self.last_turn += 1;
                let mut part = Part::new(topic.clone(), request);
                part.turn = self.last_turn;
                let slot = self.free.pop().unwrap_or(self.parts.len());
                match self.parts.get_mut(slot) {
                    Some(forgotten) => *forgotten = part,
                    None => self.parts.push(part),
                }
                self.slots.insert(key, slot);
                self.due.push(slot);
            }
        }
        for forgotten in request.forgotten_topics_data.drain(..) {
            let topic = Topic { name: forgotten.topic.into(), id: forgotten.topic_id };
            for partition in forgotten.partitions {
                let Some(slot) = self.slots.remove(&self.key(&topic, partition)) else { continue };
                unwatch(watchers, conn, slot, &mut self.parts[slot]);
                self.parts[slot].is_forgotten = true;
                self.free.push(slot);
            }
        }
        self.due.retain(|slot| !self.parts[*slot].is_forgotten);
    }

    /// Makes all partitions due if something may have changed them without a wake-up.
    fn review(&mut self, cx: &Cx<'_>, request: &mut FetchRequest) {
        let is_same_reader = self.isolation_level == request.isolation_level && self.rack == request.rack_id;
        if self.parts.len() > EAGER_PARTITIONS_MAX && self.acls == acl_checksum(cx) {
            self.image = image_index(cx);
        }
        if is_same_reader && self.is_current(cx) && cx.now.mono < self.next_review {
            return;
        }
        self.isolation_level = request.isolation_level;
        self.rack = std::mem::take(&mut request.rack_id);
        self.image = image_index(cx);
        self.acls = acl_checksum(cx);
        self.next_review = cx.now.mono + REVIEW_EVERY;
        for slot in 0..self.parts.len() {
            if !self.parts[slot].is_forgotten {
                self.make_due(slot);
            }
        }
    }

    /// Looks up the due partitions in the metadata. Neighbours of one topic share the lookup and the authorization.
    fn resolve(&mut self, cx: &mut Cx<'_>, caller: &Caller, is_authorized: bool, watchers: &mut Watchers) {
        let image = cx.view.image();
        let mut check_read = authorize::topic_reads(cx, caller);
        let mut previous = None;
        for &slot in &self.due {
            let part = &mut self.parts[slot];
            previous.take_if(|(topic, _): &mut (Topic, _)| !topic.is_same(&part.topic, self.by_id));
            let (topic, found) = previous.get_or_insert_with(|| {
                let (topic, found) = part.topic.resolve(image, self.by_id);
                // An unknown id has no name to check. A denied name does not reveal whether its topic exists.
                let needs_check = !is_authorized && (found.is_ok() || !self.by_id);
                let access = if needs_check { check_read(&topic.name) } else { Ok(()) };
                (topic, access.and(found))
            });
            let group = found.and_then(|info| {
                let partition = usize::try_from(part.request.partition).ok().and_then(|at| info.partitions.get(at));
                partition.map(|partition| partition.group).ok_or(ErrorCode::UnknownTopicOrPartition)
            });
            if group.ok() != part.group {
                unwatch(watchers, caller.conn, slot, part);
            }
            part.begin(topic, group);
        }
    }
}

fn image_index(cx: &Cx<'_>) -> Index {
    cx.view.image().map_or(Index(0), |image| image.applied())
}

fn acl_checksum(cx: &Cx<'_>) -> u64 {
    cx.view.image().map_or(0, |image| image.security().acls.checksum())
}

fn unwatch(watchers: &mut Watchers, conn: ConnId, slot: usize, part: &mut Part) {
    if let (true, Some(group)) = (std::mem::take(&mut part.is_watched), part.group) {
        watchers.remove(&(group, conn, slot));
    }
}

/// The sessions of all connections.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    open: BTreeMap<ConnId, Session>,
    watchers: Watchers,
    /// The number of sessions with an id.
    cached: usize,
    /// The number of slots in those sessions.
    cached_slots: usize,
    /// The number of slots in the other sessions.
    uncached_slots: usize,
    evictions: u64,
    /// No session can be evicted before this time.
    next_eviction: Instant,
    /// The number of full fetches so far.
    count: usize,
}

impl Sessions {
    /// Returns the session of a fetch in progress.
    pub(super) fn of(&self, conn: ConnId) -> &Session {
        self.open.get(&conn).expect("a fetch in progress has a session")
    }

    pub(super) fn of_mut(&mut self, conn: ConnId) -> &mut Session {
        self.open.get_mut(&conn).expect("a fetch in progress has a session")
    }

    /// Takes the partitions of a request into its connection's session, which a full fetch replaces. The caller must
    /// call [`Self::end_fetch`] or [`Self::close`] later.
    ///
    /// # Errors
    ///
    /// Returns the top-level error of an incremental fetch that does not continue the connection's session.
    pub(super) fn begin_fetch(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: &Caller,
        mut request: FetchRequest,
    ) -> Result<(), ErrorCode> {
        let conn = caller.conn;
        let by_id = caller.header.api_version >= BY_ID_FROM;
        let has_valid_names = request.rack_id.len() <= BROKER_NAME_BYTES_MAX
            && request.topics.iter().all(|topic| topic.topic.len() <= NAME_BYTES_MAX);
        if is_full(&request) {
            self.close(conn);
            self.count = self.count.wrapping_add(1);
            let mut session = Session::new(std::mem::take(&mut request.topics), by_id, self.count);
            let is_wanted = request.session_epoch == INITIAL_EPOCH && has_valid_names && !session.parts.is_empty();
            if is_wanted && self.make_room(cx, session.parts.len()) && session.index() {
                // The id only has to differ from those of the connection's earlier sessions.
                session.id = (key.0 % i32::MAX as u64) as i32 + 1;
                self.cached += 1;
                self.cached_slots += session.parts.len();
            } else {
                self.uncached_slots += session.parts.len();
            }
            self.open.insert(conn, session);
        } else {
            self.advance(conn, by_id, &mut request)?;
            if self.cached_slots > cx.config.settings.fetch_partitions_max || !has_valid_names {
                self.evict(conn);
                return Err(ErrorCode::FetchSessionIdNotFound);
            }
        }
        let session = self.open.get_mut(&conn).expect("the session was just opened or advanced");
        session.fetch = Some(key);
        session.review(cx, &mut request);
        session.resolve(cx, caller, !may_be_cached(&request), &mut self.watchers);
        Ok(())
    }

    fn advance(&mut self, conn: ConnId, by_id: bool, request: &mut FetchRequest) -> Result<(), ErrorCode> {
        let session = self.open.get_mut(&conn).filter(|session| session.id == request.session_id);
        let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.epoch = next_epoch(session.epoch);
        self.cached_slots -= session.parts.len();
        session.update(request, conn, &mut self.watchers);
        self.cached_slots += session.parts.len();
        Ok(())
    }

    /// Returns whether the cache has room for a new session. Evicts the unused sessions if it has none.
    fn make_room(&mut self, cx: &Cx<'_>, partitions: usize) -> bool {
        let slots = cx.config.settings.fetch_session_slots as usize;
        let partitions_max = cx.config.settings.fetch_partitions_max;
        let has_room = |it: &Self| it.cached < slots && it.cached_slots + partitions <= partitions_max;
        let now = cx.now.mono;
        if !has_room(self) && now >= self.next_eviction {
            self.next_eviction = now + EVICTABLE_AFTER;
            let unused = self.open.iter().filter(|(_, session)| session.fetch.is_none());
            let unused: Vec<_> = unused.map(|(conn, session)| (*conn, session.last_used + EVICTABLE_AFTER)).collect();
            for (conn, evictable_at) in unused {
                if evictable_at <= now {
                    self.evict(conn);
                } else {
                    self.next_eviction = self.next_eviction.min(evictable_at);
                }
            }
        }
        has_room(self)
    }

    fn evict(&mut self, conn: ConnId) {
        self.evictions += 1;
        self.close(conn);
    }

    /// Returns whether there is memory for a fetch to keep its partitions while it waits.
    pub(super) fn has_room_to_wait(&self, conn: ConnId, partitions_max: usize) -> bool {
        let session = self.of(conn);
        let partitions = session.parts.len();
        session.is_cached()
            || partitions <= SMALL_FETCH_PARTITIONS
            || self.uncached_slots <= partitions_max.max(partitions)
    }

    /// Drops the partitions of a fetch that has no cached session. Its response then lists none.
    pub(super) fn drop_partitions(&mut self, conn: ConnId) {
        let fetch = self.of(conn).fetch;
        self.close(conn);
        self.open.insert(conn, Session { fetch, ..Session::default() });
    }

    /// Watches the due partitions of a session, and lets those that have nothing to return become idle. Returns
    /// their number.
    pub(super) fn watch(&mut self, conn: ConnId) -> usize {
        let Some(Session { parts, due, .. }) = self.open.get_mut(&conn) else { return 0 };
        let before = due.len();
        due.retain(|slot| {
            let part = &mut parts[*slot];
            if let (false, Some(group)) = (part.is_watched, part.group) {
                part.is_watched = self.watchers.insert((group, conn, *slot));
            }
            part.is_due = !part.is_caught_up;
            part.is_due
        });
        before - due.len()
    }

    /// Makes a changed partition due in the sessions that watch it. Returns their fetches in progress, oldest first.
    pub(super) fn wake(&mut self, group: RaftGroupId) -> Vec<Key> {
        let mut fetches = Vec::new();
        while let Some(&(_, conn, slot)) =
            self.watchers.range((group, ConnId(0), 0)..).next().filter(|it| it.0 == group)
        {
            self.watchers.remove(&(group, conn, slot));
            let session = self.of_mut(conn);
            session.parts[slot].is_watched = false;
            session.make_due(slot);
            fetches.extend(session.fetch);
        }
        fetches.shared_sort();
        fetches.dedup();
        fetches
    }

    /// Keeps the session for the next request, if it has an id.
    pub(super) fn end_fetch(&mut self, conn: ConnId, now: Instant) {
        let session = self.of_mut(conn);
        session.fetch = None;
        session.last_used = now;
        if session.is_cached() {
            self.watch(conn);
        } else {
            self.close(conn);
        }
    }

    /// Drops the connection's session, if it has one.
    pub(super) fn close(&mut self, conn: ConnId) {
        let Some(mut session) = self.open.remove(&conn) else { return };
        if session.is_cached() {
            self.cached -= 1;
            self.cached_slots -= session.parts.len();
        } else {
            self.uncached_slots -= session.parts.len();
        }
        for (slot, part) in session.parts.iter_mut().enumerate() {
            unwatch(&mut self.watchers, conn, slot, part);
        }
    }

    pub(super) fn metrics(&self) -> FetchSessionMetrics {
        let cached = self.open.values().filter(|session| session.is_cached());
        let partitions = cached.map(|session| session.slots.len() as u64).sum();
        FetchSessionMetrics { sessions: self.cached as u64, partitions, evictions: self.evictions }
    }

    /// Panics if an invariant is violated. `fetches` are those in progress.
    pub(super) fn check(&self, fetches: &BTreeMap<ConnId, Key>) {
        let mut watched = 0;
        for (conn, session) in &self.open {
            assert_eq!(session.fetch.as_ref(), fetches.get(conn), "a session must know its fetch");
            assert!(session.is_cached() || session.fetch.is_some(), "a session without an id must end with its fetch");
            let due = session.live_parts().filter(|(_, part)| part.is_due).count();
            let is_listed_once = session.due.len() == due && session.due_parts().all(|part| part.is_due);
            assert!(is_listed_once, "each due partition must be listed once: {session:?}");
            for (slot, part) in session.live_parts() {
                let is_watched = part.group.is_some_and(|group| self.watchers.contains(&(group, *conn, slot)));
                assert_eq!(part.is_watched, is_watched, "a partition must know whether it is watched: {part:?}");
                assert!(part.is_due || is_watched, "an idle partition must be watched: {part:?}");
                watched += usize::from(is_watched);
            }
        }
        assert_eq!(self.watchers.len(), watched, "only the partitions of sessions may be watched");
        let cached = || self.open.values().filter(|session| session.is_cached()).map(|session| session.parts.len());
        assert_eq!(
            (self.cached, self.cached_slots),
            (cached().count(), cached().sum()),
            "the cache must know its size"
        );
        let slots: usize = self.open.values().map(|session| session.parts.len()).sum();
        assert_eq!(self.cached_slots + self.uncached_slots, slots, "all partitions must be counted");
    }
}

/// Epochs wrap around to 1, because 0 and -1 mark full fetches.
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    #[test]
    fn epoch_wraps_around_to_one() {
        assert_eq!([1, i32::MAX].map(super::next_epoch), [2, 1]);
    }
}
