//! `ssl.principal.mapping.rules`: derives a user name from a certificate's subject (KIP-371).

use tidelog_pattern::{Mode, Rewrite};

/// A list of rules, of which the first that matches applies.
#[derive(Debug)]
pub(super) struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// `DEFAULT`: the subject is the name.
    Default,
    /// `RULE:pattern/replacement/`, optionally followed by `L` or `U`.
    Replace(Box<Rewrite>, fn(&str) -> String),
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
                Rule::Replace(rewrite, convert_case) => {
                    if let Some(name) = rewrite.replace_all(subject).ok()? {
                        return Some(convert_case(&name));
                    }
                }
            }
        }
        None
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
    let rewrite = Rewrite::new(source, Mode::Unicode).map_err(|error| format!("`{source}` {error}"))?;
    let rewrite = rewrite.replacing(replacement, true).map_err(|error| format!("`{replacement}` {error}"))?;
    Ok((Rule::Replace(Box::new(rewrite), convert_case), rest))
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
