//! The file operations that the host provides to the file connectors.

use bytes::Bytes;
use tidelog_spi::contract::Class;

/// The result of a file operation. An error holds the failure class and a one-line message.
pub type FileResult<T> = Result<T, (Class, String)>;

/// The state of a file that was opened for appending.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenedFile {
    /// The length in bytes.
    pub length: u64,
    /// Whether the file is known to have been written only by sinks.
    pub own: bool,
}

/// The metadata of a file. Renaming the file does not change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileInfo {
    /// The inode number. A new file may get the number of a deleted one.
    pub id: u64,
    /// The length on disk in bytes.
    pub length: u64,
    /// The time of the last write, in microseconds since the Unix epoch.
    pub modified: u64,
}

impl FileInfo {
    /// Creates the metadata from its fields.
    pub fn new(id: u64, length: u64, modified: u64) -> Self {
        Self { id, length, modified }
    }
}

/// Access to the file at a connector's configured path, provided by the host. Calls may block on disk I/O.
///
/// The methods with a default let connectors follow log rotation and read standard input.
pub trait File {
    /// Opens the file that is currently at the path, closing the previous one. Returns its length, or `None` if it does
    /// not exist.
    fn open(&mut self) -> FileResult<Option<u64>>;
    /// Opens the file for appending, and creates it if necessary.
    fn open_to_write(&mut self) -> FileResult<OpenedFile>;
    /// Reads up to `max_bytes` bytes from offset `at`. The result is empty at the end of the file.
    fn read(&mut self, at: u64, max_bytes: usize) -> FileResult<Bytes>;
    /// Returns whether the path now refers to a different, non-empty file, or the open file is shorter than `length`.
    fn is_replaced(&mut self, length: u64) -> FileResult<bool>;
    /// Truncates the file from length `from` to length `to`. Does nothing if the length is not `from` or the file ends
    /// with a newline, because another writer has then appended to it.
    fn cut(&mut self, from: u64, to: u64) -> FileResult<()>;
    /// Appends all of `bytes` or nothing. If another writer left a partial line, terminates that line first.
    fn append(&mut self, bytes: &[u8]) -> FileResult<()>;
    /// Makes all previous writes durable.
    fn sync(&mut self) -> FileResult<()>;

    /// Returns the metadata of the open file, if the host has any.
    fn info(&mut self) -> FileResult<Option<FileInfo>> {
        Ok(None)
    }

    /// Returns whether the path still refers to the open file.
    fn is_at_path(&mut self) -> FileResult<bool> {
        Ok(true)
    }

    /// Returns the name of the file at the path, after following symbolic links, and the other files in its directory
    /// whose names contain that name without its extension.
    fn siblings(&mut self) -> FileResult<(String, Vec<(String, FileInfo)>)> {
        Ok((String::new(), Vec::new()))
    }

    /// Like [`File::read`], for a file from [`File::siblings`]. Decompresses a `.gz` file. Returns `None` if the file
    /// no longer exists.
    fn read_sibling(&mut self, _id: u64, _at: u64, _max_bytes: usize) -> FileResult<Option<Bytes>> {
        Ok(None)
    }

    /// Returns up to `max_bytes` bytes of the standard input that has arrived and is not consumed, after the first
    /// `skip`. Does not wait for input. Also returns whether the input ends after these bytes.
    fn peek_stdin(&mut self, _skip: usize, _max_bytes: usize) -> FileResult<(Bytes, bool)> {
        Err((Class::Config, "this worker cannot read standard input: add file=...".to_owned()))
    }

    /// Discards the first `bytes` bytes of the standard input. A later attempt reads the rest again.
    fn consume_stdin(&mut self, _bytes: usize) {}
}
