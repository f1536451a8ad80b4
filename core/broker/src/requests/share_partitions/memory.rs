//! The part of the memory budget for fetches that share groups use.

use std::collections::{BTreeMap, VecDeque};

use crate::id::ConnId;
use crate::limits::FETCH_SHARE;

/// A connection with this many unsent large responses gets no more records, because its client is not reading.
const UNFLUSHED_MAX: usize = 4;

/// Counts records from when they are read until the host has sent their response.
#[derive(Debug, Default)]
pub(in crate::requests) struct Memory {
    /// The size of the buffers, the acquired records of pending requests, and the unsent responses.
    pub(in crate::requests) bytes: u64,
    /// The bytes of the same budget that Fetch requests use.
    pub(in crate::requests) used_by_others: u64,
    /// The sizes of the responses that the host has yet to send.
    unflushed: BTreeMap<ConnId, VecDeque<u64>>,
}

impl Memory {
    /// Returns the bytes that one read or acquisition may use now, in a budget of `capacity` bytes.
    pub(super) fn budget(&self, capacity: u64) -> u64 {
        capacity.saturating_sub(self.bytes + self.used_by_others) / FETCH_SHARE
    }

    pub(super) fn hold_until_flushed(&mut self, conn: ConnId, bytes: u64) {
        self.bytes += bytes;
        self.unflushed.entry(conn).or_default().push_back(bytes);
    }

    pub(super) fn is_backlogged(&self, conn: ConnId) -> bool {
        self.unflushed.get(&conn).is_some_and(|sizes| sizes.len() >= UNFLUSHED_MAX)
    }

    /// Frees the connection's oldest unsent response.
    pub(in crate::requests) fn flushed(&mut self, conn: ConnId) {
        let Some(sizes) = self.unflushed.get_mut(&conn) else { return };
        self.bytes -= sizes.pop_front().unwrap_or(0);
        if sizes.is_empty() {
            self.unflushed.remove(&conn);
        }
    }

    pub(super) fn closed(&mut self, conn: ConnId) {
        self.bytes -= self.unflushed.remove(&conn).into_iter().flatten().sum::<u64>();
    }

    /// Returns the size of each unsent response, with its connection.
    pub(super) fn unflushed(&self) -> impl Iterator<Item = (ConnId, u64)> {
        self.unflushed.iter().flat_map(|(conn, sizes)| sizes.iter().map(|bytes| (*conn, *bytes)))
    }
}
