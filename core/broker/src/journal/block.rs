//! Encoding and decoding of blocks and file headers. A block is the unit of one durable write.
//!
//! A block consists of a header (magic u32, CRC-32C u32, frame count u32, zero u32, file sequence u64, boot u64, block
//! number u64, length u64), the block directory, the frames, zero padding, and a second copy of the directory that ends
//! on a sector boundary. The directory lists the Raft groups that have frames in the block. It is stored twice so that
//! recovery can usually determine which groups a damaged block affects. From feature level 17 on, the last frame outlines
//! the previous block of the file.
//!
//! The first sector of each file holds the file header: magic, format version, CRC-32C, and the identity of the file.
//!
//! The decoders never panic on arbitrary input, and [`scan`] finds the valid structures within a damaged region.

use bytes::Bytes;

use super::frame::{self, Body, Draft, FRAME_ALIGN, FRAME_HEADER_BYTES, FRAME_MAGIC, Frame, Salt, Stamp};
use super::gather::{Gather, round_up};
use super::{FORMAT_VERSION, Identity, Location};
use crate::collections::CollectTree;
use crate::disk::FileRange;
use crate::id::{FileId, RaftGroupId};

const BLOCK_MAGIC: u32 = u32::from_le_bytes(*b"tlBK");
const BLOCK_HEADER_BYTES: u64 = 48;
const FILE_MAGIC: &[u8; 8] = b"tidelogJ";
/// Size of a file header. The rest of its sector is zero.
pub(super) const FILE_HEADER_BYTES: u64 = 512;

/// The contents of a file's first sector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FileHeader {
    pub(super) cluster: [u8; 16],
    pub(super) directory: [u8; 16],
    pub(super) file: u64,
    pub(super) sequence: u64,
    pub(super) boot: u64,
    pub(super) first_block: u64,
    pub(super) sector_bytes: u32,
    /// The allocated length of the file. Zero if written by a release that did not record it.
    pub(super) len: u64,
}

/// The result of parsing a file header.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum HeaderFound {
    /// No valid header: zeros, a torn write, or corruption.
    None,
    /// A valid header with a different format version.
    Version(u32),
    Header(FileHeader),
}

impl FileHeader {
    pub(super) fn new(identity: &Identity, (file, len): (FileId, u64), stamp: Stamp, sector_bytes: u32) -> Self {
        Self {
            cluster: identity.cluster.0,
            directory: identity.directory.0,
            file: file.raw(),
            sequence: stamp.sequence,
            boot: stamp.boot,
            first_block: stamp.block,
            sector_bytes,
            len,
        }
    }

    /// Writes the header, padded to a full sector. Magic, version and CRC must keep their offsets in every format
    /// version.
    pub(super) fn put(&self, gather: &mut Gather) {
        let mut covered = Vec::with_capacity(FILE_HEADER_BYTES as usize);
        covered.extend_from_slice(&self.cluster);
        covered.extend_from_slice(&self.directory);
        for number in [self.file, self.sequence, self.boot, self.first_block] {
            covered.extend_from_slice(&number.to_le_bytes());
        }
        covered.extend_from_slice(&self.sector_bytes.to_le_bytes());
        covered.extend_from_slice(&[0; 4]);
        covered.extend_from_slice(&self.len.to_le_bytes());
        covered.resize(FILE_HEADER_BYTES as usize - 16, 0);
        let crc = crc32c::crc32c_append(crc32c::crc32c(&FORMAT_VERSION.to_le_bytes()), &covered);
        gather.put(FILE_MAGIC);
        gather.put(&FORMAT_VERSION.to_le_bytes());
        gather.put(&crc.to_le_bytes());
        gather.put(&covered);
        gather.fill_to(u64::from(self.sector_bytes));
    }

    pub(super) fn parse(bytes: &Bytes) -> HeaderFound {
        let Some(bytes) = bytes.get(..FILE_HEADER_BYTES as usize) else {
            return HeaderFound::None;
        };
        let four = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
        let eight = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        let sixteen = |at: usize| bytes[at..at + 16].try_into().expect("sixteen bytes");
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[8..12]), &bytes[16..]);
        if &bytes[..8] != FILE_MAGIC || crc != four(12) {
            return HeaderFound::None;
        }
        // The CRC is checked first, because a damaged version would look like another format and halt the broker.
        if four(8) != FORMAT_VERSION {
            return HeaderFound::Version(four(8));
        }
        HeaderFound::Header(Self {
            cluster: sixteen(16),
            directory: sixteen(32),
            file: eight(48),
            sequence: eight(56),
            boot: eight(64),
            first_block: eight(72),
            sector_bytes: four(80),
            len: eight(88),
        })
    }
}

