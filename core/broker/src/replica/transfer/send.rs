//! The leader's side of a copy: files are pinned for a follower, and read piece by piece as it asks for them.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::super::{Cx, Replicas};
use super::message;
use crate::coverage;
use crate::event::Event;
use crate::id::{FileId, Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::limits::{COPY_PIECE_BYTES_MAX, COPY_PULLS_MAX, COPY_READS_MAX, COPY_RETRY_TICKS, LEASE_ELECTIONS};
use crate::log::{CopyId, PinnedSnapshot};
use crate::mutants::Mutant;
use crate::peer::{CopyBody, Offer};
use crate::raft::Conf;

/// Files pinned for a member.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(super) node: NodeId,
    pub(crate) index: Index,
    index_term: Term,
    /// The configuration there.
    conf: Conf,
    pub(super) pinned: PinnedSnapshot,
    /// It needs them for its repair, and not to follow.
    pub(crate) repairs_files: bool,
    /// Ticks since the member said something.
    pub(crate) silent: u32,
}

/// A piece that a member asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pull {
    pub(crate) group: RaftGroupId,
    pub(crate) to: ReplicaId,
    pub(crate) index: Index,
    pub(crate) file: FileId,
    pub(crate) at: u64,
    pub(crate) len: u32,
}

/// Pieces that members of all groups asked for: some are being read, the others wait in line.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    waiting: VecDeque<Pull>,
    reading: BTreeMap<CopyId, Pull>,
    next: u64,
    /// Messages that did not fit.
    pub(crate) refused: u64,
}

impl Pulls {
    /// For checks: whether a member waits for a piece, and none is read although there is room.
    pub(crate) fn is_stalled(&self) -> bool {
        !self.waiting.is_empty() && self.reading.len() < COPY_READS_MAX
    }

    /// The group is gone: nothing of it is read any more.
    pub(crate) fn forget(&mut self, group: RaftGroupId) {
        self.waiting.retain(|pull| pull.group != group);
        self.reading.retain(|_, pull| pull.group != group);
    }
}

impl Replicas {
    /// A member needs more than is in memory: it is offered the files of the last checkpoint.
    pub(crate) fn offer_files(
        &mut self,
        group: RaftGroupId,
        node: NodeId,
        to: ReplicaId,
        repairs_files: bool,
        cx: &mut Cx<'_>,
    ) {
        self.end_lease(group, to);
        let Some(replica) = self.running.get_mut(&group) else { return };
        let Some(pinned) = replica.machine.log.pin_snapshot() else {
            if !repairs_files {
                replica.raft.report_snapshot(to, false);
            }
            return;
        };
        let (index, index_term, conf) = (replica.marked, replica.marked_term, replica.marked_conf.clone());
        let lease = Lease { node, index, index_term, conf, pinned, repairs_files, silent: 0 };
        replica.transfer.leases.insert(to, lease);
        let text =
            format!("broker {node} needs files of {} up to entry {}", self.name_of(group), self.running[&group].marked);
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
        let (node, message) = (lease.node, message(replica, to, lease.index, CopyBody::Offer(offer)));
        self.send_files(node, message);
    }

    /// The files pinned for a member are needed no more.
    pub(crate) fn end_lease(&mut self, group: RaftGroupId, to: ReplicaId) {
        self.pulls.waiting.retain(|pull| (pull.group, pull.to) != (group, to));
        let Some(replica) = self.running.get_mut(&group) else { return };
        if let Some(lease) = replica.transfer.leases.remove(&to) {
            replica.horizon.forget(to);
            replica.machine.log.unpin_snapshot(&lease.pinned);
            self.disk_pending.insert(group);
        }
    }

    pub(crate) fn report(&mut self, group: RaftGroupId, to: ReplicaId, installed: bool) {
        let repairs_files =
            self.running.get(&group).and_then(|replica| replica.transfer.lease_of(to)).is_some_and(|lease| lease.0);
        self.end_lease(group, to);
        if let Some(replica) = self.running.get_mut(&group).filter(|_| !repairs_files) {
            replica.raft.report_snapshot(to, installed);
            self.dirty.insert(group);
        }
    }

