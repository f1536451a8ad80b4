//! Invariants that hold at the end of a step: the replica agrees with raft-rs and the journal, and has no runnable work
//! left. The functions at the end check single decisions.

use raft::StateRole;
use raft::eraftpb::Entry;

use super::RaftGroup;
use crate::id::{Index, ReplicaId, Term};
use crate::journal::{HardState, Journal, Ticket};
use crate::peer_protocol::{MessageKind, RaftMessage};
use crate::raft::Change;
use crate::raft::types::Role;

impl RaftGroup {
    /// Asserts the end-of-step invariants against the owner's view: its checkpoint index, the last index delivered to
    /// it, whether its state machine has lost its state, and whether it is installing a snapshot.
    pub(crate) fn check_settled(
        &self,
        journal: &Journal,
        checkpointed: Index,
        delivered: Index,
        state_lost: bool,
        installing: bool,
    ) {
        let (raft, store) = (&self.raw.raft, self.raw.store());
        assert_eq!(self.frozen, installing, "a replica must be frozen exactly while it installs a snapshot");
        assert_eq!(self.campaign_disabled, state_lost, "campaigning must be disabled exactly while the state is lost");
        assert_eq!(
            raft.randomized_election_timeout(),
            self.timeout(),
            "the election timeout drawn by raft-rs was not overridden"
        );
        assert!(
            !state_lost || self.timeout() + 1 == self.setup.election_ticks_max as usize,
            "a replica without state must use the longest election timeout"
        );
        assert_eq!(
            store.checkpoint().unwrap_or_default(),
            checkpointed,
            "the log window must have the latest checkpoint"
        );
        assert_eq!(raft.raft_log.applied, self.applied.0, "raft-rs has a different applied index");
        self.check_writes(journal.durable());
        if self.frozen {
            return;
        }
        assert!(!self.raw.has_ready(), "raft-rs has an unprocessed Ready");
        assert_eq!(
            delivered.0,
            raft.raft_log.committed.min(raft.raft_log.persisted),
            "all committed and persisted entries must be delivered"
        );
        let hard = HardState { term: Term(raft.term), vote: ReplicaId(raft.vote), commit: self.commit() };
        journal.check_group(self.setup.group, hard, self.last());
        self.check_role();
        self.check_members();
        self.check_catch_up();
    }

    fn check_writes(&self, durable: Ticket) {
        assert!(self.writes.iter().all(|write| write.ticket > durable), "a durable write is still pending");
        let votes = self.writes.iter().any(|write| write.hard.is_some());
        assert_eq!(self.hard_ticket > Some(durable), votes, "hard_ticket disagrees with the pending writes");
        assert!(votes || self.held.is_empty(), "messages may be held only for a pending hard state");
        assert_eq!(self.waits_for_disk(), !self.writes.is_empty(), "waits_for_disk disagrees with the pending writes");
        let appends = self.writes.iter().any(|write| write.last.is_some());
        assert!(self.persisted <= self.last(), "the persisted index exceeds the last index");
        assert!(appends || self.persisted == self.last(), "without pending appends, the whole log must be persisted");
    }

    fn check_role(&self) {
        let raft = &self.raw.raft;
        assert_eq!(
            (self.leading(), self.role_term.0),
            (raft.state == StateRole::Leader, raft.term),
            "role or term differs from raft-rs"
        );
        assert_eq!(
            self.campaigning(),
            !self.leading() && raft.state != StateRole::Follower,
            "candidate state differs from raft-rs"
        );
        assert!(!self.campaigning() || self.campaigns > 0, "a campaign was not counted");
        let first = self.setup.members.first().is_some_and(|first| first.1 == self.setup.replica);
        let new = raft.term == 0 && self.last() == Index(0) && self.campaigns == 0;
        assert!(
            !(first && new) || self.campaign_disabled || raft.election_elapsed <= 1,
            "the first replica of a new group must campaign on its second tick"
        );
        assert_eq!(
            self.is_transferring_leadership(),
            raft.lead_transferee.is_some(),
            "leadership transfer state differs from raft-rs"
        );
        let is_held = self.holds_proposals && !self.proposals.is_empty();
        assert!(
            (self.proposals.is_empty() || is_held) && self.reads.is_empty(),
            "proposals and reads must be flushed to raft-rs"
        );
        assert_eq!(
            self.awaits_proposals(),
            !self.pending.is_empty() || is_held,
            "awaits_proposals disagrees with the pending proposals"
        );
        assert!(
            self.confirmed.iter().all(|(at, _)| *at > self.applied),
            "a confirmed read is still waiting for an applied index"
        );
        assert!(
            self.rounds.iter().all(|(round, tokens)| *round < self.next_round && !tokens.is_empty()),
            "a read round is empty or has an unassigned number"
        );
        let open = |(index, term, _): &(Index, Term, _)| *index > self.applied && term.0 == raft.term;
        assert!(self.pending.iter().all(open), "pending proposals must be unapplied and from the current term");
        assert!(
            self.serving() || self.open_tokens().next().is_none(),
            "only a serving leader may have pending proposals or reads"
        );
        if let Role::Leading { first, serving } = self.role {
            assert_eq!(serving, first <= self.applied, "a leader must serve exactly when its first entry is applied");
            assert!(
                !serving || self.conf.nodes.len() > 1 || self.base().0 == self.applied,
                "a sole member must release applied entries"
            );
        }
    }

