//! A model of one replica, reconstructed from its events: its log, and the part of it that would survive a power loss.
//!
//! - The log consists of the durable entries, overlaid by later appends. Appends are written in order, so a crash
//!   leaves the durable log and some prefix of the pending appends.
//! - If several prefixes are consistent with a recovery, the slots in which they differ are unknown until a later event
//!   determines them.
//! - Recovered state counts as durable only once the broker has started. Until then, a second crash may lose it.
//!
//! Each event takes constant time, amortised over the entries that it affects. A recovery is linear in the number of
//! appends that were pending at the crash.

use std::collections::{BTreeMap, VecDeque};

use tidelog_protocol::id::{Index, NodeId, ReplicaId, Term};

/// The term of an entry, or `None` while it is ambiguous after a crash.
pub(super) type Slot = Option<Term>;

/// See the [module documentation](self).
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) node: NodeId,
    /// The entries on disk, starting at index 1.
    durable: Vec<Slot>,
    /// The length of the prefix of `durable` that the in-memory log shares. `tail` follows it.
    fork: usize,
    tail: Vec<Slot>,
    /// Appends not yet known to be durable.
    pending: VecDeque<(Index, Term)>,
    /// The durable term and vote.
    pub(super) hard: (Term, ReplicaId),
    /// The hard state as recovered, until the broker has started.
    recovered: Option<(Term, ReplicaId)>,
    /// Durable votes, by term.
    pub(super) votes: BTreeMap<Term, ReplicaId>,
    /// True from recovery until the next crash.
    pub(super) alive: bool,
    pub(super) started: bool,
    pub(super) applied: Index,
    pub(super) applied_ever: Index,
    pub(super) checkpointed: Index,
    pub(super) config: Option<Index>,
    pub(super) leads: Option<Term>,
    /// The index and term of a snapshot whose checkpoint record is being written.
    pub(super) installing: Option<(Index, Term)>,
    /// The index covered by replacements for damaged files, while their checkpoint record is being written.
    pub(super) repairing: Option<Index>,
}

