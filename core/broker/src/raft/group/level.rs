//! Whether a replica has caught up with the commit index that its leader had when it was first heard from.
//!
//! Raft's own heartbeats say of what is committed only what the follower is known to have, so that a follower cannot tell from them
//! whether it lacks anything. A leader that serves, whose commit is that of the whole group, adds its commit to each. Promises: a
//! replica that is level in a term holds all that was committed when the leader of that term was first heard of. Does not know
//! how far the leader is by now.

use super::RaftGroup;
use crate::id::{Index, Term};
use crate::mutants::Mutant;
use crate::peer::MessageKind;

/// What was heard of how far the leader is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct CatchUp {
    /// Its term, and how far it was committed when it was heard of first in it.
    goal: Option<(Term, Index)>,
    /// The last term in which the goal was reached.
    reached: Term,
}

impl RaftGroup {
    /// Whether it has come as far as the leader of its term was when it was heard of first.
    pub fn level(&self) -> bool {
        self.level.reached == self.term() && self.term() > Term(0)
    }

    /// What is added to a heartbeat: how far the group is committed, if this leader knows; 0 is unknown.
    pub(super) fn heartbeat_commit(&self) -> Index {
        if self.serving() { Index(self.raw.raft.raft_log.committed) } else { Index(0) }
    }

    /// The leader of this term said something that raft-rs has taken; a heartbeat names how far it is.
    pub(super) fn on_heartbeat(&mut self, kind: MessageKind, commit: Index) {
        let term = self.term();
        if kind == MessageKind::Heartbeat && commit > Index(0) && self.level.goal.is_none_or(|(of, _)| of < term) {
            let nothing = self.setup.mutants.planted(Mutant::ReadyEarly);
            self.level.goal = Some((term, if nothing { Index(0) } else { commit }));
        }
        let reached = self.level.goal.is_some_and(|(of, goal)| of == term && goal <= self.commit());
        if reached && !self.setup.mutants.planted(Mutant::LevelLate) {
            self.level.reached = term;
        }
    }

    /// It leads: no replica is ahead of it.
    pub(super) fn on_elected(&mut self) {
        self.level.reached = self.term();
    }
}

impl RaftGroup {
    pub(super) fn check_level(&self) {
        let CatchUp { goal, reached } = self.level;
        assert!(reached <= self.term(), "no goal is reached before its term");
        assert!(!self.leading() || self.level(), "nobody is ahead of a leader");
        assert!(goal.is_none_or(|(_, index)| index > Index(0)), "a goal is what a leader knew");
        let behind = goal.is_some_and(|(term, index)| term == self.term() && index > self.commit());
        assert!(!self.level() || !(behind || self.term() == Term(0)), "who is level has what its leader had");
    }
}
