//! Decides which objects are read, to which topic, and how they are split into records.

use std::collections::BTreeSet;

use regex_lite::Regex;
use tidelog_connectors_common::settings::Reader;
use tidelog_connectors_common::topic;
use tidelog_pattern::{Mode, Pattern, TooExpensive};
use tidelog_sdk::Value;

use crate::format::Part;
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
    /// tidelog's sink counts how often the topic has been recreated.
    generation: u64,
    first_offset: u64,
}

/// The matches among the names of one search.
#[derive(Default)]
pub(super) struct Matches {
    /// The indexes of the patterns that have chosen a topic.
    patterns: BTreeSet<usize>,
    /// Without patterns, the first name that gives no topic.
    unknown_name: Option<String>,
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
        let numbers = format!(r"{delimiter}(\d+){delimiter}(\d+)(?:{delimiter}\d+)?(?:\.g(\d+))?");
        let name_ending = Regex::new(&format!(r"^{numbers}\.\w+(\.gz)?$"));
        Some(Self { format, separator, patterns, name_ending: config.ok_at("file.delim", name_ending)? })
    }

    /// As in Hadoop, `.` and `_` mark metadata and files that are still being written. The name of a partition's field
    /// or of a topic may start with `_` too.
    pub(super) fn is_hidden(&self, topics_dir: &str, name: &str, is_directory: bool) -> bool {
        let last = name.rsplit('/').next().unwrap_or_default();
        let is_data = || match (is_directory, self.patterns.is_empty()) {
            (true, true) => last.contains('=') || (relative(topics_dir, name) == last && last != "_tidelog"),
            (true, false) => last.contains('='),
            (false, true) => self.route_by_name(topics_dir, name).is_some_and(|route| route.topic.starts_with('_')),
            (false, false) => false,
        };
        last.starts_with('.') || (last.starts_with('_') && !is_data())
    }

    /// Returns `None` for an object that is not selected.
    pub(super) fn route(
        &self,
        topics_dir: &str,
        name: &str,
        matches: &mut Matches,
    ) -> Result<Option<Route>, TooExpensive> {
        for (index, (topic, pattern)) in self.patterns.iter().enumerate() {
            if pattern.is_full_match(name)? {
                matches.patterns.insert(index);
                return Ok(Some(Route { topic: topic.clone(), partition: None, generation: 0, first_offset: 0 }));
            }
        }
        if !self.patterns.is_empty() {
            return Ok(None);
        }
        let route = self.route_by_name(topics_dir, name);
        let has_other_part =
            [Part::Key, Part::Headers, Part::Timestamp].iter().any(|part| name.contains(part.suffix()));
        let is_known = route.is_some() || has_other_part || relative(topics_dir, name).starts_with('_');
        if !is_known && matches.unknown_name.as_deref().is_none_or(|first| name < first) {
            matches.unknown_name = Some(name.to_owned());
        }
        Ok(route)
    }

    fn route_by_name(&self, topics_dir: &str, name: &str) -> Option<Route> {
        let (topic, path) = relative(topics_dir, name).split_once('/')?;
        let numbers = self.name_ending.captures(path.rsplit('/').next()?.strip_prefix(topic)?)?;
        let (partition, first_offset) = (Some(numbers[1].parse().ok()?), numbers[2].parse().ok()?);
        let generation = numbers.get(3).map_or(Some(0), |digits| digits.as_str().parse().ok())?;
        Some(Route { topic: topic.to_owned(), partition, generation, first_offset })
    }

    pub(super) fn warnings(&self, matches: &Matches) -> Vec<String> {
        let unused = self.patterns.iter().enumerate().filter(|(index, _)| !matches.patterns.contains(index));
        let unused = unused.map(|(_, (topic, _))| format!("a pattern for {topic} in {PATTERNS} selects no object"));
        let unknown = matches.unknown_name.iter().map(|name| {
            format!("objects such as {name} are not read, because their names give no topic: set {PATTERNS}")
        });
        unused.chain(unknown).collect()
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

/// Returns the part of a name below `topics.dir`. Confluent's sinks write two slashes if that ends with one.
fn relative<'a>(topics_dir: &str, name: &'a str) -> &'a str {
    name.strip_prefix(topics_dir).unwrap_or(name).trim_start_matches('/')
}
