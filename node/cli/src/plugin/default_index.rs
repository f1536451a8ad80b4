//! Finds the index to use when none is configured. The program contains no path or URL of its sources, so the search
//! starts from where it is installed:
//!
//! 1. The archive, the Debian package and the image have their plugins beside the program.
//! 2. `cargo install` records the path, or the git URL and the commit, in `.crates2.json` beside `bin`.
//! 3. A program in the `target` directory of a clone has the clone above it.
//!
//! An index can ask to run commands, so a file counts only if no other user can have put it there.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};
use tidelog_service::{info, warn};
use url::Url;

use tidelog_worker::plugins::discovery;
use tidelog_worker::plugins::index::{Entry, Index};
use tidelog_worker::plugins::location::Location;

const INDEX_IN_CLONE: &str = "node/plugins/index.json";
const NEXT_STEP: &str = "pass --index PATH or --index URL, or set TIDELOG_PLUGIN_INDEX; node/plugins/index.json in a \
                         clone of tidelog lists the connectors and the example plugins";

/// Where `cargo install` took this program from.
#[derive(PartialEq, Eq, Debug)]
enum Origin {
    /// The directory of the package `tidelog`.
    Path(PathBuf),
    Git {
        url: String,
        commit: String,
    },
}

pub(super) fn read(allow_http: bool) -> Result<Index, String> {
    if let Some(directory) = discovery::bundled() {
        return Ok(index_of_bundled(directory));
    }
    let prefix = discovery::prefix().ok_or_else(not_configured)?;
    let file = match recorded_origin(&prefix) {
        Some(Origin::Git { url, commit }) => git_checkout(&url, &commit, &prefix)
            .map_err(|why| format!("could not get tidelog's sources at commit {commit} ({why}): {NEXT_STEP}"))?
            .join(INDEX_IN_CLONE),
        Some(Origin::Path(package)) => {
            let file = package.join("plugins/index.json");
            if !is_trusted(&file) {
                let package = package.display();
                return Err(format!("tidelog's sources in {package} are gone or belong to another user: {NEXT_STEP}"));
            }
            file
        }
        None => {
            let mut candidates = prefix.ancestors().map(|directory| directory.join(INDEX_IN_CLONE));
            candidates.find(|file| is_trusted(file)).ok_or_else(not_configured)?
        }
    };
    Index::read(&Location::Path(file), allow_http).map_err(|error| error.to_string())
}

fn not_configured() -> String {
    format!("no plugin index is configured: {NEXT_STEP}")
}

/// Whether a file exists, and it and all directories above it belong to this user or to root.
fn is_trusted(file: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    file.ancestors().all(|path| path.symlink_metadata().is_ok_and(|it| it.uid() == 0 || it.uid() == user))
}

fn index_of_bundled(directory: PathBuf) -> Index {
    let mut warnings = Vec::new();
    let mut entries = Vec::new();
    for plugin in discovery::all_versions(&directory, &mut warnings) {
        let mut entry = Entry::of(&plugin.manifest);
        entry.source = Some(plugin.dir.to_string_lossy().into_owned());
        entries.push(entry);
    }
    warnings.iter().for_each(|warning| warn!("{warning}"));
    Index { location: Location::Path(directory), entries }
}

fn recorded_origin(prefix: &Path) -> Option<Origin> {
    let file = prefix.join(".crates2.json");
    if !is_trusted(&file) {
        return None;
    }
    let record: Json = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
    record["installs"].as_object()?.keys().find_map(|package_id| parse_origin(package_id))
}

/// Parses an ID such as `tidelog 0.3.0 (git+https://host/repository?branch=main#COMMIT)`, if it is of this version.
fn parse_origin(package_id: &str) -> Option<Origin> {
    let source = package_id.strip_prefix(concat!("tidelog ", env!("CARGO_PKG_VERSION"), " ("))?.strip_suffix(')')?;
    match source.split_once('+')? {
        ("path", url) => Url::parse(url).ok()?.to_file_path().ok().map(Origin::Path),
        ("git", reference) => {
            let (url, commit) = reference.rsplit_once('#')?;
            let url = url.split_once('?').map_or(url, |(url, _)| url);
            Some(Origin::Git { url: url.to_owned(), commit: commit.to_owned() })
        }
        _ => None,
    }
}

/// Returns the root of cargo's checkout of a commit, by resolving a package that depends on it. Cargo restores the
/// checkout from its cache or fetches it again, with the user's credentials and proxy settings.
fn git_checkout(url: &str, commit: &str, prefix: &Path) -> Result<PathBuf, String> {
    // This package has the fewest dependencies.
    const PACKAGE: &str = "tidelog-text";
    const MANIFEST_IN_CLONE: &str = "/core/text/Cargo.toml";

    let project = tempfile::tempdir().map_err(|error| format!("cannot create a temporary directory: {error}"))?;
    let manifest = project.path().join("Cargo.toml");
    // A JSON string is also a TOML string.
    let text = format!(
        "[package]\nname = \"find-tidelog\"\nedition = \"2021\"\n[lib]\npath = \"lib.rs\"\n[workspace]\n\
         [dependencies]\n{PACKAGE} = {{ git = {}, rev = {} }}\n",
        json!(url),
        json!(commit)
    );
    fs::write(&manifest, text).map_err(|error| format!("cannot write {}: {error}", manifest.display()))?;
    let metadata = cargo_metadata(&manifest, prefix, true).or_else(|_| {
        info!("running cargo to fetch tidelog's sources");
        cargo_metadata(&manifest, prefix, false)
    })?;
    let package = metadata["packages"].as_array().into_iter().flatten().find(|it| it["name"] == PACKAGE);
    let root = package.and_then(|it| it["manifest_path"].as_str()?.strip_suffix(MANIFEST_IN_CLONE));
    root.map(PathBuf::from).ok_or_else(|| format!("cargo did not list {PACKAGE}"))
}

/// Runs in `directory`, because cargo would read its settings from the shared directories above a temporary one.
fn cargo_metadata(manifest: &Path, directory: &Path, is_offline: bool) -> Result<Json, String> {
    let mut command = Command::new("cargo");
    command.args(["metadata", "--format-version=1", "--manifest-path"]).arg(manifest).current_dir(directory);
    if is_offline {
        command.arg("--offline");
    } else {
        command.stderr(Stdio::inherit());
    }
    let output = command.output().map_err(|error| format!("cannot run cargo: {error}"))?;
    if !output.status.success() {
        return Err(format!("cargo failed with {}", output.status));
    }
    serde_json::from_slice(&output.stdout).map_err(|error| format!("cargo printed invalid JSON: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_is_read_from_the_package_id_of_this_version() {
        let origin = |source: &str| parse_origin(&format!("tidelog {} ({source})", env!("CARGO_PKG_VERSION")));
        let git = |url: &str| Some(Origin::Git { url: url.to_owned(), commit: "1a2b".to_owned() });
        assert_eq!(origin("git+https://host/a+b#1a2b"), git("https://host/a+b"));
        assert_eq!(origin("git+ssh://git@host/a.git?branch=x%2Fy#1a2b"), git("ssh://git@host/a.git"));
        assert_eq!(origin("path+file:///my%20clone/node"), Some(Origin::Path("/my clone/node".into())));
        assert_eq!(origin("registry+https://host/index"), None);
        assert_eq!(parse_origin("tidelog 0.1.0 (path+file:///clone/node)"), None);
    }
}
