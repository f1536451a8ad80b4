//! The local stores of queries, each a redb file.
//!
//! A store is only a copy, so any failure is answered by deleting it. A new store is always a new file: a former task
//! that still has the old one open cannot affect it. No file is synced. Its checksums are verified when it is opened,
//! which reveals the pages that a power loss has left out.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use redb::{
    BackendError, Database, DatabaseError, Durability, ReadOnlyTable, ReadableDatabase as _, ReadableTable as _,
    StorageBackend, TableDefinition,
};
use tidelog_service::host::random;
use tidelog_service::warn;
use tidelog_sql::engine::{Change, MemoryStore, Store, StoreError};
use tidelog_sql_connect::{Cluster, LocalStore, connector_name};

use crate::cache_memory::{CacheMemory, ROWS, STORES};

type Reader = ReadOnlyTable<&'static [u8], &'static [u8]>;

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("state");
const SUFFIX: &str = ".redb";
const CACHE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The changes of one transaction. Its pages must fit into the cache, or they are written twice.
const TRANSACTION_CHANGES: usize = 256;
/// A temporary store gets a file once this much has been written to it, or earlier if memory is short.
const MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The space that stores leave to others, such as a broker on the same disk.
const FREE_BYTES_MIN: u64 = 512 * 1024 * 1024;
/// A store is kept this long after its query has moved, in case that comes back.
const UNUSED_AGE_MAX: Duration = Duration::from_secs(12 * 3_600);
/// How often, and at which interval, a task tries to open a file that its predecessor has not closed yet.
const OPEN_TRIES: u32 = 50;
const OPEN_INTERVAL: Duration = Duration::from_millis(100);

/// The directory of a server's stores.
#[derive(Clone, Debug)]
pub struct StateDir(Arc<Path>);

impl StateDir {
    /// Creates the directory if necessary, for its owner only.
    pub fn open(path: &Path) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        Ok(Self(path.into()))
    }

    /// Returns an empty store that disappears when it is dropped or the process ends.
    pub fn temporary(&self) -> DiskStore {
        DiskStore { dir: self.clone(), path: None, content: Content::in_memory(), rows: CacheMemory::new(&ROWS) }
    }

    /// Returns the store of a query's connector. Its file is opened at the first use.
    pub fn persistent(&self, connector: &str) -> DiskStore {
        DiskStore {
            dir: self.clone(),
            path: Some(self.0.join(format!("{connector}{SUFFIX}"))),
            content: Content::Closed,
            rows: CacheMemory::new(&ROWS),
        }
    }

    /// Deletes the stores of dropped queries, and of those that have long run on another server.
    pub fn remove_unused(&self, cluster: &Cluster) {
        for entry in fs::read_dir(&self.0).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let Some(connector) = name.to_str().and_then(|name| name.strip_suffix(SUFFIX)) else { continue };
            let query = cluster.catalog().queries().values().find(|query| connector_name(query) == connector);
            let has_moved = query.and_then(|it| cluster.status(it).worker).is_some_and(|it| it != cluster.own_worker());
            let age = entry.metadata().and_then(|it| it.modified()).ok().and_then(|time| time.elapsed().ok());
            if (cluster.has_dropped(connector) || (has_moved && age.is_some_and(|age| age > UNUSED_AGE_MAX)))
                && let Err(error) = remove(&entry.path())
            {
                warn!("cannot delete {}: {error}", entry.path().display());
            }
        }
    }

    fn shortage(&self) -> Option<String> {
        let disk = rustix::fs::statvfs(&*self.0).ok()?;
        (disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN).then(|| {
            format!("the disk of {} has less than {} MiB free: free some space", self.0.display(), FREE_BYTES_MIN >> 20)
        })
    }
}

enum Content {
    Closed,
    /// The entries, and the size of all writes.
    Memory(MemoryStore, CacheMemory),
    File(Box<OpenFile>),
}

impl Content {
    fn in_memory() -> Self {
        Self::Memory(MemoryStore::default(), CacheMemory::new(&STORES))
    }
}

#[derive(Debug)]
struct UnsyncedFile(File);

impl StorageBackend for UnsyncedFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_all_at(data, offset)?)
    }
}

struct OpenFile {
    /// The state after the last write. It is dropped before the next, so that it holds no old pages.
    reader: Option<Reader>,
    database: Database,
    _cache: CacheMemory,
}