    fn check_members(&self) {
        let state = self.raw.raft.prs().conf().to_conf_state();
        let same = |ours: &[ReplicaId], theirs: &[u64]| {
            ours.len() == theirs.len() && ours.iter().all(|id| theirs.contains(&id.0))
        };
        assert!(same(&self.conf.voters, &state.voters), "voters differ from raft-rs");
        assert!(same(&self.conf.outgoing, &state.voters_outgoing), "outgoing voters differ from raft-rs");
        assert!(
            self.conf.nodes.iter().all(|(_, member)| self.addresses.contains_key(member)),
            "every member must have an address"
        );
        assert!(self.conf_index <= self.commit(), "the active configuration must be committed");
        let own = self.setup.replica.0;
        assert_eq!(
            self.votes(),
            state.voters.contains(&own) && state.voters_outgoing.is_empty(),
            "voter status differs from raft-rs"
        );
    }

    /// Whether the whole log is durable and applied, and no read or snapshot is pending.
    pub(crate) fn check_is_idle(&self) -> bool {
        let has_pending = !self.rounds.is_empty() || (self.leading() && self.raw.store().lacks_checkpoint());
        self.applied == self.last() && self.writes.is_empty() && !self.frozen && !has_pending
    }

    /// For a stable, serving leader whose members are all fully caught up, returns whether all of them are recently
    /// active and in sync. Otherwise returns `None`.
    pub(crate) fn check_is_followed(&self) -> Option<bool> {
        let raft = &self.raw.raft;
        let mut others = raft.prs().iter().filter(|(id, _)| **id != raft.id).map(|(_, member)| member);
        let stable = self.serving() && raft.lead_transferee.is_none() && self.conf.outgoing.is_empty();
        let last = self.last().0;
        let active = others.try_fold(true, |active, it| {
            ((it.matched, it.committed_index) == (last, last)).then_some(active && it.recent_active)
        });
        active.filter(|_| stable).map(|active| active && self.all_followers_in_sync())
    }

    /// Returns [`RaftGroup::could_lead`] for `member`, after checking that result against the member's progress.
    pub(crate) fn check_transferee(&self, member: ReplicaId) -> bool {
        let votes = self.serving() && self.conf.outgoing.is_empty() && self.conf.voters.contains(&member);
        let active = self.raw.raft.prs().get(member.0).filter(|it| votes && it.recent_active && it.matched > 0);
        let could = self.could_lead(member);
        assert!(!could || active.is_some(), "only a recently active voter may be a transferee");
        assert!(
            could || active.is_none_or(|it| it.matched < self.commit().0),
            "an active voter with all committed entries must be eligible as a transferee"
        );
        could
    }

    /// Returns the ticks elapsed on the election timer, and the ticks until the last snapshot request expires.
    pub(crate) fn check_timers(&self) -> (usize, u32) {
        (self.raw.raft.election_elapsed, self.raw.store().check_snapshot_request())
    }
}

/// Asserts that the `reads` which arrived before round number `round` was assigned wait for that round.
pub(super) fn check_round(group: &RaftGroup, round: u64, reads: usize) {
    if reads == 0 || !group.serving() {
        return;
    }
    assert!(
        group.rounds.get(&round).is_some_and(|tokens| tokens.len() == reads),
        "a round proves leadership only for the reads that arrived before it began"
    );
    assert!(group.raw.raft.commit_to_current_term(), "raft-rs drops a read before the first commit of a term");
}

/// Asserts that `entries` may replace the log from their first index on.
pub(super) fn check_append(group: &RaftGroup, entries: &[Entry]) {
    let (first, store) = (Index(entries[0].index), group.raw.store());
    assert!(first > group.applied, "applied entries are committed, so no leader replaces them");
    assert!(
        store.term_at(first) != Some(Term(entries[0].term)),
        "only a conflict truncates the log, because a repeated append may be shorter (Raft section 5.3)"
    );
    let mut term = store.term_at(Index(first.0 - 1)).expect("appended entries leave no gap").0;
    for entry in entries {
        assert!(entry.term >= term, "elections compare logs by their last term, so terms never fall");
        term = entry.term;
    }
}

/// Asserts what a new leader relies on.
pub(super) fn check_elected(group: &RaftGroup) {
    let (log, term) = (&group.raw.raft.raft_log, group.term());
    assert!(log.last_term() == term.0, "a leader serves once its last entry is applied, so that has its term");
    assert!(log.term(log.last_index() - 1) != Ok(term.0), "a term has one leader, whose first entry begins it");
    assert!(
        group.pending.is_empty() && group.rounds.is_empty() && group.confirmed.is_empty(),
        "the proposals and reads of an earlier term have failed with it"
    );
}

/// Asserts that a restart could not take back what a message promises.
pub(super) fn check_message(group: &RaftGroup, message: &RaftMessage) {
    // A pre-vote names a term that has not begun.
    let is_binding = !matches!(message.kind, MessageKind::PreVote | MessageKind::PreVoteResponse);
    assert!(!is_binding || message.term <= group.durable_term, "a replica speaks only in a term that is durable");
}

/// Asserts that a leader may propose a configuration change.
pub(super) fn check_change(group: &RaftGroup, change: &Change) {
    let (conf, own) = (&group.conf, group.setup.replica);
    assert!(!group.raw.raft.has_pending_conf(), "majorities overlap only if one change is in flight at a time");
    assert!(group.serving(), "a leader knows the configuration only once it has applied an entry of its term");
    let leaves_joint = *change == Change::default();
    assert!(leaves_joint != conf.outgoing.is_empty(), "a joint configuration ends before the next change begins");
    assert!(leaves_joint || change.asked >= conf.asked, "older metadata does not undo a change");
    assert!(
        !change.removed.contains(&own) && !change.learning.contains(&own),
        "a leader transfers its leadership before it loses its vote"
    );
    for replica in &change.promoted {
        assert!(*replica == own || conf.learners.contains(replica), "a replica catches up before it votes");
    }
    assert!(Change::decode(change.encode()).as_ref() == Ok(change), "followers reject a change that they cannot read");
}
