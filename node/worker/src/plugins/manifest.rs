//! Reads `plugin.json` from a directory.

use std::path::{Path, PathBuf};

use semver::Version;
use tidelog_sdk::protocol::{MANIFEST_FILE, Manifest, ManifestError};

use crate::text_file::{self, FileError};

/// The reason that a directory has no usable manifest.
#[derive(Debug, thiserror::Error)]
pub enum ReadManifestError {
    #[error("{0} has no {MANIFEST_FILE}: pass a plugin's directory, or create one with `tidelog plugin new`")]
    Missing(PathBuf),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{0}: {1}")]
    Invalid(PathBuf, InvalidManifest),
}

/// The reason that a text is not a manifest.
#[derive(Debug, thiserror::Error)]
pub enum InvalidManifest {
    #[error(transparent)]
    Content(#[from] ManifestError),
    #[error("invalid version {0:?} ({1}): must be a semantic version, such as \"1.2.0\"")]
    Version(String, semver::Error),
}

/// Reads and checks the manifest of the plugin in `dir`.
pub fn read_manifest(dir: &Path) -> Result<Manifest, ReadManifestError> {
    let file = dir.join(MANIFEST_FILE);
    if file.try_exists().is_ok_and(|exists| !exists) {
        return Err(ReadManifestError::Missing(dir.to_owned()));
    }
    parse(&text_file::read(&file)?).map_err(|error| ReadManifestError::Invalid(file, error))
}

/// Parses a manifest, which may have comments and trailing commas.
pub(super) fn parse(text: &str) -> Result<Manifest, InvalidManifest> {
    let manifest = Manifest::parse(tidelog_text::json::strict(text).as_bytes())?;
    match Version::parse(&manifest.version) {
        Ok(_) => Ok(manifest),
        Err(error) => Err(InvalidManifest::Version(manifest.version, error)),
    }
}

/// Returns the version of a manifest that this module has read.
pub(super) fn version(manifest: &Manifest) -> Version {
    Version::parse(&manifest.version).expect("the version was checked when the manifest was read")
}
