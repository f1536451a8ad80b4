//! Executes disk commands on the calling thread, singly or in batches.
//!
//! Each command runs in two phases: the operation itself, then the syncs that make it durable ([`PendingSync`]). A
//! batch merges the second phases, so that each file and the directory are synced at most once.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use bytes::Bytes;
use rustix::io::Errno;
use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, FileRange};
use tidelog_protocol::id::{FileId, FileKind};
use tidelog_service::durability::is_data_discarded;

use super::Cold;
use super::direct::{ALIGNMENT, DirectBuffer, is_aligned};
use super::files::{Files, file_error, io_error, refuses_direct};
use super::reads::{prefetch, read, read_ranges};
use super::space::{STAT_BLOCK_BYTES, preallocate};
use crate::platform::platform;

/// The most slices that one vectored write accepts.
const IOV_MAX: usize = 1024;
/// If more files than this need syncing, they are synced together.
const SYNC_FILES_MAX: usize = 128;
/// The chunk size for zero-filling a file through the page cache.
const ZEROS_BYTES: usize = 1024 * 1024;

/// The syncs that a command needs before it can be reported as complete.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct PendingSync {
    files: Vec<FileId>,
    /// Whether the directory entries need syncing too.
    directory: bool,
}

/// Executes disk commands synchronously.
#[derive(Debug)]
pub struct Executor {
    files: Arc<Files>,
    direct: DirectBuffer,
}

impl Executor {
    /// Creates an executor for `files`, with its own direct I/O buffer.
    pub fn new(files: Arc<Files>) -> Self {
        Self { files, direct: DirectBuffer::default() }
    }

    /// Executes one command, including the syncs that it needs.
    pub fn run(&mut self, command: DiskCommand) -> DiskResult {
        let (output, pending) = self.execute(command)?;
        self.sync_pending(&pending)?;
        Ok(output)
    }

    /// Executes a batch of independent commands and merges their syncs. Returns the results in command order.
    pub fn run_all(&mut self, commands: Vec<DiskCommand>) -> Vec<DiskResult> {
        let executed: Vec<_> = commands.into_iter().map(|command| self.execute(command)).collect();
        let all_pending = || executed.iter().flatten().map(|(_, pending)| pending);
        let files: BTreeSet<FileId> = all_pending().flat_map(|pending| pending.files.iter().copied()).collect();
        let merged = PendingSync {
            files: files.into_iter().collect(),
            directory: all_pending().any(|pending| pending.directory),
        };
        match self.sync_pending(&merged) {
            Ok(()) => executed.into_iter().map(|executed| executed.map(|(output, _)| output)).collect(),
            // One command named a missing file. Sync separately, so that only that command fails.
            Err(DiskError::Missing) => executed
                .into_iter()
                .map(|executed| {
                    let (output, pending) = executed?;
                    self.sync_pending(&pending).map(|()| output)
                })
                .collect(),
            // The error does not identify the lost writes, so every command that needed a sync fails.
            Err(error) => executed
                .into_iter()
                .map(|executed| match executed? {
                    (output, pending) if pending == PendingSync::default() => Ok(output),
                    (..) => Err(error.clone()),
                })
                .collect(),
        }
    }

