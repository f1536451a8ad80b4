//! Snapshot offers and installation. A snapshot is the set of files of a checkpoint, which the owner transfers.
//!
//! An installed snapshot is never behind the replica's commit index. The replica is frozen from the moment the
//! snapshot's checkpoint record is appended until [`RaftGroup::install`].

use raft::SnapshotStatus;
use raft::eraftpb::{Message, MessageType};

use super::RaftGroup;
use crate::id::{Index, NodeId, ReplicaId, Term};
use crate::journal::{self, Journal};
use crate::mutants::Mutant;
use crate::raft::adapter::{Offered, Refused};
use crate::raft::conf::Conf;
use crate::raft::types::{Admission, Output};
use crate::raft::window;

impl RaftGroup {
    /// Handles a snapshot offer from the leader on broker `node`, and returns whether to fetch the snapshot.
    ///
    /// # Errors
    /// Fails if the sender or the addressee is invalid, or if the offer contradicts this replica's state.
    pub fn offered(
        &mut self,
        node: NodeId,
        from: ReplicaId,
        to: ReplicaId,
        offer: &Offered,
    ) -> Result<Admission, Refused> {
        self.validate_sender(node, self.setup.group, from, to)?;
        self.learn_address(node, from);
        if self.stopped {
            return Ok(Admission::Late);
        }
        // The offer must not reach raft-rs, because `install` relies on an unchanged term and commit index.
        if self.frozen {
            return Ok(Admission::Held);
        }
        // The sender is deposed, so its snapshot would be fetched but never be installable.
        if offer.term < self.term() {
            return Ok(Admission::Late);
        }
        // Committed entries are identical on all replicas. raft-rs would accept a snapshot that contradicts them.
        let known = (offer.index == self.commit()).then(|| self.raw.store().term_at(offer.index)).flatten();
        let contradicts = known.is_some_and(|known| known != offer.index_term);
        // A term has only one leader. raft-rs refuses a configuration without this replica, but only after the
        // checkpoint record has discarded the log.
        if (self.is_elected() && offer.term == self.term()) || !offer.conf.contains(to) || contradicts {
            return Err(Refused::Malformed);
        }
        if self.needs(offer.index, offer.index_term) || self.setup.mutants.planted(Mutant::SnapshotRegress) {
            return Ok(Admission::Wanted);
        }
        // No transfer is needed. Pass the snapshot to raft-rs, so that it responds to the leader.
        self.step_snapshot(from, offer.term, offer.index, offer.index_term, &offer.conf);
        Ok(Admission::Held)
    }

    /// Returns whether a snapshot at `index` and `term` is needed: that entry is neither committed here nor in the log.
    pub fn needs(&self, index: Index, term: Term) -> bool {
        index > self.commit() && self.raw.store().term_at(index) != Some(term)
    }

    /// Returns false if the in-memory log has a different term at `index`.
    pub fn agrees(&self, index: Index, term: Term) -> bool {
        self.raw.store().term_at(index).is_none_or(|here| here == term)
    }

    /// Returns whether a snapshot at `index` and `term`, offered by the leader of `leader_term`, can be installed now.
    pub fn installable(&self, leader_term: Term, index: Index, term: Term) -> bool {
        let regress = self.setup.mutants.planted(Mutant::SnapshotRegress);
        // Process a pending `Ready` first. It may contain the entries that the snapshot covers, and it could not be
        // persisted once the replica is frozen.
        let settled = !self.raw.has_ready();
        // The record discards the log before raft-rs sees the snapshot, so raft-rs must be sure to accept it. It
        // ignores an earlier term, and a later one would have to be durable first.
        let follows = !self.leading() && leader_term == self.term();
        // Appends may have passed the snapshot during the download, and installing it would discard acknowledged
        // entries.
        !self.frozen && !self.stopped && settled && follows && (self.needs(index, term) || regress)
    }

    /// Freezes the replica until [`RaftGroup::install`]. Call this when appending the snapshot's checkpoint record.
    pub fn freeze(&mut self) {
        assert!(!self.frozen && !self.leading(), "only a follower may install a snapshot, and only one at a time");
        self.frozen = true;
    }

