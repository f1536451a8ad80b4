//! The disk interface between the core and its host. The core identifies files by number; paths and system calls belong
//! to the host.

use std::ops::Range;

use bytes::Bytes;

use crate::id::FileId;

/// A disk operation. File ids are opaque and are never reused.
///
/// A completed `Write` is visible to reads. It is durable if `durable` was set, and otherwise after a `Sync`. A
/// completed `Allocate` or `Remove` is durable, including the directory entry. The core never removes or reuses a file
/// while a read is in flight, and never truncates a range that is being read or written.
///
/// An `Allocate` that fails with a full disk leaves the file's length unchanged. All writes go to allocated space, but
/// a file system can still lack the space for one. Any part of it may then have been written, and the core repeats it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskCommand {
    /// Lists all files with their lengths.
    List,
    /// Reads up to `len` bytes starting at `at`. Returns fewer at the end of the file.
    Read {
        /// The file to read.
        file: FileId,
        /// The byte offset to read from.
        at: u64,
        /// The maximum number of bytes to read.
        len: u64,
    },
    /// Writes the slices consecutively, starting at `at`. The range must already be allocated.
    Write {
        /// The file to write.
        file: FileId,
        /// The byte offset to write at.
        at: u64,
        /// The data to write.
        bytes: Vec<Bytes>,
        /// Whether the data must be durable when the operation completes.
        durable: bool,
        /// A hint that the data will not be read soon, so the host need not cache it after writing it.
        cold: bool,
    },
    /// Makes all completed writes to these files durable.
    Sync {
        /// The files to sync.
        files: Vec<FileId>,
    },
    /// Creates the file if it does not exist and extends it to at least `len` bytes. New bytes read as zero.
    Allocate {
        /// The file to create or extend.
        file: FileId,
        /// The minimum length in bytes.
        len: u64,
    },
    /// Shortens the file to `len` bytes. This is not durable: the removed bytes may reappear after a power loss.
    Truncate {
        /// The file to shorten.
        file: FileId,
        /// The new length in bytes.
        len: u64,
    },
    /// Removes the file. Succeeds if the file does not exist.
    Remove {
        /// The file to remove.
        file: FileId,
    },
    /// Reads several ranges and returns them concatenated, ending with the first range that is cut short by the end of
    /// its file. Occurs only on a disk that has [bulk files](FileId::is_bulk).
    ReadRanges {
        /// The ranges to read.
        ranges: Vec<FileRange>,
        /// A hint at ranges that this read or the next ones need. It may omit those of earlier hints.
        prefetch: Vec<FileRange>,
    },
    /// Frees the space of ranges of a bulk file, which then read as zero. The file keeps its length. A file system
    /// without holes keeps the bytes of whole sectors.
    ///
    /// This is durable only if a range includes part of a sector.
    /// Otherwise any of the bytes may reappear after a power loss.
    Discard {
        /// The file to punch holes into.
        file: FileId,
        /// The byte ranges, in ascending order.
        ranges: Vec<Range<u64>>,
    },
}

/// Consecutive bytes of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileRange {
    /// The file.
    pub file: FileId,
    /// The offset of the first byte.
    pub at: u64,
    /// The number of bytes.
    pub len: u64,
}

impl FileRange {
    /// Creates a range.
    pub const fn new(file: FileId, at: u64, len: u64) -> Self {
        Self { file, at, len }
    }

    /// Executes [`DiskCommand::ReadRanges`] with a function that executes [`DiskCommand::Read`].
    ///
    /// # Errors
    /// Returns the first error of `read`.
    pub fn read_all(ranges: &[Self], mut read: impl FnMut(DiskCommand) -> DiskResult) -> DiskResult {
        let mut all = Vec::new();
        for &Self { file, at, len } in ranges {
            let DiskOutput::Read(bytes) = read(DiskCommand::Read { file, at, len })? else { break };
            all.extend_from_slice(&bytes);
            if (bytes.len() as u64) < len {
                break;
            }
        }
        Ok(DiskOutput::Read(all.into()))
    }
}

/// The result of a disk operation.
pub type DiskResult = Result<DiskOutput, DiskError>;

/// The output of a successful disk operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskOutput {
    /// All files with their lengths, in ascending order of id.
    Listed(Vec<(FileId, u64)>),
    /// The bytes read, which are fewer than requested at the end of the file.
    Read(Bytes),
    /// The operation completed and returns no data.
    Done,
}

/// Why a disk operation failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskError {
    /// The disk is full. Only `Allocate` and `Write` return this.
    Full,
    /// The file does not exist.
    Missing,
    /// Any other failure, with the operating system's message.
    Io(String),
}

/// The size and the free space of the file system that holds the data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// The size of the file system.
    pub total_bytes: u64,
    /// The free space that the broker may use.
    pub usable_bytes: u64,
}

impl DiskSpace {
    /// Creates a measurement.
    pub const fn new(total_bytes: u64, usable_bytes: u64) -> Self {
        Self { total_bytes, usable_bytes }
    }
}
