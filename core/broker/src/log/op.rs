//! The disk commands of a log that are outstanding, by their purpose.

use bytes::Bytes;

use super::plan::ReadId;
use crate::disk::DiskOutput;
use crate::id::{FileId, Offset};

/// A read of a pinned file; the owner's to choose.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CopyId(pub u64);

/// A disk command that is out.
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
    Read { id: ReadId, file: FileId },
    Copy { copy: CopyId, file: FileId, range: (u64, u64) },
    Scrub { file: FileId, len: u64 },
    CompactionRead { file: FileId },
    CompactionRoom { len: u64 },
    CompactionWrite,
}

/// What a read gave. Panics on another output: the host mixed up operations.
pub(super) fn bytes_of(output: DiskOutput) -> Bytes {
    match output {
        DiskOutput::Read(bytes) => bytes,
        DiskOutput::Listed(_) | DiskOutput::Done => panic!("a read was answered with something else"),
    }
}
