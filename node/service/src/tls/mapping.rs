//! `ssl.principal.mapping.rules`: derives a user name from a certificate's subject (KIP-371).

use fancy_regex::Regex;

/// A list of rules, of which the first that matches applies.
#[derive(Debug)]
pub(super) struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// `DEFAULT`: the subject is the name.
    Default,
    /// `RULE:pattern/replacement/`, optionally followed by `L` or `U`.
    Replace(Box<Replace>),
}

#[derive(Debug)]
struct Replace {
    pattern: Regex,
    anchored: Regex,
    replacement: Vec<Part>,
    convert_case: fn(&str) -> String,
}

#[derive(Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

impl MappingRules {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            rest = rest.trim_start_matches(|it: char| it == ',' || it.is_whitespace());
            if rest.is_empty() {
                return Ok(Self(rules));
            }
            let (rule, after) = parse_rule(rest)
                .map_err(|reason| format!("invalid value `{text}` for ssl.principal.mapping.rules: {reason}"))?;
            rules.push(rule);
            rest = after;
        }
    }

    /// Returns the user name, or `None` if no rule matches or a pattern exceeds its backtracking limit.
    pub(super) fn apply(&self, subject: &str) -> Option<String> {
        for rule in &self.0 {
            match rule {
                Rule::Default => return Some(subject.to_owned()),
                Rule::Replace(rule) if rule.anchored.is_match(subject).ok()? => return rule.replace_all(subject),
                Rule::Replace(_) => {}
            }
        }
        None
    }
}

impl Replace {
    /// Works like Java's `replaceAll`, which also replaces an empty match directly after another match.
    fn replace_all(&self, subject: &str) -> Option<String> {
        let (mut name, mut copied, mut from) = (String::new(), 0, 0);
        while from <= subject.len() {
            let Some(groups) = self.pattern.captures_from_pos(subject, from).ok()? else { break };
            let found = groups.get(0)?.range();
            name.push_str(subject.get(copied..found.start)?);
            for part in &self.replacement {
                match part {
                    Part::Literal(character) => name.push(*character),
                    Part::Group(group) => name.push_str(groups.get(*group).map_or("", |group| group.as_str())),
                }
            }
            copied = found.end;
            from =
                copied + if found.is_empty() { subject[copied..].chars().next().map_or(1, char::len_utf8) } else { 0 };
        }
        Some((self.convert_case)(&(name + &subject[copied..])))
    }
}

/// Parses the first rule, and returns it with the text after it.
fn parse_rule(text: &str) -> Result<(Rule, &str), String> {
    let usage = "expected DEFAULT or RULE:pattern/replacement/, optionally followed by L or U";
    let (first, rest) = text.split_once(',').unwrap_or((text, ""));
    if first.trim_end() == "DEFAULT" {
        return Ok((Rule::Default, rest));
    }
    let (source, rest) = text.strip_prefix("RULE:").and_then(split_at_slash).ok_or(usage)?;
    let (replacement, rest) = split_at_slash(rest).ok_or(usage)?;
    let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
    let convert_case: fn(&str) -> String = match flag.trim_end().trim_end_matches('/') {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(usage.to_owned()),
    };
    let compile = |pattern: &str| {
        Regex::new(pattern).map_err(|error| format!("`{source}` is not a valid regular expression ({error})"))
    };
    let (pattern, anchored) = (compile(source)?, compile(&format!(r"\A(?:{source})\z"))?);
    let replacement = parse_replacement(replacement, &pattern)
        .ok_or_else(|| format!("a `$` in `{replacement}` does not refer to a group"))?;
    Ok((Rule::Replace(Box::new(Replace { pattern, anchored, replacement, convert_case })), rest))
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    text.split_once(|character| {
        let is_end = character == '/' && !escaped;
        escaped = character == '\\' && !escaped;
        is_end
    })
}

fn parse_replacement(text: &str, pattern: &Regex) -> Option<Vec<Part>> {
    let (mut parts, mut characters) = (Vec::new(), text.chars());
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        let (part, rest) = match character {
            '\\' => (Part::Literal(characters.next()?), characters.as_str()),
            '$' if rest.starts_with(|digit: char| digit.is_ascii_digit()) => {
                // The longest number that is a group. Kafka keeps a reference to a missing group as text.
                let group = |digits| rest.get(..digits)?.parse().ok().filter(|group| *group < pattern.captures_len());
                let found = (1..=3).rev().find_map(|digits| Some((Part::Group(group(digits)?), &rest[digits..])));
                found.unwrap_or((Part::Literal('$'), rest))
            }
            '$' => {
                let (name, rest) = rest.strip_prefix('{')?.split_once('}')?;
                (Part::Group(pattern.capture_names().position(|group| group == Some(name))?), rest)
            }
            _ => (Part::Literal(character), rest),
        };
        parts.push(part);
        characters = rest.chars();
    }
    Some(parts)
}
