//! Stores the files of one run in chunks, and knows which files earlier runs have stored.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Error;
use super::catalog::{self, Catalog, Chunks};
use super::format::{BackupId, CHUNKS, Extent, File, Kind, Manifest, Numbered, RUNS, Summary};
use super::host::{Io, Op};
use crate::backup::Progress;
use crate::commit_point::CommitPoint;
use crate::id::ClusterId;
use crate::kafka::batch::crc::combine;
use crate::object_store::StoreCommand;
use crate::time::{Duration, Instant};

/// A run saves its progress this often, or after a tenth of its time so far if that is longer.
const SAVE_EVERY: Duration = Duration::from_secs(2);

/// The Raft group, the kind and the base offset of files that may have the same bytes.
type Place = (u64, Kind, i64);

fn place(file: &File) -> Place {
    // A segment keeps its bytes when it moves to the object store.
    (file.group, if file.kind() == Kind::RemoteSegment { Kind::Segment } else { file.kind() }, file.base)
}

pub(super) struct Packer {
    run: BackupId,
    /// The cluster, and the bytes that this run has stored.
    pub(super) summary: Summary,
    chunk_bytes: usize,
    /// The chunk that is being filled, and its number.
    buffer: Vec<u8>,
    number: u32,
    /// The file that is being copied.
    pub(super) current: File,
    /// The files that have been stored, or starts of them.
    known: BTreeMap<Place, Vec<File>>,
    /// Those of this run that no marker lists yet.
    unsaved: Vec<File>,
    markers: u32,
    started: Instant,
    next_save: Instant,
}

