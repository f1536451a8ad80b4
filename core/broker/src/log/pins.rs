//! Pins the files of the last marked checkpoint for a follower that copies them, and reads them for it.
//!
//! A pinned file is not removed, whatever happens to the log, until it is unpinned ([`Log::unpin_snapshot`]). Does not know
//! which follower copies the files, or for how long.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::op::{CopyId, Op, bytes_of};
use super::plan::ReadError;
use super::{Done, Log, Manifest};
use crate::disk::{DiskCommand, DiskResult};
use crate::id::{FileId, FileKind, Offset};
use crate::mutants::Mutant;

/// Files that are pinned for a follower. To be given to [`Log::unpin_snapshot`].
#[derive(Debug)]
pub struct PinnedSnapshot {
    /// The checkpoint they are of.
    pub manifest: Manifest,
    files: BTreeSet<FileId>,
}

impl PinnedSnapshot {
    /// Whether the file is one of them.
    pub fn has(&self, file: FileId) -> bool {
        self.files.contains(&file)
    }
}

/// A read of a pinned file that was not issued yet.
#[derive(Debug)]
pub(super) struct Wanted {
    copy: CopyId,
    file: FileId,
    at: u64,
    len: u64,
}

impl Log {
    /// Pins the files of the last marked checkpoint for a follower; none if there is none.
    pub fn pin_snapshot(&mut self) -> Option<PinnedSnapshot> {
        let marked = self.marked.as_ref().filter(|_| self.is_usable())?;
        let manifest = marked.manifest.clone();
        let files: BTreeSet<FileId> = marked.files().chain([manifest.state]).collect();
        self.pin(&files);
        Some(PinnedSnapshot { manifest, files })
    }

    /// Unpins the files: the follower needs them no more.
    pub fn unpin_snapshot(&mut self, pinned: &PinnedSnapshot) {
        self.unpin(&pinned.files);
    }

    /// Keeps these files, whatever happens to the log.
    pub(super) fn pin(&mut self, files: &BTreeSet<FileId>) {
        for file in files {
            *self.pins.entry(*file).or_default() += 1;
        }
    }

    pub(super) fn unpin(&mut self, files: &BTreeSet<FileId>) {
        for file in files {
            let count = self.pins.get_mut(file).expect("what is unpinned was pinned");
            *count -= 1;
            if *count == 0 {
                self.pins.remove(file);
            }
        }
    }

    /// Reads a piece of a pinned file: [`Done::Copied`] follows.
    pub fn copy(&mut self, copy: CopyId, file: FileId, at: u64, len: u64) {
        assert!(self.pins.contains_key(&file), "only what was pinned is copied");
        let file = if self.mutants.planted(Mutant::LendCurrentFiles) { self.successor(file) } else { file };
        self.wanted_copies.push(Wanted { copy, file, at, len });
    }

    /// The planted bug: the file of the segment that stands now where this one stood when it was marked.
    fn successor(&self, file: FileId) -> FileId {
        let marked = self.marked.iter().flat_map(|marked| &marked.segments).find(|(_, files)| files.contains(&file));
        let is_segment = file.kind() == FileKind::Segment;
        let now = marked.filter(|_| is_segment).and_then(|(next, _)| self.segment_of(Offset(next.0 - 1))?.file);
        now.unwrap_or(file)
    }

    /// How many bytes of a segment or an index must be in its file.
    fn written(&self, file: FileId) -> Option<u64> {
        self.segments.iter().find_map(|segment| {
            let batches = (segment.file == Some(file)).then_some(segment.written);
            let mut companions = segment.companions();
            batches.or_else(|| companions.find(|companion| companion.file == file).map(|companion| companion.len))
        })
    }

    pub(super) fn want_copies(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        for Wanted { copy, file, at, len } in std::mem::take(&mut self.wanted_copies) {
            self.reads.hold(file);
            let end = at.saturating_add(len);
            self.issue(Op::Copy { copy, file, range: (at, end) }, DiskCommand::Read { file, at, len }, out);
        }
    }

    pub(super) fn copy_done(&mut self, copy: CopyId, file: FileId, (at, end): (u64, u64), result: DiskResult) -> Done {
        self.reads.release(file);
        let bytes: Option<Bytes> = match result {
            Ok(output) => {
                let bytes = bytes_of(output);
                let there = at.saturating_add(bytes.len() as u64);
                // The follower may ask for more than the file ever held.
                if there < end && self.written(file).is_some_and(|written| there < written) {
                    self.suspect(file, &ReadError::Damaged { file, what: format!("it ends after {there} bytes") });
                }
                Some(bytes)
            }
            Err(error) => {
                self.suspect(file, &ReadError::Disk(error));
                None
            }
        };
        Done::Copied(copy, bytes)
    }
}

impl PinnedSnapshot {
    /// Adds the files that it keeps.
    pub(crate) fn check(&self, pinned: &mut Vec<FileId>) {
        assert!(self.files.contains(&self.manifest.state), "the state is lent with its segments");
        pinned.extend(&self.files);
    }
}
