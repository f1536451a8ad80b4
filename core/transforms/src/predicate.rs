//! The predicates (KIP-585) and the `Filter` transform.

use tidelog_spi::Value;
use tidelog_spi::definition::{Importance, Key, Type};

use crate::pattern::Pattern;
use crate::settings::Settings;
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
    TopicNameMatches(Pattern),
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
            Self::TopicNameMatches(pattern) => pattern.is_full_match(&record.topic),
        }
    }
}

pub(crate) fn has_header_key(settings: &Settings<'_>) -> Result<Predicate, String> {
    match settings.required("name")? {
        "" => Err(settings.invalid("name", "is empty: specify a header name")),
        name => Ok(Predicate::HasHeaderKey(name.to_owned())),
    }
}

pub(crate) fn record_is_tombstone(_: &Settings<'_>) -> Result<Predicate, String> {
    Ok(Predicate::RecordIsTombstone)
}

pub(crate) fn topic_name_matches(settings: &Settings<'_>) -> Result<Predicate, String> {
    match settings.required("pattern")? {
        "" => Err(settings.invalid("pattern", "is empty: use .* to match all topics")),
        pattern => {
            Pattern::new(pattern).map(Predicate::TopicNameMatches).map_err(|why| settings.invalid("pattern", &why))
        }
    }
}

pub(crate) fn filter(_: &Settings<'_>) -> Result<Box<dyn Transform>, String> {
    Ok(Box::new(Filter))
}

#[derive(Debug)]
struct Filter;

impl Transform for Filter {
    fn apply(&mut self, _: Record) -> Result<Option<Record>, String> {
        Ok(None)
    }
}
