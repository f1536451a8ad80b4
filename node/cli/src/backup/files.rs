//! The files of the data directory that a restore writes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use tidelog_broker::backup::{Done, Failure, Output};
use tidelog_protocol::id::FileId;
use tidelog_server::data_dir::open_or_create;
use tidelog_service::durability::sync_all;

const COPY_BYTES: usize = 1024 * 1024;

#[derive(Default)]
pub(super) struct DataFiles {
    directory: PathBuf,
    /// The files that await their sync. Linux can forget a failed writeback of a file that no process has open.
    unsynced: Mutex<BTreeMap<FileId, Arc<File>>>,
}

fn failed(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("cannot {action} {}: {error}; fix the cause, and repeat the command", path.display()))
}

impl DataFiles {
    pub(super) fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), ..Self::default() }
    }

    fn path(&self, id: FileId) -> PathBuf {
        self.directory.join(id.name())
    }

    fn open(&self, id: FileId) -> io::Result<Arc<File>> {
        let mut unsynced = self.unsynced.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = unsynced.get(&id) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(open_or_create(&self.path(id))?);
        unsynced.insert(id, Arc::clone(&file));
        Ok(file)
    }

    pub(super) fn write(&self, id: FileId, at: u64, bytes: &[u8]) -> Done {
        let written = self.open(id).and_then(|file| file.write_all_at(bytes, at));
        written.map_err(|error| failed("write", &self.path(id), &error))?;
        Ok(Output::default())
    }

    pub(super) fn read(&self, id: FileId, at: u64, len: u32) -> Done {
        let path = self.path(id);
        let mut bytes = vec![0; len as usize];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut bytes, at));
        read.map_err(|error| failed("read", &path, &error))?;
        Ok(Output { bytes: bytes.into(), ..Output::default() })
    }

    pub(super) fn sync(&self, id: FileId) -> Done {
        let synced = self.open(id).and_then(|file| sync_all(&file));
        self.unsynced.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        synced.map_err(|error| failed("write", &self.path(id), &error))?;
        Ok(Output::default())
    }

    pub(super) fn recopy(&self, kept: &[(FileId, u64)]) -> Done {
        let lengths: BTreeMap<FileId, u64> = kept.iter().copied().collect();
        let unlisted = |error| failed("read", &self.directory, &error);
        let mut copies = Vec::new();
        for entry in fs::read_dir(&self.directory).map_err(unlisted)? {
            let Some(id) = entry.map_err(unlisted)?.file_name().to_str().and_then(FileId::parse) else { continue };
            let path = self.path(id);
            match lengths.get(&id) {
                Some(len) => copies.push((path, *len)),
                None => fs::remove_file(&path).map_err(|error| failed("remove", &path, &error))?,
            }
        }
        for (path, len) in copies {
            replace_with_copy(&path, len).map_err(|error| failed("write", &path, &error))?;
        }
        Ok(Output::default())
    }
}

/// Writing in place would not do: after a failed writeback, a file system may no longer map the cached blocks.
fn replace_with_copy(path: &Path, len: u64) -> io::Result<()> {
    let mut old = File::open(path)?.take(len);
    fs::remove_file(path)?;
    let mut new = open_or_create(path)?;
    // `io::copy` could share the old file's blocks. What cannot be read is downloaded again.
    let mut buffer = vec![0; COPY_BYTES];
    while let Ok(read @ 1..) = old.read(&mut buffer) {
        new.write_all(&buffer[..read])?;
    }
    sync_all(&new)
}
