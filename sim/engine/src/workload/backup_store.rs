//! The store of the backups, and what the commands have done with it.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::backup::{BackupId, CreateOptions, Created, Done, Error, Pruned};
use tidelog_broker::object_store::StoreCommand;
use tidelog_protocol::id::ClusterId;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::machine::faulty_store::{FaultyStore, run_of};
use crate::scenario::SECOND;

/// After so long without a request of a run, every broker knows that the run has ended.
pub(crate) const SILENCE: u64 = 6 * SECOND;

/// A `backup create` and its result.
#[derive(Debug)]
pub(crate) struct Creation {
    pub(crate) options: CreateOptions,
    /// The name of the excluded topic.
    pub(crate) excluded: Option<String>,
    /// Set if the command has found an empty folder in place of the store: when a backup began that the cluster has
    /// recorded.
    pub(crate) unmounted_after: Option<u64>,
    pub(crate) result: Result<Created, Error>,
}

impl Creation {
    /// Whether the command has refused its store.
    pub(crate) fn demands_adoption(&self) -> bool {
        matches!(&self.result, Err(Error::Refused(text)) if text.contains("--adopt-store"))
    }
}

/// A `backup prune` and its result.
#[derive(Debug)]
pub(crate) struct Pruning {
    pub(crate) keep: Duration,
    /// The backup to delete by name.
    pub(crate) named: Option<BackupId>,
    pub(crate) result: Result<Pruned, Error>,
}

#[derive(Debug)]
pub(crate) enum Report {
    Create(Box<Creation>),
    /// A `backup verify`, and the problems that it has found.
    Verify(BackupId, Result<Vec<Error>, Error>),
    Prune(Box<Pruning>),
}

/// What the host of a command has seen.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// Whether a request to the store has failed for a passing reason.
    pub(crate) has_store_error: bool,
    /// Whether the command was suspended, or a request to a broker has failed or taken long.
    pub(crate) was_delayed: bool,
    /// When it sent its first chunk, which follows a cut.
    pub(crate) first_chunk_at: Option<u64>,
    /// The objects that it has read in full.
    pub(crate) read: BTreeSet<String>,
    /// Whether it has warned that the cluster has not recorded the backup.
    pub(crate) is_unrecorded: bool,
}

/// A command that has ended without an interruption.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) started: u64,
    pub(crate) at: u64,
    /// Its wall clock at those two times.
    pub(crate) walls: [Timestamp; 2],
    pub(crate) report: Report,
    pub(crate) observed: Observed,
    /// The store at its start.
    pub(crate) before: FaultyStore,
    /// The store at its end.
    pub(crate) store: FaultyStore,
    /// The last time at which another command ran, or had a request in flight.
    pub(crate) others_until: u64,
    /// The last time at which a fault disturbed a broker or the network.
    pub(crate) disturbed_until: u64,
    /// The id of the cluster, if it was restored.
    pub(crate) restored_cluster: Option<ClusterId>,
}

impl Ended {
    /// Whether no other command has used the store meanwhile, so that no fault has harmed it either.
    pub(crate) fn is_alone(&self) -> bool {
        self.others_until <= self.started
    }

    /// Returns the backup that the command has added to the store.
    pub(crate) fn created(&self) -> Option<(BackupId, &Created)> {
        let Report::Create(creation) = &self.report else { return None };
        let created = creation.result.as_ref().ok()?;
        creation.unmounted_after.is_none().then_some((creation.options.id, created))
    }
}

/// The state that the operators share with the world and the oracle.
#[derive(Debug, Default)]
pub(crate) struct SharedBackups {
    pub(super) store: FaultyStore,
    pub(crate) ended: Vec<Ended>,
    /// Until when each operator has had a command or a request in flight. `u64::MAX` while it has one.
    pub(super) busy_until: [u64; 2],
    /// Until this time, an idle operator starts a command, because that of the other one is suspended.
    pub(super) overlap_until: u64,
    /// Requests to the store of tiered storage, by operator and ticket. The world fills in the results.
    pub(crate) remote: BTreeMap<(u64, u64), (StoreCommand, Option<Done>)>,
}

impl SharedBackups {
    /// Returns the backups that lack nothing, and that were listed without any harmed object when they ended.
    pub(crate) fn restorable(&self) -> impl Iterator<Item = (&Ended, BackupId)> {
        self.ended.iter().filter_map(|ended| {
            let (id, created) = ended.created()?;
            // A backup uses no object of a run that began in a later second.
            let may_be_used = |name: &String| run_of(name).is_some_and(|run| run.started() <= id.started());
            let is_whole = created.missing.is_empty() && created.excluded.is_empty();
            (is_whole && !ended.store.harms.keys().any(may_be_used)).then_some((ended, id))
        })
    }

    /// Returns when the latest backup began that the running cluster must remember.
    pub(super) fn last_recorded(&self, restored_cluster: Option<ClusterId>) -> Option<u64> {
        let is_recorded = |ended: &&Ended| {
            let has_level = ended.created().is_some_and(|(_, it)| it.summary.level >= FeatureLevel::BACKUP_RECORDS.0);
            has_level && !ended.observed.is_unrecorded && ended.restored_cluster == restored_cluster
        };
        self.ended.iter().rfind(is_recorded).map(|ended| ended.started)
    }
}
