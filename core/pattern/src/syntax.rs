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
    ("Space", r"\t-\r\x20"),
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

/// Java's other classes, in every mode.
const ESCAPES: [(&str, &str); 4] = [
    (r"\h", r"[\t\x20\xA0\x{1680}\x{180E}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3000}]"),
    (r"\H", r"[^\t\x20\xA0\x{1680}\x{180E}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3000}]"),
    (r"\v", r"[\n-\r\x85\x{2028}\x{2029}]"),
    (r"\V", r"[^\n-\r\x85\x{2028}\x{2029}]"),
];

/// The properties that are named after methods of `java.lang.Character`.
const JAVA_PROPERTIES: [(&str, &str); 7] = [
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDigit", r"\p{Nd}"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"\p{L}\p{Nd}"),
    ("javaWhitespace", r"\t-\r\x1C-\x20\x{1680}\x{2000}-\x{2006}\x{2008}-\x{200A}\x{2028}\x{2029}\x{205F}\x{3000}"),
];

/// The common ones of Unicode's blocks, which `fancy-regex` lacks.
const BLOCKS: [(&str, &str); 10] = [
    ("InBasicLatin", r"\x00-\x7F"),
    ("InLatin-1Supplement", r"\x80-\xFF"),
    ("InLatinExtended-A", r"\x{100}-\x{17F}"),
    ("InCombiningDiacriticalMarks", r"\x{300}-\x{36F}"),
    ("InGreek", r"\x{370}-\x{3FF}"),
    ("InCyrillic", r"\x{400}-\x{4FF}"),
    ("InArabic", r"\x{600}-\x{6FF}"),
    ("InHiragana", r"\x{3040}-\x{309F}"),
    ("InKatakana", r"\x{30A0}-\x{30FF}"),
    ("InCJKUnifiedIdeographs", r"\x{4E00}-\x{9FFF}"),
];

/// Returns the flags at the start of `text`, which follows `(?`.
fn flags(text: &str) -> Option<&str> {
    let count = text.bytes().take_while(|flag| flag.is_ascii_alphabetic() || *flag == b'-').count();
    matches!(text.as_bytes().get(count), Some(b')' | b':')).then(|| &text[..count])
}

fn has_flag(pattern: &str, wanted: &[char]) -> bool {
    pattern.split("(?").skip(1).filter_map(flags).any(|flags| flags.contains(wanted))
}

/// Detects `(?U)`. It enables Unicode classes in Java, but would swap greediness in `fancy-regex`.
pub(crate) fn has_unicode_flag(pattern: &str) -> bool {
    has_flag(pattern, &['U'])
}

/// Returns whether `regex-lite` might accept the pattern with another meaning than Java's.
pub(crate) fn needs_translation(pattern: &str) -> bool {
    has_flag(pattern, &['U', 'u']) || [r"\<", r"\>", r"\v"].iter().any(|escape| pattern.contains(escape))
}

/// Translates a pattern for `fancy-regex`. What Java does not accept either is left for it to read or to reject.
pub fn translate(pattern: &str, mode: Mode) -> String {
    let unquoted = unquote(pattern);
    let mut translator = Translator { rest: &unquoted, out: String::new(), mode, class_depth: 0 };
    while !translator.rest.is_empty() {
        if translator.class_depth > 0 {
            translator.class_item();
        } else {
            translator.item();
        }
    }
    translator.out
}

/// Replaces `\Q...\E` with escapes for each character.
fn unquote(pattern: &str) -> String {
    let mut out = String::new();
    let mut rest = pattern.chars();
    while let Some(character) = rest.next() {
        if let ('\\', Some(quoted)) = (character, rest.as_str().strip_prefix('Q')) {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            out.extend(text.chars().map(|it| literal(it.into())));
            rest = after.chars();
        } else {
            out.push(character);
            if character == '\\' {
                out.extend(rest.next());
            }
        }
    }
    out
}

fn literal(code: u32) -> String {
    format!(r"\x{{{code:X}}}")
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
    mode: Mode,
    class_depth: usize,
}

/// The translation of an escape sequence, or of a character in a class.
struct Atom {
    text: String,
    /// Whether it stands for one character, and so can start a range.
    is_single: bool,
}

