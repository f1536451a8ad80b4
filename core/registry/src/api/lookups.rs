//! The requests that read schemas, subjects and contexts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_rest::service::Response;
use tidelog_schemas::Guid;

use super::context::{Context, describe, in_all_contexts};
use crate::annotations::has_rule_of_type;
use crate::call::{Call, Endpoint, Part, Selector};
use crate::record::Version;
use crate::response::{Outcome, code, subject_not_found, version_not_found, with_member};
use crate::state::State;
use crate::subject::{self, ANY_CONTEXT, DEFAULT_CONTEXT};

fn schema_not_found(name: impl std::fmt::Display) -> Response {
    Response::error(code::SCHEMA_NOT_FOUND, format!("Schema {name} not found"))
}

/// Returns the version of a subject that has an id, or any version if `subject` is only a context.
fn holder<'a>(state: &'a State, subject: &str, id: i32) -> Option<&'a Arc<Version>> {
    let (context, name) = subject::split(subject);
    let holders = state.holders(context, id);
    let first = holders.first()?;
    if name.is_empty() {
        return Some(first);
    }
    // Many subjects can share an id, and one subject can have many versions, so this searches the shorter list.
    let is_match = |it: &&Arc<Version>| it.subject == subject && it.id == id && it.guid == first.guid;
    let mut pairs = holders.iter().rev().zip(state.versions(subject, true).rev());
    pairs.find_map(|(a, b)| [a, b].into_iter().find(is_match))
}

/// Deserializers name the subject of their topic, which need not have the schema.
fn find_by_id<'a>(state: &'a State, subject: &str, id: i32) -> Option<&'a Arc<Version>> {
    let exact = in_all_contexts(state, subject).into_iter().take(if subject.is_empty() { 1 } else { usize::MAX });
    let mut found = exact.filter_map(|subject| holder(state, &subject, id));
    found.next().or_else(|| state.holders(subject::context_of(subject), id).first())
}

/// Returns whether a lookup by id or GUID has a result that no later registration can change.
pub(crate) fn has_exact_match(state: &State, call: &Call) -> bool {
    let Endpoint::ById(id, _) = call.endpoint else { return true };
    let has_one_context = state.contexts().next().is_none() || subject::context_of(&call.subject) != DEFAULT_CONTEXT;
    !call.flag("fetchMaxId")
        && (has_one_context
            || find_by_id(state, &call.subject, id)
                .is_some_and(|it| call.subject.is_empty() || subject::split(&it.subject).1 == call.subject))
}

pub(super) fn by_id(cx: &mut Context<'_>, call: &Call, subject: &str, id: i32, part: Part) -> Outcome<Response> {
    let Some(found) = find_by_id(cx.state, subject, id) else {
        let error = schema_not_found(id);
        let max_id = cx.state.highest_id(subject::context_of(subject));
        // `tidelog schema copy` needs it even if the context has no schema left.
        return Err(if call.flag("fetchMaxId") { with_member(error, "maxId", max_id) } else { error });
    };
    let with_deleted = call.flag("deleted");
    let holders = || {
        let holders = cx.state.holders(found.context(), id).iter().filter(|it| with_deleted || !it.is_deleted);
        holders.map(|it| (it.subject.as_str(), it.version)).collect::<BTreeSet<_>>().into_iter()
    };
    Ok(match part {
        Part::Text => Response::new(200, cx.text(call, found)?.to_string()),
        Part::Subjects => {
            let subjects: BTreeSet<&str> = holders().map(|(subject, _)| subject).collect();
            Response::json(Json::from_iter(call.page(subjects.into_iter())))
        }
        Part::Versions => {
            let versions = holders().map(|(subject, version)| json!({ "subject": subject, "version": version }));
            Response::json(Json::from_iter(call.page(versions)))
        }
        _ => {
            let mut members = cx.describe(call, found)?;
            let names_version = call.accepts_new_members && !subject.is_empty();
            members.retain(|name, _| match name.as_str() {
                "id" | "deleted" => false,
                "subject" | "version" => names_version,
                _ => true,
            });
            if call.flag("fetchMaxId") {
                members.insert("maxId".to_owned(), json!(cx.state.highest_id(found.context())));
            }
            Response::json(members)
        }
    })
}

