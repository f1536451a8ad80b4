//! Finds the journal frames and the batches in a stopped node's data directory.

use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use tidelog_protocol::collections::SharedSort;

const SECTOR_BYTES: usize = 512;
const BLOCK_HEADER_BYTES: usize = 48;
const FRAME_HEADER_BYTES: usize = 56;
const ENTRY_HEADER_BYTES: usize = 28;
/// The kinds of frames that have entries: new ones and relocated ones.
const ENTRY_FRAMES: [u8; 2] = [4, 7];
/// The position of a batch's magic byte. Its checksum follows, and covers neither the offset nor the epoch before it.
const MAGIC_AT: usize = 16;

/// Identifies the same data on all nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Id {
    Entry { group: u64, index: u64, term: u64 },
    Batch { offset: u64 },
}

/// An entry or a batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Item {
    pub(super) id: Id,
    /// The checksum of its batch, which is the same in the journal and in a segment. The index of any other entry.
    pub(super) key: u64,
}

/// The bytes that one checksum covers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Place {
    pub(super) file: PathBuf,
    pub(super) range: Range<usize>,
    pub(super) items: Vec<Item>,
}

/// The places of one node, each kind from the oldest to the newest.
#[derive(Debug, Default)]
pub(super) struct Places {
    pub(super) frames: Vec<Place>,
    pub(super) batches: Vec<Place>,
}

impl Places {
    pub(super) fn read(data: &Path) -> io::Result<Self> {
        let mut files: Vec<PathBuf> = fs::read_dir(data)?.map(|file| Ok(file?.path())).collect::<io::Result<_>>()?;
        files.shared_sort();
        let mut places = Self::default();
        let mut blocks = Vec::new();
        for file in files {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with("journal-") || name.starts_with("bulk-") {
                blocks.extend(blocks_in(&file, &fs::read(&file)?));
            } else if name.starts_with("segment-") {
                places.batches.extend(batches_in(&file, &fs::read(&file)?));
            }
        }
        blocks.shared_sort_by_key(|(number, _)| *number);
        // The last block may be torn, and with it the outline of the one before.
        blocks.truncate(blocks.len().saturating_sub(2));
        places.frames = blocks.into_iter().flat_map(|(_, frames)| frames).collect();
        Ok(places)
    }
}

fn little_u32(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

fn little_u64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Returns the length and the checksum of the batch at the start of `bytes`.
fn batch_at(bytes: &[u8]) -> Option<(usize, u64)> {
    let len = 12 + u32::from_be_bytes(*bytes.get(8..)?.first_chunk()?) as usize;
    let [magic, checksum @ ..] = *bytes.get(MAGIC_AT..len)?.first_chunk::<5>()?;
    (magic == 2).then(|| (len, u32::from_be_bytes(checksum).into()))
}

fn batches_in(file: &Path, bytes: &[u8]) -> Vec<Place> {
    let mut places = Vec::new();
    let mut at = 0;
    while let Some((len, key)) = batch_at(&bytes[at..]) {
        let offset = bytes[at..].first_chunk().copied().map_or(0, u64::from_be_bytes);
        let items = vec![Item { id: Id::Batch { offset }, key }];
        places.push(Place { file: file.to_owned(), range: at + MAGIC_AT..at + len, items });
        at += len;
    }
    places
}

/// Returns the number of each block, and its frames that have entries with data.
fn blocks_in(file: &Path, bytes: &[u8]) -> Vec<(u64, Vec<Place>)> {
    let mut blocks = Vec::new();
    for start in (0..bytes.len()).step_by(SECTOR_BYTES).filter(|start| bytes[*start..].starts_with(b"tlBK")) {
        let mut frames = Vec::new();
        let mut at = start + BLOCK_HEADER_BYTES;
        while let Some(frame) = bytes.get(at..).and_then(frame_at) {
            if let Some(items) = entries_in(frame).filter(|items| !items.is_empty()) {
                frames.push(Place { file: file.to_owned(), range: at..at + frame.len(), items });
            }
            at += frame.len().next_multiple_of(8);
        }
        blocks.extend(little_u64(bytes, start + 32).map(|number| (number, frames)));
    }
    blocks
}

fn frame_at(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(..FRAME_HEADER_BYTES + little_u32(bytes, 8)?).filter(|frame| frame.starts_with(b"tlFR"))
}

fn entries_in(frame: &[u8]) -> Option<Vec<Item>> {
    if !ENTRY_FRAMES.contains(&frame[12]) {
        return None;
    }
    let group = little_u64(frame, 40)?;
    let truncation_bytes = if frame[13] & 1 == 0 { 0 } else { 8 };
    let hard_state_bytes = if frame[13] & 2 == 0 { 0 } else { 24 };
    let start = FRAME_HEADER_BYTES + truncation_bytes + hard_state_bytes;
    let headers_len = little_u32(frame, start)? * ENTRY_HEADER_BYTES;
    let (headers, mut rest) = frame.get(start + 4..)?.split_at_checked(headers_len)?;
    let mut items = Vec::new();
    for header in headers.chunks(ENTRY_HEADER_BYTES) {
        let context_len = little_u32(header, 20)?;
        let (entry, later) = rest.split_at_checked(context_len + little_u32(header, 24)?)?;
        rest = later;
        let index = little_u64(header, 0)?;
        if !entry.is_empty() {
            let id = Id::Entry { group, index, term: little_u64(header, 8)? };
            items.push(Item { id, key: batch_at(&entry[context_len..]).map_or(index, |(_, checksum)| checksum) });
        }
    }
    Some(items)
}
