//! Selects topics by a regular expression, as Kafka's tools do.

use tidelog_core::client::Topic;
use tidelog_pattern::Pattern;

use crate::client::INTERNAL_TOPICS;
use crate::error::CommandError;

pub(super) fn is_internal(topic: &Topic) -> bool {
    INTERNAL_TOPICS.contains(&topic.name.as_str())
}

/// Returns the topics whose whole name matches `pattern`, in order of names.
pub(super) fn matching(topics: Vec<Topic>, pattern: &str) -> Result<Vec<Topic>, CommandError> {
    let compiled = Pattern::new(pattern).map_err(|error| format!("the topic pattern {pattern} {error}"))?;
    let mut selected = Vec::new();
    for topic in topics {
        if compiled.is_full_match(&topic.name).map_err(|error| format!("topic pattern {pattern}: {error}"))? {
            selected.push(topic);
        }
    }
    selected.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(selected)
}

/// Converts a list of patterns, which may be quoted and have commas and spaces between them, to one pattern.
pub(super) fn from_list(list: &str) -> String {
    list.replace(',', "|").replace(' ', "").trim_matches(['"', '\'']).to_owned()
}
