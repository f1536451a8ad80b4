//! Reads the keys of one table of a lab file. It rejects the keys that were not read, and lists the effective value of
//! each that was.

use std::collections::BTreeSet;
use std::fmt::Display;

use tidelog_config::definition::nearest;
use tidelog_protocol::time::Duration;

use super::document::{Item, Value};
use super::error::{Invalid, LabError, quoted, suggestion};
use super::values::{self, INT_MAX};

/// The keys of a file that are not tables. Below a table's header, TOML takes them for keys of that table.
const TOP_LEVEL_VALUES: [&str; 5] = ["duration", "seeds", "settle", "allow_data_loss", "schema_registry"];

/// The path and the effective value of each key, including those that have their default.
pub(crate) type EffectiveSettings = Vec<(String, String)>;

/// A table that is being read.
pub(crate) struct Section<'a> {
    /// The table's dotted path, with a trailing dot unless it is the root.
    prefix: String,
    line: usize,
    entries: Vec<(String, &'a Item)>,
    known: Vec<String>,
    settings: &'a mut EffectiveSettings,
}

impl<'a> Section<'a> {
    pub(crate) fn root(document: &'a Item, settings: &'a mut EffectiveSettings) -> Self {
        let entries = document.entries().iter().map(|(key, item)| (key.clone(), item)).collect();
        Self { prefix: String::new(), line: 0, entries, known: Vec::new(), settings }
    }

    /// Returns the line of a key, or of the table if the key is not set.
    pub(crate) fn line_of(&self, key: &str) -> usize {
        self.peek(key).map_or(self.line, |item| item.line)
    }

