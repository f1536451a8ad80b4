//! The state and the commands for the members of the cluster, from feature level 9 on.
//!
//! The image and the controller's commands contain these types, so this module must not import them. The commands are
//! applied in `apply_members.rs`.

pub(super) mod wire;

use std::collections::BTreeSet;

use super::digest::Digest;
use super::origin::Origin;
use crate::collections::{SharedSort, VecMap};
use crate::id::{DirectoryId, NodeId, ReplicaId};
use crate::membership::{Application, MembershipChange, Profile, Start};

/// The most data directories of removed nodes that the image remembers.
pub(super) const REMOVED_DIRECTORIES_MAX: usize = 1_000;

/// The membership state in the metadata image, besides the members' replica ids and registrations.
///
/// Invariant: every node in `profiles`, `starts`, `joined` and `draining` is a member of the controller's Raft group.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct MembersState {
    /// Omits the members that have the default profile.
    pub(super) profiles: VecMap<NodeId, Profile>,
    /// The latest restart of each member. Requires feature level 12.
    pub(super) starts: VecMap<NodeId, Start>,
    /// The members that did not found the cluster.
    pub(super) joined: BTreeSet<NodeId>,
    /// The members that are being decommissioned.
    pub(super) draining: BTreeSet<NodeId>,
    /// The data directories of removed nodes, oldest first.
    pub(super) removed: Vec<(NodeId, DirectoryId)>,
    /// The number of voters after an operator last promoted or demoted one.
    pub(super) chosen_voters: Option<u16>,
    /// The lower controller replica ids were assigned before the latest recovery of the controller, which may have
    /// forgotten their nodes. Zero if there was none.
    pub(super) uncertain_below: ReplicaId,
    /// Requires feature level 14.
    pub(crate) broken_links: BrokenLinks,
}

/// The pairs of running members that cannot exchange messages, in one direction or in both. Replicas of one partition
/// are kept off the two ends of such a link.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct BrokenLinks(
    /// In ascending order, with the lower id first.
    Vec<(NodeId, NodeId)>,
);

impl BrokenLinks {
    pub(crate) fn new(links: impl Iterator<Item = (NodeId, NodeId)>) -> Self {
        let mut pairs: Vec<_> = links.map(|(one, other)| (one.min(other), one.max(other))).collect();
        pairs.shared_sort();
        pairs.dedup();
        Self(pairs)
    }

    pub(crate) fn pairs(&self) -> &[(NodeId, NodeId)] {
        &self.0
    }

    /// Returns whether `node` has a broken link to any of `others`.
    pub(crate) fn separates(&self, node: NodeId, mut others: impl Iterator<Item = NodeId>) -> bool {
        others.any(|other| self.0.binary_search(&(node.min(other), node.max(other))).is_ok())
    }
}

/// A command that changes the members of the cluster. Only the broker builds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MembersCommand(pub(crate) MembersRequest);

/// The content of a [`MembersCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MembersRequest {
    /// Adds a new node as a learner. Any member proposes it on the node's behalf.
    Join { node: NodeId, directory: DirectoryId, application: Application },
    /// Stores the settings of a member's incarnation.
    Register { node: NodeId, directory: DirectoryId, boot: u64, profile: Profile },
    /// Stores how far a member's registered incarnation has stored the controller's log.
    Start { node: NodeId, boot: u64, start: Start },
    /// Replaces the voters, if they are still `expected`. Only the controller leader proposes it.
    SetVoters { expected: Vec<NodeId>, voters: Vec<NodeId> },
    /// Promotes or demotes a member for an operator.
    SetVoter { origin: Origin, node: NodeId, directory: DirectoryId, voter: bool },
    /// Starts or cancels a member's decommission.
    Drain { origin: Origin, node: NodeId, action: DrainAction },
    /// Removes a drained member. Only the controller leader proposes it, once the member's demotion has committed.
    Remove { node: NodeId, directory: DirectoryId },
    /// Replaces the broken links. Only the controller leader proposes it.
    SetBrokenLinks(BrokenLinks),
}

/// The action that an operator requests for a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DrainAction {
    /// Remove it, provided that it has no replicas.
    Unregister = 0,
    /// Move its replicas away, and then remove it.
    Decommission = 1,
    /// Keep it.
    Cancel = 2,
}

impl DrainAction {
    pub(crate) fn from_code(code: i32) -> Option<Self> {
        [Self::Unregister, Self::Decommission, Self::Cancel].into_iter().find(|action| *action as i32 == code)
    }
}

impl MembersCommand {
    /// Returns the command's origin, or `None` if it is idempotent.
    pub(super) fn origin(&self) -> Option<Origin> {
        match self.0 {
            MembersRequest::SetVoter { origin, .. } | MembersRequest::Drain { origin, .. } => Some(origin),
            MembersRequest::Join { .. }
            | MembersRequest::Register { .. }
            | MembersRequest::Start { .. }
            | MembersRequest::SetVoters { .. }
            | MembersRequest::SetBrokenLinks(_)
            | MembersRequest::Remove { .. } => None,
        }
    }
}

impl MembershipChange {
    /// Returns whether the command may have changed a broker's set of replicas or their configs.
    pub(super) fn concerns_replicas(&self) -> bool {
        // A node starts no replica until its image lists it, and the members decide the cluster's retention defaults.
        !matches!(self, Self::Unchanged)
    }

    /// Adds the result to the image's digest.
    pub(super) fn digest(&self, digest: Digest) -> Digest {
        let (kind, nodes) = match self {
            Self::Unchanged => (0, &[][..]),
            Self::Joined { node, .. } => (1, std::slice::from_ref(node)),
            Self::Registered { node } => (2, std::slice::from_ref(node)),
            Self::VotersChanged { voters } => (3, &voters[..]),
            Self::DrainStarted { node } => (4, std::slice::from_ref(node)),
            Self::DrainCancelled { node } => (5, std::slice::from_ref(node)),
            Self::Removed { node, .. } => (6, std::slice::from_ref(node)),
        };
        nodes.iter().fold(digest.u64(kind), |digest, node| digest.u64(node.0.into()))
    }
}
