//! Limits the rate of the snapshot transfers that fill new replicas, and queues those that have to wait for their turn.
//!
//! Only transfers for moves are limited. They have their own share of concurrent downloads, so they never delay the
//! repair of a replica or a voter that is catching up. The leader delays the pieces that it reads, and the follower the
//! pieces that it requests. Both keep renewing the lease meanwhile.

use std::collections::VecDeque;

use super::super::{Cx, Replica, Replicas};
use super::message;
use crate::controller::configs::dynamic::{BALANCER_RATE, BALANCER_RATE_DEFAULT, FOLLOWER_RATE, LEADER_RATE};
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::limits::LEASE_ELECTIONS;
use crate::peer_protocol::{Offer, SnapshotBody};
use crate::time::{Duration, Instant};
use crate::work_limits::WorkLimit;

/// A bucket saves up at most the bytes of this time.
const BURST: Duration = Duration::from_millis(250);
/// How long a lease for a move may pin segments that have expired, before the leader offers a newer snapshot.
const OUTDATED_LEASE_MAX: Duration = Duration::from_secs(60);
const MICROS_PER_SECOND: i128 = 1_000_000;

/// The limits that apply to a transfer for a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyClass {
    /// Only the replication throttle.
    Requested = 0,
    /// The balancer's rate as well.
    Automatic = 1,
}

/// A token bucket. A piece may overdraw it, and the next one waits until that debt is repaid.
#[derive(Default, Debug)]
pub(crate) struct Bucket {
    /// Bytes per second, or `None` for no limit.
    rate: Option<u64>,
    /// In millionths of a byte.
    balance: i128,
}

impl Bucket {
    pub(crate) fn refill(&mut self, rate: Option<u64>, elapsed: Duration) {
        let earned = |time: Duration| i128::from(rate.unwrap_or(0)) * i128::from(time.0);
        self.balance = rate.map_or(0, |_| (self.balance + earned(elapsed.min(BURST))).min(earned(BURST)));
        self.rate = rate;
    }

    pub(crate) fn is_open(&self) -> bool {
        self.rate.is_none() || self.balance > 0
    }

    pub(crate) fn charge(&mut self, bytes: u32) {
        self.balance -= self.rate.map_or(0, |_| i128::from(bytes) * MICROS_PER_SECOND);
    }
}

/// The limits of one direction.
#[derive(Default, Debug)]
pub(super) struct Limiter {
    all: Bucket,
    automatic: Bucket,
}

impl Limiter {
    /// Returns whether a piece may pass now, and charges for it if so.
    pub(super) fn admit(&mut self, class: CopyClass, bytes: u32) -> bool {
        let is_automatic = class == CopyClass::Automatic;
        let is_open = self.all.is_open() && (!is_automatic || self.automatic.is_open());
        if is_open {
            self.all.charge(bytes);
            self.automatic.charge(if is_automatic { bytes } else { 0 });
        }
        is_open
    }
}

/// An offer that arrived while all downloads for moves were taken.
#[derive(Debug)]
pub(super) struct QueuedOffer {
    pub(super) group: RaftGroupId,
    /// The leader's broker and replica, and the local replica.
    pub(super) parties: (NodeId, ReplicaId, ReplicaId),
    pub(super) index: Index,
    pub(super) offer: Offer,
}

/// The state of a broker's transfers for moves.
#[derive(Default, Debug)]
pub(crate) struct Throttles {
    pub(super) outgoing: Limiter,
    pub(super) incoming: Limiter,
    refilled_at: Instant,
    /// Rotates the order in which downloads get the incoming bytes.
    turn: usize,
    offers: VecDeque<QueuedOffer>,
}

impl Throttles {
    pub(crate) fn has_queued(&self, group: RaftGroupId) -> bool {
        self.offers.iter().any(|queued| queued.group == group)
    }
}

impl Replicas {
    /// Returns the class of the transfer to the replica `to`, or `None` if it is not a learner that a move is adding.
    pub(super) fn copy_class(&self, group: RaftGroupId, to: ReplicaId) -> Option<CopyClass> {
        let image = self.image()?;
        let running = image.move_of(group)?;
        let (node, _) = image.partition_of(group)?.2.replicas.iter().find(|(_, replica)| *replica == to)?;
        // A voter counts towards the quorum, so throttling it could delay commits.
        let is_new = !running.original.contains(node) && !self.get(group)?.raft.conf().voters.contains(&to);
        is_new.then_some(if running.cause.is_automatic() { CopyClass::Automatic } else { CopyClass::Requested })
    }

    /// Handles a member's report that its log is empty. Only snapshots are throttled, so a throttled move must not be
    /// served from the Raft log, all of which can be in memory after a restart or a change of the leader.
    pub(crate) fn require_snapshot_if_throttled(&mut self, group: RaftGroupId, to: (NodeId, ReplicaId), cx: &Cx<'_>) {
        let Some((class, image)) = self.copy_class(group, to.1).zip(self.image()) else { return };
        let is_throttled = image.dynamic_number(Some(cx.config.node), LEADER_RATE).is_some()
            || image.dynamic_number(Some(to.0), FOLLOWER_RATE).is_some()
            || (class == CopyClass::Automatic && image.dynamic_number(None, BALANCER_RATE).is_some());
        let Some(replica) = self.running.get_mut(&group) else { return };
        let bytes = replica.raft.window_bytes();
        // The first piece of a snapshot would not wait either.
        if is_throttled && replica.raft.leading() && bytes > u64::from(cx.config.settings.copy_piece_bytes) {
            replica.raft.release_up_to(Index(1));
            self.window_bytes -= bytes - replica.raft.window_bytes();
        }
    }

