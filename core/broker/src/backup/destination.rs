//! Checks that a backup goes to the intended store, and records it in the cluster.
//!
//! A node that has restarted empty is a new cluster, and an unmounted folder is an empty store. In both cases a backup
//! would succeed and be worthless, so it needs the operator's consent.

use std::collections::BTreeSet;

use prost::Message as _;

use super::Error;
use super::catalog::Catalog;
use super::cut::{self, Attempt};
use super::format::{BackupId, Summary};
use super::host::{Io, Op, Progress};
use crate::backup_protocol::{Request, Step, Stored};
use crate::controller::backups::LOCATION_BYTES_MAX;
use crate::controller::image::Image;
use crate::controller::restore;
use crate::id::ClusterId;
use crate::level::FeatureLevel;
use crate::mutants::Mutant;
use crate::time::Duration;

/// How long the command waits for each broker here. That exceeds the broker's wait for the controller.
const RESPONSE_MAX: Duration = Duration::from_secs(4);

/// The store to which a backup is written.
#[derive(Clone, Default, Debug)]
pub struct Destination {
    /// Its address, by which the cluster remembers it. Must hold no secret.
    pub location: String,
    /// Whether the operator consents to a store that has lost the cluster's backups, or has only another cluster's.
    pub is_adopted: bool,
}

/// A store that a run may write to.
pub(super) struct Admission {
    /// The cluster that was checked.
    pub(super) cluster: ClusterId,
    /// The [`Summary::order`] of the store's latest backup.
    pub(super) last_order: i64,
    pub(super) destination: Destination,
    /// Whether the cluster had recorded the location when the store was checked.
    is_remembered: bool,
    /// The other runs that had a marker when this one began.
    marked: BTreeSet<BackupId>,
}

/// Refuses a store that has lost the cluster's backups or belongs to another cluster, unless it is adopted.
pub(super) async fn admit(io: &mut Io<'_>, attempt: &Attempt, destination: &Destination) -> Result<Admission, Error> {
    let described = cut::response(None, io.run(attempt.request(None, Step::Describe, None)).await)?;
    // The run has no lease before its cut, but these requests show other backups that it is alive.
    io.renewals = attempt.brokers.iter().map(|node| attempt.request(Some(*node), Step::Renew, None)).collect();
    let mut destination = destination.clone();
    destination.location.truncate(destination.location.floor_char_boundary(LOCATION_BYTES_MAX));
    destination.is_adopted |= io.host.mutants().planted(Mutant::EmptiedStoreAccepted);
    let catalog = Catalog::read(io).await?;
    let admission = Admission {
        cluster: ClusterId(described.cluster[..].try_into().unwrap_or_default()),
        last_order: catalog.backups.last().map_or(i64::MIN, |(_, summary)| summary.order()),
        is_remembered: described.stores.contains(&destination.location),
        destination,
        marked: catalog.markers.iter().map(|marker| marker.0).collect(),
    };
    check(&catalog, admission.cluster, &admission.destination, admission.is_remembered)?;
    Ok(admission)
}

fn check(catalog: &Catalog, cluster: ClusterId, destination: &Destination, is_remembered: bool) -> Result<(), Error> {
    if destination.is_adopted {
        return Ok(());
    }
    let location = &destination.location;
    let owners: Vec<ClusterId> = catalog.backups.iter().map(|(_, summary)| summary.cluster()).collect();
    // A restored cluster continues in the store of its original.
    if owners.iter().any(|owner| restore::are_related(*owner, cluster)) {
        return Ok(());
    }
    if is_remembered {
        // An unreadable manifest may be this cluster's, and a new backup is then urgent.
        if !catalog.unreadable.is_empty() {
            return Ok(());
        }
        return Err(Error::Refused(format!(
            "this cluster has stored backups in {location}, but none is there now: check its mount, or pass \
             --adopt-store to start anew in it"
        )));
    }
    let Some(owner) = owners.last() else { return Ok(()) };
    Err(Error::Refused(format!(
        "{location} has backups of cluster {owner}, but this is cluster {cluster}, which may have restarted without \
         its data: restore it, choose another --store, or pass --adopt-store to share the store"
    )))
}

impl Admission {
    /// Checks the store again if the image of a cut remembers it. The broker that described the cluster may be behind.
    pub(super) async fn confirm(&mut self, io: &mut Io<'_>, image: &Image) -> Result<(), Error> {
        if !self.is_remembered && image.backups.stores.contains(&self.destination.location) {
            self.is_remembered = true;
            check(&Catalog::read(io).await?, self.cluster, &self.destination, true)?;
        }
        Ok(())
    }

    /// Returns the value for [`Summary::ended_run`]: the last marked run before all those that still send requests.
    pub(super) async fn find_ended_run(&self, io: &mut Io<'_>, attempt: &Attempt) -> u64 {
        if self.marked.is_empty() {
            return 0;
        }
        let deadline = io.now() + RESPONSE_MAX;
        let mut tickets = Vec::new();
        for &node in &attempt.brokers {
            tickets.push(io.start(attempt.request(Some(node), Step::Renew, None)));
        }
        let mut running = Vec::new();
        for ticket in tickets {
            if let Ok(response) = cut::response(None, io.wait_until(ticket, Some(deadline)).await) {
                running.extend(response.running);
            }
        }
        // Each response lists at least this run, unless the broker is too old to list any.
        let Some(&oldest) = running.iter().min() else { return 0 };
        self.marked.range(..BackupId(oldest)).next_back().map_or(0, |run| run.0)
    }

    /// Has the cluster record a stored backup. A failure is only reported, because the backup can be restored anyway.
    pub(super) async fn record(&self, io: &mut Io<'_>, attempt: &Attempt, summary: &Summary) {
        if summary.level < FeatureLevel::BACKUP_RECORDS.0 {
            return;
        }
        let mut reason = String::new();
        for node in attempt.brokers.iter().copied().map(Some).chain([None]) {
            let stored = Stored {
                store: self.destination.location.clone(),
                age_ms: io.host.now().wall.0.saturating_sub(summary.time_ms).max(0).cast_unsigned(),
                is_complete: summary.missing_partitions == 0,
            };
            let request =
                Request { run: attempt.run.0, step: Step::Record.into(), stored: Some(stored), ..Request::default() };
            let ticket = io.start(Op::Broker(node, request.encode_to_vec().into()));
            match cut::response(node, io.wait_until(ticket, Some(io.now() + RESPONSE_MAX)).await) {
                Ok(_) => return,
                Err(error) => reason = error.to_string(),
            }
        }
        io.host.report(Progress::Unrecorded(&reason));
    }
}