    /// Syncs files ahead of a checkpoint, and evicts the cold ones from the page cache.
    ///
    /// The kernel reports a writeback error only once, so the error is saved and fails all later syncs.
    pub(super) fn sync_early(&self, files: &BTreeMap<FileId, Cold>) {
        for (file, cold) in files {
            match self.sync(*file, File::sync_data) {
                Ok(()) if *cold => self.evict_from_page_cache(*file),
                Ok(()) => {}
                // The file has been removed in the meantime.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    self.files.set_writeback_error(format!("syncing {} in the background: {error}", file.name()))
                }
            }
        }
    }

    /// Starts loading ranges into the page cache.
    pub(super) fn prefetch(&self, ranges: Vec<FileRange>) {
        prefetch(&self.files, ranges);
    }

    /// Executes a command without syncing, and returns the syncs that it needs.
    fn execute(&mut self, command: DiskCommand) -> Result<(DiskOutput, PendingSync), DiskError> {
        let no_sync = PendingSync::default();
        match command {
            DiskCommand::List => {
                let listed = self.files.list().map_err(|error| io_error("listing", "the directory", &error))?;
                Ok((DiskOutput::Listed(listed), no_sync))
            }
            DiskCommand::Read { file, at, len } => {
                Ok((DiskOutput::Read(read(&self.files, FileRange::new(file, at, len))?), no_sync))
            }
            DiskCommand::ReadRanges { ranges, .. } => {
                let bytes = read_ranges(&self.files, &ranges)?;
                let wanted = ranges.iter().filter(|it| it.file.is_bulk()).map(|it| it.len).fold(0, u64::saturating_add);
                self.files.counts().bulk_read(wanted.min(bytes.len() as u64));
                Ok((DiskOutput::Read(bytes), no_sync))
            }
            DiskCommand::Discard { file, ranges } => {
                self.discard(file, &ranges).map_err(|error| file_error("punching holes into", file, &error))?;
                let is_durable = ranges.iter().any(|range| !is_aligned(range.start, range.end - range.start));
                Ok((
                    DiskOutput::Done,
                    PendingSync { files: is_durable.then_some(file).into_iter().collect(), ..no_sync },
                ))
            }
            DiskCommand::Write { file, at, bytes, durable, cold } => {
                match self.write(file, at, &bytes, durable, cold) {
                    Ok(pending) => Ok((DiskOutput::Done, pending)),
                    Err(error) if is_full(&error) => {
                        // Without these files, the broker could neither start nor delete data.
                        if matches!(file.kind(), FileKind::Journal | FileKind::Formation) {
                            self.files.release_ballast(bytes.iter().map(|slice| slice.len() as u64).sum());
                        }
                        Err(DiskError::Full)
                    }
                    Err(error) => Err(file_error("writing", file, &error)),
                }
            }
            DiskCommand::Sync { files } => {
                // Only recovery syncs bulk files. If the last process exited after a failed sync, the page cache holds
                // clean pages that the disk lacks, and recovery must not read those.
                for file in files.iter().filter(|file| file.is_bulk()) {
                    self.sync(*file, File::sync_data).map_err(|error| file_error("syncing", *file, &error))?;
                    self.evict_from_page_cache(*file);
                }
                Ok((DiskOutput::Done, PendingSync { files, directory: false }))
            }
            DiskCommand::Allocate { file, len } => match self.allocate(file, len) {
                // Sync the directory even if the file existed: it may have been created just before a crash.
                Ok(()) => Ok((DiskOutput::Done, PendingSync { files: vec![file], directory: true })),
                Err(error) if is_full(&error) => Err(DiskError::Full),
                Err(error) => Err(file_error("allocating", file, &error)),
            },
            DiskCommand::Truncate { file, len } => {
                self.truncate(file, len).map_err(|error| file_error("truncating", file, &error))?;
                Ok((DiskOutput::Done, no_sync))
            }
            DiskCommand::Remove { file } => {
                self.files.remove(file).map_err(|error| file_error("removing", file, &error))?;
                Ok((DiskOutput::Done, PendingSync { files: Vec::new(), directory: true }))
            }
        }
    }

    fn sync_pending(&self, pending: &PendingSync) -> Result<(), DiskError> {
        if let Some(writeback_error) = self.files.writeback_error() {
            return Err(DiskError::Io(writeback_error));
        }
        if pending.files.len() > SYNC_FILES_MAX && !is_data_discarded() {
            for file in &pending.files {
                let staged = self.files.get(*file).and_then(|open| platform().stage_sync(&open));
                staged.map_err(|error| file_error("syncing", *file, &error))?;
            }
            return self.files.sync_all().map_err(|error| io_error("syncing", "the file system", &error));
        }
        for file in &pending.files {
            let sync = if pending.directory { File::sync_all } else { File::sync_data };
            self.sync(*file, sync).map_err(|error| file_error("syncing", *file, &error))?;
        }
        if pending.directory && !is_data_discarded() {
            self.files.sync_directory().map_err(|error| io_error("syncing", "the directory", &error))?;
        }
        Ok(())
    }

    fn sync(&self, file: FileId, sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
        let open = self.files.get(file)?;
        if is_data_discarded() {
            return Ok(());
        }
        self.files.counts().sync();
        sync(&open)
    }

    fn evict_from_page_cache(&self, file: FileId) {
        // Evicting a dirty page would write it.
        if let (Ok(open), false) = (self.files.get(file), is_data_discarded()) {
            platform().evict(&open);
        }
    }

    fn discard(&self, file: FileId, ranges: &[Range<u64>]) -> io::Result<()> {
        let open = self.files.get(file)?;
        let before = open.metadata()?.blocks();
        let blocks = |range: &Range<u64>| {
            let start = range.start.next_multiple_of(ALIGNMENT).min(range.end);
            start..start.max(range.end / ALIGNMENT * ALIGNMENT)
        };
        let mut holes = ranges.iter().map(blocks).filter(|hole| !hole.is_empty());
        match holes.try_for_each(|hole| platform().punch_hole(&open, &hole)) {
            // The bulk file was copied from another file system. Its space is freed when it is removed.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
            result => result?,
        }
        self.files.counts().bulk_discarded(before.saturating_sub(open.metadata()?.blocks()) * STAT_BLOCK_BYTES);
        for range in ranges {
            let hole = blocks(range);
            zero_part_of_block(&open, range.start..hole.start)?;
            zero_part_of_block(&open, hole.end..range.end)?;
        }
        Ok(())
    }

    fn write(&mut self, file: FileId, at: u64, slices: &[Bytes], durable: bool, cold: bool) -> io::Result<PendingSync> {
        if durable && file.kind() == FileKind::Journal {
            let length = slices.iter().map(|slice| slice.len() as u64).sum();
            self.files.counts().journal_block(length);
            if file.is_bulk() {
                self.files.counts().bulk_written(length);
            }
            // A bulk file is written through the page cache if consumers may read it soon.
            if (cold || !file.is_bulk())
                && is_aligned(at, length)
                && let Some(open) = self.files.get_direct(file)?
            {
                self.files.counts().sync();
                match self.direct.write(&open, at, slices) {
                    Ok(()) => return Ok(PendingSync::default()),
                    Err(error) if refuses_direct(&error) => self.files.refuse_direct(),
                    Err(error) => return Err(error),
                }
            }
        }
        let open = self.files.get(file)?;
        write_gathered(&open, at, slices)?;
        let files = if durable { vec![file] } else { Vec::new() };
        Ok(PendingSync { files, directory: false })
    }

    fn allocate(&mut self, file: FileId, len: u64) -> io::Result<()> {
        let (open, new) = self.files.get_or_create(file)?;
        let before = open.metadata()?.len();
        if before < len
            && let Err(error) = self.grow(file, &open, before, len)
        {
            // Release any partial allocation. The original error is the one to report.
            let _ = if new { self.files.remove(file) } else { open.set_len(before) };
            return Err(error);
        }
        Ok(())
    }

    /// Extends the file from `before` to `len` bytes, filled with zeros.
    fn grow(&mut self, file: FileId, open: &File, before: u64, len: u64) -> io::Result<()> {
        if is_data_discarded() {
            return open.set_len(len);
        }
        let reserved = preallocate(open, before, len, self.files.extent_bytes(file))?;
        match file.kind() {
            FileKind::Journal if file.is_bulk() && reserved => Ok(()),
            // Write the extents now, so that later block writes need no file system metadata update.
            FileKind::Journal => self.write_zeros(file, open, before, len),
            FileKind::Segment | FileKind::SegmentIndex | FileKind::State | FileKind::Formation if reserved => Ok(()),
            FileKind::Segment | FileKind::SegmentIndex | FileKind::State | FileKind::Formation => {
                write_zeros(open, before, len)
            }
        }
    }

    fn write_zeros(&mut self, file: FileId, open: &File, from: u64, to: u64) -> io::Result<()> {
        if is_aligned(from, to - from)
            && let Some(direct) = self.files.get_direct_unsynced(file)?
        {
            match self.direct.write_zeros(&direct, from, to) {
                Err(error) if refuses_direct(&error) => self.files.refuse_direct(),
                result => return result,
            }
        }
        write_zeros(open, from, to)
    }

    fn truncate(&self, file: FileId, len: u64) -> io::Result<()> {
        let open = self.files.get(file)?;
        if open.metadata()?.len() <= len {
            return Ok(());
        }
        // Zeroing the rest of the last block can need space. The core allows for a truncation that does not last.
        open.set_len(len).or_else(|error| if is_full(&error) { Ok(()) } else { Err(error) })
    }
}

