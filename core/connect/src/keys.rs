//! Definitions of the settings that all connectors share. Class-specific settings are defined next to each connector.
//!
//! These tables are the single source for validation, typo suggestions, the plugin descriptions in the REST API, and
//! the hiding of passwords.

use tidelog_spi::definition::Importance::{High, Low, Medium};
use tidelog_spi::definition::{Absent, Key, Type};
use tidelog_transforms::Transforms;

use super::builtin::Plugin;
use super::new_topics::{TOPIC_GROUPS, prefixes};
use super::settings::{Settings, nearest};

pub(super) const PATTERN: &str = "topics.regex";
pub(super) const TOLERANCE: &str = "errors.tolerance";
pub(super) const LOG_ENABLE: &str = "errors.log.enable";
pub(super) const DLQ_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(super) const DLQ_REPLICAS: &str = "errors.deadletterqueue.topic.replication.factor";
pub(super) const DLQ_HEADERS: &str = "errors.deadletterqueue.context.headers.enable";

const COMMON_KEYS: [Key; 23] = [
    Key::new("name", Type::String, High, "What it is called, and no other.").required().in_group("Common", "Name"),
    Key::new("connector.class", Type::String, High, "What it does.").required().in_group("Common", "Class"),
    Key::new("tasks.max", Type::Int, High, "At most so many tasks share its work.").or("1").in_group("Common", "Tasks"),
    Key::new("key.converter", Type::Class, Low, "How keys are written into records; without it as the worker says.")
        .in_group("Common", "Keys"),
    Key::new("key.converter.schemas.enable", Type::Boolean, High, "Whether each key has its schema with it, in JSON.")
        .or("true")
        .in_group("Common", "Schemas of keys"),
    Key::new("key.converter.decimal.format", Type::String, Low, "In JSON: BASE64, or NUMERIC for numbers.")
        .or("BASE64")
        .in_group("Common", "Decimals of keys"),
    Key::new("key.converter.replace.null.with.default", Type::Boolean, Low, "In JSON: what a missing value becomes.")
        .or("true")
        .in_group("Common", "Defaults of keys"),
    Key::new("value.converter", Type::Class, Low, "How values are written; without it as the worker says.")
        .in_group("Common", "Values"),
    Key::new("value.converter.schemas.enable", Type::Boolean, High, "The same for values.")
        .or("true")
        .in_group("Common", "Schemas of values"),
    Key::new("value.converter.decimal.format", Type::String, Low, "In JSON: BASE64, or NUMERIC for numbers.")
        .or("BASE64")
        .in_group("Common", "Decimals of values"),
    Key::new("value.converter.replace.null.with.default", Type::Boolean, Low, "In JSON: what a missing value becomes.")
        .or("true")
        .in_group("Common", "Defaults of values"),
    Key::new(
        "header.converter",
        Type::Class,
        Low,
        "How headers are written; it matters where a transform looks at them.",
    )
    .or("org.apache.kafka.connect.storage.SimpleHeaderConverter")
    .in_group("Common", "Headers"),
    Key::new("transforms", Type::List, Low, "Names of transforms, in their order; each has settings of its own.")
        .or("")
        .in_group("Transforms", "Transforms"),
    Key::new("predicates", Type::List, Low, "Names of predicates, which say for what records a transform is.")
        .or("")
        .in_group("Predicates", "Predicates"),
    Key::new(
        TOLERANCE,
        Type::String,
        Medium,
        "all leaves records out that cannot be converted or are refused; none ends the task.",
    )
    .or("none")
    .in_group("Errors", "Tolerance"),
    Key::new(LOG_ENABLE, Type::Boolean, Medium, "Whether the log tells of each record that is left out.")
        .or("false")
        .in_group("Errors", "Log"),
    // The next four have no effect: retriable errors are retried indefinitely, and records are never logged.
    Key::new("errors.log.include.messages", Type::Boolean, Medium, "Accepted: records are never written to the log.")
        .or("false")
        .in_group("Errors", "Log records"),
    Key::new("errors.retry.timeout", Type::Long, Medium, "Accepted: what may work later is tried for ever.")
        .or("0")
        .in_group("Errors", "Patience"),
    Key::new("errors.retry.delay.max.ms", Type::Long, Medium, "Accepted: the worker sets the longest pause.")
        .or("60000")
        .in_group("Errors", "Longest pause"),
    Key::new("config.action.reload", Type::String, Low, "Accepted: no secret is renewed while a connector runs.")
        .or("restart")
        .in_group("Common", "Renewed secrets"),
    Key::new(DLQ_TOPIC, Type::String, Medium, "The topic for records that are left out.")
        .or("")
        .in_group("Errors", "Topic of dead letters"),
    Key::new(DLQ_REPLICAS, Type::Short, Medium, "Its replicas, if it is made for this; -1 is the broker's default.")
        .or("-1")
        .in_group("Errors", "Replicas of that topic"),
    Key::new(DLQ_HEADERS, Type::Boolean, Medium, "Whether headers say whence it comes, and what is wrong.")
        .or("false")
        .in_group("Errors", "Headers of dead letters"),
];

