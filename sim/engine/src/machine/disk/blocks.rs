//! Lists the blocks of the journal on a disk, with their Raft groups and entries.
//!
//! The decoder is independent of the broker's, and checks no checksum: the disk knows where it was damaged.

use std::collections::BTreeSet;

use tidelog_broker::disk::FileRange;
use tidelog_protocol::id::{FileId, Index, RaftGroupId, Term};

use super::{Disk, Extent, SECTOR};

const BLOCK_HEADER_BYTES: usize = 48;
const FRAME_HEADER_BYTES: usize = 56;
const ENTRY_HEADER_BYTES: usize = 28;

/// The kinds of frames that matter here.
const DIRECTORY: u8 = 1;
const BASE: u8 = 2;
const APPEND: u8 = 4;
const REWRITE: u8 = 7;
const LIFT_SUSPENSION: u8 = 9;
const OUTLINE: u8 = 11;

/// A part of a block with a checksum of its own: its header or a frame.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) range: FileRange,
    /// The entries with data.
    pub(crate) entries: Vec<(RaftGroupId, Index, Term)>,
}

/// The block of one durable write. The blocks of a long base record count as one.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) file: FileId,
    pub(crate) frames: Vec<Frame>,
    /// The outline of the previous block.
    pub(crate) outline: Option<FileRange>,
    pub(crate) groups: BTreeSet<RaftGroupId>,
    /// Whether it has a record about the whole journal.
    pub(crate) concerns_all_groups: bool,
    /// Whether a fault has damaged it, or parts of its file have been freed.
    pub(crate) is_damaged: bool,
}

fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Returns the index and the term of each entry with data in the payload of a frame.
fn entries_with_data(payload: &[u8], flags: u8) -> Option<Vec<(Index, Term)>> {
    let truncation_bytes = if flags & 1 == 0 { 0 } else { 8 };
    let hard_state_bytes = if flags & 2 == 0 { 0 } else { 24 };
    let start = truncation_bytes + hard_state_bytes;
    let mut entries = Vec::new();
    for header in payload.get(start + 4..)?.chunks(ENTRY_HEADER_BYTES).take(u32_at(payload, start)?) {
        // The header ends with the lengths of the context and of the data.
        if u64_at(header, 20)? > 0 {
            entries.push((Index(u64_at(header, 0)?), Term(u64_at(header, 8)?)));
        }
    }
    Some(entries)
}

impl Block {
    /// Adds the frame at byte `at` of the file, and returns the position of the next one.
    fn add_frame(&mut self, bytes: &[u8], at: usize) -> Option<usize> {
        let (header, rest) = bytes.get(at..)?.split_at_checked(FRAME_HEADER_BYTES)?;
        if !header.starts_with(b"tlFR") {
            return None;
        }
        let payload = rest.get(..u32_at(header, 8)?)?;
        let len = FRAME_HEADER_BYTES + payload.len();
        let mut frame = Frame { range: FileRange::new(self.file, at as u64, len as u64), entries: Vec::new() };
        match header[12] {
            DIRECTORY => self.groups.extend(payload.chunks(8).filter_map(|id| u64_at(id, 0)).map(RaftGroupId)),
            BASE | LIFT_SUSPENSION => self.concerns_all_groups = true,
            APPEND | REWRITE => {
                let group = RaftGroupId(u64_at(header, 40)?);
                let entries = entries_with_data(payload, header[13])?;
                frame.entries.extend(entries.into_iter().map(|(index, term)| (group, index, term)));
            }
            OUTLINE => self.outline = self.outline.or(Some(frame.range)),
            _ => {}
        }
        self.frames.push(frame);
        Some(at + len.next_multiple_of(8))
    }
}

impl Disk {
    /// Returns the latest blocks whose writes have completed, oldest first.
    pub(crate) fn journal_blocks(&self) -> Vec<Block> {
        self.journal.iter().filter_map(|extent| self.block_in(*extent)).collect()
    }

    fn block_in(&self, extent: Extent) -> Option<Block> {
        let file = self.files.get(&extent.file)?;
        let bytes = file.cache.get(..extent.to as usize)?;
        let mut block = Block {
            file: extent.file,
            frames: Vec::new(),
            outline: None,
            groups: BTreeSet::new(),
            concerns_all_groups: false,
            is_damaged: extent.is_damaged || !file.holes.is_empty(),
        };
        for start in (extent.from as usize..bytes.len()).step_by(SECTOR) {
            if !bytes[start..].starts_with(b"tlBK") {
                continue;
            }
            let header = FileRange::new(extent.file, start as u64, BLOCK_HEADER_BYTES as u64);
            block.frames.push(Frame { range: header, entries: Vec::new() });
            let mut at = start + BLOCK_HEADER_BYTES;
            while let Some(next) = block.add_frame(bytes, at) {
                at = next;
            }
        }
        // The other writes are file headers and zeros.
        (!block.frames.is_empty() || extent.is_damaged).then_some(block)
    }

    /// Flips the bits of `mask` in one byte, also on the medium.
    pub(crate) fn flip(&mut self, id: FileId, at: u64, mask: u8) -> Option<()> {
        let file = self.files.get_mut(&id)?;
        *file.cache.get_mut(at as usize)? ^= mask;
        // Otherwise a synced byte would seem unsynced if its sector also has later writes.
        if let Some(sector) = file.dirty.get_mut(&((at as usize / SECTOR) as u32)) {
            sector.durable[at as usize % SECTOR] ^= mask;
        }
        self.mark_damaged(id, at);
        Some(())
    }

    pub(super) fn mark_damaged(&mut self, file: FileId, at: u64) {
        for extent in &mut self.journal {
            if extent.file == file && (extent.from..extent.to).contains(&at) {
                extent.is_damaged = true;
            }
        }
    }
}
