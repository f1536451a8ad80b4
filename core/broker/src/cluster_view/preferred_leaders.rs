//! Returns the leadership of each partition to its first replica, like Kafka's `auto.leader.rebalance.enable`. Without
//! this, one broker would lead almost every partition after a rolling restart.
//!
//! A leader transfers leadership only to a replica that has been alive and caught up for `PREFER_ELECTIONS` election
//! timeouts. A broker transfers one Raft group at a time, and none while it is stopping. The delay restarts if the
//! transfer fails, the replica stops responding, its disk is full, or its object store is in a worse state. The
//! controller has no preferred leader, because only brokers contact it. [`crate::raft`] implements the transfer.

use std::collections::BTreeMap;

use super::peers::Peers;
use crate::config::Config;
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{NodeId, RaftGroupId, ReplicaId};
use crate::limits::PREFER_ELECTIONS;
use crate::mutants::Mutant;
use crate::replica::{Replica, Replicas};
use crate::time::{Duration, Instant};

/// A replica that should lead instead of the local one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PreferredLeader {
    node: NodeId,
    replica: ReplicaId,
    /// Since when it has been continuously eligible to lead.
    since: Option<Instant>,
    /// When it was last eligible.
    seen: Instant,
}

/// The Raft groups that this broker leads but whose preferred leader is another broker.
#[derive(Default, Debug)]
pub(crate) struct PreferredLeaders {
    preferred: BTreeMap<RaftGroupId, PreferredLeader>,
    /// The Raft group whose leadership transfer is in flight.
    transferring: Option<RaftGroupId>,
}

impl PreferredLeaders {
    /// Recomputes which locally led Raft groups have a different preferred leader.
    pub(crate) fn update(&mut self, now: Instant, replicas: &Replicas) {
        let mut before = std::mem::take(&mut self.preferred);
        // A single broker has no transfer target.
        let Some(image) = replicas.image().filter(|image| image.brokers().len() > 1) else { return };
        for (group, replica) in replicas.iter().filter(|(_, replica)| replica.raft.serving()) {
            let Some((.., partition)) = image.partition_of(group) else { continue };
            let Some((node, first)) = partition.replicas.first().filter(|first| first.1 != replica.raft.replica())
            else {
                continue;
            };
            let known = before.remove(&group).filter(|known| known.replica == *first);
            let known = known.unwrap_or(PreferredLeader { node: *node, replica: *first, since: None, seen: now });
            self.preferred.insert(group, known);
        }
    }

    /// Runs on each tick. Updates how long each preferred leader has been eligible, and starts one transfer if it is
    /// due and the broker is not stopping.
    pub(crate) fn transfer(
        &mut self,
        now: Instant,
        stopping: bool,
        peers: &Peers,
        replicas: &mut Replicas,
        config: &Config,
        out: &mut Effects,
    ) {
        let settings = &config.settings;
        let (election_timeout, damage_ttl) = (settings.election_timeout_max(), settings.damage_report_ttl());
        let delay = Duration(election_timeout.0.saturating_mul(PREFER_ELECTIONS.into()));
        let planted = config.mutants.planted(Mutant::NeverHome);
        for (group, preferred) in &mut self.preferred {
            let healthy = |replica: &Replica| !replica.damaged_members(now, damage_ttl).contains(&preferred.replica);
            let is_fit = !peers.is_unfit(preferred.node, *group, replicas);
            let replica = replicas.get(*group).filter(|replica| is_fit && healthy(replica));
            let eligible = replica.is_some_and(|replica| replica.raft.could_lead(preferred.replica));
            if eligible && !planted {
                preferred.since = preferred.since.or(Some(now));
                preferred.seen = now;
            } else if now.since(preferred.seen) > election_timeout {
                preferred.since = None;
            }
        }
        if let Some(group) = self.transferring {
            if replicas.get(group).is_some_and(|replica| replica.raft.is_transferring_leadership()) {
                return;
            }
            self.transferring = None;
            // If this broker is still the leader, the transfer timed out. Restart the delay.
            if let Some(preferred) = self.preferred.get_mut(&group) {
                preferred.since = None;
            }
        }
        if stopping {
            return;
        }
        let ready = |preferred: &PreferredLeader| {
            preferred.seen == now && preferred.since.is_some_and(|since| now.since(since) >= delay)
        };
        let next = self.preferred.iter().filter(|(_, preferred)| ready(preferred));
        let next = next.min_by_key(|(_, preferred)| preferred.since);
        let Some((group, replica)) = next.map(|(group, preferred)| (*group, preferred.replica)) else { return };
        if replicas.transfer_leadership_to(group, replica) {
            self.transferring = Some(group);
            out.event(Event::Sometimes(coverage::PREFERRED_ASKED));
        }
    }
}

