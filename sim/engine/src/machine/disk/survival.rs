//! Tells which bytes a command destroys, and which would survive any crash.

use std::ops::Range;

use tidelog_broker::disk::{DiskCommand, FileRange};
use tidelog_protocol::id::FileId;

use super::{Disk, SECTOR, length, overlaps};

/// Returns the file and the ranges whose content a command replaces or removes.
pub(crate) fn destroyed_by(command: &DiskCommand) -> Option<(FileId, Vec<Range<u64>>)> {
    let (file, range) = match command {
        DiskCommand::Write { file, at, bytes, .. } => (file, *at..at + length(bytes)),
        DiskCommand::Truncate { file, len } => (file, *len..u64::MAX),
        DiskCommand::Remove { file } => (file, 0..u64::MAX),
        DiskCommand::Discard { file, ranges } => return Some((*file, ranges.clone())),
        DiskCommand::List
        | DiskCommand::Read { .. }
        | DiskCommand::ReadRanges { .. }
        | DiskCommand::Sync { .. }
        | DiskCommand::Allocate { .. } => return None,
    };
    Some((*file, vec![range]))
}

impl Disk {
    /// Returns the content of a file without copying it. A missing file is empty.
    pub(crate) fn all_bytes(&self, file: FileId) -> &[u8] {
        self.files.get(&file).map_or(&[], |file| &file.cache)
    }

    /// Whether a range is on the medium, and no operation in flight destroys any of it.
    pub(crate) fn keeps(&self, range: FileRange) -> bool {
        let Some(file) = self.files.get(&range.file) else { return false };
        let start = range.at as usize;
        let end = start + range.len as usize;
        for (number, dirty) in file.dirty.range((start / SECTOR) as u32..end.div_ceil(SECTOR) as u32) {
            let sector = *number as usize * SECTOR;
            let part = start.max(sector)..end.min(sector + SECTOR);
            if file.cache.get(part.clone()) != Some(&dirty.durable[part.start - sector..part.end - sector]) {
                return false;
            }
        }
        let mut destroyed = self.pending.values().filter_map(|operation| destroyed_by(&operation.command));
        !destroyed.any(|(file, ranges)| overlaps(&range, file, &ranges))
    }
}
