//! The in-memory part of a Raft log: all unapplied entries, and as many applied ones as the memory budget allows.
//!
//! A member that needs an entry that has been released is offered the latest checkpoint instead.

use std::cell::Cell;
use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Result, Storage, StorageError};

use crate::id::{Index, Term};
use crate::rng::mix;

/// The in-memory log, which implements the `Storage` trait of raft-rs.
///
/// Invariants:
/// - Entries are contiguous, and start right after `base`.
/// - Terms never decrease.
#[derive(Debug)]
pub(super) struct Window {
    hard: HardState,
    conf: ConfState,
    /// The index and term of the entry just before the first one.
    base: (Index, Term),
    entries: VecDeque<Entry>,
    /// For each entry, the total size of all earlier entries, including released ones.
    starts: VecDeque<u64>,
    /// The same total for the next entry.
    end: u64,
    /// The digest that each entry had when it was appended.
    digests: VecDeque<u64>,
    /// The last entry that [`Self::detach`] has visited.
    detached: Index,
    /// The index, term and configuration of the latest durable checkpoint.
    checkpoint: Option<(Index, Term, ConfState)>,
    /// The member that most recently needed a snapshot.
    snapshot_requester: Cell<u64>,
    /// The ticks until that snapshot request expires.
    request_ticks_left: Cell<u32>,
}

/// The memory overhead of one entry, in addition to its context and data.
const ENTRY_BYTES: u64 = 96;
/// The largest data that [`Window::detach`] copies.
const DETACHED_BYTES_MAX: usize = 4096;
/// How long a snapshot request stays active. This spans several heartbeats.
const SNAPSHOT_REQUEST_TICKS: u32 = 50;

fn bytes_of(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len()) as u64 + ENTRY_BYTES
}

/// A cheap digest of an entry. The first 64 bytes of data suffice, because a batch header includes the payload's
/// checksum.
pub(super) fn entry_digest(context: &[u8], data: &[u8]) -> u64 {
    let head = &data[..data.len().min(64)];
    let sum = crc32c::crc32c_append(crc32c::crc32c(context), head);
    mix((u64::from(sum) << 32) ^ data.len() as u64)
}

impl Window {
    pub(super) fn new(hard: HardState, conf: ConfState, base: (Index, Term), entries: Vec<Entry>) -> Self {
        let mut window = Self {
            hard,
            conf,
            base,
            entries: VecDeque::with_capacity(entries.len()),
            starts: VecDeque::with_capacity(entries.len()),
            end: 0,
            digests: VecDeque::with_capacity(entries.len()),
            detached: Index(0),
            checkpoint: None,
            snapshot_requester: Cell::new(0),
            request_ticks_left: Cell::new(0),
        };
        entries.into_iter().for_each(|entry| window.push(entry));
        window.check();
        window
    }

    fn push(&mut self, entry: Entry) {
        self.starts.push_back(self.end);
        self.digests.push_back(entry_digest(&entry.context, &entry.data));
        self.end += bytes_of(&entry);
        self.entries.push_back(entry);
    }

    pub(super) fn base(&self) -> (Index, Term) {
        self.base
    }

