//! Formats and locks a node's data directory.
//!
//! Formatting assigns a directory id and a node id, which never change. `meta.json` stores them with a boot counter.
//! The counter is incremented durably before the broker's first step, because the broker derives unique file names from
//! it. An advisory lock on the file `lock` keeps other processes out.
//!
//! Restarting needs no free disk space. The new counter overwrites `meta.json.new`, which was preallocated during
//! formatting, and then the two files are swapped. The spare file also replaces a damaged `meta.json`.
//!
//! [`crate::disk`] manages all other files in the directory. Except for the ballast, their contents belong to the core,
//! including the cluster id.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FlockOperation, RenameFlags};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use tidelog_broker::broker::Boot;
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_service::durability::sync_all;
use tidelog_service::warn;
use tidelog_tls::private::Audience;

use crate::disk::{is_full, space};
use crate::error::{RESTORE, StartError, disk_full_message};
use crate::host::{free_bytes, random};
use crate::platform::platform;

/// The layout of the directory that this version writes and reads.
pub const FORMAT: u64 = 2;

const META: &str = "meta.json";
const META_NEW: &str = "meta.json.new";
const LOCK: &str = "lock";
/// Entries that do not prevent formatting: leftovers of an interrupted format and of `mkfs`, and those that macOS
/// creates in folders and volumes.
const IGNORED: [&str; 7] = [META_NEW, LOCK, "lost+found", ".DS_Store", ".fseventsd", ".Spotlight-V100", ".Trashes"];
/// The largest boot counter. [`FileId`](tidelog_protocol::id::FileId) has 28 bits for it.
const BOOTS_MAX: u64 = (1 << 28) - 1;
/// The most bytes read from `meta.json`. A valid file is far smaller.
const META_BYTES_MAX: u64 = 64 * 1024;
/// `meta.json` is padded with spaces to this size, so that rewriting it needs no new space.
const META_BYTES: usize = 512;
/// Disk space needed for formatting: the directory, its first files, and file system overhead.
const FORMAT_BYTES: u64 = 4 * 4096;

/// The contents of `meta.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Meta {
    format: u64,
    node: u32,
    directory: String,
    boots: u64,
}

/// The part of `meta.json` that all format versions share.
#[derive(Deserialize)]
struct MetaFormat {
    format: u64,
}

/// The disk is too full to create a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskFull {
    /// The data directory.
    pub directory: PathBuf,
    /// An upper bound on the bytes needed.
    pub needed: u64,
    /// The bytes available, if the operating system reports them.
    pub free: Option<u64>,
}

impl fmt::Display for DiskFull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&disk_full_message(Some(&self.directory), self.needed, self.free, true))
    }
}

/// A formatted data directory. It stays locked until this value is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    directory: DirectoryId,
    boot: Boot,
    formatted: bool,
    lock: Lock,
}

impl DataDir {
    /// Opens and locks the directory for `node`, and increments its boot counter. Formats it if it is missing or empty.
    pub fn open(path: &Path, node: NodeId) -> Result<Self, StartError> {
        create(path)?;
        let lock = lock(path)?;
        let existing = read_with_spare(path)?;
        let formatted = existing.is_none();
        let mut meta = match existing {
            Some(meta) => meta,
            None => new_meta(path, node)?,
        };
        if meta.node != node.0 {
            return Err(StartError::OtherNode { directory: path.to_owned(), found: NodeId(meta.node), asked: node });
        }
        if meta.boots >= BOOTS_MAX {
            return Err(StartError::WornOut { directory: path.to_owned(), boots: meta.boots });
        }
        // Earlier releases have left the modes to the umask, and so does a copy with `cp`.
        if let Err(error) = Audience::of(path).restrict_entries(path) {
            let directory = path.display();
            warn!("other users may be able to read the files in {directory} ({error}): run `chmod -R go= {directory}`");
        }
        meta.boots += 1;
        let bad = |why: &str| StartError::BadIdentity { file: path.join(META), why: why.to_owned() };
        let directory =
            DirectoryId(parse_id(&meta.directory).ok_or_else(|| bad("`directory` is not 32 hexadecimal digits"))?);
        let boot = Boot { counter: meta.boots, seed: u64::from_le_bytes(random()) };
        let copy_on_write = space::disable_copy_on_write(path);
        write(path, &meta)?;
        if let Err(error) = copy_on_write.and(space::claim_files(path, &[META, META_NEW])) {
            let directory = path.display();
            warn!(
                "cannot reserve the disk space of the files in {directory} ({error}), so deleting data may not work \
                 on a full disk: free some space, and restart the node"
            );
        }
        // The node tries again while it runs.
        let _ = space::fill_ballast(path, free_bytes(path).unwrap_or(0));
        Ok(Self { path: path.to_owned(), directory, boot, formatted, lock })
    }

