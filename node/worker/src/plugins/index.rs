//! The index: a JSON file that lists versions of plugins, with the location and checksum of each archive.
//!
//! An entry that this version cannot read is skipped with a warning, so that one index can serve several releases.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use semver::Version;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tidelog_sdk::protocol::{self, Manifest, check_name, native_platform};
use tidelog_service::warn;

use super::checksum::{Checksum, parse_sha256};
use super::location::{Location, LocationError};

/// The name of the index in a directory.
pub const INDEX_FILE: &str = "index.json";
const INDEX_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The reason that an index cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    #[error(transparent)]
    Location(#[from] LocationError),
    #[error("could not read the index {0} ({1}): check the location, and try again")]
    Read(String, io::Error),
    #[error("{0} is not a plugin index ({1}): an index is a JSON object with a list named \"plugins\"")]
    Format(String, String),
    #[error("could not write the index {0} ({1}): check the free space and the permissions")]
    Write(PathBuf, io::Error),
}

/// An archive of a plugin for one platform.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Archive {
    /// Absolute, or relative to the index.
    pub url: String,
    pub size: u64,
    pub sha256: String,
}

/// One version of a plugin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub name: String,
    pub version: String,
    #[serde(default)]
    pub description: String,
    pub license: String,
    pub(crate) protocol: u32,
    #[serde(default)]
    pub classes: Vec<String>,
    /// By platform, or under `any`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) archives: BTreeMap<String, Archive>,
    /// A project to build if no archive fits, relative to the index. Only a local index can have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

impl Entry {
    /// Describes a plugin, without a way to get it.
    pub fn of(manifest: &Manifest) -> Self {
        let Manifest { name, version, description, license, protocol, connectors, .. } = manifest.clone();
        let classes = connectors.into_iter().map(|connector| connector.class).collect();
        Self { name, version, description, license, protocol, classes, archives: BTreeMap::new(), source: None }
    }

    /// Describes a plugin and its archive.
    pub fn of_archive(manifest: &Manifest, url: String, Checksum { size, sha256 }: Checksum) -> Self {
        Self { archives: [(manifest.platform.clone(), Archive { url, size, sha256 })].into(), ..Self::of(manifest) }
    }

    fn parse(json: &Json, is_local: bool) -> Result<(Version, Self), String> {
        let mut entry = Self::deserialize(json).map_err(|error| error.to_string())?;
        check_name(&entry.name).map_err(|error| error.to_string())?;
        let version = Version::parse(&entry.version).map_err(|error| format!("invalid version: {error}"))?;
        for archive in entry.archives.values_mut() {
            archive.sha256 = parse_sha256(&archive.sha256)?;
        }
        // Building runs code that has no checksum, so a server must not be able to ask for it.
        entry.source.take_if(|_| !is_local);
        Ok((version, entry))
    }

    /// Returns the archive for this machine.
    pub fn archive(&self) -> Option<&Archive> {
        self.archives.get(&native_platform()).or_else(|| self.archives.get("any"))
    }

    /// Returns the reason that this version cannot be installed here.
    pub fn obstacle(&self) -> Option<String> {
        if self.protocol != protocol::VERSION {
            Some(format!("needs plugin protocol {}, and this tidelog has {}", self.protocol, protocol::VERSION))
        } else if self.archive().is_none() && self.source.is_none() {
            Some(format!("has no archive for {}", native_platform()))
        } else {
            None
        }
    }

    /// Returns the first field in which a manifest contradicts this entry, with both values.
    pub fn mismatch(&self, manifest: &Manifest) -> Option<String> {
        let fields = [
            ("name", &self.name, &manifest.name),
            ("version", &self.version, &manifest.version),
            ("license", &self.license, &manifest.license),
        ];
        let (field, stated, actual) = fields.into_iter().find(|(_, stated, actual)| stated != actual)?;
        Some(format!("the index states the {field} {stated}, but the plugin has {actual}: tell the index's maintainer"))
    }
}

/// The valid entries of an index.
pub struct Index {
    /// The location after any redirects, against which the entries' references are resolved.
    pub location: Location,
    /// In order of names. The versions of a name have the releases first and then the pre-releases, each from the
    /// newest to the oldest.
    pub entries: Vec<Entry>,
}

