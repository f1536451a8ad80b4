//! Reads the state of single members, for the choice of the controller's voters and of replicas to read from, and
//! demotes the controller's leader.

use super::RaftGroup;
use crate::id::{Index, NodeId, ReplicaId};
use crate::raft::change::Member;
use crate::raft::types::Setup;

impl RaftGroup {
    pub(crate) fn setup(&self) -> &Setup {
        &self.setup
    }

    /// Returns whether a member is known to have nearly all committed entries. Meaningful only on a leader.
    pub(crate) fn has_nearly_caught_up(&self, member: ReplicaId) -> bool {
        self.raw.raft.prs().get(member.0).is_some_and(|progress| self.is_within_lag(progress))
    }

    /// Like [`Self::reconfigure`], for a target that may make this leader a learner. It then transfers leadership to a
    /// target voter, and keeps its vote until one can take over.
    pub(crate) fn reconfigure_or_transfer(&mut self, target: &[Member], controller_index: Index) {
        let own = self.setup.replica;
        if target.iter().all(|(_, replica, votes)| *replica != own || *votes) {
            return self.reconfigure(target, controller_index);
        }
        if let Some((_, successor, _)) = target.iter().find(|(_, replica, votes)| *votes && self.could_lead(*replica)) {
            self.transfer_leadership_to(*successor);
        } else {
            let interim = target.iter().map(|(node, replica, votes)| (*node, *replica, *votes || *replica == own));
            self.reconfigure(&interim.collect::<Vec<_>>(), controller_index);
        }
    }

    /// Returns whether a voter is on `node`, or `None` while the configuration is known to be changing.
    pub(crate) fn votes_on(&self, node: NodeId) -> Option<bool> {
        let is_changing = !self.conf.outgoing.is_empty() || (self.leading() && self.raw.raft.has_pending_conf());
        let mut replicas = self.conf.nodes.iter().filter(|(holder, _)| *holder == node);
        (!is_changing).then(|| replicas.any(|(_, replica)| self.conf.voters.contains(replica)))
    }
}
