//! The messages that transfer a snapshot or report the progress of compaction.

use bytes::Bytes;

use super::{BadEnvelope, Payloads, RepairMessage, length, wire};
use crate::id::{Index, Offset, RaftGroupId, ReplicaId, Term};

/// A message between two replicas of a Raft group about a snapshot, which is the set of files of a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotMessage {
    /// The Raft group.
    pub group: RaftGroupId,
    /// The sending replica.
    pub from: ReplicaId,
    /// The receiving replica.
    pub to: ReplicaId,
    /// The last index that the snapshot covers, which identifies the transfer.
    pub index: Index,
    /// The message's kind and contents.
    pub body: SnapshotBody,
}

/// The contents of a [`SnapshotMessage`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotBody {
    /// The leader offers a snapshot, and pins its files under a lease.
    Offer(Offer),
    /// The follower requests a byte range of a file.
    Pull {
        /// The leader's id for the file.
        file: u64,
        /// The byte offset.
        at: u64,
        /// The number of bytes.
        len: u32,
    },
    /// The leader sends a requested byte range.
    Piece {
        /// The leader's id for the file.
        file: u64,
        /// The byte offset.
        at: u64,
        /// The data.
        bytes: Bytes,
    },
    /// The follower is still processing the data that it received. This renews the lease.
    Busy,
    /// The follower cannot use the snapshot.
    Failed,
    /// The follower's files are damaged. It requests a snapshot that covers at least `index`.
    Want,
    /// The follower has finished its repair.
    Had,
    /// The leader requests the offset up to which the follower's last checkpoint is compacted.
    HowCompacted,
    /// The response to `HowCompacted`: below this offset the log has at most one record per key.
    Compacted(Offset),
    /// A message about damaged segments, between any two replicas. Requires feature level 17.
    Repair(RepairMessage),
}

/// A leader's offer of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Offer {
    /// The leader's term.
    pub term: Term,
    /// The term of the last entry that the snapshot covers.
    pub index_term: Term,
    /// The Raft configuration at that entry, as an encoded [`crate::raft::Conf`].
    pub conf: Bytes,
    /// The snapshot's encoded [`crate::log::Manifest`].
    pub manifest: Bytes,
}

pub(super) fn piece(copy: &SnapshotMessage) -> Option<&Bytes> {
    match &copy.body {
        SnapshotBody::Piece { bytes, .. } => Some(bytes),
        SnapshotBody::Repair(repair) => repair.payload(),
        SnapshotBody::Offer(_)
        | SnapshotBody::Pull { .. }
        | SnapshotBody::Busy
        | SnapshotBody::Failed
        | SnapshotBody::Want
        | SnapshotBody::Had
        | SnapshotBody::HowCompacted
        | SnapshotBody::Compacted(_) => None,
    }
}

pub(super) fn encode_snapshot_message(copy: &SnapshotMessage) -> wire::Copy {
    let (group, from, to, index) = (copy.group.0, copy.from.0, copy.to.0, copy.index.0);
    let plain = |kind| wire::Copy { group, from, to, index, kind, ..wire::Copy::default() };
    match &copy.body {
        SnapshotBody::Offer(Offer { term, index_term, conf, manifest }) => wire::Copy {
            term: term.0,
            index_term: index_term.0,
            conf: conf.clone(),
            manifest: manifest.clone(),
            ..plain(1)
        },
        SnapshotBody::Pull { file, at, len } => wire::Copy { file: *file, at: *at, length: *len, ..plain(2) },
        SnapshotBody::Piece { file, at, bytes } => {
            wire::Copy { file: *file, at: *at, length: length(bytes), ..plain(3) }
        }
        SnapshotBody::Busy => plain(4),
        SnapshotBody::Failed => plain(5),
        SnapshotBody::Want => plain(6),
        SnapshotBody::Had => plain(7),
        SnapshotBody::HowCompacted => plain(8),
        SnapshotBody::Compacted(to) => wire::Copy { at: to.0.unsigned_abs(), ..plain(9) },
        SnapshotBody::Repair(repair) => wire::Copy { repair: Some(repair.to_wire()), ..plain(55) },
    }
}

pub(super) fn decode_snapshot_message(
    copy: wire::Copy,
    payloads: &mut Payloads,
) -> Result<SnapshotMessage, BadEnvelope> {
    let body = match copy.kind {
        1 => SnapshotBody::Offer(Offer {
            term: Term(copy.term),
            index_term: Term(copy.index_term),
            conf: copy.conf,
            manifest: copy.manifest,
        }),
        2 => SnapshotBody::Pull { file: copy.file, at: copy.at, len: copy.length },
        3 => SnapshotBody::Piece { file: copy.file, at: copy.at, bytes: payloads.take(copy.length)? },
        4 => SnapshotBody::Busy,
        5 => SnapshotBody::Failed,
        6 => SnapshotBody::Want,
        7 => SnapshotBody::Had,
        8 => SnapshotBody::HowCompacted,
        9 => SnapshotBody::Compacted(Offset(
            i64::try_from(copy.at).map_err(|_| BadEnvelope::Header("the compacted offset is out of range".into()))?,
        )),
        55 => SnapshotBody::Repair(RepairMessage::from_wire(copy.repair.unwrap_or_default(), payloads)?),
        kind => return Err(BadEnvelope::Header(format!("unknown snapshot message kind {kind}"))),
    };
    Ok(SnapshotMessage {
        group: RaftGroupId(copy.group),
        from: ReplicaId(copy.from),
        to: ReplicaId(copy.to),
        index: Index(copy.index),
        body,
    })
}
