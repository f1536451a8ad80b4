//! `tidelog plugin install` and `uninstall`.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use tidelog_sdk::protocol::Manifest;
use tidelog_service::warn;

use super::flags::{DirFlags, IndexFlags, is_name, name_and_version, not_in_index};
use super::pack;
use crate::client::{print_json, print_result};
use crate::error::CommandError;
use crate::output;
use tidelog_worker::plugins::checksum::parse_sha256;
use tidelog_worker::plugins::index::{Entry, Index};
use tidelog_worker::plugins::location::Location;
use tidelog_worker::plugins::store::{Expected, Staged, Store};
use tidelog_worker::plugins::{discovery, installed};

/// Arguments of `tidelog plugin install`.
#[derive(Clone, Debug, Args)]
pub(crate) struct InstallArgs {
    /// NAME or NAME@VERSION of a plugin in the index, the path or URL of an archive, or a plugin's directory
    #[arg(value_name = "PLUGIN")]
    plugin: String,
    /// Install only an archive with this checksum; required for a URL
    #[arg(long, value_name = "HEX", value_parser = parse_sha256)]
    sha256: Option<String>,
    /// Replace the files of this version if it is already installed
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    index: IndexFlags,
    #[command(flatten)]
    dir: DirFlags,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// Arguments of `tidelog plugin uninstall`.
#[derive(Clone, Debug, Args)]
pub(crate) struct UninstallArgs {
    /// NAME to remove all versions of a plugin, or NAME@VERSION
    #[arg(value_name = "PLUGIN")]
    plugin: String,
    #[command(flatten)]
    dir: DirFlags,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// The origin of a plugin's files.
enum Source {
    Archive { location: Location, size: Option<u64>, sha256: Option<String> },
    Project(PathBuf),
}

impl InstallArgs {
    /// Decides what the argument names. Returns the index's entry too, if there is one.
    fn resolve(&self) -> Result<(Source, Option<Entry>), String> {
        let (text, path) = (&self.plugin, Path::new(&self.plugin));
        // A directory that happens to have the name of a plugin in the user's index must not be built in its place.
        let is_project = self.index.configured().is_none() && discovery::has_manifest(path);
        if is_name(text) && !is_project {
            let (source, entry) = self.look_up(&self.index.read()?)?;
            return Ok((source, Some(entry)));
        }
        let source = match Location::parse(text).map_err(|error| error.to_string())? {
            Location::Path(dir) if dir.is_dir() => Source::Project(dir),
            Location::Path(path) if !path.exists() && !text.contains('/') && !text.ends_with("gz") => {
                return Err(format!(
                    "{text} is neither a file nor a plugin's name: if it is a class, find its plugin with `tidelog plugin \
                     search {text}`"
                ));
            }
            Location::Url(_) if self.sha256.is_none() => {
                return Err(
                    "an archive at a URL needs a checksum: pass --sha256 HEX, or --index for an index".to_owned()
                );
            }
            location => Source::Archive { location, size: None, sha256: self.sha256.clone() },
        };
        Ok((source, None))
    }

    fn look_up(&self, index: &Index) -> Result<(Source, Entry), String> {
        let (name, version) = name_and_version(&self.plugin)?;
        let (all, version) = (index.versions(name), version.map(|version| version.to_string()));
        let wanted: Vec<&Entry> =
            all.iter().copied().filter(|entry| version.as_ref().is_none_or(|it| *it == entry.version)).collect();
        let entry = Index::preferred(&wanted).ok_or_else(|| {
            let versions: Vec<&str> = all.iter().map(|entry| entry.version.as_str()).collect();
            match versions.is_empty() {
                true => not_in_index(index, name),
                false => format!("the index has no {}: choose one of {}", self.plugin, versions.join(", ")),
            }
        })?;
        if let Some(obstacle) = entry.obstacle() {
            return Err(format!("{name} {} {obstacle}: see `tidelog plugin describe {name}`", entry.version));
        }
        let join = |reference: &str| index.location.join(reference, self.index.allow_http).map_err(|it| it.to_string());
        let source = match entry.archive() {
            Some(archive) => {
                let sha256 = self.sha256.as_ref().unwrap_or(&archive.sha256);
                if *sha256 != archive.sha256 {
                    return Err(format!(
                        "the index states the SHA-256 {}, which differs from --sha256",
                        archive.sha256
                    ));
                }
                Source::Archive {
                    location: join(&archive.url)?,
                    size: Some(archive.size),
                    sha256: Some(sha256.clone()),
                }
            }
            None => match join(entry.source.as_deref().unwrap_or_default())? {
                Location::Path(dir) => Source::Project(dir),
                Location::Url(_) => return Err(format!("the source of {name} is a URL: it must be a directory")),
            },
        };
        Ok((source, entry.clone()))
    }

