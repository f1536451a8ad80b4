//! Continues a Raft group in a cluster that was restored from a backup.
//!
//! The replicas start from one checkpoint, in a later term and possibly at a later index. As after a forced recovery, the
//! checker treats it as one committed entry, which follows those of the original cluster.

use tidelog_protocol::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};

use super::{Applied, At, Group};
use crate::whitebox::replica::Replica;

/// A Raft group as a restore has written it.
#[derive(Clone, Debug)]
pub struct RestoredGroup {
    /// The group, which has the same id as in the original cluster.
    pub id: RaftGroupId,
    /// The index of its checkpoint.
    pub index: Index,
    /// The replicas that have this checkpoint.
    pub replicas: Vec<(NodeId, ReplicaId)>,
    /// Those of them that vote.
    pub voters: Vec<ReplicaId>,
}

impl Group {
    /// Returns the successor of this group in the restored cluster.
    pub(in crate::whitebox) fn restored(&self, restored: &RestoredGroup) -> Self {
        let mut group = Self::new(self.id);
        group.applied.clone_from(&self.applied);
        group.forced.checkpoints.insert(restored.index, Index(self.applied.len() as u64 + 1));
        group.unopened.clone_from(&restored.replicas);
        group
    }

    /// Adds the restored replicas when the first of them is opened, which reveals the term of their checkpoint.
    pub(super) fn open_restored(&mut self, at: At, term: Term) {
        if self.unopened.is_empty() {
            return;
        }
        let last = *self.applied.last().expect("a backup has an applied entry of each Raft group");
        self.applied.push(Applied { term, at, ..last });
        let terms = self.committed_to(Index(self.applied.len() as u64));
        for (node, id) in std::mem::take(&mut self.unopened) {
            let mut replica = Replica::new(node);
            replica.install(&terms);
            self.replicas.insert(id, replica);
        }
    }
}
