//! The leader's side of a snapshot transfer: it pins the files for a follower and reads the pieces that the follower
//! requests.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::super::{Cx, Replica, Replicas};
use super::throttle::CopyClass;
use super::{Transfer, backoff, message};
use crate::coverage;
use crate::event::Event;
use crate::id::{FileId, FileIds, Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};
use crate::level::FeatureLevel;
use crate::limits::{COPY_PIECE_BYTES_MAX, COPY_PULLS_MAX, COPY_READS_MAX, COPY_RETRY_TICKS, LEASE_ELECTIONS};
use crate::log::{PinnedSnapshot, SnapshotReadId};
use crate::mutants::Mutant;
use crate::peer_protocol::{Offer, SnapshotBody};
use crate::raft::Conf;
use crate::time::Instant;

/// A snapshot pinned for one member.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(super) node: NodeId,
    pub(crate) index: Index,
    index_term: Term,
    /// The Raft configuration at `index`.
    conf: Conf,
    pub(super) pinned: PinnedSnapshot,
    /// Whether the member needs the snapshot for a repair, as opposed to catching up.
    pub(crate) repairs_files: bool,
    /// Ticks since the member's last message.
    pub(crate) silent_ticks: u32,
    /// Whether a requested piece could not be read.
    is_unreadable: bool,
    /// Where the log's segments began when the lease started, and since when retention is known to have passed that.
    pub(super) first_base: Offset,
    pub(super) outdated_since: Option<Instant>,
}

/// A member's request for a byte range of a snapshot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pull {
    pub(crate) group: RaftGroupId,
    pub(crate) to: ReplicaId,
    pub(crate) index: Index,
    pub(crate) file: FileId,
    pub(crate) at: u64,
    pub(crate) len: u32,
}

/// The pulls of all Raft groups. A bounded number are being read, and the rest are queued.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    waiting: VecDeque<Pull>,
    /// The pulls for moves that the throttle has not admitted yet, by [`CopyClass`].
    throttled: [VecDeque<Pull>; 2],
    reading: BTreeMap<SnapshotReadId, Pull>,
    next: u64,
    /// The number of snapshot messages rejected as invalid.
    pub(crate) refused: u64,
}

impl Pulls {
    /// For checks: whether a pull is queued although another read could start.
    pub(crate) fn is_stalled(&self) -> bool {
        !self.waiting.is_empty() && self.reading.len() < COPY_READS_MAX
    }

    /// Drops the pulls of a removed replica.
    pub(crate) fn forget(&mut self, group: RaftGroupId) {
        self.retain_queued(|pull| pull.group != group);
        self.reading.retain(|_, pull| pull.group != group);
    }

    fn retain_queued(&mut self, keep: impl Fn(&Pull) -> bool) {
        self.throttled.iter_mut().chain([&mut self.waiting]).for_each(|queue| queue.retain(&keep));
    }
}

impl Replica {
    /// Pins the snapshot to offer, and returns it with its index, term and Raft configuration.
    fn pin_snapshot(&mut self, level: FeatureLevel, ids: &mut FileIds) -> Option<(PinnedSnapshot, Index, Term, Conf)> {
        if self.checkpoint_index >= self.transfer.memory_index {
            let pinned = self.machine.log.pin_snapshot()?;
            return Some((pinned, self.checkpoint_index, self.checkpoint_term, self.checkpoint_conf.clone()));
        }
        // The state in memory is then incomplete, behind the Raft configuration, or about to be replaced.
        if self.apply_is_blocked() || self.transfer.is_installing() {
            return None;
        }
        test_check!(self.checks, crate::replica::check::check_capture(self));
        let (version, log_version) = self.checkpoint_versions(level);
        let state = self.machine.state(version);
        let pinned = self.machine.log.pin_current(state, log_version, ids)?;
        self.transfer.memory_index = self.machine.applied;
        Some((pinned, self.machine.applied, self.machine.applied_term, self.raft.conf().clone()))
    }
}

impl Replicas {
    /// Offers a snapshot from memory to the members that wait for a checkpoint for which the disk has no space.
    pub(crate) fn offer_snapshots_if_full(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let Some(replica) = self.running.get_mut(&group).filter(|replica| replica.machine.log.is_full()) else {
            return;
        };
        let mut members = replica.raft.members_without_checkpoint();
        let Transfer { leases, failures, .. } = &replica.transfer;
        // A new offer on every tick would end the member's lease before its transfer could finish.
        members.retain(|(_, to)| !leases.contains_key(to) && !failures.delays(*to, cx.now.mono));
        if !members.is_empty() {
            replica.transfer.memory_index = replica.machine.applied;
        }
        for (node, to) in members {
            self.offer_snapshot(group, node, to, false, cx);
        }
    }

