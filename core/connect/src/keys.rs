//! What connectors can be told. Keys that any heeds stand here, those of one class beside its code.
//!
//! These tables are the only ones: by them settings are read and checked, slips are told from what is unknown, people are shown what there is, and
//! secrets are hidden from them.

use tidelog_spi::definition::Importance::{High, Low, Medium};
use tidelog_spi::definition::{Absent, Key, Type};
use tidelog_transforms::Transforms;

use super::builtin::Plugin;
use super::new_topics::{TOPIC_GROUPS, beginnings};
use super::settings::{Settings, nearest};

pub(super) const PATTERN: &str = "topics.regex";
pub(super) const TOLERANCE: &str = "errors.tolerance";
pub(super) const TELLS: &str = "errors.log.enable";
pub(super) const LETTERS: &str = "errors.deadletterqueue.topic.name";
pub(super) const LETTER_REPLICAS: &str = "errors.deadletterqueue.topic.replication.factor";
pub(super) const LETTER_HEADERS: &str = "errors.deadletterqueue.context.headers.enable";

/// What every connector can be told.
const ANY: [Key; 23] = [
    Key::new("name", Type::String, High, "What it is called, and no other.").required().called("Common", "Name"),
    Key::new("connector.class", Type::String, High, "What it does.").required().called("Common", "Class"),
    Key::new("tasks.max", Type::Int, High, "At most so many tasks share its work.").or("1").called("Common", "Tasks"),
    Key::new("key.converter", Type::Class, Low, "How keys are written into records; without it as the worker says.")
        .called("Common", "Keys"),
    Key::new("key.converter.schemas.enable", Type::Boolean, High, "Whether each key has its schema with it, in JSON.")
        .or("true")
        .called("Common", "Schemas of keys"),
    Key::new("key.converter.decimal.format", Type::String, Low, "In JSON: BASE64, or NUMERIC for numbers.")
        .or("BASE64")
        .called("Common", "Decimals of keys"),
    Key::new("key.converter.replace.null.with.default", Type::Boolean, Low, "In JSON: what a missing value becomes.")
        .or("true")
        .called("Common", "Defaults of keys"),
    Key::new("value.converter", Type::Class, Low, "How values are written; without it as the worker says.")
        .called("Common", "Values"),
    Key::new("value.converter.schemas.enable", Type::Boolean, High, "The same for values.")
        .or("true")
        .called("Common", "Schemas of values"),
    Key::new("value.converter.decimal.format", Type::String, Low, "In JSON: BASE64, or NUMERIC for numbers.")
        .or("BASE64")
        .called("Common", "Decimals of values"),
    Key::new("value.converter.replace.null.with.default", Type::Boolean, Low, "In JSON: what a missing value becomes.")
        .or("true")
        .called("Common", "Defaults of values"),
    Key::new(
        "header.converter",
        Type::Class,
        Low,
        "How headers are written; it matters where a transform looks at them.",
    )
    .or("org.apache.kafka.connect.storage.SimpleHeaderConverter")
    .called("Common", "Headers"),
    Key::new("transforms", Type::List, Low, "Names of transforms, in their order; each has settings of its own.")
        .or("")
        .called("Transforms", "Transforms"),
    Key::new("predicates", Type::List, Low, "Names of predicates, which say for what records a transform is.")
        .or("")
        .called("Predicates", "Predicates"),
    Key::new(
        TOLERANCE,
        Type::String,
        Medium,
        "all leaves records out that cannot be converted or are refused; none ends the task.",
    )
    .or("none")
    .called("Errors", "Tolerance"),
    Key::new(TELLS, Type::Boolean, Medium, "Whether the log tells of each record that is left out.")
        .or("false")
        .called("Errors", "Log"),
    // Of these nothing is left to say: what may work later is tried for ever, and records are not written to the log.
    Key::new("errors.log.include.messages", Type::Boolean, Medium, "Accepted: records are never written to the log.")
        .or("false")
        .called("Errors", "Log records"),
    Key::new("errors.retry.timeout", Type::Long, Medium, "Accepted: what may work later is tried for ever.")
        .or("0")
        .called("Errors", "Patience"),
    Key::new("errors.retry.delay.max.ms", Type::Long, Medium, "Accepted: the worker sets the longest pause.")
        .or("60000")
        .called("Errors", "Longest pause"),
    Key::new("config.action.reload", Type::String, Low, "Accepted: no secret is renewed while a connector runs.")
        .or("restart")
        .called("Common", "Renewed secrets"),
    Key::new(LETTERS, Type::String, Medium, "The topic for records that are left out.")
        .or("")
        .called("Errors", "Topic of dead letters"),
    Key::new(LETTER_REPLICAS, Type::Short, Medium, "Its replicas, if it is made for this; -1 is the broker's default.")
        .or("-1")
        .called("Errors", "Replicas of that topic"),
    Key::new(LETTER_HEADERS, Type::Boolean, Medium, "Whether headers say whence it comes, and what is wrong.")
        .or("false")
        .called("Errors", "Headers of dead letters"),
];

