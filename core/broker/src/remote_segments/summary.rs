//! The summary of a remote segment: everything that a reader needs apart from the batches.
//!
//! A segment's bytes are cut into *chunks*, which are objects, and those into *blocks*, which are downloaded and verified
//! one by one. The summary is a versioned protobuf message.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use prost::Message;

use crate::halt::decode_exact;
use crate::id::Offset;
use crate::kafka::batch::crc::combine;
use crate::log::{AbortedTxn, IndexFile};
use crate::object_store::names::{Folder, Kind, Object, ObjectHash};
use crate::time::Timestamp;

const VERSION: u32 = 1;

/// Where a segment's bytes are cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Layout {
    pub(crate) len: u64,
    pub(crate) block_bytes: u32,
    pub(crate) chunk_blocks: u32,
}

impl Layout {
    fn chunk_bytes(self) -> u64 {
        u64::from(self.block_bytes) * u64::from(self.chunk_blocks)
    }

    pub(crate) fn chunk_count(self) -> usize {
        self.len.div_ceil(self.chunk_bytes()) as usize
    }

    /// Returns the positions of a chunk in the segment.
    pub(crate) fn chunk(self, nth: usize) -> Range<u64> {
        self.piece(nth as u64, self.chunk_bytes())
    }

    /// Returns the numbers of the blocks that overlap `positions`.
    pub(crate) fn blocks(self, positions: Range<u64>) -> Range<u64> {
        positions.start / u64::from(self.block_bytes)..positions.end.min(self.len).div_ceil(self.block_bytes.into())
    }

    /// Returns the positions of a block in the segment.
    pub(crate) fn block(self, nth: u64) -> Range<u64> {
        self.piece(nth, self.block_bytes.into())
    }

    fn piece(self, nth: u64, bytes: u64) -> Range<u64> {
        nth * bytes..(nth * bytes).saturating_add(bytes).min(self.len)
    }
}

/// A decoded summary.
#[derive(PartialEq, Eq, Debug)]
pub struct Summary {
    /// The offsets that the segment covers. One of a topic that was compacted earlier may lack some of them.
    pub offsets: Range<Offset>,
    /// The largest timestamp of its records.
    pub max_timestamp: Timestamp,
    /// The topic's partition count at the time of the upload.
    pub partitions: i32,
    /// The summary of the segment before this one, unless the log started here.
    pub previous: Option<Object>,
    pub(crate) layout: Layout,
    pub(crate) chunks: Vec<ObjectHash>,
    pub(crate) block_crcs: Vec<u32>,
    /// The segment's index, with every aborted transaction that overlaps the segment.
    pub(crate) index: IndexFile,
}

/// The reason why a summary cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SummaryError {
    /// Its bytes do not have the hash in its name.
    Damaged,
    /// Its content is invalid.
    Malformed,
    /// A newer version of tidelog wrote it.
    Newer,
}

impl fmt::Display for SummaryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Damaged => "the summary does not match its hash",
            Self::Malformed => "the summary is malformed",
            Self::Newer => "the summary was written by a newer version of tidelog",
        })
    }
}

impl std::error::Error for SummaryError {}

#[derive(Clone, PartialEq, Message)]
struct Version {
    #[prost(uint32, tag = "1")]
    version: u32,
}

#[derive(Clone, PartialEq, Message)]
struct Wire {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(int64, tag = "2")]
    base: i64,
    #[prost(int64, tag = "3")]
    end: i64,
    #[prost(sint64, tag = "4")]
    max_timestamp: i64,
    #[prost(int32, tag = "5")]
    partitions: i32,
    #[prost(string, optional, tag = "6")]
    previous: Option<String>,
    #[prost(uint64, tag = "7")]
    len: u64,
    #[prost(uint32, tag = "8")]
    block_bytes: u32,
    #[prost(uint32, tag = "9")]
    chunk_blocks: u32,
    /// 16 bytes for each chunk.
    #[prost(bytes = "vec", tag = "10")]
    chunks: Vec<u8>,
    #[prost(fixed32, repeated, tag = "11")]
    block_crcs: Vec<u32>,
    /// Encoded like an index file.
    #[prost(bytes = "bytes", tag = "12")]
    index: Bytes,
}

