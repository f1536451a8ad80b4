//! The schema in the body of a request, and the search for an equal one.

use std::sync::Arc;

use serde_json::{Map, Value as Json};
use tidelog_schemas::limits::REFERENCES_MAX;
use tidelog_schemas::{Reference, Schema, SchemaType};

use super::context::Context;
use crate::annotations::{Metadata, has_rules};
use crate::call::Call;
use crate::parsed::{self, schema_type};
use crate::record::{Content, Version, int, parse_references, qualify_references};
use crate::response::{Outcome, invalid_schema};
use crate::state::State;
use crate::subject;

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
}

impl<'a> Submission<'a> {
    pub(super) fn read(state: &State, call: &Call, subject: &'a str) -> Outcome<Self> {
        let body = &call.body;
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
            config,
        })
    }

    pub(super) fn parse(&self, cx: &mut Context<'_>, is_new: bool) -> Outcome<Arc<Schema>> {
        let references = qualify_references(&self.content.references, subject::context_of(self.subject));
        let is_validated = is_new && self.config.get("validateNewSchemas") != Some(&Json::Bool(false));
        cx.parser.parse(cx.state, (self.schema_type, &self.content.text), &references, is_validated)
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
        let schema = self.parse(cx, false)?;
        let text = if by_normal_form && !others.is_empty() { schema.normalized() } else { schema.text().to_owned() };
        Ok(others.into_iter().find(|it| cx.resolved(it, by_normal_form).is_some_and(|resolved| resolved == text)))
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
        let schema = self.parse(cx, false)?;
        if candidates.is_empty() || with_text(schema.text()).is_some() {
            return Ok(with_text(schema.text()));
        }
        let (printed, normalized) = parsed::fingerprints(&schema);
        let all: Vec<_> =
            candidates.iter().filter_map(|it| Some((*it, cx.parser.fingerprints(cx.state, it)?))).collect();
        let exact = all.iter().find(|(_, known)| known.0 == printed);
        Ok(exact.or_else(|| all.iter().find(|(_, known)| by_normal_form && known.1 == normalized)).map(|(it, _)| *it))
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
