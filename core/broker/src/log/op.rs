//! The in-flight disk commands of a log.

use bytes::Bytes;

use super::Log;
use super::extent_map::StoredExtents;
use super::plan::ReadId;
use crate::disk::{DiskOutput, FileRange};
use crate::id::{FileId, NodeId, Offset, ReplicaId};

/// Another replica of the partition.
pub(crate) type Peer = (NodeId, ReplicaId);

/// A read for another replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct RangeRead {
    pub(super) peer: Peer,
    pub(super) id: u64,
    pub(super) range: FileRange,
    pub(super) source: Source,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// A file of this log, in which a batch with this offset is expected.
    Own(Offset),
    /// A file that no replica claims.
    Unclaimed,
    /// The same, but the read only tests it for a search.
    Candidate,
}

impl RangeRead {
    /// Returns the file of the log that must not be removed during this read.
    pub(super) fn held_file(&self) -> Option<FileId> {
        matches!(self.source, Source::Own(_)).then_some(self.range.file)
    }
}

/// What a disk command of a rebuild does.
#[derive(Clone, Copy, Debug)]
pub(super) enum RebuildOp {
    Read(FileId),
    Allocate,
    Write,
}

/// Identifies a read of a pinned snapshot file. The caller chooses the value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SnapshotReadId(pub u64);

/// The bit that distinguishes the reads of uploads from those of snapshot transfers.
pub(crate) const UPLOAD_READS: u64 = 1 << 63;
/// The same for the reads of backups.
pub(crate) const BACKUP_READS: u64 = 1 << 62;

/// The purpose of an in-flight disk command.
#[derive(Debug)]
pub(super) enum Op {
    AllocateSegment { base: Offset, file: FileId, len: u64 },
    WriteSegment { base: Offset, bytes: u64, next: Offset },
    AllocateIndex,
    WriteIndex,
    Trim,
    Sync { segments: Vec<(Offset, u64)> },
    AllocateState,
    WriteState,
    ReadState,
    Remove,
    Mark,
    Read { id: ReadId, file: FileId },
    Copy { copy: SnapshotReadId, file: FileId, range: (u64, u64) },
    ReadMap { file: FileId, stored: StoredExtents },
    Scrub { file: FileId, len: u64 },
    CompactionRead { file: FileId },
    CompactionAllocate { len: u64 },
    CompactionWrite,
    Rebuild(RebuildOp),
    Range(RangeRead),
}

impl Op {
    /// Returns the file of the log that the command reads, which must not be removed meanwhile.
    pub(super) fn held_file(&self) -> Option<FileId> {
        match self {
            Self::Read { file, .. }
            | Self::Copy { file, .. }
            | Self::Scrub { file, .. }
            | Self::ReadMap { file, .. }
            | Self::CompactionRead { file }
            | Self::Rebuild(RebuildOp::Read(file)) => Some(*file),
            Self::Range(read) => read.held_file(),
            _ => None,
        }
    }
}

impl Log {
    /// For checks: describes what the command with this tag is for.
    pub(crate) fn purpose_of(&self, tag: u64) -> Option<&'static str> {
        Some(match self.ops.get(&tag)? {
            Op::AllocateSegment { .. } | Op::WriteSegment { .. } | Op::Trim => "appended batches",
            Op::AllocateIndex | Op::WriteIndex => "a sealed segment",
            Op::Sync { .. } | Op::AllocateState | Op::WriteState => "a checkpoint",
            Op::ReadState => "recovery",
            Op::Remove | Op::Mark => "cleanup",
            Op::Read { id, .. } => self.reads.purpose(*id),
            Op::Copy { copy, .. } if copy.0 & UPLOAD_READS != 0 => "an upload",
            Op::Copy { .. } => "a follower's snapshot",
            Op::ReadMap { .. } => "freeing bulk files",
            Op::Scrub { .. } => "a scrub",
            Op::CompactionRead { .. } | Op::CompactionAllocate { .. } | Op::CompactionWrite => "compaction",
            Op::Rebuild(_) => "the repair of a segment",
            Op::Range(_) => "the repair of another replica",
        })
    }
}

/// Returns the bytes of a completed read. Panics on any other output, which means that the host mixed up commands.
pub(super) fn bytes_of(output: DiskOutput) -> Bytes {
    match output {
        DiskOutput::Read(bytes) => bytes,
        DiskOutput::Listed(_) | DiskOutput::Done => panic!("a read completed with the output of another command"),
    }
}
