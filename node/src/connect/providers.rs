//! Resolves config provider references (KIP-297): properties files, directories and environment variables.

use std::collections::BTreeSet;
use std::path::Path;
use std::{env, fs, io};

use tidelog_core::connect::{ProviderValues, Reference, properties};

/// Reads the current value of each reference.
pub(super) fn look_up(references: BTreeSet<Reference>) -> ProviderValues {
    references.into_iter().map(|reference| (reference.clone(), value(&reference))).collect()
}

fn value(reference: &Reference) -> Result<String, String> {
    let read = |path: &Path| {
        let text = match fs::metadata(path) {
            // Reading a device or a pipe might never finish.
            Ok(known) if !known.is_file() => Err(io::Error::other("not a regular file")),
            Ok(_) => fs::read_to_string(path),
            Err(error) => Err(error),
        };
        text.map_err(|error| format!("could not read {} ({error}): check the path and its permissions", path.display()))
    };
    match reference {
        Reference::File { path, key } => {
            let entries = properties::parse(&read(Path::new(path))?);
            let found = entries.into_iter().rev().find(|(known, _)| known == key);
            found
                .map(|(_, value)| value)
                .ok_or_else(|| format!("key {key} is missing from {path}: add it to that file"))
        }
        Reference::Directory { path, name } => read(&Path::new(path).join(name)),
        Reference::Environment { name } => {
            let found = env::var_os(name)
                .ok_or_else(|| format!("environment variable {name} is not set: set it for the worker"))?;
            found
                .into_string()
                .map_err(|_| format!("environment variable {name} is not valid UTF-8: correct its value"))
        }
    }
}
