//! Deletes old backups and failed runs, and then the chunks that nothing needs. Other commands may run meanwhile.
//!
//! `expiry` decides which backups go, `runs` which runs have ended, and `usage` which chunks are needed. Markers are
//! deleted first, then manifests, then chunks, and last the notes of their damage. Whatever the store refuses to delete
//! stays whole, so a protected backup keeps its chunks.

mod expiry;
mod runs;
#[cfg(test)]
mod tests;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::{Catalog, Chunks};
use super::format::{BackupId, CHUNKS, DAMAGED, RUNS};
use super::host::{Failure, Host, Io};
use super::{Error, damage};
use crate::time::{Duration, Timestamp};

/// So many deletions are tried before a store that fails them ends the command.
const DELETION_BATCH: usize = 100;

/// The result of [`prune`].
#[derive(Clone, Default, Debug)]
pub struct Pruned {
    /// The deleted backups, and the runs that were deleted by name.
    pub deleted: Vec<BackupId>,
    /// The failed runs whose leftovers were deleted.
    pub failed: Vec<BackupId>,
    /// The number of backups that remain.
    pub kept: usize,
    /// The unfinished runs, whose chunks remain.
    pub unfinished: Vec<BackupId>,
    /// The size of the deleted chunks.
    pub freed_bytes: u64,
    /// The names of the objects that the store protects from deletion for now.
    pub protected: Vec<String>,
    /// What needs the operator's attention, and has kept some data from being deleted.
    pub problems: Vec<Error>,
}

/// The first problem that was found with each backup or run.
type Problems = BTreeMap<BackupId, Error>;

/// Deletes the backups that are older than `keep` and not needed for the latest state of a cluster, the `named` backups
/// and unfinished runs, and the leftovers of failed runs.
///
/// # Errors
/// If a request fails, or the store is empty or lacks a `named` backup. The command can be repeated.
pub async fn prune(host: &mut dyn Host, keep: Option<Duration>, named: &[BackupId]) -> Result<Pruned, Error> {
    let io = &mut Io::new(host);
    let catalog = Catalog::read(io).await?;
    validate_request(io, &catalog, named).await?;

    let cutoff = keep.map(|keep| Timestamp(io.host.now().wall.0.saturating_sub_unsigned(keep.as_millis())));
    let mut problems = Problems::new();
    let mut unwanted: BTreeSet<BackupId> = named.iter().copied().collect();
    if let Some(cutoff) = cutoff {
        unwanted.extend(expiry::expired_backups(io, &catalog, named, cutoff, &mut problems).await?);
    }
    let ended = runs::ended(io, &catalog, cutoff).await?;

    let mut deletions = Deletions::default();
    let mut markers = catalog.markers.clone();
    markers.retain(|marker| unwanted.contains(&marker.0) || ended.contains(&marker.0));
    deletions.run(io, markers.iter().map(|marker| marker.under(RUNS)).collect()).await?;
    markers.retain(|marker| deletions.remaining.contains(&marker.under(RUNS)));
    let is_unmarked = |id: &BackupId| markers.iter().all(|marker| marker.0 != *id);
    let failed = ended.intersection(&catalog.unfinished).filter(|id| is_unmarked(id) && !named.contains(id));
    let failed = failed.copied().collect();

    // Without its manifest, a run with markers would look interrupted, and others might build on its deleted chunks.
    let mut deleted: Vec<BackupId> = unwanted.into_iter().filter(is_unmarked).collect();
    deletions.run(io, deleted.iter().map(|id| id.manifest()).collect()).await?;
    deleted.retain(|id| !deletions.remaining.contains(&id.manifest()));
    for id in named.iter().filter(|id| !deleted.contains(id)) {
        problems.insert(*id, Error::Refused(format!("the store refuses to delete backup {id}: repeat this later")));
    }

    let (freed_bytes, unfinished) = delete_chunks(io, &catalog, &mut deletions, &mut problems).await?;
    let kept = catalog.complete().filter(|id| !deleted.contains(id)).count();
    let problems = problems.into_values().chain(deletions.refusal).collect();
    Ok(Pruned { deleted, failed, kept, unfinished, freed_bytes, protected: deletions.protected, problems })
}

/// Refuses the command if the store lacks a `named` backup, or is empty.
async fn validate_request(io: &mut Io<'_>, catalog: &Catalog, named: &[BackupId]) -> Result<(), Error> {
    let known: BTreeSet<BackupId> = catalog.complete().chain(catalog.unfinished.iter().copied()).collect();
    // A mistyped id must not be reported as deleted.
    if let Some(id) = named.iter().find(|id| !known.contains(id)) {
        return Err(Error::Refused(format!("the store has no backup {id}: see `tidelog backup list`")));
    }
    // An empty store suggests a wrong --store, which `latest` reports. One that has only chunks is left by an
    // interrupted prune, which must be repeatable.
    if known.is_empty() && Chunks::list(io).await?.0.is_empty() {
        catalog.latest()?;
    }
    Ok(())
}

/// Deletes the chunks that nothing needs, and their notes. Returns their size, and the runs that are unfinished.
async fn delete_chunks(
    io: &mut Io<'_>,
    catalog: &Catalog,
    deletions: &mut Deletions,
    problems: &mut Problems,
) -> Result<(u64, Vec<BackupId>), Error> {
    // The chunk of a note that is listed first is listed later, unless it is gone for good.
    let mut notes = damage::list(io).await?;
    // A chunk that is listed first belongs to a run whose marker or manifest is listed later.
    let mut chunks = Chunks::list(io).await?.0;
    let usage = usage::find(io, catalog, chunks.keys().copied().collect(), problems).await?;
    deletions.run(io, usage.unused.iter().map(|chunk| chunk.under(CHUNKS)).collect()).await?;

    let mut freed_bytes = 0;
    for chunk in &usage.unused {
        if !deletions.remaining.contains(&chunk.under(CHUNKS)) {
            freed_bytes += chunks.remove(chunk).unwrap_or(0);
        }
    }
    notes.retain(|chunk| !chunks.contains_key(chunk));
    deletions.run(io, notes.iter().map(|chunk| chunk.under(DAMAGED)).collect()).await?;
    Ok((freed_bytes, usage.unfinished.intersection(&catalog.unfinished).copied().collect()))
}

/// Deletes objects, and goes on after those that the store refuses to delete.
#[derive(Default)]
struct Deletions {
    /// The names of all such objects.
    remaining: BTreeSet<String>,
    /// Those among them that a retention period or a hold protects.
    protected: Vec<String>,
    /// The first refusal for another reason, such as a missing right.
    refusal: Option<Error>,
}

impl Deletions {
    async fn run(&mut self, io: &mut Io<'_>, names: Vec<String>) -> Result<(), Error> {
        for batch in names.chunks(DELETION_BATCH) {
            for (name, result) in batch.iter().zip(io.delete_all(batch).await) {
                match result {
                    Ok(()) | Err(Failure::Missing) => continue,
                    Err(Failure::Protected(_)) => self.protected.push(name.clone()),
                    Err(Failure::Refused(reason) | Failure::Unreadable(reason)) => {
                        self.refusal.get_or_insert(Error::Refused(reason));
                    }
                    Err(Failure::Failed(reason)) => return Err(Error::Io(reason)),
                }
                self.remaining.insert(name.clone());
            }
        }
        Ok(())
    }
}
