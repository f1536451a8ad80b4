//! Deletes versions, subjects and contexts.
//!
//! A soft deletion hides a version, and its id still resolves. It rewrites the version's own record, so that no other
//! record has to survive compaction for the version to stay deleted.

use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_rest::service::Response;

use super::context::{Decision, require_unreferenced, require_writable};
use crate::call::{Call, Selector};
use crate::record::{Edit, Key, Version};
use crate::response::{Outcome, code, subject_not_found, version_not_found};
use crate::state::State;
use crate::subject;

pub(super) fn version(state: &State, call: &Call, subject: &str, selector: Selector) -> Outcome<Decision> {
    let is_permanent = call.flag("permanent");
    let found = state.select(subject, selector, is_permanent).or_else(|| state.select(subject, selector, true));
    let Some(found) = found else {
        let has_subject = state.has_subject(subject, true);
        return Err(if has_subject { version_not_found(selector.unwrap_or(-1)) } else { subject_not_found(subject) });
    };
    let name = format!("Subject '{subject}' Version {}", found.version);
    if found.is_deleted && !is_permanent {
        return Err(already_deleted(code::VERSION_SOFT_DELETED, &name));
    }
    require_writable(state, subject)?;
    require_unreferenced(found, state.referrers(found).filter(|it| is_permanent || !it.is_deleted))?;
    if is_permanent && !found.is_deleted {
        return Err(not_deleted_yet(code::VERSION_NOT_SOFT_DELETED, &name));
    }
    Ok(Decision { response: Response::json(found.version), edits: edits(state, &[found], is_permanent) })
}

pub(super) fn subject(state: &State, call: &Call, subject: &str) -> Outcome<Decision> {
    let is_permanent = call.flag("permanent");
    let name = format!("Subject '{subject}'");
    let versions: Vec<&Arc<Version>> = state.versions(subject, is_permanent).collect();
    if versions.is_empty() {
        let is_deleted = state.has_subject(subject, true);
        return Err(if is_deleted {
            already_deleted(code::SUBJECT_SOFT_DELETED, &name)
        } else {
            subject_not_found(subject)
        });
    }
    require_writable(state, subject)?;
    for version in &versions {
        let referrers = state.referrers(version).filter(|it| it.subject != subject && (is_permanent || !it.is_deleted));
        require_unreferenced(version, referrers)?;
    }
    if is_permanent && state.has_subject(subject, false) {
        return Err(not_deleted_yet(code::SUBJECT_NOT_SOFT_DELETED, &name));
    }
    let response = Response::json(Json::from_iter(versions.iter().map(|it| it.version)));
    Ok(Decision { response, edits: edits(state, &versions, is_permanent) })
}

/// `versions` are of one subject, and not empty.
fn edits(state: &State, versions: &[&Arc<Version>], is_permanent: bool) -> Vec<Edit> {
    if !is_permanent {
        return versions.iter().map(|version| version.soft_deletion()).collect();
    }
    let subject = &versions[0].subject;
    let mut keys: Vec<Key> = versions.iter().map(|version| version.key()).collect();
    if state.versions(subject, true).count() == versions.len() {
        let settings = [Key::Config(subject.clone()), Key::Mode(subject.clone())];
        keys.extend(settings.into_iter().filter(|key| state.members(key).is_some()));
    }
    keys.into_iter().map(|key| (key, None)).collect()
}

fn already_deleted(code: u32, name: &str) -> Response {
    Response::error(code, format!("{name} was soft deleted. Set permanent=true to delete it permanently."))
}

fn not_deleted_yet(code: u32, name: &str) -> Response {
    Response::error(code, format!("{name} was not deleted first before being permanently deleted"))
}

pub(super) fn context(state: &State, scope: &str) -> Outcome<Decision> {
    let context = subject::context_of(scope);
    if let Some(version) = state.versions_in(scope).next() {
        let message = format!("Context {context} is not empty: delete subject {} permanently first.", version.subject);
        return Err(Response::error(code::CONTEXT_NOT_EMPTY, message));
    }
    let key = Key::Context(context.to_owned());
    let edits = if state.members(&key).is_some() { vec![(key, None)] } else { Vec::new() };
    Ok(Decision { response: Response::new(204, ""), edits })
}