    /// Gets the archive and checks it. The directory is locked only after a build, which can take minutes.
    fn stage(&self, source: &Source, root: &Path) -> Result<(Store, Staged), String> {
        let open_store = || Store::open(root).map_err(|error| error.to_string());
        match source {
            Source::Project(dir) if self.sha256.is_some() => {
                Err(format!("--sha256 needs an archive, but {} is a directory: remove the flag", dir.display()))
            }
            Source::Project(dir) => {
                let (package, store) = (pack::build(dir)?, open_store()?);
                let staged = store.stage_package(&package);
                Ok((store, staged.map_err(|error| format!("cannot install {}: {error}", dir.display()))?))
            }
            Source::Archive { location, size, sha256 } => {
                let store = open_store()?;
                let opened = location.open(self.index.allow_http);
                let (archive, _) = opened.map_err(|error| error.to_string())?;
                let staged = store.stage(archive, Expected { size: *size, sha256: sha256.as_deref() });
                Ok((store, staged.map_err(|error| format!("cannot install {location}: {error}"))?))
            }
        }
    }
}

pub(super) fn install(args: &InstallArgs) -> Result<(), CommandError> {
    let root = args.dir.dir()?;
    let (source, entry) = args.resolve()?;
    // Workers load a bundled plugin in place. A copy would hide the plugin of the next release.
    if let (Source::Project(dir), Some(entry)) = (&source, &entry)
        && discovery::bundled().is_some_and(|bundled| dir.starts_with(bundled))
        && args.dir.is_default()
        && args.sha256.is_none()
        && !args.force
    {
        return print_bundled(entry, dir, args.json);
    }
    let (store, staged) = args.stage(&source, &root)?;
    let Manifest { name, version, license, .. } = &staged.manifest;
    if let Some(mismatch) = entry.and_then(|entry| entry.mismatch(&staged.manifest)) {
        return Err(format!("cannot install {}: {mismatch}", args.plugin).into());
    }
    let is_new = store.install(&staged, args.force).map_err(|error| format!("cannot install {name}: {error}"))?;
    let loaded = installed(&[root]).0.into_iter().find(|plugin| plugin.manifest.name == *name);
    if let Some(newer) = loaded.map(|plugin| plugin.manifest.version).filter(|loaded| loaded != version) {
        warn!("workers load the newer {name} {newer}: remove it with `tidelog plugin uninstall {name}@{newer}`");
    }

    let (dir, sha256, classes) =
        (store.dir_of(&staged.manifest), &staged.checksum.sha256, Entry::of(&staged.manifest).classes);
    let is_verified = matches!(source, Source::Archive { sha256: Some(_), .. });
    let mut out = output::stdout();
    if args.json {
        let value = json!({
            "name": name, "version": version, "license": license, "classes": classes, "dir": dir.to_string_lossy(),
            "sha256": sha256, "verified": is_verified, "installed": is_new,
        });
        print_json(&mut out, &value)?;
    } else {
        match is_new {
            true => writeln!(out, "installed {name} {version} in {}", dir.display())?,
            false => writeln!(out, "{name} {version} is already installed in {}", dir.display())?,
        }
        writeln!(out, "  license  {license}")?;
        writeln!(out, "  sha256   {sha256}{}", if is_verified { " (verified)" } else { "" })?;
        writeln!(out, "  classes  {}", classes.join(", "))?;
        if is_new {
            writeln!(out, "Restart running workers to load it.")?;
        }
    }
    Ok(out.flush()?)
}

fn print_bundled(entry: &Entry, dir: &Path, is_json: bool) -> Result<(), CommandError> {
    let Entry { name, version, license, classes, .. } = entry;
    let value = json!({
        "name": name, "version": version, "license": license, "classes": classes, "dir": dir.to_string_lossy(),
        "sha256": null, "verified": false, "installed": false,
    });
    print_result(is_json, &value, &format!("{name} {version} is already installed in {}", dir.display()))
}

pub(super) fn uninstall(args: &UninstallArgs) -> Result<(), CommandError> {
    let (root, (name, version)) = (args.dir.dir()?, name_and_version(&args.plugin)?);
    let mut removed = Vec::new();
    if root.join(name).exists() {
        let result = Store::open(&root).and_then(|store| store.uninstall(name, version.as_ref()));
        removed = result.map_err(|error| format!("cannot uninstall {name}: {error}"))?;
    }
    if removed.is_empty() {
        let (plugin, root) = (&args.plugin, root.display());
        return Err(format!("{plugin} is not installed in {root}: see `tidelog plugin list`").into());
    }
    removed.iter().try_for_each(|version| {
        let value = json!({"name": name, "version": version, "uninstalled": true});
        print_result(args.json, &value, &format!("uninstalled {name} {version}"))
    })
}
