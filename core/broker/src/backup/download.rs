//! Copies the segments and index files of a backup into a data directory, and syncs all that a restore writes there.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Error;
use super::contents::Backup;
use super::extents::{BadExtents, ExtentReader};
use super::format::{Extent, File};
use super::host::{Io, Op, Progress, Reads};
use crate::id::{FileId, FileIds};
use crate::mutants::Mutant;

/// The host keeps a file open until its sync, which could otherwise miss a failed writeback.
const UNSYNCED_MAX: usize = 32;

/// Writes files, one after the other.
pub(super) struct Writer {
    pub(super) ids: FileIds,
    unsynced: BTreeSet<FileId>,
}

impl Writer {
    pub(super) fn new(ids: FileIds) -> Self {
        Self { ids, unsynced: BTreeSet::new() }
    }

    pub(super) async fn write(&mut self, io: &mut Io<'_>, file: FileId, at: u64, bytes: Bytes) -> Result<(), Error> {
        if self.unsynced.len() >= UNSYNCED_MAX && !self.unsynced.contains(&file) {
            self.start_syncs(io).await?;
        }
        self.unsynced.insert(file);
        io.change(Op::Write(file, at, bytes)).await
    }

    async fn start_syncs(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        io.flush().await?;
        for file in std::mem::take(&mut self.unsynced) {
            io.change(Op::Sync(file)).await?;
        }
        Ok(())
    }

    /// Waits until all that was written is durable.
    pub(super) async fn sync(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        self.start_syncs(io).await?;
        io.flush().await
    }
}

/// An extent that belongs at a position of a local file.
type Piece = (FileId, u64, Extent);

fn size(pieces: &[Piece]) -> u64 {
    pieces.iter().map(|(.., extent)| u64::from(extent.len)).sum()
}

/// Writes all but the bad extents of the files, and returns their size. With `is_repeated`, some may exist.
pub(super) async fn download(
    io: &mut Io<'_>,
    backup: &Backup,
    bad: &mut BadExtents,
    writer: &mut Writer,
    files: &[(FileId, &File)],
    is_repeated: bool,
) -> Result<u64, Error> {
    let mut pieces = Vec::new();
    for (id, file) in files {
        let mut at = 0;
        for extent in &file.extents {
            pieces.push((*id, at, *extent));
            at += u64::from(extent.len);
        }
    }
    let total = size(&pieces);
    if is_repeated {
        // After a failed writeback, a file reads back from the cache and syncs without an error, although the device
        // lacks its bytes. Only new files are durable for certain.
        if !io.host.mutants().planted(Mutant::RestoreTrustsCache) {
            io.run(Op::Recopy(files.iter().map(|(id, file)| (*id, file.len())).collect())).await?;
        }
        pieces = lacking(io, &pieces).await;
    }
    let mut done = total - size(&pieces);
    let mut reader = ExtentReader::new(&backup.chunks, bad, pieces.iter().map(|(.., extent)| *extent).collect());
    for (id, at, extent) in pieces {
        if let Ok(bytes) = reader.next(io, bad).await? {
            writer.write(io, id, at, bytes).await?;
        }
        done += u64::from(extent.len);
        io.host.report(Progress::Bytes(done, total));
    }
    writer.sync(io).await?;
    Ok(total)
}

/// Returns the pieces that an interrupted restore has not written.
async fn lacking(io: &mut Io<'_>, pieces: &[Piece]) -> Vec<Piece> {
    let mut reads = Reads::new(pieces.iter().map(|(id, at, extent)| Op::Read(*id, *at, extent.len)));
    let mut lacking = Vec::new();
    for piece in pieces {
        if !reads.next(io).await.is_ok_and(|output| piece.2.matches(&output.bytes)) {
            lacking.push(*piece);
        }
    }
    lacking
}
