//! Regular expressions for topic names, compatible with `java.util.regex`.
//!
//! Topic names are ASCII, so differences in Unicode handling do not matter.

use fancy_regex::{Regex, RegexBuilder};

/// The backtracking limit. Topic names are short, so only a pathological pattern reaches it.
const BACKTRACKS_MAX: usize = 100_000;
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

/// A compiled regular expression in Java's syntax.
#[derive(Clone, Debug)]
pub struct Pattern {
    /// Matches anywhere in the text.
    part: Regex,
    /// Matches only the entire text.
    anchored: Regex,
}

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    ///
    /// Fails if the pattern is invalid or uses the `U` flag. The message is meant to follow `key=value`.
    pub fn new(pattern: &str) -> Result<Self, String> {
        if has_unicode_flag(pattern) {
            return Err("uses the unsupported flag U: remove it".to_owned());
        }
        let pattern = translated(pattern);
        let build = |pattern: &str| {
            let built = RegexBuilder::new(pattern).backtrack_limit(BACKTRACKS_MAX).build();
            built.map_err(|error| format!("is not a valid regular expression ({error})"))
        };
        // Compile the bare pattern first, because the enclosing group could balance stray parentheses.
        Ok(Self { part: build(&pattern)?, anchored: build(&format!(r"\A(?:{pattern})\z"))? })
    }

    /// Returns whether the pattern matches the entire text.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub fn is_full_match(&self, text: &str) -> Result<bool, String> {
        self.anchored.is_match(text).map_err(|error| too_long(text, &error))
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_full_match`")]
    pub fn is_all(&self, text: &str) -> Result<bool, String> {
        self.is_full_match(text)
    }

    /// Replaces the first match, which may be only part of the text.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub(crate) fn replace_first(&self, text: &str, replacement: &Replacement) -> Result<String, String> {
        let found = self.part.captures(text).map_err(|error| too_long(text, &error))?;
        let Some((groups, first)) = found.and_then(|groups| groups.get(0).map(|first| (groups, first))) else {
            return Ok(text.to_owned());
        };
        let mut out = text[..first.start()].to_owned();
        for part in &replacement.0 {
            out.push_str(match part {
                Part::Text(text) => text,
                Part::Group(group) => groups.get(*group).map_or("", |group| group.as_str()),
            });
        }
        out.push_str(&text[first.end()..]);
        Ok(out)
    }
}

fn too_long(text: &str, error: &fancy_regex::Error) -> String {
    format!("the pattern is too expensive to match against {text:?} ({error}): simplify it")
}

/// Detects `(?U)`. It enables Unicode classes in Java, but would swap greediness in `fancy-regex`.
fn has_unicode_flag(pattern: &str) -> bool {
    pattern.split("(?").skip(1).any(|rest| {
        let flags = rest.bytes().take_while(|flag| flag.is_ascii_alphabetic() || *flag == b'-');
        let count = flags.clone().count();
        flags.into_iter().any(|flag| flag == b'U') && matches!(rest.as_bytes().get(count), Some(b')' | b':'))
    })
}

/// Translates Java-specific syntax: `\Q...\E` and the POSIX character classes.
fn translated(pattern: &str) -> String {
    let mut out = String::new();
    let mut rest = pattern;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            out.push_str(&fancy_regex::escape(text));
            rest = after;
            continue;
        }
        let class = CLASSES.iter().find_map(|(name, chars)| {
            let (negated, after) = [(r"\p{", ""), (r"\P{", "^")].iter().find_map(|(start, negated)| {
                Some((*negated, rest.strip_prefix(start)?.strip_prefix(name)?.strip_prefix('}')?))
            })?;
            Some((format!("[{negated}{chars}]"), after))
        });
        if let Some((class, after)) = class {
            out.push_str(&class);
            rest = after;
            continue;
        }
        let escaped = rest.chars().nth(1).map_or(1, |ch| 1 + ch.len_utf8());
        out.push_str(&rest[..escaped]);
        rest = &rest[escaped..];
    }
    out + rest
}

/// A parsed replacement string.
#[derive(Clone, Debug)]
pub(crate) struct Replacement(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Group(usize),
}

impl Replacement {
    /// Parses a replacement in which `$1` and `${name}` refer to groups and a backslash escapes the next character.
    ///
    /// # Errors
    ///
    /// Fails on an unknown group, a lone `$` or a trailing backslash. The message is meant to follow `key=value`.
    pub(crate) fn new(text: &str, pattern: &Pattern) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut rest = text;
        while let Some(ch) = rest.chars().next() {
            rest = &rest[ch.len_utf8()..];
            match ch {
                '\\' => {
                    let escaped =
                        rest.chars().next().ok_or("ends with a backslash: write two for a literal backslash")?;
                    plain.push(escaped);
                    rest = &rest[escaped.len_utf8()..];
                }
                '$' => {
                    let (group, after) = group(rest, &pattern.part)?;
                    parts.push(Part::Text(std::mem::take(&mut plain)));
                    parts.push(Part::Group(group));
                    rest = after;
                }
                ch => plain.push(ch),
            }
        }
        parts.push(Part::Text(plain));
        Ok(Self(parts))
    }
}

/// Parses the group reference after a `$`. Returns the group index and the remaining text.
fn group<'a>(text: &'a str, pattern: &Regex) -> Result<(usize, &'a str), String> {
    if let Some((name, after)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
        let group = pattern.capture_names().position(|known| known == Some(name));
        return Ok((
            group.ok_or_else(|| format!("refers to group {name:?}, which the pattern does not define"))?,
            after,
        ));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    // As in Java, take the longest run of digits that is a valid group number.
    let groups = pattern.captures_len();
    let found = (1..=digits.min(9)).rev().find_map(|count| {
        let group: usize = text[..count].parse().ok()?;
        (group < groups).then_some((group, &text[count..]))
    });
    found.ok_or_else(|| match digits {
        0 => r"has a $ without a group reference: write \$ for a literal dollar sign".to_owned(),
        _ => format!("refers to a group at ${text} that the pattern does not define"),
    })
}