    /// A tick of every lease: members that have what they need, or are silent, need the files no more.
    pub(crate) fn tick_leases(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let Some(replica) = self.running.get_mut(&group) else { return };
        let leading = replica.raft.leading();
        let for_ever = cx.config.mutants.planted(Mutant::LeaseNeverEnds);
        let (mut over, mut again) = (Vec::new(), Vec::new());
        for (to, lease) in &mut replica.transfer.leases {
            lease.silent += 1;
            if for_ever {
                continue;
            }
            if !leading || (!lease.repairs_files && replica.raft.has_matched(*to, lease.index)) {
                over.push((*to, lease.node, true));
            } else if lease.silent >= limit {
                over.push((*to, lease.node, false));
            } else if lease.silent % COPY_RETRY_TICKS == 0 {
                again.push(*to);
            }
        }
        for (to, node, fine) in over {
            if !fine {
                cx.out.event(Event::Sometimes(coverage::LEASE_EXPIRED));
                let text = format!("broker {node} asks for files of {} no more", self.name_of(group));
                cx.out.event(Event::Note(text));
            }
            self.report(group, to, fine);
        }
        for to in again {
            self.offer(group, to);
        }
    }

    pub(crate) fn pulled(&mut self, pull: Pull) -> bool {
        let Some(replica) = self.running.get_mut(&pull.group) else { return true };
        let Some(lease) = replica.transfer.leases.get_mut(&pull.to).filter(|lease| lease.index == pull.index) else {
            // Late, or the lease is over: another offer comes.
            return true;
        };
        if !lease.pinned.has(pull.file) || pull.len == 0 || pull.len > COPY_PIECE_BYTES_MAX || pull.at > u64::MAX / 2 {
            return false;
        }
        lease.silent = 0;
        let same = |other: &&Pull| (other.group, other.to) == (pull.group, pull.to);
        let mut of_lease = self.pulls.waiting.iter().chain(self.pulls.reading.values()).filter(same);
        let known = of_lease.clone().any(|other| *other == pull);
        if !known && of_lease.nth(2 * COPY_PULLS_MAX).is_none() {
            self.pulls.waiting.push_back(pull);
        }
        true
    }

    /// Reads what members asked for, a few pieces at a time.
    pub(crate) fn serve_pulls(&mut self) {
        while self.pulls.reading.len() < COPY_READS_MAX {
            let Some(pull) = self.pulls.waiting.pop_front() else { return };
            let Some(replica) = self.running.get_mut(&pull.group) else { continue };
            let pinned = replica.transfer.leases.get(&pull.to).is_some_and(|lease| lease.pinned.has(pull.file));
            if pinned {
                let copy = CopyId(self.pulls.next);
                self.pulls.next += 1;
                replica.machine.log.copy(copy, pull.file, pull.at, u64::from(pull.len));
                self.pulls.reading.insert(copy, pull);
                self.disk_pending.insert(pull.group);
            }
        }
    }

    /// A piece was read. What cannot be read is not answered: the member asks again, or its lease ends.
    pub(crate) fn piece_read(&mut self, copy: CopyId, bytes: Option<Bytes>) {
        let Some(pull) = self.pulls.reading.remove(&copy) else { return };
        let Some(replica) = self.running.get(&pull.group) else { return };
        let Some(lease) = replica.transfer.leases.get(&pull.to) else { return };
        let Some(bytes) = bytes.filter(|bytes| bytes.len() == pull.len as usize) else { return };
        let body = CopyBody::Piece { file: pull.file.raw(), at: pull.at, bytes };
        let (node, message) = (lease.node, message(replica, pull.to, pull.index, body));
        self.send_files(node, message);
    }
}

impl Replicas {
    pub(in crate::replica) fn check_pulls(&self) {
        let Pulls { waiting, reading, next, .. } = &self.pulls;
        assert!(reading.len() <= COPY_READS_MAX, "few pieces are read at a time");
        for (copy, pull) in reading {
            let reads = self.get(pull.group).is_some_and(|replica| !replica.machine.log.check_is_idle());
            assert!(copy.0 < *next && reads, "a piece that is read is at the disk");
        }
        for pull in waiting {
            let lease = self.get(pull.group).and_then(|replica| replica.transfer.leases.get(&pull.to));
            assert!(lease.is_some_and(|lease| lease.index == pull.index), "pieces wait under a lease");
        }
        let all = || waiting.iter().chain(reading.values());
        assert!(all().all(|pull| all().filter(|other| *other == pull).count() == 1), "a piece is read once");
    }
}
