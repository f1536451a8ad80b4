//! Recognizes and parses settings files in JSON.

use std::collections::BTreeMap;

use serde_json::Value as Json;

/// A file that is meant to be JSON, but does not hold settings.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidJson {
    #[error("invalid JSON ({0}): correct it, or use KEY=VALUE lines")]
    Syntax(serde_json::Error),
    #[error("invalid JSON ({0}): enclose keys and strings in straight double quotes (\")")]
    Quotes(serde_json::Error),
    #[error("the file is a JSON array: put each object into a file of its own")]
    Array,
    #[error("the JSON is inside a Markdown code block: remove the lines with ```")]
    Fenced,
}

/// Parses a JSON object. Returns `None` if the text is not JSON.
pub(super) fn object(text: &str) -> Result<Option<BTreeMap<String, Json>>, InvalidJson> {
    let json = tidelog_text::json::strict(text);
    let mut lines = tidelog_text::content_lines(text).map(|(line, _)| line);
    if lines.next().is_some_and(|line| line.starts_with("```")) && lines.next().is_some_and(|it| it.starts_with('{')) {
        return Err(InvalidJson::Fenced);
    }
    if !json.trim_start().starts_with('{') {
        // Java reads `[section]` as a key, so a bracket alone does not make the file JSON.
        let is_array = serde_json::from_str::<Vec<Json>>(&json).is_ok();
        return if is_array { Err(InvalidJson::Array) } else { Ok(None) };
    }
    serde_json::from_str(&json).map(Some).map_err(|error| {
        let line = json.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let has_other_quotes = line.contains(['“', '”', '„', '‘', '’']) || line.matches('\'').count() > 1;
        if has_other_quotes { InvalidJson::Quotes(error) } else { InvalidJson::Syntax(error) }
    })
}
