//! The arguments that several subcommands share: the plugin's name, the plugin directory and the index.

use std::path::{Path, PathBuf};

use clap::Args;
use semver::Version;
use tidelog_sdk::protocol::check_name;
use tidelog_spi::definition::nearest;

use super::default_index;
use tidelog_worker::plugins::discovery::{self, HOME_VARIABLE};
use tidelog_worker::plugins::index::Index;
use tidelog_worker::plugins::location::Location;

/// The flag that selects the directory of installed plugins.
#[derive(Clone, Debug, Args)]
pub(super) struct DirFlags {
    /// Use the plugins in this directory, which a worker finds through plugin.path [default: TIDELOG_PLUGIN_DIR, or
    /// ~/.tidelog/plugins]
    #[arg(long, value_name = "DIR")]
    plugin_dir: Option<PathBuf>,
}

impl DirFlags {
    pub(super) fn is_default(&self) -> bool {
        self.plugin_dir.is_none()
    }

    pub(super) fn dir(&self) -> Result<PathBuf, String> {
        let dir = self.plugin_dir.clone().or_else(discovery::home);
        dir.ok_or_else(|| format!("this user has no home directory: pass --plugin-dir, or set {HOME_VARIABLE}"))
    }
}

/// The flags that select an index.
#[derive(Clone, Debug, Args)]
pub(super) struct IndexFlags {
    /// Use the index at this path or URL [default: the plugins beside this program, or those in its sources]
    #[arg(long, env = "TIDELOG_PLUGIN_INDEX", hide_env_values = true, value_name = "PATH|URL")]
    index: Option<String>,
    /// Accept http:// URLs of other machines, although anyone on the network can then replace the plugin
    #[arg(long)]
    pub(super) allow_http: bool,
}

impl IndexFlags {
    pub(super) fn configured(&self) -> Option<&str> {
        self.index.as_deref().filter(|index| !index.is_empty())
    }

    pub(super) fn read(&self) -> Result<Index, String> {
        let Some(text) = self.configured() else { return default_index::read(self.allow_http) };
        let location = Location::parse(text).map_err(|error| format!("--index: {error}"))?;
        Index::read(&location, self.allow_http).map_err(|error| error.to_string())
    }
}

/// Whether an argument is meant as `NAME` or `NAME@VERSION`, and not as a path or URL.
pub(super) fn is_name(text: &str) -> bool {
    let looks_like_path = text.contains('/') || text.split('@').next().unwrap_or_default().contains('.');
    !looks_like_path && (name_and_version(text).is_ok() || !Path::new(text).exists())
}

/// Splits `NAME` or `NAME@VERSION`.
pub(super) fn name_and_version(text: &str) -> Result<(&str, Option<Version>), String> {
    let (name, version) = text.split_once('@').map_or((text, None), |(name, version)| (name, Some(version)));
    check_name(name).map_err(|error| error.to_string())?;
    let invalid = |_| format!("invalid version in {text}: give a whole version, such as {name}@1.2.0");
    Ok((name, version.map(Version::parse).transpose().map_err(invalid)?))
}

/// Returns the error for a name that an index lacks.
pub(super) fn not_in_index(index: &Index, name: &str) -> String {
    let names: Vec<&str> = index.entries.iter().map(|entry| entry.name.as_str()).collect();
    let hint = match nearest(name, &names) {
        _ if discovery::has_manifest(name.as_ref()) => format!("write ./{name} for the directory with that name"),
        Some(suggestion) => format!("did you mean {suggestion}?"),
        None => "list its plugins with `tidelog plugin search`, or pass another --index".to_owned(),
    };
    format!("the index {} has no plugin {name}: {hint}", index.location)
}
