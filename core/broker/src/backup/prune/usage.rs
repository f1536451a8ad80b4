//! Finds the chunks that no backup and no run needs.
//!
//! A run stores a marker with the files that it may inherit, and then confirms that their source still exists. It
//! deletes the marker only after it has stored its manifest. So some object always names a chunk that is needed.

use std::collections::BTreeSet;

use super::Problems;
use crate::backup::Error;
use crate::backup::catalog::{self, Catalog};
use crate::backup::format::{BackupId, Numbered, RUNS};
use crate::backup::host::Io;
use crate::mutants::Mutant;
use crate::time::Timestamp;

pub(super) struct Usage {
    pub(super) unused: BTreeSet<Numbered>,
    /// The runs that have a marker and no manifest.
    pub(super) unfinished: BTreeSet<BackupId>,
}

/// Reads the markers and manifests, to find which of `chunks` they do not need. These must have been listed before.
pub(super) async fn find(
    io: &mut Io<'_>,
    catalog: &Catalog,
    chunks: BTreeSet<Numbered>,
    problems: &mut Problems,
) -> Result<Usage, Error> {
    let mut usage = Usage { unused: chunks, unfinished: BTreeSet::new() };
    let mut seen_names = BTreeSet::new();
    // Another prune can delete a run's source between the two listings, so they are repeated until nothing is new.
    for pass in 0.. {
        let mut markers = catalog::markers(io).await?;
        let manifests = catalog::manifests(io).await?;
        // The markers of a complete run are no source for others. If they are protected, they must not keep old chunks.
        markers.retain(|marker| !manifests.contains_key(&marker.0));
        usage.unfinished.extend(markers.iter().map(|marker| marker.0));

        let mut lists: Vec<(BackupId, String)> = markers.iter().map(|marker| (marker.0, marker.under(RUNS))).collect();
        lists.extend(manifests.into_keys().map(|run| (run, run.manifest())));
        lists.retain(|(_, name)| seen_names.insert(name.clone()));
        // Even a first pass that finds nothing may have missed both a new marker and its source.
        if lists.is_empty() && pass > 0 {
            break;
        }
        for (run, name) in lists {
            match catalog::load(io, &name).await {
                Ok(Some((_, manifest))) => {
                    for extent in manifest.files.iter().flat_map(|file| &file.extents) {
                        usage.unused.remove(&extent.chunk());
                    }
                }
                // It was deleted after the listing. If its run has completed, the next pass finds the manifest.
                Ok(None) => {}
                Err(error @ Error::Io(_)) => return Err(error),
                Err(_) if io.host.mutants().planted(Mutant::PruneSkipsUnreadable) => {}
                Err(error) => {
                    let limit = last_source_start(catalog, run);
                    usage.unused.retain(|chunk| chunk.0.started() > limit);
                    let text = format!("{error}; all data that it may use is kept, unless you add --delete {run}");
                    problems.entry(run).or_insert(Error::Refused(text));
                }
            }
        }
    }
    // A run stores a chunk before any marker or manifest lists it.
    usage.unused.retain(|chunk| !usage.unfinished.contains(&chunk.0));
    Ok(usage)
}

/// Returns the latest start of a run whose chunks `run` can use.
///
/// A run builds on none that began after it. One of 0.5.0 could, until its cut.
fn last_source_start(catalog: &Catalog, run: BackupId) -> Timestamp {
    let cut = catalog.backups.iter().find(|(id, _)| *id == run).map_or(0, |(_, summary)| summary.time_ms);
    run.started().max(Timestamp(cut))
}
