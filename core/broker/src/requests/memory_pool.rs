//! The memory that answers to Fetch take, over all connections, from when their records are read until they have been sent.
//!
//! A connection has one share at a time: its other fetches wait behind the one that has it, since their answers could not leave before
//! that one's. Does not know what a fetch is.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::id::ConnId;
use crate::limits::{FETCH_SHARE, FETCH_SMALL};

/// The share of a connection.
#[derive(Debug)]
struct Share<T> {
    bytes: u64,
    /// What waits until the answer has been sent.
    behind: VecDeque<T>,
}

/// The shares of all connections.
///
/// - `bytes` is their sum
#[derive(Debug)]
pub(super) struct MemoryPool<T> {
    shares: BTreeMap<ConnId, Share<T>>,
    bytes: u64,
}

impl<T> Default for MemoryPool<T> {
    fn default() -> Self {
        Self { shares: BTreeMap::new(), bytes: 0 }
    }
}

impl<T> MemoryPool<T> {
    /// Gives the connection a share, of nothing yet, and the fetch back: it may begin. If there is a share already, the fetch waits until
    /// [`MemoryPool::next`] gives it.
    pub(super) fn enter(&mut self, conn: ConnId, fetch: T) -> Option<T> {
        match self.shares.entry(conn) {
            Entry::Vacant(vacant) => {
                vacant.insert(Share { bytes: 0, behind: VecDeque::new() });
                Some(fetch)
            }
            Entry::Occupied(mut share) => {
                share.get_mut().behind.push_back(fetch);
                None
            }
        }
    }

    /// How many bytes one fetch may take now, if all may take `most`. Never all that is left: clients that are slow to take their answers
    /// leave something for others.
    pub(super) fn room(&self, most: u64) -> u64 {
        most.saturating_sub(self.bytes) / FETCH_SHARE
    }

    /// The fetch of the connection takes so many bytes now.
    pub(super) fn set(&mut self, conn: ConnId, bytes: u64) {
        if let Some(share) = self.shares.get_mut(&conn) {
            self.bytes = self.bytes - share.bytes + bytes;
            share.bytes = bytes;
        }
    }

    /// Whether the share lasts until the answer has been sent: it is no small one, or another fetch waits for that.
    pub(super) fn lasts(&self, conn: ConnId, most: u64) -> bool {
        self.shares.get(&conn).is_some_and(|share| share.bytes > most / FETCH_SMALL || !share.behind.is_empty())
    }

    /// The answer has been sent: gives the fetch behind it, which may begin, with a share of nothing yet.
    pub(super) fn next(&mut self, conn: ConnId) -> Option<T> {
        self.set(conn, 0);
        let next = self.shares.get_mut(&conn)?.behind.pop_front();
        if next.is_none() {
            self.shares.remove(&conn);
        }
        next
    }

    /// Ends the share of a connection, and whatever waits behind it.
    pub(super) fn release(&mut self, conn: ConnId) {
        self.set(conn, 0);
        self.shares.remove(&conn);
    }

    /// Panics if the sum is wrong. Gives the connections that have a share.
    pub(super) fn check(&self) -> BTreeSet<ConnId> {
        let bytes: u64 = self.shares.values().map(|share| share.bytes).sum();
        assert_eq!(self.bytes, bytes, "what fetches take adds up");
        self.shares.keys().copied().collect()
    }
}