fn directory_of(drafts: &[Draft]) -> Draft {
    let groups = drafts.iter().filter(|draft| draft.names_group()).map(|draft| draft.group).collect_set();
    Draft::new(RaftGroupId(0), 0, &Body::Directory(groups.into_iter().collect()))
}

/// An encoded block that lacks only its stamp.
pub(super) struct BlockDraft {
    directory: Draft,
    frames: Vec<Draft>,
    bytes: u64,
}

impl BlockDraft {
    pub(super) fn new(frames: Vec<Draft>, sector_bytes: u32) -> Self {
        let directory = directory_of(&frames);
        let bytes = block_bytes(directory.bytes(), frames.iter().map(Draft::bytes).sum(), sector_bytes);
        Self { directory, frames, bytes }
    }

    /// The size of the block on disk.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The locations of the large entries if the block starts at offset `at` of `file`.
    pub(super) fn large_entries(&self, file: FileId, at: u64) -> Vec<Location> {
        let mut locations = Vec::new();
        let mut at = at + BLOCK_HEADER_BYTES + self.directory.bytes();
        for frame in &self.frames {
            for (index, term, data) in &frame.large {
                let range = FileRange::new(file, at + data.start, data.end - data.start);
                locations.push(((frame.group, *index), (*term, range)));
            }
            at += frame.bytes();
        }
        locations
    }

    /// The ranges of the frames with other data than that of large entries, if the block starts at offset `at`.
    pub(super) fn small_entries(&self, at: u64) -> impl Iterator<Item = std::ops::Range<u64>> {
        let mut end = at + BLOCK_HEADER_BYTES + self.directory.bytes();
        self.frames.iter().filter_map(move |frame| {
            let start = end;
            end += frame.bytes();
            (frame.data_entries > frame.large.len()).then_some(start..end)
        })
    }

    /// Appends the block to `gather`, which must end on a sector boundary.
    pub(super) fn put(&self, gather: &mut Gather, salt: Salt, stamp: Stamp) {
        let end = gather.len() + self.bytes;
        let frames = u32::try_from(self.frames.len()).expect("frame count fits in a u32");
        let mut covered = Vec::with_capacity(BLOCK_HEADER_BYTES as usize);
        covered.extend_from_slice(&frames.to_le_bytes());
        covered.extend_from_slice(&[0; 4]);
        for number in [stamp.sequence, stamp.boot, stamp.block, self.bytes] {
            covered.extend_from_slice(&number.to_le_bytes());
        }
        gather.put(&BLOCK_MAGIC.to_le_bytes());
        gather.put(&crc32c::crc32c_append(salt.0, &covered).to_le_bytes());
        gather.put(&covered);
        self.directory.put(gather, salt, stamp);
        self.frames.iter().for_each(|draft| draft.put(gather, salt, stamp));
        gather.fill_to(end - self.directory.bytes());
        self.directory.put(gather, salt, stamp);
    }
}

/// The size of a block, given the size of its directory and the total size of its frames.
fn block_bytes(directory: u64, frames: u64, sector_bytes: u32) -> u64 {
    round_up(BLOCK_HEADER_BYTES + 2 * directory + frames, u64::from(sector_bytes))
}

/// An upper bound on the size of a block with `frames` bytes of frames for at most `groups` groups.
pub(super) fn block_bytes_bound(frames: u64, groups: u64, sector_bytes: u32) -> u64 {
    block_bytes(FRAME_HEADER_BYTES + 8 * groups, frames, sector_bytes)
}

struct BlockHeader {
    stamp: Stamp,
    frames: u32,
    bytes: u64,
}

fn parse_header(bytes: &Bytes, at: usize, salt: Salt) -> Option<BlockHeader> {
    let header = bytes.get(at..at.checked_add(BLOCK_HEADER_BYTES as usize)?)?;
    let four = |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("four bytes"));
    let eight = |at: usize| u64::from_le_bytes(header[at..at + 8].try_into().expect("eight bytes"));
    if four(0) != BLOCK_MAGIC || four(4) != crc32c::crc32c_append(salt.0, &header[8..]) {
        return None;
    }
    let stamp = Stamp { sequence: eight(16), boot: eight(24), block: eight(32) };
    Some(BlockHeader { stamp, frames: four(8), bytes: eight(40) })
}

