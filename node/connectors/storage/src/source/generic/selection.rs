//! Decides which objects are read, to which topic, and how they are split into records.

use regex_lite::Regex;
use tidelog_connectors_common::settings::Reader;
use tidelog_connectors_common::topic;
use tidelog_pattern::{Mode, Pattern, TooExpensive};
use tidelog_sdk::Value;

use crate::service::{self, class, unsupported};

const PATTERNS: &str = "topic.regex.list";

enum Format {
    Json,
    Text,
    Bytes,
}

/// The topic of an object. Objects are read in this order, and then by name.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) topic: String,
    pub(super) partition: Option<i32>,
    first_offset: u64,
}

pub(crate) struct Selection {
    format: Format,
    /// If this is empty, each object is one record.
    pub(super) separator: String,
    patterns: Vec<(String, Pattern)>,
    /// Matches what follows the topic in a name that Confluent's sinks give to an object of values.
    name_ending: Regex,
}

impl Selection {
    /// Returns `None` unless the mode is `GENERIC`.
    pub(crate) fn read(config: &Reader<'_>) -> Option<Self> {
        if !config.choice("mode", &[("RESTORE_BACKUP", false), ("GENERIC", true)]) {
            if config.is_set(PATTERNS) && config.is_valid(&["mode"]) {
                config.fail(PATTERNS, "it needs mode=GENERIC");
            }
            return None;
        }
        let (format, separator) = match class(config, "format.class").trim_start_matches("CloudStorage") {
            "JsonFormat" => (Format::Json, "\n".to_owned()),
            "StringFormat" => (Format::Text, "\n".to_owned()),
            name => {
                if name != "ByteArrayFormat" {
                    unsupported(config, "format.class", "JsonFormat, StringFormat or ByteArrayFormat");
                }
                (Format::Bytes, service::separator(config))
            }
        };
        let pattern = |item: &str| -> Result<_, String> {
            let (name, text) = item.split_once(':').ok_or("each item must have the form TOPIC:REGEX")?;
            topic::validate(name)?;
            Ok((name.to_owned(), Pattern::with_mode(text, Mode::Ascii).map_err(|error| format!("{text:?} {error}"))?))
        };
        let items = tidelog_pattern::split(config.get(PATTERNS).unwrap_or_default(), Mode::Ascii);
        let patterns = items.filter_map(|item| config.ok_at(PATTERNS, pattern(item))).collect();
        let delimiter = regex_lite::escape(config.required("file.delim"));
        // Names in HDFS have the last offset too.
        let name_ending = Regex::new(&format!(r"^{delimiter}(\d+){delimiter}(\d+)({delimiter}\d+)?\.\w+(\.gz)?$"));
        Some(Self { format, separator, patterns, name_ending: config.ok_at("file.delim", name_ending)? })
    }

    /// Returns `None` for an object that is not selected.
    pub(super) fn route(&self, topics_dir: &str, name: &str) -> Result<Option<Route>, TooExpensive> {
        for (topic, pattern) in &self.patterns {
            if pattern.is_full_match(name)? {
                return Ok(Some(Route { topic: topic.clone(), partition: None, first_offset: 0 }));
            }
        }
        Ok(if self.patterns.is_empty() { self.route_by_name(topics_dir, name) } else { None })
    }

    fn route_by_name(&self, topics_dir: &str, name: &str) -> Option<Route> {
        let (topic, path) = name.strip_prefix(topics_dir)?.trim_start_matches('/').split_once('/')?;
        let numbers = self.name_ending.captures(path.rsplit('/').next()?.strip_prefix(topic)?)?;
        let (partition, first_offset) = (Some(numbers[1].parse().ok()?), numbers[2].parse().ok()?);
        Some(Route { topic: topic.to_owned(), partition, first_offset })
    }

    /// Returns `None` for a blank line of JSON.
    pub(super) fn decode(&self, row: &[u8]) -> Result<Option<Value>, String> {
        let text = || str::from_utf8(row.strip_suffix(b"\r").unwrap_or(row)).map_err(|error| error.to_string());
        Ok(match self.format {
            Format::Bytes => Some(Value::Bytes(row.to_vec())),
            Format::Text => Some(Value::Text(text()?.to_owned())),
            Format::Json => match text()?.trim_start_matches('\u{feff}').trim_ascii() {
                "" => None,
                "null" => Some(Value::Null),
                json => {
                    serde_json::from_str::<serde::de::IgnoredAny>(json).map_err(|error| error.to_string())?;
                    Some(Value::RawJson(json.into()))
                }
            },
        })
    }
}
