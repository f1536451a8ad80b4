//! The errors for invalid schemas and values.

use std::fmt;

use tidelog_text::avro::DecodeError;

use crate::limits::{NAME_BYTES_MAX, SCHEMA_BYTES_MAX, SCHEMA_DEPTH_MAX, VALUE_DEPTH_MAX};

/// The most characters of the user's text that a message quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// The reason that a text is not a usable schema.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SchemaError {
    /// The text breaks the rules of its format, as described.
    #[error("{0}")]
    Invalid(String),
    /// The text has this many bytes.
    #[error("the schema has {0} bytes, but at most {SCHEMA_BYTES_MAX} are allowed: split it with references")]
    TooLarge(usize),
    /// Types are nested too deeply.
    #[error("the schema is nested more than {SCHEMA_DEPTH_MAX} levels deep: define the inner types separately")]
    TooDeep,
}

impl SchemaError {
    /// Adds the part of the schema in which the error is.
    pub(crate) fn within(self, place: impl fmt::Display) -> Self {
        match self {
            Self::Invalid(message) => Self::Invalid(format!("{place}: {message}")),
            other => other,
        }
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> SchemaError {
    SchemaError::Invalid(message.into())
}

pub(crate) fn validate_name_length(name: &str) -> Result<(), SchemaError> {
    if name.len() > NAME_BYTES_MAX {
        return Err(invalid(format!("the name {} is longer than {NAME_BYTES_MAX} bytes", excerpt(name))));
    }
    Ok(())
}

/// Shortens a text for a message.
pub(crate) fn excerpt(text: impl fmt::Display) -> String {
    let mut text = text.to_string();
    if let Some((end, _)) = text.char_indices().nth(QUOTED_CHARS_MAX) {
        text.replace_range(end.., "...");
    }
    text
}

/// The reason that a value cannot be decoded or encoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ValueError {
    /// From the innermost field to the outermost.
    path: Vec<String>,
    message: String,
}

impl ValueError {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { path: Vec::new(), message: message.into() }
    }

    pub(crate) fn too_deep() -> Self {
        Self::new(format!("the value is nested more than {VALUE_DEPTH_MAX} levels deep"))
    }

    pub(crate) fn too_large() -> Self {
        Self::new("the value expands to too many items")
    }

    /// Adds the field, key or index that holds the value.
    pub(crate) fn within(mut self, part: impl fmt::Display) -> Self {
        self.path.push(excerpt(part));
        self
    }
}

impl From<DecodeError> for ValueError {
    #[cold]
    fn from(error: DecodeError) -> Self {
        Self::new(error.to_string())
    }
}

impl fmt::Display for ValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            let path: Vec<&str> = self.path.iter().rev().map(String::as_str).collect();
            write!(f, "{}: ", excerpt(path.join(".")))?;
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for ValueError {}
