//! Damages stored data: flips bits, and truncates or removes files.

use bytes::Bytes;
use tidelog_broker::disk::FileRange;
use tidelog_protocol::id::{FileId, FileKind};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::rng::Rng;

use super::{Disk, Extent, File};

/// Returns `at` if a reader of the segment can detect a bit flip there, and otherwise the start of the enclosing batch.
///
/// A batch's checksum does not cover its base offset, and a slightly higher offset is plausible after compaction.
/// Only a scrub detects such a flip, which is a documented limit.
fn detectable_position(segment: &[u8], at: u64) -> u64 {
    let mut start = 0;
    for view in views(Bytes::copy_from_slice(segment), Check::Header).map_while(Result::ok) {
        if matches!(at.checked_sub(start), Some(6 | 7)) {
            return start;
        }
        start += view.bytes().len() as u64;
    }
    at
}

/// Whether a journal block holds data of the controller's Raft group (id 0) only.
///
/// The 48-byte block header is followed by a frame that lists the block's Raft groups. That frame has a 56-byte header,
/// with the payload length at byte 8.
fn is_controller_only(file: &File, block: Extent) -> bool {
    let bytes = |at: u64, len: usize| file.cache.get((block.from + at) as usize..).and_then(|rest| rest.get(..len));
    bytes(56, 4) == Some(&[8, 0, 0, 0]) && bytes(104, 8) == Some(&[0; 8])
}

impl Disk {
    /// Flips a random bit in a file of the given kind, and returns the file and the byte position.
    ///
    /// In the journal, only a block that is followed by a later block is eligible: damage to the last block is
    /// indistinguishable from a torn write.
    pub fn flip_bit(&mut self, kind: FileKind, rng: &mut Rng) -> Option<(FileId, u64)> {
        let (file, at) = match kind {
            FileKind::Journal => {
                // A zeroed file header is not a block, so it does not prove that the previous block was complete.
                let mut written = self.journal.iter().rev().skip_while(|extent| self.is_blank(**extent));
                let newest = written.next()?.file;
                let sealed: Vec<Extent> = written.copied().collect();
                // Prefer the newest file, which the next recovery reads in full.
                let head: Vec<Extent> = sealed.iter().filter(|block| block.file == newest).copied().collect();
                let any = head.is_empty() || rng.per_mille(250);
                let mut blocks = if any { sealed } else { head };
                // Blocks with only controller data are rare but valuable: losing the controller replica also loses the
                // broker's metadata about all other Raft groups.
                let controller_only =
                    |block: &&Extent| self.files.get(&block.file).is_some_and(|file| is_controller_only(file, **block));
                let controllers: Vec<Extent> = blocks.iter().filter(controller_only).copied().collect();
                if !controllers.is_empty() && rng.per_mille(400) {
                    blocks = controllers;
                }
                let block = rng.pick(&blocks)?;
                // Much of a block is zero padding, where a flip is harmless.
                let bytes = &self.files.get(&block.file)?.cache;
                let at = |rng: &mut Rng| rng.between(block.from, block.to - 1);
                let non_zero =
                    (0..8).map(|_| at(rng)).find(|at| bytes.get(*at as usize).is_some_and(|byte| *byte != 0));
                (block.file, non_zero.unwrap_or(block.from))
            }
            FileKind::Segment | FileKind::SegmentIndex | FileKind::State | FileKind::Formation => {
                let of_kind = |(id, file): (&FileId, &File)| {
                    (id.kind() == kind && !file.cache.is_empty()).then_some((*id, file.cache.len() as u64))
                };
                let files: Vec<(FileId, u64)> = self.files.iter().filter_map(of_kind).collect();
                let (file, len) = rng.pick(&files)?;
                let at = rng.below(*len);
                (
                    *file,
                    if kind == FileKind::Segment { detectable_position(&self.files.get(file)?.cache, at) } else { at },
                )
            }
        };
        self.flip(file, at, 1 << rng.below(8))?;
        Some((file, at))
    }

