//! Deletes old backups, and then the chunks that nothing needs. Other commands may run meanwhile.
//!
//! A run stores a marker with the files that it may inherit, and then confirms that their source still exists. It
//! deletes the marker only after it has stored its manifest. So some object always names a chunk that is needed.

use std::collections::{BTreeMap, BTreeSet};

use super::Error;
use super::catalog::{self, Catalog, Chunks};
use super::contents::Backup;
use super::format::{BackupId, CHUNKS, Numbered, RUNS};
use super::host::{Host, Io, Op};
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

/// Deletes the backups that are older than `keep`, except for the latest of each cluster, and the `named` backups and
/// unfinished runs.
///
/// # Errors
/// If a request fails, or a remaining backup cannot be read. The command can be repeated.
pub async fn prune(host: &mut dyn Host, keep: Option<Duration>, named: &[BackupId]) -> Result<Pruned, Error> {
    let io = &mut Io::new(host);
    let catalog = Catalog::read(io).await?;
    let Catalog { backups, unreadable, unfinished, markers } = &catalog;
    if let Some((id, error)) = unreadable.iter().find(|(id, _)| !named.contains(id)) {
        return Err(unknown_chunks(*id, error));
    }
    let known = backups.iter().map(|it| it.0).chain(unreadable.iter().map(|it| it.0)).chain(unfinished.iter().copied());
    let known: BTreeSet<BackupId> = known.collect();
    if let Some(id) = named.iter().find(|id| !known.contains(id)) {
        return Err(Error::Refused(format!("the store has no backup {id}: see `tidelog backup list`")));
    }
    if known.is_empty() && Chunks::list(io).await?.0.is_empty() {
        catalog.latest()?;
    }
    let oldest = keep.map(|keep| io.host.now().wall.0.saturating_sub_unsigned(keep.as_millis()));
    let mut deleted: BTreeSet<BackupId> = named.iter().copied().collect();
    // The backups of each cluster that remain, newest first, and whether older ones expire.
    let mut clusters: BTreeMap<_, (Vec<BackupId>, bool)> = BTreeMap::new();
    for (id, summary) in backups.iter().rev().filter(|(id, _)| !named.contains(id)) {
        let (kept, has_expired) = clusters.entry(summary.cluster()).or_default();
        if kept.is_empty() || Some(summary.time_ms) >= oldest {
            kept.push(*id);
        } else {
            *has_expired |= deleted.insert(*id);
        }
    }
    for (kept, _) in clusters.values().filter(|(_, has_expired)| *has_expired) {
        check_successor(io.host, kept[0], kept.len() == 1).await?;
    }
    // The marker of a complete run is left over from a crash.
    let ended = markers.iter().filter(|marker| deleted.contains(&marker.0) || !unfinished.contains(&marker.0));
    for name in ended.map(|marker| marker.under(RUNS)).chain(deleted.iter().map(|id| id.manifest())) {
        io.change(Op::Store(StoreCommand::Delete { name })).await?;
    }
    io.flush().await?;

    // A chunk that is listed first belongs to a run whose marker or manifest is listed later.
    let mut chunks = Chunks::list(io).await?;
    let running = spare(io, &mut chunks).await?;
    for chunk in chunks.0.keys() {
        io.change(Op::Store(StoreCommand::Delete { name: chunk.under(CHUNKS) })).await?;
    }
    io.flush().await?;
    Ok(Pruned {
        kept: backups.iter().filter(|(id, _)| !deleted.contains(id)).count(),
        deleted: deleted.into_iter().collect(),
        unfinished: running.into_iter().filter(|id| unfinished.contains(id)).collect(),
        freed_bytes: chunks.0.values().sum(),
    })
}

/// Refuses to delete backups in favour of one that lacks a chunk. If no other remains, all its data is verified.
async fn check_successor(host: &mut dyn Host, id: BackupId, is_only: bool) -> Result<(), Error> {
    let check = async {
        let backup = Backup::open(host, Some(id)).await?;
        backup.files.values().try_for_each(|file| backup.find(file).map(drop))?;
        if is_only { backup.verify(host).await?.pop().map_or(Ok(()), Err) } else { Ok(()) }
    };
    check.await.map_err(|error| match error {
        Error::Damaged(text) => Error::Refused(format!(
            "nothing is deleted, because the latest backup of a cluster is damaged ({text}): add --delete {id}"
        )),
        error => error,
    })
}

fn unknown_chunks(id: BackupId, error: &Error) -> Error {
    Error::Refused(format!("{error}; its chunks are unknown, so none is deleted until you add --delete {id}"))
}

/// Removes the chunks that are needed from `chunks`. Returns the marked runs.
async fn spare(io: &mut Io<'_>, chunks: &mut Chunks) -> Result<BTreeSet<BackupId>, Error> {
    let mut running = BTreeSet::new();
    let mut seen = BTreeSet::new();
    // Another prune can delete a run's source between the two listings, so they are repeated until nothing is new.
    for pass in 0.. {
        let markers = catalog::markers(io).await?;
        running.extend(markers.iter().map(|marker| marker.0));
        let mut objects: Vec<_> = markers.iter().map(|marker| (marker.0, marker.under(RUNS))).collect();
        objects.extend(catalog::manifests(io).await?.into_keys().map(|id| (id, id.manifest())));
        objects.retain(|(_, name)| seen.insert(name.clone()));
        if objects.is_empty() && pass > 0 {
            break;
        }
        for (id, name) in objects {
            let loaded = catalog::load(io, &name).await.map_err(|error| match error {
                Error::Io(_) => error,
                _ => unknown_chunks(id, &error),
            })?;
            for extent in loaded.iter().flat_map(|(_, manifest)| &manifest.files).flat_map(|file| &file.extents) {
                chunks.0.remove(&extent.chunk());
            }
        }
    }
    chunks.0.retain(|Numbered(run, _), _| !running.contains(run));
    Ok(running)
}
