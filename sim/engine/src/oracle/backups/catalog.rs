//! The backups that the store has had, as they were written. No fault of the store excuses one that is incomplete.

use std::collections::BTreeMap;
use std::ops::Range;

use tidelog_broker::backup::{Backup, BackupId, Error, Host, Op};
use tidelog_protocol::id::RaftGroupId;

use super::Violation;
use crate::machine::command_host::run_offline;
use crate::machine::faulty_store::{FaultyStore, Harm, MANIFESTS};

/// Runs a command that needs only the store, on a copy of it.
pub(super) fn run_on<T>(store: &FaultyStore, command: impl AsyncFnOnce(&mut dyn Host) -> T) -> T {
    let mut store = store.clone();
    run_offline(command, |op| match op {
        Op::Store(request) => store.execute(&request, u64::MAX),
        op => unreachable!("the command has only a store, but got {op:?}"),
    })
}

/// An extent that a fault has touched.
pub(super) struct Harmed<'a> {
    pub(super) group: RaftGroupId,
    pub(super) chunk: &'a str,
    pub(super) harm: Harm,
}

pub(super) struct Stored {
    pub(super) backup: Backup,
    /// The Raft group, the chunk and the positions of each extent.
    pub(super) extents: Vec<(RaftGroupId, String, Range<u64>)>,
}

impl Stored {
    pub(super) fn harmed<'a>(&'a self, store: &'a FaultyStore) -> impl Iterator<Item = Harmed<'a>> {
        self.extents.iter().filter_map(|(group, chunk, range)| {
            Some(Harmed { group: *group, chunk, harm: store.harm_in(chunk, range)? })
        })
    }

    pub(super) fn has_harmed_manifest(&self, store: &FaultyStore) -> bool {
        store.harms.contains_key(&manifest(self.backup.id))
    }

    pub(super) fn is_intact(&self, store: &FaultyStore) -> bool {
        !self.has_harmed_manifest(store) && self.harmed(store).next().is_none()
    }

    pub(super) fn has_group(&self, group: RaftGroupId) -> bool {
        self.backup.indexes().any(|(pinned, _)| pinned == group)
    }
}

fn manifest(id: BackupId) -> String {
    format!("{MANIFESTS}{id}")
}

#[derive(Default)]
pub(super) struct Catalog(BTreeMap<BackupId, Stored>);

impl Catalog {
    /// Verifies the backups that are new in `store`, and checks that it still has the chunks of the others.
    pub(super) fn learn(&mut self, store: &FaultyStore) -> Result<(), Violation> {
        let incomplete =
            |problem| Violation::new("backup-incomplete", format!("a listed backup is incomplete: {problem}"));
        for id in store.runs(MANIFESTS) {
            if let Some(stored) = self.0.get(&id) {
                if let Some((_, chunk, _)) = stored.extents.iter().find(|(_, chunk, _)| store.size_of(chunk) == 0) {
                    return Err(incomplete(format!("backup {id} needs {chunk}, which a command has deleted")));
                }
                continue;
            }
            let verify = async |host: &mut dyn Host| {
                let backup = Backup::open(host, Some(id)).await?;
                match backup.verify(host).await?.pop() {
                    Some(problem) => Err(problem),
                    None => Ok(backup),
                }
            };
            let backup: Result<Backup, Error> = run_on(&FaultyStore::intact(store.objects.clone()), verify);
            let backup = backup.map_err(|error| incomplete(error.to_string()))?;
            self.0.insert(id, Stored { extents: backup.extents(), backup });
        }
        Ok(())
    }

    /// Returns a backup if it is in `store`, which must have been learned.
    pub(super) fn listed(&self, store: &FaultyStore, id: BackupId) -> Option<&Stored> {
        if store.size_of(&manifest(id)) > 0 { self.0.get(&id) } else { None }
    }

    /// Returns the backups in `store`, oldest first.
    pub(super) fn all_listed(&self, store: &FaultyStore) -> Vec<&Stored> {
        let mut listed: Vec<&Stored> = store.runs(MANIFESTS).iter().filter_map(|id| self.0.get(id)).collect();
        listed.sort_by_key(|stored| (stored.backup.summary.time_ms, stored.backup.id));
        listed
    }
}
