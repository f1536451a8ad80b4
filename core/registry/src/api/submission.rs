//! The schema in the body of a request, and the search for an equal one.

use std::sync::Arc;

use serde_json::{Map, Value as Json};
use tidelog_schemas::limits::REFERENCES_MAX;
use tidelog_schemas::{Reference, SchemaType};

use super::context::Context;
use crate::annotations::{Metadata, has_rules, merge_rules};
use crate::call::Call;
use crate::parsed::{Source, schema_type};
use crate::record::{Content, Version, int, parse_references, qualify_references};
use crate::response::{Outcome, invalid_schema};
use crate::state::State;
use crate::subject;
use crate::work::{Form, fingerprint};

/// A schema that a client has sent for a subject.
pub(super) struct Submission<'a> {
    pub(super) subject: &'a str,
    /// The config that applies to the subject.
    pub(super) config: Map<String, Json>,
    pub(super) schema_type: SchemaType,
    /// As it was sent, except that no reference has the version -1.
    pub(super) content: Content,
    pub(super) id: Option<i32>,
    /// -1 requests the next version, unless the latest one is equal.
    pub(super) version: Option<i32>,
    pub(super) normalizes: bool,
    pub(super) is_lookup: bool,
}

impl<'a> Submission<'a> {
    pub(super) fn read(state: &State, call: &Call, subject: &'a str) -> Outcome<Self> {
        let body = &call.body;
        validate_members(state, body, subject)?;
        let number = |name: &str| match &body[name] {
            Json::Null => Ok(None),
            given => int(given).map(Some).ok_or_else(|| invalid_schema(format!("{name} must be a 32-bit integer"))),
        };
        let metadata = match &body["metadata"] {
            Json::Null => None,
            given => Some(Metadata::parse(given).ok_or_else(|| invalid_schema("the metadata has an invalid form"))?),
        };
        let rule_set = Some(&body["ruleSet"]).filter(|rules| has_rules(rules)).cloned();
        let content = match (&body["schema"], state.select(subject, None, false)) {
            (Json::String(text), _) if !text.trim().is_empty() => Content {
                type_name: body["schemaType"].as_str().filter(|it| !it.is_empty()).unwrap_or("AVRO").to_uppercase(),
                text: text.as_str().into(),
                references: references(state, &body["references"], subject)?,
                metadata,
                rule_set,
            },
            // This changes only the metadata.
            (Json::Null | Json::String(_), Some(latest)) if metadata.is_some() || rule_set.is_some() => {
                let given = references(state, &body["references"], subject)?;
                if !given.is_empty() && given != latest.content.references {
                    return Err(invalid_schema("other references need the text of the schema"));
                }
                Content { metadata, rule_set, ..latest.content.clone() }
            }
            (Json::Null | Json::String(_), _) => return Err(invalid_schema("Empty schema: the body needs \"schema\"")),
            _ => return Err(invalid_schema("\"schema\" must be a string that holds the text of the schema")),
        };
        let config = state.config(subject);
        Ok(Self {
            subject,
            schema_type: schema_type(&content.type_name)?,
            content,
            id: number("id")?.filter(|id| *id >= 0),
            version: number("version")?.filter(|version| *version != 0),
            normalizes: call.flag("normalize") || config.get("normalize") == Some(&Json::Bool(true)),
            is_lookup: false,
            config,
        })
    }

    /// Java's serializer sends the entry types of maps as text, and leaves them out of its message indexes if it asks
    /// for the normal form. Clients that send a descriptor always count them.
    pub(super) fn shorten_maps(&mut self, cx: &mut Context<'_>, call: &Call) -> Outcome<()> {
        if self.schema_type == SchemaType::Protobuf && call.flag("normalize") && self.content.text.contains("map_entry")
        {
            self.content.text = self.print(cx, Form::ShortMaps)?;
        }
        Ok(())
    }