impl<'a> Translator<'a> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn copy(&mut self, bytes: usize) {
        let taken = self.take(bytes);
        self.out.push_str(taken);
    }

    fn first_length(&self) -> usize {
        self.rest.chars().next().map_or(0, char::len_utf8)
    }

    fn item(&mut self) {
        if let Some(flags) = self.rest.strip_prefix("(?").and_then(flags).filter(|it| it.contains(['U', 'u', 'd'])) {
            self.set_flags(flags);
        } else if self.rest.starts_with('\\') {
            let atom = self.escape();
            self.out.push_str(&atom.text);
        } else if self.rest.starts_with('[') {
            self.open_class();
        } else {
            self.copy(self.first_length());
        }
    }

    /// Drops the flags that `fancy-regex` lacks. It always behaves as with `d` and `u`. A `U` lasts until a `-U`.
    fn set_flags(&mut self, flags: &str) {
        let (on, off) = flags.split_once('-').unwrap_or((flags, ""));
        self.mode = match self.mode {
            Mode::Ascii if on.contains('U') => Mode::Unicode,
            Mode::Unicode if off.contains('U') => Mode::Ascii,
            mode => mode,
        };
        let kept = flags.replace(['U', 'u', 'd'], "");
        let kept = kept.trim_end_matches('-');
        self.take("(?".len() + flags.len());
        let end = self.take(1);
        if !kept.is_empty() || end == ":" {
            self.out.extend(["(?", kept, end]);
        }
    }

    fn open_class(&mut self) {
        self.copy(if self.rest.starts_with("[^") { 2 } else { 1 });
        self.class_depth += 1;
        if self.rest.starts_with(']') {
            self.range();
        }
    }

    fn class_item(&mut self) {
        let name = self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]")).map(|(name, _)| name);
        if let Some(name) = name.filter(|it| it.trim_start_matches('^').bytes().all(|it| it.is_ascii_lowercase())) {
            self.copy("[::]".len() + name.len());
        } else if self.rest.starts_with('[') {
            self.open_class();
        } else if self.rest.starts_with(']') {
            self.copy(1);
            self.class_depth -= 1;
        } else if self.rest.starts_with("&&") {
            self.copy(2);
        } else {
            self.range();
        }
    }

    /// In Java, a hyphen makes a range only between two characters. Elsewhere it is a literal, as in `[\w-.]`.
    fn range(&mut self) {
        let start = self.class_atom();
        self.out.push_str(&start.text);
        if start.is_single && self.rest.strip_prefix('-').is_some_and(|end| !end.starts_with(['[', ']'])) {
            self.copy(1);
            let end = self.class_atom();
            // A class cannot end a range, but after its translation it would be read as a nested class.
            self.out.push_str(if end.is_single { &end.text } else { r"\w" });
        }
    }

    fn class_atom(&mut self) -> Atom {
        if self.rest.starts_with('\\') {
            return self.escape();
        }
        let text = self.take(self.first_length()).chars().map(|it| literal(it.into())).collect();
        Atom { text, is_single: true }
    }

    fn escape(&mut self) -> Atom {
        let start = self.rest;
        self.take(1);
        let letter = self.take(self.first_length()).chars().next();
        let sequence = &start[..start.len() - self.rest.len()];
        let code = match letter {
            Some('0') => self.octal(),
            Some('c') => self.take(self.first_length()).chars().next().map(|it| u32::from(it) ^ 64),
            Some('<' | '>') => letter.map(u32::from),
            Some(letter @ ('p' | 'P')) => return Atom { text: self.property(letter), is_single: false },
            Some(letter @ ('x' | 'u')) => {
                let digits =
                    self.rest.bytes().take_while(u8::is_ascii_hexdigit).take(if letter == 'x' { 2 } else { 4 });
                let length = self.braced_length().unwrap_or(digits.count());
                return Atom { text: [sequence, self.take(length)].concat(), is_single: true };
            }
            _ => None,
        };
        if let Some(code) = code {
            return Atom { text: literal(code), is_single: true };
        }
        let ascii = if self.mode == Mode::Ascii { &ASCII_ESCAPES[..] } else { &[] };
        let class = ascii.iter().chain(&ESCAPES).find(|(known, _)| *known == sequence);
        let is_single = class.is_none() && !letter.is_some_and(|it| "dDsSwW".contains(it));
        Atom { text: class.map_or(sequence, |(_, equivalent)| equivalent).to_owned(), is_single }
    }

    fn octal(&mut self) -> Option<u32> {
        let most = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
        let count = self.rest.bytes().take(most).take_while(|digit| matches!(digit, b'0'..=b'7')).count();
        u32::from_str_radix(self.take(count), 8).ok()
    }

    fn braced_length(&self) -> Option<usize> {
        Some(self.rest.strip_prefix('{')?.find('}')? + "{}".len())
    }

    /// Translates the name after `\p` or `\P`.
    fn property(&mut self, letter: char) -> String {
        let written = self.take(self.braced_length().unwrap_or(self.first_length()));
        let name = written.trim_matches(['{', '}']);
        let is_ascii = matches!(self.mode, Mode::Standard | Mode::Ascii) || name == "XDigit";
        let posix = if is_ascii { &CLASSES[..] } else { &[] };
        match posix.iter().chain(&JAVA_PROPERTIES).chain(&BLOCKS).find(|(known, _)| *known == name) {
            Some((_, characters)) if letter == 'P' => format!("[^{characters}]"),
            Some((_, characters)) => format!("[{characters}]"),
            None => format!(r"\{letter}{written}"),
        }
    }
}
