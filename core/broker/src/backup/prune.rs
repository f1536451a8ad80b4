//! Deletes old backups, and then the chunks that nothing needs. Other commands may run meanwhile.
//!
//! A run stores a marker with the files that it may inherit, and then confirms that their source still exists. It
//! deletes the marker only after it has stored its manifest. So some object always names a chunk that is needed.
//!
//! The latest backup of a cluster is deleted only by name, and older ones expire only if it has all its chunks. Chunks
//! are deleted last, and only if every remaining manifest and marker can be read.

use std::collections::{BTreeMap, BTreeSet};

use super::Error;
use super::catalog::{self, Catalog, Chunks};
use super::contents::Backup;
use super::format::{BackupId, CHUNKS, RUNS};
use super::host::{Host, Io, Op};
use crate::id::ClusterId;
use crate::object_store::StoreCommand;
use crate::time::Duration;

/// The result of [`prune`].
#[derive(Clone, Default, Debug)]
pub struct Pruned {
    /// The deleted backups and runs.
    pub deleted: Vec<BackupId>,
    /// The number of backups that remain.
    pub kept: usize,
    /// The unfinished runs, whose chunks remain.
    pub unfinished: Vec<BackupId>,
    /// The size of the deleted chunks.
    pub freed_bytes: u64,
}

/// The backups of one cluster, without those that are deleted by name. Both lists start with the newest.
#[derive(Default)]
struct ClusterBackups {
    /// It is never empty, because the latest backup does not expire.
    kept: Vec<BackupId>,
    expired: Vec<BackupId>,
}

/// A marker or a manifest. Both list files, whose chunks are needed.
struct FileList {
    run: BackupId,
    /// The name of the object.
    name: String,
}

/// Deletes the backups that are older than `keep`, except for the latest of each cluster, and the `named` backups and
/// unfinished runs.
///
/// # Errors
/// If a request fails, or a remaining backup cannot be read. The command can be repeated.
pub async fn prune(host: &mut dyn Host, keep: Option<Duration>, named: &[BackupId]) -> Result<Pruned, Error> {
    let io = &mut Io::new(host);
    let catalog = Catalog::read(io).await?;
    validate_request(io, &catalog, named).await?;

    let cutoff_ms = keep.map(|keep| io.host.now().wall.0.saturating_sub_unsigned(keep.as_millis()));
    let clusters = split_by_age(&catalog, named, cutoff_ms);
    let mut deleted: BTreeSet<BackupId> = named.iter().copied().collect();
    for cluster in clusters.values() {
        if cluster.expired.is_empty() {
            continue;
        }
        // If the latest backup is damaged, the expired ones may be the only ones that can be restored.
        check_successor(io.host, cluster.kept[0], cluster.kept.len() == 1).await?;
        for &id in &cluster.expired {
            deleted.insert(id);
        }
    }
    delete_markers_and_manifests(io, &catalog, &deleted).await?;

    // A chunk that is listed first belongs to a run whose marker or manifest is listed later.
    let mut chunks = Chunks::list(io).await?;
    let marked_runs = exclude_needed_chunks(io, &mut chunks).await?;
    for chunk in chunks.0.keys() {
        delete(io, chunk.under(CHUNKS)).await?;
    }
    io.flush().await?;

    let kept = catalog.backups.iter().filter(|(id, _)| !deleted.contains(id)).count();
    let unfinished = marked_runs.into_iter().filter(|id| catalog.unfinished.contains(id)).collect();
    let freed_bytes = chunks.0.values().sum();
    Ok(Pruned { deleted: deleted.into_iter().collect(), kept, unfinished, freed_bytes })
}

/// Refuses the command if the store has an unreadable backup that would remain, lacks a `named` one, or is empty.
async fn validate_request(io: &mut Io<'_>, catalog: &Catalog, named: &[BackupId]) -> Result<(), Error> {
    let mut known: BTreeSet<BackupId> = catalog.unfinished.clone();
    for (id, _) in &catalog.backups {
        known.insert(*id);
    }
    for (id, error) in &catalog.unreadable {
        // An unreadable backup may need any chunk.
        if !named.contains(id) {
            return Err(unknown_chunks(*id, error));
        }
        known.insert(*id);
    }
    for id in named {
        // A mistyped id must not be reported as deleted.
        if !known.contains(id) {
            return Err(Error::Refused(format!("the store has no backup {id}: see `tidelog backup list`")));
        }
    }
    // An empty store suggests a wrong --store, which `latest` reports. One that has only chunks is left by an
    // interrupted prune, which must be repeatable.
    if known.is_empty() {
        let chunks = Chunks::list(io).await?;
        if chunks.0.is_empty() {
            catalog.latest()?;
        }
    }
    Ok(())
}

