//! Stores named profiles: files of client properties in the user's configuration directory.
//!
//! A profile can hold passwords, so only its owner can read it. Each write replaces a whole file atomically.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use tidelog_service::text_file;

const SUFFIX: &str = ".properties";
const NAME_BYTES_MAX: usize = 100;

/// Validates the name of a profile, which becomes part of a path.
pub(crate) fn profile_name(text: &str) -> Result<String, String> {
    let is_valid = text.len() <= NAME_BYTES_MAX
        && text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '.' | '_' | '-'));
    if is_valid {
        return Ok(text.to_owned());
    }
    Err(format!(
        "the name of a profile starts with a letter or digit, and has at most {NAME_BYTES_MAX} letters, digits, '.', \
         '_' and '-'"
    ))
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// Returns the profile that `TIDELOG_PROFILE` names.
pub(crate) fn named_by_variable() -> Result<Option<String>, String> {
    let parse = |name: PathBuf| profile_name(&name.to_string_lossy()).map_err(|why| format!("TIDELOG_PROFILE: {why}"));
    variable("TIDELOG_PROFILE").map(parse).transpose()
}

/// Whether a command without flags takes its brokers from a profile.
pub(crate) fn is_any_selected() -> bool {
    variable("TIDELOG_PROFILE").is_some() || Profiles::locate().is_ok_and(|profiles| profiles.current_file().is_file())
}

/// The profiles of this user.
pub(crate) struct Profiles {
    directory: PathBuf,
}

impl Profiles {
    /// Finds the configuration directory, which need not exist.
    pub(crate) fn locate() -> Result<Self, String> {
        // The XDG Base Directory Specification treats a relative path as unset.
        let base = variable("XDG_CONFIG_HOME").filter(|path| path.is_absolute());
        let base = base.or_else(|| variable("HOME").map(|home| home.join(".config")));
        match variable("TIDELOG_CONFIG_DIR").or(base.map(|base| base.join("tidelog"))) {
            Some(directory) => Ok(Self { directory }),
            None => Err("cannot find the profiles: set HOME or TIDELOG_CONFIG_DIR".to_owned()),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.join("profiles").join(format!("{name}{SUFFIX}"))
    }

    fn current_file(&self) -> PathBuf {
        self.directory.join("current-profile")
    }

    /// Returns the file of a profile that must exist.
    pub(crate) fn find(&self, name: &str) -> Result<PathBuf, String> {
        let path = self.path(name);
        if path.try_exists().is_ok_and(|exists| !exists) {
            return Err(format!(
                "profile {name} does not exist in {}: create it with `tidelog profile create {name}`, or choose one \
                 of `tidelog profile list`",
                self.directory.display()
            ));
        }
        Ok(path)
    }

    /// Returns the names of all profiles, in order.
    pub(crate) fn names(&self) -> Result<Vec<String>, String> {
        let directory = self.directory.join("profiles");
        let entries = match fs::read_dir(&directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(failed("read", &directory, &error)),
        };
        let name = |entry: fs::DirEntry| profile_name(entry.file_name().to_str()?.strip_suffix(SUFFIX)?).ok();
        let mut names: Vec<String> = entries.flatten().filter_map(name).collect();
        names.sort();
        Ok(names)
    }

    /// Returns the profile that `tidelog profile use` has selected.
    pub(crate) fn current(&self) -> Result<Option<String>, String> {
        let file = self.current_file();
        // A service often runs with the home directory of another user, which it cannot enter.
        if !file.is_file() {
            return Ok(None);
        }
        let text = text_file::read(&file).map_err(|error| error.to_string())?;
        let name = tidelog_text::content_lines(&text).next().map(|(line, _)| profile_name(line));
        name.transpose().map_err(|why| format!("{}: {why}; run `tidelog profile use NAME`", file.display()))
    }

    /// Makes a profile the current one, or none.
    pub(crate) fn set_current(&self, name: Option<&str>) -> Result<(), String> {
        let file = self.current_file();
        match name {
            Some(name) => replace(&file, &format!("{name}\n")),
            None => remove(&file),
        }
    }

    /// Stores a new profile. Fails if it exists.
    pub(crate) fn create(&self, name: &str, text: &str) -> Result<(), String> {
        let path = self.path(name);
        let temporary = write_next_to(&path, text).map_err(|error| failed("write", &path, &error))?;
        match temporary.persist_noclobber(&path).map_err(|failure| failure.error) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(format!(
                "profile {name} already exists: change it with `tidelog profile set --profile {name} KEY=VALUE`"
            )),
            Err(error) => Err(failed("write", &path, &error)),
        }
    }

    pub(crate) fn update(&self, name: &str, text: &str) -> Result<(), String> {
        replace(&self.find(name)?, text)
    }

    /// Deletes a profile. If it is the current one, none is current afterwards.
    pub(crate) fn delete(&self, name: &str) -> Result<(), String> {
        remove(&self.find(name)?)?;
        if self.current()?.as_deref() == Some(name) {
            self.set_current(None)?;
        }
        Ok(())
    }
}

fn failed(verb: &str, path: &Path, error: &io::Error) -> String {
    format!("could not {verb} {} ({error}): check its permissions, or set TIDELOG_CONFIG_DIR", path.display())
}

/// Writes a temporary file in the directory of `path`. Its mode is 0600.
fn write_next_to(path: &Path, text: &str) -> io::Result<NamedTempFile> {
    let directory = path.parent().unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut file = NamedTempFile::new_in(directory)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn replace(path: &Path, text: &str) -> Result<(), String> {
    // A symbolic link stays, and its target is replaced.
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let written = write_next_to(&target, text).and_then(|file| file.persist(&target).map_err(|failure| failure.error));
    written.map(drop).map_err(|error| failed("write", path, &error))
}

fn remove(path: &Path) -> Result<(), String> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("delete", path, &error)),
        _ => Ok(()),
    }
}
