//! Reads the segments of a checkpoint through their extent maps. The stored formats are restated here, so that the
//! oracle does not depend on the broker's code for them.

use prost::Message;
use tidelog_broker::disk::FileRange;
use tidelog_protocol::id::{FileId, FileKind};

use crate::machine::disk::Disk;

#[derive(Message)]
struct StateBlob {
    #[prost(message, repeated, tag = "5")]
    segments: Vec<Segment>,
}

/// A segment as a state blob describes it.
#[derive(Message)]
pub(super) struct Segment {
    #[prost(uint64, tag = "3")]
    file: u64,
    #[prost(uint64, tag = "5")]
    pub(super) len: u64,
    /// The checksum of the batches as they were applied.
    #[prost(uint32, tag = "6")]
    crc: u32,
    #[prost(message, optional, tag = "9")]
    index: Option<IndexFile>,
    #[prost(message, optional, tag = "13")]
    active_map: Option<ExtentMap>,
    #[prost(message, optional, tag = "14")]
    sealed_map: Option<SealedMap>,
}

#[derive(Message)]
struct IndexFile {
    #[prost(uint64, tag = "1")]
    file: u64,
    #[prost(uint64, tag = "2")]
    len: u64,
}

/// A map that follows the index in the index file.
#[derive(Message)]
struct SealedMap {
    #[prost(uint64, tag = "1")]
    len: u64,
}

#[derive(Clone, Message)]
struct ExtentMap {
    #[prost(uint64, repeated, tag = "1")]
    gaps: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    lengths: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    file_deltas: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    positions: Vec<u64>,
    #[prost(int64, repeated, tag = "5")]
    offset_deltas: Vec<i64>,
    #[prost(int32, repeated, tag = "6")]
    epochs: Vec<i32>,
}

/// Returns the segments of a state blob that have an extent map, each with its file.
pub(super) fn mapped_segments(blob: &[u8]) -> impl Iterator<Item = (FileId, Segment)> + use<> {
    let segments = StateBlob::decode(blob).expect("a broker writes valid state blobs").segments.into_iter();
    let mapped = segments.filter(|segment| segment.active_map.is_some() || segment.is_sealed());
    mapped.map(|segment| (FileId::from_raw(segment.file).expect("a stored segment has a file"), segment))
}

/// Returns whether a write to `file` is a state blob. The state file with boot counter 0 holds the scrub's progress.
pub(in crate::oracle) fn is_state_blob(file: FileId) -> bool {
    file.kind() == FileKind::State && file != FileId::new(FileKind::State, 0, 1)
}

/// Returns the file and the length of each of the other segments.
pub(in crate::oracle) fn plain_segments(blob: &[u8]) -> Vec<(FileId, u64)> {
    let segments = StateBlob::decode(blob).expect("a broker writes valid state blobs").segments.into_iter();
    let plain = segments.filter(|segment| segment.active_map.is_none() && !segment.is_sealed());
    plain.filter_map(|segment| Some((FileId::from_raw(segment.file)?, segment.len))).collect()
}

impl Segment {
    pub(super) fn is_sealed(&self) -> bool {
        self.sealed_map.is_some()
    }

    fn map(&self, disk: &Disk) -> Option<ExtentMap> {
        let Some((index, map)) = self.index.as_ref().zip(self.sealed_map.as_ref()) else {
            return self.active_map.clone();
        };
        ExtentMap::decode(disk.bytes(FileRange::new(FileId::from_raw(index.file)?, index.len, map.len))?).ok()
    }

    /// Assembles the segment from the disk, and returns its ranges in bulk files. Returns `None` if a part is missing,
    /// or if the bytes differ from the batches that were applied.
    pub(super) fn verify(&self, disk: &Disk) -> Option<Vec<FileRange>> {
        let (map, own_file) = (self.map(disk)?, FileId::from_raw(self.file)?);
        let (mut bytes, mut ranges) = (Vec::new(), Vec::new());
        let (mut own_position, mut file, mut offset) = (0, 0, 0);
        for (nth, gap) in map.gaps.iter().enumerate() {
            bytes.extend_from_slice(disk.bytes(FileRange::new(own_file, own_position, *gap))?);
            own_position += gap;
            file += map.file_deltas.get(nth)?;
            offset += map.offset_deltas.get(nth)?;
            let (at, len) = (*map.positions.get(nth)?, *map.lengths.get(nth)?);
            let range = FileRange::new(FileId::from_raw(file)?, at, len);
            let (batch, epoch) = (disk.bytes(range)?, map.epochs.get(nth)?.to_be_bytes());
            for part in [&i64::to_be_bytes(offset)[..], batch.get(8..12)?, &epoch[..], batch.get(16..)?] {
                bytes.extend_from_slice(part);
            }
            ranges.push(range);
        }
        let rest = self.len.checked_sub(bytes.len() as u64)?;
        bytes.extend_from_slice(disk.bytes(FileRange::new(own_file, own_position, rest))?);
        (crc32c::crc32c(&bytes) == self.crc).then_some(ranges)
    }
}