pub(super) fn by_guid(cx: &mut Context<'_>, call: &Call, guid: &str, part: Part) -> Outcome<Response> {
    let state = cx.state;
    let mut holders = Guid::parse(guid).into_iter().flat_map(|guid| state.with_guid(guid));
    if part == Part::Ids {
        return Ok(Response::json(Json::from_iter(holders.map(|it| json!({ "context": it.context(), "id": it.id })))));
    }
    let found = holders.next().ok_or_else(|| schema_not_found(guid))?;
    let mut members = cx.describe(call, found)?;
    members.retain(|name, _| !matches!(name.as_str(), "id" | "deleted" | "subject" | "version"));
    members.insert("guid".to_owned(), found.guid.to_string().into());
    Ok(Response::json(members))
}

/// Iterates over the subjects with a prefix, which selects the default context unless it names another or all.
fn with_prefix<'a>(state: &'a State, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    state.subjects(if prefix.starts_with(ANY_CONTEXT) { "" } else { prefix }).filter(|name| has_prefix(name, prefix))
}

fn has_prefix(name: &str, prefix: &str) -> bool {
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(rest) => subject::split(name).1.starts_with(rest),
        None => name.starts_with(prefix) && (prefix.starts_with(':') || subject::context_of(name) == DEFAULT_CONTEXT),
    }
}

/// Returns the aliases with a prefix, by the subject that they stand for.
fn aliases<'a>(state: &'a State, prefix: &str) -> BTreeMap<String, Vec<&'a str>> {
    let mut all: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for name in state.scopes_with_config().filter(|name| has_prefix(name, prefix)) {
        let subject = state.resolve_alias(name);
        if subject != name {
            all.entry(subject).or_default().push(name);
        }
    }
    all
}

pub(super) fn schemas(cx: &mut Context<'_>, call: &Call) -> Outcome<Response> {
    let state = cx.state;
    // No subject has an association.
    let is_set = |name| call.parameters(name).any(|value| !value.is_empty());
    if ["resourceType", "associationType", "lifecycle"].into_iter().any(is_set) && !call.has("lifecycle", "NONE") {
        return Ok(Response::json(json!([])));
    }
    let prefix = call.prefix("");
    let aliases = if call.flag("aliases") { aliases(state, &prefix) } else { BTreeMap::new() };
    let others = aliases.keys().map(String::as_str).filter(|name| !has_prefix(name, &prefix));
    let rule_type = call.parameters("ruleType").find(|name| !name.is_empty());
    let versions = with_prefix(state, &prefix).chain(others).flat_map(|subject| {
        let versions = state.versions(subject, call.flag("deleted"));
        let older = if call.flag("latestOnly") { versions.clone().count().saturating_sub(1) } else { 0 };
        versions.skip(older).filter(|version| {
            let rules = version.content.rule_set.as_ref();
            rule_type.is_none_or(|name| rules.is_some_and(|rules| has_rule_of_type(rules, name)))
        })
    });
    // All missing texts become one job.
    let listed: Vec<Outcome<_>> = call
        .page(versions)
        .map(|it| Ok((Arc::clone(it), cx.text(call, it)?, aliases.get(&it.subject).map(|names| json!(names)))))
        .collect();
    let listed = listed.into_iter().collect::<Outcome<Vec<_>>>()?;
    let call = call.clone();
    cx.work.list(listed.iter().map(|(_, text, _)| text.len()).sum(), move || {
        Response::json(Json::from_iter(listed.into_iter().map(|(version, text, aliases)| {
            let mut members = describe(&call, &version, &text);
            members.extend(aliases.map(|names| ("aliases".to_owned(), names)));
            members
        })))
    })
}

