//! Compares declared subjects with a registry, and registers their schemas.
//!
//! The registry checks a new version where it can. It cannot if the version refers to a schema that this run has yet to
//! register, or if the run changes the level. The command then applies the same rules itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_schemas::client::encoded;
use tidelog_schemas::{Dependency, Level, Policy, Reference, Schema, SchemaType, references};
use tidelog_service::warn;

use super::schema_file::{COMPATIBILITY, Compatibility, DeclaredSchema};
use crate::change::{Change, Effect};
use crate::error::CommandError;
use crate::schema::file::SubjectVersion;
use crate::schema::rest::{RegistryClient, reasons, subject_path};

/// The changes needed for a subject to match its file.
pub(super) struct SchemaPlan {
    pub(super) declared: DeclaredSchema,
    pub(super) effect: Effect,
    pub(super) changes: Vec<Change>,
    references: Vec<Reference>,
    /// The version that has the schema, or that it is expected to become.
    version: i32,
    is_new: bool,
    changes_level: bool,
}

/// Plans all subjects, each after those that it refers to. Adds an error for each one that would be refused.
pub(super) fn plan_all(
    registry: &mut RegistryClient,
    mut waiting: Vec<DeclaredSchema>,
    errors: &mut Vec<String>,
) -> Result<Vec<SchemaPlan>, CommandError> {
    // An unreachable registry is one error, not one for each file.
    let defaults = registry.get("read the registry's config", "/config")?;
    let mut planner = Planner { registry, defaults, plans: Vec::new() };
    let mut failed: Vec<String> = Vec::new();
    while !waiting.is_empty() {
        let is_ready = |it: &DeclaredSchema| !waiting.iter().any(|other| it.refers_to(&other.subject));
        let Some(index) = waiting.iter().position(is_ready) else {
            let files: Vec<&str> = waiting.iter().map(|it| it.file.as_str()).collect();
            errors.push(format!("{}: the references form a cycle: remove one of them", files.join(", ")));
            break;
        };
        let declared = waiting.remove(index);
        let subject = declared.subject.clone();
        let file = declared.file.clone();
        if failed.iter().any(|other| declared.refers_to(other)) {
            failed.push(subject);
        } else if let Err(why) = planner.add(declared) {
            errors.push(format!("{file}: {why}"));
            failed.push(subject);
        }
    }
    Ok(planner.plans)
}

impl DeclaredSchema {
    /// Returns whether the schema of another file must be registered first.
    fn refers_to(&self, subject: &str) -> bool {
        subject != self.subject && self.references.iter().any(|(_, it)| it.subject == subject)
    }

    fn body(&self, references: &[Reference]) -> Json {
        let listed =
            references.iter().map(|it| json!({ "name": it.name, "subject": it.subject, "version": it.version }));
        json!({ "schemaType": self.schema_type.name(), "schema": self.text, "references": listed.collect::<Json>() })
    }

    /// Returns the version that has the schema.
    fn look_up(&self, registry: &mut RegistryClient, references: &[Reference]) -> Result<Option<i32>, String> {
        let path = subject_path(&self.subject, &format!("?normalize={}", self.normalize));
        let action = format!("look up {}", self.schema_file.display());
        Ok(registry.call_if_found(&action, "POST", &path, Some(&self.body(references)))?.and_then(|it| version_of(&it)))
    }
}

fn version_of(json: &Json) -> Option<i32> {
    json["version"].as_i64()?.try_into().ok()
}

struct Planner<'a> {
    registry: &'a mut RegistryClient,
    /// The registry's global config.
    defaults: Json,
    plans: Vec<SchemaPlan>,
}

