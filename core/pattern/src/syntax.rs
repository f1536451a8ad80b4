//! Translates the parts of Java's syntax that `fancy-regex` lacks or reads differently.

use crate::Mode;

/// Java's POSIX character classes and their equivalents as bracket expressions.
const CLASSES: [(&str, &str); 13] = [
    ("Lower", "a-z"),
    ("Upper", "A-Z"),
    ("ASCII", r"\x00-\x7F"),
    ("Alpha", "a-zA-Z"),
    ("Digit", "0-9"),
    ("Alnum", "a-zA-Z0-9"),
    ("Punct", r"!-/:-@\[-`{-~"),
    ("Graph", "!-~"),
    ("Print", " -~"),
    ("Blank", r" \t"),
    ("Cntrl", r"\x00-\x1F\x7F"),
    ("XDigit", "0-9a-fA-F"),
    ("Space", r"\s"),
];

/// Escapes that `fancy-regex` applies to all of Unicode, and their equivalents for ASCII.
const ASCII_ESCAPES: [(&str, &str); 8] = [
    (r"\d", "[0-9]"),
    (r"\D", "[^0-9]"),
    (r"\s", r"[\t-\r\x20]"),
    (r"\S", r"[^\t-\r\x20]"),
    (r"\w", "[[:word:]]"),
    (r"\W", "[^[:word:]]"),
    (r"\b", "(?:(?<=[[:word:]])(?![[:word:]])|(?<![[:word:]])(?=[[:word:]]))"),
    (r"\B", "(?:(?<=[[:word:]])(?=[[:word:]])|(?<![[:word:]])(?![[:word:]]))"),
];

/// Detects `(?U)`. It enables Unicode classes in Java, but would swap greediness in `fancy-regex`.
pub(crate) fn has_unicode_flag(pattern: &str) -> bool {
    pattern.split("(?").skip(1).any(|rest| {
        let flags = rest.bytes().take_while(|flag| flag.is_ascii_alphabetic() || *flag == b'-');
        let count = flags.clone().count();
        flags.into_iter().any(|flag| flag == b'U') && matches!(rest.as_bytes().get(count), Some(b')' | b':'))
    })
}

/// Translates `\Q...\E`, and the character classes that are restricted to ASCII in `mode`.
pub(crate) fn translate(pattern: &str, mode: Mode) -> String {
    let mut out = String::new();
    let mut rest = pattern;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        let (text, after) = escape_sequence(&rest[at..], mode);
        out.push_str(&text);
        rest = after;
    }
    out + rest
}

/// Translates the escape sequence at the start of `text`, and returns it with the text after it.
fn escape_sequence(text: &str, mode: Mode) -> (String, &str) {
    if let Some(quoted) = text.strip_prefix(r"\Q") {
        let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
        return (crate::escape(literal), after);
    }
    let is_ascii = |name: &str| matches!(mode, Mode::Standard | Mode::Ascii) || name == "XDigit";
    for (start, negation) in [(r"\p{", ""), (r"\P{", "^")] {
        if let Some((name, after)) = text.strip_prefix(start).and_then(|rest| rest.split_once('}'))
            && let Some((_, chars)) = CLASSES.iter().find(|(known, _)| *known == name && is_ascii(name))
        {
            return (format!("[{negation}{chars}]"), after);
        }
    }
    let (sequence, after) = text.split_at(text.chars().nth(1).map_or(1, |escaped| 1 + escaped.len_utf8()));
    let ascii = ASCII_ESCAPES.iter().find(|(known, _)| *known == sequence && mode == Mode::Ascii);
    (ascii.map_or(sequence, |(_, equivalent)| equivalent).to_owned(), after)
}
