//! Checkpoint files for followers that are too far behind: the leader pins and reads them, the follower asks for them and
//! installs them.
//!
//! A leader's Raft group says that a member needs a snapshot; the leader then pins the files of its last checkpoint for it
//! under a **lease**, which lives as long as the member asks for something now and then. The member pulls them piece by piece,
//! syncs them, and puts one mark into its journal that makes them the whole of its replica; only then does its Raft group hear
//! of the snapshot, and answers it. Bytes that do not fit are dropped and counted.
//!
//! Does not know what is in a file ([`crate::log::SnapshotReceiver`] does), nor why a member needs it ([`crate::raft`] does).

mod check;
mod receive;
mod send;

use std::collections::{BTreeMap, BTreeSet};

use super::{Cx, Replica, Replicas};
use crate::config::Config;
use crate::disk::DiskCommand;
use crate::event::Event;
use crate::id::{FileId, FileIds, Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::Ticket;
use crate::limits::PINNED_WINDOW_BUDGETS;
use crate::log::Progress;
use crate::peer::{CopyBody, CopyMessage};
use crate::raft::RaftGroup;
pub(crate) use receive::Installed;
use receive::{Download, Installing};
pub(crate) use send::Pulls;
use send::{Lease, Pull};

/// What one replica copies, as leader or as follower.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    leases: BTreeMap<ReplicaId, Lease>,
    download: Option<Box<Download>>,
    installing: Option<Box<Installing>>,
}

impl Transfer {
    /// Whether no files are on their way, to or from this replica.
    pub(crate) fn is_idle(&self) -> bool {
        self.leases.is_empty() && self.download.is_none() && self.installing.is_none()
    }

    /// Whether a mark of copied files is on its way to the disk.
    pub(crate) fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Whether it is a mark of files that take the place of damaged ones.
    pub(crate) fn is_repairing(&self) -> bool {
        self.installing.as_ref().is_some_and(|installing| installing.repairs_files)
    }

    /// Whether all files are here, but of a checkpoint before this entry.
    pub(crate) fn is_behind(&self, applied: Index) -> bool {
        let download = self.download.as_ref();
        download
            .is_some_and(|download| download.files.progress() == Progress::Ready && download.offered.index < applied)
    }

    /// Whether files are on their way that may become useful.
    pub(crate) fn arrives(&self, applied: Index, term: Term, limit: u32) -> bool {
        self.download.as_ref().is_some_and(|download| {
            let forgotten = download.quiet >= limit;
            match download.files.progress() {
                Progress::Going => download.offered.term >= term && !forgotten,
                Progress::Ready => download.offered.index >= applied && !forgotten,
                Progress::Failed(_) => false,
            }
        })
    }

    /// The lease of a member: whether it is for a repair, and what it covers.
    pub(crate) fn lease_of(&self, to: ReplicaId) -> Option<(bool, Index)> {
        self.leases.get(&to).map(|lease| (lease.repairs_files, lease.index))
    }

    /// The members for which files are pinned for a repair.
    pub(crate) fn repairing_members(&self) -> impl Iterator<Item = ReplicaId> {
        self.leases.iter().filter(|(_, lease)| lease.repairs_files).map(|(to, _)| *to)
    }

    /// Whether that mark is durable.
    pub(crate) fn is_installed(&self, durable: Ticket) -> bool {
        self.installing.as_ref().is_some_and(|installing| installing.ticket <= durable)
    }

    /// Every file that is being made, or was made and is not installed yet.
    pub(crate) fn files(&self) -> BTreeSet<FileId> {
        let arriving = self.download.iter().flat_map(|download| download.files.files());
        arriving.chain(self.installing.iter().flat_map(|installing| installing.received.files())).collect()
    }

    /// What is wanted of the disk.
    pub(crate) fn commands(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        if let Some(download) = &mut self.download {
            download.files.commands(ids, out);
        }
    }

    /// Whether the log stays the one it is.
    pub(super) fn replaces_nothing(&self) -> bool {
        self.download.is_none() && self.installing.is_none()
    }

    fn has_leases(&self) -> bool {
        !self.leases.is_empty()
    }

    /// For checks: how many leases ought to have ended: this replica does not lead, the member has all that the files cover, or it was
    /// silent for twice as many ticks as it may be. Only for a moment.
    pub(crate) fn overdue(&self, raft: &RaftGroup, limit: u32) -> u64 {
        let over = |(to, lease): &(&ReplicaId, &Lease)| {
            let has_all = !lease.repairs_files && raft.has_matched(**to, lease.index);
            !raft.leading() || has_all || lease.silent > limit.saturating_mul(2)
        };
        self.leases.iter().filter(over).count() as u64
    }

