//! A segment: a file of record batches, with a sparse index by offset and timestamp, and an index of its aborted
//! transactions.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::Extent;
use super::aborted::{ABORTED_BYTES, AbortedTxn, SegmentAborts, decode_aborted, encode_aborted};
use super::extent_map::{ExtentMap, Extents};
use crate::id::{FileId, Offset};
use crate::kafka::batch::Stored;
use crate::time::Timestamp;

/// An index entry. It describes an interval: the batches from its position up to the next entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    /// The base offset of the interval's first batch.
    pub(crate) offset: Offset,
    /// The file position of that batch.
    pub(crate) position: u64,
    /// The largest timestamp in the interval.
    pub(crate) max_timestamp: Timestamp,
}

/// The location of a segment's index.
#[derive(Clone, Debug)]
pub(super) enum Index {
    /// In memory: the segment is active, or its index file is not written yet.
    Memory(Vec<Entry>),
    /// In a separate file, which is read on demand.
    File(Companion),
}

/// A file that accompanies a sealed segment, such as its index. The file id encodes its kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Companion {
    pub(super) file: FileId,
    pub(super) len: u64,
    pub(super) crc: u32,
    pub(super) synced: bool,
}

/// The Raft group's time when the first and the last batch of a segment were appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Appended {
    pub(super) first: Timestamp,
    pub(super) last: Timestamp,
}

/// A segment, which covers the offsets `base..next`.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) base: Offset,
    pub(super) next: Offset,
    /// Whether the segment was compacted. If so, offsets may be missing before, between and after its batches.
    pub(super) sparse: bool,
    /// `None` if the segment was restored from a version 1 state blob.
    pub(super) appended: Option<Appended>,
    /// Assigned before the first write.
    pub(super) file: Option<FileId>,
    /// A lower bound on the file's length.
    pub(super) allocated: u64,
    /// The total size of the batches. `written` and `synced` count how much of it is written and durable.
    pub(super) len: u64,
    pub(super) written: u64,
    pub(super) synced: u64,
    /// The CRC-32C of all `len` bytes.
    pub(super) crc: u32,
    pub(super) max_timestamp: Timestamp,
    /// Whether the segment is closed to appends.
    pub(super) sealed: bool,
    pub(super) index: Index,
    pub(super) aborts: SegmentAborts,
    /// Locates the batches that are in bulk files instead of `file`, if there are any.
    pub(super) map: Option<ExtentMap>,
}

impl Segment {
    pub(super) fn new(base: Offset) -> Self {
        Self {
            base,
            next: base,
            sparse: false,
            appended: None,
            file: None,
            allocated: 0,
            len: 0,
            written: 0,
            synced: 0,
            crc: 0,
            max_timestamp: Timestamp(i64::MIN),
            sealed: false,
            index: Index::Memory(Vec::new()),
            aborts: SegmentAborts::default(),
            map: None,
        }
    }

    pub(super) fn append(&mut self, batch: &Stored, at: Timestamp, index_interval_bytes: u64) {
        assert!(!self.sealed, "cannot append to a sealed segment");
        let Index::Memory(entries) = &mut self.index else { panic!("an active segment has its index in memory") };
        let max_timestamp = batch.max_timestamp;
        match entries.last_mut() {
            Some(last) if self.len - last.position < index_interval_bytes => {
                last.max_timestamp = last.max_timestamp.max(max_timestamp);
            }
            Some(_) | None => {
                entries.push(Entry { offset: batch.base_offset, position: self.len, max_timestamp });
            }
        }
        self.appended = match self.appended {
            Some(appended) => Some(Appended { last: at, ..appended }),
            None => (self.len == 0).then_some(Appended { first: at, last: at }),
        };
        self.crc = batch.append_to_crc(self.crc);
        self.len += batch.len();
        self.next = Offset(batch.last_offset.0 + 1);
        self.max_timestamp = self.max_timestamp.max(max_timestamp);
    }

    pub(super) fn extent(&self) -> Extent {
        Extent {
            end: self.next,
            bytes: self.len,
            sealed: self.sealed,
            max_timestamp: self.max_timestamp,
            appended: self.appended.map(|appended| appended.last),
        }
    }

    /// Returns the extents of the map, unless there is none or it has moved to the index file.
    pub(super) fn bulk_extents(&self) -> Option<&Extents> {
        self.map.as_ref()?.in_memory()
    }