    /// Like [`Self::open`], but retries while the disk is full. `wait` is called after each failed attempt, and should
    /// sleep.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::open`], except for a full disk.
    pub fn open_waiting_for_space(
        path: &Path,
        node: NodeId,
        mut wait: impl FnMut(&DiskFull),
    ) -> Result<Self, StartError> {
        loop {
            match Self::open(path, node) {
                Err(StartError::System { error, .. }) if is_full(&error) => {
                    // The directory may not exist yet, so query the file system of its closest existing ancestor.
                    let existing_ancestor = path.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("."));
                    wait(&DiskFull {
                        directory: path.to_owned(),
                        needed: FORMAT_BYTES,
                        free: free_bytes(existing_ancestor),
                    });
                }
                opened => return opened,
            }
        }
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory id, generated during formatting.
    pub fn directory(&self) -> DirectoryId {
        self.directory
    }

    /// The boot counter and random seed of this start.
    pub fn boot(&self) -> Boot {
        self.boot
    }

    /// Whether the directory was formatted during this start.
    pub fn formatted(&self) -> bool {
        self.formatted
    }

    /// Fails if the file system cannot punch holes. The probe uses the empty lock file, so it needs no free space.
    pub(crate) fn probe_hole_punching(&self) -> io::Result<()> {
        platform().punch_hole(&self.lock.0, &(0..4096))
    }
}

/// Whether a broker has used this directory.
pub fn is_formatted(path: &Path) -> bool {
    path.join(META).exists()
}

/// A data directory that a restore is writing. No node starts on it until [`Self::finish`] has written `meta.json`.
#[derive(Debug)]
pub struct RestoringDir {
    path: PathBuf,
    _lock: Lock,
}

impl RestoringDir {
    /// Returns the text that [`Self::mark`] has stored in the directory, if any. Changes nothing.
    ///
    /// # Errors
    /// If the directory has other data, or cannot be read.
    pub fn interrupted(path: &Path) -> Result<Option<String>, StartError> {
        if !path.exists() {
            return Ok(None);
        }
        match fs::read_to_string(path.join(RESTORE)) {
            Ok(text) if !text.is_empty() && !is_formatted(path) => Ok(Some(text)),
            _ => require_empty(path, &[RESTORE]).map(|()| None),
        }
    }

    /// Returns whether a restore has written the whole directory.
    pub fn is_finished(path: &Path) -> bool {
        path.join(RESTORE).exists() && is_formatted(path)
    }

    /// Creates and locks the directory. `earlier` is what [`Self::interrupted`] has returned.
    ///
    /// # Errors
    /// If another process uses the directory, or it cannot be written.
    pub fn begin(path: &Path, earlier: Option<&str>) -> Result<Self, StartError> {
        create(path)?;
        let lock = lock(path)?;
        if Self::interrupted(path)?.as_deref() != earlier {
            return Err(StartError::NotEmpty { directory: path.to_owned(), found: RESTORE.to_owned() });
        }
        // The node reports a failure of this.
        let _ = space::disable_copy_on_write(path);
        sync_ancestors(path)?;
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    /// Stores the text that identifies the restore.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn mark(&self, text: &str) -> Result<(), StartError> {
        let new = self.path.join(META_NEW);
        let file = self.path.join(RESTORE);
        // A file whose sync has failed can look intact for ever, so this uses neither of the existing ones.
        if new.exists() {
            fs::remove_file(&new).map_err(|error| StartError::file("remove", &new, error))?;
        }
        let written = overwrite(&new, text.as_bytes()).and_then(|()| fs::rename(&new, &file));
        written.and_then(|()| sync_directory(&self.path)).map_err(|error| StartError::file("write", file, error))
    }

    /// Makes the directory that of `node`. Its files must have been synced.
    ///
    /// # Errors
    /// If it cannot be written. The restore can then be repeated.
    pub fn finish(self, node: NodeId, directory: DirectoryId, boots: u64) -> Result<(), StartError> {
        sync_directory(&self.path).map_err(|error| StartError::file("sync", &self.path, error))?;
        let meta = Meta { format: FORMAT, node: node.0, directory: directory.to_string(), boots };
        write(&self.path, &meta).inspect_err(|_| _ = fs::remove_file(self.path.join(META)))
    }
}

/// Makes the entries that lead to a directory durable, because an interrupted process may have created any of them.
///
/// # Errors
/// If a sync fails.
pub fn sync_ancestors(path: &Path) -> Result<(), StartError> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    let path = fs::canonicalize(path).map_err(|error| StartError::file("read", path, error))?;
    for parent in path.ancestors().skip(1) {
        match sync_directory(parent) {
            // No entry was created in such a directory, or its file system needs no sync.
            Err(error)
                if matches!(error.kind(), InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported) => {}
            result => result.map_err(|error| StartError::file("sync", parent, error))?,
        }
    }
    Ok(())
}

/// Creates the directory if it is missing, durably. Only its owner can enter it.
fn create(path: &Path) -> Result<(), StartError> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    let created =
        fs::create_dir_all(parent).and_then(|()| fs::DirBuilder::new().recursive(true).mode(0o700).create(path));
    created.map_err(|error| StartError::file("create the directory", path, error))?;
    sync_directory(parent).map_err(|error| StartError::file("sync", parent, error))
}