    /// What the pinned checkpoints cover.
    fn pinned(&self) -> Vec<Index> {
        self.leases.values().map(|lease| lease.index).collect()
    }
}

pub(crate) fn message(replica: &Replica, to: ReplicaId, index: Index, body: CopyBody) -> CopyMessage {
    CopyMessage { group: replica.raft.id(), from: replica.raft.replica(), to, index, body }
}

impl Replicas {
    /// Another replica said something about files.
    pub(crate) fn copy_message(&mut self, node: NodeId, message: CopyMessage, cx: &mut Cx<'_>) {
        let CopyMessage { group, from, to, index, body } = message;
        let Some(replica) = self.running.get_mut(&group) else { return };
        if replica.raft.validate_sender(node, group, from, to).is_err() {
            return self.misfit(group, node, cx);
        }
        let fits = match body {
            CopyBody::Offer(offer) => self.offered(group, (node, from, to), index, &offer, cx),
            CopyBody::Pull { file, at, len } => match FileId::from_raw(file) {
                Some(file) => self.pulled(Pull { group, to: from, index, file, at, len }),
                None => false,
            },
            CopyBody::Piece { file, at, bytes } => self.piece(group, from, index, (file, at, bytes), cx),
            CopyBody::Busy => {
                if let Some(lease) = replica.transfer.leases.get_mut(&from).filter(|lease| lease.index == index) {
                    lease.silent = 0;
                }
                true
            }
            CopyBody::Failed => {
                if replica.transfer.leases.get(&from).is_some_and(|lease| lease.index == index) {
                    self.report(group, from, false);
                    // Perhaps what it was given is not what was written.
                    self.scrub(group);
                }
                true
            }
            CopyBody::Want => self.wanted(group, node, from, index, cx),
            CopyBody::HowCompacted => {
                self.say_how_compacted(group, node, from, index);
                true
            }
            CopyBody::Compacted(to) => {
                replica.horizon.said(from, to);
                true
            }
            CopyBody::Had => {
                replica.has_repaired(from);
                if replica.transfer.lease_of(from).is_some_and(|(repairs_files, _)| repairs_files) {
                    self.end_lease(group, from);
                }
                true
            }
        };
        if !fits {
            self.misfit(group, node, cx);
        }
    }

    fn misfit(&mut self, group: RaftGroupId, node: NodeId, cx: &mut Cx<'_>) {
        self.pulls.refused += 1;
        cx.out.event(Event::Note(format!("a message about files of group {group} from {node} does not fit")));
    }

    /// A tick of everything that is being copied.
    pub(crate) fn copy_tick(&mut self, cx: &mut Cx<'_>) {
        let busy = |replica: &&Replica| replica.transfer.has_leases() || replica.transfer.download.is_some();
        let ticking = self.ticking.iter().filter_map(|group| self.get(*group));
        let groups: Vec<RaftGroupId> = ticking.filter(busy).map(|replica| replica.raft.id()).collect();
        for group in groups {
            self.tick_leases(group, cx);
            self.tick_download(group, cx);
        }
    }

    /// Lets go of entries in memory while all groups together hold more than the budget. The largest give first.
    pub(crate) fn trim_windows(&mut self, config: &Config) {
        let budget = config.settings.window_bytes;
        if self.window_bytes <= self.window_full_at.max(budget) {
            // After a peak the budget holds again.
            self.window_full_at = self.window_full_at.min(self.window_bytes + budget / 4);
            return;
        }
        let mut sizes: Vec<u64> = self.running.values().map(|replica| replica.raft.window_bytes()).collect();
        sizes.sort_unstable();
        // To a little less, so that it is not done for every entry.
        let (mut left, mut cap) = (budget / 4 * 3, 0);
        for (at, size) in sizes.iter().enumerate() {
            cap = left / (sizes.len() - at) as u64;
            if *size > cap {
                break;
            }
            left -= size;
        }
        let feeds =
            |(_, replica): &(RaftGroupId, &Replica)| replica.transfer.has_leases() || replica.raft.feeds_copiers();
        let feeding = self.iter().filter(feeds).count() as u64;
        let pinned_bytes = (budget.saturating_mul(PINNED_WINDOW_BUDGETS) / feeding.max(1)).max(cap);
        self.window_bytes = 0;
        let level = self.level();
        for (group, replica) in &mut self.running {
            // Where followers copy files, it may be that only another checkpoint lets go of more.
            if !replica.raft.trim(cap, &replica.transfer.pinned(), pinned_bytes) {
                replica.begin_checkpoint(level);
                self.disk_pending.insert(*group);
            }
            self.window_bytes += replica.raft.window_bytes();
        }
        // What cannot be let go of yet is not looked at again for every entry.
        self.window_full_at = self.window_bytes + budget / 4;
    }
}
