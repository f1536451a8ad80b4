//! Selects topics by a regular expression, as Kafka's tools and rpk do.

use clap::Args;
use tidelog_client::Topic;
use tidelog_pattern::Pattern;
use tidelog_service::client::Driver;

use crate::client::INTERNAL_TOPICS;
use crate::client::lookup::select_topics;
use crate::error::CommandError;

/// The flag that selects topics by patterns.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Regex {
    /// Take each TOPIC as a regular expression that must match a whole name; none matches an internal topic
    #[arg(short, long)]
    pub(crate) regex: bool,
}

impl Regex {
    /// Returns the topics that the arguments stand for. An empty one stands for all, and is kept.
    pub(crate) async fn select(self, driver: &mut Driver, names: Vec<String>) -> Result<Vec<String>, CommandError> {
        if !self.regex || names.iter().all(String::is_empty) {
            warn_of_patterns(&names);
            return Ok(names);
        }
        let pattern = any_of(&names);
        let found = find(driver, &pattern).await?;
        if found.is_empty() {
            tidelog_service::warn!("{}", no_match(&pattern));
        }
        Ok(found)
    }
}

pub(crate) fn is_internal(topic: &Topic) -> bool {
    INTERNAL_TOPICS.contains(&topic.name.as_str())
}

/// Returns the topics whose whole name matches `pattern`, in order of names.
pub(crate) fn matching(topics: Vec<Topic>, pattern: &str) -> Result<Vec<Topic>, CommandError> {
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
pub(crate) fn from_list(list: &str) -> String {
    list.replace(',', "|").replace(' ', "").trim_matches(['"', '\'']).to_owned()
}

/// Converts patterns to one that matches what any of them matches.
pub(crate) fn any_of(patterns: &[String]) -> String {
    match patterns {
        [only] => only.clone(),
        _ => patterns.iter().map(|pattern| format!("(?:{pattern})")).collect::<Vec<_>>().join("|"),
    }
}

/// Returns the names of the topics that match, other than the internal ones.
pub(crate) async fn find(driver: &mut Driver, pattern: &str) -> Result<Vec<String>, CommandError> {
    let (mut topics, _) = select_topics(driver, None).await?;
    topics.retain(|topic| !is_internal(topic));
    Ok(matching(topics, pattern)?.into_iter().map(|topic| topic.name).collect())
}

/// Returns the message for a pattern that selects nothing.
pub(crate) fn no_match(pattern: &str) -> String {
    format!("no topic matches {pattern}: a regular expression must match the whole name, as in 'orders.*'")
}

/// Warns of names that no topic can have, and that the user probably means as patterns.
pub(crate) fn warn_of_patterns(names: &[String]) {
    for name in names.iter().filter(|name| name.contains(['*', '?', '+', '^', '$', '|', '['])) {
        tidelog_service::warn!("{name} is taken as the name of a topic: for a regular expression, pass --regex");
    }
}
