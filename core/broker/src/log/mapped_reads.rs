//! Translates reads of segments that have an extent map, so that the rest of the log reads logical segments.
//!
//! If the map is not in memory, it is read first. Both commands use the tag of the original read.

use std::collections::BTreeMap;

use super::Log;
use super::extent_map::{Extents, MapContent, MappedRead, Prefetched, StoredExtents};
use super::op::bytes_of;
use super::plan::ReadError;
use crate::coverage;
use crate::disk::{DiskCommand, DiskError, DiskResult, FileRange};

#[derive(Debug)]
enum Stage {
    Map { stored: StoredExtents, wanted: FileRange },
    Batches(MappedRead),
}

/// The most maps in a log's cache. Consumers in different segments would otherwise load a map for each fetch.
const CACHED_MAPS_MAX: usize = 4;
/// A map with fewer extents is cheap to load again and to keep, so it stays only until another is loaded.
const LARGE_MAP_EXTENTS: usize = 2_048;

/// The maps of sealed segments that were read last.
#[derive(Debug, Default)]
pub(super) struct MapCache {
    /// The one that was used last is at the end.
    maps: Vec<(StoredExtents, Extents)>,
    /// Whether a read has looked for a map since [`Self::drop_large_if_idle`].
    is_used: bool,
}

impl MapCache {
    fn get(&mut self, stored: StoredExtents) -> Option<&Extents> {
        self.is_used = true;
        let at = self.maps.iter().position(|(cached, _)| *cached == stored)?;
        self.maps[at..].rotate_left(1);
        self.maps.last().map(|(_, extents)| extents)
    }

    fn insert(&mut self, stored: StoredExtents, extents: Extents) {
        self.maps.retain(|(cached, extents)| *cached != stored && extents.count() >= LARGE_MAP_EXTENTS);
        self.maps.drain(..self.maps.len().saturating_sub(CACHED_MAPS_MAX - 1));
        self.maps.push((stored, extents));
    }

    pub(super) fn clear(&mut self) {
        self.maps.clear();
    }

    fn drop_large_if_idle(&mut self) {
        if !std::mem::take(&mut self.is_used) {
            self.maps.retain(|(_, extents)| extents.count() < LARGE_MAP_EXTENTS);
        }
    }
}

/// The translated reads in flight, and the maps that they have loaded.
#[derive(Debug, Default)]
pub(super) struct MappedReads {
    stages: BTreeMap<u64, Stage>,
    /// The commands of reads whose map has arrived.
    pub(super) queued: Vec<(u64, DiskCommand)>,
    pub(super) cached: MapCache,
    prefetched: Prefetched,
}

impl Log {
    /// Returns the command to run in place of `command`. Only a read of a segment with an extent map differs.
    pub(super) fn translate(&mut self, tag: u64, command: DiskCommand) -> DiskCommand {
        let DiskCommand::Read { file, at, len } = command else { return command };
        let wanted = FileRange::new(file, at, len);
        let batches = |(command, read)| (command, Some(Stage::Batches(read)));
        let mut prefetched = std::mem::take(&mut self.mapped_reads.prefetched);
        let (command, stage) = match self.map_of(file).map(|map| &map.content) {
            None => (command, None),
            Some(MapContent::Memory(extents)) => batches(extents.read(wanted, &mut prefetched)),
            Some(&MapContent::Stored(stored)) => match self.mapped_reads.cached.get(stored) {
                Some(extents) => batches(extents.read(wanted, &mut prefetched)),
                None => (stored.read(), Some(Stage::Map { stored, wanted })),
            },
        };
        self.mapped_reads.prefetched = prefetched;
        self.mapped_reads.stages.extend(stage.map(|stage| (tag, stage)));
        command
    }

    /// Returns the result of the original command, or `None` if it needs another disk read.
    pub(super) fn translate_result(&mut self, tag: u64, result: DiskResult) -> Option<DiskResult> {
        let (stored, wanted) = match self.mapped_reads.stages.remove(&tag) {
            None => return Some(result),
            Some(Stage::Batches(read)) => return Some(read.finish(result)),
            Some(Stage::Map { stored, wanted }) => (stored, wanted),
        };
        // The segment file lacks the mapped batches, so a read without the map would return bytes of other positions.
        let Some(extents) = self.decode_map(stored, result) else {
            return Some(Err(DiskError::Io(format!("the extent map in {} is damaged", stored.range.file))));
        };
        let (command, read) = extents.read(wanted, &mut self.mapped_reads.prefetched);
        self.mapped_reads.stages.insert(tag, Stage::Batches(read));
        self.mapped_reads.queued.push((tag, command));
        self.mapped_reads.cached.insert(stored, extents);
        None
    }

    /// Frees the large maps in the cache, unless a read has used it since the last call.
    pub(crate) fn drop_idle_maps(&mut self) {
        self.mapped_reads.cached.drop_large_if_idle();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{FileIds, FileKind, Offset};

    #[test]
    fn cache_keeps_the_large_maps_that_were_used_last() {
        let mut ids = FileIds::new(1);
        let source = FileRange::new(ids.mint_bulk(), 0, 100);
        let mut large = Extents::default();
        (0..LARGE_MAP_EXTENTS as u64).for_each(|nth| large.push(100 * nth, source, Offset(0), 0));
        let index = ids.mint(FileKind::SegmentIndex);
        let stored = |crc| StoredExtents { range: FileRange::new(index, 0, 1), crc };
        let cached = |cache: &MapCache| cache.maps.iter().map(|(stored, _)| stored.crc).collect::<Vec<_>>();

        let mut cache = MapCache::default();
        cache.insert(stored(0), Extents::default());
        (1..=4).for_each(|nth| cache.insert(stored(nth), large.clone()));
        assert_eq!(cache.get(stored(1)), Some(&large));
        assert_eq!(cache.get(stored(0)), None);
        cache.insert(stored(5), Extents::default());
        cache.drop_large_if_idle();
        assert_eq!(cached(&cache), [3, 4, 1, 5]);
        cache.drop_large_if_idle();
        assert_eq!(cached(&cache), [5]);
    }
}
