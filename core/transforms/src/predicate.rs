//! The predicates (KIP-585) and the `Filter` transform.

use tidelog_config::Reader;
use tidelog_pattern::Pattern;
use tidelog_spi::Value;
use tidelog_spi::definition::{Importance, Key, Type};

use crate::{Record, Transform};

/// The settings of `HasHeaderKey`.
pub(crate) const HEADER_KEYS: &[Key] =
    &[Key::new("name", Type::String, Importance::Medium, "The name of the header that the record must have.")
        .required()];

/// The settings of `TopicNameMatches`.
pub(crate) const TOPIC_KEYS: &[Key] = &[Key::new(
    "pattern",
    Type::String,
    Importance::Medium,
    "A regular expression that must match the entire topic name.",
)
.required()];

/// A condition on a record.
#[derive(Clone, Debug)]
pub(crate) enum Predicate {
    HasHeaderKey(String),
    RecordIsTombstone,
    TopicNameMatches {
        whole: Pattern,
        /// Matches the topics that the pattern matches a part of.
        part: Option<Pattern>,
    },
}

impl Predicate {
    /// Evaluates the predicate.
    ///
    /// # Errors
    ///
    /// Fails if a pattern exceeds the backtracking limit.
    pub(crate) fn holds(&self, record: &Record) -> Result<bool, String> {
        match self {
            Self::HasHeaderKey(name) => Ok(record.headers.iter().any(|(known, _)| known == name)),
            Self::RecordIsTombstone => Ok(record.value.value == Value::Null),
            Self::TopicNameMatches { whole, .. } => Ok(whole.is_full_match(&record.topic)?),
        }
    }

    /// Returns whether the predicate is a pattern that matches some part of a topic's name.
    pub(crate) fn matches_part_of(&self, topic: &str) -> bool {
        matches!(self, Self::TopicNameMatches { part: Some(part), .. } if matches!(part.is_full_match(topic), Ok(true)))
    }
}

pub(crate) fn has_header_key(settings: &Reader<'_>) -> Option<Predicate> {
    settings.parse("name", |name| match name {
        "" => Err("is empty: specify a header name"),
        name => Ok(Predicate::HasHeaderKey(name.to_owned())),
    })
}

pub(crate) fn record_is_tombstone(_: &Reader<'_>) -> Option<Predicate> {
    Some(Predicate::RecordIsTombstone)
}

pub(crate) fn topic_name_matches(settings: &Reader<'_>) -> Option<Predicate> {
    if settings.required("pattern").is_empty() {
        settings.reject("pattern", "is empty: use .* to match all topics");
    }
    let whole = settings.parse("pattern", Pattern::new)?;
    let part = Pattern::new(&format!(".*(?:{}).*", settings.required("pattern"))).ok();
    Some(Predicate::TopicNameMatches { whole, part })
}

pub(crate) fn filter(_: &Reader<'_>) -> Option<Box<dyn Transform>> {
    Some(Box::new(Filter))
}

#[derive(Debug)]
struct Filter;

impl Transform for Filter {
    fn apply(&mut self, _: Record) -> Result<Option<Record>, String> {
        Ok(None)
    }
}
