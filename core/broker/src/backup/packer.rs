//! Stores the files of one run in chunks, and keeps the run's markers.
//!
//! A later backup must copy the rest of a chunk again once it no longer needs one of its files. A large piece of a file
//! therefore has chunks of its own, and only small ones share a small chunk, which saves requests.

use bytes::Bytes;

use super::Error;
use super::catalog::{self, Catalog};
use super::format::{BackupId, CHUNKS, Extent, File, Kind, Manifest, Numbered, RUNS, Summary};
use super::host::{Io, Op, Progress};
use super::pace::Pace;
use super::reusable::{Reusable, Turn};
use crate::commit_point::CommitPoint;
use crate::id::{ClusterId, TopicId};
use crate::kafka::batch::crc::combine;
use crate::object_store::StoreCommand;
use crate::time::{Duration, Instant};

/// A run saves its progress this often, or after a tenth of its time so far if that is longer.
const SAVE_EVERY: Duration = Duration::from_secs(2);
/// A shared chunk has at most this fraction of the size of others, and a piece of half that size shares none.
const SHARED_FRACTION: usize = 8;

/// The files that may share a chunk. A fault of one chunk then costs the records of only one topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Content {
    States,
    Topic(TopicId),
}

/// The files of a manifest or a marker that a run inherits.
struct Source {
    name: String,
    manifest: Manifest,
}

pub(super) struct Packer {
    run: BackupId,
    /// The cluster, and the bytes that this run has stored.
    pub(super) summary: Summary,
    /// The value for [`Manifest::sequence`].
    pub(super) sequence: u64,
    chunk_bytes: usize,
    /// The chunk that is being filled, its number, and the files that may join it.
    buffer: Vec<u8>,
    number: u32,
    shared_by: Option<Content>,
    /// The start of the file that is being copied.
    pub(super) current: File,
    pub(super) reusable: Reusable,
    /// The files of this run that no marker lists yet.
    unsaved: Vec<File>,
    markers: u32,
    started: Instant,
    next_save: Instant,
}

/// Reads the cluster's latest backup, and the markers of the runs since. Any that cannot be read is skipped.
async fn find_sources(io: &mut Io<'_>, run: BackupId, cluster: ClusterId) -> Result<Vec<Source>, Error> {
    let catalog = Catalog::read(io).await?;
    // A prune that cannot read a manifest relies on its chunks being no newer than its id.
    let is_earlier = |id: BackupId| id.started() <= run.started();
    let parent = catalog.backups.iter().rfind(|(id, summary)| summary.cluster() == cluster && is_earlier(*id));
    let parent = parent.map(|(id, _)| *id);
    let mut names: Vec<String> = parent.iter().map(|id| id.manifest()).collect();
    for marker @ &Numbered(id, number) in &catalog.markers {
        // The first marker of a run lists files whose source that run had yet to confirm. Runs before the parent have
        // nothing to add, and might bring back damaged chunks that a full backup has replaced.
        if number > 0 && catalog.unfinished.contains(&id) && Some(id) > parent && is_earlier(id) {
            names.push(marker.under(RUNS));
        }
    }
    let mut sources = Vec::new();
    for name in names {
        match catalog::load(io, &name).await {
            Ok(Some((summary, manifest))) if summary.cluster() == cluster => sources.push(Source { name, manifest }),
            // An outage of the whole store ends the run, which would otherwise go on to copy everything again.
            Err(Error::Io(_)) => _ = catalog::markers(io).await?,
            Ok(_) | Err(_) => {}
        }
    }
    Ok(sources)
}

/// Drops the sources that a prune no longer respects. One that has missed this run's marker has done so before now.
async fn confirm_sources(io: &mut Io<'_>, sources: &mut Vec<Source>) -> Result<(), Error> {
    if sources.is_empty() {
        return Ok(());
    }
    let markers = catalog::markers(io).await?;
    let manifests = catalog::manifests(io).await?;
    let mut names: Vec<String> = manifests.keys().map(|id| id.manifest()).collect();
    // A run that a prune has deleted may still store markers, but never its first one again.
    let is_unfinished = |run| !manifests.contains_key(&run) && markers.contains(&Numbered(run, 0));
    names.extend(markers.iter().filter(|it| is_unfinished(it.0)).map(|it| it.under(RUNS)));
    sources.retain(|source| names.contains(&source.name));
    Ok(())
}

impl Packer {
    pub(super) fn new(run: BackupId, cluster: ClusterId, chunk_bytes: usize, now: Instant) -> Self {
        Self {
            run,
            summary: Summary { cluster: cluster.0.to_vec().into(), ..Summary::default() },
            sequence: 0,
            chunk_bytes,
            buffer: Vec::new(),
            number: 0,
            shared_by: None,
            current: File::default(),
            reusable: Reusable::default(),
            unsaved: Vec::new(),
            markers: 0,
            started: now,
            next_save: now,
        }
    }

