//! Tracks whether a replica has caught up with its leader.
//!
//! A standard Raft heartbeat caps the commit index at the follower's match index, so a follower cannot infer from it
//! how far behind it is. A serving leader therefore adds its real commit index to each heartbeat. The first such index
//! that a follower receives in a term becomes its goal, and the follower has caught up once it has committed that
//! index. The goal stays fixed during the term, so that it can be reached under continuous load.

use super::RaftGroup;
use crate::id::{Index, Term};
use crate::mutants::Mutant;
use crate::peer_protocol::MessageKind;

/// A replica's progress towards its catch-up goal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct CatchUp {
    /// A term, and the first commit index that its leader reported.
    goal: Option<(Term, Index)>,
    /// The last term in which the goal was reached.
    reached: Term,
}

impl RaftGroup {
    /// Returns whether this replica is the leader, or has reached the first commit index that the leader of the current
    /// term reported to it.
    pub fn is_caught_up(&self) -> bool {
        self.catch_up.reached == self.term() && self.term() > Term(0)
    }

    /// The commit index to add to a heartbeat. Zero means unknown: until a leader is serving, its commit index may be
    /// stale.
    pub(super) fn heartbeat_commit(&self) -> Index {
        if self.serving() { Index(self.raw.raft.raft_log.committed) } else { Index(0) }
    }

    /// Updates the catch-up state after a message from the current term. Only a heartbeat can set the goal.
    pub(super) fn on_heartbeat(&mut self, kind: MessageKind, commit: Index) {
        let term = self.term();
        if kind == MessageKind::Heartbeat
            && commit > Index(0)
            && self.catch_up.goal.is_none_or(|(goal_term, _)| goal_term < term)
        {
            let ready_early = self.setup.mutants.planted(Mutant::ReadyEarly);
            self.catch_up.goal = Some((term, if ready_early { Index(0) } else { commit }));
        }
        // The goal of an earlier term lacks what has been committed since, so reaching it proves nothing.
        let reached = self.catch_up.goal.is_some_and(|(goal_term, goal)| goal_term == term && goal <= self.commit());
        if self.setup.mutants.planted(Mutant::LevelLate) {
            return;
        }
        if reached {
            self.catch_up.reached = term;
        }
    }

    /// A leader is caught up by definition.
    pub(super) fn on_elected(&mut self) {
        self.catch_up.reached = self.term();
    }
}

impl RaftGroup {
    pub(super) fn check_catch_up(&self) {
        let CatchUp { goal, reached } = self.catch_up;
        assert!(reached <= self.term(), "caught up in a future term");
        assert!(!self.leading() || self.is_caught_up(), "a leader must count as caught up");
        assert!(goal.is_none_or(|(_, index)| index > Index(0)), "a catch-up goal must not be zero");
        let behind = goal.is_some_and(|(term, index)| term == self.term() && index > self.commit());
        assert!(
            !self.is_caught_up() || !(behind || self.term() == Term(0)),
            "a caught-up replica must have reached its goal"
        );
    }
}
