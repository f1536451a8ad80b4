//! The extent map of a segment, which locates the batches that stay in the journal's bulk files.
//!
//! A segment is a logical sequence of bytes, and its positions, length, CRC and index are the same on all replicas. Its
//! layout is local: each *extent* is one batch in a bulk file, and the segment file holds the other batches back to
//! back. A bulk file has the batch as it was proposed, so a read fills in its base offset and leader epoch.

use std::ops::{Range, RangeInclusive};

use bytes::{Bytes, BytesMut};
use prost::Message;

use crate::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, FileRange};
use crate::id::{FileId, Offset};
use crate::kafka::batch::Stored;

/// The positions of the base offset and the leader epoch in a batch. The batch's CRC covers neither.
const BASE_OFFSET_AT: u64 = 0;
const LEADER_EPOCH_AT: u64 = 12;
/// A read prefetches this many times its length, up to a limit. The kernel cannot predict reads across extents.
const PREFETCH_READS: u64 = 4;
const PREFETCH_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// The number of extents at the end of a map that are searched first.
const RECENT_EXTENTS: usize = 4;

/// A batch in a bulk file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BulkExtent {
    /// The batch's position in the segment.
    position: u64,
    /// The number of earlier bytes that are in the segment file.
    file_position: u64,
    pub(super) source: FileRange,
    base_offset: Offset,
    leader_epoch: i32,
}

impl BulkExtent {
    fn end(&self) -> u64 {
        self.position + self.source.len
    }
}

/// The extents of one segment, in ascending order of position and of bulk file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Extents(Vec<BulkExtent>);

/// The stored form of [`Extents`]: one element of each list per extent.
#[derive(Clone, PartialEq, Message)]
struct ExtentsRecord {
    /// The bytes between the previous extent and this one.
    #[prost(uint64, repeated, tag = "1")]
    gaps: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    lengths: Vec<u64>,
    /// The difference from the previous extent's file id.
    #[prost(uint64, repeated, tag = "3")]
    file_deltas: Vec<u64>,
    /// The position in the bulk file.
    #[prost(uint64, repeated, tag = "4")]
    positions: Vec<u64>,
    /// The difference from the previous extent's base offset.
    #[prost(int64, repeated, tag = "5")]
    offset_deltas: Vec<i64>,
    #[prost(int32, repeated, tag = "6")]
    epochs: Vec<i32>,
}

impl Extents {
    pub(super) fn push(&mut self, position: u64, source: FileRange, base_offset: Offset, leader_epoch: i32) {
        assert!(
            self.0.last().is_none_or(|last| last.end() <= position),
            "extents are searched by position, so they ascend"
        );
        let file_position = self.file_position(position);
        self.0.push(BulkExtent { position, file_position, source, base_offset, leader_epoch });
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn sources(&self) -> impl Iterator<Item = FileRange> + '_ {
        self.0.iter().map(|extent| extent.source)
    }