impl Planner<'_> {
    fn add(&mut self, declared: DeclaredSchema) -> Result<(), String> {
        let subject = &declared.subject;
        let references = declared.references.iter().map(|(name, target)| self.reference(subject, name, target));
        let references = references.collect::<Result<Vec<_>, _>>()?;
        let is_waiting = references.iter().any(|it| self.pending(it).is_some());
        let live = self.registry.versions(subject, false)?;
        let latest = live.iter().max().map(i64::to_string);
        let found = if is_waiting || live.is_empty() { None } else { declared.look_up(self.registry, &references)? };

        let config =
            self.registry.find("read the config", &format!("/config/{}", encoded(subject)))?.unwrap_or_default();
        let own_level = config["compatibilityLevel"].as_str();
        let new_level = match declared.compatibility {
            Compatibility::Keep => own_level.map(str::to_owned),
            Compatibility::Remove => None,
            Compatibility::Set(level) => Some(level.to_string()),
        };
        let changes_level = own_level != new_level.as_deref();
        let mut changes =
            Vec::from_iter(changes_level.then(|| Change::new(COMPATIBILITY, own_level, new_level.as_deref())));

        let version = if let Some(version) = found {
            if latest.as_deref().is_some_and(|latest| latest != version.to_string()) {
                warn!("{}: the schema is version {version} of subject {subject}, which has a later one", declared.file);
            }
            version
        } else {
            if is_waiting || changes_level || live.is_empty() {
                let level = new_level.as_deref().or(self.defaults["compatibilityLevel"].as_str());
                let policy = [&config, &self.defaults].iter().find_map(|it| it["compatibilityPolicy"].as_str());
                let policy = if policy == Some("LENIENT") { Policy::Lenient } else { Policy::Strict };
                let level = level.and_then(Level::from_name).unwrap_or_default();
                self.check_here(&declared, &references, &live, (level, policy))?;
            } else {
                self.check_there(&declared, &references)?;
            }
            let next = self.registry.versions(subject, true)?.into_iter().max().unwrap_or(0).saturating_add(1);
            changes.push(Change::new("version", latest.as_deref(), Some(&next.to_string())));
            i32::try_from(next).map_err(|_| format!("subject {subject} has reached the highest version number"))?
        };
        if !changes.is_empty() {
            self.require_writable(subject)?;
        }
        let effect = Effect::of(!live.is_empty(), &changes);
        self.plans.push(SchemaPlan {
            declared,
            effect,
            changes,
            references,
            version,
            is_new: found.is_none(),
            changes_level,
        });
        Ok(())
    }

    /// A reference without a version means the schema in the subject's file, or else the subject's latest version.
    fn reference(&mut self, parent: &str, name: &str, target: &SubjectVersion) -> Result<Reference, String> {
        let subject = target.subject.clone();
        let declared = self.plans.iter().find(|it| it.declared.subject == subject).map(|it| it.version);
        let version = match target.version.or(declared) {
            Some(version) => version,
            // Each run would register another version.
            None if subject == parent => {
                return Err(format!("the reference {name} to the subject itself needs a version"));
            }
            None => {
                let latest = self.registry.find("resolve a reference", &subject_path(&subject, "/versions/latest"))?;
                latest.and_then(|it| version_of(&it)).ok_or_else(|| {
                    format!("the reference {name} names subject {subject}, which does not exist: give it a file too")
                })?
            }
        };
        Ok(Reference { subject, version, name: name.to_owned() })
    }

    /// Returns the plan that is going to register the target of a reference.
    fn pending(&self, reference: &Reference) -> Option<&SchemaPlan> {
        self.plans
            .iter()
            .find(|it| it.is_new && it.declared.subject == reference.subject && it.version == reference.version)
    }

    fn require_writable(&mut self, subject: &str) -> Result<(), String> {
        let found = self.registry.find("read the mode", &format!("/mode/{}?defaultToGlobal=true", encoded(subject)))?;
        match found.unwrap_or_default()["mode"].as_str() {
            None | Some("READWRITE") => Ok(()),
            Some(mode) => Err(format!("subject {subject} is in the mode {mode}: set it to READWRITE first")),
        }
    }

    fn check_there(&mut self, declared: &DeclaredSchema, references: &[Reference]) -> Result<(), String> {
        let query = format!("/versions?verbose=true&normalize={}", declared.normalize);
        let path = format!("/compatibility{}", subject_path(&declared.subject, &query));
        let action = format!("check {}", declared.schema_file.display());
        let result = self.registry.call(&action, "POST", &path, Some(&declared.body(references)))?;
        if result["is_compatible"] == true {
            return Ok(());
        }
        Err(refusal(declared, &reasons(&result).join(". ")))
    }

    fn check_here(
        &mut self,
        declared: &DeclaredSchema,
        references: &[Reference],
        live: &[i64],
        (level, policy): (Level, Policy),
    ) -> Result<(), String> {
        let in_file = |why: String| format!("{}: {why}", declared.schema_file.display());
        let dependencies = self.dependencies(references)?;
        let new =
            Schema::parse(declared.schema_type, &declared.text, &dependencies).map_err(|it| in_file(it.to_string()))?;
        let count = if level.is_transitive() { usize::MAX } else { usize::from(level != Level::None) };
        for version in live.iter().rev().take(count) {
            let stored = self.registry.version(&declared.subject, *version)?;
            let schema_type = stored["schemaType"].as_str().and_then(SchemaType::from_name).unwrap_or_default();
            let (text, references) = content(&stored);
            let old = Schema::parse_stored(schema_type, &text, &self.dependencies(&references)?)
                .map_err(|error| format!("version {version} cannot be compared, so use the level NONE: {error}"))?;
            let differences: Vec<String> =
                level.compare(&new, &old, policy).iter().map(|it| it.1.to_string()).collect();
            if !differences.is_empty() {
                return Err(refusal(declared, &format!("against version {version}, {}", differences.join("; "))));
            }
        }
        Ok(())
    }

    fn dependencies(&mut self, references: &[Reference]) -> Result<Vec<Dependency>, String> {
        let mut failure = None;
        let resolved = references::resolve(references, |reference| {
            if let Some(plan) = self.pending(reference) {
                return Some((plan.declared.text.as_str().into(), plan.references.clone()));
            }
            let path = subject_path(&reference.subject, &format!("/versions/{}?deleted=true", reference.version));
            let found = self.registry.find("resolve a reference", &path).map_err(|why| failure = Some(why));
            found.ok()?.as_ref().map(content)
        });
        resolved.map_err(|error| failure.unwrap_or_else(|| error.to_string()))
    }
}

