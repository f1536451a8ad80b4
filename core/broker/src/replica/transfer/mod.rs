//! Snapshot transfer, for followers that need entries that the leader no longer has in memory. A snapshot is the set of
//! files of the leader's last checkpoint. A leader that has no disk space for a checkpoint offers its current state
//! instead, and serves the unwritten parts from memory.
//!
//! When Raft reports that a member needs a snapshot, the leader pins those files under a **lease** and offers them. The
//! lease lasts as long as the follower keeps sending requests. The follower pulls the files piece by piece, syncs them,
//! and writes one checkpoint record that atomically replaces its state and log. Only then is the snapshot passed to
//! Raft, which responds to the leader. Invalid messages are dropped and counted.
//!
//! [`crate::log::SnapshotReceiver`] handles the contents of the files, and [`crate::raft`] decides when a member needs
//! a snapshot.

mod backoff;
mod check;
mod receive;
mod send;
mod throttle;

pub(crate) use throttle::Bucket;

use std::collections::BTreeSet;

use super::{Cx, Replica, Replicas};
use crate::collections::{CollectTree, SharedSort, VecMap};
use crate::config::Config;
use crate::disk::DiskCommand;
use crate::event::Event;
use crate::id::{FileId, FileIds, Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::Ticket;
use crate::limits::PINNED_WINDOW_BUDGETS;
use crate::log::{Progress, SnapshotReceiver};
use crate::peer_protocol::{SnapshotBody, SnapshotMessage};
use crate::raft::RaftGroup;
use backoff::Failures;
use receive::{Download, Installing};
pub(crate) use receive::{Installed, bytes, replan_download};
pub(crate) use send::Pulls;
use send::{Lease, Pull};
pub(crate) use throttle::Throttles;

/// The snapshot transfers of one replica, as leader or as follower.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    leases: VecMap<ReplicaId, Lease>,
    /// The index of the latest snapshot from memory. No older checkpoint is offered, because a follower ignores an
    /// offer that is older than its download.
    memory_index: Index,
    pub(super) failures: Failures,
    download: Option<Box<Download>>,
    installing: Option<Box<Installing>>,
}