impl Index {
    /// Reads an index. A directory, or a URL that ends with `/`, stands for the `index.json` in it.
    pub fn read(location: &Location, allow_http: bool) -> Result<Self, IndexError> {
        let location = match location {
            Location::Path(path) if path.is_dir() => Location::Path(path.join(INDEX_FILE)),
            Location::Url(url) if url.path().ends_with('/') => location.join(INDEX_FILE, allow_http)?,
            _ => location.clone(),
        };
        let (document, location) = read_document(&location, allow_http)?;
        let mut entries = Vec::new();
        for (json, number) in document["plugins"].as_array().into_iter().flatten().zip(1..) {
            match Entry::parse(json, matches!(location, Location::Path(_))) {
                Ok(entry) => entries.push(entry),
                Err(why) => warn!("skipping entry {number} of the index {location}: {why}"),
            }
        }
        entries
            .sort_by_cached_key(|(version, it)| (it.name.clone(), !version.pre.is_empty(), Reverse(version.clone())));
        Ok(Self { location, entries: entries.into_iter().map(|(_, entry)| entry).collect() })
    }

    /// Returns the versions of a plugin, with the preferred one first.
    pub fn versions(&self, name: &str) -> Vec<&Entry> {
        self.entries.iter().filter(|entry| entry.name == name).collect()
    }

    /// Returns the version that `install` chooses among `versions`, or the first if none can be installed.
    pub fn preferred<'a>(versions: &[&'a Entry]) -> Option<&'a Entry> {
        versions.iter().find(|entry| entry.obstacle().is_none()).or(versions.first()).copied()
    }
}

fn read_document(location: &Location, allow_http: bool) -> Result<(Json, Location), IndexError> {
    let (reader, location) = location.open(allow_http)?;
    let mut bytes = Vec::new();
    let read = reader.take(INDEX_BYTES_MAX + 1).read_to_end(&mut bytes);
    let invalid = |why: String| IndexError::Format(location.to_string(), why);
    if read.map_err(|error| IndexError::Read(location.to_string(), error))? as u64 > INDEX_BYTES_MAX {
        return Err(invalid(format!("it is larger than {INDEX_BYTES_MAX} bytes")));
    }
    let text = tidelog_text::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    let json = tidelog_text::json::strict(&text);
    let document: Json = serde_json::from_str(&json).map_err(|error| invalid(error.to_string()))?;
    if !document["plugins"].is_array() {
        return Err(invalid("it has no such list".to_owned()));
    }
    Ok((document, location))
}

/// Adds an entry to a local index, which is created if it is missing. If the index has that version, the entry replaces
/// it, and keeps its unknown fields and its archives for other platforms.
pub fn add_entry(file: &Path, entry: &Entry) -> Result<(), IndexError> {
    let mut document = json!({"plugins": []});
    if file.exists() {
        document = read_document(&Location::Path(file.to_owned()), false)?.0;
    }
    let entries = document["plugins"].as_array_mut().expect("the document has a list of plugins");
    let mut added = json!(entry);
    match entries.iter_mut().find(|old| old["name"] == entry.name && old["version"] == entry.version) {
        Some(old) => {
            keep_missing_fields(&mut added["archives"], &old["archives"]);
            keep_missing_fields(&mut added, old);
            *old = added;
        }
        None => entries.push(added),
    }
    let written = super::replace_file(file, |mut out| out.write_all(format!("{document:#}\n").as_bytes()));
    written.map_err(|error| IndexError::Write(file.to_owned(), error))
}

fn keep_missing_fields(new: &mut Json, old: &Json) {
    if let (Some(new), Some(old)) = (new.as_object_mut(), old.as_object()) {
        for (key, value) in old {
            new.entry(key).or_insert_with(|| value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::plugins::discovery::all_versions;

    #[test]
    fn index_of_the_repository_lists_its_plugins() {
        let (dir, mut warnings) = (Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("plugins"), Vec::new());
        let entry = |plugin: crate::plugins::Installed| Entry {
            source: plugin.dir.file_name().map(|name| name.to_string_lossy().into_owned()),
            ..Entry::of(&plugin.manifest)
        };
        let mut entries: Vec<Entry> = all_versions(&dir, &mut warnings).into_iter().map(entry).collect();
        let connectors = all_versions(&dir.join("../connectors"), &mut warnings).into_iter().map(entry);
        entries.extend(connectors.map(|entry| Entry { source: Some("../connectors".to_owned()), ..entry }));
        assert!(warnings.is_empty() && !entries.is_empty(), "{warnings:?}");
        assert!(entries.iter().all(|entry| !entry.classes.is_empty()), "run `tidelog plugin test` on each example");
        if std::env::var_os("TIDELOG_UPDATE_DOCS").is_some_and(|value| value == "1") {
            fs::write(dir.join(INDEX_FILE), format!("{:#}\n", json!({"plugins": entries}))).expect("a writable file");
        }
        let index = Index::read(&Location::Path(dir), false).expect("the index is valid");
        assert_eq!(index.entries, entries, "to update it: TIDELOG_UPDATE_DOCS=1 cargo test -p tidelog --lib index");
    }
}