impl Summary {
    pub(crate) fn encode(&self) -> Bytes {
        let wire = Wire {
            version: VERSION,
            base: self.offsets.start.0,
            end: self.offsets.end.0,
            max_timestamp: self.max_timestamp.0,
            partitions: self.partitions,
            previous: self.previous.map(|previous| previous.to_string()),
            len: self.layout.len,
            block_bytes: self.layout.block_bytes,
            chunk_blocks: self.layout.chunk_blocks,
            chunks: self.chunks.iter().flat_map(|hash| hash.0).collect(),
            block_crcs: self.block_crcs.clone(),
            index: self.index.encode(),
        };
        wire.encode_to_vec().into()
    }

    /// Decodes the content of the summary whose name has `hash`.
    ///
    /// # Errors
    /// If the bytes are damaged, invalid or of a newer version.
    pub fn decode(bytes: Bytes, hash: ObjectHash) -> Result<Self, SummaryError> {
        if ObjectHash::of(&bytes) != hash {
            return Err(SummaryError::Damaged);
        }
        if Version::decode(bytes.clone()).is_ok_and(|it| it.version > VERSION) {
            return Err(SummaryError::Newer);
        }
        decode_exact(bytes).ok().and_then(Self::from_wire).ok_or(SummaryError::Malformed)
    }

    fn from_wire(wire: Wire) -> Option<Self> {
        let layout = Layout { len: wire.len, block_bytes: wire.block_bytes, chunk_blocks: wire.chunk_blocks };
        let (chunks, []) = wire.chunks.as_chunks() else { return None };
        let index = IndexFile::parse(wire.index).ok()?;
        let previous = match wire.previous {
            Some(name) => Some(Object::parse(&name).filter(|it| matches!(it.kind, Kind::Summary(_)))?),
            None => None,
        };
        let is_valid = wire.version == VERSION
            && (0..wire.end).contains(&wire.base)
            && wire.partitions > 0
            && previous.is_none_or(|previous| previous.folder.offset.0 < wire.end)
            && layout.chunk_bytes() > 0
            && layout.chunk_count() == chunks.len()
            && layout.blocks(0..layout.len).end == wire.block_crcs.len() as u64
            && index.entries.iter().all(|entry| entry.position < layout.len);
        is_valid.then(|| Self {
            offsets: Offset(wire.base)..Offset(wire.end),
            max_timestamp: Timestamp(wire.max_timestamp),
            partitions: wire.partitions,
            previous,
            layout,
            chunks: chunks.iter().copied().map(ObjectHash).collect(),
            block_crcs: wire.block_crcs,
            index,
        })
    }

    /// Returns the chunks in order, each with its size. `folder` is that of the summary.
    pub fn chunks(&self, folder: Folder) -> impl Iterator<Item = (Object, u64)> {
        self.chunks.iter().enumerate().map(move |(nth, hash)| {
            let positions = self.layout.chunk(nth);
            (Object { folder, kind: Kind::Chunk(*hash) }, positions.end - positions.start)
        })
    }

    /// Returns every aborted transaction that overlaps the segment, in the order of their markers.
    pub fn aborted(&self) -> &[AbortedTxn] {
        &self.index.aborted
    }

    /// Returns the CRC-32C of the whole segment.
    pub(crate) fn crc(&self) -> u32 {
        (0..).zip(&self.block_crcs).fold(0, |crc, (nth, block_crc)| {
            let block = self.layout.block(nth);
            combine(crc, *block_crc, (block.end - block.start) as usize)
        })
    }
}
