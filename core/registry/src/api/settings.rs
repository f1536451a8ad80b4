//! The configs and modes of subjects and contexts.

use serde_json::{Map, Value as Json, json};
use tidelog_rest::service::Response;
use tidelog_schemas::Level;

use super::context::{Context, Decision, require_unreferenced, require_writable};
use crate::annotations::{Metadata, has_rules};
use crate::call::Call;
use crate::record::{Edit, Key, Record};
use crate::response::{Outcome, code, subject_not_found};
use crate::state::{IMPORT, READ_ONLY, READ_ONLY_OVERRIDE, READ_WRITE, State};
use crate::subject::{self, GLOBAL_SCOPE};

/// The name of the level in records and in responses to GET. A PUT calls it `compatibility`.
const LEVEL: &str = "compatibilityLevel";

/// Returns whether a scope has a config and a mode even if none was set.
fn has_defaults(scope: &str) -> bool {
    scope.is_empty() || scope == GLOBAL_SCOPE
}

fn with_level(cx: &Context<'_>, mut config: Map<String, Json>, scope: &str) -> Response {
    let inherited = || cx.state.config(scope).remove(LEVEL).unwrap_or_else(|| cx.default_level.to_string().into());
    config.entry(LEVEL).or_insert_with(inherited);
    Response::json(config)
}

pub(super) fn config(cx: &Context<'_>, call: &Call) -> Outcome<Response> {
    let scope = &call.subject;
    let config = match cx.state.members(&Key::Config(scope.clone())) {
        _ if call.flag("defaultToGlobal") || has_defaults(scope) => cx.state.config(scope),
        Some(own) => own.clone(),
        None => {
            let message = format!("Subject '{scope}' does not have subject-level compatibility configured");
            return Err(Response::error(code::CONFIG_NOT_FOUND, message));
        }
    };
    Ok(with_level(cx, config, scope))
}

/// Validates a member of a PUT request. Returns its stored name and value, or `None` if it is no setting.
fn setting<'a>(name: &'a str, value: &Json) -> Outcome<Option<(&'a str, Json)>> {
    let invalid = |rule: &str| Response::error(code::INVALID_CONFIG, format!("Invalid {name}: {rule}."));
    let choice = |choices: &[&'static str]| {
        let found = choices.iter().find(|it| value.as_str().is_some_and(|given| given.eq_ignore_ascii_case(it)));
        found.map(|it| Json::from(*it)).ok_or_else(|| invalid(&format!("use one of {}", choices.join(", "))))
    };
    Ok(Some(match name {
        "compatibility" | LEVEL if value.is_null() => (LEVEL, Json::Null),
        "compatibility" | LEVEL => (LEVEL, choice(&Level::ALL.map(|(name, _)| name))?),
        _ if value.is_null() => (name, Json::Null),
        "compatibilityPolicy" => (name, choice(&["STRICT", "LENIENT"])?),
        "validateFields" if *value == true => return Err(invalid("reserved fields are not supported")),
        "normalize" | "validateNewSchemas" | "validateFields" | "validateRules" if value.is_boolean() => {
            (name, value.clone())
        }
        "normalize" | "validateNewSchemas" | "validateFields" | "validateRules" => {
            return Err(invalid("use true or false"));
        }
        "alias" | "compatibilityGroup" if !value.is_string() => return Err(invalid("use a string")),
        "alias" | "compatibilityGroup" => (name, value.clone()),
        "defaultMetadata" | "overrideMetadata" => {
            (name, Metadata::parse(value).ok_or_else(|| invalid("use tags, properties and sensitive"))?.to_json())
        }
        "aliasForDeks" if *value != "" => return Err(invalid("encryption keys are not supported")),
        "defaultRuleSet" | "overrideRuleSet" if has_rules(value) => {
            return Err(Response::error(
                code::INVALID_RULE_SET,
                format!("Rule sets are not supported: remove {name}."),
            ));
        }
        "aliasForDeks" | "defaultRuleSet" | "overrideRuleSet" => (name, Json::Null),
        _ => return Ok(None),
    }))
}