/// A locked file, which is unlocked on drop.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread is starting shares the lock until it calls `exec`.
        let _ = rustix::fs::flock(&self.0, FlockOperation::Unlock);
    }
}

/// Locks the directory. Fails without blocking if another process holds the lock.
fn lock(path: &Path) -> Result<Lock, StartError> {
    let file = path.join(LOCK);
    let lock = open_or_create(&file).map_err(|error| StartError::file("write", &file, error))?;
    match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Lock(lock)),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(StartError::Locked { directory: path.to_owned() }),
        Err(error) => Err(StartError::file("lock", file, error.into())),
    }
}

/// Reads `meta.json`, or its spare file if it is damaged. Returns `None` if it does not exist.
fn read_with_spare(path: &Path) -> Result<Option<Meta>, StartError> {
    let result = read(path, META);
    if let Err(error @ StartError::BadIdentity { .. }) = &result
        && let Ok(Some(spare)) = read(path, META_NEW)
    {
        warn!("{error}, so it is restored from {META_NEW}; check this node's disk");
        // The spare may be from the start before the last, and no boot counter may be used twice.
        return Ok(Some(Meta { boots: spare.boots.saturating_add(1), ..spare }));
    }
    result
}

fn read(path: &Path, name: &str) -> Result<Option<Meta>, StartError> {
    let file = path.join(name);
    let mut bytes = Vec::new();
    match File::open(&file).and_then(|open| open.take(META_BYTES_MAX).read_to_end(&mut bytes)) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StartError::file("read", file, error)),
    }
    let bad = |error: serde_json::Error| StartError::BadIdentity { file: file.clone(), why: error.to_string() };
    let MetaFormat { format } = serde_json::from_slice(&bytes).map_err(bad)?;
    if format != FORMAT {
        return Err(StartError::OtherFormat { directory: path.to_owned(), found: format, known: FORMAT });
    }
    serde_json::from_slice(&bytes).map(Some).map_err(bad)
}

/// Generates the metadata of an unformatted directory. Fails if the directory contains unrelated files.
fn new_meta(path: &Path, node: NodeId) -> Result<Meta, StartError> {
    require_empty(path, &[])?;
    Ok(Meta { format: FORMAT, node: node.0, directory: DirectoryId(random()).to_string(), boots: 0 })
}

fn require_empty(path: &Path, allowed: &[&str]) -> Result<(), StartError> {
    let entries = fs::read_dir(path).map_err(|error| StartError::file("read", path, error))?;
    for entry in entries {
        let entry = entry.map_err(|error| StartError::file("read", path, error))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !IGNORED.iter().chain(allowed).any(|ignored| *ignored == name) {
            return Err(StartError::NotEmpty { directory: path.to_owned(), found: name });
        }
    }
    Ok(())
}

/// Replaces `meta.json` atomically: a crash leaves either the old or the new contents.
fn write(path: &Path, meta: &Meta) -> Result<(), StartError> {
    let (new, file) = (path.join(META_NEW), path.join(META));
    let mut text = serde_json::to_vec_pretty(meta).expect("metadata serializes to JSON");
    text.resize(text.len().max(META_BYTES - 1), b' ');
    text.push(b'\n');
    let mut written = overwrite(&new, &text);
    let make_space = || space::release_ballast(path, text.len() as u64) || space::remove_unused_journal_file(path);
    if written.as_ref().is_err_and(is_full) && make_space() {
        written = overwrite(&new, &text);
    }
    written.map_err(|error| StartError::file("write", &new, error))?;
    if !file.exists() {
        // On the first write, also create the spare file that later writes swap with.
        fs::rename(&new, &file).map_err(|error| StartError::file("write", &file, error))?;
        overwrite(&new, &text).map_err(|error| StartError::file("write", &new, error))?;
    } else {
        exchange(&new, &file).map_err(|error| StartError::file("write", &file, error))?;
    }
    sync_directory(path).map_err(|error| StartError::file("sync", path, error))
}

/// Opens a file of a data directory for writing. Other users cannot read one that it creates.
pub fn open_or_create(path: &Path) -> io::Result<File> {
    Audience::of_parent(path).open(OpenOptions::new().create(true).truncate(false).write(true), path)
}

/// Overwrites a file in place and syncs it. Creates the file if it is missing.
fn overwrite(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = open_or_create(path)?;
    if file.metadata()?.len() == 0 {
        // Otherwise btrfs stores the text with the inode, where it cannot be overwritten on a full disk.
        space::preallocate(&file, 0, text.len() as u64, u64::MAX)?;
    }
    file.write_all(text)?;
    file.set_len(text.len() as u64)?;
    sync_all(&file)
}

/// Swaps two files atomically. If the file system does not support that, renames `one` over `other`.
fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    match rustix::fs::renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE) {
        Ok(()) => Ok(()),
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => fs::rename(one, other),
        Err(error) => Err(error.into()),
    }
}

/// Makes the entries of a directory durable.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    sync_all(&File::open(path)?)
}

fn parse_id(text: &str) -> Option<[u8; 16]> {
    if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u128::from_str_radix(text, 16).ok().map(u128::to_be_bytes)
}
