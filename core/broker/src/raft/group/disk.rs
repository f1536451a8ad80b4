//! Persistence of the log and hard state, and release of entries from memory.
//!
//! raft-rs is notified that a write is durable before the messages that depend on that write are sent.

use raft::eraftpb::{Entry, Message, MessageType};

use super::{RaftGroup, memory};
use crate::batch_entry::{has_header, is_batch};
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, ReplicaId, Term};
use crate::journal::{self, Ticket};
use crate::mutants::Mutant;
use crate::raft::adapter;
use crate::raft::types::Output;

/// How long a follower responds to heartbeats while none of its writes completes, in maximum election timeouts.
const STALLED_WRITE_ELECTIONS: u32 = 3;

/// The context that stands for a hole in raft-rs. It is no valid header, so a state machine would refuse to apply it.
const HOLE_CONTEXT: &[u8] = &[u8::MAX];

/// A pending journal write, and the messages to send once it is durable.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) ticket: Ticket,
    pub(super) ready: u64,
    pub(super) hard: Option<(Term, ReplicaId)>,
    pub(super) last: Option<(Index, Term)>,
    pub(super) messages: Vec<Message>,
}

impl RaftGroup {
    /// The index of the last durable entry.
    pub fn persisted(&self) -> Index {
        self.persisted
    }

    /// The index and term of the entry just before the first one in memory.
    pub fn base(&self) -> (Index, Term) {
        self.raw.store().base()
    }

    /// Returns the in-memory entries after index `after`, in the journal's representation.
    pub fn entries_after(&self, after: Index) -> Vec<journal::Entry> {
        self.raw.store().entries_after(after).map(entry_to_journal).collect()
    }

    /// Returns an entry, if it is in memory.
    pub(crate) fn entry(&self, index: Index) -> Option<journal::Entry> {
        self.raw.store().entry(index).map(entry_to_journal)
    }

    /// Replaces holes by their entries.
    pub(crate) fn fill(&mut self, entries: &[journal::Entry]) {
        self.raw.mut_store().replace(entries.iter().cloned().map(entry_from_journal));
    }

    /// The size of the in-memory entries, as counted against the memory budget.
    pub fn window_bytes(&self) -> u64 {
        self.raw.store().bytes()
    }

    /// The part of [`Self::window_bytes`] that is not applied yet.
    pub(crate) fn unapplied_bytes(&self) -> u64 {
        self.raw.store().bytes_after(self.applied)
    }

    /// Returns whether a journal write of this replica is pending.
    pub fn waits_for_disk(&self) -> bool {
        !self.writes.is_empty() || !self.held.is_empty()
    }

    /// Completes the writes with tickets up to `durable`, and sends the messages that waited for them.
    pub fn durable(&mut self, durable: Ticket, events: &mut Effects, output: &mut Output) {
        let mut done = Vec::new();
        while self.writes.front().is_some_and(|write| write.ticket <= durable) {
            done.extend(self.writes.pop_front());
        }
        if self.setup.mutants.planted(Mutant::PersistedIgnoresTerm) {
            let written = done.iter().filter_map(|write| write.last).map(|(index, _)| index).max();
            while self.writes.front().is_some_and(|write| write.last.is_some_and(|(last, _)| Some(last) <= written)) {
                done.extend(self.writes.pop_front());
            }
        }
        self.persisted_by(done, events, output);
        if !self.held.is_empty() && self.hard_ticket.is_none_or(|ticket| ticket <= durable) {
            let held = std::mem::take(&mut self.held);
            self.send_messages(held, output);
        }
    }

    /// Sends the heartbeat responses among `messages` ahead of the pending writes. They confirm only the term, and a
    /// leader that lacks them for an election timeout steps down, which does not help with busy disks.
    ///
    /// A follower whose disk has stalled becomes silent, because each response lets the leader send more entries.
    pub(super) fn send_heartbeat_responses(&mut self, messages: &mut Vec<Message>, output: &mut Output) {
        let stalled = self.write_ticks >= self.setup.election_ticks_max.saturating_mul(STALLED_WRITE_ELECTIONS);
        // A response promises to reject earlier leaders, which a restart would forget unless the term is durable.
        if self.waits_for_disk() && !stalled && self.durable_term == self.term() {
            let responses = messages.extract_if(.., |it| it.get_msg_type() == MessageType::MsgHeartbeatResponse);
            self.send_messages(responses.collect(), output);
        }
    }

