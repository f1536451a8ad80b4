//! The sending side of a snapshot transfer: pins the files of the recorded checkpoint and reads them for a follower.
//!
//! A pinned file is not removed until [`Log::unpin_snapshot`], even if retention or compaction drops it from the log.
//! The caller tracks the followers and their timeouts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::memory_snapshot::Unwritten;
use super::op::{BACKUP_READS, Op, SnapshotReadId, bytes_of};
use super::plan::ReadError;
use super::references::References;
use super::{Done, Log, Manifest};
use crate::collections::CollectTree;
use crate::disk::{DiskCommand, DiskResult};
use crate::id::{FileId, FileKind, Offset};
use crate::mutants::Mutant;

/// The files pinned for one snapshot transfer. Release them with [`Log::unpin_snapshot`].
#[derive(Debug)]
pub struct PinnedSnapshot {
    /// The manifest of the pinned checkpoint.
    pub manifest: Manifest,
    pub(super) files: BTreeSet<FileId>,
    /// The parts that are served from memory. A recorded checkpoint has none.
    pub(super) unwritten: BTreeMap<FileId, Unwritten>,
}

impl PinnedSnapshot {
    /// Returns whether `file` belongs to the snapshot.
    pub fn has(&self, file: FileId) -> bool {
        self.files.contains(&file) || self.unwritten.contains_key(&file)
    }

    /// Returns whether `log` would remove one of the files, if it were not pinned.
    pub(crate) fn keeps_removed_files(&self, log: &Log) -> bool {
        log.removable.iter().any(|file| self.files.contains(file))
    }
}

/// A read for a snapshot transfer or an upload that was not issued yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct QueuedRead {
    pub(super) copy: SnapshotReadId,
    pub(super) file: FileId,
    pub(super) at: u64,
    pub(super) len: u64,
}

/// Returns an empty log that reads these snapshots of a log that is being deleted. It writes and removes no file.
pub(crate) fn reader_of<'a>(log: &Log, snapshots: impl Iterator<Item = &'a PinnedSnapshot>) -> Log {
    let mut reader = Log::new(log.settings);
    // The results of the deleted log's commands must not be taken for the reader's.
    reader.next_tag = log.next_tag;
    reader.references = References::of_deleted(log);
    for snapshot in snapshots {
        reader.pin(&snapshot.files);
    }
    // Those results are discarded, so the unfinished reads of backups begin again.
    let in_flight = log.ops.values().filter_map(|op| match *op {
        Op::Copy { copy, file, range: (at, end) } => Some(QueuedRead { copy, file, at, len: end - at }),
        _ => None,
    });
    for read in in_flight.chain(log.queued_snapshot_reads.iter().copied()) {
        if read.copy.0 & BACKUP_READS != 0 && reader.pins.contains_key(&read.file) {
            reader.queued_snapshot_reads.push(read);
        }
    }
    reader
}

impl Log {
    /// Pins the files of the recorded checkpoint. Returns `None` if there is none or the log is not usable.
    pub fn pin_snapshot(&mut self) -> Option<PinnedSnapshot> {
        let recorded = self.recorded.as_ref().filter(|_| self.is_usable())?;
        let manifest = recorded.manifest.clone();
        let files = recorded.files().chain([manifest.state]).collect_set();
        self.pin(&files);
        Some(PinnedSnapshot { manifest, files, unwritten: BTreeMap::new() })
    }

    /// Releases the files of a pinned snapshot.
    pub fn unpin_snapshot(&mut self, pinned: &PinnedSnapshot) {
        self.unpin(&pinned.files);
    }

    pub(super) fn pin(&mut self, files: &BTreeSet<FileId>) {
        for file in files {
            *self.pins.entry(*file).or_default() += 1;
        }
    }

    pub(super) fn unpin(&mut self, files: &BTreeSet<FileId>) {
        for file in files {
            let count = self.pins.get_mut(file).expect("only pinned files are unpinned");
            *count -= 1;
            if *count == 0 {
                self.pins.remove(file);
            }
        }
    }

    /// Reads `len` bytes at position `at` of a pinned file. The result arrives as [`Done::Copied`].
    ///
    /// # Panics
    /// If the file is not pinned.
    pub fn read_pinned(&mut self, copy: SnapshotReadId, file: FileId, at: u64, len: u64) {
        assert!(self.pins.contains_key(&file), "cannot read a snapshot file that is not pinned");
        let file = if self.mutants.planted(Mutant::LendCurrentFiles) { self.successor(file) } else { file };
        self.queued_snapshot_reads.push(QueuedRead { copy, file, at, len });
    }

    /// For a planted bug: returns the file that now covers the offsets that `file` covered in the checkpoint.
    fn successor(&self, file: FileId) -> FileId {
        let recorded =
            self.recorded.iter().flat_map(|recorded| &recorded.segments).find(|(_, files)| files.contains(&file));
        let is_segment = file.kind() == FileKind::Segment;
        let now = recorded.filter(|_| is_segment).and_then(|(next, _)| self.segment_of(Offset(next.0 - 1))?.file);
        now.unwrap_or(file)
    }

    /// Returns the number of bytes written to a segment or index file.
    fn written(&self, file: FileId) -> Option<u64> {
        self.segments.iter().find_map(|segment| {
            let batches = (segment.file == Some(file)).then_some(segment.written);
            let mut companions = segment.companions();
            batches.or_else(|| companions.find(|companion| companion.file == file).map(|companion| companion.len))
        })
    }

    pub(super) fn poll_snapshot_reads(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        for QueuedRead { copy, file, at, len } in std::mem::take(&mut self.queued_snapshot_reads) {
            self.reads.hold(file);
            let end = at.saturating_add(len);
            self.issue(Op::Copy { copy, file, range: (at, end) }, DiskCommand::Read { file, at, len }, out);
        }
    }

    pub(super) fn snapshot_read_done(
        &mut self,
        copy: SnapshotReadId,
        file: FileId,
        (at, end): (u64, u64),
        result: DiskResult,
    ) -> Done {
        self.reads.release(file);
        let bytes: Option<Bytes> = match result {
            Ok(output) => {
                let bytes = bytes_of(output);
                let file_end = at.saturating_add(bytes.len() as u64);
                // A short read alone is not damage, because the follower may request a range beyond the written data.
                if file_end < end && self.written(file).is_some_and(|written| file_end < written) {
                    self.record_damage(
                        file,
                        &ReadError::Damaged { file, what: format!("the file is truncated to {file_end} bytes") },
                    );
                }
                Some(bytes)
            }
            Err(error) => {
                self.record_damage(file, &ReadError::Disk(error));
                None
            }
        };
        Done::Copied(copy, bytes)
    }
}

impl PinnedSnapshot {
    /// Asserts the snapshot's invariants and adds its files to `pinned`.
    pub(crate) fn check(&self, pinned: &mut Vec<FileId>) {
        assert!(self.has(self.manifest.state), "a pinned snapshot includes its state blob");
        pinned.extend(&self.files);
    }
}
