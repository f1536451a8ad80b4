//! The keys and values of a broker's settings, and the parsers that several settings share.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

pub(super) use tidelog_config::value::items;
use tidelog_config::{ConfigError, properties, value};

use crate::{config_providers, text_file};

pub(super) const INT_MAX: i64 = i32::MAX as i64;

/// Broker settings as unvalidated keys and values.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct KafkaSettings(pub(super) BTreeMap<String, String>);

/// Prints only the keys, because values may be secret.
impl fmt::Debug for KafkaSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KafkaSettings").field(&self.0.keys()).finish()
    }
}

impl KafkaSettings {
    /// Reads a properties file.
    ///
    /// # Errors
    ///
    /// Returns a message for the user if the file is unreadable, empty or not text, or has a malformed escape.
    pub fn read(file: &Path) -> Result<Self, String> {
        let mut settings = Self::default();
        let text = text_file::read(file).map_err(|error| error.to_string())?;
        // A failed conversion or template leaves such a file, and the defaults would open the broker.
        if text.trim().is_empty() && file != Path::new("/dev/null") {
            let file = file.display();
            return Err(format!("{file} is empty: restore its settings, or add a comment to it to use the defaults"));
        }
        let entries = properties::read(&text).map_err(|error| format!("{}: {error}", file.display()))?;
        entries.into_iter().for_each(|(key, value)| settings.set(&key, &value));
        Ok(settings)
    }

    /// Parses text in the format of Java's `Properties`.
    pub fn parse(text: &str) -> Self {
        let mut settings = Self::default();
        properties::parse(text).into_iter().for_each(|(key, value)| settings.set(&key, &value));
        settings
    }

    /// Sets a key, replacing any earlier value.
    pub fn set(&mut self, key: &str, value: &str) {
        self.0.insert(key.trim().to_owned(), value.trim().to_owned());
    }

    /// Removes a key.
    pub(crate) fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// Replaces references such as `${file:PATH:KEY}` and `${env:NAME}` with their values.
    pub fn resolve_references(&mut self) -> Result<(), String> {
        config_providers::resolve(&mut self.0)
    }

    /// Returns a value. An empty value counts as unset.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Parses a value that is not secret. The error of `parse` is the reason that it is invalid.
    pub(super) fn parsed<T>(
        &self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, ConfigError> {
        self.get(key)
            .map(|value| parse(value).map_err(|reason| ConfigError::invalid_value(key, value, &reason)))
            .transpose()
    }

    /// Parses a boolean that is false by default.
    pub(super) fn flag(&self, key: &str) -> Result<bool, ConfigError> {
        self.parsed(key, boolean).map(Option::unwrap_or_default)
    }

    /// Parses an integer from `min` to Java's largest `int`.
    pub(super) fn count(&self, key: &str, min: u32) -> Result<Option<u32>, ConfigError> {
        self.parsed(key, |value| integer(value, min.into(), INT_MAX).map(|number| number as u32))
    }
}

/// The prefix of the settings that apply to one listener.
pub(super) fn listener_prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_ascii_lowercase())
}

pub(super) fn boolean(value: &str) -> Result<bool, String> {
    value::boolean(value).ok_or_else(|| "must be true or false".to_owned())
}

pub(super) fn integer(value: &str, min: i64, max: i64) -> Result<i64, String> {
    value::number(value, &(min..=max)).ok_or_else(|| format!("must be an integer from {min} to {max}"))
}
