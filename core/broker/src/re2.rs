//! Translates RE2's syntax, which Kafka uses for the patterns in requests, to that of `regex-lite`.
//!
//! The result matches the same text. It has no capture groups, because a match allocates memory for each of them in
//! each state. A malformed part is passed on for `regex-lite` to reject.

/// The text that a pattern is matched against.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Subject {
    /// It has so few different characters that Unicode classes can be written out.
    TopicName,
    /// Unicode classes are not supported.
    AnyText,
}

/// The characters of topic names, with their general category and their script.
const TOPIC_CHARACTERS: [(&str, &str, &str); 6] = [
    ("A-Z", "Lu", "Latin"),
    ("a-z", "Ll", "Latin"),
    ("0-9", "Nd", "Common"),
    ("_", "Pc", "Common"),
    (r"\-", "Pd", "Common"),
    (r"\.", "Po", "Common"),
];
const UNICODE_CLASSES: &str = "Any Common Latin C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No \
                               P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";

/// Translates a pattern.
pub(crate) fn translate(pattern: &str, subject: Subject) -> String {
    let expanded = expand_quotes(pattern);
    let mut translator = Translator { rest: &expanded, subject, out: String::new() };
    while !translator.rest.is_empty() {
        translator.token();
    }
    translator.out
}

struct Translator<'a> {
    rest: &'a str,
    subject: Subject,
    out: String,
}

impl Translator<'_> {
    /// Translates the next part outside brackets.
    fn token(&mut self) {
        if let Some(ranges) = self.take_unicode_class() {
            self.out += &format!("[{ranges}]");
        } else if self.copy("[") {
            self.class();
        } else if let Some(rest) = after_capture_start(self.rest) {
            self.rest = rest;
            self.out += "(?:";
        } else if self.rest.starts_with('\\') || (self.rest.starts_with('{') && !starts_with_repetition(self.rest)) {
            self.literal();
        } else {
            self.copy_character();
        }
    }

    /// Translates what follows a `[`. RE2 has neither nested classes nor set operations, and a `-` that cannot form a
    /// range is a literal.
    fn class(&mut self) {
        self.copy("^");
        // A `]` in the first place is a literal.
        loop {
            if let Some(ranges) = self.take_unicode_class() {
                self.out += &ranges;
            } else if let Some(length) = named_class_length(self.rest) {
                self.copy(&self.rest[..length]);
            } else {
                self.literal();
                if !self.rest.starts_with("-]") && self.copy("-") {
                    self.literal();
                }
            }
            if self.copy("]") || self.rest.is_empty() {
                return;
            }
        }
    }

    /// Translates one character or escape, so that no neighbour can change its meaning.
    fn literal(&mut self) {
        let (code, length) = match *self.rest.as_bytes() {
            [b'\\', b'0', ..] | [b'\\', b'1'..=b'7', b'0'..=b'7', ..] => {
                let digits = self.rest[1..].chars().take(3).map_while(|digit| digit.to_digit(8));
                digits.fold((0, 1), |(code, length), digit| (code * 8 + digit, length + 1))
            }
            [b'\\', byte, ..] if byte.is_ascii_punctuation() => (byte.into(), 2),
            [b'\\', ..] => return self.copy_escape(),
            [byte, ..] if byte.is_ascii_punctuation() => (byte.into(), 1),
            _ => return self.copy_character(),
        };
        self.rest = &self.rest[length..];
        self.out += &format!(r"\x{{{code:x}}}");
    }

    fn copy_escape(&mut self) {
        if self.copy(r"\x{") {
            while self.rest.starts_with(|it: char| it.is_ascii_hexdigit()) {
                self.copy_character();
            }
            self.copy("}");
        } else {
            let length = if self.rest.starts_with(r"\x") { 4 } else { 2 };
            (0..length).for_each(|_| self.copy_character());
        }
    }

    /// Takes a class such as `\pL`, `\p{Lu}` or `\P{^Latin}`, and returns its ranges.
    fn take_unicode_class(&mut self) -> Option<String> {
        let rest = self.rest.strip_prefix(r"\p").or_else(|| self.rest.strip_prefix(r"\P"))?;
        let (name, rest) = match rest.strip_prefix('{') {
            Some(braced) => {
                let (name, rest) = split_while(braced, |it| it == '^' || it.is_ascii_alphabetic());
                (name, rest.strip_prefix('}')?)
            }
            None => rest.split_at_checked(1)?,
        };
        let is_negated = self.rest.starts_with(r"\P") != name.starts_with('^');
        let name = name.strip_prefix('^').unwrap_or(name);
        if self.subject != Subject::TopicName || UNICODE_CLASSES.split(' ').all(|known| known != name) {
            return None;
        }
        self.rest = rest;
        // A class cannot be empty, and no topic name has this character.
        let mut ranges = r"\x00".to_owned();
        for (range, category, script) in TOPIC_CHARACTERS {
            if (name == "Any" || name == script || category.starts_with(name)) != is_negated {
                ranges += range;
            }
        }
        Some(ranges)
    }

    /// Passes on `text` if it comes next, and returns whether it did.
    fn copy(&mut self, text: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(text) else { return false };
        self.rest = rest;
        self.out += text;
        true
    }

    fn copy_character(&mut self) {
        let mut letters = self.rest.chars();
        self.out.extend(letters.next());
        self.rest = letters.as_str();
    }
}

fn split_while(text: &str, holds: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|it| !holds(it)).unwrap_or(text.len()))
}

/// Returns the text after a leading `(`, `(?P<name>` or `(?<name>` that opens a capture group.
fn after_capture_start(text: &str) -> Option<&str> {
    let Some(named) = text.strip_prefix("(?P<").or_else(|| text.strip_prefix("(?<")) else {
        return text.strip_prefix('(').filter(|rest| !rest.starts_with('?'));
    };
    let (name, rest) = split_while(named, |it| it.is_alphanumeric() || "_.[]".contains(it));
    if name.is_empty() { None } else { rest.strip_prefix('>') }
}

/// Whether the `{` at the start begins `{n}`, `{n,}` or `{n,m}`. Any other is a literal.
fn starts_with_repetition(text: &str) -> bool {
    let (min, rest) = split_while(&text[1..], |it| it.is_ascii_digit());
    let rest = rest.strip_prefix(',').map_or(rest, |max| split_while(max, |it| it.is_ascii_digit()).1);
    !min.is_empty() && rest.starts_with('}')
}

/// Returns the length of a leading class such as `\w` or `[:^alpha:]`.
fn named_class_length(text: &str) -> Option<usize> {
    if matches!(text.as_bytes(), [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W', ..]) {
        return Some(2);
    }
    let (_, rest) = split_while(text.strip_prefix("[:")?, |it| it == '^' || it.is_ascii_alphabetic());
    Some(text.len() - rest.strip_prefix(":]")?.len())
}

/// Replaces each `\Q...\E`, which Java's `Pattern.quote` produces, with the escaped text.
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
