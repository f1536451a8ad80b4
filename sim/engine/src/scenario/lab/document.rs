//! A lab file as a tree of values that know their lines. Sweeps, `--set` and the shrinker edit this tree, and the
//! result is validated like a file.

use std::fmt;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::error::{Invalid, LabError, quoted, suggestion};

/// The size limit of a lab file.
const BYTES_MAX: usize = 1 << 20;
/// The most parts in the path of a key.
const DEPTH_MAX: usize = 16;

/// The tables whose keys are names that the user chooses.
pub(crate) const NAMED_TABLES: &[&str] = &["topic", "producer", "consumer", "process", "rack"];

/// A TOML value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Value {
    Text(String),
    /// A number, a boolean or a date, as TOML spells it.
    Literal(String),
    List(Vec<Item>),
    /// The entries, in the order of the file.
    Table(Vec<(String, Item)>),
}

/// A value and its line, which is 0 if it does not come from a file.
#[derive(Clone, Eq, Debug)]
pub(crate) struct Item {
    pub(crate) value: Value,
    pub(crate) line: usize,
}

impl PartialEq for Item {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl Item {
    pub(crate) fn empty_table(line: usize) -> Self {
        Self { value: Value::Table(Vec::new()), line }
    }

    /// Parses a whole file.
    pub(crate) fn parse_file(text: &str) -> Result<Self, LabError> {
        if text.len() > BYTES_MAX {
            return Err(LabError::new(0, "the file is larger than 1 MiB, the limit for a lab file"));
        }
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        // Text that was copied from a web page may be indented with characters that TOML does not allow.
        parse_toml(&text).or_else(|_| parse_toml(&tidelog_text::lines(&text).collect::<Vec<_>>().join("\n")))
    }

    /// Parses one value that stands in `line`.
    pub(crate) fn parse_value(text: &str, line: usize) -> Result<Self, LabError> {
        let parsed = DeValue::parse(text.trim())
            .map_err(|error| LabError::new(line, format!("invalid value {}: {}", quoted(text), error.message())))?;
        Ok(convert(&parsed, &|_| line))
    }

    /// Parses a value from the command line, where a string needs no quotes.
    pub(crate) fn parse_argument(text: &str) -> Self {
        Self::parse_value(text, 0).unwrap_or_else(|_| Self { value: Value::Text(text.to_owned()), line: 0 })
    }

    /// Returns the text that [`Item::parse_argument`] reads as this value.
    pub(crate) fn to_argument(&self) -> String {
        match &self.value {
            Value::Text(text) if Self::parse_argument(text) == *self && !text.contains(char::is_control) => {
                text.clone()
            }
            _ => self.to_string(),
        }
    }

    /// Returns the text of a value that is neither a list nor a table.
    pub(crate) fn scalar(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) | Value::Literal(text) => Some(text),
            Value::List(_) | Value::Table(_) => None,
        }
    }

    /// Returns the entries of a table, or none for any other value.
    pub(crate) fn entries(&self) -> &[(String, Item)] {
        if let Value::Table(entries) = &self.value { entries } else { &[] }
    }

    /// Returns the entries of a table and of its nested tables, by their dotted paths. TOML reads the unquoted key
    /// `linger.ms` as a nested table.
    pub(crate) fn flattened(&self) -> Vec<(String, &Item)> {
        let mut flat = Vec::new();
        for (key, item) in self.entries() {
            match item.value {
                Value::Table(_) => {
                    flat.extend(item.flattened().into_iter().map(|(rest, item)| (format!("{key}.{rest}"), item)));
                }
                _ => flat.push((key.clone(), item)),
            }
        }
        flat
    }

    /// Removes an entry of a table.
    pub(crate) fn take(&mut self, key: &str) -> Option<Item> {
        let Value::Table(entries) = &mut self.value else { return None };
        let position = entries.iter().position(|(known, _)| known == key)?;
        Some(entries.remove(position).1)
    }

    /// Returns an entry of a table, and inserts `default` if there is none. Returns `None` for any other value.
    pub(crate) fn entry(&mut self, key: &str, default: Item) -> Option<&mut Item> {
        let Value::Table(entries) = &mut self.value else { return None };
        let position = entries.iter().position(|(known, _)| known == key).unwrap_or_else(|| {
            entries.push((key.to_owned(), default));
            entries.len() - 1
        });
        Some(&mut entries[position].1)
    }

    /// Sets the key with a dotted path, such as `topic.orders.config.min.insync.replicas` or `fault.1.for`.
    pub(crate) fn set(&mut self, path: &str, value: Item) -> Result<(), LabError> {
        let line = value.line;
        let fail = |reason: String| LabError::new(line, format!("cannot set {}: {reason}", quoted(path)));
        let mut item = self;
        let mut parent = String::new();
        let mut rest = path;
        for depth in 0..DEPTH_MAX {
            let key = item.first_key(&parent, depth, rest).map_err(|reason| fail(reason.0))?;
            if parent == "config" {
                item.flatten();
            }
            item = match item.value {
                Value::List(_) => item.numbered(key),
                // The file has no faults.
                _ if parent == "fault" => None,
                _ => item.entry(key, Self::empty_table(line)),
            }
            .ok_or_else(|| fail(format!("{} has no part {}", quoted(&parent), quoted(key))))?;
            let Some(more) = rest[key.len()..].strip_prefix('.') else {
                *item = value;
                return Ok(());
            };
            key.clone_into(&mut parent);
            rest = more;
        }
        Err(fail("no key has so many parts".to_owned()))
    }

    /// Returns the start of `path` that is a key of this value. Names and the keys of configs may contain dots.
    fn first_key<'p>(&self, parent: &str, depth: usize, path: &'p str) -> Result<&'p str, Invalid> {
        let first = path.split('.').next().unwrap_or(path);
        if depth != 1 || !NAMED_TABLES.contains(&parent) {
            return Ok(if parent == "config" { path } else { first });
        }
        let names: Vec<&str> = self.entries().iter().map(|(name, _)| name.as_str()).collect();
        let starts = |name: &&&str| path.strip_prefix(**name).is_some_and(|it| it.is_empty() || it.starts_with('.'));
        match names.iter().filter(starts).map(|name| name.len()).max() {
            Some(len) => Ok(&path[..len]),
            None => Err(Invalid(format!("unknown {parent} {}; {}", quoted(first), suggestion(first, &names)))),
        }
    }

    /// Returns the item of a list by its number, from 1.
    fn numbered(&mut self, number: &str) -> Option<&mut Item> {
        let Value::List(items) = &mut self.value else { return None };
        items.get_mut(number.parse::<usize>().ok()?.checked_sub(1)?)
    }

    fn flatten(&mut self) {
        if matches!(self.value, Value::Table(_)) {
            self.value = Value::Table(self.flattened().into_iter().map(|(key, item)| (key, item.clone())).collect());
        }
    }
}

