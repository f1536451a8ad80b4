//! Creates a backup: makes a cut, and copies the files that the store lacks.
//!
//! If the pins are lost meanwhile, the command makes a new cut and keeps what it has copied. It completes a backup that
//! lacks anything of its instant only with the operator's consent.

use std::collections::{BTreeMap, BTreeSet};

use super::Error;
use super::copier::{self, Copied};
use super::cut::{Attempt, Cut};
use super::destination::{self, Admission, Destination};
use super::format::{BackupId, File, Manifest, Omitted, Summary};
use super::host::{Host, Io, Progress};
use super::missing::{self, Missing};
use super::packer::Packer;
use super::retries::{Retries, Setback};
use crate::backup_protocol::Ending;
use crate::controller::responses::is_internal;
use crate::id::{RaftGroupId, TopicId};
use crate::level::FeatureLevel;
use crate::time::Duration;

/// The arguments of [`create`].
#[derive(Clone, Debug)]
pub struct CreateOptions {
    /// The id of this run.
    pub id: BackupId,
    /// The store that the host writes to.
    pub store: Destination,
    /// How long the command tries to make a cut, and waits for a partition to recover.
    pub timeout: Duration,
    /// The most bytes that it reads per second.
    pub rate: Option<u64>,
    /// Whether it takes nothing from earlier backups.
    pub is_full: bool,
    /// Whether the operator consents to a backup that lacks what cannot be copied.
    pub allows_partial: bool,
    /// The size of the largest chunk. Must be positive.
    pub chunk_bytes: usize,
}

/// Returns whether the operator excludes the topic with this name. Kafka's internal topics are never excluded.
pub type Excludes<'a> = &'a dyn Fn(&str) -> Result<bool, Error>;

/// The result of [`create`].
#[derive(Clone, Debug)]
pub struct Created {
    /// The cluster, time and size of the backup.
    pub summary: Summary,
    /// What could not be copied.
    pub missing: Vec<Missing>,
    /// The excluded topics.
    pub excluded: Vec<String>,
    /// The topics that were in an earlier cut of the run, and were deleted before the backup's instant.
    pub deleted: Vec<String>,
    /// The number of chunks of earlier backups that are missing or damaged. This backup uses none of them.
    pub damaged_chunks: usize,
    /// The same for those that are archived, or cannot be read for another reason.
    pub unreadable_chunks: usize,
}

/// Backs up the cluster.
///
/// # Errors
/// If no cut succeeds in time, the store fails, or the backup would be partial without consent. The next run then keeps
/// the work that was done.
pub async fn create(host: &mut dyn Host, options: CreateOptions, excludes: Excludes<'_>) -> Result<Created, Error> {
    let io = &mut Io::new(host);
    let mut run = Run {
        options: &options,
        excludes,
        attempt: Attempt { run: options.id, number: 0, brokers: Vec::new(), ending: Ending::Unknown },
        retries: Retries::new(options.timeout),
        topics: BTreeMap::new(),
    };
    let mut target = None;
    let result = loop {
        run.attempt.number += 1;
        let started = io.now();
        let setback = match run.try_once(io, &mut target).await {
            Ok(created) => break Ok(created),
            Err(setback) => setback,
        };
        io.forget_reads();
        match run.retries.plan(setback, io.now().since(started)) {
            Ok((reason, pause)) => {
                io.host.report(Progress::Retrying(&reason));
                io.sleep_until(io.now() + pause).await;
            }
            Err(error) => break Err(error),
        }
    };
    io.renewals.clear();
    let ending = match &result {
        Ok(created) if created.summary.missing_partitions == 0 => Ending::Complete,
        Ok(_) => Ending::Partial,
        Err(_) => Ending::Failed,
    };
    run.attempt.release(io, ending).await;
    // After a failure of the store, a marker could list a chunk that is missing, or the manifest could still appear.
    if let (Err(Error::Changed(..) | Error::Refused(_)), Some(target)) = (&result, &mut target) {
        target.packer.abandon(io).await;
    }
    result
}

/// The store of a run, once the run has a marker in it.
struct Target {
    admission: Admission,
    packer: Packer,
}

/// What a run keeps from one cut to the next.
struct Run<'a> {
    options: &'a CreateOptions,
    excludes: Excludes<'a>,
    attempt: Attempt,
    retries: Retries,
    /// The topics of the cuts whose copy has begun, without the excluded ones.
    topics: BTreeMap<TopicId, String>,
}