impl OpenFile {
    fn new(file: File) -> Result<Self, DatabaseError> {
        if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
            return Err(DatabaseError::DatabaseAlreadyOpen);
        }
        let mut cache = CacheMemory::new(&STORES);
        cache.set(CACHE_BYTES_MAX.min(cache.limit()));
        let mut builder = Database::builder();
        builder.set_cache_size(cache.bytes()).set_check_integrity_on_open(true);
        Ok(Self { reader: None, database: builder.create_with_backend(UnsyncedFile(file))?, _cache: cache })
    }

    /// Returns `None` before the first write.
    fn reader(&mut self) -> Result<Option<&Reader>, redb::Error> {
        if self.reader.is_none() {
            self.reader = match self.database.begin_read()?.open_table(TABLE) {
                Err(redb::TableError::TableDoesNotExist(_)) => None,
                table => Some(table?),
            };
        }
        Ok(self.reader.as_ref())
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, redb::Error> {
        let Some(reader) = self.reader()? else { return Ok(None) };
        Ok(reader.get(key)?.map(|value| Bytes::copy_from_slice(value.value())))
    }

    fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, redb::Error> {
        let mut entries = Vec::new();
        if let Some(reader) = self.reader()?
            && from < to
        {
            for entry in reader.range(from..to)?.take(limit) {
                let (key, value) = entry?;
                entries.push((Bytes::copy_from_slice(key.value()), Bytes::copy_from_slice(value.value())));
            }
        }
        Ok(entries)
    }

    /// A crash undoes all transactions before the last, which is the only durable one.
    fn write(&mut self, changes: &[Change]) -> Result<(), redb::Error> {
        self.reader = None;
        let mut chunks = changes.chunks(TRANSACTION_CHANGES);
        let last = chunks.next_back().unwrap_or_default();
        chunks.try_for_each(|chunk| self.commit(chunk, Durability::None))?;
        self.commit(last, Durability::Immediate)
    }

    fn commit(&self, changes: &[Change], durability: Durability) -> Result<(), redb::Error> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(durability)?;
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in changes {
            match value {
                Some(value) => table.insert(&key[..], &value[..])?,
                None => table.remove(&key[..])?,
            };
        }
        drop(table);
        Ok(transaction.commit()?)
    }
}

/// The store of one query, or the copy of one table. Its calls block.
pub struct DiskStore {
    dir: StateDir,
    /// `None` for a temporary store.
    path: Option<PathBuf>,
    content: Content,
    /// The memory of the engine's cache in front of the store.
    rows: CacheMemory,
}

impl DiskStore {
    fn error(&self, cause: impl std::fmt::Display) -> StoreError {
        StoreError(format!("{}: {cause}", self.path.as_deref().unwrap_or(&self.dir.0).display()))
    }

    fn open(&mut self) -> Result<&mut Content, StoreError> {
        let mut tries = 0;
        while let (Content::Closed, Some(path)) = (&self.content, &self.path) {
            tries += 1;
            match OpenFile::new(options().create(true).open(path).map_err(|error| self.error(error))?) {
                Ok(file) => self.content = Content::File(Box::new(file)),
                Err(DatabaseError::DatabaseAlreadyOpen) if tries < OPEN_TRIES => std::thread::sleep(OPEN_INTERVAL),
                Err(error) => return Err(self.error(error)),
            }
        }
        Ok(&mut self.content)
    }

    fn create(&self, path: &Path) -> Result<OpenFile, StoreError> {
        let file = StateDir::open(&self.dir.0).and_then(|_| options().create_new(true).open(path));
        OpenFile::new(file.map_err(|error| self.error(error))?).map_err(|error| self.error(error))
    }

    /// Moves a temporary store from memory to a file that has no name.
    fn spill(&mut self) -> Result<(), StoreError> {
        let Content::Memory(MemoryStore(entries), _) = &self.content else { return Ok(()) };
        let path = self.dir.0.join(format!("temporary-{:016x}", u64::from_ne_bytes(random())));
        let file = self.create(&path);
        remove(&path).map_err(|error| self.error(error))?;
        let mut file = file?;
        let changes: Vec<Change> = entries.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        file.write(&changes).map_err(|error| self.error(error))?;
        self.content = Content::File(Box::new(file));
        Ok(())
    }
}

impl Store for DiskStore {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.open()? {
            Content::File(file) => file.get(key).map_err(|error| self.error(error)),
            Content::Memory(memory, _) => memory.get(key),
            Content::Closed => Ok(None),
        }
    }

    fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        match self.open()? {
            Content::File(file) => file.scan(from, to, limit).map_err(|error| self.error(error)),
            Content::Memory(memory, _) => memory.scan(from, to, limit),
            Content::Closed => Ok(Vec::new()),
        }
    }

    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        if let Content::Memory(memory, written) = self.open()? {
            let sizes = changes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
            let bytes = written.bytes() + sizes.sum::<usize>() + size_of_val(changes);
            if bytes <= MEMORY_BYTES_MAX.min(written.limit()) {
                written.set(bytes);
                return memory.write(changes);
            }
        }
        // A persistent query pauses instead, and must still be able to flush.
        if self.path.is_none()
            && let Some(shortage) = self.dir.shortage()
        {
            return Err(StoreError(shortage));
        }
        self.spill()?;
        let Content::File(file) = &mut self.content else { return Err(self.error("it is not open")) };
        file.write(changes).map_err(|error| self.error(error))
    }

    fn cache_limit(&mut self, used_bytes: usize) -> usize {
        self.rows.set(used_bytes);
        self.rows.limit()
    }
}

impl LocalStore for DiskStore {
    fn clear(&mut self) -> Result<(), StoreError> {
        let Some(path) = &self.path else {
            self.content = Content::in_memory();
            return Ok(());
        };
        remove(path).map_err(|error| self.error(error))?;
        self.content = Content::Closed;
        self.content = Content::File(Box::new(self.create(path)?));
        Ok(())
    }

    fn shortage(&mut self) -> Option<String> {
        self.dir.shortage()
    }
}

fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
