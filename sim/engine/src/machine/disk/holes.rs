//! Hole punching. A discarded sector reads as zeros and takes no space, but is as volatile as an unsynced write.

use std::ops::Range;

use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, FileRange};
use tidelog_protocol::id::FileId;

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
            let bounds = ranges.iter().flat_map(|range| [range.start, range.end]);
            assert!(file.is_bulk() && bounds.is_sorted(), "disk misuse: malformed {command:?}");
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
        for range in ranges {
            let (start, end) = (range.start as usize, range.end as usize);
            for sector in start / SECTOR..len.min(end).div_ceil(SECTOR) {
                let part = start.max(sector * SECTOR)..end.min((sector + 1) * SECTOR);
                if part.len() < SECTOR || existing.holes.insert(sector as u32) {
                    existing.write(
                        part.start as u64,
                        &[0; SECTOR][..(part.start..part.end.min(len)).len()],
                        self.writes,
                    );
                }
            }
        }
        Ok(DiskOutput::Done)
    }

    /// Completes a discard. One that includes part of a sector is durable.
    pub(super) fn finish_discard(&mut self, file: FileId, ranges: &[Range<u64>]) -> DiskResult {
        let result = self.discard(file, ranges);
        if let Some(existing) = self.files.get_mut(&file)
            && ranges.iter().any(|range| !(range.start | range.end).is_multiple_of(SECTOR as u64))
        {
            existing.make_durable(self.writes);
        }
        result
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
