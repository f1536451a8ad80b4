//! Translates reads of segments that have an extent map, so that the rest of the log reads logical segments.
//!
//! If the map is not in memory, it is read first. Both commands use the tag of the original read.

use std::collections::BTreeMap;

use super::Log;
use super::extent_map::{Extents, MapContent, MappedRead, StoredExtents};
use super::op::bytes_of;
use super::plan::ReadError;
use crate::coverage;
use crate::disk::{DiskCommand, DiskError, DiskResult, FileRange};

#[derive(Debug)]
enum Stage {
    Map { stored: StoredExtents, wanted: FileRange },
    Batches(MappedRead),
}

/// The translated reads in flight, and a cache of the last map read.
#[derive(Debug, Default)]
pub(super) struct MappedReads {
    stages: BTreeMap<u64, Stage>,
    /// The commands of reads whose map has arrived.
    pub(super) queued: Vec<(u64, DiskCommand)>,
    pub(super) cached: Option<(StoredExtents, Extents)>,
}

impl Log {
    /// Returns the command to run in place of `command`. Only a read of a segment with an extent map differs.
    pub(super) fn translate(&mut self, tag: u64, command: DiskCommand) -> DiskCommand {
        let DiskCommand::Read { file, at, len } = command else { return command };
        let Some(map) = self.map_of(file) else { return command };
        let wanted = FileRange::new(file, at, len);
        let (command, read) = match (&map.content, &self.mapped_reads.cached) {
            (MapContent::Memory(extents), _) => extents.read(wanted),
            (MapContent::Stored(stored), Some((cached, extents))) if cached == stored => extents.read(wanted),
            (&MapContent::Stored(stored), _) => {
                self.mapped_reads.stages.insert(tag, Stage::Map { stored, wanted });
                return stored.read();
            }
        };
        self.mapped_reads.stages.insert(tag, Stage::Batches(read));
        command
    }

    /// Returns the result of the original command, or `None` if it needs another disk read.
    pub(super) fn translate_result(&mut self, tag: u64, result: DiskResult) -> Option<DiskResult> {
        let (stored, wanted) = match self.mapped_reads.stages.remove(&tag) {
            None => return Some(result),
            Some(Stage::Batches(read)) => return Some(read.finish(result)),
            Some(Stage::Map { stored, wanted }) => (stored, wanted),
        };
        let Some(extents) = self.decode_map(stored, result) else {
            return Some(Err(DiskError::Io(format!("the extent map in {} is damaged", stored.range.file))));
        };
        let (command, read) = extents.read(wanted);
        self.mapped_reads.stages.insert(tag, Stage::Batches(read));
        self.mapped_reads.queued.push((tag, command));
        self.mapped_reads.cached = Some((stored, extents));
        None
    }

    /// Decodes the result of reading a stored map, or records its index file as damaged.
    pub(super) fn decode_map(&mut self, stored: StoredExtents, result: DiskResult) -> Option<Extents> {
        let file = stored.range.file;
        let damaged = || ReadError::Damaged { file, what: "the extent map has a checksum or length mismatch".into() };
        let decoded = result.map_err(ReadError::Disk).and_then(|it| stored.decode(&bytes_of(it)).ok_or_else(damaged));
        if decoded.is_err() {
            self.reached.insert(coverage::EXTENT_MAP_DAMAGED);
        }
        decoded.inspect_err(|error| self.record_damage(file, error)).ok()
    }
}
