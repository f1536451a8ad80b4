//! Files of settings in the syntax of Java's `Properties`: a key, `=`, `:` or a blank, and a value; `#` and `!` begin comments; a line that ends in `\`
//! goes on in the next.

use std::str::Chars;

/// The keys and values of a text, in its order. Never fails: Java's does not either.
pub fn parse(text: &str) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    let mut lines = text.lines().map(str::trim_start);
    while let Some(line) = lines.next() {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = line.to_owned();
        // A backslash behind another is one that counts.
        while whole.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            whole.pop();
            whole.push_str(lines.next().unwrap_or_default());
        }
        let (key, value) = split(&whole);
        settings.push((unescape(key), unescape(value)));
    }
    settings
}

/// The key of a line, and its value.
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

/// The character of a `\uXXXX`, or of two that make one together, as those beyond 16 bits are written.
fn coded(rest: &mut Chars<'_>) -> char {
    let unit = |rest: &mut Chars<'_>| u16::from_str_radix(&rest.take(4).collect::<String>(), 16).ok();
    let Some(first) = unit(rest) else { return char::REPLACEMENT_CHARACTER };
    if let Some(behind) = rest.as_str().strip_prefix("\\u") {
        let mut behind = behind.chars();
        let second = unit(&mut behind).filter(|unit| (0xdc00..0xe000).contains(unit));
        if let Some(Ok(both)) = second.and_then(|second| char::decode_utf16([first, second]).next())
            && both.len_utf16() == 2
        {
            *rest = behind;
            return both;
        }
    }
    char::from_u32(first.into()).unwrap_or(char::REPLACEMENT_CHARACTER)
}

/// What stands there: `\t`, `\n`, `\r`, `\f` and `\uXXXX` are characters, and any other behind a backslash is itself.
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
            Some('u') => coded(&mut rest),
            Some(other) => other,
        });
    }
    plain
}
