//! The requests that send a schema: to register it, to look it up, or to check its compatibility.

use std::sync::Arc;

use serde_json::json;
use tidelog_rest::service::Response;
use tidelog_schemas::SchemaType;

use super::comparison::incompatibilities;
use super::context::{Context, Decision, in_all_contexts, require_writable};
use super::lookups::no_match;
use super::submission::{Submission, sorted};
use crate::annotations::{Metadata, VERSION_PROPERTY};
use crate::call::{Call, Selector};
use crate::record::{Content, Key, Record, Version};
use crate::response::{Outcome, code, invalid_schema, message_of, version_not_found};
use crate::state::{IMPORT, READ_WRITE, State};
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::work::Form;

pub(super) fn look_up(cx: &mut Context<'_>, call: &Call, subject: &str) -> Outcome<Response> {
    let state = cx.state;
    for name in in_all_contexts(state, subject).iter().filter(|it| *it == subject || state.has_subject(it, true)) {
        let mut submission = Submission { is_lookup: true, ..Submission::read(state, call, name)? };
        submission.shorten_maps(cx, call)?;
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
    let messages = match submission.print_new(cx, Form::Stored) {
        Ok(_) => incompatibilities(cx, &submission, versions)?,
        Err(error) if call.flag("verbose") => vec![message_of(&error)],
        Err(error) => return Err(error),
    };
    Ok(Response::json(match call.flag("verbose") {
        true => json!({ "is_compatible": messages.is_empty(), "messages": messages }),
        false => json!({ "is_compatible": messages.is_empty() }),
    }))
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
    let mut submission = Submission::read(state, call, subject)?;
    if let Some(id) = submission.id
        && call.may_add
        && state.mode(subject) == IMPORT
    {
        return import(cx, call, &submission, id);
    }
    submission.shorten_maps(cx, call)?;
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
    if !call.may_add {
        return Err(Response::error(code::DENIED, format!("Subject {subject} does not have this schema.")));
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
    let text = submission.print_new(cx, if submission.normalizes { Form::Normalized } else { Form::Stored })?;
    let earlier = if call.flag("force") { Vec::new() } else { state.versions(subject, false).collect() };
    let messages = incompatibilities(cx, &submission, earlier)?;
    if !messages.is_empty() {
        let start = "Schema being registered is incompatible with an earlier schema for subject";
        return Err(Response::error(
            code::INCOMPATIBLE,
            format!("{start} \"{subject}\", details: [{}]", messages.join(", ")),
        ));
    }
    let version = new_version(state, &submission, text)?;
    add(cx, call, version)
}

fn next_version(state: &State, subject: &str) -> Outcome<i32> {
    let next = state.select(subject, None, true).map_or(Some(1), |last| last.version.checked_add(1));
    next.ok_or_else(|| not_permitted(format!("Subject {subject} has reached the highest version number.")))
}

fn new_version(state: &State, submission: &Submission<'_>, text: Arc<str>) -> Outcome<Version> {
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
        text,
        references: if *normalizes { sorted(&given.references) } else { given.references.clone() },
        metadata: (metadata != Metadata::default()).then_some(metadata),
        rule_set: submission.inherited_rules(state),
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
    let id = state.highest_id(context).checked_add(1);
    let id = id.ok_or_else(|| not_permitted(format!("Context {context} has reached the highest id.")))?;
    Ok(Version::new(subject, version, id, content))
}

/// Registers a schema under a given id, without a compatibility check.
fn import(cx: &mut Context<'_>, call: &Call, submission: &Submission<'_>, id: i32) -> Outcome<Decision> {
    let state = cx.state;
    let subject = submission.subject;
    if submission.version.is_some_and(|version| version < -1) {
        return Err(invalid_schema("the version must be positive"));
    }
    // The config does not count here, because a copy must keep each text.
    let normalizes = call.flag("normalize");
    let form = if normalizes { Form::Normalized } else { Form::Stored };
    let text = submission.print(cx, form)?;
    let mut content = submission.content.clone();
    // The text of a `.proto` file is kept, so that the schema keeps its GUID.
    if normalizes || submission.schema_type != SchemaType::Protobuf || !content.text.contains([';', '{']) {
        content.text = Arc::clone(&text);
    }
    if let Some(holder) = state.holders(subject::context_of(subject), id).first() {
        let is_equal = Content { text: Arc::clone(&content.text), ..holder.content.clone() } == content
            && cx.print(holder, form).is_ok_and(|stored| stored == text);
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