    pub(super) fn last(&self) -> Index {
        Index(self.base.0.0 + self.entries.len() as u64)
    }

    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.0 {
            return Some(self.base.1);
        }
        self.entry(index).map(|entry| Term(entry.term))
    }

    fn position(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.0.0 + 1)?).ok()
    }

    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.position(index)?)
    }

    pub(super) fn entry_mut(&mut self, index: Index) -> Option<&mut Entry> {
        let position = self.position(index)?;
        self.entries.get_mut(position)
    }

    /// Returns the digest that an entry had when it was appended, whatever has happened to its memory since.
    pub(super) fn digest(&self, index: Index) -> Option<u64> {
        self.digests.get(self.position(index)?).copied()
    }

    pub(super) fn entries_after(&self, after: Index) -> impl Iterator<Item = &Entry> {
        let skip = after.0.saturating_sub(self.base.0.0);
        self.entries.iter().skip(usize::try_from(skip).unwrap_or(usize::MAX))
    }

    /// Appends entries, replacing any existing ones from the first new index on.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        self.truncate(Index(first.index));
        entries.iter().for_each(|entry| self.push(entry.clone()));
    }

    /// Removes the entries from `from` on.
    pub(super) fn truncate(&mut self, from: Index) {
        assert!(from > self.base.0 && from <= self.last().next(), "the index must be in or directly after the window");
        let keep = self.position(from).expect("an in-memory offset fits in a usize");
        for entry in self.entries.drain(keep..) {
            self.end -= bytes_of(&entry);
        }
        self.starts.truncate(keep);
        self.digests.truncate(keep);
    }

    /// Replaces entries by others with the same index and term.
    pub(super) fn replace(&mut self, entries: impl Iterator<Item = Entry>) {
        let mut all = std::mem::take(&mut self.entries);
        for entry in entries {
            let position =
                usize::try_from(entry.index - self.base.0.0 - 1).expect("an in-memory offset fits in a usize");
            all[position] = entry;
        }
        self.starts.clear();
        self.digests.clear();
        all.into_iter().for_each(|entry| self.push(entry));
    }

    /// Releases the entries up to and including `to`.
    pub(super) fn release(&mut self, to: Index) {
        self.release_while(to, |_| true);
    }

    /// Copies the small entries up to `to`. Each is a slice of a buffer from the network, and would keep all of that in
    /// memory, for hours if its partition is slow.
    pub(super) fn detach(&mut self, to: Index) {
        let position = |index: Index| index.0.saturating_sub(self.base.0.0).min(self.entries.len() as u64) as usize;
        let range = position(self.detached.min(to))..position(to);
        for entry in self.entries.range_mut(range).filter(|entry| entry.data.len() <= DETACHED_BYTES_MAX) {
            entry.context = Bytes::copy_from_slice(&entry.context);
            entry.data = Bytes::copy_from_slice(&entry.data);
        }
        self.detached = to;
    }

    /// Releases entries, at most up to `to`, until the rest take at most `keep_bytes`.
    pub(super) fn trim(&mut self, to: Index, keep_bytes: u64) {
        self.release_while(to, |window| window.bytes() > keep_bytes);
    }

    fn release_while(&mut self, to: Index, more: impl Fn(&Self) -> bool) {
        while self.base.0 < to && more(self) {
            let Some(entry) = self.entries.pop_front() else { return };
            self.starts.pop_front();
            self.digests.pop_front();
            self.base = (Index(entry.index), Term(entry.term));
        }
    }

    pub(super) fn bytes_after(&self, index: Index) -> u64 {
        let position = usize::try_from(index.0.saturating_sub(self.base.0.0)).unwrap_or(usize::MAX);
        self.starts.get(position).map_or(0, |start| self.end - start)
    }

    /// The size of the entries, as counted against the memory budget.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes_after(self.base.0)
    }

    pub(super) fn set_conf(&mut self, conf: ConfState) {
        self.conf = conf;
    }

    pub(super) fn set_checkpoint(&mut self, index: Index, term: Term, conf: ConfState) {
        self.checkpoint = Some((index, term, conf));
    }

    /// The index of the latest durable checkpoint.
    pub(super) fn checkpoint(&self) -> Option<Index> {
        self.checkpoint.as_ref().map(|checkpoint| checkpoint.0)
    }

    pub(super) fn tick(&mut self) {
        self.request_ticks_left.set(self.request_ticks_left.get().saturating_sub(1));
    }

    /// Whether a member recently needed a snapshot, or has just installed one.
    pub(super) fn snapshot_requested(&self) -> bool {
        self.request_ticks_left.get() > 0
    }

    /// The member with an active snapshot request, if any.
    pub(super) fn snapshot_requester(&self) -> Option<u64> {
        self.snapshot_requested().then(|| self.snapshot_requester.get())
    }

    /// Records that a member needs a snapshot, or has just installed one and needs the entries after it.
    pub(super) fn request_snapshot(&self, by: u64) {
        self.request_ticks_left.set(SNAPSHOT_REQUEST_TICKS);
        self.snapshot_requester.set(by);
    }

    /// Returns the latest checkpoint if it can be offered to `to`: the entries after it must be in memory, and its
    /// configuration must include `to`.
    pub(super) fn offerable(&self, to: u64) -> Option<&(Index, Term, ConfState)> {
        // Without the entries after it, the follower would need another snapshot at once. raft-rs refuses a snapshot
        // whose configuration lacks the receiver.
        self.checkpoint.as_ref().filter(|(index, _, conf)| {
            let mut members = conf.voters.iter().chain(&conf.learners).chain(&conf.voters_outgoing);
            *index >= self.base.0 && index.0 > 0 && members.any(|member| *member == to)
        })
    }

    /// Whether a member needs a snapshot and no checkpoint can be offered to it.
    pub(super) fn lacks_checkpoint(&self) -> bool {
        self.snapshot_requested() && self.offerable(self.snapshot_requester.get()).is_none()
    }

    /// Discards all entries, and restarts the log after an installed snapshot.
    pub(super) fn restore(&mut self, index: Index, term: Term, conf: ConfState) {
        self.entries.clear();
        self.starts.clear();
        self.digests.clear();
        self.base = (index, term);
        self.checkpoint = Some((index, term, conf.clone()));
        self.conf = conf;
    }

    pub(super) fn check(&self) {
        let mut previous = self.base;
        for entry in &self.entries {
            assert_eq!(entry.index, previous.0.0 + 1, "entries must be contiguous");
            assert!(entry.term >= previous.1.0, "terms must not decrease");
            previous = (Index(entry.index), Term(entry.term));
        }
        assert_eq!(self.starts.len(), self.entries.len(), "every entry must have a start");
        assert_eq!(self.bytes(), self.entries.iter().map(bytes_of).sum::<u64>(), "the byte count is out of date");
    }
}

