//! Typed access to the settings of one config, which collects the mistakes.

#![allow(clippy::disallowed_types, reason = "a reader lives for one parse, and only its list of errors is shared")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::str::FromStr;

use crate::definition::{Absent, Key, Type, nearest};
use crate::error::{ConfigError, ConfigErrors};
use crate::value;

/// Reads typed values from the keys and values of a config. Values are trimmed, and an empty one counts as not set.
///
/// No method fails. For an invalid or missing setting, it records an error and returns a placeholder, so the caller
/// must pass what it has built to [`Reader::finish`] before using it. A check that involves several settings uses
/// [`Reader::is_valid`] to avoid an error about a placeholder. Clones share their errors.
#[derive(Clone)]
pub struct Reader<'a> {
    values: Rc<BTreeMap<&'a str, &'a str>>,
    errors: Rc<RefCell<ConfigErrors>>,
    /// The definitions that supply the defaults.
    keys: &'a [Key],
    /// Precedes every key.
    prefix: String,
    keeps_empty: bool,
}

impl<'a> Reader<'a> {
    /// Creates a reader without defaults. The last value of a key wins.
    pub fn new(values: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let values = Rc::new(values.into_iter().collect());
        Self { values, errors: Rc::default(), keys: &[], prefix: String::new(), keeps_empty: false }
    }

    /// Returns a reader for which the defaults of `keys` apply.
    #[must_use]
    pub fn with_defaults(&self, keys: &'a [Key]) -> Self {
        Self { keys, ..self.clone() }
    }

    /// Returns a reader of the settings under a prefix such as `transforms.ALIAS.`. As in Kafka's `ConfigDef`, an empty
    /// value counts as set.
    #[must_use]
    pub fn nested(&self, prefix: &str) -> Self {
        Self { prefix: prefix.to_owned(), keys: &[], keeps_empty: true, ..self.clone() }
    }

    /// Returns a key with the prefix of a nested reader.
    pub fn full_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// Iterates in key order over the settings that start with `prefix`, without it. The values are as written.
    pub fn under(&self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let prefix = self.full_key(prefix);
        let following = self.values.range::<str, _>((std::ops::Bound::Included(&*prefix), std::ops::Bound::Unbounded));
        following.map_while(|(key, value)| Some((key.strip_prefix(&prefix)?, *value))).collect::<Vec<_>>().into_iter()
    }

    /// Iterates over all settings in key order. The values are as written.
    pub fn iter(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.under("")
    }

