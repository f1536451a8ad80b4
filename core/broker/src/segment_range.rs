//! How one replica names a part of a segment to another, which has its own files and may have other segment boundaries.

use bytes::Bytes;

use crate::id::Offset;

/// The most entries in [`SegmentRange::starts`].
pub(crate) const STARTS_MAX: usize = 8;

/// A part of a segment or of its index.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentRange {
    /// Whether this is the start of the index file of the segment that holds `offset`, as opposed to batches.
    pub is_index: bool,
    /// The base offset of the first batch. In a compacted segment this is a lower bound.
    pub offset: Offset,
    /// The base offsets of the segment and of some before it, each with the number of bytes from there to the first
    /// batch. A replica that sealed a damaged segment early has a boundary that the others lack.
    pub starts: Vec<(Offset, u64)>,
    /// The CRC-32C of the segment if it is compacted. Its positions then fit only an identical segment.
    pub compacted_crc: Option<u32>,
    /// The number of bytes.
    pub len: u32,
    /// The number of earlier attempts. It selects one of several files that could hold the batches.
    pub attempt: u32,
    /// The header of the first batch as the requester has it, possibly damaged, or nothing. It identifies the batch to
    /// a replica that has not applied it, and so knows no offset for it.
    pub header: Bytes,
}
