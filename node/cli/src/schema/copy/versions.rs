//! Reads the versions of a registry, and imports those that another one lacks.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use tidelog_schemas::client::encoded;
use tidelog_schemas::{Dependency, Reference, references};
use tidelog_service::warn;

use super::equality::{has_same_schema, lost_annotation};
use super::settings::{Settings, while_importing};
use crate::error::CommandError;
use crate::schema::rest::{RegistryClient, subject_path};

/// The members of a version that an import takes.
const IMPORTED: [&str; 7] = ["id", "version", "schema", "schemaType", "references", "metadata", "ruleSet"];

/// A subject and a version.
type Name = (String, i64);

pub(super) type Versions = BTreeMap<Name, Version>;

pub(super) struct Version {
    pub(super) body: Json,
    is_deleted: bool,
}

impl Version {
    fn new(found: &Json, is_deleted: bool) -> Self {
        Self { body: IMPORTED.into_iter().filter_map(|key| Some((key, found.get(key)?.clone()))).collect(), is_deleted }
    }
}

/// Returns `:.NAME:`, or nothing for the default context.
pub(super) fn context_of(subject: &str) -> &str {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    &subject[..end.map_or(0, |end| end + 3)]
}

pub(super) fn read_all(
    client: &mut RegistryClient,
    subjects: &[String],
    settings: &Settings,
) -> Result<Versions, CommandError> {
    let mut all = BTreeMap::new();
    // A registry that has lost its topic fails where it would respond with 404, as it does for a soft-deleted subject.
    let live_subjects: BTreeSet<String> = client.subjects(false)?.into_iter().collect();
    for subject in subjects {
        let is_alias = settings.is_alias(subject);
        let action = format!("list the versions of {subject}");
        // The paths of an alias lead to another subject, and not to the versions that it has had before.
        let mut list = |with_deleted: bool| -> Result<BTreeMap<i64, Json>, CommandError> {
            let path = match is_alias {
                true => format!("/schemas?subjectPrefix={}&deleted={with_deleted}", encoded(subject)),
                false => subject_path(subject, &format!("/versions?deleted={with_deleted}")),
            };
            let first = client.call_existing(&action, ("GET", &path), None)?;
            let listed = client.all_pages(&action, &path, first)?.into_iter();
            let own = listed.filter(|it| !is_alias || it["subject"] == *subject);
            Ok(own.filter_map(|it| Some((it.as_i64().or(it["version"].as_i64())?, it))).collect())
        };
        // In this order, a version that is registered meanwhile does not look deleted.
        let every = list(true)?;
        let live = if live_subjects.contains(subject) { list(false)? } else { BTreeMap::new() };
        for (number, listed) in every {
            let found = if is_alias { listed } else { client.version(subject, number)? };
            all.insert((subject.clone(), number), Version::new(&found, !live.contains_key(&number)));
        }
    }
    Ok(all)
}

/// Some registries would overwrite a version without an error.
pub(super) fn validate(versions: &Versions, present: &Versions) -> Result<(), CommandError> {
    for (name @ (subject, number), known) in present {
        let Some(version) = versions.get(name) else {
            warn!("only the target has version {number} of {subject}, which stays there");
            continue;
        };
        if version.body["id"] != known.body["id"]
            || !has_same_schema(&version.body, &known.body, || dependencies(name, versions))
            || lost_annotation(&version.body, &known.body).is_some()
        {
            return Err(format!(
                "version {number} of {subject} differs in the two registries, so nothing was copied: delete the \
                 target's permanently, or copy into an empty registry"
            )
            .into());
        }
        if known.is_deleted && !version.is_deleted {
            warn!("only the target has deleted version {number} of {subject}, which stays deleted");
        }
    }
    Ok(())
}

/// Returns the references of a version, each with the full name of its subject.
fn references_of((parent, _): &Name, version: &Version) -> Vec<Reference> {
    let reference = |json: &Json| {
        let subject = json["subject"].as_str()?;
        // A reference without a context is in the context of the subject that has it.
        let context = if subject.starts_with(":.") { "" } else { context_of(parent) };
        Some(Reference {
            subject: format!("{context}{}", subject.trim_start_matches(":.:")),
            version: json["version"].as_i64()?.try_into().ok()?,
            name: json["name"].as_str()?.to_owned(),
        })
    };
    version.body["references"].as_array().into_iter().flatten().filter_map(reference).collect()
}

fn referenced<'a>(versions: &'a Versions, reference: &Reference) -> Option<(&'a Name, &'a Version)> {
    versions.get_key_value(&(reference.subject.clone(), reference.version.into()))
}

fn dependencies(name: &Name, versions: &Versions) -> Vec<Dependency> {
    let find = |reference: &Reference| {
        let (name, version) = referenced(versions, reference)?;
        Some((version.body["schema"].as_str()?.into(), references_of(name, version)))
    };
    references::resolve(&references_of(name, &versions[name]), find).unwrap_or_default()
}

/// Orders the versions so that each follows those that it refers to.
fn dependencies_first(versions: &Versions) -> Vec<&Name> {
    let mut order = Vec::new();
    let mut seen = BTreeSet::new();
    // Each name, and whether its references have been visited.
    let mut stack: Vec<(&Name, bool)> = versions.keys().rev().map(|name| (name, false)).collect();
    while let Some((name, is_expanded)) = stack.pop() {
        if is_expanded {
            order.push(name);
        } else if seen.insert(name) {
            stack.push((name, true));
            let targets = references_of(name, &versions[name]).into_iter().filter_map(|it| referenced(versions, &it));
            stack.extend(targets.map(|(name, _)| (name, false)));
        }
    }
    order
}

/// Imports and soft-deletes what the target lacks, and returns the number of imported versions.
pub(super) fn write(
    target: &mut RegistryClient,
    versions: &Versions,
    present: &Versions,
) -> Result<usize, CommandError> {
    let order = dependencies_first(versions);
    let missing: Vec<&Name> = order.iter().copied().filter(|name| !present.contains_key(*name)).collect();
    for group in missing.chunk_by(|a, b| a.0 == b.0) {
        while_importing(target, &group[0].0, |target| {
            group.iter().try_for_each(|name| import(target, name, &versions[*name].body))
        })?;
    }
    for name @ (subject, number) in order.iter().rev().copied() {
        if versions[name].is_deleted && present.get(name).is_none_or(|known| !known.is_deleted) {
            let path = subject_path(subject, &format!("/versions/{number}"));
            // A repetition after a cut connection gets 404.
            target.call_if_found(&format!("soft-delete version {number} of {subject}"), "DELETE", &path, None)?;
        }
    }
    Ok(missing.len())
}

fn import(target: &mut RegistryClient, (subject, number): &Name, body: &Json) -> Result<(), CommandError> {
    let action = format!("import version {number} of {subject}");
    let id = &target.call(&action, "POST", &subject_path(subject, "/versions"), Some(body))?["id"];
    if *id != body["id"] {
        return Err(format!("could not {action}: it got id {id}, not {}", body["id"]).into());
    }
    if lost_annotation(body, &Json::Null).is_some()
        && let Some(name) = lost_annotation(body, &target.version(subject, *number)?)
    {
        return Err(
            format!("could not {action}: the target has dropped its {name}, so use one that supports it").into()
        );
    }
    Ok(())
}
