//! Keeps the files of earlier incarnations after journal damage, until every replica has a verified replacement.
//!
//! Once a suspended replica is dropped, nothing refers to its files, but they may hold the last copy of a record until
//! the new replica has copied everything. An empty *marker* file makes that outlast a restart. Its number gives the
//! incarnation that found the damage.

use super::{ProgressFile, Replica, Replicas};
use crate::controller::image::Image;
use crate::id::{FileId, FileKind, NodeId, RaftGroupId};
use crate::log::RangeReads;

/// The marker files on the disk.
#[derive(Debug, Default)]
pub(crate) struct KeptFiles {
    pub(crate) markers: Vec<FileId>,
}

impl KeptFiles {
    pub(crate) fn is_marker(file: FileId) -> bool {
        ProgressFile::id() < file && file < FileId::new(FileKind::State, 1, 0)
    }

    /// Returns the latest incarnation that found damage, or zero if no files are kept.
    pub(crate) fn boot(&self) -> u64 {
        self.markers.iter().max().map_or(0, |marker| marker.raw() - ProgressFile::id().raw())
    }

    /// Keeps the files from before incarnation `boot`. Returns the marker to create, unless there is one.
    pub(crate) fn keep_before(&mut self, boot: u64) -> Option<FileId> {
        if boot <= self.boot() {
            return None;
        }
        let marker = FileId::new(FileKind::State, 0, 1 + boot);
        self.markers.push(marker);
        Some(marker)
    }
}

/// Returns whether every replica that a current image assigns to this broker is complete, and votes if it should.
pub(crate) fn is_rebuilt(replicas: &Replicas, image: &Image, node: NodeId) -> bool {
    let is_complete = |group: RaftGroupId, replica: &Replica| {
        // A learner is promoted only once it has caught up, so its vote shows that it has copied the records.
        let is_promoted = replica.raft.votes() || !replicas.should_vote(group, node);
        is_promoted && !replica.is_state_lost() && replica.recovery.is_none()
    };
    replicas.suspended.is_empty()
        && image.replicas_on(node).all(|(group, _)| replicas.get(group).is_some())
        && replicas.iter().all(|(group, replica)| is_complete(group, replica))
}

/// Returns whether a read of an unclaimed file may be in flight, which delays the removal of those files.
pub(super) fn reads_unclaimed(replicas: &Replicas) -> bool {
    replicas.iter().any(|(_, replica)| RangeReads::reads_unclaimed(&replica.machine.log))
        || replicas.retiring().next().is_some()
}