    pub(super) fn sources_in(&self, files: RangeInclusive<FileId>) -> impl Iterator<Item = FileRange> + '_ {
        let first = self.0.partition_point(|extent| extent.source.file < *files.start());
        self.0[first..].iter().map(|extent| extent.source).take_while(move |source| files.contains(&source.file))
    }

    /// Whether the batch at `position` is in a bulk file.
    pub(super) fn has_batch_at(&self, position: u64) -> bool {
        self.0.get(self.count_before(position)).is_some_and(|extent| extent.position == position)
    }

    /// The number of extents that start before `position`. Writers look near the end, which is in the CPU's cache.
    fn count_before(&self, position: u64) -> usize {
        let is_before = |extent: &BulkExtent| extent.position < position;
        let near_end = self.0.len().saturating_sub(RECENT_EXTENTS);
        let from = if self.0.get(near_end).is_some_and(is_before) { near_end } else { 0 };
        from + self.0[from..].partition_point(is_before)
    }

    /// For checks: the range of the segment that holds the batch at `base`, if that is in a bulk file.
    pub(super) fn batch_range(&self, base: Offset) -> Option<Range<u64>> {
        let extent = self.0.iter().rfind(|extent| extent.base_offset == base)?;
        Some(extent.position..extent.end())
    }

    /// The number of bytes before `position` that are in the segment file.
    pub(super) fn file_position(&self, position: u64) -> u64 {
        let before = &self.0[..self.count_before(position)];
        before.last().map_or(position, |last| last.file_position + position.saturating_sub(last.end()))
    }

    fn overlapping(&self, range: &Range<u64>) -> impl Iterator<Item = &BulkExtent> {
        let first = self.0.partition_point(|extent| extent.end() <= range.start);
        self.0[first..].iter().take_while(|extent| !range.is_empty() && extent.position < range.end)
    }

    /// Returns the file ranges that hold a range of the segment whose own file is `file`.
    fn resolve(&self, file: FileId, range: &Range<u64>) -> Vec<FileRange> {
        let own = |from: u64, to: u64| (from < to).then(|| FileRange::new(file, self.file_position(from), to - from));
        let (mut ranges, mut at) = (Vec::new(), range.start);
        for extent in self.overlapping(range) {
            ranges.extend(own(at, extent.position));
            let (from, to) = (at.max(extent.position), range.end.min(extent.end()));
            ranges.push(FileRange::new(extent.source.file, extent.source.at + (from - extent.position), to - from));
            at = to;
        }
        ranges.extend(own(at, range.end));
        ranges
    }

    /// Plans a read of a segment, which `wanted` identifies by its own file.
    pub(super) fn read(&self, wanted: FileRange, prefetched: &mut Prefetched) -> (DiskCommand, MappedRead) {
        let range = wanted.at..wanted.at.saturating_add(wanted.len);
        let mut prefetch = self.resolve(wanted.file, &prefetched.advance(wanted));
        prefetch.retain(|range| range.file.is_bulk());
        let read = MappedRead { at: wanted.at, extents: self.overlapping(&range).copied().collect() };
        (DiskCommand::ReadRanges { ranges: self.resolve(wanted.file, &range), prefetch }, read)
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut record = ExtentsRecord::default();
        let (mut end, mut file, mut offset) = (0, 0, 0);
        for extent in &self.0 {
            record.gaps.push(extent.position - end);
            record.lengths.push(extent.source.len);
            record.file_deltas.push(extent.source.file.raw() - file);
            record.positions.push(extent.source.at);
            record.offset_deltas.push(extent.base_offset.0 - offset);
            record.epochs.push(extent.leader_epoch);
            (end, file, offset) = (extent.end(), extent.source.file.raw(), extent.base_offset.0);
        }
        record.encode_to_vec().into()
    }

    /// Returns `None` if the bytes are malformed.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let record = ExtentsRecord::decode(bytes).ok()?;
        let mut extents = Self(Vec::with_capacity(record.gaps.len()));
        let (mut end, mut file, mut offset) = (0_u64, 0_u64, 0_i64);
        for (nth, gap) in record.gaps.iter().enumerate() {
            let (position, at, len) = (end.checked_add(*gap)?, *record.positions.get(nth)?, *record.lengths.get(nth)?);
            end = position.checked_add(len).filter(|_| len > LEADER_EPOCH_AT + 4 && at.checked_add(len).is_some())?;
            file = file.checked_add(*record.file_deltas.get(nth)?)?;
            offset = offset.checked_add(*record.offset_deltas.get(nth)?).filter(|next| *next >= offset)?;
            let source = FileRange::new(FileId::from_raw(file).filter(|file| file.is_bulk())?, at, len);
            extents.push(position, source, Offset(offset), *record.epochs.get(nth)?);
        }
        Some(extents)
    }
}

/// The part of a segment that the last read has prefetched, beginning with that read's own range.
#[derive(Debug, Default)]
pub(super) struct Prefetched(Option<(FileId, Range<u64>)>);

impl Prefetched {
    /// Returns the part that a read adds.
    fn advance(&mut self, wanted: FileRange) -> Range<u64> {
        let ahead = wanted.len.saturating_mul(PREFETCH_READS).min(PREFETCH_BYTES_MAX);
        let end = wanted.at.saturating_add(wanted.len).saturating_add(ahead);
        let start = match &self.0 {
            Some((file, before)) if *file == wanted.file && before.contains(&wanted.at) => before.end,
            Some(_) | None => wanted.at,
        };
        self.0 = Some((wanted.file, wanted.at..end.max(start)));
        start..end.max(start)
    }
}

