//! Regular expressions in the syntax of `java.util.regex`, for all settings that have one.
//!
//! Every setting accepts the same syntax, including look-around, backreferences, `\Q...\E` and classes such as
//! `\p{Alpha}`. Settings differ only in how they treat characters outside ASCII: see [`Mode`]. Backtracking is limited,
//! and a match that exceeds the limit is an error.
//!
//! ```
//! let pattern = tidelog_pattern::Pattern::new(r"(?!tmp)\p{Lower}+")?;
//! assert!(pattern.is_full_match("orders")? && !pattern.is_full_match("tmpx")?);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod rewrite;
mod syntax;

use fancy_regex::{Regex, RegexBuilder};

pub use rewrite::{InvalidReplacement, Rewrite};
pub use syntax::translate;

/// The meaning of character classes and case-insensitive matching outside ASCII.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// For the names of topics and groups. `\w`, `\d`, `\s`, `\b` and `(?i)` cover Unicode, and classes such as
    /// `\p{Alpha}` cover ASCII.
    Standard,
    /// Java's default: all of these cover ASCII. The exception is `(?i)` in a pattern that needs more than the common
    /// syntax, such as look-around or `\p{...}`, where it covers Unicode.
    Ascii,
    /// Like Java's `UNICODE_CHARACTER_CLASS`: all of these cover Unicode.
    Unicode,
    /// Like [`Mode::Unicode`], and letters match in any case.
    UnicodeAnyCase,
}

/// A pattern that cannot be compiled. The message is meant to follow `KEY=VALUE`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidPattern {
    /// The syntax is wrong, for the given reason.
    #[error("is not a valid regular expression ({0})")]
    Syntax(String),
    /// The pattern has `(?U)`.
    #[error("uses the unsupported flag U: remove it")]
    UnicodeFlag,
}

/// A match that exceeded the backtracking limit, so that its result is unknown.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the pattern is too expensive to match against {text:?} ({cause}): simplify it")]
pub struct TooExpensive {
    text: String,
    cause: String,
}

impl TooExpensive {
    fn new(text: &str, cause: &fancy_regex::Error) -> Self {
        Self { text: text.to_owned(), cause: cause.to_string() }
    }
}

impl From<TooExpensive> for String {
    fn from(error: TooExpensive) -> Self {
        error.to_string()
    }
}

/// A compiled pattern that matches whole texts.
#[derive(Clone, Debug)]
pub struct Pattern(Engine);

#[derive(Clone, Debug)]
enum Engine {
    /// Needs linear time, and knows only ASCII classes and the common syntax.
    Linear(regex_lite::Regex),
    Backtracking(Regex),
}

impl Pattern {
    /// Compiles a pattern in [`Mode::Standard`].
    ///
    /// # Errors
    ///
    /// Fails if the pattern is invalid or uses the `U` flag.
    pub fn new(pattern: &str) -> Result<Self, InvalidPattern> {
        Self::with_mode(pattern, Mode::Standard)
    }

    /// Compiles a pattern.
    ///
    /// # Errors
    ///
    /// Fails if the pattern is invalid, or uses the `U` flag in [`Mode::Standard`].
    pub fn with_mode(pattern: &str, mode: Mode) -> Result<Self, InvalidPattern> {
        let anchored = |pattern: &str| format!(r"\A(?:{pattern})\z");
        if mode == Mode::Ascii
            && !syntax::needs_translation(pattern)
            && let Ok(regex) = regex_lite::Regex::new(&anchored(pattern))
        {
            return Ok(Self(Engine::Linear(regex)));
        }
        let translated = syntax::translate(pattern, mode);
        if mode == Mode::Standard {
            if syntax::has_unicode_flag(pattern) {
                return Err(InvalidPattern::UnicodeFlag);
            }
            // The enclosing group could balance stray parentheses.
            compile(&translated, mode)?;
        }
        compile(&anchored(&translated), mode).map(|regex| Self(Engine::Backtracking(regex)))
    }

    /// Returns whether the pattern matches the entire text.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub fn is_full_match(&self, text: &str) -> Result<bool, TooExpensive> {
        match &self.0 {
            Engine::Linear(regex) => Ok(regex.is_match(text)),
            Engine::Backtracking(regex) => regex.is_match(text).map_err(|cause| TooExpensive::new(text, &cause)),
        }
    }
}

/// Returns a pattern that matches exactly `text`.
pub fn escape(text: &str) -> String {
    fancy_regex::escape(text).into_owned()
}

/// Splits a list of patterns at the commas that are neither escaped nor in brackets, and drops the empty items. The
/// brackets inside a character class count too, except in [`Mode::Ascii`].
pub fn split(list: &str, mode: Mode) -> impl Iterator<Item = &str> {
    let mut depth = 0_usize;
    let mut class_depth = 0_usize;
    let mut is_escaped = false;
    // The last unescaped `[` and what has followed it, while that is at most a `^`. A `]` there is a literal.
    let mut class_start = "";
    let is_separator = move |character| {
        let previous = std::mem::take(&mut class_start);
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '[' if mode == Mode::Ascii => {
                class_depth += 1;
                class_start = "[";
            }
            '^' if previous == "[" => class_start = "[^",
            ']' if class_depth > 0 && previous.is_empty() => class_depth -= 1,
            _ if class_depth > 0 => {}
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => return character == ',' && depth == 0,
        }
        false
    };
    list.split(is_separator).map(str::trim).filter(|item| !item.is_empty())
}

fn compile(translated: &str, mode: Mode) -> Result<Regex, InvalidPattern> {
    // A state machine matches topic names, and must not stall.
    let backtracks_max = if mode == Mode::Standard { 100_000 } else { 1_000_000 };
    let flags = if mode == Mode::UnicodeAnyCase { "(?i)" } else { "" };
    let built = RegexBuilder::new(&format!("{flags}{translated}")).backtrack_limit(backtracks_max).build();
    built.map_err(|error| InvalidPattern::Syntax(error.to_string()))
}
