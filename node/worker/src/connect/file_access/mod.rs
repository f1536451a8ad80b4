//! Keeps connectors away from the files of the worker and the broker, and inside `tidelog.allowed.paths`.
//!
//! The rules apply to every connector that is not exactly as a file on the command line defines it. They are checked
//! for each REST request, and again when a task starts, because each worker of a cluster has its own files. They
//! concern the paths in settings, and are no sandbox for a plugin's code.

mod settings;

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::{env, fs};

use tidelog_config::providers::{ProviderValues, Reference};
use tidelog_connect::{Settings, sidecar_path};
use tidelog_service::jaas;

use self::settings::{NamedPath, paths, referenced_files};
use crate::plugins::discovery;
use crate::{config_providers, text_file};

const ALLOWED_PATHS: &str = "tidelog.allowed.paths";
/// The environment variables that configure a broker or its stores start with one of these.
const VARIABLE_PREFIXES: [&str; 5] = ["AWS_", "AZURE_", "GOOGLE_", "KAFKA_", "TIDELOG_"];
/// The directory of the files that variables such as `KAFKA_SSL_KEYSTORE_FILENAME` name.
const IMAGE_SECRETS: &str = "/etc/kafka/secrets";
/// The files by which the data directory of a broker in another process is known.
const DATA_DIR_FILES: [&str; 2] = ["lock", "meta.json"];
/// A sink may write to these, although they lead into `/proc`.
const OUTPUT_STREAMS: [&str; 3] = ["/dev/null", "/dev/stderr", "/dev/stdout"];
/// Linux gives up on a path after as many symbolic links.
const LINKS_MAX: usize = 40;

/// A path that a connector must not use.
#[derive(Debug, thiserror::Error)]
pub(super) enum ForbiddenPath {
    #[error("{0} is outside the worker's {ALLOWED_PATHS}: choose a path in one of those folders")]
    Outside(PathBuf),
    #[error(
        "{0} leads to files of the worker or the broker: choose another path, or define the connector in a file on the \
         worker's command line"
    )]
    Own(PathBuf),
}

#[derive(Debug)]
pub(super) struct FileAccess {
    /// The files and directories of the worker and the broker.
    own: BTreeSet<PathBuf>,
    /// The files from which their settings take secrets. A config provider may read these for connectors too.
    referenced: BTreeSet<PathBuf>,
    /// `None` allows all other paths.
    allowed: Option<Vec<PathBuf>>,
    /// The connectors on the command line.
    exempt: Vec<Settings>,
}

impl FileAccess {
    /// Protects the worker's file and those that it names. `connectors` has the file and the settings of each connector
    /// on the command line.
    pub(super) fn new(file: &Path, worker: &Settings, connectors: &[(&Path, &Settings)]) -> Self {
        let allowed = worker.all().find(|(key, _)| *key == ALLOWED_PATHS);
        let mut access = Self {
            // `/proc` has the process's arguments, environment, memory and open files.
            own: [PathBuf::from("/proc")].into_iter().chain(env::current_exe()).chain(discovery::home()).collect(),
            referenced: BTreeSet::new(),
            allowed: allowed.map(|(_, list)| items(list).collect()),
            exempt: connectors.iter().map(|(_, settings)| Settings::clone(settings)).collect(),
        };
        access.own.extend(discovery::bundled());
        for (file, settings) in connectors {
            // The paths in a connector's settings are its data, which other connectors may share.
            access.own.insert(file.to_path_buf());
            access.referenced.extend(settings.written().values().flat_map(|value| referenced_files(value)));
        }
        access.add_own(file);
        worker.all().for_each(|(key, value)| access.add_setting(key, value));
        access
    }

    /// Protects the files that the process's arguments and environment name. The broker must have created its files.
    pub(super) fn add_process(&mut self) {
        self.add_arguments();
        self.add_environment();
    }

    /// Covers the files of all flags, and the paths in `--config KEY=VALUE`.
    fn add_arguments(&mut self) {
        for argument in env::args_os().skip(1) {
            let text = argument.to_string_lossy();
            let value = text.strip_prefix("--").and_then(|flag| flag.split_once('=')).map(|(_, value)| value);
            let file = value.map_or(Path::new(&argument), Path::new);
            if file.is_file() {
                self.add_own(file);
            } else if let Some((key, value)) = value.unwrap_or(&text).split_once('=') {
                self.add_setting(key, value);
            }
        }
    }