/// Formats the value as TOML, on one line.
impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Every escape that JSON writes is valid in TOML, which also needs one for DEL.
        let string = |text: &str| serde_json::Value::from(text).to_string().replace('\u{7f}', "\\u007f");
        match &self.value {
            Value::Text(text) => f.write_str(&string(text)),
            Value::Literal(text) => f.write_str(text),
            Value::List(items) => write!(f, "[{}]", items.iter().map(Item::to_string).collect::<Vec<_>>().join(", ")),
            Value::Table(entries) if entries.is_empty() => f.write_str("{}"),
            Value::Table(entries) => {
                let is_bare = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
                let entry = |(key, item): &(String, Item)| {
                    format!("{} = {item}", if is_bare(key) { key.clone() } else { string(key) })
                };
                write!(f, "{{ {} }}", entries.iter().map(entry).collect::<Vec<_>>().join(", "))
            }
        }
    }
}

fn parse_toml(text: &str) -> Result<Item, LabError> {
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    let line_of = |offset: usize| 1 + line_ends.partition_point(|end| *end < offset);
    match DeTable::parse(text) {
        Ok(table) => Ok(Item { value: convert_table(table.get_ref(), &line_of), line: 0 }),
        Err(error) => {
            let line = error.span().map_or(0, |span| line_of(span.start));
            let content = text.lines().nth(line.saturating_sub(1)).unwrap_or_default().trim();
            let hint = if content.contains(['“', '”', '‘', '’']) { "; use straight quotes" } else { "" };
            Err(LabError::new(line, format!("invalid TOML in {}: {}{hint}", quoted(content), error.message())))
        }
    }
}

fn convert(parsed: &Spanned<DeValue<'_>>, line_of: &dyn Fn(usize) -> usize) -> Item {
    let value = match parsed.get_ref() {
        DeValue::String(text) => Value::Text(text.to_string()),
        DeValue::Integer(number) => Value::Literal(
            i128::from_str_radix(number.as_str(), number.radix()).map_or(number.to_string(), |it| it.to_string()),
        ),
        DeValue::Float(number) => Value::Literal(number.to_string()),
        DeValue::Boolean(flag) => Value::Literal(flag.to_string()),
        DeValue::Datetime(time) => Value::Literal(time.to_string()),
        DeValue::Array(items) => Value::List(items.iter().map(|item| convert(item, line_of)).collect()),
        DeValue::Table(table) => convert_table(table, line_of),
    };
    Item { value, line: line_of(parsed.span().start) }
}

fn convert_table(table: &DeTable<'_>, line_of: &dyn Fn(usize) -> usize) -> Value {
    let mut entries: Vec<_> = table.iter().collect();
    entries.sort_by_key(|(key, _)| key.span().start);
    let entries = entries.into_iter().map(|(key, value)| {
        (key.get_ref().to_string(), Item { line: line_of(key.span().start), ..convert(value, line_of) })
    });
    Value::Table(entries.collect())
}
