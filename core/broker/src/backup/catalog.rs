//! Lists the backups, the unfinished runs and the chunks in a store. Foreign objects are left out.

use std::collections::{BTreeMap, BTreeSet};

use super::Error;
use super::format::{BackupId, CHUNKS, File, HEAD_BYTES, MANIFESTS, Manifest, Numbered, RUNS, Summary};
use super::host::{Failure, Host, Io, Op, Reads};
use crate::object_store::StoreCommand;

/// The content of a store.
#[derive(Clone, Default, Debug)]
pub struct Catalog {
    /// The complete backups, oldest first.
    pub backups: Vec<(BackupId, Summary)>,
    /// The backups whose manifest is damaged or of a newer format.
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
                Err(failure) => return Err(failure.into()),
            }
        }
        catalog.backups.sort_by_key(|(id, summary)| (summary.time_ms, *id));
        Ok(catalog)
    }

    /// Returns the backup that a command uses by default.
    pub(super) fn latest(&self) -> Result<BackupId, Error> {
        let latest = self.backups.last().map(|(id, _)| *id);
        // An older backup must not silently take the place of the latest.
        if let Some((_, error)) = self.unreadable.iter().rfind(|(id, _)| Some(*id) > latest) {
            return Err(Error::Refused(format!("{error}; name another backup to use that")));
        }
        latest.ok_or_else(|| Error::Refused("the store has no complete backup: check --store".to_owned()))
    }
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
