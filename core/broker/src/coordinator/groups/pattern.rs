//! The regular expressions with which consumers subscribe to topics.

use regex_lite::{Regex, RegexBuilder};

use crate::controller::image::Rejection;
use crate::kafka::ErrorCode;

/// The maximum length of a pattern, in bytes. librdkafka joins a whole subscription into one pattern.
pub(crate) const PATTERN_BYTES_MAX: usize = 16 * 1024;
/// The maximum size of a compiled pattern, which bounds the time to match one name. It grows with the length.
const COMPILED_BYTES_MAX: usize = 64 * 1024;
const COMPILED_BYTES_PER_BYTE: usize = 48;
/// The maximum number of named groups. A match allocates memory for each capture group in each state of the pattern.
const NAMED_GROUPS_MAX: usize = 16;

/// Compiles a pattern that must match a whole topic name.
///
/// # Errors
///
/// INVALID_REGULAR_EXPRESSION if it is malformed, unsupported or too large.
pub(crate) fn compile(pattern: &str) -> Result<Regex, Rejection> {
    let invalid = |message| Rejection::new(ErrorCode::InvalidRegularExpression, message);
    if pattern.len() > PATTERN_BYTES_MAX {
        let length = pattern.len();
        return Err(invalid(format!("SubscribedTopicRegex has {length} bytes, and the limit is {PATTERN_BYTES_MAX}.")));
    }
    let size_limit = COMPILED_BYTES_MAX + COMPILED_BYTES_PER_BYTE * pattern.len();
    let build = |text: &str| {
        let built = RegexBuilder::new(text).size_limit(size_limit).build();
        built.map_err(|why| {
            invalid(format!("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {why}."))
        })
    };
    let expanded = without_unnamed_captures(&expand_quotes(pattern));
    // The pattern must also be valid by itself, or it could close the group around it.
    let groups = build(&expanded)?.captures_len() - 1;
    if groups > NAMED_GROUPS_MAX {
        let message = format!("SubscribedTopicRegex has {groups} named groups, and the limit is {NAMED_GROUPS_MAX}.");
        return Err(invalid(message));
    }
    build(&format!("^(?:{expanded})$"))
}

/// Replaces the `(` of each unnamed capture group with `(?:`, which matches the same names.
fn without_unnamed_captures(pattern: &str) -> String {
    let mut rewritten = String::new();
    let mut letters = pattern.chars().peekable();
    // A class can contain an ASCII class, as in `[[:alpha:]_]`.
    let mut class_depth = 0_usize;
    while let Some(letter) = letters.next() {
        rewritten.push(letter);
        match letter {
            '\\' => rewritten.extend(letters.next()),
            '[' if class_depth == 0 => {
                class_depth = 1;
                // A `]` at the start of a class is a literal.
                rewritten.extend(letters.next_if_eq(&'^'));
                rewritten.extend(letters.next_if_eq(&']'));
            }
            '[' if letters.peek() == Some(&':') => class_depth += 1,
            ']' => class_depth = class_depth.saturating_sub(1),
            '(' if class_depth == 0 && letters.peek() != Some(&'?') => rewritten.push_str("?:"),
            _ => {}
        }
    }
    rewritten
}

/// Replaces each `\Q...\E` of RE2, which Java's `Pattern.quote` produces, with the escaped text.
fn expand_quotes(pattern: &str) -> String {
    let mut expanded = String::new();
    let mut rest = pattern;
    while let Some((before, escaped)) = rest.split_once('\\') {
        expanded.push_str(before);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            expanded.push_str(&regex_lite::escape(literal));
            rest = after;
        } else {
            let mut letters = escaped.chars();
            expanded.push('\\');
            expanded.extend(letters.next());
            rest = letters.as_str();
        }
    }
    expanded + rest
}
