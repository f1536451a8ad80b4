//! Tracks which ranges of bulk files a log needs, so that the broker can free the others.
//!
//! A segment's extents are needed as long as its file. When a segment leaves the log, its map is therefore kept until
//! no checkpoint, pin or read prevents the removal of that file.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::task::Poll;

use super::Log;
use super::extent_map::{ExtentMap, Extents, StoredExtents};
use super::op::Op;
use super::plan::ReadError;
use super::segment::Segment;
use crate::collections::CollectTree;
use crate::coverage;
use crate::disk::{DiskCommand, DiskResult, FileRange};
use crate::id::{FileId, FileKind};

/// The read of a stored map for [`Log::poll_references`].
#[derive(Debug, Default)]
enum MapRead {
    #[default]
    Idle,
    Requested(FileId),
    InFlight,
    /// `None` if the map is damaged.
    Done(Option<Extents>),
}

#[derive(Debug, Default)]
pub(super) struct References {
    /// The maps of the segments that have left the log, by segment file.
    dropped: BTreeMap<FileId, ExtentMap>,
    /// The bulk files of the maps that are no longer needed.
    freed: Vec<RangeInclusive<FileId>>,
    read: MapRead,
}

impl References {
    /// Returns references that keep every map of a log, as if all its segments had left it.
    pub(super) fn of_deleted(log: &Log) -> Self {
        let dropped = log.maps().filter_map(|(file, map)| Some((file?, map.clone()))).collect_map();
        Self { dropped, ..Self::default() }
    }

    /// Keeps the map of a segment that leaves the log.
    pub(super) fn drop_segment(&mut self, segment: Segment) {
        match (segment.file, segment.map) {
            (Some(file), Some(map)) => drop(self.dropped.insert(file, map)),
            // Checkpoints, pins and reads refer to a segment by its file, so nothing can need these extents.
            (None, Some(map)) => self.freed.push(map.files),
            (_, None) => {}
        }
    }

    /// Undoes [`Self::drop_segment`] for a segment that a snapshot reuses.
    pub(super) fn restore_segment(&mut self, segment: &Segment) {
        if let Some(file) = segment.file {
            self.dropped.remove(&file);
        }
    }

    /// Frees the extents of a segment whose file is being removed. Ignores other files.
    pub(super) fn remove_file(&mut self, file: FileId) {
        self.freed.extend(self.dropped.remove(&file).map(|map| map.files));
    }

    /// Whether an index file holds the map of a dropped segment whose own file still exists.
    pub(super) fn needs_index(&self, file: FileId) -> bool {
        file.kind() == FileKind::SegmentIndex
            && self.dropped.values().filter_map(ExtentMap::stored).any(|stored| stored.range.file == file)
    }
}

impl Log {
    /// Returns every map that is still needed, with its segment's file if that was assigned yet.
    pub(super) fn maps(&self) -> impl Iterator<Item = (Option<FileId>, &ExtentMap)> {
        let live = self.segments.iter().rev().filter_map(|segment| Some((segment.file, segment.map.as_ref()?)));
        live.chain(self.references.dropped.iter().map(|(file, map)| (Some(*file), map)))
    }

    pub(super) fn map_of(&self, segment: FileId) -> Option<&ExtentMap> {
        self.maps().find(|(file, _)| *file == Some(segment)).map(|(_, map)| map)
    }

    /// Returns the number of the active segment's batches that are in bulk files.
    pub(crate) fn active_extents(&self) -> usize {
        self.active().and_then(Segment::bulk_extents).map_or(0, Extents::count)
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns ranges of ids that include every bulk file that the log needs.
    pub(crate) fn bulk_files(&self) -> impl Iterator<Item = RangeInclusive<FileId>> {
        self.maps().map(|(_, map)| map.files.clone())
    }

    /// Takes the id ranges of the bulk files in which extents were freed.
    pub(crate) fn take_freed_bulk_files(&mut self) -> Vec<RangeInclusive<FileId>> {
        std::mem::take(&mut self.references.freed)
    }

    /// Returns the references of the maps in memory, each with its segment's file: all, or those to these bulk files.
    pub(crate) fn references_in_memory(
        &self,
        files: Option<RangeInclusive<FileId>>,
    ) -> impl Iterator<Item = (Option<FileId>, FileRange)> {
        let maps = self.maps().filter_map(move |(segment, map)| {
            let sources = map.in_memory()?.sources_in(files.clone().unwrap_or_else(|| map.files.clone()));
            Some(sources.map(move |source| (segment, source)))
        });
        maps.flatten()
    }

    /// Records a segment as damaged because of a bulk file that it refers to.
    pub(crate) fn record_lost_bulk_file(&mut self, segment: FileId, bulk: FileId) {
        self.reached.insert(coverage::BULK_FILE_LOST);
        let what = format!("{bulk}, which holds some of its batches, is missing or truncated");
        self.record_damage(segment, &ReadError::Damaged { file: segment, what });
    }

    /// Returns the segment file and the bulk files of each map that is only on disk.
    pub(crate) fn stored_maps(&self) -> impl Iterator<Item = (FileId, RangeInclusive<FileId>)> {
        self.maps().filter_map(|(file, map)| map.stored().and(file).map(|file| (file, map.files.clone())))
    }

    /// Reads the references of one of the [`Log::stored_maps`]. Call it with the same segment until it is ready. The
    /// result is `None` if the map is damaged, and empty if the segment has been removed.
    pub(crate) fn poll_references(&mut self, segment: FileId) -> Poll<Option<Vec<FileRange>>> {
        self.references.read = match std::mem::take(&mut self.references.read) {
            MapRead::Done(extents) => return Poll::Ready(extents.map(|extents| extents.sources().collect())),
            MapRead::Idle if self.map_of(segment).is_none() => return Poll::Ready(Some(Vec::new())),
            MapRead::Idle => MapRead::Requested(segment),
            waiting @ (MapRead::Requested(_) | MapRead::InFlight) => waiting,
        };
        Poll::Pending
    }

    pub(super) fn poll_map_read(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        let MapRead::Requested(file) = self.references.read else { return };
        let stored = self.map_of(file).and_then(ExtentMap::stored).expect("files are removed after reads are issued");
        self.references.read = MapRead::InFlight;
        self.reads.hold(file);
        self.issue(Op::ReadMap { file, stored }, stored.read(), out);
    }

    pub(super) fn map_read_done(&mut self, file: FileId, stored: StoredExtents, result: DiskResult) {
        self.reads.release(file);
        self.references.read = MapRead::Done(self.decode_map(stored, result));
    }
}
