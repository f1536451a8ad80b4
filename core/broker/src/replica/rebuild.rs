//! Connects a log's [`Rebuilder`] and [`RangeReads`] to the other replicas of its partition, and to the operator.

use bytes::Bytes;

use super::transfer::{message, replan_download};
use super::{Cx, Replica, Replicas, verification};
use crate::event::Event;
use crate::id::{FileId, FileKind, Index, NodeId, RaftGroupId};
use crate::kafka::batch::{HEADER_BYTES, Header};
use crate::limits::COPY_PIECE_BYTES_MAX;
use crate::log::{Obstacle, Peer, RangeReads, RebuildReport, Rebuilder};
use crate::peer_protocol::{RepairMessage, SnapshotBody, SnapshotMessage};
use crate::raft::unapplied_batch;
use crate::segment_range::SegmentRange;

/// Advances the rebuilds of a damaged replica by one tick. `may_start` is false while too many are running.
pub(super) fn tick(replicas: &mut Replicas, group: RaftGroupId, may_start: bool, cx: &mut Cx<'_>) {
    // A lost state allows no checkpoint, which a rebuild needs to take effect.
    let Some(replica) = replicas.running.get_mut(&group).filter(|replica| !replica.is_state_lost()) else { return };
    let log = &mut replica.machine.log;
    // A leader's segments decide those of its followers, so it seals one early only if it cannot hand over.
    if !replica.raft.is_transferring_leadership() {
        Rebuilder::seal_damaged(log);
    }
    Rebuilder::tick(log);
    if may_start && !replica.raft.is_stopped() {
        let members = replica.raft.conf().nodes.iter().copied();
        let peers: Vec<Peer> = members.filter(|(node, _)| *node != cx.config.node).collect();
        Rebuilder::start(log, &peers, cx.config.settings.copy_piece_bytes.min(COPY_PIECE_BYTES_MAX));
    }
    replicas.disk_pending.insert(group);
    send(replicas, group);
}

/// Logs the failed rebuilds of a replica, and counts the others for the message at the end of its repair.
pub(super) fn report(replicas: &mut Replicas, group: RaftGroupId, cx: &mut Cx<'_>) {
    while let Some(replica) = replicas.running.get_mut(&group)
        && let Some(report) = replica.machine.log.rebuilder.reports.pop()
    {
        match report {
            RebuildReport::Rebuilt { copied } => {
                *replica.repair.copied.get_or_insert(0) += copied;
                replan_download(replicas, group, cx);
            }
            RebuildReport::Failed { file, offsets, obstacle } => {
                let next_step = match obstacle {
                    Obstacle::DiskFull => "free some space",
                    _ => "start any replica that is down, or see `tidelog cluster status` for what to do",
                };
                cx.out.event(Event::Note(format!(
                    "broker {}, {}: cannot rebuild {file} (offsets {} to {}) for now, because {obstacle}; {next_step}",
                    cx.config.node,
                    replicas.name_of(group),
                    offsets.start,
                    offsets.end.0 - 1,
                )));
            }
        }
    }
}

/// Sends the requests and responses that a replica's log has prepared.
pub(super) fn send(replicas: &mut Replicas, group: RaftGroupId) {
    while let Some(replica) = replicas.running.get_mut(&group)
        && let Some(((node, to), body)) = next_message(replica)
    {
        let message = message(replica, to, Index(0), SnapshotBody::Repair(body));
        replicas.send_snapshot_message(node, message);
    }
}

fn next_message(replica: &mut Replica) -> Option<(Peer, RepairMessage)> {
    let log = &mut replica.machine.log;
    if let Some((peer, id, range)) = log.rebuilder.requests.pop() {
        return Some((peer, RepairMessage::Read { id, range: Box::new(range) }));
    }
    let (peer, id, bytes) = log.ranges.responses.pop()?;
    Some((peer, RepairMessage::Data { id, bytes }))
}

/// Handles a message from another replica.
pub(crate) fn receive(replicas: &mut Replicas, node: NodeId, message: SnapshotMessage, cx: &mut Cx<'_>) {
    let SnapshotMessage { group, from, to, index, body: SnapshotBody::Repair(message) } = message else { return };
    let Some(replica) = replicas.running.get_mut(&group) else { return };
    if replica.raft.validate_sender(node, group, from, to).is_err() {
        return super::transfer::ignore_stranger(replicas);
    }
    let peer = (node, from);
    let has_no_segments = replica.is_state_lost() && replica.machine.log.segment_count() == 0;
    match message {
        RepairMessage::Damaged => {
            if replica.repair.note_damaged_segments(peer.1, &mut replica.raft, cx) {
                replicas.dirty.insert(group);
            }
            return;
        }
        RepairMessage::Verify { rereads } => return verification::request(replicas, group, peer, index, rereads, cx),
        RepairMessage::Intact => return replica.verification.note_intact(peer.1, index, cx.now.mono),
        RepairMessage::Read { id, range } => match read_unapplied(replica, &range) {
            Some(bytes) => replica.machine.log.ranges.responses.push((peer, id, bytes)),
            // Without its state blob the log lists no segments, but their files may have the last intact copy of a
            // batch.
            None if has_no_segments => {
                let unclaimed = unclaimed_segments(replicas);
                let Some(log) = replicas.log_mut(group) else { return };
                RangeReads::serve_unclaimed(log, peer, id, *range, unclaimed);
            }
            None => RangeReads::serve(&mut replica.machine.log, peer, id, &range),
        },
        RepairMessage::Data { id, bytes } => Rebuilder::receive(&mut replica.machine.log, peer, id, &bytes),
    }
    replicas.disk_pending.insert(group);
    send(replicas, group);
}

/// Reads a range from an entry that the replica has not applied. It may be unable to apply it, because an earlier entry
/// is a hole that only the requester's snapshot can replace.
fn read_unapplied(replica: &Replica, range: &SegmentRange) -> Option<Bytes> {
    if range.offset < replica.machine.log.next_offset() {
        return None;
    }
    let (batch, term) = unapplied_batch(&replica.raft, &range.header)?;
    let mut header = Header::read(batch).ok()?;
    // An entry gets these two fields only when it is applied, and the requester verifies both.
    header.base_offset = range.offset.0;
    header.leader_epoch = i32::try_from(term.0).ok()?;
    let end = batch.len().min(range.len as usize);
    Some([&header.write(), batch.get(HEADER_BYTES..end)?].concat().into())
}

/// Returns the segment files that no replica claimed at the start, and that are kept for that reason.
fn unclaimed_segments(replicas: &Replicas) -> Vec<FileId> {
    let claimed = replicas.files();
    let segments = replicas.listed.keys().copied().filter(|file| file.kind() == FileKind::Segment);
    segments.filter(|file| !claimed.contains(file)).collect()
}
