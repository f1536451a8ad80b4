//! Decides which files of a snapshot to fetch, and which local segments and partial downloads to reuse.

use bytes::Bytes;

use super::{Item, SnapshotReceiver, Stage};
use crate::id::{FileId, FileIds, FileKind, Offset};
use crate::log::Log;
use crate::log::manifest::State;
use crate::log::segment::{Companion, Index, Segment, is_index_of};
use crate::mutants::Mutant;

impl SnapshotReceiver {
    /// Decodes the state blob and determines which files to fetch and which to reuse.
    pub(super) fn plan(&mut self, blob: Bytes, local: &mut Log, ids: &mut FileIds) -> Result<(), &'static str> {
        let mut state = State::decode(blob, &self.manifest)?;
        for (index, segment) in state.segments.iter_mut().enumerate() {
            // The blob's CRC proves only that the sender wrote it. Reads would follow such an index out of the segment.
            if matches!(&segment.index, Index::Memory(entries) if !is_index_of(entries, segment.len)) {
                return Err("the index of the active segment does not match its length");
            }
            // A segment that is reused whole is not read again, so none is reused once local data is suspect.
            if let Some(existing) = local.identical_segment(segment).filter(|_| !self.distrust) {
                self.pinned.extend(existing.files());
                *segment = existing;
                self.reused = true;
                continue;
            }
            // The sender serves logical segments, which are stored here as plain files.
            if !self.mutants.planted(Mutant::ReceiverKeepsMap) {
                segment.map = None;
            }
            let source = segment.file.map(FileId::raw).ok_or("a segment has no file")?;
            // Compaction moves the batches, so no local segment is a prefix of a compacted one.
            let local = if segment.sparse { None } else { Some(&*local) };
            self.item(index, FileKind::Segment, segment.base, (source, segment.len, segment.crc), local, ids)?;
            for Companion { file, len, crc, .. } in segment.companions() {
                self.item(index, file.kind(), segment.base, (file.raw(), *len, *crc), local, ids)?;
            }
        }
        self.discards.extend(std::mem::take(&mut self.salvage).values().map(|item| item.file));
        // Retention or compaction could otherwise remove a reused file before the snapshot is installed.
        local.pin(&self.pinned);
        self.state = Some(state);
        self.stage = Stage::Files;
        Ok(())
    }

    fn item(
        &mut self,
        segment: usize,
        kind: FileKind,
        base: Offset,
        (source, len, crc): (u64, u64, u32),
        local: Option<&Log>,
        ids: &mut FileIds,
    ) -> Result<(), &'static str> {
        // A file is created with its first chunk, so the snapshot would refer to an empty one that does not exist.
        if len == 0 {
            return Err("the state blob lists an empty file");
        }
        let sparse = local.is_none();
        let kept = self.salvage.remove(&(kind, base));
        let usable = |item: &Item| match kind {
            // An index does not grow by appends, so only a complete and identical one can be kept.
            FileKind::SegmentIndex => item.at == len && item.running_crc == crc && item.len == len,
            // Two versions of a compacted segment can have the same base offset and share no prefix.
            _ if sparse || item.sparse => (item.len, item.crc) == (len, crc),
            // Any other segment only grows, so an earlier offer has a prefix of it. The CRC at the end verifies that.
            FileKind::Segment | FileKind::State | FileKind::Journal | FileKind::Formation => {
                item.at < len || (item.at == len && item.running_crc == crc)
            }
        };
        let (file, at, running_crc, capacity) = match kept {
            Some(item) if usable(&item) && !self.distrust => (item.file, item.at, item.running_crc, item.capacity),
            Some(item) => {
                self.discards.push(item.file);
                (ids.mint(kind), 0, 0, 0)
            }
            None => (ids.mint(kind), 0, 0, 0),
        };
        let prefix = match kind {
            // Replicas store the same committed batches, so a local segment with this base offset has the same first
            // bytes. It can be the longer one, if the sender's checkpoint is older or its segment was sealed early.
            FileKind::Segment if !self.distrust => {
                local.and_then(|local| local.written_prefix(base)).map(|(file, written)| (file, written.min(len)))
            }
            FileKind::Segment | FileKind::SegmentIndex | FileKind::State | FileKind::Journal | FileKind::Formation => {
                None
            }
        };
        // The local copy continues at `at`. A shorter prefix would request bytes again that are already written.
        let prefix = prefix.filter(|(_, upto)| *upto > at);
        self.pinned.extend(prefix.map(|(file, _)| file));
        let requested_to = prefix.map_or(at, |(_, upto)| upto);
        self.reused |= requested_to > 0;
        self.segments |= requested_to < len;
        self.total += len - requested_to;
        let local_extents = prefix.and_then(|(file, _)| local?.map_of(file)?.in_memory().cloned());
        let (queued, allocated, local) = (at, false, prefix);
        self.items.push(Item {
            segment,
            kind,
            base,
            source,
            len,
            crc,
            file,
            allocated,
            capacity,
            at,
            running_crc,
            queued,
            requested_to,
            sparse,
            local,
            local_extents,
        });
        Ok(())
    }
}

impl Log {
    /// Returns the local segment that is identical to `theirs`, if it is fully written, indexed and undamaged.
    fn identical_segment(&self, theirs: &Segment) -> Option<Segment> {
        let ours = self.segment_of(theirs.base)?;
        let key = |segment: &Segment| {
            let companions: Vec<_> = segment.companions().map(|it| (it.file.kind(), it.len, it.crc)).collect();
            (segment.base, segment.next, segment.sparse, segment.len, segment.crc, segment.max_timestamp, companions)
        };
        // Equal offsets are not enough. Each replica compacts at its own pace, and the snapshot's compaction progress
        // describes the sender's segments.
        let same = match self.mutants.planted(Mutant::KeptByRange) {
            true => (ours.base, ours.next) == (theirs.base, theirs.next),
            false => key(ours) == key(theirs),
        };
        // Reusing a damaged file would defeat the repair for which the snapshot may have been requested.
        let intact = !ours.files().any(|file| self.is_damaged(file));
        // The installation drops the tail and all pending index writes, so whatever is only in memory would be lost.
        (same && intact && ours.is_indexed() && ours.written == ours.len).then(|| ours.clone())
    }

    /// Returns the file and written length of the local segment with this base offset.
    fn written_prefix(&self, base: Offset) -> Option<(FileId, u64)> {
        // A compacted segment shares no prefix with the sender's version.
        let is_part = |segment: &&Segment| segment.base == base && segment.written > 0 && !segment.sparse;
        let segment = self.segment_of(base).filter(is_part)?;
        // The receiver does not load stored maps. They belong to sealed segments, which are usually reused whole.
        if segment.map.is_some() && segment.bulk_extents().is_none() {
            return None;
        }
        // A damaged prefix would fail the CRC of the whole file, and with it the transfer.
        let file = segment.file.filter(|file| !self.is_damaged(*file))?;
        Some((file, segment.written))
    }
}
