//! Opens the files of the data directory by id, and keeps their handles in a bounded LRU cache.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use tidelog_broker::disk::DiskError;
use tidelog_protocol::id::FileId;
use tidelog_service::durability::is_data_discarded;
use tidelog_tls::private::Audience;

use super::counts::Counts;
use super::space;
use crate::buffer_pool::BufferPool;
use crate::platform::platform;

/// The I/O mode of a handle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Access {
    /// Buffered I/O through the page cache.
    Cached,
    /// Buffered reads without the kernel's readahead.
    Random,
    /// `O_DIRECT | O_DSYNC`: each write is durable when it returns.
    Direct,
    /// `O_DIRECT`: writes are durable after a sync.
    DirectUnsynced,
}

/// The files of one data directory.
#[derive(Debug)]
pub struct Files {
    path: PathBuf,
    directory: File,
    is_btrfs: bool,
    open: Mutex<HandleCache>,
    /// Set once the file system has rejected direct I/O, or if nothing needs to reach the disk.
    direct_refused: AtomicBool,
    /// The first error of a background sync, which had no command to report it to.
    writeback_error: OnceLock<String>,
    audience: Audience,
    counts: Arc<Counts>,
    /// The memory for reads.
    pub(super) pool: BufferPool,
}

#[derive(Debug)]
struct HandleCache {
    handles: BTreeMap<(FileId, Access), Handle>,
    uses: u64,
    capacity: usize,
}

#[derive(Debug)]
struct Handle {
    file: Arc<File>,
    used: u64,
}

impl Files {
    /// Opens the directory at `path`. At most `files_max` file handles are cached.
    pub fn open(path: &Path, files_max: usize) -> io::Result<Self> {
        let directory = File::open(path)?;
        Ok(Self {
            path: path.to_owned(),
            is_btrfs: platform().is_btrfs(&directory),
            directory,
            open: Mutex::new(HandleCache { handles: BTreeMap::new(), uses: 0, capacity: files_max }),
            direct_refused: AtomicBool::new(is_data_discarded()),
            writeback_error: OnceLock::new(),
            audience: Audience::of(path),
            counts: Arc::default(),
            pool: BufferPool::default(),
        })
    }

    /// The activity counters of these files.
    pub fn counts(&self) -> &Arc<Counts> {
        &self.counts
    }

    /// The most bytes of a file to allocate with one system call.
    pub(super) fn extent_bytes(&self, id: FileId) -> u64 {
        space::extent_bytes(id, self.is_btrfs)
    }

    /// Frees space for a write of `bytes` that has failed without it.
    pub(super) fn release_ballast(&self, bytes: u64) {
        space::release_ballast(&self.path, bytes);
    }

    /// Opens an existing file for buffered I/O.
    pub(super) fn get(&self, id: FileId) -> io::Result<Arc<File>> {
        self.handle(id, Access::Cached, |options| options)
    }

    /// Opens an existing file for buffered reads without readahead.
    pub(super) fn get_random(&self, id: FileId) -> io::Result<Arc<File>> {
        self.handle(id, Access::Random, |options| options)
    }

    /// Opens an existing file for reading, without caching the handle.
    pub(super) fn open_uncached(&self, id: FileId) -> io::Result<File> {
        File::open(self.path.join(id.name()))
    }

    /// Opens a file with `O_DIRECT | O_DSYNC`. Returns `None` if the file system does not support direct I/O.
    pub(super) fn get_direct(&self, id: FileId) -> io::Result<Option<Arc<File>>> {
        self.direct(id, Access::Direct)
    }

    /// Opens a file with `O_DIRECT`. Returns `None` if the file system does not support direct I/O.
    pub(super) fn get_direct_unsynced(&self, id: FileId) -> io::Result<Option<Arc<File>>> {
        self.direct(id, Access::DirectUnsynced)
    }

