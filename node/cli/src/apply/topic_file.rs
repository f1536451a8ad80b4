//! The file that declares a topic: `topic`, `partitions`, `replication.factor` and any topic configs.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value as Json;
use tidelog_broker::controller::configs::DEFINITIONS;
use tidelog_connect::Settings;
use tidelog_spi::definition::nearest;

use super::config_changes::{DEFAULT, parse_value};
use super::group_plan::GROUP;

const TOPIC: &str = "topic";
pub(super) const PARTITIONS: &str = "partitions";
pub(super) const REPLICATION_FACTOR: &str = "replication.factor";

/// The names that other tools and the broker's settings use for the keys above.
const SYNONYMS: [(&str, &str); 4] = [
    ("num.partitions", PARTITIONS),
    ("partition.count", PARTITIONS),
    ("replicas", REPLICATION_FACTOR),
    ("default.replication.factor", REPLICATION_FACTOR),
];

/// A topic as its file declares it. A count of `None` is the broker's default for a new topic, and is not compared
/// with an existing one.
#[derive(Debug)]
pub(super) struct DeclaredTopic {
    pub(super) file: String,
    pub(super) name: String,
    pub(super) partitions: Option<i32>,
    pub(super) replication_factor: Option<i16>,
    /// A value of `None` removes the topic's override.
    pub(super) configs: BTreeMap<String, Option<String>>,
}

impl DeclaredTopic {
    /// Checks the counts and the spelling of keys. The brokers validate the name and the configs.
    pub(super) fn new(file: &Path, settings: &Settings) -> Result<Self, String> {
        let (file, configs) = (file.display().to_string(), BTreeMap::new());
        let mut topic = Self { file, name: String::new(), partitions: None, replication_factor: None, configs };
        for (key, value) in settings.all() {
            match key {
                TOPIC => topic.name = value.to_owned(),
                PARTITIONS => topic.partitions = count(key, value, i32::MAX)?,
                REPLICATION_FACTOR => topic.replication_factor = count(key, value, i16::MAX)?,
                _ => {
                    check_spelling(key)?;
                    topic.configs.insert(key.to_owned(), parse_value(key, value));
                }
            }
        }
        Ok(topic)
    }
}

fn count<T: std::str::FromStr + Into<i32> + Copy>(key: &str, value: &str, max: T) -> Result<Option<T>, String> {
    match value.parse::<T>() {
        Ok(count) if count.into() >= 1 => Ok(Some(count)),
        _ if value == "-1" || value == DEFAULT => Ok(None),
        _ => Err(format!("{key}={value} is invalid: must be an integer between 1 and {}", max.into())),
    }
}

/// Rejects a key that resembles a known one. Other unknown keys are left to the broker, which may not be tidelog.
fn check_spelling(key: &str) -> Result<(), String> {
    let configs = DEFINITIONS.iter().map(|definition| definition.name);
    let known: Vec<&str> = configs.chain([TOPIC, PARTITIONS, REPLICATION_FACTOR]).collect();
    let synonym = || SYNONYMS.iter().find(|(synonym, _)| *synonym == key).map(|(_, known)| *known);
    match nearest(key, &known).or_else(synonym) {
        Some(suggestion) if suggestion != key => Err(format!("{key} is unknown; did you mean {suggestion}?")),
        _ => Ok(()),
    }
}

/// Reads a topic or a group in the shape `{"topic": ..., "config": {...}}` as flat settings. Returns `None` for any
/// other text.
pub(super) fn flatten_json(text: &str) -> Option<Result<Settings, String>> {
    let mut object: BTreeMap<String, Json> = serde_json::from_str(&tidelog_text::json::strict(text)).ok()?;
    let Json::Object(configs) = object.remove("config").or_else(|| object.remove("configs"))? else { return None };
    if !(object.contains_key(TOPIC) || object.contains_key(GROUP)) || configs.contains_key("connector.class") {
        return None;
    }
    if let Some(key) = configs.keys().find(|key| object.contains_key(*key)) {
        return Some(Err(format!("{key} is set both inside and outside \"config\": remove one")));
    }
    object.extend(configs);
    Some(Settings::of_json(object))
}
