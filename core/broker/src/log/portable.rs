//! A pinned state blob outside its broker: the files that a backup must copy, and the blob that a restore writes.

use std::ops::Range;

use bytes::Bytes;

use super::aborted::AbortedTxn;
use super::manifest::{Manifest, State};
use super::remote::RemoteSegment;
use super::segment::Index;
use crate::id::{self, FileId, FileIds, FileKind, Offset};

/// A segment file or an index file.
#[derive(Clone, Debug)]
pub(crate) struct LocalFile {
    pub(crate) id: FileId,
    /// The offsets of the segment.
    pub(crate) offsets: Range<Offset>,
    pub(crate) len: u64,
    pub(crate) crc: u32,
    /// Whether the segment has abort markers.
    pub(crate) has_aborts: bool,
}

/// A log in which each segment is only in one tier.
#[derive(Debug)]
pub(crate) struct PortableLog(State);

impl PortableLog {
    pub(crate) fn decode(blob: Bytes, manifest: &Manifest) -> Result<Self, &'static str> {
        let mut state = State::decode(blob, manifest)?;
        // A backup has no bulk files, so a restored map would point to batches that do not exist.
        if state.segments.iter().any(|segment| segment.map.is_some()) {
            return Err("the state blob refers to bulk files");
        }
        let State { remote, log_start, segments, .. } = &mut state;
        let dropped_below = remote.local_start().max(*log_start);
        segments.retain(|segment| !segment.sealed || segment.next > dropped_below);
        // The restored leader uploads these segments again.
        let also_local = remote.above(*log_start).find(|it| remote.only_remote(it, *log_start).is_empty());
        if let Some((generation, end)) = remote.generation().zip(also_local.map(|segment| segment.end)) {
            remote.unlist(generation, end, *log_start);
        }
        Ok(Self(state))
    }

    /// Returns the offsets from the log start offset to the log end offset.
    pub(crate) fn offsets(&self) -> Range<Offset> {
        self.0.log_start..self.0.next_offset
    }

    /// Returns the state machine's state.
    pub(crate) fn state(&mut self) -> &mut Bytes {
        &mut self.0.extra
    }

    /// Returns the files in the order of their offsets.
    pub(crate) fn files(&self) -> impl Iterator<Item = LocalFile> {
        self.0.segments.iter().flat_map(|segment| {
            let offsets = segment.base..segment.next;
            let has_aborts = segment.aborts.count > 0;
            let batches = segment.file.map(|file| (file, segment.len, segment.crc));
            let files = batches.into_iter().chain(segment.companions().map(|it| (it.file, it.len, it.crc)));
            files.map(move |(id, len, crc)| LocalFile { id, offsets: offsets.clone(), len, crc, has_aborts })
        })
    }

    /// Returns the remote segments that have objects, each with its generation.
    pub(crate) fn remote_segments(&self) -> impl Iterator<Item = (id::Index, RemoteSegment)> {
        let generation = self.0.remote.generation().unwrap_or_default();
        self.0.remote.above(self.0.log_start).filter(|it| !it.is_lost()).map(move |it| (generation, *it))
    }

    /// Returns the aborted transactions that no index file has yet.
    pub(crate) fn active_aborts(&self) -> &[AbortedTxn] {
        self.0.segments.back().map_or(&[], |last| &last.aborts.entries)
    }

    /// Gives all files new ids, and returns the state blob with its manifest.
    pub(crate) fn renumber(&mut self, ids: &mut FileIds) -> (Bytes, Manifest) {
        for segment in &mut self.0.segments {
            segment.file = Some(ids.mint(FileKind::Segment));
            if let Index::File(index) = &mut segment.index {
                index.file = ids.mint(FileKind::SegmentIndex);
            }
        }
        let blob = self.0.encode();
        let manifest = self.0.manifest(ids.mint(FileKind::State), &blob);
        (blob, manifest)
    }
}
