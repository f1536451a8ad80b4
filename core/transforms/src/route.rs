//! The `RegexRouter` and `TimestampRouter` transforms.

use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_pattern::{Mode, Rewrite};
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::time_format::TimeFormat;

use crate::settings::date_pattern;
use crate::{Record, Transform};

/// The settings of `RegexRouter`.
pub(crate) const REGEX_KEYS: &[Key] = &[
    Key::new("regex", Type::String, Importance::High, "A regular expression that must match the entire topic name.")
        .required(),
    Key::new(
        "replacement",
        Type::String,
        Importance::High,
        "The new topic name. $1 refers to the first capture group.",
    )
    .required(),
];

/// The settings of `TimestampRouter`.
pub(crate) const TIMESTAMP_KEYS: &[Key] = &[
    Key::new(
        "topic.format",
        Type::String,
        Importance::High,
        "The format of the new topic name, with the placeholders ${topic} and ${timestamp}.",
    )
    .or("${topic}-${timestamp}"),
    Key::new(
        "timestamp.format",
        Type::String,
        Importance::High,
        "The SimpleDateFormat pattern for the record timestamp, in UTC.",
    )
    .or("yyyyMMdd"),
];

pub(crate) fn regex_router(settings: &Reader<'_>) -> Option<Box<dyn Transform>> {
    let rewrite = settings.parse("regex", |regex| Rewrite::new(regex, Mode::Standard))?;
    let rewrite = settings.parse("replacement", |text| rewrite.replacing(text, false))?;
    Some(Box::new(RegexRouter { rewrite, last: None }))
}

#[derive(Debug)]
struct RegexRouter {
    rewrite: Rewrite,
    /// The last input topic and its result, cached because consecutive records usually share a topic.
    last: Option<(Arc<str>, Arc<str>)>,
}

impl Transform for RegexRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        let new = match &self.last {
            Some((last, new)) if *last == record.topic => Arc::clone(new),
            _ => self.rewrite.replace_first(&record.topic)?.map_or_else(|| Arc::clone(&record.topic), Arc::from),
        };
        self.last = Some((std::mem::replace(&mut record.topic, Arc::clone(&new)), new));
        Ok(Some(record))
    }
}

pub(crate) fn timestamp_router(settings: &Reader<'_>) -> Option<Box<dyn Transform>> {
    let format = settings.parse("timestamp.format", date_pattern)?;
    Some(Box::new(TimestampRouter { topic: settings.required("topic.format").to_owned(), format }))
}

#[derive(Debug)]
struct TimestampRouter {
    topic: String,
    format: TimeFormat,
}

impl Transform for TimestampRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        let timestamp = record.timestamp.ok_or("the record has no timestamp: use a source that sets one")?;
        let topic = self.topic.replace("${topic}", &record.topic);
        record.topic = Arc::from(topic.replace("${timestamp}", &self.format.write(timestamp)));
        Ok(Some(record))
    }
}