impl Run<'_> {
    async fn try_once(&mut self, io: &mut Io<'_>, target: &mut Option<Target>) -> Result<Created, Setback> {
        let leaderless = self.attempt.describe(io).await?;
        let target = match target {
            Some(target) => target,
            None => target.insert(self.open(io).await?),
        };
        if let Some(name) = leaderless
            && self.retries.awaits_leaders
            && !self.is_excluded(name.rsplit_once('-').map_or(&name, |(topic, _)| topic))?
        {
            return Err(Setback::Leaderless(name));
        }
        let mut cut = self.attempt.cut(io).await?;
        self.retries.reading.0 += cut.reading.0;
        if cut.image.cluster() != target.admission.cluster {
            let text = "the brokers belong to different clusters: check --bootstrap-server";
            return Err(Error::Refused(text.to_owned()).into());
        }
        target.admission.confirm(io, &cut.image).await?;
        let (excluded, omitted) = self.exclude(&mut cut)?;
        if !self.retries.has_given_up(&cut.missing) {
            return Err(Setback::Lacking(cut.missing));
        }
        let deleted = self.find_deleted(&cut, &excluded);
        target.packer.summary.topics = (cut.image.topics().len() - excluded.len()) as u64;

        let started = io.now();
        let copied = copier::copy(io, &self.attempt, &mut target.packer, &cut, self.options.rate).await;
        self.retries.reading.0 += io.now().since(started).0;
        let copied = copied?;
        if !self.retries.has_given_up(&copied.missing) {
            return Err(Setback::Lacking(copied.missing));
        }
        // The copy has run to its end anyway, which finds all that is missing, and leaves little for the repetition.
        if !copied.missing.is_empty() && !self.options.allows_partial {
            let text = format!(
                "the backup would lack {}. Repair that, or pass --allow-partial to back up the rest",
                missing::list(&copied.missing)
            );
            return Err(Error::Refused(text).into());
        }
        let missing = copied.missing.values().cloned().collect();
        self.complete(io, target, cut, copied, omitted).await?;
        let Packer { summary, reusable, .. } = &target.packer;
        let damaged_chunks = reusable.damaged;
        let unreadable_chunks = reusable.unreadable;
        Ok(Created { summary: summary.clone(), missing, excluded, deleted, damaged_chunks, unreadable_chunks })
    }

    /// Checks the store and the chunks to reuse. That precedes the cut, so the brokers keep no files meanwhile.
    async fn open(&mut self, io: &mut Io<'_>) -> Result<Target, Error> {
        let options = self.options;
        let admission = destination::admit(io, &self.attempt, &options.store).await?;
        let started = io.now();
        let mut packer = Packer::new(options.id, admission.cluster, options.chunk_bytes, started);
        packer.open(io, options.is_full, options.rate).await?;
        self.retries.reading = io.now().since(started);
        Ok(Target { admission, packer })
    }

    fn is_excluded(&self, topic: &str) -> Result<bool, Error> {
        Ok(!is_internal(topic) && (self.excludes)(topic)?)
    }

    /// Removes the excluded topics from a cut. Returns their sorted names and their partitions.
    fn exclude(&self, cut: &mut Cut) -> Result<(Vec<String>, Vec<Omitted>), Error> {
        let mut names = Vec::new();
        let mut omitted = Vec::new();
        for topic in cut.image.topics_by_name() {
            if !self.is_excluded(&topic.name)? {
                continue;
            }
            names.push(topic.name.clone());
            for partition in &topic.partitions {
                cut.pins.remove(&partition.group);
                cut.missing.remove(&(partition.group, None));
                omitted.push(Omitted { group: partition.group.0, is_excluded: true });
            }
        }
        Ok((names, omitted))
    }

    /// Remembers the topics of a cut, and returns the names of those that only earlier cuts had.
    fn find_deleted(&mut self, cut: &Cut, excluded: &[String]) -> Vec<String> {
        for topic in cut.image.topics_by_name() {
            if excluded.binary_search(&topic.name).is_err() {
                self.topics.insert(topic.id, topic.name.clone());
            }
        }
        let deleted = self.topics.iter().filter(|(id, _)| !cut.image.topics().contains_key(id));
        deleted.map(|(_, name)| name.clone()).collect()
    }

    /// Stores the manifest. `omitted` has the excluded partitions.
    async fn complete(
        &self,
        io: &mut Io<'_>,
        Target { admission, packer }: &mut Target,
        mut cut: Cut,
        Copied { files, lost, missing }: Copied,
        mut omitted: Vec<Omitted>,
    ) -> Result<(), Error> {
        let summary = &mut packer.summary;
        summary.excluded_partitions = omitted.len() as u64;
        let mut incomplete: BTreeSet<RaftGroupId> = BTreeSet::new();
        for (group, segment) in missing.into_keys() {
            incomplete.insert(group);
            if segment.is_none() {
                cut.pins.remove(&group);
                omitted.push(Omitted { group: group.0, is_excluded: false });
            }
        }
        summary.missing_partitions = incomplete.len() as u64;
        summary.time_ms = cut.time.0;
        summary.follow(admission.last_order);
        summary.level = cut.image.level().0;
        summary.partitions = (cut.image.partitions() - omitted.len()) as u64;
        summary.bytes = files.iter().map(File::len).sum();
        summary.ended_run = admission.find_ended_run(io, &self.attempt).await;
        let is_recorded = cut.image.level() >= FeatureLevel::BACKUP_RECORDS;
        let store = if is_recorded { admission.destination.location.clone() } else { String::new() };
        let pins = cut.pins.into_values().map(|(_, pin)| pin).collect();
        packer.complete(io, &Manifest { pins, files, omitted, sequence: packer.sequence, lost, store }).await?;
        admission.record(io, &self.attempt, &packer.summary).await;
        Ok(())
    }
}
