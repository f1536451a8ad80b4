//! Replaces a file that others may be reading.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Replaces a file in one step, so that a reader never sees a part of it.
pub fn replace_file<T, E: From<io::Error>>(path: &Path, write: impl FnOnce(&File) -> Result<T, E>) -> Result<T, E> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let partial = path.with_file_name(format!(".{name}.{}", std::process::id()));
    let file = File::create(&partial)?;
    let result = write(&file).and_then(|value| {
        file.sync_all()?;
        fs::rename(&partial, path)?;
        Ok(value)
    });
    if result.is_err() {
        // The error above is the one to report.
        let _ = fs::remove_file(&partial);
    }
    result
}
