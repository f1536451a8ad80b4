//! Replaces the matches of a pattern, as Java's `Matcher` does.

use std::ops::Range;

use fancy_regex::Regex;

use crate::{InvalidPattern, Mode, Pattern, TooExpensive, compile, syntax};

/// A pattern with a replacement, which changes only the texts that the pattern matches entirely.
#[derive(Clone, Debug)]
pub struct Rewrite {
    whole: Pattern,
    /// Matches anywhere in the text.
    part: Regex,
    replacement: Vec<Part>,
}

#[derive(Clone, Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

/// A replacement that cannot be parsed. The message is meant to follow `KEY=VALUE`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidReplacement {
    /// The last character is a backslash.
    #[error("ends with a backslash: write two for a literal backslash")]
    TrailingBackslash,
    /// Neither a number nor a name follows a `$`.
    #[error(r"has a $ without a group reference: write \$ for a literal dollar sign")]
    LoneDollar,
    /// No group has this name.
    #[error("refers to group {0:?}, which the pattern does not define")]
    UnknownName(String),
    /// No group has the number at the start of this text.
    #[error("refers to a group at ${0} that the pattern does not define")]
    UnknownNumber(String),
}

impl Rewrite {
    /// Compiles a pattern, with an empty replacement.
    ///
    /// # Errors
    ///
    /// See [`Pattern::with_mode`].
    pub fn new(pattern: &str, mode: Mode) -> Result<Self, InvalidPattern> {
        let whole = Pattern::with_mode(pattern, mode)?;
        Ok(Self { whole, part: compile(&syntax::translate(pattern, mode), mode)?, replacement: Vec::new() })
    }

    /// Sets the replacement, in which `$1` and `${name}` refer to groups and a backslash escapes the next character.
    /// With `keeps_unknown`, a number that is not that of a group stays text, as in Kafka's principal mapping rules.
    ///
    /// # Errors
    ///
    /// Fails on an unknown group, a lone `$` or a trailing backslash.
    pub fn replacing(mut self, replacement: &str, keeps_unknown: bool) -> Result<Self, InvalidReplacement> {
        let mut rest = replacement.chars();
        while let Some(character) = rest.next() {
            let part = match character {
                '\\' => Part::Literal(rest.next().ok_or(InvalidReplacement::TrailingBackslash)?),
                '$' => match self.group(rest.as_str()) {
                    Ok((group, after)) => {
                        rest = after.chars();
                        Part::Group(group)
                    }
                    Err(InvalidReplacement::UnknownNumber(_)) if keeps_unknown => Part::Literal('$'),
                    Err(error) => return Err(error),
                },
                _ => Part::Literal(character),
            };
            self.replacement.push(part);
        }
        Ok(self)
    }

    /// Parses the group reference after a `$`. Returns the group's number and the remaining text.
    fn group<'a>(&self, text: &'a str) -> Result<(usize, &'a str), InvalidReplacement> {
        if let Some((name, after)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
            let group = self.part.capture_names().position(|known| known == Some(name));
            return Ok((group.ok_or_else(|| InvalidReplacement::UnknownName(name.to_owned()))?, after));
        }
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        // As in Java, take the longest run of digits that is a valid group number.
        let found = (1..=digits.min(9)).rev().find_map(|count| {
            let group: usize = text[..count].parse().ok()?;
            (group < self.part.captures_len()).then_some((group, &text[count..]))
        });
        found.ok_or_else(|| match digits {
            0 => InvalidReplacement::LoneDollar,
            _ => InvalidReplacement::UnknownNumber(text.to_owned()),
        })
    }

    /// Replaces the first match, which may be only a part of the text. Returns `None` unless the pattern also matches
    /// the entire text.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub fn replace_first(&self, text: &str) -> Result<Option<String>, TooExpensive> {
        self.replace(text, 1)
    }

    /// Like [`Self::replace_first`], for all matches. As in Java, an empty match directly after another one counts.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub fn replace_all(&self, text: &str) -> Result<Option<String>, TooExpensive> {
        self.replace(text, usize::MAX)
    }

    /// Like [`Self::replace_all`], but the pattern need not match the entire text.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub fn replace_anywhere(&self, text: &str) -> Result<String, TooExpensive> {
        self.replace_matches(text, usize::MAX)
    }

    /// Returns the position of a group in each of the first `limit` matches, or `None` where it has not matched. Group 0
    /// is the whole match.
    ///
    /// # Errors
    ///
    /// Fails if the backtracking limit is exceeded.
    pub fn find(&self, text: &str, group: usize, limit: usize) -> Result<Vec<Option<Range<usize>>>, TooExpensive> {
        let mut found = Vec::new();
        self.for_each_match(text, limit, |_, groups| found.push(groups(group)))?;
        Ok(found)
    }

    fn replace(&self, text: &str, limit: usize) -> Result<Option<String>, TooExpensive> {
        if self.whole.is_full_match(text)? { self.replace_matches(text, limit).map(Some) } else { Ok(None) }
    }

    fn replace_matches(&self, text: &str, limit: usize) -> Result<String, TooExpensive> {
        let mut out = String::new();
        let rest = self.for_each_match(text, limit, |before, groups| {
            out.push_str(before);
            for part in &self.replacement {
                match part {
                    Part::Literal(character) => out.push(*character),
                    Part::Group(group) => out.push_str(groups(*group).map_or("", |range| &text[range])),
                }
            }
        })?;
        Ok(out + rest)
    }

    /// Calls `visit` with the text before each match and with its groups. Returns the text after the last match.
    fn for_each_match<'a>(
        &self,
        text: &'a str,
        mut limit: usize,
        mut visit: impl FnMut(&str, &dyn Fn(usize) -> Option<Range<usize>>),
    ) -> Result<&'a str, TooExpensive> {
        let mut copied = 0;
        let mut from = 0;
        while limit > 0 && from <= text.len() {
            let groups = self.part.captures_from_pos(text, from).map_err(|cause| TooExpensive::new(text, &cause))?;
            let Some((found, groups)) = groups.and_then(|groups| Some((groups.get(0)?.range(), groups))) else { break };
            // `\K` in a look-behind can move the start of a match into the previous one.
            let Some(before) = text.get(copied..found.start) else {
                return Err(TooExpensive { text: text.to_owned(), cause: "its matches overlap".to_owned() });
            };
            visit(before, &|group| groups.get(group).map(|group| group.range()));
            copied = found.end;
            from = copied + if found.is_empty() { text[copied..].chars().next().map_or(1, char::len_utf8) } else { 0 };
            limit -= 1;
        }
        Ok(&text[copied..])
    }
}
