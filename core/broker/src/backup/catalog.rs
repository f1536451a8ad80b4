//! Lists the backups, the unfinished runs and the chunks in a store. Foreign objects are left out.

use std::collections::{BTreeMap, BTreeSet};

use super::format::{BackupId, CHUNKS, File, HEAD_BYTES, MANIFESTS, Manifest, Numbered, RUNS, Summary};
use super::host::{Failure, Host, Io, Op, Reads};
use super::{Error, damage};
use crate::object_store::StoreCommand;

/// The content of a store.
#[derive(Clone, Default, Debug)]
pub struct Catalog {
    /// The complete backups, oldest first.
    pub backups: Vec<(BackupId, Summary)>,
    /// The backups whose manifest is damaged ([`Error::Damaged`]), cannot be read, or is of a newer format.
    pub unreadable: Vec<(BackupId, Error)>,
    /// The runs that are running or were interrupted.
    pub unfinished: BTreeSet<BackupId>,
    pub(super) markers: Vec<Numbered>,
}

/// Lists a store.
///
/// # Errors
/// If a request to the store fails.
pub async fn list(host: &mut dyn Host) -> Result<Catalog, Error> {
    Catalog::read(&mut Io::new(host)).await
}

impl Catalog {
    pub(super) async fn read(io: &mut Io<'_>) -> Result<Self, Error> {
        let markers = markers(io).await?;
        let manifests = manifests(io).await?;
        let unfinished = markers.iter().map(|marker| marker.0).filter(|id| !manifests.contains_key(id)).collect();
        let mut catalog = Self { unfinished, markers, ..Self::default() };
        let head = |(id, size): (&BackupId, &u64)| {
            let range = (*size >= HEAD_BYTES as u64).then_some(0..HEAD_BYTES as u64);
            Op::Store(StoreCommand::Get { name: id.manifest(), range })
        };
        let mut reads = Reads::new(manifests.iter().map(head));
        for &id in manifests.keys() {
            match reads.next(io).await.map(|head| Summary::decode_head(&id.manifest(), head.bytes)) {
                Ok(Ok(summary)) => catalog.backups.push((id, summary)),
                Ok(Err(error)) => catalog.unreadable.push((id, error)),
                Err(Failure::Missing) => {}
                Err(Failure::Unreadable(reason)) => catalog.unreadable.push((id, unreadable(&id.manifest(), &reason))),
                Err(failure) => return Err(failure.into()),
            }
        }
        catalog.backups.sort_by_key(|(id, summary)| (summary.order(), summary.time_ms, *id));
        Ok(catalog)
    }

    /// Returns the backups that use a chunk with a note of damage. Without such a note, it reads no manifest.
    ///
    /// # Errors
    /// If a request to the store fails.
    pub async fn find_damaged(&self, host: &mut dyn Host) -> Result<Vec<BackupId>, Error> {
        let io = &mut Io::new(host);
        let noted = damage::list(io).await?;
        let mut damaged = Vec::new();
        if noted.is_empty() {
            return Ok(damaged);
        }
        for (id, _) in &self.backups {
            let is_damaged = match load(io, &id.manifest()).await {
                Ok(Some((_, manifest))) => {
                    manifest.files.iter().flat_map(|file| &file.extents).any(|it| noted.contains(&it.chunk()))
                }
                Ok(None) => false,
                Err(error @ Error::Io(_)) => return Err(error),
                Err(error) => matches!(error, Error::Damaged(_)),
            };
            if is_damaged {
                damaged.push(*id);
            }
        }
        Ok(damaged)
    }

    /// Returns the ids of all manifests, whether or not they can be read.
    pub(super) fn complete(&self) -> impl Iterator<Item = BackupId> {
        self.backups.iter().map(|(id, _)| *id).chain(self.unreadable.iter().map(|(id, _)| *id))
    }

