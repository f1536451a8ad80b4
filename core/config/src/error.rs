//! The error for an invalid setting, and the collection of those of one config.

use std::fmt;

use crate::secret;

/// Bounds the size of a response, and the time spent on hints.
const ERRORS_MAX: usize = 100;

/// A setting that is missing, invalid or unsupported. It is displayed as one line, `PROBLEM: HINT`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigError {
    key: String,
    value: Option<String>,
    problem: String,
    hint: Option<String>,
}

impl ConfigError {
    /// Creates an error from its whole message, which must not contain a secret. The hint follows the first `: `.
    pub fn new(key: impl Into<String>, message: impl Into<String>) -> Self {
        let message = message.into();
        let (problem, hint) = message.split_once(": ").map_or((&*message, None), |(it, hint)| (it, Some(hint)));
        Self { key: key.into(), value: None, problem: problem.to_owned(), hint: hint.map(str::to_owned) }
    }

    /// Creates the error `KEY=VALUE WHY`, such as `acks=2 is invalid: must be all`. A secret value is left out.
    pub fn of_value(key: &str, value: &str, why: &str) -> Self {
        let value = shown(key, value);
        let error = Self::new(key, why);
        let setting = value.as_ref().map_or(key.to_owned(), |value| format!("{key}={value}"));
        Self { value, problem: format!("{setting} {}", error.problem), ..error }
    }

    /// Like [`Self::of_value`], in the words of a broker: ``invalid value `VALUE` for KEY: HINT``.
    pub fn invalid_value(key: &str, value: &str, hint: &str) -> Self {
        let value = shown(key, value);
        let problem = format!("invalid value `{}` for {key}", value.as_deref().unwrap_or(secret::HIDDEN));
        Self { key: key.to_owned(), value, problem, hint: Some(hint.to_owned()) }
    }

    /// Attributes a message from other code to the longest of `keys` that it mentions, or else to `fallback`.
    pub fn mentioning<'a>(message: String, keys: impl IntoIterator<Item = &'a str>, fallback: &'a str) -> Self {
        let key = keys.into_iter().filter(|key| message.contains(key)).max_by_key(|key| key.len());
        Self::new(key.unwrap_or(fallback), message)
    }

    /// Returns a message about `key` that starts with the key, for a client that shows messages without their keys.
    pub fn named(key: &str, message: &str) -> String {
        let is_named = message.strip_prefix(key).is_some_and(|rest| rest.starts_with(['=', ' ']));
        if is_named { message.to_owned() } else { format!("{key}: {message}") }
    }

    /// Returns the name of the setting.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the offending value, unless it may be a secret or the error is not about a value.
    pub fn value(&self) -> Option<&str> {
        self.value.as_deref()
    }

    /// Returns how to correct the setting, if the message has that as a part of its own.
    pub fn hint(&self) -> Option<&str> {
        self.hint.as_deref()
    }
}

fn shown(key: &str, value: &str) -> Option<String> {
    (!secret::is_secret_key(key) && !secret::has_password(value)).then(|| value.to_owned())
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.problem)?;
        self.hint.iter().try_for_each(|hint| write!(f, ": {hint}"))
    }
}

impl std::error::Error for ConfigError {}

/// The mistakes in a config, in the order in which they were found. It holds the first error of each key, for up to 100
/// keys, and is displayed as one line.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ConfigErrors(Vec<ConfigError>);

impl ConfigErrors {
    /// Adds an error, unless its key has one already.
    pub fn push(&mut self, error: ConfigError) {
        if !self.is_full() && self.get(&error.key).is_none() {
            self.0.push(error);
        }
    }

    /// Returns the value of a result, or adds its errors.
    pub fn ok<T>(&mut self, result: Result<T, impl Into<Self>>) -> Option<T> {
        result.map_err(|errors| errors.into().0.into_iter().for_each(|error| self.push(error))).ok()
    }

    /// Returns the value of a result, or adds its message as the error of `key`. Checks that share a step fail with the
    /// same message, which is added only once.
    pub fn ok_at<T>(&mut self, key: &str, result: Result<T, String>) -> Option<T> {
        if result.as_ref().is_err_and(|message| self.0.iter().any(|known| known.to_string() == *message)) {
            return None;
        }
        self.ok(result.map_err(|message| ConfigError::new(key, message)))
    }

    /// Returns the error of a key.
    pub fn get(&self, key: &str) -> Option<&ConfigError> {
        self.0.iter().find(|error| error.key == key)
    }

    /// Iterates over the errors.
    pub fn iter(&self) -> std::slice::Iter<'_, ConfigError> {
        self.0.iter()
    }

    /// Returns whether there is no error.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= ERRORS_MAX
    }

    /// Passes every text through `redact`, for secrets that only the caller can recognize.
    #[must_use]
    pub fn redact(self, redact: &dyn Fn(String) -> String) -> Self {
        let redacted = |error: ConfigError| ConfigError {
            value: error.value.clone().map(redact),
            // A secret may contain the `: ` at which the message was split.
            ..ConfigError::new(&error.key, redact(error.to_string()))
        };
        Self(self.0.into_iter().map(redacted).collect())
    }

    /// Returns `value` if there is no error.
    ///
    /// # Errors
    ///
    /// Returns the errors otherwise.
    pub fn or_value<T>(self, value: T) -> Result<T, Self> {
        if self.is_empty() { Ok(value) } else { Err(self) }
    }
}

impl From<ConfigError> for ConfigErrors {
    fn from(error: ConfigError) -> Self {
        Self(vec![error])
    }
}

impl From<ConfigError> for String {
    fn from(error: ConfigError) -> Self {
        error.to_string()
    }
}

impl From<ConfigErrors> for String {
    fn from(errors: ConfigErrors) -> Self {
        errors.to_string()
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(ConfigError::to_string).collect::<Vec<_>>().join("; "))
    }
}

impl std::error::Error for ConfigErrors {}
