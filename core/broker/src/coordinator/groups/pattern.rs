//! The regular expressions with which consumers subscribe to topics.

use regex_lite::{Regex, RegexBuilder};

use crate::controller::image::Rejection;
use crate::kafka::ErrorCode;
use crate::re2::{self, Subject};

/// The maximum length of a pattern, in bytes. librdkafka joins a whole subscription into one pattern.
pub(crate) const PATTERN_BYTES_MAX: usize = 16 * 1024;
/// The maximum size of a compiled pattern, which bounds the time to match one name. It grows with the length.
const COMPILED_BYTES_MAX: usize = 64 * 1024;
const COMPILED_BYTES_PER_BYTE: usize = 48;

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
    let translated = re2::translate(pattern, Subject::TopicName);
    // The pattern must also be valid by itself, or it could close the group around it.
    build(&translated)?;
    build(&format!("^(?:{translated})$"))
}