    /// Returns a value as it is written, for a setting in which whitespace counts or that may be empty.
    pub fn exact(&self, key: &str) -> Option<&'a str> {
        self.values.get(&*self.full_key(key)).copied()
    }

    /// Returns whether the config itself has a value for a key.
    pub fn is_set(&self, key: &str) -> bool {
        self.exact(key).is_some_and(|value| self.keeps_empty || !value.trim().is_empty())
    }

    /// Returns the default of a key.
    pub fn default(&self, key: &str) -> Option<&'static str> {
        match self.keys.iter().find(|known| known.name == key)?.absent {
            Absent::Is(default) => Some(default),
            Absent::Refused | Absent::Nothing => None,
        }
    }

    /// Returns a value, or its default.
    pub fn get(&self, key: &str) -> Option<&'a str> {
        if self.is_set(key) { self.exact(key).map(str::trim) } else { self.default(key) }
    }

    /// Returns a value that must be set or have a default.
    pub fn required(&self, key: &str) -> &'a str {
        self.get(key).unwrap_or_else(|| {
            if !self.is_full() {
                self.report(self.missing(key));
            }
            ""
        })
    }

    /// Returns the error for a missing setting, which points out a misspelling.
    pub fn missing(&self, key: &str) -> ConfigError {
        let full = self.full_key(key);
        let hint = match (self.misspelling_of(key), self.prefix.is_empty()) {
            (Some(other), true) => format!("add {key}=...; is {other} a misspelling of {key}?"),
            (None, true) => format!("add {key}=..."),
            (Some(other), false) => format!("is {} a misspelling?", self.full_key(other)),
            (None, false) => "add it".to_owned(),
        };
        ConfigError::new(&full, format!("{full} is missing: {hint}"))
    }

    /// Returns a key of the config that resembles `key` and has no definition.
    pub fn misspelling_of(&self, key: &str) -> Option<&'a str> {
        let is_other = |other: &&str| *other != key && self.keys.iter().all(|known| known.name != *other);
        nearest(key, &self.iter().map(|(other, _)| other).filter(is_other).collect::<Vec<_>>())
    }

    /// Parses a value, if there is one. The error of `parse` follows `KEY=VALUE` in the message.
    pub fn parse<T, E: Display>(&self, key: &str, parse: impl FnOnce(&'a str) -> Result<T, E>) -> Option<T> {
        parse(self.get(key)?).map_err(|why| self.reject(key, &why.to_string())).ok()
    }

    /// Reads a boolean that must be set or have a default.
    pub fn flag(&self, key: &str) -> bool {
        self.choice(key, &[("true", true), ("false", false)])
    }

    /// Reads an optional boolean.
    pub fn flag_or(&self, key: &str, default: bool) -> bool {
        self.optional_choice(key, &[("true", true), ("false", false)]).unwrap_or(default)
    }

    /// Reads an integer that must be set or have a default.
    pub fn number<T: FromStr + PartialOrd + Display + Copy>(&self, key: &str, range: RangeInclusive<T>) -> T {
        self.required(key);
        let placeholder = *range.start();
        self.optional_number(key, range).unwrap_or(placeholder)
    }

    /// Reads an optional integer.
    pub fn optional_number<T: FromStr + PartialOrd + Display>(&self, key: &str, range: RangeInclusive<T>) -> Option<T> {
        let why = || format!("is invalid: must be an integer between {} and {}", range.start(), range.end());
        self.parse(key, |value| value::number(value, &range).ok_or_else(why))
    }

    /// Reads one of `choices`, in any case. It must be set or have a default.
    pub fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> T {
        self.required(key);
        self.optional_choice(key, choices).unwrap_or(choices[0].1)
    }

    /// Reads one of `choices`, in any case, if the setting has a value.
    pub fn optional_choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Option<T> {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        self.position(key, &names, str::eq_ignore_ascii_case).map(|nth| choices[nth].1)
    }

    /// Like [`Self::optional_choice`], but the case must match.
    pub fn case_sensitive_choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Option<T> {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        self.position(key, &names, |name, value| name == value).map(|nth| choices[nth].1)
    }

    fn position(&self, key: &str, names: &[&str], equals: fn(&str, &str) -> bool) -> Option<usize> {
        let why = || match names {
            [others @ .., last] if !others.is_empty() => format!("is invalid: must be {} or {last}", others.join(", ")),
            _ => format!("is invalid: must be {}", names.concat()),
        };
        self.parse(key, |value| names.iter().position(|name| equals(name, value)).ok_or_else(why))
    }

    /// Reads a comma-separated list, without its empty items. It is empty if the setting has no value.
    pub fn list(&self, key: &str) -> Vec<&'a str> {
        value::items(self.get(key).unwrap_or_default(), ',').collect()
    }

    /// Reads a comma-separated list that must have an item.
    pub fn required_list(&self, key: &str) -> Vec<&'a str> {
        self.required(key);
        let items = self.list(key);
        if items.is_empty() {
            self.reject(key, "is empty: specify at least one item");
        }
        items
    }

    /// Checks that the required ones among `keys` are set, and that all values have the declared type.
    pub fn check(&self, keys: &[Key]) {
        for key in keys {
            if key.absent == Absent::Refused {
                self.required(key.name);
            }
            match key.kind {
                Type::Boolean => _ = self.flag_or(key.name, false),
                Type::Short => _ = self.optional_number(key.name, i16::MIN..=i16::MAX),
                Type::Int => _ = self.optional_number(key.name, i32::MIN..=i32::MAX),
                Type::Long => _ = self.optional_number(key.name, i64::MIN..=i64::MAX),
                Type::String | Type::List | Type::Class | Type::Password => {}
            }
        }
    }

    /// Records the error `KEY=VALUE WHY`. See [`ConfigError::of_value`].
    pub fn reject(&self, key: &str, why: &str) {
        self.report(ConfigError::of_value(&self.full_key(key), self.get(key).unwrap_or_default(), why));
    }

    /// Records an error with a message of its own. See [`ConfigError::new`].
    pub fn fail(&self, key: &str, message: impl Into<String>) {
        self.report(ConfigError::new(self.full_key(key), message));
    }

    /// Records an error, unless its key has one already.
    pub fn report(&self, error: ConfigError) {
        self.errors.borrow_mut().push(error);
    }

    /// Returns the value of a result, or records its errors.
    pub fn ok<T>(&self, result: Result<T, impl Into<ConfigErrors>>) -> Option<T> {
        self.errors.borrow_mut().ok(result)
    }

    /// Returns the value of a result, or records its error as the whole message for `key`.
    pub fn ok_at<T>(&self, key: &str, result: Result<T, impl Display>) -> Option<T> {
        result.map_err(|message| self.fail(key, message.to_string())).ok()
    }

    /// Returns whether none of `keys` has an error so far.
    pub fn is_valid(&self, keys: &[&str]) -> bool {
        keys.iter().all(|key| self.errors.borrow().get(&self.full_key(key)).is_none())
    }

    /// Returns whether further errors would be dropped. A loop over many settings can then stop.
    pub fn is_full(&self) -> bool {
        self.errors.borrow().is_full()
    }

    /// Returns the errors so far.
    pub fn errors(&self) -> ConfigErrors {
        self.errors.borrow().clone()
    }

    /// Returns what was built from the settings, if all of them were valid.
    ///
    /// # Errors
    ///
    /// Returns all recorded errors.
    pub fn finish<T>(&self, value: T) -> Result<T, ConfigErrors> {
        self.errors().or_value(value)
    }

    /// Like [`Self::finish`], for a value that is `None` only after an error was recorded.
    ///
    /// # Errors
    ///
    /// Returns all recorded errors.
    pub fn finish_some<T>(&self, value: Option<T>) -> Result<T, ConfigErrors> {
        self.finish(value)?.ok_or_else(|| self.errors())
    }
}