    fn direct(&self, id: FileId, access: Access) -> io::Result<Option<Arc<File>>> {
        let Some(flags) = platform().direct_flags(access == Access::Direct) else { return Ok(None) };
        if self.direct_refused.load(Ordering::Relaxed) {
            return Ok(None);
        }
        match self.handle(id, access, |options| options.custom_flags(flags)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if refuses_direct(&error) => {
                self.refuse_direct();
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Falls back to buffered I/O for all later writes.
    pub(super) fn refuse_direct(&self) {
        self.direct_refused.store(true, Ordering::Relaxed);
    }

    /// Opens or creates a file, and returns whether it was created. The caller must sync the directory.
    pub(super) fn get_or_create(&self, id: FileId) -> io::Result<(Arc<File>, bool)> {
        match self.get(id) {
            Ok(file) => Ok((file, false)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let file = self.handle(id, Access::Cached, |options| options.create_new(true))?;
                Ok((file, true))
            }
            Err(error) => Err(error),
        }
    }

    /// Removes a file if it exists. The caller must sync the directory.
    pub(super) fn remove(&self, id: FileId) -> io::Result<()> {
        let mut open = self.lock();
        open.handles.remove(&(id, Access::Cached));
        open.handles.remove(&(id, Access::Random));
        open.handles.remove(&(id, Access::Direct));
        open.handles.remove(&(id, Access::DirectUnsynced));
        drop(open);
        match fs::remove_file(self.path.join(id.name())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Records that written data may be lost. Every later sync fails with this error.
    pub(super) fn set_writeback_error(&self, error: String) {
        self.writeback_error.get_or_init(|| error);
    }

    pub(super) fn writeback_error(&self) -> Option<String> {
        self.writeback_error.get().cloned()
    }

    /// Makes the entries of the directory durable.
    pub(super) fn sync_directory(&self) -> io::Result<()> {
        self.counts.sync();
        self.directory.sync_all()
    }

    /// Syncs the directory and the files that were staged, which is cheaper than syncing many files one by one.
    pub(super) fn sync_all(&self) -> io::Result<()> {
        self.counts.sync();
        platform().sync_staged(&self.directory)
    }

    /// Lists the data files and their lengths, sorted by id. Skips entries whose name is not a canonical file id.
    pub(super) fn list(&self) -> io::Result<Vec<(FileId, u64)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name();
            let id = name.to_str().and_then(|name| FileId::parse(name).filter(|id| id.name() == name));
            if let Some(id) = id {
                found.push((id, entry.metadata()?.len()));
            }
        }
        found.sort_unstable();
        Ok(found)
    }

    /// The number of cached file handles.
    pub fn open_handles(&self) -> usize {
        self.lock().handles.len()
    }

    fn handle(
        &self,
        id: FileId,
        access: Access,
        configure: impl FnOnce(&mut OpenOptions) -> &mut OpenOptions,
    ) -> io::Result<Arc<File>> {
        if let Some(file) = self.lock().used(id, access) {
            return Ok(file);
        }
        let mut options = OpenOptions::new();
        let (options, path) = (configure(options.read(true).write(true)), self.path.join(id.name()));
        let mut opened = self.audience.open(options, &path);
        // Another part of the process has exceeded its file descriptor budget. Evict handles one at a time until the
        // open succeeds: other threads may grab each descriptor that is freed.
        while opened.as_ref().is_err_and(is_out_of_files) && self.lock().evict_oldest() {
            opened = self.audience.open(options, &path);
        }
        let file = Arc::new(opened?);
        if access == Access::Random {
            platform().disable_readahead(&file);
        }
        self.lock().insert(id, access, Arc::clone(&file));
        Ok(file)
    }

    fn lock(&self) -> MutexGuard<'_, HandleCache> {
        self.open.lock().expect("handle cache lock is not poisoned")
    }
}

impl HandleCache {
    fn used(&mut self, id: FileId, access: Access) -> Option<Arc<File>> {
        self.uses += 1;
        let handle = self.handles.get_mut(&(id, access))?;
        handle.used = self.uses;
        Some(Arc::clone(&handle.file))
    }

    /// Caches a handle, and evicts the least recently used one if the cache is full. An evicted file stays open until
    /// the operations that use it have finished.
    fn insert(&mut self, id: FileId, access: Access, file: Arc<File>) {
        let used = self.uses;
        self.handles.insert((id, access), Handle { file, used });
        if self.handles.len() > self.capacity {
            self.evict_oldest();
        }
    }

    /// Evicts the least recently used handle. Returns false if the cache is empty.
    fn evict_oldest(&mut self) -> bool {
        let oldest = self.handles.iter().min_by_key(|(_, handle)| handle.used).map(|(key, _)| *key);
        oldest.and_then(|oldest| self.handles.remove(&oldest)).is_some()
    }
}

/// Whether the process or the system has run out of file descriptors.
fn is_out_of_files(error: &io::Error) -> bool {
    let out_of_files = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE];
    out_of_files.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Whether `error` is the `EINVAL` with which a file system rejects `O_DIRECT`.
pub(super) fn refuses_direct(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::INVAL.raw_os_error())
}

pub(super) fn file_error(action: &str, file: FileId, error: &io::Error) -> DiskError {
    if error.kind() == io::ErrorKind::NotFound { DiskError::Missing } else { io_error(action, &file.name(), error) }
}

pub(super) fn io_error(action: &str, target: &str, error: &io::Error) -> DiskError {
    DiskError::Io(format!("{action} {target}: {error}"))
}
