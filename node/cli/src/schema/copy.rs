//! `tidelog schema copy`: imports the schemas of one registry into another.
//!
//! The source is only read. The command can be repeated: it skips what the target has, and finishes an interrupted run.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use tidelog_core::connect::encoded;

use super::rest::{RegistryClient, subject_path};
use crate::client::{PropertySource, print_result};
use crate::error::CommandError;

/// The members of a version that an import takes.
const IMPORTED: [&str; 7] = ["id", "version", "schema", "schemaType", "references", "metadata", "ruleSet"];

/// A subject and a version.
type Name = (String, i64);

struct Version {
    body: Json,
    is_deleted: bool,
}

pub(super) fn run(from: &str, to: &str, properties: &PropertySource, json: bool) -> Result<(), CommandError> {
    let mut source = RegistryClient::new(Some(from), properties)?;
    let mut target = RegistryClient::new(Some(to), properties)?;
    if source.url == target.url {
        return Err("--from and --to name the same registry".to_owned().into());
    }
    let mut subjects = source.subjects(true)?;
    subjects.sort();
    let versions = read_all(&mut source, &subjects)?;
    let existing = target.subjects(true)?.into_iter().filter(|subject| subjects.binary_search(subject).is_ok());
    let present = read_all(&mut target, &existing.collect::<Vec<_>>())?;
    validate(&versions, &present)?;
    let order = dependencies_first(&versions);
    let missing: Vec<&Name> = order.iter().copied().filter(|name| !present.contains_key(*name)).collect();
    import_all(&mut target, &missing, &versions)?;
    for name @ (subject, number) in order.iter().rev().copied() {
        if versions[name].is_deleted && present.get(name).is_none_or(|known| !known.is_deleted) {
            let path = subject_path(subject, &format!("/versions/{number}"));
            target.call(&format!("soft-delete version {number} of {subject}"), "DELETE", &path, None)?;
        }
    }
    let contexts = source.find("list the contexts", "/contexts")?.unwrap_or_default();
    let contexts = contexts.as_array().into_iter().flatten().filter_map(Json::as_str).filter(|name| *name != ".");
    for scope in [String::new()].into_iter().chain(contexts.map(|name| format!(":{name}:"))).chain(subjects.clone()) {
        copy_config(&mut source, &mut target, &scope)?;
    }
    let copied = missing.len();
    let skipped = versions.len() - missing.len();
    let text = format!("Subjects: {}. Versions copied: {copied}. Versions already there: {skipped}.", subjects.len());
    print_result(json, &json!({ "subjects": subjects.len(), "copied": copied, "skipped": skipped }), &text)
}

fn read_all(client: &mut RegistryClient, subjects: &[String]) -> Result<BTreeMap<Name, Version>, CommandError> {
    let mut all = BTreeMap::new();
    // A registry that has lost its topic fails where it would respond with 404, as it does for a soft-deleted subject.
    let live_subjects: BTreeSet<String> = client.subjects(false)?.into_iter().collect();
    for subject in subjects {
        let live = if live_subjects.contains(subject) { client.versions(subject, false)? } else { Vec::new() };
        for number in client.versions(subject, true)? {
            let found = client.version(subject, number)?;
            let body = IMPORTED.into_iter().filter_map(|key| Some((key, found.get(key)?.clone()))).collect();
            all.insert((subject.clone(), number), Version { body, is_deleted: !live.contains(&number) });
        }
    }
    Ok(all)
}

