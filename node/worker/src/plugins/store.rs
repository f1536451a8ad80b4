//! Installs and removes plugins in a directory of the form `NAME/VERSION`.
//!
//! A plugin is prepared in a hidden directory, which workers do not search, and one rename makes it visible. A failure,
//! a kill or a power loss therefore leaves either the old state or the new one. A lock lets one command work at a time,
//! so that it can delete what a killed command has left.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use tidelog_sdk::protocol::{Manifest, native_platform};
use tidelog_service::info;

use super::archive::{self, ArchiveError, BYTES_MAX};
use super::checksum::{Checksum, Hashing};
use super::pack::{PackError, Package};

const LOCK: &str = ".lock";
const STAGING: &str = ".staging";
/// The file in an installed plugin that holds the SHA-256 of its archive.
const RECEIPT: &str = ".archive-sha256";

/// The reason that a plugin is not installed or removed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("could not write to {0} ({1}): check the free space and the permissions, or pass --plugin-dir")]
    Write(PathBuf, io::Error),
    #[error("could not copy the archive ({0}): check its source and the free space, and try again")]
    Copy(io::Error),
    #[error("the archive is larger than {BYTES_MAX} bytes, which is the limit for a plugin")]
    TooLarge,
    #[error(
        "the archive has {found} bytes, but the index states {expected}: try again, or tell the index's maintainer"
    )]
    Size { found: String, expected: u64 },
    #[error("the archive's SHA-256 is {found}, but {expected} was expected: it is damaged or was replaced")]
    Sha256 { found: String, expected: String },
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Pack(#[from] PackError),
    #[error("it is built for {0}: get a build for {native}", native = native_platform())]
    Platform(String),
    #[error("its manifest lists no connectors: create the archive with `tidelog plugin pack`")]
    NoConnectors,
    #[error("it lacks ./{0}, which its command needs: create the archive with `tidelog plugin pack`")]
    NoProgram(String),
    #[error("{0} already holds other files with this version: raise the version, or pass --force to replace them")]
    Occupied(PathBuf),
    #[error("{0} is a plugin's own directory: move it away, or pass another --plugin-dir")]
    Unversioned(PathBuf),
}

/// What an archive must match before it is opened.
#[derive(Clone, Copy, Default)]
pub struct Expected<'a> {
    pub size: Option<u64>,
    pub sha256: Option<&'a str>,
}

/// An archive that has passed all checks, and is ready to be installed.
pub struct Staged {
    pub manifest: Manifest,
    pub checksum: Checksum,
    root: PathBuf,
}

/// A locked plugin directory.
pub struct Store {
    root: PathBuf,
    staging: PathBuf,
    _lock: File,
}

impl Store {
    /// Creates and locks the directory, and waits if another command has locked it.
    pub fn open(root: &Path) -> Result<Self, StoreError> {
        if super::discovery::has_manifest(root) {
            return Err(StoreError::Unversioned(root.to_owned()));
        }
        let staging = root.join(STAGING);
        let open = || {
            fs::create_dir_all(root)?;
            let lock = File::options().create(true).append(true).open(root.join(LOCK))?;
            if let Err(error) = lock.try_lock() {
                if matches!(error, TryLockError::WouldBlock) {
                    info!("waiting for another command that is changing {}", root.display());
                }
                lock.lock()?;
            }
            if staging.exists() {
                fs::remove_dir_all(&staging)?;
            }
            fs::create_dir(&staging).map(|()| lock)
        };
        let lock = open().map_err(|error| StoreError::Write(root.to_owned(), error))?;
        Ok(Self { root: root.to_owned(), staging, _lock: lock })
    }

    fn write_error(&self, error: io::Error) -> StoreError {
        StoreError::Write(self.root.clone(), error)
    }

    fn archive(&self) -> PathBuf {
        self.staging.join("archive.tar.gz")
    }

    /// Copies an archive and checks the copy, so that the bytes that were verified are those that get unpacked.
    pub fn stage(&self, source: impl Read, expected: Expected<'_>) -> Result<Staged, StoreError> {
        let mut copy = Hashing::new(File::create(self.archive()).map_err(|error| self.write_error(error))?);
        let limit = expected.size.unwrap_or(BYTES_MAX).min(BYTES_MAX);
        io::copy(&mut source.take(limit + 1), &mut copy).map_err(StoreError::Copy)?;
        let (_, checksum) = copy.finish();
        match expected {
            _ if checksum.size > BYTES_MAX => Err(StoreError::TooLarge),
            Expected { size: Some(expected), .. } if checksum.size != expected => {
                let found =
                    if checksum.size > limit { format!("more than {limit}") } else { checksum.size.to_string() };
                Err(StoreError::Size { found, expected })
            }
            Expected { sha256: Some(expected), .. } if checksum.sha256 != expected => {
                Err(StoreError::Sha256 { found: checksum.sha256, expected: expected.to_owned() })
            }
            _ => self.check(checksum),
        }
    }

