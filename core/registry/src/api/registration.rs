//! The requests that send a schema: to register it, to look it up, or to check its compatibility.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_schemas::{Direction, Level, Policy, Schema, SchemaType};

use super::context::{Context, Decision, in_all_contexts, require_writable};
use super::lookups::no_match;
use super::submission::{Submission, sorted};
use crate::annotations::{Metadata, VERSION_PROPERTY};
use crate::call::{Call, Selector};
use crate::record::{Content, Key, Record, Version};
use crate::response::{Outcome, Response, code, invalid_schema, version_not_found};
use crate::state::{IMPORT, READ_WRITE, State};
use crate::subject::{self, DEFAULT_CONTEXT};

/// How much of the old schema a refusal quotes.
const QUOTED_CHARS_MAX: usize = 16 * 1024;

pub(super) fn look_up(cx: &mut Context<'_>, call: &Call, subject: &str) -> Outcome<Response> {
    let state = cx.state;
    for name in in_all_contexts(state, subject).iter().filter(|it| *it == subject || state.has_subject(it, true)) {
        let submission = Submission::read(state, call, name)?;
        // A live version is preferred to a deleted one.
        for with_deleted in [false].into_iter().chain(call.flag("deleted").then_some(true)) {
            if let Some(found) = submission.find(cx, state.versions(name, with_deleted), true)? {
                return cx.describe(call, found).map(Response::json);
            }
        }
    }
    Err(no_match(state, call, subject))
}

pub(super) fn check(cx: &mut Context<'_>, call: &Call, subject: &str, against: Option<Selector>) -> Outcome<Response> {
    let state = cx.state;
    let versions: Vec<&Arc<Version>> = match against {
        None => state.versions(subject, false).collect(),
        Some(None) => state.select(subject, None, false).into_iter().collect(),
        Some(Some(it)) => vec![state.select(subject, Some(it), false).ok_or_else(|| version_not_found(it))?],
    };
    let submission = Submission::read(state, call, subject)?;
    let messages = match submission.parse(cx, true) {
        Ok(schema) => incompatibilities(cx, &submission, &schema, versions),
        Err(error) if call.flag("verbose") => vec![message_of(&error)],
        Err(error) => return Err(error),
    };
    Ok(Response::json(match call.flag("verbose") {
        true => json!({ "is_compatible": messages.is_empty(), "messages": messages }),
        false => json!({ "is_compatible": messages.is_empty() }),
    }))
}

fn message_of(error: &Response) -> String {
    let body: Json = serde_json::from_str(&error.body).unwrap_or_default();
    body["message"].as_str().unwrap_or_default().to_owned()
}

/// Compares a schema with those of `versions` that the config selects, and describes the newest that does not fit.
fn incompatibilities(
    cx: &mut Context<'_>,
    submission: &Submission<'_>,
    schema: &Schema,
    mut versions: Vec<&Arc<Version>>,
) -> Vec<String> {
    let setting = |name: &str| submission.config.get(name).and_then(Json::as_str);
    let level = setting("compatibilityLevel").and_then(Level::from_name).unwrap_or(cx.default_level);
    let policy = if setting("compatibilityPolicy") == Some("LENIENT") { Policy::Lenient } else { Policy::Strict };
    if let Some(group) = setting("compatibilityGroup") {
        let own = submission.metadata(cx.state).properties.remove(group);
        versions.retain(|it| it.content.metadata.as_ref().and_then(|it| it.properties.get(group)) == own.as_ref());
    }
    let count = if level.is_transitive() { usize::MAX } else { usize::from(level != Level::None) };
    for old in versions.into_iter().rev().take(count) {
        let describe = |rule: &str, path: &str, text: String| {
            format!("{{errorType:'{rule}', path:'{path}', description:'{text}'}}")
        };
        let mut messages: Vec<String> = match cx.parser.stored(cx.state, old) {
            Ok(parsed) => {
                let found = level.compare(schema, &parsed, policy).into_iter().map(|(direction, it)| {
                    let (reader, writer) =
                        if direction == Direction::Backward { ("new", "old") } else { ("old", "new") };
                    let text =
                        format!("With the {reader} schema as reader and the {writer} one as writer, {}", it.message);
                    describe(it.rule, &it.path, text)
                });
                found.collect()
            }
            Err(error) => {
                let text = format!("The old schema cannot be compared, so use the level NONE. {}", message_of(&error));
                vec![describe("OLD_SCHEMA_INVALID", "#", text)]
            }
        };
        if !messages.is_empty() {
            messages.push(format!("{{oldSchemaVersion: {}}}", old.version));
            messages.push(format!("{{oldSchema: '{:.QUOTED_CHARS_MAX$}'}}", old.content.text));
            messages.push(format!("{{compatibility: '{level}'}}"));
            return messages;
        }
    }
    Vec::new()
}

