//! Lists of regular expressions that match whole names in any case.

use tidelog_connectors_common::settings::Reader;
use tidelog_pattern::{Mode, Pattern};
use tidelog_sdk::{Error, Result};

const MODE: Mode = Mode::UnicodeAnyCase;

/// The methods that match a name fail if a pattern exceeds the backtracking limit.
#[derive(Default)]
pub(crate) struct Patterns {
    /// The setting that has the list.
    setting: String,
    patterns: Vec<(String, Pattern)>,
}

impl Patterns {
    pub(crate) fn compile(list: &str) -> Result<Self, String> {
        let compile = |text: &str| match Pattern::with_mode(text, MODE) {
            Ok(pattern) => Ok((text.to_owned(), pattern)),
            Err(why) => Err(format!("invalid pattern {text:?}: it {why}")),
        };
        Ok(Self { setting: String::new(), patterns: split(list).map(compile).collect::<Result<_, _>>()? })
    }

    /// Compiles a list that is a part of the setting `key`.
    pub(super) fn parse(config: &Reader<'_>, key: &str, list: &str) -> Self {
        // The key of a hashing mask ends with its salt, which is a secret.
        let setting = key.split(".with.salt.").next().unwrap_or(key).to_owned();
        Self { setting, ..config.ok_at(key, Self::compile(list)).unwrap_or_default() }
    }

    pub(super) fn read(config: &Reader<'_>, key: &str) -> Self {
        Self::parse(config, key, config.get(key).unwrap_or_default())
    }

    pub(crate) fn setting(&self) -> &str {
        &self.setting
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    pub(crate) fn texts(&self) -> Vec<&str> {
        self.patterns.iter().map(|(text, _)| text.as_str()).collect()
    }

    /// Returns the patterns that match none of the names.
    pub(crate) fn unmatched(&self, names: &[String]) -> Result<Vec<String>> {
        let mut unmatched = Vec::new();
        for (text, pattern) in &self.patterns {
            let mut results = names.iter().map(|name| pattern.is_full_match(name));
            if results.find(|result| !matches!(result, Ok(false))).transpose().map_err(Error::config)?.is_none() {
                unmatched.push(text.clone());
            }
        }
        Ok(unmatched)
    }

    /// Returns the index of the first pattern that matches.
    pub(crate) fn position(&self, name: &str) -> Result<Option<usize>> {
        for (index, (_, pattern)) in self.patterns.iter().enumerate() {
            if pattern.is_full_match(name).map_err(Error::config)? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    pub(crate) fn matches(&self, name: &str) -> Result<bool> {
        Ok(self.position(name)?.is_some())
    }

    pub(crate) fn is_empty_or_matches(&self, name: &str) -> Result<bool> {
        Ok(self.is_empty() || self.matches(name)?)
    }

    /// Returns the values of the rules whose patterns match, in order.
    pub(crate) fn select<'a, T>(rules: &'a [(Self, T)], name: &'a str) -> impl Iterator<Item = Result<&'a T>> {
        rules.iter().filter_map(|(patterns, value)| patterns.matches(name).map(|it| it.then_some(value)).transpose())
    }
}

pub(super) fn split(list: &str) -> impl Iterator<Item = &str> {
    tidelog_pattern::split(list, MODE)
}

/// An include list or an exclude list.
pub(crate) struct Filter {
    pub include: Patterns,
    pub exclude: Patterns,
}

impl Filter {
    pub(super) fn read(config: &Reader<'_>, subject: &str) -> Self {
        let (include, exclude) = (format!("{subject}.include.list"), format!("{subject}.exclude.list"));
        if config.is_set(&include) && config.is_set(&exclude) {
            config.fail(&exclude, format!("cannot be combined with {include}: remove one of them"));
        }
        Self { include: Patterns::read(config, &include), exclude: Patterns::read(config, &exclude) }
    }

    pub(crate) fn accepts(&self, name: &str) -> Result<bool> {
        Ok(self.include.is_empty_or_matches(name)? && !self.exclude.matches(name)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names_and_may_contain_commas() {
        let patterns = Patterns::compile(r"a{1,2}, b\,c ,s\.(?!tmp).*,é\w").unwrap();
        let positions = ["AA", "aaa", "b,c", "s.t", "s.tmp1", "Éü"].map(|name| patterns.position(name).unwrap());
        assert_eq!(positions, [Some(0), None, Some(1), Some(2), None, Some(3)]);
    }

    #[test]
    fn exceeded_backtracking_limit_is_an_error() {
        assert!(Patterns::compile(r"(a|aa)+\1(?=b)c").unwrap().matches(&"a".repeat(60)).is_err());
    }
}