impl Packer {
    /// Marks the run. Unless `is_full`, it inherits the files of the cluster's latest backup and of interrupted runs.
    pub(super) async fn open(
        io: &mut Io<'_>,
        run: BackupId,
        cluster: ClusterId,
        is_full: bool,
        chunk_bytes: usize,
    ) -> Result<Self, Error> {
        let catalog = if is_full { Catalog::default() } else { Catalog::read(io).await? };
        let parent = catalog.backups.iter().rfind(|(_, summary)| summary.cluster() == cluster).map(|(id, _)| *id);
        // The first marker of a run lists files whose source that run had yet to confirm. Runs before the parent have
        // nothing to add, and might bring back damaged chunks that a full backup has replaced.
        let is_source = |it: &&Numbered| it.1 > 0 && catalog.unfinished.contains(&it.0) && Some(it.0) > parent;
        let markers = catalog.markers.iter().filter(is_source).map(|marker| marker.under(RUNS));
        let mut sources = Vec::new();
        for name in parent.map(BackupId::manifest).into_iter().chain(markers) {
            match catalog::load(io, &name).await {
                Ok(Some((summary, manifest))) if summary.cluster() == cluster => sources.push((name, manifest.files)),
                Ok(_) | Err(Error::Damaged(_) | Error::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let summary = Summary { cluster: cluster.0.to_vec().into(), ..Summary::default() };
        let files = sources.iter().flat_map(|(_, files)| files.clone()).collect();
        io.run(Manifest::marker(files).put(Numbered(run, 0).under(RUNS), &summary)?).await?;

        let mut known: BTreeMap<Place, Vec<File>> = BTreeMap::new();
        if !sources.is_empty() {
            // A prune that has missed the marker has deleted the source before now.
            let mut names: Vec<String> = catalog::markers(io).await?.iter().map(|it| it.under(RUNS)).collect();
            names.extend(catalog::manifests(io).await?.into_keys().map(BackupId::manifest));
            let chunks = Chunks::list(io).await?;
            let files = sources.into_iter().filter(|(name, _)| names.contains(name)).flat_map(|(_, files)| files);
            for file in files.filter(|file| chunks.lacking(file).is_none()) {
                known.entry(place(&file)).or_default().push(file);
            }
        }
        let started = io.now();
        Ok(Self {
            run,
            summary,
            chunk_bytes,
            buffer: Vec::new(),
            number: 0,
            current: File::default(),
            known,
            unsaved: Vec::new(),
            markers: 1,
            started,
            next_save: started + SAVE_EVERY,
        })
    }

    /// Returns the stored files that may have the same bytes as `file`, or its start.
    pub(super) fn candidates(&self, file: &File) -> impl Iterator<Item = &File> + use<'_> {
        self.known.get(&place(file)).into_iter().flatten()
    }

    /// Forgets the candidates of a file, after one has turned out not to be its start.
    pub(super) fn forget_candidates(&mut self, file: &File) {
        self.known.remove(&place(file));
    }

    /// Appends bytes to the current file.
    pub(super) async fn append(&mut self, io: &mut Io<'_>, mut bytes: &[u8]) -> Result<(), Error> {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(self.chunk_bytes - self.buffer.len()));
            let at = self.buffer.len() as u32;
            let len = part.len() as u32;
            let crc = crc32c::crc32c(part);
            let extent = Extent { run: self.run.0, number: self.number, at, len, crc };
            match self.current.extents.last_mut() {
                Some(last) if last.chunk() == extent.chunk() && last.end() == u64::from(at) => {
                    last.crc = combine(last.crc, crc, part.len());
                    last.len += len;
                }
                _ => self.current.extents.push(extent),
            }
            if self.buffer.len() + part.len() > self.chunk_bytes / 16 {
                self.buffer.reserve_exact(self.chunk_bytes - self.buffer.len());
            }
            self.buffer.extend_from_slice(part);
            self.summary.new_bytes += u64::from(len);
            if self.buffer.len() == self.chunk_bytes {
                self.end_chunk(io).await?;
            }
            bytes = rest;
        }
        if io.now() >= self.next_save {
            self.save(io).await?;
        }
        Ok(())
    }

    /// Ends the current file, and returns it. Later cuts and runs can use it, unless it is a state blob.
    pub(super) fn end_file(&mut self) -> File {
        let file = std::mem::take(&mut self.current);
        if file.kind() != Kind::State && file.extents.last().is_some_and(|last| last.run == self.run.0) {
            self.known.entry(place(&file)).or_default().push(file.clone());
            self.unsaved.push(file.clone());
        }
        file
    }

    pub(super) async fn end_chunk(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let name = Numbered(self.run, self.number).under(CHUNKS);
        self.number += 1;
        let bytes = Bytes::from(std::mem::take(&mut self.buffer));
        io.change(Op::Store(StoreCommand::Put { name, bytes })).await
    }

    /// Stores a marker with the files that were copied since the last one.
    pub(super) async fn save(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        let mut files = std::mem::take(&mut self.unsaved);
        files.extend(Some(self.current.clone()).filter(|file| file.kind() != Kind::State));
        if !files.is_empty() {
            self.end_chunk(io).await?;
            io.flush().await?;
            let name = Numbered(self.run, self.markers).under(RUNS);
            self.markers += 1;
            io.run(Manifest::marker(files).put(name, &self.summary)?).await?;
        }
        let now = io.now();
        self.next_save = now + SAVE_EVERY.max(Duration(now.since(self.started).0 / 10));
        Ok(())
    }

    /// Stores the manifest, which completes the backup.
    pub(super) async fn complete(&mut self, io: &mut Io<'_>, manifest: &Manifest) -> Result<(), Error> {
        self.end_chunk(io).await?;
        io.host.report(Progress::Committing(CommitPoint::Manifest));
        io.flush().await?;
        let put = manifest.put(self.run.manifest(), &self.summary)?;
        self.require_marker(io).await?;
        io.run(put).await?;
        // The backup is complete, and a prune deletes the markers that remain.
        _ = self.unmark(io).await;
        Ok(())
    }

    /// Fails if an operator has taken this run for an interrupted one, so that its chunks may be gone.
    async fn require_marker(&self, io: &mut Io<'_>) -> Result<(), Error> {
        if catalog::markers(io).await?.contains(&Numbered(self.run, 0)) {
            return Ok(());
        }
        Err(Error::Io(format!("`tidelog backup prune` has deleted the running backup {}", self.run)))
    }

    /// Ends a run that has failed. Its marker stays only if the next run can use its work.
    pub(super) async fn abandon(&mut self, io: &mut Io<'_>, has_working_store: bool) -> Result<(), Error> {
        if has_working_store {
            self.save(io).await?;
        }
        if self.markers == 1 && has_working_store { self.unmark(io).await } else { Ok(()) }
    }

    async fn unmark(&self, io: &mut Io<'_>) -> Result<(), Error> {
        for number in 0..self.markers {
            io.change(Op::Store(StoreCommand::Delete { name: Numbered(self.run, number).under(RUNS) })).await?;
        }
        io.flush().await
    }
}