/// Decides which backups expire, among those that are not `named`. Without a cutoff, none does.
fn split_by_age(catalog: &Catalog, named: &[BackupId], cutoff_ms: Option<i64>) -> BTreeMap<ClusterId, ClusterBackups> {
    let mut clusters: BTreeMap<ClusterId, ClusterBackups> = BTreeMap::new();
    for (id, summary) in catalog.backups.iter().rev() {
        // A named backup is deleted anyway, so it must not count as the latest.
        if named.contains(id) {
            continue;
        }
        let cluster = clusters.entry(summary.cluster()).or_default();
        let is_latest = cluster.kept.is_empty();
        let is_old = cutoff_ms.is_some_and(|cutoff_ms| summary.time_ms < cutoff_ms);
        if is_old && !is_latest {
            cluster.expired.push(*id);
        } else {
            cluster.kept.push(*id);
        }
    }
    clusters
}

/// Refuses to delete backups in favour of one that lacks a chunk. If no other remains, all its data is verified.
async fn check_successor(host: &mut dyn Host, id: BackupId, is_only: bool) -> Result<(), Error> {
    match check_backup(host, id, is_only).await {
        Err(Error::Damaged(text)) => Err(Error::Refused(format!(
            "nothing is deleted, because the latest backup of a cluster is damaged ({text}): add --delete {id}"
        ))),
        result => result,
    }
}

/// Checks that the store has every chunk of a backup. With `verifies_data`, it also reads and checks their bytes.
async fn check_backup(host: &mut dyn Host, id: BackupId, verifies_data: bool) -> Result<(), Error> {
    let backup = Backup::open(host, Some(id)).await?;
    for file in backup.files.values() {
        backup.find(file)?;
    }
    if verifies_data {
        let mut problems = backup.verify(host).await?;
        if let Some(problem) = problems.pop() {
            return Err(problem);
        }
    }
    Ok(())
}

/// Deletes the markers and manifests of the `deleted` runs and the markers of complete runs, and waits for that.
async fn delete_markers_and_manifests(
    io: &mut Io<'_>,
    catalog: &Catalog,
    deleted: &BTreeSet<BackupId>,
) -> Result<(), Error> {
    for marker in &catalog.markers {
        let run = marker.0;
        // The marker of a complete run is left over from a crash.
        let is_complete = !catalog.unfinished.contains(&run);
        if is_complete || deleted.contains(&run) {
            delete(io, marker.under(RUNS)).await?;
        }
    }
    for id in deleted {
        delete(io, id.manifest()).await?;
    }
    io.flush().await
}

/// Starts the deletion of an object. [`Io::flush`] waits for it.
async fn delete(io: &mut Io<'_>, name: String) -> Result<(), Error> {
    io.change(Op::Store(StoreCommand::Delete { name })).await
}

/// Removes the chunks that are needed from `chunks`. Returns the runs that have a marker.
async fn exclude_needed_chunks(io: &mut Io<'_>, chunks: &mut Chunks) -> Result<BTreeSet<BackupId>, Error> {
    let mut marked_runs = BTreeSet::new();
    let mut seen_names = BTreeSet::new();
    // Another prune can delete a run's source between the two listings, so they are repeated until nothing is new.
    for pass in 0.. {
        let mut lists = Vec::new();
        let markers = catalog::markers(io).await?;
        for marker in markers {
            let run = marker.0;
            marked_runs.insert(run);
            lists.push(FileList { run, name: marker.under(RUNS) });
        }
        let manifests = catalog::manifests(io).await?;
        for run in manifests.into_keys() {
            lists.push(FileList { run, name: run.manifest() });
        }

        let mut has_new_list = false;
        for list in lists {
            let is_new = seen_names.insert(list.name.clone());
            if is_new {
                has_new_list = true;
                exclude_listed_chunks(io, &list, chunks).await?;
            }
        }
        // Even a first pass that finds nothing may have missed both a new marker and its source.
        if !has_new_list && pass > 0 {
            break;
        }
    }
    // A run stores a chunk before any marker or manifest lists it.
    chunks.0.retain(|chunk, _| !marked_runs.contains(&chunk.0));
    Ok(marked_runs)
}

/// Reads a marker or a manifest, and removes the chunks of its files from `chunks`.
async fn exclude_listed_chunks(io: &mut Io<'_>, list: &FileList, chunks: &mut Chunks) -> Result<(), Error> {
    let manifest = match catalog::load(io, &list.name).await {
        Ok(Some((_, manifest))) => manifest,
        // It was deleted after the listing. If its run has completed, the next pass finds the manifest.
        Ok(None) => return Ok(()),
        // The object may be intact, so the message must not advise deleting it.
        Err(error @ Error::Io(_)) => return Err(error),
        Err(error) => return Err(unknown_chunks(list.run, &error)),
    };
    for file in &manifest.files {
        for extent in &file.extents {
            chunks.0.remove(&extent.chunk());
        }
    }
    Ok(())
}

fn unknown_chunks(id: BackupId, error: &Error) -> Error {
    Error::Refused(format!("{error}; its chunks are unknown, so none is deleted until you add --delete {id}"))
}
