//! The compatibility check of a new schema, and its messages.

use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_schemas::{Direction, Level, Policy, Schema};

use super::context::Context;
use super::submission::Submission;
use crate::parsed::Source;
use crate::record::Version;
use crate::response::{Outcome, message_of};

/// How much of the old schema a refusal quotes.
const QUOTED_CHARS_MAX: usize = 16 * 1024;

/// Compares a schema with those of `versions` that the config selects, and describes the newest that does not fit.
pub(super) fn incompatibilities(
    cx: &mut Context<'_>,
    submission: &Submission<'_>,
    mut versions: Vec<&Arc<Version>>,
) -> Outcome<Vec<String>> {
    let setting = |name: &str| submission.config.get(name).and_then(Json::as_str);
    let level = setting("compatibilityLevel").and_then(Level::from_name).unwrap_or(cx.default_level);
    let policy = if setting("compatibilityPolicy") == Some("LENIENT") { Policy::Lenient } else { Policy::Strict };
    if let Some(group) = setting("compatibilityGroup") {
        let own = submission.metadata(cx.state).properties.remove(group);
        versions.retain(|it| it.content.metadata.as_ref().and_then(|it| it.properties.get(group)) == own.as_ref());
    }
    let count = if level.is_transitive() { usize::MAX } else { usize::from(level != Level::None) };
    let selected = versions.into_iter().rev().take(count);
    let olds: Vec<_> = selected.map(|old| (Arc::clone(old), Source::stored(cx.state, old))).collect();
    if olds.is_empty() {
        return Ok(Vec::new());
    }
    let new = submission.source(cx.state, true)?;
    let bytes = new.bytes() + olds.iter().flat_map(|(_, source)| source).map(Source::bytes).sum::<usize>();
    let names = olds.iter().map(|(old, _)| (old.version, old.guid)).collect();
    cx.work.compare((new.clone(), names, format!("{level} {policy:?}")), bytes, move |parser| {
        let new = match parser.parse(&new) {
            Ok(new) => new,
            Err(error) => return vec![message_of(&error)],
        };
        for (old, source) in olds {
            let mut messages = differences(&new, source.and_then(|it| parser.parse(&it)), level, policy);
            if !messages.is_empty() {
                messages.push(format!("{{oldSchemaVersion: {}}}", old.version));
                messages.push(format!("{{oldSchema: '{:.QUOTED_CHARS_MAX$}'}}", old.content.text));
                messages.push(format!("{{compatibility: '{level}'}}"));
                return messages;
            }
        }
        Vec::new()
    })
}

fn differences(new: &Schema, old: Outcome<Arc<Schema>>, level: Level, policy: Policy) -> Vec<String> {
    let describe =
        |rule: &str, path: &str, text: String| format!("{{errorType:'{rule}', path:'{path}', description:'{text}'}}");
    let old = match old {
        Ok(old) => old,
        Err(error) => {
            let text = format!("The old schema cannot be compared, so use the level NONE. {}", message_of(&error));
            return vec![describe("OLD_SCHEMA_INVALID", "#", text)];
        }
    };
    let found = level.compare(new, &old, policy).into_iter().map(|(direction, it)| {
        let (reader, writer) = if direction == Direction::Backward { ("new", "old") } else { ("old", "new") };
        let text = format!("With the {reader} schema as reader and the {writer} one as writer, {}", it.message);
        describe(it.rule, &it.path, text)
    });
    found.collect()
}
