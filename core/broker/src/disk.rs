//! What the core asks of a disk, and what it hears back: files are numbers, content is bytes. The host knows the rest.

use bytes::Bytes;

use crate::id::FileId;

/// What can be done with a disk. Files have opaque ids that are never reused.
///
/// A `Write` that is done is visible to reads; it is durable if it said so, else after a `Sync`. `Allocate` and `Remove` are
/// durable, directory entry included, when done. Only `Allocate` may meet a full disk: everything is written into allocated
/// space, and one that is refused leaves the file as long as it was. The core never removes or reuses a file with a read
/// outstanding, and never shortens one into what is being read or written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskCommand {
    /// Which files are there, and how long are they?
    List,
    /// Read up to `len` bytes from `at`; fewer at the end of the file.
    Read {
        /// The file.
        file: FileId,
        /// The first byte.
        at: u64,
        /// How many.
        len: u64,
    },
    /// Write the slices, one after the other, from `at`, within what was allocated.
    Write {
        /// The file.
        file: FileId,
        /// The first byte.
        at: u64,
        /// The slices.
        bytes: Vec<Bytes>,
        /// Whether done means durable.
        durable: bool,
        /// Whether no read of it is expected soon: a hint to keep no memory for it longer than it takes to store it.
        cold: bool,
    },
    /// Make everything written to these files so far durable.
    Sync {
        /// The files.
        files: Vec<FileId>,
    },
    /// Create the file if it is not there, and give it at least `len` bytes; new ones read as zero.
    Allocate {
        /// The file.
        file: FileId,
        /// The length it has at least when done.
        len: u64,
    },
    /// Shorten the file to `len` bytes. Not durable: a power loss may bring back what was behind.
    Truncate {
        /// The file.
        file: FileId,
        /// The new length.
        len: u64,
    },
    /// Remove the file. Not an error if it is not there.
    Remove {
        /// The file.
        file: FileId,
    },
}

/// How a disk operation ended.
pub type DiskResult = Result<DiskOutput, DiskError>;

/// What a disk operation gave.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskOutput {
    /// The files and their lengths, ascending by id.
    Listed(Vec<(FileId, u64)>),
    /// What was read; shorter than asked at the end of the file.
    Read(Bytes),
    /// It is done.
    Done,
}

/// Why a disk operation failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskError {
    /// No space is left (only `Allocate`).
    Full,
    /// There is no such file.
    Missing,
    /// Anything else, in the system's words.
    Io(String),
}