pub(super) fn subjects(state: &State, call: &Call) -> Response {
    let prefix = call.prefix(ANY_CONTEXT);
    // `tidelog schema copy` needs the settings of subjects that have no version.
    if call.flag("configuredOnly") {
        let scopes = state.scopes_with_config().chain(state.scopes_with_mode());
        let names: BTreeSet<&str> =
            scopes.filter(|it| !subject::split(it).1.is_empty() && has_prefix(it, &prefix)).collect();
        return Response::json(Json::from_iter(call.page(names.into_iter())));
    }
    let only_deleted = call.flag("deletedOnly");
    let with_deleted = call.flag("deleted");
    let is_listed =
        |name: &&str| if state.has_subject(name, false) { !only_deleted } else { only_deleted || with_deleted };
    Response::json(Json::from_iter(call.page(with_prefix(state, &prefix).filter(is_listed))))
}

pub(super) fn contexts(state: &State, call: &Call) -> Response {
    let prefix = call.parameters("contextPrefix").next().unwrap_or("");
    let all = [DEFAULT_CONTEXT].into_iter().chain(state.contexts());
    Response::json(Json::from_iter(call.page(all.filter(|context| context.starts_with(prefix)))))
}

pub(super) fn versions(state: &State, call: &Call, subject: &str) -> Outcome<Response> {
    let only_deleted = call.flag("deletedOnly");
    let as_negative = call.flag("deletedAsNegative");
    let with_deleted = only_deleted || as_negative || call.flag("deleted");
    if !state.has_subject(subject, with_deleted) {
        return Err(subject_not_found(subject));
    }
    let listed = state.versions(subject, with_deleted).filter(|it| it.is_deleted || as_negative || !only_deleted);
    let numbers = listed.map(|it| if it.is_deleted && as_negative { it.version.saturating_neg() } else { it.version });
    Ok(Response::json(Json::from_iter(call.page(numbers))))
}

pub(super) fn version(
    cx: &mut Context<'_>,
    call: &Call,
    subject: &str,
    selector: Selector,
    part: Part,
) -> Outcome<Response> {
    let state = cx.state;
    let with_deleted = call.flag("deleted") || part == Part::Referrers && selector.is_some();
    let Some(found) = in_all_contexts(state, subject).iter().find_map(|it| state.select(it, selector, with_deleted))
    else {
        let has_subject = state.has_subject(subject, with_deleted);
        return Err(if has_subject { version_not_found(selector.unwrap_or(-1)) } else { subject_not_found(subject) });
    };
    Ok(match part {
        Part::Text => Response::new(200, cx.text(call, found)?.to_string()),
        Part::Referrers => {
            let referrers = state.referrers(found).filter(|it| call.flag("deleted") || !it.is_deleted);
            let ids: BTreeSet<i32> = referrers.map(|it| it.id).collect();
            Response::json(Json::from_iter(call.page(ids.into_iter())))
        }
        _ => Response::json(cx.describe(call, found)?),
    })
}

/// Finds the latest version whose metadata has the requested properties.
pub(super) fn by_metadata(cx: &mut Context<'_>, call: &Call, subject: &str) -> Outcome<Response> {
    let has_properties = |version: &&Arc<Version>| {
        let property = |name: &str| Some(version.content.metadata.as_ref()?.properties.get(name)?.as_str());
        call.parameters("key").zip(call.parameters("value")).all(|(name, value)| property(name) == Some(value))
    };
    match cx.state.versions(subject, call.flag("deleted")).rfind(has_properties) {
        Some(found) => cx.describe(call, found).map(Response::json),
        None => Err(no_match(cx.state, call, subject)),
    }
}

/// Returns the error for a search in a subject that has found nothing.
pub(super) fn no_match(state: &State, call: &Call, subject: &str) -> Response {
    if !state.has_subject(subject, call.flag("deleted")) {
        return subject_not_found(subject);
    }
    Response::error(code::SCHEMA_NOT_FOUND, "Schema not found")
}
