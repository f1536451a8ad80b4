//! The `RegexRouter` and `TimestampRouter` transforms.

use std::sync::Arc;

use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::time_format::TimeFormat;

use crate::pattern::{Pattern, Replacement};
use crate::settings::Settings;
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

pub(crate) fn regex_router(settings: &Settings<'_>) -> Result<Box<dyn Transform>, String> {
    let pattern = Pattern::new(settings.required("regex")?).map_err(|why| settings.invalid("regex", &why))?;
    let replacement = Replacement::new(settings.required("replacement")?, &pattern);
    let replacement = replacement.map_err(|why| settings.invalid("replacement", &why))?;
    Ok(Box::new(RegexRouter { pattern, replacement, last: None }))
}

#[derive(Debug)]
struct RegexRouter {
    pattern: Pattern,
    replacement: Replacement,
    /// The last input topic and its result, cached because consecutive records usually share a topic.
    last: Option<(Arc<str>, Arc<str>)>,
}

impl Transform for RegexRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        let new = match &self.last {
            Some((last, new)) if *last == record.topic => Arc::clone(new),
            _ if self.pattern.is_full_match(&record.topic)? => {
                Arc::from(self.pattern.replace_first(&record.topic, &self.replacement)?)
            }
            _ => Arc::clone(&record.topic),
        };
        self.last = Some((std::mem::replace(&mut record.topic, Arc::clone(&new)), new));
        Ok(Some(record))
    }
}

pub(crate) fn timestamp_router(settings: &Settings<'_>) -> Result<Box<dyn Transform>, String> {
    let format = TimeFormat::new(settings.required("timestamp.format")?);
    let format =
        format.map_err(|why| settings.invalid("timestamp.format", &format!("is not a valid date pattern: {why}")))?;
    Ok(Box::new(TimestampRouter { topic: settings.required("topic.format")?.to_owned(), format }))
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