    /// Packs a built project, so that it is installed exactly as its archive would be.
    pub fn stage_package(&self, package: &Package) -> Result<Staged, StoreError> {
        self.check(package.write(File::create(self.archive()).map_err(|error| self.write_error(error))?)?)
    }

    fn check(&self, checksum: Checksum) -> Result<Staged, StoreError> {
        let contents = archive::inspect(File::open(self.archive()).map_err(StoreError::Copy)?)?;
        if !contents.manifest.runs_here() {
            return Err(StoreError::Platform(contents.manifest.platform));
        } else if contents.manifest.connectors.is_empty() {
            return Err(StoreError::NoConnectors);
        } else if let Some(program) = contents.missing_program() {
            return Err(StoreError::NoProgram(program.to_owned()));
        }
        Ok(Staged { manifest: contents.manifest, checksum, root: contents.root })
    }

    /// Returns the directory of a version. The name and the version must come from a manifest.
    pub fn dir_of(&self, manifest: &Manifest) -> PathBuf {
        self.root.join(&manifest.name).join(&manifest.version)
    }

    /// Installs the archive that was staged last. Returns false if it was installed already. With `replace`, it takes
    /// the place of whatever has the same version.
    pub fn install(&self, staged: &Staged, replace: bool) -> Result<bool, StoreError> {
        let (parent, target) = (self.root.join(&staged.manifest.name), self.dir_of(&staged.manifest));
        if super::discovery::has_manifest(&parent) {
            return Err(StoreError::Unversioned(parent));
        }
        let exists = target.symlink_metadata().is_ok();
        if exists && !replace {
            let is_same = fs::read_to_string(target.join(RECEIPT)).is_ok_and(|it| it.trim() == staged.checksum.sha256);
            return if is_same { Ok(false) } else { Err(StoreError::Occupied(target)) };
        }
        let unpacked = self.staging.join("unpacked");
        fs::create_dir(&unpacked).map_err(|error| self.write_error(error))?;
        archive::unpack(File::open(self.archive()).map_err(StoreError::Copy)?, &unpacked)?;
        let plugin = unpacked.join(&staged.root);
        let publish = || {
            fs::write(plugin.join(RECEIPT), format!("{}\n", staged.checksum.sha256))?;
            sync(&plugin.join(RECEIPT))?;
            sync(&plugin)?;
            fs::create_dir_all(&parent)?;
            if exists {
                renameat_with(CWD, &plugin, CWD, &target, RenameFlags::EXCHANGE)?;
            } else {
                fs::rename(&plugin, &target)?;
            }
            sync(&parent).and_then(|()| sync(&self.root))
        };
        publish().map(|()| true).map_err(|error| self.write_error(error))
    }

    /// Removes one version, or all. Returns the versions that were removed. `name` must be a valid plugin name.
    ///
    /// It removes only directories of the form `NAME/VERSION`, and never a project that lies in the plugin directory.
    pub fn uninstall(&self, name: &str, version: Option<&semver::Version>) -> Result<Vec<String>, StoreError> {
        let parent = self.root.join(name);
        if super::discovery::has_manifest(&parent) {
            return Err(StoreError::Unversioned(parent));
        }
        let names = super::discovery::entries(&parent).unwrap_or_default();
        let versions = names.iter().filter_map(|path| semver::Version::parse(path.file_name()?.to_str()?).ok());
        let mut versions: Vec<_> = versions.filter(|found| version.is_none_or(|version| version == found)).collect();
        // The oldest goes first, so that a kill cannot make workers load an older version.
        versions.sort();
        let versions: Vec<String> = versions.iter().map(ToString::to_string).collect();
        for version in &versions {
            let moved = fs::rename(parent.join(version), self.staging.join(version)).and_then(|()| sync(&parent));
            moved.map_err(|error| self.write_error(error))?;
        }
        // This fails if other versions remain.
        let _ = fs::remove_dir(&parent);
        Ok(versions)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // If this fails, the next command reports it.
        let _ = fs::remove_dir_all(&self.staging);
    }
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
