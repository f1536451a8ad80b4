//! Suspended groups: the journal of this broker was damaged, and may have lost its votes and acknowledgements in them.
//!
//! In a group that the journal does not give back whole, this broker sends nothing under its former replica id any more. It
//! needs new ids instead: for the controller's group, a broker that hears of it asks for one ([`crate::formation`]); for the
//! others it asks itself (`RenewReplicas`) once it takes part in the controller's group. Under a new id it begins empty, and
//! copies its data from the leader. Only an id that was minted for a request of *this* life is believed: any other may have
//! been used, and forgotten.
//!
//! If the other replicas are no majority (of one or two replicas), they cannot restore the group: such a partition stays
//! suspended, and clients get a storage error, until it is deleted. Nothing names its files any more, so meanwhile no file is
//! removed that may be one of them, nor the former files of groups that were copied anew. Does not know how damage is found
//! ([`crate::journal`] does).

use std::collections::BTreeSet;

use super::{Cx, Replicas};
use crate::controller::command::Lost;
use crate::controller::image::{Applied, Rejection};
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::RaftGroupId;
use crate::journal::{Journal, Recovered};
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};

/// The groups in which this broker has no valid replica id.
#[derive(Debug, Default)]
pub(crate) struct Suspended {
    groups: BTreeSet<RaftGroupId>,
    /// The damage may have hit any group: all are suspended but these.
    all_but: Option<BTreeSet<RaftGroupId>>,
    /// Groups that the other replicas cannot restore.
    unrecoverable: BTreeSet<RaftGroupId>,
    /// The controller was asked for new ids.
    asked: bool,
}

impl Suspended {
    fn of(recovered: &Recovered) -> Self {
        let all_but = recovered.all_suspended.then(|| recovered.groups.keys().copied().collect());
        Self { groups: recovered.suspended.clone(), all_but, ..Self::default() }
    }

    /// Whether the group is suspended on this broker.
    pub(crate) fn holds(&self, group: RaftGroupId) -> bool {
        self.waits_for(group) || self.unrecoverable.contains(&group)
    }

    /// Whether the other replicas cannot restore what this broker had of the group.
    pub(crate) fn is_unrecoverable(&self, group: RaftGroupId) -> bool {
        self.unrecoverable.contains(&group)
    }

    /// The error that clients get for a partition that this broker has no replica of.
    pub(crate) fn missing_replica_error(&self, group: RaftGroupId) -> ErrorCode {
        if self.is_unrecoverable(group) { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }

    /// Whether the group is known by its id to be suspended.
    pub(crate) fn names(&self, group: RaftGroupId) -> bool {
        self.groups.contains(&group) || self.unrecoverable.contains(&group)
    }

    fn waits_for(&self, group: RaftGroupId) -> bool {
        let unnamed = |whole: &BTreeSet<RaftGroupId>| !whole.contains(&group);
        self.groups.contains(&group) || self.all_but.as_ref().is_some_and(unnamed)
    }

    /// Whether new ids are waited for.
    pub(crate) fn waits(&self) -> bool {
        !self.groups.is_empty() || self.all_but.is_some()
    }

    /// Whether some files on the disk may be of such groups.
    pub(crate) fn may_own_files(&self) -> bool {
        self.waits() || !self.unrecoverable.is_empty()
    }

    /// What the controller is to be asked for, if it was not asked yet.
    pub(crate) fn request(&mut self) -> Option<Lost> {
        let due = self.waits() && !std::mem::replace(&mut self.asked, true);
        due.then(|| self.lost())
    }

    /// It is durable that this broker has a new replica id in the controller's group: the former one is given up.
    pub(crate) fn controller_renewed(&mut self, journal: &mut Journal) {
        journal.forget(RaftGroupId::CONTROLLER);
        self.groups.remove(&RaftGroupId::CONTROLLER);
        if let Some(whole) = &mut self.all_but {
            whole.insert(RaftGroupId::CONTROLLER);
        }
    }

    /// The topic of a group is deleted.
    pub(crate) fn removed(&mut self, group: RaftGroupId, journal: &mut Journal) {
        let unrecoverable = self.unrecoverable.remove(&group);
        if self.groups.remove(&group) || unrecoverable {
            journal.forget(group);
        }
    }

    fn lost(&self) -> Lost {
        match &self.all_but {
            Some(whole) => Lost::AllBut(whole.clone()),
            None => Lost::Only(self.groups.clone()),
        }
    }
}

impl Replicas {
    /// Takes note of what recovery of the journal could not give back.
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

    /// What came of [`Suspended::request`]. False if nothing did: then it is asked again.
    pub(crate) fn renewed(&mut self, result: Result<Applied, Rejection>, cx: &mut Cx<'_>) -> bool {
        self.suspended.asked = false;
        let Ok(Applied::ReplicasRenewed { groups, unrecoverable, .. }) = result else { return false };
        let suspended = std::mem::take(&mut self.suspended);
        // What is named and neither renewed nor unrecoverable is no group any more.
        for group in suspended.groups.iter().filter(|group| !unrecoverable.contains(group)) {
            cx.journal.forget(*group);
        }
        if suspended.all_but.is_some() {
            cx.journal.lift_suspension(unrecoverable.clone());
        }
        cx.out.event(Event::Sometimes(coverage::REPLICAS_RENEWED));
        let node = cx.config.node;
        if let Some((first, more)) = groups.split_first() {
            let others = if more.is_empty() { String::new() } else { format!(" and of {} more", more.len()) };
            let name = self.name_of(*first);
            let why = "its journal had lost what it promised there";
            cx.out.event(Event::Note(format!(
                "broker {node} is another replica of {name}{others} now, and copies what it holds anew: {why}"
            )));
        }
        for group in &unrecoverable {
            let name = self.name_of(*group);
            let what = "a part of its journal is damaged, and without it there is no majority of the replicas";
            let then = "what it held can not be served, and no file is cleared away, until the topic is deleted";
            cx.out.event(Event::Note(format!("broker {node}, {name}: {what}: {then}")));
        }
        self.suspended.unrecoverable = unrecoverable.into_iter().collect();
        true
    }
}