impl Storage for Window {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), self.conf.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        // This error makes raft-rs send a snapshot instead of the released entries.
        if low <= self.base.0.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        let limit = max_size.into().unwrap_or(u64::MAX);
        let skip = usize::try_from(low - self.base.0.0 - 1).expect("an in-memory offset fits in a usize");
        let count = usize::try_from(high.saturating_sub(low)).expect("an in-memory count fits in a usize");
        let mut size = 0u64;
        let wanted = self.entries.iter().skip(skip).take(count);
        let fitting = wanted.clone().take_while(|entry| {
            size += (entry.data.len() + entry.context.len() + 16) as u64;
            size <= limit
        });
        // An entry that exceeds the limit by itself is still returned, or the log could never advance past it.
        Ok(wanted.take(fitting.count().max(1)).cloned().collect())
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index < self.base.0.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        self.term_at(Index(index)).map(|term| term.0).ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.base.0.0 + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.last().0)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> Result<Snapshot> {
        self.request_snapshot(to);
        let Some((index, term, conf)) = self.offerable(to).filter(|checkpoint| checkpoint.0.0 >= request_index) else {
            // raft-rs tries again later after this error, and panics on any other.
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        };
        Ok(snapshot(*index, *term, conf.clone()))
    }
}

/// Builds a raft-rs snapshot that has only metadata. The data is transferred separately, as files.
pub(super) fn snapshot(index: Index, term: Term, conf: ConfState) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = index.0;
    metadata.term = term.0;
    metadata.set_conf_state(conf);
    snapshot
}

impl Window {
    /// Checks the snapshot request state, and returns the ticks until the request expires.
    pub(super) fn check_snapshot_request(&self) -> u32 {
        let ticks = self.request_ticks_left.get();
        assert!(ticks <= SNAPSHOT_REQUEST_TICKS, "a snapshot request outlasts its limit");
        assert_eq!(
            self.snapshot_requester().map(|by| by > 0),
            (ticks > 0).then_some(true),
            "an active snapshot request must name a member"
        );
        ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detached_entries_do_not_keep_their_buffer() {
        let buffer = Bytes::from(vec![7; 65_536]);
        let context = buffer.slice(..10);
        let data = buffer.slice(10..110);
        let entry = move |index| Entry { index, context: context.clone(), data: data.clone(), ..Entry::default() };
        let entries = (1..=3).map(entry).collect();
        let mut window = Window::new(HardState::default(), ConfState::default(), (Index(0), Term(0)), entries);
        window.detach(Index(2));
        assert!(!buffer.is_unique(), "the last entry is not applied");
        window.release(Index(1));
        window.detach(Index(3));
        assert!(buffer.is_unique());
        assert_eq!(window.entry(Index(3)).map(|entry| &entry.data[..]), Some(&[7; 100][..]));
    }
}
