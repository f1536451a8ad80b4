//! Finds the files of a project that its manifest does not list, but that the plugin needs or might need.
//!
//! Imported Python modules are added to the archive. Other files are only reported, because they may hold secrets.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use tidelog_sdk::protocol::MANIFEST_FILE;

use super::archive::DEPTH_MAX;
use super::index::INDEX_FILE;

/// The entries at the top of a project that are left out if the manifest lists no `files`.
const NOT_PACKED: [&str; 3] = ["target", "venv", INDEX_FILE];

/// Whether an entry of the directory `parent` is a cache, a backup or the output of a build.
pub(super) fn is_generated(parent: &Path, name: &str) -> bool {
    let is_output = parent.as_os_str().is_empty() && (NOT_PACKED.contains(&name) || name.ends_with(".tar.gz"));
    is_output || name == "__pycache__" || name.ends_with('~')
}

/// The entries at the top of a project that serve only to build, test or describe it.
const DEVELOPMENT: [&str; 14] = [
    MANIFEST_FILE,
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "Makefile",
    "README.md",
    "benches",
    "build.rs",
    "docs",
    "examples",
    "pyproject.toml",
    "requirements.txt",
    "test",
    "tests",
];

/// Returns the Python files of the project that `packed` lacks, and that its files import directly or indirectly.
/// Importing a part of a package counts as importing all of it.
pub(super) fn imported_modules(dir: &Path, packed: &BTreeSet<PathBuf>) -> BTreeSet<PathBuf> {
    let mut pending: Vec<PathBuf> = packed.iter().filter(|path| is_python(path)).cloned().collect();
    let mut searched = BTreeSet::new();
    let mut added = BTreeSet::new();
    while let Some(file) = pending.pop() {
        let code = fs::read(dir.join(&file)).unwrap_or_default();
        for name in imported_names(&String::from_utf8_lossy(&code)) {
            for base in [Path::new(""), file.parent().unwrap_or(Path::new(""))] {
                let module = base.join(name);
                if !searched.insert(module.clone()) {
                    continue;
                }
                let mut found = vec![module.with_extension("py")];
                if !is_generated(base, name) {
                    collect_python_files(dir, &module, &mut found);
                }
                found.retain(|path| dir.join(path).is_file() && !packed.contains(path) && added.insert(path.clone()));
                pending.extend(found);
            }
        }
    }
    added
}

fn is_python(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "py")
}

/// Returns the first part of the name of each module in the `import` statements of Python code.
fn imported_names(code: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let lines = code.trim_start_matches('\u{feff}').lines().filter_map(|line| line.split('#').next());
    for statement in lines.flat_map(|line| line.split([';', ':'])) {
        let modules = match statement.trim().split_once(char::is_whitespace) {
            Some(("import", modules)) => modules,
            Some(("from", rest)) => match rest.split_once(" import") {
                Some((module, members)) if module.trim() == "." => members,
                Some((module, _)) => module,
                None => continue,
            },
            _ => continue,
        };
        let words = |module| str::split(module, |c: char| !c.is_alphanumeric() && c != '_');
        names.extend(modules.split(',').filter_map(|module| words(module).find(|word| !word.is_empty())));
    }
    names
}

fn collect_python_files(dir: &Path, path: &Path, found: &mut Vec<PathBuf>) {
    for name in names_in(dir, path).iter().filter(|name| !name.starts_with('.')) {
        let entry = path.join(name);
        if is_python(&entry) {
            found.push(entry);
        } else if !dir.join(&entry).is_symlink() {
            collect_python_files(dir, &entry, found);
        }
    }
}

/// Returns the entries of a directory, in order. There are none if it is unreadable or no directory.
fn names_in(dir: &Path, path: &Path) -> BTreeSet<String> {
    if path.components().count() >= DEPTH_MAX {
        return BTreeSet::new();
    }
    let entries = fs::read_dir(dir.join(path)).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| !is_generated(path, name)).collect()
}

/// Returns the files and directories of which nothing is in `packed`, except those that only its developers need.
pub(super) fn omitted_paths(dir: &Path, packed: &BTreeSet<PathBuf>) -> Vec<PathBuf> {
    let mut omitted = Vec::new();
    let mut pending = vec![PathBuf::new()];
    while let Some(parent) = pending.pop() {
        for path in names_in(dir, &parent).iter().map(|name| parent.join(name)) {
            match packed.range(path.clone()..).next().filter(|first| first.starts_with(&path)) {
                Some(first) if *first == path => {}
                Some(_) => pending.push(path),
                None if is_for_development(dir, &path) => {}
                None => omitted.push(path),
            }
        }
    }
    omitted.sort();
    omitted
}

fn is_for_development(dir: &Path, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.starts_with(".git") || name == ".DS_Store" || (name.starts_with("test_") && is_python(path)) {
        return true;
    }
    let is_rust = dir.join(path).join("Cargo.toml").exists() || (name == "src" && dir.join("Cargo.toml").exists());
    // A hidden entry further down can be a part of a library, such as the `.libs` of a wheel.
    path.components().count() == 1 && (name.starts_with('.') || DEVELOPMENT.contains(&&*name) || is_rust)
}
