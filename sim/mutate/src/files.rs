//! Whole-file I/O with errors that include the path.

use std::fs;
use std::path::{Path, PathBuf};

/// The sources of the broker crate, relative to the workspace. All mutated modules are in this crate.
pub(crate) const BROKER_SRC: &str = "core/broker/src";

/// Reads a regular file. Devices are rejected because reading one may never end.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    if path.exists() && !path.is_file() {
        return Err(format!("{} is not a regular file", path.display()));
    }
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Checks that `path` is the root of the tidelog workspace.
pub(crate) fn workspace(path: &Path) -> Result<(), String> {
    if path.join(BROKER_SRC).join("lib.rs").is_file() {
        return Ok(());
    }
    Err(format!("{} is not the tidelog workspace; pass its path with --from", path.display()))
}

/// Takes an advisory lock on `path` until the returned file is dropped. The lock is on a separate file, because
/// [`write()`] replaces `path`.
pub(crate) fn lock(path: &Path) -> Result<fs::File, String> {
    let lock = fs::File::create(with_suffix(path, ".lock")).map_err(|error| format!("{}: {error}", path.display()))?;
    lock.try_lock().map_err(|error| format!("{}: {error}; another process may be writing it", path.display()))?;
    Ok(lock)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Replaces a file atomically, so that a kill or a full disk leaves the old contents.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    let new = with_suffix(path, ".new");
    let written = fs::write(&new, text).and_then(|()| fs::rename(&new, path));
    written.map_err(|error| format!("cannot write {}: {error}; the file is unchanged", path.display()))
}