impl PreferredLeaders {
    /// Returns the Raft group being transferred, and since when each preferred leader has been eligible.
    pub(crate) fn check_waits(&self) -> (Option<RaftGroupId>, Vec<(RaftGroupId, ReplicaId, Instant)>) {
        let waits = self.preferred.iter().filter_map(|(group, it)| Some((*group, it.replica, it.since?)));
        (self.transferring, waits.collect())
    }

    /// Returns whether a transfer is in flight or due.
    pub(crate) fn check_is_due(&self, now: Instant, config: &Config) -> bool {
        let delay = config.settings.election_timeout_max().0.saturating_mul(PREFER_ELECTIONS.into());
        self.transferring.is_some()
            || self.preferred.values().filter_map(|it| it.since).any(|since| now.since(since).0 >= delay)
    }

    /// Asserts after an update that every local leader with a different preferred leader is tracked.
    pub(crate) fn check_updated(&self, replicas: &Replicas) {
        let Some(image) = replicas.image().filter(|image| image.brokers().len() > 1) else { return };
        for (group, replica) in replicas.iter().filter(|(_, replica)| replica.raft.serving()) {
            let first = image.partition_of(group).and_then(|(.., partition)| partition.replicas.first());
            let other = first.map(|first| first.1).filter(|first| *first != replica.raft.replica());
            assert_eq!(self.preferred.get(&group).map(|it| it.replica), other, "the preferred leader is tracked");
        }
    }

    /// Checks a tick of a broker that is not stopping. `transferring` and `waits` come from [`Self::check_waits`]
    /// before the tick.
    pub(crate) fn check_tick(
        &self,
        transferring: Option<RaftGroupId>,
        waits: &[(RaftGroupId, ReplicaId, Instant)],
        now: Instant,
        peers: &Peers,
        replicas: &Replicas,
        config: &Config,
    ) {
        let election_timeout = config.settings.election_timeout_max();
        let delay = Duration(election_timeout.0.saturating_mul(PREFER_ELECTIONS.into()));
        let hands_over =
            |group: RaftGroupId| replicas.get(group).is_some_and(|replica| replica.raft.is_transferring_leadership());
        assert!(self.transferring.is_none_or(hands_over), "a transfer is tracked only while it is in flight");
        let (mut ready, mut changing) = (false, false);
        for (group, it) in &self.preferred {
            let Some(replica) = replicas.get(*group) else { continue };
            let healthy = !replica.damaged_members(now, config.settings.damage_report_ttl()).contains(&it.replica);
            let is_fit = !peers.is_unfit(it.node, *group, replicas);
            let eligible = replica.raft.check_transferee(it.replica) && healthy && is_fit;
            assert!(!eligible || it.seen == now, "an eligible preferred leader is recorded");
            let before = waits.iter().find(|wait| (wait.0, wait.1) == (*group, it.replica)).map(|wait| wait.2);
            if now.since(it.seen) > election_timeout
                || (transferring == Some(*group) && self.transferring != transferring)
            {
                assert_eq!(it.since, None, "the delay restarts after a timeout or a failed transfer");
            } else {
                assert!(
                    it.since == before || (before.is_none() && eligible),
                    "the delay starts when a replica becomes eligible and then keeps running"
                );
            }
            let waited = eligible && it.since.is_some_and(|since| now.since(since) >= delay);
            // A move can change the preferred leader. An update later in the step then replaces the transferee's entry.
            let former_waited =
                waits.iter().any(|wait| wait.0 == *group && wait.1 != it.replica && now.since(wait.2) >= delay);
            assert!(
                waited || former_waited || self.transferring == transferring || self.transferring != Some(*group),
                "no transfer starts before its delay has passed"
            );
            ready |= waited;
            changing |= waited && (replica.raft.is_transferring_leadership() || !replica.raft.check_is_idle());
        }
        // The tick may have tried a Raft group in a move, whose entry an update later in the step has replaced.
        changing |= waits.iter().any(|(group, replica, since)| {
            now.since(*since) >= delay && self.preferred.get(group).is_none_or(|it| it.replica != *replica)
        });
        assert!(!ready || changing || self.transferring.is_some(), "a transfer starts once its delay has passed");
    }
}
