//! Copies the configs and modes. A *scope* is a subject, `:.NAME:` for a context, or empty for the defaults.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json, json};
use tidelog_schemas::client::encoded;
use tidelog_service::warn;

use crate::error::CommandError;
use crate::schema::rest::RegistryClient;

/// The scope of all contexts, which older registries lack.
const GLOBAL: &str = ":.__GLOBAL:";
/// A subject that no user has.
pub(super) const SPARE_SUBJECT: &str = "_tidelog-copy-highest-id";
const LEVEL: &str = "compatibilityLevel";
/// More refused configs than this mean that the target has a general problem.
const ERRORS_MAX: usize = 10;

fn path(kind: &str, scope: &str) -> String {
    if scope.is_empty() { format!("/{kind}") } else { format!("/{kind}/{}", encoded(scope)) }
}

/// Returns a scope's own config or mode.
fn read(client: &mut RegistryClient, kind: &str, scope: &str) -> Result<Option<Json>, CommandError> {
    let path = path(kind, scope);
    let action = format!("read {path}");
    if kind == "config" && scope != GLOBAL {
        return Ok(client.find(&action, &path)?);
    }
    let (status, body) = client.probe(&action, &path)?;
    if status == 403 {
        warn!("{} denies reading {path}, so it is not copied", client.url);
    }
    Ok((status == 200).then_some(body))
}

fn read_mode(client: &mut RegistryClient, scope: &str) -> Result<Option<String>, CommandError> {
    Ok(read(client, "mode", scope)?.and_then(|body| Some(body["mode"].as_str()?.to_owned())))
}

/// Reads a list that a registry need not have.
fn list(client: &mut RegistryClient, action: &str, path: &str) -> Result<Vec<Json>, CommandError> {
    match client.probe(action, path)? {
        (200, first @ Json::Array(_)) => Ok(client.all_pages(action, path, first)?),
        _ => Ok(Vec::new()),
    }
}

fn texts(list: &[Json]) -> impl Iterator<Item = String> {
    list.iter().filter_map(Json::as_str).map(str::to_owned)
}

/// Runs `write` while a subject is in import mode, so that the rest of the target keeps working.
pub(super) fn while_importing(
    target: &mut RegistryClient,
    subject: &str,
    write: impl FnOnce(&mut RegistryClient) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let path = path("mode", subject);
    let action = format!("set the mode of {subject}");
    // Import mode is left over from an interrupted run.
    let previous = target.find(&action, &path)?.filter(|mode| mode["mode"] != "IMPORT");
    target.call(&action, "PUT", &format!("{path}?force=true"), Some(&json!({ "mode": "IMPORT" })))?;
    let written = write(target);
    let method = if previous.is_some() { "PUT" } else { "DELETE" };
    let restored = target.call_if_found(&action, method, &path, previous.as_ref());
    written?;
    Ok(restored.map(drop)?)
}

pub(super) struct Settings {
    /// The scope of each context, starting with the default one.
    pub(super) contexts: Vec<String>,
    /// From the widest scope to the narrowest.
    configs: Vec<(String, Map<String, Json>)>,
    aliases: BTreeSet<String>,
    modes: BTreeMap<String, String>,
}

impl Settings {
    pub(super) fn read(source: &mut RegistryClient, subjects: &[String]) -> Result<Self, CommandError> {
        let named = list(source, "list the contexts", "/contexts")?;
        let named = texts(&named).filter(|name| name != ".").map(|name| format!(":{name}:"));
        let contexts: Vec<String> = [String::new()].into_iter().chain(named).collect();
        // A subject can have settings but no version. Confluent's registry lists only the aliases among those.
        let mut subjects: BTreeSet<String> = subjects.iter().cloned().collect();
        subjects.extend(texts(&list(source, "list the configs", "/subjects?configuredOnly=true")?));
        let latest = "/schemas?aliases=true&latestOnly=true&deleted=true&limit=250&subjectPrefix=%3A*%3A";
        for version in list(source, "list the aliases", latest)? {
            subjects.extend(texts(version["aliases"].as_array().map_or(&[], Vec::as_slice)));
        }
        let default_mode = read_mode(source, "")?;
        if let Some(mode) = default_mode.as_ref().filter(|mode| *mode != "READWRITE") {
            warn!("the source's default mode {mode} is not copied: if the target needs it, set it with PUT /mode");
        }
        // Some registries return the default for a subject without a mode.
        let inherited_mode = read_mode(source, SPARE_SUBJECT)?;
        let mut settings = Self { contexts, configs: Vec::new(), aliases: BTreeSet::new(), modes: BTreeMap::new() };
        for scope in [GLOBAL.to_owned()].into_iter().chain(settings.contexts.clone()).chain(subjects) {
            if let Some(Json::Object(config)) = read(source, "config", &scope)? {
                if config.get("alias").and_then(Json::as_str).is_some_and(|alias| !alias.is_empty()) {
                    settings.aliases.insert(scope.clone());
                }
                settings.configs.push((scope.clone(), config));
            }
            let mode = if scope.is_empty() || scope == GLOBAL { None } else { read_mode(source, &scope)? };
            if let Some(mode) = mode.filter(|mode| mode != "IMPORT" && Some(mode) != inherited_mode.as_ref()) {
                settings.modes.insert(scope, mode);
            }
        }
        Ok(settings)
    }

    pub(super) fn is_alias(&self, subject: &str) -> bool {
        self.aliases.contains(subject)
    }

    /// Removes the read-only modes that an earlier run has copied, until [`Self::write_modes`].
    pub(super) fn unlock(&self, target: &mut RegistryClient) -> Result<(), CommandError> {
        for (scope, mode) in self.modes.iter().filter(|(_, mode)| mode.starts_with("READONLY")) {
            if read_mode(target, scope)?.as_ref() == Some(mode) {
                target.call_if_found(&format!("set the mode of {scope}"), "DELETE", &path("mode", scope), None)?;
            }
        }
        Ok(())
    }

    pub(super) fn write_modes(&self, target: &mut RegistryClient) -> Result<(), CommandError> {
        for (scope, mode) in &self.modes {
            let body = json!({ "mode": mode });
            target.call(&format!("set the mode of {scope}"), "PUT", &path("mode", scope), Some(&body))?;
        }
        Ok(())
    }

    /// Goes on after a config that the target refuses, so that no other subject is left without its level.
    pub(super) fn write_configs(&self, target: &mut RegistryClient) -> Result<(), CommandError> {
        let mut errors = Vec::new();
        for (scope, config) in &self.configs {
            let is_default = scope == GLOBAL && Json::from(config.clone()) == json!({ LEVEL: "BACKWARD" });
            if is_default || read(target, "config", scope)?.is_some_and(|known| known.as_object() == Some(config)) {
                continue;
            }
            let mut body = config.clone();
            if let Some(level) = body.remove(LEVEL) {
                body.insert("compatibility".to_owned(), level);
            }
            let path = path("config", scope);
            errors.extend(target.call(&format!("copy {path}"), "PUT", &path, Some(&body.into())).err());
            if errors.len() == ERRORS_MAX {
                break;
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(errors.join("; ").into()) }
    }
}
