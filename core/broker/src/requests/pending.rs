//! Requests of one kind that are under way, their deadlines, and the connections that some of them end with.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use super::Waiter;
use crate::id::{ConnId, NodeId, Offset, RaftGroupId};
use crate::log::ReadId;
use crate::time::Instant;

/// Names a request under way; ascending over all kinds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Key(pub(crate) u64);

/// What a part of a request waits for; held against what would end the wait by `Broker::check`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wait {
    /// A read of a segment.
    Disk(Waiter, RaftGroupId, ReadId),
    /// A round of the group, or an entry proposed to it.
    Group(Waiter, RaftGroupId),
    /// More replicas of an entry.
    Replicas,
    /// A computation.
    Job(Waiter),
    /// A command of the controller.
    Command(Waiter),
    /// Records at this offset.
    Records(RaftGroupId, Offset),
    /// That what was answered on the connection has been sent: its memory counts until then.
    Flush(ConnId),
    /// The registration of a broker that was admitted.
    Registration(NodeId),
    /// A change of the metadata image or of a leader: looked at again with every tick.
    Image,
}

#[derive(Debug)]
struct Pending<T> {
    request: T,
    deadline: Option<Instant>,
    /// Ends with this connection.
    reads_for: Option<ConnId>,
}

/// The requests of one kind that are under way.
///
/// - a deadline belongs to a request
/// - a request that only reads ends with its connection
#[derive(Debug)]
pub(crate) struct Table<T> {
    open: BTreeMap<Key, Pending<T>>,
    deadlines: BTreeSet<(Instant, Key)>,
    readers: BTreeMap<ConnId, BTreeSet<Key>>,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { open: BTreeMap::new(), deadlines: BTreeSet::new(), readers: BTreeMap::new() }
    }
}

impl<T: Debug> Table<T> {
    /// Adds a request that is answered whatever becomes of its connection.
    pub(super) fn insert(&mut self, key: Key, request: T, deadline: Instant) {
        self.open.insert(key, Pending { request, deadline: None, reads_for: None });
        self.set_deadline(key, deadline);
    }

    /// Adds a request that ends with its connection.
    pub(super) fn insert_reader(&mut self, key: Key, request: T, deadline: Instant, conn: ConnId) {
        self.open.insert(key, Pending { request, deadline: None, reads_for: Some(conn) });
        self.readers.entry(conn).or_default().insert(key);
        self.set_deadline(key, deadline);
    }

    pub(super) fn get(&self, key: Key) -> Option<&T> {
        self.open.get(&key).map(|pending| &pending.request)
    }

    pub(super) fn get_mut(&mut self, key: Key) -> Option<&mut T> {
        self.open.get_mut(&key).map(|pending| &mut pending.request)
    }

    /// All of them, in the order they came.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Key, &T)> {
        self.open.iter().map(|(key, pending)| (*key, &pending.request))
    }

    /// Gives a request another deadline.
    pub(super) fn set_deadline(&mut self, key: Key, deadline: Instant) {
        let Some(pending) = self.open.get_mut(&key) else { return };
        if let Some(before) = pending.deadline.replace(deadline) {
            self.deadlines.remove(&(before, key));
        }
        self.deadlines.insert((deadline, key));
    }

    /// Ends a request.
    pub(super) fn remove(&mut self, key: Key) -> Option<T> {
        let Pending { request, deadline, reads_for } = self.open.remove(&key)?;
        if let Some(deadline) = deadline {
            self.deadlines.remove(&(deadline, key));
        }
        if let Some(conn) = reads_for
            && let Some(reads) = self.readers.get_mut(&conn)
        {
            reads.remove(&key);
            if reads.is_empty() {
                self.readers.remove(&conn);
            }
        }
        Some(request)
    }

    pub(super) fn first_deadline(&self) -> Option<(Instant, Key)> {
        // Asked twice in each step, and mostly of none: the length is at hand, the tree is not.
        if self.deadlines.is_empty() { None } else { self.deadlines.first().copied() }
    }

    /// Its deadline has come: it gets no second one unless its handler sets it.
    pub(super) fn expired(&mut self, key: Key) {
        if let Some(deadline) = self.open.get(&key).and_then(|pending| pending.deadline) {
            self.deadlines.remove(&(deadline, key));
        }
    }

    /// A connection is gone: gives what ended with it.
    pub(super) fn closed(&mut self, conn: ConnId) -> Vec<(Key, T)> {
        let keys = self.readers.get(&conn).cloned().unwrap_or_default();
        keys.into_iter().filter_map(|key| Some((key, self.remove(key)?))).collect()
    }

    /// For checks: the deadline of a request, if it has not passed.
    pub(super) fn deadline_of(&self, key: Key) -> Option<Instant> {
        let deadline = self.open.get(&key)?.deadline?;
        self.deadlines.contains(&(deadline, key)).then_some(deadline)
    }

    /// Panics if a request waits for nothing, or has no deadline; adds what they wait for.
    pub(super) fn check(&self, now: Instant, waits_of: impl Fn(&T, Key) -> Vec<Wait>, all: &mut Vec<Wait>) {
        for (deadline, key) in &self.deadlines {
            let own = self.open.get(key).and_then(|pending| pending.deadline);
            assert_eq!(own, Some(*deadline), "a deadline belongs to a request");
        }
        for (conn, keys) in &self.readers {
            let reads = |key| self.open.get(key).is_some_and(|pending| pending.reads_for == Some(*conn));
            assert!(!keys.is_empty() && keys.iter().all(reads), "what ends with {conn:?} is under way");
        }
        for (key, pending) in &self.open {
            let waits = waits_of(&pending.request, *key);
            assert!(!waits.is_empty(), "{key:?} waits for something: {pending:?}");
            // Once the deadline has passed, only what the disk has already is waited for.
            let at_disk = waits.iter().all(|wait| matches!(wait, Wait::Disk(..)));
            let over = at_disk && pending.deadline.is_some_and(|deadline| deadline <= now);
            assert!(self.deadline_of(*key).is_some() || over, "the time of {key:?} ends: {pending:?}");
            if let Some(conn) = pending.reads_for {
                assert!(self.readers.get(&conn).is_some_and(|reads| reads.contains(key)), "{key:?} ends with {conn:?}");
            }
            all.extend(waits);
        }
    }
}