    fn add_environment(&mut self) {
        for (name, value) in env::vars_os() {
            let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
            if VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
                self.add_setting(&name.replace('_', "."), &value);
                self.own.extend(jaas::file_in_options(&value).map(PathBuf::from));
                // An absolute path replaces the directory.
                self.own.extend(Some(Path::new(IMAGE_SECRETS).join(&*value)).filter(|file| file.is_file()));
            }
        }
    }

    /// Protects a directory, or a file and the paths in its settings.
    pub(super) fn add_own(&mut self, path: &Path) {
        // A pipe can be read only once.
        if self.own.insert(path.to_owned()) && path.is_file() {
            for (key, value) in text_file::read_properties(path).unwrap_or_default() {
                self.add_setting(&key, value.trim());
            }
        }
    }

    pub(super) fn add_offsets_file(&mut self, file: &str) {
        for file in [file.to_owned(), sidecar_path(file)] {
            self.own.extend(["", ".lock", ".new"].map(|ending| PathBuf::from(format!("{file}{ending}"))));
        }
    }

    fn add_setting(&mut self, key: &str, value: &str) {
        self.referenced.extend(referenced_files(value));
        if key.starts_with("config.providers.") && key.ends_with(".allowed.paths") {
            self.referenced.extend(items(value));
        }
        for NamedPath { path, .. } in paths(key, value) {
            self.own.extend(items(&path.to_string_lossy()));
        }
    }

    /// Returns whether the rules apply to a connector.
    pub(super) fn confines(&self, connector: &Settings) -> bool {
        self.exempt.iter().all(|exempt| exempt.written() != connector.written())
    }

    /// Returns the key and a message for each setting of a connector that names a path which it must not use.
    pub(super) fn violations(&self, connector: &Settings, is_sink: bool) -> Vec<(String, String)> {
        let mut found = Vec::new();
        if self.confines(connector) {
            for (key, value) in connector.all().filter(|(key, _)| !key.starts_with("transforms.")) {
                let mut named = paths(key, value);
                // A converter can name only the worker's key store for the worker's registry.
                named.retain(|path| path.is_trust_store || !key.contains(".converter."));
                let checked = named.iter().try_for_each(|path| self.check_named(path, is_sink));
                found.extend(checked.err().map(|why| (key.to_owned(), why.to_string())));
            }
        }
        found
    }

    /// Fails if a confined connector must not open a path.
    pub(super) fn check(&self, path: &Path, is_sink: bool) -> Result<(), ForbiddenPath> {
        self.check_named(&NamedPath { path: path.to_owned(), is_trust_store: false }, is_sink)
    }

    fn check_named(&self, NamedPath { path, is_trust_store }: &NamedPath, is_sink: bool) -> Result<(), ForbiddenPath> {
        if is_sink && OUTPUT_STREAMS.iter().any(|stream| path == Path::new(stream)) {
            return Ok(());
        }
        let target = resolve(path);
        if let Some(allowed) = &self.allowed
            && !allowed.iter().any(|folder| is_within(&target, &resolve(folder)))
        {
            return Err(ForbiddenPath::Outside(path.clone()));
        }
        if !is_trust_store && (self.is_own(&target) || self.referenced.iter().any(|file| overlaps(&target, file))) {
            return Err(ForbiddenPath::Own(path.clone()));
        }
        Ok(())
    }

    /// Takes a resolved path.
    fn is_own(&self, target: &Path) -> bool {
        let is_data_dir = |directory: &Path| DATA_DIR_FILES.iter().all(|name| directory.join(name).is_file());
        self.own.iter().any(|own| overlaps(target, own)) || target.ancestors().any(is_data_dir)
    }

    /// Looks up the config provider references of connectors.
    pub(super) fn look_up(&self, references: BTreeSet<Reference>) -> ProviderValues {
        let mut refused = ProviderValues::new();
        for reference in &references {
            let file = match reference {
                Reference::File { path, .. } => PathBuf::from(path),
                Reference::Directory { path, name } => Path::new(path).join(name),
                Reference::Environment { .. } => continue,
            };
            if !self.referenced.contains(&file) && self.is_own(&resolve(&file)) {
                refused.insert(reference.clone(), Err(ForbiddenPath::Own(file).to_string()));
            }
        }
        let mut values =
            config_providers::look_up(references.into_iter().filter(|it| !refused.contains_key(it)).collect());
        values.append(&mut refused);
        values
    }
}

fn items(list: &str) -> impl Iterator<Item = PathBuf> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(PathBuf::from)
}

/// Returns whether the resolved path `target` is `own`, is inside it, or contains it or a link to it.
fn overlaps(target: &Path, own: &Path) -> bool {
    let resolved = resolve(own);
    let link = own.parent().zip(own.file_name()).map(|(directory, name)| resolve(directory).join(name));
    is_within(target, &resolved) || is_within(&resolved, target) || link.is_some_and(|link| is_within(&link, target))
}

/// Compares resolved paths. A file has other names through hard links, mounts and file systems that ignore case.
fn is_within(inner: &Path, outer: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    inner.starts_with(outer) || identity(outer).is_some_and(|id| inner.ancestors().any(|it| identity(it) == Some(id)))
}

/// Returns the absolute path without symbolic links and `..`. Unlike for `canonicalize`, the file need not exist.
fn resolve(path: &Path) -> PathBuf {
    let mut resolved = env::current_dir().unwrap_or_default();
    follow(&mut resolved, path, &mut 0);
    resolved
}

fn follow(resolved: &mut PathBuf, path: &Path, links: &mut usize) {
    for component in path.components() {
        // The links in `/proc` lead elsewhere for each process, so a path that enters it counts as inside it.
        if resolved.starts_with("/proc") {
            return;
        }
        match component {
            Component::CurDir => {}
            Component::ParentDir => _ = resolved.pop(),
            _ => resolved.push(component),
        }
        if *links < LINKS_MAX
            && let Ok(target) = fs::read_link(&*resolved)
        {
            *links += 1;
            resolved.pop();
            follow(resolved, &target, links);
        }
    }
}
