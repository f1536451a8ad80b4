//! Properties from a file and from flags. A script takes those that it applies, so that the rest can be reported.

use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;

use tidelog_service::text_file;

/// The values may be passwords, so this type has no `Debug`.
pub(super) struct Properties(pub(super) BTreeMap<String, String>);

impl Properties {
    /// Reads `file`, and puts `overrides` on top.
    pub(super) fn read(file: Option<&Path>, overrides: &[(String, String)]) -> Result<Self, String> {
        let entries = file.map(text_file::read_properties).transpose().map_err(|error| error.to_string())?;
        Ok(Self(entries.into_iter().flatten().chain(overrides.iter().cloned()).collect()))
    }

    /// Sets a property if the flag that stands for it was given.
    pub(super) fn set_from_flag(&mut self, key: &str, value: Option<impl ToString>) {
        self.0.extend(value.map(|value| (key.to_owned(), value.to_string())));
    }

    /// Takes a value as it is, since a separator can be white space.
    pub(super) fn take_text(&mut self, key: &str, default: &str) -> String {
        self.0.remove(key).unwrap_or_else(|| default.to_owned())
    }

    /// Takes a value without the white space around it. An empty value counts as unset.
    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    pub(super) fn take_number<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, String> {
        let parse = |value: String| {
            value.parse().map_err(|_| format!("invalid value {value} for {key}: must be a number of 0 or more"))
        };
        self.take(key).map(parse).transpose()
    }

    pub(super) fn take_bool(&mut self, key: &str, default: bool) -> Result<bool, String> {
        let Some(value) = self.take(key) else { return Ok(default) };
        value.to_lowercase().parse().map_err(|_| format!("invalid value {value} for {key}: must be true or false"))
    }

    /// Fails if one of these keys is set. Each has a hint.
    pub(super) fn refuse(&mut self, keys: &[(&str, &str)]) -> Result<(), String> {
        match keys.iter().find(|(key, _)| self.take(key).is_some()) {
            Some((key, hint)) => Err(format!("the property {key} is not supported: {hint}")),
            None => Ok(()),
        }
    }

    /// Warns of the properties that were not taken. `owner` is what they were meant for.
    pub(super) fn warn_of_rest(self, owner: &str) {
        // A stray line of a password or a private key is parsed as a key, usually without a value. Do not log it.
        let settings = self.0.into_iter().filter(|(_, value)| !matches!(value.as_str(), "" | "="));
        let keys: Vec<String> = settings.map(|(key, _)| key).collect();
        if !keys.is_empty() {
            tidelog_service::warn!("ignoring properties that {owner} does not use: {}", keys.join(", "));
        }
    }
}
