//! The names and values of options, and their printed form.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use prost_reflect::prost_types::UninterpretedOption;

use super::dialect::LIST_FIELD;
use crate::error::{SchemaError, excerpt, invalid};

#[derive(Clone, Debug)]
pub(super) enum OptionValue {
    /// A number, an identifier or a quoted string, as it is printed.
    Scalar(String),
    List(Vec<Self>),
    Message(Vec<(String, Self)>),
}

/// The parts of an option's name, and its value.
pub(super) type Setting = (Vec<String>, OptionValue);

fn name_parts(option: &UninterpretedOption) -> Vec<String> {
    let parts = option.name.iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part.clone(),
    });
    parts.collect()
}

pub(super) fn setting(option: &UninterpretedOption) -> Setting {
    let value = if let Some(text) = &option.aggregate_value {
        Tokens::new(text).message().without_list_wrapper()
    } else if let Some(bytes) = &option.string_value {
        OptionValue::Scalar(quote(bytes))
    } else {
        let integer = option.positive_int_value.map(i128::from).or(option.negative_int_value.map(i128::from));
        let number = integer.map(|it| it.to_string()).or(option.double_value.map(|it| format!("{it:?}")));
        OptionValue::Scalar(number.unwrap_or_else(|| option.identifier_value().to_owned()))
    };
    (name_parts(option), value)
}

/// Rejects a value in braces that is not a message. `protox-parse` accepts any tokens there.
pub(super) fn validate(option: &UninterpretedOption) -> Result<(), SchemaError> {
    let mut tokens = Tokens::new(option.aggregate_value());
    tokens.message();
    let problem = match tokens.invalid_word.as_deref() {
        None => return Ok(()),
        Some("" | "-") => "a value is missing".to_owned(),
        Some(word) => format!("'{}' is neither a name nor a value", excerpt(word)),
    };
    Err(invalid(format!("the option {} is invalid: {problem}", excerpt(name_parts(option).join(".")))))
}

/// Returns whether a text is a number, or a name such as `a`, `a.b`, `(a).b` or `[host/a.b]`.
fn is_word(text: &str) -> bool {
    let text = text.strip_prefix('-').unwrap_or(text);
    let is_identifier = |part: &str| {
        let part = part.trim_start_matches('(').trim_end_matches(')');
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let name = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let mut parts = name.trim_start_matches(['(', '.']).split(['.', '/']);
    text.parse::<f64>().is_ok() || (has_paired_parentheses(name) && parts.all(is_identifier))
}

/// Returns whether each opening parenthesis is closed before the next one.
fn has_paired_parentheses(name: &str) -> bool {
    let parentheses: Vec<&str> = name.matches(['(', ')']).collect();
    parentheses.chunks(2).all(|pair| pair == ["(", ")"])
}

/// Gathers the parts of each option, so that `(a).b.c = 1, (a).b.d = 2` becomes `(a) = { b: { c: 1, d: 2 } }`. Returns
/// each name with its values, of which a repeated option has several.
pub(super) fn gather(settings: Vec<Setting>) -> Vec<(String, Vec<OptionValue>)> {
    let mut by_name: BTreeMap<String, (Vec<OptionValue>, Vec<Setting>)> = BTreeMap::new();
    for (name, value) in settings {
        let mut parts = name.into_iter();
        let (whole, inner) = by_name.entry(parts.next().unwrap_or_default()).or_default();
        match Vec::from_iter(parts.map(|part| part.replace('(', "[").replace(')', "]"))) {
            rest if rest.is_empty() => whole.extend(value.into_items()),
            rest => inner.push((rest, value)),
        }
    }
    let merge = |(name, (mut whole, inner)): (String, (Vec<OptionValue>, Vec<Setting>))| {
        if !inner.is_empty() {
            // Only a single message can be set in parts.
            let mut all = Vec::new();
            if let [OptionValue::Message(fields)] = &mut whole[..] {
                all.extend(fields.drain(..).map(|(name, value)| (vec![name], value)));
                whole.clear();
            }
            all.extend(inner);
            let fields = gather(all).into_iter().map(|(name, values)| (name, OptionValue::List(values)));
            whole.push(OptionValue::Message(fields.collect()));
        }
        (name, whole)
    };
    by_name.into_iter().map(merge).collect()
}

impl OptionValue {
    /// Creates a message in which the values of a repeated name form one list.
    pub(super) fn message(given: Vec<(String, Self)>) -> Self {
        let mut positions = BTreeMap::new();
        let mut fields: Vec<(String, Self)> = Vec::new();
        for (name, value) in given {
            let position = *positions.entry(name.clone()).or_insert(fields.len());
            let Some((_, known)) = fields.get_mut(position) else {
                fields.push((name, value));
                continue;
            };
            let mut items = std::mem::replace(known, Self::List(Vec::new())).into_items();
            items.extend(value.into_items());
            *known = Self::List(items);
        }
        Self::Message(fields)
    }

    fn without_list_wrapper(self) -> Self {
        match self {
            Self::Message(mut fields) if matches!(&fields[..], [(name, Self::List(_))] if name == LIST_FIELD) => {
                fields.remove(0).1
            }
            other => other,
        }
    }

    fn into_items(self) -> Vec<Self> {
        match self {
            Self::List(items) => items,
            single => vec![single],
        }
    }

    /// Sorts the fields, and writes lists and numbers in their shortest form.
    pub(super) fn normalized(self) -> Self {
        match self {
            Self::Scalar(text) => match text.strip_suffix(".0") {
                Some(integer) if integer.parse::<i64>().is_ok() => Self::Scalar(integer.to_owned()),
                _ => Self::Scalar(text),
            },
            Self::List(mut items) if items.len() == 1 => items.remove(0).normalized(),
            Self::List(items) => Self::List(items.into_iter().map(Self::normalized).collect()),
            Self::Message(mut fields) => {
                fields.retain(|(_, value)| !matches!(value, Self::List(items) if items.is_empty()));
                fields.sort_by(|a, b| a.0.cmp(&b.0));
                Self::Message(fields.into_iter().map(|(name, value)| (name, value.normalized())).collect())
            }
        }
    }

    pub(super) fn print(&self) -> String {
        match self {
            Self::Scalar(text) => text.clone(),
            Self::List(items) => format!("[\n{}]", comma_lines(items.iter().map(Self::print))),
            Self::Message(fields) => {
                format!(
                    "{{\n{}}}",
                    comma_lines(fields.iter().map(|(name, value)| format!("{name}: {}", value.print())))
                )
            }
        }
    }
}

/// Puts each item on indented lines of its own, with commas between them.
pub(super) fn comma_lines(items: impl Iterator<Item = String>) -> String {
    indent(&items.collect::<Vec<_>>().join(",\n"))
}

pub(super) fn indent(text: &str) -> String {
    text.split_terminator('\n').flat_map(|line| ["  ", line, "\n"]).collect()
}

/// Prints a string literal.
pub(super) fn quote(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match "\x07\x08\x0c\n\r\t\x0b\\'\"".find(character) {
                Some(at) => text.extend(['\\', char::from(b"abfnrtv\\'\""[at])]),
                None if character.is_ascii_control() => _ = write!(text, "\\{:03o}", u32::from(character)),
                None => text.push(character),
            }
        }
        chunk.invalid().iter().for_each(|byte| _ = write!(text, "\\{byte:03o}"));
    }
    text + "\""
}

