//! File access for the file connectors.

mod siblings;
mod stdin;

use std::fs::{self, File as Handle, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{FlockOperation, XattrFlags, fgetxattr, flock, fsetxattr};
use tidelog_connect::builtin::{File, FileInfo, FileResult, OpenedFile};
use tidelog_spi::contract::Class;

use super::file_access::FileAccess;
use siblings::Siblings;
use stdin::Stdin;

/// The extended attribute that marks a file as created by a sink.
const SINK_XATTR: &str = "user.tidelog.sink";

fn info(metadata: &Metadata) -> FileInfo {
    let micros = metadata.mtime().saturating_mul(1_000_000).saturating_add(metadata.mtime_nsec() / 1_000);
    FileInfo::new(metadata.ino(), metadata.len(), u64::try_from(micros).unwrap_or_default())
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Reads up to `max_bytes` bytes, and fewer only at the end of the file.
fn read_at(handle: &Handle, at: u64, max_bytes: usize) -> io::Result<Bytes> {
    // Size the buffer by the available data, since most polls find none.
    let available = handle.metadata()?.len().saturating_sub(at);
    let mut bytes = vec![0; max_bytes.min(usize::try_from(available).unwrap_or(max_bytes))];
    let mut length = 0;
    while length < bytes.len() {
        match handle.read_at(&mut bytes[length..], at + length as u64) {
            Ok(0) => break,
            Ok(read) => length += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(length);
    Ok(Bytes::from(bytes))
}

/// Runs `work` under an exclusive `flock`, so that sinks which share a file do not interleave their writes.
fn with_lock(handle: &Handle, work: impl FnOnce(&Handle) -> io::Result<()>) -> io::Result<()> {
    // Proceed without the lock if the file system does not support it. Sinks must not share a file there.
    let locked = flock(handle, FlockOperation::LockExclusive).is_ok();
    let done = work(handle);
    if locked {
        flock(handle, FlockOperation::Unlock)?;
    }
    done
}

/// Whether the first `length` bytes of the file are empty or end with a newline.
fn ends_with_newline(handle: &Handle, length: u64) -> io::Result<bool> {
    let mut last = [0];
    Ok(length == 0 || (handle.read_at(&mut last, length - 1)? == 1 && last == *b"\n"))
}

/// Appends `bytes`, starting on a new line. Truncates a partial write if it fails.
fn append_lines(mut handle: &Handle, bytes: &[u8]) -> io::Result<()> {
    let metadata = handle.metadata()?;
    if !metadata.is_file() {
        return handle.write_all(bytes);
    }
    let length = metadata.len();
    let end: &[u8] = if ends_with_newline(handle, length)? { b"" } else { b"\n" };
    let written = handle.write_all(end).and_then(|()| handle.write_all(bytes));
    // Log rotation may have truncated the file meanwhile, and it must not grow back.
    if written.is_err() && handle.metadata()?.len() > length {
        handle.set_len(length)?;
    }
    written
}

/// A connector's file. Without a path, it is standard input or standard output.
#[derive(Debug)]
pub(super) struct Disk {
    path: Option<PathBuf>,
    /// Checked for each file that is opened, because a link can change, and the settings name no rotated file.
    access: Option<Arc<FileAccess>>,
    handle: Option<Handle>,
    siblings: Siblings,
    stdin: Option<Stdin>,
}

impl Disk {
    pub(super) fn new(path: Option<&str>, access: Option<Arc<FileAccess>>) -> Self {
        Self { path: path.map(PathBuf::from), access, handle: None, siblings: Siblings::default(), stdin: None }
    }

    fn check(&self, path: &Path, is_sink: bool) -> FileResult<()> {
        self.access
            .as_ref()
            .map_or(Ok(()), |access| access.check(path, is_sink))
            .map_err(|why| (Class::Config, why.to_string()))
    }

    fn classify(&self, action: &str, error: &io::Error) -> (Class, String) {
        let name = self.path.as_ref().map_or("stdout".into(), |path| path.to_string_lossy());
        let (class, hint) = match error.kind() {
            io::ErrorKind::NotFound => (Class::Config, "create its directory, or configure another file"),
            io::ErrorKind::PermissionDenied => (Class::Config, "check its permissions, or configure another file"),
            io::ErrorKind::IsADirectory | io::ErrorKind::NotADirectory => {
                (Class::Config, "configure the path of a regular file")
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => (Class::Retriable, "free some disk space"),
            _ => (Class::Retriable, "check the disk"),
        };
        (class, format!("could not {action} {name} ({error}): {hint}"))
    }

    fn handle(&self, action: &str) -> FileResult<&Handle> {
        self.handle.as_ref().ok_or_else(|| self.classify(action, &io::Error::other("the file is not open")))
    }
}

impl File for Disk {
    fn open(&mut self) -> FileResult<Option<u64>> {
        let Some(path) = &self.path else { return Ok(Some(0)) };
        // Check the file type before opening, because opening a FIFO blocks until it has a writer.
        let metadata = match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            named => named.map_err(|error| self.classify("open", &error))?,
        };
        self.check(path, false)?;
        if !metadata.is_file() {
            let name = path.display();
            return Err((
                Class::Config,
                format!(
                    "{name} is not a regular file, so the connector cannot track offsets in it: configure a \
                     regular file, or remove the setting to read standard input"
                ),
            ));
        }
        let handle = match Handle::open(path) {
            // The file was rotated just now.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            handle => handle.map_err(|error| self.classify("open", &error))?,
        };
        let length = handle.metadata().map_err(|error| self.classify("open", &error))?.len();
        self.handle = Some(handle);
        Ok(Some(length))
    }

    fn open_to_write(&mut self) -> FileResult<OpenedFile> {
        let Some(path) = &self.path else { return Ok(OpenedFile { length: 0, own: false }) };
        self.check(path, true)?;
        let handle = OpenOptions::new().read(true).append(true).create(true).open(path);
        let handle = handle.map_err(|error| self.classify("open", &error))?;
        let length = handle.metadata().map_err(|error| self.classify("open", &error))?.len();
        // On a file system without extended attributes, the file counts as not created by a sink.
        let own = if length == 0 {
            // Syncing a new file does not make its name durable. Not every directory can be opened or synced.
            let _ = Handle::open(directory_of(path)).and_then(|directory| directory.sync_all());
            fsetxattr(&handle, SINK_XATTR, b"1", XattrFlags::empty()).is_ok()
        } else {
            fgetxattr(&handle, SINK_XATTR, &mut [0_u8; 8]).is_ok()
        };
        self.handle = Some(handle);
        Ok(OpenedFile { length, own })
    }

    fn read(&mut self, at: u64, max_bytes: usize) -> FileResult<Bytes> {
        if self.path.is_none() {
            return Ok(Bytes::new());
        }
        read_at(self.handle("read")?, at, max_bytes).map_err(|error| self.classify("read", &error))
    }

    fn is_replaced(&mut self, length: u64) -> FileResult<bool> {
        let Some(path) = &self.path else { return Ok(false) };
        let named = match fs::metadata(path) {
            // The file was rotated, and its replacement does not exist yet.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            named => named.map_err(|error| self.classify("read", &error))?,
        };
        let open = self.handle("read")?.metadata().map_err(|error| self.classify("read", &error))?;
        let is_rotated = (named.dev(), named.ino()) != (open.dev(), open.ino());
        // While the new file is empty, the writer may still be appending to the old one.
        Ok((is_rotated && named.len() > 0) || open.len() < length)
    }

    fn cut(&mut self, from: u64, to: u64) -> FileResult<()> {
        let handle = self.handle("write to")?;
        let cut = with_lock(handle, |handle| {
            let has_partial_line = handle.metadata()?.len() == from && !ends_with_newline(handle, from)?;
            if has_partial_line { handle.set_len(to) } else { Ok(()) }
        });
        cut.map_err(|error| self.classify("write to", &error))
    }

    fn append(&mut self, bytes: &[u8]) -> FileResult<()> {
        let written = match &self.path {
            Some(_) => self.handle("write to").map(|handle| with_lock(handle, |handle| append_lines(handle, bytes)))?,
            None => io::stdout().write_all(bytes).and_then(|()| io::stdout().flush()),
        };
        written.map_err(|error| self.classify("write to", &error))
    }

    fn sync(&mut self) -> FileResult<()> {
        if self.path.is_none() {
            return Ok(());
        }
        let handle = self.handle("write to")?;
        // Pipes and terminals cannot be synced.
        let synced = handle.metadata().and_then(|file| if file.is_file() { handle.sync_data() } else { Ok(()) });
        synced.map_err(|error| self.classify("write to", &error))
    }

    fn info(&mut self) -> FileResult<Option<FileInfo>> {
        let metadata = self.handle.as_ref().map(Handle::metadata).transpose();
        Ok(metadata.map_err(|error| self.classify("read", &error))?.as_ref().map(info))
    }

    fn is_at_path(&mut self) -> FileResult<bool> {
        let (Some(path), Some(handle)) = (&self.path, &self.handle) else { return Ok(true) };
        match fs::metadata(path).and_then(|named| Ok((named, handle.metadata()?))) {
            Ok((named, open)) => Ok((named.dev(), named.ino()) == (open.dev(), open.ino())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(self.classify("open", &error)),
        }
    }

    fn siblings(&mut self) -> FileResult<(String, Vec<(String, FileInfo)>)> {
        let Some(path) = &self.path else { return Ok(Default::default()) };
        self.siblings.list(path).map_err(|error| self.classify("list the directory of", &error))
    }

    fn read_sibling(&mut self, id: u64, at: u64, max_bytes: usize) -> FileResult<Option<Bytes>> {
        self.siblings.read(id, at, max_bytes, self.access.as_deref()).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                (Class::Data, format!("the gzip data is damaged ({error}): move this file out of its directory"))
            }
            _ => self.classify("read a rotated file of", &error),
        })
    }

    fn peek_stdin(&mut self, skip: usize, max_bytes: usize) -> FileResult<(Bytes, bool)> {
        let failed = |error| (Class::Config, format!("could not read standard input ({error}): add file=..."));
        if self.stdin.is_none() {
            self.stdin = Stdin::take().map_err(failed)?;
        }
        // The other reader may be an earlier attempt of this task, which is about to end.
        let taken = || (Class::Retriable, "another task reads standard input: stop it, or add file=...".to_owned());
        self.stdin.as_ref().ok_or_else(taken)?.peek(skip, max_bytes).map_err(failed)
    }

    fn consume_stdin(&mut self, bytes: usize) {
        self.stdin.iter().for_each(|stdin| stdin.consume(bytes));
    }
}
