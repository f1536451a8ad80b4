//! The cluster-level state of moves: what the brokers report about them, and the progress of those that this broker leads.

use std::collections::BTreeMap;

use super::balancer::Balancer;
use super::peers::Peers;
use crate::id::{Index, NodeId, RaftGroupId};
use crate::level::FeatureLevel;
use crate::object_store::StoreHealth;
use crate::peer_protocol::moves::{MoveProgress, MoveReports, MoveState};
use crate::raft::MoveStep;
use crate::replica::{BrokerHealth, Replica, Replicas};
use crate::time::{Duration, Instant};

/// A copy has stalled if its remaining bytes have not fallen for this long.
const STALLED_AFTER: Duration = Duration::from_secs(60);

/// The cluster-level state of moves on one broker.
#[derive(Default, Debug)]
pub(crate) struct Moves {
    pub(crate) reports: MoveReports,
    pub(crate) balancer: Balancer,
    /// Whether this broker's command that finishes moves is pending.
    pub(crate) is_finishing: bool,
    /// Whether its command with claims is pending.
    pub(crate) is_claiming: bool,
    copies: BTreeMap<RaftGroupId, CopyWatch>,
}

/// Detects that the copying for one move has stalled.
#[derive(Clone, Copy, Debug)]
struct CopyWatch {
    index: Index,
    /// The fewest remaining bytes so far, and when they were reached.
    least: (u64, Instant),
    /// The bytes that the new replicas have, and when that number last changed.
    copied: (u64, Instant),
}

/// Presents the state of the other brokers to the replicas.
pub(crate) struct Health<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) session_timeout: Duration,
    /// For how long a report of damage holds.
    pub(crate) damage_ttl: Duration,
    /// This broker, and the state of its own store.
    pub(crate) own_store: (NodeId, StoreHealth),
}

impl BrokerHealth for Health<'_> {
    fn is_up(&self, node: NodeId) -> bool {
        self.peers.is_up(node, self.session_timeout)
    }

    fn has_full_disk(&self, node: NodeId) -> bool {
        self.peers.has_full_disk(node)
    }

    fn store(&self, node: NodeId) -> StoreHealth {
        if node == self.own_store.0 {
            return self.own_store.1;
        }
        self.peers.store(node, self.session_timeout).map_or(StoreHealth::Unchecked, |store| store.health)
    }
}

impl CopyWatch {
    fn observe(&mut self, remaining: u64, copied: u64, now: Instant) -> MoveState {
        if remaining < self.least.0 {
            self.least = (remaining, now);
        }
        if copied != self.copied.0 {
            self.copied = (copied, now);
        }
        if now.since(self.copied.1) >= STALLED_AFTER {
            MoveState::NoProgress
        } else if now.since(self.least.1) >= STALLED_AFTER {
            MoveState::Outpaced
        } else {
            MoveState::Copying
        }
    }
}

/// Returns the broker whose damaged replica holds up a move. `own` is the leader's.
fn blocking_damage(leader: &Replica, own: NodeId, step: MoveStep, (now, ttl): (Instant, Duration)) -> Option<NodeId> {
    let conf = leader.raft.conf();
    let damaged = leader.damaged_members(now, ttl);
    let mut members = conf.nodes.iter().filter(|(_, member)| damaged.contains(member));
    let member = match step {
        MoveStep::Changing | MoveStep::Done => return None,
        _ if leader.is_damaged() => return Some(own),
        MoveStep::Copying => members.find(|(_, member)| conf.learners.contains(member)),
        MoveStep::TooFewVoters => members.next(),
        MoveStep::Verifying => None,
    };
    member.map(|(node, _)| *node)
}

impl Moves {
    /// Returns the progress of the moves that this broker leads. It runs in each gossip round.
    pub(crate) fn progress(
        &mut self,
        (node, now): (NodeId, Instant),
        replicas: &Replicas,
        health: &Health<'_>,
    ) -> BTreeMap<RaftGroupId, MoveProgress> {
        let before = std::mem::take(&mut self.copies);
        let is_outage = health.store(node) == StoreHealth::Unreachable;
        let mut all = BTreeMap::new();
        for (group, index, step) in replicas.led_moves() {
            let partition = replicas.image().and_then(|image| image.partition_of(group));
            let Some(((.., partition), replica)) = partition.zip(replicas.get(group)) else { continue };
            let conf = replica.raft.conf();
            let new = partition.replicas.iter().filter(|(_, id)| !conf.voters.contains(id));
            let (copied, remaining_bytes) = self.copied_and_remaining(replica, new.clone().map(|(node, _)| *node));
            let is_queued = |(node, id): &(NodeId, _)| {
                let report = self.reports.of(*node).and_then(|status| status.copies.get(&group));
                !conf.contains(*id) || report.is_some_and(|report| report.is_queued)
            };
            let store_obstacle = |(node, _): &(NodeId, _)| match health.store(*node) {
                StoreHealth::Absent => Some(MoveState::NoStore(*node)),
                StoreHealth::MarkerMissing => Some(MoveState::MarkerMissing(*node)),
                StoreHealth::Unreachable if !is_outage => Some(MoveState::MarkerMissing(*node)),
                _ => None,
            };
            let state = if let Some((node, _)) = new.clone().find(|(node, _)| !health.is_up(*node)) {
                if replicas.level() >= FeatureLevel::LINKS && health.peers.relay_of(*node).is_some() {
                    MoveState::BrokenLink(*node)
                } else {
                    MoveState::BrokerDown(*node)
                }
            } else if let Some((node, _)) = new.clone().find(|(node, _)| health.has_full_disk(*node)) {
                MoveState::DiskFull(*node)
            } else if replicas.is_tiered(group)
                && let Some(state) = new.clone().find_map(store_obstacle)
            {
                state
            } else if let Some(node) = blocking_damage(replica, node, step, (now, health.damage_ttl))
                && replicas.level() >= FeatureLevel::LAST_COPY
            {
                MoveState::Damaged(node)
            } else if step == MoveStep::TooFewVoters {
                MoveState::TooFewVoters
            } else if step == MoveStep::Verifying {
                MoveState::Verifying
            } else if new.clone().next().is_none() {
                MoveState::Finishing
            } else if new.clone().all(is_queued) {
                MoveState::Queued
            } else {
                let first = CopyWatch { index, least: (remaining_bytes, now), copied: (copied, now) };
                let watch = before.get(&group).copied().filter(|watch| watch.index == index).unwrap_or(first);
                self.copies.entry(group).or_insert(watch).observe(remaining_bytes, copied, now)
            };
            let in_sync = [node].into_iter().chain(replica.raft.in_sync_followers().map(|(node, _)| node)).collect();
            all.insert(group, MoveProgress { index, state, remaining_bytes, in_sync });
        }
        all
    }

    /// Returns the bytes that the replicas on `nodes` have, and those that they lack of the leader's log.
    fn copied_and_remaining(&self, leader: &Replica, nodes: impl Iterator<Item = NodeId>) -> (u64, u64) {
        let group = leader.raft.id();
        let size = leader.machine.log.total_bytes();
        nodes.fold((0, 0), |(copied, remaining): (u64, u64), node| {
            let bytes = self.reports.of(node).and_then(|status| status.copies.get(&group)).map_or(0, |it| it.bytes);
            (copied.saturating_add(bytes), remaining.saturating_add(size.saturating_sub(bytes)))
        })
    }
}