    pub(super) fn source(&self, state: &State, is_new: bool) -> Outcome<Source> {
        let references = qualify_references(&self.content.references, subject::context_of(self.subject));
        let is_validated = is_new && self.config.get("validateNewSchemas") != Some(&Json::Bool(false));
        Source::new(state, (self.schema_type, &self.content.text), &references, is_validated)
    }

    /// Prints the schema, and fails if it is not valid as a new one.
    pub(super) fn print_new(&self, cx: &mut Context<'_>, form: Form) -> Outcome<Arc<str>> {
        cx.work.print(self.source(cx.state, true)?, form)
    }

    /// Prints any schema that a registry may have stored. It tries the strict way first, which a registration reuses.
    pub(super) fn print(&self, cx: &mut Context<'_>, form: Form) -> Outcome<Arc<str>> {
        self.print_new(cx, form).or_else(|_| {
            cx.work.require_finished()?;
            cx.work.print(self.source(cx.state, false)?, form)
        })
    }

    /// Returns the rules of a new version: the latest version's, between the default and the override of a migrated
    /// config. Clients would otherwise stop applying them, and write a field without its encryption.
    pub(super) fn inherited_rules(&self, state: &State) -> Option<Json> {
        let configured = |name: &str| self.config.get(name).filter(|rules| has_rules(rules)).cloned();
        let latest = state.select(self.subject, None, false).and_then(|latest| latest.content.rule_set.clone());
        let layers = [configured("defaultRuleSet"), latest, configured("overrideRuleSet")];
        layers.into_iter().flatten().filter(Json::is_object).reduce(merge_rules)
    }

    fn configured(&self, name: &str) -> Option<Metadata> {
        Metadata::parse(self.config.get(name)?)
    }

    /// Returns the metadata that a new version would have: its own or else the latest version's, between the config's
    /// default and override.
    pub(super) fn metadata(&self, state: &State) -> Metadata {
        let inherited = || {
            let mut metadata = state.select(self.subject, None, false)?.content.metadata.clone()?;
            metadata.properties.remove(crate::annotations::VERSION_PROPERTY);
            Some(metadata)
        };
        let own = self.content.metadata.clone().or_else(inherited);
        let layers = [self.configured("defaultMetadata"), own, self.configured("overrideMetadata")];
        layers.into_iter().flatten().fold(Metadata::default(), Metadata::overlay)
    }