/// Writes the slices contiguously with vectored I/O, through the page cache.
fn write_gathered(file: &File, mut at: u64, slices: &[Bytes]) -> io::Result<()> {
    let mut vectors: Vec<IoSlice<'_>> =
        slices.iter().filter(|slice| !slice.is_empty()).map(|slice| IoSlice::new(slice)).collect();
    let mut rest = &mut vectors[..];
    while !rest.is_empty() {
        match rustix::io::pwritev(file, &rest[..rest.len().min(IOV_MAX)], at) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                at += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn write_zeros(file: &File, from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; ZEROS_BYTES];
    let mut at = from;
    while at < to {
        let length = (to - at).min(ZEROS_BYTES as u64);
        file.write_all_at(&zeros[..length as usize], at)?;
        at += length;
    }
    Ok(())
}

/// Writes zeros over a short range unless it has them already, which it does after an earlier discard.
fn zero_part_of_block(file: &File, range: Range<u64>) -> io::Result<()> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    if bytes.is_empty() {
        return Ok(());
    }
    let len = file.read_at(&mut bytes, range.start)?;
    if bytes.iter().all(|byte| *byte == 0) {
        return Ok(());
    }
    bytes.fill(0);
    file.write_all_at(&bytes[..len], range.start)
}

/// Whether `error` means that the disk is full, or that a quota or file size limit was reached.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge)
}
