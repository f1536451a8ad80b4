//! The in-sync replicas (ISR) of a Raft group, as its leader sees them.
//!
//! Raft commits with any majority, so the ISR is not needed for safety. It is reported to clients, and compared with
//! `min.insync.replicas`.
//!
//! The leader gives each follower a goal: the leader's last index at one moment. When the follower has stored that
//! index, it gets a new goal. As in Kafka, a follower leaves the ISR if it does not reach its goal within
//! `replica.lag.time.max.ms`, or if it is silent for `broker.session.timeout.ms`. It returns once it reaches a goal
//! within an election timeout.

use super::RaftGroup;
use crate::id::{Index, NodeId, ReplicaId};

/// A leader's record of one other member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Follower {
    node: NodeId,
    replica: ReplicaId,
    in_sync: bool,
    /// Whether the follower has yet to reach its first goal of this term. It has only an election timeout for that.
    unconfirmed: bool,
    /// Whether the follower has responded since the last tick.
    responded: bool,
    silent_ticks: u32,
    goal: Index,
    goal_ticks: u32,
}

impl Follower {
    fn new((node, replica): (NodeId, ReplicaId), goal: Index, in_sync: bool) -> Self {
        Self { node, replica, in_sync, unconfirmed: true, responded: false, silent_ticks: 0, goal, goal_ticks: 0 }
    }
}

impl RaftGroup {
    /// Starts tracking the followers of a new leader. All count as in sync at first, so that the ISR of a healthy
    /// partition does not shrink with every election.
    pub(super) fn reset_followers(&mut self) {
        let others = self.conf.nodes.iter().filter(|(_, replica)| self.leading() && *replica != self.setup.replica);
        self.followers = others.map(|member| Follower::new(*member, self.last(), true)).collect();
    }

    /// Tracks the members of a new configuration. Added members start outside the ISR.
    pub(super) fn update_followers(&mut self) {
        let before = std::mem::take(&mut self.followers);
        self.reset_followers();
        for follower in &mut self.followers {
            let known = before.iter().find(|known| known.replica == follower.replica);
            // A known member keeps its state, or each change would put the lagging followers back into the ISR.
            *follower = known.copied().unwrap_or(Follower { in_sync: false, ..*follower });
        }
    }

    pub(super) fn follower_responded(&mut self, replica: ReplicaId) {
        if let Some(follower) = self.followers.iter_mut().find(|follower| follower.replica == replica) {
            follower.responded = true;
        }
    }

    /// Advances the followers' timers by one tick and updates the ISR. Both limits are in ticks.
    pub(crate) fn tick_followers(&mut self, silence_max: u32, lag_max: u32) {
        let (last, election_ticks) = (self.last(), self.setup.election_ticks_max);
        for follower in &mut self.followers {
            let matched = Index(self.raw.raft.prs().get(follower.replica.0).map_or(0, |progress| progress.matched));
            let responded = std::mem::take(&mut follower.responded);
            follower.silent_ticks = if responded { 0 } else { follower.silent_ticks.saturating_add(1) };
            follower.goal_ticks = follower.goal_ticks.saturating_add(1);
            let goal_ticks_max = if follower.unconfirmed { election_ticks } else { lag_max.max(election_ticks) };
            // In an idle partition, the match index of a dead follower stays at its goal, so only a response counts.
            if responded && matched >= follower.goal {
                // A follower that took long to reach its goal may still be far behind the log end, and must not count
                // towards `min.insync.replicas` yet.
                follower.in_sync |= follower.goal_ticks <= election_ticks || matched >= last;
                (follower.goal, follower.goal_ticks, follower.unconfirmed) = (last, 0, false);
            } else if follower.goal_ticks > goal_ticks_max || follower.silent_ticks > silence_max.max(election_ticks) {
                follower.in_sync = false;
            }
        }
    }

    /// Removes a broker from the ISR until its replica responds and is caught up.
    pub(crate) fn remove_from_isr(&mut self, node: NodeId) {
        for follower in self.followers.iter_mut().filter(|follower| follower.node == node) {
            // A response from before the removal would otherwise bring the follower back on the next tick.
            (follower.in_sync, follower.responded) = (false, false);
        }
    }

    /// Returns whether the replica on a broker has missed its goal for longer than an election timeout.
    pub(crate) fn is_lagging(&self, node: NodeId) -> bool {
        let lags = |follower: &Follower| follower.node == node && follower.goal_ticks > self.setup.election_ticks_max;
        self.followers.iter().any(lags)
    }

    /// Returns whether another member, voter or learner, is caught up and responsive.
    pub(super) fn is_in_sync(&self, replica: ReplicaId) -> bool {
        self.followers.iter().any(|follower| follower.replica == replica && follower.in_sync)
    }

    /// Returns the other voters that are in sync. It is empty unless this replica is the leader.
    pub(crate) fn in_sync_followers(&self) -> impl Iterator<Item = (NodeId, ReplicaId)> {
        let counts = |follower: &&Follower| follower.in_sync && self.conf.voters.contains(&follower.replica);
        self.followers.iter().filter(counts).map(|follower| (follower.node, follower.replica))
    }

    /// Returns the in-sync followers that are known to need only in-memory entries, each with the size of those
    /// entries.
    pub(crate) fn followers_in_window(&self) -> impl Iterator<Item = (NodeId, ReplicaId, u64)> {
        self.in_sync_followers().filter_map(|(node, replica)| {
            // The match index is zero until the follower has acknowledged an append in this term.
            let matched = Index(self.raw.raft.prs().get(replica.0)?.matched);
            let in_window = matched > Index(0) && matched >= self.base().0;
            in_window.then(|| (node, replica, self.raw.store().bytes_after(matched)))
        })
    }

    /// Returns the brokers of the other members that have no voter in the ISR. While a replica is being replaced, its
    /// broker can appear twice.
    pub(crate) fn out_of_sync_brokers(&self) -> impl Iterator<Item = NodeId> {
        let brokers = self.followers.iter().map(|follower| follower.node);
        brokers.filter(|node| self.in_sync_followers().all(|(in_sync, _)| in_sync != *node))
    }

    /// Returns whether every other member is caught up and responsive, learners included.
    pub(crate) fn all_followers_in_sync(&self) -> bool {
        self.followers.iter().all(|follower| follower.in_sync)
    }
}