const SINK_KEYS: [Key; 2] = [
    Key::new("topics", Type::List, High, "The topics that it reads.").or("").in_group("Common", "Topics"),
    Key::new(PATTERN, Type::String, High, "Or a pattern: it reads all topics with such names, also those made later.")
        .or("")
        .in_group("Common", "Pattern of topics"),
];

/// Other keys under `topic.creation.<group>.` are passed on as topic configs.
const SOURCE_KEYS: [Key; 3] = [
    Key::new(TOPIC_GROUPS, Type::List, Low, "Groups of topics it makes, each with topic.creation.GROUP.include.")
        .or("")
        .in_group("New topics", "Groups"),
    Key::new("topic.creation.default.partitions", Type::Int, Low, "Of topics it makes; -1: as the broker has it.")
        .or("-1")
        .in_group("New topics", "Partitions"),
    Key::new("topic.creation.default.replication.factor", Type::Short, Low, "Of each partition, likewise.")
        .or("-1")
        .in_group("New topics", "Replicas"),
];

/// Returns all settings of a connector class.
pub(super) fn of(plugin: &Plugin) -> Vec<Key> {
    let kind: &[Key] = if plugin.is_sink { &SINK_KEYS } else { &SOURCE_KEYS };
    [&COMMON_KEYS, kind, plugin.keys].concat()
}

/// Checks that a setting is present if it is required, and that its value has the declared type.
pub(super) fn check(key: &Key, settings: &Settings) -> Result<(), String> {
    let integer = |min: i64, max: i64| match settings.get(key.name) {
        Some(value) if !value.parse().is_ok_and(|number| (min..=max).contains(&number)) => {
            Err(format!("{}={value} is no whole number, or too large a one: set it right or leave it out", key.name))
        }
        _ => Ok(()),
    };
    if key.absent == Absent::Refused {
        settings.required(key.name)?;
    }
    match key.kind {
        Type::Boolean => settings.flag(key.name, false).map(drop),
        Type::Short => integer(i16::MIN.into(), i16::MAX.into()),
        Type::Int => integer(i32::MIN.into(), i32::MAX.into()),
        Type::Long => integer(i64::MIN, i64::MAX),
        Type::String | Type::List | Type::Class | Type::Password => Ok(()),
    }
}

/// Returns a warning for each unknown setting, with a suggestion if it looks like a typo.
pub(super) fn unknown(keys: &[Key], settings: &Settings) -> Vec<String> {
    let all = settings.all().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let topics = prefixes(settings);
    let mut known_prefixes: Vec<&str> = topics.iter().map(String::as_str).collect();
    known_prefixes.extend(["producer.override.", "consumer.override."]);
    let recognized = match Transforms::read(&all) {
        Ok((_, recognized)) => recognized,
        Err(_) => {
            // The error is reported when the configuration is parsed.
            known_prefixes.extend(["transforms.", "predicates."]);
            Vec::new()
        }
    };
    let known: Vec<&str> = keys.iter().map(|key| key.name).chain(recognized.iter().map(String::as_str)).collect();
    let note = |key: String| match nearest(&key, &known) {
        Some(suggestion) => format!("{key} means nothing to it; did you mean {suggestion}?"),
        None => format!("{key} means nothing to it"),
    };
    settings.unknown(&known, &known_prefixes).into_iter().map(note).collect()
}