    /// Pins a snapshot for a member and offers it.
    pub(crate) fn offer_snapshot(
        &mut self,
        group: RaftGroupId,
        node: NodeId,
        to: ReplicaId,
        repairs_files: bool,
        cx: &mut Cx<'_>,
    ) {
        self.end_lease(group, to);
        let level = self.level();
        let Some(replica) = self.running.get_mut(&group) else { return };
        let is_delayed = replica.transfer.failures.delays(to, cx.now.mono);
        let snapshot = if is_delayed { None } else { replica.pin_snapshot(level, cx.files) };
        let Some((pinned, index, index_term, conf)) = snapshot else {
            // raft-rs sends this member nothing but heartbeats until it learns the outcome of the snapshot.
            if !repairs_files {
                replica.raft.report_snapshot(to, false);
            }
            return;
        };
        test_assert!(self.checks, index <= replica.raft.commit(), "a follower installs a snapshot as committed");
        test_assert!(
            self.checks,
            replica.raft.agrees(index, index_term),
            "the appends after a snapshot must match its term"
        );
        let lease = Lease {
            node,
            index,
            index_term,
            conf,
            pinned,
            repairs_files,
            silent_ticks: 0,
            is_unreadable: false,
            first_base: replica.machine.log.first_base(),
            outdated_since: None,
        };
        replica.transfer.leases.insert(to, lease);
        // Even a quiescent leader needs ticks to repeat the offer and to expire the lease.
        self.ticking.insert(group);
        let text = format!("offering broker {node} a snapshot of {} up to entry {index}", self.name_of(group));
        cx.out.event(Event::Progress(text));
        self.offer(group, to);
    }

    pub(crate) fn offer(&mut self, group: RaftGroupId, to: ReplicaId) {
        let Some(replica) = self.running.get(&group) else { return };
        let Some(lease) = replica.transfer.leases.get(&to) else { return };
        let offer = Offer {
            term: replica.raft.term(),
            index_term: lease.index_term,
            conf: lease.conf.encode(),
            manifest: lease.pinned.manifest.encode(),
        };
        let (node, message) = (lease.node, message(replica, to, lease.index, SnapshotBody::Offer(offer)));
        self.send_snapshot_message(node, message);
    }

    /// Ends a member's lease and unpins its files.
    pub(crate) fn end_lease(&mut self, group: RaftGroupId, to: ReplicaId) {
        self.pulls.retain_queued(|pull| (pull.group, pull.to) != (group, to));
        let Some(replica) = self.running.get_mut(&group) else { return };
        if let Some(lease) = replica.transfer.leases.remove(&to) {
            replica.horizon.forget(to);
            replica.machine.log.unpin_snapshot(&lease.pinned);
            self.disk_pending.insert(group);
        }
    }

    /// Ends a member's lease and, unless it was for a repair, reports the outcome to Raft.
    pub(crate) fn finish_transfer(&mut self, group: RaftGroupId, to: ReplicaId, installed: bool) {
        let repairs_files =
            self.running.get(&group).and_then(|replica| replica.transfer.lease_of(to)).is_some_and(|lease| lease.0);
        self.end_lease(group, to);
        if let Some(replica) = self.running.get_mut(&group).filter(|_| !repairs_files) {
            replica.raft.report_snapshot(to, installed);
            self.dirty.insert(group);
        }
    }

    /// Advances a replica's leases by one tick. Ends those whose member has caught up or timed out, or whose files are
    /// unreadable, and repeats offers that got no response.
    pub(crate) fn tick_leases(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let Some(replica) = self.running.get_mut(&group) else { return };
        let leading = replica.raft.leading();
        let never_ends = cx.config.mutants.planted(Mutant::LeaseNeverEnds);
        let is_damaged = replica.is_damaged();
        let (mut ended, mut to_reoffer) = (Vec::new(), Vec::new());
        let mut unreadable = Vec::new();
        for (to, lease) in replica.transfer.leases.iter_mut() {
            lease.silent_ticks += 1;
            if never_ends {
                continue;
            }
            // A member under repair already has the entries, so its match index does not show that it has the files.
            let has_all = !lease.repairs_files && replica.raft.has_matched(*to, lease.index);
            // A move that was cancelled or changed has removed the member.
            if !leading || has_all || !replica.raft.conf().contains(*to) {
                replica.transfer.failures.forget(*to);
                ended.push((*to, lease.node, true));
            } else if lease.is_unreadable && is_damaged {
                unreadable.push(*to);
            } else if lease.silent_ticks >= limit {
                // A follower that has died would otherwise pin the files and the entries after them forever.
                ended.push((*to, lease.node, false));
            } else if lease.silent_ticks % COPY_RETRY_TICKS == 0 {
                to_reoffer.push(*to);
            }
        }
        for to in unreadable {
            backoff::note_failure(self, group, to, cx);
            self.finish_transfer(group, to, false);
        }
        for (to, node, succeeded) in ended {
            if !succeeded {
                cx.out.event(Event::Sometimes(coverage::LEASE_EXPIRED));
                let text = format!(
                    "the snapshot transfer of {} to broker {node} timed out; it restarts when that broker \
                     responds again",
                    self.name_of(group)
                );
                cx.out.event(Event::Note(text));
            }
            self.finish_transfer(group, to, succeeded);
        }
        for to in to_reoffer {
            self.offer(group, to);
        }
    }

