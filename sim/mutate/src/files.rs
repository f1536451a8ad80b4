//! Reading and writing whole files, with errors that name them.

use std::fs;
use std::path::Path;

/// Refuses a device: it may never end.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    if path.exists() && !path.is_file() {
        return Err(format!("{} is no regular file: name one", path.display()));
    }
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Replaces a file in one piece: a kill or a full disk leaves what stood there.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    let mut beside = path.as_os_str().to_owned();
    beside.push(".new");
    let written = fs::write(&beside, text).and_then(|()| fs::rename(&beside, path));
    written.map_err(|error| format!("{} could not be written, and is as it was: {error}", path.display()))
}
