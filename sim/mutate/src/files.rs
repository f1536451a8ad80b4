//! Reading and writing whole files, with errors that name them.

use std::fs;
use std::path::{Path, PathBuf};

/// Refuses a device: it may never end.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    if path.exists() && !path.is_file() {
        return Err(format!("{} is no regular file: name one", path.display()));
    }
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Refuses a directory that is not tidelog's workspace.
pub(crate) fn workspace(path: &Path) -> Result<(), String> {
    if path.join("core/src/lib.rs").is_file() {
        return Ok(());
    }
    Err(format!("{} is not the workspace of tidelog: name that with --from", path.display()))
}

/// Keeps other processes that ask so from a file, as long as what it gives is kept. The lock is beside the file, for [`write()`] replaces that.
pub(crate) fn lock(path: &Path) -> Result<fs::File, String> {
    let lock = fs::File::create(beside(path, ".lock")).map_err(|error| format!("{}: {error}", path.display()))?;
    lock.try_lock().map_err(|error| format!("{}: {error}; another process may be writing it", path.display()))?;
    Ok(lock)
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Replaces a file in one piece: a kill or a full disk leaves what stood there.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    let new = beside(path, ".new");
    let written = fs::write(&new, text).and_then(|()| fs::rename(&new, path));
    written.map_err(|error| format!("{} could not be written, and is as it was: {error}", path.display()))
}
