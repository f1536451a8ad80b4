//! Resolves config provider references (KIP-297): properties files, directories and environment variables.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{env, fs, io};

use tidelog_config::definition::nearest;
use tidelog_config::providers::{ProviderValues, Reference};
use tidelog_config::{ConfigError, ConfigErrors, Reader};
use tidelog_providers::Providers;

use crate::text_file::{self, FileError};

const PROVIDERS: &str = "config.providers";
const BUILT_IN: [(&str, &str); 3] =
    [("file", "FileConfigProvider"), ("dir", "DirectoryConfigProvider"), ("env", "EnvVarConfigProvider")];

/// Resolves the references in the operator's own settings, where `file`, `dir` and `env` need not be declared.
pub fn resolve(properties: &mut BTreeMap<String, String>) -> Result<(), String> {
    let declared = properties.get(PROVIDERS).into_iter().flat_map(|list| list.split(',')).map(str::trim);
    let names: Vec<&str> = declared.chain(BUILT_IN.map(|(name, _)| name)).collect();
    let enabled = names.join(",");
    let classes = BUILT_IN.map(|(name, class)| (format!("{PROVIDERS}.{name}.class"), class));
    let mut settings: BTreeMap<&str, &str> = classes.iter().map(|(key, class)| (key.as_str(), *class)).collect();
    settings.extend(properties.iter().map(|(key, value)| (key.as_str(), value.trim())));
    settings.insert(PROVIDERS, &enabled);
    let reader = Reader::new(settings);
    let mut providers = reader.finish(Providers::parse(&reader))?;

    let has_reference = |value: &str| names.iter().any(|name| value.contains(&format!("${{{name}:")));
    let mut referring = properties.clone();
    referring.retain(|key, value| !key.starts_with(PROVIDERS) && has_reference(value));
    providers.set_values(look_up(providers.references(referring.values().map(String::as_str))));
    let mut errors = ConfigErrors::default();
    for (key, written) in referring {
        match providers.resolve(&written) {
            Ok(resolved) => _ = properties.insert(key, resolved.unwrap_or(written).trim().to_owned()),
            Err(why) => errors.push(ConfigError::new(&key, format!("{key}: {why}"))),
        }
    }
    errors.or_value(())?;
    Ok(())
}

/// Reads the current value of each reference.
pub fn look_up(references: BTreeSet<Reference>) -> ProviderValues {
    references.into_iter().map(|reference| (reference.clone(), value(&reference))).collect()
}

fn value(reference: &Reference) -> Result<String, String> {
    let describe = |error: FileError| error.to_string();
    match reference {
        Reference::File { path, key } => {
            let entries = read_regular(Path::new(path), text_file::read_properties).map_err(describe)?;
            if let Some((_, value)) = entries.iter().rev().find(|(known, _)| known == key) {
                return Ok(value.clone());
            }
            // A line that holds only a password is parsed as a key without a value, and must not be suggested.
            let keys: Vec<&str> = entries.iter().filter(|it| !it.1.is_empty()).map(|it| it.0.as_str()).collect();
            let hint = nearest(key, &keys).map(|other| format!("; did you mean {other}?")).unwrap_or_default();
            Err(format!("key {key} is missing from {path}: add it to that file{hint}"))
        }
        Reference::Directory { path, name } => {
            read_regular(&Path::new(path).join(name), text_file::read).map_err(describe)
        }
        Reference::Environment { name } => {
            let found = env::var_os(name)
                .ok_or_else(|| format!("environment variable {name} is not set: set it for this process"))?;
            found
                .into_string()
                .map_err(|_| format!("environment variable {name} is not valid UTF-8: correct its value"))
        }
    }
}

/// Reads `path` unless it is a device or a pipe, where the read might never finish.
fn read_regular<T>(path: &Path, read: fn(&Path) -> Result<T, FileError>) -> Result<T, FileError> {
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return Err(FileError::Unreadable(path.to_owned(), io::Error::other("not a regular file")));
    }
    read(path)
}
