//! Defines and reads the settings of a connector that takes over the configs of a Java connector.
//!
//! A connector has one function that reads its settings with a [`reader`]. `validate` passes the result to [`errors`],
//! and `open` converts its errors with [`invalid`].

pub use tidelog_config::{ConfigError, ConfigErrors, Reader};
use tidelog_sdk::{Config, Descriptor, Error, Importance, Key, KeyType};

/// A value, or the settings that are invalid.
pub type Checked<T> = Result<T, ConfigErrors>;

/// Returns a reader of a config, which includes the defaults of its keys.
pub fn reader(config: &Config) -> Reader<'_> {
    Reader::new(config.iter())
}

/// Returns the result of `validate`.
pub fn errors<T>(checked: Checked<T>) -> Vec<tidelog_sdk::ConfigError> {
    let errors = checked.err().unwrap_or_default();
    errors.iter().map(|error| tidelog_sdk::ConfigError::new(error.key(), error.to_string())).collect()
}

/// Returns the error of `open`.
pub fn invalid(errors: ConfigErrors) -> Error {
    let messages: Vec<_> = errors.iter().map(|error| ConfigError::named(error.key(), &error.to_string())).collect();
    Error::config(messages.join("; "))
}

/// Returns whether the worker skips the connector's bad records.
pub fn tolerates_errors(config: &Reader<'_>) -> bool {
    config.get("errors.tolerance").is_some_and(|it| it.eq_ignore_ascii_case("all"))
}

/// Adds keys to a descriptor.
pub fn with_keys(descriptor: Descriptor, keys: impl IntoIterator<Item = Key>) -> Descriptor {
    keys.into_iter().fold(descriptor, Descriptor::key)
}

/// Defines an optional string.
pub fn string(name: &str, doc: &str) -> Key {
    Key::new(name, doc)
}

/// Defines an optional secret.
pub fn password(name: &str, doc: &str) -> Key {
    Key::new(name, doc).of_type(KeyType::Password)
}

/// Defines an optional comma-separated list.
pub fn list(name: &str, doc: &str) -> Key {
    Key::new(name, doc).of_type(KeyType::List)
}

/// Defines a boolean.
pub fn boolean(name: &str, default: bool, doc: &str) -> Key {
    Key::new(name, doc).of_type(KeyType::Boolean).default_value(default.to_string())
}

/// Defines an integer.
pub fn long(name: &str, default: i64, doc: &str) -> Key {
    Key::new(name, doc).of_type(KeyType::Long).default_value(default.to_string())
}

/// The settings of the original connector that are not implemented.
#[derive(Clone, Copy, Debug)]
pub struct Compatibility {
    /// Settings that cannot change the data, and are accepted with any value.
    pub ignored: &'static [&'static str],
    /// Settings with the only value that is accepted, which describes what the connector does anyway.
    pub fixed: &'static [(&'static str, &'static str)],
    /// Prefixes of settings that are refused unless they are listed above, each with a hint.
    pub refused: &'static [(&'static str, &'static str)],
}

/// The license settings in the configs of Confluent's commercial connectors.
pub const CONFLUENT_LICENSE: Compatibility = Compatibility {
    ignored: &[
        "confluent.license",
        "confluent.topic",
        "confluent.topic.bootstrap.servers",
        "confluent.topic.replication.factor",
    ],
    fixed: &[],
    refused: &[],
};

impl Compatibility {
    /// Defines the accepted settings, so that the worker does not report them as unknown.
    pub fn keys(&self) -> impl Iterator<Item = Key> + use<> {
        let ignored = self.ignored.iter().map(|name| string(name, "Ignored."));
        let fixed =
            self.fixed.iter().map(|(name, value)| string(name, "Only the default is supported.").default_value(*value));
        ignored.chain(fixed).map(|key| key.importance(Importance::Low))
    }

    /// Checks all settings that have a value. The error does not quote it, because it may be a password.
    pub fn check(&self, config: &Reader<'_>) {
        for (key, value) in config.iter().filter(|(key, value)| !value.trim().is_empty() && !self.ignored.contains(key))
        {
            if let Some((_, supported)) = self.fixed.iter().find(|(name, _)| *name == key) {
                if !value.trim().eq_ignore_ascii_case(supported) {
                    config.fail(key, format!("only {supported:?} is supported: remove the setting"));
                }
            } else if let Some((_, hint)) = self.refused.iter().find(|(prefix, _)| key.starts_with(prefix)) {
                config.fail(key, format!("this setting is not supported: {hint}"));
            }
        }
    }
}
