//! Suspended Raft groups: those in which this broker may have lost votes or acknowledgements, because a damaged part of
//! its journal had no outline.
//!
//! Raft is unsafe if a member forgets either, so the broker never again uses its old replica id in such a group. It
//! obtains new ids instead. For the controller, another broker requests one on its behalf ([`crate::formation`]). For
//! partitions, it sends `RenewReplicas` itself once it has rejoined the controller. Under a new id it starts empty and
//! copies the data from the leader. It accepts only ids issued for a request of the *current* incarnation, because an
//! earlier incarnation may have used any other id and lost that state too.
//!
//! The files of the old replica may be the last copy. The broker therefore requests an id only while the other
//! replicas run the partition without it, and [keeps the old files](super::kept_files) until the new replica votes.
//! Until then, a [forced recovery](super::forced) can continue from the old replica.
//!
//! [`crate::journal`] detects the damage.

use std::collections::BTreeSet;

use crate::collections::CollectTree;
use crate::controller::image::{Applied, Image, Rejection};
use crate::id::{NodeId, RaftGroupId};
use crate::journal::{Journal, Recovered};
use crate::kafka::ErrorCode;

/// The Raft groups in which this broker has no valid replica id.
#[derive(Debug, Default)]
pub(crate) struct Suspended {
    groups: BTreeSet<RaftGroupId>,
    /// Set if the damage may have affected any Raft group. All groups except these are then suspended.
    all_but: Option<BTreeSet<RaftGroupId>>,
    /// Those of `groups` that have too few other replicas to ever be rebuilt.
    unrecoverable: BTreeSet<RaftGroupId>,
    /// The Raft groups of the request for new ids that is pending at the controller.
    requested: Option<BTreeSet<RaftGroupId>>,
}

impl Suspended {
    pub(crate) fn of(recovered: &Recovered) -> Self {
        let all_but = recovered.all_suspended.then(|| recovered.groups.keys().copied().collect_set());
        Self { groups: recovered.suspended.clone(), all_but, ..Self::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.all_but.is_none()
    }

    /// Returns whether the Raft group is suspended on this broker.
    pub(crate) fn contains(&self, group: RaftGroupId) -> bool {
        self.is_listed(group) || self.all_but.as_ref().is_some_and(|intact| !intact.contains(&group))
    }

    /// Returns whether the Raft group is suspended explicitly, as opposed to through `all_but`.
    pub(crate) fn is_listed(&self, group: RaftGroupId) -> bool {
        self.groups.contains(&group)
    }

    /// Returns the error for clients of a partition that has no running replica on this broker.
    pub(crate) fn missing_replica_error(&self, group: RaftGroupId) -> ErrorCode {
        if self.unrecoverable.contains(&group) { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }

    /// Returns whether the broker has yet to learn which Raft groups it had.
    pub(crate) fn has_unknown_groups(&self) -> bool {
        self.all_but.is_some()
    }

    /// Returns the suspended Raft groups that the other replicas could restore.
    pub(crate) fn awaiting_renewal(&self) -> impl Iterator<Item = RaftGroupId> {
        self.groups.difference(&self.unrecoverable).copied()
    }

    /// Compares the suspended groups with an image that has this incarnation's registration. Returns those that have
    /// become unrecoverable.
    pub(crate) fn follow_image(&mut self, image: &Image, node: NodeId, journal: &mut Journal) -> Vec<RaftGroupId> {
        // No earlier incarnation can have had a replica that this image does not know.
        if let Some(intact) = self.all_but.take() {
            let assigned = image.replicas_on(node).map(|(group, _)| group);
            self.groups.extend(assigned.filter(|group| !intact.contains(group)));
            journal.lift_suspension(self.groups.iter().copied().collect());
        }
        let is_assigned = |group| image.partition_of(group).is_some_and(|it| image.replica_on(it.2, node).is_some());
        let groups = self.groups.iter().copied();
        let unrecoverable = groups.filter(|group| is_assigned(*group) && !image.can_rebuild(*group, node));
        let before = std::mem::replace(&mut self.unrecoverable, unrecoverable.collect_set());
        self.unrecoverable.difference(&before).copied().collect()
    }

    /// Returns the Raft groups to request new ids for, unless none is `dispensable` or a request is already pending.
    pub(crate) fn request(&mut self, dispensable: BTreeSet<RaftGroupId>) -> Option<BTreeSet<RaftGroupId>> {
        if self.requested.is_some() || dispensable.is_empty() {
            return None;
        }
        self.requested = Some(dispensable);
        self.requested.clone()
    }

    /// Handles the result of [`Self::request`]. Returns the Raft groups whose old replica must be dropped, because it
    /// was replaced, moved or deleted. The others are requested again.
    pub(crate) fn renewed(&mut self, result: &Result<Applied, Rejection>) -> Vec<RaftGroupId> {
        let requested = self.requested.take().unwrap_or_default();
        let Ok(Applied::ReplicasRenewed { unrecoverable, .. }) = result else { return Vec::new() };
        // An unrecoverable group has no majority without this replica, whose files may be the last copy.
        requested.into_iter().filter(|group| self.is_listed(*group) && !unrecoverable.contains(group)).collect()
    }

    /// Ends the suspension of a Raft group whose old replica is dropped, or starts for a forced recovery. Returns
    /// whether the journal lists it as suspended.
    pub(crate) fn remove(&mut self, group: RaftGroupId) -> bool {
        if let Some(intact) = &mut self.all_but {
            intact.insert(group);
        }
        self.unrecoverable.remove(&group);
        self.groups.remove(&group)
    }
}