/// Returns the length recorded in the block header at `at`, or the size of a header if that header is invalid.
pub(super) fn claimed_bytes(bytes: &Bytes, at: usize, salt: Salt, stamp: Stamp) -> u64 {
    let header = parse_header(bytes, at, salt).filter(|header| header.stamp == stamp);
    header.map_or(BLOCK_HEADER_BYTES, |header| header.bytes)
}

/// The result of reading a block, which may be incomplete.
pub(super) struct BlockRead {
    /// The frames before the first invalid one, excluding the directory.
    pub(super) frames: Vec<Frame>,
    /// The offset just past the last valid frame, or the start of the block if its header or first directory is
    /// invalid.
    pub(super) good_end: usize,
    /// The offset just past the block, if the whole block is valid.
    pub(super) end: Option<usize>,
}

/// Reads the block at `at`. Only a header and frames that carry `stamp` are valid.
pub(super) fn read(bytes: &Bytes, at: usize, salt: Salt, stamp: Stamp) -> BlockRead {
    let mut block = BlockRead { frames: Vec::new(), good_end: at, end: None };
    let Some(header) = parse_header(bytes, at, salt).filter(|header| header.stamp == stamp) else {
        return block;
    };
    // A recycled file still has frames with valid CRCs from its earlier uses, which a torn write can leave in place.
    let good = |at: usize| frame::parse(bytes, at, salt).filter(|(frame, _)| frame.stamp == stamp);
    let start = at + BLOCK_HEADER_BYTES as usize;
    let Some((front, mut pos)) = good(start) else {
        return block;
    };
    if !matches!(front.body, Body::Directory(_)) {
        return block;
    }
    let directory_bytes = pos - start;
    block.good_end = pos;
    for _ in 0..header.frames {
        let Some((frame, end)) = good(pos) else { return block };
        block.frames.push(frame);
        pos = end;
        block.good_end = end;
    }
    let end = usize::try_from(header.bytes).ok().and_then(|len| at.checked_add(len));
    let Some((end, back)) = end.and_then(|end| Some((end, end.checked_sub(directory_bytes)?))) else {
        return block;
    };
    if back >= pos && good(back).is_some_and(|(frame, _)| frame == front) {
        block.end = Some(end);
    }
    block
}

/// A valid block header or frame found by [`scan`].
pub(super) struct Found {
    pub(super) at: usize,
    pub(super) stamp: Stamp,
    /// The offset just past it.
    pub(super) end: usize,
    /// `None` for a block header.
    pub(super) frame: Option<Frame>,
}

impl Found {
    /// The append number of a frame, or zero.
    pub(super) fn append(&self) -> u64 {
        self.frame.as_ref().map_or(0, |frame| frame.append)
    }

    pub(super) fn body(&self) -> Option<&Body> {
        self.frame.as_ref().map(|frame| &frame.body)
    }
}

/// Finds every valid block header and frame at or after `from`, optionally restricted to one file sequence number.
pub(super) fn scan(bytes: &Bytes, from: usize, salt: Salt, sequence: Option<u64>) -> Vec<Found> {
    let mut found = Vec::new();
    let mut at = from.next_multiple_of(FRAME_ALIGN as usize);
    let wanted = |stamp: &Stamp| sequence.is_none_or(|sequence| stamp.sequence == sequence);
    while let Some(magic) = bytes.get(at..at + 4) {
        let magic = u32::from_le_bytes(magic.try_into().expect("four bytes"));
        let mut next = at + FRAME_ALIGN as usize;
        if magic == BLOCK_MAGIC {
            if let Some(header) = parse_header(bytes, at, salt) {
                next = at + BLOCK_HEADER_BYTES as usize;
                if wanted(&header.stamp) {
                    found.push(Found { at, stamp: header.stamp, end: next, frame: None });
                }
            }
        } else if magic == FRAME_MAGIC
            && let Some((frame, end)) = frame::parse(bytes, at, salt)
        {
            // Skip the payload, which may contain bytes that resemble a frame.
            next = end;
            if wanted(&frame.stamp) {
                found.push(Found { at, stamp: frame.stamp, end, frame: Some(frame) });
            }
        }
        at = next;
    }
    found
}
