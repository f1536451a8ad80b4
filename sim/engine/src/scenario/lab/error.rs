//! The error for a mistake in a lab file.

use std::fmt;

/// The most names that a message lists.
const LISTED_MAX: usize = 24;
/// The most characters of a user's text that a message repeats.
const QUOTED_MAX: usize = 80;

/// A mistake in a lab file, in a saved lab run, or in a value that overrides one of their keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LabError {
    line: usize,
    message: String,
}

impl LabError {
    /// Creates an error in `line`, which is 0 for a value that does not come from a file.
    pub(crate) fn new(line: usize, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }

    pub(crate) fn with_suffix(self, suffix: &str) -> Self {
        Self { message: self.message + suffix, ..self }
    }

    /// Returns the line of the mistake, from 1, if it is in the file.
    pub fn line(&self) -> Option<usize> {
        (self.line > 0).then_some(self.line)
    }
}

impl fmt::Display for LabError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line() {
            write!(f, "line {line}: ")?;
        }
        f.write_str(&tidelog_text::escape(&self.message))
    }
}

impl std::error::Error for LabError {}

/// Why a value is invalid, as a clause that follows the value and its key.
#[derive(Debug)]
pub(crate) struct Invalid(pub(crate) String);

/// Quotes a user's text for a message, and shortens it if it is long.
pub(crate) fn quoted(text: &str) -> String {
    let start: String = text.chars().take(QUOTED_MAX).collect();
    if start.len() < text.len() { format!("`{start}...`") } else { format!("`{text}`") }
}

/// Suggests the nearest of the `known` names, or lists them if none is near.
pub(crate) fn suggestion(name: &str, known: &[impl AsRef<str>]) -> String {
    let known: Vec<&str> = known.iter().map(AsRef::as_ref).collect();
    if let Some(nearest) = tidelog_config::definition::nearest(name, &known) {
        return format!("did you mean `{nearest}`?");
    }
    if known.len() <= LISTED_MAX && !known.is_empty() {
        return format!("expected one of {}", known.join(", "));
    }
    let start: String = name.chars().take(QUOTED_MAX).collect();
    let prefix = format!("{start}_");
    if let Some(longer) = known.iter().find(|known| known.starts_with(&prefix)) {
        return format!("did you mean `{longer}`?");
    }
    match known.iter().min_by_key(|known| strsim::osa_distance(&start, known)) {
        Some(nearest) => format!("the nearest name is `{nearest}`"),
        None => "the file declares none".to_owned(),
    }
}
