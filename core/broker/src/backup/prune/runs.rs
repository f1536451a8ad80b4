//! Decides which runs have ended, so that their markers can be deleted.
//!
//! Only the brokers know whether a run is alive, so each backup asks them, and stores the result in its summary. A run
//! that is wrongly taken for ended finds its marker deleted, and fails.

use std::collections::{BTreeMap, BTreeSet};

use crate::backup::Error;
use crate::backup::catalog::{self, Catalog};
use crate::backup::format::{BackupId, CLOCK_SKEW_MAX_MS, Numbered, RUNS, Summary};
use crate::backup::host::Io;
use crate::time::Timestamp;

/// A run that no later backup has found ended is presumed alive for this long after its last marker.
const SILENCE_MAX_MS: i64 = 24 * 60 * 60 * 1_000;

/// Returns the runs that have a marker and have ended. Without a `cutoff`, silence alone ends none.
pub(super) async fn ended(
    io: &mut Io<'_>,
    catalog: &Catalog,
    cutoff: Option<Timestamp>,
) -> Result<BTreeSet<BackupId>, Error> {
    let mut runs: BTreeMap<BackupId, BTreeSet<Numbered>> = BTreeMap::new();
    for marker in &catalog.markers {
        runs.entry(marker.0).or_default().insert(*marker);
    }
    let now = io.host.now().wall;
    let is_in_future = |run: BackupId| run.started().0.saturating_sub(now.0) > CLOCK_SKEW_MAX_MS;
    let mut ended = BTreeSet::new();
    for (run, markers) in runs {
        let last = last_summary(io, &markers).await?;
        let is_same_cluster = |summary: &Summary| last.as_ref().is_none_or(|last| last.cluster == summary.cluster);
        // The id of a run whose clock was ahead also exceeds those of the runs that began after it.
        let covers_run = |ended: BackupId| run <= ended && is_in_future(run) == is_in_future(ended);
        let was_found_ended =
            catalog.backups.iter().any(|(_, it)| covers_run(BackupId(it.ended_run)) && is_same_cluster(it));
        let last_seen = run.started().max(Timestamp(last.map_or(0, |last| last.time_ms)));
        // Until the cutoff, the next run can still continue its work.
        if was_found_ended || (is_silent(run.started(), last_seen, now) && Some(last_seen) < cutoff) {
            ended.insert(run);
        }
    }
    Ok(ended)
}

/// A long run stores its markers less often, so it may also be silent for as long as it has worked.
fn is_silent(started: Timestamp, last_seen: Timestamp, now: Timestamp) -> bool {
    now.0.saturating_sub(last_seen.0) > SILENCE_MAX_MS.max(last_seen.0.saturating_sub(started.0))
}

/// Returns the summary of the last marker that can be read.
async fn last_summary(io: &mut Io<'_>, markers: &BTreeSet<Numbered>) -> Result<Option<Summary>, Error> {
    for marker in markers.iter().rev() {
        match catalog::load(io, &marker.under(RUNS)).await {
            Ok(Some((summary, _))) => return Ok(Some(summary)),
            Err(error @ Error::Io(_)) => return Err(error),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(None)
}