impl Transfer {
    /// Returns whether no transfer to or from this replica is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.leases.is_empty() && self.download.is_none() && self.installing.is_none()
    }

    /// Returns whether the checkpoint record of a downloaded snapshot is being written.
    pub(crate) fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Returns whether the snapshot being installed replaces damaged files.
    pub(crate) fn is_repairing(&self) -> bool {
        self.installing.as_ref().is_some_and(|installing| installing.repairs_files)
    }

    /// Returns whether a snapshot is fully downloaded but does not cover `applied`.
    pub(crate) fn is_behind(&self, applied: Index) -> bool {
        let download = self.download.as_ref();
        download
            .is_some_and(|download| download.files.progress() == Progress::Ready && download.offered.index < applied)
    }

    /// Returns whether a download is in flight that may still be usable.
    pub(crate) fn has_usable_download(&self, applied: Index, term: Term, limit: u32) -> bool {
        self.download.as_ref().is_some_and(|download| {
            let expired = download.idle_ticks >= limit;
            match download.files.progress() {
                Progress::Going => download.offered.term >= term && !expired,
                Progress::Ready => download.offered.index >= applied && !expired,
                Progress::Failed(_) => false,
            }
        })
    }

    /// Returns the receiver of the snapshot that is being downloaded.
    pub(crate) fn download_files(&self) -> Option<&SnapshotReceiver> {
        self.download.as_ref().map(|download| &download.files)
    }

    /// Returns a member's lease: whether it is for a repair, and its snapshot index.
    pub(crate) fn lease_of(&self, to: ReplicaId) -> Option<(bool, Index)> {
        self.leases.get(&to).map(|lease| (lease.repairs_files, lease.index))
    }

    /// Returns the members that hold a lease for a repair.
    pub(crate) fn repairing_members(&self) -> impl Iterator<Item = ReplicaId> {
        self.leases.iter().filter(|(_, lease)| lease.repairs_files).map(|(to, _)| *to)
    }

    /// Returns whether the checkpoint record of the snapshot being installed is durable.
    pub(crate) fn is_installed(&self, durable: Ticket) -> bool {
        self.installing.as_ref().is_some_and(|installing| installing.ticket <= durable)
    }

    /// Returns the files of snapshots that are being downloaded or installed.
    pub(crate) fn files(&self) -> BTreeSet<FileId> {
        let downloading = self.download.iter().flat_map(|download| download.files.files());
        downloading.chain(self.installing.iter().flat_map(|installing| installing.received.files())).collect_set()
    }

    /// Appends the download's pending disk commands to `out`.
    pub(crate) fn commands(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        if let Some(download) = &mut self.download {
            download.files.commands(ids, out);
        }
    }

    /// Returns whether no incoming snapshot is about to replace the log.
    pub(super) fn replaces_nothing(&self) -> bool {
        self.download.is_none() && self.installing.is_none()
    }

    fn has_leases(&self) -> bool {
        !self.leases.is_empty()
    }

    /// For checks: the number of leases that should have ended, because this replica is not the leader, the member has
    /// caught up, or it has been silent for twice `limit`. Nonzero only briefly.
    pub(crate) fn overdue(&self, raft: &RaftGroup, limit: u32) -> u64 {
        let should_end = |(to, lease): &(&ReplicaId, &Lease)| {
            let has_all = !lease.repairs_files && raft.has_matched(**to, lease.index);
            !raft.leading() || has_all || lease.silent_ticks > limit.saturating_mul(2)
        };
        self.leases.iter().filter(should_end).count() as u64
    }

    /// Returns the index of each pinned checkpoint.
    fn pinned(&self) -> Vec<Index> {
        self.leases.values().map(|lease| lease.index).collect()
    }
}

pub(crate) fn message(replica: &Replica, to: ReplicaId, index: Index, body: SnapshotBody) -> SnapshotMessage {
    SnapshotMessage { group: replica.raft.id(), from: replica.raft.replica(), to, index, body }
}

impl Replicas {
    /// Handles a snapshot message from a replica on `node`.
    pub(crate) fn receive_snapshot_message(&mut self, node: NodeId, message: SnapshotMessage, cx: &mut Cx<'_>) {
        let SnapshotMessage { group, from, to, index, body } = message;
        let Some(replica) = self.running.get_mut(&group) else { return };
        if replica.raft.validate_sender(node, group, from, to).is_err() {
            return ignore_stranger(self);
        }
        let valid = match body {
            SnapshotBody::Offer(offer) => self.handle_offer(group, (node, from, to), index, &offer, cx),
            SnapshotBody::Pull { file, at, len } => match FileId::from_raw(file) {
                Some(file) => self.handle_pull(Pull { group, to: from, index, file, at, len }),
                None => false,
            },
            SnapshotBody::Piece { file, at, bytes } => self.handle_piece(group, from, index, (file, at, bytes), cx),
            SnapshotBody::Busy => {
                if let Some(lease) = replica.transfer.leases.get_mut(&from).filter(|lease| lease.index == index) {
                    lease.silent_ticks = 0;
                }
                true
            }
            SnapshotBody::Failed => {
                // The delayed failure of an earlier transfer must not end the current lease.
                if replica.transfer.leases.get(&from).is_some_and(|lease| lease.index == index) {
                    backoff::note_failure(self, group, from, cx);
                    self.finish_transfer(group, from, false);
                    // The transfer may have failed because this replica's own files are damaged.
                    self.scrub_first(group);
                }
                true
            }
            SnapshotBody::Want => self.handle_repair_request(group, node, from, index, cx),
            SnapshotBody::HowCompacted => {
                self.report_compacted_offset(group, node, from, index);
                true
            }
            SnapshotBody::Compacted(to) => {
                replica.horizon.reported(from, to);
                true
            }
            SnapshotBody::Had => {
                replica.member_repaired(from);
                replica.transfer.failures.forget(from);
                // A lease for catching up must end through `finish_transfer`, or Raft would keep waiting for its
                // outcome.
                if replica.transfer.lease_of(from).is_some_and(|(repairs_files, _)| repairs_files) {
                    self.end_lease(group, from);
                }
                true
            }
            // The broker passes these to the rebuild.
            SnapshotBody::Repair(_) => false,
        };
        if !valid {
            self.reject_message(group, node, cx);
        }
    }

