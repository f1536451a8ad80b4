//! Suspended Raft groups: those in which this broker may have lost votes or acknowledgements because its journal was
//! damaged.
//!
//! Raft is unsafe if a member forgets either, so the broker never again uses its old replica id in such a group. It
//! obtains new ids instead. For the controller, another broker requests one on its behalf ([`crate::formation`]). For
//! partitions, it sends `RenewReplicas` itself once it has rejoined the controller. Under a new id it starts empty and
//! copies the data from the leader. It accepts only ids issued for a request of the *current* incarnation, because an
//! earlier incarnation may have used any other id and lost that state too.
//!
//! With one or two replicas, the others are not a majority and cannot restore the group. Such a partition stays
//! suspended, and clients get a storage error, until it is recovered or deleted. Its files can no longer be identified, so no
//! unreferenced file is removed in the meantime, including the old files of groups that were rebuilt.
//!
//! [`crate::journal`] detects the damage.

use std::collections::BTreeSet;

use super::{Cx, Replicas};
use crate::collections::CollectTree;
use crate::controller::command::Lost;
use crate::controller::image::{Applied, Rejection};
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::RaftGroupId;
use crate::journal::{Journal, Recovered};
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};

/// The Raft groups in which this broker has no valid replica id.
#[derive(Debug, Default)]
pub(crate) struct Suspended {
    groups: BTreeSet<RaftGroupId>,
    /// Set if the damage may have affected any Raft group. All groups except these are then suspended.
    all_but: Option<BTreeSet<RaftGroupId>>,
    /// The Raft groups that the other replicas cannot restore.
    unrecoverable: BTreeSet<RaftGroupId>,
    /// Whether a request for new ids is pending at the controller.
    requested: bool,
}

impl Suspended {
    fn of(recovered: &Recovered) -> Self {
        let all_but = recovered.all_suspended.then(|| recovered.groups.keys().copied().collect_set());
        Self { groups: recovered.suspended.clone(), all_but, ..Self::default() }
    }

    /// Returns whether the Raft group is suspended on this broker.
    pub(crate) fn contains(&self, group: RaftGroupId) -> bool {
        self.waits_for(group) || self.unrecoverable.contains(&group)
    }

    /// Returns whether the Raft group is suspended and the other replicas cannot restore it.
    pub(crate) fn is_unrecoverable(&self, group: RaftGroupId) -> bool {
        self.unrecoverable.contains(&group)
    }

    /// Returns the error for clients of a partition that has no running replica on this broker.
    pub(crate) fn missing_replica_error(&self, group: RaftGroupId) -> ErrorCode {
        if self.is_unrecoverable(group) { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }

    /// Returns whether the Raft group is suspended explicitly, as opposed to through `all_but`.
    pub(crate) fn is_listed(&self, group: RaftGroupId) -> bool {
        self.groups.contains(&group) || self.unrecoverable.contains(&group)
    }

    fn waits_for(&self, group: RaftGroupId) -> bool {
        let not_intact = |intact: &BTreeSet<RaftGroupId>| !intact.contains(&group);
        self.groups.contains(&group) || self.all_but.as_ref().is_some_and(not_intact)
    }

    /// Returns whether the broker is waiting for new replica ids.
    pub(crate) fn awaits_renewal(&self) -> bool {
        !self.groups.is_empty() || self.all_but.is_some()
    }

    /// Returns whether any file on disk may belong to a suspended Raft group.
    pub(crate) fn may_own_files(&self) -> bool {
        self.awaits_renewal() || !self.unrecoverable.is_empty()
    }

    /// Returns the Raft groups to request new ids for, unless there are none or a request is already pending.
    pub(crate) fn request(&mut self) -> Option<Lost> {
        let due = self.awaits_renewal() && !std::mem::replace(&mut self.requested, true);
        due.then(|| self.lost())
    }

    /// Drops the old controller replica, now that this broker's new controller replica id is durable.
    pub(crate) fn controller_renewed(&mut self, journal: &mut Journal) {
        journal.forget(RaftGroupId::CONTROLLER);
        self.groups.remove(&RaftGroupId::CONTROLLER);
        if let Some(intact) = &mut self.all_but {
            intact.insert(RaftGroupId::CONTROLLER);
        }
    }

    /// Requests new ids again for the unrecoverable Raft groups, because one of them can be rebuilt now. The result
    /// replaces the whole set, so the request must cover all of them.
    pub(crate) fn retry(&mut self) {
        self.groups.append(&mut self.unrecoverable);
    }

    /// Drops a suspended Raft group whose replica was deleted or moved away.
    pub(crate) fn removed(&mut self, group: RaftGroupId, journal: &mut Journal) {
        let unrecoverable = self.unrecoverable.remove(&group);
        if self.groups.remove(&group) || unrecoverable {
            journal.forget(group);
        }
    }

    fn lost(&self) -> Lost {
        match &self.all_but {
            Some(intact) => Lost::AllBut(intact.clone()),
            None => Lost::Only(self.groups.clone()),
        }
    }
}

impl Replicas {
    /// Suspends the Raft groups that journal recovery could not fully restore.
    pub(crate) fn suspend(
        &mut self,
        recovered: &Recovered,
        journal: &mut Journal,
        mutants: Mutants,
        out: &mut Effects,
    ) {
        if recovered.suspended.is_empty() && !recovered.all_suspended {
            return;
        }
        out.event(Event::Sometimes(coverage::SUSPENDED));
        self.suspended = Suspended::of(recovered);
        if mutants.planted(Mutant::SuspendedKeepsIdentity) {
            for group in std::mem::take(&mut self.suspended).groups {
                journal.forget(group);
            }
            journal.lift_suspension(Vec::new());
        }
    }

    /// Handles the result of [`Suspended::request`]. Returns `false` if it failed, in which case the request is
    /// repeated.
    pub(crate) fn renewed(&mut self, result: Result<Applied, Rejection>, cx: &mut Cx<'_>) -> bool {
        self.suspended.requested = false;
        let Ok(Applied::ReplicasRenewed { groups, unrecoverable, .. }) = result else { return false };
        let suspended = std::mem::take(&mut self.suspended);
        // The remaining suspended groups were either renewed or deleted, so their old journal data can be dropped.
        for group in suspended.groups.iter().filter(|group| !unrecoverable.contains(group)) {
            cx.journal.forget(*group);
        }
        if suspended.all_but.is_some() {
            cx.journal.lift_suspension(unrecoverable.clone());
        }
        cx.out.event(Event::Sometimes(coverage::REPLICAS_RENEWED));
        let node = cx.config.node;
        if let Some((first, more)) = groups.split_first() {
            let others = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
            let name = self.name_of(*first);
            let reason = "its journal was damaged and may have lost votes or acknowledgements";
            cx.out.event(Event::Note(format!(
                "broker {node} is rebuilding {name}{others} from other brokers under new replica ids: {reason}"
            )));
        }
        for group in &unrecoverable {
            let name = self.name_of(*group);
            let detail = "the journal is damaged, and the other replicas are not a majority";
            let remedy = "the partition is unavailable, and obsolete files are not removed, until you delete the topic";
            cx.out.event(Event::Note(format!("broker {node}, {name}: {detail}: {remedy}")));
        }
        self.suspended.unrecoverable = unrecoverable.into_iter().collect_set();
        true
    }
}