    /// Whether the unwritten batch at `position` is in a bulk file.
    pub(super) fn is_mapped(&self, position: u64) -> bool {
        self.bulk_extents().is_some_and(|extents| extents.has_batch_at(position))
    }

    /// The size of the batches that belong in the segment file.
    pub(super) fn file_len(&self) -> u64 {
        self.len - self.map.as_ref().map_or(0, |map| map.bytes)
    }

    /// The number of bytes written to the segment file.
    pub(super) fn file_written(&self) -> u64 {
        // A map leaves memory only when the whole segment is written.
        self.bulk_extents().map_or(self.written.min(self.file_len()), |extents| extents.file_position(self.written))
    }

    /// Returns the companion files with their full lengths. The extent map is not part of [`Companion::len`], because
    /// it differs between replicas.
    pub(super) fn companion_lengths(&self) -> impl Iterator<Item = (FileId, u64)> {
        let map_len = self.map.as_ref().and_then(ExtentMap::stored).map_or(0, |stored| stored.range.len);
        self.companions().map(move |companion| (companion.file, companion.len + map_len))
    }

    /// Returns the companion files that have been written.
    pub(super) fn companions(&self) -> impl Iterator<Item = &Companion> {
        match &self.index {
            Index::Memory(_) => None,
            Index::File(index) => Some(index),
        }
        .into_iter()
    }

    /// Returns whether the segment is sealed and its index file is written.
    pub(super) fn is_indexed(&self) -> bool {
        self.sealed && matches!(self.index, Index::File(_))
    }

    pub(super) fn companions_mut(&mut self) -> impl Iterator<Item = &mut Companion> {
        match &mut self.index {
            Index::Memory(_) => None,
            Index::File(index) => Some(index),
        }
        .into_iter()
    }

    /// Returns the segment file and its companion files.
    pub(super) fn files(&self) -> impl Iterator<Item = FileId> {
        self.file.into_iter().chain(self.companions().map(|companion| companion.file))
    }

    /// For a compacted segment, returns the offset below which batches may be missing.
    pub(super) fn gaps(&self) -> Option<Offset> {
        self.sparse.then_some(self.next)
    }
}

/// Returns the index of the entry whose interval contains `offset`, or 0 if `offset` precedes all entries.
pub(crate) fn floor(entries: &[Entry], offset: Offset) -> usize {
    entries.partition_point(|entry| entry.offset <= offset).saturating_sub(1)
}

/// Returns whether reads can use `entries` as the index of a segment of `len` bytes. A checksum does not prove that,
/// because a snapshot brings its own.
pub(super) fn is_index_of(entries: &[Entry], len: u64) -> bool {
    entries.is_sorted_by(|a, b| a.position < b.position) && entries.last().is_some_and(|last| last.position < len)
}

const INDEX_MAGIC: u32 = 0x544C_4958; // "TLIX"
const INDEX_VERSION: u32 = 1;
/// The version of an index file with aborted transactions.
const INDEX_VERSION_ABORTS: u32 = 2;
const INDEX_HEAD_BYTES: usize = 8;
/// The position of the first aborted transaction in an index file.
pub(super) const ABORTED_FROM: usize = INDEX_HEAD_BYTES + 8;
const ENTRY_BYTES: usize = 24;
const UNKNOWN_FORMAT: &str = "the index has an unknown format";

/// The content of an index file.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct IndexFile {
    pub(crate) entries: Vec<Entry>,
    pub(crate) aborted: Vec<AbortedTxn>,
}

/// Encodes an index file: a magic number, a version, then 24 bytes per entry, all big-endian. Version 2 has the number
/// of aborted transactions and those transactions before the entries.
pub(super) fn encode_index(entries: &[Entry], aborted: &[AbortedTxn]) -> Bytes {
    let mut out = BytesMut::with_capacity(INDEX_HEAD_BYTES + entries.len() * ENTRY_BYTES);
    out.put_u32(INDEX_MAGIC);
    if aborted.is_empty() {
        out.put_u32(INDEX_VERSION);
    } else {
        out.put_u32(INDEX_VERSION_ABORTS);
        out.put_u64(aborted.len() as u64);
        encode_aborted(aborted, &mut out);
    }
    for entry in entries {
        out.put_i64(entry.offset.0);
        out.put_u64(entry.position);
        out.put_i64(entry.max_timestamp.0);
    }
    out.freeze()
}