    /// Flips a random bit in a byte range of a file, and returns the byte position. Returns `None` if the range is
    /// outside the file.
    pub fn flip_bit_within(&mut self, file: FileId, bytes: std::ops::Range<u64>, rng: &mut Rng) -> Option<u64> {
        let cache = &self.files.get(&file)?.cache;
        let last = bytes.end.min(cache.len() as u64).checked_sub(1).filter(|last| bytes.start <= *last)?;
        // Favour the first batch header, because a search for a batch reads only headers.
        let last = if rng.per_mille(300) { last.min(bytes.start + 60) } else { last };
        let at = detectable_position(cache, rng.between(bytes.start, last));
        self.flip(file, at, 1 << rng.below(8))?;
        Some(at)
    }

    /// Flips a bit in a journal block that lies within `range` and is followed by a later block. Returns its position.
    pub(crate) fn flip_bit_in_sealed_block(&mut self, range: FileRange, rng: &mut Rng) -> Option<u64> {
        let sealed = self.journal.iter().rev().skip_while(|extent| self.is_blank(**extent)).skip(1);
        let end = range.at.saturating_add(range.len);
        let is_read = |block: &&Extent| block.file == range.file && range.at <= block.from && block.to <= end;
        let blocks: Vec<Extent> = sealed.filter(is_read).copied().collect();
        let block = rng.pick(&blocks)?;
        let bytes = &self.files.get(&block.file)?.cache;
        // Much of a block is zero padding, where a flip is harmless.
        let mut positions = (0..8).map(|_| rng.between(block.from, block.to - 1) as usize);
        let at = positions.find(|at| bytes.get(*at).is_some_and(|byte| *byte != 0))?;
        self.flip(block.file, at as u64, 1 << rng.below(8))?;
        Some(at as u64)
    }

    /// Makes a sector of the last journal block unreadable, if that block lies within `range`. Unlike a flipped bit, this
    /// cannot be taken for a torn write. Returns the position.
    pub(crate) fn spoil_last_block(&mut self, range: FileRange, rng: &mut Rng) -> Option<u64> {
        let block = *self.journal.iter().rfind(|extent| !self.is_blank(**extent))?;
        if block.file != range.file || block.from < range.at || range.at.saturating_add(range.len) < block.to {
            return None;
        }
        let at = rng.between(block.from, block.to - 1);
        self.bad_sector = Some((block.file, at));
        self.mark_damaged(block.file, at);
        Some(at)
    }

    /// Removes or truncates a random file of the given kind, as an operator's mistake would. Returns the file and its
    /// new length, which is 0 if it was removed.
    pub fn truncate_or_remove(&mut self, kind: FileKind, rng: &mut Rng) -> Option<(FileId, u64)> {
        let files: Vec<(FileId, u64)> = self.files.iter().map(|(id, file)| (*id, file.cache.len() as u64)).collect();
        let files: Vec<(FileId, u64)> = files.into_iter().filter(|(id, len)| id.kind() == kind && *len > 0).collect();
        let (file, len) = *rng.pick(&files)?;
        Some((file, self.shorten(file, len, rng)?))
    }

    /// Removes a file or truncates it to less than `len` bytes. Returns its new length.
    pub(crate) fn shorten(&mut self, file: FileId, len: u64, rng: &mut Rng) -> Option<u64> {
        let len = if rng.per_mille(500) { 0 } else { rng.below(len) };
        if len == 0 {
            self.remove(file);
        } else {
            self.truncate(file, len);
            // A power loss must not undo this truncation.
            self.files.get_mut(&file)?.cut.clear();
        }
        Some(len)
    }

    /// Removes every file of the given kind, and returns their number.
    pub fn remove_all(&mut self, kind: FileKind) -> usize {
        let files: Vec<FileId> = self.files.keys().copied().filter(|file| file.kind() == kind).collect();
        files.iter().for_each(|file| self.remove(*file));
        files.len()
    }
}
