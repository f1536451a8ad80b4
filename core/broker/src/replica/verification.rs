//! The proof that lets a move remove a voter: one of the replicas that remain reports that it is intact.
//!
//! Silence proves nothing, because a new leader has no reports yet, and damage goes unnoticed until it is read. A
//! replica that the move has added has just verified what it copied, and responds at once. If no such replica is ready,
//! the older ones first read all their segments. Any damage that they find is repaired while the others are still
//! members.

use std::collections::VecDeque;

use super::transfer::message;
use super::{Cx, Replicas};
use crate::collections::VecMap;
use crate::id::{Index, RaftGroupId, ReplicaId};
use crate::limits::{COPY_READS_MAX, COPY_RETRY_TICKS};
use crate::log::{Peer, UrgentScrub};
use crate::peer_protocol::{RepairMessage, SnapshotBody};
use crate::time::{Duration, Instant};

/// One replica's part in the proof. A move is identified by the controller log index of its latest change.
#[derive(Default, Debug)]
pub(super) struct Verification {
    /// The move for which this replica has read all its segments.
    reread_for: Option<Index>,
    /// Leader only: the members' latest reports.
    intact: VecMap<ReplicaId, (Index, Instant)>,
    /// Leader only: when it may repeat its requests.
    next_request: Instant,
}

impl Verification {
    pub(super) fn note_intact(&mut self, member: ReplicaId, index: Index, now: Instant) {
        self.intact.insert(member, (index, now));
    }

    /// Returns whether one of `members` has recently reported for this move that it is intact.
    pub(super) fn has_report(&self, members: &[ReplicaId], index: Index, cx: &Cx<'_>) -> bool {
        let ttl = cx.config.settings.damage_report_ttl();
        let mut reports = members.iter().filter_map(|member| self.intact.get(member));
        // A report for an earlier target, or an old one, says nothing about the damage that has been found since.
        reports.any(|(of, at)| *of == index && cx.now.mono.since(*at) <= ttl)
    }
}

#[derive(Debug)]
struct Reread {
    group: RaftGroupId,
    index: Index,
    leader: Peer,
    is_started: bool,
}

/// The replicas of a broker that must read all their segments. A few do so at a time, at full speed.
#[derive(Default, Debug)]
pub(super) struct Rereads(VecDeque<Reread>);

/// On a leader, requests a report from the best of the `candidates`, unless it has just done so.
pub(super) fn ask(replicas: &mut Replicas, group: RaftGroupId, candidates: &[ReplicaId], cx: &Cx<'_>) {
    let Some(running) = replicas.image().and_then(|image| image.move_of(group)) else { return };
    let index = running.index;
    let original = running.original.clone();
    let Some(replica) = replicas.running.get_mut(&group) else { return };
    if cx.now.mono < replica.verification.next_request {
        return;
    }
    replica.verification.next_request = cx.now.mono + Duration(cx.config.settings.tick.0 * u64::from(COPY_RETRY_TICKS));
    let own = (cx.config.node, replica.raft.replica());
    let mut members = replica.raft.conf().nodes.clone();
    members.retain(|(_, member)| candidates.contains(member));
    let rereads = members.iter().all(|(node, _)| original.contains(node));
    members.retain(|(node, _)| rereads || !original.contains(node));
    for (node, to) in members {
        if to == own.1 {
            request(replicas, group, own, index, rereads, cx);
        } else {
            let body = SnapshotBody::Repair(RepairMessage::Verify { rereads });
            let message = message(&replicas.running[&group], to, index, body);
            replicas.send_snapshot_message(node, message);
        }
    }
}

/// Handles a leader's request for a report.
pub(super) fn request(
    replicas: &mut Replicas,
    group: RaftGroupId,
    leader: Peer,
    index: Index,
    rereads: bool,
    cx: &Cx<'_>,
) {
    let Some(replica) = replicas.running.get_mut(&group) else { return };
    if rereads && replica.verification.reread_for != Some(index) {
        let queue = &mut replicas.moves.rereads.0;
        if queue.iter().all(|queued| queued.group != group) {
            queue.push_back(Reread { group, index, leader, is_started: false });
        }
    } else if replica.is_damaged() {
        // The leader repeats its request until the repair has ended.
    } else if leader.1 == replica.raft.replica() {
        replica.verification.note_intact(leader.1, index, cx.now.mono);
    } else {
        let message = message(replica, leader.1, index, SnapshotBody::Repair(RepairMessage::Intact));
        replicas.send_snapshot_message(leader.0, message);
    }
}

/// Reports the rereads that have ended, and starts the next ones.
pub(super) fn tick(replicas: &mut Replicas, cx: &Cx<'_>) {
    let mut running = 0;
    for mut reread in std::mem::take(&mut replicas.moves.rereads.0) {
        let Reread { group, index, leader, is_started } = reread;
        let Some(replica) = replicas.running.get_mut(&group) else { continue };
        if is_started && !UrgentScrub::is_running(&replica.machine.log) {
            replica.verification.reread_for = Some(index);
            request(replicas, group, leader, index, false, cx);
            continue;
        }
        if !is_started && running < COPY_READS_MAX {
            UrgentScrub::begin(&mut replica.machine.log);
            reread.is_started = true;
            replicas.scrubs.insert(group);
            replicas.disk_pending.insert(group);
        }
        running += usize::from(reread.is_started);
        replicas.moves.rereads.0.push_back(reread);
    }
}
