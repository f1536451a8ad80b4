//! A parser for Java's `Properties` format.
//!
//! A key is separated from its value by `=`, `:` or whitespace. Comment lines start with `#` or `!`, and a trailing `\`
//! continues a line. Lines end with LF, CRLF or CR. Unlike Java, the parser skips byte order marks.

use std::str::Chars;

/// A `\u` that is not followed by four hexadecimal digits. Java rejects it too.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line} has a \\u without four hexadecimal digits: write a backslash as \\\\, or use / in paths")]
pub struct MalformedEscape {
    /// The number of the line on which the setting starts, from 1.
    pub line: usize,
}

/// Returns the keys and values in file order.
///
/// # Errors
///
/// Fails on a malformed Unicode escape, as in the path `C:\users`.
pub fn read(text: &str) -> Result<Vec<(String, String)>, MalformedEscape> {
    let entry = |(joined, line): (String, usize)| match has_malformed_escape(&joined) {
        true => Err(MalformedEscape { line }),
        false => Ok(key_and_value(&joined)),
    };
    logical_lines(text).map(entry).collect()
}

/// Like [`read`], but replaces a malformed Unicode escape with U+FFFD.
pub fn parse(text: &str) -> Vec<(String, String)> {
    logical_lines(text).map(|(joined, _)| key_and_value(&joined)).collect()
}

/// Skips comments and blank lines, and joins continued lines. Each result has the number of its first line.
fn logical_lines(text: &str) -> impl Iterator<Item = (String, usize)> {
    let mut lines = tidelog_text::lines(text).zip(1..);
    std::iter::from_fn(move || {
        // A lone backslash continues an empty line, so a comment can still follow.
        let (line, number) = lines.find(|(line, _)| !matches!(*line, "" | "\\") && !line.starts_with(['#', '!']))?;
        let mut joined = line.to_owned();
        // Only an odd number of trailing backslashes continues the line.
        while joined.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            joined.pop();
            joined.push_str(lines.next().map_or("", |(line, _)| line));
        }
        Some((joined, number))
    })
}

fn key_and_value(line: &str) -> (String, String) {
    let (key, value) = split(line);
    (unescape(key), unescape(value))
}

fn has_malformed_escape(line: &str) -> bool {
    let mut rest = line.chars();
    while rest.any(|it| it == '\\') {
        if rest.next() == Some('u') && rest.clone().take(4).filter(char::is_ascii_hexdigit).count() < 4 {
            return true;
        }
    }
    false
}

/// Splits a line into its key and value.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|it: char| {
        let ends = !escaped && (matches!(it, '=' | ':') || it.is_whitespace());
        escaped = it == '\\' && !escaped;
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start();
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start())
}

/// Decodes the digits of a `\uXXXX` escape, and the following escape too if they form a surrogate pair.
fn unicode_escape(rest: &mut Chars<'_>) -> char {
    let unit = |rest: &mut Chars<'_>| u16::from_str_radix(&rest.take(4).collect::<String>(), 16).ok();
    let Some(first) = unit(rest) else { return char::REPLACEMENT_CHARACTER };
    if let Some(after) = rest.as_str().strip_prefix("\\u") {
        let mut after = after.chars();
        let second = unit(&mut after).filter(|unit| (0xdc00..0xe000).contains(unit));
        if let Some(Ok(both)) = second.and_then(|second| char::decode_utf16([first, second]).next())
            && both.len_utf16() == 2
        {
            *rest = after;
            return both;
        }
    }
    char::from_u32(first.into()).unwrap_or(char::REPLACEMENT_CHARACTER)
}

/// Decodes `\t`, `\n`, `\r`, `\f` and `\uXXXX`. Any other escaped character is taken literally.
fn unescape(text: &str) -> String {
    let (mut plain, mut rest) = (String::new(), text.chars());
    while let Some(next) = rest.next() {
        let escaped = if next == '\\' { rest.next() } else { None };
        plain.push(match escaped {
            None => next,
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\u{c}',
            Some('u') => unicode_escape(&mut rest),
            Some(other) => other,
        });
    }
    plain
}