/// A read through an extent map, while its command is in flight.
#[derive(Debug)]
pub(super) struct MappedRead {
    at: u64,
    extents: Vec<BulkExtent>,
}

impl MappedRead {
    /// Turns the command's result into that of reading the logical segment.
    pub(super) fn finish(&self, result: DiskResult) -> DiskResult {
        let mut bytes = match (result, self.extents.first()) {
            (Ok(DiskOutput::Read(bytes)), Some(_)) => BytesMut::from(bytes),
            // `Missing` would be reported as the loss of the segment's own file, which may well exist.
            (Err(DiskError::Missing), Some(first)) => {
                let file = first.source.file;
                return Err(DiskError::Io(format!("{file} or another file with batches of this segment is missing")));
            }
            (other, _) => return other,
        };
        // A read can start or end inside a field.
        let mut patch = |position: u64, field: &[u8]| {
            for (position, value) in (position..).zip(field) {
                let at = position.checked_sub(self.at).and_then(|at| usize::try_from(at).ok());
                if let Some(byte) = at.and_then(|at| bytes.get_mut(at)) {
                    *byte = *value;
                }
            }
        };
        for extent in &self.extents {
            patch(extent.position + BASE_OFFSET_AT, &extent.base_offset.0.to_be_bytes());
            patch(extent.position + LEADER_EPOCH_AT, &extent.leader_epoch.to_be_bytes());
        }
        Ok(DiskOutput::Read(bytes.freeze()))
    }
}

/// The extents of a sealed segment, which follow the index in its index file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StoredExtents {
    pub(super) range: FileRange,
    pub(super) crc: u32,
}

impl StoredExtents {
    pub(super) fn read(&self) -> DiskCommand {
        DiskCommand::Read { file: self.range.file, at: self.range.at, len: self.range.len }
    }

    /// Returns `None` if the bytes differ from those that were written.
    pub(super) fn decode(&self, bytes: &[u8]) -> Option<Extents> {
        let is_intact = bytes.len() as u64 == self.range.len && crc32c::crc32c(bytes) == self.crc;
        is_intact.then(|| Extents::decode(bytes))?
    }
}

/// The location of a map's extents. They leave memory together with the segment's index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum MapContent {
    Memory(Extents),
    Stored(StoredExtents),
}

/// A segment's extents, with a summary that is always in memory. A map has at least one extent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ExtentMap {
    /// The total size of the extents.
    pub(super) bytes: u64,
    /// The lowest and the highest bulk file of any extent.
    pub(super) files: RangeInclusive<FileId>,
    pub(super) content: MapContent,
}

impl ExtentMap {
    /// Summarizes the extents of a segment of `segment_len` bytes. Returns `None` if there are none, or they do not
    /// fit.
    pub(super) fn of(extents: Extents, segment_len: u64) -> Option<Self> {
        extents.0.last().filter(|last| last.end() <= segment_len)?;
        let files = || extents.sources().map(|source| source.file);
        let (bytes, files) = (extents.sources().map(|source| source.len).sum(), files().min()?..=files().max()?);
        Some(Self { bytes, files, content: MapContent::Memory(extents) })
    }

    /// Adds the batch at `position` of an active segment, creating the map if necessary. A batch in an older bulk file
    /// than the previous one is left out, and is therefore copied.
    pub(super) fn add(map: &mut Option<Self>, position: u64, batch: &Stored, source: FileRange) {
        assert_eq!(source.len, batch.len(), "an extent is one whole batch");
        let (file, content) = (source.file, MapContent::Memory(Extents::default()));
        let map = map.get_or_insert(Self { bytes: 0, files: file..=file, content });
        // The stored form and the search by bulk file both need the files in ascending order.
        if file < *map.files.end() {
            return;
        }
        let MapContent::Memory(extents) = &mut map.content else { panic!("an active segment has its map in memory") };
        extents.push(position, source, batch.base_offset, batch.leader_epoch);
        map.bytes += source.len;
        map.files = *map.files.start()..=file;
    }

    pub(super) fn in_memory(&self) -> Option<&Extents> {
        if let MapContent::Memory(extents) = &self.content { Some(extents) } else { None }
    }

