//! A parser for Java's `Properties` format.
//!
//! A key is separated from its value by `=`, `:` or whitespace. Comment lines start with `#` or `!`, and a trailing `\`
//! continues a line.

use std::str::Chars;

/// Returns the keys and values in file order. Malformed input is parsed leniently and never causes an error.
pub fn parse(text: &str) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    let mut lines = text.lines().map(str::trim_start);
    while let Some(line) = lines.next() {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = line.to_owned();
        // Only an odd number of trailing backslashes continues the line.
        while joined.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            joined.pop();
            joined.push_str(lines.next().unwrap_or_default());
        }
        let (key, value) = split(&joined);
        settings.push((unescape(key), unescape(value)));
    }
    settings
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
