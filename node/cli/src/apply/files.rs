//! Finds the files to apply.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::sql_file::is_sql;

/// The endings of backups, merge leftovers and documentation, which are skipped without a warning.
const IGNORED_ENDINGS: [&str; 10] = ["~", "#", ".bak", ".old", ".orig", ".rej", ".save", ".swp", ".tmp", ".md"];

/// Returns the given files, and the configuration files in and below the given directories in order of their names.
/// A file that several paths lead to is returned once. The `.sql` files of a directory may be for a database, so they
/// count only `with_sql`.
pub(super) fn find(paths: &[PathBuf], with_sql: bool) -> Result<Search, String> {
    let mut search = Search { with_sql, ..Search::default() };
    for path in paths {
        if path.is_dir() {
            search.add_directory(path)?;
        } else {
            search.add_file(path);
        }
    }
    Ok(search)
}

/// Warns of one of [`Search::others`] that no subject uses as its schema.
pub(super) fn warn_skipped(path: &Path) {
    if is_sql(path) {
        tidelog_service::warn!("skipping {}, because --sql-url is missing", path.display());
    } else {
        tidelog_service::warn!("skipping {}, because its name does not end with .properties or .json", path.display());
    }
}

/// Returns one path for all that lead to a file.
pub(super) fn canonical(path: &Path) -> PathBuf {
    // Reading the file reports a path that cannot be resolved.
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

#[derive(Default)]
pub(super) struct Search {
    pub(super) files: Vec<PathBuf>,
    pub(super) sql_files: Vec<PathBuf>,
    with_sql: bool,
    /// The files in the directories whose names do not end with .properties or .json.
    pub(super) others: Vec<PathBuf>,
    /// Canonical paths, so that a cycle of symbolic links ends.
    visited: BTreeSet<PathBuf>,
}

impl Search {
    fn is_first_visit(&mut self, path: &Path) -> bool {
        self.visited.insert(canonical(path))
    }

    fn add_file(&mut self, file: &Path) {
        if self.is_first_visit(file) {
            let files = if is_sql(file) { &mut self.sql_files } else { &mut self.files };
            files.push(file.to_owned());
        }
    }

    fn add_directory(&mut self, directory: &Path) -> Result<(), String> {
        if !self.is_first_visit(directory) {
            return Ok(());
        }
        let entries = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
        let entries: BTreeSet<PathBuf> = entries.map_err(|error: io::Error| {
            format!("could not list {} ({error}): check its permissions", directory.display())
        })?;
        for path in entries {
            let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
            if name.starts_with('.') || IGNORED_ENDINGS.iter().any(|ending| name.ends_with(ending)) {
                continue;
            }
            if path.is_dir() {
                self.add_directory(&path)?;
            } else if name.ends_with(".properties") || name.ends_with(".json") || self.with_sql && is_sql(&path) {
                self.add_file(&path);
            } else {
                self.others.push(path);
            }
        }
        Ok(())
    }
}