/// Returns the text and the references of a version in a response.
fn content(version: &Json) -> (Arc<str>, Vec<Reference>) {
    let reference = |it: &Json| {
        let text = |name: &str| it[name].as_str().map(str::to_owned);
        Some(Reference { subject: text("subject")?, version: version_of(it)?, name: text("name")? })
    };
    let references = version["references"].as_array().into_iter().flatten().filter_map(reference).collect();
    (version["schema"].as_str().unwrap_or_default().into(), references)
}

fn refusal(declared: &DeclaredSchema, reasons: &str) -> String {
    format!("{} cannot follow the versions of subject {}: {reasons}", declared.schema_file.display(), declared.subject)
}

impl SchemaPlan {
    /// `registered` holds the version that each earlier plan has got. Another client may have taken the expected one.
    pub(super) fn apply(
        &self,
        registry: &mut RegistryClient,
        registered: &mut BTreeMap<(String, i32), i32>,
    ) -> Result<(), String> {
        let DeclaredSchema { subject, schema_file, normalize, compatibility, .. } = &self.declared;
        if self.changes_level {
            let action = format!("set the compatibility of subject {subject}");
            let path = format!("/config/{}", encoded(subject));
            match compatibility {
                Compatibility::Set(level) => {
                    registry.call(&action, "PUT", &path, Some(&json!({ "compatibility": level.to_string() })))?
                }
                _ => registry.call(&action, "DELETE", &path, None)?,
            };
        }
        if !self.is_new {
            return Ok(());
        }
        let mut references = self.references.clone();
        for it in &mut references {
            it.version = registered.get(&(it.subject.clone(), it.version)).copied().unwrap_or(it.version);
        }
        let path = subject_path(subject, &format!("/versions?normalize={normalize}"));
        let action = format!("register {}", schema_file.display());
        registry.call(&action, "POST", &path, Some(&self.declared.body(&references)))?;
        let version = self.declared.look_up(registry, &references)?;
        registered.extend(version.map(|version| ((subject.clone(), self.version), version)));
        Ok(())
    }
}
