//! Hole punching. A discarded sector reads as zeros and takes no space, but is as volatile as an unsynced write.

use std::ops::Range;

use tidelog_core::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, FileRange};
use tidelog_core::id::FileId;

use super::{Disk, File, SECTOR, length};

/// Whether `range` shares a byte with one of the `others` in `file`.
pub(crate) fn overlaps(range: &FileRange, file: FileId, others: &[Range<u64>]) -> bool {
    let end = range.at.saturating_add(range.len);
    range.file == file && others.iter().any(|other| other.start.max(range.at) < other.end.min(end))
}

/// Returns the ranges that a command reads or writes. A prefetch is only a hint, so it does not count.
pub(super) fn accessed(command: &DiskCommand) -> impl Iterator<Item = FileRange> + '_ {
    let (one, many) = match command {
        DiskCommand::Read { file, at, len } => (Some(FileRange::new(*file, *at, *len)), &[][..]),
        DiskCommand::Write { file, at, bytes, .. } => (Some(FileRange::new(*file, *at, length(bytes))), &[][..]),
        DiskCommand::ReadRanges { ranges, .. } => (None, &ranges[..]),
        _ => (None, &[][..]),
    };
    one.into_iter().chain(many.iter().copied())
}

impl Disk {
    /// Panics if `command` is a malformed discard, or if a discard would run concurrently with an access to its ranges.
    pub(super) fn check_discards(&self, command: &DiskCommand) {
        if let DiskCommand::Discard { file, ranges } = command {
            let mut bounds = ranges.iter().flat_map(|range| [range.start, range.end]);
            let is_valid = file.is_bulk() && bounds.clone().is_sorted();
            assert!(
                is_valid && bounds.all(|at| at.is_multiple_of(SECTOR as u64)),
                "disk misuse: malformed {command:?}"
            );
        }
        for other in self.pending.values() {
            if let (DiskCommand::Discard { file, ranges }, access) | (access, DiskCommand::Discard { file, ranges }) =
                (command, &other.command)
            {
                let conflict = accessed(access).find(|range| overlaps(range, *file, ranges));
                assert!(conflict.is_none(), "disk misuse: a discard overlaps a read or write of {conflict:?}");
            }
        }
    }

    pub(super) fn discard(&mut self, file: FileId, ranges: &[Range<u64>]) -> DiskResult {
        let existing = self.files.get_mut(&file).ok_or(DiskError::Missing)?;
        let len = existing.cache.len();
        self.writes += 1;
        for at in ranges.iter().flat_map(|range| (range.start as usize..len.min(range.end as usize)).step_by(SECTOR)) {
            if existing.holes.insert((at / SECTOR) as u32) {
                existing.write(at as u64, &[0; SECTOR][..SECTOR.min(len - at)], self.writes);
            }
        }
        Ok(DiskOutput::Done)
    }

    /// Returns the space that a file takes, in bytes.
    pub(crate) fn allocated(&self, file: FileId) -> u64 {
        self.files.get(&file).map_or(0, File::allocated)
    }
}

impl File {
    pub(super) fn allocated(&self) -> u64 {
        // Few holes lie beyond the last whole sector, so it is faster to count those.
        let beyond = self.holes.range((self.cache.len() / SECTOR) as u32..).count();
        (self.cache.len() - (self.holes.len() - beyond) * SECTOR) as u64
    }
}
