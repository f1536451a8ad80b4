//! Decides when producers wait for followers, so that an in-sync follower does not fall out of the in-memory window.
//!
//! Raft commits with the fastest majority, so under full load nothing else limits how far the other followers lag. The
//! *lag* of a broker is the size of the applied entries that its in-sync replicas have not stored, over all Raft groups
//! that this broker leads. Those entries are not trimmed, and producers are muted while a lag is high.
//!
//! A broker that costs too much time or memory is *ignored* for a while: producers do not wait for it, its entries are
//! trimmed, and it catches up from a snapshot.

use std::collections::BTreeMap;

use super::Replicas;
use crate::collections::VecMap;
use crate::config::Settings;
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{NodeId, RaftGroupId, ReplicaId, Term};
use crate::raft::RaftGroup;

/// A tick without waiting cancels this many ticks of waiting. Producers thus keep a third of the time in the long run.
const REFUND_TICKS: u32 = 2;
/// How long a broker is ignored, in maximum election timeouts.
const IGNORED_ELECTIONS: u32 = 30;
/// The largest lag, in multiples of `window_bytes`. Requests that were read before the mute still add to the lag.
const LAG_WINDOWS_MAX: u64 = 2;

/// The lag of one other broker.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct BrokerLag {
    bytes: u64,
    /// Whether producers wait for this broker.
    awaited: bool,
    /// The ticks for which producers have waited, less the refunds.
    waited_ticks: u32,
    ignored_ticks_left: u32,
}

/// The lag of all other brokers.
#[derive(Default, Debug)]
pub(crate) struct FollowerLag {
    /// The lagging followers of each Raft group that has any, with their lag in bytes.
    groups: BTreeMap<RaftGroupId, Vec<(NodeId, u64)>>,
    brokers: VecMap<NodeId, BrokerLag>,
}

fn lagging_followers(raft: &RaftGroup) -> Vec<(NodeId, u64)> {
    // Unapplied entries stay in memory in any case, so they cannot push a follower out of the window.
    let applied_bytes = |missing: u64| missing.saturating_sub(raft.unapplied_bytes());
    let lags = raft.followers_in_window().map(|(node, _, missing)| (node, applied_bytes(missing)));
    lags.filter(|(_, bytes)| *bytes > 0).collect()
}

impl FollowerLag {
    /// Updates the totals from a replica's current state.
    pub(super) fn update(&mut self, raft: &RaftGroup) {
        self.remove(raft.id());
        let lags = lagging_followers(raft);
        for (node, bytes) in &lags {
            self.brokers.get_or_default(*node).bytes += bytes;
        }
        if !lags.is_empty() {
            self.groups.insert(raft.id(), lags);
        }
    }

    pub(super) fn remove(&mut self, group: RaftGroupId) {
        for (node, bytes) in self.groups.remove(&group).unwrap_or_default() {
            self.brokers.get_mut(&node).expect("a lagging broker has a total").bytes -= bytes;
        }
    }

    pub(super) fn tick(&mut self) {
        self.brokers.retain(|_, lag| {
            lag.ignored_ticks_left = lag.ignored_ticks_left.saturating_sub(1);
            lag.waited_ticks =
                if lag.awaited { lag.waited_ticks + 1 } else { lag.waited_ticks.saturating_sub(REFUND_TICKS) };
            *lag != BrokerLag::default()
        });
    }

    /// Returns whether producers must wait for a follower.
    pub(crate) fn is_high(&self) -> bool {
        self.brokers.values().any(|lag| lag.awaited)
    }

    fn is_ignored(&self, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|lag| lag.ignored_ticks_left > 0)
    }

    /// Returns the size of the newest entries that a replica must keep in memory for its followers.
    pub(super) fn bytes_to_keep(&self, raft: &RaftGroup) -> u64 {
        let followers = raft.followers_in_window().filter(|(node, ..)| !self.is_ignored(*node));
        followers.map(|(.., missing)| missing).max().unwrap_or(0)
    }
}

