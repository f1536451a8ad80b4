//! The store of the backups, and what the commands have done with it.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::backup::{BackupId, Done, Error};
use tidelog_broker::object_store::StoreCommand;

use crate::machine::store::ObjectStore;

/// A command that has ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) started: u64,
    /// The backup that it has created, if any.
    pub(crate) result: Result<Option<BackupId>, Error>,
    /// The store at its end.
    pub(crate) store: ObjectStore,
    pub(crate) intact: BTreeSet<BackupId>,
}

/// The state that the operators share with the world and the oracle.
#[derive(Debug, Default)]
pub(crate) struct SharedBackups {
    pub(super) store: ObjectStore,
    /// The runs that have begun since the store last lost a chunk.
    pub(super) intact: BTreeSet<BackupId>,
    pub(crate) ended: Vec<Ended>,
    /// Until this time, an idle operator starts a command, because that of the other one is suspended.
    pub(super) overlap_until: u64,
    /// Requests to the store of tiered storage, by operator and ticket. The world fills in the results.
    pub(crate) remote: BTreeMap<(u64, u64), (StoreCommand, Option<Done>)>,
}
