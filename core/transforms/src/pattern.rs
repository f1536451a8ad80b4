//! The released interface to [`tidelog_pattern`], with messages as errors.

/// A compiled regular expression in Java's syntax.
#[derive(Clone, Debug)]
pub struct Pattern(tidelog_pattern::Pattern);

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    ///
    /// Fails if the pattern is invalid or uses the `U` flag. The message is meant to follow `key=value`.
    pub fn new(pattern: &str) -> Result<Self, String> {
        tidelog_pattern::Pattern::new(pattern).map(Self).map_err(|error| error.to_string())
    }

    /// Returns whether the pattern matches the entire text.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub fn is_full_match(&self, text: &str) -> Result<bool, String> {
        Ok(self.0.is_full_match(text)?)
    }
}