    pub(crate) fn peek(&self, key: &str) -> Option<&'a Item> {
        self.entries.iter().find(|(known, _)| known == key).map(|(_, item)| *item)
    }

    /// Returns the value of a key, and accepts the key.
    pub(crate) fn item(&mut self, key: &str) -> Option<&'a Item> {
        if !self.known.iter().any(|known| known == key) {
            self.known.push(key.to_owned());
        }
        self.peek(key)
    }

    /// Creates an error about a key. `problem` follows the key's path.
    pub(crate) fn error(&self, key: &str, problem: impl Display) -> LabError {
        let path = format!("{}{key}", self.prefix);
        LabError::new(self.line_of(key), format!("{} {problem}", quoted(path.trim_end_matches('.'))))
    }

    /// Lists an effective value.
    pub(crate) fn note(&mut self, key: &str, value: impl Display) {
        self.settings.push((format!("{}{key}", self.prefix), value.to_string()));
    }

    fn parse<T>(
        &mut self,
        key: &str,
        text: &str,
        parse: impl FnOnce(&str) -> Result<T, Invalid>,
    ) -> Result<T, LabError> {
        self.note(key, text);
        parse(text).map_err(|Invalid(reason)| {
            let message = format!("invalid value {} for `{}{key}`: {reason}", quoted(text), self.prefix);
            LabError::new(self.line_of(key), message)
        })
    }

    pub(crate) fn optional<T>(
        &mut self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, Invalid>,
    ) -> Result<Option<T>, LabError> {
        let Some(item) = self.item(key) else { return Ok(None) };
        let text = item.scalar().ok_or_else(|| self.error(key, "takes one value; to try several, use [sweep]"))?;
        self.parse(key, text, parse).map(Some)
    }

    pub(crate) fn or<T>(
        &mut self,
        key: &str,
        default: impl Display,
        parse: impl Fn(&str) -> Result<T, Invalid>,
    ) -> Result<T, LabError> {
        match self.optional(key, &parse)? {
            Some(value) => Ok(value),
            None => self.parse(key, &default.to_string(), parse),
        }
    }

    pub(crate) fn required<T>(
        &mut self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, Invalid>,
    ) -> Result<T, LabError> {
        self.optional(key, parse)?.ok_or_else(|| self.missing(&[key], self.error(key, "is missing")))
    }

    /// Returns the error for a misspelling of one of the missing `keys`, or else `otherwise`.
    pub(crate) fn missing(&self, keys: &[&str], otherwise: LabError) -> LabError {
        let mut unread = self.entries.iter().filter(|(key, _)| !self.known.contains(key));
        let misspelled = unread.find(|(key, _)| key.len() > 3 && nearest(key, keys).is_some());
        misspelled.map_or(otherwise, |(key, _)| self.unknown(key, keys))
    }

    /// Overrides an integer if its key is set.
    pub(crate) fn number<T>(&mut self, key: &str, value: &mut T, min: i64, max: i64) -> Result<(), LabError>
    where
        T: TryFrom<i64> + Display,
    {
        *value = self.or(key, &*value, |text| values::integer(text, min, max))?;
        Ok(())
    }

    /// Overrides a duration if its key is set, in milliseconds as in Kafka's settings.
    pub(crate) fn millis(&mut self, key: &str, value: &mut Duration, min: i64) -> Result<(), LabError> {
        *value = Duration::from_millis(self.or(key, value.as_millis(), |text| values::integer(text, min, INT_MAX))?);
        Ok(())
    }

    /// Reads a nested table, which may be absent. `item` is its value, and `path` its path from this table.
    pub(crate) fn within<T>(
        &mut self,
        path: &str,
        item: Option<&'a Item>,
        read: impl FnOnce(&mut Section<'_>) -> Result<T, LabError>,
    ) -> Result<T, LabError> {
        let line = item.map_or(self.line, |item| item.line);
        let entries = match item {
            None => Vec::new(),
            Some(item @ Item { value: Value::Table(_), .. }) if path == "config" => item.flattened(),
            Some(Item { value: Value::Table(entries), .. }) => {
                entries.iter().map(|(key, item)| (key.clone(), item)).collect()
            }
            Some(_) => return Err(LabError::new(line, format!("`{}{path}` must be a table", self.prefix))),
        };
        let prefix = format!("{}{path}.", self.prefix);
        let mut section = Section { prefix, line, entries, known: Vec::new(), settings: &mut *self.settings };
        // TOML allows both `linger.ms` and `"linger.ms"` in one table.
        let mut keys = BTreeSet::new();
        if let Some((key, _)) = section.entries.iter().find(|(key, _)| !keys.insert(key.as_str())) {
            return Err(section.error(key, "is set twice"));
        }
        let result = read(&mut section)?;
        section.expect_only(&section.known)?;
        Ok(result)
    }

    /// Reads the table under `key`, which may be absent.
    pub(crate) fn table<T>(
        &mut self,
        key: &str,
        read: impl FnOnce(&mut Section<'_>) -> Result<T, LabError>,
    ) -> Result<T, LabError> {
        let item = self.item(key);
        self.within(key, item, read)
    }

    /// Reads the tables `[key.NAME]`.
    pub(crate) fn named<T>(
        &mut self,
        key: &str,
        mut read: impl FnMut(&str, &mut Section<'_>) -> Result<T, LabError>,
    ) -> Result<Vec<T>, LabError> {
        let Some(tables) = self.item(key) else { return Ok(Vec::new()) };
        let is_table = |item: &Item| matches!(item.value, Value::Table(_));
        if !is_table(tables) || !tables.entries().iter().all(|(_, item)| is_table(item)) {
            return Err(self.error(key, format_args!("needs a name; write [{key}.NAME]")));
        }
        let mut all = Vec::new();
        for (name, item) in tables.entries() {
            values::name(name).map_err(|Invalid(reason)| {
                LabError::new(item.line, format!("invalid {key} name {}: {reason}", quoted(name)))
            })?;
            all.push(self.within(&format!("{key}.{name}"), Some(item), |section| read(name, section))?);
        }
        Ok(all)
    }

    /// Fails at the first key that is not one of `keys`.
    pub(crate) fn expect_only(&self, keys: &[impl AsRef<str>]) -> Result<(), LabError> {
        let unknown = self.entries.iter().find(|(key, _)| keys.iter().all(|known| known.as_ref() != key));
        unknown.map_or(Ok(()), |(key, _)| Err(self.unknown(key, keys)))
    }

    fn unknown(&self, key: &str, known: &[impl AsRef<str>]) -> LabError {
        let path = quoted(&format!("{}{key}", self.prefix));
        let is_misplaced = !self.prefix.is_empty() && TOP_LEVEL_VALUES.contains(&key);
        let hint = if is_misplaced { "a top-level key must come before the first table; otherwise " } else { "" };
        LabError::new(self.line_of(key), format!("unknown key {path}; {hint}{}", suggestion(key, known)))
    }
}