    fn reject_message(&mut self, group: RaftGroupId, node: NodeId, cx: &mut Cx<'_>) {
        self.pulls.refused += 1;
        let name = self.name_of(group);
        cx.out.event(Event::Note(format!("rejected an invalid snapshot message for {name} from broker {node}")));
    }

    /// Advances every lease and download by one tick.
    pub(crate) fn snapshot_tick(&mut self, cx: &mut Cx<'_>) {
        if !self.tick_round.is_new() {
            return;
        }
        let busy = |replica: &&Replica| replica.transfer.has_leases() || replica.transfer.download.is_some();
        let ticking = self.ticking.iter().filter_map(|group| self.get(*group));
        let groups: Vec<RaftGroupId> = ticking.filter(busy).map(|replica| replica.raft.id()).collect();
        for group in groups {
            self.tick_leases(group, cx);
            self.tick_download(group, cx);
        }
    }

    /// Trims in-memory Raft entries when their total size exceeds the budget. The largest windows are trimmed first.
    /// Leaders keep the entries that their in-sync followers need.
    pub(crate) fn trim_windows(&mut self, config: &Config) {
        let budget = config.settings.window_bytes;
        if self.window_bytes <= self.window_full_at.max(budget) {
            // Lower the threshold again after a peak.
            self.window_full_at = self.window_full_at.min(self.window_bytes + budget / 4);
            return;
        }
        let mut sizes: Vec<u64> = self.running.values().map(|replica| replica.raft.window_bytes()).collect();
        sizes.shared_sort();
        // Trim to three quarters of the budget, so that this does not run for every entry.
        let (mut left, mut cap) = (budget / 4 * 3, 0);
        for (at, size) in sizes.iter().enumerate() {
            cap = left / (sizes.len() - at) as u64;
            if *size > cap {
                break;
            }
            left -= size;
        }
        let feeds = |(_, replica): &(RaftGroupId, &Replica)| {
            replica.transfer.has_leases() || replica.raft.is_sending_snapshot()
        };
        let feeding = self.iter().filter(feeds).count() as u64;
        let pinned_bytes = (budget.saturating_mul(PINNED_WINDOW_BUDGETS) / feeding.max(1)).max(cap);
        self.window_bytes = 0;
        let level = self.level();
        for (group, replica) in &mut self.running {
            let keep_bytes = cap.max(self.follower_lag.bytes_to_keep(&replica.raft));
            // Entries kept for followers that are downloading a snapshot may only be released by a newer checkpoint.
            if !replica.raft.trim(keep_bytes, &replica.transfer.pinned(), pinned_bytes) {
                replica.begin_checkpoint(level);
                self.disk_pending.insert(*group);
            }
            self.follower_lag.update(&replica.raft);
            self.window_bytes += replica.raft.window_bytes();
        }
        // Raise the threshold, so that entries that cannot be trimmed yet are not rescanned for every new entry.
        self.window_full_at = self.window_bytes + budget / 4;
    }
}

/// Counts a message from or for a replica that this one does not know. That is no reason for a warning: during a
/// move, the brokers learn of new and removed replicas at different times, and the sender tries again.
pub(super) fn ignore_stranger(replicas: &mut Replicas) {
    replicas.pulls.refused += 1;
}
