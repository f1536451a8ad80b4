//! Topics that a source makes: by groups of names, each with partitions, replicas and settings of its own (KIP-158).

use tidelog_transforms::Pattern;

use super::settings::Settings;

/// What is said about them begins so.
const NEW_TOPICS: &str = "topic.creation.";
pub(super) const TOPIC_GROUPS: &str = "topic.creation.groups";

/// What topics are like that a source makes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewTopics {
    /// The first that has the name counts. The last has all names.
    groups: Vec<Group>,
}

/// Topics that are made alike.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Group {
    /// Patterns, one of which a name matches, and none of those that follow; nothing if any name does.
    names: Option<(String, String)>,
    partitions: i32,
    replicas: i16,
    configs: Vec<(String, String)>,
}

/// Keys that are no settings of topics.
const OWN: [&str; 4] = ["include", "exclude", "partitions", "replication.factor"];

impl NewTopics {
    /// What `topic.creation.` settings say.
    pub(super) fn read(settings: &Settings) -> Result<Self, String> {
        let rest = Group::read(settings, "default", None)?;
        let mut groups = Vec::new();
        for name in names(settings) {
            if name == "default" {
                return Err(format!("{TOPIC_GROUPS} has default, which is what others are not in: leave it out"));
            }
            groups.push(Group::read(settings, name, Some(&rest))?);
        }
        groups.push(rest);
        Ok(Self { groups })
    }

    /// How many partitions and replicas of each a topic of this name has, -1 being the broker's default, and its settings.
    pub fn named(&self, topic: &str) -> (i32, i16, Vec<(String, String)>) {
        let group = self.groups.iter().find(|group| group.has(topic)).or(self.groups.last());
        group.map_or((-1, -1, Vec::new()), |group| (group.partitions, group.replicas, group.configs.clone()))
    }
}

/// The names of the groups beside the default.
fn names(settings: &Settings) -> impl Iterator<Item = &str> {
    settings.get(TOPIC_GROUPS).unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// How keys begin that say something about new topics.
pub(super) fn beginnings(settings: &Settings) -> Vec<String> {
    names(settings).chain(["default"]).map(|name| format!("{NEW_TOPICS}{name}.")).collect()
}

impl Group {
    fn read(settings: &Settings, name: &str, rest: Option<&Self>) -> Result<Self, String> {
        let beginning = format!("{NEW_TOPICS}{name}.");
        let key = |key: &str| format!("{beginning}{key}");
        // Any of several, each of which may have alternatives.
        let patterns = |key: &str| -> Result<Option<String>, String> {
            let Some(list) = settings.get(key) else { return Ok(None) };
            let each = list.split(',').map(str::trim).filter(|pattern| !pattern.is_empty());
            let all = each.map(|pattern| format!("(?:{pattern})")).collect::<Vec<_>>().join("|");
            Pattern::new(&all).map_err(|why| format!("{key}={list} {why}"))?;
            Ok(Some(all))
        };
        let names = match rest {
            None => None,
            Some(_) => {
                let include = patterns(&key("include"))?;
                let include = include.ok_or_else(|| {
                    format!("the group {name} of new topics has no {}: add it, a pattern of names", key("include"))
                })?;
                Some((include, patterns(&key("exclude"))?.unwrap_or_default()))
            }
        };
        let number = |name: &str, most: i32, rest: i32| match settings.get(&key(name)) {
            None => Ok(rest),
            Some(_) => settings.or_default(&key(name), most),
        };
        let configs = settings.all().filter_map(|(key, value)| Some((key.strip_prefix(&beginning)?, value)));
        let configs = configs.filter(|(key, _)| !OWN.contains(key));
        Ok(Self {
            names,
            partitions: number("partitions", i32::MAX, rest.map_or(-1, |rest| rest.partitions))?,
            replicas: number("replication.factor", i16::MAX.into(), rest.map_or(-1, |rest| rest.replicas.into()))?
                as i16,
            configs: configs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        })
    }

    fn has(&self, topic: &str) -> bool {
        let matches = |pattern: &str| Pattern::new(pattern).is_ok_and(|pattern| pattern.is_all(topic) == Ok(true));
        let Some((include, exclude)) = &self.names else { return true };
        matches(include) && (exclude.is_empty() || !matches(exclude))
    }
}