    /// Returns the latest backup of each cluster, oldest first. An error follows for each unreadable manifest that may
    /// be a later one, and for a store without a backup.
    pub fn latest_of_each(&self) -> Vec<Result<BackupId, Error>> {
        let latest = self.last_readable();
        let mut all: Vec<Result<BackupId, Error>> = latest.iter().map(|(id, _)| Ok(*id)).collect();
        // An older backup must not silently take the place of the latest. Ids of the same second have no order.
        let earliest = latest.iter().map(|(id, _)| id.started()).min();
        for (_, error) in self.unreadable.iter().filter(|(id, _)| Some(id.started()) >= earliest) {
            let hint = "it may be the latest backup, so pass the id of another one from `tidelog backup list`";
            all.push(Err(Error::Refused(format!("{error}; {hint}"))));
        }
        if all.is_empty() {
            all.push(Err(Error::Refused("the store has no complete backup: check --store and its mount".to_owned())));
        }
        all
    }

    /// Returns the backup that a restore uses by default. There is none if the store has those of several clusters.
    pub(super) fn latest(&self) -> Result<BackupId, Error> {
        let latest = self.last_readable();
        if latest.len() > 1 {
            let describe = |(id, summary): &&(BackupId, Summary)| {
                format!("{id} (cluster {}, {} topics, {} bytes)", summary.cluster(), summary.topics, summary.bytes)
            };
            let choices = latest.iter().map(describe).collect::<Vec<_>>().join(", ");
            return Err(Error::Refused(format!(
                "the store has backups of {} clusters, so name one by its id; the latest of each, oldest first: {choices}",
                latest.len()
            )));
        }
        self.latest_of_each().pop().expect("an empty store has an error")
    }

    /// Returns the last readable backup of each cluster, oldest first.
    fn last_readable(&self) -> Vec<&(BackupId, Summary)> {
        let mut clusters = BTreeSet::new();
        let mut latest = Vec::new();
        for backup in self.backups.iter().rev() {
            if clusters.insert(backup.1.cluster()) {
                latest.insert(0, backup);
            }
        }
        latest
    }
}

/// A repetition would fail too, so this is no [`Error::Io`]. The object may be intact, so it is not damaged either.
fn unreadable(name: &str, reason: &str) -> Error {
    Error::Refused(format!("the object {name} cannot be read: {reason}"))
}

/// Returns the size of each manifest.
pub(super) async fn manifests(io: &mut Io<'_>) -> Result<BTreeMap<BackupId, u64>, Error> {
    let names = io.list(Op::Store, MANIFESTS).await?;
    Ok(names.iter().filter_map(|(name, size)| Some((BackupId::parse(name)?, *size))).collect())
}

pub(super) async fn markers(io: &mut Io<'_>) -> Result<Vec<Numbered>, Error> {
    Ok(io.list(Op::Store, RUNS).await?.iter().filter_map(|(name, _)| Numbered::parse(name)).collect())
}

/// Reads a manifest or a marker, unless it does not exist.
pub(super) async fn load(io: &mut Io<'_>, name: &str) -> Result<Option<(Summary, Manifest)>, Error> {
    match io.run(Op::Store(StoreCommand::Get { name: name.to_owned(), range: None })).await {
        Err(Failure::Missing) => Ok(None),
        Err(Failure::Unreadable(reason)) => Err(unreadable(name, &reason)),
        done => Manifest::decode_object(name, done?.bytes).map(Some),
    }
}

/// The size of each chunk in a store.
#[derive(Debug)]
pub(super) struct Chunks(pub(super) BTreeMap<Numbered, u64>);

impl Chunks {
    pub(super) async fn list(io: &mut Io<'_>) -> Result<Self, Error> {
        let names = io.list(Op::Store, CHUNKS).await?;
        Ok(Self(names.iter().filter_map(|(name, size)| Some((Numbered::parse(name)?, *size))).collect()))
    }

    /// Returns a chunk of the file that is missing or too short.
    pub(super) fn lacking(&self, file: &File) -> Option<Numbered> {
        let lacking = file.extents.iter().find(|it| self.0.get(&it.chunk()).is_none_or(|size| *size < it.end()));
        lacking.map(|extent| extent.chunk())
    }
}