/// The rest of a message in the text format, as `protox-parse` passes it on: with one space between tokens, and with
/// only the escapes of [`u8::escape_ascii`] in strings. Its depth has been limited.
struct Tokens<'a> {
    rest: &'a str,
    invalid_word: Option<String>,
}

impl<'a> Tokens<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text, invalid_word: None }
    }

    /// Stops reading at an invalid word. It could be a closing bracket, and reading on would exceed the depth limit.
    fn checked(&mut self, word: String) -> String {
        if !is_word(&word) {
            self.rest = "";
            self.invalid_word.get_or_insert_with(|| word.clone());
        }
        word
    }

    fn take(&mut self, characters: &[char]) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(characters).map(|rest| self.rest = rest).is_some()
    }

    fn token(&mut self) -> &str {
        let text = self.rest.trim_start();
        let (token, rest) = text.split_once(' ').unwrap_or((text, ""));
        self.rest = rest;
        token
    }

    /// Reads a number or a name. As in Confluent's parser, a name may have dots and parentheses. A word with a hyphen
    /// is invalid, as in `protoc`, and is read whole so that the error can name it.
    fn word(&mut self) -> String {
        let mut word = self.token().to_owned();
        if word == "-" {
            return word;
        }
        while !self.rest.is_empty() && (word.ends_with(['.', '(', '-']) || self.rest.starts_with(['.', ')', '-'])) {
            word += self.token();
        }
        word
    }

    /// Reads fields up to a closing bracket.
    fn message(&mut self) -> OptionValue {
        let mut fields = Vec::new();
        while !self.take(&['}', '>']) && !self.rest.is_empty() {
            let name = if self.take(&['[']) {
                let (name, rest) = self.rest.split_once(']').unwrap_or((self.rest, ""));
                self.rest = rest;
                format!("[{}]", name.replace(' ', ""))
            } else {
                self.word()
            };
            let name = self.checked(name);
            self.take(&[':']);
            fields.push((name, self.value()));
            self.take(&[',', ';']);
        }
        OptionValue::message(fields)
    }

    fn value(&mut self) -> OptionValue {
        if self.take(&['{', '<']) {
            return self.message();
        }
        if self.take(&['[']) {
            let mut items = Vec::new();
            while !self.take(&[']']) && !self.rest.is_empty() {
                items.push(self.value());
                self.take(&[',']);
            }
            return OptionValue::List(items);
        }
        if !self.rest.starts_with('"') {
            let sign = if self.take(&['-']) { "-" } else { "" };
            let word = format!("{sign}{}", self.word());
            return OptionValue::Scalar(self.checked(word));
        }
        let mut bytes = Vec::new();
        while self.take(&['"']) {
            self.string(&mut bytes);
        }
        OptionValue::Scalar(quote(&bytes))
    }

    fn string(&mut self, out: &mut Vec<u8>) {
        loop {
            let (byte, length) = match self.rest.as_bytes() {
                [] | [b'"', ..] => break,
                [b'\\', b'x', ..] => {
                    (self.rest.get(2..4).and_then(|hex| u8::from_str_radix(hex, 16).ok()).unwrap_or(0), 4)
                }
                [b'\\', b'n', ..] => (b'\n', 2),
                [b'\\', b'r', ..] => (b'\r', 2),
                [b'\\', b't', ..] => (b'\t', 2),
                [b'\\', byte, ..] => (*byte, 2),
                [byte, ..] => (*byte, 1),
            };
            out.push(byte);
            self.rest = self.rest.get(length..).unwrap_or_default();
        }
        self.rest = self.rest.get(1..).unwrap_or_default();
    }
}