/// Some registries would overwrite a version without an error.
fn validate(versions: &BTreeMap<Name, Version>, present: &BTreeMap<Name, Version>) -> Result<(), CommandError> {
    // Two registries may print one schema differently, so only the words are compared, in any order.
    let words = |version: &Version| -> BTreeSet<String> {
        let text = version.body["schema"].as_str().unwrap_or_default();
        text.split(|it: char| !it.is_alphanumeric())
            .filter(|it| it.starts_with(char::is_alphabetic))
            .map(str::to_owned)
            .collect()
    };
    for (name @ (subject, number), known) in present {
        let Some(version) = versions.get(name) else { continue };
        let ours = words(version);
        let theirs = words(known);
        if version.body["id"] != known.body["id"] || !ours.is_superset(&theirs) {
            return Err(format!(
                "version {number} of {subject} differs in the two registries, so nothing was copied: delete the \
                 target's permanently, or copy into an empty registry"
            )
            .into());
        }
    }
    Ok(())
}

/// Orders the versions so that each follows those that it refers to.
fn dependencies_first(versions: &BTreeMap<Name, Version>) -> Vec<&Name> {
    let mut order = Vec::new();
    let mut seen = BTreeSet::new();
    // Each name, and whether its references have been visited.
    let mut stack: Vec<(&Name, bool)> = versions.keys().rev().map(|name| (name, false)).collect();
    while let Some((name, is_expanded)) = stack.pop() {
        if is_expanded {
            order.push(name);
        } else if seen.insert(name) {
            stack.push((name, true));
            let references = versions[name].body["references"].as_array().into_iter().flatten();
            let targets = references.filter_map(|reference| versions.get_key_value(&referenced(&name.0, reference)?));
            stack.extend(targets.map(|(name, _)| (name, false)));
        }
    }
    order
}

/// A reference without a context is in the context of the subject that has it.
fn referenced(parent: &str, reference: &Json) -> Option<Name> {
    let subject = reference["subject"].as_str()?;
    let context = parent.strip_prefix(":.").and_then(|rest| rest.split_once(':')).map(|(context, _)| context);
    let subject = match context {
        Some(context) if !subject.starts_with(":.") => format!(":.{context}:{subject}"),
        _ => subject.trim_start_matches(":.:").to_owned(),
    };
    Some((subject, reference["version"].as_i64()?))
}

/// A subject is in import mode only while its versions are written, so that the rest of the target keeps working.
fn import_all(
    target: &mut RegistryClient,
    names: &[&Name],
    versions: &BTreeMap<Name, Version>,
) -> Result<(), CommandError> {
    for group in names.chunk_by(|a, b| a.0 == b.0) {
        let subject = &group[0].0;
        let path = format!("/mode/{}", encoded(subject));
        let action = format!("set the mode of {subject}");
        // Import mode is left over from an interrupted run.
        let previous = target.find(&action, &path)?.filter(|mode| mode["mode"] != "IMPORT");
        target.call(&action, "PUT", &format!("{path}?force=true"), Some(&json!({ "mode": "IMPORT" })))?;
        let imported = group.iter().try_for_each(|name| {
            let body = &versions[*name].body;
            let action = format!("import version {} of {subject}", name.1);
            let id = &target.call(&action, "POST", &subject_path(subject, "/versions"), Some(body))?["id"];
            if *id == body["id"] {
                Ok(())
            } else {
                Err(format!("could not {action}: it got id {id}, not {}", body["id"]))
            }
        });
        let restored =
            target.call(&action, if previous.is_some() { "PUT" } else { "DELETE" }, &path, previous.as_ref());
        imported.and(restored.map(drop))?;
    }
    Ok(())
}

fn copy_config(source: &mut RegistryClient, target: &mut RegistryClient, scope: &str) -> Result<(), CommandError> {
    let path = if scope.is_empty() { "/config".to_owned() } else { format!("/config/{}", encoded(scope)) };
    let action = format!("copy {path}");
    let Some(Json::Object(mut config)) = source.find(&action, &path)? else { return Ok(()) };
    if target.find(&action, &path)?.is_some_and(|known| known.as_object() == Some(&config)) {
        return Ok(());
    }
    if let Some(level) = config.remove("compatibilityLevel") {
        config.insert("compatibility".to_owned(), level);
    }
    target.call(&action, "PUT", &path, Some(&config.into()))?;
    Ok(())
}