/// Decodes an index file and verifies its length and CRC against `expected`.
pub(super) fn decode_index(bytes: Bytes, expected: &Companion) -> Result<IndexFile, &'static str> {
    if bytes.len() as u64 != expected.len || crc32c::crc32c(&bytes) != expected.crc {
        return Err("the index has a checksum or length mismatch");
    }
    IndexFile::parse(bytes)
}

impl IndexFile {
    pub(crate) fn encode(&self) -> Bytes {
        encode_index(&self.entries, &self.aborted)
    }

    pub(crate) fn parse(mut bytes: Bytes) -> Result<Self, &'static str> {
        if bytes.len() < INDEX_HEAD_BYTES || bytes.get_u32() != INDEX_MAGIC {
            return Err(UNKNOWN_FORMAT);
        }
        let aborted = match bytes.get_u32() {
            INDEX_VERSION => Vec::new(),
            INDEX_VERSION_ABORTS => take_aborted(&mut bytes).ok_or("the index has malformed aborted transactions")?,
            _ => return Err(UNKNOWN_FORMAT),
        };
        // No segment is empty, and a read relies on finding an entry to start from.
        if bytes.is_empty() || !bytes.len().is_multiple_of(ENTRY_BYTES) {
            return Err("the index is empty or ends with a partial entry");
        }
        let mut entries = Vec::with_capacity(bytes.len() / ENTRY_BYTES);
        while bytes.has_remaining() {
            entries.push(Entry {
                offset: Offset(bytes.get_i64()),
                position: bytes.get_u64(),
                max_timestamp: Timestamp(bytes.get_i64()),
            });
        }
        Ok(Self { entries, aborted })
    }
}

/// Returns the aborted transactions in the start of an index file, without verifying anything.
pub(super) fn peek_aborted(bytes: Bytes) -> Option<Vec<AbortedTxn>> {
    take_aborted(&mut bytes.slice(INDEX_HEAD_BYTES.min(bytes.len())..))
}

fn take_aborted(bytes: &mut Bytes) -> Option<Vec<AbortedTxn>> {
    let len = usize::try_from(bytes.try_get_u64().ok()?).ok()?.checked_mul(ABORTED_BYTES)?;
    let aborted = decode_aborted(bytes.get(..len)?)?;
    bytes.advance(len);
    Some(aborted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{FileKind, ProducerId};

    /// Decodes `bytes` as an index with a matching length and checksum.
    fn read(bytes: &[u8]) -> Result<IndexFile, &'static str> {
        let file = FileId::new(FileKind::SegmentIndex, 1, 1);
        let written = Companion { file, len: bytes.len() as u64, crc: crc32c::crc32c(bytes), synced: true };
        decode_index(Bytes::copy_from_slice(bytes), &written)
    }

    #[test]
    fn malformed_index_with_valid_checksum_is_rejected() {
        let entries = [Entry { offset: Offset(3), position: 0, max_timestamp: Timestamp(9) }];
        let bytes = encode_index(&entries, &[]);
        assert_eq!(read(&bytes), Ok(IndexFile { entries: entries.to_vec(), aborted: Vec::new() }));
        let parts = "the index is empty or ends with a partial entry";
        for cut in 0..bytes.len() {
            assert_eq!(read(&bytes[..cut]), Err(if cut < INDEX_HEAD_BYTES { UNKNOWN_FORMAT } else { parts }), "{cut}");
        }
        for at in 0..INDEX_HEAD_BYTES {
            let mut other = bytes.to_vec();
            other[at] ^= 1;
            assert_eq!(read(&other), Err(UNKNOWN_FORMAT), "{at}");
        }
    }

    #[test]
    fn malformed_aborted_transactions_with_valid_checksum_are_rejected() {
        let entries = vec![Entry { offset: Offset(3), position: 0, max_timestamp: Timestamp(9) }];
        let txn = |marker| AbortedTxn::new(ProducerId(7), Offset(1), Offset(marker), Offset(2));
        let aborted = vec![txn(4), txn(5)];
        let bytes = encode_index(&entries, &aborted);
        assert!(read(&encode_index(&entries, &[txn(5), txn(4)])).is_err(), "the markers descend");
        assert_eq!(read(&bytes), Ok(IndexFile { entries, aborted }));
        for cut in 0..bytes.len() {
            assert!(read(&bytes[..cut]).is_err(), "{cut}");
        }
        let mut huge_count = bytes.to_vec();
        huge_count[INDEX_HEAD_BYTES] = 0xff;
        assert!(read(&huge_count).is_err());
    }
}