    /// Restarts the log after the snapshot, and unfreezes the replica. The snapshot's checkpoint record must be
    /// durable, and the state machine must have been restored from it.
    pub fn install(&mut self, from: ReplicaId, offer: &Offered, journal: &mut Journal, output: &mut Output) {
        assert!(self.frozen && self.writes.is_empty(), "install requires a frozen replica without pending writes");
        self.frozen = false;
        test_assert!(
            self.checks,
            offer.term == self.term(),
            "a frozen replica ignores messages, so its term is that of the offer"
        );
        test_assert!(
            self.checks,
            offer.index > self.commit(),
            "a snapshot discards the log, so it covers all committed entries"
        );
        self.step_snapshot(from, offer.term, offer.index, offer.index_term, &offer.conf);
        let mut ready = self.raw.ready();
        let number = ready.number();
        let restored = ready.snapshot().get_metadata().index == offer.index.0;
        if restored {
            self.raw.mut_store().restore(offer.index, offer.index_term, offer.conf.to_raft());
        } else {
            assert!(
                self.setup.mutants.planted(Mutant::SnapshotRegress),
                "raft-rs did not restore an installable snapshot"
            );
        }
        if let Some(hard) = ready.hs() {
            // Term and vote cannot have changed while frozen, so a lazy write of the commit index is enough.
            let (term, vote, commit) = (Term(hard.term), ReplicaId(hard.vote), Index(hard.commit));
            journal.hard_state(self.setup.group, journal::HardState { term, vote, commit }, true);
        }
        test_assert!(
            self.checks,
            ready.entries().is_empty() && ready.committed_entries().is_empty(),
            "a replica is frozen only after its last entries were stored and delivered"
        );
        let messages = ready.take_persisted_messages();
        self.raw.advance_append_async(ready);
        self.raw.on_persist_ready(number);
        if restored {
            self.raw.advance_apply_to(offer.index.0);
        }
        self.set_timeout();
        self.conf = offer.conf.clone();
        self.conf_index = offer.index;
        self.confirmed_at = Index(0);
        self.addresses.extend(offer.conf.nodes.iter().map(|(node, replica)| (*replica, *node)));
        self.applied = offer.index;
        self.persisted = offer.index;
        self.send_messages(messages, output);
    }

    fn step_snapshot(&mut self, from: ReplicaId, leader_term: Term, index: Index, term: Term, conf: &Conf) {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgSnapshot);
        message.from = from.0;
        message.to = self.setup.replica.0;
        message.term = leader_term.0;
        message.set_snapshot(window::snapshot(index, term, conf.to_raft()));
        let _ = self.raw.step(message);
        self.set_timeout();
    }

    /// Reports whether the snapshot transfer to `to` succeeded.
    pub fn report_snapshot(&mut self, to: ReplicaId, installed: bool) {
        let status = if installed { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(to.0, status);
        if installed && self.conf.contains(to) {
            self.raw.store().request_snapshot(to.0);
        }
        self.set_timeout();
    }

    /// Registers a durable checkpoint, which can then be offered as a snapshot.
    pub fn checkpointed(&mut self, index: Index, term: Term, conf: &Conf) {
        test_assert!(self.checks, index <= self.commit(), "followers install a checkpoint as committed");
        test_assert!(
            self.checks,
            self.agrees(index, term),
            "followers match their logs against the term of a checkpoint"
        );
        test_assert!(
            self.checks,
            self.raw.store().checkpoint() <= Some(index),
            "the journal has dropped the entries of the previous checkpoint"
        );
        self.raw.mut_store().set_checkpoint(index, term, conf.to_raft());
    }

    /// Returns whether this leader has a follower that recently needed a snapshot or has just installed one.
    pub fn is_sending_snapshot(&self) -> bool {
        self.leading() && self.raw.store().snapshot_requested()
    }

    /// Returns whether a follower needs a snapshot and this leader has no suitable checkpoint. The owner should take
    /// one.
    pub fn lacks_checkpoint(&self) -> bool {
        self.leading() && self.raw.store().lacks_checkpoint()
    }

    /// On a leader, returns the responsive members that need a snapshot and cannot use the latest checkpoint.
    pub(crate) fn members_without_checkpoint(&self) -> Vec<(NodeId, ReplicaId)> {
        let store = self.raw.store();
        let waits = |(_, member): &(NodeId, ReplicaId)| {
            let progress = self.raw.raft.prs().get(member.0);
            let is_behind = progress.is_some_and(|it| it.recent_active && it.next_idx <= store.base().0.0);
            self.leading() && is_behind && store.offerable(member.0).is_none()
        };
        self.conf.nodes.iter().copied().filter(waits).collect()
    }
}
