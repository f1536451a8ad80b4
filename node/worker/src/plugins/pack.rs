//! Writes the archive of a plugin.
//!
//! The archive depends only on the names, contents and executable bits of the files: entries are sorted, and have a
//! fixed owner and time.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use tidelog_sdk::protocol::{MANIFEST_FILE, Manifest, native_platform};
use tidelog_service::{info, warn};

use super::archive::{BYTES_MAX, DEPTH_MAX, ENTRIES_MAX};
use super::checksum::{Checksum, Hashing};
use super::discovery::entries;
use super::unlisted::{imported_modules, is_generated, omitted_paths};

/// The start of the year 2000. GNU tar warns about a time of 0.
const MODIFIED: u64 = 946_684_800;

/// The reason that a plugin cannot be packed.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    #[error("could not read {0} ({1}): check \"files\" and \"command\" in {MANIFEST_FILE}")]
    Read(PathBuf, io::Error),
    #[error("{0} {1}: remove it, or list the other paths under \"files\" in {MANIFEST_FILE}")]
    Unsupported(PathBuf, &'static str),
    #[error(
        "the plugin has more than {ENTRIES_MAX} files or {BYTES_MAX} bytes: list only those that it needs under \
         \"files\" in {MANIFEST_FILE}"
    )]
    TooLarge,
    #[error("could not write the archive ({0}): check the free space and the permissions")]
    Write(#[from] io::Error),
}

/// A built plugin and the files that go into its archive.
pub struct Package {
    /// The manifest for the archive, which names a definite platform and has no build command.
    pub manifest: Manifest,
    dir: PathBuf,
    /// Relative to `dir`, without the manifest.
    files: BTreeSet<PathBuf>,
    bytes: u64,
}

impl Package {
    /// Selects the files of the plugin in `dir`.
    pub fn new(dir: &Path, mut manifest: Manifest) -> Result<Self, PackError> {
        manifest.build.clear();
        if manifest.platform == "native" {
            manifest.platform = native_platform();
        }
        let programs = manifest.command.iter().filter(|element| element.starts_with("./"));
        let normalize = |path: &String| Path::new(path).components().filter(|it| *it != Component::CurDir).collect();
        let listed: Vec<PathBuf> = manifest.files.iter().chain(programs).map(normalize).collect();
        let mut package = Self { manifest, dir: dir.to_owned(), files: BTreeSet::new(), bytes: 0 };
        if package.manifest.files.is_empty() {
            package.add_directory(Path::new(""))?;
        }
        listed.iter().try_for_each(|path| package.add(path))?;
        for module in imported_modules(dir, &package.files) {
            info!("the archive includes {}, which is imported but not listed under \"files\"", module.display());
            package.add(&module)?;
        }
        package.files.remove(Path::new(MANIFEST_FILE));
        Ok(package)
    }

    /// Names the files of the project that are not in the archive, and that the plugin might need.
    pub fn warn_of_omissions(&self) {
        const NAMED_MAX: usize = 20;
        let omitted = omitted_paths(&self.dir, &self.files);
        let mut names: Vec<String> = omitted.iter().take(NAMED_MAX).map(|path| path.display().to_string()).collect();
        if omitted.len() > NAMED_MAX {
            names.push(format!("and {} more", omitted.len() - NAMED_MAX));
        }
        if !names.is_empty() {
            let names = names.join(", ");
            warn!("the archive leaves out {names}: list what the plugin needs under \"files\" in {MANIFEST_FILE}");
        }
    }

    /// Adds a file or directory. A symbolic link is replaced by what it leads to.
    fn add(&mut self, path: &Path) -> Result<(), PackError> {
        let full = self.dir.join(path);
        let metadata = fs::metadata(&full).map_err(|error| PackError::Read(full.clone(), error))?;
        if path.components().count() > DEPTH_MAX {
            return Err(PackError::Unsupported(full, "is nested too deeply"));
        } else if metadata.is_dir() {
            return self.add_directory(path);
        } else if !metadata.is_file() {
            return Err(PackError::Unsupported(full, "is neither a regular file nor a directory"));
        }
        if self.files.insert(path.to_owned()) {
            self.bytes += metadata.len();
        }
        if self.files.len() >= ENTRIES_MAX || self.bytes > BYTES_MAX { Err(PackError::TooLarge) } else { Ok(()) }
    }

    /// Adds the entries of a directory, except hidden ones, caches, backups and earlier archives.
    fn add_directory(&mut self, path: &Path) -> Result<(), PackError> {
        let full = self.dir.join(path);
        for entry in entries(&full).map_err(|error| PackError::Read(full, error))? {
            let name = entry.file_name().unwrap_or_default();
            if is_generated(path, &name.to_string_lossy()) {
                continue;
            }
            if entry.is_symlink() && entry.is_dir() {
                return Err(PackError::Unsupported(entry, "is a link to a directory"));
            }
            self.add(&path.join(name))?;
        }
        Ok(())
    }

    /// Returns the name of the archive, such as `acme-sink-1.2.0-linux-x86_64.tar.gz`.
    pub fn file_name(&self) -> String {
        let Manifest { name, version, platform, .. } = &self.manifest;
        if platform == "any" {
            format!("{name}-{version}.tar.gz")
        } else {
            format!("{name}-{version}-{platform}.tar.gz")
        }
    }

    /// Writes the archive.
    pub fn write(&self, out: impl Write) -> Result<Checksum, PackError> {
        let mut tar = tar::Builder::new(GzEncoder::new(Hashing::new(out), Compression::default()));
        let manifest = self.manifest.to_json();
        append(&mut tar, Path::new(MANIFEST_FILE), (manifest.len() as u64, false), manifest.as_bytes())?;
        for path in &self.files {
            let full = self.dir.join(path);
            let opened = File::open(&full).and_then(|file| Ok((file.metadata()?, file)));
            let (metadata, file) = opened.map_err(|error| PackError::Read(full.clone(), error))?;
            let mut content = file.take(metadata.len());
            append(&mut tar, path, (metadata.len(), metadata.permissions().mode() & 0o100 != 0), &mut content)?;
            if content.limit() > 0 {
                return Err(PackError::Read(full, io::Error::other("it changed while it was being packed")));
            }
        }
        Ok(tar.into_inner()?.finish()?.finish().1)
    }
}

fn append(
    tar: &mut tar::Builder<impl Write>,
    path: &Path,
    (size, is_executable): (u64, bool),
    content: impl Read,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(size);
    header.set_mode(if is_executable { 0o755 } else { 0o644 });
    header.set_mtime(MODIFIED);
    header.set_uid(0);
    header.set_gid(0);
    tar.append_data(&mut header, path, content)
}
