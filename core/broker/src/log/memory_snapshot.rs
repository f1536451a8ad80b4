//! A snapshot of a log without a checkpoint: for a backup, or because the disk is too full to write one.
//!
//! It has the same files as a checkpoint, so the receiver cannot tell the difference. The parts that are not on disk
//! are served from memory: the state blob, the unwritten batches, and the indexes that have no file yet. The sender
//! need not store or sync anything, because the data is committed and the receiver verifies and syncs its copy.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::checkpoint::captured;
use super::manifest::State;
use super::segment::{Companion, Index, Segment, encode_index};
use super::{Log, PinnedSnapshot};
use crate::id::{FileId, FileIds, FileKind};

/// The end of a snapshot's file, which is not on disk.
#[derive(Debug)]
pub(super) struct Unwritten {
    /// The position of the first slice. If it is 0, the file need not exist.
    from: u64,
    slices: Vec<Bytes>,
}

impl Unwritten {
    fn whole(bytes: Bytes) -> Self {
        Self { from: 0, slices: vec![bytes] }
    }
}

impl PinnedSnapshot {
    /// Returns how many of the `len` bytes at position `at` of a file must be read from disk.
    pub(crate) fn len_on_disk(&self, file: FileId, at: u64, len: u64) -> u64 {
        self.unwritten.get(&file).map_or(len, |unwritten| unwritten.from.saturating_sub(at).min(len))
    }

    /// Returns up to `len` bytes at position `at` of a file, given those of them that were `read` from disk.
    pub(crate) fn complete_read(&self, file: FileId, at: u64, len: u64, read: Bytes) -> Bytes {
        let Some(unwritten) = self.unwritten.get(&file) else { return read };
        // After a short read, the bytes from memory would appear at the wrong position.
        if (read.len() as u64) < self.len_on_disk(file, at, len) {
            return read;
        }
        let mut bytes = Vec::from(read);
        let mut start = unwritten.from;
        for slice in &unwritten.slices {
            let within = |position: u64| position.saturating_sub(start).min(slice.len() as u64) as usize;
            bytes.extend_from_slice(&slice[within(at)..within(at + len)]);
            start += slice.len() as u64;
        }
        bytes.into()
    }
}

impl Log {
    /// Pins the log as it is now, without writing anything. `extra` and `version` are as in [`Log::checkpoint`].
    /// Returns `None` if the log is not usable.
    pub(crate) fn pin_current(&mut self, extra: Bytes, version: u32, ids: &mut FileIds) -> Option<PinnedSnapshot> {
        if !self.is_usable() {
            return None;
        }
        let mut unwritten = BTreeMap::new();
        let state = State {
            version: self.version.max(version),
            log_start: self.log_start,
            next_offset: self.next_offset,
            epochs: self.epochs.clone(),
            compacted: self.compacted,
            segments: self.segments.iter().map(|segment| self.as_if_written(segment, ids, &mut unwritten)).collect(),
            remote: self.remote.clone(),
            extra,
        };
        let blob = state.encode();
        let manifest = state.manifest(ids.mint(FileKind::State), &blob);
        test_check!(self.checks, super::checkpoint::check_blob(&state, &blob, &manifest));
        unwritten.insert(manifest.state, Unwritten::whole(blob));
        let mut files: BTreeSet<FileId> = BTreeSet::new();
        files.extend(self.segments.iter().filter(|segment| segment.written > 0).flat_map(Segment::files));
        self.pin(&files);
        Some(PinnedSnapshot { manifest, files, unwritten })
    }

    /// Describes a segment as a plain file that is written and indexed, and adds the missing bytes to `unwritten`.
    fn as_if_written(
        &self,
        segment: &Segment,
        ids: &mut FileIds,
        unwritten: &mut BTreeMap<FileId, Unwritten>,
    ) -> Segment {
        let file = segment.file.unwrap_or_else(|| ids.mint(FileKind::Segment));
        if segment.written < segment.len {
            let batches = self.tail.from(self.written.max(segment.base)).take_while(|it| it.base_offset < segment.next);
            let slices = batches.flat_map(|batch| [batch.head.clone(), batch.body.clone()]).collect();
            unwritten.insert(file, Unwritten { from: segment.written, slices });
        }
        let mut described = Segment { file: Some(file), allocated: segment.len, map: None, ..captured(segment) };
        if let Index::Memory(entries) = &segment.index
            && segment.sealed
        {
            let index = encode_index(entries, &segment.aborts.entries);
            let file = ids.mint(FileKind::SegmentIndex);
            let crc = crc32c::crc32c(&index);
            described.index = Index::File(Companion { file, len: index.len() as u64, crc, synced: false });
            unwritten.insert(file, Unwritten::whole(index));
        }
        described
    }
}