    /// Returns the class of the local replica's download.
    pub(super) fn download_class(&self, group: RaftGroupId) -> Option<CopyClass> {
        self.copy_class(group, self.get(group)?.raft.replica())
    }

    /// Returns whether a replica is downloading or installing a snapshot, and forgets those that have finished.
    pub(crate) fn receives_snapshots(&mut self) -> bool {
        let is_receiving = |replica: &Replica| replica.transfer.download.is_some() || replica.is_installing();
        if !self.downloading.is_empty() {
            self.downloading.retain(|group| self.running.get(group).is_some_and(|replica| is_receiving(replica)));
        }
        !self.downloading.is_empty()
    }

    /// Returns the number of downloads that are or are not for moves. One that has stalled does not count, because its
    /// leader may never return.
    pub(super) fn active_downloads(&mut self, for_moves: bool, cx: &Cx<'_>) -> usize {
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        self.receives_snapshots();
        let running = &self.running;
        let download = |group: &RaftGroupId| running.get(group).and_then(|replica| replica.transfer.download.as_ref());
        let active = self.downloading.iter().filter(|group| download(group).is_some_and(|it| it.idle_ticks < limit));
        active.filter(|group| self.download_class(**group).is_some() == for_moves).count()
    }

    /// Keeps an offer until a download for a move has finished, and renews its lease.
    pub(super) fn queue_offer(&mut self, offer: QueuedOffer) {
        let (node, from, _) = offer.parties;
        let busy = message(&self.running[&offer.group], from, offer.index, SnapshotBody::Busy);
        self.send_snapshot_message(node, busy);
        match self.throttles.offers.iter_mut().find(|queued| queued.group == offer.group) {
            Some(queued) => *queued = offer,
            None => self.throttles.offers.push_back(offer),
        }
    }

    /// Starts the downloads of queued offers, as far as the limit allows.
    pub(super) fn start_queued_offers(&mut self, cx: &mut Cx<'_>) {
        while !self.throttles.offers.is_empty()
            && !cx.config.settings.limits.is_reached(WorkLimit::SnapshotDownloads, self.active_downloads(true, cx))
        {
            let Some(QueuedOffer { group, parties, index, offer }) = self.throttles.offers.pop_front() else { return };
            if self.download_class(group).is_some() {
                self.handle_offer(group, parties, index, &offer, cx);
            }
        }
    }

    /// Reads the configured rates, and adds the bytes that they allow since the previous call.
    pub(crate) fn refill_throttles(&mut self, node: NodeId, now: Instant) {
        let Some(image) = self.image() else { return };
        let rates = [LEADER_RATE, FOLLOWER_RATE].map(|name| image.dynamic_number(Some(node), name));
        let automatic = image.dynamic_number(None, BALANCER_RATE).unwrap_or(BALANCER_RATE_DEFAULT);
        let Throttles { outgoing, incoming, refilled_at, .. } = &mut self.throttles;
        let elapsed = now.since(std::mem::replace(refilled_at, now));
        for (limiter, rate) in [outgoing, incoming].into_iter().zip(rates) {
            limiter.all.refill(rate, elapsed);
            limiter.automatic.refill(Some(automatic), elapsed);
        }
    }

    /// Runs on each tick while there are moves. Resumes the downloads that have waited for the throttle or their turn.
    pub(crate) fn throttle_tick(&mut self, cx: &mut Cx<'_>) {
        self.refill_throttles(cx.config.node, cx.now.mono);
        let mut groups: Vec<RaftGroupId> =
            self.downloading.iter().copied().filter(|group| self.download_class(*group).is_some()).collect();
        self.throttles.turn = self.throttles.turn.wrapping_add(1);
        let first = self.throttles.turn.checked_rem(groups.len()).unwrap_or(0);
        groups.rotate_left(first);
        for group in groups {
            self.advance_download(group, cx);
        }
        self.start_queued_offers(cx);
    }

    /// Replaces the leases for a move that have pinned expired segments for too long. The follower keeps the data that
    /// the newer snapshot still has.
    pub(crate) fn renew_outdated_leases(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        let first_base = replica.machine.log.first_base();
        let now = cx.now.mono;
        let mut outdated = Vec::new();
        for (to, lease) in replica.transfer.leases.iter_mut().filter(|(_, lease)| lease.first_base < first_base) {
            if now.since(*lease.outdated_since.get_or_insert(now)) >= OUTDATED_LEASE_MAX && !lease.repairs_files {
                outdated.push((lease.node, *to));
            }
        }
        for (node, to) in outdated {
            if self.copy_class(group, to).is_some() {
                self.offer_snapshot(group, node, to, false, cx);
            }
        }
    }
}