    /// Queues a member's pull and renews its lease. Returns `false` if the pull is invalid.
    pub(crate) fn handle_pull(&mut self, pull: Pull) -> bool {
        let class = self.copy_class(pull.group, pull.to);
        let Some(replica) = self.running.get_mut(&pull.group) else { return true };
        let Some(lease) = replica.transfer.leases.get_mut(&pull.to).filter(|lease| lease.index == pull.index) else {
            // The pull is stale or its lease has ended. The member will get a new offer.
            return true;
        };
        // Only pinned files are safe from removal during the read, and the limits bound its memory and its position.
        if !lease.pinned.has(pull.file) || pull.len == 0 || pull.len > COPY_PIECE_BYTES_MAX || pull.at > u64::MAX / 2 {
            return false;
        }
        lease.silent_ticks = 0;
        let same = |other: &&Pull| (other.group, other.to) == (pull.group, pull.to);
        let Pulls { waiting, throttled, reading, .. } = &mut self.pulls;
        let mut of_lease = waiting.iter().chain(throttled.iter().flatten()).chain(reading.values()).filter(same);
        let known = of_lease.clone().any(|other| *other == pull);
        // The follower repeats its pulls, so a slow disk or a throttle would let the queue grow without limit.
        if !known && of_lease.nth(2 * COPY_PULLS_MAX).is_none() {
            class.map_or(waiting, |class| &mut throttled[class as usize]).push_back(pull);
        }
        true
    }

    /// Starts reading queued pulls, up to `COPY_READS_MAX` at a time.
    pub(crate) fn serve_pulls(&mut self) {
        for (queue, class) in self.pulls.throttled.iter_mut().zip([CopyClass::Requested, CopyClass::Automatic]) {
            while queue.front().is_some_and(|pull| self.throttles.outgoing.admit(class, pull.len)) {
                self.pulls.waiting.extend(queue.pop_front());
            }
        }
        while self.pulls.reading.len() < COPY_READS_MAX {
            let Some(pull) = self.pulls.waiting.pop_front() else { return };
            let Some(replica) = self.running.get_mut(&pull.group) else { continue };
            let lease = replica.transfer.leases.get(&pull.to).filter(|lease| lease.pinned.has(pull.file));
            let Some(lease) = lease else { continue };
            let len = lease.pinned.len_on_disk(pull.file, pull.at, pull.len.into());
            if len == 0 {
                self.send_piece(pull, Bytes::new());
            } else {
                let copy = SnapshotReadId(self.pulls.next);
                self.pulls.next += 1;
                replica.machine.log.read_pinned(copy, pull.file, pull.at, len);
                self.pulls.reading.insert(copy, pull);
                self.disk_pending.insert(pull.group);
            }
        }
    }

    /// Sends a piece that was read. After a failed read nothing is sent, and the next tick ends the lease.
    pub(crate) fn piece_read(&mut self, copy: SnapshotReadId, bytes: Option<Bytes>) {
        if let Some(pull) = self.pulls.reading.remove(&copy) {
            self.send_piece(pull, bytes.unwrap_or_default());
        }
    }

    /// Sends a piece, given the part of it that was `read` from disk.
    fn send_piece(&mut self, pull: Pull, read: Bytes) {
        let Some(replica) = self.running.get_mut(&pull.group) else { return };
        let Some(lease) = replica.transfer.leases.get_mut(&pull.to) else { return };
        let bytes = lease.pinned.complete_read(pull.file, pull.at, pull.len.into(), read);
        if bytes.len() != pull.len as usize {
            // The lease may have been replaced during the read, and must not fail for a file of its predecessor.
            lease.is_unreadable |= lease.pinned.has(pull.file);
            return;
        }
        let body = SnapshotBody::Piece { file: pull.file.raw(), at: pull.at, bytes };
        let (node, message) = (lease.node, message(replica, pull.to, pull.index, body));
        self.send_snapshot_message(node, message);
    }
}

impl Replicas {
    pub(in crate::replica) fn check_pulls(&self) {
        let Pulls { waiting, reading, next, .. } = &self.pulls;
        assert!(reading.len() <= COPY_READS_MAX, "concurrent snapshot reads are bounded");
        for (copy, pull) in reading {
            let reads = self.get(pull.group).is_some_and(|replica| !replica.machine.log.check_is_idle());
            assert!(copy.0 < *next && reads, "a piece being read has a disk operation in flight");
        }
        for pull in waiting {
            let lease = self.get(pull.group).and_then(|replica| replica.transfer.leases.get(&pull.to));
            assert!(lease.is_some_and(|lease| lease.index == pull.index), "every queued pull has a matching lease");
        }
        let all = || waiting.iter().chain(reading.values());
        assert!(all().all(|pull| all().filter(|other| *other == pull).count() == 1), "no pull is queued twice");
    }
}