/// What sinks can be told besides.
const OF_SINKS: [Key; 2] = [
    Key::new("topics", Type::List, High, "The topics that it reads.").or("").called("Common", "Topics"),
    Key::new(PATTERN, Type::String, High, "Or a pattern: it reads all topics with such names, also those made later.")
        .or("")
        .called("Common", "Pattern of topics"),
];

/// What sources can be told besides. Other keys that begin as these do are settings of the topics.
const OF_SOURCES: [Key; 3] = [
    Key::new(TOPIC_GROUPS, Type::List, Low, "Groups of topics it makes, each with topic.creation.GROUP.include.")
        .or("")
        .called("New topics", "Groups"),
    Key::new("topic.creation.default.partitions", Type::Int, Low, "Of topics it makes; -1: as the broker has it.")
        .or("-1")
        .called("New topics", "Partitions"),
    Key::new("topic.creation.default.replication.factor", Type::Short, Low, "Of each partition, likewise.")
        .or("-1")
        .called("New topics", "Replicas"),
];

/// What connectors of a class can be told.
pub(super) fn of(plugin: &Plugin) -> Vec<Key> {
    let kind: &[Key] = if plugin.is_sink { &OF_SINKS } else { &OF_SOURCES };
    [&ANY, kind, plugin.keys].concat()
}

/// What is wrong about a key in these settings, as far as its table knows.
pub(super) fn check(key: &Key, settings: &Settings) -> Result<(), String> {
    let whole = |least: i64, most: i64| match settings.get(key.name) {
        Some(value) if !value.parse().is_ok_and(|number| (least..=most).contains(&number)) => {
            Err(format!("{}={value} is no whole number, or too large a one: set it right or leave it out", key.name))
        }
        _ => Ok(()),
    };
    if key.absent == Absent::Refused {
        settings.needed(key.name)?;
    }
    match key.kind {
        Type::Boolean => settings.flag(key.name, false).map(drop),
        Type::Short => whole(i16::MIN.into(), i16::MAX.into()),
        Type::Int => whole(i32::MIN.into(), i32::MAX.into()),
        Type::Long => whole(i64::MIN, i64::MAX),
        Type::String | Type::List | Type::Class | Type::Password => Ok(()),
    }
}

/// What settings say that means nothing, each in a sentence.
pub(super) fn unknown(keys: &[Key], settings: &Settings) -> Vec<String> {
    let all = settings.all().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let topics = beginnings(settings);
    let mut else_known: Vec<&str> = topics.iter().map(String::as_str).collect();
    else_known.extend(["producer.override.", "consumer.override."]);
    let heeded = match Transforms::read(&all) {
        Ok((_, heeded)) => heeded,
        Err(_) => {
            // What is wrong with them is told elsewhere.
            else_known.extend(["transforms.", "predicates."]);
            Vec::new()
        }
    };
    let known: Vec<&str> = keys.iter().map(|key| key.name).chain(heeded.iter().map(String::as_str)).collect();
    let note = |key: String| match nearest(&key, &known) {
        Some(meant) => format!("{key} means nothing to it; did you mean {meant}?"),
        None => format!("{key} means nothing to it"),
    };
    settings.unknown(&known, &else_known).into_iter().map(note).collect()
}