fn registered(cx: &mut Context<'_>, call: &Call, version: &Version) -> Outcome<Response> {
    if call.accepts_new_members {
        cx.describe(call, version).map(Response::json)
    } else {
        Ok(Response::json(json!({ "id": version.id })))
    }
}

fn not_permitted(message: String) -> Response {
    Response::error(code::NOT_PERMITTED, message)
}

pub(super) fn register(cx: &mut Context<'_>, call: &Call, subject: &str) -> Outcome<Decision> {
    let state = cx.state;
    let submission = Submission::read(state, call, subject)?;
    if let Some(id) = submission.id
        && state.mode(subject) == IMPORT
    {
        return import(cx, call, &submission, id);
    }
    // Each client prints a Protobuf schema in its own way.
    let by_normal_form = submission.normalizes || submission.schema_type == SchemaType::Protobuf;
    let latest = state.select(subject, None, false);
    let known = state.versions(subject, false).filter(|it| {
        let wanted =
            submission.version.map(|given| if given == -1 { latest.map_or(0, |it| it.version) } else { given });
        wanted.is_none_or(|wanted| wanted == it.version) && submission.id.is_none_or(|id| id == it.id)
    });
    if let Some(found) = submission.find(cx, known, by_normal_form)? {
        return registered(cx, call, found).map(Into::into);
    }
    require_writable(state, subject)?;
    if submission.id.is_some() {
        return Err(not_permitted(format!(
            "Subject {subject} is not in import mode: remove the id, or set the mode to IMPORT."
        )));
    }
    if state.mode(subject) != READ_WRITE {
        return Err(not_permitted(format!(
            "Subject {subject} is not in read-write mode: send an id, or set the mode to READWRITE."
        )));
    }
    if submission.content.rule_set.is_some() {
        return Err(Response::error(code::INVALID_RULE_SET, "Rule sets are not supported: remove ruleSet."));
    }
    let schema = submission.parse(cx, true)?;
    let earlier = if call.flag("force") { Vec::new() } else { state.versions(subject, false).collect() };
    let messages = incompatibilities(cx, &submission, &schema, earlier);
    if !messages.is_empty() {
        let start = "Schema being registered is incompatible with an earlier schema for subject";
        return Err(Response::error(
            code::INCOMPATIBLE,
            format!("{start} \"{subject}\", details: [{}]", messages.join(", ")),
        ));
    }
    let version = new_version(state, &submission, &schema)?;
    add(cx, call, version)
}

fn next_version(state: &State, subject: &str) -> Outcome<i32> {
    let next = state.select(subject, None, true).map_or(Some(1), |last| last.version.checked_add(1));
    next.ok_or_else(|| not_permitted(format!("Subject {subject} has reached the highest version number.")))
}

