//! Creates the files and folders that other users of the machine must not read.
//!
//! Each gets its own mode, whatever the umask is, because the folder above it may be a mount point that is open to all
//! and belongs to another user. An operator grants a group by setting the setgid bit of that folder, as Kubernetes does
//! for a pod's `fsGroup`. The bit also makes new files belong to the folder's group.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

const SETGID: u32 = 0o2000;
const GROUP: u32 = 0o070;
const GROUP_AND_OTHERS: u32 = 0o077;

/// The users who may use the files in a folder: their owner, and the group that the folder grants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Audience {
    /// The group's bits of a folder's mode.
    group: u32,
}

impl Audience {
    /// Reads the grant of a folder. One that cannot be examined grants nothing.
    pub fn of(folder: &Path) -> Self {
        let mode = fs::metadata(folder).map_or(0, |metadata| metadata.mode());
        Self { group: if mode & SETGID == 0 { 0 } else { mode & GROUP } }
    }

    /// Reads the grant of the folder that contains `file`.
    pub fn of_parent(file: &Path) -> Self {
        Self::of(file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))
    }

    /// Opens a file. If `options` create it, only the audience can read it.
    pub fn open(self, options: &mut OpenOptions, path: &Path) -> io::Result<File> {
        let file = options.mode(0o600).open(path)?;
        if self.group != 0 {
            // This fails for a file that another member of the group has created, and has granted already.
            let _ = file.set_permissions(Permissions::from_mode(0o600 | (self.group & 0o060)));
        }
        Ok(file)
    }

    /// Creates a folder that only the audience can enter, or [restricts](Self::restrict) an existing one if it can.
    pub fn create_folder(self, path: &Path) -> io::Result<()> {
        // A failure to change the mode must not stop a file system without modes from working.
        match DirBuilder::new().mode(0o700).create(path) {
            Ok(()) if self.group == 0 => {}
            Ok(()) => _ = fs::set_permissions(path, Permissions::from_mode(SETGID | 0o700 | self.group)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => _ = self.restrict(path),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Takes all rights on a file or folder from the users outside the audience. A symbolic link is left alone.
    pub fn restrict(self, path: &Path) -> io::Result<()> {
        let metadata = fs::symlink_metadata(path)?;
        let excess = self.excess(metadata.mode());
        if excess == 0 || metadata.is_symlink() {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(metadata.mode() & !excess))
    }

    /// [Restricts](Self::restrict) each entry of a folder, unless the folder itself keeps other users out. Continues
    /// after a failure, and returns the first.
    pub fn restrict_entries(self, folder: &Path) -> io::Result<()> {
        if self.excess(fs::metadata(folder)?.mode()) == 0 {
            return Ok(());
        }
        let mut result = Ok(());
        for entry in fs::read_dir(folder)? {
            result = result.and(self.restrict(&entry?.path()));
        }
        result
    }

    fn excess(self, mode: u32) -> u32 {
        mode & GROUP_AND_OTHERS & !self.group
    }
}
