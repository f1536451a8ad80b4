//! Reads a plugin's `.tar.gz`, which may come from anyone.
//!
//! Only regular files and directories with relative paths are accepted, so unpacking into an empty directory cannot
//! write outside it. Every decompressed byte counts against a limit, including the metadata that the tar reader
//! buffers, so a small archive cannot exhaust the memory or write more than [`BYTES_MAX`] to the disk.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Component, Path, PathBuf};

use flate2::bufread::MultiGzDecoder;
use tar::EntryType;
use tidelog_sdk::protocol::{MANIFEST_FILE, Manifest};

use super::manifest::{self, InvalidManifest};

/// The most files and directories of a plugin.
pub(super) const ENTRIES_MAX: usize = 10_000;
/// The most bytes in the files of a plugin, and in its archive.
pub const BYTES_MAX: u64 = 1 << 30;
/// The most components of a path.
pub(super) const DEPTH_MAX: usize = 64;
const PATH_BYTES_MAX: usize = 1024;
/// The most bytes between the contents of two entries: padding, headers, long names and PAX attributes.
const METADATA_BYTES_MAX: u64 = 64 * 1024;
/// The most bytes after the last entry. `tar` pads an archive to a multiple of its record size.
const TRAILER_BYTES_MAX: u64 = 1024 * 1024;
const MANIFEST_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The reason that an archive is rejected. Each message follows the archive's name.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("it is not a .tar.gz file: pass an archive from `tidelog plugin pack`")]
    NotGzip,
    #[error(
        "it has Java jars or is a zip file: run a Java connector in Apache Kafka's worker (see \"Java connectors\" in \
         docs/connect/plugins.md), or pass an archive from `tidelog plugin pack`"
    )]
    Java,
    #[error("it is damaged or truncated ({0}): get another copy")]
    Damaged(io::Error),
    #[error("its entry {0:?} {1}: ask the author for an archive from `tidelog plugin pack`")]
    Entry(PathBuf, &'static str),
    #[error("its entry {0:?} is not text: {1}")]
    NotText(PathBuf, tidelog_text::NotText),
    #[error("it has more than {ENTRIES_MAX} files and directories, which is the limit for a plugin")]
    TooManyEntries,
    #[error("it unpacks to more than {BYTES_MAX} bytes, which is the limit for a plugin")]
    TooLarge,
    #[error("it has no {MANIFEST_FILE}: pass an archive from `tidelog plugin pack`")]
    NoManifest,
    #[error("its {MANIFEST_FILE} is invalid: {0}")]
    Manifest(#[from] InvalidManifest),
    #[error("could not write {0} ({1}): check the free space and the permissions")]
    Write(PathBuf, io::Error),
}

/// What an archive holds.
pub struct Contents {
    pub manifest: Manifest,
    /// The directory with the manifest: empty, or the only directory at the top of the archive.
    pub(super) root: PathBuf,
    files: BTreeSet<PathBuf>,
    directories: BTreeSet<PathBuf>,
}

impl Contents {
    /// Returns a path of the manifest's `command` that the archive lacks.
    pub(super) fn missing_program(&self) -> Option<&str> {
        let is_packed = |path: PathBuf| self.files.contains(&path) || self.directories.contains(&path);
        let mut paths = self.manifest.command.iter().filter_map(|element| element.strip_prefix("./"));
        paths.find(|path| !is_packed(self.root.join(path.trim_start_matches('/'))))
    }
}

/// Checks a whole archive and reads its manifest. Writes nothing.
pub fn inspect(archive: impl Read) -> Result<Contents, ArchiveError> {
    let mut manifests = Vec::new();
    let mut budget = MANIFEST_BYTES_MAX;
    let Paths { files, directories, .. } = walk(archive, |path, _, content| {
        if path.ends_with(MANIFEST_FILE) && path.components().count() <= 2 {
            let mut bytes = Vec::new();
            budget -= content.take(budget).read_to_end(&mut bytes).map_err(ArchiveError::Damaged)? as u64;
            manifests.push((path.parent().unwrap_or(path).to_owned(), bytes));
        }
        Ok(())
    })?;
    // The tar of macOS adds hidden files beside the directory that it packs.
    let visible = || files.iter().filter(|path| !path.as_os_str().as_encoded_bytes().starts_with(b"."));
    let Some((root, bytes)) = manifests.into_iter().find(|(root, _)| visible().all(|path| path.starts_with(root)))
    else {
        let has_jars = files.iter().any(|path| path.extension().is_some_and(|extension| extension == "jar"));
        return Err(if has_jars { ArchiveError::Java } else { ArchiveError::NoManifest });
    };
    let text = tidelog_text::decode(&bytes).map_err(|error| ArchiveError::NotText(root.join(MANIFEST_FILE), error))?;
    Ok(Contents { manifest: manifest::parse(&text)?, root, files, directories })
}

/// Unpacks an archive into an empty directory, and syncs it to disk. Files keep only their executable bit.
pub(super) fn unpack(archive: impl Read, into: &Path) -> Result<(), ArchiveError> {
    let paths = walk(archive, |path, is_executable, mut content| {
        let path = into.join(path);
        let mut write = || {
            fs::create_dir_all(path.parent().unwrap_or(into))?;
            let mode = if is_executable { 0o755 } else { 0o644 };
            let mut file = File::options().write(true).create_new(true).mode(mode).open(&path)?;
            io::copy(&mut content, &mut file)?;
            file.sync_all()
        };
        write().map_err(|error| ArchiveError::Write(path.clone(), error))
    })?;
    // Children come first, so that a directory is synced after its last entry was added.
    for directory in paths.directories.iter().rev().map(|path| into.join(path)).chain([into.to_owned()]) {
        let synced = fs::create_dir_all(&directory).and_then(|()| File::open(&directory)?.sync_all());
        synced.map_err(|error| ArchiveError::Write(directory, error))?;
    }
    Ok(())
}

/// Checks each entry, and passes each file's path, executable bit and content to `visit`.
fn walk(
    archive: impl Read,
    mut visit: impl FnMut(&Path, bool, &mut dyn Read) -> Result<(), ArchiveError>,
) -> Result<Paths, ArchiveError> {
    let mut archive = BufReader::new(archive);
    match archive.fill_buf().map_err(ArchiveError::Damaged)? {
        [0x1f, 0x8b, ..] => {}
        [b'P', b'K', ..] => return Err(ArchiveError::Java),
        _ => return Err(ArchiveError::NotGzip),
    }
    let budget = Cell::new(METADATA_BYTES_MAX);
    let mut tar = tar::Archive::new(Budgeted { inner: MultiGzDecoder::new(archive), budget: &budget });
    let (mut paths, mut bytes) = (Paths::default(), 0_u64);
    for (index, entry) in tar.entries().map_err(ArchiveError::Damaged)?.enumerate() {
        let mut entry = entry.map_err(ArchiveError::Damaged)?;
        let (kind, size) = (entry.header().entry_type(), entry.size());
        bytes = bytes.saturating_add(size);
        if index >= ENTRIES_MAX {
            return Err(ArchiveError::TooManyEntries);
        } else if bytes > BYTES_MAX {
            return Err(ArchiveError::TooLarge);
        }
        budget.set(size);
        let path = entry.path().map_err(ArchiveError::Damaged)?.into_owned();
        match kind {
            EntryType::Regular => {
                let is_executable = entry.header().mode().map_err(ArchiveError::Damaged)? & 0o100 != 0;
                visit(&paths.add(&path, false)?, is_executable, &mut entry)?;
            }
            EntryType::Directory => drop(paths.add(&path, true)?),
            // `git archive` stores the commit id in one.
            EntryType::XGlobalHeader => {}
            EntryType::Link | EntryType::Symlink => return Err(ArchiveError::Entry(path, "is a link")),
            _ => return Err(ArchiveError::Entry(path, "is neither a regular file nor a directory")),
        }
        io::copy(&mut entry, &mut io::sink()).map_err(ArchiveError::Damaged)?;
        if budget.replace(METADATA_BYTES_MAX) > 0 {
            return Err(ArchiveError::Damaged(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    // The decoder verifies gzip's checksum at the end of the stream.
    budget.set(TRAILER_BYTES_MAX);
    io::copy(&mut tar.into_inner(), &mut io::sink()).map_err(ArchiveError::Damaged)?;
    Ok(paths)
}

/// A reader that fails once it has used up a budget, which the caller renews.
struct Budgeted<'a, R> {
    inner: R,
    budget: &'a Cell<u64>,
}

impl<R: Read> Read for Budgeted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.budget.get() == 0 && !buffer.is_empty() {
            return Err(io::Error::other("a header or the padding is too large"));
        }
        let read = self.inner.by_ref().take(self.budget.get()).read(buffer)?;
        self.budget.set(self.budget.get() - read as u64);
        Ok(read)
    }
}

/// The normalized paths of the entries so far.
#[derive(Default)]
struct Paths {
    files: BTreeSet<PathBuf>,
    /// Includes the parents of entries, which need no entry of their own.
    directories: BTreeSet<PathBuf>,
    listed: BTreeSet<PathBuf>,
}

impl Paths {
    /// Checks the path of an entry, and returns it without `.` components.
    fn add(&mut self, written: &Path, is_directory: bool) -> Result<PathBuf, ArchiveError> {
        let reject = |why| Err(ArchiveError::Entry(written.to_owned(), why));
        let mut path = PathBuf::new();
        for (depth, component) in written.components().enumerate() {
            match component {
                _ if depth > DEPTH_MAX => return reject("is nested too deeply"),
                Component::Normal(name) => path.push(name),
                Component::CurDir => {}
                Component::ParentDir => return reject("has .. in its path, which could leave the plugin's directory"),
                Component::RootDir | Component::Prefix(_) => return reject("has an absolute path"),
            }
        }
        if path.as_os_str().len() > PATH_BYTES_MAX {
            return reject("has a path that is too long");
        }
        if !self.listed.insert(path.clone()) {
            return reject("occurs twice");
        }
        let parents = || path.ancestors().skip(usize::from(!is_directory)).filter(|it| !it.as_os_str().is_empty());
        let names_directory = self.directories.contains(&path) || path.as_os_str().is_empty();
        if parents().any(|parent| self.files.contains(parent)) || (!is_directory && names_directory) {
            return reject("uses one name for a file and for a directory");
        }
        self.directories.extend(parents().map(Path::to_owned));
        self.files.extend((!is_directory).then(|| path.clone()));
        if self.files.len() + self.directories.len() > ENTRIES_MAX {
            return Err(ArchiveError::TooManyEntries);
        }
        Ok(path)
    }
}