fn new_version(state: &State, submission: &Submission<'_>, schema: &Schema) -> Outcome<Version> {
    let Submission { subject, content: given, normalizes, .. } = submission;
    let version = next_version(state, subject)?;
    if submission.version.is_some_and(|given| given != -1 && given != version) {
        return Err(invalid_schema(format!("the next version of subject {subject} is {version}: send that, or none")));
    }
    let mut metadata = submission.metadata(state);
    if submission.version.is_some() || metadata.properties.contains_key(VERSION_PROPERTY) {
        metadata.properties.insert(VERSION_PROPERTY.to_owned(), version.to_string());
    }
    let content = Content {
        type_name: given.type_name.clone(),
        text: if *normalizes { schema.normalized().into() } else { schema.text().into() },
        references: if *normalizes { sorted(&given.references) } else { given.references.clone() },
        metadata: (metadata != Metadata::default()).then_some(metadata),
        // Clients would otherwise stop applying migrated rules, such as those that encrypt a field.
        rule_set: state.select(subject, None, false).and_then(|latest| latest.content.rule_set.clone()),
    };
    let context = subject::context_of(subject);
    // Another registry may have stored the text as it was sent.
    let as_sent = || state.id_of(context, &Content { text: Arc::clone(&given.text), ..content.clone() });
    if let Some(id) = state.id_of(context, &content) {
        return Ok(Version::new(subject, version, id, content));
    }
    if let Some(holder) = as_sent().and_then(|id| state.holders(context, id).first()) {
        return Ok(Version::new(subject, version, holder.id, holder.content.clone()));
    }
    let id = state.highest_ids.get(context).copied().unwrap_or(0).checked_add(1);
    let id = id.ok_or_else(|| not_permitted(format!("Context {context} has reached the highest id.")))?;
    Ok(Version::new(subject, version, id, content))
}

/// Registers a schema under a given id, without a compatibility check.
fn import(cx: &mut Context<'_>, call: &Call, submission: &Submission<'_>, id: i32) -> Outcome<Decision> {
    let state = cx.state;
    let subject = submission.subject;
    let schema = submission.parse(cx, false)?;
    let mut content = submission.content.clone();
    // The text of a `.proto` file is kept, so that the schema keeps its GUID.
    if submission.schema_type != SchemaType::Protobuf || !content.text.contains([';', '{']) {
        content.text = schema.text().into();
    }
    if let Some(holder) = state.holders(subject::context_of(subject), id).first() {
        let is_equal = Content { text: Arc::clone(&content.text), ..holder.content.clone() } == content
            && cx.parser.stored(state, holder).is_ok_and(|stored| stored.text() == schema.text());
        if !is_equal {
            return Err(not_permitted(format!(
                "Overwrite new schema with id {id} is not permitted: another schema has it."
            )));
        }
        content = holder.content.clone();
    }
    let known = match submission.version {
        Some(version @ 1..) => state.version(subject, version),
        _ => state.versions(subject, false).rfind(|it| it.id == id),
    };
    match known {
        Some(known) if known.id != id => {
            let version = known.version;
            Err(not_permitted(format!(
                "Version {version} of subject {subject} has the id {}: delete it first.",
                known.id
            )))
        }
        Some(known) if !known.is_deleted => registered(cx, call, known).map(Into::into),
        _ => {
            let version = submission.version.filter(|it| *it > 0).map_or_else(|| next_version(state, subject), Ok)?;
            add(cx, call, Version::new(subject, version, id, content))
        }
    }
}

fn add(cx: &mut Context<'_>, call: &Call, new: Version) -> Outcome<Decision> {
    let state = cx.state;
    let mut edits = Vec::new();
    let context = Key::Context(new.context().to_owned());
    if new.context() != DEFAULT_CONTEXT && state.members(&context).is_none() {
        edits.push((context, Some(Record::context(new.context()))));
    }
    // As in Confluent's registry, a schema that is registered again replaces its soft-deleted versions.
    let replaced = state.versions(&new.subject, true).filter(|old| {
        old.is_deleted && old.id == new.id && old.version < new.version && state.referrers(old).next().is_none()
    });
    edits.extend(replaced.map(|old| (old.key(), None)));
    let response = registered(cx, call, &new)?;
    edits.push((new.key(), Some(Record::Schema(Arc::new(new)))));
    Ok(Decision { response, edits })
}
