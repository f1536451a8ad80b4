//! The settings for topics that source connectors create (KIP-158).

use tidelog_transforms::Pattern;

use super::settings::Settings;

const PREFIX: &str = "topic.creation.";
pub(super) const TOPIC_GROUPS: &str = "topic.creation.groups";

/// The partition count, replication factor and configs of the topics that a source creates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewTopics {
    /// The first matching group applies. The last one is the default group, which matches every topic.
    groups: Vec<CreationGroup>,
}

/// A topic creation group.
#[derive(Clone, PartialEq, Eq, Debug)]
struct CreationGroup {
    /// The include and exclude patterns, or `None` for the default group.
    names: Option<(String, String)>,
    partitions: i32,
    replicas: i16,
    configs: Vec<(String, String)>,
}

/// The keys of a group that are not topic configs.
const GROUP_KEYS: [&str; 4] = ["include", "exclude", "partitions", "replication.factor"];

impl NewTopics {
    /// Parses the `topic.creation.*` settings.
    pub(super) fn read(settings: &Settings) -> Result<Self, String> {
        let default = CreationGroup::read(settings, "default", None)?;
        let mut groups = Vec::new();
        for name in names(settings) {
            if name == "default" {
                return Err(format!("{TOPIC_GROUPS} must not list the default group, which always exists: remove it"));
            }
            groups.push(CreationGroup::read(settings, name, Some(&default))?);
        }
        groups.push(default);
        Ok(Self { groups })
    }

    /// Returns the partition count, replication factor and configs for a new topic. -1 means the broker's default.
    pub fn named(&self, topic: &str) -> (i32, i16, Vec<(String, String)>) {
        let group = self.groups.iter().find(|group| group.includes(topic)).or(self.groups.last());
        group.map_or((-1, -1, Vec::new()), |group| (group.partitions, group.replicas, group.configs.clone()))
    }
}

/// Returns the group names in `topic.creation.groups`.
fn names(settings: &Settings) -> impl Iterator<Item = &str> {
    settings.get(TOPIC_GROUPS).unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// Returns the key prefix of each group, including the default group.
pub(super) fn prefixes(settings: &Settings) -> Vec<String> {
    names(settings).chain(["default"]).map(|name| format!("{PREFIX}{name}.")).collect()
}

impl CreationGroup {
    fn read(settings: &Settings, name: &str, default: Option<&Self>) -> Result<Self, String> {
        let prefix = format!("{PREFIX}{name}.");
        let key = |key: &str| format!("{prefix}{key}");
        // Joins a list of patterns into one. Each is parenthesized, because it may contain `|`.
        let patterns = |key: &str| -> Result<Option<String>, String> {
            let Some(list) = settings.get(key) else { return Ok(None) };
            let each = list.split(',').map(str::trim).filter(|pattern| !pattern.is_empty());
            let all = each.map(|pattern| format!("(?:{pattern})")).collect::<Vec<_>>().join("|");
            Pattern::new(&all).map_err(|why| format!("{key}={list} {why}"))?;
            Ok(Some(all))
        };
        let names = match default {
            None => None,
            Some(_) => {
                let include = patterns(&key("include"))?;
                let include = include.ok_or_else(|| {
                    format!(
                        "topic creation group {name} is missing {}: add a pattern for the topics of this group",
                        key("include")
                    )
                })?;
                Some((include, patterns(&key("exclude"))?.unwrap_or_default()))
            }
        };
        let number = |name: &str, max: i32, default: i32| match settings.get(&key(name)) {
            None => Ok(default),
            Some(_) => settings.or_default(&key(name), max),
        };
        let configs = settings.all().filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?, value)));
        let configs = configs.filter(|(key, _)| !GROUP_KEYS.contains(key));
        Ok(Self {
            names,
            partitions: number("partitions", i32::MAX, default.map_or(-1, |default| default.partitions))?,
            replicas: number(
                "replication.factor",
                i16::MAX.into(),
                default.map_or(-1, |default| default.replicas.into()),
            )? as i16,
            configs: configs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        })
    }

    fn includes(&self, topic: &str) -> bool {
        let matches =
            |pattern: &str| Pattern::new(pattern).is_ok_and(|pattern| pattern.is_full_match(topic) == Ok(true));
        let Some((include, exclude)) = &self.names else { return true };
        matches(include) && (exclude.is_empty() || !matches(exclude))
    }
}