    /// Notifies raft-rs of the completed writes, and only then sends their messages.
    pub(super) fn persisted_by(&mut self, done: Vec<Write>, events: &mut Effects, output: &mut Output) {
        let Some(newest) = done.last() else { return };
        memory::verify_before_commit(self);
        self.raw.on_persist_ready(newest.ready);
        self.set_timeout();
        self.write_ticks = 0;
        for write in done {
            if let Some((term, vote)) = write.hard {
                test_assert!(
                    self.checks,
                    term >= self.durable_term,
                    "hard states become durable in order, and terms only rise"
                );
                self.durable_term = term;
                events.event(Event::HardStatePersisted { group: self.setup.group, term, vote });
            }
            // A new leader may have replaced the entry during the write, and the replacement is not durable yet.
            if let Some((index, term)) = write.last
                && self.raw.store().term_at(index) == Some(term)
            {
                self.persisted = self.persisted.max(index);
                events.event(Event::Persisted { group: self.setup.group, index, term });
            }
            self.send_messages(write.messages, output);
        }
    }

    /// On a leader, releases from memory the applied entries that every member has stored.
    pub fn release(&mut self) {
        if self.leading() {
            let min_matched = self.raw.raft.prs().iter().map(|(_, progress)| progress.matched).min().unwrap_or(0);
            let to = self.applied.min(Index(min_matched));
            self.raw.mut_store().release(to);
        }
        let applied = self.applied;
        self.raw.mut_store().detach(applied);
    }

    /// Releases the applied entries up to `last`, so that a member that lacks them needs a snapshot.
    pub(crate) fn release_up_to(&mut self, last: Index) {
        let to = self.applied.min(last);
        self.raw.mut_store().release(to);
    }

    /// Releases applied entries until the in-memory log takes at most `keep_bytes`.
    ///
    /// A leader that is sending snapshots keeps the entries after its latest checkpoint, without which the followers
    /// could never catch up. It also keeps the entries after the older checkpoints still in transfer (`pinned`), if
    /// they take at most `pinned_bytes`, which saves those followers a second transfer.
    ///
    /// Returns false if a new checkpoint is needed to release more.
    pub fn trim(&mut self, keep_bytes: u64, pinned: &[Index], pinned_bytes: u64) -> bool {
        let store = self.raw.store();
        let pinning = self.leading() && (!pinned.is_empty() || store.snapshot_requested());
        let to = match pinning {
            true => self.applied.min(store.checkpoint().unwrap_or_default()),
            false => self.applied,
        };
        // A member that has just installed a snapshot needs the entries that follow it.
        let requester_matched = store
            .snapshot_requester()
            .and_then(|id| self.raw.raft.prs().get(id))
            .map(|progress| Index(progress.matched));
        let affordable = |index: &Index| *index >= store.base().0 && store.bytes_after(*index) <= pinned_bytes;
        let needed = pinned
            .iter()
            .copied()
            .chain(requester_matched)
            .filter(|index| pinning && *index < to && affordable(index))
            .min();
        self.raw.mut_store().trim(needed.unwrap_or(to), keep_bytes);
        test_assert!(
            self.checks,
            self.base().0 <= self.applied,
            "raft-rs delivers entries from memory, so unapplied ones stay there"
        );
        self.window_bytes() <= keep_bytes || to == self.applied || needed.is_some()
    }
}

pub(super) fn is_hole(entry: &Entry) -> bool {
    entry.data.is_empty() && entry.context == HOLE_CONTEXT
}

pub(super) fn entry_to_journal(entry: &Entry) -> journal::Entry {
    if is_hole(entry) {
        return journal::Entry::hole(Index(entry.index), Term(entry.term));
    }
    journal::Entry {
        index: Index(entry.index),
        term: Term(entry.term),
        kind: adapter::entry_kind(entry.get_entry_type()),
        context: entry.context.clone(),
        data: entry.data.clone(),
    }
}

pub(super) fn entry_from_journal(entry: journal::Entry) -> Entry {
    let mut raft = Entry::default();
    raft.index = entry.index.0;
    raft.term = entry.term.0;
    raft.context = if entry.is_hole() { HOLE_CONTEXT.into() } else { entry.context };
    raft.data = entry.data;
    raft.set_entry_type(adapter::entry_type(entry.kind));
    raft
}

/// Returns the unapplied batch with this possibly damaged `header`, and the term of its entry.
pub(crate) fn unapplied_batch<'a>(group: &'a RaftGroup, header: &[u8]) -> Option<(&'a [u8], Term)> {
    let mut entries = group.raw.store().entries_after(group.applied);
    let entry = entries.find(|entry| is_batch(&entry.context) && has_header(&entry.data, header))?;
    Some((&entry.data[..], Term(entry.term)))
}