    /// Returns the newest of `versions` that has an equal schema. Other registries print some schemas differently, so
    /// the stored texts are parsed if none is identical.
    pub(super) fn find<'v>(
        &self,
        cx: &mut Context<'_>,
        versions: impl DoubleEndedIterator<Item = &'v Arc<Version>>,
        by_normal_form: bool,
    ) -> Outcome<Option<&'v Arc<Version>>> {
        let given = self.content.metadata.clone().unwrap_or_default();
        let effective = self.metadata(cx.state);
        let is_configured = self.config.contains_key("defaultMetadata") || self.config.contains_key("overrideMetadata");
        let own_references = sorted(&self.content.references);
        let is_candidate = |version: &&Arc<Version>| {
            let stored = &version.content;
            stored.type_name == self.content.type_name
                && (effective.matches(stored.metadata.as_ref())
                    || !is_configured && given.matches(stored.metadata.as_ref()))
                && (self.content.rule_set.is_none() || self.content.rule_set == stored.rule_set)
        };
        // Some clients list the well-known Protobuf files as references, and others do not.
        let has_same_references = |version: &&Arc<Version>| {
            let stored = &version.content.references;
            own_references == sorted(stored) || self.is_without_imports(stored)
        };
        let (candidates, mut others): (Vec<_>, Vec<_>) =
            versions.rev().filter(is_candidate).partition(has_same_references);
        if self.schema_type != SchemaType::Avro || !own_references.is_empty() {
            others.clear();
        }
        if let Some(found) = self.find_by_text(cx, &candidates, by_normal_form)? {
            return Ok(Some(found));
        }
        // Java's generated classes have the types of their references inside their schema.
        let is_normalized = by_normal_form && !others.is_empty();
        let text = self.print(cx, if is_normalized { Form::Normalized } else { Form::Stored })?;
        let form = if is_normalized { Form::ResolvedAndNormalized } else { Form::Resolved };
        let found = others.into_iter().find(|it| cx.print(it, form).is_ok_and(|resolved| resolved == text));
        cx.work.require_finished().map(|()| found)
    }

    fn find_by_text<'v>(
        &self,
        cx: &mut Context<'_>,
        candidates: &[&'v Arc<Version>],
        by_normal_form: bool,
    ) -> Outcome<Option<&'v Arc<Version>>> {
        let with_text = |text: &str| candidates.iter().copied().find(|it| *it.content.text == *text);
        if let Some(found) = with_text(&self.content.text) {
            return Ok(Some(found));
        }
        let text = self.print(cx, Form::Stored)?;
        if candidates.is_empty() || with_text(&text).is_some() {
            return Ok(with_text(&text));
        }
        let all: Vec<_> = candidates.iter().filter_map(|it| Some((*it, cx.fingerprints(it)?))).collect();
        cx.work.require_finished()?;
        let printed = fingerprint(&text);
        let exact = all.iter().find(|(_, known)| known.0 == printed);
        if exact.is_some() || !by_normal_form {
            return Ok(exact.map(|(it, _)| *it));
        }
        let normalized = fingerprint(&self.print(cx, Form::Normalized)?);
        let mut found = all.iter().find(|(_, known)| known.1 == normalized);
        if found.is_none() && self.is_lookup && self.schema_type == SchemaType::Protobuf {
            let loose = fingerprint(&self.print(cx, Form::ForLookup)?);
            found = all.iter().find(|(_, known)| known.2 == loose);
        }
        Ok(found.map(|(it, _)| *it))
    }

    /// Returns whether the references differ from `stored` only in files that are built in.
    fn is_without_imports(&self, stored: &[Reference]) -> bool {
        let own = |references: &[Reference]| {
            let mut all = sorted(references);
            all.retain(|it| !it.name.starts_with("google/protobuf/"));
            all
        };
        self.schema_type == SchemaType::Protobuf && own(&self.content.references) == own(stored)
    }
}

/// Refuses the members that would otherwise have no effect. Clients send them empty.
fn validate_members(state: &State, body: &Json, subject: &str) -> Outcome<()> {
    for name in ["schemaTagsToAdd", "schemaTagsToRemove"] {
        if !body[name].is_null() && body[name].as_array().is_none_or(|tags| !tags.is_empty()) {
            return Err(invalid_schema(format!("{name} is not supported: put the tags into the schema's text")));
        }
    }
    let has_tags = || state.select(subject, None, false).is_some_and(|latest| latest.content.has_inline_tags());
    if body["propagateSchemaTags"] == true && has_tags() {
        return Err(invalid_schema("propagateSchemaTags is not supported: put the tags into the schema's text"));
    }
    if !matches!(body["schemaType"], Json::Null | Json::String(_)) {
        return Err(invalid_schema("schemaType must be AVRO, JSON or PROTOBUF"));
    }
    if !matches!(body["ruleSet"], Json::Null | Json::Object(_)) {
        return Err(invalid_schema("ruleSet must be an object"));
    }
    Ok(())
}

pub(super) fn sorted(references: &[Reference]) -> Vec<Reference> {
    let mut all = references.to_vec();
    all.sort();
    all.dedup();
    all
}

fn references(state: &State, json: &Json, parent: &str) -> Outcome<Vec<Reference>> {
    let error = || invalid_schema("each of the references needs a name, a subject and a version");
    let mut all = parse_references(json).ok_or_else(error)?;
    if all.len() > REFERENCES_MAX {
        return Err(invalid_schema(format!("a schema may have at most {REFERENCES_MAX} references")));
    }
    for reference in all.iter_mut().filter(|reference| reference.version == -1) {
        let subject = subject::qualify(&reference.subject, subject::context_of(parent));
        reference.version = state.select(&subject, None, false).map_or(-1, |latest| latest.version);
    }
    Ok(all)
}
