//! The names that a command takes besides its first one: further arguments, and the flags of Kafka's tools and kcat.
//!
//! The first name is a field of each command, and is empty if only a flag names the topic or group.

use std::collections::BTreeSet;

use clap::Args;

/// The flag that replaces the topic of a command that takes one.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TopicFlag {
    /// Name the topic with a flag instead
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic_flag: Option<String>,
}

impl TopicFlag {
    pub(super) fn is_set(&self) -> bool {
        self.topic_flag.is_some()
    }

    /// Returns the topic, of which `argument` is the other form.
    pub(super) fn or_argument(&self, argument: &str) -> String {
        self.topic_flag.as_deref().unwrap_or(argument).to_owned()
    }
}

/// The further topics of a command that takes several.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct MoreTopics {
    /// Further topics
    #[arg(value_name = "TOPIC")]
    more_topics: Vec<String>,
    /// Name topics with a flag instead; can be repeated
    #[arg(short = 't', long = "topic", value_name = "TOPIC,...", value_delimiter = ',')]
    topic_flags: Vec<String>,
    /// The regular expression that has selected some of the topics.
    #[arg(skip)]
    pub(super) pattern: Option<String>,
}

impl MoreTopics {
    pub(super) fn matching(topics: Vec<String>, pattern: String) -> Self {
        Self { more_topics: topics, topic_flags: Vec::new(), pattern: Some(pattern) }
    }

    /// Returns all topics. There is at least one.
    pub(super) fn after(&self, first: &str) -> Vec<String> {
        distinct(first, &self.more_topics, &self.topic_flags)
    }
}

/// The further groups of a command that takes several.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct MoreGroups {
    /// Further groups
    #[arg(value_name = "GROUP")]
    more_groups: Vec<String>,
    /// Name a group with a flag instead; can be repeated
    #[arg(short = 'g', long = "group", value_name = "GROUP")]
    group_flags: Vec<String>,
}

impl MoreGroups {
    /// Returns all groups. There is at least one.
    pub(super) fn after(&self, first: &str) -> Vec<String> {
        distinct(first, &self.more_groups, &self.group_flags)
    }
}

/// Lists each name once, in order. An empty first name counts only if there is no other.
fn distinct(first: &str, arguments: &[String], flags: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    if !first.is_empty() || (arguments.is_empty() && flags.is_empty()) {
        names.push(first.to_owned());
    }
    let mut seen: BTreeSet<String> = names.iter().cloned().collect();
    names.extend(arguments.iter().chain(flags).filter(|name| seen.insert((*name).clone())).cloned());
    names
}