impl Replicas {
    /// Decides which brokers producers wait for, and which are ignored. [`Self::trim_windows`] must follow.
    pub(crate) fn limit_follower_lag(&mut self, settings: &Settings, out: &mut Effects) {
        let budget = settings.window_bytes;
        for (node, lag) in self.follower_lag.brokers.iter_mut().filter(|(_, lag)| lag.ignored_ticks_left == 0) {
            let was_awaited = lag.awaited;
            // With a single threshold, producers would be muted and unmuted for every batch.
            lag.awaited = lag.bytes > if was_awaited { budget / 8 * 3 } else { budget / 2 };
            if lag.waited_ticks >= settings.election_ticks_max || lag.bytes > budget.saturating_mul(LAG_WINDOWS_MAX) {
                let ignored_ticks_left = settings.election_ticks_max.saturating_mul(IGNORED_ELECTIONS);
                *lag = BrokerLag { bytes: lag.bytes, ignored_ticks_left, ..BrokerLag::default() };
                // The entries that were kept for this broker can be trimmed now.
                self.window_full_at = 0;
                out.event(Event::Sometimes(coverage::SLOW_FOLLOWER_IGNORED));
                out.event(Event::Progress(format!(
                    "broker {node} replicates too slowly and is {} bytes behind: producers no longer wait for it",
                    lag.bytes
                )));
            } else if lag.awaited && !was_awaited {
                out.event(Event::Sometimes(coverage::FOLLOWER_AWAITED));
            }
        }
    }
}

/// For checks: the in-sync followers that could catch up from memory before a step.
#[derive(Debug)]
pub(crate) struct FollowersInWindow(Vec<(RaftGroupId, Term, NodeId, ReplicaId)>);

impl Replicas {
    pub(crate) fn check_followers_in_window(&self) -> FollowersInWindow {
        let followers = self.iter().flat_map(|(group, replica)| {
            replica.raft.followers_in_window().map(move |(node, id, _)| (group, replica.raft.term(), node, id))
        });
        FollowersInWindow(followers.collect())
    }

    /// Asserts that a step trimmed no entry that an in-sync follower needs, unless its broker is ignored.
    pub(crate) fn check_followers_kept(&self, before: &FollowersInWindow) {
        for &(group, term, node, id) in &before.0 {
            let Some(raft) = self.get(group).map(|it| &it.raft).filter(|raft| raft.term() == term) else { continue };
            let counts = raft.in_sync_followers().any(|it| it == (node, id)) && !self.follower_lag.is_ignored(node);
            assert!(
                !counts || raft.followers_in_window().any(|(_, follower, _)| follower == id),
                "an in-sync follower stays in the window unless its broker is ignored"
            );
        }
    }

    /// Asserts between steps that the totals are correct, and that waiting is bounded in time and in memory.
    pub(super) fn check_follower_lag(&self, settings: &Settings) {
        let mut totals = VecMap::new();
        for (node, bytes) in self.iter().flat_map(|(_, replica)| lagging_followers(&replica.raft)) {
            *totals.get_or_default(node) += bytes;
        }
        let budget = settings.window_bytes;
        for (node, lag) in &self.follower_lag.brokers {
            assert_eq!(lag.bytes, totals.remove(node).unwrap_or(0), "the lag of broker {node} is correct");
            assert!(lag.waited_ticks < settings.election_ticks_max, "producers wait at most an election timeout");
            if lag.ignored_ticks_left > 0 || lag.bytes <= budget / 8 * 3 {
                assert!(!lag.awaited, "producers do not wait for a broker that is ignored or has a low lag");
            } else {
                assert!(lag.awaited || lag.bytes <= budget / 2, "producers wait for a broker with a high lag");
                assert!(
                    lag.bytes <= budget.saturating_mul(LAG_WINDOWS_MAX),
                    "the entries kept for a broker are bounded"
                );
            }
        }
        assert!(totals.is_empty(), "every lagging broker has a total");
    }
}
