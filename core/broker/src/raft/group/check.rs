//! What holds of a replica once it is settled: it agrees with raft-rs and with the journal, and nothing waits that could go on.

use raft::StateRole;

use super::RaftGroup;
use crate::id::{Index, ReplicaId, Term};
use crate::journal::{HardState, Journal, Ticket};
use crate::raft::terms::Role;

impl RaftGroup {
    /// Panics with what does not hold. Its owner has `marked` a checkpoint, was `given` entries up to there, and may have `lost` its state
    /// or be one that `installs` another log.
    pub(crate) fn check_settled(&self, journal: &Journal, marked: Index, given: Index, lost: bool, installs: bool) {
        let (raft, store) = (&self.raw.raft, self.raw.store());
        assert_eq!(self.frozen, installs, "a group is frozen while its log is replaced");
        assert_eq!(self.campaign_disabled, lost, "who has a state campaigns");
        assert_eq!(raft.randomized_election_timeout(), self.timeout(), "what raft-rs drew does not count");
        assert!(
            !lost || self.timeout() + 1 == self.setup.election_ticks_max as usize,
            "who has no state waits longest"
        );
        assert_eq!(store.checkpoint().unwrap_or_default(), marked, "the last checkpoint can be offered");
        assert_eq!(raft.raft_log.applied, self.applied.0, "raft-rs knows what is applied");
        self.check_writes(journal.durable());
        if self.frozen {
            return;
        }
        assert!(!self.raw.has_ready(), "raft-rs has nothing left to say");
        assert_eq!(given.0, raft.raft_log.committed.min(raft.raft_log.persisted), "what is committed is handed out");
        let hard = HardState { term: Term(raft.term), vote: ReplicaId(raft.vote), commit: self.commit() };
        journal.check_group(self.setup.group, hard, self.last());
        self.check_role();
        self.check_members();
        self.check_level();
    }

    fn check_writes(&self, durable: Ticket) {
        assert!(self.writes.iter().all(|write| write.ticket > durable), "what is durable is not waited for");
        let votes = self.writes.iter().any(|write| write.hard.is_some());
        assert_eq!(self.hard_ticket > Some(durable), votes, "it is known whether a hard state is on its way");
        assert!(votes || self.held.is_empty(), "messages are held only for a hard state");
        assert_eq!(self.waits_for_disk(), !self.writes.is_empty(), "it waits for what it wrote");
        let appends = self.writes.iter().any(|write| write.last.is_some());
        assert!(self.persisted <= self.last(), "what is durable is in the log");
        assert!(appends || self.persisted == self.last(), "what is not on its way is durable");
    }

    fn check_role(&self) {
        let raft = &self.raw.raft;
        assert_eq!(
            (self.leading(), self.role_term.0),
            (raft.state == StateRole::Leader, raft.term),
            "its role is known"
        );
        assert_eq!(self.campaigning(), !self.leading() && raft.state != StateRole::Follower, "a campaign is known");
        assert!(!self.campaigning() || self.campaigns > 0, "campaigns are counted");
        let first = self.setup.members.first().is_some_and(|first| first.1 == self.setup.replica);
        let new = raft.term == 0 && self.last() == Index(0) && self.campaigns == 0;
        assert!(
            !(first && new) || self.campaign_disabled || raft.election_elapsed <= 1,
            "the first replica begins a group"
        );
        assert_eq!(self.hands_over(), raft.lead_transferee.is_some(), "a hand-over is known");
        assert!(self.proposals.is_empty() && self.reads.is_empty(), "what was asked is passed on");
        assert_eq!(self.awaits_proposals(), !self.pending.is_empty(), "proposals are awaited until they are applied");
        assert!(self.confirmed.iter().all(|(at, _)| *at > self.applied), "reads wait only for entries");
        assert!(
            self.rounds.iter().all(|(round, asked)| *round < self.next_round && !asked.is_empty()),
            "rounds are for reads"
        );
        let open = |(index, (term, _)): (&Index, &(Term, _))| *index > self.applied && term.0 == raft.term;
        assert!(self.pending.iter().all(open), "proposals are of this term, and not applied");
        assert!(self.serving() || self.open_tokens().next().is_none(), "only who serves owes answers");
        if let Role::Leading { first, serving } = self.role {
            assert_eq!(serving, first <= self.applied, "a leader serves from its first entry on");
            assert!(
                !serving || self.conf.nodes.len() > 1 || self.base().0 == self.applied,
                "nothing is kept for nobody"
            );
        }
    }

    fn check_members(&self) {
        let state = self.raw.raft.prs().conf().to_conf_state();
        let same =
            |ours: &[ReplicaId], its: &[u64]| ours.len() == its.len() && ours.iter().all(|id| its.contains(&id.0));
        assert!(same(&self.conf.voters, &state.voters), "raft-rs has the same voters");
        assert!(same(&self.conf.outgoing, &state.voters_outgoing), "raft-rs has the same outgoing voters");
        assert!(self.conf.nodes.iter().all(|(_, member)| self.places.contains_key(member)), "members can be reached");
        assert!(self.conf_index <= self.commit(), "a configuration is committed");
        let own = self.setup.replica.0;
        assert_eq!(self.votes(), state.voters.contains(&own) && state.voters_outgoing.is_empty(), "a vote is known");
    }

    /// Whether all of its log is durable and applied, and nobody waits for it.
    pub(crate) fn check_is_idle(&self) -> bool {
        let owes = !self.rounds.is_empty() || (self.leading() && self.raw.store().lacks_checkpoint());
        self.applied == self.last() && self.writes.is_empty() && !self.frozen && !owes
    }

    /// If it goes on serving members that lack nothing: whether all of them were heard lately.
    pub(crate) fn check_is_followed(&self) -> Option<bool> {
        let raft = &self.raw.raft;
        let mut others = raft.prs().iter().filter(|(id, _)| **id != raft.id).map(|(_, member)| member);
        let stays = self.serving() && raft.lead_transferee.is_none() && self.conf.outgoing.is_empty();
        let last = self.last().0;
        let heard = others.try_fold(true, |heard, it| {
            ((it.matched, it.committed_index) == (last, last)).then_some(heard && it.recent_active)
        });
        heard.filter(|_| stays)
    }

    /// Whether a member could take over; panics if that is said of one that plainly could not, or denied of one that plainly could.
    pub(crate) fn check_heir(&self, member: ReplicaId) -> bool {
        let votes = self.serving() && self.conf.outgoing.is_empty() && self.conf.voters.contains(&member);
        let heard = self.raw.raft.prs().get(member.0).filter(|it| votes && it.recent_active && it.matched > 0);
        let could = self.could_lead(member);
        assert!(!could || heard.is_some(), "only a voter that is heard takes over");
        assert!(could || heard.is_none_or(|it| it.matched < self.commit().0), "a voter that has all could take over");
        could
    }

    /// How far its election timer is, and for how many ticks more a member is thought to need files.
    pub(crate) fn check_timers(&self) -> (usize, u32) {
        (self.raw.raft.election_elapsed, self.raw.store().check_wanted())
    }
}