    /// Marks the run. Unless `is_full`, it inherits the files of the cluster's latest backup and of interrupted runs.
    pub(super) async fn open(&mut self, io: &mut Io<'_>, is_full: bool, rate: Option<u64>) -> Result<(), Error> {
        let mut sources = if is_full { Vec::new() } else { find_sources(io, self.run, self.summary.cluster()).await? };
        self.mark(io, sources.iter().flat_map(|it| it.manifest.files.clone()).collect()).await?;
        confirm_sources(io, &mut sources).await?;

        self.sequence = sources.iter().map(|it| it.manifest.sequence.wrapping_add(1)).max().unwrap_or(0);
        let turn = Turn { sequence: self.sequence, bytes: rate.unwrap_or(u64::MAX).clamp(1, self.chunk_bytes as u64) };
        let files = sources.into_iter().flat_map(|it| it.manifest.files).collect();
        let pace = &mut Pace::new(rate, io.now());
        self.reusable = Reusable::check(io, files, turn, pace).await?;
        self.started = io.now();
        self.next_save = self.started + SAVE_EVERY;
        Ok(())
    }

    /// Returns the chunk that is being filled.
    pub(super) fn next_chunk(&self) -> Numbered {
        Numbered(self.run, self.number)
    }

    /// Begins a file, of which so many bytes will be appended.
    pub(super) async fn begin_file(
        &mut self,
        io: &mut Io<'_>,
        file: &File,
        content: Content,
        bytes: u64,
    ) -> Result<(), Error> {
        if bytes > 0 {
            let shared_bytes = (self.chunk_bytes / SHARED_FRACTION) as u64;
            let is_small = bytes < shared_bytes / 2;
            if !is_small || self.shared_by != Some(content) || self.buffer.len() as u64 + bytes > shared_bytes {
                self.end_chunk(io).await?;
            }
            self.shared_by = is_small.then_some(content);
        }
        // The hash would vouch for the bytes, which are checked only at the end.
        self.current = File { summary_hash: Bytes::new(), ..file.clone() };
        Ok(())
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
            if self.shared_by.is_none() {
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

    /// Lets later cuts and runs use a file or its start, unless it is a state blob.
    pub(super) fn add_file(&mut self, file: File) {
        if file.kind() != Kind::State && !file.extents.is_empty() {
            self.reusable.add_file(file.clone());
            self.unsaved.push(file);
        }
    }

    /// Ends the current file early, if there is one, and keeps its start.
    pub(super) fn interrupt_file(&mut self) {
        let start = std::mem::take(&mut self.current);
        self.add_file(start);
    }

    pub(super) async fn end_chunk(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let chunk = self.next_chunk();
        self.number += 1;
        let bytes = Bytes::from(std::mem::take(&mut self.buffer));
        self.reusable.add_chunk(chunk, bytes.len() as u64);
        io.change(Op::Store(StoreCommand::Put { name: chunk.under(CHUNKS), bytes })).await
    }

    /// Stores a marker with the files that were copied since the last one.
    async fn save(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        let mut files = std::mem::take(&mut self.unsaved);
        if self.current.kind() != Kind::State {
            files.push(self.current.clone());
        }
        if !files.is_empty() {
            self.end_chunk(io).await?;
            io.flush().await?;
            self.mark(io, files).await?;
        }
        let now = io.now();
        self.next_save = now + SAVE_EVERY.max(Duration(now.since(self.started).0 / 10));
        Ok(())
    }

    async fn mark(&mut self, io: &mut Io<'_>, files: Vec<File>) -> Result<(), Error> {
        let name = Numbered(self.run, self.markers).under(RUNS);
        self.markers += 1;
        // The time shows a prune that the run is alive.
        let summary = Summary { time_ms: io.host.now().wall.0, ..self.summary.clone() };
        io.run(Manifest::marker(files).put(name, &summary)?).await?;
        Ok(())
    }

    /// Stores the manifest, which completes the backup.
    pub(super) async fn complete(&mut self, io: &mut Io<'_>, manifest: &Manifest) -> Result<(), Error> {
        self.end_chunk(io).await?;
        io.host.report(Progress::Committing(CommitPoint::Manifest));
        io.flush().await?;
        let put = manifest.put(self.run.manifest(), &self.summary)?;
        let pruned = Error::Io(format!("`tidelog backup prune` has deleted the running backup {}", self.run));
        // A prune that has taken this run for a failed one may have deleted its chunks, before the put or during it.
        if !self.is_marked(io).await? {
            return Err(pruned);
        }
        io.run(put).await?;
        if !self.is_marked(io).await? {
            io.run(Op::Store(StoreCommand::Delete { name: self.run.manifest() })).await?;
            return Err(pruned);
        }
        self.unmark(io).await;
        Ok(())
    }

    async fn is_marked(&self, io: &mut Io<'_>) -> Result<bool, Error> {
        Ok(catalog::markers(io).await?.contains(&Numbered(self.run, 0)))
    }

    /// Ends a run that has failed with a working store. Its markers stay only if the next run can use its work.
    pub(super) async fn abandon(&mut self, io: &mut Io<'_>) {
        if self.save(io).await.is_ok() && self.markers == 1 {
            self.unmark(io).await;
        }
    }

    /// Deletes the markers as best it can. A prune deletes those that remain.
    async fn unmark(&self, io: &mut Io<'_>) {
        let names: Vec<String> = (0..self.markers).map(|number| Numbered(self.run, number).under(RUNS)).collect();
        io.delete_all(&names).await;
    }
}