    pub(super) fn stored(&self) -> Option<StoredExtents> {
        if let MapContent::Stored(stored) = self.content { Some(stored) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::id::{FileIds, FileKind};

    /// Returns the extents of a segment, its own file, the content of all files, and its logical bytes.
    fn segment() -> (Extents, FileId, BTreeMap<FileId, Vec<u8>>, Vec<u8>) {
        let mut ids = FileIds::new(1);
        let (own, older, newer) = (ids.mint(FileKind::Segment), ids.mint_bulk(), ids.mint_bulk());
        let (mut extents, mut files, mut logical) = (Extents::default(), BTreeMap::<_, Vec<u8>>::new(), Vec::new());
        for (nth, file) in (1..).zip([older, own, own, older, newer, own]) {
            let mut batch: Vec<u8> = (0..20 + nth).map(|at| nth * 30 + at).collect();
            let content = files.entry(file).or_default();
            content.extend(file.is_bulk().then_some(0xff));
            let source = FileRange::new(file, content.len() as u64, batch.len() as u64);
            content.extend(&batch);
            if file.is_bulk() {
                extents.push(logical.len() as u64, source, Offset(i64::from(nth) << 33), nth.into());
                batch[..8].copy_from_slice(&(i64::from(nth) << 33).to_be_bytes());
                batch[12..16].copy_from_slice(&i32::from(nth).to_be_bytes());
            }
            logical.extend(batch);
        }
        (extents, own, files, logical)
    }

    #[test]
    fn every_range_reads_as_the_logical_segment() {
        let (extents, own, files, logical) = segment();
        for from in 0..=logical.len() {
            for to in from..=logical.len() {
                let (command, read) =
                    extents.read(FileRange::new(own, from as u64, (to - from) as u64), &mut Prefetched::default());
                let DiskCommand::ReadRanges { ranges, .. } = command else { panic!("{command:?}") };
                let bytes = ranges.iter().flat_map(|it| &files[&it.file][it.at as usize..][..it.len as usize]);
                let found = read.finish(Ok(DiskOutput::Read(bytes.copied().collect())));
                assert_eq!(found, Ok(DiskOutput::Read(logical[from..to].to_vec().into())), "{from}..{to}");
            }
        }
    }

    #[test]
    fn consecutive_reads_prefetch_each_byte_once() {
        let file = FileIds::new(1).mint(FileKind::Segment);
        let mut prefetched = Prefetched::default();
        let reads = [(0, 10), (9, 10), (20, 1), (21, 10), (5, 10), (100, 10)];
        let added = reads.map(|(at, len)| prefetched.advance(FileRange::new(file, at, len)));
        assert_eq!(added, [0..50, 50..59, 59..59, 59..71, 5..55, 100..150]);
    }

    #[test]
    fn stored_format_is_stable() {
        let mut extents = Extents::default();
        extents.push(5, FileRange::new(FileId::parse("bulk-00000000000001").unwrap(), 7, 70), Offset(9), 3);
        extents.push(77, FileRange::new(FileId::parse("bulk-00000000000002").unwrap(), 8, 80), Offset(13), 4);
        let files = [26, 10, 0x81, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 6, 1];
        let stored = [&[10, 2, 5, 2, 18, 2, 70, 80][..], &files, &[34, 2, 7, 8, 42, 2, 9, 4, 50, 2, 3, 4]].concat();
        assert_eq!((extents.encode(), Extents::decode(&stored)), (stored.into(), Some(extents)));
    }

    #[test]
    fn damaged_map_is_rejected() {
        let (extents, own, ..) = segment();
        let bytes = extents.encode();
        let stored = StoredExtents { range: FileRange::new(own, 0, bytes.len() as u64), crc: crc32c::crc32c(&bytes) };
        assert_eq!(stored.decode(&bytes).as_ref(), Some(&extents));
        for at in 1..bytes.len() {
            assert_eq!(Extents::decode(&bytes[..at]), None, "cut at {at}");
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 0x41;
            assert_eq!(stored.decode(&flipped), None, "flipped at {at}");
            assert_ne!(Extents::decode(&flipped).as_ref(), Some(&extents), "flipped at {at}");
        }
    }
}