pub(super) fn set_config(state: &State, call: &Call) -> Outcome<Decision> {
    let key = Key::Config(call.subject.clone());
    let mut config = state.members(&key).cloned().unwrap_or_default();
    let members = || call.body.as_object().into_iter().flatten();
    let settings =
        members().filter_map(|(name, value)| setting(name, value).transpose()).collect::<Outcome<Vec<_>>>()?;
    // Newer clients may send members that they do not need, but a request with only such members is a mistake.
    if let (true, Some((name, _))) = (settings.is_empty(), members().next()) {
        let message = format!("Unknown setting {name:.100}: use one such as compatibility or normalize.");
        return Err(Response::error(code::INVALID_CONFIG, message));
    }
    for (name, value) in settings {
        if value.is_null() {
            config.remove(name);
        } else {
            config.insert(name.to_owned(), value);
        }
    }
    require_writable(state, &call.subject)?;
    let mut shown = config.clone();
    if let Some(level) = shown.remove(LEVEL) {
        shown.insert("compatibility".to_owned(), level);
    }
    Ok(Decision { response: Response::json(shown), edits: replace(state, key, config) })
}

/// Returns the edit that gives a key these members, unless it has them. A key without members is deleted.
fn replace(state: &State, key: Key, members: Map<String, Json>) -> Vec<Edit> {
    let new = (!members.is_empty()).then_some(members);
    if state.members(&key) == new.as_ref() { Vec::new() } else { vec![(key, new.map(Record::Members))] }
}

pub(super) fn delete_config(cx: &Context<'_>, scope: &str) -> Outcome<Decision> {
    let key = Key::Config(scope.to_owned());
    let old = cx.state.members(&key).cloned().or_else(|| has_defaults(scope).then(Map::new));
    let response = with_level(cx, old.ok_or_else(|| subject_not_found(scope))?, scope);
    require_writable(cx.state, scope)?;
    Ok(Decision { response, edits: replace(cx.state, key, Map::new()) })
}

pub(super) fn mode(state: &State, call: &Call) -> Outcome<Response> {
    let scope = &call.subject;
    let mode = if call.flag("defaultToGlobal") || has_defaults(scope) {
        Some(state.mode(scope))
    } else {
        state.own_mode(scope)
    };
    let missing = || {
        Response::error(code::MODE_NOT_FOUND, format!("Subject '{scope}' does not have subject-level mode configured"))
    };
    Ok(Response::json(json!({ "mode": mode.ok_or_else(missing)? })))
}

pub(super) fn set_mode(state: &State, call: &Call) -> Outcome<Decision> {
    let scope = &call.subject;
    if call.body.get("mode") == Some(&Json::Null) {
        let edits = replace(state, Key::Mode(scope.clone()), Map::new());
        return Ok(Decision { response: Response::json(Map::new()), edits });
    }
    let given = call.body["mode"].as_str().unwrap_or_default();
    let mode =
        [READ_WRITE, READ_ONLY, READ_ONLY_OVERRIDE, IMPORT].into_iter().find(|it| it.eq_ignore_ascii_case(given));
    let mode =
        mode.ok_or_else(|| Response::error(code::INVALID_MODE, "Invalid mode: use READWRITE, READONLY or IMPORT."))?;
    let mut edits = Vec::new();
    if mode == IMPORT && state.mode(scope) != IMPORT && !call.flag("force") {
        if let Some(live) = state.versions_in(scope).find(|version| !version.is_deleted) {
            let message =
                format!("Cannot import since found existing subjects, such as {}: add force=true.", live.subject);
            return Err(Response::error(code::NOT_PERMITTED, message));
        }
        // As in Confluent's registry, the soft-deleted versions make room for the import.
        for version in state.versions_in(scope) {
            require_unreferenced(
                version,
                state.referrers(version).filter(|it| !subject::is_in_scope(&it.subject, scope)),
            )?;
            edits.push((version.key(), None));
        }
    }
    let members = Map::from_iter([("mode".to_owned(), mode.into())]);
    edits.extend(replace(state, Key::Mode(scope.clone()), members.clone()));
    Ok(Decision { response: Response::json(members), edits })
}

pub(super) fn delete_mode(state: &State, call: &Call) -> Outcome<Decision> {
    let scope = &call.subject;
    let is_recursive = call.flag("recursive");
    if state.own_mode(scope).is_none() && !has_defaults(scope) && !is_recursive {
        return Err(subject_not_found(scope));
    }
    let scopes = state.scopes_with_mode().filter(|it| it == scope || is_recursive && subject::is_in_scope(it, scope));
    let edits = scopes.map(|scope| (Key::Mode(scope.to_owned()), None)).collect();
    Ok(Decision {
        response: Response::json(json!({ "mode": state.own_mode(scope).unwrap_or(state.mode(scope)) })),
        edits,
    })
}
