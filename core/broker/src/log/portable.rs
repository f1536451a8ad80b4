//! A pinned state blob outside its broker: the files that a backup must copy, and the blob that a restore writes.

use std::ops::Range;

use bytes::Bytes;

use super::aborted::AbortedTxn;
use super::manifest::{Manifest, State};
use super::parity;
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
}

/// A segment that is in the data directory.
#[derive(Clone, Debug)]
pub(crate) struct LocalSegment {
    pub(crate) batches: LocalFile,
    /// Absent while the segment is active.
    pub(crate) index: Option<LocalFile>,
    /// The lowest first offset of the transactions whose abort markers it has.
    pub(crate) earliest_aborted: Option<Offset>,
    /// These transactions, unless they are in the index file.
    pub(crate) unindexed_aborts: Vec<AbortedTxn>,
}

/// A log in which each segment is only in one tier.
#[derive(Debug)]
pub(crate) struct PortableLog(pub(super) State);

impl PortableLog {
    /// Returns the original of a damaged state blob, if its parity can correct it.
    pub(crate) fn correct(blob: &[u8], manifest: &Manifest) -> Option<Bytes> {
        parity::correct(blob, manifest.state_crc)
    }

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

    /// Returns the local segments in the order of their offsets.
    pub(crate) fn segments(&self) -> impl Iterator<Item = LocalSegment> {
        self.0.segments.iter().map(|segment| {
            let local = |id, len, crc| LocalFile { id, offsets: segment.base..segment.next, len, crc };
            LocalSegment {
                batches: local(segment.file.expect("a state blob names each file"), segment.len, segment.crc),
                index: segment.companions().next().map(|it| local(it.file, it.len, it.crc)),
                earliest_aborted: segment.aborts.earliest,
                unindexed_aborts: segment.aborts.entries.clone(),
            }
        })
    }

    /// Returns their files.
    pub(crate) fn files(&self) -> impl Iterator<Item = LocalFile> {
        self.segments().flat_map(|segment| [segment.batches].into_iter().chain(segment.index))
    }

    /// Returns the remote segments that have objects, each with its generation.
    pub(crate) fn remote_segments(&self) -> impl Iterator<Item = (id::Index, RemoteSegment)> {
        let generation = self.0.remote.generation().unwrap_or_default();
        self.0.remote.above(self.0.log_start).filter(|it| !it.is_lost()).map(move |it| (generation, *it))
    }

    /// Gives the files new ids, in the order of [`Self::files`].
    pub(crate) fn set_files(&mut self, ids: &[FileId]) {
        let mut ids = ids.iter().copied();
        for segment in &mut self.0.segments {
            segment.file = ids.next();
            if let Index::File(index) = &mut segment.index {
                index.file = ids.next().expect("each file has an id");
            }
        }
    }

    /// Returns the state blob with its manifest.
    pub(crate) fn encode(&self, ids: &mut FileIds) -> (Bytes, Manifest) {
        let blob = self.0.encode();
        let manifest = self.0.manifest(ids.mint(FileKind::State), &blob);
        (blob, manifest)
    }
}
