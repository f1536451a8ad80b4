//! A [`Reader`] of JSON, and the conversion of JSON as people edit it.

mod reader;
mod scan;

pub use reader::{Expected, Reader, SyntaxError};
pub use scan::plain_length;

use crate::is_blank;

/// Converts edited JSON to strict JSON: blanks out `//`, `#` and `/* */` comments, trailing commas, and whitespace that
/// JSON does not allow. Strings are not changed, and a parser's errors keep their line numbers.
pub fn strict(text: &str) -> String {
    let (mut json, mut rest) = (String::with_capacity(text.len()), text);
    // The position of a comma that only blanks have followed so far.
    let mut comma = None;
    while let Some(first) = rest.chars().next() {
        let blank = blank_length(rest, first);
        if blank.is_none() && rest.starts_with("/*") {
            // The parser rejects an unterminated comment. Searching for the end of each later one would be quadratic.
            return json + rest;
        }
        let length = blank.unwrap_or_else(|| if first == '"' { string_length(rest) } else { first.len_utf8() });
        let (token, after) = rest.split_at(length);
        if blank.is_some() {
            json.extend(token.chars().map(|it| if it == '\n' { it } else { ' ' }));
        } else {
            if let (Some(at), '}' | ']') = (comma, first) {
                json.replace_range(at..=at, " ");
            }
            comma = (first == ',').then_some(json.len());
            json.push_str(token);
        }
        rest = after;
    }
    json
}

/// Returns the length of the comment or blank character that `text` starts with.
fn blank_length(text: &str, first: char) -> Option<usize> {
    if first == '#' || text.starts_with("//") {
        Some(text.find(['\n', '\r']).unwrap_or(text.len()))
    } else if let Some(comment) = text.strip_prefix("/*") {
        Some(comment.find("*/").map_or(0, |end| end + "/**/".len())).filter(|length| *length > 0)
    } else {
        is_blank(first).then(|| first.len_utf8())
    }
}

/// Returns the length of the string that `text` starts with, including its quotes.
fn string_length(text: &str) -> usize {
    let mut reader = Reader::new(text);
    reader.skip_string().map_or(text.len(), |_| reader.at)
}
