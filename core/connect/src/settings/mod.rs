//! The raw settings of a worker or connector, as they are written and with their references resolved.

mod json;
pub(super) mod providers;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use tidelog_config::{Reader, properties};

use crate::collections::{CollectTree, sorted_distinct};
use crate::time::Duration;

/// Java's largest `int`.
pub(crate) const INT_MAX: u64 = i32::MAX as u64;
/// The settings in which whitespace is part of the value. Kafka trims all others.
const UNTRIMMED: [&str; 3] = ["batch.prefix", "batch.separator", "batch.suffix"];

/// The key-value settings of a worker or connector.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Settings {
    written: BTreeMap<String, String>,
    /// The resolved values of the settings that contain config provider references.
    resolved: BTreeMap<String, String>,
    /// The keys to hide, beyond those that every worker knows to be secrets.
    pub(super) secrets: BTreeSet<String>,
}

impl Settings {
    /// Parses Java properties, a flat JSON object, or the body of `POST /connectors`: `{"name": ..., "config": {...}}`.
    /// JSON may have comments and trailing commas.
    ///
    /// # Errors
    ///
    /// Fails if the text is malformed, or if the JSON has nested values or gives two different names.
    pub fn read(text: &str) -> Result<Self, String> {
        let Some(mut object) = json::object(text).map_err(|error| error.to_string())? else {
            let mut settings = Self::default();
            let entries = properties::read(text).map_err(|error| error.to_string())?;
            entries.into_iter().for_each(|(key, value)| settings.set(&key, &value));
            return Ok(settings);
        };
        let Some(Json::Object(config)) = object.remove("config") else { return Self::of_json(object) };
        let mut settings = Self::of_json(config.into_iter().collect_map())?;
        if let Some(Json::String(name)) = object.remove("name") {
            if settings.get("name").is_some_and(|inner| inner != name.trim()) {
                return Err(format!("the name {name:?} differs from the name inside \"config\": remove one of them"));
            }
            settings.set("name", &name);
        }
        Ok(settings)
    }

    /// Converts a flat JSON object. Null values are skipped.
    ///
    /// # Errors
    ///
    /// Fails if a value is an array or an object.
    pub fn of_json(object: BTreeMap<String, Json>) -> Result<Self, String> {
        let mut settings = Self::default();
        for (key, value) in object {
            match value {
                Json::Null => {}
                Json::String(text) => settings.set(&key, &text),
                Json::Bool(_) | Json::Number(_) => settings.set(&key, &value.to_string()),
                Json::Array(_) | Json::Object(_) => {
                    return Err(format!(
                        "the value of {key:?} must be a string: put it in quotes, and separate list items with \
                         commas"
                    ));
                }
            }
        }
        Ok(settings)
    }

    /// Sets a key, replacing any previous value. Both strings are trimmed, unless whitespace is part of the value.
    pub fn set(&mut self, key: &str, value: &str) {
        let value = if UNTRIMMED.contains(&key.trim()) { value } else { value.trim() };
        self.resolved.remove(key.trim());
        self.written.insert(key.trim().to_owned(), value.to_owned());
    }

    /// Removes a setting, if it is present.
    pub fn remove(&mut self, key: &str) {
        self.written.remove(key);
        self.resolved.remove(key);
    }

    pub(super) fn extend(&mut self, others: Self) {
        others.written.iter().for_each(|(key, value)| self.set(key, value));
    }

    /// Iterates over all settings in key order, with references resolved.
    pub fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.written.iter().map(|(key, value)| (key.as_str(), self.resolved.get(key).unwrap_or(value).as_str()))
    }

    /// Returns all settings with references unresolved.
    pub fn written(&self) -> &BTreeMap<String, String> {
        &self.written
    }

    /// Returns the keys that have a different value in `others`, or are set in only one of the two.
    pub fn differing<'a>(&'a self, others: &'a Self) -> Vec<&'a str> {
        let both = self.written.keys().chain(others.written.keys());
        let both = both.filter(|key| {
            self.written.get(*key) != others.written.get(*key) || self.resolved.get(*key) != others.resolved.get(*key)
        });
        sorted_distinct(both.map(String::as_str))
    }

    /// Returns the resolved value of a key, or `None` if it is missing or empty.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.resolved.get(key).or_else(|| self.written.get(key)).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns a reader of the resolved values.
    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader::new(self.all())
    }

    /// Returns a hint to append to the error for a missing `key`, if a similar key is set. Otherwise it is empty.
    pub fn misspelling_of(&self, key: &str) -> String {
        misspelling_hint(&self.reader(), key)
    }

    /// Returns the keys that are not in `known` and start with none of `prefixes`.
    pub(super) fn unknown(&self, known: &[&str], prefixes: &[&str]) -> Vec<String> {
        let is_known = |key: &&String| known.contains(&key.as_str()) || prefixes.iter().any(|it| key.starts_with(it));
        self.written.keys().filter(|key| !is_known(key)).cloned().collect()
    }
}

/// See [`Settings::misspelling_of`].
pub(crate) fn misspelling_hint(settings: &Reader<'_>, key: &str) -> String {
    settings.misspelling_of(key).map(|other| format!("; is {other} a misspelling of {key}?")).unwrap_or_default()
}

/// Reads a positive integer, or -1 for the broker's default.
pub(crate) fn count(settings: &Reader<'_>, key: &str, max: i32) -> Option<i32> {
    if settings.get(key) == Some("-1") { Some(-1) } else { settings.optional_number(key, 1..=max) }
}

/// Reads a positive duration in milliseconds.
pub(crate) fn millis(settings: &Reader<'_>, key: &str, default: u64) -> Duration {
    Duration::from_millis(settings.optional_number(key, 1..=INT_MAX).unwrap_or(default))
}