impl Replica {
    /// Creates an empty replica that has not recovered yet.
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            durable: Vec::new(),
            fork: 0,
            tail: Vec::new(),
            pending: VecDeque::new(),
            hard: (Term(0), ReplicaId(0)),
            recovered: None,
            votes: BTreeMap::new(),
            alive: false,
            started: false,
            applied: Index(0),
            applied_ever: Index(0),
            checkpointed: Index(0),
            config: None,
            leads: None,
            installing: None,
            repairing: None,
        }
    }

    /// Returns the last index of the in-memory log.
    pub(super) fn last(&self) -> Index {
        Index((self.fork + self.tail.len()) as u64)
    }

    /// Returns the last index of the durable log.
    pub(super) fn durable_last(&self) -> Index {
        Index(self.durable.len() as u64)
    }

    /// Returns the slot at `index` in the in-memory log. Index 0 has term 0.
    pub(super) fn slot(&self, index: Index) -> Option<Slot> {
        let Some(at) = position(index) else {
            return Some(Some(Term(0)));
        };
        if at < self.fork { self.durable.get(at).copied() } else { self.tail.get(at - self.fork).copied() }
    }

    /// Whether the entry is durable. An ambiguous slot is assumed to match.
    pub(super) fn holds(&self, index: Index, term: Term) -> bool {
        let slot = position(index).and_then(|at| self.durable.get(at));
        slot.is_some_and(|slot| slot.is_none_or(|there| there == term))
    }

    /// Sets the term of an ambiguous slot.
    pub(super) fn settle_slot(&mut self, index: Index, term: Term) {
        let Some(at) = position(index) else { return };
        let log = if at < self.fork { self.durable.get_mut(at) } else { self.tail.get_mut(at - self.fork) };
        if let Some(slot @ None) = log {
            *slot = Some(term);
        }
    }

    /// Appends an entry, truncating any entries at or after `index`. `index` must be at most one past the end.
    pub(super) fn append(&mut self, index: Index, term: Term) {
        self.overlay(index, Some(term));
        self.pending.push_back((index, term));
    }

    fn overlay(&mut self, index: Index, slot: Slot) {
        let at = position(index).expect("log indexes start at 1");
        if at < self.fork {
            self.fork = at;
            self.tail.clear();
        }
        self.tail.truncate(at - self.fork);
        assert!(self.fork + self.tail.len() == at, "an append leaves no gap");
        self.tail.push(slot);
    }

    /// Marks all entries up to this one as durable. Returns false if the entry is neither durable nor pending. Adds the
    /// cost to `work`.
    pub(super) fn persist(&mut self, index: Index, term: Term, work: &mut u64) -> bool {
        let Some(at) = position(index) else { return term == Term(0) };
        if at < self.fork {
            self.settle_slot(index, term);
            return self.durable.get(at) == Some(&Some(term));
        }
        let Some(found) = self.pending.iter().position(|&entry| entry == (index, term)) else {
            *work += self.pending.len() as u64;
            return false;
        };
        for (index, term) in self.pending.drain(..=found) {
            *work += 1;
            let at = position(index).expect("log indexes start at 1");
            self.durable.truncate(at);
            assert!(self.durable.len() == at, "pending appends are contiguous");
            self.durable.push(Some(term));
        }
        if self.pending.is_empty() {
            self.tail.clear();
            self.fork = self.durable.len();
        }
        true
    }

    /// Replaces the log with these entries, all durable, applied and checkpointed.
    pub(super) fn install(&mut self, terms: &[Term]) {
        self.durable = terms.iter().copied().map(Some).collect();
        self.fork = self.durable.len();
        self.tail.clear();
        self.pending.clear();
        self.applied = self.durable_last();
        self.applied_ever = self.applied_ever.max(self.applied);
        self.checkpointed = self.applied;
        self.config = None;
    }

    /// Discards all volatile state.
    pub(super) fn crash(&mut self) {
        self.tail.clear();
        self.fork = self.durable.len();
        (self.alive, self.started, self.leads, self.config) = (false, false, None, None);
        self.recovered = None;
    }

    /// Recovers a log that ends at `last`. Returns false if no crash could have left such a log. The model then adopts
    /// the reported length, so that one loss is reported only once.
    pub(super) fn recover(&mut self, last: Index, work: &mut u64) -> bool {
        *work += self.pending.len() as u64 + 1;
        self.alive = true;
        let ends = std::iter::once(self.durable_last()).chain(self.pending.iter().map(|&(index, _)| index));
        let mut fits = ends.enumerate().filter(|&(_, end)| end == last).map(|(count, _)| count);
        let Some(fewest) = fits.next() else {
            let len = usize::try_from(last.0)
                .unwrap_or(usize::MAX)
                .min(self.durable.len().saturating_add(self.pending.len()));
            self.durable.resize(len, None);
            self.fork = len;
            self.pending.clear();
            return false;
        };
        let most = fits.last().unwrap_or(fewest);
        self.pending.truncate(most);
        let written = std::mem::take(&mut self.pending);
        let open_from = written.range(fewest..).map(|&(index, _)| index).min();
        for &(index, term) in &written {
            self.overlay(index, Some(term));
        }
        self.pending = written;
        if let Some(at) = open_from.and_then(position) {
            for slot in &mut self.tail[at - self.fork..] {
                *slot = None;
            }
        }
        true
    }

    /// Records the hard state that recovery read from disk.
    pub(super) fn recover_hard(&mut self, term: Term, vote: ReplicaId) {
        self.recovered = Some((term, vote));
    }

    /// Returns the hard state that binds the replica: the later of the durable and the recovered one.
    pub(super) fn hard_now(&self) -> (Term, ReplicaId) {
        self.recovered.map_or(self.hard, |recovered| recovered.max(self.hard))
    }

    /// Marks the broker as started. From now on the recovered state counts as durable.
    pub(super) fn start(&mut self, work: &mut u64) {
        self.started = true;
        *work += self.pending.len() as u64 + self.tail.len() as u64;
        self.durable.truncate(self.fork);
        self.durable.append(&mut self.tail);
        self.fork = self.durable.len();
        self.pending.clear();
        if let Some((term, vote)) = self.recovered.take() {
            self.persist_hard(term, vote);
        }
    }

    /// Records that a hard state became durable.
    pub(super) fn persist_hard(&mut self, term: Term, vote: ReplicaId) {
        self.hard = (term, vote);
        self.recovered = None;
        if vote != ReplicaId(0) {
            self.votes.insert(term, vote);
        }
    }
}

fn position(index: Index) -> Option<usize> {
    usize::try_from(index.0.checked_sub(1)?).ok()
}
