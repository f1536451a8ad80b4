//! The names and values of options, and their printed form.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use prost_reflect::prost_types::UninterpretedOption;

use super::dialect::LIST_FIELD;

#[derive(Clone, Debug)]
pub(super) enum OptionValue {
    /// A number, an identifier or a quoted string, as it is printed.
    Scalar(String),
    List(Vec<Self>),
    Message(Vec<(String, Self)>),
}

/// The parts of an option's name, and its value.
pub(super) type Setting = (Vec<String>, OptionValue);

pub(super) fn setting(option: &UninterpretedOption) -> Setting {
    let name = option.name.iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part.clone(),
    });
    let value = if let Some(text) = &option.aggregate_value {
        Tokens(text).message().without_list_wrapper()
    } else if let Some(bytes) = &option.string_value {
        OptionValue::Scalar(quote(bytes))
    } else {
        let integer = option.positive_int_value.map(i128::from).or(option.negative_int_value.map(i128::from));
        let number = integer.map(|it| it.to_string()).or(option.double_value.map(|it| format!("{it:?}")));
        OptionValue::Scalar(number.unwrap_or_else(|| option.identifier_value().to_owned()))
    };
    (name.collect(), value)
}

/// Sorts options by name, and gathers `(a).b = 1, (a).c = 2` into `(a) = { b: 1, c: 2 }`.
pub(super) fn normalize(settings: Vec<Setting>) -> Vec<Setting> {
    let mut whole = Vec::new();
    let mut gathered: BTreeMap<String, Vec<(String, OptionValue)>> = BTreeMap::new();
    for (mut name, mut value) in settings {
        let key = |part: String| part.replace('(', "[").replace(')', "]");
        while name.len() > 2 {
            value = OptionValue::Message(vec![(name.pop().map(key).unwrap_or_default(), value)]);
        }
        match <[String; 2]>::try_from(name) {
            Ok([outer, inner]) => gathered.entry(outer).or_default().push((key(inner), value)),
            Err(name) => whole.push((name, value)),
        }
    }
    whole.extend(gathered.into_iter().map(|(name, fields)| (vec![name], OptionValue::message(fields))));
    whole.sort_by_cached_key(|(name, _)| name.concat().trim_start_matches('(').to_owned());
    whole.into_iter().map(|(name, value)| (name, value.normalized())).collect()
}

impl OptionValue {
    /// Creates a message in which the values of a repeated name form one list.
    fn message(given: Vec<(String, Self)>) -> Self {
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

    fn normalized(self) -> Self {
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
struct Tokens<'a>(&'a str);

impl Tokens<'_> {
    fn take(&mut self, characters: &[char]) -> bool {
        self.0 = self.0.trim_start();
        self.0.strip_prefix(characters).map(|rest| self.0 = rest).is_some()
    }

    fn word(&mut self) -> String {
        let text = self.0.trim_start();
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        self.0 = rest;
        word.to_owned()
    }

    /// Reads fields up to a closing bracket.
    fn message(&mut self) -> OptionValue {
        let mut fields = Vec::new();
        while !self.take(&['}', '>']) && !self.0.is_empty() {
            let name = if self.take(&['[']) {
                let (name, rest) = self.0.split_once(']').unwrap_or((self.0, ""));
                self.0 = rest;
                format!("[{}]", name.replace(' ', ""))
            } else {
                self.word()
            };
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
            while !self.take(&[']']) && !self.0.is_empty() {
                items.push(self.value());
                self.take(&[',']);
            }
            return OptionValue::List(items);
        }
        if !self.0.starts_with('"') {
            let sign = if self.take(&['-']) { "-" } else { "" };
            return OptionValue::Scalar(format!("{sign}{}", self.word()));
        }
        let mut bytes = Vec::new();
        while self.take(&['"']) {
            self.string(&mut bytes);
        }
        OptionValue::Scalar(quote(&bytes))
    }

    fn string(&mut self, out: &mut Vec<u8>) {
        loop {
            let (byte, length) = match self.0.as_bytes() {
                [] | [b'"', ..] => break,
                [b'\\', b'x', ..] => {
                    (self.0.get(2..4).and_then(|hex| u8::from_str_radix(hex, 16).ok()).unwrap_or(0), 4)
                }
                [b'\\', b'n', ..] => (b'\n', 2),
                [b'\\', b'r', ..] => (b'\r', 2),
                [b'\\', b't', ..] => (b'\t', 2),
                [b'\\', byte, ..] => (*byte, 2),
                [byte, ..] => (*byte, 1),
            };
            out.push(byte);
            self.0 = self.0.get(length..).unwrap_or_default();
        }
        self.0 = self.0.get(1..).unwrap_or_default();
    }
}
